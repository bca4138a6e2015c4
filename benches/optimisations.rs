//! Times the workloads of the table of optimisations in docs/internals/architecture.md that `beach bench` lacks.
//!
//! Usage: `cargo bench -q --no-default-features --bench optimisations [ROUNDS]`
//!
//! Each line has a workload and the median of its rounds. To find the gain of a mechanism, switch it off in the
//! source, and run the benchmark again.
#![allow(clippy::disallowed_methods, reason = "a benchmark reads the clock")]

mod harness;

use std::time::{Duration, Instant};

use beachdb::{Db, Options, Result};
use harness::{binary, decimal, median, scatter};

/// A workload fills a store with about this many entries, and returns the time of its measured part.
type Workload = fn(&Db, u64) -> Result<Duration>;

const WORKLOADS: &[(&str, u64, Workload)] = &[
    ("queue", 10_000, queue),
    ("old-versions", 100_000, old_versions),
    ("long-prefixes", 1_000_000, long_prefixes),
    ("large-values", 1_500, large_values),
    ("multi-get", 1_000_000, multi_get),
];

const VALUE: [u8; 100] = [b'v'; 100];

fn main() -> Result<()> {
    for (name, count, workload) in WORKLOADS {
        let (count_max, rounds) = harness::entries_and_rounds(*count, 5);
        let mut times_ms = Vec::new();
        for _ in 0..rounds {
            let dir = tempfile::tempdir().expect("a directory");
            let db = Options::new().memory_size(1 << 30).auto_compact(false).open(dir.path())?;
            times_ms.push(workload(&db, count_max.min(*count))?.as_secs_f64() * 1000.0);
        }
        println!("{name}: {:.2} ms", median(times_ms));
    }
    Ok(())
}

/// Scans for the oldest job and deletes it, until the queue is empty.
fn queue(db: &Db, count: u64) -> Result<Duration> {
    for job in 0..count {
        db.put_buffered(decimal(job), VALUE)?;
    }

    let start = Instant::now();
    while let Some((key, _)) = db.iter().next().transpose()? {
        db.delete_buffered(&key[..])?;
    }
    Ok(start.elapsed())
}

/// Scans a store that has many versions of one key, a hundred times.
fn old_versions(db: &Db, count: u64) -> Result<Duration> {
    for _ in 0..count {
        db.put_buffered("counter", VALUE)?;
    }

    let start = Instant::now();
    for _ in 0..100 {
        assert_eq!(db.iter().count(), 1);
    }
    Ok(start.elapsed())
}

/// Gets cached keys that differ only after a long prefix.
fn long_prefixes(db: &Db, count: u64) -> Result<Duration> {
    let key = |number: u64| format!("tenant:{:04}:order:{:016x}", number % 100, scatter(number));
    let keys: Vec<String> = (0..count).map(key).collect();
    fill_cache(db, &keys)?;

    let start = Instant::now();
    for key in &keys {
        assert!(db.get(key.as_str())?.is_some());
    }
    Ok(start.elapsed())
}

/// Compacts two SSTables whose values have 100 kB, and compress to about half.
fn large_values(db: &Db, count: u64) -> Result<Duration> {
    for number in 0..count {
        let words = (0..12_500).map(|index| scatter(number << 16 | (index / 2)));
        db.put_buffered(binary(number), words.flat_map(u64::to_le_bytes).collect::<Vec<u8>>())?;
        if number == count / 2 {
            db.flush()?;
        }
    }
    db.flush()?;

    let start = Instant::now();
    db.compact_all()?;
    Ok(start.elapsed())
}

/// Gets cached keys, sixteen at a time.
fn multi_get(db: &Db, count: u64) -> Result<Duration> {
    let keys: Vec<_> = (0..count).map(binary).collect();
    fill_cache(db, &keys)?;

    let start = Instant::now();
    for group in keys.chunks(16) {
        assert!(db.multi_get(group.iter().map(|key| &key[..]))?.iter().all(Option::is_some));
    }
    Ok(start.elapsed())
}

/// Stores the keys in one sorted run, and reads each of them once.
fn fill_cache(db: &Db, keys: &[impl AsRef<[u8]>]) -> Result<()> {
    for key in keys {
        db.put_buffered(key.as_ref(), VALUE)?;
    }
    db.compact_all()?;
    for key in keys {
        db.get(key.as_ref())?;
    }
    Ok(())
}
