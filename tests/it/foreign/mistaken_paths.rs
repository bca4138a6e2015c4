//! Paths that are not stores, and directory entries that are not files.
#![allow(clippy::disallowed_methods, reason = "these tests make other programs' files")]

use std::fs;
use std::os::unix::fs::symlink;
use std::time::Duration;

use crate::support::process::Command;
use crate::support::{RunResult, TestDir};

/// Runs `beach` next to the store, and returns its exit status and standard error. The status is
/// `None` if the command hangs.
fn run_with_timeout(store: &TestDir, line: &str) -> RunResult {
    let mut command = store.command("beach");
    RunResult::of(command.args(line.split(' ')).timeout(Duration::from_secs(30)))
}

fn write(store: &TestDir, name: &str, bytes: &[u8]) {
    let path = store.root().join(name);
    fs::create_dir_all(path.parent().expect("a parent")).expect("a directory");
    fs::write(path, bytes).expect("a file");
}

#[test]
fn no_command_waits_for_a_named_pipe() {
    let store = TestDir::copy_of("small");
    assert_eq!(store.beach_line("--db own put a 1").code, 0);

    for dir in ["db", "own"] {
        let path = store.root().join(dir);
        Command::new("mkfifo").arg(path.join("pipe")).assert().success();
        symlink("pipe", path.join("link")).expect("a link");
        for verb in ["check", "du", "scan", "wal", "sst", "manifest"] {
            let RunResult { code: status, err: said, .. } =
                run_with_timeout(&store, &format!("{verb} --db {dir}"));
            assert_eq!(status, 0, "{dir} {verb}: {said}");
        }
    }

    assert_eq!(store.beach_line("--db made put a 1").code, 0);
    fs::rename(store.path("own/pipe"), store.path("own/CURRENT")).expect("renamed");
    for line in [
        "wal db/pipe",
        "sst db/pipe",
        "manifest html made -o db/pipe",
        "--db db/pipe scan",
        "--db own get a",
    ] {
        let RunResult { code: status, err: said, .. } = run_with_timeout(&store, line);
        assert!(matches!(status, 3 | 5), "{line}: {status} {said}");
    }
}

/// The profile has nested stores, a Pebble store without CURRENT, an SQLite file and a loop of links.
#[test]
fn every_store_in_a_profile_is_listed() {
    let store = TestDir::copy_of("small");
    for dir in ["Local Storage/leveldb", "proto", "proto/metadata", "a/b/c/d/e"] {
        write(&store, &format!("profile/{dir}/CURRENT"), b"MANIFEST-000001\n");
    }
    write(&store, "profile/chaindata/marker.manifest.000001.MANIFEST-000001", b"");
    write(&store, "profile/ads.db", b"SQLite format 3\0");
    symlink(".", store.path("profile/loop")).expect("a link");
    let expected = "it contains 5 stores
run one of these commands:
  beach --db 'profile/Local Storage/leveldb' scan --decode chromium
  beach --db profile/a/b/c/d/e scan
  beach --db profile/chaindata scan
  beach --db profile/proto scan
  beach --db profile/proto/metadata scan
";
    for line in ["--db profile scan", "--db profile check", "sst profile"] {
        let RunResult { code: status, err: said, .. } = store.beach_line(line);
        assert!(status == 5 && said.ends_with(expected), "{line}: {said}");
    }
}

/// Runs each suggested command.
#[test]
fn loose_files_get_the_commands_that_read_them() {
    let store = TestDir::copy_of("small");
    for (index, file) in store.db_files().enumerate() {
        write(&store, &format!("loose/f{index}"), &fs::read(file).expect("a file"));
    }
    for (line, summary, count) in [
        ("--db loose scan", "it contains 2 SSTables, 1 WAL and 1 manifest\n", 4),
        ("--db db/000005.ldb scan", "it is a single SSTable\n", 2),
        ("--db db/000010.log check", "it is a single WAL\n", 2),
    ] {
        let RunResult { code: status, err: said, .. } = store.beach_line(line);
        assert!(status == 5 && said.contains(summary), "{line}: {said}");
        let commands = said.lines().filter_map(|it| it.strip_prefix("  ")?.split_once(' '));
        let statuses: Vec<_> =
            commands.map(|(tool, line)| store.tool_line(tool, line, "").code).collect();
        assert_eq!(statuses, vec![0; count], "{said}");
    }
}

/// The schema is in the database file, or still in SQLite's WAL.
#[test]
fn indexed_db_in_sqlite_is_recognized() {
    for suffix in ["", "-wal"] {
        let (store, file) = (TestDir::copy_of("small"), "profile/IndexedDB/site_0/ABC");
        let header = if suffix.is_empty() { "SQLite format 3\0" } else { "" };
        let schema = format!("{header}CREATE TABLE indexed_db_metadata (name BLOB)");
        write(&store, file, b"SQLite format 3\0");
        write(&store, &format!("{file}{suffix}"), schema.as_bytes());
        for path in ["profile", "profile/IndexedDB/site_0", file] {
            let RunResult { code: status, err: said, .. } =
                store.beach_line(&format!("--db {path} scan"));
            let has_command = said.contains(&format!("sqlite3 -readonly {file}"));
            assert!(status == 5 && has_command && said.contains("this data in SQLite"), "{said}");
        }
    }
}
