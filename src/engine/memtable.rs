//! The memtable: the newest entries, sorted, in memory.
//!
//! The memtable is a B+tree in an arena. One thread writes it, and any number of threads read it
//! without locks or retries. Entries are never changed or removed: an overwrite or a delete adds a
//! newer version, and all memory is freed at once when the last reader drops the memtable.
//!
//! The B+tree was faster than a skip list in benchmarks (`benches/memtable.rs`), because fifteen
//! neighbouring entries share the cache misses that a skip list pays for each entry. Most gets need
//! only the hash index that is kept beside the tree.
//!
//! A read sees every entry whose insert *happened before* the read began. The engine publishes the
//! visible sequence number with Release after the insert, and readers load it with Acquire before
//! they read the memtable. An entry with a higher sequence number may or may not be seen while its
//! insert is running. `get` filters such entries out, but users of the iterator must do that
//! themselves.

mod arena;
mod dead_runs;
mod entry;
mod hash_index;
mod node;
mod range_deletes;
#[cfg(all(feature = "server", unix))]
mod sample;
mod tree;

mod iter;
mod value;

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::{Mutex, RwLock};

use crate::format::batch;
use crate::format::key::Trailer;
use crate::format::range_tombstone::{RangeTombstone, RangeTombstones, ReaderBefore};
use crate::format::table::expiry;
use crate::format::timeline::Timeline;
use crate::runtime::probe::Probe;
use crate::types::{SeqNo, ValueKind};

use arena::Adopted;
use entry::SearchKey;
use hash_index::{HashIndex, HashLookup};
use range_deletes::RangeDeletes;
use tree::{BPlusTree, TreeWriter};

pub(crate) use dead_runs::{DeadRun, DeadRuns, ReadHorizon};
pub use iter::MemtableIter;
pub(crate) use range_deletes::UNDO_POINTS_MAX;
pub use value::MemValue;

/// Entries in memory, sorted by internal key. This is the readers' side; see [`MemtableWriter`].
pub struct Memtable {
    tree: BPlusTree,
    /// The hash index, created once the memtable has grown; see [`MemtableWriter::expect_size`].
    hash_index: OnceLock<HashIndex>,
    counters: MemtableCounters,
    /// Range tombstones, which are kept outside the tree. Initialised by the first range delete.
    ranges: OnceLock<RwLock<Arc<RangeTombstones>>>,
    /// The ranges of dead keys that scans can skip. Created once there may be many such keys;
    /// see [`MemtableWriter::allow_dead_runs`].
    dead_runs: OnceLock<DeadRuns>,
    /// The wall-clock times at which this memtable's entries were written, as recorded in its WALs.
    pub(crate) times: Mutex<Timeline>,
    pub(crate) range_deletes: Mutex<RangeDeletes>,
}

/// The only way to insert into a [`Memtable`].
pub struct MemtableWriter {
    memtable: Arc<Memtable>,
    tree: TreeWriter,
    /// Range tombstones that are not yet visible to readers; see
    /// [`MemtableWriter::publish_ranges`].
    unpublished: RangeTombstones,
    /// The size at which the memtable builds its hash index.
    hash_index_threshold: Option<u64>,
}

/// Counters that only the writer updates. They have their own cache lines, so updates do not slow
/// down readers that load the root.
#[derive(Default)]
#[repr(align(128))]
struct MemtableCounters {
    size: AtomicU64,
    entries: AtomicU64,
    tombstones: AtomicU64,
    /// The number of values with attributes, which usually have a TTL.
    expiring: AtomicU64,
    last_expiry_ms: AtomicU64,
    raw_key: AtomicU64,
    raw_value: AtomicU64,
    max_seqno: AtomicU64,
    /// Memory used by the range tombstones, in bytes.
    ranges: AtomicU64,
}

/// Memory used by a range tombstone besides its keys, in bytes.
const RANGE_SIZE: u64 = 160;

/// A memtable tracks [`DeadRuns`] once it or the data below it has this many entries that are
/// tombstones or can expire.
pub(crate) const DEAD_RUNS_FROM: u64 = 32;

impl Memtable {
    /// Creates an empty memtable and its only writer.
    #[must_use]
    pub fn new() -> (Arc<Memtable>, MemtableWriter) {
        let (tree, writer) = BPlusTree::new();
        let memtable = Arc::new(Memtable {
            tree,
            hash_index: OnceLock::new(),
            counters: MemtableCounters::default(),
            ranges: OnceLock::new(),
            dead_runs: OnceLock::new(),
            times: Mutex::default(),
            range_deletes: Mutex::default(),
        });
        memtable.counters.size.store(writer.used(), Ordering::Relaxed);

        let writer = MemtableWriter {
            memtable: Arc::clone(&memtable),
            tree: writer,
            unpublished: RangeTombstones::default(),
            hash_index_threshold: None,
        };
        (memtable, writer)
    }

