//! Backups: a directory of checkpoints of one store, each named by its time.
//!
//! A table that is also in the previous backup is hard-linked, so a backup only takes space for what is new.
//!
//! Invariants:
//! - A backup gets its name only when it is complete, verified and durable, and loses it before any of its files are
//!   removed. Until then, and after that, its directory is called `unfinished`, which the next backup removes. If it may not,
//!   because that belongs to somebody else, it goes on beside it, as `unfinished-2`.
//! - Only the process that holds the lock changes the directory.
//! - Names sort in the order in which the backups were made, even if the clock was changed.
//! - A directory is removed only if it has no files other than those of a store, and the metadata of file managers.
//! - Only the backups of the newest backup's store are rotated away; see `series`.
#![allow(clippy::disallowed_methods, reason = "a backup that is removed is no open store")]

mod series;

use std::fmt;
use std::fs;
use std::io;
#[cfg(unix)]
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use crate::engine::{TableSource, check_vacant, create_dir};
use crate::format::header::FileKind;
use crate::format::names::{self, FileName};
use crate::inspect::check::check;
use crate::runtime::Runtime;
use crate::runtime::threads::ThreadRuntime;
use crate::types::FileNumber;
use crate::types::utc;
use crate::vfs::os::OsVfs;
use crate::vfs::{Access, Lock, Vfs, is_desktop_metadata};
use crate::{Checkpoint, Corruption, Db, Error, Result, record};
use series::Source;

pub use crate::inspect::check::CheckOptions;

/// The name of a backup that is being made or removed.
const UNFINISHED: &str = "unfinished";

/// A directory for the backups of one store, locked against other processes.
#[derive(Debug)]
pub struct BackupDir {
    dir: PathBuf,
    store: PathBuf,
    _lock: Box<dyn Lock>,
}

/// A backup that was made.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Backup {
    /// Its directory.
    pub path: PathBuf,
    /// The backup as a checkpoint.
    pub checkpoint: Checkpoint,
    /// Number of tables that the previous backup does not have.
    pub new_tables: u64,
    /// Number of tables that are files of the store too, by hard links: what damages one damages both.
    pub shared_tables: u64,
    /// Why remains of earlier backups could not be removed. They only take space.
    pub remains: Vec<Error>,
}

impl BackupDir {
    /// Locks the backup directory of the store in `store`, and creates it if it does not exist.
    ///
    /// # Errors
    /// [`Error::Locked`] while another backup is being made there; [`Error::InvalidArgument`] if the directory is a
    /// store, is inside this one, or has backups of another store.
    pub fn open(dir: &Path, store: &Path) -> Result<BackupDir> {
        let refused = |why: &str| {
            let what = format!("no backup can be made in {}: {why}", dir.display());
            Err(Error::InvalidArgument(what))
        };
        let store = store.canonicalize().map_err(|error| Error::io("open", store, error))?;
        let absolute = std::path::absolute(dir).map_err(|error| Error::io("find", dir, error))?;
        let there = absolute.ancestors().find_map(|it| it.canonicalize().ok());
        if there.is_some_and(|it| it.starts_with(&store)) {
            return refused("it is in the store itself");
        }
        if !OsVfs.exists(dir)? {
            let private = OsVfs.with_permissions_of(&store.join(names::CURRENT));
            create_dir(private.as_deref().unwrap_or(&OsVfs), dir)?;
        } else if !dir.is_dir() {
            return refused("it is a file");
        } else if record::read_current(&OsVfs, dir)?.is_some() {
            return refused("it is a store");
        }
        // After the pid, the lock file names the backed-up store: `keep` must not remove another store's backups.
        let (path, own) = (dir.join(names::LOCK), store.display().to_string());
        let text = match OsVfs.exists(&path)? {
            true => crate::vfs::read_all(&*OsVfs.open(&path, Access::Read)?, 1 << 16)?,
            false => Vec::new(),
        };
        let text = String::from_utf8_lossy(&text);
        if let Some((_, other)) = text.split_once('\n').filter(|(_, other)| *other != own) {
            let lock = path.display();
            return refused(&format!(
                "it holds the backups of {other}; choose another directory, or remove {lock} if that is the same store"
            ));
        }
        let take = || OsVfs.lock(&path, format!("{}\n{own}", std::process::id()).as_bytes());
        let lock = match take() {
            // The file is somebody else's, who holds no lock: that is on the directory.
            Err(error) if error.io_kind() == Some(io::ErrorKind::PermissionDenied) => {
                OsVfs.remove(&path).and_then(|()| take()).map_err(|_| error)?
            }
            taken => taken?,
        };
        Ok(BackupDir { dir: dir.to_owned(), store, _lock: lock })
    }

