//! The three kinds of cause, the two models, and the report.

use serde_json::json;

use super::{Trial, can_trace};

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

fn settings_trial(program: &str) -> Trial {
    Trial::new("echo 0 > settings", program, CHECK_VERSION)
}

#[test]
fn a_missing_directory_sync_is_reported_with_its_calls_its_fix_and_its_state() {
    if !can_trace() {
        return;
    }
    let trial = settings_trial(&SAVE.replace("  sync .\n", ""));
    let (out, err) = trial.text("", 7);
    let cause = [
        "1. A confirmed change can be lost, on ext4 too.",
        "      4  rename settings.new -> settings    not yet on the disk",
        "      5  print \"saved 1\"",
        "         -- power cut --",
        "   Your check said: version 1 is gone",
        "   Fix: fsync the directory . after call 4 and before call 5.",
        "   This happens 3 times. The state is kept in scratch.failed/1.",
        "",
        "recorded 15 calls in scratch; checked ",
    ];
    assert!(out.starts_with(&cause.join("\n")), "{out}");
    assert!(out.ends_with("With this sync added, every state checked passes.\n"), "{out}");
    assert_eq!(err, "error: 1 missing sync\n");
    assert_eq!(trial.read("scratch.failed/1/settings"), "0\n");
    assert_eq!(trial.read("scratch.failed/1/settings.new"), "1\n");
    assert_eq!(trial.read("scratch.failed/1.printed"), "saved 1\n");
    trial.assert_cleaned_up();

    trial.write("run.sh", SAVE);
    let (out, err) = trial.text("--model posix", 0);
    assert!(out.ends_with("No failure was found: every state checked passes.\n"), "{out}");
    assert_eq!(err, "");
    assert!(!trial.path("scratch.failed").exists());
}

/// ext4 writes a file's data before a rename that replaces another file, but POSIX does not.
#[test]
fn a_cause_that_only_posix_allows_fails_only_under_that_model() {
    if !can_trace() {
        return;
    }
    let trial = settings_trial(&SAVE.replace("  sync settings.new\n", ""));
    let (out, _) = trial.text("", 0);
    assert!(out.starts_with("Not on ext4, but not promised elsewhere:\n"), "{out}");
    assert!(out.contains("fsync the file settings.new after call 2 "), "{out}");
    assert!(!trial.path("scratch.failed").exists());

    let report = trial.json("--model posix", 7);
    assert_eq!(report.causes(), ["posix missing_sync settings.new"]);
    assert_eq!(report.of_kind("cause")[0]["calls"], json!([2, 3]));
    assert_eq!(trial.read("scratch.failed/1/settings"), "");
}

#[test]
fn the_json_report_lists_the_calls_the_causes_and_a_summary() {
    if !can_trace() {
        return;
    }
    let program = SAVE.replace("  sync .\n", "").replace("1 2 3", "1");
    let report = settings_trial(&program).json("--calls", 7);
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
    let trial = Trial::new(
        "seq 2000 > record; : > log",
        "dd if=record of=log bs=16k oflag=append conv=notrunc,fsync",
        "[ ! -s log ] || cmp record log",
    );
    let report = trial.json("", 7);
    assert_eq!(report.causes(), ["ext4 torn_write"]);
    assert_eq!(report.summary()["syncs_suffice"], false);
    assert_eq!(trial.read("scratch.failed/1/log").len(), 4096);
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn rewriting_a_file_in_place_leaves_a_gap() {
    if !can_trace() {
        return;
    }
    let trial =
        Trial::new("echo 0 > settings", "echo 1 > settings; sync settings", "[ -s settings ]");
    let report = trial.json("", 7);
    assert_eq!(report.causes(), ["ext4 gap"]);
    assert_eq!(report.of_kind("cause")[0]["calls"], json!([1, 2]));
    assert_eq!(trial.read("scratch.failed/1/settings"), "");
}

#[test]
fn a_check_that_cannot_notice_a_lost_write_gets_a_warning() {
    if !can_trace() {
        return;
    }
    let (_, err) = Trial::new("", "echo 1 > file; echo saved", "true").text("", 0);
    assert!(err.contains("cannot notice a lost write"), "{err}");
}

#[test]
fn a_confirmation_without_a_newline_causes_a_warning() {
    if !can_trace() {
        return;
    }
    let (_, err) = Trial::new("", "echo 1 > file; printf saved", "true").text("", 0);
    assert!(err.contains("last line has no newline"), "{err}");
}

/// Only an intermediate state reaches the misspelt command.
#[test]
fn a_typo_in_a_rare_branch_of_the_check_is_not_blamed_on_the_program() {
    if !can_trace() {
        return;
    }
    let check = "test ! -e new || no-such-command new";
    let (_, err) = Trial::new("", "echo 1 > new; mv new file", check).text("", 2);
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
    let trial = Trial::new("", "for name in a b c; do echo 1 > $name; done", check);
    let (out, _) = trial.text("--duration 3", 0);
    let (_, rest) = out.split_once("Time ran out with ").expect(&out);
    let (count, _) = rest.split_once(" selected states not checked").expect(&out);
    assert!(count.parse::<u64>().is_ok_and(|count| count > 1), "{out}");
    assert_eq!(trial.read("checks").len(), 3);
}
