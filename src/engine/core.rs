//! The shared state of an open store.
//!
//! Lock order, for code that takes more than one: `queue` (inside [`super::write`]), `writing`, `manifest`,
//! `tree`, the state of `compactions`, the list of `snapshots`. The locks of the promises that marks carry
//! are taken last, one at a time. Readers take none of these: they load `superversion`, then `visible`.

use std::ops::Deref;
use std::sync::Arc;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};

use arc_swap::ArcSwap;
use parking_lot::{Condvar, Mutex};

use super::Recovery;
use super::clock::StoreClock;
use super::compaction::state::Compactions;
use super::counters::HandleCounters;
use super::events::Event;
use super::files::{Failure, Files};
use super::flush::RemovedLogs;
use super::image::Image;
use super::manifest::{Manifest, contradiction};
use super::memtable::MemtableWriter;
use super::options::Options;
use super::snapshot::SnapshotList;
use super::superversion::{Immutable, SuperVersion};
use super::tables::TableSpace;
use super::throttle::Throttle;
use super::transaction;
use super::version::Version;
use super::wal::Wal;
use super::write::CommitQueue;
use crate::error::{Error, Result};
use crate::format::edit::{self, Edit};
use crate::runtime::Worker;
use crate::types::{FileNumber, SeqNo};
use crate::vfs::Lock;

pub(super) struct Core {
    // Constant after open.
    pub(super) options: Options,
    pub(super) files: Arc<Files>,
    pub(super) tables: Arc<TableSpace>,
    pub(super) counters: Arc<HandleCounters>,
    pub(super) recovery: Recovery,
    /// The store dates from before keyspaces, and has keys that would be mistaken for those of one.
    pub(super) has_plain_keys: bool,
    /// The store's lifetime totals when it was read; a writing handle's manifest has newer ones.
    pub(super) lifetime: Mutex<edit::Counters>,
    /// Present only on writing handles.
    pub(super) writer: Option<WriteSide>,

    // Replaced as a whole, under `tree`.
    pub(super) superversion: ArcSwap<SuperVersion>,
    /// Guards replacing the superversion; waited on with `tree_changed`.
    pub(super) tree: Mutex<()>,
    pub(super) tree_changed: Condvar,

    /// What a read-only handle has read, to continue from there. Held while it is refreshed.
    pub(super) last_image: Mutex<Option<Image>>,

    /// The last sequence number that reads see. It and all before it are in the memtable and, if
    /// asked for, durable.
    pub(super) visible: AtomicU64,
    pub(super) clock: StoreClock,
    pub(super) snapshots: SnapshotList,
    /// The highest number of a keyspace so far; 0 until a transaction has read all names. See `keyspaces`.
    pub(super) last_keyspace: AtomicU32,
}

/// The writing half of a store.
pub(super) struct WriteSide {
    pub(super) queue: CommitQueue,
    /// Held by the current writer.
    pub(super) writing: Mutex<Writing>,
    pub(super) manifest: Mutex<Manifest>,
    pub(super) poison: Poison,
    /// The error of the last failed background job, until a write reports it.
    pub(super) background_error: Mutex<Option<Error>>,
    /// Consecutive failed flushes.
    pub(super) failed_flushes: AtomicU32,
    pub(super) flusher: OnceLock<Arc<dyn Worker>>,
    pub(super) removed_logs: RemovedLogs,
    pub(super) compactor: OnceLock<Arc<dyn Worker>>,
    pub(super) compactions: Compactions,
    pub(super) throttle: Throttle,
    pub(super) next_job: AtomicU64,
    /// Held until the last handle and the last snapshot are gone.
    pub(super) lock: Box<dyn Lock>,
}

/// What the current writer works on.
pub(super) struct Writing {
    pub(super) wal: Wal,
    pub(super) memtable: MemtableWriter,
    /// The logs that feed the memtable, oldest first; the last is the live one.
    pub(super) memtable_logs: Vec<FileNumber>,
    /// The last sequence number assigned.
    pub(super) last_seqno: SeqNo,
}

/// Whether writing has stopped, and why.
#[derive(Debug, Default)]
pub(super) struct Poison {
    set: AtomicBool,
    reason: Mutex<Option<String>>,
}

impl Poison {
    pub(super) fn set(&self, error: &Error) {
        self.reason.lock().get_or_insert_with(|| error.to_string());
        self.set.store(true, Ordering::Release);
    }

