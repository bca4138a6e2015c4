//! A map from every possible key to a sequence number, called its mark. Updates apply to a key
//! range and only increase marks.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};

use crate::format::key::key_successor;
use crate::format::range_tombstone::RangeTombstone;
use crate::format::table::TableMeta;
use crate::types::SeqNo;

/// The highest sequence number that each key was marked with; initially 0.
#[derive(Clone, Debug, Default)]
pub(super) struct KeyMarks {
    /// A step function: each entry's sequence number applies from its key up to the next entry's
    /// key. Neighbouring entries have different sequence numbers.
    steps: BTreeMap<Vec<u8>, SeqNo>,
}

impl KeyMarks {
    /// Marks each key with the newest range tombstone that covers it, ignoring tombstones newer
    /// than `upto`.
    pub(super) fn of<'a>(all: impl Iterator<Item = &'a RangeTombstone>, upto: SeqNo) -> KeyMarks {
        let mut all: Vec<_> = all.filter(|it| it.seqno <= upto).collect();
        // Add the oldest tombstone first. Each tombstone then replaces all map entries that it
        // covers, which keeps the total cost linear.
        all.sort_unstable_by_key(|it| it.seqno);
        let mut marks = KeyMarks::default();
        for tombstone in all {
            marks.raise(&tombstone.from, &tombstone.to, tombstone.seqno);
        }
        marks
    }

    pub(super) fn at(&self, key: &[u8]) -> SeqNo {
        let step = self.steps.range::<[u8], _>((Unbounded, Included(key))).next_back();
        step.map_or(SeqNo::ZERO, |(_, seqno)| *seqno)
    }

    /// Returns the first key from `key` on that has a mark.
    pub(super) fn next_marked<'a>(&'a self, key: &'a [u8]) -> Option<&'a [u8]> {
        if self.at(key) > SeqNo::ZERO {
            return Some(key);
        }
        let (start, _) = self.steps.range::<[u8], _>((Excluded(key), Unbounded)).next()?;
        Some(start)
    }

    /// Raises each key's sequence number to at least its mark in `other`.
    pub(super) fn raise_all(&mut self, other: &KeyMarks) {
        let ends = other.starts().skip(1).chain([&[][..]]);
        for ((from, seqno), to) in other.steps.iter().zip(ends) {
            self.raise(from, to, *seqno);
        }
    }

    /// The keys at which the sequence number changes.
    pub(super) fn starts(&self) -> impl Iterator<Item = &[u8]> {
        self.steps.keys().map(Vec::as_slice)
    }

    /// Raises the sequence number of the keys in `from..to` to at least `seqno`. An empty `to`
    /// means unbounded.
    pub(super) fn raise(&mut self, from: &[u8], to: &[u8], seqno: SeqNo) {
        if seqno == SeqNo::ZERO || (!to.is_empty() && to <= from) {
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

    /// Raises the sequence number of all keys in an SSTable's key range to at least `seqno`.
    pub(super) fn raise_table(&mut self, table: &TableMeta, seqno: SeqNo) {
        self.raise(&table.smallest.user, &key_successor(&table.largest.user), seqno);
    }
}
