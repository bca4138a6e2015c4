//! Benchmarks stores with many SSTables: `cargo bench --bench manifest -- [TABLES …]`.
//!
//! One ingest creates SSTables of one pair each. The benchmark then measures the CPU time to open
//! the store, which reads the manifest, the time of a flush, and the time of another ingest into
//! the same level. Creating so many files is slow; `TMPDIR=/dev/shm` makes it faster.

#![allow(clippy::disallowed_methods, reason = "a benchmark reads the clock")]

mod harness;

use std::time::Instant;

use beachdb::{Db, Options};
use harness::{cpu_ns, median};

fn main() {
    let requested: Vec<u64> = harness::numbers().collect();
    let counts = match (harness::is_measuring(), requested.is_empty()) {
        (false, _) => vec![100],
        (true, true) => vec![10_000, 30_000, 100_000],
        (true, false) => requested,
    };
    println!("{:>8} {:>10} {:>10} {:>10}   milliseconds", "tables", "open", "flush", "ingest");
    for count in counts {
        measure(count).expect("a store of many tables");
    }
}

fn measure(count: u64) -> beachdb::Result<()> {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let options = Options::new().table_size(1);
    let db = options.clone().open(dir.path().join("store"))?;
    ingest(&db, (0..count).map(|n| 10 * n))?;
    db.close()?;

    let mut times = Vec::new();
    let mut db = None;
    for _ in 0..5 {
        drop(db.take());
        let started = cpu_ns();
        db = Some(options.clone().open(dir.path().join("store"))?);
        times.push((cpu_ns() - started) as f64 / 1e6);
    }
    let open = median(times);
    let Some(db) = db else { return Ok(()) };
    db.stop_compactions();
    let mut flushes = Vec::new();
    let mut ingests = Vec::new();
    for n in 0..5 {
        db.put("key", "value")?;
        let started = Instant::now();
        db.flush()?;
        flushes.push(started.elapsed().as_secs_f64() * 1e3);
        let started = Instant::now();
        ingest(&db, [10 * n + 5])?;
        ingests.push(started.elapsed().as_secs_f64() * 1e3);
    }
    println!("{count:>8} {open:>10.2} {:>10.2} {:>10.2}", median(flushes), median(ingests));
    Ok(())
}

fn ingest(db: &Db, keys: impl IntoIterator<Item = u64>) -> beachdb::Result<()> {
    let mut writer = db.ingest_writer()?;
    for key in keys {
        writer.put(key.to_be_bytes(), "value")?;
    }
    writer.commit().map(drop)
}
