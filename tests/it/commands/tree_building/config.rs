//! `beach config`, and the saved settings in backups, repairs and dumps.

use std::collections::BTreeSet;
use std::fs;

use crate::support::process::Command;
use crate::support::{RunResult, TestDir, bare, by_tier};

const TINY: [&str; 4] = ["config", "memtable=4K", "table-size=8K", "strategy=leveled"];

const TINY_SHOWN: &str = "\
strategy     leveled
auto-compact on       (default)
memtable     4 KiB
table-size   8 KiB
block-size   4 KiB    (default)
bloom-bits   10       (default)
compression  lz4      (default)
old-logs     64 MiB   (default)
";

fn tiny_store() -> TestDir {
    let place = TestDir::new();
    place.run(TINY).expect(0).prints("");
    place.run(["put", "tide", "low"]).expect(0);
    place
}

/// Runs `beach` on another store in the test's directory.
fn run_on(place: &TestDir, store: &str, words: &[&str]) -> RunResult {
    RunResult::of(bare().current_dir(place.path("")).args(["--db", store]).args(words))
}

#[test]
fn settings_are_shown_changed_and_removed() {
    let place = tiny_store();
    place.run(["config"]).expect(0).prints(TINY_SHOWN).quietly();

    place.run(["config", "memtable=default", "bloom-bits=0"]).expect(0).stderr_has("its default");
    let objects = place.run(["config", "--json"]).expect(0).objects();
    assert_eq!((&objects[2]["name"], &objects[2]["saved"]), (&"memtable".into(), &false.into()));
    assert_eq!((&objects[5]["value"], &objects[5]["saved"]), (&0.into(), &true.into()));

    place.run(["config", "strategy=default", "table-size=default", "bloom-bits=default"]).expect(0);
    assert!(!place.db().join("SETTINGS").exists());
}

#[test]
fn a_mistake_changes_nothing_and_the_error_lists_what_is_valid() {
    let place = tiny_store();
    let before = place.file_states();
    for (mistake, valid) in [
        ("memtabel=4K", "auto-compact, memtable, table-size, block-size, bloom-bits, compression"),
        ("auto-compact=no", "on or off"),
        ("block-size=2M", "to 1M"),
        ("strategy=fifo", "hybrid, leveled or tiered"),
        ("strategy=", "hybrid, leveled or tiered"),
        ("memtable=0", "like 4K or 64M"),
        ("table-size=5G", "to 4G"),
        ("bloom-bits=-1", "from 0 to 32"),
        ("compression=gzip", "lz4 or zstd"),
        ("old-logs=", "like 0, 64M or 1G"),
    ] {
        place.run(["config", "memtable=1M", mistake]).expect(2).prints("").stderr_has(valid);
    }
    assert!(place.file_states() == before);

    run_on(&place, "absent", &["config", "memtable=much"]).expect(2);
    run_on(&place, "absent", &["config"]).expect(5);
    assert!(!place.path("absent").exists());
}

#[test]
fn the_command_and_the_flag_save_the_same_compression() {
    let place = tiny_store();
    let compression = || place.run(["stats", "--json"]).objects()[0]["compression"].clone();
    place.run(["config", "compression=zstd"]).expect(0);
    assert_eq!(compression(), "zstd");

    place.run(["compact", "--compression", "lz4"]).expect(0);
    place.run(["config"]).expect(0).prints(TINY_SHOWN);
    place.run(["compact", "--compression", "zstd"]).expect(0);
    assert!(place.run(["config"]).text().contains("compression  zstd\n"));
    place.run(["config", "compression=default"]).expect(0);
    assert_eq!(compression(), "lz4");
}

#[test]
fn settings_survive_checkpoints_backups_and_the_repair_of_a_lost_manifest() {
    let place = tiny_store();
    run_on(&place, "db", &["checkpoint", "copy"]).expect(0);
    for _ in 0..2 {
        run_on(&place, "db", &["backup", "backups", "--keep", "1"]).expect(0);
    }
    let backups = fs::read_dir(place.path("backups")).expect("backups").flatten();
    assert_eq!(backups.filter(|entry| entry.path().is_dir()).count(), 1);
    run_on(&place, "restored", &["restore", "backups"]).expect(0);

    fs::remove_file(place.db().join("MANIFEST-000002")).expect("the manifest");
    run_on(&place, "db", &["repair", "-o", "repaired"]);

    for store in ["copy", "restored", "repaired"] {
        run_on(&place, store, &["config"]).expect(0).prints(TINY_SHOWN);
        let checked = run_on(&place, store, &["check", "--coverage"]).expect(0).quietly();
        assert!(!checked.text().contains("notice"), "{}", checked.text());
    }
}

#[test]
fn the_manifest_dump_shows_the_saved_settings() {
    let place = tiny_store();
    let dumped = RunResult::of(Command::new("beach-manifest").arg(place.db())).expect(0);
    let line = "saved settings: strategy=leveled memtable=4096 table-size=8192\n";
    assert!(dumped.text().contains(line), "{}", dumped.text());
}

#[test]
fn corrupt_settings_stop_writes_but_not_reads() {
    let place = tiny_store();
    let path = place.db().join("SETTINGS");
    let text = fs::read_to_string(&path).expect("the settings");
    fs::write(&path, text.replace("4096", "4097")).expect("a file");

    place.run(["get", "tide"]).expect(0).prints("low\n");
    place.run(["put", "tide", "high"]).expect(3).stderr_has("BS013").stderr_has("remove the file");
    assert!(place.run(["check"]).expect(3).text().contains("BS013"));
    let repaired = run_on(&place, "db", &["repair", "-o", "repaired"]);
    assert!(repaired.text().contains("default settings"), "{}", repaired.text());
    run_on(&place, "repaired", &["put", "tide", "high"]).expect(0);

    fs::remove_file(&path).expect("the settings");
    place.run(["put", "tide", "high"]).expect(0);
}

/// Each process of the loop opens and closes the store. The quick tier gives a process twenty puts.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn a_loop_of_puts_fills_three_levels() {
    let place = tiny_store();
    let puts_per_process = by_tier(20, 1);
    let mut levels = BTreeSet::new();

    let put = |n: u64| format!("put key:{:04} {}\n", n * 7919 % 2000, format!("{n:05}").repeat(20));
    for first in (0..2000).step_by(puts_per_process as usize) {
        place.feed(&[], (first..first + puts_per_process).map(put).collect::<String>()).expect(0);
        let db = beachdb::Db::open_read_only(place.db()).expect("the store");
        levels = db.tables().iter().map(|(level, _)| level.0).collect();
        if levels.len() >= 3 && levels.contains(&0) {
            return;
        }
    }
    panic!("only the levels {levels:?} have SSTables");
}
