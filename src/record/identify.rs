//! Detects the type of a file, and the program that a directory belongs to.

use std::path::Path;

use serde::Serialize;

use crate::error::{Error, Result};
use crate::format::header::FileKind;
use crate::format::table::{FOOTER_SIZE, Footer};
use crate::format::{filename, signatures};
use crate::types::FileNumber;
use crate::vfs::{self, Access, File, Vfs};

/// The type of a file, by its content.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::Display, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum FileType {
    /// A write-ahead log.
    #[strum(to_string = "a WAL")]
    #[serde(rename = "log")]
    Wal,
    /// A manifest.
    #[strum(to_string = "a manifest")]
    Manifest,
    /// An SSTable.
    #[strum(to_string = "an SSTable")]
    Table,
    /// `CURRENT`.
    #[strum(to_string = "a CURRENT file")]
    Current,
    /// Not a BeachDB file.
    #[serde(rename = "other")]
    #[strum(to_string = "not a BeachDB file")]
    Unknown,
}

impl FileType {
    /// The tool that reads such a file.
    #[must_use]
    pub fn tool(self) -> Option<&'static str> {
        match self {
            FileType::Wal => Some("beach-walDump"),
            FileType::Manifest => Some("beach-manifest"),
            FileType::Table => Some("beach-sstDump"),
            FileType::Current | FileType::Unknown => None,
        }
    }
}

/// Detects a file's type by its first and last bytes.
///
/// # Errors
/// Any error from reading the file.
pub fn identify(file: &dyn File) -> Result<FileType> {
    let mut start = [0; 9];
    let read = file.read_at(&mut start, 0)?;
    match FileKind::sniff(&start[..read]) {
        Some(_) if start[8] == 1 && is_go_record_file(file)? => return Ok(FileType::Unknown),
        Some(FileKind::Wal) => return Ok(FileType::Wal),
        Some(FileKind::Manifest) => return Ok(FileType::Manifest),
        None => {}
    }

    let mut end = [0; FOOTER_SIZE];
    if let Some(offset) = file.size()?.checked_sub(FOOTER_SIZE as u64) {
        let read = file.read_at(&mut end, offset)?;
        if Footer::has_magic(&end[..read]) {
            return Ok(FileType::Table);
        }
    }
    Ok(if start.starts_with(b"MANIFEST-") { FileType::Current } else { FileType::Unknown })
}

/// The manifest number in CURRENT; `None` if there is no CURRENT.
///
/// # Errors
/// [`Error::NoStore`] if CURRENT is missing or foreign because the directory holds another
/// program's database; [`Error::Corruption`] if CURRENT is corrupt; [`Error::Io`].
pub fn read_current(vfs: &dyn Vfs, dir: &Path) -> Result<Option<FileNumber>> {
    let path = dir.join(filename::CURRENT);
    let number = match vfs.open(&path, Access::Read) {
        Ok(file) => filename::decode_current(&vfs::read_all(&*file, 1024)?).map(Some),
        Err(error) if error.is_not_found() => Ok(None),
        Err(error) => return Err(no_dir(vfs, dir, error)),
    };
    if !matches!(number, Ok(Some(_)))
        && let Some(detail) = describe_foreign_dir(vfs, dir)
    {
        return Err(Error::NoStore { path: dir.to_owned(), detail });
    }
    number.map_err(|reason| Error::corruption(path, 0, reason))
}

/// Returns the error to report when `dir` could not be opened: [`Error::NoStore`] if `dir` is
/// another program's single-file database, and otherwise `error`.
pub fn no_dir(vfs: &dyn Vfs, dir: &Path, error: Error) -> Error {
    let Some(what) = database(vfs, dir) else { return error };
    Error::NoStore { path: dir.to_owned(), detail: format!("it looks like {what}") }
}

/// Names the foreign database that a file belongs to. The file is opened only if its name suggests
/// a database.
fn database(vfs: &dyn Vfs, path: &Path) -> Option<&'static str> {
    let name = path.file_name()?.to_str()?;
    if !signatures::may_identify_database(name) {
        return None;
    }
    let file = vfs.open(path, Access::Read).ok()?;
    if is_go_record_file(&*file).ok()? {
        return Some(GO_STORE);
    }
    signatures::database(&vfs::read_all(&*file, signatures::HEAD_SIZE).ok()?)
}

