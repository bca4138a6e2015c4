//! Compares the cost of the same writes at two paces, on a simulated clock.
//!
//! usage: cargo bench --no-default-features --bench slow_writers [-- MEMTABLES...]
//!
//! A fast writer fills a memtable of 1 MiB in a second, and a slow writer in ten minutes. The bytes
//! read need Linux. The bytes written are those of the WAL and the SSTables.

#![allow(clippy::disallowed_methods, reason = "the benchmark reads the kernel's counters")]

mod harness;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use beachdb::runtime::Runtime;
use beachdb::runtime::inline::InlineRuntime;
use beachdb::{Durability, Options, WriteBatch};

type Outcome<T> = Result<T, Box<dyn std::error::Error>>;

const VALUE_SIZE: u64 = 1000;
const KEYS_PER_MEMTABLE: u64 = 1000;
const STEPS_PER_MEMTABLE: u64 = 20;

#[derive(Clone, Copy)]
enum Workload {
    Overwrites,
    Queue,
    /// This many series, whose values have a TTL.
    Series(u64),
    /// Random keys, whose values have a TTL.
    Sessions,
}

struct Cost {
    /// The bytes read and written for each byte that was put.
    read: f64,
    written: f64,
    runs_max: u64,
    /// The largest size of the SSTables, and the final size of the directory, in MiB.
    tables_max: f64,
    directory: f64,
}

fn bytes_read() -> Option<u64> {
    std::fs::read_to_string("/proc/self/io").ok()?.split_whitespace().nth(1)?.parse().ok()
}

fn directory_size(dir: &Path) -> Outcome<u64> {
    std::fs::read_dir(dir)?.map(|entry| Ok(entry?.metadata()?.len())).sum()
}

/// Writes `memtables` memtables, each in `seconds`. The data of `live` memtables stays live.
fn measure(workload: Workload, live: u64, memtables: u64, seconds: u64) -> Outcome<Cost> {
    let dir = tempfile::tempdir()?;
    let runtime = InlineRuntime::new(1);
    let options = Options::new().memtable_size(1 << 20).table_size(1 << 20);
    let db = options.runtime(Arc::new(runtime.clone())).open(dir.path())?;
    let live_keys = live * KEYS_PER_MEMTABLE;
    let read_before = bytes_read().unwrap_or(0);

    let mut runs_max = 0;
    let mut tables_max = 0;
    let mut batch = WriteBatch::new();
    for number in 1..=memtables * KEYS_PER_MEMTABLE {
        let value: Vec<u8> =
            (0..VALUE_SIZE / 8).flat_map(|_| runtime.random_u64().to_le_bytes()).collect();
        let ttl = db.expiring_in(Duration::from_secs(live * seconds));
        match workload {
            Workload::Overwrites => {
                batch.put(format!("{:08}", runtime.random_u64() % live_keys), value)
            }
            Workload::Queue => batch
                .put(format!("{:08}", number + live_keys), value)
                .delete(format!("{number:08}")),
            Workload::Series(count) => {
                batch.put_with(format!("{:02}:{number:08}", number % count), value, ttl)
            }
            Workload::Sessions => batch.put_with(format!("{:x}", runtime.random_u64()), value, ttl),
        };

        if number % (KEYS_PER_MEMTABLE / STEPS_PER_MEMTABLE) == 0 {
            db.write(std::mem::take(&mut batch), Durability::Buffered)?;
            runtime.sleep_us(seconds * 1_000_000 / STEPS_PER_MEMTABLE);
            runtime.run_until_idle();
            let stats = db.stats();
            runs_max = runs_max.max(stats.read_amplification);
            tables_max = tables_max.max(stats.levels.iter().map(|level| level.bytes).sum::<u64>());
        }
    }

    let stats = db.stats();
    let put = (memtables * KEYS_PER_MEMTABLE * VALUE_SIZE) as f64;
    let written = stats.wal_bytes + stats.lifetime.flushed_bytes + stats.compacted_bytes_out;
    Ok(Cost {
        read: (bytes_read().unwrap_or(0) - read_before) as f64 / put,
        written: written as f64 / put,
        runs_max,
        tables_max: tables_max as f64 / f64::from(1 << 20),
        directory: directory_size(dir.path())? as f64 / f64::from(1 << 20),
    })
}

fn main() -> Outcome<()> {
    let mut lengths: Vec<u64> = harness::numbers().collect();
    if lengths.is_empty() {
        lengths = if harness::is_measuring() { vec![40, 400] } else { vec![1] };
    }

    println!(
        "| Writes | MB live | MB put | Written per byte | Read per byte | Sorted runs | MiB of SSTables | MiB on disk |"
    );
    println!("|---{}|", "|---:".repeat(7));
    for (name, workload, live) in [
        ("overwrites", Workload::Overwrites, 2),
        ("overwrites", Workload::Overwrites, 8),
        ("overwrites", Workload::Overwrites, 64),
        ("queue", Workload::Queue, 8),
        ("one series with a TTL", Workload::Series(1), 8),
        ("16 series with a TTL", Workload::Series(16), 8),
        ("random keys with a TTL", Workload::Sessions, 8),
    ] {
        for &memtables in &lengths {
            let slow = measure(workload, live, memtables, 600)?;
            let fast = measure(workload, live, memtables, 1)?;
            let cells = [
                format!("{:.2} ({:.2})", slow.written, fast.written),
                format!("{:.1} ({:.1})", slow.read, fast.read),
                format!("{} ({})", slow.runs_max, fast.runs_max),
                format!("{:.0} ({:.0})", slow.tables_max, fast.tables_max),
                format!("{:.0} ({:.0})", slow.directory, fast.directory),
            ];
            println!("| {name} | {live} | {memtables} | {} |", cells.join(" | "));
        }
    }
    Ok(())
}
