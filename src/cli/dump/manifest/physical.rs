//! Prints edits as text or NDJSON.

use serde::Serialize;

use crate::BottomCompression;
use crate::FileNumber;
use crate::SeqNo;
use crate::cli::dump::verdict;
use crate::cli::{CliResult, Dump, fields, finding, plural};
use crate::inspect::Period;
use crate::inspect::manifest::ManifestEdit;
use crate::inspect::{Edit, TableMeta, utc};

/// Prints an edit as text.
pub(super) fn lines(dump: &mut Dump<'_>, report: &ManifestEdit) -> CliResult<()> {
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

/// Describes the changes in an edit, except for added and removed SSTables.
fn changes(edit: &Edit) -> Vec<String> {
    let mut lines = Vec::new();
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

/// An edit may record the write times of a range of sequence numbers. Returns the first and last
/// number of that range, and the period that covers those writes.
fn written(edit: &Edit) -> Option<(SeqNo, SeqNo, Period)> {
    let stretches = edit.timeline.stretches();
    let first = stretches.first()?.first;
    let last = stretches.last()?.last;
    Some((first, last, edit.timeline.period_over(first, last)?))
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

/// Prints an edit as NDJSON.
pub(super) fn report(dump: &mut Dump<'_>, report: &ManifestEdit) -> CliResult<()> {
    dump.out.report(fields!(
        "edit",
        offset: report.offset,
        size: report.size,
        synced_upto: report.synced_upto,
        edit: report.number,
        ..content: report.edit.as_ref().map(content),
        ..damage: finding::damage(report.damage.as_ref()),
    ))
}

/// Returns the NDJSON fields of an edit's content. Empty lists are omitted.
fn content(edit: &Edit) -> impl Serialize {
    let sized = |(number, size): &(FileNumber, u64)| fields!(number: *number, size: *size);
    let ended = |(number, end): &(FileNumber, u64)| fields!(number: *number, end: *end);
    let tables_removed = edit.tables_removed.iter().map(|(level, number)| fields!(number, level));
    let tables_added = edit.tables_added.iter().map(|(level, table)| fields!(level, ..table));

    fields!(
        time_ms: edit.time_ms,
        time: utc(edit.time_ms),
        reason: edit.reason,
        job: edit.job,
        store: &edit.store,
        lineage: edit.lineage,
        next_file: edit.next_file,
        last_seqno: edit.last_seqno,
        logs_dropped_upto: edit.logs_dropped_upto,
        log_synced: edit.log_synced.map(|(number, upto)| fields!(number, upto)),
        counters: edit.counters,
        written: written(edit).map(|(_, _, period)| period),
        logs_added: non_empty(edit.logs_added.iter()),
        logs_grown: non_empty(edit.logs_grown.iter().map(sized)),
        logs_ended: non_empty(edit.logs_ended.iter().map(ended)),
        logs_dropped: non_empty(edit.logs_dropped.iter()),
        tables_removed: non_empty(tables_removed),
        tables_added: non_empty(tables_added),
    )
}

pub(super) fn non_empty<T>(items: impl Iterator<Item = T>) -> Option<Vec<T>> {
    Some(items.collect::<Vec<_>>()).filter(|items| !items.is_empty())
}
