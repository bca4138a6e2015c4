//! Key spans and slices. A slice is a set of SSTables from several levels that can be merged
//! together.
//!
//! Invariants of a [`Slice`] once it is expanded:
//! - In each level below L0, its SSTables are adjacent.
//! - In each level down to the output, it includes every SSTable that overlaps the key span of its
//!   inputs in the levels above. No older data stays between the inputs and the output.
//! - For each of its L0 SSTables, it includes every older L0 SSTable that overlaps it.

use std::ops::Range;

use crate::engine::compaction::{Action, Cause, Job, TreeShape};
use crate::format::table::TableMeta;
use crate::types::Level;

/// The deepest level, where all data ends up.
pub(super) const BOTTOM: usize = Level::COUNT - 1;

/// A range of user keys, inclusive at both ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct KeySpan<'a> {
    pub(crate) from: &'a [u8],
    pub(crate) to: &'a [u8],
}

impl<'a> KeySpan<'a> {
    pub(crate) fn of(table: &'a TableMeta) -> KeySpan<'a> {
        KeySpan { from: &table.smallest.user, to: &table.largest.user }
    }

    /// Returns the smallest span that covers all the SSTables, or `None` if there are none.
    pub(super) fn around(tables: impl IntoIterator<Item = &'a TableMeta>) -> Option<KeySpan<'a>> {
        tables.into_iter().map(KeySpan::of).reduce(KeySpan::join)
    }

    pub(crate) fn join(self, other: KeySpan<'a>) -> KeySpan<'a> {
        KeySpan { from: self.from.min(other.from), to: self.to.max(other.to) }
    }

    pub(crate) fn overlaps(&self, other: &KeySpan<'_>) -> bool {
        self.from <= other.to && other.from <= self.to
    }

    fn contains(&self, other: &KeySpan<'_>) -> bool {
        self.from <= other.from && other.to <= self.to
    }
}

/// Returns the total size of these SSTables.
pub(crate) fn bytes(tables: &[&TableMeta]) -> u64 {
    tables.iter().map(|table| table.size).sum()
}

/// Groups L0 SSTables into runs, newest first. A run is one SSTable, or the parts of a split flush,
/// whose sequence numbers are interleaved. Reads may search fewer runs, because `Version::runs` also
/// joins those that do not overlap.
pub(super) fn l0_runs<'s, 'a>(mut tables: &'s [&'a TableMeta]) -> Vec<&'s [&'a TableMeta]> {
    let mut runs = Vec::new();
    while let Some(first) = tables.first() {
        let mut oldest = first.min_seqno;
        let mut count = 1;
        while let Some(next) = tables.get(count)
            && next.max_seqno > oldest
        {
            oldest = oldest.min(next.min_seqno);
            count += 1;
        }
        runs.push(&tables[..count]);
        tables = &tables[count..];
    }
    runs
}

impl<'a> TreeShape<'a> {
    pub(crate) fn bytes(&self, level: usize) -> u64 {
        bytes(&self.levels[level])
    }

    /// Returns the indices of the SSTables that overlap the span, in a level below L0.
    pub(crate) fn overlapping(&self, level: usize, span: &KeySpan<'_>) -> Range<usize> {
        let tables = &self.levels[level];
        let start = tables.partition_point(|table| table.largest.user.as_slice() < span.from);
        let size =
            tables[start..].partition_point(|table| table.smallest.user.as_slice() <= span.to);
        start..start + size
    }

    /// Returns whether no SSTable of these levels overlaps the span.
    pub(crate) fn is_clear(&self, levels: Range<usize>, span: &KeySpan<'_>) -> bool {
        levels.into_iter().all(|level| self.overlapping(level, span).is_empty())
    }

    /// The growing ends divide the keys into sections. Returns the indices of those in a span.
    fn sections(&self, span: &KeySpan<'_>) -> Range<usize> {
        let section = |key: &[u8]| self.growing_ends.partition_point(|end| end.as_slice() <= key);
        section(span.from)..section(span.to) + 1
    }

