//! Decides whether the surviving versions of a key prove its state at the target time.
//!
//! Every version and every range tombstone gives the key's state at its own sequence number. All
//! SSTables of a store together give the state at their last sequence number. The latest such
//! evidence up to the target time is the answer, provided that no unseen operation lies between the
//! evidence and the target time. There are two ways to prove that:
//!
//! - The WALs hold every operation in between that may have affected the key.
//! - SSTables that extend past the target time would still hold such an operation, because no job
//!   can have dropped it.

use std::collections::BTreeSet;

use super::gaps::{GapSearch, Gaps};
use super::marks::KeyMarks;
use super::reader::SeenVersion;
use super::wals::TrustedWals;
use crate::KeyInterval;
use crate::error::{Error, Result};
use crate::format::attributes::Attributes;
use crate::format::key::key_successor;
use crate::format::range_tombstone::RangeTombstone;
use crate::format::table::TableMeta;
use crate::inspect::finding::{Code, Finding};
use crate::inspect::inventory::{StoreTable, StoreView};
use crate::inspect::manifest::history::ManifestHistory;
use crate::types::SeqNo;

/// The SSTables of the store or of a copy. Together they give the state at one sequence number.
#[derive(Debug)]
pub(super) struct TableSet {
    pub(super) tables: Vec<StoreTable>,
    /// The manifest's metadata for the SSTables, including missing SSTables.
    pub(super) metas: Vec<TableMeta>,
    /// The sequence number of the last operation in the SSTables.
    pub(super) upto: SeqNo,
    /// Whether the set comes from the store's own history. If not, it cannot serve as proof.
    pub(super) shares_history: bool,
    /// The number of the store's manifest edit that produced these SSTables.
    pub(super) edits: u64,
    /// The extra SSTables that a checkpoint wrote from the memtables.
    pub(super) from_memory: Vec<TableMeta>,
    /// The last sequence number in the SSTables that the store had at edit number `edits`.
    pub(super) shared_upto: SeqNo,
    /// Non-zero for the keys affected by the corruption found so far.
    pub(super) corrupt: KeyMarks,
    /// The findings that have not been reported yet.
    findings: Vec<Finding>,
}

impl TableSet {
    pub(super) fn of(view: &StoreView) -> Result<TableSet> {
        let Some(state) = &view.state else {
            let detail = "cannot determine the live files: the manifest is missing or corrupt";
            return Err(Error::corruption(&view.dir, None, detail));
        };
        let findings = view.findings.iter().filter(|it| it.code != Code::WalMissing);
        Ok(TableSet {
            tables: view.tables.clone(),
            metas: state.tables().map(|(_, table)| table.clone()).collect(),
            upto: state.last_seqno,
            shares_history: false,
            edits: state.edits,
            from_memory: Vec::new(),
            shared_upto: state.last_seqno,
            corrupt: KeyMarks::default(),
            findings: findings.cloned().collect(),
        })
    }

    pub(super) fn tombstones(&self) -> impl Iterator<Item = &RangeTombstone> {
        self.metas.iter().flat_map(|table| &*table.ranges.tombstones)
    }

    /// Returns the findings that are corruption, from `found` and from those not yet reported.
    /// Records their keys in `corrupt`.
    pub(super) fn take_corruption(&mut self, mut found: Vec<Finding>) -> Vec<Finding> {
        found.append(&mut self.findings);
        found.retain(Finding::is_corruption);
        for finding in &found {
            match &finding.keys {
                Some((first, last)) => self.corrupt.raise(first, &key_successor(last), SeqNo::MAX),
                None => self.corrupt.raise(&[], &[], SeqNo::MAX),
            }
        }
        found
    }

    pub(super) fn is_corrupt(&self, key: &[u8]) -> bool {
        self.corrupt.at(key) > SeqNo::ZERO
    }
}

/// A key's state from sequence number `seqno` until at least `until`.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct PastValue<'v> {
    pub(super) value: Option<(&'v [u8], Attributes)>,
    pub(super) seqno: SeqNo,
    pub(super) until: SeqNo,
}

