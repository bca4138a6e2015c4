//! Stores whose files are each intact, but inconsistent with each other in ways that no crash
//! explains.

use std::path::Path;

use beachdb::format::edit::{Edit, Reason};
use beachdb::format::frame::{self, FrameKind};
use beachdb::format::header::FileKind;
use beachdb::inspect::inventory::StoreView;
use beachdb::inspect::{Code, Finding};
use beachdb::record;
use beachdb::types::{Level, SeqNo};
use beachdb::vfs::Vfs;
use beachdb::vfs::sim::SimVfs;

use super::{busy_store, corruption, files, is_wal, options};
use crate::stores::history::DIR;

/// Replaces the manifest with a new one of the same name, padded to the size that the WALs promise.
/// Its first edit has the whole state, as modified by `change`.
fn forge(vfs: &SimVfs, change: impl FnOnce(&mut Edit)) {
    let view = StoreView::take(vfs, Path::new(DIR)).expect("a view");
    let (state, manifest) = (view.state.expect("a state"), view.manifest.expect("a manifest"));
    let header = record::read_header(&*manifest, FileKind::Manifest).expect("a header");
    let mut bytes = header.encode().to_vec();
    let mut edit = Edit { time_ms: 1, reason: Reason::Rollover, ..state.to_edit() };
    change(&mut edit);
    let size = vfs.read_file(manifest.path()).expect("the manifest").len();
    while bytes.len() < size || edit.store.is_some() {
        let offset = bytes.len() as u64;
        frame::encode(&mut bytes, header.id, offset, FrameKind::Edit, 0, &[&edit.encode()]);
        edit = Edit { time_ms: 1, reason: Reason::Rotate, ..Edit::default() };
    }
    vfs.install(manifest.path(), &bytes).expect("installed");
}

fn with_code(found: &[Finding], code: Code) -> Vec<&Finding> {
    found.iter().filter(|finding| finding.code == code).collect()
}

/// A manifest that has the same state in a single edit is accepted as intact.
#[test]
fn a_forged_manifest_with_nothing_changed_is_intact() {
    let vfs = busy_store(11, |_| ());
    forge(&vfs, |_| ());
    assert_eq!(corruption(&vfs), []);
}

fn swap_bottom_levels(edit: &mut Edit) {
    for (level, _) in &mut edit.tables_added {
        *level = match *level {
            Level(5) => Level(6),
            Level(6) => Level(5),
            other => other,
        };
    }
}

/// L5 and the bottom level are swapped, so that older versions are above newer ones. The findings
/// name the SSTables of the deeper level, and the key.
#[test]
fn an_older_version_above_a_newer_one_is_found() {
    let vfs = busy_store(12, |_| ());
    forge(&vfs, swap_bottom_levels);
    let found = corruption(&vfs);
    let inverted = with_code(&found, Code::LevelsInverted);
    assert!(inverted.len() > 3 && inverted.len() == found.len(), "{found:?}");
    let placed = |finding: &&Finding| finding.level.is_some() && finding.keys.is_some();
    assert!(inverted.iter().filter(|finding| placed(finding)).count() >= 3, "{inverted:?}");
}

/// The findings about two swapped levels name the same SSTables after one in L0 has gone missing.
#[test]
fn a_missing_table_does_not_change_which_tables_are_inverted() {
    let vfs = busy_store(12, |_| ());
    forge(&vfs, swap_bottom_levels);
    let before = corruption(&vfs);

    let view = StoreView::take(&vfs, Path::new(DIR)).expect("a view");
    let newest = &view.tables[0];
    assert_eq!(newest.level, Some(Level(0)));
    vfs.remove(newest.path()).expect("removed");

    let after = corruption(&vfs);
    assert_eq!(with_code(&after, Code::TableMissing).len(), 1);
    assert_eq!(with_code(&after, Code::LevelsInverted), with_code(&before, Code::LevelsInverted));
}

/// An SSTable is moved from L5 to the bottom level, with false bounds in the manifest. It is
/// reported as not matching the manifest, and as overlapping the other SSTables of that level.
#[test]
fn tables_that_overlap_are_found_by_their_own_bounds() {
    let vfs = busy_store(13, |_| ());
    let mut moved = None;
    forge(&vfs, |edit| {
        let mut tables = edit.tables_added.iter_mut();
        let (level, table) = tables.find(|(level, _)| *level == Level(5)).expect("a table in L5");
        (table.smallest.user, table.largest.user) = (b"zz0".to_vec(), b"zz1".to_vec());
        moved = Some(table.number);
        *level = Level(6);
    });
    let found = corruption(&vfs);
    let number = moved.expect("a table").to_string();
    let of_it = |finding: &&&Finding| finding.path.to_string_lossy().contains(&number);
    assert!(with_code(&found, Code::TableDisagrees).iter().filter(of_it).count() >= 2, "{found:?}");
    assert!(!with_code(&found, Code::TablesOverlap).is_empty(), "{found:?}");
}

/// The manifest's last sequence number is too low. SSTables then exceed it, and operations appear
/// to be missing before the WAL.
#[test]
fn sequence_numbers_beyond_the_manifest_are_found() {
    let vfs = busy_store(14, |_| ());
    forge(&vfs, |edit| edit.last_seqno = edit.last_seqno.map(|last| SeqNo(last.0 - 3)));
    let found = corruption(&vfs);
    assert_eq!(with_code(&found, Code::SeqnoBeyond).len(), 1, "{found:?}");
    let gap = with_code(&found, Code::WalsGap);
    assert!(gap.len() == 1 && is_wal(&gap[0].path) && gap[0].offset.is_some(), "{found:?}");
}

/// The older of two WALs loses its end frame, as in a crash. That is corruption, because the newer
/// WAL promises that everything before it was synced.
#[test]
fn a_truncated_wal_before_a_synced_one_is_found() {
    let vfs = SimVfs::new();
    let (options, _runtime) = options(&vfs, 15);
    let db = options.open(DIR).expect("a store");
    let mut n = 0;
    while db.stats().immutable_memtables == 0 {
        db.put(format!("key{n:03}"), "x".repeat(200)).expect("put");
        n += 1;
    }
    let image = vfs.kill();
    assert_eq!(corruption(&image), []);
    let wal = files(&image).into_keys().find(|path| is_wal(path)).expect("a log");
    image
        .corrupt(&wal, |bytes| {
            let end = bytes.iter().rposition(|byte| *byte != 0).expect("data") + 1;
            // An end frame: 24 bytes of header, 8 of payload, 8 of terminator.
            bytes[end - 40..].fill(0);
        })
        .expect("the log");
    let found = corruption(&image);
    assert!(!found.is_empty() && found.iter().all(|found| found.path == wal), "{found:?}");
    assert_eq!(with_code(&found, Code::WalsGap).len(), 1, "{found:?}");
}
