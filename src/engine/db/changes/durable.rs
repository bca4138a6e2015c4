//! Tracks which writes a change feed consumer may treat as durable.
//!
//! The tracker reads ahead in the WALs for sync marks, the frames that record how far the WAL and
//! the manifest were synced. It reads the manifests only up to those offsets. It therefore holds
//! the state of the store as of some mark, and nothing that a power loss could undo.

use std::collections::VecDeque;

use super::frames::{FeedDir, FeedFile, Trail};
use crate::engine::tree::wal_history::WalHistory;
use crate::error::{Error, FOREIGN_POSITION, Result};
use crate::format::edit::{DroppedWal, Edit, IngestId, Reason};
use crate::format::filename::{self, FileName};
use crate::format::frame::{FrameKind, WalRecord};
use crate::format::table::TableMeta;
use crate::record;
use crate::types::{FileNumber, SeqNo};

/// If the directory has more files than this, an idle consumer lists it only when the manifest has
/// changed.
const LARGE_DIR_FILES: usize = 256;

/// A manifest edit, with its place in the manifests.
struct PositionedEdit {
    manifest: FileNumber,
    /// The offset at which the edit ends.
    end: u64,
    trail: Trail,
    edit: Edit,
    encoded: Vec<u8>,
}

#[derive(Debug)]
pub(super) struct PastIngest {
    pub(super) id: IngestId,
    /// The last sequence number before the ingest. `None` if a full compaction has removed the
    /// ingest's manifest edit and SSTables.
    pub(super) after: Option<SeqNo>,
    pub(super) tables: Vec<TableMeta>,
}

#[derive(Debug, Default)]
pub(super) struct DurableHistory {
    pub(super) history: WalHistory,
    pub(super) ingests: VecDeque<PastIngest>,
    /// The manifests that recorded the ingests before this sequence number are gone, or not read.
    pub(super) ingests_known_from: SeqNo,
    /// Likewise for the WALs before this number. `history` may still list some of them.
    pub(super) wals_known_from: FileNumber,
    /// All WAL data before this file number and offset is on stable storage.
    pub(super) synced: (FileNumber, u64),
    /// The manifest whose edits are being read.
    manifest: FileNumber,
    /// The offset in `manifest` up to which edits have been read.
    manifest_offset: u64,
    /// The number of edits in the store's history, up to `manifest_offset`.
    edits: u64,
    last_edits: Trail,
    /// The WAL reader that runs ahead of the feed to find the next sync mark (a frame that records
    /// an fsync).
    pub(super) ahead: FeedFile,
    /// Whether the last frame that `ahead` read was a WAL's end frame.
    is_ended: bool,
    /// Whether any directory listing so far has shown that `ahead` was reading the newest WAL.
    was_newest: bool,
    /// The manifest's file number and size when the directory was last listed. Set only if the
    /// directory is large and had no later WAL, not even an empty one. The directory is not listed
    /// again until the manifest changes.
    listed_at: Option<(FileNumber, u64)>,
    /// Whether the last poll found nothing new. If so, the WAL is reopened before the next frame is
    /// used, because it may have been overwritten while the consumer was idle.
    has_paused: bool,
}

impl DurableHistory {
    /// Starts at `offset` in the WAL `wal`, with the manifest that was current when that WAL was
    /// created.
    pub(super) fn open(dir: &FeedDir, wal: FileNumber, offset: u64) -> Result<DurableHistory> {
        let current = current_manifest(dir)?;
        let mut oldest = first_edit(dir, current)?.ok_or_else(replaced)?;
        while oldest.edit.next_file > Some(wal)
            && let Some(older) = previous_first_edit(dir, &oldest)?
        {
            oldest = older;
        }

        let mut durable = DurableHistory { ahead: dir.wal(wal)?, ..DurableHistory::default() };
        durable.ahead.tail.offset = durable.ahead.tail.offset.max(offset);
        durable.start_at(oldest);
        Ok(durable)
    }

    /// Records the synced offsets of a WAL and a manifest, and reads the manifest up to its synced
    /// offset. The caller must obtain `wal` before `manifest`, or both at once.
    pub(super) fn record_promises(
        &mut self,
        dir: &FeedDir,
        wal: Option<(FileNumber, u64)>,
        manifest: (FileNumber, u64),
    ) -> Result<()> {
        let (number, _) = manifest;
        let is_behind = |durable: &Self| (durable.manifest, durable.manifest_offset) < manifest;
        self.read_manifests(dir, number, is_behind)?;
        self.synced = self.synced.max(wal.unwrap_or_default());
        Ok(())
    }

    /// Reads manifest edits up to the edit that dropped `wal`, a WAL whose file is gone. That edit
    /// is safe to read, because it was durable before the file was removed.
    pub(super) fn read_until_dropped(&mut self, dir: &FeedDir, wal: FileNumber) -> Result<()> {
        let is_live = |durable: &Self| {
            durable.history.wals.get(&wal).is_some_and(|it| it.dropped_at.is_none())
        };
        let current = current_manifest(dir)?;
        self.read_manifests(dir, current, is_live)
    }

