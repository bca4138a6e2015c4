//! Decides when a command that waits for input releases its store.
//!
//! The program that feeds the command may need the lock itself. Yet closing and reopening the store
//! in every pause would cost far more than the writes. A process that finds the store locked reads
//! the holder's process id from `LOCK`. Where the system reports that read, the store stays open
//! through short pauses until another process wants it.

use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::cli::{CliResult, waiting};
use crate::session::{Ending, Session};
use crate::sys::streams::{AsStream, is_ready_within};
#[cfg(target_os = "linux")]
use crate::vfs::os::read_watch::ReadWatch;

/// The store is never released in a shorter pause. The feeding program may send more input right
/// after each acknowledgement.
const PAUSE_MIN: Duration = Duration::from_millis(5);

/// The store is always released in a longer pause, for the writers that do not wait for the lock.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// The pauses of one input.
pub(crate) struct Pauses<'s> {
    session: &'s Session,
    /// The length of the pause after which the store is released next. It doubles with each release.
    patience: Duration,
    /// Created in the first pause that needs it.
    #[cfg(target_os = "linux")]
    watch: Option<ReadWatch>,
}

impl<'s> Pauses<'s> {
    pub(crate) fn new(session: &'s Session) -> Pauses<'s> {
        Pauses {
            session,
            patience: PAUSE_MIN,
            #[cfg(target_os = "linux")]
            watch: None,
        }
    }

    /// Returns true as soon as input is ready. Releases the store and returns false if the input
    /// pauses for long, or while another process wants the lock.
    pub(crate) fn wait_or_release(&mut self, input: &impl AsStream) -> CliResult<bool> {
        let mut waited = Duration::ZERO;
        while !is_ready_within(input, PAUSE_MIN) {
            waited += PAUSE_MIN;
            // Locks that are requested from other machines cannot be noticed.
            let Some((dir, is_local)) = self.idle_store() else { return Ok(false) };

            let may_keep = is_local && waited < self.patience;
            let is_wanted = if may_keep { self.is_lock_wanted(&dir) } else { None };
            match is_wanted {
                Some(false) => continue,
                Some(true) => {
                    self.session.close(Ending::Released)?;
                    waiting::let_others_retry();
                }
                None => {
                    self.session.close(Ending::Released)?;
                    self.patience = PAUSE_MAX.min(2 * self.patience);
                }
            }
            return Ok(false);
        }
        Ok(true)
    }

    /// Returns the directory of the open store, and whether it is on a local disk. Returns `None` while the
    /// command works with the store, as a sorted load does until its input ends.
    fn idle_store(&self) -> Option<(PathBuf, bool)> {
        let local = self.session.local.try_borrow_mut().ok()?;
        local.as_ref().map(|it| (it.dir().to_owned(), it.db().recovery().network.is_none()))
    }

    /// Whether another process has tried to lock the store, or `None` if that cannot be known.
    #[cfg(target_os = "linux")]
    fn is_lock_wanted(&mut self, dir: &Path) -> Option<bool> {
        if self.watch.is_none() {
            self.watch = ReadWatch::new();
        }
        let watch = self.watch.as_ref()?;
        if !watch.add(&dir.join("LOCK")) {
            return None;
        }
        Some(watch.take_event())
    }

    #[cfg(not(target_os = "linux"))]
    fn is_lock_wanted(&mut self, _: &Path) -> Option<bool> {
        None
    }
}
