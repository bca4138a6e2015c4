//! Injects a fault into every file system call of a history.
//!
//! Each call fails once or permanently: with an I/O error, with a full disk, or after doing half
//! its work. A failed fsync drops the dirty pages. The test checks that:
//! - the failing operation returns an error, and no write is wrongly acknowledged;
//! - a failed append or fsync poisons the handle, and only that batch has an unknown outcome;
//! - after a subsequent kill or power failure, the store opens and holds all guaranteed data.

use super::artifact::{Artifact, FaultScenario};
use super::damage::{is_wal, used_len};
use super::power::{self, PowerCounts};
use crate::format::header::HEADER_SIZE;
use crate::lab::model::counts::counts;
use crate::lab::model::history::{HistoryStep, KeyChange, TestCase};
use crate::lab::model::oracle::{
    Oracle, Violation, catch_panic, ensure, get_past_errors, scan_to_error,
};
use crate::lab::model::rng::SeededRng;
use crate::lab::model::runner::{DIR, StoreFiles, compact, durability, store_files, write_batch};
use crate::runtime::inline::InlineRuntime;
use crate::vfs::fault::{Fault, FaultError, FaultVfs, OpKind, Times};
use crate::vfs::sim::{CrashPlan, SimVfs};
use crate::{Db, Durability, Error, Result, Snapshot, WriteBatch};

/// Where to inject faults. Each entry is a kind of file system call, and a substring of the path.
pub const PLACES: &[(OpKind, &str)] = &[
    (OpKind::Create, ".wal"),
    (OpKind::Create, ".sst"),
    (OpKind::Create, "MANIFEST"),
    (OpKind::Create, "CURRENT"),
    (OpKind::Open, ""),
    (OpKind::Read, ".wal"),
    (OpKind::Read, ".sst"),
    (OpKind::Read, "MANIFEST"),
    (OpKind::Read, "CURRENT"),
    (OpKind::Write, ".wal"),
    (OpKind::Write, ".sst"),
    (OpKind::Write, "MANIFEST"),
    (OpKind::Write, "CURRENT"),
    (OpKind::Allocate, ".wal"),
    (OpKind::Sync, ".wal"),
    (OpKind::Sync, ".sst"),
    (OpKind::Sync, "MANIFEST"),
    (OpKind::Sync, "CURRENT"),
    (OpKind::SyncDir, ""),
    (OpKind::Rename, ""),
    (OpKind::Link, ""),
    (OpKind::Remove, ""),
    (OpKind::List, ""),
    (OpKind::Lock, ""),
];

/// Every combination of how often a call fails and with which error.
pub const WAYS: [(Times, FaultError); 6] = [
    (Times::Once, FaultError::Eio),
    (Times::Once, FaultError::Enospc),
    (Times::Once, FaultError::Short),
    (Times::Always, FaultError::Eio),
    (Times::Always, FaultError::Enospc),
    (Times::Always, FaultError::Short),
];

counts! {
    /// The totals of a sweep.
    FaultCounts {
        /// Runs with a failed call.
        runs: u64,
        /// Failed calls.
        injected: u64,
        /// Errors that the store returned.
        told: u64,
        /// Runs with a poisoned handle.
        poisoned: u64,
        /// Runs with a batch of unknown outcome.
        unknown: u64,
        /// Runs in which the store returned no error, because the fault lost no data.
        silent: u64,
        /// Runs in which the fault left no trace: the store returned no error, and every reopen
        /// found it cleanly closed.
        #[serde(skip)]
        unnoticed: u64,
    }
}

/// Runs the history once for each file system call that matches, and injects the fault into that
/// call.
///
/// # Errors
/// The first violation.
pub fn sweep(
    setup: &TestCase,
    (op, path): (OpKind, &str),
    (times, error): (Times, FaultError),
) -> Result<FaultCounts, Box<Artifact>> {
    let mut all = FaultCounts::default();
    for after in 0.. {
        let fault = Fault { op, path_contains: path.to_owned(), after, times, error };
        match catch_panic(|| run(setup, &fault), |broken| broken) {
            Ok(counts) if counts.injected == 0 => break,
            Ok(counts) => all += counts,
            Err(broken) => return Err(FaultScenario::Faults { fault }.failed(setup, broken)),
        }
    }
    Ok(all)
}

