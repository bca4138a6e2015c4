//! JSON output and input. The tools print their reports as one object per line. JSON from other
//! programs is parsed with every number kept exactly as written.
//!
//! The output differs from serde's own JSON in three ways, all implemented in this module. The kind
//! of a line comes first, as `"t"`. A field without a value is omitted. A byte string that is not
//! UTF-8 is written in base64 under `name_b64`.

use std::cell::RefCell;
use std::fmt;
use std::io::{self, Write};
use std::path::Path;

use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::value::RawValue;

use super::Encoding;
use crate::shell_command::is_printable;

/// Builds an anonymous struct that serializes as a JSON object. A leading string literal becomes
/// the `"t"` field, and `..part` includes all fields of another value: `fields!("block", number,
/// size: bytes.len(), ..damage)`.
macro_rules! fields {
    ($kind:literal $(, $($rest:tt)*)?) => { fields!(t: $kind, $($($rest)*)?) };
    // `$part` never captures any tokens: it matches an empty visibility. It exists only so that the
    // expansion can add `flatten` to the fields that had `..` before them.
    ($($(..$part:vis)? $name:ident $(: $value:expr)?),* $(,)?) => {{
        #[derive(serde::Serialize)]
        struct Fields<$($name),*> {
            $($(#[serde(flatten)] $part)? $name: $name),*
        }
        Fields { $($name $(: $value)?),* }
    }};
}
pub(crate) use fields;

/// A byte string as a field's value.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ByteString<'a>(pub(crate) &'a [u8]);

/// The formatter of [`write`] decides between text and base64.
impl Serialize for ByteString<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self.0)
    }
}

impl<'a> ByteString<'a> {
    /// Wraps the bytes of a path.
    pub(crate) fn of(path: &'a Path) -> ByteString<'a> {
        ByteString(path.as_os_str().as_encoded_bytes())
    }
}

/// A stored key as fields: its keyspace, unless that is the default one, and the user key.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct KeyFields<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) keyspace: Option<String>,
    /// The name of a keyspace that `keyspace` gives by number.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) keyspace_name: Option<String>,
    pub(crate) key: ByteString<'a>,
}

/// A value that may be unknown: the field is then null instead of being left out.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Nullable<T>(pub(crate) Option<T>);

impl<T: Serialize> Serialize for Nullable<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match &self.0 {
            Some(value) => value.serialize(serializer),
            None => RawValue::NULL.serialize(serializer),
        }
    }
}

/// Replaces the contents of `line` by an object with these fields, without a line end.
pub(crate) fn write(line: &mut Vec<u8>, fields: &impl Serialize) -> io::Result<()> {
    line.clear();
    let shared = RefCell::new(std::mem::take(line));
    let formatter = OmittingFormatter { line: &shared, field_start: 0 };
    let written = fields
        .serialize(&mut serde_json::Serializer::with_formatter(SharedLine(&shared), formatter));
    *line = shared.into_inner();
    written?;
    if let Some(escaped) = with_controls_escaped(line) {
        *line = escaped;
    }
    Ok(())
}

/// Escapes the characters that JSON allows in a string but a terminal would interpret. Returns
/// `None` if there are no such characters.
pub(crate) fn with_controls_escaped(json: &[u8]) -> Option<Vec<u8>> {
    if json.iter().fold(true, |is_plain, byte| is_plain & (*byte < 0x7f)) {
        return None;
    }
    let is_unsafe = |c: char| c >= '\x7f' && !is_printable(c);
    let text = str::from_utf8(json).ok().filter(|text| text.contains(is_unsafe))?;
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        if is_unsafe(c) {
            escaped += &format!("\\u{:04x}", u32::from(c));
        } else {
            escaped.push(c);
        }
    }
    Some(escaped.into_bytes())
}

/// Formats compact JSON for text output.
pub(crate) fn shown(json: &RawValue) -> String {
    let escaped = with_controls_escaped(json.get().as_bytes());
    escaped.and_then(|it| String::from_utf8(it).ok()).unwrap_or_else(|| json.get().to_owned())
}

/// Like [`shown`], but formats a string as escaped text without quotes.
pub(crate) fn shown_unquoted(json: &RawValue) -> String {
    as_string(json).map_or_else(|| shown(json), |text| Encoding::Escape.encode(text.as_bytes()))
}

/// Returns the text of a JSON string, or `None` for any other type.
pub(crate) fn as_string(json: &RawValue) -> Option<String> {
    serde_json::from_slice(json.get().as_bytes()).ok()
}

