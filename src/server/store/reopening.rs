//! Reopens the store after a write whose outcome is unknown. Only recovery can determine whether
//! that write is on disk.
//!
//! Until the disk works again, the old handle serves reads and rejects writes. Then all threads
//! briefly release the server's state, the store is replaced, and every client continues where it
//! was.

use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::{RwLock, RwLockWriteGuard};

use super::databases::Databases;
use crate::runtime::Runtime;
use crate::server::state::ServerState;
use crate::{Error, Event, Listener, Options, Result};

/// The backoff delay before the second attempt to reopen the store. It doubles with each further
/// attempt.
const PAUSE_MS_MIN: u64 = 250;
/// The maximum backoff delay between attempts to reopen the store.
const PAUSE_MS_MAX: u64 = 30_000;

/// How long to wait for worker threads that still use the old store. All clients are blocked
/// meanwhile.
const BUSY_MS_MAX: u64 = 5000;

/// How long to keep trying to open the store once a test write to the disk has succeeded. After
/// this time the server stops. No client is served meanwhile.
const OPENING_MS_MAX: u64 = 10_000;

/// An upper bound on the bytes that opening a store writes.
#[cfg(target_os = "linux")]
const OPENING_SIZE: usize = 1 << 20;

/// The handle through which all threads except the event loop reach the server's state. They block
/// while the store is being replaced.
#[derive(Clone, Debug)]
pub(crate) struct StateSlot(Arc<RwLock<Weak<ServerState>>>);

impl StateSlot {
    pub(crate) fn new(state: &Arc<ServerState>) -> StateSlot {
        StateSlot(Arc::new(RwLock::new(Arc::downgrade(state))))
    }

    /// Passes the state to `work`; `None` once the server has ended.
    pub(crate) fn with<T>(&self, work: impl FnOnce(&ServerState) -> T) -> Option<T> {
        let guard = self.0.read();
        // `state` is dropped before the guard, so that no thread holds the state while it is
        // replaced.
        let state = guard.upgrade()?;
        Some(work(&state))
    }

    /// Waits until no thread uses the state, and locks it exclusively. Returns `None` after
    /// `wait_ms`.
    pub(crate) fn lock_exclusive(
        &self,
        wait_ms: u64,
    ) -> Option<RwLockWriteGuard<'_, Weak<ServerState>>> {
        self.0.try_write_for(Duration::from_millis(wait_ms))
    }
}

/// The schedule and options for reopening the store.
#[derive(Debug)]
pub(crate) struct Reopening {
    /// The options to reopen the store with. With `None`, the server stops instead.
    pub(crate) options: Option<Options>,
    /// The time of the next attempt on the monotonic clock, or `None` if the store need not be
    /// reopened.
    due_ms: Option<u64>,
    /// The latest backoff delay.
    pause_ms: u64,
}

impl Reopening {
    pub(crate) fn new(options: Option<Options>) -> Reopening {
        Reopening { options, due_ms: None, pause_ms: 0 }
    }

    /// Whether the store refuses all writes until it is opened again.
    pub(crate) fn is_needed(&self) -> bool {
        self.due_ms.is_some()
    }

    /// Schedules a reopen because the outcome of a write is unknown. The first attempt is
    /// immediate, unless the store was just reopened.
    pub(crate) fn request(&mut self, why: &Error, state: &ServerState) {
        if self.due_ms.is_none() {
            tracing::error!(error = %why, "the outcome of a write is unknown; the store must be reopened");
            self.due_ms = Some(state.ticks_ms() + self.pause_ms);
        }
    }

    /// Returns the options for reopening if an attempt is due and the disk works. If the disk check
    /// fails, postpones the attempt.
    pub(crate) fn due(&mut self, state: &ServerState) -> Option<Options> {
        let due_ms = self.due_ms?;
        if state.ticks_ms() < due_ms {
            return None;
        }
        match check_disk_is_writable(&state.dir) {
            Ok(()) => self.options.clone(),
            Err(error) => {
                self.postpone(&error.to_string(), state);
                None
            }
        }
    }

