//! A test that could not have found a bug exits with status 4, and says why.

use super::{NOT_GARBLED, can_trace};
use crate::support::{RunResult, TestDir};

#[test]
fn a_faulty_setup_program_or_check_gives_no_verdict() {
    if !can_trace() {
        return;
    }
    let write = "echo 1 > file";
    for (setup, program, check, why) in [
        ("echo no room; exit 1", write, "true", "--setup failed: no room"),
        ("", "echo 1 > file; exit 3", "true", "the program failed (exit status: 3)"),
        ("", "echo saved", "true", "the program changed nothing in scratch"),
        ("", write, "[ -e file ]", "the check rejects the starting contents"),
        ("", write, "[ ! -e file ]", "the check rejects the final contents"),
    ] {
        let trial = TestDir::with_scripts(setup, program, check);
        let RunResult { out, err, .. } = trial.power_test("--json", 4);
        assert!(out.is_empty() && err.contains(&format!("no verdict: {why}")), "{why}: {out}{err}");
        trial.assert_cleaned_up();
    }
}

/// The test itself writes the file while the program waits, so the tracer cannot see the write.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_change_by_an_untraced_process_gives_no_verdict_unless_the_file_is_ignored() {
    if !can_trace() {
        return;
    }
    let program = "echo 1 > file; : > ../ready; until [ -e ../go ]; do sleep 0.01; done";
    for (name, options, code) in [("notes", "", 4), ("stray", "", 4), ("stray", "--ignore 's*'", 0)]
    {
        let trial = TestDir::with_scripts("echo old > notes", program, NOT_GARBLED);
        let child = trial.start_power_test(options);
        trial.file(&format!("scratch/{name}"), "new\n");
        trial.file("go", "");
        let output = child.wait_with_output().expect("a status");
        let err = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(code), "{name}: {err}");
        assert!(code == 0 || (err.contains("no verdict") && err.contains(name)), "{name}: {err}");
    }
}

/// The files are sparse, so they take no disk space.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_huge_file_is_refused_and_the_limit_is_stated() {
    if !can_trace() {
        return;
    }
    let huge = "truncate -s 100G huge";
    for (setup, program) in [(huge, "echo 1 > file"), ("", huge)] {
        let trial = TestDir::with_scripts(setup, program, "true");
        let err = trial.power_test("", 4).err;
        assert!(err.contains("no verdict") && err.contains("1 GiB"), "{err}");
        trial.assert_cleaned_up();
    }
}

#[test]
fn a_file_that_is_only_in_the_starting_directory_gets_advice() {
    if !can_trace() {
        return;
    }
    let trial = TestDir::with_scripts("", "cat ./input.txt > copy", "true");
    trial.file("input.txt", "1\n");
    let err = trial.power_test("", 4).err;
    assert!(err.contains("write \"$BEACH_START_DIR/./input.txt\""), "{err}");
}
