//! Takes over the test's directory for the length of one test.
//!
//! The test deletes everything in that directory many times, so the directory must be absent or
//! empty at the start. It is left empty at the end, and nothing then marks it as ours.
//!
//! While the test runs, it holds a lock on the marker file `DIR.beach-crash-lock`. The marker holds
//! the device, the inode number and the birth time of the directory, and a thread keeps its change
//! time current. If the test is killed, the marker remains. The next test then empties the directory,
//! but only if it is the same directory and nothing in it has changed since the kill.
#![allow(clippy::disallowed_methods, reason = "manages the directory of another program")]

use std::fs::{self, File, Metadata, TryLockError};
use std::io::{self, ErrorKind, Read, Seek, Write};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::time::{Duration, SystemTime};

use super::snapshot::{Snapshot, copy_contents};
#[cfg(target_os = "linux")]
use super::tree::writer::TreeWriter;
use super::tree::{self, change_time, identity};
#[cfg(target_os = "linux")]
use crate::crash::states::DiskState;
use crate::lab::error::{TestError, TestResult};
use crate::vfs::os::OsVfs;

const MARKER_HEADER: &str = "beach-crash is using the directory ";

/// How often a running test updates the change time of its marker.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(100);

/// A change counts as the work of a killed test until this long after its last heartbeat.
const HEARTBEAT_TOLERANCE: Duration = Duration::from_millis(500);

/// The locked directory of a test. Dropping it empties the directory and removes the marker.
pub(super) struct Workspace {
    path: PathBuf,
    identity: (u64, u64),
    /// Unix lets the directory be held open, so that a replacement cannot get its inode number.
    _handle: Option<File>,
    parent_identity: Option<(u64, u128)>,
    /// The empty directory, with the attributes that it had before the test.
    original: Snapshot,
    #[cfg(target_os = "linux")]
    writer: TreeWriter,
    marker: Marker,
    /// The heartbeat ends when this sender is dropped.
    _heartbeat: Sender<()>,
}

/// Returns the path with `suffix` added to its last component.
pub(super) fn sibling(dir: &Path, suffix: &str) -> PathBuf {
    let mut name = dir.file_name().unwrap_or_default().to_owned();
    name.push(suffix);
    dir.with_file_name(name)
}

impl Workspace {
    /// Locks the directory `named`, and creates it if necessary. `start_dir` is the current directory.
    pub(super) fn claim(named: &Path, start_dir: &Path) -> TestResult<Workspace> {
        let path = resolve(named, start_dir)?;
        let marker = Marker::lock(&path, named)?;
        match tree::find(&path)? {
            None => fs::create_dir(&path).map_err(TestError::file("create", named))?,
            Some(found) if found.is_symlink() => return Err(refusal(named, "is a symbolic link")),
            Some(found) if !found.is_dir() => return Err(refusal(named, "is not a directory")),
            Some(_) if tree::children(&path)?.is_empty() || marker.covers(&path) => {}
            Some(_) => {
                return Err(refusal(named, "is not empty, and the test would delete its files"));
            }
        }

        tree::empty(&path)?;
        let found = tree::inspect(&path)?;
        marker.describe(&found)?;
        Ok(Workspace {
            identity: identity(&found),
            _handle: File::open(&path).ok(),
            parent_identity: parent_identity(&path),
            original: Snapshot::of(&path)?,
            #[cfg(target_os = "linux")]
            writer: TreeWriter::new(path.clone()),
            _heartbeat: marker.start_heartbeat().map_err(TestError::trying("start a thread"))?,
            marker,
            path,
        })
    }

    /// The canonical path of the directory.
    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Makes the directory a copy of the directory `contents`, whatever the previous command did to it.
    pub(super) fn restore(&mut self, contents: &Path) -> TestResult {
        self.restore_root()?;
        tree::empty(&self.path)?;
        copy_contents(contents, &self.path)
    }

    /// Like [`Workspace::restore`], for a state of a record.
    #[cfg(target_os = "linux")]
    pub(super) fn build(&mut self, disk: &DiskState) -> TestResult {
        self.restore_root()?;
        self.writer.write(disk)
    }

    /// Creates the directory again if a command has removed or replaced it.
    fn restore_root(&mut self) -> TestResult {
        let path = &self.path;
        if parent_identity(path) != self.parent_identity {
            let reason = format!(
                "the parent of {} was replaced during the test; name another --dir",
                path.display()
            );
            return Err(TestError::NoVerdict(reason));
        }

        match tree::find(path)? {
            Some(found) if identity(&found) == self.identity => return Ok(()),
            Some(_) => tree::remove(path)?,
            None => {}
        }

        fs::create_dir(path).map_err(TestError::file("create", path))?;
        let found = tree::inspect(path)?;
        self.identity = identity(&found);
        self._handle = File::open(path).ok();
        self.marker.describe(&found)
    }
}

impl Drop for Workspace {
    fn drop(&mut self) {
        // If files remain, the marker lets the next test remove them, or report why it cannot.
        self.marker.is_kept = self.restore(&self.original.path()).is_err();
    }
}

