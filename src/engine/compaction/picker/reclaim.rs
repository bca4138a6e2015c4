//! The two rules that reclaim space:
//! - If 30 % of the whole store is garbage, the worst SSTables are rewritten until 20 % is left.
//! - An SSTable that is *dense* with garbage is rewritten whatever the rest of the store holds.
//!
//! Garbage is every entry that a full compaction would drop, whether it was overwritten, was deleted
//! or has expired. Guarantee S69 allows a third, and the rest is room for the error of a [`Survey`].
//!
//! A reclaiming job rewrites SSTables within their level, and only consults the other levels. Its
//! size therefore does not depend on how widely the deletes are spread. An SSTable that holds only
//! garbage needs no output file, so a full disk does not prevent its removal.

use crate::engine::compaction::{Action, Cause, Job, Rule, Strategy, TreeShape};
use crate::types::{FileNumber, Level};

/// An SSTable is dense if its rewrite frees this many bytes for each byte that it writes.
const DENSE_RATIO: f64 = 7.0;

/// A tombstone takes only a few bytes, but a scan must step over it like any other entry. Where many
/// keys were deleted, its bytes therefore count this many times.
const TOMBSTONE_WEIGHT: f64 = 16.0;

/// A rewrite must free this share of its SSTable, and an early flush half this share of the store.
const GAIN_MIN: f64 = 1.0 / 8.0;

/// An SSTable is left alone if nearly all its live values expire within this many milliseconds.
const SOON_MS: u64 = 600_000;

/// The maximum size of a reclaiming job with several inputs, in target sizes of an SSTable.
const JOB_TABLES: u64 = 4;

/// The shares of garbage in the whole store at which the reclaiming begins and ends.
#[derive(Clone, Copy, Debug)]
pub(crate) struct GarbageLimit {
    pub(crate) max: f64,
    left: f64,
}

impl GarbageLimit {
    pub(crate) fn of(strategy: Strategy) -> GarbageLimit {
        match strategy {
            // Its own merges leave up to three copies, so this catches only the runs that it never merges.
            Strategy::SizeTiered => GarbageLimit { max: 0.7, left: 0.5 },
            _ => GarbageLimit { max: 0.3, left: 0.2 },
        }
    }
}

/// An estimate of how the bytes of a store are used.
#[derive(Debug, Default)]
pub(crate) struct Survey {
    pub(crate) now_ms: u64,
    pub(crate) tables: Vec<TableSample>,
    /// The bytes of the other SSTables, which have no garbage.
    pub(crate) clean_bytes: f64,
    /// The live bytes in the memtables, and the times at which they expire.
    pub(crate) unflushed_bytes: f64,
    pub(crate) unflushed_expiring: Vec<Expiring>,
}

/// The part of a survey that fell into one SSTable. Each `f64` counts the bytes of the store that the
/// sampled entries stand for, and no byte is counted twice.
#[derive(Debug, Default)]
pub(crate) struct TableSample {
    pub(crate) number: FileNumber,
    /// The size of the file.
    pub(crate) size: u64,
    /// The size of the range tombstones elsewhere that must stay until this SSTable is rewritten.
    pub(crate) kept_range_tombstones: u64,

    // A rewrite frees these bytes.
    pub(crate) hidden: f64,
    pub(crate) expired: f64,
    pub(crate) tombstones: f64,

    // A rewrite keeps these bytes.
    pub(crate) needed_tombstones: f64,
    pub(crate) hidden_by_memtables: f64,
    pub(crate) live: f64,

    /// The live values that have a TTL.
    pub(crate) expiring: Vec<Expiring>,
    /// Whether an entry would be garbage if no snapshot or running read needed it.
    pub(crate) is_held: bool,
}

/// Live bytes that become garbage at a known time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Expiring {
    pub(crate) at_ms: u64,
    pub(crate) bytes: f64,
}

impl TableSample {
    fn freed(&self) -> f64 {
        self.hidden + self.expired + self.tombstones
    }

    fn kept(&self) -> f64 {
        self.needed_tombstones + self.hidden_by_memtables + self.live
    }

    fn total(&self) -> f64 {
        self.freed() + self.kept()
    }

    /// Returns the bytes that a rewrite frees for each byte of the SSTable.
    fn gain(&self) -> f64 {
        self.freed() / self.total() + self.kept_range_tombstones as f64 / self.size as f64
    }

    /// Returns the free space that a rewrite needs, in bytes.
    pub(crate) fn output_size(&self) -> u64 {
        (self.size as f64 * self.kept() / self.total()).ceil() as u64
    }

    /// Returns the share of the SSTable that a rewrite keeps once the memtables have been flushed.
    pub(crate) fn share_kept_after_flush(&self) -> f64 {
        (self.needed_tombstones + self.live) / self.total()
    }

    /// Whether a rewrite is so cheap that the rest of the store does not matter.
    pub(crate) fn is_dense(&self, has_many_deletes: bool) -> bool {
        self.is_dense_with(0.0, has_many_deletes)
    }

    pub(crate) fn is_dense_after_flush(&self, has_many_deletes: bool) -> bool {
        self.is_dense_with(self.hidden_by_memtables, has_many_deletes)
    }

    /// Scans can skip expired blocks and deleted ranges, but not keys that were deleted one by one. With
    /// many such deletes, a rewrite therefore only has to free more than it writes.
    fn is_dense_with(&self, newly_hidden: f64, has_many_deletes: bool) -> bool {
        let written = self.kept() - newly_hidden;
        let scan_cost = self.hidden + newly_hidden + self.tombstones * TOMBSTONE_WEIGHT;
        self.freed() + newly_hidden > written * DENSE_RATIO
            || (has_many_deletes && scan_cost > written)
    }

