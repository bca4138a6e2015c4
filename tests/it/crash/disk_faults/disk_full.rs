//! `beach-crash disk-full` with programs that show the mistakes of real ones.

use serde_json::Value;

use super::{NOT_GARBLED, SCRIPTS, can_trace, can_trace_python, python};
use crate::cli::schema::assert_valid;
use crate::support::{RunResult, TestDir};

const SETUP: &str = "seq 1000 > settings";

/// Accepts the old settings after a failure, and the new settings in any case.
const CHECK: &str = r#"seq 2000 | cmp -s - settings && exit 0
[ "$BEACH_STATUS" != 0 ] && seq 1000 | cmp -s - settings || { echo "settings is damaged"; exit 1; }"#;

/// Returns a Python program that runs `write` for the descriptor `file` and the bytes `data`, and then
/// renames the file.
fn replacing(write: &str) -> String {
    python(&format!(
        "import os
data = b''.join(b'%d\\n' % n for n in range(1, 2001))
file = os.open('settings.tmp', os.O_WRONLY | os.O_CREAT)
{write}
os.fsync(file)
os.rename('settings.tmp', 'settings')"
    ))
}

impl TestDir {
    /// Tests the scripts on a full disk, and returns the objects of the JSON report.
    #[track_caller]
    fn on_full_disk(&self, options: &str, code: i32) -> Vec<Value> {
        let out = self.sh(&format!("beach-crash disk-full --json {options} {SCRIPTS}"), code).out;
        assert_valid("crash-disk-full", &out);
        self.assert_cleaned_up();
        out.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect()
    }
}

#[test]
fn an_ignored_short_write_is_reported_with_its_call_and_the_next_one() {
    if !can_trace_python() {
        return;
    }
    let trial = TestDir::with_scripts(SETUP, &replacing("os.write(file, data)"), CHECK);
    let RunResult { out, err, .. } = trial.sh(&format!("beach-crash disk-full {SCRIPTS}"), 7);
    let expected = [
        "1. A full disk destroys data.",
        "      2  write settings.tmp    only 4,096 of 8,893 bytes fit",
        "      4  rename settings.tmp -> settings",
        "   Your program exited with 0. Your check said: settings is damaged",
        "   Fix: call 2 wrote fewer bytes than it was given; write the rest, or fail.",
        "   The state is kept in scratch.failed/1, and the check's output in scratch.failed/1.output.",
        "",
        "2 calls needed space in scratch; ran the program 3 times on a full disk\n",
    ];
    assert_eq!(out, expected.join("\n"));
    assert!(err.starts_with("error: 1 failure on a full disk; to repeat"), "{err}");
    assert_eq!(trial.read("scratch.failed/1/settings").len(), 4096);
}

/// Each way of writing must be shortened, and must get its arguments back: a loop that writes the rest
/// then fails cleanly.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn every_kind_of_write_is_shortened() {
    if !can_trace_python() {
        return;
    }
    let source = "source = os.memfd_create('source'); os.write(source, data)";
    for write in [
        "os.pwrite(file, data[done:], done)",
        "os.writev(file, [data[done:done + 100], data[done + 100:]])",
        "os.sendfile(file, source, done, 1 << 30)",
    ] {
        let trial = |program: String| {
            TestDir::with_scripts(
                SETUP,
                &replacing(&format!("{source}; done = 0\n{program}")),
                CHECK,
            )
        };
        assert_eq!(trial(write.to_owned()).on_full_disk("", 7)[0]["fitted"], 4096, "{write}");
        let report = trial(format!("while done < len(data): done += {write}")).on_full_disk("", 0);
        assert!(report[0]["runs"] == 4 && report[0]["search_complete"] == true, "{report:?}");
    }
}

#[test]
fn a_rewrite_in_place_and_an_ignored_error_get_their_own_advice() {
    if !can_trace() {
        return;
    }
    for (program, fix) in [
        ("seq 2000 > settings", "call 1 gave up the old contents of settings"),
        ("seq 2000 > new || true; mv new settings", "failed, but the program went on"),
    ] {
        let report = TestDir::with_scripts(SETUP, program, CHECK).on_full_disk("", 7);
        assert!(report[0]["fix"].as_str().is_some_and(|it| it.contains(fix)), "{report:?}");
    }
    TestDir::with_scripts(SETUP, "seq 2000 > new; mv new settings", CHECK).on_full_disk("", 0);
}

/// Recovery stops at the first incomplete line, so it loses every record that follows one.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn an_append_after_a_failed_one_is_found_when_the_space_comes_back() {
    if !can_trace() {
        return;
    }
    let program = "for n in 1 2 3; do printf '%03000d\\n' $n | dd of=log bs=8k oflag=append conv=notrunc && echo saved; done; true";
    let check = r#"[ "$(awk 'length != 3000 { exit } { print }' log | wc -l)" -ge "$(wc -l < "$BEACH_PRINTED")" ]"#;
    let report = TestDir::with_scripts(": > log", program, check).on_full_disk("", 7);
    assert!(report[0]["temporary"] == true && report[0]["fitted"] == 1095, "{report:?}");
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_program_that_retries_for_ever_hangs() {
    if !can_trace() {
        return;
    }
    let program = "until seq 2000 > new; do sleep 0.05; done; mv new settings";
    assert_eq!(
        TestDir::with_scripts(SETUP, program, CHECK).on_full_disk("--wait 2", 7)[0]["kind"],
        "hang"
    );
}

