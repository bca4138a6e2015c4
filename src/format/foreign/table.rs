//! The tables of LevelDB, RocksDB and Pebble. The footer says how everything else is to be read.

pub mod checksum;
pub mod entries;
pub mod properties;
pub mod unpack;

use super::content::Undecodable::{self, Malformed, Unknown};
use super::dialect::Dialect;
use crate::format::coding::ByteReader;
use checksum::{BlockChecksum, ChecksumKind};

/// Size of the footer of RocksDB and Pebble, and of LevelDB's.
pub const FOOTER_SIZE_MAX: u64 = 53;
const FOOTER_SIZE_MIN: u64 = 48;

/// Size of what follows each block: compression and checksum.
pub const TRAILER_SIZE: u64 = 5;

/// The most bytes of a block, packed or not, and of a record.
pub const SIZE_MAX: usize = 256 << 20;

/// The last bytes of a table: whose it is, or what it is if it is not read.
const MAGIC: [(u64, Result<Dialect, &str>); 6] = [
    (0xdb47_7524_8b80_fb57, Ok(Dialect::LevelDb)),
    (0x88e2_41b7_85f4_cff7, Ok(Dialect::RocksDb)),
    (0xb3aa_9ff0_b3aa_9ff0, Ok(Dialect::Pebble)),
    (0x8242_2296_63bf_9564, Err("the plain format of RocksDB")),
    (0x4f34_18eb_7a8f_13b8, Err("the plain format of RocksDB")),
    (0x9267_89d0_c5f1_7873, Err("the cuckoo format of RocksDB")),
];

/// What follows the kind of checksum from RocksDB's format 6 on.
const EXTENDED_MAGIC: [u8; 4] = [0x3e, 0, 0x7a, 0];

/// Where a block is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, serde::Serialize)]
pub struct ForeignHandle {
    /// Its offset in the file.
    pub offset: u64,
    /// Its size without the trailer.
    pub size: u64,
}

impl ForeignHandle {
    /// The handle that comes next.
    pub fn read(reader: &mut ByteReader<'_>) -> Option<ForeignHandle> {
        Some(ForeignHandle { offset: reader.varint()?, size: reader.varint()? })
    }

    /// The offset after its trailer.
    #[must_use]
    pub fn end(self) -> u64 {
        self.offset.saturating_add(self.size).saturating_add(TRAILER_SIZE)
    }
}

/// How the blocks of a table are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ForeignFormat {
    /// Whose table it is.
    pub dialect: Dialect,
    /// The version in the footer; 0 in that of LevelDB.
    pub version: u32,
    /// The checksum of its blocks.
    pub checksum: BlockChecksum,
}

impl ForeignFormat {
    /// That of LevelDB.
    pub const LEVELDB: ForeignFormat = ForeignFormat {
        dialect: Dialect::LevelDb,
        version: 0,
        checksum: BlockChecksum { kind: ChecksumKind::Crc32c, context: 0 },
    };

    /// Whether a byte before each value says where it is.
    #[must_use]
    pub fn has_value_prefix(self) -> bool {
        self.dialect == Dialect::Pebble && self.version >= 3
    }
}

/// The end of a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ForeignFooter {
    /// Where it begins.
    pub offset: u64,
    /// Its dialect is that of the magic number, which later engines write too.
    pub format: ForeignFormat,
    /// The meta index.
    pub meta: ForeignHandle,
    /// The index; none if the meta index names it, and the footer has a checksum.
    pub index: Option<ForeignHandle>,
}

impl ForeignFooter {
    /// The footer in the last bytes of a table of `size` bytes.
    ///
    /// # Errors
    /// If it is no footer, or that of a format that is not read.
    pub fn decode(end: &[u8], size: u64) -> Result<ForeignFooter, Undecodable> {
        let dialect = magic(end).ok_or(Malformed)?.map_err(|what| Unknown(what.to_owned()))?;
        let is_short = dialect == Dialect::LevelDb;
        let length = if is_short { FOOTER_SIZE_MIN } else { FOOTER_SIZE_MAX };
        let bytes = &end[end.len().checked_sub(length as usize).ok_or(Malformed)?..];
        let version = if is_short { Some(0) } else { ByteReader::new(&bytes[41..]).u32() };
        match (dialect, version.ok_or(Malformed)?) {
            (Dialect::Pebble, version @ 5..=255) => {
                Err(Unknown(format!("a table of Pebble in columns (format {version})")))
            }
            (Dialect::RocksDb, version @ 8..=255) => {
                Err(Unknown(format!("a table of RocksDB in format {version}")))
            }
            (_, 256..) => Err(Malformed),
            (_, version) => {
                let format = ForeignFormat { dialect, version, ..ForeignFormat::LEVELDB };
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
        if format.version < 6 {
            let (meta, index) = (ForeignHandle::read(reader)?, ForeignHandle::read(reader)?);
            let is_apart = meta.end() <= index.offset || index.end() <= meta.offset;
            let footer = ForeignFooter { offset, format, meta, index: Some(index) };
            return (is_apart && meta.end().max(index.end()) <= offset).then_some(footer);
        }
        let (magic, stored) = (reader.array()?, reader.u32()?);
        format.checksum.context = reader.u32()?;
        let size = u64::from(reader.u32()?);
        let meta = ForeignHandle { offset: offset.checked_sub(size + TRAILER_SIZE)?, size };
        let summed = [&bytes[..5], &[0; 4], &bytes[9..]].concat();
        let is_intact = magic == EXTENDED_MAGIC && format.checksum.of(&summed, offset) == stored;
        is_intact.then_some(ForeignFooter { offset, format, meta, index: None })
    }

    /// A footer with a checksum that one flipped bit in `end` explains, and that bit: (byte, bit).
    #[must_use]
    pub fn mended(end: &[u8], size: u64) -> Option<(ForeignFooter, (usize, u8))> {
        let mut end = end.to_vec();
        (0..end.len() * 8).map(|it| (it / 8, it as u8 % 8)).find_map(|(byte, bit)| {
            end[byte] ^= 1 << bit;
            let footer = ForeignFooter::decode(&end, size).ok();
            end[byte] ^= 1 << bit;
            footer.filter(|it| it.index.is_none()).map(|it| (it, (byte, bit)))
        })
    }
}

fn magic(end: &[u8]) -> Option<Result<Dialect, &'static str>> {
    MAGIC.iter().find(|it| end.ends_with(&it.0.to_le_bytes())).map(|it| it.1)
}

/// Whether these bytes end like a table of one of the engines, even one that is not read.
#[must_use]
pub fn has_magic(end: &[u8]) -> bool {
    magic(end).is_some()
}
