//! Tests of programs and checks with which a pass, or a failure, could mean nothing.

use super::{Trial, with_growing_wait};

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn kills_during_the_creation_of_a_store_leave_it_intact_and_a_ttl_is_no_violation() {
    let script = r#"while n=$((n+1)); say k$n $BEACH_SEED ',"ttl":"1h"'; do
        beach put k$n $BEACH_SEED --ttl 1h || exit 1; echo ok
    done"#;
    let yard = Trial::empty();
    yard.test("--db shop --cycles 3 --duration 5m", script, 0);
    yard.run("beach --db shop put after 1 && beach --db shop check", 0);
}

#[test]
fn the_initial_check_does_not_create_the_data_for_the_program() {
    let open = "[ -e db ] || echo header > db; grep -q header db";
    let script = format!("{open} || exit 1; echo row >> db; echo saved");
    Trial::empty().test(&format!("--dir scratch --check '{open}'"), &script, 7);
}

#[test]
fn an_early_kill_does_not_hide_the_later_steps_of_a_job_that_runs_once() {
    let script = "[ -e backup ] && exit 0; cp data backup; echo new > data; echo migrated";
    let options = "--setup 'echo old > data' --check 'test -s data' --cycles 4";
    Trial::empty().test(&format!("--dir scratch {options}"), script, 7);
}

#[test]
fn a_failed_start_is_a_violation_only_if_a_second_start_works_without_a_kill() {
    let options = "--dir scratch --check true --cycles 4";
    let work = "mkdir lock || exit 1; echo row >> log; echo saved";
    let (_, err) = Trial::empty().test(options, &format!("{work}; rmdir lock"), 7);
    assert!(err.contains("a second start works otherwise"), "{err}");
    Trial::empty().test(options, work, 4);
}

#[test]
fn a_program_that_gives_up_after_a_kill_gets_a_warning() {
    let script = "[ -e lock ] && exit 0; : > lock; echo row >> log; echo saved; rm lock";
    let (_, err) = Trial::empty().test("--dir scratch --check true --cycles 4", script, 0);
    assert!(err.contains("without doing any work"), "{err}");
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_start_that_outlasts_the_duration_still_reaches_its_first_confirmation() {
    let script = "echo ready > state; sleep 2; while sleep 0.05; do echo saved; done";
    let options = "--dir scratch --duration 1 --check '! grep -q saved $BEACH_PRINTED'";
    Trial::empty().test(options, script, 7);
}

#[test]
fn every_test_warns_of_a_check_that_cannot_notice_a_loss() {
    let yard = Trial::empty();
    yard.script("echo row >> log && sync log . && echo saved");
    for test in ["run --seed 1 --cycles 6", "power", "disk-full", "fsync-fails"] {
        for (word, is_blind) in [("Saved", true), ("saved", false)] {
            let check = format!("! grep -q {word} $BEACH_PRINTED || grep -q row log");
            let (_, err) =
                yard.run(&format!("beach-crash {test} --dir d --check '{check}' -- sh w.sh"), 0);
            assert_eq!(err.contains("cannot notice a lost write"), is_blind, "{test}: {err}");
        }
    }
}

#[test]
fn a_program_that_confirms_nothing_after_its_first_start_gets_no_verdict() {
    let script = "if [ -s log ]; then while sleep 0.02; do echo row >> log; done; fi
        echo row >> log; echo saved; sleep 60";
    with_growing_wait(1.0, 4, "acknowledged nothing in any cycle", |wait| {
        Trial::empty().attempt(&format!("--dir d --wait {wait} --cycles 3 --check true"), script)
    });
}

#[test]
fn a_job_that_runs_once_passes_only_if_every_killed_run_can_be_finished() {
    let options = "--dir d --setup 'echo 1 > a' --check 'test -s a -o -s b'";
    let job = "echo begin; cp a b || exit 1; rm a; echo done";
    let (objects, _) = Trial::empty().test(options, job, 0);
    assert_eq!(objects.last().expect("a summary")["runs_once"], true);

    let (_, err) = Trial::empty().test(options, &format!("[ ! -e b ] || exit 1; {job}"), 4);
    assert!(err.contains("failed to finish the killed run"), "{err}");
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn data_outside_the_directory_gets_a_warning_and_the_right_verdict() {
    let options = "--dir d --cycles 6 --wait 5 --dump 'touch ../db; cat ../db'";
    for (before, status) in [(":", 0), ("echo ok", 7)] {
        let script = format!(
            "echo up >> log; cd ..; {}",
            super::endless(&format!("sleep 0.01; [ $n = 1 ] || {before}"), ":")
        );
        let (_, err) = Trial::empty().test(options, &script, status);
        assert!(status == 7 || err.contains("lies outside --dir"), "{err}");
    }
}

/// No system call of these jobs names a file in `--dir` as its first path.
#[test]
fn data_that_enters_the_directory_from_outside_is_restored() {
    let options = "--dir d --cycles 2 --check '[ -e a -a -e b ] || [ ! -e a -a ! -e b ]'";
    for publish in ["mv ../new $name", "ln ../new $name; rm ../new"] {
        let script =
            format!("for name in a b; do [ -e $name ] || {{ echo 1 > ../new; {publish}; }}; done");
        let (_, err) = Trial::empty().test(options, &script, 7);
        assert!(!err.contains("lies outside --dir"), "{publish}: {err}");
    }

    let options = "--dir d --cycles 2 --setup 'mkdir sub; echo 0 > sub/a' --check true";
    let (_, err) = Trial::empty().test(options, "echo row >> ../log", 0);
    assert!(err.contains("lies outside --dir"), "{err}");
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
            let options = format!("--dir d {server} --ready 'kill -0 $(cat ../pid)' {criterion}");
            let trial = Trial::empty();
            let (_, err) = trial.test(&options, client, 7);
            trial.run("test -e d.failed/2.log", 0);
            assert!(err.contains("server was killed"), "{fault}, {criterion}: {err}");
        }
    }
}

