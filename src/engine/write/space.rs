//! Flushes a memtable whose range deletes would free much space: merges know only of those that are in tables, and on an idle
//! store nothing else would flush it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use super::look::deleted_bytes;
use super::writer::StoreWriter;
use crate::engine::memtable::Memtable;
use crate::format::key::Trailer;
use crate::format::ranges::RangeTombstones;
use crate::runtime::Step;
use crate::types::SeqNo;

/// How long after the last range delete the worker looks, in microseconds.
const QUIET_US: u64 = 1_000_000;

/// Fewer bytes are not worth a flush.
const FREED_MIN: u64 = 1 << 20;

/// The range deletes in the memtable that the worker has yet to look at.
#[derive(Debug, Default)]
pub(super) struct NewRanges {
    /// When it is to look, by the monotonic clock; 0 if there are none.
    due_us: AtomicU64,
    /// Whether this handle has written any, and not only replayed them.
    are_own: AtomicBool,
}

impl StoreWriter {
    /// Has the clock's worker look at the memtable's range deletes once no more have come for a while.
    pub(crate) fn look_at_ranges_soon(&self, are_own: bool) {
        self.new_ranges.are_own.fetch_or(are_own, Ordering::Relaxed);
        let due_us = self.files.runtime.monotonic_us() + QUIET_US;
        if self.new_ranges.due_us.swap(due_us, Ordering::SeqCst) == 0 {
            self.clock.worker.get().into_iter().for_each(|worker| worker.wake());
        }
    }

    /// That look, if it is due.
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
        // Never waits for the flush worker. On a disk that has no room for another log, it is tried again.
        let is_flushing = !self.superversion.load().immutables.is_empty();
        if is_flushing || self.rotate(&mut writing, 0).is_err() {
            self.look_at_ranges_soon(false);
        }
        Step::Worked
    }

    /// Whether closing should flush for the range deletes of this handle.
    pub(super) fn leaves_deleted_space(&self) -> bool {
        self.new_ranges.are_own.load(Ordering::Relaxed) && self.ranges_free_much()
    }

    /// Whether the memtable's range deletes hide at least a quarter as much as there is to flush.
    fn ranges_free_much(&self) -> bool {
        let view = self.superversion.load_full();
        let Some(ranges) = view.memtable.ranges() else { return false };
        let size = view.memtable.size_bytes();
        let wanted = FREED_MIN.max(size / 4);
        if size + view.version.tables().map(|file| file.meta.size).sum::<u64>() < wanted {
            return false;
        }
        // Without the lock, for which the next range delete would wait.
        let ranges = Arc::clone(&ranges.read());
        let mut freed = deleted_in_memory(&view.memtable, &ranges);
        for file in view.version.tables() {
            if freed < wanted && ranges.touch(&file.meta.smallest.user, &file.meta.largest.user) {
                // An unreadable table fails where it is read.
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
