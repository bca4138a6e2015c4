use std::cell::Cell;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::runtime::inline::InlineRuntime;
use crate::runtime::random::SplitMix64;
use crate::support::by_tier;
use crate::vfs::sim::SimVfs;
use crate::{Attributes, Clock, Db, Durability, Error, Iter, Options, Result, WriteBatch};

thread_local! {
    /// The number of steps that this thread's merging iterators have made.
    pub(in crate::engine::read) static STEPS: Cell<u64> = const { Cell::new(0) };
}

fn open() -> Result<Db> {
    Options::new().vfs(Arc::new(SimVfs::new())).runtime(Arc::new(InlineRuntime::new(1))).open("db")
}

fn key(number: u64) -> Vec<u8> {
    format!("job:{number:06}").into_bytes()
}

fn write(db: &Db, numbers: impl IntoIterator<Item = u64>, is_put: bool) -> Result<()> {
    let mut batch = WriteBatch::new();
    for number in numbers {
        if is_put {
            batch.put(key(number), "");
        } else {
            batch.delete(key(number));
        }
    }
    db.write(batch, Durability::Buffered).map(drop)
}

fn keys(pairs: impl Iterator<Item = <Iter as Iterator>::Item>) -> Result<Vec<Vec<u8>>> {
    pairs.map(|pair| pair.map(|(key, _)| key)).collect()
}

#[test]
fn draining_a_queue_takes_linear_steps() -> Result<()> {
    let steps = |count: u64, is_stack: bool, is_flushed: bool| -> Result<u64> {
        let db = open()?;
        write(&db, 0..count, true)?;
        if is_flushed {
            db.flush()?;
        }

        STEPS.set(0);
        for taken in 0..count {
            let job = db.transact_with(Durability::Buffered, move |tx| {
                let mut jobs = tx.prefix("job:");
                let (job, _) = if is_stack { jobs.next_back() } else { jobs.next() }.unwrap()?;
                tx.delete(&job);
                Ok::<_, Error>(job)
            })?;
            assert_eq!(job, key(if is_stack { count - 1 - taken } else { taken }));
        }
        Ok(STEPS.get())
    };

    for (is_stack, is_flushed) in [(false, false), (false, true), (true, false), (true, true)] {
        let count = by_tier(200, 4000);
        let few = steps(count, is_stack, is_flushed)?;
        let many = steps(10 * count, is_stack, is_flushed)?;
        assert!(few > 0 && many < 14 * few, "{few} steps, then {many}");
    }
    Ok(())
}

/// Each job has two keys, and is written just before it is taken. With `clear`, the keys either rise
/// or repeat.
#[test]
fn a_queue_with_range_deletes_takes_linear_steps() -> Result<()> {
    let steps = |count: u64, way: &str| -> Result<u64> {
        let db = open()?;
        let jobs = db.open_keyspace("jobs")?;
        STEPS.set(0);
        for number in 0..count {
            let job = key(if way == "clear one job" { 0 } else { number });
            let body = [&job[..], b"/body"].concat();
            let state = [&job[..], b"/state"].concat();
            jobs.put(&body, "")?;
            jobs.put(&state, "")?;

            assert!(jobs.first()?.is_some_and(|(key, _)| *key == *body));
            match way {
                "prefix" => jobs.delete_prefix(&job)?,
                "range" => jobs.delete_range(..=state)?,
                _ => jobs.clear()?,
            };
        }
        Ok(STEPS.get())
    };

    for way in ["prefix", "range", "clear", "clear one job"] {
        let count = by_tier(150, 1000);
        let few = steps(count, way)?;
        let many = steps(10 * count, way)?;
        assert!(many <= 14 * few, "{few} steps, then {many}: {way}");
    }
    Ok(())
}

/// Returns the steps of one poll of the queue, after earlier polls have recorded its run.
fn steps_of_poll(db: &Db, prefix: &str) -> Result<u64> {
    for _ in 0..2 {
        STEPS.set(0);
        assert!(db.prefix(prefix).next().transpose()?.is_none());
    }
    Ok(STEPS.get())
}

