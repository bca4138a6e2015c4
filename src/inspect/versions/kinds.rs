//! What is known about a version, and about the files that hold versions.

use std::borrow::Cow;
use std::path::Path;

use serde::Serialize;

use crate::format::attributes::Attributes;
use crate::format::ranges;
use crate::inspect::view::StoreTable;
use crate::types::{Level, SeqNo, ValueKind};

/// A range of keys, from inclusive, to exclusive; by default all keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyRange {
    /// The first key; none means no lower bound.
    pub from: Option<Vec<u8>>,
    /// The first key after the range; none means no upper bound.
    pub to: Option<Vec<u8>>,
}

impl KeyRange {
    /// A single key.
    #[must_use]
    pub fn key(key: &[u8]) -> KeyRange {
        KeyRange { from: Some(key.to_vec()), to: Some([key, &[0]].concat()) }
    }

    /// All keys with this prefix.
    #[must_use]
    pub fn prefix(prefix: &[u8]) -> KeyRange {
        KeyRange { from: Some(prefix.to_vec()), to: ranges::after_prefix(prefix) }
    }

    /// Whether it contains `key`.
    #[must_use]
    pub fn contains(&self, key: &[u8]) -> bool {
        self.from.as_deref().is_none_or(|from| from <= key) && !self.is_passed(key)
    }

    pub(in crate::inspect) fn is_passed(&self, key: &[u8]) -> bool {
        self.to.as_deref().is_some_and(|to| to <= key)
    }

    /// Whether it may contain keys from `smallest` to `largest`, both inclusive. The range must not be empty.
    pub(crate) fn touches(&self, smallest: &[u8], largest: &[u8]) -> bool {
        self.from.as_deref().is_none_or(|from| from <= largest) && !self.is_passed(smallest)
    }
}

/// Why no read sees a version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, strum::Display, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Dead {
    /// The manifest does not name its table.
    #[strum(to_string = "the manifest does not name the table")]
    Orphan,
    /// The manifest does not name its log.
    #[strum(to_string = "the manifest does not name the log")]
    DroppedLog,
    /// It is in a log that was flushed; a table has it only if it is still needed.
    #[strum(to_string = "only in an old log")]
    OldLog,
    /// It follows a torn tail, so recovery drops it.
    #[strum(to_string = "after a torn tail")]
    BehindTail,
    /// It follows a damaged place in the log.
    #[strum(to_string = "after damage")]
    BehindDamage,
    /// It follows the end that recovery found.
    #[strum(to_string = "after the recovered end")]
    BehindEnd,
    /// This part of its log was flushed, so it is in a table.
    #[strum(to_string = "a table has it")]
    Flushed,
    /// No manifest says which files count.
    #[strum(to_string = "no manifest says whether it counts")]
    NoManifest,
    /// Its column family was dropped.
    #[strum(to_string = "its column family was dropped")]
    DroppedFamily,
    /// Its transaction was prepared, and has not ended.
    #[strum(to_string = "its transaction is pending")]
    Pending,
    /// Its transaction was rolled back.
    #[strum(to_string = "its transaction was rolled back")]
    RolledBack,
    /// It counts, and hides older versions, but its value is damaged or missing.
    #[strum(to_string = "its value cannot be read")]
    ValueLost,
}

impl Dead {
    /// Whether it is read all the same in another engine's store: that cannot be repaired, so all that is intact is read.
    pub(crate) fn counts_if_foreign(self) -> bool {
        matches!(self, Dead::NoManifest | Dead::BehindDamage | Dead::ValueLost)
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
    /// The value; empty for a tombstone, and for an operation in a log if values were not requested.
    pub value: &'a [u8],
    /// Size of the value in bytes.
    pub value_size: u64,
    /// The value's attributes.
    pub attributes: Attributes,
    /// It has expired.
    pub is_expired: bool,
    /// Bytes it takes in its file: key and value in a log, its share of the stored block in a table.
    pub bytes: u64,
    /// Why no read sees it; none if reads do.
    pub dead: Option<Dead>,
    /// The newest range tombstone that deletes it.
    pub deleted_by: Option<SeqNo>,
    /// Where it is.
    pub place: VersionPlace<'a>,
    /// What only other engines have.
    pub detail: VersionDetail<'a>,
}

/// What a version of RocksDB or Pebble may have besides.
#[derive(Clone, Copy, Debug, Default)]
pub struct VersionDetail<'a> {
    /// Its value is an operand, which the program merges with the older versions.
    pub is_operand: bool,
    /// The program's own time, which is not part of the key here.
    pub timestamp: Option<u64>,
    /// Names and values of its wide columns, other than the one that is its value.
    pub columns: &'a [(Vec<u8>, Vec<u8>)],
    /// The blob file that has its value, and the offset there.
    pub blob: Option<(&'a Path, u64)>,
}

/// The location of a version.
#[derive(Clone, Copy, Debug)]
pub struct VersionPlace<'a> {
    /// The file.
    pub path: &'a Path,
    /// Where its frame or block begins.
    pub offset: u64,
    /// Size of the frame or block in bytes.
    pub size: u64,
    /// Its position in the batch or block, from 0.
    pub position: u64,
    /// The table, if it is in one, and the position of the block in the index, from 0.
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

    /// Whether it is a value that reads return unless something newer hides it.
    #[must_use]
    pub fn is_value(&self) -> bool {
        let is_gone = self.is_expired || self.dead == Some(Dead::ValueLost);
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
    /// Read so far.
    pub done: u64,
    /// The total; fewer are read if only a range of keys was requested.
    pub total: u64,
}
