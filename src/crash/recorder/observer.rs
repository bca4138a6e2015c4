//! Receives the system calls of all threads, and records them in one order.
//!
//! Invariants: at most one call that changes a recorded file runs at a time. While it runs, no
//! other change or sync is examined, so every plan sees the effects of all earlier calls. A call
//! that can block for ever never takes that turn. Syncs do not take it either: each covers the
//! calls that were recorded when it began, and is recorded when it returns.

use std::collections::BTreeMap;
use std::fs;

use super::builder::{RecordBuilder, shown};
use super::call_id::{CallCounter, ChosenCall};
use super::handle::Handle;
use super::mappings::Mappings;
use super::plan::{Decision, Plan, Planner, Target};
use super::replies::Replies;
use super::space::{Allocation, Space};
use super::{Disk, OnEvent, RecordEvent, unrecordable};
use crate::crash::command_line::CommandLine;
use crate::crash::states::{Call, Effect, NodeKind, Record, SyncScope};
use crate::crash::tracer::boundary::Boundary;
use crate::crash::tracer::calls::{Operation, RawCall, SET_EXTENDED_ATTRIBUTE, WriteRequest};
use crate::crash::tracer::tracee::{HIDDEN_PROCESS, Tracee};
use crate::crash::tracer::{Action, Observer};
use crate::lab::error::{TestError, TestResult};
use crate::runtime::limits;

/// A system call whose effect is recorded when it returns.
struct RunningCall {
    name: &'static str,
    plan: Plan,
    operation: Operation,
    /// The number of calls that were recorded before it began.
    began: usize,
    allocation: Option<Allocation>,
    process: CommandLine,
}

/// The facts about a run that its record lacks.
pub(crate) struct Observations {
    /// The calls that needed space, if the disk was [`Disk::Watched`] or [`Disk::Full`].
    pub(crate) allocations: Vec<Allocation>,
    /// The output after the last newline.
    pub(crate) unfinished_line: Vec<u8>,
    pub(crate) seems_buffered: bool,
    /// A sentence about the first reply that was sent between a write and its sync.
    pub(crate) early_reply: Option<String>,
    /// Whether mapped files were too large to be compared with the record before each call.
    pub(crate) has_skipped_stores: bool,
    /// The number of bytes in the record.
    pub(crate) size: u64,
}

pub(super) struct Recorder<'a> {
    builder: RecordBuilder<'a>,
    /// In a test with faults, tells the program's new files outside the directory, whose calls can fail too.
    boundary: Option<&'a Boundary>,
    mappings: Mappings,
    replies: Replies,
    output: Handle,
    on_event: OnEvent<'a>,
    /// The numbers of calls and of printed bytes that `on_event` has received.
    reported_count: usize,
    reported_size: usize,
    running: BTreeMap<Tracee, RunningCall>,
    /// The simulated disk space, in the test of a full disk.
    space: Option<Space>,
    /// The sync that must fail, in the test of a failing fsync.
    failing_sync: Option<ChosenCall>,
    syncs: CallCounter,
    /// The thread whose call is changing a recorded file.
    turn: Option<Tracee>,
    has_started: bool,
    /// The first error. Nothing is recorded after it, and the program is killed.
    failure: Option<TestError>,
}

