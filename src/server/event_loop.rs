//! The event loop that serves all clients: it reads requests, runs them, commits once, and sends
//! the replies.
//!
//! Read-only requests are answered at once. Writes run one after another in a single transaction
//! and share one fsync, while the next requests arrive. If a request needs data from disk, the loop
//! starts a prefetch and serves other clients. If the data is not in memory by the next iteration,
//! the client moves to a worker thread, which blocks on the read.
//!
//! Invariants:
//! - Only this loop writes keys, so a read outside a transaction sees the latest state.
//! - A reply is sent only when everything it depends on is committed, and durable if that is
//!   configured.
//! - A client's requests are answered in order, because the whole client moves to the thread that
//!   runs its next request.

mod cluster;
mod connections;
mod maintenance;
mod run;

use std::io;
use std::os::fd::OwnedFd;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use mio::net::{TcpListener, UnixListener};
use mio::{Events, Interest, Poll, Token, Waker};
use parking_lot::Mutex;

use super::admin::log::Wait;
use super::clients::auth::OWNER;
use super::clients::client::{Client, READ_SIZE, SpareMemory};
use super::clients::connection::{Connection, Socket};
use super::clients::forwarded_session::ForwardedSession;
use super::execution::commit::{
    CommitError, CommitGroup, GroupMember, GroupRun, SharedGroup, run_group,
};
use super::execution::dispatch::{BlockReason, process_requests, reject_next};
use super::execution::prefetch::prefetch_from_disk;
use super::execution::worker_pool::{BlockingTask, LoopEvent, LoopNotifier, WorkerPool};
use super::limits::{LARGE_SIZE, sockets_max};
use super::request_error::OUTCOME_UNKNOWN;
use super::state::{ClientInfo, ServerState, count};
use super::store::dataset::Dataset;
use super::store::reopening::{Reopening, StateSlot};
use crate::cluster::{CommitFailure, Replica};
use crate::error::ErrorClass;
use crate::runtime::Runtime;
use crate::sys::sockets::keep_alive;
use crate::{Durability, Error, Options, Result};

const LISTENER: Token = Token(usize::MAX);
const WAKER: Token = Token(usize::MAX - 1);
const LOCAL_LISTENER: Token = Token(usize::MAX - 2);

/// With buffered writes, a commit starts as soon as this many bytes of requests are waiting. There
/// is no fsync to share, so small commits are faster: their data stays in the CPU cache.
const WARM_COMMIT_SIZE: usize = 64 << 10;

/// A commit group whose requests are expected to take this long runs on another thread.
const LONG_RUN_NS: u64 = 1_000_000;

/// The maximum pipelined input buffered for all clients together. The rest stays in the socket
/// buffers.
const PIPELINE_SIZE_MAX: usize = 16 << 20;

/// The maximum number of bytes read from one client per turn.
const READ_SIZE_MAX: usize = 1 << 20;

/// How many bytes to write between checks for free disk space.
const DISK_CHECK_SIZE: usize = 16 << 20;

/// How many times to poll for more clients before a commit.
const EXTRA_POLLS_MAX: usize = 3;

/// The interval of periodic work.
const TICK_MS: u64 = 1000;

