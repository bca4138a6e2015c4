//! Checks whether a store has too much garbage, at a cost that follows its writes.
//!
//! The Bloom filters and indexes first show how many bytes the new writes can have hidden at most. Only
//! if that may be too many does a survey measure the garbage, and a search look for dense SSTables. The
//! rules in `picker::reclaim` then decide what is flushed and rewritten.
//!
//! While writes arrive, a rough survey is enough, because a later one corrects its mistake. The last
//! survey before a pause is exact enough for guarantee S69.

use std::sync::Arc;

use crate::engine::compaction::garbage::Surveyor;
use crate::engine::compaction::picker::reclaim::{GarbageLimit, Survey};
use crate::engine::compaction::state::Headroom;
use crate::engine::compaction::{Strategy, dense_garbage};
use crate::engine::options::Clock;
use crate::engine::tree::files::WriteFailure;
use crate::engine::tree::retained_wals::is_retryable_with_space;
use crate::engine::tree::superversion::SuperVersion;
use crate::engine::tree::version::Version;
use crate::engine::write::writer::StoreWriter;
use crate::error::Result;
use crate::format::table::Handle;
use crate::record::none_if_corrupt;
use crate::runtime::probe::Probe;
use crate::types::{FileNumber, SeqNo};

/// A survey looks at this many blocks, and goes on to the next number while its result is in doubt.
const SURVEY_BLOCKS: [u64; 3] = [32, 128, 512];

/// The search for dense garbage samples at most this many SSTables, in a rough and in an exact check.
const ROUGH_SUSPECTS: usize = 16;
const EXACT_SUSPECTS: usize = 128;

/// A closing handle looks up at most this many of its writes.
const CLOSING_LOOKUPS: u64 = 32;

/// While writes arrive, the flushed time may lag this far behind the written time. Otherwise very
/// short TTLs would cause one flush after another.
const FLUSHED_TIME_LAG_MS: u64 = 10_000;

impl StoreWriter {
    /// Plans the reclaiming jobs, and starts a flush if the store needs one.
    pub(super) fn check_garbage(&self) -> Result<()> {
        let seqno = self.reader.visible_seqno();
        let superversion = self.reader.superversion.load_full();
        let horizon = self.reader.horizon();
        let generation = superversion.version.generation;

        let mut state = self.compactions.state.lock();
        let is_quiet = state.schedule.garbage.checked_upto.replace(seqno) == Some(seqno);
        let is_exact = state.schedule.closing.is_none() && (is_quiet || state.is_awaited());
        let last = state.schedule.garbage.headroom.take();
        let has_much_expired = state.schedule.garbage.next_expiry_ms <= self.reader.now_ms();
        drop(state);

        // Step 1: keep the result of the last survey, unless too much has changed since.
        if let Some(last) = last
            && (last.is_exact || !is_exact)
            && last.generation == generation
            && !has_much_expired
            && horizon.now_ms() < last.valid_until_ms
            && superversion.immutables.is_empty()
            && superversion.memtable.range_deletes.lock().are_all_before(last.seqno)
        {
            let hidden = hidden_at_most(&superversion, last.seqno, 1, last.bytes)?;
            if hidden < last.bytes {
                let headroom = Headroom { bytes: last.bytes - hidden, seqno, ..last };
                self.compactions.state.lock().schedule.garbage.headroom = Some(headroom);
                return Ok(());
            }
        }

        // Steps 2 and 3: survey the store, and search for dense SSTables.
        let limits = self.reader.picker_inputs();
        let surveyor = Surveyor {
            superversion: &superversion,
            seqno,
            horizon: &horizon,
            limits: &limits,
            unflushed: None,
        };
        let limit = GarbageLimit::of(self.reader.options.compaction_strategy());
        let survey = self.survey(&surveyor, limit, is_exact)?;
        let suspects_max = self.suspects_max(&superversion.version, is_exact);
        let mut dense = dense_garbage::search(&surveyor, &survey, suspects_max)?;
        let is_held = dense.is_held
            || survey.tables.iter().any(|table| table.is_held)
            || (superversion.memtable.ranges().is_some() && limits.oldest_snapshot < seqno);

        // Writes and expiry each get half of the headroom. A store near its limit is not surveyed
        // again for every few writes.
        let bytes_min = superversion.version.size() / if is_exact { 64 } else { 8 };
        let bytes = (survey.headroom(limit) / 2.0).max(bytes_min as f64);
        let next_expiry_ms = survey.expiry_of(bytes);
        let headroom = Headroom {
            generation,
            // More hidden bytes could make an SSTable dense.
            bytes: (bytes as u64).min(limits.table_size / 4),
            seqno,
            valid_until_ms: dense.valid_until_ms,
            is_exact,
        };

        let needs_flush = survey.needs_flush(limit)
            || self.is_worth_a_flush(&surveyor, dense.freed_by_flush)
            || self.range_deletes_free_much(&surveyor)
            || self.expiry_awaits_flush(horizon.now_ms(), next_expiry_ms, is_exact);

        let mut state = self.compactions.state.lock();
        let needs_no_rewrite =
            survey.headroom(limit) >= 0.0 || (is_exact && !survey.has_candidates());
        let is_settled = needs_no_rewrite && dense.tables.is_empty() && !needs_flush;
        state.schedule.garbage.headroom = (is_settled && !is_held).then_some(headroom);
        state.schedule.garbage.next_expiry_ms = next_expiry_ms;
        state.schedule.garbage.needs_flush = needs_flush;
        // A waiting caller flushes the memtable itself.
        let is_awaited = state.is_awaited() || state.schedule.closing.is_some();
        drop(state);

        // A flush changes which SSTables are the worst, so the plan is made after it.
        if needs_flush && (is_awaited || self.try_begin_flush()) {
            Probe::FlushedForGarbage.hit();
            return Ok(());
        }

        let is_urgent = is_exact && is_awaited;
        let mut plan = survey.into_plan(limit, is_urgent);
        dense.tables.retain(|table| is_urgent || !table.expires_soon(horizon.now_ms()));
        if plan.is_empty() && !dense.tables.is_empty() {
            Probe::FoundDenseGarbage.hit();
            plan = dense.tables;
        }
        self.compactions.state.lock().schedule.garbage.plan = plan;
        Ok(())
    }

