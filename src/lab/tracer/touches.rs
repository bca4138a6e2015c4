//! Finds the real paths of the entries that a system call is about to create, change or remove.

use std::fs;
use std::path::{Path, PathBuf};

use super::calls::{Operation, PathArgument, WriteRequest};
use super::tracee::Tracee;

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
    /// Creates a file, or empties the existing one.
    Truncate,
    /// Changes the contents or the attributes.
    Change,
    Remove,
    /// Renames another entry to this name.
    Replace,
    /// Gives the entry a further name.
    LinkTo,
}

impl TouchKind {
    pub(super) fn may_create(self) -> bool {
        matches!(self, TouchKind::Create | TouchKind::Truncate | TouchKind::Replace)
    }
}

/// Returns the entries that a call touches, or `None` if its arguments cannot be examined.
pub(super) fn touches(thread: Tracee, name: &str, operation: Operation) -> Option<Vec<Touch>> {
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
        Operation::ChangeName(path) if matches!(name, "unlink" | "unlinkat" | "rmdir") => {
            entry(path, TouchKind::Remove)?
        }
        Operation::ChangeName(path) => entry(path, TouchKind::Create)?,
        Operation::Rename { from, to } => {
            return Some(vec![entry(from, TouchKind::Remove)?, entry(to, TouchKind::Replace)?]);
        }
        Operation::Link { from, to } => {
            let mut touches = vec![entry(to, TouchKind::Create)?];
            touches.extend(target(from, TouchKind::LinkTo));
            return Some(touches);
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
