//! Decodes the beginning of a data block or a batch whose end is missing or corrupt. No checksum
//! covers the results.

use super::content::split_key;
use super::dialect::{Dialect, ForeignKind};
use super::table::SIZE_MAX;
use super::table::unpack::{ForeignCompression, prefix};
use crate::format::coding::ByteReader;
use crate::format::key::Trailer;

/// A longer key is assumed to be the result of corruption.
const KEY_SIZE_MAX: usize = 64 << 10;

/// The number of bytes that are decompressed to test whether a block begins at an offset.
const PROBE_SIZE: usize = 24;
/// The number of bytes that are decompressed to examine the first key, if that test succeeds.
const KEY_PROBE_SIZE: usize = 256;

/// The prefixes of the first key in a properties block or a meta index.
const META_PREFIXES: [&[u8]; 5] =
    [b"rocksdb.", b"pebble.", b"filter.", b"fullfilter.", b"partitionedfilter."];

/// An entry or an operation whose value may be incomplete.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PartialEntry<'a> {
    pub(crate) key: &'a [u8],
    pub(crate) seqno: u64,
    pub(crate) kind: ForeignKind,
    /// The readable beginning of the value.
    pub(crate) value: &'a [u8],
    /// The size of the whole value, according to the bytes before it.
    pub(crate) value_size: usize,
}

/// A cursor over the entries at the start of a decompressed data block. Unlike `ForeignEntries`, it
/// does not need the restart array at the block's end.
pub(crate) struct PartialBlock<'a> {
    rest: &'a [u8],
    key: Vec<u8>,
    has_value_prefix: bool,
}

impl<'a> PartialBlock<'a> {
    pub(crate) fn new(content: &'a [u8], has_value_prefix: bool) -> PartialBlock<'a> {
        PartialBlock { rest: content, key: Vec::new(), has_value_prefix }
    }

    /// Returns the next entry, or `None` if the next bytes are not an entry.
    pub(crate) fn advance(&mut self) -> Option<PartialEntry<'_>> {
        let rest = &mut self.rest;
        let shared = take_size(rest, self.key.len())?;
        let own = take_size(rest, KEY_SIZE_MAX - shared)?;
        let mut value_size = take_size(rest, SIZE_MAX)?;
        self.key.truncate(shared);
        self.key.extend_from_slice(rest.split_off(..own)?);
        let (key, trailer, kind) = internal_key(&self.key)?;
        let mut value = take_up_to(rest, value_size);
        if self.has_value_prefix && trailer.0 as u8 == 1 && value.split_off_first().is_some() {
            value_size -= 1;
        }
        Some(PartialEntry { key, seqno: trailer.0 >> 8, kind, value, value_size })
    }
}

/// Decompresses as much of a data block as possible. The byte that names the compression follows
/// the block and may be lost, so the compression that yields the most entry bytes is chosen.
pub(crate) fn block_content(block: &[u8]) -> Vec<u8> {
    let candidates = prefix::candidates(block).chain([(ForeignCompression::None, block)]);
    let entry_bytes = |content: &Vec<u8>| {
        let mut entries = PartialBlock::new(content, /* has_value_prefix */ false);
        let mut size = 0;
        while entries.advance().is_some() {
            size = content.len() - entries.rest.len();
        }
        size
    };
    candidates
        .map(|(compression, packed)| prefix::decompress(compression, packed, SIZE_MAX))
        .max_by_key(entry_bytes)
        .unwrap_or_default()
}

/// Whether `bytes` begin like a data block with Snappy compression, which BeachDB never writes.
pub(crate) fn begins_like_snappy_block(bytes: &[u8]) -> bool {
    has_first_entry(&prefix::decompress(ForeignCompression::Snappy, bytes, KEY_SIZE_MAX))
}

/// Whether `bytes` begin like a data block, a properties block or a meta index, in any compression.
/// Only the first few bytes are examined. The test may miss a block that needs a dictionary.
pub(crate) fn begins_like_block(bytes: &[u8]) -> bool {
    has_first_entry(bytes)
        || prefix::candidates(bytes).any(|(compression, packed)| match compression {
            // The magic number is evidence enough.
            ForeignCompression::Zstd => true,
            _ => has_first_compressed_entry(|size| prefix::decompress(compression, packed, size)),
        })
}

