//! The feed of changes: batches from the logs, live and old, and ingests from their tables, in the order of their sequence
//! numbers.
//!
//! Invariants:
//! - Only what is `durable` is told, and in the writing process only once it can be read.
//! - Each change begins where the last one ended. If it cannot, the follower has to begin again: nothing is skipped silently.
//! - A follower only reads files. It takes no lock that a writer holds for long, and keeps nothing from being removed.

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
use crate::engine::write::bell::{Bell, NextWrite};
use crate::error::{Error, Result};
use crate::format::batch::WriteBatch;
use crate::format::frame::{BatchPayload, FrameKind};
use crate::format::keyspace::{KeyBounds, StoredKey};
use crate::format::names;
use crate::format::table::TableMeta;
use crate::table::{Table, TableIter};
use crate::types::{FileId, FileNumber, SeqNo};
use durable::{DurablePast, replaced, too_old};
use frames::{FollowedDir, FrameTail, Trail};

pub use position::ChangePosition;

/// What is in tables is told in pieces of about this many bytes.
const PIECE_SIZE: usize = 1 << 20;

/// The pause between two looks at what another process writes, in microseconds.
const PAUSE_US: u64 = 10_000;

/// How often [`Db::position`] starts again because a flush was faster.
const POSITION_ATTEMPTS_MAX: usize = 20;

/// How the stored keys begin in which a cluster's server notes its own progress.
const CLUSTER_KEYS: &[u8] = b"\xff\xff\x01raft ";

/// A batch or transaction as it was written, or a piece of an ingest.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Change {
    /// The operations, on stored keys, which [`Keyspace::split`](crate::Keyspace::split) takes apart. The store's own are
    /// among them, with its time and the names of keyspaces: so writing all batches to an empty store makes an exact copy.
    pub batch: WriteBatch,
    /// The position after it; `None` if more pieces of the same whole follow.
    pub position: Option<ChangePosition>,
}

/// Follows the durable writes of a store. As an iterator it ends when it has caught up, and goes on if it is asked again;
/// [`Changes::wait`] waits for more. After an error it yields nothing more.
///
/// ```
/// # fn main() -> beachdb::Result<()> {
/// # let dir = tempfile::tempdir().unwrap();
/// # let (db, copy) = (beachdb::Db::open(dir.path().join("a"))?, beachdb::Db::open(dir.path().join("b"))?);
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
pub struct Changes {
    dir: FollowedDir,
    /// The writer's, if it is in this process.
    bell: Option<Arc<Bell>>,
    past: DurablePast,
    log: FrameTail,
    /// What was told so far, or will have been with the last of `pieces`.
    at: ChangePosition,
    pieces: Option<TablePieces>,
    failure: Option<Error>,
    /// A batch of more bytes than this is not read; `wanted` then says how many it has.
    pub(crate) room: usize,
    pub(crate) wanted: usize,
    /// Whether it has stopped before a batch that is not known to be durable.
    #[cfg_attr(not(feature = "cli"), allow(dead_code, reason = "the tools ask a server to sync"))]
    pub(crate) awaits_sync: bool,
}

/// What is being told from tables.
enum TablePieces {
    Store(Box<Iter>),
    /// The table being read, and the others, the next one last.
    Ingest(Option<Box<TableIter>>, Vec<TableMeta>),
}

impl Db {
    /// Every durable write after `position`, ingests included, whole and in order. A buffered write is told once it has been
    /// synced or flushed. Works on a read-only handle too, whatever that shows itself.
    ///
    /// The changes come from the logs, so a follower costs writers nothing, and may fall behind by as much as is kept of
    /// them: see [`Options::old_logs_size`](crate::Options::old_logs_size).
    ///
    /// # Errors
    /// [`Error::BeginAgain`], here or from the iterator, if the position is too old, or is not in this store's history: start
    /// over with [`Db::changes`]. [`Error::Io`] and [`Error::Corruption`].
    pub fn changes_since(&self, position: ChangePosition) -> Result<Changes> {
        self.follow(position, Default::default())
    }