    fn suspects_max(&self, version: &Version, is_exact: bool) -> usize {
        // `SizeTiered` is chosen for its few writes, so only its limit for the whole store applies.
        let is_tiered = self.reader.options.compaction_strategy() == Strategy::SizeTiered;
        if is_tiered || !self.reclaims_space(version) || self.compactions.is_cancelled() {
            return 0;
        }
        if is_exact { EXACT_SUSPECTS } else { ROUGH_SUSPECTS }
    }

    /// Whether a flush that frees this many bytes frees clearly more than it writes.
    fn is_worth_a_flush(&self, surveyor: &Surveyor<'_>, freed: u64) -> bool {
        freed > self.negligible_size()
            && freed > 2 * surveyor.superversion.memtable.live_size(surveyor.horizon.now_ms())
    }

    fn survey(
        &self,
        surveyor: &Surveyor<'_>,
        limit: GarbageLimit,
        is_exact: bool,
    ) -> Result<Survey> {
        let mut survey = Survey::default();
        let version = &surveyor.superversion.version;
        if !self.reclaims_space(version) {
            return Ok(survey);
        }

        let size: u64 = version.tables().map(|file| file.meta.data_size()).sum();
        for blocks in SURVEY_BLOCKS {
            // The margin is about three standard deviations.
            let margin = if is_exact { 1.3 / (blocks as f64).sqrt() } else { 0.0 };
            let is_safe = |survey: &Survey| survey.garbage_share() + margin < limit.max;

            survey = surveyor.survey(|_| size / blocks)?;
            if !is_safe(&survey) {
                surveyor.add_memtables(&mut survey, size / blocks);
            }
            if is_safe(&survey) || self.compactions.is_cancelled() {
                break;
            }
        }
        Ok(survey)
    }

    /// Whether the written time has passed `expiry_ms`, while compactions still use the earlier time
    /// `flushed_ms` (guarantee S68).
    fn expiry_awaits_flush(&self, flushed_ms: u64, expiry_ms: u64, is_exact: bool) -> bool {
        if self.reader.options.clock != Clock::Written {
            return false;
        }
        let written_ms = self.reader.now_ms();
        let lag_ms_max = if is_exact { 0 } else { FLUSHED_TIME_LAG_MS };
        expiry_ms <= written_ms && written_ms.saturating_sub(flushed_ms) > lag_ms_max
    }

    /// Whether a flush would free far more than it writes, without any rewrite: the range deletes of
    /// the memtable cover whole SSTables, or most of the memtable itself.
    fn range_deletes_free_much(&self, surveyor: &Surveyor<'_>) -> bool {
        let memtable = &surveyor.superversion.memtable;
        let Some(ranges) = memtable.ranges() else { return false };
        // Holding the lock would block the next range delete.
        let ranges = Arc::clone(&ranges.read());
        let upto = surveyor.limits.oldest_snapshot;

        let live = memtable.live_size(surveyor.horizon.now_ms());
        let mut freed = 0;
        if memtable.range_deletes.lock().are_all_before(upto) {
            freed = memtable.raw_value_bytes().saturating_sub(live);
        }
        for table in surveyor.superversion.version.tables().map(|file| &file.meta) {
            if ranges.hide_range(&table.smallest.user, &table.largest.user, table.max_seqno, upto) {
                freed += table.size;
            }
        }
        freed > self.negligible_size().max(4 * live)
    }

