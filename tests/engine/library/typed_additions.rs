//! Tests the prefixes, counters and further key and value types of typed keyspaces.

use std::io;
use std::time::Duration;

use beachdb::{Attributes, Db, Error, KeyspaceIter, Result};

fn all<T: beachdb::FromPair<true>>(keys: KeyspaceIter<T, true>) -> Vec<T> {
    keys.map(|key| key.expect("a key")).collect()
}

/// Every string of up to two awkward characters is both a key and a prefix.
#[test]
fn a_string_prefix_selects_the_keys_that_start_with_it() -> Result<()> {
    let db = Db::in_memory()?;
    let files = db.open_keyspace("files")?.typed::<String, ()>();
    let parts = ["", "\0", "a", "\u{10ffff}"];
    let mut names: Vec<String> =
        parts.iter().flat_map(|a| parts.map(|b| format!("{a}{b}"))).collect();
    names.sort();
    names.dedup();
    names.iter().try_for_each(|name| files.put_buffered(name, &()).map(drop))?;
    for prefix in &names {
        let expected: Vec<_> = names.iter().filter(|it| it.starts_with(prefix)).cloned().collect();
        assert_eq!(all(files.prefix(prefix).keys()), expected);
    }
    files.delete_prefix("a")?;
    assert_eq!(files.len()?, names.iter().filter(|it| !it.starts_with('a')).count());

    let blobs = db.open_keyspace("blobs")?.typed::<Vec<u8>, ()>();
    [&[0xfe][..], &[0xff], &[0xff, 0xff]]
        .iter()
        .try_for_each(|key| blobs.put(key, &()).map(drop))?;
    assert_eq!(blobs.prefix(&[0xff][..]).count()?, 2);
    Ok(())
}

#[test]
fn a_bound_can_be_the_first_elements_of_a_tuple() -> Result<()> {
    use std::ops::Bound::{Excluded, Unbounded};
    let jobs = Db::in_memory()?.open_keyspace("jobs")?.typed::<(u64, bool), ()>();
    for key in [(1, false), (2, true), (2, false), (3, true)] {
        jobs.put(key, &())?;
    }
    assert_eq!(all(jobs.prefix_range(..(2,)).keys()), [(1, false)]);
    assert_eq!(all(jobs.prefix_range((2,)..=(2,)).keys()), [(2, false), (2, true)]);
    assert_eq!(all(jobs.prefix_range((Excluded((2,)), Unbounded)).keys()), [(3, true)]);
    assert_eq!(jobs.prefix_range(..).count()?, (&jobs).into_iter().count()?);
    assert_eq!(jobs.pop_last()?, Some(((3, true), ())));
    assert_eq!(jobs.raw().pop_last()?.map(|it| it.0), Some(jobs.key((2, true))));
    Ok(())
}

#[test]
fn an_increment_that_does_not_fit_its_type_changes_nothing() -> Result<()> {
    let db = Db::in_memory()?;
    let stock = db.open_keyspace("stock")?.typed::<String, u8>();
    assert_eq!(stock.increment("spade", 2)?, 2);
    assert!(matches!(stock.increment("spade", 254), Err(Error::Codec(_))));
    db.transaction(|tx| -> Result<()> {
        assert!(stock.within(tx).increment("spade", -3).is_err());
        stock.within(tx).increment("spade", -1).map(drop)
    })?;
    assert!(!stock.put_if_absent("spade", &9)? && stock.put_if_absent("bucket", &9)?);
    assert_eq!(stock.multi_get(["spade", "rake", "bucket"])?, [Some(1), None, Some(9)]);
    Ok(())
}

