//! Stores of LevelDB and its ports: which of their files count.
//!
//! Invariants:
//! - Files are only opened for reading, and no lock is taken.
//! - Keys are handed on as keys of the default keyspace, ordered by their bytes. A table is merged as it is only if the manifest or a
//!   reading of all of it says that it has that order; everything else is sorted.
//! - Intact bytes that LevelDB does not write are [`Error::Unsupported`]: they may change what other bytes mean.
//! - Without a reliable manifest every file is read, and the highest sequence number decides.

mod check;
mod doctor;
pub mod parts;
pub mod records;
mod table;
pub(super) mod versions;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::bytes::{ByteSums, ByteUse};
use super::du::Du;
use super::finding::{Code, Finding};
use super::view::StoreTable;
use super::{FileType, identify, store};
use crate::error::{Error, Result};
use crate::format::foreign::content::Undecodable;
use crate::format::foreign::dialect::Dialect;
use crate::format::foreign::edit::{ForeignEdit, ForeignState};
use crate::format::foreign::record::{self, RecordPiece};
use crate::format::foreign::{self, table::has_magic};
use crate::format::keyspace::Keyspace;
use crate::format::names;
use crate::types::{FileNumber, Level};
use crate::vfs::{self, Access, File, Vfs, open_if_there};

pub use check::ForeignSurvey;
pub use doctor::{doctor, write_fixed};
use table::ForeignTable;

/// The comparator that orders keys by their bytes.
const BYTEWISE: &str = "leveldb.BytewiseComparator";

/// The open files of a LevelDB store.
#[derive(Debug)]
pub struct ForeignStore {
    /// The manifest's state; none if it is unreliable.
    state: Option<ForeignState>,
    comparator: Option<String>,
    /// Those that count in the order of a read, then the others.
    tables: Vec<ForeignTable>,
    /// Oldest first, and whether each counts.
    logs: Vec<(Arc<dyn File>, bool)>,
    manifest: Option<PathBuf>,
    /// All other files, with their sizes.
    others: Vec<(ByteUse, u64)>,
    findings: Vec<Finding>,
}

/// What a file is by its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ForeignName {
    Table(u64),
    Log(u64),
    Manifest,
    Other,
}

impl ForeignName {
    fn of(name: &str) -> ForeignName {
        let number = |digits: &str| {
            let is_number = digits.len() >= 6 && digits.bytes().all(|it| it.is_ascii_digit());
            digits.parse::<u64>().ok().filter(|_| is_number)
        };
        let found = match name.split_once('.') {
            Some((digits, "ldb" | "sst")) => number(digits).map(ForeignName::Table),
            Some((digits, "log")) => number(digits).map(ForeignName::Log),
            _ => name.strip_prefix("MANIFEST-").and_then(number).map(|_| ForeignName::Manifest),
        };
        found.unwrap_or(ForeignName::Other)
    }
}

/// Whether a directory holds files of LevelDB, and none that only BeachDB, RocksDB or Pebble have.
#[must_use]
pub fn is_leveldb(vfs: &dyn Vfs, dir: &Path) -> bool {
    let open = |name: &str| vfs.open(&dir.join(name), Access::Read).ok();
    let head = |name: &str, size| open(name).and_then(|it| vfs::read_all(&*it, size).ok());
    let current = head(names::CURRENT, foreign::HEAD_SIZE).unwrap_or_default();
    if names::decode_current(&current).is_ok() {
        return false;
    }
    let names = vfs.list(dir).unwrap_or_default();
    let is_of_another = |name: &String| {
        let is_ours =
            |file: Arc<dyn File>| identify(&*file).is_ok_and(|it| it != FileType::Unknown);
        ["OPTIONS-", "IDENTITY", "marker."].iter().any(|begin| name.starts_with(begin))
            || names::parse(name).number().is_some() && open(name).is_some_and(is_ours)
    };
    let tells = |name: &String| match ForeignName::of(name) {
        ForeignName::Table(_) => open(name).is_some_and(|file| is_table(&*file)),
        ForeignName::Log(_) | ForeignName::Manifest => head(name, record::BLOCK_SIZE as u64)
            .is_some_and(|head| matches!(record::piece(&head), RecordPiece::Intact { .. })),
        ForeignName::Other => false,
    };
    (foreign::is_plain_current(&current) || names.iter().any(tells))
        && !names.iter().any(is_of_another)
}

/// Whether a file ends like a table of LevelDB.
#[must_use]
pub fn is_table(file: &dyn File) -> bool {
    let end = file.size().and_then(|size| read(file, size.saturating_sub(8), 8));
    end.is_ok_and(|end| has_magic(&end))
}

impl ForeignStore {
    /// The name of the engine, for JSON.
    pub const ENGINE: &str = "leveldb";

