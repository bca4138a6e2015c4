//! The state that the writers and the workers of an open store share.
//!
//! Code that takes more than one lock takes them in this order:
//!
//! 1. `queue`, inside [`super::queue`];
//! 2. `write_state`, which is the write lock;
//! 3. `jobs`, inside `full_disk`;
//! 4. the locks inside `retained_wals`;
//! 5. `installing`;
//! 6. `manifest`;
//! 7. the lock of the `clock`;
//! 8. `superversion_lock`;
//! 9. the state of `compactions`;
//! 10. the undo points, or the list of `snapshots`;
//! 11. the locks of the synced offsets, one at a time.
//!
//! A running flush or compaction holds `jobs`, so it may only try the write lock, and never wait for it.
//! `saving_settings` comes before all of these, and is held only while the file `SETTINGS` is replaced.
//!
//! An ordinary get takes none of these locks. It loads `superversion`, and then `visible`. A read takes
//! the clock's lock only with `Clock::Written`, or if the saved time has yet to be read.

use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;

use super::background::warm_up::WarmUpQueue;
use super::full_disk::FullDisk;
use super::manifest::{Manifest, contradiction};
use super::notifier::WriteNotifier;
use super::queue::CommitQueue;
use super::stall::Throttle;
use super::wal::Wal;
use crate::engine::compaction::state::Compactions;
use crate::engine::memtable::MemtableWriter;
use crate::engine::read::reader::StoreReader;
use crate::engine::tree::files::WriteFailure;
use crate::engine::tree::retained_wals::{RetainedWals, is_retryable_with_space};
use crate::engine::tree::superversion::{Immutable, SuperVersion};
use crate::engine::tree::version::Version;
use crate::error::{Error, Result};
use crate::format::batch::WriteBatch;
use crate::format::edit::{self, Edit};
use crate::runtime::Worker;
use crate::types::{FileNumber, SeqNo};
use crate::vfs;

/// The write side of a store. The state that it shares with readers is in its [`StoreReader`].
pub(crate) struct StoreWriter {
    pub(crate) queue: CommitQueue,
    /// The write lock, held by the current writer.
    pub(crate) write_state: Mutex<WriteState>,
    /// Held from the start of building the next version until that version is published.
    pub(super) installing: Mutex<()>,
    pub(crate) manifest: Mutex<Manifest>,
    /// Held while the saved settings are read, changed and written.
    pub(crate) saving_settings: Mutex<()>,
    pub(crate) poison: Poison,
    /// The error of the last failed background job, until a write reports it.
    pub(crate) background_error: Mutex<Option<Error>>,
    /// Consecutive failed flushes.
    pub(super) failed_flushes: AtomicU32,
    /// Whether the last flush found the WAL busy, and could not write its sync mark.
    pub(super) has_pending_mark: AtomicBool,
    pub(crate) full_disk: FullDisk,
    pub(crate) warm_up: WarmUpQueue,
    pub(crate) flusher: OnceLock<Arc<dyn Worker>>,
    pub(crate) retained_wals: RetainedWals,
    pub(crate) compactor: OnceLock<Arc<dyn Worker>>,
    pub(crate) compactions: Compactions,
    pub(crate) throttle: Throttle,
    pub(crate) notifier: Arc<WriteNotifier>,
    pub(super) next_job: AtomicU64,
    #[cfg(all(feature = "server", unix))]
    pub(crate) disk_calls: Arc<vfs::progress::DiskCalls>,
    /// Declared last, so that the store stays locked until the files above are closed.
    pub(crate) reader: Arc<StoreReader>,
}

/// The live WAL and the active memtable, guarded by the write lock.
pub(crate) struct WriteState {
    pub(crate) wal: Wal,
    pub(crate) memtable: MemtableWriter,
    /// The WALs that hold the memtable's writes, oldest first. The last is the live WAL.
    pub(crate) memtable_wals: Vec<FileNumber>,
    /// The last sequence number assigned.
    pub(crate) last_seqno: SeqNo,
    /// An empty batch for the next transaction, whose buffer is already allocated.
    pub(crate) spare: Option<WriteBatch>,
}

