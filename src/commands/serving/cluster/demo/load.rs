//! Clients that increment a counter. Each reply contains the new total, so a total that comes
//! twice shows that the first of its two writes was lost.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use parking_lot::{Mutex, RwLock};
use serde::Serialize;

use super::ClusterDemo;
use crate::cli::{fields, waiting};
use crate::server::cluster_client::{RequestOutcome, query_status};
use crate::server::{RespClient, RespValue};

const KEY: &str = "waves";

/// The number of concurrent clients.
pub(super) const CLIENTS: u64 = 8;

/// The shortest time between two writes of a client.
const WRITE_INTERVAL: Duration = Duration::from_millis(20);

/// How long to wait before trying the next server when one cannot be reached.
const RETRY: Duration = Duration::from_millis(20);

/// The time between two traced writes.
const TRACE_INTERVAL: Duration = Duration::from_secs(4);
/// The time from the start of tracing until the write is sent.
const TRACE_LEAD_TIME: Duration = Duration::from_millis(2);
/// How long the tracing of one write lasts in total.
const TRACE_DURATION: Duration = Duration::from_millis(60);

/// How long to wait for the other clients to pause before a traced write. After this time tracing
/// is skipped, for example when a client is waiting for a dead server.
const QUIET_MAX: Duration = Duration::from_millis(100);

/// The number of traced writes that are shown.
const SHOWN: usize = 16;

/// The clients' writes and their outcomes.
#[derive(Debug)]
pub(super) struct Load {
    stats: Mutex<LoadStats>,
    /// Shared by normal writes; held exclusively while a write is traced.
    trace_lock: RwLock<()>,
}

#[derive(Clone, Debug)]
struct LoadStats {
    answered: u64,
    /// Writes that were sent but not answered; some may have been applied.
    unanswered: u64,
    /// Acknowledged writes that are missing.
    lost: u64,
    totals: Totals,
    /// When the most recent write was acknowledged.
    since: Instant,
    writes: VecDeque<TracedWrite>,
}

/// The totals that were acknowledged, as ranges from a first to a last total.
#[derive(Clone, Debug, Default)]
struct Totals(BTreeMap<i64, i64>);

impl Totals {
    /// Adds a total, and returns whether it is new.
    fn insert(&mut self, total: i64) -> bool {
        let before = self.0.range(..=total).next_back().map(|(first, last)| (*first, *last));
        let first = match before {
            Some((_, last)) if last >= total => return false,
            Some((first, last)) if last + 1 == total => first,
            _ => total,
        };
        let last = self.0.remove(&total.saturating_add(1)).unwrap_or(total);
        self.0.insert(first, last);
        true
    }
}

/// A traced write. Times are in microseconds since it was sent.
#[derive(Clone, Debug, Serialize)]
struct TracedWrite {
    index: u64,
    term: u64,
    leader: u64,
    text: String,
    answered_us: u64,
    /// For each server: the times at which it had appended, committed and applied the Raft entry.
    servers: Vec<[Option<u64>; 3]>,
}

/// A traced write in progress.
#[derive(Debug)]
struct PendingTrace {
    sent: Instant,
    /// The positions of the followers that had acknowledged the entry when the leader replied.
    followers: Vec<usize>,
    write: TracedWrite,
}

impl Load {
    pub(super) fn new() -> Load {
        let stats = LoadStats {
            answered: 0,
            unanswered: 0,
            lost: 0,
            totals: Totals::default(),
            since: waiting::now(),
            writes: VecDeque::new(),
        };
        Load { stats: Mutex::new(stats), trace_lock: RwLock::default() }
    }

    pub(super) fn state(&self) -> impl Serialize + use<> {
        let LoadStats { answered, unanswered, lost, since, writes, .. } = self.stats.lock().clone();
        let waiting_ms = since.elapsed().as_millis() as u64;
        fields!(answered, unanswered, lost, waiting_ms, writes)
    }

    /// Increments the counter and returns the new total, if the server replies.
    fn increment(&self, caller: &mut RespClient) -> Option<i64> {
        let outcome = RequestOutcome::of(caller.call(&["INCR", KEY]));
        let mut stats = self.stats.lock();
        let count = match outcome {
            RequestOutcome::Replied(RespValue::Number(count)) => count,
            RequestOutcome::Refused => return None,
            _ => {
                stats.unanswered += 1;
                return None;
            }
        };
        stats.answered += 1;
        stats.lost += u64::from(!stats.totals.insert(count));
        stats.since = waiting::now();
        Some(count)
    }
}

impl ClusterDemo {
    /// Writes until the demo ends, and switches to the next server when one does not answer.
    pub(super) fn write(&self, client: u64) {
        let mut caller = None;
        let mut number = client;
        let mut last_trace = waiting::now();
        while !self.is_over() {
            let Some(connection) = &mut caller else {
                number = (number + 1) % self.cluster.count();
                caller = self.connect(number);
                if caller.is_none() {
                    waiting::pause(RETRY);
                }
                continue;
            };

            if client == 0 && last_trace.elapsed() > TRACE_INTERVAL {
                last_trace = waiting::now();
                if let Some(trace) = self.trace_write(connection) {
                    waiting::pause(TRACE_DURATION.saturating_sub(trace.sent.elapsed()));
                    self.finish_trace(trace);
                }
            }

            let sent = waiting::now();
            let guard = self.load.trace_lock.read();
            if self.load.increment(connection).is_none() {
                caller = None;
            }
            drop(guard);
            waiting::pause(WRITE_INTERVAL.saturating_sub(sent.elapsed()));
        }
    }

