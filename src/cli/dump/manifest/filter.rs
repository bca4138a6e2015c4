//! Selects the edits that add or remove an SSTable that may hold a selected key.

use std::collections::HashSet;

use crate::cli::dump::selection::Selection;
use crate::inspect::Edit;
use crate::inspect::foreign::journal::{ForeignEdit, ForeignState};
use crate::inspect::foreign::{KeyOrder, keyspace_of_family};
use crate::inspect::selection::KeySelection;

/// Applies a selection to the edits of a manifest, in their order.
#[derive(Debug)]
pub(super) struct EditFilter<'s> {
    selection: &'s Selection,
    /// The selected keys of the current BeachDB store.
    pub(super) keys: Option<KeySelection<'s>>,
    /// The numbers of the live SSTables that may hold a selected key.
    tables: HashSet<u64>,
    shown: u64,
    /// The number of edits shown before the current manifest.
    shown_before: u64,
}

impl<'s> EditFilter<'s> {
    pub(super) fn new(selection: &'s Selection) -> EditFilter<'s> {
        EditFilter { selection, keys: None, tables: HashSet::new(), shown: 0, shown_before: 0 }
    }

    /// Returns the number of edits shown, or `None` if all edits are shown.
    pub(super) fn shown(&self) -> Option<u64> {
        self.selection.is_given.then_some(self.shown)
    }

    /// Like [`EditFilter::shown`], for the current manifest.
    pub(super) fn shown_in_file(&self) -> Option<u64> {
        self.shown().map(|shown| shown - self.shown_before)
    }

    pub(super) fn begin_file(&mut self) {
        self.shown_before = self.shown;
        self.tables.clear();
    }

    pub(super) fn takes(&mut self, edit: &Edit) -> bool {
        let keys = self.keys;
        let added =
            edit.tables_added.iter().filter(|(_, it)| keys.is_none_or(|keys| keys.touches(it)));
        let removed = edit.tables_removed.iter().map(|(_, number)| number.0);
        self.take(added.map(|(_, table)| table.number.0), removed)
    }

    /// `state` must include the edit.
    pub(super) fn takes_foreign(&mut self, edit: &ForeignEdit, state: &ForeignState) -> bool {
        let keys = self.selection.foreign_keys(Some(state));
        let comparator = state.families.get(&edit.family).and_then(|it| it.comparator.as_deref());
        let added = edit.tables_added.iter().filter(|(_, table)| {
            let (first, last) = &table.keys;
            keys.has_keyspace(keyspace_of_family(edit.family))
                && (!KeyOrder::is_plain(comparator)
                    || keys.overlaps(first, Some(&[last, &[0][..]].concat())))
        });
        let removed = edit.tables_removed.iter().map(|(_, number)| *number);
        self.take(added.map(|((_, number), _)| *number), removed)
    }

    fn take(
        &mut self,
        added: impl Iterator<Item = u64>,
        removed: impl Iterator<Item = u64>,
    ) -> bool {
        let mut touches_selection = false;
        for number in removed {
            if self.tables.remove(&number) {
                touches_selection = true;
            }
        }
        for number in added {
            self.tables.insert(number);
            touches_selection = true;
        }

        let is_shown = (touches_selection || !self.selection.selects_keys())
            && self.selection.limit.is_none_or(|limit| self.shown < limit);
        self.shown += u64::from(is_shown);
        is_shown
    }
}
