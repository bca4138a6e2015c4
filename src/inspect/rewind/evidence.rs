//! Reads the states of each key that backups and retained WALs record, for a repair.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use super::copies::{CopyRelation, OwnFiles, locate};
use super::gaps::TreeHistory;
use super::marks::KeyMarks;
use super::proof::{PastValue, TableSet};
use super::reader::KeyReader;
use super::wals::TrustedWals;
use crate::KeyInterval;
use crate::error::{Error, Result};
use crate::format::attributes::Attributes;
use crate::format::timeline::Timeline;
use crate::inspect::inventory::{StoreTable, StoreView};
use crate::inspect::manifest::history::ManifestHistory;
use crate::inspect::versions::Versions;
use crate::inspect::wal_history::WalHistory;
use crate::types::{FileId, SeqNo};
use crate::vfs::Vfs;

/// The retained WALs of a corrupt store, and the backups that are worth reading.
#[derive(Debug)]
pub(crate) struct PastSources {
    dir: PathBuf,
    wals: TrustedWals,
    backups: Vec<(PathBuf, TableSet)>,
    /// The backups that were examined, but are not known to be past states of the store.
    pub(crate) doubts: Vec<(PathBuf, CopyRelation)>,
}

/// The state of a key according to one source.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Witness<'a> {
    /// The value, or `None` if the key was absent.
    pub(crate) value: Option<(&'a [u8], Attributes)>,
    /// The sequence number of the version, or 0 if the source has no version of the key.
    pub(crate) seqno: SeqNo,
    /// The key had this state at least until this sequence number.
    pub(crate) until: SeqNo,
    /// Whether the source certainly belongs to the store's history.
    pub(crate) is_proven: bool,
    pub(crate) dir: &'a Path,
}

/// Everything that is known about one key.
#[derive(Debug)]
pub(crate) struct KeyEvidence<'a> {
    pub(crate) key: &'a [u8],
    /// The state in the SSTables that the repair has saved.
    pub(crate) kept: Witness<'a>,
    /// The saved SSTable that holds the key's newest version.
    pub(crate) kept_table: Option<FileId>,
    pub(crate) others: Vec<Witness<'a>>,
    pub(crate) sources: &'a PastSources,
}

/// The files of the corrupt store, with which a backup is compared.
struct OwnHistory {
    tables: TableSet,
    trees: TreeHistory,
    wals: TrustedWals,
    timeline: Timeline,
}

impl OwnHistory {
    fn read(vfs: &dyn Vfs, view: &StoreView) -> Result<OwnHistory> {
        let tables = TableSet::of(view)?;
        let wal_history = WalHistory::of(vfs, view)?;
        let trees = TreeHistory::read(&ManifestHistory::of_store(vfs, &view.dir)?, tables.edits)?;
        let wals = TrustedWals::read(
            vfs,
            view,
            &wal_history,
            &trees,
            &KeyInterval::default(),
            SeqNo::MAX,
        )?;
        Ok(OwnHistory { tables, trees, wals, timeline: wal_history.timeline })
    }

    fn files(&self) -> OwnFiles<'_> {
        OwnFiles {
            tables: &self.tables,
            trees: &self.trees,
            wals: &self.wals,
            timeline: &self.timeline,
        }
    }
}

/// Decides for each backup, which has later writes than the store, whether it continues the store's
/// history.
pub(crate) fn relations_of_later_backups(
    vfs: &dyn Vfs,
    view: &StoreView,
    backups: &[&StoreView],
) -> Result<Vec<CopyRelation>> {
    let Ok(mut own) = OwnHistory::read(vfs, view) else {
        return Ok(vec![CopyRelation::Unproven; backups.len()]);
    };
    own.wals.last = SeqNo::MAX;
    backups.iter().map(|backup| locate(backup, &mut TableSet::of(backup)?, own.files())).collect()
}

