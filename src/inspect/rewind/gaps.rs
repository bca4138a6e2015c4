//! Uses the manifests to reason about operations that are no longer in any WAL: which keys they may
//! have affected, and which of them a flush or a compaction may have dropped.
//!
//! A job drops a version only if its inputs contain a newer version, or if a newer range tombstone
//! covers it. It drops a tombstone only if reads find nothing without the tombstone either. So the
//! SSTables still show the state at the target time, except where one job read entries from both
//! before and after that time and wrote fewer entries than it read.
//!
//! A job that reclaims garbage also reads the SSTables around its inputs. On a full disk, a job also
//! reads the deletes in the memtables, and its edit says so. An edit also lists the undo points that its
//! job has kept. No operation after such a point has made the job drop anything from before it.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::marks::KeyMarks;
use super::proof::TableSet;
use super::wals::{TrustedWals, touches};
use crate::KeyInterval;
use crate::error::{Error, Result};
use crate::format::edit::{AppliedDeletes, PastTree, Reason, UndoHint};
use crate::format::key::key_successor;
use crate::format::range_tombstone::{RangeTombstone, RangeTombstones};
use crate::format::table::TableMeta;
use crate::inspect::manifest::history::{AppliedEdit, HistoryEvent, ManifestHistory};
use crate::types::{FileId, FileNumber, Level, SeqNo};

/// The past states of a store's LSM tree.
#[derive(Debug, Default)]
pub(super) struct TreeHistory {
    /// The trees, oldest first.
    pub(super) trees: Vec<PastTree>,
    /// The remaining manifests do not record how the WALs up to this number ended.
    pub(super) wals_forgotten: FileNumber,
    /// The sequence number and the SSTables of each ingest.
    pub(super) ingests: Vec<(SeqNo, Vec<TableMeta>)>,
}

/// Returns a fingerprint of a set of SSTables: the XOR of their random ids.
pub(super) fn fingerprint<'a>(tables: impl Iterator<Item = &'a TableMeta>) -> u64 {
    tables.fold(0, |sum, table| sum ^ table.id.0)
}

/// Visits the edits up to number `upto`, each with its bytes. The flag passed to `visit` is set for
/// the first edit and for each edit after a gap. Fails if edit `upto` is missing.
fn each_edit(
    history: &ManifestHistory,
    upto: u64,
    mut visit: impl FnMut(&AppliedEdit<'_>, &[u8], bool),
) -> Result<()> {
    let mut last = 0;
    history.read_with_payloads::<Error>(&mut |event, encoded| {
        if let HistoryEvent::Edit(edit) = event
            && edit.number <= upto
        {
            visit(&edit, encoded, last == 0 || edit.number != last + 1);
            last = edit.number;
        }
        Ok(())
    })?;
    let path = history.links.last().map(|link| link.file.path().to_owned()).unwrap_or_default();
    if last == upto { Ok(()) } else { Err(Error::Moved { path }) }
}

impl TreeHistory {
    pub(super) fn read(history: &ManifestHistory, edits: u64) -> Result<TreeHistory> {
        let mut tree_history = TreeHistory::default();
        each_edit(history, edits, |edit, _, is_first| {
            let upto = edit.state.last_seqno;
            if is_first {
                tree_history.wals_forgotten = edit.state.wals_dropped_upto;
            } else if edit.edit.reason == Reason::Ingest {
                let tables = edit.change.added.iter().map(|(_, table)| table.clone());
                tree_history.ingests.push((upto, tables.collect()));
            }

            let last = tree_history.trees.last().copied();
            let changed = edit.change.added.iter().chain(&edit.change.removed);
            let changed = fingerprint(changed.map(|(_, table)| table));
            let tables = last.unwrap_or_default().tables ^ changed;
            if last.is_none_or(|last| (last.tables, last.upto) != (tables, upto)) {
                let time_ms = edit.edit.time_ms;
                tree_history.trees.push(PastTree { edit: edit.number, time_ms, tables, upto });
            }
        })?;
        tree_history.trees.splice(..0, history.purged_trees()?);
        Ok(tree_history)
    }
}

/// Describes which operations may be missing from the store's files, for one target time. An
/// operation is *unlogged* if it is no longer in any WAL.
#[derive(Debug, Default)]
pub(super) struct Gaps {
    /// For each key, the newest operation that may have affected the key and is no longer in any
    /// WAL. Only operations up to the target time count.
    pub(super) unlogged: KeyMarks,
    /// For each key, the newest operation that a job may have dropped because of a version written
    /// after the target time. Only operations up to the target time that are in no WAL count.
    pub(super) shadowed: KeyMarks,
    /// For each key, the newest operation that a job may have dropped because of a range tombstone
    /// written after the target time. Only operations up to the target time that are in no WAL
    /// count.
    pub(super) range_deleted: KeyMarks,
    /// For each SSTable, the newest operation that a job may have dropped because a newer version
    /// shadowed it. That newer version is in this SSTable, or in the SSTables that this one was
    /// compacted from. Only operations up to the target time that are in no WAL count.
    pub(super) by_table: BTreeMap<FileId, SeqNo>,
    /// For each key, the newest version that may have caused an older version to be dropped.
    pub(super) shadowed_by: KeyMarks,
    /// Non-zero for each key that may have been written after the target time by an operation that
    /// is no longer in any WAL.
    pub(super) unlogged_later: KeyMarks,
    /// For each key, the newest version that may have been removed without a delete, at an unknown
    /// time. A repair can remove a version in this way, and so can dropping an SSTable because of
    /// its age, or a job on a full disk.
    pub(super) discarded: KeyMarks,
}

/// Collects the [`Gaps`] of one set of SSTables, for one target time.
pub(super) struct GapSearch<'a> {
    at: SeqNo,
    set: &'a TableSet,
    wals: &'a TrustedWals,
    range: &'a KeyInterval,
    pub(super) gaps: Gaps,
    /// The range tombstones in the tree, by table.
    tombstones: BTreeMap<FileId, Arc<[RangeTombstone]>>,
    /// The sequence number of the last flushed operation.
    flushed: SeqNo,
    compactions: u64,
    /// The first state from the target time on that the current job has kept, or `SeqNo::MAX`.
    kept: SeqNo,
}