    pub(super) fn is_set(&self) -> bool {
        self.set.load(Ordering::Acquire)
    }

    pub(super) fn check(&self) -> Result<()> {
        if !self.is_set() {
            return Ok(());
        }
        let reason = self.reason.lock().clone();
        Err(Error::Poisoned(reason.unwrap_or_default()))
    }
}

/// Poisons the store when dropped, which happens only if a worker's step panics: that worker is
/// gone, and threads waiting for it would wait forever.
pub(super) struct PoisonOnPanic<'a>(pub(super) &'a Core, pub(super) &'a WriteSide);

impl Drop for PoisonOnPanic<'_> {
    fn drop(&mut self) {
        self.1.poison.set(&Error::Poisoned("the background worker panicked".to_owned()));
        self.0.notify_waiting();
    }
}

/// How long to wait before retrying a background job, given its consecutive failures.
pub(super) fn retry_us(failures: u32) -> u64 {
    const MIN: u64 = 100_000;
    const MAX: u64 = 60_000_000;
    (MIN << failures.min(20)).min(MAX)
}

/// Pins a sequence number for a read.
pub(super) struct ReadPin<C: Deref<Target = Core>>(C, SeqNo);

impl ReadPin<Arc<Core>> {
    /// Pins it for an iterator over a view. The caller must keep the number valid during this call.
    pub(super) fn of(core: &Arc<Core>, view: &SuperVersion, seqno: SeqNo) -> Option<Self> {
        let has_ranges = view.memtables().any(|memtable| memtable.ranges().is_some());
        (has_ranges && core.has_pins()).then(|| {
            core.snapshots.pin_again(seqno);
            ReadPin(Arc::clone(core), seqno)
        })
    }
}

impl<C: Deref<Target = Core>> Drop for ReadPin<C> {
    fn drop(&mut self) {
        if self.0.has_pins() {
            self.0.snapshots.unpin(self.1);
        }
    }
}

impl Core {
    pub(super) fn visible_seqno(&self) -> SeqNo {
        SeqNo(self.visible.load(Ordering::Acquire))
    }

    /// The last sequence number that a read of this view sees. The view is loaded first: it then
    /// holds everything up to that number, or ends at a rotation in between, which is a consistent
    /// state too.
    pub(super) fn seqno_of(&self, view: &SuperVersion) -> SeqNo {
        view.frozen_at.unwrap_or_else(|| self.visible_seqno())
    }

    /// The last sequence number that a read of this view sees, and the pin that keeps the range tombstones up to it.
    ///
    /// A memtable keeps a range tombstone only while a known reader needs it. The sequence number is read before
    /// checking for tombstones: any added later are newer.
    #[inline]
    pub(super) fn latest(&self, view: &SuperVersion) -> (SeqNo, Option<ReadPin<&Core>>) {
        let seqno = self.seqno_of(view);
        if view.memtable.ranges().is_none() || !self.has_pins() {
            return (seqno, None);
        }
        let seqno = self.snapshots.pin_seqno(|| self.visible_seqno());
        (seqno, Some(ReadPin(self, seqno)))
    }

    /// Whether reads pin their sequence numbers: not on a read-only handle, whose views do not change, and not in a forked
    /// child, where nothing can be read and a thread that does not exist may hold the lock of the list.
    fn has_pins(&self) -> bool {
        self.writer.as_ref().is_some_and(|side| side.lock.is_held())
    }

    /// The sequence numbers of all current and possible reads, ascending.
    pub(super) fn readers(&self) -> Vec<SeqNo> {
        let mut readers = self.snapshots.seqnos();
        readers.push(self.visible_seqno());
        readers
    }

    pub(super) fn write_side(&self) -> Result<&WriteSide> {
        self.check_turn()?;
        self.writer.as_ref().ok_or(Error::ReadOnly)
    }

    /// # Errors
    /// In a forked child, and inside a transaction: this thread has the turn, so waiting for the writers would never end.
    pub(super) fn check_turn(&self) -> Result<()> {
        self.check_process()?;
        match transaction::is_running() && self.writer.is_some() {
            true => Err(written_past_transaction()),
            false => Ok(()),
        }
    }

