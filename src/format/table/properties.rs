//! The properties of an SSTable: its origin and its statistics.

use std::cmp::Ordering;

use serde::Serialize;

use super::expiry::TableExpiry;
use super::fields::{TaggedFields, put_id, put_key, put_number};
use super::ranges::TableRanges;
use crate::format::coding;
use crate::format::key::{self, InternalKey};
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

/// The tag of the field which says that the index has the whole key of each large data block.
const NAMED_BLOCKS: u8 = 26;

impl Properties {
    /// Adds the field [`NAMED_BLOCKS`] to encoded properties. Only a rebuild of the index needs it.
    pub(crate) fn mark_named_blocks(encoded: &mut Vec<u8>) {
        put_number(encoded, NAMED_BLOCKS, 1);
    }

    pub(crate) fn has_named_blocks(encoded: &[u8]) -> bool {
        TaggedFields::decode(encoded).is_ok_and(|fields| fields.optional(NAMED_BLOCKS).is_some())
    }

    /// Appends the content of the properties block.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let inputs: Vec<u64> = self.inputs.iter().map(|input| input.0).collect();
        put_id(out, 1, self.store.0);
        put_id(out, 2, self.id.0);
        put_number(out, 3, self.number.0);
        put_number(out, 4, u64::from(self.format_version));
        coding::put_field(out, 5, self.writer.as_bytes());
        put_number(out, 6, self.origin as u64);
        put_number(out, 7, self.job);
        put_number(out, 8, u64::from(self.level.0));
        coding::put_numbers(out, 9, &inputs);
        put_number(out, 10, self.created_ms);
        put_number(out, 11, self.entries);
        put_number(out, 12, self.tombstones);
        put_number(out, 13, self.distinct_keys);
        put_number(out, 14, self.raw_key_bytes);
        put_number(out, 15, self.raw_value_bytes);
        put_key(out, 16, &self.smallest);
        put_key(out, 17, &self.largest);
        put_number(out, 18, self.min_seqno.0);
        put_number(out, 19, self.max_seqno.0);
        put_number(out, 20, self.data_blocks);
        put_number(out, 21, self.data_bytes);
        coding::put_field(out, 22, self.comparator.as_bytes());
        self.ranges.encode(out, 23);
        self.expiry.encode(out, 24);
        if let Some(Period { from_ms, to_ms }) = self.written {
            coding::put_numbers(out, 25, &[from_ms, to_ms]);
        }
        if self.block_settings != BlockSettings::default() {
            let BlockSettings { size, is_compressed } = self.block_settings;
            coding::put_numbers(out, 27, &[size, is_compressed.into()]);
        }
    }

    /// Decodes the content of a properties block; unknown fields are skipped.
    ///
    /// # Errors
    /// If a field is missing or malformed. The message names the field.
    pub fn decode(content: &[u8]) -> Result<Properties, String> {
        let fields = TaggedFields::decode(content)?;
        let origin: u8 = narrow(fields.number(6, "origin")?, "origin")?;
        let properties = Properties {
            store: StoreId(fields.id(1, "store id")?),
            id: FileId(fields.id(2, "file id")?),
            number: FileNumber(fields.number(3, "file number")?),
            format_version: narrow(fields.number(4, "format version")?, "format version")?,
            writer: fields.text(5, "writer")?,
            origin: Origin::from_repr(origin).ok_or_else(|| format!("unknown origin {origin}"))?,
            job: fields.number(7, "job")?,
            level: Level(narrow(fields.number(8, "level")?, "level")?),
            inputs: fields.numbers(9, "inputs")?.into_iter().map(FileNumber).collect(),
            created_ms: fields.number(10, "creation time")?,
            entries: fields.number(11, "entries")?,
            tombstones: fields.number(12, "tombstones")?,
            distinct_keys: fields.number(13, "distinct keys")?,
            raw_key_bytes: fields.number(14, "key bytes")?,
            raw_value_bytes: fields.number(15, "value bytes")?,
            smallest: fields.key(16, "smallest key")?,
            largest: fields.key(17, "largest key")?,
            min_seqno: SeqNo(fields.number(18, "lowest sequence number")?),
            max_seqno: SeqNo(fields.number(19, "highest sequence number")?),
            data_blocks: fields.number(20, "data blocks")?,
            data_bytes: fields.number(21, "data bytes")?,
            comparator: fields.text(22, "comparator")?,
            ranges: TableRanges::decode(&fields, 23)?,
            expiry: TableExpiry::decode(&fields, 24)?,
            written: match fields.optional(25).and_then(coding::numbers).as_deref() {
                Some(&[from_ms, to_ms]) => Some(Period { from_ms, to_ms }),
                _ => None,
            },
            block_settings: match fields.optional(27).and_then(coding::numbers).as_deref() {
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

fn narrow<T: TryFrom<u64>>(value: u64, name: &str) -> Result<T, String> {
    T::try_from(value).map_err(|_| format!("{name} {value} is out of range"))
}