    /// Makes a backup of the store. With `verify_by`, reads back everything that the previous backup does not have.
    ///
    /// # Errors
    /// [`Error::Corruption`] if that finds damage; otherwise as [`Db::checkpoint`]. No backup is then made.
    pub fn make(&self, db: &Db, verify_by: Option<&CheckOptions<'_>>) -> Result<Backup> {
        let (unfinished, remains) = self.clear()?;
        let last = named(&self.dir)?.pop().map(|(name, _)| name);
        let path =
            self.dir.join(BackupName::after(last, ThreadRuntime::default().now_ms()).to_string());
        let mut backups = complete(&self.dir)?;
        let (origin, earlier) = (Source::of(db, &backups), backups.pop());
        let made = (|| {
            let source = TableSource::Links { earlier: earlier.as_deref() };
            let checkpoint = db.checkpoint_from(&unfinished, source)?;
            origin.write(&unfinished)?;
            let shared_tables = shared(&unfinished, &self.store)?.len() as u64;
            let known = earlier.map_or(Ok(Vec::new()), |earlier| shared(&unfinished, &earlier))?;
            if let Some(options) = verify_by {
                verify(&unfinished, &CheckOptions { known: &known, ..*options })
                    .map_err(|error| self.at_source(error))?;
            }
            self.rename(&unfinished, &path)?;
            let new_tables = checkpoint.tables - known.len() as u64;
            Ok(Backup { path: path.clone(), checkpoint, new_tables, shared_tables, remains })
        })();
        if made.is_err() {
            // If this fails, the next backup removes it.
            let _ = remove(&unfinished);
        }
        made
    }

    /// Removes the oldest backups, keeping `count`, and returns how many were removed. The backups of an earlier store
    /// at the same path, and those with files that are no part of a store, are neither counted nor removed.
    ///
    /// # Errors
    /// [`Error::Io`] if one cannot be removed; the others are.
    pub fn keep(&self, count: usize) -> Result<usize> {
        let (removed, remains) = self.remove_old(count)?;
        remains.into_iter().find(|why| why.io_kind().is_some()).map_or(Ok(removed), Err)
    }

    /// The same, but also returns why it has left some in place. Those are still complete.
    ///
    /// # Errors
    /// [`Error::Io`] if the directory cannot be read or changed.
    pub fn remove_old(&self, count: usize) -> Result<(usize, Vec<Error>)> {
        let all = complete(&self.dir)?;
        let newest = all.last().and_then(|backup| Source::read(backup));
        let is_own = |backup: &PathBuf| newest.is_none_or(|it| it.continues(backup, &self.store));
        let (mut backups, others): (Vec<_>, Vec<_>) = all.into_iter().partition(is_own);
        let mut kept = 0;
        while kept < count
            && let Some(backup) = backups.pop()
        {
            kept += usize::from(check_removable(&backup).is_ok());
        }
        let (unfinished, _) = self.clear()?;
        let (mut removed, mut remains) = (0, Vec::from_iter(of_another_store(&others)));
        for backup in backups {
            // Somebody else's stays whole.
            if let Err(error) =
                check_removable(&backup).and_then(|()| OsVfs::check_writable(&backup))
            {
                remains.push(error);
                continue;
            }
            self.rename(&backup, &unfinished)?;
            remove(&unfinished)?;
            removed += 1;
        }
        Ok((removed, remains))
    }

