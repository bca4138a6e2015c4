//! Receives the system calls of all threads, and records them in one order.
//!
//! Invariants: at most one call that changes a recorded file runs at a time. While it runs, no
//! other change or sync is examined, so every plan sees the effects of all earlier calls. A call
//! that can block for ever never takes that turn. Syncs do not take it either: each covers the
//! calls that were recorded when it began, and is recorded when it returns.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::builder::RecordBuilder;
use super::handle::Handle;
use super::mappings::Mappings;
use super::plan::{Decision, Plan, Planner, Target};
use crate::cli::{CliResult, CommandError};
use crate::lab::power_loss::Record;
use crate::runtime::limits;
use crate::runtime::trace::calls::{Operation, RawCall};
use crate::runtime::trace::tracee::Tracee;
use crate::runtime::trace::{Action, Observer};

const IO_URING_NOTICE: &str = "the program asked for io_uring, which cannot be recorded, so the \
    request failed with ENOSYS; most programs then use ordinary system calls";
const UNFINISHED_LINE_NOTICE: &str =
    "the program's last line has no newline, so the check never sees it";
const LARGE_MAPPINGS_NOTICE: &str = "the mapped files hold more than 64 MiB, so stores to them \
    were recorded only at syncs and printed lines";

pub(super) struct Recorder<'a> {
    builder: RecordBuilder<'a>,
    mappings: Mappings,
    output: Handle,
    /// The number of recorded calls, for the thread that watches for a hang.
    call_count: &'a AtomicUsize,
    /// The plan of each running call, with the number of calls that were recorded before it began.
    running: BTreeMap<Tracee, (Plan, usize)>,
    /// The thread whose call is changing a recorded file.
    turn: Option<Tracee>,
    has_started: bool,
    has_refused_io_uring: bool,
    /// The first error. Nothing is recorded after it, and the program is killed.
    failure: Option<CommandError>,
}

