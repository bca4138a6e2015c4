//! Determines the changes that the browser would make when it next opens an IndexedDB. It undoes
//! open transactions, and removes the records of deleted databases.

use std::collections::BTreeMap;
use std::ops::Range;

use super::RecordAge;
use crate::foreign::chromium::rows::scope::{ScopeRow, ScopeState, ScopeTask};
use crate::foreign::chromium::rows::{RowKey, RowPrefix};
use crate::inspect::find::VersionFate;
use crate::inspect::versions::{DeadReason, KeyVersion, LastKey};
use crate::types::SeqNo;

/// Maps keys to their committed values. `None` means that an open transaction created the key.
type CommittedValues = BTreeMap<Vec<u8>, Option<Vec<u8>>>;

/// The pending work of all transactions.
#[derive(Debug, Default)]
pub(crate) struct Recovery {
    states: BTreeMap<u64, ScopeState>,
    /// The records that open transactions have changed, by sort key.
    pub(crate) records: CommittedValues,
    /// The other rows that open transactions have changed.
    other_rows: CommittedValues,
    /// After `finish`, both the starts and the ends of these ranges ascend.
    deleted: Vec<Range<RowPrefix>>,
    /// The number of states and pending tasks that could not be parsed.
    pub(crate) unreadable_count: u64,
}

impl Recovery {
    /// Adds a current row. The rows must arrive in bytewise order, which puts the states first, and
    /// the undo task with a key's oldest value last.
    pub(super) fn add_row(&mut self, key: &[u8], value: &[u8]) {
        let has_state = |scope, state| self.states.get(&scope) == Some(&state);
        let task = match ScopeRow::parse(key) {
            Some(ScopeRow::State(scope)) => match ScopeState::parse(value) {
                Some(state) => {
                    self.states.insert(scope, state);
                    return;
                }
                None => None,
            },
            Some(ScopeRow::Undo(scope)) if has_state(scope, ScopeState::Open) => {
                ScopeTask::parse_undo(value)
            }
            Some(ScopeRow::Cleanup(scope)) if has_state(scope, ScopeState::Committed) => {
                ScopeTask::parse_cleanup(value)
            }
            _ => return,
        };

        match task {
            Some(ScopeTask::Restore(key, value)) => {
                let value = value.map(<[u8]>::to_vec);
                match RowKey::parse(key).and_then(RowKey::sort_key) {
                    Some(sort_key) => self.records.insert(sort_key, value),
                    None => self.other_rows.insert(key.to_vec(), value),
                };
            }
            Some(ScopeTask::DeleteRange(range)) => self.deleted.push(range),
            None => self.unreadable_count += 1,
        }
    }

    /// Ends the input, and returns the committed values of the changed rows that are not records.
    pub(super) fn finish(&mut self) -> CommittedValues {
        self.deleted.sort_unstable_by_key(|range| range.start);
        self.deleted.dedup_by(|later, earlier| later.end <= earlier.end);
        std::mem::take(&mut self.other_rows)
    }

    /// The number of transactions that have written rows but have not committed.
    pub(crate) fn open_count(&self) -> u64 {
        self.states.values().filter(|state| **state == ScopeState::Open).count() as u64
    }

    /// Whether the browser would remove the whole object store of a record.
    pub(crate) fn deletes(&self, row: RowKey<'_>) -> bool {
        let count = self.deleted.partition_point(|range| range.start <= row.prefix);
        self.deleted[..count].last().is_some_and(|range| range.contains(&row.prefix))
    }

    /// Whether an open transaction has changed a record.
    pub(super) fn changes(&self, row: RowKey<'_>) -> bool {
        self.committed_value(row).is_some()
    }

    fn committed_value(&self, row: RowKey<'_>) -> Option<&Option<Vec<u8>>> {
        self.records.get(&row.sort_key()?)
    }
}

/// Follows the versions of each record from the newest to the oldest.
#[derive(Debug, Default)]
pub(crate) struct RecordHistory {
    key: LastKey,
    /// The sequence number of the record's previous version, and that version's age.
    previous: Option<(SeqNo, RecordAge)>,
    /// Whether the record's committed version has been seen.
    is_past_commit: bool,
}

impl RecordHistory {
    /// Takes the next version with its fate in LevelDB. Returns its age, and its fate in the browser.
    pub(crate) fn classify(
        &mut self,
        recovery: &Recovery,
        row: RowKey<'_>,
        version: &KeyVersion<'_>,
        mut fate: VersionFate,
    ) -> (RecordAge, VersionFate) {
        if self.key.move_to(version.key) {
            self.previous = None;
            self.is_past_commit = false;
        }

        let is_live = version.dead.is_none_or(DeadReason::is_read_if_foreign);
        let mut age = match self.previous.take() {
            None if is_live => RecordAge::Newest,
            None => RecordAge::Replaced(version.seqno..SeqNo::MAX),
            // An obsolete file may have a copy of a version.
            Some((seqno, age)) if seqno == version.seqno => age,
            Some((seqno, _)) => RecordAge::Replaced(version.seqno..seqno),
        };

        if is_live && !self.is_past_commit {
            // Each value starts with a version number, so equal bytes identify the same write.
            let value = version.is_value().then_some(version.value);
            self.is_past_commit =
                recovery.committed_value(row).is_none_or(|it| it.as_deref() == value);
            if self.is_past_commit {
                age = RecordAge::Committed;
            }
            fate = match value {
                _ if !self.is_past_commit => VersionFate::Dead(DeadReason::Pending),
                _ if version.dead.is_some() => fate,
                Some(_) if recovery.deletes(row) => VersionFate::Shadowed,
                Some(_) => VersionFate::Returned,
                None => VersionFate::Deletes,
            };
        }

        self.previous = Some((version.seqno, age.clone()));
        (age, fate)
    }
}
