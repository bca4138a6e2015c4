//! A global allocator that records the largest allocation of each thread, for the tests of the fuzz
//! corpus. All unit tests use it, at the cost of one comparison per allocation.

#![allow(unsafe_code, reason = "an allocator is unsafe to implement; this one only looks at sizes")]

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

#[global_allocator]
static ALLOCATOR: TrackingAllocator = TrackingAllocator;

thread_local! {
    static LARGEST: Cell<usize> = const { Cell::new(0) };
}

struct TrackingAllocator;

fn record_size(size: usize) {
    // An exiting thread may allocate after its thread-locals are destroyed. Those allocations are
    // ignored.
    let _ = LARGEST.try_with(|largest| largest.set(largest.get().max(size)));
}

// SAFETY: every call is passed to the system's allocator with its original arguments.
unsafe impl GlobalAlloc for TrackingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        record_size(layout.size());
        // SAFETY: the caller guarantees what the system's allocator requires.
        unsafe { System.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        record_size(layout.size());
        // SAFETY: as above.
        unsafe { System.alloc_zeroed(layout) }
    }

    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        record_size(size);
        // SAFETY: as above.
        unsafe { System.realloc(pointer, layout, size) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        // SAFETY: as above.
        unsafe { System.dealloc(pointer, layout) }
    }
}

/// The largest allocation that this thread made during `run`, in bytes, and the result of `run`.
pub(super) fn largest_in<T>(run: impl FnOnce() -> T) -> (usize, T) {
    LARGEST.set(0);
    let done = run();
    (LARGEST.get(), done)
}
