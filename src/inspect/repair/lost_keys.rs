//! Finds the keys whose newest version may be lost. If an older value of such a key survives, it
//! reappears, although it may have been overwritten or deleted. Keys without a surviving value are
//! listed too, if any file still mentions them.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::RepairPlan;
use super::lenient::LenientVfs;
use crate::error::{Error, Result};
use crate::format::bloom_filter::{self, Filter};
use crate::format::keyspace::Keyspace;
use crate::format::state::State;
use crate::inspect::finding::{Code, Finding};
use crate::inspect::live_files::number_of;
use crate::inspect::log_history::{old_logs, retained_ingests};
use crate::inspect::table::filter_of;
use crate::inspect::versions::{DeadReason, KeyRange, KeyVersion, LastKey, VersionQuery, Versions};
use crate::inspect::view::{StoreTable, StoreView};
use crate::types::{FileId, Level, SeqNo};
use crate::vfs::Vfs;

/// A key whose last change may have been in a lost part of an SSTable.
#[derive(Debug)]
pub enum LostKey<'a> {
    /// This older value of the key survived.
    Older(&'a KeyVersion<'a>),
    /// No value of the key survived. The key is known from an older tombstone, or from a file that
    /// the store no longer reads.
    Missing {
        /// The key as it is stored.
        key: &'a [u8],
        /// The sequence number of the version that reveals the key.
        seqno: SeqNo,
        /// The file that holds that version.
        path: &'a Path,
    },
}

/// A key range in which an SSTable may have lost versions.
#[derive(Debug)]
pub(super) struct LostRange {
    /// An index into the plan's losses.
    pub(super) loss: usize,
    /// The SSTable's id.
    pub(super) table: FileId,
    /// The first key of the range.
    pub(super) first: Vec<u8>,
    /// The last key of the range, inclusive.
    pub(super) last: Vec<u8>,
    /// A lower bound on the sequence numbers of the lost versions.
    pub(super) oldest: SeqNo,
    /// An upper bound on the sequence numbers of the lost versions.
    pub(super) newest: SeqNo,
    /// The SSTable's level. Versions in the levels above it are newer.
    pub(super) level: Level,
    /// The SSTable's Bloom filter, which also covers the lost keys. It rules out most keys of a
    /// wide range.
    filter: Option<Arc<Filter>>,
}

impl LostRange {
    pub(super) fn keys(&self) -> KeyRange {
        KeyRange { from: Some(self.first.clone()), to: Some([&self.last, &[0][..]].concat()) }
    }

    /// Whether the SSTable may have contained `key`, which must be in the range.
    pub(super) fn may_hold(&self, key: &[u8]) -> bool {
        self.filter.as_ref().is_none_or(|it| it.may_contain(bloom_filter::hash(key)))
    }

    /// Whether the lost range may have held a newer version of the same key as `version`.
    fn may_hide(&self, version: &KeyVersion<'_>) -> bool {
        let is_above = version.place.level() < Some(self.level);
        let last_change = version.deleted_by.unwrap_or(version.seqno);
        !is_above && last_change < self.newest && self.may_hold(version.key)
    }
}

impl RepairPlan {
    /// Visits the keys whose last change may have been in a lost part of an SSTable. Only keys that
    /// appear in another SSTable or WAL can be listed.
    ///
    /// # Errors
    /// [`Error::Io`], and any error from `visit`.
    pub fn name_lost_keys<E: From<Error>>(
        &self,
        vfs: &dyn Vfs,
        visit: &mut dyn FnMut(LostKey<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        let plan = &self.build_plan;
        let vfs = LenientVfs { vfs, corrects_flips: false };
        let Some(view) = &plan.view else { return Ok(()) };
        let open = |range| {
            let query = VersionQuery { range, dead_files: true, ..VersionQuery::default() };
            let logs = [old_logs(&vfs, view)?, view.logs.clone()].concat();
            let versions = Versions::of_store(&vfs, &StoreView { logs, ..view.clone() }, query)?;
            versions.with_ingests(retained_ingests(&vfs, view)?)
        };
        let is_kept = |version: &KeyVersion<'_>| match version.place.table {
            Some((table, _)) => table.is_live,
            None => plan.logs.iter().any(|part| {
                part.log.file.path() == version.place.path
                    && part.should_replay(version.seqno, plan.in_tables)
                    && version.dead != Some(DeadReason::BehindEnd)
            }),
        };
        find(open, &is_kept, &plan.lost, visit)
    }

    /// Returns a view of the corrupt store with only the SSTables and WALs that the new store is
    /// built from.
    pub(super) fn view_of_kept_files(&self, view: StoreView) -> StoreView {
        let tables = self.build_plan.units.iter().flat_map(|unit| {
            unit.tables.iter().map(|it| StoreTable {
                level: Some(unit.level),
                meta: Some(it.meta.clone()),
                is_live: true,
                ..it.table.clone()
            })
        });
        let logs = self.build_plan.logs.iter().map(|part| part.log.clone());
        StoreView { tables: tables.collect(), logs: logs.collect(), ..view }
    }

