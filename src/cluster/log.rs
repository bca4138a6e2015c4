//! A node's Raft log. It is a separate store whose keys are the entries' indexes. Recent entries
//! are also cached in memory.
//!
//! Raft's writes are submitted to the store in order, and only a vote waits for its fsync. For
//! entries, Raft continues at once and gets a callback when they are durable. After a failed write
//! nothing else is written, so the log has no gaps in its indexes.

use std::collections::VecDeque;
use std::fmt;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::stream::{self, Stream, TryStreamExt};
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use openraft::type_config::alias::{EntryOf, LogIdOf, VoteOf};
use openraft::{EntryPayload, RaftLogReader};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::{Notify, oneshot};

use super::entry::{
    NodeIdentity, RaftTypes, StoredLogId, decode_entry, encode_entry, from_json, to_json,
};
use super::{blocking, invalid_argument, io_error};
use crate::{Clock, Db, Durability, Error, Options, Result, SeqNo, Snapshot, Transaction};

pub(super) const VOTE: &str = "vote";
pub(super) const PURGED: &str = "purged";
pub(crate) const NODE: &str = "node";
pub(super) const BIRTH: &str = "birth";

/// The log's memory budget is divided by this number to give the size of its cache of recent entries.
const CACHE_DIVISOR: u64 = 16;

/// Bytes of entries that are read for one message.
pub(super) const READ_SIZE: usize = 4 << 20;

/// Returns the key of an entry: its index in zero-padded decimal, so that every tool shows the
/// entries in order.
fn key(index: u64) -> String {
    format!("{index:020}")
}

/// Whether a store is the Raft log of a server in a cluster.
#[must_use]
pub(crate) fn is_raft_log(db: &Db) -> bool {
    owner_in(db).is_ok_and(|owner| owner.is_some())
}

/// Whether a value of the key [`NODE`] is a server's identity, which makes its store a Raft log.
pub(crate) fn is_raft_log_owner(value: &[u8]) -> bool {
    from_json::<NodeIdentity>(value).is_ok()
}

/// Returns the identity of the server that owns the Raft log in `db`.
pub(super) fn owner_in(db: &Db) -> Result<Option<NodeIdentity>> {
    db.get(NODE)?.map(|it| from_json(&it).map_err(invalid_argument)).transpose()
}

/// Returns the creation time of the Raft log's directory, as recorded in the log. 0 means that the
/// server must not use this log again.
pub(super) fn dir_creation_time_in(db: &Db) -> Result<Option<u64>> {
    db.get(BIRTH)?.map(|it| from_json(&it).map_err(invalid_argument)).transpose()
}

/// A node's Raft log. Clones refer to the same log.
#[derive(Clone)]
pub(crate) struct RaftLog {
    db: Arc<Db>,
    shared: Arc<SharedLog>,
    /// See [`RaftLog::without_streamed_batches`].
    omits_batches: bool,
}

impl fmt::Debug for RaftLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RaftLog").finish_non_exhaustive()
    }
}

/// State shared between the Raft log and the threads of its store.
#[derive(Default)]
struct SharedLog {
    ends: Mutex<LogEnds>,
    /// Signalled after each write, failed or not.
    write_done: Notify,
    /// Held while a write is numbered and queued, so that both happen in the same order.
    submit_lock: Mutex<()>,
    /// How many writes were submitted.
    submitted: AtomicU64,
    /// How many writes have finished, failed or not.
    finished: AtomicU64,
    last_write: Mutex<LastWrite>,
    /// The index of the last entry that the state machine has applied.
    applied: Arc<AtomicU64>,
}

/// The state after the most recent write. The next write compares it with the expected state. A
/// mismatch means that an earlier write failed.
#[derive(Default)]
struct LastWrite {
    /// The write's position in submission order, counted from 1.
    number: u64,
    /// The store's last sequence number after the write.
    seqno: SeqNo,
}

