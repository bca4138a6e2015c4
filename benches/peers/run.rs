//! One workload on one engine, with the same keys and values for all; `benches/peers.py` runs it in rounds.
//!
//! usage: peers ENGINE DIR WORKLOAD KEYS DATA_SET OPERATIONS CACHE_MIB MEMTABLE_MIB

mod data;
mod engines;
mod ordered;
mod rocksdb;

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::Instant;

use data::{DataSet, Key, Rng};

/// What all engines are asked. Reads return the sum of one byte of each value found, and their number.
trait Engine {
    fn put(&self, key: &Key, value: &[u8], is_durable: bool);
    fn delete(&self, key: &Key);
    /// Flushes, and waits until nothing is left to merge.
    fn settle(&self);
    fn get(&self, key: &Key, seen: &mut Seen);
    fn get_many(&self, keys: &[Key], seen: &mut Seen) {
        for key in keys {
            self.get(key, seen);
        }
    }
    /// Reads `count` pairs from each of these keys on.
    fn seek(&self, keys: &mut dyn Iterator<Item = Key>, count: usize, seen: &mut Seen);
    /// Reads all pairs, and returns their number.
    fn scan(&self, is_forward: bool, seen: &mut Seen) -> u64;
    /// Returns the number of sorted runs on disk, if the engine reports it.
    fn sorted_runs(&self) -> Option<u64> {
        None
    }
}

/// What was read: it must be the same for all engines.
#[derive(Default)]
struct Seen(u64);

impl Seen {
    fn add(&mut self, value: &[u8]) {
        self.0 += 1000 + u64::from(value[value.len() / 2]);
    }

    /// Adds the values, and returns their number.
    fn add_all(&mut self, values: impl Iterator<Item = impl AsRef<[u8]>>) -> u64 {
        values.inspect(|value| self.add(value.as_ref())).count() as u64
    }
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
        let mut rng = Rng(seed << 32);
        for _ in 0..operations / 32 {
            let (file, page) = pages[rng.next() as usize % pages.len()];
            file.read_exact_at(&mut [0; 4096], page * 4096).unwrap();
        }
    };
    std::thread::scope(|scope| {
        for seed in 0..32 {
            scope.spawn(move || read(seed));
        }
    });
}

/// Returns a field of a file in /proc/self, without its unit.
fn process_figure(file: &str, name: &str) -> u64 {
    let text = fs::read_to_string(format!("/proc/self/{file}")).unwrap();
    let rest = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':')).unwrap();
    rest.split_whitespace().next().unwrap().parse().unwrap()
}

fn main() {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let [engine, dir, workload, numbers @ ..] = &words[..] else { panic!("see benches/peers.py") };
    let [keys, mut operations, cache, memtable] =
        [0, 2, 3, 4].map(|at| numbers[at].parse::<u64>().unwrap());
    let (dir, data, workload) = (Path::new(dir), DataSet::named(&numbers[1]), workload.as_str());
    let mut rng = Rng(workload.bytes().map(u64::from).sum::<u64>() << 40);
    let devices = workload.strip_prefix("series-").map(|count| count.parse().unwrap());
    let is_ordered = devices.is_some() || workload == "queue";
    let settles = is_ordered || matches!(workload, "fill" | "overwrite" | "seek-unsettled");
    let writes = settles || workload == "durable" || workload.starts_with("ycsb");
    let value_count = match workload {
        "seek-unsettled" => keys,
        _ if writes => operations,
        _ => 0,
    };
    let values = data.values(value_count, &mut rng);
    let ordered_values =
        values.cycle().take(ordered::DISTINCT_VALUES).cycle().take(operations as usize);
    let mut values = values.cycle();
    let mut seen = Seen::default();
    let mut uniform = Rng(rng.next());
    let mut random_key = || data.key(uniform.below(keys));
    // The workloads that run under a memory limit are timed with the opening of the store, because
    // some engines read their Bloom filters and indexes then, and others when they need them.
    let mut began = Instant::now();
    let store = engines::open(engine, dir, cache << 20, memtable << 20);
    let mut put = |key: Key| store.put(&key, values.next().unwrap(), workload == "durable");
    match workload {
        "hot" | "hot100" => {
            for _ in 0..2 * operations {
                store.get(&random_key(), &mut seen);
            }
        }
        "ycsb-e-deleted" => {
            for _ in 0..keys / 2 {
                store.delete(&random_key());
            }
        }
        "seek-unsettled" => {
            for number in 0..keys {
                put(data.key(number));
            }
            store.settle();
            for _ in 0..keys {
                put(random_key());
            }
        }
        _ => {}
    }
    let runs = store.sorted_runs().map_or("null".to_owned(), |runs| runs.to_string());
    let is_synthetic = matches!(data, DataSet::Synthetic(_));
    if !(is_synthetic && matches!(workload, "fill" | "overwrite" | "get" | "many" | "seek")) {
        began = Instant::now();
    }
    match workload {
        "fill" | "overwrite" | "durable" => {
            for _ in 0..operations {
                put(random_key());
            }
        }
        "get" | "hot" => {
            for _ in 0..operations {
                store.get(&random_key(), &mut seen);
            }
        }
        "many" | "hot100" => {
            for _ in 0..operations / 100 {
                store.get_many(&[(); 100].map(|()| random_key()), &mut seen);
            }
        }
        "seek" | "seek-unsettled" | "seek-settled" => {
            store.seek(&mut (0..operations).map(|_| random_key()), 50, &mut seen);
        }
        "ycsb-a" => {
            for _ in 0..operations {
                match (data.key(rng.zipf(keys)), rng.below(2)) {
                    (key, 0) => put(key),
                    (key, _) => store.get(&key, &mut seen),
                }
            }
        }
        "ycsb-e" | "ycsb-e-deleted" => {
            for _ in 0..operations {
                match rng.below(20) {
                    0 => put(random_key()),
                    _ => {
                        let (key, count) = (data.key(rng.zipf(keys)), 1 + rng.below(100) as usize);
                        store.seek(&mut std::iter::once(key), count, &mut seen);
                    }
                }
            }
        }
        "cold-scan" | "cold-reverse" => operations = store.scan(workload == "cold-scan", &mut seen),
        "disk" => disk(dir, operations),
        "queue" => ordered::run_queue(&*store, keys, ordered_values, &mut seen),
        _ => {
            let Some(devices) = devices else { panic!("no workload {workload}") };
            ordered::write_series(&*store, devices, ordered_values);
        }
    }
    let rate = operations as f64 / began.elapsed().as_secs_f64();
    let ended = Instant::now();
    if settles {
        store.settle();
    }
    let settling = ended.elapsed().as_secs_f64();
    if is_ordered {
        store.scan(true, &mut seen);
    }
    drop(store);
    let io = |name| process_figure("io", name);
    let read = io("read_bytes");
    // The kernel cancels the writes to a file that is removed soon enough, such as a WAL.
    let issued = io("write_bytes");
    let written = issued.saturating_sub(io("cancelled_write_bytes"));
    let peak = process_figure("status", "VmHWM");
    let seen = seen.0;
    println!(
        r#"{{"rate":{rate:.0},"settling":{settling:.2},"read":{read},"issued":{issued},"written":{written},"peak_kib":{peak},"runs":{runs},"seen":{seen}}}"#
    );
}
