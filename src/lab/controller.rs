//! The controller of a kill test: starts and kills workers, and checks the store that each kill
//! leaves.

use std::collections::BTreeMap;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};

use serde::Serialize;
use serde_json::{Value, json};

use super::campaign::Books;
use super::dice::SeededDice;
use super::failpoints::FAILPOINTS;
use super::oracle::{Broken, ensure, failing};
use super::protocol::{AckedOp, Heard, WorkOrder};
use super::site::{SLOTS, Site, tiny_options};
use super::tools;
use super::victim::Victim;
use super::workload::{KEEPER, StreamKind, Streams, WRITERS};
use crate::runtime::Runtime;
use crate::vfs::os::OsVfs;
use crate::{Db, Error, Result};

/// How long a worker may take to open the store and acknowledge something, or to close it.
const PATIENCE_US: u64 = 60_000_000;

/// How long to wait for an armed failpoint.
const FAILPOINT_US: u64 = 250_000;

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
    /// Whether to arm failpoints, one after the other.
    pub failpoints: bool,
    /// Removes an empty directory, which the engine's file system interface cannot do.
    pub remove_dir: fn(&Path) -> std::io::Result<()>,
    /// The program, with its first arguments, that runs [`super::work`] on `dir`.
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
    /// Kills after the last operation, while the store was being closed or about to be.
    pub kills_while_closing: u64,
    /// Kills after which the store held an unacknowledged operation.
    pub kills_in_flight: u64,
    /// Workers that were allowed to finish.
    pub closed: u64,
    /// Stores created.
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
    /// The median time to open the store after a kill.
    pub reopen_p50_us: u64,
    /// The maximum time to open the store after a kill.
    pub reopen_max_us: u64,
    /// Edits in the stores' manifests, by reason.
    pub edits: BTreeMap<String, u64>,
    /// The number of kills at each failpoint. 0 for a failpoint that was armed but never hit.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub fired: BTreeMap<&'static str, u64>,
}

/// Why a run ended before its last cycle.
#[derive(Debug)]
pub enum EarlyEnd {
    /// A guarantee was violated in the given cycle.
    Violation(u64, Broken),
    /// The directory is unsuitable, or an operation on it failed.
    Engine(Error),
    /// The worker could not be started, or its output could not be read.
    Process(std::io::Error),
}

impl From<Error> for EarlyEnd {
    fn from(error: Error) -> EarlyEnd {
        EarlyEnd::Engine(error)
    }
}

/// Runs cycles until the cycle limit or the time limit is reached, or `stopping` returns true.
/// Calls `on_cycle` after each cycle.
///
/// # Errors
/// The second value is the reason why the run ended early. After a violation, the directory's
/// `store` is as the last kill left it, and `artifact.json` next to it records the acknowledged
/// operations.
pub fn run(
    config: &Config,
    runtime: &dyn Runtime,
    stopping: &dyn Fn() -> bool,
    seen: &mut dyn FnMut(&Cycle),
) -> (Report, Result<(), EarlyEnd>) {
    let books = Books::new(Streams::new(config.kind, config.seed, 0));
    let site = Site::new(&config.dir);
    let (report, times, armed) = (Report { stores: 1, ..Report::default() }, Vec::new(), 0);
    let mut run = KillRun { config, runtime, site, books, report, times, armed, kept: 0 };
    let mut ended = run.all(stopping, seen);
    if ended.is_ok() {
        ended = run.count_edits().map_err(EarlyEnd::Engine);
    }
    run.times.sort_unstable();
    run.report.reopen_p50_us = run.times.get(run.times.len() / 2).copied().unwrap_or(0);
    run.report.reopen_max_us = run.times.last().copied().unwrap_or(0);
    (run.report, ended)
}

