//! `StoreReader`, the read side of a store. Every handle has one, and snapshots, iterators and
//! transactions hold nothing else. It cannot write.
//!
//! Readers take no lock: they load `superversion`, then `visible`.

use std::borrow::Cow;
use std::ops::Deref;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use arc_swap::ArcSwap;
use parking_lot::{Condvar, Mutex};

use super::clock::StoreClock;
use super::new_keyspaces::NewKeyspaces;
use super::snapshot::SnapshotList;
use super::transaction_scope;
use super::undo::UndoPoints;
use crate::engine::counters::HandleCounters;
use crate::engine::events::Event;
use crate::engine::options::Options;
use crate::engine::stats::Recovery;
use crate::engine::tree::files::FileManager;
use crate::engine::tree::superversion::SuperVersion;
use crate::engine::tree::table_cache::TableCache;
use crate::error::{Error, LockHolder, Result};
use crate::format::edit;
use crate::format::keyspace::{Key, KeyBounds};
use crate::format::origin::Origin;
use crate::types::SeqNo;
use crate::vfs::Lock;

pub(crate) struct StoreReader {
    // Constant after open.
    pub(crate) options: Options,
    pub(crate) files: Arc<FileManager>,
    pub(crate) tables: Arc<TableCache>,
    pub(crate) counters: Arc<HandleCounters>,
    pub(crate) recovery: Recovery,
    pub(crate) origin: Origin,
    /// Whether the store predates keyspaces and has keys that would be mistaken for
    /// keyspace-prefixed keys.
    pub(crate) has_plain_keys: bool,
    /// The store's lifetime counters as of the last load. On a writing handle, the manifest has
    /// newer values.
    pub(crate) lifetime: Mutex<edit::Counters>,

    // Replaced as a whole, while `superversion_lock` is held.
    pub(crate) superversion: ArcSwap<SuperVersion>,
    /// Held while the superversion is replaced. This is also the mutex for the `tree_changed`
    /// condition variable.
    pub(crate) superversion_lock: Mutex<()>,
    pub(crate) tree_changed: Condvar,

    /// The last sequence number that reads see. All writes up to it are in the memtable, and are
    /// durable if they requested a sync.
    pub(crate) visible: Arc<AtomicU64>,
    pub(crate) clock: StoreClock,
    pub(crate) snapshots: SnapshotList,
    pub(crate) undo: Mutex<UndoPoints>,
    pub(crate) new_keyspaces: Arc<NewKeyspaces>,
    /// The bytes that copies and manual compactions must leave free on the store's disk.
    pub(crate) kept_free: AtomicU64,

    /// The store's directory lock. Present only on writing handles, and held until the last handle
    /// and the last snapshot are dropped.
    pub(crate) lock: Option<Box<dyn Lock>>,
}

/// Pins a sequence number for a read.
#[derive(Debug)]
pub(crate) struct ReadPin<C: Deref<Target = StoreReader>> {
    reader: C,
    seqno: SeqNo,
}

impl ReadPin<Arc<StoreReader>> {
    /// Pins the sequence numbers at which a read at `seqno` sees the memtables of a superversion, if
    /// pins are needed. Each must already be pinned, or be the latest sequence number for the
    /// duration of this call.
    #[inline]
    pub(crate) fn of(
        reader: &Arc<StoreReader>,
        superversion: &SuperVersion,
        seqno: SeqNo,
    ) -> Vec<Self> {
        let has_ranges = superversion.memtables().any(|memtable| memtable.ranges().is_some());
        if !has_ranges || !reader.has_pins() {
            return Vec::new();
        }
        let pin = |seqno| {
            reader.snapshots.pin_again(seqno);
            ReadPin { reader: Arc::clone(reader), seqno }
        };
        superversion.growing_seqnos().chain([seqno]).map(pin).collect()
    }
}

impl<C: Deref<Target = StoreReader>> Drop for ReadPin<C> {
    fn drop(&mut self) {
        if self.reader.has_pins() {
            self.reader.snapshots.unpin(self.seqno);
        }
    }
}

impl StoreReader {
    /// Checks that keys of this origin do not come from a keyspace handle of another store.
    #[inline]
    pub(crate) fn check_origin(&self, origin: Origin) -> Result<()> {
        origin.check(self.origin).map_err(|reason| Error::InvalidArgument(reason.to_owned()))
    }

