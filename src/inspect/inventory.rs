//! The inventory of a store, from which every tool works: the manifest's state, and the live files.
//!
//! Open files stay readable after a writer removes them, so the data read through a view cannot
//! change. The exception is an SSTable beyond the process's budget of open files, which is reopened
//! for each read. [`wal_history`](super::wal_history) adds the retained files.
//!
//! A file that is gone is reported as missing only if a fresh read of the manifest still references
//! it. Otherwise the view is outdated and is taken again.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::finding::{Code, Finding};
use super::follow::has_frame;
use super::frames::{self, FileExpectation};
use super::live_files::{self, LiveFiles, OpenedManifest, number_of};
use super::open_files::FileOpener;
use crate::error::Result;
use crate::format::filename::{self, FileName};
use crate::format::header::FileKind;
use crate::format::identity;
use crate::format::state::State;
use crate::format::table::{Footer, TableMeta};
use crate::types::{FileNumber, Level};
use crate::vfs::{File, Vfs, open_if_exists};

/// The open live files of a store, and the manifest's state.
#[derive(Clone, Debug)]
pub struct StoreView {
    /// The store's directory.
    pub dir: PathBuf,
    /// All names in the directory, sorted, listed before any file was opened.
    pub names: Vec<String>,
    /// The manifest's state; `None` if the manifest is unreliable, in which case files are selected
    /// by name.
    pub state: Option<State>,
    /// The current manifest, if there is one.
    pub manifest: Option<Arc<dyn File>>,
    /// How much of the manifest was synced, according to the WALs.
    pub manifest_expect: FileExpectation,
    /// The WALs, oldest first.
    pub wals: Vec<StoreWal>,
    /// The SSTables in tree order, which is the order in which a read searches them.
    pub tables: Vec<StoreTable>,
    /// Problems in CURRENT and the manifest, and missing files.
    pub findings: Vec<Finding>,
}

/// A WAL of a store.
#[derive(Clone, Debug)]
pub struct StoreWal {
    /// The number in its name.
    pub number: FileNumber,
    /// The file.
    pub file: Arc<dyn File>,
    /// The manifest's record of this WAL, against which the file is checked.
    pub expect: FileExpectation,
    /// Whether recovery reads the WAL.
    pub is_live: bool,
}

/// An SSTable of a store.
#[derive(Clone, Debug)]
pub struct StoreTable {
    /// The number in its name; 0 for a table opened on its own.
    pub number: FileNumber,
    /// The file.
    pub file: Arc<dyn File>,
    /// Its level, if the manifest is reliable.
    pub level: Option<Level>,
    /// The manifest's metadata for the SSTable.
    pub meta: Option<TableMeta>,
    /// Whether reads search the SSTable.
    pub is_live: bool,
    /// The SSTable's index in [`StoreView::tables`].
    pub position: usize,
    /// The SSTable's footer. Set only after the whole SSTable has been read and all its problems
    /// have been reported.
    pub surveyed: Option<Footer>,
}

impl StoreTable {
    pub(crate) fn new(number: FileNumber, file: Arc<dyn File>) -> StoreTable {
        StoreTable {
            number,
            file,
            level: None,
            meta: None,
            is_live: true,
            position: 0,
            surveyed: None,
        }
    }

    /// Returns the path that the SSTable was opened with.
    #[must_use]
    pub fn path(&self) -> &Path {
        self.file.path()
    }

    /// Returns the SSTable's rank in the search order of a read: the L0 SSTables in order, then
    /// level by level.
    #[must_use]
    pub fn rank(&self) -> (u8, usize) {
        match self.level {
            Some(Level(0)) => (1, self.position),
            Some(Level(level)) => (1 + level, 0),
            None => (u8::MAX, 0),
        }
    }

    /// A finding about this table, with its level and keys from the manifest.
    pub(super) fn finding(&self, code: Code, what: impl Into<String>) -> Finding {
        self.with_level_and_keys(Finding::new(code, self.path(), what))
    }

