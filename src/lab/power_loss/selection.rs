//! Chooses which states to check, with the most promising first.
//!
//! A loop in the program produces many states that differ only in their data. Two states are
//! *alike* if the lost call and the calls around the cut have the same signatures. Of the states
//! that are alike, only the 1st, 2nd, 4th, 8th and so on are selected. Their number therefore grows
//! with the variety of the program's calls, and hardly with the length of the run.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use super::image::{CrashState, Tear};
use super::model::{AdvisedSyncs, DiskModel, Rules};
use super::record::{Call, Effect, NodeId, Record};

/// The most signatures whose pending changes are lost separately at one cut. The most recent ones
/// are chosen. Without a limit, a program that writes thousands of differently named files would
/// have a quadratic number of states.
const PENDING_SIGNATURES_MAX: usize = 32;

/// A number that is equal for calls with the same signature.
pub(super) type Signature = usize;

pub(super) fn signatures(record: &Record) -> Vec<Signature> {
    let (with_header, mut numbers) = (files_with_header(record), HashMap::new());
    let number = |call: &Call| {
        let has_header = call.effect.sync_target().is_some_and(|node| with_header.contains(&node));
        let next = numbers.len();
        *numbers.entry(record.signature(call, has_header)).or_insert(next)
    };
    record.calls.iter().map(number).collect()
}

/// Returns the files in which the program goes back to overwrite the start. In any other file, such
/// as a log, the first write is like the later ones.
fn files_with_header(record: &Record) -> BTreeSet<NodeId> {
    let is_append = Rules::new(record, DiskModel::Posix, &AdvisedSyncs::new()).is_append;
    let (mut written, mut with_header) = (BTreeSet::new(), BTreeSet::new());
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

/// The variants are in the order in which their states are checked.
#[derive(Clone, Debug)]
pub(super) enum Loss {
    /// Every change that is not durable yet is lost.
    Everything,
    Nothing,
    /// This change is lost, with the changes that need it.
    Change(usize),
    /// Every change that a sync of this node would save is lost.
    Node(NodeId),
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
                return CrashState { tear: Some(tear.clone()), ..CrashState::intact(cut) };
            }
        };
        CrashState { cut, lost, tear: None }
    }
}

/// What makes two states with the same calls around their cuts alike.
#[derive(PartialEq, Eq, Hash)]
enum Likeness {
    Everything(Vec<Signature>),
    Nothing,
    Change(Signature),
    Node(Signature),
    Torn,
}

/// The number of states seen so far of each likeness.
#[derive(Default)]
struct Counts(HashMap<(Likeness, [Option<Signature>; 2]), usize>);

impl Counts {
    /// Counts `count` more states, and returns the positions among them of the selected ones.
    fn select(
        &mut self,
        likeness: Likeness,
        around: [Option<Signature>; 2],
        count: usize,
    ) -> impl Iterator<Item = usize> + use<> {
        let seen = self.0.entry((likeness, around)).or_default();
        let before = std::mem::replace(seen, *seen + count);
        let powers =
            std::iter::successors(Some((before + 1).next_power_of_two()), |it| Some(it * 2));
        powers.map(move |power| power - before - 1).take_while(move |position| *position < count)
    }

    fn is_selected(&mut self, likeness: Likeness, around: [Option<Signature>; 2]) -> bool {
        self.select(likeness, around, 1).next().is_some()
    }
}

/// Returns the states to check under these rules.
pub(super) fn select(record: &Record, signatures: &[Signature], rules: &Rules) -> Vec<Candidate> {
    let mut phases: [Vec<Candidate>; 4] = Default::default();
    let mut counts = Counts::default();
    // The pending changes by signature, and the same changes in the order in which they settle.
    let mut pending = BTreeMap::<Signature, BTreeSet<usize>>::new();
    let mut settling = BTreeSet::new();
    for (last, call) in record.calls.iter().enumerate() {
        let cut = last + 1;
        if rules.is_pending(last, cut) {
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

        let is_end = cut == record.calls.len();
        if matches!(call.effect, Effect::Sync { .. }) && !is_end {
            // Every state after a sync is also a state before it.
            continue;
        }
        let around = [Some(signatures[last]), signatures.get(cut).copied()];
        let mut add = |phase: usize, loss| phases[phase].push(Candidate { cut, loss });
        if (is_end || matches!(call.effect, Effect::Print(_)))
            && counts.is_selected(Likeness::Everything(pending.keys().copied().collect()), around)
        {
            add(0, Loss::Everything);
        }
        if counts.is_selected(Likeness::Nothing, around) {
            add(1, Loss::Nothing);
        }
        for (&signature, changes) in &pending {
            // The newest change comes first, because a short run most often loses that one.
            for position in counts.select(Likeness::Change(signature), around, changes.len()) {
                if let Some(change) = changes.iter().nth_back(position) {
                    add(2, Loss::Change(*change));
                }
            }
            let node = changes.last().and_then(|index| record.calls[*index].effect.sync_target());
            if let Some(node) =
                node.filter(|_| counts.is_selected(Likeness::Node(signature), around))
            {
                add(2, Loss::Node(node));
            }
        }
        let tears = tears(&call.effect, rules.is_append[last], rules.model);
        if !tears.is_empty() && counts.is_selected(Likeness::Torn, around) {
            tears.into_iter().for_each(|tear| add(3, Loss::Torn(tear)));
        }
    }
    phases.concat()
}

/// The ways in which a write is torn: at its first, middle and last block boundary.
fn tears(effect: &Effect, is_append: bool, model: DiskModel) -> Vec<Tear> {
    let Effect::Write { offset, bytes, .. } = effect else { return Vec::new() };
    let (block_size, size) = (model.block_size(), bytes.len());
    let (first, last) = (offset / block_size + 1, (offset + size as u64 - 1) / block_size);
    let blocks = BTreeSet::from([first, first.midpoint(last), last]);
    let is_ordered = is_append && model == DiskModel::Ext4;
    let mut tears = Vec::new();
    let mut add = |kept, has_full_size| tears.push(Tear { kept, has_full_size });
    for block in blocks.into_iter().filter(|_| first <= last) {
        let boundary = (block * block_size - offset) as usize;
        add(0..boundary, false);
        if !is_ordered {
            add(boundary..size, true);
        }
        if is_append && !is_ordered {
            add(0..boundary, true);
        }
    }
    if is_append && !is_ordered {
        add(0..0, true);
    }
    tears
}
