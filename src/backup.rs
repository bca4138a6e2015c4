//! Backups: a directory of checkpoints of one store, each named by its time.
//!
//! An SSTable that is also in the previous backup is hard-linked, so a backup only takes space for
//! new SSTables. A backup shares no file with its store.
//!
//! Each backup is a complete store, which [`Db::open_read_only`] reads. It cannot be opened for writing
//! while it is in its directory of backups.
//!
//! ```
//! use beachdb::backup::{self, BackupDir, CheckOptions};
//!
//! # fn main() -> beachdb::Result<()> {
//! # let home = tempfile::tempdir().unwrap();
//! # let [shop, backups, restored] = ["shop", "backups", "new"].map(|it| home.path().join(it));
//! let db = beachdb::Db::open(&shop)?;
//! BackupDir::open(&backups, &shop)?.make(&db, Some(&CheckOptions::default()))?;
//! backup::restore(&backup::newest(&backups)?, &restored, &CheckOptions::default())?;
//! # Ok(()) }
//! ```
//!
//! Invariants:
//! - A backup gets its final name only when it is complete, verified and durable. It is renamed
//!   again before any of its files are removed. While a backup is being created or removed, its
//!   directory is called `unfinished`. The next backup removes a leftover `unfinished` directory,
//!   or uses the name `unfinished-2` if another user owns the leftover and it cannot be removed.
//! - Only the process that holds the lock changes the directory.
//! - Names sort in the order in which the backups were made, even if the clock was changed.
//! - A directory is removed only if it contains nothing but store files and the metadata files that
//!   desktop file managers create.
//! - Rotation removes only backups that come from the same store as the newest backup.
#![allow(clippy::disallowed_methods, reason = "a backup that is removed is no open store")]

mod series;

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use crate::engine::{TableSource, check_vacant, create_dir};
use crate::format::backup_name::BackupName;
use crate::format::filename::{self, FileName};
use crate::format::header::FileKind;
use crate::inspect::check::check;
use crate::runtime::Runtime;
use crate::runtime::threads::ThreadRuntime;
use crate::types::FileNumber;
use crate::vfs::os::OsVfs;
use crate::vfs::{Access, Lock, Vfs, is_desktop_metadata};
use crate::{Checkpoint, Corruption, Db, Error, Result, record};
use series::Source;

#[doc(inline)]
pub use crate::inspect::check::CheckOptions;

/// The directory name of a backup that is being created or removed.
const UNFINISHED: &str = "unfinished";

/// A directory for the backups of one store, locked against other processes.
#[derive(Debug)]
pub struct BackupDir {
    dir: PathBuf,
    store: PathBuf,
    _lock: Box<dyn Lock>,
}

/// A completed backup.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Backup {
    /// The backup's directory.
    pub path: PathBuf,
    /// The description of the checkpoint that was written to `path`.
    pub checkpoint: Checkpoint,
    /// The number of SSTables that are not in the previous backup.
    pub new_tables: u64,
    /// The number of SSTables that are hard links to the store's own files, which is always 0.
    pub shared_tables: u64,
    /// The errors from removing leftovers of earlier backups. The leftovers only waste space.
    pub remains: Vec<Error>,
    /// The corrupt or unreadable SSTables of the previous backup, which were copied from the store
    /// again.
    pub recopied: Vec<PathBuf>,
}

impl BackupDir {
    /// Locks `dir` as the backup directory for the store in `store`. Creates `dir` if it does not
    /// exist, but not its parent, which may be on a disk that is not mounted.
    ///
    /// # Errors
    /// [`Error::Locked`] while another `BackupDir` is open there; [`Error::InvalidArgument`] if
    /// the directory is a store, is inside `store`, or holds backups of another store. A directory
    /// that was never used for backups is also refused if it has an entry named `unfinished`.
    /// [`Error::Io`] if the parent is missing.
    pub fn open(dir: &Path, store: &Path) -> Result<BackupDir> {
        BackupDir::open_with(&OsVfs, dir, store)
    }

