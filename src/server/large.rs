//! Memory for large values on their way to and from clients. All at once they would take many times what the server may
//! use, so clients take turns; small requests never wait for that.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Memory that clients share. One of them alone may exceed it.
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

/// A client's part of a pool, until it is dropped.
#[derive(Debug, Default)]
pub(crate) struct MemoryClaim {
    pool: Option<Arc<MemoryPool>>,
    held: usize,
    /// What its next request is known to need. It gets all of that at once, so that no two clients wait for each other's halves.
    pub(crate) wanted: usize,
}

impl MemoryClaim {
    pub(crate) fn held(&self) -> usize {
        self.held
    }

    /// Grows to what is wanted, and at least to `size`; returns whether there was room. It stays in one pool while it holds anything.
    pub(crate) fn grow(&mut self, pool: &Arc<MemoryPool>, size: usize) -> bool {
        self.wanted = self.wanted.max(size);
        if self.held == 0 {
            self.pool = Some(Arc::clone(pool));
        }
        self.try_again()
    }

    /// Grows to what is wanted, in the same pool as before.
    #[inline]
    pub(crate) fn try_again(&mut self) -> bool {
        let Some(pool) = self.pool.as_ref().filter(|_| self.wanted > self.held) else {
            return true;
        };
        let grown = |taken: usize| {
            let all = taken + self.wanted - self.held;
            (all <= pool.size || taken == self.held).then_some(all)
        };
        let has_room = pool.taken.fetch_update(Ordering::AcqRel, Ordering::Acquire, grown).is_ok();
        if has_room {
            self.held = self.wanted;
        }
        has_room
    }

    pub(crate) fn is_in(&self, pool: &Arc<MemoryPool>) -> bool {
        self.pool.as_ref().is_some_and(|own| Arc::ptr_eq(own, pool))
    }

    /// Gives back all but this much.
    #[inline]
    pub(crate) fn shrink_to(&mut self, size: usize) {
        if let Some(pool) = self.pool.as_ref().filter(|_| size < self.held) {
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
    /// For reading them, and for the replies.
    pub(crate) replies: Arc<MemoryPool>,
    /// For reading them in commands with a short reply, such as `EXISTS`: no slow client ever holds this.
    pub(crate) looks: Arc<MemoryPool>,
    /// For requests while they arrive.
    requests: Arc<MemoryPool>,
    /// For one more request, of any size. The size of a request is known only argument by argument: without this, all of them
    /// might be stuck half-way.
    overflow: Arc<MemoryPool>,
}

impl LargeValues {
    pub(crate) fn new(memory_max: usize) -> LargeValues {
        let [replies, looks, requests, overflow] =
            [memory_max / 2, memory_max / 8, memory_max / 8, 0].map(MemoryPool::new);
        LargeValues { replies, looks, requests, overflow }
    }

    /// Whether a request of this size may arrive; `claim` then covers it.
    pub(crate) fn admit(&self, claim: &mut MemoryClaim, size: usize) -> bool {
        if size <= self.requests.size && claim.grow(&self.requests, size) {
            return true;
        }
        if claim.is_in(&self.overflow) {
            return claim.grow(&self.overflow, size);
        }
        let mut alone = MemoryClaim::default();
        alone.grow(&self.overflow, size).then(|| *claim = alone).is_some()
    }

    /// All that is claimed, in bytes.
    pub(crate) fn taken(&self) -> usize {
        self.replies.taken() + self.looks.taken() + self.requests.taken() + self.overflow.taken()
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
