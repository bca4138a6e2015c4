//! Flushing: writes the oldest immutable memtable to an L0 table.
//!
//! Order, each step durable before the next: table, directory, manifest edit, new view; then the
//! logs can be removed. A crash in between leaves an orphan table or obsolete logs, never a gap.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use parking_lot::Mutex;

use super::compaction::pick;
use super::core::{Core, PoisonOnPanic, WriteSide, retry_us};
use super::events::Event;
use super::files::Failure;
use super::superversion::Immutable;
use crate::error::Result;
use crate::format::block::HUGE_SIZE;
use crate::format::edit::{Counters, Edit, Reason};
use crate::format::table::TableMeta;
use crate::runtime::Step;
use crate::table::Compression;
use crate::types::{FileNumber, Level};
use crate::vfs::{File, Vfs};

/// How much of a removed log is freed at a time, and the pause after that for other I/O.
const PIECE_SIZE: u64 = 1 << 20;
const PIECE_WAIT_US: u64 = 2000;

/// How often that may fail, because the log is still being read, before the log is freed all at once.
const TRIES_MAX: u32 = 100;

/// Maximum number of removed logs that still take space; beyond that, the oldest is freed all at once.
const REMOVED_LOGS_MAX: usize = 4;

/// Maximum number of immutable memtables.
const IMMUTABLES_MAX: usize = 2;

impl Core {
    /// One step of the flush worker: flushes one immutable memtable, if there is one. A failed flush is
    /// retried after a while, or as soon as a write has reported the failure.
    pub(super) fn flush_step(&self) -> Step {
        let Ok(side) = self.write_side() else { return Step::Idle };
        if side.poison.is_set() {
            return Step::Idle;
        }
        let view = self.superversion.load();
        // Rule 12: the oldest memtable is flushed first.
        let Some(oldest) = view.immutables.last().cloned() else {
            return side.removed_logs.shrink();
        };
        drop(view);
        let alarm = PoisonOnPanic(self, side);
        let step = match self.flush_one(side, &oldest) {
            Ok(()) => {
                side.failed_flushes.store(0, Ordering::Relaxed);
                Step::Worked
            }
            Err(failure) => {
                let before = side.failed_flushes.fetch_add(1, Ordering::Relaxed);
                self.background_failed(side, failure);
                Step::After(retry_us(before.saturating_add(1)))
            }
        };
        std::mem::forget(alarm);
        step
    }

    pub(super) fn background_failed(&self, side: &WriteSide, failure: Failure) {
        if let Err(error) = side.refused_or_poisoned(Err(failure)) {
            self.counters.background_errors.add(1);
            self.report(&Event::JobFailed { error: error.to_string() });
            *side.background_error.lock() = Some(error);
        }
        self.notify_waiting();
    }

    fn flush_one(&self, side: &WriteSide, immutable: &Arc<Immutable>) -> Result<(), Failure> {
        let job = side.next_job.fetch_add(1, Ordering::Relaxed);
        let started = self.files.runtime.monotonic_us();
        let entries = immutable.memtable.entries();
        self.report(&Event::FlushBegun { job, entries });
        let mut table = None;
        if entries > 0 {
            // Before creating a file that an edit will name.
            side.manifest.lock().mend()?;
            table = self.write_table(job, immutable).map_err(Failure::Refused)?;
        }
        let counted = table.clone();
        let edit = Edit {
            reason: Reason::Flush,
            job,
            // Rule 6: sequence numbers are never reused, so the manifest records the last one.
            last_seqno: Some(immutable.last_seqno),
            logs_dropped: immutable.logs.clone(),
            tables_added: table.into_iter().map(|table| (Level(0), table)).collect(),
            ..Edit::default()
        };
        let count = |counters: &mut Counters| count_flush(counters, counted.as_ref());
        // Rule 8: the edit is durable before the files that it makes obsolete are removed.
        self.install(side, edit, count, Some(immutable))?;
        self.clock.flushed(&immutable.memtable);
        self.report(&Event::FlushEnded {
            job,
            table: counted.as_ref().map(|table| (table.number, table.size)),
            us: self.files.runtime.monotonic_us().saturating_sub(started),
        });
        self.after_flush(side, immutable)
    }

