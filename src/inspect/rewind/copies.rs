//! Decides whether a checkpoint or backup is a past state of this store.
//!
//! A copy has its own store id and does not record its origin. It may come from another store or
//! from a history that a restore has abandoned, or it may have been written to. In these cases, the
//! same sequence numbers stand for different operations. A true copy has exactly the SSTables that
//! the store had at some time, plus the contents of the memtables at that time.

use super::gaps::{TreeHistory, fingerprint};
use super::proof::TableSet;
use super::reader::{KeyReader, SeenVersion};
use super::wals::TrustedWals;
use super::{RewindItem, RewindVisitor};
use crate::KeyInterval;
use crate::error::{Error, Result};
use crate::format::key::key_successor;
use crate::format::timeline::Timeline;
use crate::inspect::inventory::{StoreTable, StoreView};
use crate::inspect::versions::Versions;
use crate::types::SeqNo;

/// How a checkpoint or backup relates to the store's history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CopyRelation {
    /// The copy is a past state of the store.
    Proven,
    /// The relation cannot be proven, so the copy is used only for guesses.
    Unproven,
    /// The copy has operations that the store never had, so it is ignored.
    Refuted,
}

/// The evidence from the store itself, to compare a copy with.
#[derive(Clone, Copy)]
pub(super) struct OwnFiles<'a> {
    pub(super) tables: &'a TableSet,
    /// The earlier states of the LSM tree.
    pub(super) trees: &'a TreeHistory,
    pub(super) wals: &'a TrustedWals,
    /// The write times of the operations.
    pub(super) timeline: &'a Timeline,
}

/// Selects the checkpoints or backups to read: the nearest at or before `at`, and the nearest after
/// `at`. Copies that are proven to be past states of the store are preferred.
pub(super) fn nearest<E: From<Error>>(
    copies: &[StoreView],
    own: OwnFiles<'_>,
    at: SeqNo,
    visit: &mut RewindVisitor<'_, E>,
) -> Result<Vec<TableSet>, E> {
    let sets = copies.iter().map(|view| Ok((view, TableSet::of(view)?)));
    let mut sets = sets.collect::<Result<Vec<_>>>()?;
    sets.sort_by_key(|(_, set)| set.upto.0.abs_diff(at.0));

    let mut sides: [Option<TableSet>; 2] = [None, None];
    for (view, mut set) in sets {
        let side = &mut sides[usize::from(set.upto > at)];
        if side.as_ref().is_some_and(|chosen| chosen.shares_history) {
            continue;
        }
        let relation = locate(view, &mut set, own)?;
        set.shares_history = relation == CopyRelation::Proven;
        if !set.shares_history {
            visit(RewindItem::Copy(&view.dir, relation))?;
        }
        if set.shares_history || (relation == CopyRelation::Unproven && side.is_none()) {
            *side = Some(set);
        }
    }
    Ok(sides.into_iter().flatten().collect())
}

