//! Removes the SSTables that a compaction has replaced.
//!
//! An obsolete SSTable is renamed as soon as the edit that drops it is durable. Older SSTables are
//! renamed before newer ones, so a repair without the manifest never finds deleted data without its
//! tombstone. The file is removed when its last reader is gone.

use std::path::Path;
use std::sync::Arc;

use super::table_cache::{TableCache, TableFile};
use crate::format::filename;
use crate::format::table::TableMeta;
use crate::vfs::Vfs;

impl TableCache {
    /// Renames the SSTables that an edit has removed. `tables` must be sorted newest first. After a
    /// failure, the remaining SSTables keep their names, and the next open removes them.
    pub(crate) fn retire(&self, tables: &[Arc<TableFile>]) {
        let metas: Vec<&TableMeta> = tables.iter().rev().map(|table| &*table.meta).collect();
        let renamed = rename_obsolete(&*self.vfs, &self.dir, &metas);
        for table in tables.iter().rev().take(renamed) {
            table.mark_obsolete();
        }
    }

    /// Removes the files of obsolete SSTables. If that fails for a file, the next open removes it.
    pub(crate) fn collect_garbage(&self) {
        let garbage = std::mem::take(&mut *self.garbage.lock());
        for number in garbage {
            let _ = self.vfs.remove(&self.dir.join(filename::table_obsolete(number)));
        }
    }
}

/// Gives SSTables that are no longer live their obsolete file names. `tables` must be sorted oldest
/// first. Stops at the first failure, and returns the number renamed.
pub(crate) fn rename_obsolete(vfs: &dyn Vfs, dir: &Path, tables: &[&TableMeta]) -> usize {
    // The SSTables whose rename is not yet durable. If the next SSTable has tombstones for their
    // keys, the directory is synced before it is renamed. Otherwise a power loss could restore the
    // data without its tombstones.
    let mut unsynced: Vec<&TableMeta> = Vec::new();
    // Rule 14: a tombstone is removed only after the data that it deletes.
    for (index, table) in tables.iter().enumerate() {
        // An expired value hides the older versions of its key, as a tombstone does.
        let may_delete = table.tombstones > 0 || table.has_ttls();
        let deletes_from = |older: &&TableMeta| may_delete && older.overlaps(table);
        if unsynced.iter().any(deletes_from) {
            if vfs.sync_dir(dir).is_err() {
                return index;
            }
            unsynced.clear();
        }

        let path = dir.join(filename::table(table.number));
        let obsolete_path = dir.join(filename::table_obsolete(table.number));
        if vfs.rename(&path, &obsolete_path).is_err() {
            return index;
        }
        unsynced.push(table);
    }
    tables.len()
}