    /// Writes the table and makes it and its name durable.
    fn write_table(&self, job: u64, immutable: &Immutable) -> Result<Option<TableMeta>> {
        let (source, compression) = ((job, &*immutable.logs), self.flush_compression(immutable));
        // Rule 13: versions that a snapshot sees are kept. Later snapshots see everything in the memtable.
        let mut readers = self.snapshots.seqnos();
        readers.retain(|reader| *reader < immutable.last_seqno);
        readers.push(immutable.last_seqno);
        let memtable = &immutable.memtable;
        let table = self.files.write_memtable(memtable, &readers, source, compression)?;
        let kept = table.as_ref().map_or(0, |table| table.entries);
        self.counters.dropped_shadowed.add(memtable.entries().saturating_sub(kept));
        // Rule 8: a table has its name before an edit names it.
        self.files.sync_dir()?;
        Ok(table)
    }

    /// An L0 table is merged soon and not worth compressing, unless it overlaps nothing and will move
    /// down without being rewritten.
    fn flush_compression(&self, immutable: &Immutable) -> Compression {
        let mut entries = immutable.memtable.iter();
        entries.first();
        if !entries.valid() {
            return Compression::None;
        }
        let from = entries.key().0.to_vec();
        entries.last();
        let view = self.superversion.load();
        let shape = view.version.shape();
        match pick::flush_compresses(self.options.strategy, &shape, &from, entries.key().0) {
            true => self.options.compression,
            false => Compression::None,
        }
    }

    /// Cleans up after a flush, and writes the mark that records the edit in the log.
    fn after_flush(&self, side: &WriteSide, immutable: &Immutable) -> Result<(), Failure> {
        self.counters.flushes.add(1);
        for log in &immutable.logs {
            side.removed_logs.remove(&*self.files.vfs, &self.files.log_path(*log));
        }
        // If a writer holds `writing`, perhaps waiting for this very flush, it writes the mark itself.
        let Some(mut writing) = side.writing.try_lock() else { return Ok(()) };
        if let Some(last) = immutable.logs.last() {
            writing.wal.forget_before(FileNumber(last.0.saturating_add(1)));
        }
        if side.poison.is_set() {
            return Ok(());
        }
        writing.wal.mark().map_err(Failure::Poison)
    }

    /// Flushes everything written so far, and returns when it is in tables.
    pub(super) fn flush(&self) -> Result<()> {
        let side = self.write_side()?;
        side.poison.check()?;
        {
            let mut writing = side.writing.lock();
            side.poison.check()?;
            side.report_background_error()?;
            if !writing.memtable.memtable().is_empty() {
                self.rotate(side, &mut writing, 0)?;
            }
        }
        self.wait_for_flushes(side)?;
        side.poison.check()
    }

    /// Waits until there is room for another immutable memtable.
    pub(super) fn wait_for_memory(&self, side: &WriteSide) -> Result<()> {
        self.stop_until(side, || self.superversion.load().immutables.len() < IMMUTABLES_MAX)
    }

    /// Before a huge write, which takes a memtable far beyond its size: waits until it fits into what all memtables may take,
    /// or until no other is left, and has the block cache make room.
    #[inline]
    pub(super) fn make_room(&self, side: &WriteSide, size: usize) -> Result<()> {
        if size < HUGE_SIZE {
            return Ok(());
        }
        let most = self.options.memtable_size.saturating_mul(IMMUTABLES_MAX as u64 + 1);
        self.stop_until(side, || {
            let view = self.superversion.load();
            let taken: u64 = view.memtables().map(|memtable| memtable.size_bytes()).sum();
            view.immutables.is_empty() || taken + size as u64 <= most
        })?;
        let _tree = self.tree.lock();
        self.tables.budget.share_with_memtables(&self.superversion.load(), size as u64);
        Ok(())
    }

