//! Checkpoints: a consistent copy of the store as an independent store in another directory.
//!
//! The checkpoint's SSTables are hard links to the original's, or copies if the file system cannot
//! link. Memtables are written to SSTables in L0. The original does not change, and afterwards
//! neither store needs the other: SSTables are immutable, and removing one link leaves the other.
//!
//! Invariants:
//! - The superversion and its sequence number are taken under the write lock and pinned. The
//!   remaining steps hold no lock, so writers do not wait for any I/O done here.
//! - Sequence numbers are preserved: the new store continues from the checkpoint's last one.
//! - A marker file is created before the first SSTable and removed after CURRENT is written. Each
//!   step is durable before the next. A crash in between leaves no store, but a directory in which
//!   the checkpoint can be retried. Without the marker, SSTables without CURRENT would look like
//!   corruption.
//! - When CURRENT exists, so does all data. Only the WAL's close frames follow, because they record
//!   the manifest's length. Without them, the store opens as after any kill.

use std::path::Path;
use std::sync::Arc;

use super::Db;
use crate::engine::counters::HandleCounters;
use crate::engine::memtable::Memtable;
use crate::engine::open;
use crate::engine::open::load::{self, MissingCurrent};
use crate::engine::read::reader::{ReadPin, StoreReader};
use crate::engine::settings::Settings;
use crate::engine::space::Room;
use crate::engine::tree::files::{FileManager, WriteFailure, or_current_dir};
use crate::engine::tree::superversion::SuperVersion;
use crate::engine::tree::table_cache::TableFile;
use crate::engine::write::manifest::Manifest;
use crate::engine::write::memtable_output::MemtableOutput;
use crate::engine::write::wal::Wal;
use crate::error::{Error, Result};
use crate::format::batch::WriteBatch;
use crate::format::edit::{Edit, Reason, StoreInfo};
use crate::format::filename;
use crate::format::keyspace::STORE_ORDER;
use crate::format::table::{COMPARATOR, TableMeta};
use crate::format::timeline::Timeline;
use crate::record;
use crate::record::cleanup::{clean_up_failed, remove_store_files};
use crate::table::Table;
use crate::types::{FileNumber, Level, SeqNo, StoreId};
use crate::vfs::os::OsVfs;
use crate::vfs::{self, Access, Advice, File, Fill, Lock, Vfs};

/// Bytes copied with one read and one write.
const COPY_SIZE: usize = 1 << 20;

/// The job in the properties of an SSTable with a checkpoint's own changes. With the job 0, `rewind` would
/// take those changes for writes of the original.
const CHANGING_JOB: u64 = 1;

/// A completed checkpoint.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
#[doc(alias("hot backup", "online backup"))]
pub struct Checkpoint {
    /// The checkpoint's store id.
    pub store: StoreId,
    /// The last sequence number in the checkpoint.
    pub last_seqno: SeqNo,
    /// The number of SSTables.
    pub tables: u64,
    /// The number of SSTables that are hard links, which take no extra space.
    pub linked: u64,
    /// The total size of the SSTables, in bytes.
    pub table_bytes: u64,
}

/// How a checkpoint gets its SSTables.
#[derive(Clone, Copy, Debug)]
pub(crate) enum TableSource<'a> {
    /// Hard-link the store's own SSTables where possible.
    Links,
    /// Hard-link the SSTables of an `earlier` backup, except the `excluded` ones. Copy the rest.
    EarlierBackup { earlier: &'a Path, excluded: &'a [FileNumber] },
    /// Always copy, so that corruption in one store's files does not affect the other store.
    Copies,
}

/// A checkpoint in progress.
struct CheckpointBuilder<'a> {
    reader: &'a StoreReader,
    source: TableSource<'a>,
    /// The contents to copy. Entries newer than `seqno` are left out.
    superversion: Arc<SuperVersion>,
    seqno: SeqNo,
    /// The new store's directory.
    files: Arc<FileManager>,
    checkpoint: Checkpoint,
}

