//! The power fails, or the process is killed, at every operation of a history.

use std::path::Path;
use std::sync::Arc;

use beachdb::Db;
use beachdb::lab::campaigns::power::{PowerCounts, crash_everywhere};
use beachdb::runtime::inline::InlineRuntime;
use beachdb::vfs::sim::SimVfs;

use crate::stores::history::{DIR, HistoryStep, KeyChange, TINY, TestCase, Thresholds, tiny};

/// Crashes the history at each operation, under every crash plan, and returns the campaign's
/// counts.
pub(crate) fn crash_at_every_operation(shape: Thresholds, steps: &[HistoryStep]) -> PowerCounts {
    let setup = TestCase { seed: 1, shape, steps: steps.to_vec() };
    let counts = crash_everywhere(&setup, 0, &Arc::default());
    let counts = counts.unwrap_or_else(|broken| panic!("{broken:#?}\n{}", broken.to_json()));
    println!("{counts:?}");
    counts
}

/// A short version of the crash sweeps, for the quick tier. The power fails at each operation of a
/// write, an ingest with its flush, and a compaction.
#[test]
fn a_crash_in_each_kind_of_step_leaves_a_prefix() {
    let ingested = vec![KeyChange::new("a", Some(30))];
    let steps = [
        HistoryStep::put("a", 700, false),
        HistoryStep::Ingest { changes: ingested, meanwhile: Vec::new() },
        HistoryStep::COMPACT_ALL,
    ];
    let seen = crash_at_every_operation(TINY, &steps);
    assert!(seen.happened.flushes > 0 && seen.happened.merges > 0 && seen.orphans > 0);
    assert!(seen.torn_tails > 0 && seen.lost_batches > 0 && seen.recoveries_crashed > 0);
}

/// The history covers creation, synced and buffered writes, batches, a flush, a WAL rotation, a
/// manifest rollover and every kind of reopening. After a crash at any operation, under any plan,
/// the store opens and holds a prefix that includes every write acknowledged as durable. It can
/// then be written to, closed and opened again.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_crash_anywhere_leaves_a_prefix_with_everything_durable() {
    let put = HistoryStep::put;
    let batch = vec![KeyChange::new("a", None), KeyChange::new("c", Some(900))];
    let seen = crash_at_every_operation(
        TINY,
        &[
            put("a", 20, true),
            put("b", 700, false),
            HistoryStep::Write { changes: batch, sync: false },
            put("d", 10, true),
            HistoryStep::Reopen,
            put("e", 1200, false),
            put("f", 600, false),
            HistoryStep::Background,
            put("g", 5, true),
            HistoryStep::Drop,
            put("h", 6000, false),
            HistoryStep::delete("h", false),
            HistoryStep::Sync,
            HistoryStep::Kill,
            put("i", 30, false),
            HistoryStep::Flush,
            put("j", 30, true),
            HistoryStep::Reopen,
            put("k", 30, false),
        ],
    );

    assert!(seen.happened.flushes >= 2 && seen.happened.rollovers > 0);
    assert!(seen.unclean > 100 && seen.torn_tails > 10 && seen.lost_batches > 10);
    assert!(seen.recoveries_crashed > 100);
}

/// The history covers partial and full compactions into many SSTables, with snapshots and iterators
/// held, a flush between a job's steps, and reopening. After a crash at any operation, under any
/// plan, the store opens with the old tree or the new one, has no orphans, and holds a prefix of
/// the writes.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_crash_in_a_compaction_leaves_the_old_tree_or_the_new() {
    let put = |key, size| HistoryStep::put(key, size, false);
    let delete = |key| HistoryStep::delete(key, false);
    let part = HistoryStep::Compact { from: Some("a".to_owned()), to: Some("c".to_owned()) };
    let steps = [
        put("a", 300),
        put("m", 300),
        put("z", 300),
        HistoryStep::Flush,
        delete("a"),
        HistoryStep::put("m", 200, true),
        HistoryStep::Snapshot,
        HistoryStep::Flush,
        HistoryStep::COMPACT_ALL,
        HistoryStep::Release,
        put("b", 400),
        delete("m"),
        HistoryStep::Iterate,
        HistoryStep::Flush,
        put("y", 400),
        HistoryStep::Flush,
        part,
        HistoryStep::Release,
        HistoryStep::Kill,
        put("c", 900),
        put("d", 900),
        delete("z"),
        put("e", 900),
        HistoryStep::Background,
        HistoryStep::WaitForCompactions,
        HistoryStep::Reopen,
        HistoryStep::put("a", 50, true),
        HistoryStep::COMPACT_ALL,
    ];

    let mut seen = crash_at_every_operation(Thresholds { table_size: 500, ..TINY }, &steps);
    seen += crash_at_every_operation(Thresholds { strategy: 1, table_size: 1, ..TINY }, &steps);

    let happened = seen.happened;
    assert!(happened.merges >= 6 && happened.rollovers > 0 && happened.late_iterators > 0);
    assert!(happened.dropped_shadowed > 0 && happened.dropped_tombstones > 0);
    assert!(seen.orphans > 10, "{} tables of interrupted jobs", seen.orphans);
}

/// Reopening a closed store changes only the pid in LOCK, and a second recovery changes nothing more.
#[test]
fn recovery_is_idempotent_and_a_clean_reopen_writes_nothing() {
    let vfs = SimVfs::new();
    let runtime = InlineRuntime::new(1);
    let open =
        |vfs: &SimVfs| -> Db { tiny(vfs.clone(), &runtime).open(Path::new(DIR)).expect("open") };
    let db = open(&vfs);
    for n in 0..40 {
        db.put(format!("key{n}"), vec![b'v'; 100]).expect("put");
    }
    let killed = vfs.kill();
    drop(db);
    open(&killed).close().expect("close");
    let before = (killed.image_hash(), killed.sync_count());
    for _ in 0..3 {
        open(&killed).close().expect("close");
    }
    assert_eq!((killed.image_hash(), killed.sync_count()), before);
}
