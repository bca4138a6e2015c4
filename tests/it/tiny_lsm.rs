//! Tests the engine of `examples/tiny_lsm`. Its chapter of the course has its crash tests.
#![allow(clippy::disallowed_methods, reason = "these tests corrupt files")]

#[path = "../../examples/tiny_lsm/engine.rs"]
mod engine;
#[path = "../../examples/tiny_lsm/files.rs"]
mod files;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use beachdb::inspect::check::{CheckOptions, check};
use beachdb::lab::SeededRng;
use beachdb::vfs::os::OsVfs;
use beachdb::{Db, Error, Result};

use crate::support::by_tier;
use engine::Engine;

/// Returns the bytes of each file except the lock.
fn contents(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = fs::read_dir(dir).expect("a store").map(|entry| entry.expect("an entry").path());
    let paths = paths.filter(|path| !path.ends_with("LOCK"));
    paths.map(|path| (path.clone(), fs::read(path).expect("a file"))).collect()
}

/// Makes a store with a compacted SSTable, a flushed SSTable and two writes in its WAL.
fn used_store(dir: &Path) -> Result<BTreeMap<String, String>> {
    let mut engine = Engine::open(dir)?;
    for number in 0..22 {
        engine.put(&format!("k{}", number % 9), &number.to_string())?;
    }
    engine.scan()
}

/// The share of deletes depends on the seed, up to a store whose compactions have no output.
#[test]
fn the_tiny_engine_agrees_with_a_map_and_with_the_real_engine() -> Result<()> {
    for seed in 0..by_tier(4, 40) {
        let home = tempfile::tempdir().expect("a directory");
        let mut rng = SeededRng::new(seed, 0);
        let mut engine = Engine::open(home.path())?;
        let mut model = BTreeMap::new();
        let keys = ["", "a", "ab", "b", "crab", "größe", "tide", "z\n", "\u{10ffff}"];
        for step in 0..120 {
            let key = rng.one_of(&keys);
            if rng.below(3) < seed % 4 {
                engine.delete(key)?;
                model.remove(key);
            } else {
                let value = step.to_string().repeat(rng.one_of(&[0, 1, 2000]));
                engine.put(key, &value)?;
                model.insert(key.to_owned(), value);
            }
            if rng.below(10) == 0 {
                drop(engine);
                let report = check(&OsVfs, home.path(), &CheckOptions::default(), &mut |_| {
                    Ok::<(), Error>(())
                })?;
                assert!(report.is_sound(), "seed {seed}");
                engine = Engine::open(home.path())?;
            }

            let real = Db::open_read_only(home.path())?;
            for key in keys {
                assert_eq!(engine.get(key)?.as_ref(), model.get(key), "seed {seed}");
                assert_eq!(real.get(key)?.as_deref(), model.get(key).map(String::as_bytes));
            }
            assert_eq!(engine.scan()?, model, "seed {seed}");
        }
        assert!(Db::open_read_only(home.path())?.stats().lifetime.compactions > 0);
    }
    Ok(())
}

/// Only the mark at the end of the WAL, which holds no data, may be taken for a torn tail.
#[test]
fn a_corrupt_or_missing_file_is_refused_and_nothing_changes() -> Result<()> {
    const MARK_SIZE: usize = 48;
    let home = tempfile::tempdir().expect("a directory");
    let pairs = used_store(home.path())?;
    let assert_refused = |what: String| {
        let before = contents(home.path());
        assert!(Engine::open(home.path()).is_err(), "{what}");
        assert!(contents(home.path()) == before, "{what}");
    };

    for (path, bytes) in contents(home.path()) {
        let is_wal = path.extension().is_some_and(|it| it == "wal");
        let end = if is_wal { bytes.len() - MARK_SIZE } else { bytes.len() };
        for offset in (0..end).step_by(by_tier(5, 1)) {
            let mut corrupt = bytes.clone();
            corrupt[offset] ^= 0x5a;
            fs::write(&path, corrupt).expect("a file");
            assert_refused(format!("{} at {offset}", path.display()));
        }
        fs::remove_file(&path).expect("a file");
        assert_refused(format!("without {}", path.display()));
        fs::write(&path, bytes).expect("a file");
    }
    assert_eq!(Engine::open(home.path())?.scan()?, pairs);
    Ok(())
}

#[test]
fn a_write_after_a_torn_tail_survives() -> Result<()> {
    let home = tempfile::tempdir().expect("a directory");
    Engine::open(home.path())?.put("torn", &"x".repeat(1000))?;
    let wal = home.path().join("000001.wal");
    fs::write(&wal, &fs::read(&wal).expect("a WAL")[..900]).expect("a WAL");

    Engine::open(home.path())?.put("tide", "low")?;
    assert!(Db::open_read_only(home.path())?.recovery().dropped.is_empty());
    assert_eq!(Engine::open(home.path())?.scan()?, [("tide".into(), "low".into())].into());
    Ok(())
}

#[test]
fn a_store_that_the_real_engine_has_written_to_is_refused() -> Result<()> {
    for begins_tiny in [false, true] {
        let home = tempfile::tempdir().expect("a directory");
        if begins_tiny {
            used_store(home.path())?;
        }
        let db = Db::open(home.path())?;
        db.put("tide", "low")?;
        db.close()?;

        let before = contents(home.path());
        let error = Engine::open(home.path()).err().expect("a refusal");
        assert!(error.to_string().contains("the real engine has written"), "{error}");
        assert!(contents(home.path()) == before);
    }
    Ok(())
}

#[test]
fn the_replay_of_a_batch_gives_each_write_its_own_sequence_number() -> Result<()> {
    let home = tempfile::tempdir().expect("a directory");
    drop(Engine::open(home.path())?);
    let manifest = files::Manifest::read(&files::Directory::lock(home.path())?)?;
    let tombstone = |seqno| engine::Version { seqno, value: None };

    files::Wal::read(&manifest)?.0.append(&[("a", tombstone(1)), ("b", tombstone(2))])?;
    let (_, writes) = files::Wal::read(&manifest)?;
    assert_eq!(writes.iter().map(|(_, version)| version.seqno).collect::<Vec<_>>(), [1, 2]);
    Ok(())
}

#[test]
fn the_chapter_shows_the_engines_own_flush() {
    let chapter = include_str!("../../docs/learn/8-tiny-engine.md");
    let source = include_str!("../../examples/tiny_lsm/engine.rs").replace("\n    ", "\n");
    let (_, rest) = chapter.split_once("fn flush(").expect("the function");
    let (shown, _) = rest.split_once("```").expect("its end");
    assert!(source.contains(shown));
}