/// # Checkpoints
impl Db {
    /// Creates a checkpoint in `dir`, which must be missing or empty. The checkpoint is an
    /// independent store with its own identity. It holds every write acknowledged or queued so far, in whole
    /// batches, and is durable when this call returns.
    ///
    /// SSTables are hard-linked where the file system allows it, and copied otherwise. Writers are
    /// not blocked meanwhile. Also works on read-only and on poisoned handles, and saves an in-memory
    /// store to the real disk.
    ///
    /// # Errors
    /// [`crate::Error::InvalidArgument`] when `dir` holds anything else; [`crate::Error::Io`]. A
    /// failed checkpoint is removed. If that fails too, or after a crash, the checkpoint can be
    /// made again in the same directory.
    pub fn checkpoint(&self, dir: impl AsRef<Path>) -> Result<Checkpoint> {
        self.checkpoint_from(dir.as_ref(), TableSource::Links)
    }

    /// The store's random id, which no checkpoint shares.
    pub(crate) fn store_id(&self) -> StoreId {
        self.reader.files.store
    }

    /// Like [`Db::checkpoint`], but the two stores share no file.
    #[cfg(feature = "lab")]
    pub(crate) fn checkpoint_without_links(&self, dir: &Path) -> Result<Checkpoint> {
        self.checkpoint_from(dir, TableSource::Copies)
    }

    /// Like [`Db::checkpoint`], with a choice of where the SSTables come from.
    pub(crate) fn checkpoint_from(
        &self,
        dir: &Path,
        source: TableSource<'_>,
    ) -> Result<Checkpoint> {
        self.checkpoint_and_change(dir, source, |_| Ok(()))
    }

    /// Makes a checkpoint that also has the batches that `change` passes on. They are part of it before it
    /// becomes a store, so no reader and no crash finds it without them.
    pub(crate) fn checkpoint_and_change<E: From<Error>>(
        &self,
        dir: &Path,
        source: TableSource<'_>,
        change: impl FnOnce(&mut dyn FnMut(&WriteBatch) -> Result<()>) -> Result<(), E>,
    ) -> Result<Checkpoint, E> {
        self.reader.check_may_wait()?;
        if let Some(writer) = &self.writer {
            writer.wait_for_queued_writes();
        }

        let dir = or_current_dir(dir);
        let vfs = self.hold_checkpoint_dir(dir)?;
        let source = if self.reader.options.is_in_memory { TableSource::Copies } else { source };
        let _lock = lock_dir(&*vfs, dir)?;

        // Get the store's unwritten time (a clock value that exists only in memory) before taking
        // the superversion. If that time is written between the two steps, the superversion
        // contains it.
        let time = self.reader.unwritten_time();
        let (superversion, seqno, _pin) = self.pin_current_state();

        let store = StoreId(self.reader.files.runtime.random_u64());
        let next = self.reader.files.next_number();
        let files = Arc::new(FileManager::new(&self.reader.options, &vfs, dir, store, next));
        let builder = CheckpointBuilder {
            reader: &self.reader,
            source,
            superversion,
            seqno,
            files,
            checkpoint: Checkpoint { store, last_seqno: seqno, ..Checkpoint::default() },
        };
        let checkpoint = builder.run(time, change);
        if checkpoint.is_err() {
            // Ignore errors: if cleanup fails, the marker file stays and identifies the leftovers
            // as an unfinished checkpoint.
            let _ = clean_up_failed(&*vfs, dir);
        }
        checkpoint
    }

    /// Creates the directory of a checkpoint, and returns the file system that holds it open.
    fn hold_checkpoint_dir(&self, dir: &Path) -> Result<Arc<dyn Vfs>> {
        if self.reader.options.is_in_memory {
            prepare_dir(&OsVfs, dir)?;
            return OsVfs.hold_dir(dir);
        }

        prepare_dir(&*self.reader.options.vfs, dir)?;
        let own = &self.reader.files;
        let private = own.vfs.with_permissions_of(&own.path(filename::CURRENT));
        if let Some(private) = &private {
            // A hard link has the permissions of its original, so the directory must be as private
            // as the store's.
            private.create_dir_all(dir)?;
        }
        // Hold both directories open in one `Vfs`, to link from the store into the checkpoint.
        private.as_ref().unwrap_or(&own.vfs).hold_dir(dir)
    }