impl<'a> GapSearch<'a> {
    pub(super) fn new(
        at: SeqNo,
        set: &'a TableSet,
        wals: &'a TrustedWals,
        range: &'a KeyInterval,
    ) -> GapSearch<'a> {
        GapSearch {
            at,
            set,
            wals,
            range,
            gaps: Gaps::default(),
            tombstones: BTreeMap::new(),
            flushed: SeqNo::ZERO,
            compactions: 0,
            kept: SeqNo::MAX,
        }
    }

    /// Replays, for each search, the recorded edits that led to its SSTables. The history is read once.
    /// A set that may come from another history gets no gaps.
    pub(super) fn replay_all(
        searches: &mut [GapSearch<'_>],
        history: &ManifestHistory,
    ) -> Result<()> {
        let forgotten =
            history.links.first().and_then(|link| link.lineage).map_or(0, |it| it.edits);
        let mut searches: Vec<_> = searches.iter_mut().filter(|it| it.set.shares_history).collect();

        let last_edit = searches.iter().map(|it| it.set.edits).max().unwrap_or(0);
        if last_edit > forgotten {
            each_edit(history, last_edit, |edit, encoded, is_first| {
                for search in searches.iter_mut().filter(|it| edit.number <= it.set.edits) {
                    search.replay(edit, encoded, is_first);
                }
            })?;
        }

        for search in searches {
            let set = search.set;
            if set.edits <= forgotten {
                let is_shared =
                    |table: &&TableMeta| set.from_memory.iter().all(|it| it.id != table.id);
                search.unrecorded_tables(set.metas.iter().filter(is_shared), set.shared_upto);
                search.flushed = set.shared_upto;
            }
            for table in &set.from_memory {
                search.flush(&[table], set.upto);
            }
        }
        Ok(())
    }

    /// Replays one edit, whose hints are in `encoded`.
    fn replay(&mut self, edit: &AppliedEdit<'_>, encoded: &[u8], is_first: bool) {
        if matches!(edit.edit.reason, Reason::Flush | Reason::Compaction) {
            if AppliedDeletes::decode(encoded).is_some_and(|it| it.upto > self.at) {
                self.record_unflushed_deletes(edit);
            }
            if !is_first && let Some(hint) = UndoHint::decode(encoded) {
                self.kept = hint.first_kept_from(self.at).unwrap_or(SeqNo::MAX);
            }
        }
        self.edit(edit, is_first);
        self.kept = SeqNo::MAX;
    }

    fn edit(&mut self, edit: &AppliedEdit<'_>, is_first: bool) {
        let upto = edit.state.last_seqno;
        let added: Vec<&TableMeta> = edit.change.added.iter().map(|(_, table)| table).collect();
        let removed: Vec<&TableMeta> = edit.change.removed.iter().map(|(_, table)| table).collect();
        let compactions = std::mem::replace(&mut self.compactions, edit.state.counters.compactions);

        match edit.edit.reason {
            _ if is_first => self.unrecorded(edit),
            Reason::Move => {}
            Reason::Flush => self.flush(&added, upto),
            Reason::Ingest => {
                for table in &added {
                    self.record_write(table, upto, upto);
                }
            }
            Reason::Compaction => {
                if may_have_reclaimed(edit) {
                    self.reclaiming(&removed, edit);
                }
                self.compaction(&removed, &added);
                if compactions == self.compactions {
                    self.record_dropped_unread(&removed);
                }
            }
            _ if added.is_empty() && removed.is_empty() => {}
            _ => self.unrecorded(edit),
        }

        for table in removed {
            self.tombstones.remove(&table.id);
        }
        for table in added.into_iter().filter(|it| !it.ranges.tombstones.is_empty()) {
            self.tombstones.insert(table.id, Arc::clone(&table.ranges.tombstones));
        }
        self.flushed = upto;
    }

    /// Returns the newest operation from `first` to `last` that is no longer in any WAL. Operations
    /// after the target time are ignored.
    fn missing(&self, first: SeqNo, last: SeqNo) -> SeqNo {
        self.wals.newest_missing(first, last.min(self.at))
    }

    /// Handles an edit whose preceding history is unknown, by assuming the worst.
    fn unrecorded(&mut self, edit: &AppliedEdit<'_>) {
        let upto = edit.state.last_seqno;
        self.unrecorded_tables(edit.state.tables().map(|(_, table)| table), upto);
        if upto > self.at && edit.edit.reason == Reason::Recovery && edit.number == 1 {
            self.gaps.discarded.raise(&[], &[], upto);
        }
    }

    /// Assumes the worst for SSTables whose history is unknown. They hold the operations up to
    /// `upto`.
    fn unrecorded_tables<'t>(&mut self, tables: impl Iterator<Item = &'t TableMeta>, upto: SeqNo) {
        let missing = self.missing(SeqNo(1), upto);
        self.gaps.unlogged.raise(&[], &[], missing);
        if upto <= self.at {
            return;
        }
        self.gaps.unlogged_later.raise(&[], &[], SeqNo::MAX);
        self.gaps.shadowed.raise(&[], &[], missing);
        for table in tables {
            self.shadow(table, missing);
        }
    }

    /// Records that an SSTable received the operations from `first` to `last`.
    fn record_write(&mut self, table: &TableMeta, first: SeqNo, last: SeqNo) {
        let earlier = self.missing(first, last);
        let later = self.wals.newest_missing(first.max(self.at.plus(1)), last);
        self.gaps.unlogged.raise_table(table, earlier);
        self.gaps.unlogged_later.raise_table(table, later);
        for range in table.ranges.tombstones.iter().filter(|it| touches(self.range, it)) {
            self.gaps.unlogged.raise(&range.from, &range.to, earlier);
            self.gaps.unlogged_later.raise(&range.from, &range.to, later);
        }
    }

    /// Records a flush, which wrote the operations after the previous flush up to `last`.
    fn flush(&mut self, tables: &[&TableMeta], last: SeqNo) {
        let first = self.flushed.plus(1);
        let missing = self.missing(first, last);
        // One entry for each sequence number proves that the flush dropped nothing, unless it wrote
        // range tombstones: they are split and merged, which changes the count.
        let count = last.0.saturating_sub(self.flushed.0);
        let has_ranges = tables.iter().any(|table| !table.ranges.tombstones.is_empty());
        let is_whole = !has_ranges && entry_count(tables.iter().copied()) == u128::from(count);

        for table in tables {
            self.record_write(table, first, last);
            if last.min(self.kept) > self.at && !is_whole {
                self.gaps.shadowed.raise_table(table, missing);
                self.shadow(table, missing);
            }
        }
    }

    /// Records that a job may have dropped operations with sequence numbers up to `missing`,
    /// because this SSTable has entries from after the target time that may shadow them.
    fn shadow(&mut self, table: &TableMeta, missing: SeqNo) {
        if missing == SeqNo::ZERO {
            return;
        }
        self.gaps.by_table.insert(table.id, missing);
        self.gaps.shadowed_by.raise_table(table, table.max_seqno.min(self.kept));
        let applied = self.at.plus(1)..=self.kept;
        for later in table.ranges.tombstones.iter().filter(|it| applied.contains(&it.seqno)) {
            self.gaps.range_deleted.raise(&later.from, &later.to, missing);
        }
    }

    /// Records a job that may have dropped versions because other SSTables hide them.
    fn reclaiming(&mut self, inputs: &[&TableMeta], edit: &AppliedEdit<'_>) {
        let is_output =
            |table: &TableMeta| edit.change.added.iter().any(|(_, it)| it.id == table.id);
        for input in inputs {
            let missing = self.missing(input.min_seqno, input.max_seqno);
            let earlier = self.gaps.by_table.get(&input.id).copied().unwrap_or_default();
            let dropped = missing.max(earlier);

            for (_, other) in edit.state.tables() {
                let may_shadow = other.max_seqno.min(self.kept) > self.at.max(input.min_seqno)
                    && other.overlaps(input)
                    && !is_output(other);
                if may_shadow && dropped > SeqNo::ZERO {
                    self.gaps.shadowed.raise_table(input, missing);
                    self.gaps.shadowed_by.raise_table(other, other.max_seqno.min(self.kept));
                    let by_other = self.gaps.by_table.entry(other.id).or_default();
                    *by_other = dropped.max(*by_other);
                }
            }
        }
    }

    /// Records a job that has applied deletes from after the target time, which no SSTable had yet.
    fn record_unflushed_deletes(&mut self, edit: &AppliedEdit<'_>) {
        if edit.edit.reason == Reason::Flush {
            self.gaps.discarded.raise(&[], &[], edit.state.last_seqno);
        }
        for (_, input) in &edit.change.removed {
            self.gaps.discarded.raise_table(input, input.max_seqno);
        }
    }

    fn compaction(&mut self, inputs: &[&TableMeta], outputs: &[&TableMeta]) {
        let is_whole = entry_count(inputs.iter().copied()) == entry_count(outputs.iter().copied());
        let is_across = !is_whole && inputs.iter().any(|it| it.max_seqno.min(self.kept) > self.at);

        let mut dropped = SeqNo::ZERO;
        let mut inherited = SeqNo::ZERO;
        for input in inputs {
            let missing = self.missing(input.min_seqno, input.max_seqno);
            let earlier = self.gaps.by_table.remove(&input.id).unwrap_or_default();
            inherited = inherited.max(earlier);
            if is_across {
                self.gaps.shadowed.raise_table(input, missing);
                dropped = dropped.max(missing);
            }
            // A range tombstone may also have dropped the newer version that shadowed a dropped
            // version. Then no trace of either version remains.
            if !is_whole {
                self.apply_range_deletes(input, missing.max(earlier));
            }
        }

        for input in inputs.iter().filter(|it| it.max_seqno > self.at && dropped > SeqNo::ZERO) {
            self.gaps.shadowed_by.raise_table(input, input.max_seqno.min(self.kept));
        }
        self.gaps.by_table.extend(outputs.iter().map(|it| (it.id, dropped.max(inherited))));
    }

    /// Records that range tombstones written after the target time may have dropped this SSTable's
    /// operations up to `missing`.
    fn apply_range_deletes(&mut self, table: &TableMeta, missing: SeqNo) {
        let first = &table.smallest.user;
        let end = key_successor(&table.largest.user);
        if missing == SeqNo::ZERO || !self.range.overlaps(first, &table.largest.user) {
            return;
        }
        let applied = self.at.plus(1)..=self.kept;
        let tombstones = self.tombstones.values().flat_map(|it| &**it);
        for later in tombstones.filter(|it| applied.contains(&it.seqno)) {
            let to = if later.to.is_empty() { &end } else { (&later.to).min(&end) };
            self.gaps.range_deleted.raise(first.max(&later.from), to, missing);
        }
    }

    /// Records SSTables that were dropped without being read. Unless range tombstones covered all
    /// their entries, they were dropped because of their age.
    fn record_dropped_unread(&mut self, tables: &[&TableMeta]) {
        let mut deleted = RangeTombstones::default();
        for tombstone in self.tombstones.values().flat_map(|it| &**it) {
            deleted.insert(tombstone, None);
        }

        for table in tables.iter().filter(|it| it.min_seqno <= self.at) {
            let first = &table.smallest.user;
            let last = &table.largest.user;
            let has_values = table.entries > table.ranges.tombstones.len() as u64;
            if has_values && !deleted.hide_range(first, last, table.max_seqno, SeqNo::MAX) {
                self.gaps.discarded.raise_table(table, table.max_seqno);
            }
        }
    }
}

/// Whether a compaction has dropped entries, and has the form of a job that reclaims garbage: it
/// rewrites one SSTable of L0, or some of a deeper level, within that level.
fn may_have_reclaimed(edit: &AppliedEdit<'_>) -> bool {
    let inputs = &edit.change.removed;
    let outputs = &edit.change.added;
    let Some((level, _)) = inputs.first() else { return false };
    let is_within_level = inputs.iter().chain(outputs).all(|(other, _)| other == level);
    let entries = |tables: &[(Level, TableMeta)]| entry_count(tables.iter().map(|(_, it)| it));
    is_within_level && (level.0 > 0 || inputs.len() == 1) && entries(inputs) != entries(outputs)
}

fn entry_count<'a>(tables: impl Iterator<Item = &'a TableMeta>) -> u128 {
    tables.map(|table| u128::from(table.entries)).sum()
}