    /// The newest version of a user key with a sequence number of at most `seqno`; it may be a
    /// tombstone.
    #[must_use]
    pub fn get(self: &Arc<Self>, user_key: &[u8], seqno: SeqNo) -> Option<(Trailer, MemValue)> {
        if let Some(index) = self.hash_index.get() {
            match index.locate(user_key).get() {
                HashLookup::Absent => return None,
                HashLookup::Candidate(entry)
                    if entry.user() == user_key && entry.trailer().seqno() <= seqno =>
                {
                    return Some((entry.trailer(), MemValue::new(self, entry)));
                }
                HashLookup::Candidate(_) | HashLookup::Unknown => {}
            }
        }

        // The hash index has no answer, so search the tree.
        let target = SearchKey { user: user_key, trailer: Trailer::seek(seqno) };
        let place = self.tree.find(target, |_| ());
        if !place.may_match() {
            return None;
        }
        let entry = place.entry().filter(|entry| entry.user() == user_key)?;
        Some((entry.trailer(), MemValue::new(self, entry)))
    }

    /// Prefetches the entries of these user keys, so that the cache misses of the upcoming gets
    /// overlap.
    pub(crate) fn prefetch(&self, user_keys: &[&[u8]]) {
        let Some(index) = self.hash_index.get() else { return };
        let places: Vec<_> = user_keys.iter().map(|user| index.locate(user)).collect();
        for place in places {
            place.prefetch_entry();
        }
    }

    /// Returns the range tombstones, if there are any.
    ///
    /// Hold the lock only briefly. To use the tombstones for longer, clone the `Arc`; the next
    /// range delete then copies them.
    #[must_use]
    #[inline]
    pub fn ranges(&self) -> Option<&RwLock<Arc<RangeTombstones>>> {
        self.ranges.get()
    }

    /// Returns the sequence number of the newest range tombstone up to `upto` that covers a key.
    pub(crate) fn range_delete_of(&self, user_key: &[u8], upto: SeqNo) -> Option<SeqNo> {
        self.ranges()?.read().over(user_key, upto).map(|covered| covered.seqno)
    }

    /// Calls `visit` with the size and the expiry time of each pair that a read at `now_ms` finds.
    pub(crate) fn for_each_live(
        self: &Arc<Self>,
        now_ms: u64,
        mut visit: impl FnMut(u64, Option<u64>),
    ) {
        let mut key = Vec::new();
        let mut entries = self.iter();
        entries.first();
        while entries.valid() {
            let (user_key, trailer) = entries.key();
            let expires_ms = expiry(trailer, entries.value());
            let is_deleted = trailer.is_tombstone()
                || self.range_delete_of(user_key, SeqNo::MAX) > Some(trailer.seqno());
            if !is_deleted && expires_ms.is_none_or(|at_ms| at_ms > now_ms) {
                visit((user_key.len() + entries.value().len()) as u64, expires_ms);
            }

            user_key.clone_into(&mut key);
            while entries.valid() && entries.key().0 == key {
                entries.next();
            }
        }
    }

    /// Returns the size of the keys and values that a read at `now_ms` finds.
    pub(crate) fn live_size(self: &Arc<Self>, now_ms: u64) -> u64 {
        let mut total = 0;
        self.for_each_live(now_ms, |size, _| total += size);
        total
    }

    /// Returns the latest expiry time of any value, or 0 if no value has a TTL.
    pub(crate) fn last_expiry_ms(&self) -> u64 {
        self.counters.last_expiry_ms.load(Ordering::Relaxed)
    }

    /// Returns the runs of deleted keys that scans can skip, if the memtable tracks them.
    #[inline]
    pub(crate) fn dead_runs(&self) -> Option<&DeadRuns> {
        self.dead_runs.get()
    }

    /// Whether the memtable has range tombstones, or enough point tombstones and values with a TTL
    /// to slow scans down.
    #[inline]
    pub(crate) fn may_have_dead_runs(&self) -> bool {
        self.tombstones() + self.counters.expiring.load(Ordering::Relaxed) >= DEAD_RUNS_FROM
            || self.ranges().is_some()
    }

    /// Returns the highest sequence number in the memtable, or 0 if it is empty.
    #[must_use]
    pub fn max_seqno(&self) -> SeqNo {
        SeqNo(self.counters.max_seqno.load(Ordering::Relaxed))
    }

    /// Returns the write times of the entries up to sequence number `last`.
    pub(crate) fn timeline(&self, last: SeqNo) -> Timeline {
        let mut timeline = self.times.lock().clone();
        timeline.end_at(last.min(self.max_seqno()));
        timeline
    }

