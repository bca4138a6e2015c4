//! The commands of `beach`, in the groups of `src/commands`. Each test runs the program in its own
//! directory, and checks its status, its output and the store's files.
#![allow(clippy::disallowed_methods, reason = "these tests look at files as their owner does")]

mod corruption;
mod cost;
mod data;
mod import_export;
mod inspection;
mod learning;
mod prompt;
pub(crate) mod rescue;
mod serving;
mod tree_building;

use crate::support::process::Command;
use crate::support::skips::{Need, probe, require};
use crate::support::{BEACH, RunResult, TestDir};

impl TestDir {
    /// Overwrites some bytes in the middle of the store's only SSTable.
    pub(crate) fn corrupt_middle_of_table(&self) {
        let mut files =
            std::fs::read_dir(self.db()).expect("the store").flatten().map(|it| it.path());
        let table = files.find(|it| it.extension() == Some("sst".as_ref())).expect("an SSTable");
        let mut bytes = std::fs::read(&table).expect("its bytes");
        let middle = bytes.len() / 2;
        bytes[middle..middle + 8].fill(0xa5);
        std::fs::write(&table, bytes).expect("a write");
    }
}

/// Runs a shell script, with `s` as its store, until its first failure.
pub(crate) fn shell(place: &TestDir, script: &str) -> RunResult {
    let mut command = Command::new("sh");
    RunResult::of(command.args(["-ec", script]).current_dir(place.path("")).env("BEACH_DB", "s"))
}

/// Runs a script in a new directory, whose file `rows` has 3,000 sorted pairs.
pub(crate) fn prepared(script: &str) -> TestDir {
    let place = TestDir::new();
    let noise = |number: u64| number.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let rows = (0..3000).map(|number| format!("order:{number:05}\t{:020}\n", noise(number)));
    place.file("rows", rows.collect::<String>());
    shell(&place, script).expect(0);
    place
}

/// Runs a shell script in its own mount namespace. Returns `None` if mounting is impossible here,
/// or if the script exits with 77 to report that the machine lacks `need`.
pub(crate) fn with_mounts(place: &TestDir, need: Need, script: &str) -> Option<RunResult> {
    let namespace: &[&str] = if rustix::process::getuid().is_root() {
        &["--mount"]
    } else {
        &["--user", "--map-root-user", "--mount"]
    };
    let mount = ["mount", "-t", "tmpfs", "-o", "size=1m", "none", "/mnt"];
    if !probe(Need::Mount, Command::new("unshare").args(namespace).args(mount)) {
        return None;
    }
    let mut command = Command::new("unshare");
    command.args(namespace).args(["sh", "-c", script]).env("BEACH", BEACH).env("DIR", place.root());
    let ran = RunResult::from(command.output().expect("the shell runs"));
    require(need, ran.code != 77).then_some(ran)
}
