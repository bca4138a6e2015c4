//! `beach-crash run` and `beach-crash bank`, and the worker that they kill.

use std::ffi::OsString;
use std::io;
use std::path::Path;
use std::sync::Arc;

use super::{artifacts, campaign};
use crate::Db;
use crate::backup::{self, CheckOptions};
use crate::cli::scratch::ScratchDir;
use crate::cli::{
    ByteString, CliResult, CommandError, Output, ShutdownGuard, Status, fields, plural, signals,
    waiting,
};
use crate::crash::args::{BankArgs, KillArgs, Profile, RunArgs};
use crate::crash::evidence::{EvidenceView, dump_commands};
use crate::lab::evidence::Evidence;
use crate::lab::workers::controller;
use crate::lab::{self, Config, Cycle, EarlyEnd, FAILPOINTS, Report, StreamKind, WorkerConfig};
use crate::runtime::Runtime;
use crate::runtime::threads::ThreadRuntime;
use crate::sys::processes::own_executable;
use crate::vfs::Lock;

/// The number of threads that continuously check the bank's total.
const READERS: u64 = 2;

/// The last line of a kill test that has passed.
pub(crate) const NOTHING_LOST: &str =
    "nothing was lost: after each kill, every acknowledged write was there";

impl Profile {
    /// The value for this profile.
    pub(super) fn pick<T>(self, ci: T, full: T) -> T {
        match self {
            Profile::Ci => ci,
            Profile::Full => full,
        }
    }
}

/// Runs the worker process that the test kills.
pub(crate) fn work(dir: &Path, bank: bool) -> CliResult {
    let readers = if bank { READERS } else { 0 };
    let mut config = WorkerConfig { bank, readers, ..WorkerConfig::new(dir) };
    if let Ok(failpoint) = std::env::var("BEACH_FAILPOINT") {
        config.vfs = lab::with_failpoint(&failpoint, Arc::clone(&config.vfs), &config.closing)?;
    }
    let runtime: Arc<dyn Runtime> = Arc::new(ThreadRuntime::default());
    lab::work(&config, &runtime, &mut io::stdin().lock(), Box::new(io::stdout()))?;
    Ok(Status::Done)
}

/// `run` without a program, which tests BeachDB itself. `has_separator` says whether the command line contains `--`.
pub(crate) fn run(args: &RunArgs, has_separator: bool, out: &mut Output) -> CliResult {
    // With an empty variable, `run -- $PROGRAM` would test BeachDB instead, and pass.
    if has_separator && (args.dir.is_none() || args.own.db.is_some()) {
        let what = "no program follows --; name your program, or leave out -- to test BeachDB";
        return Err(CommandError::Usage(what.to_owned()));
    }
    if args.failpoints && !cfg!(any(feature = "failpoints", debug_assertions)) {
        let how = "cargo build --release --features failpoints";
        return Err(CommandError::Usage(format!(
            "this build has no failpoints; rebuild with: {how}"
        )));
    }

    // The guard comes first, so that a signal cannot leave the temporary directory behind.
    let _shutdown = ShutdownGuard::begin();
    let place = match &args.dir {
        Some(dir) => {
            crate::vfs::expect_parent(dir)?;
            TestPlace::Named(dir)
        }
        None => TestPlace::Temporary(ScratchDir::create("crash")?),
    };
    let lock = match &args.own.db {
        Some(store) => copy_store(store, place.path())?,
        None => controller::prepare(place.path(), None)?,
    };
    kill_and_verify(place, lock, &args.kills, StreamKind::Workload, args.failpoints, out)
}

/// Checks the user's store, and copies it into the directory of the test.
fn copy_store(store: &Path, dir: &Path) -> CliResult<Box<dyn Lock>> {
    let db = waiting::retry_while_moved(|| Db::open_read_only(store))?;
    let real_store = store.canonicalize().map_err(CommandError::file("find", store))?;
    let whole_dir = std::path::absolute(dir).map_err(CommandError::file("find", dir))?;
    let existing = whole_dir.ancestors().find_map(|part| part.canonicalize().ok());
    if existing.is_some_and(|it| it.starts_with(&real_store))
        || dir.canonicalize().is_ok_and(|it| real_store.starts_with(it))
    {
        let what = "the store and the directory of the test must not contain each other; give another --dir";
        return Err(CommandError::Usage(what.to_owned()));
    }

    backup::verify(store, &CheckOptions::default())?;
    let activity = format!("copying {} (--dir names another place for the copy)", store.display());
    controller::prepare(dir, Some(&db)).map_err(CommandError::during(activity))
}

