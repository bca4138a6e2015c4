//! The store's clock, which decides whether a value has expired.
//!
//! Once a read has found a value expired, the value stays expired, even if the system clock is set
//! back. The read itself records the current time only in memory. That time is written before the
//! next commit group, as an ordinary pair in the system keyspace. So if a write survives a crash,
//! every expiry that its writer observed survives too. If no write arrives, a worker writes the
//! time a second later.
//!
//! After the system clock is set back, the store's time continues from its last value and runs
//! ahead of the system clock. To preserve this across short-lived processes, the offset is written
//! together with the time. The offset stays valid until the machine is restarted or its clock is
//! set again.
//!
//! A read uses a consistent superversion, sequence number and time, so a value that is renewed
//! before its expiry time is never absent.
//!
//! A commit group runs its transactions at one time, and they may renew any value that is alive then.
//! Until the group is visible, an expiry after that time is therefore not *settled*. No job relies on
//! such an expiry, and a server repeats a read that has met one.
//!
//! A replica must not use its own clock. With [`Clock::Written`], the store's time is the last
//! written time, and only the caller advances it. The results of reads and compactions then depend
//! only on the replicated writes.

use std::cell::Cell;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::{Mutex, MutexGuard};

use super::get;
use super::horizon::ReaderHorizon;
use super::reader::{ReadPin, StoreReader};
use super::transaction_scope::record_transaction_expiry;
use crate::engine::memtable::Memtable;
use crate::engine::options::Clock;
use crate::engine::tree::superversion::SuperVersion;
use crate::error::{Error, Result};
use crate::format::attributes::Attributes;
use crate::format::batch::{TIME_KEY, WriteBatch, read_time};
use crate::format::keyspace::StoredKey;
use crate::runtime::Worker;
use crate::table::NoObserver;
use crate::types::SeqNo;

/// A placeholder for a read's time, used if the time stored in the database could not be loaded
/// when the read began.
pub(crate) const UNKNOWN_MS: u64 = u64::MAX;

/// After a read finds an expired value, the next write also persists the store's time. If no write
/// arrives within this many microseconds, the clock worker persists it.
const PERSIST_DELAY_US: u64 = 1_000_000;

/// The key that records how far the store's clock is ahead of the system clock. Its value holds
/// three numbers: the store's time, its offset from the system clock, and the machine's boot time
/// according to the system clock.
const AHEAD_KEY: &[u8] = b"\xff\xff\x01ahead";

/// Boot times that differ by at most this many milliseconds are treated as the same boot.
const BOOT_TIME_SLACK_MS: u64 = 1000;

thread_local! {
    /// The latest expiry time of a value that this thread has found expired, since the last reset.
    pub(crate) static FOUND_EXPIRY_MS: Cell<u64> = const { Cell::new(0) };
}

/// The sequence number and time at which a read sees the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ReadPoint {
    /// The last sequence number that the read sees.
    pub(crate) seqno: SeqNo,
    /// Milliseconds since 1970: values that expire by then are absent.
    pub(crate) now_ms: u64,
}

/// Says who has put a time into a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TimeSource {
    /// The store saves its own clock, which may have advanced before the batch is committed.
    Store,
    /// A caller sets the store's clock, possibly back.
    Caller,
}

#[derive(Debug, Default)]
pub(crate) struct StoreClock {
    /// The last time written to the store.
    pub(crate) written_ms: AtomicU64,
    /// The last value of the store's clock that has been flushed to an SSTable, where no crash can
    /// undo it.
    in_tables_ms: AtomicU64,
    /// The latest time at which a read or compaction has treated values as expired. The store's
    /// clock does not fall below it.
    seen_ms: AtomicU64,
    /// The latest expiry time of any value that a read has found expired. A time at least this late
    /// must be written to the store, so that the value stays expired after a crash.
    pub(crate) relied_ms: AtomicU64,
    /// The latest expiry time of any value that a read has found expired. Unlike `relied_ms`, it is
    /// also maintained on a read-only handle, and is not raised when the system clock is set back.
    expired_ms: AtomicU64,
    /// No transaction of the running commit group has an earlier time. It is 0 between such groups.
    group_ms: AtomicU64,
    /// The offset of the store's time from the monotonic clock, once the system clock was set back; 0 before.
    monotonic_offset_ms: AtomicU64,
    /// The latest time that is durably recorded in the store. A read that finds a value which
    /// expired by this time need not trigger a write. Closing the store also raises this field, to
    /// prevent further writes of the time.
    pub(crate) durable_ms: AtomicU64,
    /// When the worker must next run, by the monotonic clock; 0 if it is idle.
    pub(crate) due_us: AtomicU64,
    pub(crate) worker: OnceLock<Arc<dyn Worker>>,
    /// Whether loading the store's written time has failed and must be retried.
    is_unread: AtomicBool,
    /// Held while the written time and the visible sequence number change together.
    changing: Mutex<()>,
}

