//! Every call on cursors and iterators, in any order, compared with a sorted map.

use std::ops::{Bound, RangeBounds};

use beachdb::{Cursor, Iter, Snapshot};
use proptest::collection::vec;
use proptest::prelude::*;

use crate::stores::history::Content;

type Pair<'a> = (&'a Vec<u8>, &'a Vec<u8>);

/// The range of an iterator or cursor.
#[derive(Clone, Debug)]
enum Part {
    Range(Bound<Vec<u8>>, Bound<Vec<u8>>),
    Prefix(Vec<u8>),
}

/// A call on a cursor or iterator. Iterators support only some of these calls.
#[derive(Clone, Debug)]
enum Call {
    Next,
    /// `prev` of a cursor, `next_back` of an iterator.
    Back,
    Seek(Vec<u8>),
    SeekBack(Vec<u8>),
    First,
    Last,
}

/// Calls on a cursor and an iterator over a part of a store.
#[derive(Clone, Debug)]
pub(crate) struct Walk {
    part: Part,
    calls: Vec<Call>,
}

/// Generates a random walk whose keys and bounds come from `key`.
pub(crate) fn walk<S: Strategy<Value = Vec<u8>>>(key: fn() -> S) -> impl Strategy<Value = Walk> {
    let bound = move || {
        prop_oneof![
            Just(Bound::Unbounded),
            key().prop_map(Bound::Included),
            key().prop_map(Bound::Excluded),
        ]
    };

    let part = prop_oneof![
        4 => (bound(), bound()).prop_map(|(from, to)| Part::Range(from, to)),
        1 => (key(), 0usize..9).prop_map(|(mut key, size)| {
            key.truncate(size);
            Part::Prefix(key)
        }),
    ];

    let call = prop_oneof![
        5 => Just(Call::Next),
        5 => Just(Call::Back),
        3 => key().prop_map(Call::Seek),
        1 => key().prop_map(Call::SeekBack),
        1 => Just(Call::First),
        1 => Just(Call::Last),
    ];

    (part, vec(call, 1..30)).prop_map(|(part, calls)| Walk { part, calls })
}

impl Walk {
    /// Runs the calls on an iterator and a cursor of `snapshot`, and compares the results with
    /// `content`.
    pub(crate) fn over(&self, snapshot: &Snapshot, content: &Content) {
        let (range, iter) = match &self.part {
            Part::Range(from, to) => {
                let range = (from.clone(), to.clone());
                (range.clone(), snapshot.range(range))
            }
            Part::Prefix(prefix) => {
                // No key is long enough to sort after this one and still have the prefix.
                let last = [&prefix[..], &[0xff; 400]].concat();
                let range = (Bound::Included(prefix.clone()), Bound::Included(last));
                (range, snapshot.prefix(prefix))
            }
        };
        let pairs: Vec<Pair<'_>> = content.iter().filter(|(key, _)| range.contains(*key)).collect();
        self.with_iter(iter, &pairs);
        self.with_cursor(&mut snapshot.cursor_within(range), &pairs);
    }

    /// Runs the calls on an iterator. In the model, the remaining pairs are those between `front`
    /// and `back`.
    fn with_iter(&self, mut iter: Iter, pairs: &[Pair<'_>]) {
        let (mut front, mut back) = (0, pairs.len());
        for (step, call) in self.calls.iter().enumerate() {
            let is_left = front < back;
            let found = match call {
                Call::Next => iter.next(),
                Call::Back => iter.next_back(),
                Call::Seek(key) => {
                    iter.seek(key).expect("a seek");
                    front = pairs.partition_point(|(other, _)| *other < key);
                    continue;
                }
                Call::SeekBack(_) | Call::First | Call::Last => continue,
            };

            let expected = match call {
                _ if !is_left => None,
                Call::Next => {
                    front += 1;
                    Some(pairs[front - 1])
                }
                _ => {
                    back -= 1;
                    Some(pairs[back])
                }
            };

            let found = found.map(|pair| pair.expect("a pair"));
            let found = found.as_ref().map(|(key, value)| (&key[..], &value[..]));
            assert_eq!(found, expected.map(slices), "an iterator after {:?}", &self.calls[..=step]);
        }
    }

    /// Runs the calls on a cursor, starting at the first pair of the range. A cursor that leaves
    /// the range is invalid, and stays invalid until it is repositioned.
    pub(crate) fn with_cursor(&self, cursor: &mut Cursor, pairs: &[Pair<'_>]) {
        cursor.first().expect("a move");
        let mut at = (!pairs.is_empty()).then_some(0usize);

        for (step, call) in self.calls.iter().enumerate() {
            let (moved, to) = match call {
                Call::Next => (cursor.next(), at.map(|at| at + 1)),
                Call::Back => (cursor.prev(), at.and_then(|at: usize| at.checked_sub(1))),
                Call::Seek(key) => {
                    (cursor.seek(key), Some(pairs.partition_point(|(other, _)| *other < key)))
                }
                Call::SeekBack(key) => {
                    let after = pairs.partition_point(|(other, _)| *other <= key);
                    (cursor.seek_back(key), after.checked_sub(1))
                }
                Call::First => (cursor.first(), Some(0)),
                Call::Last => (cursor.last(), pairs.len().checked_sub(1)),
            };
            moved.expect("a move");
            at = to.filter(|&at| at < pairs.len());

            let expected = at.map(|at| slices(pairs[at]));
            let found = cursor.valid().then(|| (cursor.key(), cursor.value()));
            assert_eq!(found, expected, "a cursor after {:?}", &self.calls[..=step]);
            assert_eq!(cursor.value_pinned().as_deref(), expected.map(|(_, value)| value));
        }
    }
}

fn slices<'a>((key, value): Pair<'a>) -> (&'a [u8], &'a [u8]) {
    (key, value)
}
