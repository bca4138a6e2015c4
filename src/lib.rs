//! BeachDB: an LSM key-value store you can see inside.
//!
//! ```
//! use beachdb::{Db, Durability, WriteBatch};
//!
//! # fn main() -> beachdb::Result<()> {
//! # let dir = tempfile::tempdir().unwrap();
//! # let sand = dir.path().join("sand");
//! let db = Db::open(&sand)?;
//! db.put("tide", "low")?;                         // durable when it returns
//! assert_eq!(db.get("tide")?.as_deref(), Some(&b"low"[..]));
//!
//! let (open, done) = (db.keyspace("open")?, db.keyspace("done")?);
//! db.put(open.key("task 1"), "build a castle")?;
//! db.transact(move |tx| -> beachdb::Result<()> {  // no other write comes between these steps
//!     if let Some(task) = tx.get(open.key("task 1"))? {
//!         tx.put(done.key("task 1"), task).delete(open.key("task 1"));
//!     }
//!     Ok(())
//! })?;
//! assert_eq!((db.prefix(open).count(), db.prefix(done).count()), (0, 1));
//!
//! let mut batch = WriteBatch::new();
//! batch.put("a", "1").delete("tide");
//! db.write(batch, Durability::Buffered)?;         // atomic: all operations or none
//!
//! let snapshot = db.snapshot();
//! db.put("b", "2")?;
//! for item in snapshot.range("a".."n").rev() {
//!     let (key, value) = item?;
//!     println!("{key:?} = {value:?}");
//! }
//! db.close()
//! # }
//! ```
//!
//! Start with [`Db`] and [`Options`]. In the repository, `docs/semantics.md` lists the guarantees,
//! and `docs/formats` describes the files on disk. Comments in the source that cite a numbered
//! rule refer to the list in `docs/durability.md`.
//!
//! The default features build the command-line programs and the server too. If you need only the
//! engine, depend on this crate with `default-features = false`.

// The browser build compiles the code behind the writing commands, but never calls it.
#![cfg_attr(target_family = "wasm", allow(dead_code, unused_imports))]

#[cfg(doctest)]
#[doc = include_str!("../docs/your-program.md")]
struct YourProgram;

pub mod backup;
#[cfg(all(feature = "cli", unix))]
mod bench;
#[cfg(all(feature = "browser", target_family = "wasm"))]
mod browser;
#[cfg(feature = "cli")]
#[doc(hidden)]
pub mod cli;
#[cfg(feature = "server")]
#[doc(hidden)]
pub mod cluster;
#[doc(hidden)]
pub mod engine;
#[doc(hidden)]
pub mod error;
#[doc(hidden)]
pub mod format;
#[doc(hidden)]
pub mod inspect;
mod keyspace;
#[cfg(all(feature = "lab", unix))]
#[doc(hidden)]
pub mod lab;
#[cfg(feature = "cli")]
#[doc(hidden)]
pub mod live;
#[cfg(any(feature = "cli", feature = "site"))]
#[doc(hidden)]
pub mod page;
#[doc(hidden)]
pub mod record;
pub mod runtime;
#[cfg(feature = "server")]
pub mod server;
#[cfg(test)]
#[path = "../tests/support/mod.rs"]
mod support;
#[doc(hidden)]
pub mod table;
#[cfg(feature = "cli")]
#[doc(hidden)]
pub mod text;
#[doc(hidden)]
pub mod types;
pub mod vfs;

#[doc(inline)]
pub use engine::{
    Action, Cause, Change, ChangePosition, Changes, Checkpoint, Clock, Cursor, Db, DroppedTail,
    Durability, Event, IngestWriter, Iter, LevelStats, Listener, MemoryStats, NextWrite, Options,
    ReadStats, Readable, Recovery, Snapshot, StallStats, Stats, Strategy, SyncTimes, TableBuilder,
    Trace, TraceBlock, TraceOutcome, TracePlace, TraceStep, Transaction, UndoMark, Value,
    WriteFuture,
};
#[doc(inline)]
pub use error::{Corruption, Error, Result};
#[doc(inline)]
pub use format::FORMAT_VERSION;
#[doc(inline)]
pub use format::attributes::Attributes;
#[doc(inline)]
pub use format::batch::{Op, WriteBatch};
#[doc(inline)]
pub use format::key::{KEY_SIZE_MAX, VALUE_SIZE_MAX};
#[doc(inline)]
pub use format::keyspace::{Key, KeyRef, Keyspace, StoredKey};
#[doc(inline)]
pub use format::tuple::{KeyReader, KeyWriter};
pub use keyspace::{
    CodecError, EncodeKey, HandleKey, KeyPrefix, KeyRange, KeyspaceHandle, KeyspaceIter, NoBound,
    TypedKey, TypedKeyspace, TypedValue, UserKey, Writable,
};
#[cfg(all(feature = "lab", unix))]
#[doc(hidden)]
pub use lab as crash;
#[doc(inline)]
pub use table::{Compression, TableMeta};
#[doc(inline)]
pub use types::{FileId, FileNumber, Level, SeqNo, StoreId, ValueKind};
