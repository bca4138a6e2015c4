//! The file from which `beach-crash replay` repeats a failed test of a program.
//!
//! The file lies among the [kept states](super::kept_states), beside the starting contents. People hand
//! it on, so it holds only the names of the environment variables, whose values may be secret.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::kill::replay::SavedStart;
use crate::crash::tracer::guard::GuardLog;

/// The value of the field `kind`, which tells this file from the artifacts of the campaigns.
pub(crate) const KIND: &str = "program";

/// The variables that a shell or the test sets by itself.
const AUTOMATIC_VARIABLES: [&str; 6] = ["_", "OLDPWD", "PWD", "SHLVL", "BEACH_DB", "TMPDIR"];

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct SavedTest {
    pub(crate) kind: String,
    /// The command line of `beach-crash`, with the program's name first.
    pub(crate) words: Vec<Word>,
    /// The directory in which `beach-crash` was started.
    pub(crate) start_dir: Word,
    /// The directory in which the program ran.
    pub(crate) dir: Word,
    /// The path at which this file was written.
    pub(crate) file: Word,
    /// The files in the starting directory that the command line names, such as the program's script.
    pub(crate) scripts: Vec<Word>,
    /// The names of the environment variables.
    pub(crate) variables: Vec<Word>,
    /// The seed of `run`.
    pub(crate) seed: Option<u64>,
    /// The starts with which `run` has made the harmed state from the starting contents.
    pub(crate) starts: Vec<SavedStart>,
}

impl SavedTest {
    /// Returns the starting directory of a replay of this test, which now lies at `file`. The first rule
    /// that applies wins.
    pub(crate) fn find_start_dir(&self, file: &Path, current_dir: &Path) -> PathBuf {
        // Rule 1: the user is in a checkout with the test's scripts.
        if self.scripts.iter().any(|script| current_dir.join(script.get()).is_file()) {
            return current_dir.to_owned();
        }

        // Rule 2: the file lies in a checkout, where it was written.
        let old_start_dir = PathBuf::from(self.start_dir.get());
        let old_file = PathBuf::from(self.file.get());
        if let Ok(relative) = old_file.strip_prefix(&old_start_dir)
            && file.ends_with(relative)
            && let Some(dir) = file.ancestors().nth(relative.components().count())
        {
            return dir.to_owned();
        }

        // Rule 3: nothing has moved.
        if file == old_file && old_start_dir.is_dir() {
            return old_start_dir;
        }
        current_dir.to_owned()
    }

    /// Returns the command line, with `start_dir` in each path that led into the original starting directory.
    pub(crate) fn words_for(&self, start_dir: &Path) -> Vec<OsString> {
        let old = PathBuf::from(self.start_dir.get());
        let prefixes = [old.join(""), start_dir.join("")];
        let moved = |word: &Word| match (word, prefixes.each_ref().map(|it| it.to_str())) {
            _ if old.parent().is_none() => word.get(),
            _ if old == word.get() => start_dir.into(),
            (Word::Text(text), [Some(old), Some(new)]) => text.replace(old, new).into(),
            _ => word.get(),
        };
        self.words.iter().map(moved).collect()
    }

    /// Returns the names of the test's variables that are not set now, separated by commas.
    pub(crate) fn unset_variables(&self) -> Option<String> {
        let names = self.variables.iter().map(Word::get);
        let unset = names.filter(|name| std::env::var_os(name).is_none());
        let unset: Vec<String> = unset.map(|name| name.display().to_string()).collect();
        (!unset.is_empty()).then(|| unset.join(", "))
    }
}

/// Returns the value of [`SavedTest::variables`] for this process.
pub(super) fn variable_names() -> Vec<Word> {
    let names = std::env::vars_os().map(|(name, _)| name);
    let names = names.filter(|name| !AUTOMATIC_VARIABLES.iter().any(|it| it == name));
    names.collect::<BTreeSet<_>>().into_iter().map(Word::new).collect()
}

/// A string of the operating system, which is saved as text if it is Unicode.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(untagged)]
pub(crate) enum Word {
    Text(String),
    Raw(OsString),
}

impl Word {
    pub(crate) fn new(word: impl Into<OsString>) -> Word {
        word.into().into_string().map_or_else(Word::Raw, Word::Text)
    }

    pub(crate) fn get(&self) -> OsString {
        match self {
            Word::Text(text) => text.into(),
            Word::Raw(word) => word.clone(),
        }
    }
}

/// The reason for a test, and the log in which its caller finds the guard's remarks.
#[derive(Clone)]
pub(crate) struct Invocation<'a> {
    pub(crate) origin: Origin<'a>,
    pub(crate) guard_log: GuardLog,
}

/// The reason for a test.
#[derive(Clone, Copy)]
pub(crate) enum Origin<'a> {
    /// The user has typed these words.
    Typed(&'a [OsString]),
    Replayed(Replayed<'a>),
}

#[derive(Clone, Copy)]
pub(crate) struct Replayed<'a> {
    pub(crate) test: &'a SavedTest,
    /// The absolute path of the file.
    pub(crate) file: &'a Path,
    /// The directory that takes the place of the original starting directory.
    pub(crate) start_dir: &'a Path,
}

impl Replayed<'_> {
    /// Returns the path of an entry beside the file.
    pub(super) fn beside(&self, name: &str) -> PathBuf {
        self.file.with_file_name(name)
    }
}
