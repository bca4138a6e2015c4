//! Every call of a keyspace handle stays in the handle's keyspace.

use std::fmt::Debug;
use std::ops::{Bound, RangeBounds};
use std::rc::Rc;

use beachdb::vfs::sim::SimVfs;
use beachdb::{
    Db, Durability, HandleKey, Iter, KeyRange, KeyspaceHandle, KeyspaceIter, Readable, Result,
    Transaction, TypedKeyspace, UserKey, Value, WriteBatch, WriteFuture,
};

use super::{after_power_loss, options_on};
use crate::stores::history::DIR;

/// These keys are in ascending order. Some look like the stored keys of other keyspaces.
const KEYS: [&[u8]; 6] = [b"", b"a", b"\xff", b"\xff\xff", b"\xff\xff\x03a", b"\xff\xff\xff"];

type Pairs = Vec<(Vec<u8>, Vec<u8>)>;

/// Returns the default keyspace and three others. Each has all [`KEYS`], with its index as the value.
fn filled_keyspaces() -> Result<Vec<KeyspaceHandle>> {
    let (db, mut keyspaces) = (Db::in_memory()?, Vec::new());
    for (index, name) in ["default", "before", "middle", "after"].into_iter().enumerate() {
        let keyspace = db.open_keyspace(name)?;
        for key in KEYS {
            keyspace.put(key, [index as u8])?;
        }
        keyspaces.push(keyspace);
    }
    Ok(keyspaces)
}

/// Returns the pairs that [`filled_keyspaces`] wrote to a keyspace, if `is_wanted` accepts the key.
fn expected(index: usize, is_wanted: impl Fn(&[u8]) -> bool) -> Pairs {
    let keys = KEYS.into_iter().filter(|key| is_wanted(key));
    keys.map(|key| (key.to_vec(), vec![index as u8])).collect()
}

fn collect(pairs: impl Iterator<Item = Result<(HandleKey, Value)>>) -> Result<Pairs> {
    pairs.map(|pair| pair.map(|(key, value)| (Vec::from(key), Vec::from(value)))).collect()
}

/// Asserts that only the keyspace at `index` has lost keys, and only those that `is_deleted` accepts.
fn assert_deleted(
    keyspaces: &[KeyspaceHandle],
    view: &impl Readable,
    index: usize,
    is_deleted: impl Fn(&[u8]) -> bool,
) -> Result<()> {
    for (other, keyspace) in keyspaces.iter().enumerate() {
        let kept = expected(other, |key| other != index || !is_deleted(key));
        assert_eq!(collect(keyspace.at(view).iter())?, kept, "keyspace {other}");
    }
    Ok(())
}

/// Reads `range` in both directions, and deletes it in a transaction that commits nothing.
fn check_range<R>(keyspaces: &[KeyspaceHandle], index: usize, range: R) -> Result<()>
where
    R: KeyRange<Key: UserKey> + RangeBounds<Vec<u8>> + Clone + Debug,
{
    let keyspace = &keyspaces[index];
    let is_inside = |key: &[u8]| {
        let key = key.to_vec();
        range.contains(&key)
    };
    let mut inside = expected(index, is_inside);
    assert_eq!(collect(keyspace.range(range.clone()))?, inside, "{range:?}");
    inside.reverse();
    assert_eq!(collect(keyspace.range(range.clone()).rev())?, inside, "{range:?}");
    keyspace.db().transaction(|tx| -> Result<()> {
        keyspace.within(tx).delete_range(range.clone());
        assert_deleted(keyspaces, &*tx, index, is_inside)?;
        tx.take_batch();
        Ok(())
    })
}

#[test]
fn no_range_leaves_its_keyspace() -> Result<()> {
    let (keyspaces, keys) = (filled_keyspaces()?, KEYS.map(<[u8]>::to_vec));
    for index in [0, 2] {
        check_range(&keyspaces, index, ..)?;
        for from in &keys {
            check_range(&keyspaces, index, from.clone()..)?;
            check_range(&keyspaces, index, ..from.clone())?;
            check_range(&keyspaces, index, ..=from.clone())?;
            let after = || Bound::Excluded(from.clone());
            check_range(&keyspaces, index, (after(), Bound::Unbounded))?;
            for to in &keys {
                check_range(&keyspaces, index, from.clone()..to.clone())?;
                check_range(&keyspaces, index, from.clone()..=to.clone())?;
                check_range(&keyspaces, index, (after(), Bound::Included(to.clone())))?;
            }
        }
    }
    Ok(())
}

#[test]
fn no_prefix_leaves_its_keyspace() -> Result<()> {
    for index in [0, 2] {
        for prefix in KEYS {
            let keyspaces = filled_keyspaces()?;
            let (keyspace, is_inside) = (&keyspaces[index], |key: &[u8]| key.starts_with(prefix));
            assert_eq!(collect(keyspace.prefix(prefix))?, expected(index, is_inside));
            keyspace.delete_prefix(prefix)?;
            assert_deleted(&keyspaces, keyspace.db(), index, is_inside)?;
        }
    }
    Ok(())
}

