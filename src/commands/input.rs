//! Opens the files and pipes that commands read.

use std::fs::File;
use std::io::{self, BufReader, Read, Seek, SeekFrom};
use std::path::Path;

use crate::Error;
use crate::bulk::InputError;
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

/// An input that is a regular file, and can therefore be read twice.
pub(crate) struct RegularFile {
    file: File,
    /// The offset at which the input begins. A shell may have read the start of standard input.
    start: u64,
    pub(crate) size: u64,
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
        Some(RegularFile { start: file.stream_position().ok()?, file, size })
    }

    /// Returns a reader for the whole input.
    pub(crate) fn read(&self) -> io::Result<Input<'static>> {
        Ok(Box::new(BufReader::with_capacity(BUFFER_SIZE, self.file.try_clone()?)))
    }

    /// Returns a reader for the bytes that were read so far. It omits what has been appended since.
    pub(crate) fn read_again(mut self) -> io::Result<Input<'static>> {
        let size = self.file.stream_position()?.saturating_sub(self.start);
        self.file.seek(SeekFrom::Start(self.start))?;
        Ok(Box::new(BufReader::with_capacity(BUFFER_SIZE, self.file.take(size))))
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
