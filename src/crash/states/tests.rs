//! Tests of the models and the search, on records that are built from short scripts.

mod brute_force;
mod builder;
mod causes;
mod real_file_systems;

use super::image::{CrashState, ImageBuilder};
use super::model::{AdvisedSyncs, Rules};
use super::selection::{self, Candidate, Loss};
use super::{DiskModel, DiskState, FailedSync, Record};
use crate::lab::SeededRng;
use crate::support::by_tier;
use builder::{OLD, RecordBuilder, file, record, repeated};

/// The helpers return one answer for each model, in this order.
const MODELS: [DiskModel; 2] = [DiskModel::Ext4, DiskModel::Posix];

/// The starting contents of most tests.
const START: &str = "a:8192 other:10 empty:0 d/";

fn rules_of(record: &Record, model: DiskModel) -> Rules {
    Rules::new(record, model, &AdvisedSyncs::new())
}

fn selected(record: &Record, rules: &Rules) -> Vec<Candidate> {
    selection::select(record, &selection::signatures(record), rules)
}

/// Whether the call `index` is durable at the end of the script.
fn is_durable(script: &str, index: usize) -> [bool; 2] {
    let record = record(START, script);
    MODELS.map(|model| !rules_of(&record, model).is_pending(index, record.calls.len()))
}

/// The state at the end of the record in which the call `index` is lost.
fn losing(record: &Record, model: DiskModel, index: usize) -> CrashState {
    let candidate = Candidate { cut: record.calls.len(), loss: Loss::Change(index) };
    candidate.state(record, &rules_of(record, model))
}

/// The calls that are lost together with the call `index`.
fn lost_with(script: &str, index: usize) -> [Vec<usize>; 2] {
    let record = record(START, script);
    MODELS.map(|model| losing(&record, model, index).lost)
}

fn disk_without(script: &str, index: usize) -> [DiskState; 2] {
    let record = record(START, script);
    let images = ImageBuilder::new(&record);
    MODELS.map(|model| images.build(&losing(&record, model, index), &rules_of(&record, model)))
}

/// The runs of equal bytes in a file, each as its byte and its size.
type Runs = Vec<(u8, usize)>;

fn runs(disk: &DiskState, path: &str) -> Runs {
    let bytes = file(disk, path).expect("the file exists");
    bytes.chunk_by(|left, right| left == right).map(|run| (run[0], run.len())).collect()
}

/// The contents of the file `path` in each selected state that has a torn write.
fn torn_files(script: &str, path: &str) -> [Vec<Runs>; 2] {
    let record = record(START, script);
    let images = ImageBuilder::new(&record);
    MODELS.map(|model| {
        let rules = rules_of(&record, model);
        let states = selected(&record, &rules).into_iter().map(|it| it.state(&record, &rules));
        let torn = states.filter(|state| !state.tears.is_empty());
        torn.map(|state| runs(&images.build(&state, &rules), path)).collect()
    })
}

#[test]
fn data_is_durable_after_a_sync_of_its_file() {
    assert_eq!(is_durable("write a 0 5; fsync a", 0), [true, true]);
    assert_eq!(is_durable("write a 0 5; sync", 0), [true, true]);
    assert_eq!(is_durable("write a 0 5; fsync other; fsync .", 0), [false, false]);
    assert_eq!(is_durable("write empty 0 5; fsync other; fsync .", 0), [false, false]);
}

#[test]
fn a_name_is_durable_after_a_sync_of_its_directory_and_on_ext4_after_any_commit() {
    assert_eq!(is_durable("create b; fsync .", 0), [true, true]);
    assert_eq!(is_durable("create b; sync", 0), [true, true]);
    assert_eq!(is_durable("create b; fsync d", 0), [true, false]);
    assert_eq!(is_durable("create b; fsync b", 0), [true, false]);
    assert_eq!(is_durable("create b; write empty 0 5; fsync empty", 0), [true, false]);
    assert_eq!(is_durable("create b; truncate a 5; fsync a", 0), [true, false]);
}

/// The periodic commit may come between the two calls, and the sync then has nothing to commit.
#[test]
fn the_sync_of_a_file_commits_no_name_that_changed_after_the_file() {
    assert_eq!(is_durable("truncate a 5; create b; fsync a", 1), [false, false]);
    assert_eq!(is_durable("create b; create c; fsync b", 1), [false, false]);
}

