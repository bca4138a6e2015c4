//! The two disk models, which `docs/disk-faults.md` describes for users.
//!
//! A model answers two questions about each change: after which call it is certainly on the disk,
//! and which earlier changes must be on the disk if this one is.
//!
//! A file's size and its data reach the disk separately in both models. An append that is only
//! partly on the disk can therefore leave the new size with zeros.
//!
//! A *cut* is the number of calls that the program had made when the power failed.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::ops::Range;

use super::record::{Effect, NameChange, Node, NodeId, NodeKind, Record, SyncScope};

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
            DiskModel::Ext4 => PAGE_SIZE,
            DiskModel::Posix => 512,
        }
    }
}

/// Syncs that the program did not make, but that the search has advised. Each is the index of a
/// call, and the node that is synced just before that call.
pub(super) type AdvisedSyncs = BTreeSet<(usize, NodeId)>;

const NEVER: usize = usize::MAX;

/// The size of a page in the system's cache, and of a block of ext4.
pub(crate) const PAGE_SIZE: u64 = 4096;

/// The answers of one model for each call of a record.
pub(super) struct Rules {
    pub(super) model: DiskModel,
    /// The first cut at which each change is certainly on the disk.
    durable_from: Vec<usize>,
    /// The earlier changes that each change cannot be on the disk without.
    pub(super) needs: Vec<Vec<usize>>,
    /// Whether each call is a write that extends its file.
    pub(super) is_append: Vec<bool>,
    /// The bytes of its file that each call changes on the disk. A truncation inside a page
    /// overwrites the rest of that page with zeros.
    pub(super) written: Vec<Range<u64>>,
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

    /// Whether this write, if it survives, also makes its file long enough to hold it. On ext4, an
    /// unsynced overwrite changes only blocks.
    pub(super) fn sets_size(&self, index: usize, cut: usize) -> bool {
        self.is_append[index] || self.model == DiskModel::Posix || !self.is_pending(index, cut)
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
    size: u64,
    /// The truncations that no later truncation has undercut. Their sizes and their calls ascend.
    truncations: Vec<Truncation>,
    created_by: Option<usize>,
    /// The last [`Effect::Resize`] of the file.
    resized_by: Option<usize>,
    /// The last [`Effect::SetAttributes`] of the node.
    attributes_set_by: Option<usize>,
    /// The last call that gave the node a name.
    named_by: Option<usize>,
}

/// A call that made a file shorter.
struct Truncation {
    call: usize,
    /// The new size of the file.
    size: u64,
}

impl NodeProgress {
    /// Returns the range that the call fills with zeros.
    fn resize(&mut self, index: usize, size: u64) -> Range<u64> {
        let old_size = std::mem::replace(&mut self.size, size);
        self.resized_by = Some(index);
        self.unsynced.push(index);
        if size >= old_size {
            return 0..0;
        }

        self.truncations.retain(|earlier| earlier.size < size);
        self.truncations.push(Truncation { call: index, size });
        size..size.next_multiple_of(PAGE_SIZE).min(old_size)
    }

