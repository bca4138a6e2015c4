//! Histories whose keys and bounds are empty, have about the largest size, or consist of the bytes
//! `00` or `ff`. `BEACH_EXTREME_KEYS=100..200` selects other seeds.

use std::sync::Arc;

use beachdb::KEY_SIZE_MAX;
use beachdb::runtime::inline::InlineRuntime;
use beachdb::vfs::sim::SimVfs;

use crate::stores::extreme_keys::{generate, run_history};
use crate::stores::history::{DIR, HistoryStep, content_of, tiny};
use crate::support::{by_tier, chosen_seeds};

/// The runner of the mixed histories names the second keyspace, and also writes through its handle.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn histories_with_extreme_keys_match_the_model() {
    for seed in chosen_seeds("BEACH_EXTREME_KEYS", 0..by_tier(3, 40)) {
        let mut case = generate(seed).case;
        case.steps.extend([HistoryStep::Checkpoint, HistoryStep::Inspect]);
        case.steps.push(HistoryStep::Settle { held: false });
        if let Err(failure) = beachdb::lab::campaigns::mixed::run(&case) {
            panic!("seed {seed}: {:.300} / {:.300}", failure.broken.expected, failure.broken.found);
        }
        run_history(seed);
    }
}

/// The end of the second delete is longer than any key, and splits the first delete. A WAL with
/// these two deletes is also what an earlier build left behind when it could no longer flush.
#[test]
fn a_range_delete_that_ends_at_a_longest_key_can_be_flushed_after_reopening() {
    let disk = SimVfs::new();
    let options = tiny(disk.clone(), &InlineRuntime::new(1)).memtable_size(8 << 20);
    let db = options.clone().open(DIR).expect("a store");
    let longest = vec![b'k'; KEY_SIZE_MAX];
    db.put("z", "kept").expect("put");
    db.delete_range("a".."y").expect("a wide delete");
    db.put("l", "kept").expect("put");
    db.put(&longest, "deleted").expect("put");
    db.delete_range(longest.clone()..=longest.clone()).expect("a narrow delete");

    let db = options.vfs(Arc::new(disk.kill())).open(DIR).expect("the store");
    db.flush().expect("flush");
    db.compact_all().expect("compact");
    assert!(content_of(&db).into_keys().eq([b"l", b"z"]));
}
