//! The directory in which a test runs `beach-crash` on its scripts.
#![allow(clippy::disallowed_methods, reason = "these tests write scripts")]

use std::fs;
use std::path::PathBuf;

use tempfile::TempDir;

use crate::support::process::Command;

pub(super) struct Trial {
    dir: TempDir,
    /// The `TMPDIR` of the commands, in which a failed test leaves its results.
    temporary_dir: TempDir,
}

impl Trial {
    pub(super) fn empty() -> Trial {
        let create = || tempfile::tempdir().expect("a directory");
        Trial { dir: create(), temporary_dir: create() }
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub(super) fn write(&self, name: &str, text: &str) {
        fs::write(self.path(name), text).expect(name);
    }

    pub(super) fn shell(&self, text: &str) -> Command {
        let mut shell = Command::new("sh");
        shell.args(["-c", text]).current_dir(&self.dir).env("TMPDIR", self.temporary_dir.path());
        shell
    }

    /// Runs a shell command, asserts that it exits with `code`, and returns its standard output and
    /// standard error.
    #[track_caller]
    pub(super) fn run(&self, text: &str, code: i32) -> (String, String) {
        let output = self.shell(text).output().expect("a shell");
        let out = String::from_utf8(output.stdout).expect("text");
        let err = String::from_utf8(output.stderr).expect("text");
        let program = fs::read_to_string(self.path("run.sh")).unwrap_or_default();
        assert_eq!(output.status.code(), Some(code), "{text}\n{program}{out}{err}");
        (out, err)
    }
}
