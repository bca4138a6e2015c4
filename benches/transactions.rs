//! Benchmarks transactions, range deletes, keyspaces and TTLs: `cargo bench --bench transactions`.
//!
//! 1. Fifty threads put their own keys, and fifty threads increment one counter, both durably.
//! 2. A queue is appended to and consumed from the front.
//! 3. A scan skips a million deleted keys.
//! 4. A million keys are read in each of three forms: plain, in a keyspace, and in a keyspace with
//!    a TTL. The last keyspace is then dropped.
//!
//! The stores are in the system's temporary directory.

#![allow(clippy::disallowed_methods, reason = "a benchmark reads the clock")]

use std::time::Instant;

use beachdb::{Attributes, Db, Durability, Keyspace, Result, WriteBatch};

const THREADS: u64 = 50;
const EACH: u64 = 2_000;
const QUEUE: u64 = 10_000_000;

/// Calls `work` from all threads, and returns the calls per second.
fn rate(work: impl Fn(u64, u64) -> Result<()> + Sync) -> Result<f64> {
    let began = Instant::now();
    std::thread::scope(|scope| {
        let each = |thread| {
            let work = &work;
            scope.spawn(move || (0..EACH).try_for_each(|n| work(thread, n)))
        };
        let threads: Vec<_> = (0..THREADS).map(each).collect();
        threads.into_iter().try_for_each(|thread| thread.join().expect("no thread panics"))
    })?;
    Ok((THREADS * EACH) as f64 / began.elapsed().as_secs_f64())
}

fn main() -> Result<()> {
    let dir = tempfile::tempdir().expect("a directory");
    let db = Db::open(dir.path().join("sand"))?;
    for round in 1..=3 {
        let puts = rate(|thread, n| db.put(format!("{thread:02}{n:06}"), "12345").map(drop))?;
        let sums = rate(|_, _| db.increment("counter", 1).map(drop))?;
        println!(
            "round {round}: {puts:.0} puts, {sums:.0} increments a second, {:.2}",
            sums / puts
        );
    }
    assert_eq!(db.increment("counter", 0)?, (3 * THREADS * EACH) as i64);

    let key = |n: u64| n.to_be_bytes();
    let queue = Db::open(dir.path().join("queue"))?;
    let mut began = Instant::now();
    for n in 0..QUEUE {
        let mut batch = WriteBatch::new();
        batch.put(key(n), [7; 100]);
        if let Some(first) = n.checked_sub(1000) {
            batch.delete_range(..=key(first));
        }
        queue.write(batch, Durability::Buffered)?;
        if (n + 1) % (QUEUE / 5) == 0 {
            let left = queue.iter().next().transpose()?.map(|(key, _)| key);
            assert_eq!(left, Some(key(n - 999).to_vec()));
            let seconds = began.elapsed().as_secs_f64();
            let size: u64 = queue.stats().levels.iter().map(|level| level.bytes).sum();
            let (rate, size) = (QUEUE as f64 / 5.0 / seconds, size as f64 / 1e6);
            println!("queue: {} appended, {rate:.0} a second, {size:.1} MB of tables", n + 1);
            began = Instant::now();
        }
    }

    let mut batch = WriteBatch::new();
    for n in 0..1_000_002 {
        batch.put(key(n), "a value");
    }
    db.write(batch, Durability::Buffered)?;
    db.compact::<&str, _>(..)?;
    db.delete_range(key(1)..key(1_000_001))?;
    db.flush()?;
    for _ in 0..3 {
        let began = Instant::now();
        assert_eq!(db.range(key(0)..key(2_000_000)).count(), 2);
        println!("a scan over a million deleted keys: {} µs", began.elapsed().as_micros());
    }
    read_and_drop(&Db::open(dir.path().join("spaces"))?)
}

fn read_and_drop(db: &Db) -> Result<()> {
    const KEYS: u64 = 1_000_000;
    let lasting = Attributes::default();
    let lease = Attributes::expiring(u64::MAX - 1);
    let kinds = [
        ("plain", Keyspace::DEFAULT, lasting),
        ("in a keyspace", db.keyspace("apart")?, lasting),
        ("with a deadline", db.keyspace("leases")?, lease),
    ];
    for (_, keyspace, attributes) in kinds {
        let mut batch = WriteBatch::new();
        for n in 0..KEYS {
            batch.put_with(keyspace.key(n.to_be_bytes()), [7; 100], attributes);
        }
        db.write(batch, Durability::Buffered)?;
    }
    db.compact::<&str, _>(..)?;
    for round in 1..=4 {
        for (what, keyspace, _) in kinds {
            let began = Instant::now();
            for n in 0..KEYS {
                let key = keyspace.key((n * 7919 % KEYS).to_be_bytes());
                assert!(db.get_with(&key, <[u8]>::len)? == Some(100));
            }
            let gets = began.elapsed().as_nanos() as u64 / KEYS;
            let began = Instant::now();
            assert_eq!(db.prefix(keyspace).count() as u64, KEYS);
            let scan = began.elapsed().as_nanos() as u64 / KEYS;
            println!("round {round}, {what}: {gets} ns a get, {scan} ns a pair of a scan");
        }
    }
    let size = || db.stats().levels.iter().map(|level| level.bytes).sum::<u64>() as f64 / 1e6;
    let (began, before) = (Instant::now(), size());
    db.delete_prefix(kinds[2].1)?;
    let dropped = began.elapsed();
    db.flush()?;
    db.wait_for_compactions()?;
    println!(
        "a keyspace of a million keys: dropped in {} µs, its space is back after {} ms, {before:.0} -> {:.0} MB",
        dropped.as_micros(),
        began.elapsed().as_millis(),
        size()
    );
    Ok(())
}