    /// Everything that leads from an empty store to this one: first what is in tables, in pieces like an ingest, and from
    /// there on as [`Db::changes_since`]. Until the last of those pieces it holds the store, like an iterator.
    ///
    /// # Errors
    /// As [`Db::changes_since`].
    pub fn changes(&self) -> Result<Changes> {
        let (mut changes, tables) = self.follow_tables()?;
        let (memtable, seqno) = (Memtable::new().0, tables.seqno);
        let view = SuperVersion {
            memtable,
            immutables: Vec::new(),
            version: tables.version,
            frozen_at: Some(seqno),
        };
        // With what has expired: the store's time is a write like any other, and may not be durable yet.
        let at = ReadPoint { seqno, now_ms: 0 };
        let pairs = Iter::of(&self.reader, Arc::new(view), at, KeyBounds::everything());
        changes.pieces = Some(TablePieces::Store(Box::new(pairs)));
        Ok(changes)
    }

    /// The position after the last durable write, for a follower that wants only what comes next. Reads the live logs.
    ///
    /// # Errors
    /// As [`Db::changes_since`].
    pub fn position(&self) -> Result<ChangePosition> {
        let read = || {
            let (mut changes, tables) = self.follow_tables()?;
            // A writer may be faster for good.
            while changes.at.seqno < tables.written && changes.step()?.is_some() {}
            Ok(changes.at)
        };
        // A flush may remove the logs while they are read, if none are retained.
        let mut attempts = std::iter::repeat_with(read).take(POSITION_ATTEMPTS_MAX);
        attempts.find(|it| !matches!(it, Err(Error::BeginAgain(_)))).unwrap_or_else(read)
    }

    /// Follows from where the tables end.
    fn follow_tables(&self) -> Result<(Changes, DurableTables)> {
        let tables = match &self.writer {
            Some(writer) => {
                writer.check_process()?;
                // Versions are published under this lock.
                let manifest = writer.manifest.lock();
                let version = Arc::clone(&writer.superversion.load().version);
                DurableTables::of(
                    manifest.state(),
                    manifest.position(),
                    version,
                    writer.visible_seqno(),
                )
            }
            None => self.reader.durable_tables()?,
        };
        let (seqno, log) = (tables.seqno, tables.log);
        let history = log.id.0 ^ self.reader.files.store.0 ^ seqno.0;
        let position = ChangePosition { seqno, log: log.number, history, trail: Trail::default() };
        let mut changes = self.follow(position, tables.manifest)?;
        let ingest = changes
            .past
            .ingests
            .iter()
            .map(|it| it.id)
            .find(|it| it.seqno == seqno && it.log == log.number);
        changes.at.trail.checksum = ingest.map_or(0, |it| it.checksum);
        Ok((changes, tables))
    }

    /// The manifest is known to be durable up to `manifest`.
    fn follow(&self, at: ChangePosition, manifest: (FileNumber, u64)) -> Result<Changes> {
        self.reader.check_process()?;
        if self.reader.has_plain_keys {
            return Err(Error::Outdated { path: self.reader.files.dir.clone() });
        }
        let bell = self.writer.as_ref().map(|writer| Arc::clone(&writer.bell));
        let by_path = bell.is_none().then(|| Arc::clone(&self.reader.options.vfs));
        let dir = FollowedDir { files: Arc::clone(&self.reader.files), by_path };
        let mut past = DurablePast::from(&dir, at.log, at.trail.last)?;
        past.promised(&dir, None, manifest)?;
        let log = dir.log(at.log)?;
        let (pieces, failure, room, wanted, awaits_sync) = (None, None, usize::MAX, 0, false);
        let mut changes =
            Changes { dir, bell, past, log, at, pieces, failure, room, wanted, awaits_sync };
        changes.ask_writer()?;
        while let Some(error) = changes.doubt_position()? {
            if !changes.past.look_ahead(&changes.dir)? {
                return Err(error);
            }
        }
        Ok(changes)
    }
}