#[test]
fn a_fifo_of_the_setup_is_restored() {
    let options = "--dir d --cycles 2 --setup 'mkfifo pipe' --check 'test -p pipe'";
    Trial::empty().test(options, "echo row >> log", 0);
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn the_stale_lock_of_a_service_is_a_violation_even_behind_a_wrapper() {
    let service = "mkdir lock || exit 1; trap 'rmdir lock; exit 0' TERM
        while :; do echo row >> log; echo saved; sleep 0.05; done";
    for script in [service, &format!("({service}); exit $?")] {
        let (_, err) = Trial::empty().test("--dir d --wait 2 --check true", script, 7);
        assert!(err.contains("a second start works otherwise"), "{err}");
    }
}

#[test]
fn a_store_with_keys_is_named_and_a_lost_delete_is_called_a_resurrection() {
    let yard = Trial::empty();
    yard.script(r#"echo '{"op":"del","key":"a"}'; echo 1 > other; echo ok"#);
    let (out, err) =
        yard.run("export BEACH_DB=shop; beach -q put a 1; beach-crash run --seed 1 -- sh w.sh", 7);
    assert!(
        out.starts_with("resurrected \"a\"") && err.contains("the store shop itself"),
        "{out}{err}"
    );

    let (_, err) = yard.run("beach-crash run --db fresh --kill-at 0:any:1 -- sh w.sh", 4);
    assert!(err.contains("--kill-at ended each start before its first `ok`"), "{err}");
    let (_, err) =
        yard.run("beach-crash power --dir d --db s --setup 'beach --db s put a 1' -- sh w.sh", 4);
    assert!(err.contains("wrong without any crash"), "{err}");
}

#[test]
fn an_early_removal_gets_the_advice_to_swap_the_steps() {
    let test = "beach-crash power --dir d --setup 'echo 1 > a' --check 'test -s a -o -s b'";
    let (out, _) = Trial::empty().run(&format!("{test} -- sh -c 'rm a; echo 1 > b; sync b .'"), 7);
    assert!(out.contains("Swap the steps"), "{out}");
}
