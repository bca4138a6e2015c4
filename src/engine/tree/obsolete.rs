//! Removing obsolete files: tables that a merge has replaced, and logs that were flushed.
//!
//! An obsolete table is renamed as soon as the edit that drops it is durable, older tables before newer
//! ones: so a repair without the manifest never finds deleted data without the tombstone that hides it. The
//! file is removed when nobody reads it any more.

use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;

use super::tables::{TableFile, TableSpace};
use crate::format::names;
use crate::format::table::TableMeta;
use crate::runtime::Step;
use crate::vfs::{File, Vfs};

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

/// How much of a removed log is freed at a time, and the pause after that for other I/O.
const PIECE_SIZE: u64 = 1 << 20;
const PIECE_WAIT_US: u64 = 2000;

/// How often that may fail, because the log is still being read, before the log is freed all at once.
const TRIES_MAX: u32 = 100;

/// Maximum number of removed logs that still take space; beyond that, the oldest is freed all at once.
const REMOVED_LOGS_MAX: usize = 4;

/// Removed logs that still take space, each with the number of failures left until it is freed all at once.
#[derive(Debug, Default)]
pub(crate) struct RemovedLogs(Mutex<Vec<(Arc<dyn File>, u32)>>);

impl RemovedLogs {
    /// Removes a log. If that fails, the next open removes it.
    pub(crate) fn remove(&self, vfs: &dyn Vfs, path: &Path) {
        // Closing the last handle blocks until all of it is freed, and that could hit a writer.
        if let Ok(Some(file)) = vfs.remove_open(path) {
            let mut logs = self.0.lock();
            logs.push((file, TRIES_MAX));
            let whole = (logs.len() > REMOVED_LOGS_MAX).then(|| logs.remove(0));
            drop(logs);
            drop(whole);
        }
    }

    /// Frees one piece of a removed log.
    pub(crate) fn shrink(&self) -> Step {
        let mut logs = self.0.lock();
        let Some((file, tries)) = logs.last_mut() else { return Step::Idle };
        let left = file.shrink_removed(PIECE_SIZE);
        *tries -= u32::from(left.is_err());
        if matches!(left, Ok(0)) || *tries == 0 {
            let done = logs.pop();
            drop(logs);
            drop(done);
        }
        Step::After(PIECE_WAIT_US)
    }
}
