//! Replays WALs into a memtable.

use std::sync::Arc;

use super::filter::{Cutoffs, ReadPlan, ReplayFilter};
use crate::engine::memtable::{Memtable, MemtableWriter};
use crate::engine::tree::files::FIRST_FRAME;
use crate::error::{Error, Result};
use crate::format::batch;
use crate::format::frame::{self, BatchPayload, FrameKind, TimePayload};
use crate::format::header::Header;
use crate::record::{self, LogScan};
use crate::types::SeqNo;
use crate::vfs::File;

/// The state of a replay.
pub(super) struct Replay<'a> {
    memtable_writer: MemtableWriter,
    /// If present, the filter collects the operations instead of the memtable.
    filter: Option<ReplayFilter<'a>>,
    pub(super) last_seqno: SeqNo,
    pub(super) bytes: u64,
    /// The end offset of the last record in the current WAL.
    pub(super) records_end: u64,
    /// The last wall-clock time recorded in the current WAL.
    pub(super) last_time_mark_ms: Option<u64>,
}

impl<'a> Replay<'a> {
    /// Starts to replay the operations after `last_seqno`, or only those that `plan` needs.
    pub(super) fn new(last_seqno: SeqNo, plan: Option<&'a ReadPlan<'a>>) -> Replay<'a> {
        let (_, memtable_writer) = Memtable::new();
        Replay {
            memtable_writer,
            filter: plan.map(ReplayFilter::new),
            last_seqno,
            bytes: 0,
            records_end: 0,
            last_time_mark_ms: None,
        }
    }

    /// Returns the memtable, its writer, and the keys from which a planned listing is incomplete.
    pub(super) fn finish(mut self) -> (Arc<Memtable>, MemtableWriter, Cutoffs) {
        let cutoffs = match self.filter {
            Some(filter) => filter.insert_into(&mut self.memtable_writer),
            None => Cutoffs::new(),
        };
        let memtable = Arc::clone(self.memtable_writer.memtable());
        (memtable, self.memtable_writer, cutoffs)
    }

    /// Scans a WAL. If all earlier WALs were complete (`gapless`), also replays it up to the first
    /// bad frame.
    pub(super) fn wal(
        &mut self,
        file: &dyn File,
        header: &Header,
        end: Option<u64>,
        gapless: bool,
    ) -> Result<LogScan> {
        self.records_end = 0;
        self.last_time_mark_ms = None;
        let scan = record::scan_log(file, header, end, &mut |offset, kind, payload| {
            self.frame(offset, kind, payload, gapless)
                .map_err(|reason| Error::corruption(file.path(), offset, reason))
        })?;
        if gapless {
            self.bytes += scan.valid_end - FIRST_FRAME;
        }
        Ok(scan)
    }

    fn frame(
        &mut self,
        offset: u64,
        kind: FrameKind,
        payload: &[u8],
        gapless: bool,
    ) -> Result<(), String> {
        match kind {
            FrameKind::Batch if gapless => {
                self.records_end = offset + frame::frame_size(payload.len()) as u64;
                self.batch(payload)?;
            }
            FrameKind::Time if gapless => {
                self.last_time_mark_ms = Some(replay_time(&self.memtable_writer, payload)?);
            }
            FrameKind::Batch
            | FrameKind::Time
            | FrameKind::Mark
            | FrameKind::Close
            | FrameKind::End => {}
            FrameKind::Edit | FrameKind::Gap => {
                return Err(format!("unexpected frame of kind {kind} in a live WAL"));
            }
        }
        Ok(())
    }

    fn batch(&mut self, payload: &[u8]) -> Result<(), String> {
        if let Some(filter) = &mut self.filter {
            let BatchPayload { first, batch } = next_batch(&mut self.last_seqno, payload)?;
            return filter.add_batch(first, batch);
        }
        replay_batch(&mut self.memtable_writer, &mut self.last_seqno, payload)?;
        // The memtable has no readers during the replay, so no overwritten range tombstone has to
        // be kept.
        self.memtable_writer.publish_ranges(Some(&|_| None));
        Ok(())
    }
}

/// Adds a WAL's record of the wall-clock time to the memtable's timeline, and returns that time.
pub(super) fn replay_time(writer: &MemtableWriter, payload: &[u8]) -> Result<u64, String> {
    let TimePayload { first, time_ms } = TimePayload::decode(payload)?;
    writer.memtable().times.lock().mark(first, time_ms);
    Ok(time_ms)
}

/// Inserts a record's batch into the memtable. The batch must directly follow `last_seqno`.
pub(super) fn replay_batch(
    writer: &mut MemtableWriter,
    last_seqno: &mut SeqNo,
    payload: &[u8],
) -> Result<(), String> {
    let BatchPayload { first, batch } = next_batch(last_seqno, payload)?;
    writer.insert_batch(first, batch)?;
    Ok(())
}

/// Validates a record's batch, and advances `last_seqno` past it.
fn next_batch<'p>(last_seqno: &mut SeqNo, payload: &'p [u8]) -> Result<BatchPayload<'p>, String> {
    let BatchPayload { first, batch } = BatchPayload::decode(payload)?;
    let expected = last_seqno.plus(1);
    if first != expected {
        return Err(format!("it begins with seqno {first}, expected {expected}"));
    }
    let count = u64::from(batch::validate(batch)?);
    if count > SeqNo::MAX.0 - last_seqno.0 {
        return Err(format!("{count} operations from seqno {first} exceed the highest seqno"));
    }
    *last_seqno = last_seqno.plus(count);
    Ok(BatchPayload { first, batch })
}
