//! Finds the real paths of the entries that a system call is about to create, change or remove.

use std::fs;
use std::path::{Path, PathBuf};

use super::calls::{Operation, PathArgument, WriteRequest};
use super::tracee::{ResolvedPath, Tracee};

/// The intention of a call towards one entry, which need not exist.
pub(super) struct Touch {
    /// The canonical path.
    pub(super) path: PathBuf,
    pub(super) kind: TouchKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TouchKind {
    /// Creates the entry, and leaves an existing one unchanged.
    Create,
    /// Creates the entry, and fails if it exists.
    CreateNew,
    /// Creates a file, or empties the existing one.
    Truncate,
    /// Changes the contents or the attributes.
    Change,
    Unlink,
    RemoveDirectory,
    /// Renames the entry.
    Move,
    /// Renames another entry to this name.
    Replace,
    /// Gives the entry a further name.
    LinkTo,
}

impl TouchKind {
    pub(super) fn may_create(self) -> bool {
        matches!(self, Self::Create | Self::CreateNew | Self::Truncate | Self::Replace)
    }
}

impl Touch {
    /// Whether the existing entry makes the call fail, so that the call changes nothing.
    pub(super) fn is_bound_to_fail(&self) -> bool {
        let entry = || fs::symlink_metadata(&self.path);
        let has_children = || fs::read_dir(&self.path).is_ok_and(|mut it| it.next().is_some());
        match self.kind {
            TouchKind::CreateNew => entry().is_ok(),
            TouchKind::Unlink => entry().is_ok_and(|it| it.is_dir()),
            TouchKind::RemoveDirectory => entry().is_ok_and(|it| !it.is_dir() || has_children()),
            TouchKind::Replace => entry().is_ok_and(|it| it.is_dir() && has_children()),
            _ => false,
        }
    }
}

/// Returns the entries that a call touches, or `None` if its arguments cannot be examined.
pub(super) fn touches(thread: Tracee, operation: Operation) -> Option<Vec<Touch>> {
    let entry = |path: PathArgument, kind| {
        Some(Touch { path: canonical_name(&thread.resolve(path)?)?, kind })
    };
    let target = |path: PathArgument, kind| {
        let path = thread.follow_links(thread.resolve(path)?)?;
        Some(Touch { path: canonical_name(&path)?, kind })
    };
    // The link of a pipe or a socket is no absolute path.
    let open_file = |link: &Path| {
        let path = fs::read_link(link).ok()?;
        Some(Vec::from_iter(path.is_absolute().then_some(Touch { path, kind: TouchKind::Change })))
    };

    let touch = match operation {
        Operation::Write(WriteRequest { descriptor, .. })
        | Operation::Truncate(descriptor)
        | Operation::Allocate { descriptor, .. }
        | Operation::Reflink(descriptor) => return open_file(&thread.descriptor_link(descriptor)),
        // A mapping of a read-only descriptor can never become writable.
        Operation::MapShared(descriptor)
            if thread.descriptor_state(descriptor)?.flags & libc::O_RDWR != 0 =>
        {
            return open_file(&thread.descriptor_link(descriptor));
        }
        Operation::SubmitAio { count, address } => {
            let written = thread.aio_descriptors(count, address)?.into_iter();
            let files = written.filter_map(|it| open_file(&thread.descriptor_link(it)));
            return Some(files.flatten().collect());
        }

        Operation::Open { path, truncates: true } => target(path, TouchKind::Truncate)?,
        Operation::Open { path, .. } => target(path, TouchKind::Create)?,
        Operation::TruncatePath(path) => target(path, TouchKind::Change)?,
        Operation::CreateName(path) => entry(path, TouchKind::CreateNew)?,
        Operation::RemoveName { path, is_directory: true } => {
            entry(path, TouchKind::RemoveDirectory)?
        }
        Operation::RemoveName { path, .. } => entry(path, TouchKind::Unlink)?,
        Operation::Rename { from, to, flags } => {
            let kind = if flags & libc::RENAME_EXCHANGE != 0 {
                TouchKind::Move
            } else if flags & libc::RENAME_NOREPLACE != 0 {
                TouchKind::CreateNew
            } else {
                TouchKind::Replace
            };
            return Some(vec![entry(from, TouchKind::Move)?, entry(to, kind)?]);
        }
        Operation::Link { from, to, follows_link } => {
            let ResolvedPath { mut path, is_descriptor } = thread.resolve_or_descriptor(from)?;
            if follows_link || is_descriptor {
                path = thread.follow_links(path)?;
            }
            let source = Touch { path: canonical_name(&path)?, kind: TouchKind::LinkTo };
            return Some(vec![source, entry(to, TouchKind::CreateNew)?]);
        }
        Operation::SetAttributes { path, follows_link, .. } => {
            let resolved = thread.resolve_or_descriptor(path)?;
            if resolved.is_descriptor {
                return open_file(&resolved.path);
            }
            if follows_link {
                target(path, TouchKind::Change)?
            } else {
                entry(path, TouchKind::Change)?
            }
        }
        _ => return Some(Vec::new()),
    };
    Some(vec![touch])
}

/// Returns the canonical path of an entry, without following a link in its last component.
fn canonical_name(path: &Path) -> Option<PathBuf> {
    // `file_name` ignores a final `.`, although that makes the system follow the link before it.
    let ends_with_dot = path.as_os_str().as_encoded_bytes().ends_with(b"/.");
    match (path.parent(), path.file_name()) {
        (Some(parent), Some(name)) if !ends_with_dot => {
            Some(parent.canonicalize().ok()?.join(name))
        }
        _ => path.canonicalize().ok(),
    }
}
