//! The store's directory: file names and numbers, and what is known to be on stable storage.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;

use crate::engine::options::Options;
use crate::error::{Error, Result};
use crate::format::edit::LogMeta;
use crate::format::header::{FileKind, HEADER_SIZE, Header};
use crate::format::table::Origin;
use crate::format::{FORMAT_VERSION, names};
use crate::record::WrittenFrame;
use crate::runtime::Runtime;
use crate::table::{TableOrigin, TableWriter, WriterOptions};
use crate::types::{FileId, FileNumber, Level, StoreId};
use crate::vfs::{self, File, Fill, Vfs};

/// A failed write step, classified by its consequence.
#[derive(Debug)]
pub(crate) enum Failure {
    /// Nothing that matters was written: this call fails, but later ones may succeed.
    Refused(Error),
    /// The outcome on disk is unknown and stays so: the store is poisoned.
    Poison(Error),
}

impl Failure {
    /// The consequence of a failed append to a log: if there was no space for it, nothing has changed.
    pub(crate) fn of_append(error: Error) -> Failure {
        if vfs::is_refusal(&error) { Failure::Refused(error) } else { Failure::Poison(error) }
    }

    /// The error alone, for use where there is no handle yet to poison.
    pub(crate) fn into_error(self) -> Error {
        match self {
            Failure::Refused(error) | Failure::Poison(error) => error,
        }
    }
}

/// The directory of an open store.
#[derive(Debug)]
pub(crate) struct Files {
    /// Holds the directory open, so that renames do not affect the open store.
    pub(crate) vfs: Arc<dyn Vfs>,
    pub(crate) runtime: Arc<dyn Runtime>,
    pub(crate) dir: PathBuf,
    pub(crate) store: StoreId,
    /// Initial size of a new log: small, so that small stores stay small; it grows as it fills.
    log_size: u64,
    next: AtomicU64,
    pub(crate) promises: Promises,
}

/// What is known to be on stable storage, as (file, bytes). A promise here never becomes false.
#[derive(Debug, Default)]
pub(crate) struct Promises {
    /// The live log, once it has been synced together with everything before it.
    pub(crate) log: Mutex<Option<(FileNumber, u64)>>,
    /// The manifest that CURRENT names.
    pub(crate) manifest: Mutex<(FileNumber, u64)>,
    /// The manifest was synced, but the live log has no mark for that yet.
    pub(crate) mark_due: AtomicBool,
}

impl Files {
    /// `held` is the file system that holds `dir`.
    pub(crate) fn new(
        options: &Options,
        (held, dir): (&Arc<dyn Vfs>, &Path),
        store: StoreId,
        next: FileNumber,
    ) -> Files {
        Files {
            vfs: Arc::clone(held),
            runtime: Arc::clone(&options.runtime),
            dir: dir.to_owned(),
            store,
            log_size: options.log_size,
            next: AtomicU64::new(next.0),
            promises: Promises::default(),
        }
    }

    /// A file number that was never used.
    pub(super) fn new_number(&self) -> FileNumber {
        FileNumber(self.next.fetch_add(1, Ordering::Relaxed))
    }

    /// Makes sure that new numbers are at least `next`, for a reader that has seen more files.
    pub(crate) fn raise_next(&self, next: FileNumber) {
        self.next.fetch_max(next.0, Ordering::Relaxed);
    }

    /// The number of the next new file.
    pub(crate) fn next_number(&self) -> FileNumber {
        FileNumber(self.next.load(Ordering::Relaxed))
    }

    pub(super) fn new_id(&self) -> FileId {
        FileId(self.runtime.random_u64())
    }

    pub(crate) fn path(&self, name: impl AsRef<str>) -> PathBuf {
        self.dir.join(name.as_ref())
    }

    pub(crate) fn log_path(&self, number: FileNumber) -> PathBuf {
        self.path(names::log(number))
    }

    pub(crate) fn table_path(&self, number: FileNumber) -> PathBuf {
        self.path(names::table(number))
    }

    /// Starts a table and returns its number. The file does not count before [`Files::name_table`].
    pub(crate) fn create_table(
        &self,
        (origin, job): (Origin, u64),
        level: Level,
        inputs: &[FileNumber],
        options: WriterOptions,
    ) -> Result<(FileNumber, TableWriter)> {
        let number = self.new_number();
        let origin = TableOrigin::new(self.store, number, level, origin, &*self.runtime);
        let origin = TableOrigin { job, inputs: inputs.to_vec(), ..origin };
        let file = self.vfs.create(&self.path(names::table_temp(number)))?;
        Ok((number, TableWriter::new(file, options, origin)))
    }

