//! Judges the states of the first run, and restarts the program on them.
//!
//! Kinds only decide the order of the work. Each state that gets no restart as the first of its kind is a
//! candidate for the sample.

use std::collections::{BTreeSet, HashMap, HashSet, VecDeque};
use std::rc::Rc;

use super::plan::Extent;
use super::recording::Recording;
use super::state::State;
use super::verdict::no_verdict;
use super::{KillTest, OnProgress, Step};
use crate::crash::tester::judge::StateId;
use crate::lab::SeededRng;

/// If each state needs a command, the test judges the first of each kind, and this many others.
const JUDGED_STATES_MAX: usize = 1000;

/// The records of restarts are kept for the sample until they hold this many bytes.
const KEPT_SIZE_MAX: u64 = 256 << 20;

/// A state of a recording.
#[derive(Clone)]
struct Candidate {
    recording: Rc<Recording>,
    index: usize,
}

#[derive(Default)]
pub(super) struct Search {
    /// The record of the first run.
    pub(super) first: Option<Rc<Recording>>,
    /// The kinds of the first run. Any other kind belongs to the recovery code.
    kinds: HashSet<String>,
    /// The number of states of each such kind, after one earlier kill and after two.
    recovery_counts: HashMap<(String, usize), u64>,
    /// The states that get a restart because of their kind.
    selected: VecDeque<Candidate>,
    /// The other states of the first run, in an order that covers the run evenly.
    sample: VecDeque<Candidate>,
    /// The other states of the restarts: those of the recovery code, and the rest.
    recovery_sample: Vec<Candidate>,
    later_sample: Vec<Candidate>,
    kept_size: u64,
    restarted: HashSet<StateId>,
}

