//! Salvages a damaged log into a new one.
//!
//! Invariants of the new log:
//! - It has the old log's header, and all of its whole records, in order.
//! - Where something was left out, a gap frame says where and how much; an empty gap means that
//!   operations are missing but no bytes. Only a tail that no promise covers is left out without
//!   one, since recovery would drop it as well.
//! - Its sequence numbers ascend, so it reads as sound. Records that go backwards are left out.
//! - Each frame promises everything before it, which is true once the file is synced: any later
//!   harm to a salvaged log is damage, never a torn tail.

use std::path::Path;
use std::sync::Arc;

use super::frames::{Expect, FileHeader};
use super::store::number_of;
use super::wal::{LogFrame, LogItem, LogRecord, LogTotals, read_log};
use crate::error::{Error, Result};
use crate::format::FORMAT_VERSION;
use crate::format::frame::{self, BatchPayload, ClosePayload, EndPayload, FrameKind, GapPayload};
use crate::format::header::{FileKind, HEADER_SIZE, Header};
use crate::types::{FileId, SeqNo, StoreId};
use crate::vfs::{self, File, Vfs};

const BUFFER_SIZE: usize = 1 << 20;

/// What a salvage kept, and what it left out.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Salvaged {
    /// What the damaged log holds.
    pub found: LogTotals,
    /// Frames kept.
    pub frames: u64,
    /// Batches among them.
    pub batches: u64,
    /// Operations in those batches.
    pub ops: u64,
    /// Gaps in the new log, including those of the old one.
    pub gaps: u64,
    /// Bytes left out that belonged to the log: damage, and records out of order.
    pub lost_bytes: u64,
    /// Size of a torn tail in bytes.
    pub torn_bytes: u64,
    /// The header was unreadable, so the log's store and creation time are lost.
    pub is_header_lost: bool,
    /// Size of the new log in bytes.
    pub size: u64,
}

impl Salvaged {
    /// Whether anything was left out that recovery would have kept.
    #[must_use]
    pub fn has_losses(&self) -> bool {
        self.lost_bytes > 0 || self.is_header_lost || self.found.ops_missing > 0
    }
}

