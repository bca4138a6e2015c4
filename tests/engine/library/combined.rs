//! Tests features in combination: queued writes with fsyncs, transactions with snapshots, and FIFO
//! compaction with keyspaces.

use std::sync::mpsc;

use beachdb::vfs::sim::SimVfs;
use beachdb::{
    Compression, Db, Durability, Error, Keyspace, Result, Strategy, Transaction, WriteBatch,
};

use super::{after_power_loss, options_on};
use crate::stores::history::DIR;

/// The commit worker never runs by itself here, so only the covering call can commit the writes.
#[test]
fn every_call_that_covers_earlier_writes_covers_the_queued_ones() -> Result<()> {
    let calls: [fn(&Db) -> Result<()>; 5] = [
        Db::sync,
        Db::flush,
        Db::compact_all,
        |db| db.write(WriteBatch::new(), Durability::Sync).map(drop),
        |db| {
            let mut ingest = db.ingest_writer()?;
            ingest.put("tide", "low")?;
            ingest.commit().map(drop)
        },
    ];

    for (index, call) in calls.into_iter().enumerate() {
        let disk = SimVfs::new();
        let db = options_on(&disk).open(DIR)?;
        let mut batch = WriteBatch::new();
        batch.put("crab", "red").put("tide", "high");
        drop(db.write_async(batch, Durability::Buffered));

        call(&db)?;
        let survivor = after_power_loss(&disk)?;
        assert!(survivor.get("crab")?.is_some(), "call {index}");
        assert_eq!(survivor.get("tide")?.expect("a value") == "low", index == 4);
    }

    let disk = SimVfs::new();
    let db = options_on(&disk).open(DIR)?;
    drop(db.put_async("crab", "red"));
    db.checkpoint("/copy")?;
    assert!(options_on(&disk).open("/copy")?.get("crab")?.is_some());
    Ok(())
}

/// The ten transactions form one commit group. Each reads the counter without its `Transaction`.
#[test]
fn a_snapshot_inside_a_transaction_sees_the_earlier_transactions_of_its_group() -> Result<()> {
    let read = |db: &Db| Ok::<_, Error>(db.snapshot().get("n")?.map_or(0, |it| it.len()));
    let db = options_on(&SimVfs::new()).open(DIR)?;
    let (sender, results) = mpsc::channel();
    for _ in 0..10 {
        let (outer, sender) = (db.clone(), sender.clone());
        let add = move |tx: &mut Transaction| read(&outer).map(|n| _ = tx.put("n", vec![0; n + 1]));
        db.submit(Durability::Buffered, add, move |result| drop(sender.send(result)))?;
    }
    db.sync()?;
    assert_eq!(results.try_iter().filter(Result::is_ok).count(), 10);
    assert_eq!(read(&db)?, 10);
    Ok(())
}

#[test]
fn a_direct_read_inside_a_transaction_is_refused() -> Result<()> {
    let reads: [fn(&Db) -> Result<()>; 3] = [
        |db| db.get("n").map(drop),
        |db| db.iter().next().transpose().map(drop),
        |db| db.multi_get(["n"]).map(drop),
    ];
    let db = Db::in_memory()?;
    for read in reads {
        let refused = db.transaction(|_| read(&db));
        assert!(matches!(refused, Err(Error::InvalidArgument(_))), "{refused:?}");
    }
    Ok(())
}

#[test]
fn an_iterator_of_an_abandoned_transaction_sees_no_later_write() -> Result<()> {
    let db = Db::in_memory()?;
    db.put("a", "1")?;
    let mut kept = Vec::new();
    let _ = db.transaction(|tx| {
        kept = vec![tx.put("own", "1").prefix(""), tx.prefix("")];
        Err::<(), _>(Error::Closed)
    });
    let mut batch = WriteBatch::new();
    batch.put("debit", "1").put("credit", "1");
    db.write(batch, Durability::Buffered)?;
    let forwards: Vec<_> = kept.remove(0).keys().collect::<Result<_>>()?;
    let backwards: Vec<_> = kept.remove(0).keys().rev().collect::<Result<_>>()?;
    assert_eq!(forwards, [&b"a"[..], b"own"]);
    assert_eq!(backwards, [&b"own"[..], b"a"]);
    Ok(())
}

#[test]
fn a_foreign_or_discarded_savepoint_fails_the_transaction() -> Result<()> {
    let db = Db::in_memory()?;
    let foreign = db.transaction(|tx| Ok::<_, Error>(tx.put("x", "1").mark()))?;
    let with_foreign = db.transaction(|tx| -> Result<()> {
        tx.put("debit", "1").put("credit", "1").undo_to(foreign);
        Ok(())
    });
    let with_discarded = db.transaction(|tx| -> Result<()> {
        let start = tx.mark();
        let discarded = tx.put("y", "1").mark();
        tx.undo_to(start).put("debit", "1").put("credit", "1").undo_to(discarded);
        Ok(())
    });
    for result in [with_foreign, with_discarded] {
        assert!(matches!(result, Err(Error::InvalidArgument(it)) if it.contains("savepoint")));
    }
    assert_eq!(db.iter().try_count()?, 1);
    Ok(())
}

