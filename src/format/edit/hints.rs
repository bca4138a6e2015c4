//! Hints: the optional fields of an edit, which concern a store's history and not its state. They contain
//! no user keys.
//!
//! Most are written to a new manifest when the older manifests are removed, and preserve the
//! information that readers still need from those manifests.

use super::tags::{DROPPED_WALS, LAST_INGEST, PAST_TREES, UNDO_POINTS, UNFLUSHED_DELETES};
use crate::format::coding::{ByteReader, put_filled, put_numbers, put_varint};
use crate::types::{FileId, FileNumber, SeqNo};

/// The record of a dropped WAL, carried over from the removed manifests. It is kept because a
/// change feed position may still refer to that WAL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DroppedWal {
    pub(crate) number: FileNumber,
    pub(crate) id: FileId,
    /// The offset at which the WAL's valid frames end, if recovery recorded it.
    pub(crate) end: Option<u64>,
    /// The last sequence number in SSTables when the WAL was dropped.
    pub(crate) dropped_at: SeqNo,
}

impl DroppedWal {
    /// Appends the list of dropped WALs to an encoded edit, as an optional field.
    pub(crate) fn encode_all(wals: &[DroppedWal], edit: &mut Vec<u8>) {
        put_filled(edit, DROPPED_WALS, |out| {
            for wal in wals {
                put_varint(out, wal.number.0);
                out.extend_from_slice(&wal.id.0.to_le_bytes());
                put_varint(out, wal.end.unwrap_or(0));
                put_varint(out, wal.dropped_at.0);
            }
        });
    }

    /// Returns the dropped WALs listed in an encoded edit, or `None` if the list is missing or
    /// malformed.
    pub(crate) fn decode_all(edit: &[u8]) -> Option<Vec<DroppedWal>> {
        let mut content = field(edit, DROPPED_WALS)?;
        let mut wals = Vec::new();
        while !content.is_empty() {
            let number = FileNumber(content.varint()?);
            let id = FileId(content.u64()?);
            let end = content.varint()?;
            let dropped_at = SeqNo(content.varint()?);
            wals.push(DroppedWal { number, id, end: (end > 0).then_some(end), dropped_at });
        }
        Some(wals)
    }
}

/// Identifies an ingest. A change feed position may lie right after an ingest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct IngestId {
    /// The WAL that was live at the time of the ingest.
    pub(crate) wal: FileNumber,
    pub(crate) seqno: SeqNo,
    /// The low bits of the id of the first ingested SSTable. They distinguish this ingest from
    /// another ingest with the same sequence number, for example in a restored copy of the store.
    pub(crate) checksum: u32,
}

impl IngestId {
    /// Appends this ingest id to an encoded edit, as an optional field.
    pub(crate) fn encode(self, edit: &mut Vec<u8>) {
        put_numbers(edit, LAST_INGEST, &[self.wal.0, self.seqno.0, self.checksum.into()]);
    }

    /// Returns the ingest id in an encoded edit, or `None` if the id is missing or malformed.
    pub(crate) fn decode(edit: &[u8]) -> Option<IngestId> {
        let mut content = field(edit, LAST_INGEST)?;
        Some(IngestId {
            wal: FileNumber(content.varint()?),
            seqno: SeqNo(content.varint()?),
            checksum: content.varint()?.try_into().ok()?,
        })
    }
}

/// Identifies the set of SSTables that a store had after an edit changed it. Every backup holds one
/// such set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct PastTree {
    /// The number of the edit that produced this set of SSTables.
    pub(crate) edit: u64,
    /// The time of the edit, in milliseconds since 1970.
    pub(crate) time_ms: u64,
    /// The XOR of the SSTables' ids.
    pub(crate) tables: u64,
    /// The sequence number of the last operation in the SSTables.
    pub(crate) upto: SeqNo,
}

impl PastTree {
    /// Appends the list of past SSTable sets to an encoded edit, as an optional field.
    pub(crate) fn encode_all(trees: &[PastTree], edit: &mut Vec<u8>) {
        put_filled(edit, PAST_TREES, |out| {
            for tree in trees {
                put_varint(out, tree.edit);
                put_varint(out, tree.time_ms);
                put_varint(out, tree.tables);
                put_varint(out, tree.upto.0);
            }
        });
    }

