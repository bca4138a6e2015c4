//! The store's directory: file names, file numbers, and how far each file is known to be durable.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;

use crate::engine::options::Options;
use crate::error::{Error, Result};
use crate::format::edit::{Counters, LogMeta};
use crate::format::header::{FileKind, HEADER_SIZE, Header};
use crate::format::table::{BlockSettings, Origin};
use crate::format::{BASE_VERSION, filename};
use crate::record::WrittenFrame;
use crate::runtime::Runtime;
use crate::table::{TableOrigin, TableWriter, WriterOptions};
use crate::types::{FileId, FileNumber, Level, StoreId};
use crate::vfs::{self, File, Fill, Vfs};

/// A failed write step, classified by its consequence.
#[derive(Debug)]
pub(crate) enum WriteFailure {
    /// The stored state is unchanged. This call fails, but later calls may succeed.
    Refused(Error),
    /// The outcome on disk cannot be determined, so the store is poisoned.
    Poison(Error),
}

impl WriteFailure {
    /// Classifies a failed append to a WAL or manifest. If the disk was full, nothing has changed.
    pub(crate) fn of_append(error: Error) -> WriteFailure {
        if vfs::is_refusal(&error) {
            WriteFailure::Refused(error)
        } else {
            WriteFailure::Poison(error)
        }
    }

    /// Returns the underlying error, for callers that have no handle to poison yet.
    pub(crate) fn into_error(self) -> Error {
        match self {
            WriteFailure::Refused(error) | WriteFailure::Poison(error) => error,
        }
    }
}

/// Names, numbers and creates the files of an open store.
#[derive(Debug)]
pub(crate) struct FileManager {
    /// A file system that holds the store's directory open, so that renaming the directory does not
    /// affect the open store.
    pub(crate) vfs: Arc<dyn Vfs>,
    pub(crate) runtime: Arc<dyn Runtime>,
    pub(crate) dir: PathBuf,
    pub(crate) store: StoreId,
    /// Initial size of a new WAL. It is small so that small stores stay small, and the WAL grows as
    /// it fills.
    log_size: u64,
    /// The size that the WAL of a full memtable usually has, in bytes.
    full_wal_size: u64,
    /// The bits for each key in the Bloom filters of new SSTables.
    bloom_bits: u32,
    block_settings: BlockSettings,
    next: AtomicU64,
    pub(crate) promises: SyncedOffsets,
    pub(crate) manifest_totals: Mutex<ManifestTotals>,
}

/// A copy of the manifest's figures for the statistics. The manifest itself is locked during its fsyncs.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ManifestTotals {
    pub(crate) wal_count: u64,
    pub(crate) wal_size: u64,
    pub(crate) lifetime: Counters,
}

/// The offsets up to which the WAL and the manifest are known to be durable, as (file, offset).
/// Each pair is called a promise, and never becomes false once it is recorded here.
#[derive(Debug, Default)]
pub(crate) struct SyncedOffsets {
    /// The live WAL and its synced offset. `None` until this WAL and all older WALs have been
    /// synced.
    pub(crate) wal: Mutex<Option<(FileNumber, u64)>>,
    /// The manifest that CURRENT points to, and its synced offset.
    pub(crate) manifest: Mutex<(FileNumber, u64)>,
    /// Whether the live WAL needs a new sync mark (a frame that records the synced offsets),
    /// because the manifest has been synced since the last one.
    pub(crate) mark_due: AtomicBool,
}

impl FileManager {
    /// Creates the manager for `dir`. `held` is a file system that holds that directory open.
    pub(crate) fn new(
        options: &Options,
        held: &Arc<dyn Vfs>,
        dir: &Path,
        store: StoreId,
        next: FileNumber,
    ) -> FileManager {
        FileManager {
            vfs: Arc::clone(held),
            runtime: Arc::clone(&options.runtime),
            dir: dir.to_owned(),
            store,
            log_size: options.log_size,
            full_wal_size: (options.memtable_size_max() / 8).saturating_mul(9),
            bloom_bits: options.bloom_bits(),
            block_settings: options.block_settings(),
            next: AtomicU64::new(next.0),
            promises: SyncedOffsets::default(),
            manifest_totals: Mutex::default(),
        }
    }

