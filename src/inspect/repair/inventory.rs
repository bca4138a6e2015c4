//! Selects the files to build the new store from. They are the live files, unless the manifest is
//! lost or the other files have moved on from it.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::history::EditHistory;
use super::lenient::LenientVfs;
use super::survey::TableGroup;
use super::wals::WalPart;
use super::{BuildPlan, Loss};
use crate::error::Result;
use crate::format::filename::{self, FileName};
use crate::format::header::FileKind;
use crate::format::table::{COMPARATOR, Origin, Properties};
use crate::inspect::finding::{Code, Finding};
use crate::inspect::inventory::{StoreTable, StoreView};
use crate::inspect::live_files::{self, WalEvidence, number_of};
use crate::record;
use crate::types::{FileNumber, StoreId};
use crate::vfs::{Access, File, Vfs};

/// The files to build a store from.
#[derive(Debug)]
pub(super) struct RepairInventory {
    pub(super) store: Option<StoreId>,
    /// The store's files. If the view has a manifest state, its list of SSTables and their levels
    /// is trusted.
    pub(super) view: StoreView,
    pub(super) wals: Vec<WalPart>,
    /// Files of the store that are not used.
    pub(super) strays: Vec<PathBuf>,
    /// The ingests and flushes of which an SSTable still has a temporary name.
    pub(super) unfinished: BTreeSet<TableGroup>,
    pub(super) history: EditHistory,
    /// The new store's metadata from the edits. Its SSTables and WALs are filled in later.
    pub(super) build_plan: BuildPlan,
    /// Possible losses: SSTables that a lost edit may have added.
    possible_losses: Vec<Loss>,
}

impl RepairInventory {
    /// Whether a manifest is trusted.
    pub(super) fn has_state(&self) -> bool {
        self.view.state.is_some()
    }

    /// Returns a loss for each missing file, and the possible losses that cannot be ruled out.
    pub(super) fn losses(&self) -> Vec<Loss> {
        let loss = |found: &Finding| {
            let what = match found.code {
                Code::TableMissing => "the SSTable is missing",
                Code::WalMissing => "the WAL is missing; its contents are unknown",
                _ => return None,
            };
            let state = self.view.state.as_ref();
            let table = state.and_then(|state| state.tree.table(number_of(&found.path)));
            let keys =
                table.map(|(_, it)| (Some(it.smallest.user.clone()), it.largest.user.clone()));
            let is_certain = self.has_state() && found.code == Code::TableMissing;
            Some(Loss { keys, is_certain, ..Loss::new(&found.path, what) })
        };
        let losses = self.view.findings.iter().filter_map(loss);
        let what = "no reliable manifest lists the store's files, so a missing SSTable or WAL may go \
            undetected";
        let unknown = (!self.has_state()).then(|| Loss::unknown(&self.view.dir, what));
        losses.chain(unknown).chain(self.possible_losses.iter().cloned()).collect()
    }
}

pub(super) fn take(vfs: &dyn Vfs, dir: &Path) -> Result<RepairInventory> {
    let mut names = vfs.list(dir)?;
    names.sort();
    let mut live = live_files::live(vfs, dir)?;
    let mut findings = std::mem::take(&mut live.findings);
    if live.state.is_none() {
        let corrected = live_files::live(&LenientVfs { vfs, corrects_flips: true }, dir)?;
        if corrected.state.is_some() {
            live = corrected;
        }
    }
    let by_name = live_files::by_name(vfs, dir)?;
    let history = EditHistory::read(vfs, dir, &names, &WalEvidence::all(vfs, &by_name.wals))?;
    let (mut view, mut missing) = StoreView::open(vfs, dir, names, live)?;

    let has_manifest = view.state.is_some();
    let later = later_tables(vfs, &view, &history)?;
    let mut possible_losses = Vec::new();
    if let Some(what) = stale_manifest_reason(vfs, &view, !later.is_empty() && !missing.is_empty())?
    {
        findings.push(Finding::new(Code::ManifestOlder, dir, what));
        (view, _) = StoreView::open(vfs, dir, view.names, by_name)?;
    } else {
        for (path, properties) in later {
            possible_losses.extend(unreferenced_table_loss(&path, properties));
        }
    }

    // Sorting by code lists missing SSTables before missing WALs.
    missing.sort_by_key(|found| found.code);
    findings.extend(missing);
    findings.extend(crate::inspect::directory::check_settings(vfs, &view)?);
    view.findings = findings;

    let others = view.others();
    let mut unfinished = BTreeSet::new();
    for (name, path) in &others {
        // The SSTables of an ingest or flush are renamed together, right before its edit. So a
        // temporary name means that none of them was committed.
        if let FileName::TableAside(number) = name
            && path.ends_with(filename::table_temp(*number))
        {
            let properties = properties(vfs.open(path, Access::Read)?)?;
            unfinished.extend(properties.as_ref().and_then(TableGroup::of));
        }
    }

    let state = view.state.as_ref();
    let above = filename::number_above(&view.names).0;
    let mut inventory = RepairInventory {
        store: state.and_then(|state| state.store.as_ref()).map(|it| it.id).or(history.store),
        wals: Vec::new(),
        strays: Vec::new(),
        unfinished,
        build_plan: BuildPlan {
            in_tables: state.map_or(history.last_seqno, |state| state.last_seqno),
            next_file: FileNumber(state.map_or(0, |state| state.next_file.0).max(above)),
            counters: state.map_or(history.counters, |state| state.counters),
            predates_keyspaces: (state.and_then(|state| state.store.as_ref()))
                .is_some_and(|store| store.comparator == COMPARATOR),
            ..BuildPlan::default()
        },
        history,
        possible_losses,
        view,
    };

    inventory.select_wals();
    if !has_manifest {
        inventory.report_missing_tables(vfs)?;
    }

    let has_state = inventory.has_state();
    let strays = others.into_iter().filter(|(name, path)| match name {
        FileName::TableAside(_) => !filename::is_table_kept(path),
        FileName::Table(_) | FileName::Log(_) => has_state,
        _ => false,
    });
    inventory.strays.extend(strays.map(|(_, path)| path));
    Ok(inventory)
}

