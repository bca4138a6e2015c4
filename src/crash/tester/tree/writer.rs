//! Writes a disk state into a real directory.
//!
//! Invariant: no existing file is opened for writing. A file is removed and created again, so a hard
//! link cannot carry a write to a file outside the directory.

use std::collections::HashMap;
use std::fs::{self, File, Metadata};
use std::io::{self, BufWriter, Seek, SeekFrom, Write};
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use super::{Stamp, attributes, children, grant_access, inspect, remove};
use crate::crash::states::{Attributes, DiskEntry, DiskState, EntryKind, NodeId};
use crate::lab::error::{TestError, TestResult};
use crate::sys::inodes::create_fifo;
use crate::vfs::sim::FileContent;

/// A write changes a file's modification time unless that time is this close to the present.
const CLOCK_TICK: Duration = Duration::from_millis(20);
/// The same limit for a file system that keeps only whole seconds.
const COARSE_CLOCK_TICK: Duration = Duration::from_secs(2);

/// Where times are unreliable, a file up to this size is reused if its bytes are unchanged.
const COMPARED_SIZE_MAX: u64 = 1 << 20;

/// Everything that must be equal for an entry of one state to serve in the next state.
#[derive(PartialEq, Eq)]
enum Version {
    Directory(NodeId),
    File { node: NodeId, hash: u64, attributes: Attributes, is_allocated: bool },
}

/// Builds one state after another in a directory, and reuses the entries that have not changed.
pub(crate) struct TreeWriter {
    root: PathBuf,
    /// Whether every write changes a file's timestamps. On tmpfs, a write through a mapping may not.
    has_reliable_times: bool,
    /// The entries of the previous state that can be reused, by their full paths.
    written: HashMap<PathBuf, (Version, Stamp)>,
}

impl TreeWriter {
    /// `root` must be an existing directory.
    pub(crate) fn new(root: PathBuf) -> TreeWriter {
        TreeWriter { has_reliable_times: !is_on_tmpfs(&root), root, written: HashMap::new() }
    }

    /// Makes the directory hold exactly this state.
    pub(crate) fn write(&mut self, disk: &DiskState) -> TestResult {
        let entries: Vec<(PathBuf, &DiskEntry)> =
            disk.entries.iter().map(|entry| (self.root.join(&entry.path), entry)).collect();
        let wanted = self.take_reusable(&entries);
        let mut kept_entries = HashMap::new();
        prune(&self.root, &wanted, &mut kept_entries)?;

        let mut first_names: HashMap<NodeId, &Path> =
            kept_entries.iter().map(|(path, node)| (*node, path.as_path())).collect();
        for (path, entry) in entries.iter().filter(|(path, _)| !kept_entries.contains_key(path)) {
            let created = match (&entry.kind, first_names.get(&entry.node)) {
                (EntryKind::Directory, _) => fs::create_dir(path),
                (_, Some(first_name)) => fs::hard_link(first_name, path),
                (EntryKind::File(content), None) => write_file(path, content, entry.is_allocated),
                (EntryKind::Symlink(target), None) => symlink(target, path),
                (EntryKind::Fifo, None) => create_fifo(path),
            };
            created.map_err(TestError::file("create", path))?;
            first_names.entry(entry.node).or_insert(path.as_path());
        }

        // Children come first, because the permissions of a directory may deny access to them.
        for (path, entry) in entries.into_iter().rev() {
            let metadata = restore_attributes(&path, entry.attributes)?;
            if let Some(version) = version(entry)
                && (metadata.is_dir() || shows_next_write(&metadata))
            {
                self.written.insert(path, (version, Stamp::of(&metadata)));
            }
        }
        restore_attributes(&self.root, disk.root)?;
        Ok(())
    }

    /// Forgets the previous state, and returns its entries that `entries` contains unchanged.
    fn take_reusable(
        &mut self,
        entries: &[(PathBuf, &DiskEntry)],
    ) -> HashMap<PathBuf, (NodeId, Stamp)> {
        let mut previous = std::mem::take(&mut self.written);
        let mut reusable = HashMap::new();
        for (path, entry) in entries {
            let Some((old_version, stamp)) = previous.remove(path) else { continue };
            let is_same = Some(old_version) == version(entry)
                && (self.has_reliable_times || has_same_bytes(path, &stamp, entry));
            if is_same {
                reusable.insert(path.clone(), (entry.node, stamp));
            }
        }
        reusable
    }
}

/// Returns `None` for a symbolic link or a FIFO, which is never reused.
fn version(entry: &DiskEntry) -> Option<Version> {
    let DiskEntry { node, attributes, is_allocated, .. } = *entry;
    match &entry.kind {
        EntryKind::File(content) => {
            Some(Version::File { node, hash: content.hash(), attributes, is_allocated })
        }
        EntryKind::Directory => Some(Version::Directory(node)),
        EntryKind::Symlink(_) | EntryKind::Fifo => None,
    }
}

/// Whether a write from now on would give the file another modification time.
fn shows_next_write(file: &Metadata) -> bool {
    let Ok(modified) = file.modified() else { return false };
    let distance = match SystemTime::now().duration_since(modified) {
        Ok(age) => age,
        Err(ahead) => ahead.duration(),
    };
    let tick = if file.ctime_nsec() == 0 { COARSE_CLOCK_TICK } else { CLOCK_TICK };
    distance > tick
}

/// Whether the entry is not a file, or is still the stamped file and has the right bytes.
fn has_same_bytes(path: &Path, stamp: &Stamp, entry: &DiskEntry) -> bool {
    let EntryKind::File(content) = &entry.kind else { return true };
    // A larger file may be sparse, and is then written faster than it is read.
    content.size() <= COMPARED_SIZE_MAX
        && inspect(path).is_ok_and(|found| Stamp::of(&found) == *stamp)
        && fs::read(path).is_ok_and(|bytes| bytes == content.to_vec())
}

/// Gives an entry these attributes, and returns its metadata.
fn restore_attributes(path: &Path, wanted: Attributes) -> TestResult<Metadata> {
    let metadata = inspect(path)?;
    if attributes::of(&metadata) == wanted {
        return Ok(metadata);
    }
    attributes::set(path, wanted).map_err(TestError::file("restore the attributes of", path))?;
    inspect(path)
}

/// Removes everything below `dir`, except for the `wanted` entries that still have their stamps.
/// Adds those entries to `kept`. A mount changes the stamp of its mount point.
fn prune(
    dir: &Path,
    wanted: &HashMap<PathBuf, (NodeId, Stamp)>,
    kept: &mut HashMap<PathBuf, NodeId>,
) -> TestResult {
    grant_access(dir)?;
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

/// Creates a file. Unless it must be allocated, each page of zeros becomes a hole.
fn write_file(path: &Path, content: &FileContent, is_allocated: bool) -> io::Result<()> {
    let mut file = File::create_new(path)?;
    if is_allocated {
        return file.write_all(&content.to_vec());
    }

    let mut writer = BufWriter::with_capacity(256 << 10, &file);
    let mut position = 0;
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
    Ok(())
}

fn is_on_tmpfs(dir: &Path) -> bool {
    let Ok(metadata) = fs::metadata(dir) else { return false };
    let device = format!("{}:{}", libc::major(metadata.dev()), libc::minor(metadata.dev()));
    let mounts = fs::read("/proc/self/mountinfo").unwrap_or_default();
    let is_match =
        |line: &str| line.split(' ').nth(2) == Some(device.as_str()) && line.contains(" - tmpfs ");
    String::from_utf8_lossy(&mounts).lines().any(is_match)
}
