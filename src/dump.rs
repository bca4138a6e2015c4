//! The programs `beach-walDump`, `beach-sstDump` and `beach-manifest`. They print the reports of
//! [`inspect`](crate::inspect) as text or NDJSON.
//!
//! Each path is either a file, or a store's directory whose live files are dumped. If a file cannot
//! be read, the error goes to standard error and the dump continues with the next file. NDJSON
//! output then has no summary line. The exit status is the most severe status of any file.
//!
//! Each program turns its arguments into one `Mode`. A reader then walks the files and reports what it
//! finds to a view, which prints it. The reader does not ask which view it serves.
#![allow(non_camel_case_types, reason = "`json::fields` names the type of each field after it")]

pub(crate) mod args;
mod finding_text;
mod foreign_log;
mod foreign_value;
mod frame_bytes;
mod header;
mod hex_dump;
mod keyspace_legend;
mod manifest;
mod part;
#[cfg(all(feature = "server", unix))]
pub(crate) mod raft_log;
pub(crate) mod range_reach;
mod recorded;
mod selection;
pub(crate) mod settings;
mod store_option;
mod table;
mod table_files;
mod unverified;
mod view;
mod wal;
mod wildcards;

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::rc::Rc;
use std::sync::Arc;

use serde::Serialize;

use crate::cli::output::{PLAIN, RED, Style};
use crate::cli::{
    CliResult, CommandError, KeyFields, Output, Status, fields, finding, path_advice, plural,
    run_program, waiting,
};
use crate::dump::args::{DumpProgram, ManifestArgs, TableArgs, WalArgs};
use crate::foreign::store::dialect_of;
use crate::inspect::live_files::{self, LiveFiles};
use crate::inspect::open_files::FileOpener;
use crate::inspect::{Code, Finding, InternalKey, identify, unfinished, utc};
use crate::vfs::os::OsVfs;
use crate::vfs::{Access, File, Vfs, open_if_exists};
use crate::{Attributes, Error, FileNumber, Level, Result};
use recorded::{Recorded, StoreRecords};

/// Runs `beach-walDump` with these arguments, the program's name first.
pub fn wal(words: impl IntoIterator<Item = OsString>) -> ExitCode {
    run_program::<WalArgs>(words, |args| &args.common, wal::dump)
}

/// Runs `beach-sstDump` with these arguments, the program's name first.
pub fn table(words: impl IntoIterator<Item = OsString>) -> ExitCode {
    run_program::<TableArgs>(words, |args| &args.common, table::dump)
}

/// Runs `beach-manifest` with these arguments, the program's name first.
pub fn manifest(words: impl IntoIterator<Item = OsString>) -> ExitCode {
    run_program::<ManifestArgs>(words, |args| &args.common, manifest::run)
}

/// Runs the dump program that `beach wal`, `beach sst` or `beach manifest` names.
pub(crate) fn run(program: &DumpProgram, out: &mut Output) -> CliResult {
    match program {
        DumpProgram::Wal(args) => wal::dump(args, out),
        DumpProgram::Table(args) => table::dump(args, out),
        DumpProgram::Manifest(args) => manifest::run(args, out),
    }
}

/// A file to dump, and the store's metadata about it.
type OpenedFile<X> = (Result<Arc<dyn File>>, X);

/// The state of a dump over several files: its output, and its outcome so far.
pub(crate) struct Dump<'o> {
    out: &'o mut Output,
    vfs: OsVfs,
    status: Status,
    /// The number of files that were read to their end.
    files: u64,
    /// Whether a file could not be read to its end.
    is_incomplete: bool,
    /// Findings about files that are not being dumped. They have yet to be printed.
    elsewhere: Vec<Finding>,
    /// The command that prints the unverified entries of the current file, if it may have any.
    recovery_command: Option<String>,
    /// Whether the keyspace names of the current store have yet to be printed.
    is_legend_due: bool,
    lazy_legend: Option<keyspace_legend::LazyLegend>,
    /// The store of the last file that was given by its name.
    store: Option<Rc<StoreRecords>>,
    /// The last SSTable that differed from the manifest's record of it.
    mismatched: Option<PathBuf>,
}

