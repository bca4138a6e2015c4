//! Measures the rate of writes for the web UI's gauge.

use std::collections::VecDeque;

/// The rate is the average over this many ticks, which is two seconds. Most single ticks of a quiet
/// store have no write.
const TICKS: usize = 8;

/// The writes of the last few ticks.
#[derive(Debug, Default)]
pub(super) struct WriteRate {
    ticks: VecDeque<Tick>,
}

#[derive(Debug)]
struct Tick {
    writes: u64,
    duration_us: u64,
}

impl WriteRate {
    /// Adds the number of writes since the previous tick, and the time since then.
    pub(super) fn add(&mut self, writes: u64, duration_us: u64) {
        self.ticks.push_front(Tick { writes, duration_us });
        self.ticks.truncate(TICKS);
    }

    /// Returns the writes per second, rounded to a tenth.
    pub(super) fn per_second(&self) -> f64 {
        let writes: u64 = self.ticks.iter().map(|tick| tick.writes).sum();
        let duration_us: u64 = self.ticks.iter().map(|tick| tick.duration_us).sum();
        (writes as f64 * 1e7 / duration_us.max(1) as f64).round() / 10.0
    }
}
