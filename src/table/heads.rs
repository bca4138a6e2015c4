//! Speeds up the search of an index with dense arrays of key heads.
//!
//! A key's *head* is the eight bytes that follow a common prefix, big-endian and padded with zeros.
//! Comparing heads never puts two keys in the wrong order, but different keys may have equal heads.
//!
//! Keys such as `tenant:0042:order:…` would all have the same head within one tenant. Each long
//! run of equal heads therefore becomes a *segment*, whose heads follow its own, longer prefix.

use std::ops::Range;

use crate::format::block::Block;
use crate::format::key::{common_size, head};

/// A run of at least this many equal heads becomes a segment.
const RUN_MIN: usize = 32;

/// Limits how often a segment is divided again, and so the time to build the segments.
const DEPTH_MAX: u32 = 4;

/// The segments of a block, in key order. Equal user keys are always in the same segment.
#[derive(Debug)]
pub(super) struct Segments(Vec<Segment>);

#[derive(Debug)]
struct Segment {
    entries: Range<usize>,
    /// A copy of the last key's suffix, which takes fewer cache misses to read than the block.
    last: Box<[u8]>,
    /// The number of bytes that the segment's keys share after the block's common prefix.
    prefix_size: usize,
    heads: Heads,
}

impl Segments {
    pub(super) fn of(block: &Block) -> Segments {
        let mut segments = Segments(Vec::new());
        segments.add(block, 0..block.count(), 0);
        segments
    }

    /// Appends the segments for `entries`. Each long run of equal heads is divided recursively.
    fn add(&mut self, block: &Block, entries: Range<usize>, depth: u32) {
        let prefix_size = common_size(block.suffix(entries.start), block.suffix(entries.end - 1));
        let head_at = |entry| head(block.suffix(entry), prefix_size);
        let heads: Vec<u64> = entries.clone().map(head_at).collect();
        let segment = |part: Range<usize>| {
            let heads = heads[part.start - entries.start..part.end - entries.start].to_vec();
            Segment {
                last: block.suffix(part.end - 1).into(),
                entries: part,
                prefix_size,
                heads: Heads::new(heads),
            }
        };

        // The entries in `start..end` have been examined, but are not in a segment yet.
        let mut start = entries.start;
        let mut end = entries.start;
        for run in heads.chunk_by(|a, b| a == b) {
            let run_end = end + run.len();
            if depth < DEPTH_MAX && (RUN_MIN..heads.len()).contains(&run.len()) {
                if start < end {
                    self.0.push(segment(start..end));
                }
                self.add(block, end..run_end, depth + 1);
                start = run_end;
            }
            end = run_end;
        }
        if start < end {
            self.0.push(segment(start..end));
        }
    }

    /// Returns the entries that only a comparison of whole keys can order against `suffix`. All
    /// earlier entries are smaller, and all later entries are greater.
    #[inline]
    pub(super) fn ties(&self, suffix: &[u8]) -> Range<usize> {
        let index = self.0[..self.0.len() - 1].partition_point(|it| *it.last < *suffix);
        let Segment { entries, last, prefix_size, heads } = &self.0[index];

        // A key without the segment's prefix sorts before or after the whole segment.
        if *prefix_size > 0 && last.get(..*prefix_size).is_none_or(|it| !suffix.starts_with(it)) {
            let entry = if *suffix < **last { entries.start } else { entries.end };
            return entry..entry;
        }

        let ties = heads.equal_range(head(suffix, *prefix_size));
        entries.start + ties.start..entries.start + ties.end
    }

    /// Returns the memory used, in bytes.
    pub(super) fn size(&self) -> usize {
        self.0
            .iter()
            .map(|segment| size_of::<Segment>() + segment.last.len() + segment.heads.size())
            .sum()
    }
}

/// The fanout of the search tree. Sixteen 8-byte values fill two cache lines, which are loaded at
/// the same time.
const FANOUT: usize = 16;

/// A static search tree over key heads, in ascending order.
///
/// Each level holds every sixteenth head of the level below, and the top level is
/// small enough to scan. A search takes few steps and has no unpredictable branches.
#[derive(Debug)]
struct Heads {
    /// The levels of the search tree, lowest first. The lowest level holds the head (an eight-byte
    /// fragment) of every key.
    levels: Vec<Vec<u64>>,
}

