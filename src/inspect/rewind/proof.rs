//! Decides whether the versions that are left of a key prove what it held at a moment.
//!
//! Every version and every range tombstone says what the key held at its own sequence number, and all tables of a store
//! together say it for their last one. The latest such statement up to the moment is the answer if no operation can hide
//! between the two. There are two ways to know that:
//!
//! - The logs have every operation in between that may have been about the key.
//! - Tables that reach beyond the moment would still have it: no job can have dropped it.

use super::gaps::{GapSearch, Gaps};
use super::logs::TrustedLogs;
use super::marks::{KeyMarks, after};
use super::reader::SeenVersion;
use crate::error::{Error, Result};
use crate::format::attributes::Attributes;
use crate::format::ranges::RangeTombstone;
use crate::format::table::TableMeta;
use crate::inspect::finding::{Code, Finding};
use crate::inspect::manifest::history::ManifestHistory;
use crate::inspect::versions::KeyRange;
use crate::inspect::view::{StoreTable, View};
use crate::types::SeqNo;

/// The tables of the store, or of a copy: what it held after one operation.
#[derive(Debug)]
pub(super) struct TableSet {
    pub(super) tables: Vec<StoreTable>,
    /// What the manifest says of them, and of those that are missing.
    pub(super) metas: Vec<TableMeta>,
    /// That operation.
    pub(super) upto: SeqNo,
    /// Whether its history is the store's own. If not, it proves nothing.
    pub(super) is_kin: bool,
    /// The edit of the store that led to these tables, and those that a checkpoint has added from memory.
    pub(super) edits: u64,
    pub(super) from_memory: Vec<TableMeta>,
    /// The last operation in the tables of that edit.
    pub(super) shared_upto: SeqNo,
    /// Not 0 where damage was found so far.
    pub(super) damaged: KeyMarks,
    /// Not reported yet.
    findings: Vec<Finding>,
}

impl TableSet {
    pub(super) fn of(view: &View) -> Result<TableSet> {
        let Some(state) = &view.state else {
            let detail = "without a sound manifest, nobody can tell which files count";
            return Err(Error::corruption(&view.dir, None, detail));
        };
        let findings = view.findings.iter().filter(|it| it.code != Code::LogMissing);
        Ok(TableSet {
            tables: view.tables.clone(),
            metas: state.tables().map(|(_, table)| table.clone()).collect(),
            upto: state.last_seqno,
            is_kin: false,
            edits: state.edits,
            from_memory: Vec::new(),
            shared_upto: state.last_seqno,
            damaged: KeyMarks::default(),
            findings: findings.cloned().collect(),
        })
    }

    pub(super) fn tombstones(&self) -> impl Iterator<Item = &RangeTombstone> {
        self.metas.iter().flat_map(|table| &*table.ranges.tombstones)
    }

    /// Notes the damage among these findings and those not reported yet, and returns it.
    pub(super) fn take_damage(&mut self, mut found: Vec<Finding>) -> Vec<Finding> {
        found.append(&mut self.findings);
        found.retain(Finding::is_damage);
        for finding in &found {
            match &finding.keys {
                Some((first, last)) => self.damaged.raise(first, &after(last), SeqNo::MAX),
                None => self.damaged.raise(&[], &[], SeqNo::MAX),
            }
        }
        found
    }

    pub(super) fn is_damaged(&self, key: &[u8]) -> bool {
        self.damaged.at(key) > SeqNo::ZERO
    }
}

/// What a key held, from the operation `seqno` on, and at least until `until`.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Held<'v> {
    pub(super) value: Option<(&'v [u8], Attributes)>,
    pub(super) seqno: SeqNo,
    until: SeqNo,
}

