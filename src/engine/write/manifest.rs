//! The manifest of an open store: edits are appended and synced one by one, and a new manifest is
//! started when the old one has grown too large or an append has failed.
//!
//! Invariants:
//! - `state` reflects the durable edits; an edit is applied only after its sync.
//! - A failed append has an unknown outcome, and nothing is appended after it. The next edit first
//!   starts a new manifest from `state`, and CURRENT decides which of the two manifests is live. So
//!   the files that the failed edit refers to are not removed.
//! - Between the rename of CURRENT and the directory sync, a crash may leave either manifest live.
//!   So a failure in between poisons the store, and neither manifest accepts another edit.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::engine::tree::files::{
    FIRST_FRAME, FileManager, ManifestTotals, WriteFailure, check_not_replaced,
};
use crate::error::{Error, Result};
use crate::format::BottomCompression;
use crate::format::edit::{Edit, Lineage, Reason, UndoHint};
use crate::format::filename::{self, FileName};
use crate::format::frame::FrameKind;
use crate::format::state::State;
use crate::record::Writer;
use crate::types::FileNumber;
use crate::vfs::{Access, File};

/// Total size, in bytes, of old manifests to keep for the history tools.
const HISTORY_SIZE_MAX: u64 = 16 << 20;

#[derive(Debug)]
pub(crate) struct Manifest {
    files: Arc<FileManager>,
    number: FileNumber,
    file: Arc<dyn File>,
    writer: Writer,
    synced_upto: u64,
    size_max: u64,
    /// When the file exceeds this size, check again whether most of the manifest is obsolete.
    roll_over_from: u64,
    /// Whether an append has failed, so that the contents after `synced_upto` are unknown.
    broken: bool,
    /// The error of a failed rollover, after which CURRENT may already point to another manifest.
    rollover_error: Option<Error>,
    state: State,
    /// The hint of the last job, which a new manifest repeats.
    pub(crate) undo_hint: UndoHint,
}

impl Manifest {
    /// Writes a store's first manifest and CURRENT.
    pub(crate) fn create(
        files: &Arc<FileManager>,
        first: Edit,
        size_max: u64,
    ) -> Result<Manifest, WriteFailure> {
        let first = stamp_edit(files, first);
        let mut manifest =
            write_new_manifest(files, &first, &[], size_max).map_err(WriteFailure::Refused)?;
        manifest.install()?;
        Ok(manifest)
    }

    /// Resumes appending to an existing manifest whose valid edits end at the offset `valid_end`.
    pub(crate) fn resume(
        files: &Arc<FileManager>,
        file: Arc<dyn File>,
        header: &crate::format::header::Header,
        state: State,
        valid_end: u64,
        size_max: u64,
    ) -> Manifest {
        let writer = Writer::new(Arc::clone(&file), header.id, valid_end);
        let manifest = Manifest {
            files: Arc::clone(files),
            number: header.number,
            file,
            writer,
            synced_upto: valid_end,
            size_max,
            roll_over_from: size_max,
            broken: false,
            rollover_error: None,
            undo_hint: UndoHint::default(),
            state,
        };
        *files.promises.manifest.lock() = (manifest.number, valid_end);
        manifest.publish_totals();
        manifest
    }

    pub(crate) fn state(&self) -> &State {
        &self.state
    }

    /// Returns the manifest's file number and its synced length in bytes.
    pub(crate) fn position(&self) -> (FileNumber, u64) {
        (self.number, self.synced_upto)
    }

    /// Makes the next edit start a new manifest: nothing may be appended after a torn or unsynced
    /// tail.
    pub(crate) fn require_rollover(&mut self) {
        self.broken = true;
    }

    /// Appends an edit, makes it durable and returns it. Fills in the time, the next file number,
    /// and how far the live WAL is synced.
    pub(crate) fn append(&mut self, edit: Edit) -> Result<Edit, WriteFailure> {
        self.append_with_hints(edit, &[])
    }

