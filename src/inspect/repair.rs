//! Determines which data of a corrupt store can be saved, and builds a new store from that data.
//!
//! Planning reads everything and writes nothing. [`RepairPlan::apply`] writes a new store next to
//! the corrupt one. Like a checkpoint, the new store has its own id.
//!
//! Rules, with their reasons:
//! - *A manifest is trusted* if it is intact and the latest: CURRENT points to it, or the newest
//!   WAL shows it to be current. Its SSTables keep their levels, and referenced files that do not exist
//!   are lost.
//! - *Without a trusted manifest, an SSTable is live if it has its final file name*. The engine
//!   gives an SSTable that name right before the edit that adds it, and takes the name away after
//!   the edit that drops it. The engine removes SSTables with older entries first, so that no
//!   tombstone disappears before the values that it hides. So the SSTables with final names, read
//!   with the newest version of each key first, hold the store's contents. SSTables that a readable
//!   edit removed are not needed.
//! - *An ingest is kept completely or not at all*. It is discarded if any of its SSTables lacks its
//!   final name.
//! - *All operations up to the newest one in any SSTable have been flushed*. Memtables are flushed
//!   oldest first, and the SSTables of an ingest are renamed only after all older operations are
//!   flushed.
//! - *A WAL is replayed to its end*. Every record with a valid checksum is kept, even after an
//!   unreadable region. It is no longer known which records recovery would have dropped, and some
//!   data is better than none. If two WALs have the same sequence number, the newer WAL wins, since
//!   recovery reused the number there.
//! - *Range tombstones recorded in the manifest are kept*, even if their SSTable is gone, so that
//!   the keys they deleted do not reappear.
//! - *"Nothing is lost"* is claimed only if the manifest is trusted, every file that it references
//!   exists, every SSTable with a final name is referenced, and each WAL has its recorded length.
//!   Any uncertainty is reported as a possible loss.
//!
//! An SSTable with a corrupt part is rewritten without that part. Every readable data block is
//! kept. If a backup has the same SSTable intact, that copy is used instead.

mod arrange;
mod build;
#[cfg_attr(not(feature = "cli"), allow(dead_code, reason = "only `beach repair` uses all of it"))]
mod fill;
mod history;
mod inventory;
mod later_backups;
mod lenient;
mod lost_ranges;
mod survey;
mod wals;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde::Serialize;

use super::check::{CheckOptions, CheckReport, check_one};
use super::finding::Finding;
use super::inventory::{StoreTable, StoreView};
use super::live_files::number_of;
use super::rewind::CopyRelation;
use crate::error::Result;
use crate::format::range_tombstone::RangeTombstone;
use crate::format::table::TableMeta;
use crate::runtime::Runtime;
use crate::types::{FileNumber, Level, SeqNo, StoreId};
use crate::vfs::Vfs;
pub(crate) use build::CopyTarget;
#[cfg(feature = "cli")]
pub(crate) use fill::Filled;
#[cfg(feature = "lab")]
pub(crate) use fill::{FillOptions, UncertainKey};
use survey::SurveyedTable;

/// The actions that a repair would take, and the data that it would lose.
#[derive(Debug)]
pub struct RepairPlan {
    /// The directory of the corrupt store.
    pub dir: PathBuf,
    /// All problems found.
    pub findings: Vec<Finding>,
    /// The action for each file.
    pub steps: Vec<RepairStep>,
    /// The data that cannot be saved.
    pub losses: Vec<Loss>,
    /// The backups that are not used, because they have later writes than the store and are not
    /// proven to continue its history. Each is given by its index.
    pub(crate) unused_backups: BTreeMap<usize, CopyRelation>,
    build_plan: BuildPlan,
}

/// The repair action for one file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct RepairStep {
    /// The action to take.
    pub action: RepairAction,
    /// The file.
    #[serde(serialize_with = "crate::types::path")]
    pub path: PathBuf,
    /// For an SSTable, its level in the new store.
    pub level: Option<Level>,
    /// The reason for the action, or details about it; may be empty.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub why: String,
}

