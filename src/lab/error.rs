//! Why a test of real processes stops before it has a result.

use std::path::Path;
use std::{fmt, io};

use crate::Error;

#[derive(Debug)]
pub(crate) enum TestError {
    /// The user's options or commands are wrong. The message says how.
    Usage(String),
    /// The test cannot judge the program, for this reason.
    NoVerdict(String),
    /// A record cannot describe the program's run. The kill test then does without one, and any other
    /// test has no verdict.
    #[cfg(all(feature = "cli", target_os = "linux"))]
    Unrecordable {
        reason: String,
        advice: &'static str,
    },
    /// An action, such as "read scratch/log", has failed with the system's error.
    Io(String, io::Error),
    Engine(Error),
    /// `--db` names something that is not a BeachDB store.
    NotAStore(Error),
    /// This signal has arrived.
    Signal(i32),
}

pub(crate) type TestResult<T = ()> = Result<T, TestError>;

impl TestError {
    /// Returns a function that converts the error of an action on a file.
    pub(crate) fn file(verb: &str, path: &Path) -> impl Fn(io::Error) -> TestError {
        TestError::trying(format!("{verb} {}", path.display()))
    }

    /// Returns a function that converts the error of an action.
    pub(crate) fn trying(action: impl fmt::Display) -> impl Fn(io::Error) -> TestError {
        move |error| TestError::Io(action.to_string(), error)
    }
}

impl From<Error> for TestError {
    fn from(error: Error) -> TestError {
        TestError::Engine(error)
    }
}

/// A function that returns the signal that asks the test to stop, if one has arrived.
#[derive(Clone, Copy)]
pub(crate) struct Interrupt(pub(crate) fn() -> Option<i32>);

impl Interrupt {
    /// Fails with [`TestError::Signal`] if a signal has arrived.
    pub(crate) fn check(self) -> TestResult {
        match self.0() {
            Some(signal) => Err(TestError::Signal(signal)),
            None => Ok(()),
        }
    }
}
