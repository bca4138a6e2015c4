//! Formats typed keys as text and as JSON.

use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::Encoding;
use crate::format::tuple::{Element, elements};

/// Formats a typed key like a Rust literal: `("tide", -5, b"\x00")`. Returns `None` if the bytes are
/// not a typed key.
pub(super) fn show(key: &[u8]) -> Option<String> {
    Some(match elements(key)?.as_slice() {
        // Without its outer parentheses, `((1, 2),)` would look like the different key `(1, 2)`.
        [single] if !matches!(single, Element::Tuple(_)) => literal(single),
        all => tuple_literal(all),
    })
}

/// Formats a typed key as a JSON array, even if it has one element: `["tide",-5,{"bytes":"00"}]`.
/// Returns `None` if the bytes are not a typed key.
pub(super) fn to_json(key: &[u8]) -> Option<Box<RawValue>> {
    RawValue::from_string(json_text(&Element::Tuple(elements(key)?))).ok()
}

fn literal(element: &Element) -> String {
    let escaped = |bytes: &[u8]| Encoding::Escape.encode(bytes).replace('"', "\\\"");
    match element {
        Element::Integer { is_negative: true, magnitude } => format!("-{magnitude}"),
        Element::Integer { is_negative: false, magnitude } => magnitude.to_string(),
        Element::String(text) => format!("\"{}\"", escaped(text.as_bytes())),
        Element::Bytes(bytes) => format!("b\"{}\"", escaped(bytes)),
        Element::Tuple(all) => tuple_literal(all),
    }
}

fn tuple_literal(all: &[Element]) -> String {
    let literals: Vec<_> = all.iter().map(literal).collect();
    format!("({}{})", literals.join(", "), if all.len() == 1 { "," } else { "" })
}

/// Builds text instead of a [`Value`], which cannot hold an integer of more than 64 bits.
fn json_text(element: &Element) -> String {
    match element {
        Element::Integer { .. } => literal(element),
        Element::String(text) => Value::from(text.as_str()).to_string(),
        Element::Bytes(bytes) => json!({"bytes": hex::encode(bytes)}).to_string(),
        Element::Tuple(all) => {
            format!("[{}]", all.iter().map(json_text).collect::<Vec<_>>().join(","))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn typed_keys_are_shown_as_literals_and_as_json_arrays() {
        for (key, shown, json) in [
            (&b"\x02tide\0\x13\xfa"[..], r#"("tide", -5)"#, r#"["tide",-5]"#),
            (b"\x14", "0", "[0]"),
            (b"\x02ab\0", r#""ab""#, r#"["ab"]"#),
            (b"\x01ab\0\xff\xfe\0", r#"b"ab\x00\xfe""#, r#"[{"bytes":"616200fe"}]"#),
            (b"\x02\x1b\n\"\\\0", r#""\x1b\n\"\\""#, r#"["\u001b\n\"\\"]"#),
            (b"\x05\x14\x15\x01\0", "((0, 1),)", "[[0,1]]"),
            (b"\x14\x05\x15\x01\0", "(0, (1,))", "[0,[1]]"),
            (b"\x1d\x09\x01\0\0\0\0\0\0\0\0", "18446744073709551616", "[18446744073709551616]"),
        ] {
            assert_eq!(show(key).as_deref(), Some(shown));
            assert_eq!(to_json(key).as_deref().map(RawValue::get), Some(json));
        }
    }

    #[test]
    fn other_bytes_are_not_decoded() {
        for key in [&b""[..], b"tide", b"\x02tide", b"\x02\xfe\0", b"\x14\0"] {
            assert!(show(key).is_none() && to_json(key).is_none(), "{key:x?}");
        }
    }
}
