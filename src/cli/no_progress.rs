//! In place of `progress`, in a browser: there the page counts the bytes that it reads.

use crate::cli::Output;

/// Shows nothing.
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
    pub(crate) fn reach(&mut self, _: u64, _: Option<u64>) {}

    pub(crate) fn set(&mut self, _: u64) {}

    pub(crate) fn note(&mut self, _: impl Into<String>) {}
}

/// Commands drop their bar before they print.
impl Drop for NoBar {
    fn drop(&mut self) {}
}