    /// Tries again later, after a longer pause than before.
    pub(crate) fn postpone(&mut self, why: &str, state: &ServerState) {
        self.pause_ms = (self.pause_ms * 2).clamp(PAUSE_MS_MIN, PAUSE_MS_MAX);
        self.due_ms = Some(state.ticks_ms() + self.pause_ms);
        let again_ms = self.pause_ms;
        tracing::warn!(why, again_ms, "cannot reopen the store yet: keys can only be read");
    }

    /// How long to wait for busy worker threads. The timeout grows with each attempt to reopen the
    /// store, so that an attempt eventually succeeds.
    pub(crate) fn lock_timeout_ms(&self) -> u64 {
        self.pause_ms.clamp(PAUSE_MS_MIN, BUSY_MS_MAX)
    }

    /// Records that the store was reopened. The backoff keeps growing if writes keep failing.
    pub(crate) fn done(&mut self) {
        self.due_ms = None;
        self.pause_ms = (self.pause_ms * 2).clamp(PAUSE_MS_MIN, PAUSE_MS_MAX);
    }

    /// Resets the backoff after a successful commit.
    pub(crate) fn reset_backoff(&mut self) {
        self.pause_ms = 0;
    }
}

/// Checks the disk by writing and syncing an unnamed file in the store's directory. If unnamed
/// files are unsupported, the check passes, and opening the store is the only test.
#[cfg(target_os = "linux")]
#[allow(clippy::disallowed_methods, reason = "it belongs to no store, and is gone at once")]
fn check_disk_is_writable(dir: &Path) -> Result<()> {
    use std::io::{ErrorKind, Write};
    use std::os::unix::fs::OpenOptionsExt;

    let mut options = std::fs::OpenOptions::new();
    let file = options.write(true).custom_flags(libc::O_TMPFILE).open(dir);
    let written = file.and_then(|mut file| {
        file.write_all(&vec![0; OPENING_SIZE])?;
        crate::vfs::os::sync_file(&file)
    });
    match written.as_ref().map_err(std::io::Error::kind) {
        Err(ErrorKind::Unsupported | ErrorKind::IsADirectory | ErrorKind::NotFound) => Ok(()),
        _ => written.map_err(|error| Error::io("write into", dir, error)),
    }
}

#[cfg(not(target_os = "linux"))]
fn check_disk_is_writable(_: &Path) -> Result<()> {
    Ok(())
}

/// Reopens the store and replaces it in the server's state. `shared` must be the only reference to
/// the state, apart from references that are about to be dropped.
///
/// # Errors
/// If the store cannot be opened. The server's state is then lost.
pub(crate) fn reopen(mut shared: Arc<ServerState>, options: &Options) -> Result<Arc<ServerState>> {
    let old = loop {
        match Arc::try_unwrap(shared) {
            Ok(state) => break state,
            // A finished transaction still holds a reference, but is about to drop it.
            Err(again) => shared = again,
        }
        std::thread::yield_now();
    };

    // Drop the old handle first: this ends its running jobs, and releases the lock that the new
    // handle needs.
    let why = "the store is being reopened".to_owned();
    old.feed.event(&Event::JobFailed { error: why });
    drop(old.db);

    let began_ms = old.runtime.monotonic_us() / 1000;
    let mut pause_us = 10_000;
    let db = loop {
        // If the store has disappeared, do not create an empty one in its place.
        match options.clone().create(false).open(&old.dir) {
            Err(error @ (Error::Io { .. } | Error::Locked { .. }))
                if old.runtime.monotonic_us() / 1000 < began_ms + OPENING_MS_MAX =>
            {
                tracing::warn!(%error, "could not reopen the store; retrying");
                old.service_manager.alive();
                old.runtime.sleep_us(pause_us);
                pause_us *= 2;
            }
            opened => break opened?,
        }
    };
    db.begin_serving();
    super::disk_space::keep_threshold_free(&db);

    let databases = old.databases.read().replaced_by(&Databases::load(&db)?);
    // The writes with an unknown outcome may have been applied, so assume that every watched key
    // has changed.
    old.watches.touch_all();
    old.metrics.lock().reopened += 1;
    tracing::info!("the store is open again");
    Ok(Arc::new(ServerState { db: Arc::new(db), databases: databases.into(), ..old }))
}
