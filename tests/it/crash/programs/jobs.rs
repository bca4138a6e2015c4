//! What the kill test claims about a job.

use super::{HAS_ROW, Trial, repeat_command, with_growing_wait};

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
fn damage_after_the_restart_names_the_kill_and_keeps_the_data() {
    let trial = Trial::empty();
    let (_, err) = trial.test(&format!("--dir d {NO_DUPLICATES}"), &import("", 3, "echo saved"), 7);

    assert!(err.contains("the first start, killed at the system call openat (new)"), "{err}");
    assert_eq!(trial.run("cat d.failed/1/out d.failed/2/out", 0).0, "101\n101\n102\n103\n");
    trial.run(repeat_command(&err), 7);
}

#[test]
fn a_check_that_rejects_two_undisturbed_runs_gets_no_verdict() {
    let options = format!("--dir d {NO_DUPLICATES}");
    let (_, err) = Trial::empty().test(&options, "echo row >> out; echo saved", 4);
    assert!(err.contains("also after 2 runs without a kill"), "{err}");
}

/// The dump skips an unfinished last line, but the restart appends its next record to that line.
#[test]
fn a_dump_that_fails_after_the_restart_is_a_violation() {
    let options =
        r#"--dir d --setup ': > db' --dump '! grep -q kk db && head -n $(wc -l < db) db'"#;
    let script = r"say k $BEACH_SEED; printf k >> db; printf '\t%s\n' $BEACH_SEED >> db; echo ok";
    let (_, err) = Trial::empty().test(options, script, 7);
    assert!(err.contains("the first start, killed") && err.contains("cannot be read"), "{err}");
}

#[test]
fn a_finished_job_passes_and_a_stale_lock_is_a_violation() {
    let options = format!("--dir d --cycles 6 {NO_DUPLICATES}");
    let cut = "[ $n = 3 ] || truncate -s $((n * 4)) out";
    let (objects, err) = Trial::empty().test(&options, &import(cut, 3, "echo saved"), 0);
    assert_eq!(err, "");
    assert_eq!(objects.last().expect("a summary")["exited"], true);

    let locking = import(&format!("mkdir lock || exit 0; {cut}"), 3, "echo saved");
    let (_, err) = Trial::empty().test(&options, &format!("{locking}; rmdir lock"), 7);
    assert!(err.contains("without doing its work"), "{err}");
}

#[test]
fn the_summary_says_that_a_program_never_exited() {
    let trial = Trial::empty();
    trial.script("while echo row >> log; do echo saved; done");
    let (out, _) = trial
        .run(&format!("beach-crash run --no-trace --seed 1 --cycles 2 {HAS_ROW} -- sh w.sh"), 0);
    assert!(out.contains("the program never exited"), "{out}");
}

/// The cycles finish this job piece by piece, so the program does exit during the test.
#[test]
fn the_summary_says_that_a_program_was_tested_as_a_service() {
    let mut limit = String::new();
    let out = with_growing_wait(1.0, 0, "tested as a service", |wait| {
        limit = format!("--wait ({wait} s)");
        let options = format!("--dir d --wait {wait} --cycles 2 --check '! grep -s . begun'");
        Trial::empty().attempt(&options, "[ ! -e begun ] || exit 0; : > begun; sleep 600")
    });
    assert!(out.contains(&limit), "{out}");

    let trial = Trial::empty();
    trial.script(": > begun");
    let (out, _) =
        trial.run("beach-crash run --seed 1 --cycles 2 --check '! grep -s . begun' -- sh w.sh", 0);
    assert!(!out.contains("service") && out.contains("at each kind of step"), "{out}");
}

/// Returns a job that runs `action` in the first start after the kill at its write.
fn with_odd_start(action: &str) -> String {
    format!("[ -e new -o -e total -o ! -e ../odd ] || {action}; echo 1 > new; mv new total")
}

/// The check marks the odd start, so that the job itself makes no call for that.
const MARKS_ODD_START: &str = "--dir d --check '[ ! -e new ] || : > ../odd; [ -e new -o -e total ] || rm -f ../odd; ! grep -s garbled total'";

#[test]
fn one_start_that_does_no_work_hides_no_step() {
    let (objects, _) =
        Trial::empty().test(&format!("--cycles 2 {MARKS_ODD_START}"), &with_odd_start("exit 0"), 0);
    assert_eq!(objects.last().expect("a summary")["first_start_kills"], 3);
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn a_start_that_outlasts_the_wait_gives_no_verdict() {
    let options = format!("--wait 8 {MARKS_ODD_START}");
    let (_, err) = Trial::empty().test(&options, &with_odd_start("sleep 600"), 4);
    assert!(err.contains("too slow to reach a step"), "{err}");
}

/// The fault comes after a pause that is longer than the start of a service may have.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn a_pause_hides_no_later_step_of_a_job() {
    let options = "--dir d --cycles 1 --setup 'echo 0 > report' --check 'test -s report'";
    let (_, err) = Trial::empty().test(options, ": > log; echo begun; sleep 3; echo 1 > report", 7);
    assert!(err.contains("the first start, killed at the system call write (report)"), "{err}");
}

#[test]
fn pipes_between_a_jobs_processes_add_no_kills() {
    let kill_count = |prologue: &str| {
        let job = format!("{prologue}; echo 1 > new; {prologue}; mv new total");
        let (objects, _) = Trial::empty().test("--cycles 1 --check '! grep -sv 1 total'", &job, 0);
        objects.last().expect("a summary")["first_start_kills"].as_u64()
    };
    assert_eq!(kill_count("x=$(echo a | cat | cat)"), kill_count(":"));
}

/// The job's check looks only at the final result, which the planned kills reach piece by piece.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn a_job_that_finishes_in_a_late_cycle_gets_its_verdict() {
    let check = "[ ! -e finished ] || ! sort out | uniq -d | grep .";
    let options = format!("--dir d --kill-at 2:openat:2 --setup 'echo 0 > done' --check '{check}'");
    let script = import("", 10, "echo saved") + "; : > finished";

    let trial = Trial::empty();
    let (_, err) = trial.test(&options, &script, 7);
    assert!(err.contains("then cycle") && err.contains("earlier starts"), "{err}");
    trial.run(repeat_command(&err), 7);
}

#[test]
fn the_control_has_as_many_runs_as_the_failed_history() {
    let options = "--dir d --setup ': > log' --check '[ $(wc -l < log) -lt 4 ]'";
    let (_, err) = Trial::empty().test(
        &format!("{options} --kill-at 0:write:1,1:any:1"),
        "echo run >> log",
        4,
    );
    assert!(err.contains("also after 8 runs without a kill"), "{err}");
}
