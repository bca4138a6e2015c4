//! `beach-crash run -- PROGRAM`: kills the user's own program, and checks its data after the kills.
//!
//! A cycle is one execution of the program. The data is checked after most cycles, but not after
//! all: a `--dump` or `--check` command may repair the data, and the program's own recovery would
//! then never run. A store given by `--db` is opened read-only, so it is checked after every cycle.

pub(super) mod checks;
mod execution;
mod judge;
mod kill_point;
pub(super) mod pipes;
mod planner;
mod report;
mod steps;
pub(super) mod transcript;

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use serde::Serialize;

use super::campaign;
use super::run::KillArgs;
use crate::cli::{CliResult, CommandError, Output, ShutdownGuard, parse_duration, waiting};
use crate::lab::SeededRng;
use checks::{CommandRunner, ContentSource};
use execution::{KillPlan, ProgramExecution, ProgramOutput};
use judge::{CommandJudge, KeyJudge, ProgramFailure};
use kill_point::{KillPoint, KillSite, KillTrigger};
use planner::KillPlanner;
use transcript::Transcript;

/// The default of `--wait`.
const DEFAULT_WAIT: Duration = Duration::from_secs(30);
/// The least time that `--dump` and `--check` get, so that a short `--wait` gives no false alarm.
const COMMAND_WAIT_MIN: Duration = Duration::from_secs(2);
/// With `--check`, the program need not print. This is the longest wait for its next line.
const LINE_WAIT_MAX: Duration = Duration::from_secs(5);

/// The options of `run` for testing the user's own program.
#[derive(Clone, Debug, clap::Args)]
#[command(next_help_heading = "Your own program")]
pub(crate) struct ProgramArgs {
    /// The store that the program writes to. The test only reads it, and passes its path to the
    /// program in BEACH_DB [default: $BEACH_DB]
    #[arg(long, value_name = "DIR", conflicts_with_all = ["dir", "dump"])]
    db: Option<PathBuf>,
    /// To test another database: a shell command that prints all its keys and values in the format
    /// of `beach load`
    #[arg(long, value_name = "COMMAND", conflicts_with = "dir")]
    dump: Option<String>,
    /// To test any other program: a shell command that exits with 0 if the program's files are
    /// acceptable. BEACH_PRINTED names a file with the lines that the program has printed in all
    /// cycles so far
    #[arg(long, value_name = "COMMAND", conflicts_with_all = ["dir", "db", "dump"])]
    check: Option<String>,
    /// Always kill at this point, 10 times by default: 12:fsync:2 is the second fsync after the
    /// 12th `ok`, and 12:350us is 350 microseconds after that `ok`. With --check, every printed
    /// line counts as an `ok`. Several points, separated by commas, kill consecutive cycles, and
    /// the data is checked only after the last point
    #[arg(long, value_name = "POINT", value_delimiter = ',', conflicts_with = "dir")]
    kill_at: Vec<KillPoint>,
    /// Do not trace system calls with ptrace; kill only at random moments
    #[arg(long, conflicts_with = "dir")]
    no_trace: bool,
    /// How long to wait for the next `ok`, and for --dump or --check to finish. Give a number of
    /// seconds, or a duration such as 2m
    #[arg(long, value_name = "SECS", default_value = "30", value_parser = parse_duration, conflicts_with = "dir")]
    wait: Duration,
    /// The program to kill, and its arguments
    #[arg(last = true, value_name = "PROGRAM")]
    pub program: Vec<OsString>,
}

/// The totals of a run.
#[derive(Debug, Default, Serialize)]
struct ProgramCounts {
    cycles: u64,
    kills: u64,
    kills_at_calls: u64,
    operations: u64,
    /// The number of times that the data was checked after a cycle.
    states: u64,
}

/// How the data is judged.
enum Judge {
    Keys(KeyJudge),
    Command(CommandJudge),
}

struct ProgramTest<'a> {
    args: &'a ProgramArgs,
    /// Runs `--dump` and `--check`.
    runner: CommandRunner<'a>,
    judge: Judge,
    planner: KillPlanner,
    first_seed: u64,
    counts: ProgramCounts,
    /// The executions since the data was last found acceptable.
    unchecked: Vec<ProgramExecution>,
}

/// Runs the cycles and prints the result.
pub(super) fn run(args: &ProgramArgs, extent: &KillArgs, out: &mut Output) -> CliResult {
    let shutdown = ShutdownGuard::begin();
    let mut test = ProgramTest::begin(args, &shutdown, campaign::seed_or_random(extent.seed), out)?;
    let usual = match args.kill_at.len() as u64 {
        0 => extent.profile.pick(100, 2000),
        points => 10 * points,
    };
    let cycles = extent.cycles.or(extent.duration.is_none().then_some(usual));
    let (began, mut progress) = (waiting::now(), out.count_bar("cycles", cycles));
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
        test.unchecked.push(execution);
        failure = test.end_cycle(is_checked)?;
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
    /// Returns where the keys are read from, if there is no `--check`.
    fn source(&self) -> CliResult<ContentSource> {
        let named = self.db.clone().or_else(|| std::env::var_os("BEACH_DB").map(PathBuf::from));
        match (&self.dump, named.filter(|dir| !dir.as_os_str().is_empty())) {
            (Some(command), _) => Ok(ContentSource::Command(command.clone())),
            (None, Some(dir)) => Ok(ContentSource::Store(dir)),
            (None, None) => {
                let what = "no store named; give --db DIR or set BEACH_DB=DIR, or use --dump COMMAND for another database, or --check COMMAND for any other program";
                Err(CommandError::Usage(what.to_owned()))
            }
        }
    }
}

