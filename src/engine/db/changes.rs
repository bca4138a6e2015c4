//! The change feed: batches from the live and retained WALs, and ingests from their SSTables, in
//! sequence number order.
//!
//! Invariants:
//! - The feed emits only durable writes (see `durable`). In the writing process they must also be
//!   visible to reads.
//! - Each change starts where the previous change ended. If that is impossible, the consumer must
//!   resync: nothing is skipped silently.
//! - A consumer only reads files. It takes no lock that a writer holds for long, and it does not
//!   prevent any file from being removed.

mod durable;
mod frames;
mod position;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use super::Db;
use crate::engine::memtable::Memtable;
use crate::engine::open::read_only::DurableTables;
use crate::engine::read::clock::ReadPoint;
use crate::engine::read::iter::Iter;
use crate::engine::tree::superversion::SuperVersion;
use crate::engine::write::notifier::{NextWrite, WriteNotifier};
use crate::error::{Error, Result};
use crate::format::batch::WriteBatch;
use crate::format::filename;
use crate::format::frame::{BatchPayload, FrameKind};
use crate::format::keyspace::{KeyBounds, StoredKey};
use crate::format::table::TableMeta;
use crate::table::{Table, TableIter};
use crate::types::{FileId, FileNumber, SeqNo};
use durable::{DurableHistory, replaced, too_old};
use frames::{FeedDir, FeedFile, Trail};

pub use position::ChangePosition;

/// Data from SSTables is emitted in chunks of about this many bytes.
const CHUNK_SIZE: usize = 1 << 20;

/// The interval at which a consumer polls for another process's writes, in microseconds.
const POLL_INTERVAL_US: u64 = 10_000;

/// How many times [`Db::position`] retries because a flush removed the WAL that it was reading.
const POSITION_ATTEMPTS_MAX: usize = 20;

/// The key prefix under which a cluster server stores its Raft state.
const CLUSTER_KEYS: &[u8] = b"\xff\xff\x01raft ";

/// A batch or transaction as it was written, or a chunk of an ingest.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Change {
    /// The operations, with stored keys; use [`Keyspace::split`](crate::Keyspace::split) to
    /// separate keyspace and key. The store's internal writes (its time and the keyspace names) are
    /// included, so writing all batches to an empty store makes an exact copy.
    pub batch: WriteBatch,
    /// The position after this change; `None` if more chunks of the same ingest or initial copy
    /// follow.
    pub position: Option<ChangePosition>,
}

/// The change feed: yields the durable writes of a store. The iterator returns `None` when it has
/// caught up, and can be called again later; [`Changes::wait`] blocks until there is more. After an
/// error it yields nothing more.
///
/// ```
/// # fn main() -> beachdb::Result<()> {
/// # let dir = tempfile::tempdir().unwrap();
/// # let db = beachdb::Db::open(dir.path().join("a"))?;
/// # let copy = beachdb::Db::open(dir.path().join("b"))?;
/// db.put("tide", "low")?;
/// let mut changes = db.changes()?;                  // from the very beginning
/// for change in &mut changes {
///     copy.write(change?.batch, beachdb::Durability::Sync)?;
/// }
/// let kept = changes.reached().unwrap().to_string();
///
/// db.delete("tide")?;
/// let change = db.changes_since(kept.parse()?)?.next().unwrap()?;
/// assert!(change.batch.ops().eq([beachdb::Op::Delete { key: b"tide" }]));
/// # Ok(()) }
/// ```
#[doc(alias("change feed", "cdc", "watch", "subscribe", "get_updates_since"))]
pub struct Changes {
    dir: FeedDir,
    /// The writer's notifier, if the writer is in this process.
    notifier: Option<Arc<WriteNotifier>>,
    durable: DurableHistory,
    wal: FeedFile,
    /// The feed position after the last emitted change. While `chunks` is set, this is already the
    /// position that will be reached after the final chunk.
    at: ChangePosition,
    chunks: Option<TableChunks>,
    failure: Option<Error>,
    /// The size limit for a batch, in bytes. The feed stops before a larger batch without reading
    /// it.
    pub(crate) batch_size_max: usize,
    /// The size of the batch at which the feed stopped because of `batch_size_max`; otherwise 0.
    pub(crate) oversized_batch_size: usize,
    /// Whether the feed has stopped at a batch that is not known to be durable yet.
    #[cfg_attr(not(feature = "cli"), allow(dead_code, reason = "the tools ask a server to sync"))]
    pub(crate) awaits_sync: bool,
}

