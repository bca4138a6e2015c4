//! Learns what the program does, and kills its first start, which no later execution repeats.
//!
//! With `--dir`, the program first runs undisturbed. Each kill then begins with the starting
//! contents, and is followed by a restart:
//!
//! - A *job* has exited in its undisturbed run. Each killed start gets the whole wait to reach its
//!   step, and its restart runs to its exit.
//! - Any other program is a *service*. Its restart runs until it works again.
//!
//! Without `--dir`, nothing can be restored. Each start then continues with the data of the previous
//! one, and the undisturbed run comes last.

use std::ops::Range;
use std::time::{Duration, Instant};

use super::activity::{Activity, OCCURRENCES_MAX};
use super::execution::{Aim, ProgramExecution, StartGoal, WholeStart};
use super::facts::JudgedBy;
use super::rounds::Failure;
use super::verdict::Outcome;
use super::{KillTest, Round};
use crate::lab::error::TestResult;
use crate::runtime::waiting;

/// The most steps at which the first start is killed. A program that names its files after its keys
/// can have unlimited kinds of step.
const STEPS_MAX: u64 = 200;
/// The most further kills, at later occurrences of the kinds outside loops.
const REPETITIONS_MAX: u64 = 50;
/// The start of a service is over after this time without a new call.
const LONGEST_PAUSE: Duration = Duration::from_millis(2500);
/// The undisturbed start gets at least this time, however short `--duration` is.
const LEARNING_TIME_MIN: Duration = Duration::from_secs(4);

type MaybeFailure = TestResult<Option<Failure>>;

/// How far the kills of the first start have come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum FirstStartCoverage {
    #[default]
    Untested,
    EveryKind,
    TooManySteps,
    OutOfTime,
    /// Every kind of step was killed, but not every kill was followed by a restart.
    LacksRestarts,
    /// A start was too slow to reach the remaining steps.
    Stalled,
}

impl FirstStartCoverage {
    pub(crate) fn has_every_kind(self) -> bool {
        matches!(self, FirstStartCoverage::EveryKind | FirstStartCoverage::LacksRestarts)
    }
}

/// The kind of program that the undisturbed start has shown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum ProgramKind {
    /// The starting contents cannot be restored, so there was no such start.
    #[default]
    Unknown,
    /// `resumes` is whether every restart was seen to do the remaining work.
    Job {
        resumes: bool,
    },
    /// A job that fails once it has been done, and therefore gets no cycles.
    OneTimeJob,
    Service,
    /// `--duration` ended the start. The program is tested as a service.
    CutShort,
}

impl ProgramKind {
    pub(crate) fn is_job(self) -> bool {
        matches!(self, ProgramKind::Job { .. } | ProgramKind::OneTimeJob)
    }
}

/// The search through the steps of a start that has been learned.
struct Search<'s> {
    /// The calls of the undisturbed start.
    learned: Activity,
    /// A first start is over after this time without a new call.
    settling_time: Duration,
    needs_ok: bool,
    restart: Aim,
    deadline: Option<Instant>,
    /// Whether the deadline had passed at the last kill.
    is_late: bool,
    /// Whether a start has run out of time before it reached the remaining steps.
    has_stalled: bool,
    on_kill: &'s mut dyn FnMut(),
    /// The first restart without a verdict, and its suspects. A later step may still show a violation.
    undecided: Option<(Failure, Range<usize>)>,
}

