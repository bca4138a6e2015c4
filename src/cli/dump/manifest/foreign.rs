//! Prints a manifest of LevelDB, RocksDB or Pebble: its edits, and the version that they add up to.

use serde::Serialize;

use super::edits::non_empty;
use super::view::{print_finding, print_hole};
use super::{EditCounts, EditDump, tree};
use crate::cli::dump::foreign_log::count_hole;
use crate::cli::dump::verdict;
use crate::cli::{ByteString, CliResult, CommandError, Dump, TextTable, fields, plural, size};
use crate::inspect::foreign::journal::{
    BlobAmount, ForeignEdit, ForeignJournal, ForeignState, NamedTable,
};
use crate::inspect::foreign::records::{ForeignPart, ForeignRecord};
use crate::inspect::frames::HoleClass;
use crate::inspect::wal::LogTotals;
use crate::inspect::{Code, Finding};

/// Dumps the version after the requested edit, or else after the last edit. If `with_edits` is set,
/// also dumps the edits that lead to that version. Returns whether the manifest is intact.
pub(super) fn dump(
    dump: &mut Dump<'_>,
    journal: &ForeignJournal,
    with_edits: bool,
    edits: &mut EditDump<'_>,
) -> CliResult<bool> {
    let shows_tree = edits.shows_tree();
    let at = edits.at;
    let filter = &mut edits.filter;
    let mut view = edits.view.as_mut();
    filter.begin_file();
    let file = &*journal.file;
    let mut state = ForeignState::default();
    let mut totals = LogTotals::default();
    // `last` and `end` are the number and end offset of the last applied edit. `is_partial` becomes
    // true when an edit is lost. No further edits are applied after that.
    let mut last = 0;
    let mut end = 0;
    let mut is_partial = false;

    let size = match &mut view {
        Some(view) => view.foreign_title(dump.out, journal)?,
        None => dump.journal_header(journal)?,
    };
    journal.source.walk::<CommandError>(file, size, &mut |part| {
        if at == Some(last) {
            return Ok(());
        }
        let record = match part {
            ForeignPart::Record(record) => record,
            part => {
                if matches!(&part, ForeignPart::Hole(hole) if hole.class == HoleClass::Hole) {
                    is_partial = true;
                }
                return match &part {
                    _ if view.is_none() => dump.print_non_record(&part, &mut totals),
                    ForeignPart::Hole(hole) => {
                        count_hole(hole, &mut totals);
                        print_hole(dump.out, hole)
                    }
                    _ => Ok(()),
                };
            }
        };

        let edit = journal.decode(|engine| ForeignEdit::decode(engine, record.bytes))?;
        // The edit may drop its column family, so the name is looked up before the edit is applied.
        let family = match &edit {
            Some(edit) if view.is_some() => {
                state.families.get(&edit.family).map(|it| it.name.clone())
            }
            _ => None,
        };
        let is_intact = match &edit {
            None => false,
            Some(_) if is_partial => true,
            Some(edit) => state.apply(edit.clone()).is_ok(),
        };
        let damage = (!is_intact).then(|| journal.source.unreadable(file, &record));
        totals.frames += 1;
        if !is_intact {
            totals.damaged += 1;
            is_partial = true;
        }
        if !is_partial {
            last += 1;
            end = record.offset + record.size;
        }

        let is_shown =
            edit.as_ref().is_none_or(|edit| filter.takes_foreign(edit, &state)) || !is_intact;
        let number = (!is_partial).then_some(last);
        if let Some(view) = &mut view {
            if with_edits
                && is_shown
                && let Some(edit) = &edit
            {
                view.foreign_edit(dump.out, number, edit, family)?;
            }
            if let Some(found) = &damage {
                print_finding(dump.out, found)?;
            }
        } else if (with_edits && is_shown) || !is_intact {
            let edit = edit.unwrap_or_default();
            self::edit(dump, &record, damage.as_ref(), number, &edit)?;
        }
        Ok(())
    })?;

    if at.is_some_and(|at| at != last || at == 0) {
        dump.out.flush_stdout()?;
        return Err(tree::no_such_edit(at));
    }
    if at.is_none() && !is_partial && !journal.engines.iter().any(|it| state.is_complete(*it)) {
        let cut = Finding::new(
            Code::ManifestCut,
            file.path(),
            "the manifest ends before its list of live files is complete",
        );
        totals.damaged += 1;
        match view {
            Some(_) => print_finding(dump.out, &cut.clone().at(size, 0))?,
            None => dump.out.line(format!("{size:#010x} {:>8} {}", 0, verdict(&cut)))?,
        }
        dump.finding(Some(&Finding { is_foreign: true, ..cut }))?;
    }

    if shows_tree {
        match view {
            Some(view) => view.foreign_tree(dump.out, &state, last, is_partial)?,
            None => version(dump, &state, last, end, is_partial)?,
        }
    }
    let LogTotals { frames, torn, damaged, .. } = totals;
    edits.end_of_file(dump, file.path(), EditCounts { edits: frames, torn, damaged })
}

