//! Lists the entries of the small SSTables that a job has written.
//!
//! This must happen while the job reports its end. By the time that an observer handles the event,
//! the next compaction may have removed those SSTables.

use super::bytes::ShownFiles;
use super::entries::{EntryFields, Listing};
use super::json::{LISTED_MAX, LISTED_SIZE_MAX};
use crate::KeyInterval;
use crate::format::filename;
use crate::inspect::versions::Versions;
use crate::table::Table;
use crate::{Event, FileNumber, TableMeta};

/// The SSTables of a job are listed only if there are at most this many, because the job waits.
const TABLES_MAX: usize = 32;

/// An SSTable with all its entries.
#[derive(Clone, Debug)]
pub(crate) struct ListedTable {
    pub(super) meta: TableMeta,
    pub(super) entries: Vec<EntryFields>,
}

/// Lists those SSTables of a finished job that have only a few entries.
pub(super) fn list(files: &ShownFiles, event: &Event) -> Vec<ListedTable> {
    let numbers = match event {
        Event::FlushEnded { table: Some((number, _)), .. } => std::slice::from_ref(number),
        Event::FlushSplit { tables, .. } | Event::CompactionEnded { tables, .. }
            if tables.len() <= TABLES_MAX =>
        {
            tables
        }
        _ => &[],
    };
    numbers.iter().filter_map(|number| list_table(files, *number)).collect()
}

fn list_table(files: &ShownFiles, number: FileNumber) -> Option<ListedTable> {
    let file = files.open(&filename::table(number)).ok()?;
    if file.size().ok()? > LISTED_SIZE_MAX {
        return None;
    }
    let path = file.path().to_owned();
    let (table, _) = Table::open_file(&*files.vfs, &path).ok()?;
    if table.meta().entries > LISTED_MAX {
        return None;
    }

    let versions = Versions::of_table(file, KeyInterval::default()).ok()?;
    let listing = Listing::read(versions, u64::MAX).ok()?;
    if !listing.corruption.is_empty() {
        return None;
    }
    let entries = listing.entries_up_to(&path, u64::MAX);
    Some(ListedTable { meta: TableMeta { number, ..table.meta().clone() }, entries })
}
