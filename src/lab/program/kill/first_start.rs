//! Learns what the program does, and kills its first start, which no later execution repeats.
//!
//! With `--dir`, the program first runs undisturbed, and each kill then begins with the starting
//! contents. Without `--dir`, nothing can be restored. Each start then continues with the data of the
//! previous one, and the undisturbed run comes last.

use std::time::Duration;

use super::activity::{Activity, OCCURRENCES_MAX};
use super::execution::{Aim, ProgramExecution, StartEnd, StartGoal, WholeStart};
use super::judge::ProgramFailure;
use super::{Judge, KillTest, PastKill, Round};
use crate::lab::error::TestResult;
use crate::lab::kill::evidence::Evidence;

/// The most steps at which the first start is killed. A program that names its files after its keys
/// can have unlimited kinds of step.
const STEPS_MAX: u64 = 200;
/// The most further kills, at later occurrences of those kinds.
const REPETITIONS_MAX: u64 = 50;
/// The undisturbed start is over after this time without a new call.
const LONGEST_PAUSE: Duration = Duration::from_millis(2500);
/// The undisturbed start gets at least this time, however short `--duration` is.
const LEARNING_TIME_MIN: Duration = Duration::from_secs(4);

type Outcome = TestResult<Option<ProgramFailure>>;

/// Receives the number of steps that have been tried and the evidence of the latest starts. Returns
/// whether there is time for another step.
type MayContinue<'a> = &'a mut dyn FnMut(u64, Vec<Evidence>) -> bool;

/// The search through the steps of a start that has been learned.
struct Search {
    learned: Activity,
    end: StartEnd,
    needs_ok: bool,
    step_count: u64,
    /// The first restart without a verdict. A later step may still show a violation.
    undecided: Option<ProgramFailure>,
    undecided_kills: Vec<PastKill>,
}