    /// Like [`BackupDir::open`], but takes the lock through `vfs`.
    pub(crate) fn open_with(vfs: &OsVfs, dir: &Path, store: &Path) -> Result<BackupDir> {
        let refused = |why: &str| {
            let what = format!("cannot make a backup in {}: {why}", dir.display());
            Err(Error::InvalidArgument(what))
        };
        let store = store.canonicalize().map_err(|error| Error::io("open", store, error))?;
        let absolute = std::path::absolute(dir).map_err(|error| Error::io("find", dir, error))?;
        let existing = absolute.ancestors().find_map(|it| it.canonicalize().ok());
        if existing.is_some_and(|it| it.starts_with(&store)) {
            return refused("the directory is inside the store");
        }

        if !OsVfs.exists(dir)? {
            crate::vfs::expect_parent(dir)?;
            let private = OsVfs.with_permissions_of(&store.join(filename::CURRENT));
            create_dir(private.as_deref().unwrap_or(&OsVfs), dir)?;
        } else if !dir.is_dir() {
            return refused("the path is a file, not a directory");
        } else if record::read_current(&OsVfs, dir)?.is_some() {
            return refused("the directory is itself a store");
        }
        if let Some(name) = users_unfinished_entry(dir)? {
            return refused(&format!(
                "it holds {name}, which a backup would remove; choose another directory"
            ));
        }

        // `keep` must not remove another store's backups.
        let path = dir.join(filename::LOCK);
        let own = store.display().to_string();
        if let Some(other) = recorded_store(dir)?
            && other != own
        {
            let lock = path.display();
            return refused(&format!(
                "it holds the backups of {other}; choose another directory, or remove {lock} if that is the same store"
            ));
        }

        // The id has a fixed width. A shorter text would be written and then truncated, and a kill
        // between the two would leave the path of a store that does not exist.
        let text = format!("{:010}\n{own}", std::process::id());
        let take = || vfs.lock(&path, text.as_bytes());
        let lock = match take() {
            // Another user owns the lock file. Removing the file is safe, because the lock itself
            // is taken on the directory.
            Err(error) if error.io_kind() == Some(io::ErrorKind::PermissionDenied) => {
                OsVfs.remove(&path).and_then(|()| take()).map_err(|_| error)?
            }
            taken => taken?,
        };
        Ok(BackupDir { dir: dir.to_owned(), store, _lock: lock })
    }

    /// Makes a backup of the store. With `verify_by`, reads and verifies the whole backup. If an
    /// SSTable of the previous backup is corrupt, the new backup gets a fresh copy from the store.
    ///
    /// # Errors
    /// [`Error::InvalidArgument`] if `db` is not the store whose path was given to [`BackupDir::open`];
    /// [`Error::Corruption`] if the verification finds corruption; otherwise as [`Db::checkpoint`].
    /// No backup is made in any of these cases.
    pub fn make(&self, db: &Db, verify_by: Option<&CheckOptions<'_>>) -> Result<Backup> {
        if series::store_id_in(&self.store)? != db.store_id() {
            return Err(Error::InvalidArgument(format!(
                "cannot make a backup in {}: it is for the store in {}, and this is another store",
                self.dir.display(),
                self.store.display()
            )));
        }

        let (unfinished, remains) = self.remove_unfinished()?;
        let last = list_backups(&self.dir)?.pop().map(|(name, _)| name);
        let path =
            self.dir.join(BackupName::after(last, ThreadRuntime::default().now_ms()).to_string());
        let mut backups = complete_backups(&self.dir)?;
        let origin = Source::of(db, &self.store, &backups);
        let earlier = backups.pop();

        let result = (|| {
            let earlier = earlier.as_deref();
            let mut attempt = self.attempt(db, &unfinished, earlier, &[], verify_by)?;
            let corrupt = attempt.corrupt_inherited_tables();
            if !corrupt.is_empty() {
                remove(&unfinished)?;
                attempt = self.attempt(db, &unfinished, earlier, &corrupt, verify_by)?;
            }
            if let Some(error) = attempt.errors.into_iter().next() {
                return Err(self.attribute_to_store(error));
            }

            origin.write(&unfinished)?;
            self.rename(&unfinished, &path)?;
            let in_earlier = |number| Some(earlier?.join(filename::table(number)));
            Ok(Backup {
                path,
                checkpoint: attempt.checkpoint,
                new_tables: attempt.checkpoint.tables - attempt.inherited.len() as u64,
                shared_tables: 0,
                remains,
                recopied: corrupt.into_iter().filter_map(in_earlier).collect(),
            })
        })();
        if result.is_err() {
            // If the removal fails, the next backup removes the directory.
            let _ = remove(&unfinished);
        }
        result
    }

