//! Write throttling: slows writers down before compaction falls too far behind.
//!
//! The *pressure* is 0 while the compaction debt is at most half of its limit. It rises to 1 at the
//! limit, and is capped at [`PRESSURE_MAX`]. Each byte written causes a delay proportional to the
//! square of the pressure, in sleeps of less than a millisecond. So the write rate settles where
//! compaction keeps up, does not swing with each finished job, and never drops to zero. Only memory
//! can stop writers: when the maximum number of immutable memtables is reached, a writer waits for
//! a flush.
//!
//! Such short sleeps hardly slow a writer of large values. At the maximum pressure from compaction
//! debt, a sleep may therefore be longer. Otherwise L0 could grow without a limit.

use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

use super::writer::StoreWriter;
use crate::engine::counters::Counter;
use crate::engine::events::Event;
use crate::engine::stats::StallStats;
use crate::runtime::Runtime;

/// The fixed-point representation of a pressure of one.
const ONE: u64 = 1000;

/// The maximum pressure. The delay keeps rising when the debt exceeds its limit, until the pressure
/// is four. That pressure allows one megabyte of writes per second.
const PRESSURE_MAX: u64 = 4 * ONE;

/// The delay per byte at a pressure of one, in picoseconds. This allows sixteen megabytes per
/// second. A longer delay makes the write rate swing, since each flush and each job changes the
/// debt by a tenth of the limit.
const PS_PER_BYTE: u64 = 60_000;

/// The shortest sleep, in microseconds. Shorter delays accumulate until they reach this length.
const SLEEP_US_MIN: u64 = 200;
/// The longest sleep, in microseconds. A longer delay is split into several sleeps.
const SLEEP_US_MAX: u64 = 900;
/// Replaces [`SLEEP_US_MAX`] while the compaction debt causes the maximum pressure.
const OVERLOAD_SLEEP_US_MAX: u64 = 100_000;

/// The current pressure on writers.
#[derive(Debug, Default)]
pub(crate) struct Throttle {
    /// The pressure from compaction debt, in units of 1/[`ONE`].
    debt: AtomicU64,
    /// The pressure from immutable memtables, in units of 1/[`ONE`].
    memory: AtomicU64,
    /// The delay that has accumulated but has not been slept yet. All writers share it, since only
    /// one writer is active at a time.
    pub(super) writers: PendingDelay,
    debt_stalls: Stalls,
    memory_stalls: Stalls,
    /// The stalls in which a writer waited for a flush, because the maximum number of memtables was
    /// reached.
    pub(super) stops: Stalls,
}

/// Accumulated write delay, in nanoseconds, that is still too short for a sleep. It is negative
/// after a sleep that lasted longer than requested.
#[derive(Debug, Default)]
pub(crate) struct PendingDelay(AtomicI64);

/// Write stalls of one kind.
#[derive(Debug, Default)]
pub(super) struct Stalls {
    count: Counter,
    us: Counter,
}

impl Stalls {
    pub(super) fn add(&self, us: u64) {
        self.count.add(1);
        self.us.add(us);
    }

    /// Returns the number of stalls and their total time in microseconds, as in [`StallStats`].
    fn get(&self) -> (u64, u64) {
        (self.count.get(), self.us.get())
    }
}

impl Throttle {
    /// Sets the pressure for a compaction debt of `part` bytes. There is no delay up to half of
    /// `limit`.
    pub(super) fn set_debt(&self, part: u64, limit: u64) {
        self.debt.store(pressure(part, limit), Ordering::Relaxed);
    }

    /// Sets the pressure for `part` bytes of immutable memtables. There is no delay up to half of
    /// `limit`.
    pub(super) fn set_memory(&self, part: u64, limit: u64) {
        self.memory.store(pressure(part, limit), Ordering::Relaxed);
    }

    pub(crate) fn stats(&self) -> StallStats {
        StallStats {
            debt: self.debt_stalls.get(),
            memory: self.memory_stalls.get(),
            stop: self.stops.get(),
        }
    }

    pub(crate) fn is_slowing(&self) -> bool {
        self.debt.load(Ordering::Relaxed).max(self.memory.load(Ordering::Relaxed)) > 0
    }

