//! Lazy opening and eviction of SSTables and their files.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use arc_swap::{ArcSwapOption, Guard};
use parking_lot::Mutex;

use crate::error::Result;

/// A resource that is opened on first use. It stays open while a caller holds it.
#[derive(Debug)]
pub(crate) struct OnDemand<T> {
    opened: ArcSwapOption<T>,
    /// Held while the resource is being opened.
    opening: Mutex<()>,
    /// Whether the resource was used since the last eviction check.
    used: AtomicBool,
}

impl<T> OnDemand<T> {
    pub(crate) fn closed() -> OnDemand<T> {
        OnDemand {
            opened: ArcSwapOption::empty(),
            opening: Mutex::new(()),
            used: AtomicBool::new(false),
        }
    }

    pub(crate) fn is_open(&self) -> bool {
        self.opened.load().is_some()
    }

    /// Returns the resource in a short-lived guard, which is cheaper than an `Arc`. The guard is
    /// never empty.
    ///
    /// If the resource is closed, calls `open`, and then `register` to add it to its eviction
    /// queue.
    #[inline]
    pub(crate) fn get(
        &self,
        open: impl FnOnce() -> Result<T>,
        register: impl FnOnce(),
    ) -> Result<Guard<Option<Arc<T>>>> {
        let opened = self.get_if_open();
        if opened.is_none() {
            return self.open(open, register).map(|opened| Guard::from_inner(Some(opened)));
        }
        Ok(opened)
    }

    /// Like [`OnDemand::get`], but the guard is empty if the resource is closed.
    #[inline]
    pub(crate) fn get_if_open(&self) -> Guard<Option<Arc<T>>> {
        let opened = self.opened.load();
        if opened.is_some() && !self.used.load(Ordering::Relaxed) {
            self.used.store(true, Ordering::Relaxed);
        }
        opened
    }

    #[cold]
    fn open(&self, open: impl FnOnce() -> Result<T>, register: impl FnOnce()) -> Result<Arc<T>> {
        let opening = self.opening.lock();
        if let Some(opened) = self.opened.load_full() {
            return Ok(opened);
        }

        let opened = Arc::new(open()?);
        self.used.store(true, Ordering::Relaxed);
        self.opened.store(Some(Arc::clone(&opened)));
        drop(opening);
        register();
        Ok(opened)
    }

    /// Closes the resource unless it was used since the last call. Returns whether it is now
    /// closed.
    pub(super) fn close_if_unused(&self) -> bool {
        let unused = !self.used.swap(false, Ordering::Relaxed);
        if unused {
            self.opened.store(None);
        }
        unused
    }
}

/// An item that an [`EvictionQueue`] can close.
pub(crate) trait Closable {
    type Opened;

    fn on_demand(&self) -> &OnDemand<Self::Opened>;
}

/// All open items of one kind, with the next candidate for eviction first.
#[derive(Debug)]
pub(crate) struct EvictionQueue<T>(Mutex<VecDeque<Weak<T>>>);

impl<T> Default for EvictionQueue<T> {
    fn default() -> EvictionQueue<T> {
        EvictionQueue(Mutex::default())
    }
}

impl<T: Closable> EvictionQueue<T> {
    /// Adds a newly opened item. Then closes other items, least recently used first, until
    /// `is_over_limit` returns `false` for the number of open items.
    pub(crate) fn add(&self, new: &Arc<T>, is_over_limit: impl Fn(usize) -> bool) {
        let mut open = self.0.lock();
        open.push_back(Arc::downgrade(new));

        // Remove the entries of dropped items. Doing so only when the length is a power of two
        // keeps the cost negligible.
        if open.len().is_power_of_two() {
            open.retain(|one| one.strong_count() > 0);
        }

        // Each item may need two visits, because the first only clears its `used` flag.
        let mut visits = 2 * open.len();
        while visits > 0 && open.len() > 1 && is_over_limit(open.len()) {
            visits -= 1;
            let Some(candidate) = open.pop_front() else { break };
            let Some(item) = candidate.upgrade() else { continue };
            let is_closed = !Arc::ptr_eq(&item, new) && item.on_demand().close_if_unused();
            if !is_closed {
                open.push_back(candidate);
            }
        }
    }
}
