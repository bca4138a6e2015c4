//! Stores that exist only in memory.

use std::path::Path;
use std::sync::Arc;

use beachdb::backup::BackupDir;
use beachdb::runtime::inline::InlineRuntime;
use beachdb::runtime::random::SplitMix64;
use beachdb::vfs::Vfs;
use beachdb::vfs::os::OsVfs;
use beachdb::vfs::sim::SimVfs;
use beachdb::{Db, Result};

use super::{assert_invalid, options_on};
use crate::stores::history::DIR;
use crate::support::child;

/// Runs in a process of its own, because it changes the current directory.
#[test]
fn an_in_memory_store_creates_no_file() {
    fn use_store_in(dir: &Path) -> Result<()> {
        std::env::set_current_dir(dir).expect("a directory");
        let before = OsVfs.list(dir)?;
        let db = Db::in_memory()?;
        db.put("tide", "low")?;
        db.compact_all()?;
        assert_eq!(db.get("tide")?.expect("a value"), "low");
        assert_eq!(OsVfs.list(dir)?, before);
        db.close()
    }
    child::run_ok(|dir| use_store_in(dir).expect("the store works"));
}

#[test]
fn a_checkpoint_saves_an_in_memory_store_to_disk_and_a_backup_refuses_it() -> Result<()> {
    let home = tempfile::tempdir().expect("a directory");
    let saved = home.path().join("saved");
    let db = Db::in_memory()?;
    db.put("flushed", "1")?;
    db.flush()?;
    db.open_keyspace("carts")?.put("ada", "2")?;

    db.checkpoint(&saved)?;
    let copy = Db::open(&saved)?;
    assert_eq!((copy.iter().try_count()?, copy.open_keyspace("carts")?.len()?), (1, 1));

    let backups = BackupDir::open(&home.path().join("backups"), &saved)?;
    assert_invalid(backups.make(&db, None), "this is another store");
    assert_invalid(backups.make(&Db::open(home.path().join("blog"))?, None), "another store");
    backups.make(&copy, None).map(drop)
}

#[test]
fn two_in_memory_stores_are_independent() -> Result<()> {
    let (first, second) = (Db::in_memory()?, Db::in_memory()?);
    first.put("tide", "low")?;
    assert_eq!(second.iter().try_count()?, 0);
    second.put("tide", "high")?;
    assert_eq!(first.get("tide")?.expect("a value"), "low");
    first.close()?;
    assert_eq!(Db::in_memory()?.iter().try_count()?, 0);
    Ok(())
}

/// Overwrites 64 KiB of incompressible values 80 times. The test opens the simulated disk itself,
/// because `Db::in_memory` does not expose it.
#[test]
fn the_simulated_disk_stays_bounded_under_overwrites() -> Result<()> {
    let (disk, runtime, mut rng) = (SimVfs::new(), InlineRuntime::new(1), SplitMix64::new(1));
    let options = options_on(&disk).runtime(Arc::new(runtime.clone()));
    let db = options.memtable_size(256 << 10).log_size(128 << 10).open(DIR)?;
    let values: Vec<u8> = (0..8 << 10).flat_map(|_| rng.next_u64().to_le_bytes()).collect();
    for _ in 0..80 {
        for (index, value) in values.chunks(2 << 10).enumerate() {
            db.put_buffered([index as u8], value)?;
        }
        db.flush()?;
        runtime.run_until_idle();
    }
    let size: usize = disk.dump().values().map(Vec::len).sum();
    assert!(size < 3 << 20, "the files have {size} bytes");
    // The disk also holds a copy of each unsynced write.
    assert!(disk.pending_count() < 500, "{} changes are pending", disk.pending_count());
    // Only the debug output counts the removed files that the disk still holds.
    let text = format!("{disk:?}");
    let file_count = text.split([' ', ',']).find_map(|word| word.parse::<usize>().ok());
    assert!(file_count.is_some_and(|count| count < 50), "{text}");
    Ok(())
}
