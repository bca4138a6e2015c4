//! Reports the system calls at which a crash test may kill a program.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

use super::boundary::{Area, Boundary};
use super::calls::{Operation, RawCall, WriteRequest, WriteSource};
use super::touches::{Touch, touches};
use super::tracee::Tracee;
use super::{Action, CallEvent, Observer, Reply, SystemCall};

/// Linux looks for a kill only between two pages of a write.
const PAGE_SIZE: u64 = 4096;

/// An observer that calls `on_event` before each call with a visible effect, and after each traced
/// call.
pub(super) struct KillPoints<'b, F> {
    boundary: &'b Boundary,
    on_event: F,
    /// The running call of each thread, if its success changes a file in the test's directory.
    changes: BTreeMap<Tracee, SystemCall>,
    /// The thread whose write has been shortened. The program is killed when that write returns.
    tearing: Option<Tracee>,
    /// The file that the root process started with as its standard output. It is empty if that
    /// descriptor was closed.
    standard_output: Option<PathBuf>,
}

impl<'b, F> KillPoints<'b, F> {
    pub(super) fn new(boundary: &'b Boundary, on_event: F) -> KillPoints<'b, F> {
        KillPoints {
            boundary,
            on_event,
            changes: BTreeMap::new(),
            tearing: None,
            standard_output: None,
        }
    }

    /// Describes the call, unless it has no visible effect.
    fn describe(
        &self,
        thread: Tracee,
        name: &'static str,
        operation: Operation,
        touches: &[Touch],
    ) -> Option<SystemCall> {
        let file = match operation {
            Operation::Write(WriteRequest { descriptor, .. })
            | Operation::Send(descriptor)
            | Operation::Truncate(descriptor)
            | Operation::MapShared(descriptor)
            | Operation::Allocate { descriptor, .. }
            | Operation::SyncFile(descriptor)
            | Operation::SyncFileSystem(Some(descriptor))
            | Operation::StartWriteback { descriptor, .. } => file_of(thread, descriptor),
            Operation::Open { path, .. }
            | Operation::CreateName(path)
            | Operation::RemoveName { path, .. }
            | Operation::TruncatePath(path)
            | Operation::Link { from: path, .. }
            | Operation::Rename { from: path, .. } => thread
                .read_path(path)
                .map(|spelled| file_of(thread, path.directory).unwrap_or_default().join(spelled)),
            Operation::SetAttributes { .. } => touches.first().map(|touch| touch.path.clone()),
            Operation::SyncFileSystem(None)
            | Operation::SyncMemory { .. }
            | Operation::SubmitAio { .. } => None,
            Operation::SetUpIoUring
            | Operation::AllowStores
            | Operation::RemoveMemory { .. }
            | Operation::Reflink(_) => return None,
        };

        // Ignore writes to `/dev/null` and to event descriptors, which threads use to wake each other.
        let is_idle = |file: &str| file == "/dev/null" || file.starts_with("anon_inode:[event");
        if file.as_ref().and_then(|file| file.to_str()).is_some_and(is_idle) {
            return None;
        }

        let is_standard_output = matches!(operation, Operation::Write(_) | Operation::Send(_))
            && file == self.standard_output;
        let torn_size = match operation {
            Operation::Write(request) => torn_size(thread, request),
            _ => None,
        };
        Some(SystemCall {
            name,
            file,
            is_standard_output,
            torn_size,
            process: thread.command_line(),
        })
    }
}

impl<F: FnMut(CallEvent) -> Reply> Observer for KillPoints<'_, F> {
    fn on_start(&mut self, thread: Tracee) {
        if self.standard_output.is_none() {
            self.standard_output = Some(file_of(thread, 1).unwrap_or_default());
        }
    }

    fn on_entry(&mut self, call: &RawCall) -> Action {
        let thread = call.thread;
        let Some((name, operation)) = call.decode() else { return Action::Run };
        let touches = touches(thread, operation).unwrap_or_default();
        let area = |touch: &Touch| self.boundary.area(&touch.path);
        if !touches.is_empty() && touches.iter().all(|touch| area(touch) == Area::Exempt) {
            return Action::Run;
        }

        let Some(mut traced) = self.describe(thread, name, operation, &touches) else {
            return Action::Run;
        };
        if touches.iter().any(|touch| area(touch) == Area::Inside && is_change(operation, touch)) {
            self.changes.insert(thread, traced.clone());
        }
        if let Operation::MapShared(_) = operation {
            return Action::Run;
        }

        // The arguments of a foreign call cannot be changed.
        if call.is_foreign() {
            traced.torn_size = None;
        }
        match (self.on_event)(CallEvent::Entry(traced)) {
            Reply::Continue => Action::Run,
            Reply::Kill => Action::Kill,
            Reply::KillAfter(size) => {
                self.tearing = Some(thread);
                Action::Shorten(size)
            }
        }
    }

    fn on_exit(&mut self, thread: Tracee, result: i64) -> bool {
        let attempted = self.changes.remove(&thread);
        let change = if result >= 0 { attempted } else { None };
        let reply = (self.on_event)(CallEvent::Exit { change });
        matches!(reply, Reply::Continue) && self.tearing != Some(thread)
    }
}

/// Whether a call changes an entry if it succeeds. A mapped file may change without any further call.
fn is_change(operation: Operation, touch: &Touch) -> bool {
    let Ok(entry) = touch.path.metadata() else { return true };
    match operation {
        Operation::Write(_) => entry.is_file(),
        Operation::Open { truncates, .. } => truncates && entry.is_file() && entry.len() > 0,
        _ => true,
    }
}

/// Computes [`SystemCall::torn_size`].
fn torn_size(thread: Tracee, request: WriteRequest) -> Option<u64> {
    let size = match request.source {
        WriteSource::Buffer(size) => size,
        WriteSource::Vectors { address, count } => {
            thread.vector_sizes(address, count)?.into_iter().try_fold(0, u64::checked_add)?
        }
        WriteSource::Descriptor { .. } => return None,
    };
    if size <= PAGE_SIZE {
        return None;
    }

    let file = fs::metadata(thread.descriptor_link(request.descriptor)).ok()?;
    let state = thread.descriptor_state(request.descriptor)?;
    // A direct write does not go through the page cache, and a kill waits for it.
    if !file.is_file() || state.flags & libc::O_DIRECT != 0 {
        return None;
    }
    let appends = state.flags & libc::O_APPEND != 0;
    let start = if appends { file.len() } else { request.offset.unwrap_or(state.position) };
    let to_first_boundary = PAGE_SIZE - start % PAGE_SIZE;
    Some(to_first_boundary + (size - to_first_boundary) / 2 / PAGE_SIZE * PAGE_SIZE)
}

fn file_of(thread: Tracee, descriptor: i32) -> Option<PathBuf> {
    fs::read_link(thread.descriptor_link(descriptor)).ok()
}
