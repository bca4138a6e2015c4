//! Helpers that the unit tests and the integration tests share.
#![allow(dead_code, unused_imports, reason = "each test program uses a part of them")]
#![allow(clippy::disallowed_methods, reason = "they use files and processes, but no store")]

pub(crate) mod child;
pub(crate) mod process;
mod run_result;
mod running_process;
mod skip_log;
pub(crate) mod skips;
mod test_dir;

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

pub(crate) use run_result::RunResult;
pub(crate) use running_process::{MINUTE, RunningProcess};
#[cfg(unix)]
pub(crate) use test_dir::file_states;
pub(crate) use test_dir::{BEACH, MANIFEST, SST, TestDir, WAL, bare, operation};

/// Returns the first argument in the quick tier (`cargo test`), and the second in the full tier (`cargo test-full`).
pub(crate) const fn by_tier<T: Copy>(quick: T, full: T) -> T {
    if cfg!(feature = "full-tests") { full } else { quick }
}

/// Polls until the closure returns `Some`, and panics after a minute, which is long enough for a
/// slow machine.
pub(crate) fn until<T>(what: &str, mut poll: impl FnMut() -> Option<T>) -> T {
    let began = Instant::now();
    loop {
        if let Some(found) = poll() {
            return found;
        }
        assert!(began.elapsed() < Duration::from_secs(60), "{what}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// Returns bytes that do not compress.
pub(crate) fn noise(seed: u64, size: usize) -> Vec<u8> {
    let mut state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
    let mut bytes = Vec::with_capacity(size + 8);
    while bytes.len() < size {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        bytes.extend_from_slice(&state.to_le_bytes());
    }
    bytes.truncate(size);
    bytes
}

/// Copies the files and subdirectories of a directory, but not its sockets.
pub(crate) fn copy_dir(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("a directory");
    for entry in fs::read_dir(from).expect("a listing") {
        let entry = entry.expect("an entry");
        let kind = entry.file_type().expect("a file type");
        let target = to.join(entry.file_name());
        if kind.is_dir() {
            copy_dir(&entry.path(), &target);
        } else if kind.is_file() {
            fs::copy(entry.path(), target).expect("a copy");
        }
    }
}

/// The full name of the running test. The test harness gives that name to the test's thread.
fn test_name() -> String {
    let thread = std::thread::current();
    thread.name().expect("this is the thread of a test, not one that it started").to_owned()
}

/// Returns the seeds that a variable names, as in `100..200`, or else the usual ones.
pub(crate) fn chosen_seeds(variable: &str, usual: std::ops::Range<u64>) -> Vec<u64> {
    let Ok(text) = std::env::var(variable) else { return usual.collect() };
    let (start, end) = text.split_once("..").expect("a range of seeds");
    (start.parse().expect("a seed")..end.parse().expect("a seed")).collect()
}
