//! Finds out what can be saved of a damaged store, and builds a new store from it.
//!
//! A plan reads everything and writes nothing. [`RepairPlan::apply`] writes a new store next to the
//! damaged one, with an id of its own, like a checkpoint.
//!
//! Rules, with their reasons:
//! - *A manifest is trusted* if it is whole and the latest: CURRENT names it, or the newest log was closed
//!   with it. Its tables keep their levels, and files that it names but that do not exist are lost.
//! - *Otherwise a table counts if it has its final name*. The engine assigns that right before the edit that
//!   adds the table, and takes it back after the edit that removes it, starting with tables whose entries are
//!   older, so that no tombstone goes before what it hides. Together these tables, with the newest version of
//!   each key first, are what the store held; tables that a readable edit removed are not needed for that.
//! - *An ingest counts completely or not at all*: not if one of its tables lacks its final name.
//! - *Everything up to the last operation in tables is in tables*. Memtables are flushed oldest
//!   first, and the tables of an ingest are renamed when everything older is in tables.
//! - *A log counts to its end*. Every record that verifies is kept, even after a hole: it is no
//!   longer known which ones recovery would have dropped, and some data is better than none. If two
//!   logs have the same sequence number, the younger log wins, since recovery wrote it there.
//! - *Range tombstones that the manifest knows are kept*, even if their table is gone: nothing that they deleted
//!   may show again.
//! - *"Nothing is lost"* is claimed only if all of this is known: the manifest is trusted, every
//!   file that it names exists, no table has a final name without being named in it, and each log
//!   is as long as it says. Anything unknown is reported as a possible loss.
//!
//! A table with a damaged part is rewritten without it. Every readable data block is kept.

mod arrange;
mod build;
mod history;
mod lenient;
mod logs;
mod older;
mod stock;
mod survey;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde::Serialize;

use super::finding::Finding;
use super::versions::KeyVersion;
use crate::error::{Error, Result};
use crate::format::ranges::RangeTombstone;
use crate::runtime::Runtime;
use crate::types::{FileNumber, Level, SeqNo, StoreId};
use crate::vfs::Vfs;
pub use older::LostKey;
use survey::Surveyed;

/// What a repair would do.
#[derive(Debug)]
pub struct RepairPlan {
    /// The damaged store.
    pub dir: PathBuf,
    /// Its identity, if it can be determined.
    pub store: Option<StoreId>,
    /// Everything that is wrong.
    pub findings: Vec<Finding>,
    /// What happens to each file.
    pub steps: Vec<RepairStep>,
    /// What cannot be saved.
    pub losses: Vec<Loss>,
    recipe: Recipe,
}

/// What happens to one file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct RepairStep {
    /// What is done with it.
    pub action: RepairAction,
    /// The file.
    #[serde(serialize_with = "crate::types::path")]
    pub path: PathBuf,
    /// The level for a table.
    pub level: Option<Level>,
    /// Why, or with which files; may be empty.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub why: String,
}

/// What is done with a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::Display, Serialize)]
#[strum(serialize_all = "lowercase")]
#[serde(rename_all = "snake_case")]
pub enum RepairAction {
    /// Copied as it is.
    Copy,
    /// Rewritten from what can be read.
    Rewrite,
    /// Merged with others.
    Merge,
    /// A log whose records go into a table.
    Replay,
    /// Created from scratch.
    Rebuild,
    /// Left out.
    #[strum(to_string = "leave out")]
    LeaveOut,
}

/// Something that cannot be saved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loss {
    /// The file it was in.
    pub path: PathBuf,
    /// Where in the file.
    pub offset: Option<u64>,
    /// Its size in bytes.
    pub size: Option<u64>,
    /// What is lost.
    pub what: String,
    /// Whether anything is lost at all: if not, nothing proves that nothing is.
    pub is_certain: bool,
    /// All lost keys are between these; without a first one, there is no lower bound.
    pub keys: Option<(Option<Vec<u8>>, Vec<u8>)>,
    /// The last operation before it and the first one after it.
    pub seqnos: (Option<SeqNo>, Option<SeqNo>),
    /// How many operations are lost, if that is known.
    pub ops: Option<u64>,
}

impl Loss {
    fn new(path: &Path, what: impl Into<String>) -> Loss {
        let (path, what) = (path.to_owned(), what.into());
        let (offset, size, keys, seqnos, ops) = (None, None, None, (None, None), None);
        Loss { path, offset, size, what, is_certain: true, keys, seqnos, ops }
    }