    /// Removes what is unfinished. Returns a name for the next unfinished backup, and why some remains are still there.
    fn clear(&self) -> Result<(PathBuf, Vec<Error>)> {
        let names = OsVfs.list(&self.dir)?;
        let unfinished = names.iter().filter(|name| is_unfinished(name));
        let remains = unfinished.filter_map(|name| remove(&self.dir.join(name)).err()).collect();
        let others = (2..).map(|count| format!("{UNFINISHED}-{count}"));
        let mut places =
            std::iter::once(UNFINISHED.to_owned()).chain(others).map(|name| self.dir.join(name));
        let free = places.find(|place| fs::symlink_metadata(place).is_err());
        Ok((free.expect("there is always another name"), remains))
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<()> {
        OsVfs.rename(from, to)?;
        OsVfs.sync_dir(&self.dir)
    }

    /// Damage in a table that the store has too is reported there, since the copy is removed.
    fn at_source(&self, error: Error) -> Error {
        match error {
            Error::Corruption(damage) => {
                let own = self.store.join(damage.path.file_name().unwrap_or_default());
                let path = if own.exists() { own } else { damage.path };
                let detail = format!("{}; no backup was made", damage.detail);
                Error::Corruption(Corruption { path, detail, ..damage })
            }
            other => other,
        }
    }
}

/// Explains why these backups stay.
fn of_another_store(backups: &[PathBuf]) -> Option<Error> {
    let (first, last) = (backups.first()?.display(), backups.last()?.display());
    let which = match backups.len() {
        1 => format!("the backup {last}, which is"),
        count => format!("{count} backups from {first} to {last}, which are"),
    };
    Some(Error::InvalidArgument(format!(
        "kept {which} of a store that has since been replaced or put back; remove old backups by hand when you no longer need them"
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

/// The backup that a path refers to: this one, or the newest one in this directory.
///
/// # Errors
/// [`Error::NotOurs`] if there is none.
pub fn newest(path: &Path) -> Result<PathBuf> {
    Ok(all(path)?.pop().unwrap_or_default())
}

/// The backups that a path refers to, oldest first: this one, or those in this directory. Fails if there is none.
pub(crate) fn all(path: &Path) -> Result<Vec<PathBuf>> {
    if path.join(names::CURRENT).exists() {
        return Ok(vec![path.to_owned()]);
    }
    let found = if path.is_dir() { complete(path)? } else { Vec::new() };
    Some(found).filter(|found| !found.is_empty()).ok_or_else(|| {
        let detail = if path.is_dir() { "there is none in it" } else { "no such directory" };
        Error::NotOurs { path: path.to_owned(), expected: "backup", detail: detail.to_owned() }
    })
}

/// The backups in a directory that are newer than this one, which was chosen because they are incomplete.
#[cfg(feature = "cli")]
pub(crate) fn passed_over(dir: &Path, chosen: &Path) -> Result<Vec<PathBuf>> {
    let all = named(dir)?.into_iter().map(|(_, path)| path);
    Ok(all.skip_while(|path| path != chosen).skip(1).collect())
}

/// The newest backup that is older than this one and does not share its damaged file.
#[must_use]
pub fn older(backup: &Path, damaged: &Path) -> Option<PathBuf> {
    let (name, file) = (backup.file_name()?, damaged.file_name()?);
    let backups = complete(backup.parent()?).ok()?;
    let at = backups.iter().position(|other| other.file_name() == Some(name))?;
    let is_apart = |other: &&PathBuf| identity(&other.join(file)) != identity(damaged);
    backups[..at].iter().rfind(is_apart).cloned()
}

/// Verifies a backup and restores it to `target`, which must be missing or empty. The two share no files, so the
/// backup is safe whatever happens to the store.
///
/// # Errors
/// [`Error::Corruption`] if the backup is damaged: then nothing is restored. Otherwise as [`Db::checkpoint`].
pub fn restore(backup: &Path, target: &Path, verify_by: &CheckOptions<'_>) -> Result<Restored> {
    if OsVfs.exists(target)? {
        check_vacant(&OsVfs, target)?;
    }
    verify(backup, verify_by)?;
    let db = Db::open_read_only(backup)?;
    let number = record::read_current(&OsVfs, backup)?.unwrap_or_default();
    let manifest = OsVfs.open(&backup.join(names::manifest(number)), Access::Read)?;
    let made_ms = record::read_header(&*manifest, FileKind::Manifest)?.created_ms;
    Ok(Restored { checkpoint: db.checkpoint_from(target, TableSource::Copies)?, made_ms })
}

/// Verifies a store, except for the known tables.
fn verify(dir: &Path, options: &CheckOptions<'_>) -> Result<()> {
    let report = check(&OsVfs, dir, options, &mut |found| match found.is_damage() {
        true => Err(Error::corruption(&found.path, found.offset, found.detail())),
        false => Ok(()),
    })?;
    report.failed.into_iter().next().map_or(Ok(()), Err)
}

/// The name of a backup: when it was made, to the second, and its number within that second.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct BackupName {
    second: String,
    count: u32,
}

impl BackupName {
    /// The name of a backup that is made now, after the `last` one.
    fn after(last: Option<BackupName>, now_ms: u64) -> BackupName {
        let now = BackupName { second: utc(now_ms)[..19].replace(':', "-"), count: 1 };
        match last {
            Some(last) if last >= now => BackupName { count: last.count + 1, ..last },
            _ => now,
        }
    }

    fn parse(name: &str) -> Option<BackupName> {
        let (second, count) = name.split_once('Z')?;
        let count = count.strip_prefix('-').map_or(Some(1), |count| count.parse().ok())?;
        let form = second.replace(|it: char| it.is_ascii_digit(), "0");
        let parsed = BackupName { second: second.to_owned(), count };
        // Any other spelling is not one of our names.
        (form == "0000-00-00T00-00-00" && parsed.to_string() == name).then_some(parsed)
    }
}

/// `2026-12-19T21-40-05Z`, and `2026-12-19T21-40-05Z-2` for the next one of that second.
impl fmt::Display for BackupName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}Z", self.second)?;
        if self.count > 1 { write!(f, "-{}", self.count) } else { Ok(()) }
    }
}

/// Whether this is the name of an unfinished backup.
fn is_unfinished(name: &str) -> bool {
    let count = name.strip_prefix(UNFINISHED).map(|end| end.strip_prefix('-').unwrap_or(end));
    count.is_some_and(|count| count.is_empty() || count.parse::<u32>().is_ok())
}

/// All entries of a directory that are named like backups, oldest first.
fn named(dir: &Path) -> Result<Vec<(BackupName, PathBuf)>> {
    let names = OsVfs.list(dir)?;
    let found = names.iter().filter_map(|name| Some((BackupName::parse(name)?, dir.join(name))));
    let mut found: Vec<_> = found.collect();
    found.sort();
    Ok(found)
}

/// The complete backups in a directory, oldest first.
fn complete(dir: &Path) -> Result<Vec<PathBuf>> {
    let paths = named(dir)?.into_iter().map(|(_, path)| path);
    Ok(paths.filter(|path| path.join(names::CURRENT).is_file()).collect())
}

/// The numbers of the tables that two backups share, ascending.
fn shared(dir: &Path, earlier: &Path) -> Result<Vec<FileNumber>> {
    let names = OsVfs.list(dir)?;
    let tables = names.iter().filter_map(|name| match names::parse(name) {
        FileName::Table(number) => Some((name, number)),
        _ => None,
    });
    let is_shared = |name: &str| {
        identity(&dir.join(name)).is_some_and(|it| Some(it) == identity(&earlier.join(name)))
    };
    let mut shared: Vec<_> =
        tables.filter(|(name, _)| is_shared(name)).map(|(_, number)| number).collect();
    shared.sort_unstable();
    Ok(shared)
}

/// The device and inode of a file, which all its links share; `None` if there is no such file.
fn identity(file: &Path) -> Option<(u64, u64)> {
    match fs::metadata(file) {
        #[cfg(unix)]
        Ok(found) => Some((found.dev(), found.ino())),
        _ => None,
    }
}

/// Checks that a path may be removed: it does not exist, or is a directory with only store files.
pub(crate) fn check_removable(dir: &Path) -> Result<()> {
    let foreign = || -> io::Result<Option<PathBuf>> {
        if !fs::symlink_metadata(dir)?.is_dir() {
            return Ok(Some(dir.to_owned()));
        }
        for file in fs::read_dir(dir)? {
            let file = file?;
            let name = file.file_name();
            let is_known = name
                .to_str()
                .is_some_and(|it| names::parse(it) != FileName::Other || is_desktop_metadata(it));
            if !is_known || !file.file_type()?.is_file() {
                return Ok(Some(file.path()));
            }
        }
        Ok(None)
    };
    match foreign() {
        Ok(None) => Ok(()),
        Ok(Some(path)) => {
            let what = format!("{} does not belong to a checkpoint; move it away", path.display());
            Err(Error::InvalidArgument(what))
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(Error::io("look at", dir, error)),
    }
}

/// Removes a checkpoint, complete or not, if there is one.
pub(crate) fn remove(dir: &Path) -> Result<()> {
    check_removable(dir)?;
    match fs::remove_dir_all(dir) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(Error::io("remove", dir, error))
        }
        _ => Ok(()),
    }
}

