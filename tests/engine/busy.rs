//! Tests readers during writes, flushes and compactions, with real threads and the real file
//! system.
//!
//! Keys come in groups of four that are far apart. Every batch sets all four keys of a group to one
//! version, or deletes them; every seventh version is a delete. So a reader can check that each
//! value belongs to its key, that no batch is torn, and that the version could be visible at the
//! time of the read.

use std::collections::{BTreeMap, VecDeque};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;

use beachdb::runtime::Runtime;
use beachdb::runtime::threads::ThreadRuntime;
use beachdb::{Db, Durability, Iter, Options, Snapshot, Strategy, WriteBatch};

use crate::stores::history::{Dice, STRATEGIES};
use crate::support::by_tier;

const GROUPS: u64 = 200;

/// The prefixes of a group's keys.
const PARTS: [&str; 4] = ["a", "h", "q", "z"];

fn key(part: &str, group: u64) -> String {
    format!("{part}/{group:05}")
}

/// Returns the version number in `value`, and asserts that the value belongs to `key`.
fn version(key: &[u8], value: &[u8]) -> u64 {
    let text = std::str::from_utf8(value).expect("text");
    let (of, version) = text.split_once('=').expect("key and version");
    assert_eq!(of.as_bytes(), key, "a value under another's key");
    version.trim_end().parse().expect("a number")
}

fn is_deletion(version: u64) -> bool {
    version.is_multiple_of(7)
}

/// The versions that the writer has started and finished, by group.
struct Progress {
    begun: Vec<AtomicU64>,
    done: Vec<AtomicU64>,
    over: AtomicBool,
}

impl Progress {
    fn new() -> Arc<Progress> {
        let none = || (0..GROUPS).map(|_| AtomicU64::new(0)).collect();
        Arc::new(Progress { begun: none(), done: none(), over: AtomicBool::new(false) })
    }

    fn is_over(&self) -> bool {
        self.over.load(Ordering::Acquire)
    }

    fn write(&self, db: &Db, group: u64, durability: Durability) {
        let (begun, done) = (&self.begun[group as usize], &self.done[group as usize]);
        let version = begun.load(Ordering::Relaxed) + 1;
        begun.store(version, Ordering::SeqCst);
        let mut batch = WriteBatch::new();
        for part in PARTS {
            let key = key(part, group);
            if is_deletion(version) {
                batch.delete(key);
            } else {
                batch.put(&key, format!("{key}={version:<80}"));
            }
        }
        db.write(batch, durability).expect("write");
        done.store(version, Ordering::SeqCst);
    }

    /// Checks the result of reading a group. `done` is the last version that was finished when the
    /// read began.
    fn check(&self, group: u64, done: u64, found: Option<u64>) {
        let begun = self.begun[group as usize].load(Ordering::SeqCst);
        match found {
            Some(version) => assert!(
                (done..=begun).contains(&version) && !is_deletion(version),
                "group {group}: {version}, not {done} to {begun}"
            ),
            None => assert!(
                done == 0 || (done..=begun).any(is_deletion),
                "group {group}: gone, between {done} and {begun}"
            ),
        }
    }

    fn done(&self, group: u64) -> u64 {
        self.done[group as usize].load(Ordering::SeqCst)
    }
}

fn get(snapshot: &Snapshot, part: &str, group: u64) -> Option<u64> {
    let key = key(part, group);
    snapshot.get(&key).expect("get").map(|value| version(key.as_bytes(), &value))
}

/// Asserts that all four keys of each group are present with the same version. Returns the version
/// of each group.
fn check_atomicity(pairs: impl Iterator<Item = (Vec<u8>, u64)>) -> BTreeMap<u64, u64> {
    let mut groups: BTreeMap<u64, Vec<u64>> = BTreeMap::new();
    for (key, version) in pairs {
        let text = std::str::from_utf8(&key).expect("text");
        let group = text.split_once('/').expect("part and group").1.parse().expect("a number");
        groups.entry(group).or_default().push(version);
    }
    let one = |(group, versions): (u64, Vec<u64>)| {
        assert!(versions.len() == PARTS.len(), "group {group} is torn: {versions:?}");
        assert!(versions.iter().all(|other| *other == versions[0]), "{group}: {versions:?}");
        (group, versions[0])
    };
    groups.into_iter().map(one).collect()
}

