//! What the kill test claims about a job, and about a run that had too little time.

use super::{Trial, repeat_command, with_growing_wait};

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

#[test]
fn without_a_directory_earlier_kills_are_only_suspected() {
    let (_, err) = Trial::empty().test(
        &format!("{NO_DUPLICATES} --kill-at 0:openat:2,1:any:1"),
        &import("", 3, ""),
        4,
    );
    assert!(err.contains("earlier kills may be the cause") && err.contains("--dir"), "{err}");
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
fn a_finished_job_passes_and_only_a_stale_lock_gets_the_warning() {
    let options = format!("--dir d --cycles 6 {NO_DUPLICATES}");
    let cut = "[ $n = 3 ] || truncate -s $((n * 4)) out";
    let (objects, err) = Trial::empty().test(&options, &import(cut, 3, "echo saved"), 0);
    assert_eq!(err, "");
    assert_eq!(objects.last().expect("a summary")["exited"], true);

    let locking = import(&format!("mkdir lock || exit 0; {cut}"), 3, "echo saved");
    let (_, err) = Trial::empty().test(&options, &format!("{locking}; rmdir lock"), 0);
    assert!(err.contains("without doing any work"), "{err}");
}

#[test]
fn the_summary_says_that_a_program_never_exited() {
    let trial = Trial::empty();
    trial.script("while echo row >> log; do echo saved; done");
    let (out, _) = trial.run("beach-crash run --seed 1 --cycles 2 --check true -- sh w.sh", 0);
    assert!(out.contains("the program never exited"), "{out}");
}

/// The cycles finish this job piece by piece, so the program does exit during the test.
#[test]
fn the_summary_says_that_a_program_was_tested_as_a_service() {
    let mut limit = String::new();
    let out = with_growing_wait(1.0, 0, "tested as a service", |wait| {
        limit = format!("--wait ({wait} s)");
        let options = format!("--dir d --wait {wait} --cycles 2 --check true");
        Trial::empty().attempt(&options, "[ ! -e begun ] || exit 0; : > begun; sleep 600")
    });
    assert!(out.contains(&limit), "{out}");

    let trial = Trial::empty();
    trial.script(": > begun");
    let (out, _) =
        trial.run("beach-crash run --seed 1 --dir d --cycles 2 --check true -- sh w.sh", 0);
    assert!(!out.contains("service") && out.contains("at each kind of step"), "{out}");
}

/// Returns a job that runs `action` in the first start after the kill at its write.
fn with_odd_start(action: &str) -> String {
    format!("[ -e new -o -e total -o ! -e ../odd ] || {action}; echo 1 > new; mv new total")
}

/// The check marks the odd start, so that the job itself makes no call for that.
const MARKS_ODD_START: &str =
    "--dir d --check '[ ! -e new ] || : > ../odd; [ -e new -o -e total ] || rm -f ../odd'";

/// The cycles get the seeds 1 and 2, and the job does nothing in them. They therefore leave no step
/// untried, wherever their kills land.
#[test]
fn the_summary_claims_no_step_that_was_skipped() {
    let options = format!("--seed 1 --cycles 2 --require-complete {MARKS_ODD_START}");
    let test = format!("beach-crash run {options} -- sh w.sh");
    let trial = Trial::empty();
    trial.script(&format!("[ $BEACH_SEED -gt 2 ] || exit 0; {}", with_odd_start("exit 0")));
    let (out, _) = trial.run(&test, 0);
    assert!(out.contains("did not occur again") && !out.contains("each kind"), "{out}");
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn a_start_that_outlasts_the_wait_makes_the_test_incomplete() {
    let options = format!("--cycles 30 --wait 8 --require-complete {MARKS_ODD_START}");
    let (objects, err) = Trial::empty().test(&options, &with_odd_start("sleep 600"), 4);
    assert!(err.contains("did not reach them in time") && err.contains("incomplete"), "{err}");
    assert_eq!(objects.last().expect("a summary")["search_complete"], false);
}

#[test]
fn too_few_cycles_fail_only_a_test_that_must_be_complete() {
    let job = "echo 1 > new; mv new total; echo saved";
    let options = "--dir d --check true --cycles";
    Trial::empty().test(&format!("{options} 2"), job, 0);
    let (_, err) = Trial::empty().test(&format!("{options} 2 --require-complete"), job, 4);
    assert!(err.contains("raise --cycles"), "{err}");

    // Half of the cycles aim at an untried step, and the job has fewer than ten kinds.
    let (objects, _) = Trial::empty().test(&format!("{options} 120 --require-complete"), job, 0);
    assert_eq!(objects.last().expect("a summary")["search_complete"], true);
}

/// The fault comes after a pause that is longer than the start of a service may have.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn a_pause_hides_no_later_step_of_a_job() {
    let options = "--dir d --cycles 1 --setup 'echo 0 > report' --check 'test -s report'";
    let (_, err) = Trial::empty().test(options, ": > log; echo begun; sleep 3; echo 1 > report", 7);
    assert!(err.contains("the first start, killed at the system call write (d/report)"), "{err}");
}

#[test]
fn pipes_between_a_jobs_processes_add_no_kills() {
    let kill_count = |prologue: &str| {
        let job = format!("{prologue}; echo 1 > new; {prologue}; mv new total");
        let (objects, _) = Trial::empty().test("--dir d --cycles 1 --check true", &job, 0);
        objects.last().expect("a summary")["first_start_kills"].as_u64()
    };
    assert_eq!(kill_count("x=$(echo a | cat | cat)"), kill_count(":"));
}

#[test]
fn the_terminal_says_that_the_test_waits_for_an_exit() {
    use crate::cli::terminal;

    if !terminal::is_available() {
        return;
    }
    let trial = Trial::empty();
    let mut command =
        trial.shell("beach-crash run --dir d --cycles 1 --check true -- touch a > out");
    command.env("TERM", "xterm");
    let (_, shown) = terminal::run(command);
    assert!(shown.contains("waiting up to 30 s for the program to exit"), "{shown}");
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
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn with_a_duration_the_kills_come_before_the_restarts() {
    let options = "--dir d --duration 20 --setup 'date > state' --check 'test -s state'";
    let script = "echo $$ > pid; echo started; while sleep 2; do date > state; echo saved; done";
    Trial::empty().test(options, script, 7);
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn a_short_duration_gives_no_verdict_only_if_no_kill_reached_the_work() {
    let options = "--dir d --duration 4 --check true";
    let work = "while echo row >> log; do sleep 0.02; done";
    let (_, err) = Trial::empty().test(options, &format!("echo $$ > pid; sleep 20; {work}"), 4);
    assert!(err.contains("the time ended before"), "{err}");

    let (_, err) = Trial::empty().test(options, work, 0);
    assert!(err.contains("raise --duration"), "{err}");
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

/// The kills without a restart need more than their half of the time.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn a_job_gets_its_restarts_even_if_its_kills_use_up_their_time() {
    let options = "--dir d --duration 12 --check '[ ! -e finished ] || [ -s a ]'";
    let script =
        "[ -e a ] || echo 1 > a; sleep 1; for f in g h i j k l; do echo 1 > $f; done; : > finished";
    Trial::empty().test(options, script, 7);
}
