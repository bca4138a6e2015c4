//! The merging iterator: combines several sorted sources into one, in either direction.
//!
//! Invariants:
//! - The iterator pins its superversion, and yields every entry that was in it at creation, once
//!   and in order.
//! - Moving from entry to entry allocates nothing and touches no reference counts.
//! - Only the source of the current entry keeps a huge value in memory, so memory use does not grow
//!   with the number of sources.

use std::cmp::Ordering;
use std::ops::Range;
use std::sync::Arc;

use super::value::Value;
use crate::engine::memtable::MemtableIter;
use crate::engine::tournament::{Contender, Tournament};
use crate::engine::tree::superversion::SuperVersion;
use crate::engine::tree::table_cache::TableFile;
use crate::error::Result;
use crate::format::key::{self, Trailer};
use crate::format::range_tombstone::RangeTombstone;
use crate::table::{self, TableIter};
use crate::types::{SeqNo, ValueKind};

/// One sorted source of internal keys.
struct SortedSource {
    /// Length of the prefix that all keys of all sources share.
    common_prefix_size: usize,
    /// The number of memtables that are newer than this source.
    depth: usize,
    /// Reads ignore this source's entries after this sequence number.
    last_seqno: SeqNo,
    iter: SourceIter,
}

enum SourceIter {
    Memtable(MemtableIter),
    RunIter(RunIter),
}

/// An iterator over a sorted run. It opens the run's SSTables one after the other.
struct RunIter {
    superversion: Arc<SuperVersion>,
    /// The index of the run in the version.
    run: usize,
    /// The index of the current SSTable in the run.
    index: usize,
    /// The iterator over the current SSTable.
    table: Option<TableIter>,
}