    /// Traces a write while no other client writes, if the client is connected to the leader.
    fn trace_write(&self, caller: &mut RespClient) -> Option<PendingTrace> {
        let _alone = self.load.trace_lock.try_write_for(QUIET_MAX)?;
        let before = query_status(caller).filter(|it| it.leader == Some(it.node))?;
        for tracer in &self.tracers {
            tracer.start_fast_polling(TRACE_DURATION);
        }
        waiting::pause(TRACE_LEAD_TIME);

        let sent = waiting::now();
        let count = self.load.increment(caller)?;
        let answered_us = sent.elapsed().as_micros() as u64;

        let after = query_status(caller)?;
        let write = TracedWrite {
            index: after.last,
            term: after.term,
            leader: after.node,
            text: format!("{KEY}={count}"),
            answered_us,
            servers: Vec::new(),
        };
        let is_alone = (after.term, after.last) == (before.term, before.last + 1);
        let followers =
            after.members.iter().filter(|it| it.node != after.node && it.last >= Some(after.last));
        let followers = followers.map(|it| it.node as usize - 1).collect();
        is_alone.then_some(PendingTrace { sent, followers, write })
    }

    /// Collects the trace of a write. Call this after the leader's next message has told the
    /// followers that the write is committed.
    fn finish_trace(&self, PendingTrace { sent, followers, mut write }: PendingTrace) {
        let us = |at: Instant| at.saturating_duration_since(sent).as_micros() as u64;
        let arrivals = self.tracers.iter().map(|it| it.arrivals(write.index).map(|at| at.map(us)));
        write.servers = arrivals.collect();
        let leader = write.leader as usize - 1;
        correct_leader_times(&mut write.servers, leader, write.answered_us);
        correct_quorum_time(&mut write.servers, leader, &followers);
        let writes = &mut self.load.stats.lock().writes;
        writes.truncate(SHOWN - 1);
        writes.push_front(write);
    }
}

/// Corrects the times observed for the leader, which polling may have delayed. The leader appends
/// an entry before any follower does, and it commits and applies the entry before it replies.
fn correct_leader_times(servers: &mut [[Option<u64>; 3]], leader: usize, answered: u64) {
    let first = |what: usize, servers: &[[Option<u64>; 3]]| {
        servers.iter().filter_map(|it| it[what]).min().unwrap_or(answered).min(answered)
    };
    let applied = first(2, servers);
    let committed = first(1, servers).min(applied);
    let had = first(0, servers).min(committed);
    servers[leader] = [Some(had), Some(committed), Some(applied)];
}

/// Corrects the time of the first follower's append, which polling may have observed late or missed.
/// The leader of three servers commits an entry only after one follower has appended it.
fn correct_quorum_time(servers: &mut [[Option<u64>; 3]], leader: usize, followers: &[usize]) {
    let [_, Some(committed), _] = servers[leader] else { return };
    let appended = followers.iter().map(|&it| (servers[it][0].unwrap_or(u64::MAX), it));
    if let Some((at, first)) = appended.min() {
        servers[first][0] = Some(at.min(committed));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The totals 4 to 99 belong to writes without an answer, which must not hide the loss of two writes.
    #[test]
    fn each_total_that_comes_twice_is_a_lost_write() {
        let mut totals = Totals::default();
        let replies = [1, 3, 2, 100, 102, 101, 101, 102, 103];
        assert_eq!(replies.into_iter().filter(|total| !totals.insert(*total)).count(), 2);
        assert_eq!(totals.0, BTreeMap::from([(1, 3), (100, 103)]));
    }

    /// The leader's events really happen before a follower's append and before the reply to the
    /// client. In this test, polling observed them later, so their times must be corrected.
    #[test]
    fn causes_come_before_their_effects() {
        let mut servers =
            [[Some(900), Some(950), Some(2000)], [Some(400), Some(2500), Some(2600)], [None; 3]];
        correct_leader_times(&mut servers, 0, 1000);
        assert_eq!(servers[0], [Some(400), Some(950), Some(1000)]);
        assert_eq!(servers[1..], [[Some(400), Some(2500), Some(2600)], [None; 3]]);
    }

    /// Polling observed both followers' appends after the commit, so the earlier one is corrected.
    #[test]
    fn a_quorum_has_an_entry_before_it_is_committed() {
        let mut servers = [[Some(500); 3], [Some(900); 3], [Some(700); 3]];
        correct_quorum_time(&mut servers, 0, &[1, 2]);
        assert_eq!(servers.map(|[appended, ..]| appended), [Some(500), Some(900), Some(500)]);
    }
}
