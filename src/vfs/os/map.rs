//! Small writes through a shared mapping of the file, where that is safe and pays off.
//!
//! A `pwrite` of a hundred bytes takes a microsecond or more; copying them into a mapped page takes a
//! tenth of that. Either way the kernel has them when the call returns: the page is part of the page
//! cache, and stays there if the process is killed.
//!
//! Invariants:
//! - A mapping is used only within the file's size, and only for allocated blocks on a file system
//!   that overwrites them in place. A full disk therefore shows up in `fallocate`, never as a
//!   signal in the middle of a copy. File systems with shared blocks (reflinks) are excluded: once
//!   `cp` has shared the file's blocks, the next write to each page needs a new block.
//! - The file is never truncated while a range past its new end is mapped. Both happen under the
//!   lock in this module.
//! - On any failure, the caller falls back to `pwrite`, which reports the error.
//!
//! `fdatasync` covers mapped pages just like written pages. Since Linux 2.6.19, the first write to
//! a clean page of a shared mapping faults and marks the page dirty in the page cache (see
//! `page_mkwrite` in the kernel's `Documentation/filesystems/locking.rst`). Writeback
//! write-protects the page again. A writeback error is recorded on the file, however the page
//! became dirty.
//!
//! If another process truncates the live WAL, this process is killed with `SIGBUS`. The next open
//! then recovers as after any kill, and finds the WAL corrupt.

#![expect(unsafe_code, reason = "the system calls that map, and the copy into what they gave")]

use std::fs;
use std::io;
use std::ptr::{self, NonNull};

use parking_lot::Mutex;
use rustix::fs::{FallocateFlags, fallocate, fstatfs};
use rustix::io::retry_on_intr;
use rustix::ioctl::{Getter, Opcode, ioctl, opcode};
use rustix::mm::{Advice, MapFlags, ProtFlags, madvise, mmap, munmap};

/// The file is mapped after this many small writes without a sync in between.
const STREAM_WRITES: u32 = 32;

/// Larger writes use `pwrite`, whose overhead is then small compared to the copy.
pub(super) const SMALL_MAX: usize = 16 << 10;

/// Size of the mapped window. It moves as the file fills, so that little of the file counts as
/// memory of this process.
const WINDOW_SIZE: u64 = 1 << 20;

/// Alignment of a window's offset: a multiple of every page size in use.
const WINDOW_ALIGN: u64 = 64 << 10;

/// Number of bytes to prefault with one call, before copying into them.
const PREFAULT_SIZE: usize = 64 << 10;

/// The magic numbers of file systems that overwrite allocated blocks in place: ext2 to ext4, tmpfs.
const IN_PLACE: [u64; 2] = [0xef53, 0x0102_1994];

/// The magic number of XFS, which overwrites blocks in place if it was created without `reflink`.
const XFS: u64 = 0x5846_5342;

/// The ioctl that returns the geometry of an XFS file system, from Linux's `xfs_fs.h`.
const XFS_GEOMETRY: Opcode = opcode::read::<XfsGeometry>(b'X', 126);
/// The index of the flags in the result of `XFS_GEOMETRY`.
const XFS_FLAGS: usize = 23;
/// The XFS geometry flag for reflink support, from Linux's `xfs_fs.h`.
const XFS_REFLINK: u32 = 1 << 20;

type XfsGeometry = [u32; 64];

/// The mapped part of one file, if any.
#[derive(Debug, Default)]
pub(super) struct Mapped {
    state: Mutex<MapState>,
}

#[derive(Debug, Default)]
struct MapState {
    window: Option<MappedRange>,
    /// Small writes since the last sync.
    writes: u32,
    /// Whether mapping has failed or is unsafe for this file. If so, it is not tried again.
    is_disabled: bool,
}

impl Mapped {
    /// Tries to write through the mapping. Returns `false` if the mapping is unsuitable for this
    /// write, and the caller must then use `pwrite`.
    pub(super) fn write(&self, file: &fs::File, bytes: &[u8], offset: u64) -> bool {
        if bytes.len() > SMALL_MAX {
            return false;
        }
        let mut state = self.state.lock();
        state.writes = state.writes.saturating_add(1);
        if state.writes <= STREAM_WRITES || state.is_disabled {
            return false;
        }
        if let Some(window) = &mut state.window {
            match window.write(bytes, offset) {
                Ok(true) => return true,
                Ok(false) => {}
                Err(_) => return state.disable(),
            }
        }
        state.move_and_write(file, bytes, offset)
    }

    /// Called before a sync. Unmaps the file if there were few writes since the last sync. With
    /// frequent syncs a mapping is slow: each sync write-protects the pages, and the next write
    /// faults again.
    pub(super) fn before_sync(&self) {
        let mut state = self.state.lock();
        if state.writes <= STREAM_WRITES {
            state.window = None;
        }
        state.writes = 0;
    }

    /// Prevents mapping while the file's size changes.
    pub(super) fn hold(&self) -> impl Drop + use<'_> {
        self.state.lock()
    }
}

impl MapState {
    /// Moves the window to the write's offset and writes. Returns `false` if the file is too small
    /// or cannot be mapped.
    fn move_and_write(&mut self, file: &fs::File, bytes: &[u8], offset: u64) -> bool {
        self.window = None;
        match MappedRange::open(file, bytes.len(), offset) {
            Ok(Some(mut window)) => match window.write(bytes, offset) {
                Ok(written) => {
                    self.window = Some(window);
                    written
                }
                Err(_) => self.disable(),
            },
            Ok(None) => false,
            Err(_) => self.disable(),
        }
    }

