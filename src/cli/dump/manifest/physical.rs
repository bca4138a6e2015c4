//! The physical view of a manifest: a line for each edit, and an indented line for each change.

use super::tree::StoreVersion;
use super::view::{ForeignEditReport, ForeignVersion, ManifestView, written};
use crate::BottomCompression;
use crate::cli::dump::finding_text::verdict;
use crate::cli::dump::view::PhysicalView;
use crate::cli::{CliResult, Dump, TextTable, plural, size};
use crate::foreign::store::journal::{BlobAmount, ForeignEdit, NamedTable};
use crate::inspect::manifest::ManifestEdit;
use crate::inspect::{Edit, Finding, State, TableMeta, utc};

impl ManifestView for PhysicalView {
    fn edit(&mut self, dump: &mut Dump<'_>, report: &ManifestEdit) -> CliResult<()> {
        let ManifestEdit { offset, size, synced_upto, .. } = report;
        let mut line = format!("{offset:#010x} {size:>8} edit");
        if let Some(number) = report.number {
            line += &format!(" {number}");
        }
        line += "  ok";
        if let Some(edit) = &report.edit {
            line += &format!("  {}  {}, job {}", utc(edit.time_ms), edit.reason, edit.job);
        }
        line += &format!(", synced_upto {synced_upto:#x}");
        if let Some(damage) = &report.damage {
            line += &format!("  {}", verdict(damage));
        }
        dump.out.line(line)?;

        let Some(edit) = &report.edit else { return Ok(()) };
        for change in changes(edit) {
            dump.out.line(format!("    {change}"))?;
        }
        for (level, number) in &edit.tables_removed {
            dump.out.line(format!("    - {level} table {number}"))?;
        }
        for (level, table) in &edit.tables_added {
            let text = table_text(dump, table);
            dump.out.line(format!("    + {level} table {}: {text}", table.number))?;
        }
        Ok(())
    }

    fn foreign_edit(
        &mut self,
        dump: &mut Dump<'_>,
        report: ForeignEditReport<'_>,
    ) -> CliResult<()> {
        let unreadable = ForeignEdit::default();
        let edit = report.edit.unwrap_or(&unreadable);
        let number = report.number.map_or(String::new(), |number| format!(" {number}"));
        let family =
            if edit.family > 0 { format!("  family {}", edit.family) } else { String::new() };
        let group =
            edit.group_rest.map_or(String::new(), |rest| format!("  in a group, {rest} to come"));
        Self::record(
            dump,
            report.record,
            format_args!("edit{number}  ok{family}{group}"),
            report.damage,
        )?;

        for change in foreign_changes(dump, edit) {
            dump.out.line(format_args!("    {change}"))?;
        }
        Ok(())
    }

    fn cut(&mut self, dump: &mut Dump<'_>, found: &Finding, size: u64) -> CliResult<()> {
        dump.out.line(format!("{size:#010x} {:>8} {}", 0, verdict(found)))
    }

    fn version(&mut self, dump: &mut Dump<'_>, version: &StoreVersion) -> CliResult<()> {
        let State { edits, next_file, last_seqno, .. } = &version.state;
        let title = version_title(*edits, version.end, version.is_partial);
        dump.out.line(format!(
            "{title}: next file {next_file}, tables hold everything up to seqno {last_seqno}"
        ))?;
        version_rows(dump, &version.state)
    }

    fn foreign_version(&mut self, dump: &mut Dump<'_>, version: &ForeignVersion) -> CliResult<()> {
        let state = &version.state;
        let title = version_title(version.edits, version.end, version.is_partial);
        let known = |number: Option<u64>| number.map_or("unknown".to_owned(), |it| it.to_string());
        let next_file = known(state.next_file);
        let last_seqno = known(state.last_seqno);
        dump.out.line(format!("{title}: next file {next_file}, last seqno {last_seqno}"))?;
        if state.waiting() > 0 {
            let edits = plural(state.waiting() as u64, "edit");
            dump.out.line(format!("without {edits} of a group that is not whole"))?;
        }

        for (number, family) in &state.families {
            let name = &family.name;
            let order = family.comparator.as_deref().unwrap_or("unknown");
            let log = family.log.unwrap_or(0);
            dump.out
                .line(format!("family {number}, {name}: order {order}, logs count from {log}"))?;

            let mut rows = TextTable::new("level\ttable\tsize\tkeys");
            for ((level, number), table) in &family.tables {
                let keys = keys(dump, table);
                rows.row(format_args!("L{level}\t{number}\t{}\t{keys}", size(table.size)));
            }
            if family.tables.is_empty() {
                dump.out.line("no tables")?;
            } else {
                dump.out.table(&rows)?;
            }

            for (number, all, garbage) in family.blobs() {
                let garbage = amount(garbage);
                dump.out
                    .line(format!("blob file {number}: {}; garbage: {garbage}", amount(all)))?;
            }
        }

        for (number, upto) in &state.tracked_logs {
            dump.out.line(tracked(*number, *upto))?;
        }
        Ok(())
    }
}

