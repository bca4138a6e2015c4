//! The ways to reach the server besides plain TCP: the HTTP and TLS listeners, and the Unix socket.

pub(super) mod body_memory;
pub(super) mod client_socket;
pub(super) mod listener_state;
pub(super) mod listeners;
pub(super) mod tls;
pub(super) mod unix_socket;