/// Salvages `bad` into the new file `good`, calling `visit` with each part. The file is complete
/// and durable on return; without `good`, this only counts.
///
/// A log that is merely truncated, or has a torn tail, loses nothing.
///
/// # Errors
/// As [`read_log`]; errors of the new file; [`Error::InvalidArgument`] when `good` exists.
pub fn salvage<E: From<Error>>(
    bad: &dyn File,
    expect: &Expect,
    good: Option<(&dyn Vfs, &Path)>,
    visit: &mut dyn FnMut(&LogItem<'_>) -> Result<(), E>,
) -> Result<Salvaged, E> {
    let mut save = |good: Option<&Arc<dyn File>>| {
        let mut salvage = Salvage {
            bad,
            out: NewLog { file: good.cloned(), id: FileId(0), buffer: Vec::new(), written: 0 },
            pending: None,
            last: expect.first_seqno.map(|first| SeqNo(first.0.saturating_sub(1))),
            salvaged: Salvaged::default(),
        };
        let found = read_log(bad, expect, &mut |item| {
            salvage.take(&item)?;
            visit(&item)
        })?;
        salvage.end(found).map_err(E::from)
    };
    match good {
        Some((vfs, path)) => write_new(vfs, (path, bad.path()), |file| save(Some(file))),
        None => save(None),
    }
}

/// Creates a file with the content that `fill` writes; it is durable on return.
///
/// The file gets its name last, so a crash never leaves half of it, and no existing file is replaced. It is as private
/// as its `source`.
pub(super) fn write_new<T, E: From<Error>>(
    vfs: &dyn Vfs,
    (path, source): (&Path, &Path),
    fill: impl FnOnce(&Arc<dyn File>) -> Result<T, E>,
) -> Result<T, E> {
    let private = vfs.with_permissions_of(source);
    let vfs = private.as_deref().unwrap_or(vfs);
    refuse_existing(vfs, path)?;
    let temp = path.with_added_extension("tmp");
    let file = vfs.create(&temp).map_err(|error| match vfs.exists(&temp) {
        Ok(true) => {
            let what = format!("{} is left over, or somebody is at it", temp.display());
            Error::InvalidArgument(what)
        }
        _ => error,
    })?;
    let done = fill(&file)
        .and_then(|filled| publish(vfs, &*file, &temp, path).map(|()| filled).map_err(E::from));
    if done.is_err() {
        // If this fails, the file stays under a name that nothing reads.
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

/// Makes the content durable, then the name. A hard link cannot replace a file, so it is tried first.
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

struct Salvage<'f> {
    bad: &'f dyn File,
    out: NewLog,
    /// What was left out since the last frame kept, and whether it is damage.
    pending: Option<(GapPayload, bool)>,
    last: Option<SeqNo>,
    salvaged: Salvaged,
}

impl Salvage<'_> {
    fn take(&mut self, item: &LogItem<'_>) -> Result<()> {
        match item {
            LogItem::Header(header) => self.header(header),
            LogItem::Hole(hole) => self.leave_out(hole.offset, hole.size, hole.is_damage()),
            LogItem::Frame(frame) => self.frame(frame)?,
            LogItem::Unused { .. } => {}
        }
        Ok(())
    }

    fn header(&mut self, report: &FileHeader) {
        self.salvaged.is_header_lost = report.header.is_none();
        let header = report.header.unwrap_or_else(|| Header {
            kind: FileKind::Wal,
            version: FORMAT_VERSION,
            id: report.id.unwrap_or_default(),
            store: StoreId(0),
            number: number_of(self.bad.path()),
            created_ms: 0,
        });
        self.out.id = header.id;
        self.out.buffer.extend_from_slice(&header.encode());
    }

    fn leave_out(&mut self, offset: u64, size: u64, is_damage: bool) {
        let (gap, is_lost) = self.pending.get_or_insert((GapPayload { offset, size: 0 }, false));
        gap.size = offset + size - gap.offset;
        *is_lost |= is_damage;
    }

    fn frame(&mut self, frame: &LogFrame<'_>) -> Result<()> {
        match frame.content {
            LogRecord::Nonsense => self.leave_out(frame.offset, frame.size, true),
            LogRecord::Batch(payload, count) => {
                let expected = self.last.map_or(payload.first, |last| last.plus(1));
                if payload.first < expected {
                    self.leave_out(frame.offset, frame.size, true);
                    return Ok(());
                }
                if payload.first > expected {
                    self.leave_out(frame.offset, 0, true);
                }
                self.last = Some(SeqNo((payload.first.0 + count).saturating_sub(1)));
                self.salvaged.batches += 1;
                self.salvaged.ops += count;
                let first = BatchPayload::encode_first(payload.first);
                self.keep(FrameKind::Batch, &[&first, payload.batch])?;
            }
            LogRecord::Mark(mark) => self.keep(FrameKind::Mark, &[&mark.encode()])?,
            LogRecord::Time(time) => self.keep(FrameKind::Time, &[&time.encode()])?,
            LogRecord::Close(close) => {
                // The second close frame says where the first is.
                let back = frame.offset - close.log_end;
                self.write_gap()?;
                let log_end = self.out.offset().saturating_sub(back);
                self.keep(FrameKind::Close, &[&ClosePayload { log_end, ..close }.encode()])?;
            }
            LogRecord::End(_) => {
                self.write_gap()?;
                let log_end = self.out.offset();
                self.keep(FrameKind::End, &[&EndPayload { log_end }.encode()])?;
            }
            LogRecord::Gap(gap) => {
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

    /// Records what was left out before the next frame.
    fn write_gap(&mut self) -> Result<()> {
        let Some((gap, _)) = self.pending.take() else { return Ok(()) };
        self.salvaged.gaps += 1;
        self.salvaged.lost_bytes += gap.size;
        self.out.frame(FrameKind::Gap, &[&gap.encode()])
    }

    fn end(mut self, found: LogTotals) -> Result<Salvaged> {
        match self.pending {
            Some((gap, false)) => self.salvaged.torn_bytes = gap.size,
            _ => self.write_gap()?,
        }
        self.out.flush()?;
        Ok(Salvaged { found, size: self.out.offset(), ..self.salvaged })
    }
}

/// The new log; without a file, only offsets are counted.
struct NewLog {
    file: Option<Arc<dyn File>>,
    id: FileId,
    buffer: Vec<u8>,
    written: u64,
}

impl NewLog {
    fn offset(&self) -> u64 {
        self.written + self.buffer.len() as u64
    }

    fn frame(&mut self, kind: FrameKind, payload: &[&[u8]]) -> Result<()> {
        let offset = self.offset();
        // The header alone is not worth a promise.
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
