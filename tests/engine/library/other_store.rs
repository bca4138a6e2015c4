//! Every call rejects the keys of a handle that belongs to another store.

use std::ops::Bound;

use beachdb::{
    Attributes, Db, Durability, KeyspaceHandle, Readable, Result, Transaction, WriteBatch,
};

use super::{assert_invalid, block_on};

#[track_caller]
fn assert_rejected<T>(result: Result<T>) {
    assert_invalid(result, "belongs to another store");
}

/// Calls `check` with a store and with a handle of another store, and asserts that neither store
/// changes. The handle's number is also in use in the first store, and both keyspaces have `ada`.
fn with_foreign_handle(check: impl FnOnce(&Db, &KeyspaceHandle) -> Result<()>) -> Result<()> {
    let (db, other) = (Db::in_memory()?, Db::in_memory()?);
    let (payments, carts) = (db.open_keyspace("payments")?, other.open_keyspace("carts")?);
    assert_eq!(payments.id(), carts.id());
    payments.put("ada", "7")?;
    carts.put("ada", "1")?;
    let seqnos = || (db.stats().last_seqno, other.stats().last_seqno);
    let before = seqnos();
    check(&db, &carts)?;
    assert_eq!(seqnos(), before);
    assert_eq!(payments.get("ada")?.expect("a value"), "7");
    payments.put("ada", "8").map(drop)
}

fn assert_reads_are_rejected(view: &impl Readable, carts: &KeyspaceHandle) {
    let key = || carts.key("ada");
    assert_rejected(view.get(key()));
    assert_rejected(view.contains_key(key()));
    assert_rejected(view.range(key()..).try_count());
    assert_rejected(view.range(..=key()).next_back().transpose());
    assert_rejected(view.prefix(key()).try_count());
    assert_rejected(view.prefix("").seek(key()));

    let carts = carts.at(view);
    assert_rejected(carts.get("ada"));
    assert_rejected(carts.contains_key("ada"));
    assert_rejected(carts.first());
    assert_rejected(carts.last());
    assert_rejected(carts.len());
    assert_rejected(carts.is_empty());
    assert_rejected(carts.keys().count());
    assert_rejected(carts.range(.."b").count());
    assert_rejected(carts.prefix("a").count());
    assert_rejected(carts.iter().seek("ada"));
    let typed = carts.typed::<u8, u8>();
    assert_rejected(typed.get(1));
    assert_rejected(typed.first());
}

#[test]
fn a_store_rejects_a_foreign_key() -> Result<()> {
    with_foreign_handle(|db, carts| {
        let key = || carts.key("ada");
        assert_reads_are_rejected(db, carts);
        assert_rejected(db.get(key()));
        assert_rejected(db.get_with(key(), <[u8]>::len));
        assert_rejected(db.get_traced(key()).1);
        assert_rejected(db.get_in_memory(key()));
        assert_rejected(db.multi_get([key()]));
        assert_rejected(db.range(key()..).try_count());
        assert_rejected(db.prefix(key()).try_count());
        assert_rejected(db.approximate_size(key()..));
        let mut cursor = db.cursor_within(key()..);
        assert_rejected(cursor.first());
        assert_rejected(cursor.last());
        assert_rejected(cursor.seek("b"));
        assert_rejected(cursor.seek_back("b"));

        assert_rejected(db.put(key(), "1"));
        assert_rejected(db.put_with(key(), "1", Attributes::default()));
        assert_rejected(db.put_buffered(key(), "1"));
        assert_rejected(block_on(db.put_async(key(), "1")));
        assert_rejected(db.delete(key()));
        assert_rejected(db.delete_buffered(key()));
        assert_rejected(db.delete_range(key()..));
        assert_rejected(db.delete_prefix(key()));
        assert_rejected(db.compare_and_swap(key(), None::<&str>, None));
        assert_rejected(db.compare_and_swap(key(), Some("7"), None));
        assert_rejected(db.put_if_absent(key(), "1"));
        assert_rejected(db.increment(key(), 1));
        assert_rejected(db.append(key(), "1"));
        assert_rejected(db.compact(key()..));

        let mut ingest = db.ingest_writer()?;
        assert_rejected(ingest.put(key(), "1"));
        assert_rejected(ingest.put_with(key(), "1", Attributes::default()));
        assert_rejected(ingest.delete(key()));
        Ok(())
    })
}

#[test]
fn a_snapshot_rejects_a_foreign_key() -> Result<()> {
    with_foreign_handle(|db, carts| {
        let (snapshot, key) = (db.snapshot(), || carts.key("ada"));
        assert_reads_are_rejected(&snapshot, carts);
        assert_rejected(snapshot.get(key()));
        assert_rejected(snapshot.get_with(key(), <[u8]>::len));
        assert_rejected(snapshot.get_in_memory(key()));
        assert_rejected(snapshot.multi_get([key()]));
        assert_rejected(snapshot.range(key()..).try_count());
        assert_rejected(snapshot.prefix(key()).try_count());
        assert_rejected(snapshot.cursor_within(key()..).first());
        Ok(())
    })
}

