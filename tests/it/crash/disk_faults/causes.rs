//! The three kinds of cause, the two models, and the report.

use serde_json::json;

use super::{JsonReport, can_trace, can_trace_python, python};
use crate::support::{RunResult, TestDir};

/// Saves three versions of a file with all the necessary syncs.
const SAVE: &str = r#"for n in 1 2 3; do
  echo $n > settings.new
  sync settings.new
  mv settings.new settings
  sync .
  echo "saved $n"
done"#;

const CHECK_VERSION: &str = r#"last=0
while read -r _ n; do last=$n; done < "$BEACH_PRINTED"
read -r version < settings || { echo "settings is empty"; exit 1; }
[ "$version" -ge "$last" ] || { echo "version $last is gone"; exit 1; }"#;

fn settings_trial(program: &str) -> TestDir {
    TestDir::with_scripts("echo 0 > settings", program, CHECK_VERSION)
}

#[test]
fn a_missing_directory_sync_is_reported_with_its_calls_its_fix_and_its_state() {
    if !can_trace() {
        return;
    }
    let trial = settings_trial(&SAVE.replace("  sync .\n", ""));
    let RunResult { out, err, .. } = trial.power_test("", 7);
    let cause = [
        "1. An acknowledged change can be lost, on ext4 too.",
        "      4  rename settings.new -> settings    not yet on the disk",
        "      5  print \"saved 1\"",
        "         -- power loss --",
        "   Your check said: version 1 is gone",
        "   Fix: fsync the directory . after call 4 and before call 5.",
        "   This happens 3 times. The state is kept in scratch.failed/1, and the check's output in scratch.failed/1.output.",
        "",
        "recorded 15 calls in scratch; checked ",
    ];
    assert!(out.starts_with(&cause.join("\n")), "{out}");
    assert!(out.ends_with("With this sync added, every state checked passes.\n"), "{out}");
    assert!(
        err.starts_with("error: 1 missing sync; to repeat the test, run:\n  beach-crash replay /"),
        "{err}"
    );
    assert_eq!(trial.read("scratch.failed/1/settings"), "0\n");
    assert_eq!(trial.read("scratch.failed/1/settings.new"), "1\n");
    assert_eq!(trial.read("scratch.failed/1.printed"), "saved 1\n");
    trial.assert_cleaned_up();

    trial.file("run.sh", SAVE);
    let RunResult { out, err, .. } = trial.power_test("--model posix", 0);
    assert!(out.ends_with("No failure was found: every state checked passes.\n"), "{out}");
    assert_eq!(err, "");
    assert!(!trial.path("scratch.failed").exists());
}

#[test]
fn a_rename_without_a_sync_of_its_file_fails_on_ext4() {
    if !can_trace() {
        return;
    }
    let trial = settings_trial(&SAVE.replace("  sync settings.new\n", "").replace("1 2 3", "1"));
    let report = trial.power_report("", 7);
    assert_eq!(report.causes(), ["ext4 missing_sync settings.new"]);
    assert_eq!(report.of_kind("cause")[0]["calls"], json!([2, 3]));
    assert_eq!(trial.read("scratch.failed/1/settings"), "\0\0");
}

/// On ext4, the fsync of a renamed file commits the rename. POSIX requires a sync of the directory.
#[test]
fn a_cause_that_only_posix_allows_fails_only_under_that_model() {
    if !can_trace() {
        return;
    }
    let trial = settings_trial(&SAVE.replace("sync .\n", "sync settings\n").replace("1 2 3", "1"));
    let out = trial.power_test("", 0).out;
    assert!(out.starts_with("Not on ext4, but not promised elsewhere:\n"), "{out}");
    assert!(out.contains("fsync the directory . after call 4 "), "{out}");
    assert!(!trial.path("scratch.failed").exists());
    assert_eq!(trial.power_report("--model posix", 7).causes(), ["posix missing_sync ."]);
}

#[test]
fn the_json_report_lists_the_calls_the_causes_and_a_summary() {
    if !can_trace() {
        return;
    }
    let program = SAVE.replace("  sync .\n", "").replace("1 2 3", "1");
    let report = settings_trial(&program).power_report("--calls", 7);
    let calls = report.of_kind("call");
    let verbs: Vec<_> = calls.iter().filter_map(|call| call["verb"].as_str()).collect();
    assert_eq!(verbs, ["create", "write", "fsync", "rename", "print"]);
    assert!(calls[1]["offset"] == 0 && calls[1]["size"] == 2, "{report:?}");
    assert!(calls[3]["to"] == "settings" && calls[4]["line"] == "saved 1", "{report:?}");
    assert_eq!(report.causes(), ["ext4 missing_sync ."]);
    let (cause, summary) = (report.of_kind("cause")[0], report.summary());
    assert_eq!(cause["calls"], json!([4, 5]));
    assert!(cause["violation"] == true && cause["kept"] == "scratch.failed/1", "{cause}");
    assert!(summary["violations"] == 1 && summary["syncs_suffice"] == true, "{summary}");
}

/// The record is longer than two blocks, and `dd` appends it with one write and one fsync.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_torn_append_is_a_cause_that_no_sync_cures() {
    if !can_trace() {
        return;
    }
    let trial = TestDir::with_scripts(
        "seq 2000 > record; : > log",
        "dd if=record of=log bs=16k oflag=append conv=notrunc,fsync",
        "[ ! -s log ] || cmp record log",
    );
    let report = trial.power_report("", 7);
    assert_eq!(report.causes(), ["ext4 torn_write"]);
    assert_eq!(report.summary()["syncs_suffice"], false);
    assert_eq!(
        trial.read("scratch.failed/1/log"),
        "\0".repeat(trial.read("scratch.failed/1/record").len())
    );
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn rewriting_a_file_in_place_leaves_a_gap() {
    if !can_trace() {
        return;
    }
    let trial = TestDir::with_scripts(
        "echo 0 > settings",
        "echo 1 > settings; sync settings",
        "[ -s settings ]",
    );
    let report = trial.power_report("", 7);
    assert_eq!(report.causes(), ["ext4 gap"]);
    assert_eq!(report.of_kind("cause")[0]["calls"], json!([1, 2]));
    assert_eq!(trial.read("scratch.failed/1/settings"), "");
}

