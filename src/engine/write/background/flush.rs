//! Flushing: writes the oldest immutable memtable to L0. The result is one SSTable, unless the
//! memtable holds [`series`].
//!
//! The steps, each durable before the next, are: write the SSTable, sync the directory, append the
//! manifest edit, publish the new superversion. The memtable's WALs then become retained WALs. A
//! crash in between leaves an orphan SSTable or obsolete WALs, but never a gap in the data.
//!
//! The numbered rules in the comments are those of `docs/internals/durability.md`.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::engine::compaction::picker;
use crate::engine::compaction::series::{self, SeriesPlan};
use crate::engine::events::Event;
use crate::engine::tree::files::WriteFailure;
use crate::engine::tree::superversion::Immutable;
use crate::engine::write::full_disk::FullDiskFilter;
use crate::engine::write::memtable_output::MemtableOutput;
use crate::engine::write::writer::{Flushed, StoreWriter, WriteState, retry_us};
use crate::error::{Error, Result};
use crate::format::block::HUGE_SIZE;
use crate::format::edit::{Counters, Edit, Reason};
use crate::format::table::TableMeta;
use crate::runtime::Step;
use crate::table::Compression;
use crate::types::Level;
use crate::vfs;

/// Maximum number of immutable memtables.
const IMMUTABLES_MAX: usize = 2;

/// If values average at least this many bytes, compression saves more disk time than it costs CPU
/// time.
const LARGE_VALUE_SIZE: u64 = 300;

/// The delay between two attempts to write the sync mark after a flush. That frame of the WAL
/// records that the flush's manifest edit is durable.
const MARK_RETRY_US: u64 = 2000;

/// A flush records in its manifest edit when each run of sequence numbers was written. It merges
/// neighbouring runs until there are at most this many.
const TIMED_RUNS_MAX: usize = 128;

/// The choices for one flush.
struct FlushPlan {
    job: u64,
    started_us: u64,
    /// On a full disk, this filter leaves out the entries that later writes have deleted.
    filter: Option<FullDiskFilter>,
    series: SeriesPlan,
}

impl StoreWriter {
    /// One step of the flush worker: flushes one immutable memtable, if there is one. A failed flush is
    /// retried after a while, or as soon as a write has reported the failure.
    pub(crate) fn flush_step(&self) -> Step {
        if self.reader.check_may_wait().is_err() || self.poison.is_set() {
            return Step::Idle;
        }

        let superversion = self.reader.superversion.load();
        // Rule 12: the oldest memtable is flushed first.
        let Some(oldest) = superversion.immutables.last().cloned() else {
            // With nothing to flush, the worker does its other jobs.
            if let Some(step) = self.pending_mark_step() {
                return step;
            }
            self.retained_wals.trim_closed(&self.reader.files);
            return self.retained_wals.shrink();
        };
        drop(superversion);

        let _running_job = self.full_disk.begin_job();
        self.poison_on_panic(|| match self.flush_one(&oldest) {
            Ok(()) => {
                self.failed_flushes.store(0, Ordering::Relaxed);
                if self.full_disk.is_full() {
                    self.clear_space_error();
                }
                Step::Worked
            }
            Err(failure) => {
                let before = self.failed_flushes.fetch_add(1, Ordering::Relaxed);
                self.background_failed(failure);
                Step::After(retry_us(before.saturating_add(1)))
            }
        })
    }

    pub(super) fn background_failed(&self, failure: WriteFailure) {
        if let Err(error) = self.handle_failure::<()>(Err(failure)) {
            self.record_failed_job(&error);
            // Deleting the retained WALs may free enough space for the retry, and then no write has
            // to fail.
            let has_freed_space = !self.poison.is_set()
                && self.retained_wals.free_on_full_disk(&self.reader.files, &error);
            if !has_freed_space {
                if vfs::is_lack_of_space(&error) {
                    self.notice_full_disk();
                }
                *self.background_error.lock() = Some(error);
            }
        }
        self.notify_waiting();
    }

