//! Follows the manual's procedures on a realistic store, and checks all of the resulting data.
//!
//! The commands are shell lines, as the manual gives them. The procedures of a cluster are in
//! `server::cluster`.
#![allow(clippy::disallowed_methods, reason = "these tests handle files as an operator does")]

mod backup;
mod change_feed;
mod export;
mod extreme_keys;
mod migration;
mod repair;
mod rewind;
#[cfg(feature = "server")]
mod server;
pub(crate) mod store;
mod upgrade;

use std::fs;
use std::path::{Path, PathBuf};

use self::store::Contents;
use crate::support::process::Command;
use crate::support::{RunResult, TestDir};

/// The store `shop`, and the contents that it should have.
struct Shop {
    dir: TestDir,
    expected: Contents,
}

impl Shop {
    /// Returns a directory with a realistic store.
    fn new() -> Shop {
        let mut shop = Shop::empty();
        shop.expected = Contents::build(&shop.dir.db());
        shop
    }

    /// Returns a directory that has no store yet.
    fn empty() -> Shop {
        Shop { dir: TestDir::with_store_name("shop"), expected: Contents::default() }
    }

    /// Returns a command that runs in this directory. As in the manual, `$REPO` is the repository.
    fn command(&self, program: &str) -> Command {
        let mut command = self.dir.command(program);
        command.env("REPO", env!("CARGO_MANIFEST_DIR"));
        command
    }

    /// Runs shell lines that must all succeed, and returns their trimmed standard output.
    #[track_caller]
    fn run(&self, lines: &str) -> String {
        self.run_with_status(lines, 0)
    }

    #[track_caller]
    fn run_with_status(&self, lines: &str, status: i32) -> String {
        let ran = RunResult::of(self.command("sh").args(["-ec", lines])).without_signal();
        assert_eq!(ran.code, status, "{lines}\n{}{}", ran.out, ran.err);
        ran.out.trim().to_owned()
    }

    /// Makes the next round of writes, through the server if one is running.
    #[track_caller]
    fn write_more(&mut self) {
        store::apply(&self.dir.db(), self.expected.next_round());
    }

    /// Requires that the store with this name has exactly the expected contents.
    #[track_caller]
    fn assert_holds_all(&self, name: &str) {
        self.expected.assert_in(&self.dir.path(name));
    }
}

/// Returns the files of a store whose names end with `suffix`, the largest first.
fn files(store: &Path, suffix: &str) -> Vec<PathBuf> {
    let all = fs::read_dir(store).expect("a store").map(|it| it.expect("a file").path());
    let mut found: Vec<_> = all.filter(|it| it.to_string_lossy().ends_with(suffix)).collect();
    found.sort_by_key(|it| std::cmp::Reverse(it.metadata().expect("a file").len()));
    found
}

/// Returns the offset at which a file first contains this text.
fn offset_of(text: &str, file: &Path) -> Option<usize> {
    let bytes = fs::read(file).expect("a file");
    bytes.windows(text.len()).position(|it| it == text.as_bytes())
}
