//! The recorded directory as the calls so far describe it.

use std::collections::HashMap;
use std::ffi::OsString;
use std::path::PathBuf;

use super::handle::{Handle, Identity};
use crate::crash::states::{Effect, NameChange, NodeId, NodeKind};

/// A name in a recorded directory. The name need not exist.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Place {
    pub(super) directory: NodeId,
    pub(super) name: OsString,
}

/// Every node that has been in the directory. A node stays here after its removal, because the
/// program may still have it open.
#[derive(Default)]
pub(super) struct Tree {
    nodes: Vec<LiveNode>,
    ids: HashMap<Identity, NodeId>,
}

struct LiveNode {
    handle: Handle,
    contents: NodeKind,
    /// The current names of the node. A path is computed from them only when it is needed, so that
    /// renaming a directory does not touch its descendants.
    places: Vec<Place>,
    /// The path to report while the node has no name.
    last_path: PathBuf,
}

impl Tree {
    /// Adds an empty node without a name. `path` is where it is going to be.
    pub(super) fn add(&mut self, handle: Handle, path: PathBuf) -> NodeId {
        let node = self.nodes.len();
        let contents = handle.node.kind.clone();
        self.ids.insert(handle.identity, node);
        self.nodes.push(LiveNode { handle, contents, places: Vec::new(), last_path: path });
        node
    }

    pub(super) fn find(&self, identity: Identity) -> Option<NodeId> {
        self.ids.get(&identity).copied()
    }

    pub(super) fn handle(&self, node: NodeId) -> &Handle {
        &self.nodes[node].handle
    }

    pub(super) fn contents(&self, node: NodeId) -> &NodeKind {
        &self.nodes[node].contents
    }

    pub(super) fn node_at(&self, place: &Place) -> Option<NodeId> {
        match self.contents(place.directory) {
            NodeKind::Directory(entries) => entries.get(&place.name).copied(),
            _ => None,
        }
    }

    /// Returns the path of a node relative to the recorded directory, whose own path is empty.
    pub(super) fn path(&self, mut node: NodeId) -> PathBuf {
        let mut names = Vec::new();
        // A change that the tracer cannot see could make the names form a cycle.
        while names.len() < self.nodes.len()
            && let Some(place) = self.nodes[node].places.first()
        {
            names.push(&place.name);
            node = place.directory;
        }
        let mut path = self.nodes[node].last_path.clone();
        path.extend(names.into_iter().rev());
        path
    }

    pub(super) fn place_path(&self, place: &Place) -> PathBuf {
        self.path(place.directory).join(&place.name)
    }

    pub(super) fn apply(&mut self, effect: &Effect) {
        match effect {
            Effect::Write { node, offset, bytes, .. } => {
                if let NodeKind::File(content) = &mut self.nodes[*node].contents {
                    content.write_at(bytes, *offset);
                }
            }
            Effect::Resize { node, size } => {
                if let NodeKind::File(content) = &mut self.nodes[*node].contents {
                    content.set_size(*size);
                }
            }
            Effect::Names(changes) => {
                for change in changes {
                    self.change_name(change);
                }
            }
            Effect::SetAttributes { .. }
            | Effect::Sync { .. }
            | Effect::Writeback { .. }
            | Effect::NoSpace
            | Effect::FailedSync { .. }
            | Effect::Print(_) => {}
        }
    }

    fn change_name(&mut self, change: &NameChange) {
        let place = Place { directory: change.directory, name: change.name.clone() };
        let NodeKind::Directory(entries) = &mut self.nodes[place.directory].contents else {
            return;
        };
        let replaced = match change.node {
            Some(node) => entries.insert(place.name.clone(), node),
            None => entries.remove(&place.name),
        };

        if let Some(replaced) = replaced {
            let path = self.place_path(&place);
            let replaced = &mut self.nodes[replaced];
            replaced.last_path = path;
            replaced.places.retain(|other| *other != place);
        }
        if let Some(node) = change.node {
            self.nodes[node].places.push(place);
        }
    }
}
