//! Code shared by the campaigns: running tasks on all processors, and the final report.

use std::ops::AddAssign;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use serde::Serialize;

use super::artifacts;
use crate::cli::{CliResult, CommandError, Output, Status, fields, waiting};
use crate::crash::args::{CampaignArgs, ExtentArgs};
use crate::lab::campaigns::artifact::{Artifact, FaultScenario};
use crate::lab::model::history::TestCase;
use crate::lab::model::oracle::catch_panic;
use crate::runtime::Runtime;
use crate::runtime::limits::processors;
use crate::runtime::threads::ThreadRuntime;
use crate::shell_command::{BEFORE_COMMAND, ShellCommand};

/// A campaign that runs at least this many histories fails if any kind of event that it should test
/// never occurred.
const COVERAGE_CYCLES_MIN: u64 = 100;

/// How often the monitoring thread checks the time and the progress.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

impl ExtentArgs {
    /// Returns the number of histories to run: `--cycles` if given, otherwise the profile's
    /// default.
    pub(super) fn cycles(&self, ci: u64, full: u64) -> u64 {
        self.cycles.unwrap_or(self.profile.pick(ci, full))
    }
}

/// Returns the given seed, or a random seed if there is none.
pub(crate) fn seed_or_random(seed: Option<u64>) -> u64 {
    seed.unwrap_or_else(|| ThreadRuntime::default().random_u64() >> 16)
}

/// Rejects a non-empty directory, because the test would not know which content to expect.
#[cfg(all(feature = "server", unix))]
pub(super) fn expect_empty(dir: &std::path::Path) -> CliResult<()> {
    if crate::cli::scratch::is_non_empty(dir) {
        let what = format!("{} is not empty; remove it, or name another directory", dir.display());
        return Err(CommandError::Usage(what));
    }
    Ok(())
}

/// The result of the tasks.
pub(super) struct TaskResults<T, F> {
    /// The sum of the results of the successful tasks.
    pub(super) sum: T,
    /// The failed task with the lowest number, and its failure.
    pub(super) failure: Option<(u64, F)>,
    /// The number of tasks that finished, including failed tasks.
    pub(super) played: u64,
    /// Whether all tasks succeeded.
    pub(super) is_complete: bool,
}

