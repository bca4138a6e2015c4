//! Models the group commit queue (`engine/write/queue`). One writer leads and commits for all
//! waiting writers, then passes the leadership on.
//!
//! The model has the engine's two kinds of locks, and the engine's steps in the same order. The WAL
//! has no lock, because the queue itself must prevent two leaders at once. The model omits the
//! limit on a group's size, and the flag `is_notified`, which only signals when to check the
//! writer's state. A panic is modelled by running the steps of `LeaderGuard::drop`. `loom` fails a
//! model in which a thread waits forever.

use std::collections::VecDeque;
use std::path::Path;

use loom::model::Builder;
use loom::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use loom::sync::{Arc, Condvar, Mutex};
use loom::thread;

use crate::support::by_tier;
use crate::support::child;

/// The number of writers. With three, one can lead while the other two wait in the queue.
const WRITERS: u64 = 3;

/// How often a running writer may be preempted. The flaws below show up with one or two preemptions.
const PREEMPTIONS_MAX: usize = by_tier(2, 4);

/// The number of a batch in the WAL, or `None` if the batch was not committed.
type Outcome = Option<u64>;

/// The result of any commit that the last writer leads.
#[derive(Clone, Copy, PartialEq)]
enum CommitResult {
    Commits,
    IsRefused,
    Panics,
}

/// A bug that is injected into the model.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Flaw {
    None,
    /// Checking whether there is a leader, and joining the queue, are separate steps.
    LinesUpLater,
    /// A waiter is woken before its result is set.
    WakesThenTells,
    /// The leadership is passed on before the group is committed.
    LeavesEarly,
    /// A leader that panics wakes its followers, but keeps the leadership.
    KeepsTheLead,
    /// The followers of a leader whose commit fails get a successful result.
    HidesFailure,
}

enum WriterState {
    Waiting,
    Leading,
    Done(Outcome),
}

struct QueuedWriter {
    turn: Mutex<WriterState>,
    changed: Condvar,
}

impl QueuedWriter {
    fn signal(&self, turn: WriterState, flaw: Flaw) {
        if flaw == Flaw::WakesThenTells {
            self.changed.notify_one();
        }
        *self.turn.lock().expect("a ticket") = turn;
        if flaw != Flaw::WakesThenTells {
            self.changed.notify_one();
        }
    }

    /// Waits for the outcome of the write. Returns `None` if this writer must lead.
    fn wait(&self) -> Option<Outcome> {
        let mut turn = self.turn.lock().expect("a ticket");
        loop {
            match *turn {
                WriterState::Waiting => turn = self.changed.wait(turn).expect("a ticket"),
                WriterState::Leading => return None,
                WriterState::Done(outcome) => return Some(outcome),
            }
        }
    }
}

#[derive(Default)]
struct QueueState {
    has_leader: bool,
    waiting: VecDeque<Arc<QueuedWriter>>,
    /// The number of writers that have joined. It is used to compare commit order with arrival
    /// order.
    entered: u64,
}

struct Store {
    flaw: Flaw,
    line: Mutex<QueueState>,
    poisoned: AtomicBool,
    /// The number of batches in the WAL. Only the queue prevents concurrent updates.
    log: AtomicU64,
    visible: AtomicU64,
}

impl Store {
    fn new(flaw: Flaw) -> Store {
        let (log, visible) = (AtomicU64::new(0), AtomicU64::new(0));
        let line = Mutex::new(QueueState::default());
        Store { flaw, line, poisoned: AtomicBool::new(false), log, visible }
    }

    /// Writes one batch. Returns the writer's position in arrival order, and the outcome.
    fn write(&self, end: CommitResult) -> (u64, Outcome) {
        let (place, ticket) = self.enter();
        let followers = match ticket {
            None => Vec::new(),
            Some(ticket) => match ticket.wait() {
                None => self.take_group(),
                Some(outcome) => return (place, outcome),
            },
        };
        (place, self.commit(&followers, end))
    }

    fn enter(&self) -> (u64, Option<Arc<QueuedWriter>>) {
        let mut line = self.line.lock().expect("the line");
        line.entered += 1;
        let place = line.entered;
        if !line.has_leader {
            line.has_leader = true;
            return (place, None);
        }
        if self.flaw == Flaw::LinesUpLater {
            drop(line);
            line = self.line.lock().expect("the line");
        }
        let ticket = Arc::new(QueuedWriter {
            turn: Mutex::new(WriterState::Waiting),
            changed: Condvar::new(),
        });
        line.waiting.push_back(Arc::clone(&ticket));
        (place, Some(ticket))
    }

    fn take_group(&self) -> Vec<Arc<QueuedWriter>> {
        self.line.lock().expect("the line").waiting.drain(..).collect()
    }

    fn pass_leadership(&self) {
        let mut line = self.line.lock().expect("the line");
        match line.waiting.pop_front() {
            Some(ticket) => ticket.signal(WriterState::Leading, self.flaw),
            None => line.has_leader = false,
        }
    }

