//! Cursors and iterators compared with a sorted map, over stores with many blocks and tables.

use std::cell::RefCell;

use beachdb::Strategy;
use proptest::strategy::Strategy as _;
use proptest::test_runner::{Config, TestRunner};

use super::*;
use crate::iterators::walk;
use crate::stores::history::{Content, Dice};
use crate::support::by_tier;

fn key(n: u64) -> Vec<u8> {
    // The keys have different lengths, and some are prefixes of others.
    let text = format!("beach/{:03}", n / 2);
    if n.is_multiple_of(2) { text.into_bytes() } else { format!("{text}/x").into_bytes() }
}

fn any_key() -> impl proptest::strategy::Strategy<Value = Vec<u8>> {
    (0u64..200).prop_map(key)
}

fn runner(cases: u32) -> TestRunner {
    TestRunner::new(Config { cases, failure_persistence: None, ..Config::default() })
}

/// Writes rounds of random puts and deletes. Four of every five rounds are flushed, so the versions
/// of a key are in several SSTables and in the memtable.
fn fill(db: &Db, rng: &mut Dice, pairs: &mut Content, rounds: std::ops::Range<u64>) -> Result<()> {
    for round in rounds {
        let mut batch = WriteBatch::new();
        for _ in 0..150 {
            let key = key(rng.below(200));
            if rng.below(3) == 0 {
                batch.delete(&key);
                pairs.remove(&key);
            } else {
                let value = format!("{round}").repeat(rng.below(30) as usize).into_bytes();
                batch.put(&key, &value);
                pairs.insert(key, value);
            }
        }
        db.write(batch, Durability::Buffered)?;
        if round % 5 != 4 {
            db.flush()?;
        }
    }
    Ok(())
}

/// Random walks over the latest state and over a snapshot, in ranges of every kind, while versions
/// of the same keys are in several tables and memtables.
#[test]
fn cursors_and_iterators_walk_like_those_of_a_map() -> Result<()> {
    for strategy in [Strategy::Hybrid, Strategy::Fifo { size_max: 1 << 40 }] {
        let (_dir, sand) = sand();
        let db = Options::new().strategy(strategy).cache_size(20_000).open(&sand)?;
        let (mut rng, mut pairs) = (Dice::new(1, 0), Content::new());
        fill(&db, &mut rng, &mut pairs, 0..9)?;
        let (snapshot, old) = (db.snapshot(), pairs.clone());
        fill(&db, &mut rng, &mut pairs, 9..15)?;
        for (shown, content) in [(snapshot, old), (db.snapshot(), pairs)] {
            let walked = runner(by_tier(8, 200)).run(&walk(any_key), |walk| {
                walk.over(&shown, &content);
                Ok(())
            });
            walked.unwrap_or_else(|why| panic!("{why}"));
        }
    }
    Ok(())
}

/// A few keys have hundreds of versions in the memtable and in SSTables, with snapshots in between.
/// A scan in either direction returns exactly the version that its snapshot sees.
#[test]
fn a_key_with_many_versions_is_returned_once() -> Result<()> {
    let (_dir, sand) = sand();
    let db = Db::open(&sand)?;

    let (mut rng, mut pairs, mut shown) = (Dice::new(5, 0), Content::new(), Vec::new());
    for step in 0..4000u64 {
        let key = key(rng.below(12) * 3);
        let mut batch = WriteBatch::new();
        if rng.below(5) == 0 {
            batch.delete(&key);
            pairs.remove(&key);
        } else {
            let value = step.to_string().into_bytes();
            batch.put(&key, &value);
            pairs.insert(key, value);
        }
        db.write(batch, Durability::Buffered)?;

        if step % 350 == 100 {
            shown.push((db.snapshot(), pairs.clone()));
        }
        if step == 1500 || step == 2500 {
            db.flush()?;
        }
    }
    shown.push((db.snapshot(), pairs));

    for (snapshot, content) in &shown {
        let walked = runner(60).run(&walk(any_key), |walk| {
            walk.over(snapshot, content);
            Ok(())
        });
        walked.unwrap_or_else(|why| panic!("{why}"));
    }
    Ok(())
}

/// A scan does not slow down with the number of old versions of a key.
#[test]
#[allow(clippy::disallowed_methods)] // Test-only: reads the clock.
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_scan_does_not_walk_over_every_version() -> Result<()> {
    let (_dir, sand) = sand();
    let db = Db::open(&sand)?;
    db.put("a", "1")?;
    let before = db.snapshot();
    for _ in 0..200 {
        let mut batch = WriteBatch::new();
        for n in 0..1000u32 {
            batch.put("counter", n.to_le_bytes());
        }
        db.write(batch, Durability::Buffered)?;
    }
    db.put("z", "1")?;
    let start = std::time::Instant::now();
    for _ in 0..2000 {
        assert_eq!(db.iter().count(), 3);
        assert_eq!(db.iter().rev().count(), 3);
        assert_eq!(before.iter().count(), 1);
    }
    // Visiting every version would take more than a billion steps.
    assert!(start.elapsed().as_secs() < 10, "{:?}", start.elapsed());
    Ok(())
}

/// A cursor sees the store as of its creation, whatever is written, flushed and compacted
/// afterwards.
#[test]
fn a_cursor_sees_the_store_as_of_its_creation() -> Result<()> {
    let (_dir, sand) = sand();
    let db = Db::open(&sand)?;
    let (mut rng, mut pairs) = (Dice::new(3, 0), Content::new());
    fill(&db, &mut rng, &mut pairs, 0..4)?;
    let (cursor, old) = (RefCell::new(db.cursor()), pairs.clone());
    fill(&db, &mut rng, &mut pairs, 4..30)?;
    let walked = runner(50).run(&walk(any_key), |walk| {
        walk.with_cursor(&mut cursor.borrow_mut(), &old.iter().collect::<Vec<_>>());
        Ok(())
    });
    walked.unwrap_or_else(|why| panic!("{why}"));
    Ok(())
}
