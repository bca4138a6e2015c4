//! The command `beach-crash run -- PROGRAM`. The test in `lab::program::kill` decides everything, and
//! these modules only print: `progress` while it runs, and `report` at its end.

mod progress;
mod report;
mod wording;

use std::path::Path;
use std::time::Duration;

use crate::cli::args::crash::{ProgramArgs, RunArgs};
use crate::cli::crash::user_commands::parse_dump;
use crate::cli::crash::{INTERRUPT, campaign};
use crate::cli::{CliResult, Output, ShutdownGuard};
use crate::lab::program::criterion::Criterion;
use crate::lab::program::kill::{self, KillOptions, STATE_BEFORE_KILLS};
use crate::lab::program::saved_test::{Origin, Replayed};
use crate::lab::program::trial::{DEFAULT_STORE, TrialOptions};
use progress::Progress;

/// The least time that `--dump` and `--check` get, so that a short `--wait` gives no false alarm.
const COMMAND_WAIT_MIN: Duration = Duration::from_secs(2);

/// Runs the test and prints the result.
pub(super) fn run(args: &RunArgs, origin: Origin<'_>, out: &mut Output) -> CliResult {
    let _shutdown = ShutdownGuard::begin();
    let RunArgs { own, kills, .. } = args;
    let usual_cycles = match own.kill_at.len() as u64 {
        0 => kills.profile.pick(100, 2000),
        points => 10 * points,
    };
    let seed = match origin {
        Origin::Typed(_) => kills.seed,
        Origin::Replayed(replayed) => replayed.test.seed,
    };
    let options = KillOptions {
        trial: TrialOptions {
            origin,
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
        kill_at: &own.kill_at,
        wait: own.wait,
        cycles: kills.cycles.or(kills.duration.is_none().then_some(usual_cycles)),
        duration: kills.duration.map(Duration::from_secs),
        seed: campaign::seed_or_random(seed),
    };

    // The saved kills usually show the failure at once. Only the whole test can show that it is gone.
    if let Origin::Replayed(replayed) = origin {
        let mut options = options.clone();
        options.trial.origin = Origin::Replayed(Replayed { state: STATE_BEFORE_KILLS, ..replayed });
        let progress = &mut Progress::new(&options, kills, out);
        if let Some(report) = kill::repeat(&options, &replayed.test.kills, progress)? {
            return report::print(&options, &report, out);
        }
        out.sentence(
            "",
            "the saved kills showed no failure this time, so the whole test is repeated",
        )?;
    }

    let report = kill::run(&options, &mut Progress::new(&options, kills, out))?;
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