impl<'v> Held<'v> {
    /// What the newest of these versions says, or a range delete that is newer.
    pub(super) fn newest(all: impl Iterator<Item = &'v SeenVersion>, deleted: SeqNo) -> Held<'v> {
        let of = |it: &'v SeenVersion| Held { value: it.value(), seqno: it.seqno, until: it.seqno };
        all.map(of).fold(Held { value: None, seqno: deleted, until: deleted }, Held::later)
    }

    /// Of the same operation a value says more: a merge turns it into a tombstone when it has expired.
    fn later(self, other: Held<'v>) -> Held<'v> {
        std::cmp::max_by_key(self, other, |it| (it.until, it.value.is_some()))
    }
}

/// What is known about one moment before any key is read.
#[derive(Debug)]
pub(super) struct Hindsight {
    /// The last operation up to it.
    pub(super) at: SeqNo,
    /// The newest range delete up to it in the logs.
    deleted: KeyMarks,
    /// For each set of tables the same, and what may be missing in it.
    sets: Vec<(KeyMarks, Gaps)>,
}

impl Hindsight {
    pub(super) fn of(
        at: SeqNo,
        history: &ManifestHistory,
        sets: &[TableSet],
        logs: &TrustedLogs,
        range: &KeyRange,
    ) -> Result<Hindsight> {
        let of_set = |set: &TableSet| {
            let deleted = KeyMarks::of(set.tombstones(), at);
            if !set.is_kin {
                return Ok((deleted, Gaps::default()));
            }
            let mut search = GapSearch::new(at, logs, range);
            search.follow(history, set)?;
            Ok((deleted, search.gaps))
        };
        let sets = sets.iter().map(of_set).collect::<Result<_>>()?;
        Ok(Hindsight { at, deleted: KeyMarks::of(logs.tombstones.iter(), at), sets })
    }

    /// All that an answer depends on, besides versions and damage.
    pub(super) fn marks(&self) -> impl Iterator<Item = &KeyMarks> {
        let of_sets = self.sets.iter().flat_map(|(deleted, it)| {
            [deleted, &it.unlogged, &it.unlogged_later, &it.shadowed, &it.buried, &it.void]
        });
        of_sets.chain([&self.deleted])
    }

    /// What the key held, if that can be proven.
    pub(super) fn proven<'v>(
        &self,
        key: &[u8],
        versions: &'v [SeenVersion],
        sets: &[TableSet],
    ) -> Option<Held<'v>> {
        let sound = || (0..sets.len()).filter(|it| sets[*it].is_kin && !sets[*it].is_damaged(key));
        let in_tables = |set: usize| {
            let (held, upto) = (self.read(Some(set), key, versions), sets[set].upto);
            if upto <= self.at { Held { until: upto, ..held } } else { held }
        };
        let logged = self.read(None, key, versions);
        let latest = sound().map(in_tables).fold(logged, Held::later);
        let by_tables = |set: usize| {
            let own = in_tables(set);
            // A tombstone that had nothing left to hide may be gone, so tables without a value prove only that.
            let fits = |held: &Held<'_>| own.value.is_some() || held.value.is_none();
            let is_last = |held: &Held<'_>| !self.may_lack(set, (own, held.until), key, versions);
            [latest, own.later(logged)].into_iter().filter(fits).find(is_last)
        };
        let gaps = &self.sets[0].1;
        let by_logs = (gaps.unlogged.at(key) <= latest.until).then_some(latest);
        let reaching = || sound().filter(|set| sets[*set].upto > self.at).find_map(by_tables);
        let void = gaps.void.at(key);
        by_logs.or_else(reaching).filter(|held| void == SeqNo::ZERO || void < held.seqno)
    }

    /// The last value up to the moment in any file, unless it is known to have been deleted by then.
    pub(super) fn guess<'v>(
        &self,
        key: &[u8],
        versions: &'v [SeenVersion],
    ) -> Option<(&'v [u8], Attributes)> {
        let in_tables = (0..self.sets.len()).map(|set| self.read(Some(set), key, versions));
        in_tables.fold(self.read(None, key, versions), Held::later).value
    }

    /// Whether the key may have got a value after `since`, up to the moment.
    pub(super) fn may_be_written_after(
        &self,
        since: SeqNo,
        key: &[u8],
        versions: &[SeenVersion],
    ) -> bool {
        self.sets[0].1.unlogged.at(key) > since
            || versions.iter().any(|it| since < it.seqno && it.seqno <= self.at)
    }

    /// What a set of tables, or the logs, show at the moment.
    fn read<'v>(&self, set: Option<usize>, key: &[u8], versions: &'v [SeenVersion]) -> Held<'v> {
        let deleted = set.map_or(&self.deleted, |set| &self.sets[set].0);
        let then = versions.iter().filter(|it| it.set == set && it.seqno <= self.at);
        Held::newest(then, deleted.at(key))
    }

    /// Whether a job may have dropped an operation between `since` and the moment from tables that show `own`.
    fn may_lack(
        &self,
        set: usize,
        (own, since): (Held<'_>, SeqNo),
        key: &[u8],
        versions: &[SeenVersion],
    ) -> bool {
        let gaps = &self.sets[set].1;
        let is_in_job =
            |it: &SeenVersion| self.at < it.seqno && it.seqno <= gaps.shadowed_by.at(key);
        let had_reason =
            || gaps.unlogged_later.at(key) > SeqNo::ZERO || versions.iter().any(is_in_job);
        // Above a value that is left, what hid the operation is left too, or something newer in its place.
        let is_trace = |it: &SeenVersion| {
            let dropped = gaps.by_table.get(&it.table).copied().unwrap_or_default();
            it.set == Some(set) && it.seqno > own.seqno && dropped > since
        };
        let has_trace = || own.value.is_none() || versions.iter().any(is_trace);
        gaps.buried.at(key) > since || gaps.shadowed.at(key) > since && had_reason() && has_trace()
    }
}
