//! A failure of each test is a file that repeats it.

use super::{TESTS, repeat_command};
use crate::support::TestDir;

/// The check names its reason in the middle of a hundred lines.
const CHECK: &str =
    "tail -n 1 total | grep -qx -e 10 -e 3000 && exit 0; seq 50; echo reason >&2; seq 50; exit 1";

/// The fault needs a variable, a FIFO of the setup, and the path that the setup has written down.
const PROGRAM: &str = r#"test -p control || exit 1
    if [ "$MODE" = fast ]; then seq 3000 > "$(cat place)"; sync total
    else seq 3000 > new && sync new && mv new total; fi"#;

#[test]
fn a_replay_has_the_tests_path_in_any_directory_and_names_its_unset_variables() {
    for test in TESTS {
        let trial = TestDir::new();
        trial.sh("mkdir 'my work' bin; ln -s \"$(command -v beach-crash)\" bin", 0);
        trial.file("my work/check.sh", CHECK);
        trial.file("my work/app.sh", PROGRAM);
        let setup = r#"seq 10 > total; echo "$PWD/total" > place; mkfifo control"#;
        let line = format!(
            "cd 'my work'; MODE=fast TOKEN=secret-5831 ../bin/beach-crash {test} --json --dir d --setup '{setup}' --check 'sh check.sh' -- sh app.sh"
        );
        let out = trial.sh(&line, 7).out;
        let objects =
            out.lines().map(|line| serde_json::from_str::<serde_json::Value>(line).expect("JSON"));
        let again = objects
            .filter_map(|it| it["again"].as_str().map(str::to_owned))
            .next()
            .expect("a command");

        trial.sh("grep -qx reason 'my work'/d.failed/*.output", 0);
        trial.sh("! grep -r secret-5831 'my work'/d.failed", 0);
        for _ in 0..2 {
            let err = trial.sh(&format!("cd /; MODE=fast {again}"), 7).err;
            assert!(err.contains("are not set: TOKEN\n"), "{err}");
        }

        trial.sh("sed -i s/fast/never/ 'my work/app.sh'", 0);
        let err = trial.sh(&again, 0).err;
        assert!(err.contains("are not set: MODE, TOKEN\n"), "{err}");
    }
}

/// The first checkout is repaired and then removed, while its copies keep the bug.
#[test]
fn a_replay_runs_the_scripts_of_the_checkout_that_it_is_in() {
    for (options, script) in [("--dir d", "w.sh"), ("--dir d", "$PWD/w.sh"), ("", "w.sh")] {
        let trial = TestDir::new();
        trial.sh("mkdir first; echo 'echo 1 > a' > first/w.sh", 0);
        let test = format!(
            "beach-crash run {options} --setup 'echo 0 > a' --check 'test -s a' -- sh {script}"
        );
        let err = trial.sh(&format!("cd first; {test}"), 7).err;
        let printed = repeat_command(&err);
        trial.sh(printed, 7);
        trial.sh("cp -R first second; echo 'echo 1 > new; mv new a' > first/w.sh", 0);

        let copied =
            if options.is_empty() { printed } else { "beach-crash replay d.failed/*.json" };
        trial.sh(&format!("cd second; {copied}"), 7);
        trial.sh(printed, 0);
        trial.sh(&format!("rm -r first; cd second; {copied}"), 7);
        if !options.is_empty() {
            trial.sh("beach-crash replay second/d.failed/*.json", 7);
            trial.sh(&format!("cd second; {test}"), 7);
        }
    }
}

/// After the edit, the saved kill is harmless, but the program has a new fault.
#[test]
fn a_replay_passes_only_if_the_whole_test_passes() {
    let trial = TestDir::new();
    let (_, err) =
        trial.kill_test("--setup 'echo 0 > a' --check 'test -s a' --cycles 2", "echo 1 > a", 7);
    trial.write_script("echo 1 > new; mv new a; echo 2 > a");
    let out = trial.sh(repeat_command(&err), 7).out;
    assert!(out.contains("the whole test is repeated"), "{out}");
}

#[test]
fn a_replay_refuses_once_a_later_test_has_replaced_its_data() {
    let trial = TestDir::new();
    let options = "--dir d --setup 'echo 0 > a' --check 'test -s a'";
    let (_, err) = trial.kill_test(options, "echo 1 > a", 7);
    trial.sh(repeat_command(&err), 7);

    trial.sh(&format!("beach-crash power {options} -- sh w.sh"), 7);
    let err = trial.sh(repeat_command(&err), 2).err;
    assert!(err.contains("replaces the results of the previous test"), "{err}");
}

/// The program makes no further call, so only a timed kill can repeat the failure.
#[test]
fn a_timed_kill_is_saved_with_its_delay_and_its_next_call() {
    let trial = TestDir::new();
    let (_, err) =
        trial.kill_test("--dir d --dump true --kill-at 1:0us", "say a 1; echo ok; sleep 600", 7);
    let saved = trial.sh("tr -d ' \\n' < $(ls d.failed/*.json)", 0).out;
    assert!(saved.contains(r#""points":["1:0us","1:any:1"]"#), "{saved}");
    assert!(trial.sh("cat d.failed/2.printed", 0).out.ends_with("\"value\":\"1\"}\nok\n"));

    let out = trial.sh(repeat_command(&err), 7).out;
    assert!(!out.contains("the whole test"), "{out}");
}

#[test]
fn words_that_are_not_unicode_survive_a_replay() {
    let trial = TestDir::new();
    trial.write_script(r#"[ "$NAME" != "$(printf '\377')" ] || [ "$1" != "$NAME" ] || echo 1 > a"#);
    let line = r#"export NAME="$(printf '\377')"
        beach-crash run --setup 'echo 0 > a' --check 'test -s a' -- sh w.sh "$NAME""#;
    let err = trial.sh(line, 7).err;
    trial.sh(&format!(r#"NAME="$(printf '\377')" {}"#, repeat_command(&err)), 7);
}

/// The saved starts are replaced with three real kills, of which only the second leaves the lock behind.
#[test]
fn a_failure_is_reported_with_only_the_kill_that_it_needs() {
    let trial = TestDir::new();
    let job = "echo row >> log; mkdir lock || exit 1; rmdir lock";
    let (_, err) = trial.kill_test("--dir d --check '! grep -sv row log'", job, 7);

    let path = repeat_command(&err).rsplit(' ').next().expect("a path");
    let text = std::fs::read(path).expect("the saved test");
    let mut saved: serde_json::Value = serde_json::from_slice(&text).expect("JSON");
    let points = [&["0:any:1"][..], &["0:any:4"], &["0:any:1"], &[]];
    saved["starts"] =
        points.iter().map(|it| serde_json::json!({"seed": 1, "points": it})).collect();
    std::fs::write(path, saved.to_string()).expect("the saved test");

    let ran = trial.sh(repeat_command(&err), 7);
    assert!(!ran.out.contains("the whole test"), "{}", ran.out);
    assert!(
        ran.err.contains("the first start, killed") && ran.err.contains("(lock)"),
        "{}",
        ran.err
    );
    assert_eq!(ran.err.matches(" start, killed ").count(), 1, "{}", ran.err);
}
