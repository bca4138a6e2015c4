//! A hash index beside the B+tree. It finds the newest entry of a user key with two cache misses
//! instead of a dozen.
//!
//! Each key hashes to a bucket and a one-byte tag. Keys with the same bucket and tag share a slot,
//! which points to the entry inserted last. So if the slot's entry has the wanted key, it is that
//! key's newest version. If the bucket has no slot with the key's tag and is not full, the key is
//! absent.
//!
//! All other lookups fall back to the tree. The index never grows, and collisions cost only time.

#![allow(unsafe_code)]

use std::sync::atomic::Ordering::{Acquire, Release};
use std::sync::atomic::{AtomicPtr, AtomicU64};

use super::entry::MemEntry;
use crate::format::bloom_filter;
use crate::runtime::cpu_cache::prefetch;

const SLOTS: usize = 7;

/// Bytes of memtable capacity per hash bucket. With this ratio, every key gets a slot if entries
/// average 150 bytes.
const BYTES_PER_BUCKET: u64 = 1 << 10;
const BUCKETS_MAX: u64 = 1 << 18;

#[derive(Default)]
#[repr(align(64))]
struct HashBucket {
    /// One tag byte for each slot, or 0 if the slot is free. A slot's entry is stored before its
    /// tag.
    tags: AtomicU64,
    entries: [AtomicPtr<u8>; SLOTS],
}

/// Maps each user key of one memtable to its newest entry.
pub(super) struct HashIndex(Box<[HashBucket]>);

/// The result of looking up a key in the hash index.
pub(super) enum HashLookup<'t> {
    Absent,
    /// The newest entry of this key, or of another key with the same bucket and tag.
    Candidate(MemEntry<'t>),
    Unknown,
}

impl HashIndex {
    /// Creates an empty index for a memtable that will grow to this size.
    pub(super) fn new(memtable_size: u64) -> HashIndex {
        let count = (memtable_size / BYTES_PER_BUCKET).clamp(1, BUCKETS_MAX);
        HashIndex((0..count).map(|_| HashBucket::default()).collect())
    }

    /// Memory used, in bytes.
    pub(super) fn size(&self) -> u64 {
        size_of_val(&*self.0) as u64
    }

    /// Returns the bucket and tag of a user key, and prefetches the bucket.
    #[inline]
    pub(super) fn locate(&self, user: &[u8]) -> HashPosition<'_> {
        let hash = bloom_filter::hash(user);
        let bucket = &self.0[(((hash >> 32) * self.0.len() as u64) >> 32) as usize];
        prefetch(bucket);
        HashPosition { bucket, tag: (hash as u8).max(1) }
    }
}

/// The bucket and tag of a key.
#[derive(Clone, Copy)]
pub(super) struct HashPosition<'t> {
    bucket: &'t HashBucket,
    tag: u8,
}

impl<'t> HashPosition<'t> {
    /// Returns the bucket's tags and the index of the slot with this key's tag. If no slot has that
    /// tag, the index is that of the first free slot, or `None` if the bucket is full.
    #[inline]
    fn slot(self) -> ([u8; 8], Option<usize>) {
        let tags = self.bucket.tags.load(Acquire).to_le_bytes();
        (tags, tags[..SLOTS].iter().position(|tag| *tag == self.tag || *tag == 0))
    }

    #[inline]
    pub(super) fn get(self) -> HashLookup<'t> {
        let (tags, Some(slot)) = self.slot() else { return HashLookup::Unknown };
        if tags[slot] == 0 {
            return HashLookup::Absent;
        }
        let start = self.bucket.entries[slot].load(Acquire);
        // SAFETY: the slot was filled before its tag was published. It points to a fully
        // written entry of the memtable that owns this index.
        HashLookup::Candidate(unsafe { MemEntry::from_ptr(start) })
    }

    /// Prefetches the beginning of the entry.
    pub(super) fn prefetch_entry(self) {
        if let HashLookup::Candidate(entry) = self.get() {
            for line in 0..3 {
                prefetch(entry.as_ptr().wrapping_add(line * super::arena::LINE_SIZE));
            }
        }
    }

    /// Records `entry` as the newest version of its key. Only the writer may call this, with an
    /// entry of the same memtable.
    #[inline]
    pub(super) fn set(self, entry: MemEntry<'t>) {
        if let (mut tags, Some(slot)) = self.slot() {
            self.bucket.entries[slot].store(entry.as_ptr(), Release);
            tags[slot] = self.tag;
            self.bucket.tags.store(u64::from_le_bytes(tags), Release);
        }
    }
}
