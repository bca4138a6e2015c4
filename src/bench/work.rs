//! One thread of a workload: runs operations with as little overhead as possible.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};

use super::metrics::Latency;
use super::stream::{KeyBuilder, KeyOp, Stream, Values};
use super::workload::Workload;
use crate::runtime::Runtime;
use crate::{Db, Durability, Error, Result, WriteBatch};

/// Pairs read after a seek.
const SEEK_PAIRS: usize = 50;

/// The job of a thread.
pub(super) struct ThreadJob {
    pub(super) db: Arc<Db>,
    /// The operations to run. A scan uses only the stream's `workload` field.
    pub(super) stream: Stream,
    pub(super) key_size: usize,
    pub(super) values: Values,
    /// Writes per commit.
    pub(super) batch: u64,
    pub(super) durability: Durability,
    /// One in this many operations is timed; 0 for none.
    pub(super) sample_every: u64,
    pub(super) clock: Arc<dyn Runtime>,
}

/// State shared by a thread and its monitor.
#[derive(Debug, Default)]
pub(super) struct Controls {
    /// Set by the monitor: stop after the current operation.
    pub(super) stop: AtomicBool,
    /// Set by the thread: number of operations done.
    pub(super) done: AtomicU64,
}

/// The results of a thread.
#[derive(Debug, Default)]
pub(super) struct ThreadCounts {
    pub(super) ops: u64,
    /// Operations taken from the stream.
    pub(super) taken: u64,
    pub(super) gets: u64,
    pub(super) found: u64,
    /// Size of the keys and values written or read.
    pub(super) bytes: u64,
    pub(super) latency: Latency,
    pub(super) began_ns: u64,
    pub(super) ended_ns: u64,
    pub(super) error: Option<Error>,
}

impl ThreadCounts {
    pub(super) fn new() -> ThreadCounts {
        ThreadCounts { began_ns: u64::MAX, ..ThreadCounts::default() }
    }

    pub(super) fn seconds(&self) -> f64 {
        self.ended_ns.saturating_sub(self.began_ns) as f64 / 1e9
    }

    /// Adds up the results of several threads.
    pub(super) fn sum(all: &[ThreadCounts]) -> ThreadCounts {
        let mut sum = ThreadCounts::new();
        for one in all {
            sum.ops += one.ops;
            sum.gets += one.gets;
            sum.found += one.found;
            sum.bytes += one.bytes;
            sum.latency.add(&one.latency);
            sum.began_ns = sum.began_ns.min(one.began_ns);
            sum.ended_ns = sum.ended_ns.max(one.ended_ns);
        }
        sum
    }
}

impl ThreadJob {
    /// Runs until the work is done, `controls.stop` is set, or the store returns an error.
    pub(super) fn run(self, controls: &Controls) -> ThreadCounts {
        let thread = ThreadState {
            keys: KeyBuilder::new(self.key_size),
            copy: Vec::new(),
            pending: WriteBatch::new(),
            tally: ThreadCounts::new(),
            until_sample: if self.sample_every == 0 { u64::MAX } else { 1 },
            values: self.values.clone(),
            job: &self,
            controls,
        };
        thread.run()
    }
}

/// The state of a running benchmark thread.
struct ThreadState<'a> {
    job: &'a ThreadJob,
    keys: KeyBuilder,
    values: Values,
    /// A buffer for the values read after a seek.
    copy: Vec<u8>,
    pending: WriteBatch,
    /// The number of operations until the next latency sample.
    until_sample: u64,
    controls: &'a Controls,
    tally: ThreadCounts,
}

