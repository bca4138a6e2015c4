//! Notices when a process reads a file.

use std::os::fd::OwnedFd;
use std::path::Path;

use rustix::fs::inotify::{self, CreateFlags, WatchFlags};

/// Watches files for reads by any process of this machine.
#[derive(Debug)]
pub(crate) struct ReadWatch(OwnedFd);

impl ReadWatch {
    /// Returns `None` if the user has reached the system's limit.
    pub(crate) fn new() -> Option<ReadWatch> {
        inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK).ok().map(ReadWatch)
    }

    /// Starts to watch a file, unless it is watched already. Returns whether that is possible.
    pub(crate) fn add(&self, file: &Path) -> bool {
        inotify::add_watch(&self.0, file, WatchFlags::ACCESS).is_ok()
    }

    /// Whether a file has been read or removed since the last call.
    pub(crate) fn take_event(&self) -> bool {
        let mut events = [0; 4096];
        rustix::io::read(&self.0, &mut events).is_ok()
    }
}
