//! The LSM engine: one directory, one writing process, any number of readers.
//!
//! Data flow: a write goes through the commit queue (`write`) into the log (`wal`), then the
//! memtable, then becomes visible. A full memtable is flushed to a table (`flush`), which a version
//! edit adds to the tree (`manifest`). A read loads one superversion and searches it, newest first.
//! Opening (`open`) reads CURRENT, manifest and logs (`image`), tells torn tails from damage
//! (`judge`), and makes what it replayed durable (`recover`).

mod budget;
pub(crate) mod checkpoint;
mod clock;
mod close;
mod commit;
pub mod compaction;
mod counters;
mod cursor;
mod db;
mod events;
mod figures;
mod files;
mod flush;
mod get;
mod image;
mod ingest;
mod iter;
mod judge;
mod keyspaces;
mod manifest;
pub mod memtable;
mod merge;
mod obsolete;
mod on_demand;
pub(crate) mod open;
mod options;
mod orphans;
mod queue;
mod read_only;
mod reader;
mod recover;
#[cfg(feature = "server")]
mod serving;
mod snapshot;
mod stats;
mod superversion;
mod tables;
mod throttle;
mod time;
mod tournament;
mod trace;
mod transaction;
mod value;
mod version;
mod wal;
mod writer;
mod writes;

pub use checkpoint::Checkpoint;
pub use compaction::{Action, Cause, Strategy};
pub use cursor::Cursor;
pub use db::Db;
pub use events::{Event, Listener};
pub use ingest::{IngestWriter, TableBuilder};
pub use iter::Iter;
pub use options::{Clock, Options};
pub use queue::Durability;
pub use snapshot::Snapshot;
pub use stats::{
    DroppedTail, LevelStats, MemoryStats, ReadStats, Recovery, StallStats, Stats, SyncTimes,
};
pub use trace::{Trace, TraceBlock, TraceOutcome, TracePlace, TraceStep};
pub use transaction::Transaction;
pub use value::Value;
