//! The file from which `beach-crash replay` repeats a failed test of a program.
//!
//! The file lies among the [kept states](super::kept_states), beside the starting contents.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::kill::replay::SavedKill;

/// The value of the field `kind`, which tells this file from the artifacts of the campaigns.
pub(crate) const KIND: &str = "program";

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct SavedTest {
    pub(crate) kind: String,
    /// The command line of `beach-crash`, with the program's name first.
    pub(crate) words: Vec<Word>,
    /// The directory in which `beach-crash` was started.
    pub(crate) start_dir: Word,
    /// The directory in which the program ran.
    pub(crate) dir: Word,
    pub(crate) environment: Vec<(Word, Word)>,
    /// The seed of `run`.
    pub(crate) seed: Option<u64>,
    /// The starts with which `run` has made the harmed state from the state before it.
    pub(crate) kills: Vec<SavedKill>,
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
    /// The name of the kept state that serves as the starting contents.
    pub(crate) state: &'a str,
}

impl Replayed<'_> {
    /// Returns the path of an entry beside the file.
    pub(super) fn beside(&self, name: &str) -> PathBuf {
        self.file.with_file_name(name)
    }
}
