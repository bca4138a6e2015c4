//! `--server` and `--ready` work in all three tests of a program.

use super::{Trial, can_trace};

/// This server refuses to start if its `state` is empty. It is ready once it has written its
/// process id to a file outside `--dir`.
const SERVER: &str = r#"[ ! -e state ] || [ -s state ] || { echo "state is empty"; exit 1; }
echo $$ > "$BEACH_START_DIR/pid"; exec sleep 1000"#;

const READY: &str = r#"kill -0 "$(cat "$BEACH_START_DIR/pid")""#;

const OPTIONS: &str = "--server 'sh server.sh' --ready 'sh ready.sh'";

/// The program and the check both fail unless the server runs.
fn server_trial(program: &str) -> Trial {
    let trial = Trial::new("echo 0 > state", &format!("{READY}\n{program}"), READY);
    trial.write("server.sh", SERVER);
    trial.write("ready.sh", READY);
    trial
}

#[test]
fn a_server_that_does_not_come_up_after_a_power_cut_fails_the_test() {
    if !can_trace() {
        return;
    }
    let (out, _) = server_trial("echo 1 > state; sync state").text(OPTIONS, 7);
    let found = "   The check found: the server did not come up; the end of its log:\n      state is empty\n";
    assert!(out.contains(found), "{out}");
    server_trial("echo 1 > new; sync new; mv new state").json(OPTIONS, 0).assert_passes();
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_server_is_started_in_the_tests_of_a_full_disk_and_of_kills() {
    if !can_trace() {
        return;
    }
    let trial = server_trial("echo 1 > state");
    let line = format!("beach-crash disk-full {OPTIONS} {}", super::SCRIPTS);
    assert!(trial.run(&line, 7).0.contains("state is empty"));

    trial.write("run.sh", "while :; do echo 1 > state; echo saved; done");
    let kills = format!(
        "BEACH_START_DIR=. beach-crash run {OPTIONS} --check 'sh check.sh' --kill-at 1:write:1 -- sh run.sh"
    );
    let (_, err) = trial.run(&kills, 7);
    assert!(err.contains("state is empty") && err.contains(OPTIONS), "{err}");
}

#[test]
fn a_server_that_never_starts_or_is_already_running_is_not_blamed_on_a_crash() {
    if !can_trace() {
        return;
    }
    let trial = server_trial("echo 1 > file");
    let (_, err) = trial.text("--server 'echo no licence; exit 3' --ready false", 4);
    assert!(err.contains("the server did not come up") && err.contains("no licence"), "{err}");
    let (_, err) = trial.text("--server 'sh server.sh' --ready true", 2);
    assert!(err.contains("although the server has not been started"), "{err}");
}
