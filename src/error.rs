//! The error type. The variants are grouped by what the caller can do next. Messages say what
//! failed, where and why.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

/// The reason in [`Error::BeginAgain`] for a position that is not part of the store's history.
pub(crate) const FOREIGN_POSITION: &str =
    "this position is from another store or server, or from before a restore";

/// The result type of this crate.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Why a call failed. Cheap to clone: one failure may fail a whole group of writers.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The call itself is invalid (a key that is too long, a malformed number); nothing was written.
    #[error("invalid argument: {0}")]
    InvalidArgument(String),

    /// An operating system call failed.
    #[error("could not {action} {}: {}", path.display(), plain(source))]
    Io {
        /// The verb: `open`, `read`, `write`, `sync`, …
        action: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The operating system's error.
        source: Arc<io::Error>,
    },

    /// The bytes on disk differ from the bytes that were written.
    #[error("{0}")]
    Corruption(Corruption),

    /// Another process, or this process, has the store open for writing. A closed store stays
    /// locked until its last clone, keyspace handle, iterator, cursor and snapshot are dropped.
    #[error("{} is locked by {}", path.display(), holder(path, *pid))]
    Locked {
        /// The lock file.
        path: PathBuf,
        /// The process that holds the lock, if the lock file records it.
        pid: Option<u32>,
    },

    /// An earlier append or sync failed: its outcome is unknown, so writing has stopped.
    #[error("an earlier write or sync failed ({0}); reopen the store")]
    Poisoned(String),

    /// There is no store in this directory.
    #[error("{} is not a store: {detail}", path.display())]
    NoStore {
        /// The directory that was requested.
        path: PathBuf,
        /// What was found instead.
        detail: String,
    },

    /// The file is not a BeachDB file, or not of the expected kind.
    #[error("{} is not a BeachDB {expected}: {detail}", path.display())]
    NotOurs {
        /// The file.
        path: PathBuf,
        /// The expected kind: `table`, `WAL`, `manifest`.
        expected: &'static str,
        /// What was found instead.
        detail: String,
    },

    /// The file was written by a later version of the format.
    #[error("{} has {what}, which this version cannot read", path.display())]
    Unsupported {
        /// The file.
        path: PathBuf,
        /// For example `format version 2`.
        what: String,
    },

    /// The store predates keyspaces, and has keys that would be mistaken for keyspace-prefixed
    /// keys. It can still be read.
    #[error("{} has keys that begin with ff ff, from before keyspaces existed, and is read-only", path.display())]
    Outdated {
        /// The store's directory.
        path: PathBuf,
    },

    /// The store is a backup in its directory of backups. It can be read and restored, but not written.
    #[error("{} is a backup, so it is read-only", path.display())]
    Backup {
        /// The store's directory.
        path: PathBuf,
    },

    /// The store belongs to a member of a cluster. It can be read, but only its server may write to it.
    #[error("{} belongs to a cluster, so only its server may write to it", path.display())]
    ClusterMember {
        /// The store's directory.
        path: PathBuf,
    },

    /// The writing process removed a file that this reader needs; refresh the handle, or open the store again.
    #[error("{} was removed by the writing process; refresh this handle, or open the store again", path.display())]
    Moved {
        /// The file that was removed.
        path: PathBuf,
    },

    /// The data is not in memory, and this call does not read from disk.
    #[error(
        "the requested data is not in memory; read it with a call that may block, then try again"
    )]
    NotInMemory,

    /// The handle was opened read-only.
    #[error("the store is open read-only")]
    ReadOnly,

    /// A clone of this handle has closed the store; nothing was written.
    #[error("the store was closed")]
    Closed,

    /// The change feed cannot continue from a position, for the given reason. The consumer must
    /// discard the state that it has built from the feed, and resync with
    /// [`Db::changes`](crate::Db::changes).
    #[error("{0}; resync by reading the change feed without a position")]
    BeginAgain(&'static str),

    /// A typed keyspace could not encode a value, or found a key or a value of another type.
    #[error("{0}")]
    Codec(String),
}

/// The kind of a failure, from which every interface derives its report.
#[cfg(feature = "cli")]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ErrorClass {
    /// The request is wrong, so the client must change it.
    Invalid,
    /// A file has wrong bytes.
    Corruption,
    /// Another process holds or has changed the store, so a later attempt may succeed.
    Conflict,
    /// The disk, the system or the store has failed in another way.
    Failure,
}

