//! Covers old formats, unknown types and limits. `tests/it/foreign/chromium_profile.rs` checks each
//! type against Chromium.

use serde_json::{Value, json};

use super::*;
use crate::format::coding::put_varint;

/// The output of Node's `v8.serialize` for a value with the basic types.
const WRITTEN: &str = "ff0f6f490e5f220466726f6d22044af67267220474657874630a0104360420003cd84ddf22046c697374410549054e000000\
    000000f83f4e000080aa6db7794254302400052202617444000080aa6db7794222036d61703b22016b2749022c013a022205\
    686f6c65736103490446400103220562797465734204010203045642010200220473656c665e007b09";

fn stored(body: &[u8]) -> Vec<u8> {
    [b"\xff\x14\xff\x0f", body].concat()
}

fn decoded(body: &[u8]) -> (Value, bool) {
    let value = deserialize(&stored(body), &[]).unwrap();
    (serde_json::from_str(&value.json).unwrap(), value.is_complete)
}

fn tagged(tag: u8, number: u64) -> Vec<u8> {
    let mut bytes = vec![tag];
    put_varint(&mut bytes, number);
    bytes
}

fn set(members: &[Vec<u8>]) -> Vec<u8> {
    [b"'".to_vec(), members.concat(), tagged(b',', members.len() as u64)].concat()
}

fn undecoded(reason: &str) -> Value {
    json!({"$type": "Undecoded", "reason": reason})
}

#[test]
fn basic_types_are_decoded_and_every_truncation_is_rejected() {
    let written = hex::decode(format!("ff14{WRITTEN}")).unwrap();
    let expected = json!({
        "7": null, "from": "Jörg", "text": "Ёж 🍍", "list": [-3, 1.5, 1_767_225_600_000_u64, true, null],
        "at": "2026-01-01T00:00:00.000Z", "map": [["k", [1]]], "holes": {"2": false}, "bytes": "0203",
        "self": {"$type": "Reference", "path": ""},
    });
    assert_eq!(value_in(&written).unwrap().json, expected.to_string());
    assert!((0..written.len()).all(|end| value_in(&written[..end]).is_none()));
}

