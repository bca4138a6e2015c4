//! Benchmarks the write path through the public API:
//! `cargo bench --bench puts -- [WORKLOAD [COUNT]]`.
//!
//! Keys have 16 bytes and values 100. The workloads are:
//! - `seq` and `random` fill a store with `Buffered` writes, once without flushes and once with a
//!   memtable of 64 MiB.
//! - `batch` writes the random keys in batches of 100.
//! - `threads` fills a store from several threads.
//! - `sync` makes durable puts from one thread, and `group` from many threads.
//! - `merging` is `sync` while compactions run and all other cores are busy.

#![allow(clippy::disallowed_methods, reason = "a benchmark reads the clock")]

mod harness;

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use beachdb::{Db, Durability, Options, WriteBatch};
use harness::{Key, binary, cpu_ns, decimal};

const VALUE_SIZE: usize = 100;

fn main() {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let mut words = arguments.iter().filter(|argument| !argument.starts_with("--"));
    let workload = words.next().map_or("all", String::as_str);
    let requested = words.next().and_then(|count| count.parse().ok());
    let count =
        |usual: u64| if harness::is_measuring() { requested.unwrap_or(usual) } else { 1000 };
    let is_selected = |name: &str| workload == "all" || workload == name;

    for (name, key) in [("seq", decimal as fn(u64) -> Key), ("random", binary)] {
        for (place, memtable_size) in [("memory", 1 << 30), ("64 MiB", 64 << 20)] {
            if is_selected(name) {
                fill(&format!("{name}, {place}"), memtable_size, count(2_000_000), 1, 1, key);
            }
        }
    }
    if is_selected("batch") {
        fill("random, batches of 100", 1 << 30, count(2_000_000), 1, 100, binary);
    }
    if is_selected("threads") {
        for threads in [2, 8, 16, 64] {
            fill(
                &format!("random, {threads} threads"),
                1 << 30,
                count(1_000_000),
                threads,
                1,
                binary,
            );
        }
    }
    if is_selected("sync") {
        durable("durable, 1 thread", count(5_000), 1);
    }
    if is_selected("merging") {
        durable_while_compacting(count(2_000_000));
    }
    if is_selected("group") {
        for threads in [2, 8, 16, 64] {
            durable(&format!("durable, {threads} threads"), count(50_000), threads);
        }
    }
}

/// Creates a store in a temporary directory, which is removed when the `TempDir` is dropped.
fn store(memtable_size: u64) -> (tempfile::TempDir, Db) {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let db = Options::new().memtable_size(memtable_size).open(dir.path().join("store"));
    (dir, db.expect("a new store"))
}

fn fill(name: &str, memtable_size: u64, count: u64, threads: u64, batch: u64, key: fn(u64) -> Key) {
    let (_dir, db) = store(memtable_size);
    let each = count / threads;
    let work = |thread: u64| {
        let mut value = [b'v'; VALUE_SIZE];
        let mut next = thread * each;
        let end = next + each;
        while next < end {
            let mut puts = WriteBatch::new();
            for _ in 0..batch.min(end - next) {
                value[..8].copy_from_slice(&next.to_le_bytes());
                puts.put(key(next), value);
                next += 1;
            }
            db.write(puts, Durability::Buffered).expect("a put");
        }
    };
    let start = cpu_ns();
    let ns = elapsed(threads, &work) as f64 / (each * threads) as f64;
    // This is the CPU time of this thread only. Other threads are not measured.
    let cpu = (cpu_ns() - start) as f64 / (each * threads) as f64;
    println!("{name:<28} {ns:>8.0} ns a put {cpu:>8.0} ns of processor {:>7.0} k/s", 1e6 / ns);
}

/// Loads `count` pairs, then measures durable puts for as long as a full compaction runs.
fn durable_while_compacting(count: u64) {
    let (_dir, db) = store(4 << 20);
    let mut batch = WriteBatch::new();
    for n in 0..count {
        batch.put(binary(n), [b'v'; VALUE_SIZE]);
        if batch.len() == 1000 || n + 1 == count {
            db.write(std::mem::take(&mut batch), Durability::Buffered).expect("a put");
        }
    }
    let is_merged = AtomicBool::new(false);
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let mut times = Vec::new();
    std::thread::scope(|scope| {
        scope.spawn(|| {
            db.compact::<&[u8], _>(..).expect("merged");
            is_merged.store(true, Ordering::Relaxed);
        });
        for _ in 1..cores {
            scope.spawn(|| {
                while !is_merged.load(Ordering::Relaxed) {
                    std::hint::spin_loop()
                }
            });
        }
        loop {
            let start = Instant::now();
            db.put(binary(times.len() as u64), [b'v'; VALUE_SIZE]).expect("a put");
            times.push(start.elapsed().as_nanos() as u64);
            if is_merged.load(Ordering::Relaxed) {
                break;
            }
        }
    });
    let ns = times.iter().sum::<u64>() as f64 / times.len() as f64;
    print_times("durable, while merging", ns, times);
}

fn durable(name: &str, count: u64, threads: u64) {
    let (_dir, db) = store(1 << 30);
    let each = count / threads;
    let times = std::sync::Mutex::new(Vec::new());
    let work = |thread: u64| {
        let mut own = Vec::with_capacity(each as usize);
        for n in thread * each..(thread + 1) * each {
            let start = Instant::now();
            db.put(binary(n), [b'v'; VALUE_SIZE]).expect("a put");
            own.push(start.elapsed().as_nanos() as u64);
        }
        times.lock().expect("no panic").extend(own);
    };
    let ns = elapsed(threads, &work) as f64 / (each * threads) as f64;
    print_times(name, ns, times.into_inner().expect("no panic"));
}

fn print_times(name: &str, ns: f64, mut times: Vec<u64>) {
    times.sort_unstable();
    let at = |part: f64| times[(times.len() as f64 * part) as usize] as f64 / 1000.0;
    let (median, p99) = (at(0.5), at(0.99));
    println!("{name:<28} {:>8.1} k/s  median {median:>7.0} us  p99 {p99:>7.0} us", 1e6 / ns);
}

fn elapsed(threads: u64, work: &(impl Fn(u64) + Sync)) -> u64 {
    let start = Instant::now();
    if threads == 1 {
        work(0);
    } else {
        std::thread::scope(|scope| {
            for thread in 0..threads {
                scope.spawn(move || work(thread));
            }
        });
    }
    start.elapsed().as_nanos() as u64
}
