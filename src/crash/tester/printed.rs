//! The file that `BEACH_PRINTED` names. It gives a check the lines that the program has printed.
#![allow(clippy::disallowed_methods, reason = "the program's output is not part of a store")]

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::Write;
use std::path::PathBuf;

use crate::lab::error::{TestError, TestResult};
use crate::sys::scratch::ScratchDir;

pub(super) struct PrintedFile {
    /// The absolute path, because the commands run in another directory.
    path: PathBuf,
    file: File,
    _scratch: ScratchDir,
}

impl PrintedFile {
    /// Creates a file with these lines in a temporary directory of its own.
    pub(super) fn create(lines: &[u8]) -> TestResult<PrintedFile> {
        let scratch = ScratchDir::create("printed")?;
        let path = scratch.path().join("printed");
        let path = std::path::absolute(&path).map_err(TestError::file("find", &path))?;
        let file = File::options().append(true).create_new(true).open(&path);
        let file = file.map_err(TestError::file("create", &path))?;

        let mut printed = PrintedFile { path, file, _scratch: scratch };
        printed.append(lines)?;
        Ok(printed)
    }

    pub(super) fn append(&mut self, lines: &[u8]) -> TestResult {
        self.file.write_all(lines).map_err(TestError::file("write", &self.path))
    }

    pub(super) fn read(&self) -> TestResult<Vec<u8>> {
        fs::read(&self.path).map_err(TestError::file("read", &self.path))
    }

    #[cfg(target_os = "linux")]
    pub(super) fn path(&self) -> &std::path::Path {
        &self.path
    }

    /// Returns the environment variable that names the file.
    pub(super) fn variable(&self) -> (&'static str, &OsStr) {
        ("BEACH_PRINTED", self.path.as_os_str())
    }
}
