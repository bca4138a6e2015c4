//! Keeps a full disk from being a dead end.
//!
//! Freeing space needs a little space: a delete must reach the WAL, and a job must append to the
//! manifest. The store therefore owns a file without content, the *reserve*, which it removes when
//! the disk is full. Puts are then refused until the reserve can be created again. Meanwhile the
//! store accepts deletes, and the compaction worker frees all the garbage that it can.
//!
//! A flush may need the very space that its deletes would free. On a full disk, jobs therefore apply
//! the deletes in the memtables too, once the WAL has made them durable.
//!
//! Only a write that fails for lack of space makes the disk count as full, because that ends the undo of
//! range deletes. [`DiskState`] has these transitions:
//!
//! | From | Event | To |
//! |---|---|---|
//! | any | A write lacks space (`notice_full_disk`). | `Full` |
//! | `Full` | The reserve is back (`restore_reserve`). | `Tight` |
//! | `Tight` | The disk has plenty of room (`restore_reserve`). | `Normal` |
//!
//! Each entry into the state `Full`, and each delete in it, asks the compaction worker for an *attempt* to
//! free space. The scheduler's `Freeing` has the stages of that attempt:
//!
//! | Stage | It ends when | Next stage |
//! |---|---|---|
//! | `NotNeeded` | `free_garbage` asks for an attempt. | `Due` |
//! | `Due` | The pause since the last attempt is over. | `Running` |
//! | `Running` | No job frees more space, or a job fails (`end_freeing`). | `Due` if later deletes wait on a disk that is still full, and otherwise `NotNeeded` |

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::{RwLock, RwLockReadGuard, RwLockWriteGuard};

use super::writer::{StoreWriter, WriteState};
use crate::engine::compaction::garbage::Surveyor;
use crate::engine::compaction::neighbours::UnflushedDeletes;
use crate::engine::memtable::Memtable;
use crate::engine::read::horizon::ReaderHorizon;
use crate::engine::tree::retained_wals::is_retryable_with_space;
use crate::error::Result;
use crate::format::filename;
use crate::format::key::Trailer;
use crate::runtime::Step;
use crate::types::SeqNo;
use crate::vfs::{self, Access, File, Fill, Vfs};

/// A store with fewer bytes than this has no reserve, because it could free little.
const STORE_SIZE_MIN: u64 = 2 << 20;

/// The reserve has about the size of the store divided by this number, within the limits below.
const RESERVE_DIVISOR: u64 = 64;
const RESERVE_SIZE_MIN: u64 = 512 << 10;
const RESERVE_SIZE_MAX: u64 = 16 << 20;

/// A flush or a recovery needs this much free space for the next WAL and the manifest, in bytes,
/// besides the space for the data.
pub(crate) const SPARE_SPACE: u64 = 256 << 10;

/// The pause between two attempts to free space, in microseconds.
const FREEING_PAUSE_US: u64 = 100_000;

/// The pause grows by this many times the time that looking for garbage took.
const FREEING_TIME_SHARE: u64 = 10;

/// An attempt looks at this many blocks of each SSTable.
pub(super) const SAMPLE_BLOCKS: u64 = 32;

/// Opening, closing and deleting each wait at most this long for the workers on a full disk.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// The state of the store's disk, as far as failed allocations have shown it.
#[derive(Clone, Copy)]
enum DiskState {
    /// The store has its reserve, if it needs one.
    Normal,
    /// Puts are accepted, but the disk may soon be full again.
    Tight,
    /// Deletes are accepted, and each put first tries to restore the reserve.
    Full,
}

/// The state of a handle's disk, and of its attempts to free space.
#[derive(Debug, Default)]
pub(crate) struct FullDisk {
    /// The number of a [`DiskState`].
    state: AtomicU8,
    /// Whether the handle has begun in the state `Full`.
    was_full_at_open: AtomicBool,
    /// The deletes up to this sequence number are known to be durable.
    durable_upto: AtomicU64,
    /// Whether a worker could not take the write lock to make more deletes durable.
    awaits_sync: AtomicBool,
    /// The duration of the last survey, in microseconds.
    survey_us: AtomicU64,
    /// Each running job shares this lock, because its output may take the last free space.
    jobs: RwLock<()>,
}

impl FullDisk {
    #[inline]
    pub(super) fn is_full(&self) -> bool {
        self.state.load(Ordering::Relaxed) == DiskState::Full as u8
    }

