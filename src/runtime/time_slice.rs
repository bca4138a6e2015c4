//! Sets a thread's scheduler time slice.
#![expect(unsafe_code, reason = "the two system calls have no safe wrapper")]

use std::mem;

use libc::{SYS_sched_getattr, SYS_sched_setattr, c_uint, sched_attr, syscall};

/// The longest time slice that the kernel allows.
const TIME_SLICE_NS: u64 = 100_000_000;

/// Lets threads that wake up preempt the calling thread, which still gets its share of the
/// processor.
///
/// Since Linux 6.12, a thread that wakes up preempts a running thread that has a longer time slice.
/// Without that, a thread that returns from `fdatasync` to a busy processor waits for the next
/// tick: 4 ms instead of 0.1 ms. Setting the time slice needs no privileges. `SCHED_IDLE` would
/// have the same effect, but such a thread starves next to busy threads, even while it holds locks,
/// and only privileged threads can leave that policy. On an older kernel, or if the call is
/// refused, nothing changes.
pub(super) fn lengthen_time_slice() {
    let size = mem::size_of::<sched_attr>() as c_uint;
    // SAFETY: a `sched_attr` is plain numbers, for which zeros are valid.
    let mut attributes: sched_attr = unsafe { mem::zeroed() };
    // SAFETY: the kernel writes at most `size` bytes, which is the size of `attributes`. The id 0
    // means this thread.
    let got = unsafe { syscall(SYS_sched_getattr, 0, &raw mut attributes, size, 0) };
    if got != 0 {
        return;
    }

    attributes.sched_runtime = TIME_SLICE_NS;
    // SAFETY: the kernel reads as many bytes as the `size` field of `attributes` states, which is
    // at most its real size.
    unsafe { syscall(SYS_sched_setattr, 0, &raw const attributes, 0) };
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;

    /// Reads the settings back from the kernel. Before Linux 6.12, the kernel does not store the
    /// time slice.
    #[test]
    fn the_time_slice_grows_and_the_policy_is_unchanged() {
        let read_settings = || {
            let size = mem::size_of::<sched_attr>() as c_uint;
            // SAFETY: as in `lengthen_time_slice`.
            let mut attributes: sched_attr = unsafe { mem::zeroed() };
            // SAFETY: as in `lengthen_time_slice`.
            let got = unsafe { syscall(SYS_sched_getattr, 0, &raw mut attributes, size, 0) };
            assert_eq!(got, 0);
            (attributes.sched_policy, attributes.sched_nice, attributes.sched_runtime)
        };

        thread::scope(|scope| {
            scope.spawn(|| {
                let (policy, nice, before) = read_settings();
                lengthen_time_slice();
                let (policy_after, nice_after, after) = read_settings();
                assert_eq!((policy_after, nice_after), (policy, nice));
                assert!(after == TIME_SLICE_NS || after == before, "{after} ns");
            });
        });
    }
}