/// Rechecks the store that a failed run left, against the run's artifact.
///
/// # Errors
/// The violation, if it still occurs, or an error if the artifact is invalid.
pub fn verify_kept(artifact: &Value, dir: &Path, runtime: &dyn Runtime) -> Result<(), EarlyEnd> {
    let wrong = |what: &str| {
        let what = format!("not an artifact of beach-crash run or bank: {what}");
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
    let op = |(stream, n, seqno, checkpoint)| AckedOp { stream, n, seqno, checkpoint };
    let acked: Vec<AckedOp> = acked.into_iter().map(op).collect();
    let (site, cycle) = (&Site::new(dir), number("cycle")?);
    let (books, report) = (Books::as_of(streams, &done, seqno), &mut Report::default());
    Look { site, runtime, cycle, books, report }.all(&acked).map(drop)
}

struct KillRun<'c> {
    config: &'c Config,
    runtime: &'c dyn Runtime,
    site: Site,
    books: Books,
    report: Report,
    times: Vec<u64>,
    /// Failpoints armed so far.
    armed: u64,
    /// The number of the last completed operation of the maintenance stream.
    kept: u64,
}

/// How and when a cycle's worker is stopped.
struct KillPlan {
    fresh: bool,
    failpoint: Option<(&'static str, u64)>,
    early: bool,
    orderly: bool,
    delay_us: u64,
    /// How much time a worker gets to close the store.
    grace_us: Option<u64>,
}

impl KillRun<'_> {
    fn all(
        &mut self,
        stopping: &dyn Fn() -> bool,
        seen: &mut dyn FnMut(&Cycle),
    ) -> Result<(), EarlyEnd> {
        self.site.begin()?;
        let began = self.runtime.monotonic_us();
        let config = self.config;
        let enough = |report: &Report| config.cycles.is_some_and(|n| report.cycles >= n);
        let late = |now: u64| config.duration_ms.is_some_and(|ms| (now - began) / 1000 >= ms);
        while !enough(&self.report) && !late(self.runtime.monotonic_us()) {
            let number = self.report.cycles + 1;
            let plan = self.plan(number);
            if plan.fresh {
                self.count_edits()?;
                self.site.wipe_all()?;
                self.site.remove_store(self.config.remove_dir)?.map_err(EarlyEnd::Process)?;
                self.report.stores += 1;
                self.books = Books::new(Streams::new(config.kind, config.seed, self.epoch()));
            }
            let Some(cycle) = self.cycle(number, &plan, stopping)? else { break };
            self.report.cycles = number;
            self.times.push(cycle.reopen_us);
            seen(&cycle);
        }
        Ok(())
    }

    /// The number of the store in this run, from 0.
    fn epoch(&self) -> u64 {
        self.report.stores - 1
    }

    fn plan(&mut self, number: u64) -> KillPlan {
        let mut dice = SeededDice::new(self.config.seed, u64::MAX - number);
        let armed = self.config.failpoints && dice.below(3) > 0;
        let failpoint = armed.then(|| self.arm(&mut dice));
        let begins = |start: &str| failpoint.is_some_and(|(name, _)| name.starts_with(start));
        let fresh = number > 1 && (dice.below(20) == 0 || begins("open_create"));
        let orderly = dice.below(8) == 0 || begins("close");
        // Kill some workers during recovery, while they open the store.
        let early = !orderly && failpoint.is_none() && dice.below(5) == 0;
        let early_us = dice.below(6_000);
        let delay_us = if early { dice.below(1 + early_us) } else { dice.below(50_000) };
        let grace_us = (failpoint.is_none() && dice.below(2) == 0).then(|| dice.below(4_000));
        KillPlan { fresh, failpoint, early, orderly, delay_us, grace_us }
    }

    /// Returns the next failpoint in round-robin order, and the visit at which it fires. This is
    /// the first visit until the failpoint has fired once, and a random visit afterwards.
    fn arm(&mut self, dice: &mut SeededDice) -> (&'static str, u64) {
        let count = FAILPOINTS.len() as u64;
        let name = FAILPOINTS[(self.armed % count) as usize];
        let round = self.armed / count;
        self.armed += 1;
        let fired = *self.report.fired.entry(name).or_default();
        let range = 1 << dice.below(7);
        let visit = if round == 0 || fired == 0 { 1 } else { 1 + dice.below(range) };
        (name, visit)
    }

