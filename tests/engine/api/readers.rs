//! The single writer and its lock, and concurrent read-only handles.
#![allow(clippy::disallowed_methods, reason = "these tests look at a store's files from outside")]

use std::collections::BTreeMap;
use std::fs;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::Stdio;
use std::time::{Instant, SystemTime};

use beachdb::{Db, Durability, Error, Options, Result, WriteBatch};

use super::{sand, texts};
use crate::support::process::Child;
use crate::support::{by_tier, child};

/// Returns the size and the modification time of a directory and of each file in it.
fn dir_state(dir: &Path) -> BTreeMap<String, (u64, SystemTime)> {
    let describe = |entry: std::io::Result<fs::DirEntry>| {
        let entry = entry.expect("an entry");
        let meta = entry.metadata().expect("metadata");
        let changed = meta.modified().expect("a time");
        (entry.file_name().into_string().expect("a name"), (meta.len(), changed))
    };
    let mut state: BTreeMap<_, _> = fs::read_dir(dir).expect("a directory").map(describe).collect();
    let changed = fs::metadata(dir).expect("metadata").modified().expect("a time");
    state.insert(".".to_owned(), (0, changed));
    state
}

/// A reader sees the store as it was when the reader opened it, whatever the writer does
/// afterwards. The reader changes no file name, size or time, and rejects writes.
#[test]
fn a_reader_is_a_snapshot_and_disturbs_nothing() -> Result<()> {
    let (_dir, sand) = sand();
    let db = Db::open(&sand)?;
    db.put("a", "1")?;
    db.flush()?;
    // `close` also waits until the flushed WAL has been removed.
    db.close()?;
    let db = Db::open(&sand)?;
    db.put("b", "2")?;
    let mut batch = WriteBatch::new();
    batch.put("c", "3");
    db.write(batch, Durability::Buffered)?;

    let before = dir_state(&sand);
    let reader = Db::open_read_only(&sand)?;
    assert_eq!(texts(reader.iter()), ["a=1", "b=2", "c=3"]);
    assert!(!reader.recovery().clean, "the writer is still at it");
    for refused in [
        reader.put("x", "1").map(drop),
        reader.delete("a").map(drop),
        reader.write(WriteBatch::new(), Durability::Buffered).map(drop),
        reader.sync(),
        reader.flush(),
    ] {
        assert!(matches!(refused, Err(Error::ReadOnly)), "{refused:?}");
    }
    let second = Db::open_read_only(&sand)?;
    assert_eq!(second.get("b")?.as_deref(), Some(&b"2"[..]));
    second.close()?;
    assert_eq!(dir_state(&sand), before);

    db.put("a", "later")?;
    db.delete("b")?;
    db.flush()?;
    db.put("d", "4")?;
    db.close()?;
    assert_eq!(texts(reader.iter().rev()), ["c=3", "b=2", "a=1"]);
    assert_eq!(reader.get("a")?.as_deref(), Some(&b"1"[..]));
    drop(reader);
    let before = dir_state(&sand);
    let reader = Db::open_read_only(&sand)?;
    assert!(reader.recovery().clean);
    assert_eq!(texts(reader.iter()), ["a=later", "c=3", "d=4"]);
    assert_eq!(dir_state(&sand), before);
    Ok(())
}

/// A reader can still read a deleted SSTable, because it opened the file in advance. For a writer,
/// and for any later open or refresh, the missing SSTable is corruption.
#[test]
fn a_deleted_table_stays_readable_for_a_reader() -> Result<()> {
    let (_dir, sand) = sand();
    let db = Db::open(&sand)?;
    db.put("a", "1")?;
    db.flush()?;
    let table = sand.join(format!("{}.sst", db.tables()[0].1.number));
    db.close()?;
    let (reader, writer) = (Db::open_read_only(&sand)?, Db::open(&sand)?);
    beachdb::vfs::Vfs::remove(&beachdb::vfs::os::OsVfs, &table)?;
    assert_eq!(reader.get("a")?.as_deref(), Some(&b"1"[..]));
    assert_eq!(texts(reader.iter()), ["a=1"]);
    for found in [writer.get("a").err(), Db::open_read_only(&sand).err(), reader.refresh().err()] {
        match found {
            Some(Error::Corruption(found)) => assert_eq!(found.path, table),
            other => panic!("{other:?}"),
        }
    }
    assert_eq!(texts(reader.iter()), ["a=1"], "a refresh that fails moves nothing");
    Ok(())
}

