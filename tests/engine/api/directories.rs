//! Where a store can be created, which directories are rejected, and which files an open leaves
//! unchanged.
#![allow(clippy::disallowed_methods, reason = "these tests look at a store's files from outside")]

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::sync::Arc;

use beachdb::vfs::fault::{Fault, FaultError, FaultVfs, OpKind, Times};
use beachdb::vfs::os::OsVfs;
use beachdb::{
    Attributes, Compression, Db, Durability, Error, FileNumber, Options, Result, Strategy,
    WriteBatch,
};

use super::{sand, texts};

/// Returns the name and the content of every file in a directory.
pub(super) fn files(dir: &Path) -> BTreeMap<String, Vec<u8>> {
    let entries = fs::read_dir(dir).expect("a directory");
    let read = |entry: std::io::Result<fs::DirEntry>| {
        let entry = entry.expect("an entry");
        let name = entry.file_name().into_string().expect("a name");
        (name, fs::read(entry.path()).unwrap_or_default())
    };
    entries.map(read).collect()
}

fn remove_where(dir: &Path, matches: impl Fn(&str) -> bool) -> usize {
    let names: Vec<_> = files(dir).into_keys().filter(|name| matches(name)).collect();
    for name in &names {
        fs::remove_file(dir.join(name)).expect("removed");
    }
    names.len()
}

/// Missing parent directories are created with the store, unless creation is disabled.
#[test]
fn a_store_is_made_with_its_parents() -> Result<()> {
    let (_dir, sand) = sand();
    let deep = sand.join("far/below");
    let refused = Options::new().create(false).open(&deep);
    assert!(matches!(&refused, Err(Error::NoStore { path, .. }) if *path == deep), "{refused:?}");
    assert!(!sand.exists());
    let db = Db::open(&deep)?;
    assert!(db.recovery().created && db.recovery().clean);
    db.put("a", "1")?;
    drop(db);
    assert_eq!(texts(Options::new().create(false).open(&deep)?.iter()), ["a=1"]);
    Ok(())
}

/// With creation disabled, an empty directory stays empty.
#[test]
fn an_empty_directory_is_no_store() -> Result<()> {
    let (_dir, sand) = sand();
    fs::create_dir_all(&sand).expect("a directory");
    for refused in [Options::new().create(false).open(&sand), Db::open_read_only(&sand)] {
        assert!(matches!(refused, Err(Error::NoStore { .. })), "{refused:?}");
        assert!(files(&sand).is_empty());
    }
    assert!(Db::open(&sand)?.recovery().created);
    let nowhere = Db::open_read_only(sand.join("nowhere"));
    assert!(matches!(nowhere, Err(Error::NoStore { .. })), "{nowhere:?}");
    assert!(!sand.join("nowhere").exists());
    Ok(())
}

/// A path that is a file is refused, and the file stays unchanged.
#[test]
fn a_file_is_no_store() {
    let (_dir, sand) = sand();
    fs::write(&sand, "a file").expect("written");
    for refused in [Db::open(&sand), Db::open_read_only(&sand)] {
        let error = refused.expect_err("not a directory").to_string();
        assert!(error.contains("sand"), "{error}");
    }
    assert_eq!(fs::read(&sand).expect("a file"), b"a file");
}

/// Nothing is created in a directory with foreign files, not even the lock.
#[test]
fn a_directory_of_other_files_is_left_alone() {
    for foreign in ["notes.txt", "7.sst", "000001.ldb", "MANIFEST-1"] {
        let (_dir, sand) = sand();
        fs::create_dir_all(&sand).expect("a directory");
        fs::write(sand.join(foreign), "mine").expect("written");
        for refused in [Db::open(&sand), Db::open_read_only(&sand)] {
            assert!(matches!(refused, Err(Error::NoStore { .. })), "{foreign}: {refused:?}");
            assert_eq!(files(&sand).into_keys().collect::<Vec<_>>(), [foreign]);
        }
    }
}

/// A missing CURRENT is corruption if the directory has an SSTable, or a WAL with at least one
/// frame. The failed open, read-only or not, changes no file.
#[test]
fn a_missing_current_is_corruption_beside_a_table_or_a_used_wal() -> Result<()> {
    for beside in [".sst", ".wal", ".wal.old"] {
        let (_dir, sand) = sand();
        let db = Db::open(&sand)?;
        db.put("a", "1")?;
        db.flush()?;
        db.put("b", "2")?;
        db.close()?;
        assert_eq!(remove_where(&sand, |name| name == "CURRENT" || name.starts_with("MANI")), 2);
        assert_eq!(remove_where(&sand, |name| name.contains('.') && !name.ends_with(beside)), 2);
        let before = files(&sand);
        for refused in [Db::open(&sand), Db::open_read_only(&sand)] {
            match refused {
                Err(Error::Corruption(found)) => assert_eq!(found.path, sand.join("CURRENT")),
                other => panic!("beside {beside}: {other:?}"),
            }
        }
        assert_eq!(files(&sand), before);
    }
    Ok(())
}

