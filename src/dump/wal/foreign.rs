//! Walks a WAL of LevelDB, RocksDB or Pebble, and reports its selected parts to the view.

use super::frame::{ForeignContent, ForeignFrame};
use super::operation::Operation;
use super::reader::WalReader;
use super::view::Marker;
use crate::SeqNo;
use crate::cli::{CliResult, CommandError, Output};
use crate::dump::Dump;
use crate::dump::header::ForeignHeader;
use crate::foreign::store::journal::{
    self, BatchItem, ForeignBatch, ForeignJournal, ForeignState, PieceRole,
};
use crate::foreign::store::records::{ForeignPart, ForeignRecord};
use crate::foreign::store::resolve::{OpenTransactions, Resolved, ResolvedItem, WalResolver};
use crate::inspect::frames::{Hole, HoleClass};
use crate::inspect::wal::WalTotals;

/// The dump of one foreign WAL file.
struct ForeignLogDump<'a> {
    journal: &'a ForeignJournal,
    state: Option<&'a ForeignState>,
    reader: &'a mut WalReader,
    totals: WalTotals,
    /// A corrupt region that has not been reported yet, because the report needs the sequence number
    /// of the next batch.
    hole: Option<Box<Hole>>,
    has_warned: bool,
}

/// Dumps a foreign WAL file, and returns whether it is intact.
pub(super) fn dump(
    dump: &mut Dump<'_>,
    journal: &ForeignJournal,
    state: Option<&ForeignState>,
    reader: &mut WalReader,
    open: &mut OpenTransactions,
) -> CliResult<bool> {
    let mut resolver = WalResolver::new(journal, state, open);
    reader.filter.begin_file(journal.file.path());
    // This makes the keyspace known even if the WAL has no operations.
    reader.filter.criteria.selection.foreign_keys(state);
    let size = journal.file.size()?;
    reader.view.header(dump, &ForeignHeader { journal, size })?;

    let totals = WalTotals::default();
    let mut wal = ForeignLogDump { journal, state, reader, totals, hole: None, has_warned: false };
    let mut bar = dump.out.reading_bar("dump", Some(size));
    let walked = journal.source.walk::<CommandError>(&*journal.file, size, &mut |part| {
        if let ForeignPart::Record(record) = &part {
            bar.set(record.offset);
            return wal.record(dump, record, &mut resolver);
        }
        wal.report_pending_hole(dump, None)?;
        match part {
            ForeignPart::Remark(role, record) => {
                resolver.control_record(role, record.bytes);
                wal.control_record(dump, role, &record)?;
            }
            ForeignPart::Hole(hole) if hole.class != HoleClass::FlippedBit => wal.hole = Some(hole),
            part => wal.non_record(dump, &part)?,
        }
        Ok(())
    });
    drop(bar);

    wal.reader.view.flush(dump.out)?;
    walked?;
    wal.report_pending_hole(dump, None)?;
    wal.reader.end_of_file(dump, journal.file.path(), &wal.totals)?;
    Ok(wal.totals.corrupt == 0)
}

