//! LevelDB's tables: the footer, and blocks with their checksums, compression and entries.

use std::ops::Range;

use miniz_oxide::inflate;
use ruzstd::decoding::{BlockDecodingStrategy, FrameDecoder};

use super::content::Undecodable;
use super::record::{masked, unmasked};
use crate::format::coding::{ByteReader, flipped_bit_by};

/// Size of the footer in bytes.
pub const FOOTER_SIZE: u64 = 48;

/// Size of what follows each block: compression and checksum.
pub const TRAILER_SIZE: u64 = 5;

/// The most bytes of a block, packed or not, and of a record.
pub const SIZE_MAX: usize = 256 << 20;

/// In a larger block, other damage would too often look like one flipped bit.
const MENDED_SIZE_MAX: usize = 1 << 20;

const MAGIC: u64 = 0xdb47_7524_8b80_fb57;

/// The last bytes of the tables of LevelDB's relatives.
const OTHER_MAGIC: [(u64, &str); 5] = [
    (0x88e2_41b7_85f4_cff7, "the format of RocksDB"),
    (0xb3aa_9ff0_b3aa_9ff0, "the format of Pebble"),
    (0x8242_2296_63bf_9564, "the plain format of RocksDB"),
    (0x4f34_18eb_7a8f_13b8, "the plain format of RocksDB"),
    (0x9267_89d0_c5f1_7873, "the cuckoo format of RocksDB"),
];

const ZSTD_MAGIC: &[u8] = b"\x28\xb5\x2f\xfd";
const CRC32C_POLYNOMIAL: u32 = 0x82f6_3b78;

/// Where a block is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ForeignHandle {
    /// Its offset in the file.
    pub offset: u64,
    /// Its size without the trailer.
    pub size: u64,
}

impl ForeignHandle {
    /// The handle that is all of these bytes, but for the zeros that the Java port adds.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<ForeignHandle> {
        let mut reader = ByteReader::new(bytes);
        ForeignHandle::read(&mut reader)
            .filter(|_| bytes[reader.position()..].iter().all(|it| *it == 0))
    }

    fn read(reader: &mut ByteReader<'_>) -> Option<ForeignHandle> {
        Some(ForeignHandle { offset: reader.varint()?, size: reader.varint()? })
    }

    /// The offset after its trailer.
    #[must_use]
    pub fn end(self) -> u64 {
        self.offset.saturating_add(self.size).saturating_add(TRAILER_SIZE)
    }
}

/// Whether these bytes end like a table of LevelDB.
#[must_use]
pub fn has_magic(end: &[u8]) -> bool {
    end.ends_with(&MAGIC.to_le_bytes())
}

/// The handles of the meta index and the index.
///
/// # Errors
/// If it is no footer, or that of another engine.
pub fn footer(bytes: &[u8]) -> Result<[ForeignHandle; 2], Undecodable> {
    if let Some((_, what)) = OTHER_MAGIC.iter().find(|it| bytes.ends_with(&it.0.to_le_bytes())) {
        return Err(Undecodable::Unknown((*what).to_owned()));
    }
    let reader = &mut ByteReader::new(bytes);
    let handles = ForeignHandle::read(reader).zip(ForeignHandle::read(reader));
    handles.filter(|_| has_magic(bytes)).map(Into::into).ok_or(Undecodable::Malformed)
}

/// Whether a block, with its trailer, has the right checksum.
#[must_use]
pub fn is_intact(sealed: &[u8]) -> bool {
    let parts = sealed.split_last_chunk();
    parts.is_some_and(|(block, sum)| masked(crc32c::crc32c(block)) == u32::from_le_bytes(*sum))
}

/// The one flipped bit that explains a wrong checksum: (byte, bit).
#[must_use]
pub fn flipped_bit(sealed: &[u8]) -> Option<(usize, u8)> {
    let (block, sum) = sealed.split_last_chunk().filter(|_| sealed.len() <= MENDED_SIZE_MAX)?;
    let (stored, computed) = (u32::from_le_bytes(*sum), crc32c::crc32c(block));
    // A flip in the checksum shows only in its masked form, one in the block only in the other.
    let in_sum = flipped_bit_by(CRC32C_POLYNOMIAL, stored ^ masked(computed), 0);
    let in_block = || {
        let syndrome = Some(unmasked(stored) ^ computed).filter(|it| it.count_ones() > 1)?;
        flipped_bit_by(CRC32C_POLYNOMIAL, syndrome, block.len())
    };
    Some(in_sum.or_else(in_block)?.place(block.len()))
}

