//! Reports a store's activity as JSON for the web UI: first the current state, then every change.
//!
//! ```text
//! store ── EventFeed ── ObserverState (one per observer) ── lines of JSON
//! ```
//!
//! Invariants:
//! - The store never waits for observers. An observer that is too slow misses events, and gets the
//!   full state again.
//! - Without observers, a write costs a single check. With them, a job also reads its new SSTables
//!   once, if they are small.

#[cfg_attr(
    not(any(all(feature = "server", unix), feature = "browser")),
    allow(dead_code, reason = "only a live store has indexes to sample")
)]
mod axis;
#[cfg(any(all(feature = "server", unix), feature = "browser"))]
mod bytes;
#[cfg(any(all(feature = "server", unix), feature = "browser"))]
mod entries;
#[cfg(any(all(feature = "server", unix), feature = "browser"))]
mod feed;
#[cfg(any(all(feature = "server", unix), feature = "browser"))]
mod json;
#[cfg(any(all(feature = "server", unix), feature = "browser"))]
mod keyspaces;
#[cfg(any(all(feature = "server", unix), feature = "browser"))]
mod new_tables;
#[cfg(any(all(feature = "server", unix), feature = "browser"))]
pub(crate) mod practice;

pub(crate) use axis::KeyAxis;
#[cfg(any(all(feature = "server", unix), feature = "browser"))]
pub(crate) use bytes::ShownFiles;
#[cfg(any(all(feature = "server", unix), feature = "browser"))]
pub use feed::EventFeed;
#[cfg(any(all(feature = "server", unix), feature = "browser"))]
pub(crate) use feed::FeedItem;
#[cfg(any(all(feature = "server", unix), feature = "browser"))]
pub(crate) use json::{ObserverState, trace_line};
