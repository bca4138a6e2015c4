//! Explains the bytes of tagged fields, from their declarations in `format`.
//!
//! Invariant: the regions cover the input without gaps or overlaps, whatever it contains. The decoders
//! decide whether a field is corrupt, so an unknown or malformed field is still a field here.

use super::region::{RegionWriter, preview, time_or_never};
use crate::format::coding::ByteReader;
use crate::format::key::{InternalKey, Trailer};
use crate::format::tagged::{Content, Encoding, Part, TaggedField};

impl<E> RegionWriter<'_, E> {
    /// Emits the regions of all tagged fields in `bytes`.
    pub(super) fn tagged(&mut self, bytes: &[u8], fields: &[TaggedField]) -> Result<(), E> {
        let mut splitter = Splitter::new(bytes);
        while splitter.field(fields, "").is_some() {
            for Piece { size, name, value } in splitter.pieces.drain(..) {
                self.field(size, name, value)?;
            }
        }
        self.corrupt(splitter.rest.len() as u64, "not a field")
    }
}

/// A run of bytes with one meaning.
struct Piece {
    size: usize,
    name: String,
    value: String,
}

/// Splits bytes into pieces. A method returns `None` if the bytes do not have the declared form.
struct Splitter<'a> {
    rest: &'a [u8],
    pieces: Vec<Piece>,
}

