//! The directory of a crash test: the store that is killed, the copy that is checked, and checkpoints.
//!
//! Invariants:
//! - Only workers open the store itself. So it stays as the kills left it, each recovery runs in a
//!   worker that may also be killed, and after a violation the store is the evidence.
//! - A directory is used only if it does not exist, is empty, or has the marker of an earlier crash
//!   test. It is never used if it holds the artifact of a violation.

use std::io;
use std::path::{Path, PathBuf};

use super::store_origin::{self, StoreOrigin};
use crate::inspect::frames::FileExpectation;
use crate::inspect::manifest::{ManifestItem, read_manifest};
use crate::vfs::os::OsVfs;
use crate::vfs::{self, Access, Lock, Vfs};
use crate::{Db, Error, Options, Result};

/// The maximum size of a file to copy. The test stores have much smaller files.
const COPY_MAX: u64 = 256 << 20;

/// The file that marks a crash test's directory.
const MARKER_FILE: &str = "beach-crash";

/// The content of the marker file.
const MARKER_TEXT: &[u8] = b"The next run of beach-crash deletes the stores in this directory.\n";

/// The maximum number of checkpoints that a worker creates.
pub(super) const CHECKPOINT_SLOTS: u64 = 4;

/// A function that removes an empty directory. `Vfs` has no such call, so the caller supplies it.
pub(crate) type RemoveDir = fn(&Path) -> io::Result<()>;

/// The directory of a kill test.
#[derive(Clone, Debug)]
pub(crate) struct TestDir {
    dir: PathBuf,
    vfs: OsVfs,
}

/// Returns options with tiny thresholds, which cause frequent flushes, compactions, WAL rotations,
/// WAL growth and manifest rollovers.
#[must_use]
pub fn tiny_options() -> Options {
    Options::new()
        .memtable_size(48 << 10)
        .table_size(24 << 10)
        .log_size(8 << 10)
        .manifest_size(16 << 10)
        .memory_size(4 << 20)
        .open_files_max(16)
}

impl TestDir {
    pub(crate) fn new(dir: &Path) -> TestDir {
        TestDir { dir: dir.to_owned(), vfs: OsVfs }
    }

    pub(crate) fn store(&self) -> PathBuf {
        self.dir.join("store")
    }

    /// The copy of the user's store that no worker opens.
    pub(super) fn original(&self) -> PathBuf {
        self.dir.join("copied-store")
    }

    pub(super) fn origin(&self) -> Result<StoreOrigin> {
        let is_copy = self.has_current(&self.original())?;
        Ok(if is_copy { StoreOrigin::Copied } else { StoreOrigin::New })
    }

    /// Copies the user's store. A hard link would let the test harm that store.
    pub(super) fn import(&self, source: &Db) -> Result<()> {
        // The store may be private, and each of the later copies shows its data.
        #[cfg(all(feature = "cli", not(target_family = "wasm")))]
        crate::sys::scratch::make_private(&self.dir)
            .map_err(|error| Error::io("change the permissions of", &self.dir, error))?;
        source.checkpoint_without_links(&self.original())?;
        Db::open_read_only(self.original())?.checkpoint(self.store())?;
        store_origin::prepare(&self.store())
    }

    pub(crate) fn copy(&self) -> PathBuf {
        self.dir.join("copy")
    }

    pub(crate) fn checkpoint(&self, slot: u64) -> PathBuf {
        self.dir.join(format!("checkpoint-{slot}"))
    }

    pub(crate) fn artifact(&self) -> PathBuf {
        self.dir.join("artifact.json")
    }

    /// Claims the directory, and removes the stores of an earlier test. The lock keeps other tests out.
    pub(crate) fn begin(&self) -> Result<Box<dyn Lock>> {
        let refused = |why: &str| {
            Err(Error::InvalidArgument(format!(
                "{} {why}; choose another directory",
                self.dir.display()
            )))
        };

        self.vfs.create_dir_all(&self.dir)?;
        if self.vfs.exists(&self.artifact())? {
            return refused("holds the evidence of an earlier violation (artifact.json)");
        }
        if !self.is_empty(&self.dir)? && (!self.has_marker()? || self.has_linked_store()) {
            return refused("holds files that do not belong to a crash test");
        }

        let lock = match self.vfs.lock(&self.dir.join(MARKER_FILE), MARKER_TEXT) {
            Err(Error::Locked { .. }) => return refused("is in use by another test"),
            locked => locked?,
        };
        self.wipe_all()?;
        Ok(lock)
    }

