//! A test does all of the program's work, or gives no verdict.

use super::{FILE, HAS_ROW, SAFE_APPEND, TESTS, with_growing_wait};
use crate::support::{RunResult, TestDir};

const KEEPS_TOTAL: &str = "--setup 'echo 0 > total' --check 'test -s total'";

#[test]
fn a_check_that_never_rejects_anything_gives_no_verdict() {
    let trial = TestDir::new();
    for test in TESTS {
        for (script, check) in [
            (SAFE_APPEND, "! grep -q Saved $BEACH_PRINTED || grep -q row log"),
            ("echo row >> log; sync log", "grep -q row log; echo checked"),
            (SAFE_APPEND, "grep -q 0 untouched"),
        ] {
            trial.write_script(script);
            let options = format!("--setup 'echo 0 > untouched' --check '{check}'");
            let err = trial.sh(&format!("beach-crash {test} {options} -- sh w.sh"), 4).err;
            assert!(err.contains("the check accepts everything"), "{test}, {check}: {err}");
        }
    }
}

/// Each check notices only one kind of damage, and ignores the printed line.
#[test]
fn a_check_that_rejects_any_corrupt_file_can_pass() {
    let trial = TestDir::new();
    trial.write_script("mkdir new; echo 1 | tee new/a > new/b; sync new/a new/b new; mv new pair; sync .; echo saved");
    for test in &TESTS[..2] {
        for check in [
            "[ ! -e pair/a ] || [ -s pair/a ]",
            "[ ! -e pair ] || cmp pair/a pair/b",
            "[ ! -e pair/a ] || ls -l pair/a | grep -q ^-rw-",
            "! cat pair/a | uniq -d | grep .",
            "[ ! -e pair/a ] || [ $(wc -c < pair/a) != 1 ]",
            "[ -e pair/a -a -e pair/b ] || [ ! -e pair/a -a ! -e pair/b ]",
        ] {
            let line = format!(
                "beach-crash {test} --check '{check}' -- sh -c '[ -e pair ] || {{ rm -rf new; . $BEACH_START_DIR/w.sh; }}'"
            );
            let RunResult { out, err, .. } = trial.sh(&line, 0);
            assert!(
                out.contains("takes no printed line as an acknowledgment") && err.is_empty(),
                "{out}{err}"
            );
        }
    }
}

#[test]
fn a_check_of_the_printed_result_alone_can_pass_only_if_the_program_is_restarted() {
    let trial = TestDir::new();
    trial.write_script("echo 96 > new; sync new; mv new total; echo total $(cat total)");
    let check = "--check '! grep -vx \"total 96\" $BEACH_PRINTED'";
    trial.sh(&format!("beach-crash run --cycles 2 {check} -- sh w.sh"), 0);
    trial.sh(&format!("beach-crash power {check} -- sh w.sh"), 4);
}

#[test]
fn lines_that_the_check_gets_too_late_give_no_verdict_if_it_needs_them() {
    let trial = TestDir::new();
    for (print, why) in [
        (r"printf 'saved\nsaved\n'", "buffer its output"),
        ("printf saved", "no newline"),
        (
            "echo saved; yes saved | head -n 1024 | cut -c 1-3 | dd bs=4096 iflag=fullblock",
            "buffer its output",
        ),
    ] {
        trial.write_script(&format!("echo row >> log; sync log .; {print}"));
        for test in &TESTS[..2] {
            let err = trial.sh(&format!("beach-crash {test} {HAS_ROW} -- sh w.sh"), 4).err;
            assert!(err.contains(why), "{test}, {print}: {err}");
            trial.sh(&format!("beach-crash {test} --check '! grep -s garbled log' -- sh w.sh"), 0);
        }
    }
}

#[test]
fn the_work_of_a_background_child_is_tested() {
    let trial = TestDir::new();
    trial.write_script("echo 1 > up; sync up; setsid sh -c 'sleep 0.1; echo 1 > total; sync total' > /dev/null 2>&1 &");
    let server = "--server ': > ready; exec sleep 600' --ready 'rm ready' --ignore ready";
    for test in &TESTS[..2] {
        for server in ["", server] {
            trial.sh(&format!("beach-crash {test} {server} {KEEPS_TOTAL} -- sh w.sh"), 7);
        }
    }
}

#[test]
fn a_child_that_must_be_killed_gives_no_verdict() {
    let trial = TestDir::new();
    trial.write_script(&format!("{SAFE_APPEND}; setsid sleep 600 &"));
    for test in &TESTS[..2] {
        with_growing_wait(0.5, 4, "a process that it had started", |wait| {
            let line = format!("beach-crash {test} --wait {wait} {HAS_ROW} -- sh w.sh");
            RunResult::of(&mut trial.shell(&line))
        });
    }
}

