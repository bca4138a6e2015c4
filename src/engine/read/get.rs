//! Point reads. A get searches the memtables, newest first, and then the SSTables. The first
//! version found is the newest.
//!
//! Three thread-local read modes of `table::nonblocking` change what a get does in an SSTable,
//! although no parameter here shows them. A caller selects a mode by wrapping the get in one of
//! these functions:
//! - `from_memory`: a get that would wait for the disk fails with [`Error::NotInMemory`], and the
//!   missing part of the SSTable is reported to the caller.
//! - `from_memory_if_cacheable`: the same, except that a block too large for the block cache is
//!   read from disk.
//! - `without_larger_blocks`: a get that would read a data block above a size limit from its file
//!   fails with [`Error::NotInMemory`].

use super::clock::ReadPoint;
use super::reader::StoreReader;
use super::value::{Value, known_kind};
use crate::engine::memtable::MemValue;
use crate::engine::tree::superversion::SuperVersion;
use crate::engine::tree::table_cache::TableFile;
use crate::error::{Error, Result};
use crate::format::attributes::Attributes;
use crate::format::bloom_filter;
use crate::format::key::{KEY_SIZE_MAX, Trailer};
use crate::format::keyspace::Keyspace;
use crate::table::{BlockEntry, NoObserver, TableObserver};
use crate::types::{SeqNo, ValueKind};

/// A value that a get has found, pinned in its memtable or block.
pub(crate) struct PinnedValue {
    location: ValueLocation,
    kind: ValueKind,
}

/// The place where a get found a version of its key.
pub(super) enum ValueLocation {
    Memtable(MemValue),
    Block(BlockEntry),
}

impl PinnedValue {
    #[inline]
    fn stored(&self) -> &[u8] {
        match &self.location {
            ValueLocation::Memtable(value) => value,
            ValueLocation::Block(entry) => entry.value(),
        }
    }

    /// The value, borrowed.
    #[inline]
    pub(crate) fn bytes(&self) -> &[u8] {
        let (_, bytes) = Attributes::of(self.kind, self.stored());
        bytes
    }

    /// The value, pinned.
    pub(crate) fn into_value(self) -> Value {
        match self.location {
            ValueLocation::Memtable(value) => Value::memtable(value, self.kind),
            ValueLocation::Block(entry) => Value::block(entry.into_value(), self.kind),
        }
    }
}

/// Observes the steps of a get; see [`TableObserver`].
pub(crate) trait ReadObserver: TableObserver {
    /// A memtable was searched, with this result.
    #[inline(always)]
    fn memtable(&mut self, _found: Option<&(Trailer, MemValue)>) {}

    /// Called before an SSTable is searched. The SSTable is skipped if all its entries are too new.
    #[inline(always)]
    fn table(&mut self, _file: &TableFile, _is_too_new: bool) {}

    /// Called when the get has ended.
    #[inline(always)]
    fn end(&mut self, _superversion: &SuperVersion, _key: &[u8], _seqno: SeqNo) {}
}

impl ReadObserver for NoObserver {}

impl StoreReader {
    /// The value of `key` at the snapshot, or the latest one.
    #[inline]
    pub(crate) fn get(
        &self,
        key: &[u8],
        snapshot: Option<ReadPoint>,
        observer: &mut impl ReadObserver,
    ) -> Result<Option<PinnedValue>> {
        self.check_process()?;
        if snapshot.is_none()
            && let Some(start) = self.transaction_start()
        {
            return self.get_in(&start.superversion, key, start.at, observer);
        }

        let superversion = self.superversion.load();
        let seqno = match snapshot {
            Some(at) => at.seqno,
            None => self.seqno_of(&superversion),
        };
        if self.has_plain_keys || (snapshot.is_none() && superversion.memtable.ranges().is_some()) {
            return self.get_slow_path(key, snapshot, observer);
        }

        let found = get(&superversion, key, seqno, observer);
        let may_expire = matches!(&found, Ok(Some(found)) if found.kind == ValueKind::PutWith);
        if !may_expire {
            return found;
        }
        self.unless_expired_at(key, found?, snapshot)
    }

    /// The value of `key` in a superversion that the caller holds.
    #[inline(never)]
    pub(super) fn get_in(
        &self,
        superversion: &SuperVersion,
        key: &[u8],
        at: ReadPoint,
        observer: &mut impl ReadObserver,
    ) -> Result<Option<PinnedValue>> {
        self.check_process()?;
        let Some(key) = self.as_stored(key) else { return Ok(None) };
        let found = get(superversion, key, at.seqno, observer)?;
        self.unless_expired(found, at.now_ms)
    }

    /// The slow path of `get`. It is used if the store predates keyspaces, or if a range tombstone
    /// may be dropped during the read.
    #[inline(never)]
    fn get_slow_path(
        &self,
        key: &[u8],
        snapshot: Option<ReadPoint>,
        observer: &mut impl ReadObserver,
    ) -> Result<Option<PinnedValue>> {
        let Some(key) = self.as_stored(key) else { return Ok(None) };
        let superversion = self.superversion.load();
        let (seqno, pin) = match snapshot {
            Some(at) => (at.seqno, None),
            None => self.pin_latest(&superversion),
        };
        let found = get(&superversion, key, seqno, observer)?;
        drop(pin);
        self.unless_expired_at(key, found, snapshot)
    }

