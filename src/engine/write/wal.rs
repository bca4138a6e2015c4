//! The write-ahead log: the live log, and older ones that may not be fully synced yet.
//!
//! Invariants:
//! - Every acknowledged record lies within the log size recorded in the durable manifest.
//! - `synced_upto` is a promise: everything before it in this log, and everything in all older
//!   logs, is on stable storage. It is 0 until the first sync.
//! - After a sync a mark is appended before anything is acknowledged. It is not synced itself: a
//!   kill keeps it, and after a power loss the records speak for themselves.
//! - A failed write or sync is never retried: the caller poisons the store. But a write that there is
//!   no space for ([`vfs::is_refusal`]) has changed nothing, and the next one takes its place.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use parking_lot::Mutex;

use super::manifest::Manifest;
use crate::engine::counters::HandleCounters;
use crate::engine::tree::files::{FIRST_FRAME, Failure, Files, TAIL_ROOM, check_in_place};
use crate::error::Result;
use crate::format::edit::{Edit, LogMeta, Reason};
use crate::format::frame::{self, ClosePayload, EndPayload, FrameKind, MarkPayload, TimePayload};
use crate::format::timeline::MARK_MS;
use crate::record::{Writer, WrittenFrame};
use crate::types::{FileNumber, SeqNo};
use crate::vfs::{self, File, Fill};

/// Syncs count as frequent if there is at least one per this many bytes of log.
const BYTES_PER_SYNC: u64 = 64 << 10;

/// After this many bytes of unsynced records, check that the log file is still in place.
const LOOK_BYTES: u64 = 64 << 10;

/// With more dirty bytes than this, write back before a sync that blocks writers.
const WRITE_BACK_SIZE: u64 = 1 << 20;

/// Growing a log by more than this at once would make a writer wait for the zeros.
const ZEROS_STEP_MAX: u64 = 1 << 20;

/// How far [`crate::runtime::Runtime::rough_ms`] is taken to be behind at most.
const ROUGH_MS: u64 = 50;

/// Size in the log of a mark of the time.
pub(crate) const TIME_SIZE: u64 = frame::frame_size(16) as u64;

#[derive(Debug)]
pub(crate) struct Wal {
    files: Arc<Files>,
    counters: Arc<HandleCounters>,
    meta: LogMeta,
    file: Arc<dyn File>,
    writer: Writer,
    synced_upto: u64,
    /// Where the log ended at the last check that it is in place, and its last frame then.
    seen_upto: u64,
    seen: Option<WrittenFrame>,
    /// Number of syncs of this log, which decides whether zero-filling pays off.
    syncs: u64,
    /// The end of the log at its last sync, and how long that took in microseconds; `None` once reported.
    last_sync: Option<(u64, u64)>,
    /// Older logs whose bytes may not be on stable storage, oldest first.
    unsynced: Vec<(FileNumber, Arc<dyn File>)>,
    /// The next log, if the manifest has it but there was no space to end this one.
    next: Option<(LogMeta, Arc<dyn File>)>,
    /// The latest mark of the time in this log.
    timed_ms: Option<u64>,
    /// Whether frames were written since the log was opened.
    touched: bool,
    /// Whether something acknowledged may not be on stable storage.
    dirty: bool,
}

/// The state of a log that was read.
#[derive(Debug, Default)]
pub(crate) struct Resumed {
    /// Where the next frame goes.
    pub(crate) end: u64,
    /// How far it is synced, according to its frames.
    pub(crate) synced_upto: u64,
    /// Its latest mark of the time.
    pub(crate) timed_ms: Option<u64>,
    /// Whether it or an older log has records that no promise covers.
    pub(crate) dirty: bool,
    /// Older logs whose bytes may not be on stable storage, oldest first.
    pub(crate) unsynced: Vec<(FileNumber, Arc<dyn File>)>,
}

impl Wal {
    /// A log that was just created.
    pub(crate) fn fresh(
        files: &Arc<Files>,
        counters: &Arc<HandleCounters>,
        (meta, file): (LogMeta, Arc<dyn File>),
    ) -> Wal {
        let at = Resumed { end: FIRST_FRAME, ..Resumed::default() };
        Wal::resume(files, counters, (meta, file), at)
    }