/// The first and last log ids, the vote, and the cache of recent entries.
#[derive(Default)]
struct LogEnds {
    purged: Option<LogIdOf<RaftTypes>>,
    last: Option<LogIdOf<RaftTypes>>,
    vote: Option<VoteOf<RaftTypes>>,
    /// The most recent entries, without gaps, and their sizes. Entries from index `written` on
    /// cannot be read from the store yet.
    tail: VecDeque<(EntryOf<RaftTypes>, usize)>,
    tail_size: usize,
    /// The bytes of written entries that stay in `tail`, for servers that are slightly behind.
    cache_size: usize,
    /// The index after the last entry that has been written to the store.
    written: u64,
    /// The number of truncations so far. An append that was submitted before a truncation must not
    /// advance `written` when it completes.
    truncations: u64,
    /// Whether a write has failed. Nothing else is written after that.
    has_failed: bool,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct StoredVote {
    pub(super) term: u64,
    pub(super) node: u64,
    pub(super) committed: bool,
}

impl LogEnds {
    fn shrink(&mut self) {
        while self.tail_size > self.cache_size
            && let Some((entry, size)) = self.tail.front()
            && entry.log_id.index < self.written
        {
            self.tail_size -= size;
            self.tail.pop_front();
        }
    }
}

impl RaftLog {
    /// Opens the log in a directory, or creates one there.
    ///
    /// # Errors
    /// As [`Options::open`]; [`Error::InvalidArgument`] when that store is not a Raft log.
    pub(crate) fn open(dir: &Path, options: Options) -> Result<RaftLog> {
        // A store that follows the system clock writes its time when that clock goes back. `submit`
        // would take that write for a sign of an earlier failure.
        let db = options.clock(Clock::Written).open(dir)?;
        let no_log = |why: io::Error| Error::InvalidArgument(format!("{}: {why}", dir.display()));

        let cache_size = (db.stats().memory.budget / CACHE_DIVISOR) as usize;
        let mut ends = LogEnds { cache_size, ..LogEnds::default() };
        if let Some(vote) = db.get(VOTE)? {
            let StoredVote { term, node, committed } = from_json(&vote).map_err(no_log)?;
            let mut vote = VoteOf::<RaftTypes>::new(term, node);
            vote.committed = committed;
            ends.vote = Some(vote);
        }
        if let Some(purged) = db.get(PURGED)? {
            ends.purged = Some(from_json::<StoredLogId>(&purged).map_err(no_log)?.id());
        }

        ends.last = ends.purged;
        if let Some(pair) = db.range(key(0)..=key(u64::MAX)).next_back() {
            let (name, entry) = pair?;
            let index = str::from_utf8(&name).ok().and_then(|name| name.parse().ok());
            let index = index.ok_or_else(|| {
                no_log(io_error("not a Raft log: its keys are not entry indexes"))
            })?;
            ends.last = ends.last.max(Some(decode_entry(index, &entry).map_err(no_log)?.log_id));
        }
        ends.written = ends.last.map_or(0, |last| last.index + 1);

        let last_write = Mutex::new(LastWrite { number: 0, seqno: db.stats().last_seqno });
        let shared = SharedLog { ends: Mutex::new(ends), last_write, ..SharedLog::default() };
        Ok(RaftLog { db: Arc::new(db), shared: Arc::new(shared), omits_batches: false })
    }

    /// Returns a handle whose `entries_stream` yields a blank entry for each proposal. openraft collects
    /// that whole stream before it applies anything, which would load a member's backlog into memory.
    /// The state machine of a running member reads each entry itself instead.
    pub(super) fn without_streamed_batches(&self) -> RaftLog {
        RaftLog { omits_batches: true, ..self.clone() }
    }

