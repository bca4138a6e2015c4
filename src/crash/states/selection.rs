//! Chooses which states to check, with the most promising first.
//!
//! A loop in the program produces many states that differ only in their data. Two states are
//! *alike* if the lost call and the calls around the cut have the same signatures. Of the states
//! that are alike, only the 1st, 2nd, 4th, 8th and so on are selected. Their number therefore grows
//! with the variety of the program's calls, and hardly with the length of the run.
//!
//! A slow check gets through only the start of the list. The list therefore has one state of each
//! kind before any repetition, and the kinds of loss take turns.
//!
//! A harmful call can look like a harmless one. While there is time, the search therefore goes on
//! with [`all_at`], which skips nothing.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::mem::{Discriminant, discriminant};
use std::ops::Range;
use std::slice::from_ref;

use super::image::{CrashState, Tear};
use super::model::{AdvisedSyncs, DiskModel, Rules};
use super::record::{Effect, NodeId, Record};

/// The most signatures whose pending changes are lost separately at one cut. The most recent ones
/// are chosen. Without a limit, a program that writes thousands of differently named files would
/// have a quadratic number of states.
const PENDING_SIGNATURES_MAX: usize = 32;

/// A number that is equal for calls with the same signature.
pub(super) type Signature = usize;

pub(super) fn signatures(record: &Record) -> Vec<Signature> {
    let with_header = files_with_header(record);
    let mut numbers = HashMap::new();
    let mut signatures = Vec::with_capacity(record.calls.len());
    for call in &record.calls {
        let has_header = call.effect.sync_target().is_some_and(|node| with_header.contains(&node));
        let next = numbers.len();
        let number = numbers.entry(record.signature(call, has_header)).or_insert(next);
        signatures.push(*number);
    }
    signatures
}

/// Returns the files in which the program goes back to overwrite the start. In any other file, such
/// as a log, the first write is like the later ones.
fn files_with_header(record: &Record) -> BTreeSet<NodeId> {
    let is_append = Rules::new(record, DiskModel::Posix, &AdvisedSyncs::new()).is_append;
    let mut written = BTreeSet::new();
    let mut with_header = BTreeSet::new();
    for (call, is_append) in record.calls.iter().zip(is_append) {
        let Effect::Write { node, offset, .. } = call.effect else { continue };
        let is_first = written.insert(node);
        if offset == 0 && !is_first && !is_append {
            with_header.insert(node);
        }
    }
    with_header
}

/// A selected state in compact form. The full list of its lost changes is computed only when the
/// state is checked.
#[derive(Clone, Debug)]
pub(super) struct Candidate {
    pub(super) cut: usize,
    pub(super) loss: Loss,
}

#[derive(Clone, Debug)]
pub(super) enum Loss {
    /// Every change that is not durable yet is lost.
    Everything,
    Nothing,
    /// This change is lost, with the changes that need it.
    Change(usize),
    /// Every change that a sync of this node would save is lost.
    Node(NodeId),
    /// Only a part of a change is on the disk. The changes that need it are lost.
    Torn(Tear),
}

impl Candidate {
    pub(super) fn state(&self, record: &Record, rules: &Rules) -> CrashState {
        let cut = self.cut;
        let lost = match &self.loss {
            Loss::Nothing => Vec::new(),
            Loss::Everything => rules.lost(0, cut, |_| true),
            Loss::Change(change) => rules.lost(*change, cut, |index| index == *change),
            Loss::Node(node) => {
                rules.lost(0, cut, |index| record.calls[index].effect.sync_target() == Some(*node))
            }
            Loss::Torn(tear) => {
                // A synchronous write is never pending, but the power can fail while it runs.
                let is_running = tear.call + 1 == cut;
                let lost = if is_running {
                    vec![tear.call]
                } else {
                    rules.lost(tear.call, cut, |it| it == tear.call)
                };
                return CrashState { cut, lost, tears: vec![tear.clone()] };
            }
        };
        CrashState { cut, lost, tears: Vec::new() }
    }
}

/// Two crash states count as alike if they have the same calls around their cuts and the same
/// `Likeness`. Each signature describes the lost call, or the last call if none was lost.
#[derive(Clone, PartialEq, Eq, Hash)]
enum Likeness {
    Everything(Vec<Signature>),
    Nothing(Signature),
    Change(Signature),
    Node(Signature),
    /// The last call is torn. It crosses no block boundary, one, or several (2).
    Torn(Signature, u64),
    /// An earlier write is torn.
    TornEarlier(Signature),
}