fn pairs(iter: impl Iterator<Item = beachdb::Result<(Vec<u8>, beachdb::Value)>>) -> Pairs {
    let pair = |item: beachdb::Result<(Vec<u8>, beachdb::Value)>| {
        let (key, value) = item.expect("a pair");
        let version = version(&key, &value);
        (key, version)
    };
    iter.map(pair).collect()
}

type Pairs = Vec<(Vec<u8>, u64)>;

/// A reader thread. It runs gets and scans in both directions, and holds long-lived snapshots and
/// iterators.
struct Reader<'a> {
    db: &'a Db,
    progress: &'a Progress,
    rng: Dice,
    snapshots: VecDeque<(Snapshot, BTreeMap<u64, u64>)>,
    iterators: VecDeque<(Iter, Pairs)>,
    reads: u64,
}

impl<'a> Reader<'a> {
    fn new(db: &'a Db, progress: &'a Progress, seed: u64) -> Reader<'a> {
        let (snapshots, iterators) = (VecDeque::new(), VecDeque::new());
        Reader { db, progress, rng: Dice::new(seed, 0), snapshots, iterators, reads: 0 }
    }

    fn run(mut self) -> u64 {
        let clock = ThreadRuntime::default();
        while !self.progress.is_over() {
            match self.rng.below(40) {
                0 => self.scan(),
                1 => self.hold_snapshot(),
                2 => self.hold_iterator(),
                3..8 => self.step_iterators(),
                _ => self.get(),
            }
            self.reads += 1;
            if self.reads.is_multiple_of(50) {
                // Yield the CPU so that the compaction thread gets to run.
                clock.sleep_us(2000);
            }
        }
        while !self.iterators.is_empty() {
            self.end_iterator();
        }
        while let Some(held) = self.snapshots.pop_front() {
            Reader::check_snapshot(&held);
        }
        self.reads
    }

    fn get(&mut self) {
        let group = self.rng.below(GROUPS);
        let key = key(self.rng.one_of(&PARTS), group);
        let done = self.progress.done(group);
        let found = self.db.get(&key).expect("get");
        let found = found.map(|value| version(key.as_bytes(), &value));
        self.progress.check(group, done, found);
    }

    fn scan(&mut self) {
        let done: Vec<u64> = (0..GROUPS).map(|group| self.progress.done(group)).collect();
        let mut found = match self.rng.below(2) {
            0 => pairs(self.db.iter()),
            _ => pairs(self.db.iter().rev()),
        };
        found.sort();
        assert!(found.windows(2).all(|two| two[0].0 < two[1].0), "a key twice");
        let found = check_atomicity(found.into_iter());
        for group in 0..GROUPS {
            self.progress.check(group, done[group as usize], found.get(&group).copied());
        }
    }

    fn hold_snapshot(&mut self) {
        let snapshot = self.db.snapshot();
        let shown = check_atomicity(pairs(snapshot.iter()).into_iter());
        self.snapshots.push_back((snapshot, shown));
        if self.snapshots.len() > 6
            && let Some(held) = self.snapshots.pop_front()
        {
            Reader::check_snapshot(&held);
        }
    }

    /// Checks that a snapshot still shows its original content, in a reverse scan and with gets.
    fn check_snapshot((snapshot, shown): &(Snapshot, BTreeMap<u64, u64>)) {
        assert_eq!(&check_atomicity(pairs(snapshot.iter().rev()).into_iter()), shown);
        for group in (0..GROUPS).step_by(17) {
            for part in PARTS {
                assert_eq!(get(snapshot, part, group), shown.get(&group).copied());
            }
        }
    }

    fn hold_iterator(&mut self) {
        self.iterators.push_back((self.db.iter(), Pairs::new()));
        if self.iterators.len() > 4 {
            self.end_iterator();
        }
    }

    fn step_iterators(&mut self) {
        for (iter, found) in &mut self.iterators {
            found.extend(pairs(iter.by_ref().take(8)));
        }
    }

    fn end_iterator(&mut self) {
        if let Some((iter, mut found)) = self.iterators.pop_front() {
            found.extend(pairs(iter));
            assert!(found.windows(2).all(|two| two[0].0 < two[1].0), "out of order");
            check_atomicity(found.into_iter());
        }
    }
}

