//! The logs of IndexedDB's transactions, which Chromium calls scopes.
//!
//! Chromium may write a transaction's changes to LevelDB before the transaction commits. It then
//! also writes an undo log. The values of these rows are Protocol Buffers.

use std::ops::Range;

use super::{RowKey, RowPrefix};
use crate::format::coding::ByteReader;

// The tags of length-delimited fields in Protocol Buffers.
const FIELD_1: u8 = 0x0a;
const FIELD_2: u8 = 0x12;
const FIELD_3: u8 = 0x1a;
/// The tag and value of a Boolean field 2 that is true.
const FLAG_2: &[u8] = &[0x10, 1];

/// A row of a transaction. Each variant holds the transaction's number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ScopeRow {
    /// The value is a [`ScopeState`].
    State(u64),
    /// The value is a task that undoes a change. The tasks run in the order of their rows.
    Undo(u64),
    /// The value is a task that runs some time after the commit.
    Cleanup(u64),
}

impl ScopeRow {
    pub(crate) fn parse(bytes: &[u8]) -> Option<ScopeRow> {
        let mut reader = ByteReader::new(bytes);
        match (reader.u8()?, reader.varint()?, reader.u8()) {
            (1, scope, None) => Some(ScopeRow::State(scope)),
            (2, scope, Some(0)) => Some(ScopeRow::Undo(scope)),
            (2, scope, Some(1)) => Some(ScopeRow::Cleanup(scope)),
            _ => None,
        }
    }
}

/// The progress of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ScopeState {
    Open,
    Committed,
    RolledBack,
}

impl ScopeState {
    /// Field 1 lists the locks, which only an open transaction holds. Field 2 cancels the cleanup.
    pub(crate) fn parse(value: &[u8]) -> Option<ScopeState> {
        match value {
            [] => Some(ScopeState::Committed),
            [FIELD_1, ..] => Some(ScopeState::Open),
            FLAG_2 => Some(ScopeState::RolledBack),
            _ => None,
        }
    }
}

/// A change that Chromium has yet to make.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ScopeTask<'a> {
    /// Sets a row to its earlier value, or deletes the row if it had none.
    Restore(&'a [u8], Option<&'a [u8]>),
    /// Deletes whole databases or object stores.
    DeleteRange(Range<RowPrefix>),
}

impl<'a> ScopeTask<'a> {
    pub(crate) fn parse_undo(value: &'a [u8]) -> Option<ScopeTask<'a>> {
        match operation(value)? {
            (FIELD_1, key, value) => Some(ScopeTask::Restore(key, Some(value))),
            (FIELD_2, key, _) => Some(ScopeTask::Restore(key, None)),
            (FIELD_3, from, to) => ScopeTask::delete_range(from, to),
            _ => None,
        }
    }

    pub(crate) fn parse_cleanup(value: &'a [u8]) -> Option<ScopeTask<'a>> {
        match operation(value)? {
            (FIELD_1 | FIELD_2, from, to) => ScopeTask::delete_range(from, to),
            _ => None,
        }
    }

    /// A range that covers only some records of an object store is not supported.
    fn delete_range(from: &[u8], to: &[u8]) -> Option<ScopeTask<'a>> {
        let bound = |key| RowKey::parse(key).filter(|it| !it.is_record()).map(|it| it.prefix);
        Some(ScopeTask::DeleteRange(bound(from)?..bound(to)?))
    }
}

/// Returns the tag of a task's only field, and the two byte strings in that field.
fn operation(task: &[u8]) -> Option<(u8, &[u8], &[u8])> {
    let (tag, message) = ByteReader::new(task).field()?;
    let mut reader = ByteReader::new(message);
    let mut first: &[u8] = &[];
    let mut second: &[u8] = &[];
    while !reader.is_empty() {
        match reader.field()? {
            (FIELD_1, bytes) => first = bytes,
            (FIELD_2, bytes) => second = bytes,
            _ => return None,
        }
    }
    Some((tag, first, second))
}
