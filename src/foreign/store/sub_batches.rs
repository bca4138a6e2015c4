//! Sequence numbers under RocksDB's write-prepared and write-unprepared transaction policies.
//!
//! These policies give one sequence number to each sub-batch instead of each operation. A sub-batch
//! ends with its transaction, or before a key that it already contains. No file records the policy,
//! so it is inferred from the WALs.

use std::collections::HashSet;

use super::records::{self, RecordFile};
use super::{ForeignNotes, ForeignStore};
use crate::error::Result;
use crate::foreign::format::batch::{BatchItem, ForeignBatch, ForeignOp};
use crate::foreign::format::dialect::{Dialect, ForeignKind};
use crate::format::key::Trailer;

impl ForeignStore {
    /// Whether the live WALs show that sub-batches are numbered. The evidence is a begin marker of
    /// such a policy, or a batch that starts within the numbers that the operations of the previous
    /// batch would take. Without such an overlap, both numberings order the versions alike.
    pub(super) fn numbers_sub_batches(&self) -> Result<bool> {
        if self.dialect != Dialect::RocksDb || self.options.lacks_transactions {
            return Ok(false);
        }

        let mut is_proven = false;
        let mut taken = 0..0;
        for wal in self.wals.iter().filter(|wal| wal.is_live) {
            let source = RecordFile::wal(self.dialect, wal.number.0);
            records::read(&*wal.file, source, &mut ForeignNotes::default(), &mut |record| {
                let mut batch = ForeignBatch::decode(self.dialect, record.bytes)?;
                let mut count = 0;
                for item in batch.by_ref() {
                    is_proven |= item == BatchItem::Begin { is_early: true };
                    count += u64::from(matches!(item, BatchItem::Op(op) if !op.is_prepared));
                }
                if count > 0 {
                    is_proven |= taken.contains(&batch.first);
                    let has_boundary = batch.boundary_count() > 0;
                    taken = if has_boundary { batch.first + 1..batch.first + count } else { 0..0 };
                }
                Ok(())
            })?;
        }
        Ok(is_proven)
    }
}

/// Numbers the operations of one WAL record by sub-batch.
#[derive(Debug, Default)]
pub(super) struct SubBatches<'a> {
    /// The keys of the current sub-batch, each with its column family and whether it starts a range.
    keys: HashSet<(u32, bool, &'a [u8])>,
    boundary_count: u64,
    /// The number of sub-batches that a repeated key has started.
    repeat_count: u64,
}

impl<'a> SubBatches<'a> {
    /// Returns the trailer of the operation that `batch` has just returned.
    pub(super) fn trailer(&mut self, batch: &ForeignBatch<'a>, op: &ForeignOp<'a>) -> Trailer {
        let key = (op.family, op.kind == ForeignKind::RangeDeletion, op.key);
        let is_after_boundary = self.boundary_count != batch.boundary_count();
        if is_after_boundary || !self.keys.insert(key) {
            self.repeat_count += u64::from(!is_after_boundary);
            self.keys = HashSet::from([key]);
            self.boundary_count = batch.boundary_count();
        }
        let seqno = batch.first + self.boundary_count + self.repeat_count;
        Trailer(seqno << 8 | op.trailer.0 & 0xff)
    }
}