    /// Opens the store in `dir`. Tables that no manifest describes are read once, to find their keys and their order.
    ///
    /// # Errors
    /// [`Error::Moved`] when its program kept changing files; [`Error::Unsupported`]; [`Error::Io`].
    pub fn open(vfs: &dyn Vfs, dir: &Path) -> Result<ForeignStore> {
        let look = || {
            let store = ForeignStore::look(vfs, dir)?;
            let doubts: Vec<_> =
                store.findings.iter().filter(|it| it.is_damage()).cloned().collect();
            Ok((store, doubts))
        };
        let (mut store, _) = store::confirmed(dir, look, |(_, doubts)| doubts)?;
        if store.other_order().is_none() {
            for table in store.tables.iter_mut().filter(|it| it.file.is_live && it.keys.is_none()) {
                store.findings.extend(table.find_order()?);
            }
        }
        Ok(store)
    }

    /// The name of the store's order, if it is known not to be that of bytes.
    #[must_use]
    pub fn other_order(&self) -> Option<&str> {
        self.comparator.as_deref().filter(|name| *name != BYTEWISE)
    }

    /// Whether a manifest says which files count.
    #[must_use]
    pub fn has_manifest(&self) -> bool {
        self.state.is_some()
    }

    /// The number of files, and the bytes of those in which no version counts.
    pub(super) fn files(&self) -> Result<Du> {
        let files = (self.tables.len() + self.logs.len() + self.others.len()) as u64;
        let mut du = Du { files, ..Du::default() };
        self.others.iter().for_each(|(what, size)| du.sums.add(*what, *size, 1));
        for file in self.orphans() {
            du.sums.add(ByteUse::Orphans, file.size()?, 1);
        }
        Ok(du)
    }

    fn orphans(&self) -> impl Iterator<Item = &Arc<dyn File>> {
        let tables = self.tables.iter().filter(|it| !it.file.is_live).map(|it| &it.file.file);
        tables.chain(self.logs.iter().filter(|(_, is_live)| !is_live).map(|(file, _)| file))
    }

    fn look(vfs: &dyn Vfs, dir: &Path) -> Result<ForeignStore> {
        let mut store = ForeignStore {
            state: None,
            comparator: None,
            tables: Vec::new(),
            logs: Vec::new(),
            manifest: None,
            others: Vec::new(),
            findings: Vec::new(),
        };
        store.read_manifest(vfs, dir)?;
        // After the manifest: a log that was begun meanwhile is listed, and one that was removed is missed.
        let (mut tables, mut logs) = (BTreeMap::new(), BTreeMap::new());
        for name in store::list(vfs, dir)? {
            let path = dir.join(&name);
            if store::is_dir(vfs, &path) {
                continue;
            }
            let Some(file) = open_if_there(vfs, &path)? else { continue };
            let what = match ForeignName::of(&name) {
                // Of two names, LevelDB takes `.ldb`, which is listed first.
                ForeignName::Table(number) if !tables.contains_key(&number) => {
                    tables.insert(number, file);
                    continue;
                }
                ForeignName::Log(number) if !logs.contains_key(&number) => {
                    logs.insert(number, file);
                    continue;
                }
                ForeignName::Table(_) | ForeignName::Log(_) => ByteUse::Orphans,
                ForeignName::Manifest if store.manifest == Some(path) => ByteUse::Manifest,
                ForeignName::Manifest => ByteUse::History,
                ForeignName::Other if name == "CURRENT" || name == "LOCK" => ByteUse::Names,
                ForeignName::Other => ByteUse::Unknown,
            };
            store.others.push((what, file.size()?));
        }
        store.report_missing(dir, &tables, &logs);
        store.arrange(tables, logs)?;
        Ok(store)
    }

    fn read_manifest(&mut self, vfs: &dyn Vfs, dir: &Path) -> Result<()> {
        let path = dir.join(names::CURRENT);
        let Some(current) = open_if_there(vfs, &path)? else {
            self.findings.push(finding(Code::CurrentMissing, &path, "it is missing"));
            return Ok(());
        };
        let current = vfs::read_all(&*current, foreign::HEAD_SIZE)?;
        if !foreign::is_plain_current(&current) {
            self.findings.push(finding(Code::CurrentDamaged, &path, "it names no manifest"));
            return Ok(());
        }
        let path = dir.join(String::from_utf8_lossy(&current).trim_end());
        let Some(file) = open_if_there(vfs, &path)? else {
            let what = "it is missing, but CURRENT names it";
            self.findings.push(finding(Code::ManifestMissing, &path, what));
            return Ok(());
        };
        let (mut state, mut notes) = (ForeignState::default(), ForeignNotes::default());
        records::read(&*file, records::RecordFile::manifest(Dialect::LevelDb), &mut notes, &mut |it| state.apply(ForeignEdit::decode(Dialect::LevelDb, it.bytes)?))?;
        self.findings = notes.findings;
        let is_lost = |it: &Finding| it.is_damage() && !it.is_mended();
 if !self.findings.iter().any(is_lost) && !state.is_complete(Dialect::LevelDb) {
            let what = "it ends before it says which files count";
            self.findings.push(finding(Code::ManifestCut, &path, what));
        }
        self.comparator.clone_from(&state.families[&0].comparator);
        self.state = Some(state).filter(|_| !self.findings.iter().any(is_lost));
        self.manifest = Some(path);
        Ok(())
    }

