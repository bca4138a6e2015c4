//! The contents of the simulated disk, without locks, handles or hooks.
//!
//! Invariants, for every file and every directory:
//!
//! - `live` is `durable` with `pending` applied in order. The exception is a file with `lost` set:
//!   writes that a failed sync dropped stay in `live` until they are overwritten.
//! - Sequence numbers ascend in `pending`, across all files and all directories.
//! - A file is kept as long as a name (durable, live or pending) or an open handle refers to it.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

use crate::vfs::Errno;
use xxhash_rust::xxh3::xxh3_64;

use super::content::{FileContent, mix};

/// Identifies a file, whatever its names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Inode(pub(super) u64);

/// The directories by normalised path (`""` is the root, then `"db"`, `"db/sub"`), and the files by
/// inode.
///
/// Cheap to clone: one pointer per directory and file.
#[derive(Clone, Debug)]
pub(super) struct Disk {
    pub(super) dirs: BTreeMap<String, Arc<Dir>>,
    pub(super) files: BTreeMap<Inode, Arc<FileState>>,
    next_inode: u64,
    next_seq: u64,
    /// Whether file contents never become durable, so that their changes need not be kept.
    pub(super) is_volatile: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DirEntry {
    File(Inode),
    Dir,
}

impl DirEntry {
    pub(super) fn inode(&self) -> Option<Inode> {
        if let DirEntry::File(inode) = self { Some(*inode) } else { None }
    }
}

pub(super) type Names = BTreeMap<String, DirEntry>;

#[derive(Clone, Debug, Default)]
pub(super) struct Dir {
    pub(super) live: Names,
    pub(super) durable: Names,
    pub(super) pending: Vec<NameChange>,
}

/// A name that was added to or removed from a directory. The two halves of a rename share a sequence number.
#[derive(Clone, Debug)]
pub(super) struct NameChange {
    pub(super) seq: u64,
    pub(super) cause: NameOp,
    pub(super) name: String,
    pub(super) entry: DirEntry,
    /// Whether the name was added.
    pub(super) link: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NameOp {
    Create,
    Rename,
    Remove,
}

#[derive(Clone, Debug, Default)]
pub(super) struct FileState {
    pub(super) live: Arc<FileContent>,
    pub(super) durable: Arc<FileContent>,
    pub(super) pending: Vec<DataChange>,
    /// Whether a failed sync has dropped writes. If so, `live` includes data that will never be
    /// durable.
    pub(super) lost: bool,
}

/// A change of a file's content since its last sync.
#[derive(Clone, Debug)]
pub(super) struct DataChange {
    pub(super) seq: u64,
    pub(super) op: DataOp,
}

#[derive(Clone, Debug)]
pub(super) enum DataOp {
    Write { offset: u64, bytes: Arc<[u8]> },
    SetSize(u64),
}

impl DataOp {
    pub(super) fn apply(&self, content: &mut FileContent) {
        match self {
            DataOp::Write { offset, bytes } => content.write_at(bytes, *offset),
            DataOp::SetSize(size) => content.set_size(*size),
        }
    }
}

impl FileState {
    /// A file with nothing pending.
    pub(super) fn durable(content: Arc<FileContent>) -> FileState {
        FileState { live: Arc::clone(&content), durable: content, ..FileState::default() }
    }

    fn sync(&mut self) {
        if self.lost {
            let durable = Arc::make_mut(&mut self.durable);
            for change in &self.pending {
                change.op.apply(durable);
            }
        } else {
            self.durable = Arc::clone(&self.live);
        }
        self.pending.clear();
    }
}

impl NameChange {
    pub(super) fn apply(&self, names: &mut Names) {
        if self.link {
            names.insert(self.name.clone(), self.entry);
        } else {
            names.remove(&self.name);
        }
    }
}

impl Dir {
    /// A directory with nothing pending.
    pub(super) fn durable(names: Names) -> Dir {
        Dir { live: names.clone(), durable: names, pending: Vec::new() }
    }
}

impl Default for Disk {
    /// An empty disk: a root directory.
    fn default() -> Disk {
        let dirs = BTreeMap::from([(String::new(), Arc::default())]);
        Disk { dirs, files: BTreeMap::new(), next_inode: 1, next_seq: 1, is_volatile: false }
    }
}

impl Disk {
    /// Returns an empty disk, without even a root directory, that continues this disk's inode and
    /// sequence counters.
    pub(super) fn blank(&self) -> Disk {
        Disk { dirs: BTreeMap::new(), files: BTreeMap::new(), ..*self }
    }

    pub(super) fn find(&self, path: &Path) -> io::Result<DirEntry> {
        match split(path) {
            Some((dir, name)) => {
                self.dir(&dir)?.live.get(&name).copied().ok_or(Errno::NOENT.into())
            }
            None => Ok(DirEntry::Dir),
        }
    }

    pub(super) fn find_file(&self, path: &Path) -> io::Result<Inode> {
        self.find(path)?.inode().ok_or(Errno::ISDIR.into())
    }

