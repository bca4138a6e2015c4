//! Code shared by the dumps of other engines' WALs and manifests.

use std::path::Path;

use super::verdict;
use crate::Error;
use crate::cli::{ByteString, CliResult, CommandError, Dump, fields, finding};
use crate::inspect::foreign::ForeignStore;
use crate::inspect::foreign::journal::{Dialect, ForeignJournal, ForeignJournals};
use crate::inspect::foreign::records::{ForeignPart, ForeignRecord};
use crate::inspect::frames::Hole;
use crate::inspect::wal::LogTotals;
use crate::inspect::{FileKind, Finding};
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
    let expected = if crate::inspect::live_files::is_dir(&OsVfs, path) { "store" } else { "file" };
    Err(Error::NotOurs { path: path.to_owned(), expected, detail }.into())
}

/// Lists the engines that may have written the file, as in `LevelDB, RocksDB or Pebble`.
pub(super) fn engines(journal: &ForeignJournal) -> String {
    let names: Vec<_> = journal.engines.iter().map(|it| it.name()).collect();
    names.join(" or ").replacen(" or ", ", ", names.len().saturating_sub(2))
}

/// Adds an unreadable region to the totals.
pub(super) fn count_hole(hole: &Hole, totals: &mut LogTotals) {
    totals.damaged += u64::from(hole.is_damage());
    totals.torn += u64::from(!hole.is_damage());
    totals.ops_missing += hole.ops_missing().unwrap_or(0);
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
        let all = match ForeignJournals::of(&self.vfs, path) {
            Ok(None) => return Ok(false),
            Ok(Some(all)) => all,
            Err(error) => {
                self.report_failure(error)?;
                return Ok(true);
            }
        };

        let has_kind = |it: &&ForeignJournal| it.source.is_log == (kind == FileKind::Wal);
        if let [other] = &all.files[..]
            && !has_kind(&other)
            && other.file.path() == path
        {
            let (what, tool) = if other.source.is_log {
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
            self.report_failure(error)?;
            return Ok(true);
        }

        let selected = || all.files.iter().filter(has_kind).filter(|it| it.is_live || with_old);
        // Skip findings in the files to be dumped, because their dumps report them.
        let is_elsewhere = |found: &&Finding| selected().all(|it| it.file.path() != found.path);
        let lost = if kind == FileKind::Wal { &all.lost_logs[..] } else { &[] };
        for found in
            all.findings.iter().filter(|it| it.is_damage()).filter(is_elsewhere).chain(lost)
        {
            self.add_status(finding::status(found));
            if found.is_damage() {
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
                Err(CommandError::Engine(error)) => self.report_failure(error)?,
                Err(failure) => return Err(failure),
            }
            self.suggest_recovery()?;
        }
        Ok(true)
    }

    /// Reports the operations that a store has lost between its WALs. No single WAL shows that loss.
    pub(super) fn report_gaps_between_logs(&mut self, path: &Path) -> CliResult<()> {
        if !crate::inspect::live_files::is_dir(&self.vfs, path) {
            return Ok(());
        }
        let store = ForeignStore::open_without_scan(&self.vfs, path);
        // The dump has already reported the WALs that it cannot read.
        let gaps = store.and_then(|store| store.gaps_between_logs()).unwrap_or_default();
        for found in &gaps {
            self.add_status(finding::status(found));
            self.out.flush_stdout()?;
            self.out.error(found);
            self.finding(Some(found))?;
        }
        Ok(())
    }

    /// Prints the first line about a file, and returns its size.
    pub(super) fn journal_header(&mut self, journal: &ForeignJournal) -> CliResult<u64> {
        let path = journal.file.path();
        let size = journal.file.size()?;
        let number = journal.source.number;
        let kind = if journal.source.is_log { FileKind::Wal } else { FileKind::Manifest };
        let ids: Vec<_> = journal.engines.iter().copied().map(Dialect::id).collect();
        let old = (!journal.is_live).then_some(true);
        self.out.report(
            fields!("header", path: ByteString::of(path), kind, size, number, engines: ids, old),
        )?;

        let number = number.map_or(String::new(), |number| format!(" {number}"));
        let path = path.display();
        let old = if journal.is_live { "" } else { "old " };
        self.out
            .line(format!("{path}: {old}{kind}{number} of {}, {size} bytes", engines(journal)))?;
        Ok(size)
    }

    /// Prints and counts a part of the file that is not a record.
    pub(super) fn print_non_record(
        &mut self,
        part: &ForeignPart<'_>,
        totals: &mut LogTotals,
    ) -> CliResult<()> {
        match *part {
            ForeignPart::Hole(ref hole) => self.count_and_print_hole(hole, totals),
            ForeignPart::Unused(offset, size) => self.unused(offset, size),
            ForeignPart::Remains(offset, size, log) => {
                self.out.report(fields!("remains", offset, size, log))?;
                let what = log.map_or("an earlier use of the file, or a crash".to_owned(), |log| {
                    format!("log {log}, which had this file before")
                });
                self.out.line(format!("{offset:#010x} {size:>8} left by {what}"))
            }
            ForeignPart::Record(_) | ForeignPart::Remark(..) => Ok(()),
        }
    }

    pub(super) fn count_and_print_hole(
        &mut self,
        hole: &Hole,
        totals: &mut LogTotals,
    ) -> CliResult<()> {
        count_hole(hole, totals);
        self.hole(hole)?;
        self.finding(Some(&hole.finding))
    }

    /// Prints a record. In text mode, prints a line with `content`. In JSON mode, prints an object
    /// of kind `t` with the additional fields `more`.
    pub(super) fn record(
        &mut self,
        record: &ForeignRecord<'_>,
        damage: Option<&Finding>,
        content: std::fmt::Arguments<'_>,
        t: &str,
        more: impl serde::Serialize,
    ) -> CliResult<()> {
        let ForeignRecord { offset, size, is_skipped, .. } = *record;
        self.out.report(fields!(
            t,
            offset,
            size,
            synced_upto: 0,
            ..more,
            skipped: is_skipped.then_some(true),
            ..damage: finding::damage(damage),
        ))?;

        let skipped = if is_skipped { "; its engine skips it after the damage" } else { "" };
        let verdict = damage.map_or(String::new(), |found| format!("  {}", verdict(found)));
        self.out.line(format_args!("{offset:#010x} {size:>8} {content}{skipped}{verdict}"))?;
        self.finding(damage)
    }
}
