//! Discovers the contents of a foreign directory: its manifest, the live files that the manifest
//! lists, and any missing files.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::backup::Backup;
use super::family::{ColumnFamily, KeyFormat, KeyOrder};
use super::files::ForeignName;
use super::options::{self, StoreOptions};
use super::records::{self, ForeignPart, RecordFile};
use super::table::ForeignTable;
use super::{ForeignNotes, ForeignStore, PlacedTable, StoreBlobFile, finding, is_table};
use crate::KeyInterval;
use crate::error::{Error, Result};
use crate::foreign::format::batch::ForeignBatch;
use crate::foreign::format::dialect::Dialect;
use crate::foreign::format::edit::ForeignState;
use crate::format::{filename, signatures};
use crate::inspect::bytes::ByteUse;
use crate::inspect::finding::{Code, Finding};
use crate::inspect::frames::FileExpectation;
use crate::inspect::inventory::{StoreTable, StoreWal};
use crate::inspect::live_files;
use crate::inspect::open_files::FileOpener;
use crate::types::{FileNumber, Level};
use crate::vfs::{self, File, Vfs, open_if_exists};

/// The number of bytes to read from a WAL to find its first batch.
const HEAD_MAX: u64 = 256 << 10;

/// The newest format major version that is supported. Pebble calls it `FormatV2BlobFiles`.
const PEBBLE_VERSION_MAX: u64 = 26;

type NumberedFiles = BTreeMap<u64, Arc<dyn File>>;

/// WAL files by WAL number and segment index.
type WalFiles = BTreeMap<(u64, u64), Arc<dyn File>>;

/// The SSTables, WALs and blob files of a store, by file number.
#[derive(Default)]
struct DataFiles {
    tables: NumberedFiles,
    wals: WalFiles,
    blobs: NumberedFiles,
    /// SSTables whose names contain no file number.
    nameless: Vec<Arc<dyn File>>,
}

/// Whether this is the name of an engine's text log or of another file that no read needs.
fn is_without_data(name: &str) -> bool {
    matches!(name, "LOG" | "IDENTITY")
        || name.starts_with("LOG.old")
        || matches!(ForeignName::of(name), ForeignName::Marker(..))
        || vfs::is_desktop_metadata(name)
}

pub(super) fn is_unrecoverable(found: &Finding) -> bool {
    found.is_corruption() && !found.is_bit_corrected()
}

/// Returns the state and the path of the current manifest. If no current manifest is found, the
/// newest manifest is read only for its column families, and the path is `None`.
pub(super) fn manifest(
    vfs: &dyn Vfs,
    dir: &Path,
    names: &[String],
    dialect: Dialect,
    notes: &mut ForeignNotes,
) -> Result<(ForeignState, Option<PathBuf>)> {
    let mut state = ForeignState::default();
    let mut read = |file: &dyn File, notes: &mut ForeignNotes| {
        let source = RecordFile::manifest(dialect);
        records::read(file, source, notes, &mut |it| state.apply_record(dialect, it.bytes))
    };

    let file = match current(vfs, dir, names)? {
        Ok(file) => file,
        Err(found) => {
            notes.findings.push(found);
            let newest = names.iter().rfind(|it| ForeignName::of(it) == ForeignName::Manifest);
            if let Some(name) = newest
                && let Some(file) = open_if_exists(vfs, &dir.join(name))?
            {
                read(&*file, &mut ForeignNotes::default())?;
            }
            return Ok((state, None));
        }
    };

    read(&*file, notes)?;
    if !notes.findings.iter().any(is_unrecoverable) && !state.is_complete(dialect) {
        let what = "the manifest ends before its list of live files is complete";
        notes.findings.push(finding(Code::ManifestCut, file.path(), what));
    }
    Ok((state, Some(file.path().to_owned())))
}

/// Fails if the name of a marker announces a later format of Pebble, in which any file may have changed.
pub(super) fn check_pebble_version(dir: &Path, names: &[String]) -> Result<()> {
    for name in names {
        if let Some(rest) = name.strip_prefix("marker.format-version.")
            && let Some((_, digits)) = rest.split_once('.')
            && let Ok(version) = digits.parse::<u64>()
            && version > PEBBLE_VERSION_MAX
        {
            let what = format!("Pebble's format major version {version}");
            return Err(Error::Unsupported { path: dir.join(name), what });
        }
    }
    Ok(())
}

