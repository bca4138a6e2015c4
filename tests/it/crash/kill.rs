//! Tests `beach-crash run -- PROGRAM` with shell scripts that keep their acknowledged writes, and
//! with scripts that lose them.
#![allow(clippy::disallowed_methods, reason = "these tests look at the files of scripts")]

#[cfg(target_os = "linux")]
mod controls;
#[cfg(target_os = "linux")]
mod coverage;
#[cfg(target_os = "linux")]
mod generated_jobs;
#[cfg(target_os = "linux")]
mod jobs;
#[cfg(target_os = "linux")]
mod omissions;
#[cfg(target_os = "linux")]
mod outside;
#[cfg(target_os = "linux")]
mod replay;
#[cfg(target_os = "linux")]
mod reports;
#[cfg(target_os = "linux")]
mod rules;
#[cfg(target_os = "linux")]
mod services;
#[cfg(target_os = "linux")]
mod states;
#[cfg(target_os = "linux")]
mod variants;

use std::panic::{AssertUnwindSafe, catch_unwind};

use serde_json::Value;

use crate::cli::schema::assert_valid;
use crate::support::skips::{Need, has};
use crate::support::{RunResult, TestDir};

/// Shell functions for the scripts: `say KEY VALUE` prints a put.
const SAY: &str = r#"say() { printf '{"op":"put","key":"%s","value":"%s"%s}\n' "$1" "$2" "$3"; }"#;

impl TestDir {
    fn write_script(&self, text: &str) {
        self.file("w.sh", format!("{SAY}\n{text}\n"));
    }

    /// Runs `beach-crash run` on a script, and returns the JSON objects that it prints and its
    /// standard error.
    #[track_caller]
    fn kill_test(&self, options: &str, script: &str, code: i32) -> (Vec<Value>, String) {
        self.write_script(script);
        let RunResult { out, err, .. } =
            self.sh(&format!("beach-crash run --json --seed 1 {options} -- sh w.sh"), code);
        assert_valid("crash-program", &out);
        (out.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect(), err)
    }

    /// Like [`TestDir::kill_test`], but leaves the status and the output to the caller.
    fn attempt_kill_test(&self, options: &str, script: &str) -> RunResult {
        self.write_script(script);
        let test = format!("beach-crash run --seed 1 {options} -- sh w.sh");
        RunResult::of(&mut self.shell(&test))
    }

    /// Asserts that none of the processes listed in the file `pids` is still running.
    fn assert_no_process_left(&self) {
        self.sh("test -s pids && for id in $(cat pids); do ! kill -0 $id || exit 1; done", 0);
    }
}

/// The option that dumps a toy database: the file `db` has a line for each write, and the last line
/// for a key wins.
const FILE: &str = "--dump 'touch db; cat db'";
const FINITE: &str = r#"for n in $(seq 20); do say k$n $BEACH_SEED; printf 'k%s\t%s\n' $n $BEACH_SEED >> db; echo ok; done"#;

/// A program that passes all four tests, and a check that requires its write.
#[cfg(target_os = "linux")]
const SAFE_APPEND: &str = "echo row >> log && sync log . && echo saved || exit 1";
#[cfg(target_os = "linux")]
const HAS_ROW: &str = "--check '! grep -q saved $BEACH_PRINTED || grep -q row log'";

#[cfg(target_os = "linux")]
const TESTS: [&str; 4] = ["run --cycles 2", "power", "disk-full", "fsync-fails"];

/// Appends a new value of the key `k` to the file `db` forever. The shell function `after` runs
/// after each `ok`, and `before` runs before each write.
const ENDLESS: &str = r#"while n=$((n+1)); v=$n.$BEACH_SEED; say k $v; do before; printf 'k\t%s\n' $v >> db; echo ok; after; done"#;

/// Returns the script [`ENDLESS`] with these bodies for its two functions.
///
/// A test without tracing needs such a script. A timed kill can come late, so any fixed number of
/// writes may run out, and a script that then sleeps counts as hanging.
fn endless(before: &str, after: &str) -> String {
    format!("before() {{ {before}; }}; after() {{ {after}; }}; {ENDLESS}")
}

