//! Decodes the values in Chromium's IndexedDB. They are JavaScript values in V8's serialization
//! format, in which each value is a tag followed by its content.

use serde_json::{Map, Value, json};

use crate::inspect::utc;

/// Maximum nesting depth of a value.
const DEPTH_MAX: usize = 100;

/// Decodes the serialized value at the end of `bytes` to JSON. Other data may precede the value, as
/// in IndexedDB's transaction records.
pub(super) fn value_in(bytes: &[u8]) -> Option<Value> {
    // The header is Blink's version, then a trailer location (from version 21 on), and then V8's
    // version.
    let mut rest = (0..bytes.len()).find_map(|at| match &bytes[at..] {
        [0xff, 17..=20, 0xff, 13..=31, rest @ ..] => Some(rest),
        [0xff, 21..=31, 0xfe, rest @ ..] => rest.get(12..)?.strip_prefix(&[0xff])?.get(1..),
        _ => None,
    })?;
    value(&mut rest, 0).filter(|_| rest.is_empty())
}

fn value(rest: &mut &[u8], depth: usize) -> Option<Value> {
    let depth = (depth < DEPTH_MAX).then_some(depth + 1)?;
    let double = |rest: &mut &[u8]| Some(f64::from_le_bytes(rest.split_off(..8)?.try_into().ok()?));
    // Zero bytes are padding that aligns the following string.
    let tag = std::iter::from_fn(|| rest.split_off_first()).find(|tag| **tag != 0)?;
    Some(match tag {
        b'_' | b'0' | b'-' => Value::Null,
        b'T' | b'F' => (*tag == b'T').into(),
        b'U' => number(rest)?.into(),
        b'I' => number(rest).map(|it| i64::from(it >> 1) ^ -i64::from(it & 1))?.into(),
        b'N' => match double(rest)? {
            whole if whole == (whole as i64) as f64 => (whole as i64).into(),
            other => other.into(),
        },
        b'D' => double(rest).map(|ms| if ms >= 0.0 { utc(ms as u64).into() } else { json!(ms) })?,
        b'"' => sized(rest)?.iter().map(|byte| char::from(*byte)).collect::<String>().into(),
        b'S' => String::from_utf8_lossy(sized(rest)?).into(),
        b'c' => {
            let units = sized(rest)?.as_chunks().0.iter().map(|unit| u16::from_le_bytes(*unit));
            String::from_utf16_lossy(&units.collect::<Vec<_>>()).into()
        }
        b'o' => fields(list(rest, (b'{', 1), depth)?).into(),
        b'A' => {
            let length = usize::try_from(number(rest)?).ok()?;
            Some(list(rest, (b'$', 2), depth)?).filter(|all| all.len() == length)?.into()
        }
        // A sparse array, which is stored as pairs of index and value.
        b'a' => number(rest).and_then(|_| list(rest, (b'@', 2), depth)).map(fields)?.into(),
        b';' => list(rest, (b':', 1), depth)?.chunks(2).collect(),
        b'\'' => list(rest, (b',', 1), depth)?.into(),
        b'B' => {
            let mut bytes = sized(rest)?;
            // A typed array view: its kind, its offset and length in the buffer, and flags.
            if let [b'V', _, after @ ..] = *rest {
                *rest = after;
                let [from, size, _] = [(); 3].map(|()| number(rest).map(|it| it as usize));
                bytes = bytes.get(from?..)?.get(..size?)?;
            }
            hex::encode(bytes).into()
        }
        b'^' => json!({"same as object": number(rest)?}),
        _ => return None,
    })
}

/// Reads values up to the tag `end`, and then skips the `numbers` varints that follow that tag.
fn list(rest: &mut &[u8], (end, numbers): (u8, usize), depth: usize) -> Option<Vec<Value>> {
    let mut all = Vec::new();
    while *rest.first()? != end {
        all.push(value(rest, depth)?);
    }
    rest.split_off_first();
    (0..numbers).try_for_each(|_| number(rest).map(drop)).map(|()| all)
}

/// Builds an object from alternating names and values.
fn fields(all: Vec<Value>) -> Map<String, Value> {
    let mut all = all.into_iter();
    let name = |name: Value| name.as_str().map_or_else(|| name.to_string(), str::to_owned);
    std::iter::from_fn(|| Some((name(all.next()?), all.next()?))).collect()
}

fn number(rest: &mut &[u8]) -> Option<u32> {
    let digits = rest.split_off(..=rest.iter().take(5).position(|byte| *byte < 0x80)?)?;
    digits.iter().rev().fold(0_u64, |sum, byte| sum << 7 | u64::from(byte & 0x7f)).try_into().ok()
}

fn sized<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let size = number(rest)?;
    rest.split_off(..usize::try_from(size).ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The output of Node's `v8.serialize` for a value that uses every tag.
    const WRITTEN: &str = "ff0f6f490e5f220466726f6d22044af67267220474657874630a0104360420003cd84ddf22046c697374410549054e000000\
        000000f83f4e000080aa6db7794254302400052202617444000080aa6db7794222036d61703b22016b2749022c013a022205\
        686f6c65736103490446400103220562797465734204010203045642010200220473656c665e007b09";

    fn stored(value: &[u8]) -> Vec<u8> {
        [&b"\x07\xff\x15\xfe"[..], &[0; 12], value].concat()
    }

    #[test]
    fn what_v8_has_written_is_read() {
        let written = hex::decode(WRITTEN).unwrap();
        let expected = json!({
            "7": null, "from": "Jörg", "text": "Ёж 🍍", "list": [-3, 1.5, 1_767_225_600_000_u64, true, null],
            "at": "2026-01-01T00:00:00.000Z", "map": [["k", [1]]], "holes": {"2": false}, "bytes": "0203",
            "self": {"same as object": 0},
        });
        assert_eq!(value_in(&stored(&written)), Some(expected.clone()));
        assert_eq!(value_in(&[b"\xff\x14", &written[..]].concat()), Some(expected));
        assert!((0..written.len()).all(|end| value_in(&stored(&written[..end])).is_none()));
        assert_eq!(value_in(&stored(&[&b"\xff\x0f"[..], &[b'o'; 100_000]].concat())), None);
    }
}
