//! An entry in an SSTable of any engine, as the views get it, and its forms in text and in JSON.

use std::io::Write;

use serde::Serialize;

use crate::cli::output::push_number;
use crate::cli::{ByteString, Output, fields};
use crate::dump::attributes_text;
use crate::foreign::store::parts::{ForeignEntry, ForeignKind};
use crate::inspect::table::EntryReport;
use crate::{Attributes, Keyspace, SeqNo, ValueKind};

#[derive(Clone, Copy, Debug)]
pub(super) struct Entry<'a> {
    pub(super) kind: EntryKind,
    pub(super) seqno: SeqNo,
    /// Another engine's SSTable holds one column family, so its entries have the default keyspace.
    pub(super) keyspace: Keyspace,
    pub(super) key: &'a [u8],
    /// The value, unless the entry is a tombstone.
    pub(super) value: Option<&'a [u8]>,
    pub(super) attributes: Attributes,
    /// The exclusive end of a range tombstone, unless it reaches the end of the keyspace.
    pub(super) end: Option<&'a [u8]>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EntryKind {
    BeachDb(ValueKind),
    Foreign(ForeignKind),
    /// A byte that stands for no kind of BeachDB.
    Unknown(u8),
}

impl EntryKind {
    /// Returns the kind's name in JSON.
    pub(super) fn id(self) -> &'static str {
        match self {
            EntryKind::BeachDb(ValueKind::Put) => "put",
            EntryKind::BeachDb(ValueKind::PutWith) => "put_with",
            EntryKind::BeachDb(ValueKind::Delete) => "del",
            EntryKind::BeachDb(ValueKind::DeleteRange) => "del_range",
            EntryKind::Foreign(kind) => kind.id(),
            EntryKind::Unknown(_) => "unknown",
        }
    }
}

impl<'a> From<EntryReport<'a>> for Entry<'a> {
    #[inline]
    fn from(EntryReport { key: stored, trailer, value }: EntryReport<'a>) -> Entry<'a> {
        let (keyspace, key) = Keyspace::split(stored);
        let mut entry = Entry {
            kind: trailer.kind().map_or(EntryKind::Unknown(trailer.0 as u8), EntryKind::BeachDb),
            seqno: trailer.seqno(),
            keyspace,
            key,
            value: None,
            attributes: Attributes::default(),
            end: None,
        };
        match trailer.kind() {
            Some(kind @ (ValueKind::Put | ValueKind::PutWith)) => {
                let (attributes, value) = Attributes::of(kind, value);
                entry.attributes = attributes;
                entry.value = Some(value);
            }
            Some(ValueKind::DeleteRange) => entry.end = Keyspace::split_end(stored, value),
            Some(ValueKind::Delete) | None => {}
        }
        entry
    }
}

impl<'a> From<ForeignEntry<'a>> for Entry<'a> {
    fn from(entry: ForeignEntry<'a>) -> Entry<'a> {
        Entry {
            kind: EntryKind::Foreign(entry.kind),
            seqno: entry.seqno,
            keyspace: Keyspace::DEFAULT,
            key: entry.key,
            value: (!entry.is_tombstone()).then_some(entry.value),
            attributes: Attributes::default(),
            end: (entry.kind == ForeignKind::RangeDeletion).then_some(entry.value),
        }
    }
}

impl<'a> Entry<'a> {
    /// Whether this is a range tombstone that reaches the end of its keyspace.
    pub(super) fn is_endless(&self) -> bool {
        self.kind == EntryKind::BeachDb(ValueKind::DeleteRange) && self.end.is_none()
    }

    fn is_foreign(&self) -> bool {
        matches!(self.kind, EntryKind::Foreign(_))
    }

    /// Appends the internal key, as in `"bar"#14,DEL`.
    pub(super) fn key_into(&self, line: &mut Vec<u8>, out: &Output) {
        if self.keyspace != Keyspace::DEFAULT {
            line.push(b'#');
            push_number(line, self.keyspace.0.into());
        }
        line.push(b'"');
        out.data.user_key_into(line, self.key);
        line.extend_from_slice(b"\"#");
        push_number(line, self.seqno.0);
        line.push(b',');
        match self.kind {
            // Writing to memory cannot fail.
            EntryKind::Unknown(byte) => _ = write!(line, "kind {byte}"),
            EntryKind::BeachDb(kind) => line.extend_from_slice(kind.name().as_bytes()),
            EntryKind::Foreign(kind) => {
                line.extend(kind.id().bytes().map(|byte| byte.to_ascii_uppercase()));
            }
        }
    }

    /// Appends the whole entry, as in `"bar"#14,PUT = "value"`. There may be millions of entries, so the
    /// common cases do not allocate.
    pub(super) fn text_into(&self, line: &mut Vec<u8>, out: &Output) {
        self.key_into(line, out);
        if let Some(value) = self.value {
            line.extend_from_slice(b" = \"");
            if self.is_foreign() {
                out.data.value_of_into(line, self.key, value);
            } else {
                out.data.value_into(line, value);
            }
            line.push(b'"');
        }

        if self.attributes != Attributes::default() {
            line.extend_from_slice(attributes_text(self.attributes).as_bytes());
        }
        if let Some(end) = self.end {
            line.extend_from_slice(b" up to \"");
            out.data.user_key_into(line, end);
            line.push(b'"');
        } else if self.is_endless() {
            line.extend_from_slice(b" to the end");
        }
    }

    pub(super) fn fields(&self, out: &Output) -> impl Serialize + use<'a> {
        let data = &out.data;
        let decoded = self.is_foreign().then(|| {
            let decoded = self.value.and_then(|value| data.decoded_of(self.key, value));
            fields!(decoded_key: data.decoded_key(self.key), decoded)
        });
        fields!(
            ..key: data.user_key_fields(self.keyspace, self.key),
            seqno: self.seqno,
            kind: self.kind.id(),
            value: self.value.map(ByteString),
            ..attributes: (self.attributes != Attributes::default()).then_some(self.attributes),
            ..decoded,
            ..end: self.end.map(|end| fields!(to: ByteString(end))),
        )
    }
}
