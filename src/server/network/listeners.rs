//! The HTTP and TLS listeners. They have their own threads, but connect every client to the event
//! loop, so that execution, durability and permissions are handled in one place.
//!
//! ```text
//! TLS ──── socket pair ─────── event loop
//! HTTP ─── async RESP client ──────┘
//! ```

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, copy};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::{Builder, Runtime};
use tokio::time::timeout;
use tokio_io_timeout::TimeoutStream;

use super::body_memory::MemoryAccount;
use super::client_socket::{ClientHandle, ClientSocket, Reading};
use super::listener_state::ListenerState;
use super::tls::TlsConfig;
use crate::runtime::free_memory::{self, Demand};
use crate::server::execution::worker_pool::LoopNotifier;
use crate::server::http::HttpClient;
use crate::server::limits::IDLE_TIMEOUT;
use crate::server::request_error::TOO_MANY_CLIENTS;
use crate::server::state::count;
use crate::server::store::reopening::StateSlot;
use crate::sys::relay::relay_to_event_loop;
use crate::sys::sockets::keep_alive;
use crate::{Error, Result};

/// How long a TLS handshake may take.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// How long replies are still sent when the server stops.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(2);

/// The delay before retrying `accept` when there are no free file descriptors.
const RETRY: Duration = Duration::from_millis(100);

/// How long a new client waits for a free connection slot before it is rejected.
const SLOT_TIMEOUT: Duration = Duration::from_secs(1);

/// The running HTTP and TLS listeners.
#[derive(Debug)]
pub(crate) struct Listeners {
    state: Arc<ListenerState>,
    runtime: Runtime,
}

/// The protocol that a listener speaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ListenerProtocol {
    Redis,
    Http,
}

impl Listeners {
    /// Serves these listeners, with TLS if `keys` is given.
    ///
    /// # Errors
    /// If the operating system denies a resource.
    pub(crate) fn open(
        server: StateSlot,
        notifier: LoopNotifier,
        keys: Option<Arc<TlsConfig>>,
        listeners: Vec<(std::net::TcpListener, ListenerProtocol)>,
    ) -> Result<Listeners> {
        let failed = |error| Error::io("open", "the server's listeners", error);
        let runtime = Builder::new_multi_thread()
            .worker_threads(2)
            .thread_name("beach listener")
            .enable_all()
            .build()
            .map_err(failed)?;

        let state = Arc::new(ListenerState::new(server, notifier, keys));
        for (listener, protocol) in listeners {
            listener.set_nonblocking(true).map_err(failed)?;
            let _inside = runtime.enter();
            let listener = TcpListener::from_std(listener).map_err(failed)?;
            runtime.spawn(accept(Arc::clone(&state), listener, protocol));
        }
        Ok(Listeners { state, runtime })
    }

    pub(crate) fn state(&self) -> &ListenerState {
        &self.state
    }

    /// Accepts no more clients, and sends pending replies.
    pub(crate) fn close(self) {
        self.state.is_stopping.send_replace(true);
        let state = self.state;
        self.runtime.block_on(async {
            // Each connection has a receiver of `is_stopping` for as long as it lives.
            let _ = timeout(SHUTDOWN_GRACE, state.is_stopping.closed()).await;
        });
        // Remaining tasks are dropped, and with them their references to the store.
        self.runtime.shutdown_timeout(SHUTDOWN_GRACE);
    }
}

async fn accept(state: Arc<ListenerState>, listener: TcpListener, protocol: ListenerProtocol) {
    let mut end = state.is_stopping.subscribe();
    loop {
        let (waits, accepted) = tokio::select! {
            accepted = async {
                let waits = Arc::clone(&state.slot_waiters).acquire_owned().await;
                (waits, listener.accept().await)
            } => accepted,
            _ = end.wait_for(|is_stopping| *is_stopping) => return,
        };
        let Ok((socket, address)) = accepted else {
            tokio::time::sleep(RETRY).await;
            continue;
        };

        // Send small replies at once. If the option cannot be set, they are only delayed.
        let _ = socket.set_nodelay(true);
        let idle = state.server.with(|server| server.parameters.keep_alive());
        keep_alive(&socket, idle.unwrap_or_default());

        let state = Arc::clone(&state);
        tokio::spawn(async move {
            let slot = Arc::clone(&state.slots).acquire_owned();
            let slot = timeout(SLOT_TIMEOUT, slot).await.ok();
            // A client without a slot counts as waiting until it has been rejected.
            let waits = if slot.is_none() {
                Some(waits)
            } else {
                drop(waits);
                None
            };
            handle_connection(&state, socket, address, protocol, slot.is_some()).await;
            drop((slot, waits));
        });
    }
}

