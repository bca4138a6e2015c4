//! The two disk models, which `docs/crash-testing.md` describes for users.
//!
//! A model answers two questions about each change: after which call it is certainly on the disk,
//! and which earlier changes must be on the disk if this one is.
//!
//! A *cut* is the number of calls that the program had made when the power failed.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;

use super::record::{Effect, NameChange, NodeId, NodeKind, Record, SyncScope};

/// The rules by which changes reach the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum, serde::Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum DiskModel {
    /// ext4 with a journal and its default options
    Ext4,
    /// Only what POSIX promises, read cautiously
    Posix,
}

impl DiskModel {
    /// The number of bytes that reach the disk together.
    pub(super) fn block_size(self) -> u64 {
        match self {
            DiskModel::Ext4 => 4096,
            DiskModel::Posix => 512,
        }
    }
}

/// Syncs that the program did not make, but that the search has advised. Each is the index of a
/// call, and the node that is synced just before that call.
pub(super) type AdvisedSyncs = BTreeSet<(usize, NodeId)>;

const NEVER: usize = usize::MAX;

/// The answers of one model for each call of a record.
pub(super) struct Rules {
    pub(super) model: DiskModel,
    /// The first cut at which each change is certainly on the disk.
    durable_from: Vec<usize>,
    /// The earlier changes that each change cannot be on the disk without.
    pub(super) needs: Vec<Vec<usize>>,
    /// Whether each call is a write that extends its file.
    pub(super) is_append: Vec<bool>,
}

impl Rules {
    pub(super) fn new(record: &Record, model: DiskModel, advised: &AdvisedSyncs) -> Rules {
        let mut builder = RulesBuilder::new(record, model);
        for index in 0..record.calls.len() {
            for (_, node) in advised.range((index, 0)..(index + 1, 0)) {
                builder.sync(&SyncScope::Node(*node), index, index + 1);
            }
            builder.add(index);
        }
        builder.rules
    }

    /// The first cut at which a power cut can no longer undo this call.
    pub(super) fn durable_from(&self, index: usize) -> usize {
        self.durable_from[index]
    }

    /// Whether this call has happened at `cut`, and a power cut can still undo it.
    pub(super) fn is_pending(&self, index: usize, cut: usize) -> bool {
        index < cut && cut < self.durable_from[index]
    }

    /// Returns, in order, the changes that are lost at `cut` if the pending changes for which
    /// `is_lost` holds are lost. No change before `from` is lost.
    pub(super) fn lost(
        &self,
        from: usize,
        cut: usize,
        is_lost: impl Fn(usize) -> bool,
    ) -> Vec<usize> {
        let mut lost = Vec::new();
        for index in (from..cut).filter(|index| self.is_pending(*index, cut)) {
            let needs_lost = self.needs[index].iter().any(|it| lost.binary_search(it).is_ok());
            if needs_lost || is_lost(index) {
                lost.push(index);
            }
        }
        lost
    }
}

/// The size and the unsynced changes of one node, after the calls that were added so far.
#[derive(Default)]
struct NodeProgress {
    /// The changes that a sync of this node would make durable.
    unsynced: Vec<usize>,
    /// The steps by which the file reached its size, in ascending order. Each is a size and the
    /// change that set it, which is `None` for the starting size.
    growth: Vec<(u64, Option<usize>)>,
    created_by: Option<usize>,
    /// The last [`Effect::Resize`] of the file.
    resized_by: Option<usize>,
}

impl NodeProgress {
    fn size(&self) -> u64 {
        self.growth.last().map_or(0, |(size, _)| *size)
    }

    /// The position in `growth` of the step at which the file first had at least `size` bytes.
    fn step_to(&self, size: u64) -> usize {
        self.growth.partition_point(|(grown, _)| *grown < size)
    }

    fn resize(&mut self, index: usize, size: u64) {
        let step = self.step_to(size);
        let grown_by = self.growth.get(step).map_or(Some(index), |(_, change)| *change);
        self.growth.truncate(step);
        self.growth.push((size, grown_by));
        self.resized_by = Some(index);
        self.unsynced.push(index);
    }
}

struct RulesBuilder<'r> {
    record: &'r Record,
    rules: Rules,
    nodes: Vec<NodeProgress>,
    /// For each name, whether it exists, and the call that last changed it.
    names: BTreeMap<(NodeId, &'r OsStr), (bool, Option<usize>)>,
    /// On ext4, the changes of names and sizes, which reach the disk in this order.
    journal: Vec<usize>,
    /// The number of calls that a sync of everything has covered.
    synced_count: usize,
}

