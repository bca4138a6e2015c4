//! Runs the user's program again and again while the disk becomes full, and checks what is left.
//!
//! A first run with plenty of space lists the calls that need some. The first call of each kind then
//! gets two runs: in one the disk stays full, and in the other the space comes back. The other calls
//! get the same two runs while there is time.

mod diagnosis;

use std::collections::{BTreeSet, HashMap, HashSet};
use std::ops::Range;

use super::rerun::{self, Failure, Outcome, Reruns};
use crate::crash::recorder::{Allocation, CallId, Disk, Fault, Recorded};
use crate::crash::states::{Effect, Node, NodeKind, PAGE_SIZE, Record};
use crate::lab::error::TestResult;
pub(crate) use diagnosis::Mistake;

/// How the disk was full in one run.
pub(crate) struct FullDisk {
    pub(crate) is_temporary: bool,
    /// The first call that the full disk affected.
    pub(crate) first: Allocation,
}

pub(crate) type FullDiskFailure = Failure<FullDisk>;

/// The call at which the disk becomes full, and whether the space comes back.
pub(crate) struct PlannedFault {
    pub(crate) call: CallId,
    is_temporary: bool,
}

/// Runs the program with this fault, and then the check.
pub(crate) fn try_fault(
    reruns: &mut Reruns<'_>,
    fault: &PlannedFault,
) -> TestResult<Outcome<FullDisk>> {
    let is_temporary = fault.is_temporary;
    let disk = |chosen| Disk::Full(Fault { chosen, is_temporary });
    reruns.run(&fault.call, disk, |run| {
        let first = run.observed.allocations.iter().find(|it| it.fitted.is_some())?.clone();
        Some((FullDisk { is_temporary, first }, run.record.final_state()))
    })
}

/// Returns the faults to try after this first run. Calls are of one kind if they and their
/// neighbours have the same signatures, and if both or neither would be short writes. Each signature
/// gets a turn before any gets a second one.
pub(crate) fn faults(first: &Recorded) -> Vec<PlannedFault> {
    let mut kinds = HashSet::new();
    let mut turns = HashMap::<&str, usize>::new();
    let mut ranked = Vec::new();
    for Allocation { index, call, would_be_short, .. } in &first.observed.allocations {
        let neighbours = rerun::neighbours(&first.record, *index);
        let is_new_kind = kinds.insert((&call.signature, would_be_short, neighbours));
        if !is_new_kind {
            continue;
        }

        let turn = turns.entry(&call.signature).or_default();
        *turn += 1;
        // Writes do the most harm, and a lasting lack of space is the most common.
        let is_name = !call.signature.starts_with("write ");
        for is_temporary in [false, true] {
            let rank = (*turn, is_temporary, is_name);
            ranked.push((rank, PlannedFault { call: call.clone(), is_temporary }));
        }
    }

    ranked.sort_by_key(|(rank, _)| *rank);
    ranked.into_iter().map(|(_, fault)| fault).collect()
}

/// Returns the faults at the calls that `selected` leaves out, in the order of the run.
pub(crate) fn further_faults(first: &Recorded, selected: &[PlannedFault]) -> Vec<PlannedFault> {
    let selected: HashSet<_> = selected.iter().map(|fault| &fault.call).collect();
    let mut faults = Vec::new();
    for allocation in first.observed.allocations.iter().filter(|it| !selected.contains(&it.call)) {
        for is_temporary in [false, true] {
            faults.push(PlannedFault { call: allocation.call.clone(), is_temporary });
        }
    }
    faults
}

/// Returns the files in which a store to mapped memory has filled a hole. A real full disk ends such
/// a store with SIGBUS, which the test cannot simulate.
pub(crate) fn sparse_mapped_files(first: &Recorded) -> BTreeSet<&str> {
    let Record { nodes, calls, .. } = &first.record;
    let stores = calls.iter().filter(|call| call.verb == "store");
    let mut allocated = HashMap::new();
    for node in stores.filter_map(|call| call.effect.sync_target()) {
        allocated.entry(node).or_insert_with(|| starting_blocks(&nodes[node]));
    }

    let mut paths = BTreeSet::new();
    let mut allocations = first.observed.allocations.iter().peekable();
    for (index, call) in calls.iter().enumerate() {
        // The record lacks a `fallocate` that leaves the size unchanged, but the allocations list it.
        while let Some(allocation) = allocations.next_if(|it| it.index <= index) {
            if let Some(blocks) = allocation.node.and_then(|node| allocated.get_mut(&node)) {
                blocks.extend(touched_blocks(allocation.offset, allocation.size));
            }
        }

        let node = call.effect.sync_target();
        let Some(blocks) = node.and_then(|node| allocated.get_mut(&node)) else { continue };
        match &call.effect {
            Effect::Resize { size, .. } if call.verb == "truncate" => {
                blocks.split_off(&size.div_ceil(PAGE_SIZE));
            }
            Effect::Write { offset, bytes, .. } => {
                for block in touched_blocks(*offset, bytes.len() as u64) {
                    let was_hole = blocks.insert(block);
                    if was_hole && call.verb == "store" {
                        paths.insert(call.path.as_str());
                    }
                }
            }
            _ => {}
        }
    }
    paths
}

/// Returns the numbers of the blocks that a file has at the start. In a sparse file, each block of
/// zeros counts as a hole.
fn starting_blocks(node: &Node) -> BTreeSet<u64> {
    let NodeKind::File(content) = &node.kind else { return BTreeSet::new() };
    let has_data = |block: u64| {
        let mut bytes = [0; PAGE_SIZE as usize];
        content.read_at(&mut bytes, block * PAGE_SIZE);
        bytes != [0; PAGE_SIZE as usize]
    };
    touched_blocks(0, node.size()).filter(|block| node.is_allocated || has_data(*block)).collect()
}

fn touched_blocks(offset: u64, size: u64) -> Range<u64> {
    offset / PAGE_SIZE..(offset + size).div_ceil(PAGE_SIZE)
}