    pub(crate) fn record_failed_job(&self, error: &Error) {
        self.reader.counters.background_errors.add(1);
        self.reader.report(&Event::JobFailed { error: error.to_string() });
    }

    /// Flushes one memtable. The numbered steps are those of "Flushes" in
    /// docs/internals/architecture.md.
    fn flush_one(&self, immutable: &Arc<Immutable>) -> Result<(), WriteFailure> {
        let flush = self.plan_flush(immutable);

        // Steps 1 and 2: write the SSTables, and fsync them and the directory.
        let mut tables = Vec::new();
        if !immutable.memtable.is_empty() {
            // Replace a broken manifest before creating a file that an edit will refer to.
            self.manifest.lock().roll_over_after_failure()?;
            tables = self.write_tables(immutable, &flush).map_err(WriteFailure::Refused)?;
        }

        // Steps 3 and 4: append the edit to the manifest, and publish the new superversion.
        let rename_guard = self.retained_wals.rename_lock.lock();
        self.install_flush(immutable, flush, &tables)?;

        // Step 5: keep the memtable's WALs as retained WALs, which recovery never replays.
        self.retained_wals.keep(&self.reader.files, &immutable.wals, self.queue.is_closed());
        if let Some(wal) = immutable.wals.last() {
            self.retained_wals.trim_when_closed(*wal, immutable.log_size);
        }
        drop(rename_guard);

        self.after_flush(&tables)
    }

    /// Reports the start of a flush, and decides what it writes.
    fn plan_flush(&self, immutable: &Immutable) -> FlushPlan {
        let job = self.next_job.fetch_add(1, Ordering::Relaxed);
        let started_us = self.reader.files.runtime.monotonic_us();
        self.reader.report(&Event::FlushBegun { job, entries: immutable.memtable.entries() });

        self.reader.save_undo_points(&immutable.memtable);
        let is_short_of_space =
            self.full_disk.is_full() || self.failed_flushes.load(Ordering::Relaxed) > 0;
        let filter = is_short_of_space.then(|| self.full_disk_filter());
        FlushPlan { job, started_us, filter, series: self.plan_series(immutable) }
    }

    /// Replaces the memtable with its SSTables, first in the manifest and then for readers.
    fn install_flush(
        &self,
        immutable: &Arc<Immutable>,
        flush: FlushPlan,
        tables: &[TableMeta],
    ) -> Result<(), WriteFailure> {
        let FlushPlan { job, started_us, filter, series } = flush;
        let mut timeline = immutable.memtable.timeline(immutable.last_seqno);
        timeline.thin(TIMED_RUNS_MAX);
        let edit = Edit {
            reason: Reason::Flush,
            timeline,
            job,
            // Guarantee S7: sequence numbers are never reused, so the manifest records the last one.
            last_seqno: Some(immutable.last_seqno),
            logs_dropped: immutable.wals.clone(),
            tables_added: tables.iter().map(|table| (Level(0), table.clone())).collect(),
            ..Edit::default()
        };

        let count = |counters: &mut Counters| count_flush(counters, tables);
        let applied_deletes = filter.and_then(|filter| filter.deletes.hint());
        let flushed = Flushed { immutable, growing_ends: &series.growing_ends };
        // This runs before the compaction worker wakes. That worker may be waiting for the flushed
        // time, and it may remove the new SSTable, which a listener must be able to read.
        let on_published = || {
            self.reader.clock.flushed(&immutable.memtable);
            self.report_flush(job, started_us, tables);
        };

        // Rule 8: the edit is durable before the files that it makes obsolete are removed.
        self.install(edit, applied_deletes, count, Some(flushed), on_published)
    }

