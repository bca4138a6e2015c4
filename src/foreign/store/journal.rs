//! Finds foreign WALs and manifests for the dump tools. Lists the files of a directory, or
//! identifies a single file by its content.

use std::collections::HashSet;
use std::path::Path;
use std::sync::Arc;

use super::backup::Backup;
use super::files::ForeignName;
use super::records::{ForeignPart, RecordFile};
use super::segments::segment_index;
use super::{ForeignNotes, ForeignStore, discover};
use crate::error::{Error, Result};
use crate::foreign::format::content::ForeignDecodeError;
use crate::inspect::{Code, FileType, Finding, identify, live_files};
use crate::vfs::{Access, File, Vfs, open_if_exists};
use Dialect::{LevelDb, Pebble, RocksDb};

pub use crate::foreign::format::batch::{BatchItem, ForeignBatch, ForeignOp};
pub use crate::foreign::format::content::NamedTable;
pub use crate::foreign::format::dialect::{Dialect, ForeignKind};
pub use crate::foreign::format::edit::{BlobAmount, ForeignEdit, ForeignFamily, ForeignState};
pub use crate::foreign::format::record::{PieceRole, is_packed, previous_wal, time_sizes};

/// The number of bytes at the start of a file that are read to identify it.
const PROBE_SIZE: u64 = 1 << 20;

/// A WAL or manifest of another engine.
#[derive(Clone, Debug)]
pub struct ForeignJournal {
    /// The open file.
    pub file: Arc<dyn File>,
    /// The parameters for reading the file's records.
    pub source: RecordFile,
    /// The engines that may have written the file. Simple records have the same format in all
    /// engines.
    pub engines: Vec<Dialect>,
    /// Whether the file is live. It is assumed to be, unless the store's metadata shows that it is
    /// obsolete.
    pub is_live: bool,
}

/// The WALs and manifests found at a path.
#[derive(Debug, Default)]
pub struct ForeignJournals {
    /// The files, sorted by number.
    pub files: Vec<ForeignJournal>,
    /// The state recorded in the directory's manifest, if that is reliable.
    pub state: Option<ForeignState>,
    /// The problems found in CURRENT and the manifest.
    pub findings: Vec<Finding>,
    /// Findings for the WALs that are missing, not read, or shorter than the manifest records.
    pub lost_wals: Vec<Finding>,
}

impl ForeignJournals {
    /// Returns the WALs and manifests of a foreign directory, or the single such file at `path`.
    /// Returns `None` for any other path.
    ///
    /// # Errors
    /// [`Error::Unsupported`]; [`Error::Io`].
    pub fn of(vfs: &dyn Vfs, path: &Path) -> Result<Option<ForeignJournals>> {
        if live_files::is_dir(vfs, path) {
            let Some(dialect) = super::dialect_of(vfs, path) else { return Ok(None) };
            return Self::of_dir(vfs, path, dialect).map(Some);
        }
        let Ok(file) = vfs.open(path, Access::Read) else { return Ok(None) };
        let found = ForeignJournal::recognise(file)?;
        Ok(found.map(|it| ForeignJournals { files: vec![it], ..ForeignJournals::default() }))
    }

    /// Like [`ForeignJournals::of`], but a directory that holds only WALs counts as its files. Such a
    /// directory is no store, so it lacks nothing, and each file shows which engine wrote it.
    pub(crate) fn with_loose_wals(vfs: &dyn Vfs, path: &Path) -> Result<Option<ForeignJournals>> {
        let Some(wals) = super::wal_dirs::loose_wals(vfs, path) else { return Self::of(vfs, path) };
        let mut opener = crate::inspect::open_files::FileOpener::new(vfs, path);
        let mut files = Vec::new();
        for wal in wals {
            let Some(file) = opener.open(&wal)? else { continue };
            // The name is enough for a WAL whose start is corrupt.
            let unrecognised = ForeignJournal {
                file: Arc::clone(&file),
                source: RecordFile { dialect: RocksDb, is_wal: true, number: None },
                engines: vec![LevelDb, RocksDb, Pebble],
                is_live: true,
            };
            files.push(ForeignJournal::recognise(file)?.unwrap_or(unrecognised));
        }
        Ok(Some(ForeignJournals { files, ..ForeignJournals::default() }))
    }

