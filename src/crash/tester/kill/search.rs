//! Judges the states of the first run and of its restarts, and restarts the program on them.
//!
//! All work on one kill comes before that on two, so a failure has the fewest kills. `order` says which
//! state is next, and `budget` says when to stop.

use std::collections::{HashMap, HashSet, VecDeque};
use std::rc::Rc;

use super::budget::Budget;
use super::order::{self, LaterState, evenly};
use super::plan::Extent;
use super::recording::Recording;
use super::state::State;
use super::{KillTest, OnProgress, Step, no_verdict};
use crate::crash::tester::judge::StateId;

/// If each state needs a command, step 2 judges the first of each kind, and this many others.
const JUDGED_STATES_MAX: usize = 1000;

/// The records of restarts are kept until they hold this many bytes. A later one is made again if needed.
const KEPT_SIZE_MAX: u64 = 256 << 20;

/// A state that a cycle can restart the program on.
#[derive(Clone, Copy)]
enum Candidate {
    /// The state of the first run with this index.
    First(usize),
    Later(LaterState),
}

/// A restart on a state of the first run.
struct Restart {
    /// The index of that state.
    index: usize,
    seed: u64,
    extent: Extent,
    recording: Option<Rc<Recording>>,
}

#[derive(Default)]
pub(super) struct Search {
    /// The record of the first run.
    pub(super) first: Option<Rc<Recording>>,
    /// The kinds of the first run, each with the index of its first state.
    kinds: HashMap<String, usize>,
    /// The indexes of the first run's states that were judged, and the distinct ones among them.
    judged_first: HashSet<usize>,
    distinct_first: HashSet<StateId>,
    restarted: HashSet<StateId>,

    restarts: Vec<Restart>,
    kept_size: u64,
    /// A number for each kind that only restarts have.
    new_kinds: HashMap<String, usize>,
    /// The states of the restarts, each with the number of its kind if that is new.
    later_states: Vec<(LaterState, Option<usize>)>,
    judged_later: HashSet<LaterState>,

    /// The states for the cycles.
    sample: VecDeque<Candidate>,
}

