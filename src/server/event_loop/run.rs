//! The event loop's lifecycle: it serves clients until the server is stopped, and reopens the store
//! when necessary.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use mio::Events;

use super::*;
use crate::server::admin::handover::HANDOVER_PAUSE_MS;
use crate::server::network::listener_state::ListenerState;
use crate::server::request_error::STOPPING;
use crate::server::store::reopening::reopen;
use crate::sys::sockets::shut_input;

/// How long the server goes on sending replies when it stops.
const SHUTDOWN_GRACE_MS: u64 = 5000;

/// How long HTTP requests that have begun may continue when the server stops. After this time, a
/// write whose body is still arriving is refused.
const HTTP_REQUESTS_MS: u64 = 2000;

/// How long a stopping leader waits for the other servers to take back their forwarded clients.
const HAND_BACK_MS: u64 = 1000;

/// The poll timeout while the server stops.
const STOP_POLL_MS: u64 = 10;

/// How long scripts may still run when the server stops.
const SCRIPTS_MS: u64 = 1000;

/// The poll timeout while the store needs to be reopened.
const REOPEN_POLL_MS: u64 = 50;

impl EventLoop {
    /// Serves until the server is stopped, then answers the requests already accepted. Returns the
    /// server's state (`None` if it was lost in a failed reopen) and the error that stopped the
    /// loop, if any.
    pub(in crate::server) fn run(
        mut self,
        listeners: Option<&ListenerState>,
    ) -> (Option<Arc<ServerState>>, Result<()>) {
        let mut events = Events::with_capacity(1024);
        self.state.service_manager.ready();
        let ended = loop {
            let options = match self.serve_clients(&mut events) {
                Ok(Some(options)) => options,
                Ok(None) => break self.drain(&mut events, listeners),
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
            let wait_ms = if self.reopening.is_needed() { REOPEN_POLL_MS } else { TICK_MS };
            self.run_once(events, wait_ms)?;
        }
        Ok(None)
    }

    /// Stops accepting connections, and sends the remaining replies.
    fn drain(&mut self, events: &mut Events, listeners: Option<&ListenerState>) -> Result<()> {
        self.state.service_manager.stopping();
        self.listener = None;
        self.local_listener = None;
        let stopped_ms = self.state.ticks_ms();

        // An HTTP request can consist of several commands, so the loop must still read requests.
        if let Some(listeners) = listeners {
            listeners.is_stopping.send_replace(true);
            self.serve_while(events, stopped_ms, HTTP_REQUESTS_MS, |_| listeners.has_requests())?;
            listeners.writes.close();
            // In a cluster, a write may wait for a leader before it is answered.
            let leaderless = self.state.node.get().map(Replica::leaderless_max).unwrap_or_default();
            let limit_ms = SHUTDOWN_GRACE_MS + leaderless.as_millis() as u64;
            self.serve_while(events, stopped_ms, limit_ms, |_| listeners.has_writes())?;
        }

        if self.state.node.get().is_some() {
            self.hand_over(events, stopped_ms)?;
        }

        let began_ms = self.state.ticks_ms();
        for index in 0..self.connections.len() {
            self.schedule(index);
        }
        self.run_once(events, 0)?;
        self.is_closing = true;
        self.shut_local_inputs();
        while self.has_pending_work() && self.state.ticks_ms() < began_ms + SHUTDOWN_GRACE_MS {
            self.run_once(events, STOP_POLL_MS)?;
            if self.state.ticks_ms() > stopped_ms + SCRIPTS_MS {
                self.state.scripts.close();
            }
        }

        self.reject_leaderless_local_clients();

        self.state.is_drained.store(true, Ordering::Release);
        self.state.log.tick();
        match self.failure.take() {
            Some(error) => Err(error),
            None => Ok(()),
        }
    }

    /// Shuts the input of every client on the Unix socket. From then on, a request is either in this
    /// process and gets its reply, or its send fails. `beach` therefore knows whether it may repeat a write.
    fn shut_local_inputs(&mut self) {
        for index in 0..self.connections.len() {
            if let Some(connection) = &mut self.connections[index]
                && connection.is_local()
            {
                connection.shut_input();
                self.schedule(index);
            }
        }
        for socket in self.forwarded_local.iter().filter_map(Weak::upgrade) {
            shut_input(&*socket);
        }
    }

    /// Tells the local clients that still wait for a leader that their request has not run.
    fn reject_leaderless_local_clients(&mut self) {
        for connection in self.connections.iter_mut().flatten() {
            if connection.is_input_shut
                && connection.block_reason == BlockReason::Leader
                && let Some(client) = &mut connection.client
            {
                reject_next(client, &self.state, STOPPING);
                connection.write();
            }
        }
    }

    /// Whether any request is unfinished, or any reply is unsent.
    fn has_pending_work(&self) -> bool {
        let is_pending = |it: &Connection| it.has_output() || (it.is_input_shut && it.may_read());
        self.connections.iter().flatten().any(is_pending)
            || self.forwarded_local.iter().any(|socket| socket.strong_count() > 0)
            || self.clients_on_workers > 0
            || self.is_committing
            || self.is_confirming
            || !self.scheduled.is_empty()
            || !self.memory_waiters.is_empty()
    }

    /// Transfers leadership, and hands back the clients that other servers have forwarded here.
    fn hand_over(&mut self, events: &mut Events, stopped_ms: u64) -> Result<()> {
        self.state.handover.pause();
        let is_running = |this: &EventLoop| this.state.handover.running_count() > 0;
        self.serve_while(events, stopped_ms, HANDOVER_PAUSE_MS, is_running)?;
        if let Some(node) = self.state.node.get() {
            node.hand_over();
        }
        self.state.handover.end();
        self.refresh_term();

        // If a forwarded client's connection closed with a request unread, the client could not
        // tell whether that request ran.
        self.serve_while(events, stopped_ms, HAND_BACK_MS, |this| {
            let mut connections = this.connections.iter().flatten();
            connections.any(|it| it.client.as_ref().is_none_or(|it| it.session.is_forwarded()))
                || this.state.node.get().is_some_and(Replica::is_handing_back)
        })
    }

    /// Serves clients while `is_busy` holds, for at most `limit_ms`. The shutdown began at
    /// `stopped_ms`.
    fn serve_while(
        &mut self,
        events: &mut Events,
        stopped_ms: u64,
        limit_ms: u64,
        is_busy: impl Fn(&EventLoop) -> bool,
    ) -> Result<()> {
        let until_ms = self.state.ticks_ms() + limit_ms;
        while is_busy(self) && self.state.ticks_ms() < until_ms {
            self.run_once(events, STOP_POLL_MS)?;
            if self.state.ticks_ms() > stopped_ms + SCRIPTS_MS {
                self.state.scripts.close();
            }
        }
        Ok(())
    }

    /// Whether the store refuses all writes until it is opened again.
    pub(super) fn is_poisoned(&self) -> bool {
        matches!(self.state.db.sync_committed(), Err(Error::Poisoned(_)))
    }

    /// Schedules a reopen of the store, or stops the server if the store cannot be reopened.
    pub(super) fn reopen_or_stop(&mut self, why: Error) {
        match self.reopening.options {
            Some(_) => self.reopening.request(&why, &self.state),
            None => self.failure = Some(why),
        }
    }
}
