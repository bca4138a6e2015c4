//! The store's clock, which decides what has expired.
//!
//! A value that a read has found expired stays expired, even if the system clock is set back. The read only remembers the
//! time. The next group of writes is preceded by it, as an ordinary pair in the store's own keyspace: whatever survives a
//! crash was written after everything that its writers had read. If nobody writes, a worker does, a second later.
//!
//! After the system clock was set back, the store's time goes on from where it was, ahead of it. So that it also does between
//! short processes, how far it is ahead is written with it, and counts until the machine is restarted or its clock is set again.
//!
//! A read uses a consistent view, sequence number and time: a value that is renewed before its deadline is never
//! absent.
//!
//! A replica must not use its own clock. With [`Clock::Written`], the time is the one last written, and only the caller
//! advances it: what reads return and merges drop then depends on the log alone.

use std::cell::Cell;
use std::ptr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::{Mutex, MutexGuard};

use super::get;
use super::reader::{ReadPin, StoreReader};
use crate::engine::memtable::Memtable;
use crate::engine::options::Clock;
use crate::engine::tree::superversion::SuperVersion;
use crate::error::{Error, Result};
use crate::format::attributes::Attributes;
use crate::format::batch::{TIME_KEY, WriteBatch, read_time};
use crate::format::keyspace::StoredKey;
use crate::runtime::Worker;
use crate::table::Unwatched;
use crate::types::SeqNo;

/// The time of a read that began while the store's written time could not be read.
pub(super) const UNKNOWN_MS: u64 = u64::MAX;

/// How long a time that a read has relied on waits for somebody to write, in microseconds.
const WAIT_US: u64 = 1_000_000;

/// Beside the written time: that time, how far it was ahead of the system clock, and when by that clock the machine had started.
const AHEAD_KEY: &[u8] = b"\xff\xff\x01ahead";

/// Starts of a machine that differ by no more than this are the same, in milliseconds.
const START_SLACK_MS: u64 = 1000;

/// A point in the store's history at which a read looks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ReadPoint {
    /// The last sequence number that it sees.
    pub(crate) seqno: SeqNo,
    /// Milliseconds since 1970: values that expire by then are absent.
    pub(crate) now_ms: u64,
}

#[derive(Debug, Default)]
pub(crate) struct StoreClock {
    /// The last time written to the store.
    pub(crate) written_ms: AtomicU64,
    /// The last one in its tables, which no crash can undo.
    in_tables_ms: AtomicU64,
    /// The latest time that a read or merge has relied on.
    seen_ms: AtomicU64,
    /// The latest deadline that a read has found passed: the time written must be at least this.
    pub(crate) relied_ms: AtomicU64,
    /// The same, but without the effect of a clock that was set back, and also on a read-only handle.
    expired_ms: AtomicU64,
    /// The offset of the store's time from the monotonic clock, once the system clock was set back; 0 before.
    behind_ms: AtomicU64,
    /// For values that expired by then no time has to be written: one is on stable storage, or the store is closed.
    pub(crate) settled_ms: AtomicU64,
    /// When the worker is to look, by the monotonic clock; 0 if it sleeps.
    pub(crate) due_us: AtomicU64,
    pub(crate) worker: OnceLock<Arc<dyn Worker>>,
    /// Whether the written time could not be read yet.
    is_unread: AtomicBool,
    /// Held while the written time and the visible sequence number change together.
    changing: Mutex<()>,
}

impl StoreClock {
    /// Loads the written time of a store that was just opened or refreshed. If that fails, reads that need it retry.
    ///
    /// # Errors
    /// Only [`Error::Moved`], after which the whole store is read again.
    pub(crate) fn read(&self, view: &SuperVersion, seqno: SeqNo, is_durable: bool) -> Result<()> {
        let tables = SuperVersion {
            memtable: Memtable::new().0,
            immutables: Vec::new(),
            version: Arc::clone(&view.version),
            frozen_at: None,
        };
        // While it is damaged, merges treat nothing as expired.
        let in_tables = time_of(&tables, SeqNo::MAX).unwrap_or_default();
        self.in_tables_ms.store(in_tables, Ordering::Release);
        match time_of(view, seqno) {
            Err(error @ Error::Moved { .. }) => return Err(error),
            Err(_) => self.is_unread.store(true, Ordering::Release),
            Ok(written) => {
                self.written_ms.store(written, Ordering::Release);
                let settled = if is_durable { written } else { in_tables };
                self.settled_ms.store(settled, Ordering::Release);
                self.is_unread.store(false, Ordering::Release);
            }
        }
        Ok(())
    }