    /// Runs a worker, stops it, and checks the store. Returns `None` if `stopping` returns true.
    fn cycle(
        &mut self,
        number: u64,
        plan: &KillPlan,
        stopping: &dyn Fn() -> bool,
    ) -> Result<Option<Cycle>, EarlyEnd> {
        let failpoint = plan.failpoint.map(|(name, visit)| format!("{name}:{visit}"));
        let mut done = self.books.model.done.to_vec();
        done.push(self.kept);
        let order = WorkOrder { seed: self.config.seed, epoch: self.epoch(), done };
        let words = &self.config.worker;
        let victim = Victim::start(words, failpoint.as_deref(), self.runtime, &order);
        let mut victim = victim.map_err(EarlyEnd::Process)?;
        let over = |heard: &Heard| heard.ended || heard.complaint().is_some();
        if !plan.early {
            victim.wait(PATIENCE_US, stopping, |heard| !heard.acked.is_empty() || over(heard));
        }
        let more_us = if failpoint.is_some() && !plan.orderly { FAILPOINT_US } else { 0 };
        victim.wait(plan.delay_us + more_us, stopping, over);
        if plan.orderly {
            victim.finish();
            victim.wait(plan.grace_us.unwrap_or(PATIENCE_US), stopping, over);
        }
        let ended = victim.has_ended();
        let (status, heard) = victim.kill().map_err(EarlyEnd::Process)?;
        if stopping() {
            return Ok(None);
        }
        let fired = plan.failpoint.filter(|_| ended && status.signal() == Some(9)).map(|it| it.0);
        let closed = plan.orderly && status.success();
        let is_gone = !closed && status.signal() != Some(9);
        let gone = || format!("the worker ended by itself with {status}; it says why above");
        if let Some(found) = heard.complaint().or_else(|| is_gone.then(gone)) {
            let broken = Broken::new("a worker that is told nothing but yes", found);
            return Err(self.violation(number, broken, &heard));
        }
        self.count_end(plan, &heard, fired, closed);
        let cycle = self.look(number, &heard)?;
        Ok(Some(Cycle { killed: !closed, failpoint: fired, ..cycle }))
    }

    fn count_end(&mut self, plan: &KillPlan, heard: &Heard, fired: Option<&str>, closed: bool) {
        if let Some(count) = fired.and_then(|name| self.report.fired.get_mut(name)) {
            *count += 1;
        }
        let kept = heard.acked.iter().filter(|ack| ack.stream == KEEPER);
        self.kept = kept.map(|ack| ack.n).max().unwrap_or(self.kept);
        let report = &mut self.report;
        report.kills += u64::from(!closed);
        report.closed += u64::from(closed);
        report.kills_while_opening += u64::from(!closed && !heard.is_open);
        report.kills_while_closing += u64::from(!closed && plan.orderly);
        report.snapshots += heard.looked;
    }

    /// Checks the store that the worker left.
    fn look(&mut self, number: u64, heard: &Heard) -> Result<Cycle, EarlyEnd> {
        let (site, runtime, books) = (&self.site, self.runtime, self.books.clone());
        let look = Look { site, runtime, cycle: number, books, report: &mut self.report };
        let (cycle, books) = look.all(&heard.acked).map_err(|end| match end {
            EarlyEnd::Violation(_, broken) => self.violation(number, broken, heard),
            other => other,
        })?;
        self.books = books;
        self.report.operations += cycle.acknowledged;
        self.report.kills_in_flight += u64::from(cycle.in_flight > 0);
        Ok(cycle)
    }

    /// Writes the artifact.
    fn violation(&self, cycle: u64, mut broken: Broken, heard: &Heard) -> EarlyEnd {
        let acked =
            heard.acked.iter().map(|ack| json!([ack.stream, ack.n, ack.seqno, ack.checkpoint]));
        let dir = std::path::absolute(&self.config.dir).unwrap_or_else(|_| self.config.dir.clone());
        let artifact = json!({
            "t": "artifact",
            "version": 1,
            "kind": self.config.kind.name(),
            "seed": self.config.seed,
            "epoch": self.epoch(),
            "cycle": cycle,
            "dir": dir.to_string_lossy(),
            "before": {"done": self.books.model.done, "seqno": self.books.seqno},
            "acknowledged": acked.collect::<Vec<Value>>(),
            "expected": broken.expected,
            "found": broken.found,
        });
        let text = format!("{artifact:#}\n");
        if let Err(error) = self.site.write(&self.site.artifact(), text.as_bytes()) {
            broken.found += &format!("; the artifact could not be written: {error}");
        }
        EarlyEnd::Violation(cycle, broken)
    }

