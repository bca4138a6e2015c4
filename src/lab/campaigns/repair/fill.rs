//! Tests a repair with backups and retained WALs. In the new store:
//! - a key that the fill has changed has its right state, or is listed as uncertain;
//! - every other wrong key lies in a loss that is still reported;
//! - the content is exactly right if no loss and no uncertain key is reported.

use std::collections::BTreeSet;
use std::path::Path;

use super::{DiskImage, OUT, is_reported, value_mismatch};
use crate::format::batch::TIME_KEY;
use crate::inspect::inventory::StoreView;
use crate::inspect::repair::{self, CopyTarget, FillOptions, UncertainKey};
use crate::lab::model::history::TestCase;
use crate::lab::model::oracle::{Pairs, Violation, content_of, ensure, expect_ok};
use crate::lab::model::runner::{DIR, HistoryRunner};
use crate::lab::model::tool_checks;
use crate::runtime::inline::InlineRuntime;
use crate::vfs::sim::SimVfs;

const BACKUP: &str = "/beach/backup";

/// The directory of the new store.
const FILLED: &str = "/beach/filled";

/// The directory of the store that the same plan gives without a fill.
const UNFILLED: &str = "/beach/unfilled";

/// The totals of the repairs with backups.
#[derive(Clone, Copy, Debug, Default, serde::Serialize)]
pub(crate) struct FillCounts {
    /// Stores that a plain repair could not restore, but a repair with backups did.
    pub filled: u64,
    /// Keys that got a value from a backup or a retained WAL.
    pub restored_keys: u64,
    /// Keys that were listed as possibly out of date or missing.
    pub uncertain_keys: u64,
}

impl std::ops::AddAssign for FillCounts {
    fn add_assign(&mut self, other: FillCounts) {
        self.filled += other.filled;
        self.restored_keys += other.restored_keys;
        self.uncertain_keys += other.uncertain_keys;
    }
}

/// Makes a backup on another disk through a read-only handle, as `beach backup` does.
pub(super) fn back_up(setup: &TestCase, runner: &HistoryRunner) -> Result<StoreView, Violation> {
    let disk = runner.vfs.kill();
    let db = setup.shape.on(disk.clone(), &runner.runtime).open_read_only(DIR);
    expect_ok("a backup", db.and_then(|db| db.checkpoint(BACKUP)))?;
    expect_ok("opening a backup", StoreView::take(&disk, Path::new(BACKUP)))
}

/// Repairs a corrupt store with its backups, and checks the result. The plain repair must have run.
/// At least the first `floor` batches were durable.
pub(super) fn check(
    setup: &TestCase,
    disk: &SimVfs,
    image: &DiskImage,
    floor: usize,
    counts: &mut FillCounts,
) -> Result<(), Violation> {
    let DiskImage { oracle, backups, .. } = image;
    let new_plan = || {
        let plan = repair::plan_with_backups(disk, Path::new(DIR), backups, &mut |_| {});
        expect_ok("planning a repair with backups", plan)
    };
    let mut plan = new_plan()?;
    if !plan.is_needed() {
        return Ok(());
    }

    let mut listed = BTreeSet::new();
    let mut list = |found: UncertainKey<'_>| {
        listed.insert(found.key.to_vec());
        Ok(())
    };
    let options = FillOptions { backups, leaves_out: false };
    let runtime = InlineRuntime::new(4002);
    let filled = plan.apply_and_fill(
        disk,
        CopyTarget::Store(Path::new(FILLED)),
        &runtime,
        options,
        &mut list,
    );
    let filled = expect_ok("a repair with backups", filled)?;
    tool_checks::ensure_intact(disk, Path::new(FILLED))?;

    let read = |dir: &str| {
        let db = setup.shape.on(disk.clone(), &runtime).open_read_only(dir);
        content_of(&expect_ok("opening a repaired store", db)?.snapshot())
    };
    let content = read(FILLED)?;
    let allowed: Vec<Pairs> = (floor..=oracle.issued()).map(|it| oracle.content(it)).collect();
    counts.restored_keys += filled.restored;
    counts.uncertain_keys += listed.len() as u64;
    if allowed.contains(&content) {
        // If only a backup reveals the loss, the plain repair has made no store.
        counts.filled += u64::from(!read(OUT).is_ok_and(|plain| allowed.contains(&plain)));
        return Ok(());
    }

    // The plan takes intact SSTables from the backups, so it can save more than the plain repair.
    let repaired = new_plan()?.apply(disk, Path::new(UNFILLED), &runtime);
    expect_ok("a repair with the SSTables of backups", repaired)?;
    let unfilled = read(UNFILLED)?;

    // If the store's time is lost, expired values may reappear.
    let is_time_lost = is_reported(&plan, &TIME_KEY, /* only_metadata */ false);
    for key in content.keys().chain(oracle.keys()) {
        let is_due = allowed.iter().any(|allowed| allowed.get(key) == content.get(key));
        let is_still_lost = is_reported(&plan, key, /* only_metadata */ false)
            && (content.get(key) == unfilled.get(key) || !content.contains_key(key));
        // The store's own records are never listed, so a backup's older time counts as still lost.
        let was_stored = |count| oracle.content(count).get(key) == content.get(key);
        let depends_on_time =
            oracle.expires(key) || (key[..] == TIME_KEY && (0..floor).any(was_stored));
        if !(is_due || is_still_lost || listed.contains(key) || (is_time_lost && depends_on_time)) {
            let mismatch = value_mismatch(key, &content, &allowed, plan.losses.is_empty());
            return Err(Violation::new(
                format!("with backups, {}", mismatch.expected),
                mismatch.found,
            ));
        }
    }
    ensure(
        !plan.losses.is_empty() || !listed.is_empty(),
        "whole batches, because the repair with backups reports no loss",
        "partial batches",
    )
}
