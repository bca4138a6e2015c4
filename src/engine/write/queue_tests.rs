//! Runs the real commit queue under `loom`, in every interleaving of a few threads.
//!
//! The queue's source is compiled a second time here, with the locks and atomics of `loom`. Only the
//! store behind it is a stand-in. `loom` fails a run in which a thread waits forever.

#[path = "queue.rs"]
#[allow(clippy::duplicate_mod, reason = "the same source runs with other locks")]
mod queue;
#[path = "queue_tests/sync.rs"]
mod sync;

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;

use loom::cell::UnsafeCell;
use loom::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use loom::thread;

use self::queue::{CommitQueue, Committer};
use super::request::{Durability, Evaluate, LocalWork, Request, Turn};
use crate::engine::memtable::Memtable;
use crate::engine::read::clock::ReadPoint;
use crate::engine::tree::superversion::SuperVersion;
use crate::error::{Error, Result};
use crate::format::batch::WriteBatch;
use crate::support::by_tier;
use crate::types::SeqNo;

/// The key of a write whose group the store refuses.
const REFUSED: &str = "refused";
/// The key of a write whose group makes the leader panic.
const PANICS: &str = "panics";

struct Store {
    queue: CommitQueue,
    /// The committed keys. They have no lock, so `loom` reports two leaders at once as a data race.
    log: Log,
    visible: AtomicU64,
    is_poisoned: AtomicBool,
    superversion: Arc<SuperVersion>,
}

#[derive(Default)]
struct Log {
    /// Every leader writes this cell, which lets `loom` detect the race.
    access: UnsafeCell<()>,
    keys: std::sync::Mutex<Vec<Vec<u8>>>,
}

impl Committer for Store {
    fn commit(&self, group: &mut [&mut Request], mut local: LocalWork<'_>) -> Result<SeqNo> {
        self.log.access.with_mut(|_| ());
        if self.is_poisoned.load(Ordering::Acquire) {
            return Err(Error::Poisoned("poisoned".to_owned()));
        }

        let before = SeqNo(self.visible.load(Ordering::Relaxed));
        let mut keys = Vec::new();
        for request in group {
            let at = ReadPoint { seqno: before.plus(keys.len() as u64), now_ms: 0 };
            let superversion = Arc::clone(&self.superversion);
            let turn = Turn { superversion, before: at, batch: WriteBatch::new() };
            match request.evaluate.take() {
                Some(Evaluate::Anywhere(evaluate)) => request.batch = evaluate(turn),
                Some(Evaluate::OnThread) => request.batch = local.run(turn),
                None => {}
            }
            keys.extend(request.batch.ops().map(|op| op.key().to_vec()));
        }

        if keys.iter().any(|key| key == PANICS.as_bytes()) {
            resume_unwind(Box::new(()));
        }
        if keys.iter().any(|key| key == REFUSED.as_bytes()) {
            return Err(Error::InvalidArgument("refused".to_owned()));
        }

        let last = before.0 + keys.len() as u64;
        self.log.keys.lock().unwrap().extend(keys);
        self.visible.store(last, Ordering::Release);
        Ok(before.plus(1))
    }

    fn poison(&self, _: &Error) {
        self.is_poisoned.store(true, Ordering::Release);
    }
}

impl Store {
    fn write(&self, key: &str) -> Result<SeqNo> {
        let write = || self.queue.write(self, request(key), LocalWork::NONE);
        let panicked = |_| Err(Error::Poisoned("panicked".to_owned()));
        let result = catch_unwind(AssertUnwindSafe(write)).unwrap_or_else(panicked);
        self.check(key, &result);
        result
    }

    /// Writes like `Db::transaction`, whose closure must run on the caller's thread.
    fn transact(&self, key: &str) -> Result<SeqNo> {
        let own = thread::current().id();
        let mut before = None;
        let mut work = |turn: Turn| {
            assert_eq!(thread::current().id(), own, "the closure runs on another thread");
            assert_eq!(before.replace(turn.before.seqno), None, "the closure runs twice");
            request(key).batch
        };

        let empty = Request {
            batch: WriteBatch::new(),
            evaluate: Some(Evaluate::OnThread),
            ..request(key)
        };
        let result = self.queue.write(self, empty, LocalWork::of(&mut work));

        self.check(key, &result);
        assert!(result.iter().all(|seqno| before == Some(SeqNo(seqno.0 - 1))));
        result
    }

