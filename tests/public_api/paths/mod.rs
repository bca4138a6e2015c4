//! Names every public path, with one module for each public module of the library.
//!
//! An import names a type, trait, function or constant. The members of a type are listed once, and `same!` extends them to
//! its other paths. The members of traits, of root types and of the types that those expose are pinned outside this module.
#![allow(clippy::duplicate_mod, reason = "`lab.rs` is compiled twice on purpose")]

mod additions;
mod backup;
#[cfg(feature = "cli")]
mod cli;
#[cfg(feature = "server")]
mod cluster;
mod engine;
mod error;
mod format;
mod inspect;
#[cfg(feature = "cli")]
mod live;
mod record;
mod runtime;
#[cfg(feature = "server")]
mod server;
mod table;
#[cfg(feature = "cli")]
mod text;
mod types;
mod vfs;

// `crash` is a second name for `lab`, so the same file is compiled once for each name.
#[cfg(feature = "lab")]
#[path = "."]
mod as_lab {
    use beachdb::lab as root;
    mod lab;
}

#[cfg(feature = "lab")]
#[path = "."]
mod as_crash {
    use beachdb::crash as root;
    mod lab;
}

#[cfg(feature = "cli")]
use beachdb::page;
use beachdb::{
    Action, Attributes, Cause, Change, ChangePosition, Changes, Checkpoint, Clock, Compression,
    Corruption, Cursor, Db, DroppedTail, Durability, Error, Event, FORMAT_VERSION, FileId,
    FileNumber, IngestWriter, Iter, KEY_SIZE_MAX, Key, KeyRef, Keyspace, Level, LevelStats,
    Listener, MemoryStats, NextWrite, Op, Options, ReadStats, Recovery, Result, SeqNo, Snapshot,
    StallStats, Stats, StoreId, StoredKey, Strategy, SyncTimes, TableBuilder, Trace, TraceBlock,
    TraceOutcome, TracePlace, TraceStep, Transaction, UndoMark, VALUE_SIZE_MAX, Value, ValueKind,
    WriteBatch,
};