impl<'o> Dump<'o> {
    fn new(out: &'o mut Output) -> Dump<'o> {
        Dump {
            out,
            vfs: OsVfs,
            status: Status::Done,
            files: 0,
            is_incomplete: false,
            elsewhere: Vec::new(),
            recovery_command: None,
            is_legend_due: false,
            lazy_legend: None,
            store: None,
            mismatched: None,
        }
    }

    /// Dumps each path. For a store directory, `pick` selects which of its live files to dump.
    fn dump_paths<X: Recorded>(
        &mut self,
        paths: &[PathBuf],
        pick: impl Fn(LiveFiles) -> Result<Vec<(PathBuf, X)>>,
        mut dump_file: impl FnMut(&mut Dump<'_>, &dyn File, X) -> CliResult<bool>,
    ) -> CliResult<()> {
        for path in paths {
            let targets = self.open_targets(path, &pick);
            self.dump_files(path, targets, |dump, file, extra| dump_file(dump, &**file, extra))?;
        }
        Ok(())
    }

    /// Dumps the opened files of one path argument. `dump_file` returns whether a file is intact.
    fn dump_files<X>(
        &mut self,
        path: &Path,
        targets: Result<Vec<OpenedFile<X>>>,
        mut dump_file: impl FnMut(&mut Dump<'_>, &Arc<dyn File>, X) -> CliResult<bool>,
    ) -> CliResult<()> {
        let targets = match targets {
            Ok(targets) => targets,
            Err(error) => {
                self.report_failure(error);
                return Ok(());
            }
        };
        for found in std::mem::take(&mut self.elsewhere) {
            self.finding(Some(&found))?;
        }

        let is_store = live_files::is_dir(&self.vfs, path) && !self.is_foreign_store(path);
        for (file, extra) in targets {
            let dumped = file.map_err(CommandError::from).and_then(|file| {
                let dumped = dump_file(self, &file, extra);
                if is_store { dumped.map_err(|error| blame_store(&*file, error)) } else { dumped }
            });
            match dumped {
                Ok(is_intact) => {
                    self.count_file(is_intact);
                    self.suggest_recovery();
                }
                Err(CommandError::Engine(error)) => self.report_failure(error),
                Err(failure) => return Err(failure),
            }
        }
        Ok(())
    }

    fn is_foreign_store(&self, path: &Path) -> bool {
        live_files::is_dir(&self.vfs, path) && dialect_of(&self.vfs, path).is_some()
    }

    /// Opens the files that a path expands to. All files are opened before the first is read, so a
    /// writer can safely remove them meanwhile.
    fn open_targets<X: Recorded>(
        &mut self,
        path: &Path,
        pick: &impl Fn(LiveFiles) -> Result<Vec<(PathBuf, X)>>,
    ) -> Result<Vec<OpenedFile<X>>> {
        if !live_files::is_dir(&self.vfs, path) {
            // Without a store's name for it, the file may be anything, such as a pipe.
            if live_files::number_of(path) == FileNumber::default() {
                return Ok(vec![(self.vfs.open(path, Access::Read), X::default())]);
            }
            let store = self.store_at(path);
            for found in store.findings_about(path).filter(|found| is_unseen_by_dump(found)) {
                self.report_elsewhere(found.clone(), None);
            }

            let file = self.vfs.open(path, Access::Read);
            if file.as_ref().is_ok_and(|file| store.is_unfinished(&**file)) {
                self.out.hint(format_args!(
                    "{} holds no data: a writer was interrupted while creating it, or is still creating it",
                    path.display()
                ));
                return Ok(Vec::new());
            }
            return Ok(vec![(file, X::of(path, &store))]);
        }

        if unfinished::has_lock_file(&self.vfs, path)? {
            live_files::expect_created(&self.vfs, path)?;
        }
        let (findings, remedy, shown, targets) = waiting::retry_while_moved(|| {
            let mut live = live_files::live(&self.vfs, path)?;
            let findings = std::mem::take(&mut live.findings);
            let mut shown = Vec::new();
            let mut targets = Vec::new();
            let mut opener = FileOpener::new(&self.vfs, path);
            let remedy = if live.state.is_some() {
                "the WALs show which manifest is current"
            } else {
                "selecting files by name instead"
            };
            for (file, extra) in pick(live)? {
                shown.push(file.clone());
                match open(&self.vfs, &file, path).and_then(|file| opener.adopt(file)) {
                    Err(moved @ Error::Moved { .. }) => return Err(moved),
                    file => targets.push((file, extra)),
                }
            }
            Ok((findings, remedy, shown, targets))
        })?;

        for found in findings.into_iter().filter(Finding::is_corruption) {
            self.add_status(finding::status(&found));
            if !shown.contains(&found.path) || is_unseen_by_dump(&found) {
                self.report_elsewhere(found, Some(remedy));
            }
        }
        Ok(targets)
    }

    /// Reports corruption that the dump of a file does not show.
    fn report_elsewhere(&mut self, found: Finding, remedy: Option<&str>) {
        self.add_status(finding::status(&found));
        self.out.error(format!("{found}{}", remedy.map_or(String::new(), |it| format!("; {it}"))));
        self.elsewhere.push(found);
    }

    /// Returns the color and the verdict of a terminal view's last line. `corrupt` is the number of corrupt
    /// places that this line states already, and `intact` is its text for no problem at all.
    fn verdict(&self, corrupt: u64, intact: &'static str) -> (Style, Option<&'static str>) {
        let is_corrupt = self.status == Status::Corruption || corrupt > 0;
        let text = match (is_corrupt && corrupt == 0, self.is_incomplete) {
            (true, true) => Some("corruption elsewhere in the store; the dump is incomplete"),
            (true, false) => Some("corruption elsewhere in the store"),
            (false, true) => Some("the dump is incomplete"),
            (false, false) => (!is_corrupt).then_some(intact),
        };
        (if is_corrupt || self.is_incomplete { RED } else { PLAIN }, text)
    }

    fn add_status(&mut self, status: Status) {
        self.status = self.status.combine(status);
        self.out.note_status(status);
    }

    /// Counts a file that was read to its end.
    fn count_file(&mut self, is_intact: bool) {
        self.files += 1;
        if !is_intact {
            self.add_status(Status::Corruption);
        }
    }

    /// Remembers to suggest `--unverified` at the end of the file, if that helps with this finding.
    fn note_recoverable(&mut self, found: &Finding) {
        if self.recovery_command.is_none() {
            self.recovery_command = finding::recovery_command(found);
        }
    }

    fn suggest_recovery(&mut self) {
        if let Some(command) = self.recovery_command.take() {
            self.out
                .hint(format_args!("to print the readable part of the lost data, run: {command}"));
        }
    }

    /// Reports a file that could not be read to its end.
    fn report_failure(&mut self, error: Error) {
        self.add_status(Status::of(&error));
        self.is_incomplete = true;
        if !path_advice::report(self.out, &error) {
            self.out.error(error);
        }
    }

    /// Ends the dump with the totals of all files.
    fn end(self, sums: impl Serialize) -> CliResult {
        if !self.is_incomplete {
            self.out.summary(fields!(files: self.files, ..sums))?;
        }
        Ok(self.status)
    }

    /// Prints the last line about a file in the physical view.
    fn end_of_file(&mut self, path: &Path, counts: &str, corrupt: u64) -> CliResult<()> {
        let corruption = if corrupt == 0 {
            "no corruption".to_owned()
        } else {
            plural(corrupt, "corrupt place")
        };
        self.out.line(format!("{}: {counts}, {corruption}", path.display()))?;
        self.report_corrupt_file(path, corrupt);
        Ok(())
    }

    /// Reports on standard error that a dumped file is corrupt.
    fn report_corrupt_file(&mut self, path: &Path, corrupt: u64) {
        if corrupt > 0 {
            self.out.note_status(Status::Corruption);
            let places = plural(corrupt, "corrupt place");
            self.out.error(format!("{} has {places}, shown above", path.display()));
        }
    }

    /// A user key in quotes.
    fn quoted(&self, key: &[u8]) -> String {
        format!("\"{}\"", self.out.data.user_key(key))
    }

    /// Formats a stored key in quotes. The keyspace comes first, unless it is the default:
    /// `#2"ada"`.
    fn quoted_key(&self, stored: &[u8]) -> String {
        let KeyFields { keyspace, key, .. } = self.out.data.key_fields(stored);
        [&keyspace.unwrap_or_default(), "\"", &self.out.data.user_key(key.0), "\""].concat()
    }

    /// Formats an internal key, as in `"bar"#14,DEL`.
    fn key(&self, key: &InternalKey) -> String {
        format!("{}{}", self.quoted_key(&key.user), key.trailer)
    }

    /// In NDJSON mode, prints a finding as a separate line. Callers print the affected part of the
    /// file first. Does nothing in text mode.
    fn finding(&mut self, found: Option<&Finding>) -> CliResult<()> {
        let Some(found) = found else { return Ok(()) };
        finding::report(self.out, found)
    }

    /// Like [`Dump::finding`], for the findings in a part of an SSTable of this level.
    fn table_findings(&mut self, findings: &[Finding], level: Option<Level>) -> CliResult<()> {
        for found in findings {
            self.note_recoverable(found);
            self.finding(Some(&found.clone().in_level(level)))?;
        }
        Ok(())
    }
}

/// Whether a manifest is intact in itself, but is not the one that its store needs.
fn is_unseen_by_dump(found: &Finding) -> bool {
    let is_about_an_edit = found.offset.is_some_and(|offset| offset > 0);
    matches!(found.code, Code::ManifestOlder | Code::ManifestStranger) && !is_about_an_edit
}

/// Opens a file of a store. A missing file is corruption if the manifest still lists it. Otherwise
/// a writer has removed it, and the error is `Error::Moved`.
fn open(vfs: &dyn Vfs, path: &Path, dir: &Path) -> Result<Arc<dyn File>> {
    if let Some(file) = open_if_exists(vfs, path)? {
        return Ok(file);
    }
    Err(if live_files::live(vfs, dir)?.contains(path) {
        Error::corruption(path, None, "the file is missing, but the manifest references it")
    } else {
        Error::Moved { path: path.to_owned() }
    })
}

/// Converts the error for a file of a store that is no longer recognisable into corruption.
fn blame_store(file: &dyn File, error: CommandError) -> CommandError {
    match error {
        CommandError::Engine(Error::NotOurs { path, detail, .. })
            if identify(file).is_ok_and(|found| found.tool().is_none()) =>
        {
            Error::corruption(path, None, detail).into()
        }
        other => other,
    }
}

/// Formats a value's expiry time and tag, as in ` until 2026-12-17T20:00:00Z tag 7`.
pub(super) fn attributes_text(attributes: Attributes) -> String {
    let Attributes { expires_ms, tag } = attributes;
    let expires = expires_ms.map_or(String::new(), |at| format!(" until {}", utc(at)));
    if tag == 0 { expires } else { format!("{expires} tag {tag}") }
}
