//! Builds a small random store by hand, and remembers its writes.

use std::ops::Range;

use beachdb::runtime::random::SplitMix64;
use serde_json::json;

use super::dumped_store::{DumpedStore, Entry, Key, Kind, PAST_MS};
use crate::support::{TestDir, chosen_seeds};

const KEYS: u64 = 24;

/// The one named keyspace. The number 1 belongs to the store's own records.
pub(super) const KEYSPACE: (u8, &str) = (2, "reef");

/// The number of rounds in a test. Each round writes, and most rounds flush and compact.
pub(super) const ROUNDS: u64 = 12;

pub(super) struct RandomStore {
    pub(super) place: TestDir,
    pub(super) random: SplitMix64,
    pub(super) strategy: &'static str,
    pub(super) has_undo: bool,
    /// Every write so far. Its index is one less than its sequence number.
    pub(super) history: Vec<Entry>,
}

impl RandomStore {
    /// Runs a test on a new store for each seed. Six consecutive seeds have each strategy with and
    /// without an undo.
    pub(super) fn for_each_seed(seeds: Range<u64>, mut test: impl FnMut(RandomStore)) {
        for seed in chosen_seeds("BEACH_EXPLANATIONS", seeds) {
            println!("seed {seed}");
            test(RandomStore::new(seed));
        }
    }

    pub(super) fn new(seed: u64) -> RandomStore {
        let mut store = RandomStore {
            place: TestDir::new(),
            random: SplitMix64::new(seed),
            strategy: ["hybrid", "leveled", "tiered"][seed as usize % 3],
            has_undo: seed % 2 == 1,
            history: Vec::new(),
        };

        let settings = [
            format!("strategy={}", store.strategy),
            format!("old-logs={}", if store.has_undo { "default" } else { "0" }),
            format!("table-size={}", store.choose(&["300", "1K", "4K", "default"])),
            format!("block-size={}", store.choose(&["1", "200", "default"])),
            format!("bloom-bits={}", store.choose(&["0", "1", "default"])),
            format!("compression={}", store.choose(&["none", "lz4"])),
        ];
        let fixed = ["config", "auto-compact=off", "memtable=64K"];
        store.place.run(fixed.into_iter().chain(settings.iter().map(String::as_str))).expect(0);

        // The first write to a keyspace stores its name.
        store.place.run(["--keyspace", KEYSPACE.1, "put", "k00", "v"]).expect(0);
        store.remember((1, format!("keyspace {}", KEYSPACE.1)), Kind::Value);
        store.remember((KEYSPACE.0, "k00".to_owned()), Kind::Value);
        store
    }

    pub(super) fn choose<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.random.below(choices.len() as u64) as usize]
    }

    pub(super) fn key(&mut self) -> Key {
        (self.choose(&[0, 0, 0, KEYSPACE.0]), format!("k{:02}", self.random.below(KEYS)))
    }

    /// Applies one batch of random writes, and usually flushes it.
    pub(super) fn write(&mut self) {
        let batch: String = (0..=self.random.below(16)).map(|_| self.operation()).collect();
        self.place.feed(&["apply", "--no-sync"], batch).expect(0);
        if self.random.below(5) > 0 {
            self.place.run(["flush"]).expect(0);
        }
    }

    fn operation(&mut self) -> String {
        let key = self.key();
        let value = "v".repeat(self.choose(&[0, 3, 40, 150]));
        let mut operation = json!({"op": "put", "key": key.1, "value": value});
        let kind = match self.random.below(24) {
            0 => {
                let to = self.choose(&[None, Some("k3"), Some("k2"), Some("k1")]);
                let to = to.filter(|to| *key.1 < **to).map(str::to_owned);
                operation = json!({"op": "del_range", "from": key.1});
                if let Some(to) = &to {
                    operation["to"] = json!(to);
                }
                Kind::Range(to)
            }
            1..6 => {
                operation = json!({"op": "del", "key": key.1});
                Kind::Tombstone
            }
            6..9 => {
                operation["expires_ms"] = json!(PAST_MS);
                Kind::Expired
            }
            9 => {
                operation["ttl"] = json!("1000d");
                Kind::Value
            }
            _ => Kind::Value,
        };

        if key.0 == KEYSPACE.0 {
            operation["keyspace"] = json!(KEYSPACE.1);
        }
        self.remember(key, kind);
        format!("{operation}\n")
    }

    fn remember(&mut self, key: Key, kind: Kind) {
        self.history.push(Entry { key, seqno: self.history.len() as u64 + 1, kind });
    }

    /// Returns the arguments of a random single job.
    pub(super) fn job(&mut self, dumped: &DumpedStore) -> Vec<String> {
        let mut levels: Vec<u64> = dumped.tables.iter().map(|table| table.level).collect();
        levels.retain(|level| *level < 6);
        let mut words = "compact --step".to_owned();
        if !levels.is_empty() && self.random.below(3) == 0 {
            words = format!("compact --level {}", self.choose(&levels));
            if self.random.below(3) == 0 {
                words += " --from k10 --to k15";
            }
        }
        words.split(' ').map(str::to_owned).collect()
    }

    /// Dumps the store, and checks that each entry comes from one of the writes.
    pub(super) fn dump(&self) -> DumpedStore {
        let dumped = DumpedStore::read(&self.place);
        for entry in dumped.all_entries() {
            let write = &self.history[entry.seqno as usize - 1];
            let is_piece = entry.is_range() && write.touches(&entry.key, &entry.key);
            let has_expired = write.kind == Kind::Expired && entry.kind == Kind::Tombstone;
            let is_same = write.key == entry.key && (write.kind == entry.kind || has_expired);
            assert!(is_same || is_piece, "{entry:?} is not {write:?}");
        }
        dumped
    }

    /// Whether the history says that a read returns this entry.
    pub(super) fn returns(&self, entry: &Entry) -> bool {
        entry.kind == Kind::Value && !entry.is_hidden_in(&self.history)
    }
}

/// Returns the arguments that select a key's keyspace, followed by `words`.
pub(super) fn in_keyspace_of<'a>(key: &Key, words: &[&'a str]) -> Vec<&'a str> {
    let keyspace: &[&str] = if key.0 == 0 { &[] } else { &["--keyspace", KEYSPACE.1] };
    [keyspace, words].concat()
}
