//! Ingests sorted data: SSTables are built outside the tree, bypassing the WAL and the memtable,
//! and then added to the tree atomically.
//!
//! Invariants:
//! - All entries of an ingest share one sequence number. It is newer than everything visible before
//!   the ingest, and older than every write after it.
//! - Sequence numbers are stored in the blocks, so the number is guessed before the first SSTable
//!   is written. If other writes have overtaken it, the SSTables are rewritten with a number far
//!   enough ahead, and the numbers in between are skipped.
//! - When the edit is appended, every memtable has been flushed and the live WAL holds no record.
//!   So the WAL continues where the SSTables end, whether or not the edit survives a crash.
//! - The WAL must continue where the SSTables end, so an edit with an unknown outcome is resolved
//!   at once: by starting a new manifest without the edit, or by poisoning the store.
//! - The SSTables, the directory and the edit are made durable in that order. Then the new
//!   superversion is published, and last the sequence number becomes visible. No compaction starts
//!   in between. The superversion has a new memtable, so that a reader of the previous superversion
//!   never sees a later write without the ingest.
//! - Writers wait for a flush of the most recent writes and for the edit, but not while the
//!   SSTables are written.

mod builder;
mod target_level;

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::background::flush::count_new_table;
use super::manifest::Manifest;
use super::request::Durability;
use super::stall::PendingDelay;
use super::writer::{StoreWriter, WriteState};
use crate::engine::compaction::Strategy;
use crate::engine::events::Event;
use crate::engine::memtable::Memtable;
use crate::engine::tree::files::WriteFailure;
use crate::engine::tree::superversion::SuperVersion;
use crate::error::{Error, Result};
use crate::format::attributes::Attributes;
use crate::format::edit::{Edit, Reason};
use crate::format::filename;
use crate::format::key::Trailer;
use crate::format::keyspace::{Key, Keyspace};
use crate::format::table::{Origin, Properties, TableMeta};
use crate::format::timeline::Timeline;
use crate::table::{Table, TableIter, TableWriter, WriterOptions};
use crate::types::{FileNumber, Level, SeqNo, ValueKind};
use builder::KeyOrderChecker;

pub use builder::TableBuilder;

/// The target size of an ingested SSTable, in bytes, under compaction strategies that treat each
/// SSTable as a separate sorted run.
const RUN_SIZE: u64 = 1 << 30;

/// If other writes have used the sequence number that an ingest chose, the ingest skips ahead by at
/// least this many numbers.
const MARGIN_MIN: u64 = 1000;

/// Writes ascending keys directly to SSTables, and adds them to the store atomically.
///
/// Every entry is written once, bypassing the WAL and the memtable. That is much faster than
/// writing batches, and just as durable. Nothing is visible before [`IngestWriter::commit`], and
/// dropping the writer without a commit discards everything. Created by
/// [`Db::ingest_writer`](crate::Db::ingest_writer).
///
/// ```
/// # fn main() -> beachdb::Result<()> {
/// # let dir = tempfile::tempdir().unwrap();
/// let db = beachdb::Db::open(dir.path().join("sand"))?;
/// db.put("low", "written before")?;
/// let mut tides = db.ingest_writer()?;
/// tides.put("high", "6:12")?;
/// tides.put("low", "12:25")?;
/// assert!(tides.put("flood", "keys ascend").is_err());
/// tides.commit()?;                                  // all at once, and durable
/// assert_eq!(db.get("low")?.as_deref(), Some(&b"12:25"[..]));
/// # Ok(()) }
/// ```
#[doc(alias("bulk load", "import"))]
pub struct IngestWriter<'a> {
    store: &'a StoreWriter,
    job: u64,
    started_us: u64,
    /// The sequence number of every entry.
    seqno: SeqNo,
    order: KeyOrderChecker,
    /// The write delay that this ingest has accumulated but not yet slept. An ingest is throttled
    /// like any writer, since its data must be compacted too.
    pending_delay: PendingDelay,
    /// The SSTable that is being written.
    open: Option<(FileNumber, TableWriter)>,
    /// The finished and synced SSTables. Dropping the writer removes these files and the unfinished
    /// SSTable, unless a manifest edit may refer to them.
    finished: Vec<TableMeta>,
    /// The first I/O error. The entry that caused it is missing from the SSTables.
    failed: Option<Error>,
}