/// Like [`remove`], for a store that must never be found half removed: it is renamed first.
#[cfg(feature = "server")]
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

/// When a directory was made, in nanoseconds since 1970, if its file system knows: a copy is another one, and a move is not.
#[cfg(feature = "server")]
pub(crate) fn birth_of(dir: &Path) -> Option<u64> {
    let made = fs::metadata(dir).and_then(|found| found.created()).ok()?;
    let since = made.duration_since(std::time::UNIX_EPOCH).ok()?;
    u64::try_from(since.as_nanos()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Several in one second, a clock that was set back, and names that are almost valid.
    #[test]
    fn names_of_backups_ascend() {
        let mut last = None;
        let mut written = Vec::new();
        for now_ms in [1_700_000_000_999, 1_700_000_000_999, 1_600_000_000_000, 1_700_000_001_000] {
            let next = BackupName::after(last, now_ms);
            assert_eq!(BackupName::parse(&next.to_string()).as_ref(), Some(&next));
            written.push(next.to_string());
            last = Some(next);
        }
        let second = "2023-11-14T22-13-20Z";
        assert_eq!(written[..3], [second, &format!("{second}-2"), &format!("{second}-3")]);
        assert_eq!(written[3], "2023-11-14T22-13-21Z");
        for name in ["", "Z", "2023-11-14T22-13-20", "2023-11-14T22:13:20Z", "unfinished"] {
            assert_eq!(BackupName::parse(name), None);
        }
        for end in ["-1", "-02", "-", "-+2", ".old", "Z"] {
            assert_eq!(BackupName::parse(&format!("{second}{end}")), None);
        }
        assert!(
            BackupName::parse(&format!("{second}-9")) < BackupName::parse(&format!("{second}-10"))
        );
    }
}
