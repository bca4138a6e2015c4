//! Keeps a traced program from changing the files outside the test's directory.
//!
//! The program may create new files outside, and may change those. The guard lists them, so that the
//! test can notice data among them, and can name them. It never removes them, because another process
//! may be using them. It protects against mistakes, and is no sandbox for a hostile program.
//!
//! The guard also fails two kinds of call whose result would depend on the tester's machine: a rename or
//! a link into the directory, and the setup of an io_uring.

#[cfg(target_os = "linux")]
pub(super) mod observer;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use serde::Serialize;

use super::boundary::{Area, Boundary};
use crate::lab::error::{TestError, TestResult};
use crate::shell_command::quote;

pub(crate) struct Guard {
    pub(crate) boundary: Boundary,
    pub(crate) log: GuardLog,
}

/// The guard's observations in one test. A clone shares them, so that they can outlive the test.
#[derive(Clone, Default)]
pub(crate) struct GuardLog(Arc<Mutex<Findings>>);

#[derive(Default)]
struct Findings {
    /// The number of the latest run, counted from 1.
    run: u64,
    /// The entries that the program has created outside, each with the last run that has touched it.
    created: BTreeMap<PathBuf, u64>,
    /// Why the guard has stopped the program.
    refusal: Option<String>,
    remarks: Remarks,
}

/// The facts about the program's surroundings that belong in a report.
#[derive(Clone, Default, Serialize)]
pub(crate) struct Remarks {
    /// The entries that the program has created outside, and that still exist.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) left_outside: Vec<String>,
    /// The source of the first rename or link that the guard has failed with `EXDEV`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) refused_move: Option<String>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) refused_io_uring: bool,
    /// The first set-user-ID or set-group-ID program that could not gain its privileges.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) unprivileged_program: Option<String>,
}

/// The runs whose files count in [`Guard::expect_no_data_outside`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Runs {
    Latest,
    All,
}

impl GuardLog {
    pub(crate) fn remarks(&self) -> Remarks {
        let findings = self.0.lock();
        let is_below_another =
            |path: &Path| path.ancestors().skip(1).any(|it| findings.created.contains_key(it));
        let left = findings.created.keys();
        let left =
            left.filter(|path| !is_below_another(path) && fs::symlink_metadata(path).is_ok());
        let left_outside = left.map(|path| path.display().to_string()).collect();
        Remarks { left_outside, ..findings.remarks.clone() }
    }
}

impl Guard {
    /// Fails with [`TestError::NoVerdict`] if the guard has stopped the latest run.
    pub(crate) fn expect_no_refusal(&self) -> TestResult {
        match self.log.0.lock().refusal.take() {
            Some(why) => Err(TestError::NoVerdict(why)),
            None => Ok(()),
        }
    }

    /// Fails with [`TestError::NoVerdict`] if these runs have left a new file with data outside.
    pub(crate) fn expect_no_data_outside(&self, runs: Runs) -> TestResult {
        let findings = self.log.0.lock();
        let created = findings.created.iter();
        let created = created.filter(|(_, run)| runs == Runs::All || **run == findings.run);

        // A rename can bring a whole tree with it.
        let mut unchecked: Vec<PathBuf> = created.map(|(path, _)| path.clone()).rev().collect();
        while let Some(path) = unchecked.pop() {
            let Ok(entry) = fs::symlink_metadata(&path) else { continue };
            if self.boundary.area(&path) != Area::Outside {
                continue;
            }
            if entry.is_file() && entry.len() > 0 {
                return Err(TestError::NoVerdict(format!(
                    "the program keeps data in {}, which lies outside the test's directory and cannot be tested; {}",
                    path.display(),
                    advice(&path)
                )));
            }
            if entry.is_dir() {
                let children = fs::read_dir(&path).into_iter().flatten().flatten();
                unchecked.extend(children.map(|child| child.path()));
            }
        }
        Ok(())
    }
}

fn advice(path: &Path) -> String {
    let path = quote(path);
    format!(
        "let the program keep its files in its working directory or in $TMPDIR, or, if this file does not matter, add --ignore {path}"
    )
}