    /// Continues a log that was read.
    pub(crate) fn resume(
        files: &Arc<Files>,
        counters: &Arc<HandleCounters>,
        (meta, file): (LogMeta, Arc<dyn File>),
        at: Resumed,
    ) -> Wal {
        if at.synced_upto > 0 {
            *files.promises.log.lock() = Some((meta.number, at.synced_upto));
        }
        Wal {
            files: Arc::clone(files),
            counters: Arc::clone(counters),
            writer: Writer::new(Arc::clone(&file), meta.id, at.end),
            meta,
            file,
            synced_upto: at.synced_upto,
            seen_upto: at.end,
            seen: None,
            // A log that was synced before is assumed to be synced often: most likely many
            // short-lived processes use it in turn.
            syncs: if at.synced_upto > 0 { at.end / BYTES_PER_SYNC + 1 } else { 0 },
            last_sync: None,
            unsynced: at.unsynced,
            next: None,
            timed_ms: at.timed_ms,
            touched: false,
            dirty: at.dirty,
        }
    }

    pub(crate) fn number(&self) -> FileNumber {
        self.meta.number
    }

    /// The last sync, if it has not been reported yet.
    pub(super) fn take_last_sync(&mut self) -> Option<(u64, u64)> {
        self.last_sync.take()
    }

    pub(super) fn touched(&self) -> bool {
        self.touched
    }

    /// Whether something acknowledged may not be on stable storage.
    pub(crate) fn is_dirty(&self) -> bool {
        self.dirty
    }

    /// Whether `size` bytes of records fit into the size that the manifest records.
    pub(crate) fn has_room_for(&self, size: u64) -> bool {
        self.writer.end() + size + TAIL_ROOM <= self.meta.size
    }

    /// Makes room for `size` bytes of records.
    pub(super) fn reserve(&mut self, size: u64, manifest: &Mutex<Manifest>) -> Result<(), Failure> {
        if self.has_room_for(size) {
            return Ok(());
        }
        let needed = self.writer.end() + size + TAIL_ROOM;
        let fill = self.fill();
        let step = match fill {
            Fill::Zeros => self.meta.size.min(ZEROS_STEP_MAX),
            Fill::Reserve => 3 * self.meta.size,
        };
        let wanted = needed.max(self.meta.size + step).next_multiple_of(4096);
        let grown = match self.file.allocate(wanted, fill) {
            Ok(()) => wanted,
            // The disk is nearly full: what this write needs may still fit.
            Err(error) if vfs::is_refusal(&error) => {
                let least = needed.next_multiple_of(4096);
                self.file.allocate(least, fill).map_err(Failure::Refused)?;
                least
            }
            Err(error) => return Err(Failure::Refused(error)),
        };
        // The size must be durable before the manifest relies on it. Rule 3: the manifest does rely
        // on it.
        if let Err(error) = self.file.sync() {
            self.revoke_close();
            return Err(Failure::Poison(error));
        }
        let edit = Edit {
            reason: Reason::Grow,
            logs_grown: vec![(self.meta.number, grown)],
            ..Edit::default()
        };
        // Rule 3: the manifest records each growth before the new space holds anything acknowledged.
        manifest.lock().append(edit)?;
        self.meta.size = grown;
        Ok(())
    }

    /// Overwriting zeros makes each sync about twice as fast, but the zeros have to be written
    /// first: worth it if syncs are frequent, wasted on a bulk load.
    fn fill(&self) -> Fill {
        let frequent = self.syncs * BYTES_PER_SYNC >= self.writer.end();
        if frequent { Fill::Zeros } else { Fill::Reserve }
    }

    /// The time, if the next batch needs a mark of it: the last one is a second old, or the clock has gone back.
    #[inline]
    pub(super) fn time_due(&self) -> Option<u64> {
        let is_marked = |now_ms: u64, margin_ms: u64| {
            self.timed_ms
                .is_some_and(|at| now_ms.wrapping_add(margin_ms).wrapping_sub(at) < MARK_MS)
        };
        // The exact clock would cost a buffered write several hundredths of its time.
        if is_marked(self.files.runtime.rough_ms(), ROUGH_MS) {
            return None;
        }
        Some(self.files.runtime.now_ms()).filter(|now_ms| !is_marked(*now_ms, 0))
    }

