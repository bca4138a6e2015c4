//! Every short history of one key and its neighbours, with every order of background work.
//!
//! Each write fills its own memtable, and so becomes its own SSTable. The history determines when
//! the flush worker and the compaction worker take a step, and when parts of the tree are compacted
//! manually. After each step, gets, scans and reverse scans of the latest state and of every
//! snapshot must match a map.
//!
//! The search is depth first. Each history runs from its beginning, but only the steps beyond its
//! common prefix with earlier histories are checked. A step that changes nothing is not explored
//! further, since the history without that step is tried as well.

use std::sync::atomic::Ordering;

use crate::stores::history::{
    Happened, HistoryRunner, HistoryStep, KeyChange, TINY, TestCase, Thresholds, finish,
    open_monitored, run_step,
};
use crate::support::by_tier;

/// One step of a history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    /// Put the key, or delete it.
    Put,
    Delete,
    /// Put both neighbours. Their SSTable overlaps the key without containing it.
    Around,
    /// Run one step of the first, or of the last, active worker.
    First,
    Last,
    /// Compact the range from the key on, or the range before it, into the bottom level.
    From,
    Before,
    /// Compact until nothing is due.
    Settle,
    Snapshot,
    DropSnapshot,
}

const ALL: [Action; 10] = [
    Action::Put,
    Action::Delete,
    Action::Around,
    Action::First,
    Action::Last,
    Action::From,
    Action::Before,
    Action::Settle,
    Action::Snapshot,
    Action::DropSnapshot,
];

impl Action {
    fn step(self) -> HistoryStep {
        let key = || Some("k".to_owned());
        // Every value records which batch wrote it.
        let write = |changes: &[(&str, Option<u64>)]| {
            let changes = changes.iter().map(|(key, size)| KeyChange::new(*key, *size)).collect();
            HistoryStep::Write { changes, sync: false }
        };
        match self {
            Action::Put => write(&[("k", Some(10))]),
            Action::Delete => write(&[("k", None)]),
            Action::Around => write(&[("a", Some(10)), ("z", Some(10))]),
            Action::First => HistoryStep::BackgroundStep { worker: 0 },
            Action::Last => HistoryStep::BackgroundStep { worker: 1 },
            Action::From => HistoryStep::Compact { from: key(), to: None },
            Action::Before => HistoryStep::Compact { from: None, to: key() },
            Action::Settle => HistoryStep::WaitForCompactions,
            Action::Snapshot => HistoryStep::Snapshot,
            Action::DropSnapshot => HistoryStep::Release,
        }
    }

    fn is_write(self) -> bool {
        matches!(self, Action::Put | Action::Delete | Action::Around)
    }

    fn is_work(self) -> bool {
        matches!(
            self,
            Action::First | Action::Last | Action::From | Action::Before | Action::Settle
        )
    }
}

/// The next steps that are worth trying.
fn next_steps(player: &HistoryRunner, path: &[Action], writes_max: usize) -> Vec<Action> {
    let writes = path.iter().filter(|step| step.is_write()).count();
    let last = path.last().copied();
    let woken = player.runtime.woken_count();
    let held = player.held_count();
    let is_worthwhile = |step: &Action| match step {
        // Nothing can go wrong with the key before it exists.
        Action::Put => writes < writes_max,
        Action::Delete | Action::Around => writes > 0 && writes < writes_max,
        Action::First => woken > 0,
        Action::Last => woken > 1,
        Action::From | Action::Before | Action::Settle => writes > 1,
        // Two snapshots in a row are the same.
        Action::Snapshot => writes > 0 && held < 2 && last != Some(Action::Snapshot),
        Action::DropSnapshot => held > 0 && last != Some(Action::Snapshot),
    };
    ALL.into_iter().filter(is_worthwhile).collect()
}

/// Returns counters of the tree's changes so far. If they are equal before and after a step, the
/// step did nothing.
fn progress(player: &HistoryRunner) -> [u64; 4] {
    let db = player.db().expect("open");
    let stats = db.stats();
    [stats.flushes, stats.compactions, stats.moves, db.tables().len() as u64]
}

/// The limits of a search.
#[derive(Clone, Copy, Debug)]
struct Search {
    shape: Thresholds,
    length: usize,
    writes_max: usize,
}

/// The totals of a search.
#[derive(Debug, Default)]
struct SearchTotals {
    histories: u64,
    steps: u64,
    removals: u64,
    happened: Happened,
}

