//! Recognizes the WALs and manifests that a writer never finished creating.
//!
//! Such a file looks like one that has lost its content. Only its store can tell the two apart: the
//! store references a new file after the start of that file is durable.

use std::path::Path;

use super::live_files::{self, LiveFiles, name_of};
use super::manifest::history::predecessors;
use crate::error::Result;
use crate::format::filename::{self, FileName};
use crate::format::header::FileKind;
use crate::record::{self, none_if_corrupt};
use crate::types::FileNumber;
use crate::vfs::{File, Vfs};

/// Whether a file in `dir` lacks its start, and was never a part of the store with these live files.
pub(crate) fn is_unfinished(
    vfs: &dyn Vfs,
    dir: &Path,
    live: &LiveFiles,
    file: &dyn File,
) -> Result<bool> {
    if !lacks_its_start(file)? {
        return Ok(false);
    }
    let Some(state) = &live.state else {
        return Ok(has_lock_file(vfs, dir)? && !live_files::was_created(vfs, dir)?);
    };

    let number = live_files::number_of(file.path());
    if name_of(file.path()) == FileName::Log(number) {
        return Ok(!state.logs.contains_key(&number));
    }

    let Some(current) = live.open_manifest(vfs)?.file else { return Ok(false) };
    let older = predecessors(vfs, dir, &*current, FileNumber::default())?;
    let mut history = older.iter().map(|(manifest, _)| manifest).chain([&current]);
    Ok(history.all(|manifest| live_files::number_of(manifest.path()) != number))
}

/// Whether a writer has opened `dir`. A directory of copied files has no LOCK.
pub(crate) fn has_lock_file(vfs: &dyn Vfs, dir: &Path) -> Result<bool> {
    vfs.exists(&dir.join(filename::LOCK))
}

/// Whether a file is a blank WAL without a header, or a manifest without its first edit.
fn lacks_its_start(file: &dyn File) -> Result<bool> {
    match name_of(file.path()) {
        FileName::Log(_) => {
            let header = none_if_corrupt(record::read_header(file, FileKind::Wal))?;
            Ok(header.is_none() && record::is_blank(file)?)
        }
        FileName::Manifest(_) => Ok(live_files::read_first_edit(file, |_| Some(()))?.is_none()),
        _ => Ok(false),
    }
}
