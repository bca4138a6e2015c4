//! Compares this member's system clock with those of its peers.
//!
//! A leader's clock decides when keys expire, and the store's time never goes back. One wrong clock
//! could therefore expire every lock for good. A member whose clock disagrees with the majority uses
//! the majority's time instead. If the voters that respond do not agree, the member keeps the time that
//! a majority confirmed last.
//!
//! Since its start, a member may have seen no such majority. It then knows only that the true time lies
//! between two clocks. Keys expire by the earlier one, and new TTLs begin at the later one.
//!
//! A clock is described by its *origin*: its time minus this member's monotonic time. An origin stays
//! valid between two probes, so a jump of the local clock shows at once.

use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};

use tokio::time::Instant;

/// Two clocks agree if they differ by at most this many milliseconds.
const SKEW_MS_MAX: u64 = 1000;

/// The measurement of a peer's clock.
#[derive(Clone, Copy, Debug)]
pub(super) struct PeerClock {
    pub(super) origin_ms: i64,
    /// The greatest possible error, which is half of the probe's round trip.
    error_ms: u64,
}

impl PeerClock {
    /// The peer's clock showed `now_ms` between the monotonic times `sent_ms` and `received_ms`.
    pub(super) fn measure(now_ms: u64, sent_ms: u64, received_ms: u64) -> PeerClock {
        let origin_ms = now_ms.wrapping_sub(sent_ms.midpoint(received_ms)).cast_signed();
        PeerClock { origin_ms, error_ms: (received_ms - sent_ms).div_ceil(2) }
    }

    pub(super) fn exact(origin_ms: i64) -> PeerClock {
        PeerClock { origin_ms, error_ms: 0 }
    }

    pub(super) fn disagrees_with(self, origin_ms: i64) -> bool {
        self.origin_ms.abs_diff(origin_ms) > SKEW_MS_MAX + self.error_ms
    }
}

/// Returns the time of the system clock, in milliseconds since 1970.
pub(super) type SystemClock = Box<dyn Fn() -> u64 + Send + Sync>;

pub(super) struct ClusterClock {
    system: SystemClock,
    started: Instant,
    /// The origin that the last comparison has chosen.
    trusted_origin_ms: AtomicI64,
    /// How much later than the trusted time the true time may be.
    uncertainty_ms: AtomicU64,
    /// Whether the clocks of a majority have been measured since the start.
    is_compared: AtomicBool,
    /// The trusted time at the end of the uncertainty.
    doubted_upto_ms: AtomicU64,
}

impl ClusterClock {
    pub(super) fn new(system: SystemClock) -> ClusterClock {
        let trusted_origin_ms = AtomicI64::new(system().cast_signed());
        ClusterClock {
            system,
            started: Instant::now(),
            trusted_origin_ms,
            uncertainty_ms: AtomicU64::new(0),
            is_compared: AtomicBool::new(false),
            doubted_upto_ms: AtomicU64::new(0),
        }
    }

    /// Whether the time may be used to expire keys.
    pub(super) fn is_compared(&self) -> bool {
        self.is_compared.load(Ordering::Acquire)
    }

    /// How far the true time may be ahead of [`ClusterClock::now_ms`]. It is 0 once a majority has agreed.
    pub(super) fn uncertainty_ms(&self) -> u64 {
        self.uncertainty_ms.load(Ordering::Acquire)
    }

    pub(super) fn system_ms(&self) -> u64 {
        (self.system)()
    }

    pub(super) fn monotonic_ms(&self) -> u64 {
        self.started.elapsed().as_millis() as u64
    }

    pub(super) fn own_origin_ms(&self) -> i64 {
        self.system_ms().wrapping_sub(self.monotonic_ms()).cast_signed()
    }

    /// The system time, unless it is far from the trusted time.
    pub(super) fn now_ms(&self) -> u64 {
        let system_ms = self.system_ms();
        let trusted_ms = self
            .monotonic_ms()
            .saturating_add_signed(self.trusted_origin_ms.load(Ordering::Relaxed));
        if system_ms.abs_diff(trusted_ms) <= SKEW_MS_MAX { system_ms } else { trusted_ms }
    }

    /// The latest time that may be true.
    pub(super) fn latest_ms(&self) -> u64 {
        self.uncertainty_ms().saturating_add(self.now_ms())
    }

    /// See [`Replica::ttl_start_ms`](super::Replica::ttl_start_ms).
    pub(super) fn ttl_start_ms(&self, request_ms: u64) -> u64 {
        // The clocks may also have agreed on a later time since the request began.
        let is_doubtful =
            self.uncertainty_ms() > 0 || request_ms <= self.doubted_upto_ms.load(Ordering::Acquire);
        if is_doubtful { request_ms.max(self.latest_ms()) } else { request_ms }
    }

