//! The command `beach-crash run -- PROGRAM`. The test in `lab::program::kill` decides everything, and
//! these modules only print: `progress` while it runs, and `report` at its end.

mod progress;
mod repeat;
mod report;
mod wording;

use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::cli::args::crash::{ProgramArgs, RunArgs};
use crate::cli::crash::user_commands::parse_dump;
use crate::cli::crash::{INTERRUPT, campaign};
use crate::cli::{CliResult, CommandError, Output, ShutdownGuard};
use crate::lab::program::criterion::Criterion;
use crate::lab::program::kill::{self, KillOptions};
use progress::Progress;

/// Runs the test and prints the result.
pub(super) fn run(args: &RunArgs, out: &mut Output) -> CliResult {
    let _shutdown = ShutdownGuard::begin();
    let RunArgs { own, kills, .. } = args;
    let default_db = std::env::var_os("BEACH_DB").map(PathBuf::from);
    let usual_cycles = match own.kill_at.len() as u64 {
        0 => kills.profile.pick(100, 2000),
        points => 10 * points,
    };
    let options = KillOptions {
        program: &own.program,
        criterion: own.criterion(default_db.as_deref())?,
        dir: args.dir.as_deref(),
        setup: own.setup.as_deref(),
        server: own.server.commands(),
        kill_at: &own.kill_at,
        wants_tracing: !own.no_trace,
        wait: own.wait,
        cycles: kills.cycles.or(kills.duration.is_none().then_some(usual_cycles)),
        duration: kills.duration.map(Duration::from_secs),
        must_be_complete: own.require_complete,
        seed: campaign::seed_or_random(kills.seed),
        interrupt: INTERRUPT,
    };

    let report = kill::run(&options, &mut Progress::new(&options, kills, out))?;
    report::print(&options, &report, out)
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
