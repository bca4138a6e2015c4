//! RocksDB stores whose user-defined timestamps were switched on or off after data was written.
#![allow(clippy::disallowed_methods, reason = "these tests damage other programs' files")]

use crate::support::{RunResult, TestDir};

/// RocksDB's own listing of each store. Key 3 is hidden by a range deletion from before the switch.
const LISTED: &str = "customer:00000\told\ncustomer:00001\tnew\ncustomer:00004\tlogged\n\
                      customer:00005\tnew\ncustomer:00007\told\n";

/// The listing also stays the same if an old SSTable loses its properties, or the store its CURRENT.
#[test]
fn sstables_from_before_the_switch_have_the_right_keys() {
    for name in ["timestamps-on", "timestamps-off"] {
        let store = TestDir::copy_of(&format!("../rocksdb/{name}"));
        let assert_listed = |expected| {
            let RunResult { code: status, out: pairs, err: said, .. } = store.beach_line("scan");
            assert_eq!((status, &*pairs), (expected, LISTED), "{name}: {said}");
        };
        assert_listed(0);
        assert_eq!(store.beach_line("check").code, 0, "{name}");
        assert_eq!(store.beach_line("get customer:00007").out.trim_end(), "old", "{name}");
        store.change("000009.sst", |bytes| bytes[600..620].fill(0));
        assert_listed(3);
        std::fs::remove_file(store.db_path("CURRENT")).expect("removed");
        assert_listed(3);
    }
}

#[test]
fn a_live_wal_from_before_the_switch_has_the_right_keys() {
    for name in ["timestamps-on-wal", "timestamps-off-wal"] {
        let RunResult { code: status, out: pairs, err: said, .. } =
            TestDir::copy_of(&format!("../rocksdb/{name}")).beach_line("scan");
        assert_eq!((status, &*pairs), (0, LISTED), "{name}: {said}");
    }
}
