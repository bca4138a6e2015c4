//! The records of a log or manifest, past damage: after a bad piece, the next place where header and checksum fit is looked for.

use super::{ForeignNotes, finding, known};
use crate::error::Result;
use crate::format::foreign::content::Undecodable;
use crate::format::foreign::record::{BLOCK_SIZE, HEADER_SIZE, RecordPiece, piece};
use crate::format::foreign::table::SIZE_MAX;
use crate::inspect::bytes::ByteUse;
use crate::inspect::finding::Code;
use crate::vfs::File;

/// The codes for invalid bytes, a torn tail, and an intact record that cannot be read.
pub(super) const LOG: [Code; 3] = [Code::LogHole, Code::LogTorn, Code::RecordUnreadable];
pub(super) const MANIFEST: [Code; 3] =
    [Code::ManifestHole, Code::ManifestTorn, Code::EditUnreadable];

/// An intact record.
#[derive(Debug)]
pub(super) struct ForeignRecord<'a> {
    pub(super) bytes: &'a [u8],
    pub(super) offset: u64,
    /// With the headers of its pieces.
    pub(super) size: u64,
    /// It begins after damage in the same block, whose rest LevelDB skips.
    pub(super) is_skipped: bool,
}

/// Visits each intact record, and counts the bytes outside of those that `visit` accepts.
pub(super) fn read(
    file: &dyn File,
    [hole, torn, unreadable]: [Code; 3],
    notes: &mut ForeignNotes,
    visit: &mut dyn FnMut(ForeignRecord<'_>) -> Result<(), Undecodable>,
) -> Result<()> {
    let report = |notes: &mut ForeignNotes, code, (from, to): (u64, u64), what: &str| {
        notes.findings.push(finding(code, file.path(), what).at(from, to - from));
        let what = if code == torn { ByteUse::LogDead } else { ByteUse::Damaged };
        notes.overhead.add(what, to - from, 0);
    };
    let file_size = file.size()?;
    // Where the last whole record ends, and the last byte that is not a reserved zero.
    let (mut done, mut used) = (0, 0);
    // Since that record: whether something was wrong that no crash explains, and whether the file has ended inside a piece.
    let (mut is_damaged, mut is_cut) = (false, false);
    let (mut bytes, mut begun) = (Vec::new(), None);
    for start in (0..file_size).step_by(BLOCK_SIZE) {
        let block = super::read(file, start, (file_size - start).min(BLOCK_SIZE as u64))?;
        let filled = block.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
        let (mut at, mut is_skipped) = (0, false);
        while at < filled && at + HEADER_SIZE <= BLOCK_SIZE {
            let offset = start + at as u64;
            let (is_first, is_last, data) = match piece(&block[at..]) {
                RecordPiece::Intact { is_first, is_last, data } => (is_first, is_last, data),
                RecordPiece::Unknown(kind) => {
                    let what = format!("a record of RocksDB or Pebble (type {kind})");
                    return known::<()>(file, Err(Undecodable::Unknown(what))).map(drop);
                }
                bad => {
                    is_cut |= !is_skipped
                        && matches!(bad, RecordPiece::Cut(size) if at + size <= BLOCK_SIZE);
                    is_damaged |= !is_cut;
                    (at, used, begun, is_skipped) = (at + 1, start + filled as u64, None, true);
                    continue;
                }
            };
            let follows = is_adjacent(used, offset);
            at += HEADER_SIZE + data.len();
            used = start + at as u64;
            if is_first {
                // Early versions of LevelDB left an empty first piece before a record.
                let is_lost = begun.is_some() && !bytes.is_empty();
                is_damaged |= is_lost || is_cut || !follows;
                bytes.clear();
                begun = Some((offset, is_skipped));
            } else if !follows || begun.is_none() || bytes.len() > SIZE_MAX {
                (is_damaged, begun) = (true, None);
                continue;
            }
            bytes.extend_from_slice(data);
            let Some((offset, is_skipped)) = begun.take_if(|_| is_last) else { continue };
            match is_damaged {
                true => report(notes, hole, (done, offset), "no intact record is here"),
                false => notes.overhead.add(ByteUse::LogOverhead, offset - done, 0),
            }
            let record = ForeignRecord { bytes: &bytes, offset, size: used - offset, is_skipped };
            if known(file, visit(record))?.is_none() {
                report(notes, unreadable, (offset, used), "an intact record has invalid content");
            }
            (done, is_damaged, is_cut) = (used, false, false);
        }
    }
    if is_damaged {
        report(notes, hole, (done, used), "no intact record is here");
    } else if used > done {
        report(notes, torn, (done, used), "it ends inside a record, as after a crash");
    }
    notes.overhead.add(ByteUse::LogUnused, file_size - used, 0);
    Ok(())
}

/// Whether at most the padding of a block is between the end of a piece and this offset.
fn is_adjacent(end: u64, offset: u64) -> bool {
    end == offset || offset.is_multiple_of(BLOCK_SIZE as u64) && offset - end < HEADER_SIZE as u64
}
