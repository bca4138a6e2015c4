//! Loads and validates CURRENT, the manifest and the WALs, without changing any file. Used by both
//! writing and read-only handles.

mod catch_up;
mod filter;
mod replay;

use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use super::validate::{self, WalFacts, WalVerdict};
use crate::engine::memtable::{Memtable, MemtableWriter};
use crate::engine::settings::Settings;
use crate::engine::stats::{DroppedTail, Recovery};
use crate::engine::tree::files::FIRST_FRAME;
use crate::engine::tree::superversion::SuperVersion;
use crate::error::{Error, Result};
use crate::format::edit::{Edit, LogMeta, Reason, StoreInfo, UndoHint};
use crate::format::filename::{self, FileName};
use crate::format::frame::FrameKind;
use crate::format::header::{FileKind, Header};
use crate::format::keyspace::{Keyspace, STORE_ORDER};
use crate::format::state::State;
use crate::format::table::COMPARATOR;
use crate::format::{BASE_VERSION, identity};
use crate::record::{self, LogScan};
use crate::types::{FileNumber, SeqNo, StoreId};
use crate::vfs::{Access, File, Vfs, is_desktop_metadata, open_if_exists};

pub(super) use catch_up::CaughtUp;
#[cfg(feature = "lab")]
pub(crate) use filter::Listing;
pub(crate) use filter::{Cutoffs, ReadPlan};
use replay::Replay;

/// The manifest state and the replayed WALs of a store whose files passed validation.
pub(crate) struct LoadedStore {
    pub(super) store: StoreInfo,
    pub(super) state: State,
    /// The hint of the last job.
    pub(super) undo_hint: UndoHint,
    pub(super) manifest_header: Header,
    pub(super) manifest_file: Arc<dyn File>,
    /// Where the manifest's valid content ends.
    pub(super) manifest_end: u64,
    /// The offset up to which the manifest is known to be on stable storage.
    pub(super) manifest_promised: u64,
    pub(super) manifest_tail: Option<DroppedTail>,
    pub(super) wals: Vec<OpenWal>,
    pub(super) verdict: WalVerdict,
    pub(super) memtable: Arc<Memtable>,
    pub(super) memtable_writer: MemtableWriter,
    /// Empty unless the store was loaded for a [`ReadPlan`].
    pub(super) cutoffs: Cutoffs,
    pub(super) last_seqno: SeqNo,
    /// WAL bytes replayed into the memtable.
    pub(super) replayed_bytes: u64,
    /// The last wall-clock time recorded in the last WAL.
    pub(super) last_time_mark_ms: Option<u64>,
    /// The directory listing.
    pub(super) names: Vec<String>,
    /// One checksum for each file, used by a refresh to detect that the file was replaced or
    /// rewritten. Empty until [`LoadedStore::with_fingerprints`] is called.
    fingerprints: Vec<u32>,
    /// The superversions of a read-only handle that share this memtable, oldest first. Nothing else
    /// reads the memtable.
    pub(super) published: Vec<Weak<SuperVersion>>,
}

/// A WAL that the manifest lists.
pub(super) struct OpenWal {
    pub(super) meta: LogMeta,
    pub(super) file: Arc<dyn File>,
    pub(super) facts: WalFacts,
    /// The end offset of the last replayed record; 0 if there is none.
    pub(super) records_end: u64,
}

impl LoadedStore {
    /// Reads the saved settings of this store, which is in `dir`.
    pub(super) fn settings(&self, vfs: &dyn Vfs, dir: &Path) -> Result<Settings> {
        if !self.names.iter().any(|name| name == filename::SETTINGS) {
            return Ok(Settings::default());
        }
        Settings::read(vfs, dir)
    }

    /// Whether the last writer closed the store cleanly, and it has not changed since.
    pub(super) fn is_clean(&self) -> bool {
        let close = self.wals.last().and_then(|wal| wal.facts.scan.closed.as_ref());
        let manifest = (self.manifest_header.number, self.manifest_end);
        self.verdict.closed
            && self.manifest_tail.is_none()
            && close.is_some_and(|close| (close.manifest, close.manifest_synced) == manifest)
    }

    /// Whether the store dates from before keyspaces.
    pub(super) fn predates_keyspaces(&self) -> bool {
        self.store.comparator != STORE_ORDER
    }

