//! Works out, at the entry to a system call, which recorded files the call concerns.
//!
//! If a descriptor or a path cannot be examined, the call is taken to concern none: it is then
//! about to fail. Should it change the directory anyway, the final comparison finds the difference.

use std::fs::{self, Metadata};
use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use super::builder::{RecordBuilder, shown};
use super::handle::{Handle, Identity, PAGE_SIZE, identity};
use super::mappings::Mappings;
use super::names::NameCall;
use super::tree::Place;
use super::{TEMPORARY, unrecordable};
use crate::crash::states::{NodeId, ROOT, SyncScope};
use crate::crash::tracer::boundary::{Area, Boundary};
use crate::crash::tracer::calls::{Operation, PathArgument, WriteRequest, WriteSource};
use crate::crash::tracer::tracee::{ResolvedPath, Tracee};
use crate::lab::error::{TestError, TestResult};

/// Reports use this name for a file that has none.
const UNNAMED: &str = "(unnamed)";

/// The recorder's decision about a system call that has not run yet.
pub(super) enum Decision {
    /// The call runs, and its effect is recorded when it returns.
    Record(Plan),
    /// The call fails with this error number.
    Fail(i32),
    /// The record cannot describe the call.
    Refuse(TestError),
}

/// The effect to record when a system call returns.
pub(super) enum Plan {
    /// `may_block` is set if the bytes come from a pipe or a socket, which may never deliver any.
    Write {
        target: Target,
        offset: u64,
        is_durable: bool,
        is_direct: bool,
        may_block: bool,
    },
    /// The call may change the size of a file, and fills the ranges in `zeroed` with zeros.
    Resize {
        verb: &'static str,
        target: Target,
        zeroed: Vec<Range<u64>>,
    },
    Names(NameCall),
    Sync {
        verb: &'static str,
        scopes: Vec<SyncScope>,
    },
    SetAttributes {
        verb: &'static str,
        node: NodeId,
    },
    /// The call waits until this range of a file has been written to the device.
    Writeback(NodeId, Range<u64>),
    /// The call leaves a file outside the record without unsynced contents. The path leads to it.
    SyncOutside(PathBuf),
    Map(NodeId),
    AllowStores,
}

/// A file whose changes are recorded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Target {
    Node(NodeId),
    /// The program's standard output.
    Output,
}

/// Examines one call of a stopped thread.
pub(super) struct Planner<'p, 'a> {
    pub(super) thread: Tracee,
    pub(super) builder: &'p mut RecordBuilder<'a>,
    pub(super) mappings: &'p Mappings,
    pub(super) output: Identity,
}

impl Planner<'_, '_> {
    /// Adds the file of this call to the record, if the program has opened it with `O_TMPFILE` in a
    /// recorded directory. Its writes and syncs can then fail like those of any other file.
    ///
    /// With a `boundary`, the same holds for a new file outside, which the program may copy in later.
    pub(super) fn import_unnamed_file(
        &mut self,
        operation: Operation,
        boundary: Option<&Boundary>,
    ) -> TestResult {
        let (Operation::Write(WriteRequest { descriptor, .. })
        | Operation::Truncate(descriptor)
        | Operation::Allocate { descriptor, .. }
        | Operation::SyncFile(descriptor)
        | Operation::MapShared(descriptor)) = operation
        else {
            return Ok(());
        };

        let link = self.thread.descriptor_link(descriptor);
        let path = if let Some(directory) = self.directory_of_unnamed_file(descriptor) {
            self.builder.tree.path(directory).join(UNNAMED)
        } else if let Some(boundary) = boundary
            && matches!(operation, Operation::Write(_) | Operation::Allocate { .. })
            && self.file(descriptor).is_some_and(|it| it.is_file() && it.nlink() > 0)
            && let Ok(path) = fs::read_link(&link)
            && matches!(boundary.area(&path), Area::Temporary | Area::Outside)
        {
            PathBuf::from(TEMPORARY)
        } else {
            return Ok(());
        };
        if let Ok(Some(handle)) = Handle::open_descriptor(&link) {
            self.builder.import(handle, path)?;
        }
        Ok(())
    }

