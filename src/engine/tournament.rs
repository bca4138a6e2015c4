//! A tournament tree that finds which of several sorted sources comes next.
//!
//! This is a loser tree in which each source is represented by its *head*: eight bytes of its
//! current key. Every inner node stores the loser of its match. When the winner advances, only the
//! matches on its path to the root are replayed. For n sources that is about log2(n) matches: none
//! for one source, and one for two sources. A match compares two heads, and compares the full
//! entries only on a tie.
//!
//! Invariants:
//! - A tournament allocates only when it gets more sources than ever before.
//! - Heads must not contradict the order: where `a.head() < b.head()`, `a` comes before `b`.
//! - Between two calls only the winner may move. After any other change, call [`Tournament::begin`].
//! - Sources with equal entries come in the order in which they were given, in both directions.

use std::cmp::Ordering;

/// A sorted source, positioned on an entry or at its end.
pub(crate) trait Contender {
    /// Returns eight bytes of the current key as an integer, which is enough to decide most
    /// comparisons. Returns `None` at the end of the source. See
    /// [`key::head`](crate::format::key::head).
    fn head(&self) -> Option<u64>;

    /// Compares the current entries of two sources. Called only if both have an entry and their
    /// heads are equal.
    fn order(&self, other: &Self) -> Ordering;
}

/// A source as it is stored in a node of the tournament tree.
#[derive(Clone, Copy, Debug)]
struct Seat {
    /// Eight bytes of the source's current key. The bits are inverted when iterating backwards, so
    /// that the smaller value always wins.
    head: u64,
    /// The source's index, combined with the [`DONE`] flag.
    source: u32,
}

/// The flag for an exhausted source. Such a source has the largest possible `head`, and loses
/// against every other source.
const DONE: u32 = 1 << 31;

/// A node where no match has been played yet.
const EMPTY: Seat = Seat { head: u64::MAX, source: u32::MAX };

impl Seat {
    fn is_done(self) -> bool {
        self.source & DONE != 0
    }

    fn index(self) -> usize {
        (self.source & !DONE) as usize
    }
}

/// The state of the matches. Does not own the sources: every call must be given the same ones.
#[derive(Debug)]
pub(crate) struct Tournament {
    /// Losers by node: the root is 1, the children of `n` are `2n` and `2n + 1`, and source `i`
    /// enters at `count + i`. Node 0 holds the winner.
    seats: Vec<Seat>,
    /// The mask that each source's `head` is XORed with: zero when iterating forwards, and all ones
    /// when iterating backwards.
    mask: u64,
}

impl Tournament {
    /// A tournament without sources.
    pub(crate) fn new() -> Tournament {
        Tournament { seats: Vec::new(), mask: 0 }
    }

    /// Plays all matches: `forward` lets the smallest entry win, otherwise the largest wins.
    pub(crate) fn begin<C: Contender>(&mut self, sources: &[C], forward: bool) {
        self.mask = if forward { 0 } else { u64::MAX };
        self.seats.clear();
        self.seats.resize(sources.len().max(1), EMPTY);
        for (index, source) in sources.iter().enumerate() {
            let mut seat = self.seat(index, source);
            let mut node = (sources.len() + index) / 2;
            // The first source to reach a node waits there. The second source plays a match against
            // it, and the winner moves up.
            while node > 0 {
                if self.seats[node].source == EMPTY.source {
                    break;
                }
                let mask = self.mask;
                play(&mut seat, &mut self.seats[node], |a, b| goes_first(sources, mask, a, b));
                node /= 2;
            }
            self.seats[node] = seat;
        }
    }

    /// Returns the source whose entry comes first, or `None` when all are exhausted.
    #[inline]
    pub(crate) fn winner(&self) -> Option<usize> {
        let seat = self.seats.first()?;
        (!seat.is_done()).then_some(seat.index())
    }

    /// Finds the next winner after the winner has moved.
    #[inline(always)]
    pub(crate) fn replay<C: Contender>(&mut self, sources: &[C]) {
        let count = self.seats.len();
        let index = self.seats[0].index();
        let Some(source) = sources.get(index) else { return };
        let mut seat = self.seat(index, source);
        let mask = self.mask;
        let mut node = (count + index) / 2;
        while node > 0 {
            play(&mut seat, &mut self.seats[node], |a, b| goes_first(sources, mask, a, b));
            node /= 2;
        }
        self.seats[0] = seat;
    }

