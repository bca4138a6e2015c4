//! The file in which the test programs of one run record their skips.

use std::path::PathBuf;

/// The path of the file, above the test programs. Each line holds a remedy, a tab, and the name of a test.
///
/// Cargo is the parent of every test program, so its process id identifies the run.
pub(crate) fn path() -> PathBuf {
    let program = std::env::current_exe().expect("the path of this program");
    // Cargo builds each test program in `build/beachdb/HASH/out`.
    let package_dir = program.ancestors().nth(3).expect("the directory of the package's builds");
    let run = cfg_select! {
        unix => std::os::unix::process::parent_id(),
        _ => 0,
    };
    package_dir.join(format!("skipped-{run}.txt"))
}