/// The action that a repair takes for a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::Display, Serialize)]
#[strum(serialize_all = "lowercase")]
#[serde(rename_all = "snake_case")]
pub enum RepairAction {
    /// Copied as it is.
    Copy,
    /// Rewritten from its readable parts.
    Rewrite,
    /// Merged with other SSTables.
    Merge,
    /// A WAL whose records are written to an SSTable.
    Replay,
    /// Created from scratch.
    Rebuild,
    /// Left out.
    #[strum(to_string = "leave out")]
    LeaveOut,
}

/// Data that cannot be saved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loss {
    /// The file that held the data.
    pub path: PathBuf,
    /// The offset of the lost region in the file.
    pub offset: Option<u64>,
    /// The size of the lost region in bytes.
    pub size: Option<u64>,
    /// A description of the lost data.
    pub what: String,
    /// Whether data is certainly lost. If false, a loss is possible but not proven.
    pub is_certain: bool,
    /// The lower and upper bound of the lost keys, if known. The lower bound is `None` if the range
    /// is open at the start.
    pub keys: Option<(Option<Vec<u8>>, Vec<u8>)>,
    /// The sequence numbers of the last operation before the loss and the first operation after it.
    pub seqnos: (Option<SeqNo>, Option<SeqNo>),
    /// How many operations are lost, if that is known.
    pub ops: Option<u64>,
}

impl Loss {
    fn new(path: &Path, what: impl Into<String>) -> Loss {
        Loss {
            path: path.to_owned(),
            offset: None,
            size: None,
            what: what.into(),
            is_certain: true,
            keys: None,
            seqnos: (None, None),
            ops: None,
        }
    }

    fn unknown(path: &Path, what: impl Into<String>) -> Loss {
        Loss { is_certain: false, ..Loss::new(path, what) }
    }

    fn at(mut self, offset: u64, size: u64) -> Loss {
        self.offset = Some(offset);
        self.size = Some(size);
        self
    }
}

/// A summary of the store that a repair has built.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Repaired {
    /// The new store's id.
    pub store: StoreId,
    /// Number of tables.
    pub tables: u64,
    /// Size of the tables in bytes.
    pub table_bytes: u64,
    /// The number of entries in the SSTables.
    pub entries: u64,
    /// The sequence number of the last operation.
    pub last_seqno: SeqNo,
}

#[derive(Debug, Default)]
struct BuildPlan {
    units: Vec<MergeUnit>,
    lost: Vec<lost_ranges::LostRange>,
    /// The view in which to search for the lost keys.
    view: Option<super::inventory::StoreView>,
    wals: Vec<wals::WalPart>,
    /// All operations up to this sequence number are in SSTables.
    in_tables: SeqNo,
    /// The first unused file number.
    next_file: FileNumber,
    counters: super::Counters,
    /// Whether the store was created before keyspaces existed.
    predates_keyspaces: bool,
}

/// A group of SSTables that becomes one sorted run in a level.
#[derive(Debug)]
struct MergeUnit {
    level: Level,
    tables: Vec<SurveyedTable>,
    /// The range tombstones that the manifest records for a lost SSTable.
    ranges: Arc<[RangeTombstone]>,
}

impl MergeUnit {
    /// Whether the unit is a single intact SSTable, which is copied unchanged.
    fn is_copy(&self) -> bool {
        matches!(self.tables.as_slice(), [table] if table.is_intact)
    }
}

impl RepairPlan {
    /// Whether the store has any corruption.
    #[must_use]
    pub fn is_needed(&self) -> bool {
        self.findings.iter().any(Finding::is_corruption)
    }

    /// Whether the new store may have deleted keys or outdated values that no report can list,
    /// because the keys of a loss are unknown.
    #[cfg(feature = "lab")]
    pub(crate) fn may_revive_unlisted_keys(&self) -> bool {
        self.losses.iter().any(|loss| !loss.is_certain || loss.keys.is_none())
    }