    /// Returns the entry with this id.
    pub(super) fn entry(&self, id: LogIdOf<RaftTypes>) -> io::Result<EntryOf<RaftTypes>> {
        let found = self.read(id.index, id.index + 1, READ_SIZE)?.pop();
        let found = found.filter(|entry| entry.log_id == id);
        found.ok_or_else(|| io_error(format!("entry {} is missing from the Raft log", id.index)))
    }

    /// Returns the identity of the server that owns this log, or `None` if it was never set.
    ///
    /// # Errors
    /// When the identity cannot be read.
    pub(crate) fn owner(&self) -> Result<Option<NodeIdentity>> {
        owner_in(&self.db)
    }

    /// Sets the owner, durably.
    ///
    /// # Errors
    /// As [`Db::put`].
    pub(crate) fn set_owner(&self, owner: &NodeIdentity) -> io::Result<()> {
        self.put_synced(NODE, owner)
    }

    /// Returns the recorded creation time of the log's directory.
    pub(super) fn birth(&self) -> Result<Option<u64>> {
        dir_creation_time_in(&self.db)
    }

    /// Durably records the creation time of the log's directory.
    pub(super) fn set_dir_creation_time(&self, birth: u64) -> io::Result<()> {
        self.put_synced(BIRTH, &birth)
    }

    fn put_synced(&self, name: &'static str, value: &impl Serialize) -> io::Result<()> {
        let (sender, receiver) = std::sync::mpsc::channel();
        let stored = to_json(value)?;
        let write = move |tx: &mut Transaction| {
            tx.put(name, &stored);
        };
        self.submit(Durability::Sync, write, move |written| drop(sender.send(written)))?;
        receiver.recv().map_err(io_error)?
    }

    /// The approximate size in bytes of the entries from an index on.
    pub(super) fn size_from(&self, index: u64) -> io::Result<u64> {
        self.db.approximate_size(key(index)..=key(u64::MAX)).map_err(io_error)
    }

    /// The size of the log's SSTables and WALs, including purged entries that still take space.
    pub(super) fn disk_size(&self) -> u64 {
        let stats = self.db.stats();
        stats.levels.iter().map(|level| level.bytes).sum::<u64>()
            + stats.logs.map_or(0, |(_, size)| size)
    }

    /// Frees the disk space of the purged entries before an index. This blocks until it is done.
    pub(super) fn free_before(&self, index: u64) -> Result<()> {
        self.db.flush()?;
        self.db.compact(key(0)..key(index))
    }

    /// Whether the log's store still has an entry with this index or a lower one.
    pub(super) fn has_entries_through(&self, index: u64) -> Result<bool> {
        Ok(self.db.range(key(0)..=key(index)).next().transpose()?.is_some())
    }

    /// Removes all purged and truncated entries from the files. This blocks until it is done.
    pub(super) fn erase_history(&self) -> Result<()> {
        self.db.erase_history()
    }

    /// Returns the position of the oldest write that has not finished, if there is one.
    pub(super) fn oldest_waiting_write(&self) -> Option<u64> {
        let finished = self.shared.finished.load(Ordering::Relaxed);
        (self.shared.submitted.load(Ordering::Relaxed) > finished).then_some(finished)
    }

    /// Queues a write behind all earlier ones, and passes its result to `done`.
    fn submit(
        &self,
        durability: Durability,
        mut write: impl FnMut(&mut Transaction) + Send + 'static,
        done: impl FnOnce(io::Result<()>) + Send + 'static,
    ) -> io::Result<()> {
        let shared = Arc::clone(&self.shared);
        let _in_order = self.shared.submit_lock.lock();
        let before = shared.submitted.fetch_add(1, Ordering::Relaxed);

        let work = move |tx: &mut Transaction| -> Result<()> {
            let mut last = shared.last_write.lock();
            if (last.number, last.seqno) != (before, tx.last_seqno()) {
                let why = "an earlier write failed: the Raft log must be reopened";
                return Err(Error::Poisoned(why.to_owned()));
            }
            write(tx);
            *last = LastWrite { number: before + 1, seqno: tx.last_seqno() };
            Ok(())
        };

        let shared = Arc::clone(&self.shared);
        let on_complete = move |written: Result<()>| {
            shared.finished.fetch_add(1, Ordering::Relaxed);
            shared.ends.lock().has_failed |= written.is_err();
            done(written.map_err(io_error));
            shared.write_done.notify_waiters();
        };
        self.db.submit(durability, work, on_complete).map_err(io_error)
    }

