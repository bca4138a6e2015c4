//! The upkeep of a store costs in proportion to its writes. These are small versions of
//! `benches/lives.py` and `benches/slow_writers.rs`.

use std::collections::BTreeMap;
use std::time::Duration;

use beachdb::runtime::Runtime;

use super::machine::{Machine, put, size};
use super::*;
use crate::support::noise;

/// Returns the keys that the command with this number writes, each with the size of its value. The
/// size 0 deletes the key.
type Life = fn(u64) -> Vec<(u64, usize)>;

fn scatter(number: u64) -> u64 {
    u64::from_le_bytes(noise(number, 8).try_into().expect("eight bytes"))
}

/// Each handle stands for one command.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn short_commands_read_little_and_leave_few_runs_and_little_garbage() {
    let lives: [(&str, u64, Life); 6] = [
        ("counters", 100, |n| vec![(n % 10, 8)]),
        ("cache", 150, |n| vec![(scatter(n) % 30, 100_000)]),
        ("queue", 150, |n| vec![(n + 20, 100_000), (n, 0)]),
        ("files", 100, |n| vec![if n % 5 == 0 { (scatter(n) % 6, 1 << 20) } else { (9, 8) }]),
        ("updates", 25, |n| (0..100).map(|k| (scatter(100 * n + k) % 1000, 4000)).collect()),
        ("inserts", 15, |n| (0..45).map(|k| (scatter(100 * n + k), 100_000)).collect()),
    ];
    for (name, commands, life) in lives {
        let machine = Machine::new();
        let mut live = BTreeMap::new();
        let mut bytes_put = 0;
        for command in 0..commands {
            let db = machine.options().open(DIR).expect("a store");
            let live_bytes: u64 = live.values().sum();
            assert!(size(&db) <= 2 * live_bytes + (1 << 20), "{name}: {} bytes", size(&db));
            assert!(db.stats().read_amplification <= 8, "{name}: too many runs");

            for (key, size) in life(command) {
                if size == 0 {
                    db.delete_buffered(key.to_be_bytes()).expect("delete");
                } else {
                    put(&db, key, size);
                }
                live.insert(key, size as u64);
                bytes_put += size as u64;
            }
            db.close().expect("close");
        }

        let read = machine.take_bytes_read();
        assert!(read <= 8 * bytes_put, "{name}: {read} bytes read for {bytes_put}");
    }
}

#[test]
fn small_puts_never_read_the_large_values() {
    let machine = Machine::new();
    let open = || machine.options().open(DIR).expect("a store");
    let db = open();
    for number in 0..10 {
        db.put(format!("photo:{}.jpg", 10 * number), noise(number, 500_000)).expect("put");
    }
    db.compact_all().expect("compact");
    machine.take_bytes_read();

    for minute in 0..10 {
        db.put("photo:5:views", minute.to_string()).expect("put");
        machine.idle_for_minutes(1);
    }
    db.close().expect("close");
    for command in 0..70 {
        let db = open();
        db.put(format!("photo:{command}:views"), "1").expect("put");
        db.close().expect("close");
    }

    let read = machine.take_bytes_read();
    assert!(read < 100_000, "{read} bytes");
}

#[test]
fn a_heartbeat_causes_no_survey() {
    let machine = Machine::new();
    let db = machine.open(Strategy::Hybrid);
    for number in 0..1000 {
        put(&db, number, 1000);
    }
    db.compact_all().expect("compact");
    machine.idle_for_minutes(2);
    machine.take_bytes_read();

    for _ in 0..20 {
        put(&db, 500, 10);
        machine.idle_for_minutes(1);
    }

    let read = machine.take_bytes_read();
    assert!(read < 4000, "{read} bytes");
}

/// Fills 30 memtables, each in `seconds`, of which about eight stay live. Returns the bytes of all
/// SSTables that were written.
fn bytes_written(is_series: bool, seconds: u64) -> u64 {
    let machine = Machine::new();
    let db = machine.open(Strategy::Hybrid);
    for number in 0..30 * 60u64 {
        if is_series {
            let ttl = db.expiring_in(Duration::from_secs(8 * seconds));
            db.put_with(number.to_be_bytes(), noise(number, 4000), ttl).expect("put");
        } else {
            put(&db, scatter(number) % 480, 4000);
        }
        machine.runtime.sleep_us(seconds * 1_000_000 / 60);
        machine.runtime.run_until_idle();
    }
    db.stats().lifetime.flushed_bytes + db.stats().compacted_bytes_out
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn slow_writes_cost_about_as_much_as_fast_ones() {
    for is_series in [false, true] {
        let fast = bytes_written(is_series, 1);
        let slow = bytes_written(is_series, 600);
        assert!(slow <= fast * 3 / 2, "{slow} and {fast} bytes; series: {is_series}");
    }
}

#[test]
fn an_sstable_that_soon_expires_whole_is_not_rewritten() {
    let machine = Machine::new();
    let db = machine.open(Strategy::Hybrid);
    for number in 0..50u64 {
        let ttl = db.expiring_in(Duration::from_secs(60 + 10 * number));
        db.put_with(number.to_be_bytes(), noise(number, 4000), ttl).expect("put");
    }
    db.flush().expect("flush");

    machine.idle_for_minutes(11);

    assert_eq!((size(&db), db.stats().compacted_bytes_out), (0, 0));
}

/// The uncompressed tombstones in L0 exceed the limit on garbage, but no SSTable is worth a rewrite.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn an_idle_store_whose_garbage_is_not_worth_a_rewrite_stops_reading() {
    let machine = Machine::new();
    let db = machine.options().open(DIR).expect("a store");
    let mut puts = beachdb::WriteBatch::new();
    let mut deletes = beachdb::WriteBatch::new();
    for n in 0..300_000 {
        let url = format!(
            "https://shop.example/products/{:06}/reviews?language=en&sort=newest&page={}",
            n / 5,
            n % 5
        );
        puts.put(&url, "");
        if n % 10 == 0 {
            deletes.delete(&url);
        }
    }

    for batch in [puts, deletes] {
        db.write(batch, beachdb::Durability::Buffered).expect("a write");
        db.flush().expect("a flush");
        machine.idle_for_minutes(30);
    }

    machine.take_bytes_read();
    machine.idle_for_minutes(10);
    assert_eq!(machine.take_bytes_read(), 0);
}