    /// Returns the last truncation that freed a block before the offset `end`.
    fn freed_by(&self, end: u64) -> Option<usize> {
        let count =
            self.truncations.partition_point(|it| it.size.next_multiple_of(PAGE_SIZE) < end);
        self.truncations[..count].last().map(|truncation| truncation.call)
    }
}

struct RulesBuilder<'r> {
    record: &'r Record,
    rules: Rules,
    nodes: Vec<NodeProgress>,
    /// The call that last changed each name.
    names: BTreeMap<(NodeId, &'r OsStr), usize>,
    /// On ext4, the changes of names, sizes and attributes, which reach the disk in this order.
    journal: Vec<usize>,
    /// The number of calls that a sync of everything has covered.
    synced_count: usize,
}

impl<'r> RulesBuilder<'r> {
    fn new(record: &'r Record, model: DiskModel) -> RulesBuilder<'r> {
        let progress = |node: &Node| NodeProgress { size: node.size(), ..NodeProgress::default() };
        let count = record.calls.len();
        let rules = Rules {
            model,
            durable_from: vec![NEVER; count],
            needs: vec![Vec::new(); count],
            is_append: vec![false; count],
            written: vec![0..0; count],
        };
        let nodes = record.nodes.iter().map(progress).collect();
        RulesBuilder {
            record,
            rules,
            nodes,
            names: BTreeMap::new(),
            journal: Vec::new(),
            synced_count: 0,
        }
    }

    fn is_ext4(&self) -> bool {
        self.rules.model == DiskModel::Ext4
    }

    fn add(&mut self, index: usize) {
        match &self.record.calls[index].effect {
            Effect::Write { node, offset, bytes, is_durable } => {
                self.write(index, *node, *offset..offset + bytes.len() as u64, *is_durable);
            }
            Effect::Resize { node, size } => {
                self.rules.written[index] = self.nodes[*node].resize(index, *size);
                self.add_to_journal(index);
            }
            Effect::Names(changes) => {
                for change in changes {
                    self.change_name(index, change);
                }
                self.add_to_journal(index);
            }
            Effect::SetAttributes { node, .. } => {
                let progress = &mut self.nodes[*node];
                if let Some(previous) = progress.attributes_set_by {
                    self.rules.needs[index].push(previous);
                }
                progress.attributes_set_by = Some(index);
                progress.unsynced.push(index);
                self.add_to_journal(index);
            }
            // The next commit of the journal flushes the device's cache, and so saves these writes.
            Effect::Writeback { node, range, began } if self.is_ext4() => {
                let is_covered = |it: &usize| *it < *began && self.is_write_inside(*it, range);
                let unsynced = self.nodes[*node].unsynced.iter().copied();
                let covered = unsynced.filter(is_covered).collect();
                self.rules.needs[index] = covered;
                self.add_to_journal(index);
            }
            Effect::Sync { scope, began } => {
                self.rules.durable_from[index] = 0;
                self.sync(scope, *began, index + 1);
            }
            Effect::Writeback { .. }
            | Effect::NoSpace
            | Effect::FailedSync { .. }
            | Effect::Print(_) => self.rules.durable_from[index] = 0,
        }
    }

    fn write(&mut self, index: usize, node: NodeId, range: Range<u64>, is_durable: bool) {
        let is_ext4 = self.is_ext4();
        let file = &mut self.nodes[node];
        let needs = &mut self.rules.needs[index];
        let is_append = range.end > file.size;
        if is_ext4 {
            // The new size of an append goes through the journal. An overwrite bypasses the journal,
            // but it cannot appear in blocks that a truncation has freed.
            let needed =
                if is_append { self.journal.last().copied() } else { file.freed_by(range.end) };
            needs.extend(needed);
        }

        file.size = file.size.max(range.end);
        self.rules.is_append[index] = is_append;
        self.rules.written[index] = range;

        if is_durable {
            // A synchronous write also flushes the metadata that is needed to read it back.
            needs.extend(file.resized_by);
            if is_ext4 {
                needs.extend(file.created_by);
            }
            self.make_durable(vec![index], index + 1);
        } else {
            file.unsynced.push(index);
        }
    }

    fn change_name(&mut self, index: usize, change: &'r NameChange) {
        let previous = self.names.insert((change.directory, change.name.as_os_str()), index);
        if let Some(previous) = previous
            && previous != index
        {
            self.rules.needs[index].push(previous);
        }
        self.nodes[change.directory].unsynced.push(index);

        let Some(node) = change.node else { return };
        self.nodes[node].named_by = Some(index);
        if self.record.calls[index].to.is_none() {
            self.nodes[node].created_by = Some(index);
        }
    }

    fn add_to_journal(&mut self, index: usize) {
        if self.is_ext4() {
            self.rules.needs[index].extend(self.journal.last());
            self.journal.push(index);
        }
    }

    fn is_write_inside(&self, index: usize, range: &Range<u64>) -> bool {
        let written = &self.rules.written[index];
        matches!(self.record.calls[index].effect, Effect::Write { .. })
            && range.start <= written.start
            && written.end <= range.end
    }

    /// Makes the changes in `scope` among the first `began` calls durable from `cut` on.
    fn sync(&mut self, scope: &SyncScope, began: usize, cut: usize) {
        let node = match scope {
            SyncScope::Node(node) | SyncScope::Data(node) | SyncScope::Range(node, _) => *node,
            SyncScope::Everything => {
                let changes = (self.synced_count..began).collect();
                self.synced_count = self.synced_count.max(began);
                return self.make_durable(changes, cut);
            }
        };

        // Take the node's own changes that the sync covers.
        let is_fsync = matches!(scope, SyncScope::Node(_));
        let mut unsynced = std::mem::take(&mut self.nodes[node].unsynced);
        let is_covered = |index: &mut usize| match (scope, &self.record.calls[*index].effect) {
            _ if *index >= began => false,
            (SyncScope::Range(_, range), Effect::Write { .. }) => {
                self.is_write_inside(*index, range)
            }
            (_, Effect::SetAttributes { .. }) => is_fsync,
            _ => true,
        };
        let mut changes: Vec<usize> = unsynced.extract_if(.., is_covered).collect();
        self.nodes[node].unsynced = unsynced;

        // Each journal entry needs the one before it, so one entry stands for all earlier entries.
        if matches!(self.record.nodes[node].kind, NodeKind::Directory(_)) {
            let count = self.journal.partition_point(|index| *index < began);
            changes.extend(self.journal[..count].last());
        } else if self.is_ext4() {
            // ext4 commits the transaction that last changed the inode. The periodic commit may have
            // ended that transaction, so later entries are not certain to be included.
            let NodeProgress { created_by, named_by, .. } = self.nodes[node];
            if let Some(created_by) = created_by
                && created_by < began
            {
                changes.push(created_by);
            }
            if is_fsync
                && let Some(named_by) = named_by
                && named_by < began
            {
                changes.push(named_by);
            }
        }
        self.make_durable(changes, cut);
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
