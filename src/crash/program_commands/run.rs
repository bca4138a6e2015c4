//! The command `beach-crash run -- PROGRAM`. The test in `tester::kill` decides everything, and
//! these modules only print: `progress` while it runs, and `report` at its end.

mod progress;
mod report;

use std::path::Path;
use std::time::Duration;

use crate::cli::{CliResult, Output, ShutdownGuard};
use crate::crash::INTERRUPT;
use crate::crash::args::{Profile, ProgramArgs, RunArgs};
use crate::crash::lab_commands::campaign;
use crate::crash::tester::criterion::Criterion;
use crate::crash::tester::kill::{KillOptions, KillTest};
use crate::crash::tester::saved_test::{Invocation, Origin};
use crate::crash::tester::trial::{DEFAULT_STORE, TrialOptions};
use crate::crash::user_commands::parse_dump;

/// The least time that `--dump` and `--check` get, so that a short `--wait` gives no false alarm.
const COMMAND_WAIT_MIN: Duration = Duration::from_secs(2);

/// The number of cycles of `--profile full`.
const FULL_CYCLES: u64 = 2000;

/// Runs the test and prints the result.
pub(super) fn run(args: &RunArgs, invocation: &Invocation<'_>, out: &mut Output) -> CliResult {
    let _shutdown = ShutdownGuard::begin();
    let RunArgs { own, kills, .. } = args;
    let seed = match invocation.origin {
        Origin::Typed(_) => kills.seed,
        Origin::Replayed(replayed) => replayed.test.seed,
    };
    let is_full =
        kills.profile == Profile::Full && kills.duration.is_none() && own.kill_at.is_empty();
    let options = KillOptions {
        trial: TrialOptions {
            invocation: invocation.clone(),
            dir: args.dir.as_deref(),
            setup: own.setup.as_deref(),
            criterion: own.criterion(),
            server: own.server.commands(),
            wants_tracing: cfg!(target_os = "linux") && !own.no_trace,
            wait: own.wait.max(COMMAND_WAIT_MIN),
            ignore: &own.ignore,
            program: &own.program,
            interrupt: INTERRUPT,
        },
        is_service: own.service,
        kill_at: &own.kill_at,
        wait: own.wait,
        cycles: kills.cycles.or(is_full.then_some(FULL_CYCLES)),
        duration: kills.duration.map(Duration::from_secs),
        seed: campaign::seed_or_random(seed),
    };

    let mut test = KillTest::begin(&options)?;
    progress::run_once(&mut test, &options, out)?;

    // The saved starts usually show the failure at once. Only the whole test can show that it is gone.
    if let Origin::Replayed(replayed) = invocation.origin {
        test.repeat(&replayed.test.starts)?;
        if test.violation().is_none() {
            let text = "the saved kills showed no failure this time, so the whole test is repeated";
            out.sentence("", text)?;
        }
    }

    progress::search(&mut test, out)?;
    let report = progress::run_cycles(test, &options, kills, out)?;
    report::print(&options, &report, out)
}

impl ProgramArgs {
    fn criterion(&self) -> Criterion<'_> {
        match (&self.check, &self.dump) {
            (Some(command), _) => Criterion::Check(command),
            (_, Some(command)) => Criterion::Dump(command, parse_dump),
            _ => Criterion::Db(self.db.as_deref().unwrap_or(Path::new(DEFAULT_STORE))),
        }
    }
}
