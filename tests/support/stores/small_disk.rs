//! A store on a real file system that is small enough to fill.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use beachdb::runtime::Runtime;
use beachdb::runtime::threads::ThreadRuntime;
use beachdb::{Attributes, Compression, Db, Durability, Options, Result, Transaction, WriteBatch};
use tempfile::TempDir;

use crate::stores::movable_clock::MovableClock;
use crate::support::process::Command;
use crate::support::skips::{Need, require};

/// A mounted tmpfs of 16 MiB.
pub(crate) struct SmallDisk(TempDir);

impl SmallDisk {
    pub(crate) fn mount() -> Option<SmallDisk> {
        let dir = tempfile::tempdir().expect("a directory");
        let mut mount = Command::new("mount");
        mount.args(["-t", "tmpfs", "-o", "size=16m", "none"]).arg(dir.path());
        let is_mounted = mount.output().is_ok_and(|ran| ran.status.success());
        require(Need::Mount, is_mounted).then(|| SmallDisk(dir))
    }

    pub(crate) fn store(&self) -> PathBuf {
        self.0.path().join("sand")
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("-l").arg(self.0.path()).output();
    }
}

/// Puts a value of 20 kB into the keyspace `log`.
pub(crate) fn put(db: &Db, number: u64, attributes: Attributes) -> Result<()> {
    let mut batch = WriteBatch::new();
    let key = db.keyspace("log")?.key(number.to_be_bytes());
    batch.put_with(key, vec![7; 20_000], attributes);
    db.write(batch, Durability::Buffered).map(drop)
}

/// Puts values until the disk stays full, and returns their number.
pub(crate) fn fill(db: &Db, attributes: Attributes) -> u64 {
    let mut written = 0;
    let mut refusals = 0;
    while refusals < 10 {
        match put(db, written, attributes) {
            Ok(()) => written += 1,
            Err(error) => {
                assert!(error.to_string().contains("no space left on device"), "{error}");
                refusals += 1;
                ThreadRuntime::default().sleep_us(10_000);
            }
        }
    }
    written
}

/// Waits up to half a minute for `attempt` to succeed.
pub(crate) fn eventually(what: &str, mut attempt: impl FnMut() -> bool) {
    for _ in 0..600 {
        if attempt() {
            return;
        }
        ThreadRuntime::default().sleep_us(50_000);
    }
    panic!("gave up: {what}");
}
