//! Iterators: the visible pairs of a key range, from either end.
//!
//! Invariants:
//! - An iterator pins its superversion and its sequence number when it is created.
//! - It never yields a tombstone, and yields each key at most once unless a seek goes back.
//! - After an error it yields nothing more.

use std::ops::Bound;
use std::sync::Arc;

use super::clock::ReadPoint;
use super::cursor::Cursor;
use super::reader::{ReadPin, StoreReader};
use super::value::Value;
use crate::engine::tree::superversion::SuperVersion;
use crate::error::{Error, Result};
use crate::format::keyspace::{Key, KeyBounds};

/// The visible pairs of a range in key order; [`DoubleEndedIterator`], so `.rev()` goes backwards
/// and both ends can be used in turn.
///
/// The iterator reads the store as of its creation, unaffected by later writes. The pairs that
/// remain are those between its front and its back. Taking a pair moves one of these ends, and
/// [`Iter::seek`] moves the front. A read error is yielded once, as an `Err`, and ends the
/// iterator.
///
/// [`Db::everything`](crate::Db::everything) returns this iterator. Its keys are plain bytes, and it is
/// counted with [`Iter::try_count`]. A handle returns a [`KeyspaceIter`](crate::KeyspaceIter) instead.
pub struct Iter {
    _pins: Vec<ReadPin<Arc<StoreReader>>>,
    superversion: Arc<SuperVersion>,
    reader: Arc<StoreReader>,
    at: ReadPoint,
    bounds: KeyBounds,
    /// The forward cursor. It stays on the last pair yielded from the front, because advancing
    /// right away could fail and lose that pair.
    front: Option<Cursor>,
    /// Whether the front cursor's pair has not been yielded yet, because [`Iter::seek`] moved the
    /// cursor there.
    front_pending: bool,
    /// The lower bound for the back cursor: the key passed to `seek`, or just after the last key
    /// yielded from the front. Kept up to date only once the back cursor exists.
    from: Bound<Vec<u8>>,
    /// Whether the front has reached the end of the range.
    front_ended: bool,
    /// The reverse cursor. It stays on the last pair yielded from the back.
    back: Option<Cursor>,
    /// Whether the back cursor's pair was withheld because the front had already passed it. A seek
    /// can make that pair available again.
    back_pending: bool,
    /// The last key yielded from the back. All keys from there on have been yielded.
    back_key: Option<Vec<u8>>,
    failed: bool,
}

impl Iter {
    pub(crate) fn new(reader: &Arc<StoreReader>, mut bounds: KeyBounds) -> Iter {
        bounds.origin = reader.direct_origin(bounds.origin);
        let (superversion, at, _pin) = reader.direct_read_point();
        Iter::of(reader, superversion, at, bounds)
    }

    /// Creates an iterator over a superversion, as of a read point.
    pub(crate) fn of(
        reader: &Arc<StoreReader>,
        superversion: Arc<SuperVersion>,
        at: ReadPoint,
        bounds: KeyBounds,
    ) -> Iter {
        Iter {
            _pins: ReadPin::of(reader, &superversion, at.seqno),
            superversion,
            reader: Arc::clone(reader),
            at,
            bounds,
            front: None,
            front_pending: false,
            from: Bound::Unbounded,
            front_ended: false,
            back: None,
            back_pending: false,
            back_key: None,
            failed: false,
        }
    }

    /// Moves the front of the iterator, in either direction, to the first key at or after `key`.
    /// The back does not move. `key` is looked up in the iterator's keyspace, so it needs no
    /// keyspace of its own.
    ///
    /// The iterator then yields everything from `key` on, within its range, that was not taken from the
    /// back. Pairs that were skipped or already taken from the front are yielded again, from either end.
    ///
    /// # Errors
    /// As for reads; the iterator then yields nothing more. [`Error::InvalidArgument`] for a key of
    /// another keyspace. Plain bytes are treated as a key in the iterator's keyspace.
    pub fn seek(&mut self, key: impl Key) -> Result<()> {
        let stored = self.reader.stored(&key)?;
        let key = self.bounds.user_key(&stored).map_err(Error::InvalidArgument)?;
        self.from = Bound::Included(key.to_vec());
        self.front_ended = false;
        self.front_pending = true;

        let mut front = self.front.take().unwrap_or_else(|| self.cursor());
        let placed = front.seek(key);
        self.front = Some(front);
        if placed.is_err() {
            self.failed = true;
        }
        placed
    }

