//! Finds out whether the newest WAL of a store was closed, and whether its writer still runs.

use std::path::{Path, PathBuf};

use super::live_files;
use super::wal::{WalItem, WalRecord, read_wal};
use crate::error::{Error, Result};
use crate::format::header::HEADER_SIZE;
use crate::record::{ScanItem, Scanner};
use crate::types::FileId;
use crate::vfs::os::OsVfs;
use crate::vfs::{Access, Vfs};

/// The end of a WAL, as far as its parts have been read.
#[derive(Debug, Default)]
pub(crate) struct WalEnd {
    pub(crate) path: PathBuf,
    id: Option<FileId>,
    /// The offset after the last frame that recovery reads.
    offset: u64,
    /// The number of consecutive close frames there. A clean close writes two.
    close_count: u64,
    has_end_frame: bool,
    pub(crate) is_torn: bool,
}

/// The writer of a WAL that is not closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(not(target_os = "linux"), allow(dead_code, reason = "only Linux lists its locks"))]
pub(crate) enum Writer {
    Running { pid: u32 },
    Gone,
    Unknown,
}

impl WalEnd {
    /// Reads the newest WAL of a store.
    pub(crate) fn of_store(dir: &Path) -> Result<WalEnd> {
        let mut end = WalEnd::default();
        if let Some((path, expect)) = live_files::live(&OsVfs, dir)?.wals.last() {
            read_wal::<Error>(&*OsVfs.open(path, Access::Read)?, expect, &mut |item| {
                end.add(&item);
                Ok(())
            })?;
        }
        Ok(end)
    }

    /// Takes the next part into account. A header begins another WAL.
    pub(crate) fn add(&mut self, item: &WalItem<'_>) {
        match item {
            WalItem::Header(header) => {
                let path = header.path.clone();
                *self =
                    WalEnd { path, id: header.id, offset: HEADER_SIZE as u64, ..WalEnd::default() };
            }
            WalItem::Frame(frame) if !self.is_torn => {
                let is_close = matches!(frame.content, WalRecord::Close(_));
                self.close_count = if is_close { self.close_count + 1 } else { 0 };
                self.has_end_frame = matches!(frame.content, WalRecord::End(_));
                self.offset = frame.offset + frame.size;
            }
            WalItem::Hole(_) => self.is_torn = true,
            WalItem::Frame(_) | WalItem::Unused { .. } => {}
        }
    }

    /// Returns the writer, if this is the newest WAL of the store in `dir` and is not closed.
    pub(crate) fn writer(&self, dir: &Path) -> Result<Option<Writer>> {
        let is_closed = self.has_end_frame || (self.close_count >= 2 && !self.is_torn);
        let is_live = self.path.extension().is_some_and(|it| it == "wal");
        if is_closed || !is_live {
            return Ok(None);
        }
        let Some(id) = self.id else { return Ok(None) };

        let writer = lock_holder(dir);
        let live = live_files::live(&OsVfs, dir)?;
        if live.wals.last().is_none_or(|(_, newest)| newest.id != Some(id)) {
            return Ok(None);
        }

        // The writer may have closed the store, and exited, since the WAL was read.
        let file = OsVfs.open(&self.path, Access::Read)?;
        let mut rest = Scanner::new(&*file, id, self.offset, None)?;
        if writer == Writer::Gone && matches!(rest.next()?, Some(ScanItem::Frame { .. })) {
            return Ok(None);
        }
        Ok(Some(writer))
    }
}

/// Looks for the holder of a store's lock. Trying to take the lock could make a writer's open fail.
#[cfg(target_os = "linux")]
fn lock_holder(dir: &Path) -> Writer {
    if !OsVfs.exists(Path::new("/proc/locks")).unwrap_or(false) {
        return Writer::Unknown;
    }
    match OsVfs::lock_holder(&dir.join(crate::format::filename::LOCK)) {
        Some(pid) => Writer::Running { pid },
        None => Writer::Gone,
    }
}

#[cfg(not(target_os = "linux"))]
fn lock_holder(_: &Path) -> Writer {
    Writer::Unknown
}
