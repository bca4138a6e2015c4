//! Runs history steps on several threads against one store, and checks what each thread read.
//!
//! The operating system decides how the threads interleave, but every write returns its sequence
//! number. Afterwards the writes are added to the oracle in that order, as if one thread had made
//! them all. Each read must match the content at some point between its start and its end.
//! Snapshots, transactions and checkpoints report their sequence number, so they must match exactly
//! that point.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::vec;

use parking_lot::Mutex;

use super::history::{HistoryStep, KeyChange, Thresholds};
use super::oracle::{
    Batch, Oracle, Pairs, Violation, content_of, effects, ensure, expect_ok, first_difference,
};
use super::runner::{self, DIR, apply_in_transaction, write_batch};
use super::{tool_checks, write_routes};
use crate::runtime::inline::InlineRuntime;
use crate::runtime::threads::ThreadRuntime;
use crate::runtime::{Priority, Runtime, Step};
use crate::vfs::sim::SimVfs;
use crate::{Db, Error, Iter, Keyspace, Snapshot, Transaction, WriteBatch};

/// How long a disk operation takes, in microseconds: long enough for other threads to interleave.
const OPERATION_US: u64 = 20;

/// Unfinished threads are considered hung after this many microseconds.
const HANG_US: u64 = 60_000_000;

/// The store and its environment, shared by all threads.
pub(crate) struct SharedStore {
    pub(crate) db: Db,
    pub(crate) vfs: SimVfs,
    pub(crate) shape: Thresholds,
    pub(crate) runtime: InlineRuntime,
    /// The store's time when the threads start. Only the first thread advances it.
    pub(crate) now_ms: u64,
    /// The number of batches written before the threads start.
    pub(crate) batches: usize,
}

/// A batch that was written.
struct WrittenBatch {
    batch: Batch,
    /// The batch's last sequence number.
    last: u64,
    is_ingest: bool,
}

/// The result of one read, which is checked after the threads have finished.
struct ReadRecord {
    what: &'static str,
    /// The sequence numbers at which the read may have happened.
    between: RangeInclusive<u64>,
    /// If set, only the keys of this keyspace were read.
    keyspace: Option<Keyspace>,
    pairs: Pairs,
}

/// The writes and reads that the threads recorded.
#[derive(Default)]
pub(crate) struct ThreadRecords {
    written: Vec<WrittenBatch>,
    reads: Vec<ReadRecord>,
    /// Snapshots that are still held.
    held: Vec<Snapshot>,
    violation: Option<Violation>,
}

/// Runs each list of steps on its own thread, while the calling thread does the store's background
/// work.
///
/// # Errors
/// When the threads hang.
pub(super) fn run_threads(
    shared: SharedStore,
    threads: &[Vec<HistoryStep>],
) -> Result<(Option<Db>, ThreadRecords), Violation> {
    let shared = Arc::new(shared);
    let records = Arc::<Mutex<ThreadRecords>>::default();
    let system = ThreadRuntime::default();
    let slow = system.clone();
    shared.vfs.set_observer(Box::new(move |_, _| slow.sleep_us(OPERATION_US)));

    let mut workers = Vec::new();
    for (number, steps) in threads.iter().enumerate() {
        let mut thread = Some(HistoryThread {
            shared: Arc::clone(&shared),
            records: Arc::clone(&records),
            steps: steps.clone().into_iter(),
            number,
            batch: (8 * shared.batches + number + 1) * 1_000_000,
            now_ms: shared.now_ms,
            held: Vec::new(),
            is_done: false,
        });
        let step = move || {
            if let Some(running) = &mut thread
                && running.run_next()
            {
                return Step::Worked;
            }
            // Dropping the finished thread's state releases `shared` and `records`.
            thread = None;
            Step::Idle
        };
        workers.push(system.spawn(&format!("thread-{number}"), Priority::Normal, Box::new(step)));
    }
    for worker in &workers {
        worker.wake();
    }

    let mut turn = 0;
    // Loop until no other thread holds a reference to `shared` or `records`. This also waits for
    // submitted transactions, which hold `records` until their callback has run.
    while Arc::strong_count(&shared) + Arc::strong_count(&records) > 2 {
        turn += 1;
        if !shared.runtime.step_one(turn) {
            system.sleep_us(OPERATION_US);
        }
        if system.monotonic_us() > HANG_US {
            // Hung threads cannot be stopped, so leak them.
            std::mem::forget(workers);
            return Err(Violation::new("the threads to finish", "that they hang"));
        }
    }

    drop(workers);
    shared.vfs.clear_observer();
    let records = std::mem::take(&mut *records.lock());
    Ok((Arc::into_inner(shared).map(|shared| shared.db), records))
}

