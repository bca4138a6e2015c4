//! Generates the life of a store from a seed: its settings, its handles and its writes.

use std::collections::BTreeMap;
use std::ops::Range;

use beachdb::runtime::random::SplitMix64;
use beachdb::{Attributes, Db, Keyspace, Strategy, WriteBatch};

use crate::stores::history::STRATEGIES;
use crate::support::noise;

/// A kind of data. Each kind has its own key prefix.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Work {
    /// Random documents of the cold data are replaced.
    Overwrites,
    /// New keys arrive in random order.
    Inserts,
    /// Each new job causes the delete of an old job.
    SteadyQueue,
    /// Jobs gather for half of the life, and are then all deleted. Afterwards, the queue stays short.
    DrainedQueue,
    /// A range delete removes the old entries in each round.
    TrimmedWal,
    /// Four series grow, and their values have a TTL.
    Series,
    /// New keys with a TTL arrive in random order.
    Sessions,
    /// Lasting orders arrive in key order, each with a small key that expires.
    Orders,
}

const ALL_WORK: [Work; 8] = [
    Work::Overwrites,
    Work::Inserts,
    Work::SteadyQueue,
    Work::DrainedQueue,
    Work::TrimmedWal,
    Work::Series,
    Work::Sessions,
    Work::Orders,
];

impl Work {
    pub(super) fn prefix(self) -> String {
        format!("{self:?}:")
    }

