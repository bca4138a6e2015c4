//! Operations on sockets that the standard library lacks.

use std::os::fd::AsFd;
use std::time::Duration;

use rustix::net::{listen, sockopt};

/// The listen backlog: how many new connections may wait to be accepted. The system may allow
/// fewer. When the backlog is full, clients retry a second later.
const BACKLOG: i32 = 1024;

/// Raises the listen backlog above the standard library's default, so that more clients can connect
/// at once.
///
/// # Errors
/// Any error from the operating system.
pub fn raise_backlog(listener: &impl AsFd) -> std::io::Result<()> {
    Ok(listen(listener, BACKLOG)?)
}

/// Enables TCP keepalive after the connection has been idle for `idle`; zero disables it. Keepalive
/// detects a dead peer and stops firewalls from dropping the connection. Options that the system
/// does not support are ignored.
pub fn keep_alive(socket: &impl AsFd, idle: Duration) {
    let _ = sockopt::set_socket_keepalive(socket, !idle.is_zero());
    if !idle.is_zero() {
        let _ = sockopt::set_tcp_keepidle(socket, idle);
        let _ = sockopt::set_tcp_keepintvl(socket, (idle / 3).max(Duration::from_secs(1)));
        let _ = sockopt::set_tcp_keepcnt(socket, 3);
    }
}

/// Makes every further send of a Unix socket's peer fail. On Linux, the bytes that have arrived can still be read.
pub(crate) fn shut_input(socket: impl AsFd) {
    // This fails only if the peer is gone, and then nothing more can arrive.
    let _ = rustix::net::shutdown(socket, rustix::net::Shutdown::Read);
}
