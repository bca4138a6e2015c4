//! A keyspace gets its number at its first write, and its handles find that number later.

use std::collections::{BTreeSet, HashSet};
use std::time::Duration;

use beachdb::vfs::sim::SimVfs;
use beachdb::{Attributes, Db, Durability, Error, Keyspace, KeyspaceHandle, Result, WriteBatch};

use super::{after_power_loss, assert_invalid, block_on, options_on};
use crate::stores::history::DIR;

type FirstWrite = fn(&Db, &KeyspaceHandle) -> Result<()>;

/// Every way in which a keyspace can get its first key.
const FIRST_WRITES: &[FirstWrite] = &[
    |_, carts| carts.put("ada", "1").map(drop),
    |_, carts| carts.increment("ada", 1).map(drop),
    |_, carts| carts.append("ada:", "1").map(drop),
    |_, carts| carts.put_if_absent("ada", "1").map(drop),
    |db, carts| db.put(carts.key("ada"), "1").map(drop),
    |db, carts| db.increment(carts.key("ada"), 1).map(drop),
    |db, carts| db.append(carts.key("ada:"), "1").map(drop),
    |db, carts| db.put_if_absent(carts.key("ada"), "1").map(drop),
    |db, carts| {
        let future = carts.put_async("ada", "1");
        db.sync()?;
        block_on(future).map(drop)
    },
    |db, carts| {
        let mut batch = WriteBatch::new();
        carts.within(&mut batch).put("ada", "1");
        assert_eq!(batch.len(), 1);
        db.write(batch, Durability::Sync).map(drop)
    },
    |db, carts| {
        db.transaction(|tx| {
            let start = tx.mark();
            carts.within(tx).put("bob", "1");
            tx.undo_to(start).put(carts.key("ada"), "1");
            assert_eq!(carts.within(tx).len()?, 1);
            Ok(())
        })
    },
    |db, carts| {
        db.transaction(|tx| tx.append(carts.key("a:"), "1", Attributes::default()).map(drop))
    },
    |db, carts| {
        let failed = db.transaction(|tx| -> Result<()> {
            carts.within(tx).put("bob", "1");
            Err(Error::Closed)
        });
        assert!(failed.is_err());
        carts.put("ada", "1").map(drop)
    },
    |db, carts| {
        let mut ingest = db.ingest_writer()?;
        ingest.put(carts.key("ada"), "1")?;
        ingest.commit().map(drop)
    },
];

#[test]
fn every_first_write_stores_the_name_with_its_key() -> Result<()> {
    for (index, write) in FIRST_WRITES.iter().enumerate() {
        let disk = SimVfs::new();
        let db = options_on(&disk).open(DIR)?;
        let unused = db.open_keyspace("unused")?;
        let carts = db.open_keyspace("carts")?;
        let other_handle = db.open_keyspace("carts")?;
        assert!(carts.is_empty()? && db.snapshot().seqno().0 == 0);

        write(&db, &carts)?;

        assert_eq!((other_handle.len()?, unused.len()?), (1, 0), "write {index}");
        let names = after_power_loss(&disk)?.snapshot().keyspace_names()?;
        assert_eq!(names.values().collect::<Vec<_>>(), ["default", "carts"], "write {index}");
        assert_eq!(after_power_loss(&disk)?.open_keyspace("carts")?.len()?, 1, "write {index}");
        assert_eq!(carts.id().to_string(), "#2");
    }
    Ok(())
}

#[test]
fn a_delete_in_a_batch_reaches_a_keyspace_that_is_created_before_the_commit() -> Result<()> {
    let db = Db::in_memory()?;
    let carts = db.open_keyspace("carts")?;
    let mut batch = WriteBatch::new();
    batch.delete(carts.key("ada"));
    db.open_keyspace("carts")?.put("ada", "a spade")?;

    db.write(batch, Durability::Sync)?;
    assert!(carts.is_empty()?);
    Ok(())
}

