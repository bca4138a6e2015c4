//! The write-ahead log: the live WAL, and older WALs that may not be fully synced yet.
//!
//! Invariants:
//! - Every acknowledged record lies within the WAL size recorded in the durable manifest.
//! - `synced_upto` is a promise: everything before that offset in this WAL, and everything in all
//!   older WALs, is on stable storage. It is 0 until the first sync.
//! - After a sync, a sync mark is appended before any write is acknowledged. The mark itself is not
//!   synced. It survives a kill, and after a power loss the synced records are replayed without it.
//! - A failed write or sync is never retried: the caller poisons the store. The exception is a
//!   write that fails for lack of space ([`vfs::is_refusal`]). It has changed nothing, and the next
//!   write takes its place.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use parking_lot::Mutex;

use super::manifest::Manifest;
use crate::engine::counters::HandleCounters;
use crate::engine::tree::files::{
    FIRST_FRAME, FileManager, TAIL_ROOM, WriteFailure, check_not_replaced,
};
use crate::error::Result;
use crate::format::edit::{Edit, LogMeta, Reason};
use crate::format::frame::{self, ClosePayload, EndPayload, FrameKind, MarkPayload, TimePayload};
use crate::format::timeline::MARK_MS;
use crate::record::{Writer, WrittenFrame};
use crate::types::{FileNumber, SeqNo};
use crate::vfs::{self, File, Fill};

/// Syncs count as frequent if there is at least one per this many bytes of WAL.
const BYTES_PER_SYNC: u64 = 64 << 10;

/// Each time this many bytes of unsynced records have been written, the writer checks that the WAL
/// file has not been removed or replaced.
const IN_PLACE_CHECK_BYTES: u64 = 64 << 10;

/// If at least this many bytes are unsynced, they are first written to disk without the write lock.
/// This shortens the sync that blocks writers.
const WRITE_BACK_SIZE: u64 = 1 << 20;

/// The maximum growth step of a zero-filled WAL. A larger step would make a writer wait for the
/// zeros.
const ZEROS_STEP_MAX: u64 = 1 << 20;

/// The assumed maximum lag of [`crate::runtime::Runtime::rough_ms`] behind the exact clock.
const ROUGH_CLOCK_LAG_MS: u64 = 50;

/// The size of a time mark: a WAL frame that records when the following batches were written.
pub(crate) const TIME_MARK_SIZE: u64 = frame::frame_size(16) as u64;

#[derive(Debug)]
pub(crate) struct Wal {
    files: Arc<FileManager>,
    counters: Arc<HandleCounters>,
    meta: LogMeta,
    file: Arc<dyn File>,
    writer: Writer,
    synced_upto: u64,
    /// The WAL's end offset when the file was last checked for removal or replacement.
    checked_upto: u64,
    /// The WAL's last frame when the file was last checked for removal or replacement.
    checked_frame: Option<WrittenFrame>,
    /// The number of syncs of this WAL, which decides whether zero-filling pays off.
    syncs: u64,
    /// The last sync; `None` once reported.
    last_sync: Option<CompletedSync>,
    /// Older WALs whose bytes may not be on stable storage, oldest first.
    unsynced: Vec<(FileNumber, Arc<dyn File>)>,
    /// The next WAL, left over from a rotation that failed. The manifest already lists it, but
    /// there was no space to write the current WAL's end frame.
    next: Option<(LogMeta, Arc<dyn File>)>,
    /// The timestamp that this WAL's last time mark records.
    last_time_mark_ms: Option<u64>,
    /// Whether frames were written since the WAL was opened.
    touched: bool,
    /// Whether an acknowledged write may not be on stable storage.
    dirty: bool,
}

/// A successful fsync of the WAL.
#[derive(Debug)]
pub(super) struct CompletedSync {
    /// The WAL's end offset at the time of the sync.
    pub(super) upto: u64,
    /// The duration of the sync, in microseconds.
    pub(super) us: u64,
}

/// The state of an existing WAL, from which writing resumes.
#[derive(Debug, Default)]
pub(crate) struct ResumeState {
    /// Where the next frame goes.
    pub(crate) end: u64,
    /// The offset up to which the WAL is synced, according to its frames.
    pub(crate) synced_upto: u64,
    /// The timestamp that the WAL's last time mark records.
    pub(crate) last_time_mark_ms: Option<u64>,
    /// Whether this WAL or an older WAL has records that are not known to be synced.
    pub(crate) dirty: bool,
    /// Older WALs whose bytes may not be on stable storage, oldest first.
    pub(crate) unsynced: Vec<(FileNumber, Arc<dyn File>)>,
}

