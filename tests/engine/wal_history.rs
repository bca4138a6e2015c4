//! Tests time marks and retained WALs, which record when each write was made, whatever happens to
//! the store afterwards.

use std::path::Path;

use beachdb::inspect::inventory::StoreView;
use beachdb::inspect::wal::{WalItem, WalRecord, read_wal};
use beachdb::inspect::wal_history::WalHistory;
use beachdb::runtime::Runtime;
use beachdb::runtime::inline::InlineRuntime;
use beachdb::runtime::random::SplitMix64;
use beachdb::vfs::Vfs;
use beachdb::vfs::fault::{Fault, FaultError, FaultVfs, OpKind, Times};
use beachdb::vfs::sim::{CrashPlan, SimVfs};
use beachdb::{Db, Durability, Error, Result, SeqNo, WriteBatch};

use crate::stores::history::{DIR, tiny};
use crate::support::by_tier;

fn wal_history(sim: &SimVfs, dir: &str) -> Result<WalHistory> {
    WalHistory::of(sim, &StoreView::take(sim, Path::new(dir))?)
}

/// Returns the sizes of the retained WALs, oldest first.
fn old_logs(sim: &SimVfs) -> Vec<usize> {
    let is_old = |path: &Path| path.to_string_lossy().ends_with(".wal.old");
    sim.dump().iter().filter(|(path, _)| is_old(path)).map(|(_, bytes)| bytes.len()).collect()
}

/// Writes at random times, with flushes, compactions, ingests, manifest rollovers, kills and power
/// failures in between. The recorded period of each write includes its actual time, in the store
/// and in a checkpoint. Each WAL claims only sequence numbers whose operations it holds.
#[test]
fn the_time_of_each_write_is_known_whatever_happened_since() -> Result<()> {
    let mut compared = 0;
    for seed in 0..by_tier(2, 30) {
        let (mut sim, runtime) = (SimVfs::new(), InlineRuntime::new(seed));
        let open = |sim: &SimVfs| tiny(sim.clone(), &runtime).old_logs_size(40 << 10).open(DIR);
        let (mut db, mut dice) = (open(&sim)?, SplitMix64::new(seed));
        let mut writes: Vec<(SeqNo, u64, u64)> = Vec::new();

        for step in 0..300 {
            let (before, key) = (runtime.now_ms(), format!("{step:03}"));
            match dice.below(40) {
                0 => db.flush()?,
                1 => db.wait_for_compactions()?,
                2 => {
                    let mut writer = db.ingest_writer()?;
                    writer.put(key, "loaded")?;
                    writes.push((writer.commit()?, before, runtime.now_ms()));
                }
                end @ 3..=5 => {
                    let plan = CrashPlan::all(seed).nth(dice.below(8) as usize).expect("a plan");
                    sim = if end == 3 { sim.kill() } else { sim.crash(&plan) };
                    drop(db);
                    db = open(&sim)?;
                    writes.retain(|(seqno, ..)| *seqno <= db.snapshot().seqno());
                }
                6..=15 => runtime.sleep_us(dice.below(5_000_000)),
                kind => {
                    let durability =
                        if kind < 20 { Durability::Sync } else { Durability::Buffered };
                    let seqno =
                        db.write(WriteBatch::new().put(key, [b'v'; 90]).clone(), durability)?;
                    writes.push((seqno, before, runtime.now_ms()));
                }
            }
        }

        db.checkpoint("/copy")?;
        for dir in [DIR, "/copy"] {
            let timeline = wal_history(&sim, dir)?.timeline;
            for (seqno, before, after) in &writes {
                let period =
                    timeline.period_of(*seqno).unwrap_or_else(|| panic!("{seed}: {seqno}"));
                let fits = period.from_ms <= *after && *before <= period.to_ms;
                assert!(fits && period.to_ms - period.from_ms < 1000, "{seed}: {seqno} {period:?}");
            }
        }

        for wal in wal_history(&sim, DIR)?.wals {
            let Some(seqnos) = wal.seqnos else { continue };
            read_wal::<Error>(&*wal.wal.file, &wal.wal.expect, &mut |item| {
                let WalItem::Frame(frame) = item else { return Ok(()) };
                for (seqno, op) in frame.content.ops().filter(|(it, _)| seqnos.contains(it)) {
                    assert_eq!(db.get(op.key())?.as_deref(), Some(op.value()), "{seed}: {seqno}");
                    compared += 1;
                }
                Ok(())
            })?;
        }
    }

    assert!(compared > 0, "no WAL claimed an operation");
    Ok(())
}

/// The limit also holds across processes that write once each. Opening the store without writing
/// adds no time mark.
#[test]
fn a_wal_has_at_most_one_time_mark_per_second_and_none_without_writes() -> Result<()> {
    let (sim, runtime) = (SimVfs::new(), InlineRuntime::new(1));
    let open = || tiny(sim.clone(), &runtime).memtable_size(1 << 20).open(DIR);

    let begun = runtime.now_ms();
    for _ in 0..50 {
        open()?.put("tide", "low")?;
        runtime.sleep_us(100_000);
    }

    let (ended, db) = (runtime.now_ms(), open()?);
    runtime.sleep_us(10_000_000);
    db.sync()?;
    runtime.run_until_idle();
    db.close()?;

    let mut marks = Vec::new();
    for wal in wal_history(&sim, DIR)?.wals {
        read_wal::<Error>(&*wal.wal.file, &wal.wal.expect, &mut |item| {
            if let WalItem::Frame(frame) = item
                && let WalRecord::Time(mark) = frame.content
            {
                marks.push(mark.time_ms);
            }
            Ok(())
        })?;
    }

    assert!(marks.len() >= 5 && marks.iter().all(|at| (begun..ended).contains(at)), "{marks:?}");
    assert!(marks.windows(2).all(|pair| pair[1] - pair[0] >= 1000), "{marks:?}");
    Ok(())
}