    fn unknown(path: &Path, what: impl Into<String>) -> Loss {
        Loss { is_certain: false, ..Loss::new(path, what) }
    }

    fn at(mut self, offset: u64, size: u64) -> Loss {
        (self.offset, self.size) = (Some(offset), Some(size));
        self
    }
}

/// The new store.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Repaired {
    /// Its identity.
    pub store: StoreId,
    /// Number of tables.
    pub tables: u64,
    /// Size of the tables in bytes.
    pub table_bytes: u64,
    /// Entries in them.
    pub entries: u64,
    /// The last operation.
    pub last_seqno: SeqNo,
}

#[derive(Debug, Default)]
struct Recipe {
    units: Vec<MergeUnit>,
    lost: Vec<older::LostKeys>,
    /// Where to look for the names of lost keys.
    view: Option<super::view::View>,
    logs: Vec<logs::LogPart>,
    /// All operations up to this one are in tables.
    in_tables: SeqNo,
    /// The first unused file number.
    next_file: FileNumber,
    counters: super::Counters,
    /// The store was created before keyspaces existed.
    is_older: bool,
}

/// Tables that become one sorted run in a level.
#[derive(Debug)]
struct MergeUnit {
    level: Level,
    tables: Vec<Surveyed>,
    /// What the manifest knows of a table that is gone.
    ranges: Arc<[RangeTombstone]>,
}

impl MergeUnit {
    /// Whether it is a single sound table, which is copied as it is.
    fn is_copy(&self) -> bool {
        matches!(self.tables.as_slice(), [table] if table.is_sound)
    }
}

impl RepairPlan {
    /// Whether anything is damaged.
    #[must_use]
    pub fn is_needed(&self) -> bool {
        self.findings.iter().any(Finding::is_damage)
    }

    /// Builds the new store in `out`, which must not exist or must be empty.
    ///
    /// CURRENT is written last: without it there is no store, and the directory shows that the
    /// repair is unfinished.
    ///
    /// # Errors
    /// [`crate::Error::InvalidArgument`] when `out` is not empty; I/O errors.
    pub fn apply(&self, vfs: &dyn Vfs, out: &Path, runtime: &dyn Runtime) -> Result<Repaired> {
        self.apply_with(vfs, out, runtime, false, &mut |_| Ok(()))
    }

