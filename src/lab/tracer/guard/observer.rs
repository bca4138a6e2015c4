//! Examines each system call for the [`Guard`], before another observer receives it.

use std::collections::BTreeMap;
use std::fs::{self, Metadata};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use super::io_uring::{self, Rings};
use super::{Findings, Guard, advice};
use crate::lab::tracer::boundary::Area;
use crate::lab::tracer::calls::RawCall;
use crate::lab::tracer::touches::{Touch, TouchKind, touches};
use crate::lab::tracer::tracee::{HIDDEN_PROCESS, Tracee};
use crate::lab::tracer::{Action, Observer};

pub(crate) struct Guarded<'g, O> {
    guard: &'g Guard,
    inner: &'g mut O,
    rings: Rings,
    /// The outside names that the running call of each thread may create or remove.
    pending: BTreeMap<Tracee, Vec<PathBuf>>,
}

impl<'g, O> Guarded<'g, O> {
    /// Begins a new run.
    pub(crate) fn new(guard: &'g Guard, inner: &'g mut O) -> Guarded<'g, O> {
        guard.findings.lock().run += 1;
        Guarded { guard, inner, rings: Rings::default(), pending: BTreeMap::new() }
    }

    /// Returns the reason why a call must not run, if there is one.
    fn examine(&mut self, call: &RawCall) -> Result<(), String> {
        let thread = call.thread;
        let Some((name, operation)) = call.decode() else { return Ok(()) };
        if self.rings.has_file_operation(thread, operation) {
            return Err(io_uring::REFUSAL.to_owned());
        }

        match touches(thread, name, operation) {
            Some(touches) => touches.into_iter().try_for_each(|it| self.examine_touch(thread, it)),
            None if thread.is_hidden() => Err(HIDDEN_PROCESS.to_owned()),
            // The call names a descriptor or a directory that does not exist, and is about to fail.
            None => Ok(()),
        }
    }

    fn examine_touch(&mut self, thread: Tracee, touch: Touch) -> Result<(), String> {
        let Touch { path, kind } = touch;
        let findings = &mut *self.guard.findings.lock();
        if !matches!(self.guard.boundary.area(&path), Area::Outside | Area::SharedMemory) {
            return expect_no_link(findings, &path, kind);
        }

        let run = findings.run;
        let Ok(found) = fs::symlink_metadata(&path) else {
            if kind.may_create() {
                findings.created.insert(path.clone(), run);
                self.pending.entry(thread).or_default().push(path);
            }
            return Ok(());
        };

        if path.ancestors().any(|entry| findings.created.contains_key(entry)) {
            expect_no_link(findings, &path, kind)?;
            if kind == TouchKind::Remove {
                self.pending.entry(thread).or_default().push(path);
            }
        } else if kind == TouchKind::LinkTo {
            findings.linked.insert((found.dev(), found.ino()), path);
        } else if is_changed(&found, kind) {
            return Err(refusal(&path));
        }
        Ok(())
    }

    /// Forgets the names that a call has failed to create, or has removed.
    fn end_call(&mut self, thread: Tracee) {
        for path in self.pending.remove(&thread).unwrap_or_default() {
            if fs::symlink_metadata(&path).is_err() {
                self.guard.findings.lock().created.remove(&path);
            }
        }
    }
}

impl<O: Observer> Observer for Guarded<'_, O> {
    fn on_start(&mut self, thread: Tracee) {
        self.inner.on_start(thread);
    }

    fn on_entry(&mut self, call: &RawCall) -> Action {
        if let Err(why) = self.examine(call) {
            self.guard.findings.lock().refusal = Some(why);
            return Action::Kill;
        }
        self.inner.on_entry(call)
    }

    fn on_exit(&mut self, thread: Tracee, result: i64) -> bool {
        self.end_call(thread);
        self.rings.end_call(thread, result);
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

/// Whether a call changes an existing entry. Devices, pipes and sockets hold no data.
fn is_changed(entry: &Metadata, kind: TouchKind) -> bool {
    let holds_data = entry.is_file() || entry.is_dir() || entry.is_symlink();
    match kind {
        TouchKind::Create | TouchKind::LinkTo => false,
        // A shell truncates the empty file that it is going to lock.
        TouchKind::Truncate => entry.is_file() && entry.len() > 0,
        TouchKind::Change | TouchKind::Remove | TouchKind::Replace => holds_data,
    }
}

/// Fails if a call would change an outside file through a hard link that the program has made.
fn expect_no_link(findings: &Findings, path: &Path, kind: TouchKind) -> Result<(), String> {
    if !findings.linked.is_empty()
        && matches!(kind, TouchKind::Change | TouchKind::Truncate)
        && let Ok(file) = fs::symlink_metadata(path)
        && let Some(original) = findings.linked.get(&(file.dev(), file.ino()))
    {
        return Err(refusal(original));
    }
    Ok(())
}

fn refusal(path: &Path) -> String {
    format!(
        "the program was stopped before it changed {}, which lies outside the test's directory; {}",
        path.display(),
        advice(path)
    )
}