    /// An iterator over all entries except range tombstones, not yet positioned.
    #[must_use]
    pub fn iter(self: &Arc<Self>) -> MemtableIter {
        MemtableIter::new(self.clone())
    }

    /// Bytes in use: 14 bytes plus user key and value for each entry, and all tree nodes, including
    /// those replaced by a split, which stay allocated. Exact whenever no insert is running.
    ///
    /// Does not include unused space in the chunks; see [`Memtable::allocated_bytes`].
    #[must_use]
    pub fn size_bytes(&self) -> u64 {
        self.counters.size.load(Ordering::Relaxed) + self.counters.ranges.load(Ordering::Relaxed)
    }

    /// Bytes taken from the allocator for entries, nodes and the hash index.
    #[must_use]
    pub fn allocated_bytes(&self) -> u64 {
        self.tree.allocated() + self.hash_index.get().map_or(0, HashIndex::size)
    }

    /// Whether values of several kilobytes make up a noticeable part of the memtable.
    pub(crate) fn has_large_values(&self) -> bool {
        self.tree.has_large_entries()
    }

    /// Number of entries, tombstones included.
    #[must_use]
    pub fn entries(&self) -> u64 {
        self.counters.entries.load(Ordering::Relaxed)
    }

    /// Number of tombstones.
    #[must_use]
    pub fn tombstones(&self) -> u64 {
        self.counters.tombstones.load(Ordering::Relaxed)
    }

    /// Total size of the user keys, counted for every version.
    #[must_use]
    pub fn raw_key_bytes(&self) -> u64 {
        self.counters.raw_key.load(Ordering::Relaxed)
    }

    /// Total size of the values.
    #[must_use]
    pub fn raw_value_bytes(&self) -> u64 {
        self.counters.raw_value.load(Ordering::Relaxed)
    }

    /// Whether there are no entries.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.entries() == 0
    }
}

impl MemtableWriter {
    /// Inserts a version of a user key. No two entries may have the same user key and trailer.
    ///
    /// # Panics
    /// If the key is longer than 65,535 bytes or the value is 2 GiB or larger.
    pub fn insert(&mut self, user_key: &[u8], trailer: Trailer, value: &[u8]) {
        self.insert_from(user_key, trailer, value, None);
    }

    fn insert_from(
        &mut self,
        user_key: &[u8],
        trailer: Trailer,
        value: &[u8],
        adopted: Option<Adopted<'_>>,
    ) {
        let key = SearchKey { user: user_key, trailer };
        let place = self.memtable.hash_index.get().map(|index| index.locate(user_key));
        let entry = self.tree.insert(&self.memtable.tree, key, value, adopted);
        if let Some(place) = place {
            debug_assert!(trailer.seqno() > self.memtable.max_seqno());
            place.set(entry);
        }
        self.memtable.counters.size.store(self.tree.used(), Ordering::Relaxed);

        // Range tombstones and dead runs must record that a key in their range was written.
        if let Some(ranges) = self.memtable.ranges() {
            ranges.read().wrote(user_key);
        }
        if !self.unpublished.is_empty() {
            self.unpublished.wrote(user_key);
        }
        if let Some(runs) = self.memtable.dead_runs()
            && !trailer.is_tombstone()
        {
            runs.revive(user_key);
        }

        self.count(user_key, trailer, value);
    }

    /// Lets scans record runs of dead keys, if this memtable may have some or `has_dead_below` is
    /// set. From then on, each put has to check the runs.
    #[inline]
    pub(crate) fn allow_dead_runs(&mut self, has_dead_below: bool) {
        if has_dead_below || self.memtable.may_have_dead_runs() {
            self.memtable.dead_runs.get_or_init(DeadRuns::default);
        }
    }

    /// Declares the size that the memtable will reach. Call this before a write; sequence numbers
    /// must ascend from then on.
    ///
    /// The hash index is built once a small fraction of `size_max` has been written, so a
    /// short-lived process never pays for it.
    #[inline]
    pub(crate) fn expect_size(&mut self, size_max: u64) {
        let size = self.tree.used();
        let threshold = *self.hash_index_threshold.get_or_insert(size + size_max / 64);
        if size >= threshold {
            self.build_hash_index(size_max);
        }
    }

    #[cold]
    fn build_hash_index(&mut self, size_max: u64) {
        let index = HashIndex::new(size_max);
        let mut entries = self.memtable.iter();
        // Backwards, so that the newest version of each key comes last.
        entries.last();
        while entries.valid() {
            index.locate(entries.key().0).set(entries.entry());
            entries.prev();
        }

        self.memtable.hash_index.get_or_init(|| index);
        self.hash_index_threshold = Some(u64::MAX);
        Probe::BuiltHashIndex.hit();
    }

