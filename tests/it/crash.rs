//! The program `beach-crash`: its tests of a user's program, its other commands and its reports.
#![allow(clippy::disallowed_methods, reason = "these tests look at files as their owner does")]

#[cfg(target_os = "linux")]
mod disk_faults;
mod kill;
#[cfg(target_os = "linux")]
mod recovery_reports;
mod self_test;

use std::fs;
use std::path::Path;

use crate::support::process::Command;
use crate::support::{RunResult, TestDir};

/// Runs `beach-crash` in a directory, without a shell.
#[track_caller]
pub(crate) fn run_beach_crash(dir: &Path, words: &[&str]) -> RunResult {
    RunResult::of_text(Command::new("beach-crash").current_dir(dir).args(words))
}

impl TestDir {
    /// The command of a shell. A failed crash test leaves its results in [`TestDir::temporary_dir`].
    pub(crate) fn shell(&self, text: &str) -> Command {
        let mut shell = self.command("sh");
        shell.args(["-c", text]).env("TMPDIR", self.temporary_dir());
        shell
    }

    /// Runs a shell command, and asserts that it exits with `code`.
    #[track_caller]
    pub(crate) fn sh(&self, text: &str, code: i32) -> RunResult {
        let ran = RunResult::of_text(&mut self.shell(text));
        let program = fs::read_to_string(self.path("run.sh")).unwrap_or_default();
        assert_eq!(ran.code, code, "{text}\n{program}{}{}", ran.out, ran.err);
        ran
    }
}