#[test]
fn a_write_to_a_second_store_inside_a_transaction_gets_the_right_advice() -> Result<()> {
    let (db, audit) = (Db::in_memory()?, Db::in_memory()?);
    let error = db.transaction(|_| audit.put("seen", "1")).expect_err("a refusal").to_string();
    assert!(error.ends_with("write after the transaction returns"), "{error}");
    Ok(())
}

/// The counter of an append log is one of the store's own records too.
#[test]
fn fifo_compaction_keeps_names_counters_and_snapshots() -> Result<()> {
    let disk = SimVfs::new();
    let fifo = Strategy::Fifo { size_max: 20_000 };
    let open = || options_on(&disk).strategy(fifo).compression(Compression::None).open(DIR);

    let db = open()?;
    let events = db.open_keyspace("events")?;
    let first = events.append("log", "first")?.to_vec();
    db.flush()?;
    let snapshot = db.snapshot();

    for round in 0..40 {
        db.open_keyspace(&format!("day {}", round / 8))?.put("key", "")?;
        events.put(format!("{round:02}"), [1; 2000])?;
        db.flush()?;
        db.wait_for_compactions()?;
    }
    assert!(!events.contains_key(&first)? && events.at(&snapshot).contains_key(&first)?);
    assert!(db.tables().len() < 12, "{} SSTables", db.tables().len());

    drop((events, snapshot));
    db.close()?;
    let db = open()?;
    assert_eq!(db.snapshot().keyspace_names()?.len(), 7);
    let events = db.open_keyspace("events")?;
    assert!(events.contains_key("39")? && events.append("log", "second")?.to_vec() > first);
    Ok(())
}

/// The program has opened the lost name again, which created an empty keyspace.
#[test]
fn a_keyspace_that_lost_its_name_can_be_named_again() -> Result<()> {
    let db = Db::in_memory()?;
    let numbered = |number: u32| format!("#{number}").parse::<Keyspace>().expect("a number");
    db.put(numbered(2).key("crab"), "red")?;
    db.keyspace("events")?;
    db.open_keyspace("orders")?.put("1", "a spade")?;
    let refused =
        [(2, "orders"), (2, "default"), (2, "#9"), (4, "sales"), (9, "empty"), (0, "main")];
    for (number, name) in refused {
        let result = db.name_keyspace(numbered(number), name);
        assert!(matches!(result, Err(Error::InvalidArgument(_))), "{number} {name}");
    }
    db.name_keyspace(numbered(2), "events")?;
    assert!(db.open_keyspace("events")?.contains_key("crab")?);
    assert_eq!(
        db.keyspaces()?,
        [("events".to_owned(), numbered(2)), ("orders".to_owned(), numbered(4))]
    );
    Ok(())
}

#[test]
fn a_store_that_replays_more_than_its_memory_budget_flushes_at_once() -> Result<()> {
    let disk = SimVfs::new();
    let db = options_on(&disk).open(DIR)?;
    db.put("large", vec![1; 300_000])?;
    drop(db);
    let db = options_on(&disk).memory_size(256 << 10).memtable_size(64 << 10).open(DIR)?;
    assert_eq!(db.stats().immutable_memtables, 1);
    Ok(())
}

/// Without the limit, the WAL would be almost four times as large as the memtable.
#[test]
fn a_wal_is_not_preallocated_far_beyond_the_memtable_size() -> Result<()> {
    let db = options_on(&SimVfs::new()).memtable_size(1200 << 10).open(DIR)?;
    for _ in 0..110 {
        db.put_buffered("one", [1; 10_000])?;
    }
    let (count, size) = db.stats().logs.expect("a writable store");
    assert!(count == 1 && size < 1500 << 10, "{count} WALs with {size} bytes");
    Ok(())
}

/// The manifest that recorded the ingests contains a deleted key, so the full compaction removes it.
#[test]
fn a_position_after_a_forgotten_ingest_is_too_old_and_not_from_a_restore() -> Result<()> {
    let db = options_on(&SimVfs::new()).open(DIR)?;
    let mut ingest = db.ingest_writer()?;
    ingest.put("tide", "low")?;
    ingest.commit()?;
    let position = db.position()?;
    let mut ingest = db.ingest_writer()?;
    ingest.delete("tide")?;
    ingest.commit()?;
    db.erase_history()?;
    let error = db.changes_since(position).expect_err("a resync");
    assert!(matches!(error, Error::BeginAgain(it) if it.contains("no longer retained")), "{error}");
    Ok(())
}

/// The flush worker runs only when a writer waits for it.
#[test]
fn a_second_memtable_waits_for_its_flush_only_if_the_block_cache_has_room() -> Result<()> {
    for (reads, most_waiting) in [(0, 2), (400, 1)] {
        let options = options_on(&SimVfs::new()).compression(Compression::None);
        let db = options.memory_size(2 << 20).memtable_size(512 << 10).open(DIR)?;
        let put = |number: u32| db.put_buffered(number.to_be_bytes(), [1; 4000]);
        (0..400).try_for_each(|number| put(number).map(drop))?;
        db.compact_all()?;
        (0..reads).try_for_each(|number: u32| db.get(number.to_be_bytes()).map(drop))?;
        let waiting = (400..800).map(|number| put(number).map(|_| db.stats().immutable_memtables));
        assert_eq!(waiting.collect::<Result<Vec<_>>>()?.into_iter().max(), Some(most_waiting));
    }
    Ok(())
}
