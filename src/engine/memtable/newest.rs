//! A hash table beside the tree, which leads from a user key to its newest entry with two cache misses instead of a dozen.
//!
//! A key has a bucket and a tag. Keys with the same bucket and tag share a slot, and the one inserted last has it. So what a slot
//! holds is the newest entry of its key, and without a slot for its tag a key is absent, unless the bucket is full. Everything else
//! is left to the tree: the table never grows, and keys that collide cost only time.

#![allow(unsafe_code)]

use std::sync::atomic::Ordering::{Acquire, Release};
use std::sync::atomic::{AtomicPtr, AtomicU64};

use super::entry::{MemEntry, prefetch};
use crate::format::filter;

const SLOTS: usize = 7;

/// One bucket for so many bytes that the memtable may take: room for all keys if entries have 150 bytes.
const BYTES_PER_BUCKET: u64 = 1 << 10;
const BUCKETS_MAX: u64 = 1 << 18;

#[derive(Default)]
#[repr(align(64))]
struct HashBucket {
    /// A byte for each slot; 0 if it is free. A slot's entry is stored before its tag.
    tags: AtomicU64,
    entries: [AtomicPtr<u8>; SLOTS],
}

/// The newest entries of one memtable.
pub(super) struct NewestEntries(Box<[HashBucket]>);

/// What the table knows of a key.
pub(super) enum Newest<'t> {
    Absent,
    /// The newest entry of this key or of another.
    Perhaps(MemEntry<'t>),
    Unknown,
}

impl NewestEntries {
    /// An empty table for a memtable that will grow to this size.
    pub(super) fn new(memtable_size: u64) -> NewestEntries {
        let count = (memtable_size / BYTES_PER_BUCKET).clamp(1, BUCKETS_MAX);
        NewestEntries((0..count).map(|_| HashBucket::default()).collect())
    }

    /// Memory used, in bytes.
    pub(super) fn size(&self) -> u64 {
        size_of_val(&*self.0) as u64
    }

    /// The bucket of a user key, which is then on its way into the processor's cache, and its tag.
    #[inline]
    pub(super) fn place(&self, user: &[u8]) -> NewestPlace<'_> {
        let hash = filter::hash(user);
        let bucket = &self.0[(((hash >> 32) * self.0.len() as u64) >> 32) as usize];
        prefetch(bucket);
        NewestPlace { bucket, tag: (hash as u8).max(1) }
    }
}

/// Where a key belongs.
#[derive(Clone, Copy)]
pub(super) struct NewestPlace<'t> {
    bucket: &'t HashBucket,
    tag: u8,
}

impl<'t> NewestPlace<'t> {
    /// The bucket's tags, and the slot that has this tag or else the first free one.
    #[inline]
    fn slot(self) -> ([u8; 8], Option<usize>) {
        let tags = self.bucket.tags.load(Acquire).to_le_bytes();
        (tags, tags[..SLOTS].iter().position(|tag| *tag == self.tag || *tag == 0))
    }

    #[inline]
    pub(super) fn get(self) -> Newest<'t> {
        match self.slot() {
            (_, None) => Newest::Unknown,
            (tags, Some(slot)) if tags[slot] == 0 => Newest::Absent,
            // SAFETY: the slot was filled before its tag was published, with an entry of the memtable that owns this table,
            // which was complete by then.
            (_, Some(slot)) => Newest::Perhaps(unsafe {
                MemEntry::from_ptr(self.bucket.entries[slot].load(Acquire))
            }),
        }
    }

    /// Prefetches the beginning of the entry.
    #[cfg(feature = "server")]
    pub(super) fn prefetch_entry(self) {
        if let Newest::Perhaps(entry) = self.get() {
            (0..3).for_each(|line| {
                prefetch(entry.as_ptr().wrapping_add(line * super::arena::LINE_SIZE))
            });
        }
    }

    /// Notes the newest entry of its key. Only for the writer, with an entry of the same memtable.
    #[inline]
    pub(super) fn set(self, entry: MemEntry<'t>) {
        if let (mut tags, Some(slot)) = self.slot() {
            self.bucket.entries[slot].store(entry.as_ptr(), Release);
            tags[slot] = self.tag;
            self.bucket.tags.store(u64::from_le_bytes(tags), Release);
        }
    }
}