impl<'v> PastValue<'v> {
    /// Returns the state given by the newest of these versions, or by the range tombstone at
    /// `deleted` if that is newer.
    pub(super) fn newest(
        all: impl Iterator<Item = &'v SeenVersion>,
        deleted: SeqNo,
    ) -> PastValue<'v> {
        let mut newest = PastValue { value: None, seqno: deleted, until: deleted };
        for version in all {
            let seqno = version.seqno;
            newest = newest.later(PastValue { value: version.value(), seqno, until: seqno });
        }
        newest
    }

    /// Returns the state that is known to last longer (the higher `until`). In a tie, a value wins
    /// over a tombstone, because a compaction turns an expired value into a tombstone.
    fn later(self, other: PastValue<'v>) -> PastValue<'v> {
        std::cmp::max_by_key(self, other, |it| (it.until, it.value.is_some()))
    }
}

/// The facts about one target time that are collected before any key is read.
#[derive(Debug)]
pub(super) struct RewindContext {
    /// The last operation at or before the target time.
    pub(super) at: SeqNo,
    /// For each key, the newest range tombstone in the WALs up to the target time.
    deleted: KeyMarks,
    /// One entry for each set of SSTables.
    sets: Vec<SetContext>,
}

/// The facts about one set of SSTables at the target time.
#[derive(Debug)]
struct SetContext {
    /// For each key, the set's newest range tombstone up to the target time.
    deleted: KeyMarks,
    /// The operations that may be missing from the set.
    gaps: Gaps,
}

impl RewindContext {
    /// Returns a context for each target.
    pub(super) fn all(
        targets: &BTreeSet<SeqNo>,
        history: &ManifestHistory,
        sets: &[TableSet],
        wals: &TrustedWals,
        range: &KeyInterval,
    ) -> Result<Vec<RewindContext>> {
        let mut searches = Vec::new();
        for &at in targets {
            searches.extend(sets.iter().map(|set| GapSearch::new(at, set, wals, range)));
        }
        GapSearch::replay_all(&mut searches, history)?;

        let mut searches = searches.into_iter();
        let mut contexts = Vec::new();
        for &at in targets {
            let sets = sets.iter().zip(&mut searches).map(|(set, search)| SetContext {
                deleted: KeyMarks::of(set.tombstones(), at),
                gaps: search.gaps,
            });
            let deleted = KeyMarks::of(wals.tombstones.iter(), at);
            contexts.push(RewindContext { at, deleted, sets: sets.collect() });
        }
        Ok(contexts)
    }

    /// Returns every `KeyMarks` map that a proof depends on, except the maps of corrupt keys.
    pub(super) fn marks(&self) -> impl Iterator<Item = &KeyMarks> {
        let of_sets = self.sets.iter().flat_map(|SetContext { deleted, gaps }| {
            [
                deleted,
                &gaps.unlogged,
                &gaps.unlogged_later,
                &gaps.shadowed,
                &gaps.range_deleted,
                &gaps.discarded,
            ]
        });
        of_sets.chain([&self.deleted])
    }

    /// Marks the keys that may have changed since the target time without a put or a delete in a WAL.
    pub(super) fn changed_ranges(&self, store: &TableSet, wals: &TrustedWals) -> KeyMarks {
        let tombstones = store.tombstones().chain(&wals.tombstones);
        let mut marks = KeyMarks::of(tombstones.filter(|it| it.seqno > self.at), SeqNo::MAX);
        marks.raise_all(&self.sets[0].gaps.unlogged_later);
        marks.raise_all(&self.sets[0].gaps.discarded);
        marks
    }

