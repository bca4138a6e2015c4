//! Stores with random histories, and their expected content.
#![allow(clippy::disallowed_methods, reason = "it measures the files of a closed store")]

use std::collections::BTreeMap;
use std::path::Path;

use beachdb::{Compression, Db, Durability, Options, SeqNo, Strategy, WriteBatch};

use crate::stores::history::Dice;
use crate::support::TestDir;

/// Keys and their values.
pub(crate) type Pairs = BTreeMap<Vec<u8>, Vec<u8>>;

/// A closed store, and all operations that were applied to it.
pub(crate) struct History {
    pub(crate) beach: TestDir,
    /// The live pairs.
    pub(crate) pairs: Pairs,
    /// Every operation: its key, and the new value or `None` for a delete.
    pub(crate) ops: BTreeMap<SeqNo, (Vec<u8>, Option<Vec<u8>>)>,
    /// The live pairs at the time of the checkpoint in the directory `then`.
    pub(crate) then: Pairs,
}

/// Returns the `n`th key. Some keys are text, some are binary, and some are prefixes of others.
pub(crate) fn key(n: u64) -> Vec<u8> {
    match n % 4 {
        0 => format!("beach{:02}", n).into_bytes(),
        1 => vec![0xff, n as u8, 0],
        2 => format!("beach{:02}/dune", n).into_bytes(),
        _ => vec![b'a'; 1 + n as usize / 4],
    }
}

pub(crate) const KEYS: u64 = 60;

fn options(seed: u64) -> Options {
    let strategy = match seed % 3 {
        0 => Strategy::Hybrid,
        1 => Strategy::Leveled,
        _ => Strategy::SizeTiered,
    };
    let compression = if seed.is_multiple_of(2) { Compression::Lz4 } else { Compression::None };
    Options::new()
        .memtable_size(6 << 10)
        .log_size(4 << 10)
        .table_size(2 << 10)
        .manifest_size(2 << 10)
        .strategy(strategy)
        .compression(compression)
}

impl History {
    /// Runs a few hundred operations, with flushes, compactions and reopens in between. At a random
    /// step, creates a checkpoint in the directory `then`, next to the store.
    pub(crate) fn of(seed: u64) -> History {
        let beach = TestDir::sand();
        let mut history =
            History { beach, pairs: Pairs::new(), ops: BTreeMap::new(), then: Pairs::new() };
        let mut rng = Dice::new(seed, 0);
        let mut db = options(seed).open(history.beach.db()).expect("open");

        let steps = 250 + rng.below(250);
        let checkpoint = rng.below(steps);
        for step in 0..steps {
            match rng.below(100) {
                0..=2 => db.flush().expect("flush"),
                3 => db.compact::<&[u8], _>(..).expect("compact"),
                4 | 5 => {
                    db.close().expect("close");
                    db = options(seed).open(history.beach.db()).expect("open");
                }
                _ => history.write(&db, &mut rng),
            }

            if step == checkpoint {
                db.checkpoint(history.beach.path("then")).expect("checkpoint");
                history.then = history.pairs.clone();
            }
        }

        db.close().expect("close");
        history
    }

    fn write(&mut self, db: &Db, rng: &mut Dice) {
        let mut batch = WriteBatch::new();
        let mut ops = Vec::new();
        for _ in 0..=rng.below(4) {
            let key = key(rng.below(KEYS));
            let value = (rng.below(4) > 0).then(|| {
                let most = 1 << rng.below(10);
                let size = rng.below(most) as usize;
                (0..size).map(|at| (at / 7) as u8 ^ rng.below(3) as u8).collect::<Vec<u8>>()
            });
            match &value {
                Some(value) => batch.put(&key, value),
                None => batch.delete(&key),
            };
            ops.push((key, value));
        }

        let count = ops.len() as u64;
        let last = db.write(batch, Durability::Buffered).expect("write");

        for (seqno, (key, value)) in (last.0 - count + 1..).map(SeqNo).zip(ops) {
            match &value {
                Some(value) => self.pairs.insert(key.clone(), value.clone()),
                None => self.pairs.remove(&key),
            };
            self.ops.insert(seqno, (key, value));
        }
    }
}

/// Returns the bytes of a JSON field, whether it is plain text or Base64.
pub(crate) fn bytes(object: &serde_json::Value, name: &str) -> Vec<u8> {
    match object[name].as_str() {
        Some(text) => text.as_bytes().to_vec(),
        None => {
            let text = object[format!("{name}_b64")].as_str().expect("the bytes");
            beachdb::text::encode::decode_base64(text.as_bytes()).expect("base64")
        }
    }
}

/// Total size of the files in a directory.
pub(crate) fn size_of(dir: &Path) -> u64 {
    let listed = std::fs::read_dir(dir).expect("the store");
    listed.map(|entry| entry.expect("a name").metadata().expect("its size").len()).sum()
}
