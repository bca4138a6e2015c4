//! Tests keyspaces, which have separate keys but share batches, snapshots and transactions.

use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use beachdb::runtime::inline::InlineRuntime;
use beachdb::vfs::sim::SimVfs;
use beachdb::{Db, Durability, Error, Keyspace, Options, Result, StoredKey, Value, WriteBatch};

use crate::stores::history::{DIR, tiny};

fn simulated() -> (Options, Db) {
    let options = tiny(SimVfs::new(), &InlineRuntime::new(1));
    let db = options.clone().open(Path::new(DIR)).expect("a store");
    (options, db)
}

fn texts(pairs: impl Iterator<Item = Result<(Vec<u8>, Value)>>) -> String {
    let text = |(key, value): (Vec<u8>, Value)| {
        format!("{}={} ", key.escape_ascii(), value.escape_ascii())
    };
    pairs.map(|pair| text(pair.expect("a pair"))).collect()
}

/// Three keyspaces hold the same keys. Each get, scan, prefix and open-ended range stays within its
/// own keyspace. Checked in the memtable, after a flush, after a compaction and after reopening.
#[test]
fn the_same_key_is_independent_in_each_keyspace() -> Result<()> {
    let (options, mut db) = simulated();
    let (users, orders) = (db.keyspace("users")?, db.keyspace("orders")?);

    let mut batch = WriteBatch::new();
    for key in ["", "a", "ab", "b"] {
        batch.put(key, "plain").put(users.key(key), "user").put(orders.key(key), "order");
    }
    batch.delete("b").delete(users.key("a")).delete_range(orders.key("a")..);
    db.write(batch, Durability::Sync)?;

    for round in 0..4 {
        assert_eq!(texts(db.iter()), "=plain a=plain ab=plain ", "round {round}");
        assert_eq!(texts(db.iter().rev()), "ab=plain a=plain =plain ");
        assert_eq!(texts(db.prefix(users)), "=user ab=user b=user ");
        assert_eq!(texts(db.prefix(users).rev()), "b=user ab=user =user ");
        assert_eq!(texts(db.range(users.key("a")..)), "ab=user b=user ");
        assert_eq!(texts(db.range(..users.key("b"))), "=user ab=user ");
        assert_eq!(texts(db.prefix(orders)), "=order ");
        assert_eq!(db.get(users.key("b"))?.as_deref(), Some(&b"user"[..]));
        assert_eq!((db.get("b")?, db.get(orders.key("a"))?), (None, None));
        assert_eq!(db.get(orders)?.as_deref(), Some(&b"order"[..]), "its empty key");

        match round {
            0 => db.flush()?,
            1 => db.compact::<&str, _>(..)?,
            2 => {
                db.close()?;
                db = options.clone().open(Path::new(DIR))?;
                assert_eq!(db.keyspace("users")?, users);
            }
            _ => {}
        }
    }
    Ok(())
}

/// A batch across keyspaces becomes visible atomically, a snapshot covers all of them, and a
/// transaction moves a pair from one to another.
#[test]
fn keyspaces_are_written_and_read_together() -> Result<()> {
    let (_, db) = simulated();
    let (open, done) = (db.keyspace("open")?, db.keyspace("done")?);
    db.put(open.key("1"), "buy sand")?;
    let before = db.snapshot();
    db.transact(move |tx| -> Result<()> {
        let task = tx.get(open.key("1"))?.expect("it is open");
        tx.delete(open.key("1")).put(done.key("1"), task);
        assert_eq!((tx.prefix(open).count(), tx.prefix(done).count()), (0, 1));
        Ok(())
    })?;
    assert_eq!((db.prefix(open).count(), db.prefix(done).count()), (0, 1));
    assert_eq!((before.prefix(open).count(), before.prefix(done).count()), (1, 0));
    assert_eq!(before.keyspaces()?, [("open".to_owned(), open)]);
    assert_eq!(db.keyspaces()?, [("done".to_owned(), done)]);
    Ok(())
}

