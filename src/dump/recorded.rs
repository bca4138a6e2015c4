//! Looks up what a store records about one of its files, so that the file gets the same verdict whether
//! the user names it or its directory.

use std::cell::OnceCell;
use std::collections::{BTreeMap, HashSet};
use std::path::{Path, PathBuf};
use std::rc::Rc;

use super::Dump;
use crate::cli::{terminal_table, waiting};
use crate::dump::keyspace_legend::keyspace_names;
use crate::inspect::frames::FileExpectation;
use crate::inspect::inventory::StoreView;
use crate::inspect::live_files::{self, LiveFiles, number_of, table_identity};
use crate::inspect::wal_history::old_logs;
use crate::inspect::{Finding, Header, TableMeta, unfinished};
use crate::types::{FileId, StoreId};
use crate::vfs::File;
use crate::vfs::os::OsVfs;
use crate::{FileNumber, Keyspace, Level};

/// The facts that a store records about a file of one kind. The default is that it records nothing.
pub(super) trait Recorded: Default {
    fn of(path: &Path, store: &StoreRecords) -> Self;
}

/// The place of an SSTable in its store.
#[derive(Clone, Debug, Default)]
pub(super) struct TableRecord {
    pub(super) level: Option<Level>,
    pub(super) meta: Option<TableMeta>,
}

impl TableRecord {
    /// Returns the live SSTables of a store.
    pub(super) fn all(live: LiveFiles) -> Vec<(PathBuf, TableRecord)> {
        // Both lists are in the order of the tree.
        let mut metas = live.state.iter().flat_map(|state| state.tables());
        let record = |(path, level)| {
            (path, TableRecord { level, meta: metas.next().map(|(_, meta)| meta.clone()) })
        };
        live.tables.into_iter().map(record).collect()
    }
}

impl Recorded for TableRecord {
    fn of(path: &Path, store: &StoreRecords) -> TableRecord {
        let is_table = path.extension().is_some_and(|it| it == "sst");
        let meta = store.tables.get(&number_of(path)).filter(|_| is_table);
        TableRecord { level: None, meta: meta.cloned() }
    }
}

/// This is the record of a WAL or of the current manifest.
impl Recorded for FileExpectation {
    fn of(path: &Path, store: &StoreRecords) -> FileExpectation {
        let is_named = |other: &Path| other.file_name() == path.file_name();
        if store.live.manifest.as_deref().is_some_and(is_named) {
            return store.live.manifest_expect;
        }
        let is_retained = path.extension().is_some_and(|it| it == "old");
        let wals = if is_retained { store.retained_wals() } else { &store.live.wals };
        wals.iter().find(|(wal, _)| is_named(wal)).map(|(_, it)| *it).unwrap_or_default()
    }
}

/// The state of a directory, which is read once for all its files. It is empty without a store.
#[derive(Default)]
pub(super) struct StoreRecords {
    dir: PathBuf,
    live: LiveFiles,
    id: Option<StoreId>,
    tables: BTreeMap<FileNumber, TableMeta>,
    table_ids: HashSet<FileId>,
    retained_wals: OnceCell<Vec<(PathBuf, FileExpectation)>>,
    names: OnceCell<BTreeMap<Keyspace, String>>,
}

impl StoreRecords {
    fn read(dir: &Path) -> StoreRecords {
        let live = waiting::retry_while_moved(|| live_files::live(&OsVfs, dir)).unwrap_or_default();
        let metas = || live.state.iter().flat_map(|state| state.tables()).map(|(_, meta)| meta);
        StoreRecords {
            dir: dir.to_owned(),
            id: live.state.as_ref().and_then(|state| Some(state.store.as_ref()?.id)),
            tables: metas().map(|meta| (meta.number, meta.clone())).collect(),
            table_ids: metas().map(|meta| meta.id).collect(),
            live,
            ..StoreRecords::default()
        }
    }

    fn retained_wals(&self) -> &[(PathBuf, FileExpectation)] {
        self.retained_wals.get_or_init(|| {
            let read = || old_logs(&OsVfs, &StoreView::take(&OsVfs, &self.dir)?);
            let wals = waiting::retry_while_moved(read).unwrap_or_default();
            wals.into_iter().map(|wal| (wal.file.path().to_owned(), wal.expect)).collect()
        })
    }

    /// Returns the store's findings about one of its files.
    pub(super) fn findings_about(&self, path: &Path) -> impl Iterator<Item = &Finding> {
        self.live.findings.iter().filter(move |found| found.path.file_name() == path.file_name())
    }

    /// Whether a writer never finished creating a WAL or manifest. The dump reports a file that cannot be
    /// read, so an error is ignored here.
    pub(super) fn is_unfinished(&self, file: &dyn File) -> bool {
        unfinished::is_unfinished(&OsVfs, &self.dir, &self.live, file).unwrap_or(false)
    }

    /// Whether a path is an SSTable that does not come from this store.
    pub(super) fn is_of_another_store(&self, path: &Path) -> bool {
        table_identity(&OsVfs, path).is_some_and(|(id, store)| {
            !self.table_ids.contains(&id) && self.id.is_some_and(|own| own != store)
        })
    }

    /// Whether the directory holds a readable store, from which a WAL with this header may come.
    pub(super) fn may_own(&self, header: Option<&Header>) -> bool {
        self.id.is_some_and(|id| header.is_none_or(|header| header.store == id))
    }

    pub(super) fn keyspace_names(&self) -> &BTreeMap<Keyspace, String> {
        self.names.get_or_init(|| keyspace_names(&self.dir))
    }
}

impl Dump<'_> {
    /// Returns the records of the store that is, or contains, the path.
    pub(super) fn store_at(&mut self, path: &Path) -> Rc<StoreRecords> {
        let dir = terminal_table::store_of(path);
        let known = self.store.take().filter(|store| store.dir == dir);
        Rc::clone(self.store.insert(known.unwrap_or_else(|| Rc::new(StoreRecords::read(dir)))))
    }

    /// Returns what the store in its directory records about a WAL.
    pub(super) fn recorded_wal(&mut self, path: &Path) -> FileExpectation {
        FileExpectation::of(path, &self.store_at(path))
    }
}
