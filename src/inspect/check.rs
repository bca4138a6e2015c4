//! Checks a whole store: every checksum, every key, and how its files fit together.
//!
//! All findings are reported, not only the first: CURRENT and manifest, then the logs, the tables
//! in tree order, overlaps between tables, history, and the directory. If the manifest is
//! unreliable, every file found by name is still checked on its own.
//!
//! Invariants:
//! - Tables and old manifests are immutable and stay open, so findings about them are final.
//!   Findings about CURRENT, the manifest and the logs count only if two readings in a row agree,
//!   since a writer may be active.
//! - The findings and their order do not depend on the number of threads.
//! - A file that cannot be read at all (an I/O error, a later format) is reported in
//!   [`CheckReport::failed`], and the others are still checked.

mod logs;
mod order;
pub(super) mod tables;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use serde::Serialize;

use super::directory;
use super::finding::{Code, Finding, Severity};
use super::frames::Expect;
use super::manifest::summed_up;
use super::past;
use super::store::{self, manifest_numbers};
use super::view::View;
use super::wal::read_log;
use crate::error::{Corruption, Error, Result};
use crate::format::names;
use crate::format::state::State;
use crate::record;
use crate::types::FileNumber;
use crate::vfs::{Vfs, open_if_there};

/// How to check.
#[derive(Clone, Copy, Default)]
pub struct CheckOptions<'p> {
    /// Tables to read in parallel, one thread each; at least 1.
    pub threads: usize,
    /// Called from time to time with the bytes read so far and the total.
    pub progress: Option<&'p dyn Fn(u64, u64)>,
    /// Tables whose blocks were already read and can be skipped; ascending.
    pub known: &'p [FileNumber],
}

/// The result of a check.
#[derive(Clone, Debug, Default, Serialize)]
pub struct CheckReport {
    /// Files read.
    pub files: u64,
    /// Bytes read.
    pub bytes: u64,
    /// Entries in tables and operations in logs.
    pub entries: u64,
    /// Findings that are damage.
    pub damaged: u64,
    /// Findings that are not damage.
    pub notices: u64,
    /// Why some files could not be read at all.
    #[serde(skip)]
    pub failed: Vec<Error>,
}

impl CheckReport {
    /// Whether everything was read and nothing is damaged.
    #[must_use]
    pub fn is_sound(&self) -> bool {
        self.damaged == 0 && self.failed.is_empty()
    }

    fn file(&mut self, bytes: u64) {
        self.files += 1;
        self.bytes += bytes;
    }
}

/// Checks the store in `dir`, and the log of its server if that belongs to a cluster, calling `visit` with each finding.
///
/// # Errors
/// Those of `visit`; [`Error::NoStore`] when the directory has no store files; [`Error::Moved`]
/// when a writer kept changing files during many attempts; [`Error::Unsupported`] for a later
/// format version; [`Error::Io`] when not even CURRENT and the manifest can be read.
pub fn check<E: From<Error>>(
    vfs: &dyn Vfs,
    dir: &Path,
    options: &CheckOptions<'_>,
    visit: &mut dyn FnMut(Finding) -> Result<(), E>,
) -> Result<CheckReport, E> {
    let mut report = CheckReport::default();
    check_one(vfs, dir, options, visit, &mut report)?;
    let log = dir.join(names::CLUSTER_LOG);
    if store::was_created(vfs, &log)? {
        let options = CheckOptions { known: &[], ..*options };
        check_one(vfs, &log, &options, visit, &mut report)?;
    }
    Ok(report)
}

/// What [`check`] calls the damage for which a store was refused. Reads no table.
#[must_use]
pub fn code_of(vfs: &dyn Vfs, damage: &Corruption) -> Option<Code> {
    let (view, logs) = logs::confirmed(vfs, damage.path.parent()?).ok()?;
    let found = view.findings.iter().chain(&logs.findings);
    let found = found.filter(|it| it.severity() == Severity::Damage);
    // If two files do not fit together, either may be blamed.
    let nearest = found.min_by_key(|it| (it.path != damage.path, it.offset != damage.offset));
    nearest.map(|it| it.code)
}

