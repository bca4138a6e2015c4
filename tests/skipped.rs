//! Ends a test run with the list of the tests that were skipped, and of what to install for them.
//!
//! Cargo runs test programs in the order of their names, and this one has to be the last.
#![allow(clippy::disallowed_methods, reason = "it reads the list of skips, not a store")]

#[path = "support/skip_log.rs"]
mod skip_log;

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;

fn main() -> std::io::Result<()> {
    // Test runners and editors ask every test program for its tests.
    if std::env::args().any(|argument| argument == "--list") {
        return Ok(());
    }

    let log = match std::fs::read_to_string(skip_log::path()) {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            println!("No test was skipped for lack of a program or a permission.\n");
            return Ok(());
        }
        log => log?,
    };

    let mut by_need: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for (need, test) in log.lines().filter_map(|line| line.split_once('\t')) {
        by_need.entry(need).or_default().insert(test);
    }

    println!("These tests were skipped, wholly or in part. Each heading says how to run them.\n");
    for (need, tests) in by_need {
        println!("{need}");
        for test in tests {
            println!("    {test}");
        }
    }
    println!();

    std::fs::remove_file(skip_log::path())
}
