//! A node's Raft log. It is a separate store whose keys are the entries' indexes. Recent entries
//! are also cached in memory.
//!
//! Raft's writes are submitted to the store in order, and only a vote waits for its fsync. For
//! entries, Raft continues at once and gets a callback when they are durable. After a failed write
//! nothing else is written, so the log has no holes.

use std::collections::VecDeque;
use std::fmt;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::stream::{self, Stream, TryStreamExt};
use openraft::RaftLogReader;
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use openraft::type_config::alias::{EntryOf, LogIdOf, VoteOf};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::{Notify, oneshot};
use tokio::task::block_in_place;

use super::entry::{LogPlace, NodeIdentity, RaftTypes, decoded, encoded, from_json, to_json};
use super::{failed, wrong};
use crate::{Db, Durability, Error, Options, Result, SeqNo, Snapshot, Transaction};

const VOTE: &str = "vote";
const PURGED: &str = "purged";
const NODE: &str = "node";
const BIRTH: &str = "birth";

/// Bytes of recent entries that are kept in memory, for servers that are slightly behind.
const KEPT_SIZE: usize = 16 << 20;

/// Bytes of entries that are read for one message.
pub(super) const READ_SIZE: usize = 4 << 20;

/// Returns the key of an entry: its index in zero-padded decimal, so that every tool shows the
/// entries in order.
fn key(index: u64) -> String {
    format!("{index:020}")
}

/// Whether a store is the Raft log of a server in a cluster.
#[must_use]
pub fn is_raft_log(db: &Db) -> bool {
    owner_in(db).is_ok_and(|owner| owner.is_some())
}

/// Returns the identity of the server that owns the Raft log in `db`.
pub(super) fn owner_in(db: &Db) -> Result<Option<NodeIdentity>> {
    db.get(NODE)?.map(|it| from_json(&it).map_err(wrong)).transpose()
}

/// Returns the creation time of the Raft log's directory, as recorded in the log. 0 means that the
/// server must not use this log again.
pub(super) fn birth_in(db: &Db) -> Result<Option<u64>> {
    db.get(BIRTH)?.map(|it| from_json(&it).map_err(wrong)).transpose()
}

/// A node's Raft log. Clones refer to the same log.
#[derive(Clone)]
pub struct RaftLog {
    db: Arc<Db>,
    shared: Arc<SharedLog>,
}

/// State shared between the Raft log and the threads of its store.
#[derive(Default)]
struct SharedLog {
    ends: Mutex<LogEnds>,
    /// Signalled after each write, failed or not.
    told: Notify,
    /// How many writes were submitted.
    submitted: AtomicU64,
    last_turn: Mutex<LastTurn>,
    /// The index of the last entry that the state machine has applied.
    applied: Arc<AtomicU64>,
}

/// The number of the last write that ran, and the store's last sequence number after it. If either
/// is not as expected when the next write runs, an earlier write failed.
#[derive(Default)]
struct LastTurn {
    number: u64,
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
    /// The index after the last entry that has been written to the store.
    written: u64,
    /// The number of truncations so far. An append that was submitted before a truncation must not
    /// advance `written` when it completes.
    cuts: u64,
    /// A write failed, so nothing else is written.
    has_failed: bool,
}

#[derive(Debug, Serialize, Deserialize)]
struct StoredVote {
    term: u64,
    node: u64,
    committed: bool,
}

