//! The wrapping of an IndexedDB record's value, and the list of the record's blobs and files.

use std::borrow::Cow;

use super::{sized_string, string};
use crate::foreign::format::table::unpack::snappy;
use crate::format::coding::ByteReader;

/// The start of a value that was moved to a blob. The blob's size and index follow.
const IN_BLOB: &[u8] = b"\xff\x11\x01";
/// The start of a value that is compressed with Snappy.
const COMPRESSED: &[u8] = b"\xff\x11\x02";

/// The milliseconds from 1601, where Chromium's clock starts, to 1970.
const UNIX_EPOCH_MS: i64 = 11_644_473_600_000;

/// The location of a record's serialized value. In both places, the value may be compressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StoredValue<'a> {
    Inline(&'a [u8]),
    /// The value is the content of the record's attachment with this index.
    InBlob {
        size: u64,
        index: usize,
    },
}

impl StoredValue<'_> {
    /// Parses the value of a record's row.
    pub(crate) fn parse(value: &[u8]) -> Option<StoredValue<'_>> {
        let mut reader = ByteReader::new(value);
        let _version = reader.varint()?;
        let rest = &value[reader.position()..];
        let Some(mut reader) = rest.strip_prefix(IN_BLOB).map(ByteReader::new) else {
            return Some(StoredValue::Inline(rest));
        };
        Some(StoredValue::InBlob {
            size: reader.varint()?,
            index: reader.varint()?.try_into().ok()?,
        })
    }
}

/// Decompresses a serialized value if it is compressed. Returns `None` if that fails.
pub(crate) fn decompressed(value: &[u8]) -> Option<Cow<'_, [u8]>> {
    let Some(packed) = value.strip_prefix(COMPRESSED) else { return Some(value.into()) };
    let mut content = Vec::new();
    snappy(packed, &mut content)?;
    Some(content.into())
}

/// A blob or file that belongs to a record. Its content is in the `.blob` directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Attachment {
    number: u64,
    pub(crate) mime_type: String,
    pub(crate) size: u64,
    pub(crate) file_name: Option<String>,
    pub(crate) last_modified_ms: Option<i64>,
}

impl Attachment {
    /// Parses the list of a record's attachments.
    pub(crate) fn parse_list(value: &[u8]) -> Option<Vec<Attachment>> {
        let mut reader = ByteReader::new(value);
        let mut all = Vec::new();
        while let Some(kind) = reader.u8() {
            match kind {
                0 | 1 => all.push(Attachment::read(&mut reader, kind == 1)?),
                // A value numbers its file system handles separately from its blobs.
                2 => {
                    reader.sized(usize::MAX)?;
                }
                _ => return None,
            }
        }
        Some(all)
    }

    fn read(reader: &mut ByteReader<'_>, is_file: bool) -> Option<Attachment> {
        let number = reader.varint()?;
        let mime_type = string(sized_string(reader)?);
        let size = reader.varint()?;

        let mut file_name = None;
        let mut last_modified_ms = None;
        if is_file {
            file_name = Some(string(sized_string(reader)?));
            let micros = reader.varint()? as i64;
            last_modified_ms = (micros != 0).then(|| micros / 1000 - UNIX_EPOCH_MS);
        }
        Some(Attachment { number, mime_type, size, file_name, last_modified_ms })
    }

    /// The path of the content within the `.blob` directory.
    pub(crate) fn path(&self, database: u64) -> String {
        format!("{database:x}/{:02x}/{:x}", self.number >> 8 & 0xff, self.number)
    }
}
