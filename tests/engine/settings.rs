//! Saved settings: which value wins, and what a crash leaves of a change.

use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;

use beachdb::inspect::check::{CheckOptions, check};
use beachdb::runtime::inline::InlineRuntime;
use beachdb::vfs::Vfs as _;
use beachdb::vfs::sim::{CrashPlan, SimVfs};
use beachdb::{BottomCompression, Db, Error, Options, Settings, Strategy};

use crate::stores::history::DIR;
use crate::support::by_tier;

fn options(disk: &SimVfs) -> Options {
    Options::new().vfs(Arc::new(disk.clone())).runtime(Arc::new(InlineRuntime::new(1)))
}

/// Creates a closed store with saved settings.
fn store_with(change: impl FnOnce(&mut Settings)) -> SimVfs {
    let disk = SimVfs::new();
    let db = options(&disk).open(DIR).expect("a store");
    db.save_settings(change).expect("saved");
    db.close().expect("closed");
    disk
}

/// Writes about 20 kB, and waits for the background work.
fn fill(options: Options) -> Db {
    let db = options.open(DIR).expect("a store");
    for n in 0..200 {
        db.put(format!("key{:03}", n * 7 % 200), format!("{n:0100}")).expect("put");
    }
    db.wait_for_compactions().expect("compactions");
    db
}

fn retained_wals(disk: &SimVfs) -> usize {
    let names = disk.list(Path::new(DIR)).expect("a directory");
    names.iter().filter(|name| name.ends_with(".wal.old")).count()
}

#[test]
fn an_option_beats_a_saved_setting_which_beats_the_memory_budget() {
    let flushes = |choose: fn(Options) -> Options| {
        let disk = store_with(|settings| settings.memtable_size = Some(2048));
        fill(choose(options(&disk))).stats().flushes
    };
    assert!(flushes(|options| options) >= 8);
    assert!(flushes(|options| options.memory_size(64 << 20)) >= 8);
    assert_eq!(flushes(|options| options.memtable_size(1 << 20)), 0);
}

#[test]
fn a_saved_memtable_size_does_not_limit_the_retained_wals() {
    let retained = |old_logs_size: Option<u64>, choose: fn(Options) -> Options| {
        let disk = store_with(|settings| {
            settings.memtable_size = Some(2048);
            settings.old_logs_size = old_logs_size;
        });
        fill(choose(options(&disk))).close().expect("closed");
        retained_wals(&disk)
    };
    assert!(retained(None, |options| options) >= 8);
    assert_eq!(retained(Some(0), |options| options), 0);
    assert!(retained(Some(0), |options| options.old_logs_size(1 << 30)) >= 8);
    // This option changes only the default of the limit.
    assert!(retained(Some(1 << 30), |options| options.memtable_size(2048)) >= 8);
}

#[test]
fn a_saved_strategy_is_used_unless_an_option_chooses_one() {
    let leaves_l0 = |choose: fn(Options) -> Options| {
        let disk = store_with(|settings| {
            settings.memtable_size = Some(2048);
            settings.strategy = Some(Strategy::SizeTiered);
        });
        fill(choose(options(&disk))).tables().iter().any(|(level, _)| level.0 > 0)
    };
    assert!(!leaves_l0(|options| options));
    assert!(leaves_l0(|options| options.strategy(Strategy::Hybrid)));
}

#[test]
fn a_store_without_bloom_filters_finds_its_keys_in_smaller_sstables() {
    let table_bytes = |bloom_bits| {
        let disk = store_with(|settings| settings.bloom_bits = bloom_bits);
        let db = fill(options(&disk));
        db.compact_all().expect("a compaction");
        assert!(db.get("key007").expect("a get").is_some());
        db.tables().iter().map(|(_, table)| table.size).sum::<u64>()
    };
    // Ten bits for each of 200 keys are 250 bytes.
    assert!(table_bytes(Some(0)) + 200 < table_bytes(None));
    assert!(table_bytes(None) + 400 < table_bytes(Some(32)));
}

#[test]
fn an_invalid_value_changes_nothing() {
    let disk = store_with(|settings| settings.table_size = Some(8192));
    let db = options(&disk).open(DIR).expect("a store");
    let before = db.settings().expect("settings");

    let mistakes: [fn(&mut Settings); 3] = [
        |settings| settings.strategy = Some(Strategy::Fifo { size_max: 1 << 30 }),
        |settings| settings.memtable_size = Some(0),
        |settings| settings.bloom_bits = Some(33),
    ];
    for mistake in mistakes {
        let saved = db.save_settings(|settings| {
            settings.table_size = None;
            mistake(settings);
        });
        assert!(matches!(saved, Err(Error::InvalidArgument(_))), "{saved:?}");
        assert_eq!(db.settings().expect("settings"), before);
    }

    let reader = options(&disk).open_read_only(DIR).expect("a reader");
    assert!(matches!(reader.save_settings(|_| {}), Err(Error::ReadOnly)));
}

/// The power fails after every file operation of a change, and of the next open, which moves the
/// compression to the manifest.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn a_power_failure_leaves_all_of_a_change_or_nothing_of_it() {
    let disk = store_with(|settings| settings.table_size = Some(8192));
    let db = options(&disk).open(DIR).expect("a store");
    let old = db.settings().expect("settings");

    let crashes = Arc::new(Mutex::new(Vec::new()));
    let seen = Arc::clone(&crashes);
    disk.set_observer(Box::new(move |_, disk| {
        seen.lock().extend(CrashPlan::all(1).map(|plan| disk.crash(&plan)));
    }));
    let change = |settings: &mut Settings| {
        settings.table_size = None;
        settings.bloom_bits = Some(4);
        settings.bottom_compression = Some(BottomCompression::Zstd);
    };
    db.save_settings(change).expect("saved");
    let unacknowledged = crashes.lock().len();
    crashes.lock().push(disk.crash(&CrashPlan::LOSE_ALL));
    drop(db);
    options(&disk).open(DIR).and_then(Db::close).expect("reopened");
    disk.clear_observer();

    let mut new = old;
    change(&mut new);
    for (index, left) in crashes.lock().iter().enumerate().step_by(by_tier(11, 1)) {
        let report =
            check(left, Path::new(DIR), &CheckOptions::default(), &mut |_| Ok::<(), Error>(()));
        assert!(report.expect("a check").is_sound(), "crash {index}");
        let found = options(left).open(DIR).and_then(|db| db.settings()).expect("settings");
        assert!(found == new || (found == old && index < unacknowledged), "{index}: {found:?}");
    }
}

#[test]
fn the_option_for_compression_replaces_a_saved_change() {
    let disk = store_with(|settings| settings.bottom_compression = Some(BottomCompression::Zstd));
    let chosen = options(&disk).bottom_compression(BottomCompression::Inherit);
    chosen.open(DIR).and_then(Db::close).expect("opened");

    let db = options(&disk).open(DIR).expect("a store");
    assert_eq!(db.settings().expect("settings"), Settings::default());
}
