//! Resolves the items of a foreign WAL in the order of the file: their sequence numbers, column
//! families and timestamps, and whether recovery still applies them.

use std::collections::BTreeMap;

use super::family::{self, KeyOrder};
use super::journal::{
    BatchItem, ForeignBatch, ForeignFamily, ForeignJournal, ForeignKind, ForeignOp, ForeignState,
    PieceRole, time_sizes,
};
use super::transactions::{Outcome, Transactions};
use crate::format::keyspace::Keyspace;
use crate::types::SeqNo;

/// The open transactions, with a flag for each prepared operation that the visitor has selected.
pub(crate) type OpenTransactions = Transactions<bool>;

/// An item of a batch.
#[derive(Debug)]
pub(crate) struct ResolvedItem<'a> {
    pub(crate) content: Resolved<'a>,
    /// The first and the last sequence number that the item takes, if it takes any and they are
    /// known. A commit takes those of its transaction.
    pub(crate) seqnos: Option<(SeqNo, SeqNo)>,
    /// The item's place among the sequence numbers, even if `seqnos` is `None`.
    pub(crate) place: (SeqNo, SeqNo),
    /// Whether the item is the first of its batch, and whether it is the last.
    pub(crate) batch_edges: (bool, bool),
}

#[derive(Debug)]
pub(crate) enum Resolved<'a> {
    Op(ResolvedOp<'a>),
    /// Any other item. `is_selected` is whether the visitor selected an operation of its transaction.
    Marker {
        item: BatchItem<'a>,
        is_selected: bool,
    },
}

#[derive(Debug)]
pub(crate) struct ResolvedOp<'a> {
    pub(crate) op: ForeignOp<'a>,
    pub(crate) keyspace: Keyspace,
    /// The column family, if the store's manifest lists it.
    pub(crate) family: Option<&'a ForeignFamily>,
    /// The key without its timestamp.
    pub(crate) key: &'a [u8],
    /// The end of a range deletion without its timestamp, if the keys are in bytewise order.
    /// Otherwise the deletion may cover any key.
    pub(crate) range_end: Option<&'a [u8]>,
    /// Whether recovery ignores the operation, because its column family was flushed or dropped.
    pub(crate) is_old: bool,
}

/// Resolves the batches of one WAL.
#[derive(Debug)]
pub(crate) struct WalResolver<'a> {
    number: Option<u64>,
    state: Option<&'a ForeignState>,
    /// The size of the timestamp at the end of each key, by column family.
    timestamp_sizes: BTreeMap<u32, usize>,
    open: &'a mut OpenTransactions,
}

impl<'a> WalResolver<'a> {
    pub(crate) fn new(
        journal: &ForeignJournal,
        state: Option<&'a ForeignState>,
        open: &'a mut OpenTransactions,
    ) -> WalResolver<'a> {
        let families = state.iter().flat_map(|state| &state.families);
        let timed = families.filter(|(_, it)| family::has_timestamps(it.comparator.as_deref()));
        let timestamp_sizes = timed.map(|(number, _)| (*number, size_of::<u64>())).collect();
        WalResolver { number: journal.source.number, state, timestamp_sizes, open }
    }

    /// Takes note of a record that is not a batch.
    pub(crate) fn control_record(&mut self, role: PieceRole, bytes: &[u8]) {
        if role == PieceRole::TimeSizes {
            self.timestamp_sizes.extend(time_sizes(bytes));
        }
    }

    /// Visits the items of a batch. For an operation, `visit` returns whether it is selected.
    pub(crate) fn batch<E>(
        &mut self,
        mut batch: ForeignBatch<'_>,
        visit: &mut dyn FnMut(ResolvedItem<'_>) -> Result<bool, E>,
    ) -> Result<(), E> {
        // The sequence numbers are unknown after the commit of a transaction that was not seen.
        let mut is_numbered = true;
        let mut is_first = true;
        while let Some(item) = batch.next() {
            let (content, first, count) = match item {
                BatchItem::Op(op) if op.is_prepared => (self.op(op), batch.first, 0),
                BatchItem::Op(op) => (self.op(op), op.trailer.seqno().0, 1),
                _ => {
                    let (is_selected, first, count) = match self.open.apply(&mut batch, item) {
                        Outcome::None => (false, batch.first, 0),
                        Outcome::Prepared(ops) => (ops.contains(&true), batch.first, 0),
                        Outcome::RolledBack(ops) => (ops.contains(&true), batch.first, 0),
                        Outcome::Committed { ops, first } => {
                            is_numbered &= ops.is_some();
                            let ops = ops.unwrap_or_default();
                            (ops.contains(&true), first, ops.len() as u64)
                        }
                    };
                    (Resolved::Marker { item, is_selected }, first, count)
                }
            };

            let place = (SeqNo(first), SeqNo(first + count.saturating_sub(1)));
            let seqnos = (count > 0 && is_numbered).then_some(place);
            let is_last = batch.clone().next().is_none();
            let batch_edges = (is_first, is_last);
            is_first = false;
            let is_selected = visit(ResolvedItem { content, seqnos, place, batch_edges })?;
            if matches!(item, BatchItem::Op(op) if op.is_prepared) {
                self.open.hold(is_selected);
            }
        }
        Ok(())
    }

    fn op<'o>(&self, op: ForeignOp<'o>) -> Resolved<'o>
    where
        'a: 'o,
    {
        let family = self.state.and_then(|state| state.families.get(&op.family));
        let time = self.timestamp_sizes.get(&op.family).copied().unwrap_or(0);
        let [key, end] = [op.key, op.value].map(|key| &key[..key.len().saturating_sub(time)]);
        let is_bytewise_range = op.kind == ForeignKind::RangeDeletion
            && key < end
            && KeyOrder::of(family.and_then(|it| it.comparator.as_deref())) == KeyOrder::Bytes;
        let is_old = self.state.is_some_and(|state| {
            family.is_none_or(|family| {
                !op.is_prepared
                    && self.number < family.wal
                    && self.number != Some(state.previous_wal)
            })
        });
        let keyspace = family::keyspace(op.family);
        let range_end = is_bytewise_range.then_some(end);
        Resolved::Op(ResolvedOp { op, keyspace, family, key, range_end, is_old })
    }
}
