//! Cursors: a position among the visible pairs, with borrowed access to the key and value.
//!
//! Invariants:
//! - A cursor pins its superversion and its sequence number when it is created.
//! - It never visits a key twice in one direction, and never stops on a tombstone.
//! - After an error it has no position until the next seek.

use std::fmt;
use std::sync::Arc;

use super::clock::{ReadPoint, UNKNOWN_MS};
use super::merge::MergeIter;
use super::reader::{ReadPin, StoreReader};
use super::streak::DeadKeySkipper;
use super::value::{Value, known_kind};
use crate::engine::tree::superversion::SuperVersion;
use crate::error::Result;
use crate::format::attributes::{ATTRIBUTES_SIZE, Attributes};
use crate::format::key::{Trailer, key_successor};
use crate::format::keyspace::KeyBounds;
use crate::format::range_tombstone::{Covered, RangeTombstone};
use crate::runtime::probe::Probe;
use crate::types::{SeqNo, ValueKind};

/// A position among the key-value pairs of a consistent view of the store. Starts without a position.
///
/// The cheapest way to read many pairs: key and value are borrowed, nothing is copied or allocated
/// from pair to pair, and a cursor can be repositioned any number of times.
///
/// **Its keys are plain bytes.** Pass them only to the [handle](crate::KeyspaceHandle) of their
/// keyspace, because a `Db` or a batch would take them for keys of the keyspace `default`.
///
/// ```
/// # fn main() -> beachdb::Result<()> {
/// # let dir = tempfile::tempdir().unwrap();
/// # let db = beachdb::Db::open(dir.path().join("sand"))?;
/// # db.put(b"shell", b"white")?;
/// let mut cursor = db.open_keyspace("default")?.cursor();
/// cursor.seek(b"s")?;
/// while cursor.valid() {
///     println!("{:?} = {:?}", cursor.key(), cursor.value());
///     cursor.next()?;
/// }
/// # Ok(()) }
/// ```
#[doc(alias("raw_iterator", "DBRawIterator"))]
pub struct Cursor {
    merge: MergeIter,
    /// Keeps the store locked, so that its files stay in place while the cursor may still open
    /// them.
    reader: Arc<StoreReader>,
    read_point: ReadPoint,
    /// Every entry up to this sequence number is visible. It is below the read point's only if the
    /// cursor reads uncommitted writes; a later entry is then visible or not depending on its source.
    committed_seqno: SeqNo,
    bounds: KeyBounds,
    /// Cached [`KeyBounds::plain_below`]. A key whose first byte is below this value is not past
    /// the upper bound and has no keyspace prefix, so it needs no further check.
    plain_below: u8,
    state: CursorState,
    /// The current key, as it is stored.
    key: Vec<u8>,
    /// The size of the current key's keyspace prefix.
    prefix_size: usize,
    /// The current value, if the merging iterator has already moved past it.
    value: Option<Value>,
    /// Whether the merging iterator's current value starts with attributes.
    has_attributes: bool,
    ranges: Option<Box<RangeDeleteSkipper>>,
    dead_keys: Option<Box<DeadKeySkipper>>,
    _pins: Vec<ReadPin<Arc<StoreReader>>>,
}

/// Skips the entries that range tombstones delete.
struct RangeDeleteSkipper {
    superversion: Arc<SuperVersion>,
    /// The last range tombstone that deleted an entry.
    last: RangeTombstone,
    /// The number of consecutive versions that `last` has deleted.
    deleted: u32,
}

/// After this many deleted versions in a row, seeking to the end of the range pays off.
const DELETED_STEPS_MAX: u32 = 4;

/// After this many versions of one key, seeking is cheaper than stepping.
const VERSION_STEPS_MAX: u32 = 8;

impl RangeDeleteSkipper {
    /// Returns `None` unless the superversion has range tombstones.
    #[inline]
    fn of(superversion: &Arc<SuperVersion>) -> Option<Box<Self>> {
        if !superversion.has_ranges() {
            return None;
        }
        Some(Box::new(RangeDeleteSkipper {
            superversion: Arc::clone(superversion),
            last: RangeTombstone::default(),
            deleted: 0,
        }))
    }

