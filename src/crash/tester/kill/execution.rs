//! Starts the user's program on a state, connects it to a `monitor`, and returns the state that it leaves.

use std::process::Command;
use std::rc::Rc;
use std::time::Duration;

use parking_lot::Mutex;

use super::KillTest;
use super::kill_point::ShownCall;
use super::monitor::Monitor;
use super::output::ProgramOutput;
use super::plan::Plan;
use super::state::{Ending, Start, State};
use crate::crash::tester::commands::CommandRunner;
use crate::crash::tester::judge::Contents;
use crate::crash::tester::pipes::CommandPipes;
use crate::crash::tester::snapshot::{Snapshot, copy_contents};
use crate::crash::tester::trial::{Trial, have_same_contents};
use crate::crash::tracer::guard::Runs;
use crate::crash::tracer::{CallEvent, Ended, Reply};
use crate::lab::error::{TestError, TestResult};
use crate::runtime::waiting;

/// The facts about a process that its monitor lacks.
pub(super) struct Process {
    pub(super) pid: u32,
    pub(super) ended: Ended,
    pub(super) duration: Duration,
    pub(super) errors: String,
}

impl KillTest<'_> {
    /// Starts the program without a record.
    pub(super) fn watch(&mut self, before: &State, seed: u64, plan: Plan) -> TestResult<Rc<State>> {
        let (command, monitor) = self.prepare(before, seed, plan)?;
        let monitor = Mutex::new(monitor);
        let process = follow(&self.judge.trial.runner, command, &monitor)?;
        let mut monitor = monitor.into_inner();
        let mut start = self.describe(seed, process, &mut monitor)?;
        self.real_kills.call_names.extend(monitor.calls.0.keys());

        let Trial { workspace, runner, .. } = &self.judge.trial;
        let files = Rc::new(Snapshot::of(workspace.path())?);
        if !runner.supervisor.is_tracing
            && let Some(earlier_files) = before.contents.snapshot()
        {
            start.has_changed_file = !have_same_contents(earlier_files, &files)?;
        }
        let mut after =
            before.followed_by(start, Contents::Copied(files), monitor.output.whole_lines());
        after.temporary_files = Some(Snapshot::of(&runner.guard.boundary.temporary_dir)?);
        Ok(Rc::new(after))
    }

    /// Starts the program, with a record if the test makes records.
    pub(super) fn start(
        &mut self,
        before: &Rc<State>,
        seed: u64,
        plan: Plan,
    ) -> TestResult<Rc<State>> {
        #[cfg(target_os = "linux")]
        if let Some(recording) = self.record(before, seed, plan)? {
            return Ok(recording.last_state());
        }
        self.watch(before, seed, plan)
    }

    /// Puts a state into the directory, and returns the program's command and its monitor.
    pub(super) fn prepare(
        &mut self,
        state: &State,
        seed: u64,
        plan: Plan,
    ) -> TestResult<(Command, Monitor)> {
        self.counts.starts += 1;
        self.judge.build(&state.contents)?;
        let Trial { runner, words, .. } = &self.judge.trial;
        let temporary_dir = runner.empty_temporary_dir()?;
        if let Some(files) = &state.temporary_files {
            copy_contents(&files.path(), temporary_dir)?;
        }

        let output = ProgramOutput::new(self.judge.compares_keys());
        Ok((runner.program(words, seed)?, Monitor::new(plan, runner.supervisor.is_tracing, output)))
    }

    /// Describes a start that has ended, and adds it to the test's counts.
    pub(super) fn describe(
        &mut self,
        seed: u64,
        process: Process,
        monitor: &mut Monitor,
    ) -> TestResult<Start> {
        if let Some(error) = monitor.error.take() {
            return Err(error);
        }
        let Process { pid, ended, duration, errors } = process;
        let runner = &self.judge.trial.runner;
        let ending = match monitor.ending.take() {
            Some(Ending::Idle | Ending::Late) if ended.has_killed_children => Ending::LeftProcess,
            // The program may have exited just before the kill.
            Some(ending) if ended.was_killed() => ending,
            _ if ended.status.success() && runner.server.is_some() => Ending::ServerKilled,
            _ => Ending::Exited(ended.status),
        };

        let output = &monitor.output;
        let mut start = Start {
            seed,
            pid,
            ending,
            lines: output.counts,
            has_changed_file: monitor.last_change.is_some(),
            step_count: monitor.step_count,
            last_ok_step: monitor.last_ok_step,
            duration,
            errors,
            server_failure: runner.server_failure(),
            unfinished_line: Vec::new(),
            // Without tracing, one read can return the bytes of several writes.
            seems_buffered: runner.supervisor.is_tracing && output.pattern.seems_buffered(),
        };
        // A killed program may have had no time to finish a line, or to remove its temporary files.
        if start.has_succeeded() {
            start.unfinished_line = output.text[output.whole_lines().len()..].to_vec();
            runner.guard.expect_no_data_outside(Runs::Latest)?;
        }

        self.has_announced |= output.transcript.as_ref().is_some_and(|it| it.has_announced);
        self.counts.operations += start.lines.acknowledged;
        self.counts.exited |= start.has_exited();
        Ok(start)
    }
}

/// Starts the user's server once under the guard, because the judge starts it without.
pub(super) fn try_server(trial: &Trial<'_>, wait: Duration) -> TestResult {
    let runner = &trial.runner;
    if runner.server.is_some() && runner.supervisor.is_tracing {
        let plan = Plan { is_strict: true, ..Plan::undisturbed(wait) };
        let monitor = Monitor::new(plan, /* is_tracing */ true, ProgramOutput::default());
        follow(runner, runner.program(&["true".into()], 0)?, &Mutex::new(monitor))?;
    }
    Ok(())
}

/// Runs a command until it exits, or until its monitor ends it.
fn follow(
    runner: &CommandRunner,
    mut command: Command,
    monitor: &Mutex<Monitor>,
) -> TestResult<Process> {
    let failed = TestError::trying(format!("start {}", command.get_program().display()));
    let pipes = CommandPipes::of(&mut command).map_err(&failed)?;
    let dir = &runner.guard.boundary.dir;

    // The output is read before each event, while the traced thread is stopped. The same system calls
    // therefore follow the same `ok` in each start.
    let began = waiting::now();
    let read_output = || {
        let mut monitor = monitor.lock();
        pipes.take(|bytes| monitor.on_output(bytes, began.elapsed()));
        monitor
    };
    let at_call = |event: CallEvent| {
        let mut monitor = read_output();
        match event {
            CallEvent::Entry(call) => {
                return monitor.on_call(ShownCall::of(&call, dir), call.torn_size, began.elapsed());
            }
            CallEvent::Exit { change: Some(call) } => {
                monitor.on_change(&ShownCall::of(&call, dir), began.elapsed());
            }
            CallEvent::Exit { change: None } => {}
        }
        if monitor.may_continue(began.elapsed()) { Reply::Continue } else { Reply::Kill }
    };
    let meanwhile = || {
        let kill_time = monitor.lock().kill_time().unwrap_or(Duration::MAX);
        pipes.wait(kill_time.saturating_sub(began.elapsed()));
        read_output().may_continue(began.elapsed()) && runner.interrupt.check().is_ok()
    };

    let mut pid = 0;
    let ended = runner.supervisor.run(command, &runner.guard, |id| pid = id, at_call, meanwhile);
    let ended = ended.map_err(&failed)?;
    runner.interrupt.check()?;
    runner.guard.expect_no_refusal()?;

    let duration = began.elapsed();
    drop(read_output());
    Ok(Process { pid, ended, duration, errors: pipes.errors() })
}
