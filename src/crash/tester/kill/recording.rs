//! Records one start of the program, and builds the states that a kill of that start could have left.

use std::cell::Cell;
use std::path::Path;
use std::rc::Rc;

use parking_lot::Mutex;

use super::KillTest;
use super::execution::Process;
use super::kill_point::{
    CALLS_BEFORE_KILL, CallFile, CallProgress, KillSite, NearbyCall, ShownCall, SitePlace,
};
use super::output::LineCounts;
use super::plan::Plan;
use super::state::{Ending, Start, State};
use crate::crash::recorder::{self, Disk, RecordEvent, RecordOptions};
use crate::crash::states::{Call, Effect, KillStates};
use crate::crash::tester::judge::Contents;
use crate::crash::tracer::boundary::Boundary;
use crate::lab::error::{TestError, TestResult};
use crate::runtime::waiting;

/// A report shows this many calls that a kill has prevented.
const CALLS_AFTER_KILL: usize = 2;

pub(super) struct Recording {
    /// The state on which the program was started. It is also the first of `states`.
    pub(super) before: Rc<State>,
    pub(super) states: KillStates,
    /// The number of bytes in the record.
    pub(super) size: u64,
    pub(super) start: Start,
    /// The size of the output and its counts, at the start and after each write.
    line_counts: Vec<(usize, LineCounts)>,
    /// The index of the earliest state that the judge has accepted.
    pub(super) first_accepted: Cell<Option<usize>>,
}

impl KillTest<'_> {
    /// Starts the program with a record. Returns `None` if the test makes no records, or has just found
    /// that this program cannot be recorded.
    pub(super) fn record(
        &mut self,
        before: &Rc<State>,
        seed: u64,
        plan: Plan,
    ) -> TestResult<Option<Recording>> {
        if self.why_unrecorded.is_some() {
            return Ok(None);
        }
        match self.try_recording(before, seed, plan) {
            Err(TestError::Unrecordable { reason, .. }) => {
                self.why_unrecorded = Some(reason);
                Ok(None)
            }
            recording => recording.map(Some),
        }
    }

    fn try_recording(
        &mut self,
        before: &Rc<State>,
        seed: u64,
        plan: Plan,
    ) -> TestResult<Recording> {
        let (command, monitor) = self.prepare(before, seed, plan)?;
        let mut line_counts = vec![(0, monitor.output.counts)];
        let monitor = Mutex::new(monitor);
        let runner = &self.judge.trial.runner;
        let boundary = &runner.guard.boundary;

        let began = waiting::now();
        let on_event = &mut |event: RecordEvent<'_>| {
            let mut monitor = monitor.lock();
            match event {
                RecordEvent::Output(bytes) => {
                    monitor.on_output(bytes, began.elapsed());
                    line_counts.push((monitor.output.whole_lines().len(), monitor.output.counts));
                }
                RecordEvent::Call(call) => {
                    if call.effect.sync_target().is_some() && !is_ignored(call, boundary) {
                        monitor.on_change(&shown(call), began.elapsed());
                    }
                }
            }
            monitor.may_continue(began.elapsed())
        };
        let may_continue = &mut || monitor.lock().may_continue(began.elapsed());

        // A restart may need the ignored files, so they belong to the states.
        let options =
            RecordOptions { disk: Disk::Unlimited, is_for_restarts: true, on_event, may_continue };
        let run = recorder::record(runner, command, options)?;
        if run.observed.has_skipped_stores {
            return Err(recorder::skipped_stores());
        }

        let states = KillStates::of(run.record, |call| is_ignored(call, boundary));
        let process = Process {
            pid: run.pid,
            ended: run.ended,
            duration: began.elapsed(),
            errors: run.errors,
        };
        Ok(Recording {
            before: Rc::clone(before),
            states,
            size: run.observed.size,
            start: self.describe(seed, process, &mut monitor.into_inner())?,
            line_counts,
            first_accepted: Cell::new(before.was_accepted.get().then_some(0)),
        })
    }
}

impl Recording {
    pub(super) fn last_index(&self) -> usize {
        self.states.count() - 1
    }

    pub(super) fn last_state(&self) -> Rc<State> {
        self.state(self.last_index())
    }

    pub(super) fn state(&self, index: usize) -> Rc<State> {
        let lines = self.states.printed(index);
        let mut start = self.start.clone();
        if let Some(next_call) = self.states.next_call(index) {
            let write_count = self.line_counts.partition_point(|(size, _)| *size <= lines.len());
            start.lines = self.line_counts[write_count - 1].1;
            start.ending = Ending::Killed(KillSite {
                place: SitePlace::Recorded { index, is_halfway: self.states.is_halfway(index) },
                call: Some(shown(next_call)),
                lines: start.lines,
                nearby: self.nearby_calls(index),
            });
        }

        let contents = Contents::Recorded(self.states.disk(index));
        let mut state = self.before.followed_by(start, contents, lines);
        state.is_finished = self.start.has_succeeded() && self.states.has_last_files(index);
        state.was_accepted.set(self.first_accepted.get().is_some_and(|first| first <= index));
        Rc::new(state)
    }

    /// Returns the calls that have led to a state, and the next ones. Only calls that add a state count.
    fn nearby_calls(&self, index: usize) -> Vec<NearbyCall> {
        let record = self.states.record();
        let nearby = |call_index: usize, progress| NearbyCall {
            index: call_index,
            description: record.describe(call_index),
            process: record.calls[call_index].process.clone(),
            progress,
        };

        let made = self.states.calls_before(index).take(CALLS_BEFORE_KILL);
        let mut calls: Vec<NearbyCall> = made.map(|it| nearby(it, CallProgress::Made)).collect();
        calls.reverse();
        let mut progress = CallProgress::NotMade;
        if self.states.is_halfway(index) {
            progress = CallProgress::Interrupted;
        }
        for call_index in self.states.calls_after(index).take(CALLS_AFTER_KILL) {
            calls.push(nearby(call_index, progress));
            progress = CallProgress::NotMade;
        }
        calls
    }
}

/// Whether a call concerns only files of `--ignore`.
fn is_ignored(call: &Call, boundary: &Boundary) -> bool {
    let mut paths = call.to.iter().chain([&call.path]);
    paths.all(|path| boundary.is_ignored_inside(Path::new(path)))
}

fn shown(call: &Call) -> ShownCall {
    let file = match call.effect {
        Effect::Print(_) => CallFile::StandardOutput,
        _ => CallFile::Path(call.path.clone()),
    };
    let name = call.system_call.unwrap_or(call.verb);
    ShownCall { name, file: Some(file), process: call.process.clone() }
}
