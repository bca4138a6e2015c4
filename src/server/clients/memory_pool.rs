//! Memory quotas for large values in transit to and from clients. Without a quota, concurrent large
//! values could take many times the server's memory limit, so clients take turns. Small requests
//! never wait for this memory.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// A memory quota shared by clients. One client may reserve more than the whole quota, provided
/// that no other client has reserved any.
#[derive(Debug)]
pub(crate) struct MemoryPool {
    taken: AtomicUsize,
    size: usize,
}

impl MemoryPool {
    pub(crate) fn new(size: usize) -> Arc<MemoryPool> {
        Arc::new(MemoryPool { taken: AtomicUsize::new(0), size })
    }

    pub(crate) fn taken(&self) -> usize {
        self.taken.load(Ordering::Acquire)
    }
}

/// A client's share of a pool, released on drop.
#[derive(Debug, Default)]
pub(crate) struct MemoryClaim {
    pool: Option<Arc<MemoryPool>>,
    held: usize,
    /// The bytes that the client's next request is known to need. They are granted all at once, so
    /// that two clients cannot deadlock by each holding a part of what they need.
    pub(crate) needed: usize,
}

impl MemoryClaim {
    pub(crate) fn held(&self) -> usize {
        self.held
    }

    /// Grows the claim to `needed` bytes or to `size`, whichever is larger. Returns whether the
    /// pool had room. A claim that already holds memory stays in its current pool, and `pool` is
    /// ignored.
    pub(crate) fn grow(&mut self, pool: &Arc<MemoryPool>, size: usize) -> bool {
        self.needed = self.needed.max(size);
        if self.held == 0 {
            self.pool = Some(Arc::clone(pool));
        }
        self.try_again()
    }

    /// Tries again to grow the claim to the needed size, in the same pool as before.
    #[inline]
    pub(crate) fn try_again(&mut self) -> bool {
        let Some(pool) = &self.pool else { return true };
        if self.needed <= self.held {
            return true;
        }

        let grown = |taken: usize| {
            let all = taken + self.needed - self.held;
            (all <= pool.size || taken == self.held).then_some(all)
        };
        let has_room = pool.taken.try_update(Ordering::AcqRel, Ordering::Acquire, grown).is_ok();
        if has_room {
            self.held = self.needed;
        }
        has_room
    }

    pub(crate) fn is_in(&self, pool: &Arc<MemoryPool>) -> bool {
        self.pool.as_ref().is_some_and(|own| Arc::ptr_eq(own, pool))
    }

    /// Releases all but `size` bytes.
    #[inline]
    pub(crate) fn shrink_to(&mut self, size: usize) {
        if size < self.held
            && let Some(pool) = &self.pool
        {
            pool.taken.fetch_sub(self.held - size, Ordering::AcqRel);
            self.held = size;
        }
    }
}

impl Drop for MemoryClaim {
    fn drop(&mut self) {
        self.shrink_to(0);
    }
}

/// A server's memory for large values.
#[derive(Debug)]
pub(crate) struct LargeValues {
    /// The pool for large values that are read into replies.
    pub(crate) replies: Arc<MemoryPool>,
    /// The pool for large values read by commands with a short reply, such as `EXISTS`. A slow
    /// client never holds this memory.
    pub(crate) lookups: Arc<MemoryPool>,
    /// A pool that admits one script at a time, if the process lacks the memory for several large ones.
    pub(crate) scripts: Arc<MemoryPool>,
    /// The pool for large requests while they arrive.
    requests: Arc<MemoryPool>,
    /// A pool that admits one more request at a time, of any size. A request's size becomes known
    /// only argument by argument, so without this pool all requests could be stuck half-received,
    /// each waiting for memory.
    overflow: Arc<MemoryPool>,
}

impl LargeValues {
    pub(crate) fn new(memory_max: usize) -> LargeValues {
        LargeValues {
            replies: MemoryPool::new(memory_max / 2),
            lookups: MemoryPool::new(memory_max / 8),
            scripts: MemoryPool::new(0),
            requests: MemoryPool::new(memory_max / 8),
            overflow: MemoryPool::new(0),
        }
    }

    /// Tries to reserve memory in `claim` for receiving a request of this size. Returns whether
    /// that succeeded.
    pub(crate) fn admit(&self, claim: &mut MemoryClaim, size: usize) -> bool {
        if size <= self.requests.size && claim.grow(&self.requests, size) {
            return true;
        }
        if claim.is_in(&self.overflow) {
            return claim.grow(&self.overflow, size);
        }

        let mut alone = MemoryClaim::default();
        if !alone.grow(&self.overflow, size) {
            return false;
        }
        *claim = alone;
        true
    }

    /// The total claimed memory, in bytes.
    pub(crate) fn taken(&self) -> usize {
        self.replies.taken() + self.lookups.taken() + self.requests.taken() + self.overflow.taken()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_request_can_always_grow_and_nothing_stays_claimed() {
        let large = LargeValues::new(800);
        let [mut a, mut b, mut c] = Default::default();
        assert!(large.admit(&mut a, 50) && large.admit(&mut b, 50));
        assert!(large.admit(&mut a, 90) && large.admit(&mut a, 5000));
        assert!(!large.admit(&mut b, 101) && !large.admit(&mut c, 51));
        drop(a);
        assert!(large.admit(&mut b, 101) && large.admit(&mut c, 51));
        drop((b, c));
        assert_eq!(large.taken(), 0);
    }
}
