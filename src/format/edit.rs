#![doc = include_str!("../../docs/formats/manifest.md")]

mod cause;
mod fields;
mod hints;
mod tags;
#[cfg(test)]
mod tests;

use serde::Serialize;

use super::coding::ByteReader;
use super::table::TableMeta;
use super::timeline::Timeline;
use crate::types::{FileId, FileNumber, Level, SeqNo, StoreId};

pub use cause::Cause;
pub(crate) use hints::{AppliedDeletes, DroppedWal, IngestId, PastTree, UndoHint, UndoPoint};
pub(crate) use tags::EDIT_FIELDS;

/// Readers skip unknown fields with this tag or a higher one.
pub const HINT_TAG_MIN: u8 = 128;

/// A version edit: an atomic change to a store's files, and the payload of a manifest's frame.
///
/// The store's state is the result of applying all edits of its manifest in order. Within an edit,
/// removals come before additions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Edit {
    /// When the edit was made, in milliseconds since 1970. For information only.
    pub time_ms: u64,
    /// Why the edit was made.
    pub reason: Reason,
    /// The background job that made the edit, or 0 if no job made it.
    pub job: u64,
    /// The store's identity and format. Present in the first edit of each manifest.
    pub store: Option<StoreInfo>,
    /// The next file number: this number and all higher numbers are unused.
    pub next_file: Option<FileNumber>,
    /// Every operation up to this sequence number is in SSTables.
    pub last_seqno: Option<SeqNo>,
    /// WALs that were created.
    pub logs_added: Vec<LogMeta>,
    /// WALs that were preallocated further, each with its new size.
    pub wals_grown: Vec<(FileNumber, u64)>,
    /// WALs that were recovered, each with the offset at which its durable frames end.
    ///
    /// Recovery has copied any later writes that it replayed to a new WAL, so a reader must ignore
    /// all bytes from this offset on.
    pub wals_ended: Vec<(FileNumber, u64)>,
    /// WALs that are no longer needed.
    pub logs_dropped: Vec<FileNumber>,
    /// No WAL with this number or a smaller one is needed.
    pub wals_dropped_upto: Option<FileNumber>,
    /// A WAL and the offset up to which it is synced.
    pub wal_synced: Option<(FileNumber, u64)>,
    /// SSTables that were created or moved, each with its new level.
    pub tables_added: Vec<(Level, TableMeta)>,
    /// SSTables that were removed, each with its former level.
    pub tables_removed: Vec<(Level, FileNumber)>,
    /// The previous manifest, and the number of earlier edits and manifests. Present in a
    /// manifest's first edit.
    pub lineage: Option<Lineage>,
    /// Totals over the store's lifetime, as of this edit.
    pub counters: Option<Counters>,
    /// The write times of the operations that this edit moves into SSTables. For information only.
    pub timeline: Timeline,
    /// Why the compaction that made this edit was due, if that is recorded. For information only.
    pub cause: Option<Cause>,
}

/// Why an edit was made.
#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    strum::Display,
    strum::FromRepr,
    strum::VariantArray,
    Serialize,
)]
#[strum(serialize_all = "lowercase")]
#[serde(rename_all = "lowercase")]
#[repr(u8)]
pub enum Reason {
    /// The store was created.
    #[default]
    Create = 1,
    /// A memtable was flushed to an SSTable.
    Flush = 2,
    /// SSTables were compacted.
    Compaction = 3,
    /// An SSTable was moved to another level without a rewrite.
    Move = 4,
    /// SSTables were built outside the store and added.
    Ingest = 5,
    /// A WAL was recovered.
    Recovery = 6,
    /// A WAL was preallocated further.
    Grow = 7,
    /// A new manifest was started.
    Rollover = 8,
    /// A new WAL was started.
    Rotate = 9,
}

/// A store's identity and format.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct StoreInfo {
    /// The store's id.
    pub id: StoreId,
    /// The name of the comparator that orders the keys.
    pub comparator: String,
    /// The newest format version that any of the store's files may have.
    pub format_version: u16,
}

/// A WAL as recorded in the manifest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct LogMeta {
    /// The number in the file's name.
    pub number: FileNumber,
    /// The file's id.
    pub id: FileId,
    /// The preallocated size in bytes. If the file is shorter, a part of it is missing.
    pub size: u64,
}

/// The history before a manifest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Lineage {
    /// The manifest before this one.
    pub previous: FileNumber,
    /// Number of edits in the store's lifetime before this manifest.
    pub edits: u64,
    /// Number of manifests before this one.
    pub rollovers: u64,
}

/// Totals over a store's lifetime.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Counters {
    /// Memtables flushed.
    pub flushes: u64,
    /// Compactions run, not counting moves.
    pub compactions: u64,
    /// Bytes of the SSTables that flushes and ingests wrote.
    pub flushed_bytes: u64,
    /// Bytes of the SSTables that compactions read.
    pub compacted_bytes_in: u64,
    /// Bytes of the SSTables that compactions wrote.
    pub compacted_bytes_out: u64,
    /// Bytes of user keys and values that have reached SSTables.
    pub user_bytes: u64,
}

impl Edit {
    /// Encodes the edit as the payload of a manifest frame.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        fields::encode(self)
    }

    /// Decodes the payload of a manifest frame.
    ///
    /// # Errors
    /// The payload is malformed. An unknown field is an error, because a partly understood edit
    /// would produce a wrong state. Unknown fields with a tag of [`HINT_TAG_MIN`] or higher are
    /// skipped.
    pub fn decode(payload: &[u8]) -> Result<Edit, String> {
        let mut edit = Edit::default();
        let mut cursor = ByteReader::new(payload);
        // Bit N is set once the field with tag N has been decoded.
        let mut seen = 0u128;
        while !cursor.is_empty() {
            let at = cursor.position();
            let (tag, bytes) = cursor
                .field()
                .ok_or_else(|| format!("edit ends inside the field at offset {at}"))?;
            if tag >= HINT_TAG_MIN {
                fields::decode_hint(&mut edit, tag, bytes);
                continue;
            }

            if seen >> tag & 1 == 1 && !fields::may_repeat(tag) {
                return Err(format!("field {tag} appears twice"));
            }
            seen |= 1 << tag;
            fields::decode(&mut edit, tag, bytes)?;
        }

        match fields::REQUIRED.iter().find(|&&tag| seen >> tag & 1 == 0) {
            Some(tag) => Err(format!("field {tag} is missing")),
            None => Ok(edit),
        }
    }
}