    /// Returns the first durable entries of a range, and waits until there is at least one. Returns
    /// no entries if the log ends before the range. Only durable entries may be applied, because a
    /// store must not be ahead of its Raft log.
    async fn read_durable(&self, from: u64, to: u64) -> io::Result<Vec<EntryOf<RaftTypes>>> {
        loop {
            let mut notified = pin!(self.shared.write_done.notified());
            notified.as_mut().enable();
            let written = {
                let ends = self.shared.ends.lock();
                if ends.last.is_none_or(|last| last.index < from) {
                    return Ok(Vec::new());
                }
                if ends.has_failed {
                    return Err(io_error("the Raft log could not be written"));
                }
                ends.written
            };
            if written > from {
                return self.read(from, to.min(written), READ_SIZE);
            }
            notified.await;
        }
    }

    /// Returns the index of the last entry, or 0 if there is none.
    pub(super) fn last_index(&self) -> u64 {
        self.shared.ends.lock().last.map_or(0, |last| last.index)
    }

    /// Returns the term in which a leader has created the last entry, or 0 if there is none.
    pub(super) fn last_term(&self) -> u64 {
        self.shared.ends.lock().last.map_or(0, |last| last.leader_id.term)
    }

    /// The last vote that is durable.
    pub(super) fn last_vote(&self) -> Option<VoteOf<RaftTypes>> {
        self.shared.ends.lock().vote
    }

    /// Returns the shared cell in which the state machine publishes the index of the last applied
    /// entry.
    pub(super) fn applied(&self) -> Arc<AtomicU64> {
        Arc::clone(&self.shared.applied)
    }

    /// Discards the log if it does not match the data store. `applied` is the last entry applied to
    /// that store, and the log must either contain it or have purged it. A mismatch can follow a
    /// power failure after a snapshot was installed: the log may still hold the entries that the
    /// snapshot replaced.
    pub(super) fn reconcile_with_applied(&self, applied: LogIdOf<RaftTypes>) -> io::Result<()> {
        let has_purged = self.shared.ends.lock().purged >= Some(applied);
        let is_same = |it: &EntryOf<RaftTypes>| it.log_id == applied;
        if has_purged || self.read(applied.index, applied.index + 1, READ_SIZE)?.iter().any(is_same)
        {
            return Ok(());
        }
        self.delete_after(Some(applied))?;
        self.delete_through(applied)
    }

    /// Truncates the log after an entry.
    fn delete_after(&self, last: Option<LogIdOf<RaftTypes>>) -> io::Result<()> {
        let from = last.map_or(0, |last| last.index + 1);
        {
            let mut ends = self.shared.ends.lock();
            if ends.last.is_none_or(|last| last.index < from) {
                return Ok(());
            }
            while let Some((_, size)) = ends.tail.pop_back_if(|(it, _)| it.log_id.index >= from) {
                ends.tail_size -= size;
            }
            ends.last = last.max(ends.purged);
            ends.written = ends.written.min(from);
            ends.truncations += 1;
        }
        // No fsync is needed, since later writes are ordered after this one. If the truncation is
        // lost, the store is ahead of the log at the next start: see `reconcile_with_applied`.
        let write = move |tx: &mut Transaction| {
            tx.delete_range(key(from)..=key(u64::MAX));
        };
        self.submit(Durability::Buffered, write, drop)
    }