#[test]
fn an_append_within_a_block_fails_too_but_an_overwrite_never_does() {
    if !can_trace() {
        return;
    }
    let check = r#"[ "$BEACH_STATUS" != 0 ] || grep -q 2 log"#;
    let trial = |program| TestDir::with_scripts("echo 1 > log", program, check);
    let report = trial("echo 2 >> log || true").on_full_disk("", 7);
    assert!(report[0]["path"] == "log" && report[0]["fitted"] == 0, "{report:?}");
    trial("echo 2 >> log").on_full_disk("", 0);

    let err = trial("echo 2 1<> log").sh(&format!("beach-crash disk-full {SCRIPTS}"), 4).err;
    assert!(err.contains("the program needed no new space"), "{err}");
}

#[test]
fn a_write_to_a_temporary_file_outside_fails_too() {
    if !can_trace() {
        return;
    }
    let program = "new=$(mktemp); seq 2000 > $new; cp $new new || exit 1; mv new settings";
    TestDir::with_scripts(SETUP, program, CHECK).on_full_disk("", 0);
    let report =
        TestDir::with_scripts(SETUP, &format!("set +e; {program}"), CHECK).on_full_disk("", 7);
    assert_eq!(report[0]["path"], "(temporary)", "{report:?}");
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn beach_put_load_compact_and_backup_pass() {
    if !can_trace() {
        return;
    }
    let program = r#"value=$(printf %070000d 3)
        echo '{"op":"put","key":"a","value":"'$value'"}'; beach put a $value; echo ok
        echo '{"op":"put","key":"c","value":"'$value'"}'; printf 'c\t%s\n' $value | beach load >&2; echo ok
        beach compact >&2
        beach backup backups >&2"#;
    let line = "beach-crash disk-full --dir scratch --setup 'sh setup.sh' --db shop -- sh run.sh";
    // Each run must make the same calls, and a background job could race with `beach compact`.
    let setup = "beach config auto-compact=off; beach put a 1; beach flush; beach put b 2";
    TestDir::with_scripts(setup, program, "").sh(line, 0);
}

/// The first append fails whole, which is harmless. The 41st is the first that would be short.
#[test]
fn an_append_that_crosses_a_block_boundary_is_a_kind_of_its_own() {
    if !can_trace() {
        return;
    }
    let program =
        "for n in $(seq 50); do echo saving; printf '%099d\\n' $n >> log; echo saved; done";
    let check = "[ $(($(wc -c < log) % 100)) = 0 ]";
    let report = TestDir::with_scripts(": > log", program, check).on_full_disk("", 7);
    assert_eq!(report[0]["fitted"], 96, "{report:?}");
}

/// The program ignores the error of its third file only, although all calls look alike.
#[test]
fn the_other_calls_of_a_kind_are_tried_too() {
    if !can_trace() {
        return;
    }
    let program =
        "for n in 1 2 3 4; do echo saving; echo $n > file$n || [ $n = 3 ]; echo saved $n; done";
    let check = r#"! grep -q 'saved 3' "$BEACH_PRINTED" || [ -s file3 ]"#;
    let report = TestDir::with_scripts("", program, check).on_full_disk("", 7);
    assert_eq!(report[0]["path"], "file3", "{report:?}");
}

#[test]
fn a_rewrite_in_place_is_blamed_once_although_the_program_exits_with_0() {
    if !can_trace() {
        return;
    }
    let program = "set +e; mkdir cache; seq 2000 > settings; exit 0";
    let check = "tail -n 1 settings | grep -qx -e 1000 -e 2000";
    let report = TestDir::with_scripts(SETUP, program, check).on_full_disk("", 7);
    assert!(
        report[0]["fix"].as_str().is_some_and(|it| it.contains("then rename it")),
        "{report:?}"
    );
    assert_eq!(report[1]["violations"], 1);
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn stores_into_the_holes_of_a_mapped_file_give_no_verdict() {
    if !can_trace_python() {
        return;
    }
    let sparse = "truncate -s 8192 table";
    for (setup, steps, has_holes) in [
        ("", "os.ftruncate(file, 8192)", true),
        ("", "os.posix_fallocate(file, 0, 8192)", false),
        ("", "os.ftruncate(file, 8192); os.posix_fallocate(file, 0, 8192)", false),
        ("", "os.ftruncate(file, 8192); os.posix_fallocate(file, 0, 4096)", true),
        (
            "",
            "os.ftruncate(file, 3); os.pwrite(file, b'a', 4095); os.pwrite(file, b'a', 8191)",
            false,
        ),
        ("", "os.pwrite(file, b'a', 8191)", true),
        ("seq 3000 > table", "os.ftruncate(file, 8192)", false),
        ("seq 3000 > table", "os.ftruncate(file, 0); os.ftruncate(file, 8192)", true),
        (sparse, "", true),
        (sparse, "os.posix_fallocate(file, 0, 8192)", false),
    ] {
        let program = python(&format!(
            "import mmap, os
os.mkdir('other')
file = os.open('table', os.O_RDWR | os.O_CREAT)
{steps}
mmap.mmap(file, 8192)[:] = b'x' * 8192"
        ));
        let err = TestDir::with_scripts(setup, &program, NOT_GARBLED)
            .sh(&format!("beach-crash disk-full {SCRIPTS}"), if has_holes { 4 } else { 0 })
            .err;
        assert_eq!(
            err.contains("the stores to the mapped file table were not tested"),
            has_holes,
            "{setup}; {steps}: {err}"
        );
    }
}
