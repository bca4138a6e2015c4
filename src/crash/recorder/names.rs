//! Records changes of names, and the files and directories that arrive with them.
//!
//! After a call, each name that it may have changed is looked up again and compared with the tree.
//! That covers every flag of every call, and also a call whose thread was killed.

use std::path::PathBuf;

use super::builder::{RecordBuilder, shown};
use super::handle::Handle;
use super::tree::Place;
use crate::crash::states::{Call, Effect, NameChange, NodeId, NodeKind};
use crate::lab::error::TestResult;

/// The names that a call may change.
pub(super) enum NameCall {
    /// Creates or removes one name.
    Single(Place),
    /// A rename or a link. `from` and `to` are `None` if they are outside the record, and `from`
    /// is also `None` for a link. `source` is the old path for reports.
    Pair { verb: &'static str, source: String, from: Option<Place>, to: Option<Place> },
}

impl RecordBuilder<'_> {
    /// Records what a call has done to its names, if anything.
    pub(super) fn update_names(&mut self, call: NameCall) -> TestResult {
        match call {
            NameCall::Single(place) => {
                let Some(change) = self.look_up(&place)? else { return Ok(()) };
                self.push_single(change)
            }
            NameCall::Pair { verb, source, from, to } => {
                let mut changes = Vec::new();
                for place in from.iter().chain(&to) {
                    if let Some(change) = self.look_up(place)? {
                        changes.push(change);
                    }
                }
                if changes.is_empty() {
                    return Ok(());
                }
                let to = to.map(|place| shown(&self.tree.place_path(&place)));
                self.push(Call { to, ..Call::new(verb, source, Effect::Names(changes)) })
            }
        }
    }

    /// Returns the node of a handle. If the node is new, first records everything that it contains,
    /// as if the program had just created it. `path` is where the node is going to be.
    pub(super) fn import(&mut self, handle: Handle, path: PathBuf) -> TestResult<NodeId> {
        let mut unlisted = Vec::new();
        let top = self.import_node(handle, path, &mut unlisted)?;
        while let Some(directory) = unlisted.pop() {
            let parent = self.tree.path(directory);
            for name in self.inspect(directory, Handle::names)? {
                let path = parent.join(&name);
                if !(self.is_ignored)(&path)
                    && let Some(child) = self.inspect(directory, |handle| handle.child(&name))?
                {
                    let node = Some(self.import_node(child, path, &mut unlisted)?);
                    self.push_single(NameChange { directory, name, node })?;
                }
            }
        }
        Ok(top)
    }

    /// Like [`RecordBuilder::import`], but only adds a new directory to `unlisted`.
    fn import_node(
        &mut self,
        handle: Handle,
        path: PathBuf,
        unlisted: &mut Vec<NodeId>,
    ) -> TestResult<NodeId> {
        if let Some(known) = self.tree.find(handle.identity) {
            return Ok(known);
        }

        let node = self.add_node(handle, path)?;
        match self.tree.contents(node) {
            NodeKind::File(_) => {
                let is_durable =
                    self.synced_outside.contains(&self.inspect(node, Handle::metadata)?);
                // The durable contents of a file that arrives are no synchronous write of the program.
                let verb = if is_durable { "import" } else { "write" };
                for chunk in self.inspect(node, |handle| handle.data_chunks(0..u64::MAX))? {
                    self.write(verb, node, chunk, is_durable)?;
                }
                self.update_size("truncate", node)?;
            }
            NodeKind::Directory(_) => unlisted.push(node),
            NodeKind::Symlink(_) | NodeKind::Fifo => {}
        }
        Ok(node)
    }

    /// Returns the change that makes the tree agree with the real directory about one name.
    fn look_up(&mut self, place: &Place) -> TestResult<Option<NameChange>> {
        let node = match self.inspect(place.directory, |handle| handle.child(&place.name))? {
            Some(child) => {
                let path = self.tree.place_path(place);
                Some(self.import(child, path)?)
            }
            None => None,
        };
        let change = NameChange { directory: place.directory, name: place.name.clone(), node };
        Ok((node != self.tree.node_at(place)).then_some(change))
    }

    /// Records the creation or the removal of one name.
    fn push_single(&mut self, change: NameChange) -> TestResult {
        let place = Place { directory: change.directory, name: change.name.clone() };
        let contents = |node: Option<NodeId>| node.map(|node| self.tree.contents(node));
        let verb = match (contents(change.node), contents(self.tree.node_at(&place))) {
            (Some(NodeKind::File(_)), _) => "create",
            (Some(NodeKind::Directory(_)), _) => "mkdir",
            (Some(NodeKind::Symlink(_)), _) => "symlink",
            (Some(NodeKind::Fifo), _) => "mkfifo",
            (None, Some(NodeKind::Directory(_))) => "rmdir",
            (None, _) => "unlink",
        };
        let path = shown(&self.tree.place_path(&place));
        self.push(Call::new(verb, path, Effect::Names(vec![change])))
    }
}