impl<'a> IngestWriter<'a> {
    pub(crate) fn new(store: &'a StoreWriter) -> Result<IngestWriter<'a>> {
        store.poison.check()?;
        Ok(IngestWriter {
            store,
            job: store.next_job.fetch_add(1, Ordering::Relaxed),
            started_us: store.reader.files.runtime.monotonic_us(),
            seqno: next_seqno_with_margin(store.reader.visible_seqno(), 0)?,
            order: KeyOrderChecker::default(),
            pending_delay: PendingDelay::default(),
            open: None,
            finished: Vec::new(),
            failed: None,
        })
    }

    /// Adds a key-value pair. Keys must be added in ascending order.
    ///
    /// Plain bytes are a key of the keyspace `default`. For another keyspace, use
    /// [`KeyspaceHandle::key`](crate::KeyspaceHandle::key).
    ///
    /// # Errors
    /// [`Error::InvalidArgument`] when the key is out of order or a limit is exceeded: the pair is rejected,
    /// and the writer can be used further. After [`Error::Io`] nothing more can be added or committed.
    pub fn put(&mut self, key: impl Key, value: impl AsRef<[u8]>) -> Result<()> {
        key.prepare_write();
        self.add(&self.store.reader.stored(&key)?, ValueKind::Put, value.as_ref())
    }

    /// Adds a key-value pair with attributes.
    ///
    /// Plain bytes are a key of the keyspace `default`. For another keyspace, use
    /// [`KeyspaceHandle::key`](crate::KeyspaceHandle::key).
    ///
    /// # Errors
    /// As [`IngestWriter::put`].
    pub fn put_with(
        &mut self,
        key: impl Key,
        value: impl AsRef<[u8]>,
        attributes: Attributes,
    ) -> Result<()> {
        let (kind, value) = attributes.stored(value.as_ref());
        key.prepare_write();
        self.add(&self.store.reader.stored(&key)?, kind, &value)
    }

    /// Deletes a key, whether or not it exists. Keys must come in ascending order.
    ///
    /// Plain bytes are a key of the keyspace `default`. For another keyspace, use
    /// [`KeyspaceHandle::key`](crate::KeyspaceHandle::key).
    ///
    /// # Errors
    /// As [`IngestWriter::put`].
    pub fn delete(&mut self, key: impl Key) -> Result<()> {
        key.prepare_write();
        self.add(&self.store.reader.stored(&key)?, ValueKind::Delete, &[])
    }

    /// Makes the writer also accept keys in the system keyspace, for copying a whole store.
    #[cfg(all(feature = "server", unix))]
    pub(crate) fn allow_system_keyspace(mut self) -> IngestWriter<'a> {
        self.order.allows_system_keys = true;
        self
    }

    /// Adds everything to the store, atomically and durably, and returns its sequence number. New
    /// entries replace existing ones.
    ///
    /// # Errors
    /// The first error of an earlier call; otherwise as [`Db::flush`](crate::Db::flush). Nothing has then
    /// been added, unless the store was poisoned: in that case the outcome is known after reopening it.
    pub fn commit(mut self) -> Result<SeqNo> {
        self.check()?;
        self.finish_table()?;
        if self.finished.is_empty() {
            return Ok(self.store.reader.visible_seqno());
        }

        self.store.reader.check_may_wait()?;
        self.store.restore_reserve(self.finished.iter().map(|table| table.size).sum())?;
        self.store.wait_for_queued_writes();
        if self.store.reader.new_keyspaces.has_unstored_after(0) {
            // The flush below makes the names durable before the keys.
            self.store.transact_once(Durability::Buffered, |tx| {
                tx.write_new_names();
                Ok::<_, Error>(())
            })?;
        }
        if self.uses_levels() {
            self.store.stall_on_l0();
        }

        // Repeat until no concurrent write has overtaken the ingest's sequence number.
        loop {
            let last = self.store.reader.visible_seqno();
            if last >= self.seqno {
                self.renumber(last)?;
            }
            // Flush before taking the write lock, so that writers need not wait for this flush.
            self.store.flush()?;
            let mut write_state = self.store.write_state.lock();
            self.store.poison.check()?;
            if write_state.last_seqno < self.seqno {
                self.store.flush_all_memtables(&mut write_state)?;
                return self.install(&mut write_state);
            }
        }
    }

