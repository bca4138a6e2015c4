//! Foreign logs and manifests for the dumps: those of a directory, and what a single file is by its content.

use std::collections::HashSet;
use std::path::Path;
use std::sync::Arc;

use super::files::ForeignName;
use super::records::{ForeignPart, RecordFile};
use super::{ForeignNotes, ForeignStore, look};
use crate::error::{Error, Result};
use crate::format::foreign::content::Undecodable;
use crate::inspect::{Code, FileType, Finding, identify, store};
use crate::vfs::{Access, File, Vfs, open_if_there};
use Dialect::{LevelDb, Pebble, RocksDb};

pub use crate::format::foreign::batch::{BatchItem, ForeignBatch, ForeignOp};
pub use crate::format::foreign::content::NamedTable;
pub use crate::format::foreign::dialect::{Dialect, ForeignKind};
pub use crate::format::foreign::edit::{BlobAmount, ForeignEdit, ForeignFamily, ForeignState};
pub use crate::format::foreign::record::{PieceRole, is_packed, previous_log, time_sizes};

/// So many bytes at the start of a file tell what it is.
const TELLING_SIZE: u64 = 1 << 20;

/// A log or manifest of another engine.
#[derive(Clone, Debug)]
pub struct ForeignJournal {
    /// The open file.
    pub file: Arc<dyn File>,
    /// How to read it.
    pub source: RecordFile,
    /// The engines that may have written it: simple records are the same in all.
    pub engines: Vec<Dialect>,
    /// Whether its store's manifest says that it counts, or nothing says otherwise.
    pub is_live: bool,
}

/// The logs and manifests that a path stands for.
#[derive(Debug, Default)]
pub struct ForeignJournals {
    /// By their numbers.
    pub files: Vec<ForeignJournal>,
    /// What a directory's manifest says, if it is reliable.
    pub state: Option<ForeignState>,
    /// What is wrong with CURRENT and the manifest.
    pub findings: Vec<Finding>,
    /// The logs that are missing, or shorter than the manifest says.
    pub lost_logs: Vec<Finding>,
}

impl ForeignJournals {
    /// Those of a foreign directory, or this one file; none if the path is anything else.
    ///
    /// # Errors
    /// [`Error::Unsupported`]; [`Error::Io`].
    pub fn of(vfs: &dyn Vfs, path: &Path) -> Result<Option<ForeignJournals>> {
        if store::is_dir(vfs, path) {
            return super::dialect_of(vfs, path).map(|it| Self::of_dir(vfs, path, it)).transpose();
        }
        let Ok(file) = vfs.open(path, Access::Read) else { return Ok(None) };
        let found = ForeignJournal::recognise(file)?;
        Ok(found.map(|it| ForeignJournals { files: vec![it], ..ForeignJournals::default() }))
    }

    fn of_dir(vfs: &dyn Vfs, dir: &Path, dialect: Dialect) -> Result<ForeignJournals> {
        let names = store::list(vfs, dir)?;
        let mut notes = ForeignNotes::default();
        let (state, manifest) = match look::manifest(vfs, dir, &names, dialect, &mut notes) {
            Ok((state, manifest)) => (Some(state), manifest),
            // The logs can be read all the same, and so can the edits before that one.
            Err(Error::Unsupported { path, .. }) => (None, Some(path)),
            Err(error) => return Err(error),
        };
        let findings = notes.findings;
        let state = state.filter(|_| !findings.iter().any(look::is_lost));
        let store = match state.as_ref().map(|_| ForeignStore::glance(vfs, dir)) {
            Some(Err(Error::Unsupported { .. })) => None,
            store => store.transpose()?,
        };
        let logs = store.iter().flat_map(|it| &it.logs);
        let old: HashSet<_> = logs.filter(|it| !it.is_live).map(|it| it.number.0).collect();
        let mut lost_logs = store.map(|it| it.findings).unwrap_or_default();
        lost_logs.retain(|it| matches!(it.code, Code::LogMissing | Code::LogCut));
        let mut files = Vec::new();
        for name in &names {
            let path = dir.join(name);
            let known = match ForeignName::of(name) {
                _ if store::is_dir(vfs, &path) => continue,
                ForeignName::Log(number) => {
                    Some((RecordFile::log(dialect, number), !old.contains(&number)))
                }
                ForeignName::Manifest => Some((
                    RecordFile::manifest(dialect),
                    manifest.as_ref().is_none_or(|it| *it == path),
                )),
                ForeignName::Random => None,
                _ => continue,
            };
            let Some(file) = open_if_there(vfs, &path)? else { continue };
            files.extend(match known {
                Some((source, is_live)) => {
                    Some(ForeignJournal { file, source, engines: vec![dialect], is_live })
                }
                None => ForeignJournal::recognise(file)?,
            });
        }
        files.sort_by_key(|it| it.source.number);
        Ok(ForeignJournals { files, state, findings, lost_logs })
    }
}