    /// Keeps the written time from changing until the guard is dropped.
    pub(crate) fn hold(&self) -> MutexGuard<'_, ()> {
        self.changing.lock()
    }

    /// Sets the time of the writes that are about to become visible. The clock must be held.
    pub(crate) fn set(&self, time_ms: u64, is_durable: bool) {
        if time_ms < self.written_ms.swap(time_ms, Ordering::AcqRel) {
            // Only a caller who corrects a clock that ran ahead goes back; reads never do.
            self.seen_ms.store(time_ms, Ordering::Release);
            self.relied_ms.store(time_ms, Ordering::Release);
            self.expired_ms.store(time_ms, Ordering::Release);
            self.settled_ms.store(time_ms, Ordering::Release);
            self.behind_ms.store(0, Ordering::Release);
        } else if is_durable {
            self.settled_ms.fetch_max(time_ms, Ordering::AcqRel);
        }
    }

    /// Notes that this memtable has become a table.
    pub(crate) fn flushed(&self, memtable: &Arc<Memtable>) {
        let time_ms = memtable.get(&TIME_KEY, SeqNo::MAX).and_then(|(_, value)| read_time(&value));
        time_ms.into_iter().for_each(|time_ms| self.in_tables_ms.store(time_ms, Ordering::Release));
    }
}

#[cfg(feature = "cli")]
impl crate::Db {
    /// If a batch writes the store's time, returns how far that time was ahead of the system clock.
    pub(crate) fn ahead_ms_written(batch: &WriteBatch) -> Option<u64> {
        batch.time_ms()?;
        let written = batch.ops().filter(|op| op.key() == AHEAD_KEY).last();
        let ahead = written.and_then(|op| op.value().split(|byte| *byte == b' ').nth(1));
        Some(ahead.and_then(read_time).unwrap_or(0))
    }
}

fn time_of(view: &SuperVersion, seqno: SeqNo) -> Result<u64> {
    let found = get::get(view, &TIME_KEY, seqno, &mut Unwatched)?;
    Ok(found.and_then(|found| read_time(found.bytes())).unwrap_or(0))
}

impl StoreReader {
    /// The store's time.
    #[inline]
    pub(crate) fn now_ms(&self) -> u64 {
        let written = self.clock.written_ms.load(Ordering::Acquire);
        match self.options.clock {
            Clock::Written => written,
            Clock::System => {
                let floor_ms = written.max(self.clock.seen_ms.load(Ordering::Acquire));
                let system_ms = self.files.runtime.now_ms();
                match system_ms < floor_ms || self.clock.behind_ms.load(Ordering::Acquire) > 0 {
                    true => self.go_on_from(floor_ms).max(system_ms),
                    false => system_ms,
                }
            }
        }
    }

    /// The time after the system clock was set back: it continues from the last time relied on, until the system clock
    /// has caught up.
    #[cold]
    fn go_on_from(&self, floor_ms: u64) -> u64 {
        let ticks_ms = self.files.runtime.monotonic_us() / 1000;
        let behind_ms = &self.clock.behind_ms;
        if behind_ms.load(Ordering::Acquire) + ticks_ms < floor_ms {
            behind_ms.fetch_max(floor_ms - ticks_ms, Ordering::AcqRel);
            // New deadlines are given by this time from now on, so the next write is preceded by it, and by how far it is ahead:
            // also if it is the written one.
            self.clock.relied_ms.fetch_max(floor_ms.saturating_add(1), Ordering::SeqCst);
        }
        behind_ms.load(Ordering::Acquire) + ticks_ms
    }