impl Wal {
    /// Starts writing in a newly created WAL file.
    pub(crate) fn fresh(
        files: &Arc<FileManager>,
        counters: &Arc<HandleCounters>,
        meta: LogMeta,
        file: Arc<dyn File>,
    ) -> Wal {
        let at = ResumeState { end: FIRST_FRAME, ..ResumeState::default() };
        Wal::resume(files, counters, meta, file, at)
    }

    /// Continues writing in an existing WAL file.
    pub(crate) fn resume(
        files: &Arc<FileManager>,
        counters: &Arc<HandleCounters>,
        meta: LogMeta,
        file: Arc<dyn File>,
        at: ResumeState,
    ) -> Wal {
        if at.synced_upto > 0 {
            *files.promises.wal.lock() = Some((meta.number, at.synced_upto));
        }

        Wal {
            files: Arc::clone(files),
            counters: Arc::clone(counters),
            writer: Writer::new(Arc::clone(&file), meta.id, at.end),
            meta,
            file,
            synced_upto: at.synced_upto,
            checked_upto: at.end,
            checked_frame: None,
            // If the WAL was synced before, a series of short-lived processes is most likely using
            // the store. Start with a count that makes syncs look frequent, so that new space is
            // filled with zeros.
            syncs: if at.synced_upto > 0 { at.end / BYTES_PER_SYNC + 1 } else { 0 },
            last_sync: None,
            unsynced: at.unsynced,
            next: None,
            last_time_mark_ms: at.last_time_mark_ms,
            touched: false,
            dirty: at.dirty,
        }
    }

    pub(crate) fn number(&self) -> FileNumber {
        self.meta.number
    }

    /// The last sync, if it has not been reported yet.
    pub(super) fn take_last_sync(&mut self) -> Option<CompletedSync> {
        self.last_sync.take()
    }

    pub(super) fn touched(&self) -> bool {
        self.touched
    }

    /// Whether an acknowledged write may not be on stable storage.
    pub(crate) fn is_dirty(&self) -> bool {
        self.dirty
    }

    /// Whether `size` bytes of records fit into the size that the manifest records.
    pub(crate) fn has_room_for(&self, size: u64) -> bool {
        self.writer.end() + size + TAIL_ROOM <= self.meta.size
    }

    /// Returns how many bytes of records fit into the size that the manifest records.
    #[cfg(all(feature = "server", unix))]
    pub(super) fn room(&self) -> u64 {
        self.meta.size.saturating_sub(self.writer.end() + TAIL_ROOM)
    }

    /// Makes room for `size` bytes of records.
    pub(super) fn reserve(
        &mut self,
        size: u64,
        manifest: &Mutex<Manifest>,
    ) -> Result<(), WriteFailure> {
        if self.has_room_for(size) {
            return Ok(());
        }

        let needed = self.writer.end() + size + TAIL_ROOM;
        let usual_fill = self.fill();
        let step = match usual_fill {
            Fill::Zeros => self.files.within_free_space(self.meta.size.min(ZEROS_STEP_MAX)),
            Fill::Reserve => self.files.wal_growth(self.meta.size),
        };
        // A write that takes all of the new space would overwrite the zeros at once.
        let fill = if needed >= self.meta.size + step { Fill::Reserve } else { usual_fill };
        let target_size = needed.max(self.meta.size + step).next_multiple_of(4096);

        let grown = match self.file.allocate(target_size, fill) {
            Ok(()) => target_size,
            // The disk is nearly full, but the space that this write needs may still be available.
            Err(error) if vfs::is_refusal(&error) => {
                let least = needed.next_multiple_of(4096);
                self.file.allocate(least, fill).map_err(WriteFailure::Refused)?;
                least
            }
            Err(error) => return Err(WriteFailure::Refused(error)),
        };

        // Rule 3: the manifest relies on the file size, so the size must be durable first.
        if let Err(error) = self.file.sync() {
            self.revoke_close();
            return Err(WriteFailure::Poison(error));
        }

        let edit = Edit {
            reason: Reason::Grow,
            wals_grown: vec![(self.meta.number, grown)],
            ..Edit::default()
        };
        // Rule 3: the manifest records the new size before any acknowledged write is stored in the
        // new space.
        manifest.lock().append(edit)?;
        self.meta.size = grown;
        Ok(())
    }

