//! The limits and the state that all connections of the HTTP and TLS listeners share.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::UnixStream;
use tokio::sync::{Semaphore, watch};

use super::body_memory::BodyMemory;
use super::reopening::StateSlot;
use super::state::sockets_max;
use super::tls::TlsConfig;
use super::worker_pool::{LoopEvent, LoopNotifier};

/// A client that is silent for this long has to reconnect.
pub(super) const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// The number of file descriptors budgeted per client: one for its socket, two for its socket pair
/// to the event loop, and three for other uses.
const FDS_PER_CLIENT: usize = 6;

/// The maximum number of clients on the HTTP and TLS listeners.
pub(super) fn connections_max() -> u64 {
    (sockets_max() / FDS_PER_CLIENT as u64).max(1)
}

/// The state shared by all connections of the HTTP and TLS listeners.
#[derive(Debug)]
pub(super) struct ListenerState {
    pub(super) server: StateSlot,
    notifier: LoopNotifier,
    pub(super) keys: Option<Arc<TlsConfig>>,
    pub(super) is_stopping: watch::Sender<bool>,
    /// Limits the number of connections.
    pub(super) slots: Arc<Semaphore>,
    /// Limits how many clients wait for a connection slot. Further clients wait in the listen
    /// backlog, where they take no file descriptors.
    pub(super) slot_waiters: Arc<Semaphore>,
    pub(super) memory: Arc<BodyMemory>,
    /// Counts the long-polling clients: each holds a reference.
    pub(super) waiting: Arc<()>,
    /// Counts the HTTP requests whose response has not begun: each holds a reference.
    pub(super) requests: Arc<()>,
    /// An HTTP write holds a permit from just before the event loop can run it until its reply has
    /// arrived. A stopping server closes the semaphore, and waits for these writes.
    pub(super) writes: Semaphore,
}

impl ListenerState {
    pub(super) fn new(
        server: StateSlot,
        notifier: LoopNotifier,
        keys: Option<Arc<TlsConfig>>,
    ) -> ListenerState {
        let (is_stopping, _) = watch::channel(false);
        let memory_max = server.with(|server| server.memory_max).unwrap_or_default();
        let slots = usize::try_from(connections_max()).unwrap_or(usize::MAX);
        ListenerState {
            server,
            notifier,
            keys,
            is_stopping,
            slots: Arc::new(Semaphore::new(slots.min(Semaphore::MAX_PERMITS))),
            slot_waiters: Arc::new(Semaphore::new((slots / 2).clamp(1, 64))),
            memory: Arc::new(BodyMemory::new(memory_max)),
            waiting: Arc::default(),
            requests: Arc::default(),
            writes: Semaphore::new(Semaphore::MAX_PERMITS),
        }
    }

    /// Whether an HTTP request is waiting for its response to begin.
    pub(super) fn has_requests(&self) -> bool {
        Arc::strong_count(&self.requests) > 1
    }

    /// Whether an HTTP write is waiting for its reply from the event loop.
    pub(super) fn has_writes(&self) -> bool {
        self.writes.available_permits() < Semaphore::MAX_PERMITS
    }

    /// Opens a connection to the event loop on behalf of the client at `address`.
    pub(super) fn connect_to_loop(&self, address: SocketAddr) -> io::Result<UnixStream> {
        let (ours, theirs) = std::os::unix::net::UnixStream::pair()?;
        ours.set_nonblocking(true)?;
        theirs.set_nonblocking(true)?;
        let theirs = mio::net::UnixStream::from_std(theirs);
        self.notifier.send(LoopEvent::Accepted(theirs, address.to_string()));
        UnixStream::from_std(ours)
    }
}