    /// Returns the state of the file with this inode.
    pub(super) fn file(&self, inode: Inode) -> io::Result<&FileState> {
        self.files.get(&inode).map(Arc::as_ref).ok_or(Errno::NOENT.into())
    }

    pub(super) fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        match self.find(path)? {
            DirEntry::Dir => Ok(self.dir(&normalize(path))?.live.keys().cloned().collect()),
            DirEntry::File(_) => Err(Errno::NOTDIR.into()),
        }
    }

    pub(super) fn create(&mut self, path: &Path) -> io::Result<Inode> {
        let inode = Inode(self.next_inode);
        self.add(path, DirEntry::File(inode))?;
        self.next_inode += 1;
        self.files.insert(inode, Arc::default());
        Ok(inode)
    }

    /// Adds a name that is not there yet.
    fn add(&mut self, path: &Path, entry: DirEntry) -> io::Result<()> {
        let (dir, name) = split(path).ok_or(Errno::EXIST)?;
        if self.dir(&dir)?.live.contains_key(&name) {
            return Err(Errno::EXIST.into());
        }
        let seq = self.seq();
        self.change(&dir, NameChange { seq, cause: NameOp::Create, name, entry, link: true })
    }

    /// Makes one directory in an existing one.
    pub(super) fn create_dir(&mut self, path: &Path) -> io::Result<()> {
        let (dir, name) = split(path).ok_or(Errno::EXIST)?;
        let seq = self.seq();
        let change =
            NameChange { seq, cause: NameOp::Create, name, entry: DirEntry::Dir, link: true };
        self.change(&dir, change)?;
        self.dirs.insert(normalize(path), Arc::default());
        Ok(())
    }

    pub(super) fn rename(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        let entry = DirEntry::File(self.find_file(from)?);
        let (from_dir, from_name) = split(from).ok_or(Errno::ISDIR)?;
        let (to_dir, to_name) = split(to).ok_or(Errno::ISDIR)?;
        match self.dir(&to_dir)?.live.get(&to_name) {
            Some(DirEntry::Dir) => return Err(Errno::ISDIR.into()),
            // Both names refer to the same file: nothing to do, as on a real disk.
            Some(target) if *target == entry => return Ok(()),
            _ => {}
        }

        let seq = self.seq();
        let cause = NameOp::Rename;
        self.change(&to_dir, NameChange { seq, cause, name: to_name, entry, link: true })?;
        self.change(&from_dir, NameChange { seq, cause, name: from_name, entry, link: false })
    }

    /// Creates a hard link. A power loss treats it like any other new name.
    pub(super) fn link(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        self.add(to, DirEntry::File(self.find_file(from)?))
    }

    pub(super) fn remove(&mut self, path: &Path) -> io::Result<()> {
        let entry = DirEntry::File(self.find_file(path)?);
        let (dir, name) = split(path).ok_or(Errno::ISDIR)?;
        let seq = self.seq();
        self.change(&dir, NameChange { seq, cause: NameOp::Remove, name, entry, link: false })
    }

    pub(super) fn write(&mut self, inode: Inode, bytes: &[u8], offset: u64) -> io::Result<()> {
        offset.checked_add(bytes.len() as u64).ok_or(Errno::FBIG)?;
        self.change_file(inode, DataOp::Write { offset, bytes: bytes.into() })
    }

    pub(super) fn set_size(&mut self, inode: Inode, size: u64) -> io::Result<()> {
        self.change_file(inode, DataOp::SetSize(size))
    }

    fn change_file(&mut self, inode: Inode, op: DataOp) -> io::Result<()> {
        let seq = self.seq();
        let is_kept = !self.is_volatile;
        let file = self.file_mut(inode)?;
        op.apply(Arc::make_mut(&mut file.live));
        if is_kept {
            file.pending.push(DataChange { seq, op });
        }
        Ok(())
    }

    pub(super) fn sync(&mut self, inode: Inode) -> io::Result<()> {
        if self.is_volatile {
            // A volatile disk makes nothing durable, but the file must exist.
            self.file(inode)?;
        } else {
            self.file_mut(inode)?.sync();
        }
        Ok(())
    }

    pub(super) fn sync_dir(&mut self, path: &Path) -> io::Result<()> {
        let dir = self.dir_mut(&normalize(path))?;
        dir.durable = dir.live.clone();
        dir.pending.clear();
        Ok(())
    }

    /// Simulates a failed sync: the writes since the last sync will never be durable.
    pub(super) fn lose_pending(&mut self, inode: Inode) -> io::Result<()> {
        let file = self.file_mut(inode)?;
        file.lost |= !file.pending.is_empty();
        file.pending.clear();
        Ok(())
    }

