//! Keyspaces with typed keys and values.

use std::fmt::Debug;

use beachdb::{CodecError, Db, Durability, Error, KeyspaceIter, Result, TypedValue, WriteBatch};

use super::block_on;

fn values<K: beachdb::TypedKey>(pairs: KeyspaceIter<(K, usize)>) -> Result<Vec<usize>> {
    pairs.map(|pair| pair.map(|(_, value)| value)).collect()
}

#[track_caller]
fn assert_codec_error<T: Debug>(result: Result<T>, reason: &str) {
    assert!(matches!(&result, Err(Error::Codec(why)) if why.contains(reason)), "{result:?}");
}

/// The keys are listed in ascending order, and each value is the index of its key.
#[test]
fn ranges_and_prefixes_select_whole_tuple_elements() -> Result<()> {
    let keys: [(&str, i64, u8); 8] = [
        ("tid", 0, 0),
        ("tide", i64::MIN, 0),
        ("tide", -5, 0),
        ("tide", -5, 255),
        ("tide", 255, 0),
        ("tide", i64::MAX, 255),
        ("tide\0", -5, 0),
        ("tide2", -5, 0),
    ];
    let readings = Db::in_memory()?.open_keyspace("readings")?.typed::<(String, i64, u8), usize>();
    for (index, key) in keys.into_iter().enumerate().rev() {
        readings.put(key, &index)?;
    }
    assert_eq!(values(readings.iter())?, [0, 1, 2, 3, 4, 5, 6, 7]);
    assert_eq!(values(readings.range(keys[2]..keys[4]))?, [2, 3]);
    assert_eq!(values(readings.range(keys[2]..=keys[4]))?, [2, 3, 4]);
    assert_eq!(values(readings.range(..keys[1]))?, [0]);
    assert_eq!(values(readings.range(keys[6]..))?, [6, 7]);
    assert_eq!(values(readings.prefix(("tide",)))?, [1, 2, 3, 4, 5]);
    assert_eq!(values(readings.prefix(("tide", -5_i64)))?, [2, 3]);
    assert_eq!(values(readings.prefix(("tide", 255_i64)))?, [4]);
    assert_eq!(readings.prefix(("ti",)).count()?, 0);
    assert_eq!(readings.last()?, Some((("tide2".to_owned(), -5, 0), 7)));

    readings.delete_prefix(("tide",))?;
    assert_eq!(values(readings.iter())?, [0, 6, 7]);
    readings.delete_range(..=keys[6])?;
    assert_eq!(values(readings.iter())?, [7]);
    Ok(())
}

#[test]
fn a_typed_keyspace_works_with_batches_snapshots_and_transactions() -> Result<()> {
    let db = Db::in_memory()?;
    let jobs = db.open_keyspace("jobs")?.typed::<i32, usize>();
    let mut batch = WriteBatch::new();
    jobs.within(&mut batch).put(10, &1)?.put(-10, &2)?.put(0, &3)?.delete(0);
    db.write(batch, Durability::Sync)?;
    let snapshot = db.snapshot();
    db.transaction(|tx| -> Result<()> {
        let mut jobs = jobs.within(tx);
        assert_eq!(jobs.pop_first()?, Some((-10, 2)));
        jobs.put(20, &4)?;
        assert_eq!(values(jobs.iter())?, [1, 4]);
        Ok(())
    })?;
    assert!(!jobs.compare_and_swap(10, Some(&2), None)?);
    assert!(jobs.compare_and_swap(10, Some(&1), None)?);
    assert!(jobs.compare_and_swap(30, None, Some(&5))?);
    assert_eq!(values(jobs.iter())?, [4, 5]);
    assert_eq!(values(jobs.at(&snapshot).iter())?, [2, 1]);
    Ok(())
}

#[test]
fn built_in_values_are_stored_as_specified() -> Result<()> {
    fn check<V: TypedValue + PartialEq + Debug>(db: &Db, value: V, stored: &[u8]) -> Result<()> {
        let values = db.open_keyspace("values")?.typed::<u8, V>();
        values.put(1, &value)?;
        assert_eq!(db.get(values.key(1))?.expect("a value"), stored);
        assert_eq!(values.get(1)?, Some(value));
        Ok(())
    }
    let db = Db::in_memory()?;
    check(&db, u128::MAX, b"340282366920938463463374607431768211455")?;
    check(&db, 0.1_f32, b"0.1")?;
    check(&db, 1e21_f64, b"1000000000000000000000")?;
    check(&db, f64::NEG_INFINITY, b"-inf")?;
    check(&db, true, b"true")?;
    check(&db, "a\0\u{e9}".to_owned(), b"a\0\xc3\xa9")?;
    check(&db, vec![0_u8, 0xff], b"\0\xff")?;
    check(&db, (), b"")?;
    check(&db, -17_i64, b"-17")?;

    let counts = db.open_keyspace("values")?.typed::<u8, i64>();
    db.increment(counts.key(1), 20)?;
    assert_eq!(counts.get(1)?, Some(3));
    Ok(())
}

#[test]
fn a_pair_of_another_type_is_an_error_and_stays_in_the_store() -> Result<()> {
    let raw = Db::in_memory()?.open_keyspace("mixed")?;
    let (wide, narrow) = (raw.clone().typed::<i32, String>(), raw.typed::<u8, u8>());
    for (key, value) in [(-1, "1"), (1, "text"), (2, "2"), (256, "3")] {
        let value = value.to_owned();
        wide.put(key, &value)?;
    }
    assert_codec_error(narrow.get(1), "cannot decode the value");
    assert_codec_error(narrow.compare_and_swap(1, None, Some(&1)), "cannot decode the value");
    assert_codec_error(narrow.first(), "cannot decode the key");
    assert_codec_error(narrow.last(), "cannot decode the key");
    let pairs: Vec<_> = narrow.iter().map(Result::ok).collect();
    assert_eq!(pairs, [None, None, Some((2, 2)), None]);
    let keys: Vec<_> = narrow.keys().map(Result::ok).collect();
    assert_eq!(keys, [None, Some(1), Some(2), None]);

    assert_codec_error(narrow.pop_first(), "cannot decode the key");
    assert_eq!(wide.pop_first()?, Some((-1, "1".to_owned())));
    // The pair stays even if the transaction ignores the error and commits.
    narrow.raw().db().transaction(|tx| -> Result<()> {
        assert_codec_error(narrow.within(tx).pop_first(), "cannot decode the value");
        Ok(())
    })?;
    assert_eq!(wide.pop_first()?, Some((1, "text".to_owned())));
    Ok(())
}

#[test]
fn a_value_that_cannot_be_encoded_is_not_written() -> Result<()> {
    struct Unencodable;

    impl TypedValue for Unencodable {
        fn encode(&self) -> Result<Vec<u8>, CodecError> {
            Err("no encoding".into())
        }

        fn decode(_: &[u8]) -> Result<Unencodable, CodecError> {
            Ok(Unencodable)
        }
    }

    let keyspace = Db::in_memory()?.open_keyspace("values")?.typed::<u8, Unencodable>();
    let mut batch = WriteBatch::new();
    assert_codec_error(keyspace.put(1, &Unencodable), "no encoding");
    assert_codec_error(block_on(keyspace.put_async(1, &Unencodable)), "no encoding");
    assert_codec_error(keyspace.within(&mut batch).put(1, &Unencodable).map(drop), "no encoding");
    assert!(keyspace.is_empty()? && batch.is_empty());
    Ok(())
}
