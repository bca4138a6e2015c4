//! Compares the store with a sorted map, over random histories with tiny thresholds.

mod extreme_keys;
mod typed;

use std::sync::atomic::Ordering;

use beachdb::Keyspace;
use proptest::prelude::*;

use crate::iterators::{Walk, walk};
use crate::stores::history::{
    Dice, Happened, HistoryStep, KeyChange, TINY, TestCase, Thresholds, finish, key_bytes,
    open_monitored, run_step,
};
use crate::support::by_tier;

/// Generates a key in the notation of histories, in which each character is one byte.
fn key() -> impl Strategy<Value = String> {
    prop_oneof![
        8 => (0u8..12).prop_map(|n| format!("key{n:02}")),
        1 => prop::collection::vec(any::<u8>().prop_map(char::from), 1..4)
            .prop_map(|bytes| bytes.into_iter().collect()),
        1 => (0usize..300).prop_map(|n| "\u{ff}".repeat(n)),
        2 => (0u8..6, 0u32..2).prop_map(|(n, keyspace)| {
            let keyspace = char::from_u32(0x100 + 200 * keyspace).unwrap_or_default();
            format!("{keyspace}{}", &"key5"[..usize::from(n).min(4)])
        }),
    ]
}

fn changes() -> impl Strategy<Value = Vec<KeyChange>> {
    let size = prop_oneof![6 => 0u64..60, 1 => 0u64..3000];
    let change = (key(), prop::option::weighted(0.7, size));
    let change = change.prop_map(|(key, size)| KeyChange::new(key, size));
    let expiring =
        (key(), 0u64..60, 0u64..9).prop_map(|(key, size, ms)| KeyChange::expiring(key, size, ms));
    let time = (0u64..5).prop_map(KeyChange::time);
    let range = (key(), key()).prop_map(|(a, b)| {
        let (from, to) = if key_bytes(&a) < key_bytes(&b) { (a, b) } else { (b, a) };
        let keyspace = |key: &String| Keyspace::split(&key_bytes(key)).0;
        let to = if keyspace(&from) == keyspace(&to) { to } else { from.clone() };
        // An empty range is not a valid operation.
        KeyChange::delete_range(from, to + "!")
    });
    prop::collection::vec(prop_oneof![8 => change, 1 => range, 2 => expiring, 1 => time], 1..4)
}

/// Generates any step, but mostly writes.
fn step() -> impl Strategy<Value = HistoryStep> {
    let range = (prop::option::of(key()), prop::option::of(key()));
    prop_oneof![
        12 => (changes(), any::<bool>())
            .prop_map(|(changes, sync)| HistoryStep::Write { changes, sync }),
        1 => (changes(), prop::option::of(changes())).prop_map(|(changes, meanwhile)| {
            HistoryStep::Ingest { changes, meanwhile: meanwhile.unwrap_or_default() }
        }),
        1 => Just(HistoryStep::Sync),
        2 => Just(HistoryStep::Flush),
        2 => Just(HistoryStep::Background),
        2 => (0u8..2).prop_map(|worker| HistoryStep::BackgroundStep { worker }),
        2 => range.prop_map(|(from, to)| HistoryStep::Compact { from, to }),
        1 => Just(HistoryStep::CompactStep),
        2 => (0u8..6, prop::option::of(key()))
            .prop_map(|(level, from)| HistoryStep::CompactLevel { level, from }),
        1 => Just(HistoryStep::WaitForCompactions),
        2 => Just(HistoryStep::Snapshot),
        1 => Just(HistoryStep::Iterate),
        2 => Just(HistoryStep::Release),
        1 => Just(HistoryStep::Refresh),
        1 => Just(HistoryStep::Reopen),
        1 => Just(HistoryStep::Drop),
        1 => Just(HistoryStep::Kill),
    ]
}

/// Generates a compaction strategy and thresholds. Compaction output ranges from one SSTable per
/// key to a single SSTable.
fn shape() -> impl Strategy<Value = Thresholds> {
    let sizes =
        (prop::sample::select(vec![1, 400, 1500]), prop::sample::select(vec![1, 500, 9000]));
    (0u8..3, sizes, any::<bool>()).prop_map(
        |(strategy, (memtable_size, table_size), compressed)| Thresholds {
            strategy,
            memtable_size,
            table_size,
            compressed,
            ..TINY
        },
    )
}

/// Runs the history, and compares all readable data with the model after each step. If `walks` has
/// an entry for a step, that walk runs after the step too.
fn check_history(setup: &TestCase, walks: &[Option<Walk>]) {
    let (mut player, _) = open_monitored(setup);
    for (index, step) in setup.steps.iter().enumerate() {
        run_step(&mut player, step);
        let walk = walks.get(index).and_then(Option::as_ref);
        let checked = player.check(&mut |shown, content| {
            if let Some(walk) = walk {
                walk.over(shown, content);
            }
        });
        checked.unwrap_or_else(|broken| panic!("after step {index}: {broken:?}"));
    }
    finish(player);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: by_tier(6, 300), ..ProptestConfig::default() })]

    /// The store holds the same data as a map after any history, however often it is closed,
    /// dropped or killed. This is checked with scans in both directions, gets, cursors and
    /// iterators, and in each snapshot, old iterator and read-only handle. In the end there are no
    /// orphans.
    #[test]
    fn a_store_is_a_sorted_map(
        steps in prop::collection::vec(
            (step(), prop::option::weighted(0.1, walk(|| key().prop_map(|key| key.chars().map(|it| it as u8).collect())))),
            1..60,
        ),
        shape in shape(),
        seed in any::<u64>(),
    ) {
        let (steps, walks): (Vec<_>, Vec<_>) = steps.into_iter().unzip();
        check_history(&TestCase { seed, shape, steps }, &walks);
    }
}

