//! Simulates a full disk by shortening and failing the calls that need space.
//!
//! As in the kernel, a write needs space only for the blocks that its file does not have yet. It
//! stops before the first block that cannot be allocated, and fails only if nothing was written.
//!
//! An append within a file's last block needs no space. With other contents, the same append would have
//! needed a block, so it can be the call at which the disk becomes full. That file then cannot grow.

use std::collections::HashMap;
use std::fs;
use std::ops::Range;
use std::os::unix::fs::MetadataExt;

use super::builder::{RecordBuilder, shown};
use super::call_id::{CallCounter, CallId, ChosenCall};
use super::handle::{Handle, PAGE_SIZE};
use super::names::NameCall;
use super::plan::{Plan, Target};
use crate::crash::states::NodeId;
use crate::crash::tracer::calls::{Operation, WriteSource};
use crate::crash::tracer::tracee::Tracee;

/// The most bytes that Linux transfers in one call.
const TRANSFER_SIZE_MAX: u64 = 0x7fff_f000;

/// When and for how long the disk is full.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Fault {
    pub(crate) chosen: ChosenCall,
    /// Whether space comes back after the first call that fails.
    pub(crate) is_temporary: bool,
}

/// A recorded call that needed space.
#[derive(Clone, Debug)]
pub(crate) struct Allocation {
    /// The index of the call in the record.
    pub(crate) index: usize,
    pub(crate) call: CallId,
    /// The file of a write or `fallocate`, and the offset at which the call begins.
    pub(crate) node: Option<NodeId>,
    pub(crate) offset: u64,
    /// The number of bytes that a write or `fallocate` asked for. It is 0 for a new name.
    pub(crate) size: u64,
    /// Whether a part of the write would fit if the disk became full at this call.
    pub(crate) would_be_short: bool,
    /// The number of bytes that fit, if the full disk has affected the call. 0 means that it failed.
    pub(crate) fitted: Option<u64>,
}

/// The space that a call is about to ask for.
pub(super) struct Demand {
    pub(super) verb: &'static str,
    pub(super) path: String,
    node: Option<NodeId>,
    /// The written bytes. The range is empty for a new name.
    range: Range<u64>,
    /// The offsets of the blocks in `range` that must be allocated. An append may need none.
    new_blocks: Vec<u64>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Lack {
    #[default]
    Nothing,
    /// Empty files and links can still be created.
    Blocks,
    Everything,
}

#[derive(Default)]
pub(super) struct Space {
    /// The fault that has not begun yet.
    fault: Option<Fault>,
    is_temporary: bool,
    lack: Lack,
    /// The file at whose append within a block the disk has become full.
    full_file: Option<NodeId>,
    calls: CallCounter,
    /// The ranges that `fallocate` has reserved. They look like holes until they are written.
    reserved: HashMap<NodeId, Vec<Range<u64>>>,
    pub(super) allocations: Vec<Allocation>,
}

impl Space {
    pub(super) fn new(fault: Option<Fault>) -> Space {
        Space {
            is_temporary: fault.as_ref().is_some_and(|it| it.is_temporary),
            fault,
            ..Space::default()
        }
    }

    /// Returns what a call needs, or `None` if it needs no space.
    pub(super) fn demand(
        &self,
        builder: &RecordBuilder<'_>,
        thread: Tracee,
        name: &str,
        operation: Operation,
        plan: &Plan,
    ) -> Option<Demand> {
        let for_blocks = |verb, node: NodeId, range: Range<u64>| {
            let new_blocks = self.new_blocks(builder.tree.handle(node), node, &range)?;
            let path = shown(&builder.tree.path(node));
            let is_append = verb == "write" && self.grows(builder.tree.handle(node), node, &range);
            (is_append || !new_blocks.is_empty()).then_some(Demand {
                verb,
                path,
                node: Some(node),
                range,
                new_blocks,
            })
        };

        let (verb, place) = match (plan, operation) {
            (Plan::Write { target: Target::Node(node), offset, .. }, Operation::Write(request)) => {
                let size = transfer_size(thread, request.source)?.min(TRANSFER_SIZE_MAX);
                return for_blocks("write", *node, *offset..offset.checked_add(size)?);
            }
            (
                Plan::Resize { target: Target::Node(node), .. },
                Operation::Allocate { mode, offset, size, .. },
            ) if mode & libc::FALLOC_FL_PUNCH_HOLE == 0 => {
                return for_blocks("fallocate", *node, offset..offset.checked_add(size)?);
            }
            (Plan::Names(NameCall::Single(place)), Operation::Open { .. }) => ("create", place),
            (Plan::Names(NameCall::Single(place)), _) if matches!(name, "mkdir" | "mkdirat") => {
                ("mkdir", place)
            }
            (Plan::Names(NameCall::Single(place)), _)
                if matches!(name, "symlink" | "symlinkat") =>
            {
                ("symlink", place)
            }
            (Plan::Names(NameCall::Pair { to: Some(place), .. }), Operation::Link { .. }) => {
                ("link", place)
            }
            _ => return None,
        };

        // Only a new name needs space.
        if builder.tree.node_at(place).is_some() {
            return None;
        }
        let path = shown(&builder.tree.place_path(place));
        Some(Demand { verb, path, node: None, range: 0..0, new_blocks: Vec::new() })
    }