    /// Like [`Manifest::append`], with encoded optional fields after the edit's own.
    pub(crate) fn append_with_hints(
        &mut self,
        edit: Edit,
        hints: &[u8],
    ) -> Result<Edit, WriteFailure> {
        self.roll_over_after_failure()?;
        if self.writer.end() > self.roll_over_from && self.is_mostly_obsolete() {
            // This rollover is optional: if there is no space for a new manifest, append to the
            // current one.
            match self.roll_over() {
                Ok(()) | Err(WriteFailure::Refused(_)) => {}
                Err(poison) => return Err(poison),
            }
        }

        // Fill in the next file number only now, because a rollover uses up a number.
        let edit = stamp_edit(&self.files, edit);
        let contradicted =
            |reason: String| WriteFailure::Poison(contradiction(&self.files, &reason));
        self.state.check(&edit).map_err(contradicted)?;

        let before = self.writer.trace();
        let written = write_edit(&mut self.writer, self.synced_upto, &edit, hints);
        // Rule 8: an edit is durable before anything relies on it.
        if let Err(error) = written.and_then(|()| self.file.sync()) {
            // Rule 6: nothing is appended after an edit of unknown outcome.
            self.broken = true;
            return Err(WriteFailure::Refused(error));
        }
        check_not_replaced(&*self.file, before).map_err(WriteFailure::Poison)?;

        self.state.apply(&edit).map_err(contradicted)?;
        self.record_synced();
        Ok(edit)
    }

    /// Starts a new manifest if an append has failed. Call this before creating a file that an edit
    /// will refer to, so that retries on a full disk do not each leave such a file behind.
    pub(crate) fn roll_over_after_failure(&mut self) -> Result<(), WriteFailure> {
        if let Some(error) = &self.rollover_error {
            return Err(WriteFailure::Poison(error.clone()));
        }
        if self.broken {
            self.roll_over()?;
        }
        Ok(())
    }

    /// Whether a new manifest that holds only the current state would be less than half as large as
    /// this file. Without this check, a state larger than the size limit would be rewritten with
    /// every edit. The check encodes the whole state, so it runs again only when the file has grown
    /// to twice the state's size.
    fn is_mostly_obsolete(&mut self) -> bool {
        let size = 2 * self.state.to_edit().encode().len() as u64;
        self.roll_over_from = self.size_max.max(size);
        size < self.writer.end()
    }

    /// Starts a new manifest with the whole state as its first edit. The old manifest is kept for
    /// the history tools.
    fn roll_over(&mut self) -> Result<(), WriteFailure> {
        self.start_next(&[])?;
        // Old manifests are only a convenience, so a failure to remove some must not fail the edit.
        let _ = trim_history(&self.files, self.number);
        Ok(())
    }

    /// Starts a new manifest and removes all older manifests. `hints` holds encoded fields for the
    /// new manifest's first edit. They preserve the information that readers still need from the
    /// older manifests.
    pub(crate) fn start_without_history(&mut self, hints: &[u8]) -> Result<(), WriteFailure> {
        self.roll_over_after_failure()?;
        self.start_next(hints)?;

        // Remove the oldest first, so that a crash leaves no gap between the remaining manifests.
        let older = manifests_before(&self.files, self.number).map_err(WriteFailure::Refused)?;
        for number in older {
            let path = self.files.path(filename::manifest(number));
            self.files.vfs.remove(&path).map_err(WriteFailure::Refused)?;
        }
        Ok(())
    }

    /// Switches to a new manifest. Its first edit holds the whole state, followed by `hints`:
    /// encoded fields that preserve information from older manifests.
    fn start_next(&mut self, hints: &[u8]) -> Result<(), WriteFailure> {
        // If another process has replaced the manifest, this handle must not change CURRENT either.
        check_not_replaced(&*self.file, None).map_err(WriteFailure::Poison)?;

        let mut state = self.state.clone();
        state.lineage = Some(Lineage {
            previous: self.number,
            edits: self.state.edits,
            rollovers: self.state.lineage.map_or(0, |past| past.rollovers).saturating_add(1),
        });
        let first = stamp_edit(&self.files, Edit { reason: Reason::Rollover, ..state.to_edit() });
        let mut hints = hints.to_vec();
        self.undo_hint.encode(&mut hints);
        let mut next = write_new_manifest(&self.files, &first, &hints, self.size_max)
            .map_err(WriteFailure::Refused)?;
        next.undo_hint = self.undo_hint.clone();

        if let Err(failure) = next.install() {
            match &failure {
                WriteFailure::Refused(_) => remove_uninstalled(&self.files, next.number),
                WriteFailure::Poison(error) => self.rollover_error = Some(error.clone()),
            }
            return Err(failure);
        }
        *self = next;
        Ok(())
    }

    /// Points CURRENT to this manifest.
    fn install(&mut self) -> Result<(), WriteFailure> {
        self.files.set_current(self.number)?;
        self.record_synced();
        Ok(())
    }

