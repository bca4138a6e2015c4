//! The views and reports of a store stay valid while a writer changes its files.

mod races;

use std::fs;

use beachdb::Error;
use beachdb::inspect::Code;
use beachdb::inspect::inventory::StoreView;
use beachdb::inspect::table::read_table;
use beachdb::vfs::os::OsVfs;

use crate::support::TestDir;

/// An SSTable that is deleted after a view was taken can still be read completely through the view.
#[test]
fn files_of_a_view_stay_readable_after_deletion() {
    let beach = TestDir::busy();
    let view = StoreView::take(&OsVfs, &beach.db()).expect("a view");
    for name in beach.names(".sst") {
        fs::remove_file(beach.db_path(&name)).expect("removed");
    }
    for table in &view.tables {
        let totals = read_table(&*table.file, false, &mut |_| Ok::<(), Error>(()));
        let entries = table.meta.as_ref().map(|meta| meta.entries);
        assert_eq!(totals.ok().map(|totals| totals.entries), entries);
    }
    assert!(!view.tables.is_empty());
    let found = StoreView::take(&OsVfs, &beach.db()).expect("a view").findings;
    let missing = found.iter().filter(|found| found.code == Code::TableMissing).count();
    assert_eq!(missing, view.tables.len());
}
