//! Everything mixed: long histories with all that a store and the tools can do, much of it in several
//! threads at once.
//!
//! Half of the histories have one thread and repeat bit for bit, so that a failure can be reduced to
//! a few steps. Only threads find what goes wrong between two of them; such a failure is repeated by
//! playing the same history again, a few times if need be.
//!
//! Each history is followed by one of `copies`, with the same seed and half as many steps.

use super::artifact::{Artifact, Trial};
use super::counts::counts;
use super::history::{HistoryStep, Setup};
use super::oracle::Broken;
use super::player::{Happened, Player};

/// Compare everything readable after one in this many steps.
const LOOKS: usize = 6;

/// How often to play a history with threads that is known to have failed.
const TRIES: usize = 12;

counts! {
    /// The totals of a campaign.
    MixedCounts {
        /// Histories.
        histories: u64,
        /// Their steps, with those of threads.
        steps: u64,
        /// What happened in them.
        happened: Happened,
    }
}

/// Plays a history once.
///
/// # Errors
/// The first thing that is not as the model says.
pub fn run(setup: &Setup) -> Result<MixedCounts, Box<Artifact>> {
    played(setup).map_err(|broken| Trial::Mixed {}.failed(setup, broken))
}

fn played(setup: &Setup) -> Result<MixedCounts, Broken> {
    let mut player = Player::opened(setup)?;
    for (index, step) in setup.steps.iter().enumerate() {
        let at = |broken: Broken| {
            let step = serde_json::json!(step)["do"].to_string();
            Broken::new(broken.expected, format!("{} (step {}, {step})", broken.found, index + 1))
        };
        player.step(step).map_err(at)?;
        if index % LOOKS == 0 {
            player.check(&mut |_, _| ()).map_err(at)?;
        }
    }
    super::copies::play(setup.seed, setup.steps.len() / 2)?;
    let steps = setup.steps.iter().map(|step| match step {
        HistoryStep::Together { threads } => threads.iter().map(Vec::len).sum(),
        _ => 1,
    });
    let steps = steps.sum::<usize>() as u64;
    Ok(MixedCounts { histories: 1, steps, happened: player.finish()? })
}

/// Plays a history that has failed, again if it has threads and succeeds.
///
/// # Errors
/// As [`run`].
pub fn again(setup: &Setup) -> Result<(), Box<Artifact>> {
    let has_threads = setup.steps.iter().any(|it| matches!(it, HistoryStep::Together { .. }));
    let tries = if has_threads { TRIES } else { 1 };
    (0..tries).try_for_each(|_| run(setup).map(drop))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::support::by_tier;

    /// Histories of both kinds, in which everything is as the model says.
    #[test]
    fn everything_mixed_is_as_the_model_says() {
        for seed in 1..=by_tier(1, 20) {
            if let Err(found) = run(&Setup::mixed(seed)) {
                panic!("seed {seed}: {:?}\n{}", found.broken, found.to_json());
            }
        }
    }
}
