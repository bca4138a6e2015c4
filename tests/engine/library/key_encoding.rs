//! The encoding of typed keys, which `docs/formats/typed-keys.md` specifies.

use std::collections::BTreeSet;
use std::fmt::Debug;

use beachdb::format::tuple::elements;
use beachdb::runtime::random::SplitMix64;
use beachdb::{EncodeKey, TypedKey};

use crate::support::by_tier;

/// A key type with a generator that favours the values at which the encoding changes.
trait Sample: TypedKey + Ord + Debug {
    fn sample(rng: &mut SplitMix64) -> Self;
}

fn pick<T: Copy>(rng: &mut SplitMix64, choices: &[T]) -> T {
    choices[rng.below(choices.len() as u64) as usize]
}

macro_rules! impl_sample_for_integers {
    ($($integer:ty),*) => {$(
        impl Sample for $integer {
            fn sample(rng: &mut SplitMix64) -> Self {
                let power = 1_u128 << rng.below(u64::from(Self::BITS));
                let random = (u128::from(rng.next_u64()) << 64) | u128::from(rng.next_u64());
                let number = pick(rng, &[power - 1, power, power + random % power]) as Self;
                let extreme = pick(rng, &[Self::MIN, Self::MAX, 0]);
                pick(rng, &[number, number.wrapping_neg(), extreme])
            }
        }
    )*};
}

impl_sample_for_integers!(u8, u16, u32, u64, u128, usize, i8, i16, i32, i64, i128, isize);

impl Sample for String {
    fn sample(rng: &mut SplitMix64) -> String {
        let size = rng.below(4);
        (0..size).map(|_| pick(rng, &['\0', '\u{1}', 'a', '\u{ff}', char::MAX])).collect()
    }
}

impl Sample for Vec<u8> {
    fn sample(rng: &mut SplitMix64) -> Vec<u8> {
        let size = rng.below(4);
        (0..size).map(|_| pick::<u8>(rng, &[0, 1, 0xfe, 0xff])).collect()
    }
}

impl Sample for [u8; 2] {
    fn sample(rng: &mut SplitMix64) -> [u8; 2] {
        [u8::sample(rng), u8::sample(rng)]
    }
}

macro_rules! impl_sample_for_tuples {
    ($(($($element:ident)+))*) => {$(
        impl<$($element: Sample),+> Sample for ($($element,)+) {
            fn sample(rng: &mut SplitMix64) -> Self {
                ($($element::sample(rng),)+)
            }
        }
    )*};
}

impl_sample_for_tuples!((A)(A B)(A B C)(A B C D E F));

/// Calls a generic function once for each key type.
macro_rules! for_each_key_type {
    ($check:ident) => {
        for_each_key_type!(
            $check: u8, u16, u32, u64, u128, usize, i8, i16, i32, i64, i128, isize,
            String, Vec<u8>, [u8; 2], (String,), (String, i64), (Vec<u8>, Vec<u8>),
            ((String,), i8), (u8, (Vec<u8>, (String, i16)), String),
            (u8, i8, String, Vec<u8>, [u8; 2], i128)
        )
    };
    ($check:ident: $($key:ty),*) => {{
        $($check::<$key>();)*
    }};
}

/// Returns up to `count` different keys in ascending order.
fn samples<K: Sample>(count: usize) -> BTreeSet<K> {
    let mut rng = SplitMix64::new(1);
    (0..count).map(|_| K::sample(&mut rng)).collect()
}

fn encode<K: TypedKey>(key: &K) -> Vec<u8> {
    <K as EncodeKey<K>>::to_key_bytes(key)
}

/// Asserts that `bytes` are rejected, or are the only encoding of the key that they decode to.
fn assert_rejected_or_canonical<K: Sample>(bytes: &[u8]) {
    let untyped = elements(bytes);
    if let Some(key) = K::from_key_bytes(bytes) {
        assert_eq!(encode(&key), bytes, "{key:?}");
        assert!(untyped.is_some(), "{key:?}");
    }
}

#[track_caller]
fn assert_golden<K: Sample>(key: K, bytes: &str) {
    let bytes = hex::decode(bytes.replace(' ', "")).expect("hexadecimal digits");
    assert_eq!(encode(&key), bytes);
    assert_eq!(K::from_key_bytes(&bytes), Some(key));
}

#[test]
fn encoded_keys_sort_as_the_keys_do_and_decode_to_them() {
    fn check<K: Sample>() {
        let mut previous = Vec::new();
        for key in samples::<K>(by_tier(400, 20_000)) {
            let bytes = encode(&key);
            assert!(previous < bytes, "{key:?} does not sort after {previous:02x?}");
            assert_eq!(K::from_key_bytes(&bytes), Some(key));
            previous = bytes;
        }
    }
    for_each_key_type!(check);
}

