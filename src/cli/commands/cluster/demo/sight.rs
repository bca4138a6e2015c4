//! Polls the servers' status: ten times a second, and as often as possible while a write is traced.

use std::thread::{Thread, current, park_timeout};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::ClusterDemo;
use crate::cli::crew::{ServerCondition, ask_status};
use crate::cli::{fields, waiting};
use crate::cluster::ClusterStatus;

const USUALLY: Duration = Duration::from_millis(100);
const CLOSELY: Duration = Duration::from_micros(300);

/// The progress of a server's Raft log: the indexes of its last entry, last committed entry and
/// last applied entry.
type LogReach = [u64; 3];

/// The polled state of one server.
#[derive(Debug, Default)]
pub(super) struct Sight {
    seen: Mutex<Seen>,
}

#[derive(Debug, Default)]
struct Seen {
    status: Option<ClusterStatus>,
    at: Option<Instant>,
    has_no_cable: bool,
    /// The polling thread, and the time at which fast polling ends.
    looker: Option<(Thread, Instant)>,
    /// The progress observed during fast polling, with the time of each change.
    trail: Vec<(Instant, LogReach)>,
}

impl Sight {
    pub(super) fn cable(&self, is_pulled: bool) {
        self.seen.lock().has_no_cable = is_pulled;
    }

    /// Switches to fast polling for the given duration.
    pub(super) fn look_closely(&self, length: Duration) {
        let mut seen = self.seen.lock();
        seen.trail.clear();
        if let Some((thread, until)) = &mut seen.looker {
            *until = waiting::now() + length;
            thread.unpark();
        }
    }

    /// When the server was first seen to have an entry, to have committed it, and to have applied it.
    pub(super) fn arrivals(&self, index: u64) -> [Option<Instant>; 3] {
        let seen = self.seen.lock();
        [0, 1, 2].map(|what| {
            let first = seen.trail.iter().find(|(_, reach)| reach[what] >= index);
            first.map(|(at, _)| *at)
        })
    }

    pub(super) fn state(
        &self,
        node: u64,
        process: ServerCondition,
    ) -> impl serde::Serialize + use<> {
        let seen = self.seen.lock();
        let silent_ms = seen.at.map(|at| at.elapsed().as_millis() as u64);
        fields!(node, process, is_cut: seen.has_no_cable, silent_ms, status: seen.status.clone())
    }

    /// Records a status and returns how long to wait before the next poll.
    fn note(&self, status: Option<ClusterStatus>) -> Duration {
        let (now, mut seen) = (waiting::now(), self.seen.lock());
        let (_, until) = seen.looker.get_or_insert_with(|| (current(), now));
        let is_close = *until > now;
        if let Some(status) = status {
            let reach = [status.last, status.committed, status.applied];
            if is_close && seen.trail.last().is_none_or(|(_, last)| *last != reach) {
                seen.trail.push((now, reach));
            }
            (seen.status, seen.at) = (Some(status), Some(now));
        }
        if is_close { CLOSELY } else { USUALLY }
    }
}

impl ClusterDemo {
    /// Polls a server until the demo ends.
    pub(super) fn look_at(&self, number: u64) {
        let mut caller = None;
        while !self.is_over() {
            // A paused server would not answer.
            caller = caller.filter(|_| self.crew.condition(number) == ServerCondition::Up);
            caller = caller.or_else(|| self.connect(number));
            let status = caller.as_mut().and_then(ask_status);
            caller = caller.filter(|_| status.is_some());
            park_timeout(self.sights[number as usize].note(status));
        }
    }
}