    fn submit(&self, key: &str) {
        self.queue.submit(request(key), Box::new(|result| assert!(result.is_ok()))).unwrap();
    }

    /// Checks that a write is visible with its sequence number if it succeeded, and absent otherwise.
    fn check(&self, key: &str, result: &Result<SeqNo>) {
        let visible = self.visible.load(Ordering::Acquire);
        let seqno = result.as_ref().ok().map(|seqno| seqno.0);
        assert_eq!(seqno, self.seqno_of(key), "the result differs from the log");
        assert!(seqno <= Some(visible), "an acknowledged write is not visible");
    }

    fn seqno_of(&self, key: &str) -> Option<u64> {
        let keys = self.log.keys.lock().unwrap();
        assert!(keys.iter().filter(|it| *it == key.as_bytes()).count() <= 1, "committed twice");
        keys.iter().position(|it| it == key.as_bytes()).map(|index| index as u64 + 1)
    }
}

fn request(key: &str) -> Request {
    let mut batch = WriteBatch::new();
    batch.put(key, "");
    Request { batch, durability: Durability::Sync, evaluate: None }
}

/// Runs each function on a thread of its own, in every interleaving with a few preemptions.
#[allow(clippy::arc_with_non_send_sync, reason = "`loom` runs all its threads on one real thread")]
fn in_every_order(threads: [fn(&Store); 3]) {
    let superversion = Arc::new(SuperVersion {
        memtable: Memtable::new().0,
        immutables: Vec::new(),
        version: Arc::default(),
        frozen_at: None,
    });

    let mut builder = loom::model::Builder::new();
    builder.preemption_bound = Some(by_tier(1, 3));
    builder.check(move || {
        let store = Arc::new(Store {
            queue: CommitQueue::default(),
            log: Log::default(),
            visible: AtomicU64::new(0),
            is_poisoned: AtomicBool::new(false),
            superversion: Arc::clone(&superversion),
        });

        let spawn = |run: fn(&Store)| {
            let store = Arc::clone(&store);
            thread::spawn(move || run(&store))
        };
        let others = [spawn(threads[1]), spawn(threads[2])];
        threads[0](&store);
        for thread in others {
            thread.join().unwrap();
        }

        assert!(store.queue.close() && store.queue.is_closed(), "the leadership was not released");
    });
}

#[test]
fn every_batch_is_committed_once_and_is_visible_when_it_returns() {
    in_every_order([
        |store| assert!(store.write("a").is_ok()),
        |store| assert!(store.write("b").is_ok()),
        |store| assert!(store.write("c").is_ok()),
    ]);
}

/// The leader hands the turn to each follower's thread, and takes the batch back.
#[test]
fn a_borrowing_transaction_runs_once_on_its_own_thread() {
    in_every_order([
        |store| assert!(store.write("a").is_ok()),
        |store| assert!(store.transact("b").is_ok()),
        |store| assert!(store.transact("c").is_ok()),
    ]);
}

#[test]
fn a_failed_commit_fails_only_its_own_group() {
    in_every_order([
        |store| assert!(store.write(REFUSED).is_err()),
        |store| _ = store.write("b"),
        |store| _ = store.transact("c"),
    ]);
}

#[test]
fn a_panicking_leader_passes_the_leadership_on() {
    in_every_order([
        |store| _ = store.write("a"),
        |store| assert!(store.write(PANICS).is_err()),
        |store| _ = store.write("c"),
    ]);
}

/// The third thread is the commit worker, which takes one step at an arbitrary moment.
#[test]
fn waiting_for_submitted_requests_returns_after_their_commit() {
    in_every_order([
        |store| {
            store.submit("a");
            store.submit("b");
            store.queue.wait_for_submitted(store);
            assert!(store.seqno_of("a").is_some() && store.seqno_of("a") < store.seqno_of("b"));
        },
        |store| assert!(store.transact("c").is_ok()),
        |store| _ = store.queue.lead_for_submitted(store),
    ]);
}