impl KillTest<'_> {
    /// Returns the number of kinds of step in the undisturbed start at which no kill happened.
    pub(super) fn skipped_first_steps(&self) -> u64 {
        let kinds = self.first_steps.kinds.iter();
        kinds.filter(|kind| kind.learned > 0 && kind.kills == 0).count() as u64
    }

    /// Kills the first start at each kind of step, and calls `on_kill` after each kill.
    pub(super) fn kill_first_start(&mut self, on_kill: &mut dyn FnMut()) -> MaybeFailure {
        if self.dir.is_none() {
            return self.kill_starts_in_place(on_kill);
        }

        let began = waiting::now();
        let quarter = self.options.duration.map_or(Duration::MAX, |duration| duration / 4);
        let awaits_exit = self.options.awaits_exit();
        let goal = StartGoal::Learn { time_limit: quarter.max(LEARNING_TIME_MIN), awaits_exit };
        let needs_ok = !awaits_exit;
        let settling_time = LONGEST_PAUSE.min(self.options.wait);
        let aim = Aim::Whole(WholeStart { goal, settling_time, needs_ok });
        let execution = self.execute_start(Round::Learning, aim)?;

        let learned = execution.activity.clone();
        let needs_ok = needs_ok && execution.oks > 0;
        let kind = match execution.site {
            None => ProgramKind::Job { resumes: true },
            Some(_) if execution.was_out_of_time => ProgramKind::CutShort,
            Some(_) => ProgramKind::Service,
        };
        let restart = if kind.is_job() {
            Aim::Finish { usual_time: began.elapsed() }
        } else {
            let goal =
                StartGoal::Restart { becomes_idle: execution.idle_time >= settling_time / 2 };
            // An `ok`, or a line from the client of a server, shows at once that the program works.
            let settling_time = if needs_ok { Duration::ZERO } else { learned.settling_time() };
            Aim::Whole(WholeStart { goal, settling_time, needs_ok })
        };
        if let Some(failure) = self.end_round(execution, /* is_check_planned */ true)? {
            return Ok(Some(failure));
        }

        if self.has_data_outside(&learned)? {
            self.unrestored_dir = self.dir.take();
            return self.kill_starts_in_place(on_kill);
        }
        let runs_once = kind.is_job() && self.undisturbed_starts()?.runs_once;
        self.kind = if runs_once { ProgramKind::OneTimeJob } else { kind };

        let settling_time = if kind.is_job() {
            self.options.wait
        } else {
            LONGEST_PAUSE.max(learned.longest_gap * 2)
        };
        self.kill_restored_starts(Search {
            learned,
            settling_time,
            needs_ok,
            restart,
            deadline: self.half_time_from_now(),
            is_late: false,
            has_stalled: false,
            on_kill,
            undecided: None,
        })
    }

    fn half_time_from_now(&self) -> Option<Instant> {
        waiting::now().checked_add(self.options.duration? / 2)
    }

    fn kill_starts_in_place(&mut self, on_kill: &mut dyn FnMut()) -> MaybeFailure {
        let deadline = self.half_time_from_now();
        self.first_start = FirstStartCoverage::TooManySteps;
        for _ in 0..STEPS_MAX {
            let execution = self.execute_start(Round::FirstStart, Aim::FirstStart)?;
            let is_done = execution.killed_step.is_none();
            if let Some(failure) = self.end_round(execution, /* is_check_planned */ true)? {
                return Ok(Some(failure));
            }
            on_kill();

            if is_done {
                self.first_start = FirstStartCoverage::EveryKind;
                return Ok(None);
            }
            if has_passed(deadline) {
                self.first_start = FirstStartCoverage::OutOfTime;
                break;
            }
        }
        self.start(Round::Learning, Aim::Confirmation)
    }

    fn kill_restored_starts(&mut self, mut search: Search<'_>) -> MaybeFailure {
        // Restarts can be slow, so a test with a time limit first makes its kills without them.
        if search.deadline.is_some()
            && let Some(failure) = self.kill_each_step(&mut search, /* restarts */ false)?
        {
            return Ok(Some(failure));
        }
        if self.kind.is_job() {
            // The cycles would only start a finished job, so the restarts get their half of the time.
            search.deadline = self.half_time_from_now();
            search.is_late = false;
        }
        if let Some(failure) = self.kill_each_step(&mut search, /* restarts */ true)? {
            return Ok(Some(failure));
        }

        if search.has_stalled {
            self.first_start = FirstStartCoverage::Stalled;
        } else if self.first_start == FirstStartCoverage::Untested {
            self.first_start = if search.is_late {
                FirstStartCoverage::OutOfTime
            } else {
                FirstStartCoverage::TooManySteps
            };
        }
        if let Some((failure, suspects)) = search.undecided {
            self.history.suspects = suspects;
            return Ok(Some(failure));
        }
        if self.kind == ProgramKind::OneTimeJob || self.data.judged_by() == JudgedBy::Check {
            return Ok(None);
        }

        // If the program always writes the same values, the cycles need a store that lacks them.
        self.restore_start()?;
        self.start(Round::Learning, Aim::Confirmation)
    }

    /// Kills the first occurrence of each kind of step, and then the later ones.
    fn kill_each_step(&mut self, search: &mut Search<'_>, restarts: bool) -> MaybeFailure {
        // The first round of a job's loop often has nothing to destroy. The cycles cover a service's loop.
        let loop_occurrences = if self.kind.is_job() { 2 } else { 1 };
        let mut steps_left = STEPS_MAX;
        for occurrence in 1..=OCCURRENCES_MAX {
            for kind in &mut self.first_steps.kinds {
                let last =
                    if kind.learned > OCCURRENCES_MAX { loop_occurrences } else { kind.learned };
                kind.is_tried = occurrence > last || (kind.is_output && occurrence > 1);
            }

            while self.first_steps.kinds.iter().any(|kind| !kind.is_tried) {
                if steps_left == 0 || search.is_late {
                    return Ok(None);
                }
                steps_left -= 1;
                if let Some(failure) = self.kill_step(search, occurrence, restarts)? {
                    return Ok(Some(failure));
                }
            }

            if occurrence == loop_occurrences {
                steps_left = steps_left.min(REPETITIONS_MAX);
                self.first_start = if restarts {
                    FirstStartCoverage::EveryKind
                } else {
                    FirstStartCoverage::LacksRestarts
                };
            }
        }
        Ok(None)
    }

    /// Kills a first start at its first untried step, checks the data, and perhaps restarts it.
    fn kill_step(
        &mut self,
        search: &mut Search<'_>,
        occurrence: u64,
        restarts: bool,
    ) -> MaybeFailure {
        let Search { settling_time, needs_ok, .. } = *search;
        self.restore_start()?;
        let goal = StartGoal::Kill { occurrence };
        let aim = Aim::Whole(WholeStart { goal, settling_time, needs_ok });
        let killed = self.execute_start(Round::FirstStart, aim)?;

        let has_found_step = killed.killed_step.is_some();
        let changes_left = search.learned.change_count.saturating_sub(killed.activity.change_count);
        if !has_found_step {
            // If the start has done its usual work, the remaining kinds depend on chance, such as
            // the order of threads.
            let has_worked_as_usual = killed.site.is_none()
                || (!self.kind.is_job() && killed.activity.has_each_call_of(&search.learned));
            search.has_stalled |= !has_worked_as_usual;
            for kind in &mut self.first_steps.kinds {
                kind.is_tried = true;
            }
        }
        let failure = self.end_round(killed, /* is_check_planned */ true)?;
        (search.on_kill)();
        search.is_late = has_passed(search.deadline);

        // Even without time, a killed job must finish, and the cycles need the files of the check.
        let is_restart_due =
            if search.is_late { self.kind.is_job() || self.data.lacks_files() } else { restarts };
        let is_complete = self.kind == ProgramKind::OneTimeJob && changes_left == 0;
        let can_restart = has_found_step && !is_complete && search.undecided.is_none();
        if failure.is_some() || !is_restart_due || !can_restart {
            return Ok(failure);
        }
        self.restart(search, changes_left)
    }

    /// Restarts a program that was killed `changes_left` changes before the end of its first start.
    fn restart(&mut self, search: &mut Search<'_>, changes_left: u64) -> MaybeFailure {
        let mut aim = search.restart;
        if self.data.lacks_files()
            && let Aim::Whole(start) = &mut aim
        {
            // The service has yet to create its files, so this is another first start.
            start.settling_time = search.settling_time;
        }
        let restart = self.execute_start(Round::Restart, aim)?;

        // A job has given up if it leaves changes out, and does no more than when it is finished.
        let changes = restart.activity.change_count;
        if matches!(self.kind, ProgramKind::Job { .. })
            && changes < changes_left
            && changes <= self.undisturbed_starts()?.second_change_count
        {
            self.kind = ProgramKind::Job { resumes: false };
        }

        match self.end_round(restart, /* is_check_planned */ true)? {
            Some(undecided @ Failure { outcome: Outcome::NoVerdict(_), .. }) => {
                search.undecided = Some((undecided, self.history.suspects.clone()));
                Ok(None)
            }
            failure => Ok(failure),
        }
    }

    /// Runs one start, and checks the data.
    pub(super) fn start(&mut self, round: Round, aim: Aim) -> MaybeFailure {
        let execution = self.execute_start(round, aim)?;
        self.end_round(execution, /* is_check_planned */ true)
    }

    /// The first start without a kill at a step shows whether the program prints.
    fn execute_start(&mut self, round: Round, aim: Aim) -> TestResult<ProgramExecution> {
        let number = self.history.all.len() as u64 + 1;
        let seed = self.options.seed.wrapping_add(super::EXTRA_SEED_OFFSET + number);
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
        self.data.reset()?;
        self.unchecked.clear();
        self.history.restore_start();
        Ok(())
    }
}

fn has_passed(deadline: Option<Instant>) -> bool {
    deadline.is_some_and(|deadline| waiting::now() >= deadline)
}
