//! Tests of programs and checks with which a pass, or a failure, could mean nothing.

use super::ShellDir;

#[test]
fn kills_during_the_creation_of_a_store_leave_it_intact_and_a_ttl_is_no_violation() {
    let script = r#"while n=$((n+1)); say k$n $BEACH_SEED ',"ttl":"1h"'; do
        beach put k$n $BEACH_SEED --ttl 1h || exit 1; echo ok
    done"#;
    let yard = ShellDir::new();
    yard.test("--db shop --cycles 3 --duration 5m", script, 0);
    yard.run("beach --db shop put after 1 && beach --db shop check", 0);
}

#[test]
fn the_initial_check_does_not_create_the_data_for_the_program() {
    let open = "[ -e db ] || echo header > db; grep -q header db";
    let script = format!("{open} || exit 1; while echo row >> db; do echo saved; done");
    ShellDir::new().test(&format!("--dir scratch --check '{open}'"), &script, 7);
}

#[test]
fn an_early_kill_does_not_hide_the_later_steps_of_a_job_that_runs_once() {
    let script = "[ -e backup ] && exit 0; cp data backup; echo new > data; echo migrated";
    let options = "--setup 'echo old > data' --check 'test -s data' --cycles 4";
    ShellDir::new().test(&format!("--dir scratch {options}"), script, 7);
}

#[test]
fn a_failed_start_is_a_violation_only_if_a_second_start_works_without_a_kill() {
    let options = "--dir scratch --check true --cycles 4";
    let work = "mkdir lock || exit 1; echo row >> log; echo saved";
    let (_, err) = ShellDir::new().test(options, &format!("{work}; rmdir lock"), 7);
    assert!(err.contains("a second start works otherwise"), "{err}");
    ShellDir::new().test(options, work, 4);
}

#[test]
fn a_program_that_gives_up_after_a_kill_gets_a_warning() {
    let script = "[ -e lock ] && exit 0; : > lock; echo row >> log; echo saved; rm lock";
    let (_, err) = ShellDir::new().test("--dir scratch --check true --cycles 4", script, 0);
    assert!(err.contains("without doing any work"), "{err}");
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_start_that_outlasts_the_duration_still_reaches_its_first_confirmation() {
    let script = "echo ready > state; sleep 2; while sleep 0.05; do echo saved; done";
    let options = "--dir scratch --duration 1 --check '! grep -q saved $BEACH_PRINTED'";
    ShellDir::new().test(options, script, 7);
}

#[test]
fn every_test_warns_of_a_check_that_cannot_notice_a_loss() {
    let yard = ShellDir::new();
    yard.script("echo row >> log && sync log . && echo saved");
    for test in ["run --cycles 6", "power", "disk-full", "fsync-fails"] {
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
    let (_, err) = ShellDir::new().test("--dir d --wait 1 --cycles 3 --check true", script, 4);
    assert!(err.contains("confirmed nothing in any cycle"), "{err}");
}
