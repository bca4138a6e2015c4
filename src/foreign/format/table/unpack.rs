//! Decompresses the blocks of foreign SSTables.

pub(crate) mod prefix;

use std::fmt;

use miniz_oxide::inflate;
use ruzstd::decoding::{BlockDecodingStrategy, Dictionary, FrameDecoder};

use super::{ForeignFormat, SIZE_MAX};
use crate::foreign::format::content::ForeignDecodeError::{self, Malformed, Unknown};
use crate::foreign::format::dialect::Dialect;
use crate::format::coding::ByteReader;

const ZSTD_MAGIC: &[u8] = b"\x28\xb5\x2f\xfd";

/// The number of MinLZ in the trailer of one of Pebble's blocks.
pub(crate) const MINLZ: u8 = 8;

/// Size of deflate's sliding window, in bytes.
const DEFLATE_WINDOW: usize = 32 << 10;

/// The compression of a block.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, strum::Display, strum::IntoStaticStr, serde::Serialize,
)]
#[strum(serialize_all = "lowercase")]
#[serde(rename_all = "lowercase")]
pub enum ForeignCompression {
    /// Uncompressed.
    None,
    /// Snappy, or Pebble's MinLZ, which extends it.
    Snappy,
    /// Deflate with the header of zlib.
    Zlib,
    /// Raw deflate.
    Deflate,
    /// LZ4.
    Lz4,
    /// Zstandard.
    Zstd,
}

impl ForeignCompression {
    /// Reads the compression from `sealed`, a block with its trailer.
    ///
    /// # Errors
    /// If the compression is unsupported.
    pub fn of(sealed: &[u8], dialect: Dialect) -> Result<ForeignCompression, ForeignDecodeError> {
        let (packed, [number, _, _, _, _]) = sealed.split_last_chunk().ok_or(Malformed)?;
        let refused = |name: &str| Err(Unknown(format!("a block with compression {name}")));
        Ok(match (dialect, *number) {
            (_, 0) => ForeignCompression::None,
            (_, 1) | (Dialect::Pebble, MINLZ) => ForeignCompression::Snappy,
            // In Google's LevelDB, type 2 is Zstandard. In Mojang's fork, 2 is zlib, 3 is
            // Zstandard, and 4 is raw deflate.
            (Dialect::LevelDb, 2 | 3) if packed.starts_with(ZSTD_MAGIC) => ForeignCompression::Zstd,
            (Dialect::LevelDb, 2) => ForeignCompression::Zlib,
            (Dialect::LevelDb, 4) => ForeignCompression::Deflate,
            (Dialect::LevelDb, _) => return refused(&number.to_string()),
            (_, 2) => ForeignCompression::Deflate,
            (_, 3) => return refused("bzip2"),
            (_, 4 | 5) => ForeignCompression::Lz4,
            (_, 6) => return refused("Xpress"),
            (_, 7 | 0x40) => ForeignCompression::Zstd,
            (_, 0x80..) => return refused(&format!("{number} (application-defined)")),
            _ => return refused(&number.to_string()),
        })
    }
}

/// Decompresses blocks, and reuses its decoder and dictionary between them.
#[derive(Default)]
pub struct Unpacker {
    dictionary: Vec<u8>,
    zstd: Option<Box<FrameDecoder>>,
    dictionary_id: Option<u32>,
}

impl Unpacker {
    /// Creates a decompressor for the data blocks of an SSTable with this compression dictionary.
    #[must_use]
    pub fn with_dictionary(dictionary: Vec<u8>) -> Unpacker {
        Unpacker { dictionary, ..Unpacker::default() }
    }

    /// Decompresses `sealed`, a block with its trailer, and replaces `content` with the result.
    ///
    /// # Errors
    /// If the compression is unsupported, or the block does not decompress to at most [`SIZE_MAX`]
    /// bytes.
    pub fn unpack(
        &mut self,
        format: ForeignFormat,
        sealed: &[u8],
        content: &mut Vec<u8>,
    ) -> Result<ForeignCompression, ForeignDecodeError> {
        let compression = ForeignCompression::of(sealed, format.dialect)?;
        let (size, packed) =
            sized(format, compression, &sealed[..sealed.len() - 5]).ok_or(Malformed)?;

        match compression {
            ForeignCompression::None => packed.clone_into(content),
            // A MinLZ block that does not start with a zero is in Snappy's format.
            ForeignCompression::Snappy
                if sealed[packed.len()] == MINLZ && packed.starts_with(&[0]) =>
            {
                *content = minlz::minlz::decompress(packed).map_err(|_| Malformed)?;
            }
            ForeignCompression::Snappy => snappy(packed, content).ok_or(Malformed)?,
            ForeignCompression::Zlib => {
                let unpacked = inflate::decompress_to_vec_zlib_with_limit(packed, SIZE_MAX);
                *content = unpacked.map_err(|_| Malformed)?;
            }
            ForeignCompression::Deflate => *content = self.deflate(packed).ok_or(Malformed)?,
            ForeignCompression::Lz4 => {
                let size = size.ok_or(Malformed)?;
                self.lz4(packed, size, content).ok_or(Malformed)?;
            }
            ForeignCompression::Zstd => self.zstd(packed, content).ok_or(Malformed)?,
        }

        if size.is_some_and(|size| size != content.len()) {
            return Err(Malformed);
        }
        Ok(compression)
    }

