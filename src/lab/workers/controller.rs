//! The controller of a kill test: starts and kills workers, and checks the store that each kill
//! leaves.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde::Serialize;
use serde_json::{Value, json};

use super::expected_state::ExpectedState;
use super::failpoints::FAILPOINTS;
use super::protocol::{AckedOp, WorkOrder, WorkerReport};
use super::store_origin::{self, StoreOrigin};
use super::test_dir::{CHECKPOINT_SLOTS, TestDir, tiny_options};
use super::worker_process::WorkerProcess;
use super::workload::{MAINTENANCE_STREAM, StreamKind, Streams, WRITERS};
use crate::lab::evidence::{Evidence, Replay, Verdict};
use crate::lab::model::oracle::{Violation, ensure, expect_ok};
use crate::lab::model::rng::SeededRng;
use crate::lab::model::tool_checks;
use crate::runtime::Runtime;
use crate::sys::processes::was_killed;
use crate::vfs::os::OsVfs;
use crate::vfs::{self, Lock};
use crate::{Db, Error, Result};

/// The time limit for a worker to open the store and acknowledge its first operation, or to close
/// the store.
const WORKER_TIMEOUT_US: u64 = 60_000_000;

/// How long to wait for an armed failpoint to fire, in microseconds.
const FAILPOINT_US: u64 = 250_000;

/// A kill while opening comes after at most this many calls, which is about a whole recovery.
const OPENING_CALLS_MAX: u64 = 16;

/// Receives the evidence of each worker, and its cycle unless the check has failed.
pub(crate) type OnWorker<'a> = &'a mut dyn FnMut(&Evidence, Option<&Cycle>);

/// The settings of a run.
#[derive(Clone, Debug)]
pub struct Config {
    /// The directory of the test.
    pub dir: PathBuf,
    /// The workload that the workers run.
    pub kind: StreamKind,
    /// Determines the workload and the timing of the kills.
    pub seed: u64,
    /// The maximum number of cycles, or `None` for no limit.
    pub cycles: Option<u64>,
    /// No new cycle begins after this many milliseconds.
    pub duration_ms: Option<u64>,
    /// Whether to arm failpoints. Each cycle arms at most one, in round-robin order.
    pub failpoints: bool,
    /// A function that removes an empty directory. The caller supplies it because `Vfs` has no such
    /// call.
    pub remove_dir: fn(&Path) -> std::io::Result<()>,
    /// The program, with its first arguments, that runs [`super::worker::work`] on `dir`.
    pub worker: Vec<std::ffi::OsString>,
}

/// The result of one cycle: how its worker ended, and what recovery found.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Cycle {
    /// The number of the cycle, from 1.
    pub cycle: u64,
    /// Whether its worker was killed before it finished.
    pub killed: bool,
    /// Operations acknowledged during the cycle.
    pub acknowledged: u64,
    /// Operations that the store holds but the worker did not acknowledge.
    pub in_flight: u64,
    /// Bytes of WAL replayed when the store was reopened.
    pub replayed_bytes: u64,
    /// The time to reopen the store, in microseconds.
    pub reopen_us: u64,
    /// The failpoint at which the worker died.
    pub failpoint: Option<&'static str>,
}

/// The result of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Report {
    /// Cycles checked.
    #[serde(skip)]
    pub cycles: u64,
    /// Workers killed.
    pub kills: u64,
    /// Kills before the store was open.
    pub kills_while_opening: u64,
    /// Kills while the worker stopped its threads or closed the store.
    pub kills_while_closing: u64,
    /// Kills after which the store held an unacknowledged operation.
    pub kills_in_flight: u64,
    /// Workers that were allowed to finish.
    pub closed: u64,
    /// The number of stores created.
    pub stores: u64,
    /// Acknowledged operations of writers.
    pub operations: u64,
    /// Snapshots that workers checked.
    pub snapshots: u64,
    /// Checkpoints completed before a kill, with the right content.
    pub checkpoints: u64,
    /// Checkpoints that a kill interrupted, and that were then created again successfully.
    pub checkpoints_again: u64,
    /// Times that the store was opened without having been closed.
    pub recoveries: u64,
    /// The median time to open the store after a kill, in microseconds.
    pub reopen_p50_us: u64,
    /// The maximum time to open the store after a kill, in microseconds.
    pub reopen_max_us: u64,
    /// The number of edits in the stores' manifests, by reason.
    pub edits: BTreeMap<String, u64>,
    /// The number of kills at each failpoint. 0 for a failpoint that was armed but never hit.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub fired: BTreeMap<&'static str, u64>,
}