async fn handle_connection(
    state: &Arc<ListenerState>,
    socket: TcpStream,
    address: SocketAddr,
    protocol: ListenerProtocol,
    has_slot: bool,
) {
    let _here = state.is_stopping.subscribe();
    let socket = ClientSocket::new(socket, MemoryAccount::new(&state.memory));
    let handle = socket.handle();
    match &state.keys {
        None => serve(state, socket, handle, address, protocol, has_slot).await,
        Some(keys) => {
            // If the TLS handshake fails or times out, just close the connection.
            if let Ok(Ok(socket)) = timeout(HANDSHAKE_TIMEOUT, keys.acceptor().accept(socket)).await
            {
                serve(state, socket, handle, address, protocol, has_slot).await;
            }
        }
    }
}

/// Replies that there are too many clients, and closes the connection.
async fn reject(mut socket: impl AsyncRead + AsyncWrite + Unpin, protocol: ListenerProtocol) {
    let text = match protocol {
        ListenerProtocol::Redis => &format!("-{TOO_MANY_CLIENTS}\r\n"),
        ListenerProtocol::Http => {
            "HTTP/1.1 503 Service Unavailable\r\nConnection: close\r\nRetry-After: 1\r\nContent-Length: 0\r\n\r\n"
        }
    };
    let sent = async {
        socket.write_all(text.as_bytes()).await?;
        socket.shutdown().await?;
        // Closing a socket with unread input would discard the reply.
        copy(&mut socket, &mut tokio::io::sink()).await
    };
    let _ = timeout(SHUTDOWN_GRACE, sent).await;
}

async fn serve(
    state: &Arc<ListenerState>,
    socket: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    handle: Arc<ClientHandle>,
    address: SocketAddr,
    protocol: ListenerProtocol,
    has_slot: bool,
) {
    let mut socket = TimeoutStream::new(socket);
    // Unread replies take memory, so apply the idle timeout also to a client that does not read its
    // replies.
    let idle_s = state.server.with(|server| server.parameters.timeout_s()).filter(|it| *it > 0);
    socket.set_write_timeout(Some(
        idle_s.map_or(IDLE_TIMEOUT, Duration::from_secs).min(IDLE_TIMEOUT),
    ));
    let mut socket = Box::pin(socket);

    if !has_slot || !free_memory::has_room(1, Demand::Ordinary) {
        state.server.with(|server| count(&server.stats.rejected, 1));
        return reject(socket, protocol).await;
    }
    if protocol == ListenerProtocol::Redis {
        if let Ok(upstream) = state.connect_to_loop(address) {
            relay_to_event_loop(socket, upstream).await;
        }
        return;
    }

    serve_http(state, &mut socket, &handle, address).await;
    if *handle.reading.lock() == Reading::Refused {
        reject(socket, protocol).await;
    }
}

async fn serve_http(
    state: &Arc<ListenerState>,
    socket: impl AsyncRead + AsyncWrite + Unpin,
    handle: &Arc<ClientHandle>,
    address: SocketAddr,
) {
    let client = &HttpClient::new(state, address, Arc::clone(handle));
    *handle.reading.lock() = Reading::Headers(0);
    let service = service_fn(|request| async move {
        *handle.reading.lock() = Reading::Other;
        let response = client.handle(request).await;
        *handle.reading.lock() = Reading::Headers(0);
        response
    });
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(IDLE_TIMEOUT)
        .half_close(true)
        // Without vectored writes, hyper would copy a value before writing it, which would release
        // the value's memory permit too early.
        .writev(true)
        .serve_connection(TokioIo::new(socket), service);

    let mut connection = std::pin::pin!(connection);
    let mut end = state.is_stopping.subscribe();
    tokio::select! {
        // Ignore an error: it affects only this connection.
        _ = connection.as_mut() => return,
        _ = end.wait_for(|is_stopping| *is_stopping) => connection.as_mut().graceful_shutdown(),
    }
    let _ = connection.await;
}
