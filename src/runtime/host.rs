//! Replaces `threads`, `streams` and `limits` in the WebAssembly build. There is a single thread,
//! and `web_ui/page/site/worker.js` provides the host functions.
#![expect(unsafe_code, reason = "calls of the script around the module")]

use std::io::{self, ErrorKind, Write};
use std::sync::Arc;

pub use HostRuntime as ThreadRuntime;

use crate::runtime::inline::InlineRuntime;
use crate::runtime::{Priority, Runtime, StepFn, Worker};

#[link(wasm_import_module = "host")]
unsafe extern "C" {
    safe fn wall_ms() -> f64;
    safe fn passed_ms() -> f64;
    safe fn random() -> u64;
    /// Returns whether the stream accepted the bytes.
    fn write(stream: u32, bytes: *const u8, size: usize) -> bool;
}

/// A runtime that uses the browser's clocks and randomness. A background worker runs only when a
/// caller waits for it or explicitly runs one of its steps.
#[derive(Clone, Debug)]
pub struct HostRuntime {
    /// The spawned workers.
    pub workers: InlineRuntime,
}

impl Default for HostRuntime {
    fn default() -> HostRuntime {
        HostRuntime { workers: InlineRuntime::new(0) }
    }
}

impl Runtime for HostRuntime {
    fn now_ms(&self) -> u64 {
        wall_ms() as u64
    }

    fn monotonic_us(&self) -> u64 {
        (passed_ms() * 1000.0) as u64
    }

    fn random_u64(&self) -> u64 {
        random()
    }

    fn spawn(&self, name: &str, priority: Priority, step: StepFn) -> Arc<dyn Worker> {
        self.workers.spawn(name, priority, step)
    }

    /// Only advances the workers' clock. No other thread runs, so there is nothing to wait for.
    fn sleep_us(&self, us: u64) {
        self.workers.sleep_us(us);
    }
}

/// An output stream to the web page, identified by its number: 1 is stdout and 2 is stderr.
#[derive(Clone, Copy, Debug)]
pub struct HostStream(pub u32);

impl Write for HostStream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        // SAFETY: the script reads these bytes, and keeps no reference to them.
        let is_taken = unsafe { write(self.0, bytes.as_ptr(), bytes.len()) };
        if is_taken { Ok(bytes.len()) } else { Err(ErrorKind::BrokenPipe.into()) }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Standard output.
#[must_use]
pub fn stdout() -> HostStream {
    HostStream(1)
}

/// Standard error.
#[must_use]
pub fn stderr() -> HostStream {
    HostStream(2)
}

/// Whether the output's reader is gone. Always true in the browser: files never grow there, so a
/// command must not wait for more data to print.
#[must_use]
pub fn is_deserted(_: &impl Write) -> bool {
    true
}

/// Number of threads that can run at the same time.
#[must_use]
pub fn processors() -> usize {
    1
}

/// Returns no limit, because an open file costs nothing in the browser.
#[must_use]
pub fn open_files_max() -> u64 {
    u64::MAX
}

/// Does nothing, because the browser has no limit on open files.
pub fn raise_open_files() {}
