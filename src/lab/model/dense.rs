//! Generates the steps of histories with hundreds of keys.
//!
//! A few keys fit into one block, and never form a long run of deleted keys. These histories write,
//! delete and expire whole stretches of keys, so that scans and compactions use their shortcuts.

use super::history::{HistoryStep, KeyChange, LARGE, Thresholds};
use super::rng::SeededRng;

/// The number of keys in each of the two keyspaces.
const KEYS: u64 = 200;

/// Draws thresholds with which an SSTable has many blocks, and can have a Zstandard dictionary.
pub(super) fn thresholds(rng: &mut SeededRng) -> Thresholds {
    Thresholds::random(rng, &[20_000, LARGE, LARGE], &[12_000, 32 << 20, 32 << 20], &[4000, LARGE])
}

/// Draws the next step. An ingest comes with further steps, which make a read-only handle keep its
/// memtable across the ingest, together with the runs of dead keys that it has recorded there.
pub(super) fn steps(rng: &mut SeededRng) -> Vec<HistoryStep> {
    use HistoryStep::{Flush, Ingest, Refresh};
    match step(rng) {
        // A refresh is incremental only if the handle has been opened and refreshed before.
        ingest @ Ingest { .. } => vec![Flush, Refresh, Refresh, ingest, Refresh],
        step => vec![step],
    }
}

fn step(rng: &mut SeededRng) -> HistoryStep {
    let keyspace = rng.one_of(&["", "", "", "\u{100}"]);
    let key = |number: u64| format!("{keyspace}k{number:03}");
    let first = rng.below(KEYS).saturating_sub(KEYS / 4);
    let stretch = first..KEYS.min(first + 10 + rng.below(KEYS));
    let size = rng.one_of(&[3, 150, 400]);

    let changes = match rng.below(48) {
        0..=2 => stretch.map(|it| KeyChange::new(key(it), Some(size))).collect(),
        3..=6 => {
            let ms = 1 + rng.below(4);
            stretch.map(|it| KeyChange::expiring(key(it), size, ms)).collect()
        }
        7..=10 => stretch.take(80).map(|it| KeyChange::new(key(it), None)).collect(),
        // These deletes are consecutive only for a reader that finds the keys between them expired.
        11 | 12 => {
            stretch.filter(|it| it % 30 < 10).map(|it| KeyChange::new(key(it), None)).collect()
        }
        13..=16 => vec![KeyChange::new(key(rng.below(KEYS)), Some(size))],
        17 => vec![KeyChange::new(key(first), Some(3)); 10],
        18 => vec![KeyChange::delete_range(key(first), key(first + 1 + rng.below(60)))],
        19..=23 => vec![KeyChange::time(1 + rng.below(3))],
        24 => {
            // The gaps are long enough that a scan looks for a recorded run of dead keys in them.
            let changes = stretch.step_by(11).map(|it| KeyChange::new(key(it), Some(size)));
            return HistoryStep::Ingest { changes: changes.collect(), meanwhile: Vec::new() };
        }
        25 => return HistoryStep::Compact { from: Some(key(first)), to: Some(key(stretch.end)) },
        _ => return other_step(rng),
    };
    HistoryStep::Write { changes, sync: rng.below(4) == 0 }
}

fn other_step(rng: &mut SeededRng) -> HistoryStep {
    match rng.below(22) {
        0..=3 => HistoryStep::Flush,
        4..=6 => HistoryStep::Snapshot,
        7..=9 => HistoryStep::Iterate,
        10..=12 => HistoryStep::Release,
        13 | 14 => HistoryStep::Refresh,
        15 => HistoryStep::Background,
        16 => HistoryStep::BackgroundStep { worker: rng.below(2) as u8 },
        17 => HistoryStep::COMPACT_ALL,
        18 | 19 => HistoryStep::Sync,
        20 => rng.one_of(&[HistoryStep::Reopen, HistoryStep::Drop, HistoryStep::Kill]),
        _ => HistoryStep::Checkpoint,
    }
}
