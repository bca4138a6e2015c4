//! Wakes the threads and tasks that wait for the next write, so that they need not poll.
//!
//! Invariant: no write goes unnoticed. A writer makes its write visible and then checks for
//! waiters. A waiter registers and then reads the store. Both use sequentially consistent ordering,
//! so at least one of them sees the other.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering, fence};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

use crate::types::SeqNo;

/// Wakes the threads and tasks that wait for the next write.
#[derive(Debug, Default)]
pub(crate) struct WriteNotifier {
    /// The visible sequence number, shared with `StoreReader`. Change feed consumers read it here,
    /// because they do not keep the store open.
    visible: Arc<AtomicU64>,
    is_closed: AtomicBool,
    /// Whether any waiter has registered since the last notification.
    has_waiters: AtomicBool,
    waiters: Mutex<Waiters>,
    notified: Condvar,
}

#[derive(Debug, Default)]
struct Waiters {
    /// The registered waiters by id. An async task stores its waker here.
    waiting: BTreeMap<u64, Option<Waker>>,
    count: u64,
}

impl WriteNotifier {
    pub(super) fn new(visible: &Arc<AtomicU64>) -> WriteNotifier {
        WriteNotifier { visible: Arc::clone(visible), ..WriteNotifier::default() }
    }

    pub(crate) fn subscribe(self: &Arc<Self>) -> NextWrite {
        let mut waiters = self.waiters.lock();
        waiters.count += 1;
        let number = waiters.count;
        if !self.is_closed() {
            waiters.waiting.insert(number, None);
        }

        self.has_waiters.store(true, Ordering::SeqCst);
        fence(Ordering::SeqCst);
        NextWrite { notifier: Arc::clone(self), number }
    }

    pub(crate) fn visible(&self) -> SeqNo {
        SeqNo(self.visible.load(Ordering::SeqCst))
    }

    #[inline]
    pub(super) fn set_visible(&self, seqno: SeqNo) {
        self.visible.store(seqno.0, Ordering::SeqCst);
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::SeqCst)
    }

    /// Marks the store as closed, and wakes all waiters for the last time.
    pub(super) fn close(&self) {
        self.is_closed.store(true, Ordering::SeqCst);
        self.notify_all();
    }

    /// Wakes the waiters after the visible sequence number was set. Without waiters, this costs one
    /// atomic load.
    #[inline]
    pub(super) fn notify_if_waiting(&self) {
        if self.has_waiters.load(Ordering::SeqCst) {
            self.notify_all();
        }
    }

    #[cold]
    pub(crate) fn notify_all(&self) {
        let mut waiters = self.waiters.lock();
        self.has_waiters.store(false, Ordering::SeqCst);
        let waiting = std::mem::take(&mut waiters.waiting);
        drop(waiters);

        self.notified.notify_all();
        for waker in waiting.into_values().flatten() {
            waker.wake();
        }
    }
}

/// A handle for waiting until the next write to a store. A thread calls [`NextWrite::wait`], and a
/// task of any async runtime awaits the handle. Created by
/// [`Db::next_write`](crate::Db::next_write); it does not keep the store open.
#[derive(Debug)]
#[must_use = "a `NextWrite` does nothing unless you call `wait` or await it"]
pub struct NextWrite {
    notifier: Arc<WriteNotifier>,
    number: u64,
}

impl NextWrite {
    /// Blocks until the next write, but for at most `timeout`. Returns false if it timed out.
    pub fn wait(&self, timeout: Duration) -> bool {
        let waits = |waiters: &mut Waiters| waiters.waiting.contains_key(&self.number);
        let mut waiters = self.notifier.waiters.lock();
        self.notifier.notified.wait_while_for(&mut waiters, waits, timeout);
        !waits(&mut waiters)
    }
}

impl Future for NextWrite {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let mut waiters = self.notifier.waiters.lock();
        let Some(waker) = waiters.waiting.get_mut(&self.number) else { return Poll::Ready(()) };
        *waker = Some(context.waker().clone());
        Poll::Pending
    }
}

impl Drop for NextWrite {
    fn drop(&mut self) {
        // Keep the waker in a variable, so that it is dropped after the lock is released.
        let _waker = self.notifier.waiters.lock().waiting.remove(&self.number);
    }
}
