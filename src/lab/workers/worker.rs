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

use super::failpoints::with_kill_while_opening;
use super::protocol::{self, AckedOp, WorkOrder, WorkerMessage};
use super::store_origin::StoreOrigin;
use super::test_dir::{CHECKPOINT_SLOTS, TestDir};
use super::workload::{
    MAINTENANCE_STREAM, Maintenance, StreamKind, StreamOp, Streams, Task, WriteVia, counter_key,
    parse_counter,
};
use super::{bank, snapshots};
use crate::lab::model::oracle::{Batch, OpEffect, Pairs, Violation, ensure};
use crate::lab::model::runner::{begin_ingest, durability};
use crate::runtime::{Priority, Runtime, Step, Worker};
use crate::vfs::Vfs;
use crate::vfs::os::OsVfs;
use crate::{Db, Durability, Error, Event, Listener, Result, SeqNo, WriteBatch};

/// The settings of a worker process.
#[derive(Clone, Debug)]
pub struct WorkerConfig {
    /// The directory of the crash test.
    pub dir: PathBuf,
    /// Whether to run the bank workload.
    pub bank: bool,
    /// The number of threads that continuously check snapshots.
    pub readers: u64,
    /// The store's file system.
    pub vfs: Arc<dyn Vfs>,
    /// Set when the store is about to be closed.
    pub closing: Arc<AtomicBool>,
}

impl WorkerConfig {
    /// Creates the settings for a worker without readers, on the real file system.
    #[must_use]
    pub fn new(dir: &Path) -> WorkerConfig {
        WorkerConfig {
            dir: dir.to_owned(),
            bank: false,
            readers: 0,
            vfs: Arc::new(OsVfs),
            closing: Arc::default(),
        }
    }
}

/// Runs a worker. The first line of `input` determines the operations to run. When the input ends,
/// the worker closes the store, unless it has been killed by then.
///
/// # Errors
/// If the store cannot be opened or closed. Errors of individual operations are written to `output`
/// instead.
pub fn work(
    config: &WorkerConfig,
    runtime: &Arc<dyn Runtime>,
    input: &mut dyn BufRead,
    output: Box<dyn Write + Send>,
) -> Result<()> {
    let output = Mutex::new(output);
    let send: Sender = Arc::new(move |message| {
        let mut output = output.lock();
        // Ignore write errors: if the controller has closed the output, it has closed the input
        // too.
        let _ = output.write_all(protocol::line(&message).as_bytes()).and_then(|()| output.flush());
    });

    let worked = follow_order(config, runtime, input, &send);
    if let Err(error) = &worked {
        send(error.clone().into());
    }
    worked
}

/// Sends a message to the controller.
type Sender = Arc<dyn Fn(WorkerMessage) + Send + Sync>;

/// Reports each start and end of a flush or a compaction to the controller.
struct JobReporter(Sender);

impl std::fmt::Debug for JobReporter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("JobReporter")
    }
}

impl Listener for JobReporter {
    fn event(&self, event: &Event) {
        let message = match *event {
            Event::FlushBegun { .. } => WorkerMessage::Flush { is_running: true },
            Event::FlushEnded { .. } => WorkerMessage::Flush { is_running: false },
            Event::CompactionBegun { job, .. } => {
                WorkerMessage::Compaction { job, is_running: true }
            }
            Event::CompactionEnded { job, .. } => {
                WorkerMessage::Compaction { job, is_running: false }
            }
            _ => return,
        };
        (self.0)(message);
    }
}

