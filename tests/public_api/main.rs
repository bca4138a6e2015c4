//! Freezes the public API: this target stops compiling when a change would break a user's program.
//!
//! **Never edit or delete a line here in order to make it compile.** Each line stands for code that a user may have
//! written, so fix the library instead:
//!
//! - Keep a renamed or moved item at its old path with `#[doc(hidden)] pub use New as Old`. A type alias is not enough,
//!   because it breaks `use Old::*` and tuple constructors.
//! - Keep a renamed method as a hidden, deprecated wrapper.
//! - Give a new trait method a default body.
//! - Do not add a variant or a field to a type that users can match exhaustively or construct.
//!
//! Add lines when you add public items. `cargo semver-checks` cannot replace this test, because it ignores hidden items.
//!
//! | module | what it pins |
//! |---|---|
//! | `signatures`, `structs`, `enums`, `impls` | the root names and every type that they expose, in full detail |
//! | `handles`, `generics` | keyspace handles, and the other generic methods and traits of keys and values |
//! | `traits` | the methods and supertraits of every public trait |
//! | `paths` | every public path, and the names of the members that the modules above do not cover |
//! | `wrappers` | the behaviour of deprecated wrappers; these are the only tests that run |
//!
//! Each path is gated by the smallest Cargo feature that provides it. After changing a feature gate, check all four builds:
//!
//! ```text
//! cargo check --test public_api --no-default-features
//! cargo check --test public_api --no-default-features --features lab
//! cargo check --test public_api --no-default-features --features cli
//! cargo check --test public_api
//! ```
#![cfg(unix)]
#![allow(deprecated, reason = "old names must keep working")]
#![allow(dead_code, unused_imports, reason = "the items only have to compile")]
#![allow(elided_lifetimes_in_paths, reason = "the macros take types by their bare names")]

#[macro_use]
mod macros;

mod enums;
mod generics;
mod handles;
mod impls;
mod paths;
mod signatures;
mod structs;
mod traits;
mod wrappers;
