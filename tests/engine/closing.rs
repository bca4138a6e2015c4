//! How much a closed store leaves for the next process to replay.

use std::sync::Arc;

use beachdb::runtime::inline::InlineRuntime;
use beachdb::vfs::Vfs;
use beachdb::vfs::fault::{Fault, FaultError, FaultVfs, OpKind, Times};
use beachdb::vfs::sim::{CrashPlan, SimVfs};
use beachdb::{Db, Durability, Options, Result, WriteBatch};

use crate::stores::history::DIR;

fn on(vfs: impl Vfs + 'static) -> Options {
    Options::new().vfs(Arc::new(vfs)).runtime(Arc::new(InlineRuntime::new(1)))
}

/// Writes a batch of one kibibyte for each number.
fn write(db: &Db, numbers: std::ops::Range<u32>) -> Result<()> {
    for number in numbers {
        let mut batch = WriteBatch::new();
        batch.put(format!("tenant/acme/orders/{number:08}"), [b'v'; 1024]);
        db.write(batch, Durability::Buffered)?;
    }
    Ok(())
}

fn replayed_kib(sim: &SimVfs) -> Result<u64> {
    Ok(on(sim.clone()).open_read_only(DIR)?.recovery().replayed_bytes >> 10)
}

fn count_files(sim: &SimVfs, suffix: &str) -> usize {
    sim.dump().keys().filter(|path| path.to_string_lossy().ends_with(suffix)).count()
}

#[test]
fn closing_flushes_a_large_wal_but_dropping_does_not() -> Result<()> {
    for (count, closes, is_flushed) in [(500, true, true), (500, false, false), (200, true, false)]
    {
        let sim = SimVfs::new();
        let db = on(sim.clone()).open(DIR)?;
        write(&db, 0..count)?;
        if closes {
            db.close()?
        } else {
            drop(db)
        }
        assert_eq!(count_files(&sim, ".sst"), usize::from(is_flushed), "{count}, {closes}");
        assert_eq!(replayed_kib(&sim)? == 0, is_flushed, "{count}, {closes}");
    }
    Ok(())
}

/// The live WAL is small, but the WAL before it still waits for its flush.
#[test]
fn closing_finishes_the_flushes_that_have_begun() -> Result<()> {
    let sim = SimVfs::new();
    let db = on(sim.clone()).memtable_size(512 << 10).open(DIR)?;
    write(&db, 0..600)?;
    assert_eq!(count_files(&sim, ".sst"), 0);
    db.close()?;
    assert!((1..200).contains(&replayed_kib(&sim)?));
    Ok(())
}

/// Each handle stands for one `beach put`.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn a_series_of_short_lived_handles_replays_little_and_flushes_rarely() -> Result<()> {
    let sim = SimVfs::new();
    let mut most = 0;
    for number in 0..700 {
        let db = on(sim.clone()).open(DIR)?;
        most = most.max(db.recovery().replayed_bytes);
        db.put(format!("tenant/acme/orders/{number:08}"), [b'v'; 50])?;
        db.close()?;
    }
    assert!(most < 192 << 10, "{most} bytes");
    assert_eq!(count_files(&sim, ".sst"), 1);
    Ok(())
}

#[test]
fn a_flush_at_close_keeps_the_retained_wals() -> Result<()> {
    let sim = SimVfs::new();
    let db = on(sim.clone()).old_logs_size(256 << 10).open(DIR)?;
    write(&db, 0..10)?;
    db.flush()?;
    write(&db, 10..510)?;
    db.close()?;
    assert_eq!(count_files(&sim, ".wal.old"), 2);
    Ok(())
}

#[test]
fn closing_succeeds_if_its_flush_finds_no_space() -> Result<()> {
    let sim = SimVfs::new();
    let faults = FaultVfs::over_sim(sim.clone());
    let db = on(faults.clone()).open(DIR)?;
    write(&db, 0..500)?;
    let path_contains = ".sst".to_owned();
    let error = FaultError::Enospc;
    faults.add(Fault { op: OpKind::Write, path_contains, after: 0, times: Times::Always, error });
    db.close()?;
    assert!(faults.injected() > 0);
    assert_eq!(on(sim.crash(&CrashPlan::LOSE_ALL)).open(DIR)?.iter().try_count()?, 500);
    Ok(())
}

/// A WAL that follows a full memtable is allocated at the size of its predecessor.
#[cfg(target_os = "linux")]
#[test]
#[allow(clippy::disallowed_methods, reason = "only a real file system can trim a file")]
fn a_retained_wal_gives_back_its_unused_space() -> Result<()> {
    let dir = tempfile::tempdir().expect("a directory");
    let db = Options::new().memtable_size(2 << 20).old_logs_size(64 << 20).open(&dir)?;
    write(&db, 0..2500)?;
    let written = db.stats().wal_bytes;
    db.close()?;

    let files = std::fs::read_dir(&dir).expect("a store").map(|it| it.expect("a file").path());
    let retained = files.filter(|path| path.extension().is_some_and(|it| it == "old"));
    let size: u64 = retained.map(|path| path.metadata().expect("a file").len()).sum();
    assert!((written - 4096..written + (140 << 10)).contains(&size), "{size} for {written}");
    Ok(())
}

/// Flushes overlapping SSTables, ends the handle with `end`, and returns the number of sorted runs.
fn runs_after(flushes: u32, end: impl FnOnce(Db)) -> Result<u64> {
    let sim = SimVfs::new();
    let db = on(sim.clone()).open(DIR)?;
    for _ in 0..flushes {
        write(&db, 0..2)?;
        db.flush()?;
    }
    end(db);

    // A handle that writes nothing never waits.
    drop(on(sim.clone()).open(DIR)?);
    Ok(on(sim).open_read_only(DIR)?.stats().read_amplification)
}

#[test]
fn a_drop_waits_for_merges_only_if_it_finds_too_many_runs() -> Result<()> {
    assert_eq!(runs_after(8, drop)?, 8);
    assert!(runs_after(9, drop)? < 8);
    assert!(runs_after(30, drop)? <= 8);
    Ok(())
}

#[test]
fn a_drop_never_waits_during_a_panic_or_after_compactions_were_stopped() -> Result<()> {
    let drop_in_panic = |db: Db| {
        let program = std::panic::AssertUnwindSafe(move || {
            let _db = db;
            panic!("the program fails on purpose");
        });
        assert!(std::panic::catch_unwind(program).is_err());
    };
    assert_eq!(runs_after(12, drop_in_panic)?, 12);
    assert_eq!(runs_after(12, |db| db.stop_compactions())?, 12);
    Ok(())
}