    /// Like [`RepairPlan::apply`], and visits each key whose value may be outdated: a newer version, or a tombstone,
    /// may be in what tables lost. With `leaves_out`, the new store does not have these keys.
    ///
    /// # Errors
    /// As [`RepairPlan::apply`], and those of `visit`.
    pub fn apply_with<E: From<Error>>(
        &self,
        vfs: &dyn Vfs,
        out: &Path,
        runtime: &dyn Runtime,
        leaves_out: bool,
        visit: &mut dyn FnMut(&KeyVersion<'_>) -> Result<(), E>,
    ) -> Result<Repaired, E> {
        build::build(&self.recipe, vfs, out, runtime, leaves_out, visit)
    }
}

/// Reads the store in `dir` and plans its repair. `progress` is called with each file.
///
/// # Errors
/// [`crate::Error::NoStore`] when there are no store files; [`crate::Error::Unsupported`] for a
/// later format version; [`crate::Error::Io`] when the directory cannot be read. An unreadable part
/// of a file counts as damage.
pub fn plan(vfs: &dyn Vfs, dir: &Path, progress: &mut dyn FnMut(&Path)) -> Result<RepairPlan> {
    let mut stock = stock::take(&lenient::Lenient { vfs, mends: false }, dir)?;
    let mut plan = RepairPlan {
        dir: dir.to_owned(),
        store: stock.store,
        findings: stock.view.findings.clone(),
        steps: Vec::new(),
        losses: stock.losses(),
        recipe: std::mem::take(&mut stock.recipe),
    };
    // Only CURRENT and manifests have no extension.
    let damaged = stock.view.findings.iter().filter(|found| found.is_damage());
    let paths = damaged.map(|found| &found.path).filter(|path| *path != dir);
    for path in paths.filter(|path| path.extension().is_none()).collect::<BTreeSet<_>>() {
        let why = "from the tables and what edits can be read";
        plan.step(RepairAction::Rebuild, path, None, why);
    }
    plan.tables(&stock, progress)?;
    let has_state = stock.has_state();
    plan.logs(stock.logs, has_state, progress)?;
    for path in stock.strays {
        plan.step(RepairAction::LeaveOut, &path, None, "it does not count");
    }
    plan.recipe.view = Some(plan.as_repaired(stock.view));
    Ok(plan)
}

impl RepairPlan {
    fn tables(&mut self, stock: &stock::Stock, progress: &mut dyn FnMut(&Path)) -> Result<()> {
        let mut surveyed = Vec::new();
        for table in &stock.view.tables {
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
        let state = stock.view.state.as_ref();
        if let Some(state) = state {
            let left: BTreeSet<_> = surveyed.iter().map(|table| table.meta.number).collect();
            let units = surveyed.into_iter().map(|table| {
                let level = table.table.level.unwrap_or_default();
                MergeUnit { level, tables: vec![table], ranges: Arc::default() }
            });
            let gone = state.tables().filter(|(_, meta)| !left.contains(&meta.number));
            let gone = gone.map(|(level, meta)| (level, Arc::clone(&meta.ranges.tombstones)));
            let gone = gone.filter(|(_, ranges)| !ranges.is_empty());
            let gone = gone.map(|(level, ranges)| MergeUnit { level, tables: Vec::new(), ranges });
            self.recipe.units = units.chain(gone).collect();
        } else {
            self.arrange(surveyed, stock);
        }
        self.recipe.lost = self.lost_keys(state, &stock.view.tables);
        for unit in &self.recipe.units {
            for Surveyed { table, meta, is_sound, is_mended, .. } in &unit.tables {
                self.recipe.in_tables = self.recipe.in_tables.max(meta.max_seqno);
                let (action, why) = match unit.tables.len() {
                    1 if *is_sound && *is_mended => (
                        RepairAction::Copy,
                        "mended: its checksums prove what was there".to_owned(),
                    ),
                    1 if *is_sound => (RepairAction::Copy, String::new()),
                    1 => (RepairAction::Rewrite, "from what can be read of it".to_owned()),
                    count => (RepairAction::Merge, format!("{count} tables share keys and times")),
                };
                let (path, level) = (table.path().to_owned(), Some(unit.level));
                self.steps.push(RepairStep { action, path, level, why });
            }
        }
        Ok(())
    }

    /// Assembles a tree that no manifest describes.
    fn arrange(&mut self, surveyed: Vec<Surveyed>, stock: &stock::Stock) {
        let mut tables = Vec::new();
        for table in surveyed {
            let why = if stock.history.removed.contains(&table.meta.number) {
                self.recipe.in_tables = self.recipe.in_tables.max(table.meta.max_seqno);
                "an edit removed it"
            } else if table.ingest.is_some_and(|ingest| stock.unfinished.contains(&ingest)) {
                "it was not committed"
            } else {
                tables.push(Some(table));
                continue;
            };
            // A problem in a table that is not needed loses nothing.
            self.losses.retain(|loss| loss.path != table.table.path());
            self.step(RepairAction::LeaveOut, table.table.path(), None, why);
        }
        let metas: Vec<_> = tables.iter().flatten().map(|table| &table.meta).collect();
        for (level, merged) in arrange::arrange(&metas) {
            let tables = merged.iter().filter_map(|index| tables[*index].take()).collect();
            self.recipe.units.push(MergeUnit { level, tables, ranges: Arc::default() });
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

    fn logs(
        &mut self,
        mut parts: Vec<logs::LogPart>,
        has_state: bool,
        progress: &mut dyn FnMut(&Path),
    ) -> Result<()> {
        for part in &mut parts {
            self.findings.extend(logs::mend(&mut part.log)?);
        }
        logs::share_out(&mut parts)?;
        // Without a manifest, the last operation in tables is unknown: a compaction may have
        // dropped it.
        let mut expected = has_state.then(|| self.recipe.in_tables.plus(1));
        let mut broken_off = None;
        for part in parts {
            progress(part.log.file.path());
            let survey = logs::survey(&part, self.recipe.in_tables, expected)?;
            if survey.first.is_some() {
                // Operations missing before it are reported as a loss of their own.
                broken_off = None;
            }
            broken_off = survey.broken_off.or(broken_off);
            expected = survey.next.max(expected);
            self.findings.extend(survey.findings);
            self.losses.extend(survey.losses);
            let (action, level, why) = match survey.ops {
                0 => (RepairAction::LeaveOut, None, "everything in it is in tables".to_owned()),
                ops => (
                    RepairAction::Replay,
                    Some(Level(0)),
                    format!("{ops} operation{}", if ops == 1 { "" } else { "s" }),
                ),
            };
            self.step(action, part.log.file.path(), level, why);
            self.recipe.logs.push(part);
        }
        self.losses.extend(broken_off);
        Ok(())
    }
}
