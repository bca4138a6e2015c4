//! Raft's async runtime in the simulation: one thread, simulated time, and no randomness that the
//! seed does not determine.

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use openraft::AsyncRuntime;
use openraft::rt::deterministic_rng::DeterministicRng;
use openraft::rt::watch::{RecvError, SendError, Watch, WatchReceiver, WatchSender};
use openraft_rt_tokio::TokioRuntime;
use tokio::sync::{Notify, watch};
use tokio::task::unconstrained;

type SeededRuntime = DeterministicRng<TokioRuntime>;

thread_local! {
    /// The seed of the next random number generator.
    static SEED: Cell<u64> = const { Cell::new(0) };
}

/// Tokio with a paused clock, which jumps to the next timer whenever all tasks wait. Only the
/// full tier can pause the clock.
#[derive(Debug)]
pub struct SimRuntime(tokio::runtime::Runtime);

impl SimRuntime {
    pub(in crate::cluster) fn with_seed(seed: u64) -> SimRuntime {
        SEED.set(seed << 32);
        let mut builder = tokio::runtime::Builder::new_current_thread();
        #[cfg(feature = "full-tests")]
        builder.start_paused(true);
        SimRuntime(builder.enable_time().build().expect("a runtime"))
    }
}

impl AsyncRuntime for SimRuntime {
    type JoinError = tokio::task::JoinError;
    type JoinHandle<T: Send + 'static> = tokio::task::JoinHandle<T>;
    type Sleep = tokio::time::Sleep;
    type Instant = <TokioRuntime as AsyncRuntime>::Instant;
    type TimeoutError = tokio::time::error::Elapsed;
    type Timeout<R, T: Future<Output = R> + Send> = tokio::time::Timeout<T>;
    type ThreadLocalRng = <SeededRuntime as AsyncRuntime>::ThreadLocalRng;
    type Mpsc = <TokioRuntime as AsyncRuntime>::Mpsc;
    type Watch = OrderedWatch;
    type Oneshot = <TokioRuntime as AsyncRuntime>::Oneshot;
    type Mutex<T: Send + 'static> = <TokioRuntime as AsyncRuntime>::Mutex<T>;

    fn spawn<T: Future<Output: Send> + Send + 'static>(future: T) -> Self::JoinHandle<T::Output> {
        tokio::spawn(future)
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        TokioRuntime::sleep(duration)
    }

    fn sleep_until(deadline: Self::Instant) -> Self::Sleep {
        TokioRuntime::sleep_until(deadline)
    }

    fn timeout<R, F: Future<Output = R> + Send>(limit: Duration, future: F) -> Self::Timeout<R, F> {
        TokioRuntime::timeout(limit, future)
    }

    fn timeout_at<R, F: Future<Output = R> + Send>(
        at: Self::Instant,
        future: F,
    ) -> Self::Timeout<R, F> {
        TokioRuntime::timeout_at(at, future)
    }

    fn is_panic(error: &Self::JoinError) -> bool {
        error.is_panic()
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        let seed = SEED.replace(SEED.get() + 1);
        let rng = SeededRuntime::scope(seed, async { SeededRuntime::thread_rng() });
        rng.now_or_never().expect("the future does not wait")
    }

    fn new(_threads: usize) -> SimRuntime {
        SimRuntime::with_seed(0)
    }

    fn block_on<F: Future<Output = T>, T>(&mut self, future: F) -> T {
        self.0.block_on(future)
    }
}

/// A watch channel that wakes its receivers in order. Tokio's own wakes them in a random order.
#[derive(Debug)]
pub struct OrderedWatch;

/// Wakes the receivers when a sender is dropped, because the channel may have closed.
#[derive(Clone, Debug, Default)]
struct WakeOnDrop(Arc<Notify>);

impl Drop for WakeOnDrop {
    fn drop(&mut self) {
        self.0.notify_waiters();
    }
}

#[derive(Debug)]
pub struct OrderedSender<T> {
    channel: watch::Sender<T>,
    waker: WakeOnDrop,
}

#[derive(Debug)]
pub struct OrderedReceiver<T> {
    channel: watch::Receiver<T>,
    wakeups: Arc<Notify>,
}

impl<T> Clone for OrderedSender<T> {
    fn clone(&self) -> Self {
        OrderedSender { channel: self.channel.clone(), waker: self.waker.clone() }
    }
}

impl<T> Clone for OrderedReceiver<T> {
    fn clone(&self) -> Self {
        OrderedReceiver { channel: self.channel.clone(), wakeups: Arc::clone(&self.wakeups) }
    }
}

impl Watch for OrderedWatch {
    type Sender<T: Send + Sync> = OrderedSender<T>;
    type Receiver<T: Send + Sync> = OrderedReceiver<T>;
    type Ref<'a, T: Send + 'a> = watch::Ref<'a, T>;

    fn channel<T: Send + Sync>(first: T) -> (OrderedSender<T>, OrderedReceiver<T>) {
        let sender =
            OrderedSender { channel: watch::Sender::new(first), waker: WakeOnDrop::default() };
        let receiver = sender.subscribe();
        (sender, receiver)
    }
}

impl<T: Send + Sync> WatchSender<OrderedWatch, T> for OrderedSender<T> {
    fn send(&self, value: T) -> Result<(), SendError<T>> {
        self.channel.send(value).map_err(|error| SendError(error.0))?;
        self.waker.0.notify_waiters();
        Ok(())
    }

    fn send_if_modified<F: FnOnce(&mut T) -> bool>(&self, modify: F) -> bool {
        let is_modified = self.channel.send_if_modified(modify);
        if is_modified {
            self.waker.0.notify_waiters();
        }
        is_modified
    }

    fn borrow_watched(&self) -> <OrderedWatch as Watch>::Ref<'_, T> {
        self.channel.borrow()
    }

    fn subscribe(&self) -> <OrderedWatch as Watch>::Receiver<T> {
        OrderedReceiver { channel: self.channel.subscribe(), wakeups: Arc::clone(&self.waker.0) }
    }
}

impl<T: Send + Sync> WatchReceiver<OrderedWatch, T> for OrderedReceiver<T> {
    async fn changed(&mut self) -> Result<(), RecvError> {
        loop {
            if let Some(changed) = unconstrained(self.channel.changed()).now_or_never() {
                return changed.map_err(|_| RecvError(()));
            }
            self.wakeups.notified().await;
        }
    }

    fn borrow_watched(&self) -> <OrderedWatch as Watch>::Ref<'_, T> {
        self.channel.borrow()
    }

    fn borrow_and_update(&mut self) -> <OrderedWatch as Watch>::Ref<'_, T> {
        self.channel.borrow_and_update()
    }
}
