//! The `crowd` test: many concurrent writers and a reader, on a slow disk that fails once.
//!
//! This covers group commit, which a single thread cannot exercise. The checks are:
//! - A writer can read back each successful write completely. A failed write leaves no trace.
//! - A snapshot is the same when read twice, and holds only complete batches.
//! - A kill preserves every acknowledged write, and a power failure every durable write. In both
//!   cases the store holds exactly the writes up to its last sequence number. Crashes are simulated
//!   during the run and at its end.
//!
//! The seed determines the writes and the fault. The operating system determines how the threads
//! interleave.

use std::sync::Arc;

use parking_lot::Mutex;

use crate::Options;
use crate::lab::model::counts::counts;
use crate::lab::model::oracle::{Violation, expect_ok};
use crate::lab::model::runner::DIR;
use crate::lab::workers::expected_state::ExpectedState;
use crate::lab::workers::protocol::{AckedOp, WorkerReport};
use crate::lab::workers::worker::{WorkerContext, WriterThreads};
use crate::lab::workers::workload::{MAINTENANCE_STREAM, StreamKind, Streams, WRITERS};
use crate::runtime::Runtime;
use crate::vfs::fault::{Fault, FaultError, FaultVfs, OpKind, Times};
use crate::vfs::sim::{CrashPlan, SimVfs};

/// Number of batches per writer.
const WRITES: u64 = 12;

/// How long a disk operation takes, in microseconds: long enough for writers to queue up.
const OPERATION_US: u64 = 40;

/// An unfinished run is considered hung after this many microseconds.
const HANG_US: u64 = 30_000_000;

/// Simulate a crash at one in this many disk operations.
const CRASH_INTERVAL: u64 = 20;

counts! {
    /// The totals of all runs.
    CrowdCounts {
        /// The number of runs.
        #[serde(rename = "cycles")]
        runs: u64,
        /// Writes that were acknowledged.
        acknowledged: u64,
        /// Writes that failed.
        failed: u64,
        /// Writes that shared an fsync with another write.
        shared: u64,
        /// Snapshots that were read twice.
        snapshots: u64,
    }
}

/// The disk after a crash, and the writes that were acknowledged before it.
struct CrashImage {
    disk: SimVfs,
    is_kill: bool,
    acked: Vec<AckedOp>,
}

/// The messages from the threads, and the simulated crashes.
#[derive(Default)]
struct CrowdReport {
    messages: WorkerReport,
    crashes: Vec<CrashImage>,
}

impl CrowdReport {
    /// Simulates a kill and a power failure on copies of the disk. The original disk is unaffected.
    fn crash(&mut self, disk: &SimVfs, plan: &CrashPlan) {
        for (disk, is_kill) in [(disk.crash(plan), false), (disk.kill(), true)] {
            self.crashes.push(CrashImage { disk, is_kill, acked: self.messages.acked.clone() });
        }
    }
}

/// Runs the test once, with the fault selected by `number`. Every sixth run has no fault.
///
/// # Errors
/// The guarantee that was violated.
pub fn run(seed: u64, number: u64, runtime: &Arc<dyn Runtime>) -> Result<CrowdCounts, Violation> {
    let sim = SimVfs::new();
    let vfs = FaultVfs::over_sim(sim.clone());
    let options = Options::new().memtable_size(4000).log_size(4096).manifest_size(1000);
    let options = options.vfs(Arc::new(vfs.clone())).runtime(Arc::clone(runtime));
    let db = expect_ok("opening the store", options.clone().open(DIR))?;

    if !number.is_multiple_of(6) {
        let op = if number.is_multiple_of(2) { OpKind::Write } else { OpKind::Sync };
        vfs.add(Fault {
            op,
            path_contains: ".wal".to_owned(),
            after: number / 2 % 17,
            times: Times::Once,
            error: FaultError::Eio,
        });
    }

    // The observer slows the disk down, and simulates crashes during the run.
    let report = Arc::new(Mutex::new(CrowdReport::default()));
    let slow = Arc::clone(runtime);
    let watching = Arc::clone(&report);
    let plans: Vec<CrashPlan> = CrashPlan::all(seed ^ number).collect();
    sim.set_observer(Box::new(move |op, disk| {
        slow.sleep_us(OPERATION_US);
        if op.is_multiple_of(CRASH_INTERVAL) {
            watching.lock().crash(disk, &plans[op as usize % plans.len()]);
        }
    }));

    let streams = Streams::new(StreamKind::Crowd, seed, number);
    let receiver = Arc::clone(&report);
    let context = WorkerContext {
        db,
        streams,
        runtime: Arc::clone(runtime),
        checkpoints: Vec::new(),
        send: Box::new(move |message| receiver.lock().messages.record(message)),
    };
    // The maintenance stream (flushes, compactions and the like) reduces the number of writes that
    // share an fsync. So include it only in every third run.
    let stream_ids = 0..if number.is_multiple_of(3) { MAINTENANCE_STREAM + 1 } else { WRITERS };
    let threads =
        expect_ok("the initial scan", WriterThreads::start(context, stream_ids, &[], WRITES, 1))?;

    let began = runtime.monotonic_us();
    while threads.are_running() {
        if runtime.monotonic_us() - began > HANG_US {
            // Hung threads cannot be stopped, so leak them.
            std::mem::forget(threads);
            return Err(Violation::new("the writer threads to finish", "that they hang"));
        }
        runtime.sleep_us(200);
    }

    let db = threads.stop();
    sim.clear_observer();
    let syncs = db.as_ref().map_or(0, |db| db.stats().syncs);
    let mut report = std::mem::take(&mut *report.lock());
    report.crash(&sim, &CrashPlan::LOSE_ALL);
    drop(db);

    let CrowdReport { messages, crashes } = report;
    if let Some(broken) = messages.violation {
        return Err(Violation::new("no violation in any writer or reader thread", broken));
    }
    for CrashImage { disk, is_kill, acked } in &crashes {
        let db = options.clone().vfs(Arc::new(disk.clone())).open(DIR);
        let mut expected = ExpectedState::new(streams);
        let durable_seqno = if *is_kill { u64::MAX } else { expected.durable(acked) };
        let db = expect_ok("opening the store after the crash", db)?;
        expected.check_recovered(&db, acked, durable_seqno)?;
    }

    let written = messages.acked.iter().filter(|ack| ack.stream < WRITERS);
    let synced = written.clone().filter(|ack| streams.op(ack.stream, ack.n).is_durable());
    Ok(CrowdCounts {
        runs: 1,
        acknowledged: written.count() as u64,
        failed: messages.errors.len() as u64,
        shared: (synced.count() as u64).saturating_sub(syncs),
        snapshots: messages.snapshots_checked,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::threads::ThreadRuntime;

    /// Over a few runs, writers share fsyncs, some writes fail, and all guarantees hold.
    #[test]
    #[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
    fn concurrent_writers_get_the_same_guarantees_as_one() {
        let runtime: Arc<dyn Runtime> = Arc::new(ThreadRuntime::default());
        let mut all = CrowdCounts::default();
        for number in 0..12 {
            all += run(1, number, &runtime).expect("promises that hold");
        }
        println!("{all:?}");
        assert!(all.acknowledged > 0 && all.failed > 0 && all.snapshots > 0, "{all:?}");
        assert!(all.shared > 0, "{all:?}");
    }
}
