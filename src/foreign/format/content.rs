//! Types and helpers shared by the decoders for foreign batches, edits and SSTables.

use crate::format::coding::ByteReader;
use crate::format::key::Trailer;

/// Why bytes with a valid checksum cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ForeignDecodeError {
    /// No engine writes these bytes.
    Malformed,
    /// An engine may write these bytes, but the feature is unsupported. The string describes the
    /// feature.
    Unknown(String),
}

/// Splits an internal key from an SSTable or manifest into its user key and trailer.
#[must_use]
pub fn split_key(key: &[u8]) -> Option<(&[u8], Trailer)> {
    key.split_last_chunk().map(|(user, trailer)| (user, Trailer(u64::from_le_bytes(*trailer))))
}

/// An SSTable as recorded in a foreign manifest.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NamedTable {
    /// The file size in bytes.
    pub size: u64,
    /// The first and last user key, in the store's order. Either may be a bound of a range
    /// deletion.
    pub keys: (Vec<u8>, Vec<u8>),
    /// Whether the last key is only the exclusive end of a range deletion.
    pub is_end_excluded: bool,
    /// The smallest and largest sequence number. LevelDB does not record them.
    pub seqnos: Option<(u64, u64)>,
    /// The index of the file's directory in RocksDB's `db_paths`.
    pub path: u64,
    /// The oldest blob file that the SSTable refers to.
    pub oldest_blob: Option<u64>,
    /// Whether the SSTable has Pebble range keys. If so, `keys` bounds only the SSTable's point
    /// keys, if there are any.
    pub has_range_keys: bool,
    /// Whether the SSTable's keys omit the user-defined timestamps that the comparator and the WALs
    /// use.
    pub lacks_times: bool,
}

pub(super) fn sized<'a>(reader: &mut ByteReader<'a>) -> Result<&'a [u8], ForeignDecodeError> {
    reader.sized(usize::MAX).ok_or(ForeignDecodeError::Malformed)
}

pub(super) fn number(reader: &mut ByteReader<'_>) -> Result<u64, ForeignDecodeError> {
    reader.varint().ok_or(ForeignDecodeError::Malformed)
}

pub(super) fn family(reader: &mut ByteReader<'_>) -> Result<u32, ForeignDecodeError> {
    number(reader)?.try_into().map_err(|_| ForeignDecodeError::Malformed)
}