#[test]
fn draining_a_queue_in_one_transaction_takes_linear_steps() -> Result<()> {
    let db = open()?;
    write(&db, 0..1000, true)?;
    STEPS.set(0);
    db.transaction(|tx| -> Result<()> {
        while let Some((job, _)) = tx.prefix("job:").next().transpose()? {
            tx.delete(job);
        }
        Ok(())
    })?;
    assert!((1000..80_000).contains(&STEPS.get()), "{} steps", STEPS.get());
    Ok(())
}

/// The tombstones are in a replayed WAL, or in an SSTable below an empty memtable.
#[test]
fn a_drained_queue_is_cheap_to_poll_after_a_restart_and_when_read_only() -> Result<()> {
    for is_flushed in [false, true] {
        let disk = SimVfs::new();
        let on = |disk: &SimVfs| {
            Options::new().vfs(Arc::new(disk.clone())).runtime(Arc::new(InlineRuntime::new(1)))
        };

        let db = on(&disk).open("db")?;
        write(&db, 0..1000, true)?;
        db.flush()?;
        let refreshed = on(&disk).open_read_only("db")?;
        write(&db, 0..1000, false)?;
        if is_flushed {
            db.flush()?;
        }

        refreshed.refresh()?;
        let killed = on(&disk.kill()).open("db")?;
        let read_only = on(&disk).open_read_only("db")?;
        let before_close =
            [&db, &killed, &read_only, &refreshed].map(|it| steps_of_poll(it, "job:"));
        db.close()?;
        let reopened = on(&disk).open("db")?;
        let after_close = steps_of_poll(&reopened, "job:");

        for steps in before_close.into_iter().chain([after_close]) {
            assert!(steps? < 50, "flushed: {is_flushed}");
        }
    }
    Ok(())
}

#[test]
fn thousands_of_queues_are_cheap_to_poll_in_turn() -> Result<()> {
    let db = open()?;
    let queues: Vec<_> = (0..1500).map(|number| format!("{number:04}:")).collect();
    let mut batch = WriteBatch::new();
    for queue in &queues {
        for job in 0..34 {
            batch.delete(format!("{queue}{job:02}"));
        }
    }
    db.write(batch, Durability::Buffered)?;

    for _ in 0..2 {
        STEPS.set(0);
        assert!(queues.iter().all(|queue| db.prefix(queue).next().is_none()));
    }
    assert!(STEPS.get() < 1500 * 10, "{} steps", STEPS.get());
    Ok(())
}

#[test]
fn expired_jobs_are_skipped_only_by_readers_that_find_them_expired() -> Result<()> {
    let options = Options::new().vfs(Arc::new(SimVfs::new())).clock(Clock::Written);
    let db = options.runtime(Arc::new(InlineRuntime::new(1))).open("db")?;
    let mut batch = WriteBatch::new();
    for number in 0..1000 {
        batch.put_with(key(number), "", Attributes::expiring(5));
    }
    db.write(batch, Durability::Buffered)?;

    let early = db.iter();
    let snapshot = db.snapshot();
    let mut time = WriteBatch::new();
    time.set_time(5);
    db.write(time, Durability::Buffered)?;

    assert!(steps_of_poll(&db, "job:")? < 50);
    assert_eq!((early.count(), snapshot.iter().rev().count()), (1000, 1000));
    Ok(())
}

/// An ingest gives the writer a new memtable. A read-only handle keeps its memtable and the recorded
/// runs, if it is refreshed incrementally.
#[test]
fn an_ingest_into_a_recorded_run_is_found() -> Result<()> {
    let disk = Arc::new(SimVfs::new());
    let options = || Options::new().vfs(disk.clone()).runtime(Arc::new(InlineRuntime::new(1)));
    let db = options().open("db")?;
    write(&db, 0..200, true)?;
    db.flush()?;
    write(&db, 0..200, false)?;
    db.flush()?;

    let read_only = options().open_read_only("db")?;
    // Only the refreshes after the first are incremental.
    read_only.refresh()?;
    for handle in [&db, &read_only] {
        assert!(steps_of_poll(handle, "job:")? < 50);
    }

    let mut ingest = db.ingest_writer()?;
    ingest.put(key(100), "")?;
    ingest.commit()?;
    read_only.refresh()?;
    for handle in [&db, &read_only] {
        assert_eq!(keys(handle.iter())?, [key(100)]);
    }
    Ok(())
}

