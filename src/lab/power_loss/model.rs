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
    needs: Vec<Vec<usize>>,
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
        let mut rules = builder.rules;
        // Whatever a durable change needs is durable too.
        for (index, needs) in rules.needs.iter().enumerate().rev() {
            for &earlier in needs {
                rules.durable_from[earlier] =
                    rules.durable_from[earlier].min(rules.durable_from[index]);
            }
        }
        rules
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

/// What the builder tracks for each node while it goes through the calls.
#[derive(Default)]
struct NodeProgress {
    size: u64,
    /// The changes that a sync of this node would make durable.
    unsynced: Vec<usize>,
    /// Each size that the file has grown to since it last shrank, with the change that set it.
    growth: Vec<(u64, usize)>,
    /// The last change that created or resized the file.
    resized_by: Option<usize>,
    has_unsynced_append: bool,
}

struct RulesBuilder<'r> {
    record: &'r Record,
    rules: Rules,
    nodes: Vec<NodeProgress>,
    /// For each name, whether it exists, and the call that last changed it.
    names: BTreeMap<(NodeId, &'r OsStr), (bool, Option<usize>)>,
    /// On ext4, the changes of names and sizes, which reach the disk in this order.
    journal: Vec<usize>,
}

impl<'r> RulesBuilder<'r> {
    fn new(record: &'r Record, model: DiskModel) -> RulesBuilder<'r> {
        let (mut nodes, mut names) = (Vec::new(), BTreeMap::new());
        for (id, node) in record.nodes.iter().enumerate() {
            let mut progress = NodeProgress::default();
            match &node.kind {
                NodeKind::File(content) => progress.size = content.size(),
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
        RulesBuilder { record, rules, nodes, names, journal: Vec::new() }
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
                let file = &mut self.nodes[*node];
                file.growth.retain(|(grown, _)| grown < size);
                file.growth.push((*size, index));
                (file.size, file.resized_by) = (*size, Some(index));
                file.unsynced.push(index);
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
        let (is_append, needs) = (end > file.size, &mut self.rules.needs[index]);
        if is_ext4 && is_append {
            // The new size goes through the journal, after the earlier appends.
            needs.extend(file.growth.last().map(|(_, change)| *change));
            needs.extend(self.journal.last());
        } else if is_ext4 {
            // An overwrite is visible only once the file has grown to hold it.
            let holder = file.growth.partition_point(|(size, _)| *size < end);
            needs.extend(file.growth.get(holder).map(|(_, change)| *change));
        }
        if is_append {
            file.growth.push((end, index));
            file.size = end;
        }
        self.rules.is_append[index] = is_append;
        if is_durable {
            // A synchronous write also flushes the size that is needed to read it back.
            needs.extend(file.resized_by.filter(|change| {
                matches!(self.record.calls[*change].effect, Effect::Resize { .. })
            }));
            self.rules.durable_from[index] = index + 1;
        } else {
            file.has_unsynced_append |= is_append;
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
            self.nodes[node].resized_by = Some(index);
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
                let nodes = 0..self.nodes.len();
                return nodes.for_each(|node| self.sync(&SyncScope::Node(node), began, cut));
            }
        };
        let is_covered = |index: &mut usize| match (scope, &self.record.calls[*index].effect) {
            _ if *index >= began => false,
            (SyncScope::Range(_, range), Effect::Write { offset, bytes, .. }) => {
                range.start <= *offset && offset + bytes.len() as u64 <= range.end
            }
            _ => true,
        };
        let (progress, durable_from) = (&mut self.nodes[node], &mut self.rules.durable_from);
        let commits_journal = matches!(self.record.nodes[node].kind, NodeKind::Directory(_))
            || progress.has_unsynced_append
            || progress.resized_by.is_some_and(|change| durable_from[change] == NEVER);
        for index in progress.unsynced.extract_if(.., is_covered) {
            durable_from[index] = durable_from[index].min(cut);
        }
        progress.has_unsynced_append &= !progress.unsynced.is_empty();
        if commits_journal {
            let before = &self.journal[..self.journal.partition_point(|index| *index < began)];
            // Each journal entry needs the one before it, so marking the last would be enough. The
            // others are marked for the test of `resized_by` above.
            for index in before.iter().rev() {
                let was_marked = durable_from[*index] < cut;
                durable_from[*index] = durable_from[*index].min(cut);
                if was_marked {
                    break;
                }
            }
        }
    }
}
