//! Minimizes a failure: delta debugging over the steps, then over their contents, then over the crashes.
//!
//! Removing a step shifts the later disk operations. So the minimizer does not reuse the original
//! crash point, but searches each smaller history for any violation of the same kind.

use std::sync::Arc;

use super::artifact::{Artifact, FaultScenario};
use super::power::{self, Crash};
use super::{damage, faults, metamorphic, mixed, repair};
use crate::lab::model::history::{HistoryStep, KeyChange, TestCase, Thresholds};
use crate::lab::model::oracle::Violation;
use crate::vfs::sim::{CrashPlan, DataPlan, DirPlan};

/// The smallest failure found, and how many histories were tried.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Minimized {
    /// The failure.
    pub artifact: Artifact,
    /// The number of histories that were run.
    pub tried: u64,
}

/// Runs a test case, and returns its failure, if any.
pub type Fails<'f> = dyn FnMut(&TestCase) -> Option<Artifact> + 'f;

/// Minimizes a failure.
///
/// Returns `None` if the failure does not reproduce.
pub fn minimize(artifact: &Artifact) -> Option<Minimized> {
    let mut small = minimize_with(artifact, &mut |setup| fails(&artifact.cause, setup))?;
    if let FaultScenario::Power { crashes } = &small.artifact.cause {
        let mut tried = 0;
        let again = |crashes: &[Crash]| {
            tried += 1;
            Some(power::crash_once(&small.artifact.setup, crashes).err()?.broken)
        };
        if let Some((crashes, broken)) = simplify_crashes(crashes, again) {
            small.artifact =
                Artifact { cause: FaultScenario::Power { crashes }, broken, ..small.artifact };
        }
        small.tried += tried;
    }
    Some(small)
}

/// Power failures that are easy to understand, the simplest first.
const SIMPLE_PLANS: [CrashPlan; 4] = [
    CrashPlan::LOSE_ALL,
    CrashPlan::KEEP_ALL,
    CrashPlan { data: DataPlan::LoseAll, dir: DirPlan::KeepAll, seed: 0 },
    CrashPlan { data: DataPlan::KeepAll, dir: DirPlan::LoseAll, seed: 0 },
];

/// The search for a single crash continues for this many disk operations past the original crash
/// point.
const EXTRA_OPS: u64 = 64;

/// Returns simpler crashes that still cause a violation, or `None` if `crashes` cannot be
/// simplified. Tries a single crash with a simple plan first. Otherwise drops trailing crashes, and
/// gives the rest simple plans where possible.
fn simplify_crashes(
    crashes: &[Crash],
    mut fails: impl FnMut(&[Crash]) -> Option<Violation>,
) -> Option<(Vec<Crash>, Violation)> {
    let first = crashes.first()?;
    for plan in SIMPLE_PLANS {
        for op in 0..=first.op + EXTRA_OPS {
            let single = vec![Crash { op, plan: Some(plan) }];
            if let Some(broken) = fails(&single) {
                return (single != crashes).then_some((single, broken));
            }
        }
    }

    let mut best = None;
    let mut left = crashes.to_vec();
    for count in 1..crashes.len() {
        if let Some(broken) = fails(&crashes[..count]) {
            best = Some(broken);
            left.truncate(count);
            break;
        }
    }

    for index in 0..left.len() {
        for plan in SIMPLE_PLANS {
            let mut plainer = left.clone();
            plainer[index].plan = Some(plan);
            if plainer == left {
                break;
            }
            if let Some(broken) = fails(&plainer) {
                best = Some(broken);
                left = plainer;
                break;
            }
        }
    }
    best.map(|broken| (left, broken))
}

/// Searches a test case for a failure of the same kind as `cause`.
fn fails(cause: &FaultScenario, setup: &TestCase) -> Option<Artifact> {
    let failure = match cause {
        FaultScenario::Power { .. } => power::crash_everywhere(setup, 0, &Arc::default()).err(),
        FaultScenario::Faults { fault } => {
            let place = (fault.op, fault.path_contains.as_str());
            faults::sweep(setup, place, (fault.times, fault.error)).err()
        }
        // Try the sampled corruptions first, because flipping every bit takes seconds.
        FaultScenario::Corruption { .. } => {
            damage::sweep(setup, /* every_bit */ false)
                .and_then(|_| damage::sweep(setup, /* every_bit */ true))
                .err()
        }
        FaultScenario::Repair { .. } => repair::sweep(setup).err(),
        FaultScenario::Metamorphic { .. } => metamorphic::compare(setup).err(),
        FaultScenario::Mixed {} => mixed::again(setup).err(),
    };
    failure.map(|failure| *failure)
}

