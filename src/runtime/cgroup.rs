//! Reads the memory limit of this process's control group, such as a container's limit on Linux.
#![allow(clippy::disallowed_methods, reason = "the files in /proc and /sys are on no disk")]

use std::fs;
use std::path::Path;
use std::sync::LazyLock;

/// Returns the limit in bytes, or `None` if there is none. The files are read only once.
pub(crate) fn memory_limit() -> Option<u64> {
    static LIMIT: LazyLock<Option<u64>> = LazyLock::new(current_memory_limit);
    *LIMIT
}

/// Like [`memory_limit`], but reads the files again.
pub(crate) fn current_memory_limit() -> Option<u64> {
    if !cfg!(target_os = "linux") {
        return None;
    }
    let groups = fs::read_to_string("/proc/self/cgroup").ok()?;
    lowest_limit(&groups, |file| fs::read_to_string(file).ok())
}

/// Returns the lowest limit of the process's group and its ancestors. `groups` is the text of
/// `/proc/self/cgroup`.
///
/// A container may see its own group as the root of the mount, although `groups` has the path on
/// the host. The search reaches that root too.
fn lowest_limit(groups: &str, read: impl Fn(&Path) -> Option<String>) -> Option<u64> {
    let version_1 = groups.lines().find_map(|line| {
        let (_hierarchy, rest) = line.split_once(':')?;
        let (controllers, group) = rest.split_once(':')?;
        controllers.split(',').any(|name| name == "memory").then_some(group)
    });
    let (mount, name, group) = match version_1 {
        Some(group) => ("/sys/fs/cgroup/memory", "memory.limit_in_bytes", group),
        None => {
            let group = groups.lines().find_map(|line| line.strip_prefix("0::"))?;
            ("/sys/fs/cgroup", "memory.max", group)
        }
    };

    let groups = Path::new(group.trim_start_matches('/')).ancestors();
    let limits = groups.filter_map(|group| read(&Path::new(mount).join(group).join(name)));
    // Version 1 states a missing limit as a number just below 2^63.
    limits.filter_map(|text| text.trim().parse().ok()).filter(|limit| *limit < 1 << 62).min()
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;

    fn limit(groups: &str, files: &[(&str, &str)]) -> Option<u64> {
        let read = |file: &Path| {
            let name = file.strip_prefix("/sys/fs/cgroup").ok()?;
            let (_, text) = files.iter().find(|(path, _)| Path::new(path) == name)?;
            Some(format!("{text}\n"))
        };
        lowest_limit(groups, read)
    }

    #[test]
    fn the_lowest_limit_of_a_group_and_its_ancestors_applies() {
        let files = [("a/b/memory.max", "max"), ("a/memory.max", "500"), ("memory.max", "900")];
        assert_eq!(limit("0::/a/b\n", &files), Some(500));
        assert_eq!(limit("0::/\n", &files), Some(900));
        assert_eq!(limit("0::/a/b\n", &files[..1]), None);
        assert_eq!(limit("", &files), None);
    }

    #[test]
    fn a_container_with_version_1_finds_its_limit_at_the_root_of_the_mount() {
        let groups = "5:cpu,cpuacct:/docker/1f\n4:memory:/docker/1f\n0::/\n";
        assert_eq!(limit(groups, &[("memory/memory.limit_in_bytes", "700")]), Some(700));
        assert_eq!(limit(groups, &[("memory/memory.limit_in_bytes", "9223372036854771712")]), None);
    }
}
