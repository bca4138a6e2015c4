//! `beach-crash fsync-fails` with programs that handle a failed fsync in each of the usual ways.

use super::{SCRIPTS, can_trace, can_trace_python, python};
use crate::cli::schema::assert_valid;
use crate::support::{RunResult, TestDir};

const CHECK: &str = r#"! grep -q saved "$BEACH_PRINTED" || grep -aq 'record 1' log || { echo 'record 1 is missing'; exit 1; }"#;

/// Writes a record at the start of the log, without truncating it.
const WRITE: &str = "echo 'record 1' 1<> log";

impl TestDir {
    #[track_caller]
    fn with_failing_fsync(&self, options: &str, code: i32) -> RunResult {
        self.sh(&format!("beach-crash fsync-fails {options} {SCRIPTS}"), code)
    }
}

#[test]
fn a_confirmation_after_a_second_fsync_is_reported() {
    if !can_trace() {
        return;
    }
    let trial =
        TestDir::with_scripts("", &format!("{WRITE}; sync log || sync log; echo saved"), CHECK);
    let RunResult { out, err, .. } = trial.with_failing_fsync("", 7);
    let expected = [
        "1. A change was acknowledged although its fsync failed.",
        "      2  write log, 9 bytes at offset 0",
        "      3  fsync log    failed with EIO",
        "      4  fsync log",
        "      5  print \"saved\"",
        "   Your program exited with 0. Your check said: record 1 is missing",
        "   Fix: after call 3, stop or write the data again. A second fsync does not write it.",
        "   The state is kept in scratch.failed/1, and the check's output in scratch.failed/1.output.",
        "",
        "1 call synced a file in scratch; ran the program 1 time with a failing fsync\n",
    ];
    assert_eq!(out, expected.join("\n"));
    assert!(err.starts_with("error: 1 failure with a failing fsync; to repeat"), "{err}");
    assert_eq!(trial.read("scratch.failed/1/log"), "");
    assert_valid("crash-fsync-fails", &trial.with_failing_fsync("--json --calls", 7).out);
    trial.assert_cleaned_up();
}

#[test]
fn a_program_passes_if_it_stops_writes_again_or_does_not_confirm() {
    if !can_trace() {
        return;
    }
    for program in [
        format!("{WRITE}; sync log; echo saved"),
        format!("until {WRITE}; sync log; do :; done; echo saved"),
        format!("{WRITE}; if sync log; then echo saved; fi"),
    ] {
        TestDir::with_scripts("", &program, CHECK).with_failing_fsync("", 0);
    }
}

#[test]
fn the_fsync_of_a_file_without_a_name_fails_too() {
    if !can_trace_python() {
        return;
    }
    for (reaction, status) in [("pass", 7), ("raise", 0)] {
        let program = python(&format!(
            "import os
file = os.open('.', os.O_TMPFILE | os.O_WRONLY, 0o644)
os.write(file, b'record 1')
try: os.fsync(file)
except OSError: {reaction}
os.link('/proc/self/fd/%d' % file, 'log', dst_dir_fd=os.open('.', os.O_RDONLY))
print('saved')"
        ));
        let RunResult { out, err, .. } =
            TestDir::with_scripts("", &program, CHECK).with_failing_fsync("", status);
        assert_eq!(out.contains("fsync (unnamed)    failed with EIO"), status == 7, "{out}");
        assert!(!err.contains("warning"), "{err}");
    }
}

#[test]
fn every_sync_that_has_a_result_can_fail() {
    if !can_trace() {
        return;
    }
    let err = TestDir::with_scripts("", &format!("{WRITE}; sync . && sync"), CHECK)
        .with_failing_fsync("", 4)
        .err;
    assert!(err.contains("made no sync of a file that could fail"), "{err}");

    for (steps, rest) in [
        ("echo 'record 1' | dd of=log oflag=dsync", ":"),
        (&format!("{WRITE}; sync -f log"), ":"),
        ("echo 'record 1' > new; sync new", "mv new log"),
    ] {
        TestDir::with_scripts("", &format!("{steps}; {rest}; echo saved"), CHECK)
            .with_failing_fsync("", 0);
        TestDir::with_scripts("", &format!("{steps} || true; {rest}; echo saved"), CHECK)
            .with_failing_fsync("", 7);
    }
}

/// The script goes on after an error, so that later commands recover from the failed fsync. Each
/// operation has its own writer, so that an `ok` confirms no earlier operation.
const BEACH_SCRIPT: &str = r#"set +e; value=$(printf %09000d 3)
    say() { echo '{"op":"put","key":"'$1'","value":"'$value'","writer":"'$1'"}'; }
    say c; beach put c $value && echo ok c
    say d; printf 'd\t%s\n' $value | beach load >&2 && echo ok d
    beach compact >&2
    say e; beach put e $value && echo ok e"#;

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn beach_put_load_compact_and_the_server_pass() {
    if !can_trace() {
        return;
    }
    // Each run must make the same calls, and a background job could race with `beach compact`.
    let setup = "beach config auto-compact=off; beach put a 1; beach flush; beach put b 2";
    let trial = TestDir::with_scripts(setup, BEACH_SCRIPT, "");
    let mut servers = vec![""];
    if cfg!(feature = "server") {
        servers.push("--server 'beach serve --port 0' --ready 'test -S shop/SOCKET'");
    }
    for server in servers {
        let options = "--dir scratch --setup 'sh setup.sh' --db shop";
        trial.sh(&format!("beach-crash fsync-fails {options} {server} -- sh run.sh"), 0);
    }
}
