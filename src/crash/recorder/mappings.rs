//! Finds the stores to shared mappings, by comparing each mapped file with the record.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use super::builder::RecordBuilder;
use super::handle::PAGE_SIZE;
use crate::crash::states::{NodeId, SyncScope};
use crate::crash::tracer::tracee::Tracee;
use crate::lab::error::TestResult;

/// Mapped files with more data than this are large.
const SMALL_SIZE_MAX: u64 = 64 << 20;
/// After comparisons of this many bytes, large files are compared only at syncs and printed lines.
const LARGE_COST_MAX: u64 = 16 << 30;
/// Listing the mappings of one thread takes about as long as comparing this many bytes.
const LISTING_COST: u64 = 2 << 20;
/// Comparing an empty file takes about as long as comparing this many bytes.
const FILE_COST: u64 = 32 << 10;

#[derive(Default)]
pub(super) struct Mappings {
    /// The threads that may be alive.
    pub(super) threads: BTreeSet<Tracee>,
    /// Whether a comparison has been left out because of [`LARGE_COST_MAX`].
    pub(super) has_skipped: bool,
    large_cost: u64,
    /// The node of each recorded file that has been mapped, by its identity in lists of mappings.
    nodes: HashMap<String, NodeId>,
    /// The files that may have a writable mapping, each with the size of its last comparison.
    watched: BTreeMap<NodeId, u64>,
    /// Whether a recorded file has been mapped read-only, so that `mprotect` can matter.
    has_read_only: bool,
    /// The cost of the comparisons since the mappings of all threads were last listed.
    cost_since_listing: u64,
}

impl Mappings {
    /// Notes that a thread has mapped a file at this address.
    pub(super) fn add(&mut self, thread: Tracee, node: NodeId, address: u64) {
        let mappings = thread.shared_mappings();
        let Some(mapping) = mappings.into_iter().find(|it| it.addresses.contains(&address)) else {
            return;
        };
        self.nodes.insert(mapping.file, node);
        if mapping.is_writable {
            self.watched.entry(node).or_default();
        } else {
            self.has_read_only = true;
        }
    }

    /// Notes that a thread has made some memory writable.
    pub(super) fn update_protection(&mut self, thread: Tracee) {
        if !self.has_read_only {
            return;
        }
        for mapping in thread.shared_mappings().iter().filter(|mapping| mapping.is_writable) {
            if let Some(node) = self.nodes.get(&mapping.file) {
                self.watched.entry(*node).or_default();
            }
        }
    }

    /// Returns the parts of recorded files that an `msync` of this memory covers.
    pub(super) fn scopes(&self, thread: Tracee, address: u64, size: u64) -> Vec<SyncScope> {
        let end = address.saturating_add(size.div_ceil(PAGE_SIZE).saturating_mul(PAGE_SIZE));
        let mut scopes = Vec::new();
        for mapping in thread.shared_mappings() {
            let first = mapping.addresses.start;
            let last = mapping.addresses.end;
            let offset_of = |address: u64| mapping.offset + (address.clamp(first, last) - first);
            let range = offset_of(address)..offset_of(end);
            if !range.is_empty()
                && let Some(node) = self.nodes.get(&mapping.file)
            {
                scopes.push(SyncScope::Range(*node, range));
            }
        }
        scopes
    }

    /// Records the stores since the last comparison. Unless `is_required` is set, this does nothing
    /// if the files are large, and have taken too much time.
    pub(super) fn compare(
        &mut self,
        builder: &mut RecordBuilder<'_>,
        is_required: bool,
    ) -> TestResult {
        let size: u64 = self.watched.values().sum();
        if !is_required && size > SMALL_SIZE_MAX {
            self.large_cost += size;
            if self.large_cost > LARGE_COST_MAX {
                self.has_skipped = true;
                return Ok(());
            }
        }

        // The listing comes first, so that a file is compared once more after its last store.
        let is_listing_due = self.cost_since_listing > LISTING_COST * self.threads.len() as u64;
        let still_mapped = is_listing_due.then(|| self.mapped_nodes());

        let first = builder.call_count();
        for (node, size) in &mut self.watched {
            *size = builder.update_pages("store", *node)?;
            self.cost_since_listing += FILE_COST + *size;
        }
        builder.join_stores(first);

        if let Some(still_mapped) = still_mapped {
            self.watched.retain(|node, _| still_mapped.contains(node));
            self.cost_since_listing = 0;
        }
        Ok(())
    }

    fn mapped_nodes(&self) -> BTreeSet<NodeId> {
        let mappings = self.threads.iter().flat_map(|thread| thread.shared_mappings());
        mappings.filter_map(|mapping| self.nodes.get(&mapping.file).copied()).collect()
    }
}