    fn deflate(&self, packed: &[u8]) -> Option<Vec<u8>> {
        if self.dictionary.is_empty() {
            return inflate::decompress_to_vec_with_limit(packed, SIZE_MAX).ok();
        }
        // The decoder does not accept a dictionary, so prepend the dictionary as a stored block.
        let past = &self.dictionary[self.dictionary.len().saturating_sub(DEFLATE_WINDOW)..];
        let size = past.len() as u16;
        let packed = [&[0][..], &size.to_le_bytes(), &(!size).to_le_bytes(), past, packed].concat();
        let content = inflate::decompress_to_vec_with_limit(&packed, SIZE_MAX).ok()?;
        content.get(past.len()..).map(<[u8]>::to_vec)
    }

    fn lz4(&self, packed: &[u8], size: usize, content: &mut Vec<u8>) -> Option<()> {
        // One compressed byte expands to at most 255 bytes.
        if size > packed.len().saturating_mul(255) {
            return None;
        }
        content.resize(size, 0);
        let written = match &self.dictionary[..] {
            [] => lz4_flex::block::decompress_into(packed, content),
            past => lz4_flex::block::decompress_into_with_dict(packed, content, past),
        };
        (written.ok()? == size).then_some(())
    }

    pub(crate) fn zstd(&mut self, mut packed: &[u8], content: &mut Vec<u8>) -> Option<()> {
        let decoder = self.zstd.get_or_insert_default();
        if self.dictionary_id.is_none() && !self.dictionary.is_empty() {
            // Bytes without a dictionary header are used as a raw content dictionary.
            let dictionary = Dictionary::decode_dict(&self.dictionary).unwrap_or(Dictionary {
                id: 1,
                fse: Default::default(),
                huf: Default::default(),
                dict_content: self.dictionary.clone(),
                offset_hist: [1, 4, 8],
            });
            self.dictionary_id = Some(dictionary.id);
            decoder.add_dict(dictionary).ok()?;
        }

        decoder.init(&mut packed).ok()?;
        if let Some(id) = self.dictionary_id {
            decoder.force_dict(id).ok()?;
        }

        content.clear();
        while !decoder.is_finished() && content.len() <= SIZE_MAX {
            decoder.decode_blocks(&mut packed, BlockDecodingStrategy::UptoBlocks(1)).ok()?;
            decoder.collect_to_writer(&mut *content).ok()?;
        }
        (content.len() <= SIZE_MAX).then_some(())
    }
}

impl fmt::Debug for Unpacker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Unpacker").finish_non_exhaustive()
    }
}

/// Splits a block into its decompressed size, if it has such a prefix, and the compressed bytes.
fn sized(
    format: ForeignFormat,
    compression: ForeignCompression,
    block: &[u8],
) -> Option<(Option<usize>, &[u8])> {
    let mut reader = ByteReader::new(block);
    let size = match compression {
        _ if format.dialect == Dialect::LevelDb => return Some((None, block)),
        ForeignCompression::None | ForeignCompression::Snappy => return Some((None, block)),
        ForeignCompression::Deflate if format.version < 2 => return Some((None, block)),
        ForeignCompression::Lz4 if format.version < 2 => u64::from(reader.u64()? as u32),
        _ => reader.varint()?,
    };
    (size <= SIZE_MAX as u64).then(|| (Some(size as usize), &block[reader.position()..]))
}

pub(crate) fn snappy(packed: &[u8], content: &mut Vec<u8>) -> Option<()> {
    // Three compressed bytes expand to at most 64 bytes.
    let size_max = packed.len().saturating_mul(22).min(SIZE_MAX);
    let size = snap::raw::decompress_len(packed).ok().filter(|size| *size <= size_max)?;
    content.resize(size, 0);
    snap::raw::Decoder::new().decompress(packed, content).ok().map(drop)
}
