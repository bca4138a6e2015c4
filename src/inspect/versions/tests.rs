//! Tests of the sort window over the WALs, and of runs of SSTables.

use std::path::Path;
use std::sync::Arc;

use super::wal::Wals;
use super::*;
use crate::vfs::sim::SimVfs;
use crate::{Durability, Options, WriteBatch};

/// Creates a store whose data is only in WALs, and returns a view of it.
fn store_with_only_wals(count: u64) -> (Arc<SimVfs>, StoreView) {
    let vfs = Arc::new(SimVfs::new());
    let dir = Path::new("sand");
    let db = Options::new().vfs(vfs.clone()).open(dir).unwrap();
    for n in 0..count {
        let mut batch = WriteBatch::new();
        batch.put(format!("key{:03}", n * 37 % 100), format!("value {n}"));
        batch.delete(format!("key{:03}", n * 11 % 100));
        db.write(batch, Durability::Buffered).unwrap();
    }
    db.close().unwrap();
    let view = StoreView::take(&*vfs, dir).unwrap();
    (vfs, view)
}

/// Reads all operations through a window of `budget` bytes, as (key, sequence number, value).
fn read_through_window(
    view: &StoreView,
    budget: u64,
    range: &KeyInterval,
) -> Vec<(Vec<u8>, SeqNo, Vec<u8>)> {
    let mut wals = Wals::new(view.wals.clone(), range.clone(), true, SeqNo::ZERO, budget);
    let mut search = VersionSearch::default();
    let mut all = Vec::new();
    wals.read(&mut search).unwrap();
    while let Some((key, op)) = wals.current() {
        all.push((key.user.clone(), key.trailer().seqno(), op.value.clone()));
        wals.advance().unwrap();
    }
    assert_eq!(search.findings, []);
    all
}

/// The operations and their order do not depend on whether the window holds all of them, a few, or
/// only one.
#[test]
fn the_window_size_does_not_change_the_result() {
    let (_vfs, view) = store_with_only_wals(120);
    let all = read_through_window(&view, u64::MAX, &KeyInterval::default());
    assert_eq!(all.len(), 240);
    let place =
        |(key, seqno, _): &(Vec<u8>, SeqNo, Vec<u8>)| (key.clone(), std::cmp::Reverse(*seqno));
    assert!(all.iter().map(place).is_sorted());

    for budget in [0, 1000, 5000, 20_000] {
        assert!(read_through_window(&view, budget, &KeyInterval::default()) == all, "{budget}");
    }

    let range = KeyInterval { from: Some(b"key010".to_vec()), to: Some(b"key020".to_vec()) };
    let within: Vec<_> = all.into_iter().filter(|(key, ..)| range.contains(key)).collect();
    assert!(!within.is_empty());
    assert_eq!(read_through_window(&view, 2000, &range), within);
}

/// Includes a prefix that ends in 0xff, and a prefix that consists only of 0xff bytes.
#[test]
fn a_prefix_range_contains_exactly_the_keys_with_that_prefix() {
    for prefix in [&b""[..], b"a", b"a\xff", b"\xff\xff"] {
        let range = KeyInterval::prefix(prefix);
        for key in [&b"a"[..], b"b", b"a\xff", b"a\xff\x01", b"\xff", b"\xff\xff", b"\xff\xff\x07"]
        {
            assert_eq!(range.contains(key), key.starts_with(prefix), "{prefix:?} {key:?}");
        }
    }
    assert!(KeyInterval::key(b"a").contains(b"a") && !KeyInterval::key(b"a").contains(b"a\0"));
}

/// SSTables from an ascending fill do not overlap, so they form one run with one SSTable open at a
/// time. Overlapping SSTables form separate runs.
#[test]
fn tables_that_do_not_overlap_are_one_run() {
    let vfs = Arc::new(SimVfs::new());
    let dir = Path::new("sand");
    let strategy = crate::Strategy::SizeTiered;
    let db = Options::new().vfs(vfs.clone()).strategy(strategy).open(dir).unwrap();
    // Four tables would trigger a compaction.
    for n in 0..2 {
        db.put(format!("key{n}"), "x").unwrap();
        db.flush().unwrap();
    }

    let runs = || {
        let view = StoreView::take(&*vfs, dir).unwrap();
        run::of(view.tables, &KeyInterval::default()).unwrap().len()
    };
    assert_eq!(runs(), 1);
    db.put("key1", "y").unwrap();
    db.flush().unwrap();
    assert_eq!(runs(), 2);
}