    /// Whether older versions of this program can still open the store.
    pub(super) fn is_of_older_format(&self) -> bool {
        self.predates_keyspaces() || self.manifest_header.version < BASE_VERSION
    }

    /// Whether writing can continue in the last WAL: it was closed cleanly, has the current format
    /// version, and belongs to this store alone.
    pub(super) fn can_continue(&self) -> Result<bool> {
        let Some(wal) = self.wals.last() else { return Ok(false) };
        let is_current = wal.facts.scan.header.version == BASE_VERSION;
        Ok(self.is_clean() && is_current && !wal.file.has_other_links()?)
    }

    /// Whether the store predates keyspaces and has keys that would be mistaken for
    /// keyspace-prefixed keys.
    pub(super) fn has_plain_keys(&self) -> bool {
        if !self.predates_keyspaces() {
            return false;
        }
        let mut entries = self.memtable.iter();
        entries.last();
        let in_wal = entries.valid() && Keyspace::has_prefix(entries.key().0);
        in_wal || self.state.tables().any(|(_, table)| Keyspace::has_prefix(&table.largest.user))
    }

    /// The unsynced tails that were dropped.
    pub(super) fn dropped(&self) -> Vec<DroppedTail> {
        self.verdict.dropped.iter().chain(&self.manifest_tail).cloned().collect()
    }

    /// Returns the first file number above all numbers in the manifest and the directory.
    pub(super) fn next_number(&self) -> FileNumber {
        let above = filename::number_above(&self.names).0;
        // Rule 10 in docs/internals/durability.md: new file numbers are above every number seen on disk.
        FileNumber(self.state.next_file.0.max(above))
    }
}

pub(super) const UNFINISHED_COPY: &str =
    "it holds an unfinished checkpoint, restore or repair; repeat the command that began it";

/// The state of a directory without CURRENT.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum MissingCurrent {
    /// The directory is empty, or the creation of a store was interrupted. A store may be created
    /// here.
    Free,
    /// A checkpoint was interrupted. It may be retried here.
    Unfinished,
    /// The directory holds foreign files, such as the one named.
    Taken(String),
}

/// Fails if a checkpoint, a restore or a repair was interrupted while it wrote this directory.
pub(crate) fn refuse_unfinished_copy(vfs: &dyn Vfs, dir: &Path) -> Result<()> {
    let has = |name| vfs.exists(&dir.join(name)).unwrap_or(false);
    if has(filename::CHECKPOINT_TEMP)
        && !has(filename::CURRENT)
        && matches!(classify_missing_current(vfs, dir), Ok(MissingCurrent::Unfinished))
    {
        return Err(Error::NoStore { path: dir.to_owned(), detail: UNFINISHED_COPY.to_owned() });
    }
    Ok(())
}

/// Examines a directory without CURRENT.
///
/// # Errors
/// [`Error::Corruption`] if CURRENT must have existed: there is an SSTable, or a WAL with a frame.
pub(crate) fn classify_missing_current(vfs: &dyn Vfs, dir: &Path) -> Result<MissingCurrent> {
    let missing = |name: &str| {
        Error::corruption(
            dir.join(filename::CURRENT),
            None,
            format!("it is missing, but the directory contains {name}"),
        )
    };

    let mut taken = None;
    let names = vfs.list(dir)?;
    // In a checkpoint, SSTables are created before CURRENT.
    let unfinished = names.iter().any(|name| name == filename::CHECKPOINT_TEMP);
    for name in names {
        match filename::parse(&name) {
            FileName::Table(_) | FileName::TableAside(_) | FileName::Log(_) if unfinished => {}
            // These files prove that the store was fully created, so a missing CURRENT is
            // corruption. Only an interrupted creation may be repeated (Rule 9 in
            // docs/internals/durability.md).
            FileName::Table(_) | FileName::TableAside(_) | FileName::OldWal(_) => {
                return Err(missing(&name));
            }
            FileName::Log(_) if is_used_wal(vfs, &dir.join(&name))? => return Err(missing(&name)),
            FileName::Other if unfinished && filename::is_settings(&name) => {}
            FileName::Other if name == filename::RESERVE || is_desktop_metadata(&name) => {}
            FileName::Other => taken = Some(name),
            FileName::Log(_)
            | FileName::Manifest(_)
            | FileName::Current
            | FileName::CurrentTemp
            | FileName::CheckpointTemp
            | FileName::Lock => {}
        }
    }

    Ok(match taken {
        Some(name) => MissingCurrent::Taken(name),
        None if unfinished => MissingCurrent::Unfinished,
        None => MissingCurrent::Free,
    })
}