/// `bank`: like `run`, but the workers transfer money between accounts.
pub(crate) fn bank(args: &BankArgs, out: &mut Output) -> CliResult {
    let _shutdown = ShutdownGuard::begin();
    crate::vfs::expect_parent(&args.dir)?;
    let lock = controller::prepare(&args.dir, None)?;
    kill_and_verify(
        TestPlace::Named(&args.dir),
        lock,
        &args.kills,
        StreamKind::Bank,
        /* failpoints */ false,
        out,
    )
}

/// The directory in which BeachDB is killed.
enum TestPlace<'a> {
    /// The directory of `--dir`, which is always kept.
    Named(&'a Path),
    /// A temporary directory, which is kept only after a violation.
    Temporary(ScratchDir),
}

impl TestPlace<'_> {
    fn path(&self) -> &Path {
        match self {
            TestPlace::Named(dir) => dir,
            TestPlace::Temporary(scratch) => scratch.path(),
        }
    }

    fn keep(self) {
        if let TestPlace::Temporary(scratch) = self {
            scratch.keep();
        }
    }
}

/// Runs the cycles and prints the result. The caller holds a [`ShutdownGuard`].
fn kill_and_verify(
    place: TestPlace<'_>,
    lock: Box<dyn Lock>,
    args: &KillArgs,
    kind: StreamKind,
    failpoints: bool,
    out: &mut Output,
) -> CliResult {
    let seed = campaign::seed_or_random(args.seed);
    let kills = args.profile.pick(100, 2000);
    // Add spare cycles, because about one worker in fourteen finishes before it is killed.
    let by_profile = kills + kills / 8;
    let cycles = args.cycles.or(args.duration.is_none().then_some(by_profile));
    let config = Config {
        dir: place.path().to_owned(),
        kind,
        seed,
        cycles,
        duration_ms: args.duration.map(|seconds| seconds.saturating_mul(1000)),
        failpoints,
        remove_dir: |dir| std::fs::remove_dir(dir),
        worker: worker_command(place.path(), kind)?,
    };

    let mut view = EvidenceView::new(args, None, out);
    let mut progress = view.bar("cycles", cycles, out);
    let mut printed = Ok(());
    let mut killed = 0;
    let mut slowest_us = 0;
    let stopping = || signals::caught().is_some();
    let mut on_worker = |evidence: &Evidence, cycle: Option<&Cycle>| {
        if printed.is_ok() {
            printed = print_worker(&mut view, evidence, cycle, out);
        }
        let Some(cycle) = cycle else { return };
        killed += u64::from(cycle.killed);
        slowest_us = cycle.reopen_us.max(slowest_us);
        progress.set(cycle.cycle);
        progress.note(format!(
            "{}, opened in {} us, {slowest_us} us at most",
            plural(killed, "kill"),
            cycle.reopen_us
        ));
    };
    let (report, ended) =
        controller::run(&config, &ThreadRuntime::default(), &stopping, &mut on_worker);
    drop(progress);
    drop(lock);
    let printed = printed.and_then(|()| view.end(out));
    let earlier_keys = ended.as_ref().ok().copied().flatten();
    let ended = ended.map(drop);

    // Keep the evidence first, because any of the output below can fail.
    let is_named = matches!(place, TestPlace::Named(_));
    if matches!(ended, Err(EarlyEnd::Violation(..))) {
        place.keep();
    } else if let Err(interruption) = signals::check() {
        if ended.is_ok() {
            print_report(out, seed, &report, 0, &[], None)?;
        }
        return Err(interruption);
    }
    printed?;

    let violation = artifacts::violation(ended, "run the worker")?;
    let artifact = config.dir.join("artifact.json");
    if let Some((cycle, broken)) = &violation {
        let artifact = ByteString::of(&artifact);
        out.report(fields!("violation", cycle, seed, ..broken, artifact))?;
    }

    let mut missing = Vec::new();
    if violation.is_none() && args.profile == Profile::Full && earlier_keys.is_none() {
        missing = uncovered(&report, kind, failpoints);
        if cycles >= Some(by_profile) && report.kills < kills {
            missing.push(format!("{kills} kills"));
        }
    }
    print_report(out, seed, &report, u64::from(violation.is_some()), &missing, earlier_keys)?;
    if view.is_shown() && (is_named || violation.is_some()) {
        print_dump_commands(&config.dir.join("store"), out)?;
    }
    if violation.is_none() && report.kills == 0 {
        let why = "no verdict: no worker was killed, so recovery was not tested; run more cycles";
        return Err(CommandError::Vacuous(why.to_owned()));
    }
    if !missing.is_empty() {
        out.error(format!(
            "no violation, but these required events never occurred: {}",
            missing.join(", ")
        ));
        return Ok(Status::Undecided);
    }

    let left =
        "the store is kept in its state after the kill; to check it again: beach-crash replay";
    let artifact = artifact.display();
    let describe =
        |(cycle, broken)| format!("seed {seed}, cycle {cycle}: {broken}; {left} {artifact}");
    campaign::verdict(violation.map(describe), out)
}

