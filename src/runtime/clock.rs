//! Reads the clocks of Unix that the standard library does not offer.
//!
//! The C library reads a clock without a system call. rustix does so only in a dynamically linked
//! program, and the engine reads a clock for every write.

use std::mem::MaybeUninit;

/// Returns the time of a clock in microseconds.
#[inline]
#[expect(unsafe_code, reason = "the safe wrapper is slow in a static program")]
pub(super) fn clock_us(clock: libc::clockid_t) -> u64 {
    let mut now = MaybeUninit::<libc::timespec>::zeroed();
    // SAFETY: the pointer is valid for writing one `timespec`.
    let status = unsafe { libc::clock_gettime(clock, now.as_mut_ptr()) };
    assert_eq!(status, 0, "the system has no clock {clock}");
    // SAFETY: a `timespec` consists of integers, and all of its bytes are initialised.
    let now = unsafe { now.assume_init() };
    now.tv_sec as u64 * 1_000_000 + now.tv_nsec as u64 / 1000
}