/// Keeps later expiries from being settled, until it is dropped.
pub(crate) struct GroupTime<'a>(&'a StoreClock);

impl Drop for GroupTime<'_> {
    fn drop(&mut self) {
        self.0.group_ms.store(0, Ordering::SeqCst);
    }
}

impl StoreClock {
    /// Returns the latest time up to `now_ms` whose expiries no transaction can undo. The caller must
    /// have read `now_ms` before this call.
    pub(crate) fn settled_ms(&self, now_ms: u64) -> u64 {
        match self.group_ms.load(Ordering::SeqCst) {
            0 => now_ms,
            _ if now_ms == UNKNOWN_MS => now_ms,
            group_ms => now_ms.min(group_ms),
        }
    }

    /// Loads the written time of a store that was just opened or refreshed. If that fails, reads
    /// that need the time try again.
    ///
    /// # Errors
    /// Only [`Error::Moved`], after which the whole store is read again.
    pub(crate) fn load(
        &self,
        superversion: &SuperVersion,
        seqno: SeqNo,
        is_durable: bool,
    ) -> Result<()> {
        let tables = SuperVersion {
            memtable: Memtable::new().0,
            immutables: Vec::new(),
            version: Arc::clone(&superversion.version),
            frozen_at: None,
        };
        // If the stored time is unreadable, compactions treat nothing as expired.
        let in_tables = read_written_time(&tables, SeqNo::MAX).unwrap_or_default();
        self.in_tables_ms.store(in_tables, Ordering::Release);

        match read_written_time(superversion, seqno) {
            Err(error @ Error::Moved { .. }) => return Err(error),
            Err(_) => self.is_unread.store(true, Ordering::Release),
            Ok(written) => {
                self.written_ms.store(written, Ordering::Release);
                let durable_ms = if is_durable { written } else { in_tables };
                self.durable_ms.store(durable_ms, Ordering::Release);
                self.is_unread.store(false, Ordering::Release);
            }
        }
        Ok(())
    }

    /// Keeps the written time from changing until the guard is dropped.
    pub(crate) fn lock(&self) -> MutexGuard<'_, ()> {
        self.changing.lock()
    }

    /// Sets the written time for the writes that are about to become visible. The caller must hold
    /// the guard from `lock`.
    pub(crate) fn set(&self, time_ms: u64, source: TimeSource, is_durable: bool) {
        let was_written_ahead = time_ms < self.written_ms.swap(time_ms, Ordering::AcqRel);
        // A job or a read may have used a later time without writing it.
        let was_seen_ahead = source == TimeSource::Caller && time_ms < self.latest_used_ms();

        // The time goes back only if a caller corrects a clock that ran ahead. Reads never move it
        // back.
        if was_written_ahead || was_seen_ahead {
            self.go_back_to(time_ms);
        }
        if is_durable {
            self.durable_ms.fetch_max(time_ms, Ordering::AcqRel);
        }
    }

    fn go_back_to(&self, time_ms: u64) {
        self.seen_ms.store(time_ms, Ordering::Release);
        self.relied_ms.fetch_min(time_ms, Ordering::AcqRel);
        self.expired_ms.fetch_min(time_ms, Ordering::AcqRel);
        self.durable_ms.fetch_min(time_ms, Ordering::AcqRel);
        self.monotonic_offset_ms.store(0, Ordering::Release);
    }

    /// Returns the latest time that this handle has used to decide whether a value has expired.
    fn latest_used_ms(&self) -> u64 {
        self.seen_ms.load(Ordering::Acquire).max(self.relied_ms.load(Ordering::Acquire))
    }

    /// Records that this memtable has been flushed to an SSTable.
    pub(crate) fn flushed(&self, memtable: &Arc<Memtable>) {
        if let Some((_, value)) = memtable.get(&TIME_KEY, SeqNo::MAX)
            && let Some(time_ms) = read_time(&value)
        {
            self.in_tables_ms.store(time_ms, Ordering::Release);
        }
    }
}