impl KillTest<'_> {
    /// Takes step 2.
    pub(super) fn judge_first_states(&mut self, on_progress: OnProgress<'_>) -> Step {
        let Some(recording) = self.search.first.clone() else { return Ok(()) };
        let candidate = |index| Candidate { recording: Rc::clone(&recording), index };
        let count = recording.states.count();

        // State 0 is the starting state, on which the first run has been the restart.
        let mut is_judged = vec![!self.judge.needs_command(); count];
        for (index, is_judged) in is_judged.iter_mut().enumerate().skip(1) {
            if self.search.kinds.insert(recording.states.kind(index)) {
                *is_judged = true;
                self.search.selected.push_back(candidate(index));
            }
        }
        for (position, index) in evenly(count).filter(|index| *index > 0).enumerate() {
            is_judged[index] |= position < JUDGED_STATES_MAX;
            self.search.sample.push_back(candidate(index));
        }

        let indexes: Vec<usize> = (1..count).filter(|index| is_judged[*index]).collect();
        let mut seen = HashSet::new();
        self.counts.first_start_states = (count - 1 - indexes.len()) as u64;
        for (done, index) in indexes.iter().enumerate() {
            on_progress("states", done as u64, indexes.len() as u64);
            self.expect_time("every state of the first run had been judged")?;
            let state = recording.state(*index);
            let is_new = seen.insert(self.judge.id(&state.contents, &state.printed));
            self.counts.first_start_states += u64::from(is_new);
            self.counts.first_start_kills += u64::from(is_new);
            self.judge_recorded(&recording, *index, &state)?;
            self.counts.first_start_early += u64::from(is_new && !state.was_accepted.get());
        }
        Ok(())
    }

    /// Takes step 3.
    pub(super) fn restart_on_each_kind(&mut self, on_progress: OnProgress<'_>) -> Step {
        let mut done = 0;
        while let Some(candidate) = self.search.selected.pop_front() {
            on_progress("restarts", done, done + 1 + self.search.selected.len() as u64);
            self.expect_time("the program had been restarted on each kind of state")?;
            self.restart_on(&candidate, self.extra_seed(), Extent::Thorough)?;
            done += 1;
        }
        Ok(())
    }

    /// Restarts the program on the next state of the sample, and returns that state. Returns `None` if
    /// every state has had its restart.
    pub(super) fn restart_on_sample(&mut self, seed: u64) -> Step<Option<Rc<State>>> {
        let mut rng = SeededRng::new(seed, 0);
        loop {
            // A restart of the sample can reveal a new kind too.
            let Search { selected, sample, recovery_sample, later_sample, .. } = &mut self.search;
            let extent = if selected.is_empty() { Extent::Short } else { Extent::Thorough };
            let next = selected.pop_front().or_else(|| sample.pop_front());
            let next = next.or_else(|| draw(recovery_sample, &mut rng));
            let Some(candidate) = next.or_else(|| draw(later_sample, &mut rng)) else {
                return Ok(None);
            };
            if let Some(state) = self.restart_on(&candidate, seed, extent)? {
                return Ok(Some(state));
            }
        }
    }

    /// Judges one state of a recording.
    pub(super) fn judge_recorded(
        &mut self,
        recording: &Recording,
        index: usize,
        state: &Rc<State>,
    ) -> Step {
        self.judge_data(&recording.before, state)?;
        if state.was_accepted.get() && recording.first_accepted.get().is_none_or(|it| it > index) {
            recording.first_accepted.set(Some(index));
        }
        Ok(())
    }

    /// Restarts the program on a state, and returns that state, unless an equal one has had its restart.
    fn restart_on(
        &mut self,
        candidate: &Candidate,
        seed: u64,
        extent: Extent,
    ) -> Step<Option<Rc<State>>> {
        let state = candidate.recording.state(candidate.index);
        if !self.search.restarted.insert(self.judge.id(&state.contents, &state.printed)) {
            return Ok(None);
        }
        self.judge_recorded(&candidate.recording, candidate.index, &state)?;
        self.counts.restarts += 1;

        let Some(recording) = self.record(&state, seed, self.restart_plan(&state, extent))? else {
            self.restart(&state, seed, extent)?;
            return Ok(Some(state));
        };
        self.judge_restart(&state, &recording.last_state(), seed)?;
        if self.runs_once && state.is_finished {
            return Ok(Some(state));
        }

        // Only a second run has the acknowledged data of a whole run to destroy.
        if state.starts.len() == 1 && candidate.index == candidate.recording.last_index() {
            let sample = evenly(recording.last_index()).filter(|index| *index > 0);
            for index in sample.take(JUDGED_STATES_MAX).collect::<BTreeSet<_>>() {
                self.expect_time("every state of the second run had been judged")?;
                self.judge_recorded(&recording, index, &recording.state(index))?;
            }
        }
        self.examine_recovery(&Rc::new(recording))?;
        Ok(Some(state))
    }

    /// Selects the 1st, 2nd, 4th and so on of each kind of state that only restarts have. The first recovery
    /// of a kind often has nothing to destroy, because it follows the earliest kill.
    fn examine_recovery(&mut self, recording: &Rc<Recording>) -> Step {
        // Random file names can make every kind look new, so only two kills in a row get a restart.
        let kill_count = recording.before.starts.len();
        let gets_restarts = kill_count == 1;
        let is_kept = gets_restarts && self.search.kept_size + recording.size <= KEPT_SIZE_MAX;
        if is_kept {
            self.search.kept_size += recording.size;
        }

        for index in 1..recording.last_index() {
            let candidate = Candidate { recording: Rc::clone(recording), index };
            let kind = recording.states.kind(index);
            if self.search.kinds.contains(&kind) {
                if is_kept {
                    self.search.later_sample.push(candidate);
                }
                continue;
            }

            let count = self.search.recovery_counts.entry((kind, kill_count)).or_default();
            *count += 1;
            if count.is_power_of_two() {
                self.judge_recorded(recording, index, &recording.state(index))?;
                if gets_restarts {
                    // The restart comes next, so that the record need not be kept for long.
                    self.search.selected.push_front(candidate);
                }
            } else if is_kept {
                self.search.recovery_sample.push(candidate);
            }
        }
        Ok(())
    }

    fn expect_time(&self, work: &str) -> Step {
        if self.time_left().is_zero() {
            return Err(no_verdict(format!(
                "the time ended before {work}; raise --duration, or leave it out"
            )));
        }
        Ok(())
    }
}

/// Removes a random candidate.
fn draw(candidates: &mut Vec<Candidate>, rng: &mut SeededRng) -> Option<Candidate> {
    let count = candidates.len() as u64;
    (count > 0).then(|| candidates.swap_remove(rng.below(count) as usize))
}

/// Returns the numbers below `count` in such an order that each beginning is spread evenly over all of them.
/// Multiples of the golden ratio do that, and do not fall into step with a loop of the program.
fn evenly(count: usize) -> impl Iterator<Item = usize> {
    const GOLDEN_RATIO: u64 = 0x9e37_79b9_7f4a_7c15;
    let mut numbers: Vec<usize> = (0..count).collect();
    numbers.sort_by_key(|number| (*number as u64).wrapping_mul(GOLDEN_RATIO));
    numbers.into_iter()
}

#[cfg(test)]
mod tests {
    use super::evenly;

    /// The run is a loop of eight states.
    #[test]
    fn the_beginning_of_a_sample_covers_each_part_of_a_run_and_of_its_loop() {
        let mut sample: Vec<usize> = evenly(8000).take(40).collect();
        sample.sort_unstable();
        assert!(sample[0] < 400 && sample[39] > 7600, "{sample:?}");
        assert!(sample.array_windows().all(|[one, next]| next - one < 400), "{sample:?}");
        assert!((0..8).all(|step| sample.iter().any(|it| it % 8 == step)), "{sample:?}");
    }
}