/// Opens the manifest named by Pebble's latest marker or, without markers, by CURRENT.
fn current(vfs: &dyn Vfs, dir: &Path, names: &[String]) -> Result<Result<Arc<dyn File>, Finding>> {
    let markers = names.iter().filter_map(|name| match ForeignName::of(name) {
        ForeignName::Marker(number, name) => Some((number, name.to_owned())),
        _ => None,
    });
    let (name, referrer) = if let Some((_, name)) = markers.max() {
        (name, "a marker")
    } else {
        let path = dir.join(filename::CURRENT);
        let Some(current) = open_if_exists(vfs, &path)? else {
            return Ok(Err(finding(Code::CurrentMissing, &path, "it is missing")));
        };
        let current = vfs::read_all(&*current, signatures::HEAD_SIZE)?;
        if !signatures::is_plain_current(&current) {
            return Ok(Err(finding(
                Code::CurrentCorrupt,
                &path,
                "it does not contain a manifest name",
            )));
        }
        (String::from_utf8_lossy(&current).trim_end().to_owned(), filename::CURRENT)
    };

    let path = dir.join(name);
    let what = format!("it is missing, but {referrer} references it");
    Ok(open_if_exists(vfs, &path)?.ok_or_else(|| finding(Code::ManifestMissing, &path, what)))
}

pub(super) fn discover(vfs: &dyn Vfs, dir: &Path, dialect: Dialect) -> Result<ForeignStore> {
    let newest_backup = Backup::newest_in(vfs, dir);
    let dir = &newest_backup.as_ref().map_or_else(|| dir.to_owned(), Backup::private_dir);
    let mut notes = ForeignNotes::default();
    let names = live_files::list(vfs, dir)?;
    check_pebble_version(dir, &names)?;
    let (state, manifest) = manifest(vfs, dir, &names, dialect, &mut notes)?;

    let families = state.families.iter().map(|(number, recorded)| {
        let family = ColumnFamily {
            name: Some(recorded.name.clone()),
            comparator: recorded.comparator.clone(),
            wal: recorded.wal.unwrap_or(0),
            ..Default::default()
        };
        (*number, family)
    });
    let is_unreliable = notes.findings.iter().any(is_unrecoverable);
    let mut store = ForeignStore {
        dialect,
        dir: dir.to_owned(),
        key_map: None,
        last_seqno: if is_unreliable { None } else { state.last_seqno },
        families: families.collect(),
        tables: Arc::default(),
        wals: Vec::new(),
        sorted_wals: None,
        blobs: Arc::default(),
        pebble_blobs: Arc::new(state.pebble_blobs.clone()),
        others: Vec::new(),
        options: Arc::default(),
        settings: Default::default(),
        hints: newest_backup.iter().map(Backup::hint).collect(),
        findings: notes.findings,
    };

    // List the files after reading the manifest. A WAL created in between is then included, and a
    // WAL deleted in between is reported as missing.
    let names = live_files::list(vfs, dir)?;
    store.options = Arc::new(StoreOptions::read(vfs, dir, &names)?);

    // A RocksDB checkpoint has the `wal_dir` option of its source, but not the source's WALs.
    let was_opened = names.iter().any(|name| name == "IDENTITY" || name == "LOCK")
        || (dialect == Dialect::Pebble && store.options.dir("wal_dir").is_some());
    let mut files = DataFiles::default();
    store.classify_files(vfs, dir, &names, manifest.as_deref(), &mut files)?;
    match Backup::of_private_dir(vfs, dir) {
        Some(backup) => store.add_backup_files(vfs, &backup, &mut files)?,
        None => store.add_wal_dirs(vfs, was_opened, &mut files)?,
    }

    if let Some(manifest) = manifest
        && store.has_manifest()
    {
        let mut missing = store.missing_tables(&state, &files);
        let wals = store.missing_wals(&state, &manifest, &files.wals, was_opened)?;

        // Newer SSTables alone do not prove that the manifest is out of date, since a running store
        // has them too. A referenced file must also be missing. RocksDB and Pebble can keep their
        // WALs in another directory, so for them a missing WAL is evidence only if this directory
        // holds another WAL.
        let is_gone = !missing.is_empty()
            || wals.iter().any(Finding::is_corruption)
                && (dialect == Dialect::LevelDb || !files.wals.is_empty());
        missing.extend(wals);
        if is_gone && files.tables.keys().next_back().copied() >= state.next_file {
            let what = "the manifest references missing files, and newer SSTables exist that it does not reference";
            missing.push(finding(Code::ManifestOlder, &manifest, what));
            store.last_seqno = None;
        }
        store.findings.extend(missing);
    }

    store.register_files(&state, files)?;
    Ok(store)
}

