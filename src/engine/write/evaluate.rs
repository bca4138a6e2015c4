//! Runs transactions in the commit queue.
//!
//! A transaction is a closure. The leader of a commit group runs the group's transactions one after
//! the other, in order of arrival, before it writes the group. Each transaction reads the latest
//! state, the writes queued before it, and its own writes. So transactions are serializable without
//! conflicts, and the writes of each form one batch of the group.
//!
//! A closure of `Db::transact` reads only from memory, so that no writer waits for its disk reads.
//! If a block is missing, the transaction leaves the queue, fetches the block, and queues again.
//! Other writers wait only for a block that is too large for the cache, and during the last attempt.
//!
//! A closure of `Db::transaction` may borrow, so it cannot move to the leader's thread. The leader
//! hands the turn to the closure's own thread and waits for the batch. Such transactions therefore
//! still share an fsync with the rest of their group.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;

use parking_lot::Mutex;

use super::request::{Durability, Evaluate, LocalWork, Request, Turn};
use super::transaction::{Transaction, push_memtable};
use super::writer::StoreWriter;
use crate::engine::memtable::MemtableWriter;
use crate::engine::options::Clock;
use crate::engine::read::clock::ReadPoint;
use crate::engine::read::reader::StoreReader;
use crate::engine::read::transaction_scope::TransactionScope;
use crate::engine::tree::superversion::SuperVersion;
use crate::error::{Error, Result};
use crate::format::batch::WriteBatch;
use crate::table::{self, MissingPart};
use crate::types::SeqNo;

/// The maximum number of attempts for a transaction that needs uncached blocks. The last attempt
/// reads from disk while other writers wait.
const ATTEMPTS_MAX: u32 = 16;

/// Inserts a valid batch into a memtable. Only iterators and future reads use this memtable. Every
/// iterator is registered in `snapshots`, so that list is enough to decide which range tombstones
/// are still needed.
fn insert(reader: &StoreReader, writer: &mut MemtableWriter, first: SeqNo, batch: &WriteBatch) {
    let inserted = writer.insert_batch(first, batch.as_bytes());
    writer.publish_ranges(Some(&|newer| reader.snapshots.last_before(newer)));
    writer.allow_dead_runs(false);
    debug_assert!(inserted.is_ok(), "{inserted:?}");
}

/// Runs the transactions of a group, and replaces each with the batch that it wrote. `before` is
/// the sequence number and the time just before the group's first write. `local` is the leader's
/// own closure, if that closure borrows.
pub(super) fn evaluate_group(
    reader: &StoreReader,
    mut superversion: Arc<SuperVersion>,
    mut before: ReadPoint,
    group: &mut [&mut Request],
    spare: &mut Option<WriteBatch>,
    mut local: LocalWork<'_>,
) {
    let Some(last_transaction) = group.iter().rposition(|request| request.evaluate.is_some())
    else {
        return;
    };
    // The memtable with the group's earlier writes, created when the first of them is needed.
    let mut queued = None;

    for (index, request) in group[..=last_transaction].iter_mut().enumerate() {
        if let Some(evaluate) = request.evaluate.take() {
            let turn = Turn {
                superversion: Arc::clone(&superversion),
                before,
                batch: spare.take().unwrap_or_default(),
            };
            request.batch = match evaluate {
                Evaluate::Anywhere(evaluate) => evaluate(turn),
                Evaluate::OnThread => local.run(turn),
            };
        }

        // Make these writes readable for the group's later transactions. After the last
        // transaction, nothing reads them.
        if index < last_transaction && !request.batch.is_empty() {
            let queued =
                queued.get_or_insert_with(|| push_memtable(&mut superversion, before.seqno));
            insert(reader, queued, before.seqno.plus(1), &request.batch);
        }

        before.seqno = before.seqno.plus(request.batch.len() as u64);
        before.now_ms = request.batch.time_ms().unwrap_or(before.now_ms);
    }
}

type Panic = Box<dyn Any + Send>;

/// The result that a transaction's closure returned, or its panic.
type ClosureResult<T, E> = Result<Result<T, E>, Panic>;

