//! One execution of the user's program: starts the process, connects it to a `monitor`, and holds the result.

use std::process::{Command, ExitStatus};
use std::time::Duration;

use parking_lot::Mutex;

use super::history::Round;
use super::kill_point::KillSite;
use super::monitor::{Monitor, Phase};
use super::output::ProgramOutput;
use super::plan::{Expectation, KillPlan, KillReason};
use super::steps::{StepCoverage, StepId};
use super::trace::Trace;
use crate::lab::error::{TestError, TestResult};
use crate::lab::program::commands::CommandRunner;
use crate::lab::program::pipes::CommandPipes;
use crate::lab::tracer::{CallEvent, Ended, Reply};
use crate::runtime::waiting;

#[derive(Debug)]
pub(crate) struct ProgramExecution {
    pub(super) round: Round,
    pub(super) plan: KillPlan,
    pub(super) pid: u32,
    pub(super) trace: Trace,
    /// The time from the start to the end.
    pub(super) length: Duration,
    pub(super) end: End,
    /// Whether the program itself had succeeded, and the kill has hit only its descendants.
    pub(super) has_left_process: bool,
    /// The end of the program's standard error: see [`CommandPipes::errors`].
    pub(super) errors: String,
}

/// Why an execution has ended.
#[derive(Debug)]
pub(super) enum End {
    Exited(ExitStatus),
    Killed(Kill),
}

#[derive(Debug)]
pub(super) struct Kill {
    pub(super) reason: KillReason,
    pub(super) site: KillSite,
    /// The kind of the step that the kill has interrupted.
    pub(super) step: Option<StepId>,
}

/// The settings of an execution.
pub(super) struct Launch<'a> {
    pub(super) round: Round,
    pub(super) plan: KillPlan,
    pub(super) expected: Expectation<'a>,
    pub(super) output: ProgramOutput,
    pub(super) coverage: &'a mut StepCoverage,
}

impl Launch<'_> {
    /// Runs the command until its plan ends it. A control then gets SIGTERM, and the whole wait to exit.
    pub(super) fn run(
        self,
        runner: &CommandRunner,
        mut command: Command,
    ) -> TestResult<ProgramExecution> {
        let Launch { round, plan, expected, output, coverage } = self;
        let failed = TestError::trying(format!("start {}", command.get_program().display()));
        let pipes = CommandPipes::of(&mut command).map_err(&failed)?;
        let dir = &runner.guard.boundary.dir;
        let mut trace = Trace::new(output);
        trace.arm_after(plan.after_oks);
        let phase = Phase::Running;
        let monitor = Mutex::new(Monitor { plan: &plan, expected, dir, coverage, trace, phase });

        // The output is read before each event, while the traced thread is stopped. The same system
        // calls therefore follow the same `ok` in each execution.
        let began = waiting::now();
        let read_output = || {
            let mut monitor = monitor.lock();
            pipes.take(|bytes| monitor.on_output(bytes, began.elapsed()));
            monitor
        };
        let ends_gently = round == Round::Control && cfg!(unix);
        let at_call = |event: CallEvent| {
            let reply = match event {
                CallEvent::Entry(call) => read_output().on_call(&call, began.elapsed()),
                CallEvent::Exit(change) => read_output().on_return(change, began.elapsed()),
            };
            if ends_gently { Reply::Continue } else { reply }
        };

        let pid = Mutex::new(0);
        let mut terminated_at = None;
        let meanwhile = || {
            let time_left = monitor.lock().time_left(began.elapsed());
            pipes.wait(time_left.unwrap_or(Duration::from_millis(1)));
            let mut may_continue = read_output().may_continue(began.elapsed());
            if !may_continue && ends_gently {
                let since = terminated_at.get_or_insert_with(|| {
                    #[cfg(unix)]
                    crate::runtime::processes::terminate_group(*pid.lock());
                    waiting::now()
                });
                may_continue = since.elapsed() < expected.wait;
            }
            may_continue && runner.interrupt.check().is_ok()
        };

        let on_start = |id| *pid.lock() = id;
        let ended = runner.supervisor.run(command, &runner.guard, on_start, at_call, meanwhile);
        let ended: Ended = ended.map_err(&failed)?;
        runner.interrupt.check()?;
        runner.guard.expect_no_refusal()?;

        let length = began.elapsed();
        drop(read_output());
        let Monitor { mut trace, phase, .. } = monitor.into_inner();
        let end = match phase {
            Phase::Failed(error) => return Err(error),
            Phase::Killed(kill) | Phase::Tearing(kill, _)
                if ended.was_killed() || terminated_at.is_some() =>
            {
                End::Killed(kill)
            }
            // The program may have exited just before the kill.
            _ => End::Exited(ended.status),
        };
        // For a program that prints nothing, the first gap is the whole execution.
        if matches!(end, End::Exited(_)) || (trace.oks() == 0 && plan.after_oks > 0) {
            trace.end_gap(length);
        }

        Ok(ProgramExecution {
            round,
            plan,
            pid: pid.into_inner(),
            trace,
            length,
            end,
            has_left_process: ended.has_killed_children,
            errors: pipes.errors(),
        })
    }
}

impl ProgramExecution {
    /// Returns `None` if the program exited by itself.
    pub(super) fn kill(&self) -> Option<&Kill> {
        let End::Killed(kill) = &self.end else { return None };
        Some(kill)
    }

    pub(super) fn reason(&self) -> Option<KillReason> {
        self.kill().map(|kill| kill.reason)
    }

    pub(super) fn killed_step(&self) -> Option<StepId> {
        self.kill()?.step
    }

    /// Whether the program was killed because a wait ran out.
    pub(super) fn is_overdue(&self) -> bool {
        matches!(self.reason(), Some(KillReason::TimedOut | KillReason::Stalled))
    }

    pub(super) fn has_succeeded(&self) -> bool {
        matches!(self.end, End::Exited(status) if status.success())
    }

    /// Whether the program exited by itself with an error.
    pub(super) fn has_failed(&self) -> bool {
        matches!(self.end, End::Exited(status) if !status.success())
    }

    /// Whether the tracer saw the program change or map a file.
    pub(super) fn has_changed_file(&self) -> bool {
        self.trace.last_change.is_some()
    }
}
