//! Fills the losses of a repair from backups and retained WALs.
//!
//! A key gets the newest state that any source records. That state is *certain* if no later
//! operation on the key can have been lost: a backup is newer than the loss, or the WALs hold every
//! operation in between.
//!
//! Invariants:
//! - A key that no loss can have affected keeps the state that the repair saved.
//! - Every value that is filled in without being certain is reported, so a deleted key never
//!   reappears silently.
//! - A loss counts as recovered only if the state of every key in it is certain.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use super::build::{self, AmendmentWriter, CopyTarget};
use super::lenient::LenientVfs;
use super::lost_ranges::LostRange;
use super::{Loss, RepairPlan, Repaired};
use crate::KeyInterval;
use crate::error::{Error, Result};
use crate::format::keyspace::Keyspace;
use crate::inspect::inventory::{StoreTable, StoreView};
use crate::inspect::rewind::{CopyRelation, KeyEvidence, PastSources, Witness};
use crate::runtime::Runtime;
use crate::types::{FileId, Level, SeqNo};
use crate::vfs::Vfs;

/// How to fill the losses of a repair.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FillOptions<'a> {
    /// The backups with which the plan was made.
    pub backups: &'a [StoreView],
    /// Whether to omit the values that may be out of date.
    pub leaves_out: bool,
}

/// A key whose state is not certain after the fill.
#[derive(Debug)]
pub(crate) struct UncertainKey<'a> {
    /// The key as it is stored.
    pub key: &'a [u8],
    /// The sequence number of the last known version.
    pub seqno: SeqNo,
    /// Whether that version is a value. If not, the key is absent from the new store.
    pub has_value: bool,
    /// The store or backup that has that version.
    pub dir: &'a Path,
}

/// The result of a fill.
#[derive(Debug, Default)]
pub(crate) struct Filled {
    pub made: Repaired,
    /// The number of keys that got a value from a backup or a retained WAL.
    pub restored: u64,
    /// The number of surviving values that were removed, because a source shows their deletion.
    pub deleted: u64,
    /// The losses that are completely filled. They are no longer in the plan.
    pub recovered: Vec<Loss>,
    /// The backups that are not known to be past states of the store.
    pub doubts: Vec<(PathBuf, CopyRelation)>,
}

/// The operations that one loss may have contained.
#[derive(Debug)]
struct Gap<'a> {
    /// An index into the plan's losses.
    loss: usize,
    /// The lost part of an SSTable, or `None` if the loss may concern any key.
    range: Option<&'a LostRange>,
    oldest: SeqNo,
    newest: SeqNo,
    /// A state from before this sequence number is useless, because the saved SSTables are newer.
    floor: SeqNo,
}