    /// Returns the key's state at the target time, if it can be proven.
    pub(super) fn proven<'v>(
        &self,
        key: &[u8],
        versions: &'v [SeenVersion],
        sets: &[TableSet],
    ) -> Option<PastValue<'v>> {
        let usable_sets =
            || (0..sets.len()).filter(|it| sets[*it].shares_history && !sets[*it].is_corrupt(key));
        let in_tables = |set: usize| {
            let state = self.read(Some(set), key, versions);
            let upto = sets[set].upto;
            if upto <= self.at { PastValue { until: upto, ..state } } else { state }
        };
        let logged = self.read(None, key, versions);
        let latest = usable_sets().map(in_tables).fold(logged, PastValue::later);

        let by_tables = |set: usize| {
            let own = in_tables(set);
            // A compaction may have dropped a tombstone that hid nothing, so SSTables without a
            // value can prove only that the key was absent.
            let fits = |state: &PastValue<'_>| own.value.is_some() || state.value.is_none();
            let is_last = |state: &PastValue<'_>| {
                !self.may_have_dropped_op(set, own, state.until, key, versions)
            };
            [latest, own.later(logged)].into_iter().filter(fits).find(is_last)
        };

        let gaps = &self.sets[0].gaps;
        let is_proven_by_wals = gaps.unlogged.at(key) <= latest.until;
        let state = if is_proven_by_wals {
            latest
        } else {
            usable_sets().filter(|set| sets[*set].upto > self.at).find_map(by_tables)?
        };
        let discarded = gaps.discarded.at(key);
        (discarded == SeqNo::ZERO || discarded < state.seqno).then_some(state)
    }

    /// Returns the key's newest value up to the target time in any file, unless the key is known to
    /// have been deleted by then.
    pub(super) fn guess<'v>(
        &self,
        key: &[u8],
        versions: &'v [SeenVersion],
    ) -> Option<(&'v [u8], Attributes)> {
        let in_tables = (0..self.sets.len()).map(|set| self.read(Some(set), key, versions));
        in_tables.fold(self.read(None, key, versions), PastValue::later).value
    }

    /// Whether the key may have been written after `since`, up to the target time.
    pub(super) fn may_be_written_after(
        &self,
        since: SeqNo,
        key: &[u8],
        versions: &[SeenVersion],
    ) -> bool {
        self.sets[0].gaps.unlogged.at(key) > since
            || versions.iter().any(|it| since < it.seqno && it.seqno <= self.at)
    }

    /// Returns the key's state at the target time according to one set of SSTables or, if `set` is
    /// `None`, the WALs.
    fn read<'v>(
        &self,
        set: Option<usize>,
        key: &[u8],
        versions: &'v [SeenVersion],
    ) -> PastValue<'v> {
        let deleted = set.map_or(&self.deleted, |set| &self.sets[set].deleted);
        let then = versions.iter().filter(|it| it.set == set && it.seqno <= self.at);
        PastValue::newest(then, deleted.at(key))
    }

    /// Whether a job may have dropped an operation between `since` and the target time from a set
    /// of SSTables. `own` is the state that the set shows.
    fn may_have_dropped_op(
        &self,
        set: usize,
        own: PastValue<'_>,
        since: SeqNo,
        key: &[u8],
        versions: &[SeenVersion],
    ) -> bool {
        let gaps = &self.sets[set].gaps;
        let is_in_job =
            |it: &SeenVersion| self.at < it.seqno && it.seqno <= gaps.shadowed_by.at(key);
        let had_reason =
            || gaps.unlogged_later.at(key) > SeqNo::ZERO || versions.iter().any(is_in_job);

        // If the set still has an older value, a dropped operation must have left a trace: the
        // version that shadowed it, or an even newer version, is in the set too.
        let is_trace = |it: &SeenVersion| {
            let dropped = gaps.by_table.get(&it.table).copied().unwrap_or_default();
            it.set == Some(set) && it.seqno > own.seqno && dropped > since
        };
        let has_trace = || own.value.is_none() || versions.iter().any(is_trace);
        gaps.range_deleted.at(key) > since
            || (gaps.shadowed.at(key) > since && had_reason() && has_trace())
    }
}
