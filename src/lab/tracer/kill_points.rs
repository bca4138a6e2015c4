//! Reports the system calls at which a crash test may kill a program.

use std::fs;
use std::path::PathBuf;

use super::calls::{Operation, RawCall, WriteRequest};
use super::tracee::Tracee;
use super::{Action, Observer, SystemCall, TracedCall};

/// An observer that calls `should_continue` before each call with a visible effect, and with `None`
/// after every system call. Returning false kills the program.
pub(super) struct KillPoints<F> {
    should_continue: F,
    /// The file that the root process started with as its standard output. It is empty if that
    /// descriptor was closed.
    standard_output: Option<PathBuf>,
}

impl<F> KillPoints<F> {
    pub(super) fn new(should_continue: F) -> KillPoints<F> {
        KillPoints { should_continue, standard_output: None }
    }

    /// Describes the call, unless it has no visible effect.
    fn describe(&self, call: &RawCall) -> Option<TracedCall> {
        let (name, operation) = call.decode()?;
        let thread = call.thread;
        let file = match operation {
            Operation::Write(WriteRequest { descriptor, .. })
            | Operation::Send(descriptor)
            | Operation::Truncate(descriptor)
            | Operation::Allocate { descriptor, .. }
            | Operation::SyncFile(descriptor)
            | Operation::SyncFileSystem(Some(descriptor))
            | Operation::StartWriteback { descriptor, .. } => file_of(thread, descriptor),
            Operation::Open(path)
            | Operation::ChangeName(path)
            | Operation::TruncatePath(path)
            | Operation::Link { from: path, .. }
            | Operation::Rename { from: path, .. } => thread
                .read_path(path)
                .map(|spelled| file_of(thread, path.directory).unwrap_or_default().join(spelled)),
            Operation::SyncFileSystem(None)
            | Operation::SyncMemory { .. }
            | Operation::SubmitAio { .. }
            | Operation::EnterIoUring => None,
            Operation::SetUpIoUring
            | Operation::SetAttributes { .. }
            | Operation::MapShared(_)
            | Operation::AllowStores
            | Operation::Reflink(_) => return None,
        };

        // Ignore writes to `/dev/null` and to event descriptors, which threads use to wake each other.
        let is_idle = |file: &str| file == "/dev/null" || file.starts_with("anon_inode:[event");
        if file.as_ref().and_then(|file| file.to_str()).is_some_and(is_idle) {
            return None;
        }

        let is_standard_output = matches!(operation, Operation::Write(_) | Operation::Send(_))
            && file == self.standard_output;
        Some(TracedCall { call: SystemCall { name, file }, thread: thread.0, is_standard_output })
    }
}

impl<F: FnMut(Option<TracedCall>) -> bool> Observer for KillPoints<F> {
    fn on_start(&mut self, thread: Tracee) {
        if self.standard_output.is_none() {
            self.standard_output = Some(file_of(thread, 1).unwrap_or_default());
        }
    }

    fn on_entry(&mut self, call: &RawCall) -> Action {
        let Some(traced) = self.describe(call) else { return Action::Run };
        let may_run = (self.should_continue)(Some(traced));
        if may_run { Action::Run } else { Action::Kill }
    }

    fn on_exit(&mut self, _thread: Tracee, _result: i64) -> bool {
        (self.should_continue)(None)
    }
}

fn file_of(thread: Tracee, descriptor: i32) -> Option<PathBuf> {
    fs::read_link(thread.descriptor_link(descriptor)).ok()
}
