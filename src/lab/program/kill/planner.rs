//! Chooses where to kill each execution, based on the earlier executions.
//!
//! For a traced program, the plan repeats every twelve cycles. Six cycles kill the program at an
//! untried kind of step, or else at the kind with the fewest kills. Two cycles kill it at a random
//! moment. The other four cycles form two pairs: a kill at a random step, and then a kill during
//! the recovery that follows.

use std::time::Duration;

use super::execution::ProgramExecution;
use super::kill_point::{KillPoint, KillTrigger};
use super::plan::{KillPlan, KillReason, Target};
use super::steps::{LONG_EXECUTION, StepCoverage, StepId, StepKind};
use super::trace::OkGaps;
use crate::lab::SeededRng;

/// If a program repeats the same writes in every execution, it is killed after its first `ok`, then
/// after its second, and so on up to this number.
const STEPWISE_OKS_MAX: u64 = 40;
/// A step that writes to standard output gets this many times fewer kills than another step.
const OUTPUT_PENALTY: u64 = 8;
/// No further execution is extended for a step that was missed this often.
const MISSES_MAX: u64 = 2;
/// The first cycle that runs for a whole second to discover rare steps. The cycle number and the
/// time then double for each further exploration.
const FIRST_EXPLORATION: u64 = 15;
/// Searches for untried steps may lengthen a run by this time, plus `SEARCH_TIME_PER_CYCLE`.
const SEARCH_TIME: Duration = Duration::from_secs(5);
const SEARCH_TIME_PER_CYCLE: Duration = Duration::from_millis(150);
/// The most that a slow start adds to the wait for a step.
const STARTUP_ALLOWANCE: Duration = Duration::from_secs(2);

pub(super) const NEXT_CALL: KillTrigger = KillTrigger::Call(None, 1);
const AT_ONCE: KillTrigger = KillTrigger::Delay(Duration::ZERO);

/// Chooses kill points.
///
/// Each execution runs a little further than all earlier ones, until executions get long or the
/// program exits. If the program writes the same data each time, a loss is detectable only in
/// writes that no earlier execution reached.
#[derive(Debug, Default)]
pub(crate) struct KillPlanner {
    pub(crate) coverage: StepCoverage,
    is_tracing: bool,
    /// Whether the program must print `ok`. With `--check`, it may work without printing anything.
    needs_oks: bool,
    /// Whether a check may repair the data, so that the next start would have nothing to recover.
    may_repair: bool,
    furthest: u64,
    /// Whether an undisturbed start has printed a line. It is `None` if there was no such start.
    pub(super) prints_lines: Option<bool>,
    /// Whether an execution has lasted longer than `LONG_EXECUTION`.
    was_long: bool,
    /// Whether an execution has ended before its kill point.
    has_end: bool,
    /// Whether an execution has exited by itself, and has therefore shown its steps to the end.
    has_exited: bool,
    /// Whether the program rewrites values that the store already holds.
    is_repeating: bool,
    /// The longest gaps of all executions.
    gaps: OkGaps,
    /// How long the program had been working at the furthest kill at an untried step. That kill hid
    /// the following steps, which may be untried too.
    frontier: Option<Duration>,
    /// Whether the last kill during a start was at an untried step.
    has_startup_frontier: bool,
    /// The number of explorations that found no untried step.
    explorations: u32,
    search_time: Duration,
}

impl KillPlanner {
    pub(crate) fn new(is_tracing: bool, needs_oks: bool, may_repair: bool) -> KillPlanner {
        KillPlanner { is_tracing, needs_oks, may_repair, ..KillPlanner::default() }
    }

