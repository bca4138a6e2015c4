//! Finds the series in a memtable, so that they need not be rewritten by compactions.
//!
//! A *series* is a range of keys that were first written in ascending order, such as the readings
//! of one device or the entries of a log. Its next keys will follow its last one. If no SSTable
//! spans that *growing end*, each new part of the series overlaps nothing, and can move to the
//! bottom level as it is.
//!
//! This module only chooses where SSTables end and whether a flush is compressed. A wrong guess
//! costs work, but never changes the result of a read.

use std::sync::Arc;

use super::TreeShape;
use super::picker::KeySpan;
use crate::engine::memtable::Memtable;
use crate::format::key::key_successor;
use crate::format::keyspace::Keyspace;
use crate::types::Level;

/// Fewer keys than this may be in order by chance.
const KEYS_MIN: u64 = 16;

/// A series gets its own SSTable only if it has the size of a full memtable divided by this number.
/// That bounds the number of SSTables, however many series there are.
const SIZE_DIVISOR: u64 = 64;

/// Series matter only if they have the size of the memtable's data divided by this number.
const SHARE_DIVISOR: u64 = 4;

/// Concurrent writers commit their keys slightly out of order. A key may therefore be older than
/// its predecessor, by up to the memtable's writes divided by this number.
const DISORDER_DIVISOR: u64 = 16;

/// How a flush treats the series in its memtable.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct SeriesPlan {
    /// Whether series of any size hold much of the data. Compactions copy most of their blocks
    /// unchanged, so the flush should compress them.
    pub(crate) should_compress: bool,
    /// The flush starts a new SSTable at each of these keys. They are in ascending order.
    pub(crate) split_keys: Vec<Vec<u8>>,
    /// The smallest possible key after each large series, in ascending order.
    pub(crate) growing_ends: Vec<Vec<u8>>,
}

/// Plans the flush of a memtable into a tree. `memtable_size` is the size of a full memtable.
pub(crate) fn plan(
    memtable: &Arc<Memtable>,
    shape: &TreeShape<'_>,
    memtable_size: u64,
) -> SeriesPlan {
    let size_min = memtable_size / SIZE_DIVISOR;
    let data_size = memtable.raw_key_bytes() + memtable.raw_value_bytes();
    let matters = |series: &[Series]| {
        let size: u64 = series.iter().map(|series| series.size).sum();
        size > size_min.max(data_size / SHARE_DIVISOR)
    };

    let mut found = find_series(memtable, &occupied_spans(shape));
    let mut plan = SeriesPlan { should_compress: matters(&found), ..SeriesPlan::default() };
    found.retain(|series| series.size >= size_min && series.may_grow);
    if !matters(&found) {
        return plan;
    }

    for series in found {
        let end = key_successor(&series.last);
        // If an SSTable spans the series, a compaction must first split it at the growing end.
        if shape.is_clear(1..Level::COUNT, &KeySpan { from: &series.first, to: &series.last }) {
            plan.split_keys.push(series.first);
            plan.split_keys.push(end.clone());
        }
        plan.growing_ends.push(end);
    }
    plan
}

/// The part of a series that one memtable holds.
#[derive(Clone, Debug, Default)]
struct Series {
    first: Vec<u8>,
    last: Vec<u8>,
    key_count: u64,
    /// The size of the keys and their newest values.
    size: u64,
    /// This is false if the keys go on in order, and have only passed the end of an SSTable.
    may_grow: bool,
}

/// The properties of a key that decide whether it continues the series of its predecessor.
#[derive(Clone, Copy)]
struct KeyFacts {
    keyspace: Keyspace,
    /// The sequence number of the key's oldest version, so that an update does not end a series.
    first_write: u64,
    /// The number of occupied spans that end before the key.
    spans_passed: usize,
    is_in_span: bool,
}

/// Returns the series of a memtable in key order. None crosses a bound of the `occupied` spans.
fn find_series(memtable: &Arc<Memtable>, occupied: &[KeySpan<'_>]) -> Vec<Series> {
    let disorder_max = memtable.entries() / DISORDER_DIVISOR;
    let mut found = Vec::new();
    let mut current = Series::default();
    let mut previous: Option<KeyFacts> = None;
    let mut spans_passed = 0;
    let mut key = Vec::new();

    let mut entries = memtable.iter();
    entries.first();
    while entries.valid() {
        // Read all versions of the next key. The newest comes first.
        entries.key().0.clone_into(&mut key);
        let size = (key.len() + entries.value().len()) as u64;
        let mut oldest = entries.key().1;
        entries.next();
        while entries.valid() && entries.key().0 == key {
            oldest = entries.key().1;
            entries.next();
        }

        while occupied.get(spans_passed).is_some_and(|span| span.to < key.as_slice()) {
            spans_passed += 1;
        }
        let facts = KeyFacts {
            keyspace: Keyspace::split(&key).0,
            first_write: oldest.seqno().0,
            spans_passed,
            is_in_span: occupied.get(spans_passed).is_some_and(|span| span.from <= key.as_slice()),
        };

        // End the current series, unless the key continues it.
        if let Some(previous) = previous.replace(facts) {
            let is_in_order = facts.keyspace == previous.keyspace
                && facts.first_write + disorder_max >= previous.first_write
                && !oldest.is_tombstone();
            let crosses_bound = facts.spans_passed != previous.spans_passed
                || facts.is_in_span != previous.is_in_span;
            if !is_in_order || crosses_bound {
                let leaves_span = is_in_order && previous.is_in_span;
                found.extend(current.end(/* may_grow */ !leaves_span));
            }
        }
        if !oldest.is_tombstone() {
            current.add(&key, size);
        }
    }

    found.extend(current.end(/* may_grow */ true));
    found
}

impl Series {
    fn add(&mut self, key: &[u8], size: u64) {
        if self.key_count == 0 {
            key.clone_into(&mut self.first);
        }
        key.clone_into(&mut self.last);
        self.key_count += 1;
        self.size += size;
    }

    /// Returns this series if it has enough keys, and begins the next one.
    fn end(&mut self, may_grow: bool) -> Option<Series> {
        let ended = (self.key_count >= KEYS_MIN).then(|| Series { may_grow, ..self.clone() });
        self.key_count = 0;
        self.size = 0;
        ended
    }
}

/// Returns the key ranges that the SSTables below L0 cover, in order and without overlap.
fn occupied_spans<'a>(shape: &TreeShape<'a>) -> Vec<KeySpan<'a>> {
    let tables = shape.levels[1..].iter().flatten().copied();
    let mut spans: Vec<_> = tables.map(KeySpan::of).collect();
    spans.sort_by_key(|span| span.from);

    let mut joined: Vec<KeySpan<'a>> = Vec::new();
    for span in spans {
        match joined.last_mut() {
            Some(last) if last.overlaps(&span) => *last = last.join(span),
            _ => joined.push(span),
        }
    }
    joined
}