/// Serializes these fields as a JSON object.
pub(crate) fn object(fields: &impl Serialize) -> Vec<u8> {
    let mut object = Vec::new();
    // Writing to memory does not fail.
    let _ = write(&mut object, fields);
    object
}

/// Serializes these fields as a JSON object, followed by a line feed.
pub(crate) fn line(fields: &impl Serialize) -> Vec<u8> {
    let mut line = object(fields);
    line.push(b'\n');
    line
}

/// Parses JSON on one line; an error names the column.
pub(crate) fn parse<'a, T: Deserialize<'a>>(text: &'a [u8]) -> Result<T, String> {
    serde_json::from_slice(text).map_err(|error| {
        let reason = error.to_string();
        let reason = reason.split(" at line ").next().unwrap_or_default();
        format!("bad JSON at column {}: {reason}", error.column())
    })
}

/// Removes the spaces and line ends between the parts of valid JSON.
pub(crate) fn compact(text: &[u8]) -> Vec<u8> {
    let mut compacted = Vec::with_capacity(text.len());
    compact_into(&mut compacted, text);
    compacted
}

/// Appends what [`compact`] returns.
pub(crate) fn compact_into(out: &mut Vec<u8>, text: &[u8]) {
    let mut in_string = false;
    let mut is_escaped = false;
    for &byte in text {
        if is_escaped {
            is_escaped = false;
        } else if byte == b'\\' {
            is_escaped = true;
        } else if byte == b'"' {
            in_string = !in_string;
        }
        if in_string || !byte.is_ascii_whitespace() {
            out.push(byte);
        }
    }
}

/// The fields of an object, each as raw JSON. Numbers are not parsed, because they may not fit any
/// numeric type.
#[derive(Debug)]
pub(crate) struct RawFields<'a>(pub(crate) Vec<(String, &'a RawValue)>);

/// Maximum number of fields in an object, and of columns in a row.
pub(crate) const FIELDS_MAX: usize = 1 << 20;

impl<'a> RawFields<'a> {
    /// Parses an object.
    pub(crate) fn parse(text: &'a [u8]) -> Result<RawFields<'a>, String> {
        // Check for a non-object here, because serde's error message would quote the whole text.
        if !text.trim_ascii_start().starts_with(b"{") {
            return Err("not a JSON object".to_owned());
        }
        parse(text)
    }

    /// The value of a field. If the name occurs twice, the last value wins.
    pub(crate) fn get(&self, name: &str) -> Option<&'a RawValue> {
        self.0.iter().rfind(|(other, _)| other == name).map(|(_, value)| *value)
    }

    /// The value of a field, unless it is null.
    pub(crate) fn non_null(&self, name: &str) -> Option<&'a RawValue> {
        self.get(name).filter(|value| value.get() != "null")
    }

    /// Whether a field has the value `true`.
    pub(crate) fn is_true(&self, name: &str) -> bool {
        self.get(name).is_some_and(|value| value.get() == "true")
    }

    /// The text of a field that must be a string if it is present.
    pub(crate) fn text(&self, name: &str) -> Result<Option<String>, String> {
        let Some(value) = self.get(name).map(RawValue::get) else { return Ok(None) };
        match value.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
            Some(plain) if !plain.contains('\\') => Ok(Some(plain.to_owned())),
            Some(_) => parse(value.as_bytes()).map_err(|why| format!("\"{name}\": {why}")),
            None => Err(format!("\"{name}\" is not a string")),
        }
    }
}

impl<'de> Deserialize<'de> for RawFields<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<RawFields<'de>, D::Error> {
        struct Fields;
        impl<'de> Visitor<'de> for Fields {
            type Value = RawFields<'de>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("an object")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<RawFields<'de>, A::Error> {
                let mut fields = Vec::new();
                while let Some(field) = map.next_entry()? {
                    if fields.len() == FIELDS_MAX {
                        let why = format_args!("an object has more than {FIELDS_MAX} fields");
                        return Err(serde::de::Error::custom(why));
                    }
                    fields.push(field);
                }
                Ok(RawFields(fields))
            }
        }
        deserializer.deserialize_map(Fields)
    }
}

impl Serialize for RawFields<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(name, value)| (name, value)))
    }
}

/// The line that is being written. The formatter must be able to take back the name of a field.
struct SharedLine<'a>(&'a RefCell<Vec<u8>>);

impl Write for SharedLine<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_all(bytes).map(|()| bytes.len())
    }

    #[inline]
    fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.0.borrow_mut().extend_from_slice(bytes);
        Ok(())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A formatter that removes each field whose value is null, and appends `_b64` to the name of each field