/// Whether a WAL has been written to. A WAL that another process has just removed counts as unused.
fn is_used_wal(vfs: &dyn Vfs, path: &Path) -> Result<bool> {
    match vfs.open(path, Access::Read) {
        Ok(file) => Ok(!record::is_blank(&*file)?),
        Err(error) if error.is_not_found() => Ok(false),
        Err(error) => Err(error),
    }
}

/// Whether a WAL that the manifest does not list belongs to this store and can be removed: it was
/// dropped, or created and never used. WALs of other stores, or with unreadable headers, are left
/// alone.
pub(super) fn wal_is_left_over(vfs: &dyn Vfs, path: &Path, store: StoreId) -> Result<bool> {
    let file = vfs.open(path, Access::Read)?;
    match record::none_if_corrupt(record::read_header(&*file, FileKind::Wal))? {
        Some(header) if header.store == store => Ok(true),
        // A WAL with another store id may be left from an interrupted attempt to create this store.
        // It can be removed if it has no records.
        Some(_) => record::is_blank(&*file),
        None => Ok(has_partial_wal_header(&*file)? && record::is_blank(&*file)?),
    }
}

/// Whether a file with an incomplete header could be a WAL that was being created: it starts with
/// zeros, or with a prefix of the magic number.
fn has_partial_wal_header(file: &dyn File) -> Result<bool> {
    let magic = FileKind::Wal.magic();
    let mut start = [0; 8];
    let read = file.read_at(&mut start, 0)?;
    Ok(start == [0; 8] || start[..read] == magic[..read])
}

/// Loads and validates the store whose CURRENT points to manifest `number`. With a `plan`, the
/// memtable is correct only for the planned reads.
pub(crate) fn load(
    vfs: &dyn Vfs,
    dir: &Path,
    number: FileNumber,
    access: Access,
    plan: Option<&ReadPlan<'_>>,
) -> Result<LoadedStore> {
    let manifest = read_manifest(vfs, dir, number, access)?;
    load_state(vfs, dir, access, &manifest, plan).map_err(|error| match error {
        Error::Corruption(_) => detect_stale_manifest(vfs, dir, &manifest).unwrap_or(error),
        other => other,
    })
}

/// Returns a corruption error if the manifest has lost its last edits. Called when the files do not
/// match the manifest. WALs record how far the manifest was synced, so any WAL of the store can
/// prove the loss, even a WAL that this manifest does not list.
fn detect_stale_manifest(vfs: &dyn Vfs, dir: &Path, manifest: &LoadedManifest) -> Option<Error> {
    let mut marks = None;
    for name in vfs.list(dir).ok()? {
        let FileName::Log(_) = filename::parse(&name) else { continue };
        let Ok(file) = vfs.open(&dir.join(name), Access::Read) else { continue };
        let Ok(header) = record::read_header(&*file, FileKind::Wal) else { continue };
        if header.store == manifest.store.id
            && let Ok(scan) = record::scan_log(&*file, &header, None, &mut |_, _, _| Ok(()))
        {
            marks = marks.max(scan.manifest_promise);
        }
    }
    manifest.validate(marks).err()
}

