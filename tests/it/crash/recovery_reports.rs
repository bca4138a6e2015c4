//! What `beach-crash`, `check` and the dumps show of a kill and its recovery.

use std::fs;

use serde_json::Value;

use crate::cli::terminal;
use crate::commands::{prepared, shell, with_mounts};
use crate::support::TestDir;
use crate::support::process::Command;
use crate::support::skips::Need;

fn printed(place: &TestDir, script: &str, status: i32) -> String {
    shell(place, &format!("exec 2>&1; {script}")).expect(status).text().to_owned()
}

#[test]
fn each_kill_gets_a_row_and_the_last_commands_dump_the_killed_store() {
    let place = TestDir::new();
    let shown = printed(&place, "beach-crash run --dir 'a b' --cycles 8 --seed 5 --pretty", 0);
    let rows: Vec<&str> = shown.lines().filter(|line| line.ends_with("  ok")).collect();
    assert!(rows.len() == 8 && rows.iter().all(|row| row.len() <= 80), "{shown}");

    let (_, commands) = shown.split_once("run:\n").expect("commands");
    let dumps = printed(&place, &commands.replace("walDump", "walDump --pretty"), 0);
    assert!(dumps.contains("MANIFEST-"), "{dumps}");
    assert_eq!(printed(&place, "beach-crash run --dir d --cycles 2", 0).lines().count(), 4);
}

#[test]
fn the_row_of_a_programs_fatal_kill_names_its_call() {
    let test = "beach-crash run --seed 1 --pretty --setup 'echo 0 > total' --check 'test -s total'";
    let shown = printed(&TestDir::new(), &format!("{test} -- sh -c 'echo 1 > total'"), 7);
    assert!(
        shown.lines().any(|row| row.contains("at write total") && row.ends_with("FAILED")),
        "{shown}"
    );
}

#[test]
fn the_states_before_the_cycles_share_a_line_and_a_long_name_keeps_its_end() {
    let name = format!("{}.wal", "0".repeat(60));
    let job = format!("sh -c 'echo 1 > a; echo 1 > {name}'");
    let test = r"beach-crash run --seed 1 --pretty --dir d --check '! find . -name \*.wal -empty | grep .'";
    let shown = printed(&TestDir::new(), &format!("{test} -- {job}"), 7);

    let lines: Vec<&str> = shown.lines().collect();
    assert!(lines[1].contains("000.wal ") && lines[1].ends_with("FAILED"), "{shown}");

    let test = "beach-crash run --pretty --cycles 1 --setup ': > a' --check '! grep garbled a'";
    let shown = printed(&TestDir::new(), &format!("{test} -- sh -c 'echo 1 >> a; echo 2 >> a'"), 0);
    let lines: Vec<&str> = shown.lines().collect();
    assert_eq!(lines[0], "Before the cycles, the test judged 4 states, and made 2 restarts.");
    assert!(lines[2].ends_with("ok") && shown.contains("restarted on all 2 states; "), "{shown}");
}

#[test]
fn a_row_says_that_a_flush_or_a_compaction_was_in_progress() {
    let shown = printed(&TestDir::new(), "beach-crash run --cycles 60 --seed 3 --pretty", 0);
    let is_busy = |row: &str| row.contains("  flush") || row.contains("  compaction");
    assert!(shown.lines().any(|row| is_busy(row) && row.ends_with("  ok")), "{shown}");
}

/// The first kill leaves a write without its fsync. The second comes when recovery has copied it.
#[test]
fn an_interrupted_recovery_is_not_called_a_torn_tail() {
    // The check rejects any change of the store, so that the test keeps the store as the kill left it.
    let kill = r#"kill_at() {
        beach-crash run --dir d --setup 'cp -a ../s store' --check 'diff -r ../s store' --kill-at "$@" > /dev/null ||
        { [ $? = 7 ] && rm -rf $BEACH_DB && cp -a d.failed/2/store $BEACH_DB; }
    }; kill_at"#;
    let place = prepared(&format!("beach put apple 1; {kill} 0:fdatasync:1 -- beach put banana 2"));

    let mut copy_count = 0;
    for call in 1..=5 {
        let script = format!(
            "cp -a s s{call}; export BEACH_DB=s{call}; {kill} 0:fdatasync:{call} -- beach put cherry 3 || true
            beach-walDump --pretty; beach check; beach put date 4"
        );
        let shown = printed(&place, &script, 0);
        let is_copied = shown.matches("banana").count() > 1;
        let explanations = shown.matches("interrupted recovery").count();
        assert_eq!(explanations, if is_copied { 3 } else { 0 }, "{shown}");
        assert!(!shown.contains("torn tail") && !shown.contains("truncated"), "{shown}");
        copy_count += usize::from(is_copied);
    }
    assert!(copy_count > 0);
}

