//! Encodes and decodes the tagged fields in which SSTable properties and
//! [`TableMeta`](super::TableMeta) are stored.

use crate::format::coding::{self, ByteReader, numbers};
use crate::format::key::{InternalKey, KEY_SIZE_MAX, Trailer};
use crate::format::table::Handle;
use crate::format::tagged::TaggedField;

/// Appends a number as a varint.
pub(super) fn put_number(out: &mut Vec<u8>, tag: u8, value: u64) {
    coding::put_numbers(out, tag, &[value]);
}

/// Appends an id: eight bytes, little-endian, because random numbers make long varints.
pub(super) fn put_id(out: &mut Vec<u8>, tag: u8, value: u64) {
    coding::put_field(out, tag, &value.to_le_bytes());
}

/// Appends an internal key: the user key, then the trailer in eight bytes.
pub(super) fn put_key(out: &mut Vec<u8>, tag: u8, key: &InternalKey) {
    coding::put_field(out, tag, &[&key.user[..], &key.trailer.0.to_le_bytes()].concat());
}

/// Appends a block handle.
pub(super) fn put_handle(out: &mut Vec<u8>, tag: u8, handle: Handle) {
    coding::put_filled(out, tag, |bytes| handle.encode(bytes));
}

/// Fields by tag. Unknown tags are ignored.
pub(super) struct TaggedFields<'a> {
    found: Vec<(u8, &'a [u8])>,
    /// The declarations, which name the fields in errors.
    declared: &'static [TaggedField],
}

impl<'a> TaggedFields<'a> {
    /// Splits the bytes into fields; no tag may occur twice.
    pub(super) fn decode(
        bytes: &'a [u8],
        declared: &'static [TaggedField],
    ) -> Result<TaggedFields<'a>, String> {
        let mut cursor = ByteReader::new(bytes);
        let mut fields: Vec<(u8, &[u8])> = Vec::new();
        while !cursor.is_empty() {
            let position = cursor.position();
            let (tag, content) =
                cursor.field().ok_or_else(|| format!("malformed field at byte {position}"))?;
            if fields.iter().any(|(earlier, _)| *earlier == tag) {
                return Err(format!("field {tag} occurs twice"));
            }
            fields.push((tag, content));
        }
        Ok(TaggedFields { found: fields, declared })
    }

    /// The bytes of an optional field.
    pub(super) fn optional(&self, tag: u8) -> Option<&'a [u8]> {
        self.found.iter().find(|(found, _)| *found == tag).map(|(_, bytes)| *bytes)
    }

    /// Returns the error for a field that is `missing` or `malformed`.
    pub(super) fn error(&self, problem: &str, tag: u8) -> String {
        let name = TaggedField::find(self.declared, tag).map_or("content", |field| field.name);
        format!("{problem} {name} (field {tag})")
    }

    /// Decodes a required field.
    fn typed<T>(&self, tag: u8, read: impl FnOnce(&'a [u8]) -> Option<T>) -> Result<T, String> {
        let bytes = self.optional(tag).ok_or_else(|| self.error("missing", tag))?;
        read(bytes).ok_or_else(|| self.error("malformed", tag))
    }

    pub(super) fn number(&self, tag: u8) -> Result<u64, String> {
        self.typed(tag, |bytes| {
            let mut cursor = ByteReader::new(bytes);
            let number = cursor.varint()?;
            cursor.is_empty().then_some(number)
        })
    }

    pub(super) fn numbers(&self, tag: u8) -> Result<Vec<u64>, String> {
        self.typed(tag, numbers)
    }

    pub(super) fn id(&self, tag: u8) -> Result<u64, String> {
        self.typed(tag, |bytes| bytes.try_into().ok().map(u64::from_le_bytes))
    }

    pub(super) fn text(&self, tag: u8) -> Result<String, String> {
        self.typed(tag, |bytes| String::from_utf8(bytes.to_vec()).ok())
    }

    pub(super) fn handle(&self, tag: u8) -> Result<Handle, String> {
        self.typed(tag, Handle::decode)
    }

    pub(super) fn key(&self, tag: u8) -> Result<InternalKey, String> {
        self.typed(tag, |bytes| {
            let (user, trailer) = bytes.split_last_chunk()?;
            (user.len() <= KEY_SIZE_MAX).then(|| InternalKey {
                user: user.to_vec(),
                trailer: Trailer(u64::from_le_bytes(*trailer)),
            })
        })
    }
}