/// One operation empties a keyspace, which is then no longer listed. An existing `Keyspace` handle
/// still refers to the same keyspace as a new lookup by name.
#[test]
fn a_keyspace_is_listed_as_long_as_it_has_a_key() -> Result<()> {
    let (_, db) = simulated();
    let users = db.keyspace("users")?;
    assert_eq!(db.keyspaces()?, []);
    let mut batch = WriteBatch::new();
    for n in 0..1000u32 {
        batch.put(users.key(n.to_be_bytes()), "1");
    }
    db.write(batch, Durability::Sync)?;
    db.put("plain", "stays")?;
    let before = db.stats().last_seqno;
    db.delete_prefix(users)?;
    assert_eq!(db.stats().last_seqno, before.plus(1), "one operation");
    assert_eq!(db.keyspaces()?, [("default".to_owned(), Keyspace::DEFAULT)]);
    assert_eq!(texts(db.iter()), "plain=stays ");
    db.put(users.key("ada"), "again")?;
    assert_eq!(texts(db.prefix(db.keyspace("users")?)), "ada=again ");
    Ok(())
}

/// Tries valid and invalid names. A read-only handle finds nothing in a keyspace that does not
/// exist, and does not create it.
#[test]
fn keyspace_names_are_validated_and_persisted() -> Result<()> {
    let (options, db) = simulated();
    let users = db.keyspace("ü s/ers")?;
    db.put(users.key("ada"), "1")?;
    assert_eq!(db.keyspace("default")?, Keyspace::DEFAULT);
    for bad in ["", "a\nb", &"k".repeat(256), "#", "#x", "#1", &users.to_string(), "#99999999999"] {
        let refused = db.keyspace(bad);
        assert!(matches!(refused, Err(Error::InvalidArgument(_))), "{bad:?}: {refused:?}");
    }
    let reader = options.open_read_only(DIR)?;
    assert_eq!(reader.prefix(reader.keyspace("ü s/ers")?).count(), 1);
    assert_eq!(reader.prefix(reader.keyspace("nobody")?).count(), 0);
    assert_eq!(db.stats().last_seqno.0, 2, "a name and a pair");
    Ok(())
}

/// Threads that request new names concurrently get one number for each name, and no number twice.
#[test]
fn a_name_gets_one_number() -> Result<()> {
    let dir = tempfile::tempdir().expect("a directory");
    let db = Arc::new(Db::open(dir.path())?);
    let names = |db: &Db| -> Result<Vec<Keyspace>> {
        (0..200).map(|n| db.keyspace(&format!("space {n}"))).collect()
    };
    let found: Vec<_> = std::thread::scope(|scope| {
        let threads: Vec<_> = (0..4).map(|_| scope.spawn(|| names(&db))).collect();
        threads.into_iter().map(|thread| thread.join().expect("no panic")).collect::<Result<_>>()
    })?;
    let mut numbers = found[0].clone();
    assert!(found.iter().all(|it| *it == numbers));
    numbers.sort_unstable();
    numbers.dedup();
    assert_eq!(numbers.len(), 200);
    Ok(())
}

/// The existing names lie in SSTables, so reading them all would show in the count of blocks.
#[test]
fn a_new_name_does_not_read_the_existing_names() -> Result<()> {
    let (_, db) = simulated();
    db.write(names_as_pairs(2..4002), Durability::Buffered)?;
    db.keyspace("first")?;
    db.flush()?;
    db.wait_for_compactions()?;
    let block_count = || {
        let reads = db.stats().reads;
        reads.cache_hits + reads.blocks_read
    };

    let at_start = block_count();
    db.keyspace("second")?;
    let for_new_name = block_count() - at_start;
    db.snapshot().keyspace_names()?;
    let for_all_names = block_count() - at_start - for_new_name;

    assert!(for_new_name <= 4, "{for_new_name} blocks");
    assert!(for_all_names >= 16, "{for_all_names} blocks");
    Ok(())
}

