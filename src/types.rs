//! Newtypes for numbers that must not be confused, and how they are printed.

mod size;
mod utc;

use std::fmt;
use std::path::{Path, PathBuf};

use serde::ser::SerializeStruct;
use serde::{Serialize, Serializer};

pub(crate) use size::{parse_size, size};
pub use utc::utc;

/// A sequence number: the position of one operation in the history of a store.
///
/// The first operation of a store has 1; 0 means "before everything". At most [`SeqNo::MAX`],
/// because an internal key packs it into 56 bits next to the [`ValueKind`].
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, serde::Deserialize,
)]
pub struct SeqNo(pub u64);

impl SeqNo {
    /// Before every operation.
    pub const ZERO: SeqNo = SeqNo(0);
    /// The largest possible sequence number: 2^56 − 1.
    pub const MAX: SeqNo = SeqNo((1 << 56) - 1);

    /// The number `count` operations later.
    #[must_use]
    pub fn plus(self, count: u64) -> SeqNo {
        SeqNo(self.0 + count)
    }
}

impl fmt::Display for SeqNo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

/// The random 64-bit id of a file, mixed into each of its checksums.
///
/// A frame or block with another file's id is foreign or stale, even if it is intact.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
pub struct FileId(#[serde(serialize_with = "digits")] pub u64);

impl fmt::Display for FileId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// The random 64-bit id of a store, in the header of each of its WALs and manifests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
pub struct StoreId(#[serde(serialize_with = "digits")] pub u64);

impl fmt::Display for StoreId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// The number in a file's name: `000007.sst`, `000006.wal`, `MANIFEST-000005`.
///
/// All kinds of files share one counter, which only increases; 0 means no file.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, serde::Deserialize,
)]
pub struct FileNumber(pub u64);

impl fmt::Display for FileNumber {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:06}", self.0)
    }
}

/// A level of the tree, from 0, where flushes go, to [`Level::MAX`].
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, serde::Deserialize,
)]
pub struct Level(pub u8);

impl Level {
    /// The deepest level.
    pub const MAX: Level = Level(6);
    /// How many levels there are.
    pub const COUNT: usize = Level::MAX.0 as usize + 1;
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "L{}", self.0)
    }
}

/// The kind of a version of a key.
///
/// The numbers are stored on disk. 3 (value stored separately from its key) is reserved: a format 1 reader
/// reports this and any other unknown kind as unsupported, and never skips it.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    strum::FromRepr,
    Serialize,
    serde::Deserialize,
)]
#[repr(u8)]
pub enum ValueKind {
    /// A tombstone: hides every older version of the key.
    #[serde(rename = "del")]
    Delete = 0,
    /// A value.
    #[serde(rename = "put")]
    Put = 1,
    /// A range tombstone: hides every older version of all keys from the entry's key up to the end
    /// key stored in its value.
    #[serde(rename = "del_range")]
    DeleteRange = 2,
    /// A value with attributes: an expiry time, a tag.
    #[serde(rename = "put_with")]
    PutWith = 4,
}

impl ValueKind {
    /// Whether an entry of this kind is a deletion.
    #[must_use]
    pub fn is_tombstone(self) -> bool {
        match self {
            ValueKind::Delete | ValueKind::DeleteRange => true,
            ValueKind::Put | ValueKind::PutWith => false,
        }
    }

    /// The kind's name in the physical view of a dump.
    pub(crate) fn name(self) -> &'static str {
        match self {
            ValueKind::Delete => "DEL",
            ValueKind::Put => "PUT",
            ValueKind::DeleteRange => "DELRANGE",
            ValueKind::PutWith => "PUTWITH",
        }
    }
}

impl fmt::Display for ValueKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Serializes an id the way it is displayed.
fn digits<S: Serializer>(id: &u64, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(&format_args!("{id:016x}"))
}

/// Serializes a byte string: as text where it is UTF-8, else as bytes.
pub(crate) fn bytes<S: Serializer>(
    bytes: &impl AsRef<[u8]>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    match str::from_utf8(bytes.as_ref()) {
        Ok(text) => serializer.serialize_str(text),
        Err(_) => serializer.serialize_bytes(bytes.as_ref()),
    }
}

/// Serializes a path like any byte string.
pub(crate) fn path<S: Serializer>(
    path: &impl AsRef<Path>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    bytes(&path.as_ref().as_os_str().as_encoded_bytes(), serializer)
}

/// Serializes a file's creation time, both in milliseconds and as text.
pub(crate) fn created<S: Serializer>(time_ms: &u64, serializer: S) -> Result<S::Ok, S::Error> {
    serialize_ms_and_text("created_ms", "created", *time_ms, serializer)
}

/// Serializes the time of an event, both in milliseconds and as text.
pub(crate) fn time<S: Serializer>(time_ms: &u64, serializer: S) -> Result<S::Ok, S::Error> {
    serialize_ms_and_text("time_ms", "time", *time_ms, serializer)
}

fn serialize_ms_and_text<S: Serializer>(
    name_ms: &'static str,
    name: &'static str,
    time_ms: u64,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    let mut fields = serializer.serialize_struct("Time", 2)?;
    fields.serialize_field(name_ms, &time_ms)?;
    fields.serialize_field(name, &utc(time_ms))?;
    fields.end()
}

/// Serializes the kind of an entry on disk, which may be unknown.
pub(crate) fn kind<S: Serializer>(
    kind: &Option<ValueKind>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    match kind {
        Some(kind) => kind.serialize(serializer),
        None => serializer.serialize_str("unknown"),
    }
}

/// Serializes an optional path.
pub(crate) fn maybe_path<S: Serializer>(
    maybe: &Option<PathBuf>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    match maybe {
        Some(it) => path(it, serializer),
        None => serializer.serialize_none(),
    }
}
