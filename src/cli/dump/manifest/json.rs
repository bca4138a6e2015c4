//! The JSON view of a manifest: an object for each edit, and for each file of the resulting version.

use serde::Serialize;

use super::tree::StoreVersion;
use super::view::{ForeignEditReport, ForeignVersion, ManifestView, written};
use crate::FileNumber;
use crate::cli::dump::view::JsonView;
use crate::cli::{ByteString, CliResult, Dump, fields, finding};
use crate::foreign::store::journal::{BlobAmount, ForeignEdit, NamedTable};
use crate::inspect::manifest::ManifestEdit;
use crate::inspect::{Edit, utc};

impl ManifestView for JsonView {
    fn edit(&mut self, dump: &mut Dump<'_>, report: &ManifestEdit) -> CliResult<()> {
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

    fn foreign_edit(
        &mut self,
        dump: &mut Dump<'_>,
        report: ForeignEditReport<'_>,
    ) -> CliResult<()> {
        let unreadable = ForeignEdit::default();
        let content = foreign_content(report.number, report.edit.unwrap_or(&unreadable));
        Self::record(dump, "edit", report.record, content, report.damage)
    }

    fn version(&mut self, dump: &mut Dump<'_>, version: &StoreVersion) -> CliResult<()> {
        let state = &version.state;
        dump.out.report(fields!(
            "version",
            edits: state.edits,
            offset: version.end,
            partial: version.is_partial,
            next_file: state.next_file,
            last_seqno: state.last_seqno,
            tables: state.tables().count(),
            logs: state.logs.len(),
        ))?;
        for (level, table) in state.tables() {
            dump.out.report(fields!("table", level, ..table))?;
        }
        for log in state.logs.values() {
            dump.out.report(fields!("log", ..log: log.meta, end: log.end))?;
        }
        Ok(())
    }

    fn foreign_version(&mut self, dump: &mut Dump<'_>, version: &ForeignVersion) -> CliResult<()> {
        let state = &version.state;
        dump.out.report(fields!(
            "version",
            edits: version.edits,
            offset: version.end,
            partial: version.is_partial,
            waiting: state.waiting(),
            next_file: state.next_file,
            last_seqno: state.last_seqno,
            log_to_keep: state.log_to_keep,
            tables: state.families.values().map(|it| it.tables.len()).sum::<usize>(),
            logs: state.tracked_logs.len(),
        ))?;

        for (family, content) in &state.families {
            let comparator = &content.comparator;
            dump.out.report(
                fields!("family", family, name: &content.name, comparator, log: content.log),
            )?;
            for (place, table) in &content.tables {
                dump.out.report(fields!("table", family, ..table: table_fields(*place, table)))?;
            }
            for (number, all, garbage) in content.blobs() {
                dump.out.report(fields!(
                    "blobs",
                    family,
                    ..all: blob_fields(number, all),
                    garbage_values: garbage.count,
                    garbage_size: garbage.size,
                ))?;
            }
        }

        for (number, upto) in &state.tracked_logs {
            dump.out.report(fields!("log", number, upto))?;
        }
        Ok(())
    }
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
        cause: edit.cause.map(<&str>::from),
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

fn non_empty<T>(items: impl Iterator<Item = T>) -> Option<Vec<T>> {
    Some(items.collect::<Vec<_>>()).filter(|items| !items.is_empty())
}

fn foreign_content(number: Option<u64>, edit: &ForeignEdit) -> impl Serialize {
    let blobs = |files: &[(u64, BlobAmount)]| {
        non_empty(files.iter().map(|&(number, amount)| blob_fields(number, amount)))
    };
    fields!(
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
    )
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
