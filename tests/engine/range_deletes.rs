//! Tests range deletes: which keys they hide, how fast they are, and that their space is freed.

use std::path::Path;
use std::sync::Arc;

use beachdb::runtime::Runtime;
use beachdb::runtime::inline::InlineRuntime;
use beachdb::runtime::threads::ThreadRuntime;
use beachdb::vfs::sim::SimVfs;
use beachdb::{Db, Durability, Options, Result, WriteBatch};

use crate::stores::history::DIR;

fn store(options: Options) -> (InlineRuntime, Db) {
    let inline = InlineRuntime::new(1);
    let options = options.vfs(Arc::new(SimVfs::new())).runtime(Arc::new(inline.clone()));
    (inline, options.open(Path::new(DIR)).expect("a store"))
}

fn key(n: u64) -> [u8; 8] {
    n.to_be_bytes()
}

fn fill(db: &Db, keys: std::ops::Range<u64>) -> Result<()> {
    let mut batch = WriteBatch::new();
    for n in keys {
        batch.put(key(n), b"value of a key");
        if batch.len() == 10_000 {
            db.write(std::mem::take(&mut batch), Durability::Buffered)?;
        }
    }
    db.write(batch, Durability::Buffered).map(drop)
}

fn keys(pairs: impl Iterator<Item = Result<(Vec<u8>, beachdb::Value)>>) -> Result<String> {
    pairs.map(|pair| Ok(String::from_utf8_lossy(&pair?.0).into_owned())).collect()
}

/// Deletes a range and a prefix. Gets, scans in both directions and a transaction see the delete at
/// once, but an earlier snapshot does not. Later writes to the range are visible. Checked in the
/// memtable, after a flush and after a compaction.
#[test]
fn a_range_delete_hides_keys_from_all_later_reads() -> Result<()> {
    let (inline, db) = store(Options::new());
    for key in ["a", "b", "ba", "bb", "c", "d"] {
        db.put(key, key)?;
    }

    let before = db.snapshot();
    db.delete_range("b".."c")?;
    let (seqno, deleted) = (db.stats().last_seqno, db.snapshot());
    assert_eq!(seqno.0, 7, "one operation");
    db.put("ba", "again")?;

    let check = |db: &Db, what: &str| -> Result<()> {
        assert_eq!(keys(db.iter())?, "abacd", "{what}");
        assert_eq!(keys(db.iter().rev())?, "dcbaa", "{what}");
        assert_eq!((db.get("b")?, db.get("bb")?), (None, None), "{what}");
        assert_eq!(db.get("ba")?.as_deref(), Some(&b"again"[..]), "{what}");
        Ok(())
    };
    check(&db, "in memory")?;

    for step in [Db::flush, |db: &Db| db.compact::<&str, _>(..)] {
        step(&db)?;
        inline.run_until_idle();
        check(&db, "in tables")?;
        assert_eq!(keys(before.iter())?, "abbabbcd");
        assert_eq!(
            (keys(deleted.iter())?, keys(deleted.iter().rev())?),
            ("acd".into(), "dca".into())
        );
    }
    drop((before, deleted));

    let left = db.transact(|tx| -> Result<String> {
        tx.put("bz", "own").delete_prefix("b").put("bx", "own");
        tx.delete_range("c"..);
        keys(tx.range::<&str, _>(..))
    })?;
    assert_eq!(left, "abx");
    assert_eq!(keys(db.iter())?, "abx");
    Ok(())
}

/// The end of a range may be longer than any key: the batch can still be decoded, and the store opened.
#[test]
fn a_range_may_end_after_every_key() -> Result<()> {
    let sim = SimVfs::new();
    let options = Options::new().vfs(Arc::new(sim)).runtime(Arc::new(InlineRuntime::new(1)));
    let db = options.clone().open(Path::new(DIR))?;
    let longest = vec![b'c'; 65_535];
    db.put(&longest, "deleted")?;
    db.put("d", "stays")?;
    db.delete_range(b"b".to_vec()..vec![b'c'; 100_000])?;
    drop(db);
    let db = options.open(Path::new(DIR))?;
    assert_eq!((keys(db.iter())?, db.get(&longest)?), ("d".to_owned(), None));
    Ok(())
}

/// The store has an immutable memtable, and a later range delete that covers its keys. These keys
/// are deleted in the checkpoint too.
#[test]
fn a_checkpoint_includes_range_deletes() -> Result<()> {
    let inline = InlineRuntime::new(1);
    let options = Options::new().memtable_size(1000).vfs(Arc::new(SimVfs::new()));
    let options = options.runtime(Arc::new(inline));
    let db = options.clone().open(Path::new(DIR))?;
    db.put("a", [0; 2000])?;
    db.put("b", "in the next memtable")?;
    db.delete_range("a"..)?;
    db.checkpoint("/beach/copy")?;
    let copy = options.open(Path::new("/beach/copy"))?;
    assert_eq!((copy.iter().count(), copy.get("a")?), (0, None));
    Ok(())
}

