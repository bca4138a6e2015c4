//! What batches, edits and tables have in common.

use crate::format::coding::ByteReader;
use crate::format::key::Trailer;

/// Why intact bytes cannot be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Undecodable {
    /// No engine writes this.
    Malformed,
    /// Another engine may; what it is.
    Unknown(String),
}

/// The user key and the trailer of a key in a table or manifest.
#[must_use]
pub fn split_key(key: &[u8]) -> Option<(&[u8], Trailer)> {
    key.split_last_chunk().map(|(user, trailer)| (user, Trailer(u64::from_le_bytes(*trailer))))
}

/// What a manifest says of a table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NamedTable {
    /// Its size in bytes.
    pub size: u64,
    /// Its first and last user key, in the store's order. Either may be an end of a range deletion.
    pub keys: (Vec<u8>, Vec<u8>),
    /// Whether the last is only the end of a range deletion, and no key of it.
    pub is_end_excluded: bool,
    /// Its smallest and largest sequence number; LevelDB does not say them.
    pub seqnos: Option<(u64, u64)>,
    /// Which of RocksDB's `db_paths` it is in.
    pub path: u64,
    /// The oldest blob file that it refers to.
    pub oldest_blob: Option<u64>,
    /// Whether it has range keys of Pebble; then `keys` are of its other keys, if it has any.
    pub has_range_keys: bool,
    /// Whether its keys lack the times that the comparator and the logs have.
    pub lacks_times: bool,
}

pub(super) fn sized<'a>(reader: &mut ByteReader<'a>) -> Result<&'a [u8], Undecodable> {
    reader.sized(usize::MAX).ok_or(Undecodable::Malformed)
}

pub(super) fn number(reader: &mut ByteReader<'_>) -> Result<u64, Undecodable> {
    reader.varint().ok_or(Undecodable::Malformed)
}

pub(super) fn family(reader: &mut ByteReader<'_>) -> Result<u32, Undecodable> {
    number(reader)?.try_into().map_err(|_| Undecodable::Malformed)
}