    /// Removes the oldest backups, keeping `count`, and returns how many were removed. Backups of
    /// an earlier store at the same path, and backups that contain foreign files, are neither
    /// counted nor removed. A `count` of 0 removes the newest backup too.
    ///
    /// # Errors
    /// [`Error::Io`] if a backup cannot be removed. The other old backups are still removed.
    pub fn keep(&self, count: usize) -> Result<usize> {
        let (removed, remains) = self.remove_old(count)?;
        match remains.into_iter().find(|why| why.io_kind().is_some()) {
            Some(error) => Err(error),
            None => Ok(removed),
        }
    }

    /// Like [`BackupDir::keep`], but also returns the reasons why some old backups were left in
    /// place. Those backups are still complete.
    ///
    /// # Errors
    /// [`Error::Io`] if the directory cannot be read or changed.
    pub fn remove_old(&self, count: usize) -> Result<(usize, Vec<Error>)> {
        let all = complete_backups(&self.dir)?;
        let newest = all.last().and_then(|backup| Source::read(backup));
        let is_own = |backup: &PathBuf| newest.is_none_or(|it| it.continues(backup, &self.store));
        let (mut backups, others): (Vec<_>, Vec<_>) = all.into_iter().partition(is_own);

        // Take the newest backups off the list. A backup with foreign files does not count as kept.
        let mut kept_count = 0;
        while kept_count < count
            && let Some(backup) = backups.pop()
        {
            kept_count += usize::from(check_removable(&backup).is_ok());
        }

        let (unfinished, _) = self.remove_unfinished()?;
        let mut removed = 0;
        let mut errors = Vec::from_iter(other_store_error(&others));
        for backup in backups {
            // Check first, so that a backup that belongs to another user is not left half removed.
            if let Err(error) =
                check_removable(&backup).and_then(|()| OsVfs::check_writable(&backup))
            {
                errors.push(error);
                continue;
            }
            self.rename(&backup, &unfinished)?;
            remove(&unfinished)?;
            removed += 1;
        }
        Ok((removed, errors))
    }

    /// Writes a checkpoint to `dir` and verifies it. It inherits the SSTables of the `earlier` backup,
    /// except the `corrupt` ones.
    fn attempt(
        &self,
        db: &Db,
        dir: &Path,
        earlier: Option<&Path>,
        corrupt: &[FileNumber],
        verify_by: Option<&CheckOptions<'_>>,
    ) -> Result<Attempt> {
        let checkpoint = match earlier {
            Some(earlier) => {
                // Backups of earlier releases have hard links to the store's own files.
                let mut excluded = shared_table_numbers(earlier, &self.store)?;
                excluded.extend(corrupt);
                db.checkpoint_from(
                    dir,
                    TableSource::EarlierBackup { earlier, excluded: &excluded },
                )?
            }
            None => db.checkpoint_from(dir, TableSource::Copies)?,
        };
        let inherited = match earlier {
            Some(earlier) => shared_table_numbers(dir, earlier)?,
            None => Vec::new(),
        };
        let errors = match verify_by {
            Some(options) => errors_by_file(dir, &CheckOptions { known: &[], ..*options })?,
            None => Vec::new(),
        };
        Ok(Attempt { checkpoint, inherited, errors })
    }