    /// Inserts an entry of any kind; a range tombstone takes effect with [`MemtableWriter::publish_ranges`].
    #[inline]
    pub fn insert_entry(&mut self, key: &[u8], trailer: Trailer, value: &[u8]) {
        if trailer.kind() != Some(ValueKind::DeleteRange) {
            return self.insert(key, trailer, value);
        }
        let tombstone =
            RangeTombstone { from: key.to_vec(), to: value.to_vec(), seqno: trailer.seqno() };
        self.unpublished.insert(&tombstone, Some(&[]));
        self.count(key, trailer, value);
    }

    /// Makes the range tombstones inserted so far visible, and returns whether there were any.
    ///
    /// Call this before any read whose sequence number includes these tombstones. Between calls,
    /// deleting a range many times costs no more than deleting it once. `readers` reports which
    /// sequence numbers are still being read. If it is `None`, all sequence numbers are assumed to
    /// be in use.
    #[inline]
    pub fn publish_ranges(&mut self, readers: Option<ReaderBefore<'_>>) -> bool {
        if self.unpublished.is_empty() {
            return false;
        }
        let unpublished = std::mem::take(&mut self.unpublished);
        let size = |it: RangeTombstone| (it.from.len() + it.to.len()) as u64 + RANGE_SIZE;
        add(&self.memtable.counters.ranges, unpublished.iter().map(size).sum());
        let ranges = self.memtable.ranges.get_or_init(RwLock::default);
        Arc::make_mut(&mut *ranges.write()).append(unpublished, readers);
        true
    }

    fn count(&self, user_key: &[u8], trailer: Trailer, value: &[u8]) {
        let counters = &self.memtable.counters;
        add(&counters.entries, 1);
        let newest = counters.max_seqno.load(Ordering::Relaxed).max(trailer.seqno().0);
        counters.max_seqno.store(newest, Ordering::Relaxed);
        add(&counters.tombstones, u64::from(trailer.is_tombstone()));
        add(&counters.raw_key, user_key.len() as u64);
        add(&counters.raw_value, value.len() as u64);
        if trailer.kind() == Some(ValueKind::PutWith) {
            add(&counters.expiring, 1);
            let last_ms = self.memtable.last_expiry_ms().max(expiry(trailer, value).unwrap_or(0));
            counters.last_expiry_ms.store(last_ms, Ordering::Relaxed);
        }
    }

    /// Inserts the operations of a batch, numbered from `first` on, and returns their count; see
    /// [`MemtableWriter::insert_entry`].
    ///
    /// # Errors
    /// Describes why the batch is invalid. The operations before the invalid one have been
    /// inserted.
    pub fn insert_batch(&mut self, first: SeqNo, bytes: &[u8]) -> Result<u64, String> {
        self.insert_all(first, bytes, None)
    }

    /// Like [`MemtableWriter::insert_batch`], but takes ownership of the batch so that huge values
    /// are not copied.
    pub(crate) fn adopt_batch(&mut self, first: SeqNo, bytes: Vec<u8>) -> Result<u64, String> {
        let memtable = Arc::clone(&self.memtable);
        let adopted = self.tree.adopt(&memtable.tree, bytes);
        self.insert_all(first, adopted.bytes(), Some(adopted))
    }

    #[inline]
    fn insert_all(
        &mut self,
        first: SeqNo,
        bytes: &[u8],
        adopted: Option<Adopted<'_>>,
    ) -> Result<u64, String> {
        let mut count = 0;
        for op in batch::Decoder::new(bytes)? {
            let op = op?;
            let trailer = Trailer::new(first.plus(count), op.kind());
            match op.kind() {
                ValueKind::DeleteRange => {
                    self.memtable.range_deletes.lock().add(SeqNo(first.0.saturating_sub(1)));
                    self.insert_entry(op.key(), trailer, op.value());
                }
                _ => self.insert_from(op.key(), trailer, op.value(), adopted),
            }
            count += 1;
        }
        Ok(count)
    }

    /// Returns the memtable that this writer inserts into.
    #[must_use]
    pub fn memtable(&self) -> &Arc<Memtable> {
        &self.memtable
    }
}

/// Adds to a counter. There is only one writer, so a load and a store suffice, and they are cheaper
/// than an atomic add.
fn add(counter: &AtomicU64, more: u64) {
    counter.store(counter.load(Ordering::Relaxed) + more, Ordering::Relaxed);
}

impl fmt::Debug for Memtable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Memtable")
            .field("entries", &self.entries())
            .field("size_bytes", &self.size_bytes())
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for MemtableWriter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.memtable.fmt(f)
    }
}

#[cfg(test)]
mod tests;
