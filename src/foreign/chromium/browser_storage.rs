//! Decodes the keys and values of Chromium's local storage, session storage and IndexedDB.
//!
//! The form of a row's key identifies the kind of storage, so a single file can be decoded too.

use serde_json::Value;
use serde_json::value::{RawValue, to_raw_value};

use super::javascript::{self, BlobInfo, Deserialized};
use crate::foreign::chromium::indexeddb::{IndexedDb, RecordAge};
use crate::foreign::chromium::rows::key::RecordKey;
use crate::foreign::chromium::rows::value::{StoredValue, decompressed};
use crate::foreign::chromium::rows::{RowKey, RowKind, string};
use crate::format::coding::ByteReader;

/// A decoded key or value.
#[derive(Debug)]
pub(crate) struct DecodedJson {
    pub(crate) json: Box<RawValue>,
    /// False if a placeholder stands for all or part of the data.
    pub(crate) is_complete: bool,
}

impl DecodedJson {
    fn of(value: &Value) -> DecodedJson {
        DecodedJson { json: to_raw_value(value).unwrap_or_default(), is_complete: true }
    }

    /// The placeholder includes any text in the bytes, so that a search can still find it.
    fn placeholder(reason: &str, bytes: &[u8]) -> DecodedJson {
        let mut placeholder = javascript::undecoded(reason);
        if let Some(text) = extract_strings(bytes) {
            placeholder["text"] = text.into();
        }
        DecodedJson { is_complete: false, ..DecodedJson::of(&placeholder) }
    }
}

/// Decodes the key of any row to text.
pub(crate) fn row_key(key: &[u8]) -> Option<String> {
    let text = |key: &RecordKey<'_>| match key_to_json(key) {
        Value::String(text) => text,
        other => other.to_string(),
    };
    let Some(kind) = RowKey::parse(key).and_then(RowKey::kind) else { return local_storage(key) };
    match kind {
        RowKind::Record(key) | RowKind::RecordVersion(key) | RowKind::Attachments(key) => {
            Some(text(&key))
        }
        RowKind::IndexEntry(index_key, key) => Some(format!("{} {}", text(&index_key), text(&key))),
        RowKind::DatabaseName { origin, name } => Some(format!("{origin} {name}")),
        RowKind::StoreName(_) | RowKind::Scope(_) | RowKind::Metadata => extract_strings(key),
    }
}

/// Decodes the value of any row. Without `db`, the values in IndexedDB's blobs are unavailable.
pub(crate) fn row_value(
    db: Option<&IndexedDb>,
    key: &[u8],
    value: &[u8],
    age: RecordAge,
) -> Option<DecodedJson> {
    let text = match RowKey::parse(key).filter(|row| db.is_some() || row.kind().is_some()) {
        Some(row) if row.is_record() => return Some(record_value(db, row, value, age)),
        Some(row) if matches!(row.kind(), Some(RowKind::StoreName(_))) => string(value),
        Some(_) => {
            return Some(DecodedJson { json: embedded_text(value)?, is_complete: true });
        }
        None if key.starts_with(b"META") && key.contains(&b':') => {
            return site_metadata(key, value);
        }
        None if is_session_item(key) => String::from_utf16_lossy(&code_units(value)?),
        None => local_storage(value)?,
    };
    Some(DecodedJson::of(&text.into()))
}

/// Decodes the key of an IndexedDB record.
pub(crate) fn record_key(row: RowKey<'_>) -> DecodedJson {
    match RecordKey::parse(row.suffix) {
        Some(key) => DecodedJson::of(&key_to_json(&key)),
        None => DecodedJson::placeholder("the key is invalid or nested too deeply", row.suffix),
    }
}

/// Decodes the value of an IndexedDB record.
pub(crate) fn record_value(
    db: Option<&IndexedDb>,
    row: RowKey<'_>,
    value: &[u8],
    age: RecordAge,
) -> DecodedJson {
    let attachments = db.map(|db| db.attachments(row, age)).unwrap_or_default();
    let content = match StoredValue::parse(value) {
        None => Err("the value is invalid".to_owned()),
        Some(StoredValue::Inline(bytes)) => Ok(bytes.to_vec()),
        Some(StoredValue::InBlob { size, index }) => match (db, attachments.get(index)) {
            (Some(db), Some((_, path))) => db.read_blob(path, size),
            (Some(_), None) => Err("no row names the file that holds the value".to_owned()),
            (None, _) => {
                Err("the value is in the .blob directory; use beach scan --records".to_owned())
            }
        },
    };

    let blobs = attachments.into_iter().map(|(it, path)| BlobInfo {
        mime_type: it.mime_type,
        size: it.size,
        file_name: it.file_name,
        last_modified_ms: it.last_modified_ms,
        path: Some(path.display().to_string()),
    });
    match content {
        Ok(content) => deserialize(&content, &blobs.collect::<Vec<_>>()),
        Err(reason) => DecodedJson::placeholder(&reason, &[]),
    }
}

/// Decodes the JavaScript value that `bytes` end with, or else extracts their text.
pub(crate) fn embedded_text(bytes: &[u8]) -> Option<Box<RawValue>> {
    match possible_record_value(bytes) {
        Some(value) => RawValue::from_string(value.json).ok(),
        None => to_raw_value(&extract_strings(bytes)?).ok(),
    }
}