fn follow_order(
    config: &WorkerConfig,
    runtime: &Arc<dyn Runtime>,
    input: &mut dyn BufRead,
    send: &Sender,
) -> Result<()> {
    let mut text = String::new();
    let order = input.read_line(&mut text).ok().and_then(|_| protocol::parse::<WorkOrder>(&text));

    let is_open = Arc::new(AtomicBool::new(false));
    let mut vfs = Arc::clone(&config.vfs);
    if let Some(calls_max) = order.as_ref().and_then(|order| order.opening_calls_max) {
        let send = Arc::clone(send);
        let announce = move |call: &str| send(WorkerMessage::Dying { call: call.to_owned() });
        vfs = with_kill_while_opening(calls_max, vfs, Arc::clone(&is_open), announce);
    }

    let test_dir = TestDir::new(&config.dir);
    let origin = test_dir.origin()?;
    let reporter = Arc::new(JobReporter(Arc::clone(send)));
    let options =
        order.as_ref().map_or(origin.options(), |it| origin.varied_options(it.seed, it.epoch));
    let db = options.vfs(vfs).listener(reporter).open(test_dir.store())?;
    if config.bank {
        bank::create_accounts(&db)?;
    }
    is_open.store(true, Ordering::SeqCst);

    // If no work order has arrived, the controller has exited.
    let Some(order) = order else { return db.close() };
    send(WorkerMessage::Open { replayed_bytes: db.recovery().replayed_bytes });

    let kind = if config.bank { StreamKind::Bank } else { StreamKind::Workload };
    let streams = Streams::new(kind, order.seed, order.epoch).with_origin(origin);
    // The check of a checkpoint needs exact sequence numbers, which a copy does not have.
    let slots = if origin == StoreOrigin::New { CHECKPOINT_SLOTS } else { 0 };
    let sender = Arc::clone(send);
    let shared = WorkerContext {
        db,
        streams,
        runtime: Arc::clone(runtime),
        checkpoints: (0..slots).map(|slot| test_dir.checkpoint(slot)).collect(),
        send: Box::new(move |message| sender(message)),
    };
    let threads = WriterThreads::start(
        shared,
        0..=MAINTENANCE_STREAM,
        &order.done,
        u64::MAX,
        config.readers,
    )?;

    // The controller sends nothing more. It closes the input when the worker should stop.
    let _ = input.read_line(&mut text);
    send(WorkerMessage::Closing);
    let db = threads.stop();
    config.closing.store(true, Ordering::Relaxed);
    match db {
        Some(db) => db.close_with_cause(),
        None => Ok(()),
    }
}

/// The state shared by the worker's threads.
pub(crate) struct WorkerContext {
    pub(crate) db: Db,
    pub(crate) streams: Streams,
    pub(crate) runtime: Arc<dyn Runtime>,
    /// The directories for the worker's checkpoints. Once all are used, further checkpoint
    /// operations are skipped.
    pub(crate) checkpoints: Vec<PathBuf>,
    pub(crate) send: Box<dyn Fn(WorkerMessage) + Send + Sync>,
}

/// The running writer and reader threads.
pub(crate) struct WriterThreads {
    context: Arc<WorkerContext>,
    workers: Vec<Arc<dyn Worker>>,
    /// Number of streams that are not finished.
    unfinished: Arc<AtomicU64>,
}

impl WriterThreads {
    /// Starts the readers, and a thread for each stream. Stream `s` resumes after operation number
    /// `done[s]`, and stops after operation number `last`.
    pub(crate) fn start(
        context: WorkerContext,
        streams: impl Iterator<Item = u64>,
        done: &[u64],
        last: u64,
        readers: u64,
    ) -> Result<WriterThreads> {
        let context = Arc::new(context);
        let pairs = context.streams.origin.pairs(&context.db.snapshot())?;

        let mut workers = Vec::new();
        let unfinished = Arc::<AtomicU64>::default();
        for stream in streams {
            unfinished.fetch_add(1, Ordering::Relaxed);
            let mut runner = StreamRunner {
                context: Arc::clone(&context),
                stream,
                n: done.get(stream as usize).copied().unwrap_or(0),
                last,
                unfinished: Arc::clone(&unfinished),
                written: snapshots::of_writer(stream, &pairs),
                checkpoints: 0,
            };
            let step = Box::new(move || runner.step());
            let name = format!("stream-{stream}");
            workers.push(context.runtime.spawn(&name, Priority::Normal, step));
        }

        for _ in 0..readers {
            let shared = Arc::clone(&context);
            let step =
                Box::new(move || match shared.run_and_report(|| shared.check_snapshot(None)) {
                    Ok(()) => Step::Worked,
                    Err(_) => Step::Idle,
                });
            workers.push(context.runtime.spawn("reader", Priority::Normal, step));
        }

        for worker in &workers {
            worker.wake();
        }
        Ok(WriterThreads { context, workers, unfinished })
    }

