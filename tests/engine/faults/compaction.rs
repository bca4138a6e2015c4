//! Every file system call of a compaction fails once, and then permanently, in every possible way.

use std::collections::{BTreeMap, BTreeSet};

use super::*;
use crate::stores::history::{Content, TINY, Thresholds, live_tables, table_files};
use crate::support::by_tier;

const TREE: Thresholds = Thresholds { memtable_size: 1 << 20, table_size: 1500, ..TINY };

/// Returns the disk of a killed store with overlapping SSTables in L0 and some in lower levels.
fn killed_store() -> SimVfs {
    let (sim, runtime) = (SimVfs::new(), InlineRuntime::new(1));
    let db = TREE.on(sim.clone(), &runtime).open(DIR).expect("a store");
    for round in 0..6u8 {
        let mut batch = WriteBatch::new();
        for key in (round * 5)..(round * 5 + 15) {
            match key % 7 {
                3 => batch.delete([key]),
                _ => batch.put([key], [key, round].repeat(40)),
            };
        }
        db.write(batch, Durability::Buffered).expect("write");
        db.flush().expect("flush");
        if round == 1 {
            db.compact::<&[u8], _>(..).expect("compact");
        }
    }
    sim.kill()
}

/// How the compaction is started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Trigger {
    /// By a caller, who gets the error.
    Manual,
    /// By the worker itself; the next write gets the error.
    Automatic,
}

/// One run: a store on a faulty disk, about to be compacted.
struct Attempt {
    store: FaultyStore,
    content: Content,
    inputs: BTreeSet<u64>,
    what: String,
}

impl Attempt {
    fn new(killed: &SimVfs, what: String) -> Attempt {
        let sim = killed.kill();
        // A different seed from the store's first process, since file ids are random.
        let (vfs, runtime) = (FaultVfs::over_sim(sim.clone()), InlineRuntime::new(2));
        // Retain no WALs: on a full disk they would be deleted to make room, and the fault would
        // not be reported.
        let db = TREE.on(vfs.clone(), &runtime).old_logs_size(0).open(DIR).expect("open");
        // Flush one more SSTable to wake the compaction worker.
        db.put([200], "more").expect("put");
        db.flush().expect("flush");
        let content = content_of(&db);
        let inputs = live_tables(&db);
        let store = FaultyStore { sim, vfs, runtime, db };
        Attempt { store, content, inputs, what }
    }

    /// Makes the manifest's next append fail, so that the one after it starts a new manifest.
    fn break_manifest(&self) {
        let vfs = &self.store.vfs;
        vfs.add(fault(OpKind::Write, "MANIFEST", Times::Once, FaultError::Eio));
        assert!(self.compact(Trigger::Manual) && vfs.injected() == 1, "{}", self.what);
    }

    fn read(&self, when: &str) {
        assert_eq!(content_of(&self.store.db), self.content, "{}: {when}", self.what);
    }

    /// Runs a compaction and returns whether it failed. Asserts that a failure is reported exactly
    /// once.
    fn compact(&self, trigger: Trigger) -> bool {
        let (db, what) = (&self.store.db, &self.what);
        let result = match trigger {
            Trigger::Manual => db.compact::<&[u8], _>(..),
            Trigger::Automatic => {
                self.store.runtime.run_until_idle();
                let shown = db.stats().background_error.is_some();
                // After a failed compaction, this write is rejected and leaves no trace.
                let told = db.put("refused", "").map(drop);
                assert_eq!(shown, told.is_err(), "{what}");
                if told.is_ok() {
                    db.delete("refused").expect("as before");
                }
                told
            }
        };
        let Err(error) = result else { return false };
        assert!(matches!(error, Error::Io { .. }), "{what}: {error}");
        assert!(db.stats().background_errors > 0, "{what}");
        assert!(db.stats().background_error.is_none(), "{what}: told twice");
        true
    }

    /// Checks the store after a failure. It has the old tree with all its inputs or, if only work
    /// after the manifest edit failed, the new tree.
    fn check_failed(&self) {
        self.read("after the failure");
        let (live, files) = (live_tables(&self.store.db), table_files(&self.store.sim));
        assert!(live.is_subset(&files), "{}: {live:?} of {files:?}", self.what);
        if live == self.inputs {
            assert!(self.inputs.is_subset(&files), "{}", self.what);
        }
    }

