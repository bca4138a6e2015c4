//! Annotated bytes of a store's files, for the web UI.
#![allow(non_camel_case_types, reason = "`json::fields` names the type of each field after it")]

use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::Arc;

use super::entries::Listing;
use crate::format::filename::{self, FileName};
use crate::format::header::FileKind;
use crate::inspect::frames::{self, FileExpectation};
use crate::inspect::region::Region;
use crate::inspect::table;
use crate::inspect::versions::Versions;
use crate::text::fields;
use crate::text::json::line;
use crate::vfs::os::OsVfs;
use crate::vfs::{Access, File, Vfs};
use crate::{Error, KeyInterval, Result};

/// The most fields to report for a part or record. A data block of the default size has fewer.
const REGIONS_MAX: usize = 5000;

/// How many entries of an SSTable are listed.
const ENTRIES_MAX: u64 = 64;

/// How many bytes of a region are shown.
const SHOWN_MAX: usize = 64;

/// The file system and directory of the store that is shown.
#[derive(Clone, Debug)]
pub(crate) struct ShownFiles {
    pub(crate) vfs: Arc<dyn Vfs>,
    pub(crate) dir: PathBuf,
}

impl Default for ShownFiles {
    fn default() -> ShownFiles {
        ShownFiles::in_dir(PathBuf::new())
    }
}

impl ShownFiles {
    /// Uses a directory in the operating system's file system.
    pub(crate) fn in_dir(dir: PathBuf) -> ShownFiles {
        ShownFiles { vfs: Arc::new(OsVfs), dir }
    }

    pub(super) fn open(&self, name: &str) -> Result<Arc<dyn File>> {
        self.vfs.open(&self.dir.join(name), Access::Read)
    }

    /// Describes a `part` of an SSTable, or the WAL record that contains the offset `at`, with one
    /// line of JSON per field. Returns `None` if the file does not exist. The part
    /// `entries` has one line for each of the SSTable's first entries instead, and one for each
    /// corrupt part among them.
    ///
    /// # Errors
    /// [`Error::InvalidArgument`] if the file is neither an SSTable nor a WAL; an I/O error if it
    /// cannot be read.
    pub(crate) fn explain(
        &self,
        name: &str,
        part: Option<&str>,
        at: Option<&str>,
    ) -> Result<Option<Vec<u8>>> {
        let lines = match (filename::parse(name), part, at) {
            (FileName::Table(_), Some("entries"), None) => self.open(name).and_then(first_entries),
            (FileName::Table(_), Some(part), None) => {
                let part = part.parse().map_err(Error::InvalidArgument)?;
                self.open(name).and_then(|file| table_part(&*file, part))
            }
            (FileName::Log(_), None, Some(at)) => {
                let wrong = |_| {
                    Error::InvalidArgument(
                        "invalid at= parameter: expected a byte offset".to_owned(),
                    )
                };
                let at = at.parse().map_err(wrong)?;
                self.open(name).and_then(|file| wal_record(&*file, at))
            }
            _ => {
                let what = "expected an SSTable with part= (000001.sst?part=0 or ?part=footer) or a WAL with at= (000001.wal?at=0)";
                Err(Error::InvalidArgument(what.to_owned()))
            }
        };

        match lines {
            Err(Error::Io { source, .. }) if source.kind() == ErrorKind::NotFound => Ok(None),
            lines => lines.map(Some),
        }
    }
}

fn table_part(file: &dyn File, name: table::PartName) -> Result<Vec<u8>> {
    let Some(part) = table::part(file, name)? else { return Ok(summary_line(0)) };
    let packed = part.content.iter().flat_map(|(_, regions)| regions);
    let regions: Vec<_> = part.regions.iter().chain(packed).collect();
    let mut lines = Vec::new();
    for region in regions.iter().take(REGIONS_MAX) {
        lines.extend(region_line(region, part.bytes_of(region)));
    }
    lines.extend(summary_line(regions.len()));
    Ok(lines)
}

fn first_entries(file: Arc<dyn File>) -> Result<Vec<u8>> {
    let path = file.path().to_owned();
    let listing = Listing::read(Versions::of_table(file, KeyInterval::default())?, ENTRIES_MAX)?;
    let mut lines = Vec::new();
    for entry in listing.entries_up_to(&path, u64::MAX) {
        lines.extend(line(&fields!("entry", ..entry)));
    }
    for part in listing.corrupt_parts(&path, None) {
        lines.extend(line(&fields!("corrupt", ..part)));
    }
    lines.extend(line(&fields!("summary", regions: 0, complete: listing.corruption.is_empty())));
    Ok(lines)
}

fn wal_record(file: &dyn File, at: u64) -> Result<Vec<u8>> {
    // One extra region shows whether the record has more.
    let regions =
        frames::regions_at(file, FileKind::Wal, &FileExpectation::default(), at, REGIONS_MAX + 1)?;
    let mut lines = Vec::new();
    for region in regions.iter().take(REGIONS_MAX) {
        let mut bytes = vec![0; (region.size as usize).min(SHOWN_MAX)];
        let read = file.read_at(&mut bytes, region.offset)?;
        lines.extend(region_line(region, &bytes[..read]));
    }
    lines.extend(summary_line(regions.len()));
    Ok(lines)
}

fn region_line(region: &Region, bytes: &[u8]) -> Vec<u8> {
    let hex = hex::encode(&bytes[..bytes.len().min(SHOWN_MAX)]);
    line(&fields!("region", ..region, packed: region.is_packed, hex))
}

/// `found` counts the regions that were left out too.
fn summary_line(found: usize) -> Vec<u8> {
    line(&fields!("summary", regions: found.min(REGIONS_MAX), complete: found <= REGIONS_MAX))
}