impl ForeignLogDump<'_> {
    fn report_pending_hole(&mut self, dump: &mut Dump<'_>, after: Option<SeqNo>) -> CliResult<()> {
        let Some(mut hole) = self.hole.take() else { return Ok(()) };
        hole.seqno_before = self.totals.last_seqno;
        hole.seqno_after = after;
        self.non_record(dump, &ForeignPart::Hole(hole))
    }

    fn non_record(&mut self, dump: &mut Dump<'_>, part: &ForeignPart<'_>) -> CliResult<()> {
        if let ForeignPart::Hole(hole) = part {
            dump.note_recoverable(&hole.finding);
        }
        dump.non_record(&mut *self.reader.view, part, &mut self.totals)
    }

    fn control_record(
        &mut self,
        dump: &mut Dump<'_>,
        role: PieceRole,
        record: &ForeignRecord<'_>,
    ) -> CliResult<()> {
        self.totals.frames += 1;
        if self.reader.filter.is_active() {
            return Ok(());
        }

        let (kind, detail) = match role {
            PieceRole::Compression if journal::is_packed(record.bytes) == Ok(false) => {
                ("setup", "records are not packed".to_owned())
            }
            PieceRole::Compression => ("setup", "records are packed with Zstandard".to_owned()),
            PieceRole::TimeSizes => {
                let sizes = journal::time_sizes(record.bytes);
                let sizes =
                    sizes.iter().map(|(family, size)| format!("{size} bytes in family {family}"));
                ("setup", format!("keys end with a time: {}", sizes.collect::<Vec<_>>().join(", ")))
            }
            PieceRole::Previous => {
                let [wal, size, last] = journal::previous_wal(record.bytes).unwrap_or_default();
                (
                    "setup",
                    format!("follows log {wal}, which has {size} bytes and ends with seqno {last}"),
                )
            }
            PieceRole::End => ("end", "the log was closed".to_owned()),
            _ => ("setup", "of a later version, and may be skipped".to_owned()),
        };
        let content = ForeignContent::Control { kind, detail: &detail };
        self.reader.view.frame(dump, &ForeignFrame { record, content })
    }

    fn record(
        &mut self,
        dump: &mut Dump<'_>,
        record: &ForeignRecord<'_>,
        resolver: &mut WalResolver<'_>,
    ) -> CliResult<()> {
        let journal = self.journal;
        let batch = journal.decode(|engine| ForeignBatch::decode(engine, record.bytes))?;
        self.report_pending_hole(dump, batch.as_ref().map(|batch| SeqNo(batch.first)))?;

        self.totals.frames += 1;
        let Some(batch) = batch else {
            self.totals.corrupt += 1;
            let found = journal.source.unreadable(&*journal.file, record);
            let content = ForeignContent::Unreadable(&found);
            self.reader.view.frame(dump, &ForeignFrame { record, content })?;
            return dump.finding(Some(&found));
        };
        let ops = u64::from(batch.count);
        self.totals.batches += 1;
        self.totals.ops += ops;

        // With a selection, the batch is announced only before the first item that is shown.
        let mut unannounced = Some(ForeignContent::Batch { seqno: batch.first, ops });
        let mut announce = |dump: &mut Dump<'_>, reader: &mut WalReader| {
            let Some(content) = unannounced.take() else { return Ok(()) };
            reader.view.frame(dump, &ForeignFrame { record, content })
        };
        if !self.reader.filter.is_active() {
            announce(dump, self.reader)?;
        }

        resolver.batch(batch, &mut |item| {
            self.observe(dump.out, &item)?;
            let decision = self.reader.filter.takes_foreign(&item, self.state);
            if decision.is_shown {
                announce(dump, self.reader)?;
                self.item(dump, &item)?;
            }
            Ok(decision.is_selected)
        })
    }

    /// Counts an item's sequence numbers, and warns once if they are uncertain.
    fn observe(&mut self, out: &mut Output, item: &ResolvedItem<'_>) -> CliResult<()> {
        if let Some((first, last)) = item.seqnos {
            self.totals.first_seqno.get_or_insert(first);
            self.totals.last_seqno = Some(last);
        }
        if let Resolved::Marker { item: BatchItem::Begin { is_early: true }, .. } = item.content
            && !self.has_warned
        {
            self.has_warned = true;
            self.reader.view.flush(out)?;
            out.warn("transactions in this WAL write before they commit, so sequence numbers within batches are uncertain");
        }
        Ok(())
    }

    fn item(&mut self, dump: &mut Dump<'_>, item: &ResolvedItem<'_>) -> CliResult<()> {
        let WalReader { filter, view, .. } = self.reader;
        let marker = match &item.content {
            Resolved::Op(op) => {
                return view.operation(dump, &Operation::of_foreign(item, op), &mut filter.names);
            }
            Resolved::Marker { item, .. } => *item,
        };
        let (kind, transaction, value) = match marker {
            BatchItem::Note(note) => ("note", None, Some(note)),
            BatchItem::Prepared(name) => ("prepare", Some(name), None),
            BatchItem::Commit(name, time) => ("commit", Some(name), time),
            BatchItem::Rollback(name) => ("rollback", Some(name), None),
            BatchItem::Begin { .. } | BatchItem::Op(_) => ("begin", None, None),
        };
        let ResolvedItem { seqnos, batch_edges, .. } = *item;
        view.marker(dump, &Marker { kind, transaction, value, seqnos, batch_edges })
    }
}