/// If the changed bytes decode, they are the encoding of the result, which is thus another key.
#[test]
fn a_truncated_or_changed_key_is_rejected_or_decodes_to_another_key() {
    fn check<K: Sample>() {
        for key in samples::<K>(by_tier(16, 500)) {
            let bytes = encode(&key);
            for index in 0..bytes.len() {
                assert_rejected_or_canonical::<K>(&bytes[..index]);
                for bit in 0..8 {
                    let mut changed = bytes.clone();
                    changed[index] ^= 1 << bit;
                    assert_rejected_or_canonical::<K>(&changed);
                }
            }
        }
    }
    for_each_key_type!(check);
}

#[test]
fn arbitrary_bytes_are_rejected_or_encode_to_themselves() {
    fn check<K: Sample>() {
        let mut rng = SplitMix64::new(2);
        let byte = |rng: &mut SplitMix64| {
            let (code, any) = (rng.below(0x20) as u8, rng.next_u64() as u8);
            pick(rng, &[0, 0xff, 1, 2, 5, code, code, any])
        };
        for _ in 0..by_tier(500, 50_000) {
            let size_max = pick(&mut rng, &[4, 20]);
            let size = rng.below(size_max);
            let bytes: Vec<u8> = (0..size).map(|_| byte(&mut rng)).collect();
            assert_rejected_or_canonical::<K>(&bytes);
        }
    }
    for_each_key_type!(check);
}

/// These are the test cases in FoundationDB's `design/tuple.md`.
#[test]
fn keys_match_the_test_vectors_of_foundationdb() {
    assert_golden(b"foo\0bar".to_vec(), "01 666f6f 00ff 626172 00");
    assert_golden("F\u{d4}O\0bar".to_owned(), "02 46 c394 4f 00ff 626172 00");
    assert_golden(-5_551_212_i32, "11 ab4b93");
    assert_golden(-1_i8, "13 fe");
    // The nested test case has a null and an empty tuple, which are not in the subset.
    assert_eq!(elements(b"\x05\x01foo\x00\xffbar\x00\x00\xff\x05\x00\x00"), None);
    assert_golden(((b"foo\0bar".to_vec(),),), "05 01 666f6f 00ff 626172 00 00");
}

/// FoundationDB's Python binding, version 8.0.0, writes the same bytes for these keys. The exception
/// is `u64::MAX`, for which it uses the long form although its specification does not.
#[test]
fn keys_match_their_golden_bytes() {
    assert_golden(i128::MIN, "0b ef 7fffffffffffffff ffffffffffffffff");
    assert_golden(-(1_i128 << 64), "0b f6 fe ffffffffffffffff");
    assert_golden(i64::MIN, "0c 7fffffffffffffff");
    assert_golden(-256_i16, "12 feff");
    assert_golden(-255_i16, "13 00");
    assert_golden(0_u8, "14");
    assert_golden(255_u8, "15 ff");
    assert_golden(255_i128, "15 ff");
    assert_golden(256_usize, "16 0100");
    assert_golden(u64::MAX, "1c ffffffffffffffff");
    assert_golden(1_u128 << 64, "1d 09 01 0000000000000000");
    assert_golden(u128::MAX, "1d 10 ffffffffffffffff ffffffffffffffff");
    assert_golden(String::new(), "02 00");
    assert_golden("a\0b".to_owned(), "02 61 00ff 62 00");
    assert_golden([0_u8, 0xff], "01 00ff ff 00");
    assert_golden((7_u8,), "15 07");
    assert_golden(("tide".to_owned(), -5_i64), "02 74696465 00 13 fa");
    assert_golden((1_u8, ("a".to_owned(), 2_u8), 3_u8), "1501 05 026100 1502 00 1503");
}

#[test]
fn malformed_keys_are_rejected() {
    let malformed = [
        ("", "no element"),
        ("14 00", "a byte after the last element"),
        ("15 00", "a leading zero"),
        ("13 ff", "a negative zero"),
        ("1d 01 07", "a short integer in the long form"),
        ("1d 11 01 0000000000000000 0000000000000000", "17 bytes"),
        ("02 c3 00", "invalid UTF-8"),
        ("02 61 00ff", "a string without its end"),
        ("05 14", "a tuple without its end"),
        ("05 00", "an empty tuple"),
        ("27", "a boolean"),
    ];
    for (bytes, flaw) in malformed {
        let bytes = hex::decode(bytes.replace(' ', "")).expect("hexadecimal digits");
        assert_eq!(elements(&bytes), None, "{flaw}");
    }
    // Unlimited recursion would overflow the stack.
    assert_eq!(elements(&[0x05; 65_535]), None);
}