/// Why a run ended before its last cycle.
#[derive(Debug)]
pub enum EarlyEnd {
    /// A guarantee was violated in the given cycle.
    Violation(u64, Violation),
    /// The directory is unsuitable, or an operation on it failed.
    Engine(Error),
    /// The worker could not be started, or its output could not be read.
    Process(std::io::Error),
}

impl EarlyEnd {
    /// A call that fails for lack of space violates no guarantee.
    fn full_disk(error: &dyn std::fmt::Display) -> EarlyEnd {
        let why = format!("{error}; --dir names another place for the test");
        EarlyEnd::Process(std::io::Error::new(std::io::ErrorKind::StorageFull, why))
    }
}

impl From<Error> for EarlyEnd {
    fn from(error: Error) -> EarlyEnd {
        EarlyEnd::Engine(error)
    }
}

/// Claims the directory of a test, and copies the user's store into it if there is one.
pub fn prepare(dir: &Path, source: Option<&Db>) -> Result<Box<dyn Lock>> {
    let test_dir = TestDir::new(dir);
    let lock = test_dir.begin()?;
    if let Some(source) = source {
        test_dir.import(source)?;
    }
    Ok(lock)
}

/// Runs cycles in a directory that [`prepare`] has claimed, until the cycle limit or the time limit is
/// reached, or `stopping` returns true. For a copy, also returns the number of unchanged earlier keys.
///
/// # Errors
/// If the run ended early, the second returned value is the reason. After a violation, the `store`
/// subdirectory stays as the last kill left it, and `artifact.json` next to it records the
/// acknowledged operations.
pub fn run(
    config: &Config,
    runtime: &dyn Runtime,
    stopping: &dyn Fn() -> bool,
    on_worker: OnWorker<'_>,
) -> (Report, Result<Option<u64>, EarlyEnd>) {
    let expected = ExpectedState::new(Streams::new(config.kind, config.seed, 0));
    let test_dir = TestDir::new(&config.dir);
    let mut run = KillRun {
        config,
        runtime,
        test_dir,
        expected,
        report: Report { stores: 1, ..Report::default() },
        reopen_times_us: Vec::new(),
        armed: 0,
        maintenance_ops: 0,
    };

    let ended = run.run_cycles(stopping, on_worker).and_then(|()| run.finish(stopping));

    run.reopen_times_us.sort_unstable();
    run.report.reopen_p50_us =
        run.reopen_times_us.get(run.reopen_times_us.len() / 2).copied().unwrap_or(0);
    run.report.reopen_max_us = run.reopen_times_us.last().copied().unwrap_or(0);
    (run.report, ended)
}

/// Checks the store that a failed run left behind once more, using the run's `artifact.json`.
///
/// # Errors
/// The violation, if it still occurs, or an error if the artifact is invalid.
pub fn verify_kept(artifact: &Value, dir: &Path, runtime: &dyn Runtime) -> Result<(), EarlyEnd> {
    let wrong = |what: &str| {
        let what = format!(
            "not an artifact of beach-crash run or bank: the field \"{what}\" is missing or invalid"
        );
        EarlyEnd::Engine(Error::InvalidArgument(what))
    };
    let number = |name: &str| artifact[name].as_u64().ok_or_else(|| wrong(name));

    let kinds = [StreamKind::Workload, StreamKind::Bank];
    let kind = kinds.into_iter().find(|kind| artifact["kind"] == kind.name());
    let streams =
        Streams::new(kind.ok_or_else(|| wrong("kind"))?, number("seed")?, number("epoch")?);

    let before = |name: &str| artifact["before"][name].clone();
    let done: Vec<u64> = serde_json::from_value(before("done")).map_err(|_| wrong("before"))?;
    let seqno = before("seqno").as_u64().ok_or_else(|| wrong("before"))?;
    let acked: Vec<(u64, u64, u64, Option<u64>)> =
        serde_json::from_value(artifact["acknowledged"].clone())
            .map_err(|_| wrong("acknowledged"))?;
    let acked: Vec<AckedOp> = acked
        .into_iter()
        .map(|(stream, n, seqno, checkpoint)| AckedOp { stream, n, seqno, checkpoint })
        .collect();

    let test_dir = &TestDir::new(dir);
    let streams = streams.with_origin(test_dir.origin()?);
    if streams.origin == StoreOrigin::Copied
        && let Err(broken) = check_earlier_data(test_dir)
    {
        return Err(EarlyEnd::Violation(number("cycle")?, broken));
    }

    let check = RecoveryCheck {
        test_dir,
        runtime,
        cycle: number("cycle")?,
        expected: ExpectedState::as_of(streams, &done, seqno),
        report: &mut Report::default(),
        replay: &mut None,
    };
    check.run(&acked)?;
    Ok(())
}

