//! Opens the files and pipes that commands read.

use std::cell::RefCell;
use std::fs::File;
use std::io::{self, BufReader, Read, Seek, SeekFrom};
use std::path::Path;
use std::rc::Rc;

use crate::Error;
use crate::bulk::args::FileArgs;
use crate::bulk::{DumpReader, InputError};
use crate::cli::{CliResult, CommandError};
use crate::session::Session;
use crate::text::charset::Input;

/// The number of bytes that are read at once.
const BUFFER_SIZE: usize = 256 << 10;

/// Opens an input file, or standard input for `-`; also returns the size if it is known.
#[allow(clippy::disallowed_methods, reason = "a user's file is not part of a store")]
pub(crate) fn open<'s>(path: &Path, session: &'s Session) -> CliResult<(Input<'s>, Option<u64>)> {
    if path == Path::new("-") {
        if session.is_script() {
            let what = "standard input is the script itself; name a file instead of -";
            return Err(CommandError::Usage(what.to_owned()));
        }
        return Ok((standard_input(session), None));
    }
    let file = File::open(path).map_err(CommandError::file("open", path))?;
    let size = file.metadata().ok().filter(|meta| meta.is_file()).map(|meta| meta.len());
    Ok((buffered(file, session), size))
}

/// The input of a command that reads records.
pub(crate) struct RecordInput<'s> {
    pub(crate) reader: DumpReader<'s>,
    pub(crate) size: Option<u64>,
    /// The file, if it can be read again.
    pub(crate) file: Option<RegularFile>,
}

/// Opens a file or pipe that `load` can read.
pub(crate) fn open_records<'s>(
    path: &Path,
    options: &FileArgs,
    session: &'s Session,
) -> CliResult<RecordInput<'s>> {
    let file = RegularFile::open(path, session);
    let (input, size) = match &file {
        Some(file) => (file.read(), Some(file.size)),
        None => open(path, session).map(|(input, size)| (Ok(input), size))?,
    };
    Ok(RecordInput { reader: open_reader(input, path, options)?, size, file })
}

pub(crate) fn open_reader<'i>(
    input: io::Result<Input<'i>>,
    path: &Path,
    options: &FileArgs,
) -> CliResult<DumpReader<'i>> {
    let open = |input| DumpReader::open(input, options.format, options.table.clone());
    input.map_err(InputError::Io).and_then(open).map_err(|why| to_command_error(path, why))
}

/// An input that is a regular file, and can therefore be read twice.
pub(crate) struct RegularFile {
    file: File,
    /// The offset at which the input begins. A shell may have read the start of standard input.
    start: u64,
    pub(crate) size: u64,
    /// The checksum of the bytes of the first pass.
    checksum: Rc<RefCell<crc32fast::Hasher>>,
}

/// One pass over a [`RegularFile`]. It fails at its end if the file has lost or changed bytes.
struct Pass {
    file: io::Take<File>,
    /// The size that the file had when it was opened.
    size: u64,
    checksum: Rc<RefCell<crc32fast::Hasher>>,
    /// The checksum of an earlier pass.
    expected: Option<u32>,
}

impl Read for Pass {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        let count = self.file.read(bytes)?;
        self.checksum.borrow_mut().update(&bytes[..count]);
        if count > 0 || bytes.is_empty() {
            return Ok(count);
        }

        let has_changed = match self.expected {
            Some(expected) => self.checksum.borrow().clone().finalize() != expected,
            None => self.file.get_ref().metadata()?.len() < self.size,
        };
        if has_changed {
            let why = "the file was truncated or rewritten while it was read".to_owned();
            return Err(io::Error::other(CommandError::Corrupt(why)));
        }
        Ok(0)
    }
}

impl RegularFile {
    /// Returns `None` for any other input, and for a file that cannot be opened. [`open`] takes those.
    #[allow(clippy::disallowed_methods, reason = "a user's file is not part of a store")]
    pub(crate) fn open(path: &Path, session: &Session) -> Option<RegularFile> {
        let mut file = match path.to_str() {
            Some("-") if session.is_script() => return None,
            #[cfg(not(target_family = "wasm"))]
            Some("-") => crate::sys::streams::unbuffered_stdin().ok()?,
            // Opening a named pipe twice would lose its writer.
            _ if !path.is_file() => return None,
            _ => File::open(path).ok()?,
        };
        let size = file.metadata().ok().filter(|meta| meta.is_file())?.len();
        Some(RegularFile {
            start: file.stream_position().ok()?,
            file,
            size,
            checksum: Rc::default(),
        })
    }