#[test]
fn a_handle_of_a_read_only_store_finds_its_keyspace_with_a_refresh() -> Result<()> {
    let disk = SimVfs::new();
    let writer = options_on(&disk).open(DIR)?;
    let reader = options_on(&disk).open_read_only(DIR)?;
    // The first refresh loads everything, and the second only the new part of the WAL.
    for name in ["carts", "orders"] {
        let handle = reader.open_keyspace(name)?;
        let key = handle.key("ada");
        let before = reader.snapshot();
        writer.open_keyspace(name)?.put("ada", name)?;
        reader.refresh()?;

        assert_eq!(reader.get(&key)?.expect("a value"), name);
        assert_eq!((handle.len()?, handle.at(&before).len()?), (1, 0));
    }
    Ok(())
}

#[test]
fn a_copy_that_is_read_follows_its_source_and_one_that_is_written_refuses() -> Result<()> {
    let db = Db::in_memory()?;
    db.open_keyspace("carts")?.put("ada", "a spade")?;
    db.open_keyspace("orders")?.put("1", "two buckets")?;
    let follow = |copy: &Db| -> Result<()> {
        let mut changes = db.changes()?;
        while let Some(change) = changes.wait(Duration::ZERO)? {
            copy.write(change.batch, Durability::Sync)?;
        }
        Ok(())
    };

    let copy = Db::in_memory()?;
    let orders = copy.open_keyspace("orders")?;
    assert!(orders.is_empty()?);
    follow(&copy)?;
    assert_eq!(orders.keys().collect::<Result<Vec<_>>>()?, ["1"]);

    let written = Db::in_memory()?;
    let mut pending = WriteBatch::new();
    written.open_keyspace("orders")?.within(&mut pending).put("2", "a kite");
    assert_invalid(follow(&written), "keyspace conflict");
    Ok(())
}

#[test]
fn threads_that_create_keyspaces_give_each_name_its_own_number() -> Result<()> {
    let db = Db::in_memory()?;
    let write = |thread: usize| -> Result<()> {
        for number in 0..100 {
            let name = format!("room {number}");
            if thread == 0 {
                db.put_buffered(db.keyspace(&name)?.key("0"), &name)?;
            } else {
                db.open_keyspace(&name)?.put_buffered(thread.to_string(), &name)?;
            }
        }
        Ok(())
    };
    std::thread::scope(|scope| {
        for thread in 0..4 {
            scope.spawn(move || write(thread).expect("the writes"));
        }
    });

    assert_eq!(db.keyspaces()?.len(), 100);
    for (name, _) in db.keyspaces()? {
        let values = db.open_keyspace(&name)?.iter().map(|pair| Ok(pair?.1.to_vec()));
        assert_eq!(values.collect::<Result<Vec<_>>>()?, [name.as_bytes(); 4]);
    }
    Ok(())
}

#[test]
fn a_number_opens_only_a_keyspace_without_a_name_and_is_never_assigned_again() -> Result<()> {
    let db = Db::in_memory()?;
    db.put("ada", "plain")?;
    db.open_keyspace("payroll")?.put("ada", "9000")?;
    db.put("#4".parse::<Keyspace>().expect("a number").key("ada"), "lost")?;

    for name in ["#0", "#2", "#3"] {
        assert_invalid(db.open_keyspace(name), "has lost its name");
    }
    assert_eq!(db.open_keyspace("#4")?.get("ada")?.expect("a value"), "lost");

    let new = [db.open_keyspace("carts")?, db.open_keyspace("orders")?];
    assert_eq!(new.map(|handle| handle.id().to_string()), ["#3", "#5"]);
    Ok(())
}

#[test]
#[allow(clippy::mutable_key_type, reason = "only the bytes of a key are compared")]
fn equal_keys_of_two_keyspaces_are_equal() -> Result<()> {
    let db = Db::in_memory()?;
    let users = db.open_keyspace("users")?;
    let banned = db.open_keyspace("banned")?;
    users.put("ada", "")?;
    banned.put("ada", "")?;

    assert!(banned.keys().collect::<Result<BTreeSet<_>>>()?.contains(&users.key("ada")));
    assert!(banned.keys().collect::<Result<HashSet<_>>>()?.contains(&users.key("ada")));
    assert!(users.key("b") > banned.key("a"));
    Ok(())
}
