//! Prints a WAL of LevelDB, RocksDB or Pebble.

use std::io::Write;

use super::filter::family_name;
use super::printer::LogPrinter;
use super::rows::Row;
use super::terminal::{key_text, or_empty, up_to};
use crate::SeqNo;
use crate::cli::dump::foreign_log::{count_hole, engines};
use crate::cli::{ByteString, CliResult, CommandError, Dump, Output, fields, plural};
use crate::inspect::foreign::journal::{
    self, BatchItem, ForeignBatch, ForeignJournal, ForeignKind, ForeignState, PieceRole,
};
use crate::inspect::foreign::records::{ForeignPart, ForeignRecord};
use crate::inspect::foreign::resolve::{
    LogResolver, OpenTransactions, Resolved, ResolvedItem, ResolvedOp,
};
use crate::inspect::frames::{Hole, HoleClass};
use crate::inspect::wal::LogTotals;

/// The dump of one foreign WAL file.
pub(super) struct ForeignLogDump<'a> {
    journal: &'a ForeignJournal,
    state: Option<&'a ForeignState>,
    printer: &'a mut LogPrinter,
    totals: LogTotals,
    /// A corrupt region that has not been printed yet. Its output line needs the sequence number of
    /// the next batch.
    hole: Option<Box<Hole>>,
    has_warned: bool,
}

