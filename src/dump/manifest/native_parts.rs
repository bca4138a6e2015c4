//! Describes the edits and the versions of a BeachDB manifest.

use serde::Serialize;

use super::file_list::FileList;
use super::parts::{
    EditPart, EditRow, EngineCell, KeyKind, Section, TreeRow, VersionPart, non_empty, version_title,
};
use super::tree::StoreVersion;
use crate::cli::output::DIM;
use crate::cli::{CliResult, TextTable, fields, finding, plural, size};
use crate::dump::Dump;
use crate::dump::finding_text::verdict;
use crate::dump::part::Part;
use crate::dump::range_reach::{RangeReach, table_fields};
use crate::inspect::manifest::ManifestEdit;
use crate::inspect::{Edit, Finding, Period, State, TableMeta, utc};
use crate::text::datetime::{date_and_time, is_utc};
use crate::{BottomCompression, FileNumber, SeqNo};

impl Part for ManifestEdit {
    fn print_json(&self, dump: &mut Dump<'_>) -> CliResult<()> {
        dump.out.report(fields!(
            "edit",
            offset: self.offset,
            size: self.size,
            synced_upto: self.synced_upto,
            edit: self.number,
            ..content: self.edit.as_ref().map(content),
            ..corruption: finding::corruption(self.corruption.as_ref()),
        ))
    }

    fn print_text(&self, dump: &mut Dump<'_>) -> CliResult<()> {
        let ManifestEdit { offset, size, synced_upto, .. } = self;
        let mut line = format!("{offset:#010x} {size:>8} edit");
        if let Some(number) = self.number {
            line += &format!(" {number}");
        }
        line += "  ok";
        if let Some(edit) = &self.edit {
            line += &format!("  {}  {}, job {}", utc(edit.time_ms), edit.reason, edit.job);
        }
        line += &format!(", synced_upto {synced_upto:#x}");
        if let Some(corruption) = &self.corruption {
            line += &format!("  {}", verdict(corruption));
        }
        dump.out.line(line)?;

        let Some(edit) = &self.edit else { return Ok(()) };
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
}

impl EditPart for ManifestEdit {
    fn row(&self) -> Option<EditRow> {
        let edit = self.edit.as_ref()?;
        let text = date_and_time(edit.time_ms);
        let heading = if is_utc() { "time (UTC)" } else { "time (local)" };
        let time = EngineCell { heading, width: text.len(), text };
        let cause = EngineCell { heading: "cause", width: 10, text: edit.reason.to_string() };
        Some(EditRow { number: self.number, cells: [time, cause], files: FileList::of(edit) })
    }

    fn corruption(&self) -> Option<&Finding> {
        self.corruption.as_ref()
    }
}

impl Part for StoreVersion {
    fn print_json(&self, dump: &mut Dump<'_>) -> CliResult<()> {
        let state = &self.state;
        dump.out.report(fields!(
            "version",
            edits: state.edits,
            offset: self.end,
            partial: self.is_partial,
            next_file: state.next_file,
            last_seqno: state.last_seqno,
            tables: state.tables().count(),
            logs: state.logs.len(),
        ))?;
        for (level, table) in state.tables() {
            dump.out.report(fields!("table", level, ..table: table_fields(table)))?;
        }
        for wal in state.logs.values() {
            dump.out.report(fields!("log", ..wal: wal.meta, end: wal.end))?;
        }
        Ok(())
    }

    fn print_text(&self, dump: &mut Dump<'_>) -> CliResult<()> {
        let State { edits, next_file, last_seqno, .. } = &self.state;
        let title = version_title(*edits, self.end, self.is_partial);
        dump.out.line(format!(
            "{title}: next file {next_file}, tables hold everything up to seqno {last_seqno}"
        ))?;
        version_rows(dump, &self.state)
    }
}

impl VersionPart for StoreVersion {
    fn outline(&self) -> Vec<Section<'_>> {
        let state = &self.state;
        let tables = state.tables().map(|(level, table)| TreeRow {
            level: level.0,
            name: format!("{}.sst", table.number),
            size: table.size,
            counts: Some([table.entries, table.tombstones]),
            seqnos: Some((table.min_seqno, table.max_seqno)),
            first_key: &table.smallest.user,
            last_key: &table.largest.user,
            reach: RangeReach::of(&table.ranges.tombstones),
        });
        let title = format!("Tree after edit {}", state.edits);
        let mut outline =
            vec![Section::Tree { title, tables: tables.collect(), keys: KeyKind::Stored }];

