//! On a full disk, recovery makes the replayed writes durable without copying them to a new WAL.

use std::sync::Arc;

use beachdb::runtime::inline::InlineRuntime;
use beachdb::vfs::Vfs;
use beachdb::vfs::sim::{CrashPlan, SimVfs};
use beachdb::{Db, Options, Result};

use super::disguised_vfs::DisguisedVfs;

fn open(vfs: impl Vfs + 'static, seed: u64) -> Result<Db> {
    let runtime = Arc::new(InlineRuntime::new(seed));
    Options::new().vfs(Arc::new(vfs)).runtime(runtime).open("sand")
}

/// The WAL's pages are marked clean, as after a failed fsync, so another fsync alone would not save
/// them.
#[test]
fn writes_that_are_recovered_on_a_full_disk_survive_a_power_loss() -> Result<()> {
    let disk = SimVfs::new();
    let first = open(disk.clone(), 1)?;
    first.put("synced", "")?;
    first.put_buffered("buffered", vec![7; 600_000])?;
    let killed = disk.kill();
    killed.lose_pending("sand/000001.wal")?;
    let size = |disk: &SimVfs| disk.dump().values().map(Vec::len).sum::<usize>();
    let size_before = size(&killed);

    let nearly_full = DisguisedVfs {
        inner: Arc::new(killed.clone()),
        free_size: Some(300 << 10),
        network_name: None,
    };
    let recovered = open(nearly_full, 2)?;
    assert_eq!(recovered.iter().count(), 2);
    assert!(size(&killed) < size_before + (300 << 10), "recovery has copied the writes");

    let after_power_loss = open(killed.crash(&CrashPlan::LOSE_ALL), 3)?;
    assert_eq!(after_power_loss.iter().count(), 2);
    Ok(())
}