/// Minimizes the test case of a failure, using `fails` to test each candidate.
pub fn minimize_with(artifact: &Artifact, fails: &mut Fails<'_>) -> Option<Minimized> {
    let mut shrinker = Shrinker { best: fails(&artifact.setup)?, tried: 1, fails };
    loop {
        let before = shrinker.best.setup.clone();
        shrinker.shrink_steps();
        shrinker.shrink_batches();
        shrinker.attempt(|setup| setup.shape = Thresholds::default());
        if shrinker.best.setup == before {
            let Shrinker { best, tried, .. } = shrinker;
            return Some(Minimized { artifact: best, tried });
        }
    }
}

/// The position of one thread of a concurrent step in a history.
#[derive(Clone, Copy)]
struct ThreadIndex {
    step: usize,
    thread: usize,
}

struct Shrinker<'s, 'f> {
    best: Artifact,
    tried: u64,
    fails: &'s mut Fails<'f>,
}

impl Shrinker<'_, '_> {
    /// Applies `change` to the best test case, and keeps the result if it differs and still fails.
    fn attempt(&mut self, change: impl FnOnce(&mut TestCase)) -> bool {
        let mut setup = self.best.setup.clone();
        change(&mut setup);
        if setup == self.best.setup {
            return false;
        }
        self.tried += 1;
        let Some(artifact) = (self.fails)(&setup) else { return false };
        self.best = artifact;
        true
    }

    /// Removes steps from the history. Then, for each concurrent step, tries running its threads
    /// one after another. If the failure then disappears, keeps the threads and shortens them
    /// instead.
    fn shrink_steps(&mut self) {
        self.shorten(None);
        for index in (0..self.best.setup.steps.len()).rev() {
            let step = self.best.setup.steps.get(index);
            let Some(HistoryStep::Together { threads }) = step else { continue };
            let count = threads.len();
            let in_turn = threads.concat();
            let run_in_turn = |setup: &mut TestCase| {
                setup.steps.splice(index..=index, in_turn);
            };
            if self.attempt(run_in_turn) {
                self.shorten(None);
                continue;
            }
            for thread in 0..count {
                self.shorten(Some(ThreadIndex { step: index, thread }));
            }
        }
    }

    /// Removes steps from the history, or from one thread of a concurrent step if `thread` is set.
    /// Tries removing halves first, then smaller ranges down to single steps.
    fn shorten(&mut self, thread: Option<ThreadIndex>) {
        let mut size = list(&mut self.best.setup, thread).len().div_ceil(2).max(1);
        loop {
            let mut at = 0;
            while at < list(&mut self.best.setup, thread).len() {
                let end = (at + size).min(list(&mut self.best.setup, thread).len());
                let remove_range = |setup: &mut TestCase| {
                    list(setup, thread).drain(at..end);
                };
                if !self.attempt(remove_range) {
                    at += size;
                }
            }
            if size == 1 {
                return;
            }
            size = size.div_ceil(2);
        }
    }

    /// Makes batches and values smaller.
    fn shrink_batches(&mut self) {
        for index in 0..self.best.setup.steps.len() {
            while self.drop_a_change(index) {}
            for size in [1, 20, 100, 700] {
                if self.resize(index, size) {
                    break;
                }
            }
        }
    }

    fn drop_a_change(&mut self, index: usize) -> bool {
        let count = batch(&mut self.best.setup, index).map_or(0, |changes| changes.len());
        if count <= 1 {
            return false;
        }
        for at in 0..count {
            let remove_change = |setup: &mut TestCase| {
                if let Some(changes) = batch(setup, index) {
                    changes.remove(at);
                }
            };
            if self.attempt(remove_change) {
                return true;
            }
        }
        false
    }

    fn resize(&mut self, index: usize, most: u64) -> bool {
        self.attempt(|setup| {
            let Some(changes) = batch(setup, index) else { return };
            for change in changes {
                change.size = change.size.map(|size| size.min(most));
            }
        })
    }
}