    /// Whether any stream has operations left.
    pub(crate) fn are_running(&self) -> bool {
        self.unfinished.load(Ordering::Acquire) > 0
    }

    /// Lets each thread finish its operation, and returns the store if nothing else uses it.
    pub(crate) fn stop(self) -> Option<Db> {
        for worker in &self.workers {
            worker.stop();
        }
        drop(self.workers);
        Arc::into_inner(self.context).map(|context| context.db)
    }
}

/// Why an operation failed.
#[derive(Debug, thiserror::Error)]
enum OpError {
    #[error(transparent)]
    Engine(#[from] Error),
    /// The store returned a wrong result.
    #[error(transparent)]
    Violation(#[from] Violation),
}

impl WorkerContext {
    /// Runs `work`, and reports an error, a violation or a panic as a message.
    fn run_and_report(&self, work: impl FnOnce() -> Result<(), OpError>) -> Result<(), OpError> {
        let guard = PanicGuard(self);
        let done = work();
        std::mem::forget(guard);
        match &done {
            Ok(()) => {}
            Err(OpError::Engine(error)) => (self.send)(self.db.cause_of(error.clone()).into()),
            Err(OpError::Violation(broken)) => {
                (self.send)(WorkerMessage::Broken { detail: broken.to_string() })
            }
        }
        done
    }

    /// Checks a snapshot. A writer passes its stream and the pairs it has written, and a reader
    /// passes `None`.
    fn check_snapshot(&self, writer: Option<(u64, &Pairs)>) -> Result<(), OpError> {
        match self.streams.kind {
            StreamKind::Bank => bank::check_total(&self.db)?,
            StreamKind::Workload | StreamKind::Crowd => {
                snapshots::check_snapshot(&self.db, self.streams.origin, writer)?
            }
        }
        (self.send)(WorkerMessage::Looked);
        Ok(())
    }
}

/// Reports a panic when it is dropped during unwinding.
struct PanicGuard<'p>(&'p WorkerContext);

impl Drop for PanicGuard<'_> {
    fn drop(&mut self) {
        (self.0.send)(WorkerMessage::Broken {
            detail: "a thread of the worker panicked".to_owned(),
        });
    }
}

/// Runs the operations of one stream.
struct StreamRunner {
    context: Arc<WorkerContext>,
    stream: u64,
    /// The number of the last completed operation.
    n: u64,
    /// The stream stops after the operation with this number.
    last: u64,
    unfinished: Arc<AtomicU64>,
    /// The pairs that the store must hold for this stream.
    written: Pairs,
    checkpoints: usize,
}

impl StreamRunner {
    fn step(&mut self) -> Step {
        if self.n == self.last {
            return Step::Idle;
        }
        self.n += 1;
        let context = Arc::clone(&self.context);
        let op = context.streams.op(self.stream, self.n);
        let done = context.run_and_report(|| self.perform(&op));

        // If the operation failed but did not poison the store, it had no effect, so retry it. To
        // find out, try an empty write, which fails only on a poisoned store.
        let nothing = || context.db.write(WriteBatch::new(), Durability::Buffered);
        if matches!(done, Err(OpError::Engine(_))) && nothing().is_ok() {
            self.n -= 1;
        }
        if self.n == self.last {
            self.unfinished.fetch_sub(1, Ordering::AcqRel);
        }
        Step::Worked
    }

