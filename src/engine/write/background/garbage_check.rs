//! Flushes a memtable whose writes would free much space. Compactions see only the writes in
//! SSTables, and on an idle store nothing else would flush the memtable.
//!
//! Range deletes are checked at once, because the indexes of the SSTables show what they free. Other
//! writes are checked once a minute, with a sample of the SSTables' blocks.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use crate::engine::compaction::picker::reclaim::small_store_size;
use crate::engine::memtable::Memtable;
use crate::engine::tree::superversion::SuperVersion;
use crate::engine::tree::table_cache::TableFile;
use crate::engine::write::writer::StoreWriter;
use crate::error::Result;
use crate::format::block::Block;
use crate::format::key::Trailer;
use crate::format::range_tombstone::RangeTombstones;
use crate::runtime::Step;
use crate::types::SeqNo;

/// The interval between two checks of the memtable's puts and point deletes, in microseconds.
pub(crate) const MEMTABLE_CHECK_US: u64 = 60_000_000;

/// The number of blocks that such a check reads from all SSTables together.
const SAMPLE_BLOCKS: usize = 64;

/// A memtable is flushed if that would let compactions free the size of all SSTables divided by
/// this number.
const FREED_DIVISOR: u64 = 12;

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
                freed += deleted_bytes(file, &ranges).unwrap_or(0);
            }
        }
        freed >= threshold
    }

    /// Starts a flush if the periodic check is due, and finds that the memtable hides much data.
    pub(super) fn check_memtable_if_due(&self) {
        let now_us = self.reader.files.runtime.monotonic_us();
        let seqno = self.reader.visible_seqno();
        {
            let mut state = self.compactions.state.lock();
            if now_us < state.memtable_check_us || state.close_budget.is_some() {
                return;
            }
            state.memtable_check_us = now_us + MEMTABLE_CHECK_US;
            if state.memtable_checked_upto == seqno {
                return;
            }
        }

        // If the flush cannot start now, the next check tries again.
        if !self.memtable_hides_much() || self.try_begin_flush() {
            self.compactions.state.lock().memtable_checked_upto = seqno;
        }
    }

    /// Hands the memtable to the flush worker if that needs no waiting, and returns whether it did.
    pub(crate) fn try_begin_flush(&self) -> bool {
        let Some(mut write_state) = self.write_state.try_lock() else { return false };
        let is_flushing = !self.reader.superversion.load().immutables.is_empty();
        !self.poison.is_set()
            && !is_flushing
            && self.rotate(&mut write_state, /* expected */ 0).is_ok()
    }

    /// Whether the memtable's writes replace or delete so much data in the SSTables that a flush and
    /// the following compactions would make the store clearly smaller.
    pub(crate) fn memtable_hides_much(&self) -> bool {
        let superversion = self.reader.superversion.load_full();
        if superversion.memtable.is_empty() || !self.reclaims_space(&superversion.version.shape()) {
            return false;
        }

        let table_bytes: u64 = superversion.version.tables().map(|file| file.meta.size).sum();
        let freed_min =
            small_store_size(self.reader.options.table_size).max(table_bytes / FREED_DIVISOR);
        let added = superversion.memtable.raw_value_bytes();
        // Ignore an unreadable SSTable here. Reads of that SSTable report the error.
        let hidden = hidden_by_memtable(&superversion, table_bytes).unwrap_or(0);
        hidden >= added + freed_min
    }
}

/// Estimates how many bytes of the SSTables the memtable replaces or deletes.
fn hidden_by_memtable(superversion: &SuperVersion, table_bytes: u64) -> Result<u64> {
    // Lay the SSTables end to end, and give each the sample points that fall into it.
    let step = table_bytes.div_ceil(SAMPLE_BLOCKS as u64).max(1);
    let mut hidden = 0.0;
    let mut start = 0;
    for file in superversion.version.tables() {
        let end = start + file.meta.size;
        let blocks = end / step - start / step;
        start = end;
        if blocks == 0 {
            continue;
        }

        file.table()?.sample_blocks(blocks, |block, share| {
            hidden += (blocks * step) as f64 * share * hidden_share(&superversion.memtable, block);
            Ok(())
        })?;
    }
    Ok(hidden as u64)
}

/// Returns the share of a block's bytes whose keys the memtable replaces or deletes.
fn hidden_share(memtable: &Arc<Memtable>, block: &Block) -> f64 {
    let mut all = 0;
    let mut hidden = 0;
    for entry in 0..block.count() {
        let key = block.user_key(entry);
        let size = key.len() + block.value(entry).len();
        let is_in_deleted_range =
            memtable.ranges().is_some_and(|it| it.read().over(&key, SeqNo::MAX).is_some());
        all += size;
        if is_in_deleted_range || memtable.get(&key, SeqNo::MAX).is_some() {
            hidden += size;
        }
    }
    hidden as f64 / all.max(1) as f64
}

/// Estimates how many bytes of this SSTable are deleted by range tombstones. Adds up the sizes of
/// the data blocks whose whole key range the tombstones cover.
fn deleted_bytes(file: &Arc<TableFile>, ranges: &RangeTombstones) -> Result<u64> {
    let table = file.table()?;
    let meta = &file.meta;
    let applied = meta.ranges.applied_upto.max(meta.min_seqno);

    let mut from = meta.smallest.user.clone();
    let mut deleted = 0;
    table.for_each_place(|to, place| {
        if ranges.hide_range(&from, &to, applied, SeqNo::MAX) {
            deleted += u64::from(place.size);
        }
        from = to;
    })?;
    Ok(deleted)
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