/// Creating a keyspace takes about as long with 32,000 existing keyspaces as with 100.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
#[allow(clippy::disallowed_methods, reason = "it measures")]
fn a_new_name_costs_the_same_however_many_there_are() -> Result<()> {
    let time = |names: u32| -> Result<_> {
        let (_, db) = simulated();
        db.write(names_as_pairs(2..names + 2), Durability::Buffered)?;
        db.keyspace("first")?;
        // The machine may be busy, so the fastest of many rounds counts.
        let rounds = (0..20).map(|round| {
            let start = Instant::now();
            (0..10).try_for_each(|n| db.keyspace(&format!("new {round} {n}")).map(drop))?;
            Ok(start.elapsed())
        });
        rounds.collect::<Result<Vec<_>>>().map(|times| times.into_iter().min())
    };
    let (few, many) = (time(100)?, time(32_000)?);
    assert!(many < few.map(|few| 4 * few), "{few:?} beside few names, {many:?} beside many");
    Ok(())
}

/// Returns a batch that registers keyspaces with these numbers, as another server of a cluster
/// would.
fn names_as_pairs(numbers: std::ops::Range<u32>) -> WriteBatch {
    let mut batch = WriteBatch::new();
    for number in numbers {
        let key = format!("keyspace from elsewhere {number}");
        let key = [b"\xff\xff\x01", key.as_bytes()].concat();
        batch.put(StoredKey::from_stored(key), number.to_string());
    }
    batch
}

/// No keyspace number is assigned twice: not after a failed transaction, not after reopening, and
/// not after another server of a cluster has assigned numbers and all names were read.
#[test]
fn a_number_belongs_to_one_name() -> Result<()> {
    let (options, mut db) = simulated();
    let mut numbers = vec![db.keyspace("a")?, db.keyspace("b")?];

    let refused = db.transact(|tx| -> Result<()> {
        let made = tx.keyspace("c")?;
        tx.put(made.key("1"), "1");
        Err(Error::ReadOnly)
    });
    assert!(refused.is_err());

    numbers.push(db.keyspace("d")?);
    numbers.push(db.transact(|tx| {
        let (e, f) = (tx.keyspace("e")?, tx.keyspace("f")?);
        assert!(e != f && tx.keyspace("e")? == e);
        tx.put(f.key("1"), "1");
        Ok::<_, Error>(e)
    })?);
    numbers.push(db.keyspace("f")?);

    db.write(names_as_pairs(20..30), Durability::Sync)?;
    assert_eq!(db.snapshot().keyspace_names()?.len(), 1 + 5 + 10);
    numbers.push(db.keyspace("g")?);

    db.close()?;
    db = options.open(Path::new(DIR))?;
    numbers.push(db.keyspace("h")?);

    let names = db.snapshot().keyspace_names()?;
    assert_eq!(names.len(), 1 + 7 + 10, "{names:?}");
    for (name, number) in ["a", "b", "d", "e", "f", "g", "h"].into_iter().zip(numbers) {
        assert_eq!(names[&number], name);
    }
    Ok(())
}

/// Keys outside all keyspaces can only come from a foreign program, and must not block anything. An
/// ingest rejects keys that are reserved for the store's internal use.
#[test]
fn keys_outside_all_keyspaces_block_nothing() -> Result<()> {
    let (_, db) = simulated();
    let users = db.keyspace("users")?;
    db.put(users.key("ada"), "1")?;
    for strange in [&b"\xff\xff"[..], b"\xff\xff\x00a", b"\xff\xff\x80", b"\xff\xff\x80\0\0\x05k"] {
        db.put(StoredKey::from_stored(strange), "")?;
    }
    let found = db.keyspaces()?.into_iter().map(|(name, _)| name);
    assert_eq!(found.collect::<Vec<_>>(), ["default", "users"]);
    let mut writer = db.ingest_writer()?;
    for own in [&b"\xff\xff\x01time"[..], b"\xff\xff\x01keyspace users", b"\xff\xff\x80"] {
        let refused = writer.put(StoredKey::from_stored(own), "1");
        assert!(matches!(refused, Err(Error::InvalidArgument(_))), "{own:?}: {refused:?}");
    }
    Ok(())
}