/// A reader sees new writes only after a refresh. Its existing snapshots and iterators stay
/// unchanged even then.
#[test]
fn a_reader_sees_new_writes_only_after_a_refresh() -> Result<()> {
    let (_dir, sand) = sand();
    let db = Db::open(&sand)?;
    db.put("a", "1")?;
    db.flush()?;
    db.put("b", "1")?;
    let reader = Db::open_read_only(&sand)?;
    let (snapshot, iter) = (reader.snapshot(), reader.iter());
    db.put("a", "2")?;
    db.delete("b")?;
    db.put("c", "2")?;
    db.compact::<&[u8], _>(..)?;
    db.put("d", "2")?;
    assert_eq!(texts(reader.iter()), ["a=1", "b=1"]);
    assert_eq!(reader.stats().last_seqno.0, 2);
    reader.refresh()?;
    assert_eq!(texts(reader.iter()), ["a=2", "c=2", "d=2"]);
    assert_eq!(reader.get("b")?, None);
    assert_eq!(reader.stats().last_seqno.0, 6);
    assert_eq!(texts(snapshot.iter()), ["a=1", "b=1"]);
    assert_eq!(snapshot.get("b")?.as_deref(), Some(&b"1"[..]));
    assert_eq!(texts(iter), ["a=1", "b=1"]);
    db.refresh()
}

/// Every refresh after the first reads only the new part of the WAL. The test times a refresh with
/// no new writes and with one new pair.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_refresh_reads_only_new_records() -> Result<()> {
    let (_dir, sand) = sand();
    let db = Db::open(&sand)?;
    let put = |from: u32, to: u32| {
        let mut batch = WriteBatch::new();
        for n in from..to {
            batch.put(n.to_be_bytes(), [7; 20]);
        }
        db.write(batch, Durability::Buffered)
    };
    (0..300).try_for_each(|n| put(n * 1000, n * 1000 + 1000).map(drop))?;

    // The machine may be busy, so take the fastest of several runs.
    let fastest = |work: &dyn Fn() -> Result<()>| {
        let times = (0..10).map(|_| {
            let start = Instant::now();
            work().map(|()| start.elapsed())
        });
        times.collect::<Result<Vec<_>>>().map(|times| times.into_iter().min())
    };

    let reader = Db::open_read_only(&sand)?;
    reader.refresh()?;
    let opening = fastest(&|| Db::open_read_only(&sand).map(drop))?;
    let nothing = fastest(&|| reader.refresh())?;
    let little = fastest(&|| {
        let seqno = put(1_000_000, 1_000_001)?;
        reader.refresh()?;
        assert_eq!(reader.stats().last_seqno, seqno);
        Ok(())
    })?;

    let limit = opening.map(|opening| opening / 10);
    assert!(nothing < limit && little < limit, "{nothing:?} and {little:?}, opening {opening:?}");
    Ok(())
}

/// After each kind of writer operation, a refreshed reader has the same content as the writer.
/// Earlier snapshots keep their content.
#[test]
fn a_refresh_follows_whatever_the_writer_does() -> Result<()> {
    let (_dir, sand) = sand();
    let options = Options::new().memtable_size(4000).log_size(4096).manifest_size(3000);
    let mut db = options.clone().open(&sand)?;
    db.put("key 0", "0")?;
    let reader = Db::open_read_only(&sand)?;

    let mut seen = Vec::new();
    for round in 0..by_tier(35, 300) {
        let key = format!("key {}", round * 7 % 40);
        match round * 31 % 17 {
            0 => db.flush()?,
            1 => db.compact::<&str, _>(..)?,
            2 => {
                db.close()?;
                db = options.clone().open(&sand)?;
            }
            3 => drop(db.delete_range(key.as_str().."key 3")?),
            4 => drop(db.delete(key)?),
            5 => {
                let mut writer = db.ingest_writer()?;
                writer.put(key, format!("ingested {round}"))?;
                writer.commit()?;
            }
            6 => drop(db.put(key, vec![b'v'; 5000])?),
            7 => {} // Nothing new.
            _ => {
                let mut batch = WriteBatch::new();
                batch.put(key, round.to_string()).put("last", round.to_string());
                db.write(batch, Durability::Buffered)?;
            }
        }

        reader.refresh()?;
        let now = texts(db.iter());
        assert_eq!(texts(reader.iter()), now, "round {round}");
        assert_eq!(texts(reader.iter().rev()).len(), now.len());
        assert_eq!(reader.stats().last_seqno, db.stats().last_seqno, "round {round}");
        if round % 10 == 0 {
            seen.push((reader.snapshot(), reader.iter(), now));
        }
    }

    for (snapshot, iter, content) in seen {
        assert_eq!(texts(snapshot.iter()), content);
        assert_eq!(texts(iter), content);
    }
    Ok(())
}

