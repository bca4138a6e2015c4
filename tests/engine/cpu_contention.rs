//! A store on a machine whose CPUs are busy with other threads.

use std::hint;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use beachdb::runtime::Runtime;
use beachdb::runtime::threads::ThreadRuntime;
use beachdb::{Db, Durability, Options, WriteBatch};

use crate::stores::history::Dice;

const DURATION_US: u64 = 4_000_000;

/// Writes half a megabyte per second, which is a hundredth of the compaction throughput of one
/// thread.
fn write_slowly(db: &Db) {
    let clock = ThreadRuntime::default();
    let (started, mut dice, mut written) = (clock.monotonic_us(), Dice::new(5, 0), 0);
    while clock.monotonic_us() - started < DURATION_US {
        if written * 2 > clock.monotonic_us() - started {
            clock.sleep_us(1_000);
            continue;
        }
        let mut batch = WriteBatch::new();
        batch.put(dice.below(10_000).to_string(), [b'v'; 1000]);
        db.write(batch, Durability::Buffered).expect("write");
        written += 1000;
    }
}

/// Runs two spinning threads per CPU for four seconds. Compaction needs only a few percent of one
/// CPU, and if it gets that, the writer is hardly ever throttled. A compaction thread with idle
/// priority would make no progress in that time, and the writer would wait for locks that it holds.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn busy_neighbours_do_not_starve_compaction() {
    let dir = tempfile::tempdir().expect("a directory");
    let options = Options::new().memtable_size(64 << 10).table_size(64 << 10);
    let db = options.open(dir.path().join("sand")).expect("a store");
    let is_over = AtomicBool::new(false);
    let busy = 2 * thread::available_parallelism().map_or(1, usize::from);

    thread::scope(|scope| {
        for _ in 0..busy {
            scope.spawn(|| {
                while !is_over.load(Ordering::Relaxed) {
                    hint::spin_loop()
                }
            });
        }

        let writer = scope.spawn(|| write_slowly(&db));
        let written = writer.join();
        is_over.store(true, Ordering::Relaxed);
        assert!(written.is_ok(), "the writer failed");
    });

    let stats = db.stats();
    let stalls = stats.stalls;
    println!("{stalls:?}, {} flushes, {} compactions", stats.flushes, stats.compactions);
    assert!(stats.flushes > 8 && stats.compactions > 0, "nothing was merged");
    let slept = stalls.debt.1 + stalls.memory.1 + stalls.stop.1;
    assert!(slept < DURATION_US / 3, "the writer slept {slept} us: {stalls:?}");
}
