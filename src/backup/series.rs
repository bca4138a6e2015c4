//! Distinguishes the backups of a store from those of an earlier store at the same path.
//!
//! The second line of each backup's `LOCK` file identifies the source store. If a store is lost and
//! a script creates an empty store in its place, the new backups must not rotate out the old
//! backups. The same applies if an older copy of the directory is restored.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use crate::format::filename::{self, FileName};
use crate::format::header::{FileKind, Header};
use crate::inspect::manifest::history::{HistoryEvent, ManifestHistory};
use crate::types::{SeqNo, StoreId};
use crate::vfs::os::OsVfs;
use crate::vfs::{Access, Vfs, read_all};
use crate::{Db, Error, Result, record};

/// The store that a backup was made from.
#[derive(Clone, Copy, Debug)]
pub(super) struct Source {
    store: StoreId,
    /// The number of rollbacks detected so far. The store was rolled back if its sequence number is
    /// lower than it was at the previous backup.
    rollbacks: u64,
    seqno: SeqNo,
    /// Whether the store began as a restored backup of an earlier store in the same directory.
    pub(super) is_restored: bool,
}

impl Source {
    /// Describes the current state of `db`, which is in `dir`, given the earlier backups, oldest first.
    pub(super) fn of(db: &Db, dir: &Path, earlier: &[PathBuf]) -> Source {
        let store = db.store_id();
        let seqno = db.snapshot().seqno();
        let mut sources = earlier.iter().rev().filter_map(|it| Source::read(it));
        let last = sources.find(|it| it.store == store);
        let rollbacks =
            last.map_or(0, |it| it.rollbacks.saturating_add(u64::from(it.seqno > seqno)));

        let is_other = |backup: &&PathBuf| Source::read(backup).is_some_and(|it| it.store != store);
        let others: Vec<_> = earlier.iter().filter(is_other).collect();
        let is_restored = rollbacks == 0
            && (last.is_some_and(|it| it.is_restored) || has_had_table_of(dir, &others));
        Source { store, rollbacks, seqno, is_restored }
    }

    /// Reads the source of a backup. Returns `None` if the backup does not record it.
    pub(super) fn read(backup: &Path) -> Option<Source> {
        let file = OsVfs.open(&backup.join(filename::LOCK), Access::Read).ok()?;
        let text = String::from_utf8(read_all(&*file, 1 << 10).ok()?).ok()?;
        let words: Vec<&str> = text.lines().nth(1)?.split(' ').collect();
        let ["source", store, rollbacks, seqno, ref marks @ ..] = words[..] else { return None };
        let store = StoreId(u64::from_str_radix(store, 16).ok()?);
        Some(Source {
            store,
            rollbacks: rollbacks.parse().ok()?,
            seqno: SeqNo(seqno.parse().ok()?),
            is_restored: marks.contains(&"restored"),
        })
    }

    /// Records this source in a backup, durably.
    pub(super) fn write(self, backup: &Path) -> Result<()> {
        let Source { store, rollbacks, seqno, is_restored } = self;
        let mark = if is_restored { " restored" } else { "" };
        let line = format!("source {:016x} {rollbacks} {}{mark}\n", store.0, seqno.0);
        let file = OsVfs.open(&backup.join(filename::LOCK), Access::ReadWrite)?;
        file.write_at(format!("{}\n{line}", crate::runtime::process_id()).as_bytes(), 0)?;
        file.sync()
    }

    /// Whether both sources are the same store, without a rollback between them.
    pub(super) fn is_same_store(self, other: Source) -> bool {
        self.store == other.store && self.rollbacks == other.rollbacks
    }

    /// Whether `backup` holds an earlier state of the store that `self` describes. `store` is that
    /// store's directory.
    pub(super) fn continues(self, backup: &Path, store: &Path) -> bool {
        if let Some(other) = Source::read(backup) {
            return self.is_same_store(other);
        }
        // The backup records no source. Accept it if it was made after the store was created, and
        // its sequence number is not above the store's.
        let Some(of_store) = oldest_manifest(store) else { return false };
        let Some(of_backup) = oldest_manifest(backup) else { return false };
        of_store.store == self.store
            && of_store.created_ms <= of_backup.created_ms
            && self.rollbacks == 0
            && Db::open_read_only(backup).is_ok_and(|it| it.snapshot().seqno() <= self.seqno)
    }
}

/// Returns the id of the store in `dir`.
pub(super) fn store_id_in(dir: &Path) -> Result<StoreId> {
    let read = || {
        let number = record::read_current(&OsVfs, dir)?.unwrap_or_default();
        let manifest = OsVfs.open(&dir.join(filename::manifest(number)), Access::Read)?;
        Ok(record::read_header(&*manifest, FileKind::Manifest)?.store)
    };
    // The writer may have replaced the manifest between the two reads.
    read().or_else(|_: Error| read())
}

/// Returns the newest backup of each store, newest first. `backups` is sorted oldest first.
pub(super) fn newest_of_each_store(backups: &[PathBuf]) -> Vec<PathBuf> {
    let mut seen = BTreeSet::new();
    let mut newest = Vec::new();
    for backup in backups.iter().rev() {
        let is_of_new_store = match Source::read(backup) {
            Some(source) => seen.insert((source.store.0, source.rollbacks)),
            None => newest.is_empty(),
        };
        if is_of_new_store {
            newest.push(backup.clone());
        }
    }
    newest
}

/// Whether the manifests of the store in `dir` list an SSTable of one of these backups. An SSTable's id
/// is random, and only a copy keeps it.
fn has_had_table_of(dir: &Path, backups: &[&PathBuf]) -> bool {
    let opened = backups.iter().filter_map(|backup| Db::open_read_only(backup).ok());
    let ids: BTreeSet<_> = opened.flat_map(|db| db.tables()).map(|(_, table)| table.id).collect();
    if ids.is_empty() {
        return false;
    }

    let mut is_found = false;
    let read = ManifestHistory::of_store(&OsVfs, dir).and_then(|history| {
        history.read::<Error>(&mut |event| {
            if let HistoryEvent::Edit(applied) = event {
                is_found |= applied.edit.tables_added.iter().any(|(_, it)| ids.contains(&it.id));
            }
            Ok(())
        })
    });
    read.is_ok() && is_found
}

fn oldest_manifest(dir: &Path) -> Option<Header> {
    let listed = OsVfs.list(dir).ok()?;
    let manifests =
        listed.iter().filter(|name| matches!(filename::parse(name), FileName::Manifest(_)));
    let oldest = manifests.min_by_key(|name| filename::parse(name))?;
    let file = OsVfs.open(&dir.join(oldest), Access::Read).ok()?;
    record::read_header(&*file, FileKind::Manifest).ok()
}