    /// Builds the new store in `out`, which must be missing or empty, or hold an unfinished copy.
    ///
    /// CURRENT is written last. Until then, the directory is not a store, and a marker file shows
    /// that the repair is unfinished. A repair that fails removes its files.
    ///
    /// # Errors
    /// [`crate::Error::InvalidArgument`] when `out` is not empty; I/O errors.
    pub fn apply(&self, vfs: &dyn Vfs, out: &Path, runtime: &dyn Runtime) -> Result<Repaired> {
        build::build(&self.build_plan, vfs, CopyTarget::Store(out), runtime, &mut |_, _| Ok(()))
    }
}

/// Reads the store in `dir` and plans its repair. `progress` is called with each file.
///
/// # Errors
/// [`crate::Error::NoStore`] when there are no store files; [`crate::Error::Unsupported`] for a
/// later format version; [`crate::Error::Io`] when the directory cannot be read. An unreadable part
/// of a file is treated as corruption.
pub fn plan(vfs: &dyn Vfs, dir: &Path, progress: &mut dyn FnMut(&Path)) -> Result<RepairPlan> {
    plan_with_backups(vfs, dir, &[], progress)
}

/// Like [`plan`], but takes a corrupt or missing SSTable from a backup that has it intact.
pub(crate) fn plan_with_backups(
    vfs: &dyn Vfs,
    dir: &Path,
    backups: &[StoreView],
    progress: &mut dyn FnMut(&Path),
) -> Result<RepairPlan> {
    let vfs = &lenient::LenientVfs { vfs, corrects_flips: false };
    let mut inventory = inventory::take(vfs, dir)?;
    let mut plan = RepairPlan {
        dir: dir.to_owned(),
        findings: inventory.view.findings.clone(),
        steps: Vec::new(),
        losses: inventory.losses(),
        unused_backups: BTreeMap::new(),
        build_plan: std::mem::take(&mut inventory.build_plan),
    };

    // Rebuild CURRENT and the manifests if they are corrupt. Apart from SETTINGS, they are the only
    // store files without an extension.
    let corrupt = inventory.view.findings.iter().filter(|found| found.is_corruption());
    let paths = corrupt.map(|found| &found.path).filter(|path| *path != dir);
    for path in paths.filter(|path| path.extension().is_none()).collect::<BTreeSet<_>>() {
        if path.ends_with(crate::format::filename::SETTINGS) {
            plan.step(RepairAction::LeaveOut, path, None, "the new store has the default settings");
            continue;
        }
        let why = "from the SSTables and the readable manifest edits";
        plan.step(RepairAction::Rebuild, path, None, why);
    }

    plan.tables(&inventory, backups, progress)?;
    let has_state = inventory.has_state();
    let last_seqno = plan.wals(inventory.wals, has_state, progress)?;
    for path in inventory.strays {
        plan.step(RepairAction::LeaveOut, &path, None, "it is not a live file");
    }

    let view = plan.view_of_kept_files(inventory.view);
    plan.compare_with_later_backups(vfs, &view, last_seqno, backups)?;
    if !plan.is_needed() {
        plan.adopt_verdict_of_check(vfs, &view)?;
    }
    plan.build_plan.view = Some(view);
    Ok(plan)
}

/// Finds an SSTable by its id in the backups, and returns the first copy that is intact.
fn intact_copy(
    backups: &[StoreView],
    level: Level,
    meta: &TableMeta,
) -> Result<Option<SurveyedTable>> {
    let is_same = |table: &&StoreTable| table.meta.as_ref().is_some_and(|it| it.id == meta.id);
    for copy in backups.iter().flat_map(|view| &view.tables).filter(is_same) {
        let table = StoreTable {
            number: meta.number,
            level: Some(level),
            meta: Some(meta.clone()),
            ..copy.clone()
        };
        if let Some(intact) = survey::survey(&table)?.found.filter(|found| found.is_intact) {
            return Ok(Some(intact));
        }
    }
    Ok(None)
}