    /// Whether a crash test has marked the directory. The name alone is no proof, because the
    /// program, a link to it or a user's directory may have that name too.
    fn has_marker(&self) -> Result<bool> {
        let marker = self.dir.join(MARKER_FILE);
        if marker.is_symlink() || !marker.is_file() {
            return Ok(false);
        }
        if self.vfs.open(&marker, Access::Read)?.size()? > MARKER_TEXT.len() as u64 {
            return Ok(false);
        }

        // Older programs leave an empty marker, and so does a kill before the text is written.
        let text = self.read(&marker)?;
        Ok(text.is_empty() || text == MARKER_TEXT)
    }

    /// Whether a symbolic link has the name of one of the test's stores. Wiping such a store would
    /// delete files outside the test's directory.
    fn has_linked_store(&self) -> bool {
        let mut checkpoints = (0..CHECKPOINT_SLOTS).map(|slot| self.checkpoint(slot));
        self.store().is_symlink()
            || self.original().is_symlink()
            || self.copy().is_symlink()
            || checkpoints.any(|checkpoint| checkpoint.is_symlink())
    }

    /// Removes the store, its copies, and the checkpoints.
    pub(super) fn wipe_all(&self) -> Result<()> {
        self.wipe(&self.store())?;
        self.wipe(&self.original())?;
        self.wipe(&self.copy())?;
        self.wipe_checkpoints()
    }

    /// Removes the store's empty directory. It may not exist if the worker was killed early.
    pub(super) fn remove_store(&self, remove_dir: RemoveDir) -> Result<io::Result<()>> {
        let store = self.store();
        Ok(if self.vfs.exists(&store)? { remove_dir(&store) } else { Ok(()) })
    }

    pub(super) fn wipe_checkpoints(&self) -> Result<()> {
        for slot in 0..CHECKPOINT_SLOTS {
            self.wipe(&self.checkpoint(slot))?;
        }
        Ok(())
    }

    /// Removes the files in a directory, but not the directory.
    pub(super) fn wipe(&self, dir: &Path) -> Result<()> {
        for name in self.names(dir)? {
            self.vfs.remove(&dir.join(name))?;
        }
        Ok(())
    }

    /// Copies the store as it is. SSTables are immutable, so they are hard-linked. Older manifests
    /// are skipped, because opening never reads them.
    pub(super) fn copy_store(&self) -> Result<()> {
        let from = self.store();
        let to = self.copy();
        self.wipe(&to)?;
        self.vfs.create_dir_all(&to)?;

        let current = from.join("CURRENT");
        let current = if self.vfs.exists(&current)? { self.read(&current)? } else { Vec::new() };
        let current = current.split(|byte| *byte == b' ').next().unwrap_or_default();
        for name in self.names(&from)? {
            let is_past = name.starts_with("MANIFEST-") && name.as_bytes() < current;
            if is_past || name == "LOCK" {
                continue;
            }

            let from = from.join(&name);
            let to = to.join(&name);
            if name.ends_with(".sst") {
                match self.vfs.link(&from, &to) {
                    Ok(()) => continue,
                    Err(error) if vfs::cannot_link(&error) => {}
                    Err(error) => return Err(error),
                }
            }
            self.write(&to, &self.read(&from)?)?;
        }
        Ok(())
    }

    fn read(&self, path: &Path) -> Result<Vec<u8>> {
        vfs::read_all(&*self.vfs.open(path, Access::Read)?, COPY_MAX)
    }

    pub(crate) fn write(&self, path: &Path, bytes: &[u8]) -> Result<()> {
        self.vfs.create(path)?.write_at(bytes, 0)
    }

    /// Lists the file names in a directory. Returns an empty list if the directory does not exist.
    fn names(&self, dir: &Path) -> Result<Vec<String>> {
        if self.vfs.exists(dir)? { self.vfs.list(dir) } else { Ok(Vec::new()) }
    }

    pub(crate) fn is_empty(&self, dir: &Path) -> Result<bool> {
        Ok(self.names(dir)?.is_empty())
    }

    /// Whether the directory holds a store, possibly a corrupt one.
    pub(super) fn has_current(&self, dir: &Path) -> Result<bool> {
        self.vfs.exists(&dir.join("CURRENT"))
    }

