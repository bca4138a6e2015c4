//! Finds WALs outside a store's directory: in its `wal_dir`, and in the `secondary_dir` of Pebble's
//! WAL failover. Also recognises a directory that holds only WALs, such as those or an `archive`.
//!
//! The recorded path may be relative to an unknown working directory, and the store may have been
//! moved or copied. The end of the path is therefore also tried inside and beside the store.

use std::path::{Path, PathBuf};

use super::files::ForeignName;
use super::{ForeignStore, finding};
use crate::format::filename;
use crate::inspect::finding::Code;
use crate::shell_command::ShellCommand;
use crate::vfs::{Access, Vfs};

/// The maximum number of trailing components of a recorded path that are tried near the store.
const COMPONENTS_MAX: usize = 4;

impl ForeignStore {
    /// Returns the directory that `option` names, if it exists. With `first_wal`, the directory must
    /// hold a WAL with at least that number.
    pub(super) fn find_wal_dir(
        &mut self,
        vfs: &dyn Vfs,
        option: &str,
        first_wal: Option<u64>,
    ) -> Option<PathBuf> {
        let wals_in = |dir: &Path| wal_sizes(vfs, dir, first_wal.unwrap_or(0));
        let candidates = self.candidate_dirs(self.options.dir(option)?).into_iter();
        let mut found = candidates
            .filter_map(|dir| Some((wals_in(&dir)?, dir)))
            .filter(|(wals, _)| first_wal.is_none() || !wals.is_empty());
        let (wals, dir) = found.next()?;

        // Two paths to the same directory also differ if the engine writes in between. Listing the
        // first directory again rules that out.
        if let Some((_, other)) = found.find(|(other_wals, _)| *other_wals != wals)
            && wals_in(&dir) == Some(wals)
        {
            let what = format!(
                "this directory also matches the option {option}, but its WALs differ from those in {}, which were read instead",
                dir.display()
            );
            self.findings.push(finding(Code::WalUnread, &other, what));
        }
        self.hints.push(format!("reading WALs from {} (option {option})", dir.display()));
        Some(dir)
    }

    /// Returns the directory in which RocksDB keeps this store's old WALs, if it has any.
    pub(crate) fn archive(&self, vfs: &dyn Vfs) -> Option<PathBuf> {
        archive_beside(vfs, &self.dir, self.wals.iter().map(|wal| wal.file.path()))
    }

    /// Explains how to supply the directory that `option` names.
    pub(super) fn wal_dir_advice(&self, option: &str) -> Option<String> {
        let name = Path::new(self.options.dir(option)?).file_name()?;
        let command = ShellCommand::new("ln -s /PATH").path(&self.dir.join(name));
        Some(format!("; if that directory is now at /PATH, run: {command}"))
    }

    /// Returns the possible locations of a recorded directory. Locations near the store come first,
    /// so that a copy of a store is not combined with the WALs of the original.
    fn candidate_dirs(&self, recorded: &str) -> Vec<PathBuf> {
        if let Some(inside) = recorded.strip_prefix("{store_path}") {
            return vec![self.dir.join(inside.trim_start_matches('/'))];
        }
        let parent = self.dir.file_name().and(self.dir.parent());
        let parent = parent.map_or_else(|| self.dir.join(".."), Path::to_owned);

        let mut all = vec![PathBuf::from(recorded)];
        let mut end = Vec::new();
        for component in recorded.rsplit('/').filter(|it| !it.is_empty()).take(COMPONENTS_MAX) {
            end.insert(0, component);
            all.push(parent.join(end.join("/")));
        }

        // Only the last component is tried inside the store. Stores that fail over to each other's
        // disks use the same nested path, so this store's copy holds another store's WALs.
        if let Some(name) = end.last() {
            all.push(self.dir.join(name));
        }
        all.reverse();
        all
    }
}

/// Returns RocksDB's `archive`, if it has WALs. It lies in the store's directory, or beside the live WALs.
pub(crate) fn archive_beside<'a>(
    vfs: &dyn Vfs,
    dir: &'a Path,
    wals: impl Iterator<Item = &'a Path>,
) -> Option<PathBuf> {
    let mut archives = wals.filter_map(Path::parent).chain([dir]).map(|dir| dir.join("archive"));
    archives.find(|archive| loose_wals(vfs, archive).is_some())
}

/// Returns the WALs of another engine in `dir`, oldest first, if it has no other file of a store.
pub(crate) fn loose_wals(vfs: &dyn Vfs, dir: &Path) -> Option<Vec<PathBuf>> {
    let mut wals = Vec::new();
    for name in vfs.list(dir).ok()? {
        let is_of_store = name == filename::CURRENT || filename::parse(&name).number().is_some();
        match ForeignName::of(&name) {
            ForeignName::Wal(number) => wals.push((number, 0, dir.join(&name))),
            ForeignName::Segment(number, index) => wals.push((number, index, dir.join(&name))),
            ForeignName::Other if !is_of_store => {}
            _ => return None,
        }
    }
    if wals.is_empty() || super::dialect_of(vfs, dir).is_none() {
        return None;
    }
    wals.sort();
    Some(wals.into_iter().map(|(.., path)| path).collect())
}

/// Returns the names and sizes of the WALs in `dir` from the number `first` on. Returns `None` if
/// `dir` cannot be listed or is itself a store: old versions of RocksDB record the store's own
/// directory as `wal_dir`, so a copy's option names the original.
fn wal_sizes(vfs: &dyn Vfs, dir: &Path, first: u64) -> Option<Vec<(String, Option<u64>)>> {
    let mut wals = Vec::new();
    for name in vfs.list(dir).ok()? {
        match ForeignName::of(&name) {
            ForeignName::Wal(number) | ForeignName::Segment(number, _) if number >= first => {
                let size = vfs.open(&dir.join(&name), Access::Read).and_then(|it| it.size());
                wals.push((name, size.ok()));
            }
            ForeignName::Manifest => return None,
            _ if name == filename::CURRENT => return None,
            _ => {}
        }
    }
    Some(wals)
}
