//! Property tests that run random histories on the model tree. For every strategy and every tree
//! shape, reads must stay correct and picking must terminate.

use proptest::prelude::*;

use super::model::{Tree, UNIT};
use super::rules;
use crate::engine::compaction::picker::Pick;
use crate::engine::compaction::picker::manual::ManualTarget;
use crate::engine::compaction::{
    Action, Job, PickerInputs, Strategy as CompactionStrategy, TreeShape, picker,
};
use crate::engine::read::horizon::ReaderHorizon;
use crate::support::by_tier;
use crate::types::{FileNumber, Level, SeqNo};

/// One step of a history.
#[derive(Clone, Debug)]
enum Event {
    /// These keys are written (or deleted) and flushed.
    Flush(Vec<(u8, bool)>),
    /// A job is picked, and finished after the next flush.
    Pick,
    /// The store is reopened with another strategy.
    Reopen(CompactionStrategy),
    /// A range is compacted, one job at a time, up to the last write so far.
    Range(u8, u8),
    /// A snapshot is taken, or the last one is released.
    Snapshot(bool),
}

fn strategy() -> impl Strategy<Value = CompactionStrategy> {
    prop_oneof![
        4 => Just(CompactionStrategy::Hybrid),
        2 => Just(CompactionStrategy::Leveled),
        1 => Just(CompactionStrategy::SizeTiered),
    ]
}

fn event() -> impl Strategy<Value = Event> {
    let keys = prop_oneof![
        prop::collection::vec((any::<u8>(), prop::bool::weighted(0.2)), 1..30),
        // Many tombstones, close together.
        (any::<u8>(), 1..40u8).prop_map(|(from, count)| {
            (0..count).map(|at| (from.wrapping_add(at), true)).collect()
        }),
        // Consecutive keys, so that some SSTables qualify for a trivial move.
        (any::<u8>(), 1..10u8).prop_map(|(from, count)| {
            (0..count).map(|at| (from.saturating_add(at), false)).collect()
        }),
    ];
    prop_oneof![
        8 => keys.prop_map(Event::Flush),
        8 => Just(Event::Pick),
        1 => strategy().prop_map(Event::Reopen),
        1 => (any::<u8>(), any::<u8>()).prop_map(|(a, b)| Event::Range(a.min(b), a.max(b))),
        1 => any::<bool>().prop_map(Event::Snapshot),
    ]
}

/// Measures progress. Every job must reduce one of these: the number of entries weighted by their
/// distance from the bottom level, the number of L0 runs, or the number of SSTables.
fn potential(shape: &TreeShape<'_>) -> (u64, usize, usize) {
    let of = |level: usize| {
        let entries: u64 = shape.levels[level].iter().map(|table| table.entries).sum();
        entries * (Level::COUNT - level) as u64
    };
    let tables = shape.levels.iter().map(Vec::len).sum();
    ((0..Level::COUNT).map(of).sum(), shape.levels[0].len(), tables)
}

/// A manual compaction of the keys `from..to`, up to a sequence number.
#[derive(Clone, Copy)]
struct Target {
    from: u8,
    to: u8,
    upto: SeqNo,
}

struct History {
    tree: Tree,
    strategy: CompactionStrategy,
    snapshot: Option<SeqNo>,
    running: Option<Job>,
    is_awaited: bool,
}

impl History {
    fn limits(&self) -> PickerInputs {
        PickerInputs {
            memtable_size: 16 * UNIT,
            table_size: 8 * UNIT,
            oldest_snapshot: self.snapshot.unwrap_or(SeqNo::MAX),
            is_awaited: self.is_awaited,
        }
    }

    fn next(&self, target: Option<Target>) -> Option<Job> {
        self.tree.with_shape(|shape| {
            let limits = self.limits();
            let facts = self.tree.facts();
            let next = match target {
                None => picker::pick(self.strategy, shape, &limits).map(Pick::Job).or_else(|| {
                    picker::pick_join(self.strategy, shape, &limits, |_| true).map(Pick::Job)
                }),
                Some(Target { from, to, upto }) => {
                    let horizon = &ReaderHorizon::default();
                    let target = ManualTarget {
                        from: Some(&[from]),
                        to: Some(&[to]),
                        upto,
                        first_new_file: FileNumber(u64::MAX),
                        horizon,
                    };
                    picker::pick_range(shape, &limits, &facts, target)
                }
            };

            let job = match next? {
                Pick::Job(job) => job,
                other => panic!("{other:?} is not needed"),
            };
            assert_eq!(rules::violation(shape, &job), None, "{job:?}");
            Some(job)
        })
    }

    /// Runs a job. Only flushes may have happened since the job was picked.
    fn perform(&mut self, job: &Job) {
        let before = self.tree.with_shape(potential);
        self.tree.apply(job, self.snapshot);
        let after = self.tree.with_shape(potential);
        assert!(after < before, "no progress: {job:?}");
        self.check();
    }

    fn check(&self) {
        self.tree.check_order();
        let loses = matches!(self.strategy, CompactionStrategy::Fifo { .. });
        for at in self.snapshot.into_iter().chain([SeqNo::MAX]) {
            for key in 0..=u8::MAX {
                let found = self.tree.read(key, at);
                let written = self.tree.written(key, at);
                let right = found == written || (loses && found.is_none());
                assert!(right, "{key} at {at}: {found:?}, not {written:?}");
            }
        }
    }