    /// Adds a mark of the time, unless it is the latest one.
    pub(crate) fn push_time(&mut self, time: TimePayload) {
        if self.timed_ms.replace(time.time_ms) != Some(time.time_ms) {
            self.writer.push(FrameKind::Time, self.synced_upto, &[&time.encode()]);
        }
    }

    /// Adds a batch's record to what [`Wal::write`] will write. If it has at least `apart` bytes, it is not copied.
    pub(crate) fn push_batch(&mut self, first: SeqNo, batch: &[u8], apart: usize) {
        let payload: [&[u8]; 2] = [&first.0.to_le_bytes(), batch];
        self.writer.push_but(FrameKind::Batch, self.synced_upto, &payload, apart);
    }

    /// Size in the log of a batch of `size` encoded bytes.
    pub(crate) fn record_size(size: u64) -> u64 {
        frame::frame_size(8 + size as usize) as u64
    }

    /// The files with so much unsynced data that it should be written back before a sync.
    pub(crate) fn behind(&self) -> Vec<Arc<dyn File>> {
        let size = self.writer.end() - self.synced_upto;
        if !self.dirty || size < WRITE_BACK_SIZE && self.unsynced.is_empty() {
            return Vec::new();
        }
        let older = self.unsynced.iter().map(|(_, file)| file);
        older.chain([&self.file]).map(Arc::clone).collect()
    }

    /// Hands everything pushed to the kernel with one write, and a mark with it if one is due. `apart` are the batches that were not copied.
    pub(crate) fn write(&mut self, apart: &[&[u8]]) -> Result<()> {
        // Load first: a swap on every write would cost more.
        let due = &self.files.promises.mark_due;
        if due.load(Ordering::Relaxed) && due.swap(false, Ordering::AcqRel) {
            self.push_mark();
        }
        self.write_pushed(apart)?;
        self.dirty = true;
        Ok(())
    }

    fn write_pushed(&mut self, apart: &[&[u8]]) -> Result<()> {
        let size = self.writer.pending_size() as u64;
        if let Err(error) = self.writer.write_with(apart) {
            // It may have been for a mark that there was no space.
            self.files.promises.mark_due.store(true, Ordering::Release);
            self.timed_ms = None;
            return Err(error);
        }
        self.touched = true;
        self.counters.wal_bytes.add(size);
        if self.writer.end() - self.seen_upto > LOOK_BYTES { self.check_in_place() } else { Ok(()) }
    }

    /// Nothing may be acknowledged that is in a file that the next open would not find.
    fn check_in_place(&mut self) -> Result<()> {
        self.seen_upto = self.writer.end();
        let before = std::mem::replace(&mut self.seen, self.writer.trace());
        check_in_place(&*self.file, before)
    }

    /// Bytes pushed but not written yet.
    pub(crate) fn pending_size(&self) -> usize {
        self.writer.pending_size()
    }

    /// Makes everything written durable, older logs first, and leaves a mark that says so.
    pub(crate) fn sync(&mut self) -> Result<()> {
        if let Err(error) = self.sync_written() {
            // Rule 6: a failed sync is not retried, since the kernel may have dropped the data.
            self.revoke_close();
            return Err(error);
        }
        // Rule 2: a promise is true when it is made, and it includes the last record.
        self.promise();
        self.mark()
    }

    /// Called after a failed sync. If the log still ends with the close frames of the previous
    /// handle, a mark after them, which promises nothing new, keeps the log from counting as closed:
    /// the next open must not rely on data that the kernel may have dropped. Best effort.
    fn revoke_close(&mut self) {
        if !self.touched {
            let _ = self.mark();
        }
    }

    /// Makes everything written durable, older logs first, without recording it anywhere.
    pub(crate) fn sync_written(&mut self) -> Result<()> {
        let started = self.files.runtime.monotonic_us();
        // Rule 4: a durable record in a new log waits until the old one is synced.
        for (_, file) in &self.unsynced {
            file.sync()?;
        }
        self.unsynced.clear();
        // Rule 11: durable means synced.
        self.file.sync()?;
        let us = self.files.runtime.monotonic_us().saturating_sub(started);
        self.counters.sync(us);
        self.last_sync = Some((self.writer.end(), us));
        self.syncs += 1;
        self.check_in_place()
    }

