//! Writes a disk state into a real directory, and removes directory trees.
//!
//! Invariants:
//!
//! - No symbolic link is followed.
//! - No existing file is opened for writing. A file is removed and created again, so a hard link
//!   cannot carry a write to a file outside the directory.
//! - No mount point is entered.
//!
//! No other process changes the directory meanwhile, because the supervisor ends every process that
//! a command has started.
#![allow(clippy::disallowed_methods, reason = "builds the files of another program")]

use std::collections::HashMap;
use std::fs::{self, File, Metadata, Permissions};
use std::io::{self, BufWriter, ErrorKind, Seek, SeekFrom, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use crate::cli::{CliResult, CommandError};
use crate::lab::power_loss::{DiskEntry, DiskState, EntryKind, NodeId};
use crate::vfs::sim::FileContent;

/// The modification time of every file that is written here, in seconds since 1970. A later write
/// changes this time even if it comes within the same tick of the file system's clock.
const OLD_TIME: Duration = Duration::from_secs(1_000_000_000);

/// A file up to this size is written again for every state, whatever its timestamps are.
const SMALL_FILE_SIZE: u64 = 64 << 10;

const PERMISSION_BITS: u32 = 0o7777;
const OWNER_ACCESS: u32 = 0o700;

/// The device and the inode number of a file or directory.
pub(super) fn identity(metadata: &Metadata) -> (u64, u64) {
    (metadata.dev(), metadata.ino())
}

/// The metadata that shows whether an entry was replaced or a file was changed.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Stamp {
    Directory((u64, u64)),
    Other { identity: (u64, u64), size: u64, mode: u32, link_count: u64, times: [i64; 4] },
}

impl Stamp {
    pub(super) fn of(metadata: &Metadata) -> Stamp {
        if metadata.is_dir() {
            return Stamp::Directory(identity(metadata));
        }
        Stamp::Other {
            identity: identity(metadata),
            size: metadata.len(),
            mode: metadata.mode(),
            link_count: metadata.nlink(),
            times: [
                metadata.mtime(),
                metadata.mtime_nsec(),
                metadata.ctime(),
                metadata.ctime_nsec(),
            ],
        }
    }
}

/// The node of an entry, and the hash of its contents if it is a file.
type Version = (NodeId, Option<u64>);

/// Builds one state after another in a directory, and reuses the entries that have not changed.
pub(super) struct TreeWriter {
    root: PathBuf,
    /// Whether every write changes a file's timestamps. On tmpfs, a write through a mapping may not.
    has_reliable_times: bool,
    /// The entries of the previous state that can be reused, by their full paths.
    written: HashMap<PathBuf, (Version, Stamp)>,
}

impl TreeWriter {
    /// `root` must be an existing directory.
    pub(super) fn new(root: PathBuf) -> TreeWriter {
        TreeWriter { has_reliable_times: !is_on_tmpfs(&root), root, written: HashMap::new() }
    }

    /// Makes the directory hold exactly this state, and gives it the permissions `root_mode`.
    pub(super) fn write(&mut self, disk: &DiskState, root_mode: u32) -> CliResult<()> {
        let entries: Vec<(PathBuf, &DiskEntry)> =
            disk.entries.iter().map(|entry| (self.root.join(&entry.path), entry)).collect();
        let mut previous = std::mem::take(&mut self.written);
        let still_wanted = |(path, entry): &(PathBuf, &DiskEntry)| {
            let (old_version, stamp) = previous.remove(path)?;
            (old_version == version(entry)).then(|| (path.clone(), (entry.node, stamp)))
        };
        let wanted: HashMap<_, _> = entries.iter().filter_map(still_wanted).collect();
        let mut kept = HashMap::new();
        prune(&self.root, &wanted, &mut kept)?;

        let mut first_names: HashMap<NodeId, &Path> =
            kept.iter().map(|(path, node)| (*node, path.as_path())).collect();
        for (path, entry) in entries.iter().filter(|(path, _)| !kept.contains_key(path)) {
            let created = match (&entry.kind, first_names.get(&entry.node)) {
                (EntryKind::Directory, _) => fs::create_dir(path),
                (_, Some(first_name)) => fs::hard_link(first_name, path),
                (EntryKind::File(content), None) => write_file(path, content, entry.mode),
                (EntryKind::Symlink(target), None) => symlink(target, path),
            };
            created.map_err(CommandError::file("create", path))?;
            first_names.entry(entry.node).or_insert(path.as_path());
        }

        // Children come first, because the permissions of a directory may deny access to them.
        for (path, entry) in entries.into_iter().rev() {
            let is_reusable = match &entry.kind {
                EntryKind::Directory => {
                    change_mode(&path, |_| entry.mode)?;
                    true
                }
                EntryKind::File(content) => {
                    self.has_reliable_times && content.size() > SMALL_FILE_SIZE
                }
                EntryKind::Symlink(_) => false,
            };
            if is_reusable {
                let stamp = Stamp::of(&inspect(&path)?);
                self.written.insert(path, (version(entry), stamp));
            }
        }
        change_mode(&self.root, |_| root_mode)
    }
}

fn version(entry: &DiskEntry) -> Version {
    match &entry.kind {
        EntryKind::File(content) => (entry.node, Some(content.hash())),
        EntryKind::Directory | EntryKind::Symlink(_) => (entry.node, None),
    }
}