    /// Writes a file with durable content and a durable name, replacing any existing content.
    pub(super) fn install(&mut self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        let first_seq = self.next_seq;
        let inode = match self.find_file(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                for dir in missing_dirs(self, path.parent().unwrap_or(Path::new("")))? {
                    self.create_dir(&dir)?;
                }
                self.create(path)?
            }
            found => found?,
        };
        *self.file_mut(inode)? = FileState::durable(Arc::new(FileContent::from_bytes(bytes)));

        // Make the names of the file and of all its ancestors durable.
        let mut entry = DirEntry::File(inode);
        let mut path = path;
        while let Some((dir, name)) = split(path) {
            let dir = self.dir_mut(&dir)?;
            dir.durable.insert(name, entry);
            // Drop the pending entries that this call created, because they were just made durable.
            dir.pending.retain(|change| change.seq < first_seq);
            entry = DirEntry::Dir;
            path = path.parent().unwrap_or(Path::new(""));
        }
        Ok(())
    }

    /// Drops the files that nothing refers to.
    pub(super) fn sweep(&mut self, is_open: impl Fn(Inode) -> bool) {
        let mut used = BTreeSet::new();
        for dir in self.dirs.values() {
            let pending = dir.pending.iter().map(|change| &change.entry);
            let entries = dir.live.values().chain(dir.durable.values()).chain(pending);
            used.extend(entries.filter_map(DirEntry::inode));
        }
        self.files.retain(|inode, _| used.contains(inode) || is_open(*inode));
    }

    /// All live files, by path.
    pub(super) fn live_files(&self) -> impl Iterator<Item = (PathBuf, &FileState)> {
        self.dirs.iter().flat_map(move |(dir, state)| {
            state.live.iter().filter_map(move |(name, entry)| {
                let file = self.files.get(&entry.inode()?)?;
                Some((Path::new("/").join(dir).join(name), file.as_ref()))
            })
        })
    }

    /// The number of unsynced changes to directory entries and file contents, which a power loss
    /// may undo.
    pub(super) fn pending_count(&self) -> usize {
        let names: usize = self.dirs.values().map(|dir| dir.pending.len()).sum();
        names + self.files.values().map(|file| file.pending.len()).sum::<usize>()
    }

    /// Returns a hash of the live names and bytes, ignoring entries that are named `excluded`.
    pub(super) fn hash(&self, excluded: &str) -> u64 {
        let mut hash = 0;
        for (dir, state) in &self.dirs {
            hash = mix(hash, xxh3_64(dir.as_bytes()));
            for (name, entry) in state.live.iter().filter(|(name, _)| name.as_str() != excluded) {
                let of_file = |inode| self.files.get(&inode).map_or(0, |file| file.live.hash());
                hash = mix(mix(hash, xxh3_64(name.as_bytes())), entry.inode().map_or(1, of_file));
            }
        }
        hash
    }

    fn seq(&mut self) -> u64 {
        self.next_seq += 1;
        self.next_seq - 1
    }

    fn dir(&self, key: &str) -> io::Result<&Dir> {
        self.dirs.get(key).map(Arc::as_ref).ok_or(Errno::NOENT.into())
    }

    fn dir_mut(&mut self, key: &str) -> io::Result<&mut Dir> {
        self.dirs.get_mut(key).map(Arc::make_mut).ok_or(Errno::NOENT.into())
    }

    fn file_mut(&mut self, inode: Inode) -> io::Result<&mut FileState> {
        self.files.get_mut(&inode).map(Arc::make_mut).ok_or(Errno::NOENT.into())
    }

    fn change(&mut self, dir: &str, change: NameChange) -> io::Result<()> {
        let dir = self.dir_mut(dir)?;
        change.apply(&mut dir.live);
        dir.pending.push(change);
        Ok(())
    }
}

/// The missing directories on `path`, outermost first, including `path` itself.
pub(super) fn missing_dirs(disk: &Disk, path: &Path) -> io::Result<Vec<PathBuf>> {
    let mut missing = Vec::new();
    for dir in path.ancestors() {
        match disk.find(dir) {
            Ok(DirEntry::Dir) => break,
            Ok(DirEntry::File(_)) => return Err(Errno::NOTDIR.into()),
            Err(_) => missing.push(dir.to_owned()),
        }
    }
    missing.reverse();
    Ok(missing)
}

/// Normalises a path by removing its root and resolving `.` and `..`. The current directory of a
/// simulated disk is its root.
fn normalize(path: &Path) -> String {
    let mut parts: Vec<String> = Vec::new();
    for component in path.components() {
        match component {
            Component::Normal(part) => parts.push(part.to_string_lossy().into_owned()),
            Component::ParentDir => {
                parts.pop();
            }
            Component::Prefix(_) | Component::RootDir | Component::CurDir => {}
        }
    }
    parts.join("/")
}

/// Splits a path into its directory and its file name. Returns `None` for the root.
fn split(path: &Path) -> Option<(String, String)> {
    let path = normalize(path);
    match path.rsplit_once('/') {
        Some((dir, name)) => Some((dir.to_owned(), name.to_owned())),
        None if path.is_empty() => None,
        None => Some((String::new(), path)),
    }
}
