//! Salvages a corrupt WAL into a new file.
//!
//! Invariants of the new WAL:
//! - It has the original's header and all of its intact records, in order.
//! - A gap frame records the offset and size of each omitted region. An empty gap means that
//!   operations are missing but no bytes. Only a tail that was never recorded as synced is omitted
//!   without a gap frame, since recovery would drop it as well.
//! - Its sequence numbers ascend, so it reads as intact. Out-of-order records are omitted.
//! - Each frame records all earlier bytes as synced, which is true once the file is synced. So any
//!   later error in a salvaged WAL is reported as corruption, never as a torn tail.

use std::path::Path;
use std::sync::Arc;

use super::frames::{FileExpectation, FileHeader};
use super::live_files::number_of;
use super::wal::{WalFrame, WalItem, WalRecord, WalTotals, read_wal};
use crate::error::{Error, Result};
use crate::format::BASE_VERSION;
use crate::format::frame::{self, BatchPayload, ClosePayload, EndPayload, FrameKind, GapPayload};
use crate::format::header::{FileKind, HEADER_SIZE, Header};
use crate::types::{FileId, SeqNo, StoreId};
use crate::vfs::{self, File, Vfs};

const BUFFER_SIZE: usize = 1 << 20;

/// A summary of the data that a salvage kept and omitted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Salvaged {
    /// The totals from reading the corrupt WAL.
    pub found: WalTotals,
    /// Frames kept.
    pub frames: u64,
    /// Batches kept.
    pub batches: u64,
    /// Operations in the kept batches.
    pub ops: u64,
    /// Gap frames in the new WAL, including gap frames copied from the original.
    pub gaps: u64,
    /// Bytes omitted because they were corrupt or held out-of-order records.
    pub lost_bytes: u64,
    /// Size of a torn tail in bytes.
    pub torn_bytes: u64,
    /// Whether the header was unreadable, so that the WAL's store id and creation time are lost.
    pub is_header_lost: bool,
    /// The size of the new WAL in bytes.
    pub size: u64,
}

impl Salvaged {
    /// Whether anything was left out that recovery would have kept.
    #[must_use]
    pub fn has_losses(&self) -> bool {
        self.lost_bytes > 0 || self.is_header_lost || self.found.ops_missing > 0
    }
}

/// Salvages the WAL `bad` into the new file `good`, calling `visit` with each part of `bad`. The
/// new file is complete and durable on return. If `good` is `None`, this is a dry run.
///
/// A WAL that is merely truncated, or has a torn tail, loses nothing.
///
/// # Errors
/// As [`read_wal`]; errors of the new file; [`Error::InvalidArgument`] when `good` exists.
pub fn salvage<E: From<Error>>(
    bad: &dyn File,
    expect: &FileExpectation,
    good: Option<(&dyn Vfs, &Path)>,
    visit: &mut dyn FnMut(&WalItem<'_>) -> Result<(), E>,
) -> Result<Salvaged, E> {
    let mut save = |good: Option<&Arc<dyn File>>| {
        let mut salvage = Salvage {
            bad,
            out: NewWal { file: good.cloned(), id: FileId(0), buffer: Vec::new(), written: 0 },
            pending: None,
            last: expect.first_seqno.map(|first| SeqNo(first.0.saturating_sub(1))),
            salvaged: Salvaged::default(),
        };
        let found = read_wal(bad, expect, &mut |item| {
            salvage.add_item(&item)?;
            visit(&item)
        })?;
        salvage.end(found).map_err(E::from)
    };

    match good {
        Some((vfs, path)) => write_new(vfs, path, bad.path(), |file| save(Some(file))),
        None => save(None),
    }
}

/// Creates a file with the content that `fill` writes; it is durable on return.
///
/// The file gets its final name last, so a crash never leaves a partial file under that name. An
/// existing file is never replaced. The new file gets the permissions of `source`.
pub(crate) fn write_new<T, E: From<Error>>(
    vfs: &dyn Vfs,
    path: &Path,
    source: &Path,
    fill: impl FnOnce(&Arc<dyn File>) -> Result<T, E>,
) -> Result<T, E> {
    let private = vfs.with_permissions_of(source);
    let vfs = private.as_deref().unwrap_or(vfs);
    refuse_existing(vfs, path)?;

    let temp = path.with_added_extension("tmp");
    let file = vfs.create(&temp).map_err(|error| match vfs.exists(&temp) {
        Ok(true) => {
            let what = format!("{} already exists: an interrupted run left it behind, or another process is writing it", temp.display());
            Error::InvalidArgument(what)
        }
        _ => error,
    })?;

    let done = fill(&file).and_then(|filled| {
        publish(vfs, &*file, &temp, path)?;
        Ok(filled)
    });
    if done.is_err() {
        // If the removal fails, the temporary file remains. That is harmless, because nothing reads
        // it.
        let _ = vfs.remove(&temp);
    }
    done
}

fn refuse_existing(vfs: &dyn Vfs, path: &Path) -> Result<()> {
    if vfs.exists(path)? {
        return Err(Error::InvalidArgument(format!("{} exists", path.display())));
    }
    Ok(())
}

/// Syncs the temporary file, gives it its final name, and syncs the directory. A hard link is tried
/// before a rename, because a link never replaces an existing file.
fn publish(vfs: &dyn Vfs, file: &dyn File, temp: &Path, path: &Path) -> Result<()> {
    file.sync()?;
    match vfs.link(temp, path) {
        Ok(()) => vfs.remove(temp)?,
        Err(error) => {
            refuse_existing(vfs, path)?;
            if !vfs::cannot_link(&error) {
                return Err(error);
            }
            vfs.rename(temp, path)?;
        }
    }
    vfs.sync_dir(path.parent().unwrap_or(Path::new("")))
}

/// A region of the corrupt WAL that is left out of the new WAL.
#[derive(Clone, Copy)]
struct Omitted {
    gap: GapPayload,
    /// Whether the region is corruption, as opposed to the result of a crash.
    is_corruption: bool,
}

struct Salvage<'f> {
    bad: &'f dyn File,
    out: NewWal,
    /// The region omitted since the last kept frame.
    pending: Option<Omitted>,
    last: Option<SeqNo>,
    salvaged: Salvaged,
}