#[test]
fn every_kill_while_opening_interrupts_a_call_of_the_recovery() {
    let shown = printed(&TestDir::new(), "beach-crash run --cycles 25 --seed 3 --json", 0);
    let summary: Value = serde_json::from_str(shown.lines().last().expect("a line")).expect("JSON");
    let aimed = shown.matches(r#""phase":"opening: "#).count();
    assert!(aimed > 0 && summary["kills_while_opening"] == aimed, "{shown}");
}

#[test]
fn a_running_test_keeps_its_directory_and_prints_its_summary_after_a_signal() {
    let script =
        "beach-crash run --dir d --duration 60 --json > out & until [ -s out ]; do sleep 0.05; done
        beach-crash run --dir d --cycles 1 || true; kill $!; wait; tail -n 1 out";
    let shown = printed(&TestDir::new(), script, 0);
    assert!(shown.contains("in use by another test") && shown.contains(r#""kills":"#), "{shown}");
}

#[test]
fn the_copy_of_a_store_and_the_printed_lines_are_private() {
    let script = r#"umask 022; mkdir t; export TMPDIR=$PWD/t
        beach-crash run --db s --duration 60 --json > out & until [ -s out ]; do sleep 0.05; done
        stat -c %a t/* > modes; kill $!; wait
        beach-crash run --cycles 2 --dir d --check 'stat -c %a "${BEACH_PRINTED%/*}" > ../mode; ! grep -s . a' -- touch a
        beach-crash run --db s --dir e --cycles 1
        cat modes mode; stat -c %a e"#;
    let shown = printed(&prepared("beach put token secret"), script, 0);
    assert!(shown.ends_with("700\n700\n700\n"), "{shown}");
}

#[test]
fn a_full_disk_is_an_error_and_no_violation() {
    let script = r#"for size in 16 48 96 160; do
        mount -t tmpfs -o size=${size}k none /mnt; TMPDIR=/mnt "$BEACH"-crash run --seed 1; echo "status $? $(ls /mnt)"
    done"#;
    if let Some(result) = with_mounts(&TestDir::new(), Need::Mount, script) {
        assert_eq!(result.text(), "status 5 \n".repeat(4));
    }
}

#[cfg(feature = "server")]
#[test]
fn the_terminal_views_tell_a_killed_writer_from_a_running_one_and_from_a_closed_store() {
    if !terminal::is_available() {
        return;
    }
    let place = TestDir::new();
    let script = r#"look() { beach check; beach-walDump; beach-walDump s/*.wal; echo ====; }
        beach put a 1; look
        beach serve --listen 127.0.0.1:0 > said 2> log & until [ -s said ]; do sleep 0.02; done
        beach put b 2; look
        kill -9 $!; wait; look; look | cat
        beach checkpoint copy; beach --db copy check; beach put c 3; look"#;
    let mut command = Command::new("sh");
    command.args(["-ec", script]).current_dir(place.path("")).env("BEACH_DB", "s");
    let (is_success, shown) = terminal::run(command);

    let counts =
        |words: &str| shown.split("====").map(|it| it.matches(words).count()).collect::<Vec<_>>();
    assert!(is_success, "{shown}");
    assert_eq!(counts("is still open"), [0, 3, 0, 0, 0, 0], "{shown}");
    assert_eq!(counts("was not closed"), [0, 0, 3, 0, 0, 0], "{shown}");
}

#[test]
fn the_bytes_of_a_corrupt_frame_are_shown_as_unverified() {
    let place = prepared("beach put a 1; beach put invoice unpaid; beach put z 1");
    let path = place.path("s/000001.wal");
    let mut bytes = fs::read(&path).expect("a WAL");
    let at = bytes.windows(6).position(|it| it == b"unpaid").expect("the value");
    bytes[at..at + 2].copy_from_slice(b"\x1b[");
    fs::write(&path, &bytes).expect("a WAL");

    let shown = printed(&place, "beach-walDump --pretty", 3);
    assert!(shown.contains("unverified") && shown.contains("invoice..[paid"), "{shown}");

    // The hex dump has every byte before the unused space, exactly once.
    let shown = printed(&place, "beach-walDump --hex", 3);
    let lines = shown.lines().filter(|line| line.starts_with(" 0x") && !line.ends_with(" bytes"));
    let digits: String = lines.map(|line| line[13..line.len().min(61)].replace(' ', "")).collect();
    let (used, unused) = bytes.split_at(digits.len() / 2);
    assert_eq!(digits, hex::encode(used));
    assert!(unused.iter().all(|byte| *byte == 0) && shown.contains("unverified"), "{shown}");
}

#[test]
fn check_does_not_promise_that_a_writer_tidies_a_store_that_it_cannot_open() {
    let place = prepared("beach put a 1; cp s/000001.wal s/000009.wal");
    let shown = printed(&place, "beach check", 3);
    assert!(shown.contains("BM014") && !shown.contains("next writer"), "{shown}");
}