    /// Removes unfinished backups. Returns a free path for the next unfinished backup, and the
    /// errors of the removals that failed.
    fn remove_unfinished(&self) -> Result<(PathBuf, Vec<Error>)> {
        let mut errors = Vec::new();
        for name in OsVfs.list(&self.dir)? {
            if is_unfinished(&name)
                && let Err(error) = remove(&self.dir.join(name))
            {
                errors.push(error);
            }
        }

        let mut free = self.dir.join(UNFINISHED);
        let mut count = 1;
        while fs::symlink_metadata(&free).is_ok() {
            count += 1;
            free = self.dir.join(format!("{UNFINISHED}-{count}"));
        }
        Ok((free, errors))
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<()> {
        OsVfs.rename(from, to)?;
        OsVfs.sync_dir(&self.dir)
    }

    /// Rewrites a corruption error to name the store's own SSTable, if it exists, instead of the
    /// backup's copy. The copy is about to be removed.
    fn attribute_to_store(&self, error: Error) -> Error {
        match error {
            Error::Corruption(corruption) => {
                let own = self.store.join(corruption.path.file_name().unwrap_or_default());
                let path = if own.exists() { own } else { corruption.path };
                let detail = format!("{}; no backup was made", corruption.detail);
                Error::Corruption(Corruption { path, detail, ..corruption })
            }
            other => other,
        }
    }
}

/// A checkpoint that becomes a backup if it has no errors.
struct Attempt {
    checkpoint: Checkpoint,
    /// The SSTables that are hard links to the previous backup's files.
    inherited: Vec<FileNumber>,
    errors: Vec<Error>,
}

impl Attempt {
    /// Returns the corrupt or unreadable SSTables of the previous backup.
    fn corrupt_inherited_tables(&self) -> Vec<FileNumber> {
        let mut numbers = Vec::new();
        for error in &self.errors {
            if let Error::Corruption(Corruption { path, .. }) | Error::Io { path, .. } = error
                && let Some(name) = path.file_name()
                && let FileName::Table(number) = filename::parse(&name.to_string_lossy())
                && self.inherited.contains(&number)
            {
                numbers.push(number);
            }
        }
        numbers
    }
}

/// Like [`verify`], but continues after corruption, and returns the first error of each file.
fn errors_by_file(dir: &Path, options: &CheckOptions<'_>) -> Result<Vec<Error>> {
    let mut errors = Vec::new();
    let mut corrupt_files = BTreeSet::new();
    let report = check::<Error>(&OsVfs, dir, options, &mut |found| {
        if found.is_corruption() && corrupt_files.insert(found.path.clone()) {
            errors.push(Error::corruption(&found.path, found.offset, found.detail()));
        }
        Ok(())
    })?;
    errors.extend(report.failed);
    Ok(errors)
}

/// Returns an error that explains why these backups of another store are kept, or `None` if there
/// are none.
fn other_store_error(backups: &[PathBuf]) -> Option<Error> {
    let first = backups.first()?.display();
    let last = backups.last()?.display();
    let which = match backups.len() {
        1 => format!("the backup {last}, which is"),
        count => format!("{count} backups from {first} to {last}, which are"),
    };
    Some(Error::InvalidArgument(format!(
        "kept {which} from a store that has since been replaced or restored; remove old backups by hand when you no longer need them"
    )))
}

/// A store that was restored from a backup.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Restored {
    /// The restored store.
    pub checkpoint: Checkpoint,
    /// When the backup was made, in milliseconds since 1970.
    pub made_ms: u64,
}

/// Returns the newest backup in the directory `path`. If `path` is itself a backup or any other
/// store, this returns `path`.
///
/// # Errors
/// [`Error::NotOurs`] if there is no backup. [`Error::InvalidArgument`] if the newest backup is
/// incomplete, or if it comes from a store that has replaced another one without a [`restore`]. The
/// caller must then name a backup.
pub fn newest(path: &Path) -> Result<PathBuf> {
    match doubt_about_newest(path)? {
        None => Ok(all(path)?.pop().unwrap_or_default()),
        Some(Doubt { why, candidates }) => {
            let names: Vec<_> = candidates.iter().map(|it| it.display().to_string()).collect();
            Err(Error::InvalidArgument(format!("{why}; choose {}", names.join(" or "))))
        }
    }
}

/// Why the newest complete backup of a directory may not be the wanted one.
pub(crate) struct Doubt {
    pub(crate) why: String,
    /// The complete backups that may be meant, newest first.
    pub(crate) candidates: Vec<PathBuf>,
}

/// Examines the directory of backups at `path`. A single backup leaves no doubt.
pub(crate) fn doubt_about_newest(path: &Path) -> Result<Option<Doubt>> {
    let backups = all(path)?;
    let Some(newest) = backups.last().filter(|it| *it != path) else { return Ok(None) };

    let candidates = series::newest_of_each_store(&backups);
    let why = match list_backups(path)?.pop() {
        Some((_, last)) if last != *newest => {
            format!("the newest backup, {}, is incomplete: it has no CURRENT file", last.display())
        }
        _ if candidates.len() > 1 && Source::read(newest).is_some_and(|it| !it.is_restored) => {
            format!(
                "{} has backups of several stores, and the newest store was not restored from them",
                path.display()
            )
        }
        _ => return Ok(None),
    };
    Ok(Some(Doubt { why, candidates }))
}