/// The position of a state in the list. Its fields are compared in order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Rank {
    /// The number of selected states that are alike and come before this one.
    repetition: u32,
    /// The number of earlier cuts, between other calls, at which the same loss was selected.
    variation: usize,
    /// The number of earlier states with the same kind of loss and the same two numbers above.
    turn: usize,
}

/// Collects the selected states.
#[derive(Default)]
struct Selection {
    candidates: Vec<(Rank, Candidate)>,
    /// The current cut, and the signatures of the calls before and after it.
    cut: usize,
    around: [Option<Signature>; 2],
    /// The number of states seen so far that are alike.
    seen: HashMap<(Likeness, [Option<Signature>; 2]), usize>,
    variations: HashMap<(Likeness, u32), usize>,
    turns: HashMap<(Discriminant<Likeness>, u32, usize), usize>,
}

impl Selection {
    /// Counts `count` more states that are alike. `losses` receives the position among them of each
    /// selected state, and returns the losses to check there.
    fn offer(&mut self, likeness: Likeness, count: usize, losses: impl Fn(usize) -> Vec<Loss>) {
        let seen = self.seen.entry((likeness.clone(), self.around)).or_default();
        let before = take_numbers(seen, count);

        // The states are numbered from 1, and each one whose number is a power of two is selected.
        let mut power = (before + 1).next_power_of_two();
        while power <= before + count {
            let repetition = power.ilog2();
            let variations = self.variations.entry((likeness.clone(), repetition)).or_default();
            let variation = take_numbers(variations, 1);
            for loss in losses(power - before - 1) {
                let turns = self.turns.entry((discriminant(&likeness), repetition, variation));
                let turn = take_numbers(turns.or_default(), 1);
                let rank = Rank { repetition, variation, turn };
                self.candidates.push((rank, Candidate { cut: self.cut, loss }));
            }
            power *= 2;
        }
    }

    /// Offers the states in which the pending changes with one signature are lost or torn.
    fn offer_pending(
        &mut self,
        record: &Record,
        rules: &Rules,
        signature: Signature,
        changes: &BTreeSet<usize>,
    ) {
        let Some(&newest) = changes.last() else { return };

        // The newest change comes first, because a short run most often loses that one.
        let lose =
            |position| Vec::from_iter(changes.iter().nth_back(position).copied().map(Loss::Change));
        self.offer(Likeness::Change(signature), changes.len(), lose);

        let node = record.calls[newest].effect.sync_target();
        self.offer(Likeness::Node(signature), 1, |_| Vec::from_iter(node.map(Loss::Node)));

        let earlier = changes.range(..self.cut - 1);
        let tear = |position| match earlier.clone().nth_back(position) {
            Some(call) => tears(record, rules, *call, /* is_last */ false),
            None => Vec::new(),
        };
        let count = changes.len() - usize::from(newest + 1 == self.cut);
        self.offer(Likeness::TornEarlier(signature), count, tear);
    }
}

/// Adds `count` to a counter, and returns its old value.
fn take_numbers(counter: &mut usize, count: usize) -> usize {
    std::mem::replace(counter, *counter + count)
}

/// Returns the states to check under these rules.
pub(super) fn select(record: &Record, signatures: &[Signature], rules: &Rules) -> Vec<Candidate> {
    let mut selection = Selection::default();
    // The pending changes by signature, and the same changes in the order in which they settle.
    let mut pending = BTreeMap::<Signature, BTreeSet<usize>>::new();
    let mut settling = BTreeSet::new();
    for (last, call) in record.calls.iter().enumerate() {
        let cut = last + 1;
        if rules.is_pending(last, cut) && call.effect.sync_target().is_some() {
            pending.entry(signatures[last]).or_default().insert(last);
            settling.insert((rules.durable_from(last), last));
        }
        for (_, index) in settling.extract_if(..(cut + 1, 0), |_| true) {
            pending.entry(signatures[index]).or_default().remove(&index);
        }
        pending.retain(|_, changes| !changes.is_empty());
        if pending.len() > PENDING_SIGNATURES_MAX {
            let oldest = pending.values().filter_map(|changes| changes.last()).min().copied();
            pending.retain(|_, changes| changes.last().copied() != oldest);
        }

        if !has_own_states(record, cut) {
            continue;
        }

        selection.cut = cut;
        selection.around = [Some(signatures[last]), signatures.get(cut).copied()];
        if cut == record.calls.len() || matches!(call.effect, Effect::Print(_)) {
            let likeness = Likeness::Everything(pending.keys().copied().collect());
            selection.offer(likeness, 1, |_| vec![Loss::Everything]);
        }
        selection.offer(Likeness::Nothing(signatures[last]), 1, |_| vec![Loss::Nothing]);
        for (signature, changes) in &pending {
            selection.offer_pending(record, rules, *signature, changes);
        }
        let boundaries = crossed_boundaries(rules, last).min(2);
        selection.offer(Likeness::Torn(signatures[last], boundaries), 1, |_| {
            tears(record, rules, last, /* is_last */ true)
        });
    }

    selection.candidates.sort_by_key(|(rank, _)| *rank);
    selection.candidates.into_iter().map(|(_, candidate)| candidate).collect()
}