    /// Returns whether an SSTable with this span would overlap the future keys of a series.
    pub(super) fn spans_growing_end(&self, span: &KeySpan<'_>) -> bool {
        self.sections(span).len() > 1
    }

    /// Returns the highest number of runs that these L0 SSTables have in any section. The few keys
    /// between two series can look like a run of their own, but they lie in only one section.
    pub(super) fn run_count(&self, tables: &[&TableMeta]) -> usize {
        let mut counts = vec![0; self.growing_ends.len() + 1];
        for span in l0_runs(tables).iter().filter_map(|run| KeySpan::around(run.iter().copied())) {
            for section in self.sections(&span) {
                counts[section] += 1;
            }
        }
        counts.into_iter().max().unwrap_or(0)
    }

    pub(crate) fn l0_run_count(&self) -> usize {
        self.run_count(&self.levels[0])
    }

    /// Returns the number of sorted runs in all levels.
    pub(crate) fn total_run_count(&self) -> usize {
        self.l0_run_count() + self.levels[1..].iter().filter(|tables| !tables.is_empty()).count()
    }

    /// Returns the level and index of each SSTable, from L0 down.
    pub(super) fn positions(&self) -> impl Iterator<Item = (usize, usize)> {
        self.levels
            .iter()
            .enumerate()
            .flat_map(|(level, tables)| (0..tables.len()).map(move |at| (level, at)))
    }

    /// Returns the shallowest non-empty level below L0.
    pub(super) fn first_run(&self) -> Option<usize> {
        (1..Level::COUNT).find(|&level| !self.levels[level].is_empty())
    }

    /// Returns the indices of the L0 SSTables that `is_seed` selects, plus every older one that they
    /// reach, transitively. The newest comes first. An SSTable must at least reach those that it overlaps.
    pub(super) fn l0_with_older(
        &self,
        is_seed: impl Fn(&TableMeta) -> bool,
        reaches: fn(&TableMeta, &TableMeta) -> bool,
    ) -> Vec<usize> {
        let mut taken: Vec<usize> = Vec::new();
        for (index, table) in self.levels[0].iter().enumerate() {
            if is_seed(table) || taken.iter().any(|&newer| reaches(self.levels[0][newer], table)) {
                taken.push(index);
            }
        }
        taken
    }
}

/// The input SSTables of one compaction, from one or more levels; see the module's invariants.
#[derive(Clone, Debug)]
pub(crate) struct Slice<'s, 'a> {
    shape: &'s TreeShape<'a>,
    /// The indices of the input SSTables in L0, ascending, so the newest comes first.
    top: Vec<usize>,
    /// The range of SSTable indices in each level below L0. The entry for L0 stays empty.
    ranges: [Range<usize>; Level::COUNT],
    output: usize,
}

impl<'s, 'a> Slice<'s, 'a> {
    /// Creates a slice from these L0 SSTables and everything that they overlap below. `top` must
    /// already include every older L0 SSTable that overlaps them.
    pub(super) fn of_l0(shape: &'s TreeShape<'a>, top: Vec<usize>, output: usize) -> Slice<'s, 'a> {
        Slice { shape, top, ranges: Default::default(), output }.expanded()
    }

    /// Creates a slice from these adjacent SSTables of a level below L0 and everything that they
    /// overlap below.
    pub(super) fn of_run(
        shape: &'s TreeShape<'a>,
        level: usize,
        tables: Range<usize>,
        output: usize,
    ) -> Slice<'s, 'a> {
        let mut ranges: [Range<usize>; Level::COUNT] = Default::default();
        ranges[level] = tables;
        Slice { shape, top: Vec::new(), ranges, output }.expanded()
    }

    fn expanded(mut self) -> Slice<'s, 'a> {
        let mut span = KeySpan::around(self.top.iter().map(|&index| self.shape.levels[0][index]));
        for level in 1..=self.output {
            if let Some(span) = &span {
                let found = self.shape.overlapping(level, span);
                self.ranges[level] = union(self.ranges[level].clone(), found);
            }
            span = [span, self.span_at(level)].into_iter().flatten().reduce(KeySpan::join);
        }
        self
    }

