//! Accounts for every byte of every file in a store's directory.
//!
//! Each file format has a layout function that divides a file into regions. Each byte belongs to
//! exactly one region, and a byte outside all regions is unexplained. A file that no edit
//! references may be the incomplete output of an interrupted job, so its unexplained bytes are
//! attributed to a crash. Files that do not belong to BeachDB are only counted.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde::Serialize;
use strum::VariantArray;

use super::finding::{Code, Finding};
use super::frames::{self, FileExpectation};
use super::inventory::StoreView;
use super::region::{Purpose, Region};
use super::{FileType, live_files, table};
use crate::error::{Error, Result};
use crate::format::filename::{self, FileName};
use crate::format::header::FileKind;
use crate::vfs::{self, File, Vfs, open_if_exists};

/// Byte counts by [`Purpose`], for one file or for all files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[allow(missing_docs, reason = "they are named as the purposes")]
pub struct Bytes {
    pub field: u64,
    pub padding: u64,
    pub preallocated: u64,
    pub torn: u64,
    pub other: u64,
    pub unexplained: u64,
}

impl Bytes {
    /// The total.
    #[must_use]
    pub fn total(&self) -> u64 {
        self.field + self.padding + self.preallocated + self.torn + self.other + self.unexplained
    }

    fn of(&mut self, purpose: Purpose) -> &mut u64 {
        match purpose {
            Purpose::Field => &mut self.field,
            Purpose::Padding => &mut self.padding,
            Purpose::Preallocated => &mut self.preallocated,
            Purpose::Torn => &mut self.torn,
            Purpose::Other => &mut self.other,
            Purpose::Unexplained => &mut self.unexplained,
        }
    }
}

/// The byte accounting for one file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileCoverage {
    /// Its path.
    pub path: PathBuf,
    /// The file type, derived from the name; `Unknown` for LOCK, temporary files and non-BeachDB
    /// files.
    pub kind: FileType,
    /// The file's byte counts by purpose.
    pub bytes: Bytes,
}

/// Accounts for every byte in `dir`. Calls `visit` for each file in name order, with findings for
/// its unexplained bytes.
pub fn coverage<E: From<Error>>(
    vfs: &dyn Vfs,
    dir: &Path,
    visit: &mut dyn FnMut(FileCoverage, Vec<Finding>) -> Result<(), E>,
) -> Result<Bytes, E> {
    let view = StoreView::take(vfs, dir)?;
    let files = view.files();
    let current = view.manifest_number();

    let mut sum = Bytes::default();
    for name in &view.names {
        let path = dir.join(name);
        let name = filename::parse(name);
        let (file, expect, is_named) = match files.get(&*path) {
            Some((file, expect)) => (Arc::clone(file), *expect, true),
            None if name == FileName::Other && live_files::is_dir(vfs, &path) => continue,
            None => {
                let Some(file) = open_if_exists(vfs, &path)? else { continue };
                let is_named = match name {
                    FileName::Manifest(number) => current.is_some_and(|current| number < current),
                    FileName::Current | FileName::Lock => true,
                    _ => view.state.is_none(),
                };
                (file, FileExpectation::default(), is_named)
            }
        };

        let mut account = FileAccounting::begin(&*file, is_named)?;
        let kind = account.file(&*file, name, &expect)?;
        let (mut bytes, findings) = account.end();
        for &purpose in Purpose::VARIANTS {
            *sum.of(purpose) += *bytes.of(purpose);
        }
        visit(FileCoverage { path, kind, bytes }, findings)?;
    }
    Ok(sum)
}

struct FileAccounting {
    path: PathBuf,
    size: u64,
    /// Whether the store references the file. If not, unexplained bytes are counted as torn by a
    /// crash.
    is_named: bool,
    /// Everything before this offset is accounted for.
    at: u64,
    bytes: Bytes,
    /// The run of unexplained bytes that ends at `at`: its start, and the reason.
    run: Option<(u64, String)>,
    findings: Vec<Finding>,
}

impl FileAccounting {
    fn begin(file: &dyn File, is_named: bool) -> Result<FileAccounting> {
        Ok(FileAccounting {
            path: file.path().to_owned(),
            size: file.size()?,
            is_named,
            at: 0,
            bytes: Bytes::default(),
            run: None,
            findings: Vec::new(),
        })
    }

