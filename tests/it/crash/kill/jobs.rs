//! What the kill test claims about a job.

use super::{repeat_command, with_growing_wait};
use crate::support::TestDir;

pub(super) const NO_DUPLICATES: &str =
    "--setup 'echo 0 > done; : > out' --check '! sort out | uniq -d | grep .'";

/// Returns a job that appends a row, saves its position, and then runs `after_row`. A kill between
/// the first two steps repeats a row, unless `prologue` cuts the output back.
pub(super) fn import(prologue: &str, row_count: u64, after_row: &str) -> String {
    format!(
        "n=$(cat done); {prologue}
        while [ $n -lt {row_count} ]; do
            n=$((n + 1)); echo $((n + 100)) >> out; echo $n > new; mv new done; {after_row}
        done"
    )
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