impl ThreadRecords {
    /// Adds the recorded writes to the oracle, and checks the recorded reads. Returns the snapshots
    /// that are still held, each with the number of batches that it sees.
    ///
    /// # Errors
    /// A thread's failure, a gap in the sequence numbers, or a read that matches no possible state.
    pub(crate) fn check(
        mut self,
        oracle: &mut Oracle,
    ) -> Result<Vec<(Snapshot, usize)>, Violation> {
        if let Some(broken) = self.violation {
            return Err(broken);
        }

        self.written.sort_by_key(|written| written.last);
        for WrittenBatch { batch, last, is_ingest } in self.written {
            oracle.record_concurrent(batch, last, is_ingest)?;
        }

        let ends: Vec<u64> = (0..=oracle.issued()).map(|batches| oracle.ops(batches)).collect();
        for reading in &self.reads {
            reading.check(oracle, &ends)?;
        }

        let mut held = Vec::new();
        for snapshot in self.held {
            let seqno = snapshot.seqno();
            let Ok(batches) = ends.binary_search(&seqno.0) else {
                let expected = "a snapshot's sequence number at a batch boundary";
                return Err(Violation::new(expected, seqno.to_string()));
            };
            held.push((snapshot, batches));
        }
        Ok(held)
    }
}

impl ReadRecord {
    /// Checks this read against the oracle. `ends[n]` is the last sequence number after `n`
    /// batches.
    fn check(&self, oracle: &Oracle, ends: &[u64]) -> Result<(), Violation> {
        let ReadRecord { what, between, keyspace, pairs } = self;
        let candidates = (0..ends.len()).filter(|&batches| between.contains(&ends[batches]));
        let mut differs = None;
        for batches in candidates {
            let mut due = oracle.content(batches);
            due.retain(|key, _| keyspace.is_none_or(|it| Keyspace::split(key).0 == it));
            differs = first_difference(&due, pairs);
            if differs.is_none() {
                return Ok(());
            }
        }

        let Violation { expected, found } = differs.unwrap_or_else(|| {
            Violation::new("a read at a batch boundary", "a read in the middle of a batch")
        });
        let from = between.start();
        let to = between.end();
        Err(Violation::new(
            expected,
            format!("{found}, read by {what} between sequence numbers {from} and {to}"),
        ))
    }
}

/// The state of one thread that runs history steps.
struct HistoryThread {
    shared: Arc<SharedStore>,
    records: Arc<Mutex<ThreadRecords>>,
    steps: vec::IntoIter<HistoryStep>,
    number: usize,
    /// The number of this thread's last batch, which appears in the batch's values.
    batch: usize,
    now_ms: u64,
    held: Vec<Snapshot>,
    is_done: bool,
}

impl Drop for HistoryThread {
    fn drop(&mut self) {
        let mut records = self.records.lock();
        records.held.append(&mut self.held);
        if !self.is_done {
            records.violation.get_or_insert_with(|| {
                Violation::new(super::oracle::NO_PANIC, "a panic in a thread")
            });
        }
    }
}

impl HistoryThread {
    /// Runs the next step. Returns false when no step is left, or after a violation.
    fn run_next(&mut self) -> bool {
        let Some(step) = self.steps.next() else {
            self.is_done = true;
            return false;
        };
        let Err(broken) = self.step(&step) else { return true };
        self.is_done = true;
        self.records.lock().violation.get_or_insert(broken);
        false
    }

    fn step(&mut self, step: &HistoryStep) -> Result<(), Violation> {
        let shared = Arc::clone(&self.shared);
        let db = &shared.db;
        match step {
            HistoryStep::Write { changes, sync } => self.write(changes, *sync)?,
            HistoryStep::Ingest { changes, .. } => self.ingest(changes)?,
            HistoryStep::Sync => expect_ok("an fsync", db.sync())?,
            HistoryStep::Flush => expect_ok("a flush", db.flush())?,
            HistoryStep::Compact { from, to } => {
                expect_ok("a compaction", runner::compact(db, from, to))?;
            }
            HistoryStep::CompactStep | HistoryStep::CompactLevel { .. } => {
                expect_ok("a single compaction job", runner::run_single_job(db, step))?;
            }
            HistoryStep::Snapshot => self.held.push(db.snapshot()),
            HistoryStep::Release if !self.held.is_empty() => {
                let held = self.held.remove(0);
                let at = held.seqno().0;
                self.record_read("a snapshot", at..=at, content_of(&held)?);
            }
            HistoryStep::Iterate => {
                let before = db.stats().last_seqno.0;
                let pairs = expect_ok("a scan", pairs(db.everything(), None))?;
                self.record_read("a scan", before..=db.stats().last_seqno.0, pairs);
            }
            HistoryStep::Refresh => {
                let before = db.stats().last_seqno.0;
                let options = shared.shape.on(shared.vfs.clone(), &shared.runtime);
                let reader = expect_ok("opening a read-only handle", options.open_read_only(DIR))?;
                self.read_copy("a read-only handle", before, &reader)?;
            }
            HistoryStep::Checkpoint => {
                self.batch += 1;
                let before = db.stats().last_seqno.0;
                let copy = runner::checkpoint(db, shared.shape, &shared.vfs, self.batch as u64)?;
                self.read_copy("a checkpoint", before, &copy)?;
            }
            HistoryStep::Inspect => tool_checks::ensure_intact(&shared.vfs, DIR.as_ref())?,
            // The other steps need exclusive access to the store.
            _ => {}
        }
        Ok(())
    }

