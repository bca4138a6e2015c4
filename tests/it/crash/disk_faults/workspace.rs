//! A test never harms the user's files, and leaves no process behind.

use std::os::unix::process::ExitStatusExt as _;

use rustix::process::Signal;

use super::can_trace;
use crate::support::TestDir;

/// Lists the names, kinds, permissions and contents of everything in the directory `outside`.
const LIST_OUTSIDE: &str = "find outside -printf '%p %y %m\\n' | sort; cat outside/file";

#[test]
fn a_directory_with_files_and_a_symbolic_link_are_refused_and_left_unchanged() {
    if !can_trace() {
        return;
    }
    for (prepare, why) in [
        ("mkdir scratch; echo mine > scratch/file", "is not empty"),
        ("mkdir real; echo mine > real/file; ln -s real scratch", "is a symbolic link"),
        ("mkdir real; ln -s real scratch", "is a symbolic link"),
        ("echo mine > scratch", "is not a directory"),
    ] {
        let trial = TestDir::with_scripts("echo 0 > file", "echo 1 > file", "true");
        trial.sh(prepare, 0);
        let list = || trial.sh("find . -mindepth 1 -printf '%p %y %i %s %C@\\n' | sort", 0).out;
        let before = list();
        let err = trial.power_test("", 2).err;
        assert!(err.contains(&format!("--dir scratch {why}")), "{prepare}: {err}");
        assert_eq!(list(), before, "{prepare}");
    }
}

#[test]
fn kept_states_are_replaced_only_if_the_user_has_not_changed_them() {
    if !can_trace() {
        return;
    }
    let trial = TestDir::with_scripts("echo 0 > file", "echo 1 > file", "[ -s file ]");
    trial.power_test("", 7);
    trial.power_test("", 7);
    trial.file("scratch.failed/1/file", "mine");
    let err = trial.power_test("", 2).err;
    assert!(err.contains("scratch.failed is needed for the results"), "{err}");
    assert_eq!(trial.read("scratch.failed/1/file"), "mine");
}

/// Each check first verifies that the links of the previous check are gone. The file `large` is big
/// enough to be reused between states.
#[test]
fn links_that_a_check_leaves_are_never_followed() {
    if !can_trace() {
        return;
    }
    let setup = "mkdir sub; echo 0 | tee soft hard > sub/file; seq 20000 > large";
    let program = "for name in soft hard large sub/file; do echo 1 >> $name; done";
    let verify = r#"out=$BEACH_START_DIR/outside
        [ ! -L ../scratch ] && [ ! -L sub ] && ! grep -q mine soft hard large sub/file && [ -s soft ] || exit 1"#;
    for plant in [
        r#"ln -sf "$out/file" soft && ln -f "$out/file" hard && ln -f "$out/file" large &&
           rm -r sub && ln -s "$out" sub && ln -sf "$out/file" "$BEACH_PRINTED""#,
        "cd .. && rm -r scratch && ln -s outside scratch",
    ] {
        let trial = TestDir::with_scripts(setup, program, &format!("{verify}\n{plant}"));
        trial.sh("mkdir -m 700 outside; echo mine > outside/file; chmod 600 outside/file", 0);
        let before = trial.sh(LIST_OUTSIDE, 0);
        trial.power_report("", 0).assert_passes();
        assert_eq!(trial.sh(LIST_OUTSIDE, 0), before, "{plant}");
        trial.assert_cleaned_up();
    }
}

/// One of the waiting processes has left its session, so no signal to a process group reaches it.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn ctrl_c_during_the_setup_the_program_or_a_check_leaves_no_process() {
    if !can_trace() {
        return;
    }
    let write = "echo 1 > file";
    let hang = "echo 1 > file; echo $$ >> ../pids
        setsid sh -c 'echo $$ >> ../pids; : > ../ready; exec sleep 600' &
        exec sleep 600";
    for (setup, program, check) in [(hang, write, "true"), ("", hang, "true"), ("", write, hang)] {
        let trial = TestDir::with_scripts(setup, program, check);
        let mut child = trial.start_power_test("--wait 600 --ignore pids --ignore ready");
        child.signal(Signal::INT);
        assert_eq!(child.wait().expect("a status").signal(), Some(Signal::INT.as_raw()));
        assert_eq!(trial.read("pids").lines().count(), 2);
        trial.sh("for id in $(cat pids); do ! kill -0 $id || exit 1; done", 0);
        trial.assert_cleaned_up();
    }
}
