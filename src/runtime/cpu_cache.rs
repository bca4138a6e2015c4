//! Prefetches into the CPU cache.

#![allow(unsafe_code, reason = "the standard library has no safe prefetch")]

/// The size of a cache line, in bytes.
const LINE_SIZE: usize = 64;

/// Prefetches a cache line that will be needed soon; only a hint.
#[inline(always)]
pub(crate) fn prefetch<T>(place: *const T) {
    #[cfg(target_arch = "x86_64")]
    // SAFETY: a prefetch affects only the cache, whatever the address.
    unsafe {
        use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
        _mm_prefetch::<_MM_HINT_T0>(place.cast());
    }
    #[cfg(target_arch = "aarch64")]
    // SAFETY: a prefetch affects only the cache, whatever the address.
    unsafe {
        let address = place.addr();
        std::arch::asm!("prfm pldl1keep, [{}]", in(reg) address, options(nomem, nostack, preserves_flags));
    }
    #[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
    let _ = place;
}

/// Prefetches the cache lines that hold `bytes`, but no more than `lines_max` of them.
#[inline]
pub(crate) fn prefetch_bytes(bytes: &[u8], lines_max: usize) {
    let skew = bytes.as_ptr().addr() % LINE_SIZE;
    let lines = (skew + bytes.len()).div_ceil(LINE_SIZE).min(lines_max);
    for line in 0..lines {
        prefetch(bytes.as_ptr().wrapping_add(line * LINE_SIZE));
    }
}