    /// Adds the store's time to a batch, and how far it is ahead.
    pub(crate) fn note_time(&self, batch: &mut WriteBatch, now_ms: u64) {
        batch.set_time(now_ms);
        if let ahead_ms @ 1.. = self.ahead_ms()
            && let Some(started_ms) = self.files.runtime.machine_started_ms()
        {
            batch.put(
                StoredKey::from_stored(AHEAD_KEY),
                format!("{now_ms} {ahead_ms} {started_ms}"),
            );
        }
    }

    /// The write that a copy of the store needs so that expired keys stay expired; `None` if the store has it already.
    pub(crate) fn unwritten_time(&self) -> Option<WriteBatch> {
        let written_ms = self.clock.written_ms.load(Ordering::Acquire);
        (self.clock.expired_ms.load(Ordering::Acquire) > written_ms).then(|| {
            let mut batch = WriteBatch::new();
            self.note_time(&mut batch, self.now_ms());
            batch
        })
    }

    /// Keeps the store's time as far ahead as it was when it was written, if the system clock has run evenly since.
    pub(crate) fn stay_ahead(&self) {
        let written_ms = self.clock.written_ms.load(Ordering::Acquire);
        if written_ms == 0 || self.options.clock == Clock::Written {
            return;
        }
        let view = self.superversion.load();
        // If it cannot be read, the time goes on from the written one.
        let found = get::get(&view, AHEAD_KEY, self.seqno_of(&view), &mut Unwatched);
        let Ok(Some(found)) = found else { return };
        let numbers: Vec<_> = found.bytes().split(|byte| *byte == b' ').map(read_time).collect();
        let [Some(time_ms), Some(ahead_ms), Some(started_ms)] = numbers[..] else { return };
        let runtime = &self.files.runtime;
        let is_same_start = |now: u64| now.abs_diff(started_ms) <= START_SLACK_MS;
        if time_ms == written_ms && runtime.machine_started_ms().is_some_and(is_same_start) {
            let now_ms = runtime.now_ms().saturating_add(ahead_ms);
            self.clock.seen_ms.fetch_max(now_ms, Ordering::AcqRel);
            self.now_ms();
        }
    }

    /// How far the store's time is ahead of the system clock.
    pub(crate) fn ahead_ms(&self) -> u64 {
        // This notices whether the system clock was set back.
        let now_ms = self.now_ms();
        match self.clock.behind_ms.load(Ordering::Acquire) {
            0 => 0,
            _ => now_ms.saturating_sub(self.files.runtime.now_ms()),
        }
    }

    /// The store's time for a read that begins now.
    pub(crate) fn read_ms(&self) -> u64 {
        self.ms_if(self.knows_time())
    }

    pub(super) fn ms_if(&self, is_known: bool) -> u64 {
        if is_known { self.now_ms() } else { UNKNOWN_MS }
    }

    #[inline]
    fn knows_time(&self) -> bool {
        !self.clock.is_unread.load(Ordering::Acquire) || self.read_time_again().is_ok()
    }

    /// The time by which a value must have expired to be absent for all current and future reads, even after a crash.
    pub(crate) fn horizon_ms(&self) -> u64 {
        self.snapshots.horizon_ms(|| match self.options.clock {
            // A power loss must not undo the time that a merge has relied on.
            Clock::Written => self.clock.in_tables_ms.load(Ordering::Acquire),
            // Here it may: a merge turns what has expired into tombstones, which hide older versions for good.
            Clock::System => {
                let now_ms = self.now_ms();
                self.clock.seen_ms.fetch_max(now_ms, Ordering::AcqRel);
                now_ms
            }
        })
    }

    /// A consistent view, sequence number and time, for a read that may meet deadlines.
    pub(crate) fn present(&self) -> (Arc<SuperVersion>, ReadPoint, Option<ReadPin<&StoreReader>>) {
        loop {
            let view = self.superversion.load_full();
            if self.is_in_forked_child() {
                // The read will be refused, and a thread that does not exist here may hold the locks below.
                let at = ReadPoint { seqno: self.visible_seqno(), now_ms: 0 };
                return (view, at, None);
            }
            let (is_known, _held) = self.hold_time();
            // The time comes first, so that a value renewed by then is seen.
            let now_ms = self.ms_if(is_known);
            let (seqno, pin) = self.latest(&view);
            // The view is still current: what merges have dropped from it had expired before `now_ms`, and it has every write.
            if Arc::ptr_eq(&view, &self.superversion.load()) {
                return (view, ReadPoint { seqno, now_ms }, pin);
            }
        }
    }

