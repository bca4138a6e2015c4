//! The record of one run: the starting contents of a directory, and the calls that followed.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::ops::Range;
use std::path::PathBuf;

use crate::crash::command_line::CommandLine;
use crate::crash::name_mask::mask_name;
use crate::text::excerpt;
use crate::text::units::plural;
use crate::vfs::sim::FileContent;

/// The index of a file, directory, symbolic link or FIFO in [`Record::nodes`].
///
/// Calls refer to nodes instead of paths. Hard links, renamed directories and removed open files
/// therefore need no special case.
pub(crate) type NodeId = usize;

/// The node of the recorded directory itself.
pub(crate) const ROOT: NodeId = 0;

/// Everything that a program did to one directory, in one order.
#[derive(Debug, Default)]
pub(crate) struct Record {
    /// Every node that existed at any time, beginning with [`ROOT`].
    pub(crate) nodes: Vec<Node>,
    pub(crate) calls: Vec<Call>,
    /// The whole lines of the program's standard output.
    pub(crate) printed: Vec<u8>,
}

/// A node with its starting contents, which count as durable. A node that the program created
/// starts empty.
#[derive(Clone, Debug)]
pub(crate) struct Node {
    pub(crate) kind: NodeKind,
    pub(crate) attributes: Attributes,
    /// Whether the node is a starting file without holes, so that overwriting it needs no space.
    pub(crate) is_allocated: bool,
}

impl Node {
    /// The size of a file, or 0 for any other node.
    pub(crate) fn size(&self) -> u64 {
        match &self.kind {
            NodeKind::File(content) => content.size(),
            NodeKind::Directory(_) | NodeKind::Symlink(_) | NodeKind::Fifo => 0,
        }
    }
}

/// The metadata that is restored with a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Attributes {
    /// The permission bits.
    pub(crate) mode: u32,
    pub(crate) owner: u32,
    pub(crate) group: u32,
    /// The modification time, in nanoseconds since 1970.
    pub(crate) modified_ns: i64,
}

#[derive(Clone, Debug)]
pub(crate) enum NodeKind {
    File(FileContent),
    Directory(BTreeMap<OsString, NodeId>),
    Symlink(PathBuf),
    Fifo,
}

/// One step of the program. Reports number the calls from 1.
#[derive(Clone, Debug)]
pub(crate) struct Call {
    /// A short word for reports, such as `create`, `write`, `rename`, `fsync` or `print`.
    pub(crate) verb: &'static str,
    /// The path at the time of the call, relative to the recorded directory, which is `.`. It is
    /// empty for a printed line and for a sync of everything.
    pub(crate) path: String,
    /// The new path of a rename or a link.
    pub(crate) to: Option<String>,
    pub(crate) effect: Effect,
    /// The modification time that the call gave to its file, or to its directories.
    pub(crate) modified_ns: Option<i64>,
    /// Whether this call and the one before it are stores to mapped memory that were found together.
    /// The order in which the program made such a *group* of stores is unknown.
    pub(crate) joins_previous: bool,
    /// The kernel's name for the system call. It is `None` for a store to mapped memory, and for each
    /// further effect of one system call, such as the second line of a write.
    pub(crate) system_call: Option<&'static str>,
    /// Whether the call is a write with `O_DIRECT`, which a kill does not interrupt.
    pub(crate) is_direct: bool,
    /// The process that has made the system call.
    pub(crate) process: CommandLine,
}

#[derive(Clone, Debug)]
pub(crate) enum Effect {
    /// Writes at least one byte. `is_durable` is set for `O_SYNC`, `O_DSYNC` and `RWF_DSYNC`.
    Write { node: NodeId, offset: u64, bytes: Vec<u8>, is_durable: bool },
    /// Truncates or extends a file.
    Resize { node: NodeId, size: u64 },
    /// Changes directory entries atomically. The last change is the name that reports refer to, so
    /// a rename lists its source first and its destination last.
    Names(Vec<NameChange>),
    /// A sync that has returned successfully. It covers the first `began` calls of the record, which
    /// are those that had finished when it started.
    Sync { scope: SyncScope, began: usize },
    /// Changes the permissions, the owner or the times of a node.
    SetAttributes { node: NodeId, attributes: Attributes },
    /// A `sync_file_range` that has waited until this range was written to the device. It covers the
    /// first `began` calls, and flushes neither the journal nor the device's cache.
    Writeback { node: NodeId, range: Range<u64>, began: usize },
    /// A call that has failed because of a simulated full disk.
    NoSpace,
    /// A sync of this range of a file that has failed with a simulated I/O error.
    FailedSync { node: NodeId, range: Range<u64> },
    /// Prints one whole line, which is this range of [`Record::printed`].
    Print(Range<usize>),
}

