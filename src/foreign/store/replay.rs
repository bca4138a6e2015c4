//! Replays the operations in a foreign store's WALs, and determines whether each is live.
//!
//! A WAL may be live for one column family and obsolete for another. A prepared transaction is
//! buffered until its commit or rollback, which may be in a later WAL. The commit determines its
//! sequence numbers and whether it was already flushed.

use super::records::{self, ForeignRecord, RecordFile};
use super::segments::SegmentJoiner;
use super::sub_batches::SubBatches;
use super::transactions::{Outcome, Transactions};
use super::wal_chain::WalChain;
use super::{ForeignNotes, ForeignStore, finding, none_if_malformed, skip_if_obsolete};
use crate::error::Result;
use crate::foreign::format::batch::{BatchItem, ForeignBatch, ForeignOp};
use crate::foreign::format::content::ForeignDecodeError;
use crate::foreign::format::dialect::{Dialect, ForeignKind};
use crate::format::key::Trailer;
use crate::inspect::bytes::ByteUse;
use crate::inspect::finding::{Code, Finding};
use crate::inspect::versions::DeadReason;

/// The location of an operation in a WAL.
#[derive(Clone, Copy, Debug)]
pub(super) struct LoggedAt {
    /// The index of the WAL in the store's list of WALs.
    pub(super) wal: usize,
    /// The offset of the record that contains the operation.
    pub(super) offset: u64,
    /// The record's size in bytes.
    pub(super) size: u64,
    /// The operation's index in the record.
    pub(super) position: u64,
    /// The number of the record's bytes that are attributed to this operation.
    pub(super) bytes: u64,
}

/// A buffered operation of a prepared transaction.
struct PreparedOp {
    /// The operation, with an empty key and value.
    op: ForeignOp<'static>,
    key: Vec<u8>,
    value: Vec<u8>,
    at: LoggedAt,
}

type OpVisitor<'v> = dyn FnMut(ForeignOp<'_>, LoggedAt, Option<DeadReason>) + 'v;

struct WalReplay<'r> {
    store: &'r ForeignStore,
    visit: &'r mut OpVisitor<'r>,
    prepared: Transactions<PreparedOp>,
    /// The index of the first WAL in which a transaction writes its data before it commits.
    early: Option<usize>,
    /// Whether the engine would skip the current record because of earlier corruption.
    is_skipped: bool,
    numbers_sub_batches: bool,
    segments: SegmentJoiner,
    chain: WalChain<'r>,
    /// The size of the intact records so far.
    total: u64,
}

impl ForeignStore {
    /// Visits the operations in the live WALs, or in every WAL if `all` is set. Returns the size of
    /// the intact records. Corruption in an obsolete WAL loses no data, so it is not reported.
    pub(super) fn replay(
        &self,
        all: bool,
        notes: &mut ForeignNotes,
        visit: &mut OpVisitor<'_>,
    ) -> Result<u64> {
        let mut replay = WalReplay {
            store: self,
            visit,
            prepared: Transactions::default(),
            early: None,
            is_skipped: false,
            numbers_sub_batches: self.numbers_sub_batches()?,
            segments: SegmentJoiner::default(),
            chain: WalChain::new(self),
            total: 0,
        };
        for (index, wal) in self.wals.iter().enumerate().filter(|(_, wal)| wal.is_live || all) {
            let wal_notes = if wal.is_live { &mut *notes } else { &mut ForeignNotes::default() };
            let result = replay.wal(index, wal_notes);
            if let Some(skipped) = skip_if_obsolete(wal.is_live, result)? {
                notes.findings.push(skipped);
            }
        }

        for ops in std::mem::take(&mut replay.prepared).into_pending() {
            replay.visit_uncommitted(ops, DeadReason::Pending);
        }
        if let Some(wal) = replay.early {
            let what = "transactions write before they commit, so the order of versions is uncertain and SSTables may contain uncommitted versions";
            notes.findings.push(finding(Code::Uncertain, self.wals[wal].file.path(), what));
        }
        notes.findings.extend(replay.segments.finish());
        // Write-prepared transactions use sequence numbers that no operation has.
        if replay.early.is_none() && !replay.numbers_sub_batches {
            notes.findings.extend(replay.chain.finish());
        }
        Ok(replay.total)
    }

    /// Reads the live WALs, and returns the findings that only their order reveals: operations
    /// that are lost between two WALs, and sequence numbers that two WALs share.
    pub(crate) fn findings_between_wals(&self) -> Result<Vec<Finding>> {
        let mut notes = ForeignNotes::default();
        if self.wals.iter().filter(|wal| wal.is_live).count() > 1 {
            self.replay(/* all */ false, &mut notes, &mut |_, _, _| {})?;
        }
        notes.findings.retain(|found| matches!(found.code, Code::WalsGap | Code::RecordOutOfOrder));
        Ok(notes.findings)
    }
}

