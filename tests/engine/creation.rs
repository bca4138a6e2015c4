//! Crashes during the creation of a store leave nothing that looks like corruption.

use std::path::Path;
use std::sync::Arc;

use beachdb::inspect::Finding;
use beachdb::inspect::check::{CheckOptions, check};
use beachdb::runtime::inline::InlineRuntime;
use beachdb::vfs::sim::SimVfs;
use beachdb::{Db, Error, Options, Result};

use super::compaction::lost_manifest::crashes_during;
use crate::stores::history::DIR;

/// Opens or creates the store. Each seed gives a new store another ID.
fn open(disk: &SimVfs, seed: u64) -> Db {
    let options = Options::new().log_size(4096).vfs(Arc::new(disk.clone()));
    options.runtime(Arc::new(InlineRuntime::new(seed))).open(DIR).expect("a store")
}

fn findings(disk: &SimVfs) -> Result<Vec<Finding>> {
    let mut found = Vec::new();
    check(disk, Path::new(DIR), &CheckOptions::default(), &mut |finding| {
        found.push(finding.clone());
        Ok::<(), Error>(())
    })?;
    Ok(found)
}

#[test]
fn two_crashes_at_any_pair_of_steps_leave_a_clean_store() -> Result<()> {
    let crashes = |disk: &SimVfs, seed| crashes_during(disk, 4, || drop(open(disk, seed)));
    let mut pair_count = 0;
    for first in crashes(&SimVfs::new(), 1) {
        for second in crashes(&first, 2) {
            let db = open(&second, 3);
            db.put("tide", "low")?;
            db.close()?;

            for finding in findings(&second)? {
                let is_left_over = finding.to_string().contains("interrupted creation");
                assert!(!finding.is_corruption() && !is_left_over, "{finding}");
            }
            pair_count += 1;
        }
    }
    assert!(pair_count > 50, "{pair_count}");
    Ok(())
}

/// Earlier versions could leave such a manifest in a finished store.
#[test]
fn the_manifest_of_an_earlier_attempt_is_no_corruption() -> Result<()> {
    let disk = SimVfs::new();
    let manifest = Path::new(DIR).join("MANIFEST-000002");
    let mut attempt_count = 0;
    for image in crashes_during(&disk, 0, || drop(open(&disk, 1))) {
        if let Ok(left) = image.read_file(&manifest)
            && image.read_file(Path::new(DIR).join("CURRENT")).is_err()
        {
            open(&image, 2).put("tide", "low")?;
            image.install(&manifest, &left)?;
            assert!(!findings(&image)?.iter().any(Finding::is_corruption));
            attempt_count += 1;
        }
    }
    assert!(attempt_count >= 2, "{attempt_count}");
    Ok(())
}
