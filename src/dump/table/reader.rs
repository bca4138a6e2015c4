//! Walks the SSTables of any engine, and reports their parts and their selected entries to the view.

use std::path::PathBuf;

use super::entry::Entry;
use super::filter::EntryFilter;
use super::foreign_parts::{BlockPart, HeadPart};
use super::native_parts::NativePart;
use super::view::{FileTotals, TablePart, TableView};
use crate::cli::{CliResult, fields};
use crate::dump::Dump;
use crate::dump::selection::Selection;
use crate::dump::table_files::TableFile;
use crate::foreign::store::parts::ForeignItem;
use crate::inspect::table::TableItem;

/// Dumps the SSTables at the paths.
pub(super) fn dump(
    mut dump: Dump<'_>,
    paths: &[PathBuf],
    selection: &Selection,
    view: &mut dyn TableView,
) -> CliResult {
    dump.out.expect_much();
    let mut filter = EntryFilter::new(selection);
    let mut all = FileTotals::default();
    for path in paths {
        view.begin_path(&mut dump, path);
        let was_incomplete = std::mem::take(&mut dump.is_incomplete);
        let files_before = dump.files;
        dump.tables(std::slice::from_ref(path), |dump, table| {
            let totals = read(dump, table, &mut filter, view)?;
            view.end_of_file(dump, table, &totals)?;
            all.add(&totals);
            Ok(totals.read.corrupt == 0)
        })?;

        let is_empty = !dump.is_incomplete && dump.files == files_before;
        view.end_of_path(&mut dump, path, is_empty)?;
        dump.is_incomplete |= was_incomplete;
    }

    selection.check_keyspace(&dump, paths)?;
    view.summary(&mut dump, &all)?;
    dump.end(fields!(
        blocks: all.read.blocks,
        entries: all.read.entries,
        tombstones: all.read.tombstones,
        damaged: all.read.corrupt,
        shown: selection.is_given.then_some(all.shown),
        unchecked_bytes: selection.is_given.then_some(all.unchecked),
    ))
}

/// Reports the content of one SSTable, but not its end.
pub(super) fn read(
    dump: &mut Dump<'_>,
    table: &TableFile,
    filter: &mut EntryFilter<'_>,
    view: &mut dyn TableView,
) -> CliResult<FileTotals> {
    let with_entries = view.begin_file(table)?;
    let size = table.file.size()?;
    let mut progress = dump.out.reading_bar("read", Some(size));
    let shown_before = filter.shown;
    let unchecked_before = filter.unchecked;

    let read = if table.is_foreign {
        filter.read_foreign(&table.file, with_entries, &mut |item, compression| match item {
            ForeignItem::Entry(entry) => view.entry(dump, &Entry::from(entry)),
            ForeignItem::Head(head, findings) => {
                dump.out.source.engine = head.engine().map(|it| it.id());
                let path = table.file.path();
                report(dump, view, table, &HeadPart { path, size, head, findings })
            }
            ForeignItem::Block(block) => {
                progress.set(block.handle.offset);
                report(dump, view, table, &BlockPart { block, compression })
            }
        })
    } else {
        let mut last_corruption_offset = None;
        filter.read(&*table.file, with_entries, &mut |item| {
            match &item {
                TableItem::Entry(entry) => return view.entry(dump, &Entry::from(*entry)),
                TableItem::Block(block) => progress.set(block.handle.offset),
                TableItem::Corruption(found) => last_corruption_offset = found.offset,
                _ => {}
            }
            report(dump, view, table, &NativePart { item: &item, last_corruption_offset })
        })
    };
    drop(progress);

    view.flush(dump.out)?;
    let shown = filter.shown - shown_before;
    let unchecked = filter.unchecked - unchecked_before;
    Ok(FileTotals { read: read?, is_selection: filter.selection.is_given, shown, unchecked })
}

fn report(
    dump: &mut Dump<'_>,
    view: &mut dyn TableView,
    table: &TableFile,
    part: &dyn TablePart,
) -> CliResult<()> {
    for found in part.findings() {
        dump.out.note_finding(found);
    }
    view.part(dump, table, part)
}
