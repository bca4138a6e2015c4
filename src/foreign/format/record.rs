//! The record format of foreign WALs and manifests. A record is split into fragments ("pieces" in
//! the type names) that never cross a 32 KiB block.
//!
//! Some fragment types have different meanings in RocksDB and Pebble. The two engines use different
//! header sizes for those types, so the header size at which the checksum matches shows which
//! engine wrote a fragment.

use super::content::ForeignDecodeError;
use super::table::ForeignFormat;
use crate::format::coding::ByteReader;

/// Size of a block in bytes.
pub const BLOCK_SIZE: usize = 32 << 10;

/// Size of LevelDB's fragment header: checksum, size and type. If fewer bytes than this remain in a
/// block, they are padding.
pub const HEADER_SIZE: usize = 7;

/// Size of the header of a recyclable WAL, which adds the WAL's number.
const NUMBERED_SIZE: usize = 11;

/// Size of the header that adds both the WAL's number and its synced offset. Only Pebble writes it.
pub const SYNCED_SIZE: usize = 19;

const MASK: u32 = 0xa282_ead8;

/// The result of decoding a fragment at some offset in a block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordPiece<'a> {
    /// A fragment with a valid checksum.
    Intact {
        /// The fragment's purpose.
        role: PieceRole,
        /// Size of the fragment's header.
        header: usize,
        /// The low 32 bits of the WAL's number, if the header includes it.
        wal: Option<u32>,
        /// The payload after the header.
        data: &'a [u8],
    },
    /// The fragment is truncated. Holds its minimum size, including the header.
    Cut(usize),
    /// No fragment begins here.
    Invalid,
}

/// The purpose of a fragment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PieceRole {
    /// A part of a record, or a whole record.
    Part {
        /// Whether this is the record's first fragment.
        is_first: bool,
        /// Whether this is the record's last fragment.
        is_last: bool,
    },
    /// RocksDB: the compression of the records that follow.
    Compression,
    /// RocksDB: the size of the user-defined timestamp in the keys of each column family.
    TimeSizes,
    /// RocksDB: the number, size and last sequence number of the previous WAL.
    Previous,
    /// Pebble: the end marker of a closed WAL.
    End,
    /// An unknown type. Types from 128 on may be skipped.
    Unknown(u8),
}

/// Masks a CRC-32C for storage, as LevelDB does.
#[must_use]
pub fn masked(crc: u32) -> u32 {
    crc.rotate_right(15).wrapping_add(MASK)
}

pub(super) fn unmasked(stored: u32) -> u32 {
    stored.wrapping_sub(MASK).rotate_left(15)
}

/// Returns the possible header sizes for this fragment type. The list is empty for an unknown type.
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

/// Decodes the fragment at the start of `bytes`, the rest of a block. Accepts only known types.
#[must_use]
pub fn piece(bytes: &[u8]) -> RecordPiece<'_> {
    piece_with(bytes, headers)
}

/// Like [`piece`], but also accepts unknown types. This is too slow to try at every offset.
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
    let wal = reader.u32();

    // Pebble's end marker has no checksum, and stores the WAL's number plus one.
    if let (0, 0, 5, Some(next)) = (stored, size, kind, wal) {
        let wal = Some(next.wrapping_sub(1));
        return RecordPiece::Intact { role: PieceRole::End, header: NUMBERED_SIZE, wal, data: &[] };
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
        let wal = if header > HEADER_SIZE { wal } else { None };
        return RecordPiece::Intact { role, header, wal, data: &bytes[header..end] };
    }
    RecordPiece::Invalid
}

/// Returns the payload size stated by the fragment at the start of `bytes`, if its header has the
/// WAL number `log`. The checksum is not verified.
#[must_use]
pub fn claimed_size(bytes: &[u8], wal: u32) -> Option<usize> {
    let mut reader = ByteReader::new(bytes);
    let _checksum = reader.u32()?;
    let size = reader.u16()?;
    let _kind = reader.u8()?;
    (reader.u32()? == wal).then_some(size.into())
}