    /// Whether a handle that closes without a flush should check for garbage. That is so if much data
    /// has lapsed since the previous handle's last write, or if this handle's writes hide so much that
    /// the next flush is too far away.
    pub(crate) fn suspects_garbage(&self) -> Result<bool> {
        let superversion = self.reader.superversion.load_full();
        let SuperVersion { memtable, version, .. } = &*superversion;
        let at_open = self.reader.recovery.last_seqno;
        let writes = self.reader.visible_seqno().0 - at_open.0;
        if writes == 0 || version.size() <= self.negligible_size() {
            return Ok(false);
        }

        let last_write = memtable.times.lock().period_of(at_open);
        let last_write = last_write.or_else(|| version.timeline.period_of(at_open));
        let pause = last_write.map_or(0, |it| it.from_ms)..=self.reader.files.runtime.now_ms();
        let expiry_times = version.tables().flat_map(|file| file.meta.expiry.milestones_ms());
        if expiry_times.chain(self.reader.undo_ends_ms()).any(|at_ms| pause.contains(&at_ms)) {
            return Ok(true);
        }

        // The sampled writes stand for all writes in the memtable.
        let stride = writes.div_ceil(CLOSING_LOOKUPS);
        let table_size = self.reader.options.table_size_max();
        let limit = (version.size() / 16).clamp(table_size / 4, table_size);
        let limit = limit / (memtable.entries() * stride / writes).max(1);
        Ok(hidden_at_most(&superversion, at_open, stride, limit)? >= limit)
    }

    /// Hands the memtable to the flush worker if that needs no waiting, and returns whether it did.
    /// The next write reports a failure, unless the disk merely has no room for another WAL.
    pub(crate) fn try_begin_flush(&self) -> bool {
        let Some(mut write_state) = self.write_state.try_lock() else { return false };
        let is_flushing = !self.reader.superversion.load().immutables.is_empty();
        if self.poison.is_set() || is_flushing || write_state.memtable.memtable().is_empty() {
            return false;
        }

        let Err(error) = self.rotate(&mut write_state, /* expected */ 0) else { return true };
        drop(write_state);
        if !is_retryable_with_space(&error) {
            self.background_failed(WriteFailure::Refused(error));
        }
        false
    }

    /// Whether the store rewrites SSTables to save space. That depends on its strategy, and is not
    /// worth it in a small store. Expired values are removed from a store of any size.
    pub(crate) fn reclaims_space(&self, version: &Version) -> bool {
        let has_ttls = || version.tables().any(|file| file.meta.has_ttls());
        self.reader.options.reclaims_space()
            && (version.size() > self.negligible_size() || has_ttls())
    }

    /// Returns the constant of guarantee S69, in bytes.
    pub(crate) fn negligible_size(&self) -> u64 {
        self.reader.options.table_size_max() / 32
    }
}

/// Returns an upper bound for the bytes that the memtable's puts and point deletes after `since` hide.
/// Looks at every `stride`th of these keys, and stops at `limit` bytes. It reads no data block.
fn hidden_at_most(
    superversion: &SuperVersion,
    since: SeqNo,
    stride: u64,
    limit: u64,
) -> Result<u64> {
    let memtable = &superversion.memtable;
    let mut hidden = 0;
    let mut count: u64 = 0;
    let mut last_block = None;
    let mut entries = memtable.iter();
    entries.first();
    while entries.valid() && hidden < limit && memtable.max_seqno() > since {
        let (key, trailer) = entries.key();
        let is_new = trailer.seqno() > since;
        if is_new && count.is_multiple_of(stride) {
            if let Some((_, value)) = memtable.get(key, SeqNo(trailer.seqno().0 - 1)) {
                hidden += (key.len() + value.len()) as u64;
            } else if let Some((table, block)) = block_of(&superversion.version, key)?
                && last_block.replace((table, block)) != Some((table, block))
            {
                hidden += u64::from(block.size);
            }
        }
        count += u64::from(is_new);
        entries.next();
    }
    Ok(hidden)
}

/// Returns the first data block that may hold a key.
fn block_of(version: &Version, key: &[u8]) -> Result<Option<(FileNumber, Handle)>> {
    for file in version.candidates(key) {
        // Reads of a corrupt SSTable report the error.
        let found = none_if_corrupt(file.table().and_then(|table| table.block_of(key)))?;
        if let Some(block) = found.flatten() {
            return Ok(Some((file.meta.number, block)));
        }
    }
    Ok(None)
}
