//! The command `beach-crash run -- PROGRAM`, whose test is in `lab::program::kill`.

mod report;

use std::path::{Path, PathBuf};
use std::time::Duration;

use super::user_commands::parse_dump;
use super::{INTERRUPT, campaign};
use crate::cli::args::crash::{KillArgs, ProgramArgs, RunArgs};
use crate::cli::{CliResult, CommandError, Output, ShutdownGuard, waiting};
use crate::lab::program::criterion::Criterion;
use crate::lab::program::kill::judge::ProgramFailure;
use crate::lab::program::kill::{KillOptions, KillTest, Round};

/// The default of `--wait`.
const DEFAULT_WAIT: Duration = Duration::from_secs(30);

/// Runs the test and prints the result.
pub(super) fn run(args: &RunArgs, out: &mut Output) -> CliResult {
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
        seed: campaign::seed_or_random(args.kills.seed),
        interrupt: INTERRUPT,
    })?;
    if !test.runner.supervisor.is_tracing && !own.no_trace {
        out.warn("cannot trace system calls here (this needs ptrace, on Linux 5.3 or later): the program is killed only at random moments");
    }

    match run_rounds(&mut test, &args.kills, out)? {
        None => test.conclude(out),
        Some(failure) => test.report_failure(failure, out),
    }
}

/// Runs the program again and again, and returns the first failure.
fn run_rounds(
    test: &mut KillTest<'_>,
    extent: &KillArgs,
    out: &mut Output,
) -> CliResult<Option<ProgramFailure>> {
    let usual = match test.options.kill_at.len() as u64 {
        0 => extent.profile.pick(100, 2000),
        points => 10 * points,
    };
    let cycles = extent.cycles.or(extent.duration.is_none().then_some(usual));
    let began = waiting::now();
    let has_used = |share: f64| {
        extent.duration.is_some_and(|it| began.elapsed().as_secs_f64() >= it as f64 * share)
    };

    if test.chooses_steps() && cycles != Some(0) {
        let mut progress = out.count_bar("steps of the first start", None);
        let failure = test.kill_first_start(&mut |steps| {
            progress.set(steps);
            !has_used(0.5)
        })?;
        drop(progress);
        if failure.is_some() {
            return Ok(failure);
        }

        if !test.is_first_start_done {
            let why = if has_used(0.5) {
                "half of the time was used; raise --duration"
            } else {
                "it has too many for this test"
            };
            out.warn(format_args!(
                "the program's first start was not killed at all of its steps, because {why}"
            ));
        }
    }

    let mut progress = out.count_bar("cycles", cycles);
    for cycle in 1..=cycles.unwrap_or(u64::MAX) {
        let execution = test.execute(Round::Cycle(cycle))?;
        progress.set(cycle);
        let is_checked = execution.plan.is_checked
            || execution.site.is_none()
            || execution.has_timed_out()
            || cycles == Some(cycle)
            || has_used(1.0);
        report::cycle(cycle, &execution, is_checked, out)?;
        if let Some(failure) = test.end_round(execution, is_checked)? {
            return Ok(Some(failure));
        }
        if is_checked && has_used(1.0) {
            break;
        }
    }

    if !test.needs_last_start() {
        return Ok(None);
    }
    let execution = test.execute(Round::LastStart)?;
    Ok(test.end_round(execution, /* is_checked */ true)?)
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