    fn report_flush(&self, job: u64, started_us: u64, tables: &[TableMeta]) {
        if tables.len() > 1 {
            let tables = tables.iter().map(|table| table.number).collect();
            self.reader.report(&Event::FlushSplit { job, tables });
        }
        let largest = tables.iter().max_by_key(|table| table.size);
        self.reader.report(&Event::FlushEnded {
            job,
            table: largest.map(|table| (table.number, table.size)),
            us: self.reader.files.runtime.monotonic_us().saturating_sub(started_us),
        });
    }

    fn plan_series(&self, immutable: &Immutable) -> SeriesPlan {
        let options = &self.reader.options;
        if !options.compaction_strategy().moves_tables() {
            return SeriesPlan::default();
        }
        let version = Arc::clone(&self.reader.superversion.load().version);
        series::plan(&immutable.memtable, &version.shape(), options.memtable_size_max())
    }

    /// Writes the SSTables, and makes the files and their names durable.
    fn write_tables(&self, immutable: &Immutable, flush: &FlushPlan) -> Result<Vec<TableMeta>> {
        // Rule 13: versions that a snapshot sees are kept. Later snapshots see everything in the memtable.
        let mut snapshot_seqnos = self.reader.kept_seqnos();
        snapshot_seqnos.retain(|seqno| *seqno < immutable.last_seqno);
        snapshot_seqnos.push(immutable.last_seqno);

        let memtable = &immutable.memtable;
        let output = MemtableOutput {
            memtable,
            readers: &snapshot_seqnos,
            job: flush.job,
            wals: &immutable.wals,
            compression: self.flush_compression(immutable, &flush.series),
            filter: flush.filter.as_ref(),
            split_keys: &flush.series.split_keys,
        };
        let (tables, counts) = output.write(&self.reader.files)?;
        let written: u64 = tables.iter().map(|table| table.entries).sum();
        let dropped = counts.dropped.values() + counts.dropped.tombstones;
        self.reader.counters.flushed_entries.add(written + dropped);
        *self.reader.counters.entries.lock() += counts;

        // Rule 8: an SSTable has its final name before an edit refers to it.
        self.reader.files.sync_dir()?;
        Ok(tables)
    }

    /// Chooses the compression for a flush. An L0 SSTable is compacted soon, so it is usually not
    /// worth compressing. There are two exceptions. An SSTable that overlaps nothing moves down
    /// without a rewrite. An SSTable with large values or with series has its blocks copied
    /// unchanged by compactions.
    fn flush_compression(&self, immutable: &Immutable, series: &SeriesPlan) -> Compression {
        let memtable = &immutable.memtable;
        let has_large_values = memtable.raw_value_bytes() >= memtable.entries() * LARGE_VALUE_SIZE;
        if has_large_values || series.should_compress {
            return self.reader.options.block_compression();
        }

        let mut entries = immutable.memtable.iter();
        entries.first();
        if !entries.valid() {
            return Compression::None;
        }
        let smallest = entries.key().0.to_vec();
        entries.last();
        let (largest, _) = entries.key();

        let superversion = self.reader.superversion.load();
        let shape = superversion.version.shape();
        if picker::flush_compresses(
            self.reader.options.compaction_strategy(),
            &shape,
            &smallest,
            largest,
        ) {
            self.reader.options.block_compression()
        } else {
            Compression::None
        }
    }

    /// Announces the new SSTables. Then runs [`StoreWriter::complete_flush`], or leaves that to a
    /// later step of the flush worker.
    fn after_flush(&self, tables: &[TableMeta]) -> Result<(), WriteFailure> {
        self.notifier.notify_all();
        for table in tables {
            self.queue_warm_up(&[table.number]);
        }

        // Do not block: a writer that holds the write lock may be waiting for this very flush.
        let Some(mut write_state) = self.write_state.try_lock() else {
            self.has_pending_mark.store(true, Ordering::Relaxed);
            return Ok(());
        };
        self.complete_flush(&mut write_state)
    }