    fn check(&self) -> Result<()> {
        match &self.failed {
            Some(error) => Err(error.clone()),
            None => Ok(()),
        }
    }

    fn add(&mut self, key: &[u8], kind: ValueKind, value: &[u8]) -> Result<()> {
        self.check()?;
        Keyspace::check_exists(key).map_err(|reason| Error::InvalidArgument(reason.to_owned()))?;
        self.order.check(key, value)?;

        let size = (key.len() + value.len()) as u64;
        self.store.throttle.delay(&*self.store.reader.files.runtime, &self.pending_delay, size);

        if let Err(error) = self.append(key, kind, value) {
            self.store.retained_wals.free_on_full_disk(&self.store.reader.files, &error);
            self.failed = Some(error.clone());
            return Err(error);
        }
        Ok(())
    }

    fn append(&mut self, key: &[u8], kind: ValueKind, value: &[u8]) -> Result<()> {
        let size_max =
            if self.uses_levels() { self.store.reader.options.table_size_max() } else { RUN_SIZE };
        if self.open.as_ref().is_some_and(|(_, writer)| writer.counted_bytes() >= size_max) {
            self.finish_table()?;
        }

        if self.open.is_none() {
            self.open = Some(self.create_table()?);
        }
        let Some((_, writer)) = &mut self.open else { return Ok(()) };
        writer.add(key, Trailer::new(self.seqno, kind), value)
    }

    /// Whether the strategy uses levels below L0.
    fn uses_levels(&self) -> bool {
        matches!(
            self.store.reader.options.compaction_strategy(),
            Strategy::Hybrid | Strategy::Leveled
        )
    }

    fn finish_table(&mut self) -> Result<()> {
        let Some((number, writer)) = self.open.take() else { return Ok(()) };
        let table = writer.finish().inspect_err(|_| self.remove(number))?;
        self.finished.push(table);
        Ok(())
    }

    /// Rewrites the SSTables with a higher sequence number. The number is far enough ahead that
    /// concurrent writes are unlikely to reach it during the rewrite.
    fn renumber(&mut self, last: SeqNo) -> Result<()> {
        // Skip twice as many sequence numbers as other writes have used since the last attempt. The
        // margin thus grows until an attempt succeeds.
        let passed = last.0.saturating_sub(self.seqno.0).saturating_add(1);
        self.seqno = next_seqno_with_margin(last, passed.saturating_mul(2).max(MARGIN_MIN))?;

        for index in 0..self.finished.len() {
            let old = self.finished[index].clone();
            let (number, writer) = self.create_table()?;
            self.finished[index] =
                self.rewrite(&old, writer).inspect_err(|_| self.remove(number))?;
            self.remove(old.number);
        }
        Ok(())
    }

    fn create_table(&self) -> Result<(FileNumber, TableWriter)> {
        let compression = self.store.reader.options.block_compression();
        let options = WriterOptions { compression, ..WriterOptions::default() };
        // The SSTable's real level is chosen only at commit.
        self.store.reader.files.create_table((Origin::Ingest, self.job), Level(0), &[], options)
    }

    fn rewrite(&self, old: &TableMeta, mut writer: TableWriter) -> Result<TableMeta> {
        let files = &self.store.reader.files;
        let path = files.path(filename::table_temp(old.number));
        let table = Table::open(&*files.vfs, &path, old, None)?;
        for_each_entry(Arc::new(table), &mut |key, kind, value| {
            writer.add(key, Trailer::new(self.seqno, kind), value)
        })?;
        writer.finish()
    }

    fn remove(&self, number: FileNumber) {
        self.store.reader.files.remove_table(number);
    }

