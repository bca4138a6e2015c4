//! Whole lives of a store stay within the bounds of "The cost of flushes and compactions" in
//! `docs/reference/guarantees.md`. `BEACH_LIVES=100..200` chooses the seeds of the generated lives, and
//! `--nocapture` shows how close each life comes to each bound.

mod generator;

use std::collections::BTreeMap;

use beachdb::runtime::Runtime;
use beachdb::{Db, Durability, Options, Strategy};

use super::machine::{Machine, size};
use crate::stores::history::DIR;
use crate::support::{by_tier, chosen_seeds};
use generator::{Handles, Life, Work, Writer};

/// The bounds that depend on the strategy.
struct Bounds {
    /// The bytes written to SSTables, for each byte put.
    written: u64,
    /// The size of the SSTables, for each byte that was live at the peak.
    busy_space: u64,
    /// The size of an idle store's SSTables, for each live byte.
    idle_space: f64,
    sorted_runs: u64,
}

impl Bounds {
    fn of(strategy: Strategy) -> Bounds {
        match strategy {
            Strategy::Hybrid => {
                Bounds { written: 10, busy_space: 2, idle_space: 1.5, sorted_runs: 10 }
            }
            Strategy::Leveled => {
                Bounds { written: 20, busy_space: 2, idle_space: 1.5, sorted_runs: 10 }
            }
            _ => Bounds { written: 5, busy_space: 4, idle_space: 4.0, sorted_runs: 16 },
        }
    }
}

/// The bytes that a check for garbage may read on average. They do not shrink with the other sizes.
const CHECK_SIZE: u64 = 5 << 20;

/// One life in progress.
struct Run<'a> {
    life: &'a Life,
    bounds: Bounds,
    machine: Machine,
    writer: Writer<'a>,
    peak_live_size: u64,
    /// The highest share of each bound that the life has used.
    usage: BTreeMap<&'static str, f64>,
}

fn assert_stays_within_bounds(life: &Life) {
    let mut run = Run {
        life,
        bounds: Bounds::of(life.strategy),
        machine: Machine::new(),
        writer: Writer::new(life),
        peak_live_size: 0,
        usage: BTreeMap::new(),
    };
    run.load_cold_data();
    let db = run.write_rounds();
    if life.handles == Handles::Closed {
        run.measure_first_keys("first key after close");
    }
    run.rest(&db);
    run.measure_first_keys("first key when idle");

    println!("{:.2?} in {life:?}", run.usage);
    run.usage.retain(|_, share| *share > 1.0);
    assert!(run.usage.is_empty(), "exceeded bounds: {:.2?} in {life:?}", run.usage);
}

