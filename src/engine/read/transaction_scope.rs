//! Tracks the transaction that the current thread is running.
//!
//! A transaction's closure can reach the store without its [`crate::Transaction`], for example
//! through a shared function that takes a snapshot. The earlier transactions of its commit group
//! are not visible yet, so such a read would lose their updates. Direct reads inside a transaction
//! therefore see the state in which the transaction began.

use std::cell::{Cell, RefCell};
use std::ptr;
use std::sync::Arc;

use super::clock::ReadPoint;
use super::reader::{ReadPin, StoreReader};
use crate::engine::tree::superversion::SuperVersion;
use crate::runtime::probe::Probe;

/// The state of the store before a transaction's first write.
#[derive(Clone)]
pub(super) struct TransactionStart {
    pub(super) superversion: Arc<SuperVersion>,
    pub(super) at: ReadPoint,
}

thread_local! {
    /// The store whose transaction this thread is running; null if there is none.
    static RUNNING_IN: Cell<*const StoreReader> = const { Cell::new(ptr::null()) };
    /// The latest time at which the running transaction found an expired value; 0 if it found none.
    static RELIED_ON_MS: Cell<u64> = const { Cell::new(0) };
    /// The start of the running transaction, if it differs from the visible state.
    static START: RefCell<Option<TransactionStart>> = const { RefCell::new(None) };
}

/// Marks this thread as running a transaction, until dropped.
pub(crate) struct TransactionScope;

impl TransactionScope {
    pub(crate) fn begin(
        reader: &StoreReader,
        superversion: &Arc<SuperVersion>,
        at: ReadPoint,
    ) -> TransactionScope {
        RUNNING_IN.set(reader);
        RELIED_ON_MS.set(0);
        if at.seqno > reader.visible_seqno() {
            set_start(Some(TransactionStart { superversion: Arc::clone(superversion), at }));
        }
        TransactionScope
    }

    /// The latest time at which this thread's last transaction found an expired value; 0 if it
    /// found none.
    pub(crate) fn relied_on_ms() -> u64 {
        RELIED_ON_MS.get()
    }
}

impl Drop for TransactionScope {
    fn drop(&mut self) {
        RUNNING_IN.set(ptr::null());
        set_start(None);
    }
}

/// Does nothing while the thread exits and its local variables are being destroyed.
fn set_start(start: Option<TransactionStart>) {
    let _ = START.try_with(|slot| slot.replace(start));
}

impl StoreReader {
    /// If this thread is running a transaction that follows uncommitted writes of its commit group,
    /// returns the state in which that transaction began.
    #[inline]
    pub(super) fn transaction_start(&self) -> Option<TransactionStart> {
        #[cold]
        fn start() -> Option<TransactionStart> {
            let Ok(Some(start)) = START.try_with(|slot| slot.borrow().clone()) else { return None };
            Probe::ReadCommitGroup.hit();
            Some(start)
        }
        if is_in_transaction_of(self) { start() } else { None }
    }

    /// Like `current_read_point`, for a read that the caller makes without a snapshot or a
    /// transaction.
    #[inline]
    pub(super) fn direct_read_point(
        &self,
    ) -> (Arc<SuperVersion>, ReadPoint, Option<ReadPin<&StoreReader>>) {
        match self.transaction_start() {
            Some(start) => (start.superversion, start.at, None),
            None => self.current_read_point(),
        }
    }
}

/// Records that a value had expired by `now_ms`, if this thread is running a transaction of this
/// store.
pub(super) fn record_transaction_expiry(reader: &StoreReader, now_ms: u64) {
    if is_in_transaction_of(reader) {
        RELIED_ON_MS.set(RELIED_ON_MS.get().max(now_ms));
    }
}

/// Whether this thread is running a transaction: a direct write from within would deadlock.
#[inline]
pub(super) fn is_in_transaction() -> bool {
    !RUNNING_IN.get().is_null()
}

/// Whether this thread is running a transaction of this store.
#[inline]
pub(super) fn is_in_transaction_of(reader: &StoreReader) -> bool {
    ptr::eq(RUNNING_IN.get(), reader)
}