fn edit(
    dump: &mut Dump<'_>,
    record: &ForeignRecord<'_>,
    damage: Option<&Finding>,
    number: Option<u64>,
    edit: &ForeignEdit,
) -> CliResult<()> {
    let blobs = |files: &[(u64, BlobAmount)]| {
        non_empty(files.iter().map(|&(number, amount)| blob_fields(number, amount)))
    };
    let content = fields!(
        edit: number,
        family: edit.family,
        family_added: &edit.family_added,
        family_dropped: edit.is_family_dropped.then_some(true),
        group_rest: edit.group_rest,
        id: &edit.id,
        comparator: &edit.comparator,
        log: edit.log,
        previous_log: edit.previous_log,
        log_to_keep: edit.log_to_keep,
        next_file: edit.next_file,
        last_seqno: edit.last_seqno,
        tables_removed: non_empty(edit.tables_removed.iter().map(|(level, number)| fields!(number, level))),
        tables_added: non_empty(edit.tables_added.iter().map(|(place, table)| table_fields(*place, table))),
        blobs_added: blobs(&edit.blobs_added),
        garbage: blobs(&edit.garbage),
        logs_tracked: non_empty(edit.logs_tracked.iter().map(|(number, upto)| fields!(number, upto))),
        logs_tracked_from: edit.logs_tracked_from,
        other_tags: non_empty(edit.other_tags.iter()),
    );

    let number = number.map_or(String::new(), |number| format!(" {number}"));
    let family = if edit.family > 0 { format!("  family {}", edit.family) } else { String::new() };
    let group =
        edit.group_rest.map_or(String::new(), |rest| format!("  in a group, {rest} to come"));
    dump.record(record, damage, format_args!("edit{number}  ok{family}{group}"), "edit", content)?;

    if dump.out.is_json() {
        return Ok(());
    }
    for change in changes(dump, edit) {
        dump.out.line(format_args!("    {change}"))?;
    }
    Ok(())
}

fn changes(dump: &Dump<'_>, edit: &ForeignEdit) -> Vec<String> {
    let numbers = [
        ("logs count from", edit.log),
        ("so does log", edit.previous_log.filter(|it| *it > 0)),
        ("logs are kept from", edit.log_to_keep),
        ("logs are tracked from", edit.logs_tracked_from),
        ("next file", edit.next_file),
        ("last seqno", edit.last_seqno),
    ];
    let names =
        [("+ family", &edit.family_added), ("store", &edit.id), ("order", &edit.comparator)];

    let mut lines = Vec::new();
    for (what, name) in names {
        if let Some(name) = name {
            lines.push(format!("{what} {name}"));
        }
    }
    if edit.is_family_dropped {
        lines.push(format!("- family {}", edit.family));
    }
    for (what, number) in numbers {
        if let Some(number) = number {
            lines.push(format!("{what} {number}"));
        }
    }

    for (number, upto) in &edit.logs_tracked {
        lines.push(tracked(*number, *upto));
    }
    for (level, number) in &edit.tables_removed {
        lines.push(format!("- L{level} table {number}"));
    }
    for ((level, number), table) in &edit.tables_added {
        let seqnos =
            table.seqnos.map_or(String::new(), |(min, max)| format!("seqno {min}..{max}, "));
        let keys = keys(dump, table);
        lines.push(format!("+ L{level} table {number}: {} bytes, {seqnos}{keys}", table.size));
    }
    for (number, added) in &edit.blobs_added {
        lines.push(format!("+ blob file {number}: {}", amount(*added)));
    }
    for (number, garbage) in &edit.garbage {
        lines.push(format!("garbage in blob file {number}: {}", amount(*garbage)));
    }
    if !edit.other_tags.is_empty() {
        lines.push(format!("other tags: {:?}", edit.other_tags.iter().collect::<Vec<_>>()));
    }
    lines
}