impl Changes {
    /// The position after everything that it has yielded; `None` between the pieces of one whole, and after an error. It may
    /// also move on without a change, and the later one is good for longer.
    #[must_use]
    pub fn reached(&self) -> Option<ChangePosition> {
        (self.pieces.is_none() && self.failure.is_none()).then_some(self.at)
    }

    /// The next change, or `None` if there is none within `timeout`. The writing handle wakes its followers; those of a read-only
    /// one look at the end of the log a hundred times a second. Async code awaits [`Db::next_write`] instead.
    ///
    /// # Errors
    /// As [`Db::changes_since`], and [`Error::Closed`] when it has told everything of a handle that was closed.
    pub fn wait(&mut self, timeout: Duration) -> Result<Option<Change>> {
        let runtime = Arc::clone(&self.dir.files.runtime);
        let began_us = runtime.monotonic_us();
        loop {
            let (next, is_closed) = (self.next_write(), self.is_closed());
            self.failure.clone().map_or(Ok(()), Err)?;
            if let Some(change) = self.next() {
                return change.map(Some);
            }
            let left =
                timeout.saturating_sub(Duration::from_micros(runtime.monotonic_us() - began_us));
            match next {
                _ if is_closed => return Err(Error::Closed),
                _ if left.is_zero() => return Ok(None),
                Some(next) if !next.wait(left) => return Ok(None),
                Some(_) => {}
                None => runtime.sleep_us(PAUSE_US),
            }
        }
    }

    pub(crate) fn next_write(&self) -> Option<NextWrite> {
        self.bell.as_ref().map(Bell::listen)
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.bell.as_ref().is_some_and(|bell| bell.is_closed())
    }

    /// Why the position is not in this store's history, by what is known of that so far. Otherwise the log is read from there.
    fn doubt_position(&mut self) -> Result<Option<Error>> {
        let ChangePosition { seqno, log, history, trail } = self.at;
        let Some(fate) = self.past.history.logs.get(&log) else {
            let is_forgotten =
                self.past.history.logs.keys().next().is_some_and(|oldest| log < *oldest);
            return Ok(Some(if is_forgotten { too_old() } else { replaced() }));
        };
        let is_found = match (trail.last, trail.checksum) {
            _ if history != self.history(fate.id, seqno) => return Ok(Some(replaced())),
            (0, 0) => true,
            (0, checksum) => self
                .past
                .ingests
                .iter()
                .any(|it| (it.id.seqno, it.id.checksum) == (seqno, checksum)),
            _ => self.log.find(trail)?,
        };
        // The batch is gone with its log, or was never synced there: no matter if nothing came after it.
        let may_be_gone = trail.last > 0 && !is_found && fate.dropped_at.is_some();
        let is_gone = may_be_gone
            && (self.log.file.is_none()
                || fate.end.is_none_or(|end| trail.last < end)
                    && self.dir.log(log)?.breaks_off_by(trail.last)?);
        Ok(match fate.dropped_at.filter(|_| is_gone) {
            Some(flushed) if seqno < flushed => Some(too_old()),
            flushed if is_found || flushed == Some(seqno) => None,
            _ => Some(replaced()),
        })
    }

    fn history(&self, log: FileId, seqno: SeqNo) -> u64 {
        log.0 ^ self.dir.files.store.0 ^ seqno.0
    }

    fn move_to(&mut self, log: FileId, seqno: SeqNo, trail: Trail) {
        self.at = ChangePosition {
            seqno,
            log: self.log.number,
            history: self.history(log, seqno),
            trail,
        };
    }

    /// A writer in this process knows of syncs that have no mark yet.
    fn ask_writer(&mut self) -> Result<()> {
        if self.bell.is_none() {
            return Ok(());
        }
        let log = *self.dir.files.promises.log.lock();
        let manifest = *self.dir.files.promises.manifest.lock();
        self.past.promised(&self.dir, log, manifest)
    }

