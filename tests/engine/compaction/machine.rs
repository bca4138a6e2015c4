//! The simulated machine of the tests of space and upkeep.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use beachdb::Compression;
use beachdb::runtime::Runtime;
use beachdb::vfs::fault::{FaultVfs, OpKind};

use super::*;
use crate::support::noise;

pub(super) const TABLE_SIZE: u64 = 128 << 10;

/// A simulated disk and clock, on which a store can be opened several times.
pub(super) struct Machine {
    pub(super) sim: SimVfs,
    pub(super) runtime: InlineRuntime,
    bytes_read: Arc<AtomicU64>,
}

impl Machine {
    pub(super) fn new() -> Machine {
        Machine { sim: SimVfs::new(), runtime: InlineRuntime::new(1), bytes_read: Arc::default() }
    }

    pub(super) fn options(&self) -> Options {
        let bytes_read = Arc::clone(&self.bytes_read);
        let disk = FaultVfs::watched(Arc::new(self.sim.clone()), move |kind, path, size| {
            if kind == OpKind::Read && path.extension().is_some_and(|it| it == "sst") {
                bytes_read.fetch_add(size as u64, Ordering::Relaxed);
            }
            Ok(())
        });
        let options = Options::new().vfs(Arc::new(disk));
        options.runtime(Arc::new(self.runtime.clone())).old_logs_size(0)
    }

    pub(super) fn open(&self, strategy: Strategy) -> Db {
        let options = self.options().memtable_size(2 * TABLE_SIZE).table_size(TABLE_SIZE);
        // Without compression, the guarantee has no allowance for uncompressed SSTables in L0.
        options.compression(Compression::None).strategy(strategy).open(DIR).expect("a store")
    }

    /// Returns the bytes that were read from SSTables since the last call.
    pub(super) fn take_bytes_read(&self) -> u64 {
        self.bytes_read.swap(0, Ordering::Relaxed)
    }

    pub(super) fn idle_for_minutes(&self, minutes: u64) {
        for _ in 0..60 * minutes {
            self.runtime.sleep_us(1_000_000);
            self.runtime.run_until_idle();
        }
    }
}

pub(super) fn put(db: &Db, number: u64, size: usize) {
    db.put_buffered(number.to_be_bytes(), noise(number, size)).expect("put");
}

pub(super) fn size(db: &Db) -> u64 {
    db.stats().levels.iter().map(|level| level.bytes).sum()
}
