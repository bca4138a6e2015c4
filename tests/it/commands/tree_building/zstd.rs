//! The programs on a store whose bottom level uses Zstandard.

use std::fs;
use std::path::PathBuf;

use crate::stores::orders::{order, put_orders};
use crate::support::process::Command;
use crate::support::{RunResult, TestDir};

fn orders() -> TestDir {
    let dir = TestDir::new();
    put_orders(&beachdb::Db::open(dir.db()).expect("open"), 0..1000);
    dir
}

fn file_named(dir: &TestDir, part: &str) -> PathBuf {
    let paths = fs::read_dir(dir.db()).expect("the store").map(|it| it.expect("an entry").path());
    let has_part =
        |path: &PathBuf| path.file_name().is_some_and(|it| it.to_string_lossy().contains(part));
    paths.filter(has_part).max().expect("a file")
}

fn sst_dump(dir: &TestDir, words: &[&str]) -> String {
    let mut command = Command::new("beach-sstDump");
    RunResult::of(command.args(words).arg(file_named(dir, ".sst"))).expect(0).text().to_owned()
}

#[test]
fn repair_rewrites_a_corrupt_sstable_with_zstandard() {
    let dir = orders();
    dir.run(["compact", "--compression", "zstd"]).expect(0);
    let table = file_named(&dir, ".sst");
    let mut bytes = fs::read(&table).expect("an SSTable");
    let middle = bytes.len() / 2;
    bytes[middle..middle + 4].copy_from_slice(b"sand");
    fs::write(&table, bytes).expect("an SSTable");

    let repaired = TestDir::new();
    dir.run(["repair".as_ref(), "--out".as_ref(), repaired.db().as_os_str()]);
    repaired.run(["check"]).expect(0);
    let mut command = Command::new("beach-sstDump");
    let blocks = RunResult::of(command.arg(repaired.db())).expect(0);
    assert!(blocks.text().contains("  zstd, "), "{}", blocks.text());
}

#[test]
fn every_tool_reads_zstandard_and_repair_keeps_the_setting() {
    let dir = orders();
    let pairs = dir.run(["scan"]).expect(0).text().to_owned();
    dir.run(["compact", "--compression", "zstd"]).expect(0);
    dir.run(["scan"]).expect(0).prints(&pairs);
    for words in [&["check"][..], &["check", "--coverage"], &["du"], &["find", "order:00500"]] {
        dir.run(words).expect(0);
    }
    assert!(sst_dump(&dir, &[]).contains("  zstd, "));
    assert!(sst_dump(&dir, &["--json"]).contains(r#""compression":"zstd""#));
    assert!(sst_dump(&dir, &["--entries"]).contains(&order(500).1));
    assert_eq!(sst_dump(&dir, &["--layout"]).matches("Zstandard dictionary").count(), 2);

    fs::remove_file(file_named(&dir, "MANIFEST")).expect("remove");
    let repaired = TestDir::new();
    dir.run(["repair".as_ref(), "--out".as_ref(), repaired.db().as_os_str()]);
    repaired.run(["compact"]).expect(0);
    repaired.run(["scan"]).expect(0).prints(&pairs);
    assert!(sst_dump(&repaired, &[]).contains("  zstd, "));
}

#[test]
#[cfg(all(feature = "server", unix))]
fn a_server_sets_the_compression_and_a_client_cannot_change_it() {
    let dir = orders();
    let _server = crate::server::ServerProcess::start(&dir.db(), &["--compression", "zstd"]);
    dir.run(["compact", "--compression", "lz4"]).expect(2).stderr_has("restart the server");
    dir.run(["compact"]).expect(0);
    assert!(sst_dump(&dir, &[]).contains("  zstd, "));
}

/// The WAL has a write, so the compaction must merge as well as recompress.
#[test]
fn a_change_of_compression_is_shown_and_rewrites_the_bottom_level_once() {
    let dir = orders();
    dir.run(["compact"]).expect(0);
    dir.run(["put", "order:00500", "paid"]).expect(0);
    let figure = |name: &str| {
        let stats = dir.run(["stats", "--json"]).expect(0).text().to_owned();
        let stats: serde_json::Value = serde_json::from_str(&stats).expect("JSON");
        stats[name].as_u64().expect("a number")
    };
    let before = figure("compacted_table_bytes");
    dir.run(["compact", "--compression", "zstd"]).expect(0);
    assert!(figure("compacted_table_bytes") - before < figure("table_bytes") * 3 / 2);
    for command in ["stats", "lsm"] {
        assert!(dir.run([command]).expect(0).text().contains("zstd"), "{command}");
    }
    let edits =
        RunResult::of(Command::new("beach-manifest").arg(dir.db())).expect(0).text().to_owned();
    assert!(edits.contains("zstd") && !edits.contains("recovery"), "{edits}");
}