    fn disable(&mut self) -> bool {
        self.window = None;
        self.is_disabled = true;
        false
    }
}

fn overwrites_in_place(file: &fs::File) -> io::Result<bool> {
    let kind = fstatfs(file)?.f_type as u64;
    if kind != XFS {
        return Ok(IN_PLACE.contains(&kind));
    }
    // SAFETY: the ioctl only writes its result, which has this size and is valid with any content.
    let geometry = unsafe { ioctl(file, Getter::<XFS_GEOMETRY, XfsGeometry>::new())? };
    Ok(geometry[XFS_FLAGS] & XFS_REFLINK == 0)
}

/// A mapped range of a file.
#[derive(Debug)]
struct MappedRange {
    base: NonNull<u8>,
    size: usize,
    /// The offset of the mapping in the file.
    offset: u64,
    /// The number of bytes at the start of the mapping that were prefaulted.
    prefaulted: usize,
}

// SAFETY: the mapping belongs to the window, and may be used and removed from any thread.
unsafe impl Send for MappedRange {}

impl MappedRange {
    /// Maps the file around a write of `size` bytes at `offset`; `None` if the file is too small.
    fn open(file: &fs::File, size: usize, offset: u64) -> io::Result<Option<MappedRange>> {
        let file_size = file.metadata()?.len() / WINDOW_ALIGN * WINDOW_ALIGN;
        let start = offset / WINDOW_ALIGN * WINDOW_ALIGN;
        let end = file_size.min(start.saturating_add(WINDOW_SIZE));
        if offset.checked_add(size as u64).is_none_or(|write_end| write_end > end) {
            return Ok(None);
        }
        if !overwrites_in_place(file)? {
            return Err(io::ErrorKind::Unsupported.into());
        }

        let size = end - start;
        // Allocate the window's blocks, so that a full disk cannot raise a signal later. This
        // usually costs nothing: the blocks are already allocated unless the file is a sparse copy.
        retry_on_intr(|| fallocate(file, FallocateFlags::KEEP_SIZE, start, size))?;

        let size = usize::try_from(size).map_err(|_| io::ErrorKind::Unsupported)?;
        let protection = ProtFlags::READ | ProtFlags::WRITE;
        // SAFETY: a new mapping at an address chosen by the kernel affects no existing memory.
        let base =
            unsafe { mmap(ptr::null_mut(), size, protection, MapFlags::SHARED, file, start)? };
        let base: NonNull<u8> = NonNull::new(base.cast()).ok_or(io::ErrorKind::Unsupported)?;
        let prefaulted =
            usize::try_from(offset - start).unwrap_or(0) / PREFAULT_SIZE * PREFAULT_SIZE;
        let window = MappedRange { base, size, offset: start, prefaulted };

        // Disable readahead. It would create large folios, and a write fault on one page of a folio
        // walks over the whole folio.
        // SAFETY: the advice concerns only the window's own mapping, and changes no data.
        unsafe { madvise(window.base.as_ptr().cast(), size, Advice::Random)? };
        Ok(Some(window))
    }

    /// Copies the bytes to the file offset `offset`. Returns `false` if they do not fit entirely
    /// within the window.
    fn write(&mut self, bytes: &[u8], offset: u64) -> io::Result<bool> {
        let place = offset.checked_sub(self.offset).and_then(|place| usize::try_from(place).ok());
        let Some(place) = place else { return Ok(false) };
        let Some(end) = place.checked_add(bytes.len()).filter(|end| *end <= self.size) else {
            return Ok(false);
        };
        if end > self.prefaulted {
            self.prefault(end)?;
        }
        // SAFETY: `place..end` is within the mapping, which is not shared within this process, and
        // which is backed by allocated blocks: see the invariants above.
        unsafe {
            let target = self.base.add(place);
            target.copy_from_nonoverlapping(NonNull::from(bytes).cast(), bytes.len());
        }
        Ok(true)
    }

    /// Prefaults the pages up to `end`, rounded up to `PREFAULT_SIZE`. This costs half as much as
    /// separate faults, and a failure returns an error rather than raising a signal.
    fn prefault(&mut self, end: usize) -> io::Result<()> {
        let upto = end.next_multiple_of(PREFAULT_SIZE).min(self.size);
        // SAFETY: the range is within the mapping, and prefaulting changes no data.
        let fetched = unsafe {
            let start = self.base.add(self.prefaulted).as_ptr().cast();
            madvise(start, upto - self.prefaulted, Advice::LinuxPopulateWrite)
        };
        match fetched {
            // Linux before 5.14 does not support the call: then each page faults separately.
            Ok(()) | Err(rustix::io::Errno::INVAL) => self.prefaulted = upto,
            Err(errno) => return Err(errno.into()),
        }
        Ok(())
    }
}

impl Drop for MappedRange {
    fn drop(&mut self) {
        // SAFETY: the mapping belongs to this window, and nothing points into it.
        let unmapped = unsafe { munmap(self.base.as_ptr().cast(), self.size) };
        debug_assert!(unmapped.is_ok(), "{unmapped:?}");
    }
}

#[cfg(test)]
mod tests;