/// SSTable data that is being emitted in chunks.
enum TableChunks {
    Store(Box<Iter>),
    Ingest {
        /// The iterator of the current SSTable.
        entries: Option<Box<TableIter>>,
        /// The remaining SSTables, in reverse order.
        tables: Vec<TableMeta>,
    },
}

/// # The change feed
impl Db {
    /// Returns a feed of every durable write after `position`, including ingests, complete and in
    /// order. A buffered write appears once it has been synced or flushed. Also works on a
    /// read-only handle, regardless of when that was last refreshed.
    ///
    /// The changes are read from the WALs, so a consumer does not slow down writers. It may fall
    /// behind as far as the retained WALs reach: see
    /// [`Options::old_logs_size`](crate::Options::old_logs_size).
    ///
    /// # Errors
    /// [`Error::BeginAgain`], here or from the iterator, if the position is too old or is not in
    /// this store's history: resync with [`Db::changes`]. Also [`Error::Io`] and
    /// [`Error::Corruption`].
    pub fn changes_since(&self, position: ChangePosition) -> Result<Changes> {
        self.open_feed(position, Default::default())
    }

    /// Returns a feed that rebuilds this store from an empty one. It first emits the contents of
    /// the SSTables in chunks, like an ingest, and then continues like [`Db::changes_since`]. Until
    /// the last chunk it keeps the store open, like an iterator.
    ///
    /// # Errors
    /// As [`Db::changes_since`].
    pub fn changes(&self) -> Result<Changes> {
        let (mut changes, tables) = self.open_feed_after_tables()?;
        let (memtable, _) = Memtable::new();
        let seqno = tables.seqno;
        let superversion = SuperVersion {
            memtable,
            immutables: Vec::new(),
            version: tables.version,
            frozen_at: Some(seqno),
        };

        // Read at time 0, so that expired values are included. They may have expired only because
        // of a clock update that is not durable yet.
        let at = ReadPoint { seqno, now_ms: 0 };
        let pairs = Iter::of(&self.reader, Arc::new(superversion), at, KeyBounds::everything());
        changes.chunks = Some(TableChunks::Store(Box::new(pairs)));
        Ok(changes)
    }

    /// Returns the position after the last durable write, for a consumer that wants only later
    /// writes. Reads the live WALs.
    ///
    /// # Errors
    /// As [`Db::changes_since`].
    pub fn position(&self) -> Result<ChangePosition> {
        // If no WALs are retained, a flush may remove a WAL while it is being read.
        for _ in 0..POSITION_ATTEMPTS_MAX {
            match self.read_position() {
                Err(Error::BeginAgain(_)) => {}
                result => return result,
            }
        }
        self.read_position()
    }

    fn read_position(&self) -> Result<ChangePosition> {
        let (mut changes, tables) = self.open_feed_after_tables()?;
        // Stop at the write that was the latest when this call began. Otherwise the loop might
        // never catch up with a fast writer.
        while changes.at.seqno < tables.logged_seqno {
            if changes.next_batch()?.is_none() {
                break;
            }
        }
        Ok(changes.at)
    }

    /// Opens a feed that starts after the last write in the SSTables.
    fn open_feed_after_tables(&self) -> Result<(Changes, DurableTables)> {
        let tables = match &self.writer {
            Some(writer) => {
                writer.reader.check_process()?;
                // Versions are published under this lock.
                let manifest = writer.manifest.lock();
                let version = Arc::clone(&writer.reader.superversion.load().version);
                DurableTables::of(
                    manifest.state(),
                    manifest.position(),
                    version,
                    writer.reader.visible_seqno(),
                )
            }
            None => self.reader.durable_tables()?,
        };

        let seqno = tables.seqno;
        let wal = tables.wal;
        let history = wal.id.0 ^ self.reader.files.store.0 ^ seqno.0;
        let position = ChangePosition { seqno, wal: wal.number, history, trail: Trail::default() };
        let mut changes = self.open_feed(position, tables.manifest)?;

        // If the last write was an ingest, its checksum is part of the position.
        let mut ingests = changes.durable.ingests.iter().map(|ingest| ingest.id);
        if let Some(id) = ingests.find(|id| id.seqno == seqno && id.wal == wal.number) {
            changes.at.trail.checksum = id.checksum;
        }
        Ok((changes, tables))
    }