/// Returns the canonical path of the directory, without following a link in its last component.
fn resolve(named: &Path, start_dir: &Path) -> TestResult<PathBuf> {
    let whole = start_dir.join(named);
    if tree::canonical(&whole).is_ok_and(|path| start_dir.starts_with(path)) {
        return Err(refusal(named, "is the current directory or contains it"));
    }
    let (Some(parent), Some(name)) = (whole.parent(), whole.file_name()) else {
        return Err(refusal(named, "does not end with a name"));
    };

    crate::vfs::expect_parent(&whole)?;
    let parent = tree::canonical(parent).map_err(TestError::file("create", named))?;
    Ok(parent.join(name))
}

fn parent_identity(dir: &Path) -> Option<(u64, u128)> {
    OsVfs::identity_of(dir.parent()?)
}

fn refusal(named: &Path, reason: &str) -> TestError {
    let advice = "name a directory that is absent or empty";
    TestError::Usage(format!("--dir {} {reason}; {advice}", named.display()))
}

/// The locked marker file, which is removed on drop.
struct Marker {
    path: PathBuf,
    file: File,
    /// The text that a killed test left in the marker. It is empty for a new marker.
    old_text: String,
    is_kept: bool,
}

impl Marker {
    fn lock(dir: &Path, named: &Path) -> TestResult<Marker> {
        let path = sibling(dir, ".beach-crash-lock");
        let (file, old_text) = match File::create_new(&path) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => lock_existing(&path, named)?,
            created => {
                let file = created.map_err(TestError::file("create", &path))?;
                // Another test can hold a new marker only briefly, because it rejects an empty one.
                file.lock().map_err(TestError::file("lock", &path))?;
                (file, String::new())
            }
        };
        Ok(Marker { path, file, old_text, is_kept: false })
    }

    /// Whether a killed test left this directory, and nothing in it has changed since.
    fn covers(&self, dir: &Path) -> bool {
        let (Ok(marker), Ok(found)) = (self.file.metadata(), tree::inspect(dir)) else {
            return false;
        };
        if self.old_text != marker_text(&found) {
            return false;
        }

        let limit = change_time(&marker) + HEARTBEAT_TOLERANCE;
        let mut is_unchanged = true;
        let walked = tree::walk(dir, &mut |_, entry| {
            if change_time(entry) > limit {
                is_unchanged = false;
            }
        });
        walked.is_ok() && is_unchanged
    }

    /// Records which directory the test is using.
    fn describe(&self, dir: &Metadata) -> TestResult {
        let text = marker_text(dir);
        let failed = TestError::file("write", &self.path);
        (&self.file).rewind().map_err(&failed)?;
        (&self.file).write_all(text.as_bytes()).map_err(&failed)?;
        self.file.set_len(text.len() as u64).map_err(&failed)
    }

    fn start_heartbeat(&self) -> io::Result<Sender<()>> {
        let file = self.file.try_clone()?;
        let (sender, receiver) = mpsc::channel::<()>();
        std::thread::Builder::new().spawn(move || {
            while receiver.recv_timeout(HEARTBEAT_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                // After a failure, the next test merely refuses the directory.
                let _ = file.set_modified(SystemTime::now());
            }
        })?;
        Ok(sender)
    }
}

impl Drop for Marker {
    fn drop(&mut self) {
        if !self.is_kept && is_named(&self.file, &self.path) {
            // A marker that cannot be removed is taken over by the next test.
            let _ = fs::remove_file(&self.path);
        }
    }
}

/// Locks the marker that a killed test has left, and returns it with its text.
fn lock_existing(path: &Path, named: &Path) -> TestResult<(File, String)> {
    let foreign = || {
        let advice = "move it, or name another --dir";
        TestError::Usage(format!("{} was not left by beach-crash; {advice}", path.display()))
    };
    let in_use = || {
        let advice = "wait for that test to end, or name another --dir";
        TestError::Usage(format!("--dir {} is in use by another test; {advice}", named.display()))
    };

    if !tree::inspect(path)?.is_file() {
        return Err(foreign());
    }
    let opened = File::options().read(true).write(true).open(path);
    let file = opened.map_err(TestError::file("open", path))?;
    match file.try_lock() {
        Ok(()) if is_named(&file, path) => {}
        Ok(()) | Err(TryLockError::WouldBlock) => return Err(in_use()),
        Err(TryLockError::Error(error)) => return Err(TestError::file("lock", path)(error)),
    }

    let mut text = String::new();
    let is_read = Read::take(&file, 1024).read_to_string(&mut text).is_ok();
    if is_read && text.starts_with(MARKER_HEADER) { Ok((file, text)) } else { Err(foreign()) }
}

/// Whether `path` still names this open file.
fn is_named(file: &File, path: &Path) -> bool {
    match (file.metadata(), fs::symlink_metadata(path)) {
        (Ok(open), Ok(found)) => identity(&open) == identity(&found),
        _ => false,
    }
}

fn marker_text(dir: &Metadata) -> String {
    let (device, inode) = identity(dir);
    let birth_ns = tree::since_1970(dir.created()).as_nanos();
    format!("{MARKER_HEADER}with device {device}, inode {inode} and birth time {birth_ns}\n")
}
