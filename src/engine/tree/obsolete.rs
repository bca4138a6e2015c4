//! Removes the SSTables that a compaction has replaced.
//!
//! An obsolete SSTable is renamed as soon as the edit that drops it is durable. Older SSTables are
//! renamed before newer ones, so a repair without the manifest never finds deleted data without its
//! tombstone. The file is removed when its last reader is gone.

use std::path::Path;
use std::sync::Arc;

use super::table_cache::{TableCache, TableFile};
use crate::format::filename;
use crate::format::range_tombstone::RangeTombstone;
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
        let deletes_from = |older: &&TableMeta| {
            let mut ranges = table.ranges.tombstones.iter();
            (may_delete && older.overlaps(table))
                || ranges.any(|it| it.touches(&older.smallest.user, &older.largest.user))
        };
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

/// Returns a test for the SSTables that may still have their names when the input that holds a range
/// tombstone has lost its own. A repair would bring their deleted entries back, so the job's output
/// needs the tombstone if it reaches one of them. `inputs` must be sorted newest first.
pub(crate) fn outlasts_holder<'a>(
    inputs: &'a [Arc<TableFile>],
    tombstone: &RangeTombstone,
) -> impl Fn(&TableMeta) -> bool + use<'a> {
    let holder = inputs.iter().position(|file| holds(&file.meta, tombstone));
    let retired_first = holder.map_or(&[][..], |holder| &inputs[holder..]);

    move |table| {
        let Some((holder, older)) = retired_first.split_first() else { return true };
        // After a crash, the next open renames the inputs in the order of their newest entries.
        let goes_first = table.max_seqno < holder.meta.max_seqno
            && older.iter().any(|file| file.meta.number == table.number);
        table.number != holder.meta.number && !goes_first
    }
}

fn holds(table: &TableMeta, tombstone: &RangeTombstone) -> bool {
    let all = &table.ranges.tombstones;
    let first = all.partition_point(|other| other.from < tombstone.from);
    let mut with_this_start = all[first..].iter().take_while(|other| other.from == tombstone.from);
    with_this_start.any(|other| other.seqno == tombstone.seqno)
}
