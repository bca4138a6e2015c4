//! A map from every key to a sequence number, which is raised one key range at a time.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};

use crate::format::range_tombstone::RangeTombstone;
use crate::format::table::TableMeta;
use crate::types::SeqNo;

/// The highest sequence number that each key was marked with; initially 0.
#[derive(Clone, Debug, Default)]
pub(super) struct KeyMarks {
    /// A step function: each mark applies from its key up to the next key, whose mark differs.
    steps: BTreeMap<Vec<u8>, SeqNo>,
}

impl KeyMarks {
    /// Marks each key with the newest range tombstone that covers it, ignoring tombstones newer
    /// than `upto`.
    pub(super) fn of<'a>(all: impl Iterator<Item = &'a RangeTombstone>, upto: SeqNo) -> KeyMarks {
        let mut all: Vec<_> = all.filter(|it| it.seqno <= upto).collect();
        // In ascending order, each tombstone replaces the steps that it covers, so the cost is
        // linear.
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

    /// Marks the key range of an SSTable.
    pub(super) fn raise_table(&mut self, table: &TableMeta, seqno: SeqNo) {
        self.raise(&table.smallest.user, &key_successor(&table.largest.user), seqno);
    }
}

/// Returns the smallest key that is greater than `key`.
pub(super) fn key_successor(key: &[u8]) -> Vec<u8> {
    [key, &[0]].concat()
}