    /// Yields only the keys.
    pub fn keys(self) -> impl DoubleEndedIterator<Item = Result<Vec<u8>>> + Send + 'static {
        self.map(|pair| pair.map(|(key, _)| key))
    }

    /// Counts the remaining pairs. Use this instead of [`Iterator::count`], which counts a read
    /// error as a pair and then stops.
    ///
    /// # Errors
    /// As [`Db::get`](crate::Db::get).
    #[doc(alias("count", "len"))]
    pub fn try_count(self) -> Result<usize> {
        let mut count = 0;
        for pair in self {
            pair?;
            count += 1;
        }
        Ok(count)
    }

    fn cursor(&self) -> Cursor {
        Cursor::of(&self.reader, &self.superversion, self.at, self.bounds.clone())
    }

    fn take_front(&mut self) -> Result<Option<(Vec<u8>, Value)>> {
        let front = match &mut self.front {
            Some(front) => {
                if !std::mem::take(&mut self.front_pending) {
                    front.next()?;
                }
                front
            }
            None => {
                let mut front = self.cursor();
                front.first()?;
                self.front.insert(front)
            }
        };
        self.front_ended = !front.valid();

        let has_met_back =
            self.back_key.as_ref().is_some_and(|back| front.key() >= back.as_slice());
        if has_met_back {
            return Ok(None);
        }

        let Some(value) = front.value_pinned() else { return Ok(None) };
        let key = front.key().to_vec();
        // Only the back cursor needs this bound.
        if self.back.is_some() {
            self.from = Bound::Excluded(key.clone());
        }
        Ok(Some((key, value)))
    }

    fn take_back(&mut self) -> Result<Option<(Vec<u8>, Value)>> {
        if self.front_ended {
            return Ok(None);
        }
        let back = match &mut self.back {
            Some(back) => {
                if !self.back_pending {
                    back.prev()?;
                }
                back
            }
            None => {
                self.init_back_bound();
                let mut back = self.cursor();
                back.last()?;
                self.back.insert(back)
            }
        };

        let key = back.key().to_vec();
        let has_met_front = match &self.from {
            Bound::Included(from) => key < *from,
            Bound::Excluded(from) => key <= *from,
            Bound::Unbounded => false,
        };
        self.back_pending = has_met_front;
        if has_met_front {
            return Ok(None);
        }

        let Some(value) = back.value_pinned() else { return Ok(None) };
        self.back_key = Some(key.clone());
        Ok(Some((key, value)))
    }

    /// Sets `from` to just after the last key yielded from the front. Called when the back is first
    /// used.
    fn init_back_bound(&mut self) {
        if let Some(front) = &self.front
            && front.valid()
            && !self.front_pending
        {
            self.from = Bound::Excluded(front.key().to_vec());
        }
    }

    fn fuse(
        &mut self,
        taken: Result<Option<(Vec<u8>, Value)>>,
    ) -> Option<Result<(Vec<u8>, Value)>> {
        // Rule 16 in docs/internals/durability.md: after an error an iterator yields nothing more.
        if taken.is_err() {
            self.failed = true;
        }
        taken.transpose()
    }
}

impl Iterator for Iter {
    type Item = Result<(Vec<u8>, Value)>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.failed {
            return None;
        }
        let pair = self.take_front();
        self.fuse(pair)
    }

    /// Seeks to the last pair instead of reading the whole range.
    fn last(mut self) -> Option<Self::Item> {
        self.next_back()
    }
}

impl DoubleEndedIterator for Iter {
    fn next_back(&mut self) -> Option<Self::Item> {
        if self.failed {
            return None;
        }
        let pair = self.take_back();
        self.fuse(pair)
    }
}

impl std::iter::FusedIterator for Iter {}

impl std::fmt::Debug for Iter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Iter").field("seqno", &self.at.seqno).field("bounds", &self.bounds).finish()
    }
}
