//! The key ranges in which the SSTables of a corrupt store have lost versions.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::RepairPlan;
use crate::KeyInterval;
use crate::format::bloom_filter::{self, Filter};
use crate::format::state::State;
use crate::inspect::finding::{Code, Finding};
use crate::inspect::inventory::{StoreTable, StoreView};
use crate::inspect::live_files::number_of;
use crate::inspect::table::filter_of;
use crate::types::{FileId, Level, SeqNo};

/// A key range in which an SSTable may have lost versions.
#[derive(Debug)]
pub(super) struct LostRange {
    /// An index into the plan's losses.
    pub(super) loss: usize,
    /// The SSTable's id.
    pub(super) table: FileId,
    /// The first key of the range.
    pub(super) first: Vec<u8>,
    /// The last key of the range, inclusive.
    pub(super) last: Vec<u8>,
    /// A lower bound on the sequence numbers of the lost versions.
    pub(super) oldest: SeqNo,
    /// An upper bound on the sequence numbers of the lost versions.
    pub(super) newest: SeqNo,
    /// The SSTable's level. Versions in the levels above it are newer.
    pub(super) level: Level,
    /// The SSTable's Bloom filter, which also covers the lost keys. It rules out most keys of a
    /// wide range.
    filter: Option<Arc<Filter>>,
}

impl LostRange {
    pub(super) fn keys(&self) -> KeyInterval {
        KeyInterval { from: Some(self.first.clone()), to: Some([&self.last, &[0][..]].concat()) }
    }

    /// Whether the SSTable may have contained `key`, which must be in the range.
    pub(super) fn may_hold(&self, key: &[u8]) -> bool {
        self.filter.as_ref().is_none_or(|it| it.may_contain(bloom_filter::hash(key)))
    }
}

impl RepairPlan {
    /// Returns a view of the corrupt store with only the SSTables and WALs that the new store is
    /// built from.
    pub(super) fn view_of_kept_files(&self, view: StoreView) -> StoreView {
        let tables = self.build_plan.units.iter().flat_map(|unit| {
            unit.tables.iter().map(|it| StoreTable {
                level: Some(unit.level),
                meta: Some(it.meta.clone()),
                is_live: true,
                ..it.table.clone()
            })
        });
        let wals = self.build_plan.wals.iter().map(|part| part.wal.clone());
        StoreView { tables: tables.collect(), wals: wals.collect(), ..view }
    }

    /// Returns the key ranges of the lost SSTables and blocks, where known, sorted by their first
    /// key.
    pub(super) fn lost_ranges(
        &self,
        state: Option<&State>,
        files: &[StoreTable],
    ) -> Vec<LostRange> {
        let units = self.build_plan.units.iter();
        let left = units.flat_map(|unit| unit.tables.iter().map(|it| (unit.level, &it.meta)));
        let tables = state.into_iter().flat_map(State::tables).chain(left);
        let tables: BTreeMap<_, _> = tables.map(|(level, it)| (it.number, (level, it))).collect();

        let mut lost = Vec::new();
        let mut filters = BTreeMap::new();
        for (index, loss) in self.losses.iter().enumerate() {
            let Some((level, meta)) = tables.get(&number_of(&loss.path)) else { continue };
            let Some((first, last)) = &loss.keys else { continue };
            let first = match (first, loss.offset) {
                // The bound is exclusive: that key belongs to the previous block.
                (Some(first), Some(_)) => [first, &[0][..]].concat(),
                (Some(first), None) => first.clone(),
                (None, _) => meta.smallest.user.clone(),
            };
            let filter = filters.entry(meta.number).or_insert_with(|| {
                // Trust the Bloom filter only if the SSTable's corruption is limited to data
                // blocks.
                let is_worse = |it: &Finding| it.path == loss.path && it.code != Code::BlockCorrupt;
                let table = files.iter().find(|table| table.number == meta.number)?;
                let filter = filter_of(&*table.file, meta.id)?;
                (!self.findings.iter().any(is_worse)).then(|| Arc::new(filter))
            });

            lost.push(LostRange {
                loss: index,
                table: meta.id,
                first,
                last: last.clone(),
                oldest: meta.min_seqno,
                newest: meta.max_seqno,
                level: *level,
                filter: filter.clone(),
            });
        }
        lost.sort_by(|a, b| a.first.cmp(&b.first));
        lost
    }
}
