//! Manifests that cannot be written, and manifests that are too long.

use std::sync::Arc;

use beachdb::runtime::inline::InlineRuntime;
use beachdb::vfs::fault::{FaultError, FaultVfs, OpKind};
use beachdb::vfs::sim::SimVfs;
use beachdb::{Durability, Options, Strategy};

use super::{always, count_files, put};
use crate::stores::history::{DIR, tiny};

/// A memtable waits to be flushed, and the manifest cannot be synced because the disk is full. Each
/// retry could write the SSTable again without adding it to the manifest. At most one such file may
/// exist.
#[test]
fn trying_a_flush_again_leaves_no_tables_behind() {
    let sim = SimVfs::new();
    let (vfs, runtime) = (FaultVfs::over_sim(sim.clone()), InlineRuntime::new(1));
    let db = tiny(vfs.clone(), &runtime).open(DIR).expect("a store");
    while db.stats().immutable_memtables == 0 {
        put(&db, "key", 300, Durability::Buffered).expect("put");
    }
    vfs.add(always(OpKind::Sync, "MANIFEST", FaultError::Enospc));
    let mut told = 0;
    for n in 0..60 {
        runtime.run_until_idle();
        told += u64::from(put(&db, &format!("key{n}"), 1, Durability::Buffered).is_err());
    }
    assert!(told > 20, "{told}");
    assert!(count_files(&sim, ".sst") <= 1, "{} tables", count_files(&sim, ".sst"));
}

/// The list of live SSTables alone exceeds the manifest's size limit. The manifest is then rolled
/// over only when it has doubled in size. So two hundred flushes create a few manifests, not one
/// per edit.
#[test]
fn a_tree_larger_than_the_limit_is_not_written_with_each_edit() {
    let sim = SimVfs::new();
    let options = tiny(sim.clone(), &InlineRuntime::new(1)).manifest_size(1);
    let db = options.strategy(Strategy::Fifo { size_max: u64::MAX }).open(DIR).expect("a store");
    for n in 0..200 {
        put(&db, &format!("key{n}"), 10, Durability::Buffered).expect("put");
        db.flush().expect("flush");
    }
    assert_eq!(db.tables().len(), 200);
    let manifests = count_files(&sim, "MANIFEST");
    assert!((3..40).contains(&manifests), "{manifests} manifests");
}

/// Every open replays the live manifest, so its size must not grow with the store's age.
#[test]
fn the_manifest_of_a_small_old_store_stays_small() {
    let sim = SimVfs::new();
    let runtime = InlineRuntime::new(1);
    let options = Options::new().vfs(Arc::new(sim.clone())).runtime(Arc::new(runtime.clone()));
    let db = options.old_logs_size(0).open(DIR).expect("a store");
    for n in 0..500 {
        put(&db, &format!("key{}", n % 30), 10, Durability::Buffered).expect("put");
        db.flush().expect("flush");
        runtime.run_until_idle();
    }

    let files = sim.dump();
    let manifests = files.iter().filter(|(path, _)| path.to_string_lossy().contains("MANIFEST"));
    let sizes: Vec<usize> = manifests.map(|(_, bytes)| bytes.len()).collect();
    assert!(sizes.len() > 1 && sizes.iter().all(|size| *size < 66 << 10), "{sizes:?}");
}
