//! Detecting other programs' databases that a user opens as a store by mistake.
#![allow(clippy::disallowed_methods, reason = "these tests make other programs' files")]

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use beachdb::runtime::inline::InlineRuntime;
use beachdb::{Db, Error, Options};

use crate::support::process::Command;

type Files = &'static [(&'static str, &'static [u8])];

const LEVELDB_MANIFEST: &[u8] = b"\x56\xf9\xb8\xf8\x1c\0\x01\x01\x1aleveldb.BytewiseComparator";
const ROCKSDB_TABLE: &[u8] = &[b'r'; 200];

/// For each kind of database, the names and the first bytes of the files that identify it.
const DATABASES: [(&str, Files); 11] = [
    (
        "a RocksDB database",
        &[
            ("000004.log", b""),
            ("000007.sst", ROCKSDB_TABLE),
            ("CURRENT", b"MANIFEST-000005\n"),
            ("IDENTITY", b"7d6a9f2c-0a0e-4b5e-9b53-bb0c1d1a0c7e"),
            ("LOCK", b""),
            ("MANIFEST-000005", LEVELDB_MANIFEST),
            ("OPTIONS-000007", b"# This is a RocksDB option file.\n#\n"),
        ],
    ),
    (
        "a LevelDB database",
        &[
            ("000005.ldb", ROCKSDB_TABLE),
            ("000006.log", b""),
            ("CURRENT", b"MANIFEST-000004\n"),
            ("LOCK", b""),
            ("LOG", b"2026/01/01-00:00:00.000000 1 Recovering log #3\n"),
            ("MANIFEST-000004", LEVELDB_MANIFEST),
        ],
    ),
    (
        "a Pebble database",
        &[
            ("000005.sst", ROCKSDB_TABLE),
            ("MANIFEST-000001", LEVELDB_MANIFEST),
            ("OPTIONS-000003", b"[Version]\n  pebble_version=0.1\n\n[Options]\n"),
            ("marker.manifest.000001.MANIFEST-000001", b""),
        ],
    ),
    (
        "a Badger database",
        &[
            ("000001.sst", ROCKSDB_TABLE),
            ("000001.vlog", b""),
            ("KEYREGISTRY", b"\x01"),
            ("MANIFEST", b"Bdgr\0\0\0\x08\0\0\0\0\0\0\0\0"),
        ],
    ),
    ("an SQLite database", &[("app.sqlite", b"SQLite format 3\0\x10\0\x01\x01\0\x40\x20\x20")]),
    ("a redb database", &[("app.redb", b"redb\x1a\n\xa9\r\n\x02\0\0\0\x10\0\0")]),
    ("a fjall database", &[("version", b"FJL\x03")]),
    (
        "a sled database",
        &[("conf", b"segment_size: 524288\nuse_compression: false\n"), ("db", b"")],
    ),
    ("a WiredTiger database", &[("WiredTiger", b"WiredTiger\nWiredTiger 11.2.0: (")]),
    (
        "an LMDB database",
        &[
            ("data.mdb", b"\0\0\0\0\0\0\0\0\0\0\x08\0\0\0\0\0\xde\xc0\xef\xbe\x01\0\0\0"),
            ("lock.mdb", b""),
        ],
    ),
    (
        "a bbolt database",
        &[("app.db", b"\0\0\0\0\0\0\0\0\x04\0\0\0\0\0\0\0\xed\xda\x0c\xed\x02\0\0\0")],
    ),
];

fn make(dir: &Path, files: Files) {
    fs::create_dir_all(dir).expect("a directory");
    for (name, bytes) in files {
        fs::write(dir.join(name), bytes).expect("a file");
    }
}

fn content(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths =
        fs::read_dir(dir).expect("a directory").map(|entry| entry.expect("an entry").path());
    paths.map(|path| (path.clone(), fs::read(path).expect("a file"))).collect()
}

/// Every kind of open fails with an error that names the kind of database, and changes no file.
#[test]
fn another_database_is_identified_and_left_alone() {
    let home = tempfile::tempdir().expect("a directory");
    for (name, files) in DATABASES {
        let dir = home.path().join(name);
        make(&dir, files);
        let before = content(&dir);
        let mut opened = vec![Db::open(&dir), Db::open_read_only(&dir)];
        opened.push(Options::new().create(false).open(&dir));
        if let [(file, _)] = files {
            opened.extend([Db::open(dir.join(file)), Db::open_read_only(dir.join(file))]);
        }
        for refused in opened {
            match refused {
                Err(Error::NoStore { detail, .. }) => assert!(detail.contains(name), "{detail}"),
                other => panic!("{name}: {other:?}"),
            }
        }
        assert_eq!(content(&dir), before, "{name}");
    }
}