fn version_title(edits: u64, end: u64, is_partial: bool) -> String {
    let partial = if is_partial { " (later edits could not be applied)" } else { "" };
    format!("version after edit {edits}, at {end:#x}{partial}")
}

/// Prints the SSTables and WAL files of a version.
pub(super) fn version_rows(dump: &mut Dump<'_>, state: &State) -> CliResult<()> {
    let mut tree = TextTable::new("level\ttable\tsize\tentries\ttombstones\tkeys");
    for (level, table) in state.tables() {
        let TableMeta { number, entries, tombstones, smallest, largest, .. } = table;
        let bytes = size(table.size);
        let smallest = dump.key(smallest);
        let largest = dump.key(largest);
        tree.row(format_args!(
            "{level}\t{number}\t{bytes}\t{entries}\t{tombstones}\t{smallest} .. {largest}"
        ));
    }
    if state.tree.count() == 0 {
        dump.out.line("no tables")?;
    } else {
        dump.out.table(&tree)?;
    }

    for (number, log) in &state.logs {
        let end = log.end.map(|end| format!(", ends at {end:#x}")).unwrap_or_default();
        dump.out.line(format!("log {number}, id {}, {} bytes{end}", log.meta.id, log.meta.size))?;
    }
    Ok(())
}

/// Describes the changes in an edit, except for added and removed SSTables.
fn changes(edit: &Edit) -> Vec<String> {
    let mut lines = Vec::from_iter(edit.cause.map(|cause| format!("cause: {cause}")));
    if let Some(store) = &edit.store {
        let id = store.id;
        let comparator = &store.comparator;
        let version = store.format_version;
        lines.push(format!("store {id}, order {comparator}, format {version}"));
        if BottomCompression::of_version(version) == BottomCompression::Zstd {
            lines.push("the bottom level is compressed with zstd".to_owned());
        }
    }
    if let Some(lineage) = &edit.lineage {
        lines.push(format!(
            "follows manifest {}, {} before it, {}",
            lineage.previous,
            plural(lineage.edits, "edit"),
            plural(lineage.rollovers, "rollover")
        ));
    }

    if let Some(number) = edit.next_file {
        lines.push(format!("next file {number}"));
    }
    if let Some(seqno) = edit.last_seqno {
        lines.push(format!("tables hold everything up to seqno {seqno}"));
    }

    for number in &edit.logs_dropped {
        lines.push(format!("- log {number}"));
    }
    if let Some(number) = edit.logs_dropped_upto {
        lines.push(format!("- logs up to {number}"));
    }
    for log in &edit.logs_added {
        lines.push(format!("+ log {}, id {}, {} bytes", log.number, log.id, log.size));
    }
    for (number, size) in &edit.logs_grown {
        lines.push(format!("log {number} grows to {size} bytes"));
    }
    for (number, end) in &edit.logs_ended {
        lines.push(format!("log {number} ends at {end:#x}"));
    }
    if let Some((number, upto)) = edit.log_synced {
        lines.push(format!("log {number} is synced up to {upto:#x}"));
    }

    if let Some((first, last, period)) = written(edit) {
        lines.push(format!("seqno {first}..{last} written {period}"));
    }
    if let Some(counters) = &edit.counters {
        lines.push(format!(
            "so far {}, {}, {} bytes flushed, {} compacted in, {} out, {} written by users",
            plural(counters.flushes, "flush"),
            plural(counters.compactions, "compaction"),
            counters.flushed_bytes,
            counters.compacted_bytes_in,
            counters.compacted_bytes_out,
            counters.user_bytes,
        ));
    }
    lines
}

fn table_text(dump: &Dump<'_>, table: &TableMeta) -> String {
    let TableMeta { id, size, entries, tombstones, min_seqno, max_seqno, .. } = table;
    let smallest = dump.key(&table.smallest);
    let largest = dump.key(&table.largest);
    format!(
        "id {id}, {size} bytes, {}, {}, seqno {min_seqno}..{max_seqno}, {smallest} .. {largest}",
        plural(*entries, "entry"),
        plural(*tombstones, "tombstone"),
    )
}

fn foreign_changes(dump: &Dump<'_>, edit: &ForeignEdit) -> Vec<String> {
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
