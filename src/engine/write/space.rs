//! Flushes a memtable whose range deletes would free much space. Compactions see only the range
//! tombstones in SSTables, and on an idle store nothing else would flush the memtable.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use super::look::deleted_bytes;
use super::writer::StoreWriter;
use crate::engine::memtable::Memtable;
use crate::format::key::Trailer;
use crate::format::ranges::RangeTombstones;
use crate::runtime::Step;
use crate::types::SeqNo;

/// The delay between the last range delete and the worker's check, in microseconds.
const QUIET_US: u64 = 1_000_000;

/// Range deletes that free fewer bytes than this are not worth a flush.
const FREED_MIN: u64 = 1 << 20;

/// Tracks the range deletes in the memtable that the worker has not checked yet.
#[derive(Debug, Default)]
pub(super) struct NewRanges {
    /// When the check is due, by the monotonic clock; 0 if there are no unchecked range deletes.
    due_us: AtomicU64,
    /// Whether this handle has written a range delete itself, as opposed to only replaying some.
    are_own: AtomicBool,
}

impl StoreWriter {
    /// Schedules the clock worker to check the memtable's range deletes, once no new ones have
    /// arrived for a while.
    pub(crate) fn look_at_ranges_soon(&self, are_own: bool) {
        self.new_ranges.are_own.fetch_or(are_own, Ordering::Relaxed);
        let due_us = self.files.runtime.monotonic_us() + QUIET_US;
        if self.new_ranges.due_us.swap(due_us, Ordering::SeqCst) == 0 {
            self.clock.worker.get().into_iter().for_each(|worker| worker.wake());
        }
    }

    /// If the check is due, starts a flush when the memtable's range deletes would free enough
    /// space.
    pub(super) fn ranges_step(&self) -> Step {
        let due_us = self.new_ranges.due_us.load(Ordering::SeqCst);
        if due_us == 0 {
            return Step::Idle;
        }
        if let wait_us @ 1.. = due_us.saturating_sub(self.files.runtime.monotonic_us()) {
            return Step::After(wait_us);
        }
        self.new_ranges.due_us.store(0, Ordering::SeqCst);
        if self.check_turn().is_err() || !self.ranges_free_much() {
            return Step::Idle;
        }
        let mut writing = self.writing.lock();
        if self.poison.is_set() || writing.memtable.memtable().ranges().is_none() {
            return Step::Idle;
        }
        // Never wait for the flush worker. Retry later if it is busy, or if the disk has no room
        // for another WAL.
        let is_flushing = !self.superversion.load().immutables.is_empty();
        if is_flushing || self.rotate(&mut writing, 0).is_err() {
            self.look_at_ranges_soon(false);
        }
        Step::Worked
    }

    /// Whether closing should flush because this handle's range deletes would free much space.
    pub(super) fn leaves_deleted_space(&self) -> bool {
        self.new_ranges.are_own.load(Ordering::Relaxed) && self.ranges_free_much()
    }

    /// Whether the memtable's range deletes hide at least `FREED_MIN` bytes, and at least a quarter
    /// of the memtable's size.
    fn ranges_free_much(&self) -> bool {
        let view = self.superversion.load_full();
        let Some(ranges) = view.memtable.ranges() else { return false };
        let size = view.memtable.size_bytes();
        let wanted = FREED_MIN.max(size / 4);
        if size + view.version.tables().map(|file| file.meta.size).sum::<u64>() < wanted {
            return false;
        }
        // Clone the `Arc` and release the lock, which would block the next range delete.
        let ranges = Arc::clone(&ranges.read());
        let mut freed = deleted_in_memory(&view.memtable, &ranges);
        for file in view.version.tables() {
            if freed < wanted && ranges.touch(&file.meta.smallest.user, &file.meta.largest.user) {
                // Ignore an unreadable SSTable here. Reads of that SSTable report the error.
                freed += deleted_bytes(file, &ranges, SeqNo::MAX).unwrap_or(0);
            }
        }
        freed >= wanted
    }
}

/// Size of the keys and values in a memtable that its range deletes hide.
fn deleted_in_memory(memtable: &Arc<Memtable>, ranges: &RangeTombstones) -> u64 {
    let (mut entries, mut size) = (memtable.iter(), 0);
    for span in ranges.spans() {
        entries.seek(span.from, Trailer::FIRST);
        while entries.valid() && (span.to.is_empty() || entries.key().0 < span.to) {
            let (key, trailer) = entries.key();
            if trailer.seqno() < span.seqno {
                size += (key.len() + entries.value().len()) as u64;
            }
            entries.next();
        }
    }
    size
}
