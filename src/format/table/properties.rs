//! The properties of an SSTable: its origin and its statistics.

use std::cmp::Ordering;

use serde::Serialize;

use super::expiry::TableExpiry;
use super::fields::{TaggedFields, put_id, put_key, put_number};
use super::ranges::TableRanges;
use crate::format::coding;
use crate::format::key::{self, InternalKey};
use crate::format::tagged::Content::{One, Parts};
use crate::format::tagged::Encoding::{self, Code, Id, Number, Text, Time};
use crate::format::tagged::Part::{List, Value};
use crate::format::tagged::tagged_fields;
use crate::format::timeline::Period;
use crate::types::{FileId, FileNumber, Level, SeqNo, StoreId};

/// The name of the only supported key order: unsigned bytes.
pub const COMPARATOR: &str = "bytewise";

/// How an SSTable was created. The numbers are stored on disk.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Hash, strum::Display, strum::FromRepr, Serialize,
)]
#[strum(serialize_all = "lowercase")]
#[serde(rename_all = "lowercase")]
#[repr(u8)]
pub enum Origin {
    /// A memtable was flushed.
    #[default]
    Flush = 1,
    /// Other SSTables were compacted.
    Compaction = 2,
    /// The SSTable was built outside the store and ingested.
    Ingest = 3,
    /// The SSTable was salvaged from a corrupt store.
    Repair = 4,
}

/// The settings for data blocks that a store had when it wrote an SSTable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BlockSettings {
    /// The target size of a block, in bytes.
    pub size: u64,
    /// Whether the store compressed blocks at all.
    pub is_compressed: bool,
}

impl Default for BlockSettings {
    fn default() -> BlockSettings {
        BlockSettings { size: 4096, is_compressed: true }
    }
}

/// The content of the properties block.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Properties {
    /// The store that the SSTable was written for.
    pub store: StoreId,
    /// The file's id, as in the footer.
    #[serde(skip)]
    pub id: FileId,
    /// The file number that the SSTable was written under.
    pub number: FileNumber,
    /// The format version, as in the footer.
    #[serde(skip)]
    pub format_version: u16,
    /// The program that wrote the SSTable, such as `beachdb 0.1.0`.
    pub writer: String,
    /// Why the SSTable was written.
    pub origin: Origin,
    /// The id of the job that wrote the SSTable, as recorded in the manifest.
    pub job: u64,
    /// The level that the SSTable was written for.
    pub level: Level,
    /// The input SSTables of the compaction that wrote this SSTable.
    pub inputs: Vec<FileNumber>,
    /// When writing began, in milliseconds since 1970.
    #[serde(flatten, serialize_with = "crate::types::created")]
    pub created_ms: u64,
    /// Number of entries, tombstones included.
    pub entries: u64,
    /// Number of entries that are tombstones.
    pub tombstones: u64,
    /// Number of different user keys.
    pub distinct_keys: u64,
    /// Total size of the user keys of all entries, before prefix compression.
    pub raw_key_bytes: u64,
    /// Total size of the values.
    pub raw_value_bytes: u64,
    /// The first key.
    pub smallest: InternalKey,
    /// The last key.
    pub largest: InternalKey,
    /// The lowest sequence number.
    pub min_seqno: SeqNo,
    /// The highest sequence number.
    pub max_seqno: SeqNo,
    /// Number of data blocks.
    pub data_blocks: u64,
    /// Size of the data blocks in the file, including trailers.
    pub data_bytes: u64,
    /// The order of the keys: [`COMPARATOR`].
    pub comparator: String,
    /// The range tombstones stored in this SSTable. Also holds `applied_upto`, the sequence number
    /// up to which no range tombstone in the store deletes an entry of this SSTable.
    #[serde(skip)]
    pub ranges: TableRanges,
    /// A summary of the expiry times of the SSTable's values.
    #[serde(skip)]
    pub expiry: TableExpiry,
    /// When the entries were written, if that is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub written: Option<Period>,
    /// A manual compaction rewrites the SSTable if these settings have changed since.
    #[serde(skip)]
    pub block_settings: BlockSettings,
}

