//! One fixed history, with a fault at every possible place.

use super::*;

use std::collections::BTreeMap;

use beachdb::lab::campaigns::faults::{PLACES, WAYS, sweep};

use crate::stores::history::{HistoryRunner, HistoryStep, TINY, TestCase, run_step};

/// Returns a history that covers creation, synced and buffered writes, WAL growth and rotation,
/// flushes, a manifest rollover, reads, closing and dropping. A final close forces every earlier
/// failure to be reported.
fn history() -> TestCase {
    let put = HistoryStep::put;
    // With no snapshot or iterator held, `Release` reads the store.
    let read = || HistoryStep::Release;

    let steps = vec![
        put("a", 20, true),
        put("b", 500, false),
        put("c", 700, true),
        read(),
        HistoryStep::Reopen,
        put("d", 900, false),
        put("e", 30, true),
        HistoryStep::Background,
        read(),
        HistoryStep::Drop,
        put("f", 6000, false),
        put("a", 40, false),
        HistoryStep::Sync,
        HistoryStep::Background,
        put("g", 50, true),
        HistoryStep::Flush,
        put("b", 60, false),
        read(),
        HistoryStep::Reopen,
        put("h", 1400, false),
        put("i", 1400, false),
        put("j", 70, true),
        read(),
        HistoryStep::Flush,
        put("k", 80, false),
    ];

    TestCase { seed: 1, shape: TINY, steps }
}

/// Returns whether this fault must be reported. Cleanup and manifest rollovers may fail silently.
/// If growing a WAL fails once for lack of space, it grows by less. A sync mark is omitted if there
/// is no space for it.
fn must_be_reported(op: OpKind, path: &str, (times, error): (Times, FaultError)) -> bool {
    let room_once = op == OpKind::Allocate && times == Times::Once && error != FaultError::Eio;
    let mark = (op, error) == (OpKind::Write, FaultError::Enospc);
    let awaited = matches!(path, ".wal" | ".sst") || op == OpKind::Lock;
    awaited && op != OpKind::Remove && !room_once && !mark
}

/// Every call of the history fails, once or permanently, with an I/O error, a full disk, or after half the work.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_fault_anywhere_is_reported_and_loses_nothing() {
    let setup = history();
    let (mut calls, mut unknown) = (BTreeMap::new(), 0);

    for &(op, path) in PLACES {
        for way in WAYS {
            let seen = sweep(&setup, (op, path), way);
            let seen = seen.unwrap_or_else(|broken| panic!("{broken:#?}"));

            // A flush at close is skipped for lack of space, but any other flush reports that.
            let is_skipped =
                path == ".sst" && way.1 != FaultError::Eio && seen.unnoticed < seen.runs;
            // The warm-up of the block cache only counts and logs its errors.
            let may_be_warm_up = path == ".sst"
                && matches!(op, OpKind::Open | OpKind::Read)
                && seen.unnoticed < seen.runs / 2;
            let is_told = seen.unnoticed == 0
                || is_skipped
                || may_be_warm_up
                || !must_be_reported(op, path, way);
            assert!(is_told, "{op:?} of {path:?}, {way:?}: {} swallowed", seen.unnoticed);

            calls.insert((op, path), seen.runs);
            unknown += seen.unknown;
        }
    }

    println!("{unknown} runs ended unknown; calls: {calls:?}");
    assert!(calls[&(OpKind::Sync, ".wal")] > 10 && calls[&(OpKind::Write, ".wal")] > 20);
    assert!(calls[&(OpKind::Sync, ".sst")] >= 3 && calls[&(OpKind::Rename, "")] >= 2);
    assert!(calls[&(OpKind::Allocate, ".wal")] >= 5 && unknown > 50);
}

/// Without a fault, the history does everything it is meant to.
#[test]
fn the_swept_history_flushes_rotates_and_rolls_over() {
    let setup = history();
    let mut player = HistoryRunner::new(&setup);
    player.open().expect("open");
    for step in &setup.steps {
        run_step(&mut player, step);
    }
    let happened = player.finish().expect("close");
    assert!(happened.flushes >= 4 && happened.rollovers > 0, "{happened:?}");
}
