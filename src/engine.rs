//! The LSM engine: one directory, one writing process, any number of readers.
//!
//! Each of these modules uses only those listed after it:
//!
//! - `db`: the public handle;
//! - `open`: reads CURRENT, the manifest and the WALs, distinguishes torn tails from corruption,
//!   and makes the replayed writes durable;
//! - `write`: the commit queue, WAL, flush, manifest and background workers;
//! - `compaction`: chooses and runs the jobs;
//! - `read`: gets, iterators, snapshots and the expiry clock;
//! - `tree`: the files, and which of them are live at any time;
//! - `memtable`.
//!
//! A comment that starts with "Rule" and a number refers to that rule in
//! `docs/internals/durability.md`. `docs/glossary.md` defines terms such as promise and mark.

pub(crate) mod compaction;
mod counters;
mod db;
mod events;
pub mod memtable;
mod open;
mod options;
mod read;
mod settings;
pub(crate) mod space;
mod stats;
mod tournament;
mod tree;
mod write;

#[cfg(feature = "cli")]
pub(crate) use compaction::Rule;
pub use compaction::entry_counts::{DroppedEntries, KeptEntries};
pub use compaction::report::{JobReport, JobTable};
pub use compaction::{Action, Cause, Strategy};
pub use db::Db;
pub use db::changes::{Change, ChangePosition, Changes};
pub use db::checkpoint::Checkpoint;
pub(crate) use db::checkpoint::{TableSource, check_vacant, claim_dir};
#[cfg(feature = "cli")]
pub(crate) use db::history::HistorySpace;
pub(crate) use db::keyspaces::OpenedKeyspace;
#[cfg(feature = "cli")]
pub(crate) use db::planned_read::PlannedRead;
pub use db::readable::Readable;
pub use events::{Event, Listener};
pub(crate) use open::create_dir;
pub(crate) use open::load::refuse_unfinished_copy;
#[cfg(feature = "lab")]
pub(crate) use open::load::{Listing, ReadPlan};
pub use options::{Clock, Options};
#[cfg(feature = "cli")]
pub(crate) use read::clock::ahead_ms_written;
pub use read::cursor::Cursor;
pub use read::iter::Iter;
pub(crate) use read::new_keyspaces::NewKeyspace;
pub use read::snapshot::Snapshot;
#[cfg(all(feature = "server", unix))]
pub(crate) use read::staged::StagedValue;
pub use read::trace::{Trace, TraceBlock, TraceOutcome, TracePlace, TraceStep};
pub use read::value::Value;
#[cfg(feature = "cli")]
pub(crate) use settings::Setting;
pub use settings::Settings;
pub use stats::{
    DroppedTail, LevelStats, MemoryStats, ReadStats, Recovery, StallStats, Stats, SyncTimes,
};
pub use write::future::WriteFuture;
pub use write::ingest::{IngestWriter, TableBuilder};
pub use write::notifier::NextWrite;
pub use write::request::Durability;
pub use write::transaction::{Transaction, UndoMark};
