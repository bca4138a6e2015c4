//! Describes the files that an edit adds or removes, in as much detail as a column has room for.

use std::collections::BTreeSet;

use crate::cli::plural;
use crate::foreign::store::journal::ForeignEdit;
use crate::inspect::{Edit, Reason};

/// The files that an edit adds, or the files that it removes.
#[derive(Default)]
pub(super) struct FileList {
    /// The level and the number of each SSTable.
    tables: Vec<(u8, u64)>,
    /// The extension of an SSTable's name. It is empty if the manifest does not determine it.
    extension: &'static str,
    wals: Vec<u64>,
    /// All WALs up to this number belong to the list too.
    wals_upto: Option<u64>,
    blobs: Vec<u64>,
}

impl FileList {
    /// Returns the added and the removed files of an edit.
    pub(super) fn of(edit: &Edit) -> [FileList; 2] {
        let added = FileList {
            tables: edit.tables_added.iter().map(|(level, it)| (level.0, it.number.0)).collect(),
            extension: ".sst",
            wals: edit.logs_added.iter().map(|wal| wal.number.0).collect(),
            ..FileList::default()
        };
        // The first edit of a manifest only repeats which WALs were dropped earlier.
        let is_first = matches!(edit.reason, Reason::Create | Reason::Rollover);
        let removed = FileList {
            tables: edit.tables_removed.iter().map(|(level, number)| (level.0, number.0)).collect(),
            extension: ".sst",
            wals: edit.logs_dropped.iter().map(|number| number.0).collect(),
            wals_upto: if is_first { None } else { edit.wals_dropped_upto.map(|number| number.0) },
            ..FileList::default()
        };
        [added, removed]
    }

    /// Returns the added and the removed files of another engine's edit.
    pub(super) fn of_foreign(edit: &ForeignEdit) -> [FileList; 2] {
        let added = FileList {
            tables: edit.tables_added.iter().map(|(place, _)| *place).collect(),
            blobs: edit.blobs_added.iter().map(|(number, _)| *number).collect(),
            ..FileList::default()
        };
        [added, FileList { tables: edit.tables_removed.clone(), ..FileList::default() }]
    }

    /// Returns the files' names if they fit into `width`, and otherwise their counts. The flag is
    /// true if the text names every file.
    pub(super) fn describe(&self, width: usize) -> (String, bool) {
        let names = self.names();
        if names.len() <= width {
            return (names, true);
        }
        let with_levels = self.counts(true);
        (if with_levels.len() <= width { with_levels } else { self.counts(false) }, false)
    }

    /// Lists the files, as in `L0 000004.sst, 000003.wal`.
    fn names(&self) -> String {
        let table = |(level, number): &(u8, u64)| format!("L{level} {number:06}{}", self.extension);
        let mut parts: Vec<_> = self.tables.iter().map(table).collect();
        parts.extend(self.wals.iter().map(|number| format!("{number:06}.wal")));
        if let Some(number) = self.wals_upto {
            parts.push(format!("WALs up to {number:06}"));
        }
        parts.extend(self.blobs.iter().map(|number| format!("{number:06}.blob")));
        parts.join(", ")
    }

    /// Counts the files, as in `6 SSTables in L0+L1, 1 WAL`.
    fn counts(&self, with_levels: bool) -> String {
        let count = |count: usize, noun: &str| (count > 0).then(|| plural(count as u64, noun));
        let mut tables = count(self.tables.len(), "SSTable");
        if with_levels && let Some(text) = &mut tables {
            let levels: BTreeSet<_> = self.tables.iter().map(|(level, _)| *level).collect();
            let levels: Vec<_> = levels.iter().map(|level| format!("L{level}")).collect();
            *text += &format!(" in {}", levels.join("+"));
        }
        let wals = match self.wals_upto {
            Some(_) => Some("WALs".to_owned()),
            None => count(self.wals.len(), "WAL"),
        };
        let parts = [tables, wals, count(self.blobs.len(), "blob")];
        parts.into_iter().flatten().collect::<Vec<_>>().join(", ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_are_counted_when_their_names_do_not_fit() {
        let tables = vec![(0, 4), (1, 6)];
        let list = FileList { tables, extension: ".sst", wals: vec![3], ..FileList::default() };
        let all = "L0 000004.sst, L1 000006.sst, 000003.wal";
        assert_eq!(list.describe(40), (all.to_owned(), true));
        assert_eq!(list.describe(39), ("2 SSTables in L0+L1, 1 WAL".to_owned(), false));
        assert_eq!(list.describe(19), ("2 SSTables, 1 WAL".to_owned(), false));
    }
}