    /// Returns `None` if the call does not concern the record.
    pub(super) fn decide(&mut self, name: &'static str, operation: Operation) -> Option<Decision> {
        let plan = match operation {
            Operation::Write(request) => self.write(request)?,
            Operation::Open { path, .. } => self.open(path)?,
            Operation::CreateName(path) | Operation::RemoveName { path, .. } => {
                Plan::Names(NameCall::Single(self.place(path)?))
            }
            Operation::Link { from, to, .. } => {
                let to = self.place(to)?;
                let source = self.source_path(from)?;
                Plan::Names(NameCall::Pair { verb: "link", source, from: None, to: Some(to) })
            }
            Operation::Rename { from: path, to, .. } => {
                let from = self.place(path);
                let to = self.place(to);
                if from.is_none() && to.is_none() {
                    return None;
                }
                let source = self.source_path(path)?;
                Plan::Names(NameCall::Pair { verb: "rename", source, from, to })
            }
            Operation::SetAttributes { verb, path, follows_link } => {
                self.set_attributes(verb, path, follows_link)?
            }
            Operation::StartWriteback { descriptor, offset, size, waits: true } => {
                Plan::Writeback(self.node(descriptor)?, writeback_range(offset, size))
            }
            Operation::TruncatePath(path) => {
                self.truncate(&fs::metadata(self.thread.resolve(path)?).ok()?)?
            }
            Operation::Truncate(descriptor) => self.truncate(&self.file(descriptor)?)?,
            Operation::Allocate { descriptor, mode, offset, size } => {
                return self.allocate(descriptor, mode, offset..offset.saturating_add(size));
            }
            Operation::SyncFile(descriptor) => {
                let scope = if name == "fdatasync" { SyncScope::Data } else { SyncScope::Node };
                match self.node(descriptor) {
                    Some(node) => Plan::Sync { verb: name, scopes: vec![scope(node)] },
                    None => Plan::SyncOutside(self.thread.descriptor_link(descriptor)),
                }
            }
            Operation::SyncFileSystem(descriptor) => {
                if let Some(descriptor) = descriptor
                    && !self.is_on_recorded_file_system(descriptor)?
                {
                    return None;
                }
                Plan::Sync { verb: name, scopes: vec![SyncScope::Everything] }
            }
            Operation::SyncMemory { address, size, waits: true } => {
                let scopes = self.mappings.scopes(self.thread, address, size);
                if scopes.is_empty() {
                    Plan::SyncOutside(self.wholly_mapped_file(address, size)?)
                } else {
                    Plan::Sync { verb: name, scopes }
                }
            }
            Operation::RemoveMemory { address, size } => return self.remove_memory(address, size),
            Operation::MapShared(descriptor) => {
                let node = self.node(descriptor)?;
                // A mapping of a read-only descriptor can never become writable.
                let flags = self.thread.descriptor_state(descriptor)?.flags;
                if flags & libc::O_RDWR == 0 {
                    return None;
                }
                Plan::Map(node)
            }
            Operation::AllowStores => Plan::AllowStores,
            // A program copies the bytes instead, as on a file system without reflinks.
            Operation::Reflink(descriptor) => {
                let is_recorded = self.target(&self.file(descriptor)?).is_some();
                return is_recorded.then_some(Decision::Fail(libc::EOPNOTSUPP));
            }
            Operation::SubmitAio { count, address } => return self.submit_aio(count, address),
            Operation::Send(_)
            | Operation::SyncMemory { waits: false, .. }
            | Operation::StartWriteback { waits: false, .. }
            | Operation::SetUpIoUring => return None,
        };
        Some(Decision::Record(plan))
    }

