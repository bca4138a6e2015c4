//! System limits of a process.

use rustix::process::{Resource, getrlimit, setrlimit};

/// Number of threads that can run at the same time.
#[must_use]
pub fn processors() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// Maximum number of open files of this process.
#[must_use]
pub fn open_files_max() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

/// Raises the limit on open files to the hard limit. The tools open all files of a store at once,
/// so that a writer cannot remove any of them mid-read, and the usual limit of 1024 may be too low
/// for that.
///
/// If the system refuses, the limit is unchanged. Opening a store that has too many files then
/// fails.
pub fn raise_open_files() {
    let limit = getrlimit(Resource::Nofile);
    if limit.current < limit.maximum || (limit.current.is_some() && limit.maximum.is_none()) {
        let _ = setrlimit(
            Resource::Nofile,
            rustix::process::Rlimit { current: limit.maximum, maximum: limit.maximum },
        );
    }
}