impl ForeignStore {
    fn classify_files(
        &mut self,
        vfs: &dyn Vfs,
        dir: &Path,
        names: &[String],
        manifest: Option<&Path>,
        files: &mut DataFiles,
    ) -> Result<()> {
        let mut opener = FileOpener::new(vfs, dir);

        // The newest files are the most likely to be deleted soon, so hold them open first.
        for name in names.iter().rev() {
            let path = dir.join(name);
            if live_files::is_dir(vfs, &path) {
                continue;
            }
            // The lock file is empty, and on Windows a running engine lets no other program open it.
            if name == filename::LOCK {
                self.others.push((ByteUse::Names, 0));
                continue;
            }
            let file = match opener.open(&path) {
                Err(error) if is_without_data(name) => {
                    self.hints.push(format!("{error}; that file holds no keys, so it was skipped"));
                    continue;
                }
                opened => opened?,
            };
            let Some(file) = file else { continue };

            // If both `.ldb` and `.sst` exist, LevelDB uses `.ldb`. It comes later in this loop, so
            // it replaces the other.
            let (what, unread) = match ForeignName::of(name) {
                ForeignName::Table(number) => (ByteUse::Orphans, files.tables.insert(number, file)),
                ForeignName::Wal(number) => {
                    (ByteUse::Orphans, files.wals.insert((number, 0), file))
                }
                ForeignName::Segment(number, index) if self.dialect == Dialect::Pebble => {
                    (ByteUse::Orphans, files.wals.insert((number, index), file))
                }
                ForeignName::Blobs(number) => (ByteUse::Orphans, files.blobs.insert(number, file)),
                ForeignName::Random if is_table(&*file) => {
                    files.nameless.push(file);
                    continue;
                }
                ForeignName::Manifest if manifest == Some(&path) => (ByteUse::Manifest, Some(file)),
                ForeignName::Manifest => (ByteUse::History, Some(file)),
                ForeignName::Marker(..) => (ByteUse::Names, Some(file)),
                _ if name == filename::CURRENT => (ByteUse::Names, Some(file)),
                _ => (ByteUse::Unknown, Some(file)),
            };

            let Some(file) = unread else { continue };
            if matches!(what, ByteUse::Unknown | ByteUse::Orphans) {
                self.report_if_stray(&file)?;
            }
            self.others.push((what, file.size()?));
        }
        Ok(())
    }

