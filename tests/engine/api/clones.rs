//! Cloning and closing `Db` handles, as programs with threads or async tasks do.
#![allow(clippy::disallowed_methods, reason = "each thread owns a clone, and outlives no test")]

use std::sync::mpsc;
use std::time::Duration;

use beachdb::{Db, Durability, Error, Options, Result, WriteBatch};

/// Dropping a clone does not close the store. Closing a clone does: the other clones can then only
/// read, and they keep the directory locked.
#[test]
fn closing_one_clone_closes_the_store() -> Result<()> {
    let dir = tempfile::tempdir().expect("a directory");
    let db = Db::open(dir.path())?;
    drop(db.clone());
    let (other, next) = (db.clone(), db.put("tide", "low").and_then(|_| db.next_write())?);
    db.close()?;
    assert!(next.wait(Duration::ZERO));
    let refused = [
        other.put("tide", "high").err(),
        other.increment("n", 1).err(),
        other.submit(Durability::Sync, |_| Ok::<_, Error>(()), |_| panic!("it was refused")).err(),
        other.ingest_writer().err(),
        other.next_write().err(),
        other.sync().err(),
        other.compact_all().err(),
    ];
    assert!(refused.iter().all(|it| matches!(it, Some(Error::Closed))), "{refused:?}");
    assert_eq!(other.get("tide")?.as_deref(), Some(&b"low"[..]));
    let locked = Db::open(dir.path()).expect_err("it is held").to_string();
    assert!(locked.ends_with("still held by a clone of its Db"), "{locked}");
    other.close()?;
    assert!(Db::open(dir.path())?.recovery().clean);
    Ok(())
}

/// No writer hangs, and the reopened store has exactly the acknowledged writes.
#[test]
fn a_store_is_closed_while_its_clones_write() -> Result<()> {
    let write = |db: &Db, kind: usize, key: String| match kind {
        0 => db.put(key, [0; 500]).map(drop),
        1 => db.write(WriteBatch::new().put(key, [0; 500]).clone(), Durability::Buffered).map(drop),
        2 => {
            let (sender, receiver) = mpsc::channel();
            let work = move |tx: &mut beachdb::Transaction| {
                tx.put(&key, "v");
                Ok(())
            };
            db.submit(Durability::Sync, work, move |end| drop(sender.send(end)))?;
            receiver.recv().expect("an answer")
        }
        _ => db.flush().and_then(|()| {
            let mut writer = db.ingest_writer()?;
            writer.put(key, "v")?;
            writer.commit().map(drop)
        }),
    };

    for round in 0..10 {
        let dir = tempfile::tempdir().expect("a directory");
        let db = Options::new().memtable_size(32 << 10).open(dir.path())?;
        let writers = [0, 1, 2, 3].map(|kind| {
            let db = db.clone();
            std::thread::spawn(move || {
                let end = |n| write(&db, kind, format!("{kind} {n}")).err().map(|error| (n, error));
                (0_usize..).find_map(end).expect("an end")
            })
        });

        for _ in 0..=round {
            db.next_write()?.wait(Duration::from_secs(60));
        }
        db.close()?;
        let ends = writers.map(|it| it.join().expect("a writer"));

        let db = Db::open(dir.path())?;
        for (kind, (count, error)) in ends.into_iter().enumerate() {
            assert!(matches!(error, Error::Closed), "{kind}: {error}");
            assert_eq!(db.prefix(format!("{kind} ")).count(), count, "{kind}");
        }
    }
    Ok(())
}

/// The transaction may even hold the last clone. The store's own worker thread then closes the
/// store.
#[test]
fn a_submitted_transaction_may_hold_a_clone() -> Result<()> {
    let dir = tempfile::tempdir().expect("a directory");
    let (db, (sender, receiver)) = (Db::open(dir.path())?, mpsc::channel());
    let (reading, closing) = (db.clone(), db.clone());
    let work = move |tx: &mut beachdb::Transaction| {
        tx.put("tide", "low");
        reading.snapshot().get("other").map(drop)
    };
    db.submit(Durability::Sync, work, move |end| {
        drop(sender.send(end.and_then(|()| closing.close())))
    })?;
    drop(db);
    receiver.recv().expect("an answer")?;
    assert!(Db::open_read_only(dir.path())?.get("tide")?.is_some());
    Ok(())
}

#[test]
fn an_iterator_seeks_to_a_key_of_its_keyspace() -> Result<()> {
    let dir = tempfile::tempdir().expect("a directory");
    let db = Db::open(dir.path())?;
    let (jobs, other) = (db.keyspace("jobs")?, db.keyspace("other")?);
    ["a", "b", "c"].into_iter().try_for_each(|key| db.put(jobs.key(key), key).map(drop))?;
    for mut pairs in [db.prefix(jobs), db.everything()] {
        pairs.seek(jobs.key("c"))?;
        assert_eq!(pairs.next().transpose()?.map(|(_, value)| value.to_vec()), Some(b"c".to_vec()));
    }
    let mut pairs = db.prefix(jobs);
    pairs.seek("b")?;
    assert!(matches!(pairs.seek(other.key("a")), Err(Error::InvalidArgument(_))));
    assert_eq!(pairs.count(), 2);
    Ok(())
}