/// Returns `path` if it is a backup, or else all backups in the directory `path`, oldest first.
/// Fails if there is no backup.
pub(crate) fn all(path: &Path) -> Result<Vec<PathBuf>> {
    if path.join(filename::CURRENT).exists() {
        return Ok(vec![path.to_owned()]);
    }
    let found = if path.is_dir() { complete_backups(path)? } else { Vec::new() };
    if found.is_empty() {
        let detail =
            if path.is_dir() { "the directory contains no backups" } else { "no such directory" };
        return Err(Error::NotOurs {
            path: path.to_owned(),
            expected: "backup",
            detail: detail.to_owned(),
        });
    }
    Ok(found)
}

/// Returns the newest backup that is older than `backup` and has no hard link to the corrupt file
/// `corrupt`.
#[must_use]
pub fn older(backup: &Path, corrupt: &Path) -> Option<PathBuf> {
    let name = backup.file_name()?;
    let file = corrupt.file_name()?;
    let backups = complete_backups(backup.parent()?).ok()?;
    let at = backups.iter().position(|other| other.file_name() == Some(name))?;
    let is_apart =
        |other: &&PathBuf| OsVfs::identity_of(&other.join(file)) != OsVfs::identity_of(corrupt);
    backups[..at].iter().rfind(is_apart).cloned()
}

/// Verifies a backup and restores it to `target`, which must be missing or empty. The restored
/// store shares no files with the backup, so nothing that happens to the store affects the backup.
///
/// `backup` is a single backup. [`newest`] finds one in a directory of backups.
///
/// # Errors
/// [`Error::Corruption`] if the backup is corrupt, in which case nothing is restored. Otherwise as
/// [`Db::checkpoint`].
pub fn restore(backup: &Path, target: &Path, verify_by: &CheckOptions<'_>) -> Result<Restored> {
    if OsVfs.exists(target)? {
        check_vacant(&OsVfs, target)?;
    }
    verify(backup, verify_by)?;
    let db = Db::open_read_only(backup)?;
    let number = record::read_current(&OsVfs, backup)?.unwrap_or_default();
    let manifest = OsVfs.open(&backup.join(filename::manifest(number)), Access::Read)?;
    let made_ms = record::read_header(&*manifest, FileKind::Manifest)?.created_ms;
    Ok(Restored { checkpoint: db.checkpoint_from(target, TableSource::Copies)?, made_ms })
}

/// Verifies a store, skipping the SSTables in `options.known`.
pub(crate) fn verify(dir: &Path, options: &CheckOptions<'_>) -> Result<()> {
    let report = check(&OsVfs, dir, options, &mut |found| {
        if found.is_corruption() {
            return Err(Error::corruption(&found.path, found.offset, found.detail()));
        }
        Ok(())
    })?;
    match report.failed.into_iter().next() {
        Some(error) => Err(error),
        None => Ok(()),
    }
}

/// Returns the path of the store whose backups are in `dir`. The lock file has it after the process id.
fn recorded_store(dir: &Path) -> Result<Option<String>> {
    let path = dir.join(filename::LOCK);
    if !OsVfs.exists(&path)? {
        return Ok(None);
    }
    let text = crate::vfs::read_all(&*OsVfs.open(&path, Access::Read)?, 1 << 16)?;
    Ok(String::from_utf8_lossy(&text).split_once('\n').map(|(_, store)| store.to_owned()))
}

/// Returns the backups in `dir`, if that directory is readable and belongs to `store`, a canonical path.
#[cfg(all(feature = "server", unix))]
pub(crate) fn backups_of(store: &Path, dir: &Path) -> Vec<PathBuf> {
    let is_own = recorded_store(dir).is_ok_and(|it| it == Some(store.display().to_string()));
    if is_own { complete_backups(dir).unwrap_or_default() } else { Vec::new() }
}

/// Whether this is the name of an unfinished backup.
fn is_unfinished(name: &str) -> bool {
    let count = name.strip_prefix(UNFINISHED).map(|end| end.strip_prefix('-').unwrap_or(end));
    count.is_some_and(|count| count.is_empty() || count.parse::<u32>().is_ok())
}

