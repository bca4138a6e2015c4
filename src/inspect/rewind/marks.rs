//! A sequence number for every key, raised range by range.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};

use crate::format::ranges::RangeTombstone;
use crate::format::table::TableMeta;
use crate::types::SeqNo;

/// The highest sequence number that each key was marked with; 0 at first.
#[derive(Clone, Debug, Default)]
pub(super) struct KeyMarks {
    /// Each holds up to the next, which is another one.
    steps: BTreeMap<Vec<u8>, SeqNo>,
}

impl KeyMarks {
    /// For each key, the newest of these range tombstones up to a sequence number.
    pub(super) fn of<'a>(all: impl Iterator<Item = &'a RangeTombstone>, upto: SeqNo) -> KeyMarks {
        let mut all: Vec<_> = all.filter(|it| it.seqno <= upto).collect();
        // In this order each replaces the steps that it passes, so the cost is linear.
        all.sort_unstable_by_key(|it| it.seqno);
        let mut marks = KeyMarks::default();
        all.iter().for_each(|it| marks.raise(&it.from, &it.to, it.seqno));
        marks
    }

    pub(super) fn at(&self, key: &[u8]) -> SeqNo {
        let step = self.steps.range::<[u8], _>((Unbounded, Included(key))).next_back();
        step.map_or(SeqNo::ZERO, |(_, seqno)| *seqno)
    }

    /// The keys at which the mark changes.
    pub(super) fn starts(&self) -> impl Iterator<Item = &[u8]> {
        self.steps.keys().map(Vec::as_slice)
    }

    /// Marks the keys from `from` up to but excluding `to`, which is empty if there is no end.
    pub(super) fn raise(&mut self, from: &[u8], to: &[u8], seqno: SeqNo) {
        if seqno == SeqNo::ZERO || !to.is_empty() && to <= from {
            return;
        }
        if !to.is_empty() {
            self.steps.insert(to.to_vec(), self.at(to));
        }
        self.steps.insert(from.to_vec(), self.at(from));
        let before = self.steps.range::<[u8], _>((Unbounded, Excluded(from))).next_back();
        let mut before = before.map_or(SeqNo::ZERO, |(_, seqno)| *seqno);
        let end = if to.is_empty() { Unbounded } else { Included(to.to_vec()) };
        let is_no_step = |key: &Vec<u8>, mark: &mut SeqNo| {
            if to.is_empty() || key != to {
                *mark = seqno.max(*mark);
            }
            std::mem::replace(&mut before, *mark) == *mark
        };
        self.steps.extract_if((Included(from.to_vec()), end), is_no_step).for_each(drop);
    }

    /// Marks the keys from a table's first to its last.
    pub(super) fn raise_table(&mut self, table: &TableMeta, seqno: SeqNo) {
        self.raise(&table.smallest.user, &after(&table.largest.user), seqno);
    }
}

/// The first key after this one.
pub(super) fn after(key: &[u8]) -> Vec<u8> {
    [key, &[0]].concat()
}