/// Like `has_first_entry`, but asks `decompress` for no more bytes than it needs.
fn has_first_compressed_entry(decompress: impl Fn(usize) -> Vec<u8>) -> bool {
    match decompress(PROBE_SIZE)[..] {
        [0, 8..=127, ..] => has_first_entry(&decompress(KEY_PROBE_SIZE)),
        // The key is long, so it is enough that its beginning decompresses.
        [0, 128..=255, ..] => decompress(KEY_PROBE_SIZE).len() > 128,
        _ => false,
    }
}

/// Whether `content` begins with an entry that has an internal key or the name of a property.
fn has_first_entry(mut content: &[u8]) -> bool {
    let Some(_shared) = take_size(&mut content, 0) else { return false };
    let Some(key_size) = take_size(&mut content, KEY_SIZE_MAX) else { return false };
    let Some(_value_size) = take_size(&mut content, SIZE_MAX) else { return false };

    let begins_with_key = |bytes: &[u8]| {
        let Some(key) = bytes.get(..key_size) else { return false };
        internal_key(key).is_some() || META_PREFIXES.iter().any(|prefix| key.starts_with(prefix))
    };
    // If values are stored apart from their keys, the first value's offset precedes the key.
    begins_with_key(content) || content.strip_prefix(&[0]).is_some_and(begins_with_key)
}

/// Splits a key that any of the engines may have written. No store reaches sequence number 2⁴⁸.
fn internal_key(key: &[u8]) -> Option<(&[u8], Trailer, ForeignKind)> {
    let (user, trailer) = split_key(key).filter(|(_, trailer)| trailer.0 >> 56 == 0)?;
    // Pebble adds 64 to the kind of a shadowed entry.
    let trailer = Trailer(trailer.0 & !64);
    Some((user, trailer, kind(trailer.0 as u8)?))
}

fn kind(byte: u8) -> Option<ForeignKind> {
    Dialect::RocksDb.kind(byte).or_else(|_| Dialect::Pebble.kind(byte)).ok()
}

/// Returns the operations at the start of a batch, up to the first that cannot be decoded.
pub(crate) fn batch_ops(batch: &[u8]) -> impl Iterator<Item = PartialEntry<'_>> {
    let mut reader = ByteReader::new(batch);
    let seqnos = match (reader.u64(), reader.u32()) {
        (Some(first), Some(count)) if first >> 56 == 0 => first..first + u64::from(count),
        _ => 0..0,
    };
    let mut rest = &batch[reader.position()..];
    seqnos.map_while(move |seqno| take_op(&mut rest, seqno))
}

fn take_op<'a>(rest: &mut &'a [u8], seqno: u64) -> Option<PartialEntry<'a>> {
    // RocksDB begins a transaction's batch with a marker that has no data.
    let mut byte = *rest.split_off_first()?;
    while matches!(byte, 9 | 13) {
        byte = *rest.split_off_first()?;
    }
    if let Some(plain) = super::batch::without_family(byte) {
        take_size(rest, usize::MAX)?;
        byte = plain;
    }

    let kind = kind(byte)?;
    let key_size = take_size(rest, KEY_SIZE_MAX)?;
    let key = rest.split_off(..key_size)?;
    let value_size = if kind == ForeignKind::Deletion { 0 } else { take_size(rest, SIZE_MAX)? };
    // A run of zeros would otherwise decode as deletions of the empty key.
    if byte == 0 && key_size == 0 {
        return None;
    }
    Some(PartialEntry { key, seqno, kind, value: take_up_to(rest, value_size), value_size })
}

/// Removes a varint of at most `size_max` from the start of `rest`.
fn take_size(rest: &mut &[u8], size_max: usize) -> Option<usize> {
    let mut reader = ByteReader::new(rest);
    let size = usize::try_from(reader.varint()?).ok().filter(|it| *it <= size_max)?;
    *rest = &rest[reader.position()..];
    Some(size)
}

fn take_up_to<'a>(rest: &mut &'a [u8], size: usize) -> &'a [u8] {
    rest.split_off(..size).unwrap_or_else(|| std::mem::take(rest))
}
