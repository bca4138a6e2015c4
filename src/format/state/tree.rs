//! The live SSTables of a manifest, with two indexes: by sort order within each level, and by file
//! number.
//!
//! The cost of applying an edit depends on the size of the edit, not on the total number of
//! SSTables.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use crate::format::edit::Edit;
use crate::format::table::TableMeta;
use crate::types::{FileNumber, Level, SeqNo};

/// The SSTables of a store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tree {
    levels: [BTreeMap<TablePosition<Vec<u8>>, Arc<TableMeta>>; Level::COUNT],
    by_number: HashMap<FileNumber, (Level, Arc<TableMeta>)>,
}

/// The sort key of an SSTable within its level. L0 is ordered newest first, and every other level
/// is in key order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TablePosition<K> {
    /// Orders L0 by highest sequence number, then lowest sequence number, then file number, all
    /// descending.
    ///
    /// The lowest sequence number is needed because all SSTables of one ingest have the same
    /// highest sequence number. If one of them is compacted with older SSTables, the output holds
    /// older versions, so it must sort after the rest of the ingest.
    Age(Reverse<(SeqNo, SeqNo, FileNumber)>),
    /// Orders the levels below L0 by first user key, which is unique within such a level.
    Key(K),
}

impl<'a> TablePosition<&'a [u8]> {
    /// Returns the sort key of `table` in `level`. The SSTable need not be in that level.
    #[must_use]
    pub fn of(level: Level, table: &'a TableMeta) -> TablePosition<&'a [u8]> {
        match level {
            Level(0) => {
                TablePosition::Age(Reverse((table.max_seqno, table.min_seqno, table.number)))
            }
            _ => TablePosition::Key(&table.smallest.user),
        }
    }

    fn to_owned(self) -> TablePosition<Vec<u8>> {
        match self {
            TablePosition::Age(age) => TablePosition::Age(age),
            TablePosition::Key(key) => TablePosition::Key(key.to_vec()),
        }
    }
}

impl Tree {
    /// Every SSTable with its level, L0 first, each level in order.
    pub fn tables(&self) -> impl Iterator<Item = (Level, &TableMeta)> {
        (0u8..).zip(&self.levels).flat_map(|(level, tables)| {
            tables.values().map(move |table| (Level(level), table.as_ref()))
        })
    }

    /// The SSTables of a level in order; empty if there is no such level.
    pub fn level(&self, level: Level) -> impl Iterator<Item = &TableMeta> {
        let tables = self.levels.get(usize::from(level.0));
        tables.into_iter().flat_map(|tables| tables.values().map(Arc::as_ref))
    }

    /// The SSTable with this number, and its level.
    #[must_use]
    pub fn table(&self, number: FileNumber) -> Option<(Level, &TableMeta)> {
        self.by_number.get(&number).map(|(level, table)| (*level, table.as_ref()))
    }

    /// The number of SSTables.
    #[must_use]
    pub fn count(&self) -> usize {
        self.by_number.len()
    }

    /// The SSTables of a level below L0 that overlap `table`. `table` need not be in the level.
    pub fn overlapping<'a>(
        &'a self,
        level: Level,
        table: &'a TableMeta,
    ) -> impl Iterator<Item = &'a TableMeta> {
        let place = TablePosition::of(level, table).to_owned();
        // The bounds of `table` are not validated yet and may be reversed.
        let last = (&table.largest.user).max(&table.smallest.user);
        let tables = self.levels.get(usize::from(level.0));
        tables.into_iter().flat_map(move |tables| {
            let before = tables.range(..&place).next_back().map(|(_, other)| other.as_ref());
            let after = tables.range(&place..).map(|(_, other)| other.as_ref());
            let reaches = |other: &&TableMeta| other.largest.user >= table.smallest.user;
            let begins = move |other: &&TableMeta| other.smallest.user <= *last;
            before.filter(reaches).into_iter().chain(after.take_while(begins))
        })
    }

    /// Returns the part of the tree that an edit can conflict with: the SSTables that the edit
    /// names, and those that overlap the SSTables it adds. This part accepts the edit if and only
    /// if the whole tree does.
    #[must_use]
    pub fn around(&self, edit: &Edit) -> Tree {
        let removed = edit.tables_removed.iter().map(|(_, number)| *number);
        let added = edit.tables_added.iter().map(|(_, table)| table.number);
        let deep = edit.tables_added.iter().filter(|(level, _)| *level != Level(0));
        let touched = deep.flat_map(|(level, table)| self.overlapping(*level, table));
        let mut part = Tree::default();
        for number in removed.chain(added).chain(touched.map(|table| table.number)) {
            if let Some((level, table)) = self.by_number.get(&number) {
                part.insert(*level, Arc::clone(table));
            }
        }
        part
    }

    /// Applies the edit's SSTable removals, then its additions.
    ///
    /// # Errors
    /// The edit contradicts the tree. The tree is then unusable.
    pub(super) fn apply(&mut self, edit: &Edit) -> Result<(), String> {
        for (level, number) in &edit.tables_removed {
            check_level(*level)?;
            match self.by_number.get(number) {
                Some((is_in, _)) if is_in == level => self.remove(*number),
                _ => return Err(format!("SSTable {number} is not in {level}")),
            }
        }

        for (level, table) in &edit.tables_added {
            if self.by_number.contains_key(&table.number) {
                return Err(format!("SSTable {} is added twice", table.number));
            }
            check_level(*level)?;
            if *level != Level(0) && self.overlapping(*level, table).next().is_some() {
                return Err(format!("SSTable {} overlaps another in {level}", table.number));
            }
            self.insert(*level, Arc::new(table.clone()));
        }
        Ok(())
    }

    fn insert(&mut self, level: Level, table: Arc<TableMeta>) {
        let place = TablePosition::of(level, &table).to_owned();
        self.by_number.insert(table.number, (level, Arc::clone(&table)));
        self.levels[usize::from(level.0)].insert(place, table);
    }

    fn remove(&mut self, number: FileNumber) {
        if let Some((level, table)) = self.by_number.remove(&number) {
            self.levels[usize::from(level.0)].remove(&TablePosition::of(level, &table).to_owned());
        }
    }
}

fn check_level(level: Level) -> Result<(), String> {
    if usize::from(level.0) >= Level::COUNT {
        return Err(format!("there is no level {level}"));
    }
    Ok(())
}

#[cfg(test)]
mod tests;