fn print_worker(
    view: &mut EvidenceView,
    evidence: &Evidence,
    cycle: Option<&Cycle>,
    out: &mut Output,
) -> CliResult<()> {
    if let Some(cycle) = cycle {
        let Evidence { pid, killed_at, replay, verdict, .. } = evidence;
        let dropped_bytes = replay.map(|replay| replay.dropped_bytes);
        out.report(fields!("cycle", ..cycle, pid, phase: killed_at, dropped_bytes, verdict))?;
        out.flush_stdout()?;
    }
    view.print(evidence, out)
}

fn print_dump_commands(store: &Path, out: &mut Output) -> CliResult<()> {
    let commands = dump_commands(store);
    if commands.is_empty() {
        return Ok(());
    }
    out.lines(format_args!(
        "\nto see the store as the last process left it, run:\n  {}",
        commands.join("\n  ")
    ))
}

/// The command line that runs this program as the worker.
fn worker_command(dir: &Path, kind: StreamKind) -> CliResult<Vec<OsString>> {
    let program = own_executable().map_err(CommandError::trying("find this program"))?;
    let mut words = vec![program.into(), "worker".into(), "--dir".into(), dir.into()];
    if kind == StreamKind::Bank {
        words.push("--bank".into());
    }
    Ok(words)
}

/// Returns the events that a full campaign must cover but that did not occur.
fn uncovered(report: &Report, kind: StreamKind, failpoints: bool) -> Vec<String> {
    let mut edits = vec!["flush", "compaction", "rotate", "grow", "rollover", "recovery"];
    if kind == StreamKind::Workload {
        edits.push("ingest");
    }
    let mut counts: Vec<(&str, u64)> = edits
        .into_iter()
        .map(|name| (name, report.edits.get(name).copied().unwrap_or(0)))
        .collect();
    counts.extend([
        ("a kill while opening", report.kills_while_opening),
        ("a kill while closing", report.kills_while_closing),
        ("a kill with an operation in flight", report.kills_in_flight),
        ("a snapshot", report.snapshots),
        ("a checkpoint", report.checkpoints),
        ("a checkpoint cut short", report.checkpoints_again),
        ("a second store", report.stores - 1),
    ]);
    let mut missing = campaign::uncovered(&counts);
    if failpoints {
        missing.extend(never_fired(report).map(|name| format!("failpoint {name}")));
    }
    missing
}

fn never_fired(report: &Report) -> impl Iterator<Item = &'static str> {
    FAILPOINTS.iter().copied().filter(|name| report.fired.get(name).is_none_or(|count| *count == 0))
}

fn print_report(
    out: &mut Output,
    seed: u64,
    report: &Report,
    violations: u64,
    missing: &[String],
    earlier_keys: Option<u64>,
) -> CliResult<()> {
    let never: Vec<&str> = never_fired(report).collect();
    out.summary(fields!(
        seed,
        cycles: report.cycles,
        states: report.cycles,
        ..report,
        never_fired: (!report.fired.is_empty()).then_some(&never),
        missing,
        earlier_keys,
        violations,
    ))?;

    out.sentence("", &format!(
        "{}, {} ({} while opening, {} while closing, {} with an operation in flight), {}, {}, seed \
         {seed}",
        plural(report.cycles, "cycle"),
        plural(report.kills, "kill"),
        report.kills_while_opening,
        report.kills_while_closing,
        report.kills_in_flight,
        plural(report.operations, "operation"),
        plural(violations, "violation"),
    ))?;
    let edits = |name: &str| report.edits.get(name).copied().unwrap_or(0);
    out.sentence(
        "",
        &format!(
            "the test covered {}, {} and {}; reopening after a kill took at most {:.1} ms",
            plural(edits("flush"), "flush"),
            plural(edits("compaction"), "compaction"),
            plural(report.recoveries, "recovery"),
            report.reopen_max_us as f64 / 1000.0,
        ),
    )?;

    if let Some(count) = earlier_keys {
        out.line(format!("the copy still has the store's {}, unchanged", plural(count, "key")))?;
    }
    if !report.fired.is_empty() {
        let kills: u64 = report.fired.values().sum();
        let mut line = format!("{kills} kills at {} failpoints", FAILPOINTS.len() - never.len());
        if !never.is_empty() {
            line += &format!("; never at {}", never.join(", "));
        }
        out.line(line)?;
    }

    if violations == 0 && report.kills > 0 {
        out.line("power loss was not tested: use `beach-crash power` for that")?;
        out.line(NOTHING_LOST)?;
    }
    Ok(())
}
