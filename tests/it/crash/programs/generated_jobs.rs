//! The kill test gives the right verdict on generated jobs that resume after a crash.
//!
//! The right verdict is computed without `beach-crash`: the job stops itself before each of its
//! changes in turn, runs again to its end, and is checked. `BEACH_JOBS=100..200` selects other seeds,
//! and `BEACH_JOB_PAUSE=3` lets each job pause once for that many seconds.

use beachdb::lab::SeededRng;

use super::{Trial, repeat_command};
use crate::support::{by_tier, chosen_seeds};

/// In the scripts, `@` precedes each change. The job exits with 9 at the change that `STOP` numbers.
const STOP: &str = "[ $((STOP -= 1)) != 0 ] || exit 9;";

const SETUP: &str = "mkdir rows; : > out; echo 0 > position";

/// A way to store the rows. Row `$n` is the three digits in `$row`.
#[derive(Clone, Copy)]
struct Storage {
    write: &'static str,
    /// Prints the number of stored rows.
    count: &'static str,
    /// Removes whatever follows row `$n`.
    cut: &'static str,
}

const APPENDED: Storage = Storage {
    write: "@ printf $row >> out",
    count: "echo $(($(wc -c < out) / 3))",
    cut: "@ truncate -s $((n * 3)) out",
};
const FILE_EACH: Storage = Storage {
    write: "@ { @ printf $row; } > rows/$row",
    count: "ls rows | wc -l",
    cut: "@ rm -f rows/$((n + 101))",
};
const STORAGES: [Storage; 5] = [
    APPENDED,
    Storage { write: "old=$(cat out); @ { @ printf $old$row; } > out", ..APPENDED },
    Storage { write: "@ { @ cat out; @ printf $row; } > new; @ mv new out", ..APPENDED },
    FILE_EACH,
    Storage { write: "@ { @ printf $row; } > new; @ mv new rows/$row", ..FILE_EACH },
];

const SAVES: [&str; 2] =
    ["@ { @ echo $n; } > position", "@ { @ echo $n; } > next; @ mv next position"];

/// The commands that take and release a lock.
const LOCKS: [[&str; 2]; 6] = [
    ["", ""],
    ["", ""],
    ["@ exec 8> lock; flock -n 8", ""],
    ["@ { @ echo $$; } > pid", "@ rm pid"],
    ["@ mkdir -p lock", "@ rmdir lock"],
    ["@ mkdir lock", "@ rmdir lock"],
];

/// The job's last command, and the test with which the check recognises a finished job.
const ENDINGS: [[&str; 2]; 2] = [
    ["@ : >> finished", "[ -e finished ]"],
    ["@ echo finished", "grep -q finished $BEACH_PRINTED"],
];

struct Job {
    script: String,
    check: String,
}

fn generate(seed: u64) -> Job {
    let mut rng = SeededRng::new(seed, 0);
    let row_count = rng.one_of(&[2, 3, 6, 12]);
    let Storage { write, count, cut } = rng.one_of(&STORAGES);
    let save = rng.one_of(&SAVES);
    let [position, save_before, save_after] = rng.one_of(&[
        ["cat position", save, ""],
        ["cat position", "", save],
        ["cat position", "", save],
        [count, "", ""],
    ]);
    let cut = rng.one_of(&["", cut]);
    let [lock, unlock] = rng.one_of(&LOCKS);
    let greeting = rng.one_of(&["", "echo starting", "echo starting >&2"]);
    let report = rng.one_of(&["", "echo saved $n"]);
    let pause = rng.one_of(&["", "[ $STOP -gt -1000 ] || sleep 0.02"]);
    let [finish, is_finished] = rng.one_of(&ENDINGS);
    let long_pause = "[ $STOP -gt -1000 ] || sleep ${BEACH_JOB_PAUSE:-0}";
    let pause_after_row = format!("[ $n != 1 ] || {long_pause}");
    let [pause_at_start, pause_after_row, pause_at_end] =
        rng.one_of(&[[long_pause, "", ""], ["", &pause_after_row, ""], ["", "", long_pause]]);

    // Only the kill test leaves `STOP` unset, so the job pauses only there.
    let script = format!(
        "set -e
        : ${{STOP=-1000}}
        {greeting}
        {lock}
        {pause_at_start}
        n=$(($({position}) + 0))
        {cut}
        while [ $n -lt {row_count} ]; do
            n=$((n + 1))
            row=$((n + 100))
            {save_before}
            {write}
            {save_after}
            {report}
            {pause}
            {pause_after_row}
        done
        {pause_at_end}
        {unlock}
        {finish}"
    );
    let expected: String = (1..=row_count).map(|n| (n + 100).to_string()).collect();
    let check = format!(
        r#"! {is_finished} || [ "$(cat out rows/* 2> /dev/null | tr '\0' _)" = {expected} ]"#
    );
    Job { script: script.replace('@', STOP), check }
}

/// Whether the job fails or leaves a wrong result, after a stop before any of its changes.
fn is_faulty(trial: &Trial) -> bool {
    let search = format!(
        "export BEACH_PRINTED=printed
        for stop in $(seq 1000); do
            mkdir $stop; cd $stop; {SETUP}
            STOP=$stop sh ../run.sh > printed
            status=$?
            if STOP=0 sh ../run.sh >> printed && sh ../check.sh; then verdict=safe; else verdict=faulty; fi
            case $status.$verdict in
                9.safe) cd .. ;;
                9.faulty | 0.safe) echo $verdict; exit 0 ;;
                *) echo 'the job is wrong without a stop'; exit 1 ;;
            esac
        done
        exit 1"
    );
    trial.run(&search, 0).0 == "faulty\n"
}

/// Asserts the verdict on one job, and returns whether the job is faulty.
fn check_job(seed: u64) -> bool {
    let job = generate(seed);
    let trial = Trial::empty();
    trial.write("run.sh", &job.script);
    trial.write("check.sh", &job.check);
    let test = format!(
        "beach-crash run --dir d --seed {seed} --cycles 12 --setup '{SETUP}' --check 'sh check.sh' -- sh run.sh"
    );

    if !is_faulty(&trial) {
        assert_eq!(trial.run(&test, 0).1, "", "seed {seed}");
        return false;
    }

    let (_, err) = trial.run(&test, 7);
    assert!(err.contains("the first start, killed at"), "seed {seed}: {err}");
    trial.run(repeat_command(&err), 7);
    true
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn every_generated_job_gets_its_computed_verdict() {
    let seeds = chosen_seeds("BEACH_JOBS", 0..by_tier(12, 60));

    // Jobs with a long pause mostly sleep, so many of them run at once.
    let group_size = if std::env::var_os("BEACH_JOB_PAUSE").is_some() { 25 } else { 3 };
    let mut faulty_count = 0;
    for group in seeds.chunks(group_size) {
        std::thread::scope(|scope| {
            let tests: Vec<_> = group.iter().map(|seed| scope.spawn(|| check_job(*seed))).collect();
            for test in tests {
                faulty_count += usize::from(test.join().expect("the right verdict"));
            }
        });
    }

    println!("{} jobs, of which {faulty_count} are faulty", seeds.len());
    let has_both_kinds = faulty_count > 0 && faulty_count < seeds.len();
    assert!(has_both_kinds || seeds.len() < 12);
}
