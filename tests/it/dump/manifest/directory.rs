//! Compares the manifest with the directory.

use std::fs;
use std::path::Path;

use beachdb::inspect::directory::check_directory;
use beachdb::inspect::inventory::StoreView;
use beachdb::inspect::{Code, Finding};
use beachdb::vfs::os::OsVfs;
use beachdb::{Db, Options};

use super::{on_disk, store_with_history, store_with_history_seeded};
use crate::support::{MANIFEST, TestDir};

fn directory_findings(dir: &Path) -> Vec<Finding> {
    let view = StoreView::take(&OsVfs, dir).expect("a view");
    let mut found = check_directory(&OsVfs, &view).expect("a check");
    found.extend(view.findings);
    found
}

fn codes(dir: &Path) -> Vec<(Code, String)> {
    let name = |path: &Path| path.file_name().expect("a name").to_string_lossy().into_owned();
    let mut codes: Vec<_> =
        directory_findings(dir).iter().map(|it| (it.code, name(&it.path))).collect();
    codes.sort();
    codes
}

/// Closed stores with and without older manifests, and a checkpoint, have no findings.
#[test]
fn a_healthy_directory_has_no_findings() {
    let beach = TestDir::busy();
    assert_eq!(codes(&beach.db()), []);
    let copy = beach.path("copy");
    Db::open(beach.db()).expect("open").checkpoint(&copy).expect("a checkpoint");
    assert_eq!(codes(&copy), []);
    let beach = on_disk(&store_with_history(30, 4 << 10));
    assert!(beach.names("MANIFEST").len() > 2);
    assert_eq!(codes(&beach.db()), []);
    let ran = beach.tool(MANIFEST, &["check", "sand", "--json"]);
    assert_eq!((ran.code, ran.err.as_str()), (0, ""), "{}", ran.out);
    ran.assert_valid("manifest-check");
    assert_eq!(ran.of_kind("finding").len(), 0);
}

/// Tries each kind of stray file that a crash, a person or another store may leave in the
/// directory.
#[test]
fn files_that_are_not_in_the_manifest_are_reported() {
    let beach = TestDir::busy();
    let other = TestDir::wal_of(30);
    let table = &beach.names(".sst")[0];
    let wal = &other.names(".wal")[0];

    for (code, name, bytes) in [
        (Code::Leftover, "CURRENT.tmp", b"MANIFEST".to_vec()),
        (Code::Leftover, "CHECKPOINT.tmp", Vec::new()),
        (Code::UnknownFile, "notes.txt", b"hello".to_vec()),
        (Code::UnknownFile, "7.sst", b"hello".to_vec()),
        (Code::Orphan, "000900.sst", fs::read(beach.db_path(table)).expect("a table")),
        (Code::Orphan, "000901.sst", b"half a tab".to_vec()),
        (Code::Orphan, "000902.wal", Vec::new()),
        (Code::Orphan, "MANIFEST-000903", Vec::new()),
        (Code::FileOfAnotherStore, "000904.wal", fs::read(other.db_path(wal)).expect("a log")),
    ] {
        fs::write(beach.db_path(name), bytes).expect("a file");
        assert_eq!(codes(&beach.db()), [(code, name.to_owned())]);

        let ran = beach.tool(MANIFEST, &["check", "sand"]);
        let is_corruption = code == Code::FileOfAnotherStore;
        assert_eq!(ran.code, if is_corruption { 3 } else { 0 }, "{name}: {}", ran.out);
        assert!(ran.out.contains(code.id()) && ran.out.contains(name), "{}", ran.out);

        fs::remove_file(beach.db_path(name)).expect("remove");
    }
}

/// When the engine opens the store, it removes exactly the files reported as orphans or leftovers.
#[test]
fn orphans_are_what_the_next_writer_removes() {
    let beach = TestDir::busy();
    for name in ["000900.sst", "CURRENT.tmp", "CHECKPOINT.tmp", "MANIFEST-000903", "notes.txt"] {
        fs::write(beach.db_path(name), "").expect("a file");
    }
    let swept = |code: &Code| matches!(code, Code::Orphan | Code::Leftover);
    let (swept, stays): (Vec<_>, Vec<_>) =
        codes(&beach.db()).into_iter().partition(|(code, _)| swept(code));
    assert_eq!((swept.len(), stays.len()), (4, 1));
    Db::open(beach.db()).expect("open").close().expect("close");
    assert!(swept.iter().all(|(_, name)| !beach.db_path(name).exists()));
    assert!(stays.iter().all(|(_, name)| beach.db_path(name).exists()));
}

/// A file of the manifest is missing, truncated, extended or replaced. The finding has its name.
#[test]
fn files_that_do_not_match_the_manifest_are_reported() {
    let other = on_disk(&store_with_history_seeded(43, 12, 1 << 20));
    for (code, change) in [
        (Code::TableMissing, 0),
        (Code::TableCut, 1),
        (Code::TableCut, 2),
        (Code::TableForeign, 3),
        (Code::WalMissing, 4),
        (Code::WalStranger, 5),
        (Code::WalCut, 6),
    ] {
        let beach = on_disk(&store_with_history(12, 1 << 20));
        let name = match change {
            0..=3 => beach.names(".sst")[0].clone(),
            _ => beach.names(".wal").last().expect("a log").clone(),
        };
        let path = beach.db_path(&name);

        match change {
            0 | 4 => fs::remove_file(path).expect("remove"),
            1 => beach.change(&name, |bytes| bytes.truncate(bytes.len() - 1)),
            2 => beach.change(&name, |bytes| bytes.push(0)),
            3 => {
                // This SSTable has the same size, and differs only in its ids.
                let bytes = fs::read(&path).expect("a table");
                let same = fs::read(other.db_path(&name)).expect("its twin");
                assert_eq!(bytes.len(), same.len());
                fs::write(&path, same).expect("a table");
            }
            5 => drop(fs::copy(other.db_path(&name), &path).expect("a copy")),
            _ => beach.change(&name, |bytes| bytes.truncate(bytes.len() - 1)),
        }

        assert!(codes(&beach.db()).contains(&(code, name.clone())), "{change}: {name}");
        assert_eq!(beach.tool(MANIFEST, &["check", "sand"]).code, 3, "{change}");
    }
}

/// A writer flushes and compacts while the directory is checked repeatedly. No corruption is
/// reported.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_concurrent_writer_causes_no_corruption_report() {
    let beach = TestDir::sand();
    let options = Options::new().memtable_size(4 << 10).table_size(4 << 10).manifest_size(4 << 10);
    let db = options.open(beach.db()).expect("open");
    let done = std::sync::atomic::AtomicBool::new(false);
    std::thread::scope(|scope| {
        let (db, done, store) = (&db, &done, beach.db());
        scope.spawn(move || {
            for n in 0..30_000u32 {
                db.put(format!("key{:05}", n * 7919 % 10_007), "sand".repeat(10)).expect("put");
                if done.load(std::sync::atomic::Ordering::Relaxed) {
                    break;
                }
            }
        });
        for _ in 0..150 {
            let corruption: Vec<_> = directory_findings(&store)
                .into_iter()
                .filter(|found| found.is_corruption())
                .collect();
            assert_eq!(corruption, []);
        }
        done.store(true, std::sync::atomic::Ordering::Relaxed);
    });
}
