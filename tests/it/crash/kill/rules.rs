//! One real run for each rule of the verdict, which shows that the rule gets its facts and its controls.
//! The table in `src/crash/tester/kill/verdict/tests.rs` has their other cases.

use super::jobs::{NO_DUPLICATES, import};
use super::services::test_service;
use super::{FILE, HAS_ROW, SAFE_APPEND, endless, repeat_command, with_growing_wait};
use crate::support::TestDir;

/// Rule 1. The client always finishes, so the only kill is that of its server. The faulty servers lose
/// their file `db` at each start, or refuse to start with it.
#[test]
fn the_kill_of_a_server_counts_after_its_client_has_exited() {
    let client = r"say k $BEACH_SEED; printf 'k\t%s\n' $BEACH_SEED >> db; echo ok";
    let check = "--check '! grep -q ok $BEACH_PRINTED || test -s db'";
    for fault in ["rm -f db", "[ ! -s db ] || exit 1"] {
        for criterion in [check, FILE] {
            let server = format!("--server '{fault}; echo $$ > ../pid; exec sleep 1000'");
            let options = format!(
                "--dir d --ignore pid {server} --ready 'kill -0 $(cat ../pid)' {criterion}"
            );
            let trial = TestDir::new();
            let (_, err) = trial.kill_test(&options, client, 7);
            trial.sh("test -e d.failed/2.log", 0);
            assert!(err.contains("the first start"), "{fault}, {criterion}: {err}");
        }
    }
}

/// Rule 2. The second job fails on its own final files, with or without a kill.
#[test]
fn a_restart_must_not_fail_unless_the_job_was_finished_and_runs_only_once() {
    let job = "mkdir lock || exit 1; echo row >> log; echo saved; rmdir lock";
    let (_, err) = TestDir::new().kill_test("--check true", job, 7);
    assert!(err.contains("fails after the kill, and not without one"), "{err}");

    let options = "--cycles 6 --setup 'echo 1 > a' --check 'test -s a -o -s b'";
    let (objects, _) =
        TestDir::new().kill_test(options, "echo begin; cp a b || exit 1; rm a; echo done", 0);
    assert_eq!(objects.last().expect("a summary")["runs_once"], true);
}

/// Rule 3. The service holds its lock for life, so a second start always follows a kill.
#[test]
fn a_service_that_exits_because_of_a_stale_lock_is_a_violation() {
    let script = "mkdir lock || exit 0; echo row >> log; yes saved";
    let (_, err) = TestDir::new().kill_test(
        "--service --wait 600 --check '! grep -s garbled log' --cycles 0",
        script,
        7,
    );
    assert!(err.contains("the service exits with 0 after the kill"), "{err}");
}

/// Rule 4. The script takes a lock for each update, and waits for ever if a kill has left the lock behind.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn a_program_that_hangs_after_a_kill_is_a_violation() {
    let script = "echo starting >> log; echo starting
        while sleep 0.1; do until mkdir lock; do sleep 0.1; done; echo 1 > total; rmdir lock; echo counted; done";
    test_service("--check true", script, 7, "the program hangs");
}

/// Rule 5.
#[test]
fn a_restart_that_keeps_working_beyond_the_wait_gives_no_verdict() {
    let script = "[ ! -e new ] || while :; do echo waiting >> log; sleep 0.05; done
        echo 1 > new; mv new total";
    with_growing_wait(1.0, 4, "the job did not finish", |wait| {
        TestDir::new()
            .attempt_kill_test(&format!("--wait {wait} --check '! grep -sv 1 total'"), script)
    });
}

/// Rule 6. The job prints its line too early, but the check has not passed by then.
#[test]
fn the_summary_admits_the_early_states_that_the_check_has_rejected() {
    let job = "echo 1 > new; echo complete; mv new backup";
    let out = TestDir::new().attempt_kill_test("--cycles 3 --check 'test -s backup'", job).out;
    assert!(out.contains("the check failed on 3 early states"), "{out}");
    assert!(out.contains("in 1 of them, the program had already printed a line"), "{out}");
    assert!(out.ends_with("\nno corruption was found\n"), "{out}");
}

/// Rule 7.
#[test]
fn corruption_after_the_restart_names_the_kill_and_keeps_the_data() {
    let trial = TestDir::new();
    let (_, err) =
        trial.kill_test(&format!("--dir d {NO_DUPLICATES}"), &import("", 3, "echo saved"), 7);

    assert!(err.contains("the first start, killed at the system call openat (new)"), "{err}");
    assert_eq!(trial.sh("cat d.failed/1/out d.failed/2/out", 0).out, "101\n101\n101\n102\n103\n");
    trial.sh(repeat_command(&err), 7);
}

