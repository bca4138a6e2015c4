//! The metadata of an SSTable in the manifest. It allows a store to be opened without opening any
//! SSTable.

use serde::Serialize;

use super::expiry::TableExpiry;
use super::fields::{TaggedFields, put_handle, put_id, put_key, put_number};
use super::footer::{Footer, Handle, check_places, root_between};
use super::properties::{Properties, check_bounds};
use super::ranges::TableRanges;
use crate::format::key::InternalKey;
use crate::format::tagged::Content::{self, One, Parts};
use crate::format::tagged::Encoding::{self, Fixed, FixedOffset, Id, Number};
use crate::format::tagged::Part::Value;
use crate::format::tagged::tagged_fields;
use crate::types::{FileId, FileNumber, SeqNo};

/// The metadata of an SSTable, as recorded in the manifest.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct TableMeta {
    /// The number in the file's name.
    pub number: FileNumber,
    /// The file id, as in the footer.
    pub id: FileId,
    /// Size of the file, in bytes.
    pub size: u64,
    /// Number of entries, tombstones included.
    pub entries: u64,
    /// Number of entries that are tombstones.
    pub tombstones: u64,
    /// Total size of user keys and values, in bytes.
    pub raw_bytes: u64,
    /// The first key.
    pub smallest: InternalKey,
    /// The last key.
    pub largest: InternalKey,
    /// The lowest sequence number.
    pub min_seqno: SeqNo,
    /// The highest sequence number.
    pub max_seqno: SeqNo,
    /// The location of the filter block.
    #[serde(skip)]
    pub filter: Handle,
    /// The location of the properties block.
    #[serde(skip)]
    pub properties: Handle,
    /// The location of the index block.
    #[serde(skip)]
    pub index: Handle,
    /// The SSTable's range tombstones.
    #[serde(skip)]
    pub ranges: TableRanges,
    /// A summary of the expiry times of the SSTable's values.
    #[serde(skip)]
    pub expiry: TableExpiry,
}

const HANDLE: Content = Parts(&[Value("offset", FixedOffset), Value("size", Fixed(4))]);

tagged_fields! {
    /// The fields of an SSTable's description in the manifest.
    const DESCRIPTION_FIELDS;

    FILE_NUMBER = 1, "file number", One(Number);
    FILE_ID = 2, "file id", One(Id);
    FILE_SIZE = 3, "file size", One(Number);
    SMALLEST = 4, "smallest key", One(Encoding::InternalKey);
    LARGEST = 5, "largest key", One(Encoding::InternalKey);
    MIN_SEQNO = 6, "lowest sequence number", One(Number);
    MAX_SEQNO = 7, "highest sequence number", One(Number);
    ENTRIES = 8, "entries", One(Number);
    TOMBSTONES = 9, "tombstones", One(Number);
    RAW_BYTES = 10, "bytes of keys and values", One(Number);
    FILTER = 11, "filter block", HANDLE;
    PROPERTIES = 12, "properties block", HANDLE;
    INDEX = 13, "index block", HANDLE;
    RANGES = 14, "range tombstones", TableRanges::CONTENT;
    EXPIRY = 15, "expiry times", TableExpiry::CONTENT;
}

#[doc(hidden)]
impl TableMeta {
    /// Whether the key ranges of two SSTables overlap.
    #[must_use]
    pub fn overlaps(&self, other: &TableMeta) -> bool {
        self.smallest.user <= other.largest.user && other.smallest.user <= self.largest.user
    }

    /// Returns the size of the data blocks, in bytes.
    pub(crate) fn data_size(&self) -> u64 {
        self.filter.offset
    }

    /// Returns the number of tombstones that delete a single key.
    pub(crate) fn point_tombstones(&self) -> u64 {
        self.tombstones.saturating_sub(self.ranges.tombstones.len() as u64)
    }

    /// Whether any value in the SSTable has an expiry time.
    pub(crate) fn has_ttls(&self) -> bool {
        self.expiry.first_ms < u64::MAX
    }

    /// Builds the metadata of an SSTable from its properties, footer and file size.
    #[must_use]
    pub fn of(properties: &Properties, footer: &Footer, size: u64) -> TableMeta {
        TableMeta {
            number: properties.number,
            id: footer.id,
            size,
            smallest: properties.smallest.clone(),
            largest: properties.largest.clone(),
            min_seqno: properties.min_seqno,
            max_seqno: properties.max_seqno,
            entries: properties.entries,
            tombstones: properties.tombstones,
            raw_bytes: properties.raw_key_bytes.saturating_add(properties.raw_value_bytes),
            filter: footer.filter,
            properties: footer.properties,
            index: footer.index,
            ranges: properties.ranges.clone(),
            expiry: properties.expiry,
        }
    }

    /// Appends the encoded fields.
    pub fn encode(&self, out: &mut Vec<u8>) {
        put_number(out, FILE_NUMBER, self.number.0);
        put_id(out, FILE_ID, self.id.0);
        put_number(out, FILE_SIZE, self.size);
        put_key(out, SMALLEST, &self.smallest);
        put_key(out, LARGEST, &self.largest);
        put_number(out, MIN_SEQNO, self.min_seqno.0);
        put_number(out, MAX_SEQNO, self.max_seqno.0);
        put_number(out, ENTRIES, self.entries);
        put_number(out, TOMBSTONES, self.tombstones);
        put_number(out, RAW_BYTES, self.raw_bytes);
        put_handle(out, FILTER, self.filter);
        put_handle(out, PROPERTIES, self.properties);
        put_handle(out, INDEX, self.index);
        self.ranges.encode(out, RANGES);
        self.expiry.encode(out, EXPIRY);
    }

    /// Decodes what [`TableMeta::encode`] wrote; unknown fields are skipped.
    ///
    /// # Errors
    /// If a field is missing or malformed. The message names the field.
    pub fn decode(bytes: &[u8]) -> Result<TableMeta, String> {
        let fields = TaggedFields::decode(bytes, DESCRIPTION_FIELDS)?;
        Ok(TableMeta {
            number: FileNumber(fields.number(FILE_NUMBER)?),
            id: FileId(fields.id(FILE_ID)?),
            size: fields.number(FILE_SIZE)?,
            smallest: fields.key(SMALLEST)?,
            largest: fields.key(LARGEST)?,
            min_seqno: SeqNo(fields.number(MIN_SEQNO)?),
            max_seqno: SeqNo(fields.number(MAX_SEQNO)?),
            entries: fields.number(ENTRIES)?,
            tombstones: fields.number(TOMBSTONES)?,
            raw_bytes: fields.number(RAW_BYTES)?,
            filter: fields.handle(FILTER)?,
            properties: fields.handle(PROPERTIES)?,
            index: fields.handle(INDEX)?,
            ranges: TableRanges::decode(&fields, RANGES)?,
            expiry: TableExpiry::decode(&fields, EXPIRY)?,
        })
    }

    /// Checks that the fields do not contradict each other: that bounds are in order and that the
    /// blocks fill the end of the file.
    ///
    /// # Errors
    /// If fields contradict each other. The message describes the contradiction.
    pub fn check(&self) -> Result<(), String> {
        check_bounds(&self.smallest, &self.largest, self.min_seqno, self.max_seqno)?;
        check_places(self.filter, self.properties, self.index, self.root(), self.size)
    }

    /// The root block, or `None` in an SSTable of version 1.
    #[must_use]
    pub fn root(&self) -> Option<Handle> {
        root_between(self.index, self.size)
    }
}
