//! Reads the selected entries of an SSTable of any engine. The index tells which blocks may hold
//! them, and the other blocks are neither read nor verified.

use std::cell::Cell;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::cli::{CliResult, CommandError};
use crate::dump::args::OpKind;
use crate::dump::selection::Selection;
use crate::foreign::store::keyspace_of_family;
use crate::foreign::store::parts::{
    ForeignHead, ForeignItem, ForeignVisitor, Wanted, read, read_with_compression,
};
use crate::inspect::selection::KeySelection;
use crate::inspect::table::{TableItem, TableTotals, TableVisitor, read_selected, read_table};
use crate::vfs::File;
use crate::{Keyspace, ValueKind};

/// Applies a selection to the SSTables of a dump.
#[derive(Debug)]
pub(super) struct EntryFilter<'s> {
    pub(super) selection: &'s Selection,
    /// The directory of the last SSTable, and the selected keys of its store.
    store: Option<(PathBuf, KeySelection<'s>)>,
    /// The number of entries that were visited.
    pub(super) shown: u64,
    /// The total size of the data blocks that were not read.
    pub(super) unchecked: u64,
}

impl<'s> EntryFilter<'s> {
    pub(super) fn new(selection: &'s Selection) -> EntryFilter<'s> {
        EntryFilter { selection, store: None, shown: 0, unchecked: 0 }
    }

    /// Visits the parts of a BeachDB SSTable. A selection implies `with_entries`.
    pub(super) fn read(
        &mut self,
        file: &dyn File,
        with_entries: bool,
        visit: &mut TableVisitor<'_, CommandError>,
    ) -> CliResult<TableTotals> {
        let selection = self.selection;
        if !selection.is_given {
            return read_table(file, with_entries, visit);
        }

        let keys = self.keys_of(file.path());
        let shown_count = Cell::new(self.shown);
        let is_done = || selection.limit.is_some_and(|limit| shown_count.get() >= limit);
        let (totals, unchecked) = read_selected(
            file,
            /* with_entries */ true,
            Some((keys, &is_done)),
            &mut |item| {
                if let TableItem::Entry(entry) = &item {
                    let (keyspace, key) = Keyspace::split(entry.key);
                    let kind = match entry.trailer.kind() {
                        Some(ValueKind::DeleteRange) => OpKind::DelRange,
                        Some(ValueKind::Delete) => OpKind::Del,
                        _ => OpKind::Put,
                    };
                    let has_key = match kind {
                        OpKind::DelRange => {
                            selection.overlaps(key, Keyspace::split_end(entry.key, entry.value))
                        }
                        _ => selection.has_key(key),
                    };
                    if !keys.has_keyspace(keyspace)
                        || !has_key
                        || !selection.has_kind(kind)
                        || is_done()
                    {
                        return Ok(());
                    }
                    shown_count.set(shown_count.get() + 1);
                }
                visit(item)
            },
        )?;
        self.shown = shown_count.get();
        self.unchecked += unchecked;
        Ok(totals)
    }

    /// Like [`EntryFilter::read`], for an SSTable of another engine.
    pub(super) fn read_foreign(
        &mut self,
        file: &Arc<dyn File>,
        with_entries: bool,
        visit: &mut ForeignVisitor<'_, CommandError>,
    ) -> CliResult<TableTotals> {
        let selection = self.selection;
        if !selection.is_given {
            return read_with_compression(file, None, with_entries, visit);
        }

        let shown_count = Cell::new(self.shown);
        let is_other_family = Cell::new(false);
        let is_done =
            || is_other_family.get() || selection.limit.is_some_and(|it| shown_count.get() >= it);
        let has_key = |key: &[u8]| selection.has_key(key);
        let wanted = Wanted {
            range: &selection.filter.range,
            has_key: &has_key,
            is_done: &is_done,
            is_lookup: false,
        };

        let summary = read(file, wanted, /* with_entries */ true, &mut |item, compression| {
            match &item {
                ForeignItem::Head(head, _) => is_other_family.set(!has_family(selection, head)),
                ForeignItem::Entry(entry)
                    if is_done() || !selection.has_kind(entry.kind.into()) =>
                {
                    return Ok(());
                }
                ForeignItem::Entry(_) => shown_count.set(shown_count.get() + 1),
                ForeignItem::Block(_) => {}
            }
            visit(item, compression)
        })?;
        self.shown = shown_count.get();
        self.unchecked += summary.unread_size;
        Ok(summary.totals)
    }

    /// Looks up the selected keyspace once for each store.
    fn keys_of(&mut self, table: &Path) -> KeySelection<'s> {
        let dir = table.parent().unwrap_or(table);
        if let Some((known, keys)) = &self.store
            && known == dir
        {
            return *keys;
        }
        let keys = self.selection.keys_at(table);
        self.store = Some((dir.to_owned(), keys));
        keys
    }
}

/// Whether an SSTable belongs to the selected column family. LevelDB has only the default family.
fn has_family(selection: &Selection, head: &ForeignHead) -> bool {
    let own = keyspace_of_family(head.properties.family().unwrap_or(0));
    let is_named = |name: &str| head.properties.family_name().is_some_and(|it| it == name);
    selection.keys(|name| is_named(name).then_some(own)).has_keyspace(own)
}
