//! Connects a TLS connection to the server's event loop, which reads only plain sockets.

use std::future::pending;
use std::io;

use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::net::UnixStream;

/// Copies bytes between a TLS connection and the event loop, until the event loop closes its end. The
/// last reply arrives even if the event loop has refused the requests.
pub(crate) async fn relay_to_event_loop(socket: impl AsyncRead + AsyncWrite, upstream: UnixStream) {
    let (mut from_client, mut to_client) = tokio::io::split(socket);
    let (mut from_loop, mut to_loop) = upstream.into_split();
    let requests = async {
        // A client that has finished sending may still get replies.
        let _ = tokio::io::copy(&mut from_client, &mut to_loop).await;
        let _ = to_loop.shutdown().await;
        pending::<()>().await;
    };
    let replies = async {
        let copied = tokio::io::copy(&mut from_loop, &mut to_client).await;
        // Skip the shutdown after a write timeout: the client is not reading, so the shutdown would
        // time out too.
        if !copied.is_err_and(|error| error.kind() == io::ErrorKind::TimedOut) {
            let _ = to_client.shutdown().await;
        }
    };
    tokio::select! {
        () = requests => {}
        () = replies => {}
    }
}
