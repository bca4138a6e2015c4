//! Logs and manifests: records, in pieces that never cross a block of 32 KiB.
//!
//! RocksDB and Pebble use some types differently, but with headers of different sizes: so the checksum tells whose piece it is.

use super::content::Undecodable;
use super::table::ForeignFormat;
use crate::format::coding::ByteReader;

/// Size of a block in bytes.
pub const BLOCK_SIZE: usize = 32 << 10;

/// Size of LevelDB's header: checksum, size and type. Fewer bytes at the end of a block are padding.
pub const HEADER_SIZE: usize = 7;

/// With the log's number, in a log whose file may be reused.
const NUMBERED_SIZE: usize = 11;

/// With how far the log was synced as well; only Pebble writes it.
pub const SYNCED_SIZE: usize = 19;

const MASK: u32 = 0xa282_ead8;

/// What is at some place in a block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordPiece<'a> {
    /// A piece with the right checksum.
    Intact {
        /// What it is for.
        role: PieceRole,
        /// Size of its header.
        header: usize,
        /// The lower half of its log's number, if the header has it.
        log: Option<u32>,
        /// What follows the header.
        data: &'a [u8],
    },
    /// The bytes end inside a piece, which has at least this size with its header.
    Cut(usize),
    /// No piece begins here.
    Invalid,
}

/// What a piece is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PieceRole {
    /// It is a part of a record, or all of it.
    Part {
        /// Whether the record begins with it.
        is_first: bool,
        /// Whether the record ends with it.
        is_last: bool,
    },
    /// RocksDB names the compression of the records that follow.
    Compression,
    /// RocksDB says how many bytes of time the keys of each family end with.
    TimeSizes,
    /// RocksDB says number, size and last sequence number of the log before this one.
    Previous,
    /// Pebble has closed the log.
    End,
    /// Its type; from 128 on, it may be skipped.
    Unknown(u8),
}

/// A CRC-32C as it is stored.
#[must_use]
pub fn masked(crc: u32) -> u32 {
    crc.rotate_right(15).wrapping_add(MASK)
}

pub(super) fn unmasked(stored: u32) -> u32 {
    stored.wrapping_sub(MASK).rotate_left(15)
}

/// The sizes that the header of a known type may have.
fn headers(kind: u8) -> &'static [usize] {
    match kind {
        1..=4 | 130 => &[HEADER_SIZE],
        5..=8 | 131 => &[NUMBERED_SIZE],
        9 | 10 => &[HEADER_SIZE, SYNCED_SIZE],
        11 => &[NUMBERED_SIZE, SYNCED_SIZE],
        12 => &[SYNCED_SIZE],
        _ => &[],
    }
}

/// The piece of a known type that the rest of a block begins with.
#[must_use]
pub fn piece(bytes: &[u8]) -> RecordPiece<'_> {
    piece_with(bytes, headers)
}

/// The same for any type. Too slow to try at every byte.
#[must_use]
pub fn any_piece(bytes: &[u8]) -> RecordPiece<'_> {
    match piece(bytes) {
        RecordPiece::Invalid if bytes[6] > 0 && headers(bytes[6]).is_empty() => {
            let found = piece_with(bytes, |_| &[HEADER_SIZE, NUMBERED_SIZE]);
            if let RecordPiece::Cut(_) = found { RecordPiece::Invalid } else { found }
        }
        found => found,
    }
}