    /// Reports missing files, and gives up a manifest that is older than the files that are there.
    fn report_missing(&mut self, dir: &Path, tables: &NumberedFiles, logs: &NumberedFiles) {
        let (Some(state), Some(manifest)) = (&self.state, &self.manifest) else { return };
        let missing =
            |code, name| finding(code, &dir.join(name), "it is missing, but the manifest names it");
        let mut found = Vec::new();
        for ((level, number), named) in
            state.families[&0].tables.iter().filter(|it| !tables.contains_key(&it.0.1))
        {
            let table = missing(Code::TableMissing, format!("{number:06}.ldb"));
            let (first, last) = (stored(&named.keys.0), stored(&named.keys.1));
            found.push(table.in_level(Some(Level(*level))).of_keys(&first, &last));
        }
        if let Some(number) = state.families[&0].log.filter(|it| *it > 0 && !logs.contains_key(it)) {
            found.push(missing(Code::LogMissing, format!("{number:06}.log")));
        }
        if !found.is_empty() && tables.keys().next_back().copied() >= state.next_file {
            let what = "it names files that are gone, and does not know later tables";
            found.push(finding(Code::ManifestOlder, manifest, what));
            self.state = None;
        }
        self.findings.extend(found);
    }

    fn arrange(&mut self, mut tables: NumberedFiles, logs: NumberedFiles) -> Result<()> {
        let is_bytewise = self.other_order().is_none();
        let mut named: Vec<_> = self.state.iter().flat_map(|state| &state.families[&0].tables).collect();
        named.sort_by_key(|((level, number), _)| (*level, std::cmp::Reverse(*number)));
        for (position, ((level, number), named)) in named.into_iter().enumerate() {
            let Some(file) = tables.remove(number) else { continue };
            let file = StoreTable::new(FileNumber(*number), file);
            let mut table =
                ForeignTable::new(StoreTable { level: Some(Level(*level)), position, ..file })?;
            self.findings.extend(table.describe(named, is_bytewise)?);
            self.tables.push(table);
        }
        for (number, file) in tables {
            let (file, is_live) = (StoreTable::new(FileNumber(number), file), self.state.is_none());
            self.tables.push(ForeignTable::new(StoreTable { is_live, ..file })?);
        }
        for (number, file) in logs {
            let counts = |it: &ForeignState| Some(number) >= it.families[&0].log || number == it.previous_log;
            self.logs.push((file, self.state.as_ref().is_none_or(counts)));
        }
        Ok(())
    }
}

type NumberedFiles = BTreeMap<u64, Arc<dyn File>>;

/// What is noticed while files are read.
#[derive(Debug, Default)]
struct ForeignNotes {
    findings: Vec<Finding>,
    /// Bytes that hold no versions, by use.
    overhead: ByteSums,
    /// Bytes of tables that were read.
    read: u64,
    /// For each block that one flipped bit explains, by its offset: that bit's offset and number.
    flips: BTreeMap<u64, (u64, u8)>,
}

fn finding(code: Code, path: &Path, what: impl Into<String>) -> Finding {
    Finding { is_foreign: true, ..Finding::new(code, path, what) }
}

/// A key as one of the default keyspace. That keeps the order of bytes.
fn stored(key: &[u8]) -> Vec<u8> {
    Keyspace::DEFAULT.key(key).into_stored()
}

/// What was decoded; none if it is malformed, an error if it is another engine's.
fn known<T>(file: &dyn File, decoded: Result<T, Undecodable>) -> Result<Option<T>> {
    match decoded {
        Err(Undecodable::Unknown(what)) => {
            Err(Error::Unsupported { path: file.path().into(), what })
        }
        decoded => Ok(decoded.ok()),
    }
}

/// These bytes of a file, or as many as there are.
fn read(file: &dyn File, offset: u64, size: u64) -> Result<Vec<u8>> {
    let mut bytes = vec![0; size as usize];
    let read = file.read_at(&mut bytes, offset)?;
    bytes.truncate(read);
    Ok(bytes)
}