#[test]
fn headers_trailers_and_old_versions_are_recognised() {
    for bytes in [
        &b"\x07\xff\x15\xfe\0\0\0\0\0\0\0\x14\0\0\0\x06\xff\x0fB\x01\xab\xa0\0\0\0\x01i"[..],
        // The write counter 2303 looks like a header.
        b"\xff\x11\xff\x15\xfe\0\0\0\0\0\0\0\0\0\0\0\0\xff\x0fB\x01\xab",
        b"\xff\x11\xff\x14\xff\x0fB\x01\xab\0",
        // Version 13 occurs without and with the flags of a view.
        b"\xff\x11\xff\x0dB\x02\0\xabVB\x01\x01",
        b"\xff\x11\xff\x0dB\x02\0\xabVB\x01\x01\x04",
    ] {
        assert_eq!(value_in(bytes).unwrap().json, r#""ab""#, "{bytes:x?}");
    }
}

#[test]
fn malformed_values_are_rejected() {
    for body in [
        &b"TT"[..],
        b"o{\x01",
        b"oTT{\x01",
        b"o,\0",
        b"^\0",
        b"B\x01aVB\0\x02\0",
        b"\\L\xff\xff\xff\x7f",
    ] {
        assert_eq!(deserialize(&stored(body), &[]), None, "{body:x?}");
    }
}

#[test]
fn a_stack_after_the_cause_is_not_counted_as_an_object() {
    let error =
        json!({"$type": "Error", "name": "TypeError", "message": "m", "cause": "c", "stack": "s"});
    let body = b"'rTm\"\x01mcs\"\x01cs\"\x01s.y^\x03,\x03";
    assert_eq!(decoded(body), (json!([error, true, true]), true));
}

#[test]
fn a_cycle_points_at_the_first_occurrence() {
    let cycle = json!([{"$type": "Reference", "path": "/a~1~0/0/1"}]);
    let body = b"o\"\x03a/~;T'^\x02,\x01:\x02\"\x01b^\x02{\x02";
    assert_eq!(decoded(body), (json!({"a/~": [[true, cycle]], "b": cycle}), true));
}

#[test]
fn values_after_unknown_types_are_decoded() {
    let unknown = undecoded("unknown type 0x5c21");
    let body = b"o\"\x01a\\!\x03T{o\0\"\x01bc\x02\x16\x04\"\x01c\\!\x09\"\x01dy\"\x01e^\x03{\x05";
    let expected = json!({"a": unknown, "b": "Ж", "c": unknown, "d": true, "e": true});
    assert_eq!(decoded(body), (expected, false));
}

/// The last member could be the string "T", or the value `true` after two more unknown bytes.
#[test]
fn an_ambiguous_rest_is_not_guessed() {
    let unknown = undecoded("unknown type 0x21 and everything after it");
    assert_eq!(decoded(b"'F!\"\x01T,\x03"), (json!([false, unknown]), false));
}

#[test]
fn a_list_of_unknown_values_is_decoded() {
    let body = set(&vec![b"o\"\x01a\\!\x07{\x01".to_vec(); 50]);
    let member = json!({"a": undecoded("unknown type 0x5c21")});
    assert_eq!(decoded(&body), (vec![member; 50].into(), false));
}

/// The first reading takes the long string as a member. The budget ends before the second reading,
/// in which that member is the final `T`.
#[test]
fn an_unfinished_search_is_not_trusted() {
    let text = [tagged(b'"', 1001), b"'".repeat(1000), b"T".to_vec()].concat();
    let unknown = undecoded("unknown type 0x21 and everything after it");
    assert_eq!(decoded(&set(&[b"!".to_vec(), text])), (json!([unknown]), false));
}

#[test]
fn deep_nesting_does_not_spoil_later_values() {
    let deep = [b"'".repeat(10_000), b"T".to_vec(), b",\x01".repeat(10_000)].concat();
    let mut cut = undecoded("nested too deeply");
    for _ in 1..100 {
        cut = json!([cut]);
    }
    let body = set(&[deep, b"x".to_vec(), tagged(b'^', 10_001)]);
    assert_eq!(decoded(&body), (json!([cut, false, false]), false));
}

#[test]
fn repetition_does_not_multiply_the_output() {
    let large = |tag| [tagged(tag, 10_000), vec![b'a'; 10_000]].concat();
    let repeated = |first, again: &[u8]| set(&[vec![first], vec![again.to_vec(); 1000]].concat());
    let chain = |length, width| {
        let link = |id| set(&vec![tagged(b'^', id); width]);
        set(&(0..length).map(link).collect::<Vec<_>>())
    };
    let blobs = [BlobInfo { mime_type: "a".repeat(10_000), ..BlobInfo::default() }];

    for (body, is_complete) in [
        (chain(20, 2), true),
        (chain(200, 1), true),
        (repeated(large(b'B'), b"^\x01VB\0\x90\x4e\0"), false),
        (repeated(b"\\i\0".to_vec(), b"\\i\0"), false),
        (
            [b"o".to_vec(), large(b'"'), repeated(b"T".to_vec(), b"^\x01"), b"{\x01".to_vec()]
                .concat(),
            false,
        ),
    ] {
        let value = deserialize(&stored(&body), &blobs).unwrap();
        assert!(value.json.len() < 1 << 20, "{} bytes", value.json.len());
        assert_eq!(value.is_complete, is_complete);
        // The parser rejects more than 128 levels.
        serde_json::from_str::<Value>(&value.json).unwrap();
    }
}

#[test]
fn only_a_huge_big_int_is_hexadecimal() {
    let digits =
        |size: u64| decoded(&[tagged(b'Z', 2 * size), vec![0xff; size as usize]].concat()).0;
    assert_eq!(digits(16)["value"], u128::MAX.to_string());
    assert_eq!(digits(2000)["value"], format!("0x{}", "ff".repeat(2000)));
}
