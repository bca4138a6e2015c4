//! Tests the Raft log and the state machine against openraft's requirements, and under power
//! failures.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::io;
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, Waker};

use futures_util::StreamExt;
use openraft::storage::{IOFlushed, RaftLogStorage, RaftSnapshotBuilder, RaftStateMachine};
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::type_config::TypeConfigExt;
use openraft::type_config::alias::{EntryOf, VoteOf};
use openraft::{AsyncRuntime, EntryPayload, Membership, RaftLogReader, StorageError};
use parking_lot::Mutex;

use super::Proposal;
use super::entry::{ClusterNode, Members, RaftTypes, StoredLogId};
use super::log::RaftLog;
use super::simulation::runtime::SimRuntime;
use super::simulation::world::run_threads;
use super::state_machine::StateMachine;
use crate::runtime::inline::InlineRuntime;
use crate::runtime::wrong_clock::WrongClock;
use crate::vfs::fault::{Fault, FaultError, FaultVfs, OpKind, Times};
use crate::vfs::sim::{CrashPlan, SimVfs};
use crate::{Db, Options, WriteBatch};

struct Builder;

impl StoreBuilder<RaftTypes, RaftLog, StateMachine, Arc<Db>> for Builder {
    async fn build(&self) -> Result<(Arc<Db>, RaftLog, StateMachine), StorageError<RaftTypes>> {
        let lab = TestEnv::on(SimVfs::new());
        let log = RaftLog::open(Path::new("log"), lab.options()).expect("a log");
        let db = Arc::new(lab.options().open(Path::new(DIR)).expect("a store"));
        run_threads(&lab, &db, || 7);
        Ok((Arc::clone(&db), log, StateMachine::new(db).expect("a machine")))
    }
}

/// Runs openraft's test suite for log storage and state machines.
#[test]
fn openrafts_own_suite_passes() {
    let tested = SimRuntime::with_seed(7).block_on(Suite::test_all(Builder));
    tested.expect("everything as it should be");
}

/// A simulated disk and a deterministic runtime, both controlled by the test.
pub(super) struct TestEnv {
    pub(super) disk: SimVfs,
    pub(super) runtime: InlineRuntime,
}

const DIR: &str = "node";

impl TestEnv {
    pub(super) fn on(disk: SimVfs) -> TestEnv {
        TestEnv { disk, runtime: InlineRuntime::new(7) }
    }

    /// Returns options with small sizes, so that flushes and compactions happen soon.
    pub(super) fn options(&self) -> Options {
        let options = Options::new().memtable_size(4 << 10).log_size(1 << 10).table_size(4 << 10);
        options.vfs(Arc::new(self.disk.clone())).runtime(Arc::new(self.runtime.clone()))
    }

    fn log(&self) -> RaftLog {
        RaftLog::open(Path::new(DIR), self.options()).expect("a log")
    }

    fn machine(&self) -> StateMachine {
        let db = self.options().open(Path::new(DIR)).expect("a store");
        StateMachine::new(Arc::new(db)).expect("a machine")
    }

    /// Runs a future to completion, stepping the engine's background jobs while it is pending.
    fn block_on<T>(&self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        loop {
            if let Poll::Ready(end) = work.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
                return end;
            }
            self.runtime.run_until_idle();
        }
    }

    /// Simulates every kind of crash at every change of the disk, and calls `check` on each
    /// resulting disk.
    fn check_every_crash(&self, check: impl Fn(&TestEnv) + Send + 'static) {
        // Skip repeated disk states, but track kills and power losses separately. After a kill some
        // data is still unsynced, so the state differs from that after a power loss even if the
        // bytes are equal.
        let mut last = [None; 2];
        self.disk.set_observer(Box::new(move |op, disk| {
            let plans = CrashPlan::all(op).map(|plan| (0, disk.crash(&plan)));
            for (way, image) in plans.chain([(1, disk.kill())]) {
                let hash = image.image_hash_but("LOCK");
                if last[way].replace(hash) != Some(hash) {
                    check(&TestEnv::on(image));
                }
            }
        }));
    }
}

fn entry(term: u64, index: u64, size: usize) -> EntryOf<RaftTypes> {
    let mut batch = WriteBatch::new();
    batch.put(format!("tide{}", index % 7), vec![b'x'; size]);
    let proposal = Proposal { after: None, batch: Arc::new(batch) };
    let log_id = StoredLogId { term, leader: 1, index }.id();
    openraft::Entry { log_id, payload: EntryPayload::Normal(proposal) }
}

/// The entries and the vote that were reported to Raft as durable.
#[derive(Clone, Debug, Default)]
struct Acknowledged {
    terms: BTreeMap<u64, u64>,
    vote: u64,
}

