//! Crate-private methods with which the programs measure and erase a store's history.

use std::sync::atomic::Ordering;

use super::Db;
use crate::engine::tree::retained_wals;
use crate::error::Result;

/// The disk space of a store's history.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HistorySpace {
    /// An estimate of the bytes that only the undo of range deletes keeps.
    pub(crate) undo_size: u64,
    /// The milliseconds until the last undo ends, if a delete can be undone.
    pub(crate) undo_left_ms: Option<u64>,
    /// The size of the retained WALs and ingests.
    pub(crate) retained_size: u64,
    /// Whether an erasure is expected to fit on the disk.
    pub(crate) can_erase: bool,
}

impl Db {
    /// Makes this handle's copies and manual compactions leave this many bytes free on the store's disk.
    pub(crate) fn keep_free(&self, size: u64) {
        self.reader.kept_free.store(size, Ordering::Relaxed);
    }

    /// Returns how many more bytes of writes the oldest undo survives, if a delete can be undone.
    pub(crate) fn undo_room(&self) -> Option<u64> {
        self.reader.undo_room()
    }

    pub(crate) fn retained_size(&self) -> u64 {
        retained_wals::total_size(&*self.reader.files.vfs, &self.reader.files.dir)
    }

    /// Measures the history, for which it reads a sample of each SSTable.
    pub(crate) fn history_space(&self) -> Result<HistorySpace> {
        let undo_size = self.reader.undo_size()?;
        let retained_size = self.retained_size();
        Ok(HistorySpace {
            undo_size,
            undo_left_ms: self.reader.undo_left_ms(),
            retained_size,
            can_erase: undo_size + retained_size > 0 && self.reader.has_room_for_erasure()?,
        })
    }

    /// Like [`Db::erase_history`]. Returns the reason if the store's directory still has erased data.
    pub(crate) fn erase_history_and_check(&self) -> Result<Option<String>> {
        let writer = self.writer_after_queue()?;
        writer.find_unerased_data(&writer.erase_history()?)
    }
}

#[cfg(test)]
mod tests;