    /// Reads up to the start of `manifest`, and then reads edits while `should_continue` returns
    /// true.
    fn read_manifests(
        &mut self,
        dir: &FeedDir,
        manifest: FileNumber,
        should_continue: impl Fn(&Self) -> bool,
    ) -> Result<()> {
        loop {
            let read =
                self.roll_over(dir, manifest).and_then(|()| self.read_edits(dir, &should_continue));
            match read {
                Err(Error::BeginAgain(_)) if self.skip_removed_manifests(dir)? => {}
                read => return read,
            }
        }
    }

    fn roll_over(&mut self, dir: &FeedDir, mut number: FileNumber) -> Result<()> {
        // Follow the lineage back to the manifest that is being read, and then read forwards.
        let mut later = Vec::new();
        while number > self.manifest {
            let first = first_edit(dir, number)?.ok_or_else(too_old)?;
            let lineage =
                first.edit.lineage.filter(|it| it.previous < number).ok_or_else(too_old)?;
            later.push((first, lineage.edits));
            number = lineage.previous;
        }

        for (first, edits) in later.into_iter().rev() {
            // A manifest may end with a failed edit, which the next manifest does not include.
            self.read_edits(dir, |durable| durable.edits < edits)?;
            self.apply_edit(first);
        }
        Ok(())
    }

    /// Skips the manifests that a full compaction has removed. Returns false if no full compaction
    /// removed any.
    fn skip_removed_manifests(&mut self, dir: &FeedDir) -> Result<bool> {
        let current = current_manifest(dir)?;
        let mut next = first_edit(dir, current)?;
        while let Some(first) = next
            && first.manifest > self.manifest
        {
            if DroppedWal::decode_all(&first.encoded).is_some() {
                // Start again from the WALs that this edit lists. The edits that tracked the other
                // WALs have been removed.
                self.history.wals.clear();
                self.start_at(first);
                return Ok(true);
            }
            next = previous_first_edit(dir, &first)?;
        }
        Ok(false)
    }

    fn read_edits(&mut self, dir: &FeedDir, should_continue: impl Fn(&Self) -> bool) -> Result<()> {
        if !should_continue(self) {
            return Ok(());
        }
        let mut manifest = dir.manifest(self.manifest)?;
        if !manifest.seek_past(self.last_edits)? {
            return Err(if manifest.file.is_some() { replaced() } else { too_old() });
        }
        while should_continue(self) {
            self.apply_edit(next_edit(&mut manifest)?.ok_or_else(too_old)?);
        }
        Ok(())
    }

    /// Applies the first edit of a manifest, without the edits of the earlier manifests.
    fn start_at(&mut self, first: PositionedEdit) {
        self.wals_known_from = first.edit.next_file.unwrap_or_default();
        self.apply_edit(first);
        self.ingests_known_from = self.history.flushed;
    }

    fn apply_edit(&mut self, positioned: PositionedEdit) {
        let PositionedEdit { manifest, end, trail, edit, encoded } = positioned;
        self.manifest = manifest;
        self.manifest_offset = end;
        self.last_edits = trail;
        self.edits = edit.lineage.map_or(self.edits, |it| it.edits).saturating_add(1);

        let flushed = self.history.flushed;
        let last_ingest = self.history.last_ingest;
        self.history.apply(&edit, &encoded);

        if let Some(id) = self.history.last_ingest
            && Some(id) != last_ingest
        {
            let ingest = if edit.reason == Reason::Ingest {
                let tables = edit.tables_added.into_iter().map(|(_, table)| table).collect();
                PastIngest { id, after: Some(flushed), tables }
            } else {
                PastIngest { id, after: None, tables: Vec::new() }
            };
            self.ingests.push_back(ingest);
        }
    }

    /// Reads the WALs up to the next sync mark (a frame that records an fsync). Returns whether one
    /// was found.
    pub(super) fn read_next_mark(&mut self, dir: &FeedDir) -> Result<bool> {
        loop {
            let wal = self.ahead.number;
            let offset = self.ahead.tail.offset;
            let Some(head) = self.ahead.head()? else {
                let Some(next) = self.next_wal(dir)? else { return Ok(false) };
                // The current WAL may have received its last frames in the meantime.
                if self.ahead.head()?.is_none() {
                    if dir.by_path.is_some() {
                        dir.reopen(&self.ahead)?;
                        self.check_manifest(dir)?;
                    }
                    self.ahead = next;
                    self.is_ended = false;
                    self.listed_at = None;
                }
                continue;
            };
            if std::mem::take(&mut self.has_paused) {
                dir.reopen(&self.ahead)?;
            }

            let mut promise = None;
            if matches!(head.kind, FrameKind::Mark | FrameKind::Close) {
                if let Some(payload) = self.ahead.payload(&head)?
                    && let Ok(record) = WalRecord::decode(head.kind, offset, payload)
                {
                    promise = record.manifest_promise();
                }
                // The sync mark is incomplete. If a later WAL exists, a crash tore the frame.
                // Otherwise the writer is still writing it.
                if promise.is_none() && self.next_wal(dir)?.is_none() {
                    return Ok(false);
                }
            }
            if let Some(manifest) = promise {
                let synced = (head.synced_upto > 0).then_some((wal, head.synced_upto));
                self.record_promises(dir, synced, manifest)?;
            }

            self.is_ended = head.kind == FrameKind::End;
            self.ahead.advance(&head);
            if promise.is_some() {
                return Ok(true);
            }
        }
    }

