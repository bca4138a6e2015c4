//! Files that are missing, truncated, swapped, older than the store, or from another store.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use beachdb::inspect::{Code, Finding};
use beachdb::vfs::Vfs;
use beachdb::vfs::sim::{CrashPlan, SimVfs};

use super::{busy_store, corruption, files, findings, is_manifest, is_table, is_wal};

/// Returns the paths of the files that have findings.
fn reported_files(found: &[Finding]) -> BTreeSet<&Path> {
    found.iter().map(|finding| finding.path.as_path()).collect()
}

/// Applies `change` to a copy of the store, and asserts that corruption is reported for exactly the
/// `culprits`.
fn assert_reported(
    vfs: &SimVfs,
    what: &str,
    culprits: &[&PathBuf],
    change: impl FnOnce(&SimVfs),
) -> Vec<Finding> {
    let image = vfs.crash(&CrashPlan::KEEP_ALL);
    change(&image);
    let found = corruption(&image);
    let due: BTreeSet<&Path> = culprits.iter().map(|path| path.as_path()).collect();
    assert_eq!(reported_files(&found), due, "{what}: {found:?}");
    found
}

/// Each file in turn is deleted, emptied, halved, truncated by one byte, and extended by one byte.
/// Only that file is reported. A missing file has its own code.
#[test]
fn a_missing_or_truncated_file_is_reported() {
    let vfs = busy_store(2, |_| ());
    for (path, bytes) in files(&vfs) {
        let what = path.display().to_string();
        let gone = assert_reported(&vfs, &what, &[&path], |image| {
            image.remove(&path).expect("removed");
        });
        let code = match &path {
            path if is_wal(path) => Code::WalMissing,
            path if is_table(path) => Code::TableMissing,
            path if is_manifest(path) => Code::ManifestMissing,
            _ => Code::CurrentMissing,
        };
        assert!(gone.len() == 1 && gone[0].code == code, "{gone:?}");

        for size in [0, 1, bytes.len() / 2, bytes.len() - 1] {
            let what = format!("{what} cut to {size}");
            assert_reported(&vfs, &what, &[&path], |image| {
                image.corrupt(&path, |bytes| bytes.truncate(size)).expect("cut");
            });
        }

        if is_table(&path) || path.ends_with("CURRENT") {
            assert_reported(&vfs, &format!("{what} longer"), &[&path], |image| {
                image.corrupt(&path, |bytes| bytes.push(0)).expect("longer");
            });
        }
    }
}

/// Two SSTables are swapped. Both are reported as not matching the manifest.
#[test]
fn two_swapped_tables_are_both_reported() {
    let vfs = busy_store(3, |_| ());
    let tables: Vec<_> = files(&vfs).into_iter().filter(|(path, _)| is_table(path)).collect();
    assert!(tables.len() >= 4, "{}", tables.len());
    for (index, (one, here)) in tables.iter().enumerate() {
        for (other, there) in &tables[index + 1..] {
            let found = assert_reported(&vfs, "exchanged", &[one, other], |image| {
                image.install(one, there).expect("installed");
                image.install(other, here).expect("installed");
            });
            let foreign = found.iter().filter(|found| found.code == Code::TableForeign).count();
            assert_eq!(foreign, 2, "{found:?}");
        }
    }
}

/// Each file is replaced by the same file from a store with an identical history but a different
/// id.
#[test]
fn a_file_of_another_store_is_named() {
    let (vfs, other) = (busy_store(4, |_| ()), busy_store(5, |_| ()));
    let theirs = files(&other);
    let mut exchanged = 0;
    for (path, bytes) in files(&vfs) {
        let foreign = theirs.get(&path).expect("the same names");
        if *foreign == bytes {
            assert!(path.ends_with("CURRENT"));
            continue;
        }
        exchanged += 1;
        let what = format!("{} of another store", path.display());
        let found = assert_reported(&vfs, &what, &[&path], |image| {
            image.install(&path, foreign).expect("installed");
        });
        let code = match &path {
            path if is_wal(path) => Code::WalStranger,
            path if is_table(path) => Code::TableForeign,
            _ => Code::ManifestStranger,
        };
        assert!(found.iter().any(|found| found.code == code), "{found:?}");
    }
    assert!(exchanged >= 6, "{exchanged}");
}

/// Each file is replaced by each older copy of itself. An older CURRENT or manifest is always
/// detected, because the WALs refer to newer ones. An older WAL is detected only through sync
/// promises in other files, since it may be the complete WAL of an earlier state.
#[test]
fn an_older_copy_is_named() {
    let mut older = Vec::new();
    let vfs = busy_store(6, |vfs| older.push(files(vfs)));
    let now = files(&vfs);

    let (mut reported, mut wals) = (0, 0);
    for (path, old) in older.iter().flatten() {
        let Some(new) = now.get(path).filter(|new| *new != old) else { continue };
        let image = vfs.crash(&CrashPlan::KEEP_ALL);
        let mut old = old.clone();
        if is_wal(path) {
            old.resize(new.len(), 0);
        }
        image.install(path, &old).expect("installed");

        let (found, _) = findings(&image).expect("a store");
        let found: Vec<Finding> = found.into_iter().filter(Finding::is_corruption).collect();
        if is_wal(path) && found.is_empty() {
            wals += 1;
            continue;
        }
        assert_eq!(reported_files(&found), BTreeSet::from([path.as_path()]), "{found:?}");
        reported += 1;
    }

    println!("{reported} older copies told, {wals} logs were those of an earlier moment");
    assert!(reported >= 4, "{reported}");
}
