//! LevelDB's logs and manifests: records, in pieces that never cross a block of 32 KiB.

use crate::format::coding::ByteReader;

/// Size of a block in bytes.
pub const BLOCK_SIZE: usize = 32 << 10;

/// Size of a piece's header: checksum, size and type. Fewer bytes at the end of a block are padding.
pub const HEADER_SIZE: usize = 7;

const MASK: u32 = 0xa282_ead8;

/// What is at some place in a block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordPiece<'a> {
    /// An intact piece of a record.
    Intact {
        /// Whether the record begins with it.
        is_first: bool,
        /// Whether the record ends with it.
        is_last: bool,
        /// Its part of the record.
        data: &'a [u8],
    },
    /// An intact piece of a type that only RocksDB and Pebble write.
    Unknown(u8),
    /// The bytes end inside a piece, which has at least this size with its header.
    Cut(usize),
    /// No piece begins here.
    Invalid,
}

/// A CRC-32C as it is stored.
#[must_use]
pub fn masked(crc: u32) -> u32 {
    crc.rotate_right(15).wrapping_add(MASK)
}

pub(super) fn unmasked(stored: u32) -> u32 {
    stored.wrapping_sub(MASK).rotate_left(15)
}

/// The piece that the rest of a block begins with.
#[must_use]
pub fn piece(bytes: &[u8]) -> RecordPiece<'_> {
    let mut reader = ByteReader::new(bytes);
    let (Some(stored), Some(size), Some(kind)) = (reader.u32(), reader.u16(), reader.u8()) else {
        return RecordPiece::Cut(HEADER_SIZE);
    };
    let end = HEADER_SIZE + usize::from(size);
    let fits = |end| bytes.get(6..end).is_some_and(|it| masked(crc32c::crc32c(it)) == stored);
    match kind {
        1..=4 if end > bytes.len() => RecordPiece::Cut(end),
        1..=4 if fits(end) => RecordPiece::Intact {
            is_first: matches!(kind, 1 | 2),
            is_last: matches!(kind, 1 | 4),
            data: &bytes[HEADER_SIZE..end],
        },
        // Their headers have 7, 11 or 19 bytes.
        5..=12 if fits(end) || fits(end + 4) || fits(end + 12) => RecordPiece::Unknown(kind),
        _ => RecordPiece::Invalid,
    }
}
