//! Reads that must not block on the disk.
//!
//! They get what the store has cached, and small parts that the system has. For a small part that is missing the disk is asked
//! meanwhile: who tries many reads like this before waiting for the first has them all on their way at once.

use std::cell::{Cell, RefCell};

use crate::error::{Error, Result};
use crate::types::FileId;
use crate::vfs::File;

/// To read and unpack more bytes than this takes longer than handing the work to another thread.
const AT_ONCE_MAX: u64 = 64 << 10;

/// What a read would have had to fetch from a table file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MissingPart {
    /// The table.
    pub table: FileId,
    /// The part of it.
    pub part: TablePart,
}

/// What is read from a table by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TablePart {
    /// What it takes to open the table.
    Root,
    /// What the filter knows of a key with this hash.
    Filter(u64),
    /// The part of the index with this number.
    Leaf(usize),
    /// The data block at this position.
    Data(usize),
}

thread_local! {
    /// What is missing so far, while this thread reads from memory only.
    static MISSING: RefCell<Option<Vec<MissingPart>>> = const { RefCell::new(None) };
    /// Whether this thread may read the blocks from disk that the cache has no room for.
    static READS_UNCACHEABLE: Cell<bool> = const { Cell::new(false) };
    /// The largest data block that this thread may read now, in bytes, and the size of one that it was refused.
    static LARGEST: Cell<(u64, Option<u64>)> = const { Cell::new((u64::MAX, None)) };
}

/// Restores the state of the enclosing call when dropped, even after a panic.
struct Outer(Option<Vec<MissingPart>>, bool);

impl Drop for Outer {
    fn drop(&mut self) {
        MISSING.set(self.0.take());
        READS_UNCACHEABLE.set(self.1);
    }
}

/// Runs `read` with tables read from memory only. Reads that need the disk fail with [`Error::NotInMemory`], and
/// what is missing is returned.
pub fn from_memory<T>(read: impl FnOnce() -> T) -> (T, Vec<MissingPart>) {
    let _outer = Outer(MISSING.replace(Some(Vec::new())), READS_UNCACHEABLE.replace(false));
    let done = read();
    (done, MISSING.take().unwrap_or_default())
}

/// Like [`from_memory`], but it reads a block from disk if that is too large for the cache, since no earlier read could
/// bring it into memory.
pub(crate) fn from_memory_if_cacheable<T>(read: impl FnOnce() -> T) -> (T, Vec<MissingPart>) {
    from_memory(|| {
        READS_UNCACHEABLE.set(true);
        read()
    })
}

/// Whether this thread is in [`from_memory_if_cacheable`].
pub(super) fn reads_uncacheable() -> bool {
    READS_UNCACHEABLE.get()
}

/// Runs `read`, which may read no data block from a file that is larger than this. If it needs one, it fails with
/// [`Error::NotInMemory`], and the block's size is returned.
pub fn without_larger_blocks<T>(size_max: u64, read: impl FnOnce() -> T) -> (T, Option<u64>) {
    /// Removes the limit when dropped, even after a panic.
    struct Limited;
    impl Drop for Limited {
        fn drop(&mut self) {
            LARGEST.set((u64::MAX, None));
        }
    }
    LARGEST.set((size_max, None));
    let _limited = Limited;
    let done = read();
    (done, LARGEST.get().1)
}

/// Checks that this thread may read a block of this size now.
///
/// # Errors
/// [`Error::NotInMemory`] within [`without_larger_blocks`], and for a large one within [`from_memory`].
pub fn may_hold(size: u64) -> Result<()> {
    may_take(size)?;
    let (size_max, _) = LARGEST.get();
    if size <= size_max {
        return Ok(());
    }
    LARGEST.set((size_max, Some(size)));
    Err(Error::NotInMemory)
}

/// Runs `read` with file reads allowed, within a [`from_memory`] call.
pub fn from_disk<T>(read: impl FnOnce() -> T) -> T {
    let _outer = Outer(MISSING.take(), READS_UNCACHEABLE.get());
    read()
}

/// Whether this thread reads from memory only.
#[must_use]
pub fn is_from_memory() -> bool {
    MISSING.with_borrow(|missing| missing.is_some())
}

/// Checks that this thread may read the file now.
///
/// # Errors
/// [`Error::NotInMemory`] within [`from_memory`].
pub fn may_read(table: FileId, part: TablePart) -> Result<()> {
    MISSING.with_borrow_mut(|missing| match missing {
        Some(missing) => {
            missing.push(MissingPart { table, part });
            Err(Error::NotInMemory)
        }
        None => Ok(()),
    })
}

/// Runs what reads a part of a table from its file, and notes that it is missing if it is.
pub(super) fn reading<T>(
    table: FileId,
    part: TablePart,
    read: impl FnOnce() -> Result<T>,
) -> Result<T> {
    read().inspect_err(|error| {
        if matches!(error, Error::NotInMemory) {
            let _ = may_read(table, part);
        }
    })
}

/// Checks that this thread has the time for so many bytes.
pub(super) fn may_take(size: u64) -> Result<()> {
    if size > AT_ONCE_MAX && is_from_memory() { Err(Error::NotInMemory) } else { Ok(()) }
}

/// As [`File::read_at`]; within [`from_memory`] it reads what the system has in memory, if that is at least `least` bytes.
pub(super) fn read_at(
    file: &dyn File,
    buffer: &mut [u8],
    offset: u64,
    least: usize,
) -> Result<usize> {
    if !is_from_memory() {
        return file.read_at(buffer, offset);
    }
    Some(file.read_at_once(buffer, offset)).filter(|read| *read >= least).ok_or(Error::NotInMemory)
}
