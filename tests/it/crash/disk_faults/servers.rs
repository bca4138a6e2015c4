//! `--server` and `--ready` work in all tests of a program.

use super::{NOT_GARBLED, can_trace};
use crate::support::TestDir;

/// This server refuses to start if its `state` is empty. It is ready once it has written its
/// process id to a file outside `--dir`.
const SERVER: &str = r#"[ ! -e state ] || [ -s state ] || { echo "state is empty"; exit 1; }
echo $$ > "$BEACH_START_DIR/pid"; exec sleep 1000"#;

const READY: &str = r#"kill -0 "$(cat "$BEACH_START_DIR/pid")""#;

const OPTIONS: &str = "--server 'sh server.sh' --ready 'sh ready.sh' --ignore pid --ignore memory";

/// The program and the check both fail unless the server runs.
fn server_trial(program: &str) -> TestDir {
    let trial = TestDir::with_scripts(
        "echo 0 > state",
        &format!("{READY}\n{program}"),
        &format!("{READY} && {NOT_GARBLED}"),
    );
    trial.file("server.sh", SERVER);
    trial.file("ready.sh", READY);
    trial
}

#[test]
fn a_server_that_does_not_come_up_after_a_power_cut_fails_the_test() {
    if !can_trace() {
        return;
    }
    let out = server_trial("echo 1 > state; sync state").power_test(OPTIONS, 7).out;
    let found = "   The check found: the server did not come up; the end of its log:\n      state is empty\n";
    assert!(out.contains(found), "{out}");
    server_trial("echo 1 > new; sync new; mv new state").power_report(OPTIONS, 0).assert_passes();
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_server_is_started_in_the_tests_of_a_full_disk_and_of_kills() {
    if !can_trace() {
        return;
    }
    let trial = server_trial("echo 1 > state");
    let line = format!("beach-crash disk-full {OPTIONS} {}", super::SCRIPTS);
    assert!(trial.sh(&line, 7).out.contains("state is empty"));

    trial.file("run.sh", "while :; do echo 1 > state; echo saved; done");
    let kills =
        format!("beach-crash run {OPTIONS} --check 'sh check.sh' --kill-at 1:write:1 -- sh run.sh");
    let err = trial.sh(&kills, 7).err;
    assert!(err.contains("state is empty"), "{err}");
}

#[test]
fn a_server_that_never_starts_or_is_already_running_is_not_blamed_on_a_crash() {
    if !can_trace() {
        return;
    }
    let trial = server_trial("echo 1 > file");
    let err = trial.power_test("--server 'echo no licence; exit 3' --ready false", 4).err;
    assert!(err.contains("the server did not come up") && err.contains("no licence"), "{err}");
    let err = trial.power_test("--server 'sh server.sh' --ready true", 2).err;
    assert!(err.contains("although the server has not been started"), "{err}");
}

#[test]
fn a_panic_above_a_long_stack_trace_is_quoted_and_the_whole_log_is_kept() {
    if !can_trace() {
        return;
    }
    let trial = server_trial("echo 1 > state; sync state");
    let panics =
        "[ -s state ] || { echo 'FATAL: not yet'; echo 'panic: no header'; seq 2000; exit 2; }";
    trial.file("server.sh", format!("{panics}\n{SERVER}"));

    // The second test must accept the log as a result of the first.
    for _ in 0..2 {
        let out = trial.power_test(OPTIONS, 7).out;
        assert!(
            out.contains("the server did not come up; its log says: panic: no header\n"),
            "{out}"
        );
        assert!(out.contains("the server's log in scratch.failed/1.log."), "{out}");
        let log = trial.read("scratch.failed/1.log");
        assert!(
            log.starts_with("FATAL: not yet\npanic: no header\n1\n") && log.contains("\n2000\n")
        );
    }
}

/// The file `memory` lies outside `--dir`, and stands for the server's memory. Each start of the
/// server loads it from `state`.
fn caching_server_trial(program: &str) -> TestDir {
    let memory = r#"memory="$BEACH_START_DIR/memory""#;
    let check = r#"! grep -qx ok "$BEACH_PRINTED" || grep -q low "$memory""#;
    let trial =
        TestDir::with_scripts("", &format!("{memory}\n{program}"), &format!("{memory}\n{check}"));
    trial.file("setup.sh", r"printf 'moon\tfull\n' > state");
    trial.file("server.sh", format!("{memory}; cat state > \"$memory\"\n{SERVER}"));
    trial.file("ready.sh", READY);
    trial
}

const PUT_IN_MEMORY: &str =
    r#"echo '{"op":"put","key":"tide","value":"low"}'; printf 'tide\tlow\n' >> "$memory"; echo ok"#;

#[test]
fn a_server_that_holds_a_confirmed_change_only_in_memory_fails_the_test() {
    if !can_trace() {
        return;
    }
    for (before, confirmation) in [("", 2), ("mkdir cache;", 3)] {
        let trial = caching_server_trial(&format!("{before} {PUT_IN_MEMORY}; echo done"));
        let report = trial.power_report(OPTIONS, 7);
        assert_eq!(report.causes(), ["ext4 gap"]);
        assert_eq!(report.of_kind("cause")[0]["calls"], serde_json::json!([confirmation]));

        let dump = r#"--dump 'cat "$BEACH_START_DIR/memory"' -- sh run.sh"#;
        let line =
            format!("beach-crash power {OPTIONS} --dir scratch --setup 'sh setup.sh' {dump}");
        let out = trial.sh(&line, 7).out;
        assert!(out.contains("The check passes only until the server is killed"), "{out}");
    }
}

#[test]
fn a_gap_before_a_loss_at_the_last_kill_is_reported_too() {
    if !can_trace() {
        return;
    }
    let trial = caching_server_trial(&format!("echo moon > state; sync state; {PUT_IN_MEMORY}"));
    assert_eq!(trial.power_report(OPTIONS, 7).causes()[..2], ["ext4 gap", "ext4 gap"]);
}

#[test]
fn a_check_that_also_fails_against_the_running_server_gives_no_verdict() {
    if !can_trace() {
        return;
    }
    let err = caching_server_trial("mkdir cache; echo ok").power_test(OPTIONS, 4).err;
    assert!(err.contains("did not pass against the running server either"), "{err}");
    let err = caching_server_trial("echo idle").power_test(OPTIONS, 4).err;
    assert!(err.contains("the program changed nothing"), "{err}");
}