    /// Returns `found` unless it has expired at the snapshot's time, or at the current time if
    /// there is no snapshot.
    #[inline(never)]
    fn unless_expired_at(
        &self,
        key: &[u8],
        found: Option<PinnedValue>,
        snapshot: Option<ReadPoint>,
    ) -> Result<Option<PinnedValue>> {
        if let Some(at) = snapshot {
            return self.unless_expired(found, at.now_ms);
        }

        let had_value = found.is_some();
        let found = self.unless_expired(found, self.read_ms())?;
        if found.is_some() || !had_value {
            return Ok(found);
        }

        // The TTL may have been renewed between the lookup and the reading of the clock. Look the
        // key up again at a consistent sequence number and time.
        let (superversion, at, _pin) = self.current_read_point();
        let found = get(&superversion, key, at.seqno, &mut NoObserver)?;
        self.unless_expired(found, at.now_ms)
    }

    /// Returns `found` unless it has expired by `now_ms`.
    #[inline]
    pub(crate) fn unless_expired(
        &self,
        found: Option<PinnedValue>,
        now_ms: u64,
    ) -> Result<Option<PinnedValue>> {
        match found {
            Some(found) if found.kind == ValueKind::PutWith => {
                let (attributes, _) = Attributes::of(found.kind, found.stored());
                Ok(self.is_unexpired(attributes, now_ms)?.then_some(found))
            }
            found => Ok(found),
        }
    }

    /// Converts a key to the form that this store uses. A store that predates keyspaces has no key
    /// prefixes and only the default keyspace; other keyspaces give `None`.
    #[inline]
    pub(super) fn as_stored<'k>(&self, key: &'k [u8]) -> Option<&'k [u8]> {
        if !self.has_plain_keys {
            return Some(key);
        }
        let (keyspace, user_key) = Keyspace::split(key);
        (keyspace == Keyspace::DEFAULT).then_some(user_key)
    }
}

/// Returns the value of `key` in a superversion at `seqno`, without checking for expiry.
#[inline]
pub(crate) fn get(
    superversion: &SuperVersion,
    key: &[u8],
    seqno: SeqNo,
    observer: &mut impl ReadObserver,
) -> Result<Option<PinnedValue>> {
    check_key(key)?;
    let found = find(superversion, key, seqno, observer);
    observer.end(superversion, key, seqno);
    let Some((trailer, location)) = found? else { return Ok(None) };
    unless_deleted(superversion, key, seqno, trailer, location)
}

/// Returns the value of the newest version of `key` that is visible at `seqno`, unless that version
/// is a tombstone or a range tombstone deletes it.
#[inline]
pub(super) fn unless_deleted(
    superversion: &SuperVersion,
    key: &[u8],
    seqno: SeqNo,
    trailer: Trailer,
    location: ValueLocation,
) -> Result<Option<PinnedValue>> {
    let kind = known_kind(trailer)?;
    let is_value = !kind.is_tombstone() && !superversion.deletes(key, trailer, seqno);
    Ok(is_value.then_some(PinnedValue { location, kind }))
}

/// The newest version of `key` that is visible at `seqno`, a value or a tombstone. The numbered
/// steps are those of "Reads" in docs/internals/architecture.md.
#[inline]
fn find(
    superversion: &SuperVersion,
    key: &[u8],
    seqno: SeqNo,
    observer: &mut impl ReadObserver,
) -> Result<Option<(Trailer, ValueLocation)>> {
    // Step 1: search the memtables, newest first.
    if let Some(found) = find_in_memtables(superversion, key, seqno, observer) {
        return Ok(Some(found));
    }

    // Step 2: visit the SSTables whose key range holds the key, newest first.
    let mut hash = None;
    for file in superversion.version.candidates(key) {
        let is_too_new = file.meta.min_seqno > seqno;
        observer.table(file, is_too_new);
        if is_too_new {
            continue;
        }

        // Step 3: ask the Bloom filter, the index and a data block. All filters share one hash.
        let hash = *hash.get_or_insert_with(|| bloom_filter::hash(key));
        let guard = file.table_guard()?;
        let Some(table) = guard.as_ref() else { continue };
        if let Some((trailer, entry)) = table.get_watched(key, seqno, hash, observer)? {
            return Ok(Some((trailer, ValueLocation::Block(entry))));
        }
    }
    Ok(None)
}

/// Like `find`, but searches only the memtables.
#[inline(always)]
pub(super) fn find_in_memtables(
    superversion: &SuperVersion,
    key: &[u8],
    seqno: SeqNo,
    observer: &mut impl ReadObserver,
) -> Option<(Trailer, ValueLocation)> {
    for (memtable, seqno) in superversion.memtables_at(seqno) {
        let found = memtable.get(key, seqno);
        observer.memtable(found.as_ref());
        if let Some((trailer, value)) = found {
            return Some((trailer, ValueLocation::Memtable(value)));
        }
    }
    None
}

pub(crate) fn check_key(key: &[u8]) -> Result<()> {
    if key.len() > KEY_SIZE_MAX {
        let detail = format!("key has {} bytes, limit is {KEY_SIZE_MAX}", key.len());
        return Err(Error::InvalidArgument(detail));
    }
    Ok(())
}