    fn commit(&self, followers: &[Arc<QueuedWriter>], end: CommitResult) -> Outcome {
        if end == CommitResult::Panics {
            self.abandon(followers);
            return None;
        }
        if self.flaw == Flaw::LeavesEarly {
            self.pass_leadership();
        }
        let first = self.commit_group(1 + followers.len() as u64, end);
        if self.flaw != Flaw::LeavesEarly {
            self.pass_leadership();
        }
        let reported = first.or((self.flaw == Flaw::HidesFailure).then_some(0));
        for (follower, behind) in followers.iter().zip(1..) {
            follower.signal(WriterState::Done(reported.map(|first| first + behind)), self.flaw);
        }
        first
    }

    /// Commits `count` batches, and returns the number of the first.
    fn commit_group(&self, count: u64, end: CommitResult) -> Outcome {
        if self.poisoned.load(Ordering::Acquire) || end == CommitResult::IsRefused {
            return None;
        }
        let last = self.log.load(Ordering::Relaxed) + count;
        self.log.store(last, Ordering::Relaxed);
        self.visible.store(last, Ordering::Release);
        Some(last + 1 - count)
    }

    /// Models dropping a `LeaderGuard` before its commit has finished.
    fn abandon(&self, followers: &[Arc<QueuedWriter>]) {
        self.poisoned.store(true, Ordering::Release);
        for follower in followers {
            follower.signal(WriterState::Done(None), self.flaw);
        }
        if self.flaw != Flaw::KeepsTheLead {
            self.pass_leadership();
        }
    }

    /// Writes one batch, and asserts that it is visible if it was committed.
    fn checked_write(&self, end: CommitResult) -> (u64, Outcome) {
        let (place, outcome) = self.write(end);
        let visible = self.visible.load(Ordering::Acquire);
        assert!(outcome.is_none_or(|number| number <= visible), "written and not visible");
        (place, outcome)
    }
}

/// Runs the model with one write per writer. In every interleaving, all writers must return with
/// the correct outcome.
fn run_model(end: CommitResult, flaw: Flaw) {
    let mut builder = Builder::new();
    builder.preemption_bound = Some(PREEMPTIONS_MAX);
    builder.check(move || {
        let store = Arc::new(Store::new(flaw));
        let write = |end| {
            let store = Arc::clone(&store);
            thread::spawn(move || store.checked_write(end))
        };
        let others: Vec<_> = (1..WRITERS).map(|_| write(CommitResult::Commits)).collect();
        let mut written = vec![store.checked_write(end)];
        written.extend(others.into_iter().map(|writer| writer.join().expect("a writer")));
        written.sort_unstable();
        // In order of arrival, the numbers of committed batches ascend without gaps.
        let numbers: Vec<u64> = written.iter().filter_map(|(_, outcome)| *outcome).collect();
        let due: Vec<u64> = (1..=store.log.load(Ordering::Relaxed)).collect();
        assert_eq!(numbers, due, "the answers are not what the log has");
        assert!(end != CommitResult::Commits || due.len() as u64 == WRITERS, "a batch was lost");
    })
}

/// The flaw, the kind of commit that reveals it, and the message with which the model fails.
const FLAWS: [(Flaw, CommitResult, &str); 5] = [
    (Flaw::LinesUpLater, CommitResult::Commits, "deadlock"),
    (Flaw::WakesThenTells, CommitResult::Commits, "deadlock"),
    (Flaw::LeavesEarly, CommitResult::Commits, "the answers are not what the log has"),
    (Flaw::KeepsTheLead, CommitResult::Panics, "deadlock"),
    (Flaw::HidesFailure, CommitResult::IsRefused, "the answers are not what the log has"),
];

/// In every interleaving, all concurrent writers get a result, and the results match the WAL. The
/// WAL has each batch once, in arrival order, and a writer returns only after its batch is visible.
#[test]
fn every_batch_is_committed_once_in_arrival_order() {
    run_model(CommitResult::Commits, Flaw::None);
}

/// A failed commit fails only its own group. The WAL has exactly the batches reported as committed.
#[test]
fn a_failed_commit_fails_only_its_own_group() {
    run_model(CommitResult::IsRefused, Flaw::None);
}

/// If a leader panics, all writers still return. The WAL has exactly the batches reported as
/// committed.
#[test]
fn a_panicking_leader_passes_the_leadership_on() {
    run_model(CommitResult::Panics, Flaw::None);
}

/// Each injected bug causes a deadlock, two leaders or a wrong result, and the model must fail with
/// the expected message. Each runs in its own process, because `loom` cannot unwind from a
/// deadlock.
#[test]
fn a_flaw_in_the_queue_is_found() {
    if let Some(name) = child::argument() {
        let chosen = FLAWS.into_iter().find(|(flaw, ..)| name == Path::new(&format!("{flaw:?}")));
        let (flaw, end, _) = chosen.expect("the name of a flaw");
        return run_model(end, flaw);
    }
    for (flaw, _, message) in FLAWS {
        let mut child = child::command(format!("{flaw:?}"));
        let output = child.env("RUST_BACKTRACE", "0").output().expect("the flawed model");
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && said.contains(message), "{flaw:?}: {said}");
    }
}