    /// Whether a range tombstone that is visible at `seqno` deletes this version.
    fn deletes(&mut self, key: &[u8], version: Trailer, seqno: SeqNo) -> bool {
        if self.last.touches(key, key) && self.last.seqno > version.seqno() {
            self.deleted += 1;
            return true;
        }

        let to_tombstone = |covered: Covered<'_>| RangeTombstone {
            from: covered.from.to_vec(),
            to: covered.to.to_vec(),
            seqno: covered.seqno,
        };
        let Some(found) = self.superversion.covering_tombstone(key, seqno, to_tombstone) else {
            return false;
        };
        if found.seqno <= version.seqno() {
            return false;
        }
        self.last = found;
        self.deleted = 1;
        true
    }

    /// Returns the sequence number of the last range tombstone, if it deletes this version.
    fn deleted_by(&self, key: &[u8], version: Trailer) -> Option<SeqNo> {
        let deletes = self.last.touches(key, key) && self.last.seqno > version.seqno();
        deletes.then_some(self.last.seqno)
    }

    /// Returns the last range tombstone if it is worth seeking to the end of its range.
    fn seek_target(&mut self) -> Option<&RangeTombstone> {
        if self.deleted < DELETED_STEPS_MAX {
            return None;
        }
        self.deleted = 0;
        Some(&self.last)
    }
}

/// Says whether the newest visible version of a key gives a read a value.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Liveness {
    Live,
    Deleted,
    Expired,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CursorState {
    Unpositioned,
    /// The merging iterator is on the current pair.
    Forward,
    /// The merging iterator is before all versions of the current key. In reverse order the newest
    /// version comes last, so the cursor had to step over all of them.
    Backward,
}

impl Cursor {
    pub(crate) fn new(reader: &Arc<StoreReader>, mut bounds: KeyBounds) -> Cursor {
        bounds.origin = reader.direct_origin(bounds.origin);
        let (superversion, at, _pin) = reader.direct_read_point();
        Cursor::of(reader, &superversion, at, bounds)
    }

    /// Creates a cursor over a superversion that holds all writes up to the read point.
    pub(crate) fn of(
        reader: &Arc<StoreReader>,
        superversion: &Arc<SuperVersion>,
        at: ReadPoint,
        bounds: KeyBounds,
    ) -> Cursor {
        let bounds = if reader.has_plain_keys { bounds.plain() } else { bounds };
        Cursor {
            merge: MergeIter::of(superversion),
            reader: Arc::clone(reader),
            read_point: at,
            committed_seqno: superversion.growing_seqnos().fold(at.seqno, SeqNo::min),
            plain_below: bounds.plain_below(),
            bounds,
            state: CursorState::Unpositioned,
            key: Vec::new(),
            prefix_size: 0,
            value: None,
            has_attributes: false,
            ranges: RangeDeleteSkipper::of(superversion),
            dead_keys: DeadKeySkipper::of(superversion, at),
            _pins: ReadPin::of(reader, superversion, at.seqno),
        }
    }

    /// Whether the cursor is on a pair.
    #[must_use]
    #[inline]
    pub fn valid(&self) -> bool {
        self.state != CursorState::Unpositioned
    }

    /// The current key; empty if the cursor is not on a pair.
    #[must_use]
    #[inline]
    pub fn key(&self) -> &[u8] {
        if self.valid() { &self.key[self.prefix_size..] } else { &[] }
    }

    /// The current value; empty if the cursor is not on a pair.
    #[must_use]
    #[inline(always)]
    pub fn value(&self) -> &[u8] {
        match self.state {
            CursorState::Forward if self.has_attributes => &self.merge.value()[ATTRIBUTES_SIZE..],
            CursorState::Forward => self.merge.value(),
            CursorState::Backward => self.value.as_deref().unwrap_or_default(),
            CursorState::Unpositioned => &[],
        }
    }

    /// The attributes of the current value.
    #[cfg(feature = "cli")]
    #[inline]
    pub(crate) fn attributes(&self) -> Attributes {
        match self.state {
            CursorState::Forward if !self.has_attributes => Attributes::default(),
            _ => self.value_pinned().as_ref().map(Value::attributes).unwrap_or_default(),
        }
    }

    /// The current value, pinned so that it outlives the cursor's next move; `None` if the cursor is not on a pair.
    #[must_use]
    pub fn value_pinned(&self) -> Option<Value> {
        match self.state {
            CursorState::Forward if self.has_attributes => {
                self.merge.value_pinned(ValueKind::PutWith)
            }
            CursorState::Forward => self.merge.value_pinned(ValueKind::Put),
            CursorState::Backward => self.value.clone(),
            CursorState::Unpositioned => None,
        }
    }