/// Extracts the runs of three or more printable characters, and joins them with spaces.
fn extract_strings(bytes: &[u8]) -> Option<String> {
    // Zeros that alternate with letters are the high bytes of UTF-16 code units.
    let is_high_byte = |at: usize| {
        let near = |by| bytes.get(at.wrapping_add_signed(by)).copied();
        let is_between = [-1, 1].into_iter().all(|by| near(by) >= Some(b' '));
        bytes[at] == 0 && is_between && (near(-2) == Some(0) || near(2) == Some(0))
    };

    let narrow: Vec<u8> =
        (0..bytes.len()).filter(|at| !is_high_byte(*at)).map(|at| bytes[at]).collect();
    let latin = |byte: &u8| if (0xc0..0xff).contains(byte) { char::from(*byte) } else { '\0' };
    let chunks = narrow.utf8_chunks();
    let all: String =
        chunks.flat_map(|it| it.valid().chars().chain(it.invalid().iter().map(latin))).collect();

    let pieces: Vec<_> = all.split(char::is_control).filter(|it| it.chars().count() > 2).collect();
    (!pieces.is_empty()).then(|| pieces.join(" "))
}

/// Decodes bytes that may be the value of an IndexedDB record, or may end with such a value.
fn possible_record_value(bytes: &[u8]) -> Option<Deserialized> {
    let whole = || match StoredValue::parse(bytes)? {
        StoredValue::Inline(stored) => javascript::deserialize(&decompressed(stored)?, &[]),
        StoredValue::InBlob { .. } => None,
    };
    whole().or_else(|| javascript::value_in(bytes))
}

fn deserialize(stored: &[u8], blobs: &[BlobInfo]) -> DecodedJson {
    let Some(bytes) = decompressed(stored) else {
        return DecodedJson::placeholder("the value cannot be decompressed", stored);
    };
    if let Some(value) = javascript::deserialize(&bytes, blobs)
        && let Ok(json) = RawValue::from_string(value.json)
    {
        return DecodedJson { json, is_complete: value.is_complete };
    }
    DecodedJson::placeholder("the value is invalid or has an unknown format", &bytes)
}

/// Each type has the same form as in a value, except that the two infinities stay distinct.
fn key_to_json(key: &RecordKey<'_>) -> Value {
    match key {
        RecordKey::Number(f64::INFINITY) => "Infinity".into(),
        RecordKey::Number(f64::NEG_INFINITY) => "-Infinity".into(),
        RecordKey::Number(number) => javascript::number(*number),
        RecordKey::Date(ms) => javascript::date(*ms),
        RecordKey::String(bytes) => string(bytes).into(),
        RecordKey::Binary(bytes) => hex::encode(bytes).into(),
        RecordKey::Array(elements) => elements.iter().map(key_to_json).collect(),
    }
}

/// Decodes local storage. A string is the byte 1 followed by Latin-1, or the byte 0 followed by
/// UTF-16. A key is `_`, the origin, a zero byte and a string.
pub(crate) fn local_storage(bytes: &[u8]) -> Option<String> {
    let text = |bytes: &[u8]| match bytes.split_first()? {
        (1, latin) => Some(latin.iter().map(|byte| char::from(*byte)).collect::<String>()),
        (0, wide) => Some(String::from_utf16_lossy(&code_units(wide)?)),
        _ => None,
    };
    let Some(key) = bytes.strip_prefix(b"_") else { return text(bytes) };
    let (origin, name) = key.split_at(key.iter().position(|byte| !byte.is_ascii_graphic())?);
    Some(format!("{} {}", str::from_utf8(origin).ok()?, text(name.strip_prefix(b"\0")?)?))
}

/// Whether a key has the form `map-NUMBER-NAME` of an item in session storage.
fn is_session_item(key: &[u8]) -> bool {
    key.strip_prefix(b"map-").is_some_and(|rest| {
        let digit_count = rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
        digit_count > 0 && rest.get(digit_count) == Some(&b'-')
    })
}

/// Splits little-endian UTF-16 into its code units.
fn code_units(bytes: &[u8]) -> Option<Vec<u16>> {
    let (units, []) = bytes.as_chunks() else { return None };
    Some(units.iter().map(|unit| u16::from_le_bytes(*unit)).collect())
}

/// Whether a row holds something that a web page has stored, and not an IndexedDB's bookkeeping.
pub(crate) fn is_item(key: &[u8]) -> bool {
    RowKey::parse(key).is_none_or(|row| row.is_record() || row.kind().is_none())
}

/// Decodes local storage's row about a site: a protocol buffer with a time, and perhaps a size.
fn site_metadata(key: &[u8], value: &[u8]) -> Option<DecodedJson> {
    /// Chromium counts microseconds from 1601.
    const EPOCH_US: u64 = 11_644_473_600_000_000;
    let mut reader = ByteReader::new(value);
    let mut field = |tag| if reader.u8()? == tag { reader.varint() } else { None };

    let time = crate::inspect::utc(field(0x08)?.checked_sub(EPOCH_US)? / 1000);
    if key.starts_with(b"METAACCESS:") {
        return Some(DecodedJson::of(&serde_json::json!({ "accessed": time })));
    }
    let size = field(0x10)?;
    Some(DecodedJson::of(&serde_json::json!({ "modified": time, "size": size })))
}
