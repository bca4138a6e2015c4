//! The shared read trait, counts, the last pair, and conversions of values.

use beachdb::{Db, Error, Readable, Result};

use super::{disk_with_table, options_on};
use crate::stores::history::DIR;

/// Asserts through every method of `Readable` that the default keyspace has exactly these keys.
fn assert_keys(view: &impl Readable, keys: &[&str]) -> Result<()> {
    let keys: Vec<Vec<u8>> = keys.iter().map(|key| key.as_bytes().to_vec()).collect();
    assert_eq!(view.prefix("").keys().collect::<Result<Vec<_>>>()?, keys);
    for (index, key) in keys.iter().enumerate() {
        assert!(view.contains_key(key)? && view.get(key)?.is_some());
        assert_eq!(view.range(..key.as_slice()).try_count()?, index);
        assert_eq!(view.prefix(key).try_count()?, 1);
    }
    assert!(!view.contains_key("absent")?);
    Ok(())
}

#[test]
fn one_function_reads_a_store_a_snapshot_and_a_transaction() -> Result<()> {
    let db = Db::in_memory()?;
    db.open_keyspace("carts")?.put("absent", "from the default keyspace")?;
    assert_keys(&db, &[])?;
    db.put("a", "1")?;
    let snapshot = db.snapshot();
    db.put("b", "2")?;
    assert_keys(&db, &["a", "b"])?;
    db.transaction(|tx| {
        tx.delete("a").put("c", "3");
        assert_keys(&snapshot, &["a"])?;
        assert_keys(&*tx, &["b", "c"])
    })
}

#[test]
fn counting_a_corrupt_sstable_is_an_error() -> Result<()> {
    for name in ["default", "carts"] {
        let disk = disk_with_table(name)?;
        let mut paths = disk.dump().into_keys();
        let table = paths.find(|path| path.extension().is_some_and(|it| it == "sst"));
        disk.corrupt(table.expect("an SSTable"), |bytes| {
            let index = bytes.len() / 3;
            bytes[index] ^= 1;
        })?;

        let db = options_on(&disk).open(DIR)?;
        let (keyspace, snapshot) = (db.open_keyspace(name)?, db.snapshot());
        let mut counts = vec![
            keyspace.len(),
            keyspace.iter().count(),
            keyspace.keys().count(),
            keyspace.at(&snapshot).len(),
            keyspace.at(&db).typed::<u32, String>().len(),
            db.transaction(|tx| keyspace.within(tx).len()),
            db.prefix(keyspace.id()).try_count(),
        ];
        if name == "default" {
            counts.extend([db.iter().try_count(), snapshot.iter().try_count()]);
        }

        for count in counts {
            assert!(matches!(count, Err(Error::Corruption(_))), "{name}: {count:?}");
        }
    }
    Ok(())
}

/// Each read starts with an empty cache. A scan of all pairs serves as the comparison.
#[test]
fn the_last_pair_is_found_by_reading_a_few_blocks() -> Result<()> {
    let disk = disk_with_table("default")?;
    let blocks_read = |read: fn(&Db) -> Result<Option<Vec<u8>>>| -> Result<u64> {
        let db = options_on(&disk).open(DIR)?;
        assert_eq!(read(&db)?.expect("a key"), 1999_u32.to_be_bytes());
        Ok(db.stats().reads.blocks_read)
    };
    let scan = blocks_read(|db| Ok(db.iter().keys().collect::<Result<Vec<_>>>()?.pop()))?;
    let seeks = [
        blocks_read(|db| Ok(db.iter().last().transpose()?.map(|pair| pair.0)))?,
        blocks_read(|db| Ok(db.open_keyspace("default")?.last()?.map(|pair| pair.0.to_vec())))?,
        blocks_read(|db| {
            Ok(db.open_keyspace("default")?.keys().last().transpose()?.map(Vec::from))
        })?,
    ];
    assert!(seeks.iter().all(|count| count * 5 < scan), "{seeks:?} of {scan} blocks");
    Ok(())
}

/// The value has attributes, which are stored before its bytes and must not be a part of them.
#[test]
fn a_value_converts_to_and_compares_with_text_and_bytes() -> Result<()> {
    let db = Db::in_memory()?;
    db.put_with("tide", "low", beachdb::Attributes { expires_ms: None, tag: 7 })?;
    let value = db.get("tide")?.expect("a value");
    let (text, bytes) = ("low".to_owned(), b"low".to_vec());
    assert_eq!(value, "low");
    assert_eq!(value, text);
    assert_eq!(value, b"low");
    assert_eq!(value, *b"low");
    assert_eq!(value, bytes);
    assert_eq!(value, bytes.as_slice());
    assert_ne!(value, "lo");
    assert_ne!(value, b"lower");
    assert_eq!(value.to_str(), Ok("low"));
    assert_eq!(String::try_from(value.clone()), Ok(text));
    assert_eq!(Vec::<u8>::from(value), bytes);

    db.put("binary", b"\xff")?;
    let binary = db.get("binary")?.expect("a value");
    assert!(binary.to_str().is_err());
    assert!(String::try_from(binary).is_err());
    Ok(())
}