    fn record_read(&self, what: &'static str, between: RangeInclusive<u64>, pairs: Pairs) {
        self.records.lock().reads.push(ReadRecord { what, between, keyspace: None, pairs });
    }

    /// Records the content of a read-only handle or checkpoint. It must include all writes up to
    /// sequence number `before`.
    fn read_copy(&self, what: &'static str, before: u64, copy: &Db) -> Result<(), Violation> {
        let at = copy.stats().last_seqno.0;
        ensure(at >= before, format_args!("{what} at sequence number {before} or later"), at)?;
        self.record_read(what, at..=at, content_of(&copy.snapshot())?);
        Ok(())
    }

    /// Converts changes to the operations of this thread's next batch. Only thread 0 may advance
    /// the time.
    fn effects(&mut self, changes: &[KeyChange]) -> Batch {
        let is_time = |change: &KeyChange| change.size.is_none() && change.ms.is_some();
        let changes = changes.iter().filter(|change| self.number == 0 || !is_time(change));
        let changes: Vec<KeyChange> = changes.cloned().collect();
        self.batch += 1;
        let batch = effects(&changes, self.batch, self.now_ms);
        let passed = changes.iter().filter(|change| is_time(change)).filter_map(|it| it.ms);
        self.now_ms += passed.sum::<u64>();
        batch
    }

    /// Writes a batch with `transact`, `submit`, `transaction`, `write_async` or `write`, in turn.
    fn write(&mut self, changes: &[KeyChange], sync: bool) -> Result<(), Violation> {
        let batch = self.effects(changes);
        let Some((key, _)) = batch.first() else { return Ok(()) };
        let durability = runner::durability(sync);
        let keyspace = Keyspace::split(key).0;
        let ops = write_batch(&batch);
        let written = |last| WrittenBatch { batch, last, is_ingest: false };
        let db = &self.shared.db;
        let turn = |ops| move |tx: &mut Transaction| TransactionReads::take(tx, keyspace, &ops);

        match self.batch % 5 {
            0 => {
                let reads = expect_ok("a transaction", db.transact_with(durability, turn(ops)))?;
                reads.record(keyspace, written, &self.records);
            }
            1 => {
                let records = Arc::clone(&self.records);
                let on_done = move |turn: crate::Result<TransactionReads>| match turn {
                    Ok(reads) => reads.record(keyspace, written, &records),
                    Err(Error::NotInMemory) => {}
                    Err(error) => {
                        let broken =
                            Violation::new("a submitted transaction to succeed", error.to_string());
                        records.lock().violation.get_or_insert(broken);
                    }
                };
                expect_ok("submitting a transaction", db.submit(durability, turn(ops), on_done))?;
            }
            2 => {
                let work = |tx: &mut Transaction| TransactionReads::take(tx, keyspace, &ops);
                let reads = db.transaction_with(durability, work);
                let reads = expect_ok("a borrowing transaction", reads)?;
                reads.record(keyspace, written, &self.records);
            }
            3 => {
                // The thread in `run_threads` steps the commit worker.
                let system = ThreadRuntime::default();
                let pause = || {
                    system.sleep_us(OPERATION_US);
                    true
                };
                let last = write_routes::block_on(db.write_async(ops, durability), pause)?.0;
                self.records.lock().written.push(written(last));
            }
            _ => {
                let last = expect_ok("a write", db.write(ops, durability))?.0;
                self.records.lock().written.push(written(last));
            }
        }
        Ok(())
    }

    fn ingest(&mut self, changes: &[KeyChange]) -> Result<(), Violation> {
        let batch = self.effects(&runner::for_ingest(changes));
        if batch.is_empty() {
            return Ok(());
        }
        let writer = expect_ok("an ingest", runner::begin_ingest(&self.shared.db, &batch))?;
        let last = expect_ok("the commit of an ingest", writer.commit())?.0;
        self.records.lock().written.push(WrittenBatch { batch, last, is_ingest: true });
        Ok(())
    }
}

