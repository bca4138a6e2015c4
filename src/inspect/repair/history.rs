//! Collects the facts that individual edits prove when the manifest's state is unreliable.
//!
//! File numbers are never reused, so an edit's statement about a file holds even if neighbouring
//! edits are missing. The exception is a manifest's last edit: its fsync may have failed, and then
//! the next manifest continued without it. So that edit is trusted only for the end offsets of
//! WALs.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use crate::error::{Error, Result};
use crate::format::edit::{Counters, Edit};
use crate::format::filename;
use crate::format::header::FileKind;
use crate::inspect::frames::FileExpectation;
use crate::inspect::live_files::{WalEvidence, manifest_numbers};
use crate::inspect::manifest::{ManifestItem, read_manifest};
use crate::record;
use crate::types::{FileNumber, SeqNo, StoreId};
use crate::vfs::{Access, Vfs};

/// The facts about a store that individual edits prove.
#[derive(Debug, Default)]
pub(super) struct EditHistory {
    pub(super) store: Option<StoreId>,
    /// Tables that existed after the last readable edit.
    pub(super) alive: BTreeSet<FileNumber>,
    pub(super) removed: BTreeSet<FileNumber>,
    /// Whether some SSTable is removed by a readable edit, although no readable edit added it. The
    /// edit that added the SSTable must then be lost, and that edit may have removed other
    /// SSTables.
    pub(super) has_lost_compaction: bool,
    /// All operations up to this sequence number are in SSTables.
    pub(super) last_seqno: SeqNo,
    /// WALs up to this number are not needed, unless they are in `wals_kept`.
    pub(super) wals_dropped_upto: FileNumber,
    logs_dropped: BTreeSet<FileNumber>,
    /// The WALs that were live after the last readable edit. An empty WAL can be dropped before an
    /// older one, and the next manifest's first edit then lists a live WAL below its `wals_dropped_upto`.
    wals_kept: BTreeSet<FileNumber>,
    /// The end offsets of WALs, as determined by recovery.
    pub(super) wal_ends: BTreeMap<FileNumber, u64>,
    pub(super) counters: Counters,
}

impl EditHistory {
    /// Reads the manifests in `dir` that belong to the store. The store is identified by the newest
    /// manifest or, if no WAL has that manifest's store id, by the newest WAL.
    pub(super) fn read(
        vfs: &dyn Vfs,
        dir: &Path,
        names: &[String],
        wals: &[WalEvidence],
    ) -> Result<EditHistory> {
        let mut history = EditHistory::default();
        let numbers = manifest_numbers(names).into_iter();
        let paths: Vec<PathBuf> = numbers.map(|it| dir.join(filename::manifest(it))).collect();
        history.store = paths.iter().rev().find_map(|path| {
            let file = vfs.open(path, Access::Read).ok()?;
            record::read_header(&*file, FileKind::Manifest).ok().map(|header| header.store)
        });
        if let Some(wal) = wals.last()
            && wals.iter().all(|wal| Some(wal.store) != history.store)
        {
            history.store = Some(wal.store);
        }
        for path in &paths {
            history.manifest(vfs, path)?;
        }
        Ok(history)
    }

    /// Whether all operations in this WAL have been flushed.
    pub(super) fn is_dropped(&self, wal: FileNumber) -> bool {
        wal <= self.wals_dropped_upto && !self.wals_kept.contains(&wal)
            || self.logs_dropped.contains(&wal)
    }

    fn manifest(&mut self, vfs: &dyn Vfs, path: &Path) -> Result<()> {
        let file = vfs.open(path, Access::Read)?;
        let mut edits = Vec::new();
        let mut is_from_other_store = false;
        let read = read_manifest(&*file, &FileExpectation::default(), &mut |item| {
            match item {
                ManifestItem::Header(header) => {
                    let store = header.header.map(|header| header.store);
                    is_from_other_store =
                        store.is_some() && self.store.is_some() && store != self.store;
                }
                ManifestItem::Frame(edit) => edits.extend(edit.edit),
                _ => {}
            }
            Ok::<(), Error>(())
        });

        match read {
            Ok(_) if !is_from_other_store => {
                self.wal_ends.extend(edits.iter().flat_map(|edit| edit.wals_ended.iter().copied()));
                if edits.len() > 1 {
                    edits.pop();
                }
                for edit in &edits {
                    self.edit(edit);
                }
            }
            Ok(_) | Err(Error::NotOurs { .. } | Error::Corruption(_)) => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }

    fn edit(&mut self, edit: &Edit) {
        let added = edit.tables_added.iter().map(|(_, table)| table.number);
        if edit.store.is_some() {
            self.store = self.store.or(edit.store.as_ref().map(|store| store.id));
            self.alive.clear();
            self.wals_kept.clear();
        }

        for (_, number) in &edit.tables_removed {
            let was_alive = self.alive.remove(number);
            if !was_alive && !self.removed.contains(number) {
                self.has_lost_compaction = true;
            }
            self.removed.insert(*number);
        }
        for number in added {
            self.alive.insert(number);
            self.removed.remove(&number);
        }

        self.last_seqno = self.last_seqno.max(edit.last_seqno.unwrap_or_default());
        self.logs_dropped.extend(&edit.logs_dropped);
        let upto = edit.wals_dropped_upto.unwrap_or_default();
        self.wals_dropped_upto = self.wals_dropped_upto.max(upto);
        self.wals_kept.retain(|wal| *wal > upto);
        self.wals_kept.extend(edit.logs_added.iter().map(|wal| wal.number));
        self.counters = edit.counters.unwrap_or(self.counters);
    }
}