/// Once a range delete is flushed, a scan skips its million keys at no cost, in either direction.
/// The covered SSTables are dropped without being read, and then the range tombstone disappears
/// too.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_scan_skips_a_million_deleted_keys_at_once() -> Result<()> {
    let (inline, db) = store(Options::new().memtable_size(8 << 20).table_size(1 << 20));
    fill(&db, 0..1_000_002)?;
    db.compact::<&str, _>(..)?;
    db.delete_range(key(1)..key(1_000_001))?;
    db.flush()?;

    let clock = ThreadRuntime::default();
    let took = |backwards: bool| {
        let times = (0..5).map(|_| {
            let began = clock.monotonic_us();
            let mut pairs = db.iter();
            let ends = if backwards {
                [pairs.next_back(), pairs.next_back()]
            } else {
                [pairs.next(), pairs.next()]
            };
            assert!(ends.into_iter().all(|end| end.is_some_and(|pair| pair.is_ok())));
            clock.monotonic_us() - began
        });
        times.min().expect("five")
    };

    let (forwards, backwards) = (took(false), took(true));
    println!("{forwards} us forwards, {backwards} us backwards");
    assert!(
        forwards < 1000 && backwards < 1000,
        "{forwards} us forwards, {backwards} us backwards"
    );

    let before = db.stats().compacted_bytes_in;
    // The undo of the range delete ends after ten minutes.
    inline.sleep_us(601_000_000);
    inline.run_until_idle();
    db.wait_for_compactions()?;
    let stats = db.stats();
    let size: u64 = stats.levels.iter().map(|level| level.bytes).sum();
    assert!(size < 6 << 20, "{size} bytes are left");
    assert!(stats.compacted_bytes_in - before < 6 << 20, "what is deleted is not read");

    db.compact::<&str, _>(..)?;
    db.compact::<&str, _>(..)?;
    let left: u64 = db.stats().levels.iter().map(|level| level.tombstones).sum();
    assert_eq!((left, db.iter().count()), (0, 2));
    Ok(())
}

/// Many times the queue's length is appended at the end and deleted from the front. Operations are
/// as fast in the last round as in the first, and the store stays small.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_queue_keeps_its_speed_and_its_size() -> Result<()> {
    let (inline, db) = store(Options::new().memtable_size(1 << 20).table_size(1 << 20));
    let clock = ThreadRuntime::default();

    let mut rounds = Vec::new();
    for round in 0..8u64 {
        let began = clock.monotonic_us();
        for n in round * 20_000..(round + 1) * 20_000 {
            let mut batch = WriteBatch::new();
            batch.put(key(n), [7; 100]);
            if let Some(first) = n.checked_sub(1000) {
                let (found, _) = db.iter().next().expect("it is not empty")?;
                assert_eq!(found, key(first));
                batch.delete_range(..=key(first));
            }
            db.write(batch, Durability::Buffered)?;
        }
        rounds.push(clock.monotonic_us() - began);
        inline.run_until_idle();
    }

    println!("{rounds:?}");
    assert!(rounds[7] < 4 * rounds[0].max(rounds[1]), "{rounds:?}");
    let size: u64 = db.stats().levels.iter().map(|level| level.bytes).sum();
    assert!(size < 8 << 20, "{size} bytes");
    assert_eq!(db.iter().count(), 1000);
    Ok(())
}

/// Each snapshot keeps its own range tombstone alive. Examining all of them for each new delete
/// would take minutes.
#[test]
#[expect(clippy::disallowed_methods, reason = "it measures")]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn snapshots_between_deletes_of_one_range_cost_little() -> Result<()> {
    let (_, db) = store(Options::new());
    let (began, mut snapshots) = (std::time::Instant::now(), Vec::new());
    for n in 0..60_000 {
        let mut batch = WriteBatch::new();
        batch.delete_prefix("k").put([b"k", &key(n)[..]].concat(), "v");
        db.write(batch, Durability::Buffered)?;
        snapshots.push((n, db.snapshot()));
        if n % 7 == 6 {
            snapshots.swap_remove(snapshots.len() / 3);
        }
    }
    assert!(began.elapsed().as_secs() < 10, "{:?}", began.elapsed());
    for (n, snapshot) in &snapshots {
        let has = |n| snapshot.get([b"k", &key(n)[..]].concat()).map(|value| value.is_some());
        assert!(has(*n)? && !has(n.wrapping_sub(1))?, "{n}");
    }
    Ok(())
}
