//! Checks a whole store: every checksum, every key, and how its files fit together.
//!
//! All findings are reported, in this order: CURRENT and the manifest, the WALs, the SSTables in
//! tree order, overlaps between SSTables, older manifests, and the directory. If the manifest is
//! unreliable, every file in the directory listing is still checked on its own.
//!
//! Invariants:
//! - SSTables and old manifests are immutable and stay open, so findings about them are final.
//!   Findings about CURRENT, the manifest and the WALs are reported only if two consecutive reads
//!   agree, since a writer may be active.
//! - The findings and their order do not depend on the number of threads.
//! - A file that cannot be read at all (an I/O error, a later format) is reported in
//!   [`CheckReport::failed`], and the others are still checked.

mod order;
pub(super) mod tables;
mod wals;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use serde::Serialize;

use super::finding::{Code, Finding, Severity};
use super::frames::FileExpectation;
use super::inventory::StoreView;
use super::manifest::history::predecessors;
use super::manifest::read_totals;
use super::wal::read_wal;
use super::{directory, live_files, wal_history};
use crate::error::{Corruption, Error, Result};
use crate::format::filename;
use crate::record;
use crate::types::FileNumber;
use crate::vfs::{Vfs, open_if_exists};

/// Options for the verification of a store or a backup.
#[derive(Clone, Copy, Default)]
pub struct CheckOptions<'p> {
    /// The number of SSTables to read in parallel, one thread each; at least 1.
    pub threads: usize,
    /// Called from time to time with the bytes read so far and the total.
    pub progress: Option<&'p dyn Fn(u64, u64)>,
    /// The SSTables whose blocks were already verified and can be skipped, in ascending order.
    pub known: &'p [FileNumber],
}

/// The result of a check.
#[derive(Clone, Debug, Default, Serialize)]
pub struct CheckReport {
    /// Files read.
    pub files: u64,
    /// Bytes read.
    pub bytes: u64,
    /// The number of entries in SSTables and operations in WALs.
    pub entries: u64,
    /// The number of findings that are corruption.
    #[serde(rename = "damaged")]
    pub corrupt: u64,
    /// The number of findings that are only notices.
    pub notices: u64,
    /// The errors for files that could not be read at all.
    #[serde(skip)]
    pub failed: Vec<Error>,
}

impl CheckReport {
    /// Whether every file was read and no corruption was found.
    #[must_use]
    pub fn is_sound(&self) -> bool {
        self.corrupt == 0 && self.failed.is_empty()
    }

    fn count_file(&mut self, bytes: u64) {
        self.files += 1;
        self.bytes += bytes;
    }
}

/// Checks the store in `dir`, calling `visit` with each finding. For a cluster member, also checks
/// the Raft log.
///
/// # Errors
/// Any error from `visit`; [`Error::NoStore`] when the directory has no store files;
/// [`Error::Moved`] when a writer kept changing files during many attempts; [`Error::Unsupported`]
/// for a later format version; [`Error::Io`] when even CURRENT or the manifest cannot be read.
pub fn check<E: From<Error>>(
    vfs: &dyn Vfs,
    dir: &Path,
    options: &CheckOptions<'_>,
    visit: &mut dyn FnMut(Finding) -> Result<(), E>,
) -> Result<CheckReport, E> {
    let mut report = CheckReport::default();
    check_one(vfs, dir, options, visit, &mut report)?;

    let wal = dir.join(filename::CLUSTER_LOG);
    if live_files::was_created(vfs, &wal)? {
        let options = CheckOptions { known: &[], ..*options };
        check_one(vfs, &wal, &options, visit, &mut report)?;
    }
    Ok(report)
}

/// Returns the finding code that [`check`] reports for the corruption that kept a store from
/// opening. Does not read any SSTable.
#[must_use]
pub fn code_of(vfs: &dyn Vfs, corruption: &Corruption) -> Option<Code> {
    if corruption.path.ends_with(filename::SETTINGS) {
        return Some(Code::SettingsCorrupt);
    }
    let (view, wals) = wals::read_until_stable(vfs, corruption.path.parent()?).ok()?;
    let found = view.findings.iter().chain(&wals.findings);
    let found = found.filter(|it| it.severity() == Severity::Corruption);
    // Prefer the finding with the same path and offset, but accept any other: an inconsistency
    // between two files may be reported for either file.
    let nearest =
        found.min_by_key(|it| (it.path != corruption.path, it.offset != corruption.offset));
    nearest.map(|it| it.code)
}