/// The outcome of one attempt to run a transaction.
enum AttemptOutcome<T, E> {
    /// The transaction finished, and wrote `size` bytes.
    Done { result: ClosureResult<T, E>, size: u64 },
    /// The transaction needs these blocks first, and wrote nothing.
    Missing(Vec<MissingPart>),
}

/// Receives the outcome of an attempt, together with the closure. The closure must not be dropped
/// by the leader: it may hold the store's last handle, and the store cannot be closed during a
/// commit.
type OutcomeSlot<T, E, F> = Arc<Mutex<Option<(AttemptOutcome<T, E>, F)>>>;

impl StoreWriter {
    /// Runs `work` in the commit queue and commits its writes; see [`crate::Db::transact`].
    pub(crate) fn transact<T, E, F>(&self, durability: Durability, mut work: F) -> Result<T, E>
    where
        F: FnMut(&mut Transaction) -> Result<T, E> + Send + 'static,
        T: Send + 'static,
        E: From<Error> + Send + 'static,
    {
        self.poison.check()?;
        for attempt in 1.. {
            let (request, slot) = self.request(durability, work, attempt < ATTEMPTS_MAX);
            self.enqueue_write(request, LocalWork::NONE)?;
            let Some((outcome, again)) = slot.lock().take() else { break };
            match outcome {
                AttemptOutcome::Done { result, size } => return self.deliver(result, size),
                AttemptOutcome::Missing(missing) => {
                    // A get needs only one block, so a transaction that keeps finding blocks
                    // missing must be scanning a range. Double the readahead with each attempt.
                    self.fetch(&missing, 1 << (attempt - 1))?;
                    work = again;
                }
            }
        }
        Err(never_ran_error().into())
    }

    /// Runs `work` once, on this thread, and commits its writes; see [`crate::Db::transaction`].
    pub(crate) fn transact_once<T, E: From<Error>>(
        &self,
        durability: Durability,
        work: impl FnOnce(&mut Transaction) -> Result<T, E>,
    ) -> Result<T, E> {
        self.transact_through(durability, work, |request, local| self.enqueue_write(request, local))
    }

