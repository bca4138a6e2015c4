//! Builds the contents that a power cut leaves in the recorded directory.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::Hash;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use xxhash_rust::xxh3::Xxh3;

use super::model::Rules;
use super::record::{Attributes, Call, Effect, Node, NodeId, NodeKind, ROOT, Record};
use crate::vfs::sim::FileContent;

/// The number of snapshots of the run that are kept, so that building a state replays few calls.
const SNAPSHOT_COUNT: usize = 64;

/// One outcome of a power cut.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct CrashState {
    /// The number of calls that the program had made.
    pub(super) cut: usize,
    /// The calls before the cut that did not wholly reach the disk, in order.
    pub(super) lost: Vec<usize>,
    /// The parts of lost calls that did reach the disk.
    pub(super) tears: Vec<Tear>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Tear {
    pub(super) call: usize,
    /// The ranges of the file whose blocks were written after the call.
    pub(super) kept: Vec<Range<u64>>,
    /// The size to which the file was extended, with zeros for the missing bytes.
    pub(super) size: Option<u64>,
}

impl CrashState {
    /// The state in which the first `cut` calls all reached the disk, as after a `kill -9`.
    pub(super) fn intact(cut: usize) -> CrashState {
        CrashState { cut, ..CrashState::default() }
    }

    /// Returns the state at an earlier cut, in which the first `skipped` lost calls have survived.
    pub(super) fn narrowed(&self, skipped: usize, cut: usize) -> CrashState {
        let lost: Vec<usize> =
            self.lost[skipped..].iter().copied().take_while(|index| *index < cut).collect();
        let tears = self.tears.iter().filter(|tear| lost.contains(&tear.call)).cloned().collect();
        CrashState { cut, lost, tears }
    }

    /// The number of calls before the first lost one.
    fn intact_count(&self) -> usize {
        self.lost.first().copied().unwrap_or(self.cut)
    }

    fn tear(&self, call: usize) -> Option<&Tear> {
        self.tears.iter().find(|tear| tear.call == call)
    }
}

/// The contents of the directory: everything below it, with each parent before its children.
#[derive(Clone, Debug, Default)]
pub(crate) struct DiskState {
    pub(crate) entries: Vec<DiskEntry>,
    /// The attributes of the directory itself.
    pub(crate) root: Attributes,
    /// A hash of the paths, their contents and their attributes, except the times of directories.
    pub(crate) hash: u128,
}

#[derive(Clone, Debug)]
pub(crate) struct DiskEntry {
    /// The path, relative to the directory.
    pub(crate) path: PathBuf,
    /// Entries with the same node are hard links to one file.
    pub(crate) node: NodeId,
    pub(crate) attributes: Attributes,
    /// Whether the file must be written without holes.
    pub(crate) is_allocated: bool,
    pub(crate) kind: EntryKind,
}

#[derive(Clone, Debug)]
pub(crate) enum EntryKind {
    File(FileContent),
    Directory,
    Symlink(PathBuf),
    Fifo,
}

/// All nodes at one moment. Clones share the nodes that they do not change.
#[derive(Clone)]
pub(super) struct Image(Vec<Arc<Node>>);

impl Image {
    pub(super) fn starting(record: &Record) -> Image {
        Image(record.nodes.iter().cloned().map(Arc::new).collect())
    }

    fn change_file(&mut self, node: NodeId, change: impl FnOnce(&mut FileContent)) {
        if let NodeKind::File(content) = &mut Arc::make_mut(&mut self.0[node]).kind {
            change(content);
        }
    }

    pub(super) fn apply(&mut self, call: &Call) {
        match &call.effect {
            Effect::Write { node, offset, bytes, .. } => {
                self.change_file(*node, |file| file.write_at(bytes, *offset))
            }
            Effect::Resize { node, size } => self.change_file(*node, |file| file.set_size(*size)),
            Effect::Names(changes) => {
                for change in changes {
                    self.touch(change.directory, call);
                    let directory = Arc::make_mut(&mut self.0[change.directory]);
                    let NodeKind::Directory(entries) = &mut directory.kind else { continue };
                    match change.node {
                        Some(node) => entries.insert(change.name.clone(), node),
                        None => entries.remove(&change.name),
                    };
                }
            }
            Effect::SetAttributes { node, attributes } => {
                Arc::make_mut(&mut self.0[*node]).attributes = *attributes
            }
            Effect::Sync { .. }
            | Effect::Writeback { .. }
            | Effect::NoSpace
            | Effect::FailedSync { .. }
            | Effect::Print(_) => {}
        }

        if let Some(node) = call.effect.sync_target() {
            self.touch(node, call);
        }
    }