/// Checks one store and adds to the report.
pub(super) fn check_one<E: From<Error>>(
    vfs: &dyn Vfs,
    dir: &Path,
    options: &CheckOptions<'_>,
    visit: &mut dyn FnMut(Finding) -> Result<(), E>,
    report: &mut CheckReport,
) -> Result<(), E> {
    let (view, wals) = wals::read_until_stable(vfs, dir)?;
    let mut check = Check { report, visit, reported: BTreeSet::new() };
    check.report_all(view.findings.clone())?;

    check.count_metadata_and_wals(vfs, &view)?;
    check.report.entries += wals.ops;
    check.report.failed.extend(wals.failed);
    check.report_all(wals.findings)?;

    let facts = tables::read(&view, options, &mut check)?;
    check.report_all(order::problems(&view, &facts))?;
    let inversions = order::inversions(&view, &facts);
    check.report_result(inversions)?;

    check.history(vfs, &view)?;
    let old_logs = check.old_logs(vfs, &view);
    check.report_result(old_logs)?;
    check.directory(vfs, &view)
}

struct Check<'c, E> {
    report: &'c mut CheckReport,
    visit: &'c mut dyn FnMut(Finding) -> Result<(), E>,
    /// The code and file of each finding reported so far.
    reported: BTreeSet<(Code, PathBuf)>,
}

impl<E: From<Error>> Check<'_, E> {
    fn report_finding(&mut self, finding: Finding) -> Result<(), E> {
        self.report.corrupt += u64::from(finding.is_corruption());
        self.report.notices += u64::from(!finding.is_corruption());
        self.reported.insert((finding.code, finding.path.clone()));
        (self.visit)(finding)
    }

    fn report_all(&mut self, findings: Vec<Finding>) -> Result<(), E> {
        for finding in findings {
            self.report_finding(finding)?;
        }
        Ok(())
    }

    /// Reports the findings of a step, or records the step's error if it failed.
    fn report_result(&mut self, found: Result<Vec<Finding>>) -> Result<(), E> {
        match found {
            Ok(findings) => self.report_all(findings),
            Err(error) => {
                self.report.failed.push(error);
                Ok(())
            }
        }
    }

    /// Adds CURRENT, the manifest and the WALs to the totals. These files were already read when
    /// `view` was created.
    fn count_metadata_and_wals(&mut self, vfs: &dyn Vfs, view: &StoreView) -> Result<(), E> {
        if let Ok(Some(file)) = open_if_exists(vfs, &view.dir.join(filename::CURRENT)) {
            self.report.count_file(file.size()?);
        }
        for file in view.manifest.iter().chain(view.wals.iter().map(|wal| &wal.file)) {
            self.report.count_file(file.size()?);
        }
        Ok(())
    }

    /// Checks the older manifests. The store opens without them, but they hold its history.
    fn history(&mut self, vfs: &dyn Vfs, view: &StoreView) -> Result<(), E> {
        let Some(current) = &view.manifest else { return Ok(()) };
        for (file, _) in predecessors(vfs, &view.dir, &**current, FileNumber::default())? {
            self.report.count_file(file.size()?);
            let read = read_totals(&*file, &FileExpectation::default());
            self.report_result(read.map(|(_, findings)| findings))?;
        }
        Ok(())
    }

    /// Reads the retained WALs and returns a notice for each corrupt one. The store does not need
    /// these files.
    fn old_logs(&mut self, vfs: &dyn Vfs, view: &StoreView) -> Result<Vec<Finding>> {
        let mut found = Vec::new();
        for wal in wal_history::old_logs(vfs, view)? {
            self.report.count_file(wal.file.size()?);
            let read = record::none_if_corrupt(read_wal(&*wal.file, &wal.expect, &mut |_| Ok(())))?;
            if read.is_none_or(|totals| totals.corrupt > 0) {
                let what = "a retained WAL is corrupt; the store does not need it";
                found.push(Finding::new(Code::OldWalCorrupt, wal.file.path(), what));
            }
        }
        Ok(found)
    }

    /// Checks the manifest against the directory, skipping problems with live files that were
    /// already reported.
    fn directory(&mut self, vfs: &dyn Vfs, view: &StoreView) -> Result<(), E> {
        let named = directory::check_named(view).map(|mut found| {
            found.retain(|it| !self.reported.contains(&(it.code, it.path.clone())));
            found
        });
        self.report_result(named)?;
        self.report_result(directory::check_settings(vfs, view).map(Vec::from_iter))?;
        self.report_all(directory::check_unnamed(vfs, view, self.report.corrupt > 0)?)
    }
}