tagged_fields! {
    /// The fields of the properties block.
    const PROPERTY_FIELDS;

    STORE_ID = 1, "store id", One(Id);
    FILE_ID = 2, "file id", One(Id);
    FILE_NUMBER = 3, "file number", One(Number);
    FORMAT_VERSION = 4, "format version", One(Number);
    WRITER = 5, "writer", One(Text);
    ORIGIN = 6, "origin", One(Code(origin));
    JOB = 7, "job", One(Number);
    LEVEL = 8, "level", One(Number);
    INPUTS = 9, "inputs", Parts(&[List("input", &[("file number", Number)])]);
    CREATED = 10, "creation time", One(Time);
    ENTRIES = 11, "entries", One(Number);
    TOMBSTONES = 12, "tombstones", One(Number);
    DISTINCT_KEYS = 13, "distinct keys", One(Number);
    KEY_BYTES = 14, "bytes of keys", One(Number);
    VALUE_BYTES = 15, "bytes of values", One(Number);
    SMALLEST = 16, "smallest key", One(Encoding::InternalKey);
    LARGEST = 17, "largest key", One(Encoding::InternalKey);
    MIN_SEQNO = 18, "lowest sequence number", One(Number);
    MAX_SEQNO = 19, "highest sequence number", One(Number);
    DATA_BLOCKS = 20, "data blocks", One(Number);
    DATA_BYTES = 21, "bytes of data blocks", One(Number);
    KEY_ORDER = 22, "comparator", One(Text);
    RANGES = 23, "range tombstones", TableRanges::CONTENT;
    EXPIRY = 24, "expiry times", TableExpiry::CONTENT;
    WRITTEN = 25, "write times", Parts(&[Value("earliest", Time), Value("latest", Time)]);
    NAMED_BLOCKS = 26, "whole index keys for large blocks", One(Number);
    BLOCK_SETTINGS = 27, "block settings", Parts(&[
        Value("size", Number),
        Value("compression flag", Number),
    ]);
}

impl Properties {
    /// Records in encoded properties that the index has the whole key of each large data block. Only a
    /// rebuild of the index needs that.
    pub(crate) fn mark_named_blocks(encoded: &mut Vec<u8>) {
        put_number(encoded, NAMED_BLOCKS, 1);
    }

    pub(crate) fn has_named_blocks(encoded: &[u8]) -> bool {
        TaggedFields::decode(encoded, PROPERTY_FIELDS)
            .is_ok_and(|fields| fields.optional(NAMED_BLOCKS).is_some())
    }