    /// Gives a node the modification time of a call.
    pub(super) fn touch(&mut self, node: NodeId, call: &Call) {
        if let Some(modified_ns) = call.modified_ns {
            Arc::make_mut(&mut self.0[node]).attributes.modified_ns = modified_ns;
        }
    }

    /// Applies the part of a write, or of a truncation's zeros, that lies in this range of the file.
    pub(super) fn apply_part(&mut self, node: NodeId, call: &Call, part: Range<u64>) {
        self.change_file(node, |file| match &call.effect {
            Effect::Write { offset, bytes, .. } => {
                let start = (part.start - offset) as usize;
                let end = (part.end - offset) as usize;
                file.write_at(&bytes[start..end], part.start);
            }
            _ => file.write_at(&vec![0; (part.end - part.start) as usize], part.start),
        });
    }

    /// Lists the nodes that can be reached from the root.
    pub(super) fn disk_state(&self) -> DiskState {
        let mut entries = Vec::new();
        let mut hash = Xxh3::new();
        let mut unlisted = vec![(PathBuf::new(), ROOT)];
        // A directory has only one name at a time, but guard against a cycle anyway.
        let mut seen = BTreeSet::from([ROOT]);

        while let Some((parent, directory)) = unlisted.pop() {
            let NodeKind::Directory(names) = &self.0[directory].kind else { continue };
            for (name, &node) in names {
                let path = parent.join(name);
                let kind = match &self.0[node].kind {
                    NodeKind::File(content) => EntryKind::File(content.clone()),
                    NodeKind::Symlink(target) => EntryKind::Symlink(target.clone()),
                    NodeKind::Fifo => EntryKind::Fifo,
                    NodeKind::Directory(_) => {
                        if seen.insert(node) {
                            unlisted.push((path.clone(), node));
                        }
                        EntryKind::Directory
                    }
                };
                let entry = DiskEntry {
                    path,
                    node,
                    attributes: self.0[node].attributes,
                    is_allocated: false,
                    kind,
                };
                entry.add_to(&mut hash);
                entries.push(entry);
            }
        }

        let root = self.0[ROOT].attributes;
        Attributes { modified_ns: 0, ..root }.hash(&mut hash);
        DiskState { entries, root, hash: hash.digest128() }
    }
}

impl DiskEntry {
    fn add_to(&self, hash: &mut Xxh3) {
        let add_path = |hash: &mut Xxh3, path: &Path| {
            hash.update(path.as_os_str().as_encoded_bytes());
            hash.update(&[0]);
        };
        add_path(hash, &self.path);

        // A file that was created and removed again does not make a new state.
        let is_directory = matches!(self.kind, EntryKind::Directory);
        let modified_ns = if is_directory { 0 } else { self.attributes.modified_ns };
        Attributes { modified_ns, ..self.attributes }.hash(hash);

        match &self.kind {
            EntryKind::File(content) => {
                hash.update(b"f");
                hash.update(&content.hash().to_le_bytes());
            }
            EntryKind::Directory => hash.update(b"d"),
            EntryKind::Fifo => hash.update(b"p"),
            EntryKind::Symlink(target) => {
                hash.update(b"l");
                add_path(hash, target);
            }
        }
    }
}

impl Record {
    /// The starting contents. Files that had no holes are marked, so that they get none again.
    pub(crate) fn starting_state(&self) -> DiskState {
        let mut state = Image::starting(self).disk_state();
        for entry in &mut state.entries {
            entry.is_allocated = self.nodes[entry.node].is_allocated;
        }
        state
    }

    /// Replays all calls. The result must equal the real directory, or the record is incomplete.
    pub(crate) fn final_state(&self) -> DiskState {
        let mut image = Image::starting(self);
        for call in &self.calls {
            image.apply(call);
        }
        image.disk_state()
    }