impl KillTest<'_> {
    /// Kills the first start at each kind of step, as long as `may_continue` allows it.
    pub(crate) fn kill_first_start(&mut self, may_continue: MayContinue<'_>) -> Outcome {
        if self.dir.is_none() {
            return self.kill_starts_in_place(may_continue);
        }

        let quarter = self.options.duration.map_or(Duration::MAX, |duration| duration / 4);
        let goal = StartGoal::Learn { time_limit: quarter.max(LEARNING_TIME_MIN) };
        let needs_ok = matches!(self.judge, Judge::Keys(_)) || self.options.server.is_some();
        let settling_time = LONGEST_PAUSE.min(self.options.wait);
        let aim = Aim::Whole(WholeStart { goal, settling_time, needs_ok });
        let execution = self.execute_start(Round::Learning, aim)?;

        let end = match execution.site {
            None => StartEnd::Exited,
            Some(_) if execution.idle_time < settling_time / 2 => StartEnd::Busy,
            Some(_) => StartEnd::Idle,
        };
        let search = Search {
            learned: execution.activity.clone(),
            end,
            needs_ok: needs_ok && execution.oks > 0,
            step_count: 0,
            undecided: None,
            undecided_kills: Vec::new(),
        };
        self.was_learning_cut = execution.was_out_of_time;
        if let Some(failure) = self.end_round(execution, /* is_checked */ true)? {
            return Ok(Some(failure));
        }

        if self.has_data_outside(&search.learned)? {
            self.unrestored_dir = self.dir.take();
            return self.kill_starts_in_place(may_continue);
        }
        if end == StartEnd::Exited {
            self.runs_once = self.undisturbed_starts()?.runs_once;
        }
        self.kill_restored_starts(search, may_continue)
    }

    fn kill_starts_in_place(&mut self, may_continue: MayContinue<'_>) -> Outcome {
        for step in 0..STEPS_MAX {
            if !may_continue(step, self.take_evidence()) {
                break;
            }

            let execution = self.execute_start(Round::FirstStart, Aim::FirstStart)?;
            self.is_first_start_done = execution.killed_step.is_none();
            let failure = self.end_round(execution, /* is_checked */ true)?;
            if failure.is_some() || self.is_first_start_done {
                return Ok(failure);
            }
        }
        self.start(Round::Learning, Aim::Confirmation)
    }

    /// Kills the first occurrence of each kind of step, and then the later ones outside loops.
    fn kill_restored_starts(
        &mut self,
        mut search: Search,
        may_continue: MayContinue<'_>,
    ) -> Outcome {
        let mut steps_max = STEPS_MAX;
        'search: for occurrence in 1..=OCCURRENCES_MAX {
            while self.first_steps.kinds.iter().any(|kind| !kind.is_tried) {
                if search.step_count == steps_max
                    || !may_continue(search.step_count, self.take_evidence())
                {
                    break 'search;
                }
                if let Some(failure) = self.kill_and_restart(&mut search, occurrence)? {
                    return Ok(Some(failure));
                }
            }

            self.is_first_start_done = true;
            steps_max = steps_max.min(search.step_count + REPETITIONS_MAX);
            for kind in &mut self.first_steps.kinds {
                let occurs_again = kind.learned > occurrence && kind.learned <= OCCURRENCES_MAX;
                kind.is_tried = kind.is_output || !occurs_again;
            }
        }

        if search.undecided.is_some() {
            self.suspects = search.undecided_kills;
            return Ok(search.undecided);
        }
        if self.runs_once || matches!(self.judge, Judge::Command(_)) {
            return Ok(None);
        }

        // If the program always writes the same values, the cycles need a store that lacks them.
        self.restore_start()?;
        self.start(Round::Learning, Aim::Confirmation)
    }

    fn kill_and_restart(&mut self, search: &mut Search, occurrence: u64) -> Outcome {
        let needs_ok = search.needs_ok;
        let ample_time = LONGEST_PAUSE.max(search.learned.longest_gap * 2);
        search.step_count += 1;

        self.restore_start()?;
        let goal = StartGoal::Kill { occurrence };
        let aim = Aim::Whole(WholeStart { goal, settling_time: ample_time, needs_ok });
        let killed = self.execute_start(Round::FirstStart, aim)?;
        let has_found_step = killed.killed_step.is_some();
        let is_complete =
            self.runs_once && killed.activity.change_count >= search.learned.change_count;
        if !has_found_step {
            // The remaining kinds depend on chance, such as the order of threads.
            for kind in &mut self.first_steps.kinds {
                kind.is_tried = true;
            }
        }
        let failure = self.end_round(killed, /* is_checked */ true)?;
        if failure.is_some() || !has_found_step || is_complete || search.undecided.is_some() {
            return Ok(failure);
        }

        // The restart must finish a job that runs once, and must create the files that a check needs.
        let settling_time = match &self.judge {
            _ if self.runs_once => Duration::MAX,
            Judge::Command(judge) if !judge.has_accepted_data => ample_time,
            Judge::Command(_) if !needs_ok => search.learned.settling_time(),
            // An `ok`, or a line from the client of a server, shows that the program works.
            _ => Duration::ZERO,
        };
        let goal = StartGoal::Restart(search.end);
        let failure =
            self.start(Round::Restart, Aim::Whole(WholeStart { goal, settling_time, needs_ok }))?;
        if !matches!(failure, Some(ProgramFailure::Undecided(_))) {
            return Ok(failure);
        }
        search.undecided = failure;
        search.undecided_kills.clone_from(&self.suspects);
        Ok(None)
    }

    /// Runs one start, and checks the data.
    pub(crate) fn start(&mut self, round: Round, aim: Aim) -> Outcome {
        let execution = self.execute_start(round, aim)?;
        self.end_round(execution, /* is_checked */ true)
    }

    /// The first start without a kill at a step shows whether the program prints.
    fn execute_start(&mut self, round: Round, aim: Aim) -> TestResult<ProgramExecution> {
        self.extra_count += 1;
        let seed = self.options.seed.wrapping_add(super::EXTRA_SEED_OFFSET + self.extra_count);
        let execution = self.execute(round, seed, self.plan_from_start(aim))?;
        if execution.killed_step.is_none() {
            self.planner.prints_lines.get_or_insert(execution.oks > 0);
        }
        Ok(execution)
    }

    fn restore_start(&mut self) -> TestResult {
        if let Some(dir) = &mut self.dir {
            dir.restore_start()?;
        }
        match &mut self.judge {
            Judge::Keys(judge) => judge.reset(),
            Judge::Command(judge) => judge.reset()?,
        }
        self.unchecked.clear();
        self.suspects.clear();
        self.last_working = None;
        self.was_killed = None;
        Ok(())
    }
}
