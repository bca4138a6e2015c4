//! The loop's life: it serves clients until the server is told to stop, and opens the store again if that has to be.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use mio::Events;

use super::super::reopening::open_again;
use super::*;

/// How long the server goes on sending replies when it stops.
const FAREWELL_MS: u64 = 5000;

/// How much of that time scripts may take.
const SCRIPTS_MS: u64 = 1000;

/// The longest wait for clients while the store has to be opened again.
const IMPATIENT_MS: u64 = 50;

impl EventLoop {
    /// Serves until the server is told to stop, and then answers what it has accepted. Returns the server's state, unless that
    /// was lost with the store, and why the loop had to stop.
    pub(crate) fn run(mut self) -> (Option<Arc<ServerState>>, Result<()>) {
        let mut events = Events::with_capacity(1024);
        self.state.service_manager.ready();
        let ended = loop {
            let options = match self.serve_clients(&mut events) {
                Ok(Some(options)) => options,
                Ok(None) => break self.take_leave(&mut events),
                Err(error) => break Err(error),
            };
            let place = self.state_place.clone();
            let Some(mut place) = place.close(self.reopening.patience_ms()) else {
                self.reopening.postpone("a long command is running", &self.state);
                continue;
            };
            match open_again(self.state, &options) {
                Ok(state) => self.state = state,
                Err(error) => {
                    drop(place);
                    self.helpers.end();
                    return (None, Err(error));
                }
            }
            *place = Arc::downgrade(&self.state);
            self.reopening.done();
        };
        if self.state.is_compacting.load(Ordering::Acquire) {
            // A helper waits for it.
            self.state.db.stop_compactions();
        }
        self.state.scripts.close();
        self.helpers.end();
        (Some(self.state), ended)
    }

    /// Returns how to open the store again when that is due, and nothing when the server stops.
    fn serve_clients(&mut self, events: &mut Events) -> Result<Option<Options>> {
        while !self.state.is_ending.load(Ordering::Acquire) && self.failure.is_none() {
            if !self.is_committing
                && let Some(options) = self.reopening.due(&self.state)
            {
                return Ok(Some(options));
            }
            self.pass(events, if self.reopening.is_needed() { IMPATIENT_MS } else { TICK_MS })?;
        }
        Ok(None)
    }

    /// Accepts nobody any more, and sends the remaining replies.
    fn take_leave(&mut self, events: &mut Events) -> Result<()> {
        self.state.service_manager.stopping();
        self.state.node.get().into_iter().for_each(Replica::hand_over);
        (self.listener, self.local_listener) = (None, None);
        let began_ms = self.state.ticks_ms();
        (0..self.connections.len()).for_each(|connection| self.list(connection));
        let is_busy = |this: &EventLoop| {
            let has_output = this.connections.iter().flatten().any(Connection::has_output);
            let is_told = this.is_committing || this.is_confirming;
            has_output
                || this.away > 0
                || is_told
                || !this.next.is_empty()
                || !this.crowded.is_empty()
        };
        while is_busy(self) && self.state.ticks_ms() < began_ms + FAREWELL_MS {
            self.pass(events, 50)?;
            self.is_closing = true;
            if self.state.ticks_ms() > began_ms + SCRIPTS_MS {
                self.state.scripts.close();
            }
        }
        self.state.gives_up.store(true, Ordering::Release);
        self.state.log.tick();
        self.failure.take().map_or(Ok(()), Err)
    }

    /// Whether the store refuses all writes until it is opened again.
    pub(super) fn is_poisoned(&self) -> bool {
        matches!(self.state.db.sync(), Err(Error::Poisoned(_)))
    }

    /// Sees to it that the store is opened again, or that the server ends if that is not possible.
    pub(super) fn give_up_store(&mut self, why: Error) {
        match self.reopening.options {
            Some(_) => self.reopening.request(&why, &self.state),
            None => self.failure = Some(why),
        }
    }
}