    /// Returns the key ranges of the lost SSTables and blocks, where known, sorted by their first
    /// key.
    pub(super) fn lost_ranges(
        &self,
        state: Option<&State>,
        files: &[StoreTable],
    ) -> Vec<LostRange> {
        let units = self.build_plan.units.iter();
        let left = units.flat_map(|unit| unit.tables.iter().map(|it| (unit.level, &it.meta)));
        let tables = state.into_iter().flat_map(State::tables).chain(left);
        let tables: BTreeMap<_, _> = tables.map(|(level, it)| (it.number, (level, it))).collect();

        let mut lost = Vec::new();
        let mut filters = BTreeMap::new();
        for (index, loss) in self.losses.iter().enumerate() {
            let Some((level, meta)) = tables.get(&number_of(&loss.path)) else { continue };
            let Some((first, last)) = &loss.keys else { continue };
            let first = match (first, loss.offset) {
                // The bound is exclusive: that key belongs to the previous block.
                (Some(first), Some(_)) => [first, &[0][..]].concat(),
                (Some(first), None) => first.clone(),
                (None, _) => meta.smallest.user.clone(),
            };
            let filter = filters.entry(meta.number).or_insert_with(|| {
                // Trust the Bloom filter only if the SSTable's corruption is limited to data
                // blocks.
                let is_worse = |it: &Finding| it.path == loss.path && it.code != Code::BlockDamaged;
                let table = files.iter().find(|table| table.number == meta.number)?;
                let filter = filter_of(&*table.file, meta.id)?;
                (!self.findings.iter().any(is_worse)).then(|| Arc::new(filter))
            });

            lost.push(LostRange {
                loss: index,
                table: meta.id,
                first,
                last: last.clone(),
                oldest: meta.min_seqno,
                newest: meta.max_seqno,
                level: *level,
                filter: filter.clone(),
            });
        }
        lost.sort_by(|a, b| a.first.cmp(&b.first));
        lost
    }
}

/// A version that reveals a key, although the new store has no value for that key.
struct KeyTrace {
    key: Vec<u8>,
    seqno: SeqNo,
    path: PathBuf,
}

/// Visits each key that may have had a newer version in a lost range. `open` returns the versions
/// in a key range, and `is_kept` returns whether the new store contains a version.
pub(super) fn find<E: From<Error>>(
    open: impl FnOnce(KeyRange) -> Result<Versions>,
    is_kept: &dyn Fn(&KeyVersion<'_>) -> bool,
    lost: &[LostRange],
    visit: &mut dyn FnMut(LostKey<'_>) -> Result<(), E>,
) -> Result<(), E> {
    let Some(first) = lost.first() else { return Ok(()) };
    let last = lost.iter().map(|lost| &lost.last).max();
    let to = last.map(|last| [last, &[0][..]].concat());
    let range = KeyRange { from: Some(first.first.clone()), to };
    let mut versions = open(range)?;

    let mut later = lost.iter().peekable();
    let mut covering: Vec<&LostRange> = Vec::new();
    let mut key = LastKey::default();
    // `missing` holds the current key while it is a candidate for `LostKey::Missing`. `is_decided`
    // becomes true at the key's first version that the new store keeps. That version determines how
    // the key is reported, if at all.
    let mut missing: Option<KeyTrace> = None;
    let mut is_decided = false;
    loop {
        let version = versions.next()?;
        let is_new = version.is_none_or(|version| key.move_to(version.key));
        if is_new && let Some(KeyTrace { key, seqno, path }) = missing.take() {
            visit(LostKey::Missing { key: &key, seqno, path: &path })?;
        }
        let Some(version) = version else { return Ok(()) };
        if is_new {
            is_decided = false;
        }
        if is_decided || Keyspace::split(version.key).0 == Keyspace::SYSTEM {
            continue;
        }

        while let Some(begun) = later.next_if(|lost| *lost.first <= *version.key) {
            covering.push(begun);
        }
        covering.retain(|lost| *version.key <= *lost.last);

        let known = || {
            Some(KeyTrace {
                key: version.key.to_vec(),
                seqno: version.seqno,
                path: version.place.path.to_owned(),
            })
        };
        is_decided = is_kept(&version);
        if !is_decided {
            let had =
                |lost: &&LostRange| version.seqno <= lost.newest && lost.may_hold(version.key);
            if is_new && version.is_value() && covering.iter().any(had) {
                missing = known();
            }
        } else if !covering.iter().any(|lost| lost.may_hide(&version)) {
            missing = None;
        } else if version.is_value() {
            missing = None;
            visit(LostKey::Older(&version))?;
        } else {
            missing = missing.or_else(known);
        }
    }
}
