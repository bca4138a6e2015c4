//! Checks the manifest against the directory. Each live file must have the size and identity that
//! the manifest recorded, and unreferenced files are reported.
//!
//! Only headers and footers are read. A crash can leave files that no edit references: SSTables of
//! an unfinished job, a WAL that was never recorded, or a manifest that CURRENT never pointed to.
//! Their numbers may be above the manifest's next file number, because a number is allocated before
//! the edit that records it. The engine skips such numbers, so these files are only notices. But it
//! is corruption if the manifest *references* a file whose number it considers unused.
//!
//! A writer may be active, so each suspicious file is checked again against a freshly read
//! manifest. If the file is gone or referenced by then, it is not reported.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use super::finding::{Code, Finding};
use super::frames::{FileExpectation, of_kind};
use super::inventory::StoreView;
use super::live_files::{self, number_of};
use super::manifest::read_totals;
use super::rewind::UNDO_PREFIX;
use crate::error::{Error, Result};
use crate::format::filename::{
    CLUSTER_INCOMING, CLUSTER_LOG, FileName, RESERVE, SETTINGS, SETTINGS_TEMP, is_table_kept,
};
use crate::format::header::{FileKind, HEADER_SIZE};
use crate::format::identity;
use crate::format::state::State;
use crate::record::{self, none_if_corrupt};
use crate::types::{FileId, FileNumber, StoreId};
use crate::vfs::{File, Vfs, open_if_exists};
use crate::{Settings, table};

/// Checks the manifest against the directory, and checks the saved settings.
///
/// # Errors
/// [`crate::Error::Io`]. Corruption is returned as a finding.
pub fn check_directory(vfs: &dyn Vfs, view: &StoreView) -> Result<Vec<Finding>> {
    let mut findings = check_named(view)?;
    findings.extend(check_settings(vfs, view)?);
    let is_corrupt = view.findings.iter().chain(&findings).any(Finding::is_corruption);
    findings.extend(check_unnamed(vfs, view, is_corrupt)?);
    Ok(findings)
}

/// Checks the saved settings, if the store has any.
pub(super) fn check_settings(vfs: &dyn Vfs, view: &StoreView) -> Result<Option<Finding>> {
    if !view.has_settings() {
        return Ok(None);
    }
    match Settings::read(vfs, &view.dir) {
        Ok(_) => Ok(None),
        Err(Error::Corruption(corruption)) => {
            Ok(Some(Finding::new(Code::SettingsCorrupt, corruption.path, corruption.detail)))
        }
        Err(error) => Err(error),
    }
}

/// Checks the size, identity and number of each live file. Missing files are in
/// [`StoreView::findings`].
pub(super) fn check_named(view: &StoreView) -> Result<Vec<Finding>> {
    let mut findings = Vec::new();
    let Some(state) = &view.state else { return Ok(findings) };
    let store = state.store.as_ref().map(|store| store.id);

    if let Some(manifest) = &view.manifest {
        findings.extend(check_header(&**manifest, FileKind::Manifest, None, store)?);
    }

    for wal in &view.wals {
        findings.extend(check_header(&*wal.file, FileKind::Wal, wal.expect.id, store)?);
        findings.extend(check_number_allocated(state, &*wal.file));
        let size = wal.file.size()?;
        if let Some(what) = identity::too_short(size, wal.expect.size) {
            findings.push(Finding::new(Code::WalCut, wal.file.path(), what).at(size, 0));
        }
    }

    for table in &view.tables {
        findings.extend(check_number_allocated(state, &*table.file));
        let wrong_size = table.check_size()?;
        let footer = none_if_corrupt(table::read_footer(&*table.file))?;
        if let Some(wrong_size) = wrong_size {
            findings.push(wrong_size);
        } else if let Some((footer, _)) = footer {
            findings.extend(table.check_id(&footer));
        }
    }
    Ok(findings)
}