/// After a crash at any change of the disk, everything reported as durable is present, and the log
/// has no gaps.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn acknowledged_log_writes_survive_a_power_loss() {
    let lab = TestEnv::on(SimVfs::new());
    let acknowledged = Arc::new(Mutex::new(Acknowledged::default()));
    let expected = Arc::clone(&acknowledged);
    lab.check_every_crash(move |left| {
        let expected = expected.lock().clone();
        let mut log = left.log();
        let vote =
            left.block_on(log.read_vote()).expect("a vote").map_or(0, |vote| vote.leader_id.term);
        assert!(vote >= expected.vote, "{vote} {expected:?}");

        let entries = left.block_on(log.try_get_log_entries(..)).expect("no gap");
        let terms: BTreeMap<_, _> =
            entries.iter().map(|it| (it.log_id.index, it.log_id.leader_id.term)).collect();
        assert!(
            terms.values().is_sorted(),
            "entries that were taken back are there again: {terms:?}"
        );
        for (index, term) in &expected.terms {
            assert_eq!(terms.get(index), Some(term), "{index}: {terms:?} {expected:?}");
        }

        // Raft relies on the entries that it has read, so they must also survive the next power
        // failure.
        let again = TestEnv::on(left.disk.crash(&CrashPlan::LOSE_ALL));
        let mut log = again.log();
        assert_eq!(again.block_on(log.try_get_log_entries(..)).expect("no gap"), entries);
        let vote_again =
            again.block_on(log.read_vote()).expect("a vote").map_or(0, |it| it.leader_id.term);
        assert_eq!(vote_again, vote);
    });

    let append = |log: &mut RaftLog, term: u64, indexes: std::ops::Range<u64>| {
        let (sender, receiver) = RaftTypes::oneshot();
        let entries: Vec<_> = indexes.clone().map(|index| entry(term, index, 300)).collect();
        lab.block_on(log.append(entries, IOFlushed::signal(sender))).expect("taken");
        let written: io::Result<()> = lab.block_on(receiver).expect("told");
        written.expect("written");
        acknowledged.lock().terms.extend(indexes.map(|index| (index, term)));
    };
    let vote = |log: &mut RaftLog, term: u64| {
        lab.block_on(log.save_vote(&VoteOf::<RaftTypes>::new(term, 1))).expect("a vote");
        acknowledged.lock().vote = term;
    };

    let mut log = lab.log();
    vote(&mut log, 1);
    append(&mut log, 1, 0..6);
    append(&mut log, 1, 6..12);

    // The leader of a new term replaces the last three entries.
    acknowledged.lock().terms.split_off(&9);
    lab.block_on(log.truncate_after(Some(StoredLogId { term: 1, leader: 1, index: 8 }.id())))
        .expect("cut");
    vote(&mut log, 2);
    append(&mut log, 2, 9..10);
    append(&mut log, 2, 10..14);

    let upto = StoredLogId { term: 1, leader: 1, index: 5 };
    acknowledged.lock().terms.retain(|index, _| *index > upto.index);
    lab.block_on(log.purge(upto.id())).expect("purged");
    append(&mut log, 2, 14..20);

    drop(log);
    let mut log = lab.log();
    append(&mut log, 2, 20..30);
    lab.disk.clear_observer();

    let left = lab.block_on(log.get_log_state()).expect("a state");
    assert_eq!(left.last_purged_log_id, Some(upto.id()));
    assert_eq!(left.last_log_id.map(|last| last.index), Some(29));
}

/// Fails each disk call in turn, once, and checks that nothing is written after the failed write.
#[test]
fn a_failed_write_leaves_no_hole_in_the_log() {
    let mut refusals = 0;
    let kinds = [OpKind::Create, OpKind::Write, OpKind::Allocate, OpKind::Sync, OpKind::Rename];
    for (op, after) in kinds.into_iter().flat_map(|op| (0..25).map(move |after| (op, after))) {
        let lab = TestEnv::on(SimVfs::new());
        let faults = FaultVfs::over_sim(lab.disk.clone());
        let options = lab.options().vfs(Arc::new(faults.clone()));
        let mut log = RaftLog::open(Path::new(DIR), options).expect("a log");
        faults.add(Fault {
            op,
            path_contains: String::new(),
            after,
            times: Times::Once,
            error: FaultError::Enospc,
        });

        let mut receivers = Vec::new();
        for from in (0..60).step_by(2) {
            let (sender, receiver) = RaftTypes::oneshot();
            let entries = [entry(1, from, 300), entry(1, from + 1, 300)];
            // Raft continues before the write is durable.
            if lab.block_on(log.append(entries, IOFlushed::signal(sender))).is_ok() {
                receivers.push(receiver);
            }
            if from % 6 == 4 {
                lab.runtime.run_until_idle();
            }
        }

        let written: Vec<bool> = receivers
            .into_iter()
            .map(|receiver| lab.block_on(receiver).expect("told").is_ok())
            .collect();
        assert!(
            written.is_sorted_by(|before, after| before >= after),
            "{op:?} {after} {written:?}"
        );
        let count = written.iter().filter(|is_written| **is_written).count();
        refusals += usize::from(count < 30);

        drop(log);
        let left = TestEnv::on(lab.disk.crash(&CrashPlan::LOSE_ALL));
        let entries = left.block_on(left.log().try_get_log_entries(..)).expect("no gap");
        assert!(entries.len() >= 2 * count, "{op:?} {after}: {} of {count} pairs", entries.len());
        assert!((0..).zip(&entries).all(|(index, entry)| entry.log_id.index == index));
    }
    assert!(refusals > 20, "{refusals} refusals");
}

