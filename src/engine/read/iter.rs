//! Iterators: the visible pairs of a key range, from either end.
//!
//! Invariants: an iterator pins its superversion and its sequence number when it is made; it never
//! yields a tombstone, and each key at most once unless a seek goes back; after an error it yields
//! nothing more.

use std::ops::{Bound, RangeBounds};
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
/// It reads the store as of its creation, unaffected by later writes. It still has to yield whatever
/// lies between its two ends: taking a pair moves one of them, and [`Iter::seek`] moves the front. A
/// read error is yielded once, as an `Err`, and ends the iterator.
pub struct Iter {
    _pin: Option<ReadPin<Arc<StoreReader>>>,
    view: Arc<SuperVersion>,
    reader: Arc<StoreReader>,
    at: ReadPoint,
    bounds: KeyBounds,
    /// Stays on the last pair taken: moving on at once could fail, and that pair would be lost.
    front: Option<Cursor>,
    /// Whether the pair it is on has not been taken yet, because [`Iter::seek`] moved the front there.
    front_waits: bool,
    /// Where the back has to stop: at the key passed to `seek`, or after the last one taken from
    /// the front. Kept up to date only once there is a back.
    from: Bound<Vec<u8>>,
    /// Whether the front has reached the end of the range.
    front_ended: bool,
    /// Stays on the last pair taken from the back.
    back: Option<Cursor>,
    /// Whether its pair has not been taken yet, because the front had passed it: a seek may return it to the back.
    back_waits: bool,
    /// The last key taken from the back: everything from there on has been yielded.
    back_key: Option<Vec<u8>>,
    failed: bool,
}

impl Iter {
    pub(crate) fn new(reader: &Arc<StoreReader>, bounds: KeyBounds) -> Iter {
        let (view, at, _pin) = reader.present();
        Iter::of(reader, view, at, bounds)
    }

    /// An iterator over a view, as of a read point.
    pub(crate) fn of(
        reader: &Arc<StoreReader>,
        view: Arc<SuperVersion>,
        at: ReadPoint,
        bounds: KeyBounds,
    ) -> Iter {
        Iter {
            _pin: ReadPin::of(reader, &view, at.seqno),
            view,
            reader: Arc::clone(reader),
            at,
            bounds,
            front: None,
            front_waits: false,
            from: Bound::Unbounded,
            front_ended: false,
            back: None,
            back_waits: false,
            back_key: None,
            failed: false,
        }
    }

    /// Moves the front to the first key at or after `key`, forwards or backwards, and leaves the back
    /// where it is. `key` is one of the iterator's keyspace, without that being named.
    ///
    /// The iterator then yields everything from `key` on, within its range, that was not taken from the
    /// back. Pairs that were skipped or already taken from the front are yielded again, from either end.
    ///
    /// # Errors
    /// As for reads; the iterator then yields nothing more. [`Error::InvalidArgument`] for a key of another keyspace; plain bytes
    /// are a key of the iterator's own.
    pub fn seek(&mut self, key: impl Key) -> Result<()> {
        let stored = key.stored();
        let key = self.bounds.user_key(&stored).map_err(Error::InvalidArgument)?;
        self.from = Bound::Included(key.to_vec());
        self.front_ended = false;
        self.front_waits = true;
        let mut front = self.front.take().unwrap_or_else(|| self.cursor());
        let placed = front.seek(key);
        self.front = Some(front);
        self.failed |= placed.is_err();
        placed
    }

    fn cursor(&self) -> Cursor {
        Cursor::of(&self.reader, &self.view, self.at, self.bounds.clone())
    }

    fn take_front(&mut self) -> Result<Option<(Vec<u8>, Value)>> {
        let front = match &mut self.front {
            Some(front) => {
                if !std::mem::take(&mut self.front_waits) {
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
        let taken = self.back_key.as_ref().is_some_and(|back| front.key() >= back.as_slice());
        let Some(value) = front.value_pinned().filter(|_| !taken) else { return Ok(None) };
        let key = front.key().to_vec();
        // Only the back needs it.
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
                if !self.back_waits {
                    back.prev()?;
                }
                back
            }
            None => {
                self.note_front();
                let mut back = self.cursor();
                back.last()?;
                self.back.insert(back)
            }
        };
        let key = back.key().to_vec();
        self.back_waits =
            !RangeBounds::<Vec<u8>>::contains(&(self.from.as_ref(), Bound::Unbounded), &key);
        let Some(value) = back.value_pinned().filter(|_| !self.back_waits) else {
            return Ok(None);
        };
        self.back_key = Some(key.clone());
        Ok(Some((key, value)))
    }

    /// Sets `from` to what the front has taken so far, when the back is first used.
    fn note_front(&mut self) {
        let front = self.front.as_ref().filter(|front| front.valid() && !self.front_waits);
        if let Some(front) = front {
            self.from = Bound::Excluded(front.key().to_vec());
        }
    }

    fn fuse(
        &mut self,
        taken: Result<Option<(Vec<u8>, Value)>>,
    ) -> Option<Result<(Vec<u8>, Value)>> {
        // Rule 16: after an error an iterator yields nothing more.
        self.failed |= taken.is_err();
        taken.transpose()
    }
}

impl Iterator for Iter {
    type Item = Result<(Vec<u8>, Value)>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.failed {
            return None;
        }
        let taken = self.take_front();
        self.fuse(taken)
    }
}

impl DoubleEndedIterator for Iter {
    fn next_back(&mut self) -> Option<Self::Item> {
        if self.failed {
            return None;
        }
        let taken = self.take_back();
        self.fuse(taken)
    }
}

impl std::iter::FusedIterator for Iter {}

impl std::fmt::Debug for Iter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Iter").field("seqno", &self.at.seqno).field("bounds", &self.bounds).finish()
    }
}
