//! Integers, length-prefixed bytes, tagged fields and checksums: the building blocks of every
//! format here.
//!
//! Fixed-size integers are little-endian. A varint is LEB128: seven bits per byte, low bits first,
//! at most ten bytes. Only the shortest form is accepted, so that equal values have equal bytes.

use std::sync::LazyLock;

use crc32fast::Hasher;

use crate::types::FileId;

/// Appends a varint.
pub fn put_varint(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

/// Appends a varint length and the bytes.
pub fn put_sized(out: &mut Vec<u8>, bytes: &[u8]) {
    put_varint(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

/// Appends a tagged field: tag byte, varint length, bytes. Readers can skip unknown tags.
pub fn put_field(out: &mut Vec<u8>, tag: u8, bytes: &[u8]) {
    out.push(tag);
    put_sized(out, bytes);
}

/// Appends a tagged field whose bytes `fill` writes.
pub(crate) fn put_filled(out: &mut Vec<u8>, tag: u8, fill: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = Vec::new();
    fill(&mut bytes);
    put_field(out, tag, &bytes);
}

/// Appends a tagged field of varints.
pub(crate) fn put_numbers(out: &mut Vec<u8>, tag: u8, numbers: &[u64]) {
    put_filled(out, tag, |bytes| {
        for &number in numbers {
            put_varint(bytes, number);
        }
    });
}

/// Decodes a field that consists of varints. Returns `None` if it contains anything else.
pub(crate) fn numbers(bytes: &[u8]) -> Option<Vec<u64>> {
    let mut cursor = ByteReader::new(bytes);
    let mut numbers = Vec::new();
    while !cursor.is_empty() {
        numbers.push(cursor.varint()?);
    }
    Some(numbers)
}

/// Reads from the start of a slice; every method returns `None` rather than read past the end.
#[derive(Clone, Debug)]
pub struct ByteReader<'a> {
    bytes: &'a [u8],
    position: usize,
}

impl<'a> ByteReader<'a> {
    /// A reader at the first byte of the slice.
    #[must_use]
    pub fn new(bytes: &'a [u8]) -> ByteReader<'a> {
        ByteReader { bytes, position: 0 }
    }

    /// Bytes consumed so far.
    #[must_use]
    pub fn position(&self) -> usize {
        self.position
    }

    /// Whether nothing is left.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.position == self.bytes.len()
    }

    /// The next `size` bytes.
    pub fn take(&mut self, size: usize) -> Option<&'a [u8]> {
        let end = self.position.checked_add(size)?;
        let bytes = self.bytes.get(self.position..end)?;
        self.position = end;
        Some(bytes)
    }

    /// The next `N` bytes as an array.
    pub fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.take(N)?.try_into().ok()
    }

    /// One byte.
    pub fn u8(&mut self) -> Option<u8> {
        self.array().map(|[byte]| byte)
    }

    /// Two bytes, little-endian.
    pub fn u16(&mut self) -> Option<u16> {
        self.array().map(u16::from_le_bytes)
    }

    /// Four bytes, little-endian.
    pub fn u32(&mut self) -> Option<u32> {
        self.array().map(u32::from_le_bytes)
    }

    /// Eight bytes, little-endian.
    pub fn u64(&mut self) -> Option<u64> {
        self.array().map(u64::from_le_bytes)
    }

    /// A varint in its shortest form.
    pub fn varint(&mut self) -> Option<u64> {
        let mut value = 0u64;
        for shift in (0..64).step_by(7) {
            let byte = self.u8()?;
            let low = u64::from(byte & 0x7f);
            if shift == 63 && low > 1 {
                return None;
            }
            value |= low << shift;
            if byte & 0x80 == 0 {
                return (shift == 0 || byte != 0).then_some(value);
            }
        }
        None
    }

    /// Reads a varint length of at most `size_max`, followed by that many bytes.
    pub fn sized(&mut self, size_max: usize) -> Option<&'a [u8]> {
        let size = usize::try_from(self.varint()?).ok()?;
        if size > size_max {
            return None;
        }
        self.take(size)
    }

    /// A tagged field, as [`put_field`] writes it.
    pub fn field(&mut self) -> Option<(u8, &'a [u8])> {
        let tag = self.u8()?;
        Some((tag, self.sized(usize::MAX)?))
    }
}

/// Returns the "mix": the value that a checksum at `offset` in the file `id` is XORed with.
///
/// Within one file no two offsets below 4 GiB share a mix, so intact bytes in the wrong place fail
/// their checksum. And since XOR is its own inverse, a block copied verbatim to another place or
/// file only needs its checksum re-mixed, not recomputed.
#[must_use]
pub fn mix(id: FileId, offset: u64) -> u32 {
    // Rule 5: the checksum depends on the file id and the offset, so stale and misplaced frames do
    // not verify.
    fold(id.0) ^ fold(offset)
}

