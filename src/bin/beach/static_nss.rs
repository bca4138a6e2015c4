//! Keeps a statically linked program from loading the system's modules for name lookups (NSS).
//!
//! `/etc/nsswitch.conf` may name modules such as `mdns4_minimal` or `systemd`. They are built for
//! the system's glibc, and can crash a program that contains another version of it.
#![expect(unsafe_code, reason = "calls glibc")]

use std::ffi::{c_char, c_int};

unsafe extern "C" {
    fn __nss_configure_lookup(database: *const c_char, sources: *const c_char) -> c_int;
}

/// Restricts the lookups to `/etc/hosts`, DNS and `/etc/passwd`, which glibc 2.34 and later read
/// without a module.
pub(crate) fn use_only_built_in_sources() {
    for (database, sources) in [(c"hosts", c"files dns"), (c"passwd", c"files")] {
        // SAFETY: both strings end with a null byte, and no other thread looks up a name yet.
        unsafe { __nss_configure_lookup(database.as_ptr(), sources.as_ptr()) };
    }
}