    /// Closes the flushed WALs, and appends a sync mark to the live WAL unless another thread has
    /// done so. The mark records that the flush's manifest edit is durable.
    fn complete_flush(&self, write_state: &mut WriteState) -> Result<(), WriteFailure> {
        self.close_flushed_wals(write_state);

        let is_due = self.reader.files.promises.mark_due.load(Ordering::Acquire);
        if !is_due || self.poison.has_failed() {
            return Ok(());
        }
        write_state.wal.mark().map_err(WriteFailure::Poison)
    }

    /// Completes [`StoreWriter::after_flush`] if the flush could not take the write lock. Change feed
    /// consumers in other processes wait for its sync mark. Returns `None` if nothing is pending.
    fn pending_mark_step(&self) -> Option<Step> {
        if !self.has_pending_mark.swap(false, Ordering::Relaxed) {
            return None;
        }

        let Some(mut write_state) = self.write_state.try_lock() else {
            self.has_pending_mark.store(true, Ordering::Relaxed);
            return Some(Step::After(MARK_RETRY_US));
        };
        let completed = self.complete_flush(&mut write_state);
        drop(write_state);
        if let Err(failure) = completed {
            self.background_failed(failure);
        }
        Some(Step::Worked)
    }

    /// Closes the WALs of the flushed memtables. They need no sync any more, and a removed file keeps
    /// its disk space while it is open.
    pub(crate) fn close_flushed_wals(&self, write_state: &mut WriteState) {
        let current = self.reader.superversion.load();
        let wals = match current.immutables.last() {
            Some(oldest) => &oldest.wals,
            None => &write_state.memtable_wals,
        };
        if let Some(oldest) = wals.first() {
            write_state.wal.forget_before(*oldest);
        }
    }

    /// Flushes everything written so far, and returns when it is in SSTables.
    pub(crate) fn flush(&self) -> Result<()> {
        self.poison.check()?;
        let mut write_state = self.write_state.lock();
        self.poison.check()?;
        let has_entries = !write_state.memtable.memtable().is_empty();
        self.begin_flush(&mut write_state)?;
        drop(write_state);

        self.wait_for_flushes()?;

        // The flush worker may not have appended the sync mark yet. Append it here, so that the
        // WAL's contents do not depend on which thread runs first.
        if has_entries {
            let mut write_state = self.write_state.lock();
            self.poison.check()?;
            self.handle_failure(self.complete_flush(&mut write_state))?;
        }
        self.poison.check()
    }

    /// Hands the memtable to the flush worker, unless it is empty.
    pub(crate) fn begin_flush(&self, write_state: &mut WriteState) -> Result<()> {
        self.report_background_error()?;
        if write_state.memtable.memtable().is_empty() {
            return Ok(());
        }
        self.rotate(write_state, /* expected */ 0)
    }

    /// Waits until there is room for another immutable memtable. The first one always has room.
    pub(crate) fn wait_for_memory(&self) -> Result<()> {
        self.stall_until(|| match self.reader.superversion.load().immutables.len() {
            0 => true,
            count => count < IMMUTABLES_MAX && self.reader.tables.budget.has_room_for_memtable(),
        })
    }

    /// Makes room for a huge write, which would take the memtable far beyond its size limit. Waits
    /// until the write fits into the total memtable budget, or until no immutable memtable is left.
    /// Then shrinks the block cache accordingly.
    #[inline]
    pub(crate) fn make_room(&self, size: usize) -> Result<()> {
        if size < HUGE_SIZE {
            return Ok(());
        }

        let budget =
            self.reader.options.memtable_size_max().saturating_mul(IMMUTABLES_MAX as u64 + 1);
        self.stall_until(|| {
            let superversion = self.reader.superversion.load();
            let taken: u64 = superversion.memtables().map(|memtable| memtable.size_bytes()).sum();
            superversion.immutables.is_empty() || taken + size as u64 <= budget
        })?;
        self.reserve_for_write(size as u64);
        Ok(())
    }

    /// Takes the memory for a write of `size` bytes from the block cache, if that is necessary.
    #[cold]
    pub(crate) fn reserve_for_write(&self, size: u64) {
        let _superversion_guard = self.reader.superversion_lock.lock();
        self.reader.tables.budget.reserve_for_memtables(&self.reader.superversion.load(), size);
    }