    /// Moves to the first pair, if there is one.
    ///
    /// # Errors
    /// [`crate::Error::Corruption`] or [`crate::Error::Io`] when an SSTable cannot be read. The
    /// cursor then has no position; a new seek tries again.
    pub fn first(&mut self) -> Result<()> {
        self.reader.check_bounds(&self.bounds)?;
        self.state = CursorState::Unpositioned;
        match self.bounds.from() {
            Some((from, true)) => self.merge.seek(from, Trailer::FIRST)?,
            Some((from, false)) => self.merge.seek(from, Trailer::LAST)?,
            None => self.merge.first()?,
        }
        self.skip_lower_bound()?;
        self.skip_to_visible(false)
    }

    /// Moves to the last pair, if there is one.
    ///
    /// # Errors
    /// As [`Cursor::first`].
    pub fn last(&mut self) -> Result<()> {
        self.reader.check_bounds(&self.bounds)?;
        self.state = CursorState::Unpositioned;
        match self.bounds.to() {
            Some((to, false)) => self.merge.seek_before(to, Trailer::FIRST)?,
            Some((to, true)) => self.merge.seek_before(&key_successor(to), Trailer::FIRST)?,
            None => self.merge.last()?,
        }
        self.skip_back_to_visible()
    }

    /// Moves to the first pair at or after `key`, within the cursor's keyspace, if there is one.
    ///
    /// # Errors
    /// As [`Cursor::first`].
    pub fn seek(&mut self, key: impl AsRef<[u8]>) -> Result<()> {
        let key = self.bounds.stored(key.as_ref());
        if !self.bounds.begins_before(&key) {
            return self.first();
        }
        self.reader.check_bounds(&self.bounds)?;
        self.state = CursorState::Unpositioned;
        self.merge.seek(&key, Trailer::FIRST)?;
        self.skip_to_visible(false)
    }

    /// Moves to the last pair at or before `key`, if there is one.
    ///
    /// # Errors
    /// As [`Cursor::first`].
    pub fn seek_back(&mut self, key: impl AsRef<[u8]>) -> Result<()> {
        let key = self.bounds.stored(key.as_ref());
        if !self.bounds.ends_after(&key) {
            return self.last();
        }
        self.reader.check_bounds(&self.bounds)?;
        self.state = CursorState::Unpositioned;
        self.merge.seek_before(&key_successor(&key), Trailer::FIRST)?;
        self.skip_back_to_visible()
    }

    /// Moves to the next pair; after the last one, the cursor is no longer [`valid`](Cursor::valid).
    ///
    /// # Errors
    /// As [`Cursor::first`].
    #[inline]
    #[allow(clippy::should_implement_trait)] // Not an `Iterator`: it lends its pairs and can fail.
    pub fn next(&mut self) -> Result<()> {
        match std::mem::replace(&mut self.state, CursorState::Unpositioned) {
            CursorState::Forward => self.merge.next()?,
            CursorState::Backward => self.merge.seek(&self.key, Trailer::LAST)?,
            CursorState::Unpositioned => return Ok(()),
        }
        self.skip_to_visible(true)
    }

    /// Moves to the previous pair; before the first one, the cursor is no longer [`valid`](Cursor::valid).
    ///
    /// # Errors
    /// As [`Cursor::first`].
    #[inline]
    pub fn prev(&mut self) -> Result<()> {
        match std::mem::replace(&mut self.state, CursorState::Unpositioned) {
            CursorState::Forward => self.merge.seek_before(&self.key, Trailer::FIRST)?,
            CursorState::Backward => {}
            CursorState::Unpositioned => return Ok(()),
        }
        self.skip_back_to_visible()
    }

    /// Skips the key of an exclusive lower bound. Seeking to [`Trailer::LAST`] still finds a
    /// version that has exactly that trailer.
    fn skip_lower_bound(&mut self) -> Result<()> {
        let Some((from, false)) = self.bounds.from() else { return Ok(()) };
        while self.merge.key().is_some_and(|(user, _)| user == from) {
            self.merge.next()?;
        }
        Ok(())
    }

    /// Moves from the merging iterator's current entry to the first visible pair. If `skip_key` is
    /// set, the remaining versions of `self.key` are skipped.
    #[inline]
    fn skip_to_visible(&mut self, skip_key: bool) -> Result<()> {
        // Keeping the result in a variable would copy the large error type on every step.
        self.find_visible(skip_key).inspect_err(|_| self.end_streak())?;
        self.end_streak();
        Ok(())
    }

    #[inline(always)]
    fn end_streak(&mut self) {
        if let Some(dead_keys) = &mut self.dead_keys {
            dead_keys.end();
        }
    }

