//! Lets the processes that wait for a lock take turns.
//!
//! The kernel does not keep the waiters of a busy `flock` in order. So only the first waiter blocks on
//! the store's lock. Each waiter holds a *ticket*, which is a locked temporary file, and each later
//! waiter first blocks on the ticket before its own.
//!
//! Invariant: the queue only decides the order. The store's lock alone excludes other writers, so a
//! waiter that cannot use the queue simply goes without it.
#![allow(clippy::disallowed_methods, reason = "a ticket is no file of the store")]

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;

use crate::runtime::waiting::JITTER_MAX;
use crate::vfs::os::OsVfs;
use crate::vfs::{Access, Vfs as _, read_all};

/// How often a waiter shows that it is alive, and checks whether it should go on waiting.
const TICK: Duration = JITTER_MAX;

/// A waiter that has shown no sign of life for this many ticks counts as suspended.
const SILENT_TICKS_MAX: u32 = 20;

/// Waits for the lock with the file `path` while `time_left` returns a time. Returns a file system
/// that holds the lock, or else an ordinary one.
pub(super) fn wait_in_queue(path: &Path, time_left: impl Fn() -> Option<Duration>) -> OsVfs {
    let ticket = Ticket::take(path).ok();
    let tick = || {
        if let Some(ticket) = &ticket {
            ticket.show_life();
        }
        // A holder that waits for input notices this read, and releases the store: see `session::pause`.
        let _ = OsVfs.open(path, Access::Read).and_then(|file| read_all(&*file, 1));
        time_left()
    };

    if let Some(earlier) = ticket.as_ref().and_then(|ticket| ticket.earlier.as_ref()) {
        wait_for_ticket(earlier, tick);
    }
    let path = path.to_owned();
    let locked = block_while(move || OsVfs::wait_for_lock(&path), tick);
    locked.and_then(Result::ok).unwrap_or(OsVfs)
}

/// Waits until the owner of an earlier ticket has got the lock, has ended or has been suspended.
fn wait_for_ticket(earlier: &File, tick: impl Fn() -> Option<Duration>) {
    let Ok(handle) = earlier.try_clone() else { return };
    let mut last_size = None;
    let mut silent_ticks = 0;
    let tick_while_alive = || {
        let size = earlier.metadata().ok().map(|it| it.len());
        silent_ticks = if size == last_size { silent_ticks + 1 } else { 0 };
        last_size = size;

        let next_wait = tick();
        if silent_ticks < SILENT_TICKS_MAX { next_wait } else { None }
    };
    block_while(move || handle.lock_shared(), tick_while_alive);
}

/// Runs a call that has no timeout on another thread, and waits for it while `tick` returns a time. A
/// result that comes too late is dropped.
fn block_while<T: Send + 'static>(
    call: impl FnOnce() -> T + Send + 'static,
    mut tick: impl FnMut() -> Option<Duration>,
) -> Option<T> {
    let mut time_left = tick()?;
    let (sender, receiver) = channel();
    let thread = std::thread::Builder::new().name("beach lock".to_owned());
    thread.spawn(move || drop(sender.send(call()))).ok()?;

    loop {
        match receiver.recv_timeout(time_left.min(TICK)) {
            Ok(result) => return Some(result),
            Err(RecvTimeoutError::Timeout) => time_left = tick()?,
            Err(RecvTimeoutError::Disconnected) => return None,
        }
    }
}

/// A place in the queue. Dropping it, or the end of the process, lets the next waiter move up.
struct Ticket {
    file: File,
    /// The ticket of the waiter before this one.
    earlier: Option<File>,
    /// The name of the queue's newest ticket.
    newest: PathBuf,
}

impl Ticket {
    /// Joins this user's queue for the lock file `path`.
    fn take(path: &Path) -> io::Result<Ticket> {
        let lock = fs::metadata(path)?;
        let own = tempfile::Builder::new().prefix("beach-ticket-").tempfile()?;
        own.as_file().lock()?;
        let user = own.as_file().metadata()?.uid();
        let name = format!("beach-queue-{user}-{:x}-{}", lock.dev(), lock.ino());
        let newest = own.path().with_file_name(name);

        // Other users can write to the temporary directory too, so ignore their files.
        let is_ticket = |found: fs::Metadata| found.is_file() && found.uid() == user;
        let mut earlier = None;
        if fs::symlink_metadata(&newest).is_ok_and(is_ticket) {
            earlier = File::options().read(true).write(true).open(&newest).ok();
        }
        let file = own.persist(&newest)?;
        Ok(Ticket { file, earlier, newest })
    }

    /// Grows the ticket by a byte, which the next waiter notices. A failure only lets that waiter pass.
    fn show_life(&self) {
        let _ = io::Write::write(&mut &self.file, &[0]);
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        // The last waiter removes the name. A leftover is harmless, because it is not locked.
        let inode = |found: io::Result<fs::Metadata>| found.ok().map(|it| it.ino());
        if inode(fs::symlink_metadata(&self.newest)) == inode(self.file.metadata()) {
            let _ = fs::remove_file(&self.newest);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_ticket_waits_for_the_one_before_it_and_the_last_leaves_no_file() -> io::Result<()> {
        let lock = tempfile::NamedTempFile::new()?;
        let first = Ticket::take(lock.path())?;
        let second = Ticket::take(lock.path())?;
        let third = Ticket::take(lock.path())?;
        let earlier_inode = |ticket: &Ticket| Some(ticket.earlier.as_ref()?.metadata().ok()?.ino());
        assert_eq!(earlier_inode(&second), Some(first.file.metadata()?.ino()));
        assert_eq!(earlier_inode(&third), Some(second.file.metadata()?.ino()));
        assert!(second.earlier.as_ref().is_some_and(|it| it.try_lock_shared().is_err()));

        let newest = third.newest.clone();
        drop((first, second));
        assert!(newest.exists());
        drop(third);
        assert!(!newest.exists());
        Ok(())
    }
}
