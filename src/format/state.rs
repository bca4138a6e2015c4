//! The state of a store after applying a manifest's edits. This code does no I/O, and is shared by
//! recovery and the tools.

mod tree;

use std::collections::BTreeMap;
use std::sync::Arc;

pub use tree::{TablePosition, Tree};

use super::edit::{Counters, Edit, Lineage, LogMeta, StoreInfo};
use super::table::TableMeta;
use super::timeline::Timeline;
use crate::types::{FileNumber, Level, SeqNo};

/// A live WAL, as recorded in the manifest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogState {
    /// Number, id and preallocated size.
    pub meta: LogMeta,
    /// The end of the WAL's valid content, if recovery has recorded it. Later bytes are ignored.
    pub end: Option<u64>,
}

/// The store as its manifest describes it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct State {
    /// Identity, comparator, format version; `None` before the first edit.
    pub store: Option<StoreInfo>,
    /// The next unused file number.
    pub next_file: FileNumber,
    /// Every operation up to this sequence number is in an SSTable.
    pub last_seqno: SeqNo,
    /// The WALs that hold writes that are not yet in an SSTable, oldest first.
    pub logs: BTreeMap<FileNumber, LogState>,
    /// Every WAL up to this number has been dropped, so any such file is an orphan.
    pub wals_dropped_upto: FileNumber,
    /// The newest record of WAL durability (a "promise"): the WAL's number and the offset up to
    /// which it is synced.
    pub wal_synced: Option<(FileNumber, u64)>,
    /// The SSTables. Clones of a state share the tree until one of them applies an edit (copy on
    /// write).
    pub tree: Arc<Tree>,
    /// A summary of the store's history before this manifest. `None` in the store's first manifest.
    pub lineage: Option<Lineage>,
    /// Totals over the store's lifetime.
    pub counters: Counters,
    /// Number of edits in the store's lifetime, including earlier manifests.
    pub edits: u64,
    /// When the operations that are now in SSTables were written.
    pub timeline: Timeline,
}

impl State {
    /// Applies one edit.
    ///
    /// # Errors
    /// The edit contradicts the state: it names a file that does not exist, adds a file twice, or
    /// makes SSTables below L0 overlap. The state is then unusable.
    pub fn apply(&mut self, edit: &Edit) -> Result<(), String> {
        self.edits = self.edits.saturating_add(1);
        if let Some(store) = &edit.store {
            self.store = Some(store.clone());
        }
        if let Some(lineage) = &edit.lineage {
            self.edits = lineage.edits.saturating_add(1);
            self.lineage = Some(*lineage);
        }

        self.advance_numbers(edit)?;
        self.apply_wals(edit)?;
        if !edit.tables_removed.is_empty() || !edit.tables_added.is_empty() {
            Arc::make_mut(&mut self.tree).apply(edit)?;
        }
        if let Some(counters) = &edit.counters {
            self.counters = *counters;
        }
        self.timeline.add(edit.timeline.stretches());
        Ok(())
    }

    /// A single edit that turns an empty state into this one: the first edit of a new manifest.
    #[must_use]
    pub fn to_edit(&self) -> Edit {
        let mut edit = Edit {
            store: self.store.clone(),
            next_file: Some(self.next_file),
            last_seqno: Some(self.last_seqno),
            wals_dropped_upto: Some(self.wals_dropped_upto),
            wal_synced: self.wal_synced,
            counters: Some(self.counters),
            lineage: self.lineage,
            timeline: self.timeline.clone(),
            ..Edit::default()
        };
        for (number, wal) in &self.logs {
            edit.logs_added.push(wal.meta);
            if let Some(end) = wal.end {
                edit.wals_ended.push((*number, end));
            }
        }
        for (level, tables) in self.tables() {
            edit.tables_added.push((level, tables.clone()));
        }
        edit
    }

    /// Checks whether [`State::apply`] would accept the edit.
    ///
    /// # Errors
    /// As [`State::apply`]; this state is unchanged.
    pub fn check(&self, edit: &Edit) -> Result<(), String> {
        State { tree: Arc::new(self.tree.around(edit)), ..self.clone() }.apply(edit)
    }

    /// Every SSTable with its level, in tree order.
    pub fn tables(&self) -> impl Iterator<Item = (Level, &TableMeta)> {
        self.tree.tables()
    }

    fn advance_numbers(&mut self, edit: &Edit) -> Result<(), String> {
        if let Some(next) = edit.next_file {
            if next < self.next_file {
                return Err(format!(
                    "next file number decreases from {} to {next}",
                    self.next_file
                ));
            }
            self.next_file = next;
        }
        if let Some(seqno) = edit.last_seqno {
            if seqno < self.last_seqno {
                return Err(format!("last seqno decreases from {} to {seqno}", self.last_seqno));
            }
            self.last_seqno = seqno;
        }
        Ok(())
    }

    fn apply_wals(&mut self, edit: &Edit) -> Result<(), String> {
        for meta in &edit.logs_added {
            let wal = LogState { meta: *meta, end: None };
            if self.logs.insert(meta.number, wal).is_some() {
                return Err(format!("WAL {} is added twice", meta.number));
            }
        }
        for (number, size) in &edit.wals_grown {
            let wal = self
                .logs
                .get_mut(number)
                .ok_or(format!("the edit grows WAL {number}, which is not live"))?;
            wal.meta.size = wal.meta.size.max(*size);
        }
        for (number, end) in &edit.wals_ended {
            let wal = self
                .logs
                .get_mut(number)
                .ok_or(format!("the edit ends WAL {number}, which is not live"))?;
            wal.end = Some(*end);
        }

        for number in &edit.logs_dropped {
            self.logs
                .remove(number)
                .ok_or(format!("the edit drops WAL {number}, which is not live"))?;
            self.wals_dropped_upto = self.wals_dropped_upto.max(*number);
        }
        if let Some(number) = edit.wals_dropped_upto {
            self.wals_dropped_upto = self.wals_dropped_upto.max(number);
        }

        if edit.wal_synced.is_some() {
            self.wal_synced = edit.wal_synced;
        }
        Ok(())
    }
}