    fn of_dir(vfs: &dyn Vfs, dir: &Path, dialect: Dialect) -> Result<ForeignJournals> {
        let dir =
            &Backup::newest_in(vfs, dir).map_or_else(|| dir.to_owned(), |it| it.private_dir());
        let names = live_files::list(vfs, dir)?;

        let mut notes = ForeignNotes::default();
        let (state, manifest) = match discover::manifest(vfs, dir, &names, dialect, &mut notes) {
            Ok((state, manifest)) => (Some(state), manifest),
            // The WALs are still readable, and so are the edits before the unsupported edit.
            Err(Error::Unsupported { path, .. }) => (None, Some(path)),
            Err(error) => return Err(error),
        };
        let findings = notes.findings;
        let state = if findings.iter().any(discover::is_unrecoverable) { None } else { state };

        // The store determines which WALs are obsolete, lost or in another directory.
        let mut store = None;
        if state.is_some() {
            match ForeignStore::open_without_scan(vfs, dir) {
                Ok(opened) => store = Some(opened),
                Err(Error::Unsupported { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        let wals = store.iter().flat_map(|it| &it.wals);
        let old: HashSet<_> = wals.clone().filter(|it| !it.is_live).map(|it| it.number.0).collect();
        let elsewhere = wals.filter(|it| it.file.path().parent() != Some(dir));
        let mut files: Vec<_> = elsewhere
            .map(|wal| ForeignJournal {
                file: Arc::clone(&wal.file),
                source: RecordFile::wal(dialect, wal.number.0),
                engines: vec![dialect],
                is_live: wal.is_live,
            })
            .collect();
        let mut lost_wals = store.map(|it| it.findings).unwrap_or_default();
        lost_wals.retain(|it| matches!(it.code, Code::WalMissing | Code::WalCut | Code::WalUnread));

        for name in &names {
            let path = dir.join(name);
            let known = match ForeignName::of(name) {
                _ if live_files::is_dir(vfs, &path) => continue,
                ForeignName::Wal(number) | ForeignName::Segment(number, _) => {
                    Some((RecordFile::wal(dialect, number), !old.contains(&number)))
                }
                ForeignName::Manifest => Some((
                    RecordFile::manifest(dialect),
                    manifest.as_ref().is_none_or(|it| *it == path),
                )),
                ForeignName::Random => None,
                _ => continue,
            };
            let Some(file) = open_if_exists(vfs, &path)? else { continue };
            if let Some((source, is_live)) = known {
                files.push(ForeignJournal { file, source, engines: vec![dialect], is_live });
            } else if let Some(journal) = ForeignJournal::recognise(file)? {
                files.push(journal);
            }
        }

        let listed: HashSet<_> = files.iter().map(|it| it.file.path()).collect();
        lost_wals.retain(|it| it.code != Code::WalUnread || !listed.contains(&*it.path));
        files.sort_by_key(|it| (it.source.number, segment_index(it.file.path())));
        Ok(ForeignJournals { files, state, findings, lost_wals })
    }
}

impl ForeignJournal {
    pub(super) fn recognise(file: Arc<dyn File>) -> Result<Option<ForeignJournal>> {
        let size = file.size()?.min(PROBE_SIZE);
        if identify(&*file)? != FileType::Unknown || super::is_table(&*file) {
            return Ok(None);
        }

        // Each record narrows the candidate engines, unless none of them accepts it.
        let mut engines = vec![LevelDb, RocksDb, Pebble];
        let mut is_wal = None;
        let mut number = None;
        let mut narrow = |fits: &dyn Fn(Dialect) -> bool| {
            if engines.iter().any(|it| fits(*it)) {
                engines.retain(|it| fits(*it));
            }
        };
        let mut is_corrupt = false;
        let mut has_end_marker = false;
        let unknown = RecordFile { dialect: RocksDb, is_wal: true, number: None };
        unknown.walk::<Error>(&*file, size, &mut |part| {
            let (role, record) = match part {
                ForeignPart::Record(record) => (None, record),
                // An end marker has no checksum, so any file may contain such bytes by chance.
                ForeignPart::Remark(PieceRole::End, it) if it.offset > 0 && is_wal.is_none() => {
                    return Ok(());
                }
                ForeignPart::Remark(role, record) => (Some(role), record),
                part => {
                    is_corrupt |= matches!(part, ForeignPart::Hole(hole) if hole.is_corruption());
                    return Ok(());
                }
            };

            number = number.or(record.wal);
            narrow(&|it| it != LevelDb || record.wal.is_none());
            let is_edit = |it| ForeignEdit::decode(it, record.bytes).is_ok();
            // A batch starts with an 8-byte sequence number, whose highest byte is zero.
            let is_batch =
                || record.bytes.get(7) == Some(&0) && !is_edit(RocksDb) && !is_edit(Pebble);
            let is_in_wal = *is_wal.get_or_insert_with(|| role.is_some() || is_batch());
            match (role, is_in_wal) {
                (Some(PieceRole::End), _) => has_end_marker = true,
                (Some(_), _) => narrow(&|it| it == RocksDb),
                (None, true) => narrow(&|it| ForeignBatch::decode(it, record.bytes).is_ok()),
                (None, false) => narrow(&is_edit),
            }
            Ok(())
        })?;

        // Only Pebble writes that marker. RocksDB may accept its operations, but with another meaning.
        if has_end_marker {
            engines = vec![Pebble];
        }

        // A WAL that was just created has no complete record, so only its name or its first
        // fragment identifies it.
        let name = file.path().file_name().unwrap_or_default().to_string_lossy();
        let is_begun = !is_corrupt
            && matches!(ForeignName::of(&name), ForeignName::Wal(_) | ForeignName::Segment(..))
            || super::unverified::begins_with_batch(&*file)?;
        if is_wal.is_none() && !is_begun {
            return Ok(None);
        }
        let is_wal = is_wal.unwrap_or(true);

        // RocksDB's reader accepts the fragments of all three engines.
        let dialect = if let [only] = engines[..] { only } else { RocksDb };
        let source = RecordFile { dialect, is_wal, number: number.map(u64::from) };
        Ok(Some(ForeignJournal { file, source, engines, is_live: true }))
    }

    /// Decodes a record in the format of the first candidate engine that accepts it. Returns `None`
    /// if the record is malformed.
    ///
    /// # Errors
    /// [`Error::Unsupported`].
    pub fn decode<T>(
        &self,
        decode: impl Fn(Dialect) -> Result<T, ForeignDecodeError>,
    ) -> Result<Option<T>> {
        let mut found = Err(ForeignDecodeError::Malformed);
        for (position, engine) in self.engines.iter().enumerate() {
            match decode(*engine) {
                Ok(content) => return Ok(Some(content)),
                // Keep the previous engine's error, unless that engine is LevelDB. LevelDB's
                // decoder reports anything unknown as another engine's feature, so its error is not
                // informative.
                Err(ForeignDecodeError::Malformed)
                    if position > 0 && self.engines[position - 1] != LevelDb => {}
                failed => found = failed,
            }
        }
        super::none_if_malformed(&*self.file, found)
    }
}