    /// Opens a feed at position `at`. `manifest` is the file and offset up to which the manifest is
    /// known to be durable.
    fn open_feed(&self, at: ChangePosition, manifest: (FileNumber, u64)) -> Result<Changes> {
        self.reader.check_process()?;
        if self.reader.has_plain_keys {
            return Err(Error::Outdated { path: self.reader.files.dir.clone() });
        }

        let notifier = self.writer.as_ref().map(|writer| Arc::clone(&writer.notifier));
        let by_path = notifier.is_none().then(|| Arc::clone(&self.reader.options.vfs));
        let dir = FeedDir { files: Arc::clone(&self.reader.files), by_path };
        let mut durable = DurableHistory::open(&dir, at.wal, at.trail.last)?;
        durable.record_promises(&dir, None, manifest)?;
        let wal = dir.wal(at.wal)?;
        let mut changes = Changes {
            dir,
            notifier,
            durable,
            wal,
            at,
            chunks: None,
            failure: None,
            batch_size_max: usize::MAX,
            oversized_batch_size: 0,
            awaits_sync: false,
        };
        changes.load_writer_offsets()?;

        // The position may lie beyond the history that has been read so far, so read on until the
        // position is found.
        while let Some(error) = changes.validate_position()? {
            if !changes.durable.read_next_mark(&changes.dir)? {
                return Err(error);
            }
        }
        Ok(changes)
    }
}

impl Changes {
    /// Returns the position after all changes yielded so far; `None` between the chunks of an
    /// ingest or initial copy, and after an error. The position may also advance without a change,
    /// and a later position stays valid for longer.
    #[must_use]
    pub fn reached(&self) -> Option<ChangePosition> {
        (self.chunks.is_none() && self.failure.is_none()).then_some(self.at)
    }

    /// Returns the next change, or `None` if none arrives within `timeout`. A writing handle wakes
    /// its consumers. Consumers of a read-only handle poll the end of the WAL a hundred times a
    /// second. Async code awaits [`Db::next_write`] instead.
    ///
    /// # Errors
    /// As [`Db::changes_since`], and [`Error::Closed`] once the handle is closed and all its
    /// changes have been emitted.
    pub fn wait(&mut self, timeout: Duration) -> Result<Option<Change>> {
        let runtime = Arc::clone(&self.dir.files.runtime);
        let began_us = runtime.monotonic_us();
        loop {
            // Subscribe before reading, so that no write is missed.
            let next_write = self.next_write();
            let is_closed = self.is_closed();
            if let Some(error) = &self.failure {
                return Err(error.clone());
            }
            if let Some(change) = self.next() {
                return change.map(Some);
            }

            let elapsed = Duration::from_micros(runtime.monotonic_us() - began_us);
            let remaining = timeout.saturating_sub(elapsed);
            if is_closed {
                return Err(Error::Closed);
            }
            if remaining.is_zero() {
                return Ok(None);
            }

            if let Some(next_write) = next_write {
                if !next_write.wait(remaining) {
                    return Ok(None);
                }
            } else {
                runtime.sleep_us(POLL_INTERVAL_US);
            }
        }
    }

    pub(crate) fn next_write(&self) -> Option<NextWrite> {
        self.notifier.as_ref().map(WriteNotifier::subscribe)
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.notifier.as_ref().is_some_and(|notifier| notifier.is_closed())
    }