    /// Once the fault is gone, the same compaction succeeds within a few attempts, without reopening.
    fn check_resumed(&self) {
        self.store.vfs.clear();
        let db = &self.store.db;
        let done = (0..4).any(|_| db.compact::<&[u8], _>(..).is_ok());
        assert!(done, "{}: it does not resume", self.what);
        self.read("resumed");
        assert!(live_tables(db).is_disjoint(&self.inputs), "{}", self.what);
        self.store.runtime.run_until_idle();
    }

    /// Checks that after a crash at this point, the store opens, holds all data, and has no
    /// orphans.
    fn check_crash_recovery(&self, when: &str) {
        let images = [
            ("a kill", self.store.sim.kill()),
            ("nothing unsynced", self.store.sim.crash(&CrashPlan::LOSE_ALL)),
            ("everything", self.store.sim.crash(&CrashPlan::KEEP_ALL)),
        ];
        for (left, image) in images {
            let what = format!("{}, {when}, {left}", self.what);
            let opened = TREE.on(image.clone(), &self.store.runtime).open(DIR);
            let db = opened.unwrap_or_else(|error| panic!("{what}: {error}"));
            let mut found = content_of(&db);
            found.remove(&b"refused"[..]);
            assert_eq!(found, self.content, "{what}");
            assert_eq!(table_files(&image), live_tables(&db), "{what}");
        }
    }
}

/// The file system calls of a compaction. (It creates a manifest and renames `CURRENT` if the old
/// manifest is long, has had a failed append, or contains a deleted key.)
const PLACES: &[(OpKind, &[&str])] = &[
    (OpKind::Create, &[".sst", "MANIFEST", "CURRENT"]),
    (OpKind::Open, &[".sst"]),
    (OpKind::Read, &[".sst"]),
    (OpKind::Write, &[".sst", "MANIFEST", "CURRENT"]),
    (OpKind::Sync, &[".sst", "MANIFEST", "CURRENT"]),
    (OpKind::SyncDir, &[""]),
    (OpKind::Remove, &[".sst", "MANIFEST"]),
    (OpKind::Rename, &[""]),
];

/// Each call of a compaction fails, once or permanently, with an I/O error, a full disk, or after
/// half the work. Reads continue and are correct, and the inputs stay. The failure is reported
/// once, to the waiting caller or the next write, and a crash loses no data. Once the fault is
/// gone, the compaction succeeds without reopening, unless it is unknown which manifest `CURRENT`
/// names.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn a_fault_anywhere_in_a_compaction_changes_nothing() {
    let killed = killed_store();
    let mut swept = SweepTotals::default();

    for &(op, paths) in PLACES {
        for path in paths {
            for times in [Times::Once, Times::Always].into_iter().skip(by_tier(1, 0)) {
                for error in [FaultError::Eio, FaultError::Enospc, FaultError::Short]
                    .into_iter()
                    .take(by_tier(1, 3))
                {
                    for (trigger, broken) in [
                        (Trigger::Manual, false),
                        (Trigger::Automatic, false),
                        (Trigger::Manual, true),
                    ]
                    .into_iter()
                    .skip(by_tier(2, 0))
                    {
                        swept.sweep(&killed, &fault(op, path, times, error), trigger, broken);
                    }
                }
            }
        }
    }

    println!("{swept:?}");
    let calls = |op, path: &str| swept.sites.get(&(op, path.to_owned())).copied().unwrap_or(0);
    assert!(calls(OpKind::Create, ".sst") >= 2 && calls(OpKind::Read, ".sst") >= 3, "{swept:?}");
    assert!(calls(OpKind::Write, ".sst") >= 2 && calls(OpKind::Sync, ".sst") >= 2, "{swept:?}");
    assert!(calls(OpKind::SyncDir, "") >= 3 && calls(OpKind::Sync, "MANIFEST") >= 1, "{swept:?}");
    assert!(calls(OpKind::Rename, "") >= 1 && calls(OpKind::Write, "CURRENT") >= 1, "{swept:?}");
    assert!(calls(OpKind::Remove, ".sst") >= 2, "{swept:?}");
    assert!(swept.failed > by_tier(10, 50) && swept.unknown > by_tier(0, 3), "{swept:?}");
}

/// The totals of a sweep.
#[derive(Debug, Default)]
struct SweepTotals {
    sites: BTreeMap<(OpKind, String), u64>,
    runs: u64,
    failed: u64,
    unknown: u64,
}