#[test]
fn a_transaction_does_not_read_a_foreign_key() -> Result<()> {
    with_foreign_handle(|db, carts| {
        let key = || carts.key("ada");
        db.transaction(|tx| -> Result<()> {
            assert_reads_are_rejected(&*tx, carts);
            assert_rejected(tx.get(key()));
            assert_rejected(tx.get_in_memory(key()));
            assert_rejected(tx.range(key()..).try_count());
            assert_rejected(tx.prefix(key()).try_count());
            assert_rejected(tx.increment(key(), 1));
            assert_rejected(tx.append(key(), "1", Attributes::default()));
            assert_rejected(carts.within(tx).increment("ada", 1));
            assert_rejected(carts.within(tx).append("ada", "1"));
            assert_rejected(carts.within(tx).pop_first());
            Ok(())
        })
    })
}

/// Every way to add a write with a handle's key to `W`, which is a batch or a transaction.
type Writes<W> = [fn(&mut W, &KeyspaceHandle); 13];

/// This is a macro because batches and transactions have these methods without a common trait.
macro_rules! writes {
    () => {
        [
            |to, carts| _ = to.put(carts.key("ada"), "1"),
            |to, carts| _ = to.put_with(carts.key("ada"), "1", Attributes::default()),
            |to, carts| _ = to.delete(carts.key("ada")),
            |to, carts| _ = to.delete_range(carts.key("ada")..),
            |to, carts| _ = to.delete_range(..=carts.key("ada")),
            |to, carts| _ = to.delete_prefix(carts.key("a")),
            |to, carts| _ = carts.within(to).put("ada", "1"),
            |to, carts| _ = carts.within(to).put_with("ada", "1", Attributes::default()),
            |to, carts| _ = carts.within(to).delete("ada"),
            |to, carts| _ = carts.within(to).delete_range("a".."b"),
            |to, carts| _ = carts.within(to).delete_prefix("a"),
            |to, carts| _ = carts.within(to).clear(),
            |to, carts| _ = carts.within(to).typed::<u8, u8>().delete(1),
        ]
    };
}

#[test]
fn a_batch_with_a_foreign_key_is_rejected_as_a_whole() -> Result<()> {
    with_foreign_handle(|db, carts| {
        let writes: Writes<WriteBatch> = writes!();
        for write in writes {
            let mut batch = WriteBatch::new();
            write(&mut batch, carts);
            batch.put("valid", "1");
            assert_rejected(db.write(batch.clone(), Durability::Sync));
            assert_rejected(block_on(db.write_async(batch, Durability::Sync)));
        }
        Ok(())
    })
}

#[test]
fn a_transaction_that_writes_a_foreign_key_is_rejected_as_a_whole() -> Result<()> {
    with_foreign_handle(|db, carts| {
        let writes: Writes<Transaction> = writes!();
        for write in writes {
            let carts = carts.clone();
            let work = move |tx: &mut Transaction| -> Result<()> {
                write(tx, &carts);
                tx.put("valid", "1");
                Ok(())
            };
            assert_rejected(db.transaction(work.clone()));
            assert_rejected(db.transact(work));
        }
        Ok(())
    })
}

#[test]
fn a_range_or_a_batch_with_keys_of_two_stores_is_rejected_by_both() -> Result<()> {
    with_foreign_handle(|db, carts| {
        let payments = db.open_keyspace("payments")?;
        let range = || (Bound::Included(payments.key("a")), Bound::Excluded(carts.key("b")));
        let mut batch = WriteBatch::new();
        batch.delete(payments.key("ada")).delete(carts.key("ada"));
        for store in [db, carts.db()] {
            assert_rejected(store.range(range()).try_count());
            assert_rejected(store.delete_range(range()));
            assert_rejected(store.write(batch.clone(), Durability::Sync));
        }
        Ok(())
    })
}

#[test]
fn a_cleared_batch_can_be_used_with_another_store() -> Result<()> {
    let (db, other) = (Db::in_memory()?, Db::in_memory()?);
    let (payments, carts) = (db.open_keyspace("payments")?, other.open_keyspace("carts")?);
    let mut batch = WriteBatch::new();
    batch.put(carts.key("ada"), "1");
    batch.clear();
    batch.put(payments.key("ada"), "7");
    db.write(batch, Durability::Sync)?;
    assert!(payments.contains_key("ada")?);
    Ok(())
}
