//! Retained WALs: WALs whose writes have been flushed to SSTables.
//!
//! The latest are kept under names like `000006.wal.old`, as a history of recent writes. Ingests
//! bypass the WAL, so each ingested SSTable gets a hard link like `000007.ingest.old`, which
//! survives compaction.
//!
//! The store never depends on these files, so nothing here is synced and failures are ignored. A
//! file that could not be removed is removed at the next flush.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;

use super::files::FileManager;
use crate::error::{Error, Result};
use crate::format::filename::{self, FileName};
use crate::format::table::TableMeta;
use crate::runtime::Step;
use crate::types::FileNumber;
use crate::vfs::{self, Access, File, Vfs};

/// Maximum number of retained WALs, however small they are.
const COUNT_MAX: usize = 96;

/// Retained WALs use at most 1/N of the free disk space.
const FREE_SPACE_DIVISOR: u64 = 10;

/// The size of the chunks in which unused space at the end of a retained WAL is released.
const TRIM_SIZE: u64 = 64 << 10;

/// The disk space of a removed WAL is freed in chunks of this many bytes.
const CHUNK_SIZE: u64 = 1 << 20;
/// The pause after each freed chunk, in microseconds, which leaves time for other I/O.
const CHUNK_WAIT_US: u64 = 2000;

/// Freeing a chunk fails while the WAL is still being read. After this many failures, the WAL is
/// freed all at once.
const TRIES_MAX: u32 = 100;

/// Maximum number of removed WALs that still take space. Beyond that, the oldest is freed all at
/// once.
const REMOVED_LOGS_MAX: usize = 4;

/// The retained WALs of an open store.
#[derive(Debug)]
pub(crate) struct RetainedWals {
    size_max: u64,
    /// Held while a manifest edit drops WALs, and until those WALs have been renamed.
    pub(crate) rename_lock: Mutex<()>,
    /// Removed WALs that still take disk space, each with its number of remaining retries. When the
    /// retries run out, the WAL is freed all at once.
    removed: Mutex<Vec<(Arc<dyn File>, u32)>>,
}

impl RetainedWals {
    pub(crate) fn new(size_max: u64) -> RetainedWals {
        RetainedWals { size_max, rename_lock: Mutex::new(()), removed: Mutex::default() }
    }

    /// Retains `logs`, the WALs that an edit has just dropped, even if they exceed the size limit.
    /// Older retained WALs are kept as far as they fit into the limit, and the rest are removed.
    ///
    /// If the store `is_closing`, `logs` do not count towards that limit. Without the flush they
    /// would have stayed live, beside all the older WALs.
    pub(crate) fn keep(&self, files: &FileManager, logs: &[FileNumber], is_closing: bool) {
        let vfs = &*files.vfs;
        for log in logs {
            // If this fails, the next open retries it.
            match self.size_max {
                0 => self.remove(files, &files.log_path(*log)),
                _ => drop(vfs.rename(&files.log_path(*log), &files.path(filename::old_log(*log)))),
            }
        }
        let spare = vfs.space(&files.dir).map_or(u64::MAX, |(free, _)| free / FREE_SPACE_DIVISOR);
        let mut kept = 0;
        let mut counted = 0;
        let fits = |(index, path): &(usize, &PathBuf)| {
            let is_latest = *index < logs.len();
            // Do not trim the latest WALs, which are still open, or a WAL that will be removed
            // anyway.
            let size =
                size_of(vfs, path, !is_latest && counted < self.size_max).unwrap_or(u64::MAX);
            kept = size.saturating_add(kept);
            if !(is_latest && is_closing) {
                counted = size.saturating_add(counted);
            }
            (is_latest || counted <= self.size_max && *index < COUNT_MAX) && kept <= spare
        };
        let all = newest_first(vfs, &files.dir, is_old_log);
        let count = all.iter().enumerate().filter(|_| self.size_max > 0).take_while(fits).count();
        // Remove the oldest first, so that the remaining WALs have no gap.
        all[count..].iter().rev().for_each(|path| self.remove(files, path));
        // Also remove the retained ingest SSTables that are older than the newest removed WAL. A
        // change feed consumer reaches an ingest only by reading the WALs before it.
        self.trim_ingested(
            files,
            0,
            all.get(count).map(|path| number_of(path)).unwrap_or_default(),
        );
    }

    /// Retains the SSTables of an ingest by creating hard links to them.
    pub(crate) fn keep_ingested(&self, files: &FileManager, tables: &[TableMeta]) {
        for number in tables.iter().map(|table| table.number).filter(|_| self.size_max > 0) {
            let _ = files
                .vfs
                .link(&files.table_path(number), &files.path(filename::table_kept(number)));
        }
    }