/// The size of the intact block that these bytes begin with, found by its checksum alone.
#[must_use]
pub fn block_size(bytes: &[u8]) -> Option<usize> {
    let (mut crc, mut summed) = (0, 0);
    bytes.windows(TRAILER_SIZE as usize).enumerate().find_map(|(size, trailer)| {
        if trailer[0] > 4 || trailer[1..] == [0; 4] {
            return None;
        }
        crc = crc32c::crc32c_append(crc, &bytes[summed..=size]);
        summed = size + 1;
        (trailer[1..] == masked(crc).to_le_bytes()).then_some(size)
    })
}

/// The content of a block with its trailer.
///
/// # Errors
/// If its compression is unknown, or it does not unpack to at most [`SIZE_MAX`] bytes.
pub fn unpack(sealed: &[u8]) -> Result<Vec<u8>, Undecodable> {
    let (packed, [compression, _, _, _, _]) =
        sealed.split_last_chunk().ok_or(Undecodable::Malformed)?;
    let content = match compression {
        0 => Some(packed.to_vec()),
        1 => snappy(packed),
        // Google's 2 is Zstandard. Mojang's 2 is zlib, its 3 Zstandard, its 4 raw deflate.
        2 | 3 if packed.starts_with(ZSTD_MAGIC) => zstd(packed),
        2 => inflate::decompress_to_vec_zlib_with_limit(packed, SIZE_MAX).ok(),
        4 => inflate::decompress_to_vec_with_limit(packed, SIZE_MAX).ok(),
        _ => return Err(Undecodable::Unknown(format!("a block with compression {compression}"))),
    };
    content.ok_or(Undecodable::Malformed)
}

fn snappy(packed: &[u8]) -> Option<Vec<u8>> {
    // Three bytes stand for at most 64.
    let size_max = packed.len().saturating_mul(22).min(SIZE_MAX);
    snap::raw::decompress_len(packed).ok().filter(|size| *size <= size_max)?;
    snap::raw::Decoder::new().decompress_vec(packed).ok()
}

pub(super) fn zstd(mut packed: &[u8]) -> Option<Vec<u8>> {
    let (mut decoder, mut content) = (FrameDecoder::new(), Vec::new());
    decoder.init(&mut packed).ok()?;
    while !decoder.is_finished() && content.len() <= SIZE_MAX {
        decoder.decode_blocks(&mut packed, BlockDecodingStrategy::UptoBlocks(1)).ok()?;
        content.extend(decoder.collect().unwrap_or_default());
    }
    (content.len() <= SIZE_MAX).then_some(content)
}

/// The entries of an unpacked block, one after the other.
#[derive(Debug, Default)]
pub struct ForeignEntries {
    /// Without the restarts.
    bytes: Vec<u8>,
    key: Vec<u8>,
    value: Range<usize>,
}

impl ForeignEntries {
    /// Before the first entry; none if the block does not end with restarts.
    #[must_use]
    pub fn new(mut bytes: Vec<u8>) -> Option<ForeignEntries> {
        let restarts = u32::from_le_bytes(*bytes.last_chunk()?) as usize;
        bytes.truncate((bytes.len() - 4).checked_sub(restarts.checked_mul(4)?)?);
        Some(ForeignEntries { bytes, ..ForeignEntries::default() })
    }

    /// Whether no entry follows.
    #[must_use]
    pub fn is_done(&self) -> bool {
        self.value.end == self.bytes.len()
    }

    /// Moves to the next entry, and returns its key and value; none at the end, or if it is malformed.
    pub fn advance(&mut self) -> Option<(&[u8], &[u8])> {
        let mut reader = ByteReader::new(&self.bytes[self.value.end..]);
        let mut size = || usize::try_from(reader.varint()?).ok();
        let (shared, rest, value) = (size().filter(|it| *it <= self.key.len())?, size()?, size()?);
        let (rest, value) = (reader.take(rest)?, reader.take(value)?);
        self.key.truncate(shared);
        self.key.extend_from_slice(rest);
        let end = self.value.end + reader.position();
        self.value = end - value.len()..end;
        Some((&self.key, value))
    }

    /// The current value.
    #[must_use]
    pub fn value(&self) -> &[u8] {
        &self.bytes[self.value.clone()]
    }

    /// The part of `whole` that the entries so far stand for.
    #[must_use]
    pub fn share_of(&self, whole: u64) -> u64 {
        whole * self.value.end as u64 / self.bytes.len().max(1) as u64
    }
}
