//! `beach` as people and scripts use it: run as a process, in its own directory.
//!
//! These tests check the command line's contract: exit statuses, what goes to standard output and
//! to standard error, that bytes round-trip unchanged, and the contents of the store's directory
//! before and after.
#![allow(clippy::disallowed_methods, reason = "these tests look at files as their owner does")]

#[cfg(target_os = "linux")]
mod advice;
mod apply;
mod bad_day;
mod bench;
mod bulk;
mod checkpoint;
#[cfg(target_os = "linux")]
mod closed_output;
mod compact;
mod completion;
#[cfg(target_os = "linux")]
mod container;
mod corruption;
mod cost;
#[cfg(target_os = "linux")]
mod crash_evidence;
mod delete;
mod disk;
mod dump_answers;
mod dump_file;
mod dump_questions;
mod dump_verdicts;
mod dump_whole;
mod examples;
mod folders;
mod habits;
pub(crate) mod help;
mod import;
mod incomplete;
mod json;
mod keyspaces;
mod kv;
mod locks;
#[cfg(any(feature = "multicall", debug_assertions))]
mod multicall;
mod options;
mod oversized;
mod package;
mod piped_dumps;
mod ports;
mod printed_times;
mod privacy;
mod prompt;
mod recovery;
mod refused_load;
mod rescue_space;
mod rewind;
mod round_trip;
mod scan;
mod scripting;
mod selection;
mod self_test;
mod settings;
mod shells;
mod signals;
mod single_job;
mod stores;
mod suggestions;
pub(crate) mod terminal;
#[cfg(unix)]
mod tips;
mod tour;
mod undo;
mod usage;
mod user_text;
mod views;
mod wal_history;
mod watch;
mod way_back;
#[cfg(feature = "zstd")]
mod zstd;

use crate::support::TestDir;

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