    /// Chooses how new space in the WAL is allocated. Filling it with zeros first makes each later
    /// sync about twice as fast. That pays off if syncs are frequent, and is wasted on a bulk load.
    fn fill(&self) -> Fill {
        let frequent = self.syncs * BYTES_PER_SYNC >= self.writer.end();
        if frequent { Fill::Zeros } else { Fill::Reserve }
    }

    /// Returns the current time if the next batch needs a time mark: the last mark is a second old,
    /// or the clock has gone back.
    #[inline]
    pub(super) fn time_due(&self) -> Option<u64> {
        let is_marked = |now_ms: u64, margin_ms: u64| {
            let Some(marked_ms) = self.last_time_mark_ms else { return false };
            now_ms.wrapping_add(margin_ms).wrapping_sub(marked_ms) < MARK_MS
        };

        // Check the coarse clock first. The exact clock would slow a buffered write by several
        // percent.
        if is_marked(self.files.runtime.rough_ms(), ROUGH_CLOCK_LAG_MS) {
            return None;
        }
        let now_ms = self.files.runtime.now_ms();
        if is_marked(now_ms, 0) { None } else { Some(now_ms) }
    }

    /// Adds a time mark, unless the last time mark has the same time.
    pub(crate) fn push_time(&mut self, time: TimePayload) {
        if self.last_time_mark_ms != Some(time.time_ms) {
            self.last_time_mark_ms = Some(time.time_ms);
            self.writer.push(FrameKind::Time, self.synced_upto, &[&time.encode()]);
        }
    }

    /// Buffers a batch's record for the next [`Wal::write`]. A batch of at least `zero_copy_size`
    /// bytes is not copied.
    pub(crate) fn push_batch(&mut self, first: SeqNo, batch: &[u8], zero_copy_size: usize) {
        let payload: [&[u8]; 2] = [&first.0.to_le_bytes(), batch];
        self.writer.push_vectored(FrameKind::Batch, self.synced_upto, &payload, zero_copy_size);
    }

    /// Returns the size of the WAL record for a batch of `size` encoded bytes.
    pub(crate) fn record_size(size: u64) -> u64 {
        frame::frame_size(8 + size as usize) as u64
    }

    /// Returns the WAL files that have a lot of unsynced data. The caller should write their dirty
    /// pages to disk before it syncs.
    pub(crate) fn files_to_write_back(&self) -> Vec<Arc<dyn File>> {
        let size = self.writer.end() - self.synced_upto;
        let has_much_unsynced = size >= WRITE_BACK_SIZE || !self.unsynced.is_empty();
        if !self.dirty || !has_much_unsynced {
            return Vec::new();
        }
        let older = self.unsynced.iter().map(|(_, file)| file);
        older.chain([&self.file]).map(Arc::clone).collect()
    }

    /// Passes all buffered frames to the kernel in one write, with a sync mark if one is due.
    /// `uncopied` holds the batches that `push_batch` did not copy.
    pub(crate) fn write(&mut self, uncopied: &[&[u8]]) -> Result<()> {
        // Check the flag with a load before swapping it, because a swap on every write would cost
        // more.
        let due = &self.files.promises.mark_due;
        if due.load(Ordering::Relaxed) && due.swap(false, Ordering::AcqRel) {
            self.push_mark();
        }

        self.write_pushed(uncopied)?;
        self.dirty = true;
        Ok(())
    }

    fn write_pushed(&mut self, uncopied: &[&[u8]]) -> Result<()> {
        let size = self.writer.pending_size() as u64;
        if let Err(error) = self.writer.write_with(uncopied) {
            // The failed write may have contained a sync mark or a time mark, so make both due
            // again.
            self.files.promises.mark_due.store(true, Ordering::Release);
            self.last_time_mark_ms = None;
            return Err(error);
        }

        self.touched = true;
        self.counters.wal_bytes.add(size);
        if self.writer.end() - self.checked_upto > IN_PLACE_CHECK_BYTES {
            self.check_not_replaced()?;
        }
        Ok(())
    }

