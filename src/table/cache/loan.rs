//! The block cache borrows the memory that is reserved for memtables, but that they do not use.
//!
//! Giving the memory back is expensive, because a memtable cannot use the small gaps that evicted
//! blocks leave in the heap. So the cache takes the loan only if it has been too small for a while,
//! and the memtables have not grown in that time.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};

use super::BlockCache;
use crate::runtime::heap;
use crate::runtime::probe::Probe;

/// The cache takes the loan once it has missed one get for every this many bytes of its capacity.
/// With blocks of the default size, the misses have then cost as much as refilling the cache.
const BYTES_PER_MISS: u64 = 4096;

/// When it repays the loan, the cache shrinks to its capacity divided by this number. Each remaining
/// block can keep three pages of the heap resident, and the other pages must go back to the system.
const REPAYMENT_DIVISOR: u64 = 3;

/// The state of the loan.
#[derive(Debug, Default)]
pub(super) struct Loan {
    /// The bytes that the memtables offer.
    offered: AtomicU64,
    is_taken: AtomicBool,
    /// The gets that the full cache has missed since the offer last shrank.
    misses: AtomicU64,
}

impl Loan {
    /// The bytes that the cache has borrowed.
    pub(super) fn taken(&self) -> u64 {
        if self.is_taken.load(Relaxed) { self.offered.load(Relaxed) } else { 0 }
    }
}

impl BlockCache {
    /// Offers the cache a loan of `bytes`. If that is less than the previous offer, the cache first
    /// repays all that it has borrowed.
    pub(crate) fn offer_loan(&self, bytes: u64) {
        if self.loan.offered.swap(bytes, Relaxed) <= bytes {
            return;
        }
        self.loan.misses.store(0, Relaxed);
        if self.loan.is_taken.swap(false, Relaxed) && self.size() > self.capacity() {
            let size = self.capacity() / REPAYMENT_DIVISOR;
            self.with_queues(|queues| queues.shrink(size));
            heap::release_free_pages();
            Probe::RepaidLoan.hit();
        }
    }

    /// Counts a get whose data block is not cached, and takes the loan if that happens often.
    pub(in crate::table) fn count_missed_get(&self) {
        let Loan { offered, is_taken, misses } = &self.loan;
        if offered.load(Relaxed) == 0 || is_taken.load(Relaxed) || !self.is_full() {
            return;
        }
        let capacity = self.capacity();
        if capacity < self.capacity_max.load(Relaxed)
            && misses.fetch_add(1, Relaxed) >= capacity / BYTES_PER_MISS
            && !is_taken.swap(true, Relaxed)
        {
            // The allocator may still hold the pages of flushed memtables, in another thread's arena.
            heap::release_free_pages();
        }
    }
}