/// If a batch writes the store's time, returns how many milliseconds that time was ahead of the
/// system clock.
#[cfg(feature = "cli")]
pub(crate) fn ahead_ms_written(batch: &WriteBatch) -> Option<u64> {
    batch.time_ms()?;
    let written = batch.ops().filter(|op| op.key() == AHEAD_KEY).last();
    let ahead = written.and_then(|op| op.value().split(|byte| *byte == b' ').nth(1));
    Some(ahead.and_then(read_time).unwrap_or(0))
}

fn read_written_time(superversion: &SuperVersion, seqno: SeqNo) -> Result<u64> {
    let found = get::get(superversion, &TIME_KEY, seqno, &mut NoObserver)?;
    Ok(found.and_then(|found| read_time(found.bytes())).unwrap_or(0))
}

impl StoreReader {
    /// The store's time.
    #[inline]
    pub(crate) fn now_ms(&self) -> u64 {
        let written = self.clock.written_ms.load(Ordering::Acquire);
        if self.options.clock == Clock::Written {
            return written;
        }

        let floor_ms = written.max(self.clock.seen_ms.load(Ordering::Acquire));
        let system_ms = self.files.runtime.now_ms();
        let was_set_back =
            system_ms < floor_ms || self.clock.monotonic_offset_ms.load(Ordering::Acquire) > 0;
        if was_set_back { self.continue_from(floor_ms).max(system_ms) } else { system_ms }
    }

