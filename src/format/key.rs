//! Internal keys: a user key with the sequence number and kind of one of its versions.
//!
//! Order: user key ascending by unsigned bytes, then sequence number descending, then kind
//! descending, so that the newest version of a key comes first.

use std::cmp::Ordering;
use std::fmt;

use serde::{Serialize, Serializer};

use crate::types::{SeqNo, ValueKind};

/// Maximum size of a key, in bytes. This includes the keyspace prefix, if any: 3 to 6 bytes.
pub const KEY_SIZE_MAX: usize = 65_535;

/// Maximum size of a value, in bytes: 256 MiB.
pub const VALUE_SIZE_MAX: usize = 256 << 20;

/// Sequence number and kind in one integer: `seqno << 8 | kind`. On disk: 8 bytes, little-endian.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Trailer(pub u64);

impl Trailer {
    /// The trailer to seek to for a read at `seqno`. It sorts right before the newest version of a
    /// key that is visible at `seqno`.
    #[must_use]
    pub fn seek(seqno: SeqNo) -> Trailer {
        Trailer(seqno.0 << 8 | 0xff)
    }

    /// Sorts before every version of a key.
    pub const FIRST: Trailer = Trailer(u64::MAX);
    /// Sorts after every version of a key.
    pub const LAST: Trailer = Trailer(0);

    /// Packs a sequence number and a kind.
    #[must_use]
    pub fn new(seqno: SeqNo, kind: ValueKind) -> Trailer {
        Trailer(seqno.0 << 8 | kind as u64)
    }

    /// The sequence number.
    #[must_use]
    pub fn seqno(self) -> SeqNo {
        SeqNo(self.0 >> 8)
    }

    /// The entry's kind, or `None` if this release does not support the stored kind.
    #[must_use]
    pub fn kind(self) -> Option<ValueKind> {
        ValueKind::from_repr(self.0 as u8)
    }

    /// Whether this is the trailer of a tombstone.
    #[must_use]
    pub fn is_tombstone(self) -> bool {
        self.kind().is_some_and(ValueKind::is_tombstone)
    }
}

/// Formats as `#14,DEL`.
impl fmt::Display for Trailer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.kind() {
            Some(kind) => write!(f, "#{},{kind}", self.seqno()),
            None => write!(f, "#{},kind {}", self.seqno(), self.0 as u8),
        }
    }
}

/// Serializes the sequence number and the kind as separate fields.
impl Serialize for Trailer {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        #[derive(Serialize)]
        struct Fields {
            seqno: SeqNo,
            #[serde(serialize_with = "crate::types::kind")]
            kind: Option<ValueKind>,
        }
        Fields { seqno: self.seqno(), kind: self.kind() }.serialize(serializer)
    }
}

/// Compares two internal keys.
#[must_use]
pub fn compare(a: (&[u8], Trailer), b: (&[u8], Trailer)) -> Ordering {
    let (a_user_key, a_trailer) = a;
    let (b_user_key, b_trailer) = b;
    a_user_key.cmp(b_user_key).then(b_trailer.cmp(&a_trailer))
}

/// Returns the smallest user key that is greater than `key`.
pub(crate) fn key_successor(key: &[u8]) -> Vec<u8> {
    [key, &[0]].concat()
}

/// Whether `from` is the only key before `to`, which is then its successor.
pub(crate) fn is_one_key(from: &[u8], to: &[u8]) -> bool {
    to.strip_suffix(&[0]) == Some(from)
}

/// Returns the shortest user key that is greater than `last` and less than `next`. Returns `None`
/// if no such key is shorter than `last`.
#[must_use]
pub fn separator(last: &[u8], next: &[u8]) -> Option<Vec<u8>> {
    let common = common_size(last, next);
    // A prefix of `last` with its final byte incremented.
    let raised = |end: usize| {
        let mut user = last[..=end].to_vec();
        user[end] = user[end].checked_add(1)?;
        (user.as_slice() < next).then_some(user)
    };
    (common..last.len().saturating_sub(1)).find_map(raised)
}

/// An owned internal key, used as the bound of an SSTable. Serializes as the user key alone.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize)]
#[serde(transparent)]
pub struct InternalKey {
    /// The user key.
    #[serde(serialize_with = "crate::types::bytes")]
    pub user: Vec<u8>,
    /// Sequence number and kind.
    #[serde(skip)]
    pub trailer: Trailer,
}

impl InternalKey {
    /// The key as a pair, for [`compare`].
    #[must_use]
    pub fn as_pair(&self) -> (&[u8], Trailer) {
        (&self.user, self.trailer)
    }
}

/// Formats as `"bar"#14,DEL`, with non-printing bytes as `\xNN`.
impl fmt::Display for InternalKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\"{}\"{}", self.user.escape_ascii(), self.trailer)
    }
}

/// Returns the *head* of a user key: the eight bytes after the first `skip`, padded with zeros, as a
/// big-endian number.
///
/// If two keys share their first `skip` bytes, the key with the smaller head is smaller. If the
/// heads are equal, the full keys must be compared.
#[inline]
pub(crate) fn head(user: &[u8], skip: usize) -> u64 {
    let rest = user.get(skip..).unwrap_or_default();
    if let Some(bytes) = rest.first_chunk() {
        return u64::from_be_bytes(*bytes);
    }
    // Fewer than eight bytes follow the prefix. If the whole key has at least eight, load its last
    // eight bytes and shift out those that belong to the prefix.
    if !rest.is_empty()
        && let Some(bytes) = user.last_chunk()
    {
        return u64::from_be_bytes(*bytes) << (64 - 8 * rest.len());
    }
    let mut head = 0;
    for (index, &byte) in rest.iter().enumerate() {
        head |= u64::from(byte) << (56 - 8 * index);
    }
    head
}

/// Returns the size of the common prefix of two keys. All keys between these two share that prefix.
pub(crate) fn common_size(a: &[u8], b: &[u8]) -> usize {
    a.iter().zip(b).take_while(|(a, b)| a == b).count()
}
