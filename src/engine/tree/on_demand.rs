//! What is opened when it is used, and closed when there is too much of it.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use arc_swap::{ArcSwapOption, Guard};
use parking_lot::Mutex;

use crate::error::Result;

/// Something that is opened by whoever uses it. A user keeps it open.
#[derive(Debug)]
pub(crate) struct OnDemand<T> {
    opened: ArcSwapOption<T>,
    /// Held while it is being opened.
    opening: Mutex<()>,
    /// Whether it was used since the last search for something to close.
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

    /// It, for a short time: cheaper than an `Arc`. Never empty. If it was closed, `open` opens it, and after that
    /// `announce` puts it into its queue.
    #[inline]
    pub(crate) fn get(
        &self,
        open: impl FnOnce() -> Result<T>,
        announce: impl FnOnce(),
    ) -> Result<Guard<Option<Arc<T>>>> {
        let opened = self.opened.load();
        if opened.is_none() {
            return self.open(open, announce).map(|opened| Guard::from_inner(Some(opened)));
        }
        if !self.used.load(Ordering::Relaxed) {
            self.used.store(true, Ordering::Relaxed);
        }
        Ok(opened)
    }

    #[cold]
    fn open(&self, open: impl FnOnce() -> Result<T>, announce: impl FnOnce()) -> Result<Arc<T>> {
        let opening = self.opening.lock();
        if let Some(opened) = self.opened.load_full() {
            return Ok(opened);
        }
        let opened = Arc::new(open()?);
        self.used.store(true, Ordering::Relaxed);
        self.opened.store(Some(Arc::clone(&opened)));
        drop(opening);
        announce();
        Ok(opened)
    }

    /// Closes it unless it was used since the last call; returns whether it is closed now.
    pub(super) fn close_if_unused(&self) -> bool {
        let unused = !self.used.swap(false, Ordering::Relaxed);
        if unused {
            self.opened.store(None);
        }
        unused
    }
}

/// What an [`OpenQueue`] closes.
pub(crate) trait Closable {
    type Opened;

    fn on_demand(&self) -> &OnDemand<Self::Opened>;
}

/// Everything of one kind that is open; the next candidate for closing comes first.
#[derive(Debug)]
pub(crate) struct OpenQueue<T>(Mutex<VecDeque<Weak<T>>>);

impl<T> Default for OpenQueue<T> {
    fn default() -> OpenQueue<T> {
        OpenQueue(Mutex::default())
    }
}

impl<T: Closable> OpenQueue<T> {
    /// Adds what was just opened, and closes the least recently used others while there is too much, given their number.
    pub(crate) fn add(&self, new: &Arc<T>, has_too_much: impl Fn(usize) -> bool) {
        let mut open = self.0.lock();
        open.push_back(Arc::downgrade(new));
        // So seldom that it costs nothing, those that are gone are forgotten.
        if open.len().is_power_of_two() {
            open.retain(|one| one.strong_count() > 0);
        }
        // Each of the others may need two looks: the first clears its `used` flag.
        let mut looks = 2 * open.len();
        while looks > 0 && open.len() > 1 && has_too_much(open.len()) {
            looks -= 1;
            let Some(candidate) = open.pop_front() else { break };
            let stays = candidate.upgrade().is_some_and(|candidate| {
                Arc::ptr_eq(&candidate, new) || !candidate.on_demand().close_if_unused()
            });
            if stays {
                open.push_back(candidate);
            }
        }
    }
}
