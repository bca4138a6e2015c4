//! The synchronization primitives of the commit queue. Its tests replace them with those of `loom`.

pub(super) use parking_lot::{Condvar, Mutex};

pub(super) use crate::runtime::{ThreadId, thread_id};
