//! Builds the contents that a power cut leaves in the recorded directory.

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use xxhash_rust::xxh3::Xxh3;

use super::record::{Effect, Node, NodeId, NodeKind, ROOT, Record};
use crate::vfs::sim::FileContent;

/// The number of snapshots of the run that are kept, so that building a state replays few calls.
const SNAPSHOT_COUNT: usize = 64;

/// One outcome of a power cut.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct CrashState {
    /// The number of calls that the program had made.
    pub(super) cut: usize,
    /// The calls before the cut that did not reach the disk, in order.
    pub(super) lost: Vec<usize>,
    /// How the last call was torn, if it is a write that reached the disk only in part.
    pub(super) tear: Option<Tear>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Tear {
    /// The bytes of the write that reached the disk, counted from its start.
    pub(super) kept: Range<usize>,
    /// Whether the file was extended to the end of the write, with zeros for the missing bytes.
    pub(super) has_full_size: bool,
}

impl CrashState {
    /// The state in which the first `cut` calls all reached the disk, as after a `kill -9`.
    pub(super) fn intact(cut: usize) -> CrashState {
        CrashState { cut, ..CrashState::default() }
    }
}

/// The contents of the directory: everything below it, with each parent before its children.
#[derive(Clone, Debug, Default)]
pub(crate) struct DiskState {
    pub(crate) entries: Vec<DiskEntry>,
    /// A hash of the paths and their contents.
    pub(crate) hash: u128,
}

#[derive(Clone, Debug)]
pub(crate) struct DiskEntry {
    /// The path, relative to the directory.
    pub(crate) path: PathBuf,
    /// Entries with the same node are hard links to one file.
    pub(crate) node: NodeId,
    pub(crate) mode: u32,
    pub(crate) kind: EntryKind,
}

#[derive(Clone, Debug)]
pub(crate) enum EntryKind {
    File(FileContent),
    Directory,
    Symlink(PathBuf),
}

/// All nodes at one moment. Clones share the nodes that they do not change.
#[derive(Clone)]
struct Image(Vec<Arc<Node>>);

impl Image {
    fn starting(record: &Record) -> Image {
        Image(record.nodes.iter().cloned().map(Arc::new).collect())
    }

    fn change_file(&mut self, node: NodeId, change: impl FnOnce(&mut FileContent)) {
        if let NodeKind::File(content) = &mut Arc::make_mut(&mut self.0[node]).kind {
            change(content);
        }
    }

    fn apply(&mut self, effect: &Effect) {
        match effect {
            Effect::Write { bytes, .. } => self.apply_part(effect, 0..bytes.len()),
            Effect::Resize { node, size } => self.change_file(*node, |file| file.set_size(*size)),
            Effect::Names(changes) => {
                for change in changes {
                    let directory = Arc::make_mut(&mut self.0[change.directory]);
                    let NodeKind::Directory(entries) = &mut directory.kind else { continue };
                    match change.node {
                        Some(node) => entries.insert(change.name.clone(), node),
                        None => entries.remove(&change.name),
                    };
                }
            }
            Effect::Sync { .. } | Effect::Print(_) => {}
        }
    }

    /// Applies some bytes of a write.
    fn apply_part(&mut self, effect: &Effect, part: Range<usize>) {
        if let Effect::Write { node, offset, bytes, .. } = effect {
            let offset = offset + part.start as u64;
            self.change_file(*node, |file| file.write_at(&bytes[part], offset));
        }
    }

    fn apply_torn(&mut self, effect: &Effect, tear: &Tear) {
        self.apply_part(effect, tear.kept.clone());
        if let (Effect::Write { node, offset, bytes, .. }, true) = (effect, tear.has_full_size) {
            let end = offset + bytes.len() as u64;
            self.change_file(*node, |file| file.set_size(file.size().max(end)));
        }
    }

