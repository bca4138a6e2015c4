//! A replay for a single read, which keeps only the operations that this read needs.
//!
//! Every frame is still read and validated, so the read finds the same corruption as a full replay.
//! The filter compares user keys, because a keyspace's number may itself be in the WAL.

use std::collections::BTreeMap;

use crate::engine::memtable::MemtableWriter;
use crate::format::batch::Decoder;
use crate::format::key::Trailer;
use crate::format::keyspace::Keyspace;
use crate::runtime::probe::Probe;
use crate::types::{SeqNo, ValueKind};

/// The maximum number of keys that are kept for a listing in one keyspace. A longer listing is
/// faster with a full replay.
const LISTED_MAX: usize = 2000;

/// All that a handle will ever read, besides the store's own records.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ReadPlan<'a> {
    /// The user keys of point reads, in ascending order.
    pub(crate) keys: &'a [&'a [u8]],
    pub(crate) listing: Option<Listing<'a>>,
}

/// The first pairs of a range of user keys.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Listing<'a> {
    pub(crate) from: &'a [u8],
    /// The exclusive end of the range.
    pub(crate) to: Option<&'a [u8]>,
    /// The maximum number of pairs.
    pub(crate) count: usize,
    pub(crate) is_reverse: bool,
}

impl Listing<'_> {
    /// Whether the listing reaches `key` before `other`.
    pub(crate) fn precedes(&self, key: &[u8], other: &[u8]) -> bool {
        if self.is_reverse { key > other } else { key < other }
    }

    fn contains(&self, key: &[u8]) -> bool {
        self.from <= key && self.to.is_none_or(|to| key < to)
    }
}

/// For each keyspace, the first user key of the listing whose operations were left out.
pub(crate) type Cutoffs = BTreeMap<Keyspace, Vec<u8>>;

/// The trailer and the value of an operation.
type Version = (Trailer, Vec<u8>);

/// The newest version of each stored key.
type Versions = BTreeMap<Vec<u8>, Version>;

/// Collects the operations that a [`ReadPlan`] needs.
pub(super) struct ReplayFilter<'a> {
    plan: &'a ReadPlan<'a>,
    /// The keys of the point reads, and the store's own records.
    exact: Versions,
    range_deletes: Vec<(Vec<u8>, Version)>,
    /// The first keys of the listing in each keyspace.
    listed: BTreeMap<Keyspace, Versions>,
    cutoffs: Cutoffs,
}

impl<'a> ReplayFilter<'a> {
    pub(super) fn new(plan: &'a ReadPlan<'a>) -> ReplayFilter<'a> {
        debug_assert!(plan.keys.is_sorted());
        ReplayFilter {
            plan,
            exact: Versions::new(),
            range_deletes: Vec::new(),
            listed: BTreeMap::new(),
            cutoffs: Cutoffs::new(),
        }
    }

    /// Adds the operations of a batch, numbered from `first` on.
    pub(super) fn add_batch(&mut self, first: SeqNo, batch: &[u8]) -> Result<(), String> {
        for (index, op) in (0..).zip(Decoder::new(batch)?) {
            let op = op?;
            let (keyspace, key) = Keyspace::split(op.key());
            let trailer = Trailer::new(first.plus(index), op.kind());
            let version = || (trailer, op.value().to_vec());

            if op.kind() == ValueKind::DeleteRange {
                self.range_deletes.push((op.key().to_vec(), version()));
            } else if keyspace == Keyspace::SYSTEM || self.plan.keys.binary_search(&key).is_ok() {
                self.exact.insert(op.key().to_vec(), version());
            } else if let Some(listing) = self.plan.listing
                && listing.contains(key)
                && self.cutoffs.get(&keyspace).is_none_or(|cutoff| listing.precedes(key, cutoff))
            {
                self.listed.entry(keyspace).or_default().insert(op.key().to_vec(), version());
                self.trim(keyspace, listing);
            }
        }
        Ok(())
    }

    /// Drops the last key of a keyspace's listing, if it has too many.
    fn trim(&mut self, keyspace: Keyspace, listing: Listing<'_>) {
        // Some of the keys may be deleted or expired, so keep twice as many as will be listed.
        let kept_max = listing.count.saturating_mul(2).min(LISTED_MAX);
        let Some(versions) = self.listed.get_mut(&keyspace) else { return };
        if versions.len() <= kept_max {
            return;
        }

        let last = if listing.is_reverse { versions.pop_first() } else { versions.pop_last() };
        if let Some((key, _)) = last {
            let (_, user_key) = Keyspace::split(&key);
            self.cutoffs.insert(keyspace, user_key.to_vec());
        }
    }

    /// Inserts the collected operations in the order in which they were written.
    pub(super) fn insert_into(self, memtable: &mut MemtableWriter) -> Cutoffs {
        let mut entries = self.range_deletes;
        entries.extend(self.exact.into_iter().chain(self.listed.into_values().flatten()));
        entries.sort_unstable_by_key(|(_, (trailer, _))| trailer.seqno());

        for (key, (trailer, value)) in entries {
            memtable.insert_entry(&key, trailer, &value);
            // The memtable has no readers yet, so no overwritten range tombstone has to be kept.
            memtable.publish_ranges(Some(&|_| None));
        }

        if !self.cutoffs.is_empty() {
            Probe::CutOffReplay.hit();
        }
        self.cutoffs
    }
}