    /// Removes the retained ingest SSTables whose file number is at most `gone`, and those that
    /// exceed the limits for retained WALs. `latest` is the number of newest SSTables that are
    /// exempt from the size and count limits.
    pub(crate) fn trim_ingested(&self, files: &FileManager, latest: usize, gone: FileNumber) {
        let (vfs, mut kept) = (&*files.vfs, 0);
        let all = newest_first(vfs, &files.dir, filename::is_table_kept);
        let spare =
            || vfs.space(&files.dir).map_or(u64::MAX, |(free, _)| free / FREE_SPACE_DIVISOR);
        let fits = |(index, path): &(usize, &PathBuf)| {
            kept = size_of(vfs, path, false).unwrap_or(u64::MAX).saturating_add(kept);
            let is_wanted = *index < latest || kept <= self.size_max && *index < COUNT_MAX;
            is_wanted && kept <= spare() && number_of(path) > gone
        };
        let count = all.iter().enumerate().take_while(fits).count();
        all[count..].iter().rev().for_each(|path| drop(vfs.remove(path)));
    }

    fn remove(&self, files: &FileManager, path: &Path) {
        // If the live WAL has never been synced, no writer is waiting for fsyncs, so remove the
        // file at once. Data that is freed immediately may never have to be written to disk.
        if files.promises.log.lock().is_none() {
            return drop(files.vfs.remove(path));
        }
        // Keep the removed file open, so that `shrink` can free it in chunks. Closing the last
        // handle would block until the whole file is freed, which could stall a writer.
        if let Ok(Some(file)) = files.vfs.remove_open(path) {
            let mut logs = self.removed.lock();
            logs.push((file, TRIES_MAX));
            let whole = (logs.len() > REMOVED_LOGS_MAX).then(|| logs.remove(0));
            drop(logs);
            drop(whole);
        }
    }

    /// Frees one chunk of a removed WAL.
    pub(crate) fn shrink(&self) -> Step {
        let mut logs = self.removed.lock();
        let Some((file, tries)) = logs.last_mut() else { return Step::Idle };
        let left = file.shrink_removed(CHUNK_SIZE);
        *tries -= u32::from(left.is_err());
        if matches!(left, Ok(0)) || *tries == 0 {
            let done = logs.pop();
            drop(logs);
            drop(done);
        }
        Step::After(CHUNK_WAIT_US)
    }

    /// Deletes all retained WALs if `error` was caused by a full disk. Returns whether a retry may
    /// succeed.
    pub(crate) fn free_on_full_disk(&self, files: &FileManager, error: &Error) -> bool {
        vfs::is_refusal(error) && self.remove_all(files) && is_retryable_with_space(error)
    }

    /// Deletes all retained WALs at once, and returns whether there were any.
    pub(crate) fn remove_all(&self, files: &FileManager) -> bool {
        let _guard = self.rename_lock.lock();
        let removed = std::mem::take(&mut *self.removed.lock());
        remove_all(&*files.vfs, &files.dir) || !removed.is_empty()
    }
}

/// Returns whether the failed operation can be retried once there is disk space. A failed fsync is
/// never retried, but always reported.
pub(crate) fn is_retryable_with_space(error: &Error) -> bool {
    vfs::is_refusal(error) && !matches!(error, Error::Io { action: "sync", .. })
}

/// Removes the retained WALs and ingest SSTables in a store's directory, and returns whether there
/// were any.
pub(crate) fn remove_all(vfs: &dyn Vfs, dir: &Path) -> bool {
    let all = newest_first(vfs, dir, |name| is_old_log(name) || filename::is_table_kept(name));
    all.iter().rev().filter(|path| vfs.remove(path).is_ok()).count() > 0
}

/// Returns the size of a retained file. If `trims` is set, first releases the preallocated space
/// that was never used.
fn size_of(vfs: &dyn Vfs, path: &Path, trims: bool) -> Result<u64> {
    let file = vfs.open(path, if trims { Access::ReadWrite } else { Access::Read })?;
    let (size, mut chunk) = (file.size()?, vec![0; if trims { TRIM_SIZE as usize } else { 0 }]);
    let mut used = size;
    while trims && used > TRIM_SIZE {
        let read = file.read_at(&mut chunk, used - TRIM_SIZE)?;
        if read < chunk.len() || chunk.iter().fold(0, |all, byte| all | byte) != 0 {
            break;
        }
        used -= TRIM_SIZE;
    }
    if used < size {
        file.trim_unshared(used);
    }
    file.size()
}

fn is_old_log(name: &str) -> bool {
    matches!(filename::parse(name), FileName::OldLog(_))
}

fn number_of(path: &Path) -> FileNumber {
    path.file_name().and_then(|name| filename::parse(name.to_str()?).number()).unwrap_or_default()
}

fn newest_first(vfs: &dyn Vfs, dir: &Path, is_wanted: fn(&str) -> bool) -> Vec<PathBuf> {
    let mut all = vfs.list(dir).unwrap_or_default();
    all.retain(|name| is_wanted(name));
    all.sort_by_key(|name| std::cmp::Reverse(filename::parse(name)));
    all.iter().map(|name| dir.join(name)).collect()
}