    /// Whether the time is known. With [`Clock::Written`], the guard keeps the time and the visible sequence number in step.
    pub(super) fn hold_time(&self) -> (bool, Option<MutexGuard<'_, ()>>) {
        let is_known = self.knows_time();
        (is_known, (self.options.clock == Clock::Written).then(|| self.clock.hold()))
    }

    /// Whether a value is present for a read that began at this time.
    ///
    /// # Errors
    /// That of reading the store's time, if that fails.
    #[inline]
    pub(super) fn is_there(&self, attributes: Attributes, now_ms: u64) -> Result<bool> {
        let Some(expires_ms) = attributes.expires_ms else { return Ok(true) };
        let now_ms = match now_ms {
            UNKNOWN_MS => self.read_time_again()?,
            known => known,
        };
        let has_expired = expires_ms <= now_ms;
        if has_expired {
            self.rely_on(expires_ms, now_ms);
        }
        Ok(!has_expired)
    }

    #[cold]
    fn read_time_again(&self) -> Result<u64> {
        let _held = self.clock.hold();
        if self.clock.is_unread.load(Ordering::Acquire) {
            let view = self.superversion.load_full();
            let seqno = self.seqno_of(&view);
            self.clock.read(&view, seqno, false)?;
            // If it still cannot be read, this returns the reason.
            time_of(&view, seqno)?;
        }
        Ok(self.now_ms())
    }

    /// Makes sure that a deadline that has passed stays passed.
    fn rely_on(&self, expires_ms: u64, now_ms: u64) {
        let clock = &self.clock;
        let is_settled = expires_ms <= clock.settled_ms.load(Ordering::Acquire);
        if is_settled || self.options.clock == Clock::Written {
            return;
        }
        clock.seen_ms.fetch_max(now_ms, Ordering::AcqRel);
        clock.expired_ms.fetch_max(expires_ms, Ordering::AcqRel);
        // A transaction commits the time with its own writes.
        rely_in_transaction(self, now_ms);
        // A read-only handle has no worker: there it holds for this handle only.
        let Some(worker) = clock.worker.get() else { return };
        // In this order, and in the worker the other way round, so that it misses no deadline.
        clock.relied_ms.fetch_max(expires_ms, Ordering::SeqCst);
        if clock.due_us.load(Ordering::SeqCst) == 0 {
            clock.due_us.store(self.files.runtime.monotonic_us() + WAIT_US, Ordering::SeqCst);
            worker.wake();
        }
    }
}

thread_local! {
    /// The store whose transaction this thread is running; null if there is none.
    static RUNNING_IN: Cell<*const StoreReader> = const { Cell::new(ptr::null()) };
    /// The latest time at which that transaction found something expired; 0 if it did not.
    static RELIED_ON_MS: Cell<u64> = const { Cell::new(0) };
}

/// Records that something had expired by `now_ms`, if this thread is running a transaction of this store.
fn rely_in_transaction(reader: &StoreReader, now_ms: u64) {
    if ptr::eq(RUNNING_IN.get(), reader) {
        RELIED_ON_MS.set(RELIED_ON_MS.get().max(now_ms));
    }
}

/// Whether this thread is running a transaction: a direct write from within would deadlock.
#[inline]
pub(super) fn is_in_transaction() -> bool {
    !RUNNING_IN.get().is_null()
}

/// Marks this thread as running a transaction, until dropped.
pub(crate) struct WithinTransaction;

impl WithinTransaction {
    /// The latest time at which this thread's last transaction found something expired; 0 if it did not.
    pub(crate) fn relied_on_ms() -> u64 {
        RELIED_ON_MS.get()
    }

    pub(crate) fn begin(reader: &StoreReader) -> WithinTransaction {
        RUNNING_IN.set(reader);
        RELIED_ON_MS.set(0);
        WithinTransaction
    }
}

impl Drop for WithinTransaction {
    fn drop(&mut self) {
        RUNNING_IN.set(ptr::null());
    }
}