/// Returns an entry that has the name of an unfinished backup, but must be the user's own, because
/// no backup was ever started in the directory. Every backup creates the lock file first.
fn users_unfinished_entry(dir: &Path) -> Result<Option<String>> {
    if OsVfs.exists(&dir.join(filename::LOCK))? || !list_backups(dir)?.is_empty() {
        return Ok(None);
    }
    Ok(OsVfs.list(dir)?.into_iter().find(|name| is_unfinished(name)))
}

/// All entries of a directory that are named like backups, oldest first.
fn list_backups(dir: &Path) -> Result<Vec<(BackupName, PathBuf)>> {
    let names = OsVfs.list(dir)?;
    let found = names.iter().filter_map(|name| Some((BackupName::parse(name)?, dir.join(name))));
    let mut found: Vec<_> = found.collect();
    found.sort();
    Ok(found)
}

/// The complete backups in a directory, oldest first.
fn complete_backups(dir: &Path) -> Result<Vec<PathBuf>> {
    let paths = list_backups(dir)?.into_iter().map(|(_, path)| path);
    Ok(paths.filter(|path| path.join(filename::CURRENT).is_file()).collect())
}

/// Returns the numbers of the SSTables that two directories share through hard links, ascending.
fn shared_table_numbers(dir: &Path, earlier: &Path) -> Result<Vec<FileNumber>> {
    let names = OsVfs.list(dir)?;
    let tables = names.iter().filter_map(|name| match filename::parse(name) {
        FileName::Table(number) => Some((name, number)),
        _ => None,
    });
    let is_shared = |name: &str| {
        OsVfs::identity_of(&dir.join(name))
            .is_some_and(|it| Some(it) == OsVfs::identity_of(&earlier.join(name)))
    };
    let mut shared: Vec<_> =
        tables.filter(|(name, _)| is_shared(name)).map(|(_, number)| number).collect();
    shared.sort_unstable();
    Ok(shared)
}

/// Checks that a path may be removed: it does not exist, or is a directory with only store files.
pub(crate) fn check_removable(dir: &Path) -> Result<()> {
    match first_foreign_entry(dir) {
        Ok(None) => Ok(()),
        Ok(Some(path)) => {
            let what =
                format!("{} does not belong to a checkpoint; move it elsewhere", path.display());
            Err(Error::InvalidArgument(what))
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(Error::io("inspect", dir, error)),
    }
}

/// Returns the first entry of `dir` that is not a store file, or `dir` if it is not a directory.
fn first_foreign_entry(dir: &Path) -> io::Result<Option<PathBuf>> {
    if !fs::symlink_metadata(dir)?.is_dir() {
        return Ok(Some(dir.to_owned()));
    }
    for file in fs::read_dir(dir)? {
        let file = file?;
        let name = file.file_name();
        let is_known = name.to_str().is_some_and(|name| {
            filename::parse(name) != FileName::Other
                || name == filename::RESERVE
                || filename::is_settings(name)
                || is_desktop_metadata(name)
        });
        if !is_known || !file.file_type()?.is_file() {
            return Ok(Some(file.path()));
        }
    }
    Ok(None)
}

/// Removes a checkpoint, complete or not, if there is one.
pub(crate) fn remove(dir: &Path) -> Result<()> {
    check_removable(dir)?;
    match OsVfs::remove_tree(dir) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(Error::io("remove", dir, error))
        }
        _ => Ok(()),
    }
}

/// Like [`remove`], but renames the directory first, so that a crash never leaves a half-removed
/// store at the original path.
#[cfg(all(feature = "server", unix))]
pub(crate) fn retire(dir: &Path) -> Result<()> {
    let mut gone = dir.as_os_str().to_owned();
    gone.push(".gone");
    let gone = PathBuf::from(gone);
    remove(&gone)?;
    match fs::rename(dir, &gone) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(Error::io("move", dir, error)),
        _ => remove(&gone),
    }
}

/// Returns a directory's creation time in nanoseconds since 1970, if the file system records it. A
/// copy has a new creation time, while a move keeps it.
#[cfg(all(feature = "server", unix))]
pub(crate) fn creation_time_ns(dir: &Path) -> Option<u64> {
    let created_at = fs::metadata(dir).and_then(|found| found.created()).ok()?;
    let since = created_at.duration_since(std::time::UNIX_EPOCH).ok()?;
    u64::try_from(since.as_nanos()).ok()
}
