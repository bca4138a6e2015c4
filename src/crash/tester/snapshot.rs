//! Copies the contents of the test's directory, so that they can be restored or kept.
//!
//! Every system copies files, directories and permissions. Unix adds symbolic links, hard links and
//! owners. Linux adds holes, FIFOs and extended attributes. The file of a socket stays too, because a stale one can
//! keep a program from starting. Devices are left out.
#![allow(clippy::disallowed_methods, reason = "copies the files of another program")]

use std::collections::HashMap;
use std::fs::{self, File, Metadata};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use super::tree;
use crate::lab::error::{TestError, TestResult};
use crate::sys::scratch::ScratchDir;

/// A private copy of a directory, which is removed on drop.
pub(super) struct Snapshot {
    dir: ScratchDir,
    number: u64,
}

impl Snapshot {
    pub(super) fn of(dir: &Path) -> TestResult<Snapshot> {
        static COUNT: AtomicU64 = AtomicU64::new(0);
        let number = COUNT.fetch_add(1, Ordering::Relaxed);
        let snapshot = Snapshot { dir: ScratchDir::create("snapshot")?, number };
        let path = snapshot.path();
        fs::create_dir(&path).map_err(TestError::file("create", &path))?;
        // The program may have removed the directory, or replaced it with a link.
        if tree::find(dir)?.is_some_and(|found| found.is_dir()) {
            copy_contents(dir, &path)?;
        }
        Ok(snapshot)
    }

    /// The copy has the permissions of the original, so it lies inside the private directory.
    pub(super) fn path(&self) -> PathBuf {
        self.dir.path().join("contents")
    }

    /// No other snapshot of this process has the same number.
    pub(super) fn number(&self) -> u64 {
        self.number
    }
}

impl Drop for Snapshot {
    fn drop(&mut self) {
        // Unlike `ScratchDir`, this function also removes directories that are read-only.
        let _ = tree::remove(&self.path());
    }
}

/// Copies the entries and the attributes of the directory `from` to the empty directory `to`.
pub(super) fn copy_contents(from: &Path, to: &Path) -> TestResult {
    let metadata = tree::inspect(from)?;
    TreeCopy::default().copy_children(from, to, &metadata)?;
    copy_attributes(from, to, &metadata).map_err(TestError::file("copy the attributes of", from))
}

#[derive(Default)]
struct TreeCopy {
    /// The first copy of each file that has several names.
    copies: HashMap<(u64, u64), PathBuf>,
}

impl TreeCopy {
    fn copy_children(&mut self, from: &Path, to: &Path, metadata: &Metadata) -> TestResult {
        tree::with_access(from, metadata, || {
            for child in tree::children(from)? {
                self.copy_entry(&child, &to.join(child.file_name().unwrap_or_default()))?;
            }
            Ok(())
        })
    }

    fn copy_entry(&mut self, from: &Path, to: &Path) -> TestResult {
        let failed = TestError::file("copy", from);
        let metadata = tree::inspect(from)?;
        if metadata.is_dir() {
            fs::create_dir(to).map_err(&failed)?;
            self.copy_children(from, to, &metadata)?;
        } else if metadata.is_file() {
            if tree::has_several_names(&metadata) {
                let first = self.copies.entry(tree::identity(&metadata)).or_insert(to.to_owned());
                if first != to {
                    return fs::hard_link(first, to).map_err(&failed);
                }
            }
            tree::with_access(from, &metadata, || copy_file(from, to, &metadata).map_err(&failed))?;
        } else if !copy_special_file(from, to, &metadata).map_err(&failed)? {
            return Ok(());
        }
        copy_attributes(from, to, &metadata).map_err(&failed)
    }
}

#[cfg(target_os = "linux")]
fn copy_file(from: &Path, to: &Path, metadata: &Metadata) -> io::Result<()> {
    use std::io::{Read, Seek, SeekFrom};
    use std::os::unix::fs::MetadataExt;

    let mut source = File::open(from)?;
    let mut copy = File::create_new(to)?;
    let has_holes = metadata.blocks() * 512 < metadata.len();
    if !has_holes {
        return io::copy(&mut source, &mut copy).map(drop);
    }

    let mut offset = 0;
    while offset < metadata.len()
        && let Some(data) = crate::sys::inodes::next_data(&source, offset)
    {
        source.seek(SeekFrom::Start(data.start))?;
        copy.seek(SeekFrom::Start(data.start))?;
        io::copy(&mut (&source).take(data.end - data.start), &mut copy)?;
        offset = data.end;
    }
    copy.set_len(metadata.len())
}

#[cfg(not(target_os = "linux"))]
fn copy_file(from: &Path, to: &Path, metadata: &Metadata) -> io::Result<()> {
    let mut copy = File::create_new(to)?;
    io::copy(&mut File::open(from)?, &mut copy)?;
    copy.set_modified(metadata.modified()?)
}

/// Copies a symbolic link, a FIFO or the file of a socket. Returns false for an entry that is left out.
#[cfg(unix)]
fn copy_special_file(from: &Path, to: &Path, metadata: &Metadata) -> io::Result<bool> {
    use std::os::unix::fs::{FileTypeExt, symlink};

    if metadata.is_symlink() {
        symlink(fs::read_link(from)?, to)?;
        return Ok(true);
    }
    let is_fifo = metadata.file_type().is_fifo();
    if !is_fifo && !metadata.file_type().is_socket() {
        return Ok(false);
    }
    cfg_select! {
        target_os = "linux" => {
            use crate::sys::inodes::{create_fifo, create_stale_socket};
            if is_fifo { create_fifo(to) } else { create_stale_socket(to) }.map(|()| true)
        }
        // A socket's file holds no data, so a link serves as a copy wherever one can be made.
        _ => {
            if is_fifo {
                return Err(io::Error::other("only Linux can copy a FIFO"));
            }
            Ok(fs::hard_link(from, to).is_ok())
        }
    }
}

#[cfg(not(unix))]
fn copy_special_file(_: &Path, _: &Path, _: &Metadata) -> io::Result<bool> {
    Err(io::Error::other("only Unix can copy a link"))
}

#[cfg_attr(not(target_os = "linux"), allow(unused_variables, reason = "only Linux reads `from`"))]
fn copy_attributes(from: &Path, to: &Path, metadata: &Metadata) -> io::Result<()> {
    cfg_select! {
        target_os = "linux" => {
            crate::sys::inodes::copy_extended_attributes(from, to);
            tree::attributes::set(to, tree::attributes::of(metadata))
        }
        _ => {
            if metadata.is_symlink() {
                return Ok(());
            }
            #[cfg(unix)]
            {
                use std::os::unix::fs::{MetadataExt, chown};
                // Only root can give a file away.
                let _ = chown(to, Some(metadata.uid()), Some(metadata.gid()));
            }
            fs::set_permissions(to, metadata.permissions())
        }
    }
}