    fn stall_until(&self, has_room: impl Fn() -> bool) -> Result<()> {
        if has_room() {
            return Ok(());
        }

        let started = self.reader.files.runtime.monotonic_us();
        let waited = self.wait_for_flushed(has_room);
        let us = self.reader.files.runtime.monotonic_us().saturating_sub(started);
        self.throttle.stops.add(us);
        self.reader.report(&Event::Stopped { us });
        waited
    }

    /// Waits until the memtables that are immutable now are flushed, or reports why that fails.
    pub(crate) fn wait_for_flushes(&self) -> Result<()> {
        let Some(upto) = self.reader.superversion.load().immutables.first().map(|it| it.last_seqno)
        else {
            return Ok(());
        };
        self.wait_for_flushed(|| {
            self.reader.superversion.load().immutables.iter().all(|it| it.last_seqno > upto)
        })
    }

    fn wait_for_flushed(&self, flushed: impl Fn() -> bool) -> Result<()> {
        loop {
            self.wait_for(&self.flusher, || {
                flushed() || self.has_background_error() || self.poison.is_set()
            });
            if flushed() {
                return Ok(());
            }
            self.report_background_error()?;
            self.poison.check()?;
            // Another thread has already reported the failure, and the worker retries.
        }
    }
}

fn count_flush(counters: &mut Counters, tables: &[TableMeta]) {
    counters.flushes = counters.flushes.saturating_add(1);
    for table in tables {
        count_new_table(counters, table);
    }
}

/// Adds an SSTable from a flush or an ingest to the counters.
pub(crate) fn count_new_table(counters: &mut Counters, table: &TableMeta) {
    // Saturating, since a corrupt manifest may contain any numbers.
    counters.flushed_bytes = counters.flushed_bytes.saturating_add(table.size);
    counters.user_bytes = counters.user_bytes.saturating_add(table.raw_bytes);
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use crate::runtime::inline::InlineRuntime;
    use crate::vfs::sim::SimVfs;
    use crate::{Db, Options, Result};

    /// Of five versions, only the newest and the one that a snapshot sees are flushed.
    #[test]
    fn flush_drops_versions_that_no_snapshot_sees() -> Result<()> {
        let dir = tempfile::tempdir().unwrap();
        let db = Db::open(dir.path())?;
        db.put("", "the empty key")?;
        for number in 0..2 {
            db.put("tide", number.to_string())?;
        }
        let snapshot = db.snapshot();
        for number in 2..5 {
            db.put("tide", number.to_string())?;
        }

        db.flush()?;

        assert_eq!(db.tables()[0].1.entries, 3);
        assert_eq!(db.stats().dropped_shadowed, 3);
        let seen = [snapshot.get("tide")?, db.get("tide")?, db.get("")?];
        assert_eq!(seen.map(|value| value.unwrap().to_vec()), [&b"1"[..], b"4", b"the empty key"]);
        Ok(())
    }

    /// A removed WAL keeps its disk space while it is open, which could keep a disk full for ever.
    #[test]
    fn a_flushed_wal_is_closed_even_if_a_writer_held_the_lock() -> Result<()> {
        let runtime = InlineRuntime::new(1);
        let options = Options::new().vfs(Arc::new(SimVfs::new()));
        let db = options.runtime(Arc::new(runtime.clone())).open("sand")?;
        db.put_buffered("tide", "low")?;

        let writer = db.writer.as_deref().expect("a writable handle");
        let mut write_state = writer.write_state.lock();
        writer.begin_flush(&mut write_state)?;
        writer.wait_for_flushes()?;
        assert!(!write_state.wal.files_to_write_back().is_empty());
        drop(write_state);

        runtime.run_until_idle();
        assert!(writer.write_state.lock().wal.files_to_write_back().is_empty());
        Ok(())
    }
}