    /// Chooses the trusted time, and returns whether this member's clock is in doubt. `voters` has the
    /// clocks of the voters that respond, including this member's if it votes.
    pub(super) fn compare(&self, voters: Vec<PeerClock>, voter_count: usize) -> bool {
        let own_ms = self.own_origin_ms();
        let is_confirmed = self.is_compared() && self.uncertainty_ms() == 0;
        if let Some([earliest, latest]) = bounds(voters, voter_count) {
            if !earliest.disagrees_with(own_ms) && !latest.disagrees_with(own_ms) {
                self.trust(own_ms, 0);
                return false;
            }

            let spread_ms = latest.origin_ms.abs_diff(earliest.origin_ms);
            let is_agreed = spread_ms <= SKEW_MS_MAX + earliest.error_ms + latest.error_ms;
            if is_agreed || !is_confirmed {
                self.trust(earliest.origin_ms, if is_agreed { 0 } else { spread_ms });
                return true;
            }
        }

        // A clock that is far from the trusted time needs a majority to be believed.
        let is_far = own_ms.abs_diff(self.trusted_origin_ms.load(Ordering::Relaxed)) > SKEW_MS_MAX;
        if !is_far {
            self.trusted_origin_ms.store(own_ms, Ordering::Relaxed);
        }
        is_far || self.uncertainty_ms() > 0
    }

    fn trust(&self, origin_ms: i64, uncertainty_ms: u64) {
        self.trusted_origin_ms.store(origin_ms, Ordering::Relaxed);
        if self.uncertainty_ms() > 0 {
            self.doubted_upto_ms.store(self.now_ms(), Ordering::Release);
        }
        self.uncertainty_ms.store(uncertainty_ms, Ordering::Release);
        self.is_compared.store(true, Ordering::Release);
    }
}

/// Returns two clocks between which the true time lies, or `None` if no majority has responded.
///
/// Every majority contains a right clock, provided that a majority is right. The true time is
/// therefore no earlier than a time that a majority has reached, and no later than a time that a
/// majority has not passed.
fn bounds(mut clocks: Vec<PeerClock>, voter_count: usize) -> Option<[PeerClock; 2]> {
    let majority = voter_count / 2 + 1;
    let spare = clocks.len().checked_sub(majority)?;
    clocks.sort_unstable_by_key(|clock| clock.origin_ms);
    Some([clocks[spare], clocks[majority - 1]])
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR_MS: i64 = 3_600_000;

    /// Each voter is right, silent but right, slow or fast, in every combination with a right majority.
    #[test]
    fn the_true_time_lies_within_the_bounds() {
        for voter_count in 1..=7 {
            for combination in 0..1 << (2 * voter_count) {
                let kinds = [Some(0), None, Some(-HOUR_MS), Some(HOUR_MS)];
                let origins =
                    (0..voter_count).filter_map(|voter| kinds[(combination >> (2 * voter)) & 3]);
                let clocks: Vec<PeerClock> = origins.map(PeerClock::exact).collect();
                let wrong = clocks.iter().filter(|clock| clock.origin_ms != 0).count();
                let right = clocks.len() - wrong;
                if 2 * wrong >= voter_count || 2 * clocks.len() <= voter_count {
                    continue;
                }

                let [earliest, latest] =
                    bounds(clocks, voter_count).unwrap().map(|it| it.origin_ms);
                assert!(earliest <= 0 && latest >= 0);
                assert!(2 * right <= voter_count || earliest == latest);
            }
        }
    }

    #[test]
    fn a_slow_probe_is_not_taken_for_skew() {
        assert!(!PeerClock::measure(HOUR_MS as u64, 0, 4000).disagrees_with(HOUR_MS));
        assert!(PeerClock::measure(HOUR_MS as u64, 1990, 2010).disagrees_with(HOUR_MS));
    }

    #[test]
    fn an_overruled_member_uses_the_time_of_the_majority() {
        let clock = ClusterClock::new(Box::new(|| 24 * HOUR_MS as u64));
        let peer = PeerClock { origin_ms: clock.own_origin_ms() - HOUR_MS, error_ms: 0 };
        let lead_ms = || clock.system_ms().cast_signed() - clock.now_ms().cast_signed();
        assert!(clock.compare(vec![peer; 2], 3));
        assert!(lead_ms() > HOUR_MS / 2);
        assert!(clock.compare(Vec::new(), 3), "the loss of the peers proves nothing");
        assert!(lead_ms() > HOUR_MS / 2);

        let agreeing = PeerClock { origin_ms: clock.own_origin_ms(), error_ms: 0 };
        assert!(!clock.compare(vec![agreeing; 2], 3));
        assert!(lead_ms() < HOUR_MS / 2);
    }
}