    /// Skips the current key, which has no value, and the following keys that are known to be dead.
    /// If none of the following keys is known to be dead, returns false without moving.
    fn skip_dead(&mut self, newest: Trailer, has_expired: bool) -> Result<bool> {
        let range_seqno = self.ranges.as_ref().and_then(|it| it.deleted_by(&self.key, newest));
        if let Some(dead_keys) = &mut self.dead_keys {
            if let Some(range_seqno) = range_seqno {
                dead_keys.rely_on_range_delete(range_seqno);
            }
            let dead_since = range_seqno.unwrap_or(newest.seqno());
            let is_dead =
                has_expired || range_seqno.is_some() || newest.kind() == Some(ValueKind::Delete);
            if !is_dead {
                dead_keys.end();
            } else if let Some(latest_ms) =
                dead_keys.visit(&self.key, dead_since, &mut self.merge)?
            {
                if latest_ms > 0 {
                    self.record_skipped_expiry(latest_ms)?;
                }
                return Ok(true);
            }
        }

        if range_seqno.is_some()
            && let Some(range) = self.ranges.as_mut().and_then(|ranges| ranges.seek_target())
        {
            self.merge.skip(range)?;
            Probe::SkippedDeletedRange.hit();
            return Ok(true);
        }
        Ok(false)
    }

    /// Whether the merging iterator's current entry was written after the read point.
    #[inline(always)]
    fn is_too_new(&self, trailer: Trailer) -> bool {
        trailer.seqno() > self.committed_seqno && trailer.seqno() > self.visible_in_source()
    }

    /// The last sequence number that the cursor sees in the source of the current entry.
    fn visible_in_source(&self) -> SeqNo {
        self.read_point.seqno.min(self.merge.last_seqno())
    }

    #[inline(always)]
    fn find_visible(&mut self, mut skip_key: bool) -> Result<()> {
        let mut skipped = 0;
        while let Some((user, trailer)) = self.merge.key() {
            // Skip the versions that are too new, and the older versions of a key that is done.
            let is_too_new = self.is_too_new(trailer);
            if is_too_new || (skip_key && user == self.key.as_slice()) {
                if is_too_new && user != self.key.as_slice() {
                    if !self.bounds.ends_after(user) {
                        return Ok(());
                    }
                    self.key.clear();
                    self.key.extend_from_slice(user);
                    skip_key = false;
                    skipped = 0;
                }
                skipped += 1;
                if skipped % VERSION_STEPS_MAX > 0 {
                    self.merge.next()?;
                    continue;
                }
                Probe::SkippedVersions.hit();
                let target = if is_too_new {
                    Trailer::seek(self.visible_in_source())
                } else {
                    Trailer::LAST
                };
                self.merge.advance(&self.key, target)?;
                continue;
            }

            // This entry is the newest visible version of its key. Stop at the upper bound.
            let is_plain = user.first().is_some_and(|first| *first < self.plain_below);
            if !is_plain && !self.bounds.ends_after(user) {
                return Ok(());
            }
            self.key.clear();
            self.key.extend_from_slice(user);

            let is_usual = trailer.kind() == Some(ValueKind::Put) && self.ranges.is_none();
            self.has_attributes = false;
            let liveness = if is_usual { Liveness::Live } else { self.liveness(trailer)? };
            if liveness == Liveness::Live {
                self.prefix_size = if is_plain { 0 } else { self.bounds.prefix_size(&self.key) };
                self.state = CursorState::Forward;
                return Ok(());
            }

            skip_key = true;
            let has_expired = liveness == Liveness::Expired;
            if self.skip_dead(trailer, has_expired)? {
                continue;
            }
            if has_expired {
                self.skip_expired()?;
            } else {
                self.merge.next()?;
            }
        }
        Ok(())
    }

    /// Moves forward from an entry that has expired.
    fn skip_expired(&mut self) -> Result<()> {
        let now_ms = self.read_point.now_ms;
        if now_ms == UNKNOWN_MS {
            return self.merge.next();
        }
        let Some(latest_ms) = self.merge.skip_expired(now_ms)? else { return self.merge.next() };
        Probe::SkippedExpiredBlocks.hit();
        self.record_skipped_expiry(latest_ms)
    }

    /// Treats skipped values that expired by `latest_ms` as if they had been read, so that they
    /// stay expired.
    fn record_skipped_expiry(&mut self, latest_ms: u64) -> Result<()> {
        self.is_unexpired(Attributes::expiring(latest_ms))?;
        Ok(())
    }

    /// Whether a value with these attributes is unexpired at the read point.
    #[inline]
    fn is_unexpired(&mut self, attributes: Attributes) -> Result<bool> {
        let is_unexpired = self.reader.is_unexpired(attributes, self.read_point.now_ms)?;
        if !is_unexpired && let Some(dead_keys) = &mut self.dead_keys {
            dead_keys.rely_on_expiry(attributes.expires_ms.unwrap_or(0));
        }
        Ok(is_unexpired)
    }