    /// Checks that the WAL file has not been removed or replaced. A write must not be acknowledged
    /// if the next open would not find its file.
    fn check_not_replaced(&mut self) -> Result<()> {
        self.checked_upto = self.writer.end();
        let before = std::mem::replace(&mut self.checked_frame, self.writer.trace());
        check_not_replaced(&*self.file, before)
    }

    /// Bytes pushed but not written yet.
    pub(crate) fn pending_size(&self) -> usize {
        self.writer.pending_size()
    }

    /// Makes everything written durable, older WALs first, and appends a sync mark.
    pub(crate) fn sync(&mut self) -> Result<()> {
        if let Err(error) = self.sync_written() {
            // Rule 6: a failed sync is not retried, since the kernel may have dropped the data.
            self.revoke_close();
            return Err(error);
        }
        // Rule 2: record the synced offset only after the sync has succeeded. The offset includes
        // the last record.
        self.record_synced();
        self.mark()
    }

    /// After a failed sync, ensures that the WAL does not count as cleanly closed. The next open
    /// must not rely on data that the kernel may have dropped. If the WAL still ends with the
    /// previous handle's close frames, this appends a sync mark with the unchanged synced offset.
    /// Errors are ignored.
    fn revoke_close(&mut self) {
        if !self.touched {
            let _ = self.mark();
        }
    }

    /// Makes everything written durable, older WALs first, but does not advance `synced_upto`.
    pub(crate) fn sync_written(&mut self) -> Result<()> {
        let started = self.files.runtime.monotonic_us();

        // Rule 4: a record in a new WAL is durable only once the older WALs are synced.
        for (_, file) in &self.unsynced {
            file.sync()?;
        }
        self.unsynced.clear();

        // Rule 11: a write is durable only after its WAL has been synced.
        self.file.sync()?;

        let us = self.files.runtime.monotonic_us().saturating_sub(started);
        self.counters.record_sync(us);
        self.last_sync = Some(CompletedSync { upto: self.writer.end(), us });
        self.syncs += 1;
        self.check_not_replaced()
    }

    /// Records that everything written so far, in this WAL and in the older WALs, is durable.
    pub(crate) fn record_synced(&mut self) {
        self.dirty = false;
        self.synced_upto = self.writer.end();
        *self.files.promises.wal.lock() = Some((self.meta.number, self.synced_upto));
    }

    /// Appends a sync mark, which records how far this WAL and the manifest are synced. If there is
    /// no space for the mark, the next write appends it. The data is durable either way.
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

    /// Whether the WAL has room for a sync mark, as well as for the end frame or close frames that
    /// must follow later.
    pub(super) fn has_room_to_mark(&self) -> bool {
        self.writer.end() + TAIL_ROOM / 2 <= self.meta.size
    }

    fn push_mark(&mut self) {
        let (manifest, manifest_synced) = *self.files.promises.manifest.lock();
        let mark = MarkPayload { manifest, manifest_synced };
        self.writer.push(FrameKind::Mark, self.synced_upto, &[&mark.encode()]);
    }

    /// The size of the WAL so far, in bytes.
    pub(crate) fn size_bytes(&self) -> u64 {
        self.writer.end()
    }

    /// Ends this WAL and continues in a new WAL. Space for `expected` bytes is preallocated, unless
    /// the new WAL is filled with zeros.
    pub(crate) fn rotate(
        &mut self,
        manifest: &Mutex<Manifest>,
        expected: u64,
    ) -> Result<(), WriteFailure> {
        let (meta, file) = match self.next.take() {
            Some(next) => next,
            None => self.create_next(manifest, expected)?,
        };
        if let Err(error) = self.end() {
            self.next = Some((meta, file));
            return Err(WriteFailure::of_append(error));
        }

        self.unsynced.push((self.meta.number, Arc::clone(&self.file)));
        self.writer = Writer::new(Arc::clone(&file), meta.id, FIRST_FRAME);
        self.meta = meta;
        self.file = file;
        self.synced_upto = 0;
        self.syncs = 0;
        self.last_time_mark_ms = None;
        self.checked_upto = FIRST_FRAME;
        self.checked_frame = None;
        *self.files.promises.wal.lock() = None;

        self.mark().map_err(WriteFailure::Poison)
    }