impl ForeignJournal {
    fn recognise(file: Arc<dyn File>) -> Result<Option<ForeignJournal>> {
        let size = file.size()?.min(TELLING_SIZE);
        if identify(&*file)? != FileType::Unknown || super::is_table(&*file) {
            return Ok(None);
        }
        let (mut engines, mut is_log, mut number) = (vec![LevelDb, RocksDb, Pebble], None, None);
        let mut narrow = |fits: &dyn Fn(Dialect) -> bool| {
            if engines.iter().any(|it| fits(*it)) {
                engines.retain(|it| fits(*it));
            }
        };
        let mut is_damaged = false;
        let unknown = RecordFile { dialect: RocksDb, is_log: true, number: None };
        unknown.walk::<Error>(&*file, size, &mut |part| {
            let (role, record) = match part {
                ForeignPart::Record(record) => (None, record),
                // It has no checksum, and any file may have such bytes.
                ForeignPart::Remark(PieceRole::End, it) if it.offset > 0 && is_log.is_none() => {
                    return Ok(());
                }
                ForeignPart::Remark(role, record) => (Some(role), record),
                part => {
                    is_damaged |= matches!(part, ForeignPart::Hole(hole) if hole.is_damage());
                    return Ok(());
                }
            };
            number = number.or(record.log);
            narrow(&|it| it != LevelDb || record.log.is_none());
            let is_edit = |it| ForeignEdit::decode(it, record.bytes).is_ok();
            // The highest byte of a sequence number is zero.
            let is_batch =
                || record.bytes.get(7) == Some(&0) && !is_edit(RocksDb) && !is_edit(Pebble);
            match (role, *is_log.get_or_insert_with(|| role.is_some() || is_batch())) {
                (Some(role), _) => {
                    narrow(&|it| it == if role == PieceRole::End { Pebble } else { RocksDb })
                }
                (None, true) => narrow(&|it| ForeignBatch::decode(it, record.bytes).is_ok()),
                (None, false) => narrow(&is_edit),
            }
            Ok(())
        })?;
        // Without a whole record, only the name tells of a log that was just begun.
        let name = file.path().file_name().unwrap_or_default().to_string_lossy();
        let is_begun = !is_damaged && matches!(ForeignName::of(&name), ForeignName::Log(_));
        let is_log = is_log.or(is_begun.then_some(true));
        // RocksDB's reader takes the pieces of all three.
        let dialect = if let [only] = engines[..] { only } else { RocksDb };
        let source = |is_log| RecordFile { dialect, is_log, number: number.map(u64::from) };
        Ok(is_log.map(|is_log| ForeignJournal {
            file,
            source: source(is_log),
            engines,
            is_live: true,
        }))
    }

    /// A record's content, as the first engine that can read it means it; none if it is malformed.
    ///
    /// # Errors
    /// [`Error::Unsupported`].
    pub fn decode<T>(
        &self,
        decode: impl Fn(Dialect) -> Result<T, Undecodable>,
    ) -> Result<Option<T>> {
        let mut found = Err(Undecodable::Malformed);
        for (position, engine) in self.engines.iter().enumerate() {
            match decode(*engine) {
                Ok(content) => return Ok(Some(content)),
                // To LevelDB, whatever it does not know is of the others.
                Err(Undecodable::Malformed)
                    if position > 0 && self.engines[position - 1] != LevelDb => {}
                failed => found = failed,
            }
        }
        super::known(&*self.file, found)
    }
}