impl RepairPlan {
    /// Builds the new store, like [`RepairPlan::apply`], and fills in the lost data.
    pub(crate) fn apply_and_fill<E: From<Error>>(
        &mut self,
        vfs: &dyn Vfs,
        target: CopyTarget<'_>,
        runtime: &dyn Runtime,
        options: FillOptions<'_>,
        visit: &mut dyn FnMut(UncertainKey<'_>) -> Result<(), E>,
    ) -> Result<Filled, E> {
        let plan = &self.build_plan;
        let gaps = self.gaps();
        let has_lost_wal = self.losses.iter().any(is_in_wal);
        let view = match &plan.view {
            Some(view) if !gaps.is_empty() => view,
            _ => {
                let CopyTarget::Store(out) = target else { return Ok(Filled::default()) };
                return Ok(Filled { made: self.apply(vfs, out, runtime)?, ..Filled::default() });
            }
        };

        let corrupt = plan.lost.iter().map(|lost| lost.table).collect();
        let lenient = LenientVfs { vfs, corrects_flips: false };
        let usable = (0..options.backups.len()).filter(|it| !self.unused_backups.contains_key(it));
        let backups: Vec<_> = usable.map(|index| &options.backups[index]).collect();
        let mut sources = PastSources::open(&lenient, view, &backups, &corrupt, has_lost_wal)?;
        let mut filler = Filler {
            gaps: &gaps,
            next_gap: 0,
            open_gaps: Vec::new(),
            levels: BTreeMap::new(),
            in_tables: plan.in_tables,
            leaves_out: options.leaves_out,
            uncertain: BTreeSet::new(),
            filled: Filled::default(),
        };

        let mut fill = |kept: Vec<StoreTable>, write: &mut AmendmentWriter<'_>| {
            let levels = kept.iter().filter_map(|it| Some((it.meta.as_ref()?.id, it.level?)));
            filler.levels = levels.collect();
            let Some(span) = span_of(&gaps) else { return Ok(()) };
            sources.read(kept, &span, &mut |evidence| filler.fill_key(&evidence, write, visit))
        };
        let made = build::build(plan, vfs, target, runtime, &mut fill)?;

        // Move the losses that are completely filled from the plan to the result.
        let is_recovered = |gap: &&Gap<'_>| {
            let range = gap.range.map(LostRange::keys).unwrap_or_default();
            let first = sources.backed_up_until(&range).plus(1).max(gap.oldest);
            !filler.uncertain.contains(&gap.loss) && sources.has_logged(first, gap.newest)
        };
        let indexes: BTreeSet<usize> =
            gaps.iter().filter(is_recovered).map(|gap| gap.loss).collect();
        let mut filled = Filled { made, doubts: sources.doubts, ..filler.filled };
        for (index, loss) in std::mem::take(&mut self.losses).into_iter().enumerate() {
            if indexes.contains(&index) {
                let what = loss.what.trim_end_matches(super::survey::OLDER_VERSIONS).to_owned();
                filled.recovered.push(Loss { what, ..loss })
            } else {
                self.losses.push(loss)
            }
        }
        Ok(filled)
    }

    /// Returns a gap for each loss, sorted by the first key.
    fn gaps(&self) -> Vec<Gap<'_>> {
        let plan = &self.build_plan;
        let ranged: BTreeSet<usize> = plan.lost.iter().map(|lost| lost.loss).collect();
        let unranged = self.losses.iter().enumerate().filter(|(index, _)| !ranged.contains(index));
        let whole = unranged.map(|(index, loss)| {
            if !is_in_wal(loss) {
                // Nothing is known about this loss, so it only makes other keys uncertain.
                return Gap {
                    loss: index,
                    range: None,
                    oldest: SeqNo(1),
                    newest: SeqNo::MAX,
                    floor: SeqNo::MAX,
                };
            }
            let (before, after) = loss.seqnos;
            let oldest = before.unwrap_or_default().max(plan.in_tables).plus(1);
            let newest = after.map_or(SeqNo::MAX, |after| SeqNo(after.0.saturating_sub(1)));
            Gap { loss: index, range: None, oldest, newest, floor: oldest }
        });

        let in_tables = plan.lost.iter().map(|lost| Gap {
            loss: lost.loss,
            range: Some(lost),
            oldest: lost.oldest,
            newest: lost.newest,
            floor: SeqNo::ZERO,
        });
        whole.chain(in_tables).collect()
    }
}

pub(super) fn is_in_wal(loss: &Loss) -> bool {
    loss.path.extension().is_some_and(|it| it == "wal")
}

/// Returns a range that holds every key that can be filled, or `None` if there is no such key.
fn span_of(gaps: &[Gap<'_>]) -> Option<KeyInterval> {
    let fillable = gaps.iter().filter(|gap| gap.floor != SeqNo::MAX);
    fillable.map(|gap| gap.range.map(LostRange::keys).unwrap_or_default()).reduce(|a, b| {
        KeyInterval { from: a.from.min(b.from), to: a.to.zip(b.to).map(|(a, b)| a.max(b)) }
    })
}

/// Decides the state of each key, in key order.
struct Filler<'a> {
    gaps: &'a [Gap<'a>],
    /// The index of the first gap that starts after the current key.
    next_gap: usize,
    /// The gaps whose ranges contain the current key.
    open_gaps: Vec<&'a Gap<'a>>,
    /// The level of each saved SSTable.
    levels: BTreeMap<FileId, Level>,
    /// All operations up to this sequence number had been flushed.
    in_tables: SeqNo,
    leaves_out: bool,
    /// The losses that have a key whose state is not certain.
    uncertain: BTreeSet<usize>,
    filled: Filled,
}

