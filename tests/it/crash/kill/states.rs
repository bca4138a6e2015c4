//! The kill test judges the states of a recorded run, and restarts the program on them.

use super::{FILE, HAS_ROW, SAFE_APPEND, repeat_command};
use crate::support::TestDir;
use crate::support::skips::{Need, has};

/// The check notes each state that it gets, until the first restart has begun.
#[test]
fn the_states_are_the_distinct_prefixes_of_the_run() {
    let trial = TestDir::new();
    trial.file("seen", "");
    trial.file("check.sh", r#"echo $(ls | xargs -r wc -c | head -n 1) / $(cat $BEACH_PRINTED) >> ../seen; ! grep -sq garbled log"#);
    let script =
        r"mkdir -p $TMPDIR/a; dd if=/dev/zero of=log bs=10000 count=1; sync log; printf 'a\nb\n'";
    let (objects, _) = trial.kill_test("--dir d --cycles 0 --check 'sh check.sh'", script, 0);

    // The starting state and the last one come first, and the starting state is then judged again.
    let expected = "/\n10000 log / a b\n/\n0 log /\n4096 log /\n10000 log /\n";
    assert_eq!(trial.sh("head -n 6 seen", 0).out, expected);
    assert_eq!(objects.last().expect("a summary")["first_start_states"], 4);
}

/// The first recovery rewrites a file that has nothing to keep, so only a later one does harm.
#[test]
fn a_bug_in_a_later_recovery_is_found() {
    let script = r#"n=$(cat position)
        if [ $(wc -l < rows) -gt $n ]; then kept=$(head -n $n rows); : > rows; [ $n = 0 ] || echo "$kept" >> rows; fi
        while [ $n -lt 3 ]; do n=$((n + 1)); echo $n >> rows; echo $n > new; mv new position; done
        echo finished"#;
    let options = "--setup 'echo 0 > position; : > rows' --check '! grep -q finished $BEACH_PRINTED || seq 3 | diff - rows'";
    let trial = TestDir::new();
    let (_, err) = trial.kill_test(&format!("--cycles 30 {options}"), script, 7);
    assert!(err.contains("then the next start, killed at"), "{err}");

    let out = trial.sh(repeat_command(&err), 7).out;
    assert!(!out.contains("the whole test"), "{out}");
}

/// Each run counts from 1, so a kill of the second run takes back a number that the first has confirmed.
#[test]
fn the_states_of_a_second_run_are_judged_too() {
    let script = "for n in 1 2 3; do echo $n > new; mv new total; echo $n; done";
    let check = "[ $(cat total) -ge $(cat start $BEACH_PRINTED | tail -n 1) ]";
    let options = format!("--cycles 0 --setup 'echo 0 | tee start > total' --check '{check}'");
    let (_, err) = TestDir::new().kill_test(&options, script, 7);
    assert!(err.contains("exited by itself;\n  then the next start, killed at"), "{err}");
}

/// The job's last step trusts the file that a kill of that step has left. Two `ok` lines would not reach it.
#[test]
fn a_restart_with_keys_gets_as_far_as_the_killed_start() {
    let script = r"for n in 1 2 3 4 5; do say k $n.$BEACH_SEED; printf 'k\t%s\n' $n.$BEACH_SEED >> db; echo ok; done
        [ -s new ] || tail -n 1 db > new; mv new db";
    let (objects, _) = TestDir::new().kill_test(&format!("--cycles 0 {FILE}"), script, 7);
    assert_eq!(objects[0]["kind"], "lost", "{objects:?}");
}

#[test]
fn a_restart_finds_the_ignored_files_and_the_fifos_of_its_state() {
    let script = format!(
        "[ -e ready ] || {{ mkdir -p logs; [ -p pipe ] || mkfifo pipe; : > ready; }}
        echo started >> logs/today && test -p pipe || exit 1; {SAFE_APPEND}"
    );
    let (objects, _) =
        TestDir::new().kill_test(&format!("--cycles 6 --ignore logs {HAS_ROW}"), &script, 0);
    assert_eq!(objects.last().expect("a summary")["first_start_states"], 5);
}

/// A record has neither sockets nor the files in `TMPDIR`.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn real_kills_find_a_stale_socket_and_a_stale_temporary_file() {
    let mut locks = vec![("mkdir $TMPDIR/lock", "rmdir $TMPDIR/lock")];
    if has(Need::Python, "python3 -S -c 'import socket'") {
        let bind = r#"python3 -S -c 'import socket; socket.socket(socket.AF_UNIX).bind("socket")'"#;
        locks.push((bind, "rm socket"));
    }
    for (lock, unlock) in locks {
        let script = format!("{lock} || exit 1; {SAFE_APPEND}; echo row >> log; {unlock}");
        TestDir::new().kill_test(&format!("--cycles 0 {HAS_ROW}"), &script, 0);
        let (_, err) = TestDir::new().kill_test(&format!("--cycles 90 {HAS_ROW}"), &script, 7);
        assert!(err.contains("the program fails after the kill"), "{lock}: {err}");
    }
}

#[test]
fn every_third_cycle_is_a_real_kill_and_a_finished_job_begins_again() {
    let script = "n=$(wc -l < log); while [ $n -lt 20 ]; do n=$((n + 1)); echo row >> log; done";
    let options = "--cycles 30 --setup ': > log' --check '! grep -v row log'";
    let (objects, _) = TestDir::new().kill_test(options, script, 0);

    let recorded: Vec<bool> = objects[..9].iter().map(|it| it["recorded"] == true).collect();
    assert_eq!(recorded, [true, true, false].repeat(3), "{objects:?}");
    let exit = objects.iter().position(|it| it["killed"] == false).expect("an exit");
    assert!(objects[exit..].iter().any(|it| it["kill_at"].is_string()), "{objects:?}");
}

#[test]
fn a_check_that_rejects_nothing_ends_the_test_before_its_cycles() {
    let (objects, err) = TestDir::new().kill_test("--check true", SAFE_APPEND, 4);
    assert!(objects.is_empty() && err.contains("the check accepts everything"), "{err}");
}

/// The copy of `id` is set-user-ID, and belongs to another user.
#[test]
fn a_program_gains_its_privileges_or_the_report_says_why_not() {
    let trial = TestDir::new();
    let create =
        "cp $(command -v id) id && chown 65534 id && chmod 4755 id && [ $(./id -u) = 65534 ]";
    let has_capability = "setpriv --bounding-set -sys_ptrace true && [ $((0x$(sed -n 's/^CapEff:\t//p' /proc/self/status) >> 19 & 1)) = 1 ]";
    let probe = format!("cd '{}' && {create} && {has_capability}", trial.path("").display());
    if !has(Need::Root, "[ $(id -u) = 0 ]") || !has(Need::FileSystem, &probe) {
        return;
    }

    trial.write_script(&format!("[ $($BEACH_START_DIR/id -u) = 65534 ] || exit 1; {SAFE_APPEND}"));
    let test = format!("beach-crash run --cycles 0 {HAS_ROW} -- sh w.sh");
    trial.sh(&test, 0);
    // Without this capability, the test cannot install its filter, and stops at every call.
    trial.sh(&format!("setpriv --bounding-set -sys_admin {test}"), 0);
    let err = trial.sh(&format!("setpriv --bounding-set -sys_ptrace {test}"), 4).err;
    assert!(err.contains("/id could not gain its privileges"), "{err}");
}
