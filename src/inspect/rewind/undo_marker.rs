//! Recognises an undo marker: the range delete of one key with which a batch gets its undo point.
//!
//! The batch's first real write follows the marker, and has the same key. No reader has ever seen the
//! state between the two, so a rewind to the marker goes to the state before it.

use super::gaps::TreeHistory;
use super::proof::TableSet;
use super::wals::TrustedWals;
use crate::KeyInterval;
use crate::error::Result;
use crate::format::key::key_successor;
use crate::format::range_tombstone::{RangeTombstone, shortened_end};
use crate::inspect::versions::Versions;
use crate::types::{SeqNo, ValueKind};

/// Returns the two bounds of the target time for a rewind to `seqno`. They differ if the files do not
/// show whether that operation was a marker, so that its key is reported as unknown.
pub(super) fn target_of(
    seqno: SeqNo,
    sets: &[TableSet],
    wals: &TrustedWals,
    history: &TreeHistory,
) -> Result<(SeqNo, SeqNo)> {
    let before = SeqNo(seqno.0.saturating_sub(1));
    if wals.undo_markers.contains(&seqno) {
        return Ok((before, before));
    }

    // A flush, an ingest and a checkpoint contain only whole batches.
    let sets: Vec<&TableSet> = sets.iter().filter(|set| set.shares_history).collect();
    let ends_batch = history.trees.iter().any(|tree| tree.upto == seqno)
        || sets.iter().any(|set| set.upto == seqno);
    let is_logged = wals.newest_missing(seqno, seqno) == SeqNo::ZERO;
    if is_logged || ends_batch {
        return Ok((seqno, seqno));
    }

    // Later deletes may have cut a wide delete into pieces, of which some cover only one key.
    let mut pieces = sets.iter().flat_map(|set| set.tombstones()).filter(|it| it.seqno == seqno);
    let Some(first) = pieces.next() else { return Ok((seqno, seqno)) };
    let key = &first.from;
    if !covers_only(first, key) || !pieces.all(|piece| covers_only(piece, key)) {
        return Ok((seqno, seqno));
    }

    for set in sets {
        if has_version(set, key, seqno.plus(1))? {
            return Ok((before, before));
        }
    }
    Ok((before, seqno))
}

fn covers_only(tombstone: &RangeTombstone, key: &[u8]) -> bool {
    tombstone.from == key && shortened_end(&tombstone.to) == shortened_end(&key_successor(key))
}

/// Whether the SSTables have a put or a delete of this key with this seqno.
fn has_version(set: &TableSet, key: &[u8], seqno: SeqNo) -> Result<bool> {
    let mut versions = Versions::of_tables(set.tables.clone(), KeyInterval::key(key))?;
    while let Some(version) = versions.next()? {
        if version.seqno == seqno && version.kind != ValueKind::DeleteRange {
            return Ok(true);
        }
    }
    Ok(false)
}