impl<'a> Filler<'a> {
    /// Decides the state of one key, writes it if it differs from the saved state, and lists the key
    /// if that state is uncertain.
    ///
    /// For example, a lost block held the sequence numbers 40 to 60, and the store still has `tide=low`
    /// at 10. A backup that was made at 55 has `tide=high` at 50. Step 1 chooses `high`, and step 3
    /// writes it. The block may also have held a write of `tide` after 55, so the gap stays open, and
    /// step 4 lists the key. Retained WALs that reach from 56 to the last flush would close the gap.
    fn fill_key<E: From<Error>>(
        &mut self,
        evidence: &KeyEvidence<'_>,
        write: &mut AmendmentWriter<'_>,
        visit: &mut dyn FnMut(UncertainKey<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        let KeyEvidence { key, kept, .. } = *evidence;
        let gaps = self.gaps_of(evidence);
        let Some(floor) = gaps.iter().map(|gap| gap.floor).min() else { return Ok(()) };

        // Step 1: choose the source that reaches furthest, and find the gaps that it leaves open.
        let usable = evidence.others.iter().filter(|it| it.until >= floor && it.until > kept.until);
        let best = *usable.max_by_key(|it| (it.until, it.is_proven)).unwrap_or(&kept);
        let is_changed = best.value != kept.value;
        let is_restored = is_changed && best.value.is_some();
        let open: Vec<_> =
            gaps.iter().filter(|gap| !self.is_closed(gap, &best, is_restored, evidence)).collect();

        // Step 2: leave out a value that no loss can have contained. The store had dropped it before
        // the corruption.
        let is_too_new = gaps.iter().all(|gap| best.seqno > gap.newest);
        let is_too_old = open.is_empty() && gaps.iter().all(|gap| best.seqno < gap.oldest);
        if is_restored && best.is_proven && (is_too_new || is_too_old) && kept.value.is_none() {
            return Ok(());
        }

        // Step 3: write the chosen state.
        self.uncertain.extend(open.iter().map(|gap| gap.loss));
        let is_users = Keyspace::split(key).0 != Keyspace::SYSTEM;
        // After a loss that may concern any key, only the keys that the fill changes are listed.
        let is_listed = is_users
            && open.iter().any(|gap| is_changed || gap.range.is_some())
            && (is_changed || best.seqno > SeqNo::ZERO);
        let value = if is_listed && self.leaves_out { None } else { best.value };
        if value != kept.value {
            write(key, value)?;
            self.filled.restored += u64::from(is_users && value.is_some());
            self.filled.deleted += u64::from(is_users && best.value.is_none());
        }

        // Step 4: list the key if a gap is still open.
        if is_listed {
            visit(UncertainKey {
                key,
                seqno: best.seqno,
                has_value: best.value.is_some(),
                dir: best.dir,
            })?;
        }
        Ok(())
    }

    /// Returns the gaps that may have held a newer version of the key than the saved version.
    fn gaps_of(&mut self, evidence: &KeyEvidence<'_>) -> Vec<&'a Gap<'a>> {
        let key = evidence.key;
        let has_begun = |gap: &&Gap<'_>| gap.range.is_none_or(|range| *range.first <= *key);
        while let Some(gap) = self.gaps.get(self.next_gap).filter(has_begun) {
            self.open_gaps.push(gap);
            self.next_gap += 1;
        }
        self.open_gaps.retain(|gap| gap.range.is_none_or(|range| *key <= *range.last));
        let level = evidence.kept_table.and_then(|table| self.levels.get(&table));
        let may_hide = |gap: &&Gap<'_>| {
            let is_below = |range: &LostRange| level.is_some_and(|level| *level < range.level);
            evidence.kept.seqno < gap.newest
                && gap.range.is_none_or(|range| !is_below(range) && range.may_hold(key))
        };
        self.open_gaps.iter().copied().filter(may_hide).collect()
    }

    /// Whether a gap certainly holds no operation on the key that is newer than `state`.
    fn is_closed(
        &self,
        gap: &Gap<'_>,
        state: &Witness<'_>,
        is_restored: bool,
        evidence: &KeyEvidence<'_>,
    ) -> bool {
        let next = state.until.plus(1);
        state.is_proven
            && match gap.range {
                // A compaction may have dropped a later tombstone together with the value.
                Some(_) if is_restored => {
                    evidence.sources.has_logged(next, self.in_tables.max(gap.newest))
                }
                _ => evidence.sources.has_logged(next.max(gap.oldest), gap.newest),
            }
    }
}