/// Returns the reason why the store has moved on from its manifest, if it has. `is_replaced` means
/// that some referenced files are missing while later SSTables exist.
fn stale_manifest_reason(
    vfs: &dyn Vfs,
    view: &StoreView,
    is_replaced: bool,
) -> Result<Option<String>> {
    if let Some(wal) = view.unnamed_wals(vfs)?.first() {
        let number = number_of(wal.path());
        return Ok(Some(format!(
            "WAL {number} holds records of this store, but no manifest edit references it"
        )));
    }
    let what = "the manifest references missing files: the edit that removed them is lost";
    Ok(is_replaced.then(|| what.to_owned()))
}

/// Returns the SSTables that may be newer than the manifest's state, with their properties if those
/// are readable. The edit that adds such an SSTable was either never written, or is lost.
fn later_tables(
    vfs: &dyn Vfs,
    view: &StoreView,
    history: &EditHistory,
) -> Result<Vec<(PathBuf, Option<Properties>)>> {
    let mut tables = Vec::new();
    let Some(state) = &view.state else { return Ok(tables) };
    let is_later = |table: &Properties| {
        table.number >= state.next_file
            || table.max_seqno > state.last_seqno
            || table.inputs.iter().any(|input| state.tree.table(*input).is_some())
    };
    for (name, path) in view.others() {
        if matches!(name, FileName::Table(number) if !history.removed.contains(&number)) {
            let properties = properties(vfs.open(&path, Access::Read)?)?;
            if properties.as_ref().is_none_or(is_later) {
                tables.push((path, properties));
            }
        }
    }
    Ok(tables)
}

/// Returns the data that repair may lose by leaving out one of the [`later_tables`].
///
/// Returns `None` for a compaction output: its data is also in the inputs, which exist until the
/// edit is committed.
fn unreferenced_table_loss(path: &Path, properties: Option<Properties>) -> Option<Loss> {
    let what = "no manifest edit references this SSTable, so it is unknown whether it is live";
    let loss = Loss::unknown(path, what);
    match properties {
        Some(it) if it.origin == Origin::Compaction => None,
        Some(properties) => {
            // The SSTable's range tombstones may have deleted keys outside its bounds.
            let is_bounded = properties.ranges.tombstones.is_empty();
            let keys =
                is_bounded.then_some((Some(properties.smallest.user), properties.largest.user));
            Some(Loss { keys, ops: Some(properties.entries), ..loss })
        }
        None => Some(loss),
    }
}

impl RepairInventory {
    /// Selects the WALs to replay. Without a trusted manifest, a WAL is replayed if it belongs to
    /// this store and no edit dropped it.
    fn select_wals(&mut self) {
        for mut wal in std::mem::take(&mut self.view.wals) {
            if !self.has_state() {
                let header = record::read_header(&*wal.file, FileKind::Wal).ok();
                self.store = self.store.or(header.map(|header| header.store));
                let is_from_other_store =
                    header.is_some_and(|header| Some(header.store) != self.store);
                if is_from_other_store || self.history.is_dropped(wal.number) {
                    self.strays.push(wal.file.path().to_owned());
                    continue;
                }
                wal.expect.end = self.history.wal_ends.get(&wal.number).copied();
            }
            self.wals.push(WalPart {
                wal,
                upto: None,
                is_contradicted: false,
                follows_torn_wal: false,
            });
        }
    }

    /// Reports the SSTables that the last readable edits reference but that do not exist. Used when
    /// no manifest is intact.
    ///
    /// An SSTable is not reported if it was compacted into an SSTable that exists. If
    /// `has_lost_compaction` is set, any SSTable may have been compacted away, so none is reported.
    fn report_missing_tables(&mut self, vfs: &dyn Vfs) -> Result<()> {
        if self.history.has_lost_compaction {
            return Ok(());
        }
        let tables = &self.view.tables;
        let mut known: BTreeSet<FileNumber> = tables.iter().map(|table| table.number).collect();
        for table in tables {
            known.extend(table.properties(&mut Vec::new())?.into_iter().flat_map(|it| it.inputs));
        }
        for number in self.history.alive.difference(&known) {
            let path = self.view.dir.join(filename::table(*number));
            if !vfs.exists(&path)? {
                let what = "it is missing, but the last readable manifest edits reference it";
                self.view.findings.push(Finding::new(Code::TableMissing, path, what));
            }
        }
        Ok(())
    }
}

fn properties(file: Arc<dyn File>) -> Result<Option<Properties>> {
    StoreTable::new(FileNumber(0), file).properties(&mut Vec::new())
}
