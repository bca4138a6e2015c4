//! Verifies every byte of every SSTable, and compares each SSTable with the manifest.

use super::{Check, CheckOptions};
use crate::error::{Error, Result};
use crate::format::key::InternalKey;
use crate::format::table::{Footer, Handle, Properties, TableMeta};
use crate::inspect::Halt;
use crate::inspect::finding::{Code, Finding};
use crate::inspect::inventory::{StoreTable, StoreView};
use crate::inspect::table::{FooterReport, TableItem, TableTotals, read_table};
use crate::runtime::parallel::{self, ResultSink, Stopped};
use crate::types::{SeqNo, StoreId};

/// How many bytes of blocks to read between progress reports.
const PROGRESS_STEP: u64 = 1 << 20;

/// The key range and sequence numbers of one SSTable, for the overlap check. They come from the
/// SSTable's entries rather than its metadata.
#[derive(Clone, Debug, Default)]
pub(in crate::inspect) struct TableFacts {
    /// The footer, if it is usable.
    pub(super) footer: Option<Footer>,
    /// The first and last key; taken from the manifest if the SSTable's keys are unreadable.
    pub(super) bounds: Option<(InternalKey, InternalKey)>,
    /// The lowest and highest sequence number; taken from the manifest if the entries are
    /// unreadable.
    pub(super) seqnos: Option<(SeqNo, SeqNo)>,
}

/// An event emitted while an SSTable is verified.
pub(in crate::inspect) enum TableEvent {
    Found(Finding),
    /// This many more bytes were read.
    Read(u64),
    /// The SSTable has been read completely.
    Done {
        facts: Box<TableFacts>,
        size: u64,
        entries: u64,
    },
    Failed(Error),
}

/// The result of reading a whole SSTable.
#[derive(Debug, Default)]
pub(in crate::inspect) struct VerifiedTable {
    /// The footer, intact or reconstructed.
    pub(in crate::inspect) footer: Option<Footer>,
    pub(in crate::inspect) properties: Option<Properties>,
    pub(in crate::inspect) totals: TableTotals,
}

/// Reads all SSTables of a view and returns their [`TableFacts`], in the same order.
pub(super) fn read<E: From<Error>>(
    view: &StoreView,
    options: &CheckOptions<'_>,
    check: &mut Check<'_, E>,
) -> Result<Vec<TableFacts>, E> {
    let store = view.state.as_ref().and_then(|state| state.store.as_ref()).map(|store| store.id);
    let known = options.known;
    let mut total = 0;
    for table in &view.tables {
        total += table.file.size()?;
    }

    let work = |index: usize, emit: &mut ResultSink<'_, TableEvent>| {
        let table = &view.tables[index];
        // Ignore `Stopped`: it only means that the caller accepts no more events.
        let _ = if known.binary_search(&table.number).is_ok() {
            let facts = Box::new(facts(table, &VerifiedTable::default()));
            emit(TableEvent::Done { facts, size: 0, entries: 0 })
        } else {
            report(table, store, emit)
        };
    };

    let mut all = Vec::with_capacity(view.tables.len());
    let mut done = 0;
    parallel::in_order(options.threads.max(1), view.tables.len(), &work, &mut |event| {
        match event {
            TableEvent::Found(finding) => return check.report_finding(finding),
            TableEvent::Failed(error) => {
                check.report.failed.push(error);
                all.push(TableFacts::default());
            }
            TableEvent::Done { facts, size, entries } => {
                check.report.count_file(size);
                check.report.entries += entries;
                all.push(*facts);
            }
            TableEvent::Read(bytes) => {
                done += bytes;
                if let Some(progress) = options.progress {
                    progress(done, total);
                }
            }
        }
        Ok(())
    })?;
    Ok(all)
}

/// Verifies one SSTable, and emits its findings and its result.
fn report(
    table: &StoreTable,
    store: Option<StoreId>,
    emit: &mut ResultSink<'_, TableEvent>,
) -> Result<(), Stopped> {
    let size = table.file.size().unwrap_or(0);
    match verify(table, store, emit) {
        Ok(read) => {
            let facts = Box::new(facts(table, &read));
            emit(TableEvent::Done { facts, size, entries: read.totals.entries })
        }
        Err(Halt::File(error)) => emit(TableEvent::Failed(error)),
        Err(Halt::Visitor(stopped)) => Err(stopped),
    }
}

