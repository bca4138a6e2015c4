//! The event loop's lifecycle: it serves clients until the server is stopped, and reopens the store
//! when necessary.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use mio::Events;

use super::super::reopening::reopen;
use super::*;

/// How long the server goes on sending replies when it stops.
const SHUTDOWN_GRACE_MS: u64 = 5000;

/// The part of the shutdown grace period in which scripts may still run.
const SCRIPTS_MS: u64 = 1000;

/// The poll timeout while the store needs to be reopened.
const REOPEN_POLL_MS: u64 = 50;

impl EventLoop {
    /// Serves until the server is stopped, then answers the requests already accepted. Returns the
    /// server's state (`None` if it was lost in a failed reopen) and the error that stopped the
    /// loop, if any.
    pub(crate) fn run(mut self) -> (Option<Arc<ServerState>>, Result<()>) {
        let mut events = Events::with_capacity(1024);
        self.state.service_manager.ready();
        let ended = loop {
            let options = match self.serve_clients(&mut events) {
                Ok(Some(options)) => options,
                Ok(None) => break self.drain(&mut events),
                Err(error) => break Err(error),
            };
            let slot = self.state_slot.clone();
            let Some(mut slot) = slot.lock_exclusive(self.reopening.lock_timeout_ms()) else {
                self.reopening.postpone("a long command is running", &self.state);
                continue;
            };
            match reopen(self.state, &options) {
                Ok(state) => self.state = state,
                Err(error) => {
                    drop(slot);
                    self.workers.shutdown();
                    return (None, Err(error));
                }
            }
            *slot = Arc::downgrade(&self.state);
            self.reopening.done();
        };
        if self.state.is_compacting.load(Ordering::Acquire) {
            // A worker thread is blocked on the compaction, so stop the compaction before waiting
            // for the workers.
            self.state.db.stop_compactions();
        }
        self.state.scripts.close();
        self.workers.shutdown();
        (Some(self.state), ended)
    }

    /// Serves clients. Returns the store's options when it is time to reopen the store, or `None`
    /// when the server stops.
    fn serve_clients(&mut self, events: &mut Events) -> Result<Option<Options>> {
        while !self.state.is_stopping.load(Ordering::Acquire) && self.failure.is_none() {
            if !self.is_committing
                && let Some(options) = self.reopening.due(&self.state)
            {
                return Ok(Some(options));
            }
            self.run_once(
                events,
                if self.reopening.is_needed() { REOPEN_POLL_MS } else { TICK_MS },
            )?;
        }
        Ok(None)
    }

    /// Stops accepting connections, and sends the remaining replies.
    fn drain(&mut self, events: &mut Events) -> Result<()> {
        self.state.service_manager.stopping();
        self.state.node.get().into_iter().for_each(Replica::hand_over);
        (self.listener, self.local_listener) = (None, None);
        let began_ms = self.state.ticks_ms();
        (0..self.connections.len()).for_each(|connection| self.schedule(connection));
        let is_busy = |this: &EventLoop| {
            let has_output = this.connections.iter().flatten().any(Connection::has_output);
            let awaits_commit = this.is_committing || this.is_confirming;
            has_output
                || this.clients_on_workers > 0
                || awaits_commit
                || !this.scheduled.is_empty()
                || !this.memory_waiters.is_empty()
        };
        while is_busy(self) && self.state.ticks_ms() < began_ms + SHUTDOWN_GRACE_MS {
            self.run_once(events, 50)?;
            self.is_closing = true;
            if self.state.ticks_ms() > began_ms + SCRIPTS_MS {
                self.state.scripts.close();
            }
        }
        self.state.is_drained.store(true, Ordering::Release);
        self.state.log.tick();
        self.failure.take().map_or(Ok(()), Err)
    }

    /// Whether the store refuses all writes until it is opened again.
    pub(super) fn is_poisoned(&self) -> bool {
        matches!(self.state.db.sync(), Err(Error::Poisoned(_)))
    }

    /// Schedules a reopen of the store, or stops the server if the store cannot be reopened.
    pub(super) fn reopen_or_stop(&mut self, why: Error) {
        match self.reopening.options {
            Some(_) => self.reopening.request(&why, &self.state),
            None => self.failure = Some(why),
        }
    }
}