/// Like [`endless`], for a job that ends after this many writes.
#[cfg(target_os = "linux")]
fn job(count: u64, before: &str, after: &str) -> String {
    endless(before, &format!("{after}; [ $n != {count} ] || exit 0"))
}

/// The words with which an error says that `--wait` has expired.
const EXPIRED_WAIT: [&str; 4] = ["see --wait", "within --wait", "raise --wait", "finish within"];

/// Runs a test in which `--wait` has to run out, and passes it the seconds for that option. Asserts
/// that it exits with `status` and prints `text`, and returns its standard output.
///
/// The same limit applies to the steps that have to finish, and a busy machine can exceed a short
/// one. The test therefore runs again with a longer limit, but only if it has blamed that limit.
#[track_caller]
fn with_growing_wait(
    first_wait: f64,
    status: i32,
    text: &str,
    mut test: impl FnMut(f64) -> RunResult,
) -> String {
    let mut wait = first_wait;
    loop {
        let ran = test(wait);
        if ran.code == status && (ran.out.contains(text) || ran.err.contains(text)) {
            return ran.out;
        }

        let has_expired = EXPIRED_WAIT.iter().any(|words| ran.err.contains(words));
        let may_repeat = has_expired && ran.code != 0 && wait < 15.0;
        assert!(
            may_repeat,
            "expected {status} and {text:?}, found {}:\n{}",
            ran.code,
            ran.all_output()
        );
        wait *= 4.0;
    }
}

#[test]
fn only_an_expired_wait_repeats_a_test() {
    for (script, expected_count) in [
        ("echo 'no `ok` within --wait' >&2; exit 4", 3),
        ("echo 'no `ok` within --wait' >&2; exit 0", 1),
        ("echo 'the check fails' >&2; exit 7", 1),
    ] {
        let mut count = 0;
        let attempt = |_| {
            count += 1;
            RunResult::of(&mut TestDir::new().shell(script))
        };
        let result = catch_unwind(AssertUnwindSafe(|| with_growing_wait(1.0, 4, "other", attempt)));
        assert!(result.is_err() && count == expected_count, "{script}: {count} attempts");
    }
}

/// Returns the command at the end of an error message.
pub(super) fn repeat_command(err: &str) -> &str {
    let start = err.rfind("\n  beach-crash replay ").unwrap_or_else(|| panic!("no command: {err}"));
    err[start..].trim()
}

/// Each command block in `docs/crash-testing.md` and `docs/disk-faults.md` has the documented result.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn the_examples_for_testing_your_program_work() {
    let page = concat!(
        include_str!("../../../docs/crash-testing.md"),
        include_str!("../../../docs/disk-faults.md")
    );
    let yard = TestDir::new();
    let blocks = page.split("```sh\n").skip(1).filter_map(|rest| rest.split("```").next());
    let blocks: Vec<&str> = blocks.collect();
    // The last block runs an example script, which `tests/evidence.py` checks.
    let [honest, hasty, sqlite, redis, initialized_redis, _] = blocks[..] else {
        panic!("{blocks:?}")
    };
    let out = yard.sh(honest, 0).out;
    assert!(
        out.contains("one kill: restarted on all ") && out.contains("power loss was not tested"),
        "{out}"
    );

    let RunResult { out, err, .. } = yard.sh(hasty, 7);
    assert!(out.starts_with("lost \"order:1\"") && out.contains("acknowledged), found "), "{out}");
    let repeated = yard.sh(repeat_command(&err), 7).out;
    assert_eq!(repeated.lines().next(), out.lines().next());

    if has(Need::Sqlite, "python3 -c 'import sqlite3' && sqlite3 -json :memory: 'select 1'") {
        // `python3` may be a wrapper script that makes more system calls than the program itself,
        // so use the real interpreter.
        let python = yard.sh("python3 -c 'import sys; print(sys.executable)'", 0).out;
        yard.sh(&sqlite.replace("python3", python.trim()), 0);
    }
    if has(Need::Redis, "redis-server --version && redis-cli -e --version") {
        let out = yard.sh(redis, 7).out;
        assert!(out.contains("A write can be torn") && out.contains("Bad file format"), "{out}");
        yard.sh(initialized_redis, 0);
    }
}

