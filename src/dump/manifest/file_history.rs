//! `beach-manifest file`: shows the history of one file.

use std::path::Path;

use super::read_history;
use crate::cli::{CliResult, Status, TextTable, fields, plural, size};
use crate::dump::Dump;
use crate::dump::range_reach::table_fields;
use crate::inspect::manifest::file_history::{Descendant, FileEvent, FileEventKind, FileHistory};
use crate::inspect::{TableMeta, utc};
use crate::{FileNumber, Level};

/// Runs `beach-manifest file`.
pub(super) fn file(dump: &mut Dump<'_>, target: &Path, number: FileNumber) -> CliResult {
    let mut history = FileHistory::of(number);
    read_history(dump, target, &mut |history_event| history.add_event(history_event))?;
    for event in &history.events {
        self::event(dump, event)?;
    }

    let level = history.events.iter().rev().find_map(|event| match event.what {
        FileEventKind::Made { level, .. }
        | FileEventKind::Moved { level, .. }
        | FileEventKind::Dropped { level, .. } => Some(level),
        _ => None,
    });
    if let Some(table) = &history.table {
        self::table(dump, level, table)?;
    }

    descendants(dump, &history)?;
    end(dump, &history)?;
    let known = if history.is_known() { Status::Done } else { Status::Negative };
    Ok(dump.status.combine(known))
}

fn event(dump: &mut Dump<'_>, event: &FileEvent) -> CliResult<()> {
    dump.out.report(fields!("event", ..event))?;
    let FileEvent { edit, time_ms, reason, job, .. } = event;
    let time = utc(*time_ms);
    let text = describe_event(&event.what);
    let job = if *job > 0 { format!(", job {job}") } else { String::new() };
    dump.out.line(format!("edit {edit}  {time}  {text} ({reason}{job})"))
}

fn describe_event(what: &FileEventKind) -> String {
    let with = |word: &str, files: &[FileNumber]| match files {
        [] => String::new(),
        files => format!("{word}{}", list(files)),
    };
    match what {
        FileEventKind::Made { level, from } => format!("made in {level}{}", with(" from ", from)),
        FileEventKind::Known => "known: made before the remaining history begins".to_owned(),
        FileEventKind::Moved { level, from_level } => format!("moved from {from_level} to {level}"),
        FileEventKind::Dropped { level, into } => {
            format!("dropped from {level}{}", with(", replaced by ", into))
        }
        FileEventKind::Gone => "gone: dropped in a missing part of the history".to_owned(),
        FileEventKind::WalBegun { size } => format!("log begun, {size} bytes"),
        FileEventKind::WalGrown { size } => format!("log grown to {size} bytes"),
        FileEventKind::WalEnded { end } => format!("log ends at {end:#x}"),
        FileEventKind::WalDropped { into } => {
            format!("log dropped{}", with(", its content is in ", into))
        }
        FileEventKind::Manifest => "manifest begun".to_owned(),
    }
}

fn list(files: &[FileNumber]) -> String {
    files.iter().map(FileNumber::to_string).collect::<Vec<_>>().join(" ")
}

fn table(dump: &mut Dump<'_>, level: Option<Level>, table: &TableMeta) -> CliResult<()> {
    let level = level.unwrap_or_default();
    dump.out.report(fields!("table", level, ..table: table_fields(table)))?;
    let TableMeta { number, id, entries, tombstones, min_seqno, max_seqno, .. } = table;
    let bytes = size(table.size);
    let raw = size(table.raw_bytes);
    let keys = dump.key_range(table);
    dump.out.line(format!("table {number}, id {id}, {bytes}, {raw} of keys and values"))?;
    dump.out.line(format!(
        "  {entries} entries, {}, seqno {min_seqno}..{max_seqno}",
        plural(*tombstones, "tombstone")
    ))?;
    dump.out.line(format!("  {keys}"))
}

fn descendants(dump: &mut Dump<'_>, history: &FileHistory) -> CliResult<()> {
    let mut rows = TextTable::new("descendant\tgeneration\tlevel\tsize\tedit\tdropped");
    for (number, descendant) in &history.descendants {
        dump.out.report(fields!("descendant", number, ..descendant))?;
        let Descendant { generation, made, dropped, level, size: bytes } = descendant;
        let dropped = dropped.map_or("-".to_owned(), |edit| edit.to_string());
        let bytes = size(*bytes);
        rows.row(format_args!("{number}\t{generation}\t{level}\t{bytes}\t{made}\t{dropped}"));
    }
    if history.descendants.is_empty() { Ok(()) } else { dump.out.table(&rows) }
}

fn end(dump: &mut Dump<'_>, history: &FileHistory) -> CliResult<()> {
    let number = history.number;
    let is_manifest = history.events.iter().any(|event| event.what == FileEventKind::Manifest);
    let status = if !history.is_known() {
        "no edit names it"
    } else if history.is_live {
        "part of the store"
    } else if is_manifest {
        "a manifest"
    } else {
        "dropped"
    };
    dump.out.line(format!("file {number}: {status}"))?;
    dump.out.summary(fields!(
        number,
        known: history.is_known(),
        live: history.is_live,
        descendants: history.descendants.len(),
        descendants_live: history.descendants.values().filter(|one| one.dropped.is_none()).count(),
    ))
}
