//! Notifications for systemd: ready, alive, reloading, stopping. See `sd_notify(3)` for the protocol.

use std::env;
use std::io;
#[cfg(target_os = "linux")]
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::Arc;

use crate::Result;
use crate::runtime::threads::system_monotonic_us;

/// The service manager that started this process, if it wants notifications.
#[derive(Clone, Debug, Default)]
pub struct ServiceManager {
    socket: Option<(Arc<UnixDatagram>, SocketAddr)>,
    has_watchdog: bool,
}

impl ServiceManager {
    /// Returns the service manager named by the `NOTIFY_SOCKET` environment variable.
    #[must_use]
    pub fn from_env() -> ServiceManager {
        let own = std::process::id().to_string();
        let is_for_us = env::var("WATCHDOG_PID").map_or(true, |pid| pid == own);
        let has_watchdog = is_for_us && env::var_os("WATCHDOG_USEC").is_some();
        ServiceManager { socket: connect().ok().flatten(), has_watchdog }
    }

    pub(crate) fn ready(&self) {
        self.notify("READY=1");
    }

    /// Reports readiness after a reload. The result goes to `systemctl status`, because the reload
    /// signal itself cannot report a failure.
    pub(crate) fn reloaded(&self, end: &Result<()>) {
        let status = match end {
            Ok(()) => "reloaded users, certificate and key".to_owned(),
            Err(error) => format!("could not reload, and kept the previous files: {error}"),
        };
        self.notify(&format!("READY=1\nSTATUS={status}"));
    }

    /// Sends the watchdog ping. The thread that serves clients must call this regularly.
    pub(crate) fn alive(&self) {
        if self.has_watchdog {
            self.notify("WATCHDOG=1");
        }
    }

    /// Reports a reload in progress. This state lasts until the server reports readiness again.
    pub(crate) fn reloading(&self) {
        self.notify(&format!("RELOADING=1\nMONOTONIC_USEC={}", system_monotonic_us()));
    }

    pub(crate) fn stopping(&self) {
        self.notify("STOPPING=1");
    }

    fn notify(&self, message: &str) {
        if let Some((socket, address)) = &self.socket {
            // The server keeps running even if the notification is not delivered.
            let _ = socket.send_to_addr(message.as_bytes(), address);
        }
    }
}

fn connect() -> io::Result<Option<(Arc<UnixDatagram>, SocketAddr)>> {
    let Some(name_or_path) = env::var_os("NOTIFY_SOCKET") else { return Ok(None) };
    let address = match name_or_path.as_bytes().strip_prefix(b"@") {
        #[cfg(target_os = "linux")]
        Some(name) => SocketAddr::from_abstract_name(name)?,
        _ => SocketAddr::from_pathname(&name_or_path)?,
    };
    let socket = UnixDatagram::unbound()?;
    // Drop a notification that cannot be sent at once, instead of blocking the thread that serves
    // clients.
    socket.set_nonblocking(true)?;
    Ok(Some((Arc::new(socket), address)))
}