    pub(super) fn with_level_and_keys(&self, found: Finding) -> Finding {
        let found = found.in_level(self.level);
        match &self.meta {
            Some(meta) => found.of_keys(&meta.smallest.user, &meta.largest.user),
            None => found,
        }
    }

    /// Compares an SSTable's size and id with the manifest's record of it.
    #[cfg(feature = "cli")]
    pub(crate) fn mismatch(file: &Arc<dyn File>, meta: &TableMeta) -> Result<Option<Finding>> {
        let table = StoreTable::new(meta.number, Arc::clone(file));
        let table = StoreTable { meta: Some(meta.clone()), ..table };
        let footer = crate::table::read_footer(&**file).ok();
        let stranger = footer.and_then(|(footer, _)| table.check_id(&footer));
        Ok(stranger.or(table.check_size()?))
    }

    /// Checks the file size against the manifest.
    pub(super) fn check_size(&self) -> Result<Option<Finding>> {
        let size = self.file.size()?;
        let what = self.meta.as_ref().and_then(|meta| identity::size_mismatch(size, meta));
        Ok(what.map(|what| self.finding(Code::TableCut, what)))
    }

    /// Checks the footer's file id against the manifest.
    pub(super) fn check_id(&self, footer: &Footer) -> Option<Finding> {
        let what = identity::table_id_mismatch(footer, self.meta.as_ref()?)?;
        Some(self.finding(Code::TableForeign, what))
    }
}

impl StoreView {
    /// Takes a view of the store in `dir`.
    ///
    /// # Errors
    /// [`crate::Error::NoStore`] when the directory has no store files, or the store's creation was
    /// interrupted; [`crate::Error::Moved`] when a writer kept changing files during many attempts;
    /// [`crate::Error::Unsupported`] for a later format version; [`crate::Error::Io`].
    pub fn take(vfs: &dyn Vfs, dir: &Path) -> Result<StoreView> {
        let attempt = || {
            let names = live_files::list(vfs, dir)?;
            let live = live_files::live(vfs, dir)?;
            if live.findings.iter().any(Finding::is_corruption) {
                live_files::expect_created(vfs, dir)?;
            }
            StoreView::open(vfs, dir, names, live)
        };
        let (mut view, missing) =
            live_files::retry_until_stable(dir, attempt, |(_, missing)| missing)?;
        view.findings.extend(missing);
        Ok(view)
    }

    /// Opens the live files. Returns the view, and a finding for each missing file.
    pub(super) fn open(
        vfs: &dyn Vfs,
        dir: &Path,
        names: Vec<String>,
        live: LiveFiles,
    ) -> Result<(StoreView, Vec<Finding>)> {
        let OpenedManifest { file: manifest, mut missing } = live.open_manifest(vfs)?;
        let LiveFiles { manifest_expect, wals, tables, state, findings, .. } = live;
        let mut view = StoreView {
            dir: dir.to_owned(),
            names,
            state: None,
            manifest,
            manifest_expect,
            wals: Vec::new(),
            tables: Vec::new(),
            findings,
        };

        let what = "the file is missing, but the manifest references it";
        for (path, expect) in wals {
            match open_if_exists(vfs, &path)? {
                Some(file) => {
                    let number = number_of(&path);
                    view.wals.push(StoreWal { number, file, expect, is_live: true });
                }
                None => missing.push(Finding::new(Code::WalMissing, path, what)),
            }
        }

        let mut opener = FileOpener::new(vfs, dir);
        for (path, level) in tables {
            let number = number_of(&path);
            let meta = state.as_ref().and_then(|state| state.tree.table(number));
            let meta = meta.map(|(_, meta)| meta.clone());
            match opener.open(&path)? {
                Some(file) => {
                    let table = StoreTable::new(number, file);
                    let position = view.tables.len();
                    view.tables.push(StoreTable { level, meta, position, ..table });
                }
                None => {
                    let found = Finding::new(Code::TableMissing, path, what).in_level(level);
                    missing.push(match meta {
                        // Report the SSTable's key range as affected, unless the SSTable has range
                        // tombstones. Those may affect keys outside that range.
                        Some(meta) if meta.ranges.tombstones.is_empty() => {
                            found.of_keys(&meta.smallest.user, &meta.largest.user)
                        }
                        _ => found,
                    });
                }
            }
        }

        view.state = state;
        Ok((view, missing))
    }

