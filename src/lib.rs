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
//! db.transact(move |tx| -> beachdb::Result<()> {  // nothing comes between what it reads and writes
//!     if let Some(task) = tx.get(open.key("task 1"))? {
//!         tx.put(done.key("task 1"), task).delete(open.key("task 1"));
//!     }
//!     Ok(())
//! })?;
//! assert_eq!((db.prefix(open).count(), db.prefix(done).count()), (0, 1));
//!
//! let mut batch = WriteBatch::new();
//! batch.put("a", "1").delete("tide");
//! db.write(batch, Durability::Buffered)?;         // whole or not at all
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
//! The guarantees are listed in `docs/semantics.md`; the on-disk format is documented in [`mod@format`].

// In a browser, what only serves the commands that write is compiled, and then left out.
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
pub mod cli;
#[cfg(feature = "server")]
pub mod cluster;
pub mod engine;
pub mod error;
pub mod format;
pub mod inspect;
#[cfg(all(feature = "lab", unix))]
pub mod lab;
#[cfg(feature = "cli")]
pub mod live;
#[cfg(any(feature = "cli", feature = "site"))]
#[doc(hidden)]
pub mod page;
pub mod record;
pub mod runtime;
#[cfg(feature = "server")]
pub mod server;
#[cfg(test)]
#[path = "../tests/support/mod.rs"]
mod support;
pub mod table;
#[cfg(feature = "cli")]
pub mod text;
pub mod types;
pub mod vfs;

pub use engine::{
    Action, Cause, Change, ChangePosition, Changes, Checkpoint, Clock, Cursor, Db, DroppedTail,
    Durability, Event, IngestWriter, Iter, LevelStats, Listener, MemoryStats, NextWrite, Options,
    ReadStats, Recovery, Snapshot, StallStats, Stats, Strategy, SyncTimes, TableBuilder, Trace,
    TraceBlock, TraceOutcome, TracePlace, TraceStep, Transaction, UndoMark, Value,
};
pub use error::{Corruption, Error, Result};
pub use format::FORMAT_VERSION;
pub use format::attributes::Attributes;
pub use format::batch::{Op, WriteBatch};
pub use format::key::{KEY_SIZE_MAX, VALUE_SIZE_MAX};
pub use format::keyspace::{Key, KeyRef, Keyspace, StoredKey};
#[cfg(all(feature = "lab", unix))]
pub use lab as crash;
pub use table::Compression;
pub use types::{FileId, FileNumber, Level, SeqNo, StoreId, ValueKind};