/// The connections of a server, and the thread that serves them.
#[derive(Debug)]
pub(crate) struct EventLoop {
    state: Arc<ServerState>,
    /// The handle through which other threads reach `state`.
    state_slot: StateSlot,
    reopening: Reopening,
    poll: Poll,
    listener: Option<TcpListener>,
    local_listener: Option<UnixListener>,
    workers: WorkerPool,
    connections: Vec<Option<Connection>>,
    free: Vec<usize>,
    /// Connections to serve in the next iteration.
    scheduled: Vec<usize>,
    /// Connections whose clients wait for memory for a large value.
    memory_waiters: Vec<usize>,
    /// The number of clients that are on worker threads.
    clients_on_workers: usize,
    last_id: u64,
    spare: SpareMemory,
    /// The total size of all clients' buffers, in bytes. It excludes the memory for large values,
    /// which is reserved from separate pools.
    clients_memory: usize,
    /// The bytes of the store's memory budget that were last reserved for clients.
    reserved_memory: usize,
    ticked_ms: u64,
    /// The total command count at the last tick.
    commands_at_tick: u64,
    /// Whether a commit is in progress.
    is_committing: bool,
    /// The number of clients in the latest commit.
    committing: usize,
    /// The clients that wait for the next commit.
    waiting: CommitGroup,
    /// In a cluster: the clients whose read replies are held back until this server has confirmed
    /// that it is still the leader.
    reading: CommitGroup,
    /// Whether this server is already confirming its leadership for an earlier group of reads.
    is_confirming: bool,
    /// In a cluster: whether the next commit must advance the time, because data has expired.
    is_time_due: bool,
    /// The number of writing clients when the last commit finished: the clients in that commit plus
    /// those waiting for the next.
    writers: usize,
    began_us: u64,
    /// A moving average of the time to run one client's requests in a commit, in nanoseconds.
    run_ns: u64,
    /// Whether there are writes that still need an fsync.
    is_dirty: bool,
    /// Whether replies may depend on writes that were committed without an fsync.
    has_buffered_commits: bool,
    /// Bytes of requests since the last check for free disk space.
    written_size: usize,
    /// The sockets of the local clients that are forwarded to the leader. Their proxies own them.
    forwarded_local: Vec<Weak<OwnedFd>>,
    /// Whether the server is stopping. It then reads only the requests that local clients have sent already.
    is_closing: bool,
    /// When the store last rejected a write. Cleared once writes succeed again.
    refused_ms: Option<u64>,
    /// Why the server has to stop.
    failure: Option<Error>,
}

fn failed(action: &'static str) -> impl Fn(io::Error) -> Error {
    move |error| Error::io(action, "the server's sockets", error)
}

impl EventLoop {
    /// Creates a loop for these listeners, and the waker that interrupts its poll.
    ///
    /// # Errors
    /// If the operating system denies a resource.
    pub(crate) fn new(
        state: Arc<ServerState>,
        mut listener: Option<TcpListener>,
        mut local_listener: Option<UnixListener>,
        reopening: Reopening,
    ) -> Result<(EventLoop, Arc<Waker>)> {
        let poll = Poll::new().map_err(failed("watch"))?;
        let registry = poll.registry();
        if let Some(listener) = &mut listener {
            registry.register(listener, LISTENER, Interest::READABLE).map_err(failed("watch"))?;
        }
        if let Some(local) = &mut local_listener {
            let watched = registry.register(local, LOCAL_LISTENER, Interest::READABLE);
            watched.map_err(failed("watch"))?;
        }
        let waker = Arc::new(Waker::new(registry, WAKER).map_err(failed("watch"))?);
        let state_slot = StateSlot::new(&state);

        let event_loop = EventLoop {
            workers: WorkerPool::start(&state_slot, &waker)?,
            state_slot,
            reopening,
            poll,
            listener,
            local_listener,
            connections: Vec::new(),
            free: Vec::new(),
            scheduled: Vec::new(),
            memory_waiters: Vec::new(),
            clients_on_workers: 0,
            last_id: 0,
            spare: SpareMemory::default(),
            clients_memory: 0,
            reserved_memory: 0,
            ticked_ms: 0,
            commands_at_tick: 0,
            is_committing: false,
            committing: 0,
            waiting: CommitGroup::new(),
            reading: CommitGroup::new(),
            is_confirming: false,
            is_time_due: false,
            writers: 0,
            began_us: 0,
            run_ns: 0,
            is_dirty: false,
            has_buffered_commits: false,
            written_size: 0,
            forwarded_local: Vec::new(),
            is_closing: false,
            refused_ms: None,
            failure: None,
            state,
        };
        Ok((event_loop, waker))
    }

    /// Returns a handle through which other threads pass clients to the loop.
    pub(crate) fn notifier(&self) -> LoopNotifier {
        self.workers.notifier()
    }

    /// Returns the handle through which other threads reach the server's state.
    pub(crate) fn state_slot(&self) -> StateSlot {
        self.state_slot.clone()
    }

