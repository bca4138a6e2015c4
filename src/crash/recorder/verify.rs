//! Replays a record and compares the result with the real directory. This guards against every
//! kind of change that the recorder does not know.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use super::IgnoreRule;
use super::builder::shown;
use super::handle::Handle;
use crate::crash::states::{EntryKind, NodeKind, Record};
use crate::lab::error::{TestError, TestResult};
use crate::vfs::sim::FileContent;

/// Fails with [`TestError::Unrecordable`] if the record does not lead to the contents of `dir`.
pub(super) fn compare(record: &Record, dir: &Path, is_ignored: IgnoreRule<'_>) -> TestResult {
    let entries = record.final_state().entries.into_iter();
    let mut expected: BTreeMap<PathBuf, EntryKind> =
        entries.map(|entry| (entry.path, entry.kind)).collect();
    expected.insert(PathBuf::new(), EntryKind::Directory);

    let root = Handle::open(dir).map_err(TestError::file("read", dir))?;
    let mut unchecked = Vec::new();
    if let Some(root) = root {
        unchecked.push((PathBuf::new(), root));
    }
    while let Some((path, handle)) = unchecked.pop() {
        let failed = |error: io::Error| TestError::file("read", &dir.join(&path))(error);
        let handle = handle.into_readable().map_err(failed)?;
        let is_equal = match (expected.remove(&path), &handle.node.kind) {
            (None, _) => return Err(incomplete(&path, "was created")),
            (Some(EntryKind::File(content)), NodeKind::File(_)) => {
                has_content(&handle, &content).map_err(failed)?
            }
            (Some(EntryKind::Symlink(target)), NodeKind::Symlink(real)) => target == *real,
            (Some(EntryKind::Fifo), NodeKind::Fifo) => true,
            (Some(EntryKind::Directory), NodeKind::Directory(_)) => {
                for name in handle.names().map_err(failed)? {
                    let child_path = path.join(&name);
                    if !is_ignored(&child_path)
                        && let Some(child) = handle.child(&name).map_err(failed)?
                    {
                        unchecked.push((child_path, child));
                    }
                }
                true
            }
            _ => false,
        };
        if !is_equal {
            return Err(incomplete(&path, "was changed"));
        }
    }

    // Renaming a directory can give an ignored path to a recorded file.
    let is_left_out =
        |path: &Path| path.ancestors().any(|part| !part.as_os_str().is_empty() && is_ignored(part));
    match expected.keys().find(|path| !is_left_out(path)) {
        Some(path) => Err(incomplete(path, "was removed")),
        None => Ok(()),
    }
}

fn has_content(handle: &Handle, expected: &FileContent) -> io::Result<bool> {
    if handle.metadata()?.len() != expected.size() {
        return Ok(false);
    }

    let mut real = FileContent::default();
    for chunk in handle.data_chunks(0..expected.size())? {
        real.write_at(&handle.read(&chunk)?, chunk.start);
    }
    real.set_size(expected.size());
    Ok(real.hash() == expected.hash())
}

fn incomplete(path: &Path, change: &str) -> TestError {
    let reason = format!(
        "the record is incomplete: {} {change} by a process that the program did not start, or by \
         a call that cannot be recorded",
        shown(path)
    );
    let advice = "if the file does not matter, leave it out with --ignore";
    TestError::Unrecordable { reason, advice }
}
