//! The worker's threads: one for each stream of operations, and optionally some readers.
//!
//! In a kill test, the threads report to the controller. In the `crowd` test on a simulated disk,
//! they report to the thread that started them. Each operation is acknowledged before the next
//! operation of its stream begins, so at most one per stream is done but unacknowledged. A writer
//! that checks a snapshot compares it with the result of its own operations so far, and reports any
//! difference immediately.

use std::io::{BufRead, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;

use super::bank;
use super::oracle::{Batch, Broken, OpEffect, Pairs, ensure, owned};
use super::player::{begin_ingest, durability};
use super::protocol::{self, AckedOp, Said, WorkOrder};
use super::site::{SLOTS, Site, tiny_options};
use super::snapshots;
use super::workload::{
    KEEPER, StreamKind, StreamOp, Streams, Task, Upkeep, WriteVia, counted, counter_key,
};
use crate::runtime::{Priority, Runtime, Step, Worker};
use crate::vfs::Vfs;
use crate::vfs::os::OsVfs;
use crate::{Db, Durability, Error, Result, SeqNo, WriteBatch};

/// The settings of a worker process.
#[derive(Clone, Debug)]
pub struct Duty {
    /// The directory of the crash test.
    pub dir: PathBuf,
    /// Whether to run the bank workload.
    pub bank: bool,
    /// Number of threads that check snapshots all the time.
    pub readers: u64,
    /// The store's file system.
    pub vfs: Arc<dyn Vfs>,
    /// Set when the store is about to be closed.
    pub closing: Arc<AtomicBool>,
}

impl Duty {
    /// Creates the settings for a worker without readers, on the real file system.
    #[must_use]
    pub fn new(dir: &Path) -> Duty {
        let (vfs, closing) = (Arc::new(OsVfs), Arc::default());
        Duty { dir: dir.to_owned(), bank: false, readers: 0, vfs, closing }
    }
}

/// Runs the operations determined by the first line of `input` until the input ends, then closes
/// the store; or runs until the process is killed.
///
/// # Errors
/// From opening and closing the store; errors of operations go to `output`.
pub fn work(
    duty: &Duty,
    runtime: &Arc<dyn Runtime>,
    input: &mut dyn BufRead,
    output: Box<dyn Write + Send>,
) -> Result<()> {
    let site = Site::new(&duty.dir);
    let db = tiny_options().vfs(Arc::clone(&duty.vfs)).open(site.store())?;
    if duty.bank {
        bank::found(&db)?;
    }
    let mut text = String::new();
    // If no work order arrives, the controller has exited.
    let order = input.read_line(&mut text).ok().and_then(|_| protocol::parse::<WorkOrder>(&text));
    let Some(order) = order else { return db.close() };
    let kind = if duty.bank { StreamKind::Bank } else { StreamKind::Workload };
    let output = Mutex::new(output);
    let say = move |said: Said| {
        let mut output = output.lock();
        // Ignore write errors: if the controller has closed the output, it has closed the input
        // too.
        let _ = output.write_all(protocol::line(&said).as_bytes()).and_then(|()| output.flush());
    };
    say(Said::Open { replayed_bytes: db.recovery().replayed_bytes });
    let streams = Streams::new(kind, order.seed, order.epoch);
    let shared = WorkPlace {
        db,
        streams,
        runtime: Arc::clone(runtime),
        checkpoints: (0..SLOTS).map(|slot| site.checkpoint(slot)).collect(),
        say: Box::new(say),
    };
    let threads = WriterThreads::start(shared, 0..=KEEPER, &order.done, u64::MAX, duty.readers)?;
    // The controller sends nothing more. It closes the input when the worker should stop.
    let _ = input.read_line(&mut text);
    let db = threads.stop();
    duty.closing.store(true, Ordering::Relaxed);
    db.map_or(Ok(()), Db::close)
}

/// The state shared by the worker's threads.
pub(super) struct WorkPlace {
    pub(super) db: Db,
    pub(super) streams: Streams,
    pub(super) runtime: Arc<dyn Runtime>,
    /// The paths for the first checkpoints. Later checkpoint operations are skipped.
    pub(super) checkpoints: Vec<PathBuf>,
    pub(super) say: Box<dyn Fn(Said) + Send + Sync>,
}

/// The running writer and reader threads.
pub(super) struct WriterThreads {
    place: Arc<WorkPlace>,
    workers: Vec<Arc<dyn Worker>>,
    /// Number of streams that are not finished.
    unfinished: Arc<AtomicU64>,
}

impl WriterThreads {
    /// Starts the readers, and a thread for each stream. A stream resumes after its operation
    /// number in `done`, and stops after operation number `last`.
    pub(super) fn start(
        place: WorkPlace,
        streams: impl Iterator<Item = u64>,
        done: &[u64],
        last: u64,
        readers: u64,
    ) -> Result<WriterThreads> {
        let place = Arc::new(place);
        let pairs = place.db.everything().map(owned).collect::<Result<Pairs>>()?;
        let (mut workers, unfinished) = (Vec::new(), Arc::<AtomicU64>::default());
        for stream in streams {
            unfinished.fetch_add(1, Ordering::Relaxed);
            let written = snapshots::of_writer(stream, &pairs);
            let n = done.get(stream as usize).copied().unwrap_or(0);
            let (own, unfinished) = (Arc::clone(&place), Arc::clone(&unfinished));
            let mut hand =
                Hand { place: own, stream, n, last, unfinished, written, checkpoints: 0 };
            let step = Box::new(move || hand.step());
            let name = format!("stream-{stream}");
            workers.push(place.runtime.spawn(&name, Priority::Normal, step));
        }
        for _ in 0..readers {
            let shared = Arc::clone(&place);
            let step = Box::new(move || match shared.guarded(|| shared.look(None)) {
                Ok(()) => Step::Worked,
                Err(_) => Step::Idle,
            });
            workers.push(place.runtime.spawn("reader", Priority::Normal, step));
        }
        workers.iter().for_each(|worker| worker.wake());
        Ok(WriterThreads { place, workers, unfinished })
    }

    /// Whether any stream has operations left.
    pub(super) fn are_at_work(&self) -> bool {
        self.unfinished.load(Ordering::Acquire) > 0
    }

    /// Lets each thread finish its operation, and returns the store if nothing else uses it.
    pub(super) fn stop(self) -> Option<Db> {
        self.workers.iter().for_each(|worker| worker.stop());
        drop(self.workers);
        Arc::into_inner(self.place).map(|place| place.db)
    }
}

/// Why an operation failed.
#[derive(Debug, thiserror::Error)]
enum Trouble {
    #[error(transparent)]
    Engine(#[from] Error),
    /// The store returned a wrong result.
    #[error(transparent)]
    Wrong(#[from] Broken),
}

impl WorkPlace {
    /// Runs `work`, and reports an error, a violation or a panic as a message.
    fn guarded(&self, work: impl FnOnce() -> Result<(), Trouble>) -> Result<(), Trouble> {
        let fallen = Fallen(self);
        let done = work();
        std::mem::forget(fallen);
        match &done {
            Ok(()) => {}
            Err(Trouble::Engine(error)) => (self.say)(Said::Failed { detail: error.to_string() }),
            Err(Trouble::Wrong(broken)) => (self.say)(Said::Broken { detail: broken.to_string() }),
        }
        done
    }

    /// Checks a snapshot. A writer passes its stream and the pairs it has written, and a reader
    /// passes `None`.
    fn look(&self, writer: Option<(u64, &Pairs)>) -> Result<(), Trouble> {
        match self.streams.kind {
            StreamKind::Bank => bank::look(&self.db)?,
            StreamKind::Workload | StreamKind::Crowd => snapshots::look(&self.db, writer)?,
        }
        (self.say)(Said::Looked);
        Ok(())
    }
}

/// Reports a panic when it is dropped during unwinding.
struct Fallen<'p>(&'p WorkPlace);

impl Drop for Fallen<'_> {
    fn drop(&mut self) {
        (self.0.say)(Said::Broken { detail: "a thread of the worker panicked".to_owned() });
    }
}

/// Runs the operations of one stream.
struct Hand {
    place: Arc<WorkPlace>,
    stream: u64,
    /// The number of the last completed operation, and (next field) of the last operation to run.
    n: u64,
    last: u64,
    unfinished: Arc<AtomicU64>,
    /// The pairs that the store must hold for this stream.
    written: Pairs,
    checkpoints: usize,
}

impl Hand {
    fn step(&mut self) -> Step {
        if self.n == self.last {
            return Step::Idle;
        }
        self.n += 1;
        let place = Arc::clone(&self.place);
        let op = place.streams.op(self.stream, self.n);
        let done = place.guarded(|| self.perform(&op));
        // Retry an operation that failed without effect. An empty write succeeds only if the store
        // is not poisoned.
        let nothing = || place.db.write(WriteBatch::new(), Durability::Buffered);
        if matches!(done, Err(Trouble::Engine(_))) && nothing().is_ok() {
            self.n -= 1;
        }
        if self.n == self.last {
            self.unfinished.fetch_sub(1, Ordering::AcqRel);
        }
        Step::Worked
    }

    fn perform(&mut self, op: &StreamOp) -> Result<(), Trouble> {
        let place = Arc::clone(&self.place);
        let db = &place.db;
        let (durability, mut checkpoint) = (durability(op.via == WriteVia::Synced), None);
        let seqno = match &op.task {
            Task::Write { .. } if op.via == WriteVia::Ingest => ingest(db, op)?,
            Task::Write { .. } => db.write(op.batch(&self.written), durability)?,
            Task::Transfer { from, to, .. } => {
                let (op, from, to) = (op.clone(), *from, *to);
                db.transact_with(durability, move |tx| bank::perform(tx, &op, from, to))?
            }
            Task::Keep(upkeep) => {
                let (seqno, slot) = self.keep(upkeep)?;
                checkpoint = slot;
                seqno
            }
        };
        let (stream, n) = (op.stream, op.n);
        (place.say)(Said::Ack(AckedOp { stream, n, seqno: seqno.0, checkpoint }));
        if stream == KEEPER {
            return Ok(());
        }
        let read = db.get(counter_key(stream))?.and_then(|value| counted(&value));
        let expected =
            format_args!("operation {n} of writer {stream} right after it was acknowledged");
        ensure(read == Some(n), expected, format_args!("{read:?}"))?;
        if let Task::Write { look, .. } = op.task {
            op.apply(&mut self.written);
            if look {
                place.look(Some((stream, &self.written)))?;
            }
        }
        Ok(())
    }

    /// Runs a maintenance operation. Returns the last sequence number before it began. For a
    /// checkpoint, returns the checkpoint's last sequence number and its slot.
    fn keep(&mut self, upkeep: &Upkeep) -> Result<(SeqNo, Option<u64>)> {
        let db = &self.place.db;
        let before = db.stats().last_seqno;
        match upkeep {
            Upkeep::Flush => db.flush()?,
            Upkeep::Sync => db.sync()?,
            Upkeep::Compact(from, Some(to)) => db.compact(from.as_str()..to.as_str())?,
            Upkeep::Compact(from, None) => db.compact(from.as_str()..)?,
            Upkeep::Checkpoint => {
                let slot = self.checkpoints;
                let Some(dir) = self.place.checkpoints.get(slot) else { return Ok((before, None)) };
                self.checkpoints += 1;
                return Ok((db.checkpoint(dir)?.last_seqno, Some(slot as u64)));
            }
            Upkeep::Nap(us) => self.place.runtime.sleep_us(*us),
        }
        Ok((before, None))
    }
}

fn ingest(db: &Db, op: &StreamOp) -> Result<SeqNo> {
    let mut effects = op.effects(&Pairs::new());
    effects.sort();
    let effect = |value: Option<_>| value.map_or(OpEffect::Deleted, OpEffect::Value);
    let batch: Batch = effects.into_iter().map(|(key, value)| (key, effect(value))).collect();
    begin_ingest(db, &batch)?.commit()
}

#[cfg(test)]
pub(super) mod tests {
    use std::io::{self, BufReader, Read};

    use super::*;
    use crate::lab::workload::WRITERS;
    use crate::runtime::threads::ThreadRuntime;

    /// A worker's output, which a test reads afterwards.
    #[derive(Clone, Default)]
    struct Pipe(Arc<Mutex<Vec<u8>>>);

    impl Write for Pipe {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().write(bytes)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    /// A worker's input: yields a work order, then ends once the worker's output has reached the
    /// given size.
    struct Patient(Option<String>, Pipe, usize);

    impl Read for Patient {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            if let Some(order) = self.0.take() {
                buffer[..order.len()].copy_from_slice(order.as_bytes());
                return Ok(order.len());
            }
            let clock = ThreadRuntime::default();
            while self.1.0.lock().len() < self.2 {
                clock.sleep_us(1000);
            }
            Ok(0)
        }
    }

    /// Runs a worker until its output reaches this size, lets it close its store, and returns the output.
    pub(in crate::lab) fn said_by(duty: &Duty, bytes: usize) -> Vec<Said> {
        let pipe = Pipe::default();
        let order = protocol::line(&WorkOrder { seed: 2, epoch: 0, done: Vec::new() });
        let mut input = BufReader::new(Patient(Some(order), pipe.clone(), bytes));
        let runtime: Arc<dyn Runtime> = Arc::new(ThreadRuntime::default());
        work(duty, &runtime, &mut input, Box::new(pipe.clone())).unwrap();
        let text = String::from_utf8(pipe.0.lock().clone()).unwrap();
        text.split_inclusive('\n').map(|line| protocol::parse(line).unwrap()).collect()
    }

    /// Runs a few hundred operations of each stream in this process. Each must be acknowledged in
    /// stream order, without errors. The worker must also check snapshots, create checkpoints, and
    /// close the store cleanly.
    #[test]
    #[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
    fn a_worker_answers_each_operation_and_closes_the_store() {
        let home = tempfile::tempdir().unwrap();
        let duty = Duty::new(home.path());
        let (mut last, mut looked, mut slots) = ([0; KEEPER as usize + 1], 0, 0);
        for said in said_by(&duty, 100_000) {
            match said {
                Said::Ack(AckedOp { stream, n, checkpoint, .. }) => {
                    assert_eq!(n, last[stream as usize] + 1);
                    last[stream as usize] = n;
                    slots += u64::from(checkpoint.is_some());
                }
                Said::Looked => looked += 1,
                Said::Open { .. } => {}
                Said::Failed { detail } | Said::Broken { detail } => panic!("{detail}"),
            }
        }
        assert!(last[..WRITERS as usize].iter().all(|n| *n > 50), "{last:?}");
        assert!(looked > 3 && slots > 0, "{looked} {slots}");
        assert!(tiny_options().open(duty.dir.join("store")).unwrap().recovery().clean);
    }
}
