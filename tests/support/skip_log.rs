//! The file in which the test programs of one run record their skips.

use std::path::PathBuf;

/// The path of the file, beside the test programs. Each line holds a remedy, a tab, and the name of a test.
///
/// Cargo is the parent of every test program, so its process id identifies the run.
pub(crate) fn path() -> PathBuf {
    let program = std::env::current_exe().expect("the path of this program");
    let run = cfg_select! {
        unix => std::os::unix::process::parent_id(),
        _ => 0,
    };
    program.with_file_name(format!("skipped-{run}.txt"))
}