impl PastSources {
    /// Selects at most two backups: the newest that is a past state of the store, and the newest
    /// such backup that shares none of the `corrupt` SSTables. If no backup is proven to be a past
    /// state, selects the newest that may be one.
    ///
    /// With `has_lost_wal`, the store's last sequence number is unknown, so a backup may be ahead of
    /// all readable files.
    pub(crate) fn open(
        vfs: &dyn Vfs,
        view: &StoreView,
        backups: &[&StoreView],
        corrupt: &BTreeSet<FileId>,
        has_lost_wal: bool,
    ) -> Result<PastSources> {
        // Without intact manifests, no retained WAL can be trusted, and no backup can be proven.
        let mut own = OwnHistory::read(vfs, view).ok();
        if has_lost_wal && let Some(own) = &mut own {
            own.wals.last = SeqNo::MAX;
        }

        let sets = backups.iter().map(|&view| Ok((view, TableSet::of(view)?)));
        let mut sets = sets.collect::<Result<Vec<_>>>()?;
        sets.sort_by_key(|(_, set)| std::cmp::Reverse(set.upto));

        let mut chosen = Vec::new();
        let mut doubts = Vec::new();
        let mut unproven = None;
        for (view, mut set) in sets {
            let is_intact = set.metas.iter().all(|table| !corrupt.contains(&table.id));
            if !is_intact && !chosen.is_empty() {
                continue;
            }
            let relation = match &own {
                Some(own) => locate(view, &mut set, own.files())?,
                None => CopyRelation::Unproven,
            };
            set.shares_history = relation == CopyRelation::Proven;
            match relation {
                CopyRelation::Proven => chosen.push((view.dir.clone(), set)),
                CopyRelation::Unproven if unproven.is_none() => {
                    unproven = Some((view.dir.clone(), set))
                }
                CopyRelation::Unproven => {}
                CopyRelation::Refuted => doubts.push((view.dir.clone(), relation)),
            }
            if is_intact && relation == CopyRelation::Proven {
                break;
            }
        }

        if chosen.is_empty()
            && let Some((dir, set)) = unproven
        {
            doubts.push((dir.clone(), CopyRelation::Unproven));
            chosen.push((dir, set));
        }
        let wals = own.map(|own| own.wals).unwrap_or_default();
        Ok(PastSources { dir: view.dir.clone(), wals, backups: chosen, doubts })
    }

    /// Whether the WALs hold every operation from `first` to `last`.
    pub(crate) fn has_logged(&self, first: SeqNo, last: SeqNo) -> bool {
        first > last || self.wals.newest_missing(first, last) == SeqNo::ZERO
    }

    /// Returns the sequence number of the newest proven backup that was readable throughout a range,
    /// or 0. Call this after [`PastSources::read`].
    pub(crate) fn backed_up_until(&self, range: &KeyInterval) -> SeqNo {
        let is_readable = |set: &&TableSet| {
            let steps = set.corrupt.starts().filter(|key| range.contains(key));
            !steps.chain([range.from.as_deref().unwrap_or_default()]).any(|key| set.is_corrupt(key))
        };
        let sets = self.backups.iter().map(|(_, set)| set).filter(|set| set.shares_history);
        sets.filter(is_readable).map(|set| set.upto).max().unwrap_or_default()
    }

    /// Visits, in order, each key of the range that any source or any `kept` SSTable mentions.
    pub(crate) fn read<E: From<Error>>(
        &mut self,
        kept: Vec<StoreTable>,
        range: &KeyInterval,
        visit: &mut dyn FnMut(KeyEvidence<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        let metas = kept.iter().filter_map(|table| table.meta.as_ref());
        let kept_deletes = KeyMarks::of(metas.flat_map(|it| &*it.ranges.tombstones), SeqNo::MAX);
        let logged_deletes = KeyMarks::of(self.wals.tombstones.iter(), SeqNo::MAX);
        let sets = || self.backups.iter().map(|(_, set)| set);
        let deletes: Vec<_> =
            sets().map(|set| KeyMarks::of(set.tombstones(), SeqNo::MAX)).collect();

        let tables = [kept].into_iter().chain(sets().map(|set| set.tables.clone()));
        let tables = tables.map(|tables| Versions::of_tables(tables, range.clone()));
        let tables = tables.collect::<Result<_>>()?;
        let mut reader = KeyReader::new(
            tables,
            self.wals.runs.iter(),
            &self.wals.ingested,
            range.clone(),
            /* filter */ None,
            SeqNo::MAX,
            SeqNo::MAX,
        )?;

        loop {
            let has_key = reader.next()?;
            for (index, (_, set)) in (1..).zip(&mut self.backups) {
                set.take_corruption(reader.take_findings(index));
            }
            if !has_key {
                return Ok(());
            }

            let key = &reader.key[..];
            let versions_in = |set| reader.versions.iter().filter(move |it| it.set == set);
            let witness = |set, deletes: &KeyMarks, dir| {
                let PastValue { value, seqno, until } =
                    PastValue::newest(versions_in(set), deletes.at(key));
                Witness { value, seqno, until, is_proven: true, dir }
            };

            let mut others = vec![witness(None, &logged_deletes, &self.dir)];
            for (index, (dir, set)) in self.backups.iter().enumerate() {
                let version = witness(Some(index + 1), &deletes[index], dir);
                // A proven backup shows the whole state at its time, including absent keys.
                let is_whole = set.shares_history && !set.is_corrupt(key);
                let until = if is_whole { set.upto } else { version.until };
                others.push(Witness { until, is_proven: set.shares_history, ..version });
            }
            let kept = witness(Some(0), &kept_deletes, &self.dir);
            let kept_table = versions_in(Some(0)).max_by_key(|it| it.seqno).map(|it| it.table);
            visit(KeyEvidence { key, kept, kept_table, others, sources: self })?;
        }
    }
}