/// A run of similar tasks that has a progress bar of its own: its label, and its number of tasks.
/// The bar's time estimate is only right if the tasks take about equally long.
pub(super) type Stage = (&'static str, u64);

/// Runs histories on all processors. `setup` and `task` receive the number of each history. If a
/// task panics, the fault that it had injected is not known, so the artifact records the
/// placeholder scenario `unknown` instead.
pub(super) fn run_histories<T: Default + AddAssign + Send>(
    args: &CampaignArgs,
    out: &Output,
    stages: &[Stage],
    unknown: &FaultScenario,
    setup: impl Fn(u64) -> TestCase + Sync,
    task: impl Fn(&TestCase, u64) -> Result<T, Box<Artifact>> + Sync,
) -> CliResult<TaskResults<T, Box<Artifact>>> {
    run(&args.extent, out, stages, processors(), |number| {
        let setup = setup(number);
        catch_panic(|| task(&setup, number), |broken| unknown.clone().failed(&setup, broken))
    })
}

/// Runs the tasks of all stages, until one fails or the time is up. The tasks are numbered from 0
/// across the stages.
///
/// A signal ends the process immediately, because a task can take minutes and has nothing to clean
/// up outside the simulated disk.
pub(super) fn run<T: Default + AddAssign + Send, F: Send>(
    args: &ExtentArgs,
    out: &Output,
    stages: &[Stage],
    threads: usize,
    task: impl Fn(u64) -> Result<T, F> + Sync,
) -> CliResult<TaskResults<T, F>> {
    let began = waiting::now();
    let count = stages.iter().map(|(_, size)| *size).fold(0, u64::saturating_add);
    let next = AtomicU64::new(0);
    let done = AtomicU64::new(0);
    let stop = AtomicBool::new(false);
    let sum = Mutex::new(T::default());
    let failures = Mutex::new(Vec::new());

    let work = || {
        while !stop.load(Ordering::SeqCst) {
            let number = next.fetch_add(1, Ordering::SeqCst);
            if number >= count {
                return;
            }
            match task(number) {
                Ok(part) => {
                    *sum.lock() += part;
                    done.fetch_add(1, Ordering::SeqCst);
                }
                Err(found) => {
                    failures.lock().push((number, found));
                    stop.store(true, Ordering::SeqCst);
                }
            }
        }
    };

    // This thread draws the progress bars and enforces the time limit.
    std::thread::scope(|scope| {
        let workers: Vec<_> = (0..threads).map(|_| scope.spawn(work)).collect();
        let mut earlier = 0_u64;
        for &(label, size) in stages {
            // With a time limit, the number of tasks does not predict when the campaign ends.
            let mut progress = out.count_bar(label, args.duration.is_none().then_some(size));
            let position = || done.load(Ordering::SeqCst).saturating_sub(earlier);
            while position() < size && workers.iter().any(|worker| !worker.is_finished()) {
                waiting::pause(POLL_INTERVAL);
                progress.set(position().min(size));
                let is_late = args.duration.is_some_and(|it| began.elapsed().as_secs() >= it);
                if is_late {
                    stop.store(true, Ordering::SeqCst);
                }
            }
            earlier = earlier.saturating_add(size);
        }
    });

    let done = done.into_inner();
    let failures = failures.into_inner();
    let played = done + failures.len() as u64;
    let failure = failures.into_iter().min_by_key(|(number, _)| *number);
    Ok(TaskResults { sum: sum.into_inner(), failure, played, is_complete: done == count })
}

/// Ends a campaign of histories: prints the summary, and writes an artifact if there was a failure.
/// A large campaign also fails if any count in `coverage` is 0, because that kind of event was
/// never tested. `held` is the last line of a campaign that passes.
pub(super) fn conclude<T>(
    args: &CampaignArgs,
    cycles: u64,
    ended: &TaskResults<T, Box<Artifact>>,
    sums: impl Serialize,
    coverage: &[(&str, u64)],
    held: &str,
    out: &mut Output,
) -> CliResult {
    let violations = u64::from(ended.failure.is_some());
    out.summary(fields!(seed: args.extent.seed, cycles, ..sums, violations))?;
    let missing = uncovered(coverage);
    if ended.is_complete && cycles >= COVERAGE_CYCLES_MIN && !missing.is_empty() {
        return fail_uncovered(&missing);
    }

    let Some((_, artifact)) = &ended.failure else { return finish(None, cycles, held, out) };
    let path = artifacts::write(&args.artifacts, artifact)?;
    let Artifact { cause, broken, .. } = &**artifact;
    let replay = ShellCommand::new("beach-crash replay").path(&path);
    verdict(Some(format!("{cause}: {broken}{BEFORE_COMMAND}{replay}")), out)
}

/// Fails a campaign in which these events never occurred.
pub(super) fn fail_uncovered(missing: &[String]) -> CliResult {
    let missing = missing.join(", no ").replace('_', " ");
    Err(CommandError::Vacuous(format!("the campaign proves nothing: it covered no {missing}")))
}

/// Returns the names of the events that never occurred.
pub(super) fn uncovered(coverage: &[(&str, u64)]) -> Vec<String> {
    coverage.iter().filter(|(_, count)| *count == 0).map(|(name, _)| (*name).to_owned()).collect()
}

/// Ends a campaign with one sentence: its violation, or else `held`, which states the guarantee that
/// held. A campaign that has `tested` no case makes no such claim.
pub(super) fn finish(
    violation: Option<String>,
    tested: u64,
    held: &str,
    out: &mut Output,
) -> CliResult {
    if violation.is_none() {
        out.line(if tested > 0 { held } else { "nothing was tested" })?;
    }
    verdict(violation, out)
}

/// Prints the violation, if any, and returns the exit status. Every campaign calls this after its
/// summary.
pub(super) fn verdict(violation: Option<String>, out: &mut Output) -> CliResult {
    let Some(violation) = violation else { return Ok(Status::Done) };
    out.error(violation);
    Ok(Status::Violated)
}