impl RepairPlan {
    /// Adds the corruption that only `check` looks for, such as that of an older manifest. If there is
    /// none, the store is intact, and its leftover files are no loss.
    fn adopt_verdict_of_check(&mut self, vfs: &dyn Vfs, view: &StoreView) -> Result<()> {
        let mut verified: Vec<_> = view.tables.iter().map(|table| table.number).collect();
        verified.sort_unstable();
        let options = CheckOptions { threads: 1, known: &verified, progress: None };
        let live_files = view.files();
        let mut add = |found: Finding| -> Result<()> {
            if found.is_corruption() {
                if live_files.contains_key(&*found.path) {
                    let what = "it contradicts the other files, so its contents may be incomplete";
                    self.losses.push(Loss::unknown(&found.path, what));
                }
                self.findings.push(found);
            }
            Ok(())
        };
        check_one(vfs, &view.dir, &options, &mut add, &mut CheckReport::default())?;

        if !self.is_needed() {
            self.losses.clear();
            self.build_plan.wals.retain(|part| !part.follows_torn_wal);
        }
        Ok(())
    }

    fn tables(
        &mut self,
        inventory: &inventory::RepairInventory,
        backups: &[StoreView],
        progress: &mut dyn FnMut(&Path),
    ) -> Result<()> {
        let mut surveyed = Vec::new();
        for table in &inventory.view.tables {
            progress(table.path());
            let survey = survey::survey(table)?;
            self.findings.extend(survey.findings);
            if survey.found.is_none() {
                let all = survey.losses.iter().find(|loss| loss.offset.is_none());
                let why = all.map_or("nothing in it can be read", |loss| &loss.what);
                self.step(RepairAction::LeaveOut, table.path(), None, why);
            }
            self.losses.extend(survey.losses);
            surveyed.extend(survey.found);
        }

        let state = inventory.view.state.as_ref();
        if let Some(state) = state {
            // Replace each SSTable that has lost keys with an intact copy from a backup.
            let lost: BTreeSet<_> = self
                .losses
                .iter()
                .filter(|it| it.keys.is_some())
                .map(|it| number_of(&it.path))
                .collect();
            for (level, meta) in state.tables().filter(|(_, meta)| lost.contains(&meta.number)) {
                let Some(intact) = intact_copy(backups, level, meta)? else { continue };
                let is_its = |path: &Path| {
                    number_of(path) == meta.number && path.extension().is_some_and(|it| it == "sst")
                };
                self.losses.retain(|loss| !is_its(&loss.path));
                surveyed.retain(|table| table.meta.number != meta.number);
                surveyed.push(intact);
            }

            // Each SSTable keeps its level. A lost SSTable leaves only its range tombstones.
            let left: BTreeSet<_> = surveyed.iter().map(|table| table.meta.number).collect();
            let units = surveyed.into_iter().map(|table| {
                let level = table.table.level.unwrap_or_default();
                MergeUnit { level, tables: vec![table], ranges: Arc::default() }
            });
            let gone = state.tables().filter(|(_, meta)| !left.contains(&meta.number));
            let gone = gone.map(|(level, meta)| (level, Arc::clone(&meta.ranges.tombstones)));
            let gone = gone.filter(|(_, ranges)| !ranges.is_empty());
            let gone = gone.map(|(level, ranges)| MergeUnit { level, tables: Vec::new(), ranges });
            self.build_plan.units = units.chain(gone).collect();
        } else {
            self.arrange(surveyed, inventory);
        }

        self.build_plan.lost = self.lost_ranges(state, &inventory.view.tables);
        for unit in &self.build_plan.units {
            for SurveyedTable { table, meta, is_intact, is_patched, .. } in &unit.tables {
                self.build_plan.in_tables = self.build_plan.in_tables.max(meta.max_seqno);
                let (action, why) = match unit.tables.len() {
                    1 if backups.iter().any(|it| table.path().parent() == Some(&it.dir)) => (
                        RepairAction::Copy,
                        "from a backup, in place of the store's own file".to_owned(),
                    ),
                    1 if *is_intact && *is_patched => {
                        (RepairAction::Copy, "corrected, as verified by its checksums".to_owned())
                    }
                    1 if *is_intact => (RepairAction::Copy, String::new()),
                    1 => (RepairAction::Rewrite, "from its readable blocks".to_owned()),
                    count => (
                        RepairAction::Merge,
                        format!("{count} SSTables overlap in keys and sequence numbers"),
                    ),
                };
                self.steps.push(RepairStep {
                    action,
                    path: table.path().to_owned(),
                    level: Some(unit.level),
                    why,
                });
            }
        }
        Ok(())
    }

