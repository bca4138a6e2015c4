//! Keeps the results of a failed test in the private directory `DIR.failed`.
//!
//! | Entry | Contents |
//! |---|---|
//! | `N`, `start` | A failing state, and the starting contents |
//! | `N.printed` | The lines that the program had printed by then |
//! | `N.output`, `N.log` | The output of the check, and the server's log |
//! | `beach-crash-ID.json` | The [saved test](super::saved_test) |
//! | `replay` | The results of the latest replay, in the same form |
//!
//! An index file lists a fingerprint of each result. The next test removes the earlier results only
//! if every one of them is listed, which proves that the user has added or changed nothing.
#![allow(clippy::disallowed_methods, reason = "saves the files of another program")]

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use xxhash_rust::xxh3::Xxh3;

use super::saved_test::SavedTest;
use super::snapshot::copy_contents;
use super::{KEPT_STATES_INDEX, tree};
use crate::lab::error::{TestError, TestResult};
use crate::runtime::Runtime;
use crate::runtime::threads::ThreadRuntime;
use crate::sys::scratch;

const INDEX_HEADER: &str = "beach-crash power replaces the results that have these fingerprints:\n";

pub(crate) const START_STATE: &str = "start";
pub(super) const REPLAY_DIR: &str = "replay";

/// The directory of the results, which is created when the first state is kept.
pub(super) struct KeptStates {
    path: PathBuf,
    /// The same path, in the form in which the user named `--dir`.
    shown: PathBuf,
    index: Option<File>,
}

/// The paths of a kept state and of the files beside it, in the form that the user is shown.
#[derive(Debug)]
pub(crate) struct KeptState {
    pub(crate) path: PathBuf,
    /// The whole output of the check that has rejected the state.
    pub(crate) output: Option<PathBuf>,
    pub(crate) server_log: Option<PathBuf>,
}

impl KeptStates {
    /// Removes the results of an earlier test. Fails, and removes nothing, if the directory holds
    /// anything else.
    pub(super) fn prepare(
        path: PathBuf,
        shown: PathBuf,
        start_dir: &Path,
    ) -> TestResult<KeptStates> {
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

    pub(super) fn has_results(&self) -> bool {
        self.index.is_some()
    }

    /// Saves a state, which `fill` writes into an empty directory, with the lines that belong to it.
    pub(super) fn keep(
        &mut self,
        name: &str,
        printed: &[u8],
        fill: impl FnOnce(&Path) -> TestResult,
    ) -> TestResult<KeptState> {
        // `create_dir` fails if a command has put a link or a file here.
        if !tree::find(&self.path)?.is_some_and(|found| found.is_dir()) {
            let failed = TestError::file("create", &self.path);
            fs::create_dir(&self.path).map_err(&failed)?;
            scratch::make_private(&self.path).map_err(&failed)?;
            self.index = None;
        }
        if self.index.is_none() {
            let path = self.path.join(KEPT_STATES_INDEX);
            self.index = Some(tree::create_file(&path, INDEX_HEADER.as_bytes())?);
        }

        let state = self.path.join(name);
        fs::create_dir(&state).map_err(TestError::file("create", &state))?;
        fill(&state)?;
        self.list(&state)?;
        self.keep_file(&format!("{name}.printed"), printed)?;
        Ok(KeptState { path: self.shown.join(name), output: None, server_log: None })
    }

    /// Saves a copy of the directory `contents` as a state.
    pub(super) fn keep_copy(
        &mut self,
        name: &str,
        contents: &Path,
        printed: &[u8],
    ) -> TestResult<KeptState> {
        self.keep(name, printed, |state| copy_contents(contents, state))
    }

    /// Saves the output of the check and a copy of the server's log beside a state.
    pub(super) fn keep_messages(
        &mut self,
        state: &mut KeptState,
        output: &[u8],
        server_log: Option<&Path>,
    ) -> TestResult {
        let name = state.path.file_name().unwrap_or_default().to_string_lossy();
        if !output.is_empty() {
            state.output = Some(self.keep_file(&format!("{name}.output"), output)?);
        }
        if let Some(path) = server_log {
            let log = File::open(path).map_err(TestError::file("open", path))?;
            state.server_log = Some(self.keep_file(&format!("{name}.log"), log)?);
        }
        Ok(())
    }

    /// Returns an absolute path for the saved test. The name is random, so that the command for this file
    /// can never repeat a later test.
    pub(super) fn new_test_path(&self) -> PathBuf {
        let number = ThreadRuntime::default().random_u64() as u32;
        self.path.join(format!("beach-crash-{number:08x}.json"))
    }

    pub(super) fn keep_test(&mut self, path: &Path, test: &SavedTest) -> TestResult {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let text = format!("{:#}\n", serde_json::json!(test));
        self.keep_file(&name, text.as_bytes()).map(drop)
    }

    /// Creates a private file, and returns the path to show to the user.
    fn keep_file(&mut self, name: &str, mut contents: impl Read) -> TestResult<PathBuf> {
        let path = self.path.join(name);
        let failed = TestError::file("write", &path);
        let mut file = tree::create_file(&path, &[])?;
        scratch::make_private(&path).map_err(&failed)?;
        io::copy(&mut contents, &mut file).map_err(&failed)?;
        self.list(&path)?;
        Ok(self.shown.join(name))
    }

    fn list(&mut self, result: &Path) -> TestResult {
        if let Some(index) = &mut self.index
            && let Some(listed) = fingerprint(result)
        {
            let path = self.path.join(KEPT_STATES_INDEX);
            writeln!(index, "{listed}").map_err(TestError::file("write", &path))?;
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
    for path in entries.iter().filter(|path| **path != index_path) {
        let is_result = if path.ends_with(REPLAY_DIR) && tree::inspect(path)?.is_dir() {
            holds_only_results(path)?
        } else {
            fingerprint(path).is_some_and(|found| listed.lines().any(|it| it == found))
        };
        if !is_result {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Hashes the names and the contents of an entry and everything below it, so that a copy in another
/// checkout has the same fingerprint. Returns `None` if a part of it cannot be read.
fn fingerprint(root: &Path) -> Option<String> {
    let mut hash = Xxh3::new();
    add_entry(root, &mut hash).ok()?;
    Some(format!("{:032x}", hash.digest128()))
}

fn add_entry(path: &Path, hash: &mut Xxh3) -> TestResult {
    let failed = TestError::file("read", path);
    let entry = tree::inspect(path)?;
    hash.update(path.file_name().unwrap_or_default().as_encoded_bytes());

    if entry.is_dir() {
        hash.update(b"/");
        tree::with_access(path, &entry, || {
            tree::children(path)?.iter().try_for_each(|child| add_entry(child, hash))
        })?;
    } else if entry.is_file() {
        hash.update(format!("\0{}:", entry.len()).as_bytes());
        tree::with_access(path, &entry, || {
            let mut file = File::open(path).map_err(&failed)?;
            io::copy(&mut file, hash).map(drop).map_err(&failed)
        })?;
    } else if entry.is_symlink() {
        hash.update(b"\0->");
        hash.update(fs::read_link(path).map_err(&failed)?.as_os_str().as_encoded_bytes());
    }
    hash.update(b"\0");
    Ok(())
}
