//! Compares the simulated faults with real ones, on seeded programs that have bugs or none. A bug that
//! the simple method finds must not escape the test.

use std::collections::BTreeSet;

use beachdb::runtime::random::SplitMix64;

use super::{SCRIPTS, can_trace};
use crate::support::TestDir;
use crate::support::skips::{Need, has};

/// Requires whole records of `$size` bytes in `data`, and one for each confirmation.
const CHECK: &str = r#"length=$(wc -c < data)
[ $((length % size)) = 0 ] && [ $((length / size)) -ge "$(wc -l < "$BEACH_PRINTED")" ]"#;

/// Each way saves one more record, which the function `record` prints.
const WAYS_TO_SAVE: [&str; 5] = [
    "record >> data",
    "record >> data || { truncate -s $(($(wc -c < data) / size * size)) data; exit 1; }",
    "{ cat data; record; } > new; mv new data",
    "{ cat data; record; } > new || true; mv new data",
    "cat data > old; { cat old; record; } > data",
];

/// Returns a program that saves a few records in a way that depends on the seed.
fn generate(seed: u64) -> TestDir {
    let size = [700, 3000, 5000, 9000][SplitMix64::new(seed).below(4) as usize];
    let save = WAYS_TO_SAVE[seed as usize % WAYS_TO_SAVE.len()];
    let program = format!(
        "size={size}; record() {{ printf '%0{size}d' 0; }}
        for n in $(seq ${{SAVES:-8}}); do {save}; echo saved; done"
    );
    TestDir::with_scripts(": > data", &program, &format!("size={size}\n{CHECK}"))
}

/// Returns whether a command of `beach-crash` reports a violation.
fn is_found_by(trial: &TestDir, command: &str) -> bool {
    let output = trial.shell(command).output().expect("a shell");
    assert!(matches!(output.status.code(), Some(0 | 7)), "{command}: {output:?}");
    !output.status.success()
}

/// Runs the program once for each number of free blocks, and prints a line for each failed check.
const ON_FULL_TMPFS: &str = r#"mkdir disk; export BEACH_PRINTED=$PWD/printed
for blocks in $(seq 36); do
    mount -t tmpfs -o size=$((blocks * 4))k none disk || exit 1
    (cd disk; sh ../setup.sh; sh ../run.sh > "$BEACH_PRINTED"; sh ../check.sh || echo failed)
    umount -l disk
done"#;

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn disk_full_agrees_with_a_really_full_tmpfs() {
    let can_mount =
        r#"d=$(mktemp -d) && trap 'rmdir "$d"' EXIT && mount -t tmpfs none "$d" && umount -l "$d""#;
    if !can_trace() || !has(Need::Mount, can_mount) {
        return;
    }
    let mut verdicts = BTreeSet::new();
    for seed in 0..5 {
        let trial = generate(seed);
        let really_fails = !trial.sh(ON_FULL_TMPFS, 0).out.is_empty();
        let is_found = is_found_by(&trial, &format!("beach-crash disk-full {SCRIPTS}"));
        assert_eq!(is_found, really_fails, "seed {seed}: {}", trial.read("run.sh"));
        verdicts.insert(is_found);
    }
    assert_eq!(verdicts.len(), 2, "the programs must include broken and correct ones");
}

/// Kills the program at twenty different times, and prints a line for each failed check.
const WITH_PLAIN_KILLS: &str = r#"mkdir plain; cd plain; export BEACH_PRINTED=$PWD/../printed
for milliseconds in $(seq 20 39); do
    sh ../setup.sh
    SAVES=1000 timeout -s KILL 0.0$milliseconds sh ../run.sh > "$BEACH_PRINTED"
    sleep 0.01; sh ../check.sh || echo failed
done"#;

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn run_finds_every_bug_that_plain_kills_find() {
    if !can_trace() {
        return;
    }
    let mut verdicts = BTreeSet::new();
    for seed in 0..5 {
        let trial = generate(seed);
        let really_fails = !trial.sh(WITH_PLAIN_KILLS, 0).out.is_empty();
        let is_found =
            is_found_by(&trial, &format!("beach-crash run --seed 1 --cycles 12 {SCRIPTS}"));
        assert!(is_found || !really_fails, "seed {seed}: {}", trial.read("run.sh"));
        verdicts.insert(is_found);
    }
    assert_eq!(verdicts.len(), 2, "the programs must include broken and correct ones");
}
