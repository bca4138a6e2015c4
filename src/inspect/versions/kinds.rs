//! Types that describe a key version and its location.

use std::borrow::Cow;
use std::path::Path;

use serde::Serialize;

use crate::format::attributes::Attributes;
use crate::inspect::inventory::StoreTable;
use crate::types::{Level, SeqNo, ValueKind};

/// Why no read sees a version.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    strum::Display,
    strum::VariantArray,
    Serialize,
)]
#[serde(rename_all = "snake_case")]
pub enum DeadReason {
    /// The manifest does not reference the version's SSTable.
    #[strum(to_string = "the manifest does not name the table")]
    Orphan,
    /// The manifest does not reference the version's WAL.
    #[strum(to_string = "the manifest does not name the log")]
    #[serde(rename = "dropped_log")]
    DroppedWal,
    /// The version is in a retained WAL or ingest, which reads do not search. If it is still needed,
    /// an SSTable has a copy.
    #[strum(to_string = "only in a retained WAL")]
    #[serde(rename = "old_log")]
    OldWal,
    /// The version follows a torn tail, so recovery drops it.
    #[strum(to_string = "after a torn tail")]
    BehindTail,
    /// The version follows a corrupt region of the WAL.
    #[strum(to_string = "after corruption")]
    #[serde(rename = "behind_damage")]
    BehindCorruption,
    /// The version follows the end of the WAL that recovery determined.
    #[strum(to_string = "after the recovered end")]
    BehindEnd,
    /// This part of the WAL was flushed, so the version is in an SSTable.
    #[strum(to_string = "a table has it")]
    Flushed,
    /// There is no reliable manifest to determine the live files.
    #[strum(to_string = "no manifest says whether it counts")]
    NoManifest,
    /// The version's column family was dropped.
    #[strum(to_string = "its column family was dropped")]
    DroppedFamily,
    /// The version's transaction was prepared, but not yet committed or rolled back.
    #[strum(to_string = "its transaction is pending")]
    Pending,
    /// The version's transaction was rolled back.
    #[strum(to_string = "its transaction was rolled back")]
    RolledBack,
    /// The version is live and hides older versions, but its value is corrupt or missing.
    #[strum(to_string = "its value cannot be read")]
    ValueLost,
}

impl DeadReason {
    /// Whether a version with this reason is still read if it is in another engine's store. Those
    /// stores cannot be repaired, so all their intact data is read.
    pub(crate) fn is_read_if_foreign(self) -> bool {
        matches!(
            self,
            DeadReason::NoManifest | DeadReason::BehindCorruption | DeadReason::ValueLost
        )
    }
}

/// One version of a key, and where it is.
#[derive(Clone, Copy, Debug)]
pub struct KeyVersion<'a> {
    /// The key as it is stored.
    pub key: &'a [u8],
    /// Its sequence number.
    pub seqno: SeqNo,
    /// A value or a tombstone.
    pub kind: ValueKind,
    /// The value. It is empty for a tombstone. It is also empty for an operation in a WAL, unless
    /// the query requested values.
    pub value: &'a [u8],
    /// Size of the value in bytes.
    pub value_size: u64,
    /// The value's attributes.
    pub attributes: Attributes,
    /// Whether the value has expired.
    pub is_expired: bool,
    /// The number of bytes that the version takes in its file. In a WAL, this is the size of its
    /// key and value. In an SSTable, it is the version's share of the stored block.
    pub bytes: u64,
    /// Why no read sees the version; `None` if reads can reach it.
    pub dead: Option<DeadReason>,
    /// The sequence number of the newest range tombstone that deletes the version.
    pub deleted_by: Option<SeqNo>,
    /// The version's location.
    pub place: VersionPlace<'a>,
    /// Details that only versions from other engines have.
    pub detail: VersionDetail<'a>,
}

/// The additional details that a version from RocksDB or Pebble may have.
#[derive(Clone, Copy, Debug, Default)]
pub struct VersionDetail<'a> {
    /// Whether the value is a merge operand, which the application merges with older versions.
    pub is_operand: bool,
    /// The user-defined timestamp, which has been split off from the key.
    pub timestamp: Option<u64>,
    /// The names and values of the wide columns, except for the default column, which is the value.
    pub columns: &'a [(Vec<u8>, Vec<u8>)],
    /// The blob file that holds the value, and the value's offset in that file.
    pub blob: Option<(&'a Path, u64)>,
    /// Whether the version is in a retained WAL, and a corrupt SSTable may have it too.
    pub is_in_corrupt_range: bool,
}

/// The location of a version.
#[derive(Clone, Copy, Debug)]
pub struct VersionPlace<'a> {
    /// The file.
    pub path: &'a Path,
    /// The offset of the frame or block that holds the version.
    pub offset: u64,
    /// Size of the frame or block in bytes.
    pub size: u64,
    /// The version's ordinal in its batch or block, from 0.
    pub position: u64,
    /// If the version is in an SSTable: that SSTable, and the ordinal of the data block, from 0.
    pub table: Option<(&'a StoreTable, u64)>,
}

impl KeyVersion<'_> {
    /// The value as it is stored.
    #[must_use]
    pub fn stored(&self) -> Cow<'_, [u8]> {
        match self.kind {
            ValueKind::PutWith => Cow::Owned(self.attributes.before(self.value)),
            ValueKind::Put | ValueKind::Delete | ValueKind::DeleteRange => {
                Cow::Borrowed(self.value)
            }
        }
    }

    /// Whether the version is a value that reads return unless a newer version hides it.
    #[must_use]
    pub fn is_value(&self) -> bool {
        let is_gone = self.is_expired || self.dead == Some(DeadReason::ValueLost);
        !self.kind.is_tombstone() && self.deleted_by.is_none() && !is_gone
    }
}

impl VersionPlace<'_> {
    /// The table's level, if it is part of the tree.
    #[must_use]
    pub fn level(&self) -> Option<Level> {
        self.table.and_then(|(table, _)| table.level)
    }
}

/// Progress, in bytes of files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// The number of bytes read so far.
    pub done: u64,
    /// The total number of bytes. Fewer are read if only a range of keys was requested.
    pub total: u64,
}
