//! Persists the time at which a read found a value expired, so that the value stays expired. The
//! time is written before the next commit group, or after one second. See `read::clock` for the
//! reasons.

use std::sync::atomic::Ordering;

use crate::engine::read::clock::TimeSource;
use crate::engine::tree::files::WriteFailure;
use crate::engine::write::request::{Durability, LocalWork, Request};
use crate::engine::write::writer::StoreWriter;
use crate::error::Result;
use crate::format::batch::WriteBatch;
use crate::runtime::Step;
use crate::vfs;

impl StoreWriter {
    /// Writes the store's time if a read has found an expired value since the time was last
    /// written. The leader of a commit group calls this before it commits the group.
    pub(crate) fn write_due_time(&self) {
        if let Err(error) = self.write_time() {
            // The group is committed next, and reports this error.
            self.background_error.lock().get_or_insert(error);
        }
    }

    fn write_time(&self) -> Result<()> {
        if let Some(mut time) = self.due_time() {
            self.commit_group(&mut [&mut time], LocalWork::NONE, TimeSource::Store)?;
        }
        Ok(())
    }

    /// Returns the request that writes the store's time, if that is due.
    pub(crate) fn due_time(&self) -> Option<Request> {
        let written_ms = self.reader.clock.written_ms.load(Ordering::Acquire);
        if self.reader.clock.relied_ms.load(Ordering::SeqCst) <= written_ms {
            return None;
        }

        let mut batch = WriteBatch::new();
        self.reader.add_time_to_batch(&mut batch, self.reader.now_ms());
        Some(Request { batch, durability: Durability::Buffered, evaluate: None })
    }

    /// One step of the clock worker: persists the store's time, if that is due.
    pub(crate) fn clock_step(&self) -> Step {
        self.poison_on_panic(|| self.time_step())
    }

    fn time_step(&self) -> Step {
        let due_us = self.reader.clock.due_us.load(Ordering::SeqCst);
        if due_us == 0 {
            return Step::Idle;
        }
        let wait_us = due_us.saturating_sub(self.reader.files.runtime.monotonic_us());
        if wait_us > 0 {
            return Step::After(wait_us);
        }

        self.reader.clock.due_us.store(0, Ordering::SeqCst);
        if self.reader.check_may_wait().is_err() {
            return Step::Idle;
        }

        // Do not report a full disk. Until the time is written, expired values are guaranteed to
        // stay expired only for this handle. The next write tries again, when there may be room.
        if let Err(error) = self.persist_time()
            && !self.poison.is_set()
            && !vfs::is_refusal(&error)
        {
            self.background_failed(WriteFailure::Refused(error));
        }
        Step::Idle
    }

    /// Persists the latest time at which a read found an expired value. Does nothing if that time
    /// is already durable.
    fn persist_time(&self) -> Result<()> {
        let durable_ms = self.reader.clock.durable_ms.load(Ordering::Acquire);
        let is_durable = self.reader.clock.relied_ms.load(Ordering::SeqCst) <= durable_ms;
        // If a background error is waiting to be reported, do nothing. The next write reports the
        // error, and also writes the time.
        if is_durable || self.has_background_error() {
            return Ok(());
        }

        self.write_time()?;
        let written_ms = self.reader.clock.written_ms.load(Ordering::Acquire);
        self.sync()?;
        self.reader.clock.durable_ms.fetch_max(written_ms, Ordering::AcqRel);
        Ok(())
    }

    /// Stops the clock worker when the store is closed. Writes the time one last time if that is
    /// still due.
    pub(crate) fn stop_clock(&self) {
        if let Some(worker) = self.reader.clock.worker.get() {
            worker.stop();
        }
        // Ignore errors, so that a full disk does not make closing fail here.
        let _ = self.persist_time();
        self.reader.clock.durable_ms.store(u64::MAX, Ordering::Release);
    }
}