    fn perform(&mut self, op: &StreamOp) -> Result<(), OpError> {
        let context = Arc::clone(&self.context);
        let db = &context.db;
        let durability = durability(op.via == WriteVia::Synced);
        let mut checkpoint = None;
        let seqno = match &op.task {
            Task::Write { .. } if op.via == WriteVia::Ingest => ingest(db, op)?,
            Task::Write { .. } => db.write(op.batch(&self.written), durability)?,
            Task::Transfer { from, to, .. } => {
                let op = op.clone();
                let from = *from;
                let to = *to;
                db.transact_with(durability, move |tx| bank::perform(tx, &op, from, to))?
            }
            Task::Maintain(maintenance) => {
                let (seqno, slot) = self.run_maintenance(maintenance)?;
                checkpoint = slot;
                seqno
            }
        };

        let StreamOp { stream, n, .. } = *op;
        (context.send)(WorkerMessage::Ack(AckedOp { stream, n, seqno: seqno.0, checkpoint }));
        if stream == MAINTENANCE_STREAM {
            return Ok(());
        }

        let read =
            db.get(op.origin.key(counter_key(stream)))?.and_then(|value| parse_counter(&value));
        let expected =
            format_args!("operation {n} of writer {stream} right after it was acknowledged");
        let found = read.map_or("no operation".to_owned(), |read| format!("operation {read}"));
        ensure(read == Some(n), expected, found)?;

        if let Task::Write { check_snapshot, .. } = op.task {
            op.apply(&mut self.written);
            if check_snapshot {
                context.check_snapshot(Some((stream, &self.written)))?;
            }
        }
        Ok(())
    }

    /// Runs a maintenance operation, and returns the store's last sequence number from before the
    /// operation. For a checkpoint, returns the checkpoint's last sequence number instead, and the
    /// number of its directory.
    fn run_maintenance(&mut self, maintenance: &Maintenance) -> Result<(SeqNo, Option<u64>)> {
        let db = &self.context.db;
        let before = db.stats().last_seqno;
        match maintenance {
            Maintenance::Flush => db.flush()?,
            Maintenance::Sync => db.sync()?,
            Maintenance::Compact(from, Some(to)) => db.compact(from.as_str()..to.as_str())?,
            Maintenance::Compact(from, None) => db.compact(from.as_str()..)?,
            Maintenance::CompactStep => drop(db.compact_step()?),
            Maintenance::CompactLevel(level) => drop(db.compact_level(crate::Level(*level))?),
            Maintenance::Checkpoint => {
                let slot = self.checkpoints;
                let Some(dir) = self.context.checkpoints.get(slot) else {
                    return Ok((before, None));
                };
                self.checkpoints += 1;
                return Ok((db.checkpoint(dir)?.last_seqno, Some(slot as u64)));
            }
            Maintenance::Sleep(us) => self.context.runtime.sleep_us(*us),
        }
        Ok((before, None))
    }
}

fn ingest(db: &Db, op: &StreamOp) -> Result<SeqNo> {
    let mut effects = op.effects(&Pairs::new());
    effects.sort();
    let effect = |value: Option<_>| value.map_or(OpEffect::Deleted, OpEffect::Value);
    let batch: Batch = effects
        .into_iter()
        .map(|(key, value)| (op.origin.key(key).into_stored(), effect(value)))
        .collect();
    begin_ingest(db, &batch)?.commit()
}

#[cfg(test)]
pub(crate) mod tests {
    use std::io::{self, BufReader, Read};

    use super::*;
    use crate::lab::workers::workload::WRITERS;
    use crate::runtime::threads::ThreadRuntime;
    use crate::vfs::fault::{Fault, FaultError, FaultVfs, OpKind, Times};
    use crate::vfs::sim::SimVfs;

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
    struct ScriptedInput {
        order: Option<String>,
        output: Pipe,
        output_size: usize,
    }