fn version(
    dump: &mut Dump<'_>,
    state: &ForeignState,
    edits: u64,
    end: u64,
    partial: bool,
) -> CliResult<()> {
    let ForeignState { next_file, last_seqno, log_to_keep, families, tracked_logs, .. } = state;
    let tables: usize = families.values().map(|it| it.tables.len()).sum();
    let waiting = state.waiting();
    dump.out.report(fields!(
        "version", edits, offset: end, partial, waiting, next_file, last_seqno, log_to_keep, tables, logs: tracked_logs.len(),
    ))?;

    let known = |number: &Option<u64>| number.map_or("unknown".to_owned(), |it| it.to_string());
    let partial = if partial { " (later edits could not be applied)" } else { "" };
    let next_file = known(next_file);
    let last_seqno = known(last_seqno);
    dump.out.line(format!("version after edit {edits}, at {end:#x}{partial}: next file {next_file}, last seqno {last_seqno}"))?;
    if waiting > 0 {
        dump.out.line(format!(
            "without {} of a group that is not whole",
            plural(waiting as u64, "edit")
        ))?;
    }

    for (family, content) in families {
        let name = &content.name;
        let comparator = &content.comparator;
        let log = content.log;
        dump.out.report(fields!("family", family, name, comparator, log))?;
        let order = comparator.as_deref().unwrap_or("unknown");
        dump.out.line(format!(
            "family {family}, {name}: order {order}, logs count from {}",
            log.unwrap_or(0)
        ))?;

        let mut rows = TextTable::new("level\ttable\tsize\tkeys");
        for (place @ (level, number), table) in &content.tables {
            dump.out.report(fields!("table", family, ..table: table_fields(*place, table)))?;
            rows.row(format_args!(
                "L{level}\t{number}\t{}\t{}",
                size(table.size),
                keys(dump, table)
            ));
        }
        if content.tables.is_empty() {
            dump.out.line("no tables")?;
        } else {
            dump.out.table(&rows)?;
        }

        for (number, all, garbage) in content.blobs() {
            dump.out.report(fields!(
                "blobs",
                family,
                ..all: blob_fields(number, all),
                garbage_values: garbage.count,
                garbage_size: garbage.size,
            ))?;
            dump.out.line(format!(
                "blob file {number}: {}; garbage: {}",
                amount(all),
                amount(garbage)
            ))?;
        }
    }

    for (number, upto) in tracked_logs {
        dump.out.report(fields!("log", number, upto))?;
        dump.out.line(tracked(*number, *upto))?;
    }
    Ok(())
}

fn table_fields(place: (u8, u64), table: &NamedTable) -> impl Serialize {
    let (level, number) = place;
    fields!(
        level,
        number,
        size: table.size,
        smallest: ByteString(&table.keys.0),
        largest: ByteString(&table.keys.1),
        min_seqno: table.seqnos.map(|it| it.0),
        max_seqno: table.seqnos.map(|it| it.1),
    )
}

fn blob_fields(number: u64, amount: BlobAmount) -> impl Serialize {
    fields!(number, values: amount.count, size: amount.size)
}

fn keys(dump: &Dump<'_>, table: &NamedTable) -> String {
    format!("{} .. {}", dump.quoted(&table.keys.0), dump.quoted(&table.keys.1))
}

fn amount(amount: BlobAmount) -> String {
    format!("{}, {} bytes", plural(amount.count, "value"), amount.size)
}

fn tracked(number: u64, upto: Option<u64>) -> String {
    let synced = upto.map_or("tracked".to_owned(), |upto| format!("synced up to {upto:#x}"));
    format!("log {number} is {synced}")
}