/// Three concurrent writers use a server that is killed together with them. The script also uses
/// batches, deletes and keyspaces. The store's earlier content survives.
#[cfg(all(feature = "server", unix))]
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn writers_that_use_a_server_lose_nothing() {
    let yard = TestDir::new();
    yard.sh("beach --db db put old 1 && beach --db db --in users put old 2", 0);
    let script = r#"
        batch='{"op":"del_range","keyspace":"users","from":"p"}
        {"op":"put","keyspace":"users","key":"p'$BEACH_SEED'","value":"1","expires_ms":9999999999999,"tag":7}
        {"op":"put","key":"gone","value":"1","expires_ms":1}
        {"op":"commit"}'
        echo "$batch"; echo "$batch" | beach apply --batch 0 && echo ok
        rm -f said; beach serve --listen 127.0.0.1:0 > said & echo $! >> $BEACH_START_DIR/pids
        until [ -s said ]; do sleep 0.01; done
        for w in a b c; do
          while n=$((n+1)); say shared $w$n.$BEACH_SEED ',"writer":"'$w'"'; do
            beach put shared $w$n.$BEACH_SEED || exit; echo ok $w
          done &
        done; wait"#;
    let (objects, _) =
        yard.kill_test("--db db --ignore pids --kill-at 9:any:3 --wait 60", script, 0);
    let summary = objects.last().expect("a summary");
    assert!(summary["kills"] == 10 && summary["operations"].as_u64() >= Some(10), "{summary}");
    assert_eq!(yard.sh("beach --db db get old", 0).out, "1\n");
    yard.assert_no_process_left();
}

/// The script truncates its file before it rewrites it. Only a kill between these two system calls
/// reveals the bug.
#[cfg(target_os = "linux")]
#[test]
fn the_system_call_at_which_data_is_lost_is_reported() {
    let script = r#"for n in 1 2 3 4 5; do say k $n.$BEACH_SEED; printf 'k\t%s\n' $n.$BEACH_SEED > db; echo ok; done"#;
    let (objects, _) = TestDir::new().kill_test(FILE, script, 7);
    assert_eq!(objects.iter().find(|it| it["t"] == "wrong").expect("a key")["kind"], "lost");
    let (objects, err) =
        TestDir::new().kill_test(&format!("{FILE} --kill-at 3:write:2"), script, 7);
    assert!(err.contains("killed at the system call write (db), after ok number 3"), "{err}");
    assert_eq!((&objects[1]["line"], &objects[2]["file"]), (&5.into(), &"db".into()));
    TestDir::new().kill_test(&format!("{FILE} --kill-at 3:openat:1"), script, 0);
}

/// The script acknowledges one write too early. Once a run gets past that point, the value is
/// stored permanently and hides the bug from later runs.
#[cfg(target_os = "linux")]
#[test]
fn one_early_ok_is_found_in_a_program_that_always_writes_the_same() {
    let script = r#"for n in $(seq 20); do say k$n v; [ $n = 13 ] && echo ok; printf 'k%s\tv\n' $n >> db; echo ok; done"#;
    let (objects, _) = TestDir::new().kill_test(FILE, script, 7);
    assert_eq!(objects.iter().find(|it| it["t"] == "wrong").expect("a key")["key"], "k13");
}

