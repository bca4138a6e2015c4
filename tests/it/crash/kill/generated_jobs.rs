//! The kill test gives the right verdict on generated jobs that resume after a crash.
//!
//! The right verdict is computed without `beach-crash`: the job stops itself before each of its
//! changes in turn, does the same in its restart, runs again to its end, and must then have its whole result.
//! `BEACH_JOBS=100..200` selects other seeds.

use beachdb::lab::SeededRng;

use super::repeat_command;
use crate::support::{TestDir, by_tier, chosen_seeds};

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

const SAVES: [&str; 3] = [
    "@ { @ echo $n; } > position",
    "@ { @ echo $n; } > next; @ mv next position",
    "read name < /proc/sys/kernel/random/uuid; @ { @ echo $n; } > tmp.$name; @ mv tmp.$name position",
];

/// A log has no bearing on the result.
const LOG: &str = "@ echo started >> job.log";

/// The functions of a database, all of whose transactions make the same calls.
const DATABASE: &str = r#"get() { sed -n "s/^$1 //p" out | tail -n 1; }
    put() { @ : > journal; @ printf '%s %s\n' $* >> out; @ rm journal; }"#;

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

/// Removes the surplus of [`APPENDED`] by rewriting the file in place, which only a restart does.
const REWRITING_CUT: &str = r#"if [ $(wc -c < out) -gt $((n * 3)) ]; then
    old=$(head -c $((n * 3)) out); @ { @ printf "$old"; } > out
fi"#;

struct Job {
    script: String,
    /// Succeeds if the job has claimed to be finished.
    is_finished: &'static str,
    /// Succeeds if the files have the whole result.
    has_result: String,
    /// The number of stops that the job's bug needs, if the job was built to have one, or 0 for its twin.
    intended_stops: Option<u64>,
}

/// The parts of a job that stores numbered rows.
struct RowJob {
    row_count: u64,
    position: &'static str,
    cut: &'static str,
    /// The commands for one row.
    body: String,
}

fn generate(seed: u64) -> Job {
    let mut rng = SeededRng::new(seed, 0);
    let is_faulty = (seed / 6).is_multiple_of(2);
    let intended = |stop_count| Some(if is_faulty { stop_count } else { 0 });
    let atomic_save = rng.one_of(&SAVES[1..]);
    let safe = RowJob {
        row_count: rng.one_of(&[3, 4, 5]),
        position: "cat position",
        cut: APPENDED.cut,
        body: format!("{}; {atomic_save}", APPENDED.write),
    };

    match seed % 6 {
        0 => Job { intended_stops: intended(1), ..pipeline(&mut rng, is_faulty) },
        // One late row saves its position first. All rows make the same calls.
        1 => {
            let late_row = if is_faulty { safe.row_count - rng.below(2) } else { 0 };
            let body = format!(
                "saved=$((n - (n != {late_row}))); @ {{ @ echo $saved; }} > next; @ mv next position; {}",
                safe.body
            );
            Job {
                intended_stops: intended(1),
                ..assemble(&mut rng, &RowJob { body, ..safe }, LOCKS[0])
            }
        }
        2 => {
            let cut = if is_faulty { REWRITING_CUT } else { APPENDED.cut };
            Job {
                intended_stops: intended(2),
                ..assemble(&mut rng, &RowJob { cut, ..safe }, LOCKS[0])
            }
        }
        3 => Job { intended_stops: intended(2), ..queue(&mut rng, is_faulty) },
        4 => Job { intended_stops: intended(1), ..cron_job(&mut rng, is_faulty) },
        _ => {
            let Storage { write, count, cut } = rng.one_of(&STORAGES);
            let save = rng.one_of(&SAVES);
            let [position, before, after] = rng.one_of(&[
                ["cat position", save, ""],
                ["cat position", "", save],
                ["cat position", "", save],
                [count, "", ""],
            ]);
            let parts = RowJob {
                row_count: rng.one_of(&[2, 3, 4]),
                position,
                cut: rng.one_of(&["", cut]),
                body: format!("{before}\n{write}\n{after}"),
            };
            let lock = rng.one_of(&LOCKS);
            assemble(&mut rng, &parts, lock)
        }
    }
}

