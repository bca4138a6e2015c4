//! `beach-manifest check`: verifies the manifests, and compares the directory with the current one.

use std::path::Path;

use std::collections::BTreeSet;

use super::open;
use crate::cli::{CliResult, fields, finding, plural};
use crate::dump::Dump;
use crate::inspect::directory::check_directory;
use crate::inspect::inventory::StoreView;
use crate::inspect::manifest::history::HistoryEvent;
use crate::inspect::{Finding, live_files};

/// Runs `beach-manifest check`.
pub(super) fn check(dump: &mut Dump<'_>, path: &Path) -> CliResult {
    let mut found = Vec::new();
    let mut files = 0;
    if live_files::is_dir(&dump.vfs, path) {
        let view = StoreView::take(&dump.vfs, path)?;
        files += view.wals.len() as u64 + view.tables.len() as u64;
        found.extend(check_directory(&dump.vfs, &view)?);
        found.extend(view.findings);
    }

    let history = open(dump, path)?;
    let totals = history.read(&mut |event| {
        if let HistoryEvent::Finding(finding) = event {
            found.push(finding.clone());
        }
        Ok::<(), crate::Error>(())
    })?;
    files += history.links.len() as u64;

    let (corrupt, notices) = print(dump, found)?;
    let edits = totals.edits;
    let (verdict, corruption) = match corrupt {
        0 => ("intact", "no corruption".to_owned()),
        count => ("corrupt", plural(count, "problem")),
    };
    dump.out.line(format!(
        "{verdict}: {}, {}, {corruption}, {}",
        plural(files, "file"),
        plural(edits, "edit"),
        plural(notices, "notice")
    ))?;
    dump.out.end(dump.status, fields!(files, edits, damaged: corrupt, notices))
}

/// Prints each finding once, sorted by file and offset. Returns the number of corruption findings
/// and the number of notices.
fn print(dump: &mut Dump<'_>, mut found: Vec<Finding>) -> CliResult<(u64, u64)> {
    found.sort_by(|a, b| (&a.path, a.offset, a.code).cmp(&(&b.path, b.offset, b.code)));
    let mut seen = BTreeSet::new();
    found.retain(|one| seen.insert((one.path.clone(), one.offset, one.code)));

    let corrupt = found.iter().filter(|one| one.is_corruption()).count() as u64;
    for one in &found {
        dump.add_status(finding::status(one));
        finding::print(dump.out, one)?;
    }
    Ok((corrupt, found.len() as u64 - corrupt))
}
