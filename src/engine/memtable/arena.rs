//! An arena allocator: makes many small allocations and frees them all at once.
//!
//! Invariants:
//! - An allocation never moves and is never reused, so a pointer to it stays valid until the
//!   [`Arena`] is dropped.
//! - The [`Arena`] owns the chunks and is shared. The [`Bump`] allocates from the newest chunk and
//!   belongs to the writer. The two are created and used as a pair.
//!
//! Byte allocations grow upwards from the start of a chunk, and nodes grow downwards from its end.
//! This keeps nodes aligned to cache lines without padding.

#![allow(unsafe_code)]

use std::alloc::{self, Layout};
use std::ptr::{self, NonNull};
use std::sync::atomic::{AtomicBool, AtomicPtr, AtomicU64, Ordering};

use parking_lot::Mutex;

use crate::runtime::pages;

/// Size of the first chunk: small, for stores with few keys.
const CHUNK_SIZE_MIN: usize = 4 << 10;

/// Maximum size of a chunk; chunk sizes double until they reach it.
const CHUNK_SIZE_MAX: usize = 1 << 20;

/// An allocation larger than this gets its own chunk, so that the rest of the current chunk is not
/// wasted.
const BIG_SIZE: usize = CHUNK_SIZE_MAX / 8;

/// An arena with allocations of this size returns its pages to the kernel when it is dropped. Large
/// values fragment the allocator's heap, so that the process would keep a whole memtable's worth of
/// freed memory. With small values the next memtable reuses the chunks, which is faster.
const LARGE_SIZE: usize = 4 << 10;

/// The size of a cache line. Chunks and nodes are aligned to it.
pub(super) const LINE_SIZE: usize = 64;

/// The header at the start of each chunk.
struct Chunk {
    /// The chunk allocated before this one, or null.
    older: *mut Chunk,
    layout: Layout,
}

/// The chunks of one memtable.
pub(super) struct Arena {
    newest: AtomicPtr<Chunk>,
    allocated: AtomicU64,
    /// Whether an allocation of at least `LARGE_SIZE` bytes has started a chunk.
    has_large: AtomicBool,
    /// Buffers that were filled elsewhere and are now owned by the arena. Only the writer takes
    /// this lock.
    adopted: Mutex<Vec<Vec<u8>>>,
}

/// A buffer owned by the arena. Its bytes do not move while the arena lives.
#[derive(Clone, Copy)]
pub(super) struct Adopted<'t>(&'t [u8]);

impl<'t> Adopted<'t> {
    pub(super) fn bytes(self) -> &'t [u8] {
        self.0
    }

    /// Returns whether `part` lies within this buffer.
    pub(super) fn contains(self, part: &[u8]) -> bool {
        let all = self.0.as_ptr_range();
        let part = part.as_ptr_range();
        all.start <= part.start && part.end <= all.end
    }
}

/// A bump allocator over the unused middle of the newest chunk.
pub(super) struct Bump {
    low: *mut u8,
    high: *mut u8,
    chunk_size: usize,
    used: u64,
}

// SAFETY: the pointers point into chunks from which only this `Bump` allocates.
unsafe impl Send for Bump {}

impl Arena {
    /// Creates an empty arena and its only allocator.
    pub(super) fn new() -> (Arena, Bump) {
        let arena = Arena {
            newest: AtomicPtr::default(),
            allocated: AtomicU64::new(0),
            has_large: AtomicBool::new(false),
            adopted: Mutex::default(),
        };
        let bump = Bump {
            low: ptr::null_mut(),
            high: ptr::null_mut(),
            chunk_size: CHUNK_SIZE_MIN,
            used: 0,
        };
        (arena, bump)
    }

    /// Total size of all chunks, used or not.
    pub(super) fn allocated(&self) -> u64 {
        self.allocated.load(Ordering::Relaxed)
    }

    pub(super) fn has_large(&self) -> bool {
        self.has_large.load(Ordering::Relaxed)
    }

    /// Adds a chunk with at least `size` usable bytes; returns their start and end.
    fn add(&self, size: usize) -> (*mut u8, *mut u8) {
        let size = (size + size_of::<Chunk>()).next_multiple_of(LINE_SIZE);
        let layout = match Layout::from_size_align(size, LINE_SIZE) {
            Ok(layout) => layout,
            Err(_) => unreachable!("a key and a value together are far below isize::MAX"),
        };
        // SAFETY: the layout's size is not zero.
        let base = unsafe { alloc::alloc(layout) };
        if base.is_null() {
            alloc::handle_alloc_error(layout);
        }
        if size >= CHUNK_SIZE_MAX {
            // SAFETY: `base` is the start of `size` fresh bytes.
            pages::populate(unsafe { std::slice::from_raw_parts_mut(base.cast(), size) });
        }

        let older = self.newest.load(Ordering::Relaxed);
        // SAFETY: `base` is the start of `size` fresh bytes, aligned for `Chunk` and more.
        let usable = unsafe {
            base.cast::<Chunk>().write(Chunk { older, layout });
            (base.add(size_of::<Chunk>()), base.add(size))
        };
        // Only the writer runs this code, so the load and the store need not be one atomic step.
        // `drop` runs after the last `Arc` is dropped, which orders it after these stores.
        self.newest.store(base.cast(), Ordering::Relaxed);
        self.allocated.store(self.allocated() + size as u64, Ordering::Relaxed);
        usable
    }
}