    pub(crate) fn state(&self) -> &ServerState {
        &self.state
    }

    /// Returns the stop flag. To stop the server, set it and wake the loop.
    pub(crate) fn stop_flag(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.state.is_stopping)
    }

    fn run_once(&mut self, events: &mut Events, wait_ms: u64) -> Result<()> {
        self.poll_events(events, if self.scheduled.is_empty() { wait_ms } else { 0 })?;
        self.refresh_term();
        self.serve();
        for _ in 0..EXTRA_POLLS_MAX {
            // Clients that arrived while the first ones were being read can share the same sync.
            if self.waiting.is_empty() || self.is_committing || !self.poll_events(events, 0)? {
                break;
            }
            self.serve();
        }

        self.wait_for_writers(events)?;
        self.commit();
        self.confirm_reads();

        self.evict_clients();
        self.run_deferred_work();
        let now_ms = self.state.ticks_ms();
        if now_ms >= self.ticked_ms + TICK_MS {
            self.ticked_ms = now_ms;
            self.tick(now_ms);
        }
        self.grant_memory();
        Ok(())
    }

    /// Waits for events, and returns whether there were any.
    fn poll_events(&mut self, events: &mut Events, wait_ms: u64) -> Result<bool> {
        match self.poll.poll(events, Some(Duration::from_millis(wait_ms))) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => return Ok(false),
            polled => polled.map_err(failed("watch"))?,
        }

        let mut has_new_connections = false;
        let mut is_woken = false;
        for event in events.iter() {
            match event.token() {
                LISTENER | LOCAL_LISTENER => has_new_connections = true,
                WAKER => is_woken = true,
                Token(index) => {
                    if let Some(connection) = &mut self.connections[index] {
                        connection.on_event(event);
                        self.schedule(index);
                    }
                }
            }
        }

        // Handle loop events and new connections last. Doing so can close a connection and reuse
        // its index, which a socket event in `events` may still refer to.
        if is_woken {
            self.handle_loop_events();
        }
        if has_new_connections {
            self.accept();
        }
        Ok(!events.is_empty())
    }

    fn schedule(&mut self, index: usize) {
        if let Some(connection) = &mut self.connections[index]
            && !connection.is_scheduled
        {
            connection.is_scheduled = true;
            self.scheduled.push(index);
        }
    }

    /// Serves the scheduled clients. Clients that write join the next commit group.
    fn serve(&mut self) {
        let state = Arc::clone(&self.state);
        let mut read = 0;
        let mut waiting = 0;
        let now_us = state.runtime.monotonic_us();
        let is_buffered = state.durability() == Durability::Buffered;

        // The clients share the input buffers and the budget of the round.
        let next = std::mem::take(&mut self.scheduled);
        let sharers = next.len().max(self.waiting.len()).max(self.committing);
        let room = (PIPELINE_SIZE_MAX / sharers.max(1)).clamp(READ_SIZE, READ_SIZE_MAX);
        let read_only = || Dataset::read_only(&state, /* may_block */ false).shared_by(sharers);
        let mut data = read_only();
        let memory_max = self.clients_memory + state.memory_max;

        for index in next {
            if self.clients_memory > memory_max {
                // The replies take too much memory. Serve the remaining clients after
                // `evict_clients` has run.
                self.scheduled.push(index);
                continue;
            }
            let Some(connection) = &mut self.connections[index] else { continue };
            connection.is_scheduled = false;

            if !self.is_closing || connection.is_input_shut {
                // Some clients send all their requests before they read the first reply, so read
                // more input from a client whose output is blocked.
                let is_late = connection.block_reason == BlockReason::Output;
                read += connection.read(&mut self.spare, if is_late { 8 * room } else { room });
            }
            if connection.block_reason == BlockReason::Output && connection.has_output() {
                self.flush_and_reschedule(index, BlockReason::Output);
                continue;
            }

            let Some(client) = &mut connection.client else { continue };
            client.since_us.get_or_insert(now_us);
            match process_requests(client, &mut data) {
                BlockReason::Transaction => {
                    if let Some(client) = connection.client.take() {
                        waiting += client.input.size();
                        self.waiting.push(GroupMember {
                            index,
                            client,
                            reason: BlockReason::Transaction,
                        });
                    }
                    if is_buffered && waiting > WARM_COMMIT_SIZE {
                        self.commit();
                        waiting = 0;
                        data = read_only();
                    }
                }
                reason => self.flush_and_reschedule(index, reason),
            }
        }
        count(&state.stats.read_bytes, read as u64);
    }

    /// Runs the waiting writes, and answers their clients after the commit.
    ///
    /// A small commit runs inline, because switching threads would take longer. A large or slow
    /// commit goes to the store's own thread, so that the loop can serve other clients meanwhile.
    /// The writes of those other clients form the next commit. The loop waits for an fsync only if the
    /// replies need it, which is on a single server with `appendfsync always`.
    fn commit(&mut self) {
        if self.is_committing || (self.waiting.is_empty() && !self.is_time_due) {
            return;
        }

        self.committing = self.waiting.len();
        let group = Arc::new(Mutex::new(std::mem::take(&mut self.waiting)));
        let durability = self.state.durability();
        self.is_dirty |= durability == Durability::Buffered;
        self.has_buffered_commits |= durability == Durability::Buffered;
        self.began_us = self.state.runtime.monotonic_us();

        let size: usize = group.lock().iter().map(|it| it.client.waiting_size()).sum();
        let needs_background_commit =
            group.lock().iter().any(|it| it.client.needs_background_commit);
        let has_many = self.committing > 1 && self.state.node.get().is_none();
        let is_long =
            size >= LARGE_SIZE || (has_many && self.run_ns * self.committing as u64 > LONG_RUN_NS);
        let is_small = !needs_background_commit && (durability == Durability::Buffered || !is_long);
        self.check_disk_space(size);

        let state = Arc::clone(&self.state);
        if state.node.get().is_some() {
            return self.propose(group, is_small);
        }
        if is_small && durability == Durability::Sync {
            let work = run_group(&state, &group, Some(usize::MAX));
            let committed = state.db.transact_with(durability, work);
            return self.finish_commit(&group, committed.map_err(CommitError::from));
        }
        if is_small && let Some(ready) = state.db.try_write(size) {
            let work = run_group(&state, &group, Some(ready.room));
            let committed = ready.transact(work);
            return self.finish_commit(&group, committed.map_err(CommitError::from));
        }

        let work = run_group(&state, &group, /* inline_room */ None);
        let done = self.workers.notifier();
        let shared_group = Arc::clone(&group);
        let submitted = self.state.db.submit(durability, work, move |committed| {
            done.send(LoopEvent::Committed(shared_group, committed.map_err(CommitError::from)));
        });
        match submitted {
            Ok(()) => self.is_committing = true,
            Err(error) => self.finish_commit(&group, Err(error.into())),
        }
    }

    /// Counts `written` bytes, and checks the free disk space once per `DISK_CHECK_SIZE` bytes.
    fn check_disk_space(&mut self, written: usize) {
        self.written_size += written;
        if self.written_size > DISK_CHECK_SIZE {
            self.written_size = 0;
            self.state.check_disk_space();
        }
    }

    fn finish_commit(
        &mut self,
        group: &SharedGroup,
        committed: std::result::Result<GroupRun, CommitError>,
    ) {
        let is_synced = self.state.durability() == Durability::Sync;
        let now_us = self.state.runtime.monotonic_us();
        self.state.record_latency("commit", now_us.saturating_sub(self.began_us));

        let mut stall_us = 0;
        let mut log_us = 0;
        let why = match committed {
            Ok(run) => {
                self.record_commit(&run, now_us);
                stall_us = run.began_us.saturating_sub(self.began_us);
                log_us = now_us.saturating_sub(run.ended_us);
                None
            }
            Err(error) => Some(self.handle_commit_error(error)),
        };
        let is_cluster = self.state.node.get().is_some();
        if !is_cluster {
            // The disk is idle now, so start the next commit before sending replies.
            self.commit();
        }

        count(&self.state.stats.commits, 1);
        let mut group = std::mem::take(&mut *group.lock());
        self.writers = group.len() + self.waiting.len();
        for GroupMember { client, .. } in &mut group {
            client.waits.add(Wait::Stall, stall_us);
            client.waits.add(if is_synced { Wait::Sync } else { Wait::Log }, log_us);
        }

        // The clients that a full commit has skipped must run before any later arrival.
        if is_cluster && why.is_none() && self.state.is_leader() {
            self.waiting.splice(..0, group.extract_if(.., |member| member.was_skipped()));
        } else {
            // A single server has begun its next commit, so they are first for the one after it.
            group.sort_by_key(|member| !member.was_skipped());
        }

        let mut commands = 0;
        for GroupMember { index, mut client, mut reason } in group {
            commands += client.unconfirmed.len() as u64;
            let needs_commit =
                reason == BlockReason::Transaction || client.session.awaited_ms.is_some();
            match &why {
                None => client.confirm(),
                // The commit failed before this request ran.
                Some(why) if needs_commit => {
                    client.fail_unconfirmed(why);
                    reject_next(&mut client, &self.state, why);
                    reason = BlockReason::Yield;
                }
                Some(why) => client.fail_unconfirmed(why),
            }
            self.return_client(index, client, reason);
        }
        count(&self.state.stats.committed_commands, commands);
        self.state.metrics.lock().commits.add(commands, 1);
    }

    /// Updates the server's state after a successful commit that finished at `now_us`.
    fn record_commit(&mut self, run: &GroupRun, now_us: u64) {
        if run.has_written {
            self.state.settle_databases(&run.databases);
            self.reopening.reset_backoff();
            self.state.wrote_ms.store(now_us / 1000, Ordering::Release);
            if let Some(entries_max) = self.state.memtable_entries
                && self.state.db.stats().memtable_entries >= entries_max
            {
                self.state.wants_flush.store(true, Ordering::Release);
            }
        }

        let run_ns = 1000 * (run.ended_us - run.began_us) / self.committing.max(1) as u64;
        self.run_ns = (7 * self.run_ns + run_ns) / 8;
    }

    /// Returns a client to its connection, with the reason why it is blocked.
    fn return_client(&mut self, index: usize, client: Box<Client>, reason: BlockReason) {
        if let Some(connection) = &mut self.connections[index] {
            connection.client = Some(client);
            self.flush_and_reschedule(index, reason);
        }
    }

    /// Returns the error message for the clients of a failed commit. If the outcome is unknown,
    /// also arranges to reopen the store, because only recovery can determine whether the write is
    /// on disk.
    fn handle_commit_error(&mut self, why: CommitError) -> String {
        let error = match why {
            CommitError::Store(error) => error,
            CommitError::Cluster(CommitFailure::NotWritten(why)) => {
                return format!("TRYAGAIN nothing was written: {why}");
            }
            CommitError::Cluster(CommitFailure::Unknown(why)) => {
                return format!("{OUTCOME_UNKNOWN}: {why}");
            }
        };

        if let Err(Error::Poisoned(why)) = self.state.db.sync_committed() {
            if self.reopening.is_needed() {
                return format!(
                    "MISCONF nothing was written: an earlier write failed ({why}), and the store has not been reopened yet"
                );
            }
            let text = format!("{OUTCOME_UNKNOWN}: {error}");
            self.reopen_or_stop(error);
            return text;
        }

        if self.refused_ms.replace(self.state.ticks_ms()).is_none() {
            tracing::error!(%error, "writes are refused");
        }
        if let Some(node) = self.state.node.get() {
            node.step_aside();
        }
        // Clients know `MISCONF` from Redis as the code for a disk that refuses writes.
        let code =
            if error.class() == ErrorClass::Failure { "MISCONF" } else { error.class().code() };
        format!("{code} nothing was written: {error}")
    }

    /// Sends pending output, and arranges for the client to continue when it is unblocked.
    fn flush_and_reschedule(&mut self, index: usize, reason: BlockReason) {
        if self.defer_unconfirmed(index, reason) {
            return;
        }
        if self.has_buffered_commits && self.state.durability() == Durability::Sync {
            // `CONFIG SET` has just enabled an fsync for every write. From now on, a reply must not
            // depend on data that is not durable.
            self.has_buffered_commits = false;
            if let Err(error) = self.state.db.sync_committed() {
                self.reopen_or_stop(error);
            }
        }

        let Some(connection) = &mut self.connections[index] else { return };
        connection.block_reason = reason;
        count(&self.state.stats.written_bytes, connection.write() as u64);
        if connection.is_closed {
            return self.close(index);
        }
        if let Some(client) = &mut connection.client {
            client.return_claims(reason == BlockReason::Memory);
            client.session.release_databases();
            client.running = None;
        }
        if self.must_move(index, reason) {
            return self.move_client(index);
        }

        // Arrange for the event that unblocks the client.
        let Some(connection) = &mut self.connections[index] else { return };
        connection.has_prefetched = reason == BlockReason::Disk && !connection.has_prefetched;
        let is_runnable = match reason {
            BlockReason::Disk if connection.has_prefetched => {
                if let Some(client) = &connection.client {
                    prefetch_from_disk(client, &self.state);
                }
                true
            }
            BlockReason::Disk
            | BlockReason::Slow
            | BlockReason::HalfClosed
            | BlockReason::Login => {
                if let Some(client) = connection.client.take() {
                    self.clients_on_workers += 1;
                    self.workers.submit(BlockingTask::Client(index, client, reason));
                }
                false
            }
            // The leader or the pause may have changed while the client was on another thread.
            BlockReason::Leader => self.state.is_leader() && !self.state.handover.is_paused(),
            BlockReason::Input => {
                connection.may_read() && (!self.is_closing || connection.is_input_shut)
            }
            BlockReason::Output => !connection.has_output(),
            BlockReason::Memory => {
                if !self.memory_waiters.contains(&index) {
                    self.memory_waiters.push(index);
                }
                false
            }
            BlockReason::Yield | BlockReason::Transaction | BlockReason::LargeWrite => true,
        };

        if let Some(client) = &mut connection.client {
            client.record_latency(&self.state);
            client.return_memory(&mut self.spare);
            let before = std::mem::replace(&mut connection.memory_size, client.unclaimed_size());
            self.clients_memory = self.clients_memory - before + connection.memory_size;
        }
        if is_runnable {
            self.schedule(index);
        }
    }

    /// Handles the events sent by worker threads, the cluster and the listeners.
    fn handle_loop_events(&mut self) {
        for done in self.workers.take_events() {
            match done {
                LoopEvent::Client(index, client, reason) => {
                    self.clients_on_workers -= 1;
                    self.return_client(index, client, reason);
                }
                LoopEvent::Committed(group, committed) => {
                    self.is_committing = false;
                    self.finish_commit(&group, committed);
                }
                LoopEvent::Confirmed(group, end) => self.finish_reads(group, end),
                LoopEvent::LeaderChanged => self.wake_leaderless(),
                LoopEvent::RaftStopped(why) => {
                    let why = io::Error::other(why);
                    self.failure = Some(Error::io("stay in", "the cluster", why));
                }
                // On an error, the socket is dropped, which closes the client's connection.
                LoopEvent::Forwarded(socket, forwarded) => {
                    let address = forwarded.address.clone();
                    let local = self.state.address.to_string();
                    let _ = self.add_connection(
                        Box::new(socket),
                        address,
                        local,
                        /* is_owner */ false,
                        Some(forwarded),
                    );
                }
                LoopEvent::Accepted(socket, address) => {
                    let local = self.state.address.to_string();
                    let _ = self.add_connection(
                        Box::new(socket),
                        address,
                        local,
                        /* is_owner */ false,
                        None,
                    );
                }
                // If the store is not poisoned, the error dates from before it was reopened.
                LoopEvent::Synced(Err(error)) if self.is_poisoned() => self.reopen_or_stop(error),
                LoopEvent::Synced(_) | LoopEvent::Done => {}
            }
        }
    }
}