/// Removes everything below `dir`, except for the `wanted` entries that still have their stamps.
/// Adds those entries to `kept`. A mount changes the stamp of its mount point.
fn prune(
    dir: &Path,
    wanted: &HashMap<PathBuf, (NodeId, Stamp)>,
    kept: &mut HashMap<PathBuf, NodeId>,
) -> CliResult<()> {
    change_mode(dir, |mode| mode | OWNER_ACCESS)?;
    for path in children(dir)? {
        let metadata = inspect(&path)?;
        match wanted.get(&path) {
            Some((node, stamp)) if *stamp == Stamp::of(&metadata) => {
                if metadata.is_dir() {
                    prune(&path, wanted, kept)?;
                }
                kept.insert(path, *node);
            }
            _ => remove(&path)?,
        }
    }
    Ok(())
}

/// Removes an entry with everything below it. Fails at a mount point.
pub(super) fn remove(path: &Path) -> CliResult<()> {
    let failed = CommandError::file("remove", path);
    if !inspect(path)?.is_dir() {
        return fs::remove_file(path).map_err(failed);
    }
    // Linux reports a mount point as busy before it tests whether the directory is empty. Unlike a
    // comparison of devices, this also detects a bind mount.
    match fs::remove_dir(path) {
        Err(error) if error.kind() == ErrorKind::DirectoryNotEmpty => {
            change_mode(path, |mode| mode | OWNER_ACCESS)?;
            children(path)?.iter().try_for_each(|child| remove(child))?;
            fs::remove_dir(path).map_err(failed)
        }
        Err(error) if error.kind() == ErrorKind::ResourceBusy => {
            Err(CommandError::file("remove the mount point", path)(error))
        }
        removed => removed.map_err(failed),
    }
}

/// Calls `visit` for an entry and for everything below it, in the order of their names.
pub(super) fn walk(path: &Path, visit: &mut dyn FnMut(&Path, &Metadata)) -> CliResult<()> {
    let metadata = inspect(path)?;
    visit(path, &metadata);
    if metadata.is_dir() {
        for child in children(path)? {
            walk(&child, visit)?;
        }
    }
    Ok(())
}

/// Returns the sorted paths of a directory's entries.
pub(super) fn children(dir: &Path) -> CliResult<Vec<PathBuf>> {
    let list = || -> io::Result<Vec<PathBuf>> {
        fs::read_dir(dir)?.map(|entry| entry.map(|entry| entry.path())).collect()
    };
    let mut paths = list().map_err(CommandError::file("list", dir))?;
    paths.sort_unstable();
    Ok(paths)
}

/// Returns the metadata of an entry, without following a symbolic link.
pub(super) fn inspect(path: &Path) -> CliResult<Metadata> {
    fs::symlink_metadata(path).map_err(CommandError::file("inspect", path))
}

/// Like [`inspect`], but returns `None` if the entry does not exist.
pub(super) fn find(path: &Path) -> CliResult<Option<Metadata>> {
    match fs::symlink_metadata(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        found => found.map(Some).map_err(CommandError::file("inspect", path)),
    }
}

/// Creates a file with these bytes. Fails if the name exists.
pub(super) fn create_file(path: &Path, bytes: &[u8]) -> CliResult<File> {
    let create = || -> io::Result<File> {
        let mut file = File::create_new(path)?;
        file.write_all(bytes)?;
        Ok(file)
    };
    create().map_err(CommandError::file("create", path))
}

/// Changes the permissions of a directory, unless they are already right.
fn change_mode(dir: &Path, change: impl FnOnce(u32) -> u32) -> CliResult<()> {
    let old_mode = inspect(dir)?.mode() & PERMISSION_BITS;
    match change(old_mode) & PERMISSION_BITS {
        mode if mode == old_mode => Ok(()),
        mode => fs::set_permissions(dir, Permissions::from_mode(mode))
            .map_err(CommandError::file("change the permissions of", dir)),
    }
}

/// Creates a file, with a hole for each page of zeros.
fn write_file(path: &Path, content: &FileContent, mode: u32) -> io::Result<()> {
    let file = File::create_new(path)?;
    let (mut writer, mut position) = (BufWriter::with_capacity(256 << 10, &file), 0);
    for (offset, bytes) in content.nonzero_pages() {
        if offset != position {
            writer.seek(SeekFrom::Start(offset))?;
        }
        writer.write_all(bytes)?;
        position = offset + bytes.len() as u64;
    }
    writer.flush()?;
    if position != content.size() {
        file.set_len(content.size())?;
    }
    file.set_permissions(Permissions::from_mode(mode & PERMISSION_BITS))?;
    file.set_modified(UNIX_EPOCH + OLD_TIME)
}

fn is_on_tmpfs(dir: &Path) -> bool {
    let Ok(metadata) = fs::metadata(dir) else { return false };
    let device = format!("{}:{}", libc::major(metadata.dev()), libc::minor(metadata.dev()));
    let mounts = fs::read("/proc/self/mountinfo").unwrap_or_default();
    let is_match =
        |line: &str| line.split(' ').nth(2) == Some(device.as_str()) && line.contains(" - tmpfs ");
    String::from_utf8_lossy(&mounts).lines().any(is_match)
}
