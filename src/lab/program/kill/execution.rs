//! One execution of the user's program: runs it up to the planned kill, and records where the kill
//! happened.

use std::collections::BTreeSet;
use std::process::{Command, ExitStatus};
use std::time::Duration;

use parking_lot::Mutex;

use super::activity::Activity;
use super::kill_point::{KillPoint, KillSite, KillTrigger};
use super::monitor::Monitor;
use super::steps::{StepCoverage, StepId};
use crate::lab::error::{TestError, TestResult};
use crate::lab::program::commands::CommandRunner;
use crate::lab::program::pipes::CommandPipes;
use crate::lab::program::transcript::Transcript;
use crate::lab::tracer::CallEvent;

/// An execution counts as long if it runs for this time after its first `ok`. This is also the
/// usual wait for the system call of a planned kill.
pub(crate) const LONG_EXECUTION: Duration = Duration::from_millis(500);

/// When to kill one execution.
#[derive(Clone, Copy, Debug)]
pub(crate) struct KillPlan {
    pub(crate) point: KillPoint,
    pub(crate) aim: Aim,
    /// How long to wait for the right system call, once the `ok` lines of `point` have arrived.
    pub(crate) patience: Duration,
    /// Whether the data is checked after this execution. If not, the next execution must recover
    /// it.
    pub(crate) is_checked: bool,
}

impl KillPlan {
    pub(crate) fn at(point: KillPoint, patience: Duration) -> KillPlan {
        KillPlan { point, aim: Aim::Point, patience, is_checked: true }
    }
}

/// Selects the system call of a kill, once the `ok` lines of the kill point have arrived.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Aim {
    /// The call that the kill point names.
    Point,
    /// The first untried step. An exploration looks for steps that have never been seen.
    Untried { is_exploration: bool },
    /// The n-th occurrence of this step. In a checked execution, an earlier untried step is taken.
    Step(StepId, u64),
    /// Like `Step`, but no later than the first call after the first `ok`.
    Startup(Option<(StepId, u64)>),
    /// The first untried step. Without one, the program is killed at its first confirmation.
    FirstStart,
    /// No call. The program is killed once it has printed a line, or has kept changing files.
    Progress,
    /// No call. The program is killed at its first confirmation.
    Confirmation,
    /// The program may run until its start is over, whatever it prints.
    Whole(WholeStart),
    /// No call. The program gets SIGTERM if it has not exited within the wait.
    Exit,
    /// No call. A job runs to its exit, for which it gets twice its usual time and the wait.
    Finish { usual_time: Duration },
}

impl Aim {
    pub(super) fn is_of_cycle(self) -> bool {
        matches!(self, Aim::Point | Aim::Untried { .. } | Aim::Step(..) | Aim::Startup(_))
    }
}

/// A start that ends when the program no longer makes [new calls](super::activity).
#[derive(Clone, Copy, Debug)]
pub(crate) struct WholeStart {
    pub(crate) goal: StartGoal,
    /// How long the program must go without a new call.
    pub(crate) settling_time: Duration,
    /// Whether the start cannot be over before its first `ok`.
    pub(crate) needs_ok: bool,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum StartGoal {
    /// Learns the steps, at least up to the first confirmation. A program that has changed a file
    /// runs no longer than the time limit. With `awaits_exit`, it gets the whole wait to exit.
    Learn { time_limit: Duration, awaits_exit: bool },
    /// Kills the program at this occurrence of an untried kind of step.
    Kill { occurrence: u64 },
    /// Shows that a service works after a kill: it repeats its calls, or becomes idle as it did in
    /// its undisturbed start.
    Restart { becomes_idle: bool },
}

/// The standard output of one execution.
#[derive(Debug)]
pub(crate) enum ProgramOutput {
    /// Operations and `ok` lines.
    Operations(Transcript),
    /// Any text, for `--check`. Every whole line counts as an `ok`.
    Text(Vec<u8>),
}

/// The longest times for which a program has printed no `ok`.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct OkGaps {
    pub(crate) before_first: Duration,
    pub(crate) between: Duration,
}

/// How long an execution may go without an `ok`.
#[derive(Clone, Copy, Debug)]
pub(super) struct OkWait<'a> {
    pub(crate) time: Duration,
    /// Whether a kill may have made the program hang. To tell that, the time begins again at a
    /// change of a file in its first half.
    pub(crate) may_hang: bool,
    /// For a service that becomes idle even without a kill, the work that it always does first.
    pub(super) before_idle: Option<&'a Activity>,
}

