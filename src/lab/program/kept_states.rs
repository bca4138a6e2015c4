//! Keeps the failing state of each cause in `DIR.failed/N`, its printed lines in `N.printed`, and
//! the server's log in `N.log`.
//!
//! An index file lists a fingerprint of each result. The next test removes the earlier results only
//! if every one of them is listed, which proves that the user has added or changed nothing.
#![allow(clippy::disallowed_methods, reason = "saves the files of another program")]

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use xxhash_rust::xxh3::Xxh3;

use super::KEPT_STATES_INDEX;
use super::tree::{self, Stamp, TreeWriter};
use super::workspace::sibling;
use crate::lab::error::{TestError, TestResult};
use crate::lab::power_loss::DiskState;

const INDEX_HEADER: &str = "beach-crash power replaces the results that have these fingerprints:\n";

/// The directory `DIR.failed`, which is created when the first state is kept.
pub(super) struct KeptStates {
    path: PathBuf,
    /// The same path, in the form in which the user named `--dir`.
    shown: PathBuf,
    index: Option<File>,
}

impl KeptStates {
    /// Removes the results of an earlier test of `dir`, which the user named `named`. Fails, and
    /// removes nothing, if the directory holds anything else.
    pub(super) fn prepare(dir: &Path, named: &Path, start_dir: &Path) -> TestResult<KeptStates> {
        let path = sibling(dir, ".failed");
        let shown = sibling(named, ".failed");
        let refusal = |reason: &str| {
            let advice = "move or remove it, or name another --dir";
            let name = shown.display();
            TestError::Usage(format!("{name} is needed for the results, but {reason}; {advice}"))
        };

        match tree::find(&path)? {
            None => {}
            Some(found) if !found.is_dir() => return Err(refusal("it is not a directory")),
            Some(_) if start_dir.starts_with(&path) => {
                return Err(refusal("it contains the current directory"));
            }
            Some(_) if holds_only_results(&path)? => tree::remove(&path)?,
            Some(_) => return Err(refusal("it holds files that were added or changed by others")),
        }
        Ok(KeptStates { path, shown, index: None })
    }

    /// Saves a failing state, and returns the path to show to the user.
    pub(super) fn keep(
        &mut self,
        number: usize,
        disk: &DiskState,
        printed: &[u8],
    ) -> TestResult<PathBuf> {
        // `create_dir` fails if a command has put a link or a file here.
        if !tree::find(&self.path)?.is_some_and(|found| found.is_dir()) {
            fs::create_dir(&self.path).map_err(TestError::file("create", &self.path))?;
            self.index = None;
        }
        let index_path = self.path.join(KEPT_STATES_INDEX);
        let mut index = match self.index.take() {
            Some(index) => index,
            None => tree::create_file(&index_path, INDEX_HEADER.as_bytes())?,
        };

        let state = self.path.join(number.to_string());
        fs::create_dir(&state).map_err(TestError::file("create", &state))?;
        TreeWriter::new(state.clone()).write(disk)?;
        let lines = sibling(&state, ".printed");
        tree::create_file(&lines, printed)?;

        for listed in [state, lines].iter().filter_map(|path| fingerprint(path)) {
            writeln!(index, "{listed}").map_err(TestError::file("write", &index_path))?;
        }
        self.index = Some(index);
        Ok(self.shown.join(number.to_string()))
    }

    /// Saves a copy of the server's log beside a state that has just been kept.
    pub(super) fn keep_log(&mut self, number: usize, log: &Path) -> TestResult {
        let path = self.path.join(format!("{number}.log"));
        let mut source = File::open(log).map_err(TestError::file("open", log))?;
        let mut copy = tree::create_file(&path, &[])?;
        io::copy(&mut source, &mut copy).map_err(TestError::file("write", &path))?;

        if let Some(index) = &mut self.index
            && let Some(listed) = fingerprint(&path)
        {
            let index_path = self.path.join(KEPT_STATES_INDEX);
            writeln!(index, "{listed}").map_err(TestError::file("write", &index_path))?;
        }
        Ok(())
    }
}

/// Whether every entry of the directory is an unchanged result of an earlier test.
fn holds_only_results(dir: &Path) -> TestResult<bool> {
    let entries = tree::children(dir)?;
    let index_path = dir.join(KEPT_STATES_INDEX);
    if !tree::find(&index_path)?.is_some_and(|found| found.is_file()) {
        return Ok(entries.is_empty());
    }

    let index = fs::read_to_string(&index_path).unwrap_or_default();
    let Some(listed) = index.strip_prefix(INDEX_HEADER) else { return Ok(false) };
    let is_listed =
        |path: &Path| fingerprint(path).is_some_and(|found| listed.lines().any(|it| it == found));
    Ok(entries.iter().all(|path| *path == index_path || is_listed(path)))
}

/// Hashes the paths and stamps of an entry and everything below it. Returns `None` if a part of it
/// cannot be read.
fn fingerprint(root: &Path) -> Option<String> {
    let mut hash = Xxh3::new();
    let walked = tree::walk(root, &mut |path, metadata| {
        hash.update(path.as_os_str().as_bytes());
        hash.update(format!("\0{:?}", Stamp::of(metadata)).as_bytes());
    });
    walked.ok()?;
    Some(format!("{:032x}", hash.digest128()))
}