    /// Checks the consumer's feed position against the history read so far. Returns the resync
    /// error if the position does not match. Otherwise moves the WAL reader to that position.
    fn validate_position(&mut self) -> Result<Option<Error>> {
        let ChangePosition { seqno, wal, history, trail } = self.at;
        let Some(wal_state) = self.durable.history.wals.get(&wal) else {
            let is_forgotten = wal < self.durable.wals_known_from;
            return Ok(Some(if is_forgotten { too_old() } else { replaced() }));
        };
        if history != self.history_id(wal_state.id, seqno) {
            return Ok(Some(replaced()));
        }

        // The position follows a batch, an ingest, or the start of the WAL.
        let is_found = if trail.last > 0 {
            self.wal.seek_past(trail)?
        } else if trail.checksum == 0 || self.knows_ingest() {
            true
        } else if seqno < self.durable.ingests_known_from {
            return Ok(Some(too_old()));
        } else {
            false
        };
        if is_found {
            return Ok(None);
        }

        // The last batch that the consumer read may be missing, because its WAL was removed or the
        // batch was never synced. The position stays valid if that batch was the WAL's last write.
        let Some(flushed) = wal_state.dropped_at else { return Ok(Some(replaced())) };
        if trail.last == 0 {
            return Ok(Some(replaced()));
        }
        let is_before_end = wal_state.end.is_none_or(|end| trail.last < end);
        let is_gone = self.wal.file.is_none()
            || (is_before_end && self.dir.wal(wal)?.ends_abruptly_by(trail.last)?);
        if is_gone && seqno == flushed {
            Ok(None)
        } else if is_gone && seqno < flushed {
            Ok(Some(too_old()))
        } else {
            Ok(Some(replaced()))
        }
    }

    /// Whether the history has the ingest that the current position follows.
    fn knows_ingest(&self) -> bool {
        let mut ids = self.durable.ingests.iter().map(|ingest| ingest.id);
        ids.any(|id| id.seqno == self.at.seqno && id.checksum == self.at.trail.checksum)
    }

    fn history_id(&self, wal: FileId, seqno: SeqNo) -> u64 {
        wal.0 ^ self.dir.files.store.0 ^ seqno.0
    }

    fn move_to(&mut self, wal: FileId, seqno: SeqNo, trail: Trail) {
        self.at = ChangePosition {
            seqno,
            wal: self.wal.number,
            history: self.history_id(wal, seqno),
            trail,
        };
    }

    /// If the writer is in this process, loads its synced offsets for the WAL and the manifest.
    /// These offsets also cover syncs that the WAL does not record yet.
    fn load_writer_offsets(&mut self) -> Result<()> {
        if self.notifier.is_none() {
            return Ok(());
        }
        let wal = *self.dir.files.promises.wal.lock();
        let manifest = *self.dir.files.promises.manifest.lock();
        self.durable.record_promises(&self.dir, wal, manifest)
    }

    /// Reads the next batch and advances past it. Returns an empty batch for an ingest, whose
    /// chunks follow.
    fn next_batch(&mut self) -> Result<Option<WriteBatch>> {
        self.awaits_sync = false;
        self.oversized_batch_size = 0;
        self.load_writer_offsets()?;

        loop {
            if let Some(batch) = self.next_durable_batch()? {
                self.awaits_sync = false;
                return Ok(Some(batch));
            }
            if self.oversized_batch_size > 0 {
                return Ok(None);
            }

            // A later sync mark may show that more of the WAL is durable.
            if self.durable.read_next_mark(&self.dir)? {
                continue;
            }
            if self.notifier.is_some() {
                return Ok(None);
            }

            // The writer is in another process, so check that the WAL is still the same file.
            if self.durable.reopen_newest(&self.dir)? {
                if self.wal.number == self.durable.ahead.number {
                    self.wal.file.clone_from(&self.durable.ahead.file);
                }
                // The file may have been replaced by a copy, which may have grown since.
                if self.durable.ahead.head()?.is_some() && self.durable.read_next_mark(&self.dir)? {
                    continue;
                }
                return Ok(None);
            }

            // The WAL is gone. That is fine only if it has just been flushed and removed.
            if !self.durable.read_next_mark(&self.dir)? {
                return Err(replaced());
            }
        }
    }

