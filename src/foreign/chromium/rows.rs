//! The rows in which Chromium stores IndexedDB in LevelDB.
//!
//! A *row* is a LevelDB key with its value. A *record* is a key and value that a web page has put
//! into an object store. Each record is one row. The other rows hold indexes and bookkeeping.

pub(crate) mod key;
pub(crate) mod scope;
pub(crate) mod value;

use crate::format::coding::ByteReader;
use key::RecordKey;

// These index ids are reserved. The ids of a page's own indexes start at `FIRST_INDEX`.
const RECORDS: u64 = 1;
const RECORD_VERSIONS: u64 = 2;
const ATTACHMENTS: u64 = 3;
const FIRST_INDEX: u64 = 30;

// In a metadata row, one of these bytes follows the prefix.
const DATABASE_NAME: u8 = 201;
const SCOPES: u8 = 50;
const STORE_METADATA: u8 = 50;

/// The ids that start the key of every row. The id 0 stands for metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RowPrefix {
    pub(crate) database: u64,
    pub(crate) store: u64,
    index: u64,
}

/// The key of a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RowKey<'a> {
    pub(crate) prefix: RowPrefix,
    /// The bytes after the prefix.
    pub(crate) suffix: &'a [u8],
}

/// The purpose of a row.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum RowKind<'a> {
    /// The row's value is the id of the database with this name.
    DatabaseName { origin: String, name: String },
    /// The row's value is the name of the object store with this id.
    StoreName(u64),
    /// The row belongs to a transaction. [`scope::ScopeRow`] parses these bytes.
    Scope(&'a [u8]),
    /// The row holds other metadata.
    Metadata,
    /// The row is a record.
    Record(RecordKey<'a>),
    /// The row's value is a record's version, which identifies outdated index entries.
    RecordVersion(RecordKey<'a>),
    /// The row's value lists a record's blobs and files.
    Attachments(RecordKey<'a>),
    /// The row maps an index key to the key of a record.
    IndexEntry(RecordKey<'a>, RecordKey<'a>),
}

impl<'a> RowKey<'a> {
    /// Splits a key. Its first byte holds the sizes of the three ids, in 3, 3 and 2 bits.
    pub(crate) fn parse(key: &'a [u8]) -> Option<RowKey<'a>> {
        let (sizes, mut suffix) = key.split_first()?;
        let mut id = |size: u8| match suffix.split_off(..=usize::from(size))? {
            [_, .., 0] => None,
            shortest => integer(shortest),
        };
        let prefix = RowPrefix {
            database: id(sizes >> 5)?,
            store: id(sizes >> 2 & 7)?,
            index: id(sizes & 3)?,
        };
        Some(RowKey { prefix, suffix })
    }

    /// Whether the prefix is that of a record. The suffix may still be invalid.
    pub(crate) fn is_record(self) -> bool {
        matches!(self.prefix, RowPrefix { database: 1.., store: 1.., index: RECORDS })
    }

    /// Classifies the row. The check is strict enough to recognize IndexedDB in a single file,
    /// which does not name its comparator.
    pub(crate) fn kind(self) -> Option<RowKind<'a>> {
        let RowPrefix { database, store, index } = self.prefix;
        match (database, store, index) {
            (_, 0, 0) => self.metadata_kind(),
            (1.., 1.., RECORDS) => RecordKey::parse(self.suffix).map(RowKind::Record),
            (1.., 1.., RECORD_VERSIONS) => {
                RecordKey::parse(self.suffix).map(RowKind::RecordVersion)
            }
            (1.., 1.., ATTACHMENTS) => RecordKey::parse(self.suffix).map(RowKind::Attachments),
            (1.., 1.., FIRST_INDEX..) => {
                let mut reader = ByteReader::new(self.suffix);
                let index_key = RecordKey::read(&mut reader, 0)?;
                let _unused = reader.varint()?;
                let record_key = RecordKey::parse(&self.suffix[reader.position()..])?;
                Some(RowKind::IndexEntry(index_key, record_key))
            }
            _ => None,
        }
    }

    fn metadata_kind(self) -> Option<RowKind<'a>> {
        let (tag, rest) = self.suffix.split_first()?;
        let mut reader = ByteReader::new(rest);
        Some(match (self.prefix.database, *tag) {
            (0, SCOPES) => RowKind::Scope(rest),
            (0, DATABASE_NAME) => {
                let origin = string(sized_string(&mut reader)?);
                RowKind::DatabaseName { origin, name: string(sized_string(&mut reader)?) }
            }
            (1.., STORE_METADATA) => match (reader.varint()?, reader.u8()?) {
                (store, 0) => RowKind::StoreName(store),
                _ => RowKind::Metadata,
            },
            _ => RowKind::Metadata,
        })
    }
}

/// Decodes a little-endian integer of up to eight bytes.
pub(crate) fn integer(bytes: &[u8]) -> Option<u64> {
    let mut padded = [0; 8];
    padded.get_mut(..bytes.len())?.copy_from_slice(bytes);
    Some(u64::from_le_bytes(padded))
}

/// Decodes big-endian UTF-16.
pub(crate) fn string(bytes: &[u8]) -> String {
    let units: Vec<_> = bytes.as_chunks().0.iter().map(|unit| u16::from_be_bytes(*unit)).collect();
    String::from_utf16_lossy(&units)
}

/// Reads a count of UTF-16 code units, and returns the bytes of those units.
fn sized_string<'a>(reader: &mut ByteReader<'a>) -> Option<&'a [u8]> {
    let count = usize::try_from(reader.varint()?).ok()?;
    reader.take(count.checked_mul(2)?)
}