    /// Like `transact_once`, but `commit` commits the transaction's request.
    pub(super) fn transact_through<T, E: From<Error>>(
        &self,
        durability: Durability,
        work: impl FnOnce(&mut Transaction) -> Result<T, E>,
        commit: impl FnOnce(Request, LocalWork<'_>) -> Result<SeqNo>,
    ) -> Result<T, E> {
        self.poison.check()?;

        // The queue takes an `FnMut`, so the closure is moved out of an `Option` when it runs.
        let mut work = Some(work);
        let mut outcome = None;
        let mut evaluate = |turn| {
            let Some(work) = work.take() else { return WriteBatch::new() };
            let (done, batch) = run(&self.reader, turn, work);
            outcome = Some((done, batch.size_bytes() as u64));
            batch
        };

        let request =
            Request { batch: WriteBatch::new(), durability, evaluate: Some(Evaluate::OnThread) };
        commit(request, LocalWork::of(&mut evaluate))?;
        let (done, size) = outcome.ok_or_else(never_ran_error)?;
        self.deliver(done, size)
    }

    /// Returns the result of a committed transaction that wrote `size` bytes, or resumes its panic.
    fn deliver<T, E>(&self, done: ClosureResult<T, E>, size: u64) -> Result<T, E> {
        // A transaction is throttled by its size like any writer, but the size is known only now.
        self.throttle.delay(&*self.reader.files.runtime, &self.throttle.writers, size);
        match done {
            Ok(result) => result,
            Err(panic) => resume_unwind(panic),
        }
    }

    /// Like `transact`, for a caller that never blocks; see [`crate::Db::submit`].
    pub(crate) fn submit_transaction<T, E, F>(
        &self,
        durability: Durability,
        work: F,
        done: impl FnOnce(Result<T, E>) + Send + 'static,
    ) -> Result<()>
    where
        F: FnMut(&mut Transaction) -> Result<T, E> + Send + 'static,
        T: Send + 'static,
        E: From<Error> + Send + 'static,
    {
        self.poison.check()?;
        let (request, slot) = self.request(durability, work, /* from_memory */ true);

        let callback = move |committed: Result<SeqNo>| {
            // `_work` keeps the closure alive until `done` has returned.
            let (outcome, _work) = slot.lock().take().unzip();
            if let Err(error) = committed {
                return done(Err(error.into()));
            }
            match outcome {
                Some(AttemptOutcome::Done { result: Ok(result), .. }) => done(result),
                Some(AttemptOutcome::Missing(_)) => done(Err(Error::NotInMemory.into())),
                Some(AttemptOutcome::Done { result: Err(_), .. }) | None => {
                    let error = Error::InvalidArgument("the transaction panicked".to_owned());
                    done(Err(error.into()));
                }
            }
        };
        self.queue.submit(request, Box::new(callback))
    }

    /// Creates a request that runs `work` in the commit queue, and the slot for its outcome.
    fn request<T, E, F>(
        &self,
        durability: Durability,
        mut work: F,
        from_memory: bool,
    ) -> (Request, OutcomeSlot<T, E, F>)
    where
        F: FnMut(&mut Transaction) -> Result<T, E> + Send + 'static,
        T: Send + 'static,
        E: From<Error> + Send + 'static,
    {
        // Use a weak reference, so that closing the store does not wait for another writer to drop
        // this request.
        let reader = Arc::downgrade(&self.reader);
        let slot = Arc::new(Mutex::new(None));
        let outcome = Arc::clone(&slot);

        let evaluate = Evaluate::Anywhere(Box::new(move |turn| {
            let Some(reader) = reader.upgrade() else { return WriteBatch::new() };
            let attempt = || run(&reader, turn, &mut work);
            let ((result, batch), missing) = if from_memory {
                table::from_memory_if_cacheable(attempt)
            } else {
                (attempt(), Vec::new())
            };

            if !missing.is_empty() {
                // Discard the result, even if the closure succeeded.
                *outcome.lock() = Some((AttemptOutcome::Missing(missing), work));
                return WriteBatch::new();
            }
            let size = batch.size_bytes() as u64;
            *outcome.lock() = Some((AttemptOutcome::Done { result, size }, work));
            batch
        }));

        let request = Request { batch: WriteBatch::new(), durability, evaluate: Some(evaluate) };
        (request, slot)
    }

    /// Reads the missing parts into memory. For a missing data block, reads `count` consecutive
    /// blocks.
    fn fetch(&self, missing: &[MissingPart], count: usize) -> Result<()> {
        let superversion = self.reader.superversion.load_full();
        for missing in missing {
            let mut tables = superversion.version.tables();
            if let Some(file) = tables.find(|file| file.meta.id == missing.table) {
                file.table()?.fetch(missing.part, count)?;
            }
        }
        Ok(())
    }
}

/// Runs a transaction's closure. Returns its result, and the batch to commit. The batch holds the
/// closure's writes only if the closure succeeded.
fn run<T, E: From<Error>>(
    reader: &Arc<StoreReader>,
    turn: Turn,
    work: impl FnOnce(&mut Transaction) -> Result<T, E>,
) -> (ClosureResult<T, E>, WriteBatch) {
    let mut transaction = Transaction::new(reader, &turn.superversion, turn.before);
    transaction.batch = turn.batch;

    let running = TransactionScope::begin(reader, &turn.superversion, turn.before);
    let done = catch_unwind(AssertUnwindSafe(|| {
        let done = work(&mut transaction)?;
        transaction.check_savepoints()?;
        transaction.batch.check().map_err(Error::InvalidArgument)?;
        reader.check_origin(transaction.batch.origin)?;
        Ok(done)
    }));
    drop(running);

    let has_succeeded = matches!(done, Ok(Ok(_)));
    let mut batch = if has_succeeded { transaction.batch } else { WriteBatch::new() };
    let now_ms = TransactionScope::relied_on_ms();
    if now_ms > 0 && reader.options.clock == Clock::System {
        // The transaction found an expired value, so persist the time of that read. Do so even if
        // the transaction failed, because its error may reveal the expiry to the caller.
        reader.add_time_to_batch(&mut batch, now_ms);
    }
    (done, batch)
}

fn never_ran_error() -> Error {
    Error::Poisoned("a transaction was queued but never ran".to_owned())
}
