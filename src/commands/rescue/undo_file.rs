//! The undo file, in which `rewind --apply` saves its operations before it applies any of them.
//!
//! The undo's own writes can make the store drop the values that are not restored yet. The file is
//! then their only copy. It is input for `apply`, with a `commit` line after each batch.
//!
//! Invariants:
//! - The file gets its name only when it is complete and durable, and never replaces another file.
//! - The file takes only the space that the store can spare, because a full disk ends the undo.
#![allow(clippy::disallowed_methods, reason = "the engine never reads an undo file")]

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, BufWriter, ErrorKind, Write};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use tempfile::NamedTempFile;

use crate::cli::{CliResult, CommandError, Output, ShutdownGuard};
use crate::inspect::rewind::{RewindTotals, UNDO_PREFIX};
use crate::session;
use crate::shell_command::ShellCommand;
use crate::space::Room;
use crate::text::json;
use crate::vfs::Vfs as _;
use crate::vfs::os::{OsVfs, sync_file};

/// A batch has at most this many operations.
const BATCH_COUNT: usize = 1000;

/// A batch of several operations has at most this many bytes, which a cluster accepts too.
const BATCH_SIZE: usize = 4 << 20;

const COMMIT_LINE: &[u8] = b"{\"op\":\"commit\"}\n";
const SUFFIX: &str = ".ndjson";

/// The last line of the file, which `apply` reads as a commit.
#[derive(Serialize, Deserialize)]
struct Trailer {
    op: String,
    summary: RewindTotals,
    /// The checksum of all earlier lines.
    crc32: u32,
}

/// The two hashes in the name of an undo file.
#[derive(Clone, Copy)]
pub(crate) struct UndoId {
    /// The hash of the store, the selected keys and the target.
    pub(crate) command: u64,
    /// The hash of only the store and the selected keys. An older program leaves it out.
    pub(crate) keys: u64,
}

impl UndoId {
    pub(crate) fn is_same_undo(self, name: &str) -> bool {
        name.starts_with(&format!("{UNDO_PREFIX}{:016x}", self.command))
    }

    pub(crate) fn has_same_keys(self, name: &str) -> bool {
        name.ends_with(&format!("-{:016x}{SUFFIX}", self.keys))
    }
}

/// The place of one undo's file, which need not exist.
pub(crate) struct UndoFile {
    dir: PathBuf,
    name: String,
}

impl UndoFile {
    pub(crate) fn new(dir: &Path, UndoId { command, keys }: UndoId) -> UndoFile {
        let name = format!("{UNDO_PREFIX}{command:016x}-{keys:016x}{SUFFIX}");
        UndoFile { dir: dir.to_owned(), name }
    }

    /// Returns a complete file with a wanted name, from the first directory that has one.
    pub(crate) fn find(
        dirs: &[&Path],
        is_wanted: impl Fn(&str) -> bool,
    ) -> CliResult<Option<UndoFile>> {
        for dir in dirs {
            let mut names = OsVfs.list(dir)?.into_iter();
            if let Some(name) = names.find(|name| name.ends_with(SUFFIX) && is_wanted(name)) {
                return Ok(Some(UndoFile { dir: dir.to_path_buf(), name }));
            }
        }
        Ok(None)
    }

    /// Moves the complete file to `dir`, unless it is there. That makes room for the restored values.
    pub(crate) fn move_to(self, dir: &Path, store: &Path) -> CliResult<UndoFile> {
        if self.dir == dir {
            return Ok(self);
        }

        // A signal must leave neither a temporary file nor two complete ones.
        let shutdown = ShutdownGuard::begin();
        let moved = UndoFile { dir: dir.to_owned(), name: self.name.clone() };
        let mut writer = moved.create(store)?;
        let copied =
            File::open(self.path()).and_then(|mut file| io::copy(&mut file, &mut writer.file));
        copied.and_then(|_| writer.persist()).map_err(|error| moved.save_error(error))?;
        OsVfs.sync_dir(dir)?;
        self.remove()?;
        shutdown.check()?;
        Ok(moved)
    }

    pub(crate) fn path(&self) -> PathBuf {
        self.dir.join(&self.name)
    }

    /// Verifies the file that an earlier command has left, and returns that command's summary.
    pub(crate) fn verify(&self) -> CliResult<RewindTotals> {
        let path = self.path();
        let read_error = CommandError::file("read", &path);
        let file = File::open(&path).map_err(&read_error)?;

        let mut checksum = crc32fast::Hasher::new();
        let mut last_line = None;
        for line in BufReader::new(file).split(b'\n') {
            if let Some(previous) = last_line.replace(line.map_err(&read_error)?) {
                checksum.update(&previous);
                checksum.update(b"\n");
            }
        }

        match serde_json::from_slice::<Trailer>(&last_line.unwrap_or_default()) {
            Ok(trailer) if trailer.crc32 == checksum.finalize() => Ok(trailer.summary),
            _ => Err(CommandError::Corrupt(format!(
                "the undo file {} is corrupt or was edited, so it was not applied; move it elsewhere, and repeat the command to restore the values that the store still has",
                path.display()
            ))),
        }
    }

