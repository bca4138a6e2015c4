//! [`WriteFuture`], the result of a write that does not block.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use parking_lot::Mutex;

use crate::error::{Error, Result};
use crate::types::SeqNo;

/// The result of [`Db::write_async`](crate::Db::write_async). It works with any async runtime.
///
/// The write is queued before this future is returned. Dropping the future does not cancel the
/// write; it only discards the result.
#[derive(Debug)]
#[must_use = "await the future to learn whether the write succeeded"]
pub struct WriteFuture {
    state: Arc<Mutex<FutureState>>,
}

#[derive(Debug, Default)]
struct FutureState {
    result: Option<Result<SeqNo>>,
    waker: Option<Waker>,
}

impl WriteFuture {
    /// Returns a pending future, and the function that completes it.
    pub(crate) fn pending() -> (WriteFuture, impl FnOnce(Result<SeqNo>) + Send + 'static) {
        let state = Arc::new(Mutex::new(FutureState::default()));
        let future = WriteFuture { state: Arc::clone(&state) };
        let complete = move |result| {
            let mut state = state.lock();
            state.result = Some(result);
            let waker = state.waker.take();
            // A waker may poll the future at once, so the lock must be free by then.
            drop(state);
            if let Some(waker) = waker {
                waker.wake();
            }
        };
        (future, complete)
    }

    /// Returns the future of a write that was rejected before it was queued.
    pub(crate) fn failed(error: Error) -> WriteFuture {
        let state = FutureState { result: Some(Err(error)), waker: None };
        WriteFuture { state: Arc::new(Mutex::new(state)) }
    }
}

impl Future for WriteFuture {
    type Output = Result<SeqNo>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<SeqNo>> {
        let mut state = self.state.lock();
        if let Some(result) = &state.result {
            return Poll::Ready(result.clone());
        }
        state.waker = Some(context.waker().clone());
        Poll::Pending
    }
}
