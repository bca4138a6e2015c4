//! Helpers shared by the tests: stores with tiny thresholds on a simulated disk, and monitored
//! histories that run on them.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use beachdb::lab::model::oracle::{self, Violation, get_past_errors, scan_to_error};
use beachdb::runtime::inline::InlineRuntime;
use beachdb::vfs::Vfs;
use beachdb::vfs::sim::{CrashPlan, SimVfs};
use beachdb::{Db, Error, Options, Snapshot, Strategy};

pub(crate) use beachdb::lab::SeededRng as Dice;
pub(crate) use beachdb::lab::model::history::{
    HistoryStep, KeyChange, TestCase, Thresholds, key_bytes,
};
pub(crate) use beachdb::lab::model::oracle::Pairs as Content;
pub(crate) use beachdb::lab::model::runner::{DIR, Happened, HistoryRunner, live_tables};

/// Returns the content of the store, and asserts that forward scans, reverse scans and gets agree.
pub(crate) fn content_of(db: &Db) -> Content {
    content_of_snapshot(&db.snapshot())
}

pub(crate) fn content_of_snapshot(snapshot: &Snapshot) -> Content {
    oracle::content_of(snapshot).unwrap_or_else(|broken| panic!("{broken:?}"))
}

/// Reads a corrupt or failing store with scans and gets, including gets of the `absent` keys. Each
/// read must return the right result or an error. Returns the errors.
pub(crate) fn errors_of(
    db: &Db,
    expected: &Content,
    absent: &[Vec<u8>],
) -> Result<Vec<Error>, Violation> {
    let shown = db.snapshot();
    let mut errors = get_past_errors(&shown, expected.keys().chain(absent), expected)?;
    errors.extend(scan_to_error(shown.everything(), expected.iter(), "a scan")?);
    errors.extend(scan_to_error(
        shown.everything().rev(),
        expected.iter().rev(),
        "a reverse scan",
    )?);
    Ok(errors)
}

/// The compaction strategies that never discard live data. A [`Thresholds`] refers to them by index.
pub(crate) const STRATEGIES: [Strategy; 3] =
    [Strategy::Hybrid, Strategy::Leveled, Strategy::SizeTiered];

/// Thresholds small enough for every kind of job to happen within a few operations. Only the
/// SSTable size has its usual value.
pub(crate) const TINY: Thresholds = Thresholds {
    strategy: 0,
    memtable_size: 1500,
    table_size: 32 << 20,
    manifest_size: 700,
    log_size: 4096,
    compressed: true,
};

/// Returns options with the [`TINY`] thresholds.
pub(crate) fn tiny(vfs: impl Vfs + 'static, runtime: &InlineRuntime) -> Options {
    TINY.on(vfs, runtime)
}

/// Returns the numbers of the SSTable files on the disk.
pub(crate) fn table_files(vfs: &SimVfs) -> BTreeSet<u64> {
    beachdb::lab::model::runner::table_files(vfs).expect("a directory")
}

/// The most SSTables that one history may create. More means that compactions are looping.
const TABLES_MAX: u64 = 100_000;

/// Opens a store and monitors its SSTables. Whenever an SSTable is deleted or renamed, the monitor
/// simulates a power failure and asserts that the surviving manifest does not list it. Also returns
/// a counter of these removals.
pub(crate) fn open_monitored(setup: &TestCase) -> (HistoryRunner, Arc<AtomicU64>) {
    let mut player = HistoryRunner::new(setup);
    let removals = Arc::<AtomicU64>::default();
    let (counted, made) = (Arc::clone(&removals), Arc::<AtomicU64>::default());

    player.watch(move |disk, _| {
        let (counted, made) = (Arc::clone(&counted), Arc::clone(&made));
        let mut before = named_tables(disk);
        disk.set_observer(Box::new(move |_, disk| {
            let now = named_tables(disk);
            let new = now.difference(&before).count() as u64;
            assert!(made.fetch_add(new, Ordering::Relaxed) < TABLES_MAX, "no end of compactions");

            if before.difference(&now).next().is_some() {
                let left = tiny(disk.crash(&CrashPlan::LOSE_ALL), &InlineRuntime::new(1));
                let named =
                    live_tables(&left.open_read_only(DIR).expect("what a power loss leaves"));
                for gone in before.difference(&now) {
                    assert!(!named.contains(gone), "{gone} is removed and durably named");
                    counted.fetch_add(1, Ordering::Relaxed);
                }
            }
            before = now;
        }));
    });

    player.open().expect("open");
    (player, removals)
}

/// Returns the numbers of the files that end in `.sst`. An SSTable that is about to be deleted may
/// have another name.
fn named_tables(disk: &SimVfs) -> BTreeSet<u64> {
    let names = disk.list(Path::new(DIR)).unwrap_or_default();
    names.iter().filter_map(|name| name.strip_suffix(".sst")?.parse().ok()).collect()
}

/// Runs a step; panics if the store differs from the expected content.
pub(crate) fn run_step(player: &mut HistoryRunner, step: &HistoryStep) {
    player.step(step).unwrap_or_else(|broken| panic!("{step:?}: {broken:?}"));
}

/// Releases all snapshots and iterators, finishes the background work, and closes the store.
/// Asserts that the directory holds exactly the live SSTables.
pub(crate) fn finish(mut player: HistoryRunner) -> Happened {
    while player.held_count() > 0 {
        run_step(&mut player, &HistoryStep::Release);
    }
    player.runtime.run_until_idle();
    assert_eq!(table_files(&player.vfs), live_tables(player.db().expect("open")), "files and tree");
    player.vfs.clear_observer();
    player.finish().expect("close")
}
