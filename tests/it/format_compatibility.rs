//! Tests format compatibility. Stores written in each format version are kept forever as fixtures,
//! and every later version must read them.
//!
//! `fixtures/v1/NAME` is a store in format version 1, and `NAME.ndjson` is its `beach dump` output.
//! Fixtures are never updated: `MAKE_FIXTURES=1 cargo test stores_of_all_formats` creates only
//! missing ones.
#![allow(clippy::disallowed_methods, reason = "these tests copy stores")]

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use beachdb::runtime::inline::InlineRuntime;
use beachdb::vfs::sim::SimVfs;
use beachdb::{
    Attributes, BottomCompression, Db, Durability, Error, Keyspace, Options, Settings, Strategy,
    WriteBatch,
};

use crate::stores::history::DIR;
use crate::support::by_tier;
use crate::support::process::Command;
use crate::support::skips::{Need, skip};

/// The names of the fixture stores for each format version. A later addition has its own row, so
/// that no checksum ever changes.
const FIXTURE_STORES: [(&str, &[&str]); 5] = [
    ("v1", &["fresh", "levels", "crashed", "checkpoint", "reserved", "keyspaces"]),
    ("v2", &["fresh", "levels", "crashed", "checkpoint", "keyspaces"]),
    ("v3", &["fresh", "crashed", "checkpoint"]),
    ("v4", &["zstd"]),
    ("v3", &["settings"]),
];

fn stores() -> impl Iterator<Item = (&'static str, &'static str)> {
    FIXTURE_STORES
        .into_iter()
        .flat_map(|(version, names)| names.iter().map(move |name| (version, *name)))
}

fn fixtures(version: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures").join(version)
}

/// Builds the fixture `name` in the current format. It uses the simulated disk, so that the bytes
/// are the same every time.
fn make(name: &str) -> SimVfs {
    let (vfs, runtime) = (SimVfs::new(), Arc::new(InlineRuntime::new(1)));
    let options = Options::new()
        .strategy(Strategy::Leveled)
        .memtable_size(8 << 10)
        .table_size(4 << 10)
        .log_size(4 << 10)
        .manifest_size(2 << 10)
        .vfs(Arc::new(vfs.clone()))
        .runtime(runtime);

    if name == "zstd" {
        // The first SSTable has a dictionary, and the second is too small for one.
        let options = options.memtable_size(8 << 20).table_size(160 << 10);
        let db = options.bottom_compression(BottomCompression::Zstd).open(DIR).expect("open");
        for numbers in [0..500, 900..905] {
            crate::stores::orders::put_orders(&db, numbers);
            db.compact_all().expect("compact");
        }
        db.put("tide", "low").expect("put");
        db.close().expect("close");
        return vfs;
    }

    if name == "settings" {
        let db = options.memtable_size(64 << 10).open(DIR).expect("open");
        db.save_settings(|settings| *settings = saved_settings()).expect("the settings");

        // These two series make the flush write two SSTables.
        for n in 0..40 {
            db.put(format!("gauge{}:{n:02}", n % 2), "high tide ".repeat(9)).expect("put");
        }
        db.flush().expect("flush");

        db.put("tide", "low").expect("put");
        db.close().expect("close");
        return vfs;
    }

    if name == "leaves" {
        // Write an SSTable with a partitioned index, in whose last partition every entry has a TTL.
        let db = options.memtable_size(8 << 20).table_size(8 << 20).open(DIR).expect("open");
        for n in 0..6_000u32 {
            let deadline = (n >= 3_000).then_some(9_000_000_000_000 + u64::from(n));
            let attributes = Attributes { expires_ms: deadline, tag: 0 };
            let (key, value) = (format!("key{n:05}"), [b'v'; 100]);
            db.put_with(key, value, attributes).expect("put");
        }
        db.flush().expect("flush");
        db.close().expect("close");
        return vfs;
    }

    let db = options.open(DIR).expect("open");
    db.put("tide", "low").expect("put");
    db.put(b"\xff\x00\n\\", b"bin\tary\0").expect("put");

    if name == "reserved" {
        for n in [1u16, 0x80, 0xff00, 0xffff] {
            db.put([&[0xff, 0xff], &n.to_be_bytes()[..]].concat(), "before keyspaces")
                .expect("put");
            db.flush().expect("flush");
        }
        db.put([0xff; 2], "in the log").expect("put");
    }

    if name == "keyspaces" {
        // Put entries in an SSTable and in the WAL.
        fill_keyspaces(&db, "in a table").expect("a write");
        db.flush().expect("flush");
        fill_keyspaces(&db, "in the log").expect("a write");
    }

    if matches!(name, "fresh" | "reserved" | "keyspaces") {
        db.close().expect("close");
        return vfs;
    }

    if name == "levels" {
        // This value needs a wide block, with four-byte offsets.
        db.put("large", vec![b's'; 70_000]).expect("put");
    }

    for round in 0..5u32 {
        for n in 0..40u32 {
            let mut batch = WriteBatch::new();
            batch.put(
                format!("key{:03}", (n * 7 + round) % 90),
                format!("{round} of {n}").repeat(9),
            );
            batch.delete(format!("key{:03}", (n * 11 + round) % 90));
            db.write(batch, Durability::Buffered).expect("write");
        }
        db.flush().expect("flush");
        db.wait_for_compactions().expect("wait");
    }

    let mut writer = db.ingest_writer().expect("a writer");
    for n in 0..20 {
        writer.put(format!("shell{n:02}"), "taken in").expect("put");
    }
    writer.commit().expect("finish");
    db.flush().expect("flush");

    db.delete("tide").expect("delete");
    db.put("gull", "").expect("put");

    match name {
        "checkpoint" => {
            db.checkpoint("/checkpoint").expect("checkpoint");
            db.close().expect("close");
        }
        "crashed" => {
            let mut lost = WriteBatch::new();
            lost.put("unsynced", "perhaps");
            db.write(lost, Durability::Buffered).expect("write");
            std::mem::forget(db);
        }
        _ => db.close().expect("close"),
    }
    vfs
}