    /// Calls `visit` with the reason of each edit in the store's manifests.
    pub(crate) fn edits(&self, visit: &mut dyn FnMut(String)) -> Result<()> {
        let dir = self.store();
        for name in self.names(&dir)?.iter().filter(|name| name.starts_with("MANIFEST-")) {
            let file = self.vfs.open(&dir.join(name), Access::Read)?;
            let read = read_manifest::<Error>(&*file, &FileExpectation::default(), &mut |item| {
                if let ManifestItem::Frame(edit) = item
                    && let Some(edit) = edit.edit
                {
                    visit(edit.reason.to_string());
                }
                Ok(())
            });
            match read {
                // A kill may leave an unfinished manifest.
                Ok(_) | Err(Error::NotOurs { .. } | Error::Corruption(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

#[cfg(test)]
#[allow(clippy::disallowed_methods, reason = "these tests prepare files")]
mod tests {
    use super::*;

    /// An unrelated directory is rejected, and so is a directory with the artifact of a violation.
    #[test]
    fn only_an_empty_or_reusable_directory_is_accepted() {
        let home = tempfile::tempdir().unwrap();
        let theirs = home.path().join("theirs");
        let ours = home.path().join("ours");
        std::fs::create_dir(&theirs).unwrap();
        std::fs::write(theirs.join("letter"), "dear").unwrap();
        assert!(matches!(TestDir::new(&theirs).begin(), Err(Error::InvalidArgument(_))));

        let test_dir = TestDir::new(&ours);
        let lock = test_dir.begin().unwrap();
        assert!(test_dir.begin().is_err(), "a running test keeps its directory");
        drop(lock);
        test_dir.begin().unwrap();
        std::fs::write(test_dir.artifact(), "{}").unwrap();
        assert!(matches!(test_dir.begin(), Err(Error::InvalidArgument(_))));
    }

    /// Puts a file into the test's `store`, lets `make_marker` create the entry with the marker's
    /// name, and returns whether a test then claims the directory.
    fn is_claimed_with(make_marker: impl FnOnce(&Path) -> io::Result<()>) -> bool {
        let home = tempfile::tempdir().unwrap();
        let test_dir = TestDir::new(home.path());
        let data = test_dir.store().join("000001.wal");
        std::fs::create_dir(test_dir.store()).unwrap();
        std::fs::write(&data, "data").unwrap();
        make_marker(&home.path().join(MARKER_FILE)).unwrap();

        let is_claimed = match test_dir.begin() {
            Ok(_) => true,
            Err(Error::InvalidArgument(_)) => false,
            Err(error) => panic!("{error}"),
        };
        assert_eq!(data.exists(), !is_claimed);
        is_claimed
    }

    #[test]
    fn only_a_regular_file_with_the_text_or_without_text_is_a_marker() {
        assert!(is_claimed_with(|marker| std::fs::write(marker, MARKER_TEXT)));
        assert!(is_claimed_with(|marker| std::fs::write(marker, "")));

        assert!(!is_claimed_with(|marker| std::fs::write(marker, "#!/bin/sh\n")));
        assert!(!is_claimed_with(|marker| std::fs::write(marker, [0x7f; 4096])));
        assert!(!is_claimed_with(|marker| std::fs::create_dir(marker)));
        #[cfg(unix)]
        assert!(!is_claimed_with(|marker| {
            std::fs::write(marker.with_file_name("empty"), "")?;
            std::os::unix::fs::symlink("empty", marker)
        }));
    }

    #[test]
    #[cfg(unix)]
    fn a_link_to_another_store_is_not_wiped() {
        assert!(!is_claimed_with(|marker| {
            std::fs::write(marker, MARKER_TEXT)?;
            std::os::unix::fs::symlink("store", marker.with_file_name("checkpoint-3"))
        }));
    }

    /// Removing the store's directory succeeds whether or not it exists.
    #[test]
    fn removing_a_store_succeeds_even_if_it_is_absent() {
        let home = tempfile::tempdir().unwrap();
        let test_dir = TestDir::new(home.path());
        for made in [true, false] {
            test_dir.remove_store(|dir| std::fs::remove_dir(dir)).unwrap().unwrap();
            if made {
                std::fs::create_dir(test_dir.store()).unwrap();
            }
        }
        assert!(!test_dir.store().exists());
    }

    /// The copy opens with the store's content, and changing it leaves the store unchanged.
    #[test]
    fn a_copy_is_independent_of_the_store() {
        let home = tempfile::tempdir().unwrap();
        let test_dir = TestDir::new(home.path());
        let db = tiny_options().open(test_dir.store()).unwrap();
        db.put("a", "1").unwrap();
        db.flush().unwrap();
        db.put("b", "2").unwrap();

        test_dir.copy_store().unwrap();
        let copy = tiny_options().open(test_dir.copy()).unwrap();
        assert!(!copy.recovery().clean);
        copy.put("a", "3").unwrap();
        copy.compact::<&str, _>(..).unwrap();
        copy.close().unwrap();

        assert_eq!(
            crate::lab::model::tool_checks::corruption_in(&OsVfs, &test_dir.copy()).unwrap(),
            None
        );
        assert_eq!(db.get("a").unwrap().as_deref(), Some(&b"1"[..]));
        assert_eq!(db.get("b").unwrap().as_deref(), Some(&b"2"[..]));

        let mut reasons = Vec::new();
        test_dir.edits(&mut |reason| reasons.push(reason)).unwrap();
        assert!(reasons.contains(&"flush".to_owned()), "{reasons:?}");
    }
}