impl<'r> RulesBuilder<'r> {
    fn new(record: &'r Record, model: DiskModel) -> RulesBuilder<'r> {
        let (mut nodes, mut names) = (Vec::new(), BTreeMap::new());
        for (id, node) in record.nodes.iter().enumerate() {
            let mut progress = NodeProgress::default();
            match &node.kind {
                NodeKind::File(content) => progress.growth.push((content.size(), None)),
                NodeKind::Directory(entries) => {
                    names.extend(entries.keys().map(|name| ((id, name.as_os_str()), (true, None))));
                }
                NodeKind::Symlink(_) => {}
            }
            nodes.push(progress);
        }
        let count = record.calls.len();
        let (needs, is_append) = (vec![Vec::new(); count], vec![false; count]);
        let rules = Rules { model, durable_from: vec![NEVER; count], needs, is_append };
        RulesBuilder { record, rules, nodes, names, journal: Vec::new(), synced_count: 0 }
    }

    fn is_ext4(&self) -> bool {
        self.rules.model == DiskModel::Ext4
    }

    fn add(&mut self, index: usize) {
        match &self.record.calls[index].effect {
            Effect::Write { node, offset, bytes, is_durable } => {
                self.write(index, *node, offset + bytes.len() as u64, *is_durable);
            }
            Effect::Resize { node, size } => {
                self.nodes[*node].resize(index, *size);
                self.add_to_journal(index);
            }
            Effect::Names(changes) => {
                changes.iter().for_each(|change| self.change_name(index, change));
                self.add_to_journal(index);
            }
            Effect::Sync { scope, began } => {
                self.rules.durable_from[index] = 0;
                self.sync(scope, *began, index + 1);
            }
            Effect::Print(_) => self.rules.durable_from[index] = 0,
        }
    }

    fn write(&mut self, index: usize, node: NodeId, end: u64, is_durable: bool) {
        let (is_ext4, file) = (self.is_ext4(), &mut self.nodes[node]);
        let (is_append, needs) = (end > file.size(), &mut self.rules.needs[index]);
        if is_ext4 {
            // An append follows the earlier appends. An overwrite is visible only once the file has
            // grown to hold it.
            let step = file.growth.get(file.step_to(end)).or(file.growth.last());
            needs.extend(step.and_then(|(_, change)| *change));
            // The new size of an append goes through the journal.
            needs.extend(self.journal.last().filter(|_| is_append));
        }
        if is_append {
            file.growth.push((end, Some(index)));
        }
        self.rules.is_append[index] = is_append;
        if is_durable {
            // A synchronous write also flushes the size that is needed to read it back.
            needs.extend(file.resized_by);
            self.make_durable(vec![index], index + 1);
        } else {
            file.unsynced.push(index);
        }
    }

    fn change_name(&mut self, index: usize, change: &'r NameChange) {
        let name = (change.directory, change.name.as_os_str());
        let (existed, previous) =
            self.names.insert(name, (change.node.is_some(), Some(index))).unwrap_or_default();
        self.rules.needs[index].extend(previous.filter(|previous| *previous != index));
        self.nodes[change.directory].unsynced.push(index);
        let Some(node) = change.node else { return };
        if self.record.calls[index].to.is_none() {
            self.nodes[node].created_by = Some(index);
        }
        if self.is_ext4() && existed && matches!(self.record.nodes[node].kind, NodeKind::File(_)) {
            // ext4 writes a file's data before a rename that replaces another file with it.
            self.rules.needs[index].extend(&self.nodes[node].unsynced);
        }
    }

    fn add_to_journal(&mut self, index: usize) {
        if self.is_ext4() {
            self.rules.needs[index].extend(self.journal.last());
            self.journal.push(index);
        }
    }

    /// Makes the changes in `scope` among the first `began` calls durable from `cut` on.
    fn sync(&mut self, scope: &SyncScope, began: usize, cut: usize) {
        let node = match scope {
            SyncScope::Node(node) | SyncScope::Range(node, _) => *node,
            SyncScope::Everything => {
                let changes = (self.synced_count..began).collect();
                self.synced_count = self.synced_count.max(began);
                return self.make_durable(changes, cut);
            }
        };
        let record = self.record;
        let is_covered = |index: &mut usize| match (scope, &record.calls[*index].effect) {
            _ if *index >= began => false,
            (SyncScope::Range(_, range), Effect::Write { offset, bytes, .. }) => {
                range.start <= *offset && offset + bytes.len() as u64 <= range.end
            }
            _ => true,
        };
        let mut changes: Vec<usize> =
            self.nodes[node].unsynced.extract_if(.., is_covered).collect();
        if self.commits_journal(node, &changes, began) {
            // Each journal entry needs the one before it, so the last stands for all of them.
            let count = self.journal.partition_point(|index| *index < began);
            changes.extend(self.journal[..count].last());
        }
        self.make_durable(changes, cut);
    }

    /// Whether a sync that covers these changes of `node` is the sync of a directory, or of a new
    /// or resized file.
    fn commits_journal(&self, node: NodeId, changes: &[usize], began: usize) -> bool {
        let changes_size = |index: &usize| {
            self.rules.is_append[*index]
                || matches!(self.record.calls[*index].effect, Effect::Resize { .. })
        };
        let creation = self.nodes[node].created_by.filter(|index| *index < began);
        let mut reasons = changes.iter().copied().filter(changes_size).chain(creation);
        matches!(self.record.nodes[node].kind, NodeKind::Directory(_))
            || reasons.any(|index| self.rules.durable_from[index] == NEVER)
    }

    /// Makes these changes durable from `cut` on, with every change that they need. The cuts never
    /// decrease, so a change that is already durable keeps its cut.
    fn make_durable(&mut self, mut changes: Vec<usize>, cut: usize) {
        while let Some(index) = changes.pop() {
            if self.rules.durable_from[index] == NEVER {
                self.rules.durable_from[index] = cut;
                changes.extend(&self.rules.needs[index]);
            }
        }
    }
}
