//! Encodes and decodes the tagged fields in which SSTable properties and
//! [`TableMeta`](super::TableMeta) are stored.

use crate::format::coding::{self, ByteReader, numbers};
use crate::format::key::{InternalKey, KEY_SIZE_MAX, Trailer};
use crate::format::table::Handle;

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
pub(super) struct TaggedFields<'a>(Vec<(u8, &'a [u8])>);

impl<'a> TaggedFields<'a> {
    /// Splits the bytes into fields; no tag may occur twice.
    pub(super) fn decode(bytes: &'a [u8]) -> Result<TaggedFields<'a>, String> {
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
        Ok(TaggedFields(fields))
    }

    /// The bytes of an optional field.
    pub(super) fn optional(&self, tag: u8) -> Option<&'a [u8]> {
        self.0.iter().find(|(found, _)| *found == tag).map(|(_, bytes)| *bytes)
    }

    /// The bytes of a required field.
    pub(super) fn bytes(&self, tag: u8, name: &str) -> Result<&'a [u8], String> {
        self.optional(tag).ok_or_else(|| format!("missing {name} (field {tag})"))
    }

    fn typed<T>(
        &self,
        tag: u8,
        name: &str,
        read: impl FnOnce(&'a [u8]) -> Option<T>,
    ) -> Result<T, String> {
        read(self.bytes(tag, name)?).ok_or_else(|| format!("malformed {name} (field {tag})"))
    }

    pub(super) fn number(&self, tag: u8, name: &str) -> Result<u64, String> {
        self.typed(tag, name, |bytes| {
            let mut cursor = ByteReader::new(bytes);
            let number = cursor.varint()?;
            cursor.is_empty().then_some(number)
        })
    }

    pub(super) fn numbers(&self, tag: u8, name: &str) -> Result<Vec<u64>, String> {
        self.typed(tag, name, numbers)
    }

    pub(super) fn id(&self, tag: u8, name: &str) -> Result<u64, String> {
        self.typed(tag, name, |bytes| bytes.try_into().ok().map(u64::from_le_bytes))
    }

    pub(super) fn text(&self, tag: u8, name: &str) -> Result<String, String> {
        self.typed(tag, name, |bytes| String::from_utf8(bytes.to_vec()).ok())
    }

    pub(super) fn handle(&self, tag: u8, name: &str) -> Result<Handle, String> {
        self.typed(tag, name, Handle::decode)
    }

    pub(super) fn key(&self, tag: u8, name: &str) -> Result<InternalKey, String> {
        self.typed(tag, name, |bytes| {
            let (user, trailer) = bytes.split_last_chunk()?;
            (user.len() <= KEY_SIZE_MAX).then(|| InternalKey {
                user: user.to_vec(),
                trailer: Trailer(u64::from_le_bytes(*trailer)),
            })
        })
    }
}
