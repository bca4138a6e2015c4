//! Controls how much freed memory the C library keeps.
#![allow(unsafe_code, reason = "`mallopt` and `malloc_trim` have no safe wrappers")]

/// Makes the C library return the free pages inside its heaps to the system. glibc otherwise keeps
/// them for the threads that allocate from the same arena. Elsewhere this does nothing.
pub(crate) fn release_free_pages() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    // SAFETY: `malloc_trim` takes only an integer, and changes no allocated memory.
    unsafe {
        libc::malloc_trim(0);
    }
}

/// Makes the C library return large buffers to the system when they are freed.
///
/// Otherwise glibc raises its mmap threshold when the first large buffer is freed. From then on it
/// keeps freed buffers of that size, up to 32 MiB, in each thread's heap. A server that once
/// handled many large values would keep hundreds of megabytes forever.
///
/// Under a memory limit, the kept buffers count as used, so smaller ones are returned too.
#[cfg(all(target_os = "linux", target_env = "gnu", feature = "server"))]
pub(crate) fn pin_mmap_threshold() {
    let mapped_size_min = if super::free_memory::has_limit() { 128 << 10 } else { 1 << 20 };
    // SAFETY: `mallopt` takes only two integers. A C library that does not support the option
    // changes nothing.
    unsafe { libc::mallopt(libc::M_MMAP_THRESHOLD, mapped_size_min) };
}

/// Under `ulimit -v`, makes all threads share one heap. glibc otherwise reserves 64 MiB of address space for
/// each thread, which would leave none for large values.
#[cfg(all(target_os = "linux", target_env = "gnu", feature = "server"))]
pub(crate) fn save_address_space() {
    if super::limits::address_space_max().is_some() {
        // SAFETY: as in `pin_mmap_threshold`.
        unsafe { libc::mallopt(libc::M_ARENA_MAX, 1) };
    }
}

#[cfg(test)]
#[cfg(all(target_os = "linux", target_env = "gnu", feature = "server"))]
mod tests {
    use super::*;
    use crate::runtime::usage::rss_bytes;
    use crate::support::child;

    /// Allocates large buffers with small ones between them, and frees the large ones. Runs in a
    /// separate process.
    #[test]
    fn freed_memory_goes_back() {
        child::run_ok(|_| {
            let resident = || rss_bytes().expect("its memory");
            pin_mmap_threshold();

            // Without the pinned threshold, freeing this buffer makes glibc keep later ones.
            drop(vec![1_u8; 8 << 20]);
            let all: Vec<_> = (0..20).map(|_| (vec![1_u8; 8 << 20], vec![1_u8; 100])).collect();
            assert!(resident() > 160 << 20);

            let small: Vec<_> = all.into_iter().map(|(_, small)| small).collect();
            assert!(resident() < 30 << 20, "{} bytes beside {}", resident(), small.len());
        });
    }
}
