//! Logs whose writes are in tables. The latest are kept, as `000006.wal.old`, for those who want to know what happened.
//! Ingests are in no log, so their tables get a second name, `000007.ingest.old`, under which they outlive a merge.
//!
//! The store never depends on them, so nothing here is synced, and no failure is an error: what should have gone goes with the
//! next flush.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;

use super::files::Files;
use crate::error::{Error, Result};
use crate::format::names::{self, FileName};
use crate::format::table::TableMeta;
use crate::runtime::Step;
use crate::types::FileNumber;
use crate::vfs::{self, Access, File, Vfs};

/// At most this many old logs are kept, however small.
const COUNT_MAX: usize = 32;

/// They take at most one part in this many of the space that is free.
const FREE_PART: u64 = 10;

/// Unused space at the end of an old log is given back in pieces of this size.
const TRIM_SIZE: u64 = 64 << 10;

/// How much of a removed log is freed at a time, and the pause after that for other I/O.
const PIECE_SIZE: u64 = 1 << 20;
const PIECE_WAIT_US: u64 = 2000;

/// How often that may fail, because the log is still being read, before the log is freed all at once.
const TRIES_MAX: u32 = 100;

/// Maximum number of removed logs that still take space; beyond that, the oldest is freed all at once.
const REMOVED_LOGS_MAX: usize = 4;

/// The old logs of an open store.
#[derive(Debug)]
pub(crate) struct OldLogs {
    size_max: u64,
    /// Held from before the edit that drops logs until they have their new names.
    pub(crate) keeping: Mutex<()>,
    /// Removed logs that still take space, each with the number of failures left until it is freed all at once.
    removed: Mutex<Vec<(Arc<dyn File>, u32)>>,
}

impl OldLogs {
    pub(crate) fn new(size_max: u64) -> OldLogs {
        OldLogs { size_max, keeping: Mutex::new(()), removed: Mutex::default() }
    }

    /// Keeps the logs that an edit has dropped, whatever their size, and of older ones as many as fit.
    pub(crate) fn keep(&self, files: &Files, logs: &[FileNumber]) {
        let vfs = &*files.vfs;
        for log in logs {
            // If this fails, the next open does it.
            match self.size_max {
                0 => self.remove(files, &files.log_path(*log)),
                _ => drop(vfs.rename(&files.log_path(*log), &files.path(names::old_log(*log)))),
            }
        }
        let spare = vfs.space(&files.dir).map_or(u64::MAX, |(free, _)| free / FREE_PART);
        let mut kept = 0;
        let fits = |(index, path): &(usize, &PathBuf)| {
            let is_latest = *index < logs.len();
            // The latest are still open, and there is no point in reading one that cannot stay.
            let size = size_of(vfs, path, !is_latest && kept < self.size_max);
            kept = size.unwrap_or(u64::MAX).saturating_add(kept);
            (is_latest || kept <= self.size_max && *index < COUNT_MAX) && kept <= spare
        };
        let all = newest_first(vfs, &files.dir, is_old_log);
        let count = all.iter().enumerate().filter(|_| self.size_max > 0).take_while(fits).count();
        // The oldest first, so that those that are left follow each other.
        all[count..].iter().rev().for_each(|path| self.remove(files, path));
        // Followers reach an ingest only through the logs before it.
        self.trim_ingested(
            files,
            0,
            all.get(count).map(|path| number_of(path)).unwrap_or_default(),
        );
    }

    /// Keeps the tables of an ingest.
    pub(crate) fn keep_ingested(&self, files: &Files, tables: &[TableMeta]) {
        for number in tables.iter().map(|table| table.number).filter(|_| self.size_max > 0) {
            let _ =
                files.vfs.link(&files.table_path(number), &files.path(names::table_kept(number)));
        }
    }