    fn finish(&mut self) {
        if let Some(job) = self.running.take() {
            self.perform(&job);
        }
    }

    fn settle(&mut self, target: Option<Target>) {
        self.finish();
        while let Some(job) = self.next(target) {
            self.perform(&job);
        }
    }

    fn step(&mut self, event: &Event) {
        match event {
            Event::Flush(keys) => {
                self.tree.flush(keys);
                self.finish();
            }
            Event::Pick => {
                self.finish();
                self.running = self.next(None);
            }
            Event::Reopen(strategy) => {
                self.finish();
                self.strategy = *strategy;
            }
            Event::Range(from, to) => {
                let target = Target { from: *from, to: *to, upto: self.tree.last_seqno() };
                self.settle(Some(target));
                self.assert_compact(target);
            }
            // A running compaction respects only the snapshots taken before it started.
            Event::Snapshot(take) => {
                self.finish();
                self.snapshot = take.then(|| self.tree.last_seqno());
            }
        }

        self.check();
    }

    /// Checks that all data in the range, up to the sequence number, is in the bottom level.
    /// Tombstones and shadowed versions may remain only if a snapshot may need them.
    fn assert_compact(&self, target: Target) {
        let Target { from, to, upto } = target;
        let facts = self.tree.facts();
        self.tree.with_shape(|shape| {
            for (level, at) in shape.positions() {
                let table = shape.levels[level][at];
                let touches = table.largest.user[0] >= from && table.smallest.user[0] < to;
                if touches && table.min_seqno <= upto {
                    assert_eq!(level, 6, "{} is not in the bottom", table.number);
                    let free = self.snapshot.is_none_or(|snapshot| table.max_seqno <= snapshot);
                    assert!(table.tombstones == 0 || !free, "{} has tombstones", table.number);
                    let older = facts[&table.number].shadowed;
                    assert!(older == 0 || !free, "{} has older versions", table.number);
                }
            }
        });
    }
}

/// The facts wrongly say of every SSTable that it has other settings, also after its rewrite.
#[test]
fn a_manual_compaction_applies_settings_only_to_older_sstables() {
    let mut tree = Tree::default();
    tree.flush(&[(1, false), (2, false)]);
    let limits = PickerInputs {
        memtable_size: 16 * UNIT,
        table_size: 8 * UNIT,
        oldest_snapshot: SeqNo::MAX,
        is_awaited: false,
    };
    let flushed = tree.with_shape(|shape| shape.levels[0][0].number);
    let target = ManualTarget {
        from: None,
        to: None,
        upto: tree.last_seqno(),
        first_new_file: FileNumber(flushed.0 + 1),
        horizon: &ReaderHorizon::default(),
    };
    let pick = |tree: &Tree| {
        let mut facts = tree.facts();
        for table in facts.values_mut() {
            table.has_other_settings = true;
            table.has_other_compression = true;
        }
        tree.with_shape(|shape| picker::pick_range(shape, &limits, &facts, target))
    };

    let Some(Pick::Job(job)) = pick(&tree) else { panic!("L0 must be merged") };
    tree.apply(&job, None);

    assert_eq!(pick(&tree), None);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: by_tier(4, 96), ..ProptestConfig::default() })]

    /// Runs flushes, concurrent jobs, strategy changes, manual compactions and snapshots in random
    /// order. Every job must follow the rules and make progress, and picking must terminate. Each
    /// key must read as written, both at the snapshot and at the latest state.
    #[test]
    fn reads_stay_correct_under_any_compaction_history(
        first in strategy(),
        is_awaited in any::<bool>(),
        events in prop::collection::vec(event(), 1..120),
    ) {
        let tree = Tree::default();
        let mut history = History { tree, strategy: first, snapshot: None, running: None, is_awaited };
        for event in &events {
            history.step(event);
        }

        history.is_awaited = true;
        history.settle(None);
        history.check();

        let everything = Target { from: 0, to: u8::MAX, upto: history.tree.last_seqno() };
        history.settle(Some(everything));
        history.assert_compact(everything);
    }

    /// Switches to FIFO from another strategy. Each key must then have its last written value or be
    /// absent, and never have an older value. The size limit must hold.
    #[test]
    fn fifo_never_resurrects_an_older_version(
        events in prop::collection::vec(event(), 1..80),
        size_max in 1..40u64,
    ) {
        let tree = Tree::default();
        let strategy = CompactionStrategy::Hybrid;
        let mut history = History { tree, strategy, snapshot: None, running: None, is_awaited: true };
        for event in &events {
            if !matches!(event, Event::Reopen(_) | Event::Snapshot(_)) {
                history.step(event);
            }
        }
        history.finish();

        history.strategy = CompactionStrategy::Fifo { size_max: size_max * UNIT };
        while let Some(job) = history.next(None) {
            prop_assert_eq!(job.action, Action::Drop);
            history.perform(&job);
        }

        let (kept, newest_blocks) = history.tree.with_shape(|shape| {
            let tables = || shape.levels.iter().flatten();
            let kept: u64 = tables().map(|table| table.size).sum();
            // The newest SSTable stays, and so do the SSTables that it lies under.
            let newest = tables().max_by_key(|table| table.max_seqno);
            (kept, tables().count() == 1 || newest.is_some_and(|it| !shape.levels[0].contains(it)))
        });
        prop_assert!(kept <= size_max * UNIT || newest_blocks);
    }
}