/// Rule 8.
#[test]
fn a_database_that_a_kill_makes_unreadable_is_a_violation() {
    let options = "--dump '[ ! -e db ] || grep . db' --kill-at 3:write:1";
    let (objects, err) =
        TestDir::new().kill_test(options, &endless(":", "[ $n != 3 ] || : > db"), 7);
    assert!(err.contains("cannot be read after this kill: --dump failed"), "{err}");
    assert!(err.contains("write (standard output), after ok number 3"), "{err}");
    assert_eq!(objects.last().expect("a summary")["violations"], 1);
}

/// Rule 9. The second execution prints nothing, and restores a value that the first had replaced.
#[test]
fn a_key_that_goes_back_to_an_older_value_is_lost() {
    let undo = "if [ -s db ]; then head -n 1 db > old; mv old db; exit; fi";
    let script = format!("{undo}; {}", endless(":", ":"));
    let (objects, err) = TestDir::new().kill_test(&format!("{FILE} --kill-at 3:any:1"), &script, 7);
    assert!(objects[2]["kind"] == "lost" && !err.contains("flush"), "{objects:?} {err}");
}

/// Rule 10.
#[test]
fn a_check_that_changes_its_answer_gives_no_verdict() {
    let check = "--dir d --check '[ ! -e log ] || [ -s log ] || ! mkdir ../once'";
    let (_, err) = TestDir::new().kill_test(check, SAFE_APPEND, 4);
    assert!(err.contains("and then accepted the same state"), "{err}");
}

/// Rule 11. The second job has nothing more to do once its row is there, and may leave its spare file.
#[test]
fn a_restart_must_change_a_file_if_a_second_start_does() {
    let options = format!("--cycles 2 {HAS_ROW}");
    let locking = format!("mkdir lock || exit 0; {SAFE_APPEND}; rmdir lock");
    let (_, err) = TestDir::new().kill_test(&options, &locking, 7);
    assert!(err.contains("without doing its work: it changes no file"), "{err}");

    let once = format!("[ ! -s log ] || exit 0; : > spare; {SAFE_APPEND}; rm spare");
    TestDir::new().kill_test(&options, &once, 0);
}

/// Rule 12. The lines depend on the seed, so rule 13 does not apply. The second job's restart only cleans up.
#[test]
fn a_job_that_writes_only_its_log_after_a_kill_is_a_violation() {
    let work = r"say k $BEACH_SEED; printf 'k\t%s\n' $BEACH_SEED >> db; echo ok; rmdir lock";
    let options = format!("--cycles 2 {FILE}");
    let job = |if_locked: &str| format!("echo started >> notes; mkdir lock || {if_locked}; {work}");

    let (_, err) = TestDir::new().kill_test(&options, &job("exit 0"), 7);
    assert!(err.contains("neither this start nor the next acknowledges anything"), "{err}");
    TestDir::new().kill_test(&options, &job("exec rmdir lock"), 0);

    // A job that prints a line only in every third run is no suspect.
    let rarely = ": > new; echo row >> log; rm new; [ $(($(wc -l < log) % 3)) != 0 ] || echo saved";
    TestDir::new().kill_test("--cycles 9 --check '! grep -sv row log'", rarely, 0);
}

/// Rule 13. The job runs only once, writes a log, and prints a line whatever happens.
#[test]
fn an_exit_with_0_claims_what_an_undisturbed_run_acknowledges() {
    let job = format!(
        "echo started >> notes; [ ! -s log ] || exit 0
        mkdir lock || {{ echo already running; exit 0; }}; {SAFE_APPEND}; rmdir lock"
    );
    let trial = TestDir::new();
    let (_, err) = trial.kill_test(&format!("--cycles 2 {HAS_ROW}"), &job, 7);
    assert!(err.contains("lacks something that a run without a kill acknowledges"), "{err}");
    trial.sh(repeat_command(&err), 7);
}

/// Rule 13 from the other side. Each job is correct, but cannot make the lines of another run true.
#[test]
fn lines_that_depend_on_the_seed_or_on_the_history_accuse_no_job() {
    let options =
        "--cycles 2 --setup 'echo 0 > last; : > rows' --check '! grep -vxFf rows $BEACH_PRINTED'";
    let store = "echo $row >> rows; echo $row";
    for job in [
        // The row is the seed.
        format!("[ ! -s rows ] || exit 0; : > begun; row=$BEACH_SEED; {store}"),
        // A kill uses up a number.
        format!(
            "[ ! -s rows ] || exit 0; row=$(($(cat last) + 1)); echo $row > new; mv new last; {store}"
        ),
        // A restart only cleans up, and the next start does the work.
        format!(
            "[ ! -s rows ] || exit 0; mkdir lock || exec rmdir lock; row=1; {store}; rmdir lock"
        ),
    ] {
        TestDir::new().kill_test(options, &job, 0);
    }
}