impl<'a> Recorder<'a> {
    pub(super) fn new(
        builder: RecordBuilder<'a>,
        output: Handle,
        call_count: &'a AtomicUsize,
    ) -> Recorder<'a> {
        Recorder {
            builder,
            mappings: Mappings::default(),
            output,
            call_count,
            running: BTreeMap::new(),
            turn: None,
            has_started: false,
            has_refused_io_uring: false,
            failure: None,
        }
    }

    /// Returns the record and the notices for the user, after all processes have ended.
    pub(super) fn finish(mut self) -> CliResult<(Record, Vec<String>)> {
        if let Some(failure) = self.failure {
            return Err(failure);
        }
        self.mappings.compare(&mut self.builder, true)?;
        let notices = [
            self.has_refused_io_uring.then_some(IO_URING_NOTICE),
            self.mappings.has_skipped.then_some(LARGE_MAPPINGS_NOTICE),
            self.builder.has_unfinished_line().then_some(UNFINISHED_LINE_NOTICE),
        ];
        Ok((self.builder.finish(), notices.into_iter().flatten().map(str::to_owned).collect()))
    }

    fn begin_call(&mut self, call: &RawCall) -> CliResult<Action> {
        let thread = call.thread;
        if call.is_foreign() {
            return Err(CommandError::Vacuous(format!(
                "{} makes the system calls of a 32-bit architecture, which cannot be recorded",
                thread.program().unwrap_or_else(|_| "the program".into()).display()
            )));
        }
        let Some((name, operation)) = call.decode() else { return Ok(Action::Run) };
        // Even a call that turns out to concern other files waits. The running call may be moving
        // those files into the directory, and it cannot take long.
        if self.turn.is_some() && !matches!(operation, Operation::Send(_) | Operation::AllowStores)
        {
            return Ok(Action::Hold);
        }
        let (builder, mappings) = (&mut self.builder, &self.mappings);
        let mut planner = Planner { thread, builder, mappings, output: self.output.identity };
        match planner.decide(name, operation) {
            None => Ok(Action::Run),
            Some(Decision::Record(plan)) => self.start(thread, plan).map(|()| Action::Run),
            Some(Decision::Fail(error_number)) => {
                self.has_refused_io_uring |= matches!(operation, Operation::SetUpIoUring);
                Ok(Action::Fail(error_number))
            }
            Some(Decision::Refuse(why)) => Err(CommandError::Vacuous(why)),
        }
    }

    /// Records the stores that precede a call, and notes the call as running.
    fn start(&mut self, thread: Tracee, plan: Plan) -> CliResult<()> {
        match plan {
            Plan::Sync { .. } | Plan::Write { target: Target::Output, .. } => {
                self.mappings.compare(&mut self.builder, true)?;
            }
            Plan::Write { .. } | Plan::Resize { .. } | Plan::Names(_) => {
                self.mappings.compare(&mut self.builder, false)?;
            }
            Plan::SyncOutside(_) | Plan::Map(_) | Plan::AllowStores => {}
        }
        if matches!(
            plan,
            Plan::Write { may_block: false, .. } | Plan::Resize { .. } | Plan::Names(_)
        ) {
            self.turn = Some(thread);
        }
        self.running.insert(thread, (plan, self.builder.call_count()));
        Ok(())
    }

    /// Ends the running call of a thread, if it has one. `result` is `None` if the thread has died.
    fn end_call(&mut self, thread: Tracee, result: Option<i64>) {
        self.turn.take_if(|holder| *holder == thread);
        let Some((plan, began)) = self.running.remove(&thread) else { return };
        if self.failure.is_some() {
            return;
        }
        let recorded = match result.map(u64::try_from) {
            Some(Ok(result)) => self.record_success(thread, plan, began, result),
            _ => self.record_remains(plan, result.is_none()),
        };
        self.failure = recorded.err();
        self.call_count.store(self.builder.call_count(), Ordering::Relaxed);
    }

    fn record_success(
        &mut self,
        thread: Tracee,
        plan: Plan,
        began: usize,
        result: u64,
    ) -> CliResult<()> {
        let builder = &mut self.builder;
        match plan {
            Plan::Write { target: Target::Node(node), offset, is_durable, .. } => {
                builder.write("write", node, offset..offset.saturating_add(result), is_durable)?;
            }
            Plan::Write { target: Target::Output, offset, .. } => {
                builder.print(&self.output, offset..offset.saturating_add(result))?;
            }
            Plan::Resize { verb, target: Target::Node(node), zeroed } => {
                for range in zeroed {
                    builder.write(verb, node, range, false)?;
                }
                builder.update_size(verb, node)?;
            }
            // Truncating the output takes back nothing that was printed.
            Plan::Resize { target: Target::Output, .. } => {}
            Plan::Names(call) => builder.update_names(call)?,
            Plan::Sync { verb, scopes } => {
                for scope in scopes {
                    builder.sync(verb, scope, began)?;
                }
            }
            Plan::SyncOutside(file) => builder.synced_outside.insert(&file),
            Plan::Map(node) => self.mappings.add(thread, node, result),
            Plan::AllowStores => self.mappings.update_protection(thread),
        }
        Ok(())
    }

    /// Records the effect of a call that failed or whose thread was killed. A killed call may have
    /// done any part of its work, and a failed `fallocate` may have extended its file.
    fn record_remains(&mut self, plan: Plan, was_killed: bool) -> CliResult<()> {
        let builder = &mut self.builder;
        match plan {
            Plan::Write { target: Target::Node(node), .. } if was_killed => {
                builder.update_pages("write", node)?;
                builder.update_size("truncate", node)
            }
            Plan::Resize { verb, target: Target::Node(node), zeroed } => {
                for range in zeroed.into_iter().filter(|_| was_killed) {
                    builder.write(verb, node, range, false)?;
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
        if !std::mem::replace(&mut self.has_started, true) {
            limits::restore_open_files(thread.0);
        }
        self.mappings.threads.insert(thread);
    }

    fn on_entry(&mut self, call: &RawCall) -> Action {
        if self.failure.is_some() {
            return Action::Kill;
        }
        self.begin_call(call).unwrap_or_else(|failure| {
            self.failure = Some(failure);
            Action::Kill
        })
    }

    fn on_exit(&mut self, thread: Tracee, result: i64) -> bool {
        self.end_call(thread, Some(result));
        self.failure.is_none()
    }

    fn on_end(&mut self, thread: Tracee) {
        self.mappings.threads.remove(&thread);
        self.end_call(thread, None);
    }

    fn is_holding(&self) -> bool {
        self.turn.is_some()
    }
}
