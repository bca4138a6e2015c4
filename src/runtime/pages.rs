//! Maps memory before its first use, and unmaps it after its last.

use std::mem::MaybeUninit;

/// Asks the kernel to map the pages of `memory` now. One call is cheaper than a page fault for each
/// page. This is only a hint, and needs Linux 5.14 or later.
pub(crate) fn populate(memory: &mut [MaybeUninit<u8>]) {
    #[cfg(target_os = "linux")]
    advise(memory, rustix::mm::Advice::LinuxPopulateWrite);
    let _ = memory;
}

/// Returns the pages of `memory` to the kernel, which discards their contents. The allocator would
/// otherwise keep them after they are freed. This has an effect only on Linux.
pub(crate) fn release(memory: &mut [MaybeUninit<u8>]) {
    #[cfg(target_os = "linux")]
    advise(memory, rustix::mm::Advice::LinuxDontNeed);
    let _ = memory;
}

/// Gives advice about the pages that lie wholly within `memory`.
#[cfg(target_os = "linux")]
#[expect(unsafe_code, reason = "`madvise` has no safe wrapper")]
fn advise(memory: &mut [MaybeUninit<u8>], advice: rustix::mm::Advice) {
    // SAFETY: `sysconf` only returns a number.
    let page_size = unsafe { libc::sysconf(libc::_SC_PAGESIZE) } as usize;
    let before_first_page = memory.as_ptr().addr().wrapping_neg() % page_size;
    if let Some(pages) = memory.get_mut(before_first_page..) {
        let size = pages.len() / page_size * page_size;
        // SAFETY: the advice changes at most the bytes of `pages`, which may hold any value.
        let _ = unsafe { rustix::mm::madvise(pages.as_mut_ptr().cast(), size, advice) };
    }
}
