//! Keeps new files and directories as private as the store that they belong to or are copied from.
//!
//! Permissions are only ever narrowed. The umask still applies, and the owner always keeps full access.
//!
//! The mode does not tell whom an access control list (ACL) admits, and its group bits are then only a
//! mask. A copy of a store with an ACL is therefore for its owner alone.

use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, Gid, Mode, Stat, fchmod, fchown, fstat, statat};

use super::OsVfs;

/// A reference file. New files get no wider permissions than this file and its directory have.
#[derive(Debug)]
pub(super) struct Template {
    pub(super) vfs: OsVfs,
    pub(super) file: PathBuf,
}

/// The widest permissions for a new file or directory, and the group that they are meant for.
#[derive(Clone, Copy, Debug)]
pub(super) struct Allowed {
    pub(super) mode: Mode,
    group: Gid,
    /// Whether it lies outside the store's directory, which therefore does not protect it.
    is_copy: bool,
}

impl Template {
    /// Returns the widest permissions for a new file at `path`, or `None` if there is no limit. The
    /// reference file's permissions are read on each call, so that a `chmod` also applies to an
    /// open store.
    pub(super) fn for_file(&self, path: &Path) -> Option<Allowed> {
        let file = self.stat(&self.file);
        let is_outside_store = path.parent() != self.file.parent();
        let dir = if is_outside_store { self.dir() } else { None };
        let mut mode = file.as_ref().map_or(Mode::all(), mode_of) & Mode::from_raw_mode(0o666);
        // A file outside the store must not be readable by users who cannot enter the store's directory.
        for (may_enter, class) in [(Mode::XGRP, Mode::RWXG), (Mode::XOTH, Mode::RWXO)] {
            if dir.as_ref().is_some_and(|dir| !mode_of(dir).contains(may_enter)) {
                mode.remove(class);
            }
        }
        let group = Gid::from_raw(file.or(dir)?.st_gid);
        Some(self.allowed(path, mode | Mode::RUSR | Mode::WUSR, group))
    }

    /// Returns the widest permissions for a new directory that holds a copy of the store.
    pub(super) fn for_dir(&self, path: &Path) -> Option<Allowed> {
        let dir = self.dir()?;
        let special = Mode::SUID | Mode::SGID | Mode::SVTX;
        Some(self.allowed(path, mode_of(&dir) | Mode::RWXU | special, Gid::from_raw(dir.st_gid)))
    }

    fn allowed(&self, path: &Path, mut mode: Mode, group: Gid) -> Allowed {
        let store = self.file.parent().unwrap_or(Path::new(""));
        let is_copy = !path.starts_with(store);
        if is_copy && self.vfs.open_dir(store).is_ok_and(|dir| has_acl(&dir)) {
            mode.remove(Mode::RWXG | Mode::RWXO);
        }
        Allowed { mode, group, is_copy }
    }

    fn dir(&self) -> Option<Stat> {
        self.stat(self.file.parent()?)
    }

    fn stat(&self, path: &Path) -> Option<Stat> {
        let (dir, name) = self.vfs.resolve(path);
        statat(dir, name, AtFlags::empty()).ok()
    }
}

impl Allowed {
    /// Removes any permissions of an open file or directory that exceed this limit.
    ///
    /// Errors are ignored, because some file systems have no permissions, and another user's
    /// directory cannot be changed.
    pub(super) fn impose_on(self, file: &OwnedFd) {
        let Ok(found) = fstat(file) else { return };
        let mut mode = mode_of(&found) & self.mode;
        // If the group has more rights than other users, the file must belong to the store's group.
        // Change its group, or else remove those rights.
        let favours_group = mode.bits() >> 3 & 0o7 & !mode.bits() != 0;
        let is_other_group = Gid::from_raw(found.st_gid) != self.group;
        if favours_group && is_other_group && fchown(file, None, Some(self.group)).is_err() {
            mode.remove(Mode::RWXG);
        }
        // An ACL that a copy has inherited from its directory may name users who cannot read the store.
        if self.is_copy && !self.mode.contains(Mode::ROTH) && has_acl(file) {
            mode.remove(Mode::RWXG);
        }
        if mode != mode_of(&found) {
            let _ = fchmod(file, mode);
        }
    }
}

/// Whether a file or directory has a POSIX ACL.
fn has_acl(file: &OwnedFd) -> bool {
    cfg_select! {
        target_os = "linux" => {
            rustix::fs::fgetxattr(file, "system.posix_acl_access", &mut [0u8; 0]).is_ok()
        }
        _ => {
            let _ = file;
            false
        }
    }
}

fn mode_of(found: &Stat) -> Mode {
    Mode::from_raw_mode(found.st_mode)
}