    /// Moves past the next batch and returns it; an empty one for an ingest, whose pieces come next.
    fn step(&mut self) -> Result<Option<WriteBatch>> {
        (self.awaits_sync, self.wanted) = (false, 0);
        self.ask_writer()?;
        loop {
            if let Some(batch) = self.read_known()? {
                self.awaits_sync = false;
                return Ok(Some(batch));
            }
            if self.wanted > 0 {
                return Ok(None);
            }
            if self.past.look_ahead(&self.dir)? {
                continue;
            }
            if self.bell.is_some() {
                return Ok(None);
            }
            if self.past.open_again(&self.dir)? {
                if self.log.number == self.past.ahead.number {
                    self.log.file.clone_from(&self.past.ahead.file);
                }
                // A copy that has taken the file's place may have grown since.
                if self.past.ahead.head()?.is_some() && self.past.look_ahead(&self.dir)? {
                    continue;
                }
                return Ok(None);
            }
            // Unless the log has been flushed and removed just now.
            if !self.past.look_ahead(&self.dir)? {
                return Err(replaced());
            }
        }
    }

    /// The same, as far as is known to be durable.
    fn read_known(&mut self) -> Result<Option<WriteBatch>> {
        let visible = self.bell.as_ref().map_or(SeqNo::MAX, |bell| bell.visible());
        // A write can be durable a moment before it is visible.
        let is_visible = self.at.seqno < visible;
        loop {
            let (log, offset, seqno) = (self.log.number, self.log.offset, self.at.seqno);
            let fate = *self.past.history.logs.get(&log).ok_or_else(too_old)?;
            while self.past.ingests.pop_front_if(|it| it.id.seqno <= seqno).is_some() {}
            if !is_visible && !self.past.ingests.is_empty() {
                break;
            }
            if let Some(mut ingest) = self.past.ingests.pop_front_if(|it| it.id.log <= log) {
                if ingest.after != Some(seqno) {
                    return Err(too_old());
                }
                ingest.tables.reverse();
                self.pieces = Some(TablePieces::Ingest(None, ingest.tables));
                self.move_to(
                    fate.id,
                    ingest.id.seqno,
                    Trail { checksum: ingest.id.checksum, ..Trail::default() },
                );
                return Ok(Some(WriteBatch::new()));
            }
            let is_over = fate.end.is_some_and(|end| offset >= end);
            let is_synced = fate.end.is_some() || (log, offset) < self.past.synced;
            let head = self.log.head()?.filter(|_| !is_over);
            match head {
                Some(head) if head.kind == FrameKind::Batch && !is_visible => break,
                Some(head) if head.kind == FrameKind::Batch => {
                    if !is_synced && fate.dropped_at.is_none() {
                        self.awaits_sync = true;
                        return Ok(None);
                    }
                    if head.size() > self.room {
                        self.wanted = head.size();
                        return Ok(None);
                    }
                    if let Some((first, batch)) = self.log.payload(&head)?.and_then(batch_of) {
                        let end =
                            SeqNo(first.0.saturating_add(batch.len() as u64).saturating_sub(1));
                        self.log.pass(&head);
                        // Recovery has written it a second time.
                        if end <= seqno {
                            continue;
                        }
                        if first != seqno.plus(1) {
                            return Err(too_old());
                        }
                        self.move_to(fate.id, end, self.log.trail());
                        return Ok(Some(batch));
                    }
                }
                Some(head) if head.kind != FrameKind::End => {
                    self.log.pass(&head);
                    continue;
                }
                _ => {}
            }
            // The log has no more.
            let is_ended = is_over || head.is_some_and(|head| head.kind == FrameKind::End);
            let next = self.past.history.logs.keys().copied().find(|number| *number > log);
            match (next, &self.log.file) {
                (Some(next), _) if is_ended || fate.dropped_at.is_some() => {
                    self.switch_log(next)?
                }
                (_, Some(file)) if is_synced && !is_ended => {
                    // It is corrupt only if the directory still has the same history.
                    self.dir.reopen(&self.log)?.ok_or_else(too_old)?;
                    return Err(Error::corruption(
                        file.path(),
                        offset,
                        "a record that was synced cannot be read",
                    ));
                }
                _ if self.past.history.flushed > seqno => return Err(too_old()),
                _ => break,
            }
        }
        Ok(None)
    }