    /// Returns the past SSTable sets listed in an encoded edit, or `None` if the list is missing or
    /// malformed.
    pub(crate) fn decode_all(edit: &[u8]) -> Option<Vec<PastTree>> {
        let mut content = field(edit, PAST_TREES)?;
        let mut trees = Vec::new();
        while !content.is_empty() {
            trees.push(PastTree {
                edit: content.varint()?,
                time_ms: content.varint()?,
                tables: content.varint()?,
                upto: SeqNo(content.varint()?),
            });
        }
        Some(trees)
    }
}

/// Records that the edit's job has applied deletes that were still in a memtable, as jobs do on a
/// full disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct AppliedDeletes {
    /// None of these deletes has a higher sequence number.
    pub(crate) upto: SeqNo,
}

impl AppliedDeletes {
    /// Returns the optional field that follows the encoded edit.
    pub(crate) fn encode(self) -> Vec<u8> {
        let mut field = Vec::new();
        put_numbers(&mut field, UNFLUSHED_DELETES, &[self.upto.0]);
        field
    }

    /// Returns the hint in an encoded edit, or `None` if it is missing or malformed.
    pub(crate) fn decode(edit: &[u8]) -> Option<AppliedDeletes> {
        let upto = SeqNo(field(edit, UNFLUSHED_DELETES)?.varint()?);
        Some(AppliedDeletes { upto })
    }
}

/// The state just before a range delete, which flushes and compactions keep like a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct UndoPoint {
    /// The last sequence number before the batch with the range delete.
    pub(crate) seqno: SeqNo,
    /// The time of the range delete, in milliseconds since 1970.
    pub(crate) time_ms: u64,
    /// The store's count of flushed keys and values after the flush of the range delete, in bytes.
    pub(crate) user_bytes: u64,
}

/// The undo points that the edit's job has kept, and that later jobs should keep too.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct UndoHint {
    /// The points, oldest first.
    pub(crate) points: Vec<UndoPoint>,
    /// For later points, the job has kept the values, but perhaps not every range tombstone.
    pub(crate) exact_upto: SeqNo,
}

impl UndoHint {
    /// Appends the hint to an encoded edit, unless it has no points.
    pub(crate) fn encode(&self, edit: &mut Vec<u8>) {
        if self.points.is_empty() {
            return;
        }
        let mut numbers = vec![self.exact_upto.0];
        for point in &self.points {
            numbers.extend([point.seqno.0, point.time_ms, point.user_bytes]);
        }
        put_numbers(edit, UNDO_POINTS, &numbers);
    }

    /// Returns the hint in an encoded edit, or `None` if it is missing or malformed.
    pub(crate) fn decode(edit: &[u8]) -> Option<UndoHint> {
        let mut content = field(edit, UNDO_POINTS)?;
        let mut hint = UndoHint { exact_upto: SeqNo(content.varint()?), points: Vec::new() };
        while !content.is_empty() {
            hint.points.push(UndoPoint {
                seqno: SeqNo(content.varint()?),
                time_ms: content.varint()?,
                user_bytes: content.varint()?,
            });
        }
        hint.points.is_sorted_by_key(|point| point.seqno).then_some(hint)
    }

    /// Returns the first state from `seqno` on that the job has left exactly as it was.
    pub(crate) fn first_kept_from(&self, seqno: SeqNo) -> Option<SeqNo> {
        let mut kept = self.points.iter().map(|point| point.seqno);
        kept.find(|kept| (seqno..=self.exact_upto).contains(kept))
    }
}

fn field(edit: &[u8], wanted: u8) -> Option<ByteReader<'_>> {
    let mut fields = ByteReader::new(edit);
    let (_, content) = std::iter::from_fn(|| fields.field()).find(|(tag, _)| *tag == wanted)?;
    Some(ByteReader::new(content))
}
