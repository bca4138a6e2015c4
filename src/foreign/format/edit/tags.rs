//! The tags of a version edit. RocksDB and Pebble give some numbers different meanings.

// The engines share these tags. LevelDB has only those below 100.
pub(super) const COMPARATOR: u64 = 1;
pub(super) const LOG_NUMBER: u64 = 2;
pub(super) const NEXT_FILE_NUMBER: u64 = 3;
pub(super) const LAST_SEQUENCE: u64 = 4;
pub(super) const COMPACT_POINTER: u64 = 5;
pub(super) const DELETED_FILE: u64 = 6;
pub(super) const NEW_FILE: u64 = 7;
pub(super) const PREVIOUS_LOG_NUMBER: u64 = 9;
pub(super) const NEW_FILE_WITH_SEQNOS: u64 = 100;
pub(super) const NEW_FILE_WITH_PATH: u64 = 102;
pub(super) const NEW_FILE_WITH_FIELDS: u64 = 103;

// Only RocksDB has these tags.
pub(super) const MIN_LOG_TO_KEEP: u64 = 10;
pub(super) const COLUMN_FAMILY: u64 = 200;
pub(super) const COLUMN_FAMILY_ADDED: u64 = 201;
pub(super) const COLUMN_FAMILY_DROPPED: u64 = 202;
pub(super) const MAX_COLUMN_FAMILY: u64 = 203;
pub(super) const IN_ATOMIC_GROUP: u64 = 300;
pub(super) const BLOB_FILE_ADDED: u64 = 400;
pub(super) const BLOB_GARBAGE: u64 = 401;
pub(super) const DB_ID: u64 = 8193;
pub(super) const OLD_BLOB_FILE_ADDED: u64 = 8194;
pub(super) const OLD_BLOB_GARBAGE: u64 = 8195;
pub(super) const WAL_ADDED: u64 = 8196;
pub(super) const WALS_DELETED: u64 = 8197;
pub(super) const SIZED_WAL_ADDED: u64 = 8199;
pub(super) const SIZED_WALS_DELETED: u64 = 8200;

// Only Pebble has these tags.
pub(super) const EXCISED_RANGE: u64 = 10;
pub(super) const MARKED_FOR_COMPACTION: u64 = 11;
pub(super) const NEW_FILE_WITH_RANGE_KEYS: u64 = 104;
pub(super) const BACKING_TABLE_CREATED: u64 = 105;
pub(super) const BACKING_TABLE_REMOVED: u64 = 106;
pub(super) const NEW_BLOB_FILE: u64 = 107;
pub(super) const DELETED_BLOB_FILE: u64 = 108;

// These are RocksDB's custom fields of a new file.
pub(super) const FIELD_MIN_LOG_TO_KEEP: u64 = 3;
pub(super) const FIELD_OLDEST_BLOB_FILE: u64 = 4;
pub(super) const FIELD_HAS_TIMESTAMPS: u64 = 16;
pub(super) const FIELD_PATH: u64 = 65;

// These are Pebble's custom fields of a new file.
pub(super) const FIELD_BLOB_REFERENCES: u64 = 69;
pub(super) const FIELD_BLOB_REFERENCES_2: u64 = 70;
/// Only a virtual SSTable has any of these fields.
pub(super) const VIRTUAL_FIELDS: [u64; 4] = [66, 67, 68, 71];
