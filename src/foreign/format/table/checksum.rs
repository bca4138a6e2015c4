//! The checksum after each block. It covers the block and the byte that names its compression.

use xxhash_rust::xxh3::{Xxh3Default, xxh3_64};
use xxhash_rust::xxh32::{Xxh32, xxh32};
use xxhash_rust::xxh64::{Xxh64, xxh64};

use super::TRAILER_SIZE;
use super::unpack::MINLZ;
use crate::foreign::format::record::{masked, unmasked};
use crate::format::coding::flipped_bit_by;

/// The largest block in which a flipped bit is repaired. In a larger block, other corruption would
/// too often be mistaken for a single flip.
const REPAIRABLE_SIZE_MAX: usize = 1 << 20;

const CRC32C_POLYNOMIAL: u32 = 0x82f6_3b78;

/// A checksum algorithm, numbered as in the footer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::Display, strum::FromRepr, serde::Serialize)]
#[strum(serialize_all = "lowercase")]
#[serde(rename_all = "lowercase")]
#[repr(u8)]
pub enum ChecksumKind {
    /// The checksum is always zero, so corruption cannot be detected.
    None,
    /// CRC-32C, masked.
    Crc32c,
    /// XXH32.
    Xxh32,
    /// The lower half of XXH64.
    Xxh64,
    /// The lower half of XXH3, with the last byte mixed in afterwards.
    Xxh3,
}

/// How the block checksums of an SSTable are computed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BlockChecksum {
    /// The algorithm.
    pub kind: ChecksumKind,
    /// A value that ties each checksum to its file and offset, or 0 for none.
    pub context: u32,
}

impl BlockChecksum {
    /// The checksum of these bytes at this offset.
    #[must_use]
    pub fn of(self, bytes: &[u8], offset: u64) -> u32 {
        let sum = match (self.kind, bytes.split_last()) {
            (ChecksumKind::Crc32c, _) => masked(crc32c::crc32c(bytes)),
            (ChecksumKind::Xxh32, _) => xxh32(bytes, 0),
            (ChecksumKind::Xxh64, _) => xxh64(bytes, 0) as u32,
            (ChecksumKind::Xxh3, Some((last, bytes))) => with_last(xxh3_64(bytes), *last),
            (ChecksumKind::Xxh3 | ChecksumKind::None, _) => 0,
        };
        sum.wrapping_add(self.context_modifier(offset))
    }

    fn context_modifier(self, offset: u64) -> u32 {
        if self.context == 0 { 0 } else { self.context ^ folded(offset) }
    }

    /// Infers the `context` field from a single block. `sealed` is the block with its trailer.
    /// Returns a `BlockChecksum` of this kind that accepts the block at `offset`.
    #[must_use]
    pub fn fitted(kind: ChecksumKind, sealed: &[u8], offset: u64) -> Option<BlockChecksum> {
        let (block, stored) = sealed.split_last_chunk()?;
        let plain = BlockChecksum { kind, context: 0 };
        Some(match u32::from_le_bytes(*stored).wrapping_sub(plain.of(block, offset)) {
            0 => plain,
            added => BlockChecksum { kind, context: added ^ folded(offset) },
        })
    }

    /// Whether a block, with its trailer, has the right checksum.
    #[must_use]
    pub fn is_intact(self, sealed: &[u8], offset: u64) -> bool {
        let parts = sealed.split_last_chunk();
        parts.is_some_and(|(block, sum)| self.of(block, offset) == u32::from_le_bytes(*sum))
    }