/// One finished execution of the program.
#[derive(Debug)]
pub(crate) struct ProgramExecution {
    pub(crate) plan: KillPlan,
    pub(crate) pid: u32,
    pub(super) activity: Activity,
    /// The names of the system calls that the tracer saw.
    pub(super) call_names: BTreeSet<&'static str>,
    /// The time from the last change of a file, or else from the start, to the end.
    pub(super) idle_time: Duration,
    /// Whether the time limit of [`StartGoal::Learn`] ended the execution.
    pub(super) was_out_of_time: bool,
    pub(crate) output: ProgramOutput,
    pub(crate) oks: u64,
    /// Where the program was killed. `None` if it exited by itself.
    pub(crate) site: Option<KillSite>,
    pub(crate) killed_step: Option<StepId>,
    pub(crate) status: ExitStatus,
    /// The end of the program's standard error: see [`CommandPipes::errors`].
    pub(crate) errors: String,
    /// The number of threads and processes that were seen writing to standard output.
    pub(crate) printing_threads: usize,
    /// Whether the tracer saw the program change or map a file.
    pub(crate) has_changed_file: bool,
    /// Whether the program confirmed an operation, or printed a line after changing a file.
    pub(crate) has_started: bool,
    /// Whether the program was killed after it had made no progress for the whole wait.
    pub(crate) has_stalled: bool,
    pub(crate) gaps: OkGaps,
    /// The time from the first `ok` to the last.
    pub(crate) ok_span: Duration,
    /// The time from the first `ok` to the end. Without an `ok`, it is the time from the start.
    pub(crate) working_time: Duration,
}

impl ProgramExecution {
    /// Runs the command until the planned kill, or until it has printed no `ok` for too long.
    pub(super) fn run(
        runner: &CommandRunner,
        wait: OkWait<'_>,
        mut command: Command,
        plan: KillPlan,
        output: ProgramOutput,
        coverage: &mut StepCoverage,
    ) -> TestResult<ProgramExecution> {
        let failed = TestError::trying(format!("start {}", command.get_program().display()));
        let pipes = CommandPipes::of(&mut command).map_err(&failed)?;
        let monitor = Mutex::new(Monitor::new(runner, wait, plan, output, coverage));

        // Read the output while the traced thread is stopped at its system call, so that the same
        // system calls follow the same `ok` in each execution.
        let at_call = |event: CallEvent| monitor.lock().reply(&pipes, event);
        let meanwhile = || {
            let left = monitor.lock().time_left();
            pipes.wait(left);
            monitor.lock().may_continue(&pipes) && runner.interrupt.check().is_ok()
        };

        let on_start = |pid| monitor.lock().pid = pid;
        let ended = runner.supervisor.run(command, on_start, at_call, meanwhile);
        let status = ended.map_err(&failed)?;
        runner.interrupt.check()?;
        monitor.into_inner().finish(&pipes, status)
    }

    /// The number of operations that the program confirmed.
    pub(crate) fn confirmed(&self) -> u64 {
        match &self.output {
            ProgramOutput::Operations(transcript) => transcript.confirmed,
            ProgramOutput::Text(_) => 0,
        }
    }

    /// Returns the output for `--check`, without an unfinished last line.
    pub(super) fn whole_lines(&self) -> &[u8] {
        let ProgramOutput::Text(text) = &self.output else { return &[] };
        let end = text.iter().rposition(|byte| *byte == b'\n').map_or(0, |last| last + 1);
        &text[..end]
    }

    /// The number of operations that the program printed.
    pub(super) fn printed_count(&self) -> u64 {
        self.confirmed() + self.in_flight().unwrap_or(0)
    }

    /// The number of operations that the program printed but did not confirm, if it prints any.
    pub(crate) fn in_flight(&self) -> Option<u64> {
        match &self.output {
            ProgramOutput::Operations(transcript) => {
                Some(transcript.printed() - transcript.confirmed)
            }
            ProgramOutput::Text(_) => None,
        }
    }

    /// Whether the program was killed because its first `ok` did not arrive in time.
    pub(crate) fn has_timed_out(&self) -> bool {
        let has_waited = match self.plan.aim {
            Aim::FirstStart | Aim::Confirmation => self.killed_step.is_none(),
            Aim::Whole(start) => start.needs_ok && self.killed_step.is_none(),
            _ => self.plan.point.oks > 0,
        };
        self.site.is_some() && self.oks == 0 && has_waited
    }

    /// Whether the program was killed at the point of its plan, and not because a wait ran out.
    pub(super) fn has_reached_point(&self) -> bool {
        let Some(site) = &self.site else { return false };
        match self.plan.point.trigger {
            KillTrigger::Delay(_) => site.point.oks >= self.plan.point.oks,
            KillTrigger::Call(..) | KillTrigger::Halfway(..) => site.is_at_call(),
        }
    }

    /// Whether the program exited by itself with an error.
    pub(crate) fn has_failed(&self) -> bool {
        self.site.is_none() && !self.status.success()
    }

    /// Whether the program has reached its regular work. A single line may be only a greeting.
    pub(super) fn is_past_startup(&self) -> bool {
        self.site.is_none()
            || self.confirmed() > 0
            || (self.has_started && self.oks > 1)
            || self.activity.has_repeated_work()
    }
}