#[test]
fn only_a_full_fsync_commits_the_rename_and_the_attributes_of_its_file() {
    assert_eq!(is_durable("rename a b; fsync b", 0), [true, false]);
    assert_eq!(is_durable("rename a b; fdatasync b", 0), [false, false]);
    assert_eq!(is_durable("chmod a 493; fsync a", 0), [true, true]);
    assert_eq!(is_durable("chmod a 493; fdatasync a", 0), [false, false]);
}

#[test]
fn a_write_that_was_written_back_is_durable_on_ext4_after_the_next_commit() {
    assert_eq!(is_durable("write a 0 5; writeback a; create b; fsync b", 0), [true, false]);
    assert_eq!(is_durable("write a 0 5; writeback a", 0), [false, false]);
    assert_eq!(is_durable("writeback a; write a 0 5; create b; fsync b", 1), [false, false]);
}

#[test]
fn the_sync_of_an_overwritten_file_commits_no_name() {
    assert_eq!(is_durable("create b; write a 0 5; fsync a", 0), [false, false]);
    // The synchronous write has already committed the file's creation and size.
    let script = "create b; dsync b 0 5; create c; write b 0 5; fsync b";
    assert_eq!(is_durable(script, 2), [false, false]);
}

#[test]
fn names_and_truncations_arrive_in_one_order_only_on_ext4() {
    let script = "create b; truncate a 0; create c; unlink b";
    assert_eq!(lost_with(script, 0), [vec![0, 1, 2, 3], vec![0, 3]]);
    assert_eq!(lost_with(script, 1), [vec![1, 2, 3], vec![1]]);
}

#[test]
fn a_lost_append_can_leave_a_hole() {
    let disks = disk_without("write empty 0 4096; write empty 4096 4096; write empty 8192 5", 1);
    let files = disks.map(|disk| runs(&disk, "empty"));
    assert_eq!(files, [[(1, 4096), (0, 4096), (3, 5)]; 2]);
}

/// The second write shares a block with the lost one only on ext4, and the third never does.
#[test]
fn overwrites_arrive_in_any_order_by_the_block_size_of_the_model() {
    let script = "write a 0 512; write a 512 3584; write a 4096 4096";
    assert_eq!(lost_with(script, 0), [vec![0], vec![0]]);
    let [ext4, posix] = disk_without(script, 0).map(|disk| runs(&disk, "a"));
    assert_eq!(ext4, [(1, 512), (2, 3584), (3, 4096)]);
    assert_eq!(posix, [(OLD, 512), (2, 3584), (3, 4096)]);
    for disk in disk_without(script, 2) {
        assert_eq!(runs(&disk, "a"), [(1, 512), (2, 3584), (OLD, 4096)]);
    }
}

#[test]
fn an_overwrite_neither_extends_a_file_on_ext4_nor_appears_in_a_freed_block() {
    let [ext4, posix] =
        disk_without("truncate a 9000; write a 8500 5", 0).map(|disk| runs(&disk, "a"));
    assert_eq!(ext4, [(OLD, 8192)]);
    assert_eq!(posix, [(OLD, 8192), (0, 308), (2, 5)]);
    assert_eq!(
        lost_with("truncate a 0; truncate a 9000; write a 0 5", 0),
        [vec![0, 1, 2], vec![0]]
    );
    assert_eq!(lost_with("truncate a 100; write a 0 5", 0), [vec![0], vec![0]]);
}

#[test]
fn a_truncation_can_leave_the_old_size_with_zeros_in_its_last_page() {
    assert_eq!(torn_files("truncate a 100", "a"), [[[(OLD, 100), (0, 3996), (OLD, 4096)]]; 2]);
}

#[test]
fn a_rename_is_atomic() {
    for disk in disk_without("rename other d/b", 0) {
        assert!(file(&disk, "other").is_some() && file(&disk, "d/b").is_none());
    }
    for disk in disk_without("rename other d/b; unlink a", 1) {
        assert!(file(&disk, "other").is_none() && file(&disk, "d/b").is_some());
    }
}

#[test]
fn a_rename_does_not_wait_for_the_data_of_its_file() {
    assert_eq!(lost_with("create b; write b 0 5; rename b a", 1), [[1], [1]]);
    for contents in torn_files("create b; write b 0 600; rename b a", "a") {
        assert!(contents.contains(&vec![(0, 600)]), "{contents:?}");
    }
}

