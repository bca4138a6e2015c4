//! A report explains a failure, and its command reproduces it.

use std::fs;

use super::{TESTS, repeat_command};
use crate::support::{TestDir, by_tier};

/// The check requires each printed line in the file `todo`.
const HAS_EVERY_LINE: &str = r#"--setup 'touch todo' --check '
	if grep -vxFf todo "$BEACH_PRINTED"; then echo "it'\''s lost"; exit 1; fi
'"#;

/// Each program acknowledges one item, and can lose the items of earlier starts in a kill.
const LOSERS: [&str; 3] = [
    r#"printf '%s\n' $old $item > todo"#,
    r#"printf '%s\n' $old $item > new; : > todo; mv new todo"#,
    r#": > todo; for line in $old $item; do echo $line >> todo; done"#,
];

/// Jobs and services lose lines that an earlier cycle has printed. The kept lines belong to the kept data.
#[test]
fn the_printed_command_fails_again_if_a_kill_has_lost_earlier_lines() {
    for seed in 0..by_tier(2, 24) {
        let trial = TestDir::new();
        let save = LOSERS[seed as usize % LOSERS.len()];
        // The bug needs the items of an earlier start, so the kills of the first start cannot find it.
        let add = format!(
            "old=$(cat todo); item=$BEACH_SEED.$n
            if [ -z \"$earlier\" ]; then echo $item >> todo; else {save}; fi; echo $item"
        );
        let is_service = seed % 2 == 1;
        let work = if is_service { format!("while n=$((n + 1)); do {add}; done") } else { add };
        trial.write_script(&format!("earlier=$(cat todo); {work}"));

        // The first point lets a start acknowledge an item. The others try each call of the next save.
        let mut failure = None;
        for call in 1..10 {
            let points = format!("{}:any:1,0:any:{call}", 1 + seed % 3);
            let test = format!(
                "beach-crash run --dir d --seed {seed} --kill-at {points} {HAS_EVERY_LINE} -- sh w.sh"
            );
            let ran = trial.shell(&test).output().expect("a shell");
            if ran.status.code() == Some(7) {
                failure = Some(String::from_utf8_lossy(&ran.stderr).into_owned());
                break;
            }
        }
        let err = failure.unwrap_or_else(|| panic!("seed {seed}: no kill has lost an item"));
        trial.sh(repeat_command(&err), 7);
    }
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn the_kept_states_and_the_printed_command_have_the_lines_of_the_earlier_cycles() {
    for (index, save) in LOSERS.iter().enumerate() {
        let trial = TestDir::new();
        trial.write_script(&format!("old=$(cat todo); item=$BEACH_SEED; {save}; echo $item"));
        let options =
            HAS_EVERY_LINE.replace("touch todo", r#"echo 0 | tee todo > "$BEACH_PRINTED""#);
        let test =
            format!("beach-crash run --dir d --seed {index} --cycles 200 {options} -- sh w.sh");
        let err = trial.sh(&test, 7).err;

        let lines = fs::read_to_string(trial.path("d.failed/1.printed")).expect("the lines");
        let later_lines = fs::read_to_string(trial.path("d.failed/2.printed")).expect("the lines");
        assert!(!lines.is_empty() && later_lines.starts_with(&lines), "{lines:?}, {later_lines:?}");
        trial.sh(repeat_command(&err), 7);

        // The same command passes once the program is repaired.
        trial.write_script("echo $BEACH_SEED >> todo; sync todo; sync; echo $BEACH_SEED");
        trial.sh(repeat_command(&err), 0);
    }
}

/// A program that passes every test.
const SAFE: &str = "#!/bin/sh\necho 1 > new && sync new && mv new data && sync . && echo saved\n";
const HAS_DATA: &str = "--check '! grep -q saved $BEACH_PRINTED || test -s data'";

/// The program cannot exit before the test has explained its wait.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn a_simulated_test_says_once_why_it_waits_and_still_gives_its_verdict() {
    for test in &TESTS[1..] {
        let trial = TestDir::new();
        trial.write_script(&format!(
            "until grep -q 'has exited' ../errors; do sleep 0.01; done\n{SAFE}"
        ));
        let line = format!(
            "beach-crash {test} --duration 5 --dir d {HAS_DATA} -- sh w.sh 2> errors; cat errors"
        );
        let out = trial.sh(&line, 0).out;
        assert_eq!(out.matches("checks states only after it has exited").count(), 1, "{out}");
        assert!(!out.contains("the program was killed"), "{out}");
    }
}

#[test]
fn the_advice_about_a_path_works_as_it_is_printed() {
    for test in &TESTS[..2] {
        let trial = TestDir::new();
        trial.file("app", SAFE);
        let test = format!("chmod +x app; beach-crash {test} --dir d {HAS_DATA} --");
        trial.sh(&format!("{test} timeout -s KILL 60 stdbuf -oL ./app"), 0);

        for (before, after) in [("nice ", ""), ("sh -c 'timeout 60 ", "'")] {
            let err = trial.sh(&format!("{test} {before}./app{after}"), 4).err;
            let (_, path) =
                err.trim().split_once("from the current directory, write ").expect("advice");
            trial.sh(&format!("{test} {before}{path}{after}"), 0);
        }
        let err = trial.sh(&format!("{test} false"), 4).err;
        assert!(err.contains("the program runs in the test's directory"), "{err}");
    }
}

#[test]
fn an_error_mentions_standard_input_only_if_some_was_redirected() {
    let trial = TestDir::new();
    trial.file("FILE", SAFE);
    for test in TESTS {
        let test = format!("beach-crash {test} --dir d {HAS_DATA}");
        let err = trial.sh(&format!("{test} -- sh < /dev/null"), 4).err;
        assert!(!err.contains("standard input"), "{err}");

        let err = trial.sh(&format!("{test} -- sh < FILE"), 4).err;
        let (_, advice) =
            err.split_once("gets no standard input; to give it a file, write: ").expect("advice");
        trial.sh(&format!("{test} {}", advice.replace("PROGRAM", "sh")), 0);
    }
}

#[test]
fn the_refusal_of_a_store_with_a_check_names_the_variable() {
    for options in ["run --db s --check true", "power --dir d --check true --db s"] {
        let err = TestDir::new().sh(&format!("beach-crash {options} -- true"), 2).err;
        assert!(err.contains("a new store in BEACH_DB"), "{err}");
    }
}

#[test]
fn every_report_quotes_the_error_that_comes_before_a_long_stack_trace() {
    let trial = TestDir::new();
    trial.file("check.sh", "test -s data && exit; { echo 'SyntaxError: cut'; seq -f '    at frame %g' 900; } >&2; exit 1");
    for test in ["run", "power"] {
        let line = format!(
            "beach-crash {test} --dir d --setup 'echo 0 > data' --check 'sh check.sh' -- sh -c 'echo 1 > data' 2>&1"
        );
        let out = trial.sh(&line, 7).out;
        assert!(
            out.contains("SyntaxError: cut")
                && out.contains("at frame 900")
                && !out.contains("at frame 890"),
            "{out}"
        );
    }
}

/// Each `dd` makes the same calls, so only its words and the numbers of its calls name the faulty step.
#[test]
fn a_failure_shows_the_calls_around_its_kill_and_their_processes() {
    let job = "for n in 1 2 3; do dd if=/dev/zero of=data bs=$n count=1 conv=notrunc; done";
    let options = "--setup ': > data' --check '[ $(wc -c < data) != 2 ]'";
    let out = TestDir::new().attempt_kill_test(options, job).out;
    let expected = "the calls around the kill of start 1:
      1  write data, 1 byte at offset 0    by dd 'if=/dev/zero' 'of=data' 'bs=1' 'count=1' 'conv=notrunc'
      2  write data, 2 bytes at offset 0    by dd 'if=/dev/zero' 'of=data' 'bs=2' 'count=1' 'conv=notrunc'
         -- kill --
      3  write data, 3 bytes at offset 0    by dd 'if=/dev/zero' 'of=data' 'bs=3' 'count=1' 'conv=notrunc', not yet made
";
    assert!(out.starts_with(expected), "{out}");

    let job = job.replace("conv=notrunc", "conv=notrunc status=none");
    let (objects, _) = TestDir::new().kill_test(&format!("{options} --kill-at 0:write:3"), &job, 7);
    let violation = objects.iter().find(|it| it["t"] == "violation").expect("a violation");
    let [.., made, prevented] = &violation["calls"].as_array().expect("calls")[..] else {
        panic!("{violation}")
    };
    assert!(made["progress"] == "made" && prevented["progress"] == "not_made", "{violation}");
    assert!(prevented["process"].as_str().is_some_and(|it| it.contains("bs=3")), "{violation}");
}
