//! The command `beach-crash run -- PROGRAM`, whose test is in `lab::program::kill`.

mod report;

use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::cli::args::crash::{KillArgs, ProgramArgs, RunArgs};
use crate::cli::crash::evidence::EvidenceView;
use crate::cli::crash::user_commands::parse_dump;
use crate::cli::crash::{INTERRUPT, campaign};
use crate::cli::{CliResult, CommandError, Output, ShutdownGuard, plural, waiting};
use crate::lab::program::criterion::Criterion;
use crate::lab::program::kill::execution::Aim;
use crate::lab::program::kill::first_start::{FirstStartCoverage, ProgramKind};
use crate::lab::program::kill::history::Round;
use crate::lab::program::kill::judge::ProgramFailure;
use crate::lab::program::kill::{Judge, KillOptions, KillTest};

/// The default of `--wait`.
const DEFAULT_WAIT: Duration = Duration::from_secs(30);

/// Runs the test and prints the result.
pub(crate) fn run(args: &RunArgs, out: &mut Output) -> CliResult {
    let _shutdown = ShutdownGuard::begin();
    let own = &args.own;
    let default_db = std::env::var_os("BEACH_DB").map(PathBuf::from);
    let mut test = KillTest::begin(KillOptions {
        program: &own.program,
        criterion: own.criterion(default_db.as_deref())?,
        dir: args.dir.as_deref(),
        setup: own.setup.as_deref(),
        server: own.server.commands(),
        kill_at: &own.kill_at,
        wants_tracing: !own.no_trace,
        wait: own.wait,
        duration: args.kills.duration.map(Duration::from_secs),
        seed: campaign::seed_or_random(args.kills.seed),
        interrupt: INTERRUPT,
    })?;
    if !test.runner.supervisor.is_tracing && !own.no_trace {
        out.warn("cannot trace system calls here (this needs ptrace, on Linux 5.3 or later): the program is killed only at random moments");
    }

    if let (None, Criterion::Db(store), Judge::Keys(judge)) =
        (&args.dir, test.options.criterion, &test.judge)
        && judge.key_count() > 0
    {
        let keys = plural(judge.key_count(), "key");
        out.warn(format_args!(
            "the program writes to the store {} itself, which already has {keys}",
            store.display()
        ));
    }

    let mut view = EvidenceView::new(&args.kills, Some(test.options.criterion), out);
    let failure = run_rounds(&mut test, &args.kills, &mut view, out)?;
    view.end(out)?;
    match failure {
        None => test.conclude(own.require_complete, out),
        Some(failure) => test.report_failure(failure, out),
    }
}

/// Runs the program again and again, and returns the first failure.
fn run_rounds(
    test: &mut KillTest<'_>,
    extent: &KillArgs,
    view: &mut EvidenceView,
    out: &mut Output,
) -> CliResult<Option<ProgramFailure>> {
    let usual = match test.options.kill_at.len() as u64 {
        0 => extent.profile.pick(100, 2000),
        points => 10 * points,
    };
    let cycles = extent.cycles.or(extent.duration.is_none().then_some(usual));
    let began = waiting::now();
    let is_late = || extent.duration.is_some_and(|seconds| began.elapsed().as_secs() >= seconds);

    if test.chooses_steps() && cycles != Some(0) {
        let failure = kill_first_start(test, view, out)?;
        if failure.is_some() || test.kind == ProgramKind::OneTimeJob {
            return Ok(failure);
        }
    }

    let mut progress = view.bar("cycles", cycles, out);
    for cycle in 1..=cycles.unwrap_or(u64::MAX) {
        let execution = test.execute_cycle(cycle)?;
        progress.set(cycle);
        let is_checked = execution.plan.is_checked
            || execution.site.is_none()
            || execution.has_timed_out()
            || cycles == Some(cycle)
            || is_late();

        let cycle_fields = report::cycle_fields(cycle, &execution, is_checked);
        let failure = test.end_round(execution, is_checked);
        if let Some(last) = test.history.all.last() {
            report::cycle(cycle_fields, &last.evidence, out)?;
            view.print(&last.evidence, out)?;
        }
        if let Some(failure) = failure? {
            return Ok(Some(failure));
        }
        if is_checked && is_late() {
            break;
        }
    }

    if !test.needs_last_start() {
        return Ok(None);
    }
    let failure = test.start(Round::LastStart, Aim::Progress)?;
    if let Some(last) = test.history.all.last() {
        view.print(&last.evidence, out)?;
    }
    Ok(failure)
}

/// Kills the first start, prints the rows, and warns of whatever was left out.
fn kill_first_start(
    test: &mut KillTest<'_>,
    view: &mut EvidenceView,
    out: &mut Output,
) -> CliResult<Option<ProgramFailure>> {
    let seconds = test.options.wait.as_secs_f64();
    let mut notice = test.awaits_exit().then(|| {
        out.waiting_notice(format!(
            "first run: waiting up to {seconds} s for the program to exit (--wait)"
        ))
    });
    let mut progress = out.count_bar("steps of the first start", None);
    let mut step_count = 0;
    let failure = test.kill_first_start(&mut || {
        notice = None;
        step_count += 1;
        progress.set(step_count);
    })?;
    drop(notice);
    drop(progress);

    let suspects = if failure.is_some() { test.history.suspects() } else { &[] };
    let suspected_kills = suspects.iter().filter(|it| it.was_killed()).count() as u64;
    view.print_first_start(test.counts.first_start_kills - suspected_kills, out)?;
    for suspect in suspects {
        view.print(&suspect.evidence, out)?;
    }

    if test.is_data_outside() {
        out.warn("the program's data lies outside --dir, so the test continues without restoring the starting contents");
    }
    if failure.is_some() {
        return Ok(failure);
    }
    if test.kind == ProgramKind::CutShort {
        out.warn("the first normal run was ended early, and may have further steps; raise --duration, or lower --wait");
    }
    let omission = match test.first_start {
        FirstStartCoverage::Untested | FirstStartCoverage::EveryKind => return Ok(None),
        FirstStartCoverage::TooManySteps => {
            "killed at all of its steps, because it has too many for this test"
        }
        FirstStartCoverage::OutOfTime => {
            "killed at all of its steps, because its share of the time was used; raise --duration"
        }
        FirstStartCoverage::Stalled => {
            "killed at all of its steps, because one start did not reach them in time; see --wait"
        }
        FirstStartCoverage::LacksRestarts => {
            "restarted after each kill, because its share of the time was used; raise --duration"
        }
    };
    out.warn(format_args!("the program's first start was not {omission}"));
    Ok(None)
}

impl ProgramArgs {
    fn criterion<'a>(&'a self, default_db: Option<&'a Path>) -> CliResult<Criterion<'a>> {
        if let Some(command) = &self.check {
            return Ok(Criterion::Check(command));
        }
        let named = self.db.as_deref().or(default_db);
        match (&self.dump, named.filter(|dir| !dir.as_os_str().is_empty())) {
            (Some(command), _) => Ok(Criterion::Dump(command, parse_dump)),
            (None, Some(dir)) => Ok(Criterion::Db(dir)),
            (None, None) => {
                let what = "no store named; give --db DIR or set BEACH_DB=DIR, or use --dump COMMAND for another database, or --check COMMAND for any other program";
                Err(CommandError::Usage(what.to_owned()))
            }
        }
    }
}