#[test]
fn a_surviving_write_carries_the_earlier_bytes_of_its_blocks() {
    let [_, posix] = disk_without("write empty 0 600; write empty 600 10", 0);
    assert_eq!(runs(&posix, "empty"), [(0, 512), (1, 88), (2, 10)]);
}

#[test]
fn a_torn_append_can_be_short_or_have_zeros() {
    let [ext4, posix] = torn_files("write empty 0 600", "empty");
    assert_eq!(ext4, [[(0, 600)]]);
    let expected: [Runs; 4] =
        [vec![(0, 600)], vec![(1, 512)], vec![(0, 512), (1, 88)], vec![(1, 512), (0, 88)]];
    assert_eq!(posix, expected);
}

#[test]
fn an_overwrite_is_torn_at_its_first_middle_and_last_boundary_and_can_lack_its_middle() {
    let [ext4, posix] = torn_files("write a 0 8192", "a");
    let halves = |size: usize| -> Vec<Runs> {
        vec![vec![(1, size), (OLD, 8192 - size)], vec![(OLD, size), (1, 8192 - size)]]
    };
    assert_eq!(ext4, halves(4096));
    let without_middle = vec![vec![(1, 4096), (OLD, 512), (1, 3584)]];
    assert_eq!(posix, [halves(512), halves(4096), halves(7680), without_middle].concat());
}

/// The state after the first call comes early, although the loop has many states of other kinds.
#[test]
fn each_kind_of_state_comes_before_any_repetition() {
    let script = repeated(50, |n| format!("write empty {} 10; print saved", n * 10));
    let record = record(START, &format!("create b; {script}; truncate a 0"));
    let candidates = selected(&record, &rules_of(&record, DiskModel::Ext4));
    let position = |cut: usize| {
        candidates.iter().position(|it| it.cut == cut && matches!(it.loss, Loss::Nothing))
    };
    assert!(position(1) < Some(4) && position(102) < position(4), "{candidates:?}");
}

#[test]
fn a_synchronous_write_makes_only_itself_and_the_size_of_its_file_durable() {
    let script = "truncate a 9000; write a 0 5; dsync a 8500 5";
    let durable = [0, 1, 2].map(|index| is_durable(script, index));
    assert_eq!(durable, [[true, true], [false, false], [true, true]]);
}

#[test]
fn msync_covers_only_its_range() {
    let script = "write a 0 4096; write a 4096 4096; msync a 4096 8192";
    assert_eq!([0, 1].map(|index| is_durable(script, index)), [[false, false], [true, true]]);
}

#[test]
fn a_sync_does_not_cover_a_change_that_finished_after_it_began() {
    for script in [
        "write a 0 5; write a 5 5; fsync a 1",
        "write empty 0 5; write empty 5 5; fsync empty 1",
        "create b; create c; fsync . 1",
        "create b; write a 0 5; sync 1",
    ] {
        let durable = [0, 1].map(|index| is_durable(script, index));
        assert_eq!(durable, [[true, true], [false, false]], "{script}");
    }
    // The file was not yet extended when its sync began, so the sync commits no name.
    assert_eq!(is_durable("create b; write empty 0 5; fsync empty 1", 0), [false, false]);
}

#[test]
fn only_a_header_that_is_overwritten_differs_from_the_other_writes_of_its_file() {
    let signatures = |script: &str| selection::signatures(&record(START, script));
    assert_eq!(signatures("write empty 0 5; write empty 5 5"), [0, 0]);
    assert_eq!(signatures("write a 0 5; write a 5 5"), [0, 0]);
    assert_eq!(signatures("write a 0 5; write a 5 5; write a 0 5"), [0, 1, 0]);
}

/// No write is ever synced, so 50 million states lose one write. A selection that visited them all
/// would take minutes.
#[test]
fn a_loop_of_ten_thousand_iterations_has_few_selected_states() {
    let script = repeated(10_000, |n| format!("write empty {} 10; print saved {n}", n * 10));
    let record = record(START, &script);
    let signatures = selection::signatures(&record);
    for model in MODELS {
        let count = selection::select(&record, &signatures, &rules_of(&record, model)).len();
        assert!((50..300).contains(&count), "{model:?}: {count}");
    }
}

