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

pub(crate) use axis::KeyAxis;

cfg_select! {
    any(all(feature = "server", unix), feature = "browser") => {
        mod bytes;
        mod entries;
        mod feed;
        mod json;
        mod keyspaces;
        mod new_tables;
        pub(crate) mod practice;
        mod write_rate;

        pub(crate) use bytes::ShownFiles;
        pub use feed::EventFeed;
        pub(crate) use feed::FeedItem;
        pub(crate) use json::{ObserverState, trace_line};
    }
    _ => {}
}
