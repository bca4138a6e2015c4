//! The limits and the state that all connections of the HTTP and TLS listeners share.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::UnixStream;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::timeout;

use super::reopening::StateSlot;
use super::state::sockets_max;
use super::tls::TlsConfig;
use super::worker_pool::{LoopEvent, LoopNotifier};

/// A client that is silent for this long has to reconnect.
pub(super) const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// The number of file descriptors budgeted per client: one for its socket, two for its socket pair
/// to the event loop, and three for other uses.
const FDS_PER_CLIENT: usize = 6;

/// Size classes for values and request bodies, as (maximum size, divisor). Each class has its own
/// share of memory: the memory limit divided by the divisor. Large values that wait for slow
/// clients therefore cannot use up the memory for small values.
pub(super) const SHARES: [(usize, usize); 3] = [(64 << 10, 8), (4 << 20, 4), (usize::MAX, 2)];

/// The maximum number of clients on the HTTP and TLS listeners.
pub(super) fn connections_max() -> u64 {
    (sockets_max() / FDS_PER_CLIENT as u64).max(1)
}

/// The memory for one size class of values and bodies. One permit is one KiB.
#[derive(Debug)]
struct MemoryShare {
    size_max: usize,
    permits: Arc<Semaphore>,
    all: u32,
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
    memory: [MemoryShare; 3],
    /// Counts the long-polling clients: each holds a reference.
    pub(super) waiting: Arc<()>,
}

impl ListenerState {
    pub(super) fn new(
        server: StateSlot,
        notifier: LoopNotifier,
        keys: Option<Arc<TlsConfig>>,
    ) -> ListenerState {
        let (is_stopping, _) = watch::channel(false);
        let memory_max = server.with(|server| server.memory_max).unwrap_or_default();
        let share = |(size_max, part): (usize, usize)| {
            let all = u32::try_from(memory_max / 1024 / part).unwrap_or(u32::MAX).clamp(1, 1 << 28);
            MemoryShare { size_max, permits: Arc::new(Semaphore::new(all as usize)), all }
        };
        let slots = usize::try_from(connections_max()).unwrap_or(usize::MAX);
        ListenerState {
            server,
            notifier,
            keys,
            is_stopping,
            slots: Arc::new(Semaphore::new(slots.min(Semaphore::MAX_PERMITS))),
            slot_waiters: Arc::new(Semaphore::new((slots / 2).clamp(1, 64))),
            memory: SHARES.map(share),
            waiting: Arc::default(),
        }
    }

    /// Waits for a permit to hold `size` bytes in memory. Returns `None` if slow clients keep the
    /// memory for a minute.
    pub(super) async fn acquire_memory(&self, size: usize) -> Option<OwnedSemaphorePermit> {
        let share = self.memory.iter().find(|share| size <= share.size_max)?;
        let size = u32::try_from(size / 1024).unwrap_or(u32::MAX).clamp(1, share.all);
        timeout(IDLE_TIMEOUT, Arc::clone(&share.permits).acquire_many_owned(size)).await.ok()?.ok()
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