fn saved_settings() -> Settings {
    let mut settings = Settings::default();
    settings.strategy = Some(Strategy::Leveled);
    settings.memtable_size = Some(64 << 10);
    settings.table_size = Some(32 << 10);
    settings.bloom_bits = Some(14);
    settings.old_logs_size = Some(1 << 20);
    settings
}

/// Writes every kind of entry, in keyspaces with one-byte and four-byte numbers.
fn fill_keyspaces(db: &Db, place: &str) -> beachdb::Result<()> {
    for n in 0..130 {
        db.keyspace(&format!("space {n}"))?;
    }
    let mut batch = WriteBatch::new();
    for keyspace in [Keyspace::DEFAULT, db.keyspace("space 0")?, db.keyspace("space 129")?] {
        batch.put(keyspace, format!("under the empty key, {place}"));
        let lease = Attributes { expires_ms: Some(9_999_999_999_999), tag: 7 };
        batch.put_with(keyspace.key(format!("{place}: a lease")), "of ada", lease);
        batch.put_with(keyspace.key("expired"), "long ago", Attributes::expiring(1));
        batch.put(keyspace.key([0xff, 0xff, 2]), place);
        batch.delete(keyspace.key("b"));
        batch.delete_range(keyspace.key("c")..keyspace.key("e"));
        batch.put(keyspace.key("d"), place);
    }
    batch.delete_prefix(db.keyspace("space 1")?);
    db.write(batch, Durability::Buffered).map(drop)
}

/// Writes a fixture if that is requested and it does not exist yet.
fn make_if_absent(version: &str, name: &str) {
    let dir = fixtures(version).join(name);
    if std::env::var_os("MAKE_FIXTURES").is_none() || dir.exists() {
        return;
    }
    write(name, &dir);
    fs::write(fixtures(version).join(format!("{name}.ndjson")), dump(&dir)).expect("the dump");
}