    /// Returns a reader for the whole input.
    pub(crate) fn read(&self) -> io::Result<Input<'static>> {
        let file = self.file.try_clone()?.take(u64::MAX);
        let checksum = Rc::clone(&self.checksum);
        let pass = Pass { file, size: self.size, checksum, expected: None };
        Ok(Box::new(BufReader::with_capacity(BUFFER_SIZE, pass)))
    }

    /// Returns a reader for the bytes that were read so far. It omits what has been appended since.
    pub(crate) fn read_again(mut self) -> io::Result<Input<'static>> {
        let size = self.file.stream_position()?.saturating_sub(self.start);
        self.file.seek(SeekFrom::Start(self.start))?;
        let expected = Some(self.checksum.take().finalize());
        let file = self.file.take(size);
        let pass = Pass { file, size: self.size, checksum: Rc::default(), expected };
        Ok(Box::new(BufReader::with_capacity(BUFFER_SIZE, pass)))
    }
}

/// Standard input.
pub(crate) fn standard_input(session: &Session) -> Input<'_> {
    // Reads of `BUFFER_SIZE` bypass the internal buffer of `Stdin`. That matters because `poll`
    // cannot see input that is waiting in that buffer.
    buffered(io::stdin(), session)
}

/// Reads an input file whole, up to `size_max` + 1 bytes, so that the caller can detect too large a file.
pub(crate) fn read(path: &Path, size_max: usize, session: &Session) -> CliResult<Vec<u8>> {
    let (input, _) = open(path, session)?;
    let mut bytes = Vec::new();
    let read = input.take(size_max as u64 + 1).read_to_end(&mut bytes);
    read.map_err(|error| to_command_error(path, InputError::Io(error)))?;
    Ok(bytes)
}

/// Converts an input error into a command error that names the file.
pub(crate) fn to_command_error(file: &Path, problem: InputError) -> CommandError {
    let name = if file == Path::new("-") {
        "standard input".to_owned()
    } else {
        file.display().to_string()
    };
    let text = format!("{name}: {problem}");
    match problem {
        InputError::Io(error) => {
            error.downcast().unwrap_or_else(CommandError::trying(format!("read {name}")))
        }
        InputError::Line { .. } => CommandError::Usage(text),
        InputError::WrongFileType { expected, detail } => {
            Error::NotOurs { path: name.into(), expected, detail }.into()
        }
        InputError::Corrupt(_) => CommandError::Corrupt(text),
    }
}

/// A reader that releases the store's lock when it has to wait; see [`crate::session::pause`]. Its errors may
/// wrap a [`CommandError`].
#[cfg(not(target_family = "wasm"))]
struct LockReleasingReader<'s, R> {
    input: R,
    pauses: crate::session::pause::Pauses<'s>,
}

#[cfg(not(target_family = "wasm"))]
fn buffered<'s>(
    input: impl Read + crate::sys::streams::AsStream + 's,
    session: &'s Session,
) -> Input<'s> {
    let pauses = crate::session::pause::Pauses::new(session);
    Box::new(BufReader::with_capacity(BUFFER_SIZE, LockReleasingReader { input, pauses }))
}

/// The browser build never opens a store for writing.
#[cfg(target_family = "wasm")]
fn buffered<'s>(input: impl Read + 's, _: &'s Session) -> Input<'s> {
    Box::new(BufReader::with_capacity(BUFFER_SIZE, input))
}

#[cfg(not(target_family = "wasm"))]
impl<R: Read + crate::sys::streams::AsStream> Read for LockReleasingReader<'_, R> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        use std::time::Duration;

        use crate::cli::signals;
        use crate::sys::streams::is_ready_within;

        let mut is_ready = self.pauses.wait_or_release(&self.input).map_err(io::Error::other)?;
        // The command defers signals and checks for them itself. A blocking `read` would prevent
        // that check, so poll instead.
        loop {
            signals::check().map_err(io::Error::other)?;
            if is_ready {
                return self.input.read(bytes);
            }
            is_ready = is_ready_within(&self.input, Duration::from_secs(1));
        }
    }
}

#[cfg(test)]
#[allow(clippy::disallowed_methods, reason = "a user's file is not part of a store")]
mod tests {
    use super::*;

    /// Changes a file before one of its two passes, and returns the status of reading it.
    fn status_after_change(text: &str, is_checked: bool) -> u8 {
        let original = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&original, "a\t1\nb\t2\n").unwrap();
        let file = original.reopen().unwrap();
        let file = RegularFile { file, start: 0, size: 8, checksum: Rc::default() };

        let mut input = file.read().unwrap();
        if is_checked {
            io::copy(&mut input, &mut io::sink()).unwrap();
            input = file.read_again().unwrap();
        }
        std::fs::write(&original, text).unwrap();
        let read = io::copy(&mut input, &mut io::sink());
        read.map_or_else(
            |error| to_command_error(original.path(), InputError::Io(error)).code(),
            |_| 0,
        )
    }

    #[test]
    fn a_file_may_grow_but_not_shrink_or_change_while_it_is_read() {
        for is_checked in [false, true] {
            assert_eq!(status_after_change("a\t1\nb\t2\nc\t3\n", is_checked), 0);
            assert_eq!(status_after_change("a\t1\nb\t", is_checked), 3);
        }
        assert_eq!(status_after_change("a\t1\nb\t9\n", true), 3);
    }
}
