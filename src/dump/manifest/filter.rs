//! Selects edits by their time, by their position, and by the keys that their SSTables may hold.

use std::collections::HashSet;

use crate::cli::args::TimeArgs;
use crate::dump::selection::Selection;
use crate::foreign::store::journal::{ForeignEdit, ForeignState};
use crate::foreign::store::{KeyOrder, keyspace_of_family};
use crate::inspect::Edit;
use crate::inspect::selection::KeySelection;

/// Applies a selection to the edits of a manifest, in their order.
#[derive(Debug)]
pub(super) struct EditFilter<'s> {
    pub(super) selection: &'s Selection,
    pub(super) times: TimeArgs,
    /// The number of selected edits that `--last` skips.
    skip: u64,
    limit: Option<u64>,
    /// The number of selected edits, whether they were shown or not.
    pub(super) selected: u64,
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
        EditFilter {
            selection,
            times: TimeArgs::default(),
            skip: 0,
            limit: selection.limit,
            selected: 0,
            keys: None,
            tables: HashSet::new(),
            shown: 0,
            shown_before: 0,
        }
    }

    /// Shows only the last `count` of `total` selected edits.
    pub(super) fn keep_last(&mut self, count: u64, total: u64) {
        self.skip = total.saturating_sub(count);
        self.limit = Some(count);
    }

    /// Returns the number of edits shown, or `None` if all edits are shown.
    pub(super) fn shown(&self) -> Option<u64> {
        let is_active = self.selection.is_given || self.times.is_given() || self.limit.is_some();
        is_active.then_some(self.shown)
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
        self.has_selected_keys(added.map(|(_, table)| table.number.0), removed)
            && self.times.contains(edit.time_ms)
            && self.take()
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
        self.has_selected_keys(added.map(|((_, number), _)| *number), removed) && self.take()
    }

    /// Tracks the SSTables that may hold a selected key, and returns whether an edit changes them.
    fn has_selected_keys(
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
        touches_selection || !self.selection.selects_keys()
    }

    /// Counts a selected edit, and returns whether it is shown.
    fn take(&mut self) -> bool {
        self.selected += 1;
        let is_shown =
            self.selected > self.skip && self.limit.is_none_or(|limit| self.shown < limit);
        self.shown += u64::from(is_shown);
        is_shown
    }
}