    /// Returns the keyspace names in the readable parts of the live files.
    #[cfg(feature = "cli")]
    pub(crate) fn keyspace_names(
        &self,
        vfs: &dyn Vfs,
    ) -> Result<BTreeMap<crate::Keyspace, String>> {
        use super::versions::{VersionQuery, Versions};
        use crate::KeyInterval;
        use crate::{Db, Keyspace, Op};

        let range = KeyInterval::prefix(&Keyspace::SYSTEM.key("").into_stored());
        let query = VersionQuery { range, values: true, ..VersionQuery::default() };
        let mut versions = Versions::of_store(vfs, self, query)?;
        let mut last_key = super::versions::LastKey::default();
        let mut names = BTreeMap::new();
        while let Some(version) = versions.next()? {
            if last_key.move_to(version.key) && version.is_value() {
                names
                    .extend(Db::keyspace_named(Op::Put { key: version.key, value: version.value }));
            }
        }
        Ok(names)
    }

    /// Returns a store file to copy permissions from: `CURRENT`, or another file if that is lost.
    pub(super) fn any_file(&self) -> PathBuf {
        let is_ours =
            |name: &&String| !matches!(filename::parse(name), FileName::Other | FileName::Lock);
        let name = self.names.iter().filter(is_ours).min_by_key(|name| *name != filename::CURRENT);
        self.dir.join(name.map_or(filename::CURRENT, String::as_str))
    }

    pub(super) fn has_settings(&self) -> bool {
        self.names.iter().any(|name| name == filename::SETTINGS)
    }

    pub(super) fn manifest_number(&self) -> Option<FileNumber> {
        self.manifest.as_ref().map(|file| number_of(file.path()))
    }

    /// Returns the view's files by path. Each comes with the facts that other files record about
    /// it, such as how much of it was synced.
    pub(super) fn files(&self) -> BTreeMap<&Path, (&Arc<dyn File>, FileExpectation)> {
        let tables = self.tables.iter().map(|table| (&table.file, FileExpectation::default()));
        let wals = self.wals.iter().map(|wal| (&wal.file, wal.expect));
        let manifest = self.manifest.iter().map(|file| (file, self.manifest_expect));
        let files = tables.chain(wals).chain(manifest);
        files.map(|(file, expect)| (file.path(), (file, expect))).collect()
    }

    /// Returns the files in the directory that are not part of the view, with their parsed names.
    pub(super) fn others(&self) -> Vec<(FileName, PathBuf)> {
        let files = self.files();
        let named = self.names.iter().map(|name| (filename::parse(name), self.dir.join(name)));
        named.filter(|(_, path)| !files.contains_key(&**path)).collect()
    }

    /// Returns this store's WALs that have records but that the manifest never referenced. Such a
    /// WAL shows that the manifest is out of date. A WAL with a corrupt header is assumed to belong
    /// to this store.
    pub(super) fn unnamed_wals(&self, vfs: &dyn Vfs) -> Result<Vec<Arc<dyn File>>> {
        let Some(state) = &self.state else { return Ok(Vec::new()) };
        let mut found = Vec::new();
        let mut others = self.others();
        others.retain(|(it, _)| matches!(it, FileName::Log(it) if *it > state.wals_dropped_upto));
        for (_, path) in others {
            let Some(file) = open_if_exists(vfs, &path)? else { continue };
            let header = frames::read_header(&*file, FileKind::Wal, &FileExpectation::default());
            let owner = header.ok().and_then(|header| header.header).map(|header| header.store);
            let is_ours = owner.is_none() || owner == state.store.as_ref().map(|store| store.id);
            if is_ours && has_frame(&*file)? {
                found.push(file);
            }
        }
        Ok(found)
    }
}
