//! Decides whether a savepoint still belongs to a transaction.
//!
//! A savepoint is only a number of operations. In another transaction, or after a rollback past it,
//! that number points into unrelated writes.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::error::{Error, Result};

/// Identifies the transaction of a savepoint, and the rollbacks that came before it.
#[derive(Clone, Copy, Debug)]
pub(super) struct SavepointId {
    transaction: u64,
    rollbacks: u64,
}

/// The rollbacks of one transaction.
pub(super) struct Savepoints {
    current: SavepointId,
    /// The rollbacks that no later rollback has reached or passed. Both fields ascend.
    rollbacks: Vec<Rollback>,
    has_invalid: bool,
}

struct Rollback {
    /// The number of earlier rollbacks.
    index: u64,
    /// The number of operations that remained.
    count: u32,
}

impl Savepoints {
    pub(super) fn new() -> Savepoints {
        static TRANSACTIONS: AtomicU64 = AtomicU64::new(0);
        let transaction = TRANSACTIONS.fetch_add(1, Ordering::Relaxed);
        let current = SavepointId { transaction, rollbacks: 0 };
        Savepoints { current, rollbacks: Vec::new(), has_invalid: false }
    }

    /// The id of a savepoint that is created now.
    pub(super) fn current(&self) -> SavepointId {
        self.current
    }

    /// Records a rollback from `end` operations to the savepoint `id` after `count` operations.
    /// Returns false, and makes `check` fail, if the savepoint is invalid.
    pub(super) fn roll_back(&mut self, id: SavepointId, count: u32, end: u32) -> bool {
        let since = self.rollbacks.partition_point(|it| it.index < id.rollbacks);
        let is_discarded = self.rollbacks.get(since).is_some_and(|it| it.count < count);
        // A savepoint before the first write means the same in every transaction.
        let is_foreign = id.transaction != self.current.transaction && count > 0;
        if is_foreign || (is_discarded && count < end) {
            self.has_invalid = true;
            return false;
        }

        if count < end {
            self.discard_after(count);
        }
        true
    }

    /// Discards the savepoints after the first `count` operations.
    pub(super) fn discard_after(&mut self, count: u32) {
        let kept_count = self.rollbacks.partition_point(|rollback| rollback.count < count);
        self.rollbacks.truncate(kept_count);
        self.rollbacks.push(Rollback { index: self.current.rollbacks, count });
        self.current.rollbacks += 1;
    }

    pub(super) fn check(&self) -> Result<()> {
        if !self.has_invalid {
            return Ok(());
        }
        let detail = "cannot roll back to a savepoint that belongs to another transaction, or that an earlier rollback discarded";
        Err(Error::InvalidArgument(detail.to_owned()))
    }
}