/// Each loop must empty its own keyspace, and keep the keys of the same names in all others.
#[test]
fn a_key_from_an_iterator_keeps_its_keyspace() -> Result<()> {
    type DeleteAll = fn(&Db, &KeyspaceHandle) -> Result<()>;
    let loops: [DeleteAll; 5] = [
        |_, keyspace| keyspace.clear().map(drop),
        |_, keyspace| keyspace.iter().try_for_each(|pair| keyspace.delete(pair?.0).map(drop)),
        |db, keyspace| keyspace.iter().try_for_each(|pair| db.delete(pair?.0).map(drop)),
        |db, keyspace| {
            let mut batch = WriteBatch::new();
            for key in keyspace.keys() {
                batch.delete(key?);
            }
            db.write(batch, Durability::Sync).map(drop)
        },
        |db, keyspace| {
            db.transaction(|tx| -> Result<()> {
                for key in keyspace.within(tx).keys() {
                    tx.delete(key?);
                }
                Ok(())
            })
        },
    ];

    for index in [0, 2] {
        for delete_all in loops {
            let keyspaces = filled_keyspaces()?;
            let db = keyspaces[index].db();
            delete_all(db, &keyspaces[index])?;
            assert_deleted(&keyspaces, db, index, |_| true)?;
        }
    }
    Ok(())
}

#[test]
fn the_default_handle_has_the_same_keys_as_the_db() -> Result<()> {
    let keyspaces = filled_keyspaces()?;
    let (default, db) = (&keyspaces[0], keyspaces[0].db());
    assert_eq!(db.iter().keys().collect::<Result<Vec<_>>>()?, KEYS);
    for key in KEYS {
        db.put(key, "from the Db")?;
        assert_eq!(default.get(key)?.expect("a value"), "from the Db");
        db.put(default.key(key), "with a handle's key")?;
        assert_eq!(db.get(key)?.expect("a value"), "with a handle's key");
    }
    assert_eq!(default.last()?.expect("a pair").0, b"\xff\xff\xff");
    assert_eq!(collect(keyspaces[2].iter())?, expected(2, |_| true));
    Ok(())
}

#[test]
fn writes_that_read_first_use_the_keyspace_of_the_handle() -> Result<()> {
    let db = Db::in_memory()?;
    let jobs = db.open_keyspace("jobs")?;
    assert!(jobs.put_if_absent("count", "1")? && !jobs.put_if_absent("count", "2")?);
    assert!(!jobs.compare_and_swap("count", Some("2"), None)?);
    assert!(jobs.compare_and_swap("count", Some("1"), Some("5"))?);
    assert_eq!(jobs.increment("count", 2)?, 7);
    let appended = jobs.append("log:", "dig")?;
    assert_eq!(appended, "log:00000000000000000001");
    assert_eq!(db.get(appended)?.expect("a value"), "dig");
    assert_eq!(db.iter().try_count()?, 0);
    assert_eq!(jobs.pop_first()?.expect("a pair").1, "7");
    assert_eq!(jobs.pop_first()?.expect("a pair").1, "dig");
    assert!(jobs.pop_first()?.is_none());
    Ok(())
}

#[test]
fn buffered_writes_do_no_fsync() -> Result<()> {
    let disk = SimVfs::new();
    let db = options_on(&disk).open(DIR)?;
    let carts = db.open_keyspace("carts")?;
    let totals = db.open_keyspace("totals")?.typed::<u8, u8>();
    carts.put("ada", "durable")?;
    let sync_count = disk.sync_count();
    db.put_buffered("tide", "low")?;
    db.delete_buffered("wind")?;
    carts.put_buffered("bob", "buffered")?;
    carts.delete_buffered("ada")?;
    totals.put_buffered(1, &7)?;
    totals.delete_buffered(2)?;
    assert_eq!(disk.sync_count(), sync_count);

    let surviving = || -> Result<Vec<HandleKey>> {
        after_power_loss(&disk)?.open_keyspace("carts")?.keys().collect()
    };
    assert_eq!(surviving()?, ["ada"]);
    db.sync()?;
    assert_eq!(surviving()?, ["bob"]);
    Ok(())
}

/// This test fails by not compiling.
#[test]
fn handles_can_be_shared_between_threads() {
    fn is_shareable<T: Send + Sync + 'static>() {}
    fn is_cloneable<T: Clone + Send + Sync + 'static>() {}

    is_cloneable::<KeyspaceHandle>();
    // A typed handle holds no key and no value, so their types do not matter.
    is_cloneable::<TypedKeyspace<Rc<u8>, Rc<u8>>>();
    is_cloneable::<HandleKey>();
    is_cloneable::<WriteBatch>();
    is_shareable::<Transaction>();
    is_shareable::<Iter>();
    is_shareable::<KeyspaceIter>();
    is_shareable::<WriteFuture>();
}
