//! Long histories that mix all store operations with the inspection tools, often on several
//! threads.
//!
//! Half of the histories are single-threaded and deterministic, so that a failure can be reduced to
//! a few steps. The other half can find races. To reproduce a race, the same history is rerun,
//! several times if necessary.
//!
//! Each history is followed by a run of the `copies` test, with the same seed and half as many
//! steps.

use strum::{EnumCount, VariantArray};

use super::artifact::{Artifact, FaultScenario};
use crate::lab::model::counts::counts;
use crate::lab::model::history::{HistoryStep, TestCase};
use crate::lab::model::oracle::Violation;
use crate::lab::model::runner::{Happened, HistoryRunner};
use crate::runtime::probe::Probe;

/// The number of steps between full comparisons of the store with the model. A comparison also
/// follows each refresh of the read-only handle.
const CHECK_INTERVAL: usize = 6;

/// How many times to rerun a multi-threaded history to reproduce its failure.
const TRIES: usize = 12;

counts! {
    /// The totals of a campaign.
    MixedCounts {
        /// The number of histories.
        histories: u64,
        /// The number of steps, including the steps of concurrent threads.
        steps: u64,
        /// The events that occurred in the histories.
        happened: Happened,
    }
}

/// The totals of a campaign, and how often the engine used each of its shortcuts.
#[derive(Clone, Copy, Debug, Default)]
#[cfg_attr(not(feature = "cli"), allow(dead_code, reason = "only `beach-crash` uses it"))]
pub(crate) struct ProbedCounts {
    pub(crate) counts: MixedCounts,
    uses: [u64; Probe::COUNT],
}

#[cfg_attr(not(feature = "cli"), allow(dead_code, reason = "only `beach-crash` uses it"))]
impl ProbedCounts {
    /// Runs a history once.
    pub(crate) fn run(setup: &TestCase) -> Result<ProbedCounts, Box<Artifact>> {
        Probe::take_counts();
        let counts = run(setup)?;
        Ok(ProbedCounts { counts, uses: Probe::take_counts() })
    }

    /// The name of each shortcut that this build has, and the number of its uses.
    pub(crate) fn uses(&self) -> impl Iterator<Item = (&'static str, u64)> {
        let is_built = |(probe, _): &(&Probe, u64)| {
            **probe != Probe::TrainedDictionary || cfg!(feature = "zstd")
        };
        Probe::VARIANTS
            .iter()
            .zip(self.uses)
            .filter(is_built)
            .map(|(probe, uses)| (probe.into(), uses))
    }
}

impl std::ops::AddAssign for ProbedCounts {
    fn add_assign(&mut self, other: ProbedCounts) {
        self.counts += other.counts;
        for (sum, uses) in self.uses.iter_mut().zip(other.uses) {
            *sum += uses;
        }
    }
}

/// Runs a history once.
///
/// # Errors
/// The first difference from the model.
pub fn run(setup: &TestCase) -> Result<MixedCounts, Box<Artifact>> {
    run_history(setup).map_err(|broken| FaultScenario::Mixed {}.failed(setup, broken))
}

fn run_history(setup: &TestCase) -> Result<MixedCounts, Violation> {
    let mut runner = HistoryRunner::opened(setup)?;
    runner.name_keyspace()?;

    let mut index = 0;
    while let Some(step) = setup.steps.get(index) {
        let at = move |broken: Violation| {
            let step = serde_json::json!(step)["do"].to_string();
            Violation::new(
                broken.expected,
                format!("{} (step {}, {step})", broken.found, index + 1),
            )
        };
        let mut count = runner.run_queued(&setup.steps[index..]).map_err(at)?;
        if count == 0 {
            runner.step(step).map_err(at)?;
            count = 1;
        }
        let is_refresh = matches!(step, HistoryStep::Refresh);
        if is_refresh || (index..index + count).any(|it| it % CHECK_INTERVAL == 0) {
            runner.check(&mut |_, _| ()).map_err(at)?;
        }
        index += count;
    }

    crate::lab::model::copies::run(setup.seed, setup.steps.len() / 2)?;
    let steps = setup.steps.iter().map(|step| match step {
        HistoryStep::Together { threads } => threads.iter().map(Vec::len).sum(),
        _ => 1,
    });
    let steps = steps.sum::<usize>() as u64;
    Ok(MixedCounts { histories: 1, steps, happened: runner.finish()? })
}

/// Tries to reproduce the failure of a history. A multi-threaded history is run several times.
///
/// # Errors
/// As [`run`].
pub fn again(setup: &TestCase) -> Result<(), Box<Artifact>> {
    let has_threads = setup.steps.iter().any(|it| matches!(it, HistoryStep::Together { .. }));
    let tries = if has_threads { TRIES } else { 1 };
    for _ in 0..tries {
        run(setup)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::support::by_tier;

    #[test]
    fn a_history_with_series_splits_flushes_and_compactions() {
        let counts = ProbedCounts::run(&TestCase::mixed(24)).expect("the store matches the model");
        assert!(counts.uses[Probe::SplitFlush as usize] > 0);
        assert!(counts.uses[Probe::SplitAtGrowingEnd as usize] > 0);
    }

    /// Single-threaded and multi-threaded histories both match the model.
    #[test]
    fn mixed_histories_match_the_model() {
        for seed in 1..=by_tier(1, 20) {
            if let Err(found) = run(&TestCase::mixed(seed)) {
                panic!("seed {seed}: {:?}\n{}", found.broken, found.to_json());
            }
        }
    }
}
