//! Polls each server as often as possible while a write is traced, to time the write's steps.

use std::thread::{Thread, current, park_timeout};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::ClusterDemo;
use super::status::POLL_INTERVAL;
use crate::cli::waiting;
use crate::cluster::ClusterStatus;

const FAST_POLL_INTERVAL: Duration = Duration::from_micros(300);

/// The progress of a server's Raft log: the indexes of its last entry, last committed entry and
/// last applied entry.
type LogProgress = [u64; 3];

/// Records the progress of one server during a traced write.
#[derive(Debug, Default)]
pub(super) struct ServerTracer {
    polled: Mutex<PolledProgress>,
}

#[derive(Debug, Default)]
struct PolledProgress {
    /// The polling thread, and the time at which fast polling ends.
    poller: Option<(Thread, Instant)>,
    /// The progress observed during fast polling, with the time of each change.
    history: Vec<(Instant, LogProgress)>,
}

impl ServerTracer {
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

    /// Records a status and returns how long to wait before the next poll.
    fn record(&self, status: Option<ClusterStatus>) -> Duration {
        let now = waiting::now();
        let mut polled = self.polled.lock();
        let (_, until) = polled.poller.get_or_insert_with(|| (current(), now));
        if *until <= now {
            return POLL_INTERVAL;
        }

        if let Some(status) = status {
            let progress = [status.last, status.committed, status.applied];
            if polled.history.last().is_none_or(|(_, last)| *last != progress) {
                polled.history.push((now, progress));
            }
        }
        FAST_POLL_INTERVAL
    }
}

impl ClusterDemo {
    /// Polls a server until the demo ends. The slow polls between two traces keep a connection ready.
    pub(super) fn trace_server(&self, number: u64) {
        let mut caller = None;
        while !self.is_over() {
            let status = self.poll(number, &mut caller);
            park_timeout(self.tracers[number as usize].record(status));
        }
    }
}