    /// Gives a finished table its final name. An edit may add it once the directory is synced.
    pub(crate) fn name_table(&self, number: FileNumber) -> Result<()> {
        self.vfs.rename(&self.path(names::table_temp(number)), &self.table_path(number))
    }

    /// Removes a table that no edit names, finished or not. If that fails, the next open removes
    /// it.
    pub(crate) fn remove_table(&self, number: FileNumber) {
        for path in [self.path(names::table_temp(number)), self.table_path(number)] {
            let _ = self.vfs.remove(&path);
        }
    }

    pub(crate) fn sync_dir(&self) -> Result<()> {
        self.vfs.sync_dir(&self.dir)
    }

    fn header(&self, kind: FileKind, number: FileNumber, id: FileId) -> Header {
        let created_ms = self.runtime.now_ms();
        Header { kind, version: FORMAT_VERSION, id, store: self.store, number, created_ms }
    }

    /// Creates an empty log, durable with its name, with room for `needed` bytes of records, or for `expected` bytes
    /// if the disk has space. The manifest does not name it yet.
    pub(crate) fn create_log(
        &self,
        fill: Fill,
        needed: u64,
        expected: u64,
    ) -> Result<(LogMeta, Arc<dyn File>)> {
        let [needed, expected] =
            [needed, expected].map(|room| (FIRST_FRAME + room + TAIL_ROOM).next_multiple_of(4096));
        let size = self.log_size.max(needed);
        let mut meta = LogMeta { number: self.new_number(), id: self.new_id(), size };
        let path = self.log_path(meta.number);
        let file = self.vfs.create(&path)?;
        let made = (|| {
            file.allocate(meta.size, fill)?;
            if expected > meta.size && file.allocate(expected, fill).is_ok() {
                meta.size = expected;
            }
            file.write_at(&self.header(FileKind::Wal, meta.number, meta.id).encode(), 0)?;
            file.sync()?;
            self.sync_dir()
        })();
        // Nothing names it. If removing it fails too, the next open does that.
        made.inspect_err(|_| drop(self.vfs.remove(&path)))?;
        Ok((meta, file))
    }

    /// Creates a manifest with only its header, not yet synced.
    pub(crate) fn create_manifest(&self) -> Result<(FileNumber, FileId, Arc<dyn File>)> {
        let (number, id) = (self.new_number(), self.new_id());
        let path = self.path(names::manifest(number));
        let file = self.vfs.create(&path)?;
        let header = self.header(FileKind::Manifest, number, id).encode();
        // As for a log.
        file.write_at(&header, 0).inspect_err(|_| drop(self.vfs.remove(&path)))?;
        Ok((number, id, file))
    }

    /// Durably points CURRENT to a manifest that is already durable.
    ///
    /// # Errors
    /// [`Failure::Refused`] as long as CURRENT is unchanged; [`Failure::Poison`] from the rename
    /// on, since the outcome is unknown until the directory is synced.
    pub(crate) fn set_current(&self, number: FileNumber) -> Result<(), Failure> {
        let temp = self.path(names::CURRENT_TEMP);
        self.write_current_temp(number).map_err(Failure::Refused)?;
        let renamed = self.vfs.rename(&temp, &self.path(names::CURRENT));
        // Rule 8: the rename is durable before anything relies on it.
        renamed.and_then(|()| self.sync_dir()).map_err(Failure::Poison)
    }

    fn write_current_temp(&self, number: FileNumber) -> Result<()> {
        let temp = self.path(names::CURRENT_TEMP);
        if self.vfs.exists(&temp)? {
            self.vfs.remove(&temp)?;
        }
        let file = self.vfs.create(&temp)?;
        file.write_at(names::encode_current(number).as_bytes(), 0)?;
        // Rule 8: CURRENT's content is durable before it gets its name.
        file.sync()
    }
}

/// Checks that an open log or manifest is still the file in the store's directory, and that it still
/// holds the frame that was written `before`.
///
/// # Errors
/// If the file was removed, moved, replaced or overwritten while the store was open.
pub(crate) fn check_in_place(file: &dyn File, before: Option<WrittenFrame>) -> Result<()> {
    if file.is_in_place()? && before.map_or(Ok(true), |trace| trace.is_there(file))? {
        return Ok(());
    }
    let gone = "it was removed or replaced while the store was open";
    Err(Error::io("write", file.path(), io::Error::other(gone)))
}

/// The offset of the first frame in a log or manifest.
pub(crate) const FIRST_FRAME: u64 = HEADER_SIZE as u64;

/// Space reserved for the frames after the last record: marks, the end, the pair of closes.
pub(crate) const TAIL_ROOM: u64 = 512;

/// Replaces an empty path, the parent of a bare file name, by the current directory.
pub(crate) fn or_here(dir: &Path) -> &Path {
    if dir.as_os_str().is_empty() { Path::new(".") } else { dir }
}