    /// Allocates a new file number.
    pub(super) fn new_number(&self) -> FileNumber {
        FileNumber(self.next.fetch_add(1, Ordering::Relaxed))
    }

    /// Ensures that new file numbers are at least `next`. Used by a reader that has seen newer
    /// files.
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

    pub(crate) fn wal_path(&self, number: FileNumber) -> PathBuf {
        self.path(filename::log(number))
    }

    pub(crate) fn table_path(&self, number: FileNumber) -> PathBuf {
        self.path(filename::table(number))
    }

    /// Starts an SSTable under a temporary name, and returns its number and writer.
    /// [`FileManager::name_table`] gives it its final name.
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
        let file = self.vfs.create(&self.path(filename::table_temp(number)))?;
        let block_size = self.block_settings.size as usize;
        let options = WriterOptions { block_size, filter_bits_per_key: self.bloom_bits, ..options };
        let mut writer = TableWriter::new(file, options, origin);
        writer.record_settings(self.block_settings);
        Ok((number, writer))
    }

    /// Gives a finished SSTable its final name. An edit may add it once the directory is synced.
    pub(crate) fn name_table(&self, number: FileNumber) -> Result<()> {
        self.vfs.rename(&self.path(filename::table_temp(number)), &self.table_path(number))
    }

    /// Removes an SSTable, finished or not, that the manifest does not reference. If that fails,
    /// the next open removes it.
    pub(crate) fn remove_table(&self, number: FileNumber) {
        for path in [self.path(filename::table_temp(number)), self.table_path(number)] {
            let _ = self.vfs.remove(&path);
        }
    }

    pub(crate) fn sync_dir(&self) -> Result<()> {
        self.vfs.sync_dir(&self.dir)
    }

    fn header(&self, kind: FileKind, number: FileNumber, id: FileId) -> Header {
        let created_ms = self.runtime.now_ms();
        Header { kind, version: BASE_VERSION, id, store: self.store, number, created_ms }
    }

    /// Returns by how many bytes a WAL of `size` bytes grows if it is not filled with zeros. Each
    /// growth costs two fsyncs, so the steps are large until the WAL can hold a full memtable.
    pub(crate) fn wal_growth(&self, size: u64) -> u64 {
        let missing = self.full_wal_size.saturating_sub(size);
        self.within_free_space(missing.clamp(size / 4, 3 * size))
    }

    /// Limits a preallocation to a quarter of the free disk space. The flush that frees the WAL
    /// needs space too.
    pub(crate) fn within_free_space(&self, size: u64) -> u64 {
        if size == 0 {
            return 0;
        }
        match self.vfs.space(&self.dir) {
            Some((free, _)) => size.min(free / 4),
            None => size,
        }
    }

    /// Creates an empty WAL, and syncs both the file and the directory. The manifest does not
    /// reference it yet.
    ///
    /// The WAL has room for `needed` bytes of records, or for `expected` bytes if the disk has
    /// space.
    pub(crate) fn create_wal(
        &self,
        fill: Fill,
        needed: u64,
        expected: u64,
    ) -> Result<(LogMeta, Arc<dyn File>)> {
        let size_for = |room: u64| (FIRST_FRAME + room + TAIL_ROOM).next_multiple_of(4096);
        let size = self.log_size.max(size_for(needed));
        let mut meta = LogMeta { number: self.new_number(), id: self.new_id(), size };
        let path = self.wal_path(meta.number);
        let file = self.vfs.create(&path)?;

        if let Err(error) = self.initialize_wal(&*file, &mut meta, fill, size_for(expected)) {
            // Remove the file, which nothing references yet. If the removal fails too, the next
            // open removes the file.
            let _ = self.vfs.remove(&path);
            return Err(error);
        }
        Ok((meta, file))
    }

    /// Allocates a new WAL, writes its header, and makes it durable. Raises `meta.size` to
    /// `preferred_size` if the disk has that much space.
    fn initialize_wal(
        &self,
        file: &dyn File,
        meta: &mut LogMeta,
        fill: Fill,
        preferred_size: u64,
    ) -> Result<()> {
        file.allocate(meta.size, fill)?;
        if preferred_size > meta.size && file.allocate(preferred_size, fill).is_ok() {
            meta.size = preferred_size;
        }
        file.write_at(&self.header(FileKind::Wal, meta.number, meta.id).encode(), 0)?;
        file.sync()?;
        self.sync_dir()
    }

    /// Creates a manifest with only its header, not yet synced.
    pub(crate) fn create_manifest(
        &self,
        version: u16,
    ) -> Result<(FileNumber, FileId, Arc<dyn File>)> {
        let number = self.new_number();
        let id = self.new_id();
        let path = self.path(filename::manifest(number));
        let file = self.vfs.create(&path)?;

        let header = Header { version, ..self.header(FileKind::Manifest, number, id) }.encode();
        if let Err(error) = file.write_at(&header, 0) {
            // Remove the file, as in `create_wal`.
            let _ = self.vfs.remove(&path);
            return Err(error);
        }
        Ok((number, id, file))
    }

    /// Durably points CURRENT to a manifest that is already durable.
    ///
    /// # Errors
    /// [`WriteFailure::Refused`] while CURRENT is unchanged. [`WriteFailure::Poison`] from the
    /// rename on, because the outcome is unknown until the directory is synced.
    pub(crate) fn set_current(&self, number: FileNumber) -> Result<(), WriteFailure> {
        let temp = self.path(filename::CURRENT_TEMP);
        self.write_current_temp(number).map_err(WriteFailure::Refused)?;
        self.vfs.rename(&temp, &self.path(filename::CURRENT)).map_err(WriteFailure::Poison)?;
        // Rule 8: the rename is durable before anything relies on it.
        self.sync_dir().map_err(WriteFailure::Poison)
    }

    fn write_current_temp(&self, number: FileNumber) -> Result<()> {
        let temp = self.path(filename::CURRENT_TEMP);
        if self.vfs.exists(&temp)? {
            self.vfs.remove(&temp)?;
        }
        let file = self.vfs.create(&temp)?;
        file.write_at(filename::encode_current(number).as_bytes(), 0)?;
        // Rule 8: CURRENT's content is durable before it gets its name.
        file.sync()
    }
}

/// Checks that an open WAL or manifest has not been replaced in the store's directory. Also checks
/// that the file still contains `before`, a frame that was written to it earlier.
///
/// # Errors
/// If the file was removed, moved, replaced or overwritten while the store was open.
pub(crate) fn check_not_replaced(file: &dyn File, before: Option<WrittenFrame>) -> Result<()> {
    if file.is_in_place()? {
        let Some(frame) = before else { return Ok(()) };
        if frame.is_there(file)? {
            return Ok(());
        }
    }
    let gone = "the file was removed or replaced while the store was open";
    Err(Error::io("write", file.path(), io::Error::other(gone)))
}

/// The offset of the first frame in a WAL or manifest.
pub(crate) const FIRST_FRAME: u64 = HEADER_SIZE as u64;

/// Space reserved for the frames that follow the last record: sync marks, the end frame and the two
/// close frames.
pub(crate) const TAIL_ROOM: u64 = 512;

/// Replaces an empty path, the parent of a bare file name, by the current directory.
pub(crate) fn or_current_dir(dir: &Path) -> &Path {
    if dir.as_os_str().is_empty() { Path::new(".") } else { dir }
}