    /// The source that would win without the current winner; `None` when no other has an entry.
    pub(crate) fn runner_up<C: Contender>(&self, sources: &[C]) -> Option<usize> {
        let count = self.seats.len();
        let mut best = EMPTY;
        let mut node = (count + self.seats.first()?.index()) / 2;
        // The runner-up can have lost only to the winner, so it is on the winner's path to the
        // root.
        while node > 0 {
            let mut other = *self.seats.get(node)?;
            play(&mut best, &mut other, |a, b| goes_first(sources, self.mask, a, b));
            node /= 2;
        }
        (!best.is_done()).then_some(best.index())
    }

    #[inline]
    fn seat<C: Contender>(&self, index: usize, source: &C) -> Seat {
        match source.head() {
            Some(head) => Seat { head: head ^ self.mask, source: index as u32 },
            None => Seat { head: u64::MAX, source: index as u32 | DONE },
        }
    }
}

/// Plays one match, leaving the winner in `seat` and the loser in `other`. If the heads are equal,
/// `tie` returns whether its first argument wins.
#[inline(always)]
fn play(seat: &mut Seat, other: &mut Seat, tie: impl FnOnce(Seat, Seat) -> bool) {
    let a = *seat;
    let b = *other;
    let wins = if a.head == b.head { tie(b, a) } else { b.head < a.head };
    // With random keys the outcome is unpredictable, so the swap is branchless.
    let exchange = u64::from(wins).wrapping_neg();
    let heads = (a.head ^ b.head) & exchange;
    let sources = (a.source ^ b.source) & exchange as u32;
    *seat = Seat { head: a.head ^ heads, source: a.source ^ sources };
    *other = Seat { head: b.head ^ heads, source: b.source ^ sources };
}