fn assemble(rng: &mut SeededRng, parts: &RowJob, [lock, unlock]: [&str; 2]) -> Job {
    let RowJob { row_count, position, cut, body } = parts;
    let greeting = rng.one_of(&["", "echo starting", "echo starting >&2", LOG]);
    let report = rng.one_of(&["", "echo saved $n"]);
    let [finish, is_finished] = rng.one_of(&ENDINGS);
    let script = format!(
        "{greeting}
        {lock}
        n=$(($({position}) + 0))
        {cut}
        while [ $n -lt {row_count} ]; do
            n=$((n + 1))
            row=$((n + 100))
            {body}
            {report}
        done
        {unlock}
        {finish}"
    );
    let expected: String = (1..=*row_count).map(|n| (n + 100).to_string()).collect();
    let has_result = format!(r#"[ "$(cat out rows/* 2> /dev/null | tr '\0' _)" = {expected} ]"#);
    Job { script, is_finished, has_result, intended_stops: None }
}

/// Returns a loop of identical commands, which all append to one file. The faulty form adds 1 to a total,
/// and so repeats that after a stop. Its twin sets the total.
fn pipeline(rng: &mut SeededRng, is_faulty: bool) -> Job {
    let order_count = rng.one_of(&[2, 3, 4]);
    let mut steps = vec!["put order $n"; rng.one_of(&[2, 3, 4])];
    let count = if is_faulty { "put total $(($(get total) + 1))" } else { "put total $n" };
    steps.insert(rng.below(steps.len() as u64 + 1) as usize, count);

    let body = format!(
        "n=$(($(get done) + 0))
        while [ $n -lt {order_count} ]; do n=$((n + 1)); {}; put done $n; done",
        steps.join("; ")
    );
    database_job(&body, order_count)
}

/// Returns a worker that first puts an unfinished item back. The faulty form needs two transactions for that.
fn queue(rng: &mut SeededRng, is_faulty: bool) -> Job {
    let item_count = rng.one_of(&[2, 3]);
    let between = if is_faulty { "; put" } else { "" };
    let body = format!(
        r#"[ "$(get working)" != 1 ] || {{ put working 0{between} taken $(($(get taken) - 1)); }}
        while [ $(($(get taken) + 0)) -lt {item_count} ]; do
            put taken $(($(get taken) + 1)) working 1
            put working 0 total $(($(get total) + 1))
        done"#
    );
    database_job(&body, item_count)
}

fn database_job(body: &str, total: u64) -> Job {
    let [finish, is_finished] = ENDINGS[1];
    let get = DATABASE.lines().next().expect("two functions");
    Job {
        script: format!("{DATABASE}\n{body}\n{finish}"),
        is_finished,
        has_result: format!(r#"{get}; [ "$(get total)" = {total} ]"#),
        intended_stops: None,
    }
}

/// Returns a job that exits with 0 if it is locked. Only the faulty form's lock outlives its process.
fn cron_job(rng: &mut SeededRng, is_faulty: bool) -> Job {
    let [lock, unlock] = if is_faulty { LOCKS[5] } else { LOCKS[2] };
    let log = rng.one_of(&[LOG, LOG, "echo started"]);
    let once = rng.one_of(&["", "[ ! -s out ] || exit 0"]);
    let excuse = rng.one_of(&[":", "echo locked"]);
    let [finish, is_finished] = ENDINGS[1];
    let script = format!(
        "{log}; {once}
        {lock} || {{ {excuse}; exit 0; }}
        @ {{ @ echo 101; }} > new; @ mv new out
        {unlock}
        {finish}"
    );
    Job { script, is_finished, has_result: "grep -qx 101 out".to_owned(), intended_stops: None }
}

/// Returns the fewest stops after which the job fails or leaves a wrong result, or 0 if two do no harm.
fn harmful_stop_count(trial: &TestDir) -> u64 {
    // `stop FROM TO N` copies a directory, and lets the job stop there before its N-th change. It fails if
    // the job has no such change. The lines that the job has printed are among the files.
    let search = format!(
        r#"export BEACH_PRINTED=printed
        stop() {{ cp -R $1 $2; (cd $2; STOP=$3 sh ../run.sh >> printed; [ $? = 9 ]); }}
        is_new() {{ sum=$(cd $1; {{ grep -c finished printed; find . ! -name 'tmp.*' | sort; grep -ra --exclude=printed --exclude=job.log --exclude='tmp.*' '' | sort; }} | cksum)
            ! grep -qx "$sum" seen && echo "$sum" >> seen; }}
        recovers() {{ rm -rf last; cp -R $1 last; (cd last; STOP=0 sh ../run.sh >> printed && sh ../result.sh); }}

        : > seen; mkdir 0; (cd 0; {SETUP}; : > printed)
        recovers 0 || {{ echo 'the job is wrong without a stop'; exit 1; }}
        i=1; while stop 0 $i $i; do
            if is_new $i; then firsts="$firsts $i"; recovers $i || {{ echo 1; exit; }}; fi
            i=$((i + 1))
        done
        for i in $firsts; do
            j=1; while stop $i $i.$j $j; do
                ! is_new $i.$j || recovers $i.$j || {{ echo 2; exit; }}
                j=$((j + 1))
            done
        done
        echo 0"#
    );
    trial.sh(&search, 0).out.trim().parse().expect("a number")
}

/// Asserts the verdict on one job, and returns whether the job is faulty.
fn check_job(seed: u64) -> bool {
    let job = generate(seed);
    let trial = TestDir::new();
    trial.file("run.sh", format!("set -e; : ${{STOP=0}}\n{}", job.script.replace('@', STOP)));
    trial.file("result.sh", &job.has_result);
    trial.file("check.sh", format!("{} || exit 0; {}", job.is_finished, job.has_result));
    let stop_count = harmful_stop_count(&trial);
    assert!(
        job.intended_stops.is_none_or(|it| it == stop_count),
        "seed {seed}: {stop_count} stops"
    );

    let test = format!(
        "beach-crash run --dir d --seed {seed} --setup '{SETUP}' --check 'sh check.sh' -- sh run.sh"
    );
    if stop_count == 0 {
        assert_eq!(trial.sh(&test, 0).err, "", "seed {seed}");
        return false;
    }

    let err = trial.sh(&test, 7).err;
    assert!(err.matches(" start, killed ").count() as u64 <= stop_count, "seed {seed}: {err}");
    trial.sh(repeat_command(&err), 7);
    true
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn every_generated_job_gets_its_computed_verdict() {
    let seeds = chosen_seeds("BEACH_JOBS", 0..by_tier(4, 72));
    let mut faulty_count = 0;
    for group in seeds.chunks(4) {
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