    pub(super) fn is_normal(&self) -> bool {
        self.state.load(Ordering::Relaxed) == DiskState::Normal as u8
    }

    /// Makes a transition, unless the state is not `from`.
    fn advance(&self, from: DiskState, to: DiskState) {
        let order = Ordering::Relaxed;
        let _ = self.state.compare_exchange(from as u8, to as u8, order, order);
    }

    pub(super) fn awaits_sync(&self) -> bool {
        self.awaits_sync.load(Ordering::Relaxed)
    }

    pub(super) fn was_full_at_open(&self) -> bool {
        self.was_full_at_open.load(Ordering::Relaxed)
    }

    /// Marks a job as running until the guard is dropped.
    pub(super) fn begin_job(&self) -> RwLockReadGuard<'_, ()> {
        self.jobs.read()
    }

    /// Waits for the running jobs, and keeps others from starting until the guard is dropped. Returns
    /// `None` if the wait is too long.
    pub(super) fn hold_jobs(&self) -> Option<RwLockWriteGuard<'_, ()>> {
        self.jobs.try_write_for(WAIT_MAX)
    }
}

/// Removes the reserve in a store's directory, and returns whether there was one.
pub(crate) fn release_reserve(vfs: &dyn Vfs, dir: &Path) -> bool {
    let path = dir.join(filename::RESERVE);
    vfs.exists(&path).unwrap_or(false) && vfs.remove(&path).is_ok()
}

impl StoreWriter {
    /// Makes sure that the store has its reserve before `incoming` more bytes are written.
    ///
    /// # Errors
    /// Only if the disk has no room for the reserve.
    pub(super) fn restore_reserve(&self, incoming: u64) -> Result<()> {
        if let Some(size) = self.reserve_size(incoming) {
            let files = &self.reader.files;
            let mut allocated = self.allocate_reserve(size);
            if let Err(error) = &allocated
                && self.retained_wals.free_on_full_disk(files, error)
            {
                allocated = self.allocate_reserve(size);
            }
            // The store works without a reserve, so any other failure is ignored.
            if let Err(error) = allocated
                && vfs::is_lack_of_space(&error)
            {
                self.notice_full_disk();
                return Err(error);
            }
        }
        self.full_disk.advance(DiskState::Full, DiskState::Tight);
        if !self.full_disk.is_normal() && self.free_space() >= self.plenty_of_space() {
            self.full_disk.advance(DiskState::Tight, DiskState::Normal);
        }
        Ok(())
    }

    /// Ends the treatment of the disk as full if it has plenty of room again, although no put came.
    pub(super) fn notice_free_space(&self) {
        if self.full_disk.is_full()
            && (self.plenty_of_space()..u64::MAX).contains(&self.free_space())
            && self.restore_reserve(0).is_ok()
        {
            self.clear_space_error();
        }
    }

    /// Returns the bytes that the flushes, the output of a job and the reserve need together.
    fn plenty_of_space(&self) -> u64 {
        let superversion = self.reader.superversion.load();
        let unflushed: u64 = superversion.memtables().map(|it| it.size_bytes()).sum();
        self.reader.options.table_size_max().saturating_add(unflushed + RESERVE_SIZE_MAX)
    }

    /// Returns the size of the reserve in bytes, or `None` if the store needs no reserve.
    fn reserve_size(&self, incoming: u64) -> Option<u64> {
        let superversion = self.reader.superversion.load();
        let in_tables: u64 = superversion.version.size();
        let in_memtables: u64 = superversion.memtables().map(|it| it.size_bytes()).sum();
        let store_size = in_tables + in_memtables + incoming;

        // A file system that reports no capacity, such as one in memory, does not fill up.
        if store_size < STORE_SIZE_MIN || self.free_space() == u64::MAX {
            return None;
        }
        let size = (store_size / RESERVE_DIVISOR).clamp(RESERVE_SIZE_MIN, RESERVE_SIZE_MAX);
        Some(size.next_power_of_two())
    }

    fn allocate_reserve(&self, size: u64) -> Result<Arc<dyn File>> {
        let files = &self.reader.files;
        let path = files.path(filename::RESERVE);
        let file = if files.vfs.exists(&path)? {
            files.vfs.open(&path, Access::ReadWrite)?
        } else {
            files.vfs.create(&path)?
        };
        file.allocate(size, Fill::Reserve)?;
        Ok(file)
    }

