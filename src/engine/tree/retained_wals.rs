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

use super::files::{FileManager, TAIL_ROOM};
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
const REMOVED_WALS_MAX: usize = 4;

/// The retained WALs of an open store.
#[derive(Debug)]
pub(crate) struct RetainedWals {
    size_max: u64,
    /// Held while a manifest edit drops WALs, and until those WALs have been renamed.
    pub(crate) rename_lock: Mutex<()>,
    /// Removed WALs that still take disk space, oldest first.
    removed: Mutex<Vec<RemovedWal>>,
    /// The newly retained WALs that still have their unused space, each with the bytes that it uses.
    untrimmed: Mutex<Vec<(FileNumber, u64)>>,
}

/// A WAL that has no name any more, and is kept open so that its space can be freed in chunks.
#[derive(Debug)]
struct RemovedWal {
    file: Arc<dyn File>,
    /// How many more times freeing a chunk may fail before the WAL is freed all at once.
    tries_left: u32,
}

impl RetainedWals {
    pub(crate) fn new(size_max: u64) -> RetainedWals {
        RetainedWals {
            size_max,
            rename_lock: Mutex::new(()),
            removed: Mutex::default(),
            untrimmed: Mutex::default(),
        }
    }

    /// Retains `wals`, the WALs that an edit has just dropped, even if they exceed the size limit.
    /// Older retained WALs are kept as far as they fit into the limit, and the rest are removed.
    ///
    /// If the store `is_closing`, `wals` do not count towards that limit. Without the flush they
    /// would have stayed live, beside all the older WALs.
    pub(crate) fn keep(&self, files: &FileManager, wals: &[FileNumber], is_closing: bool) {
        let vfs = &*files.vfs;
        for wal in wals {
            let path = files.wal_path(*wal);
            // If this fails, the next open retries it.
            if self.size_max == 0 {
                self.remove(files, &path);
            } else {
                let _ = vfs.rename(&path, &files.path(filename::old_wal(*wal)));
            }
        }

        let space_max = usable_space(files);
        let all = newest_first(vfs, &files.dir, is_old_wal);
        let count = self.count_fitting(vfs, &all, wals.len(), is_closing, space_max);

        // Remove the oldest first, so that the remaining WALs have no gap.
        for path in all[count..].iter().rev() {
            self.remove(files, path);
        }

        // Also remove the retained ingest SSTables that are older than the newest removed WAL. A
        // change feed consumer reaches an ingest only by reading the WALs before it.
        let newest_removed = all.get(count).map(|path| number_of(path)).unwrap_or_default();
        self.trim_ingested(files, 0, newest_removed);
    }

    /// Notes that a retained WAL has `size` bytes before its end frame. The writer may still have it
    /// open, which would prevent its truncation.
    pub(crate) fn trim_when_closed(&self, wal: FileNumber, size: u64) {
        if self.size_max > 0 {
            self.untrimmed.lock().push((wal, size + TAIL_ROOM));
        }
    }

    /// Releases the unused space of the noted WALs. If a reader has one open, the next flush does that.
    pub(crate) fn trim_closed(&self, files: &FileManager) {
        let untrimmed = std::mem::take(&mut *self.untrimmed.lock());
        for (wal, used) in untrimmed {
            if let Ok(file) = files.vfs.open(&files.path(filename::old_wal(wal)), Access::ReadWrite)
                && file.size().is_ok_and(|size| size >= used + TRIM_SIZE)
            {
                file.trim_unshared(used);
            }
        }
    }

    /// Returns how many of the retained WALs in `paths`, newest first, fit into the limits. The
    /// first `latest` of them are limited only by `space_max`, in bytes.
    fn count_fitting(
        &self,
        vfs: &dyn Vfs,
        paths: &[PathBuf],
        latest: usize,
        is_closing: bool,
        space_max: u64,
    ) -> usize {
        if self.size_max == 0 {
            return 0;
        }

        let mut total_size = 0;
        // The part of `total_size` that counts towards `size_max`.
        let mut counted_size = 0;
        for (index, path) in paths.iter().enumerate() {
            let is_latest = index < latest;
            // Do not trim the latest WALs, which are still open, or a WAL that will be removed
            // anyway.
            let trims = !is_latest && counted_size < self.size_max;
            let size = size_of(vfs, path, trims).unwrap_or(u64::MAX);
            total_size = size.saturating_add(total_size);
            if !(is_latest && is_closing) {
                counted_size = size.saturating_add(counted_size);
            }

            let is_wanted = is_latest || (counted_size <= self.size_max && index < COUNT_MAX);
            if !is_wanted || total_size > space_max {
                return index;
            }
        }
        paths.len()
    }

    /// Retains the SSTables of an ingest by creating hard links to them.
    pub(crate) fn keep_ingested(&self, files: &FileManager, tables: &[TableMeta]) {
        if self.size_max == 0 {
            return;
        }
        for table in tables {
            let link = files.path(filename::table_kept(table.number));
            let _ = files.vfs.link(&files.table_path(table.number), &link);
        }
    }

    /// Removes the retained ingest SSTables whose file number is at most `gone`, and those that
    /// exceed the limits for retained WALs. `latest` is the number of newest SSTables that are
    /// exempt from the size and count limits.
    pub(crate) fn trim_ingested(&self, files: &FileManager, latest: usize, gone: FileNumber) {
        let vfs = &*files.vfs;
        let all = newest_first(vfs, &files.dir, filename::is_table_kept);

        let mut count = 0;
        let mut total_size = 0;
        for path in &all {
            let size = size_of(vfs, path, /* trims */ false).unwrap_or(u64::MAX);
            total_size = size.saturating_add(total_size);
            let is_wanted = count < latest || (total_size <= self.size_max && count < COUNT_MAX);
            if !is_wanted || total_size > usable_space(files) || number_of(path) <= gone {
                break;
            }
            count += 1;
        }

        for path in all[count..].iter().rev() {
            let _ = vfs.remove(path);
        }
    }