/// that it encodes in base64.
struct OmittingFormatter<'a> {
    line: &'a RefCell<Vec<u8>>,
    /// The length of the line before the last field.
    field_start: usize,
}

/// The faster escaping reserves six times the size of its text, so it gets no text that is longer.
const SIMD_SIZE_MAX: usize = 1 << 20;

/// The end of a field's name. In a list, a value has no name.
const NAME_END: &[u8] = b"\":";

impl serde_json::ser::Formatter for OmittingFormatter<'_> {
    #[inline]
    fn begin_object_key<W: ?Sized + Write>(&mut self, _: &mut W, _: bool) -> io::Result<()> {
        let mut line = self.line.borrow_mut();
        self.field_start = line.len();
        if !line.ends_with(b"{") {
            line.push(b',');
        }
        Ok(())
    }

    fn write_null<W: ?Sized + Write>(&mut self, _: &mut W) -> io::Result<()> {
        let mut line = self.line.borrow_mut();
        if line.ends_with(NAME_END) {
            line.truncate(self.field_start);
        } else {
            line.extend_from_slice(b"null");
        }
        Ok(())
    }

    fn write_byte_array<W: ?Sized + Write>(&mut self, _: &mut W, bytes: &[u8]) -> io::Result<()> {
        let mut line = self.line.borrow_mut();
        if let Ok(text) = simdutf8::basic::from_utf8(bytes) {
            if text.len() > SIMD_SIZE_MAX {
                return Ok(serde_json::to_writer(&mut *line, text)?);
            }
            json_escape_simd::escape_into(text, &mut line);
            return Ok(());
        }

        if line.ends_with(NAME_END) {
            let size = line.len() - NAME_END.len();
            line.truncate(size);
            line.extend_from_slice(b"_b64\":");
        }
        line.push(b'"');
        Encoding::Base64.encode_into(&mut line, bytes);
        line.push(b'"');
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(report: impl Serialize) -> String {
        let mut line = Vec::new();
        write(&mut line, &report).expect("memory takes it");
        String::from_utf8(line).expect("JSON is text")
    }

    /// A `None` field is omitted wherever it is: in the middle, first, last, alone, or in a nested
    /// object.
    #[test]
    fn a_field_without_a_value_is_left_out() {
        let none: Option<u64> = None;
        assert_eq!(line(fields!("x", a: none, b: 1)), r#"{"t":"x","b":1}"#);
        assert_eq!(line(fields!("x", a: 1, b: none, c: none, d: 2)), r#"{"t":"x","a":1,"d":2}"#);
        assert_eq!(line(fields!("x", a: fields!(b: none))), r#"{"t":"x","a":{}}"#);
        assert_eq!(
            line(fields!("x", a: fields!(b: none, c: 1, d: none))),
            r#"{"t":"x","a":{"c":1}}"#
        );
        assert_eq!(
            line(fields!("x", a: Nullable(none), b: Nullable(Some(1)))),
            r#"{"t":"x","a":null,"b":1}"#
        );
        assert_eq!(line(fields!("x", a: [None, Some(1), None])), r#"{"t":"x","a":[null,1,null]}"#);
    }

    #[test]
    fn other_programs_json_keeps_its_numbers_and_its_order() {
        let text = r#" { "b" : 1.50, "a" : [ 12345678901234567890123, "x \" y" ] , "b" : null } "#;
        let RawFields(fields) = parse(text.as_bytes()).expect("an object");
        assert_eq!(fields.iter().map(|(name, _)| &**name).collect::<Vec<_>>(), ["b", "a", "b"]);
        let compacted = r#"{"b":1.50,"a":[12345678901234567890123,"x \" y"],"b":null}"#;
        assert_eq!(compact(text.as_bytes()), compacted.as_bytes());
        assert_eq!(compact(&object(&RawFields(fields))), compacted.as_bytes());
        assert!(parse::<RawFields<'_>>(b"[1]").is_err_and(|why| why.contains("column")));
    }

    proptest::proptest! {
        #[test]
        fn text_is_escaped_as_serde_json_does(text in "[\0-~é]{0,150}") {
            let expected = serde_json::to_string(&text).expect("JSON");
            proptest::prop_assert_eq!(line(ByteString(text.as_bytes())), expected);
        }
    }

    #[test]
    fn bytes_that_are_no_text_are_base64_under_a_name_of_their_own() {
        let text = ByteString(b"\0\"");
        let bytes = ByteString(&[0xff, 0]);
        let expected = r#"{"t":"x","a":"\u0000\"","b_b64":"/wA=","c":1}"#;
        assert_eq!(line(fields!("x", a: text, b: bytes, c: 1)), expected);
    }
}