    /// Like `next_batch`, but reads only as far as the WALs are already known to be durable.
    fn next_durable_batch(&mut self) -> Result<Option<WriteBatch>> {
        let visible = self.notifier.as_ref().map_or(SeqNo::MAX, |notifier| notifier.visible());
        // A write can be durable a moment before it is visible.
        let is_visible = self.at.seqno < visible;
        loop {
            let wal = self.wal.number;
            let offset = self.wal.tail.offset;
            let seqno = self.at.seqno;
            let wal_state = *self.durable.history.wals.get(&wal).ok_or_else(too_old)?;

            // Forget the ingests that were already emitted, and emit the next one if it is due.
            while self.durable.ingests.pop_front_if(|it| it.id.seqno <= seqno).is_some() {}
            if !is_visible && !self.durable.ingests.is_empty() {
                break;
            }
            if let Some(mut ingest) = self.durable.ingests.pop_front_if(|it| it.id.wal <= wal) {
                if ingest.after != Some(seqno) {
                    return Err(too_old());
                }
                ingest.tables.reverse();
                self.chunks = Some(TableChunks::Ingest { entries: None, tables: ingest.tables });
                let trail = Trail { checksum: ingest.id.checksum, ..Trail::default() };
                self.move_to(wal_state.id, ingest.id.seqno, trail);
                return Ok(Some(WriteBatch::new()));
            }

            // Read the WAL's next frame.
            let is_over = wal_state.end.is_some_and(|end| offset >= end);
            let is_synced = wal_state.end.is_some() || (wal, offset) < self.durable.synced;
            let head = self.wal.head()?;
            let head = if is_over { None } else { head };
            match head {
                Some(head) if head.kind == FrameKind::Batch && !is_visible => break,
                Some(head) if head.kind == FrameKind::Batch => {
                    if !is_synced && wal_state.dropped_at.is_none() {
                        self.awaits_sync = true;
                        return Ok(None);
                    }
                    if head.size() > self.batch_size_max {
                        self.oversized_batch_size = head.size();
                        return Ok(None);
                    }
                    if let Some((first, batch)) = self.wal.payload(&head)?.and_then(decode_batch) {
                        let end =
                            SeqNo(first.0.saturating_add(batch.len() as u64).saturating_sub(1));
                        self.wal.advance(&head);
                        // Skip a batch that the feed has already emitted. Recovery may copy batches
                        // to a new WAL.
                        if end <= seqno {
                            continue;
                        }
                        if first != seqno.plus(1) {
                            return Err(too_old());
                        }
                        self.move_to(wal_state.id, end, self.wal.trail());
                        return Ok(Some(batch));
                    }
                }
                Some(head) if head.kind != FrameKind::End => {
                    self.wal.advance(&head);
                    continue;
                }
                _ => {}
            }

            // This WAL has no more readable frames.
            let is_ended = is_over || head.is_some_and(|head| head.kind == FrameKind::End);
            let next = self.durable.history.wals.keys().copied().find(|number| *number > wal);
            match (next, &self.wal.file) {
                (Some(next), _) if is_ended || wal_state.dropped_at.is_some() => {
                    self.switch_wal(next)?
                }
                (_, Some(_)) if is_synced && !is_ended => {
                    // Report corruption only if the WAL still exists and was not replaced, for
                    // example by a restore. A copy with the same frames so far may have grown.
                    let file = self.dir.reopen(&self.wal)?.ok_or_else(too_old)?;
                    self.wal.file = Some(Arc::clone(&file));
                    let has_grown = head.is_none() && self.wal.head()?.is_some();
                    if !has_grown {
                        let detail = "a record that was synced cannot be read";
                        return Err(Error::corruption(file.path(), offset, detail));
                    }
                }
                _ if self.durable.history.flushed > seqno => return Err(too_old()),
                _ => break,
            }
        }
        Ok(None)
    }

    /// Moves from a fully read WAL to the WAL `number`. That file is opened by name, so this checks
    /// that it is the expected WAL and not, for example, one from a restored copy.
    fn switch_wal(&mut self, number: FileNumber) -> Result<()> {
        let next = self.dir.wal(number)?;
        let previous = self.wal.number;
        let seqno = self.at.seqno;
        let is_gone = self.notifier.is_none() && self.dir.reopen(&self.wal)?.is_none();
        if is_gone {
            self.durable.read_until_dropped(&self.dir, previous)?;
        }
        let state_of = |wal| self.durable.history.wals.get(&wal).copied().ok_or_else(too_old);
        let wal_state = state_of(previous)?;
        let next_state = state_of(number)?;

        let has_batch = self.at.trail.last > 0;
        // A batch beyond the end that recovery recorded is valid if the file still has it: it was
        // synced just before the crash, and recovery copied it to the next WAL. If the file is
        // gone, the batch may instead be from before a restore.
        let is_past_end = wal_state.end.is_some_and(|end| self.at.trail.last >= end);
        let is_abandoned = (is_past_end && (is_gone || self.wal.file.is_none()))
            || (is_gone && wal_state.dropped_at < Some(seqno));
        let is_next_replaced = next.file.is_some() && next.tail.id != next_state.id;
        if (has_batch && is_abandoned) || is_next_replaced {
            return Err(replaced());
        }

        // A flush drops all WALs of a memtable together, and records its last sequence number in
        // `dropped_at`. If the feed leaves the last of these WALs before it reaches that sequence
        // number, it has missed writes.
        let wals = &mut self.durable.history.wals;
        *wals = wals.split_off(&number);
        if wal_state.dropped_at > Some(seqno)
            && wals.values().all(|it| it.dropped_at != wal_state.dropped_at)
        {
            return Err(too_old());
        }

        self.wal = next;
        self.move_to(next_state.id, seqno, Trail::default());
        Ok(())
    }