/// Loads and validates the files that a manifest lists, and then validates the manifest's own tail.
fn load_state(
    vfs: &dyn Vfs,
    dir: &Path,
    access: Access,
    manifest: &LoadedManifest,
    plan: Option<&ReadPlan<'_>>,
) -> Result<LoadedStore> {
    let state = &manifest.state;
    let store = &manifest.store;
    let names = vfs.list(dir)?;
    check_tables_exist(dir, state, &names)?;

    // In a store from before keyspaces, a user key may look like a keyspace's prefix.
    let plan = if store.comparator == STORE_ORDER { plan } else { None };
    let mut replay = Replay::new(state.last_seqno, plan);
    let mut wals: Vec<OpenWal> = Vec::new();
    let mut gapless = true;
    for wal in state.logs.values() {
        let mut wal = open_wal(vfs, dir, store.id, wal.clone(), access, |file, header, end| {
            replay.wal(file, header, end, gapless)
        })?;
        wal.records_end = replay.records_end;
        // Once a WAL is incomplete, later WALs are not replayed (Rule 4 in docs/internals/durability.md).
        gapless = gapless && wal.facts.ending().is_complete();
        wals.push(wal);
    }

    // Decide whether the ends of the manifest and the WALs are torn tails or corruption.
    let marks = wals.iter().filter_map(|wal| wal.facts.scan.manifest_promise).max();
    let manifest_tail = manifest.validate(marks)?;
    let facts: Vec<WalFacts> = wals.iter().map(|wal| wal.facts.clone()).collect();
    let verdict = validate::validate_wals(&facts, state.wal_synced)?;
    check_unlisted_wals(vfs, dir, store.id, state, &names)?;

    let Replay { last_seqno, bytes: replayed_bytes, last_time_mark_ms, .. } = replay;
    let (memtable, memtable_writer, cutoffs) = replay.finish();
    Ok(LoadedStore {
        store: store.clone(),
        state: state.clone(),
        undo_hint: manifest.undo_hint.clone(),
        manifest_header: manifest.header,
        manifest_file: Arc::clone(&manifest.file),
        manifest_end: manifest.scan.valid_end,
        manifest_promised: validate::manifest_promised(
            manifest.header.number,
            &manifest.scan,
            marks,
        ),
        manifest_tail,
        wals,
        verdict,
        memtable,
        memtable_writer,
        cutoffs,
        last_seqno,
        replayed_bytes,
        last_time_mark_ms,
        names,
        fingerprints: Vec::new(),
        published: Vec::new(),
    })
}

/// A manifest that was read up to the first bad frame, and the state that results from its edits.
struct LoadedManifest {
    path: PathBuf,
    file: Arc<dyn File>,
    header: Header,
    scan: LogScan,
    state: State,
    undo_hint: UndoHint,
    store: StoreInfo,
}

impl LoadedManifest {
    fn validate(&self, marks: Option<(FileNumber, u64)>) -> Result<Option<DroppedTail>> {
        validate::validate_manifest(&self.path, self.header.number, &self.scan, marks)
    }
}

/// Opens a file that another file refers to. `by` names the referring file. A missing file is
/// reported as corruption.
fn open_referenced(vfs: &dyn Vfs, path: &Path, access: Access, by: &str) -> Result<Arc<dyn File>> {
    vfs.open(path, access).map_err(|error| {
        if error.is_not_found() {
            Error::corruption(path, None, format!("it is missing, but {by} references it"))
        } else {
            error
        }
    })
}

fn read_manifest(
    vfs: &dyn Vfs,
    dir: &Path,
    number: FileNumber,
    access: Access,
) -> Result<LoadedManifest> {
    let path = dir.join(filename::manifest(number));
    let file = open_referenced(vfs, &path, access, "CURRENT")?;
    let header = record::read_header(&*file, FileKind::Manifest).map_err(foreign_as_corruption)?;
    if header.number != number {
        let detail = format!("its header identifies it as manifest {}", header.number);
        return Err(Error::corruption(path, 0, detail));
    }

    let mut state = State::default();
    let mut undo_hint = UndoHint::default();
    let scan = record::scan_log(&*file, &header, None, &mut |offset, kind, payload| {
        let reason = apply_edit(&mut state, kind, payload)
            .map_err(|reason| Error::corruption(&path, offset, reason))?;
        let has_hint = matches!(reason, Reason::Flush | Reason::Compaction | Reason::Rollover);
        if has_hint && access == Access::ReadWrite {
            undo_hint = UndoHint::decode(payload).unwrap_or_default();
        }
        Ok(())
    })?;

    // First check that the manifest reaches the synced offset recorded in its own frames. A
    // truncated manifest would list the wrong SSTables and WALs.
    validate::validate_manifest(&path, number, &scan, None)?;
    let store = check_store(&path, &header, &state)?;
    Ok(LoadedManifest { path, file, header, scan, state, undo_hint, store })
}

fn apply_edit(state: &mut State, kind: FrameKind, payload: &[u8]) -> Result<Reason, String> {
    if kind != FrameKind::Edit {
        return Err(format!("unexpected frame of kind {kind} in a manifest"));
    }
    let edit = Edit::decode(payload)?;
    for (_, table) in &edit.tables_added {
        table.check()?;
    }
    state.apply(&edit)?;
    Ok(edit.reason)
}

