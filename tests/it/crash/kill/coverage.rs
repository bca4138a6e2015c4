//! Which states get a restart, and what the summary says about them.

use super::{HAS_ROW, SAFE_APPEND};
use crate::support::TestDir;

/// The functions of a toy database, all of whose writes look alike. A transaction has three states.
const DATABASE: &str = r#"get() { sed -n "s/^$1 //p" db | tail -n 1; }
    commit() { : > journal; printf '%s\n' "$@" >> db; rm journal; }"#;

/// Each start notes in a file outside how many rows it has found.
#[test]
fn every_state_gets_one_restart_before_any_second_kill_and_the_summary_counts_them() {
    let job = "n=$(wc -l < log); echo $n >> ../starts; while [ $((n += 1)) -le 12 ]; do echo row >> log; done";
    let options =
        "--dir d --ignore starts --cycles 3 --setup ': > log' --check '! grep -v row log'";
    let trial = TestDir::new();
    let out = trial.attempt_kill_test(options, job).out;

    // The restart on n rows passes through 11 - n states before its last.
    let expected = "one kill: restarted on all 12 states; two kills: judged all 55 states, and restarted on 2\n";
    assert!(
        out.starts_with(expected) && out.ends_with("passed each time after the kills\n"),
        "{out}"
    );
    trial.sh("head -n 13 starts | sort -n > found; seq 0 12 | cmp - found", 0);
}

/// Only one step is not idempotent, and only a restart on one of its states can show that.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn a_step_that_looks_like_all_others_is_found_wherever_it_is() {
    for step in [6, 17] {
        let job = format!(
            r#"{DATABASE}; n=$(get step)
            while [ $((n += 1)) -le 20 ]; do
                if [ $n = {step} ]; then commit "sum $(($(get sum) + 1))"; else commit "setting on"; fi
                commit "step $n"
            done; echo finished"#
        );
        let options = r#"--setup 'echo step 0 > db' --check '! grep -q finished $BEACH_PRINTED || ! grep "sum 2" db'"#;
        let (_, err) = TestDir::new().kill_test(options, &job, 7);
        assert_eq!(err.matches(" start, killed ").count(), 1, "{err}");
    }
}

/// The recovery puts an item back in two transactions, whose calls are those of any other transaction.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn a_recovery_that_looks_like_other_work_is_killed() {
    let job = format!(
        r#"{DATABASE}
        if [ $(get working) = 1 ]; then commit "working 0"; commit "todo $(($(get todo) + 1))"; fi
        while [ $(get todo) != 0 ]; do
            commit "todo $(($(get todo) - 1))" "working 1"; commit "working 0" "done $(($(get done) + 1))"
        done"#
    );
    let trial = TestDir::new();
    trial.file(
        "check.sh",
        format!("{DATABASE}; [ $(($(get todo) + $(get working) + $(get done))) = 6 ]"),
    );
    let options =
        r#"--cycles 0 --setup 'printf "todo 6\nworking 0\ndone 0\n" > db' --check 'sh check.sh'"#;
    let (_, err) = trial.kill_test(options, &job, 7);
    assert!(err.contains("then the next start, killed at"), "{err}");
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn a_limit_that_leaves_states_out_names_the_cycles_that_complete_them() {
    let job = "n=0; while [ $((n += 1)) -le 80 ]; do echo row >> log; done";
    let options = "--setup ': > log' --check '! grep -qv row log'";
    let out = TestDir::new().attempt_kill_test(&format!("--cycles 0 {options}"), job).out;
    assert!(out.starts_with("one kill: judged all 80 states, and restarted on 62;"), "{out}");

    let advice = "18 states of the first run got no restart; to restart on all of them, give ";
    let cycles = out.lines().find_map(|line| line.strip_prefix(advice)).expect("the advice");
    let (objects, _) = TestDir::new().kill_test(&format!("{cycles} {options}"), job, 0);
    let summary = objects.last().expect("a summary");
    assert!(
        summary["first_start_restarts"] == 80 && summary["cycles_to_complete"].is_null(),
        "{summary}"
    );
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn the_judging_of_a_long_run_is_limited_only_if_each_state_needs_a_command() {
    let rows = "n=0; while [ $((n += 1)) -le 1500 ]; do echo row >> log; done";
    let options = "--cycles 0 --setup ': > log' --check '! grep -qv row log'";
    let out = TestDir::new().attempt_kill_test(options, rows).out;
    assert!(out.starts_with("one kill: judged 1,00") && out.contains(" of 1,500 states"), "{out}");

    let notes =
        "say a 1; beach put a 1; echo ok; n=0; while [ $((n += 1)) -le 1500 ]; do echo note; done";
    let out = TestDir::new().attempt_kill_test("--cycles 0 --db db", notes).out;
    assert!(out.starts_with("one kill: judged all 1,5"), "{out}");
}

/// The service ignores its log at its start, so its next save drops those rows. It saves after 3,000 steps,
/// and the limit of 10,000 steps ends its run.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_restarted_service_reaches_its_periodic_save() {
    let service = r#"rows=$(cat saved); n=0
        while :; do
            row=$BEACH_SEED.$((n += 1)); echo $row >> log; rows="$rows $row"; echo $row
            [ $((n % 1500)) != 0 ] || { printf '%s\n' $rows > new; mv new saved; : > log; }
        done"#;
    let options = "--service --wait 600 --cycles 0 --setup ': > saved; : > log' --check 'cat saved log > all; ! grep -m 1 -vxFf all $BEACH_PRINTED'";
    let (_, err) = TestDir::new().kill_test(options, service, 7);
    assert!(err.contains("the first start, killed at the end of its time"), "{err}");
}

#[test]
fn parallel_work_and_random_names_do_not_multiply_the_restarts() {
    let restart_count = |name: &str, separator: &str| {
        let job = format!(
            "page() {{ {name}; echo 1 > $name; mv $name $1; }}
            for page in home news shop; do page $page {separator} done; wait; {SAFE_APPEND}"
        );
        let (objects, _) = TestDir::new().kill_test(&format!("--cycles 0 {HAS_ROW}"), &job, 0);
        objects.last().expect("a summary")["restarts"].as_u64()
    };
    let random = "read name < /proc/sys/kernel/random/uuid";
    assert_eq!([restart_count("name=$1.new", ";"), restart_count(random, "&")], [Some(12); 2]);
}

/// Each record has the large file, so only the first four fit into the memory for the records of restarts.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_restart_whose_record_was_not_kept_is_recorded_again() {
    let options =
        "--cycles 0 --setup ': > log; yes | head -c 60000000 > large' --check '! grep -v row log'";
    let job = "for n in 1 2 3 4 5 6 7; do echo row >> log; done";
    let (objects, _) = TestDir::new().kill_test(options, job, 0);
    let summary = objects.last().expect("a summary");
    assert!(summary["two_kill_states"] == 42 && summary["two_kill_judged"] == 42, "{summary}");
}
