//! Examines each system call for the [`Guard`], before another observer receives it.

use std::collections::BTreeMap;
use std::fs::{self, Metadata};
use std::path::{Path, PathBuf};

use super::{Findings, Guard, advice};
use crate::crash::tracer::boundary::Area;
use crate::crash::tracer::calls::{Operation, RawCall};
use crate::crash::tracer::touches::{Touch, TouchKind, touches};
use crate::crash::tracer::tracee::{HIDDEN_PROCESS, Tracee};
use crate::crash::tracer::{Action, Observer};

pub(crate) struct Guarded<'g, O> {
    guard: &'g Guard,
    inner: &'g mut O,
    /// The outside names that the running call of each thread may create or remove.
    pending: BTreeMap<Tracee, Vec<PathBuf>>,
}

impl<'g, O> Guarded<'g, O> {
    /// Begins a new run.
    pub(crate) fn new(guard: &'g Guard, inner: &'g mut O) -> Guarded<'g, O> {
        guard.log.0.lock().run += 1;
        Guarded { guard, inner, pending: BTreeMap::new() }
    }

    /// Returns the guard's own action for a call, or `None` if the call may run.
    fn examine(&mut self, call: &RawCall) -> Option<Action> {
        let thread = call.thread;
        let (_, operation) = call.decode()?;
        let findings = &mut *self.guard.log.0.lock();

        // The operations of a ring need no system call, so a test could neither record nor stop them.
        if let Operation::SetUpIoUring = operation {
            findings.remarks.refused_io_uring = true;
            return Some(Action::Fail(libc::ENOSYS));
        }

        let Some(touches) = touches(thread, operation) else {
            if thread.is_hidden() {
                findings.refusal = Some(HIDDEN_PROCESS.to_owned());
                return Some(Action::Kill);
            }
            // The call names a descriptor or a directory that does not exist, and is about to fail.
            return None;
        };

        if !call.is_foreign()
            && let Some(source) = self.crossing_source(findings, &touches)
        {
            findings.remarks.refused_move.get_or_insert_with(|| source.display().to_string());
            return Some(Action::Fail(libc::EXDEV));
        }
        if touches.iter().any(Touch::is_bound_to_fail) {
            return None;
        }

        for touch in touches {
            if !self.allows(findings, thread, &touch) {
                findings.refusal = Some(refusal(&touch.path));
                return Some(Action::Kill);
            }
        }
        None
    }

    /// Returns the source of a rename or a link that must fail as if it led to another file system. Such a
    /// call leads into the test's directory, or gives a further name to one of the user's files. A write
    /// through that name would escape the guard.
    fn crossing_source<'t>(&self, findings: &Findings, touches: &'t [Touch]) -> Option<&'t Path> {
        let boundary = &self.guard.boundary;
        let source = touches.iter().find(|touch| {
            let is_inside = |touch: &Touch| touch.path.starts_with(&boundary.dir);
            let enters = !is_inside(touch) && touches.iter().any(is_inside);
            match touch.kind {
                TouchKind::Move => enters,
                TouchKind::LinkTo => {
                    let is_outside = boundary.area(&touch.path) == Area::Outside;
                    enters || (is_outside && !is_created(findings, &touch.path))
                }
                _ => false,
            }
        })?;

        // A descriptor's link names a file of `O_TMPFILE` by a path that does not exist.
        let exists = source.kind == TouchKind::LinkTo || source.path.symlink_metadata().is_ok();
        exists.then_some(&source.path)
    }

    /// Whether the program may touch this entry. Notes the names that it creates outside.
    fn allows(&mut self, findings: &mut Findings, thread: Tracee, touch: &Touch) -> bool {
        let Touch { path, kind } = touch;
        let area = self.guard.boundary.area(path);
        if !matches!(area, Area::Outside | Area::SharedMemory) {
            return true;
        }

        let is_programs = match fs::symlink_metadata(path) {
            Ok(_) if is_created(findings, path) => true,
            Ok(found) => return area == Area::SharedMemory || !is_changed(&found, *kind),
            Err(_) => kind.may_create(),
        };
        if is_programs {
            findings.created.insert(path.clone(), findings.run);
            self.pending.entry(thread).or_default().push(path.clone());
        }
        true
    }

    /// Forgets the names that a call has failed to create, or has removed.
    fn end_call(&mut self, thread: Tracee) {
        for path in self.pending.remove(&thread).unwrap_or_default() {
            if fs::symlink_metadata(&path).is_err() {
                self.guard.log.0.lock().created.remove(&path);
            }
        }
    }
}

impl<O: Observer> Observer for Guarded<'_, O> {
    fn on_start(&mut self, thread: Tracee) {
        if let Some(program) = thread.program_without_its_privileges() {
            let remarks = &mut self.guard.log.0.lock().remarks;
            remarks.unprivileged_program.get_or_insert_with(|| program.display().to_string());
        }
        self.inner.on_start(thread);
    }

    fn on_entry(&mut self, call: &RawCall) -> Action {
        self.examine(call).unwrap_or_else(|| self.inner.on_entry(call))
    }

    fn on_exit(&mut self, thread: Tracee, result: i64) -> bool {
        self.end_call(thread);
        self.inner.on_exit(thread, result)
    }

    fn on_end(&mut self, thread: Tracee) {
        self.end_call(thread);
        self.inner.on_end(thread);
    }

    fn is_holding(&self) -> bool {
        self.inner.is_holding()
    }
}

/// Whether the program has created this entry, or a directory above it.
fn is_created(findings: &Findings, path: &Path) -> bool {
    path.ancestors().any(|entry| findings.created.contains_key(entry))
}

/// Whether a call changes an existing entry. Devices, pipes and sockets hold no data.
fn is_changed(entry: &Metadata, kind: TouchKind) -> bool {
    let holds_data = entry.is_file() || entry.is_dir() || entry.is_symlink();
    match kind {
        TouchKind::Create | TouchKind::CreateNew | TouchKind::LinkTo => false,
        // A shell truncates the empty file that it is going to lock.
        TouchKind::Truncate => entry.is_file() && entry.len() > 0,
        TouchKind::Change
        | TouchKind::Unlink
        | TouchKind::RemoveDirectory
        | TouchKind::Move
        | TouchKind::Replace => holds_data,
    }
}

fn refusal(path: &Path) -> String {
    format!(
        "the program was stopped before it changed {}, which lies outside the test's directory; {}",
        path.display(),
        advice(path)
    )
}
