//! The web UI, which draws a store and animates its writes, reads, flushes and compactions.
//!
//! - `page` has the static files that a browser runs.
//! - `live` turns the activity of a store into the events that those files draw.
//! - `browser` is the WebAssembly module of the browser demo, which needs no server.

pub mod page;

#[cfg(feature = "cli")]
pub mod live;

#[cfg(all(feature = "browser", target_family = "wasm"))]
mod browser;