    /// Lists the nodes that can be reached from the root.
    fn disk_state(&self) -> DiskState {
        let (mut entries, mut hash) = (Vec::new(), Xxh3::new());
        // A directory has only one name at a time, but guard against a cycle anyway.
        let (mut unlisted, mut seen) = (vec![(PathBuf::new(), ROOT)], BTreeSet::from([ROOT]));
        while let Some((parent, directory)) = unlisted.pop() {
            let NodeKind::Directory(names) = &self.0[directory].kind else { continue };
            for (name, &node) in names {
                let path = parent.join(name);
                let kind = match &self.0[node].kind {
                    NodeKind::File(content) => EntryKind::File(content.clone()),
                    NodeKind::Symlink(target) => EntryKind::Symlink(target.clone()),
                    NodeKind::Directory(_) => {
                        unlisted.extend(seen.insert(node).then(|| (path.clone(), node)));
                        EntryKind::Directory
                    }
                };
                let entry = DiskEntry { path, node, mode: self.0[node].mode, kind };
                entry.add_to(&mut hash);
                entries.push(entry);
            }
        }
        DiskState { entries, hash: hash.digest128() }
    }
}

impl DiskEntry {
    fn add_to(&self, hash: &mut Xxh3) {
        let add_path = |hash: &mut Xxh3, path: &Path| {
            hash.update(path.as_os_str().as_encoded_bytes());
            hash.update(&[0]);
        };
        add_path(hash, &self.path);
        match &self.kind {
            EntryKind::File(content) => {
                hash.update(b"f");
                hash.update(&content.hash().to_le_bytes());
            }
            EntryKind::Directory => hash.update(b"d"),
            EntryKind::Symlink(target) => {
                hash.update(b"l");
                add_path(hash, target);
            }
        }
    }
}

impl Record {
    /// Replays all calls. The result must equal the real directory, or the record is incomplete.
    pub(crate) fn final_state(&self) -> DiskState {
        let mut image = Image::starting(self);
        self.calls.iter().for_each(|call| image.apply(&call.effect));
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
            calls.iter().for_each(|call| image.apply(&call.effect));
            snapshots.push(image.clone());
        }
        ImageBuilder { record, snapshots, interval }
    }

    pub(super) fn build(&self, state: &CrashState, block_size: u64) -> DiskState {
        let torn = state.tear.as_ref().map(|tear| (state.cut - 1, tear));
        let first_changed = state.lost.first().copied().or(torn.map(|(index, _)| index));
        let snapshot = first_changed.unwrap_or(state.cut) / self.interval;
        let mut image = self.snapshots[snapshot].clone();
        let mut carried = self.carried_parts(state, block_size);
        for index in snapshot * self.interval..state.cut {
            let effect = &self.record.calls[index].effect;
            match torn {
                Some((torn, tear)) if torn == index => image.apply_torn(effect, tear),
                _ if state.lost.binary_search(&index).is_err() => image.apply(effect),
                _ => {
                    while let Some((_, part)) = carried.pop_if(|(owner, _)| *owner == index) {
                        image.apply_part(effect, part);
                    }
                }
            }
        }
        image.disk_state()
    }

    /// Returns the parts of lost writes that reach the disk anyway, the last write first. The system
    /// writes whole blocks, so a later write that survives carries the earlier bytes of its blocks.
    fn carried_parts(&self, state: &CrashState, block_size: u64) -> Vec<(usize, Range<usize>)> {
        let (mut written, mut carried) = (BTreeSet::new(), Vec::new());
        for index in (state.lost.first().copied().unwrap_or(state.cut)..state.cut).rev() {
            let Effect::Write { node, offset, bytes, .. } = &self.record.calls[index].effect else {
                continue;
            };
            let end = offset + bytes.len() as u64;
            let blocks = offset / block_size..end.div_ceil(block_size);
            if state.lost.binary_search(&index).is_err() {
                written.extend(blocks.map(|block| (*node, block)));
                continue;
            }
            for (_, block) in written.range((*node, blocks.start)..(*node, blocks.end)) {
                let within = |at: u64| (at.clamp(*offset, end) - offset) as usize;
                carried.push((index, within(block * block_size)..within((block + 1) * block_size)));
            }
        }
        carried
    }
}
