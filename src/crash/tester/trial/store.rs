//! Gives the program a BeachDB store inside the test's directory.

use std::fs;
use std::path::{Component, Path, PathBuf};

use crate::Db;
use crate::backup::{self, CheckOptions};
use crate::crash::tester::contents::has_store;
use crate::crash::tester::criterion::Criterion;
use crate::crash::tester::tree;
use crate::lab::error::{TestError, TestResult};
use crate::runtime::waiting;
use crate::sys::scratch;

/// The name of the store that `BEACH_DB` selects, unless `--db` names another.
pub(crate) const DEFAULT_STORE: &str = "store";

/// Returns the absolute path of the store in `dir`. A `--db` that leads out of `dir` keeps only its name.
pub(super) fn place(criterion: Criterion<'_>, dir: &Path) -> TestResult<PathBuf> {
    let Criterion::Db(db) = criterion else { return Ok(dir.join(DEFAULT_STORE)) };
    let mut path: PathBuf = dir.join(db).components().collect();
    if !path.starts_with(dir) || path.components().any(|part| part == Component::ParentDir) {
        path = dir.join(db.file_name().unwrap_or(DEFAULT_STORE.as_ref()));
    }

    let existing = path.ancestors().find_map(|part| tree::canonical(part).ok());
    if !existing.is_some_and(|existing| existing.starts_with(dir)) {
        return Err(TestError::Usage(format!(
            "a link leads --db {} out of the test's directory; let --setup copy the store instead",
            db.display()
        )));
    }
    Ok(path)
}

/// If the user has a store at `source`, checks it and copies it to `store`, which lies in `dir`.
pub(super) fn copy_existing(source: &Path, store: &Path, dir: &Path) -> TestResult {
    if !has_store(source)? {
        return Ok(());
    }
    if tree::canonical(source).is_ok_and(|source| dir.starts_with(source)) {
        let why = "the directory of the test must not lie in the store; give another --dir";
        return Err(TestError::Usage(why.to_owned()));
    }

    backup::verify(source, &CheckOptions::default())?;
    let failed = TestError::file("create", store);
    fs::create_dir_all(store).map_err(&failed)?;
    scratch::make_private(store).map_err(&failed)?;
    let db = waiting::retry_while_moved(|| Db::open_read_only(source))?;
    db.checkpoint_without_links(store)?;
    Ok(())
}