    /// Starts to write the file, under a temporary name and readable only by its owner.
    pub(crate) fn create<'a>(&'a self, store: &'a Path) -> CliResult<UndoWriter<'a>> {
        // A killed command may have left a temporary file, of which nothing was applied.
        let prefix = format!("{}.tmp-", self.name);
        for name in OsVfs.list(&self.dir)? {
            if name.starts_with(&prefix) {
                let _ = fs::remove_file(self.dir.join(name));
            }
        }

        let kept_free = session::kept_free_space(store);
        let room = Room { vfs: &OsVfs, store, target: &self.dir, kept_free };
        let file = NamedTempFile::with_prefix_in(prefix, &self.dir);
        Ok(UndoWriter {
            target: self,
            file: BufWriter::new(file.map_err(|error| self.save_error(error))?),
            checksum: crc32fast::Hasher::new(),
            size: 0,
            size_max: share_of(room.size()),
            room,
            batch_count: 0,
            batch_size: 0,
        })
    }

    /// Removes the file durably, once all its operations are durable in the store.
    pub(crate) fn remove(&self) -> CliResult<()> {
        match OsVfs.remove(&self.path()) {
            Err(error) if !error.is_not_found() => Err(error.into()),
            _ => Ok(OsVfs.sync_dir(&self.dir)?),
        }
    }

    fn save_error(&self, error: io::Error) -> CommandError {
        let what = format!(
            "nothing was restored; name another directory with --undo-dir, because the undo file could not be saved in {}",
            self.dir.display()
        );
        CommandError::Stream(what, error)
    }
}

/// An unfinished undo file. Dropping it removes the file.
pub(crate) struct UndoWriter<'a> {
    target: &'a UndoFile,
    file: BufWriter<NamedTempFile>,
    checksum: crc32fast::Hasher,
    size: u64,
    size_max: u64,
    room: Room<'a>,
    batch_count: usize,
    batch_size: usize,
}

impl UndoWriter<'_> {
    /// Appends an operation. It begins a new batch if it does not fit into the current one.
    pub(crate) fn add(&mut self, operation: impl Serialize) -> CliResult<()> {
        let mut line = Vec::new();
        json::write(&mut line, &operation).map_err(|error| self.target.save_error(error))?;

        if self.batch_count == BATCH_COUNT || self.batch_size + line.len() > BATCH_SIZE {
            self.write(COMMIT_LINE)?;
            self.batch_count = 0;
            self.batch_size = 0;
        }
        self.batch_count += 1;
        self.batch_size += line.len();
        self.write(&line)?;
        self.write(b"\n")
    }

    /// Completes the file, makes its content durable, and gives it its name.
    pub(crate) fn finish(mut self, summary: RewindTotals) -> CliResult<()> {
        let target = self.target;
        let crc32 = self.checksum.clone().finalize();
        let trailer = Trailer { op: "commit".to_owned(), summary, crc32 };
        let save = move || -> io::Result<()> {
            serde_json::to_writer(&mut self.file, &trailer)?;
            self.file.write_all(b"\n")?;
            self.persist()
        };
        save().map_err(|error| target.save_error(error))
    }

    fn persist(self) -> io::Result<()> {
        let file = self.file.into_inner()?;
        sync_file(file.as_file())?;
        file.persist_noclobber(self.target.path())?;
        Ok(())
    }

    fn write(&mut self, bytes: &[u8]) -> CliResult<()> {
        let size = self.size + bytes.len() as u64;
        if size > self.size_max {
            OsVfs.sync_space(self.room.target);
            self.size_max = share_of(self.room.size().saturating_add(self.size));
        }
        if size > self.size_max {
            let why = io::Error::new(ErrorKind::StorageFull, "the disk has too little free space");
            return Err(self.target.save_error(why));
        }

        self.size = size;
        self.checksum.update(bytes);
        self.file.write_all(bytes).map_err(|error| self.target.save_error(error))
    }
}

/// Returns the part of the spare space that an undo file may take. The rest is for the restored values.
fn share_of(room: u64) -> u64 {
    room / 4 * 3
}

/// Warns of the undo files that interrupted commands have left in a store's directory, and returns
/// whether there are any.
pub(crate) fn warn_of_leftovers(store: &Path, out: &mut Output) -> bool {
    let mut names = OsVfs.list(store).unwrap_or_default();
    names.retain(|name| name.starts_with(UNDO_PREFIX));
    for name in &names {
        let path = store.join(name);
        if name.ends_with(SUFFIX) {
            out.warn(advice(store, &path));
        } else {
            out.warn(format_args!(
                "{} has the values of an interrupted undo, which has changed nothing; you can remove the file",
                path.display()
            ));
        }
    }
    !names.is_empty()
}

/// Says how to discard or finish the undo in a complete file.
pub(crate) fn advice(store: &Path, file: &Path) -> String {
    let apply = ShellCommand::beach(store).words("apply").path(file);
    format!(
        "{} has the values of an interrupted undo; remove the file to discard them; to restore them, which may overwrite later writes to their keys, remove it only after you run: {apply}",
        file.display()
    )
}