fn flushes(db: &Db, count: usize) -> Result<()> {
    (0..count).try_for_each(|_| db.put("tide", "low").and_then(|_| db.flush()))
}

/// The newest WALs are retained, without a gap. The very newest is retained even if it exceeds the
/// limit. None is retained if the limit is 0, or after a full compaction.
#[test]
fn retained_wals_stay_within_their_limit() -> Result<()> {
    for (limit, kept) in [(0, 0), (1, 1), (3 * 8192 + 1, 3), (1 << 30, 96)] {
        let sim = SimVfs::new();
        let options = tiny(sim.clone(), &InlineRuntime::new(1)).log_size(8192);
        let db = options.old_logs_size(limit).open(DIR)?;
        flushes(&db, 100)?;
        let held = wal_history(&sim, DIR)?.wals.into_iter().filter_map(|wal| wal.seqnos);
        let held: Vec<u64> = held.map(|seqnos| seqnos.start().0).collect();
        assert_eq!(held, (101 - kept..=100).collect::<Vec<_>>());
        db.compact_all()?;
        assert_eq!(old_logs(&sim).len() as u64, kept);
        db.erase_history()?;
        assert_eq!(old_logs(&sim), [0; 0]);
    }
    Ok(())
}

/// The process is killed after a flush's manifest edit, but before the WAL is renamed to
/// `.wal.old`. The next open renames it.
#[test]
fn a_wal_flushed_right_before_a_crash_is_retained_too() -> Result<()> {
    let (sim, runtime) = (SimVfs::new(), InlineRuntime::new(1));
    let vfs = FaultVfs::over_sim(sim.clone());
    let db = tiny(vfs.clone(), &runtime).open(DIR)?;
    vfs.add(once(OpKind::Rename, ".wal", FaultError::Eio));
    flushes(&db, 1)?;
    let sim = sim.kill();
    assert_eq!((vfs.injected(), old_logs(&sim).len()), (1, 0));
    tiny(sim.clone(), &runtime).open(DIR)?.close()?;
    assert_eq!(old_logs(&sim).len(), 1);
    Ok(())
}

fn once(op: OpKind, path: &str, error: FaultError) -> Fault {
    Fault { op, path_contains: path.to_owned(), after: 0, times: Times::Once, error }
}

#[test]
fn a_manual_compaction_that_meets_a_full_disk_keeps_the_retained_wals() -> Result<()> {
    let sim = SimVfs::new();
    let vfs = FaultVfs::over_sim(sim.clone());
    let db = tiny(vfs.clone(), &InlineRuntime::new(1)).old_logs_size(1 << 20).open(DIR)?;
    flushes(&db, 3)?;
    let retained = old_logs(&sim);

    vfs.add(once(OpKind::Write, ".sst", FaultError::Enospc));
    assert!(db.compact("a".."z").is_err());
    assert!(retained.len() > 1 && old_logs(&sim) == retained);
    db.put("tide", "high")?;
    db.compact("a".."z")
}

/// Whichever write hits a full disk, the caller gets no error if deleting the retained WALs
/// frees enough space.
#[test]
fn retained_wals_are_deleted_first_when_the_disk_is_full() -> Result<()> {
    type Work = fn(&Db) -> Result<()>;
    let cases: [(OpKind, &str, Work); 4] = [
        (OpKind::Allocate, ".wal", |db| db.put("large", vec![0; 100_000]).map(drop)),
        (OpKind::Write, ".wal", |db| db.put("tide", "high").map(drop)),
        (OpKind::Create, ".wal", |db| flushes(db, 1)),
        (OpKind::Write, ".sst", |db| flushes(db, 1)),
    ];

    for (op, path, work) in cases {
        let sim = SimVfs::new();
        let vfs = FaultVfs::over_sim(sim.clone());
        let db = tiny(vfs.clone(), &InlineRuntime::new(1)).old_logs_size(1 << 20).open(DIR)?;
        flushes(&db, 3)?;

        // A failed WAL preallocation is first retried with a smaller size, so it must fail twice.
        let count = if op == OpKind::Allocate { 2 } else { 1 };
        for after in 0..count {
            vfs.add(Fault { after, ..once(op, path, FaultError::Enospc) });
        }

        work(&db)?;
        assert!(vfs.injected() == count && old_logs(&sim).len() <= 1, "{op:?} {path}");
    }

    let (sim, runtime) = (SimVfs::new(), InlineRuntime::new(1));
    let db = tiny(sim.clone(), &runtime).open(DIR)?;
    flushes(&db, 1)?;

    let sim = sim.kill();
    let vfs = FaultVfs::over_sim(sim.clone());
    vfs.add(once(OpKind::Allocate, ".wal", FaultError::Enospc));
    tiny(vfs.clone(), &runtime).open(DIR)?;
    assert!(vfs.injected() == 1 && !sim.list(Path::new(DIR))?.concat().contains(".old"));
    Ok(())
}
