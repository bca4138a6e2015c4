//! Divides the file system into the test's directory and the areas around it.

use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};

use crate::text::glob;

/// The part of the file system in which a path lies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Area {
    /// The directory whose contents the test judges.
    Inside,
    /// The program's private `TMPDIR`.
    Temporary,
    /// The paths of `--ignore`, the test's own files, the user's caches, and `/proc`.
    Exempt,
    /// The objects of POSIX shared memory, which look like files but hold no lasting data. The program
    /// may change any of them.
    SharedMemory,
    Outside,
}

/// All paths in here are canonical.
#[derive(Debug)]
pub(crate) struct Boundary {
    pub(crate) dir: PathBuf,
    pub(crate) temporary_dir: PathBuf,
    /// The directory for the logs of the server and of runtimes.
    pub(crate) exempt_dir: PathBuf,
    /// The files and directories whose contents are disposable.
    pub(crate) caches: Vec<PathBuf>,
    /// The patterns of `--ignore`, as they were typed.
    pub(crate) patterns: Vec<OsString>,
    /// The same patterns, as absolute paths.
    pub(crate) absolute_patterns: Vec<PathBuf>,
}

impl Boundary {
    pub(crate) fn area(&self, path: &Path) -> Area {
        if let Ok(relative) = path.strip_prefix(&self.dir) {
            return if self.is_ignored_inside(relative) { Area::Exempt } else { Area::Inside };
        }
        if path.starts_with(&self.temporary_dir) {
            return Area::Temporary;
        }

        let is_own = path.starts_with(&self.exempt_dir) || path.starts_with("/proc");
        let is_cache = self.caches.iter().any(|cache| path.starts_with(cache));
        if is_own || is_cache || self.is_ignored_outside(path) {
            Area::Exempt
        } else if path.parent() == Some(Path::new("/dev/shm")) {
            Area::SharedMemory
        } else {
            Area::Outside
        }
    }

    /// Whether a pattern matches the path or the name of this entry, or of a directory above it.
    /// The path is relative to the test's directory.
    pub(crate) fn is_ignored_inside(&self, path: &Path) -> bool {
        path.ancestors().any(|entry| {
            let Some(name) = entry.file_name() else { return false };
            self.patterns.iter().any(|it| matches(it, name) || matches(it, entry.as_os_str()))
        })
    }

    /// Outside, a plain name exempts only that entry. Otherwise `--ignore tmp` would exempt all of `/tmp`.
    fn is_ignored_outside(&self, path: &Path) -> bool {
        let name = path.file_name().unwrap_or_default();
        let is_named = |entry: &Path| {
            let mut patterns = self.absolute_patterns.iter();
            patterns.any(|it| it == entry || matches(it.as_os_str(), entry.as_os_str()))
        };
        self.patterns.iter().any(|it| matches(it, name)) || path.ancestors().any(is_named)
    }
}

fn matches(pattern: &OsStr, text: &OsStr) -> bool {
    glob::matches(pattern.as_encoded_bytes(), text.as_encoded_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_path_has_its_area() {
        let boundary = Boundary {
            dir: "/tmp/d".into(),
            temporary_dir: "/tmp/t/tmp".into(),
            exempt_dir: "/tmp/t/own".into(),
            caches: vec!["/home/a/.cache".into()],
            patterns: vec!["tmp".into(), "*.pid".into()],
            absolute_patterns: vec!["/home/a [1]/logs".into(), "/var/run-*".into()],
        };
        for (path, area) in [
            ("/tmp/d/data", Area::Inside),
            ("/tmp/d/tmp/data", Area::Exempt),
            ("/tmp/d2/data", Area::Outside),
            ("/tmp/t/tmp/new", Area::Temporary),
            ("/tmp/t/own/log", Area::Exempt),
            ("/tmp/t/snapshot", Area::Outside),
            ("/home/a/.cache/go-build/00", Area::Exempt),
            ("/home/a/.cached", Area::Outside),
            ("/srv/app.pid", Area::Exempt),
            ("/home/a [1]/logs/today", Area::Exempt),
            ("/var/run-2/socket.lock", Area::Exempt),
            ("/dev/shm/sem.pool", Area::SharedMemory),
            ("/dev/shm/shop/data", Area::Outside),
        ] {
            assert_eq!(boundary.area(Path::new(path)), area, "{path}");
        }
    }
}
