//! The socket of an HTTP or TLS client. It detects a client that has stopped reading or sending.

use std::future::poll_fn;
use std::io::{self, ErrorKind, IoSlice};
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::FutureExt as _;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Sleep, sleep};

use super::body_memory::MemoryAccount;
use crate::runtime::free_memory::{self, Demand};

/// Larger HTTP headers are read only while the process has memory to spare.
const USUAL_HEADER_SIZE: usize = 16 << 10;

/// A client that pauses for this long loses its memory, if another client is waiting for it.
pub(crate) const PAUSE_MAX: Duration = Duration::from_secs(3);

/// The interval at which a condition is checked again if no event announces its change.
pub(crate) const RECHECK_INTERVAL: Duration = Duration::from_millis(250);

/// A client's socket. A write fails if it is blocked for [`PAUSE_MAX`] and the client holds memory
/// that another client is waiting for.
#[derive(Debug)]
pub(crate) struct ClientSocket {
    /// The lock lets a request's handler examine the socket while hyper owns it.
    stream: Arc<Mutex<TcpStream>>,
    handle: Arc<ClientHandle>,
    /// The timer that runs while a write is blocked.
    pause: Option<Pin<Box<Sleep>>>,
}

/// The view that request handlers have of their client. It does not keep the socket open.
#[derive(Debug)]
pub(crate) struct ClientHandle {
    stream: Weak<Mutex<TcpStream>>,
    pub(crate) memory: MemoryAccount,
    pub(crate) reading: Mutex<Reading>,
}

/// The part of a request that a client is sending.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reading {
    /// HTTP headers, of which this many bytes have arrived.
    Headers(usize),
    /// HTTP headers that do not fit into memory.
    Refused,
    Other,
}

impl ClientSocket {
    pub(crate) fn new(stream: TcpStream, memory: MemoryAccount) -> ClientSocket {
        let stream = Arc::new(Mutex::new(stream));
        let handle = Arc::new(ClientHandle {
            stream: Arc::downgrade(&stream),
            memory,
            reading: Mutex::new(Reading::Other),
        });
        ClientSocket { stream, handle, pause: None }
    }

    pub(crate) fn handle(&self) -> Arc<ClientHandle> {
        Arc::clone(&self.handle)
    }

    /// Returns the result of a write, or an error if the client has paused for too long.
    fn limit_pause(
        &mut self,
        cx: &mut Context<'_>,
        written: Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        if written.is_ready() {
            self.pause = None;
            return written;
        }
        let pause = self.pause.get_or_insert_with(|| Box::pin(sleep(PAUSE_MAX)));
        loop {
            ready!(pause.as_mut().poll(cx));
            if self.handle.memory.blocks_others() {
                return Poll::Ready(Err(ErrorKind::TimedOut.into()));
            }
            pause.set(sleep(RECHECK_INTERVAL));
        }
    }
}

impl ClientHandle {
    /// Whether the client has closed its sending side. The client has then probably disconnected,
    /// but it may also be waiting for the response. Only a write can tell these cases apart.
    pub(crate) fn is_read_closed(&self) -> bool {
        let Some(stream) = self.stream.upgrade() else { return true };
        let ready = stream.lock().ready(Interest::READABLE).now_or_never();
        matches!(ready, Some(Ok(ready)) if ready.is_read_closed())
    }

    /// Waits until [`ClientHandle::is_read_closed`] holds. Call this only between the end of a
    /// request and the end of its response, because it replaces the waker of a pending read.
    pub(crate) async fn read_closed(&self) {
        loop {
            let readable = poll_fn(|cx| {
                let Some(stream) = self.stream.upgrade() else { return Poll::Ready(()) };
                stream.lock().poll_read_ready(cx).map(drop)
            });
            readable.await;
            if self.is_read_closed() {
                return;
            }
            // Unread input, such as a pipelined request, keeps the socket readable.
            sleep(RECHECK_INTERVAL).await;
        }
    }
}

impl AsyncRead for ClientSocket {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let size_before = buffer.filled().len();
        ready!(Pin::new(&mut *self.stream.lock()).poll_read(cx, buffer))?;

        let mut reading = self.handle.reading.lock();
        if let Reading::Headers(size) = &mut *reading {
            *size += buffer.filled().len() - size_before;
            if *size > USUAL_HEADER_SIZE && !free_memory::has_room(*size, Demand::Anonymous) {
                *reading = Reading::Refused;
                buffer.set_filled(size_before);
                return Poll::Ready(Err(ErrorKind::OutOfMemory.into()));
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for ClientSocket {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut *self.stream.lock()).poll_write(cx, bytes);
        self.get_mut().limit_pause(cx, written)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut *self.stream.lock()).poll_write_vectored(cx, slices);
        self.get_mut().limit_pause(cx, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.lock().is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.stream.lock()).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.stream.lock()).poll_shutdown(cx)
    }
}