    /// Fails unless the manifest still contains the edits that were read last, or has been replaced
    /// by a later manifest.
    fn check_manifest(&self, dir: &FeedDir) -> Result<()> {
        let mut manifest = dir.manifest(self.manifest)?;
        let is_same = match manifest.file {
            Some(_) => manifest.seek_past(self.last_edits)?,
            None => current_manifest(dir)? > self.manifest,
        };
        if is_same { Ok(()) } else { Err(replaced()) }
    }

    /// Returns the next WAL that contains a frame. If there is one, the current WAL is no longer
    /// being written.
    fn next_wal(&mut self, dir: &FeedDir) -> Result<Option<FeedFile>> {
        // Avoid listing the directory. A writer in this process ends each WAL with an end frame, so
        // there is no later WAL until that frame has been read.
        if self.was_newest && !self.is_ended && dir.by_path.is_none() {
            return Ok(None);
        }

        // Each new WAL is recorded in the manifest, so an unchanged manifest means no new WAL.
        // Without an earlier listing, the manifest is not read. The placeholder matches no
        // manifest, so the next call lists the directory again.
        let mut manifest = (FileNumber(0), 0);
        if let Some(listed_at) = self.listed_at {
            manifest = manifest_end(dir)?;
            if manifest == listed_at {
                return Ok(None);
            }
        }

        let names = dir.vfs().list(&dir.files.dir)?;
        let mut later = Vec::new();
        for name in &names {
            if let FileName::Log(number) | FileName::OldWal(number) = filename::parse(name)
                && number > self.ahead.number
            {
                later.push(number);
            }
        }
        later.sort_unstable();
        let may_skip = dir.by_path.is_some() && names.len() > LARGE_DIR_FILES && later.is_empty();
        self.listed_at = may_skip.then_some(manifest);

        for number in later {
            let mut wal = dir.wal(number)?;
            if wal.head()?.is_some() {
                return Ok(Some(wal));
            }
        }
        self.was_newest = true;
        Ok(None)
    }

    /// Reopens the newest WAL by name before the consumer goes idle. Returns false if the file is
    /// gone.
    ///
    /// # Errors
    /// As [`FeedDir::reopen`].
    pub(super) fn reopen_newest(&mut self, dir: &FeedDir) -> Result<bool> {
        let file = dir.reopen(&self.ahead)?;
        // A WAL that was already gone at the start has no frames to wait for.
        if file.is_some() != self.ahead.file.is_some() {
            return Ok(false);
        }
        self.ahead.file = file;
        self.has_paused = true;
        Ok(true)
    }
}

fn current_manifest(dir: &FeedDir) -> Result<FileNumber> {
    Ok(record::read_current(dir.vfs(), &dir.files.dir)?.unwrap_or_default())
}

/// The current manifest and its size.
fn manifest_end(dir: &FeedDir) -> Result<(FileNumber, u64)> {
    let current = current_manifest(dir)?;
    let size = match dir.manifest(current)?.file {
        Some(file) => file.size()?,
        None => 0,
    };
    Ok((current, size))
}

/// A manifest's first edit; `None` if the manifest is gone.
fn first_edit(dir: &FeedDir, number: FileNumber) -> Result<Option<PositionedEdit>> {
    next_edit(&mut dir.manifest(number)?)
}

/// Given the first edit of a manifest, returns the first edit of the previous manifest. Returns
/// `None` if there is no such file.
fn previous_first_edit(dir: &FeedDir, first: &PositionedEdit) -> Result<Option<PositionedEdit>> {
    match first.edit.lineage {
        Some(lineage) if lineage.previous < first.manifest => first_edit(dir, lineage.previous),
        _ => Ok(None),
    }
}

fn next_edit(manifest: &mut FeedFile) -> Result<Option<PositionedEdit>> {
    let Some(head) = manifest.head()? else { return Ok(None) };
    let Some(payload) = manifest.payload(&head)? else { return Ok(None) };
    let Ok(edit) = Edit::decode(payload) else { return Ok(None) };
    let encoded = payload.to_vec();

    manifest.advance(&head);
    Ok(Some(PositionedEdit {
        manifest: manifest.number,
        end: manifest.tail.offset,
        trail: manifest.trail(),
        edit,
        encoded,
    }))
}

pub(super) fn too_old() -> Error {
    Error::BeginAgain("the changes after this position are no longer retained")
}

pub(super) fn replaced() -> Error {
    Error::BeginAgain(FOREIGN_POSITION)
}