impl ThreadState<'_> {
    fn run(mut self) -> ThreadCounts {
        self.tally.began_ns = self.job.clock.monotonic_ns();
        let worked = match self.job.stream.workload {
            Workload::ReadSeq => self.scan(true),
            Workload::ReadReverse => self.scan(false),
            _ => self.operations(),
        };
        self.tally.ended_ns = self.job.clock.monotonic_ns();
        self.tally.error = worked.err();
        self.tally
    }

    fn operations(&mut self) -> Result<()> {
        for op in self.job.stream.clone() {
            if self.controls.stop.load(Relaxed) {
                break;
            }
            self.tally.taken += 1;
            match op {
                KeyOp::Put(_) | KeyOp::Delete(_) => self.write(op)?,
                KeyOp::Get(number) => {
                    self.timed(|thread| thread.get(number, /* is_absent */ false))?
                }
                KeyOp::GetAbsent(number) => {
                    self.timed(|thread| thread.get(number, /* is_absent */ true))?
                }
                KeyOp::Seek(number) => self.timed(|thread| thread.seek(number))?,
            }
            self.controls.done.store(self.tally.ops, Relaxed);
        }
        if !self.pending.is_empty() {
            self.commit()?;
        }
        self.controls.done.store(self.tally.ops, Relaxed);
        Ok(())
    }

    fn scan(&mut self, is_forward: bool) -> Result<()> {
        let mut cursor = self.job.db.cursor();
        self.timed(|_| if is_forward { cursor.first() } else { cursor.last() })?;
        while cursor.valid() && !self.controls.stop.load(Relaxed) {
            self.tally.bytes += (cursor.key().len() + cursor.value().len()) as u64;
            self.tally.ops += 1;
            self.controls.done.store(self.tally.ops, Relaxed);
            self.timed(|_| if is_forward { cursor.next() } else { cursor.prev() })?;
        }
        Ok(())
    }

    /// Runs one operation, and times it if a latency sample is due.
    fn timed<T>(&mut self, operation: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        self.until_sample -= 1;
        if self.until_sample > 0 {
            return operation(self);
        }
        self.until_sample = self.job.sample_every;
        let began = self.job.clock.monotonic_ns();
        let done = operation(self);
        self.tally.latency.record(self.job.clock.monotonic_ns() - began);
        done
    }

    /// Adds a write to the batch, and commits the batch if it is full. A single write is timed as a
    /// whole; for larger batches, the commit is timed.
    fn write(&mut self, op: KeyOp) -> Result<()> {
        if self.job.batch == 1 {
            return self.timed(|thread| {
                thread.add(op);
                thread.commit()
            });
        }
        self.add(op);
        let is_full = self.pending.len() as u64 == self.job.batch;
        if is_full { self.timed(ThreadState::commit) } else { Ok(()) }
    }

    /// Adds a put or a delete to the batch.
    fn add(&mut self, op: KeyOp) {
        if let KeyOp::Put(number) = op {
            let key = self.keys.key(number);
            let value = self.values.take();
            self.pending.put(key, value);
            self.tally.bytes += (key.len() + value.len()) as u64;
        } else if let KeyOp::Delete(number) = op {
            let key = self.keys.key(number);
            self.pending.delete(key);
            self.tally.bytes += key.len() as u64;
        }
    }

    fn commit(&mut self) -> Result<()> {
        let batch = std::mem::take(&mut self.pending);
        self.tally.ops += batch.len() as u64;
        self.job.db.write(batch, self.job.durability)?;
        Ok(())
    }

    fn get(&mut self, number: u64, is_absent: bool) -> Result<()> {
        let key = if is_absent { self.keys.absent(number) } else { self.keys.key(number) };
        if let Some(value_size) = self.job.db.get_with(key, <[u8]>::len)? {
            self.tally.found += 1;
            self.tally.bytes += (key.len() + value_size) as u64;
        }
        self.tally.gets += 1;
        self.tally.ops += 1;
        Ok(())
    }

    /// Seeks and reads the following pairs. Like an application, uses a new cursor each time and
    /// copies the values.
    fn seek(&mut self, number: u64) -> Result<()> {
        let target = self.keys.key(number);
        let mut cursor = self.job.db.cursor();
        cursor.seek(target)?;
        self.tally.found += u64::from(cursor.key() == target);
        for _ in 0..SEEK_PAIRS {
            if !cursor.valid() {
                break;
            }
            self.copy.clear();
            self.copy.extend_from_slice(cursor.value());
            self.tally.bytes += (cursor.key().len() + self.copy.len()) as u64;
            cursor.next()?;
        }
        self.tally.gets += 1;
        self.tally.ops += 1;
        Ok(())
    }
}