    pub(crate) fn plan(&self, cycle: u64, rng: &mut SeededRng) -> KillPlan {
        // If the program repeats the same writes in every execution, a lost write is detectable
        // only the first time it is made.
        if self.is_repeating && !self.has_end && self.furthest < STEPWISE_OKS_MAX {
            let trigger = if self.is_tracing && cycle % 2 == 1 { NEXT_CALL } else { AT_ONCE };
            return self.at_point(self.furthest + 1, trigger);
        }

        let oks = if (cycle > 1 || self.prints_lines == Some(false)) && self.is_silent() {
            0
        } else if self.is_settled() {
            1 + rng.below(self.furthest.max(1))
        } else {
            self.furthest + 1 + rng.below(self.furthest / 4 + 1)
        };

        // The next cycle kills the recovery, so no check may repair the data before it.
        let skips_check = cycle % 6 == 4 && self.may_repair;
        let plan = match cycle % 12 {
            5 | 11 => self.during_startup(rng),
            2 if oks > 0 => self.at_point(oks, AT_ONCE),
            1 | 7 if !self.is_tracing && oks > 0 => self.at_point(oks, AT_ONCE),
            2 | 8 => self.at_random_moment(oks, rng),
            _ if !self.is_tracing => self.at_random_moment(oks, rng),
            _ if skips_check => self.at_step(oks, rng, |kind| {
                u64::from(kind.is_output() || kind.step.is_startup || kind.misses > kind.kills)
            }),
            _ => self.search(cycle).unwrap_or_else(|| self.at_step(oks, rng, kill_share)),
        };
        KillPlan { is_checked: !skips_check, ..plan }
    }

    /// Takes the result of an execution into account. `is_repeating` is whether the program's
    /// writes often leave the values unchanged.
    pub(crate) fn learn(&mut self, execution: &ProgramExecution, is_repeating: bool) {
        let ProgramExecution { plan, trace, .. } = execution;
        let oks = trace.oks();
        let working_time = trace.working_time(execution.length);
        let mut was_untried = false;
        if let Some(id) = execution.killed_step() {
            let kind = &mut self.coverage.kinds[id];
            was_untried = plan.is_checked && !kind.is_tried;
            kind.kills += 1;
            if plan.is_checked {
                kind.is_tried = true;
            }
        }

        let is_at_call = execution.reason() == Some(KillReason::AtTarget);
        match plan.target {
            Target::Step(id, _) => {
                if !is_at_call {
                    self.coverage.kinds[id].misses += 1;
                }
                if was_untried {
                    self.frontier = self.frontier.max(Some(working_time));
                }
            }
            Target::Startup(target) => {
                self.has_startup_frontier = was_untried;
                if let Some((id, _)) = target
                    && (oks > 0 || !is_at_call)
                {
                    self.coverage.kinds[id].misses += 1;
                }
            }
            Target::Untried { is_exploration } => {
                self.search_time += working_time.saturating_sub(LONG_EXECUTION / 2);
                if was_untried {
                    self.frontier = self.frontier.max(Some(working_time));
                } else {
                    self.frontier = None;
                    if is_exploration {
                        self.explorations += 1;
                    }
                    for kind in self.coverage.kinds.iter_mut().filter(|kind| !kind.is_tried) {
                        kind.misses += 1;
                    }
                }
            }
            _ => {}
        }

        // A search may run far longer than the ordinary executions should.
        if matches!(plan.target, Target::Untried { .. }) {
            self.furthest = self.furthest.max(oks.min(1));
        } else {
            self.furthest = self.furthest.max(oks);
            self.was_long |=
                trace.first_ok.is_some_and(|first| trace.last_ok - first > LONG_EXECUTION);
        }
        self.is_repeating = is_repeating;
        self.has_end |= oks < plan.after_oks;
        self.has_exited |= execution.kill().is_none();
        self.gaps.before_first = self.gaps.before_first.max(trace.gaps.before_first);
        self.gaps.between = self.gaps.between.max(trace.gaps.between);
    }

    /// Whether the executions have stopped growing longer.
    fn is_settled(&self) -> bool {
        self.was_long || self.has_end
    }

    fn is_silent(&self) -> bool {
        !self.needs_oks && self.furthest == 0
    }

    /// Whether this kind of step occurs where the ordinary kills happen.
    fn is_ordinary(&self, kind: &StepKind) -> bool {
        kind.last_oks > 0 || !self.needs_oks
    }

    /// Whether the cycles have yet to kill at this kind of step, and may still meet it.
    fn is_wanted(&self, kind: &StepKind) -> bool {
        !kind.is_tried && kind.misses < MISSES_MAX && self.is_ordinary(kind)
    }

    fn at_point(&self, oks: u64, trigger: KillTrigger) -> KillPlan {
        KillPlan::at(KillPoint { oks, trigger }, self.patience(oks))
    }

    /// How long to wait for the call of a kill after `oks` lines.
    fn patience(&self, oks: u64) -> Duration {
        let startup =
            if oks == 0 { self.gaps.before_first.min(STARTUP_ALLOWANCE) } else { Duration::ZERO };
        LONG_EXECUTION + startup
    }