/// Whether writing has stopped, and why.
#[derive(Debug, Default)]
pub(crate) struct Poison {
    set: AtomicBool,
    is_closed: AtomicBool,
    reason: Mutex<Option<Error>>,
}

impl Poison {
    pub(crate) fn set(&self, error: &Error) {
        self.reason.lock().get_or_insert_with(|| error.clone());
        self.set.store(true, Ordering::Release);
    }

    /// Stops writing because the store is closed, not because of a failure. Returns false if it was
    /// already closed.
    pub(super) fn close(&self) -> bool {
        self.set.store(true, Ordering::Release);
        !self.is_closed.swap(true, Ordering::AcqRel)
    }

    pub(super) fn is_set(&self) -> bool {
        self.set.load(Ordering::Acquire)
    }

    pub(crate) fn check(&self) -> Result<()> {
        if !self.is_set() {
            return Ok(());
        }
        self.check_failure()?;
        Err(Error::Closed)
    }

    /// Whether writing has stopped because of a failure, rather than because the store is being
    /// closed. During a normal close, a worker that finishes its step must still write its sync
    /// mark.
    pub(super) fn has_failed(&self) -> bool {
        self.is_set() && self.check_failure().is_err()
    }

    pub(super) fn check_failure(&self) -> Result<()> {
        match &*self.reason.lock() {
            Some(reason) => Err(Error::Poisoned(reason.to_string())),
            None => Ok(()),
        }
    }

    /// Returns the failure that has stopped the writes.
    #[cfg(feature = "lab")]
    pub(crate) fn reason(&self) -> Option<Error> {
        self.reason.lock().clone()
    }
}

/// Poisons the store if it is dropped before the worker's step has returned.
struct PanicGuard<'a> {
    writer: &'a StoreWriter,
    has_returned: bool,
}

impl Drop for PanicGuard<'_> {
    fn drop(&mut self) {
        if !self.has_returned {
            self.writer.poison.set(&Error::Poisoned("the background worker panicked".to_owned()));
            self.writer.notify_waiting();
        }
    }
}

/// How long to wait before retrying a background job, given its consecutive failures.
pub(super) fn retry_us(failures: u32) -> u64 {
    const MIN: u64 = 100_000;
    const MAX: u64 = 60_000_000;
    (MIN << failures.min(20)).min(MAX)
}

/// The changes of a flush that its manifest edit does not describe.
#[derive(Clone, Copy)]
pub(super) struct Flushed<'a> {
    pub(super) immutable: &'a Arc<Immutable>,
    /// The keys at which the series of that memtable grow.
    pub(super) growing_ends: &'a [Vec<u8>],
}

impl StoreWriter {
    pub(crate) fn new(
        reader: StoreReader,
        manifest: Manifest,
        write_state: WriteState,
    ) -> StoreWriter {
        let edits = manifest.state().edits;
        let options = &reader.options;
        let notifier = Arc::new(WriteNotifier::new(&reader.visible));
        StoreWriter {
            queue: CommitQueue::default(),
            write_state: Mutex::new(write_state),
            saving_settings: Mutex::new(()),
            installing: Mutex::new(()),
            manifest: Mutex::new(manifest),
            poison: Poison::default(),
            background_error: Mutex::new(None),
            failed_flushes: AtomicU32::new(0),
            has_pending_mark: AtomicBool::new(false),
            full_disk: FullDisk::default(),
            warm_up: WarmUpQueue::default(),
            flusher: OnceLock::new(),
            retained_wals: RetainedWals::new(options.retained_size()),
            compactor: OnceLock::new(),
            compactions: Compactions::default(),
            throttle: Throttle::default(),
            notifier,
            // Every job appends an edit, so no earlier job has an id above the number of edits.
            next_job: AtomicU64::new(edits.saturating_add(1)),
            #[cfg(all(feature = "server", unix))]
            disk_calls: Arc::default(),
            reader: Arc::new(reader),
        }
    }

