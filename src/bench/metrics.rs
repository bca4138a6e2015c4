//! The measurements of a workload: latencies, and the change in the store's statistics.

use hdrhistogram::Histogram;

use crate::Stats;

/// Two readings of a store's statistics. A ratio whose denominator is zero is `None`.
#[derive(Clone, Debug, Default)]
pub(crate) struct StatsChange {
    /// The earlier reading.
    pub before: Stats,
    /// The later reading.
    pub after: Stats,
}

impl StatsChange {
    /// The increase of a counter.
    pub(crate) fn delta(&self, counter: impl Fn(&Stats) -> u64) -> u64 {
        counter(&self.after).saturating_sub(counter(&self.before))
    }

    /// Average duration of a sync in microseconds.
    pub(crate) fn sync_mean_us(&self) -> Option<f64> {
        ratio(self.delta(|it| it.sync_us), self.delta(|it| it.syncs))
    }

    /// The hit rate of the block cache.
    pub(crate) fn cache_hit_rate(&self) -> Option<f64> {
        let hits = self.delta(|it| it.reads.cache_hits);
        ratio(hits, hits + self.delta(|it| it.reads.cache_misses))
    }

    /// The bytes written to WALs and SSTables.
    pub(crate) fn written_bytes(&self) -> u64 {
        self.delta(|it| it.wal_bytes + it.lifetime.flushed_bytes + it.lifetime.compacted_bytes_out)
    }

    /// The size of the SSTables at the later reading.
    pub(crate) fn table_bytes(&self) -> u64 {
        self.after.levels.iter().map(|level| level.bytes).sum()
    }

    /// SSTable bytes written per byte of keys and values flushed. Excludes the WAL.
    pub(crate) fn write_amplification(&self) -> Option<f64> {
        let flushed = self.delta(|it| it.lifetime.flushed_bytes);
        let written = flushed + self.delta(|it| it.lifetime.compacted_bytes_out);
        ratio(written, self.delta(|it| it.lifetime.user_bytes))
    }
}

/// Returns the number of write stalls.
pub(crate) fn stall_count(stats: &Stats) -> u64 {
    let all = [stats.stalls.debt, stats.stalls.memory, stats.stalls.stop];
    all.iter().map(|(count, _)| count).sum()
}

/// Returns the total duration of the write stalls, in microseconds.
pub(crate) fn stall_us(stats: &Stats) -> u64 {
    let all = [stats.stalls.debt, stats.stalls.memory, stats.stalls.stop];
    all.iter().map(|(_, us)| us).sum()
}

fn ratio(part: u64, whole: u64) -> Option<f64> {
    (whole > 0).then(|| part as f64 / whole as f64)
}

/// The largest latency that can be recorded: one hour, in nanoseconds.
const NS_MAX: u64 = 3_600_000_000_000;

/// The histogram's significant decimal digits. With two, latencies are accurate to within 1%, and
/// the frequently used buckets stay in the CPU cache.
const DIGITS: u8 = 2;

/// A histogram of the latencies of one thread, or of several threads combined.
#[derive(Clone, Debug)]
pub(super) struct Latency(Histogram<u64>);

/// A summary of latencies, in microseconds.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Percentiles {
    /// The number of operations that were timed.
    pub samples: u64,
    /// The median.
    pub p50_us: f64,
    /// The 99th percentile.
    pub p99_us: f64,
    /// The 99.9th percentile.
    pub p999_us: f64,
    /// The 99.99th percentile.
    pub p9999_us: f64,
    /// The maximum latency.
    pub max_us: f64,
}

impl Default for Latency {
    fn default() -> Latency {
        let histogram = Histogram::new_with_bounds(1, NS_MAX, DIGITS);
        Latency(histogram.expect("the histogram bounds are valid constants"))
    }
}

impl Latency {
    pub(super) fn record(&mut self, ns: u64) {
        self.0.saturating_record(ns);
    }

    pub(super) fn add(&mut self, other: &Latency) {
        self.0.add(&other.0).expect("all latency histograms have the same bounds");
    }

    /// Returns `None` if no latency was recorded.
    pub(super) fn percentiles(&self) -> Option<Percentiles> {
        let at = |quantile| self.0.value_at_quantile(quantile) as f64 / 1000.0;
        (!self.0.is_empty()).then(|| Percentiles {
            samples: self.0.len(),
            p50_us: at(0.5),
            p99_us: at(0.99),
            p999_us: at(0.999),
            p9999_us: at(0.9999),
            max_us: at(1.0),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Ratios use only the increase of the counters between the two readings, and are `None` if the
    /// counters did not increase.
    #[test]
    fn ratios_use_counter_deltas() {
        let mut before = Stats { syncs: 2, ..Stats::default() };
        before.reads.cache_hits = 1;
        let mut after = Stats { syncs: 6, sync_us: 100, ..Stats::default() };
        after.reads.cache_hits = 4;
        after.reads.cache_misses = 1;
        after.lifetime.user_bytes = 10;
        after.lifetime.flushed_bytes = 8;
        after.lifetime.compacted_bytes_out = 12;

        let none = StatsChange { before: after.clone(), after: after.clone() };
        let change = StatsChange { before, after };
        assert_eq!((change.delta(|it| it.syncs), change.delta(|it| it.reads.cache_hits)), (4, 3));
        assert_eq!((change.sync_mean_us(), change.cache_hit_rate()), (Some(25.0), Some(0.75)));
        assert_eq!(change.write_amplification(), Some(2.0));
        assert_eq!((none.sync_mean_us(), none.cache_hit_rate()), (None, None));
        assert_eq!(none.write_amplification(), None);
    }

    /// Records 1 to 1000 microseconds in two histograms and merges them, so the percentiles are
    /// known.
    #[test]
    fn percentiles_are_right_within_a_percent() {
        let mut all = Latency::default();
        let mut rest = Latency::default();
        assert_eq!(all.percentiles(), None);
        for us in 1..=1000 {
            let half = if us % 2 == 0 { &mut all } else { &mut rest };
            half.record(us * 1000);
        }
        all.add(&rest);

        let percentiles = all.percentiles().expect("some");
        assert_eq!(percentiles.samples, 1000);
        for (actual, expected) in [
            (percentiles.p50_us, 500.0),
            (percentiles.p99_us, 990.0),
            (percentiles.p999_us, 999.0),
            (percentiles.max_us, 1000.0),
        ] {
            assert!((actual / expected - 1.0_f64).abs() < 0.01, "{actual} is not {expected}");
        }

        all.record(u64::MAX);
        assert!(all.percentiles().is_some_and(|percentiles| percentiles.max_us > 3.5e9));
    }
}
