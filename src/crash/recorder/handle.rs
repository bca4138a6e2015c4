//! An open file, directory, symbolic link or FIFO, which the recorder can read whatever its permissions.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::fs::{self, File, Metadata, Permissions};
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, FileTypeExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use crate::crash::states::{Node, NodeKind};
use crate::crash::tester::tree::attributes;
use crate::crash::tracer::tracee::Tracee;
use crate::sys::inodes::{next_data, open_inode};
use crate::vfs::sim::FileContent;

/// The unit in which files are compared. It divides every page size in use.
pub(super) const PAGE_SIZE: u64 = 4096;
/// The most bytes that are read at once when a whole file is read.
const CHUNK_SIZE: u64 = 256 << 10;

/// The numbers that distinguish a file from all others.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Identity {
    pub(super) device: u64,
    inode: u64,
}

pub(super) fn identity(metadata: &Metadata) -> Identity {
    Identity { device: metadata.dev(), inode: metadata.ino() }
}

/// While a handle exists, the system cannot give its identity to another file.
pub(super) struct Handle {
    file: File,
    pub(super) identity: Identity,
    /// The kind and the attributes at the time of opening. A file or a directory is empty here.
    pub(super) node: Node,
}

impl Handle {
    /// Opens a path without following a final symbolic link. Returns `None` if the path does not
    /// exist, or is a socket or a device.
    pub(super) fn open(path: &Path) -> io::Result<Option<Handle>> {
        Handle::of(open_inode(path).map(File::from), path)
    }

    /// Opens the file behind a descriptor's link in `/proc`, even if that file has no name.
    pub(super) fn open_descriptor(link: &Path) -> io::Result<Option<Handle>> {
        Handle::of(File::options().read(true).custom_flags(libc::O_PATH).open(link), link)
    }

    fn of(opened: io::Result<File>, path: &Path) -> io::Result<Option<Handle>> {
        let file = match opened {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            opened => opened?,
        };
        let metadata = file.metadata()?;
        let kind = match metadata.file_type() {
            kind if kind.is_file() => NodeKind::File(FileContent::default()),
            kind if kind.is_dir() => NodeKind::Directory(BTreeMap::new()),
            kind if kind.is_symlink() => NodeKind::Symlink(fs::read_link(path)?),
            kind if kind.is_fifo() => NodeKind::Fifo,
            _ => return Ok(None),
        };
        let is_allocated = metadata.blocks() * 512 >= metadata.len();
        let node = Node { kind, attributes: attributes::of(&metadata), is_allocated };
        Ok(Some(Handle { file, identity: identity(&metadata), node }))
    }

    /// Reopens a regular file for reading. Later changes of its permissions then do not matter.
    pub(super) fn into_readable(self) -> io::Result<Handle> {
        if !matches!(self.node.kind, NodeKind::File(_)) {
            return Ok(self);
        }
        let file = self.with_permission(0o400, || File::open(self.link()))?;
        Ok(Handle { file, ..self })
    }

    pub(super) fn metadata(&self) -> io::Result<Metadata> {
        self.file.metadata()
    }

    pub(super) fn mount_id(&self) -> Option<u64> {
        let this = Tracee(std::process::id().cast_signed());
        Some(this.descriptor_state(self.file.as_raw_fd())?.mount_id)
    }

    /// Opens an entry of this directory, as [`Handle::open`] does.
    pub(super) fn child(&self, name: &OsStr) -> io::Result<Option<Handle>> {
        self.with_permission(0o100, || Handle::open(&self.link().join(name)))
    }

    /// Lists the names in this directory, in order.
    pub(super) fn names(&self) -> io::Result<Vec<OsString>> {
        let entries = self.with_permission(0o400, || fs::read_dir(self.link()))?;
        let names = entries.map(|entry| entry.map(|entry| entry.file_name()));
        let mut names = names.collect::<io::Result<Vec<OsString>>>()?;
        names.sort();
        Ok(names)
    }

    /// Reads a range of a readable file. Bytes past the end of the file are zeros.
    pub(super) fn read(&self, range: &Range<u64>) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; (range.end - range.start) as usize];
        let mut done = 0;
        while done < bytes.len() {
            match self.file.read_at(&mut bytes[done..], range.start + done as u64) {
                Ok(0) => break,
                Ok(size) => done += size,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(bytes)
    }

    /// Returns the parts of `range` that hold data in a readable file, in chunks of a moderate
    /// size. The chunks consist of whole pages, except at the ends of the range and of the file.
    pub(super) fn data_chunks(&self, range: Range<u64>) -> io::Result<Vec<Range<u64>>> {
        let end = range.end.min(self.metadata()?.len());
        let mut offset = range.start;
        let mut chunks = Vec::new();
        while offset < end
            && let Some(data) = next_data(&self.file, offset)
            && data.start < end
        {
            offset = offset.max(data.start / PAGE_SIZE * PAGE_SIZE);
            let data_end = data.end.clamp(offset + 1, end).next_multiple_of(PAGE_SIZE).min(end);
            while offset < data_end {
                let chunk_end = (offset + 1).next_multiple_of(CHUNK_SIZE).min(data_end);
                chunks.push(offset..chunk_end);
                offset = chunk_end;
            }
        }
        Ok(chunks)
    }

    fn link(&self) -> PathBuf {
        format!("/proc/self/fd/{}", self.file.as_raw_fd()).into()
    }

    /// Runs `action`. If permission is denied, runs it again with these permission bits added for
    /// that moment, which the owner of a file may always do.
    fn with_permission<T>(&self, bits: u32, action: impl Fn() -> io::Result<T>) -> io::Result<T> {
        match action() {
            Err(error) if error.kind() == ErrorKind::PermissionDenied => {
                let mode = self.metadata()?.mode() & 0o7777;
                let set_mode =
                    |mode| fs::set_permissions(self.link(), Permissions::from_mode(mode));
                set_mode(mode | bits).map_err(|_| error)?;
                let result = action();
                set_mode(mode)?;
                result
            }
            result => result,
        }
    }
}
