//! Keeps a part of the disk free for deletes, because a delete must write before it frees space.
//!
//! Below that threshold, the disk is *nearly full*. The server then refuses other writes, and frees the
//! store's garbage. It leaves the history alone, and tells its clients what that holds.

use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use crate::Db;
use crate::runtime::Runtime as _;
use crate::server::state::ServerState;
use crate::text::history;

/// The threshold on a large disk, in bytes.
const THRESHOLD_MAX: u64 = 256 << 20;

/// The disk space that a flush needs besides the size of the memtables, in bytes.
const FLUSH_MARGIN: u64 = 1 << 20;

/// After measuring the history, the server pauses for this many times the time that it took.
const MEASURING_PAUSE_SHARE: u64 = 10;

const REFUSAL: &str = "MISCONF the disk is nearly full; only reads and deletes are allowed";

/// The description of the history for the clients of a nearly full disk.
#[derive(Debug, Default)]
pub(crate) struct HistoryNote {
    text: Mutex<Option<String>>,
    /// The monotonic time of the next measurement, or `u64::MAX` while one runs.
    due_us: AtomicU64,
}

impl HistoryNote {
    /// Returns the error for a write.
    pub(crate) fn refusal(&self) -> String {
        match &*self.text.lock() {
            Some(text) => format!("{REFUSAL}; {text}"),
            None => REFUSAL.to_owned(),
        }
    }

    /// Returns whether a measurement is due. The caller must then run [`HistoryNote::measure`].
    pub(crate) fn claim(&self, server: &ServerState) -> bool {
        let now_us = server.runtime.monotonic_us();
        let claim = |due_us| (due_us <= now_us).then_some(u64::MAX);
        self.due_us.try_update(Ordering::AcqRel, Ordering::Acquire, claim).is_ok()
    }

    /// Measures the history, which reads from the disk.
    pub(crate) fn measure(&self, server: &ServerState) {
        let began_us = server.runtime.monotonic_us();
        let text = history::describe_space(&server.db);
        *self.text.lock() = text;

        let now_us = server.runtime.monotonic_us();
        self.due_us.store(now_us + MEASURING_PAUSE_SHARE * (now_us - began_us), Ordering::Release);
    }
}

/// Returns the free bytes below which a server refuses writes, on a disk of this capacity.
pub(crate) fn free_space_threshold(capacity: u64) -> u64 {
    THRESHOLD_MAX.min(capacity / 4)
}

/// Tells the store the threshold for the current capacity of its disk.
pub(crate) fn keep_threshold_free(db: &Db) {
    db.keep_free(db.disk_space().map_or(0, |(_, capacity)| free_space_threshold(capacity)));
}

impl ServerState {
    /// Updates `is_disk_full`.
    pub(crate) fn check_disk_space(&self) {
        keep_threshold_free(&self.db);
        let is_full = self.db.is_disk_nearly_full();
        match (self.is_disk_full.swap(is_full, Ordering::AcqRel), is_full) {
            (false, true) => {
                tracing::error!("the disk is nearly full: keys can only be read and deleted");
                // A flush frees the WAL, which may hold mostly overwritten values. It needs room for
                // a new WAL and an SSTable first.
                let needed = self.db.stats().memtable_bytes + FLUSH_MARGIN;
                if self.db.disk_space().is_some_and(|(free, _)| free >= needed) {
                    self.wants_flush.store(true, Ordering::Release);
                }
            }
            (true, false) => {
                tracing::info!("the disk has enough free space again");
                self.history_note.text.lock().take();
            }
            _ => {}
        }
    }
}