impl SweepTotals {
    /// Fails the first call of a compaction that matches the fault, then the second, and so on.
    fn sweep(&mut self, killed: &SimVfs, first: &Fault, trigger: Trigger, broken: bool) {
        for after in 0.. {
            let fault = Fault { after, ..first.clone() };
            let what = format!("{fault:?}, {trigger:?}, manifest broken: {broken}");
            let attempt = Attempt::new(killed, what);
            if broken {
                attempt.break_manifest();
            }
            let before = attempt.store.vfs.injected();
            attempt.store.vfs.add(fault);
            self.failed += u64::from(attempt.compact(trigger));
            if attempt.store.vfs.injected() == before {
                let most = self.sites.entry((first.op, first.path_contains.clone())).or_default();
                *most = after.max(*most);
                return;
            }
            self.runs += 1;
            self.check(&attempt, first.op);
        }
    }

    fn check(&mut self, attempt: &Attempt, op: OpKind) {
        if matches!(op, OpKind::Open | OpKind::Read) {
            attempt.store.vfs.clear();
        }
        attempt.check_failed();
        attempt.check_crash_recovery("after the failure");
        if matches!(attempt.store.db.sync(), Err(Error::Poisoned(_))) {
            self.unknown += 1;
            return;
        }
        attempt.check_resumed();
        attempt.check_crash_recovery("resumed");
    }
}

/// If it is unknown whether a compaction's manifest edit was written, neither its inputs nor its
/// outputs may be deleted. Either tree may be the valid one after a crash.
#[test]
fn an_edit_of_unknown_outcome_keeps_inputs_and_outputs() {
    let killed = killed_store();
    for op in [OpKind::Write, OpKind::Sync] {
        for error in [FaultError::Eio, FaultError::Enospc, FaultError::Short] {
            let attempt = Attempt::new(&killed, format!("{op:?} {error:?}"));
            let vfs = &attempt.store.vfs;
            vfs.add(fault(op, "MANIFEST", Times::Always, error));
            assert!(attempt.compact(Trigger::Manual));
            let files = table_files(&attempt.store.sim);
            assert!(attempt.inputs.is_subset(&files), "an input is gone");
            assert!(files.len() > attempt.inputs.len(), "an output is gone");
            attempt.check_failed();
            attempt.check_crash_recovery("after the edit");
            attempt.check_resumed();
            attempt.check_crash_recovery("resumed");
        }
    }
}

/// A failed compaction is not retried at once: the worker waits, longer each time, and then tries
/// again by itself, even without writes.
#[test]
fn a_failed_compaction_waits_before_it_is_tried_again() {
    let killed = killed_store();
    let attempt = Attempt::new(&killed, "waiting".to_owned());
    let (db, runtime) = (&attempt.store.db, &attempt.store.runtime);
    attempt
        .store
        .vfs
        .add(Fault { after: 1, ..fault(OpKind::Write, ".sst", Times::Always, FaultError::Enospc) });
    runtime.run_until_idle();
    assert_eq!(db.stats().background_errors, 1);
    assert!(db.put("a", "").is_err());
    attempt.store.vfs.clear();
    let errors = || db.stats().background_errors;
    db.put("a", "1").expect("put");
    runtime.run_until_idle();
    let compactions = db.stats().compactions;
    assert_eq!((errors(), compactions), (1, 0), "it was tried at once");
    runtime.sleep_us(300_000);
    runtime.run_until_idle();
    assert!(db.stats().compactions > 0, "it was not tried again");
    assert_eq!(errors(), 1);
}

/// Closing runs small compactions that are due, and here one fails. `close` reports the failure,
/// but still syncs the buffered data, which then survives a power failure.
#[test]
fn a_close_that_cannot_compact_syncs_all_the_same() {
    let Attempt { store, .. } = Attempt::new(&killed_store(), "a close".to_owned());
    let mut batch = WriteBatch::new();
    batch.put("buffered", "1");
    store.db.write(batch, Durability::Buffered).expect("write");
    store.vfs.add(fault(OpKind::Create, ".sst", Times::Always, FaultError::Eio));
    let error = store.db.close().expect_err("it is told");
    assert!(matches!(error, Error::Io { .. }), "{error}");
    assert_eq!(store.vfs.injected(), 1);
    let disk = store.sim.crash(&CrashPlan::LOSE_ALL);
    let db = TREE.on(disk, &InlineRuntime::new(3)).open(DIR).expect("open");
    assert!(!db.recovery().clean);
    assert_eq!(db.get("buffered").expect("get").as_deref(), Some(&b"1"[..]));
}