fn seconds() -> u64 {
    let asked = std::env::var("BEACH_BUSY_SECONDS").ok().and_then(|n| n.parse().ok());
    asked.unwrap_or(by_tier(0, 2))
}

fn options(strategy: Strategy) -> Options {
    let options = Options::new().strategy(strategy).memtable_size(40_000).table_size(20_000);
    options.log_size(16_384).manifest_size(3000).cache_size(100_000)
}

/// Writes until the time is up, sometimes durably, and requests partial compactions.
fn write_for(db: &Db, progress: &Progress, us: u64) {
    let clock = ThreadRuntime::default();
    let (started, mut dice) = (clock.monotonic_us(), Dice::new(99, 0));
    while clock.monotonic_us() - started < us {
        for _ in 0..50 {
            progress.write(db, dice.below(GROUPS), Durability::Buffered);
        }
        match dice.below(20) {
            0 => progress.write(db, dice.below(GROUPS), Durability::Sync),
            1 => db.compact(key(dice.one_of(&PARTS), 0)..).expect("compact"),
            2 => db.compact("h".."q").expect("compact"),
            _ => {}
        }
    }
}

/// Writes for at least `us` microseconds, and then until enough flushes and compactions have run.
fn write_until_busy(db: &Db, progress: &Progress, us: u64) {
    write_for(db, progress, us);
    for _ in 0..200 {
        let stats = db.stats();
        if stats.flushes >= 20 && stats.compactions >= 8 {
            return;
        }
        write_for(db, progress, 100_000);
    }
}

/// Eight readers run during writes, flushes and compactions, under every strategy. Every read
/// returns a valid state, no batch is torn, and snapshots and iterators stay unchanged however long
/// they are held. Afterwards the store holds exactly the written data, also after reopening.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn reads_are_consistent_during_flushes_and_compactions() {
    for strategy in STRATEGIES.into_iter().take(by_tier(1, STRATEGIES.len())) {
        let dir = tempfile::tempdir().expect("a directory");
        let sand = dir.path().join("sand");
        let db = options(strategy).open(&sand).expect("a store");
        let progress = Progress::new();
        let looks = AtomicU64::new(0);

        thread::scope(|scope| {
            let readers: Vec<_> = (0..by_tier(2, 8))
                .map(|seed| {
                    let reader = Reader::new(&db, &progress, seed);
                    let looks = &looks;
                    scope.spawn(move || looks.fetch_add(reader.run(), Ordering::Relaxed))
                })
                .collect();

            let writer = scope.spawn(|| write_until_busy(&db, &progress, seconds() * 1_000_000));
            let written = writer.join();
            progress.over.store(true, Ordering::Release);
            assert!(written.is_ok(), "the writer failed");
            assert!(readers.into_iter().all(|reader| reader.join().is_ok()), "a reader failed");
        });

        let stats = db.stats();
        let (flushes, compactions) = (stats.flushes, stats.compactions);
        println!("{strategy:?}: {looks:?} looks, {flushes} flushes, {compactions} compactions");
        assert!(looks.into_inner() > 0, "nothing was read");
        assert!(flushes >= 20 && compactions >= 8, "{flushes} flushes, {compactions} compactions");

        check_final_content(&db, &progress);
        db.close().expect("close");
        check_final_content(&options(strategy).open(&sand).expect("open"), &progress);
    }
}

