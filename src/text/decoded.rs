//! Decodes keys and values for display: numbers, times, JSON, MessagePack, UUIDs, typed keys and
//! Chromium's storage.

use std::sync::LazyLock;

use clap::ValueEnum;
use clap::builder::PossibleValue;
use rmpv::Value as Packed;
use serde_json::value::{RawValue, to_raw_value};
use serde_json::{Map, Value, json};

use super::json::{compact, shown, shown_unquoted};
use super::typed_key;
use crate::foreign::chromium::browser_storage;
use crate::foreign::chromium::browser_storage::local_storage;
use crate::inspect::utc;

/// The format in which a program stored a key or value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum ValueDecoder {
    /// An unsigned big-endian integer of up to 8 bytes.
    UintBe,
    /// An unsigned little-endian integer of up to 8 bytes.
    UintLe,
    /// A signed (two's complement) big-endian integer.
    IntBe,
    /// A signed (two's complement) little-endian integer.
    IntLe,
    /// A Unix timestamp, stored as decimal digits or as `int-be`. The unit (s, ms, µs or ns) is
    /// inferred from its magnitude.
    Time,
    /// A Unix timestamp like `time`, stored as `int-le`.
    TimeLe,
    /// A UUID of 16 bytes.
    Uuid,
    /// JSON, shown on one line.
    Json,
    /// `MessagePack`, shown as JSON.
    Msgpack,
    /// Chromium's local storage. Shows a value as text, and a key as its origin and name.
    Chromium,
    /// Text extracted from binary data, as with `strings`. Finds UTF-8, and Latin letters in
    /// Latin-1 or UTF-16. An IndexedDB value is decoded in full and shown as JSON.
    Text,
}

impl ValueDecoder {
    /// Decodes the bytes to JSON. Returns `None` if they are not valid for this decoder.
    #[must_use]
    pub(crate) fn decode(self, bytes: &[u8]) -> Option<Box<RawValue>> {
        match self {
            // Keep numbers as they were written, because they may not fit any numeric type.
            ValueDecoder::Json => {
                let value: &RawValue = serde_json::from_slice(bytes).ok()?;
                let text = String::from_utf8(compact(value.get().as_bytes())).ok()?;
                RawValue::from_string(text).ok()
            }
            ValueDecoder::Text => browser_storage::embedded_text(bytes),
            other => to_raw_value(&other.value(bytes)?).ok(),
        }
    }

    fn value(self, bytes: &[u8]) -> Option<Value> {
        match self {
            ValueDecoder::UintBe => unsigned(bytes.iter()).map(Value::from),
            ValueDecoder::UintLe => unsigned(bytes.iter().rev()).map(Value::from),
            ValueDecoder::IntBe => signed(bytes.iter()).map(Value::from),
            ValueDecoder::IntLe => signed(bytes.iter().rev()).map(Value::from),
            ValueDecoder::Time => {
                let digits = str::from_utf8(bytes).ok().and_then(|text| text.parse().ok());
                time(digits.or_else(|| signed(bytes.iter()))?)
            }
            ValueDecoder::TimeLe => time(signed(bytes.iter().rev())?),
            ValueDecoder::Uuid => {
                let digits = hex::encode(<[u8; 16]>::try_from(bytes).ok()?);
                let parts = [0..8, 8..12, 12..16, 16..20, 20..32].map(|part| &digits[part]);
                Some(parts.join("-").into())
            }
            ValueDecoder::Json | ValueDecoder::Text => None,
            ValueDecoder::Msgpack => {
                let mut rest = bytes;
                let value = rmpv::decode::read_value(&mut rest).ok()?;
                rest.is_empty().then(|| msgpack_to_json(&value))
            }
            ValueDecoder::Chromium => local_storage(bytes).map(Value::from),
        }
    }

