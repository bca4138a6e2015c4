//! The SSTables of LevelDB, RocksDB and Pebble. The footer determines how the rest of the file is
//! decoded.

pub mod checksum;
pub(crate) mod columnar;
pub mod entries;
pub mod properties;
pub mod unpack;

use super::content::ForeignDecodeError::{self, Malformed, Unknown};
use super::dialect::Dialect;
use super::record::masked;
use crate::format::coding::ByteReader;
use checksum::{BlockChecksum, ChecksumKind};

/// Size of the largest footer, that of Pebble's format 7, in bytes.
pub const FOOTER_SIZE_MAX: u64 = 61;
/// Size of RocksDB's footer, and of Pebble's up to format 5, in bytes.
pub(crate) const FOOTER_SIZE: u64 = 53;
/// Size of LevelDB's footer, in bytes.
const FOOTER_SIZE_MIN: u64 = 48;

/// Size of the trailer after each block: compression type and checksum.
pub const TRAILER_SIZE: u64 = 5;

/// Maximum size in bytes of a block, compressed or not, and of a record.
pub const SIZE_MAX: usize = 256 << 20;

/// The magic numbers that end an SSTable, each with its engine or the name of an unsupported
/// format.
const MAGIC: [(u64, Result<Dialect, &str>); 6] = [
    (0xdb47_7524_8b80_fb57, Ok(Dialect::LevelDb)),
    (0x88e2_41b7_85f4_cff7, Ok(Dialect::RocksDb)),
    (0xb3aa_9ff0_b3aa_9ff0, Ok(Dialect::Pebble)),
    (0x8242_2296_63bf_9564, Err("RocksDB's PlainTable format")),
    (0x4f34_18eb_7a8f_13b8, Err("RocksDB's PlainTable format")),
    (0x9267_89d0_c5f1_7873, Err("RocksDB's CuckooTable format")),
];

/// The magic number that follows the checksum kind in the footer, from RocksDB's format 6 on.
const EXTENDED_MAGIC: [u8; 4] = [0x3e, 0, 0x7a, 0];

/// The location of a block.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, serde::Serialize)]
pub struct ForeignHandle {
    /// The block's offset in the file.
    pub offset: u64,
    /// The block's size without the trailer.
    pub size: u64,
}

impl ForeignHandle {
    /// Reads the next handle from `reader`.
    pub fn read(reader: &mut ByteReader<'_>) -> Option<ForeignHandle> {
        Some(ForeignHandle { offset: reader.varint()?, size: reader.varint()? })
    }

    /// The offset after the block's trailer.
    #[must_use]
    pub fn end(self) -> u64 {
        self.offset.saturating_add(self.size).saturating_add(TRAILER_SIZE)
    }
}

/// The block format of a foreign SSTable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ForeignFormat {
    /// The engine that wrote the SSTable.
    pub dialect: Dialect,
    /// The format version in the footer; 0 for LevelDB's footer.
    pub version: u32,
    /// The checksum used for blocks.
    pub checksum: BlockChecksum,
}

impl ForeignFormat {
    /// LevelDB's format.
    pub const LEVELDB: ForeignFormat = ForeignFormat {
        dialect: Dialect::LevelDb,
        version: 0,
        checksum: BlockChecksum { kind: ChecksumKind::Crc32c, context: 0 },
    };

    /// Whether each value has a prefix byte that indicates where the value is stored.
    #[must_use]
    pub fn has_value_prefix(self) -> bool {
        self.dialect == Dialect::Pebble && self.version >= 3
    }

    /// Whether the blocks are [columnar].
    pub(crate) fn is_columnar(self) -> bool {
        self.dialect == Dialect::Pebble && self.version >= 5
    }

    fn has_footer_checksum(self) -> bool {
        self.version >= 6
    }

    fn footer_size(self) -> u64 {
        match (self.dialect, self.version) {
            (Dialect::LevelDb, _) => FOOTER_SIZE_MIN,
            (Dialect::Pebble, 6) => FOOTER_SIZE + 4,
            (Dialect::Pebble, 7) => FOOTER_SIZE_MAX,
            _ => FOOTER_SIZE,
        }
    }
}