/// Runs a history with one fault. Checks every result, and the store after a final crash.
///
/// # Errors
/// The first violation.
pub fn run(setup: &TestCase, fault: &Fault) -> Result<FaultCounts, Violation> {
    let mut run = FaultyRun { disables_wal_retention: true, ..FaultyRun::new(setup) };
    run.vfs.add(fault.clone());
    run.run_history()?;

    let mut counts = run.counts;
    counts.injected = run.vfs.injected();
    if counts.injected > 0 {
        counts.runs = 1;
        counts.unknown = u64::from(run.oracle.issued() > run.oracle.acknowledged());
        counts.silent = u64::from(counts.told == 0);
        counts.unnoticed = u64::from(counts.told == 0 && !run.was_unclean);
        counts.poisoned = counts.poisoned.min(1);
        let is_hidden = counts.unnoticed > 0 && must_be_reported(fault);
        ensure(!is_hidden, "an error", "no error despite a fault in the WAL")?;
    }

    run.check_after_crashes([CrashPlan::LOSE_ALL])?;
    Ok(counts)
}

/// Runs a history with random faults, several at a time. Returns how many errors were reported.
///
/// # Errors
/// The first violation.
pub fn run_at_random(setup: &TestCase) -> Result<u64, Violation> {
    let mut run = FaultyRun::new(setup);
    let mut rng = SeededRng::new(setup.seed, 0xabcd);
    run.open()?;
    for step in &setup.steps {
        if rng.below(8) == 0 {
            let (op, path) = rng.one_of(PLACES);
            let (times, error) = rng.one_of(&WAYS);
            let after = rng.below(4);
            run.vfs.add(Fault { op, path_contains: path.to_owned(), after, times, error });
        }
        if rng.below(6) == 0 {
            run.vfs.clear();
        }
        if run.db.is_none() && !run.open()? {
            run.vfs.clear();
            continue;
        }
        run.step(step)?;
    }
    run.check_after_crashes(CrashPlan::all(setup.seed).step_by(5))?;
    Ok(run.counts.told)
}

/// Whether the store must report a fault. Failed writes and fsyncs of the WAL must be reported. The
/// exception is a write that fails on a full disk: it may be only a sync mark (a frame that records
/// the synced offset), and then no data is lost.
fn must_be_reported(fault: &Fault) -> bool {
    let is_refusal = fault.op == OpKind::Write && fault.error == FaultError::Enospc;
    let is_lost = matches!(fault.op, OpKind::Write | OpKind::Sync) && !is_refusal;
    fault.path_contains == ".wal" && is_lost
}

struct FaultyRun<'s> {
    setup: &'s TestCase,
    sim: SimVfs,
    vfs: FaultVfs,
    runtime: InlineRuntime,
    oracle: Oracle,
    db: Option<Db>,
    snapshots: Vec<(Snapshot, usize)>,
    checkpoints: u64,
    counts: FaultCounts,
    /// The content of the WAL files when the current handle was opened.
    wals: StoreFiles,
    /// Whether the next open must report an unclean shutdown, because the previous handle had a
    /// failure.
    expects_unclean: bool,
    was_unclean: bool,
    /// Disables WAL retention. Otherwise the store could silently recover from a full disk by
    /// deleting retained WALs.
    disables_wal_retention: bool,
}