    /// Like [`ValueDecoder::decode`], but returns a single line of text for display.
    #[must_use]
    pub(crate) fn show(self, bytes: &[u8]) -> Option<String> {
        let json = self.decode(bytes)?;
        // A stored JSON string keeps its quotes, so that it is not confused with plain text.
        Some(if self == ValueDecoder::Json { shown(&json) } else { shown_unquoted(&json) })
    }
}

/// An argument of `--decode` or `--decode-keys`.
///
/// Programs can match [`ValueDecoder`] without a wildcard, so new decoders are added here instead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Decoder {
    /// One of the public decoders.
    Value(ValueDecoder),
    /// The encoding of typed keys.
    Tuple,
    /// The meaning of `chromium` for keys, which covers IndexedDB too.
    BrowserKey,
}

impl Decoder {
    /// Decodes the bytes to JSON. Returns `None` if they are not valid for this decoder.
    pub(crate) fn decode(self, bytes: &[u8]) -> Option<Box<RawValue>> {
        match self {
            Decoder::Value(decoder) => decoder.decode(bytes),
            Decoder::Tuple => typed_key::to_json(bytes),
            Decoder::BrowserKey => to_raw_value(&browser_storage::row_key(bytes)?).ok(),
        }
    }

    /// Like [`Decoder::decode`], but returns a single line of text for display.
    pub(crate) fn show(self, bytes: &[u8]) -> Option<String> {
        match self {
            Decoder::Value(decoder) => decoder.show(bytes),
            Decoder::Tuple => typed_key::show(bytes),
            Decoder::BrowserKey => self.decode(bytes).map(|json| shown_unquoted(&json)),
        }
    }
}

impl ValueEnum for Decoder {
    fn value_variants<'a>() -> &'a [Decoder] {
        static ALL: LazyLock<Vec<Decoder>> = LazyLock::new(|| {
            let public = ValueDecoder::value_variants().iter().copied();
            public.map(Decoder::Value).chain([Decoder::Tuple]).collect()
        });
        ALL.as_slice()
    }

    fn to_possible_value(&self) -> Option<PossibleValue> {
        match self {
            Decoder::Value(decoder) => decoder.to_possible_value(),
            Decoder::BrowserKey => None,
            Decoder::Tuple => {
                Some(PossibleValue::new("tuple").help("A typed key of the Rust library"))
            }
        }
    }
}

/// Decodes an unsigned integer from up to eight bytes, most significant first.
fn unsigned<'a>(bytes: impl ExactSizeIterator<Item = &'a u8>) -> Option<u64> {
    let is_number = (1..=8).contains(&bytes.len());
    is_number.then(|| bytes.fold(0, |sum, byte| sum << 8 | u64::from(*byte)))
}

fn signed<'a>(bytes: impl ExactSizeIterator<Item = &'a u8>) -> Option<i64> {
    let unused = 64 - 8 * u32::try_from(bytes.len()).ok()?.clamp(1, 8);
    Some((unsigned(bytes)? << unused) as i64 >> unused)
}

/// Formats a Unix timestamp. A number that would be past the year 5138 in seconds is read as
/// milliseconds, microseconds or nanoseconds.
fn time(number: i64) -> Option<Value> {
    let number = u64::try_from(number).ok()?;
    let ms = match number {
        0..100_000_000_000 => number * 1000,
        100_000_000_000..100_000_000_000_000 => number,
        100_000_000_000_000..100_000_000_000_000_000 => number / 1000,
        _ => number / 1_000_000,
    };
    Some(utc(ms).into())
}