/// Makes each file system call fail in turn while a store is created. The next open must create a
/// working store and leave no stray files.
#[test]
fn an_interrupted_creation_can_be_retried() -> Result<()> {
    let mut left_behind = 0;
    for &op in OpKind::ALL {
        for after in 0.. {
            let (_dir, sand) = sand();
            let vfs = FaultVfs::new(Arc::new(OsVfs));
            let times = Times::Always;
            let fault =
                Fault { op, path_contains: String::new(), after, times, error: FaultError::Eio };
            vfs.add(fault);

            match Options::new().vfs(Arc::new(vfs.clone())).open(&sand) {
                Ok(_) if vfs.injected() == 0 => break,
                Ok(db) => drop(db),
                Err(error) => assert!(matches!(error, Error::Io { .. }), "{op:?} {after}: {error}"),
            }
            left_behind += usize::from(sand.exists() && !files(&sand).is_empty());

            let db = Db::open(&sand)?;
            db.put("a", "1")?;
            db.close()?;
            assert_eq!(texts(Db::open(&sand)?.iter()), ["a=1"], "{op:?} {after}");
            let kinds = |end: &str| files(&sand).keys().filter(|name| name.contains(end)).count();
            assert_eq!((kinds(".wal"), kinds("CURRENT")), (1, 1), "{op:?} {after}");
        }
    }

    assert!(left_behind >= 8, "only {left_behind} were broken off in the middle");
    Ok(())
}

/// In a read-only directory, opening for writing fails with an I/O error, and opening read-only
/// works.
#[test]
fn a_directory_that_cannot_be_written_can_be_read() -> Result<()> {
    let (_dir, sand) = sand();
    let db = Db::open(&sand)?;
    db.put("a", "1")?;
    db.close()?;
    let before = files(&sand);
    let vfs = FaultVfs::new(Arc::new(OsVfs));
    for op in [OpKind::Create, OpKind::Lock, OpKind::Write, OpKind::Sync, OpKind::Allocate] {
        let (path_contains, times) = (String::new(), Times::Always);
        vfs.add(Fault { op, path_contains, after: 0, times, error: FaultError::Eio });
    }
    let options = Options::new().vfs(Arc::new(vfs));
    let refused = options.clone().open(&sand).expect_err("no lock can be taken");
    assert!(matches!(refused, Error::Io { .. }), "{refused}");
    assert_eq!(texts(options.open_read_only(&sand)?.iter()), ["a=1"]);
    assert_eq!(files(&sand), before);
    Ok(())
}

/// Files whose names only resemble BeachDB's survive recovery and flushes. Orphans, which have
/// valid names but are not in the manifest, are never read and are removed. An older manifest is
/// the only exception.
#[test]
fn unknown_files_are_kept_and_orphans_are_removed() -> Result<()> {
    let (_dir, sand) = sand();
    drop(Db::open(&sand)?);
    let foreign =
        ["notes.txt", "12.sst", "0000012.sst", "x.wal", "000888.wal", "CURRENT~", "MANIFEST-5"];
    let orphans = ["000777.sst", "CURRENT.tmp", "MANIFEST-000900"];
    for name in foreign.iter().chain(&orphans) {
        fs::write(sand.join(name), "not a store's").expect("written");
    }
    let db = Db::open(&sand)?;
    db.put("a", "1")?;
    db.flush()?;
    let newest = db.tables()[0].1.number;
    assert!(newest.0 > 900, "numbers go past every number seen, but the table is {newest}");
    db.close()?;
    let left = files(&sand);
    for name in foreign {
        assert_eq!(left.get(name).map(Vec::as_slice), Some(&b"not a store's"[..]), "{name}");
    }
    for name in orphans {
        assert!(!left.contains_key(name), "{name} is still there");
    }
    Ok(())
}

/// An open that fails with corruption leaves the orphans in place. They are removed only after a
/// successful recovery.
#[test]
fn a_refused_opening_removes_nothing() -> Result<()> {
    let (_dir, sand) = sand();
    let db = Db::open(&sand)?;
    db.put("a", "1")?;
    db.close()?;
    fs::write(sand.join("000777.sst"), "an orphan").expect("written");
    remove_where(&sand, |name| name.ends_with(".wal"));
    let before = files(&sand);
    let refused = Db::open(&sand).expect_err("a log is missing");
    assert!(matches!(&refused, Error::Corruption(found) if found.detail.contains("missing")));
    assert_eq!(files(&sand), before);
    Ok(())
}