impl<'s> FaultyRun<'s> {
    fn new(setup: &'s TestCase) -> FaultyRun<'s> {
        let sim = SimVfs::new();
        let vfs = FaultVfs::over_sim(sim.clone());
        FaultyRun {
            setup,
            sim,
            vfs,
            runtime: InlineRuntime::new(setup.seed),
            oracle: Oracle::default(),
            db: None,
            snapshots: Vec::new(),
            checkpoints: 0,
            counts: FaultCounts::default(),
            wals: StoreFiles::new(),
            expects_unclean: false,
            was_unclean: false,
            disables_wal_retention: false,
        }
    }

    /// Runs the history. Stops early if the store cannot be opened.
    fn run_history(&mut self) -> Result<(), Violation> {
        for step in self.setup.steps.iter().chain([&HistoryStep::Reopen]) {
            if self.db.is_none() && !self.open()? {
                return Ok(());
            }
            self.step(step)?;
        }
        self.snapshots.clear();
        self.db = None;
        Ok(())
    }

    /// Opens the store and records its state; false if it cannot be opened.
    fn open(&mut self) -> Result<bool, Violation> {
        let mut options = self
            .setup
            .shape
            .on(self.vfs.clone(), &self.runtime)
            .bottom_compression(self.setup.bottom_compressions()[0]);
        if self.disables_wal_retention {
            options = options.old_logs_size(0);
        }
        let db = match options.open(DIR) {
            Ok(db) => db,
            Err(error) => {
                self.expect_io_error(&error)?;
                return Ok(false);
            }
        };

        let is_clean = db.recovery().clean;
        if !is_clean {
            self.was_unclean = true;
        }
        let found = "a clean shutdown recorded after a failure";
        ensure(!(self.expects_unclean && is_clean), "an unclean shutdown", found)?;
        self.expects_unclean = false;
        self.wals = self.wals();

        let recovered_seqno = db.recovery().last_seqno.0;
        let oracle = &mut self.oracle;
        let acknowledged = oracle.acknowledged();
        let Some(batches) =
            (acknowledged..=oracle.issued()).find(|&it| oracle.ops(it) == recovered_seqno)
        else {
            let due = oracle.ops(acknowledged);
            return Err(Violation::new(
                format!("at least {due} operations"),
                format!("{recovered_seqno}"),
            ));
        };
        oracle.keep_first(batches);
        if !is_clean {
            oracle.all_durable();
        }
        self.db = Some(db);
        Ok(true)
    }

    fn db(&self) -> Result<&Db, Violation> {
        self.db.as_ref().ok_or_else(|| Violation::new("an open store", "none"))
    }

    fn step(&mut self, step: &HistoryStep) -> Result<(), Violation> {
        match step {
            HistoryStep::Write { changes, sync } => self.write(changes, *sync)?,
            // Ingests have a separate fault test, so write a plain batch here.
            HistoryStep::Ingest { changes, .. } => self.write(changes, /* sync */ true)?,
            HistoryStep::Sync => self.check_durable_call(self.db()?.sync())?,
            HistoryStep::Flush => self.check_durable_call(self.db()?.flush())?,
            HistoryStep::Compact { from, to } => {
                self.check_durable_call(compact(self.db()?, from, to))?
            }
            HistoryStep::CompactStep | HistoryStep::CompactLevel { .. } => {
                self.may_fail(crate::lab::model::runner::run_single_job(self.db()?, step))?;
            }
            HistoryStep::WaitForCompactions => self.may_fail(self.db()?.wait_for_compactions())?,
            HistoryStep::Background => self.runtime.run_until_idle(),
            HistoryStep::BackgroundStep { worker } => {
                self.runtime.step_one(usize::from(*worker));
            }
            HistoryStep::Snapshot => {
                self.snapshots.push((self.db()?.snapshot(), self.oracle.acknowledged()));
            }
            HistoryStep::Release if !self.snapshots.is_empty() => {
                let (snapshot, batches) = self.snapshots.remove(0);
                self.read_snapshot(&snapshot, batches)?;
            }
            HistoryStep::Release | HistoryStep::Iterate | HistoryStep::Refresh => self.read()?,
            // These steps occur only in mixed histories.
            HistoryStep::Inspect | HistoryStep::Settle { .. } | HistoryStep::Together { .. } => {}
            HistoryStep::Reopen => self.close()?,
            HistoryStep::Drop | HistoryStep::Kill => {
                self.read()?;
                self.snapshots.clear();
                let failed = self.is_poisoned()? || self.has_failed_job()?;
                self.expects_unclean = failed && self.has_written();
                self.db = None;
            }
            HistoryStep::Checkpoint => {
                self.checkpoints += 1;
                let dir = format!("/beach/copy{}", self.checkpoints);
                self.may_fail(self.db()?.checkpoint(&dir).map(drop))?;
            }
        }
        Ok(())
    }

    /// Whether the handle is poisoned. Tests this with an empty write, which touches no file.
    fn is_poisoned(&self) -> Result<bool, Violation> {
        let nothing = self.db()?.write(WriteBatch::new(), Durability::Buffered);
        Ok(matches!(nothing, Err(Error::Poisoned(_))))
    }

    /// Whether the current handle changed any WAL. If it did not, the WAL still records the
    /// previous handle's clean close.
    fn has_written(&self) -> bool {
        self.wals() != self.wals
    }

    /// Returns the WALs without their trailing zeros, because growing a WAL does not change its
    /// meaning. Omits WALs that have only a header.
    fn wals(&self) -> StoreFiles {
        let mut files = store_files(&self.sim);
        files.retain(|path, _| path.starts_with(DIR) && is_wal(path));
        for bytes in files.values_mut() {
            bytes.truncate(used_len(bytes));
        }
        files.retain(|_, bytes| bytes.len() > HEADER_SIZE);
        files
    }

    /// Whether a background job has failed. That also makes the next open run a full recovery.
    fn has_failed_job(&self) -> Result<bool, Violation> {
        Ok(self.db()?.has_failed_job())
    }

    fn write(&mut self, changes: &[KeyChange], sync: bool) -> Result<(), Violation> {
        if changes.is_empty() {
            return Ok(());
        }
        let was_poisoned = self.is_poisoned()?;
        // After a batch of unknown outcome, the handle must reject all writes, so do not add this
        // batch to the oracle.
        let batch = if was_poisoned {
            let mut refused = WriteBatch::new();
            refused.put("~refused", "1");
            refused
        } else {
            write_batch(self.oracle.issue(changes))
        };

        match self.db()?.write(batch, durability(sync)) {
            Ok(_) if was_poisoned => Err(Violation::new(
                "a poisoned handle to reject the write",
                "a write that was acknowledged after a failure",
            )),
            Ok(seqno) => self.oracle.acknowledge_at(seqno, sync),
            Err(error) if was_poisoned => self.may_fail(Err(error)),
            Err(error) => {
                self.expect_io_error(&error)?;
                if self.is_poisoned()? {
                    self.counts.poisoned += 1;
                } else {
                    self.oracle.withdraw();
                }
                Ok(())
            }
        }
    }

    /// Checks the result of a call that, on success, makes all acknowledged writes durable.
    fn check_durable_call(&mut self, result: Result<()>) -> Result<(), Violation> {
        if result.is_ok() {
            self.oracle.all_durable();
        }
        self.may_fail(result)
    }

    fn close(&mut self) -> Result<(), Violation> {
        self.read()?;
        for (snapshot, batches) in std::mem::take(&mut self.snapshots) {
            self.read_snapshot(&snapshot, batches)?;
        }
        let has_failed_job = self.has_failed_job()?;
        let Some(db) = self.db.take() else { return Ok(()) };
        let result = db.close();
        self.expects_unclean = (result.is_err() || has_failed_job) && self.has_written();
        self.check_durable_call(result)
    }

    fn read(&mut self) -> Result<(), Violation> {
        self.read_snapshot(&self.db()?.snapshot(), self.oracle.acknowledged())
    }

    /// Reads a snapshot with gets and a scan. Each read must be correct or return an I/O error.
    fn read_snapshot(&mut self, snapshot: &Snapshot, batches: usize) -> Result<(), Violation> {
        let expected = self.oracle.content(batches);
        let mut failures = get_past_errors(snapshot, expected.keys(), &expected)?;
        failures.extend(scan_to_error(snapshot.everything(), expected.iter(), "a scan")?);
        for error in &failures {
            self.expect_io_error(error)?;
        }
        Ok(())
    }

    /// Counts a reported error, and checks that it is an I/O error.
    fn expect_io_error(&mut self, error: &Error) -> Result<(), Violation> {
        self.counts.told += 1;
        ensure(matches!(error, Error::Io { .. }), "an I/O error", error)
    }

    /// Checks that the result is success, an I/O error, or `Poisoned` after an injected fault.
    fn may_fail(&mut self, result: Result<()>) -> Result<(), Violation> {
        match result {
            Ok(()) => {}
            Err(Error::Poisoned(_)) if self.vfs.injected() > 0 => self.counts.told += 1,
            Err(error) => self.expect_io_error(&error)?,
        }
        Ok(())
    }

    /// Simulates a kill and each power failure in `plans`. Checks that the store then opens and
    /// holds all guaranteed data.
    fn check_after_crashes(
        &mut self,
        plans: impl IntoIterator<Item = CrashPlan>,
    ) -> Result<(), Violation> {
        let killed = self.sim.kill();
        let lost: Vec<SimVfs> = plans.into_iter().map(|plan| self.sim.crash(&plan)).collect();
        self.snapshots.clear();
        self.db = None;
        self.vfs.clear();

        let oracle = &self.oracle;
        let check = |left: &SimVfs, floor| {
            power::check_image(self.setup, left, oracle, floor, &mut PowerCounts::default())
        };
        check(&killed, oracle.acknowledged())?;
        for image in &lost {
            check(image, oracle.durable())?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::support::by_tier;

    /// In this history, one of the failed opens belongs to a warm-up of the block cache.
    #[test]
    fn a_failed_warm_up_needs_no_recovery() {
        if let Err(violation) = sweep(&TestCase::seeded(72), (OpKind::Open, ""), WAYS[0]) {
            panic!("{violation:#?}");
        }
    }

    /// Injects every kind of fault at every location in a few histories. Errors, poisoned handles
    /// and unknown outcomes must all occur.
    #[test]
    fn injected_faults_are_handled_correctly() {
        let mut all = FaultCounts::default();
        for seed in 0..by_tier(1, 2) {
            let setup = TestCase::seeded(seed);
            for place in PLACES {
                for way in WAYS.into_iter().take(by_tier(1, WAYS.len())) {
                    match sweep(&setup, *place, way) {
                        Ok(counts) => all += counts,
                        Err(violation) => panic!("{violation:#?}\n{}", violation.to_json()),
                    }
                }
            }
        }

        println!("{all:?}");
        assert!(
            all.runs > by_tier(20, 200)
                && all.unknown > by_tier(0, 10)
                && all.poisoned > by_tier(0, 10),
            "{all:?}"
        );
        assert!(all.told > all.runs / 2, "{all:?}");
    }

    /// Injects random faults of every kind, several at a time, with fault-free phases. A kill must
    /// keep all acknowledged writes, and a power failure all durable writes. Both must leave a
    /// prefix of the history.
    #[test]
    fn random_faults_in_random_histories_lose_nothing() {
        let seeds = std::env::var("BEACH_FAULT_SEEDS").ok().and_then(|n| n.parse().ok());
        let count = seeds.unwrap_or(by_tier(6, 400));
        let mut errors = 0;
        for seed in 0..count {
            // Concatenate two histories, so that there are enough steps for several faults.
            let mut setup = TestCase::seeded(seed);
            setup.steps.extend(TestCase::seeded(seed + count).steps);
            errors += run_at_random(&setup).unwrap_or_else(|broken| panic!("{seed}: {broken:?}"));
        }
        assert!(errors > count / 2, "{errors} errors");
    }
}