/// Reads a whole SSTable of the store, and compares it with the manifest.
pub(in crate::inspect) fn verify<E>(
    table: &StoreTable,
    store: Option<StoreId>,
    emit: &mut dyn FnMut(TableEvent) -> Result<(), E>,
) -> Result<VerifiedTable, Halt<E>> {
    let mut emit = |event| emit(event).map_err(Halt::Visitor);
    if let Some(finding) = table.check_size()? {
        emit(TableEvent::Found(finding))?;
    }

    let mut footer = None;
    let mut properties = None;
    let mut unreported = 0;
    let read = read_table(&*table.file, /* with_entries */ false, &mut |item| {
        match &item {
            TableItem::Footer(report) => footer = Some((*report).clone()),
            TableItem::Properties(_, found) => properties = Some((*found).clone()),
            TableItem::Block(block) => unreported += u64::from(block.handle.size),
            _ => {}
        }
        if unreported > PROGRESS_STEP {
            emit(TableEvent::Read(std::mem::take(&mut unreported)))?;
        }
        if let Some(finding) = item.finding() {
            emit(TableEvent::Found(finding.clone().in_level(table.level)))?;
        }
        Ok(())
    });
    let totals = match read {
        Err(Halt::File(Error::NotOurs { detail, .. })) => {
            emit(TableEvent::Found(table.finding(Code::FooterCorrupt, detail)))?;
            TableTotals::default()
        }
        read => read?,
    };

    if let Some(footer) = &footer
        && let Some(meta) = &table.meta
    {
        for finding in contradictions(table, meta, footer, properties.as_ref(), store, &totals) {
            emit(TableEvent::Found(finding.in_level(table.level)))?;
        }
    }
    Ok(VerifiedTable { footer: footer.and_then(|report| report.footer), properties, totals })
}

/// Formats a block handle, as in `4096 bytes at 0x1000`.
fn format_handle(handle: Handle) -> String {
    format!("{} bytes at {:#x}", handle.size, handle.offset)
}

fn contradictions(
    table: &StoreTable,
    meta: &TableMeta,
    report: &FooterReport,
    properties: Option<&Properties>,
    store: Option<StoreId>,
    totals: &TableTotals,
) -> Vec<Finding> {
    if report.corruption.is_some() {
        return Vec::new();
    }
    let Some(footer) = report.footer else { return Vec::new() };
    if let Some(finding) = table.check_id(&footer) {
        return vec![finding.at(report.offset, 8)];
    }

    let mut wrong = Vec::new();
    let mut differs = |what: &str, found: String, recorded: String| {
        if found != recorded {
            let what = format!("{what}: the SSTable has {found}, the manifest records {recorded}");
            wrong.push(Finding::new(Code::TableDisagrees, table.path(), what));
        }
    };
    differs("filter block", format_handle(footer.filter), format_handle(meta.filter));
    differs("properties block", format_handle(footer.properties), format_handle(meta.properties));
    differs("index block", format_handle(footer.index), format_handle(meta.index));

    if totals.corrupt == 0
        && let Some((first, last)) = &totals.bounds
    {
        let (key_bytes, value_bytes) = totals.raw_bytes;
        let raw_bytes = key_bytes.saturating_add(value_bytes);
        let (low, high) = totals.seqnos.unwrap_or_default();
        differs("entries", totals.entries.to_string(), meta.entries.to_string());
        differs("tombstones", totals.tombstones.to_string(), meta.tombstones.to_string());
        differs("bytes of keys and values", raw_bytes.to_string(), meta.raw_bytes.to_string());
        differs("lowest sequence number", low.to_string(), meta.min_seqno.to_string());
        differs("highest sequence number", high.to_string(), meta.max_seqno.to_string());
        differs("first key", first.to_string(), meta.smallest.to_string());
        differs("last key", last.to_string(), meta.largest.to_string());
    }

    if let Some(properties) = properties.filter(|found| Some(found.store) == store) {
        differs("number", properties.number.to_string(), table.number.to_string());
    }
    wrong
}

fn facts(table: &StoreTable, VerifiedTable { footer, totals, .. }: &VerifiedTable) -> TableFacts {
    let meta = table.meta.as_ref();
    if footer.is_some_and(|footer| table.check_id(&footer).is_some()) {
        // This file is not the SSTable that the manifest references, so skip its overlap check.
        return TableFacts::default();
    }

    let recorded = || meta.map(|meta| (meta.smallest.clone(), meta.largest.clone()));
    let seqnos = if totals.bounds.is_some() { totals.seqnos } else { None };
    TableFacts {
        footer: *footer,
        bounds: totals.bounds.clone().or_else(recorded),
        seqnos: seqnos.or(meta.map(|meta| (meta.min_seqno, meta.max_seqno))),
    }
}