    fn key(self, number: u64) -> String {
        format!("{self:?}:{number:010}")
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Handles {
    LongLived,
    /// Each round has its own handle, and calls `close`.
    Closed,
    /// Each round has its own handle, and drops it before a compaction can finish.
    Dropped,
}

/// A life loads its cold data, and then writes one batch in each round.
#[derive(Clone, Debug)]
pub(super) struct Life {
    pub(super) seed: u64,
    pub(super) work: Vec<Work>,
    pub(super) strategy: Strategy,
    pub(super) handles: Handles,
    /// Whether each kind of data has its own keyspace.
    pub(super) has_keyspaces: bool,
    /// Whether each round ends with a flush, as a command does that is large enough.
    pub(super) flushes_each_round: bool,
    pub(super) table_size: u64,
    pub(super) memtable_size: u64,
    pub(super) cold_size: u64,
    pub(super) value_size: u64,
    pub(super) round_size: u64,
    pub(super) round_count: u64,
    pub(super) round_seconds: u64,
    /// Jobs, log entries and values with a TTL stay for this many rounds.
    pub(super) kept_rounds: u64,
}

fn choose<T: Copy>(random: &mut SplitMix64, choices: &[T]) -> T {
    choices[random.below(choices.len() as u64) as usize]
}

impl Life {
    pub(super) fn generate(seed: u64) -> Life {
        let random = &mut SplitMix64::new(seed);
        let draws = choose(random, &[1, 2, 3, 8]);
        let mut work: Vec<_> = (0..draws).map(|_| choose(random, &ALL_WORK)).collect();
        work.sort();
        work.dedup();

        let table_size = choose(random, &[64 << 10, 128 << 10, 256 << 10]);
        let flushes_each_round = random.below(3) > 0;
        let memtable_tables = if flushes_each_round { choose(random, &[2, 16]) } else { 2 };
        Life {
            seed,
            work,
            strategy: choose(random, &STRATEGIES),
            handles: choose(random, &[Handles::LongLived, Handles::Closed, Handles::Dropped]),
            has_keyspaces: random.below(3) == 0,
            flushes_each_round,
            table_size,
            memtable_size: table_size * memtable_tables,
            cold_size: table_size * choose(random, &[1, 16, 64]),
            value_size: choose(random, &[60, 500, 5000]),
            round_size: table_size / choose(random, &[2, 6, 20]),
            round_count: 80 + random.below(120),
            round_seconds: choose(random, &[1, 60, 3600]),
            kept_rounds: choose(random, &[1, 6, 40]),
        }
    }

    pub(super) fn keyspace(&self, db: &Db, work: Work) -> Keyspace {
        if !self.has_keyspaces {
            return Keyspace::DEFAULT;
        }
        db.keyspace(&format!("{work:?}")).expect("a keyspace")
    }
}

/// The size of a cold document.
const DOCUMENT_SIZE: u64 = 1000;

/// The bytes that a write counts for, besides its value. They cover its key and its encoding.
const KEY_SIZE: u64 = 32;

/// Makes the batches of a life, and tracks which keys are live.
pub(super) struct Writer<'a> {
    life: &'a Life,
    random: SplitMix64,
    pairs: BTreeMap<String, Pair>,
    batch: WriteBatch,
    /// The keyspace of the next write.
    keyspace: Keyspace,
    /// The size of all writes after the cold data.
    pub(super) bytes_put: u64,
}

struct Pair {
    size: u64,
    expires_ms: u64,
}

impl<'a> Writer<'a> {
    pub(super) fn new(life: &'a Life) -> Writer<'a> {
        Writer {
            life,
            random: SplitMix64::new(!life.seed),
            pairs: BTreeMap::new(),
            batch: WriteBatch::new(),
            keyspace: Keyspace::DEFAULT,
            bytes_put: 0,
        }
    }

    /// Returns the documents. Half of them sort before the other kinds of data, and half after them.
    pub(super) fn cold_data(&mut self) -> WriteBatch {
        for number in 0..self.life.cold_size / DOCUMENT_SIZE {
            self.put(document_key(number), DOCUMENT_SIZE, None);
        }
        self.bytes_put = 0;
        std::mem::take(&mut self.batch)
    }

    pub(super) fn round(&mut self, db: &Db, round: u64) -> WriteBatch {
        let life = self.life;
        let share = life.round_size / life.work.len() as u64;
        let count = share.div_ceil(KEY_SIZE + life.value_size);
        let expires_ms = db.now_ms() + 1000 * life.kept_rounds * life.round_seconds;

        for &work in &life.work {
            self.keyspace =
                if work == Work::Overwrites { Keyspace::DEFAULT } else { life.keyspace(db, work) };
            for number in round * count..(round + 1) * count {
                self.add(work, number, expires_ms);
            }

            let first_kept = (round + 1).saturating_sub(life.kept_rounds) * count;
            match work {
                Work::SteadyQueue => self.delete_each(work.prefix()..work.key(first_kept)),
                Work::DrainedQueue if round >= life.round_count / 2 => {
                    self.delete_each(work.prefix()..work.key(round * count));
                }
                Work::TrimmedWal => self.delete_range(work.prefix()..work.key(first_kept)),
                _ => {}
            }
        }
        std::mem::take(&mut self.batch)
    }

    fn add(&mut self, work: Work, number: u64, expires_ms: u64) {
        let size = self.life.value_size;
        let scattered = self.random.below(1 << 32);
        match work {
            Work::Overwrites => {
                let document = scattered % (self.life.cold_size / DOCUMENT_SIZE);
                self.put(document_key(document), size, None);
            }
            Work::Inserts => self.put(work.key(scattered), size, None),
            Work::Sessions => self.put(work.key(scattered), size, Some(expires_ms)),
            Work::SteadyQueue | Work::DrainedQueue | Work::TrimmedWal => {
                self.put(work.key(number), size, None);
            }
            Work::Series => {
                let series_start = number % 4 * 1_000_000_000;
                self.put(work.key(series_start + number), size, Some(expires_ms));
            }
            Work::Orders => {
                self.put(work.key(number), size, None);
                self.put(work.key(number) + ":hold", 1, Some(expires_ms));
            }
        }
    }

    fn put(&mut self, key: String, value_size: u64, expires_ms: Option<u64>) {
        let value = noise(self.random.next_u64(), value_size as usize);
        let attributes = expires_ms.map(Attributes::expiring).unwrap_or_default();
        self.batch.put_with(self.keyspace.key(&key), value, attributes);

        let size = KEY_SIZE + value_size;
        self.pairs.insert(key, Pair { size, expires_ms: expires_ms.unwrap_or(u64::MAX) });
        self.bytes_put += size;
    }

    fn delete_each(&mut self, keys: Range<String>) {
        for (key, _) in self.pairs.extract_if(keys, |_, _| true) {
            self.batch.delete(self.keyspace.key(key));
            self.bytes_put += KEY_SIZE;
        }
    }

    fn delete_range(&mut self, keys: Range<String>) {
        self.batch.delete_range(self.keyspace.key(&keys.start)..self.keyspace.key(&keys.end));
        self.pairs.retain(|key, _| !keys.contains(key));
        self.bytes_put += 2 * KEY_SIZE;
    }

    pub(super) fn live_size(&self, now_ms: u64) -> u64 {
        self.pairs.values().filter(|pair| pair.expires_ms > now_ms).map(|pair| pair.size).sum()
    }

    pub(super) fn first_key(&self, work: Work, now_ms: u64) -> Option<&str> {
        let prefix = work.prefix();
        let mut pairs = self.pairs.range(prefix.clone()..);
        let (key, _) = pairs.find(|(_, pair)| pair.expires_ms > now_ms)?;
        key.starts_with(&prefix).then_some(key)
    }
}

fn document_key(number: u64) -> String {
    let prefix = if number.is_multiple_of(2) { "Accounts" } else { "Users" };
    format!("{prefix}:{number:010}")
}
