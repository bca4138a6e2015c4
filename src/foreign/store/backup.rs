//! The directory layout of RocksDB's backup engine.
//!
//! Backup `N` has its manifest, options and WALs in `private/N`. Its SSTables and blob files are in
//! a directory that all backups share. The text file `meta/N` lists all files of the backup, and
//! exists only once the backup is complete.

use std::path::{Path, PathBuf};

use super::files::ForeignName;
use crate::error::Result;
use crate::format::filename;
use crate::vfs::{self, Access, Vfs};

/// The number of bytes that are read from a list of files. Each file takes about 80 bytes.
const LIST_SIZE_MAX: u64 = 64 << 20;

/// One backup in a backup directory.
#[derive(Debug)]
pub(super) struct Backup {
    root: PathBuf,
    id: u32,
}

impl Backup {
    /// Returns the newest complete backup if `root` is a backup directory.
    pub(super) fn newest_in(vfs: &dyn Vfs, root: &Path) -> Option<Backup> {
        let names = vfs.list(&root.join("meta")).ok()?;
        let id = names.iter().filter_map(|it| it.parse().ok()).max()?;
        let backup = Backup { root: root.to_owned(), id };
        let is_store = vfs.exists(&root.join(filename::CURRENT)).ok()?;
        (!is_store && vfs.exists(&backup.private_dir()).ok()?).then_some(backup)
    }

    /// Returns the backup whose private directory is `dir`.
    pub(super) fn of_private_dir(vfs: &dyn Vfs, dir: &Path) -> Option<Backup> {
        let id = dir.file_name()?.to_str()?.parse().ok()?;
        let root = dir.parent().filter(|it| it.ends_with("private"))?.parent()?;
        let backup = Backup { root: root.to_owned(), id };
        vfs.exists(&backup.list_path()).ok()?.then_some(backup)
    }

    pub(super) fn private_dir(&self) -> PathBuf {
        self.root.join(format!("private/{}", self.id))
    }

    /// Tells the user which backup was chosen, and how to choose another.
    pub(super) fn hint(&self) -> String {
        let other = self.root.join("private/N");
        format!(
            "reading backup {}, the newest in this RocksDB backup directory; --db {} reads backup N",
            self.id,
            other.display()
        )
    }

    /// Returns the backup's shared files and its WALs, with their roles in the restored store.
    pub(super) fn files(&self, vfs: &dyn Vfs) -> Result<Vec<(ForeignName<'static>, PathBuf)>> {
        let list = vfs::read_all(&*vfs.open(&self.list_path(), Access::Read)?, LIST_SIZE_MAX)?;
        let private = format!("private/{}", self.id);
        let parse = |line: &str| {
            let path = line.split(' ').next()?;
            let (dir, name) = path.rsplit_once('/')?;
            // A shared file has a name like `000018_s0PMMKIJILYSC264J3T2Y_980.sst`.
            let number = name.split(['_', '.']).next()?.parse().ok()?;
            let role = match (dir, name.rsplit_once('.')?.1) {
                ("shared" | "shared_checksum", "sst") => ForeignName::Table(number),
                ("shared" | "shared_checksum", "blob") => ForeignName::Blobs(number),
                (_, "log") if dir == private => ForeignName::Wal(number),
                _ => return None,
            };
            Some((role, self.root.join(path)))
        };
        Ok(String::from_utf8_lossy(&list).lines().filter_map(parse).collect())
    }

    fn list_path(&self) -> PathBuf {
        self.root.join(format!("meta/{}", self.id))
    }
}