impl<'a> Recorder<'a> {
    pub(super) fn new(
        builder: RecordBuilder<'a>,
        boundary: &'a Boundary,
        output: Handle,
        on_event: OnEvent<'a>,
        disk: Disk,
    ) -> Recorder<'a> {
        let has_faults = !matches!(disk, Disk::Unlimited);
        let (space, failing_sync) = match disk {
            Disk::Unlimited => (None, None),
            Disk::Watched => (Some(Space::new(None)), None),
            Disk::Full(fault) => (Some(Space::new(Some(fault))), None),
            Disk::FailingSync(call) => (None, Some(call)),
        };
        Recorder {
            builder,
            boundary: has_faults.then_some(boundary),
            mappings: Mappings::default(),
            replies: Replies::default(),
            output,
            on_event,
            reported_count: 0,
            reported_size: 0,
            running: BTreeMap::new(),
            space,
            failing_sync,
            syncs: CallCounter::default(),
            turn: None,
            has_started: false,
            failure: None,
        }
    }

    /// Returns the results, after all processes have ended.
    pub(super) fn finish(mut self) -> TestResult<(Record, Observations)> {
        if let Some(failure) = self.failure.take() {
            return Err(failure);
        }
        self.mappings.compare(&mut self.builder, /* is_required */ true)?;
        self.report();

        let size = self.builder.size;
        let unfinished_line = self.builder.unfinished_line().to_vec();
        let seems_buffered = self.builder.output_pattern.seems_buffered();
        let record = self.builder.finish();
        let observations = Observations {
            allocations: self.space.map(|space| space.allocations).unwrap_or_default(),
            unfinished_line,
            seems_buffered,
            early_reply: self.replies.describe_early_reply(&record),
            has_skipped_stores: self.mappings.has_skipped,
            size,
        };
        Ok((record, observations))
    }

    /// Passes the new calls and output on, and returns whether the program may keep running.
    fn report(&mut self) -> bool {
        let Record { calls, printed, .. } = &self.builder.record;
        let mut may_continue = true;
        for call in &calls[self.reported_count..] {
            may_continue &= (self.on_event)(RecordEvent::Call(call));
        }
        if printed.len() > self.reported_size {
            may_continue &= (self.on_event)(RecordEvent::Output(&printed[self.reported_size..]));
        }
        self.reported_count = calls.len();
        self.reported_size = printed.len();
        may_continue
    }

    fn begin_call(&mut self, call: &RawCall) -> TestResult<Action> {
        let thread = call.thread;
        if call.is_foreign() {
            let program = thread.program().unwrap_or_else(|_| "the program".into());
            let reason = format!(
                "{} makes the system calls of a 32-bit architecture, which cannot be recorded",
                program.display()
            );
            return Err(TestError::Unrecordable { reason, advice: "use a 64-bit build of it" });
        }

        let Some((name, operation)) = call.decode() else { return Ok(Action::Run) };
        // Even a call that turns out to concern other files waits. The running call may be moving
        // those files into the directory, and it cannot take long.
        if self.turn.is_some() && !matches!(operation, Operation::Send(_) | Operation::AllowStores)
        {
            return Ok(Action::Hold);
        }

        let mut planner = Planner {
            thread,
            builder: &mut self.builder,
            mappings: &self.mappings,
            output: self.output.identity,
        };
        planner.import_unnamed_file(operation, self.boundary)?;
        match planner.decide(name, operation) {
            None => self.pass_over(thread, operation),
            Some(Decision::Record(plan)) => self.start(thread, name, operation, plan),
            Some(Decision::Fail(error_number)) => Ok(Action::Fail(error_number)),
            Some(Decision::Refuse(error)) => Err(error),
        }
    }

    /// Lets a call run that seems to concern no recorded file.
    fn pass_over(&mut self, thread: Tracee, operation: Operation) -> TestResult<Action> {
        if thread.is_hidden() {
            return Err(TestError::NoVerdict(HIDDEN_PROCESS.to_owned()));
        }
        if let Operation::Send(descriptor) | Operation::Write(WriteRequest { descriptor, .. }) =
            operation
        {
            self.replies.add_send(thread, descriptor);
        }
        Ok(Action::Run)
    }

    /// Records the stores that precede a call, and notes the call as running.
    fn start(
        &mut self,
        thread: Tracee,
        name: &'static str,
        operation: Operation,
        plan: Plan,
    ) -> TestResult<Action> {
        match plan {
            Plan::Sync { .. }
            | Plan::Writeback(..)
            | Plan::Write { target: Target::Output, .. } => {
                self.mappings.compare(&mut self.builder, /* is_required */ true)?;
            }
            Plan::Write { .. }
            | Plan::Resize { .. }
            | Plan::Names(_)
            | Plan::SetAttributes { .. } => {
                self.mappings.compare(&mut self.builder, /* is_required */ false)?;
            }
            Plan::SyncOutside(_) | Plan::Map(_) | Plan::AllowStores => {}
        }

        if self.fail_sync_if_chosen(&plan)? {
            return Ok(Action::Fail(libc::EIO));
        }

        // On a simulated disk, a call that needs space may fail or be shortened.
        let began = self.builder.call_count();
        let mut allocation = None;
        if let Some(space) = &mut self.space
            && let Some(demand) = space.demand(&self.builder, thread, name, operation, &plan)
        {
            let decided = space.decide(&demand, began);
            if decided.fitted == Some(0) {
                space.allocations.push(decided);
                self.builder.push(Call::new(demand.verb, demand.path, Effect::NoSpace))?;
                return Ok(Action::Fail(libc::ENOSPC));
            }
            allocation = Some(decided);
        }

        let takes_turn = matches!(
            plan,
            Plan::Write { may_block: false, .. }
                | Plan::Resize { .. }
                | Plan::Names(_)
                | Plan::SetAttributes { .. }
        );
        if takes_turn {
            self.turn = Some(thread);
        }

        let action = match allocation {
            Some(Allocation { fitted: Some(size), .. }) => Action::Shorten(size),
            _ => Action::Run,
        };
        let process = thread.command_line();
        self.running
            .insert(thread, RunningCall { name, plan, operation, began, allocation, process });
        Ok(action)
    }

    /// Records a failure and returns true, if this call is the sync that must fail.
    fn fail_sync_if_chosen(&mut self, plan: &Plan) -> TestResult<bool> {
        let Some(chosen) = &self.failing_sync else { return Ok(false) };
        let whole = 0..u64::MAX;
        let mut syncs = Vec::new();
        match plan {
            Plan::Write { target: Target::Node(node), offset, is_durable: true, .. } => {
                syncs.push(("write", *node, *offset..offset.saturating_add(1)));
            }
            Plan::Sync { verb, scopes } => {
                for scope in scopes {
                    match scope {
                        SyncScope::Node(node) | SyncScope::Data(node) => {
                            syncs.push((verb, *node, whole.clone()));
                        }
                        SyncScope::Range(node, range) => syncs.push((verb, *node, range.clone())),
                        // `sync` has no result that could report an error.
                        SyncScope::Everything if *verb == "sync" => {}
                        SyncScope::Everything => {
                            syncs.extend(
                                self.builder.last_written.map(|it| (*verb, it, whole.clone())),
                            );
                        }
                    }
                }
            }
            _ => {}
        }

        for (verb, node, range) in syncs {
            let path =
                if verb == "syncfs" { String::new() } else { shown(&self.builder.tree.path(node)) };
            let is_file = matches!(self.builder.tree.contents(node), NodeKind::File(_));
            if is_file && chosen.matches(&self.syncs.next(verb, &path)) {
                self.builder.push_for(verb, node, Effect::FailedSync { node, range })?;
                self.failing_sync = None;
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Ends the running call of a thread, if it has one. `result` is `None` if the thread has died.
    fn end_call(&mut self, thread: Tracee, result: Option<i64>) {
        if self.turn == Some(thread) {
            self.turn = None;
        }
        let Some(running) = self.running.remove(&thread) else { return };
        if self.failure.is_some() {
            return;
        }

        let RunningCall { name, plan, operation, began, allocation, process } = running;
        let index = self.builder.call_count();
        let is_direct = matches!(plan, Plan::Write { is_direct: true, .. });
        let has_succeeded = matches!(result, Some(0..));
        if has_succeeded
            && let Some(space) = &mut self.space
            && let Plan::Resize { target: Target::Node(node), .. } = &plan
        {
            let size = self.builder.tree.handle(*node).metadata().map_or(0, |file| file.len());
            space.update_reserved(*node, operation, size);
        }

        let recorded = match result.map(u64::try_from) {
            Some(Ok(result)) => self.record_success(thread, plan, began, result),
            _ => self.record_remains(plan, result.is_none()),
        };
        if has_succeeded
            && let Some(space) = &mut self.space
            && let Some(allocation) = allocation
        {
            space.allocations.push(Allocation { index, ..allocation });
        }
        self.failure = recorded.err();

        if let Some(call) = self.builder.record.calls.get_mut(index) {
            call.system_call = Some(name);
            call.is_direct = is_direct;
            call.process = process;
        }
    }

    fn record_success(
        &mut self,
        thread: Tracee,
        plan: Plan,
        began: usize,
        result: u64,
    ) -> TestResult {
        let builder = &mut self.builder;
        match plan {
            Plan::Write { target: Target::Node(node), offset, is_durable, .. } => {
                if is_durable {
                    self.replies.forget_writes();
                } else if result > 0 {
                    self.replies.add_write(thread, node, builder.call_count());
                }
                builder.write("write", node, offset..offset.saturating_add(result), is_durable)?;
            }
            Plan::Write { target: Target::Output, offset, .. } => {
                builder.print(&self.output, offset..offset.saturating_add(result))?;
            }
            Plan::Resize { verb, target: Target::Node(node), zeroed } => {
                for range in zeroed {
                    builder.write(verb, node, range, /* is_durable */ false)?;
                }
                builder.update_size(verb, node)?;
            }
            // Truncating the output takes back nothing that was printed.
            Plan::Resize { target: Target::Output, .. } => {}
            Plan::Names(call) => builder.update_names(call)?,
            Plan::Sync { verb, scopes } => {
                for scope in scopes {
                    if matches!(scope, SyncScope::Everything) {
                        builder.synced_outside.insert_all();
                    }
                    self.replies.add_sync(&scope, builder.call_count());
                    builder.sync(verb, scope, began)?;
                }
            }
            Plan::SetAttributes { verb: SET_EXTENDED_ATTRIBUTE, node } => {
                let path = shown(&builder.tree.path(node));
                return Err(unrecordable(&format!(
                    "the program changes an extended attribute of {path}"
                )));
            }
            Plan::SetAttributes { verb, node } => builder.update_attributes(verb, node)?,
            Plan::Writeback(node, range) => {
                let effect = Effect::Writeback { node, range, began };
                builder.push_for("sync_file_range", node, effect)?;
            }
            Plan::SyncOutside(path) => {
                if let Ok(file) = fs::metadata(path) {
                    builder.synced_outside.insert(&file);
                }
            }
            Plan::Map(node) => self.mappings.add(thread, node, result),
            Plan::AllowStores => self.mappings.update_protection(thread),
        }
        Ok(())
    }

    /// Records the effect of a call that failed or whose thread was killed. A killed call may have
    /// done any part of its work, and a failed `fallocate` may have extended its file.
    fn record_remains(&mut self, plan: Plan, was_killed: bool) -> TestResult {
        let builder = &mut self.builder;
        match plan {
            Plan::Write { target: Target::Node(node), .. } if was_killed => {
                builder.update_pages("write", node)?;
                builder.update_size("truncate", node)
            }
            Plan::Resize { verb, target: Target::Node(node), zeroed } => {
                if was_killed {
                    for range in zeroed {
                        builder.write(verb, node, range, /* is_durable */ false)?;
                    }
                }
                builder.update_size(verb, node)
            }
            Plan::Names(call) if was_killed => builder.update_names(call),
            _ => Ok(()),
        }
    }
}

impl Observer for Recorder<'_> {
    fn on_start(&mut self, thread: Tracee) {
        // The recorder holds every node open and needs a high limit, but the program may not expect it.
        if !self.has_started {
            self.has_started = true;
            limits::restore_open_files(thread.0);
        }
        self.mappings.threads.insert(thread);
    }

    fn on_entry(&mut self, call: &RawCall) -> Action {
        if self.failure.is_some() {
            return Action::Kill;
        }
        match self.begin_call(call) {
            Ok(action) => action,
            Err(failure) => {
                self.failure = Some(failure);
                Action::Kill
            }
        }
    }

    fn on_exit(&mut self, thread: Tracee, result: i64) -> bool {
        self.end_call(thread, Some(result));
        self.failure.is_none() && self.report()
    }

    fn on_end(&mut self, thread: Tracee) {
        self.mappings.threads.remove(&thread);
        self.end_call(thread, None);
    }

    fn is_holding(&self) -> bool {
        self.turn.is_some()
    }
}