/// The changes of a step, if it is a write.
fn batch(setup: &mut TestCase, index: usize) -> Option<&mut Vec<KeyChange>> {
    let HistoryStep::Write { changes, .. } = &mut setup.steps[index] else { return None };
    Some(changes)
}

/// The steps of a history, or of a thread in one of its steps.
fn list(setup: &mut TestCase, thread: Option<ThreadIndex>) -> &mut Vec<HistoryStep> {
    let Some(ThreadIndex { step, thread }) = thread else { return &mut setup.steps };
    match &mut setup.steps[step] {
        HistoryStep::Together { threads } => &mut threads[thread],
        step => unreachable!("{step:?} has no threads"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn artifact(setup: &TestCase) -> Artifact {
        let broken = Violation::new("this", "that");
        Artifact {
            setup: setup.clone(),
            cause: FaultScenario::Power { crashes: Vec::new() },
            broken,
        }
    }

    /// Returns the index of the first step that puts this key.
    fn put_of(setup: &TestCase, key: &str) -> Option<usize> {
        let is_put = |step: &HistoryStep| match step {
            HistoryStep::Write { changes, .. } => {
                changes.iter().any(|change| change.key == key && change.size.is_some())
            }
            _ => false,
        };
        setup.steps.iter().position(is_put)
    }

    /// The failure needs three particular steps in order, which are hidden in a long history.
    /// Minimizing must leave only those three steps, and shrink the batch to one small change.
    #[test]
    fn a_failure_is_reduced_to_the_steps_it_needs() {
        let mut fails = |setup: &TestCase| {
            let put = put_of(setup, "k1")?;
            let flush = setup.steps[put..].iter().position(|step| *step == HistoryStep::Flush)?;
            let after = &setup.steps[put + flush..];
            after.contains(&HistoryStep::Reopen).then(|| artifact(setup))
        };

        let mut seen = 0;
        for seed in 0..200 {
            let setup = TestCase::seeded(seed);
            let Some(small) = minimize_with(&artifact(&setup), &mut fails) else {
                continue;
            };
            seen += 1;
            let steps = &small.artifact.setup.steps;
            assert_eq!(steps[1..], [HistoryStep::Flush, HistoryStep::Reopen], "seed {seed}");
            let HistoryStep::Write { changes, .. } = &steps[0] else { panic!("not a write") };
            assert_eq!((changes.len(), changes[0].size), (1, Some(1)));
            assert_eq!(small.artifact.setup.shape, Thresholds::default());
        }
        assert!(seen > 3, "{seen} of the histories fail so");
    }

    /// Minimizes a list of three crashes, in two cases. If a single crash is enough to fail, only
    /// one remains. In the other case, the failure needs a second crash that loses directory
    /// entries, so the second crash is simplified and the third is dropped.
    #[test]
    fn crashes_are_reduced_and_simplified() {
        let odd = CrashPlan { data: DataPlan::ALL[5], dir: DirPlan::LoseAll, seed: 9 };
        let crash = |op, plan| Crash { op, plan: Some(plan) };
        let crashes = [crash(30, odd), crash(18, odd), crash(10, odd)];
        let broken = || Violation::new("this", "that");

        let one = simplify_crashes(&crashes, |tried| {
            let enough = |crash: &Crash| crash.op >= 33 && crash.plan == Some(CrashPlan::KEEP_ALL);
            tried.first().is_some_and(enough).then(broken)
        });
        assert_eq!(one.map(|(crashes, _)| crashes), Some(vec![crash(33, CrashPlan::KEEP_ALL)]));

        let two = simplify_crashes(&crashes, |tried| {
            let loses = |crash: &Crash| crash.plan.is_some_and(|plan| plan.dir == DirPlan::LoseAll);
            (tried.len() > 1 && tried[0] == crashes[0] && loses(&tried[1])).then(broken)
        });
        let expected = vec![crash(30, odd), crash(18, CrashPlan::LOSE_ALL)];
        assert_eq!(two.map(|(crashes, _)| crashes), Some(expected));
        assert_eq!(simplify_crashes(&crashes, |tried| (*tried == crashes).then(broken)), None);
    }

    /// A correct engine passes the test case, so there is no failure to minimize.
    #[test]
    fn a_passing_test_case_is_not_minimized() {
        assert_eq!(minimize(&artifact(&TestCase::exhaustive(2, 9, true))), None);
    }
}