    /// Examines the merging iterator's current entry, and notes whether it has attributes.
    #[inline(never)]
    fn liveness(&mut self, trailer: Trailer) -> Result<Liveness> {
        let kind = known_kind(trailer)?;
        if let Some(ranges) = &mut self.ranges
            && ranges.deletes(&self.key, trailer, self.read_point.seqno)
        {
            return Ok(Liveness::Deleted);
        }

        self.has_attributes = kind == ValueKind::PutWith;
        if !self.has_attributes {
            return Ok(if kind.is_tombstone() { Liveness::Deleted } else { Liveness::Live });
        }
        let (attributes, _) = Attributes::of(kind, self.merge.value());
        Ok(if self.is_unexpired(attributes)? { Liveness::Live } else { Liveness::Expired })
    }

    /// Moves back to the nearest pair whose newest visible version is not a tombstone. The merging
    /// iterator must be on the oldest version of a key.
    fn skip_back_to_visible(&mut self) -> Result<()> {
        self.find_visible_back().inspect_err(|_| self.end_streak())?;
        self.end_streak();
        Ok(())
    }

    fn find_visible_back(&mut self) -> Result<()> {
        loop {
            let Some((user, _)) = self.merge.key() else { return Ok(()) };
            if !self.bounds.begins_before(user) {
                return Ok(());
            }
            self.key.clear();
            self.key.extend_from_slice(user);

            let newest = self.take_newest()?;
            if self.is_live(newest)? {
                self.prefix_size = self.bounds.prefix_size(&self.key);
                self.state = CursorState::Backward;
                return Ok(());
            }

            // A deleted key has no value here, so a value that is not live has expired.
            let has_expired = self.value.is_some();
            self.skip_dead(newest, has_expired)?;
        }
    }

    /// Returns the merging iterator's current value; `None` if the entry is a tombstone.
    fn value_if_put(&self, trailer: Trailer) -> Result<Option<Value>> {
        Ok(match known_kind(trailer)? {
            ValueKind::Delete | ValueKind::DeleteRange => None,
            kind @ (ValueKind::Put | ValueKind::PutWith) => self.merge.value_pinned(kind),
        })
    }

    /// Steps back over the versions of `self.key`, oldest first, and keeps the value of the newest
    /// visible version. Returns that version's trailer, or [`Trailer::LAST`] if there is none.
    fn take_newest(&mut self) -> Result<Trailer> {
        self.value = None;
        let mut newest = Trailer::LAST;
        let mut skipped = 0;
        while let Some((user, trailer)) = self.merge.key() {
            if user != self.key.as_slice() {
                break;
            }
            skipped += 1;
            if skipped == VERSION_STEPS_MAX {
                return self.seek_newest(newest);
            }
            if !self.is_too_new(trailer) {
                self.value = self.value_if_put(trailer)?;
                newest = trailer;
            }
            self.merge.prev()?;
        }
        Ok(newest)
    }

    /// Finishes [`Cursor::take_newest`] with two seeks, for a key that has many versions. `newest`
    /// is the newest visible version found so far.
    fn seek_newest(&mut self, mut newest: Trailer) -> Result<Trailer> {
        self.merge.seek(&self.key, Trailer::seek(self.read_point.seqno))?;
        while let Some((user, trailer)) = self.merge.key()
            && user == self.key.as_slice()
        {
            if !self.is_too_new(trailer) {
                self.value = self.value_if_put(trailer)?;
                newest = trailer;
                break;
            }
            self.merge.next()?;
        }

        self.merge.seek_before(&self.key, Trailer::FIRST)?;
        Ok(newest)
    }

    /// Whether the version that [`Cursor::take_newest`] has kept is a value that is neither deleted nor expired.
    fn is_live(&mut self, newest: Trailer) -> Result<bool> {
        if let Some(ranges) = &mut self.ranges
            && ranges.deletes(&self.key, newest, self.read_point.seqno)
        {
            self.value = None;
        }
        match &self.value {
            Some(value) if newest.kind() == Some(ValueKind::PutWith) => {
                self.is_unexpired(value.attributes())
            }
            value => Ok(value.is_some()),
        }
    }
}

impl fmt::Debug for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let key = self.valid().then(|| self.key.escape_ascii().to_string());
        f.debug_struct("Cursor").field("seqno", &self.read_point.seqno).field("key", &key).finish()
    }
}
