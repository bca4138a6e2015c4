//! Reads that must not block on the disk.
//!
//! Such reads use the block cache. They also read small blocks from the operating system's page
//! cache. If a small block is in neither, a disk read is started in the background. A caller that
//! tries many reads before it waits therefore has all their disk reads in flight at once.

use std::cell::{Cell, RefCell};

use crate::error::{Error, Result};
use crate::types::FileId;
use crate::vfs::File;

/// The largest read, in bytes, that a non-blocking thread performs itself. Reading and
/// decompressing more takes longer than handing the work to another thread.
const INLINE_READ_MAX: u64 = 64 << 10;

/// A part of an SSTable that a non-blocking read needed but did not find in memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MissingPart {
    /// The SSTable's file id.
    pub table: FileId,
    /// The part that is missing.
    pub part: TablePart,
}

/// A part of an SSTable that can be read separately.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TablePart {
    /// The blocks needed to open the SSTable.
    Root,
    /// The Bloom filter partition for a key with this hash.
    Filter(u64),
    /// The index leaf with this number.
    Leaf(usize),
    /// The data block with this index.
    Data(usize),
}

thread_local! {
    /// The SSTable parts that this thread needed but did not find in memory. `None` unless the
    /// thread is restricted to reading from memory.
    static MISSING: RefCell<Option<Vec<MissingPart>>> = const { RefCell::new(None) };
    /// Whether this thread may read blocks from disk if they are too large for the cache.
    static MAY_READ_UNCACHEABLE: Cell<bool> = const { Cell::new(false) };
    static BLOCK_LIMIT: Cell<BlockLimit> = const { Cell::new(BlockLimit::NONE) };
}

/// A limit on the size of the data blocks that a thread reads.
#[derive(Clone, Copy)]
struct BlockLimit {
    size_max: u64,
    /// The size of the last block that exceeded the limit, if any.
    refused_size: Option<u64>,
}

impl BlockLimit {
    const NONE: BlockLimit = BlockLimit { size_max: u64::MAX, refused_size: None };
}

/// Restores the state of the enclosing call when dropped, even after a panic.
struct ScopeGuard {
    missing: Option<Vec<MissingPart>>,
    may_read_uncacheable: bool,
}

impl Drop for ScopeGuard {
    fn drop(&mut self) {
        MISSING.set(self.missing.take());
        MAY_READ_UNCACHEABLE.set(self.may_read_uncacheable);
    }
}

/// Runs `read` with SSTable reads restricted to memory. Reads that need the disk fail with
/// [`Error::NotInMemory`]. Returns the result of `read` and the parts that were missing.
pub fn from_memory<T>(read: impl FnOnce() -> T) -> (T, Vec<MissingPart>) {
    let _guard = ScopeGuard {
        missing: MISSING.replace(Some(Vec::new())),
        may_read_uncacheable: MAY_READ_UNCACHEABLE.replace(false),
    };
    let done = read();
    (done, MISSING.take().unwrap_or_default())
}

/// Like [`from_memory`], but reads a block from disk if it is too large for the cache, because no
/// prefetch could bring such a block into memory.
pub(crate) fn from_memory_if_cacheable<T>(read: impl FnOnce() -> T) -> (T, Vec<MissingPart>) {
    from_memory(|| {
        MAY_READ_UNCACHEABLE.set(true);
        read()
    })
}

/// Whether this thread is in [`from_memory_if_cacheable`].
pub(super) fn may_read_uncacheable() -> bool {
    MAY_READ_UNCACHEABLE.get()
}

/// Runs `read` with a size limit on the data blocks that it reads from files. A read of a larger
/// block fails with [`Error::NotInMemory`], and that block's size is returned.
pub fn without_larger_blocks<T>(size_max: u64, read: impl FnOnce() -> T) -> (T, Option<u64>) {
    /// Removes the limit when dropped, even after a panic.
    struct Limited;
    impl Drop for Limited {
        fn drop(&mut self) {
            BLOCK_LIMIT.set(BlockLimit::NONE);
        }
    }

    BLOCK_LIMIT.set(BlockLimit { size_max, refused_size: None });
    let _limited = Limited;
    let done = read();
    (done, BLOCK_LIMIT.get().refused_size)
}

/// Checks that this thread may read a block of this size now.
///
/// # Errors
/// [`Error::NotInMemory`] if the size exceeds the limit of [`without_larger_blocks`], or if the
/// block is large and this thread is in [`from_memory`].
pub fn may_hold(size: u64) -> Result<()> {
    check_inline_size(size)?;
    let size_max = BLOCK_LIMIT.get().size_max;
    if size <= size_max {
        return Ok(());
    }
    BLOCK_LIMIT.set(BlockLimit { size_max, refused_size: Some(size) });
    Err(Error::NotInMemory)
}

/// Runs `read` with disk reads allowed again, even inside a [`from_memory`] call.
pub fn from_disk<T>(read: impl FnOnce() -> T) -> T {
    let _guard =
        ScopeGuard { missing: MISSING.take(), may_read_uncacheable: MAY_READ_UNCACHEABLE.get() };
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

/// Runs `read`, which reads `part` from the SSTable's file. Records the part as missing if the read
/// fails with [`Error::NotInMemory`].
pub(super) fn track_missing<T>(
    table: FileId,
    part: TablePart,
    read: impl FnOnce() -> Result<T>,
) -> Result<T> {
    let result = read();
    if matches!(result, Err(Error::NotInMemory)) {
        // This call records the part. Its error is the same as the one in `result`.
        let _ = may_read(table, part);
    }
    result
}

/// Fails with [`Error::NotInMemory`] if this thread must not block and `size` is too large to read
/// inline.
pub(super) fn check_inline_size(size: u64) -> Result<()> {
    if size > INLINE_READ_MAX && is_from_memory() { Err(Error::NotInMemory) } else { Ok(()) }
}

/// Like [`File::read_at`]. Within [`from_memory`], reads only from the page cache, and fails if
/// that yields fewer than `size_min` bytes.
pub(super) fn read_at(
    file: &dyn File,
    buffer: &mut [u8],
    offset: u64,
    size_min: usize,
) -> Result<usize> {
    if !is_from_memory() {
        return file.read_at(buffer, offset);
    }
    let read = file.read_at_once(buffer, offset);
    if read < size_min {
        return Err(Error::NotInMemory);
    }
    Ok(read)
}
