//! Replaces `progress` in the browser build, where the web page itself counts the bytes read.

use crate::cli::Output;

/// A progress bar that shows nothing.
#[derive(Debug)]
pub(crate) struct NoBar;

impl Output {
    pub(crate) fn bytes_bar(&self, _: &'static str, _: Option<u64>) -> NoBar {
        NoBar
    }

    pub(crate) fn count_bar(&self, _: &'static str, _: Option<u64>) -> NoBar {
        NoBar
    }

    pub(crate) fn reading_bar(&self, _: &'static str, _: Option<u64>) -> NoBar {
        NoBar
    }
}

impl NoBar {
    pub(crate) fn of_bytes(_: &'static str, _: bool) -> NoBar {
        NoBar
    }

    pub(crate) fn reach(&mut self, _: u64, _: Option<u64>) {}

    pub(crate) fn set(&mut self, _: u64) {}

    pub(crate) fn note(&mut self, _: impl Into<String>) {}
}

/// Implements `Drop` like the real progress bar, because commands drop their bar explicitly before
/// they print.
impl Drop for NoBar {
    fn drop(&mut self) {}
}
