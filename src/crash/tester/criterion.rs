//! The three ways in which a test can judge the program's data.

use std::path::Path;

use super::commands::UserCommand;
use super::contents::{ContentSource, DumpParser};

/// The option that the user has given.
#[derive(Clone, Copy)]
pub(crate) enum Criterion<'a> {
    Check(&'a str),
    Dump(&'a str, DumpParser),
    /// The value of `--db`.
    Db(&'a Path),
}

/// A criterion whose paths have been resolved.
pub(super) enum Method {
    /// The user's shell command judges the data.
    Check(UserCommand),
    /// The contents of the database are compared with the printed operations.
    Compare(ContentSource),
}
