//! The operating system's processes, signals, sockets, standard streams and temporary files.
//!
//! The programs need these, and the engine does not.

#[cfg(all(target_os = "linux", feature = "cli"))]
pub(crate) mod inodes;
#[cfg(not(target_family = "wasm"))]
pub mod processes;
#[cfg(all(feature = "server", unix))]
pub(crate) mod relay;
#[cfg(feature = "cli")]
pub(crate) mod scratch;
#[cfg(all(feature = "server", unix))]
pub mod sockets;

cfg_select! {
    unix => {
        #[cfg_attr(not(feature = "cli"), allow(dead_code, reason = "only the tracer starts a group"))]
        mod process_group;
        pub mod signals;
        pub mod streams;
    }
    windows => {
        mod windows;

        use windows::process_group;
        pub use windows::streams;
    }
    _ => {
        pub use crate::runtime::host as streams;
    }
}