    fn write(&mut self, request: WriteRequest) -> Option<Plan> {
        let file = self.file(request.descriptor)?;
        if !file.is_file() {
            return None;
        }

        let state = self.thread.descriptor_state(request.descriptor)?;
        let requests = |flags: i32| request.flags & flags != 0;
        // On Linux, `O_APPEND` overrides even the offset of a `pwrite`.
        let appends = requests(libc::RWF_APPEND)
            || (state.flags & libc::O_APPEND != 0 && !requests(libc::RWF_NOAPPEND));
        let offset = if appends { file.len() } else { request.offset.unwrap_or(state.position) };
        // `O_SYNC` includes the bit of `O_DSYNC`.
        let is_durable =
            state.flags & libc::O_DSYNC != 0 || requests(libc::RWF_DSYNC | libc::RWF_SYNC);

        let Some(target) = self.target(&file) else {
            let stays_synced = is_durable && self.builder.synced_outside.contains(&file);
            self.builder.synced_outside.remove(&file);
            return stays_synced
                .then(|| Plan::SyncOutside(self.thread.descriptor_link(request.descriptor)));
        };

        let may_block = match request.source {
            WriteSource::Descriptor { descriptor, .. } => {
                self.file(descriptor).is_some_and(|source| !source.is_file())
            }
            WriteSource::Buffer(_) | WriteSource::Vectors { .. } => false,
        };
        let is_direct = state.flags & libc::O_DIRECT != 0;
        Some(Plan::Write { target, offset, is_durable, is_direct, may_block })
    }

    fn set_attributes(
        &self,
        verb: &'static str,
        path: PathArgument,
        follows_link: bool,
    ) -> Option<Plan> {
        let ResolvedPath { path, is_descriptor } = self.thread.resolve_or_descriptor(path)?;
        let file = if follows_link || is_descriptor {
            fs::metadata(&path).ok()?
        } else {
            fs::symlink_metadata(&path).ok()?
        };

        if let Some(node) = self.builder.tree.find(identity(&file)) {
            return Some(Plan::SetAttributes { verb, node });
        }
        // A synced file outside the record stays synced, even if its modification time changes.
        self.builder.synced_outside.contains(&file).then_some(Plan::SyncOutside(path))
    }

    /// Plans an open that truncates an existing file or creates a new one. An open of a FIFO can
    /// block, but gets no plan, because it changes nothing.
    fn open(&self, path: PathArgument) -> Option<Plan> {
        let path = self.thread.resolve(path)?;
        if let Ok(file) = fs::metadata(&path) {
            return self.truncate(&file);
        }
        // A dangling symbolic link makes the call create the target of the link.
        let path = self.thread.follow_links(path)?;
        Some(Plan::Names(NameCall::Single(self.place_of(&path)?)))
    }

    fn truncate(&self, file: &Metadata) -> Option<Plan> {
        if !file.is_file() {
            return None;
        }
        Some(Plan::Resize { verb: "truncate", target: self.target(file)?, zeroed: Vec::new() })
    }

    fn allocate(&self, descriptor: i32, mode: i32, range: Range<u64>) -> Option<Decision> {
        let node = self.node(descriptor)?;
        let tree = &self.builder.tree;
        if mode & (libc::FALLOC_FL_COLLAPSE_RANGE | libc::FALLOC_FL_INSERT_RANGE) != 0 {
            return Some(Decision::Refuse(unrecordable(&format!(
                "the program shifts the bytes of {} with fallocate",
                shown(&tree.path(node))
            ))));
        }

        // Only the parts that hold data change. The holes read as zeros already.
        let zeroed = match mode & (libc::FALLOC_FL_PUNCH_HOLE | libc::FALLOC_FL_ZERO_RANGE) {
            0 => Vec::new(),
            _ => tree.handle(node).data_chunks(range).ok()?,
        };
        let target = Target::Node(node);
        Some(Decision::Record(Plan::Resize { verb: "fallocate", target, zeroed }))
    }

    /// Plans the hole that `MADV_REMOVE` punches.
    fn remove_memory(&self, address: u64, size: u64) -> Option<Decision> {
        match &self.mappings.scopes(self.thread, address, size)[..] {
            [] => None,
            [SyncScope::Range(node, range)] => {
                let zeroed = self.builder.tree.handle(*node).data_chunks(range.clone()).ok()?;
                let target = Target::Node(*node);
                Some(Decision::Record(Plan::Resize { verb: "madvise", target, zeroed }))
            }
            _ => {
                let what = "the program punches holes into several mappings with one madvise";
                Some(Decision::Refuse(unrecordable(what)))
            }
        }
    }

