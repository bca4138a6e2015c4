//! Polls the process's standard streams and pipes. Windows cannot wait for an anonymous pipe, so
//! these functions check it once a millisecond.
#![expect(clippy::disallowed_methods, reason = "the runtime wraps the clock")]

use std::io::{self, PipeReader, PipeWriter};
pub use std::io::{stderr, stdout};
pub use std::os::windows::io::AsHandle as AsStream;
use std::os::windows::io::AsRawHandle;
use std::time::{Duration, Instant};
use std::{fs, ptr, thread};

use windows_sys::Win32::Foundation::WAIT_TIMEOUT;
use windows_sys::Win32::Storage::FileSystem::{FILE_TYPE_CHAR, FILE_TYPE_PIPE, GetFileType};
use windows_sys::Win32::System::Console::GetConsoleMode;
use windows_sys::Win32::System::Pipes::{
    CreatePipe, PIPE_NOWAIT, PeekNamedPipe, SetNamedPipeHandleState,
};
use windows_sys::Win32::System::Threading::WaitForSingleObject;

/// The capacity of a new pipe, as on Linux. The default of 4 KiB would slow its writer down.
const PIPE_SIZE: u32 = 64 << 10;

/// Whether a read would return at once, because data is available or the stream has ended. A
/// console counts as ready after any input event, even if the line is not complete.
#[must_use]
pub fn is_ready(input: &impl AsStream) -> bool {
    let handle = input.as_handle().as_raw_handle();
    let mut number = 0;
    let null = ptr::null_mut();
    // SAFETY: the handle is open, and the calls write only to `number`.
    unsafe {
        match GetFileType(handle) {
            FILE_TYPE_PIPE => {
                PeekNamedPipe(handle, ptr::null_mut(), 0, null, &raw mut number, null) == 0
                    || number > 0
            }
            FILE_TYPE_CHAR if GetConsoleMode(handle, &raw mut number) != 0 => {
                WaitForSingleObject(handle, 0) != WAIT_TIMEOUT
            }
            _ => true,
        }
    }
}

/// Waits until one of the streams is readable or `timeout` has passed.
pub fn await_any(inputs: &[impl AsStream], timeout: Duration) {
    let start = Instant::now();
    while !inputs.iter().any(is_ready) && start.elapsed() < timeout {
        thread::sleep(Duration::from_millis(1));
    }
}

/// Like [`is_ready`], but waits up to `timeout`.
#[must_use]
pub fn is_ready_within(input: &impl AsStream, timeout: Duration) -> bool {
    await_any(&[input], timeout);
    is_ready(input)
}

/// Always false, because Windows reports a closed pipe only when a write fails.
#[must_use]
pub fn is_deserted(_output: &impl AsStream) -> bool {
    false
}

/// Opens standard input without its buffer.
///
/// # Errors
/// Any error from the operating system.
pub fn unbuffered_stdin() -> io::Result<fs::File> {
    io::stdin().as_handle().try_clone_to_owned().map(fs::File::from)
}

/// Creates a pipe whose reading end is non-blocking.
///
/// # Errors
/// Any error from the operating system.
pub fn nonblocking_pipe() -> io::Result<(PipeReader, PipeWriter)> {
    use std::os::windows::io::FromRawHandle;

    let mut reader = ptr::null_mut();
    let mut writer = ptr::null_mut();
    // SAFETY: `CreatePipe` returns two new handles, which nothing else owns.
    unsafe {
        if CreatePipe(&raw mut reader, &raw mut writer, ptr::null(), PIPE_SIZE) == 0 {
            return Err(io::Error::last_os_error());
        }
        let ends = (PipeReader::from_raw_handle(reader), PipeWriter::from_raw_handle(writer));
        match SetNamedPipeHandleState(reader, &PIPE_NOWAIT, ptr::null(), ptr::null()) {
            0 => Err(io::Error::last_os_error()),
            _ => Ok(ends),
        }
    }
}