/// The files are overwritten in place with an older copy. The store then writes records of the same
/// sizes as before, and the last record is even identical. A refresh must still detect the change.
#[test]
fn a_refresh_notices_that_a_wal_was_overwritten() -> Result<()> {
    let (_dir, sand) = sand();
    let write = |first: &str| -> Result<()> {
        let db = Db::open(&sand)?;
        db.put("first", first)?;
        db.put("last", "same")?;
        db.close()
    };
    Db::open(&sand)?.close()?;
    let names = dir_state(&sand).into_keys().filter(|name| name != "." && name != "LOCK");
    let copy: Vec<_> = names.map(|name| sand.join(name)).collect();
    let copy: Vec<_> =
        copy.into_iter().map(|path| (fs::read(&path).expect("a file"), path)).collect();
    write("1")?;
    let reader = Db::open_read_only(&sand)?;
    for (bytes, path) in copy {
        fs::write(path, bytes).expect("written");
    }
    write("2")?;
    reader.refresh()?;
    assert_eq!(texts(reader.iter()), ["first=2", "last=same"]);
    Ok(())
}

/// Restores files to a store's directory: each becomes a new file under the old name.
fn restore(files: &BTreeMap<String, Vec<u8>>, sand: &Path, mut after_each: impl FnMut()) {
    for (name, bytes) in files.iter().rev() {
        fs::write(sand.join("new"), bytes).expect("written");
        fs::rename(sand.join("new"), sand.join(name)).expect("renamed");
        after_each();
    }
}

/// A backup is restored over the store, and writing continues, so file numbers are reused for
/// different files. An existing reader keeps reading the files that it has open. After a refresh it
/// sees the new files, even if it was also refreshed in the middle of the restore. A checkpoint of
/// the reader always has the reader's content.
#[test]
#[cfg_attr(windows, ignore = "the test renames over open files")]
fn a_reader_detects_reused_file_numbers_after_a_restore() -> Result<()> {
    let (dir, sand) = sand();
    let put_table = |key: &str, value: &str| -> Result<_> {
        let db = Db::open(&sand)?;
        db.put(key, value)?;
        db.flush()?;
        let newest = db.tables()[0].1.number;
        db.close().map(|()| newest)
    };
    let files = || -> BTreeMap<String, Vec<u8>> {
        let names = dir_state(&sand).into_keys().filter(|name| name != ".");
        names.map(|name| (name.clone(), fs::read(sand.join(name)).expect("a file"))).collect()
    };
    put_table("a", "1")?;
    let backup = files();
    let lost = put_table("b", "lost")?;
    let lost_files = files();
    let reader = Db::open_read_only(&sand)?;

    for name in files().keys() {
        fs::remove_file(sand.join(name)).expect("removed");
    }
    restore(&backup, &sand, || ());
    assert_eq!(put_table("b", "new")?, lost, "the number came again");
    let restored = files();
    let mut copies = (0..).map(|n| dir.path().join(format!("copy{n}")));
    let mut holds = |pairs: &[&str]| -> Result<()> {
        assert_eq!(texts(reader.iter()), pairs);
        let copy = copies.next().expect("a name");
        reader.checkpoint(&copy)?;
        assert_eq!(texts(Db::open(copy)?.iter()), pairs);
        Ok(())
    };
    holds(&["a=1", "b=lost"])?;
    reader.refresh()?;
    holds(&["a=1", "b=new"])?;
    for (files, pairs) in [(lost_files, ["a=1", "b=lost"]), (restored, ["a=1", "b=new"])] {
        let mut refreshed = 0;
        restore(&files, &sand, || refreshed += usize::from(reader.refresh().is_ok()));
        assert!(refreshed > 1, "it never looked in the middle");
        holds(&pairs)?;
    }
    Ok(())
}