/// What a transaction read before and after its writes.
struct TransactionReads {
    before: PairsAt,
    after: PairsAt,
}

/// The pairs that a scan returned, and the sequence number at which it read them.
struct PairsAt {
    seqno: u64,
    pairs: Pairs,
}

impl TransactionReads {
    fn take(
        tx: &mut Transaction,
        keyspace: Keyspace,
        ops: &WriteBatch,
    ) -> crate::Result<TransactionReads> {
        let before = PairsAt {
            seqno: tx.last_seqno().0,
            pairs: pairs(tx.prefix(keyspace), Some(keyspace))?,
        };
        let last = apply_in_transaction(tx, ops).0;
        let after = PairsAt { seqno: last, pairs: pairs(tx.prefix(keyspace), Some(keyspace))? };
        Ok(TransactionReads { before, after })
    }

    fn record(
        self,
        keyspace: Keyspace,
        written: impl FnOnce(u64) -> WrittenBatch,
        records: &Mutex<ThreadRecords>,
    ) {
        let written = written(self.after.seqno);
        // A transaction checks expiry against the store's time at the start of the transaction. If
        // the batch advanced that time, the second read would disagree with the oracle. So do not
        // record that read.
        let has_time =
            written.batch.iter().any(|(key, _)| Keyspace::split(key).0 == Keyspace::SYSTEM);
        let record_of = |PairsAt { seqno, pairs }| ReadRecord {
            what: "a transaction",
            between: seqno..=seqno,
            keyspace: Some(keyspace),
            pairs,
        };

        let mut records = records.lock();
        records.reads.push(record_of(self.before));
        if !has_time {
            records.reads.push(record_of(self.after));
        }
        records.written.push(written);
    }
}

/// Collects an iterator's pairs by stored key. An iterator over a single keyspace strips the
/// keyspace prefix, so pass that keyspace as `of` to restore it.
fn pairs(iter: Iter, of: Option<Keyspace>) -> crate::Result<Pairs> {
    let stored = |key: Vec<u8>| match of {
        Some(keyspace) => keyspace.key(&key).into_stored(),
        None => key,
    };
    iter.map(|pair| pair.map(|(key, value)| (stored(key), value.to_vec()))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lab::model::history::TestCase;
    use crate::lab::model::runner::HistoryRunner;

    fn run_and_record(setup: &TestCase) -> ThreadRecords {
        let runtime = InlineRuntime::new(1);
        let vfs = SimVfs::new();
        let db = setup.shape.on(vfs.clone(), &runtime).open(std::path::Path::new(DIR)).unwrap();
        let shared = SharedStore { db, vfs, shape: setup.shape, runtime, now_ms: 0, batches: 0 };
        let [HistoryStep::Together { threads }] = &setup.steps[..] else { panic!("{setup:?}") };
        run_threads(shared, threads).unwrap().1
    }

    /// Three threads write and read the same keys. Their records pass the check, but fail if a
    /// write is removed or a read is moved to a later sequence number.
    #[test]
    fn only_what_was_written_can_have_been_read() {
        let round = |size: u64| {
            let put = |key| HistoryStep::put(key, size, false);
            let read = [HistoryStep::Snapshot, HistoryStep::Iterate, HistoryStep::Checkpoint];
            let read = read.into_iter().chain([HistoryStep::Release, HistoryStep::Refresh]);
            [put("a"), put("b"), HistoryStep::delete("a", true)].into_iter().chain(read)
        };
        let steps = |thread: u64| (0..4).flat_map(|n| round(10 * thread + n)).collect::<Vec<_>>();
        let together = HistoryStep::Together { threads: (0..3).map(steps).collect() };
        let setup = TestCase { seed: 1, shape: Thresholds::default(), steps: vec![together] };
        let mut runner = HistoryRunner::new(&setup);
        runner.open().unwrap();
        runner.step(&setup.steps[0]).unwrap();
        runner.finish().unwrap();

        let check =
            |notes: ThreadRecords| notes.check(&mut Oracle::new(false)).map(|held| held.len());
        assert_eq!(check(run_and_record(&setup)), Ok(0));

        let mut lost = run_and_record(&setup);
        lost.written.swap_remove(7);
        assert!(check(lost).is_err());

        let mut late = run_and_record(&setup);
        let last = late.reads.iter().map(|reading| *reading.between.end()).max().unwrap();
        let first =
            late.reads.iter_mut().find(|it| it.keyspace.is_none() && *it.between.end() < last / 2);
        first.unwrap().between = last..=last;
        assert!(check(late).is_err());
    }
}
