//! The layout of one entry in the arena: trailer, sizes, user key and value, stored contiguously.
//!
//! ```text
//! u64 trailer │ u32 value size │ u16 key size │ user key │ value
//! ```
//!
//! A huge value may be stored elsewhere in the arena. The highest bit of its size is then set, and
//! the entry holds the value's address instead of the value.
//!
//! An entry is written once, before anything points to it, and is immutable from then on.

#![allow(unsafe_code)]

use std::cmp::Ordering;
use std::marker::PhantomData;
use std::ptr::NonNull;

use super::arena::{Adopted, Arena, Bump};
use crate::format::block::HUGE_SIZE;
use crate::format::key::{self, Trailer};
use crate::runtime::cpu_cache::prefetch;

/// Size of an entry's header, before its user key.
pub(super) const HEADER_SIZE: usize = 14;

/// Flag in the value size: the entry holds the value's address instead of the value.
const INDIRECT: u32 = 1 << 31;

/// The target of a search: an internal key that need not exist.
#[derive(Clone, Copy)]
pub(super) struct SearchKey<'k> {
    pub(super) user: &'k [u8],
    pub(super) trailer: Trailer,
}

/// A reference to an entry of an arena that lives at least for `'t`.
#[derive(Clone, Copy)]
pub(super) struct MemEntry<'t> {
    start: NonNull<u8>,
    arena: PhantomData<&'t Arena>,
}

impl<'t> MemEntry<'t> {
    /// Writes an entry into the arena. A huge value that lies within the `adopted` buffer is not
    /// copied.
    ///
    /// # Panics
    /// If the key is longer than 65,535 bytes or the value is 2 GiB or larger. The engine checks
    /// this before it writes anything.
    pub(super) fn write(
        arena: &'t Arena,
        bump: &mut Bump,
        key: SearchKey<'_>,
        value: &[u8],
        adopted: Option<Adopted<'t>>,
    ) -> Self {
        let key_size = u16::try_from(key.user.len());
        let value_size = u32::try_from(value.len());
        let (Ok(key_size), Ok(mut value_size @ ..INDIRECT)) = (key_size, value_size) else {
            panic!(
                "memtable entry is too large: key has {} bytes, value has {} bytes",
                key.user.len(),
                value.len()
            );
        };

        let address = value.as_ptr().expose_provenance().to_ne_bytes();
        let mut value = value;
        if value.len() >= HUGE_SIZE && adopted.is_some_and(|buffer| buffer.contains(value)) {
            value = &address;
            value_size |= INDIRECT;
        }

        let start = bump.bytes(arena, MemEntry::size(key.user.len(), value.len()));
        // SAFETY: the allocation has exactly the bytes that these consecutive writes fill.
        unsafe {
            start.cast::<u64>().write_unaligned(key.trailer.0);
            start.add(8).cast::<u32>().write_unaligned(value_size);
            start.add(12).cast::<u16>().write_unaligned(key_size);
            let user = start.add(HEADER_SIZE);
            user.copy_from_nonoverlapping(NonNull::from(key.user).cast(), key.user.len());
            let place = user.add(key.user.len());
            place.copy_from_nonoverlapping(NonNull::from(value).cast(), value.len());
        }
        MemEntry { start, arena: PhantomData }
    }

    /// Size of an entry in the arena.
    pub(super) fn size(key_size: usize, value_size: usize) -> usize {
        HEADER_SIZE + key_size + value_size
    }

    /// The entry at a pointer that [`MemEntry::as_ptr`] returned.
    ///
    /// # Safety
    /// The arena that the entry is in must live for `'t`, and this thread must have obtained the
    /// pointer in a way that also makes the entry's bytes visible to it.
    pub(super) unsafe fn from_ptr(start: *mut u8) -> MemEntry<'t> {
        debug_assert!(!start.is_null(), "null entry pointer: the slot was never published");
        // SAFETY: pointers from `as_ptr` are not null.
        MemEntry { start: unsafe { NonNull::new_unchecked(start) }, arena: PhantomData }
    }

    /// A pointer to store in a node.
    pub(super) fn as_ptr(self) -> *mut u8 {
        self.start.as_ptr()
    }

    /// Sequence number and kind.
    pub(super) fn trailer(self) -> Trailer {
        // SAFETY: an entry begins with its trailer.
        Trailer(unsafe { self.start.cast::<u64>().read_unaligned() })
    }

    /// The user key.
    pub(super) fn user(self) -> &'t [u8] {
        // SAFETY: the key follows the header and has the size given there; the arena lives for `'t`
        // and entries are immutable.
        unsafe {
            let size = self.start.add(12).cast::<u16>().read_unaligned();
            std::slice::from_raw_parts(self.start.add(HEADER_SIZE).as_ptr(), usize::from(size))
        }
    }

    /// The value.
    pub(super) fn value(self) -> &'t [u8] {
        let user = self.user();
        // SAFETY: as in `user`. The key is followed by the value, or by the value's address in the
        // same arena.
        unsafe {
            let size = self.start.add(8).cast::<u32>().read_unaligned();
            let mut start = self.start.add(HEADER_SIZE + user.len()).as_ptr().cast_const();
            if size & INDIRECT != 0 {
                start = std::ptr::with_exposed_provenance(start.cast::<usize>().read_unaligned());
            }
            std::slice::from_raw_parts(start, (size & !INDIRECT) as usize)
        }
    }

    /// The entry's internal key.
    pub(super) fn key(self) -> SearchKey<'t> {
        SearchKey { user: self.user(), trailer: self.trailer() }
    }

    /// Prefetches the first two cache lines of the entry, since even a short key can span both.
    pub(super) fn prefetch(self) {
        prefetch(self.start.as_ptr());
        prefetch(self.start.as_ptr().wrapping_add(super::arena::LINE_SIZE));
    }
}

impl SearchKey<'_> {
    /// See [`key::head`].
    pub(super) fn head(self, skip: usize) -> u64 {
        key::head(self.user, skip)
    }

    /// Compares two internal keys.
    pub(super) fn compare(self, other: SearchKey<'_>) -> Ordering {
        key::compare((self.user, self.trailer), (other.user, other.trailer))
    }

    /// Compares two internal keys whose user keys agree in their first `skip` bytes.
    pub(super) fn compare_from(self, skip: usize, other: SearchKey<'_>) -> Ordering {
        key::compare((&self.user[skip..], self.trailer), (&other.user[skip..], other.trailer))
    }
}