    /// Reads the next chunk of SSTable data.
    fn read_chunk(&mut self) -> Result<WriteBatch> {
        let mut batch = WriteBatch::new();
        while batch.size_bytes() < CHUNK_SIZE
            && let Some(chunks) = &mut self.chunks
        {
            match chunks {
                TableChunks::Store(pairs) => match pairs.next().transpose()? {
                    Some((key, value)) => {
                        batch.put_with(StoredKey::from_stored(key), &value, value.attributes());
                    }
                    None => self.chunks = None,
                },
                TableChunks::Ingest { entries: Some(entries), .. } if entries.valid() => {
                    let (key, trailer) = entries.key();
                    if let Some(kind) = trailer.kind() {
                        batch.push(kind, key, entries.value());
                    }
                    entries.next()?;
                }
                TableChunks::Ingest { entries, tables } => match tables.pop() {
                    Some(table) => {
                        *entries = Some(Box::new(open_ingested_table(&self.dir, &table)?))
                    }
                    None => self.chunks = None,
                },
            }
        }
        Ok(batch)
    }

    fn read_change(&mut self) -> Result<Option<Change>> {
        loop {
            let is_chunk = self.chunks.is_some();
            let batch = if is_chunk { Some(self.read_chunk()?) } else { self.next_batch()? };
            let Some(batch) = batch.map(without_cluster_keys) else { return Ok(None) };
            if is_chunk || !batch.is_empty() {
                return Ok(Some(Change { batch, position: self.reached() }));
            }
        }
    }
}

impl Iterator for Changes {
    type Item = Result<Change>;

    fn next(&mut self) -> Option<Result<Change>> {
        if self.failure.is_some() {
            return None;
        }
        let change = self.read_change();
        if let Err(error) = &change {
            self.failure = Some(error.clone());
            self.chunks = None;
        }
        change.transpose()
    }
}

impl fmt::Debug for Changes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Changes").field("position", &self.reached()).finish_non_exhaustive()
    }
}

fn decode_batch(payload: &[u8]) -> Option<(SeqNo, WriteBatch)> {
    let BatchPayload { first, batch } = BatchPayload::decode(payload).ok()?;
    Some((first, WriteBatch::from_bytes(batch).ok()?))
}

/// Removes a cluster server's own keys from a batch. A copy that contained them would assume that
/// server's identity.
fn without_cluster_keys(batch: WriteBatch) -> WriteBatch {
    if !batch.ops().any(|op| op.key().starts_with(CLUSTER_KEYS)) {
        return batch;
    }
    let mut rest = WriteBatch::new();
    for op in batch.ops().filter(|op| !op.key().starts_with(CLUSTER_KEYS)) {
        rest.push(op.kind(), op.key(), op.value());
    }
    rest
}

/// Opens an iterator over an ingested SSTable, which is either still live or retained for the feed.
fn open_ingested_table(dir: &FeedDir, meta: &TableMeta) -> Result<TableIter> {
    for name in [filename::table(meta.number), filename::table_kept(meta.number)] {
        match Table::open(dir.vfs(), &dir.files.path(name), meta, None) {
            Err(error) if error.is_not_found() => {}
            table => {
                let mut entries = TableIter::new(Arc::new(table?)).without_caching();
                entries.first()?;
                return Ok(entries);
            }
        }
    }
    Err(too_old())
}
