//! Running a test again in a process of its own, for tests that change, measure or kill their process.
//!
//! The child is selected by the name of the running test, so renaming a test cannot make the child run nothing.

use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};

use tempfile::TempDir;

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
    command.env(ARGUMENT, argument.as_ref());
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