impl Salvage<'_> {
    fn add_item(&mut self, item: &WalItem<'_>) -> Result<()> {
        match item {
            WalItem::Header(header) => self.header(header),
            WalItem::Hole(hole) => self.leave_out(hole.offset, hole.size, hole.is_corruption()),
            WalItem::Frame(frame) => self.frame(frame)?,
            WalItem::Unused { .. } => {}
        }
        Ok(())
    }

    fn header(&mut self, report: &FileHeader) {
        self.salvaged.is_header_lost = report.header.is_none();
        let header = report.header.unwrap_or_else(|| Header {
            kind: FileKind::Wal,
            version: BASE_VERSION,
            id: report.id.unwrap_or_default(),
            store: StoreId(0),
            number: number_of(self.bad.path()),
            created_ms: 0,
        });
        self.out.id = header.id;
        self.out.buffer.extend_from_slice(&header.encode());
    }

    fn leave_out(&mut self, offset: u64, size: u64, is_corruption: bool) {
        let empty = Omitted { gap: GapPayload { offset, size: 0 }, is_corruption: false };
        let omitted = self.pending.get_or_insert(empty);
        omitted.gap.size = offset + size - omitted.gap.offset;
        omitted.is_corruption |= is_corruption;
    }

    fn frame(&mut self, frame: &WalFrame<'_>) -> Result<()> {
        match frame.content {
            WalRecord::Nonsense => {
                self.leave_out(frame.offset, frame.size, /* is_corruption */ true)
            }
            WalRecord::Batch(payload, count) => {
                let expected = self.last.map_or(payload.first, |last| last.plus(1));
                if payload.first < expected {
                    self.leave_out(frame.offset, frame.size, /* is_corruption */ true);
                    return Ok(());
                }
                if payload.first > expected {
                    self.leave_out(frame.offset, 0, /* is_corruption */ true);
                }

                self.last = Some(SeqNo((payload.first.0 + count).saturating_sub(1)));
                self.salvaged.batches += 1;
                self.salvaged.ops += count;
                let first = BatchPayload::encode_first(payload.first);
                self.keep(FrameKind::Batch, &[&first, payload.batch])?;
            }
            WalRecord::Mark(mark) => self.keep(FrameKind::Mark, &[&mark.encode()])?,
            WalRecord::Time(time) => self.keep(FrameKind::Time, &[&time.encode()])?,
            WalRecord::Close(close) => {
                // Each close frame stores the offset of the WAL's first close frame. Convert that
                // offset to the corresponding offset in the new file.
                let back = frame.offset - close.wal_end;
                self.write_gap()?;
                let wal_end = self.out.offset().saturating_sub(back);
                self.keep(FrameKind::Close, &[&ClosePayload { wal_end, ..close }.encode()])?;
            }
            WalRecord::End(_) => {
                self.write_gap()?;
                let wal_end = self.out.offset();
                self.keep(FrameKind::End, &[&EndPayload { wal_end }.encode()])?;
            }
            WalRecord::Gap(gap) => {
                self.salvaged.gaps += 1;
                self.keep(FrameKind::Gap, &[&gap.encode()])?;
            }
        }
        Ok(())
    }

    fn keep(&mut self, kind: FrameKind, payload: &[&[u8]]) -> Result<()> {
        self.write_gap()?;
        self.salvaged.frames += 1;
        self.out.frame(kind, payload)
    }

    /// Writes a gap frame for the region omitted since the last kept frame, if any.
    fn write_gap(&mut self) -> Result<()> {
        let Some(Omitted { gap, .. }) = self.pending.take() else { return Ok(()) };
        self.salvaged.gaps += 1;
        self.salvaged.lost_bytes += gap.size;
        self.out.frame(FrameKind::Gap, &[&gap.encode()])
    }

    fn end(mut self, found: WalTotals) -> Result<Salvaged> {
        match self.pending {
            Some(Omitted { gap, is_corruption: false }) => self.salvaged.torn_bytes = gap.size,
            _ => self.write_gap()?,
        }
        self.out.flush()?;
        Ok(Salvaged { found, size: self.out.offset(), ..self.salvaged })
    }
}

/// The WAL being written. In a dry run there is no file, and only offsets are tracked.
struct NewWal {
    file: Option<Arc<dyn File>>,
    id: FileId,
    buffer: Vec<u8>,
    written: u64,
}

impl NewWal {
    fn offset(&self) -> u64 {
        self.written + self.buffer.len() as u64
    }

    fn frame(&mut self, kind: FrameKind, payload: &[&[u8]]) -> Result<()> {
        let offset = self.offset();
        // Record everything before this frame as synced. The first frame records 0, since only the
        // header precedes it.
        let synced_upto = if offset > HEADER_SIZE as u64 { offset } else { 0 };
        frame::encode(&mut self.buffer, self.id, offset, kind, synced_upto, payload);
        if self.buffer.len() > BUFFER_SIZE { self.flush() } else { Ok(()) }
    }

    fn flush(&mut self) -> Result<()> {
        if let Some(file) = &self.file {
            file.write_at(&self.buffer, self.written)?;
        }
        self.written = self.offset();
        self.buffer.clear();
        Ok(())
    }
}
