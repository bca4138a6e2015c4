//! Helpers that the benchmarks share: argument parsing, a CPU clock and key generators.

#![allow(dead_code, reason = "each benchmark uses a part")]

use std::sync::LazyLock;
use std::time::Instant;

pub(crate) type Key = [u8; 16];

/// Whether `--bench` was passed. `cargo test` runs the benchmarks without that flag, only to check
/// that they work.
pub(crate) fn is_measuring() -> bool {
    std::env::args().skip(1).any(|argument| argument == "--bench")
}

/// Returns the numeric command-line arguments.
pub(crate) fn numbers() -> impl Iterator<Item = u64> {
    std::env::args().skip(1).filter_map(|argument| argument.parse().ok())
}

/// Returns the number of entries and the number of rounds. A numeric argument overrides `rounds`.
/// Both numbers are small without `--bench`.
pub(crate) fn entries_and_rounds(entries: u64, rounds: u64) -> (u64, u64) {
    if is_measuring() { (entries, numbers().next().unwrap_or(rounds)) } else { (2_000, 1) }
}

/// Returns this thread's CPU time, which depends less on the machine's load than wall-clock time
/// does. Falls back to wall-clock time if the OS does not report it.
pub(crate) fn cpu_ns() -> u64 {
    // Yielding makes the kernel update the counter, which it otherwise does only at each tick.
    std::thread::yield_now();
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    std::fs::read_to_string("/proc/thread-self/schedstat")
        .ok()
        .and_then(|text| text.split(' ').next()?.parse().ok())
        .unwrap_or_else(|| START.elapsed().as_nanos() as u64)
}

pub(crate) fn median(mut samples: Vec<f64>) -> f64 {
    samples.sort_by(f64::total_cmp);
    samples[samples.len() / 2]
}

/// Hashes `n` to a pseudo-random number.
#[inline]
pub(crate) fn scatter(n: u64) -> u64 {
    let n = (n ^ n >> 32).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    (n ^ n >> 29).wrapping_mul(0xbf58_476d_1ce4_e5b9)
}

/// Returns a key of eight pseudo-random bytes followed by `n`.
#[inline]
pub(crate) fn binary(n: u64) -> Key {
    let mut key = [0; 16];
    key[..8].copy_from_slice(&scatter(n).to_be_bytes());
    key[8..].copy_from_slice(&n.to_be_bytes());
    key
}

/// Returns `n` as a zero-padded decimal key, so that all keys share a prefix.
#[inline]
pub(crate) fn decimal(n: u64) -> Key {
    let mut key = [b'0'; 16];
    let mut rest = n;
    for digit in key.iter_mut().rev() {
        *digit += (rest % 10) as u8;
        rest /= 10;
    }
    key
}
