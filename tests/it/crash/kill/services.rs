//! What the kill test claims about a program that never exits.

use super::{HAS_ROW, with_growing_wait};
use crate::support::TestDir;

/// Tests a service with `--wait` as short as the machine allows, and returns the standard output.
#[track_caller]
pub(super) fn test_service(options: &str, script: &str, status: i32, text: &str) -> String {
    with_growing_wait(1.0, status, text, |wait| {
        TestDir::new().attempt_kill_test(&format!("--service --wait {wait} {options}"), script)
    })
}

/// The limit on its steps ends the first run, long before `--wait`.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_busy_service_passes_with_and_without_tracing() {
    let script = "while echo row >> log; do echo saved; done";
    for tracing in ["", "--no-trace"] {
        let options = format!("--service --wait 600 --cycles 6 {tracing} {HAS_ROW}");
        let (objects, _) = TestDir::new().kill_test(&options, script, 0);
        let summary = objects.last().expect("a summary");
        assert!(
            summary["tested_as_service"] == true && summary["kills"].as_u64() >= Some(2),
            "{summary}"
        );
    }
}

#[test]
fn a_silent_service_is_restarted_until_it_repeats_itself() {
    let options = "--cycles 0 --setup 'echo 0 > total' --check 'test -s total'";
    let service = |save: &str| format!("while sleep 0.02; do {save}; done");
    test_service(options, &service("echo 1 > new; mv new total"), 0, "no corruption was found");
    test_service(options, &service("echo 1 > total"), 7, "the check fails after this kill");
}

/// The worker has nothing to do once its queue is empty. The faulty one waits for its own stale lock.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn a_service_may_fall_idle_but_not_because_of_a_kill() {
    let options = "--cycles 0 --setup 'mkdir in out; touch in/a in/b' --check '[ $(find in out -type f | wc -l) = 2 ]'";
    let work = "for name in $(ls in); do mv in/$name out; echo moved; done";
    test_service(options, &format!("{work}; sleep 600"), 0, "no corruption was found");

    let locking = format!("until mkdir lock; do sleep 0.1; done; {work}; rmdir lock; sleep 600");
    test_service(options, &locking, 7, "without doing its work");
}

/// Four lines stop a restart, unless the check has yet to pass.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn a_long_greeting_does_not_cut_the_creation_of_the_files_short() {
    let service = |create: &str| {
        format!(
            "echo up >> notes; for n in 1 2 3 4 5 6; do echo hello; done; [ -e db ] || {{ {create}; }}
            while sleep 0.02; do echo row >> db; echo saved; done"
        )
    };
    let options = "--cycles 0 --check 'grep -q header db'";
    test_service(options, &service("echo header > new; mv new db"), 0, "no corruption was found");
    test_service(options, &service("echo header > db"), 7, "even after the restart");
}

#[test]
fn a_declared_service_that_exits_is_tested_as_a_job() {
    let (objects, _) =
        TestDir::new().kill_test(&format!("--service --cycles 3 {HAS_ROW}"), super::SAFE_APPEND, 0);
    assert_eq!(objects.last().expect("a summary")["tested_as_service"], false);
}
