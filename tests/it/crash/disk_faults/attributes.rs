//! The states have the permissions, owners and modification times that the program left.

use super::can_trace;
use crate::support::TestDir;
use crate::support::skips::{Need, has};

const UPDATE: &str = "echo true > new; chmod +x new; sync new; mv new app; sync .";

#[test]
fn permissions_are_recorded_and_need_a_sync() {
    if !can_trace() {
        return;
    }
    // Running the file would fail where the temporary directory is mounted with `noexec`.
    let trial = |program| {
        TestDir::with_scripts("echo : > app; chmod +x app", program, "ls -l app | grep -q ^-rwx")
    };
    trial(UPDATE).power_report("", 0).assert_passes();
    let late = "echo true > new; sync new; chmod +x new; mv new app; sync .";
    assert_eq!(trial(late).power_report("", 0).causes(), ["posix missing_sync new"]);
}

#[test]
fn a_missing_executable_is_a_failing_state_and_not_a_typo() {
    if !can_trace() {
        return;
    }
    let trial = TestDir::with_scripts(
        "ln -s /bin/true app",
        "rm app; ln -s /bin/true app; sync .",
        "./app",
    );
    assert_eq!(trial.power_report("", 7).causes(), ["ext4 gap"]);
}

/// Recovery rebuilds the output only if the input is newer, as `make` does.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn modification_times_are_restored() {
    if !can_trace() {
        return;
    }
    let build = "if [ input -nt output ]; then cp input new; sync new; mv new output; sync .; fi";
    let trial = TestDir::with_scripts(
        "echo 1 > input; cp input output; touch -d 2020-01-01 input output",
        &format!("echo 2 > new; sync new; mv new input; sync .; {build}"),
        &format!("{build}; cmp input output"),
    );
    trial.power_report("", 0).assert_passes();
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn owners_are_restored() {
    if !can_trace()
        || !has(
            Need::Root,
            "f=$(mktemp) && chown 65534 $f && chmod 600 $f; s=$?; rm -f $f; exit $s",
        )
    {
        return;
    }
    let program = "echo 1 > new; chown 1:2 new; sync new; mv new data/file";
    let check = r#"[ "$(stat -c %u . data | uniq)" = 65534 ] && { [ ! -e data/file ] || [ "$(stat -c %u:%g data/file)" = 1:2 ]; }"#;
    let trial = TestDir::with_scripts("mkdir data; chown 65534 . data", program, check);
    trial.power_report("", 0).assert_passes();
    assert_eq!(trial.sh("stat -c %u scratch", 0).out, "0\n");
}

/// A file that is created again has a later change time. The check also damages another file, without
/// changing its size, and must find it intact each time.
#[test]
fn an_unchanged_file_is_not_written_again_but_a_changed_one_is() {
    if !can_trace() {
        return;
    }
    let check = "stat -c %z still >> ../times; grep -q 1 victim && echo 2 1<> victim && [ ! -s z ]";
    let trial = TestDir::with_scripts(
        "echo 1 > still; echo 1 > victim; touch -d 2020-01-01 still victim",
        "mkdir x y; : > z",
        check,
    );
    trial.power_report("", 0).assert_passes();

    // The last three checks belong to the control of the check, which copies all files.
    let times = trial.read("times");
    let searched: Vec<&str> = times.lines().rev().skip(3).collect();
    assert!(searched.len() > 3 && searched.iter().all(|time| times.starts_with(time)), "{times}");
}