impl<'a> ProgramTest<'a> {
    fn begin(
        args: &'a ProgramArgs,
        shutdown: &'a ShutdownGuard,
        first_seed: u64,
        out: &mut Output,
    ) -> CliResult<ProgramTest<'a>> {
        let supervisor = checks::supervisor(!args.no_trace)?;
        if !supervisor.is_tracing {
            if args.kill_at.iter().any(|point| matches!(point.trigger, KillTrigger::Call(..))) {
                return Err(CommandError::Usage(
                    "--kill-at names a system call, but system calls cannot be traced without ptrace"
                        .to_owned(),
                ));
            } else if !args.no_trace {
                out.warn("cannot trace system calls here (this needs ptrace, on Linux 5.3 or later): the program is killed only at random moments");
            }
        }
        let wait = args.wait.max(COMMAND_WAIT_MIN);
        let runner = CommandRunner { supervisor, shutdown, wait, dir: None };
        let judge = match &args.check {
            Some(command) => Judge::Command(CommandJudge::begin(command, &runner)?),
            None => Judge::Keys(KeyJudge::begin(args.source()?, &runner)?),
        };
        let may_repair = args.check.is_some() || args.dump.is_some();
        let planner = KillPlanner::new(supervisor.is_tracing, args.check.is_none(), may_repair);
        let (counts, unchecked) = (ProgramCounts::default(), Vec::new());
        Ok(ProgramTest { args, runner, judge, planner, first_seed, counts, unchecked })
    }

    fn seed(&self, cycle: u64) -> u64 {
        self.first_seed.wrapping_add(cycle - 1)
    }

    fn plan(&self, cycle: u64) -> KillPlan {
        let points = &self.args.kill_at;
        let Some(index) = (cycle - 1).checked_rem(points.len() as u64) else {
            return self.planner.plan(cycle, &mut SeededRng::new(self.seed(cycle), 0));
        };
        let is_checked = index as usize + 1 == points.len();
        KillPlan { is_checked, ..KillPlan::at(points[index as usize], self.args.wait) }
    }

    fn execute(&mut self, cycle: u64) -> CliResult<ProgramExecution> {
        let ProgramArgs { program, kill_at, wait, .. } = self.args;
        let mut command = Command::new(&program[0]);
        command.args(&program[1..]).env("BEACH_SEED", self.seed(cycle).to_string());
        let (output, wait) = match &self.judge {
            Judge::Keys(judge) => {
                if let ContentSource::Store(dir) = &judge.source {
                    command.env("BEACH_DB", dir);
                }
                (ProgramOutput::Operations(Transcript::default()), *wait)
            }
            Judge::Command(_) => {
                let longest = if kill_at.is_empty() { LINE_WAIT_MAX } else { Duration::MAX };
                (ProgramOutput::Text(Vec::new()), longest.min(*wait))
            }
        };
        let (runner, plan) = (CommandRunner { wait, ..self.runner }, self.plan(cycle));
        let execution =
            ProgramExecution::run(&runner, command, plan, output, &mut self.planner.coverage)?;
        self.counts.cycles += 1;
        self.counts.kills += u64::from(execution.site.is_some());
        self.counts.kills_at_calls +=
            u64::from(execution.site.as_ref().is_some_and(KillSite::is_at_call));
        self.counts.operations += execution.confirmed();
        Ok(execution)
    }

    /// Checks the data if `is_checked` is set. Returns the failure that ends the run, if any.
    fn end_cycle(&mut self, is_checked: bool) -> CliResult<Option<ProgramFailure>> {
        let mut failure = match &mut self.judge {
            _ if !is_checked => None,
            Judge::Keys(judge) => judge.judge(&self.runner, &mut self.unchecked)?,
            Judge::Command(judge) => judge.judge(&self.runner, &self.unchecked)?,
        };
        self.counts.states += u64::from(is_checked);
        let (changed, unchanged) = self.key_changes();
        if let Some(last) = self.unchecked.last() {
            self.planner.learn(last, unchanged > changed / 4);
            let is_violation = matches!(failure, Some(ProgramFailure::Violation(_)));
            if last.site.is_none() && !last.status.success() && !is_violation {
                let why = format!("the program failed ({}){}", last.status, last.errors);
                failure = Some(ProgramFailure::Undecided(why));
            }
        }
        if is_checked && failure.is_none() {
            self.unchecked.clear();
        }
        Ok(failure)
    }

    /// Returns how many keys the confirmed operations changed, and how many they left unchanged.
    fn key_changes(&self) -> (u64, u64) {
        match &self.judge {
            Judge::Keys(judge) => (judge.changed, judge.unchanged),
            Judge::Command(_) => (0, 0),
        }
    }
}