const GO_STORE: &str = "a store of the BeachDB that is written in Go, which has another format";

/// Whether a directory has a manifest of the BeachDB that is written in Go.
#[cfg(feature = "cli")]
pub(crate) fn is_go_store(vfs: &dyn Vfs, dir: &Path, names: &[String]) -> bool {
    let mut manifests = names.iter().filter(|name| name.starts_with("MANIFEST-"));
    manifests.any(|name| database(vfs, &dir.join(name)) == Some(GO_STORE))
}

/// Whether a file starts with an intact WAL or manifest record of the Go project. Such a record
/// has our magic string, two bytes with the value 1, and the big-endian size and CRC-32C of its payload.
fn is_go_record_file(file: &dyn File) -> Result<bool> {
    const HEADER_SIZE: usize = 18;
    const SIZE_MAX: u32 = 64 << 20;
    let mut header = [0; HEADER_SIZE];
    file.read_at(&mut header, 0)?;
    let size = u32::from_be_bytes([header[10], header[11], header[12], header[13]]);
    if FileKind::sniff(&header).is_none()
        || header[8..10] != [1, 1]
        || !(1..=SIZE_MAX).contains(&size)
    {
        return Ok(false);
    }

    let record = vfs::read_all(file, HEADER_SIZE as u64 + u64::from(size))?;
    let Some(payload) = record.get(HEADER_SIZE..) else { return Ok(false) };
    Ok(header[14..] == crc32c(payload).to_be_bytes())
}

/// Computes a CRC-32C bit by bit, so that the engine needs no crate for this rare case.
fn crc32c(bytes: &[u8]) -> u32 {
    let mut crc = u32::MAX;
    for &byte in bytes {
        crc ^= u32::from(byte);
        for _ in 0..8 {
            let polynomial = if crc & 1 == 1 { 0x82f6_3b78 } else { 0 };
            crc = (crc >> 1) ^ polynomial;
        }
    }
    !crc
}

/// Names a file of another program that could be mistaken for a corrupt WAL, manifest or SSTable.
pub(crate) fn lookalike(file: &dyn File) -> Result<Option<&'static str>> {
    let mut start = [0; 8];
    file.read_at(&mut start, 0)?;
    let mut end = [0; 40];
    file.read_at(&mut end, file.size()?.saturating_sub(40))?;

    let is_go_table = end.starts_with(b"BEACHSST") && end[36..] == crc32c(&end[..36]).to_be_bytes();
    Ok(if is_go_table || is_go_record_file(file)? {
        Some("a file of the BeachDB that is written in Go, which has another format")
    } else if signatures::PEBBLE_BLOB_MAGIC.iter().any(|magic| end.ends_with(magic)) {
        Some(
            "a blob file of Pebble; beach scan and beach check read its values as part of its store",
        )
    } else if start == signatures::ROCKSDB_BLOB_MAGIC {
        Some(
            "a blob file of RocksDB; beach scan and beach check read its values as part of its store",
        )
    } else {
        None
    })
}

/// Describes a directory that looks like another program's database. Returns `None` if the
/// directory has any numbered BeachDB file, because it is then a store, whatever the state of its
/// other files.
fn describe_foreign_dir(vfs: &dyn Vfs, dir: &Path) -> Option<String> {
    let names = vfs.list(dir).ok()?;
    let recognized = names.iter().filter_map(|name| Some((database(vfs, &dir.join(name))?, name)));
    // Take the last match. RocksDB's CURRENT looks like LevelDB's, but RocksDB's options file comes
    // later in the list and identifies it.
    let (what, name) = recognized.last()?;
    let is_foreign = |name: &String| {
        let file = vfs.open(&dir.join(name), Access::Read);
        file.and_then(|file| identify(&*file)).is_ok_and(|found| found == FileType::Unknown)
    };
    let mut numbered = names.iter().filter(|name| filename::parse(name).number().is_some());
    numbered.all(is_foreign).then(|| format!("it looks like {what} ({name})"))
}
