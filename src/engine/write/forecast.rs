//! Estimates the disk space of a manual compaction, so that one that does not fit ends before it can cost
//! the store its history.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::Ordering;

use super::background::compaction::inputs_of;
use super::full_disk::SAMPLE_BLOCKS;
use super::memtable_output::MemtableOutput;
use crate::engine::compaction::garbage::Surveyor;
use crate::engine::compaction::picker::bottom::KnownFacts;
use crate::engine::compaction::picker::manual::ManualTarget;
use crate::engine::compaction::picker::{self, Pick, compressed_size};
use crate::engine::compaction::{Action, Job, PickerInputs, TreeShape};
use crate::engine::read::horizon::ReaderHorizon;
use crate::engine::read::reader::StoreReader;
use crate::engine::space::Room;
use crate::engine::tree::retained_wals;
use crate::engine::tree::superversion::SuperVersion;
use crate::engine::tree::version::Version;
use crate::error::Result;
use crate::format::range_tombstone::RangeTombstones;
use crate::format::table::TableMeta;
use crate::types::{FileNumber, SeqNo};

pub(super) const HISTORY_KEPT: &str = "the history was kept; free some space";

/// For each SSTable with garbage, the share of its bytes that a rewrite keeps.
struct KeptShares(BTreeMap<FileNumber, f64>);

impl KeptShares {
    fn of(&self, table: &TableMeta, size: u64) -> u64 {
        (size as f64 * self.0.get(&table.number).unwrap_or(&1.0)) as u64
    }

    /// Estimates the size of a merge's output.
    fn output_size<'a>(&self, inputs: &[&'a TableMeta], shape: &TreeShape<'a>) -> u64 {
        let size_of = |table| self.of(table, compressed_size(shape, std::iter::once(table)));
        inputs.iter().copied().map(size_of).sum()
    }
}

impl StoreReader {
    pub(crate) fn room_in<'a>(&'a self, target: &'a Path) -> Room<'a> {
        let kept_free = self.kept_free.load(Ordering::Relaxed);
        Room { vfs: &*self.files.vfs, store: &self.files.dir, target, kept_free }
    }

    /// Fails if the flush before a manual compaction does not fit.
    pub(super) fn check_room_for_flush(&self) -> Result<()> {
        let room = self.room_in(&self.files.dir);
        let mut needed = self.unflushed_size();
        // Only an undo makes the flush keep the values that are no longer live.
        if needed > room.size() && self.undo_left_ms().is_none() {
            needed = self.live_unflushed_size();
        }
        room.check("compact", needed, HISTORY_KEPT)
    }

    /// Fails if the output of a manual job does not fit.
    pub(super) fn check_room_for_job(&self, job: &Job, version: &Version) -> Result<()> {
        let room = self.room_in(&self.files.dir);
        let files = inputs_of(job, version);
        let inputs: Vec<&TableMeta> = files.iter().map(|file| &*file.meta).collect();
        if job.action != Action::Merge || total_size(&inputs) <= room.size() {
            return Ok(());
        }

        let is_input = |table: &TableMeta| inputs.iter().any(|it| it.number == table.number);
        let kept = self.kept_shares(&self.superversion.load_full(), &self.horizon(), is_input)?;
        room.check("compact", kept.output_size(&inputs, &version.shape()), HISTORY_KEPT)
    }

    /// Fails if the compaction of an erasure does not fit, even with the space of the history. It may take
    /// the space that other commands keep free, because it is the way to get that space back.
    pub(crate) fn check_room_for_erasure(&self) -> Result<()> {
        let measure = || self.erasure_room();
        let needed = self.erasure_size(measure())?;
        self.room_in(&self.files.dir).check_against(measure, "compact", needed, HISTORY_KEPT)
    }

    /// Like [`StoreReader::check_room_for_erasure`], without its sync of the whole file system.
    #[cfg(feature = "cli")]
    pub(crate) fn has_room_for_erasure(&self) -> Result<bool> {
        let room = self.erasure_room();
        Ok(self.erasure_size(room)? <= room)
    }

    /// Estimates the bytes that only the undo of range deletes keeps.
    #[cfg(feature = "cli")]
    pub(crate) fn undo_size(&self) -> Result<u64> {
        if self.undo_left_ms().is_none() {
            return Ok(0);
        }
        let superversion = self.superversion.load_full();
        let kept_size = |horizon: ReaderHorizon| -> Result<u64> {
            let kept = self.kept_shares(&superversion, &horizon, |_| true)?;
            Ok(superversion.version.tables().map(|file| kept.of(&file.meta, file.meta.size)).sum())
        };

        let with_undo = kept_size(self.horizon())? + self.unflushed_size();
        let without_undo = kept_size(self.horizon_without_undo())? + self.live_unflushed_size();
        Ok(with_undo.saturating_sub(without_undo))
    }