    /// Appends the content of the properties block.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let inputs: Vec<u64> = self.inputs.iter().map(|input| input.0).collect();
        put_id(out, STORE_ID, self.store.0);
        put_id(out, FILE_ID, self.id.0);
        put_number(out, FILE_NUMBER, self.number.0);
        put_number(out, FORMAT_VERSION, u64::from(self.format_version));
        coding::put_field(out, WRITER, self.writer.as_bytes());
        put_number(out, ORIGIN, self.origin as u64);
        put_number(out, JOB, self.job);
        put_number(out, LEVEL, u64::from(self.level.0));
        coding::put_numbers(out, INPUTS, &inputs);
        put_number(out, CREATED, self.created_ms);
        put_number(out, ENTRIES, self.entries);
        put_number(out, TOMBSTONES, self.tombstones);
        put_number(out, DISTINCT_KEYS, self.distinct_keys);
        put_number(out, KEY_BYTES, self.raw_key_bytes);
        put_number(out, VALUE_BYTES, self.raw_value_bytes);
        put_key(out, SMALLEST, &self.smallest);
        put_key(out, LARGEST, &self.largest);
        put_number(out, MIN_SEQNO, self.min_seqno.0);
        put_number(out, MAX_SEQNO, self.max_seqno.0);
        put_number(out, DATA_BLOCKS, self.data_blocks);
        put_number(out, DATA_BYTES, self.data_bytes);
        coding::put_field(out, KEY_ORDER, self.comparator.as_bytes());
        self.ranges.encode(out, RANGES);
        self.expiry.encode(out, EXPIRY);
        if let Some(Period { from_ms, to_ms }) = self.written {
            coding::put_numbers(out, WRITTEN, &[from_ms, to_ms]);
        }
        if self.block_settings != BlockSettings::default() {
            let BlockSettings { size, is_compressed } = self.block_settings;
            coding::put_numbers(out, BLOCK_SETTINGS, &[size, is_compressed.into()]);
        }
    }

    /// Decodes the content of a properties block; unknown fields are skipped.
    ///
    /// # Errors
    /// If a field is missing or malformed. The message names the field.
    pub fn decode(content: &[u8]) -> Result<Properties, String> {
        let fields = TaggedFields::decode(content, PROPERTY_FIELDS)?;
        let origin: u8 = narrow(fields.number(ORIGIN)?, "origin")?;
        let properties = Properties {
            store: StoreId(fields.id(STORE_ID)?),
            id: FileId(fields.id(FILE_ID)?),
            number: FileNumber(fields.number(FILE_NUMBER)?),
            format_version: narrow(fields.number(FORMAT_VERSION)?, "format version")?,
            writer: fields.text(WRITER)?,
            origin: Origin::from_repr(origin).ok_or_else(|| format!("unknown origin {origin}"))?,
            job: fields.number(JOB)?,
            level: Level(narrow(fields.number(LEVEL)?, "level")?),
            inputs: fields.numbers(INPUTS)?.into_iter().map(FileNumber).collect(),
            created_ms: fields.number(CREATED)?,
            entries: fields.number(ENTRIES)?,
            tombstones: fields.number(TOMBSTONES)?,
            distinct_keys: fields.number(DISTINCT_KEYS)?,
            raw_key_bytes: fields.number(KEY_BYTES)?,
            raw_value_bytes: fields.number(VALUE_BYTES)?,
            smallest: fields.key(SMALLEST)?,
            largest: fields.key(LARGEST)?,
            min_seqno: SeqNo(fields.number(MIN_SEQNO)?),
            max_seqno: SeqNo(fields.number(MAX_SEQNO)?),
            data_blocks: fields.number(DATA_BLOCKS)?,
            data_bytes: fields.number(DATA_BYTES)?,
            comparator: fields.text(KEY_ORDER)?,
            ranges: TableRanges::decode(&fields, RANGES)?,
            expiry: TableExpiry::decode(&fields, EXPIRY)?,
            written: match fields.optional(WRITTEN).and_then(coding::numbers).as_deref() {
                Some(&[from_ms, to_ms]) => Some(Period { from_ms, to_ms }),
                _ => None,
            },
            block_settings: match fields
                .optional(BLOCK_SETTINGS)
                .and_then(coding::numbers)
                .as_deref()
            {
                Some(&[size, flag]) => BlockSettings { size, is_compressed: flag != 0 },
                _ => BlockSettings::default(),
            },
        };

        check_bounds(
            &properties.smallest,
            &properties.largest,
            properties.min_seqno,
            properties.max_seqno,
        )?;
        Ok(properties)
    }
}

/// Checks that neither pair of bounds is reversed.
pub(super) fn check_bounds(
    smallest: &InternalKey,
    largest: &InternalKey,
    min_seqno: SeqNo,
    max_seqno: SeqNo,
) -> Result<(), String> {
    if key::compare(smallest.as_pair(), largest.as_pair()) == Ordering::Greater {
        return Err(format!("smallest key {smallest} is after the largest {largest}"));
    }
    if min_seqno > max_seqno || max_seqno > SeqNo::MAX {
        return Err(format!("invalid sequence number range: {min_seqno} to {max_seqno}"));
    }
    Ok(())
}

fn origin(content: &[u8]) -> Option<String> {
    let &[code] = content else { return None };
    Some(Origin::from_repr(code)?.to_string())
}

fn narrow<T: TryFrom<u64>>(value: u64, name: &str) -> Result<T, String> {
    T::try_from(value).map_err(|_| format!("{name} {value} is out of range"))
}
