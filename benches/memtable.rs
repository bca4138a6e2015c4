//! Compares the memtable with a skip list: `cargo bench --bench memtable [ROUNDS]`.
//!
//! The input is 400,000 entries with 16-byte keys and 100-byte values. The two structures alternate
//! within each round. Each result is the median of the rounds, in nanoseconds per entry. Keys
//! either start with eight pseudo-random bytes, or are decimal counters, which share a prefix.

#![allow(clippy::disallowed_methods, reason = "a benchmark reads the clock")]

mod harness;

use std::hint::black_box;
use std::sync::Arc;

use beachdb::engine::memtable::Memtable;
use beachdb::format::key::Trailer;
use beachdb::types::{SeqNo, ValueKind};
use crossbeam_skiplist::SkipMap;
use harness::{Key, binary, cpu_ns, decimal, median, scatter};

const VALUE: [u8; 100] = [b'v'; 100];

type KeyFormat = fn(u64) -> Key;

/// The keys in write order, the same keys in read order, and keys that are never written.
struct Workload {
    name: &'static str,
    keys: Vec<Key>,
    read_keys: Vec<Key>,
    absent: Vec<Key>,
}

/// A data structure under test. Each of [`PHASES`] measures one of its methods.
trait Table {
    fn insert(&mut self, key: &Key, seqno: u64);
    fn get(&self, key: &Key) -> Option<u8>;
    fn scan(&self) -> u64;
    fn bytes(&self) -> u64;
}

const PHASES: [&str; 5] = ["insert", "get hit", "get miss", "scan", "bytes"];

struct Tree(Arc<Memtable>, beachdb::engine::memtable::MemtableWriter);

impl Table for Tree {
    fn insert(&mut self, key: &Key, seqno: u64) {
        self.1.insert(key, Trailer::new(SeqNo(seqno), ValueKind::Put), &VALUE);
    }

    fn get(&self, key: &Key) -> Option<u8> {
        let (_, value) = self.0.get(key, SeqNo::MAX)?;
        value.last().copied()
    }

    fn scan(&self) -> u64 {
        let mut iter = self.0.iter();
        let mut sum = 0;
        iter.first();
        while iter.valid() {
            sum += u64::from(iter.key().0[15]) + u64::from(iter.value()[99]);
            iter.next();
        }
        sum
    }

    fn bytes(&self) -> u64 {
        self.0.size_bytes()
    }
}

/// A skip list of internal keys, encoded to sort bytewise: the user key, then the complement of the
/// trailer. This encoding works only for keys of equal length.
struct SkipList(SkipMap<Box<[u8]>, Box<[u8]>>);

fn encode(key: &Key, trailer: Trailer) -> [u8; 24] {
    let mut bytes = [0; 24];
    bytes[..16].copy_from_slice(key);
    bytes[16..].copy_from_slice(&(!trailer.0).to_be_bytes());
    bytes
}

impl Table for SkipList {
    fn insert(&mut self, key: &Key, seqno: u64) {
        let key = encode(key, Trailer::new(SeqNo(seqno), ValueKind::Put));
        self.0.insert(Box::new(key), Box::new(VALUE));
    }

    fn get(&self, key: &Key) -> Option<u8> {
        let from = encode(key, Trailer::seek(SeqNo::MAX));
        let entry = self.0.lower_bound(std::ops::Bound::Included(&from[..]))?;
        (entry.key()[..16] == key[..]).then(|| entry.value()[99])
    }

    fn scan(&self) -> u64 {
        self.0.iter().map(|e| u64::from(e.key()[15]) + u64::from(e.value()[99])).sum()
    }

    fn bytes(&self) -> u64 {
        0
    }
}

fn measure(mut table: impl Table, workload: &Workload) -> [f64; PHASES.len()] {
    let count = workload.keys.len() as f64;
    let time = |work: &mut dyn FnMut()| {
        let start = cpu_ns();
        work();
        (cpu_ns() - start) as f64 / count
    };
    let insert = time(&mut || {
        for (seqno, key) in (1..).zip(&workload.keys) {
            table.insert(key, seqno);
        }
    });
    let hit = time(&mut || {
        let found = workload.read_keys.iter().filter_map(|key| table.get(key)).count();
        assert_eq!(found, workload.keys.len());
    });
    let miss = time(&mut || {
        let found = workload.absent.iter().filter_map(|key| table.get(key)).count();
        assert_eq!(found, 0);
    });
    let scan = time(&mut || {
        black_box(table.scan());
    });
    [insert, hit, miss, scan, table.bytes() as f64 / count]
}

fn workloads(count: u64) -> Vec<Workload> {
    let shuffled = |salt: u64| {
        let mut order: Vec<u64> = (0..count).collect();
        order.sort_by_key(|n| scatter(n ^ salt << 40));
        order
    };
    let workload = |name, order: Vec<u64>, key_format: KeyFormat| Workload {
        name,
        keys: order.iter().map(|n| key_format(2 * n)).collect(),
        read_keys: shuffled(1).iter().map(|n| key_format(2 * n)).collect(),
        absent: shuffled(2).iter().map(|n| key_format(2 * n + 1)).collect(),
    };
    vec![
        workload("random, binary", shuffled(3), binary),
        workload("random, decimal", shuffled(3), decimal),
        workload("ascending, decimal", (0..count).collect(), decimal),
    ]
}

fn main() {
    let (count, rounds) = harness::entries_and_rounds(400_000, 7);

    println!("{:<20} {:<10} {}", "", "", PHASES.map(|phase| format!("{phase:>9}")).concat());
    for workload in workloads(count) {
        let mut results = [Vec::new(), Vec::new()];
        for _ in 0..rounds {
            let (memtable, writer) = Memtable::new();
            results[0].push(measure(Tree(memtable, writer), &workload));
            results[1].push(measure(SkipList(SkipMap::new()), &workload));
        }
        for (name, rounds) in ["b+tree", "skip list"].iter().zip(&results) {
            let figures: String = (0..PHASES.len())
                .map(|phase| median(rounds.iter().map(|round| round[phase]).collect()))
                .map(|figure| format!("{figure:9.1}"))
                .collect();
            println!("{:<20} {name:<10} {figures}", workload.name);
        }
    }
}
