//! The synchronization primitives of the commit queue. Its tests replace them with those of `loom`.

pub(super) use std::sync::atomic::AtomicBool;

pub(super) use parking_lot::{Condvar, Mutex};

pub(super) use crate::runtime::{ThreadId, thread_id};

/// How many times a writer spins before it sleeps. Spinning takes a few microseconds, about as long
/// as committing a group without a sync. Sleeping and waking up would take longer.
const SPINS_MAX: u32 = 100;

/// Spins until `is_done` returns true, but only briefly.
pub(super) fn spin_until(is_done: impl Fn() -> bool) {
    for _ in 0..SPINS_MAX {
        if is_done() {
            return;
        }
        std::hint::spin_loop();
    }
}
