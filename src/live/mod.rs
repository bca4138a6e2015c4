//! What happens in a store, as JSON for a page that draws it: first the current state, then every change.
//!
//! ```text
//! the store ── feed ── picture, one for each who watches ── lines
//! ```
//!
//! Invariants:
//! - The store never waits for observers: one that is too slow misses events, and gets the full state again.
//! - Without observers, a write costs a single check.

mod axis;
#[cfg(any(feature = "server", feature = "browser"))]
mod bytes;
#[cfg(any(feature = "server", feature = "browser"))]
mod feed;
#[cfg(any(feature = "server", feature = "browser"))]
mod picture;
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
pub(crate) use picture::{Picture, traced};