    /// Assigns the SSTables to levels when there is no trusted manifest.
    fn arrange(&mut self, surveyed: Vec<SurveyedTable>, inventory: &inventory::RepairInventory) {
        let mut tables = Vec::new();
        for table in surveyed {
            let why = if inventory.history.removed.contains(&table.meta.number) {
                self.build_plan.in_tables = self.build_plan.in_tables.max(table.meta.max_seqno);
                "a manifest edit removed it"
            } else if table.group.is_some_and(|group| inventory.unfinished.contains(&group)) {
                "it was not committed"
            } else {
                tables.push(Some(table));
                continue;
            };
            // Corruption in an SSTable that is not needed is not a loss.
            self.losses.retain(|loss| loss.path != table.table.path());
            self.step(RepairAction::LeaveOut, table.table.path(), None, why);
        }

        let metas: Vec<_> = tables.iter().flatten().map(|table| &table.meta).collect();
        for (level, merged) in arrange::arrange(&metas) {
            let tables = merged.iter().filter_map(|index| tables[*index].take()).collect();
            self.build_plan.units.push(MergeUnit { level, tables, ranges: Arc::default() });
        }
    }

    fn step(
        &mut self,
        action: RepairAction,
        path: &Path,
        level: Option<Level>,
        why: impl Into<String>,
    ) {
        self.steps.push(RepairStep { action, path: path.to_owned(), level, why: why.into() });
    }

    /// Surveys the WALs, and returns the last sequence number in any readable file.
    fn wals(
        &mut self,
        mut parts: Vec<wals::WalPart>,
        has_state: bool,
        progress: &mut dyn FnMut(&Path),
    ) -> Result<SeqNo> {
        for part in &mut parts {
            self.findings.extend(wals::correct_flips(&mut part.wal)?);
        }
        wals::resolve_overlaps(&mut parts)?;

        // Without a manifest, the last flushed sequence number is unknown: a compaction may have
        // dropped that operation.
        let mut expected = has_state.then(|| self.build_plan.in_tables.plus(1));
        let mut truncation = None;
        for part in parts {
            progress(part.wal.file.path());
            let survey = wals::survey(&part, self.build_plan.in_tables, expected)?;
            if survey.first.is_some() {
                // Operations missing before this WAL are reported as a separate loss.
                truncation = None;
            }
            let has_loss = survey.truncation.is_some() || !survey.losses.is_empty();
            truncation = survey.truncation.or(truncation);
            expected = survey.next.max(expected);
            self.findings.extend(survey.findings);
            self.losses.extend(survey.losses);

            let (action, level, why) = match survey.ops {
                0 if has_loss => {
                    (RepairAction::LeaveOut, None, "it has no readable operation to add".to_owned())
                }
                0 => (RepairAction::LeaveOut, None, "all its data is in SSTables".to_owned()),
                ops => (
                    RepairAction::Replay,
                    Some(Level(0)),
                    format!("{ops} operation{}", if ops == 1 { "" } else { "s" }),
                ),
            };
            self.step(action, part.wal.file.path(), level, why);
            self.build_plan.wals.push(part);
        }
        self.losses.extend(truncation);

        let last_logged = expected.map_or(0, |next| next.0.saturating_sub(1));
        Ok(SeqNo(last_logged).max(self.build_plan.in_tables))
    }
}