    fn stop_until(&self, side: &WriteSide, free: impl Fn() -> bool) -> Result<()> {
        if free() {
            return Ok(());
        }
        let started = self.files.runtime.monotonic_us();
        let waited = self.wait_for_flushed(side, free);
        let us = self.files.runtime.monotonic_us().saturating_sub(started);
        side.throttle.stalls.stop_count.add(1);
        side.throttle.stalls.stop_us.add(us);
        self.report(&Event::Stopped { us });
        waited
    }

    /// Waits until every immutable memtable is flushed, or reports why that fails.
    pub(super) fn wait_for_flushes(&self, side: &WriteSide) -> Result<()> {
        self.wait_for_flushed(side, || self.superversion.load().immutables.is_empty())
    }

    fn wait_for_flushed(&self, side: &WriteSide, flushed: impl Fn() -> bool) -> Result<()> {
        loop {
            self.wait_for(&side.flusher, || {
                flushed() || side.has_background_error() || side.poison.is_set()
            });
            if flushed() {
                return Ok(());
            }
            side.report_background_error()?;
            side.poison.check()?;
            // Another thread has already reported the failure, and the worker retries.
        }
    }
}

/// Removed logs that still take space, each with the number of failures left until it is freed all at once.
#[derive(Debug, Default)]
pub(super) struct RemovedLogs(Mutex<Vec<(Arc<dyn File>, u32)>>);

impl RemovedLogs {
    /// Removes a log. If that fails, the next open removes it.
    fn remove(&self, vfs: &dyn Vfs, path: &Path) {
        // Closing the last handle blocks until all of it is freed, and that could hit a writer.
        if let Ok(Some(file)) = vfs.remove_open(path) {
            let mut logs = self.0.lock();
            logs.push((file, TRIES_MAX));
            let whole = (logs.len() > REMOVED_LOGS_MAX).then(|| logs.remove(0));
            drop(logs);
            drop(whole);
        }
    }

    /// Frees one piece of a removed log.
    fn shrink(&self) -> Step {
        let mut logs = self.0.lock();
        let Some((file, tries)) = logs.last_mut() else { return Step::Idle };
        let left = file.shrink_removed(PIECE_SIZE);
        *tries -= u32::from(left.is_err());
        if matches!(left, Ok(0)) || *tries == 0 {
            let done = logs.pop();
            drop(logs);
            drop(done);
        }
        Step::After(PIECE_WAIT_US)
    }
}

fn count_flush(counters: &mut Counters, table: Option<&TableMeta>) {
    // Saturating, since a damaged manifest may contain any numbers.
    let add = |total: &mut u64, more| *total = total.saturating_add(more);
    add(&mut counters.flushes, 1);
    add(&mut counters.flushed_bytes, table.map_or(0, |table| table.size));
    add(&mut counters.user_bytes, table.map_or(0, |table| table.raw_bytes));
}

#[cfg(test)]
mod tests {
    use crate::{Db, Result};

    /// Of five versions, only the newest and the one that a snapshot sees are flushed.
    #[test]
    fn versions_that_nobody_sees_are_left_out() -> Result<()> {
        let dir = tempfile::tempdir().unwrap();
        let db = Db::open(dir.path())?;
        db.put("", "the empty key")?;
        (0..2).try_for_each(|number| db.put("tide", number.to_string()).map(drop))?;
        let snapshot = db.snapshot();
        (2..5).try_for_each(|number| db.put("tide", number.to_string()).map(drop))?;
        db.flush()?;
        assert_eq!(db.tables()[0].1.entries, 3);
        assert_eq!(db.stats().dropped_shadowed, 3);
        let seen = [snapshot.get("tide")?, db.get("tide")?, db.get("")?];
        assert_eq!(seen.map(|value| value.unwrap().to_vec()), [&b"1"[..], b"4", b"the empty key"]);
        Ok(())
    }
}