/// Points a name to a node, or removes the name.
#[derive(Clone, Debug)]
pub(crate) struct NameChange {
    pub(crate) directory: NodeId,
    pub(crate) name: OsString,
    pub(crate) node: Option<NodeId>,
}

#[derive(Clone, Debug)]
pub(crate) enum SyncScope {
    /// `fsync` of a file or a directory.
    Node(NodeId),
    /// `fdatasync`, which does not cover the attributes.
    Data(NodeId),
    /// `msync` of these bytes of a file. It covers only the writes that lie wholly inside the range.
    Range(NodeId, Range<u64>),
    /// `sync` or `syncfs`.
    Everything,
}

impl Effect {
    /// The node that a program must sync to make this change durable. It is `None` if the call
    /// changes nothing.
    pub(crate) fn sync_target(&self) -> Option<NodeId> {
        match self {
            Effect::Write { node, .. }
            | Effect::Resize { node, .. }
            | Effect::SetAttributes { node, .. } => Some(*node),
            Effect::Names(changes) => changes.last().map(|change| change.directory),
            Effect::Sync { .. }
            | Effect::Writeback { .. }
            | Effect::NoSpace
            | Effect::FailedSync { .. }
            | Effect::Print(_) => None,
        }
    }
}

impl Call {
    pub(crate) fn new(verb: &'static str, path: String, effect: Effect) -> Call {
        Call {
            verb,
            path,
            to: None,
            effect,
            modified_ns: None,
            joins_previous: false,
            system_call: None,
            is_direct: false,
            process: CommandLine::default(),
        }
    }

    /// The path of [`Effect::sync_target`] at the time of this call.
    pub(crate) fn sync_path(&self) -> &str {
        match self.effect {
            Effect::Names(_) => {
                let path = self.to.as_ref().unwrap_or(&self.path);
                path.rsplit_once('/').map_or(".", |(directory, _)| directory)
            }
            _ => &self.path,
        }
    }
}

impl Record {
    /// Returns the calls of the group of stores that this call belongs to. Any other call forms a
    /// group of its own.
    pub(super) fn group(&self, index: usize) -> Range<usize> {
        let start = self.calls[..=index].iter().rposition(|call| !call.joins_previous);
        let later = self.calls[index + 1..].iter().take_while(|call| call.joins_previous).count();
        start.unwrap_or(0)..index + 1 + later
    }

    /// Returns the first cut at or after `cut` that does not split a group of stores.
    pub(super) fn whole_cut(&self, cut: usize) -> usize {
        cut + self.calls[cut..].iter().take_while(|call| call.joins_previous).count()
    }

    /// Returns the line that this call printed, without its line feed.
    pub(crate) fn printed_line(&self, index: usize) -> Option<&[u8]> {
        let Effect::Print(range) = &self.calls[index].effect else { return None };
        let line = &self.printed[range.clone()];
        Some(line.strip_suffix(b"\n").unwrap_or(line))
    }

    /// Describes a call for a report, as in `write log, 4 bytes at offset 0`.
    pub(crate) fn describe(&self, index: usize) -> String {
        let call = &self.calls[index];
        let mut text = call.verb.to_owned();
        if !call.path.is_empty() {
            text += &format!(" {}", call.path);
        }
        if let Some(to) = &call.to {
            text += &format!(" -> {to}");
        }
        match &call.effect {
            Effect::Write { offset, bytes, .. } => {
                text += &format!(", {} at offset {offset}", plural(bytes.len() as u64, "byte"));
            }
            Effect::Resize { size, .. } => text += &format!(" to {}", plural(*size, "byte")),
            Effect::SetAttributes { attributes, .. } if call.verb == "chmod" => {
                text += &format!(" to {:o}", attributes.mode);
            }
            _ => {
                if let Some(line) = self.printed_line(index) {
                    text += &format!(" \"{}\"", excerpt(line));
                }
            }
        }
        text
    }

    /// Returns a text that is equal for calls of the same kind on files with similar names.
    /// `has_header` holds for a write to a file whose start has a role of its own.
    pub(crate) fn signature(&self, call: &Call, has_header: bool) -> String {
        let detail = match &call.effect {
            Effect::Write { offset: 0, .. } if has_header => "header".to_owned(),
            Effect::Print(line) => {
                let line = String::from_utf8_lossy(&self.printed[line.clone()]);
                let first_word = line.split_whitespace().next().unwrap_or_default();
                mask_name(&first_word.chars().take(12).collect::<String>())
            }
            _ => call.to.as_deref().map(mask_name).unwrap_or_default(),
        };
        format!("{} {} {detail}", call.verb, mask_name(&call.path))
    }
}