impl Error {
    #[cfg(feature = "cli")]
    pub(crate) fn class(&self) -> ErrorClass {
        match self {
            Error::InvalidArgument(_)
            | Error::Codec(_)
            | Error::Backup { .. }
            | Error::ClusterMember { .. } => ErrorClass::Invalid,
            Error::Corruption(_) => ErrorClass::Corruption,
            Error::Locked { .. } | Error::Moved { .. } | Error::BeginAgain(_) => {
                ErrorClass::Conflict
            }
            Error::Io { .. }
            | Error::Poisoned(_)
            | Error::NoStore { .. }
            | Error::NotOurs { .. }
            | Error::Unsupported { .. }
            | Error::Outdated { .. }
            | Error::NotInMemory
            | Error::Closed
            | Error::ReadOnly => ErrorClass::Failure,
        }
    }

    /// An [`Error::Io`] about `path`.
    pub fn io(action: &'static str, path: impl Into<PathBuf>, source: io::Error) -> Error {
        Error::Io { action, path: path.into(), source: Arc::new(source) }
    }

    /// An [`Error::Corruption`] at `path@offset`.
    pub fn corruption(
        path: impl Into<PathBuf>,
        offset: impl Into<Option<u64>>,
        detail: impl Into<String>,
    ) -> Error {
        Error::Corruption(Corruption {
            path: path.into(),
            offset: offset.into(),
            detail: detail.into(),
        })
    }

    /// The operating system's error kind, if this is an [`Error::Io`].
    #[must_use]
    pub fn io_kind(&self) -> Option<io::ErrorKind> {
        match self {
            Error::Io { source, .. } => Some(source.kind()),
            _ => None,
        }
    }

    /// Whether the error is that a file or directory does not exist.
    #[must_use]
    pub fn is_not_found(&self) -> bool {
        self.io_kind() == Some(io::ErrorKind::NotFound)
    }

    /// Adds a clause to the message of an [`Error::Io`].
    pub(crate) fn with_note(self, note: &str) -> Error {
        let Error::Io { action, path, source } = self else { return self };
        let text = format!("{}; {note}", plain(&source));
        Error::io(action, path, io::Error::new(source.kind(), text))
    }
}

/// The result has the closest kind, and `io::Error::downcast` returns the original error.
impl From<Error> for io::Error {
    fn from(error: Error) -> io::Error {
        let kind = match &error {
            Error::Io { source, .. } => source.kind(),
            Error::InvalidArgument(_) | Error::Backup { .. } | Error::ClusterMember { .. } => {
                io::ErrorKind::InvalidInput
            }
            Error::Corruption(_) | Error::Codec(_) => io::ErrorKind::InvalidData,
            Error::NoStore { .. } => io::ErrorKind::NotFound,
            Error::Locked { .. } => io::ErrorKind::ResourceBusy,
            Error::NotInMemory => io::ErrorKind::WouldBlock,
            _ => io::ErrorKind::Other,
        };
        io::Error::new(kind, error)
    }
}

/// Describes corruption: the file, the offset, what was found and what was expected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Corruption {
    /// The corrupt (or missing) file.
    pub path: PathBuf,
    /// The offset of the corrupt frame, block or field; `None` if the file as a whole is wrong.
    pub offset: Option<u64>,
    /// What was found and what was expected.
    pub detail: String,
}

impl fmt::Display for Corruption {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path: &Path = &self.path;
        match self.offset {
            Some(offset) => {
                write!(f, "{}@{offset:#x} is corrupt: {}", path.display(), self.detail)
            }
            None => write!(f, "{} is corrupt: {}", path.display(), self.detail),
        }
    }
}

/// An object that outlives a closed store and keeps the store locked.
pub(crate) trait LockHolder: Send + Sync {
    /// Describes this holder for an error message, if `lock` is its store's lock file.
    fn describe(self: Arc<Self>, lock: &Path) -> Option<String>;
}

/// The objects that keep a closed store locked, for the message of [`Error::Locked`]. This list is
/// global because adding a field to that variant would break programs that match on its fields.
static HOLDERS: Mutex<Vec<Weak<dyn LockHolder>>> = Mutex::new(Vec::new());

/// Registers a holder, so that the message of [`Error::Locked`] mentions it for as long as it
/// lives.
pub(crate) fn register_holder(holder: Weak<dyn LockHolder>) {
    let mut holders = HOLDERS.lock();
    holders.retain(|it| it.strong_count() > 0);
    holders.push(holder);
}

fn holder(lock: &Path, pid: Option<u32>) -> String {
    match pid {
        Some(pid) if pid == std::process::id() => {
            let holders = HOLDERS.lock().clone();
            match holders.iter().find_map(|it| it.upgrade()?.describe(lock)) {
                Some(left) => {
                    format!("this process: the store was closed, but is still held by {left}")
                }
                None => "this process: the store is already open".to_owned(),
            }
        }
        Some(pid) => format!("process {pid}"),
        None => "another process".to_owned(),
    }
}

/// The operating system's message without Rust's `(os error 2)` suffix.
fn plain(source: &io::Error) -> String {
    let text = source.to_string();
    match text.find(" (os error") {
        Some(end) => text[..end].to_lowercase(),
        None => text,
    }
}