/// Only an intermediate state reaches the misspelt command.
#[test]
fn a_typo_in_a_rare_branch_of_the_check_is_not_blamed_on_the_program() {
    if !can_trace() {
        return;
    }
    let check = "test ! -e new || no-such-command new";
    let err = TestDir::with_scripts("", "echo 1 > new; mv new file", check).power_test("", 2).err;
    assert!(err.contains("no-such-command"), "{err}");
}

/// The first two checks are of the first and the last state. The third check is of a selected
/// state, and it uses up all the time.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn the_report_counts_the_states_that_were_left_when_time_ran_out() {
    if !can_trace() {
        return;
    }
    let check = r#"echo >> ../checks; [ "$(wc -l < ../checks)" != 3 ] || sleep 3"#;
    let trial = TestDir::with_scripts("", "for name in a b c; do echo 1 > $name; done", check);
    let RunResult { out, err, .. } = trial.power_test("--duration 3", 4);
    let (_, rest) = out.split_once("Time ran out with ").expect(&out);
    let (count, _) = rest.split_once(" selected states not checked").expect(&out);
    assert!(count.parse::<u64>().is_ok_and(|count| count > 1), "{out}");
    assert_eq!(trial.read("checks").len(), 3);
    assert!(err.contains("the search is incomplete; raise --duration"), "{err}");

    trial.file("checks", "");
    let report = trial.power_report("--duration 3", 4);
    assert_eq!(report.summary()["search_complete"], false);
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_check_that_hangs_is_reported_with_its_output_and_is_not_repeated_after_the_time() {
    if !can_trace() {
        return;
    }
    let check = "[ -e busy ] || exit 0; echo >> ../hangs; echo waiting for the lock; sleep 60";
    let trial = TestDir::with_scripts("", ": > busy; mkdir x y z; rm busy", check);
    let report = trial.power_report("--duration 3 --wait 3", 7);
    assert_eq!(report.causes(), ["ext4 unexplained"]);
    assert_eq!(
        report.of_kind("cause")[0]["complaint"],
        "waiting for the lock\n--check did not finish within 3 s (see --wait)"
    );
    assert_eq!(trial.read("hangs").len(), 1);
}

/// A power cut while the database is created can leave `current` without its manifest.
#[test]
fn a_dump_that_fails_on_the_starting_contents_cannot_judge_the_creation_of_the_database() {
    if !can_trace() {
        return;
    }
    let program = r#"echo v1 > manifest; : > current; sync current .; sync manifest
        echo '{"op":"put","key":"a","value":"1"}'
        printf 'a\t1\n' > new; sync new; mv new data; sync .; echo ok"#;
    let dump = "grep -q v1 manifest || exit 1; [ ! -e data ] || cat data";
    let line = "beach-crash power --json --dir scratch --dump 'sh check.sh' -- sh run.sh";
    let tolerant = TestDir::with_scripts("", program, &format!("[ -e current ] || exit 0; {dump}"));
    assert_eq!(
        JsonReport::parse(&tolerant.sh(line, 7).out).causes()[0],
        "ext4 missing_sync manifest"
    );
    let err = TestDir::with_scripts("", program, dump).sh(line, 4).err;
    assert!(err.contains("let --dump succeed and print nothing"), "{err}");
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_missing_msync_and_a_torn_overwrite_get_advice_that_helps() {
    if !can_trace_python() {
        return;
    }
    let stores = "import mmap, os\nm = mmap.mmap(os.open('file', os.O_RDWR), 0)\nm[8192:8196] = b'DATA'\nm[0:4] = b'DONE'\nm.flush()";
    let check = "! grep -qa DONE file || grep -qa DATA file";
    let trial =
        |program: &str| TestDir::with_scripts("truncate -s 16K file", &python(program), check);
    let out = trial(stores).power_test("", 7).out;
    assert!(
        out.contains("Fix: store the bytes of call 2, then msync the file file, and only then"),
        "{out}"
    );
    trial(&stores.replace("m[0:4]", "m.flush()\nm[0:4]")).power_report("", 0).assert_passes();

    let overwrite = "dd if=new of=file bs=16k conv=notrunc,fsync";
    let trial = TestDir::with_scripts(
        "seq 2000 > file; cp file old; tr 0-4 5-9 < old > new",
        overwrite,
        "cmp file old || cmp file new",
    );
    assert!(trial.power_test("", 7).out.contains("Do not overwrite the only copy"));
}

#[test]
fn writes_that_change_no_value_give_no_verdict() {
    if !can_trace() {
        return;
    }
    let put = r#"echo '{"op":"put","key":"a","value":"1"}'; printf 'a\t1\n' > new; sync new; mv new db; sync .; echo ok"#;
    let delete = r#"echo '{"op":"del","key":"a"}'; truncate -s 0 db; sync db; echo ok"#;
    let line = "beach-crash power --setup 'sh setup.sh' --dump 'cat db' -- sh run.sh";
    let err = TestDir::with_scripts(r"printf 'a\t1\n' > db", put, "").sh(line, 4).err;
    assert!(err.contains("$BEACH_SEED"), "{err}");
    TestDir::with_scripts(": > db", &format!("{put}; {delete}"), "").sh(line, 0);
}