impl KillTest<'_> {
    /// Takes step 2.
    pub(super) fn judge_first_states(&mut self, on_progress: OnProgress<'_>) -> Step {
        let Some(first) = self.search.first.clone() else { return Ok(()) };
        let count = first.states.count();

        // State 0 is the starting state, on which the first run has been the restart.
        let mut is_chosen = vec![!self.judge.needs_command(); count];
        for (index, is_chosen) in is_chosen.iter_mut().enumerate().skip(1) {
            *is_chosen |=
                *self.search.kinds.entry(first.states.kind(index)).or_insert(index) == index;
        }
        for index in evenly(count).filter(|index| *index > 0).take(JUDGED_STATES_MAX) {
            is_chosen[index] = true;
        }

        let indexes: Vec<usize> = (1..count).filter(|index| is_chosen[*index]).collect();
        self.counts.first_start_states = count as u64 - 1;
        for (done, index) in indexes.iter().enumerate() {
            on_progress("states", done as u64, indexes.len() as u64);
            self.expect_time("every state of the first run had been judged")?;
            self.judge_first(&first, *index)?;
        }
        Ok(())
    }

    /// Takes step 3.
    pub(super) fn restart_after_one_kill(&mut self, on_progress: OnProgress<'_>) -> Step {
        let Some(first) = self.search.first.clone() else { return Ok(()) };
        let mut of_kinds: Vec<usize> = self.search.kinds.values().copied().collect();
        of_kinds.sort_unstable();
        let is_other = |index: &usize| *index > 0 && of_kinds.binary_search(index).is_err();
        let others = evenly(first.states.count()).filter(is_other);
        let mut waiting: VecDeque<usize> = of_kinds.iter().copied().chain(others).collect();

        // A service does not repeat the steps of its killed run, and each of its lines can take seconds.
        let usual_extent = if first.start.has_exited() { Extent::Thorough } else { Extent::Short };
        let mut budget = Budget::new(self.options.cycles);
        for done in 0.. {
            let left = budget.restarts_left(self.counts.first_start_states);
            if left == 0 {
                // Only a second run has the acknowledged data of a whole run to destroy, so it is always made.
                let Some(place) = waiting.iter().position(|index| *index == first.last_index())
                else {
                    break;
                };
                waiting.swap(0, place);
            }
            let Some(index) = waiting.pop_front() else { break };

            on_progress("restarts", done, done + left.clamp(1, waiting.len() as u64 + 1));
            self.expect_time("the program had been restarted on the states of its first run")?;
            let is_first_of_kind = of_kinds.binary_search(&index).is_ok();
            let extent = if is_first_of_kind { Extent::Thorough } else { usual_extent };
            if let Some(state_count) = self.record_restart(&first, index, extent)? {
                budget.charge(state_count);
            }
        }

        if !waiting.is_empty() {
            self.cycles_to_complete = Some(budget.cycles_for(waiting.len() as u64));
        }
        self.search.sample = waiting.into_iter().map(Candidate::First).collect();
        Ok(())
    }

    /// Takes step 4, and chooses the states for the cycles.
    pub(super) fn judge_after_two_kills(&mut self, on_progress: OnProgress<'_>) -> Step {
        let budget = Budget::new(self.options.cycles);
        let mut chosen = order::of_later_states(std::mem::take(&mut self.search.later_states));
        chosen.truncate(budget.judged_states());

        // A test that has more time than its budget needs completes the first kills before further second ones.
        let (planned, spare) = chosen.split_at(chosen.len().min(budget.later_restarts()));
        let first_kills = std::mem::take(&mut self.search.sample);
        self.search.sample.extend(planned.iter().copied().map(Candidate::Later));
        self.search.sample.extend(first_kills);
        self.search.sample.extend(spare.iter().copied().map(Candidate::Later));

        chosen.sort_unstable();
        let mut done = 0;
        for states in chosen.chunk_by(|one, other| one.restart == other.restart) {
            let Some(recording) = self.recording_of(states[0].restart)? else { continue };
            for state in states {
                on_progress("states after two kills", done, chosen.len() as u64);
                self.expect_time("the states after two kills had been judged")?;
                self.judge_later(&recording, *state)?;
                done += 1;
            }
        }
        Ok(())
    }

    /// Restarts the program on the next state of the sample, and returns that state. Returns `None` if
    /// the sample has no further state.
    pub(super) fn restart_on_sample(&mut self, seed: u64) -> Step<Option<Rc<State>>> {
        while let Some(candidate) = self.search.sample.pop_front() {
            let state = match (candidate, self.search.first.clone()) {
                (Candidate::First(index), Some(first)) => Some(self.judge_first(&first, index)?),
                (Candidate::Later(later), _) => match self.recording_of(later.restart)? {
                    Some(recording) => self.judge_later(&recording, later)?,
                    None => None,
                },
                (Candidate::First(_), None) => None,
            };
            if let Some(state) = state
                && self.claim_restart(&state)
            {
                let after =
                    self.start(&state, seed, self.restart_plan(&state, Extent::Thorough))?;
                self.judge_restart(&state, &after, seed)?;
                return Ok(Some(state));
            }
        }
        Ok(None)
    }

    /// Judges one state of a recording, and returns it.
    pub(super) fn judge_recorded(
        &mut self,
        recording: &Recording,
        index: usize,
    ) -> Step<Rc<State>> {
        let state = recording.state(index);
        self.judge_start(&recording.before, &state)?;
        if state.was_accepted.get() && recording.first_accepted.get().is_none_or(|it| it > index) {
            recording.first_accepted.set(Some(index));
        }
        Ok(state)
    }

    /// Judges and counts a state of the first run.
    fn judge_first(&mut self, first: &Recording, index: usize) -> Step<Rc<State>> {
        let is_uncounted = self.search.judged_first.insert(index);
        self.counts.first_start_kills += u64::from(is_uncounted);
        let state = self.judge_recorded(first, index)?;
        if !is_uncounted {
            return Ok(state);
        }

        if !self.search.distinct_first.insert(self.judge.id(&state.contents, &state.printed)) {
            self.counts.first_start_kills -= 1;
            self.counts.first_start_states -= 1;
        } else if !state.was_accepted.get() {
            self.counts.first_start_early += 1;
            self.counts.first_start_early_with_line += u64::from(state.last_start().lines.oks > 0);
        }
        Ok(state)
    }

    /// Judges and counts a state of a restart. A restart that was recorded again may no longer have it.
    fn judge_later(&mut self, recording: &Recording, later: LaterState) -> Step<Option<Rc<State>>> {
        if later.index >= recording.last_index() {
            return Ok(None);
        }
        self.counts.two_kill_judged += u64::from(self.search.judged_later.insert(later));
        self.judge_recorded(recording, later.index).map(Some)
    }

    /// Counts a restart on this state, and returns true, unless an equal state has had its restart.
    fn claim_restart(&mut self, state: &State) -> bool {
        let id = self.judge.id(&state.contents, &state.printed);
        if !self.search.restarted.insert(id) {
            return false;
        }
        self.counts.restarts += 1;
        if self.search.distinct_first.contains(&id) {
            self.counts.first_start_restarts += 1;
        } else {
            self.counts.two_kill_restarts += 1;
        }
        true
    }

    /// Restarts the program on a state of the first run, and notes the states that it passes through.
    /// Returns their number, or `None` if an equal state has had its restart.
    fn record_restart(
        &mut self,
        first: &Recording,
        index: usize,
        extent: Extent,
    ) -> Step<Option<u64>> {
        let state = self.judge_first(first, index)?;
        // The restart on the last state runs further than that on an equal, earlier one.
        if !self.claim_restart(&state) && index != first.last_index() {
            return Ok(None);
        }
        let seed = self.extra_seed();
        let Some(recording) = self.record(&state, seed, self.restart_plan(&state, extent))? else {
            let after = self.restart(&state, seed, extent)?;
            return Ok(Some(after.last_start().step_count));
        };
        let state_count = recording.states.count() as u64;
        self.judge_restart(&state, &recording.last_state(), seed)?;
        if self.runs_once && state.is_finished {
            return Ok(Some(state_count));
        }

        let recording = Rc::new(recording);
        let restart = self.search.add(Restart { index, seed, extent, recording: None }, &recording);
        self.counts.two_kill_states = self.search.later_states.len() as u64;
        if index == first.last_index() {
            self.judge_second_run(&recording, restart)?;
        }
        Ok(Some(state_count))
    }

    /// Judges the states of the restart that has followed a whole run.
    fn judge_second_run(&mut self, recording: &Recording, restart: usize) -> Step {
        let sample = evenly(recording.last_index()).filter(|index| *index > 0);
        let mut indexes: Vec<usize> = sample.take(JUDGED_STATES_MAX).collect();
        indexes.sort_unstable();
        for index in indexes {
            self.expect_time("every state of the second run had been judged")?;
            self.judge_later(recording, LaterState { restart, index })?;
        }
        Ok(())
    }

    /// Returns the record of a restart, or `None` if the program can no longer be recorded.
    fn recording_of(&mut self, restart: usize) -> Step<Option<Rc<Recording>>> {
        let Restart { index, seed, extent, ref recording } = self.search.restarts[restart];
        let (None, Some(first)) = (recording, &self.search.first) else {
            return Ok(recording.clone());
        };
        let state = first.state(index);
        Ok(self.record(&state, seed, self.restart_plan(&state, extent))?.map(Rc::new))
    }

    fn expect_time(&self, work: &str) -> Step {
        if self.time_left().is_zero() {
            return Err(no_verdict(format!(
                "the time ended before {work}; raise --duration, leave it out, or ask for less work with --cycles"
            )));
        }
        Ok(())
    }
}

impl Search {
    /// Adds a restart with the states between its first and its last, and returns its number.
    fn add(&mut self, mut restart: Restart, recording: &Rc<Recording>) -> usize {
        let number = self.restarts.len();
        for index in 1..recording.last_index() {
            let kind = recording.states.kind(index);
            let mut new_kind = None;
            if !self.kinds.contains_key(&kind) {
                let unused = self.new_kinds.len();
                new_kind = Some(*self.new_kinds.entry(kind).or_insert(unused));
            }
            self.later_states.push((LaterState { restart: number, index }, new_kind));
        }

        if self.kept_size + recording.size <= KEPT_SIZE_MAX {
            self.kept_size += recording.size;
            restart.recording = Some(Rc::clone(recording));
        }
        self.restarts.push(restart);
        number
    }
}