fn check_final_content(db: &Db, progress: &Progress) {
    let found = check_atomicity(pairs(db.iter()).into_iter());
    for group in 0..GROUPS {
        let done = progress.done(group);
        let due = (done > 0 && !is_deletion(done)).then_some(done);
        assert_eq!(found.get(&group).copied(), due, "group {group}");
    }
}

/// Returns how many times to open the store read-only.
fn openings() -> u64 {
    let asked = std::env::var("BEACH_READER_OPENINGS").ok().and_then(|n| n.parse().ok());
    asked.unwrap_or(500)
}

/// Repeatedly opens the store read-only or refreshes the handle, until `left` is zero and `enough`
/// is set. Each time, the handle must show only complete batches, and none older than those
/// finished before the call. Later gets must agree with the scan.
fn open_and_refresh(
    sand: &Path,
    progress: &Progress,
    (left, enough): (&AtomicU64, &AtomicBool),
    seed: u64,
) {
    let mut dice = Dice::new(seed, 0);
    let mut reader: Option<Db> = None;
    let clock = ThreadRuntime::default();
    let is_left = || left.load(Ordering::Relaxed) > 0;

    while is_left() || !enough.load(Ordering::Acquire) {
        let take = |left: u64| Some(left.saturating_sub(1));
        _ = left.try_update(Ordering::Relaxed, Ordering::Relaxed, take);
        clock.sleep_us(1000);

        let done: Vec<u64> = (0..GROUPS).map(|group| progress.done(group)).collect();
        match &reader {
            Some(reader) if dice.below(4) > 0 => reader.refresh().expect("refresh"),
            _ => {
                let opened = options(Strategy::Hybrid).open_read_only(sand);
                reader = Some(opened.expect("an opening beside the writer"));
            }
        }

        let Some(reader) = &reader else { continue };
        let shown = check_atomicity(pairs(reader.iter()).into_iter());
        for group in 0..GROUPS {
            progress.check(group, done[group as usize], shown.get(&group).copied());
        }

        let group = dice.below(GROUPS);
        for part in PARTS {
            assert_eq!(get(&reader.snapshot(), part, group), shown.get(&group).copied());
        }
    }
}

/// Read-only handles are opened and refreshed repeatedly while the writer flushes, compacts,
/// deletes SSTables and WALs, and rolls over manifests. Every attempt succeeds.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn read_only_opens_succeed_while_the_writer_compacts() {
    let dir = tempfile::tempdir().expect("a directory");
    let sand = dir.path().join("sand");
    let db = options(Strategy::Hybrid).open(&sand).expect("a store");
    let progress = Progress::new();
    progress.write(&db, 0, Durability::Sync);

    let (left, enough) = (AtomicU64::new(openings()), AtomicBool::new(false));
    thread::scope(|scope| {
        let readers: Vec<_> = (0..3)
            .map(|seed| {
                let (sand, progress, until) = (&sand, &progress, (&left, &enough));
                scope.spawn(move || open_and_refresh(sand, progress, until, seed))
            })
            .collect();

        let is_busy = || db.stats().flushes >= 20 && db.stats().compactions >= 8;
        while readers.iter().any(|reader| !reader.is_finished()) {
            write_for(&db, &progress, 20_000);
            // Keep the readers running until enough flushes and compactions have happened.
            enough.store(is_busy(), Ordering::Release);
        }
        assert!(readers.into_iter().all(|reader| reader.join().is_ok()), "a reader failed");
    });

    let stats = db.stats();
    println!("{} flushes, {} compactions", stats.flushes, stats.compactions);
    assert!(stats.flushes >= 20 && stats.compactions >= 8, "{stats:?}");
    check_final_content(&db, &progress);
}