/// Dumps a foreign WAL file, and returns its totals.
pub(super) fn dump(
    dump: &mut Dump<'_>,
    journal: &ForeignJournal,
    state: Option<&ForeignState>,
    printer: &mut LogPrinter,
    open: &mut OpenTransactions,
) -> CliResult<LogTotals> {
    let mut resolver = LogResolver::new(journal, state, open);
    printer.filter.begin_file(journal.file.path());
    // This makes the keyspace known even if the WAL has no operations.
    printer.filter.criteria.selection.foreign_keys(state);
    let totals = LogTotals::default();
    let mut log = ForeignLogDump { journal, state, printer, totals, hole: None, has_warned: false };

    let size = match &mut log.printer.view {
        Some(view) => {
            let path = journal.file.path();
            let old = if journal.is_live { "" } else { "retained " };
            view.title(dump.out, format!("{} ({old}WAL of {})", path.display(), engines(journal)))?;
            journal.file.size()?
        }
        None => dump.journal_header(journal)?,
    };

    let mut bar = dump.out.reading_bar("dump", Some(size));
    let walked = journal.source.walk::<CommandError>(&*journal.file, size, &mut |part| {
        if let ForeignPart::Record(record) = &part {
            bar.set(record.offset);
            return log.record(dump, record, &mut resolver);
        }
        log.print_pending_hole(dump, None)?;
        match part {
            ForeignPart::Remark(role, record) => {
                resolver.control_record(role, record.bytes);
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
        hole.seqno_before = self.totals.last_seqno;
        hole.seqno_after = after;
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
        if self.printer.filter.is_active() || self.printer.view.is_some() {
            return Ok(());
        }
        dump.record(
            record,
            None,
            format_args!("{kind:<5} ok  {detail}"),
            "frame",
            fields!(kind, detail: &detail),
        )
    }

    fn record(
        &mut self,
        dump: &mut Dump<'_>,
        record: &ForeignRecord<'_>,
        resolver: &mut LogResolver<'_>,
    ) -> CliResult<()> {
        let journal = self.journal;
        let batch = journal.decode(|engine| ForeignBatch::decode(engine, record.bytes))?;
        self.print_pending_hole(dump, batch.as_ref().map(|batch| SeqNo(batch.first)))?;

        self.totals.frames += 1;
        let Some(batch) = batch else {
            self.totals.damaged += 1;
            let damage = journal.source.unreadable(&*journal.file, record);
            if let Some(view) = &mut self.printer.view {
                return view.finding(dump.out, &damage);
            }
            return dump.record(
                record,
                Some(&damage),
                format_args!("batch"),
                "frame",
                fields!(kind: "batch"),
            );
        };

        let first = batch.first;
        let ops = u64::from(batch.count);
        self.totals.batches += 1;
        self.totals.ops += ops;

        // The terminal view has no line for the batch itself.
        let mut is_announced = self.printer.view.is_some();
        let mut announce = |dump: &mut Dump<'_>, printer: &mut LogPrinter| {
            if is_announced {
                return Ok(());
            }
            is_announced = true;
            printer.filter.shown += 1;
            dump.record(
                record,
                None,
                format_args!("batch ok  seqno {first}, {}", plural(ops, "op")),
                "frame",
                fields!(kind: "batch", seqno: first, ops),
            )
        };
        if !self.printer.filter.is_active() {
            announce(dump, self.printer)?;
        }

        resolver.batch(batch, &mut |item| {
            self.observe(dump.out, &item);
            let decision = self.printer.filter.takes_foreign(&item, self.state);
            if decision.is_shown {
                announce(dump, self.printer)?;
                self.print_item(dump, &item, record.is_skipped)?;
            }
            Ok(decision.is_selected)
        })
    }

    /// Counts an item's sequence numbers, and warns once if they are uncertain.
    fn observe(&mut self, out: &mut Output, item: &ResolvedItem<'_>) {
        if let Some((first, last)) = item.seqnos {
            self.totals.first_seqno.get_or_insert(first);
            self.totals.last_seqno = Some(last);
        }
        if let Resolved::Marker { item: BatchItem::Begin { is_early: true }, .. } = item.content
            && !self.has_warned
        {
            self.has_warned = true;
            out.warn("transactions in this WAL write before they commit, so sequence numbers within batches are uncertain");
        }
    }

    fn print_item(
        &mut self,
        dump: &mut Dump<'_>,
        item: &ResolvedItem<'_>,
        is_skipped: bool,
    ) -> CliResult<()> {
        if !self.printer.filter.with_ops {
            return Ok(());
        }

        let seqnos = item.seqnos;
        let seqno = seqnos.map(|(first, _)| first);
        let state = if is_skipped { "skipped" } else { "" };
        let row = Row { batch_edges: item.batch_edges, state, ..Row::default() };
        match (&item.content, &mut self.printer.view) {
            (Resolved::Op(op), Some(view)) => {
                let row = op_row(dump.out, op, Row { seqno, ..row });
                view.operation(dump.out, row)
            }
            (Resolved::Marker { item, .. }, Some(view)) => {
                let row = marker_row(dump.out, *item, seqnos, row);
                view.row(dump.out, row)
            }
            (Resolved::Op(op), None) => print_op(dump, op, seqno),
            (Resolved::Marker { item, .. }, None) => marker(dump, *item, seqnos),
        }
    }
}

/// Completes the row of an operation.
fn op_row(out: &Output, resolved: &ResolvedOp<'_>, mut row: Row) -> Row {
    let op = &resolved.op;
    row.keyspace = family_name(resolved);
    row.key = key_text(out, op.key);
    match op.kind {
        ForeignKind::Deletion => row.op = "del",
        ForeignKind::RangeDeletion => {
            row.op = "del range";
            row.range_end = Some(up_to(out, op.value));
        }
        kind => {
            row.op = kind.id();
            row.value =
                or_empty(super::super::foreign_value::describe(out, kind, op.key, op.value));
        }
    }

    if resolved.is_old {
        row.state = if resolved.family.is_some() { "flushed" } else { "dropped" };
    } else if op.is_prepared && row.state.is_empty() {
        row.state = "prepared";
    }
    row
}

/// Completes the row of an item that is not an operation.
fn marker_row(out: &Output, item: BatchItem<'_>, seqnos: Option<(SeqNo, SeqNo)>, row: Row) -> Row {
    let (op, transaction, value) = marker_parts(item);
    let mut parts = Vec::new();
    match seqnos {
        Some((first, last)) if first == last => parts.push(format!("as seqno {first}")),
        Some((first, last)) => parts.push(format!("as seqno {first} to {last}")),
        None => {}
    }
    if let Some(value) = value {
        parts.push(out.data.encode(value));
    }
    let key = transaction.map_or(String::new(), |name| out.data.encode(name));
    Row { op, key, value: parts.join(", "), is_secondary: true, ..row }
}

fn print_op(dump: &mut Dump<'_>, resolved: &ResolvedOp<'_>, seqno: Option<SeqNo>) -> CliResult<()> {
    let ResolvedOp { op, family, is_old, .. } = *resolved;
    let keyspace = if op.family > 0 { family.map(|it| &it.name) } else { None };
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
    if let Some(to) = to {
        line.extend(format!(" up to {}", dump.quoted(to)).bytes());
    }
    if is_old {
        let why = if family.is_some() { " (already flushed)" } else { " (its family is dropped)" };
        line.extend(why.bytes());
    }
    dump.out.line(String::from_utf8_lossy(&line))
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
        seqno: numbers.map(|(first, _)| first),
        last_seqno: numbers.map(|(_, last)| last),
    ))?;

    let mut line = format!("    {kind}");
    for bytes in [transaction, value].into_iter().flatten() {
        line += &format!(" \"{}\"", dump.out.data.encode(bytes));
    }
    if let Some((first, last)) = numbers {
        line += &format!(", seqno {first}..{last}");
    }
    dump.out.line(line)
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