impl LogEnds {
    fn shrink(&mut self) {
        while self.tail_size > KEPT_SIZE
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
    pub fn open(dir: &Path, options: Options) -> Result<RaftLog> {
        let db = options.open(dir)?;
        let no_log = |why: io::Error| Error::InvalidArgument(format!("{}: {why}", dir.display()));
        let mut ends = LogEnds::default();
        if let Some(vote) = db.get(VOTE)? {
            let StoredVote { term, node, committed } = from_json(&vote).map_err(no_log)?;
            let mut vote = VoteOf::<RaftTypes>::new(term, node);
            vote.committed = committed;
            ends.vote = Some(vote);
        }
        if let Some(purged) = db.get(PURGED)? {
            ends.purged = Some(from_json::<LogPlace>(&purged).map_err(no_log)?.id());
        }
        ends.last = ends.purged;
        if let Some(pair) = db.range(key(0)..=key(u64::MAX)).next_back() {
            let (name, entry) = pair?;
            let index = str::from_utf8(&name).ok().and_then(|name| name.parse().ok());
            let index = index.ok_or_else(|| no_log(failed("its keys are no indexes")))?;
            ends.last = ends.last.max(Some(decoded(index, &entry).map_err(no_log)?.log_id));
        }
        ends.written = ends.last.map_or(0, |last| last.index + 1);
        let last_turn = Mutex::new(LastTurn { number: 0, seqno: db.stats().last_seqno });
        let shared = SharedLog { ends: Mutex::new(ends), last_turn, ..SharedLog::default() };
        Ok(RaftLog { db: Arc::new(db), shared: Arc::new(shared) })
    }

    /// Returns the identity of the server that owns this log, or `None` if it was never set.
    ///
    /// # Errors
    /// When the identity cannot be read.
    pub fn owner(&self) -> Result<Option<NodeIdentity>> {
        owner_in(&self.db)
    }

    /// Sets the owner, durably.
    ///
    /// # Errors
    /// As [`Db::put`].
    pub fn set_owner(&self, owner: &NodeIdentity) -> io::Result<()> {
        self.note(NODE, owner)
    }

    /// Returns the recorded creation time of the log's directory.
    pub(super) fn birth(&self) -> Result<Option<u64>> {
        birth_in(&self.db)
    }

    /// Durably records the creation time of the log's directory.
    pub(super) fn set_birth(&self, birth: u64) -> io::Result<()> {
        self.note(BIRTH, &birth)
    }

    fn note(&self, name: &'static str, value: &impl Serialize) -> io::Result<()> {
        let (tell, told) = std::sync::mpsc::channel();
        let stored = to_json(value)?;
        let write = move |tx: &mut Transaction| {
            tx.put(name, &stored);
        };
        self.submit(Durability::Sync, write, move |written| drop(tell.send(written)))?;
        told.recv().map_err(failed)?
    }

    /// The approximate size in bytes of the entries from an index on.
    pub(super) fn size_from(&self, index: u64) -> io::Result<u64> {
        self.db.approximate_size(key(index)..=key(u64::MAX)).map_err(failed)
    }

    /// Queues a write behind all earlier ones, and passes its result to `done`.
    fn submit(
        &self,
        durability: Durability,
        mut write: impl FnMut(&mut Transaction) + Send + 'static,
        done: impl FnOnce(io::Result<()>) + Send + 'static,
    ) -> io::Result<()> {
        let shared = Arc::clone(&self.shared);
        let before = shared.submitted.fetch_add(1, Ordering::Relaxed);
        let work = move |tx: &mut Transaction| -> Result<()> {
            let mut last = shared.last_turn.lock();
            if (last.number, last.seqno) != (before, tx.last_seqno()) {
                let why = "an earlier write failed: the log has to be opened again";
                return Err(Error::Poisoned(why.to_owned()));
            }
            write(tx);
            *last = LastTurn { number: before + 1, seqno: tx.last_seqno() };
            Ok(())
        };
        let shared = Arc::clone(&self.shared);
        let told = move |written: Result<()>| {
            shared.ends.lock().has_failed |= written.is_err();
            done(written.map_err(failed));
            shared.told.notify_waiters();
        };
        self.db.submit(durability, work, told).map_err(failed)
    }

    /// Returns the first durable entries of a range, and waits until there is at least one. Returns
    /// no entries if the log ends before the range. Only durable entries may be applied, because a
    /// store must not be ahead of its Raft log.
    async fn read_written(&self, from: u64, to: u64) -> io::Result<Vec<EntryOf<RaftTypes>>> {
        loop {
            let mut told = pin!(self.shared.told.notified());
            told.as_mut().enable();
            let written = {
                let ends = self.shared.ends.lock();
                if ends.last.is_none_or(|last| last.index < from) {
                    return Ok(Vec::new());
                }
                if ends.has_failed {
                    return Err(failed("the Raft log could not be written"));
                }
                ends.written
            };
            if written > from {
                return self.read(from, to.min(written), READ_SIZE);
            }
            told.await;
        }
    }

    /// Returns the index of the last entry, or 0 if there is none.
    pub(super) fn last_index(&self) -> u64 {
        self.shared.ends.lock().last.map_or(0, |last| last.index)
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

    /// Discards the log if the store is ahead of it. If the power failed after a snapshot was
    /// installed, the log may still hold the entries that the snapshot replaced.
    pub(super) fn give_way_to(&self, applied: LogIdOf<RaftTypes>) -> io::Result<()> {
        let has_purged = self.shared.ends.lock().purged >= Some(applied);
        let is_same = |it: &EntryOf<RaftTypes>| it.log_id == applied;
        if has_purged || self.read(applied.index, applied.index + 1, READ_SIZE)?.iter().any(is_same)
        {
            return Ok(());
        }
        self.cut_after(Some(applied))?;
        self.forget(applied)
    }

    /// Truncates the log after an entry.
    fn cut_after(&self, last: Option<LogIdOf<RaftTypes>>) -> io::Result<()> {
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
            ends.cuts += 1;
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
    fn forget(&self, upto: LogIdOf<RaftTypes>) -> io::Result<()> {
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
        let purged = to_json(&LogPlace::of(&upto))?;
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
        let (from, to, tail, view): (u64, u64, Vec<_>, Option<Snapshot>) = {
            let ends = self.shared.ends.lock();
            let from = from.max(ends.purged.map_or(0, |purged| purged.index + 1));
            let to = to.min(ends.last.map_or(0, |last| last.index + 1));
            let first = ends.tail.front().map_or(u64::MAX, |(entry, _)| entry.log_id.index);
            let place =
                |index: u64| (index.max(first) - first).min(ends.tail.len() as u64) as usize;
            let mut left = size_max;
            let tail = ends.tail.range(place(from)..place(to.max(from))).take_while(|(_, size)| {
                let has_room = left > 0;
                left = left.saturating_sub(*size);
                has_room
            });
            let view = (from < to.min(first)).then(|| self.db.snapshot());
            (from, to.min(first), tail.cloned().collect(), view)
        };
        let older = view.map(|view| block_in_place(|| read_older(&view, from, to, size_max)));
        let (mut entries, mut size) = older.transpose()?.unwrap_or_default();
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
    view: &Snapshot,
    from: u64,
    to: u64,
    size_max: usize,
) -> io::Result<(Vec<EntryOf<RaftTypes>>, usize)> {
    let (mut entries, mut size) = (Vec::new(), 0);
    for (index, pair) in (from..).zip(view.range(key(from)..key(to))) {
        let (name, bytes) = pair.map_err(failed)?;
        if name != key(index).as_bytes() {
            return Err(failed(format!("the Raft log lacks entry {index}")));
        }
        size += bytes.len();
        entries.push(decoded(index, &bytes)?);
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
        let pieces = stream::try_unfold((self.clone(), from), move |(log, from)| async move {
            if from >= to {
                return Ok::<_, io::Error>(None);
            }
            let entries = log.read_written(from, to).await?;
            let next = entries.last().map(|last| last.log_id.index + 1);
            Ok(next.map(|next| (stream::iter(entries.into_iter().map(Ok)), (log, next))))
        });
        Box::pin(pieces.try_flatten())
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
        let (term, node) = (vote.leader_id.term, vote.leader_id.node_id);
        let stored = to_json(&StoredVote { term, node, committed: vote.committed })?;
        let (tell, told) = oneshot::channel();
        let write = move |tx: &mut Transaction| {
            tx.put(VOTE, &stored);
        };
        // If the caller has stopped waiting, the result is dropped.
        self.submit(Durability::Sync, write, |written| drop(tell.send(written)))?;
        told.await.map_err(failed)??;
        self.shared.ends.lock().vote = Some(*vote);
        Ok(())
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<RaftTypes>) -> io::Result<()>
    where
        I: IntoIterator<Item = EntryOf<RaftTypes>> + Send,
        I::IntoIter: Send,
    {
        let mut pairs = Vec::new();
        let (cuts, written) = {
            let mut ends = self.shared.ends.lock();
            for entry in entries {
                let bytes = encoded(&entry)?;
                let (index, size) = (entry.log_id.index, bytes.len());
                pairs.push((key(index), bytes));
                ends.last = Some(entry.log_id);
                ends.tail_size += size;
                ends.tail.push_back((entry, size));
            }
            (ends.cuts, ends.last.map_or(0, |last| last.index + 1))
        };
        let write = move |tx: &mut Transaction| {
            for (key, entry) in &pairs {
                tx.put(key, entry);
            }
        };
        let shared = Arc::clone(&self.shared);
        let done = move |result: io::Result<()>| {
            let mut ends = shared.ends.lock();
            if result.is_ok() && ends.cuts == cuts {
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
            return Err(failed(
                "the others have replaced writes that this server's store has: let a new server take its place (beach cluster remove)",
            ));
        }
        self.cut_after(last)
    }

    async fn purge(&mut self, upto: LogIdOf<RaftTypes>) -> io::Result<()> {
        self.forget(upto)
    }
}
