//! Flushes a memtable whose range deletes would free much space. Compactions see only the range
//! tombstones in SSTables, and on an idle store nothing else would flush the memtable.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use super::garbage_scan::deleted_bytes;
use crate::engine::memtable::Memtable;
use crate::engine::write::writer::StoreWriter;
use crate::format::key::Trailer;
use crate::format::range_tombstone::RangeTombstones;
use crate::runtime::Step;
use crate::types::SeqNo;

/// The delay between the last range delete and the worker's check, in microseconds.
const QUIET_US: u64 = 1_000_000;

/// Range deletes that free fewer bytes than this are not worth a flush.
const FREED_MIN: u64 = 1 << 20;

/// Tracks the range deletes in the memtable that the worker has not checked yet.
#[derive(Debug, Default)]
pub(crate) struct RangeDeleteCheck {
    /// When the check is due, by the monotonic clock; 0 if there are no unchecked range deletes.
    due_us: AtomicU64,
    /// Whether this handle has written a range delete. Range deletes replayed from the WAL do not
    /// count.
    written_here: AtomicBool,
}

impl StoreWriter {
    /// Schedules the clock worker to check the memtable's range deletes, once no new ones have
    /// arrived for a while.
    pub(crate) fn schedule_range_delete_check(&self, written_here: bool) {
        self.range_delete_check.written_here.fetch_or(written_here, Ordering::Relaxed);
        let due_us = self.reader.files.runtime.monotonic_us() + QUIET_US;
        let was_scheduled = self.range_delete_check.due_us.swap(due_us, Ordering::SeqCst) != 0;
        if !was_scheduled && let Some(worker) = self.reader.clock.worker.get() {
            worker.wake();
        }
    }

    /// If the check is due, starts a flush when the memtable's range deletes would free enough
    /// space.
    pub(super) fn range_delete_step(&self) -> Step {
        let due_us = self.range_delete_check.due_us.load(Ordering::SeqCst);
        if due_us == 0 {
            return Step::Idle;
        }
        let wait_us = due_us.saturating_sub(self.reader.files.runtime.monotonic_us());
        if wait_us > 0 {
            return Step::After(wait_us);
        }

        self.range_delete_check.due_us.store(0, Ordering::SeqCst);
        if self.reader.check_may_wait().is_err() || !self.range_deletes_justify_flush() {
            return Step::Idle;
        }

        let mut write_state = self.write_state.lock();
        if self.poison.is_set() || write_state.memtable.memtable().ranges().is_none() {
            return Step::Idle;
        }
        // Never wait for the flush worker. Retry later if it is busy, or if the disk has no room
        // for another WAL.
        let is_flushing = !self.reader.superversion.load().immutables.is_empty();
        if is_flushing || self.rotate(&mut write_state, /* expected */ 0).is_err() {
            self.schedule_range_delete_check(false);
        }
        Step::Worked
    }

    /// Whether closing should flush because this handle's range deletes would free much space.
    pub(crate) fn should_flush_range_deletes(&self) -> bool {
        self.range_delete_check.written_here.load(Ordering::Relaxed)
            && self.range_deletes_justify_flush()
    }

    /// Whether the memtable's range deletes hide at least `FREED_MIN` bytes, and at least a quarter
    /// of the memtable's size.
    fn range_deletes_justify_flush(&self) -> bool {
        let superversion = self.reader.superversion.load_full();
        let Some(ranges) = superversion.memtable.ranges() else { return false };
        let size = superversion.memtable.size_bytes();
        let threshold = FREED_MIN.max(size / 4);
        let table_bytes: u64 = superversion.version.tables().map(|file| file.meta.size).sum();
        if size + table_bytes < threshold {
            return false;
        }

        // Clone the `Arc` so that the lock is released at once. Holding the lock would block the
        // next range delete.
        let ranges = Arc::clone(&ranges.read());
        let mut freed = deleted_in_memory(&superversion.memtable, &ranges);
        for file in superversion.version.tables() {
            if freed < threshold && ranges.touch(&file.meta.smallest.user, &file.meta.largest.user)
            {
                // Ignore an unreadable SSTable here. Reads of that SSTable report the error.
                freed += deleted_bytes(file, &ranges, SeqNo::MAX).unwrap_or(0);
            }
        }
        freed >= threshold
    }
}

/// Size of the keys and values in a memtable that its range deletes hide.
fn deleted_in_memory(memtable: &Arc<Memtable>, ranges: &RangeTombstones) -> u64 {
    let mut entries = memtable.iter();
    let mut size = 0;
    for span in ranges.spans() {
        entries.seek(span.from, Trailer::FIRST);
        while entries.valid() {
            let (key, trailer) = entries.key();
            // An empty `to` means that the span has no end.
            if !span.to.is_empty() && key >= span.to {
                break;
            }
            if trailer.seqno() < span.seqno {
                size += (key.len() + entries.value().len()) as u64;
            }
            entries.next();
        }
    }
    size
}
