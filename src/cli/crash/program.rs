//! The command `beach-crash run -- PROGRAM`, whose test is in `lab::program::kill`.

mod report;

use std::path::PathBuf;
use std::time::Duration;

use super::user_commands::parse_dump;
use super::{INTERRUPT, campaign};
use crate::cli::args::crash::{KillArgs, ProgramArgs};
use crate::cli::{CliResult, CommandError, Output, ShutdownGuard, waiting};
use crate::lab::program::contents::ContentSource;
use crate::lab::program::kill::{Criterion, KillOptions, KillTest};

/// The default of `--wait`.
const DEFAULT_WAIT: Duration = Duration::from_secs(30);

/// Runs the cycles and prints the result.
pub(super) fn run(args: &ProgramArgs, extent: &KillArgs, out: &mut Output) -> CliResult {
    let _shutdown = ShutdownGuard::begin();
    let options = KillOptions {
        program: &args.program,
        server: args.server.commands(),
        kill_at: &args.kill_at,
        wants_tracing: !args.no_trace,
        wait: args.wait,
        seed: campaign::seed_or_random(extent.seed),
        interrupt: INTERRUPT,
    };
    let mut test = KillTest::begin(options, args.criterion()?)?;
    if !test.runner.supervisor.is_tracing && !args.no_trace {
        out.warn("cannot trace system calls here (this needs ptrace, on Linux 5.3 or later): the program is killed only at random moments");
    }

    let usual = match args.kill_at.len() as u64 {
        0 => extent.profile.pick(100, 2000),
        points => 10 * points,
    };
    let cycles = extent.cycles.or(extent.duration.is_none().then_some(usual));
    let began = waiting::now();
    let mut progress = out.count_bar("cycles", cycles);
    let is_late = || extent.duration.is_some_and(|it| began.elapsed().as_secs() >= it);

    let mut failure = None;
    for cycle in 1..=cycles.unwrap_or(u64::MAX) {
        let execution = test.execute(cycle)?;
        progress.set(cycle);
        let is_checked = execution.plan.is_checked
            || execution.site.is_none()
            || execution.has_timed_out()
            || cycles == Some(cycle)
            || is_late();
        report::cycle(cycle, &execution, is_checked, out)?;
        failure = test.end_cycle(execution, is_checked)?;
        if failure.is_some() || (is_checked && is_late()) {
            break;
        }
    }
    drop(progress);

    match failure {
        None => test.conclude(out),
        Some(failure) => test.report_failure(failure, out),
    }
}

impl ProgramArgs {
    fn criterion(&self) -> CliResult<Criterion<'_>> {
        if let Some(command) = &self.check {
            return Ok(Criterion::Check(command));
        }
        let named = self.db.clone().or_else(|| std::env::var_os("BEACH_DB").map(PathBuf::from));
        match (&self.dump, named.filter(|dir| !dir.as_os_str().is_empty())) {
            (Some(command), _) => Ok(Criterion::Compare(ContentSource::dump(command, parse_dump))),
            (None, Some(dir)) => Ok(Criterion::Compare(ContentSource::Store(dir))),
            (None, None) => {
                let what = "no store named; give --db DIR or set BEACH_DB=DIR, or use --dump COMMAND for another database, or --check COMMAND for any other program";
                Err(CommandError::Usage(what.to_owned()))
            }
        }
    }
}
