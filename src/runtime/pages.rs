//! Maps memory before its first use.

use std::mem::MaybeUninit;

/// Asks the kernel to map the pages of `memory` now. One call is cheaper than a page fault for each
/// page. This is only a hint, and needs Linux 5.14 or later.
#[cfg(target_os = "linux")]
#[expect(unsafe_code, reason = "`madvise` has no safe wrapper")]
pub(crate) fn populate(memory: &mut [MaybeUninit<u8>]) {
    use rustix::mm::{Advice, madvise};

    // SAFETY: `sysconf` only returns a number.
    let page_size = unsafe { libc::sysconf(libc::_SC_PAGESIZE) } as usize;
    let before_first_page = memory.as_ptr().addr().wrapping_neg() % page_size;
    if let Some(pages) = memory.get_mut(before_first_page..) {
        // SAFETY: this advice changes no byte of memory.
        let _ =
            unsafe { madvise(pages.as_mut_ptr().cast(), pages.len(), Advice::LinuxPopulateWrite) };
    }
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn populate(_memory: &mut [MaybeUninit<u8>]) {}