    /// Whether a rewrite would copy only values that are about to expire.
    pub(crate) fn expires_soon(&self, now_ms: u64) -> bool {
        let soon = self.expiring.iter().filter(|it| it.at_ms <= now_ms.saturating_add(SOON_MS));
        soon.map(|it| it.bytes).sum::<f64>() > self.live * (1.0 - GAIN_MIN)
    }

    /// Returns the median expiry time of the live values with a TTL, or `u64::MAX` if there are none.
    pub(crate) fn median_expiry_ms(&self) -> u64 {
        let mut times: Vec<_> = self.expiring.iter().map(|it| it.at_ms).collect();
        times.sort_unstable();
        times.get(times.len() / 2).copied().unwrap_or(u64::MAX)
    }

    /// Returns the kind of garbage that takes the most bytes.
    fn cause(&self) -> Cause {
        if self.hidden >= self.expired.max(self.tombstones) {
            Cause::Deleted
        } else if self.expired >= self.tombstones {
            Cause::Expired
        } else {
            Cause::Tombstones
        }
    }
}

impl Survey {
    fn sum(&self, bytes_of: impl Fn(&TableSample) -> f64) -> f64 {
        self.tables.iter().map(bytes_of).sum()
    }

    fn stored(&self) -> f64 {
        self.clean_bytes + self.sum(TableSample::total)
    }

    /// Returns the bytes that a flush and a full compaction would leave.
    fn live(&self) -> f64 {
        self.clean_bytes + self.sum(|table| table.live) + self.unflushed_bytes
    }

    pub(crate) fn garbage_share(&self) -> f64 {
        (self.stored() - self.live()) / self.stored().max(1.0)
    }

    /// Returns how many more bytes may become garbage before the limit is reached.
    pub(crate) fn headroom(&self, limit: GarbageLimit) -> f64 {
        (limit.max - self.garbage_share()) * self.stored()
    }

    /// Returns the time by which this many live bytes have expired, or `u64::MAX` for never.
    pub(crate) fn expiry_of(&self, mut bytes: f64) -> u64 {
        let in_tables = self.tables.iter().flat_map(|table| &table.expiring);
        let mut all: Vec<_> = in_tables.chain(&self.unflushed_expiring).collect();
        all.sort_unstable_by_key(|it| it.at_ms);
        for expiring in all {
            bytes -= expiring.bytes;
            if bytes <= 0.0 {
                return expiring.at_ms;
            }
        }
        u64::MAX
    }

    /// Whether the store has too much garbage, of which much can be freed only after a flush.
    pub(crate) fn needs_flush(&self, limit: GarbageLimit) -> bool {
        let freed = self.sum(|table| table.hidden_by_memtables) - self.unflushed_bytes;
        self.garbage_share() >= limit.max && freed >= self.stored() * GAIN_MIN / 2.0
    }

    /// Returns the SSTables to rewrite, with the worst one last. If a caller waits for the space,
    /// even an SSTable that expires soon is rewritten.
    pub(crate) fn into_plan(self, limit: GarbageLimit, is_urgent: bool) -> Vec<TableSample> {
        let mut plan = Vec::new();
        if self.garbage_share() < limit.max {
            return plan;
        }

        let now_ms = self.now_ms;
        let mut excess = self.stored() - self.live() / (1.0 - limit.left);
        for table in self.into_candidates() {
            let needs_no_output = table.output_size() == 0;
            let can_wait = !is_urgent && table.expires_soon(now_ms);
            let is_wanted = needs_no_output || (excess > 0.0 && !can_wait);
            excess -= table.freed();
            if is_wanted {
                plan.push(table);
            }
        }
        plan.reverse();
        plan
    }

    /// Whether any SSTable is worth a rewrite.
    pub(crate) fn has_candidates(&self) -> bool {
        self.tables.iter().any(|table| table.gain() >= GAIN_MIN)
    }

    /// Returns every SSTable that is worth a rewrite, with the worst one first.
    pub(crate) fn into_candidates(mut self) -> Vec<TableSample> {
        self.tables.retain(|table| table.gain() >= GAIN_MIN);
        self.tables.sort_by(|one, other| other.gain().total_cmp(&one.gain()));
        self.tables
    }
}

/// Takes the last SSTable out of a plan, and returns the job that rewrites it. The job includes the
/// following SSTables of that level, if they are in the plan too.
pub(crate) fn next_job(
    plan: &mut Vec<TableSample>,
    shape: &TreeShape<'_>,
    table_size: u64,
) -> Option<Job> {
    loop {
        let first = plan.pop()?;
        // Another job may have merged the SSTable since the survey.
        let is_first =
            |&(level, at): &(usize, usize)| shape.levels[level][at].number == first.number;
        let Some((level, at)) = shape.positions().find(is_first) else { continue };

        let output = Level(level as u8);
        let mut inputs = vec![(output, first.number)];
        let mut size = first.size;
        let mut output_size = first.output_size();
        for next in &shape.levels[level][at + 1..] {
            let Some(planned) = plan.iter().find(|it| it.number == next.number) else { break };
            if level == 0 || size + next.size > table_size.saturating_mul(JOB_TABLES) {
                break;
            }
            inputs.push((output, next.number));
            size += next.size;
            output_size += planned.output_size();
        }

        let rule = Some(Rule::Garbage { freed: size.saturating_sub(output_size), bytes: size });
        return Some(Job { cause: first.cause(), rule, action: Action::Merge, inputs, output });
    }
}