fn fold(value: u64) -> u32 {
    value as u32 ^ (value >> 32) as u32
}

/// CRC-32 (IEEE, as in zlib) of the concatenated parts.
#[must_use]
pub fn crc32(parts: &[&[u8]]) -> u32 {
    // `Hasher::new` detects CPU features, which takes as long as checksumming a small record, so
    // clone a cached hasher.
    static FRESH: LazyLock<Hasher> = LazyLock::new(Hasher::new);
    let mut hasher = FRESH.clone();
    for part in parts {
        hasher.update(part);
    }
    hasher.finalize()
}

/// The single flipped bit that explains a failed checksum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FlippedBit {
    /// Bit `bit` (0 is the lowest) of byte `byte` of the checksummed bytes.
    Data {
        /// Index of the byte.
        byte: usize,
        /// Index of the bit within the byte.
        bit: u8,
    },
    /// A bit of the stored checksum itself.
    Checksum {
        /// Number of the bit, 0 the lowest.
        bit: u8,
    },
}

impl FlippedBit {
    /// Returns the byte and bit index of the flip, assuming that the checksum is stored right after
    /// the `size` bytes that it covers.
    pub(crate) fn position(self, size: usize) -> (usize, u8) {
        match self {
            FlippedBit::Data { byte, bit } => (byte, bit),
            FlippedBit::Checksum { bit } => (size + usize::from(bit / 8), bit % 8),
        }
    }
}

/// Finds the single flipped bit, if there is one, that explains why the checksum of `size` bytes is
/// `computed` instead of `stored`. If one of the two checksums has been XORed with `mix`, the other
/// must be too.
///
/// CRC is linear: flipping one bit changes it by a constant that depends only on how many bits
/// follow. So a single pass over the positions suffices, without recomputing the checksum for each
/// bit. For random corruption, the chance of a false result is `8 × size` in 2³².
#[must_use]
pub fn find_flipped_bit(stored: u32, computed: u32, size: usize) -> Option<FlippedBit> {
    flipped_bit_by(0xedb8_8320, stored ^ computed, size)
}

/// Like [`find_flipped_bit`], for any 32-bit CRC. Takes the reversed polynomial and the XOR of the
/// two checksums.
pub(crate) fn flipped_bit_by(polynomial: u32, syndrome: u32, size: usize) -> Option<FlippedBit> {
    if syndrome.count_ones() == 1 {
        return Some(FlippedBit::Checksum { bit: syndrome.trailing_zeros() as u8 });
    }
    // The change in the CRC from flipping the last byte's highest bit. For each bit before it, the
    // change is advanced by one step of the shift register.
    let mut change = polynomial;
    for back in 0..size {
        for bit in (0..8).rev() {
            if change == syndrome {
                return Some(FlippedBit::Data { byte: size - 1 - back, bit });
            }
            change = change >> 1 ^ if change & 1 == 1 { polynomial } else { 0 };
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Varints of every length round-trip. Truncated and overlong encodings are rejected.
    #[test]
    fn varints_round_trip_in_their_shortest_form_only() {
        for shift in 0..64 {
            for value in [1u64 << shift, (1 << shift) - 1, u64::MAX >> shift] {
                let mut out = Vec::new();
                put_varint(&mut out, value);
                let mut cursor = ByteReader::new(&out);
                assert_eq!(cursor.varint(), Some(value));
                assert!(cursor.is_empty());
                for cut in 0..out.len() {
                    assert_eq!(ByteReader::new(&out[..cut]).varint(), None);
                }
            }
        }
        assert_eq!(ByteReader::new(&[0x81, 0x00]).varint(), None);
        assert_eq!(ByteReader::new(&[0xff; 10]).varint(), None);
    }

    /// Flips every bit of some bytes and of their checksum, and checks that each flip is located.
    #[test]
    fn every_flipped_bit_is_found() {
        let bytes: Vec<u8> = (0..67u8).map(|i| i.wrapping_mul(31)).collect();
        let stored = crc32(&[&bytes]);
        for byte in 0..bytes.len() {
            for bit in 0..8 {
                let mut flipped = bytes.clone();
                flipped[byte] ^= 1 << bit;
                let found = find_flipped_bit(stored, crc32(&[&flipped]), bytes.len());
                assert_eq!(found, Some(FlippedBit::Data { byte, bit }));
            }
        }

        for bit in 0..32 {
            let found = find_flipped_bit(stored ^ 1 << bit, stored, bytes.len());
            assert_eq!(found, Some(FlippedBit::Checksum { bit: bit as u8 }));
        }

        let mut torn = bytes.clone();
        torn[40..].fill(0);
        assert_eq!(find_flipped_bit(stored, crc32(&[&torn]), bytes.len()), None);
    }
}