/// The header of a record's fragment, whose checksum was not verified.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ClaimedHeader {
    /// The size of the header.
    pub(crate) size: usize,
    /// The size of the header and the payload.
    pub(crate) fragment_size: usize,
    pub(crate) is_first: bool,
    pub(crate) is_last: bool,
}

/// Decodes the header at the start of `bytes`, if its type is that of a record's fragment.
pub(crate) fn claimed_header(bytes: &[u8]) -> Option<ClaimedHeader> {
    let [.., low, high, kind @ 1..=12] = *bytes.first_chunk::<HEADER_SIZE>()? else { return None };
    let size = *headers(kind).last()?;
    let fragment_size = size + usize::from(u16::from_le_bytes([low, high]));
    Some(ClaimedHeader {
        size,
        fragment_size,
        is_first: matches!(kind % 4, 1 | 2),
        is_last: kind % 4 < 2,
    })
}

/// Repairs the fragment at the start of `bytes`, the rest of a block, if a single flipped bit made
/// it invalid. Returns the byte and bit index of the flip.
///
/// Two flipped bits are never mistaken for one. The chance that other corruption is mistaken for a
/// single flip is the fragment's size divided by 2²⁹, at worst 1 in 16,000.
pub fn repair_bit_flip(bytes: &mut [u8]) -> Option<(usize, u8)> {
    let [sum @ .., low, high, kind] = *bytes.first_chunk::<HEADER_SIZE>()?;

    // The size and type determine which bytes the checksum covers, so try flipping each of their
    // bits.
    let mut flips: Vec<_> = (4..7).flat_map(|byte| (0..8).map(move |bit| (byte, bit))).collect();

    // A flip anywhere else is located from the checksum.
    let payload_size = usize::from(u16::from_le_bytes([low, high]));
    for header in headers(kind) {
        let Some(summed) = bytes.get(6..header + payload_size) else { continue };
        let sealed = [summed, &sum].concat();
        if let Some((byte, bit)) = ForeignFormat::LEVELDB.checksum.flipped_bit(&sealed, 0, &mut 0) {
            // The checksum is last in `sealed`, but first in the fragment.
            let byte = if byte < summed.len() { byte + 6 } else { byte - summed.len() };
            flips.push((byte, bit));
        }
    }

    for (byte, bit) in flips {
        bytes[byte] ^= 1 << bit;
        if matches!(piece(bytes), RecordPiece::Intact { role, .. } if role != PieceRole::End) {
            return Some((byte, bit));
        }
        bytes[byte] ^= 1 << bit;
    }
    None
}

/// Decodes a [`PieceRole::Compression`] fragment and returns whether the records are compressed.
///
/// # Errors
/// If the fragment is malformed, or the compression is not Zstandard.
pub fn is_packed(data: &[u8]) -> Result<bool, ForeignDecodeError> {
    match ByteReader::new(data).u32().ok_or(ForeignDecodeError::Malformed)? {
        number @ (0 | 7) => Ok(number == 7),
        number => Err(ForeignDecodeError::Unknown(format!("records with compression {number}"))),
    }
}

/// Decodes a [`PieceRole::TimeSizes`] fragment into column families and the timestamp size of their
/// keys.
#[must_use]
pub fn time_sizes(data: &[u8]) -> Vec<(u32, usize)> {
    let mut reader = ByteReader::new(data);
    std::iter::from_fn(|| Some((reader.u32()?, reader.u16()?.into()))).collect()
}

/// Decodes a [`PieceRole::Previous`] fragment into the previous WAL's number, size and last
/// sequence number.
#[must_use]
pub fn previous_wal(data: &[u8]) -> Option<[u64; 3]> {
    let mut reader = ByteReader::new(data);
    Some([reader.u64()?, reader.u64()?, reader.u64()?])
}
