//! The event loop that serves all clients: it reads requests, runs them, commits once, and sends
//! the replies.
//!
//! Read-only requests are answered at once. Writes run one after another in a single transaction
//! and share its sync, while the next requests arrive. If a request needs the disk, the loop starts
//! a prefetch and serves other clients. If the data is not in memory by the next iteration, the
//! client moves to a worker thread, which blocks on the read.
//!
//! Invariants:
//! - Only this loop writes keys, so a read outside a transaction sees the latest state.
//! - A reply is sent only when everything it depends on is committed, and durable if that is
//!   configured.
//! - A client's requests are answered in order, because the whole client moves to the thread that
//!   runs its next request.

mod cluster;
mod connections;
mod run;
mod upkeep;

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use mio::net::{TcpListener, UnixListener};
use mio::{Events, Interest, Poll, Token, Waker};
use parking_lot::Mutex;

use super::ahead::ask_disk;
use super::client::{Client, READ_SIZE, SpareMemory};
use super::commit::{CommitGroup, GroupRun, NotCommitted, SharedGroup, run_group};
use super::connection::{Connection, Socket};
use super::dataset::{Dataset, LARGE_SIZE};
use super::dispatch::{Pause, answer, refuse_next};
use super::helpers::{Errand, Helpers, LoopNews, LoopNotifier};
use super::introduction::Introduction;
use super::log::Wait;
use super::reopening::{Reopening, StatePlace};
use super::state::{ClientFacts, ServerState, count, sockets_max};
use super::users::OWNER;
use crate::cluster::{CommitFailure, Replica};
use crate::runtime::Runtime;
use crate::runtime::sockets::keep_alive;
use crate::{Durability, Error, Options, Result};

const LISTENER: Token = Token(usize::MAX);
const WAKER: Token = Token(usize::MAX - 1);
const LOCAL_LISTENER: Token = Token(usize::MAX - 2);

/// The commit size for buffered writes. With no sync to share, small commits are faster, because
/// their data stays in the CPU cache.
const WARM_COMMIT_SIZE: usize = 64 << 10;

/// A commit group whose requests are expected to take this long runs on another thread.
const LONG_RUN_NS: u64 = 1_000_000;

/// The maximum pipelined input buffered for all clients together. The rest stays in the socket
/// buffers.
const AHEAD_SIZE: usize = 16 << 20;

/// The maximum number of bytes read from one client per turn.
const READ_SIZE_MAX: usize = 1 << 20;

/// How many bytes to write between checks for free disk space.
const LOOK_SIZE: usize = 16 << 20;

/// How many times to poll for more clients before a commit.
const LOOKS_MAX: usize = 3;

/// The interval of periodic work.
const TICK_MS: u64 = 1000;

