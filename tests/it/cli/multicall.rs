//! `beach` acts as the dump programs, as it does in the release files.

use std::path::{Path, PathBuf};

use crate::support::process::Command;
use crate::support::{BEACH, RunResult};

/// Makes a hard link to `beach`, in a new directory on the file system of the build.
fn linked_as(name: &str) -> (tempfile::TempDir, PathBuf) {
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a directory");
    let link = dir.path().join(name);
    std::fs::hard_link(BEACH, &link).expect("a hard link");
    (dir, link)
}

/// Returns the name that a program gives with its version.
fn stated_name(program: &Path) -> String {
    let ran = RunResult::of(Command::new(program).arg("--version")).expect(0);
    ran.text().split(' ').next().unwrap_or_default().to_owned()
}

#[test]
fn the_name_of_a_hard_link_selects_the_program() {
    for name in ["beach", "beach-walDump", "beach-sstDump", "beach-manifest"] {
        let (dir, link) = linked_as(name);
        assert_eq!(stated_name(&link), name);
        if cfg!(target_os = "linux") {
            let alias = dir.path().join("alias");
            std::os::unix::fs::symlink(&link, &alias).expect("a symbolic link");
            assert_eq!(stated_name(&alias), name);
        }
    }
    assert_eq!(stated_name(&linked_as("beach-0.1.0").1), "beach");
}