impl Drop for Arena {
    fn drop(&mut self) {
        let mut chunk = *self.newest.get_mut();
        while !chunk.is_null() {
            // SAFETY: each chunk in the list was allocated with the layout stored in it, and no
            // references into the arena are left.
            unsafe {
                let Chunk { older, layout } = chunk.read();
                if *self.has_large.get_mut() && layout.size() > BIG_SIZE {
                    pages::release(std::slice::from_raw_parts_mut(chunk.cast(), layout.size()));
                }
                alloc::dealloc(chunk.cast(), layout);
                chunk = older;
            }
        }
    }
}

impl Bump {
    /// Total size of all allocations.
    pub(super) fn used(&self) -> u64 {
        self.used
    }

    /// Allocates bytes, neither initialised nor aligned.
    pub(super) fn bytes(&mut self, arena: &Arena, size: usize) -> NonNull<u8> {
        self.used += size as u64;
        if size > self.remaining() {
            if size >= LARGE_SIZE {
                arena.has_large.store(true, Ordering::Relaxed);
            }
            if size > BIG_SIZE {
                return non_null(arena.add(size).0);
            }
            self.start_chunk(arena, size);
        }
        let start = self.low;
        // SAFETY: `size` bytes are left between `low` and `high`.
        self.low = unsafe { start.add(size) };
        non_null(start)
    }

    /// Transfers ownership of the buffer to the arena, without copying it.
    pub(super) fn adopt<'t>(&mut self, arena: &'t Arena, mut bytes: Vec<u8>) -> Adopted<'t> {
        bytes.shrink_to_fit();
        let slice = ptr::slice_from_raw_parts(bytes.as_ptr(), bytes.len());
        self.used += bytes.len() as u64;
        arena.allocated.store(arena.allocated() + bytes.len() as u64, Ordering::Relaxed);
        arena.adopted.lock().push(bytes);
        // SAFETY: moving a vector does not move its bytes, and nothing changes or frees them before the arena is dropped.
        Adopted(unsafe { &*slice })
    }

    /// Moves `node` into the arena. Its size is a multiple of its alignment, one cache line.
    pub(super) fn node<T>(&mut self, arena: &Arena, node: T) -> NonNull<T> {
        const { assert!(align_of::<T>() == LINE_SIZE && !std::mem::needs_drop::<T>()) };
        self.used += size_of::<T>() as u64;
        if size_of::<T>() > self.remaining() {
            self.start_chunk(arena, size_of::<T>());
        }
        // SAFETY: that many bytes are left between `low` and `high`, and `high` is aligned: it
        // begins at a chunk's end and moves by multiples of the line size.
        unsafe {
            self.high = self.high.sub(size_of::<T>());
            let place = self.high.cast::<T>();
            place.write(node);
            NonNull::new_unchecked(place)
        }
    }

    fn remaining(&self) -> usize {
        self.high.addr() - self.low.addr()
    }

    /// Starts a new chunk with room for at least `size` bytes, which must be at most [`BIG_SIZE`].
    fn start_chunk(&mut self, arena: &Arena, size: usize) {
        while self.chunk_size < 2 * size {
            self.chunk_size *= 2;
        }
        (self.low, self.high) = arena.add(self.chunk_size - size_of::<Chunk>());
        self.chunk_size = CHUNK_SIZE_MAX.min(self.chunk_size * 2);
    }
}

fn non_null(start: *mut u8) -> NonNull<u8> {
    // SAFETY: `start` points into a chunk, and `Arena::add` never returns null.
    unsafe { NonNull::new_unchecked(start) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[repr(align(64))]
    struct Line([u8; 64]);

    /// Allocates bytes and nodes of many sizes, fills each with its own pattern, and checks all of
    /// them at the end: any overlap or move would have changed one.
    #[test]
    fn allocations_never_overlap_and_never_move() {
        let (arena, mut bump) = Arena::new();
        let mut allocations = Vec::new();
        let mut lines = Vec::new();
        for round in 0..3000usize {
            let size = if round % 500 == 0 { 300_000 } else { round * 7 % 400 };
            let start = bump.bytes(&arena, size);
            // SAFETY: these bytes were just allocated.
            unsafe { start.write_bytes(round as u8, size) };
            allocations.push((start, size, round as u8));
            let line = bump.node(&arena, Line([!round as u8; 64]));
            assert_eq!(line.addr().get() % 64, 0);
            lines.push((line, !round as u8));
        }

        let used: usize = allocations.iter().map(|(_, size, _)| size + 64).sum();
        assert_eq!(bump.used(), used as u64);
        assert!(arena.allocated() >= bump.used());
        for (start, size, byte) in allocations {
            // SAFETY: the bytes were written above, and the arena is still alive.
            let bytes = unsafe { std::slice::from_raw_parts(start.as_ptr(), size) };
            assert!(bytes.iter().all(|b| *b == byte));
        }
        for (line, byte) in lines {
            // SAFETY: as above.
            assert_eq!(unsafe { line.as_ref() }.0, [byte; 64]);
        }
    }

    /// An empty arena has no chunk, and its first chunk is small. An oversized allocation gets its
    /// own chunk, and the current chunk stays in use.
    #[test]
    fn chunks_start_small_and_large_allocations_get_their_own() {
        let (arena, mut bump) = Arena::new();
        assert_eq!(arena.allocated(), 0);
        let first = bump.bytes(&arena, 10);
        assert_eq!(arena.allocated(), CHUNK_SIZE_MIN as u64);
        bump.bytes(&arena, 1 << 20);
        assert_eq!(arena.allocated(), (CHUNK_SIZE_MIN + (1 << 20) + 64) as u64);
        assert_eq!(bump.bytes(&arena, 1).addr().get(), first.addr().get() + 10);
        while arena.allocated() < 20 << 20 {
            bump.bytes(&arena, 1000);
        }
        assert_eq!(bump.chunk_size, CHUNK_SIZE_MAX);
    }
}