fn piece_with(bytes: &[u8], headers: fn(u8) -> &'static [usize]) -> RecordPiece<'_> {
    let mut reader = ByteReader::new(bytes);
    let (Some(stored), Some(size), Some(kind)) = (reader.u32(), reader.u16(), reader.u8()) else {
        return RecordPiece::Cut(HEADER_SIZE);
    };
    let log = reader.u32();
    // Pebble's last piece has no checksum, and the number after its log's.
    if let (0, 0, 5, Some(next)) = (stored, size, kind, log) {
        let (role, log) = (PieceRole::End, Some(next.wrapping_sub(1)));
        return RecordPiece::Intact { role, header: NUMBERED_SIZE, log, data: &[] };
    }
    for &header in headers(kind) {
        let end = header + usize::from(size);
        let Some(summed) = bytes.get(6..end) else { return RecordPiece::Cut(end) };
        if masked(crc32c::crc32c(summed)) != stored {
            continue;
        }
        let role = match (kind, header) {
            (1..=8, _) | (_, SYNCED_SIZE) => {
                PieceRole::Part { is_first: matches!(kind % 4, 1 | 2), is_last: kind % 4 < 2 }
            }
            (9, _) if size == 4 => PieceRole::Compression,
            (9, _) => continue,
            (10 | 11, _) => PieceRole::TimeSizes,
            (130 | 131, _) => PieceRole::Previous,
            _ => PieceRole::Unknown(kind),
        };
        let log = log.filter(|_| header > HEADER_SIZE);
        return RecordPiece::Intact { role, header, log, data: &bytes[header..end] };
    }
    RecordPiece::Invalid
}

/// The size of the data of the piece that these bytes begin with, if its header names this log. The checksum is not looked at.
#[must_use]
pub fn claimed_size(bytes: &[u8], log: u32) -> Option<usize> {
    let mut reader = ByteReader::new(bytes);
    let (_, size, _) = (reader.u32()?, reader.u16()?, reader.u8()?);
    (reader.u32()? == log).then_some(size.into())
}

/// Restores the one flipped bit that explains why the rest of a block does not begin with a piece: (byte, bit).
///
/// Two flipped bits never look like one. Other damage does once in 2²⁹ ÷ the piece's size, at worst in 16,000 times.
pub fn mend(bytes: &mut [u8]) -> Option<(usize, u8)> {
    let [sum @ .., low, high, kind] = *bytes.first_chunk::<HEADER_SIZE>()?;
    // Size and type say what the checksum covers, so their bits are tried.
    let mut flips: Vec<_> = (4..7).flat_map(|byte| (0..8).map(move |bit| (byte, bit))).collect();
    flips.extend(headers(kind).iter().filter_map(|header| {
        let summed = bytes.get(6..header + usize::from(u16::from_le_bytes([low, high])))?;
        let (byte, bit) =
            ForeignFormat::LEVELDB.checksum.flipped_bit(&[summed, &sum].concat(), 0, &mut 0)?;
        Some((byte.checked_sub(summed.len()).unwrap_or(byte + 6), bit))
    }));
    flips.into_iter().find(|&(byte, bit)| {
        bytes[byte] ^= 1 << bit;
        let fits =
            matches!(piece(bytes), RecordPiece::Intact { role, .. } if role != PieceRole::End);
        bytes[byte] ^= u8::from(!fits) << bit;
        fits
    })
}

/// Whether a piece of [`PieceRole::Compression`] says that records are packed.
///
/// # Errors
/// If they are, but not with Zstandard.
pub fn is_packed(data: &[u8]) -> Result<bool, Undecodable> {
    match ByteReader::new(data).u32().ok_or(Undecodable::Malformed)? {
        number @ (0 | 7) => Ok(number == 7),
        number => Err(Undecodable::Unknown(format!("records with compression {number}"))),
    }
}

/// What a piece of [`PieceRole::TimeSizes`] says: families, and the bytes of time in their keys.
#[must_use]
pub fn time_sizes(data: &[u8]) -> Vec<(u32, usize)> {
    let mut reader = ByteReader::new(data);
    std::iter::from_fn(|| Some((reader.u32()?, reader.u16()?.into()))).collect()
}

/// What a piece of [`PieceRole::Previous`] says.
#[must_use]
pub fn previous_log(data: &[u8]) -> Option<[u64; 3]> {
    let mut reader = ByteReader::new(data);
    Some([reader.u64()?, reader.u64()?, reader.u64()?])
}
