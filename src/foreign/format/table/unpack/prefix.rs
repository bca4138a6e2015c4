//! Decompresses the beginning of a block whose end is missing or corrupt.
//!
//! The Snappy and LZ4 libraries do not report how much they had decompressed before an error, so
//! this module decodes those two formats itself.

use miniz_oxide::inflate;
use ruzstd::decoding::{BlockDecodingStrategy, FrameDecoder};

use super::{ForeignCompression, ZSTD_MAGIC, sized};
use crate::foreign::format::dialect::Dialect;
use crate::foreign::format::table::ForeignFormat;
use crate::format::coding::ByteReader;

/// Each way to compress a block, with an engine and a format version that use it.
const ENCODINGS: [(ForeignCompression, Dialect, u32); 8] = [
    (ForeignCompression::Snappy, Dialect::LevelDb, 0),
    (ForeignCompression::Zstd, Dialect::LevelDb, 0),
    (ForeignCompression::Zstd, Dialect::RocksDb, 2),
    (ForeignCompression::Lz4, Dialect::RocksDb, 2),
    (ForeignCompression::Lz4, Dialect::RocksDb, 0),
    (ForeignCompression::Zlib, Dialect::LevelDb, 0),
    (ForeignCompression::Deflate, Dialect::LevelDb, 0),
    (ForeignCompression::Deflate, Dialect::RocksDb, 2),
];

/// An empty Zstandard block that ends its frame, followed by room for the frame's checksum.
const ZSTD_END: &[u8] = &[1, 0, 0, 0, 0, 0, 0];

/// Returns each compression that a block without a trailer may have, and the compressed bytes.
pub(crate) fn candidates(block: &[u8]) -> impl Iterator<Item = (ForeignCompression, &[u8])> {
    ENCODINGS.into_iter().filter_map(move |(compression, dialect, version)| {
        let format = ForeignFormat { dialect, version, ..ForeignFormat::LEVELDB };
        let (size, packed) = sized(format, compression, block)?;
        let has_header = match compression {
            ForeignCompression::Zstd => packed.starts_with(ZSTD_MAGIC),
            ForeignCompression::Zlib => packed.first()? & 15 == 8,
            _ => true,
        };
        (has_header && size != Some(0)).then_some((compression, packed))
    })
}

/// Decompresses until the first error, the end of the input, or `size_max` bytes of output.
pub(crate) fn decompress(
    compression: ForeignCompression,
    packed: &[u8],
    size_max: usize,
) -> Vec<u8> {
    let mut output = Output { bytes: Vec::new(), size_max };
    match compression {
        ForeignCompression::Zlib => {
            return inflated(inflate::decompress_to_vec_zlib_with_limit(packed, size_max));
        }
        ForeignCompression::Deflate => {
            return inflated(inflate::decompress_to_vec_with_limit(packed, size_max));
        }
        ForeignCompression::None => output.literal(packed, packed.len()),
        ForeignCompression::Snappy => snappy(packed, &mut output),
        ForeignCompression::Lz4 => lz4(packed, &mut output),
        ForeignCompression::Zstd => zstd(packed, &mut output),
    };
    output.bytes
}

/// Returns the bytes that were inflated, even if an error followed them.
fn inflated(result: Result<Vec<u8>, inflate::DecompressError>) -> Vec<u8> {
    let mut error = match result {
        Ok(bytes) => return bytes,
        Err(error) => error,
    };
    if error.status != inflate::TINFLStatus::HasMoreOutput {
        // The library pads its output with zeros.
        let size = error.output.iter().rposition(|it| *it != 0).map_or(0, |last| last + 1);
        error.output.truncate(size);
    }
    error.output
}

/// Decompressed bytes. Each method returns `None` if decompression cannot continue.
struct Output {
    bytes: Vec<u8>,
    size_max: usize,
}

impl Output {
    fn room(&self) -> usize {
        self.size_max - self.bytes.len()
    }

    /// Appends the first `size` bytes of `input`, or as many as there are.
    fn literal(&mut self, input: &[u8], size: usize) -> Option<()> {
        self.bytes.extend_from_slice(&input[..size.min(input.len()).min(self.room())]);
        (self.room() > 0).then_some(())
    }

    /// Repeats `size` bytes from `distance` bytes before the end. The two ranges may overlap.
    fn repeat(&mut self, distance: usize, size: usize) -> Option<()> {
        if distance == 0 {
            return None;
        }
        let start = self.bytes.len().checked_sub(distance)?;
        let end = self.bytes.len() + size.min(self.room());
        while self.bytes.len() < end {
            let size = (end - self.bytes.len()).min(self.bytes.len() - start);
            self.bytes.extend_from_within(start..start + size);
        }
        (self.room() > 0).then_some(())
    }
}

fn snappy(packed: &[u8], output: &mut Output) -> Option<()> {
    let reader = &mut ByteReader::new(packed);
    output.size_max = output.size_max.min(reader.varint()?.try_into().ok()?);
    loop {
        let tag = usize::from(reader.u8()?);
        match (tag & 3, tag >> 2) {
            (0, size) => {
                let size = if size < 60 { size } else { little_endian(reader.take(size - 59)?) };
                output.literal(&packed[reader.position()..], size.checked_add(1)?)?;
                reader.take(size + 1)?;
            }
            (1, bits) => {
                output.repeat((bits >> 3) << 8 | usize::from(reader.u8()?), 4 + bits % 8)?
            }
            (2, size) => output.repeat(reader.u16()?.into(), size + 1)?,
            (_, size) => output.repeat(reader.u32()? as usize, size + 1)?,
        }
    }
}

fn little_endian(bytes: &[u8]) -> usize {
    bytes.iter().rfold(0, |sum, byte| sum << 8 | usize::from(*byte))
}

fn lz4(packed: &[u8], output: &mut Output) -> Option<()> {
    let reader = &mut ByteReader::new(packed);
    let length = |reader: &mut ByteReader<'_>, nibble: u8| {
        let mut length = usize::from(nibble);
        let mut has_more = nibble == 15;
        while has_more {
            let byte = reader.u8()?;
            length = length.checked_add(byte.into())?;
            has_more = byte == 255;
        }
        Some(length)
    };
    loop {
        let token = reader.u8()?;
        let size = length(reader, token >> 4)?;
        output.literal(&packed[reader.position()..], size)?;
        reader.take(size)?;

        let distance = usize::from(reader.u16()?);
        let size = length(reader, token & 15)?.checked_add(4)?;
        output.repeat(distance, size)?;
    }
}

/// Decompresses the whole Zstandard blocks, each of which holds up to 128 KiB.
fn zstd(mut packed: &[u8], output: &mut Output) -> Option<()> {
    let mut decoder = FrameDecoder::new();
    decoder.init(&mut packed).ok()?;
    while !decoder.is_finished() {
        if decoder.decode_blocks(&mut packed, BlockDecodingStrategy::UptoBlocks(1)).is_err() {
            // The decoder releases its window only at the end of the frame.
            decoder.decode_blocks(ZSTD_END, BlockDecodingStrategy::All).ok()?;
        }
        let bytes = decoder.collect().unwrap_or_default();
        output.literal(&bytes, bytes.len())?;
    }
    Some(())
}
