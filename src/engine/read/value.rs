//! A value pinned in its memtable or block, not copied.

use std::fmt;
use std::ops::Deref;
use std::str::Utf8Error;

use crate::engine::memtable::MemValue;
use crate::error::{Error, Result};
use crate::format::attributes::Attributes;
use crate::format::key::Trailer;
use crate::table::BlockValue;
use crate::types::ValueKind;

/// The bytes of a value. It keeps its whole memtable or block in memory; to keep a small value for
/// long, copy it with `to_vec`.
#[derive(Clone)]
pub struct Value {
    source: ValueSource,
    kind: ValueKind,
}

#[derive(Clone)]
enum ValueSource {
    Memtable(MemValue),
    Block(BlockValue),
}

impl Value {
    pub(crate) fn memtable(value: MemValue, kind: ValueKind) -> Value {
        Value { source: ValueSource::Memtable(value), kind }
    }

    pub(crate) fn block(value: BlockValue, kind: ValueKind) -> Value {
        Value { source: ValueSource::Block(value), kind }
    }

    /// The value's expiry time and tag.
    #[must_use]
    pub fn attributes(&self) -> Attributes {
        let (attributes, _) = Attributes::of(self.kind, self.stored());
        attributes
    }

    /// Returns the value as text.
    ///
    /// # Errors
    /// Fails if the value is not valid UTF-8.
    pub fn to_str(&self) -> Result<&str, Utf8Error> {
        str::from_utf8(self)
    }

    fn stored(&self) -> &[u8] {
        match &self.source {
            ValueSource::Memtable(value) => value,
            ValueSource::Block(value) => value,
        }
    }
}

impl Deref for Value {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        let (_, bytes) = Attributes::of(self.kind, self.stored());
        bytes
    }
}

impl AsRef<[u8]> for Value {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

impl From<Value> for Vec<u8> {
    fn from(value: Value) -> Vec<u8> {
        value.to_vec()
    }
}

impl TryFrom<Value> for String {
    type Error = Utf8Error;

    fn try_from(value: Value) -> Result<String, Utf8Error> {
        value.to_str().map(str::to_owned)
    }
}

impl PartialEq for Value {
    fn eq(&self, other: &Value) -> bool {
        **self == **other
    }
}

impl Eq for Value {}

macro_rules! impl_partial_eq {
    ($($other:ty),*) => {$(
        impl PartialEq<$other> for Value {
            fn eq(&self, other: &$other) -> bool {
                **self == *AsRef::<[u8]>::as_ref(other)
            }
        }
    )*};
}

impl_partial_eq!([u8], &[u8], Vec<u8>, str, &str, String);

impl<const N: usize> PartialEq<[u8; N]> for Value {
    fn eq(&self, other: &[u8; N]) -> bool {
        **self == other[..]
    }
}

impl<const N: usize> PartialEq<&[u8; N]> for Value {
    fn eq(&self, other: &&[u8; N]) -> bool {
        **self == other[..]
    }
}

impl fmt::Debug for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "b\"{}\"", self.escape_ascii())
    }
}

/// Returns the kind of an entry, or an error if it is unknown. SSTables and WALs are already
/// checked for unknown kinds when they are read; this is a second line of defence.
pub(super) fn known_kind(trailer: Trailer) -> Result<ValueKind> {
    trailer.kind().ok_or_else(|| Error::Unsupported {
        path: "the store".into(),
        what: format!("an entry of kind {}", trailer.0 as u8),
    })
}
