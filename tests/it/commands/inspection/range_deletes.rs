//! Stores with range deletes: the tools agree with the engine's reads.

use beachdb::{Db, Durability, Options, WriteBatch};

use crate::stores::history::{Dice, content_of};
use crate::stores::random::{Pairs, bytes};
use crate::support::{BEACH, TestDir, by_tier};

/// Writes random puts, deletes and range deletes on a few keys, and returns the live pairs. For
/// even seeds they stay in the WAL, and for odd seeds some are flushed.
fn write_random_ops(beach: &TestDir, seed: u64) -> Pairs {
    let mut rng = Dice::new(seed, 0);
    let is_flushed = seed % 2 == 1;
    let memtable_size = if is_flushed { 2 << 10 } else { 1 << 20 };
    let options = Options::new().memtable_size(memtable_size).log_size(4 << 10).table_size(2 << 10);
    let db = options.open(beach.db()).expect("open");

    for _ in 0..20 + rng.below(200) {
        let (a, b) = (rng.below(30), rng.below(30));
        let key = |n: u64| format!("key{n:02}");
        match rng.below(30) {
            0 if is_flushed => db.flush().expect("flush"),
            1 if is_flushed => db.compact::<&str, _>(..).expect("compact"),
            _ => {}
        }

        let mut batch = WriteBatch::new();
        match rng.below(3) {
            0 => batch.delete_range(key(a.min(b))..key(a.max(b))),
            1 if a < 5 => batch.delete(key(a)),
            _ => batch.put(key(a), "sand".repeat(b as usize)),
        };
        db.write(batch, Durability::Buffered).expect("write");
    }

    let pairs = content_of(&db);
    db.close().expect("close");
    pairs
}

/// The tools agree with the engine's reads: `diff` finds the store equal to a copy of its live
/// pairs, `find` marks the same keys as returned, and `du` counts as many live keys.
#[test]
fn no_key_that_reads_return_counts_as_deleted() {
    for seed in 0..by_tier(3, 24) {
        let beach = TestDir::sand();
        let pairs = write_random_ops(&beach, seed);
        let db = Db::open(beach.path("copy")).expect("open");
        let mut batch = WriteBatch::new();
        for (key, value) in &pairs {
            batch.put(key, value);
        }
        db.write(batch, Durability::Buffered).expect("write");
        db.close().expect("close");
        let diff = beach.tool(BEACH, &["diff", "sand", "copy"]);
        assert_eq!((diff.code, diff.out.as_str()), (0, ""), "seed {seed}: {}", diff.err);

        let find = beach.tool(BEACH, &["--db", "sand", "--json", "find", "--prefix", "key"]);
        let returned = find.of_kind("found").into_iter().filter(|it| it["fate"] == "returned");
        let returned: Vec<_> = returned.map(|version| bytes(&version, "key")).collect();
        assert!(returned.iter().eq(pairs.keys()), "seed {seed}: {returned:?}");

        let du = beach.tool(BEACH, &["--db", "sand", "--json", "du"]);
        let live = du
            .of_kind("use")
            .into_iter()
            .filter(|it| it["reason"] == "live" || it["reason"] == "log_live");
        let live = live.map(|it| it["count"].as_u64().expect("a count")).sum::<u64>();
        assert_eq!(live, pairs.len() as u64, "seed {seed}");
    }
}
