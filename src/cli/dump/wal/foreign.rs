//! Prints a WAL of LevelDB, RocksDB or Pebble.

use std::collections::{BTreeMap, HashMap};
use std::io::Write;

use super::printer::LogPrinter;
use super::rows::Row;
use super::terminal::{or_empty, range_end};
use crate::SeqNo;
use crate::cli::dump::foreign_log::{count_hole, engines};
use crate::cli::{ByteString, CliResult, CommandError, Dump, Output, fields, plural};
use crate::inspect::foreign::journal::{
    self, BatchItem, ForeignBatch, ForeignFamily, ForeignJournal, ForeignKind, ForeignOp,
    ForeignState, PieceRole,
};
use crate::inspect::foreign::records::{ForeignPart, ForeignRecord};
use crate::inspect::frames::{Hole, HoleClass};
use crate::inspect::wal::LogTotals;

/// The prepared transactions that are not yet committed or rolled back, by name. Each value holds
/// the transaction's number of operations, and whether any of them matched the key filter.
pub(super) type OpenTransactions = HashMap<Vec<u8>, (u64, bool)>;

/// The dump of one foreign WAL file.
pub(super) struct ForeignLogDump<'a> {
    journal: &'a ForeignJournal,
    state: Option<&'a ForeignState>,
    printer: &'a mut LogPrinter,
    open: &'a mut OpenTransactions,
    totals: LogTotals,
    /// The size of the timestamp suffix of keys, in bytes, by column family.
    timestamp_sizes: BTreeMap<u32, usize>,
    /// A corrupt region that has not been printed yet. Its output line needs the sequence number of
    /// the next batch.
    hole: Option<Box<Hole>>,
    has_warned: bool,
}

/// Dumps a foreign WAL file, and returns its totals.
pub(super) fn dump(
    dump: &mut Dump<'_>,
    (journal, state): (&ForeignJournal, Option<&ForeignState>),
    printer: &mut LogPrinter,
    open: &mut OpenTransactions,
) -> CliResult<LogTotals> {
    let families = state.iter().flat_map(|state| &state.families);
    let timed =
        families.filter(|it| it.1.comparator.as_ref().is_some_and(|it| it.ends_with(".u64ts")));
    let (totals, timestamp_sizes) = (LogTotals::default(), timed.map(|it| (*it.0, 8)).collect());
    let mut log = ForeignLogDump {
        journal,
        state,
        printer,
        open,
        totals,
        timestamp_sizes,
        hole: None,
        has_warned: false,
    };
    let size = match &mut log.printer.view {
        Some(view) => {
            let (path, old) = (journal.file.path(), if journal.is_live { "" } else { "retained " });
            view.title(
                dump.out,
                &format!("{} ({old}WAL of {})", path.display(), engines(journal)),
            )?;
            journal.file.size()?
        }
        None => dump.journal_header(journal)?,
    };
    let mut bar = dump.out.reading_bar("dump", Some(size));
    let walked = journal.source.walk::<CommandError>(&*journal.file, size, &mut |part| {
        if let ForeignPart::Record(record) = &part {
            bar.set(record.offset);
            return log.record(dump, record);
        }
        log.print_pending_hole(dump, None)?;
        match part {
            ForeignPart::Remark(role, record) => {
                return log.print_control_record(dump, role, &record);
            }
            ForeignPart::Hole(hole) if hole.class != HoleClass::FlippedBit => log.hole = Some(hole),
            ForeignPart::Hole(hole) => log.print_hole(dump, &hole)?,
            _ if log.printer.view.is_some() => {}
            part => dump.print_non_record(&part, &mut log.totals)?,
        }
        Ok(())
    });
    drop(bar);
    log.printer.flush(dump.out)?;
    walked?;
    log.print_pending_hole(dump, None)?;
    log.printer.end_of_file(dump, journal.file.path(), &log.totals)?;
    Ok(log.totals)
}

