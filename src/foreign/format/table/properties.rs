//! The properties that RocksDB and Pebble store in an SSTable.

use std::collections::BTreeMap;
use std::ops::Range;

use super::columnar;
use super::entries::{ForeignEntries, IndexEncoding};
use crate::foreign::format::content::ForeignDecodeError;
use crate::format::coding::ByteReader;

/// Maximum total size of the property names in a block. Names are prefix-compressed, so a small
/// block could otherwise expand without limit.
const NAME_BYTES_MAX: usize = 16 << 20;

const GLOBAL_SEQNO: &str = "rocksdb.external_sst_file.global_seqno";

/// The properties that are numbers of four or eight bytes.
const FIXED: [&str; 3] =
    ["rocksdb.block.based.table.index.type", "rocksdb.external_sst_file.version", GLOBAL_SEQNO];

/// Substrings that identify the names of properties whose values are varints.
const VARINT_NAME_PARTS: [&str; 13] = [
    ".num.",
    ".size",
    ".time",
    ".offset",
    ".seqno",
    ".is.",
    ".partitions",
    ".deleted.keys",
    ".merge.operands",
    ".family.id",
    ".format.version",
    ".key.length",
    ".file.number",
];

/// The named values in a block: the properties, or the meta index.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ForeignProperties(pub BTreeMap<String, Vec<u8>>);

impl ForeignProperties {
    /// Decodes the named values in a decompressed block.
    #[must_use]
    pub fn decode(block: Vec<u8>) -> Option<ForeignProperties> {
        let block =
            if columnar::is_columnar(&block) { columnar::named_rows(&block)? } else { block };
        let mut entries = ForeignEntries::new(block)?;
        let mut all = BTreeMap::new();
        let mut size = 0;
        while !entries.is_done() {
            let (name, value) = entries.advance()?;
            size += name.len() + 100;
            if size > NAME_BYTES_MAX {
                return None;
            }
            all.insert(name.escape_ascii().to_string(), value.to_vec());
        }
        Some(ForeignProperties(all))
    }

    /// Returns the byte range of an ingested SSTable's global sequence number within a properties
    /// block. RocksDB overwrites these bytes after computing the checksum.
    #[must_use]
    pub fn global_seqno_range(block: Vec<u8>) -> Option<Range<usize>> {
        let mut entries = ForeignEntries::new(block)?;
        loop {
            let (name, value) = entries.advance()?;
            if name == GLOBAL_SEQNO.as_bytes() {
                return (value.len() == 8).then(|| entries.value_place());
            }
        }
    }

    /// A property, if it is known to be a number.
    #[must_use]
    pub fn number(&self, name: &str) -> Option<u64> {
        let mut reader = ByteReader::new(self.0.get(name)?);
        if FIXED.contains(&name) {
            return reader.clone().u64().or_else(|| reader.u32().map(u64::from));
        }
        let is_varint = (name.starts_with("rocksdb.") || name.starts_with("pebble."))
            && VARINT_NAME_PARTS.iter().any(|part| name.contains(part));
        let number = reader.varint()?;
        (is_varint && reader.is_empty()).then_some(number)
    }

    /// Returns a string property, or `None` if it is missing, empty or `nullptr`.
    fn name(&self, name: &str) -> Option<String> {
        let value = self.0.get(name).filter(|it| !it.is_empty() && *it != b"nullptr")?;
        Some(String::from_utf8_lossy(value).into_owned())
    }

    /// The name of the comparator.
    #[must_use]
    pub fn comparator(&self) -> Option<String> {
        self.name("rocksdb.comparator")
    }

    /// The name of the merge operator.
    #[must_use]
    pub fn merge_operator(&self) -> Option<String> {
        self.name("rocksdb.merge.operator")
    }

    /// The number of the column family, or `None` if the SSTable was built outside a store.
    #[must_use]
    pub fn family(&self) -> Option<u32> {
        let number = u32::try_from(self.number("rocksdb.column.family.id")?).ok();
        number.filter(|it| *it < i32::MAX as u32)
    }

    /// The name of the column family.
    #[must_use]
    pub fn family_name(&self) -> Option<String> {
        self.name("rocksdb.column.family.name")
    }

    /// For an SSTable built for ingestion, returns its global sequence number, or 0 if none was
    /// written. Returns `None` for other SSTables.
    #[must_use]
    pub fn ingested(&self) -> Option<u64> {
        let is_ingested = self.number("rocksdb.external_sst_file.version")? == 2;
        is_ingested.then(|| self.number(GLOBAL_SEQNO).filter(|it| *it < 1 << 56).unwrap_or(0))
    }

    /// Whether the store's keys have user-defined timestamps that this SSTable omits.
    #[must_use]
    pub fn lacks_timestamps(&self) -> bool {
        self.0.get("rocksdb.user.defined.timestamps.persisted").is_some_and(|it| *it == [0])
            && self.has_timestamps()
    }

    /// Whether the keys in the SSTable's blocks include their timestamps.
    pub(crate) fn stores_timestamps(&self) -> bool {
        self.has_timestamps() && !self.lacks_timestamps()
    }

    /// Whether keys end with an eight-byte user-defined timestamp.
    #[must_use]
    pub fn has_timestamps(&self) -> bool {
        self.comparator().is_some_and(|it| it.ends_with(".u64ts"))
    }

    /// Whether these properties could only have been written by Pebble.
    #[must_use]
    pub fn is_of_pebble(&self) -> bool {
        // RocksDB leaves the column family unknown only in SSTables built for ingestion. Any other
        // SSTable with an unknown column family is therefore from Pebble.
        let has_no_family =
            self.0.contains_key("rocksdb.column.family.id") && self.family().is_none();
        has_no_family && !self.0.contains_key(FIXED[1])
            || self.0.keys().chain(&self.merge_operator()).any(|name| name.starts_with("pebble."))
    }

    /// Returns the encoding of the index.
    ///
    /// # Errors
    /// If the index type is unknown.
    pub fn index_encoding(&self) -> Result<IndexEncoding, ForeignDecodeError> {
        match self.number(FIXED[0]).unwrap_or(0) {
            kind @ 0..=3 => Ok(IndexEncoding {
                is_delta: self.number("rocksdb.index.value.is.delta.encoded") == Some(1),
                has_first_key: kind == 3,
                is_user_key: self.number("rocksdb.index.key.is.user.key") == Some(1),
                has_two_levels: kind == 2,
            }),
            kind => Err(ForeignDecodeError::Unknown(format!("an index of kind {kind}"))),
        }
    }

    /// Returns the handle of the block that a meta index lists under `name`.
    #[must_use]
    pub fn handle(&self, name: &str) -> Option<super::ForeignHandle> {
        super::ForeignHandle::read(&mut ByteReader::new(self.0.get(name)?))
    }
}
