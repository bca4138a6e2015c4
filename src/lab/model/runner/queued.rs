//! Runs buffered writes asynchronously, and lets the next step of the history wait for them.
//!
//! The commit worker does not run meanwhile. So the writes form one commit group, and are committed
//! only if that step covers queued writes, as it promises.

use std::sync::Arc;

use parking_lot::Mutex;

use super::{DIR, HistoryRunner, apply_in_transaction, write_batch};
use crate::format::keyspace::KeyBounds;
use crate::lab::model::history::{HistoryStep, KeyChange};
use crate::lab::model::oracle::{Pairs, Violation, ensure, expect_ok, owned};
use crate::lab::model::write_routes::route_of;
use crate::runtime::inline::InlineRuntime;
use crate::vfs::sim::CrashPlan;
use crate::{Durability, Iter, Transaction};

/// The scans of queued transactions, each with the number of batches that it must have seen.
type Reads = Arc<Mutex<Vec<(usize, crate::Result<Pairs>)>>>;

impl HistoryRunner {
    /// If `steps` begins with buffered writes and a step that covers them, runs those steps with
    /// asynchronous writes. Returns the number of steps that were run, which may be 0.
    pub(crate) fn run_queued(&mut self, steps: &[HistoryStep]) -> Result<usize, Violation> {
        let writes: Vec<&[KeyChange]> = steps.iter().map_while(buffered_changes).collect();
        let is_durable = match steps.get(writes.len()) {
            Some(HistoryStep::Sync | HistoryStep::Flush | HistoryStep::Compact { .. }) => true,
            Some(HistoryStep::Checkpoint) => false,
            _ => return Ok(0),
        };
        if writes.last().is_none_or(|last| route_of(last) % 8 < 3) {
            return Ok(0);
        }

        let reads = Reads::default();
        for changes in &writes {
            self.queue(changes, &reads)?;
        }
        self.oracle.lock().acknowledge(false);
        self.step(&steps[writes.len()])?;

        let oracle = self.oracle.lock();
        let due = oracle.ops(oracle.acknowledged());
        let found = self.db()?.snapshot().seqno().0;
        let expected =
            format_args!("the queued writes up to sequence number {due} to be committed");
        ensure(found == due, expected, format_args!("sequence number {found}"))?;
        for (batches, pairs) in std::mem::take(&mut *reads.lock()) {
            oracle.due(batches, &expect_ok("a scan in a transaction", pairs)?)?;
        }

        if is_durable {
            let disk = self.vfs.crash(&CrashPlan::LOSE_ALL);
            let survivor = self.shape.on(disk, &InlineRuntime::new(6002)).open_read_only(DIR);
            oracle.check(&expect_ok("opening the store", survivor)?, oracle.acknowledged())?;
        }
        Ok(writes.len() + 1)
    }

    /// Queues a batch, or a transaction that also scans the store: first through a snapshot, and
    /// then through the transaction itself.
    fn queue(&self, changes: &[KeyChange], reads: &Reads) -> Result<(), Violation> {
        let before = self.oracle.lock().issued();
        let batch = write_batch(self.oracle.lock().issue(changes));
        let db = self.db()?;
        if route_of(changes).is_multiple_of(3) {
            drop(db.write_async(batch, Durability::Buffered));
            return Ok(());
        }

        let outer = db.clone();
        let reads = Arc::clone(reads);
        let read =
            move |batches, pairs: Iter| reads.lock().push((batches, pairs.map(owned).collect()));
        let work = move |tx: &mut Transaction| -> crate::Result<()> {
            tx.without_giving_way(|tx| {
                read(before, outer.snapshot().everything());
                apply_in_transaction(tx, &batch);
                // A transaction reads at the time at which it began.
                if batch.time_ms().is_none() {
                    read(before + 1, tx.iter_within(KeyBounds::everything()));
                }
            });
            Ok(())
        };
        expect_ok("submitting a transaction", db.submit(Durability::Buffered, work, drop))
    }
}

fn buffered_changes(step: &HistoryStep) -> Option<&[KeyChange]> {
    match step {
        HistoryStep::Write { changes, sync: false } if !changes.is_empty() => Some(changes),
        _ => None,
    }
}