    /// Adds the shared files of a backup, and reports the backup's missing WALs.
    fn add_backup_files(
        &mut self,
        vfs: &dyn Vfs,
        backup: &Backup,
        files: &mut DataFiles,
    ) -> Result<()> {
        let mut opener = FileOpener::new(vfs, &self.dir);
        for (role, path) in backup.files(vfs)? {
            match (role, opener.open(&path)?) {
                (ForeignName::Table(number), Some(file)) => _ = files.tables.insert(number, file),
                (ForeignName::Blobs(number), Some(file)) => _ = files.blobs.insert(number, file),
                (ForeignName::Wal(_), None) => {
                    let what = "it is missing, but the backup lists it";
                    self.findings.push(finding(Code::WalMissing, &path, what));
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Adds the WALs in the directories that the OPTIONS file names. The `wal_dir` is ignored if
    /// the WALs were copied into the store's own directory.
    fn add_wal_dirs(
        &mut self,
        vfs: &dyn Vfs,
        was_opened: bool,
        files: &mut DataFiles,
    ) -> Result<()> {
        let newest = self.newest_recorded_wal();
        let needs_wals = was_opened && files.wals.range((newest, 0)..).next().is_none();
        let primary =
            if needs_wals { self.find_wal_dir(vfs, "wal_dir", Some(newest)) } else { None };

        let secondary = self.find_wal_dir(vfs, "secondary_dir", None);
        if secondary.is_none()
            && let Some(recorded) = self.options.dir("secondary_dir")
        {
            let what = format!(
                "the WAL failover directory {} was not found, and may hold newer writes{}",
                recorded.escape_debug(),
                self.wal_dir_advice("secondary_dir").unwrap_or_default()
            );
            self.findings.push(finding(Code::WalUnread, &self.dir, what));
        }

        for dir in primary.into_iter().chain(secondary) {
            let mut names = live_files::list(vfs, &dir)?;
            names.retain(|name| name.contains(".log"));
            self.classify_files(vfs, &dir, &names, None, files)?;
        }
        Ok(())
    }

    /// Returns the highest WAL number that the manifest records for a column family.
    pub(super) fn newest_recorded_wal(&self) -> u64 {
        self.families.values().map(|it| it.wal).max().unwrap_or(0)
    }

    fn missing_tables(&self, state: &ForeignState, files: &DataFiles) -> Vec<Finding> {
        let ending = if self.dialect == Dialect::LevelDb { "ldb" } else { "sst" };
        let mut found = Vec::new();
        for (id, family) in &state.families {
            for ((level, number), named) in &family.tables {
                if files.tables.contains_key(number) {
                    continue;
                }
                let mut table =
                    self.missing(Code::TableMissing, &format!("{number:06}.{ending}"), "_paths=");
                if named.path > 0 {
                    table.what +=
                        &format!("; it is kept in directory {} of db_paths", named.path + 1);
                }
                let [first, last] = [&named.keys.0, &named.keys.1]
                    .map(|it| self.key_format(*id).keyspace.key(it).into_stored());
                found.push(table.in_level(Some(Level(*level))).of_keys(&first, &last));
            }
        }

        let blobs = state.live_blobs().filter(|number| !files.blobs.contains_key(number));
        found.extend(blobs.map(|number| self.missing_blobs(number)));
        found
    }

    /// Returns findings for missing and truncated WALs. A checkpoint may have no WAL at all, but a
    /// store that `was_opened` must have one.
    fn missing_wals(
        &self,
        state: &ForeignState,
        manifest: &Path,
        wals: &WalFiles,
        was_opened: bool,
    ) -> Result<Vec<Finding>> {
        let mut found = Vec::new();
        let mut missing = Vec::new();
        let newest = self.newest_recorded_wal();

        // While RocksDB opens a store, it records a WAL number that may be below that of the actual
        // WAL. It creates that WAL next to the manifest, and before the OPTIONS file.
        let after_manifest = options::number_in(&manifest.to_string_lossy()).saturating_add(1);
        let may_date_from_open = |number: u64| {
            self.dialect == Dialect::RocksDb && number <= after_manifest.max(self.options.number)
        };

        let is_missing = match wals.range((newest, 0)..).next() {
            Some(((number, _), _)) if *number == newest => false,
            None if self.dialect == Dialect::LevelDb => newest > 0,
            // An engine may replace an empty WAL without an edit, so the sequence numbers decide.
            Some(((number, _), file)) => {
                let first = first_seqno(RecordFile::wal(self.dialect, *number), &**file)?;
                // A RocksDB manifest that was cut before its first flush records no WAL at all.
                let has_rotated =
                    self.dialect == Dialect::RocksDb && was_opened && !may_date_from_open(*number);
                let skips_seqnos = first.map(|it| it.saturating_sub(1)) > state.last_seqno;
                let has_gap = (newest > 0 || has_rotated) && skips_seqnos;
                if has_gap && may_date_from_open(*number) {
                    let what = "either the application wrote with disableWAL, or an earlier WAL is missing";
                    found.push(finding(Code::SeqnosSkipped, file.path(), what));
                }
                has_gap && !may_date_from_open(*number)
            }
            None if self.options.marks_clean_close
                && wals.contains_key(&(newest.saturating_sub(1), 0)) =>
            {
                false
            }
            None => was_opened && (newest > 0 || self.options.dir("wal_dir").is_some()),
        };
        if is_missing {
            missing.push(newest);
        }

        for (number, synced) in state.tracked_wals.range(state.wal_to_keep.unwrap_or(0)..) {
            match (wals.get(&(*number, 0)), *synced) {
                (None, Some(_)) if !missing.contains(number) => missing.push(*number),
                (Some(file), Some(synced)) if file.size()? < synced => {
                    let size = file.size()?;
                    let what = format!("the manifest records that {synced} bytes were fsynced");
                    found.push(finding(Code::WalCut, file.path(), what).at(size, synced - size));
                }
                _ => {}
            }
        }

        for number in missing {
            let mut wal = self.missing(Code::WalMissing, &format!("{number:06}.log"), "wal_dir=");
            if number == 0
                || (may_date_from_open(number) && !state.tracked_wals.contains_key(&number))
            {
                wal.what += "; the WAL's actual number may be higher";
            }
            if wals.is_empty()
                && let Some(advice) = self.wal_dir_advice("wal_dir")
            {
                wal.what += &advice;
            }
            found.push(wal);
        }
        Ok(found)
    }

    /// Records the SSTables, WALs and blob files, and marks the live files. Even an unreliable
    /// `state` supplies the column families of the SSTables that it lists, and the sequence numbers
    /// of ingested SSTables.
    fn register_files(&mut self, state: &ForeignState, mut files: DataFiles) -> Result<()> {
        let has_manifest = self.has_manifest();
        let dialect = self.dialect;
        let place = |file: StoreTable, shape: KeyFormat| -> Result<PlacedTable> {
            let table = ForeignTable {
                dialect: Some(dialect),
                keyspace: shape.keyspace,
                family_has_timestamps: Some(shape.has_timestamps),
                ..ForeignTable::new(file)?
            };
            Ok(PlacedTable { table, shape, span: KeyInterval::default(), is_ordered: false })
        };

        // Place the SSTables that the manifest lists, by level and then newest first.
        let all = state
            .families
            .iter()
            .flat_map(|(id, it)| it.tables.iter().map(move |table| (*id, table)));
        let mut all: Vec<_> = all.collect();
        all.sort_by_key(|(_, ((level, number), named))| {
            (*level, Reverse((named.seqnos.map(|it| it.1), *number)))
        });
        let mut tables = Vec::new();
        for (position, (id, ((level, number), named))) in all.into_iter().enumerate() {
            let Some(file) = files.tables.remove(number) else { continue };
            // Only in LevelDB does the manifest give the order in which a read goes through L0.
            let position = if dialect == Dialect::LevelDb { position } else { 0 };
            let file = StoreTable::new(FileNumber(*number), file);
            let level = has_manifest.then_some(Level(*level));
            let mut placed = place(StoreTable { level, position, ..file }, self.key_format(id))?;

            if has_manifest {
                if let Some(mismatch) = placed.table.describe(named, placed.shape.is_plain())? {
                    self.findings.push(mismatch);
                } else {
                    let has_timestamps = placed.shape.has_timestamps && !named.lacks_times;
                    let shape = KeyFormat { has_timestamps, ..placed.shape };
                    let (first, last) = &named.keys;
                    placed.span = shape.range(first, last, !named.is_end_excluded);
                    placed.is_ordered = shape.order == KeyOrder::Bytes;
                }
            }
            if placed.table.size == named.size {
                placed.table.seqnos = named.seqnos;
            }
            placed.table.omits_timestamps = named.lacks_times;
            tables.push(placed);
        }

        // The remaining SSTables are live only if there is no reliable manifest.
        let nameless = files.nameless.into_iter().map(|file| (0, file));
        for (number, file) in files.tables.into_iter().rev().chain(nameless) {
            let file =
                StoreTable { is_live: !has_manifest, ..StoreTable::new(FileNumber(number), file) };
            tables.push(place(file, self.key_format(0))?);
        }
        tables.reverse();
        self.tables = Arc::new(tables);

        // RocksDB may still need a WAL that all column families have flushed, for a prepared
        // transaction.
        let first =
            if dialect == Dialect::RocksDb { state.wal_to_keep } else { state.families[&0].wal };
        for ((number, _), file) in files.wals {
            let is_live = !has_manifest || Some(number) >= first || number == state.previous_wal;
            self.wals.push(StoreWal {
                number: FileNumber(number),
                file,
                expect: FileExpectation::default(),
                is_live,
            });
        }

        let mut blobs = BTreeMap::new();
        for (number, file) in files.blobs {
            blobs.insert(number, StoreBlobFile { file, is_live: !has_manifest });
        }
        for number in state.live_blobs() {
            if let Some(blob) = blobs.get_mut(&number) {
                blob.is_live = true;
            }
        }
        self.blobs = Arc::new(blobs);
        Ok(())
    }
}

/// Returns the first sequence number of a WAL, unless its first batch is corrupt or very large.
fn first_seqno(source: RecordFile, file: &dyn File) -> Result<Option<u64>> {
    // The outer option is set by the first record, even if that record is not usable.
    let mut first = None;
    source.walk::<Error>(file, file.size()?.min(HEAD_MAX), &mut |part| {
        if first.is_none()
            && let ForeignPart::Record(record) = part
        {
            first = match ForeignBatch::decode(source.dialect, record.bytes) {
                Ok(batch) if !record.is_skipped => Some(Some(batch.first)),
                _ => Some(None),
            };
        }
        Ok(())
    })?;
    Ok(first.flatten())
}
