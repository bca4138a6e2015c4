//! The memory for HTTP bodies in transit, and each connection's part of it.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use crate::server::limits::IDLE_TIMEOUT;

/// Size classes for values and request bodies, as (maximum size, divisor). Each class has its own
/// share of memory: the memory limit divided by the divisor. Large values that wait for slow
/// clients therefore cannot use up the memory for small values.
pub(crate) const SHARES: [(usize, usize); 3] = [(64 << 10, 8), (4 << 20, 4), (usize::MAX, 2)];

/// The index of the change feed's share, which follows the size classes. Consumers therefore never
/// take memory from other requests.
const FEED: usize = SHARES.len();

/// The change feed's share is the memory limit divided by this number.
const FEED_DIVISOR: usize = 8;

/// One share of the memory. One permit is one KiB.
#[derive(Debug)]
struct MemoryShare {
    permits: Arc<Semaphore>,
    all: u32,
    /// Each request that waits for permits holds a reference.
    waiting: Arc<()>,
}

/// The memory for the bodies of all connections.
#[derive(Debug)]
pub(crate) struct BodyMemory([MemoryShare; FEED + 1]);

/// One connection's use of a share, counted in references.
#[derive(Debug, Default)]
struct ShareUsage {
    held: Arc<()>,
    waiting: Arc<()>,
}

/// One connection's access to the [`BodyMemory`].
#[derive(Debug)]
pub(crate) struct MemoryAccount {
    memory: Arc<BodyMemory>,
    usage: [ShareUsage; FEED + 1],
}

/// Reserved memory, which is released on drop.
#[derive(Debug)]
pub(crate) struct MemoryPermit {
    _permit: OwnedSemaphorePermit,
    _held: Arc<()>,
}

impl BodyMemory {
    pub(crate) fn new(memory_max: usize) -> BodyMemory {
        BodyMemory(std::array::from_fn(|index| {
            let divisor = SHARES.get(index).map_or(FEED_DIVISOR, |(_, divisor)| *divisor);
            let all = u32::try_from(memory_max / 1024 / divisor).unwrap_or(u32::MAX);
            let all = all.clamp(1, 1 << 28);
            let permits = Arc::new(Semaphore::new(all as usize));
            MemoryShare { permits, all, waiting: Arc::default() }
        }))
    }
}

impl MemoryAccount {
    pub(crate) fn new(memory: &Arc<BodyMemory>) -> MemoryAccount {
        MemoryAccount { memory: Arc::clone(memory), usage: Default::default() }
    }

    /// Waits for a permit to hold a body of `size` bytes. Returns `None` if slow clients keep the
    /// memory for a minute.
    pub(crate) async fn acquire(&self, size: usize) -> Option<MemoryPermit> {
        let index = SHARES.iter().position(|(size_max, _)| size <= *size_max)?;
        self.acquire_from(index, size).await
    }

    /// As [`MemoryAccount::acquire`], for `size` bytes of the change feed.
    pub(crate) async fn acquire_for_feed(&self, size: usize) -> Option<MemoryPermit> {
        self.acquire_from(FEED, size).await
    }

    /// Whether this connection holds memory that another connection is waiting for.
    pub(crate) fn blocks_others(&self) -> bool {
        self.memory.0.iter().zip(&self.usage).any(|(share, own)| {
            Arc::strong_count(&own.held) > 1
                && Arc::strong_count(&share.waiting) > Arc::strong_count(&own.waiting)
        })
    }

    async fn acquire_from(&self, index: usize, size: usize) -> Option<MemoryPermit> {
        let share = &self.memory.0[index];
        let own = &self.usage[index];
        let kib = u32::try_from(size / 1024).unwrap_or(u32::MAX).clamp(1, share.all);
        let permit = match Arc::clone(&share.permits).try_acquire_many_owned(kib) {
            Ok(permit) => permit,
            Err(_) => {
                let _waiting = (Arc::clone(&own.waiting), Arc::clone(&share.waiting));
                let permit = Arc::clone(&share.permits).acquire_many_owned(kib);
                timeout(IDLE_TIMEOUT, permit).await.ok()?.ok()?
            }
        };
        Some(MemoryPermit { _permit: permit, _held: Arc::clone(&own.held) })
    }
}