    /// Like [`Record::final_state`], but of each write in `kept_parts`, only those ranges are applied.
    pub(super) fn state_with_parts(
        &self,
        kept_parts: &BTreeMap<usize, Vec<Range<u64>>>,
    ) -> DiskState {
        let mut image = Image::starting(self);
        for (index, call) in self.calls.iter().enumerate() {
            match (kept_parts.get(&index), call.effect.sync_target()) {
                (Some(parts), Some(node)) => {
                    for part in parts {
                        image.apply_part(node, call, part.clone());
                    }
                }
                _ => image.apply(call),
            }
        }
        image.disk_state()
    }
}

/// Builds the states of one record.
pub(super) struct ImageBuilder<'r> {
    record: &'r Record,
    /// The intact state at every `interval`th cut.
    snapshots: Vec<Image>,
    interval: usize,
}

impl<'r> ImageBuilder<'r> {
    pub(super) fn new(record: &'r Record) -> ImageBuilder<'r> {
        let interval = record.calls.len().div_ceil(SNAPSHOT_COUNT).max(1);
        let mut image = Image::starting(record);
        let mut snapshots = vec![image.clone()];
        for calls in record.calls.chunks_exact(interval) {
            for call in calls {
                image.apply(call);
            }
            snapshots.push(image.clone());
        }
        ImageBuilder { record, snapshots, interval }
    }

    pub(super) fn build(&self, state: &CrashState, rules: &Rules) -> DiskState {
        let snapshot = state.intact_count() / self.interval;
        let mut image = self.snapshots[snapshot].clone();
        let mut carried = self.carried_parts(state, rules);

        // The sizes on the disk. Until the end, a file of `image` may also hold bytes beyond its size.
        let mut sizes = BTreeMap::new();
        for index in snapshot * self.interval..state.cut {
            let call = &self.record.calls[index];
            let is_kept = state.lost.binary_search(&index).is_err();
            if let Effect::Write { node, .. } | Effect::Resize { node, .. } = call.effect {
                let size = sizes.entry(node).or_insert_with(|| image.0[node].size());
                if is_kept {
                    if let Effect::Resize { size: new_size, .. } = call.effect {
                        *size = new_size;
                    } else if rules.sets_size(index, state.cut) {
                        *size = rules.written[index].end.max(*size);
                    }
                }
                if let Some(tear) = state.tear(index) {
                    *size = tear.size.unwrap_or(0).max(*size);
                    image.touch(node, call);
                }
                while let Some((_, part)) = carried.pop_if(|(owner, _)| *owner == index) {
                    image.apply_part(node, call, part);
                }
            }
            if is_kept {
                image.apply(call);
            }
        }

        for (node, size) in sizes {
            image.change_file(node, |file| file.set_size(size));
        }
        image.disk_state()
    }

    /// Returns the parts of lost calls that reach the disk anyway, the last call first. The system
    /// writes whole blocks, so a block that is written carries all earlier changes of its bytes.
    fn carried_parts(&self, state: &CrashState, rules: &Rules) -> Vec<(usize, Range<u64>)> {
        let block_size = rules.model.block_size();
        let blocks = |range: &Range<u64>| range.start / block_size..range.end.div_ceil(block_size);
        let target = |index: &usize| self.record.calls[*index].effect.sync_target();

        // The blocks that later calls have written, for each node that has a lost call.
        let mut written_blocks: BTreeMap<NodeId, BTreeSet<u64>> =
            state.lost.iter().filter_map(target).map(|node| (node, BTreeSet::new())).collect();
        let mut carried = Vec::new();
        for index in (state.intact_count()..state.cut).rev() {
            let Some(node) = target(&index) else { continue };
            let Some(written) = written_blocks.get_mut(&node) else { continue };
            let range = &rules.written[index];

            let is_kept = state.lost.binary_search(&index).is_err();
            if is_kept {
                if matches!(self.record.calls[index].effect, Effect::Write { .. }) {
                    written.extend(blocks(range));
                }
            } else if !range.is_empty() {
                if let Some(tear) = state.tear(index) {
                    written.extend(tear.kept.iter().flat_map(blocks));
                }
                let within = |block: u64| (block * block_size).clamp(range.start, range.end);
                for &block in written.range(blocks(range)) {
                    carried.push((index, within(block)..within(block + 1)));
                }
            }
        }
        carried
    }
}