/// Determines whether a copy is a past state of the store, and records in `copy` which manifest
/// edit it corresponds to.
pub(super) fn locate(
    view: &StoreView,
    copy: &mut TableSet,
    own: OwnFiles<'_>,
) -> Result<CopyRelation> {
    let trees = &own.trees.trees;
    let all = fingerprint(copy.metas.iter());
    if let Some(tree) = trees.iter().find(|it| it.tables == all && it.upto == copy.upto) {
        copy.edits = tree.edit;
        return Ok(CopyRelation::Proven);
    }

    // If the copy is a past state of the store, both must agree on when the copy's last operation
    // was written.
    let times = view.state.as_ref().and_then(|state| state.timeline.period_of(copy.upto));
    let times = times.zip(own.timeline.period_of(copy.upto));
    let is_apart = times.is_some_and(|(a, b)| a.to_ms < b.from_ms || b.to_ms < a.from_ms);
    if is_apart || copy.upto > own.wals.last {
        return Ok(CopyRelation::Refuted);
    }

    // Find the SSTables that the copy wrote from the memtables, and compare their operations.
    let id = view.state.as_ref().and_then(|state| state.store.as_ref()).map(|store| store.id);
    let mut from_memory = Vec::new();
    let mut made_ms = 0;
    for table in &copy.tables {
        if let Some(properties) = table.properties(&mut Vec::new())?
            && Some(properties.store) == id
            && properties.job == 0
        {
            made_ms = properties.created_ms;
            from_memory.push(table.clone());
        }
    }
    copy.from_memory = from_memory.iter().filter_map(|table| table.meta.clone()).collect();
    let Some(first) = copy.from_memory.iter().map(|table| table.min_seqno).min() else {
        return Ok(CopyRelation::Unproven);
    };
    let Some(agrees) = compare_operations(from_memory, first, copy.upto, own)? else {
        return Ok(CopyRelation::Refuted);
    };

    // The other SSTables must be an earlier tree of the store.
    let shared = all ^ fingerprint(copy.from_memory.iter());
    let is_whole = copy.from_memory.iter().any(|table| table.max_seqno == copy.upto);
    let found = trees.iter().rposition(|it| it.tables == shared && it.upto < first);
    let Some(index) = found.filter(|it| is_whole && trees[*it].time_ms <= made_ms) else {
        return Ok(CopyRelation::Unproven);
    };
    copy.edits = trees[index].edit;
    copy.shared_upto = trees[index].upto;

    // Matching SSTables prove nothing in two cases. An empty set also matches an unrelated store.
    // The store's initial set also matches any other store that was copied from the same source.
    let has_evidence = agrees || times.is_some_and(|(a, b)| a == b) || (shared != 0 && index > 0);
    let is_in_time = times.is_none_or(|(_, own)| own.from_ms <= made_ms);
    Ok(if has_evidence && is_in_time { CopyRelation::Proven } else { CopyRelation::Unproven })
}

/// Compares the operations in `tables`, with sequence numbers from `first` to `last`, with the
/// store's own. Returns whether at least one matches, or `None` if the store contradicts any of
/// them.
fn compare_operations(
    tables: Vec<StoreTable>,
    first: SeqNo,
    last: SeqNo,
    OwnFiles { tables: store, wals, .. }: OwnFiles<'_>,
) -> Result<Option<bool>> {
    let metas = || tables.iter().filter_map(|table| table.meta.as_ref());
    let from = metas().map(|it| it.smallest.user.clone()).min();
    let range = KeyInterval { from, to: metas().map(|it| key_successor(&it.largest.user)).max() };

    let mut own = store.tables.clone();
    own.retain(|table| {
        table.meta.as_ref().is_some_and(|meta| meta.min_seqno <= last && first <= meta.max_seqno)
    });
    let sets = [tables, own].map(|tables| Versions::of_tables(tables, range.clone()));
    let runs = wals.runs.iter().filter(|run| run.first <= last && first <= run.last);
    let sets = sets.into_iter().collect::<Result<_>>()?;
    let mut reader = KeyReader::new(sets, runs, &[], range, /* filter */ None, last, last)?;

    let mut agrees = false;
    while reader.next()? {
        let Some(theirs) = reader.versions.first().filter(|it| it.set == Some(0)) else { continue };
        let is_same_op = |it: &&SeenVersion| it.set != Some(0) && it.seqno == theirs.seqno;
        // A compaction turns an expired value into a tombstone.
        let expires = theirs.value().is_some_and(|(_, it)| it.expires_ms.is_some());
        match reader.versions.iter().rfind(is_same_op) {
            Some(ours) if ours.value() == theirs.value() => agrees = true,
            Some(ours) if expires && ours.value().is_none() => {}
            None if wals.newest_missing(theirs.seqno, theirs.seqno) > SeqNo::ZERO => {}
            _ => return Ok(None),
        }
    }
    Ok(Some(agrees))
}
