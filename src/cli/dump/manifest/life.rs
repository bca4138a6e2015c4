//! `beach-manifest file`: shows the history of one file.

use super::{HistoryArgs, tell};
use crate::cli::{Dump, Outcome, Status, TextTable, fields, plural, size};
use crate::inspect::manifest::story::{Descendant, FileEvent, Happening, Story};
use crate::inspect::{TableMeta, utc};
use crate::{FileNumber, Level};

/// Runs `beach-manifest file`.
pub(super) fn file(dump: &mut Dump<'_>, target: &HistoryArgs, number: FileNumber) -> Outcome {
    let mut story = Story::of(number);
    tell(dump, target, &mut |moment| story.hear(moment))?;
    for event in &story.events {
        self::event(dump, event)?;
    }
    let level = story.events.iter().rev().find_map(|event| match event.what {
        Happening::Made { level, .. }
        | Happening::Moved { level, .. }
        | Happening::Dropped { level, .. } => Some(level),
        _ => None,
    });
    if let Some(table) = &story.table {
        self::table(dump, level, table)?;
    }
    descendants(dump, &story)?;
    end(dump, &story)?;
    let known = if story.is_known() { Status::Done } else { Status::Negative };
    Ok(dump.status.combine(known))
}

fn event(dump: &mut Dump<'_>, event: &FileEvent) -> Outcome<()> {
    dump.out.report(fields!("event", ..event))?;
    let FileEvent { edit, time_ms, reason, job, .. } = event;
    let (time, text) = (utc(*time_ms), what(&event.what));
    let job = if *job > 0 { format!(", job {job}") } else { String::new() };
    dump.out.line(format!("edit {edit}  {time}  {text} ({reason}{job})"))
}

fn what(what: &Happening) -> String {
    let with = |word: &str, files: &[FileNumber]| match files {
        [] => String::new(),
        files => format!("{word}{}", list(files)),
    };
    match what {
        Happening::Made { level, from } => format!("made in {level}{}", with(" from ", from)),
        Happening::Known => "known: made before the remaining history begins".to_owned(),
        Happening::Moved { level, from_level } => format!("moved from {from_level} to {level}"),
        Happening::Dropped { level, into } => {
            format!("dropped from {level}{}", with(", replaced by ", into))
        }
        Happening::Gone => "gone: dropped in a missing part of the history".to_owned(),
        Happening::LogBegun { size } => format!("log begun, {size} bytes"),
        Happening::LogGrown { size } => format!("log grown to {size} bytes"),
        Happening::LogEnded { end } => format!("log ends at {end:#x}"),
        Happening::LogDropped { into } => {
            format!("log dropped{}", with(", its content is in ", into))
        }
        Happening::Manifest => "manifest begun".to_owned(),
    }
}

fn list(files: &[FileNumber]) -> String {
    files.iter().map(FileNumber::to_string).collect::<Vec<_>>().join(" ")
}

fn table(dump: &mut Dump<'_>, level: Option<Level>, table: &TableMeta) -> Outcome<()> {
    let level = level.unwrap_or_default();
    dump.out.report(fields!("table", level, ..table))?;
    let TableMeta { number, id, entries, tombstones, min_seqno, max_seqno, .. } = table;
    let (bytes, raw) = (size(table.size), size(table.raw_bytes));
    let (smallest, largest) = (dump.key(&table.smallest), dump.key(&table.largest));
    dump.out.line(format!("table {number}, id {id}, {bytes}, {raw} of keys and values"))?;
    dump.out.line(format!(
        "  {entries} entries, {}, seqno {min_seqno}..{max_seqno}",
        plural(*tombstones, "tombstone")
    ))?;
    dump.out.line(format!("  {smallest} .. {largest}"))
}

fn descendants(dump: &mut Dump<'_>, story: &Story) -> Outcome<()> {
    let mut rows = TextTable::new("descendant\tgeneration\tlevel\tsize\tedit\tdropped");
    for (number, descendant) in &story.descendants {
        dump.out.report(fields!("descendant", number, ..descendant))?;
        let Descendant { generation, made, dropped, level, size: bytes } = descendant;
        let dropped = dropped.map_or("-".to_owned(), |edit| edit.to_string());
        let bytes = size(*bytes);
        rows.row(format_args!("{number}\t{generation}\t{level}\t{bytes}\t{made}\t{dropped}"));
    }
    if story.descendants.is_empty() { Ok(()) } else { dump.out.table(&rows) }
}

fn end(dump: &mut Dump<'_>, story: &Story) -> Outcome<()> {
    let number = story.number;
    let is_manifest = story.events.iter().any(|event| event.what == Happening::Manifest);
    dump.out.line(match (story.is_known(), story.is_live, is_manifest) {
        (false, ..) => format!("file {number}: no edit names it"),
        (_, true, _) => format!("file {number}: part of the store"),
        (_, _, true) => format!("file {number}: a manifest"),
        _ => format!("file {number}: dropped"),
    })?;
    dump.out.summary(fields!(
        number,
        known: story.is_known(),
        live: story.is_live,
        descendants: story.descendants.len(),
        descendants_live: story.descendants.values().filter(|one| one.dropped.is_none()).count(),
    ))
}