impl ForeignLogDump<'_> {
    fn print_pending_hole(&mut self, dump: &mut Dump<'_>, after: Option<SeqNo>) -> CliResult<()> {
        let Some(mut hole) = self.hole.take() else { return Ok(()) };
        (hole.seqno_before, hole.seqno_after) = (self.totals.last_seqno, after);
        self.print_hole(dump, &hole)
    }

    fn print_hole(&mut self, dump: &mut Dump<'_>, hole: &Hole) -> CliResult<()> {
        dump.note_recoverable(&hole.finding);
        let Some(view) = &mut self.printer.view else {
            return dump.count_and_print_hole(hole, &mut self.totals);
        };
        count_hole(hole, &mut self.totals);
        view.hole(dump.out, hole)
    }

    fn print_control_record(
        &mut self,
        dump: &mut Dump<'_>,
        role: PieceRole,
        record: &ForeignRecord<'_>,
    ) -> CliResult<()> {
        let (kind, detail) = match role {
            PieceRole::Compression if journal::is_packed(record.bytes) == Ok(false) => {
                ("setup", "records are not packed".to_owned())
            }
            PieceRole::Compression => ("setup", "records are packed with Zstandard".to_owned()),
            PieceRole::TimeSizes => {
                let sizes = journal::time_sizes(record.bytes);
                self.timestamp_sizes.extend(sizes.iter().copied());
                let sizes =
                    sizes.iter().map(|(family, size)| format!("{size} bytes in family {family}"));
                ("setup", format!("keys end with a time: {}", sizes.collect::<Vec<_>>().join(", ")))
            }
            PieceRole::Previous => {
                let [log, size, last] = journal::previous_log(record.bytes).unwrap_or_default();
                (
                    "setup",
                    format!("follows log {log}, which has {size} bytes and ends with seqno {last}"),
                )
            }
            PieceRole::End => ("end", "the log was closed".to_owned()),
            _ => ("setup", "of a later version, and may be skipped".to_owned()),
        };
        self.totals.frames += 1;
        if self.printer.filter.shown().is_some() || self.printer.view.is_some() {
            return Ok(());
        }
        dump.record(
            (record, None),
            format_args!("{kind:<5} ok  {detail}"),
            ("frame", fields!(kind, detail: &detail)),
        )
    }

    fn record(&mut self, dump: &mut Dump<'_>, record: &ForeignRecord<'_>) -> CliResult<()> {
        let journal = self.journal;
        let batch = journal.decode(|engine| ForeignBatch::decode(engine, record.bytes))?;
        self.print_pending_hole(dump, batch.as_ref().map(|batch| SeqNo(batch.first)))?;
        self.totals.frames += 1;
        let Some(mut batch) = batch else {
            self.totals.damaged += 1;
            let damage = journal.source.unreadable(&*journal.file, record);
            if let Some(view) = &mut self.printer.view {
                return view.finding(dump.out, &damage);
            }
            return dump.record(
                (record, Some(&damage)),
                format_args!("batch"),
                ("frame", fields!(kind: "batch")),
            );
        };
        let (first, ops) = (batch.first, u64::from(batch.count));
        (self.totals.batches, self.totals.ops) = (self.totals.batches + 1, self.totals.ops + ops);
        // The terminal view has no line for the batch itself.
        let mut is_announced = self.printer.view.is_some();
        let mut announce = |dump: &mut Dump<'_>, printer: &mut LogPrinter| {
            if std::mem::replace(&mut is_announced, true) {
                return Ok(());
            }
            printer.filter.shown += 1;
            let frame = ("frame", fields!(kind: "batch", seqno: first, ops));
            dump.record(
                (record, None),
                format_args!("batch ok  seqno {first}, {}", plural(ops, "op")),
                frame,
            )
        };
        if self.printer.filter.shown().is_none() {
            announce(dump, self.printer)?;
        }
        // `preparing` holds the operation count of the transaction being prepared, and whether it
        // matched the key filter. `is_numbered` is whether sequence numbers are still known. It
        // becomes false at the commit of a transaction whose prepare record was not seen.
        let (mut preparing, mut is_numbered) = ((0, false), true);
        let mut is_next_first = true;
        while let Some(item) = batch.next() {
            let is_first = std::mem::take(&mut is_next_first);
            // Determine how many sequence numbers the item uses, its first sequence number, and
            // whether it affects the requested key.
            let (count, seqno, has_key) = match item {
                BatchItem::Op(op) if op.is_prepared => {
                    let has_key = self.has_key(&op);
                    preparing = (preparing.0 + 1, preparing.1 || has_key);
                    (0, first, has_key)
                }
                BatchItem::Op(op) => (1, op.trailer.seqno().0, self.has_key(&op)),
                BatchItem::Prepared(name) => {
                    self.open.insert(name.to_vec(), preparing);
                    (0, first, std::mem::take(&mut preparing).1)
                }
                BatchItem::Commit(name, _) => {
                    is_numbered &= self.open.contains_key(name);
                    let (count, has_key) = self.open.remove(name).unwrap_or_default();
                    (count, batch.commit(count), has_key)
                }
                BatchItem::Rollback(name) => {
                    (0, first, self.open.remove(name).is_some_and(|it| it.1))
                }
                BatchItem::Begin { is_early: true }
                    if !std::mem::replace(&mut self.has_warned, true) =>
                {
                    dump.out.warn("transactions in this WAL write before they commit, so sequence numbers within batches are uncertain");
                    (0, first, false)
                }
                BatchItem::Begin { .. } | BatchItem::Note(_) => (0, first, false),
            };
            let (seqno, last) = (SeqNo(seqno), SeqNo(seqno + count.saturating_sub(1)));
            let numbers = (count > 0 && is_numbered).then_some((seqno, last));
            if numbers.is_some() {
                self.totals.first_seqno.get_or_insert(seqno);
                self.totals.last_seqno = Some(last);
            }
            if self.printer.filter.window.overlaps_seqnos(seqno, last)
                && (has_key || self.printer.filter.key.is_none())
            {
                announce(dump, self.printer)?;
                match item {
                    _ if !self.printer.filter.with_ops => {}
                    _ if self.printer.view.is_some() => {
                        let batch_edges = (is_first, batch.clone().next().is_none());
                        let state = if record.is_skipped { "skipped" } else { "" };
                        let row = Row { batch_edges, state, ..Row::default() };
                        self.print_row(dump.out, item, numbers, row)?;
                    }
                    BatchItem::Op(op) => self.op(dump, &op, numbers.map(|it| it.0))?,
                    _ => marker(dump, item, numbers)?,
                }
            }
        }
        Ok(())
    }

    fn family(&self, op: &ForeignOp<'_>) -> Option<&ForeignFamily> {
        self.state?.families.get(&op.family)
    }

    /// Whether an operation may change the requested key. If the comparator is not bytewise, every
    /// range delete is assumed to cover the key.
    fn has_key(&self, op: &ForeignOp<'_>) -> bool {
        let Some(key) = self.printer.filter.key.as_deref() else { return false };
        let time = self.timestamp_sizes.get(&op.family).copied().unwrap_or(0);
        let [from, to] = [op.key, op.value].map(|key| &key[..key.len().saturating_sub(time)]);
        let order = self.family(op).and_then(|it| it.comparator.as_deref());
        let is_bytewise =
            from <= to && order.is_none_or(|it| it.starts_with("leveldb.BytewiseComparator"));
        op.key == key
            || from == key
            || op.kind == ForeignKind::RangeDeletion && (!is_bytewise || (from..to).contains(&key))
    }

    /// Whether recovery ignores an operation, because its column family was flushed or dropped.
    fn is_old(&self, op: &ForeignOp<'_>) -> bool {
        let number = self.journal.source.number;
        self.state.is_some_and(|state| {
            self.family(op).is_none_or(|it| {
                !op.is_prepared && number < it.log && number != Some(state.previous_log)
            })
        })
    }

    /// Adds an item to the terminal view. `row` already holds the facts about the item's batch.
    fn print_row(
        &mut self,
        out: &mut Output,
        item: BatchItem<'_>,
        numbers: Option<(SeqNo, SeqNo)>,
        mut row: Row,
    ) -> CliResult<()> {
        let BatchItem::Op(op) = item else {
            let (kind, transaction, value) = marker_parts(item);
            let range = numbers.map(|(first, last)| match first == last {
                true => format!("as seqno {first}"),
                false => format!("as seqno {first} to {last}"),
            });
            let parts: Vec<_> =
                range.into_iter().chain(value.map(|it| out.data.encode(it))).collect();
            row.key = transaction.map_or(String::new(), |name| out.data.encode(name));
            (row.op, row.value, row.is_secondary) = (kind, parts.join(", "), true);
            return self.printer.view.as_mut().map_or(Ok(()), |view| view.marker(out, &row));
        };
        let family = self.family(&op);
        row.seqno = numbers.map(|it| it.0);
        row.keyspace = (op.family > 0)
            .then(|| family.map_or_else(|| format!("family {}", op.family), |it| it.name.clone()));
        row.key = or_empty(out.data.user_key(op.key));
        (row.op, row.value) = match op.kind {
            ForeignKind::Deletion => ("del", String::new()),
            ForeignKind::RangeDeletion => ("del range", range_end(out, Some(op.value))),
            kind => (kind.id(), or_empty(out.data.value_of(op.key, op.value))),
        };
        if self.is_old(&op) {
            row.state = if family.is_some() { "flushed" } else { "dropped" };
        } else if op.is_prepared && row.state.is_empty() {
            row.state = "prepared";
        }
        self.printer.view.as_mut().map_or(Ok(()), |view| view.operation(out, &row))
    }

    fn op(&self, dump: &mut Dump<'_>, op: &ForeignOp<'_>, seqno: Option<SeqNo>) -> CliResult<()> {
        let (family, is_old) = (self.family(op), self.is_old(op));
        let keyspace = family.filter(|_| op.family > 0).map(|it| &it.name);
        let (value, to) = match op.kind {
            ForeignKind::Deletion => (None, None),
            ForeignKind::RangeDeletion => (None, Some(op.value)),
            _ => (Some(op.value), None),
        };
        let kind = op.kind.id();
        if dump.out.is_json() {
            return dump.out.report(fields!(
                "op",
                seqno,
                kind,
                family: op.family,
                keyspace,
                key: ByteString(op.key),
                value: value.map(ByteString),
                decoded_key: dump.out.data.decoded_key(op.key),
                decoded: value.and_then(|value| dump.out.data.decoded_of(op.key, value)),
                to: to.map(ByteString),
                prepared: op.is_prepared.then_some(true),
                old: is_old.then_some(true),
            ));
        }
        let mut line = b"    ".to_vec();
        // Writing to memory cannot fail.
        let _ = match keyspace {
            Some(name) => write!(line, "[{name}] \""),
            None if op.family > 0 => write!(line, "[family {}] \"", op.family),
            None => write!(line, "\""),
        };
        dump.out.data.user_key_into(&mut line, op.key);
        let _ = write!(
            line,
            "\"#{},{}",
            seqno.map_or("?".to_owned(), |it| it.to_string()),
            kind.to_uppercase()
        );
        if let Some(value) = value {
            line.extend_from_slice(b" = \"");
            dump.out.data.value_of_into(&mut line, op.key, value);
            line.push(b'"');
        }
        line.extend(to.map_or(String::new(), |to| format!(" up to {}", dump.quoted(to))).bytes());
        let why = if family.is_some() { " (already flushed)" } else { " (its family is dropped)" };
        line.extend(if is_old { why } else { "" }.bytes());
        dump.out.buffered_line(&line)
    }
}