    /// Adds the SSTables to the tree. All memtables must be empty, and no writer may be active.
    fn install(mut self, write_state: &mut WriteState) -> Result<SeqNo> {
        let store = self.store;
        let tables = self.finished.len() as u64;
        let bytes = self.finished.iter().map(|table| table.size).sum();

        // Reserve WAL space now. A sync mark is written after the edit is durable, and must not
        // fail because the disk is full.
        store.retry_on_full_disk(
            /* may_use_reserve */ || false,
            || write_state.wal.reserve(0, &store.manifest),
        )?;
        store.handle_failure(self.publish(write_state))?;
        // The SSTables may hold names from another store. A failed read cannot undo the ingest.
        let _ = store.reader.find_new_keyspaces(&store.reader.superversion.load(), self.seqno);

        let us = store.reader.files.runtime.monotonic_us().saturating_sub(self.started_us);
        store.reader.report(&Event::Ingested {
            job: self.job,
            tables,
            bytes,
            seqno: self.seqno,
            us,
        });
        store.notifier.notify_all();
        store.retained_wals.trim_ingested(&store.reader.files, tables as usize, FileNumber(0));
        store.compactions.tree_changed();
        store.update_pressure();
        store.wake_compactor();
        store.poison_on_error(write_state.wal.mark())?;
        Ok(self.seqno)
    }

    /// Gives the SSTables their final names. This must wait until all older writes are in SSTables,
    /// because a repair without a manifest treats any SSTable with a final name as committed.
    fn name_tables(&self) -> Result<()> {
        for table in &self.finished {
            self.store.reader.files.name_table(table.number)?;
        }
        self.store.reader.files.sync_dir()
    }

    fn publish(&mut self, write_state: &mut WriteState) -> Result<(), WriteFailure> {
        let store = self.store;
        // Rule 10: an SSTable gets its final name only when all older writes are in SSTables.
        self.name_tables().map_err(WriteFailure::Refused)?;

        let _installing = store.installing.lock();
        let mut manifest = store.manifest.lock();
        manifest.roll_over_after_failure()?;
        // Pause compactions. A job picked before the superversion is published would not see the
        // new SSTables. A job that compacts them before their sequence number is visible would drop
        // versions that readers still need.
        let _compaction_pause = store.compactions.pause();

        let edit = self.edit(&manifest);
        let edit = match manifest.append(edit) {
            Ok(edit) => edit,
            Err(failure) => return Err(self.resolve_append(&mut manifest, failure)),
        };

        store.retained_wals.keep_ingested(&store.reader.files, &std::mem::take(&mut self.finished));
        let version = store.version_after(&edit)?;
        store.check_version(&manifest, &version)?;

        // Publish the superversion first, and the sequence number last.
        let (memtable, memtable_writer) = Memtable::new();
        write_state.memtable = memtable_writer;
        store.reader.replace_superversion(|superversion| SuperVersion {
            memtable,
            immutables: superversion.immutables.clone(),
            version: Arc::new(version),
            frozen_at: None,
        });
        write_state.last_seqno = self.seqno;
        store.notifier.set_visible(self.seqno);
        Ok(())
    }

    fn edit(&self, manifest: &Manifest) -> Edit {
        let state = manifest.state();
        let running = self.store.compactions.running();
        let mut counters = state.counters;
        let mut tables_added = Vec::new();
        for table in &self.finished {
            let level = if self.uses_levels() {
                target_level::level_for(&state.tree, table, running.as_ref())
            } else {
                Level(0)
            };
            tables_added.push((level, table.clone()));
            count_new_table(&mut counters, table);
        }

        let mut timeline = Timeline::default();
        // The ingest's write time also applies to the sequence numbers that it skipped.
        timeline.mark(state.last_seqno.plus(1), self.store.reader.files.runtime.now_ms());
        timeline.end_at(self.seqno);

        Edit {
            reason: Reason::Ingest,
            timeline,
            job: self.job,
            last_seqno: Some(self.seqno),
            tables_added,
            counters: Some(counters),
            ..Edit::default()
        }
    }

    /// Handles a failed manifest append, whose outcome is unknown, by starting a new manifest
    /// without the edit. If that fails too, the SSTables are kept, since the edit may be durable.
    fn resolve_append(&mut self, manifest: &mut Manifest, failure: WriteFailure) -> WriteFailure {
        match failure {
            WriteFailure::Refused(error) if manifest.roll_over_after_failure().is_ok() => {
                WriteFailure::Refused(error)
            }
            WriteFailure::Refused(error) | WriteFailure::Poison(error) => {
                self.finished.clear();
                WriteFailure::Poison(error)
            }
        }
    }
}

