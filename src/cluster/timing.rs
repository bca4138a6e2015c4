//! The cluster's time limits, which all depend on the election timeout.

use std::ops::RangeInclusive;
use std::time::Duration;

/// The default election timeout.
pub(crate) const ELECTION_TIMEOUT: Duration = Duration::from_millis(500);

/// The election timeouts that a server accepts.
const ELECTION_TIMEOUTS: RangeInclusive<Duration> =
    Duration::from_millis(100)..=Duration::from_secs(60);

/// Checks that an election timeout is in the accepted range.
pub(crate) fn check_election_timeout(timeout: Duration) -> Result<Duration, String> {
    if !ELECTION_TIMEOUTS.contains(&timeout) {
        return Err("the election timeout must be between 100ms and 60s".to_owned());
    }
    Ok(timeout)
}

/// The time limits of one server.
#[derive(Clone, Copy, Debug)]
pub(super) struct Timing {
    /// The election timeout. Raft picks a random timeout between this value and its double.
    pub(super) election: Duration,
}

impl Timing {
    /// The interval between the leader's heartbeats.
    pub(super) fn heartbeat(self) -> Duration {
        self.election / 5
    }

    /// The interval between two health probes of a peer.
    pub(super) fn probe(self) -> Duration {
        self.election / 2
    }

    /// A membership change or a transfer relies only on servers that responded within this time.
    pub(super) fn reachable(self) -> Duration {
        self.election * 2
    }

    /// A server that has not responded for this long is reported as failed.
    pub(super) fn failure(self) -> Duration {
        self.election * 3
    }

    /// A server that has had no leader for this long is cut off. An ordinary failover is faster.
    pub(super) fn outage(self) -> Duration {
        self.election * 8
    }

    /// Extends a limit that suits the default election timeout, in proportion to a longer timeout.
    /// The limit never shrinks, because it also covers the disk.
    pub(super) fn scaled(self, limit: Duration) -> Duration {
        limit.mul_f64(self.election.div_duration_f64(ELECTION_TIMEOUT).max(1.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_grow_with_the_election_timeout_but_never_shrink() {
        let scaled = |ms| {
            Timing { election: Duration::from_millis(ms) }.scaled(Duration::from_secs(5)).as_secs()
        };
        assert_eq!([100, 500, 2000].map(scaled), [5, 5, 20]);
    }
}