    /// Purges the entries up to and including `upto`. They must already be durable in the data
    /// store.
    fn delete_through(&self, upto: LogIdOf<RaftTypes>) -> io::Result<()> {
        let from = {
            let mut ends = self.shared.ends.lock();
            while let Some((_, size)) =
                ends.tail.pop_front_if(|(entry, _)| entry.log_id.index <= upto.index)
            {
                ends.tail_size -= size;
            }
            let before = ends.purged.replace(upto);
            ends.last = ends.last.max(Some(upto));
            before.map_or(0, |before| before.index + 1)
        };
        let purged = to_json(&StoredLogId::of(&upto))?;
        let write = move |tx: &mut Transaction| {
            tx.delete_range(key(from)..=key(upto.index)).put(PURGED, &purged);
        };
        self.submit(Durability::Buffered, write, drop)
    }

    /// Returns a consistent view of the entries in a range: recent entries come from memory, older
    /// entries from a snapshot of the store.
    pub(super) fn read(
        &self,
        from: u64,
        to: u64,
        size_max: usize,
    ) -> io::Result<Vec<EntryOf<RaftTypes>>> {
        let ends = self.shared.ends.lock();
        let from = from.max(ends.purged.map_or(0, |purged| purged.index + 1));
        let to = to.min(ends.last.map_or(0, |last| last.index + 1));
        let first_cached = ends.tail.front().map_or(u64::MAX, |(entry, _)| entry.log_id.index);

        // Under the lock, copy the cached entries and take a snapshot for the older entries.
        let position =
            |index: u64| index.saturating_sub(first_cached).min(ends.tail.len() as u64) as usize;
        let mut tail = Vec::new();
        let mut room = size_max;
        for (entry, size) in ends.tail.range(position(from)..position(to.max(from))) {
            if room == 0 {
                break;
            }
            room = room.saturating_sub(*size);
            tail.push((entry.clone(), *size));
        }
        let older_to = to.min(first_cached);
        let snapshot = (from < older_to).then(|| self.db.snapshot());
        drop(ends);

        let (mut entries, mut size) = match snapshot {
            Some(snapshot) => blocking(|| read_older(&snapshot, from, older_to, size_max))?,
            None => (Vec::new(), 0),
        };
        for (entry, its_size) in tail {
            if size > size_max {
                break;
            }
            size += its_size;
            entries.push(entry);
        }
        Ok(entries)
    }
}

/// Reads the entries of a range from a snapshot, and returns them with their total size. Stops
/// after the entry that exceeds `size_max`.
fn read_older(
    snapshot: &Snapshot,
    from: u64,
    to: u64,
    size_max: usize,
) -> io::Result<(Vec<EntryOf<RaftTypes>>, usize)> {
    let mut entries = Vec::new();
    let mut size = 0;
    for (index, pair) in (from..).zip(snapshot.range(key(from)..key(to))) {
        let (name, bytes) = pair.map_err(io_error)?;
        if name != key(index).as_bytes() {
            return Err(io_error(format!("entry {index} is missing from the Raft log")));
        }
        size += bytes.len();
        entries.push(decode_entry(index, &bytes)?);
        if size > size_max {
            break;
        }
    }
    Ok((entries, size))
}

/// Converts a range to its first index and its exclusive end.
fn first_and_end(range: &impl RangeBounds<u64>) -> (u64, u64) {
    let from = match range.start_bound() {
        Bound::Included(from) => *from,
        Bound::Excluded(before) => before + 1,
        Bound::Unbounded => 0,
    };
    let to = match range.end_bound() {
        Bound::Included(last) => last.saturating_add(1),
        Bound::Excluded(to) => *to,
        Bound::Unbounded => u64::MAX,
    };
    (from, to)
}

impl RaftLogReader<RaftTypes> for RaftLog {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + fmt::Debug + Send>(
        &mut self,
        range: RB,
    ) -> io::Result<Vec<EntryOf<RaftTypes>>> {
        let (from, to) = first_and_end(&range);
        self.read(from, to, usize::MAX)
    }

