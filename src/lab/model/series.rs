//! Generates histories whose keys arrive in ascending order, so that flushes are split.
//!
//! Three series grow side by side, between two keys that are rewritten again and again. Some steps
//! change older entries, so that the SSTables of a split flush also overlap other data.

use super::history::{HistoryStep, KeyChange, LARGE, TestCase, Thresholds};
use super::rng::SeededRng;

/// The key prefix of each series. The last one is in another keyspace.
const PREFIXES: [&str; 3] = ["k2:", "k5:", "\u{100}k:"];

/// A step appends this many keys to each series, which is enough for a flush to recognise it.
const APPENDED_KEYS: u64 = 17;

/// The campaigns use such a history for one in this many seeds.
const SEED_INTERVAL: u64 = 25;

/// Whether the campaigns use a history with series for this seed.
pub(crate) fn is_used_for(seed: u64) -> bool {
    seed % SEED_INTERVAL == SEED_INTERVAL - 1
}

/// Returns a history with series if a campaign should use one for this seed.
pub(super) fn history_for_seed(seed: u64, step_count: u64) -> Option<TestCase> {
    is_used_for(seed).then(|| history(seed, step_count))
}

fn history(seed: u64, step_count: u64) -> TestCase {
    let mut rng = SeededRng::new(seed, 0x5e71);
    let mut shape = Thresholds::random(&mut rng, &[4000, 20_000], &[1500, LARGE], &[2000, LARGE]);
    // Only the first two strategies split their flushes.
    shape.strategy %= 2;

    let mut length = 0;
    let mut steps = vec![append(&mut rng, &mut length), HistoryStep::Flush];
    for _ in 0..step_count {
        steps.push(step(&mut rng, &mut length));
    }
    TestCase { seed, shape, steps }
}

/// Extends each series, which has `length` keys so far.
fn append(rng: &mut SeededRng, length: &mut u64) -> HistoryStep {
    let mut changes = vec![KeyChange::new("k1", Some(3)), KeyChange::new("k7", Some(3))];
    for number in *length..*length + APPENDED_KEYS {
        for prefix in PREFIXES {
            changes.push(KeyChange::new(format!("{prefix}{number:04}"), Some(40)));
        }
    }
    *length += APPENDED_KEYS;
    HistoryStep::Write { changes, sync: rng.below(2) == 0 }
}

fn step(rng: &mut SeededRng, length: &mut u64) -> HistoryStep {
    let prefix = rng.one_of(&PREFIXES);
    let old_key = format!("{prefix}{:04}", rng.below(*length));
    let change = match rng.below(28) {
        0..=6 => return append(rng, length),
        7..=12 => return HistoryStep::Flush,
        13..=15 => return HistoryStep::Background,
        16 => return HistoryStep::BackgroundStep { worker: rng.below(2) as u8 },
        17 => return rng.one_of(&[HistoryStep::Snapshot, HistoryStep::Release]),
        18 => return rng.one_of(&[HistoryStep::Reopen, HistoryStep::Drop, HistoryStep::Kill]),
        19 => return HistoryStep::COMPACT_ALL,
        20 | 21 => KeyChange::new(old_key, Some(3)),
        22 | 23 => KeyChange::new(old_key, None),
        24 => KeyChange::delete_range(prefix, old_key),
        // This range reaches across the growing end of the first series.
        25 => KeyChange::delete_range("k2:0020", "k5:0020"),
        26 => KeyChange::expiring(old_key, 40, 1),
        _ => KeyChange::time(1),
    };
    HistoryStep::Write { changes: vec![change], sync: false }
}