    /// Leaves a log that was read to its end. The next one is opened by its name, so it may belong to another history.
    fn switch_log(&mut self, number: FileNumber) -> Result<()> {
        let (next, left, seqno) = (self.dir.log(number)?, self.log.number, self.at.seqno);
        let is_gone = self.bell.is_none() && self.dir.reopen(&self.log)?.is_none();
        if is_gone {
            self.past.read_until_dropped(&self.dir, left)?;
        }
        let fate_of = |log| self.past.history.logs.get(&log).copied().ok_or_else(too_old);
        let (fate, next_fate) = (fate_of(left)?, fate_of(number)?);
        let has_batch = self.at.trail.last > 0;
        let is_abandoned = fate.end.is_some_and(|end| self.at.trail.last >= end)
            || is_gone && fate.dropped_at < Some(seqno);
        if has_batch && is_abandoned || next.file.is_some() && next.id != next_fate.id {
            return Err(replaced());
        }
        // WALs that fed one memtable are dropped together. The last of them ends where the SSTables then end.
        let logs = &mut self.past.history.logs;
        *logs = logs.split_off(&number);
        if fate.dropped_at > Some(seqno) && logs.values().all(|it| it.dropped_at != fate.dropped_at)
        {
            return Err(too_old());
        }
        self.log = next;
        self.move_to(next_fate.id, seqno, Trail::default());
        Ok(())
    }

    /// The next piece of what is in tables.
    fn read_piece(&mut self) -> Result<WriteBatch> {
        let mut batch = WriteBatch::new();
        while let Some(pieces) = self.pieces.as_mut().filter(|_| batch.size_bytes() < PIECE_SIZE) {
            match pieces {
                TablePieces::Store(pairs) => match pairs.next().transpose()? {
                    Some((key, value)) => drop(batch.put_with(
                        StoredKey::from_stored(key),
                        &value,
                        value.attributes(),
                    )),
                    None => self.pieces = None,
                },
                TablePieces::Ingest(Some(entries), _) if entries.valid() => {
                    let (key, trailer) = entries.key();
                    trailer.kind().map(|kind| batch.push(kind, key, entries.value()));
                    entries.next()?;
                }
                TablePieces::Ingest(entries, tables) => match tables.pop() {
                    Some(table) => *entries = Some(Box::new(ingested(&self.dir, &table)?)),
                    None => self.pieces = None,
                },
            }
        }
        Ok(batch)
    }

    fn read_change(&mut self) -> Result<Option<Change>> {
        loop {
            let is_piece = self.pieces.is_some();
            let batch = if is_piece { Some(self.read_piece()?) } else { self.step()? };
            let Some(batch) = batch.map(without_cluster_keys) else { return Ok(None) };
            if is_piece || !batch.is_empty() {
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
            (self.failure, self.pieces) = (Some(error.clone()), None);
        }
        change.transpose()
    }
}

impl fmt::Debug for Changes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Changes").field("position", &self.reached()).finish_non_exhaustive()
    }
}

fn batch_of(payload: &[u8]) -> Option<(SeqNo, WriteBatch)> {
    let BatchPayload { first, batch } = BatchPayload::decode(payload).ok()?;
    Some((first, WriteBatch::from_bytes(batch).ok()?))
}

/// A copy that had them would take itself for that server.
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

/// The entries of an ingested table, which is in the tree still, or was kept.
fn ingested(dir: &FollowedDir, meta: &TableMeta) -> Result<TableIter> {
    for name in [names::table(meta.number), names::table_kept(meta.number)] {
        match Table::open(dir.vfs(), &dir.files.path(name), meta, None) {
            Err(error) if error.is_not_found() => {}
            table => {
                let mut entries = TableIter::new(Arc::new(table?)).without_caching();
                return entries.first().map(|()| entries);
            }
        }
    }
    Err(too_old())
}