/// Turns `NotOurs` into corruption: a file with the expected name but a foreign format is corrupt.
fn foreign_as_corruption(error: Error) -> Error {
    match error {
        Error::NotOurs { path, detail, .. } => Error::corruption(path, 0, detail),
        other => other,
    }
}

fn check_store(path: &Path, header: &Header, state: &State) -> Result<StoreInfo> {
    let Some(store) = state.store.clone() else {
        return Err(Error::corruption(path, FIRST_FRAME, "no manifest edit records the store id"));
    };
    if store.id != header.store {
        let detail = format!(
            "its header has store id {}, but its edits have store id {}",
            header.store, store.id
        );
        return Err(Error::corruption(path, 0, detail));
    }
    if ![COMPARATOR, STORE_ORDER].contains(&store.comparator.as_str()) {
        let what = format!("comparator {:?}", store.comparator);
        return Err(Error::Unsupported { path: path.to_owned(), what });
    }
    Ok(store)
}

fn check_tables_exist(dir: &Path, state: &State, names: &[String]) -> Result<()> {
    for (level, table) in state.tables() {
        let name = filename::table(table.number);
        if names.binary_search(&name).is_err() {
            let detail = format!("it is missing, but the manifest lists it in {level}");
            return Err(Error::corruption(dir.join(name), None, detail));
        }
    }
    Ok(())
}

fn open_wal(
    vfs: &dyn Vfs,
    dir: &Path,
    store: StoreId,
    wal: crate::format::state::LogState,
    access: Access,
    scan: impl FnOnce(&dyn File, &Header, Option<u64>) -> Result<LogScan>,
) -> Result<OpenWal> {
    let meta = wal.meta;
    let path = dir.join(filename::log(meta.number));
    let file = open_referenced(vfs, &path, access, "the manifest")?;

    let size = file.size()?;
    // Rule 3 in docs/internals/durability.md: a WAL is at least as large as the manifest records.
    if let Some(detail) = identity::too_short(size, meta.size) {
        return Err(Error::corruption(path, size, detail));
    }

    let header = record::read_header(&*file, FileKind::Wal).map_err(foreign_as_corruption)?;
    // Rule 3 in docs/internals/durability.md: this file is the WAL that the manifest refers to.
    let other = identity::header_mismatch(&header, Some(store), Some(meta.id), Some(meta.number));
    if let Some(detail) = other {
        return Err(Error::corruption(path, 0, detail));
    }

    let scan = scan(&*file, &header, wal.end)?;
    let facts = WalFacts { path, number: meta.number, recorded_end: wal.end, scan };
    Ok(OpenWal { meta, file, facts, records_end: 0 })
}

/// Fails if a WAL of this store contains a frame although no edit ever added or dropped it. In that
/// case the manifest is not the store's latest.
fn check_unlisted_wals(
    vfs: &dyn Vfs,
    dir: &Path,
    store: StoreId,
    state: &State,
    names: &[String],
) -> Result<()> {
    for name in names {
        let FileName::Log(number) = filename::parse(name) else { continue };
        if number <= state.wals_dropped_upto || state.logs.contains_key(&number) {
            continue;
        }
        let path = dir.join(name);
        // An active writer may have created and dropped this WAL since the manifest was read.
        let Some(file) = open_if_exists(vfs, &path)? else { continue };
        if let Some(header) = record::none_if_corrupt(record::read_header(&*file, FileKind::Wal))?
            && header.store == store
            && record::has_frame(&*file, header.id)?
        {
            let detail = "it holds records of this store, but the manifest does not list it";
            return Err(Error::corruption(path, FIRST_FRAME, detail));
        }
    }
    Ok(())
}

impl Recovery {
    pub(super) fn created() -> Recovery {
        Recovery { created: true, clean: true, logs: 1, ..Recovery::default() }
    }

    pub(super) fn of(loaded: &LoadedStore, clean: bool) -> Recovery {
        Recovery {
            created: false,
            clean,
            last_seqno: loaded.last_seqno,
            logs: loaded.wals.len() as u64,
            replayed_bytes: loaded.replayed_bytes,
            dropped: loaded.dropped(),
            network: None,
        }
    }
}