impl fmt::Debug for IngestWriter<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("IngestWriter")
            .field("job", &self.job)
            .field("seqno", &self.seqno)
            .field("tables", &self.finished.len())
            .finish_non_exhaustive()
    }
}

impl Drop for IngestWriter<'_> {
    fn drop(&mut self) {
        let mut numbers: Vec<FileNumber> = self.finished.iter().map(|table| table.number).collect();
        if let Some((number, _)) = self.open.take() {
            numbers.push(number);
        }
        if numbers.is_empty() {
            return;
        }

        for number in numbers {
            self.remove(number);
        }
        // The sequence number of these SSTables will be reused, so a crash must not bring them
        // back.
        let _ = self.store.reader.files.sync_dir();
    }
}

impl StoreWriter {
    /// Ingests SSTables that were built elsewhere, all or none.
    pub(crate) fn ingest(&self, paths: &[PathBuf]) -> Result<SeqNo> {
        let mut writer = IngestWriter::new(self)?;
        let tables = paths.iter().map(|path| self.open_external(path));
        let mut tables = tables.collect::<Result<Vec<_>>>()?;

        tables.sort_by(|(one, _), (other, _)| {
            one.meta().smallest.user.cmp(&other.meta().smallest.user)
        });
        for pair in tables.windows(2) {
            let [(one, _), (other, _)] = pair else { continue };
            if one.meta().largest.user >= other.meta().smallest.user {
                let one = one.path().display();
                let other = other.path().display();
                return Err(Error::InvalidArgument(format!(
                    "cannot ingest {one} and {other}: their key ranges overlap"
                )));
            }
        }

        for (table, properties) in tables {
            let path = table.path().to_owned();
            let mut entries = 0;
            for_each_entry(table, &mut |key, kind, value| {
                entries += 1;
                writer.add(key, kind, value)
            })?;
            if entries != properties.entries {
                let detail = format!(
                    "the SSTable has {entries} entries, but its properties record {}",
                    properties.entries
                );
                return Err(Error::corruption(path, None, detail));
            }
        }
        writer.commit()
    }

    fn open_external(&self, path: &Path) -> Result<(Arc<Table>, Properties)> {
        let (table, properties) = Table::open_file(&*self.reader.files.vfs, path)?;
        table.verify_parts()?;
        if properties.entries != properties.distinct_keys {
            let detail = format!("{} has several versions of a key", path.display());
            return Err(Error::InvalidArgument(detail));
        }
        Ok((Arc::new(table), properties))
    }

    /// Flushes until all memtables are empty. Afterwards only the live WAL is needed, and it holds
    /// no record.
    fn flush_all_memtables(&self, write_state: &mut WriteState) -> Result<()> {
        self.begin_flush(write_state)?;
        self.wait_for_flushes()?;
        // Close the flushed WALs here. The flush worker cannot do that while this thread holds the
        // write lock.
        if let Some(oldest) = write_state.memtable_wals.first() {
            write_state.wal.forget_before(*oldest);
        }
        self.poison.check()
    }
}

/// The next sequence number after `last`, plus `margin`.
fn next_seqno_with_margin(last: SeqNo, margin: u64) -> Result<SeqNo> {
    let seqno = last.0.saturating_add(1).saturating_add(margin);
    if seqno > SeqNo::MAX.0 {
        return Err(Error::InvalidArgument("the store has no sequence numbers left".to_owned()));
    }
    Ok(SeqNo(seqno))
}

/// Called for each entry: key, kind, value.
type EntryVisitor<'a> = dyn FnMut(&[u8], ValueKind, &[u8]) -> Result<()> + 'a;

/// Calls `visit` for every entry of an SSTable, in order.
fn for_each_entry(table: Arc<Table>, visit: &mut EntryVisitor<'_>) -> Result<()> {
    let mut iter = TableIter::new(table).without_caching();
    iter.first()?;
    while iter.valid() {
        let (key, trailer) = iter.key();
        // The reader rejects blocks with entries of unknown kinds.
        if let Some(kind) = trailer.kind() {
            visit(key, kind, iter.value())?;
        }
        iter.next()?;
    }
    Ok(())
}

#[cfg(test)]
mod tests;