impl Search {
    fn run(&self) -> SearchTotals {
        let mut found = SearchTotals::default();
        // The untried steps at each position, with the current one last.
        let mut open: Vec<Vec<Action>> = vec![vec![Action::Put]];
        while let Some(choices) = open.last_mut() {
            if !choices.is_empty() {
                self.play(&mut open, &mut found);
                continue;
            }
            open.pop();
            open.last_mut().map(Vec::pop);
        }
        found
    }

    /// Runs the next untried history, and removes its last step from `open`.
    fn play(&self, open: &mut Vec<Vec<Action>>, found: &mut SearchTotals) {
        // Only the last step is new.
        let known = open.len() - 1;
        let setup = TestCase { seed: 1, shape: self.shape, steps: Vec::new() };
        let (mut player, removals) = open_monitored(&setup);
        let mut path: Vec<Action> = Vec::new();
        found.histories += 1;

        for place in 0..self.length {
            if place == open.len() {
                let mut steps = next_steps(&player, &path, self.writes_max);
                steps.reverse();
                open.push(steps);
            }

            let Some(&step) = open[place].last() else { break };
            let before = progress(&player);
            path.push(step);
            player.step(&step.step()).unwrap_or_else(|broken| panic!("{path:?}: {broken:?}"));
            if place < known {
                continue;
            }

            found.steps += 1;
            self.check(&player, &path);
            if step.is_work() && progress(&player) == before {
                break;
            }
        }

        if path.len() == open.len() {
            open.last_mut().map(Vec::pop);
        }
        if found.histories.is_multiple_of(5) {
            self.finish(player, &path, found);
        }
        found.removals += removals.load(Ordering::Relaxed);
    }

    fn check(&self, player: &HistoryRunner, path: &[Action]) {
        let checked = player.check(&mut |_, _| ());
        checked.unwrap_or_else(|broken| panic!("{path:?} with {:?}: {broken:?}", self.shape));
    }

    /// Compacts everything, with the snapshots and then without them. The content must not change,
    /// and only live SSTables may remain on disk.
    fn finish(&self, mut player: HistoryRunner, path: &[Action], found: &mut SearchTotals) {
        for step in [HistoryStep::COMPACT_ALL, HistoryStep::Release, HistoryStep::Release] {
            run_step(&mut player, &step);
            self.check(&player, path);
        }
        run_step(&mut player, &HistoryStep::COMPACT_ALL);
        self.check(&player, path);
        found.happened += finish(player);
    }
}

/// The length of the histories; each additional step takes about five times as long.
fn length(short: usize) -> usize {
    let longer = std::env::var("BEACH_SCHEDULE_EXTRA").ok().and_then(|n| n.parse().ok());
    short + longer.unwrap_or(0usize)
}

fn search(strategy: u8, table_size: u64, short: usize) -> SearchTotals {
    let shape = Thresholds { strategy, memtable_size: 1, table_size, ..TINY };
    let found = Search { shape, length: length(by_tier(4, short)), writes_max: 5 }.run();
    println!("{found:?} of {shape:?}");
    assert!(found.histories > by_tier(50, 1000), "{found:?}");
    found
}

/// Uses one SSTable per key below L0, so that slots and partial compactions occur.
#[test]
fn every_short_history_is_right_by_default() {
    let happened = search(0, 1, 6).happened;
    assert!(
        happened.merges > by_tier(20, 500) && happened.dropped_tombstones > by_tier(5, 100),
        "{happened:?}"
    );
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn every_short_history_is_right_when_leveled() {
    let happened = search(1, 1, 6).happened;
    assert!(
        happened.merges > by_tier(20, 100) && happened.dropped_tombstones > by_tier(5, 50),
        "{happened:?}"
    );
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn every_short_history_is_right_when_tiered() {
    let happened = search(2, 32 << 20, 6).happened;
    assert!(
        happened.merges > by_tier(20, 100) && happened.dropped_tombstones > by_tier(5, 50),
        "{happened:?}"
    );
}

/// FIFO compaction drops old SSTables with their content. Deleted or shadowed versions never
/// reappear.
#[test]
fn no_short_history_resurrects_data_under_fifo() {
    let found = search(3, 1, 6);
    assert!(found.removals > by_tier(0, 500), "{found:?}");
}