    fn remove(&self, files: &FileManager, path: &Path) {
        // If the live WAL has never been synced, no writer is waiting for fsyncs, so remove the
        // file at once. Data that is freed immediately may never have to be written to disk.
        if files.promises.wal.lock().is_none() {
            let _ = files.vfs.remove(path);
            return;
        }

        // Keep the removed file open, so that `shrink` can free it in chunks. Closing the last
        // handle would block until the whole file is freed, which could stall a writer.
        if let Ok(Some(file)) = files.vfs.remove_open(path) {
            let mut wals = self.removed.lock();
            wals.push(RemovedWal { file, tries_left: TRIES_MAX });
            if wals.len() > REMOVED_WALS_MAX {
                let oldest = wals.remove(0);
                // Closing the file blocks, so release the lock first.
                drop(wals);
                drop(oldest);
            }
        }
    }

    /// Frees one chunk of a removed WAL.
    pub(crate) fn shrink(&self) -> Step {
        let mut wals = self.removed.lock();
        let Some(wal) = wals.last_mut() else { return Step::Idle };
        let left = wal.file.shrink_removed(CHUNK_SIZE);
        if left.is_err() {
            wal.tries_left -= 1;
        }
        if matches!(left, Ok(0)) || wal.tries_left == 0 {
            let done = wals.pop();
            drop(wals);
            drop(done);
        }
        Step::After(CHUNK_WAIT_US)
    }

    /// Deletes all retained WALs if `error` was caused by a full disk. Returns whether a retry may
    /// succeed.
    pub(crate) fn free_on_full_disk(&self, files: &FileManager, error: &Error) -> bool {
        vfs::is_lack_of_space(error) && self.remove_all(files) && is_retryable_with_space(error)
    }

    /// Returns the paths of the retained WALs and ingest SSTables, newest first.
    pub(crate) fn list(&self, files: &FileManager) -> Vec<PathBuf> {
        let _guard = self.rename_lock.lock();
        newest_first(&*files.vfs, &files.dir, is_retained)
    }

    /// Deletes the files that [`RetainedWals::list`] has returned.
    pub(crate) fn remove_listed(&self, files: &FileManager, paths: &[PathBuf]) {
        let _guard = self.rename_lock.lock();
        let _removed = std::mem::take(&mut *self.removed.lock());
        for path in paths.iter().rev() {
            let _ = files.vfs.remove(path);
        }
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
    vfs::is_lack_of_space(error) && !matches!(error, Error::Io { action: "sync", .. })
}

/// Removes the retained WALs and ingest SSTables in a store's directory, and returns whether there
/// were any.
pub(crate) fn remove_all(vfs: &dyn Vfs, dir: &Path) -> bool {
    let all = newest_first(vfs, dir, is_retained);
    let mut has_removed = false;
    for path in all.iter().rev() {
        if vfs.remove(path).is_ok() {
            has_removed = true;
        }
    }
    has_removed
}

/// Returns the total size of the retained WALs and ingest SSTables in a store's directory.
pub(crate) fn total_size(vfs: &dyn Vfs, dir: &Path) -> u64 {
    let paths = newest_first(vfs, dir, is_retained);
    paths.iter().filter_map(|path| size_of(vfs, path, /* trims */ false).ok()).sum()
}

/// Returns how many bytes the retained files may take, given the free disk space.
fn usable_space(files: &FileManager) -> u64 {
    files.vfs.space(&files.dir).map_or(u64::MAX, |(free, _)| free / FREE_SPACE_DIVISOR)
}

/// Returns the size of a retained file. If `trims` is set, first releases the preallocated space
/// that was never used.
fn size_of(vfs: &dyn Vfs, path: &Path, trims: bool) -> Result<u64> {
    let file = vfs.open(path, if trims { Access::ReadWrite } else { Access::Read })?;
    let size = file.size()?;
    if trims {
        trim_zeros(&*file, size)?;
    }
    file.size()
}

/// Releases the chunks at the end of a file of `size` bytes that hold only zeros.
fn trim_zeros(file: &dyn File, size: u64) -> Result<()> {
    let mut chunk = vec![0; TRIM_SIZE as usize];
    let mut used = size;
    while used > TRIM_SIZE {
        // Most WALs have been trimmed already, which the first few bytes of the chunk show.
        let offset = used - TRIM_SIZE;
        if !has_zeros(file, offset, &mut chunk[..64])? || !has_zeros(file, offset, &mut chunk)? {
            break;
        }
        used -= TRIM_SIZE;
    }

    if used < size {
        file.trim_unshared(used);
    }
    Ok(())
}

fn has_zeros(file: &dyn File, offset: u64, buffer: &mut [u8]) -> Result<bool> {
    let read = file.read_at(buffer, offset)?;
    Ok(read == buffer.len() && buffer.iter().fold(0, |all, byte| all | byte) == 0)
}

fn is_retained(name: &str) -> bool {
    is_old_wal(name) || filename::is_table_kept(name)
}

fn is_old_wal(name: &str) -> bool {
    matches!(filename::parse(name), FileName::OldWal(_))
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
