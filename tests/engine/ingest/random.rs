//! Mixes random ingests with all other operations, and compares the store with a map.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use beachdb::runtime::inline::InlineRuntime;
use beachdb::runtime::random::SplitMix64;
use beachdb::table::Compression;
use beachdb::vfs::fault::{FaultVfs, OpKind};
use beachdb::vfs::sim::SimVfs;
use beachdb::{Db, Durability, Event, Listener, Snapshot, Strategy, WriteBatch};

use crate::stores::history::{Content, DIR, content_of, content_of_snapshot, tiny};
use crate::support::by_tier;

/// Number of keys.
const KEYS: u64 = 60;

/// Number of runs, and steps in each.
const RUNS: u64 = by_tier(3, 150);
const STEPS: u64 = 80;

const STRATEGIES: [Strategy; 3] = [Strategy::Hybrid, Strategy::Leveled, Strategy::SizeTiered];

/// The expected content, and the random source for the next steps.
struct State {
    random: SplitMix64,
    content: Content,
    values: u64,
}

impl State {
    fn value(&mut self) -> Vec<u8> {
        self.values += 1;
        format!("{}-", self.values).repeat(1 + self.random.below(12) as usize).into_bytes()
    }

    fn is_one_in(&mut self, count: u64) -> bool {
        self.random.below(count) == 0
    }

    /// Makes a change to one key, and records it.
    fn change(&mut self, key: u64) -> (String, Option<Vec<u8>>) {
        let key = format!("key{key:02}");
        let value = (!self.is_one_in(4)).then(|| self.value());
        match &value {
            Some(value) => self.content.insert(key.clone().into_bytes(), value.clone()),
            None => self.content.remove(key.as_bytes()),
        };
        (key, value)
    }

    fn range(&mut self) -> std::ops::Range<u64> {
        let from = self.random.below(KEYS);
        from..from + 1 + self.random.below(KEYS - from)
    }
}

/// Generates the random writes and ingests. As a listener, it tracks whether a compaction is
/// running, and sometimes ingests during one.
struct Driver {
    db: Mutex<Weak<Db>>,
    state: Mutex<State>,
    merging: AtomicBool,
    ingests_inside: AtomicU64,
}

impl std::fmt::Debug for Driver {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Driver")
    }
}

impl Listener for Driver {
    fn event(&self, event: &Event) {
        match event {
            Event::CompactionBegun { .. } => self.merging.store(true, Ordering::SeqCst),
            Event::CompactionEnded { .. } => self.merging.store(false, Ordering::SeqCst),
            _ => {}
        }
    }
}

impl Driver {
    fn ingest(&self, db: &Db) {
        let mut state = self.state.lock();
        let (range, step) = (state.range(), 1 + state.random.below(7) as usize);
        let mut writer = db.ingest_writer().expect("a writer");
        for key in range.step_by(step) {
            match state.change(key) {
                (key, Some(value)) => writer.put(key, value),
                (key, None) => writer.delete(key),
            }
            .expect("added");
        }
        drop(state);
        writer.commit().expect("an ingest");
    }

    fn write(&self, db: &Db) {
        let mut state = self.state.lock();
        let mut batch = WriteBatch::new();
        for _ in 0..1 + state.random.below(8) {
            let key = state.random.below(KEYS);
            match state.change(key) {
                (key, Some(value)) => batch.put(key, value),
                (key, None) => batch.delete(key),
            };
        }
        drop(state);
        db.write(batch, Durability::Buffered).expect("a write");
    }

    /// Called when an SSTable is about to be created. During a compaction, it may run an ingest.
    fn maybe_ingest(&self) {
        if !self.merging.swap(false, Ordering::SeqCst) {
            return;
        }
        let db = self.db.lock().upgrade();
        let chosen = self.below(2) == 0;
        if let Some(db) = db.filter(|_| chosen) {
            self.ingest(&db);
            self.ingests_inside.fetch_add(1, Ordering::SeqCst);
        }
    }

    fn below(&self, bound: u64) -> u64 {
        self.state.lock().random.below(bound)
    }
}

