//! Surveys the garbage in a store: looks at blocks that are spread evenly over the bytes of all
//! SSTables, and asks of each entry whether a reader still needs it.
//!
//! An entry counts as freeable only if the merge in `run` drops it too. Each reclaiming job therefore
//! makes progress, and an idle store stops rewriting.

use std::sync::Arc;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::neighbours::{Neighbours, SortedRuns, UnflushedDeletes};
use super::picker::delete_only::range_tombstones_kept_by;
use super::picker::reclaim::{Expiring, Survey, TableSample};
use super::{PickerInputs, TreeShape};
use crate::engine::read::horizon::ReaderHorizon;
use crate::engine::tree::superversion::SuperVersion;
use crate::engine::tree::table_cache::TableFile;
use crate::error::Result;
use crate::format::range_tombstone::RangeTombstone;
use crate::format::table::TableMeta;
use crate::record::none_if_corrupt;
use crate::table::SampledEntry;
use crate::types::{Level, SeqNo, ValueKind};

/// The state of a store that a survey examines.
pub(crate) struct Surveyor<'a> {
    pub(crate) superversion: &'a SuperVersion,
    /// The store's last write.
    pub(crate) seqno: SeqNo,
    pub(crate) horizon: &'a ReaderHorizon,
    pub(crate) limits: &'a PickerInputs,
    /// This is set on a full disk, where jobs apply these deletes too.
    pub(crate) unflushed: Option<&'a UnflushedDeletes>,
}

impl Surveyor<'_> {
    /// Returns a number that looks random, but depends only on the store's state and on `value`. The
    /// same state therefore gives the same sample and the same job. Each write gives a new sample.
    pub(super) fn random(&self, value: u64) -> u64 {
        xxh3_64_with_seed(&value.to_le_bytes(), self.seqno.0)
    }

    /// Chooses one byte in every `step` bytes of an SSTable's data blocks.
    fn random_offsets(&self, table: &TableMeta, step: u64) -> Vec<u64> {
        let seed = self.random(table.number.0);
        let random = |part: u64| xxh3_64_with_seed(&part.to_le_bytes(), seed);
        let parts = 0..table.data_size().div_ceil(step);
        let offsets = parts.map(|part| part * step + random(part) % step);
        offsets.filter(|offset| *offset < table.data_size()).collect()
    }

    /// Looks at one random byte in every `step_of` bytes of each SSTable. A block is thus chosen in
    /// proportion to its size, so a few large values among many small ones are not overlooked.
    pub(crate) fn survey(&self, step_of: impl Fn(&TableMeta) -> u64) -> Result<Survey> {
        let version = &self.superversion.version;
        let shape = version.shape();
        let mut survey = Survey { now_ms: self.horizon.now_ms(), ..Survey::default() };
        for (level, files) in (0u8..).map(Level).zip(&version.levels) {
            for file in files.iter() {
                let step = step_of(&file.meta).max(1);
                let offsets = self.random_offsets(&file.meta, step);
                if offsets.is_empty() {
                    continue;
                }

                // A corrupt SSTable counts as having no garbage, because compacting it would fail
                // and stop all compactions. Reads of the corrupt data report the error.
                let sample = self.sample(&shape, level, file, &offsets, step);
                match none_if_corrupt(sample)?.flatten() {
                    Some(sample) => survey.tables.push(sample),
                    None => survey.clean_bytes += (offsets.len() as u64 * step) as f64,
                }
            }
        }
        Ok(survey)
    }

    /// Samples one SSTable as a survey does. Returns `None` if it is corrupt, or cannot have garbage.
    pub(super) fn sample_table(
        &self,
        shape: &TreeShape<'_>,
        level: Level,
        file: &Arc<TableFile>,
        step: u64,
    ) -> Result<Option<TableSample>> {
        let step = step.max(1);
        let offsets = self.random_offsets(&file.meta, step);
        Ok(none_if_corrupt(self.sample(shape, level, file, &offsets, step))?.flatten())
    }

    /// Adds the live entries of the memtables, at the size that they would have in an SSTable.
    pub(crate) fn add_memtables(&self, survey: &mut Survey, step: u64) {
        let tables = || self.superversion.version.tables().map(|file| &file.meta);
        let stored: u64 = tables().map(|table| table.data_size()).sum();
        let raw: u64 = tables().map(|table| table.raw_bytes).sum();
        let scale = stored as f64 / raw.max(1) as f64;

        let mut expiring = 0.0;
        for memtable in self.superversion.memtables() {
            memtable.for_each_live(survey.now_ms, |size, expires_ms| {
                survey.unflushed_bytes += size as f64 * scale;
                let Some(at_ms) = expires_ms else { return };
                expiring += size as f64 * scale;
                if expiring >= step as f64 {
                    let bytes = std::mem::take(&mut expiring);
                    survey.unflushed_expiring.push(Expiring { at_ms, bytes });
                }
            });
        }
    }

    /// Returns `None` if the SSTable cannot have garbage, like most of a load in key order.
    fn sample(
        &self,
        shape: &TreeShape<'_>,
        level: Level,
        file: &Arc<TableFile>,
        offsets: &[u64],
        step: u64,
    ) -> Result<Option<TableSample>> {
        let table = &*file.meta;
        let is_newer =
            |it: &&TableMeta| it.number != table.number && it.max_seqno > table.min_seqno;
        let may_have_garbage = table.tombstones > 0
            || table.has_ttls()
            || shape.ranges.is_some()
            || self.superversion.memtables().any(|memtable| !memtable.is_empty())
            || shape.levels.iter().flatten().any(|it| is_newer(it) && it.overlaps(table))
            || file.properties()?.distinct_keys < table.entries;
        if !may_have_garbage {
            return Ok(None);
        }

        let version = &self.superversion.version;
        let mut sampler = Sampler {
            surveyor: self,
            snapshots: self.horizon.seqnos(),
            own: SortedRuns::new(&[std::slice::from_ref(file)]),
            neighbours: Neighbours::of(version, level, table.number, self.unflushed),
            sample: TableSample {
                number: table.number,
                size: table.size,
                kept_range_tombstones: range_tombstones_kept_by(shape, self.limits, table),
                ..TableSample::default()
            },
        };
        file.table()?.sample(offsets, step, |entry| sampler.add(entry))?;
        Ok(Some(sampler.sample))
    }
}

