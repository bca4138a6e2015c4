//! The counters of a handle.

use std::sync::atomic::{AtomicU64, Ordering};

use hdrhistogram::Histogram;
use parking_lot::{Mutex, MutexGuard};

use super::compaction::entry_counts::EntryCounts;
use super::compaction::run::Merged;
use super::stats::SyncTimes;
use crate::runtime::probe::Probe;

/// A counter that only increases. Relaxed, since it is only for statistics and nothing depends on its order.
#[derive(Debug, Default)]
pub(crate) struct Counter(AtomicU64);

impl Counter {
    pub(crate) fn add(&self, count: u64) {
        self.0.fetch_add(count, Ordering::Relaxed);
    }

    pub(crate) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// Counters of a handle's activity since the store was opened.
#[derive(Debug, Default)]
pub(crate) struct HandleCounters {
    pub(crate) writes: Counter,
    pub(crate) wal_bytes: Counter,
    pub(crate) flushes: Counter,
    pub(crate) background_errors: Counter,
    /// Failed reads that would only have warmed the block cache.
    pub(crate) warm_up_errors: Counter,
    pub(crate) compactions: Counter,
    pub(crate) moves: Counter,
    pub(crate) compacted_bytes_in: Counter,
    pub(crate) compacted_bytes_out: Counter,
    pub(crate) flushed_entries: Counter,
    pub(crate) entries: Mutex<EntryCounts>,
    pub(crate) blocks_copied: Counter,
    pub(crate) syncs: Counter,
    pub(crate) sync_us: Counter,
    sync_times: Mutex<Option<Histogram<u64>>>,
}

impl HandleCounters {
    /// Counts a compaction that has merged its inputs.
    pub(crate) fn merged(&self, merged: &Merged) {
        self.compactions.add(1);
        self.compacted_bytes_in.add(merged.bytes_in);
        self.compacted_bytes_out.add(merged.bytes_out);
        self.blocks_copied.add(merged.blocks_copied);
        if merged.blocks_copied > 0 {
            Probe::CopiedBlock.hit();
        }
    }

    /// Counts an fsync that took `us` microseconds.
    pub(crate) fn record_sync(&self, us: u64) {
        let mut times = self.times();
        self.syncs.add(1);
        self.sync_us.add(us);
        if let Some(times) = &mut *times {
            times.saturating_record(us);
        }
    }

    /// Returns the histogram of fsync latencies. It is created lazily after the first fsync, so a
    /// process that syncs only once does not pay for it.
    fn times(&self) -> MutexGuard<'_, Option<Histogram<u64>>> {
        let mut times = self.sync_times.lock();
        if times.is_none() && self.syncs.get() == 1 {
            // Two significant digits.
            *times = Histogram::new(2).ok();
            if let Some(times) = &mut *times {
                times.saturating_record(self.sync_us.get());
            }
        }
        times
    }

    pub(crate) fn sync_times(&self) -> SyncTimes {
        let times = self.times();
        let Some(times) = &*times else { return SyncTimes::default() };
        SyncTimes {
            p50_us: times.value_at_quantile(0.5),
            p99_us: times.value_at_quantile(0.99),
            max_us: times.max(),
        }
    }

    /// Returns a histogram of fsync latencies: one count for each inclusive upper bound, then one
    /// count for all higher latencies.
    pub(crate) fn sync_counts(&self, bounds_us: &[u64]) -> Vec<u64> {
        let mut counts = vec![0; bounds_us.len() + 1];
        let times = self.times();
        let Some(times) = &*times else { return counts };
        for step in times.iter_recorded() {
            let us = times.lowest_equivalent(step.value_iterated_to());
            let bucket = bounds_us.partition_point(|bound| *bound < us);
            counts[bucket] += step.count_since_last_iteration();
        }
        counts
    }
}
