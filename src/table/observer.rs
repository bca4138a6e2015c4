//! Hooks for tracing a point read step by step.

use super::entry::BlockEntry;
use super::leaf::Leaf;
use crate::format::key::Trailer;

/// Observes the steps of a point read in an SSTable. Every method does nothing by default. Reads
/// are monomorphized for each observer, so unobserved reads pay nothing.
pub trait TableObserver {
    /// Called when part of the Bloom filter or the index was read from the file, with its size in
    /// bytes.
    #[inline(always)]
    fn read(&mut self, _bytes: u64) {}

    /// Called after the Bloom filter check, with whether the SSTable has a filter and whether the
    /// key may be present.
    #[inline(always)]
    fn filter(&mut self, _exists: bool, _may_contain: bool) {}

    /// Called when the data block at `position` was found in the cache or read from the file.
    #[inline(always)]
    fn block(&mut self, _leaf: &Leaf, _position: usize, _cached: bool) {}

    /// Called when a visible version of the key was found.
    #[inline(always)]
    fn found(&mut self, _trailer: Trailer, _entry: &BlockEntry) {}

    /// Called when no visible version of the key was found. `false_positive` is set if the key has
    /// no version at all, so that the Bloom filter could have ruled it out.
    #[inline(always)]
    fn absent(&mut self, _false_positive: bool) {}
}

/// An observer that does nothing.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoObserver;

impl TableObserver for NoObserver {}