    /// Returns the free bytes on the store's disk, or `u64::MAX` if that is unknown.
    pub(super) fn free_space(&self) -> u64 {
        let files = &self.reader.files;
        files.vfs.space(&files.dir).map_or(u64::MAX, |(free, _)| free)
    }

    /// Releases the reserve, ends the undo of range deletes, and makes the compaction worker free space.
    /// Returns whether there was a reserve.
    pub(crate) fn notice_full_disk(&self) -> bool {
        let had_reserve = release_reserve(&*self.reader.files.vfs, &self.reader.files.dir);
        self.full_disk.state.store(DiskState::Full as u8, Ordering::Relaxed);
        self.reader.end_undo();
        self.free_garbage();
        had_reserve
    }

    /// Makes the compaction worker free all the garbage that it can. An undo keeps its values.
    pub(crate) fn free_garbage(&self) {
        // The FIFO strategy never rewrites an SSTable.
        if !self.reader.options.compaction_strategy().is_fifo() {
            self.compactions.state.lock().schedule.request_freeing();
            self.wake_compactor();
        }
    }

    /// Finds out whether the disk is full, by making the reserve larger for a moment.
    ///
    /// A delete fits into the space that its WAL already has, so it would not notice a full disk, and
    /// would free nothing.
    pub(crate) fn try_spare_space(&self) {
        let Some(reserve_size) = self.reserve_size(0) else { return };
        let size = reserve_size + SPARE_SPACE;
        if self.full_disk.is_full() || self.free_space() >= size {
            return;
        }
        match self.allocate_reserve(size) {
            Ok(reserve) => reserve.trim_unshared(reserve_size),
            Err(error) if vfs::is_lack_of_space(&error) => {
                self.notice_full_disk();
            }
            Err(_) => {}
        }
    }

    /// Frees space before the first write, if the store is opened on a full disk.
    pub(crate) fn free_space_at_open(&self) {
        self.try_spare_space();
        self.full_disk.was_full_at_open.store(self.full_disk.is_full(), Ordering::Relaxed);
        self.wait_for_freeing();
    }

    /// If the disk was full, waits until the workers have freed what they can, but not beyond
    /// [`WAIT_MAX`]. A series of short-lived processes would otherwise never free anything.
    pub(super) fn wait_for_freeing(&self) {
        if !self.full_disk.is_full() || self.poison.is_set() {
            return;
        }
        self.notice_full_disk();

        let runtime = &self.reader.files.runtime;
        let deadline_us = runtime.monotonic_us() + WAIT_MAX.as_micros() as u64;
        let must_give_up = || self.poison.is_set() || runtime.monotonic_us() > deadline_us;
        self.wait_for(&self.compactor, || {
            let has_ended = must_give_up() || self.compactions.is_cancelled();
            let mut state = self.compactions.state.lock();
            // The pause between two attempts would only delay this caller.
            state.schedule.free_space_now();
            has_ended || state.stopped || !state.schedule.freeing().is_needed()
        });

        // Give a pending flush one attempt with the space that is free now.
        let failures = self.failed_flushes.load(Ordering::Relaxed);
        self.wait_for(&self.flusher, || {
            self.reader.superversion.load().immutables.is_empty()
                || self.failed_flushes.load(Ordering::Relaxed) > failures
                || must_give_up()
        });
    }

    /// Forgets the error of a job that lacked space, so that the next write need not fail. A failed
    /// fsync is still reported.
    pub(super) fn clear_space_error(&self) {
        self.background_error.lock().take_if(|error| is_retryable_with_space(error));
        self.update_pressure();
    }

    /// Plans the rewrite of every SSTable that is worth it. Those that need the least space come first.
    pub(super) fn plan_freeing(&self, unflushed: &UnflushedDeletes) -> Result<()> {
        let began_us = self.reader.files.runtime.monotonic_us();
        let surveyor = Surveyor {
            superversion: &self.reader.superversion.load_full(),
            seqno: self.reader.visible_seqno(),
            horizon: &self.reader.horizon(),
            limits: &self.reader.picker_inputs(),
            unflushed: Some(unflushed),
        };
        let mut plan =
            surveyor.survey(|table| table.data_size() / SAMPLE_BLOCKS)?.into_candidates();
        plan.sort_by_key(|table| std::cmp::Reverse(table.output_size()));
        self.compactions.state.lock().schedule.set_freeing_plan(unflushed.upto, plan);

        let survey_us = self.reader.files.runtime.monotonic_us() - began_us;
        self.full_disk.survey_us.store(survey_us, Ordering::Relaxed);
        Ok(())
    }