    #[cfg(all(feature = "server", unix))]
    pub(crate) fn with_disk_calls(mut self, calls: Arc<vfs::progress::DiskCalls>) -> StoreWriter {
        self.disk_calls = calls;
        self
    }

    /// Waits until `done` returns true. If the worker is inline (has no thread of its own), runs
    /// its steps on this thread in the meantime.
    pub(super) fn wait_for(&self, worker: &OnceLock<Arc<dyn Worker>>, done: impl Fn() -> bool) {
        while !done() {
            let Some(worker) = worker.get() else { return };
            worker.wake();
            if worker.help() {
                continue;
            }

            let mut tree = self.reader.superversion_lock.lock();
            if !done() {
                // The timeout only guards against a dead worker, which must not hang its waiters.
                self.reader.tree_changed.wait_for(&mut tree, std::time::Duration::from_millis(100));
            }
        }
    }

    /// Wakes the threads that wait for a worker.
    pub(super) fn notify_waiting(&self) {
        let _superversion_guard = self.reader.superversion_lock.lock();
        self.reader.tree_changed.notify_all();
    }

    /// Appends an edit and publishes the resulting version. The manifest stays locked in between, so
    /// that versions are published in the order of their edits. `flushed` is the memtable that the
    /// edit replaces with an SSTable.
    ///
    /// No other job can change the tree until `on_published` has returned, so the edit's SSTables
    /// exist during that call.
    pub(super) fn install(
        &self,
        edit: Edit,
        applied_deletes: Option<edit::AppliedDeletes>,
        count: impl FnOnce(&mut edit::Counters),
        flushed: Option<Flushed<'_>>,
        on_published: impl FnOnce(),
    ) -> Result<(), WriteFailure> {
        let installing = self.installing.lock();
        // Build the version before locking the manifest. With many range tombstones this is slow,
        // and a writer that grows the WAL needs the manifest.
        let mut version = self.version_after(&edit)?;
        if let Some(flushed) = flushed
            && !flushed.growing_ends.is_empty()
        {
            version.growing_ends = flushed.growing_ends.into();
        }

        let mut manifest = self.manifest.lock();
        let mut counters = manifest.state().counters;
        count(&mut counters);
        let mut hints = applied_deletes.map(edit::AppliedDeletes::encode).unwrap_or_default();
        manifest.undo_hint = self.reader.undo_hint(flushed.map(|it| &*it.immutable.memtable));
        manifest.undo_hint.encode(&mut hints);
        manifest.append_with_hints(Edit { counters: Some(counters), ..edit }, &hints)?;
        self.check_version(&manifest, &version)?;

        // Count the flush first. A thread that waits for it may close the store next, and runs the
        // compactions that are due only if it has counted a flush.
        if flushed.is_some() {
            self.reader.counters.flushes.add(1);
        }
        self.reader.replace_superversion(|superversion| SuperVersion {
            memtable: Arc::clone(&superversion.memtable),
            immutables: (superversion.immutables.iter())
                .filter(|other| {
                    !flushed.is_some_and(|flushed| Arc::ptr_eq(other, flushed.immutable))
                })
                .cloned()
                .collect(),
            version: Arc::new(version),
            frozen_at: None,
        });
        drop(manifest);
        on_published();
        drop(installing);

        self.compactions.tree_changed();
        self.update_pressure();
        self.wake_compactor();
        Ok(())
    }

    /// Builds the version that results from an edit. The caller must hold `installing`.
    pub(super) fn version_after(&self, edit: &Edit) -> Result<Version, WriteFailure> {
        let version = self.reader.superversion.load().version.apply(edit, &self.reader.tables);
        let version = version.map_err(WriteFailure::Poison)?;
        // Build the range tombstone index now, so that no reader has to wait for it.
        version.ranges();
        Ok(version)
    }

