//! The items that the block cache holds, and its bookkeeping for each of them.

use std::fmt;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};

use arc_swap::Guard;

use crate::format::block::Block;
use crate::format::bloom_filter::Filter;

/// Memory overhead of a cached block, in bytes: data structures, allocator, queue entry.
pub(super) const OVERHEAD: u64 = 144;

/// The cap on a block's use count. Each use lets a block pass through the queue of old blocks once
/// more, so an unused block is evicted after at most this many passes.
pub(super) const USES_MAX: u8 = 3;

/// An item that the cache can hold.
pub trait CacheItem: fmt::Debug + Send + Sync + 'static {
    /// Memory used, in bytes.
    fn memory_size(&self) -> u64;

    /// Returns whether the item serves so many keys that it is likely to be needed again.
    fn is_shared(&self) -> bool {
        true
    }
}

impl CacheItem for Block {
    fn memory_size(&self) -> u64 {
        self.size() as u64
    }

    fn is_shared(&self) -> bool {
        false
    }
}

impl CacheItem for Filter {
    fn memory_size(&self) -> u64 {
        self.size()
    }
}

/// An item with its cache bookkeeping.
#[derive(Debug)]
pub struct Cached<T: ?Sized> {
    /// The number of uses since the item entered its queue. Updates race on purpose, because a lost
    /// update is harmless.
    pub(super) uses: AtomicU8,
    pub(super) old: AtomicBool,
    /// How often the item was read under the lock of its slot.
    pub(super) locked_reads: AtomicU8,
    /// Whether the item was loaded before any reader asked for it.
    is_speculative: bool,
    item: T,
}

/// A data block with its bookkeeping for the cache.
pub type CachedBlock = Cached<Block>;

impl<T> Cached<T> {
    pub(in crate::table) fn new(item: T) -> Cached<T> {
        Cached {
            uses: AtomicU8::new(0),
            old: AtomicBool::new(false),
            locked_reads: AtomicU8::new(0),
            is_speculative: false,
            item,
        }
    }

    /// Wraps an item that no reader has asked for yet.
    pub(in crate::table) fn speculative(item: T) -> Cached<T> {
        let mut cached = Cached::new(item);
        cached.is_speculative = true;
        cached
    }

    /// Returns whether a reader has asked for the item.
    pub(in crate::table) fn was_read(&self) -> bool {
        !self.is_speculative
            || self.uses.load(Ordering::Relaxed) > 0
            || self.old.load(Ordering::Relaxed)
    }
}

impl<T: CacheItem + ?Sized> Cached<T> {
    pub(in crate::table) fn weight(&self) -> u64 {
        self.item.memory_size() + OVERHEAD
    }

    #[inline]
    pub(super) fn record_use(&self) {
        let uses = self.uses.load(Ordering::Relaxed);
        if uses < USES_MAX {
            self.uses.store(uses + 1, Ordering::Relaxed);
        }
    }
}

impl<T> Deref for Cached<T> {
    type Target = T;

    #[inline]
    fn deref(&self) -> &T {
        &self.item
    }
}

/// A cached item, held for the duration of one read. It is cheaper than an `Arc`, but must be
/// dropped soon.
pub(in crate::table) type CacheGuard<T> = Guard<Option<Arc<Cached<T>>>>;
pub(in crate::table) type BlockGuard = CacheGuard<Block>;
