//! What the kill test claims about a job.

use super::{repeat_command, with_growing_wait};
use crate::support::TestDir;

const NO_DUPLICATES: &str =
    "--setup 'echo 0 > done; : > out' --check '! sort out | uniq -d | grep .'";

/// Returns a job that appends a row, saves its position, and then runs `after_row`. A kill between
/// the first two steps repeats a row, unless `prologue` cuts the output back.
fn import(prologue: &str, row_count: u64, after_row: &str) -> String {
    format!(
        "n=$(cat done); {prologue}
        while [ $n -lt {row_count} ]; do
            n=$((n + 1)); echo $((n + 100)) >> out; echo $n > new; mv new done; {after_row}
        done"
    )
}

#[test]
fn corruption_after_the_restart_names_the_kill_and_keeps_the_data() {
    let trial = TestDir::new();
    let (_, err) =
        trial.kill_test(&format!("--dir d {NO_DUPLICATES}"), &import("", 3, "echo saved"), 7);

    assert!(err.contains("the first start, killed at the system call openat (new)"), "{err}");
    assert_eq!(trial.sh("cat d.failed/1/out d.failed/2/out", 0).out, "101\n101\n101\n102\n103\n");
    trial.sh(repeat_command(&err), 7);
}

#[test]
fn a_check_that_rejects_two_undisturbed_runs_gets_no_verdict() {
    let options = format!("--dir d {NO_DUPLICATES}");
    let (_, err) = TestDir::new().kill_test(&options, "echo row >> out; echo saved", 4);
    assert!(err.contains("also after 2 runs without a kill"), "{err}");
}

/// The dump skips an unfinished last line, but the restart appends its next record to that line.
#[test]
fn a_dump_that_fails_after_the_restart_is_a_violation() {
    let options =
        r#"--dir d --setup ': > db' --dump '! grep -q kk db && head -n $(wc -l < db) db'"#;
    let script = r"say k $BEACH_SEED; printf k >> db; printf '\t%s\n' $BEACH_SEED >> db; echo ok";
    let (_, err) = TestDir::new().kill_test(options, script, 7);
    assert!(err.contains("the first start, killed") && err.contains("cannot be read"), "{err}");
}

#[test]
fn a_finished_job_passes_and_a_stale_lock_is_a_violation() {
    let options = format!("--dir d --cycles 6 {NO_DUPLICATES}");
    let cut = "[ $n = 3 ] || truncate -s $((n * 4)) out";
    let (objects, err) = TestDir::new().kill_test(&options, &import(cut, 3, "echo saved"), 0);
    assert_eq!(err, "");
    assert_eq!(objects.last().expect("a summary")["exited"], true);

    let locking = import(&format!("mkdir lock || exit 0; {cut}"), 3, "echo saved");
    let (_, err) = TestDir::new().kill_test(&options, &format!("{locking}; rmdir lock"), 7);
    assert!(err.contains("without doing its work"), "{err}");
}

/// The job would rewrite `total` in place at its end.
#[test]
fn a_job_that_outlasts_the_wait_gets_no_verdict_and_both_remedies() {
    let options = "--setup 'echo 0 > total' --check 'test -s total'";
    for tracing in ["", "--no-trace"] {
        let script = "echo 1 > new; mv new total; sleep 600; echo 2 > total";
        let (_, err) =
            TestDir::new().kill_test(&format!("{options} {tracing} --wait 0.3"), script, 4);
        assert!(err.contains("raise --wait") && err.contains("add --service"), "{err}");
    }

    // The states so far are judged first.
    with_growing_wait(0.5, 7, "the check fails after this kill", |wait| {
        TestDir::new()
            .attempt_kill_test(&format!("{options} --wait {wait}"), "echo 1 > total; sleep 600")
    });
}

#[test]
fn a_restart_that_keeps_working_beyond_the_wait_gives_no_verdict() {
    let script = "[ ! -e new ] || while :; do echo waiting >> log; sleep 0.05; done
        echo 1 > new; mv new total";
    with_growing_wait(1.0, 4, "the job did not finish", |wait| {
        TestDir::new()
            .attempt_kill_test(&format!("--wait {wait} --check '! grep -sv 1 total'"), script)
    });
}

/// Each start does half of the work, so a third start rightly does nothing.
#[test]
fn a_job_that_works_in_batches_is_not_accused_of_giving_up() {
    let script = "for name in $(ls in | head -n 2); do mv in/$name out; done";
    let options =
        "--setup 'mkdir in out; cd in; touch a b c d' --check '[ $(find . -type f | wc -l) = 4 ]'";
    TestDir::new().kill_test(options, script, 0);
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn a_pause_hides_no_later_step_of_a_job() {
    let options = "--dir d --cycles 1 --setup 'echo 0 > report' --check 'test -s report'";
    let (_, err) =
        TestDir::new().kill_test(options, ": > log; echo begun; sleep 3; echo 1 > report", 7);
    assert!(err.contains("the first start, killed at the system call write (report)"), "{err}");
}

#[test]
fn pipes_and_temporary_files_add_no_states() {
    let state_count = |prologue: &str| {
        let job = format!("{prologue}; echo 1 > new; {prologue}; mv new total");
        let (objects, _) =
            TestDir::new().kill_test("--cycles 1 --check '! grep -sv 1 total'", &job, 0);
        objects.last().expect("a summary")["first_start_states"].as_u64()
    };
    assert_eq!(
        state_count("x=$(echo a | cat | cat); echo 1 > $TMPDIR/a; sync ."),
        state_count(":")
    );
}

/// The job's check looks only at the final result, which the planned kills reach piece by piece.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn a_job_that_finishes_in_a_late_cycle_gets_its_verdict() {
    let check = "[ ! -e finished ] || ! sort out | uniq -d | grep .";
    let options = format!("--dir d --kill-at 2:openat:2 --setup 'echo 0 > done' --check '{check}'");
    let script = import("", 10, "echo saved") + "; : > finished";

    let trial = TestDir::new();
    let (_, err) = trial.kill_test(&options, &script, 7);
    assert!(err.contains("then the next start") && err.contains("earlier starts"), "{err}");
    trial.sh(repeat_command(&err), 7);
}

#[test]
fn the_control_has_as_many_runs_as_the_failed_history() {
    let options = "--dir d --setup ': > log' --check '[ $(wc -l < log) -lt 4 ]'";
    let (_, err) = TestDir::new().kill_test(
        &format!("{options} --kill-at 0:write:1,1:any:1"),
        "echo run >> log",
        4,
    );
    assert!(err.contains("also after 8 runs without a kill"), "{err}");
}
