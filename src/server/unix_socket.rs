//! The Unix socket in a store's directory. Programs of the same user connect to it to reach the
//! server that has the store open.
#![allow(clippy::disallowed_methods, reason = "a socket is no file of the store")]

use std::fs::{self, File, Permissions};
use std::io;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

#[cfg(target_os = "linux")]
use std::os::fd::AsRawFd;

use mio::net::UnixListener;

/// The socket's file name.
const SOCKET: &str = "SOCKET";

/// The path of a store's socket, short enough for a socket address even if the store's path is not.
#[derive(Debug)]
pub(crate) struct SocketPath {
    pub(crate) path: PathBuf,
    _dir: File,
}

/// Returns the address of the server that has the store in `dir` open. A server records its address
/// only if it could not create a Unix socket in `dir`. `pid` is the process that holds the store's
/// lock.
#[must_use]
pub fn address_noted(dir: &Path, pid: u32) -> Option<String> {
    let path = dir.join(SOCKET);
    let note = fs::metadata(&path).ok()?.is_file().then(|| fs::read_to_string(&path).ok())??;
    let (holder, address) = note.trim_end().split_once(' ')?;
    // A killed server leaves a stale file behind.
    (holder == pid.to_string()).then(|| address.to_owned())
}

impl SocketPath {
    /// The path for the store in `dir`.
    ///
    /// # Errors
    /// When there is no such directory.
    pub(crate) fn of(dir: &Path) -> io::Result<SocketPath> {
        let opened = File::open(dir)?;
        #[cfg(target_os = "linux")]
        let path = format!("/proc/self/fd/{}/{SOCKET}", opened.as_raw_fd()).into();
        #[cfg(not(target_os = "linux"))]
        let path = dir.join(SOCKET);
        Ok(SocketPath { path, _dir: opened })
    }

    /// Returns the path if a socket exists in `dir`, even a stale one. Most stores have no socket,
    /// and this check is cheaper than a failed `connect`.
    pub(crate) fn existing(dir: &Path) -> Option<SocketPath> {
        dir.join(SOCKET).exists().then(|| SocketPath::of(dir).ok())?
    }

    /// Listens on the socket, for the current user only. The store must be locked, so any existing
    /// socket is stale.
    ///
    /// # Errors
    /// When the file system does not support sockets.
    pub(crate) fn listen(&self) -> io::Result<UnixListener> {
        self.remove();
        let listener = UnixListener::bind(&self.path)?;
        fs::set_permissions(&self.path, Permissions::from_mode(0o600))?;
        // Drop connections made before the permissions were set. They may come from another user.
        while listener.accept().is_ok() {}
        Ok(listener)
    }

    /// The fallback if no socket can be created: writes the server's process id and address to a
    /// file, for programs that find the store locked.
    pub(crate) fn write_address(&self, address: SocketAddr) {
        // This is best effort. Without the file, other programs still get the process id from the
        // lock file, but not the address.
        let _ = fs::write(&self.path, format!("{} {address}\n", std::process::id()));
    }

    /// Removes the socket, if it exists.
    pub(crate) fn remove(&self) {
        // A stale socket is harmless.
        let _ = fs::remove_file(&self.path);
    }
}
