//! System limits of a process.

use std::sync::OnceLock;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

pub use super::processors;

/// The highest limit on open files that the system is certain to honor, if the hard limit does not
/// show it.
///
/// The hard limit on macOS is infinite. Older versions reject a soft limit above `OPEN_MAX`, which
/// is 10,240. Newer versions accept an infinite one, but still enforce `kern.maxfilesperproc`.
const OPEN_FILES_CEILING: Option<u64> =
    if cfg!(target_vendor = "apple") { Some(10_240) } else { None };

/// The limit on open files before [`raise_open_files`] first changed it.
static STARTING_OPEN_FILES: OnceLock<Rlimit> = OnceLock::new();

/// Maximum number of open files of this process.
#[must_use]
pub fn open_files_max() -> u64 {
    usable(getrlimit(Resource::Nofile), OPEN_FILES_CEILING)
}

/// The lower of the limits of `ulimit -d` and `ulimit -v` when the process started, in bytes.
pub(crate) fn memory_size_max() -> Option<u64> {
    static LIMIT: OnceLock<Option<u64>> = OnceLock::new();
    *LIMIT.get_or_init(|| data_size_max().into_iter().chain(address_space_max()).min())
}

/// The limit of `ulimit -v`, in bytes.
pub(crate) fn address_space_max() -> Option<u64> {
    #[cfg(target_os = "linux")]
    return getrlimit(Resource::As).current;
    #[cfg(not(target_os = "linux"))]
    None
}

/// The limit of `ulimit -d`, in bytes. Only Linux applies it to all allocations.
pub(crate) fn data_size_max() -> Option<u64> {
    if cfg!(target_os = "linux") { getrlimit(Resource::Data).current } else { None }
}

/// Raises the limit on open files to the hard limit, and on macOS to at most 10,240. The tools open
/// all files of a store at once, so that a writer cannot remove any of them mid-read, and the usual
/// limit of 1024 or 256 may be too low for that.
///
/// If the system refuses, the limit is unchanged. Opening a store that has too many files then
/// fails.
pub fn raise_open_files() {
    let current = getrlimit(Resource::Nofile);
    if let Some(limit) = raised(current, OPEN_FILES_CEILING) {
        STARTING_OPEN_FILES.get_or_init(|| current);
        let _ = setrlimit(Resource::Nofile, limit);
    }
}

/// Gives a child process the limit on open files that this process started with. If the system
/// refuses, the child keeps the raised limit.
#[cfg(all(target_os = "linux", feature = "cli"))]
pub(crate) fn restore_open_files(child: i32) {
    use rustix::process::{Pid, prlimit};

    if let Some(child) = Pid::from_raw(child)
        && let Some(limit) = STARTING_OPEN_FILES.get()
    {
        let _ = prlimit(Some(child), Resource::Nofile, *limit);
    }
}

/// Returns the number of files that `limit` allows. An infinite soft limit means `ceiling`.
fn usable(limit: Rlimit, ceiling: Option<u64>) -> u64 {
    limit.current.or(ceiling).unwrap_or(u64::MAX)
}

/// Raises the soft limit to the hard limit or to `ceiling`, whichever is lower. Returns `None` if
/// the soft limit is already that high.
fn raised(limit: Rlimit, ceiling: Option<u64>) -> Option<Rlimit> {
    let target = limit.maximum.into_iter().chain(ceiling).min();
    let is_higher = limit.current? < target.unwrap_or(u64::MAX);
    is_higher.then_some(Rlimit { current: target, maximum: limit.maximum })
}

#[cfg(test)]
mod tests {
    use super::*;

    const MACOS: Option<u64> = Some(10_240);

    #[test]
    fn the_soft_limit_rises_to_the_hard_limit_or_the_ceiling_and_never_falls() {
        for (current, maximum, ceiling, expected) in [
            (Some(256), None, MACOS, MACOS),
            (Some(256), Some(4096), MACOS, Some(4096)),
            (Some(256), Some(50_000), MACOS, MACOS),
            (Some(50_000), None, MACOS, None),
            (None, None, MACOS, None),
            (Some(1024), Some(524_288), None, Some(524_288)),
            (Some(1024), Some(1024), None, None),
        ] {
            let limit = Rlimit { current, maximum };
            let expected = expected.map(|count| Rlimit { current: Some(count), maximum });
            assert_eq!(raised(limit, ceiling), expected, "{limit:?}");
        }
    }

    #[test]
    fn an_infinite_soft_limit_counts_as_the_ceiling() {
        let limit = |current| Rlimit { current, maximum: None };
        assert_eq!(usable(limit(None), MACOS), 10_240);
        assert_eq!(usable(limit(Some(50_000)), MACOS), 50_000);
        assert_eq!(usable(limit(None), None), u64::MAX);
    }
}