    async fn entries_stream<RB: RangeBounds<u64> + Clone + fmt::Debug + Send>(
        &mut self,
        range: RB,
    ) -> impl Stream<Item = io::Result<EntryOf<RaftTypes>>> + Send {
        let (from, to) = first_and_end(&range);
        let chunks = stream::try_unfold((self.clone(), from), move |(log, from)| async move {
            if from >= to {
                return Ok::<_, io::Error>(None);
            }
            let mut entries = log.read_durable(from, to).await?;
            for entry in &mut entries {
                if log.omits_batches && matches!(entry.payload, EntryPayload::Normal(_)) {
                    entry.payload = EntryPayload::Blank;
                }
            }
            let next = entries.last().map(|last| last.log_id.index + 1);
            Ok(next.map(|next| (stream::iter(entries.into_iter().map(Ok)), (log, next))))
        });
        Box::pin(chunks.try_flatten())
    }

    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> io::Result<Vec<EntryOf<RaftTypes>>> {
        self.read(start, end, READ_SIZE)
    }

    async fn read_vote(&mut self) -> io::Result<Option<VoteOf<RaftTypes>>> {
        Ok(self.shared.ends.lock().vote)
    }
}

impl RaftLogStorage<RaftTypes> for RaftLog {
    type LogReader = RaftLog;

    async fn get_log_state(&mut self) -> io::Result<LogState<RaftTypes>> {
        let ends = self.shared.ends.lock();
        Ok(LogState { last_purged_log_id: ends.purged, last_log_id: ends.last })
    }

    async fn get_log_reader(&mut self) -> RaftLog {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &VoteOf<RaftTypes>) -> io::Result<()> {
        let stored = to_json(&StoredVote {
            term: vote.leader_id.term,
            node: vote.leader_id.node_id,
            committed: vote.committed,
        })?;
        let (sender, receiver) = oneshot::channel();
        let write = move |tx: &mut Transaction| {
            tx.put(VOTE, &stored);
        };
        // If the caller has stopped waiting, the result is dropped.
        self.submit(Durability::Sync, write, |written| drop(sender.send(written)))?;
        receiver.await.map_err(io_error)??;
        self.shared.ends.lock().vote = Some(*vote);
        Ok(())
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<RaftTypes>) -> io::Result<()>
    where
        I: IntoIterator<Item = EntryOf<RaftTypes>> + Send,
        I::IntoIter: Send,
    {
        let mut pairs = Vec::new();
        let (truncations, written) = {
            let mut ends = self.shared.ends.lock();
            for entry in entries {
                let bytes = encode_entry(&entry)?;
                let size = bytes.len();
                pairs.push((key(entry.log_id.index), bytes));
                ends.last = Some(entry.log_id);
                ends.tail_size += size;
                ends.tail.push_back((entry, size));
            }
            (ends.truncations, ends.last.map_or(0, |last| last.index + 1))
        };

        let write = move |tx: &mut Transaction| {
            for (key, entry) in &pairs {
                tx.put(key, entry);
            }
        };
        let shared = Arc::clone(&self.shared);
        let done = move |result: io::Result<()>| {
            let mut ends = shared.ends.lock();
            if result.is_ok() && ends.truncations == truncations {
                ends.written = written;
                ends.shrink();
            }
            drop(ends);
            callback.io_completed(result);
        };
        self.submit(Durability::Sync, write, done)
    }

    async fn truncate_after(&mut self, last: Option<LogIdOf<RaftTypes>>) -> io::Result<()> {
        if last.map_or(0, |last| last.index) < self.shared.applied.load(Ordering::Acquire) {
            return Err(io_error(
                "the other servers have replaced writes that this server has already applied: replace this server with a new one",
            ));
        }
        self.delete_after(last)
    }

    async fn purge(&mut self, upto: LogIdOf<RaftTypes>) -> io::Result<()> {
        self.delete_through(upto)
    }
}