    /// Decides how much of a demand fits. The call is going to have this index in the record.
    pub(super) fn decide(&mut self, demand: &Demand, index: usize) -> Allocation {
        let call = self.calls.next(demand.verb, &demand.path);

        // If the fault begins at this call, half of its new blocks still fit.
        let Range { start, end } = demand.range;
        let mut free_blocks = 0;
        if self.fault.as_ref().is_some_and(|fault| fault.chosen.matches(&call)) {
            self.fault = None;
            self.lack = if start == end { Lack::Everything } else { Lack::Blocks };
            free_blocks = demand.new_blocks.len() / 2;
            if demand.new_blocks.is_empty() {
                self.full_file = demand.node;
            }
        }

        let fitted = match (self.lack, demand.verb) {
            (Lack::Nothing, _) | (Lack::Blocks, "create" | "link" | "symlink") => None,
            (_, "write") if demand.node == self.full_file => Some(0),
            (_, "write") => demand.new_blocks.get(free_blocks).map(|it| it.saturating_sub(start)),
            _ => Some(0),
        };
        if fitted == Some(0) && self.is_temporary {
            self.lack = Lack::Nothing;
        }
        let first_missing = demand.new_blocks.get(demand.new_blocks.len() / 2);
        let would_be_short = demand.verb == "write" && first_missing > Some(&start);
        Allocation {
            index,
            call,
            node: demand.node,
            offset: start,
            size: end - start,
            would_be_short,
            fitted,
        }
    }

    /// Notes the blocks that a successful `fallocate` or truncation has reserved or freed.
    pub(super) fn update_reserved(&mut self, node: NodeId, operation: Operation, size: u64) {
        let reserved = self.reserved.entry(node).or_default();
        let freed = match operation {
            Operation::Allocate { mode, offset, size, .. }
                if mode & libc::FALLOC_FL_PUNCH_HOLE == 0 =>
            {
                reserved.push(offset / PAGE_SIZE * PAGE_SIZE..offset + size);
                return;
            }
            Operation::Allocate { offset, size, .. } => offset..offset + size,
            _ => size..u64::MAX,
        };

        let remainders = |range: &Range<u64>| {
            let before = range.start..range.end.min(freed.start);
            let after = range.start.max(freed.end)..range.end;
            [before, after]
        };
        *reserved = reserved.iter().flat_map(remainders).filter(|it| !it.is_empty()).collect();
    }

    /// Whether a write ends beyond its file's size, and beyond the space that `fallocate` has reserved.
    fn grows(&self, handle: &Handle, node: NodeId, range: &Range<u64>) -> bool {
        let mut reserved = self.reserved.get(&node).into_iter().flatten();
        !range.is_empty()
            && handle.metadata().is_ok_and(|file| range.end > file.len())
            && !reserved.any(|it| it.contains(&(range.end - 1)))
    }

    /// Returns the offsets of the blocks in `range` that a file does not have.
    fn new_blocks(&self, handle: &Handle, node: NodeId, range: &Range<u64>) -> Option<Vec<u64>> {
        let first = range.start / PAGE_SIZE * PAGE_SIZE;
        // A program can ask `fallocate` for more blocks than a list could hold.
        let end = range.end.min(first + TRANSFER_SIZE_MAX);

        let file = handle.metadata().ok()?;
        let mut existing = handle.data_chunks(first..end).ok()?;
        let has_no_holes = file.blocks() * 512 >= file.len();
        if has_no_holes {
            existing.push(0..file.len());
        }
        if let Some(reserved) = self.reserved.get(&node) {
            existing.extend_from_slice(reserved);
        }
        existing.sort_by_key(|it| it.start);

        let mut blocks = Vec::new();
        if range.is_empty() {
            return Some(blocks);
        }
        let mut existing = existing.into_iter().peekable();
        for block in (first..end).step_by(PAGE_SIZE as usize) {
            // Skip the existing ranges that end before this block.
            while existing.next_if(|it| it.end <= block).is_some() {}
            if existing.peek().is_none_or(|it| it.start > block) {
                blocks.push(block);
            }
        }
        Some(blocks)
    }
}

/// Returns the number of bytes that a write would transfer if there were space.
fn transfer_size(thread: Tracee, source: WriteSource) -> Option<u64> {
    match source {
        WriteSource::Buffer(size) => Some(size),
        WriteSource::Vectors { address, count } => {
            thread.vector_sizes(address, count)?.into_iter().try_fold(0, u64::checked_add)
        }
        WriteSource::Descriptor { descriptor, offset, size, .. } => {
            let file = fs::metadata(thread.descriptor_link(descriptor)).ok()?;
            let offset = offset.or_else(|| Some(thread.descriptor_state(descriptor)?.position))?;
            // The contents of a pipe are unknown, so such a call counts as needing one block.
            let available =
                if file.is_file() { file.len().saturating_sub(offset) } else { PAGE_SIZE };
            Some(size.min(available))
        }
    }
}