/// A corrupt store is still recognised as a store, even if its directory has another database's
/// file, or its CURRENT was written by hand in LevelDB's format. The test also flips each bit of
/// CURRENT, removes CURRENT, and removes everything except the SSTables.
#[test]
fn a_corrupt_store_is_never_taken_for_another_database() -> beachdb::Result<()> {
    let home = tempfile::tempdir().expect("a directory");
    let dir = home.path().join("sand");
    let db = Db::open(&dir)?;
    db.put("a", "1")?;
    db.flush()?;
    db.put("b", "2")?;
    db.close()?;

    let current = fs::read(dir.join("CURRENT")).expect("CURRENT");
    let is_corrupt = |what: &str| {
        // A reader sleeps before it rechecks suspected corruption. With this runtime, the sleep
        // takes no time.
        let reader = Options::new().runtime(Arc::new(InlineRuntime::new(1)));
        for refused in [Db::open(&dir), reader.open_read_only(&dir)] {
            assert!(matches!(refused, Err(Error::Corruption(_))), "{what}: {refused:?}");
        }
    };

    for stranger in [None, Some(("app.sqlite", &b"SQLite format 3\0"[..]))] {
        if let Some((name, bytes)) = stranger {
            fs::write(dir.join(name), bytes).expect("a file");
        }

        for bit in 0..current.len() * 8 {
            let mut flipped = current.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            fs::write(dir.join("CURRENT"), flipped).expect("CURRENT");
            is_corrupt(&format!("bit {bit}"));
        }

        let plain = [&current[..15], b"\n"].concat();
        fs::write(dir.join("CURRENT"), plain).expect("CURRENT");
        is_corrupt("as LevelDB writes it");

        fs::remove_file(dir.join("CURRENT")).expect("removed");
        is_corrupt("no CURRENT");
    }

    for path in content(&dir).into_keys() {
        if path.extension().is_none_or(|extension| extension == "wal") {
            fs::remove_file(path).expect("removed");
        }
    }
    is_corrupt("tables and a stranger");
    Ok(())
}

/// Every command that takes a store fails with the same error and exit status 5, and does not
/// suggest a repair. That also holds if the database is a single file.
#[cfg(feature = "cli")]
#[test]
fn every_tool_refuses_another_database() {
    let home = tempfile::tempdir().expect("a directory");
    for (name, files) in DATABASES {
        let dir = home.path().join(name);
        make(&dir, files);
        let before = content(&dir);

        let refuses = |tool: &str, words: &[&str]| {
            let mut command = Command::new(tool);
            let output = command.current_dir(&dir).args(words).output().expect("it runs");
            let said = String::from_utf8_lossy(&output.stderr).into_owned();
            assert_eq!(output.status.code(), Some(5), "{tool} {words:?}: {said}");
            assert!(said.contains(&format!("it looks like {name}")), "{tool} {words:?}: {said}");
            assert!(!said.contains("repair") && output.stdout.is_empty(), "{said}");
        };

        for words in [
            &["get", "k"][..],
            &["put", "k", "v"],
            &["check"],
            &["repair"],
            &["repair", "-o", "../repaired"],
            &["find", "k"],
            &["du"],
            &["diff", ".", "."],
        ] {
            // The tools can read the first three kinds: RocksDB, LevelDB and Pebble.
            if DATABASES[..3].iter().all(|it| it.0 != name) || ["put", "repair"].contains(&words[0])
            {
                refuses("beach", &[&["--db", "."], words].concat());
            }
        }

        if DATABASES[..3].iter().all(|it| it.0 != name) {
            for tool in ["beach-walDump", "beach-sstDump", "beach-manifest"] {
                refuses(tool, &["."]);
            }
            refuses("beach-walDump", &["--follow", "."]);
            refuses("beach-manifest", &["check", "."]);
        }

        if let [(file, _)] = files {
            refuses("beach", &["--db", file, "get", "k"]);
            refuses("beach", &["--db", file, "check"]);
        }

        assert_eq!(content(&dir), before, "{name}");
    }
}