#[test]
fn a_change_of_permissions_is_a_step() {
    let options =
        "--cycles 1 --setup 'echo : > tool; chmod +x tool' --check 'ls -l tool | grep -q ^-rwx'";
    let (_, err) =
        TestDir::new().kill_test(options, "echo true > new; mv new tool; chmod +x tool", 7);
    assert!(err.contains("the first start, killed at the system call fchmodat"), "{err}");
}

/// The names have neither digits nor capitals, so the test cannot tell that they are random.
#[test]
fn a_call_on_a_file_with_a_random_name_is_found_by_its_position() {
    let name = "name=$(od -An -N8 -tu8 /dev/urandom | tr -dc 0-9 | tr 0-9 g-p | cut -c 1-12)";
    let trial = TestDir::new();
    trial.write_script(&format!("{name}; echo 1 > $name && sync $name && mv $name total"));
    for test in TESTS {
        trial.sh(&format!("beach-crash {test} {KEEPS_TOTAL} -- sh w.sh"), 0);
    }

    trial.write_script(&format!("{name}; mv total $name; mv $name total"));
    let err = trial.sh(&format!("beach-crash run --cycles 1 {KEEPS_TOTAL} -- sh w.sh"), 7).err;
    assert!(err.contains("the first start, killed"), "{err}");
    trial.write_script(&format!("{name}; echo 1 > $name; mv $name total"));
    trial.sh(&format!("beach-crash disk-full {KEEPS_TOTAL} -- sh w.sh"), 7);
}

/// The check leaves a mark outside, after which the program does less than in its first run.
#[test]
fn a_call_that_does_not_occur_again_gives_no_verdict() {
    let trial = TestDir::new();
    trial.write_script("echo 1 > new && mv new total && { [ -e ../mark ] || { mkdir a b; }; }");
    let options =
        "--dir d --setup 'echo 0 > total' --check '[ ! -e b ] || : > ../mark; test -s total'";
    let err = trial.sh(&format!("beach-crash disk-full {options} -- sh w.sh"), 4).err;
    assert!(err.contains("files that vary"), "{err}");
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn the_last_of_many_kinds_of_state_is_judged() {
    let script = "for a in g h i j k l m n o p q; do for b in g h i j k l m n o p; do echo 1 > $a$b; done; done";
    let (objects, _) =
        TestDir::new().kill_test(KEEPS_TOTAL, &format!("{script}; echo 1 > total"), 7);
    assert!(objects.last().expect("a summary")["first_start_kills"].as_u64() > Some(220));
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn a_job_that_prints_operations_gets_the_whole_wait_to_exit() {
    // Only a first start pauses, so that the restarts are quick.
    let script = r#"say a $BEACH_SEED; first=$(cat db); printf 'a\t%s\n' $BEACH_SEED >> db; echo ok
        [ -n "$first" ] || { sleep 3; all=$(cat db); echo "$all" > db; }"#;
    let (_, err) =
        TestDir::new().kill_test(&format!("--cycles 1 --setup ': > db' {FILE}"), script, 7);
    assert!(
        err.contains("the first start, killed at the system call write (db), after ok"),
        "{err}"
    );
}

#[test]
fn a_duration_that_cuts_the_first_start_short_gives_no_verdict() {
    let (_, err) = TestDir::new().kill_test(
        &format!("--duration 1 {HAS_ROW}"),
        &format!("{SAFE_APPEND}; sleep 600"),
        4,
    );
    assert!(
        err.contains("--duration ended the first run") && err.contains("lower --wait"),
        "{err}"
    );
}

/// The first run ends in time, and the check of its data then outlasts the duration.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn a_duration_that_leaves_steps_or_faults_out_gives_no_verdict() {
    for test in TESTS {
        let trial = TestDir::new();
        trial.write_script("for name in a b c d; do echo row > $name && sync $name; done");
        let line =
            format!("beach-crash {test} --duration 3 --check '[ ! -s a ] || sleep 2' -- sh w.sh");
        let err = trial.sh(&line, 4).err;
        assert!(err.contains("raise --duration"), "{test}: {err}");
    }
}

/// The appends before it have the same calls, and are too many to be killed one by one.
#[test]
fn a_rewrite_of_a_file_that_was_often_appended_to_is_killed_too() {
    let trial = TestDir::new();
    trial.write_script("for n in $(seq 9); do echo $n >> total; done; echo 45 > total");
    let err = trial.sh(&format!("beach-crash run --cycles 1 {KEEPS_TOTAL} -- sh w.sh"), 7).err;
    assert!(err.contains("the first start, killed at"), "{err}");
}
