//! Builds records from short scripts.

use std::collections::BTreeMap;
use std::path::Path;

use crate::crash::states::{
    Attributes, Call, DiskState, Effect, EntryKind, NameChange, Node, NodeId, NodeKind, ROOT,
    Record, SyncScope,
};
use crate::vfs::sim::FileContent;

/// The byte that fills the starting files. The first call writes the byte 1, the second 2, and so on.
pub(super) const OLD: u8 = 255;

/// Builds a record. See [`RecordBuilder::new`] for `start`. Semicolons separate the script's calls.
pub(super) fn record(start: &str, script: &str) -> Record {
    let mut builder = RecordBuilder::new(start);
    for line in script.split("; ") {
        builder.add(line);
    }
    builder.record
}

/// Returns the script of a loop.
pub(super) fn repeated(count: usize, iteration: impl Fn(usize) -> String) -> String {
    (0..count).map(iteration).collect::<Vec<_>>().join("; ")
}

/// Returns the bytes of a file, or `None` if it does not exist.
pub(super) fn file(disk: &DiskState, path: &str) -> Option<Vec<u8>> {
    match &disk.entries.iter().find(|entry| entry.path == Path::new(path))?.kind {
        EntryKind::File(content) => Some(content.to_vec()),
        _ => None,
    }
}

pub(super) struct RecordBuilder {
    pub(super) record: Record,
    paths: BTreeMap<String, NodeId>,
}

impl RecordBuilder {
    /// `start` lists the starting contents: `NAME:SIZE` is a file, and `NAME/` is a directory.
    pub(super) fn new(start: &str) -> RecordBuilder {
        let paths = BTreeMap::from([(".".to_owned(), ROOT)]);
        let mut builder = RecordBuilder { record: Record::default(), paths };
        builder.add_node(NodeKind::Directory(BTreeMap::new()));

        let mut entries = BTreeMap::new();
        for word in start.split(' ') {
            let (name, kind) = match word.split_once(':') {
                Some((name, size)) => {
                    let bytes = vec![OLD; size.parse::<usize>().expect("a size")];
                    (name, NodeKind::File(FileContent::from_bytes(&bytes)))
                }
                None => (word.trim_end_matches('/'), NodeKind::Directory(BTreeMap::new())),
            };
            let node = builder.add_node(kind);
            let change = builder.set_name(name, Some(node));
            entries.insert(change.name, node);
        }
        builder.record.nodes[ROOT].kind = NodeKind::Directory(entries);
        builder
    }

    pub(super) fn exists(&self, path: &str) -> bool {
        self.paths.contains_key(path)
    }

    /// Adds one of these calls:
    /// - `create PATH`, `unlink PATH`, `rename PATH TO` or `exchange PATH TO`;
    /// - `write PATH OFFSET SIZE`, or the same with `dsync` or `store`;
    /// - `truncate PATH SIZE`, `fallocate PATH SIZE` or `chmod PATH MODE`;
    /// - `fsync PATH [BEGAN]`, `fdatasync PATH`, `sync [BEGAN]` or `msync PATH START END`;
    /// - `writeback PATH`, for a `sync_file_range` that waits;
    /// - `fail PATH`, for an fsync that fails;
    /// - `print TEXT`.
    pub(super) fn add(&mut self, line: &str) {
        let words: Vec<&str> = line.split(' ').collect();
        let index = self.record.calls.len();
        let path = words.get(1).copied().unwrap_or_default();
        let node = self.paths.get(path).copied();
        let node = || node.expect("the path exists");
        let number = |at: usize| words[at].parse::<u64>().expect("a number");
        let began = |at: usize| if at < words.len() { number(at) as usize } else { index };

        let (verb, effect) = match words[0] {
            "create" => {
                let created = self.add_node(NodeKind::File(FileContent::default()));
                ("create", Effect::Names(vec![self.set_name(path, Some(created))]))
            }
            "unlink" => ("unlink", Effect::Names(vec![self.set_name(path, None)])),
            "rename" => {
                let source = self.set_name(path, None);
                ("rename", Effect::Names(vec![source, self.set_name(words[2], Some(node()))]))
            }
            "write" | "dsync" | "store" => {
                let bytes = vec![(index % 250) as u8 + 1; number(3) as usize];
                let is_durable = words[0] == "dsync";
                let verb = if words[0] == "store" { "store" } else { "write" };
                (verb, Effect::Write { node: node(), offset: number(2), bytes, is_durable })
            }
            "truncate" => ("truncate", Effect::Resize { node: node(), size: number(2) }),
            "fsync" => ("fsync", Effect::Sync { scope: SyncScope::Node(node()), began: began(2) }),
            "fdatasync" => {
                ("fdatasync", Effect::Sync { scope: SyncScope::Data(node()), began: index })
            }
            "writeback" => (
                "sync_file_range",
                Effect::Writeback { node: node(), range: 0..u64::MAX, began: index },
            ),
            "fail" => ("fsync", Effect::FailedSync { node: node(), range: 0..u64::MAX }),
            "fallocate" => ("fallocate", Effect::Resize { node: node(), size: number(2) }),
            "chmod" => {
                let attributes = Attributes { mode: number(2) as u32, ..Attributes::default() };
                ("chmod", Effect::SetAttributes { node: node(), attributes })
            }
            "exchange" => {
                let other = self.paths[words[2]];
                let first = self.set_name(path, Some(other));
                let second = self.set_name(words[2], Some(node()));
                ("rename", Effect::Names(vec![first, second]))
            }
            "sync" => ("sync", Effect::Sync { scope: SyncScope::Everything, began: began(1) }),
            "msync" => {
                let scope = SyncScope::Range(node(), number(2)..number(3));
                ("msync", Effect::Sync { scope, began: index })
            }
            "print" => {
                let start = self.record.printed.len();
                self.record.printed.extend_from_slice(words[1..].join(" ").as_bytes());
                self.record.printed.push(b'\n');
                ("print", Effect::Print(start..self.record.printed.len()))
            }
            _ => panic!("unknown call: {line}"),
        };

        let path = if matches!(verb, "print" | "sync") { "" } else { path };
        let joins_previous =
            verb == "store" && self.record.calls.last().is_some_and(|it| it.verb == "store");
        let to = (verb == "rename").then(|| words[2].to_owned());
        self.record.calls.push(Call {
            to,
            joins_previous,
            ..Call::new(verb, path.to_owned(), effect)
        });
    }

    fn add_node(&mut self, kind: NodeKind) -> NodeId {
        self.record.nodes.push(Node {
            kind,
            attributes: Attributes::default(),
            is_allocated: false,
        });
        self.record.nodes.len() - 1
    }

    fn set_name(&mut self, path: &str, node: Option<NodeId>) -> NameChange {
        match node {
            Some(node) => self.paths.insert(path.to_owned(), node),
            None => self.paths.remove(path),
        };
        let (directory, name) = path.rsplit_once('/').unwrap_or((".", path));
        NameChange { directory: self.paths[directory], name: name.into(), node }
    }
}