/// The footer of a foreign SSTable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ForeignFooter {
    /// The footer's offset in the file.
    pub offset: u64,
    /// The format. Its dialect comes from the magic number alone, so it may be wrong: newer engines
    /// also write the magic numbers of older engines.
    pub format: ForeignFormat,
    /// The meta index.
    pub meta: ForeignHandle,
    /// The index. `None` from RocksDB's format 6 on, where the meta index holds the index's handle.
    pub index: Option<ForeignHandle>,
}

impl ForeignFooter {
    /// Decodes the footer from `end`, the last bytes of an SSTable of `size` bytes.
    ///
    /// # Errors
    /// If the bytes are not a footer, or the format is unsupported.
    pub fn decode(end: &[u8], size: u64) -> Result<ForeignFooter, ForeignDecodeError> {
        let dialect = magic(end).ok_or(Malformed)?.map_err(|what| Unknown(what.to_owned()))?;
        let version = match dialect {
            Dialect::LevelDb => Some(0),
            _ => end.last_chunk::<12>().and_then(|it| ByteReader::new(it).u32()),
        };
        match (dialect, version.ok_or(Malformed)?) {
            (_, version @ 8..=255) => {
                Err(Unknown(format!("a {} SSTable in format {version}", dialect.name())))
            }
            (_, 256..) => Err(Malformed),
            (_, version) => {
                let format = ForeignFormat { dialect, version, ..ForeignFormat::LEVELDB };
                let length = format.footer_size();
                let bytes = &end[end.len().checked_sub(length as usize).ok_or(Malformed)?..];
                let offset = size.checked_sub(length);
                offset.and_then(|it| ForeignFooter::read(bytes, it, format)).ok_or(Malformed)
            }
        }
    }

    fn read(bytes: &[u8], offset: u64, mut format: ForeignFormat) -> Option<ForeignFooter> {
        let reader = &mut ByteReader::new(bytes);
        if format.dialect != Dialect::LevelDb {
            format.checksum.kind = ChecksumKind::from_repr(reader.u8()?)?;
        }
        if format.dialect == Dialect::Pebble && format.has_footer_checksum() {
            // The checksum precedes the version and the magic number, and covers all other bytes.
            let (before, rest) = bytes.split_at(bytes.len() - 16);
            let sum = masked(crc32c::crc32c_append(crc32c::crc32c(before), &rest[4..]));
            if ByteReader::new(rest).u32()? != sum {
                return None;
            }
        }

        if format.dialect == Dialect::Pebble || !format.has_footer_checksum() {
            let meta = ForeignHandle::read(reader)?;
            let index = ForeignHandle::read(reader)?;
            let is_apart = meta.end() <= index.offset || index.end() <= meta.offset;
            let footer = ForeignFooter { offset, format, meta, index: Some(index) };
            return (is_apart && meta.end().max(index.end()) <= offset).then_some(footer);
        }

        // From RocksDB's format 6 on, the meta index directly precedes the footer.
        let magic = reader.array()?;
        let stored = reader.u32()?;
        format.checksum.context = reader.u32()?;
        let size = u64::from(reader.u32()?);
        let meta = ForeignHandle { offset: offset.checked_sub(size + TRAILER_SIZE)?, size };
        let summed = [&bytes[..5], &[0; 4], &bytes[9..]].concat();
        let is_intact = magic == EXTENDED_MAGIC && format.checksum.of(&summed, offset) == stored;
        is_intact.then_some(ForeignFooter { offset, format, meta, index: None })
    }

    /// Repairs a checksummed footer that has a single flipped bit in `end`. Returns the footer, and
    /// the byte and bit index of the flip.
    #[must_use]
    pub fn repair_bit_flip(end: &[u8], size: u64) -> Option<(ForeignFooter, (usize, u8))> {
        let mut end = end.to_vec();
        for byte in 0..end.len() {
            for bit in 0..8 {
                end[byte] ^= 1 << bit;
                if let Ok(footer) = ForeignFooter::decode(&end, size)
                    && footer.format.has_footer_checksum()
                {
                    return Some((footer, (byte, bit)));
                }
                end[byte] ^= 1 << bit;
            }
        }
        None
    }
}

fn magic(end: &[u8]) -> Option<Result<Dialect, &'static str>> {
    let (_, dialect) = MAGIC.iter().find(|(number, _)| end.ends_with(&number.to_le_bytes()))?;
    Some(*dialect)
}

/// Whether these bytes end with the magic number of a foreign SSTable, even one in an unsupported
/// format.
#[must_use]
pub fn has_magic(end: &[u8]) -> bool {
    magic(end).is_some()
}
