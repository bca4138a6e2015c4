//! Reports a store's activity as JSON for the web UI: first the current state, then every change.
//!
//! ```text
//! store ── EventFeed ── ObserverState (one per observer) ── lines of JSON
//! ```
//!
//! Invariants:
//! - The store never waits for observers. An observer that is too slow misses events, and gets the
//!   full state again.
//! - Without observers, a write costs a single check.

mod axis;
#[cfg(any(feature = "server", feature = "browser"))]
mod bytes;
#[cfg(any(feature = "server", feature = "browser"))]
mod feed;
#[cfg(any(feature = "server", feature = "browser"))]
mod json;
#[cfg(any(feature = "server", feature = "browser"))]
mod keyspaces;
#[cfg(any(feature = "server", feature = "browser"))]
pub(crate) mod practice;

pub(crate) use axis::KeyAxis;
#[cfg(any(feature = "server", feature = "browser"))]
pub(crate) use bytes::ShownFiles;
#[cfg(any(feature = "server", feature = "browser"))]
pub use feed::EventFeed;
#[cfg(any(feature = "server", feature = "browser"))]
pub(crate) use feed::FeedItem;
#[cfg(any(feature = "server", feature = "browser"))]
pub(crate) use json::{ObserverState, trace_line};