impl<'a> Splitter<'a> {
    fn new(bytes: &'a [u8]) -> Splitter<'a> {
        Splitter { rest: bytes, pieces: Vec::new() }
    }

    fn push(&mut self, size: usize, name: String, value: impl ToString) {
        self.rest = &self.rest[size..];
        self.pieces.push(Piece { size, name, value: value.to_string() });
    }

    /// Splits off one tagged field, or nothing. `suffix` names the field that contains it.
    fn field(&mut self, fields: &[TaggedField], suffix: &str) -> Option<()> {
        let mut reader = ByteReader::new(self.rest);
        let (tag, content) = reader.field()?;
        let field = TaggedField::find(fields, tag);
        let name = match field {
            Some(field) => format!("{}{suffix}", field.name),
            None => format!("unknown field {tag}{suffix}"),
        };
        self.push(1, format!("tag of {name}"), tag);
        self.push(
            reader.position() - 1 - content.len(),
            format!("length of {name}"),
            content.len(),
        );

        let mut inner = Splitter::new(content);
        match field.map(|field| inner.content(field.content, &name)) {
            Some(Some(())) => {
                self.rest = &self.rest[content.len()..];
                self.pieces.append(&mut inner.pieces);
            }
            Some(None) => self.push(content.len(), format!("malformed {name}"), preview(content)),
            None => self.push(content.len(), name, preview(content)),
        }
        Some(())
    }

    /// Splits all the bytes, which are the content of the field `name`.
    fn content(&mut self, content: Content, name: &str) -> Option<()> {
        match content {
            Content::One(encoding) => self.value(name.to_owned(), encoding)?,
            Content::Parts(parts) => {
                for part in parts {
                    self.part(*part, name)?;
                }
            }
        }
        self.rest.is_empty().then_some(())
    }

    fn part(&mut self, part: Part, field: &str) -> Option<()> {
        match part {
            Part::Value(name, encoding) => self.value(format!("{name} of {field}"), encoding)?,
            Part::List(item, values) => {
                let mut index = 0;
                while !self.rest.is_empty() {
                    for (name, encoding) in values {
                        self.value(format!("{name} of {item} {index}"), *encoding)?;
                    }
                    index += 1;
                }
            }
            Part::Fields(fields) => {
                let suffix = format!(" of {field}");
                while !self.rest.is_empty() {
                    self.field(fields, &suffix)?;
                }
            }
        }
        Some(())
    }

    fn value(&mut self, name: String, encoding: Encoding) -> Option<()> {
        let rest = self.rest;
        let mut reader = ByteReader::new(rest);
        let value = match encoding {
            Encoding::Number => reader.varint()?.to_string(),
            Encoding::Offset => format!("{:#x}", reader.varint()?),
            Encoding::Time => time_or_never(Some(reader.varint()?).filter(|ms| *ms < u64::MAX)),
            Encoding::TimeDifference => format!("{} ms", reader.varint()?.cast_signed()),
            Encoding::Fixed(size) => {
                let bytes = reader.take(size)?.iter();
                bytes.rfold(0, |sum: u64, byte| sum << 8 | u64::from(*byte)).to_string()
            }
            Encoding::FixedOffset => format!("{:#x}", reader.u64()?),
            Encoding::Id => format!("{:016x}", reader.u64()?),
            Encoding::IdBits => format!("{:x}", reader.varint()?),
            Encoding::SizedKey => {
                let key = reader.sized(usize::MAX)?;
                self.push(reader.position() - key.len(), format!("length of {name}"), key.len());
                self.push(key.len(), name, preview(key));
                return Some(());
            }
            Encoding::InternalKey => {
                let user = reader.take(rest.len().checked_sub(size_of::<Trailer>())?)?.to_vec();
                InternalKey { user, trailer: Trailer(reader.u64()?) }.to_string()
            }
            Encoding::Text => preview(reader.take(rest.len())?),
            Encoding::Code(meaning) => {
                let code = reader.take(rest.len())?.first()?;
                format!("{code} ({})", meaning(rest).as_deref().unwrap_or("unknown"))
            }
        };
        self.push(reader.position(), name, value);
        Some(())
    }
}

/// Explains the bytes as an edit and as the properties of an SSTable, and asserts the invariant.
#[cfg(any(test, feature = "fuzz"))]
pub(crate) fn assert_covers(bytes: &[u8]) {
    use crate::format::edit::EDIT_FIELDS;
    use crate::format::table::PROPERTY_FIELDS;

    for fields in [EDIT_FIELDS, PROPERTY_FIELDS] {
        let mut visit = |_| Ok::<(), std::convert::Infallible>(());
        let mut regions = RegionWriter::begin("fields", 0, &mut visit);
        let Ok(()) = regions.tagged(bytes, fields);
        assert_eq!(regions.at, bytes.len() as u64, "the regions do not cover the tagged fields");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::coding::put_field;
    use crate::format::edit::{AppliedDeletes, EDIT_FIELDS};
    use crate::inspect::region::Region;
    use crate::types::SeqNo;

    /// Returns the size and the label of each region, without those of tags and lengths.
    fn labels(edit: &[u8]) -> Vec<String> {
        assert_covers(edit);
        let mut labels = Vec::new();
        let mut visit = |Region { size, name, value, .. }| {
            if !name.starts_with("tag of") && !name.starts_with("length of") {
                labels.push(format!("{size} {name}: {value}"));
            }
            Ok::<(), ()>(())
        };
        RegionWriter::begin("edit", 0, &mut visit).tagged(edit, EDIT_FIELDS).unwrap();
        labels
    }

    /// Only a job on a full disk writes this field, so no random store has it.
    #[test]
    fn the_hint_of_a_full_disk_has_a_name() {
        let hint = AppliedDeletes { upto: SeqNo(300) }.encode();
        assert_eq!(labels(&hint), ["2 unflushed deletes: 300"]);
    }

    /// A later release may write such fields, and the fields after them keep their names.
    #[test]
    fn an_unknown_or_malformed_field_is_one_region() {
        for (tag, content, expected) in [
            (200, &b"ab"[..], r#"2 unknown field 200: "ab""#),
            (134, &[99], "1 cause: 99 (unknown)"),
            (134, &[2, 3], "2 cause: 2 (L3 is full)"),
            (132, &[1, 2], r#"2 malformed unflushed deletes: "\x01\x02""#),
            (128, &[1, 2, 3], r#"3 malformed write times: "\x01\x02\x03""#),
            (13, &[0, 1, 9], r#"3 malformed added SSTable: "\x00\x01\t""#),
        ] {
            let mut edit = Vec::new();
            put_field(&mut edit, tag, content);
            put_field(&mut edit, 3, &[7]);
            assert_eq!(labels(&edit), [expected, "1 job: 7"]);
        }
        assert_eq!(labels(&[3, 1, 7, 5, 9]), ["1 job: 7", "2 corrupt: not a field"]);
    }
}
