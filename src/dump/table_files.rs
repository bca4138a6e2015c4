//! Opens the SSTables that a path stands for, and decides which engine wrote each of them.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::OpenedFile;
use super::recorded::TableRecord;
use crate::cli::{CliResult, Status, waiting};
use crate::dump::Dump;
use crate::foreign::store::ForeignStore;
use crate::foreign::store::parts::is_foreign_table;
use crate::inspect::inventory::StoreTable;
use crate::inspect::{Code, TableMeta};
use crate::shell_command::ShellCommand;
use crate::vfs::os::OsVfs;
use crate::vfs::{Access, File, Vfs};
use crate::{Error, Level, Result};

/// An opened SSTable of any engine.
pub(super) struct TableFile {
    pub(super) file: Arc<dyn File>,
    /// The level, if a manifest records it.
    pub(super) level: Option<Level>,
    /// Whether LevelDB, RocksDB or Pebble wrote the file.
    pub(super) is_foreign: bool,
}

impl TableFile {
    fn new(file: Arc<dyn File>, level: Option<Level>) -> TableFile {
        TableFile { is_foreign: is_foreign_table(&file), file, level }
    }

    /// Opens a single file, without regard to its store.
    pub(super) fn open(path: &Path) -> Result<TableFile> {
        Ok(TableFile::new(OsVfs.open(path, Access::Read)?, None))
    }

    /// Returns the file if it is BeachDB's. `what` names the option or command that needs such a file.
    pub(super) fn native(&self, what: &str) -> Result<&dyn File> {
        if !self.is_foreign {
            return Ok(&*self.file);
        }
        let path = self.file.path();
        let detail = format!(
            "LevelDB, RocksDB or Pebble wrote it, and {what} supports only BeachDB's SSTables; run: {}",
            ShellCommand::new("beach-sstDump --entries").path(path)
        );
        Err(Error::NotOurs { path: path.to_owned(), expected: "table", detail })
    }
}

impl Dump<'_> {
    /// Dumps each SSTable at the paths.
    pub(super) fn tables(
        &mut self,
        paths: &[PathBuf],
        mut dump_file: impl FnMut(&mut Dump<'_>, &TableFile) -> CliResult<bool>,
    ) -> CliResult<()> {
        for path in paths {
            self.tables_if(path, |_| true, &mut dump_file)?;
        }
        Ok(())
    }

    /// Like [`Dump::tables`], but leaves out the SSTables of a BeachDB store whose records are not wanted.
    pub(super) fn tables_if(
        &mut self,
        path: &Path,
        is_wanted: impl Fn(&TableMeta) -> bool,
        mut dump_file: impl FnMut(&mut Dump<'_>, &TableFile) -> CliResult<bool>,
    ) -> CliResult<()> {
        let pick = |live| {
            let mut tables = TableRecord::all(live);
            tables.retain(|(_, record)| record.meta.as_ref().is_none_or(&is_wanted));
            Ok(tables)
        };
        let targets = if self.is_foreign_store(path) {
            self.foreign_tables(path)
        } else {
            self.open_targets(path, &pick)
        };
        let targets = targets.map(|targets| self.compare_with_manifest(path, targets));
        self.dump_files(path, targets, |dump, file, level| {
            dump_file(dump, &TableFile::new(Arc::clone(file), level))
        })
    }

    /// Reports the SSTables that differ from their records. The dump of a store leaves out a file that has
    /// taken the place of one of its SSTables, because the keys in it are not the store's.
    fn compare_with_manifest(
        &mut self,
        path: &Path,
        targets: Vec<OpenedFile<TableRecord>>,
    ) -> Vec<OpenedFile<Option<Level>>> {
        let mut compare = |file: Arc<dyn File>, meta: Option<TableMeta>| {
            let Some(meta) = meta else { return Ok(file) };
            match StoreTable::mismatch(&file, &meta)? {
                Some(found) if found.code == Code::TableForeign && file.path() != path => {
                    return Err(Error::corruption(file.path(), None, found.detail()));
                }
                Some(found) => {
                    self.mismatched = Some(found.path.clone());
                    self.report_elsewhere(found, None);
                }
                None => {}
            }
            Ok(file)
        };
        let compared = targets.into_iter().map(|(file, TableRecord { level, meta })| {
            (file.and_then(|file| compare(file, meta)), level)
        });
        compared.collect()
    }

    /// Opens the live SSTables of a LevelDB, RocksDB or Pebble store, and reports corruption in the
    /// store's other files.
    fn foreign_tables(&mut self, dir: &Path) -> Result<Vec<OpenedFile<TableRecord>>> {
        let store = waiting::retry_while_moved(|| ForeignStore::open_without_scan(&self.vfs, dir))?;
        for found in store.findings().iter().filter(|it| it.is_corruption()) {
            self.add_status(Status::Corruption);
            self.out.error(found);
            self.elsewhere.push(found.clone());
        }
        Ok(store
            .live_tables()
            .map(|(file, level)| (Ok(Arc::clone(file)), TableRecord { level, meta: None }))
            .collect())
    }
}
