//! A crash during a compaction brings no deleted key back, even if every manifest is lost too.

use std::path::Path;
use std::sync::Arc;

use beachdb::inspect::repair;
use beachdb::runtime::Runtime;
use beachdb::runtime::inline::InlineRuntime;
use beachdb::vfs::Vfs;
use beachdb::vfs::sim::{CrashPlan, SimVfs};
use beachdb::{Attributes, Db, Level, Options};
use parking_lot::Mutex;

use super::{Store, compact_all};
use crate::stores::history::DIR;

fn options(disk: &SimVfs, runtime: &InlineRuntime) -> Options {
    Options::new().log_size(4096).vfs(Arc::new(disk.clone())).runtime(Arc::new(runtime.clone()))
}

/// Returns the disk after a kill and after some power losses, at each disk operation of `work`.
pub(crate) fn crashes_during(disk: &SimVfs, plan_count: usize, work: impl FnOnce()) -> Vec<SimVfs> {
    let images = Arc::new(Mutex::new(Vec::new()));
    let collected = Arc::clone(&images);
    disk.set_observer(Box::new(move |_, disk| {
        let mut images = collected.lock();
        let plans: Vec<_> = CrashPlan::all(images.len() as u64).take(plan_count).collect();
        images.push(disk.kill());
        images.extend(plans.iter().map(|plan| disk.crash(plan)));
    }));
    work();
    disk.clear_observer();

    let mut images = std::mem::take(&mut *images.lock());
    let mut seen = std::collections::HashSet::new();
    images.retain(|image| seen.insert(image.image_hash()));
    images
}

/// Removes the store's manifests, repairs it, and opens the result.
pub(super) fn repair_without_manifests(disk: &SimVfs) -> beachdb::Result<Db> {
    for name in disk.list(Path::new(DIR))? {
        if name.starts_with("MANIFEST") {
            disk.remove(&Path::new(DIR).join(name))?;
        }
    }
    let plan = repair::plan(disk, Path::new(DIR), &mut |_| {})?;
    plan.apply(disk, Path::new("/repaired"), &InlineRuntime::new(3))?;
    options(disk, &InlineRuntime::new(4)).open("/repaired")
}

/// Flushes the key `order` into one SSTable, and the writes of `delete` into another. Then crashes
/// the compactions that drop both, at each of their disk operations.
fn assert_stays_deleted(delete: impl FnOnce(&Store)) {
    let sim = SimVfs::new();
    let runtime = InlineRuntime::new(1);
    let db = options(&sim, &runtime).open(DIR).expect("a store");
    let store = Store { sim, runtime, db };
    let db = &store.db;

    db.put("order", "open").expect("a put");
    db.put("user", "active").expect("a put");
    db.flush().expect("a flush");
    delete(&store);
    assert_eq!(db.get("order").expect("a get"), None);

    // A range tombstone may outlive the compaction that applies it, so a second compaction follows.
    let images = crashes_during(&store.sim, usize::MAX, || {
        compact_all(db);
        compact_all(db);
    });
    assert_eq!(db.tables().len(), 1);

    for disk in images {
        let repaired = repair_without_manifests(&disk).expect("a repair");
        let names = disk.list(Path::new(DIR));
        assert_eq!(repaired.get("order").expect("a get"), None, "{names:?}");
        assert!(repaired.get("user").expect("a get").is_some(), "{names:?}");
    }
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_value_does_not_outlive_its_tombstone() {
    assert_stays_deleted(|store| {
        store.db.delete("order").expect("a delete");
    });
}

/// The key range of the newer SSTable holds only the first key of the deleted range, so the two
/// SSTables do not overlap.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_value_does_not_outlive_its_range_tombstone() {
    assert_stays_deleted(|store| {
        store.db.delete_range("a".."p").expect("a range delete");
    });
}

/// Crashes the merge of a range tombstone with its value, and then the next open. That open renames the
/// SSTable with the newest entry last. If that is the value's SSTable, the merge has to keep the tombstone.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_manual_merge_drops_a_range_tombstone_only_if_its_value_goes_first() -> beachdb::Result<()> {
    for has_newer_entry in [false, true] {
        let sim = SimVfs::new();
        let open = |disk: &SimVfs| {
            options(disk, &InlineRuntime::new(1)).auto_compact(false).old_logs_size(0).open(DIR)
        };
        let db = open(&sim)?;
        db.put("order", "open")?;
        db.put("user", "active")?;
        db.flush()?;

        // The snapshot keeps the value while its SSTable goes to L1 without the tombstone.
        let snapshot = db.snapshot();
        db.delete_range("a".."p")?;
        db.flush()?;
        if has_newer_entry {
            db.put("user", "away")?;
            db.flush()?;
        }
        db.open_keyspace("default")?.compact_level(Level(0), "user"..)?;
        drop(snapshot);

        let mut images = crashes_during(&sim, usize::MAX, || drop(db.compact_level(Level(0))));
        for killed in images.iter().map(SimVfs::kill).collect::<Vec<_>>() {
            images.extend(crashes_during(&killed, 0, || drop(open(&killed))));
        }
        for disk in images {
            let repaired = repair_without_manifests(&disk)?;
            assert_eq!(repaired.get("order")?, None, "{:?}", disk.list(Path::new(DIR)));
        }

        let dropped = db.stats().dropped;
        assert_eq!((dropped.deleted, dropped.tombstones), (1, u64::from(!has_newer_entry)));
    }
    Ok(())
}

/// The value expires after its flush, so the newer SSTable has no tombstone.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_value_does_not_outlive_the_expired_value_that_replaced_it() {
    assert_stays_deleted(|store| {
        let soon = Attributes::expiring(store.runtime.now_ms() + 1000);
        store.db.put_with("order", "paid", soon).expect("a put");
        store.db.flush().expect("a flush");
        store.runtime.sleep_us(2_000_000);

        // The repaired store opens with an earlier system clock. This read finds the key expired,
        // so the next write saves the store's time, and the key stays expired (S67).
        assert_eq!(store.db.get("order").expect("a get"), None);
        store.db.put("user", "away").expect("a put");
    });
}