/// A second writer gets an error with this process's id, even through another path to the
/// directory. Once the first writer is closed, the store can be opened again. A stale LOCK file
/// does not prevent that.
#[test]
fn a_second_writer_is_refused_with_the_pid_of_the_first() -> Result<()> {
    let (_dir, sand) = sand();
    let db = Db::open(&sand)?;
    let before = dir_state(&sand);
    for path in [sand.clone(), sand.join("../sand/.")] {
        match Db::open(&path) {
            Err(Error::Locked { pid, .. }) => assert_eq!(pid, Some(std::process::id())),
            other => panic!("{other:?}"),
        }
    }
    assert_eq!(dir_state(&sand), before, "it wrote without the lock");
    db.put("a", "1")?;
    db.close()?;
    fs::write(sand.join("LOCK"), "4000000000\n").expect("written");
    let db = Db::open(&sand)?;
    assert_eq!(texts(db.iter()), ["a=1"]);
    drop(db);
    let text = fs::read_to_string(sand.join("LOCK")).expect("a lock file");
    assert_eq!(text, format!("{}\n", std::process::id()));
    Ok(())
}

/// Enough writes to make the WAL grow.
const CHILD_WRITES: usize = 5000;

/// Runs in a child process. It opens the store, makes synced and buffered writes, reports that, and waits to be killed.
fn write_and_wait_to_be_killed(sand: &Path) -> Result<()> {
    let db = Db::open(sand)?;
    for n in 0..CHILD_WRITES {
        let mut batch = WriteBatch::new();
        batch.put(format!("key{n:04}"), "v");
        // First a few writes between two syncs, then many without one.
        let durability =
            if n < 100 && n % 10 == 0 { Durability::Sync } else { Durability::Buffered };
        db.write(batch, durability)?;
    }
    println!("\nwritten");
    loop {
        std::thread::park();
    }
}

fn start_child(sand: &Path) -> Child {
    let mut child =
        child::command(sand).stdout(Stdio::piped()).stderr(Stdio::null()).spawn().expect("a child");
    let output = BufReader::new(child.stdout.take().expect("its output"));
    let written = output.lines().any(|line| line.expect("a line") == "written");
    assert!(written, "the child ended early");
    child
}

/// With Bloom filters disabled, lookups return the same results. The filters are not read, so
/// corruption in them goes unnoticed.
#[test]
fn a_reader_can_do_without_filters() -> Result<()> {
    let (_dir, sand) = sand();
    let db = Db::open(&sand)?;
    for n in 0..1000 {
        db.put(format!("key{n}"), format!("{n}"))?;
    }
    db.flush()?;
    let (_, table) = &db.tables()[0];
    let path = sand.join(format!("{:06}.sst", table.number.0));
    let offset = table.filter.offset as usize + 20;
    db.close()?;
    let mut bytes = fs::read(&path).expect("a table");
    bytes[offset] ^= 1;
    fs::write(&path, bytes).expect("written");
    let reader = Options::new().filters(false).open_read_only(&sand)?;
    assert_eq!(reader.get("key77")?.as_deref(), Some(&b"77"[..]));
    assert_eq!(reader.get("key7700")?, None);
    let reader = Db::open_read_only(&sand)?;
    assert!(matches!(reader.get("key77"), Err(Error::Corruption(_))));
    Ok(())
}

/// Another process writes and is killed with SIGKILL. While it runs, the lock error has its process
/// id. Afterwards the lock is free, and every acknowledged write has survived.
#[test]
fn a_killed_process_loses_its_lock_and_no_acknowledged_write() -> Result<()> {
    if let Some(sand) = child::argument() {
        return write_and_wait_to_be_killed(&sand);
    }
    let (_dir, sand) = sand();
    let mut child = start_child(&sand);
    let second = Db::open(&sand);
    let reader = Db::open_read_only(&sand).map(|db| texts(db.iter()).len());
    child.kill().expect("killed");
    child.wait().expect("waited for");
    match second {
        Err(Error::Locked { pid, .. }) => assert_eq!(pid, Some(child.id())),
        other => panic!("{other:?}"),
    }
    assert_eq!(reader?, CHILD_WRITES);
    let db = Db::open(&sand)?;
    assert!(!db.recovery().clean);
    assert_eq!(db.recovery().last_seqno.0, CHILD_WRITES as u64);
    assert_eq!(texts(db.iter()).len(), CHILD_WRITES);
    assert_eq!(db.put("next", "v")?.0, CHILD_WRITES as u64 + 1);
    Ok(())
}