    impl Read for ScriptedInput {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            if let Some(order) = self.order.take() {
                buffer[..order.len()].copy_from_slice(order.as_bytes());
                return Ok(order.len());
            }
            let clock = ThreadRuntime::default();
            while self.output.0.lock().len() < self.output_size {
                clock.sleep_us(1000);
            }
            Ok(0)
        }
    }

    /// Runs a worker until its output reaches this size, lets it close its store, and returns the output.
    pub(crate) fn collect_messages(config: &WorkerConfig, bytes: usize) -> Vec<WorkerMessage> {
        let pipe = Pipe::default();
        let order = protocol::line(&WorkOrder {
            seed: 2,
            epoch: 0,
            done: Vec::new(),
            opening_calls_max: None,
        });
        let mut input = BufReader::new(ScriptedInput {
            order: Some(order),
            output: pipe.clone(),
            output_size: bytes,
        });
        let runtime: Arc<dyn Runtime> = Arc::new(ThreadRuntime::default());
        work(config, &runtime, &mut input, Box::new(pipe.clone())).unwrap();
        let text = String::from_utf8(pipe.0.lock().clone()).unwrap();
        text.split_inclusive('\n').map(|line| protocol::parse(line).unwrap()).collect()
    }

    /// A failed append poisons the store. The later writes must still name its cause, whichever
    /// thread reports first.
    #[test]
    fn every_error_says_whether_a_full_disk_has_caused_it() {
        for (error, is_full) in [(FaultError::Short, true), (FaultError::Eio, false)] {
            let vfs = FaultVfs::over_sim(SimVfs::new());
            let db =
                crate::Options::new().vfs(Arc::new(vfs.clone())).open("/no space left").unwrap();
            db.put("tide", "low").unwrap();
            let path_contains = ".wal".to_owned();
            vfs.add(Fault {
                op: OpKind::Write,
                path_contains,
                after: 0,
                times: Times::Once,
                error,
            });

            let first = db.put("tide", "high").unwrap_err();
            let later = db.put("tide", "high").unwrap_err();
            assert!(matches!(later, Error::Poisoned(_)), "{later}");

            let sent = Arc::new(Mutex::new(Vec::new()));
            let messages = Arc::clone(&sent);
            let context = WorkerContext {
                db: db.clone(),
                streams: Streams::new(StreamKind::Bank, 1, 0),
                runtime: Arc::new(ThreadRuntime::default()),
                checkpoints: Vec::new(),
                send: Box::new(move |message| messages.lock().push(message)),
            };
            context.run_and_report(|| Err(later.into())).unwrap_err();
            let expected =
                WorkerMessage::Failed { detail: first.to_string(), is_full_disk: is_full };
            assert_eq!(*sent.lock(), [expected]);
            drop(context);

            for error in [first, db.close_with_cause().unwrap_err()] {
                let detail = error.to_string();
                let expected = WorkerMessage::Failed { detail, is_full_disk: is_full };
                assert_eq!(WorkerMessage::from(error), expected);
            }
        }
    }

    /// Runs a few hundred operations of each stream in this process. Each must be acknowledged in
    /// stream order, without errors. The worker must also check snapshots, create checkpoints, and
    /// close the store cleanly.
    #[test]
    #[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
    fn a_worker_acknowledges_each_operation_and_closes_the_store() {
        let home = tempfile::tempdir().unwrap();
        let config = WorkerConfig::new(home.path());

        let mut last = [0; MAINTENANCE_STREAM as usize + 1];
        let mut snapshots_checked = 0;
        let mut slots = 0;
        for message in collect_messages(&config, 100_000) {
            match message {
                WorkerMessage::Ack(AckedOp { stream, n, checkpoint, .. }) => {
                    assert_eq!(n, last[stream as usize] + 1);
                    last[stream as usize] = n;
                    slots += u64::from(checkpoint.is_some());
                }
                WorkerMessage::Looked => snapshots_checked += 1,
                WorkerMessage::Open { .. }
                | WorkerMessage::Closing
                | WorkerMessage::Flush { .. }
                | WorkerMessage::Compaction { .. }
                | WorkerMessage::Dying { .. } => {}
                WorkerMessage::Failed { detail, .. } | WorkerMessage::Broken { detail } => {
                    panic!("{detail}")
                }
            }
        }

        assert!(last[..WRITERS as usize].iter().all(|n| *n > 50), "{last:?}");
        assert!(snapshots_checked > 3 && slots > 0, "{snapshots_checked} {slots}");
        assert!(
            StoreOrigin::New.options().open(config.dir.join("store")).unwrap().recovery().clean
        );
    }
}