    /// Adds these SSTables of the output level, and those that lie between them and the other inputs.
    pub(super) fn widened_below(
        mut self,
        tables: impl Iterator<Item = &'a TableMeta>,
    ) -> Slice<'s, 'a> {
        if let Some(span) = KeySpan::around(self.above().chain(tables)) {
            self.ranges[self.output] = self.shape.overlapping(self.output, &span);
        }
        self
    }

    /// Adds SSTables from higher levels that lie within the slice's key span, as long as they pull
    /// in no further SSTables below.
    pub(super) fn with_covered(mut self) -> Slice<'s, 'a> {
        let Some(first) = (1..=self.output).find(|&level| !self.ranges[level].is_empty()) else {
            return self;
        };
        for level in (1..first).rev() {
            let Some(span) = self.span() else { break };
            let mut range = 0..0;
            for index in self.shape.overlapping(level, &span) {
                let wider = union(range.clone(), index..index + 1);
                if self.covers(level, &wider, &span) {
                    range = wider;
                } else if !range.is_empty() {
                    break;
                }
            }
            self.ranges[level] = range;
        }
        self
    }

    fn covers(&self, level: usize, tables: &Range<usize>, span: &KeySpan<'_>) -> bool {
        let tables = &self.shape.levels[level][tables.clone()];
        KeySpan::around(tables.iter().copied()).is_some_and(|theirs| {
            span.contains(&theirs)
                && (level + 1..=self.output).all(|deeper| {
                    let under = self.shape.overlapping(deeper, &theirs);
                    let mine = &self.ranges[deeper];
                    under.is_empty() || (mine.start <= under.start && under.end <= mine.end)
                })
        })
    }

    fn span_at(&self, level: usize) -> Option<KeySpan<'a>> {
        KeySpan::around(self.shape.levels[level][self.ranges[level].clone()].iter().copied())
    }

    fn span(&self) -> Option<KeySpan<'a>> {
        (1..=self.output).filter_map(|level| self.span_at(level)).reduce(KeySpan::join)
    }

    fn tables(&self, level: usize) -> impl Iterator<Item = &'a TableMeta> {
        let top: &[usize] = if level == 0 { &self.top } else { &[] };
        top.iter()
            .copied()
            .chain(self.ranges[level].clone())
            .map(move |at| self.shape.levels[level][at])
    }

    /// Returns the input SSTables above the output level.
    pub(crate) fn above(&self) -> impl Iterator<Item = &'a TableMeta> {
        (0..self.output).flat_map(|level| self.tables(level))
    }

    /// Returns the input SSTables in the output level.
    pub(crate) fn below(&self) -> impl Iterator<Item = &'a TableMeta> {
        self.tables(self.output)
    }

    /// Total size of the inputs above the output level, whose data moves down.
    pub(super) fn bytes_above(&self) -> u64 {
        self.above().map(|table| table.size).sum()
    }

    /// Total size of the inputs in the output level, whose data is rewritten without moving down.
    pub(super) fn bytes_below(&self) -> u64 {
        self.below().map(|table| table.size).sum()
    }

    /// Bytes that the merge reads.
    pub(crate) fn size(&self) -> u64 {
        self.bytes_above() + self.bytes_below()
    }

    /// Returns the bytes moved down per byte rewritten in the output level: the benefit of the
    /// compaction relative to its cost.
    pub(super) fn gain(&self) -> f64 {
        self.bytes_above() as f64 / (self.bytes_below() as f64).max(1.0)
    }

    /// Returns the job that merges the slice's SSTables.
    pub(crate) fn job(&self, cause: Cause) -> Job {
        let named = |level: usize| {
            let level_name = Level(level as u8);
            self.tables(level).map(move |table| (level_name, table.number))
        };
        Job {
            cause,
            rule: None,
            action: Action::Merge,
            inputs: (0..=self.output).flat_map(named).collect(),
            output: Level(self.output as u8),
        }
    }
}

fn union(a: Range<usize>, b: Range<usize>) -> Range<usize> {
    if a.is_empty() {
        return b;
    }
    if b.is_empty() {
        return a;
    }
    a.start.min(b.start)..a.end.max(b.end)
}