    /// Checks that a version has as many SSTables as the manifest's current state.
    pub(super) fn check_version(
        &self,
        manifest: &Manifest,
        version: &Version,
    ) -> Result<(), WriteFailure> {
        let actual = version.tables().count();
        let expected = manifest.state().tree.count();
        if actual == expected {
            return Ok(());
        }
        let reason =
            format!("the new version has {actual} SSTables, but the manifest lists {expected}");
        Err(WriteFailure::Poison(contradiction(&self.reader.files, &reason)))
    }

    /// Appends a sync mark to the WAL, to record that the last manifest edit is durable. If a
    /// writer is active, or the WAL has no room for the mark, the next write appends it instead.
    /// The WAL is not grown here, because a full disk must not make a cleanup fail.
    pub(super) fn try_write_mark(&self) -> Result<(), WriteFailure> {
        let Some(mut write_state) = self.write_state.try_lock() else { return Ok(()) };
        if self.poison.has_failed() || !write_state.wal.has_room_to_mark() {
            return Ok(());
        }
        write_state.wal.mark().map_err(WriteFailure::Poison)
    }

    /// Turns a failure into the caller's error, and poisons the store if the outcome is unknown.
    pub(super) fn handle_failure<T>(&self, result: Result<T, WriteFailure>) -> Result<T> {
        match result {
            Ok(done) => Ok(done),
            Err(WriteFailure::Refused(error)) => Err(error),
            Err(WriteFailure::Poison(error)) => {
                // Rule 6: the outcome on disk cannot be determined afterwards, so stop all further
                // writes.
                self.poison.set(&error);
                Err(error)
            }
        }
    }

    /// Runs `step`. On a full disk, deletes the retained WALs and retries. If that is not enough,
    /// releases the reserve, and retries only if `may_use_reserve` agrees. Poisons the store if the
    /// outcome is unknown.
    #[inline]
    pub(super) fn retry_on_full_disk<T>(
        &self,
        may_use_reserve: impl Fn() -> bool,
        mut step: impl FnMut() -> Result<T, WriteFailure>,
    ) -> Result<T> {
        let mut held_jobs = None;
        loop {
            match step() {
                Err(WriteFailure::Refused(error)) if vfs::is_lack_of_space(&error) => {
                    if self.retained_wals.free_on_full_disk(&self.reader.files, &error) {
                        continue;
                    }
                    if held_jobs.is_some() {
                        return Err(error);
                    }

                    // A job's output may take the reserve's space, until that job fails.
                    let was_full = self.full_disk.is_full();
                    if is_retryable_with_space(&error) && may_use_reserve() {
                        held_jobs = self.full_disk.hold_jobs();
                    }
                    let had_reserve = self.notice_full_disk();
                    if held_jobs.is_none() || !(had_reserve || was_full) {
                        return Err(error);
                    }
                }
                result => return self.handle_failure(result),
            }
        }
    }

    /// Runs a worker's step, and poisons the store if it panics. The worker is then gone, and threads
    /// that wait for it would otherwise wait for ever.
    pub(super) fn poison_on_panic<T>(&self, step: impl FnOnce() -> T) -> T {
        let mut guard = PanicGuard { writer: self, has_returned: false };
        let result = step();
        guard.has_returned = true;
        result
    }

    /// Returns the result of a WAL sync or write, and poisons the store if it failed.
    pub(crate) fn poison_on_error(&self, result: Result<()>) -> Result<()> {
        self.handle_failure(result.map_err(WriteFailure::Poison))
    }

    pub(super) fn has_background_error(&self) -> bool {
        self.background_error.lock().is_some()
    }

    /// Reports the error of a background job once, and lets the job retry.
    pub(super) fn report_background_error(&self) -> Result<()> {
        let Some(error) = self.background_error.lock().take() else { return Ok(()) };
        self.wake_flusher();
        self.wake_compactor();
        Err(error)
    }

    pub(super) fn wake_flusher(&self) {
        if let Some(worker) = self.flusher.get() {
            worker.wake();
        }
    }

    pub(crate) fn wake_compactor(&self) {
        if let Some(worker) = self.compactor.get() {
            worker.wake();
        }
    }
}