    /// Whether this is a forked child of the process that has the store open for writing. The worker threads do not
    /// exist here, locks may be held by threads that do not either, and the files belong to the parent.
    #[inline]
    pub(super) fn is_in_forked_child(&self) -> bool {
        self.writer.as_ref().is_some_and(|side| !side.lock.is_held())
    }

    /// # Errors
    /// In a forked child, where this handle must not do anything.
    #[inline]
    pub(super) fn check_process(&self) -> Result<()> {
        if self.is_in_forked_child() { Err(opened_by_parent()) } else { Ok(()) }
    }

    /// Replaces the superversion by the result of `change`.
    pub(super) fn replace_view(&self, change: impl FnOnce(&SuperVersion) -> SuperVersion) {
        let _tree = self.tree.lock();
        let next = change(&self.superversion.load());
        self.tables.budget.share_with_memtables(&next, 0);
        self.superversion.store(Arc::new(next));
        self.tree_changed.notify_all();
    }

    /// Waits until a worker's step makes `done` true; runs an inline worker in the meantime.
    pub(super) fn wait_for(&self, worker: &OnceLock<Arc<dyn Worker>>, done: impl Fn() -> bool) {
        while !done() {
            let Some(worker) = worker.get() else { return };
            worker.wake();
            if worker.help() {
                continue;
            }
            let mut tree = self.tree.lock();
            if !done() {
                // The timeout only guards against a dead worker, which must not hang its waiters.
                self.tree_changed.wait_for(&mut tree, std::time::Duration::from_millis(100));
            }
        }
    }
}

impl Core {
    pub(super) fn report(&self, event: &Event) {
        self.options.events.report(event);
    }

    /// Wakes the threads that wait for a worker.
    pub(super) fn notify_waiting(&self) {
        let _tree = self.tree.lock();
        self.tree_changed.notify_all();
    }

    /// Appends an edit and publishes the resulting version. The manifest stays locked in between, so
    /// that versions are published in the order of their edits.
    pub(super) fn install(
        &self,
        side: &WriteSide,
        edit: Edit,
        count: impl FnOnce(&mut edit::Counters),
        without: Option<&Arc<Immutable>>,
    ) -> Result<(), Failure> {
        let mut manifest = side.manifest.lock();
        let mut counters = manifest.state().counters;
        count(&mut counters);
        let edit = manifest.append(Edit { counters: Some(counters), ..edit })?;
        let version = self.version_after(&manifest, &edit)?;
        self.replace_view(|view| SuperVersion {
            memtable: Arc::clone(&view.memtable),
            immutables: (view.immutables.iter())
                .filter(|other| !without.is_some_and(|flushed| Arc::ptr_eq(other, flushed)))
                .cloned()
                .collect(),
            version,
            frozen_at: None,
        });
        drop(manifest);
        side.compactions.tree_changed();
        self.update_pressure();
        side.wake_compactor();
        Ok(())
    }

    /// The version after the manifest's last edit.
    pub(super) fn version_after(
        &self,
        manifest: &Manifest,
        edit: &Edit,
    ) -> Result<Arc<Version>, Failure> {
        let version = self.superversion.load().version.after(edit, &self.tables);
        let version = version.map_err(Failure::Poison)?;
        // Now, so that no reader has to wait for it.
        version.ranges();
        let (there, named) = (version.tables().count(), manifest.state().tree.count());
        if there == named {
            return Ok(Arc::new(version));
        }
        let reason = format!("it has {there} tables, the manifest {named}");
        Err(Failure::Poison(contradiction(&self.files, &reason)))
    }

    /// Writes a mark for the edit to the log, unless a writer is active, which then writes it itself. If
    /// the room for marks is used up, the next writer does: a full disk must not fail a cleanup.
    pub(super) fn leave_mark(&self, side: &WriteSide) -> Result<(), Failure> {
        match side.writing.try_lock() {
            Some(mut writing) if !side.poison.is_set() && writing.wal.has_room_to_mark() => {
                writing.wal.mark().map_err(Failure::Poison)
            }
            _ => Ok(()),
        }
    }
}

#[cold]
fn written_past_transaction() -> Error {
    let detail = "inside a transaction, write through the transaction, not to the store";
    Error::InvalidArgument(detail.to_owned())
}

#[cold]
fn opened_by_parent() -> Error {
    Error::Poisoned("this process was forked after the store was opened".to_owned())
}

impl std::fmt::Debug for Core {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Core").field("dir", &self.files.dir).finish_non_exhaustive()
    }
}
