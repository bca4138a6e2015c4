//! The commands that teach BeachDB or document it: `tour`, `play`, `bench`, `man` and `completions`.

#[cfg(not(target_family = "wasm"))]
pub(super) mod bench;
#[cfg(not(target_family = "wasm"))]
pub(super) mod manuals;
#[cfg(all(feature = "server", unix))]
pub(super) mod play;
#[cfg(not(target_family = "wasm"))]
pub(super) mod tour;