/// A WAL that belongs to this store and has records, but is not in the manifest, is corruption and
/// not an orphan.
#[test]
fn a_used_wal_is_never_an_orphan() -> Result<()> {
    let (_dir, sand) = sand();
    let db = Db::open(&sand)?;
    db.put("a", "1")?;
    db.close()?;
    let (name, bytes) =
        files(&sand).into_iter().find(|(name, _)| name.ends_with(".wal")).expect("a log");
    fs::write(sand.join("000888.wal"), &bytes).expect("written");
    let refused = Db::open(&sand).expect_err("whose log is that?");
    assert!(matches!(&refused, Error::Corruption(found) if found.path.ends_with("000888.wal")));
    fs::remove_file(sand.join("000888.wal")).expect("removed");

    // Another store's WAL is left alone, and so is a file that only has the name of a WAL.
    let (_other_dir, other) = super::sand();
    Db::open(&other)?.put("theirs", "1")?;
    fs::copy(other.join(&name), sand.join("000888.wal")).expect("copied");
    fs::write(sand.join("000889.wal"), "x".repeat(5000)).expect("written");
    assert_eq!(texts(Db::open(&sand)?.iter()), ["a=1"]);
    assert!(sand.join("000888.wal").exists() && sand.join("000889.wal").exists());
    Ok(())
}

/// Dropping the handle closes the store. The next open finds a clean shutdown and all the data,
/// although the buffered writes were not synced.
#[test]
fn a_dropped_handle_is_closed() -> Result<()> {
    let (_dir, sand) = sand();
    for n in 0..5u64 {
        let db = Db::open(&sand)?;
        assert!(db.recovery().clean, "opening {n}");
        assert_eq!(db.recovery().last_seqno.0, n);
        let mut batch = WriteBatch::new();
        batch.put(format!("key{n}"), "v");
        db.write(batch, Durability::Buffered)?;
        assert_eq!(db.stats().syncs, 0);
    }
    let db = Db::open(&sand)?;
    assert_eq!(texts(db.iter()).len(), 5);
    assert_eq!(db.tables().len(), 0, "short processes append to one log, not a table each");
    db.close()?;
    assert!(Db::open(&sand)?.recovery().clean);
    Ok(())
}

/// Opens and closes a store many times, as a shell loop does. The WAL to replay stays bounded, and
/// few SSTables accumulate.
#[test]
fn many_short_handles_leave_little_to_replay_and_few_tables() -> Result<()> {
    let (_dir, sand) = sand();
    write_with_many_handles(&sand)?;
    assert!(Db::open_read_only(&sand)?.tables().len() < 5);
    Ok(())
}

/// Short-lived handles leave few SSTables even if large compactions are due.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn many_short_handles_leave_few_tables_while_large_compactions_are_due() -> Result<()> {
    let (_dir, sand) = sand();
    // FIFO merges nothing, so compactions are due when the store is reopened with the default
    // strategy.
    let unmerged = Options::new().strategy(Strategy::Fifo { size_max: u64::MAX });
    let unmerged = unmerged.compression(Compression::None).memtable_size(6 << 20);
    let db = unmerged.open(&sand)?;
    for n in 0..400 {
        db.put(format!("old{n}"), vec![b'v'; 100_000])?;
    }
    db.flush()?;
    db.put_with("old", "", Attributes::expiring(db.now_ms() + (1 << 40)))?;
    db.flush()?;
    db.close()?;
    let large = table_numbers(&Db::open_read_only(&sand)?);
    assert!(large.len() >= 6, "{large:?}");
    write_with_many_handles(&sand)?;
    let db = Db::open_read_only(&sand)?;
    let left = table_numbers(&db);
    assert!(left.len() < large.len() + 5, "{:?}", db.tables());
    assert_eq!(texts(db.iter()).len(), 401 + 90);
    Ok(())
}

fn write_with_many_handles(sand: &Path) -> Result<()> {
    for n in 0..90 {
        let db = Db::open(sand)?;
        assert!(db.recovery().replayed_bytes < 500_000, "{:?}", db.recovery());
        db.put(format!("new{n}"), vec![b'v'; 50_000])?;
        db.close()?;
    }
    Ok(())
}

fn table_numbers(db: &Db) -> BTreeSet<FileNumber> {
    db.tables().into_iter().map(|(_, table)| table.number).collect()
}