    /// Checks the origin of a key, and returns its stored form.
    #[inline]
    pub(crate) fn stored<'k>(&self, key: &'k impl Key) -> Result<Cow<'k, [u8]>> {
        self.check_origin(key.origin())?;
        Ok(key.stored())
    }

    /// Like `stored`, for a read of the latest state.
    #[inline]
    pub(crate) fn stored_for_direct_read<'k>(&self, key: &'k impl Key) -> Result<Cow<'k, [u8]>> {
        self.check_origin(self.direct_origin(key.origin()))?;
        Ok(key.stored())
    }

    /// Returns the origin to check for a read of the latest state. Inside a transaction, such a read
    /// would miss the transaction's own writes, so it is rejected.
    #[inline]
    pub(crate) fn direct_origin(&self, origin: Origin) -> Origin {
        if transaction_scope::is_in_transaction_of(self) {
            return Origin::BYPASSES_TRANSACTION;
        }
        origin
    }

    /// Checks that this process may read within these bounds of this store.
    #[inline]
    pub(crate) fn check_bounds(&self, bounds: &KeyBounds) -> Result<()> {
        self.check_origin(bounds.origin)?;
        self.check_process()
    }

    pub(crate) fn visible_seqno(&self) -> SeqNo {
        SeqNo(self.visible.load(Ordering::Acquire))
    }

    /// Returns the last sequence number that a read of this superversion sees.
    ///
    /// The caller must load the superversion first. The superversion then holds all writes up to
    /// the returned number. If the memtable was rotated between the two steps, it holds only the
    /// writes up to the rotation, which is also a consistent state.
    pub(crate) fn seqno_of(&self, superversion: &SuperVersion) -> SeqNo {
        superversion.frozen_at.unwrap_or_else(|| self.visible_seqno())
    }

    /// Returns the last sequence number that a read of this superversion sees, and a pin if one is
    /// needed. The pin keeps the range tombstones that are visible at that sequence number from
    /// being dropped.
    ///
    /// A memtable keeps a range tombstone only while a known reader needs it. If the memtable has
    /// no range tombstones, no pin is needed: the sequence number is loaded first, so tombstones
    /// that are added later are too new for this read.
    #[inline]
    pub(crate) fn pin_latest(
        &self,
        superversion: &SuperVersion,
    ) -> (SeqNo, Option<ReadPin<&StoreReader>>) {
        let seqno = self.seqno_of(superversion);
        if superversion.memtable.ranges().is_none() || !self.has_pins() {
            return (seqno, None);
        }
        let seqno = self.snapshots.pin_seqno(|| self.visible_seqno());
        (seqno, Some(ReadPin { reader: self, seqno }))
    }

    /// Whether reads pin their sequence numbers. They do not on a read-only handle, whose
    /// superversions never change. They do not in a forked child either: nothing can be read there,
    /// and a thread that did not survive the fork may hold the snapshot list's lock.
    fn has_pins(&self) -> bool {
        self.lock.as_ref().is_some_and(|lock| lock.is_held())
    }

    /// The highest sequence number below `newer` that a snapshot or a new read can use.
    pub(crate) fn reader_before(&self, newer: SeqNo) -> Option<SeqNo> {
        let visible = self.visible_seqno();
        if visible < newer { Some(visible) } else { self.snapshots.last_before(newer) }
    }

    /// Checks that this thread may wait for other writers.
    ///
    /// # Errors
    /// Fails in a forked child. Also fails inside a transaction, where this thread leads the commit
    /// queue and waiting would deadlock. In a transaction of another store, waiting would deadlock
    /// with a thread that uses the two stores in the opposite order.
    pub(crate) fn check_may_wait(&self) -> Result<()> {
        self.check_process()?;
        if transaction_scope::is_in_transaction() && self.lock.is_some() {
            return Err(write_in_transaction_error(transaction_scope::is_in_transaction_of(self)));
        }
        Ok(())
    }

    /// Whether this is a forked child of the process that has the store open for writing. In the
    /// child, the worker threads do not exist, threads that did not survive the fork may hold
    /// locks, and the files belong to the parent.
    #[inline]
    pub(crate) fn is_in_forked_child(&self) -> bool {
        self.lock.as_ref().is_some_and(|lock| !lock.is_held())
    }

    /// Checks that this is the process that opened the store.
    ///
    /// # Errors
    /// Fails in a forked child, where this handle must not be used.
    #[inline]
    pub(crate) fn check_process(&self) -> Result<()> {
        if self.is_in_forked_child() { Err(forked_child_error()) } else { Ok(()) }
    }

    /// Replaces the superversion by the result of `change`.
    pub(crate) fn replace_superversion(&self, change: impl FnOnce(&SuperVersion) -> SuperVersion) {
        let _superversion_guard = self.superversion_lock.lock();
        let next = change(&self.superversion.load());
        self.tables.budget.reserve_for_memtables(&next, 0);
        self.superversion.store(Arc::new(next));
        self.tree_changed.notify_all();
    }

    /// Returns the sequence numbers of the readers and the undo points, in ascending order.
    pub(crate) fn kept_seqnos(&self) -> Vec<SeqNo> {
        self.snapshots.horizon(&self.undo_seqnos(), || 0).seqnos()
    }

    pub(crate) fn report(&self, event: &Event) {
        self.options.events.report(event);
    }
}

impl LockHolder for StoreReader {
    fn describe(self: Arc<Self>, lock: &Path) -> Option<String> {
        let absolute = |path: &Path| std::path::absolute(path).ok();
        if lock.parent().and_then(absolute) != absolute(&self.files.dir) {
            return None;
        }

        let snapshots = self.snapshots.snapshot_seqnos();
        // Each snapshot holds one reference, and this call holds one more.
        let has_iterator = Arc::strong_count(&self) > snapshots.len() + 1;

        let mut holders = Vec::new();
        match snapshots[..] {
            [] => {}
            [only] => holders.push(format!("the snapshot at sequence number {only}")),
            [oldest, ..] => holders.push(format!(
                "{} snapshots, the oldest at sequence number {oldest}",
                snapshots.len()
            )),
        }
        if has_iterator {
            holders.push("an iterator or a cursor".to_owned());
        }
        Some(holders.join(", and "))
    }
}

#[cold]
fn write_in_transaction_error(is_same_store: bool) -> Error {
    let detail = if is_same_store {
        "cannot write directly to the store inside a transaction: write through the transaction instead"
    } else {
        "cannot write to this store inside a transaction of another store, because the two could deadlock: write after the transaction returns"
    };
    Error::InvalidArgument(detail.to_owned())
}

#[cold]
fn forked_child_error() -> Error {
    Error::Poisoned("this process was forked after the store was opened".to_owned())
}

impl std::fmt::Debug for StoreReader {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StoreReader").field("dir", &self.files.dir).finish_non_exhaustive()
    }
}
