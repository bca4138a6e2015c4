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
enum End {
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

enum Turn {
    Waiting,
    Leading,
    Done(Outcome),
}

struct Ticket {
    turn: Mutex<Turn>,
    changed: Condvar,
}

impl Ticket {
    fn tell(&self, turn: Turn, flaw: Flaw) {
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
                Turn::Waiting => turn = self.changed.wait(turn).expect("a ticket"),
                Turn::Leading => return None,
                Turn::Done(outcome) => return Some(outcome),
            }
        }
    }
}

#[derive(Default)]
struct Line {
    led: bool,
    waiting: VecDeque<Arc<Ticket>>,
    /// The number of writers that have joined. It is used to compare commit order with arrival
    /// order.
    entered: u64,
}

struct Store {
    flaw: Flaw,
    line: Mutex<Line>,
    poisoned: AtomicBool,
    /// The number of batches in the WAL. Only the queue prevents concurrent updates.
    log: AtomicU64,
    visible: AtomicU64,
}

impl Store {
    fn new(flaw: Flaw) -> Store {
        let (log, visible) = (AtomicU64::new(0), AtomicU64::new(0));
        let line = Mutex::new(Line::default());
        Store { flaw, line, poisoned: AtomicBool::new(false), log, visible }
    }

    /// Writes one batch. Returns the writer's position in arrival order, and the outcome.
    fn write(&self, end: End) -> (u64, Outcome) {
        let (place, ticket) = self.enter();
        let followers = match ticket {
            None => Vec::new(),
            Some(ticket) => match ticket.wait() {
                None => self.gather(),
                Some(outcome) => return (place, outcome),
            },
        };
        (place, self.commit(&followers, end))
    }

    fn enter(&self) -> (u64, Option<Arc<Ticket>>) {
        let mut line = self.line.lock().expect("the line");
        line.entered += 1;
        let place = line.entered;
        if !line.led {
            line.led = true;
            return (place, None);
        }
        if self.flaw == Flaw::LinesUpLater {
            drop(line);
            line = self.line.lock().expect("the line");
        }
        let ticket = Arc::new(Ticket { turn: Mutex::new(Turn::Waiting), changed: Condvar::new() });
        line.waiting.push_back(Arc::clone(&ticket));
        (place, Some(ticket))
    }

    fn gather(&self) -> Vec<Arc<Ticket>> {
        self.line.lock().expect("the line").waiting.drain(..).collect()
    }

    fn leave(&self) {
        let mut line = self.line.lock().expect("the line");
        match line.waiting.pop_front() {
            Some(ticket) => ticket.tell(Turn::Leading, self.flaw),
            None => line.led = false,
        }
    }

    fn commit(&self, followers: &[Arc<Ticket>], end: End) -> Outcome {
        if end == End::Panics {
            self.abandon(followers);
            return None;
        }
        if self.flaw == Flaw::LeavesEarly {
            self.leave();
        }
        let first = self.commit_group(1 + followers.len() as u64, end);
        if self.flaw != Flaw::LeavesEarly {
            self.leave();
        }
        let told = first.or((self.flaw == Flaw::HidesFailure).then_some(0));
        for (follower, behind) in followers.iter().zip(1..) {
            follower.tell(Turn::Done(told.map(|first| first + behind)), self.flaw);
        }
        first
    }

    /// Commits `count` batches, and returns the number of the first.
    fn commit_group(&self, count: u64, end: End) -> Outcome {
        if self.poisoned.load(Ordering::Acquire) || end == End::IsRefused {
            return None;
        }
        let last = self.log.load(Ordering::Relaxed) + count;
        self.log.store(last, Ordering::Relaxed);
        self.visible.store(last, Ordering::Release);
        Some(last + 1 - count)
    }

    /// Models dropping a `LeaderGuard` before its commit has finished.
    fn abandon(&self, followers: &[Arc<Ticket>]) {
        self.poisoned.store(true, Ordering::Release);
        for follower in followers {
            follower.tell(Turn::Done(None), self.flaw);
        }
        if self.flaw != Flaw::KeepsTheLead {
            self.leave();
        }
    }

    /// Writes one batch, and asserts that it is visible if it was committed.
    fn checked_write(&self, end: End) -> (u64, Outcome) {
        let (place, outcome) = self.write(end);
        let visible = self.visible.load(Ordering::Acquire);
        assert!(outcome.is_none_or(|number| number <= visible), "written and not visible");
        (place, outcome)
    }
}

/// Runs the model with one write per writer. In every interleaving, all writers must return with
/// the correct outcome.
fn run_model(end: End, flaw: Flaw) {
    let mut builder = Builder::new();
    builder.preemption_bound = Some(PREEMPTIONS_MAX);
    builder.check(move || {
        let store = Arc::new(Store::new(flaw));
        let write = |end| {
            let store = Arc::clone(&store);
            thread::spawn(move || store.checked_write(end))
        };
        let others: Vec<_> = (1..WRITERS).map(|_| write(End::Commits)).collect();
        let mut written = vec![store.checked_write(end)];
        written.extend(others.into_iter().map(|writer| writer.join().expect("a writer")));
        written.sort_unstable();
        // In order of arrival, the numbers of committed batches ascend without gaps.
        let numbers: Vec<u64> = written.iter().filter_map(|(_, outcome)| *outcome).collect();
        let due: Vec<u64> = (1..=store.log.load(Ordering::Relaxed)).collect();
        assert_eq!(numbers, due, "the answers are not what the log has");
        assert!(end != End::Commits || due.len() as u64 == WRITERS, "a batch was lost");
    })
}

/// The flaw, the kind of commit that reveals it, and the message with which the model fails.
const FLAWS: [(Flaw, End, &str); 5] = [
    (Flaw::LinesUpLater, End::Commits, "deadlock"),
    (Flaw::WakesThenTells, End::Commits, "deadlock"),
    (Flaw::LeavesEarly, End::Commits, "the answers are not what the log has"),
    (Flaw::KeepsTheLead, End::Panics, "deadlock"),
    (Flaw::HidesFailure, End::IsRefused, "the answers are not what the log has"),
];

/// In every interleaving, all concurrent writers get a result, and the results match the WAL. The
/// WAL has each batch once, in arrival order, and a writer returns only after its batch is visible.
#[test]
fn every_writer_is_led_once() {
    run_model(End::Commits, Flaw::None);
}

/// A failed commit fails only its own group. The WAL has exactly the batches reported as committed.
#[test]
fn a_refused_leader_fails_its_group_alone() {
    run_model(End::IsRefused, Flaw::None);
}

/// If a leader panics, all writers still return. The WAL has exactly the batches reported as
/// committed.
#[test]
fn a_panic_gives_the_lead_on() {
    run_model(End::Panics, Flaw::None);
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