        if BottomCompression::of(state) == BottomCompression::Zstd {
            outline
                .push(Section::Note(DIM, "The bottom level is compressed with zstd.".to_owned()));
        }
        if !state.logs.is_empty() {
            let names: Vec<_> = state.logs.keys().map(|number| format!("{number}.wal")).collect();
            let names = names.join(", ");
            let seqno = state.last_seqno;
            outline.push(Section::Note(DIM, format!("Writes after seqno {seqno} go to {names}.")));
        }
        if self.is_partial {
            outline.push(Section::partial());
        }
        outline
    }
}

/// Returns the NDJSON fields of an edit's content. Empty lists are omitted.
fn content(edit: &Edit) -> impl Serialize {
    let sized = |(number, size): &(FileNumber, u64)| fields!(number: *number, size: *size);
    let ended = |(number, end): &(FileNumber, u64)| fields!(number: *number, end: *end);
    let tables_removed = edit.tables_removed.iter().map(|(level, number)| fields!(number, level));
    let tables_added =
        edit.tables_added.iter().map(|(level, table)| fields!(level, ..table: table_fields(table)));

    fields!(
        time_ms: edit.time_ms,
        time: utc(edit.time_ms),
        reason: edit.reason,
        cause: edit.cause.map(<&str>::from),
        job: edit.job,
        store: &edit.store,
        lineage: edit.lineage,
        next_file: edit.next_file,
        last_seqno: edit.last_seqno,
        logs_dropped_upto: edit.wals_dropped_upto,
        log_synced: edit.wal_synced.map(|(number, upto)| fields!(number, upto)),
        counters: edit.counters,
        written: written(edit).map(|(_, _, period)| period),
        logs_added: non_empty(edit.logs_added.iter()),
        logs_grown: non_empty(edit.wals_grown.iter().map(sized)),
        logs_ended: non_empty(edit.wals_ended.iter().map(ended)),
        logs_dropped: non_empty(edit.logs_dropped.iter()),
        tables_removed: non_empty(tables_removed),
        tables_added: non_empty(tables_added),
    )
}

/// Prints the SSTables and WAL files of a version.
pub(super) fn version_rows(dump: &mut Dump<'_>, state: &State) -> CliResult<()> {
    let mut tree = TextTable::new("level\ttable\tsize\tentries\ttombstones\tkeys");
    for (level, table) in state.tables() {
        let TableMeta { number, entries, tombstones, .. } = table;
        let bytes = size(table.size);
        let keys = dump.key_range(table);
        tree.row(format_args!("{level}\t{number}\t{bytes}\t{entries}\t{tombstones}\t{keys}"));
    }
    if state.tree.count() == 0 {
        dump.out.line("no tables")?;
    } else {
        dump.out.table(&tree)?;
    }

    for (number, wal) in &state.logs {
        let end = wal.end.map(|end| format!(", ends at {end:#x}")).unwrap_or_default();
        dump.out.line(format!("log {number}, id {}, {} bytes{end}", wal.meta.id, wal.meta.size))?;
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
    if let Some(number) = edit.wals_dropped_upto {
        lines.push(format!("- logs up to {number}"));
    }
    for wal in &edit.logs_added {
        lines.push(format!("+ log {}, id {}, {} bytes", wal.number, wal.id, wal.size));
    }
    for (number, size) in &edit.wals_grown {
        lines.push(format!("log {number} grows to {size} bytes"));
    }
    for (number, end) in &edit.wals_ended {
        lines.push(format!("log {number} ends at {end:#x}"));
    }
    if let Some((number, upto)) = edit.wal_synced {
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
    let keys = dump.key_range(table);
    format!(
        "id {id}, {size} bytes, {}, {}, seqno {min_seqno}..{max_seqno}, {keys}",
        plural(*entries, "entry"),
        plural(*tombstones, "tombstone"),
    )
}

/// An edit may record the write times of a range of sequence numbers. Returns the first and last
/// number of that range, and the period that covers those writes.
fn written(edit: &Edit) -> Option<(SeqNo, SeqNo, Period)> {
    let stretches = edit.timeline.stretches();
    let first = stretches.first()?.first;
    let last = stretches.last()?.last;
    Some((first, last, edit.timeline.period_over(first, last)?))
}
