//! The state that all connections of the HTTP and TLS listeners share.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::net::UnixStream;
use tokio::sync::{Semaphore, watch};

use super::body_memory::BodyMemory;
use super::tls::TlsConfig;
use crate::runtime::Runtime as _;
use crate::server::clients::cursors::ScanCursors;
use crate::server::execution::worker_pool::{LoopEvent, LoopNotifier};
use crate::server::limits::connections_max;
use crate::server::store::reopening::StateSlot;

/// The state shared by all connections of the HTTP and TLS listeners.
#[derive(Debug)]
pub(crate) struct ListenerState {
    pub(crate) server: StateSlot,
    notifier: LoopNotifier,
    pub(crate) keys: Option<Arc<TlsConfig>>,
    pub(crate) is_stopping: watch::Sender<bool>,
    /// Limits the number of connections.
    pub(crate) slots: Arc<Semaphore>,
    /// Limits how many clients wait for a connection slot. Further clients wait in the listen
    /// backlog, where they take no file descriptors.
    pub(crate) slot_waiters: Arc<Semaphore>,
    pub(crate) memory: Arc<BodyMemory>,
    /// The queries of next pages that are too long for a URL.
    pub(crate) cursors: Mutex<ScanCursors>,
    /// Counts the long-polling clients: each holds a reference.
    pub(crate) waiting: Arc<()>,
    /// Counts the HTTP requests whose response has not begun: each holds a reference.
    pub(crate) requests: Arc<()>,
    /// An HTTP write holds a permit from just before the event loop can run it until its reply has
    /// arrived. A stopping server closes the semaphore, and waits for these writes.
    pub(crate) writes: Semaphore,
}

impl ListenerState {
    pub(crate) fn new(
        server: StateSlot,
        notifier: LoopNotifier,
        keys: Option<Arc<TlsConfig>>,
    ) -> ListenerState {
        let (is_stopping, _) = watch::channel(false);
        let memory_max = server.with(|server| server.memory_max).unwrap_or_default();
        let seed = server.with(|server| server.runtime.random_u64()).unwrap_or_default();
        let slots = usize::try_from(connections_max()).unwrap_or(usize::MAX);
        ListenerState {
            server,
            notifier,
            keys,
            is_stopping,
            slots: Arc::new(Semaphore::new(slots.min(Semaphore::MAX_PERMITS))),
            slot_waiters: Arc::new(Semaphore::new((slots / 2).clamp(1, 64))),
            memory: Arc::new(BodyMemory::new(memory_max)),
            cursors: Mutex::new(ScanCursors::new(seed)),
            waiting: Arc::default(),
            requests: Arc::default(),
            writes: Semaphore::new(Semaphore::MAX_PERMITS),
        }
    }

    /// Whether an HTTP request is waiting for its response to begin.
    pub(crate) fn has_requests(&self) -> bool {
        Arc::strong_count(&self.requests) > 1
    }

    /// Whether an HTTP write is waiting for its reply from the event loop.
    pub(crate) fn has_writes(&self) -> bool {
        self.writes.available_permits() < Semaphore::MAX_PERMITS
    }

    /// Opens a connection to the event loop on behalf of the client at `address`.
    pub(crate) fn connect_to_loop(&self, address: SocketAddr) -> io::Result<UnixStream> {
        let (ours, theirs) = std::os::unix::net::UnixStream::pair()?;
        ours.set_nonblocking(true)?;
        theirs.set_nonblocking(true)?;
        let theirs = mio::net::UnixStream::from_std(theirs);
        self.notifier.send(LoopEvent::Accepted(theirs, address.to_string()));
        UnixStream::from_std(ours)
    }
}