/// Writes the files of a store to a new directory.
fn write(name: &str, dir: &Path) {
    fs::create_dir_all(dir).expect("the directory");
    let home = Path::new(if name == "checkpoint" { "/checkpoint" } else { DIR });
    for (path, mut bytes) in make(name).dump() {
        let (Some(parent), Some(file)) = (path.parent(), path.file_name()) else { continue };
        if parent == home && file != "LOCK" {
            if name == "crashed" && path.extension().is_some_and(|end| end == "wal") {
                tear(&mut bytes);
            }
            fs::write(dir.join(file), bytes).expect("a file");
        }
    }
}

/// Zeroes the last third of the last record, as a power failure may.
fn tear(wal: &mut [u8]) {
    let end = wal.iter().rposition(|byte| *byte != 0).expect("content");
    wal[end - 12..].fill(0);
}

fn dump(dir: &Path) -> Vec<u8> {
    let mut command = Command::new("beach");
    let output = command.arg("--db").arg(dir).args(["-q", "dump"]).output().expect("it runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    output.stdout
}

/// Guards the fixtures with a checksum. If they changed, they would no longer represent old stores,
/// and the other tests here would prove nothing.
#[test]
fn the_fixture_stores_are_never_changed() {
    let expected: [_; FIXTURE_STORES.len()] = [
        (37, 774_373_876),
        (33, 2_244_391_265),
        (20, 174_863_812),
        (5, 2_804_272_996),
        (7, 3_387_795_551),
    ];
    for ((version, names), expected) in FIXTURE_STORES.into_iter().zip(expected) {
        let mut files: Vec<PathBuf> = names
            .iter()
            .flat_map(|name| fs::read_dir(fixtures(version).join(name)).expect("a store"))
            .map(|entry| entry.expect("an entry").path())
            .filter(|path| path.file_name().is_some_and(|name| name != "LOCK"))
            .collect();
        files.sort();
        let sum = |path: &PathBuf| crc32fast::hash(&fs::read(path).expect("a file"));
        let sums: Vec<u8> = files.iter().flat_map(|path| sum(path).to_le_bytes()).collect();
        assert_eq!((files.len(), crc32fast::hash(&sums)), expected, "{version}");
    }
}

/// Reads each fixture in place, without changing it. Then opens a copy for writing, writes to it,
/// compacts it fully and closes it.
#[test]
fn stores_of_all_formats_can_be_read_and_written() {
    for (version, name) in stores() {
        make_if_absent(version, name);
        let kept = fixtures(version).join(name);
        let expected =
            fs::read(fixtures(version).join(format!("{name}.ndjson"))).expect("its dump");
        assert!(dump(&kept) == expected, "{name} reads otherwise than it did");

        let home = tempfile::tempdir().expect("a directory");
        let copy = home.path().join(name);
        fs::create_dir(&copy).expect("the copy");
        for entry in fs::read_dir(&kept).expect("the store") {
            let path = entry.expect("an entry").path();
            fs::copy(&path, copy.join(path.file_name().expect("a name"))).expect("a file");
        }
        if name == "reserved" {
            // This store has keys in the range that later formats reserve for keyspaces. They must
            // all appear in the default keyspace.
            let reader = Db::open_read_only(&copy).expect("it can be read");
            let users = reader.keyspace("users").expect("none");
            let first = reader.iter().next().expect("a pair").expect("readable").0;
            assert_eq!(reader.get(users.key(&first)).expect("a read"), None);
            assert_eq!(reader.prefix(users).count(), 0);
            let refused = Db::open(&copy).and_then(|db| db.put("later", "than format 1"));
            let Err(Error::Outdated { .. }) = refused else { panic!("{refused:?}") };
            drop(reader);
            fs::remove_dir_all(&copy).expect("remove");
            let mut load = Command::new("beach");
            load.arg("--db").arg(&copy).args(["load", "-"]).write_stdin(dump(&kept));
            load.assert().success();
        }
        let db = Db::open(&copy).expect("it opens for writing");
        db.put("later", "than format 1").expect("put");
        db.compact::<&str, _>(..).expect("compact");
        db.close().expect("close");
        let tables = fs::read_dir(&copy).expect("the copy").map(|it| it.expect("an entry").path());
        for path in tables.filter(|path| path.extension() == Some("sst".as_ref())) {
            let bytes = fs::read(path).expect("a table");
            // A build without the encoder adds SSTables of version 2 to a Zstandard store.
            let versions: &[u8] = if name == "zstd" { &[2, 4] } else { &[2] };
            assert!(versions.contains(&bytes[bytes.len() - 20]), "the version of a merged SSTable");
        }
        // The Python reader is slow, and another test covers it in the quick tier.
        if cfg!(feature = "full-tests") {
            check_python_reader(&copy, &dump(&copy));
        }
        let reopened = Db::open_read_only(&copy).expect("it opens again");
        let keyspaces = reopened.keyspaces().expect("keyspaces").into_iter();
        let pairs = keyspaces.flat_map(|(_, keyspace)| reopened.prefix(keyspace));
        let pairs = pairs.collect::<Result<Vec<_>, _>>().expect("all pairs").len();
        let dumped = String::from_utf8_lossy(&expected).matches("\n{\"t\":\"entry\"").count();
        assert_eq!(pairs, dumped + 1, "{name}: what was there, and one more pair");
    }
}

#[test]
fn the_saved_settings_of_a_fixture_are_read() -> beachdb::Result<()> {
    let db = Db::open_read_only(fixtures("v3").join("settings"))?;
    assert_eq!(db.settings()?, saved_settings());
    assert_eq!((db.stats().lifetime.flushes, db.tables().len()), (1, 2));
    Ok(())
}

/// The fixtures contain everything that a format can express, since an empty fixture would prove
/// nothing.
#[test]
fn the_fixture_stores_cover_the_format() {
    for version in ["v1", "v2"] {
        assert_covers_format(&fixtures(version));
    }
}

fn assert_covers_format(fixtures: &Path) {
    let db = Db::open_read_only(fixtures.join("levels")).expect("open");
    let stats = db.stats();
    assert!(stats.levels.iter().filter(|level| level.tables > 0).count() >= 2, "levels");
    let names: Vec<String> = fs::read_dir(fixtures.join("levels"))
        .expect("the store")
        .map(|entry| entry.expect("an entry").file_name().into_string().expect("text"))
        .collect();
    assert!(names.iter().filter(|name| name.starts_with("MANIFEST")).count() >= 2, "{names:?}");
    assert!(names.iter().any(|name| name.ends_with(".wal")), "{names:?}");
    let crashed = Db::open_read_only(fixtures.join("crashed")).expect("open");
    assert_eq!(crashed.recovery().dropped.len(), 1, "a torn tail");
}

/// `docs/formats/read_store.py` is based only on the format documentation next to it, not on this library.
#[test]
#[cfg_attr(windows, ignore = "the test needs python3")]
fn a_reader_written_from_the_format_docs_reads_the_fixtures() {
    for (version, name) in stores().step_by(by_tier(6, 1)) {
        let dump = fixtures(version).join(format!("{name}.ndjson"));
        check_python_reader(&fixtures(version).join(name), &fs::read(dump).expect("a dump"));
    }
    let home = tempfile::tempdir().expect("a directory");
    write("leaves", home.path());
    check_python_reader(home.path(), &dump(home.path()));
}

/// Checks that `read_store.py` finds the same pairs in `store` as `dump` lists.
fn check_python_reader(store: &Path, dump: &[u8]) {
    let program = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/formats/read_store.py");
    let mut command = Command::toolchain("python3");
    command.arg("-B").arg(&program).arg(store);
    let Ok(output) = command.output() else { return skip(Need::Python) };
    let entries = |text: &[u8]| -> Vec<serde_json::Value> {
        let lines = str::from_utf8(text).expect("text").lines();
        let lines = lines.map(|line| serde_json::from_str(line).expect("JSON"));
        lines.filter(|line: &serde_json::Value| line["t"] == "entry").collect()
    };
    let why = String::from_utf8_lossy(&output.stderr);
    if why.contains("No module named 'zstandard'") {
        return skip(Need::PythonClients);
    }
    let is_same = output.status.success() && entries(&output.stdout) == entries(dump);
    assert!(is_same, "{}: {why}", store.display());
}
