//! Removing the tables that a merge has replaced.
//!
//! An obsolete table is renamed as soon as the edit that drops it is durable, older tables before newer
//! ones: so a repair without the manifest never finds deleted data without the tombstone that hides it. The
//! file is removed when nobody reads it any more.

use std::path::Path;
use std::sync::Arc;

use super::tables::{TableFile, TableSpace};
use crate::format::names;
use crate::format::table::TableMeta;
use crate::vfs::Vfs;

impl TableSpace {
    /// Renames tables that an edit has removed, given newest first. After a failure the others keep
    /// their names, and the next open removes them.
    pub(crate) fn retire(&self, tables: &[Arc<TableFile>]) {
        let metas: Vec<&TableMeta> = tables.iter().rev().map(|table| &*table.meta).collect();
        let aside = set_aside(&*self.vfs, &self.dir, &metas);
        tables.iter().rev().take(aside).for_each(|table| table.mark_obsolete());
    }

    /// Removes the files of obsolete tables. If one cannot be removed, the next open removes it.
    pub(crate) fn collect_garbage(&self) {
        let garbage = std::mem::take(&mut *self.garbage.lock());
        for number in garbage {
            let _ = self.vfs.remove(&self.dir.join(names::table_obsolete(number)));
        }
    }
}

/// Renames tables that no edit names, given oldest first, and stops at the first failure. Returns the
/// number renamed.
pub(crate) fn set_aside(vfs: &dyn Vfs, dir: &Path, tables: &[&TableMeta]) -> usize {
    // Tables whose old names a power loss may bring back: that must not happen without the newer table that deletes from them.
    let mut unsynced: Vec<&TableMeta> = Vec::new();
    // Rule 14: a tombstone goes after the data that it deletes.
    for (index, table) in tables.iter().enumerate() {
        let deletes_from = |older: &&TableMeta| table.tombstones > 0 && older.overlaps(table);
        if unsynced.iter().any(deletes_from) {
            if vfs.sync_dir(dir).is_err() {
                return index;
            }
            unsynced.clear();
        }
        let (name, aside) = (names::table(table.number), names::table_obsolete(table.number));
        if vfs.rename(&dir.join(name), &dir.join(aside)).is_err() {
            return index;
        }
        unsynced.push(table);
    }
    tables.len()
}