/// Checks every file and every earlier key of a copied store, and returns the number of those keys.
fn check_earlier_data(test_dir: &TestDir) -> Result<u64, Violation> {
    tool_checks::ensure_intact(&OsVfs, &test_dir.store())?;
    store_origin::compare(&test_dir.original(), &test_dir.store())
}

struct KillRun<'c> {
    config: &'c Config,
    runtime: &'c dyn Runtime,
    test_dir: TestDir,
    expected: ExpectedState,
    report: Report,
    reopen_times_us: Vec<u64>,
    /// Failpoints armed so far.
    armed: u64,
    /// The number of the last completed operation of the maintenance stream.
    maintenance_ops: u64,
}

/// A failpoint that kills the worker when it is reached for the `visit`th time.
#[derive(Clone, Copy)]
struct ArmedFailpoint {
    name: &'static str,
    visit: u64,
}

/// How and when a cycle's worker is stopped.
struct KillPlan {
    fresh: bool,
    failpoint: Option<ArmedFailpoint>,
    /// See [`WorkOrder::opening_calls_max`].
    opening_calls_max: Option<u64>,
    orderly: bool,
    delay_us: u64,
    /// How much time a worker gets to close the store.
    grace_us: Option<u64>,
}

impl KillRun<'_> {
    fn run_cycles(
        &mut self,
        stopping: &dyn Fn() -> bool,
        on_worker: OnWorker<'_>,
    ) -> Result<(), EarlyEnd> {
        let config = self.config;
        let streams = Streams::new(config.kind, config.seed, 0);
        self.expected = ExpectedState::new(streams.with_origin(self.test_dir.origin()?));

        let began = self.runtime.monotonic_us();
        let enough = |report: &Report| config.cycles.is_some_and(|n| report.cycles >= n);
        let late = |now: u64| config.duration_ms.is_some_and(|ms| (now - began) / 1000 >= ms);

        while !enough(&self.report) && !late(self.runtime.monotonic_us()) {
            let number = self.report.cycles + 1;
            let plan = self.plan(number);
            if plan.fresh && self.expected.origin() == StoreOrigin::New {
                self.count_edits()?;
                self.test_dir.wipe_all()?;
                self.test_dir.remove_store(self.config.remove_dir)?.map_err(EarlyEnd::Process)?;
                self.report.stores += 1;
                self.expected =
                    ExpectedState::new(Streams::new(config.kind, config.seed, self.epoch()));
            }

            let Some(cycle) = self.cycle(number, &plan, stopping, on_worker)? else { break };
            self.report.cycles = number;
            self.reopen_times_us.push(cycle.reopen_us);
        }
        Ok(())
    }

    fn finish(&mut self, stopping: &dyn Fn() -> bool) -> Result<Option<u64>, EarlyEnd> {
        self.count_edits()?;
        if stopping() || self.expected.origin() == StoreOrigin::New {
            return Ok(None);
        }
        let checked = check_earlier_data(&self.test_dir).map(Some);
        checked
            .map_err(|broken| self.violation(self.report.cycles, broken, &WorkerReport::default()))
    }

    /// The index of the current store among the stores created in this run, from 0.
    fn epoch(&self) -> u64 {
        self.report.stores - 1
    }

    fn plan(&mut self, number: u64) -> KillPlan {
        let mut rng = SeededRng::new(self.config.seed, u64::MAX - number);
        let armed = self.config.failpoints && rng.below(3) > 0;
        let failpoint = if armed { Some(self.arm(&mut rng)) } else { None };
        let begins = |start: &str| failpoint.is_some_and(|it| it.name.starts_with(start));
        let fresh = number > 1 && (rng.below(20) == 0 || begins("open_create"));
        // The last worker is killed while it writes, so that its store is worth a look.
        let is_last = self.config.cycles == Some(number);
        let orderly = (rng.below(8) == 0 && !is_last) || begins("close");

        // Kill some workers during recovery, while they open the store.
        let early = !orderly && failpoint.is_none() && rng.below(5) == 0 && !is_last;
        let opening_calls_max = early.then_some(1 + rng.below(OPENING_CALLS_MAX));
        let delay_us = if early { rng.below(1_000) } else { rng.below(50_000) };
        let has_grace = failpoint.is_none() && rng.below(2) == 0;
        let grace_us = if has_grace { Some(rng.below(4_000)) } else { None };
        KillPlan { fresh, failpoint, opening_calls_max, orderly, delay_us, grace_us }
    }

    /// Returns the next failpoint in round-robin order. It fires at its first visit until it has
    /// fired once, and at a random visit afterwards.
    fn arm(&mut self, rng: &mut SeededRng) -> ArmedFailpoint {
        let count = FAILPOINTS.len() as u64;
        let name = FAILPOINTS[(self.armed % count) as usize];
        let round = self.armed / count;
        self.armed += 1;
        let fired = *self.report.fired.entry(name).or_default();
        let range = 1 << rng.below(7);
        let visit = if round == 0 || fired == 0 { 1 } else { 1 + rng.below(range) };
        ArmedFailpoint { name, visit }
    }

    /// Runs a worker, stops it, and checks the store. Returns `None` if `stopping` returns true.
    fn cycle(
        &mut self,
        number: u64,
        plan: &KillPlan,
        stopping: &dyn Fn() -> bool,
        on_worker: OnWorker<'_>,
    ) -> Result<Option<Cycle>, EarlyEnd> {
        let failpoint = plan.failpoint.map(|it| format!("{}:{}", it.name, it.visit));
        let mut done = self.expected.model.done.to_vec();
        done.push(self.maintenance_ops);
        let order = WorkOrder {
            seed: self.config.seed,
            epoch: self.epoch(),
            done,
            opening_calls_max: plan.opening_calls_max,
        };
        let words = &self.config.worker;
        let worker = WorkerProcess::start(words, failpoint.as_deref(), self.runtime, &order);
        let mut worker = worker.map_err(EarlyEnd::Process)?;

        let over = |output: &WorkerReport| output.ended || output.has_failed();
        worker.wait(WORKER_TIMEOUT_US, stopping, |output| {
            let has_outlived_plan = plan.opening_calls_max.is_some() && output.is_open;
            has_outlived_plan || !output.acked.is_empty() || over(output)
        });
        let more_us = if failpoint.is_some() && !plan.orderly { FAILPOINT_US } else { 0 };
        worker.wait(plan.delay_us + more_us, stopping, over);
        if plan.orderly {
            worker.finish();
            worker.wait(WORKER_TIMEOUT_US, stopping, |output| {
                output.is_closing || !output.is_open || over(output)
            });
            worker.wait(plan.grace_us.unwrap_or(WORKER_TIMEOUT_US), stopping, over);
        }
        let pid = worker.pid();
        let ended = worker.has_ended();
        let (status, output) = worker.kill().map_err(EarlyEnd::Process)?;
        if stopping() {
            return Ok(None);
        }

        let fired = match plan.failpoint {
            Some(failpoint) if ended && was_killed(status) => Some(failpoint.name),
            _ => None,
        };
        let closed = plan.orderly && status.success();
        let mut failure = output.failure();
        if !output.has_failed() && !closed && !was_killed(status) {
            failure = Some(format!(
                "the worker exited unexpectedly with {status}; see its error message above"
            ));
        }

        let mut evidence = Evidence {
            label: number.to_string(),
            pid,
            killed_at: was_killed(status).then(|| output.phase()),
            background_work: output.background_work(),
            acknowledged: output.acked.iter().filter(|ack| ack.stream < WRITERS).count() as u64,
            in_flight: None,
            replay: None,
            verdict: Verdict::Failed,
        };
        let checked = if let Some(found) = failure {
            let broken = Violation::new("a worker that runs without errors", found);
            Err(self.violation(number, broken, &output))
        } else if let Some(error) = &output.full_disk {
            Err(EarlyEnd::full_disk(error))
        } else {
            self.count_worker_exit(&output, fired, closed);
            self.check_store(number, &output, &mut evidence.replay)
        };
        if let Err(EarlyEnd::Violation(..)) = checked {
            on_worker(&evidence, None);
        }

        let cycle = Cycle { killed: !closed, failpoint: fired, ..checked? };
        evidence.in_flight = Some(cycle.in_flight);
        evidence.verdict = Verdict::Passed;
        on_worker(&evidence, Some(&cycle));
        Ok(Some(cycle))
    }

    fn count_worker_exit(&mut self, output: &WorkerReport, fired: Option<&str>, closed: bool) {
        if let Some(count) = fired.and_then(|name| self.report.fired.get_mut(name)) {
            *count += 1;
        }
        let maintenance_acks = output.acked.iter().filter(|ack| ack.stream == MAINTENANCE_STREAM);
        self.maintenance_ops =
            maintenance_acks.map(|ack| ack.n).max().unwrap_or(self.maintenance_ops);
        // A compaction of a large copy outlasts most workers, so the next worker does not repeat it.
        self.maintenance_ops += u64::from(self.expected.origin() == StoreOrigin::Copied);

        let report = &mut self.report;
        report.kills += u64::from(!closed);
        report.closed += u64::from(closed);
        report.kills_while_opening += u64::from(!closed && !output.is_open);
        report.kills_while_closing += u64::from(!closed && output.is_closing);
        report.snapshots += output.snapshots_checked;
    }

    /// Checks the store that the worker left.
    fn check_store(
        &mut self,
        number: u64,
        output: &WorkerReport,
        replay: &mut Option<Replay>,
    ) -> Result<Cycle, EarlyEnd> {
        let check = RecoveryCheck {
            test_dir: &self.test_dir,
            runtime: self.runtime,
            cycle: number,
            expected: self.expected.clone(),
            report: &mut self.report,
            replay,
        };
        let (cycle, expected) = check.run(&output.acked).map_err(|end| match end {
            EarlyEnd::Violation(_, broken) => self.violation(number, broken, output),
            other => other,
        })?;
        self.expected = expected;
        self.report.operations += cycle.acknowledged;
        self.report.kills_in_flight += u64::from(cycle.in_flight > 0);
        Ok(cycle)
    }

    /// Writes `artifact.json` for a violation, and returns the violation as the reason to end the
    /// run.
    fn violation(&self, cycle: u64, mut broken: Violation, output: &WorkerReport) -> EarlyEnd {
        let acked =
            output.acked.iter().map(|ack| json!([ack.stream, ack.n, ack.seqno, ack.checkpoint]));
        let dir = std::path::absolute(&self.config.dir).unwrap_or_else(|_| self.config.dir.clone());
        let artifact = json!({
            "t": "artifact",
            "version": 1,
            "kind": self.config.kind.name(),
            "seed": self.config.seed,
            "epoch": self.epoch(),
            "cycle": cycle,
            "dir": dir.to_string_lossy(),
            "before": {"done": self.expected.model.done, "seqno": self.expected.seqno},
            "acknowledged": acked.collect::<Vec<Value>>(),
            "expected": broken.expected,
            "found": broken.found,
        });

        let text = format!("{artifact:#}\n");
        if let Err(error) = self.test_dir.write(&self.test_dir.artifact(), text.as_bytes()) {
            broken.found += &format!("; the artifact could not be written: {error}");
        }
        EarlyEnd::Violation(cycle, broken)
    }

    fn count_edits(&mut self) -> Result<()> {
        let edits = &mut self.report.edits;
        self.test_dir.edits(&mut |reason| *edits.entry(reason).or_default() += 1)
    }
}

