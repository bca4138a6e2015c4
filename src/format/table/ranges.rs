//! Range tombstones in an SSTable's metadata, so that the store can load them without reading any
//! SSTable.

use std::sync::Arc;

use super::fields::TaggedFields;
use crate::format::coding::{ByteReader, put_field, put_sized, put_varint};
use crate::format::key::KEY_SIZE_MAX;
use crate::format::range_tombstone::{RangeTombstone, are_valid_ends};
use crate::format::tagged::Encoding::{Number, SizedKey};
use crate::format::tagged::{Content, Part};
use crate::types::SeqNo;

/// The range tombstone metadata of one SSTable.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TableRanges {
    /// The range tombstones among the SSTable's entries, in internal key order.
    pub tombstones: Arc<[RangeTombstone]>,
    /// No range tombstone in the store at or below this sequence number deletes any entry of this
    /// SSTable.
    pub applied_upto: SeqNo,
}

impl TableRanges {
    pub(super) const CONTENT: Content = Content::Parts(&[
        Part::Value("last applied sequence number", Number),
        Part::List(
            "range tombstone",
            &[("first key", SizedKey), ("end", SizedKey), ("sequence number", Number)],
        ),
    ]);

    /// Appends `self` as a tagged field, unless it is empty.
    pub(super) fn encode(&self, out: &mut Vec<u8>, tag: u8) {
        if *self == TableRanges::default() {
            return;
        }
        let mut bytes = Vec::new();
        put_varint(&mut bytes, self.applied_upto.0);
        for RangeTombstone { from, to, seqno } in &*self.tombstones {
            put_sized(&mut bytes, from);
            put_sized(&mut bytes, to);
            put_varint(&mut bytes, seqno.0);
        }
        put_field(out, tag, &bytes);
    }

    pub(super) fn decode(fields: &TaggedFields<'_>, tag: u8) -> Result<TableRanges, String> {
        let Some(bytes) = fields.optional(tag) else { return Ok(TableRanges::default()) };
        read(bytes).ok_or_else(|| fields.error("malformed", tag))
    }
}

fn read(bytes: &[u8]) -> Option<TableRanges> {
    let mut cursor = ByteReader::new(bytes);
    let applied_upto = SeqNo(cursor.varint()?);
    let mut tombstones = Vec::new();
    while !cursor.is_empty() {
        let from = cursor.sized(KEY_SIZE_MAX)?.to_vec();
        let to = cursor.sized(KEY_SIZE_MAX + 1)?.to_vec();
        let seqno = SeqNo(cursor.varint()?);
        if !are_valid_ends(&from, &to) || seqno > SeqNo::MAX {
            return None;
        }
        tombstones.push(RangeTombstone { from, to, seqno });
    }
    Some(TableRanges { tombstones: tombstones.into(), applied_upto })
}