    /// Creates the next WAL, and adds it to the manifest.
    fn create_next(
        &self,
        manifest: &Mutex<Manifest>,
        expected: u64,
    ) -> Result<(LogMeta, Arc<dyn File>), WriteFailure> {
        manifest.lock().roll_over_after_failure()?;

        let fill = self.fill();
        let expected =
            if fill == Fill::Reserve { self.files.within_free_space(expected) } else { 0 };
        let (meta, file) =
            self.files.create_wal(fill, 0, expected).map_err(WriteFailure::Refused)?;

        let edit = Edit { reason: Reason::Rotate, logs_added: vec![meta], ..Edit::default() };
        // If the append fails, keep the new file: the edit may be durable anyway.
        manifest.lock().append(edit)?;
        Ok((meta, file))
    }

    fn end(&mut self) -> Result<()> {
        let end = EndPayload { wal_end: self.writer.end() };
        self.writer.push(FrameKind::End, self.synced_upto, &[&end.encode()]);
        // Nothing may follow the end frame, so a pending sync mark goes into the next WAL.
        self.write_pushed(&[])
    }

    /// Closes the files of the WALs before `number`. Their contents are in durable SSTables, so
    /// they need no sync.
    pub(super) fn forget_before(&mut self, number: FileNumber) {
        self.unsynced.retain(|(wal, _)| *wal >= number);
    }

    /// Writes two copies of the close frame, which records the end of the WAL and the length of the
    /// manifest. If the disk is full, the WAL is left without them, as if the process had been
    /// killed.
    pub(crate) fn close(&mut self) -> Result<()> {
        let (manifest, manifest_synced) = *self.files.promises.manifest.lock();
        let close = ClosePayload { wal_end: self.writer.end(), manifest, manifest_synced };
        self.files.promises.mark_due.store(false, Ordering::Release);
        self.writer.push(FrameKind::Close, self.synced_upto, &[&close.encode()]);
        // Rule 2: each copy makes corruption of the other copy detectable.
        self.writer.push(FrameKind::Close, self.synced_upto, &[&close.encode()]);
        self.write_if_there_is_space()
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use crate::format::edit::Reason;
    use crate::inspect::manifest::history::{HistoryEvent, ManifestHistory};
    use crate::support::skips::{Need, skip};
    use crate::vfs::os::OsVfs;
    use crate::{Db, Error, Result};

    /// Returns the bytes that this thread has passed to `write` and its relatives.
    #[allow(clippy::disallowed_methods, reason = "the kernel's counters are no file of a store")]
    fn bytes_written() -> Option<u64> {
        let counters = std::fs::read_to_string("/proc/thread-self/io").ok()?;
        counters.lines().find_map(|line| line.strip_prefix("wchar: ")?.parse().ok())
    }

    fn growth_count(dir: &Path) -> Result<u64> {
        let mut count = 0;
        ManifestHistory::of_store(&OsVfs, dir)?.read::<Error>(&mut |event| {
            if let HistoryEvent::Edit(applied) = event {
                count += u64::from(applied.edit.reason == Reason::Grow);
            }
            Ok(())
        })?;
        Ok(count)
    }

    /// The small durable writes make the WAL fill its new space with zeros.
    #[test]
    fn a_large_put_after_small_ones_is_written_once() -> Result<()> {
        let dir = tempfile::tempdir().unwrap();
        let db = Db::open(dir.path())?;

        // Each growth costs two fsyncs, so one growth must serve many of these 7 MB.
        for _ in 0..100 {
            db.put("status", "building")?;
            db.put("log", vec![7; 70_000])?;
        }
        let growths = growth_count(dir.path())?;
        assert!((1..=14).contains(&growths), "{growths} growths");

        for _ in 0..50 {
            db.put("status", "building")?;
        }
        let growths = growth_count(dir.path())?;
        let before = bytes_written();
        db.put("artifact", vec![7; 3_000_000])?;
        let after = bytes_written();
        assert_eq!(growth_count(dir.path())?, growths + 1);

        match before.zip(after) {
            Some((before, after)) => assert!(after - before <= 3_300_000, "{}", after - before),
            None => skip(Need::Linux),
        }
        Ok(())
    }
}