    /// Announces a commit group with transactions, which must read their time after this call.
    pub(crate) fn begin_group(&self) -> GroupTime<'_> {
        if self.options.clock == Clock::System {
            self.clock.group_ms.store(self.now_ms(), Ordering::SeqCst);
        }
        GroupTime(&self.clock)
    }

    /// Returns the store's time after the system clock was set back. The store's time starts at
    /// `floor_ms`, the latest time already used, and advances with the monotonic clock until the
    /// system clock has caught up.
    #[cold]
    fn continue_from(&self, floor_ms: u64) -> u64 {
        let ticks_ms = self.files.runtime.monotonic_us() / 1000;
        let offset_ms = &self.clock.monotonic_offset_ms;
        if offset_ms.load(Ordering::Acquire) + ticks_ms < floor_ms {
            offset_ms.fetch_max(floor_ms - ticks_ms, Ordering::AcqRel);
            // New expiry times are based on this time from now on. Force the next write to persist
            // the time and its offset, even if `floor_ms` is already the written time.
            self.clock.relied_ms.fetch_max(floor_ms.saturating_add(1), Ordering::SeqCst);
        }
        offset_ms.load(Ordering::Acquire) + ticks_ms
    }

    /// Adds the store's time to a batch, and its offset from the system clock if it is ahead.
    pub(crate) fn add_time_to_batch(&self, batch: &mut WriteBatch, now_ms: u64) {
        batch.set_time(now_ms);
        let ahead_ms = self.ahead_ms();
        if ahead_ms > 0
            && let Some(started_ms) = self.files.runtime.machine_started_ms()
        {
            batch.put(
                StoredKey::from_stored(AHEAD_KEY),
                format!("{now_ms} {ahead_ms} {started_ms}"),
            );
        }
    }

    /// Returns a batch that advances the clock in a copy of the store, so that expired keys stay
    /// expired there. Returns `None` if the time already written to the store is late enough.
    pub(crate) fn unwritten_time(&self) -> Option<WriteBatch> {
        let written_ms = self.clock.written_ms.load(Ordering::Acquire);
        if self.clock.expired_ms.load(Ordering::Acquire) <= written_ms {
            return None;
        }
        let mut batch = WriteBatch::new();
        self.add_time_to_batch(&mut batch, self.now_ms());
        Some(batch)
    }

    /// Restores the written offset between the store's time and the system clock, unless the
    /// machine was restarted or its clock was set since.
    pub(crate) fn restore_clock_offset(&self) {
        let written_ms = self.clock.written_ms.load(Ordering::Acquire);
        if written_ms == 0 || self.options.clock == Clock::Written {
            return;
        }

        let superversion = self.superversion.load();
        // If the offset cannot be read, the time continues from the written time.
        let found =
            get::get(&superversion, AHEAD_KEY, self.seqno_of(&superversion), &mut NoObserver);
        let Ok(Some(found)) = found else { return };
        let numbers: Vec<_> = found.bytes().split(|byte| *byte == b' ').map(read_time).collect();
        let [Some(time_ms), Some(ahead_ms), Some(started_ms)] = numbers[..] else { return };

        let runtime = &self.files.runtime;
        let is_same_boot = |now: u64| now.abs_diff(started_ms) <= BOOT_TIME_SLACK_MS;
        if time_ms == written_ms && runtime.machine_started_ms().is_some_and(is_same_boot) {
            let now_ms = runtime.now_ms().saturating_add(ahead_ms);
            self.clock.seen_ms.fetch_max(now_ms, Ordering::AcqRel);
            // This call sets the offset from the monotonic clock.
            self.now_ms();
        }
    }

    /// Loads the written time into a read-only handle, and follows the writer if it has corrected a
    /// clock that ran ahead. The caller must hold the guard from [`StoreClock::lock`].
    pub(crate) fn refresh_time(&self, superversion: &SuperVersion, seqno: SeqNo) -> Result<()> {
        let previous_ms = self.clock.written_ms.load(Ordering::Acquire);
        self.clock.load(superversion, seqno, /* is_durable */ false)?;
        let written_ms = self.clock.written_ms.load(Ordering::Acquire);
        if written_ms == previous_ms || self.ahead_ms() == 0 {
            return Ok(());
        }

        // The files do not say who has set a time. This handle may have missed the wrong time, so any
        // new time that is not ahead of the system clock counts as a correction too.
        if written_ms < previous_ms || written_ms <= self.files.runtime.now_ms() {
            self.clock.go_back_to(written_ms);
        }
        Ok(())
    }

    /// How far the store's time is ahead of the system clock.
    pub(crate) fn ahead_ms(&self) -> u64 {
        // Call `now_ms` before loading the offset: it sets the offset if the system clock was set
        // back.
        let now_ms = self.now_ms();
        match self.clock.monotonic_offset_ms.load(Ordering::Acquire) {
            0 => 0,
            _ => now_ms.saturating_sub(self.files.runtime.now_ms()),
        }
    }

    /// The store's time for a read that begins now.
    pub(crate) fn read_ms(&self) -> u64 {
        self.now_ms_if_known(self.is_time_known())
    }

    pub(super) fn now_ms_if_known(&self, is_known: bool) -> u64 {
        if is_known { self.now_ms() } else { UNKNOWN_MS }
    }

    #[inline]
    fn is_time_known(&self) -> bool {
        !self.clock.is_unread.load(Ordering::Acquire) || self.reload_time().is_ok()
    }

    /// Returns the readers and the time that decide which versions a job may drop.
    pub(crate) fn horizon(&self) -> ReaderHorizon {
        self.snapshots.horizon(&self.undo_seqnos(), || match self.options.clock {
            // Use only a time that is already in an SSTable, so that a power loss cannot undo it
            // after a compaction has dropped values.
            Clock::Written => self.clock.in_tables_ms.load(Ordering::Acquire),
            // The system time need not be durable: a compaction turns expired values into
            // tombstones, which hide older versions permanently.
            Clock::System => {
                let now_ms = self.now_ms();
                self.clock.seen_ms.fetch_max(now_ms, Ordering::AcqRel);
                self.clock.settled_ms(now_ms)
            }
        })
    }

    /// Returns a consistent superversion, sequence number and time, for a read that may find values
    /// with a TTL.
    pub(crate) fn current_read_point(
        &self,
    ) -> (Arc<SuperVersion>, ReadPoint, Option<ReadPin<&StoreReader>>) {
        loop {
            let superversion = self.superversion.load_full();
            if self.is_in_forked_child() {
                // The read will be rejected. Avoid the locks below: a thread that did not survive
                // the fork may hold them.
                let at = ReadPoint { seqno: self.visible_seqno(), now_ms: 0 };
                return (superversion, at, None);
            }

            let (is_known, _held) = self.lock_time();
            // Read the time before the sequence number, so that the read sees every TTL renewal
            // made by that time.
            let now_ms = self.now_ms_if_known(is_known);
            let (seqno, pin) = self.pin_latest(&superversion);
            // If the superversion is still current, it is safe to read. It contains every write,
            // and compactions have dropped only values that expired before `now_ms`.
            if Arc::ptr_eq(&superversion, &self.superversion.load()) {
                return (superversion, ReadPoint { seqno, now_ms }, pin);
            }
        }
    }

    /// Returns whether the store's time is known. With [`Clock::Written`], also returns a guard
    /// that keeps the time consistent with the visible sequence number.
    pub(super) fn lock_time(&self) -> (bool, Option<MutexGuard<'_, ()>>) {
        let is_known = self.is_time_known();
        let guard = match self.options.clock {
            Clock::Written => Some(self.clock.lock()),
            Clock::System => None,
        };
        (is_known, guard)
    }

    /// Whether a value with these attributes is still unexpired for a read that began at `now_ms`.
    ///
    /// # Errors
    /// Fails if the store's time is needed and cannot be read.
    #[inline]
    pub(super) fn is_unexpired(&self, attributes: Attributes, now_ms: u64) -> Result<bool> {
        let Some(expires_ms) = attributes.expires_ms else { return Ok(true) };
        let now_ms = match now_ms {
            UNKNOWN_MS => self.reload_time()?,
            known => known,
        };
        let has_expired = expires_ms <= now_ms;
        if has_expired {
            self.record_expiry(expires_ms, now_ms);
        }
        Ok(!has_expired)
    }

    #[cold]
    fn reload_time(&self) -> Result<u64> {
        let _clock_guard = self.clock.lock();
        if self.clock.is_unread.load(Ordering::Acquire) {
            let superversion = self.superversion.load_full();
            let seqno = self.seqno_of(&superversion);
            self.clock.load(&superversion, seqno, /* is_durable */ false)?;
            // If the time still cannot be read, this returns the error.
            read_written_time(&superversion, seqno)?;
        }
        Ok(self.now_ms())
    }

    /// Records that a read found `expires_ms` in the past, so that the value stays expired.
    fn record_expiry(&self, expires_ms: u64, now_ms: u64) {
        let clock = &self.clock;
        if self.options.clock == Clock::Written {
            if expires_ms > clock.written_ms.load(Ordering::Acquire) {
                record_transaction_expiry(self, now_ms);
            }
            return;
        }
        if expires_ms <= clock.durable_ms.load(Ordering::Acquire) {
            return;
        }

        FOUND_EXPIRY_MS.set(FOUND_EXPIRY_MS.get().max(expires_ms));
        clock.seen_ms.fetch_max(now_ms, Ordering::AcqRel);
        clock.expired_ms.fetch_max(expires_ms, Ordering::AcqRel);
        // If this read is in a transaction, have the transaction commit the time with its own
        // writes.
        record_transaction_expiry(self, now_ms);

        // A read-only handle has no worker, so the expiry holds only for this handle.
        let Some(worker) = clock.worker.get() else { return };
        // Store `relied_ms` before loading `due_us`. The worker accesses them in the opposite
        // order, so it misses no expiry.
        clock.relied_ms.fetch_max(expires_ms, Ordering::SeqCst);
        if clock.due_us.load(Ordering::SeqCst) == 0 {
            let due_us = self.files.runtime.monotonic_us() + PERSIST_DELAY_US;
            clock.due_us.store(due_us, Ordering::SeqCst);
            worker.wake();
        }
    }
}
