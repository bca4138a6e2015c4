//! Polls the servers' status: ten times a second, and as often as possible while a write is traced.

use std::thread::{Thread, current, park_timeout};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::ClusterDemo;
use crate::cli::{fields, waiting};
use crate::cluster::DetailedStatus;
use crate::lab::cluster::local::ServerCondition;
use crate::server::cluster_client::query_status;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
const FAST_POLL_INTERVAL: Duration = Duration::from_micros(300);

/// The progress of a server's Raft log: the indexes of its last entry, last committed entry and
/// last applied entry.
type LogProgress = [u64; 3];

/// The polled state of one server.
#[derive(Debug, Default)]
pub(super) struct ServerMonitor {
    polled: Mutex<PolledState>,
}

#[derive(Debug, Default)]
struct PolledState {
    status: Option<DetailedStatus>,
    at: Option<Instant>,
    is_isolated: bool,
    /// The polling thread, and the time at which fast polling ends.
    poller: Option<(Thread, Instant)>,
    /// The progress observed during fast polling, with the time of each change.
    history: Vec<(Instant, LogProgress)>,
}

impl ServerMonitor {
    pub(super) fn set_isolated(&self, is_isolated: bool) {
        self.polled.lock().is_isolated = is_isolated;
    }

    /// Switches to fast polling for the given duration.
    pub(super) fn start_fast_polling(&self, length: Duration) {
        let mut polled = self.polled.lock();
        polled.history.clear();
        if let Some((thread, until)) = &mut polled.poller {
            *until = waiting::now() + length;
            thread.unpark();
        }
    }

    /// When the server was first seen to have an entry, to have committed it, and to have applied it.
    pub(super) fn arrivals(&self, index: u64) -> [Option<Instant>; 3] {
        let polled = self.polled.lock();
        [0, 1, 2].map(|what| {
            let first = polled.history.iter().find(|(_, progress)| progress[what] >= index);
            first.map(|(at, _)| *at)
        })
    }

    pub(super) fn state(
        &self,
        node: u64,
        process: ServerCondition,
    ) -> impl serde::Serialize + use<> {
        let polled = self.polled.lock();
        let silent_ms = polled.at.map(|at| at.elapsed().as_millis() as u64);
        fields!(node, process, is_cut: polled.is_isolated, silent_ms, status: polled.status.clone())
    }

    /// Records a status and returns how long to wait before the next poll.
    fn record(&self, status: Option<DetailedStatus>) -> Duration {
        let now = waiting::now();
        let mut polled = self.polled.lock();
        let (_, until) = polled.poller.get_or_insert_with(|| (current(), now));
        let is_fast = *until > now;
        if let Some(status) = status {
            let progress = [status.last, status.committed, status.applied];
            if is_fast && polled.history.last().is_none_or(|(_, last)| *last != progress) {
                polled.history.push((now, progress));
            }
            polled.status = Some(status);
            polled.at = Some(now);
        }
        if is_fast { FAST_POLL_INTERVAL } else { POLL_INTERVAL }
    }
}

impl ClusterDemo {
    /// Polls a server until the demo ends.
    pub(super) fn poll_server(&self, number: u64) {
        let mut caller = None;
        while !self.is_over() {
            // A paused server would not answer.
            if self.cluster.condition(number) != ServerCondition::Up {
                caller = None;
            }
            if caller.is_none() {
                caller = self.connect(number);
            }

            let status = caller.as_mut().and_then(query_status);
            if status.is_none() {
                caller = None;
            }
            park_timeout(self.monitors[number as usize].record(status));
        }
    }
}