    /// Delays the writer of `bytes` according to the pressure.
    pub(super) fn delay(&self, runtime: &dyn Runtime, pending: &PendingDelay, bytes: u64) {
        let debt = self.debt.load(Ordering::Relaxed);
        let memory = self.memory.load(Ordering::Relaxed);
        let pressure = debt.max(memory);
        if pressure == 0 {
            return;
        }

        let PendingDelay(owed_ns) = pending;
        let ps_per_byte = PS_PER_BYTE * pressure * pressure / (ONE * ONE);
        let cost = bytes.saturating_mul(ps_per_byte) / 1000;
        let owed = owed_ns.load(Ordering::Relaxed).saturating_add_unsigned(cost);
        let us_max = if debt == PRESSURE_MAX { OVERLOAD_SLEEP_US_MAX } else { SLEEP_US_MAX };
        let us = (owed.max(0).unsigned_abs() / 1000).min(us_max);
        if us < SLEEP_US_MIN {
            owed_ns.store(owed, Ordering::Relaxed);
            return;
        }

        let started = runtime.monotonic_us();
        runtime.sleep_us(us);
        let slept = runtime.monotonic_us().saturating_sub(started).max(us);

        // Sleeps take longer than requested, and the excess counts towards the next delay. The
        // remaining delay of a huge batch is capped at one sleep, so that delays stay short.
        let left = owed.saturating_sub_unsigned(slept.saturating_mul(1000));
        let most = SLEEP_US_MAX as i64 * 1000;
        owed_ns.store(left.clamp(-most, most), Ordering::Relaxed);

        let stalls = if debt >= memory { &self.debt_stalls } else { &self.memory_stalls };
        stalls.add(slept);
    }
}

fn pressure(part: u64, limit: u64) -> u64 {
    let free = limit / 2;
    let over = part.saturating_sub(free);
    // Rounded up, so that any excess gives a pressure above zero.
    over.saturating_mul(ONE).div_ceil((limit - free).max(1)).min(PRESSURE_MAX)
}

impl StoreWriter {
    /// Recomputes the pressure, after each change of the tree and as a job makes progress.
    pub(super) fn update_pressure(&self) {
        let superversion = self.reader.superversion.load();
        let debt = self.reader.debt(&superversion.version);
        let left = debt.bytes.saturating_sub(self.compactions.progress());
        let before = self.throttle.is_slowing();
        // Without automatic compactions, no delay would pay off the debt.
        if self.reader.options.auto_compacts() {
            self.throttle.set_debt(left, debt.limit);
        }

        // One immutable memtable causes no pressure, a second one does.
        let waiting = superversion.immutables.iter().map(|it| it.memtable.size_bytes()).sum();
        self.throttle
            .set_memory(waiting, self.reader.options.memtable_size_max().saturating_mul(7) / 2);

        let slowed = self.throttle.is_slowing();
        if slowed != before {
            self.reader.report(&Event::Slowed { slowed });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::inline::InlineRuntime;

    /// There is no pressure up to half the limit. From there it rises linearly, even beyond the
    /// limit, up to a maximum.
    #[test]
    fn pressure_begins_at_half_the_limit() {
        assert_eq!([0, 499, 500].map(|part| pressure(part, 1000)), [0, 0, 0]);
        assert_eq!([501, 750, 1000, 5000].map(|part| pressure(part, 1000)), [2, 500, 1000, 4000]);
        assert_eq!([0, 1].map(|part| pressure(part, 0)), [0, 1000]);
        assert_eq!(pressure(u64::MAX, 1), PRESSURE_MAX);
    }

    /// Makes ten thousand writes at a pressure of one half. The total delay must be the per-byte
    /// delay times the bytes written. Each delay must be counted under its cause, and must be
    /// shorter than a millisecond.
    #[test]
    fn delays_are_short_and_proportional_to_the_bytes_written() {
        let runtime = InlineRuntime::new(1);
        let throttle = Throttle::default();
        throttle.delay(&runtime, &throttle.writers, 1 << 20);
        assert_eq!(throttle.debt_stalls.count.get(), 0);

        throttle.set_debt(750, 1000);
        for _ in 0..10_000 {
            throttle.delay(&runtime, &throttle.writers, 1000);
        }

        // The delay is 15 nanoseconds per byte. The test's clock ticks in milliseconds, and
        // oversleeping counts towards later delays.
        let (count, us) = throttle.debt_stalls.get();
        assert!(count > 0 && (145_000..300_000).contains(&us), "{count} delays, {us} us");
        assert_eq!(throttle.memory_stalls.count.get(), 0);
    }

    #[test]
    fn a_large_write_sleeps_long_only_at_the_maximum_pressure() {
        let delay_us = |debt| {
            let throttle = Throttle::default();
            throttle.set_debt(debt, 1000);
            throttle.delay(&InlineRuntime::new(1), &throttle.writers, 1 << 20);
            throttle.debt_stalls.us.get()
        };
        assert!(delay_us(2400) < 3000);
        assert!((100_000..103_000).contains(&delay_us(2500)));
    }
}
