//! Tests of programs and checks with which a pass, or a failure, could mean nothing.

use crate::support::TestDir;

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn kills_during_the_creation_of_a_store_leave_it_intact_and_a_ttl_is_no_violation() {
    let script = r#"for n in 1 2; do say k$n $BEACH_SEED ',"ttl":"1h"'
        beach put k$n $BEACH_SEED --ttl 1h || exit 1; echo ok
    done"#;
    TestDir::new().kill_test("--db shop --cycles 3 --duration 5m", script, 0);
}

#[test]
fn the_initial_check_does_not_create_the_data_for_the_program() {
    let open = "[ -e db ] || echo header > db; grep -q header db";
    let script = format!("{open} || exit 1; echo row >> db; echo saved");
    TestDir::new().kill_test(&format!("--dir scratch --check '{open}'"), &script, 7);
}

#[test]
fn an_early_kill_does_not_hide_the_later_steps_of_a_job_that_runs_once() {
    let script = "[ -e backup ] && exit 0; cp data backup; echo new > data; echo migrated";
    let options = "--setup 'echo old > data' --check 'test -s data' --cycles 4";
    TestDir::new().kill_test(&format!("--dir scratch {options}"), script, 7);
}

#[test]
fn a_failed_start_is_a_violation_only_if_a_second_start_works_without_a_kill() {
    let options = "--dir scratch --check true --cycles 4";
    let work = "mkdir lock || exit 1; echo row >> log; echo saved";
    let (_, err) = TestDir::new().kill_test(options, &format!("{work}; rmdir lock"), 7);
    assert!(err.contains("fails after the kill, and not without one"), "{err}");
    TestDir::new().kill_test(options, work, 4);
}

#[test]
fn a_job_that_runs_once_passes_only_if_every_killed_run_can_be_finished() {
    let options = "--dir d --setup 'echo 1 > a' --check 'test -s a -o -s b'";
    let job = "echo begin; cp a b || exit 1; rm a; echo done";
    let (objects, _) = TestDir::new().kill_test(options, job, 0);
    assert_eq!(objects.last().expect("a summary")["runs_once"], true);

    let (_, err) = TestDir::new().kill_test(options, &format!("[ ! -e b ] || exit 1; {job}"), 4);
    assert!(err.contains("failed to finish the killed run"), "{err}");
}

#[test]
fn data_that_is_moved_in_from_outside_is_restored() {
    let options = "--dir d --cycles 2 --check '[ -e a -a -e b ] || [ ! -e a -a ! -e b ]'";
    let script = "for name in a b; do [ -e $name ] || { echo 1 > ../new; mv ../new $name; }; done";
    TestDir::new().kill_test(options, script, 7);
}

/// The client always finishes, so the only kill is that of its server. The faulty servers lose
/// their file `db` at each start, or refuse to start with it.
#[test]
fn the_kill_of_a_server_counts_after_its_client_has_exited() {
    let client = r"say k $BEACH_SEED; printf 'k\t%s\n' $BEACH_SEED >> db; echo ok";
    let check = "--check '! grep -q ok $BEACH_PRINTED || test -s db'";
    for fault in ["rm -f db", "[ ! -s db ] || exit 1"] {
        for criterion in [check, super::FILE] {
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

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn the_stale_lock_of_a_service_is_a_violation_even_behind_a_wrapper() {
    let service = "mkdir lock || exit 1; trap 'rmdir lock; exit 0' TERM
        while :; do echo row >> log; echo saved; sleep 0.05; done";
    for script in [service, &format!("({service}); exit $?")] {
        let (_, err) =
            TestDir::new().kill_test("--dir d --service --wait 2 --check true", script, 7);
        assert!(err.contains("fails after the kill, and not without one"), "{err}");
    }
}

#[test]
fn a_lost_delete_is_called_a_resurrection() {
    let yard = TestDir::new();
    yard.write_script(r#"echo '{"op":"del","key":"a"}'; echo 1 > other; echo ok"#);
    let out =
        yard.sh("beach -q --db shop put a 1; beach-crash run --seed 1 --db shop -- sh w.sh", 7).out;
    assert!(out.starts_with("resurrected \"a\""), "{out}");

    let err = yard.sh("beach-crash run --db fresh --kill-at 0:any:1 -- sh w.sh", 4).err;
    assert!(err.contains("--kill-at ended each start before its first `ok`"), "{err}");
    let err = yard
        .sh("beach-crash power --dir d --db s --setup 'beach --db s put a 1' -- sh w.sh", 4)
        .err;
    assert!(err.contains("wrong without any crash"), "{err}");
}

#[test]
fn an_early_removal_gets_the_advice_to_swap_the_steps() {
    let test = "beach-crash power --dir d --setup 'echo 1 > a' --check 'test -s a -o -s b'";
    let out = TestDir::new().sh(&format!("{test} -- sh -c 'rm a; echo 1 > b; sync b .'"), 7).out;
    assert!(out.contains("Swap the steps"), "{out}");
}
