//! The process's one budget for the files that readers keep open, in case a writer removes them.

use std::sync::atomic::{AtomicU64, Ordering};

static TAKEN: AtomicU64 = AtomicU64::new(0);

/// The right to keep one file open.
#[derive(Debug)]
pub(crate) struct FileSlot(());

impl FileSlot {
    /// Takes a slot, unless the readers of this process already have `taken_max` together.
    pub(crate) fn take(taken_max: u64) -> Option<FileSlot> {
        let taken = TAKEN.fetch_add(1, Ordering::Relaxed);
        let slot = FileSlot(());
        (taken < taken_max).then_some(slot)
    }
}

impl Drop for FileSlot {
    fn drop(&mut self) {
        TAKEN.fetch_sub(1, Ordering::Relaxed);
    }
}