impl Run<'_> {
    fn options(&self) -> Options {
        let options = self.machine.options().strategy(self.life.strategy);
        options.memtable_size(self.life.memtable_size).table_size(self.life.table_size)
    }

    fn open(&self) -> Db {
        self.options().open(DIR).expect("a store")
    }

    fn record(&mut self, name: &'static str, measured: u64, bound: u64) {
        let share = self.usage.entry(name).or_default();
        *share = share.max(measured as f64 / bound as f64);
    }

    fn load_cold_data(&mut self) {
        let db = self.open();
        db.write(self.writer.cold_data(), Durability::Buffered).expect("write");
        db.compact_all().expect("compact");
        db.close().expect("close");
        self.machine.take_bytes_read();
    }

    /// Returns the open store after the last round.
    fn write_rounds(&mut self) -> Db {
        let life = self.life;
        let runtime = self.machine.runtime.clone();
        let mut db = self.open();
        let written_before = bytes_written(&db);

        for round in 0..life.round_count {
            runtime.sleep_us(life.round_seconds * 1_000_000);
            db.write(self.writer.round(&db, round), Durability::Buffered).expect("write");
            if life.flushes_each_round || db.stats().immutable_memtables > 0 {
                db.flush().expect("flush");
            }

            match life.handles {
                Handles::LongLived => runtime.run_until_idle(),
                Handles::Closed => {
                    db.close().expect("close");
                    db = self.open();
                }
                Handles::Dropped => {
                    drop(db);
                    db = self.open();
                }
            }
            self.measure_tree(&db);
        }

        // A few small writes can turn much data into garbage, whose removal copies its live neighbours.
        let shrunk_size = self.peak_live_size - self.writer.live_size(db.now_ms());
        let written_max = self.bounds.written * self.writer.bytes_put + 2 * shrunk_size;
        self.record("bytes written", bytes_written(&db) - written_before, written_max);
        let read_max = written_max + life.round_count * CHECK_SIZE;
        self.record("bytes read", self.machine.take_bytes_read(), read_max);
        db
    }

    fn measure_tree(&mut self, db: &Db) {
        let table_size = self.life.table_size;
        self.peak_live_size = self.peak_live_size.max(self.writer.live_size(db.now_ms()));
        let size_max = self.bounds.busy_space * self.peak_live_size + 16 * table_size;
        self.record("space when busy", size(db), size_max);

        self.record("sorted runs", db.stats().read_amplification, self.bounds.sorted_runs);
        self.record(
            "files",
            db.tables().len() as u64,
            10 * size(db) / table_size + 40 * self.life.work.len() as u64,
        );
    }

    /// Leaves the store idle until all TTLs have ended, and checks that it then does nothing.
    fn rest(&mut self, db: &Db) {
        self.machine.idle_for_minutes(3);
        self.machine.runtime.sleep_us(self.life.kept_rounds * self.life.round_seconds * 1_000_000);
        self.machine.idle_for_minutes(5);
        let size_max = self.bounds.idle_space * self.writer.live_size(db.now_ms()) as f64;
        self.record("space when idle", size(db), size_max as u64 + self.life.table_size / 32);

        let tables = db.tables();
        self.machine.take_bytes_read();
        self.machine.idle_for_minutes(10);
        let is_at_rest = self.machine.take_bytes_read() == 0 && db.tables() == tables;
        assert!(is_at_rest, "the idle store keeps working in {:?}", self.life);
    }

    /// Lets a new handle find the first key of each prefix.
    fn measure_first_keys(&mut self, name: &'static str) {
        for &work in self.life.work.iter().filter(|work| **work != Work::Overwrites) {
            let db = self.options().open_read_only(DIR).expect("a store");
            let keyspace = self.life.keyspace(&db, work);
            self.machine.take_bytes_read();

            let began_ms = db.now_ms();
            let first = db.prefix(keyspace.key(work.prefix())).next().transpose().expect("a scan");
            let first = first.map(|(key, _)| String::from_utf8(key).expect("text"));
            let expected = [began_ms, db.now_ms()].map(|ms| self.writer.first_key(work, ms));
            assert!(expected.contains(&first.as_deref()), "{first:?} in {:?}", self.life);

            if self.life.strategy != Strategy::SizeTiered {
                self.record(name, self.machine.take_bytes_read(), 4 * self.life.table_size);
            }
        }
    }
}

fn bytes_written(db: &Db) -> u64 {
    let lifetime = db.stats().lifetime;
    lifetime.flushed_bytes + lifetime.compacted_bytes_out
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn generated_lives_stay_within_the_bounds() {
    for seed in chosen_seeds("BEACH_LIVES", 1..by_tier(4, 100)) {
        assert_stays_within_bounds(&Life::generate(seed));
    }
}

/// Returns a life of small commands beside cold data.
fn small_commands(work: Work) -> Life {
    Life {
        seed: 0,
        work: vec![work],
        strategy: Strategy::Hybrid,
        handles: Handles::Closed,
        has_keyspaces: false,
        flushes_each_round: true,
        table_size: 64 << 10,
        memtable_size: 1 << 20,
        cold_size: 2 << 20,
        value_size: 1000,
        round_size: 4 << 10,
        round_count: 40,
        round_seconds: 3600,
        kept_rounds: 1,
    }
}

#[test]
fn a_drained_queue_beside_cold_data_is_not_read_again() {
    let life = small_commands(Work::DrainedQueue);
    assert_stays_within_bounds(&Life {
        round_size: 32 << 10,
        round_count: 20,
        cold_size: 4 << 20,
        ..life
    });
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn small_flushes_do_not_rewrite_a_large_run() {
    for strategy in [Strategy::Leveled, Strategy::SizeTiered] {
        assert_stays_within_bounds(&Life { strategy, ..small_commands(Work::Overwrites) });
    }
}

#[test]
fn small_sstables_with_ttls_are_joined() {
    let life = small_commands(Work::Orders);
    assert_stays_within_bounds(&Life {
        table_size: 1 << 20,
        cold_size: 1000,
        round_count: 80,
        ..life
    });
}

#[test]
fn dropped_handles_leave_few_sorted_runs() {
    let life = small_commands(Work::Overwrites);
    assert_stays_within_bounds(&Life { handles: Handles::Dropped, ..life });
}

/// The small new values never form a run that would be merged with the large old ones.
#[test]
fn tiered_reclaims_the_runs_that_it_does_not_merge() {
    let life = Life { strategy: Strategy::SizeTiered, ..small_commands(Work::Overwrites) };
    assert_stays_within_bounds(&Life { value_size: 10, cold_size: 1 << 20, ..life });
}