#[test]
fn a_bounded_scan_ignores_later_writes_beyond_its_bounds() -> Result<()> {
    let db = open()?;
    write(&db, [500], true)?;
    let snapshot = db.snapshot();
    write(&db, (0..500).chain(501..1000), true)?;
    STEPS.set(0);
    assert_eq!(keys(snapshot.range(key(500)..key(501)))?, [key(500)]);
    assert_eq!(keys(snapshot.range(key(500)..key(501)).rev())?, [key(500)]);
    assert!(STEPS.get() < 5, "{} steps", STEPS.get());
    Ok(())
}

/// Scans that skip runs of deleted keys must match a sorted set. The histories include puts into
/// those runs, old snapshots and iterators, flushes, and undone transactions.
#[test]
fn scans_that_skip_runs_equal_a_sorted_set() -> Result<()> {
    for seed in 0..by_tier(10, 200) {
        let db = open()?;
        let mut random = SplitMix64::new(seed);
        let mut model = BTreeSet::new();
        // Earlier states: a snapshot, an unused iterator, and the model at that time.
        let mut kept = Vec::new();
        write(&db, 0..400, true)?;
        model.extend(0..400);

        for _ in 0..60 {
            let start = random.below(400);
            let many = start..start + random.below(150);
            match random.below(12) {
                0..=3 => {
                    write(&db, many.clone(), false)?;
                    model.retain(|it| !many.contains(it));
                }
                4..=6 => {
                    write(&db, [start], true)?;
                    model.insert(start);
                }
                7 => {
                    write(&db, many.clone(), true)?;
                    model.extend(many);
                }
                8 => kept.push((db.snapshot(), db.iter(), model.clone())),
                9 if random.below(3) == 0 => db.flush()?,
                9 => {
                    db.delete_range(key(start)..key(start + 20))?;
                    model.retain(|it| !(start..start + 20).contains(it));
                }
                _ => {
                    let mut expected = model.clone();
                    expected.retain(|it| !many.contains(it));
                    expected.insert(start / 2);
                    let expected: Vec<_> = expected.into_iter().map(key).collect();
                    db.transact(move |tx| {
                        let mark = tx.mark();
                        for number in many.clone() {
                            tx.delete(key(number));
                        }
                        tx.put(key(start / 2), "");
                        assert_eq!(keys(tx.prefix(""))?, expected, "seed {seed}");
                        assert!(
                            keys(tx.prefix("").rev())?.iter().rev().eq(&expected),
                            "seed {seed}"
                        );
                        tx.undo_to(mark);
                        Ok::<_, Error>(())
                    })?;
                }
            }

            // Scan the current state, and sometimes an earlier one.
            let earlier = kept
                .get(random.below(8) as usize)
                .map(|(snapshot, _, model)| (snapshot.iter(), model));
            for (pairs, model) in earlier.into_iter().chain([(db.iter(), &model)]) {
                let mut expected: Vec<_> = model.iter().copied().map(key).collect();
                let is_reversed = random.below(2) == 0;
                if is_reversed {
                    expected.reverse();
                }
                let found = if is_reversed { keys(pairs.rev()) } else { keys(pairs) };
                assert_eq!(found?, expected, "seed {seed}");
            }
        }

        for (_, pairs, model) in kept {
            assert!(keys(pairs)?.into_iter().eq(model.into_iter().map(key)), "seed {seed}");
        }
    }
    Ok(())
}

/// One thread puts keys among the deleted keys, while another thread keeps recording dead runs
/// around them.
#[test]
fn a_put_concurrent_with_a_scan_is_never_skipped() -> Result<()> {
    let dir = tempfile::tempdir().unwrap();
    let db = Db::open(dir.path())?;
    let is_done = AtomicBool::new(false);
    write(&db, 0..200, false)?;

    let finds_every_put = || -> Result<bool> {
        for round in 0..by_tier(1000, 20_000) {
            let number = round * 37 % 200;
            write(&db, [number], true)?;
            if keys(db.iter())? != [key(number)] {
                return Ok(false);
            }
            write(&db, [number], false)?;
        }
        Ok(true)
    };

    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_done.load(Ordering::Relaxed) {
                for _pair in db.iter() {}
            }
        });
        // Stop the scanning thread before failing, or the scope would never end.
        let is_found = finds_every_put();
        is_done.store(true, Ordering::Relaxed);
        assert!(is_found?);
        Ok(())
    })
}
