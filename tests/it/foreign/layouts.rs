//! Stores whose files are in other directories, or have unexpected names.
#![allow(clippy::disallowed_methods, reason = "these tests move other programs' files")]

use std::fs;

use super::rocksdb::copy;
use crate::support::process::Command;
use crate::support::{RunResult, TestDir};

fn shell(store: &TestDir, script: &str) {
    let mut shell = Command::new("sh");
    shell.args(["-ec", script]).current_dir(store.root());
    let status = shell.env("REPO", env!("CARGO_MANIFEST_DIR")).status().expect("it runs");
    assert!(status.success(), "{script}");
}

/// Returns a store with this `wal_dir` option, whose WAL was moved to `dir`.
fn with_wal_dir(option: &str, dir: &str) -> TestDir {
    let store = copy("prepared");
    let set_option = format!("echo wal_dir={option} >> db/OPTIONS-000009");
    shell(&store, &format!("mkdir -p {dir}; mv db/*.log {dir}; {set_option}"));
    store
}

#[test]
fn a_separate_wal_directory_is_found() {
    for (option, dir) in [
        ("db.wal", "db.wal"),
        ("/moved/away/db/wal/", "db/wal"),
        ("$PWD/a/b/c/d/e", "a/b/c/d/e"),
        ("{store_path}/../logs", "logs"),
    ] {
        let store = with_wal_dir(option, dir);
        let RunResult { code: status, out: value, err: said, .. } = store.beach_line("get a");
        assert_eq!((status, &*value), (0, "plain\n"), "{option}: {said}");
        assert!(said.contains("reading WALs from"), "{said}");
        assert!(store.tool_line("beach-walDump", "--ops db", "").out.contains("plain"), "{option}");
    }
}

#[test]
fn the_advised_command_supplies_a_renamed_wal_directory() {
    let store = with_wal_dir("/moved/away", "renamed");
    let RunResult { code: status, err: said, .. } = store.beach_line("get a");
    let advice = said.lines().find_map(|it| it.split_once("run: ")).expect("advice").1;
    shell(&store, &advice.replace("/PATH", r#""$PWD"/renamed"#));
    assert_eq!((status, store.beach_line("get a").code), (3, 0));
}

/// The cases are a copy whose option names the original store, a checkpoint, two candidates,
/// and a store that hosts the WALs of another store.
#[test]
fn the_wals_of_another_store_are_not_read_silently() {
    for (script, status) in [
        ("cp db/CURRENT logs", 3),
        ("rm db/IDENTITY", 1),
        ("cp -r logs db; : > logs/000020.log", 6),
    ] {
        let store = with_wal_dir("logs", "logs");
        shell(&store, script);
        assert_eq!(store.beach_line("get a").code, status, "{script}");
    }
    let store = with_wal_dir("/other/store/auxiliary/wals", "db/auxiliary/wals");
    assert_eq!(store.beach_line("get a").code, 3);
}

/// Backup 10 is backup 1 plus a WAL, and backup 11 is unfinished.
#[test]
fn a_backup_directory_opens_at_its_newest_complete_backup() {
    let store = copy("prepared");
    store.create_wal(21, 4, 1, "1 a new");
    shell(
        &store,
        r#"cp -r "$REPO/fixtures/rocksdb/backups" bk; cd bk
           cp -r private/1 private/10; mv ../db/000021.log private/10
           cp meta/1 meta/10; echo private/10/000021.log crc32 0 >> meta/10
           mkdir private/11; : > meta/.11.tmp"#,
    );
    let RunResult { code: status, out: pairs, err: said, .. } = store.beach_line("--db bk scan");
    assert_eq!((status, &*pairs), (0, "a\tnew\nb\t2\nc\t3\n"), "{said}");
    assert!(said.contains("backup 10"), "{said}");
    assert_eq!(store.beach_line("diff bk/private/1 bk").out, "~ a\t1 -> new\n");
    assert_eq!(store.beach_line("--db bk put k v").code, 5);
    shell(&store, "rm bk/private/10/*.log bk/shared_checksum/000008*");
    let RunResult { code: status, out: checked, .. } = store.beach_line("--db bk check");
    assert!(status == 3 && checked.contains("BW013") && checked.contains("BT013"), "{checked}");
}

#[test]
fn a_wal_or_sstable_with_an_unexpected_name_is_reported() {
    for (source, name, status, is_reported) in [
        ("000014.log", "000014 (1).log", 6, true),
        ("000014.log", "000014-001.log", 6, true),
        ("000014.log", "recovered", 6, true),
        ("CURRENT", "000020_b.log", 6, true),
        ("000011.sst", "000011.sst.bak", 0, true),
        ("000014.log", "000003.log.trash", 0, false),
        ("MANIFEST-000005", "MANIFEST-000005.bak", 0, false),
        ("CURRENT", "application.log", 0, false),
    ] {
        let store = copy("base");
        fs::copy(store.db_path(source), store.db_path(name)).expect("a copy");
        let (check, scan) = (store.beach_line("check"), store.beach_line("scan"));
        assert_eq!((check.code, check.out.contains(name)), (status, is_reported), "{name}");
        assert_eq!((scan.code, scan.err.contains(name)), (status, is_reported), "{name}");
        assert_eq!(check.out.contains("no corruption:"), status == 0, "{name}");
    }
}

#[test]
fn an_absent_key_hints_at_the_other_column_families() {
    let store = copy("families");
    for (line, has_hint) in
        [("get b00001", true), ("get k00000", false), ("get --in blobs x", false)]
    {
        assert_eq!(store.beach_line(line).err.contains("for --in"), has_hint, "{line}");
    }
}

/// On Windows, a running engine does not share these files. A link to itself cannot be opened
/// either, not even by root.
#[test]
fn an_unopenable_file_without_keys_does_not_stop_a_read() {
    let store = copy("prepared");
    let lines = ["scan", "check", "du", "wal db", "sst db", "manifest db", "find --prefix a"];
    let results = || lines.map(|line| store.beach_line(line).code);
    let before = (results(), store.beach_line("scan").out);
    shell(&store, "cd db; for name in LOCK LOG IDENTITY; do rm -f $name; ln -s $name $name; done");
    assert_eq!((results(), store.beach_line("scan").out), before);
    shell(&store, "cd db; ln -s 000099.log 000099.log");
    assert_eq!(store.beach_line("scan").code, 5, "a WAL may hold keys");
}