/// No two calls are alike, so only the limit on pending signatures keeps the number below 90,000.
#[test]
fn differently_named_files_have_a_linear_number_of_selected_states() {
    let letter = |number: usize| char::from(b'g' + number as u8);
    let script = repeated(300, |n| format!("create {}{}", letter(n / 20), letter(n % 20)));
    let record = record(START, &script);
    let count = selected(&record, &rules_of(&record, DiskModel::Posix)).len();
    assert!((300..300 * 70).contains(&count), "{count}");
}

#[test]
fn a_failed_sync_loses_its_bytes_unless_they_are_written_again() {
    let left = |script: &str, path: &str| {
        let (_, disk) = FailedSync::of(&record(START, script)).expect("a failed sync");
        runs(&disk, path)
    };
    assert_eq!(left("write a 0 8192; fail a; fsync a", "a"), [(OLD, 8192)]);
    assert_eq!(left("write a 0 8192; fail a; write a 0 1", "a"), [(3, 1), (OLD, 8191)]);
    assert_eq!(left("write a 0 5; fsync a; write a 5 5; fail a", "a"), [(1, 5), (OLD, 8187)]);
    assert_eq!(left("write empty 0 5000; fail empty", "empty"), []);
    assert_eq!(
        left("write empty 0 5000; fail empty; write empty 5000 9", "empty"),
        [(0, 5000), (3, 9)]
    );
    assert_eq!(left("write other 0 10; fail a", "other"), [(1, 10)]);
}

fn random_record(seed: u64) -> Record {
    let mut rng = SeededRng::new(seed, 0);
    let mut builder = RecordBuilder::new(START);
    let paths = ["a", "empty", "b", "d/c"];

    for count in 0..30_u64 {
        let path = rng.one_of(&paths);
        let to = rng.one_of(&paths);
        let offset = rng.below(10_000);
        let size = 1 + rng.below(5000);
        let began = count.saturating_sub(rng.below(3));

        let line = match rng.below(15) {
            _ if !builder.exists(path) => format!("create {path}"),
            0..=2 => format!("write {path} {offset} {size}"),
            3 => format!("dsync {path} {offset} {size}"),
            4 => format!("truncate {path} {}", offset * rng.below(2)),
            5 if path != to => format!("rename {path} {to}"),
            6 => format!("unlink {path}"),
            7 => format!("fsync {path} {began}"),
            8 => format!("fsync {} {began}", rng.one_of(&[".", "d"])),
            9 => format!("msync {path} {offset} {}", offset + 8192),
            10 if offset < 2000 => format!("sync {began}"),
            11 => format!("{} {path}", rng.one_of(&["fdatasync", "writeback"])),
            12 => format!("chmod {path} {size}"),
            _ => "print saved".to_owned(),
        };
        builder.add(&line);
    }
    builder.record
}

#[test]
fn selected_states_lose_no_durable_change_and_nothing_that_a_surviving_change_needs() {
    for seed in 0..by_tier(20, 1000) {
        let record = random_record(seed);
        for model in MODELS {
            let rules = rules_of(&record, model);
            for candidate in selected(&record, &rules) {
                let CrashState { cut, lost, tears } = candidate.state(&record, &rules);
                let is_allowed = |index: usize| {
                    if !lost.contains(&index) {
                        return rules.needs[index].iter().all(|needed| !lost.contains(needed));
                    }
                    let is_torn_while_running =
                        index + 1 == cut && tears.iter().any(|tear| tear.call == index);
                    cut < rules.durable_from(index) || is_torn_while_running
                };
                assert!((0..cut).all(is_allowed), "seed {seed}, {model:?}: {candidate:?}");
            }
        }
    }
}

#[test]
fn a_change_is_durable_on_ext4_whenever_it_is_under_posix() {
    for seed in 0..by_tier(100, 2000) {
        let record = random_record(seed);
        let [ext4, posix] = MODELS.map(|model| rules_of(&record, model));
        for (index, call) in record.calls.iter().enumerate() {
            if call.effect.sync_target().is_none() {
                continue;
            }
            let is_no_later = ext4.durable_from(index) <= posix.durable_from(index);
            assert!(is_no_later, "seed {seed}, call {index}");
        }
    }
}