    fn count_edits(&mut self) -> Result<()> {
        let edits = &mut self.report.edits;
        self.site.edits(&mut |reason| *edits.entry(reason).or_default() += 1)
    }
}

/// A check of the store after a kill. It runs on a copy, so that the original stays unchanged.
struct Look<'l> {
    site: &'l Site,
    runtime: &'l dyn Runtime,
    cycle: u64,
    books: Books,
    report: &'l mut Report,
}

impl Look<'_> {
    /// Runs the whole check. Returns the cycle's result, and the expected state for the next cycle.
    fn all(mut self, acked: &[AckedOp]) -> Result<(Cycle, Books), EarlyEnd> {
        self.site.copy_store()?;
        let number = self.cycle;
        let violated = |broken| EarlyEnd::Violation(number, broken);
        let began = self.runtime.monotonic_us();
        let db = tiny_options().open(self.site.copy());
        let db = failing("opening the store", db).map_err(violated)?;
        let reopen_us = self.runtime.monotonic_us() - began;
        self.report.recoveries += u64::from(!db.recovery().clean);
        self.checkpoints(&db, acked)?;
        let in_flight = self.books.judge(&db, acked, u64::MAX).map_err(violated)?;
        let replayed_bytes = db.recovery().replayed_bytes;
        let acknowledged = acked.iter().filter(|ack| ack.stream < WRITERS).count() as u64;
        self.go_on(db).map_err(violated)?;
        if let Some(what) = tools::damage_in(&OsVfs, &self.site.copy())? {
            return Err(violated(Broken::new("a store without findings", what)));
        }
        self.site.wipe_checkpoints()?;
        // The store does not show how or where the worker was killed. The caller fills that in.
        let unknown = Cycle { cycle: number, ..Cycle::default() };
        Ok((Cycle { acknowledged, in_flight, replayed_bytes, reopen_us, ..unknown }, self.books))
    }

    /// Closes or drops the recovered store, and reopens it. The content must be unchanged, and the
    /// store must accept a write.
    fn go_on(&self, db: Db) -> Result<(), Broken> {
        let open = || failing("another opening", tiny_options().open(self.site.copy()));
        let last = db.stats().last_seqno.0;
        match self.cycle.is_multiple_of(2) {
            true => failing("a close", db.close())?,
            false => drop(db),
        }
        let db = open()?;
        self.books.judge_content(&db).map_err(|broken| {
            let found = format!("the second time: {}", broken.found);
            Broken { found, ..broken }
        })?;
        let written = failing("a write", db.put("~~", "again"))?.0;
        failing("a close", db.close())?;
        let db = open()?;
        let found = (db.stats().last_seqno.0, failing("a get", db.get("~~"))?.is_some());
        let expected = format_args!("a write at {} and nothing after it", last + 1);
        let is_last = (written, found) == (last + 1, (last + 1, true));
        ensure(is_last, expected, format_args!("{written}, {found:?}"))?;
        failing("a close", db.close())
    }

    fn checkpoints(&mut self, db: &Db, acked: &[AckedOp]) -> Result<(), EarlyEnd> {
        let violated = |broken| EarlyEnd::Violation(self.cycle, broken);
        for slot in 0..SLOTS {
            let dir = self.site.checkpoint(slot);
            let is_made = acked.iter().any(|ack| ack.checkpoint == Some(slot));
            if !is_made && self.site.is_empty(&dir)? {
                continue;
            }
            if !is_made && !self.site.has_current(&dir)? {
                let again = failing("an unfinished checkpoint made again", db.checkpoint(&dir));
                again.map_err(violated)?;
                self.report.checkpoints_again += 1;
                continue;
            }
            let made = failing("a checkpoint", tiny_options().open_read_only(&dir));
            made.and_then(|made| self.books.judge_checkpoint(&made, slot, acked))
                .map_err(violated)?;
            self.report.checkpoints += u64::from(is_made);
        }
        Ok(())
    }
}