/// The connections of a server, and the thread that serves them.
#[derive(Debug)]
pub(crate) struct EventLoop {
    state: Arc<ServerState>,
    /// The handle through which other threads reach `state`.
    state_place: StatePlace,
    reopening: Reopening,
    poll: Poll,
    listener: Option<TcpListener>,
    local_listener: Option<UnixListener>,
    helpers: Helpers,
    connections: Vec<Option<Connection>>,
    free: Vec<usize>,
    /// Connections to serve in the next iteration.
    next: Vec<usize>,
    /// Connections whose clients wait for memory for a large value.
    crowded: Vec<usize>,
    /// The number of clients that are on worker threads.
    away: usize,
    last_id: u64,
    spare: SpareMemory,
    /// The memory of all clients' buffers, excluding claims for large values.
    clients_memory: usize,
    /// The amount of client memory that the store was last asked to leave free.
    left_memory: usize,
    ticked_ms: u64,
    /// The total command count at the last tick.
    counted: u64,
    /// Whether a commit is in progress. `committing` is the number of clients in the latest commit,
    /// and `waiting` holds the clients for the next one.
    is_committing: bool,
    committing: usize,
    waiting: CommitGroup,
    /// In a cluster: the clients whose reads await confirmation. `is_confirming` is set while an
    /// earlier group is being confirmed.
    reading: CommitGroup,
    is_confirming: bool,
    /// How many clients wanted to write when the last commit was done.
    writers: usize,
    began_us: u64,
    /// A moving average of the time to run one client's requests in a commit, in nanoseconds.
    run_ns: u64,
    /// Whether there are unsynced writes. `has_buffered_commits` is set if replies may depend on
    /// such writes.
    is_dirty: bool,
    is_lenient: bool,
    /// Bytes of requests since the last check for free disk space.
    written_size: usize,
    /// The server is stopping: nothing more is read.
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
        let state_place = StatePlace::new(&state);
        let event_loop = EventLoop {
            helpers: Helpers::start(&state_place, &waker)?,
            state_place,
            reopening,
            poll,
            listener,
            local_listener,
            connections: Vec::new(),
            free: Vec::new(),
            next: Vec::new(),
            crowded: Vec::new(),
            away: 0,
            last_id: 0,
            spare: SpareMemory::default(),
            clients_memory: 0,
            left_memory: 0,
            ticked_ms: 0,
            counted: 0,
            is_committing: false,
            committing: 0,
            waiting: CommitGroup::new(),
            reading: CommitGroup::new(),
            is_confirming: false,
            writers: 0,
            began_us: 0,
            run_ns: 0,
            is_dirty: false,
            is_lenient: false,
            written_size: 0,
            is_closing: false,
            refused_ms: None,
            failure: None,
            state,
        };
        Ok((event_loop, waker))
    }

    /// Returns a handle through which other threads pass clients to the loop.
    pub(crate) fn notifier(&self) -> LoopNotifier {
        self.helpers.notifier()
    }

    /// Returns the handle through which other threads reach the server's state.
    pub(crate) fn state_place(&self) -> StatePlace {
        self.state_place.clone()
    }

    /// Returns the stop flag. To stop the server, set it and wake the loop.
    pub(crate) fn is_ending(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.state.is_ending)
    }

    fn pass(&mut self, events: &mut Events, wait_ms: u64) -> Result<()> {
        self.look(events, if self.next.is_empty() { wait_ms } else { 0 })?;
        self.look_who_leads();
        self.serve();
        for _ in 0..LOOKS_MAX {
            // Clients that arrived while the first ones were being read can share the same sync.
            if self.waiting.is_empty() || self.is_committing || !self.look(events, 0)? {
                break;
            }
            self.serve();
        }
        self.gather(events)?;
        self.commit();
        self.confirm_reads();
        self.relieve_memory();
        self.look_after_others();
        let now_ms = self.state.ticks_ms();
        if now_ms >= self.ticked_ms + TICK_MS {
            self.ticked_ms = now_ms;
            self.tick(now_ms);
        }
        self.share_memory();
        Ok(())
    }

    /// Waits for events, and returns whether there were any.
    fn look(&mut self, events: &mut Events, wait_ms: u64) -> Result<bool> {
        match self.poll.poll(events, Some(Duration::from_millis(wait_ms))) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => return Ok(false),
            polled => polled.map_err(failed("watch"))?,
        }
        let (mut has_guests, mut is_told) = (false, false);
        for event in events.iter() {
            match event.token() {
                LISTENER | LOCAL_LISTENER => has_guests = true,
                WAKER => is_told = true,
                Token(connection) => {
                    if let Some(it) = &mut self.connections[connection] {
                        it.notice(event);
                        self.list(connection);
                    }
                }
            }
        }
        // Handle these last: they may close a connection that has a pending event, and reuse its
        // index.
        if is_told {
            self.take_back();
        }
        if has_guests {
            self.accept();
        }
        Ok(!events.is_empty())
    }

    fn list(&mut self, connection: usize) {
        if let Some(it) = &mut self.connections[connection]
            && !std::mem::replace(&mut it.is_listed, true)
        {
            self.next.push(connection);
        }
    }

    /// Serves the scheduled clients. Clients that write join the next commit group.
    fn serve(&mut self) {
        let state = Arc::clone(&self.state);
        let mut read = 0;
        let mut waiting = 0;
        let now_us = state.runtime.monotonic_us();
        let is_buffered = state.durability() == Durability::Buffered;
        let next = std::mem::take(&mut self.next);
        let sharers = next.len().max(self.waiting.len()).max(self.committing);
        let room = (AHEAD_SIZE / sharers.max(1)).clamp(READ_SIZE, READ_SIZE_MAX);
        let outside = || Dataset::outside(&state, false).shared_by(sharers);
        let mut data = outside();
        let memory_max = self.clients_memory + state.memory_max;
        for index in next {
            if self.clients_memory > memory_max {
                // The replies take too much memory. Serve the remaining clients after
                // `evict_clients` has run.
                self.next.push(index);
                continue;
            }
            let Some(connection) = &mut self.connections[index] else { continue };
            connection.is_listed = false;
            if !self.is_closing {
                // Some clients send everything before they read the first reply.
                let is_late = connection.pause == Pause::Output;
                read += connection.read(&mut self.spare, if is_late { 8 * room } else { room });
            }
            if connection.pause == Pause::Output && connection.has_output() {
                self.settle(index, Pause::Output);
                continue;
            }
            let Some(client) = &mut connection.client else { continue };
            client.since_us.get_or_insert(now_us);
            match answer(client, &mut data) {
                Pause::Transaction => {
                    let client = connection.client.take();
                    waiting += client.as_ref().map_or(0, |it| it.input.size());
                    self.waiting.extend(client.map(|it| (index, it, Pause::Transaction)));
                    if is_buffered && waiting > WARM_COMMIT_SIZE {
                        self.commit();
                        waiting = 0;
                        data = outside();
                    }
                }
                pause => self.settle(index, pause),
            }
        }
        count(&state.figures.read_bytes, read as u64);
    }

    /// Runs the waiting writes, and answers their clients after the commit.
    ///
    /// A small commit runs inline, because switching threads would take longer. A large or slow
    /// commit goes to the store's own thread, so that the loop can serve other clients meanwhile.
    /// Their writes form the next commit.
    fn commit(&mut self) {
        if self.is_committing || self.waiting.is_empty() {
            return;
        }
        self.committing = self.waiting.len();
        let group = Arc::new(Mutex::new(std::mem::take(&mut self.waiting)));
        let durability = self.state.durability();
        self.is_dirty |= durability == Durability::Buffered;
        self.is_lenient |= durability == Durability::Buffered;
        self.began_us = self.state.runtime.monotonic_us();
        let size: usize = group.lock().iter().map(|(_, client, _)| client.waiting_size()).sum();
        let writes_much = group.lock().iter().any(|(_, client, _)| client.writes_much);
        let has_many = self.committing > 1 && self.state.node.get().is_none();
        let is_long =
            size >= LARGE_SIZE || has_many && self.run_ns * self.committing as u64 > LONG_RUN_NS;
        let is_hurried = !writes_much && (durability == Durability::Buffered || !is_long);
        self.look_at_disk(size);
        let work = run_group(&self.state, &group, is_hurried);
        if self.state.node.get().is_some() {
            return self.propose(group, work, is_hurried);
        }
        if is_hurried {
            let committed = self.state.db.transact_with(durability, work);
            return self.finish_commit(&group, committed.map_err(NotCommitted::from));
        }
        let (done, told) = (self.helpers.notifier(), Arc::clone(&group));
        let submitted = self.state.db.submit(durability, work, move |committed| {
            done.tell(LoopNews::Committed(told, committed.map_err(NotCommitted::from)));
        });
        match submitted {
            Ok(()) => self.is_committing = true,
            Err(error) => self.finish_commit(&group, Err(error.into())),
        }
    }

    /// Checks for free disk space, but not for every small commit.
    fn look_at_disk(&mut self, written: usize) {
        self.written_size += written;
        if self.written_size > LOOK_SIZE {
            self.written_size = 0;
            self.state.look_at_disk();
        }
    }

    fn finish_commit(
        &mut self,
        group: &SharedGroup,
        committed: std::result::Result<GroupRun, NotCommitted>,
    ) {
        let is_synced = self.state.durability() == Durability::Sync;
        let now_us = self.state.runtime.monotonic_us();
        self.state.note_latency("commit", now_us.saturating_sub(self.began_us));
        let (why, stall_us, log_us) = match committed {
            Ok(run) => {
                *self.state.databases.write() = run.databases;
                if run.has_written {
                    self.reopening.forget();
                    self.state.wrote_ms.store(now_us / 1000, Ordering::Release);
                    let is_full = |most| self.state.db.stats().memtable_entries >= most;
                    if self.state.memtable_entries.is_some_and(is_full) {
                        self.state.wants_space.store(true, Ordering::Release);
                    }
                }
                let run_ns = 1000 * (run.ended_us - run.began_us) / self.committing.max(1) as u64;
                self.run_ns = (7 * self.run_ns + run_ns) / 8;
                let stall_us = run.began_us.saturating_sub(self.began_us);
                (None, stall_us, now_us.saturating_sub(run.ended_us))
            }
            Err(error) => (Some(self.not_committed(error)), 0, 0),
        };
        if self.state.node.get().is_none() {
            // The disk is idle now, so start the next commit before sending replies.
            self.commit();
        }
        count(&self.state.figures.commits, 1);
        let mut group = std::mem::take(&mut *group.lock());
        self.writers = group.len() + self.waiting.len();
        // Clients that got no turn because the commit was full come first next time.
        group.sort_by_key(|(_, client, pause)| *pause != Pause::Turn || !client.unsure.is_empty());
        let mut commands = 0;
        for (index, mut client, mut pause) in group {
            commands += client.unsure.len() as u64;
            client.waits.add(Wait::Stall, stall_us);
            client.waits.add(if is_synced { Wait::Sync } else { Wait::Log }, log_us);
            match &why {
                None => client.confirm(),
                // The store rejected the transaction before this request ran.
                Some(why) if pause == Pause::Transaction => {
                    client.take_back(why);
                    refuse_next(&mut client, &self.state, why);
                    pause = Pause::Turn;
                }
                Some(why) => client.take_back(why),
            }
            self.give_back(index, client, pause);
        }
        count(&self.state.figures.committed_commands, commands);
        self.state.tallies.lock().commits.add(commands, 1);
    }

    /// Returns a client to its connection, with the reason why it is blocked.
    fn give_back(&mut self, index: usize, client: Box<Client>, pause: Pause) {
        if let Some(connection) = &mut self.connections[index] {
            connection.client = Some(client);
            self.settle(index, pause);
        }
    }

    /// Returns the error message for the clients of a failed commit. If the outcome is unknown,
    /// also arranges to reopen the store, which reveals its real contents.
    fn not_committed(&mut self, why: NotCommitted) -> String {
        let error = match why {
            NotCommitted::Store(error) => error,
            NotCommitted::Cluster(CommitFailure::NotWritten(why)) => {
                return format!("TRYAGAIN nothing was written: {why}");
            }
            NotCommitted::Cluster(CommitFailure::Unknown(why)) => {
                return format!("ERR the outcome is unknown: {why}");
            }
        };
        if let Err(Error::Poisoned(why)) = self.state.db.sync() {
            if self.reopening.is_needed() {
                return format!(
                    "MISCONF nothing was written: an earlier write failed ({why}), and the store has yet to be opened again"
                );
            }
            let text = format!("ERR the outcome is unknown: {error}");
            self.give_up_store(error);
            return text;
        }
        if self.refused_ms.replace(self.state.ticks_ms()).is_none() {
            tracing::error!(%error, "writes are refused");
        }
        self.state.node.get().into_iter().for_each(Replica::step_aside);
        format!("MISCONF nothing was written: {error}")
    }

    /// Sends pending output, and arranges for the client to continue when it is unblocked.
    fn settle(&mut self, index: usize, pause: Pause) {
        if self.holds_back(index, pause) {
            return;
        }
        if self.is_lenient && self.state.durability() == Durability::Sync {
            // `CONFIG SET` has just enabled synced writes. From now on, replies may depend only on
            // durable data.
            self.is_lenient = false;
            self.state.db.sync().err().into_iter().for_each(|error| self.give_up_store(error));
        }
        let Some(connection) = &mut self.connections[index] else { return };
        connection.pause = pause;
        count(&self.state.figures.written_bytes, connection.write() as u64);
        if connection.is_gone {
            return self.close(index);
        }
        if let Some(client) = &mut connection.client {
            client.return_claims(pause == Pause::Crowded);
        }
        connection.has_asked = pause == Pause::Disk && !connection.has_asked;
        let goes_on = match pause {
            Pause::Disk if connection.has_asked => {
                connection.client.iter().for_each(|client| ask_disk(client, &self.state));
                true
            }
            Pause::Disk | Pause::Slow | Pause::Login => {
                if let Some(client) = connection.client.take() {
                    self.away += 1;
                    self.helpers.send(Errand::Client(index, client, pause));
                }
                false
            }
            Pause::Leader if self.state.node.get().is_some_and(Replica::follows) => {
                return self.refer(index);
            }
            Pause::Leader => false,
            Pause::Input => connection.may_read() && !self.is_closing,
            Pause::Output => !connection.has_output(),
            Pause::Crowded => {
                if !self.crowded.contains(&index) {
                    self.crowded.push(index);
                }
                false
            }
            Pause::Turn | Pause::Transaction | Pause::Large => true,
        };
        if let Some(client) = &mut connection.client {
            client.tell_times(&self.state);
            client.return_memory(&mut self.spare);
            let before = std::mem::replace(&mut connection.memory_size, client.unclaimed_size());
            self.clients_memory = self.clients_memory - before + connection.memory_size;
        }
        if goes_on {
            self.list(index);
        }
    }

    /// Handles the events sent by worker threads, the cluster and the listeners.
    fn take_back(&mut self) {
        for done in self.helpers.done() {
            match done {
                LoopNews::Client(index, client, pause) => {
                    self.away -= 1;
                    self.give_back(index, client, pause);
                }
                LoopNews::Committed(group, committed) => {
                    self.is_committing = false;
                    self.finish_commit(&group, committed);
                }
                LoopNews::Confirmed(group, end) => self.finish_reads(group, end),
                LoopNews::Leader => self.wake_leaderless(),
                LoopNews::Ended(why) => {
                    let why = io::Error::other(why);
                    self.failure = Some(Error::io("go on with", "the cluster", why));
                }
                // A client that cannot be served sees its connection close.
                LoopNews::Referred(socket, introduction) => {
                    let place = (introduction.address.clone(), self.state.address.to_string());
                    let _ = self.welcome(Box::new(socket), place, false, Some(introduction));
                }
                LoopNews::Guest(socket, address) => {
                    let place = (address, self.state.address.to_string());
                    let _ = self.welcome(Box::new(socket), place, false, None);
                }
                // If the store is not poisoned, the error dates from before it was reopened.
                LoopNews::Synced(Err(error)) if self.is_poisoned() => self.give_up_store(error),
                LoopNews::Synced(_) | LoopNews::Done => {}
            }
        }
    }
}
