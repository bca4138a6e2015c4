//! Recovers entries from the WAL records and data blocks that are truncated or fail their checksum.
//! All other readers skip these bytes.

use std::sync::Arc;

use super::records::{ForeignPart, RecordFile};
use super::{ForeignNotes, parts, read};
use crate::error::{Error, Result};
use crate::foreign::format::dialect::Dialect;
use crate::foreign::format::partial::{self, PartialBlock};
use crate::foreign::format::record::{self, BLOCK_SIZE, HEADER_SIZE, RecordPiece};
use crate::foreign::format::table::SIZE_MAX;
use crate::foreign::format::table::unpack::{ForeignCompression, prefix};
use crate::inspect::finding::{Code, Finding};
use crate::vfs::File;

pub(crate) use crate::foreign::format::partial::PartialEntry;

/// A result of reading the unverifiable parts of a file.
pub(crate) enum UnverifiedItem<'a> {
    /// A problem in the file. The entries that were recovered from its region follow.
    Finding(&'a Finding),
    /// An entry, with the offset of its record or block.
    Entry(u64, PartialEntry<'a>),
    /// The offset of a corrupt columnar block, which cannot be decoded in part.
    ColumnarBlock(u64),
}

type Visitor<'v, E> = &'v mut dyn FnMut(UnverifiedItem<'_>) -> Result<(), E>;

/// Returns the offset and size of the region that a finding reports, if it may contain entries.
pub(crate) fn region(found: &Finding) -> Option<(u64, u64)> {
    let has_entries = matches!(found.code, Code::WalTorn | Code::WalHole | Code::BlockCorrupt);
    let is_skipped = found.is_foreign && !found.is_bit_corrected();
    if !has_entries || !is_skipped {
        return None;
    }
    Some((found.offset?, found.size?))
}

/// Visits the entries at the start of each unreadable block of an SSTable.
pub(crate) fn read_table<E: From<Error>>(
    file: &Arc<dyn File>,
    visit: Visitor<'_, E>,
) -> Result<(), E> {
    let mut notes = ForeignNotes::default();
    let mut walk = parts::walk(file, &mut notes)?;
    while walk.next_block(&mut notes)? {}

    for found in &notes.findings {
        visit(UnverifiedItem::Finding(found))?;
        let Some((offset, size)) = region(found) else { continue };
        if walk.head.format.is_columnar() {
            visit(UnverifiedItem::ColumnarBlock(offset))?;
            continue;
        }
        let size = size.min(walk.table.size).min(SIZE_MAX as u64);
        let content = partial::block_content(&read(&**file, offset, size)?);
        let mut entries = PartialBlock::new(&content, walk.head.format.has_value_prefix());
        while let Some(entry) = entries.advance() {
            visit(UnverifiedItem::Entry(offset, entry))?;
        }
    }
    Ok(())
}

/// Visits the operations at the start of each unreadable record of a WAL. `number` is the WAL's
/// number, if it is known.
pub(crate) fn read_wal<E: From<Error>>(
    file: &dyn File,
    number: Option<u64>,
    visit: Visitor<'_, E>,
) -> Result<(), E> {
    // RocksDB's reader accepts the fragments of all three engines.
    let source = RecordFile { dialect: Dialect::RocksDb, is_wal: true, number };
    source.walk(file, file.size()?, &mut |part| {
        let ForeignPart::Hole(hole) = part else { return Ok(()) };
        visit(UnverifiedItem::Finding(&hole.finding))?;
        let Some((offset, size)) = region(&hole.finding) else { return Ok(()) };
        let bytes = read(file, offset, size.min(SIZE_MAX as u64))?;
        let mut records = CorruptRecords { rest: &bytes, offset };
        while let Some((offset, record)) = records.next_record() {
            let unpacked = prefix::decompress(ForeignCompression::Zstd, &record, SIZE_MAX);
            let batch = if unpacked.is_empty() { &record } else { &unpacked };
            for op in partial::batch_ops(batch) {
                visit(UnverifiedItem::Entry(offset, op))?;
            }
        }
        Ok(())
    })
}

/// Whether a file begins with an intact fragment that holds the start of a batch. This identifies a
/// WAL that has no complete record.
pub(super) fn begins_with_batch(file: &dyn File) -> Result<bool> {
    let block = read(file, 0, BLOCK_SIZE as u64)?;
    let RecordPiece::Intact { data, .. } = record::piece(&block) else { return Ok(false) };
    Ok(partial::batch_ops(data).next().is_some())
}

/// Joins the fragments in a region of a WAL into records, regardless of their checksums.
struct CorruptRecords<'a> {
    rest: &'a [u8],
    /// The offset of `rest` in the file.
    offset: u64,
}

impl<'a> CorruptRecords<'a> {
    /// Returns the offset and the content of the next record whose first header is readable.
    fn next_record(&mut self) -> Option<(u64, Vec<u8>)> {
        let mut begun = None;
        let mut header_size = HEADER_SIZE;
        while !self.rest.is_empty() {
            let room = BLOCK_SIZE - (self.offset % BLOCK_SIZE as u64) as usize;
            let header = record::claimed_header(self.rest).filter(|it| it.fragment_size <= room);
            if let Some(header) = header
                && header.is_first
            {
                if begun.is_some() {
                    break;
                }
                begun = Some((self.offset, Vec::new()));
                header_size = header.size;
            }

            // A fragment with a destroyed header is assumed to fill its block. That keeps the later
            // bytes of a large value in their places.
            let fragment = self.take(header.map_or(room, |it| it.fragment_size));
            if let Some((_, record)) = &mut begun {
                record.extend_from_slice(fragment.get(header_size..).unwrap_or_default());
                if header.is_some_and(|it| it.is_last) {
                    break;
                }
            }
        }
        begun
    }

    fn take(&mut self, size: usize) -> &'a [u8] {
        let (taken, rest) = self.rest.split_at(size.min(self.rest.len()));
        self.rest = rest;
        self.offset += taken.len() as u64;
        taken
    }
}