    /// Finds the single flipped bit that explains a wrong checksum, and returns its byte and bit
    /// index.
    ///
    /// For a checksum other than a CRC, the block must be rehashed for every bit. `effort` is a
    /// budget of bytes to hash: the search runs only if the budget covers it, and its cost is
    /// subtracted.
    pub fn flipped_bit(self, sealed: &[u8], offset: u64, effort: &mut u64) -> Option<(usize, u8)> {
        if sealed.len() > REPAIRABLE_SIZE_MAX {
            return None;
        }
        let (block, sum) = sealed.split_last_chunk()?;
        let stored = u32::from_le_bytes(*sum);
        let in_sum = flipped_bit_by(CRC32C_POLYNOMIAL, stored ^ self.of(block, offset), 0);
        if in_sum.is_some() || stored == 0 || self.kind == ChecksumKind::None {
            return Some(in_sum?.position(block.len()));
        }

        if self.kind == ChecksumKind::Crc32c {
            // The check above compared the masked CRCs, which reveals only a flip in the stored
            // checksum. To find a flip in the block, compare the unmasked CRCs.
            let stored = unmasked(stored.wrapping_sub(self.context_modifier(offset)));
            let syndrome = stored ^ crc32c::crc32c(block);
            if syndrome.count_ones() <= 1 {
                return None;
            }
            return Some(flipped_bit_by(CRC32C_POLYNOMIAL, syndrome, block.len())?.position(0));
        }

        *effort = effort.checked_sub(8 * (block.len() as u64).pow(2))?;
        let mut block = block.to_vec();
        for byte in 0..block.len() {
            for bit in 0..8 {
                block[byte] ^= 1 << bit;
                if self.of(&block, offset) == stored {
                    return Some((byte, bit));
                }
                block[byte] ^= 1 << bit;
            }
        }
        None
    }

    /// Returns each possible size of an intact block at the start of `bytes`. A size is possible if
    /// a matching checksum follows that many bytes. Takes one pass over `bytes`.
    pub fn block_sizes(self, bytes: &[u8], offset: u64) -> impl Iterator<Item = usize> {
        // The state of each algorithm covers the first `summed` bytes.
        let mut summed = 0;
        let mut crc = 0;
        let mut state32 = Xxh32::new(0);
        let mut state64 = Xxh64::new(0);
        let mut state3 = Xxh3Default::new();

        possible_sizes(bytes, self.kind == ChecksumKind::None).filter(move |&size| {
            let end = size + usize::from(self.kind != ChecksumKind::Xxh3);
            let more = &bytes[summed..end];
            summed = end;
            let sum = match self.kind {
                ChecksumKind::None => 0,
                ChecksumKind::Crc32c => {
                    crc = crc32c::crc32c_append(crc, more);
                    masked(crc)
                }
                ChecksumKind::Xxh32 => {
                    state32.update(more);
                    state32.digest()
                }
                ChecksumKind::Xxh64 => {
                    state64.update(more);
                    state64.digest() as u32
                }
                ChecksumKind::Xxh3 => {
                    state3.update(more);
                    with_last(state3.digest(), bytes[size])
                }
            };
            let expected = sum.wrapping_add(self.context_modifier(offset));
            bytes[size + 1..size + 5] == expected.to_le_bytes()
        })
    }
}

/// Whether this byte is a known compression type, which is the first byte of a block trailer.
#[must_use]
pub fn is_compression(byte: u8) -> bool {
    byte <= MINLZ || byte == 0x40
}

/// Returns the offsets at which a block trailer could begin. A zero checksum is accepted only if
/// `may_be_zero` is set.
pub fn possible_sizes(bytes: &[u8], may_be_zero: bool) -> impl Iterator<Item = usize> {
    let trailers = bytes.windows(TRAILER_SIZE as usize).enumerate();
    trailers
        .filter(move |(_, it)| is_compression(it[0]) && (may_be_zero || it[1..] != [0; 4]))
        .map(|(size, _)| size)
}

fn with_last(hash: u64, last: u8) -> u32 {
    hash as u32 ^ u32::from(last).wrapping_mul(0x6b90_83d9)
}

fn folded(offset: u64) -> u32 {
    (offset as u32).wrapping_add((offset >> 32) as u32)
}
