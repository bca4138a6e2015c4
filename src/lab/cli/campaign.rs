//! What the campaigns on the simulated disk share: arguments, running tasks on all processors, the final report.

use std::ops::AddAssign;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use serde::Serialize;

use super::artifacts;
use super::run::Profile;
use crate::cli::{CommandError, Orderly, Outcome, Output, fields, waiting};
use crate::lab::artifact::{Artifact, Trial};
use crate::lab::history::Setup;
use crate::lab::oracle::Broken;
use crate::runtime::limits::processors;

/// With this many histories, a campaign must have met everything it is about.
const MANY: u64 = 100;

/// Options of the campaigns on the simulated disk.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct CampaignArgs {
    /// How much to do
    #[arg(long, default_value = "ci")]
    pub profile: Profile,
    /// How many seeded histories to run [default: by profile]
    #[arg(long, value_name = "N")]
    pub cycles: Option<u64>,
    /// The seed of the first history; each one after it takes the next number
    #[arg(long, value_name = "N", default_value = "1")]
    pub seed: u64,
    /// Start no new history after SECS seconds
    #[arg(long, value_name = "SECS")]
    pub duration: Option<u64>,
    /// The directory that a failure is written to
    #[arg(long, value_name = "DIR", default_value = ".")]
    pub artifacts: PathBuf,
}

impl CampaignArgs {
    /// How many histories to run: as `--cycles` says, or by the profile.
    pub(super) fn cycles(&self, ci: u64, full: u64) -> u64 {
        self.cycles.unwrap_or(self.profile.pick(ci, full))
    }
}

/// Runs the tasks of a campaign on all processors.
pub(super) fn run<T: Default + Copy + AddAssign + Send>(
    wanted: &CampaignArgs,
    out: &Output,
    label: &'static str,
    count: u64,
    task: impl Fn(u64) -> Result<T, Box<Artifact>> + Sync,
) -> Outcome<Ended<T, Box<Artifact>>> {
    let threads = processors();
    watch(wanted.duration, out, (label, count), threads, task)
}

/// Runs tasks with a progress bar, until the time is up or a signal arrives.
pub(super) fn watch<T: Default + Copy + AddAssign + Send, F: Send>(
    duration: Option<u64>,
    out: &Output,
    (label, count): (&'static str, u64),
    threads: usize,
    task: impl Fn(u64) -> Result<T, F> + Sync,
) -> Outcome<Ended<T, F>> {
    let orderly = Orderly::begin();
    let began = waiting::now();
    let until = duration.map(Duration::from_secs);
    let mut progress = out.count_bar(label, Some(count));
    let ended = parallel(count, threads, task, |done| {
        progress.set(done);
        orderly.check().is_err() || until.is_some_and(|until| began.elapsed() >= until)
    });
    drop(progress);
    orderly.check()?;
    Ok(ended)
}

/// Plays one history. For a panic, the cause in the artifact is `unknown`.
pub(super) fn attempt<T>(
    setup: &Setup,
    unknown: Trial,
    task: impl FnOnce(&Setup) -> Result<T, Box<Artifact>>,
) -> Result<T, Box<Artifact>> {
    guarded(|| task(setup), |broken| unknown.failed(setup, broken))
}

/// Ends a campaign: prints the summary, and writes the artifact of a failure. A campaign of many
/// histories that did not meet everything it is about proves nothing, and fails.
pub(super) fn conclude<T>(
    wanted: &CampaignArgs,
    cycles: u64,
    ended: Ended<T, Box<Artifact>>,
    sums: impl Serialize,
    met: &[(&str, u64)],
    out: &mut Output,
) -> Outcome {
    let (seed, violations) = (wanted.seed, ended.violations());
    out.summary(fields!(seed, cycles, ..sums, violations))?;
    let missing: Vec<&str> =
        met.iter().filter(|(_, count)| *count == 0).map(|(name, _)| *name).collect();
    if ended.is_complete && cycles >= MANY && !missing.is_empty() {
        out.finish()?;
        return Err(CommandError::Vacuous(format!(
            "the campaign proves nothing: it met no {}",
            missing.join(", no ")
        )));
    }
    artifacts::conclude(&wanted.artifacts, ended.failure.map(|(_, found)| *found), out)
}

/// How often the watching thread checks the time, signals and progress.
const LOOK: Duration = Duration::from_millis(50);

/// The result of the tasks.
pub(super) struct Ended<T, F> {
    /// The sum over those that succeeded.
    pub(super) sum: T,
    /// The failed task with the lowest number, and its failure.
    pub(super) failure: Option<(u64, F)>,
    /// Whether all tasks succeeded.
    pub(super) is_complete: bool,
}

impl<T, F> Ended<T, F> {
    /// The number of broken promises, at most 1: the first ends the campaign.
    pub(super) fn violations(&self) -> u64 {
        self.failure.is_some().into()
    }
}

/// Runs `count` tasks, until one fails or `look` returns true; `look` is passed how many are done.
fn parallel<T: Default + Copy + AddAssign + Send, F: Send>(
    count: u64,
    threads: usize,
    task: impl Fn(u64) -> Result<T, F> + Sync,
    mut look: impl FnMut(u64) -> bool,
) -> Ended<T, F> {
    let (next, done, stop) = (AtomicU64::new(0), AtomicU64::new(0), AtomicBool::new(false));
    let sum = Mutex::new(T::default());
    let failure: Mutex<Option<(u64, F)>> = Mutex::new(None);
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
                    let mut failure = failure.lock();
                    if failure.as_ref().is_none_or(|(other, _)| number < *other) {
                        *failure = Some((number, found));
                    }
                    stop.store(true, Ordering::SeqCst);
                }
            }
        }
    };
    std::thread::scope(|scope| {
        let workers: Vec<_> = (0..threads).map(|_| scope.spawn(work)).collect();
        while workers.iter().any(|worker| !worker.is_finished()) {
            waiting::pause(LOOK);
            if look(done.load(Ordering::SeqCst)) {
                stop.store(true, Ordering::SeqCst);
            }
        }
    });
    let is_complete = done.load(Ordering::SeqCst) == count;
    Ended { sum: sum.into_inner(), failure: failure.into_inner(), is_complete }
}

/// Runs a task; a panic in the engine counts as a broken promise.
pub(super) fn guarded<T, F>(
    task: impl FnOnce() -> Result<T, F>,
    failure: impl FnOnce(Broken) -> F,
) -> Result<T, F> {
    catch_unwind(AssertUnwindSafe(task)).unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        let text = text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("a panic");
        Err(failure(Broken::new("no panic", text)))
    })
}