#[test]
fn the_log_stays_writable_when_the_clock_goes_back() {
    let lab = TestEnv::on(SimVfs::new());
    // The wall clock goes back by an hour with each reading.
    let behind_ms = AtomicU64::new(0);
    let distort = move |now_ms| now_ms - behind_ms.fetch_add(3_600_000, Ordering::Relaxed);
    let clock = Arc::new(WrongClock { runtime: lab.runtime.clone(), distort });

    let mut log = RaftLog::open(Path::new(DIR), lab.options().runtime(clock)).expect("a log");
    for index in 0..100 {
        let (sender, receiver) = RaftTypes::oneshot();
        lab.block_on(log.append([entry(1, index, 300)], IOFlushed::signal(sender))).expect("taken");
        let written: io::Result<()> = lab.block_on(receiver).expect("a result");
        written.expect("written");
    }
}

/// A store must not be ahead of its log: entries are applied only once they are durable.
#[test]
fn nothing_is_applied_that_is_not_durable() {
    let lab = TestEnv::on(SimVfs::new());
    let mut log = lab.log();
    lab.block_on(log.append([entry(1, 0, 10)], IOFlushed::noop())).expect("taken");
    assert_eq!(lab.block_on(log.try_get_log_entries(..)).expect("readable at once").len(), 1);
    let mut entries = pin!(lab.block_on(log.entries_stream(..)));
    let mut next = pin!(entries.next());
    let is_ready = next.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_ready();
    assert!(!is_ready);
    assert_eq!(lab.block_on(next).expect("an entry").expect("read").log_id.index, 0);
}

/// openraft collects the whole stream, so the stream must not hold the batches.
#[test]
fn a_backlog_is_applied_without_being_loaded_at_once() {
    let log_lab = TestEnv::on(SimVfs::new());
    let mut log = log_lab.log().without_streamed_batches();
    let entries = (0..3).map(|index| entry(1, index, 100));
    log_lab.block_on(log.append(entries, IOFlushed::noop())).expect("taken");
    let stream = log_lab.block_on(log.entries_stream(..));
    let backlog: Vec<_> = log_lab.block_on(stream.map(Result::unwrap).collect());
    assert!(backlog.iter().all(|entry| entry.payload == EntryPayload::Blank));

    let lab = TestEnv::on(SimVfs::new());
    let db = Arc::new(lab.options().open(DIR).expect("a store"));
    let mut machine = StateMachine::recover(db, &log).expect("a machine");
    apply(&lab, &mut machine, backlog);
    assert_eq!(machine.store().prefix("tide").count(), 3);
}

fn apply(lab: &TestEnv, machine: &mut StateMachine, entries: Vec<EntryOf<RaftTypes>>) {
    let entries = futures_util::stream::iter(entries.into_iter().map(|entry| Ok((entry, None))));
    lab.block_on(machine.apply(entries)).expect("applied");
}

/// Returns all pairs of the store, including those in the system keyspace.
fn pairs(db: &Db) -> BTreeMap<Vec<u8>, Vec<u8>> {
    db.everything()
        .map(|pair| pair.map(|(key, value)| (key, value.to_vec())).expect("a pair"))
        .collect()
}

