//! Code shared by the dumps of other engines' WALs and manifests.

use std::fmt;
use std::path::Path;

use serde::Serialize;

use super::finding_text::verdict;
use super::view::FrameView;
use crate::Error;
use crate::cli::{CliResult, CommandError, fields, finding};
use crate::dump::Dump;
use crate::foreign::store::ForeignStore;
use crate::foreign::store::journal::{ForeignJournal, ForeignJournals};
use crate::foreign::store::records::{ForeignPart, ForeignRecord};
use crate::foreign::store::wal_dirs::{archive_beside, loose_wals};
use crate::inspect::wal::WalTotals;
use crate::inspect::{FileKind, Finding, live_files};
use crate::session::foreign::hint_at_archive;
use crate::shell_command::ShellCommand;
use crate::vfs::os::OsVfs;

/// Fails if the path is another engine's WAL, manifest or directory. `what` names the feature that
/// supports only BeachDB's files.
pub(super) fn reject_foreign(path: &Path, what: &str) -> CliResult<()> {
    let Some(found) = ForeignJournals::of(&OsVfs, path)? else { return Ok(()) };
    let engines = found.files.first().map_or("another engine".to_owned(), engines);
    let mut detail = format!("{engines} wrote it, and {what} works only on BeachDB's own files");
    if what == "salvage" {
        let command = ShellCommand::new("beach-walDump --unverified").path(path);
        detail += &format!("; to print its corrupt records, run: {command}");
    }
    let expected = if live_files::is_dir(&OsVfs, path) { "store" } else { "file" };
    Err(Error::NotOurs { path: path.to_owned(), expected, detail }.into())
}

/// Lists the engines that may have written the file, as in `LevelDB, RocksDB or Pebble`.
pub(super) fn engines(journal: &ForeignJournal) -> String {
    let names: Vec<_> = journal.engines.iter().map(|it| it.name()).collect();
    names.join(" or ").replacen(" or ", ", ", names.len().saturating_sub(2))
}

pub(super) fn kind_of(journal: &ForeignJournal) -> FileKind {
    if journal.source.is_wal { FileKind::Wal } else { FileKind::Manifest }
}

/// Prints another engine's record as an object of the kind `t`.
pub(super) fn print_record_json(
    dump: &mut Dump<'_>,
    t: &str,
    record: &ForeignRecord<'_>,
    content: impl Serialize,
    corruption: Option<&Finding>,
) -> CliResult<()> {
    dump.out.report(fields!(
        t,
        offset: record.offset,
        size: record.size,
        synced_upto: 0,
        ..content,
        skipped: record.is_skipped.then_some(true),
        ..corruption: finding::corruption(corruption),
    ))
}

/// Prints the line of another engine's record.
pub(super) fn print_record_text(
    dump: &mut Dump<'_>,
    record: &ForeignRecord<'_>,
    content: fmt::Arguments<'_>,
    corruption: Option<&Finding>,
) -> CliResult<()> {
    let ForeignRecord { offset, size, is_skipped, .. } = *record;
    let skipped = if is_skipped { "; its engine skips it after the corruption" } else { "" };
    let verdict = corruption.map_or(String::new(), |found| format!("  {}", verdict(found)));
    dump.out.line(format_args!("{offset:#010x} {size:>8} {content}{skipped}{verdict}"))
}