/// A check of the store after a kill. It runs on a copy, so that the original stays unchanged.
struct RecoveryCheck<'l> {
    test_dir: &'l TestDir,
    runtime: &'l dyn Runtime,
    cycle: u64,
    expected: ExpectedState,
    report: &'l mut Report,
    /// Receives what the recovery did, even if the check then fails.
    replay: &'l mut Option<Replay>,
}

impl RecoveryCheck<'_> {
    /// Runs the whole check. Returns the cycle's result, and the expected state for the next cycle.
    fn run(mut self, acked: &[AckedOp]) -> Result<(Cycle, ExpectedState), EarlyEnd> {
        self.test_dir.copy_store()?;
        let number = self.cycle;
        let violated = |broken| EarlyEnd::Violation(number, broken);

        let began = self.runtime.monotonic_us();
        let db = self.expected.origin().options().open(self.test_dir.copy());
        let db = expect_success(self.cycle, "opening the store", db)?;
        let reopen_us = self.runtime.monotonic_us() - began;
        self.report.recoveries += u64::from(!db.recovery().clean);
        *self.replay = Some(Replay::of(&db));

        self.check_checkpoints(&db, acked)?;
        let in_flight = self.expected.check_recovered(&db, acked, u64::MAX).map_err(violated)?;
        let replayed_bytes = db.recovery().replayed_bytes;
        let acknowledged = acked.iter().filter(|ack| ack.stream < WRITERS).count() as u64;
        if self.expected.origin() == StoreOrigin::New {
            self.check_reopen(db)?;
            if let Some(what) = tool_checks::corruption_in(&OsVfs, &self.test_dir.copy())? {
                let expected = "a store in which `check` finds no corruption";
                return Err(violated(Violation::new(expected, what)));
            }
        }

        self.test_dir.wipe_checkpoints()?;
        // The store does not show how or where the worker was killed. The caller fills that in.
        let unknown = Cycle { cycle: number, ..Cycle::default() };
        Ok((Cycle { acknowledged, in_flight, replayed_bytes, reopen_us, ..unknown }, self.expected))
    }

    /// Closes or drops the recovered store, and reopens it. The content must be unchanged, and the
    /// store must accept a write.
    fn check_reopen(&self, db: Db) -> Result<(), EarlyEnd> {
        let violated = |broken| EarlyEnd::Violation(self.cycle, broken);
        let open = || {
            expect_success(
                self.cycle,
                "reopening the store",
                tiny_options().open(self.test_dir.copy()),
            )
        };
        let close = |db: Db| expect_success(self.cycle, "closing the store", db.close_with_cause());

        let last = db.stats().last_seqno.0;
        if self.cycle.is_multiple_of(2) {
            close(db)?;
        } else {
            drop(db);
        }

        let db = open()?;
        self.expected.check_content(&db).map_err(|broken| {
            let found = format!("after the second open: {}", broken.found);
            violated(Violation { found, ..broken })
        })?;

        let put = db.put("~~", "again").map_err(|error| db.cause_of(error));
        let written = expect_success(self.cycle, "a write", put)?.0;
        close(db)?;
        let db = open()?;
        let reopened = db.stats().last_seqno.0;
        let is_present = expect_ok("a get", db.get("~~")).map_err(violated)?.is_some();
        let presence = if is_present { "with" } else { "without" };
        let expected = format_args!("the last write at sequence number {}", last + 1);
        let is_last = written == last + 1 && reopened == last + 1 && is_present;
        ensure(
            is_last,
            expected,
            format_args!(
                "a write at {written}, and a reopened store at {reopened}, {presence} its key"
            ),
        )
        .map_err(violated)?;
        close(db)
    }

    fn check_checkpoints(&mut self, db: &Db, acked: &[AckedOp]) -> Result<(), EarlyEnd> {
        let violated = |broken| EarlyEnd::Violation(self.cycle, broken);
        for slot in 0..CHECKPOINT_SLOTS {
            let dir = self.test_dir.checkpoint(slot);
            let is_made = acked.iter().any(|ack| ack.checkpoint == Some(slot));
            if !is_made && self.test_dir.is_empty(&dir)? {
                continue;
            }

            if !is_made && !self.test_dir.has_current(&dir)? {
                let again = db.checkpoint(&dir).map_err(|error| db.cause_of(error));
                expect_success(self.cycle, "retrying an interrupted checkpoint", again)?;
                self.report.checkpoints_again += 1;
                continue;
            }

            let opened = expect_ok("opening a checkpoint", tiny_options().open_read_only(&dir));
            let checkpoint = opened.map_err(violated)?;
            self.expected.check_checkpoint(&checkpoint, slot, acked).map_err(violated)?;
            self.report.checkpoints += u64::from(is_made);
        }
        Ok(())
    }
}

/// Like [`expect_ok`], for a call that writes, and may therefore meet a full disk.
fn expect_success<T>(cycle: u64, what: &str, result: Result<T>) -> Result<T, EarlyEnd> {
    if let Err(error) = &result
        && vfs::is_full_disk(error)
    {
        return Err(EarlyEnd::full_disk(error));
    }
    expect_ok(what, result).map_err(|broken| EarlyEnd::Violation(cycle, broken))
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind;

    use super::*;

    #[test]
    fn a_failed_write_of_the_check_is_a_violation_unless_the_disk_is_full() {
        let ending = |kind: ErrorKind| {
            let error = Error::io("write", std::path::Path::new("000001.wal"), kind.into());
            expect_success::<()>(7, "a write", Err(error)).unwrap_err()
        };
        let full = ending(ErrorKind::StorageFull);
        assert!(
            matches!(&full, EarlyEnd::Process(it) if it.kind() == ErrorKind::StorageFull),
            "{full:?}"
        );
        let other = ending(ErrorKind::PermissionDenied);
        assert!(matches!(other, EarlyEnd::Violation(7, _)), "{other:?}");
    }
}