    /// Returns a path to the open file that this memory maps from its start to its end.
    fn wholly_mapped_file(&self, address: u64, size: u64) -> Option<PathBuf> {
        let mappings = self.thread.shared_mappings();
        let mapping = mappings.iter().find(|it| it.addresses.start == address && it.offset == 0)?;
        let link = self.thread.descriptor_of(mapping)?;
        let synced_size =
            size.checked_next_multiple_of(PAGE_SIZE)?.min(mapping.addresses.end - address);
        (fs::metadata(&link).ok()?.len() <= synced_size).then_some(link)
    }

    /// Refuses AIO requests that write or sync a recorded file. They finish without a system call.
    fn submit_aio(&self, count: u64, address: u64) -> Option<Decision> {
        for descriptor in self.thread.aio_descriptors(count, address)? {
            let path = match self.target(&self.file(descriptor)?) {
                Some(Target::Node(node)) => shown(&self.builder.tree.path(node)),
                Some(Target::Output) => "its standard output".to_owned(),
                None => continue,
            };
            return Some(Decision::Refuse(TestError::Unrecordable {
                reason: format!(
                    "the program writes {path} with Linux AIO (io_submit), which cannot be recorded"
                ),
                advice: "configure it to use ordinary writes, as --innodb-use-native-aio=0 does for MariaDB",
            }));
        }
        None
    }

    /// On an overlay, a file can have another device number than its directory, but has the same mount.
    fn is_on_recorded_file_system(&self, descriptor: i32) -> Option<bool> {
        let root = self.builder.tree.handle(ROOT);
        let mount_id = self.thread.descriptor_state(descriptor)?.mount_id;
        Some(
            self.file(descriptor)?.dev() == root.identity.device
                || Some(mount_id) == root.mount_id(),
        )
    }

    fn file(&self, descriptor: i32) -> Option<Metadata> {
        fs::metadata(self.thread.descriptor_link(descriptor)).ok()
    }

    fn node(&self, descriptor: i32) -> Option<NodeId> {
        self.builder.tree.find(identity(&self.file(descriptor)?))
    }

    /// Returns the recorded directory of an `O_TMPFILE` file that is not in the record yet.
    fn directory_of_unnamed_file(&self, descriptor: i32) -> Option<NodeId> {
        let file = self.file(descriptor)?;
        if file.nlink() > 0 || self.target(&file).is_some() {
            return None;
        }

        // Linux names such a file after its inode, whereas a removed file keeps its last name.
        let place = self.place_of(&fs::read_link(self.thread.descriptor_link(descriptor)).ok()?)?;
        (place.name == *format!("#{} (deleted)", file.ino())).then_some(place.directory)
    }

    fn target(&self, file: &Metadata) -> Option<Target> {
        match identity(file) {
            found if found == self.output => Some(Target::Output),
            found => self.builder.tree.find(found).map(Target::Node),
        }
    }

    /// Returns the name that a path refers to, unless that name is ignored or outside the record.
    fn place(&self, path: PathArgument) -> Option<Place> {
        self.place_of(&self.thread.resolve(path)?)
    }

    fn place_of(&self, path: &Path) -> Option<Place> {
        let parent = fs::metadata(path.parent()?).ok()?;
        if !parent.is_dir() {
            return None;
        }

        let tree = &self.builder.tree;
        let directory = tree.find(identity(&parent))?;
        let place = Place { directory, name: path.file_name()?.to_owned() };
        let is_ignored = (self.builder.is_ignored)(&tree.place_path(&place));
        if is_ignored { None } else { Some(place) }
    }

    /// Describes the source of a rename or a link. A path outside the record keeps its spelling.
    fn source_path(&self, path: PathArgument) -> Option<String> {
        if let Some(place) = self.place(path) {
            return Some(shown(&self.builder.tree.place_path(&place)));
        }
        let spelled = self.thread.read_path(path)?;
        Some(if spelled.as_os_str().is_empty() { UNNAMED.to_owned() } else { shown(&spelled) })
    }
}

/// Returns the whole pages that a `sync_file_range` covers. A size of 0 means the rest of the file.
fn writeback_range(offset: u64, size: u64) -> Range<u64> {
    let start = offset / PAGE_SIZE * PAGE_SIZE;
    if size == 0 {
        return start..u64::MAX;
    }
    let end = offset.saturating_add(size).checked_next_multiple_of(PAGE_SIZE);
    start..end.unwrap_or(u64::MAX)
}