impl Heads {
    fn new(heads: Vec<u64>) -> Heads {
        let mut levels = vec![heads];
        while let Some(below) = levels.last().filter(|level| level.len() > FANOUT) {
            // Represent each group by its largest value, because a search skips a group only if all
            // of its values are smaller than the target.
            let (groups, _) = below.as_chunks::<FANOUT>();
            let above = groups.iter().map(|group| group[FANOUT - 1]).collect();
            levels.push(above);
        }
        Heads { levels }
    }

    /// Returns the positions of the keys whose head (eight-byte fragment) equals `head`. If there
    /// are none, the range is empty and starts at the insertion point.
    #[inline]
    fn equal_range(&self, head: u64) -> Range<usize> {
        let start = self.lower_bound(head);
        // Thousands of entries can share these eight bytes, for example the versions of one key. So
        // scan only a few equal values, and use a second search if there are more.
        let rest = &self.all()[start..];
        let ties = match rest.iter().take(FANOUT).position(|&other| other != head) {
            Some(ties) => ties,
            None => head.checked_add(1).map_or(rest.len(), |next| self.lower_bound(next) - start),
        };
        start..start + ties
    }

    fn all(&self) -> &[u64] {
        &self.levels[0]
    }

    /// Returns the position of the first key whose head (eight-byte fragment) is not less than
    /// `head`.
    #[inline]
    fn lower_bound(&self, head: u64) -> usize {
        let mut position = 0;
        for level in self.levels.iter().rev() {
            let start = position * FANOUT;
            let rest = level.get(start..).unwrap_or_default();
            let smaller: usize = match rest.first_chunk::<FANOUT>() {
                Some(group) => group.iter().map(|&other| usize::from(other < head)).sum(),
                None => rest.iter().take_while(|&&other| other < head).count(),
            };
            position = start + smaller;
        }
        position
    }

    fn size(&self) -> usize {
        self.levels.iter().map(|level| level.len() * 8).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::block::Builder;
    use crate::format::key::Trailer;

    /// The keys have long prefixes on two levels. The targets are these keys, their neighbours and
    /// all their prefixes.
    #[test]
    fn keys_with_long_prefixes_are_found_with_at_most_one_tie() {
        let mut keys = vec!["0".to_owned(), "b:".to_owned()];
        for group in ["a:tenant:x", "b:tenant:invoice:of:", "b:tenant:order:from:", "c:tenant:"] {
            keys.extend((0..50).map(|number| format!("{group}{:03}", 3 * number)));
        }
        keys.sort();

        let mut builder = Builder::new();
        for key in &keys {
            builder.add(key.as_bytes(), Trailer(1), b"");
        }
        let mut content = Vec::new();
        builder.finish(&mut content);
        let block = Block::new(content).unwrap();
        let segments = Segments::of(&block);

        let prefixes = keys.iter().flat_map(|key| (0..=key.len()).map(|size| &key[..size]));
        for target in prefixes.flat_map(|it| ["", "\0", "~"].map(|end| format!("{it}{end}"))) {
            let ties = segments.ties(target.as_bytes());
            assert!(ties.len() <= 1, "{target}: {ties:?}");
            let found = block.search(ties, target.as_bytes(), Trailer::FIRST);
            assert_eq!(found, keys.partition_point(|key| *key < target), "{target}");
        }
    }

    #[test]
    fn equal_range_finds_runs_of_any_length() {
        let runs = [(0, 3), (5, 16), (6, 1), (7, 17), (9, 5000), (u64::MAX, 40)];
        let all: Vec<u64> = runs.into_iter().flat_map(|(head, count)| vec![head; count]).collect();
        let heads = Heads::new(all.clone());
        for head in (0..11).chain([u64::MAX - 1, u64::MAX]) {
            let end = all.partition_point(|other| *other <= head);
            assert_eq!(heads.equal_range(head), all.partition_point(|other| *other < head)..end);
        }
    }
}
