//! Says how much disk space a command may take beside a store.
//!
//! A store on a full disk drops its history. A copy, a manual compaction or an undo file must not cause
//! that, so each checks its [`Room`] before it writes.

use std::io::{self, ErrorKind};
use std::path::Path;

use super::write::full_disk::SPARE_SPACE;
use crate::error::{Error, Result};
use crate::format::filename;
use crate::types::size;
use crate::vfs::{Access, Vfs};

/// The space for new files in the directory `target`, with which the store in `store` still works as before.
pub(crate) struct Room<'a> {
    pub(crate) vfs: &'a dyn Vfs,
    pub(crate) store: &'a Path,
    pub(crate) target: &'a Path,
    /// The bytes that the caller wants to stay free on the store's disk.
    pub(crate) kept_free: u64,
}

impl Room<'_> {
    /// Returns the bytes that may be written. Another device has no limit, because a write that fails
    /// there does no harm.
    pub(crate) fn size(&self) -> u64 {
        let Some((free, _)) = self.vfs.space(self.target) else { return u64::MAX };
        if self.vfs.device(self.target) != self.vfs.device(self.store) {
            return u64::MAX;
        }

        let reserve = self.vfs.open(&self.store.join(filename::RESERVE), Access::Read);
        let reserve_size = reserve.and_then(|file| file.size()).unwrap_or(0);
        free.saturating_sub(reserve_size + SPARE_SPACE + self.kept_free)
    }

    /// Fails unless `needed` bytes may be written. The message ends with `remedy`.
    pub(crate) fn check(&self, action: &'static str, needed: u64, remedy: &str) -> Result<()> {
        self.check_against(|| self.size(), action, needed, remedy)
    }

    /// Like [`Room::check`], for work that may take the bytes that `measure` returns.
    pub(super) fn check_against(
        &self,
        measure: impl Fn() -> u64,
        action: &'static str,
        needed: u64,
        remedy: &str,
    ) -> Result<()> {
        if needed <= measure() {
            return Ok(());
        }
        self.vfs.sync_space(self.target);
        let room = measure();
        if needed <= room {
            return Ok(());
        }

        let needed = size(needed);
        let room = size(room);
        let why =
            format!("that needs about {needed}, but the disk can spare only {room}; {remedy}");
        Err(Error::io(action, self.target, io::Error::new(ErrorKind::StorageFull, why)))
    }
}