/// Returns the states of every kind of loss at one cut, however many alike states there are.
pub(super) fn all_at(record: &Record, rules: &Rules, cut: usize) -> Vec<Candidate> {
    if !has_own_states(record, cut) {
        return Vec::new();
    }

    let last = cut - 1;
    let mut losses = vec![Loss::Nothing, Loss::Everything];
    losses.extend(tears(record, rules, last, /* is_last */ true));
    let mut nodes = BTreeSet::new();
    for change in (0..cut).rev().filter(|index| rules.is_pending(*index, cut)) {
        let Some(node) = record.calls[change].effect.sync_target() else { continue };
        if nodes.insert(node) {
            losses.push(Loss::Node(node));
        }
        losses.push(Loss::Change(change));
        if change != last {
            losses.extend(tears(record, rules, change, /* is_last */ false));
        }
    }
    losses.into_iter().map(|loss| Candidate { cut, loss }).collect()
}

/// Whether a power cut at `cut` needs its own states. Every state after a sync is also a state before
/// it, and a group of stores has no order.
fn has_own_states(record: &Record, cut: usize) -> bool {
    let last = &record.calls[cut - 1];
    let is_sync = matches!(last.effect, Effect::Sync { .. } | Effect::Writeback { .. });
    record.calls.get(cut).is_none_or(|next| !is_sync && !next.joins_previous)
}

fn crossed_boundaries(rules: &Rules, call: usize) -> u64 {
    let Range { start, end } = rules.written[call];
    let block_size = rules.model.block_size();
    (end.saturating_sub(1) / block_size).saturating_sub(start / block_size)
}

/// Returns the ways in which a call is torn. The last call before the cut is torn at its first,
/// middle and last block boundary. An earlier write is torn only at its middle boundary.
fn tears(record: &Record, rules: &Rules, call: usize, is_last: bool) -> Vec<Loss> {
    let Range { start, end } = rules.written[call];
    let is_append = rules.is_append[call];
    let full_size = is_append.then_some(end);
    let tear = |kept: &[Range<u64>], size| Loss::Torn(Tear { call, kept: kept.to_vec(), size });
    match record.calls[call].effect {
        Effect::Write { .. } => {}
        // The zeros of a truncation reach the disk before its new size.
        _ if is_last && start < end => return vec![tear(from_ref(&(start..end)), None)],
        _ => return Vec::new(),
    }

    let mut tears = Vec::new();
    if is_append {
        // The new size reaches the disk without any of the data.
        tears.push(tear(&[], full_size));
    }

    let block_size = rules.model.block_size();
    let first = start / block_size + 1;
    let last = (end - 1) / block_size;
    if first > last {
        return tears;
    }

    let middle = first.midpoint(last);
    let blocks =
        if is_last { BTreeSet::from([first, middle, last]) } else { BTreeSet::from([middle]) };
    for boundary in blocks.into_iter().map(|block| block * block_size) {
        let head = start..boundary;
        let tail = boundary..end;
        tears.push(tear(from_ref(&head), is_append.then_some(boundary)));
        if is_last {
            tears.push(tear(from_ref(&tail), full_size));
        }
        if is_append {
            tears.push(tear(from_ref(&head), full_size));
        }
    }

    if first < last {
        let without_middle = [start..middle * block_size, (middle + 1) * block_size..end];
        tears.push(tear(&without_middle, full_size));
    }
    tears
}