/// Each kind of handle increments an absent, an expired, an expiring and a permanent counter.
#[test]
fn only_a_new_counter_gets_the_attributes_of_an_increment() -> Result<()> {
    let db = Db::in_memory()?;
    let raw = db.open_keyspace("requests")?;
    let typed = raw.clone().typed::<u8, i64>();
    let hour = db.expiring_in(Duration::from_secs(3600));
    let day = Attributes { tag: 7, ..db.expiring_in(Duration::from_secs(86_400)) };
    let permanent = Attributes::default();

    let key = typed.key(1);
    let bytes: &[u8] = &key;
    let increments: [&dyn Fn() -> Result<i64>; 6] = [
        &|| db.increment_with(&key, 2, day),
        &|| db.transaction(|tx| tx.increment_with(&key, 2, day)),
        &|| raw.increment_with(bytes, 2, day),
        &|| db.transaction(|tx| raw.within(tx).increment_with(bytes, 2, day)),
        &|| typed.increment_with(1, 2, day),
        &|| db.transaction(|tx| typed.within(tx).increment_with(1, 2, day)),
    ];
    for (index, increment) in increments.iter().enumerate() {
        for (before, sum, after) in [
            (None, 2, day),
            (Some(Attributes::expiring(1)), 2, day),
            (Some(hour), 7, hour),
            (Some(permanent), 7, permanent),
        ] {
            match before {
                Some(attributes) => typed.put_with(1, &5, attributes)?,
                None => typed.delete(1)?,
            };
            assert_eq!(increment()?, sum, "handle {index}, {before:?}");
            assert_eq!(typed.attributes(1)?, Some(after), "handle {index}, {before:?}");
        }
    }
    Ok(())
}

#[test]
fn a_typed_handle_reads_attributes_at_a_snapshot_and_in_a_transaction() -> Result<()> {
    let db = Db::in_memory()?;
    let requests = db.open_keyspace("requests")?.typed::<String, u8>();
    let hour = db.expiring_in(Duration::from_secs(3600));
    let snapshot = db.snapshot();

    db.transaction(|tx| -> Result<()> {
        let mut requests = requests.within(tx);
        requests.increment_with("ada", 1, hour)?;
        assert_eq!(requests.attributes("ada")?, Some(hour));
        assert!(matches!(requests.increment_with("bob", 256, hour), Err(Error::Codec(_))));
        Ok(())
    })?;

    assert_eq!(requests.attributes("ada")?, Some(hour));
    assert_eq!(requests.attributes("bob")?, None);
    assert_eq!(requests.at(&snapshot).attributes("ada")?, None);
    Ok(())
}

#[test]
fn tuples_arrays_and_string_slices_can_be_values() -> Result<()> {
    let raw = Db::in_memory()?.open_keyspace("values")?;
    let tuples = raw.clone().typed::<u8, (String, i64)>();
    let arrays = raw.clone().typed::<u8, [u8; 2]>();
    tuples.put(1, &("tide".to_owned(), -5))?;
    arrays.put(2, b"ok")?;
    raw.typed::<u8, String>().put_str(3, "no")?;
    assert_eq!(tuples.get(1)?, Some(("tide".to_owned(), -5)));
    assert_eq!(arrays.multi_get([2, 3])?, [Some(*b"ok"), Some(*b"no")]);
    assert!(matches!(arrays.get(1), Err(Error::Codec(_))));
    assert!(matches!(tuples.get(2), Err(Error::Codec(_))));
    Ok(())
}

#[test]
fn a_key_shows_its_keyspace_and_an_error_converts_to_an_io_error() -> io::Result<()> {
    let carts = Db::in_memory()?.open_keyspace("carts")?;
    carts.put("ada", "")?;
    for pair in &carts {
        let key = pair?.0;
        assert_eq!((key.to_str(), &*format!("{key:?}")), (Ok("ada"), "b\"ada\" in #2"));
    }
    let error = io::Error::from(carts.put([0; 70_000], "").expect_err("a long key"));
    assert_eq!(error.kind(), io::ErrorKind::InvalidInput);
    assert!(matches!(error.downcast(), Ok(Error::InvalidArgument(_))));
    Ok(())
}