/// Prints a batch item that is not an operation. For a commit, includes the sequence numbers
/// assigned to its transaction.
fn marker(
    dump: &mut Dump<'_>,
    item: BatchItem<'_>,
    numbers: Option<(SeqNo, SeqNo)>,
) -> CliResult<()> {
    let (kind, transaction, value) = marker_parts(item);
    dump.out.report(fields!(
        "marker",
        kind,
        transaction: transaction.map(ByteString),
        value: value.map(ByteString),
        seqno: numbers.map(|it| it.0),
        last_seqno: numbers.map(|it| it.1),
    ))?;
    let quoted =
        transaction.into_iter().chain(value).map(|it| format!(" \"{}\"", dump.out.data.encode(it)));
    let numbers = numbers.map(|(first, last)| format!(", seqno {first}..{last}"));
    let line: String = quoted.chain(numbers).collect();
    dump.out.line(format!("    {kind}{line}"))
}

/// Returns a marker's kind, the name of its transaction, and its data.
fn marker_parts(item: BatchItem<'_>) -> (&'static str, Option<&[u8]>, Option<&[u8]>) {
    match item {
        BatchItem::Note(note) => ("note", None, Some(note)),
        BatchItem::Prepared(name) => ("prepare", Some(name), None),
        BatchItem::Commit(name, time) => ("commit", Some(name), time),
        BatchItem::Rollback(name) => ("rollback", Some(name), None),
        BatchItem::Begin { .. } | BatchItem::Op(_) => ("begin", None, None),
    }
}
