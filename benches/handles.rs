//! Measures what keyspace handles and borrowing transactions cost:
//! `cargo bench --bench handles -- [ROUNDS]`.
//!
//! Gets, buffered puts and full scans go through `Db` with a `Keyspace` number, and through a
//! `KeyspaceHandle`. They are measured in CPU time. Durable increments from eight threads go through
//! `transact` and through `transaction`, and are measured in wall-clock time. A ratio above 1 means
//! that the handle or `transaction` is slower.
//!
//! The stores are in the system's temporary directory.

#![allow(clippy::disallowed_methods, reason = "a benchmark reads the clock")]

mod harness;

use std::hint::black_box;
use std::time::{Duration, Instant};

use beachdb::{Db, Durability, Result, WriteBatch};
use harness::{binary, cpu_ns, median, scatter};

const VALUE: &[u8] = &[7; 100];
const THREAD_COUNT: usize = 8;
/// One scan is too short to measure.
const SCANS_PER_ROUND: u64 = 5;
const TRANSACTION_ROUND: Duration = Duration::from_millis(50);

fn main() -> Result<()> {
    let (count, rounds) = harness::entries_and_rounds(100_000, 31);
    compare_reads(count, rounds)?;
    compare(
        "buffered put, handle / number",
        rounds,
        || {
            in_new_store(|db| {
                let number = db.keyspace("data")?;
                cpu_ns_each(count, |n| db.put_buffered(number.key_ref(&binary(n)), VALUE))
            })
        },
        || {
            in_new_store(|db| {
                let handle = db.open_keyspace("data")?;
                cpu_ns_each(count, |n| handle.put_buffered(binary(n), VALUE))
            })
        },
    )?;
    in_new_store(|db| {
        compare(
            "durable increment, transaction / transact",
            rounds,
            || concurrent_ns_each(|| db.transact(|tx| tx.increment("counter", 1))),
            || concurrent_ns_each(|| db.transaction(|tx| tx.increment("counter", 1))),
        )
    })
}

/// Compares gets and scans on one compacted keyspace that fits into the block cache.
fn compare_reads(count: u64, rounds: u64) -> Result<()> {
    in_new_store(|db| {
        let (number, handle) = (db.keyspace("data")?, db.open_keyspace("data")?);
        let mut batch = WriteBatch::new();
        for n in 0..count {
            handle.within(&mut batch).put(binary(n), VALUE);
        }
        db.write(batch, Durability::Buffered)?;
        db.compact_all()?;

        let key = |n: u64| binary(scatter(n) % count);
        compare(
            "get, handle / number",
            rounds,
            || cpu_ns_each(count, |n| db.get(number.key_ref(&key(n)))),
            || cpu_ns_each(count, |n| handle.get(key(n))),
        )?;
        compare(
            "pair of a full scan, handle / number",
            rounds,
            || Ok(cpu_ns_each(SCANS_PER_ROUND, |_| drain(db.prefix(number)))? / count as f64),
            || Ok(cpu_ns_each(SCANS_PER_ROUND, |_| drain(handle.iter()))? / count as f64),
        )
    })
}

/// Measures both variants in each round, and prints the median of the rounds' ratios. The order
/// alternates, so that neither variant always runs on the caches that the other one has filled.
fn compare(
    name: &str,
    rounds: u64,
    baseline: impl Fn() -> Result<f64>,
    candidate: impl Fn() -> Result<f64>,
) -> Result<()> {
    let (mut baseline_ns, mut candidate_ns) = (Vec::new(), Vec::new());
    for round in 0..rounds.max(1) {
        if round.is_multiple_of(2) {
            baseline_ns.push(baseline()?);
            candidate_ns.push(candidate()?);
        } else {
            candidate_ns.push(candidate()?);
            baseline_ns.push(baseline()?);
        }
    }
    let ratio = median(candidate_ns.iter().zip(&baseline_ns).map(|(a, b)| a / b).collect());
    println!("{name}: {ratio:.3} ({:.0} ns / {:.0} ns)", median(candidate_ns), median(baseline_ns));
    Ok(())
}

fn in_new_store<T>(work: impl FnOnce(&Db) -> Result<T>) -> Result<T> {
    let dir = tempfile::tempdir().expect("a directory");
    let db = Db::open(dir.path())?;
    work(&db)
}

/// Calls `work` `count` times, and returns the CPU time of one call.
fn cpu_ns_each<T>(count: u64, work: impl Fn(u64) -> Result<T>) -> Result<f64> {
    let began = cpu_ns();
    for n in 0..count {
        black_box(work(n)?);
    }
    Ok((cpu_ns() - began) as f64 / count as f64)
}

/// Calls `work` from all threads for one round, and returns the elapsed time divided by the calls.
fn concurrent_ns_each(work: impl Fn() -> Result<i64> + Sync) -> Result<f64> {
    let began = Instant::now();
    let repeat = || -> Result<u64> {
        let mut calls = 0;
        while calls == 0 || began.elapsed() < TRANSACTION_ROUND {
            work()?;
            calls += 1;
        }
        Ok(calls)
    };
    let calls: Result<u64> = std::thread::scope(|scope| {
        let threads: Vec<_> = (0..THREAD_COUNT).map(|_| scope.spawn(repeat)).collect();
        threads.into_iter().map(|thread| thread.join().expect("no thread panics")).sum()
    });
    Ok(began.elapsed().as_nanos() as f64 / calls? as f64)
}

fn drain<T>(pairs: impl Iterator<Item = Result<T>>) -> Result<()> {
    for pair in pairs {
        black_box(pair?);
    }
    Ok(())
}