    fn erasure_room(&self) -> u64 {
        let files = &self.files;
        let Some((free, _)) = files.vfs.space(&files.dir) else { return u64::MAX };
        free + retained_wals::total_size(&*files.vfs, &files.dir)
    }

    /// Estimates the most additional space that an erasure takes at any time. Any result up to `room` may
    /// be too high.
    fn erasure_size(&self, room: u64) -> Result<u64> {
        let superversion = self.superversion.load_full();
        let upper_bound = superversion.version.size() + self.unflushed_size();
        if upper_bound <= room {
            return Ok(upper_bound);
        }
        let flush_size = self.live_unflushed_size();
        if self.options.compaction_strategy().is_fifo() {
            return Ok(flush_size);
        }

        // Build the tree that the flush leaves.
        let horizon = self.horizon_without_undo();
        let upto = self.visible_seqno();
        let readers = [horizon.seqnos(), vec![upto]].concat();
        let mut flushed = Vec::new();
        for memtable in superversion.memtables() {
            let output = MemtableOutput::copy_of(memtable, &readers, &self.options);
            for table in output.predict(&self.options, &self.files)? {
                flushed.push(TableMeta {
                    number: FileNumber(table.number.0 + flushed.len() as u64),
                    ..table
                });
            }
        }
        let mut shape = superversion.version.shape();
        shape.levels[0].splice(..0, &flushed);
        let mut ranges = RangeTombstones::default();
        for tombstone in shape.levels.iter().flatten().flat_map(|table| &*table.ranges.tombstones) {
            ranges.insert(tombstone, None);
        }
        shape.ranges = Some(&ranges);

        let kept = self.kept_shares(&superversion, &horizon, |_| true)?;
        let limits = self.limits_for(&horizon);
        let first_new_file = FileNumber(0);
        let target = ManualTarget { from: None, to: None, upto, first_new_file, horizon: &horizon };
        Ok(flush_size + peak_size(shape, &limits, target, &kept))
    }

    fn unflushed_size(&self) -> u64 {
        let superversion = self.superversion.load();
        superversion.memtables().map(|it| it.raw_key_bytes() + it.raw_value_bytes()).sum()
    }

    fn live_unflushed_size(&self) -> u64 {
        let now_ms = self.now_ms();
        self.superversion.load_full().memtables().map(|it| it.live_size(now_ms)).sum()
    }

    fn limits_for(&self, horizon: &ReaderHorizon) -> PickerInputs {
        let oldest_snapshot = horizon.seqnos().first().copied().unwrap_or(SeqNo::MAX);
        PickerInputs { oldest_snapshot, ..self.picker_inputs() }
    }

    fn kept_shares(
        &self,
        superversion: &SuperVersion,
        horizon: &ReaderHorizon,
        is_wanted: impl Fn(&TableMeta) -> bool,
    ) -> Result<KeptShares> {
        let seqno = self.visible_seqno();
        let limits = &self.limits_for(horizon);
        let surveyor = Surveyor { superversion, seqno, horizon, limits, unflushed: None };
        let step_of =
            |it: &TableMeta| if is_wanted(it) { it.data_size() / SAMPLE_BLOCKS } else { u64::MAX };
        let samples = surveyor.survey(step_of)?.tables;
        Ok(KeptShares(samples.iter().map(|it| (it.number, it.share_kept_after_flush())).collect()))
    }
}

/// Follows the jobs of a manual compaction, and returns the most space that they take beyond the space that
/// they have freed. It leaves out the later jobs that would merge an output again.
fn peak_size(
    whole: TreeShape<'_>,
    limits: &PickerInputs,
    target: ManualTarget<'_>,
    kept: &KeptShares,
) -> u64 {
    let mut shape = whole.clone();
    let mut peak = 0;
    let mut freed = 0;
    while let Some(Pick::Job(job)) = picker::pick_range(&shape, limits, &KnownFacts::new(), target)
    {
        let mut inputs = Vec::new();
        for (level, number) in &job.inputs {
            let tables = &mut shape.levels[usize::from(level.0)];
            inputs.extend(tables.extract_if(.., |table| table.number == *number));
        }

        match job.action {
            Action::Move => {
                let tables = &mut shape.levels[usize::from(job.output.0)];
                tables.extend(inputs);
                tables.sort_by_key(|table| &table.smallest.user);
            }
            Action::Drop => freed += total_size(&inputs),
            Action::Merge => {
                let output_size = kept.output_size(&inputs, &whole);
                peak = output_size.saturating_sub(freed).max(peak);
                freed += total_size(&inputs).saturating_sub(output_size);
            }
        }
    }
    peak
}

fn total_size(tables: &[&TableMeta]) -> u64 {
    tables.iter().map(|table| table.size).sum()
}
