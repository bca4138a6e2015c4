//! The Unix socket in a store's directory. Programs of the same user connect to it to reach the
//! server that has the store open.
#![allow(clippy::disallowed_methods, reason = "a socket is no file of the store")]

use std::fs::{self, File, Permissions, TryLockError};
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::net::SocketAddr;
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::os::unix::net::{SocketAddr as UnixAddress, UnixStream};
use std::path::{Path, PathBuf};

#[cfg(target_os = "linux")]
use std::os::fd::AsRawFd;

use mio::net::UnixListener;

use crate::format::filename::SOCKET;

/// The path of a store's socket. It works even if the store's path is too long for a socket address,
/// which has 108 bytes on Linux and 104 on macOS.
#[derive(Debug)]
pub(crate) struct SocketPath {
    path: PathBuf,
    dir: File,
}

/// Returns the address of the server that has the store in `dir` open. A server records its address
/// only if it could not create a Unix socket in `dir`. `pid` is the process that holds the store's
/// lock.
#[must_use]
pub fn address_noted(dir: &Path, pid: u32) -> Option<String> {
    let path = dir.join(SOCKET);
    if !path.is_file() {
        return None;
    }
    let note = fs::read_to_string(&path).ok()?;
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
        Ok(SocketPath { path, dir: opened })
    }

    /// Returns the path if `dir` has a socket of its own, even a stale one. Most stores have no socket,
    /// and this check is cheaper than a failed `connect`.
    pub(crate) fn existing(dir: &Path) -> Option<SocketPath> {
        let found = dir.join(SOCKET).symlink_metadata().ok()?;
        let socket = SocketPath::of(dir).ok()?;

        // `cp -al` and `cp -as` give a copy the socket of the original's server, but not the lock on
        // its directory. Other sockets are not tested, because the test briefly takes a free lock.
        let is_shared = found.nlink() > 1 || found.is_symlink();
        if is_shared && !matches!(socket.dir.try_lock_shared(), Err(TryLockError::WouldBlock)) {
            return None;
        }
        Some(socket)
    }

    /// Listens on the socket, for the current user only. The store must be locked, so any existing
    /// socket is stale.
    ///
    /// # Errors
    /// When the file system does not support sockets.
    pub(crate) fn listen(&self) -> io::Result<UnixListener> {
        self.remove();
        let listener = with_short_path(&self.path, |path| UnixListener::bind(path))?;
        fs::set_permissions(&self.path, Permissions::from_mode(0o600))?;
        // Drop connections made before the permissions were set. They may come from another user.
        while listener.accept().is_ok() {}
        Ok(listener)
    }

    /// Connects to the socket.
    ///
    /// # Errors
    /// When no server listens on it.
    pub(crate) fn connect(&self) -> io::Result<UnixStream> {
        with_short_path(&self.path, |path| UnixStream::connect(path))
    }

    /// Connects to the socket without waiting.
    ///
    /// # Errors
    /// [`io::ErrorKind::WouldBlock`] if too many earlier connections wait for the server to accept
    /// them. Otherwise as [`SocketPath::connect`].
    pub(crate) fn try_connect(&self) -> io::Result<UnixStream> {
        let stream = with_short_path(&self.path, |path| mio::net::UnixStream::connect(path))?;
        let stream = UnixStream::from(stream);
        stream.set_nonblocking(false)?;
        Ok(stream)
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

/// Calls `open` with a path to `socket` that fits in a socket address. If `socket` is too long, the
/// path leads through a symbolic link to its directory, which exists only during the call.
fn with_short_path<T>(socket: &Path, open: impl FnOnce(&Path) -> io::Result<T>) -> io::Result<T> {
    let fits = |path: &Path| UnixAddress::from_pathname(path).is_ok();
    if fits(socket) {
        return open(socket);
    }
    let Some(dir) = socket.parent() else { return open(socket) };

    // The name is random, so that another user cannot take it first.
    let name = format!("beachdb-{:016x}", RandomState::new().hash_one(socket));
    let mut link = std::env::temp_dir().join(&name);
    if !fits(&link.join(SOCKET)) {
        link = Path::new("/tmp").join(&name);
    }

    symlink(std::path::absolute(dir)?, &link)?;
    let opened = open(&link.join(SOCKET));
    // A leftover link is harmless.
    let _ = fs::remove_file(&link);
    opened
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the path that systems without `/proc` use.
    fn without_proc(dir: &Path) -> io::Result<SocketPath> {
        Ok(SocketPath { path: dir.join(SOCKET), dir: File::open(dir)? })
    }

    /// The server and the client each name the same directory by a long path or by a short one.
    #[test]
    fn a_client_reaches_the_server_however_long_their_paths_are() -> io::Result<()> {
        let root = tempfile::tempdir()?;
        let long = root.path().join("d".repeat(200));
        let short = root.path().join("s");
        fs::create_dir(&long)?;
        symlink(&long, &short)?;

        for socket_in in [without_proc, SocketPath::of] {
            for (server, client) in [(&long, &long), (&long, &short), (&short, &long)] {
                let socket = socket_in(server)?;
                let _listener = socket.listen()?;
                assert_eq!(fs::metadata(long.join(SOCKET))?.permissions().mode() & 0o777, 0o600);
                socket_in(client)?.connect()?;
                socket.remove();
                assert!(SocketPath::existing(client).is_none());
            }
        }
        Ok(())
    }

    #[test]
    fn the_link_for_a_long_path_is_removed_after_a_failure() {
        let mut used = PathBuf::new();
        let socket = Path::new(&"d".repeat(200)).join(SOCKET);
        let opened: io::Result<()> = with_short_path(&socket, |path| {
            assert!(path.parent().is_some_and(Path::is_symlink));
            path.clone_into(&mut used);
            Err(io::ErrorKind::ConnectionRefused.into())
        });
        assert!(opened.is_err());
        assert!(!used.parent().is_some_and(Path::is_symlink));
    }
}
