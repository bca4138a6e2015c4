//! Trees that are built by hand: `auto-compact=off`, the settings for blocks, `compact --step` and
//! `compact --level`.

use serde_json::Value;

use crate::cli::schema::assert_valid;
use crate::support::{RunResult, TestDir, by_tier};

fn manual_store(settings: &[&str]) -> TestDir {
    let place = TestDir::new();
    place.run([&["config", "auto-compact=off"], settings].concat()).expect(0);
    place
}

fn flush_runs(place: &TestDir, count: usize) {
    for number in 0..count {
        place.run(["put", "tide", &number.to_string()]).expect(0);
        place.run(["flush"]).expect(0);
    }
}

/// Returns the level, the entries and the tombstones of each SSTable.
fn layout(place: &TestDir) -> Vec<[u64; 3]> {
    let tables = place.run(["lsm", "--json"]).expect(0).objects();
    let row = |table: &Value| ["level", "entries", "tombstones"].map(|it| number(&table[it]));
    tables.iter().filter(|object| object["t"] == "table").map(row).collect()
}

/// Returns the state of all files but `LOCK`, which names the last process that has opened the store.
fn store_files(place: &TestDir) -> impl PartialEq + std::fmt::Debug + use<> {
    let mut files = place.file_states();
    files.remove(&place.db().join("LOCK"));
    files
}

fn number(value: &Value) -> u64 {
    value.as_u64().expect("a number")
}

fn summary(ran: &RunResult) -> Value {
    ran.objects().pop().expect("a summary")
}

#[test]
fn without_auto_compact_only_a_step_merges_and_the_manifest_has_its_cause() {
    let place = manual_store(&[]);
    flush_runs(&place, 6);
    assert_eq!(layout(&place), [[0, 1, 0]; 6]);
    assert!(place.run(["lsm"]).expect(0).text().contains("auto-compact is off"));
    assert_eq!(summary(&place.run(["stats", "--json"]))["auto_compact"], false);

    let before = store_files(&place);
    let predicted = place.run(["compact", "--step", "--dry-run", "--json"]).expect(0).objects();
    assert_eq!(store_files(&place), before);

    let done = place.run(["compact", "--step", "--json"]).expect(0);
    assert_valid("compact-step", done.text());
    let done = done.objects();
    assert_eq!(predicted[..6], done[..6]);
    assert_eq!((&done[6]["role"], &done[6]["level"]), (&"output".into(), &6.into()));
    assert_eq!((&done[7]["cause"], &done[7]["dropped_shadowed"]), (&"runs".into(), &5.into()));
    assert_eq!(layout(&place), [[6, 1, 0]]);

    let edits = place.run(["manifest", "--json"]).expect(0).objects();
    let edit = edits.iter().find(|edit| edit["job"] == done[7]["job"]).expect("the job's edit");
    assert_eq!(edit["cause"], "runs");
    place.run(["compact", "--step"]).expect(1).prints(
        "no compaction is due\nnearest rule: L0 has 0 runs, counting each flush, and a merge needs 4\n",
    );
}

/// The merge of L0 makes nothing else run, although the store compacts by itself otherwise.
#[test]
fn a_single_job_stays_single_with_auto_compact() {
    let place = TestDir::new();
    flush_runs(&place, 2);
    place.run(["compact", "--level", "0"]).expect(0);
    assert_eq!(layout(&place), [[1, 1, 0]]);
    assert_eq!(summary(&place.run(["compact", "--step", "--json"]))["cause"], "no_overlap");
    assert_eq!(layout(&place), [[6, 1, 0]]);
}

#[test]
fn a_tombstone_stays_until_it_meets_the_older_version() {
    let place = manual_store(&[]);
    let sink = |levels: std::ops::Range<u8>| {
        for level in levels {
            place.run(["compact", "--level", &level.to_string()]).expect(0);
        }
    };
    flush_runs(&place, 1);
    sink(0..3);
    place.run(["del", "tide"]).expect(0);
    place.run(["flush"]).expect(0);

    sink(0..2);
    assert_eq!(layout(&place), [[2, 1, 1], [3, 1, 0]]);
    let last = summary(&place.run(["compact", "--level", "2", "--json"]));
    assert_eq!((&last["dropped_shadowed"], &last["dropped_tombstones"]), (&1.into(), &1.into()));
    assert!(layout(&place).is_empty());
}

#[test]
fn a_range_selects_the_sstables_of_a_level() {
    let place = manual_store(&["table-size=1", "block-size=1"]);
    for key in ["a", "b", "c"] {
        place.run(["put", key, "1"]).expect(0);
    }
    place.run(["flush"]).expect(0);
    place.run(["compact", "--level", "0"]).expect(0);
    place.run(["compact", "--level", "1", "--from", "b", "--to", "c"]).expect(0);
    assert_eq!(layout(&place), [[1, 1, 0], [1, 1, 0], [2, 1, 0]]);

    let before = store_files(&place);
    let none = place.run(["compact", "--level", "1", "--from", "x", "--json"]);
    assert_eq!(summary(&none.expect(0))["jobs"], 0);
    for mistake in ["--level 6", "--step --from a", "--dry-run", "--step --erase-history"] {
        place.run(["compact"].into_iter().chain(mistake.split(' '))).expect(2);
    }
    assert_eq!(store_files(&place), before);
}

#[test]
fn compact_applies_a_changed_block_size_and_compression_once() {
    let place = TestDir::new();
    for key in ["a", "b", "c"] {
        place.run(["put", key, &"wave ".repeat(100)]).expect(0);
    }
    let blocks_after = |settings: &[&str]| {
        place.run([&["config"], settings].concat()).expect(0);
        place.run(["compact"]).expect(0);
        assert_eq!(summary(&place.run(["compact", "--json"]))["compactions"], 0);
        let dump = place.run(["sst", "--physical"]).expect(0).text().to_owned();
        let blocks = dump.lines().filter(|line| line.contains("bytes of content"));
        blocks.map(|line| line.contains("lz4")).collect::<Vec<_>>()
    };

    assert_eq!(blocks_after(&["block-size=default"]), [true]);
    assert_eq!(blocks_after(&["compression=none"]), [false]);
    assert_eq!(blocks_after(&["block-size=1"]), [false; 3]);
    assert_eq!(blocks_after(&["block-size=64K", "compression=lz4"]), [true]);
}

/// A build that knows only `lz4` and `zstd` would call a line `compression=none` corrupt.
#[test]
fn no_compression_is_saved_under_its_own_name_until_a_flag_replaces_it() {
    let place = manual_store(&["compression=none"]);
    let saved = || std::fs::read_to_string(place.db().join("SETTINGS")).expect("the settings");
    assert!(saved().starts_with("auto-compact=off\nblock-compression=none\n"), "{}", saved());
    assert_eq!(summary(&place.run(["stats", "--json"]))["compression"], "none");

    place.run(["compact", "--compression", "lz4"]).expect(0);
    assert!(!saved().contains("compression"));
}

#[test]
fn a_load_leaves_no_job_due() {
    for options in [&[][..], &["--no-sync"]] {
        let place = TestDir::new();
        place.run(["config", "strategy=leveled", "memtable=4K", "table-size=8K"]).expect(0);
        let count = by_tier(6000, 30_000);
        let rows: String =
            (0..count).map(|n| format!("k{:08}\tv{n}\n", n * 7919 % 30_011)).collect();
        let file = place.path("rows.tsv");
        std::fs::write(&file, rows).expect("written");

        place.run([&["load", file.to_str().expect("a path")], options].concat()).expect(0);
        place.run(["compact", "--step", "--dry-run"]).expect(1);
    }
}
