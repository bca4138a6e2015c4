//! Running a test again in a process of its own, for tests that change, measure or kill their process.
//!
//! The child is selected by the name of the running test, so renaming a test cannot make the child run nothing.

use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};

use tempfile::TempDir;

use super::process::Command;
use super::test_name;

/// This variable is set in the child. Its value is the argument that the parent passed.
const ARGUMENT: &str = "BEACH_TEST_CHILD";

/// In the child, returns the argument that the parent passed to [`command`]. In the parent, returns `None`.
pub(crate) fn argument() -> Option<PathBuf> {
    std::env::var_os(ARGUMENT).map(PathBuf::from)
}

/// Returns the command that runs only the calling test, with its output not captured.
pub(crate) fn command(argument: impl AsRef<Path>) -> Command {
    let mut command = Command::new(std::env::current_exe().expect("the path of this program"));
    command.args(["--exact", &test_name(), "--include-ignored", "--nocapture", "--test-threads=1"]);
    command.env(ARGUMENT, argument.as_ref()).inherit(&[super::skips::ALLOWED_SKIPS]);
    command
}

/// Runs `body` in a child, with an empty directory. Returns the directory and the child's exit status in the
/// parent, and `None` in the child.
///
/// # Panics
/// If the child did not reach `body`.
pub(crate) fn run(body: impl FnOnce(&Path)) -> Option<(TempDir, ExitStatus)> {
    const MARKER: &str = "child-started";
    if let Some(dir) = argument() {
        std::fs::write(dir.join(MARKER), "").expect("the marker is written");
        body(&dir);
        return None;
    }
    let dir = tempfile::tempdir().expect("a directory");
    let status = command(dir.path()).stdout(Stdio::null()).status().expect("the child starts");
    assert!(dir.path().join(MARKER).exists(), "the child ran no test");
    Some((dir, status))
}

/// The same as [`run`], but requires that `body` succeeds.
pub(crate) fn run_ok(body: impl FnOnce(&Path)) -> Option<TempDir> {
    let (dir, status) = run(body)?;
    assert!(status.success(), "the child ended with {status}");
    Some(dir)
}

/// Runs the calling test again in a child, and requires that it succeeds there. Returns true in the
/// child, and false in the parent.
#[must_use]
pub(crate) fn run_again() -> bool {
    run_ok(|_| ()).is_none()
}

/// Runs `body` in a child in which no file can grow beyond `size` bytes. A larger write fails there
/// on every file system, and cannot fill a disk.
#[cfg(unix)]
pub(crate) fn with_file_size_limit(size: u64, body: impl FnOnce(&Path)) {
    use rustix::process::{Resource, Rlimit, setrlimit};

    run_ok(|dir| {
        // SAFETY: ignoring a signal runs no code.
        #[expect(unsafe_code, reason = "signal dispositions have no safe wrapper")]
        unsafe {
            libc::signal(libc::SIGXFSZ, libc::SIG_IGN);
        }
        let limit = Rlimit { current: Some(size), maximum: Some(size) };
        setrlimit(Resource::Fsize, limit).expect("a lower limit");
        body(dir);
    });
}