    /// Ends an attempt to free space. The last step frees the WAL, if it holds mostly garbage.
    pub(super) fn end_freeing(&self) -> Step {
        let began_us = self.reader.files.runtime.monotonic_us();
        let filter = self.full_disk_filter();
        let memtable = Arc::clone(&self.reader.superversion.load().memtable);
        // The flush would write the values that an undo keeps.
        if memtable.size_bytes() >= SPARE_SPACE && self.reader.undo_left_ms().is_none() {
            let live_size = memtable.live_size(filter.horizon.now_ms());
            if live_size <= memtable.size_bytes() / 2
                && live_size + SPARE_SPACE <= self.free_space()
            {
                self.try_begin_flush();
            }
        }

        let durable_upto = filter.deletes.upto;
        let now_us = self.reader.files.runtime.monotonic_us();
        let mut state = self.compactions.state.lock();
        let applied_upto = state.schedule.freeing().applied_upto();
        let has_later_deletes = applied_upto.is_some_and(|applied| applied < durable_upto)
            || self.full_disk.awaits_sync();
        let must_repeat = has_later_deletes && self.full_disk.is_full();
        let spent_us = now_us - began_us + self.full_disk.survey_us.load(Ordering::Relaxed);
        let next_from_us = now_us + FREEING_PAUSE_US + FREEING_TIME_SHARE * spent_us;
        state.schedule.end_freeing(must_repeat, next_from_us);
        drop(state);
        self.notify_waiting();
        Step::Worked
    }

    /// Syncs the WAL if the memtables have deletes, so that jobs may apply them.
    pub(super) fn make_deletes_durable(&self, write_state: &mut WriteState) -> Result<()> {
        self.full_disk.awaits_sync.store(false, Ordering::Relaxed);
        let has_deletes =
            |memtable: &Arc<Memtable>| memtable.tombstones() > 0 || memtable.ranges().is_some();
        if !self.reader.superversion.load().memtables().any(has_deletes) {
            return Ok(());
        }
        self.poison.check()?;
        if write_state.wal.is_dirty() {
            self.poison_on_error(write_state.wal.sync())?;
            self.notifier.notify_all();
        }
        self.full_disk.durable_upto.store(write_state.last_seqno.0, Ordering::Release);
        Ok(())
    }

    /// Fsyncs the WAL if the write lock is free, and returns the deletes in the memtables that are durable.
    pub(super) fn sync_and_list_deletes(&self) -> UnflushedDeletes {
        // A writer that holds the write lock may be waiting for this worker. The next commit then makes
        // the deletes durable. A failed sync has poisoned the store.
        self.full_disk.awaits_sync.store(true, Ordering::Relaxed);
        if let Some(mut write_state) = self.write_state.try_lock() {
            let _ = self.make_deletes_durable(&mut write_state);
        }
        let upto = SeqNo(self.full_disk.durable_upto.load(Ordering::Acquire));
        let memtables = self.reader.superversion.load().memtables().cloned().collect();
        UnflushedDeletes { memtables, upto }
    }

    pub(super) fn full_disk_filter(&self) -> FullDiskFilter {
        // Read the snapshots after the deletes, so that every later snapshot sees those deletes.
        let deletes = self.sync_and_list_deletes();
        FullDiskFilter { deletes, horizon: self.reader.horizon() }
    }
}

/// Finds the entries that a flush leaves out on a full disk, and otherwise leaves to compactions.
pub(crate) struct FullDiskFilter {
    pub(crate) deletes: UnflushedDeletes,
    pub(crate) horizon: ReaderHorizon,
}

impl FullDiskFilter {
    /// Whether a durable delete hides this version from every reader.
    pub(crate) fn is_deleted(&self, user_key: &[u8], trailer: Trailer) -> bool {
        let delete = self.deletes.newest(user_key);
        delete.is_some_and(|delete| self.horizon.is_hidden_by(trailer.seqno(), delete))
    }
}
