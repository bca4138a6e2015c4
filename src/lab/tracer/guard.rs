//! Keeps a traced program from changing the files outside the test's directory.
//!
//! The program may create new files outside, and may change those. The guard lists them, so that the
//! test can notice data among them, and can remove them again. It protects against mistakes, and is
//! no sandbox for a hostile program.

#[cfg(target_os = "linux")]
mod io_uring;
#[cfg(target_os = "linux")]
pub(super) mod observer;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;

use super::boundary::{Area, Boundary};
use crate::lab::error::{TestError, TestResult};
use crate::shell_command::quote;

pub(crate) struct Guard {
    pub(crate) boundary: Boundary,
    findings: Mutex<Findings>,
}

#[derive(Default)]
struct Findings {
    /// The number of the latest run, counted from 1.
    run: u64,
    /// The entries that the program has created outside, each with the number of its run.
    created: BTreeMap<PathBuf, u64>,
    /// The existing outside files that the program has given a second name, by device and inode.
    linked: BTreeMap<(u64, u64), PathBuf>,
    /// Why the guard has stopped the program.
    refusal: Option<String>,
}

/// The runs whose files count in [`Guard::expect_no_data_outside`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Runs {
    Latest,
    All,
}

impl Guard {
    pub(crate) fn new(boundary: Boundary) -> Guard {
        Guard { boundary, findings: Mutex::default() }
    }

    /// Fails with [`TestError::NoVerdict`] if the guard has stopped the latest run.
    pub(crate) fn expect_no_refusal(&self) -> TestResult {
        match self.findings.lock().refusal.take() {
            Some(why) => Err(TestError::NoVerdict(why)),
            None => Ok(()),
        }
    }

    /// Fails with [`TestError::NoVerdict`] if these runs have left a new file with data outside.
    pub(crate) fn expect_no_data_outside(&self, runs: Runs) -> TestResult {
        let findings = self.findings.lock();
        for (path, run) in &findings.created {
            let counts = runs == Runs::All || *run == findings.run;
            let has_data = fs::symlink_metadata(path).is_ok_and(|it| it.is_file() && it.len() > 0);
            if counts && has_data && self.boundary.area(path) == Area::Outside {
                return Err(TestError::NoVerdict(format!(
                    "the program keeps data in {}, which lies outside the test's directory and cannot be tested; {}",
                    path.display(),
                    advice(path)
                )));
            }
        }
        Ok(())
    }

    /// Removes the entries that the program has created outside. A directory stays if it has got
    /// other entries.
    pub(crate) fn remove_created(&self) {
        let mut findings = self.findings.lock();
        findings.linked.clear();
        // In this order, each directory comes after its entries.
        for path in std::mem::take(&mut findings.created).keys().rev() {
            // An entry that stays is guarded like any other from now on.
            let _ = fs::remove_file(path).or_else(|_| fs::remove_dir(path));
        }
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        self.remove_created();
    }
}

fn advice(path: &Path) -> String {
    let path = quote(path);
    format!(
        "let the program keep its files in its working directory or in $TMPDIR, or, if this file does not matter, add --ignore {path}"
    )
}