/// Checks one store and adds to the report.
fn check_one<E: From<Error>>(
    vfs: &dyn Vfs,
    dir: &Path,
    options: &CheckOptions<'_>,
    visit: &mut dyn FnMut(Finding) -> Result<(), E>,
    report: &mut CheckReport,
) -> Result<(), E> {
    let (view, logs) = logs::confirmed(vfs, dir)?;
    let mut check = Check { report, visit, reported: BTreeSet::new() };
    check.all(view.findings.clone())?;
    check.top(vfs, &view)?;
    check.report.entries += logs.ops;
    check.report.failed.extend(logs.failed);
    check.all(logs.findings)?;
    let facts = tables::read(&view, options, &mut check)?;
    check.all(order::problems(&view, &facts))?;
    let inversions = order::inversions(&view, &facts);
    check.readable(inversions)?;
    check.history(vfs, &view)?;
    let old_logs = check.old_logs(vfs, &view);
    check.readable(old_logs)?;
    check.directory(vfs, &view)
}

struct Check<'c, E> {
    report: &'c mut CheckReport,
    visit: &'c mut dyn FnMut(Finding) -> Result<(), E>,
    /// Problems reported so far, by file.
    reported: BTreeSet<(Code, PathBuf)>,
}

impl<E: From<Error>> Check<'_, E> {
    fn found(&mut self, finding: Finding) -> Result<(), E> {
        self.report.damaged += u64::from(finding.is_damage());
        self.report.notices += u64::from(!finding.is_damage());
        self.reported.insert((finding.code, finding.path.clone()));
        (self.visit)(finding)
    }

    fn all(&mut self, findings: Vec<Finding>) -> Result<(), E> {
        findings.into_iter().try_for_each(|finding| self.found(finding))
    }

    /// Reports findings, or records why there are none.
    fn readable(&mut self, found: Result<Vec<Finding>>) -> Result<(), E> {
        match found {
            Ok(findings) => self.all(findings),
            Err(error) => {
                self.report.failed.push(error);
                Ok(())
            }
        }
    }

    /// Counts CURRENT, the manifest and the logs, which were read with the view.
    fn top(&mut self, vfs: &dyn Vfs, view: &View) -> Result<(), E> {
        if let Ok(Some(file)) = open_if_there(vfs, &view.dir.join(names::CURRENT)) {
            self.report.file(file.size()?);
        }
        for file in view.manifest.iter().chain(view.logs.iter().map(|log| &log.file)) {
            self.report.file(file.size()?);
        }
        Ok(())
    }

    /// Checks older manifests: the store opens without them, but they are its history.
    fn history(&mut self, vfs: &dyn Vfs, view: &View) -> Result<(), E> {
        let Some(current) = view.manifest_number() else { return Ok(()) };
        // A later one is not history: it is being written, or was never finished.
        let mut older = manifest_numbers(&view.names);
        older.retain(|number| *number < current);
        // Nor is one that the next manifest does not name: it was never current.
        let previous = |state: &State| state.lineage.map(|lineage| lineage.previous);
        let mut expected = view.state.as_ref().and_then(previous);
        for number in older.into_iter().rev() {
            if expected.is_some_and(|expected| number > expected) {
                continue;
            }
            let path = view.dir.join(names::manifest(number));
            let Some(file) = open_if_there(vfs, &path)? else { continue };
            self.report.file(file.size()?);
            let read = summed_up(&*file, &Expect::default());
            expected = read.as_ref().ok().and_then(|(read, _)| previous(&read.state));
            self.readable(read.map(|(_, findings)| findings))?;
        }
        Ok(())
    }

    /// Reads the old logs, which the store does not need: a notice for each that is damaged.
    fn old_logs(&mut self, vfs: &dyn Vfs, view: &View) -> Result<Vec<Finding>> {
        let mut found = Vec::new();
        for log in past::old_logs(vfs, view)? {
            self.report.file(log.file.size()?);
            let read = record::readable(read_log(&*log.file, &log.expect, &mut |_| Ok(())))?;
            if read.is_none_or(|totals| totals.damaged > 0) {
                let what = "an old log is damaged; the store does not need it";
                found.push(Finding::new(Code::OldLogDamaged, log.file.path(), what));
            }
        }
        Ok(found)
    }

    /// Checks the manifest against the directory. For files that it names, only new problems are reported.
    fn directory(&mut self, vfs: &dyn Vfs, view: &View) -> Result<(), E> {
        let named = directory::check_named(view).map(|mut found| {
            found.retain(|it| !self.reported.contains(&(it.code, it.path.clone())));
            found
        });
        self.readable(named)?;
        self.all(directory::check_unnamed(vfs, view)?)
    }
}