/// Installing a snapshot from another node is atomic.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_loss_of_power_leaves_the_store_before_a_snapshot_or_after_it() {
    let ours = TestEnv::on(SimVfs::new());
    let theirs = TestEnv::on(SimVfs::new());
    let mut behind = ours.machine();
    let mut ahead = theirs.machine();
    apply(&ours, &mut behind, (0..9).map(|index| entry(1, index, 200)).collect());
    apply(
        &theirs,
        &mut ahead,
        (0..40).map(|index| entry(1, index, 100 + index as usize)).collect(),
    );
    let mut more = WriteBatch::new();
    more.delete("tide3").put("wave", "high");
    let proposal = Proposal { after: Some(39), batch: Arc::new(more) };
    let log_id = StoredLogId { term: 1, leader: 1, index: 40 }.id();
    apply(
        &theirs,
        &mut ahead,
        vec![openraft::Entry { log_id, payload: EntryPayload::Normal(proposal) }],
    );

    let snapshot = theirs.block_on(ahead.build_snapshot()).expect("a snapshot");
    let old = pairs(behind.store());
    let new = pairs(ahead.store());
    behind.store().sync().expect("synced");

    // The test counts the crashes that leave the old contents, and those that leave the new contents.
    let counts = Arc::new(Mutex::new((0, 0)));
    let seen = Arc::clone(&counts);
    let wanted = new.clone();
    ours.check_every_crash(move |left| {
        let found = pairs(left.machine().store());
        assert!(found == old || found == wanted, "{} pairs", found.len());
        let (before, after) = &mut *seen.lock();
        if found == old { *before += 1 } else { *after += 1 }
    });
    ours.block_on(behind.install_snapshot(&snapshot.meta, snapshot.snapshot)).expect("installed");
    ours.disk.clear_observer();

    assert_eq!(pairs(behind.store()), new);
    let (before, after) = *counts.lock();
    assert!(before > 10 && after > 0, "{before} {after}");
    let (applied, _) = ours.block_on(behind.applied_state()).expect("a state");
    assert_eq!(applied, snapshot.meta.last_log_id);
}

/// No node applies a proposal that was evaluated against an older state.
#[test]
fn a_proposal_that_was_overtaken_is_not_applied() {
    let lab = TestEnv::on(SimVfs::new());
    let mut machine = lab.machine();
    let proposal = |after, index, value: &str| {
        let mut batch = WriteBatch::new();
        batch.put("tide", value);
        let payload = EntryPayload::Normal(Proposal { after, batch: Arc::new(batch) });
        openraft::Entry { log_id: StoredLogId { term: 1, leader: 1, index }.id(), payload }
    };
    let tide =
        |machine: &StateMachine| machine.store().get("tide").expect("a read").expect("a value");

    apply(&lab, &mut machine, vec![proposal(Some(0), 1, "low"), proposal(Some(0), 2, "high")]);
    assert_eq!(&tide(&machine)[..], b"low");
    drop(machine);

    // The index of the last applied proposal survives a restart.
    let mut machine = lab.machine();
    apply(&lab, &mut machine, vec![proposal(Some(0), 3, "wrong"), proposal(Some(1), 4, "ebb")]);
    assert_eq!(&tide(&machine)[..], b"ebb");
}

/// A snapshot was installed, but a power failure undid the corresponding truncation of the Raft
/// log.
#[test]
fn the_log_is_discarded_if_the_store_is_ahead() {
    for (term, last) in [(2, 4), (1, 5)] {
        let lab = TestEnv::on(SimVfs::new());
        let store = TestEnv::on(SimVfs::new());
        let mut log = lab.log();
        let (sender, receiver) = RaftTypes::oneshot();
        let entries: Vec<_> = (0..6).map(|index| entry(1, index, 10)).collect();
        lab.block_on(log.append(entries, IOFlushed::signal(sender))).expect("taken");
        let written: io::Result<()> = lab.block_on(receiver).expect("told");
        written.expect("written");

        let db = Arc::new(store.options().open(Path::new(DIR)).expect("a store"));
        let applied = StoredLogId { term, leader: 1, index: 4 };
        StateMachine::bootstrap(&db, &Members::default(), applied).expect("applied");
        StateMachine::recover(db, &log).expect("a machine");

        let left = lab.block_on(log.get_log_state()).expect("a state");
        assert_eq!(left.last_log_id, Some(StoredLogId { term, leader: 1, index: last }.id()));
        assert_eq!(left.last_purged_log_id, (term == 2).then(|| applied.id()));
    }
}

#[test]
fn a_server_is_a_voter_only_if_it_is_in_both_joint_configs() {
    let before = BTreeSet::from([1, 2]);
    let after = BTreeSet::from([1, 2, 3]);
    let all: BTreeMap<u64, _> = after.iter().map(|it| (*it, ClusterNode::default())).collect();
    let members = |voters| Members::of(None, &Membership::new(voters, all.clone()).expect("some"));
    // During the change, a majority of the previous voters is needed as well.
    let changing = members(vec![before, after.clone()]);
    assert_eq!([1, 2, 3].map(|it| changing.is_voter(it)), [true, true, false]);
    assert!(members(vec![after]).is_voter(3));
}