/// A `beach-crash` that runs under another `beach-crash` is not allowed to use ptrace.
#[test]
fn without_ptrace_only_an_explicit_option_allows_timed_kills() {
    let yard = TestDir::new();
    yard.write_script(&endless(":", ":"));
    let inner = format!("beach-crash run --seed 1 {FILE} --cycles 6 --service");
    yard.file("inner.sh", format!("cd $BEACH_START_DIR; {inner} -- sh w.sh 2> refusal; {inner} --no-trace -- sh w.sh > out"));
    if cfg!(target_os = "linux") {
        yard.sh("beach-crash run --dump true --ignore $PWD --kill-at 1:0us --cycles 1 --wait 60 -- sh inner.sh", 4);
        assert!(
            yard.sh("cat refusal", 0).out.contains("no verdict: tracing a program needs ptrace")
        );
    } else {
        yard.sh(&format!("{inner} -- sh w.sh > out"), 0);
    }

    let out = yard.sh("cat out", 0).out;
    let limits =
        "the kills were only timed, and files outside the test's directory were not guarded\n";
    assert!(out.ends_with(limits) && out.contains("6 real kills"), "{out}");
    yard.kill_test(&format!("{FILE} --no-trace"), "say a 1; echo ok", 7);
}

#[test]
fn a_run_that_could_not_find_anything_does_not_pass() {
    let once = r#"say a 1; printf 'a\t1\n' >> db; echo ok"#;
    let buffered = r#"printf 'a\t1\n' >> db; sleep 60"#;
    let setup = r#"--setup 'printf "a\t0\n" > db'"#;
    let check = |options: &str, script: &str, code: i32, why: &str| {
        let yard = TestDir::new();
        let (objects, err) = yard.kill_test(&format!("{setup} {FILE} {options}"), script, code);
        assert!(
            err.contains(why) && objects.iter().all(|it| it["t"] == "cycle"),
            "{script}: {err}"
        );
    };

    for (options, script, code, why) in [
        ("--cycles 3", "echo hello", 4, "the program changed no file"),
        ("--cycles 3", r"say a 1; printf 'a\t1\n' >> db", 4, "no operation was acknowledged"),
        ("--cycles 3", r"printf 'a\t1\n' >> db", 4, "must print each operation"),
        ("--cycles 0 --no-trace", FINITE, 4, "was never killed"),
        ("--kill-at 2:0us", once, 4, "no cycle reached --kill-at 2:0us"),
        (
            "--cycles 1",
            r"say a 0; printf 'a\t0\n' >> db; echo ok",
            4,
            "already have every acknowledged write",
        ),
        (
            "",
            "echo no such thing >&2; exit 3",
            4,
            "(exit status: 3); the end of its standard error:\n  no such thing",
        ),
        ("", r#"echo '{"op":"set","key":"a"}'; sleep 60"#, 2, "line 1 of the program's output"),
        ("--cycles 2", "echo nonsense >> db", 2, "the output of --dump"),
    ] {
        check(options, script, code, why);
    }
    for (script, why) in
        [("say a 1; sleep 60", "no operation was acknowledged"), (buffered, "flush each line")]
    {
        let out = with_growing_wait(0.3, 4, why, |wait| {
            TestDir::new().attempt_kill_test(
                &format!("--json {setup} {FILE} --service --wait {wait}"),
                script,
            )
        });
        assert!(out.lines().all(|line| line.starts_with(r#"{"t":"cycle""#)), "{out}");
    }

    let yard = TestDir::new();
    assert!(yard.kill_test("--dump false", FINITE, 4).1.contains("--dump failed"));
    assert!(
        yard.sh("beach-crash run --db new -- ./absent", 5).err.contains("could not start ./absent")
    );
    assert!(yard.sh("beach-crash run --cycles 1 -- true", 4).err.contains("give --check COMMAND"));
}

/// `beach-crash` kills even a process that has left its session. This holds with and without
/// tracing, and whether `beach-crash` exits normally or by a signal.
#[cfg(target_os = "linux")]
#[test]
fn no_child_process_outlives_beach_crash() {
    let daemon = "rm -f up; (setsid sh -c 'echo $$ >> $BEACH_START_DIR/pids; : > up; exec sleep 600' &); until [ -e up ]; do sleep 0.01; done";
    for options in ["--ignore pids", "--no-trace"] {
        let yard = TestDir::new();
        yard.kill_test(
            &format!("{FILE} {options} --cycles 3 --kill-at 2:0us"),
            &format!("{daemon}; {}", endless(":", ":")),
            0,
        );
        yard.assert_no_process_left();
        yard.write_script(&format!(
            "{daemon}; echo $$ >> $BEACH_START_DIR/pids; kill -TERM $PPID; sleep 600"
        ));
        yard.sh(&format!("beach-crash run {FILE} {options} --wait 600 -- sh w.sh; exit $?"), 143);
        yard.assert_no_process_left();
    }
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_dump_that_hangs_after_a_kill_is_a_violation() {
    let options = "--dump '[ ! -e db ] || sleep 600' --wait 2 --setup ': > up' --kill-at 1:0us";
    let (_, err) = TestDir::new().kill_test(options, &endless(":", ":"), 7);
    assert!(err.contains("after this kill: --dump did not finish within 2 s"), "{err}");
}

/// The script's recovery empties the journal before it applies it. The dump runs the same recovery,
/// so the bug shows only if the script restarts without a dump and is killed again.
#[cfg(target_os = "linux")]
#[test]
fn the_recovery_of_the_program_is_killed_too() {
    let script = r#"
        apply() { printf 'a\t%s\n' $v >> db; printf 'b\t%s\n' $v >> db; }
        if [ -s journal ]; then read v < journal; : > journal; apply; fi
        if [ "$1" = dump ]; then touch db; exec cat db; fi
        for n in 1 2 3; do
          v=$n.$BEACH_SEED; say a $v; say b $v; echo '{"op":"commit"}'
          echo $v > journal; apply; : > journal; echo ok
        done"#;
    let (dump, yard) = ("--dump 'sh w.sh dump'", TestDir::new());
    yard.kill_test(&format!("{dump} --kill-at 1:openat:3 --cycles 2"), script, 0);
    let (objects, err) =
        yard.kill_test(&format!("{dump} --kill-at 1:openat:3,0:openat:2"), script, 7);
    assert!(objects[0]["checked"] == false && objects[2]["kind"] == "torn", "{objects:?}");
    assert!(err.contains("openat (db), before its first ok"), "{err}");
    yard.sh(repeat_command(&err), 7);

    let (_, err) = TestDir::new().kill_test(dump, script, 7);
    assert!(err.contains("then the next start, killed at"), "{err}");
}

/// Once in 300 writes, the first script moves its file away and back, and the second prints `ok`
/// early.
#[cfg(target_os = "linux")]
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_rare_step_is_killed() {
    let rarely = |command: &str| format!("[ $((n % 300)) != 0 ] || {command}");
    let moving = job(400, ":", &rarely("{ mv db old; mv old db; }"));
    for script in [moving, job(400, &rarely("echo ok"), ":")] {
        let (objects, _) = TestDir::new().kill_test(FILE, &script, 7);
        assert_eq!(objects.iter().find(|it| it["t"] == "wrong").expect("a key")["kind"], "lost");
    }
}

#[test]
fn a_dump_that_never_prints_a_key_is_named_as_a_possible_cause() {
    let (_, err) =
        TestDir::new().kill_test("--dump true --kill-at 1:0us", "say a 1; echo ok; sleep 60", 7);
    assert!(err.contains("the dump has never printed a key") && !err.contains("threads"), "{err}");
}

/// The dump fails before the first cycle, because the file does not exist yet.
#[cfg(target_os = "linux")]
#[test]
fn a_clean_run_prints_no_error_and_ends_with_a_sentence() {
    let yard = TestDir::new();
    yard.write_script(&job(5, ":", ":"));
    let RunResult { out, err, .. } =
        yard.sh("beach-crash run --seed 1 --dump 'cat db' --cycles 2 -- sh w.sh", 0);
    let last = "nothing was lost: after each kill, every acknowledged write was there";
    assert!(out.lines().last() == Some(last) && !err.contains("--dump"), "{out}{err}");
    let (objects, err) = yard.kill_test("--dump no-such-command", FINITE, 2);
    assert!(
        objects.is_empty() && err.contains("--dump names a command that was not found"),
        "{err}"
    );
}

/// The script calls fdatasync, and never fsync.
#[cfg(target_os = "linux")]
#[test]
fn a_kill_point_that_no_cycle_reaches_is_named_with_the_calls_that_were_seen() {
    let options = "--check true --cycles 2 --kill-at";
    let job = "echo 1 > new; sync -d new; echo saved";
    let (_, err) = TestDir::new().kill_test(&format!("{options} 0:fsync:1"), job, 4);
    assert!(err.contains("--kill-at 0:fsync:1") && err.contains("fdatasync, openat"), "{err}");

    let service = format!("{job}; sleep 600");
    with_growing_wait(0.3, 4, "no cycle reached", |wait| {
        TestDir::new().attempt_kill_test(&format!("--wait {wait} {options} 0:fsync:1"), &service)
    });

    let both = format!("{options} 0:fsync:1,0:fdatasync:1");
    let (_, err) = TestDir::new().kill_test(&both, job, 4);
    assert!(err.contains("no cycle reached --kill-at 0:fsync:1;"), "{err}");
}

/// The script confirms a write that it never makes, so the test ends before its first cycle.
#[cfg(target_os = "linux")]
#[test]
fn the_summary_counts_the_operations_of_the_first_start() {
    let yard = TestDir::new();
    yard.write_script("say tide low; echo ok; echo low > elsewhere");
    let out =
        yard.sh("beach -q --db db put crab 1; beach-crash run --seed 1 --db db -- sh w.sh", 7).out;
    assert!(out.contains("0 real kills; 1 acknowledged operation"), "{out}");
}

/// The scripts replace a file, by a rename or in place. One prints nothing, and exits by itself.
#[cfg(target_os = "linux")]
#[test]
fn a_check_command_judges_a_program_that_prints_no_operations() {
    let check = "--check '[ ! -e file ] || [ -s file ]'";
    let (objects, _) = TestDir::new().kill_test(
        &format!("{check} --cycles 7"),
        "echo a > new; mv new file; echo saved",
        0,
    );
    // A real kill may come too late for so short a job, but its recorded states are certain.
    let summary = objects.last().expect("a summary");
    assert!(summary["first_start_kills"].as_u64() > Some(0), "{objects:?}");
    for script in ["for n in 1 2 3; do echo a > file; echo saved; done", "echo a > file"] {
        let yard = TestDir::new();
        let (_, err) = yard.kill_test(check, script, 7);
        assert!(err.contains("the check fails after this kill"), "{script}: {err}");
        yard.sh(repeat_command(&err), 7);
    }
    for (options, code, why) in [
        ("--check 'echo never; false'", 4, "the check has not passed"),
        ("--check true --cycles 2", 4, "changed no file"),
        ("--check true --db db", 2, "cannot be used with"),
        ("--check true --dump true", 2, "cannot be used with"),
    ] {
        let (_, err) = TestDir::new().kill_test(options, "echo hello", code);
        assert!(err.contains(why), "{options}: {err}");
    }
}

#[cfg(target_os = "linux")]
#[test]
fn the_check_sees_the_whole_lines_of_all_cycles() {
    let yard = TestDir::new();
    let options = r#"--check '[ -e file ] && cp "$BEACH_PRINTED" "$BEACH_START_DIR/seen"' --kill-at 1:openat:1 --cycles 2"#;
    yard.kill_test(options, "echo 1 > file; echo saved $BEACH_SEED; printf half; : > file", 0);
    assert_eq!(yard.sh("cat seen", 0).out, "saved 1\nsaved 2\n");
}

/// The program truncates its only copy, and fills it with `sendfile`.
#[cfg(target_os = "linux")]
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn sendfile_is_a_kill_point() {
    if !has(Need::Python, "python3 -c 'import os; os.sendfile'") {
        return;
    }
    let copy = "import os; os.sendfile(1, 0, 0, 9999)";
    let script = endless(":", &format!("cp db copy; python3 -c '{copy}' < copy > db"));
    let (_, err) = TestDir::new().kill_test(&format!("{FILE} --kill-at 1:sendfile:1"), &script, 7);
    assert!(err.contains("killed at the system call sendfile (db)"), "{err}");
}

/// A child stops itself. The script fails if the child goes on before it receives SIGCONT.
#[cfg(target_os = "linux")]
#[test]
fn sigstop_pauses_a_traced_process() {
    let pause = r#"
        rm -f stopping resumed
        sh -c ': > stopping; kill -STOP $$; : > resumed' &
        until [ -e stopping ]; do sleep 0.01; done
        sleep 0.2; [ ! -e resumed ] || exit 1
        until [ -e resumed ]; do kill -CONT $!; sleep 0.01; done"#;
    let script = format!("{pause}\n{}", endless(":", ":"));
    TestDir::new().kill_test(&format!("{FILE} --cycles 1 --kill-at 1:any:1"), &script, 0);
}

/// The script needs six seconds until its first change.
#[cfg(target_os = "linux")]
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_slow_start_gets_the_whole_wait() {
    let script = "[ -e started ] || sleep 6; : >> started; echo 1 > total; echo saved";
    TestDir::new().kill_test(
        "--setup 'echo 0 > total' --check 'test -s total' --cycles 1",
        script,
        7,
    );
}

#[cfg(target_os = "linux")]
#[test]
fn a_program_that_changes_no_file_gets_no_verdict() {
    let script = "echo starting >&2; sleep 60";
    with_growing_wait(0.3, 4, "the program changed no file", |wait| {
        TestDir::new()
            .attempt_kill_test(&format!("--check true --cycles 2 --service --wait {wait}"), script)
    });
}

/// A kill between the creation of the file and its header leaves a file that no later start repairs.
#[cfg(target_os = "linux")]
#[test]
fn the_creation_of_a_file_is_tested() {
    let script = "[ -e db ] || echo header > db; echo row >> db; echo saved";
    let check = "--check '[ ! -e db ] || head -n 1 db | grep -q header'";
    let (_, err) = TestDir::new().kill_test(check, script, 7);
    assert!(err.contains("the first start, killed at the system call write (db)"), "{err}");
}

/// The checks together outlast the delay of a progress bar.
#[cfg(target_os = "linux")]
#[test]
fn the_terminal_shows_the_wait_for_an_exit_and_the_progress_of_the_states() {
    use crate::cli::terminal;

    if !terminal::is_available() {
        return;
    }
    let yard = TestDir::new();
    yard.write_script("for n in 1 2 3; do echo row >> db; echo saved; done");
    let check = "sleep 0.3; ! grep -s garbled db";
    let mut command =
        yard.shell(&format!("beach-crash run --cycles 0 --check '{check}' -- sh w.sh > out"));
    command.env("TERM", "xterm");

    let (_, shown) = terminal::run(command);
    assert!(shown.contains("states "), "{shown}");
    assert!(shown.contains("waiting up to 30 s for the program to exit"), "{shown}");
}

/// The script appends a record of 20,000 bytes with one write.
#[cfg(target_os = "linux")]
#[test]
fn a_large_write_is_ended_at_a_page_boundary_and_the_data_from_before_is_kept() {
    let script = "dd if=/dev/zero of=log bs=20000 count=1 oflag=append conv=notrunc; echo saved";
    let options = "--dir scratch --setup ': > log' --check '[ $(($(wc -c < log) % 20000)) = 0 ]'";
    let yard = TestDir::new();
    let (_, err) = yard.kill_test(options, script, 7);
    assert!(err.contains("halfway through the system call write ("), "{err}");
    assert_eq!(
        yard.sh("wc -c < scratch.failed/1/log; wc -c < scratch.failed/2/log", 0).out,
        "0\n8192\n"
    );

    yard.sh(repeat_command(&err), 7);
    yard.sh("cmp scratch.failed/2/log scratch.failed/replay/2/log", 0);
}