    fn record_synced(&mut self) {
        self.synced_upto = self.writer.end();
        *self.files.promises.manifest.lock() = (self.number, self.synced_upto);
        self.files.promises.mark_due.store(true, Ordering::Release);
        self.publish_totals();
    }

    fn publish_totals(&self) {
        let wal_sizes = self.state.logs.values().map(|wal| match wal.end {
            Some(end) => end.max(FIRST_FRAME),
            None => wal.meta.size,
        });
        *self.files.manifest_totals.lock() = ManifestTotals {
            wal_count: self.state.logs.len() as u64,
            wal_size: wal_sizes.sum(),
            lifetime: self.state.counters,
        };
    }
}

/// Writes a durable manifest with one edit. CURRENT does not point to it yet.
fn write_new_manifest(
    files: &Arc<FileManager>,
    first: &Edit,
    hints: &[u8],
    size_max: u64,
) -> Result<Manifest> {
    let mut state = State::default();
    state.apply(first).map_err(|reason| contradiction(files, &reason))?;

    let (number, id, file) =
        files.create_manifest(BottomCompression::of(&state).format_version())?;
    // Creating the manifest itself used up a file number.
    let first = Edit { next_file: Some(files.next_number()), ..first.clone() };
    state.next_file = files.next_number();

    let mut writer = Writer::new(Arc::clone(&file), id, FIRST_FRAME);
    if let Err(error) = write_first_edit(files, &*file, &mut writer, &first, hints) {
        remove_uninstalled(files, number);
        return Err(error);
    }

    let synced_upto = writer.end();
    Ok(Manifest {
        files: Arc::clone(files),
        number,
        file,
        writer,
        synced_upto,
        size_max,
        roll_over_from: size_max.max(2 * synced_upto),
        broken: false,
        rollover_error: None,
        undo_hint: UndoHint::default(),
        state,
    })
}

/// Removes a manifest that CURRENT never pointed to. If that fails, the next open removes it.
fn remove_uninstalled(files: &FileManager, number: FileNumber) {
    let _ = files.vfs.remove(&files.path(filename::manifest(number)));
}

/// Makes a new manifest's first edit and its name durable.
fn write_first_edit(
    files: &FileManager,
    file: &dyn File,
    writer: &mut Writer,
    first: &Edit,
    hints: &[u8],
) -> Result<()> {
    write_edit(writer, 0, first, hints)?;
    // Rule 8: a manifest is complete and durable before CURRENT points to it.
    file.sync()?;
    files.sync_dir()?;
    Ok(())
}

fn write_edit(writer: &mut Writer, synced_upto: u64, edit: &Edit, hints: &[u8]) -> Result<()> {
    writer.push(FrameKind::Edit, synced_upto, &[&edit.encode(), hints]);
    writer.write()
}

fn stamp_edit(files: &FileManager, edit: Edit) -> Edit {
    Edit {
        time_ms: files.runtime.now_ms(),
        next_file: Some(files.next_number()),
        // Record how far the live WAL is synced. If the WAL has not been synced yet, keep the value
        // already in the edit. That value matters for the first edit of a new manifest, which
        // carries it over from the previous manifest.
        wal_synced: files.promises.wal.lock().or(edit.wal_synced),
        ..edit
    }
}

pub(super) fn contradiction(files: &FileManager, reason: &str) -> Error {
    Error::corruption(
        &files.dir,
        None,
        format!("a manifest edit is inconsistent with the LSM tree: {reason}"),
    )
}

/// The manifests in the directory that are older than `current`, oldest first.
pub(super) fn manifests_before(
    files: &FileManager,
    current: FileNumber,
) -> Result<Vec<FileNumber>> {
    let mut older = Vec::new();
    for name in files.vfs.list(&files.dir)? {
        if let FileName::Manifest(number) = filename::parse(&name)
            && number < current
        {
            older.push(number);
        }
    }
    older.sort_unstable();
    Ok(older)
}

/// Removes the oldest manifests before `current` until the rest fit into `HISTORY_SIZE_MAX`.
fn trim_history(files: &FileManager, current: FileNumber) -> Result<()> {
    let mut kept_size = 0;
    for number in manifests_before(files, current)?.into_iter().rev() {
        let path = files.path(filename::manifest(number));
        kept_size += files.vfs.open(&path, Access::Read)?.size()?;
        if kept_size > HISTORY_SIZE_MAX {
            files.vfs.remove(&path)?;
        }
    }
    Ok(())
}