    /// Accounts for the bytes of a file with this name, and returns its type.
    fn file(
        &mut self,
        file: &dyn File,
        name: FileName,
        expect: &FileExpectation,
    ) -> Result<FileType> {
        let mut take = |region: Region| {
            self.add_region(&region);
            Ok::<(), Error>(())
        };
        let (kind, laid_out) = match name {
            FileName::Log(_) | FileName::OldWal(_) => {
                (FileType::Wal, frames::layout(file, FileKind::Wal, expect, &mut take))
            }
            FileName::Manifest(_) => {
                (FileType::Manifest, frames::layout(file, FileKind::Manifest, expect, &mut take))
            }
            name if matches!(name, FileName::Table(_)) || filename::is_table_kept(file.path()) => {
                (FileType::Table, table::layout(file, /* unpack */ false, &mut take))
            }
            _ if file.path().ends_with(filename::RESERVE) => {
                self.put(self.size, Purpose::Preallocated);
                (FileType::Unknown, Ok(()))
            }
            _ if file.path().ends_with(filename::SETTINGS) => {
                // `check` verifies the content.
                self.put(self.size, Purpose::Field);
                (FileType::Unknown, Ok(()))
            }
            _ if file.path().ends_with(filename::SETTINGS_TEMP) => {
                self.put(self.size, Purpose::Torn);
                (FileType::Unknown, Ok(()))
            }
            name => {
                if let Some(purpose) = purpose_of(name, &vfs::read_all(file, 1024)?) {
                    self.put(self.size, purpose);
                }
                let is_current = name == FileName::Current;
                (if is_current { FileType::Current } else { FileType::Unknown }, Ok(()))
            }
        };

        match laid_out {
            // If the content does not match the file name, the remaining bytes stay unexplained.
            Ok(()) | Err(Error::NotOurs { .. } | Error::Unsupported { .. }) => Ok(kind),
            Err(error) => Err(error),
        }
    }

    fn add_region(&mut self, region: &Region) {
        if region.offset > self.at {
            self.unexplained(region.offset, "no structure in the file accounts for these bytes");
        }
        let end = region.offset.saturating_add(region.size);
        if region.offset < self.at && region.size > 0 {
            let what = format!("{} of {} overlaps the preceding region", region.name, region.part);
            let finding = Finding::new(Code::Unexplained, &self.path, what);
            self.findings.push(finding.at(region.offset, region.size));
        }

        if end <= self.at {
            return;
        }
        match region.purpose {
            Purpose::Unexplained => self.unexplained(end, &region.value),
            purpose => {
                self.end_unexplained_run();
                self.put(end, purpose);
            }
        }
    }

    /// Counts the bytes from `self.at` to `end` under `purpose`.
    fn put(&mut self, end: u64, purpose: Purpose) {
        *self.bytes.of(purpose) += end - self.at;
        self.at = end;
    }

    fn unexplained(&mut self, end: u64, why: &str) {
        if self.is_named && self.run.is_none() {
            self.run = Some((self.at, why.to_owned()));
        }
        self.put(end, if self.is_named { Purpose::Unexplained } else { Purpose::Torn });
    }

    fn end_unexplained_run(&mut self) {
        if let Some((start, why)) = self.run.take() {
            let count = self.at - start;
            let what = format!("{count} bytes are unexplained");
            let finding = Finding::new(Code::Unexplained, &self.path, what);
            self.findings.push(finding.at(start, count).because(why));
        }
    }

    fn end(mut self) -> (Bytes, Vec<Finding>) {
        if self.at < self.size {
            self.unexplained(self.size, "no structure in the file accounts for these bytes");
        }
        self.end_unexplained_run();
        (self.bytes, self.findings)
    }
}

/// Returns the purpose of a small file's bytes, or `None` if the content does not match the file
/// name.
fn purpose_of(name: FileName, bytes: &[u8]) -> Option<Purpose> {
    Some(match name {
        FileName::Current if filename::decode_current(bytes).is_ok() => Purpose::Field,
        FileName::Lock => {
            // LOCK holds the last writer's process id. It is never fsynced, so it can contain
            // anything after a crash.
            let digits = bytes.iter().take_while(|byte| byte.is_ascii_digit()).count();
            // In a backup, a second line records the source store.
            let is_whole = bytes[digits..] == *b"\n" || bytes[digits..].starts_with(b"\nsource ");
            if is_whole { Purpose::Field } else { Purpose::Torn }
        }
        // These are leftover files that the engine never reads.
        FileName::TableAside(_) | FileName::CurrentTemp | FileName::CheckpointTemp => Purpose::Torn,
        FileName::Other => Purpose::Other,
        _ => return None,
    })
}