/// Breaks a tie between two equal `head` values: returns whether `a` comes before `b`.
#[cold]
#[inline(never)]
fn goes_first<C: Contender>(sources: &[C], mask: u64, a: Seat, b: Seat) -> bool {
    if a.is_done() || b.is_done() {
        return !a.is_done();
    }
    let order = sources[a.index()].order(&sources[b.index()]);
    let order = if mask == 0 { order } else { order.reverse() };
    order.then(a.source.cmp(&b.source)).is_lt()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::key::{common_size, head};
    use proptest::prelude::*;

    /// A sorted list of keys that can be walked in both directions. Its `head` method leaves out
    /// the first `skip` bytes of each key.
    struct List {
        keys: Vec<Vec<u8>>,
        at: Option<usize>,
        skip: usize,
    }

    impl List {
        fn new(mut keys: Vec<Vec<u8>>, forward: bool, skip: usize) -> List {
            keys.sort();
            if !forward {
                keys.reverse();
            }
            let at = (!keys.is_empty()).then_some(0);
            List { keys, at, skip }
        }

        fn key(&self) -> Option<&[u8]> {
            self.keys.get(self.at?).map(Vec::as_slice)
        }
    }

    impl Contender for List {
        fn head(&self) -> Option<u64> {
            self.key().map(|key| head(key, self.skip))
        }

        fn order(&self, other: &List) -> Ordering {
            assert!(self.key().is_some() && other.key().is_some());
            self.key().cmp(&other.key())
        }
    }

    /// Merges the lists, checking every runner-up; returns each key with the list it came from.
    fn merge(lists: &[Vec<Vec<u8>>], forward: bool, skip: usize) -> Vec<(Vec<u8>, usize)> {
        let mut sources: Vec<_> =
            lists.iter().map(|keys| List::new(keys.clone(), forward, skip)).collect();
        let mut merged = Vec::new();
        let mut tournament = Tournament::new();
        tournament.begin(&sources, forward);

        while let Some(winner) = tournament.winner() {
            let others = (0..sources.len()).filter(|&i| i != winner && sources[i].key().is_some());
            let expected = others.min_by(|&a, &b| {
                let order = sources[a].key().cmp(&sources[b].key());
                if forward { order } else { order.reverse() }
            });
            assert_eq!(tournament.runner_up(&sources), expected);

            let source = &mut sources[winner];
            merged.push((source.key().unwrap().to_vec(), winner));
            source.at = source.at.map(|at| at + 1);
            tournament.replay(&sources);
        }
        assert_eq!(tournament.runner_up(&sources), None);
        merged
    }

    fn sorted(lists: &[Vec<Vec<u8>>], forward: bool) -> Vec<(Vec<u8>, usize)> {
        let mut all = Vec::new();
        for (source, list) in lists.iter().enumerate() {
            all.extend(list.iter().map(|key| (key.clone(), source)));
        }
        // Stable: equal keys stay in the order of their lists.
        all.sort_by(|a, b| if forward { a.0.cmp(&b.0) } else { b.0.cmp(&a.0) });
        all
    }

    /// Generates keys from few distinct bytes. Many keys then have the same head (the eight bytes
    /// compared first) or are prefixes of each other, and some have the largest or smallest
    /// possible head.
    fn keys() -> impl Strategy<Value = Vec<Vec<u8>>> {
        let byte = prop::sample::select(vec![0, 1, 0xff]);
        let short = prop::collection::vec(byte.clone(), 1..4);
        let long = prop::collection::vec(byte, 1..3).prop_map(|mut end| {
            let mut key = vec![0xff; 7];
            key.append(&mut end);
            key
        });
        prop::collection::vec(prop_oneof![short, long], 0..12)
    }

    proptest! {
        /// For any lists, the merge equals a stable sort of all keys, in both directions.
        #[test]
        fn a_tournament_is_a_stable_sort(lists in prop::collection::vec(keys(), 0..10)) {
            for forward in [true, false] {
                prop_assert_eq!(merge(&lists, forward, 0), sorted(&lists, forward));
            }
        }

        /// The merge gives the same result if `head` skips the keys' common prefix.
        #[test]
        fn heads_may_skip_a_common_prefix(lists in prop::collection::vec(keys(), 0..6)) {
            let longer = |key: &Vec<u8>| [b"common/".as_slice(), key].concat();
            let lists: Vec<Vec<_>> =
                lists.iter().map(|keys| keys.iter().map(longer).collect()).collect();
            for forward in [true, false] {
                prop_assert_eq!(merge(&lists, forward, 7), sorted(&lists, forward));
            }
        }
    }

    /// A tournament restarted with more or fewer sources keeps no old state.
    #[test]
    fn a_tournament_can_be_restarted() {
        let lists = |count: usize| -> Vec<List> {
            let keys = |i: usize| vec![vec![b'a' + i as u8], vec![b'n' + i as u8]];
            (0..count).map(|i| List::new(keys(i), true, 0)).collect()
        };
        let mut tournament = Tournament::new();
        assert_eq!(tournament.winner(), None);

        for count in [3, 8, 1, 2, 0, 5] {
            let mut sources = lists(count);
            tournament.begin(&sources, true);
            let mut seen = Vec::new();
            while let Some(winner) = tournament.winner() {
                seen.push(sources[winner].key().unwrap().to_vec());
                sources[winner].at = sources[winner].at.map(|at| at + 1);
                tournament.replay(&sources);
            }
            assert_eq!(seen.len(), 2 * count);
            assert!(seen.is_sorted());
        }
    }

    /// For any `skip`, comparing the results of `head` never contradicts comparing the full keys.
    #[test]
    fn heads_follow_the_order_of_keys() {
        let keys: [&[u8]; 6] = [b"pa", b"pa\0", b"pabcdefg", b"pabcdefgh", b"pabcdefghi", b"pb"];
        for pair in keys.windows(2) {
            assert!(pair[0] < pair[1]);
            assert!(head(pair[0], 0) <= head(pair[1], 0));
            assert!(head(pair[0], 1) <= head(pair[1], 1));
        }
        assert_eq!(head(b"pabcdefgh", 1), u64::from_be_bytes(*b"abcdefgh"));
        assert_eq!(head(b"pa", 1), u64::from_be_bytes(*b"a\0\0\0\0\0\0\0"));
        assert_eq!(head(b"p", 4), 0);
        assert_eq!(common_size(b"table/1", b"table/27"), 6);
    }
}
