//! Tracks RocksDB's two-phase commits. A transaction's operations are prepared in one batch, and a
//! later batch, possibly in a later WAL, commits them or rolls them back.

use std::collections::BTreeMap;

use crate::foreign::format::batch::{BatchItem, ForeignBatch};

/// The transactions that are not yet committed or rolled back. `T` is what the reader keeps of each
/// prepared operation.
#[derive(Debug)]
pub(crate) struct Transactions<T> {
    open: BTreeMap<Vec<u8>, Vec<T>>,
    /// The operations whose prepare marker has not been read yet.
    preparing: Vec<T>,
}

/// The effect of a marker on a transaction.
#[derive(Debug)]
pub(super) enum Outcome<'t, T> {
    /// The marker changes no transaction.
    None,
    Prepared(&'t [T]),
    /// `ops` is `None` if the transaction was prepared in a WAL that was not read. The operations
    /// take the sequence numbers from `first` on.
    Committed {
        ops: Option<Vec<T>>,
        first: u64,
    },
    RolledBack(Vec<T>),
}

impl<T> Default for Transactions<T> {
    fn default() -> Self {
        Transactions { open: BTreeMap::new(), preparing: Vec::new() }
    }
}

impl<T> Transactions<T> {
    /// Keeps a prepared operation until its transaction ends.
    pub(super) fn hold(&mut self, op: T) {
        self.preparing.push(op);
    }

    /// Applies the marker that `batch` has just returned.
    pub(super) fn apply(
        &mut self,
        batch: &mut ForeignBatch<'_>,
        marker: BatchItem<'_>,
    ) -> Outcome<'_, T> {
        match marker {
            BatchItem::Prepared(name) => {
                let ops = self.open.entry(name.to_vec()).or_default();
                ops.append(&mut self.preparing);
                Outcome::Prepared(ops)
            }
            BatchItem::Commit(name, _) => {
                let ops = self.open.remove(name);
                let first = batch.commit(ops.as_ref().map_or(0, |ops| ops.len() as u64));
                Outcome::Committed { ops, first }
            }
            BatchItem::Rollback(name) => {
                Outcome::RolledBack(self.open.remove(name).unwrap_or_default())
            }
            BatchItem::Op(_) | BatchItem::Begin { .. } | BatchItem::Note(_) => Outcome::None,
        }
    }

    /// Returns the operations of each transaction that never ended.
    pub(super) fn into_pending(self) -> impl Iterator<Item = Vec<T>> {
        self.open.into_values()
    }
}