impl Dump<'_> {
    /// Dumps the WALs or manifests of another engine at `path`, including obsolete files if
    /// `with_old` is set. Returns false if the path does not belong to another engine; the caller
    /// must then dump it.
    pub(super) fn dump_foreign_files(
        &mut self,
        path: &Path,
        kind: FileKind,
        with_old: bool,
        mut dump_file: impl FnMut(&mut Dump<'_>, &ForeignJournal, &ForeignJournals) -> CliResult<bool>,
    ) -> CliResult<bool> {
        let found = if kind == FileKind::Wal {
            ForeignJournals::with_loose_wals(&self.vfs, path)
        } else {
            ForeignJournals::of(&self.vfs, path)
        };
        let all = match found {
            Ok(None) => return Ok(false),
            Ok(Some(all)) => all,
            Err(error) => {
                self.report_failure(error);
                return Ok(true);
            }
        };

        let has_kind = |it: &&ForeignJournal| kind_of(it) == kind;
        if let [other] = &all.files[..]
            && !has_kind(&other)
            && other.file.path() == path
        {
            let (what, tool) = if other.source.is_wal {
                ("WAL", "beach-walDump")
            } else {
                ("manifest", "beach-manifest")
            };
            let detail = format!(
                "it is a {what} of {}; run: {}",
                engines(other),
                ShellCommand::new(tool).path(path)
            );
            let error = Error::NotOurs { path: path.to_owned(), expected: kind.name(), detail };
            self.report_failure(error);
            return Ok(true);
        }

        let selected = || all.files.iter().filter(has_kind).filter(|it| it.is_live || with_old);
        // Skip findings in the files to be dumped, because their dumps report them.
        let is_elsewhere = |found: &&Finding| selected().all(|it| it.file.path() != found.path);
        let lost = if kind == FileKind::Wal { &all.lost_wals[..] } else { &[] };
        for found in
            all.findings.iter().filter(|it| it.is_corruption()).filter(is_elsewhere).chain(lost)
        {
            self.add_status(finding::status(found));
            if found.is_corruption() {
                self.out.error(found)
            } else {
                self.out.warn(found)
            }
            self.finding(Some(found))?;
        }

        for journal in selected() {
            self.out.source.engine =
                if let [only] = journal.engines[..] { Some(only.id()) } else { None };
            match dump_file(self, journal, &all) {
                Ok(is_intact) => self.count_file(is_intact),
                Err(CommandError::Engine(error)) => self.report_failure(error),
                Err(failure) => return Err(failure),
            }
            self.suggest_recovery();
        }

        let wals = selected().map(|journal| journal.file.path());
        if kind == FileKind::Wal
            && with_old
            && live_files::is_dir(&self.vfs, path)
            && let Some(archive) = archive_beside(&self.vfs, path, wals)
        {
            hint_at_archive(&archive, self.out);
        }
        Ok(true)
    }

    /// Reports the gaps and overlaps between a store's WALs, which no single WAL shows.
    pub(super) fn report_findings_between_wals(&mut self, path: &Path) -> CliResult<()> {
        if !live_files::is_dir(&self.vfs, path) || loose_wals(&self.vfs, path).is_some() {
            return Ok(());
        }
        let store = ForeignStore::open_without_scan(&self.vfs, path);
        // The dump has already reported the WALs that it cannot read.
        let findings = store.and_then(|store| store.findings_between_wals()).unwrap_or_default();
        for found in &findings {
            self.add_status(finding::status(found));
            self.out.error(found);
            self.finding(Some(found))?;
        }
        Ok(())
    }

    /// Counts and prints a part of another engine's file that is not a record.
    pub(super) fn non_record(
        &mut self,
        view: &mut dyn FrameView,
        part: &ForeignPart<'_>,
        totals: &mut WalTotals,
    ) -> CliResult<()> {
        match *part {
            ForeignPart::Hole(ref hole) => {
                totals.corrupt += u64::from(hole.is_corruption());
                totals.torn += u64::from(!hole.is_corruption());
                totals.ops_missing += hole.ops_missing().unwrap_or(0);
                view.hole(self, hole)?;
                self.finding(Some(&hole.finding))
            }
            ForeignPart::Unused(offset, size) => view.unused(self, offset, size),
            ForeignPart::Remains(offset, size, wal) => view.remains(self, offset, size, wal),
            ForeignPart::Record(_) | ForeignPart::Remark(..) => Ok(()),
        }
    }
}