/// When a full memtable rotates the WAL, the new WAL is preallocated to the size that the previous
/// one used. Growing it later would fsync data that is only buffered.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_wal_after_a_full_memtable_is_fully_preallocated() -> Result<()> {
    let (_dir, sand) = sand();
    let db = Options::default().memtable_size(4 << 20).open(&sand)?;
    let mut sizes = std::collections::BTreeMap::new();
    for n in 0..600 {
        let mut batch = WriteBatch::new();
        batch.put(format!("key{n}"), vec![b'v'; 20_000]);
        db.write(batch, Durability::Buffered)?;
        // A flushed WAL may be removed after it was listed, and then reads as empty.
        let is_live_wal =
            |(name, wal): &(String, Vec<u8>)| name.ends_with(".wal") && !wal.is_empty();
        for (name, wal) in files(&sand).into_iter().filter(is_live_wal) {
            sizes.entry(name).or_insert_with(Vec::new).push(wal.len());
        }
    }
    let sizes: Vec<Vec<usize>> = sizes.into_values().collect();
    assert!(sizes.len() >= 3, "{} logs", sizes.len());
    assert!(sizes[0][0] < 1 << 20);
    for later in &sizes[1..] {
        assert!(later[0] > 4 << 20, "{} bytes", later[0]);
        assert!(later.iter().all(|size| *size == later[0]), "it grew");
    }
    Ok(())
}

/// A WAL starts at 64 KiB, grows in increasing steps, and is not recycled. After a flush and a
/// close, only the live WAL is left, and it has a new file number.
#[test]
fn a_wal_grows_and_is_never_used_again() -> Result<()> {
    let (_dir, sand) = sand();
    let db = Db::open(&sand)?;
    let wal = || {
        let wals: Vec<_> =
            files(&sand).into_iter().filter(|(name, _)| name.ends_with(".wal")).collect();
        assert_eq!(wals.len(), 1);
        (wals[0].0.clone(), wals[0].1.len() as u64)
    };

    let (first, mut size) = wal();
    assert_eq!(size, 64 << 10);

    let mut growths = Vec::new();
    for n in 0..400 {
        let mut batch = WriteBatch::new();
        batch.put(format!("key{n}"), vec![b'v'; 20_000]);
        db.write(batch, Durability::Buffered)?;
        let (name, now) = wal();
        assert_eq!(name, first);
        if now > size {
            growths.push(now - size);
            size = now;
        }
    }
    assert!(growths.len() >= 2 && growths.len() < 12 && growths.is_sorted(), "{growths:?}");

    db.flush()?;
    db.close()?;
    let (second, size) = wal();
    assert!(second > first && size == 64 << 10, "{second} of {size} bytes");
    Ok(())
}

/// A closed store can be reopened once its last snapshot and iterator are dropped. Until then, the
/// error lists them.
#[test]
fn the_lock_error_names_open_snapshots_and_iterators() -> Result<()> {
    let (_dir, sand) = sand();
    let refusal = || Db::open(&sand).expect_err("it is locked").to_string();
    let db = Db::open(&sand)?;
    db.put("a", "1")?;
    let first = db.snapshot();
    db.put("b", "2")?;
    let (second, pairs) = (db.snapshot(), db.iter());
    assert!(refusal().ends_with("this process: the store is already open"), "{}", refusal());
    db.close()?;
    let all = "2 snapshots, the oldest at sequence number 1, and an iterator or a cursor";
    assert!(refusal().ends_with(all), "{}", refusal());
    drop((first, pairs));
    assert!(refusal().ends_with("held by the snapshot at sequence number 2"), "{}", refusal());
    drop(second);
    Db::open(&sand).map(drop)
}

/// A snapshot or a read-only store returns the same placeholder for every unknown keyspace name. A
/// write to the placeholder must fail, or it would appear under all those names.
#[test]
fn nothing_is_written_to_a_keyspace_that_does_not_exist() -> Result<()> {
    let (_dir, sand) = sand();
    let (db, reader) = (Db::open(&sand)?, Db::open_read_only(&sand)?);
    let (unknown, early) = (db.snapshot().keyspace("ada")?, reader.keyspace("ada")?);
    let refused = db.put(unknown.key("secret"), "1");
    assert!(matches!(refused, Err(Error::InvalidArgument(_))), "{refused:?}");
    assert!(db.ingest_writer()?.put(unknown.key("secret"), "1").is_err());
    db.put(db.keyspace("ada")?.key("secret"), "1")?;
    reader.refresh()?;
    assert_eq!(reader.get(early.key("secret"))?, None, "it has to be asked for again");
    assert!(reader.get(reader.keyspace("ada")?.key("secret"))?.is_some());
    Ok(())
}
