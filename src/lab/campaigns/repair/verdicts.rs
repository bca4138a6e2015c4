//! Requires that `check`, `repair` and the readers of the three dumps agree about a store.

use std::path::Path;

use crate::error::{Error, Result};
use crate::inspect::check::{CheckOptions, check};
use crate::inspect::finding::{Code, Finding};
use crate::inspect::inventory::StoreView;
use crate::inspect::repair::RepairPlan;
use crate::inspect::table::read_table;
use crate::inspect::wal::read_wal;
use crate::lab::model::oracle::{Violation, ensure, expect_ok};
use crate::record::none_if_corrupt;
use crate::vfs::Vfs;

pub(super) fn compare(disk: &dyn Vfs, plan: &RepairPlan) -> Result<(), Violation> {
    let mut corruption = Vec::new();
    let options = CheckOptions { threads: 1, ..CheckOptions::default() };
    let checked = check(disk, &plan.dir, &options, &mut |found| {
        if found.is_corruption() {
            corruption.push(found);
        }
        Ok(())
    });
    // Without CURRENT and without data, the directory looks like an interrupted creation.
    if matches!(checked, Err(Error::NoStore { .. })) {
        return Ok(());
    }
    expect_ok("`check`", checked)?;

    let is_corrupt = !corruption.is_empty();
    let says = |is_corrupt| if is_corrupt { "corruption" } else { "no corruption" };
    let expected = format!("{}, as `check` says", says(is_corrupt));
    let found = match plan.findings.iter().find(|found| found.is_corruption()) {
        Some(finding) => format!("corruption, according to `repair`: {finding}"),
        None => "no corruption, according to `repair`".to_owned(),
    };
    ensure(plan.is_needed() == is_corrupt, &expected, found)?;
    ensure(is_corrupt || plan.losses.is_empty(), &expected, "a loss, according to `repair`")?;

    for missing in corruption.iter().filter(|found| found.code == Code::TableMissing) {
        let is_named = plan.losses.iter().any(|loss| loss.path == missing.path);
        ensure(is_named, format!("the loss of {}", missing.path.display()), "only other losses")?;
    }

    // A dump reads each file on its own, so it need not notice that two files contradict each other.
    let is_dump_corrupt = expect_ok("the dumps", dumps_show_corruption(disk, &plan.dir))?;
    let has_bad_bytes =
        corruption.iter().any(|found| matches!(found.code, Code::BlockCorrupt | Code::WalHeader));
    let agrees = if is_dump_corrupt { is_corrupt } else { !has_bad_bytes };
    ensure(agrees, expected, format!("{}, according to the dumps", says(is_dump_corrupt)))
}

fn dumps_show_corruption(disk: &dyn Vfs, dir: &Path) -> Result<bool> {
    let view = StoreView::take(disk, dir)?;
    let mut is_corrupt = view.findings.iter().any(Finding::is_corruption);
    for wal in &view.wals {
        let totals = none_if_corrupt(read_wal(&*wal.file, &wal.expect, &mut |_| Ok(())))?;
        is_corrupt |= totals.is_none_or(|totals| totals.corrupt > 0);
    }
    for table in &view.tables {
        let read = read_table(&*table.file, /* with_entries */ false, &mut |_| Ok(()));
        is_corrupt |= none_if_corrupt(read)?.is_none_or(|totals| totals.corrupt > 0);
    }
    Ok(is_corrupt)
}
