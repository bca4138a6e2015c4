//! Says how much disk space a command may take beside a store.
//!
//! A store on a full disk drops its history, and a server refuses writes even earlier. A backup, a manual
//! compaction or an undo file must cause neither, so each asks [`room`] before it writes.

use std::io::{self, ErrorKind};
use std::path::Path;

use super::write::full_disk::SPARE_SPACE;
use crate::error::Error;
use crate::format::filename;
use crate::vfs::{Access, Vfs};

/// A server keeps this many bytes free for deletes, because a delete must write before it frees space.
const SERVER_RESERVE: u64 = 256 << 20;

/// Returns the free space below which a server refuses writes, on a disk of this capacity.
fn server_threshold(capacity: u64) -> u64 {
    SERVER_RESERVE.min(capacity / 4)
}

/// Whether a server accepts only reads and deletes on the disk of `dir`.
pub(crate) fn is_nearly_full(vfs: &dyn Vfs, dir: &Path) -> bool {
    vfs.space(dir).is_some_and(|(free, capacity)| free < server_threshold(capacity))
}

/// Returns how many bytes a command may write into the directory `target`, so that the store in `store`
/// still works as before.
pub(crate) fn room(vfs: &dyn Vfs, store: &Path, target: &Path) -> u64 {
    let Some((free, capacity)) = vfs.space(target) else { return u64::MAX };
    // Two volumes of one pool are different devices, but they share their capacity and their free space.
    if vfs.space(store).is_none_or(|(_, own_capacity)| own_capacity != capacity) {
        return free;
    }

    let reserve = vfs.open(&store.join(filename::RESERVE), Access::Read);
    let mut kept = reserve.and_then(|file| file.size()).unwrap_or(0) + SPARE_SPACE;
    if vfs.exists(&store.join(filename::SOCKET)).unwrap_or(false) {
        kept += server_threshold(capacity);
    }
    free.saturating_sub(kept)
}

/// Returns the error of a command that needs more bytes than its [`room`].
pub(crate) fn refusal(
    action: &'static str,
    dir: &Path,
    (needed, room): (u64, u64),
    remedy: &str,
) -> Error {
    let mib = |bytes: u64| bytes as f64 / f64::from(1 << 20);
    let why = format!(
        "that needs about {:.1} MiB, but the disk can spare only {:.1} MiB; {remedy}",
        mib(needed),
        mib(room)
    );
    Error::io(action, dir, io::Error::new(ErrorKind::StorageFull, why))
}