    /// Of the ingested tables after `gone`, leaves as many as would be left of logs, and the `latest` whatever their size.
    pub(crate) fn trim_ingested(&self, files: &Files, latest: usize, gone: FileNumber) {
        let (vfs, mut kept) = (&*files.vfs, 0);
        let all = newest_first(vfs, &files.dir, names::is_table_kept);
        let spare = || vfs.space(&files.dir).map_or(u64::MAX, |(free, _)| free / FREE_PART);
        let fits = |(index, path): &(usize, &PathBuf)| {
            kept = size_of(vfs, path, false).unwrap_or(u64::MAX).saturating_add(kept);
            let is_wanted = *index < latest || kept <= self.size_max && *index < COUNT_MAX;
            is_wanted && kept <= spare() && number_of(path) > gone
        };
        let count = all.iter().enumerate().take_while(fits).count();
        all[count..].iter().rev().for_each(|path| drop(vfs.remove(path)));
    }

    fn remove(&self, files: &Files, path: &Path) {
        // Nobody waits for syncs, and what is freed at once may never have to be written.
        if files.promises.log.lock().is_none() {
            return drop(files.vfs.remove(path));
        }
        // Closing the last handle blocks until all of it is freed, and that could hit a writer.
        if let Ok(Some(file)) = files.vfs.remove_open(path) {
            let mut logs = self.removed.lock();
            logs.push((file, TRIES_MAX));
            let whole = (logs.len() > REMOVED_LOGS_MAX).then(|| logs.remove(0));
            drop(logs);
            drop(whole);
        }
    }

    /// Frees one piece of a removed log.
    pub(crate) fn shrink(&self) -> Step {
        let mut logs = self.removed.lock();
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

    /// Frees them all if this failure was for lack of space; returns whether it is worth trying again.
    pub(crate) fn give_way(&self, files: &Files, error: &Error) -> bool {
        vfs::is_refusal(error) && self.remove_all(files) && wants_only_space(error)
    }

    /// Frees them all at once, and returns whether there were any.
    pub(crate) fn remove_all(&self, files: &Files) -> bool {
        let _keeping = self.keeping.lock();
        let removed = std::mem::take(&mut *self.removed.lock());
        remove_all(&*files.vfs, &files.dir) || !removed.is_empty()
    }
}

/// Whether what failed like this can be tried again once there is space. A failed sync is always told.
pub(crate) fn wants_only_space(error: &Error) -> bool {
    vfs::is_refusal(error) && !matches!(error, Error::Io { action: "sync", .. })
}

/// Removes the old logs in a store's directory, and returns whether there were any.
pub(crate) fn remove_all(vfs: &dyn Vfs, dir: &Path) -> bool {
    let all = newest_first(vfs, dir, |name| is_old_log(name) || names::is_table_kept(name));
    all.iter().rev().filter(|path| vfs.remove(path).is_ok()).count() > 0
}

/// The size of an old log; if it `trims`, after giving back what was allocated for it and never used.
fn size_of(vfs: &dyn Vfs, path: &Path, trims: bool) -> Result<u64> {
    let file = vfs.open(path, if trims { Access::ReadWrite } else { Access::Read })?;
    let (size, mut piece) = (file.size()?, vec![0; if trims { TRIM_SIZE as usize } else { 0 }]);
    let mut used = size;
    while trims && used > TRIM_SIZE {
        let read = file.read_at(&mut piece, used - TRIM_SIZE)?;
        if read < piece.len() || piece.iter().fold(0, |all, byte| all | byte) != 0 {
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
    matches!(names::parse(name), FileName::OldLog(_))
}

fn number_of(path: &Path) -> FileNumber {
    path.file_name().and_then(|name| names::parse(name.to_str()?).number()).unwrap_or_default()
}

fn newest_first(vfs: &dyn Vfs, dir: &Path, is_wanted: fn(&str) -> bool) -> Vec<PathBuf> {
    let mut all = vfs.list(dir).unwrap_or_default();
    all.retain(|name| is_wanted(name));
    all.sort_by_key(|name| std::cmp::Reverse(names::parse(name)));
    all.iter().map(|name| dir.join(name)).collect()
}