    /// Returns the current superversion, its sequence number, and a pin. The pin keeps the range
    /// tombstones that are visible at that sequence number from being dropped.
    ///
    /// Takes the write lock, because during a write the superversion may be behind or ahead of the
    /// visible sequence number. An ingest, for example, publishes the two in separate steps.
    fn pin_current_state(&self) -> (Arc<SuperVersion>, SeqNo, Option<ReadPin<&StoreReader>>) {
        let _writing = self.writer.as_ref().map(|writer| writer.write_state.lock());
        let superversion = self.reader.superversion.load_full();
        let (seqno, pin) = self.reader.pin_latest(&superversion);
        (superversion, seqno, pin)
    }
}

impl CheckpointBuilder<'_> {
    /// Writes the checkpoint. `time` is an extra batch that advances the checkpoint's clock, so
    /// that keys stay expired if reads have already found them expired. It is `None` if not needed.
    fn run<E: From<Error>>(
        mut self,
        time: Option<WriteBatch>,
        change: impl FnOnce(&mut dyn FnMut(&WriteBatch) -> Result<()>) -> Result<(), E>,
    ) -> Result<Checkpoint, E> {
        create_marker(&*self.files.vfs, &self.files.dir)?;

        let mut tables = self.link_or_copy_tables()?;
        tables.extend(self.write_memtables()?);
        let mut add = |batch: &WriteBatch, job| {
            tables.extend(self.write_last_batch(batch, job)?.map(|table| (Level(0), table)));
            Ok(())
        };
        if let Some(batch) = &time {
            add(batch, 0)?;
        }
        change(&mut |batch| add(batch, CHANGING_JOB))?;
        self.checkpoint.tables = tables.len() as u64;
        self.checkpoint.table_bytes = tables.iter().map(|(_, table)| table.size).sum();

        self.copy_settings()?;
        self.create_store_files(tables)?;
        self.remove_marker();
        Ok(self.checkpoint)
    }

    fn link_or_copy_tables(&mut self) -> Result<Vec<(Level, TableMeta)>> {
        let superversion = Arc::clone(&self.superversion);
        let mut tables = Vec::new();
        let mut unlinked = Vec::new();
        for (level, files) in (0u8..).map(Level).zip(&superversion.version.levels) {
            for table in files.iter() {
                if self.link(table)? {
                    self.checkpoint.linked += 1;
                } else {
                    unlinked.push(table);
                }
                tables.push((level, TableMeta::clone(&table.meta)));
            }
        }

        let copied_size = unlinked.iter().map(|table| table.meta.size).sum();
        self.check_room(copied_size, &Vec::from_iter(superversion.memtables()))?;
        for table in unlinked {
            let to = self.files.table_path(table.meta.number);
            copy(&*table.open_file()?, &*self.files.vfs, &to)?;
        }
        Ok(tables)
    }

    /// Fails if the disk cannot spare the space for these copies and memtables.
    fn check_room(&self, copied_size: u64, memtables: &[&Arc<Memtable>]) -> Result<()> {
        let room = Room { vfs: &*self.files.vfs, ..self.reader.room_in(&self.files.dir) };
        if copied_size + memtables.iter().map(|it| it.size_bytes()).sum::<u64>() <= room.size() {
            return Ok(());
        }

        // Only writing the memtables shows their compressed size.
        let options = &self.reader.options;
        let readers = [self.checkpoint.last_seqno];
        let mut needed = copied_size;
        for memtable in memtables {
            let output = MemtableOutput::copy_of(memtable, &readers, options);
            needed += output.predict(options, &self.files)?.iter().map(|it| it.size).sum::<u64>();
        }
        let remedy = "free some space, or choose a directory on another disk";
        room.check("copy the store to", needed, remedy)
    }

    /// Links an SSTable into the new store, and returns whether that was possible.
    fn link(&self, table: &TableFile) -> Result<bool> {
        let vfs = &*self.files.vfs;
        let number = table.meta.number;
        let to = self.files.table_path(number);

        let linkable = match self.source {
            // If a compaction has replaced the SSTable in the meantime, the file has been renamed,
            // so try both names.
            TableSource::Links => vec![
                self.reader.files.path(filename::table(number)),
                self.reader.files.path(filename::table_obsolete(number)),
            ],
            TableSource::EarlierBackup { earlier, excluded } if !excluded.contains(&number) => {
                vec![earlier.join(filename::table(number))]
            }
            TableSource::EarlierBackup { .. } | TableSource::Copies => Vec::new(),
        };

        let is_expected = |file: Arc<dyn File>| Table::check_file(&*file, &table.meta).is_ok();
        for from in linkable {
            match vfs.link(&from, &to) {
                Ok(()) if vfs.open(&to, Access::Read).is_ok_and(is_expected) => return Ok(true),
                // The link points to the wrong file, so remove it. On a read-only handle, the
                // writer may have removed the name, or a restore may have reused it. The copy
                // reads the file that is still open.
                Ok(()) => vfs.remove(&to)?,
                Err(error) if vfs::cannot_link(&error) || error.is_not_found() => {}
                Err(error) => return Err(error),
            }
        }
        Ok(false)
    }

    /// Writes the memtables to SSTables, oldest first.
    fn write_memtables(&self) -> Result<Vec<(Level, TableMeta)>> {
        let immutables =
            self.superversion.immutables.iter().rev().map(|immutable| &immutable.memtable);
        // Rule 17 in docs/internals/durability.md: a checkpoint includes the writes that were only in the
        // memtables and the WAL.
        let memtables = immutables.chain([&self.superversion.memtable]);

        let mut tables = Vec::new();
        for memtable in memtables {
            if let Some(table) = self.write_memtable(memtable, self.seqno, 0)? {
                tables.push((Level(0), table));
            }
        }
        Ok(tables)
    }

    /// Writes a memtable as a reader at `seqno` sees it. Returns `None` if that is nothing.
    fn write_memtable(
        &self,
        memtable: &Arc<Memtable>,
        seqno: SeqNo,
        job: u64,
    ) -> Result<Option<TableMeta>> {
        let readers = [seqno];
        let output = MemtableOutput::copy_of(memtable, &readers, &self.reader.options);
        let (mut tables, _) = MemtableOutput { job, ..output }.write(&self.files)?;
        Ok(tables.pop())
    }

    /// Writes a batch to an SSTable of its own, with the checkpoint's next sequence numbers.
    fn write_last_batch(&mut self, batch: &WriteBatch, job: u64) -> Result<Option<TableMeta>> {
        let (memtable, mut writer) = Memtable::new();
        let last = self.checkpoint.last_seqno;
        let count = writer.insert_batch(last.plus(1), batch.as_bytes());
        self.checkpoint.last_seqno = last.plus(count.map_err(Error::InvalidArgument)?);
        self.check_room(0, &[&memtable])?;
        self.write_memtable(&memtable, self.checkpoint.last_seqno, job)
    }

    fn copy_settings(&self) -> Result<()> {
        let own = &self.reader.files;
        let settings = Settings::read(&*own.vfs, &own.dir)?;
        if settings == Settings::default() {
            return Ok(());
        }
        settings.write(&*self.files.vfs, &self.files.dir)
    }

    /// Creates the remaining files of a new store: an empty WAL, a manifest that lists all
    /// SSTables, and CURRENT. Then closes the WAL.
    fn create_store_files(&self, tables: Vec<(Level, TableMeta)>) -> Result<()> {
        let files = &self.files;
        let (meta, wal_file) = files.create_wal(Fill::Zeros, 0, 0)?;

        let order = if self.reader.has_plain_keys { COMPARATOR } else { STORE_ORDER };
        let mut timeline = Timeline::clone(&self.superversion.version.timeline);
        for memtable in self.superversion.memtables() {
            timeline.add(memtable.timeline(self.seqno).stretches());
        }
        let first = Edit {
            reason: Reason::Create,
            timeline,
            store: Some(StoreInfo {
                id: files.store,
                comparator: order.to_owned(),
                format_version: self.superversion.version.bottom_compression.format_version(),
            }),
            last_seqno: Some(self.checkpoint.last_seqno),
            logs_added: vec![meta],
            tables_added: tables,
            ..Edit::default()
        };
        // Creating the manifest syncs the directory, so the SSTable names are durable before
        // CURRENT.
        Manifest::create(files, first, self.reader.options.manifest_size)
            .map_err(WriteFailure::into_error)?;

        let mut wal = Wal::fresh(files, &Arc::new(HandleCounters::default()), meta, wal_file);
        wal.mark()?;
        wal.close()?;
        wal.sync_written()
    }

    /// Removes the marker file once the store is complete. A marker that survives a failed removal
    /// or a crash is ignored, because CURRENT exists. The next open for writing removes it.
    fn remove_marker(&self) {
        let _ = self.files.vfs.remove(&self.files.path(filename::CHECKPOINT_TEMP));
        let _ = self.files.sync_dir();
    }
}

