use proptest::prelude::*;

use super::*;

fn sample() -> WriteBatch {
    let mut batch = WriteBatch::new();
    batch.put("apple", "red").delete(b"\x00\xff").put("k", "").delete_prefix("ab");
    batch
}

fn owned(op: Op<'_>) -> (Vec<u8>, Option<Vec<u8>>) {
    match op {
        Op::Put { key, value } => (key.to_vec(), Some(value.to_vec())),
        Op::Delete { key } => (key.to_vec(), None),
        Op::PutWith { .. } | Op::DeleteRange { .. } => panic!("there is none here"),
    }
}

/// The expected bytes are derived from the format's description, not from the encoder.
#[test]
fn a_batch_has_these_bytes() {
    let golden = [
        "01 04000000",      // version 1, four operations
        "01 05 6170706c65", // put, key of 5 bytes: apple
        "03 726564",        // value of 3 bytes: red
        "00 02 00ff",       // delete, key of 2 bytes
        "01 01 6b 00",      // put, key k, empty value
        "02 02 6162",       // delete a range, from the key ab on,
        "02 6163",          // up to ac
    ]
    .concat()
    .replace(' ', "");
    assert_eq!(hex::encode(sample().as_bytes()), golden);

    let batch = sample();
    let ops: Vec<Op<'_>> = Decoder::new(batch.as_bytes()).unwrap().map(|op| op.unwrap()).collect();
    assert_eq!(ops[0], Op::Put { key: b"apple", value: b"red" });
    assert_eq!(ops[1], Op::Delete { key: b"\x00\xff" });
    assert_eq!(ops[2], Op::Put { key: b"k", value: b"" });
    assert_eq!(ops[3], Op::DeleteRange { from: b"ab", to: b"ac" });
    assert_eq!(ops.len(), 4);
}

/// Every proper prefix of a batch is invalid, and so is a batch with a trailing byte.
#[test]
fn every_truncated_batch_is_rejected() {
    let batch = sample();
    let bytes = batch.as_bytes();
    for cut in 0..bytes.len() {
        assert!(validate(&bytes[..cut]).is_err(), "cut at {cut}");
    }
    let longer = [bytes, &[0]].concat();
    assert!(validate(&longer).unwrap_err().contains("after its last operation"));
}

/// Each malformed batch is rejected with its own message, so no check is masked by another. The
/// decoder ends after the error.
#[test]
fn every_malformed_batch_is_rejected_for_its_own_reason() {
    let cases: [(&str, &str); 10] = [
        ("02 00000000", "version 2"),
        ("01 0000", "ends inside its header"),
        ("01 01000000", "truncated: 1 more operations"),
        ("01 01000000 02 01 61", "inside a key"),
        ("01 01000000 02 01 61 01 61", "is not greater than its start key"),
        ("01 01000000 03 01 61 00", "unsupported kind 3"),
        ("01 01000000 00 808004", "inside a key"),
        ("01 01000000 01 01 61 8180808001", "inside a value"),
        ("01 01000000 00 8100 61", "inside a key"),
        ("01 ffffffff 00 01 61", "truncated: 4294967294 more operations"),
    ];

    for (bytes, reason) in cases {
        let bytes = hex::decode(bytes.replace(' ', "")).unwrap();
        let error = validate(&bytes).unwrap_err();
        assert!(error.contains(reason), "{error}");
        if let Ok(mut decoder) = Decoder::new(&bytes) {
            assert!(decoder.by_ref().any(|op| op.is_err()));
            assert!(decoder.next().is_none());
        }
    }
}

/// An operation that exceeds a limit is left out and the error is recorded. `clear` resets the
/// batch, including the error.
#[test]
fn a_batch_beyond_the_limits_is_refused_as_a_whole() {
    let too_long = vec![0; KEY_SIZE_MAX + 1];
    let mut batch = WriteBatch::new();
    batch.put("a", "1").put(&too_long, "2").put("b", "3");
    assert_eq!(batch.check(), Err("key has 65536 bytes, limit is 65535".to_owned()));
    assert_eq!(batch.len(), 2);
    assert_eq!(validate(batch.as_bytes()), Ok(2));
    batch.clear();
    assert_eq!(batch, WriteBatch::new());
    batch.put(&too_long[1..], "longest key");
    assert_eq!(batch.check(), Ok(()));
    assert_eq!(batch.ops().next().map(|op| op.key().len()), Some(KEY_SIZE_MAX));
}

/// A value of 256 MiB is accepted and one more byte is not. Two such values do not fit into one
/// batch.
#[test]
fn values_and_batches_have_a_largest_size() {
    let value = vec![0; VALUE_SIZE_MAX + 1];
    let mut batch = WriteBatch::new();
    batch.put("a", &value);
    assert_eq!(batch.check(), Err("value has 268435457 bytes, limit is 268435456".to_owned()));
    batch.clear();
    batch.put("a", &value[1..]);
    assert_eq!(batch.check(), Ok(()));
    batch.put("b", &value[1..]);
    assert!(batch.check().unwrap_err().contains("limit of 536870912 bytes"));
    assert_eq!(batch.len(), 1);
}

proptest! {
    /// Operations are decoded in the order in which they were added, and equal batches have equal
    /// bytes.
    #[test]
    fn batches_round_trip(
        ops in prop::collection::vec(
            (prop::collection::vec(any::<u8>(), 0..200),
             prop::option::of(prop::collection::vec(any::<u8>(), 0..300))),
            0..20,
        )
    ) {
        let mut batch = WriteBatch::new();
        for (key, value) in &ops {
            match value {
                Some(value) => batch.put(key, value),
                None => batch.delete(key),
            };
        }

        // The stored form of a few keys differs from the user key.
        let stored = ops.iter().map(|(key, value)| (key.stored().into_owned(), value.clone()));
        prop_assert_eq!(batch.ops().map(owned).collect::<Vec<_>>(), stored.collect::<Vec<_>>());
        let again = WriteBatch::from_bytes(batch.as_bytes()).unwrap();
        prop_assert_eq!(&again, &batch);
        prop_assert_eq!(again.len(), ops.len());
        prop_assert_eq!(again.is_empty(), ops.is_empty());
    }

    /// Arbitrary bytes after a valid header never cause a panic, and an accepted batch is the
    /// canonical encoding of its operations.
    #[test]
    fn hostile_bytes_are_refused_or_canonical(
        count in 0u32..4, body in prop::collection::vec(0u8..4, 0..24)
    ) {
        let mut bytes = vec![1];
        bytes.extend_from_slice(&count.to_le_bytes());
        bytes.extend_from_slice(&body);
        if let Ok(batch) = WriteBatch::from_bytes(&bytes) {
            let mut again = WriteBatch::new();
            for op in batch.ops() {
                again.push(op.kind(), op.key(), op.value());
            }
            prop_assert_eq!(again.as_bytes(), &bytes[..]);
        }
    }
}