    fn at_random_moment(&self, oks: u64, rng: &mut SeededRng) -> KillPlan {
        let gap = if oks == 0 { self.gaps.before_first } else { self.gaps.between };
        let longest = gap.min(LONG_EXECUTION);
        let delay = Duration::from_micros(rng.below(longest.as_micros() as u64 + 1));
        self.at_point(oks, KillTrigger::Delay(delay))
    }

    /// Plans a kill while the program starts and recovers from the previous kill.
    fn during_startup(&self, rng: &mut SeededRng) -> KillPlan {
        // A timed kill can also interrupt a recovery that writes to a mapped file.
        if !self.is_tracing || rng.below(6) == 0 {
            return self.at_random_moment(0, rng);
        }

        let rank = |kind: &StepKind| {
            let penalty = if kind.step.is_startup { 1 } else { 4 };
            (kind.first_oks == 0).then(|| kill_share(kind) * penalty)
        };
        let wants_untried = self.has_startup_frontier || rng.below(3) == 0;
        let chosen = self.choose(rng, rank);
        let target = if wants_untried { None } else { chosen };
        KillPlan { target: Target::Startup(target), ..self.at_point(0, NEXT_CALL) }
    }

    /// Plans a kill at a step of the lowest rank, if possible after `oks` lines.
    fn at_step(&self, oks: u64, rng: &mut SeededRng, rank: impl Fn(&StepKind) -> u64) -> KillPlan {
        let is_in_reach =
            |kind: &StepKind| self.is_ordinary(kind) && kind.first_oks <= self.furthest;
        let Some((id, number)) = self.choose(rng, |kind| is_in_reach(kind).then(|| rank(kind)))
        else {
            return self.at_point(oks, NEXT_CALL);
        };

        let StepKind { first_oks, last_oks, .. } = self.coverage.kinds[id];
        let may_go_further = !self.is_settled() && last_oks > 0 && last_oks + 1 >= self.furthest;
        let oks = if may_go_further { oks } else { oks.clamp(first_oks, last_oks) };
        KillPlan { target: Target::Step(id, number), ..self.at_point(oks, NEXT_CALL) }
    }

    /// Chooses a random occurrence of a random step among those of the lowest rank.
    fn choose(
        &self,
        rng: &mut SeededRng,
        rank: impl Fn(&StepKind) -> Option<u64>,
    ) -> Option<(StepId, u64)> {
        let kinds = &self.coverage.kinds;
        let lowest = kinds.iter().filter_map(&rank).min()?;
        let ids: Vec<StepId> =
            (0..kinds.len()).filter(|id| rank(&kinds[*id]) == Some(lowest)).collect();
        let id = rng.one_of(&ids);
        Some((id, 1 + rng.below(kinds[id].repeats)))
    }

    /// Plans an execution that runs until its first untried step, if there is reason to expect such
    /// a step. The execution may run twice as long as the step needed before.
    fn search(&self, cycle: u64) -> Option<KillPlan> {
        let cycles = u32::try_from(cycle).unwrap_or(u32::MAX);
        let is_over_budget = self.search_time > SEARCH_TIME + SEARCH_TIME_PER_CYCLE * cycles;
        // A long execution would make writes whose loss later executions could not detect.
        if is_over_budget || (self.is_repeating && !self.is_settled()) {
            return None;
        }

        let wanted = self.coverage.kinds.iter().filter(|kind| self.is_wanted(kind));
        let known = wanted.map(|kind| kind.positions[0].working_time);
        let expected = known.max().max(self.frontier).map(|time| time * 2);

        let factor = 2_u64.saturating_pow(self.explorations);
        let is_due = !self.has_exited && cycle >= FIRST_EXPLORATION.saturating_mul(factor);
        let exploration_time = is_due.then(|| Duration::from_secs(factor));
        let extension = expected.max(exploration_time)?;

        let oks = u64::from(self.needs_oks);
        let plan =
            KillPlan::at(KillPoint { oks, trigger: NEXT_CALL }, self.patience(oks) + extension);
        Some(KillPlan { target: Target::Untried { is_exploration: is_due }, ..plan })
    }
}

/// Ranks a kind of step by the attention that it has had. The lowest rank gets the next kill.
fn kill_share(kind: &StepKind) -> u64 {
    let share = 1 + kind.kills + 2 * kind.misses;
    if kind.is_output() { share * OUTPUT_PENALTY } else { share }
}