/// Checks that a live file's number is below the manifest's next file number.
fn check_number_allocated(state: &State, file: &dyn File) -> Option<Finding> {
    let what = format!(
        "the manifest references this file, but its next unused file number is {}",
        state.next_file
    );
    let is_unused = number_of(file.path()) >= state.next_file;
    is_unused.then(|| Finding::new(Code::FileNumberReused, file.path(), what))
}

/// Checks the header of a WAL or manifest. An unreadable header is skipped here, because the file's
/// own check reports it.
fn check_header(
    file: &dyn File,
    kind: FileKind,
    id: Option<FileId>,
    store: Option<StoreId>,
) -> Result<Option<Finding>> {
    let Some(header) = none_if_corrupt(record::read_header(file, kind))? else { return Ok(None) };
    let code = of_kind(kind, Code::WalStranger, Code::ManifestStranger);
    let what = identity::header_mismatch(&header, store, id, Some(number_of(file.path())));
    Ok(what.map(|what| Finding::new(code, file.path(), what).at(0, HEADER_SIZE as u64)))
}

/// Checks the files that the manifest does not reference: leftovers of interrupted jobs, older
/// manifests, and non-BeachDB files.
///
/// Without a reliable manifest, only non-BeachDB files and temporary files are reported.
pub(super) fn check_unnamed(
    vfs: &dyn Vfs,
    view: &StoreView,
    is_corrupt: bool,
) -> Result<Vec<Finding>> {
    // A writer may refuse to open a corrupt store.
    let fate = if is_corrupt {
        "keep it until the store is repaired"
    } else {
        "the next writer that opens the store removes it"
    };
    let leftover_reason = format!("a crash can leave this behind; {fate}");
    let mut findings: Vec<Finding> = Vec::new();
    for (name, path) in view.others() {
        let leftover = match name {
            FileName::Current | FileName::Lock | FileName::OldWal(_) => continue,
            FileName::TableAside(_) if is_table_kept(&path) => continue,
            FileName::Table(_) | FileName::Log(_) | FileName::Manifest(_) => {
                findings.extend(check_unreferenced_file(vfs, view, name, path, fate)?);
                continue;
            }
            FileName::Other if path.ends_with(RESERVE) || path.ends_with(SETTINGS) => continue,
            FileName::Other if path.ends_with(SETTINGS_TEMP) => {
                "a temporary SETTINGS that was never renamed"
            }
            // The Raft log of a server in a cluster.
            FileName::Other if path.file_name().is_some_and(|it| it == CLUSTER_LOG) => continue,
            FileName::Other if path.file_name().is_some_and(|it| it == CLUSTER_INCOMING) => {
                "an unfinished transfer of a store from another server"
            }
            FileName::Other if is_undo_file(&path) => {
                let what = "this is the undo file of an unfinished `rewind --apply`";
                let why = "it may have the only copy of some values, so repeat that command";
                findings.push(Finding::new(Code::UnknownFile, path, what).because(why));
                continue;
            }
            FileName::Other => {
                let what = "this is not a BeachDB file name";
                let why = "BeachDB never reads or removes it";
                findings.push(Finding::new(Code::UnknownFile, path, what).because(why));
                continue;
            }
            FileName::CheckpointTemp => "the marker file of an unfinished checkpoint",
            FileName::CurrentTemp => "a temporary CURRENT that was never renamed",
            FileName::TableAside(_) => {
                "an SSTable that is unfinished, or is obsolete but still being read"
            }
        };
        findings.push(Finding::new(Code::Leftover, path, leftover).because(&leftover_reason));
    }

    if findings.is_empty() { Ok(findings) } else { recheck(vfs, view, findings) }
}