impl WalReplay<'_> {
    /// Replays the WAL file with this index. In an obsolete file, an unsupported batch causes an
    /// error only after the other batches were visited.
    fn wal(&mut self, index: usize, notes: &mut ForeignNotes) -> Result<()> {
        let ForeignStore { dialect, ref wals, .. } = *self.store;
        let wal = &wals[index];
        let has_stopped = self.is_skipped && dialect != Dialect::LevelDb;

        let earlier_findings = notes.findings.len();
        let mut overhead = 0;
        let mut end = 0;
        let mut supported = Ok(());
        self.segments.begin(wal);
        records::read(&*wal.file, RecordFile::wal(dialect, wal.number.0), notes, &mut |record| {
            let ForeignRecord { offset, size, .. } = record;
            end = offset + size;
            let batch = match ForeignBatch::decode(dialect, record.bytes) {
                Err(unknown @ ForeignDecodeError::Unknown(_)) if !wal.is_live => {
                    supported = Err(unknown);
                    return Ok(());
                }
                batch => batch?,
            };

            self.is_skipped = wal.is_live && (has_stopped || record.is_skipped);
            overhead += size;
            self.total += size;
            if !self.segments.is_repeated(&batch) {
                self.chain.begin_batch(wal, &batch);
                let at = LoggedAt { wal: index, offset, size, position: 0, bytes: 0 };
                overhead -= self.batch(batch, at, record.bytes.len() as u64);
            }
            Ok(())
        })?;
        notes.overhead.add(ByteUse::WalOverhead, overhead, 0);

        // The next segment of this WAL may repeat a record that is torn in this segment.
        if wal.is_live && wals.get(index + 1).is_some_and(|next| next.number == wal.number) {
            let tail =
                notes.findings.pop_if(|it| it.path == wal.file.path() && it.offset >= Some(end));
            self.segments.suspect(tail);
        } else {
            self.chain.end_wal(wal, &notes.findings[earlier_findings..]);
        }
        none_if_malformed(&*wal.file, supported)?;
        Ok(())
    }

    /// Replays a batch, and returns the share of the record's size that its operations take.
    /// `unpacked` is the uncompressed size of the batch.
    fn batch(&mut self, mut batch: ForeignBatch<'_>, mut at: LoggedAt, unpacked: u64) -> u64 {
        let mut counted = 0;
        let mut sub_batches = self.numbers_sub_batches.then(SubBatches::default);
        while let Some(item) = batch.next() {
            match item {
                BatchItem::Op(mut op) => {
                    if let Some(sub_batches) = &mut sub_batches {
                        op.trailer = sub_batches.trailer(&batch, &op);
                    }
                    at.bytes =
                        (op.key.len() + op.value.len()) as u64 * at.size.min(unpacked) / unpacked;
                    if op.is_prepared {
                        self.prepared.hold(PreparedOp {
                            op: ForeignOp { key: &[], value: &[], ..op },
                            key: op.key.to_vec(),
                            value: op.value.to_vec(),
                            at,
                        });
                    } else {
                        self.write(op, at, at.wal);
                    }

                    // A range deletion is not a version of a key, so its bytes count as record
                    // overhead.
                    if op.kind != ForeignKind::RangeDeletion {
                        counted += at.bytes;
                    }
                    at.position += 1;
                }
                BatchItem::Begin { is_early } => {
                    if is_early && self.early.is_none() {
                        self.early = Some(at.wal);
                    }
                }
                marker => match (self.prepared.apply(&mut batch, marker), marker) {
                    (Outcome::Committed { ops, first }, BatchItem::Commit(_, time)) => {
                        let first = self.early.is_none().then_some(first);
                        self.commit(
                            ops.unwrap_or_default(),
                            first,
                            time.unwrap_or_default(),
                            at.wal,
                        );
                    }
                    (Outcome::RolledBack(ops), _) => {
                        self.visit_uncommitted(ops, DeadReason::RolledBack)
                    }
                    _ => {}
                },
            }
        }
        counted
    }

    fn commit(&mut self, ops: Vec<PreparedOp>, first: Option<u64>, time: &[u8], wal: usize) {
        for (count, PreparedOp { op, mut key, mut value, at }) in (0..).zip(ops) {
            if self.store.key_format(op.family).has_timestamps {
                let set_timestamp = |key: &mut Vec<u8>| {
                    key.truncate(key.len().saturating_sub(time.len()));
                    key.extend_from_slice(time);
                };
                set_timestamp(&mut key);
                if op.kind == ForeignKind::RangeDeletion {
                    set_timestamp(&mut value);
                }
            }

            let trailer = match first {
                Some(first) => Trailer((first + count) << 8 | op.trailer.0 & 0xff),
                None => op.trailer,
            };
            self.write(ForeignOp { key: &key, value: &value, trailer, ..op }, at, wal);
        }
    }

    fn visit_uncommitted(&mut self, ops: Vec<PreparedOp>, why: DeadReason) {
        for PreparedOp { op, key, value, at } in ops {
            let why = if self.store.wals[at.wal].is_live { why } else { DeadReason::DroppedWal };
            (self.visit)(ForeignOp { key: &key, value: &value, ..op }, at, Some(why));
        }
    }

    /// Visits an operation that took effect in the WAL with index `log`.
    fn write(&mut self, op: ForeignOp<'_>, at: LoggedAt, wal: usize) {
        let WalReplay { store, is_skipped, .. } = *self;
        let wal = &store.wals[wal];
        let dead = match store.families.get(&op.family) {
            _ if !store.has_manifest() => Some(DeadReason::NoManifest),
            _ if !wal.is_live => Some(DeadReason::DroppedWal),
            None => Some(DeadReason::DroppedFamily),
            Some(it) if store.dialect == Dialect::RocksDb && wal.number.0 < it.wal => {
                Some(DeadReason::Flushed)
            }
            Some(_) => is_skipped.then_some(DeadReason::BehindCorruption),
        };
        self.chain.add_operation(op.trailer.seqno());
        (self.visit)(op, at, dead);
    }
}
