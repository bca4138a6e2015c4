//! Every blocking call returns, although a writer never pauses and readers keep taking snapshots.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use beachdb::runtime::Runtime;
use beachdb::runtime::threads::ThreadRuntime;
use beachdb::vfs::fault::{FaultVfs, OpKind};
use beachdb::vfs::sim::SimVfs;
use beachdb::{Db, Error, Options, Result};

use crate::support::until;

/// The writer gives up after this many flushes, so that a call that waits for it fails the test.
const FLUSHES_MAX: u64 = 300;

type Call = fn(&Db) -> Result<()>;

const CALLS: [(&str, Call); 10] = [
    ("put", |db| db.put("tide", "low").map(drop)),
    ("transaction", |db| db.transaction(|tx| tx.get("tide").map(drop))),
    ("sync", Db::sync),
    ("flush", Db::flush),
    ("compact", |db| db.compact("1".."5")),
    ("compact_all", Db::compact_all),
    ("wait_for_compactions", Db::wait_for_compactions),
    ("checkpoint", |db| db.checkpoint("copy").map(drop)),
    ("ingest", |db| {
        let mut ingest = db.ingest_writer()?;
        ingest.put("tide", "high")?;
        ingest.commit().map(drop)
    }),
    ("close", |db| db.clone().close()),
];

/// Opens a store on a disk so slow that the writer outruns the flushes.
fn open() -> Result<Db> {
    let disk = FaultVfs::watched(Arc::new(SimVfs::new()), |kind, path, _| {
        if kind == OpKind::Sync && path.to_string_lossy().contains(".sst") {
            ThreadRuntime::default().sleep_us(20_000);
        }
        Ok(())
    });
    Options::new().vfs(Arc::new(disk)).memtable_size(32 << 10).table_size(256 << 10).open("sand")
}

/// Returns whether the call ended before the writer gave up.
fn write_until(db: &Db, has_returned: &AtomicBool) -> Result<bool> {
    let mut number = 0;
    while db.stats().flushes < FLUSHES_MAX {
        number += 1;
        let key = (number * 37 % 101).to_string();
        let written = match number % 16 {
            0 => db.delete_prefix(key),
            _ => db.put_buffered(key, [7; 4000]),
        };
        if has_returned.load(Ordering::Acquire) || matches!(written, Err(Error::Closed)) {
            return Ok(true);
        }
        written?;
    }
    Ok(false)
}

#[test]
fn every_blocking_call_waits_only_for_earlier_writes() -> Result<()> {
    for (name, call) in CALLS {
        let db = open()?;
        let has_returned = AtomicBool::new(false);
        thread::scope(|scope| {
            let writer = scope.spawn(|| write_until(&db, &has_returned));
            scope.spawn(|| {
                while !has_returned.load(Ordering::Acquire) {
                    let _short = db.snapshot();
                    ThreadRuntime::default().sleep_us(1000);
                }
            });
            until("the first flushes", || (db.stats().flushes >= 3).then_some(()));
            let _long = db.snapshot();
            until("more flushes", || (db.stats().flushes >= 6).then_some(()));

            let result = call(&db);
            has_returned.store(true, Ordering::Release);
            assert!(writer.join().expect("no panic")?, "{name} waited for the writer");
            result
        })?;
    }
    Ok(())
}
