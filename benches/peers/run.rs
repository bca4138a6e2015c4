//! One workload on one engine, with the same keys and values for all; `benches/peers.py` runs it in rounds.
//!
//! usage: peers ENGINE DIR WORKLOAD KEYS VALUE_SIZE OPERATIONS CACHE_MIB MEMTABLE_MIB

mod engines;
mod rocksdb;

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::Instant;

type Key = [u8; 16];

/// What all engines are asked. Reads return the sum of one byte of each value found, and their number.
trait Engine {
    fn put(&self, key: &Key, value: &[u8], is_durable: bool);
    /// Flushes, and waits until nothing is left to merge.
    fn settle(&self);
    fn get(&self, key: &Key, seen: &mut Seen);
    fn get_many(&self, keys: &[Key], seen: &mut Seen) {
        keys.iter().for_each(|key| self.get(key, seen));
    }
    /// Reads `count` pairs from each of these keys on.
    fn seek(&self, keys: &mut dyn Iterator<Item = Key>, count: usize, seen: &mut Seen);
}

/// What was read: it must be the same for all engines.
#[derive(Default)]
struct Seen(u64);

impl Seen {
    fn add(&mut self, value: &[u8]) {
        self.0 += 1000 + u64::from(value[value.len() / 2]);
    }
}

struct Dice(u64);

impl Dice {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ self.0 >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ mixed >> 31
    }

    /// As in `db_bench`: a number in eight bytes, big-endian, then `0`.
    fn key(&mut self, keys: u64) -> Key {
        let mut key = [b'0'; 16];
        key[..8].copy_from_slice(&(self.next() % keys).to_be_bytes());
        key
    }
}

/// As in `db_bench`: pieces of 100 bytes, whose second half repeats the first.
fn values() -> Vec<u8> {
    let mut dice = Dice(1);
    let mut half = || (0..50).map(|_| b' ' + (dice.next() % 95) as u8).collect::<Vec<_>>();
    (0..40_000).flat_map(|_| half().repeat(2)).collect()
}

/// Reads 4 KiB at random places of the store's tables, in 32 threads that do nothing else.
fn disk(dir: &Path, operations: u64) {
    let paths = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let tables = paths.filter(|path| path.extension().is_some_and(|it| it == "sst"));
    let files: Vec<_> = tables.map(|path| fs::File::open(path).unwrap()).collect();
    let mut pages = Vec::new();
    for file in &files {
        rustix::fs::fadvise(file, 0, None, rustix::fs::Advice::Random).unwrap();
        pages.extend((0..file.metadata().unwrap().len() / 4096).map(|page| (file, page)));
    }
    let read = |seed: u64| {
        let mut dice = Dice(seed << 32);
        for _ in 0..operations / 32 {
            let (file, page) = pages[dice.next() as usize % pages.len()];
            file.read_exact_at(&mut [0; 4096], page * 4096).unwrap();
        }
    };
    std::thread::scope(|scope| (0..32).for_each(|seed| drop(scope.spawn(move || read(seed)))));
}

fn io(name: &str) -> u64 {
    let text = fs::read_to_string("/proc/self/io").unwrap();
    text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": ")?.parse().ok()).unwrap()
}

fn main() {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let [engine, dir, workload, numbers @ ..] = &words[..] else { panic!("see benches/peers.py") };
    let [keys, size, operations, cache, memtable] =
        [0, 1, 2, 3, 4].map(|at| numbers[at].parse::<u64>().unwrap());
    let (values, mut seen) = (values(), Seen::default());
    let (dir, size) = (Path::new(dir), size as usize);
    // With the opening: one engine reads filters and indexes then, another when they are needed.
    let mut began = Instant::now();
    let store = engines::open(engine, dir, cache << 20, memtable << 20);
    let mut dice = Dice(workload.bytes().map(u64::from).sum::<u64>() << 40);
    if workload.starts_with("hot") {
        (0..2 * operations).for_each(|_| store.get(&dice.key(keys), &mut seen));
    }
    if matches!(&**workload, "hot" | "hot100" | "durable" | "disk") {
        began = Instant::now();
    }
    match &**workload {
        "fill" | "overwrite" | "durable" => (0..operations as usize).for_each(|number| {
            let value = &values[number * size % (values.len() - size)..][..size];
            store.put(&dice.key(keys), value, workload == "durable");
        }),
        "get" | "hot" => (0..operations).for_each(|_| store.get(&dice.key(keys), &mut seen)),
        "many" | "hot100" => (0..operations / 100).for_each(|_| {
            store.get_many(&[(); 100].map(|()| dice.key(keys)), &mut seen);
        }),
        "seek" => store.seek(&mut (0..operations).map(|_| dice.key(keys)), 50, &mut seen),
        "disk" => disk(dir, operations),
        _ => panic!("no workload {workload}"),
    }
    let rate = operations as f64 / began.elapsed().as_secs_f64();
    if workload == "fill" || workload == "overwrite" {
        store.settle();
    }
    let seconds = began.elapsed().as_secs_f64();
    drop(store);
    let (read, written) = (io("read_bytes"), io("write_bytes") - io("cancelled_write_bytes"));
    println!(
        r#"{{"rate":{rate:.0},"seconds":{seconds:.2},"read":{read},"written":{written},"seen":{}}}"#,
        seen.0
    );
}