/// Regression cases that `a_store_is_a_sorted_map` has found.
#[test]
fn histories_that_once_failed_match_the_model() {
    let delete = |key: &str| HistoryStep::delete(key, true);
    let write = |changes: &[(&str, Option<u64>)]| {
        let changes = changes.iter().map(|(key, size)| KeyChange::new(*key, *size)).collect();
        HistoryStep::Write { changes, sync: true }
    };
    let to = Some("key01".to_owned());

    for (memtable_size, steps) in [
        (
            1500,
            vec![
                delete(&"\u{ff}".repeat(217)),
                HistoryStep::Flush,
                HistoryStep::Kill,
                HistoryStep::Reopen,
            ],
        ),
        (1500, vec![HistoryStep::Snapshot, HistoryStep::put("key00", 0, true)]),
        (
            1,
            vec![
                write(&[("key00", None), ("key05", None)]),
                delete("key00"),
                delete("key05"),
                write(&[("key00", Some(0)), ("key03", None)]),
                HistoryStep::Compact { from: Some("key00".to_owned()), to },
            ],
        ),
    ] {
        check_history(
            &TestCase {
                seed: 0,
                shape: Thresholds { memtable_size, table_size: 500, ..TINY },
                steps,
            },
            &[],
        );
    }
}

/// Generates a long history with few keys. Most steps are writes; the others are snapshots,
/// iterators and other events that compaction has to respect.
fn long_history(seed: u64) -> Vec<HistoryStep> {
    let dice = &mut Dice::new(seed, 0);
    let key = |n: u64| Some(format!("key{n:02}"));

    let mut steps = Vec::new();
    for _ in 0..600 {
        steps.push(match dice.below(40) {
            0 => HistoryStep::Snapshot,
            1 | 3 => HistoryStep::Release,
            2 => HistoryStep::Iterate,
            4 => HistoryStep::Refresh,
            5 | 6 => HistoryStep::BackgroundStep { worker: dice.below(2) as u8 },
            7 => HistoryStep::Background,
            8 => HistoryStep::Flush,
            9 => HistoryStep::Compact { from: key(dice.below(30)), to: key(dice.below(30)) },
            10 if dice.below(3) == 0 => HistoryStep::WaitForCompactions,
            11 if dice.below(8) == 0 => HistoryStep::COMPACT_ALL,
            12 if dice.below(6) == 0 => HistoryStep::Reopen,
            13 if dice.below(6) == 0 => HistoryStep::Kill,
            14 => {
                HistoryStep::CompactLevel { level: dice.below(6) as u8, from: key(dice.below(30)) }
            }
            _ => {
                let changes = (0..1 + dice.below(3)).map(|_| {
                    let size = (dice.below(4) > 0).then(|| dice.one_of(&[3, 40, 300, 700]));
                    let key = dice.below(30);
                    let name = |key| format!("key{key:02}");
                    match dice.below(12) {
                        0 => KeyChange::delete_range(name(key), name(key + 1 + dice.below(5))),
                        _ => KeyChange::new(name(key), size),
                    }
                });
                HistoryStep::Write { changes: changes.collect(), sync: false }
            }
        });
    }
    steps
}

/// Long seeded histories exercise every kind of compaction, under every strategy and with several
/// SSTable sizes, and match the model. Each ends with no SSTable files except the live ones.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn long_histories_compact_in_every_way() {
    let seeds = std::env::var("BEACH_MODEL_SEEDS").ok().and_then(|n| n.parse().ok()).unwrap_or(2);
    for strategy in 0..3 {
        let (mut happened, mut removals) = (Happened::default(), 0);
        for (seed, table_size) in (0..seeds).flat_map(|n| [1, 900, 32 << 20].map(|size| (n, size)))
        {
            let shape = Thresholds { strategy, table_size, ..TINY };
            let setup = TestCase { seed, shape, steps: long_history(seed * 31 + table_size) };
            let (mut player, removed) = open_monitored(&setup);

            for (index, step) in setup.steps.iter().enumerate() {
                run_step(&mut player, step);
                if index % 20 == 0 {
                    player.check(&mut |_, _| ()).expect("what the model says");
                }
            }

            happened += finish(player);
            removals += removed.load(Ordering::Relaxed);
        }

        println!("{strategy}: {removals} removals, {happened:?}");
        assert!(happened.merges > 60 && removals > 200, "{happened:?}");
        assert!(happened.dropped_shadowed > 200, "{happened:?}");
        assert!(happened.dropped_tombstones > 100, "{happened:?}");
        assert!(happened.refreshes > 20 && happened.late_iterators > 10, "{happened:?}");
        assert!(happened.rollovers > 0, "{happened:?}");
    }
}