/// Checks an SSTable, WAL or manifest that the current manifest does not reference.
fn check_unreferenced_file(
    vfs: &dyn Vfs,
    view: &StoreView,
    name: FileName,
    path: PathBuf,
    fate: &str,
) -> Result<Option<Finding>> {
    let Some(state) = &view.state else { return Ok(None) };
    let current = view.manifest_number();
    // An older manifest is not an orphan: it is kept for the history tools.
    let is_history = matches!(name, FileName::Manifest(number)
        if current.is_some_and(|current| number < current) && state.lineage.is_some());
    let kind = match name {
        FileName::Log(_) => Some(FileKind::Wal),
        _ => is_history.then_some(FileKind::Manifest),
    };

    let Some(file) = open_if_exists(vfs, &path)? else { return Ok(None) };
    let own = state.store.as_ref().map(|store| store.id);
    if let Some(kind) = kind
        && let Some(owner) = other_owner(&*file, kind, own)?
    {
        if is_history && is_unused_manifest(&*file)? {
            let what = "the manifest of an interrupted creation";
            let why = "it describes no data, so you can remove it";
            return Ok(Some(Finding::new(Code::Leftover, path, what).because(why)));
        }
        let what = format!("it belongs to store {owner}, and the manifest does not reference it");
        let why = "a crash cannot explain this, so the file was copied or moved here";
        return Ok(Some(Finding::new(Code::FileOfAnotherStore, path, what).because(why)));
    }
    Ok((!is_history).then(|| orphan(path, name, state, current, fate)))
}

/// Whether a manifest records nothing but the creation of an empty store.
fn is_unused_manifest(file: &dyn File) -> Result<bool> {
    let (totals, _) = read_totals(file, &FileExpectation::default())?;
    Ok(live_files::is_first_manifest(file)? && totals.edits == 1 && totals.state.tree.count() == 0)
}

fn orphan(
    path: PathBuf,
    name: FileName,
    state: &State,
    current: Option<FileNumber>,
    fate: &str,
) -> Finding {
    let number = name.number().unwrap_or_default();
    let (what, why) = match name {
        FileName::Manifest(_) if current.is_some_and(|current| number > current) => (
            "a manifest that CURRENT never pointed to",
            "a crash during a manifest rollover can leave this behind",
        ),
        FileName::Log(_) if number <= state.wals_dropped_upto => {
            ("an obsolete WAL", "all its data is in SSTables")
        }
        _ if number >= state.next_file => (
            "no manifest edit references it, and its file number is not yet recorded as used",
            "a job was interrupted, or is still writing it",
        ),
        _ => (
            "the manifest no longer references it, or never did",
            "it was replaced, or a job was interrupted or is still writing it",
        ),
    };
    let why = format!("{why}; {fate}");
    Finding::new(Code::Orphan, path, what).because(why)
}

/// Returns the id of the other store that this WAL or manifest belongs to, if the file has frames.
/// A file without frames may be left from an interrupted attempt to create this store, which used a
/// different store id.
///
/// This check does not apply to SSTables: an SSTable hard-linked by a checkpoint keeps the id of
/// its original store.
fn other_owner(file: &dyn File, kind: FileKind, own: Option<StoreId>) -> Result<Option<StoreId>> {
    let header = none_if_corrupt(record::read_header(file, kind))?;
    let Some(header) = header.filter(|header| own.is_some_and(|own| own != header.store)) else {
        return Ok(None);
    };
    record::read_first_frame(file, header.id, |_, _| Some(header.store))
}

/// Keeps the findings whose files still exist and are still unreferenced.
fn recheck(vfs: &dyn Vfs, view: &StoreView, findings: Vec<Finding>) -> Result<Vec<Finding>> {
    let Some(again) = none_if_corrupt(live_files::live(vfs, &view.dir))? else {
        return Ok(findings);
    };
    let names: BTreeSet<String> = vfs.list(&view.dir)?.into_iter().collect();
    let stays = |finding: &Finding| {
        let name = finding.path.file_name().and_then(|name| name.to_str());
        let exists = name.is_none_or(|name| names.contains(name));
        exists && !(again.state.is_some() && again.contains(&finding.path))
    };
    Ok(findings.into_iter().filter(stays).collect())
}

fn is_undo_file(path: &Path) -> bool {
    path.file_name().is_some_and(|name| name.to_string_lossy().starts_with(UNDO_PREFIX))
}