    /// Records that everything written so far, here and in the older logs, is durable.
    pub(crate) fn promise(&mut self) {
        self.dirty = false;
        self.synced_upto = self.writer.end();
        *self.files.promises.log.lock() = Some((self.meta.number, self.synced_upto));
    }

    /// Appends a mark, which says how far this log and the manifest are synced. If there is no space for it, the next write
    /// brings it: what it says is true all the same.
    pub(crate) fn mark(&mut self) -> Result<()> {
        self.files.promises.mark_due.store(false, Ordering::Release);
        self.push_mark();
        self.write_if_there_is_space()
    }

    fn write_if_there_is_space(&mut self) -> Result<()> {
        match self.write_pushed(&[]) {
            Err(error) if vfs::is_refusal(&error) => Ok(()),
            written => written,
        }
    }

    /// Whether a mark still leaves enough room for the end or close frames.
    pub(super) fn has_room_to_mark(&self) -> bool {
        self.writer.end() + TAIL_ROOM / 2 <= self.meta.size
    }

    fn push_mark(&mut self) {
        let (manifest, manifest_synced) = *self.files.promises.manifest.lock();
        let mark = MarkPayload { manifest, manifest_synced };
        self.writer.push(FrameKind::Mark, self.synced_upto, &[&mark.encode()]);
    }

    /// Size of the log so far, in bytes.
    pub(crate) fn size_bytes(&self) -> u64 {
        self.writer.end()
    }

    /// Ends this log and continues in a new one, with room for `expected` bytes if that costs nothing.
    pub(crate) fn rotate(
        &mut self,
        manifest: &Mutex<Manifest>,
        expected: u64,
    ) -> Result<(), Failure> {
        let (meta, file) = match self.next.take() {
            Some(next) => next,
            None => self.create_next(manifest, expected)?,
        };
        if let Err(error) = self.end() {
            self.next = Some((meta, file));
            return Err(Failure::of_append(error));
        }
        self.unsynced.push((self.meta.number, Arc::clone(&self.file)));
        self.writer = Writer::new(Arc::clone(&file), meta.id, FIRST_FRAME);
        (self.meta, self.file) = (meta, file);
        (self.synced_upto, self.syncs, self.timed_ms) = (0, 0, None);
        (self.seen_upto, self.seen) = (FIRST_FRAME, None);
        *self.files.promises.log.lock() = None;
        self.mark().map_err(Failure::Poison)
    }

    /// Creates the next log, and adds it to the manifest.
    fn create_next(
        &self,
        manifest: &Mutex<Manifest>,
        expected: u64,
    ) -> Result<(LogMeta, Arc<dyn File>), Failure> {
        manifest.lock().mend()?;
        let fill = self.fill();
        let expected = if fill == Fill::Reserve { expected } else { 0 };
        let next = self.files.create_log(fill, 0, expected).map_err(Failure::Refused)?;
        let edit = Edit { reason: Reason::Rotate, logs_added: vec![next.0], ..Edit::default() };
        // If this fails the new file stays: the edit may be durable all the same.
        manifest.lock().append(edit)?;
        Ok(next)
    }

    fn end(&mut self) -> Result<()> {
        let end = EndPayload { log_end: self.writer.end() };
        self.writer.push(FrameKind::End, self.synced_upto, &[&end.encode()]);
        // Nothing may follow the end frame, so a pending mark goes into the next log.
        self.write_pushed(&[])
    }

    /// Forgets the logs before `number`, whose contents are in durable tables, and closes their
    /// files.
    pub(super) fn forget_before(&mut self, number: FileNumber) {
        self.unsynced.retain(|(log, _)| *log >= number);
    }

    /// Writes the close frame, which records the end of the log and the length of the manifest, twice. Without space for
    /// that, the log stays as a kill would leave it.
    pub(crate) fn close(&mut self) -> Result<()> {
        let (manifest, manifest_synced) = *self.files.promises.manifest.lock();
        let close = ClosePayload { log_end: self.writer.end(), manifest, manifest_synced };
        self.files.promises.mark_due.store(false, Ordering::Release);
        self.writer.push(FrameKind::Close, self.synced_upto, &[&close.encode()]);
        // Rule 2: each copy exposes damage to the other.
        self.writer.push(FrameKind::Close, self.synced_upto, &[&close.encode()]);
        self.write_if_there_is_space()
    }
}