/// Prepares a directory for a new copy of a store, as for a checkpoint, and returns its lock.
pub(crate) fn claim_dir(vfs: &dyn Vfs, dir: &Path) -> Result<Box<dyn Lock>> {
    prepare_dir(vfs, dir)?;
    // This call narrows the permissions of an existing directory too.
    vfs.create_dir_all(dir)?;
    let lock = lock_dir(vfs, dir)?;
    create_marker(vfs, dir)?;
    Ok(lock)
}

/// Makes sure that the directory exists and is empty, apart from an unfinished store or checkpoint.
fn prepare_dir(vfs: &dyn Vfs, dir: &Path) -> Result<()> {
    if vfs.exists(dir)? { check_vacant(vfs, dir) } else { open::create_dir(vfs, dir) }
}

/// Locks the directory against other processes.
fn lock_dir(vfs: &dyn Vfs, dir: &Path) -> Result<Box<dyn Lock>> {
    let pid = format!("{}\n", std::process::id());
    let lock = vfs.lock(&dir.join(filename::LOCK), pid.as_bytes())?;
    // Another process may have created a store here before the lock was taken.
    check_vacant(vfs, dir)?;
    Ok(lock)
}

/// Checks that a checkpoint can be made in a directory.
pub(crate) fn check_vacant(vfs: &dyn Vfs, dir: &Path) -> Result<()> {
    let refuse = |why: &str| {
        let detail = format!("cannot create a store in {}: {why}", dir.display());
        Err(Error::InvalidArgument(detail))
    };
    match record::read_current(vfs, dir) {
        Ok(None) => {}
        Ok(Some(_)) => return refuse("it holds a store"),
        Err(Error::NoStore { detail, .. }) => return refuse(&detail),
        Err(error) => return Err(error),
    }
    match load::classify_missing_current(vfs, dir)? {
        MissingCurrent::Free | MissingCurrent::Unfinished => Ok(()),
        MissingCurrent::Taken(name) => refuse(&format!("it holds {name}")),
    }
}

/// Creates the marker file durably, then removes the files of an interrupted attempt.
fn create_marker(vfs: &dyn Vfs, dir: &Path) -> Result<()> {
    let marker = dir.join(filename::CHECKPOINT_TEMP);
    if !vfs.exists(&marker)? {
        vfs.create(&marker)?;
    }
    vfs.sync_dir(dir)?;
    remove_store_files(vfs, dir)
}

/// Copies a file. Makes the copy's content durable, but not its name.
fn copy(source: &dyn File, vfs: &dyn Vfs, to: &Path) -> Result<()> {
    let target = vfs.create(to)?;
    let mut buffer = vec![0; COPY_SIZE];
    let mut offset = 0;
    loop {
        let read = source.read_at(&mut buffer, offset)?;
        target.write_at(&buffer[..read], offset)?;
        offset += read as u64;
        if read < buffer.len() {
            target.sync()?;
            // Drop the copy from the page cache, so that a later verification reads it from disk.
            target.advise(Advice::Done);
            return Ok(());
        }
    }
}