/// The target of a seek.
#[derive(Clone, Copy)]
enum SeekTarget<'a> {
    First,
    Last,
    /// The first entry at or after the key.
    From(&'a [u8], Trailer),
    /// The last entry before the key.
    Before(&'a [u8], Trailer),
}

impl RunIter {
    fn new(superversion: &Arc<SuperVersion>, run: usize) -> RunIter {
        RunIter { superversion: Arc::clone(superversion), run, index: 0, table: None }
    }

    fn tables(&self) -> &[Arc<TableFile>] {
        &self.superversion.version.runs()[self.run]
    }

    fn seek(&mut self, target: SeekTarget<'_>) -> Result<()> {
        let tables = self.tables();
        let count = tables.len();
        let index = match target {
            SeekTarget::First => 0,
            SeekTarget::Last => count - 1,
            SeekTarget::From(user, trailer) => tables.partition_point(|table| {
                key::compare(table.meta.largest.as_pair(), (user, trailer)).is_lt()
            }),
            SeekTarget::Before(user, trailer) => {
                let begun = tables.partition_point(|table| {
                    key::compare(table.meta.smallest.as_pair(), (user, trailer)).is_lt()
                });
                // If no SSTable starts before the key, the run has no entry before it.
                begun.checked_sub(1).unwrap_or(count)
            }
        };
        self.open(index, target)
    }

    /// Seeks to `target` in the SSTable at `index`. An index past the last SSTable leaves the
    /// iterator unpositioned.
    fn open(&mut self, index: usize, target: SeekTarget<'_>) -> Result<()> {
        let Some(file) = self.tables().get(index).cloned() else {
            self.table = None;
            return Ok(());
        };

        // Take the iterator out first, so that an error leaves no position. Reuse it if the SSTable
        // is the same.
        let mut table = match self.table.take() {
            Some(table) if self.index == index => table,
            _ => TableIter::new(file.table()?),
        };
        match target {
            SeekTarget::First => table.first(),
            SeekTarget::Last => table.last(),
            SeekTarget::From(user, trailer) => table.seek(user, trailer),
            SeekTarget::Before(user, trailer) => table.seek_before(user, trailer),
        }?;
        self.index = index;
        self.table = Some(table);
        Ok(())
    }

    #[inline]
    fn next(&mut self) -> Result<()> {
        let Some(table) = &mut self.table else { return Ok(()) };
        table.next()?;
        if table.valid() { Ok(()) } else { self.open(self.index + 1, SeekTarget::First) }
    }

    #[inline]
    fn prev(&mut self) -> Result<()> {
        let Some(table) = &mut self.table else { return Ok(()) };
        table.prev()?;
        if table.valid() {
            return Ok(());
        }
        match self.index.checked_sub(1) {
            Some(index) => self.open(index, SeekTarget::Last),
            None => Ok(()),
        }
    }

    /// Skips the entries that a range tombstone deletes, one SSTable at a time. Does not skip
    /// within an SSTable that has entries newer than the tombstone.
    fn skip(&mut self, range: &RangeTombstone, forward: bool) -> Result<()> {
        if forward { self.skip_forward(range) } else { self.skip_backward(range) }
    }

    fn skip_forward(&mut self, range: &RangeTombstone) -> Result<()> {
        let RangeTombstone { to, seqno, .. } = range;
        let tables = self.tables();
        let is_older = |index: usize| tables[index].meta.max_seqno < *seqno;
        let ends_in_range = |index: usize| to.is_empty() || tables[index].meta.largest.user < *to;

        // Pass the SSTables whose remaining entries are all deleted.
        let mut index = self.index;
        while index < tables.len() && is_older(index) && ends_in_range(index) {
            index += 1;
        }

        if index < tables.len() && is_older(index) && tables[index].meta.smallest.user < *to {
            self.open(index, SeekTarget::From(to, Trailer::FIRST))
        } else if index > self.index {
            self.open(index, SeekTarget::First)
        } else {
            Ok(())
        }
    }

    fn skip_backward(&mut self, range: &RangeTombstone) -> Result<()> {
        let RangeTombstone { from, seqno, .. } = range;
        let tables = self.tables();
        let is_older = |index: usize| tables[index].meta.max_seqno < *seqno;

        // Pass the SSTables whose remaining entries are all deleted.
        let mut index = self.index;
        while is_older(index) && tables[index].meta.smallest.user >= *from {
            if index == 0 {
                self.table = None;
                return Ok(());
            }
            index -= 1;
        }

        if is_older(index) && tables[index].meta.largest.user >= *from {
            self.open(index, SeekTarget::Before(from, Trailer::FIRST))
        } else if index < self.index {
            self.open(index, SeekTarget::Last)
        } else {
            Ok(())
        }
    }

    #[inline]
    fn valid(&self) -> Option<&TableIter> {
        self.table.as_ref().filter(|table| table.valid())
    }
}

impl SortedSource {
    fn seek(&mut self, target: SeekTarget<'_>) -> Result<()> {
        match &mut self.iter {
            SourceIter::Memtable(memtable) => {
                match target {
                    SeekTarget::First => memtable.first(),
                    SeekTarget::Last => memtable.last(),
                    SeekTarget::From(user, trailer) => memtable.seek(user, trailer),
                    SeekTarget::Before(user, trailer) => memtable.seek_before(user, trailer),
                }
                Ok(())
            }
            SourceIter::RunIter(run) => run.seek(target),
        }
    }

    #[inline]
    fn next(&mut self) -> Result<()> {
        match &mut self.iter {
            SourceIter::RunIter(run) => run.next(),
            SourceIter::Memtable(memtable) => {
                memtable.next();
                Ok(())
            }
        }
    }

    #[inline]
    fn prev(&mut self) -> Result<()> {
        match &mut self.iter {
            SourceIter::RunIter(run) => run.prev(),
            SourceIter::Memtable(memtable) => {
                memtable.prev();
                Ok(())
            }
        }
    }

    /// Skips the entries that a range tombstone deletes. Does nothing unless the source's current
    /// key is in the deleted range and skipping is cheap.
    fn skip(&mut self, range: &RangeTombstone, forward: bool) -> Result<()> {
        let RangeTombstone { from, to, .. } = range;
        if !self.key().is_some_and(|(user, _)| range.touches(user, user)) {
            return Ok(());
        }
        match &mut self.iter {
            SourceIter::RunIter(run) => run.skip(range, forward),
            SourceIter::Memtable(memtable) if memtable.is_older(range) => {
                if !forward {
                    memtable.seek_before(from, Trailer::FIRST);
                } else if to.is_empty() {
                    memtable.leave();
                } else {
                    memtable.seek(to, Trailer::FIRST);
                }
                Ok(())
            }
            SourceIter::Memtable(_) => Ok(()),
        }
    }

    #[inline]
    fn key(&self) -> Option<(&[u8], Trailer)> {
        match &self.iter {
            SourceIter::RunIter(run) => run.valid().map(TableIter::key),
            SourceIter::Memtable(memtable) => memtable.valid().then(|| memtable.key()),
        }
    }

    #[inline]
    fn value(&self) -> &[u8] {
        match &self.iter {
            SourceIter::RunIter(run) => run.valid().map_or(&[], TableIter::value),
            SourceIter::Memtable(memtable) => memtable.value(),
        }
    }

    #[inline]
    fn table(&mut self) -> Option<&mut TableIter> {
        match &mut self.iter {
            SourceIter::RunIter(run) => run.table.as_mut(),
            SourceIter::Memtable(_) => None,
        }
    }

    fn value_pinned(&self, kind: ValueKind) -> Option<Value> {
        match &self.iter {
            SourceIter::RunIter(run) => {
                run.valid().map(|table| Value::block(table.value_pinned(), kind))
            }
            SourceIter::Memtable(memtable) => Some(Value::memtable(memtable.value_pinned(), kind)),
        }
    }
}

impl Contender for SortedSource {
    #[inline(always)]
    fn head(&self) -> Option<u64> {
        let skip = self.common_prefix_size;
        match &self.iter {
            SourceIter::RunIter(run) => run.table.as_ref()?.head(skip),
            SourceIter::Memtable(it) => it.valid().then(|| key::head(it.key().0, skip)),
        }
    }

    fn order(&self, other: &SortedSource) -> Ordering {
        match (self.key(), other.key()) {
            (Some(a), Some(b)) => key::compare(a, b),
            (a, b) => b.is_some().cmp(&a.is_some()),
        }
    }
}

/// A merging iterator: yields the internal keys of all sources in order, each once.
pub(crate) struct MergeIter {
    sources: Vec<SortedSource>,
    tournament: Tournament,
    forward: bool,
    /// Whether any source has reached a huge value (2 MiB or more) so far.
    has_huge: bool,
}

impl MergeIter {
    /// Creates an iterator over all sources of a superversion. Empty memtables are left out, since
    /// they hold nothing visible yet.
    pub(crate) fn of(superversion: &Arc<SuperVersion>) -> MergeIter {
        let memtables = superversion.memtables_at(SeqNo::MAX).enumerate();
        let mut sources: Vec<_> = memtables
            .filter(|(_, (memtable, _))| !memtable.is_empty())
            .map(|(depth, (memtable, last_seqno))| SortedSource {
                common_prefix_size: 0,
                depth,
                last_seqno,
                iter: SourceIter::Memtable(memtable.iter()),
            })
            .collect();

        // The SSTables' common key prefix can be skipped only if no memtable is read, because a
        // memtable may receive keys with any prefix.
        let common_prefix_size =
            if sources.is_empty() { superversion.version.common_size() } else { 0 };
        for run in 0..superversion.version.runs().len() {
            sources.push(SortedSource {
                common_prefix_size,
                depth: superversion.immutables.len() + 1,
                last_seqno: SeqNo::MAX,
                iter: SourceIter::RunIter(RunIter::new(superversion, run)),
            });
        }
        MergeIter { sources, tournament: Tournament::new(), forward: true, has_huge: false }
    }

    /// Moves to the very first entry, ready for [`MergeIter::next`].
    pub(crate) fn first(&mut self) -> Result<()> {
        self.seek_all(SeekTarget::First, /* forward */ true)
    }

    /// Moves to the very last entry, ready for [`MergeIter::prev`].
    pub(crate) fn last(&mut self) -> Result<()> {
        self.seek_all(SeekTarget::Last, /* forward */ false)
    }

    /// Moves to the first entry at or after the key, ready for [`MergeIter::next`].
    pub(crate) fn seek(&mut self, user: &[u8], trailer: Trailer) -> Result<()> {
        self.seek_all(SeekTarget::From(user, trailer), /* forward */ true)
    }

    /// Moves to the last entry before the key, ready for [`MergeIter::prev`].
    pub(super) fn seek_before(&mut self, user: &[u8], trailer: Trailer) -> Result<()> {
        self.seek_all(SeekTarget::Before(user, trailer), /* forward */ false)
    }

    /// The current internal key.
    #[inline]
    pub(crate) fn key(&self) -> Option<(&[u8], Trailer)> {
        self.sources[self.tournament.winner()?].key()
    }

    /// The last sequence number that reads may see in the source of the current entry.
    pub(super) fn last_seqno(&self) -> SeqNo {
        self.tournament.winner().map_or(SeqNo::MAX, |winner| self.sources[winner].last_seqno)
    }

    /// The current value, as it is stored.
    #[inline]
    pub(crate) fn value(&self) -> &[u8] {
        self.tournament.winner().map_or(&[], |winner| self.sources[winner].value())
    }

    /// Returns the current value, pinned. `kind` is the entry's kind.
    pub(super) fn value_pinned(&self, kind: ValueKind) -> Option<Value> {
        self.sources[self.tournament.winner()?].value_pinned(kind)
    }

    /// Moves forward. Only after [`MergeIter::first`] or [`MergeIter::seek`].
    #[inline]
    pub(crate) fn next(&mut self) -> Result<()> {
        debug_assert!(self.forward, "the merging iterator cannot change direction without a seek");
        let Some(winner) = self.tournament.winner() else { return Ok(()) };
        let moved = self.sources[winner].next();
        self.replay(winner, moved)
    }

    /// Moves forward past expired entries, if that is cheap, and returns their latest expiry time.
    /// Only after [`MergeIter::first`] or [`MergeIter::seek`].
    ///
    /// An expired entry hides older versions of its key. So all SSTables advance together, and only
    /// over a key range in which they all hold nothing but expired entries. Memtables are newer,
    /// and do not move.
    pub(super) fn skip_expired(&mut self, now_ms: u64) -> Result<Option<u64>> {
        let Some(winner) = self.tournament.winner() else { return Ok(None) };
        // Checking once per block is enough.
        let Some(current) = self.sources[winner].table().filter(|table| table.begins_block())
        else {
            return Ok(None);
        };
        let Some((mut end, mut latest_ms)) = current.expired_until(now_ms)? else {
            return Ok(None);
        };
        let here = current.key().0.to_vec();

        // Lower `end` until the other SSTables also have only expired entries before it.
        for (index, source) in self.sources.iter_mut().enumerate() {
            let Some(table) = source.table() else { continue };
            if index == winner || !is_before(table, &end) {
                continue;
            }
            match table.expired_until(now_ms)? {
                Some((until, expires_ms)) => {
                    end = end.min(until);
                    latest_ms = latest_ms.max(expires_ms);
                }
                None => end = table.key().0.to_vec(),
            }
        }
        if end <= here {
            return Ok(None);
        }

        self.move_all(|_, source| {
            if source.table().is_some_and(|table| is_before(table, &end)) {
                source.seek(SeekTarget::From(&end, Trailer::FIRST))?;
            }
            Ok(())
        })?;
        Ok(Some(latest_ms))
    }

    /// Seeks forward, but only in the source of the current entry. The other sources may still be
    /// before the target.
    pub(crate) fn advance(&mut self, user: &[u8], trailer: Trailer) -> Result<()> {
        debug_assert!(self.forward, "the merging iterator cannot change direction without a seek");
        let Some(winner) = self.tournament.winner() else { return Ok(()) };
        let moved = self.sources[winner].seek(SeekTarget::From(user, trailer));
        self.replay(winner, moved)
    }

    /// Moves backward. Only after [`MergeIter::last`] or [`MergeIter::seek_before`].
    #[inline]
    pub(super) fn prev(&mut self) -> Result<()> {
        debug_assert!(!self.forward, "the merging iterator cannot change direction without a seek");
        let Some(winner) = self.tournament.winner() else { return Ok(()) };
        let moved = self.sources[winner].prev();
        self.replay(winner, moved)
    }

    /// Skips the entries that a range tombstone deletes, in the current direction and as far as
    /// that is cheap.
    pub(super) fn skip(&mut self, range: &RangeTombstone) -> Result<()> {
        let forward = self.forward;
        self.move_all(|_, source| source.skip(range, forward))
    }

    /// Moves the memtable at `depth` and all older sources past `run`, a range of dead keys that the
    /// iterator has reached. Newer memtables do not move, since they may hold live keys in that
    /// range.
    pub(super) fn skip_dead(&mut self, depth: usize, run: &Range<Vec<u8>>) -> Result<()> {
        let target = if self.forward {
            SeekTarget::From(&run.end, Trailer::FIRST)
        } else {
            SeekTarget::Before(&run.start, Trailer::FIRST)
        };
        let is_inside =
            |(key, _): (&[u8], Trailer)| run.start.as_slice() <= key && key < run.end.as_slice();
        self.move_all(|_, source| {
            if source.depth >= depth && source.key().is_some_and(is_inside) {
                source.seek(target)?;
            }
            Ok(())
        })
    }

    fn seek_all(&mut self, target: SeekTarget<'_>, forward: bool) -> Result<()> {
        self.forward = forward;
        // Seek without blocking first, which starts the disk reads of all runs. Then repeat the
        // seeks that needed the disk.
        let mut pending = Vec::new();
        table::from_memory(|| {
            for (index, source) in self.sources.iter_mut().enumerate() {
                if source.seek(target).is_err() {
                    pending.push(index);
                }
            }
        });
        self.move_all(|index, source| {
            if pending.contains(&index) {
                source.seek(target)?;
            }
            Ok(())
        })
    }

    /// Calls `step` with each source and its index, and then finds the current entry. After an
    /// error the iterator has no position.
    fn move_all(&mut self, step: impl Fn(usize, &mut SortedSource) -> Result<()>) -> Result<()> {
        for (index, source) in self.sources.iter_mut().enumerate() {
            if let Err(error) = step(index, source) {
                self.tournament = Tournament::new();
                return Err(error);
            }
            if let Some(table) = source.table()
                && table.holds_huge()
            {
                table.release_value();
                self.has_huge = true;
            }
        }

        self.tournament.begin(&self.sources, self.forward);
        if self.has_huge { self.load_only_current_value() } else { Ok(()) }
    }

    /// Finds the next entry after one source has moved.
    #[inline(always)]
    fn replay(&mut self, source: usize, moved: Result<()>) -> Result<()> {
        #[cfg(test)]
        super::streak::tests::STEPS.with(|steps| steps.update(|count| count + 1));
        if moved.is_err() {
            self.tournament = Tournament::new();
            return moved;
        }
        self.tournament.replay(&self.sources);
        if self.has_huge || self.sources[source].table().is_some_and(|table| table.holds_huge()) {
            return self.load_only_current_value();
        }
        Ok(())
    }

    #[cold]
    fn load_only_current_value(&mut self) -> Result<()> {
        self.has_huge = true;
        let Some(winner) = self.tournament.winner() else { return Ok(()) };
        for (index, source) in self.sources.iter_mut().enumerate() {
            if index != winner
                && let Some(table) = source.table()
            {
                table.release_value();
            }
        }

        let Some(table) = self.sources[winner].table() else { return Ok(()) };
        let reloaded = table.reload_value();
        if reloaded.is_err() {
            self.tournament = Tournament::new();
        }
        reloaded
    }
}

/// Whether the iterator is on an entry whose user key is less than `end`.
fn is_before(table: &TableIter, end: &[u8]) -> bool {
    table.valid() && table.key().0 < end
}
