//! Searches a path that is not a store for the data that the user probably meant: stores in
//! subdirectories, and single files under any name.

use std::collections::VecDeque;
use std::ffi::OsStr;
use std::path::{Path, PathBuf};

use super::files::ForeignName;
use super::journal::ForeignJournals;
use super::{dialect_of, is_table, read};
use crate::foreign::format::partial;
use crate::foreign::format::record::{self, BLOCK_SIZE, RecordPiece};
use crate::format::filename::{self, CURRENT};
use crate::format::signatures;
use crate::inspect::{FileType, identify};
use crate::vfs::{Access, Vfs};

/// The deepest level of subdirectories that is searched. A browser nests its stores up to seven
/// levels below its data directory.
const DEPTH_MAX: usize = 8;

/// The maximum number of directory entries that are examined.
const ENTRIES_MAX: usize = 50_000;

/// The names of a browser's cache directories, which hold many files and no stores.
const CACHES: [&str; 3] = ["Cache_Data", "Code Cache", "CacheStorage"];

/// The names of the files and directories in which Chromium may keep SQLite files for web pages.
const STORAGE_NAMES: [&str; 3] = ["IndexedDB", "LocalStorage", "SessionStorage"];

/// A part of the schema of each kind of those files.
const SQLITE_SCHEMAS: [(&[u8], DataKind); 2] = [
    (b"CREATE TABLE indexed_db_metadata", DataKind::SqliteIndexedDb),
    (b"CREATE TABLE map_entries", DataKind::SqliteWebStorage),
];

/// The kind of data at a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum DataKind {
    /// A store of BeachDB or of another engine.
    Store,
    Table,
    Wal,
    Manifest,
    /// An SQLite file in which Chromium keeps an IndexedDB database.
    SqliteIndexedDb,
    /// Local storage or session storage in an SQLite file.
    SqliteWebStorage,
}

/// The result of a search.
#[derive(Debug, Default)]
pub(crate) struct NearbyData {
    /// The stores and files, sorted by kind and path.
    pub(crate) found: Vec<(DataKind, PathBuf)>,
    /// Whether the search stopped at `ENTRIES_MAX`.
    pub(crate) is_incomplete: bool,
}

/// Finds the stores below `root`, and the recognizable files directly in it. Finds nothing if `root`
/// is a store itself.
pub(crate) fn search(vfs: &dyn Vfs, root: &Path) -> NearbyData {
    let mut data = NearbyData::default();
    let mut entries_left = ENTRIES_MAX;
    let mut queue = VecDeque::from([(root.to_owned(), 0)]);
    while let Some((path, depth)) = queue.pop_front() {
        let Ok(names) = vfs.list(&path) else {
            let is_storage = |name: &OsStr| STORAGE_NAMES.iter().any(|it| name == *it);
            let kind = match depth {
                0 | 1 => file_kind(vfs, &path),
                // A copy of the directory `IndexedDB` may have any name.
                _ if depth == 2 || path.iter().any(is_storage) => sqlite_kind(vfs, &path),
                _ => None,
            };
            if let Some(kind) = kind {
                data.found.push((kind, path));
            }
            continue;
        };

        // Even a store that has lost its CURRENT file gets a better error than a list of its files.
        if depth == 0
            && (is_store(&names)
                || dialect_of(vfs, root).is_some()
                || names.iter().any(|it| filename::parse(it).number().is_some()))
        {
            break;
        }
        if is_store(&names) {
            data.found.push((DataKind::Store, path.clone()));
            // Chromium nests stores. The only store inside a BeachDB store is its Raft log.
            if dialect_of(vfs, &path).is_none() {
                continue;
            }
        }

        // Symbolic links may form a loop.
        if depth == DEPTH_MAX || (depth > 0 && path.is_symlink()) {
            continue;
        }
        let is_wanted = |name: &&String| {
            let is_table = matches!(ForeignName::of(name), ForeignName::Table(_));
            depth == 0 || !(is_table || CACHES.contains(&name.as_str()))
        };
        let mut wanted: Vec<_> = names.iter().filter(is_wanted).collect();
        data.is_incomplete |= wanted.len() > entries_left;
        wanted.truncate(entries_left);
        entries_left -= wanted.len();
        queue.extend(wanted.into_iter().map(|name| (path.join(name), depth + 1)));
    }

    data.found.sort_unstable();
    data
}

/// Whether a directory with these entries is a store of any engine.
pub(crate) fn is_store(names: &[String]) -> bool {
    names.iter().any(|it| it == CURRENT || matches!(ForeignName::of(it), ForeignName::Marker(..)))
}

/// Identifies a file by its content.
fn file_kind(vfs: &dyn Vfs, path: &Path) -> Option<DataKind> {
    // Opening a device may have side effects.
    if path.metadata().is_ok_and(|it| !it.is_file()) {
        return None;
    }
    let file = vfs.open(path, Access::Read).ok()?;
    let head = read(&*file, 0, BLOCK_SIZE as u64).ok()?;
    match identify(&*file).ok()? {
        FileType::Wal => Some(DataKind::Wal),
        FileType::Manifest => Some(DataKind::Manifest),
        FileType::Table => Some(DataKind::Table),
        _ if is_table(&*file) || partial::begins_like_snappy_block(&head) => Some(DataKind::Table),
        _ if matches!(record::piece(&head), RecordPiece::Intact { .. }) => {
            let is_wal = ForeignJournals::of(vfs, path).ok()??.files.first()?.source.is_wal;
            Some(if is_wal { DataKind::Wal } else { DataKind::Manifest })
        }
        _ => sqlite_kind(vfs, path),
    }
}

/// Returns the kind of data in one of Chromium's SQLite files.
fn sqlite_kind(vfs: &dyn Vfs, path: &Path) -> Option<DataKind> {
    let head = |path: &Path, size| {
        vfs.open(path, Access::Read).and_then(|file| read(&*file, 0, size)).unwrap_or_default()
    };
    if path.metadata().is_ok_and(|it| !it.is_file())
        || !head(path, signatures::HEAD_SIZE).starts_with(b"SQLite format 3\0")
    {
        return None;
    }

    // Until SQLite's first checkpoint, the schema is only in SQLite's own WAL.
    let mut wal = path.as_os_str().to_owned();
    wal.push("-wal");
    let bytes = [head(path, 256 << 10), head(Path::new(&wal), 256 << 10)].concat();
    let has_schema = |schema: &[u8]| bytes.windows(schema.len()).any(|it| it == schema);
    SQLITE_SCHEMAS.iter().find(|(schema, _)| has_schema(schema)).map(|(_, kind)| *kind)
}