/// Sorts the sampled entries of one SSTable into the fields of a [`TableSample`].
struct Sampler<'a> {
    surveyor: &'a Surveyor<'a>,
    snapshots: Vec<SeqNo>,
    /// Finds the versions of a key in the sampled SSTable itself.
    own: SortedRuns<'a>,
    neighbours: Neighbours<'a>,
    sample: TableSample,
}

impl Sampler<'_> {
    fn add(&mut self, entry: &SampledEntry<'_>) -> Result<()> {
        let seqno = entry.trailer.seqno();
        if entry.trailer.kind() == Some(ValueKind::DeleteRange) {
            self.add_range_tombstone(entry);
            return Ok(());
        }
        if self.is_hidden(entry.key, seqno)? {
            self.sample.hidden += entry.bytes;
            return Ok(());
        }

        let expired_by = self.surveyor.horizon.expired_by(seqno);
        let is_expired = entry.expires_ms.is_some_and(|at_ms| at_ms <= expired_by);
        if !is_expired && !entry.trailer.is_tombstone() {
            self.add_value(entry);
            return Ok(());
        }

        // A tombstone stays while it hides an older version. An expired value becomes a tombstone.
        let stays = self.own.versions(entry.key)?.iter().any(|other| other.seqno() < seqno)
            || self.neighbours.has_older(entry.key)?;
        let freed = if stays { entry.value_bytes } else { entry.bytes };
        self.sample.needed_tombstones += entry.bytes - freed;
        if is_expired {
            self.sample.expired += freed;
        } else {
            self.sample.tombstones += freed;
        }
        Ok(())
    }

    fn add_value(&mut self, entry: &SampledEntry<'_>) {
        let replaced_at = self.surveyor.superversion.memtables().find_map(|memtable| {
            let point = memtable.get(entry.key, SeqNo::MAX).map(|(trailer, _)| trailer.seqno());
            point.max(memtable.range_delete_of(entry.key, SeqNo::MAX))
        });
        if self.is_hidden_by(entry.trailer.seqno(), replaced_at) {
            self.sample.hidden_by_memtables += entry.bytes;
            return;
        }

        self.sample.live += entry.bytes;
        if let Some(at_ms) = entry.expires_ms {
            self.sample.expiring.push(Expiring { at_ms, bytes: entry.bytes });
        }
    }

    fn add_range_tombstone(&mut self, entry: &SampledEntry<'_>) {
        let seqno = entry.trailer.seqno();
        let tombstone =
            RangeTombstone { from: entry.key.to_vec(), to: entry.value.to_vec(), seqno };
        let has_older_snapshot = self.snapshots.first().is_some_and(|oldest| *oldest < seqno);
        self.sample.is_held |= has_older_snapshot;

        // The SSTable's properties and the manifest each have another copy.
        let bytes = 3.0 * entry.bytes;
        if has_older_snapshot || self.surveyor.superversion.version.is_needed(&tombstone) {
            self.sample.needed_tombstones += bytes;
        } else {
            self.sample.tombstones += bytes;
        }
    }

    /// Whether a newer version or a range tombstone in an SSTable hides a version from every reader.
    fn is_hidden(&mut self, key: &[u8], seqno: SeqNo) -> Result<bool> {
        if let Some(ranges) = self.surveyor.superversion.version.ranges() {
            if ranges.hide_version(key, seqno, &self.snapshots) {
                return Ok(true);
            }
            self.sample.is_held |= ranges.hide_version(key, seqno, &[]);
        }

        let own_versions = self.own.versions(key)?.iter().map(|other| other.seqno());
        let newer = match own_versions.filter(|other| *other > seqno).min() {
            Some(newer) => Some(newer),
            None => self.neighbours.next_newer(key)?.map(|newer| newer.seqno()),
        };
        Ok(self.is_hidden_by(seqno, newer))
    }

    fn is_hidden_by(&mut self, seqno: SeqNo, newer: Option<SeqNo>) -> bool {
        let Some(newer) = newer else { return false };
        let is_hidden = self.surveyor.horizon.is_hidden_by(seqno, newer);
        self.sample.is_held |= !is_hidden;
        is_hidden
    }
}
