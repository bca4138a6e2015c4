//! A store that has filled a real file system frees its space again. No file is removed by hand.

use std::sync::Arc;

use beachdb::runtime::Runtime;
use beachdb::{Attributes, Compression, Durability, Options, Result, Transaction};

use crate::stores::movable_clock::MovableClock;
use crate::stores::small_disk::{SmallDisk, eventually, fill, put};

/// With the smallest memtable, SSTables fill the disk. With the middle one, the first flush is stuck.
/// With the largest, the WAL alone fills the disk.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn writes_resume_after_the_data_of_a_full_disk_is_deleted_or_expires() -> Result<()> {
    let settings = [(1 << 20, true), (1 << 20, false), (9 << 20, true), (64 << 20, true)];
    for (memtable_size, auto_compact) in settings {
        for way in ["clear", "reopen and clear", "delete each key", "expire"] {
            let Some(disk) = SmallDisk::mount() else { return Ok(()) };
            let case = format!("{way}, memtable {memtable_size}, auto-compact {auto_compact}");
            let options =
                Options::new().memtable_size(memtable_size).compression(Compression::None);
            let clock = Arc::new(MovableClock::default());
            let options = options.auto_compact(auto_compact).runtime(clock.clone());
            let mut db = options.clone().open(disk.store())?;
            let now_ms = clock.now_ms();
            let in_an_hour = Attributes::expiring(now_ms + 3_600_000);
            db.put("setting", "stays")?;
            let written = fill(&db, in_an_hour);
            assert!(written > 300, "{written} values: {case}");

            if way.starts_with("reopen") {
                drop(db);
                db = options.clone().open(disk.store())?;
                assert_eq!(db.open_keyspace("log")?.len()? as u64, written, "{case}");
            }
            let wal = db.open_keyspace("log")?;
            if way == "expire" {
                clock.set_ahead_ms(7_200_000);
            } else if way == "delete each key" {
                for number in 0..written {
                    wal.delete(number.to_be_bytes())?;
                }
            } else {
                wal.clear()?;
            }
            drop(wal);

            for number in 0..200 {
                eventually(&case, || put(&db, written + number, Attributes::default()).is_ok());
            }
            db.sync()?;
            drop(db);
            let db = options.open(disk.store())?;
            assert_eq!(db.open_keyspace("log")?.len()?, 200, "{case}");
            assert!(db.get("setting")?.is_some(), "{case}");
        }
    }
    Ok(())
}

/// The requests are queued without waiting, so that they would form commit groups.
#[test]
fn a_full_disk_accepts_deletes_beside_puts_and_does_not_fsync_each() -> Result<()> {
    let Some(disk) = SmallDisk::mount() else { return Ok(()) };
    let options = Options::new().memtable_size(1 << 20).compression(Compression::None);
    let db = options.open(disk.store())?;
    fill(&db, Attributes::default());

    let (sender, results) = std::sync::mpsc::channel();
    for number in 0..100 {
        let put = |tx: &mut Transaction| -> Result<()> {
            tx.put("large", vec![7; 100_000]);
            Ok(())
        };
        let delete = move |tx: &mut Transaction| -> Result<()> {
            tx.delete(format!("absent {number}"));
            Ok(())
        };
        let sender = sender.clone();
        db.submit(Durability::Buffered, put, drop)?;
        db.submit(Durability::Buffered, delete, move |it| sender.send(it).expect("a receiver"))?;
    }
    drop(sender);
    results.into_iter().collect::<Result<()>>()?;

    let before = db.stats().syncs;
    for number in 0..1000 {
        db.delete_buffered(format!("absent {number}"))?;
    }
    assert!(db.stats().syncs - before < 500, "{} fsyncs", db.stats().syncs - before);
    Ok(())
}
