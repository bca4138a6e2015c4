//! Detects the type of a file, and the program that a directory belongs to.

use std::path::Path;

use serde::Serialize;

use crate::error::{Error, Result};
use crate::format::filename;
use crate::format::foreign;
use crate::format::header::FileKind;
use crate::format::table::{FOOTER_SIZE, Footer};
use crate::types::FileNumber;
use crate::vfs::{self, Access, File, Vfs};

/// The type of a file, by its content.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::Display, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum FileType {
    /// A write-ahead log.
    #[strum(to_string = "a WAL")]
    Log,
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
            FileType::Log => Some("beach-walDump"),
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
        Some(FileKind::Wal) => return Ok(FileType::Log),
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
    database(vfs, dir).map_or(error, |what| Error::NoStore {
        path: dir.to_owned(),
        detail: format!("it looks like {what}"),
    })
}

/// Names the foreign database that a file belongs to. The file is opened only if its name suggests
/// a database.
fn database(vfs: &dyn Vfs, path: &Path) -> Option<&'static str> {
    path.file_name()?.to_str().filter(|name| foreign::may_identify_database(name))?;
    let file = vfs.open(path, Access::Read).ok()?;
    foreign::database(&vfs::read_all(&*file, foreign::HEAD_SIZE).ok()?)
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
