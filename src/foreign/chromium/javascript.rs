//! Decodes the values in Chromium's IndexedDB. They are JavaScript values in V8's serialization
//! format, inside an envelope that Blink adds. `docs/formats/javascript-values.md` lists the JSON
//! form of each type.
//!
//! Invariants:
//! - Time, memory and output are linear in the size of the input, and recursion is bounded.
//! - The output is valid JSON. Any part that is left out has a placeholder.

mod blink;
mod structure;
mod token;
mod writer;

use crate::format::coding::ByteReader;
use token::Tokens;

pub(super) use writer::{date, number, undecoded};

/// How many apparent headers [`value_in`] tries. Each attempt may read all of the input.
const HEADER_COUNT_MAX: usize = 8;

/// A decoded value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Deserialized {
    /// The value as JSON on one line.
    pub(crate) json: String,
    /// False if a placeholder stands for a part that was not decoded.
    pub(crate) is_complete: bool,
}

/// A `Blob` or `File` of a record. The value itself holds only an index into a list of these.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct BlobInfo {
    pub(crate) mime_type: String,
    pub(crate) size: u64,
    pub(crate) file_name: Option<String>,
    /// Milliseconds since 1970.
    pub(crate) last_modified_ms: Option<i64>,
    /// The file that holds the content.
    pub(crate) path: Option<String>,
}

/// Decodes an uncompressed value that begins with Blink's envelope. Returns `None` if the bytes are
/// truncated or malformed.
pub(crate) fn deserialize(bytes: &[u8], blobs: &[BlobInfo]) -> Option<Deserialized> {
    let (version, body) = open_envelope(bytes)?;
    let read = |has_view_flags| {
        let tokens = Tokens::new(body, has_view_flags);
        let gaps = structure::validate(tokens)?;
        writer::write(tokens.with_gaps(&gaps), blobs)
    };
    // Version 14 added flags to typed arrays, but some releases wrote them under version 13.
    if version == 13 { read(false).or_else(|| read(true)) } else { read(true) }
}

/// Decodes the serialized value at the end of `bytes`. Other data may precede the value, as in
/// IndexedDB's transaction records, and that data may look like a header.
pub(crate) fn value_in(bytes: &[u8]) -> Option<Deserialized> {
    let suffixes = (0..bytes.len()).map(|at| &bytes[at..]);
    let candidates = suffixes.filter(|suffix| open_envelope(suffix).is_some());
    candidates.take(HEADER_COUNT_MAX).find_map(|suffix| deserialize(suffix, &[]))
}

/// Returns V8's format version, and the bytes between the headers and Blink's trailer.
fn open_envelope(bytes: &[u8]) -> Option<(u8, &[u8])> {
    let content = match bytes {
        [0xff, 16..=20, content @ ..] => content,
        [0xff, 21..=31, 0xfe, rest @ ..] => {
            // The trailer only lists the interfaces that the value uses. Its size is 0 if absent.
            let mut reader = ByteReader::new(rest);
            let offset = u64::from_be_bytes(reader.array()?);
            let size = u32::from_be_bytes(reader.array()?) as usize;
            let end = bytes.len().checked_sub(size)?;
            if size != 0 && end as u64 != offset {
                return None;
            }
            bytes.get(3 + reader.position()..end)?
        }
        _ => return None,
    };
    match content {
        [0xff, version @ 13..=31, body @ ..] => Some((*version, body)),
        _ => None,
    }
}

#[cfg(test)]
mod tests;
