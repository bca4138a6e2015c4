//! Keeps a forked child from corrupting its parent's store.
//!
//! The child has copies of all descriptors and all memory, but none of the parent's threads. This has two consequences:
//! - Files belong to the process that opened them: [`Process::check`] refuses writes from any other.
//! - A lock is held as long as any copy of its descriptor is open, so a child would keep the store locked after its parent
//!   was killed. The C library runs [`in_child`] in every child before `fork` returns there, which closes these descriptors.
//!
//! A child created by the raw system call, bypassing the C library, is not detected.
#![expect(
    unsafe_code,
    reason = "the C library calls the handler, which closes descriptors by number"
)]

use std::io;
use std::os::fd::{AsRawFd, RawFd};
use std::sync::atomic::{AtomicI32, AtomicU64, Ordering};
use std::sync::{Once, OnceLock};

/// The number of `fork` calls that separate this process from the ancestor that installed the fork
/// handler.
static FORKS: AtomicU64 = AtomicU64::new(0);

/// The head of the list of descriptors that a child closes; the list grows as needed.
static CLOSED_IN_CHILD: HeldDescriptor = HeldDescriptor::new();

const EMPTY: RawFd = -1;

/// Identifies the process that a resource belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Process(u64);

impl Process {
    /// The current process.
    pub(super) fn current() -> Process {
        static WATCHING: Once = Once::new();
        // If there is no memory for the handler, children are not detected.
        // SAFETY: the handler does only what is allowed after a fork; see `in_child`.
        WATCHING.call_once(|| unsafe {
            libc::pthread_atfork(None, None, Some(in_child));
        });
        Process(FORKS.load(Ordering::Relaxed))
    }

    #[inline]
    pub(super) fn is_current(self) -> bool {
        self.0 == FORKS.load(Ordering::Relaxed)
    }

    /// # Errors
    /// If the current process is not the owner.
    #[inline]
    pub(super) fn check(self) -> io::Result<()> {
        if self.is_current() { Ok(()) } else { Err(forked_error()) }
    }
}

#[cold]
fn forked_error() -> io::Error {
    io::Error::other(
        "the store was opened before this process was forked; reopen it in the child process",
    )
}

/// Runs in a child before anything else. Uses only loads, stores and `close`, since the parent's other threads may
/// have been in the middle of anything.
extern "C" fn in_child() {
    FORKS.fetch_add(1, Ordering::Relaxed);
    let mut next = Some(&CLOSED_IN_CHILD);
    while let Some(node) = next {
        let descriptor = node.descriptor.swap(EMPTY, Ordering::Relaxed);
        if descriptor != EMPTY {
            // SAFETY: the descriptor belongs to a lock, which neither uses nor closes it in this process.
            unsafe { libc::close(descriptor) };
        }
        next = node.next.get().map(|next| &**next);
    }
}

/// A node in the list of descriptors that a forked child closes. The list only grows, so it can be
/// traversed at any time.
pub(super) struct HeldDescriptor {
    descriptor: AtomicI32,
    next: OnceLock<Box<HeldDescriptor>>,
}

impl HeldDescriptor {
    const fn new() -> HeldDescriptor {
        HeldDescriptor { descriptor: AtomicI32::new(EMPTY), next: OnceLock::new() }
    }

    /// Stores the descriptor, if the node is free.
    fn keep(&self, descriptor: RawFd) -> bool {
        self.descriptor
            .compare_exchange(EMPTY, descriptor, Ordering::AcqRel, Ordering::Relaxed)
            .is_ok()
    }

    pub(super) fn clear(&self) {
        self.descriptor.store(EMPTY, Ordering::Release);
    }
}

/// Registers a descriptor that every forked child must close, and returns its list node. The caller
/// must clear the node before it closes the descriptor in this process.
pub(super) fn close_in_children(file: &impl AsRawFd) -> &'static HeldDescriptor {
    let mut node = &CLOSED_IN_CHILD;
    while !node.keep(file.as_raw_fd()) {
        node = node.next.get_or_init(|| Box::new(HeldDescriptor::new()));
    }
    node
}
