//! Reads the stores of LevelDB, RocksDB and Pebble, and determines which of their files are live.
//!
//! Invariants:
//! - Files are only opened for reading, and no lock is taken.
//! - Keys are returned in the keyspace of their column family, in bytewise order. An SSTable is
//!   merged directly only if the manifest or a full scan shows that it is in that order. All other
//!   input is sorted first.
//! - Bytes that pass their checksum but use an unknown feature cause [`Error::Unsupported`]. They
//!   are not skipped, because they may change the meaning of other bytes. Only an obsolete file
//!   is skipped, with a finding.
//! - Without a reliable manifest every file is read, and the version with the highest sequence
//!   number wins.

mod backup;
mod check;
mod discover;
mod doctor;
mod family;
mod files;
pub mod journal;
mod key_map;
pub(crate) mod merge;
pub(crate) mod nearby;
mod options;
pub mod parts;
pub mod records;
mod replay;
pub(crate) mod resolve;
mod segments;
pub(crate) mod settings;
mod stray;
mod sub_batches;
mod table;
mod timestamps;
mod transactions;
mod ttl;
pub(crate) mod unverified;
mod values;
mod versions;
mod wal_chain;
pub(crate) mod wal_dirs;

use std::collections::{BTreeMap, HashSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::KeyInterval;
use crate::error::{Error, Result};
use crate::foreign::format::content::ForeignDecodeError;
use crate::foreign::format::dialect::Dialect;
use crate::foreign::format::pebble_blob::BlobCatalog;
use crate::foreign::format::table::has_magic;
use crate::format::keyspace::{DEFAULT_NAME, Keyspace};
use crate::inspect::bytes::{ByteSums, ByteUse};
use crate::inspect::du::{Du, DuItem, PrefixCut, with_versions};
use crate::inspect::finding::{Code, Finding};
use crate::inspect::inventory::StoreWal;
use crate::inspect::live_files;
use crate::inspect::versions::VersionQuery;
use crate::vfs::{File, Vfs};

pub use check::ForeignSurvey;
pub use doctor::{doctor, write_fixed};
pub(crate) use family::keyspace as keyspace_of_family;
use family::{ColumnFamily, KeyFormat};
pub(crate) use family::{INDEXEDDB_COMPARATOR, KeyOrder};
pub use files::dialect_of;
use table::ForeignTable;

/// The files of another engine's store. Cloning it is cheap.
#[derive(Clone, Debug)]
pub struct ForeignStore {
    dialect: Dialect,
    dir: PathBuf,
    /// Filters and reorders the keys of an IndexedDB. No SSTable counts as ordered while it is set.
    key_map: Option<key_map::KeyMap>,
    /// The last sequence number according to the manifest, or `None` if the manifest is unreliable.
    last_seqno: Option<u64>,
    families: BTreeMap<u32, ColumnFamily>,
    /// The SSTables, in the reverse of the order in which a read searches them.
    tables: Arc<Vec<PlacedTable>>,
    /// The WALs, oldest first. The segments of a Pebble WAL share its number.
    wals: Vec<StoreWal>,
    /// The versions that [`ForeignStore::read_wals_once`] has kept for later queries.
    sorted_wals: Option<Arc<versions::SortedWals>>,
    blobs: Arc<BlobFiles>,
    pebble_blobs: Arc<BlobCatalog>,
    /// All other files, with their sizes.
    others: Vec<(ByteUse, u64)>,
    options: Arc<options::StoreOptions>,
    pub(crate) settings: settings::ReadSettings,
    /// Messages that name the other directories from which files are read.
    pub(crate) hints: Vec<String>,
    findings: Vec<Finding>,
}

/// The blob files by number.
type BlobFiles = BTreeMap<u64, StoreBlobFile>;

#[derive(Clone, Debug)]
struct StoreBlobFile {
    file: Arc<dyn File>,
    is_live: bool,
}

/// An SSTable, with its keyspace, key order and key range.
#[derive(Clone, Debug)]
struct PlacedTable {
    table: ForeignTable,
    shape: KeyFormat,
    /// A key range that contains all keys of the SSTable. The SSTable's range deletions are clipped
    /// to this range. The range is unbounded as long as the column family is unknown.
    span: KeyInterval,
    /// Whether the keys, without their timestamps, are known to be in ascending bytewise order.
    is_ordered: bool,
}

/// Whether a file ends with the magic number of another engine's SSTable.
#[must_use]
pub fn is_table(file: &dyn File) -> bool {
    let end = file.size().and_then(|size| read(file, size.saturating_sub(8), 8));
    end.is_ok_and(|end| has_magic(&end))
}

impl ForeignStore {
    /// Opens the store in `dir`. SSTables that no manifest describes are scanned once, to find
    /// their key range and key order.
    ///
    /// # Errors
    /// [`Error::Moved`] when a running process kept changing the files; [`Error::Unsupported`];
    /// [`Error::Io`].
    pub fn open(vfs: &dyn Vfs, dir: &Path) -> Result<ForeignStore> {
        let mut store = ForeignStore::open_without_scan(vfs, dir)?;
        store.find_switched_wals(vfs)?;
        for it in Arc::make_mut(&mut store.tables) {
            if it.table.file.is_live && !it.is_ordered && it.shape.is_plain() {
                store.findings.extend(it.table.find_order()?);
                if let Some((first, last)) = &it.table.keys {
                    it.span = KeyInterval { from: Some(first.clone()), ..KeyInterval::key(last) };
                    it.is_ordered = true;
                }
            }
        }
        Ok(store)
    }

    /// Like `open`, but without scanning SSTables. This is enough to list the keyspaces, but makes
    /// other reads slow.
    pub(crate) fn open_without_scan(vfs: &dyn Vfs, dir: &Path) -> Result<ForeignStore> {
        let dialect = dialect_of(vfs, dir).unwrap_or(Dialect::LevelDb);
        let discover = || {
            let store = discover::discover(vfs, dir, dialect)?;
            let corruptions: Vec<_> =
                store.findings.iter().filter(|it| it.is_corruption()).cloned().collect();
            Ok((store, corruptions))
        };
        let (mut store, _) =
            live_files::retry_until_stable(dir, discover, |(_, corruptions)| corruptions)?;
        if dialect == Dialect::LevelDb {
            return Ok(store);
        }

        // Fill in information that the manifest lacks from the files themselves.
        let mut tables = Arc::unwrap_or_clone(std::mem::take(&mut store.tables));
        let is_unplaced =
            |it: &&mut PlacedTable| it.table.file.is_live && it.span == KeyInterval::default();
        for it in tables.iter_mut().filter(is_unplaced) {
            if let Some((number, family)) = store.assign_family_from_properties(it)? {
                store.families.entry(number).or_insert(family);
            }
        }
        store.tables = Arc::new(tables);

        // Without a manifest, a column family may appear only in the WALs.
        if !store.has_manifest() {
            let mut logged = HashSet::new();
            store.replay(/* all */ false, &mut ForeignNotes::default(), &mut |op, _, _| {
                logged.insert(op.family);
            })?;
            for number in logged {
                store.families.entry(number).or_default();
            }
        }
        Ok(store)
    }

    /// Sets an SSTable's keyspace and key order from its table properties. Returns the column
    /// family that the properties specify.
    fn assign_family_from_properties(
        &self,
        placed: &mut PlacedTable,
    ) -> Result<Option<(u32, ColumnFamily)>> {
        let properties = placed.table.head(&mut ForeignNotes::default())?.properties;
        let family = ColumnFamily {
            name: properties.family_name(),
            comparator: properties.comparator(),
            ..ColumnFamily::default()
        };

        if family.comparator.is_some() {
            let keyspace = properties.family().map_or(placed.shape.keyspace, family::keyspace);
            placed.shape = family.key_format(keyspace);

            // Timestamps may have been switched on or off since the SSTable was written.
            let current = properties.family().and_then(|it| self.families.get(&it));
            placed.shape.has_timestamps = properties.stores_timestamps()
                || current.unwrap_or(&family).key_format(placed.shape.keyspace).has_timestamps;
            placed.table.family_has_timestamps = Some(placed.shape.has_timestamps);
        }

        placed.table.keyspace = placed.shape.keyspace;
        placed.span = placed.shape.all();
        Ok(properties.family().map(|number| (number, family)))
    }

    /// Returns the format of a column family's keys in the WALs.
    fn key_format(&self, number: u32) -> KeyFormat {
        self.families
            .get(&number)
            .unwrap_or(&ColumnFamily::default())
            .key_format(family::keyspace(number))
    }

    /// Returns the column families in the order of their numbers. A family gets a name like `#2` if
    /// its own name is lost, invalid, or used by a later family.
    #[must_use]
    pub fn keyspaces(&self) -> Vec<(String, Keyspace)> {
        let mut used_names = HashSet::from([DEFAULT_NAME]);
        let mut all = vec![(DEFAULT_NAME.to_owned(), Keyspace::DEFAULT)];
        for (number, family) in self.families.range(1..).rev() {
            let keyspace = family::keyspace(*number);
            let is_valid =
                |name: &str| !name.starts_with('#') && Keyspace::check_name(name).is_ok();
            if let Some(name) = family.name.as_deref()
                && is_valid(name)
                && used_names.insert(name)
            {
                all.push((name.to_owned(), keyspace));
            } else {
                all.push((keyspace.to_string(), keyspace));
            }
        }
        all[1..].reverse();
        all
    }

    /// Returns the name of a keyspace's comparator, if its order is known not to be bytewise.
    #[must_use]
    pub fn other_order(&self, keyspace: Keyspace) -> Option<&str> {
        let family = self.family_of(keyspace)?;
        if family.key_format(keyspace).order == KeyOrder::Bytes {
            return None;
        }
        family.comparator.as_deref()
    }

    fn family_of(&self, keyspace: Keyspace) -> Option<&ColumnFamily> {
        self.families.get(&keyspace.0.saturating_sub(1))
    }

    /// Returns the options of the column family of a stored key.
    fn options_of(&self, key: &[u8]) -> Option<&options::FamilyOptions> {
        if self.options.families.is_empty() {
            return None;
        }
        let (keyspace, _) = Keyspace::split(key);
        let name = self.family_of(keyspace)?.name.as_ref()?;
        self.options.families.get(name)
    }

    /// Whether a keyspace belongs to a TTL database.
    pub(crate) fn has_ttl(&self, keyspace: Keyspace) -> bool {
        self.options_of(&keyspace.key([]).into_stored()).is_some_and(|it| it.lifetime.is_some())
    }

    /// Whether a reliable manifest lists the live files.
    #[must_use]
    pub fn has_manifest(&self) -> bool {
        self.last_seqno.is_some()
    }

    /// Returns the problems found while opening the store.
    #[must_use]
    pub fn findings(&self) -> &[Finding] {
        &self.findings
    }

    /// Like [`crate::inspect::du::du`], for this store.
    pub fn du<E: From<Error>>(
        &self,
        by_prefix: Option<PrefixCut>,
        visit: &mut dyn FnMut(DuItem<'_>) -> Result<(), E>,
    ) -> Result<Du, E> {
        with_versions(self.files()?, self.versions(VersionQuery::default())?, by_prefix, visit)
    }

    /// Starts the disk usage report with the total number of files, and the sizes of the files that
    /// hold no live key versions.
    fn files(&self) -> Result<Du> {
        let files = self.tables.len() + self.wals.len() + self.blobs.len() + self.others.len();
        let mut du = Du { files: files as u64, ..Du::default() };
        for (what, size) in &self.others {
            du.sums.add(*what, *size, 1);
        }
        for file in self.data_files(false) {
            du.sums.add(ByteUse::Orphans, file.size()?, 1);
        }
        Ok(du)
    }

    /// Returns the SSTables, WALs and blob files that are live if `is_live` is set, and the
    /// obsolete ones otherwise.
    fn data_files(&self, is_live: bool) -> impl Iterator<Item = &Arc<dyn File>> {
        let tables = self.tables.iter().map(|it| (&it.table.file.file, it.table.file.is_live));
        let wals = self.wals.iter().map(|it| (&it.file, it.is_live));
        let blobs = self.blobs.values().map(|it| (&it.file, it.is_live));
        let all = tables.chain(wals).chain(blobs);
        all.filter(move |(_, is_file_live)| *is_file_live == is_live).map(|(file, _)| file)
    }

    /// Returns the finding for a missing file. The finding quotes each directory setting in the
    /// OPTIONS file that contains `option`.
    fn missing(&self, code: Code, name: &str, option: &str) -> Finding {
        let mut what = "it is missing, but the store needs it".to_owned();
        for line in self.options.dir_lines().filter(|line| line.contains(option)) {
            what += &format!("; the OPTIONS file has {line}");
        }
        finding(code, &self.dir.join(name), what)
    }

    fn missing_blobs(&self, number: u64) -> Finding {
        self.missing(Code::BlobCorrupt, &format!("{number:06}.blob"), "blob_dir=")
    }
}

/// Findings and byte counts that are collected while files are read.
#[derive(Debug, Default)]
struct ForeignNotes {
    findings: Vec<Finding>,
    /// The sizes of everything other than key versions, by usage category.
    overhead: ByteSums,
    /// The number of SSTable bytes that were read.
    read: u64,
    /// The single-bit flips found so far. Maps a block's offset to (file offset of the corrupt
    /// byte, bit number).
    flips: BTreeMap<u64, (u64, u8)>,
}

fn finding(code: Code, path: &Path, what: impl Into<String>) -> Finding {
    Finding { is_foreign: true, ..Finding::new(code, path, what) }
}

/// Converts a decoding result: malformed bytes become `None`, and an unknown feature becomes
/// [`Error::Unsupported`].
fn none_if_malformed<T>(
    file: &dyn File,
    decoded: Result<T, ForeignDecodeError>,
) -> Result<Option<T>> {
    match decoded {
        Err(ForeignDecodeError::Unknown(what)) => {
            Err(Error::Unsupported { path: file.path().into(), what })
        }
        decoded => Ok(decoded.ok()),
    }
}

/// Converts an unsupported feature in an obsolete file to a finding, because that file cannot
/// change the live data.
fn skip_if_obsolete(is_live: bool, result: Result<()>) -> Result<Option<Finding>> {
    match result {
        Err(Error::Unsupported { path, what }) if !is_live => {
            let what = format!("this obsolete file has content that was skipped: {what}");
            Ok(Some(finding(Code::Orphan, &path, what)))
        }
        result => result.map(|()| None),
    }
}

/// Reads `size` bytes at `offset`, or fewer if the file ends first.
fn read(file: &dyn File, offset: u64, size: u64) -> Result<Vec<u8>> {
    let mut bytes = vec![0; size as usize];
    let read = file.read_at(&mut bytes, offset)?;
    bytes.truncate(read);
    Ok(bytes)
}