fn open(sim: &SimVfs, runtime: &InlineRuntime, driver: &Arc<Driver>) -> Arc<Db> {
    let hooked = Arc::clone(driver);
    let vfs = FaultVfs::watched(Arc::new(sim.clone()), move |call, path, _| {
        if call == OpKind::Create && path.to_string_lossy().contains(".sst") {
            hooked.maybe_ingest();
        }
        Ok(())
    });
    let strategy = STRATEGIES[driver.below(3) as usize];
    let table_size = [400, 900, 3000, 1 << 20][driver.below(4) as usize];
    let options = tiny(vfs, runtime).strategy(strategy).table_size(table_size);
    let options = options.compression(Compression::None).listener(Arc::clone(driver) as _);
    let db = Arc::new(options.open(DIR).expect("a store"));
    *driver.db.lock() = Arc::downgrade(&db);
    db
}

/// Compares gets and scans with the model, in the latest state and in each snapshot.
fn check(db: &Db, driver: &Driver, snapshots: &[(Snapshot, Content)], what: &str) {
    let content = driver.state.lock().content.clone();
    assert_eq!(content_of(db), content, "{what}");
    for key in 0..KEYS {
        let key = format!("key{key:02}").into_bytes();
        let found = db.get(&key).expect("get").map(|value| value.to_vec());
        assert_eq!(found.as_ref(), content.get(&key), "{what}: {}", key.escape_ascii());
        for (snapshot, content) in snapshots {
            let found = snapshot.get(&key).expect("get").map(|value| value.to_vec());
            let key_name = key.escape_ascii();
            assert_eq!(found.as_ref(), content.get(&key), "{what}: {key_name} at a snapshot");
        }
    }
    for (snapshot, content) in snapshots {
        assert_eq!(&content_of_snapshot(snapshot), content, "{what}: a snapshot");
    }
}

fn run(seed: u64) -> u64 {
    let (sim, runtime) = (SimVfs::new(), InlineRuntime::new(seed));
    let random = SplitMix64::new(seed);
    let driver = Arc::new(Driver {
        db: Mutex::new(Weak::new()),
        state: Mutex::new(State { random, content: Content::new(), values: 0 }),
        merging: AtomicBool::new(false),
        ingests_inside: AtomicU64::new(0),
    });

    let mut db = open(&sim, &runtime, &driver);
    let mut snapshots: Vec<(Snapshot, Content)> = Vec::new();

    for step in 0..STEPS {
        match driver.below(20) {
            0..=5 => driver.write(&db),
            6..=8 => driver.ingest(&db),
            9 => db.flush().expect("a flush"),
            10..=14 => drop(runtime.step_one(driver.below(2) as usize)),
            15 => {
                let range = driver.state.lock().range();
                let key = |key: u64| format!("key{key:02}");
                db.compact(key(range.start)..key(range.end)).expect("a compaction");
            }
            16 => db.wait_for_compactions().expect("in shape"),
            17 if snapshots.len() < 3 => {
                let content = driver.state.lock().content.clone();
                snapshots.push((db.snapshot(), content));
            }
            18 if !snapshots.is_empty() => {
                let at = driver.below(snapshots.len() as u64) as usize;
                drop(snapshots.swap_remove(at));
            }
            19 => {
                snapshots.clear();
                drop(db);
                db = open(&sim, &runtime, &driver);
            }
            _ => {}
        }

        check(&db, &driver, &snapshots, &format!("seed {seed}, step {step}"));
    }
    driver.ingests_inside.load(Ordering::SeqCst)
}

/// Runs writes, ingests of one or many SSTables, flushes, partial compactions, snapshots, and
/// reopens with another strategy and SSTable size, in random order. Some ingests happen during
/// compactions. After each step, every get, scan and snapshot matches a map.
#[test]
fn random_ingests_among_other_operations_match_a_map() {
    let inside: u64 = (0..RUNS).map(run).sum();
    assert!(inside > RUNS, "{inside} ingests in the middle of a merge");
}