fn msgpack_to_json(value: &Packed) -> Value {
    match value {
        Packed::Nil => Value::Null,
        Packed::Boolean(it) => (*it).into(),
        Packed::Integer(it) => it.as_u64().map_or_else(|| it.as_i64().into(), Value::from),
        Packed::F32(it) => (*it).into(),
        Packed::F64(it) => (*it).into(),
        Packed::String(it) => String::from_utf8_lossy(it.as_bytes()).into(),
        Packed::Binary(it) => hex::encode(it).into(),
        Packed::Array(all) => all.iter().map(msgpack_to_json).collect(),
        Packed::Map(pairs) => {
            let name = |key: &Packed| match msgpack_to_json(key) {
                Value::String(text) => text,
                other => other.to_string(),
            };
            let pairs = pairs.iter().map(|(key, value)| (name(key), msgpack_to_json(value)));
            Value::Object(pairs.collect::<Map<_, _>>())
        }
        Packed::Ext(kind, data) => json!({"type": kind, "data": hex::encode(data)}),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Tries each decoder on valid bytes and on invalid bytes.
    #[test]
    fn encoded_values_show_what_they_stand_for() {
        let packed = b"\x83\xa1a\x01\xa1b\x92\xc3\xff\x02\xc4\x01\xfe";
        for (decoder, bytes, shown) in [
            (ValueDecoder::UintBe, &b"\x01\x00"[..], Some("256")),
            (ValueDecoder::UintLe, b"\x01\x00", Some("1")),
            (ValueDecoder::UintBe, &[0xff; 8], Some("18446744073709551615")),
            (ValueDecoder::IntBe, b"\xff\xfe", Some("-2")),
            (ValueDecoder::IntLe, b"\xfe\xff\xff\xff", Some("-2")),
            (ValueDecoder::IntLe, &[0xff; 8], Some("-1")),
            (ValueDecoder::UintBe, b"", None),
            (ValueDecoder::UintBe, &[0; 9], None),
            (ValueDecoder::Time, b"1767225600", Some("2026-01-01T00:00:00.000Z")),
            (
                ValueDecoder::Time,
                &1_767_225_600_000_i64.to_be_bytes(),
                Some("2026-01-01T00:00:00.000Z"),
            ),
            (
                ValueDecoder::TimeLe,
                &1_767_225_600_000_000_i64.to_le_bytes(),
                Some("2026-01-01T00:00:00.000Z"),
            ),
            (ValueDecoder::Time, &[0xff; 8], None),
            (ValueDecoder::Uuid, b"0123456789abcdef", Some("30313233-3435-3637-3839-616263646566")),
            (ValueDecoder::Uuid, b"short", None),
            (ValueDecoder::Json, b"{ \"b\": 1.50, \"a\": [] }", Some(r#"{"b":1.50,"a":[]}"#)),
            (ValueDecoder::Json, b"443080.06468156516", Some("443080.06468156516")),
            (ValueDecoder::Json, b"{\"a\":1,\"a\":1e999}", Some(r#"{"a":1,"a":1e999}"#)),
            (ValueDecoder::Json, b"\"text\"", Some("\"text\"")),
            (ValueDecoder::Json, b"{", None),
            (ValueDecoder::Msgpack, packed, Some(r#"{"a":1,"b":[true,-1],"2":"fe"}"#)),
            (ValueDecoder::Msgpack, b"\xa2hi", Some("hi")),
            (ValueDecoder::Msgpack, b"\xa2hi and more", None),
            (ValueDecoder::Msgpack, b"\xa2h", None),
            (
                ValueDecoder::Text,
                b"\x01\x03\0K\0\xfc\0h\x02ab\xffsea\0f\xc3\xb6g",
                Some("Küh sea fög"),
            ),
            (ValueDecoder::Text, b"s\0e\0a\0", Some("sea")),
            (ValueDecoder::Text, b"\x01a\x02", None),
            (ValueDecoder::Chromium, b"\x01K\xfcste\n", Some(r"Küste\n")),
            (ValueDecoder::Chromium, b"_file://\0\0\x3e\xd8\x80\xdd", Some("file:// 🦀")),
            (ValueDecoder::Chromium, b"\0\x3e\xd8", Some("\u{fffd}")),
            (ValueDecoder::Chromium, b"\0a\0b", None),
            (ValueDecoder::Chromium, b"_file://\x01a", None),
        ] {
            assert_eq!(decoder.show(bytes).as_deref(), shown, "{decoder:?} of {bytes:x?}");
        }
    }
}
