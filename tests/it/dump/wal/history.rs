//! The history of writes: `beach-walDump` on live and retained WALs.

use std::io::{BufRead, BufReader};
use std::process::Stdio;
use std::sync::Arc;

use beachdb::runtime::Runtime;
use beachdb::runtime::inline::InlineRuntime;
use beachdb::{Options, Result};

use crate::support::process::Command;
use crate::support::{RunResult, RunningProcess, TestDir};

const WAL_DUMP: &str = env!("CARGO_BIN_EXE_beach-walDump");

fn dump(place: &TestDir, words: &[&str]) -> RunResult {
    RunResult::of(Command::new(WAL_DUMP).args(["--json", "--ops"]).args(words).arg(place.db()))
        .expect(0)
}

fn keys(ran: &RunResult) -> String {
    ran.objects().iter().filter_map(|it| it["key"].as_str()).collect()
}

/// Writes the keys `a` to `f`, one per minute, and flushes after `b` and `d`. Returns a timestamp
/// before each write, and one after the last.
fn six_minutes(place: &TestDir, old_logs_size: u64) -> Result<Vec<String>> {
    let runtime = InlineRuntime::new(1);
    let options = Options::new().runtime(Arc::new(runtime.clone())).old_logs_size(old_logs_size);
    let (db, mut moments) = (options.open(place.db())?, Vec::new());
    for key in ["a", "b", "c", "d", "e", "f", ""] {
        runtime.sleep_us(30_000_000);
        moments.push(format!("@{}", runtime.now_ms() / 1000));
        runtime.sleep_us(30_000_000);
        if matches!(key, "c" | "e") {
            db.flush()?;
        }
        if !key.is_empty() {
            db.put(key, "1")?;
        }
    }
    db.close().map(|()| moments)
}

#[test]
fn times_and_seqnos_select_from_retained_and_live_wals() -> Result<()> {
    let place = TestDir::new();
    let at = six_minutes(&place, 1 << 20)?;
    for (words, wanted) in [
        (&[][..], "ef"),
        (&["--old"], "abcdef"),
        (&["--since", &at[1]], "bcdef"),
        (&["--since", &at[3], "--until", &at[5]], "de"),
        (&["--from-seq", "2", "--to-seq", "3"], "bc"),
        (&["--from-seq", "4"], "def"),
        (&["--since", &at[0], "--key", "c"], "c"),
    ] {
        assert_eq!(keys(&dump(&place, words).quietly()), wanted, "{words:?}");
    }
    assert_eq!(
        keys(&dump(&place, &["--since", &at[6]]).stderr_has("the last write was at 20")),
        ""
    );
    RunResult::of(Command::new(WAL_DUMP).args(["--since", "5"]).arg(place.db()))
        .expect(2)
        .stderr_has("5m");
    Ok(())
}

#[test]
fn a_range_older_than_the_retained_wals_is_reported_as_incomplete() -> Result<()> {
    let place = TestDir::new();
    let at = six_minutes(&place, 1)?;
    assert_eq!(keys(&dump(&place, &["--since", &at[2]]).quietly()), "cdef");
    let ran = dump(&place, &["--since", &at[1]])
        .stderr_has("only the writes after seqno 2, written by 20");
    assert_eq!(ran.objects().pop().expect("a summary")["missing_upto"], 2);
    dump(&place, &["--to-seq", "1"]).stderr_has("only the writes after seqno 2,");
    Ok(())
}

/// Passing a write's printed time to `--until`, without its fraction of a second, still includes
/// that write.
#[test]
fn until_includes_the_whole_second() -> Result<()> {
    let place = TestDir::new();
    six_minutes(&place, 1 << 20)?;
    let objects = dump(&place, &["--from-seq", "3"]).objects();
    let time = objects.iter().find_map(|it| it["written"]["from"].as_str()).expect("a time");
    assert_eq!(keys(&dump(&place, &["--until", &format!("{}Z", &time[..19])])), "abc");
    Ok(())
}

#[test]
fn writes_without_a_time_are_not_left_out_silently() {
    let place = TestDir::new();
    let older = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/v2/fresh");
    RunResult::of(Command::new("cp").args(["-r", older]).arg(place.db())).expect(0);
    place.run(["put", "new", "1"]).expect(0);
    let ran =
        dump(&place, &["--since", "1h"]).stderr_has("writes up to seqno 2 have no recorded time");
    assert_eq!(keys(&ran), "new");
}

/// Each WAL is preallocated to 1 MiB but holds a few bytes, so it shrinks when it is retained. Two
/// keep their size: one is open in a reader, and the other has a second hard link.
///
/// Any WAL may shrink one flush late, because a child process of another test can inherit its
/// descriptor for a moment. The size limit leaves room for that.
#[cfg(target_os = "linux")]
#[test]
fn a_retained_wal_shrinks_unless_it_is_open_or_linked() -> Result<()> {
    let place = TestDir::new();
    let db = Options::new().log_size(1 << 20).old_logs_size(8 << 20).open(place.db())?;
    let flush = || db.put("tide", "low").and_then(|_| db.flush());
    let _reader = std::fs::File::open(place.db().join("000001.wal")).expect("the first log");
    flush()?;
    std::fs::hard_link(place.db().join("000003.wal"), place.path("link")).expect("the second");
    for _ in 0..15 {
        flush()?;
    }
    db.close()?;
    let is_old = |path: &std::path::Path| path.extension().is_some_and(|it| it == "old");
    let old = place.file_states().into_iter().filter(|(path, _)| is_old(path));
    let sizes: Vec<usize> = old.map(|(_, (bytes, ..))| bytes.len() >> 10).collect();
    assert_eq!(sizes[..2], [1024, 1024]);
    // An idle flush worker releases all unused space. If the next flush comes first, 64 KiB remain.
    assert!(sizes[2..8].iter().all(|size| *size <= 64), "{sizes:?}");
    assert_eq!(keys(&dump(&place, &["--old"])), "tide".repeat(16));
    Ok(())
}

/// The first write after a kill flushes the killed process's WAL, which can still be inspected as a
/// retained WAL.
#[test]
fn the_wal_of_a_crashed_process_can_be_inspected_after_the_next_write() -> Result<()> {
    let (place, killed) = (TestDir::new(), TestDir::new());
    let db = beachdb::Db::open(killed.db())?;
    db.put("evidence", vec![b'v'; 500_000])?;
    RunResult::of(Command::new("cp").arg("-r").args([killed.db(), place.db()])).expect(0);
    place.run(["put", "x", "1"]).expect(0);
    assert_eq!(keys(&dump(&place, &[])), "");
    assert_eq!(
        keys(&dump(&place, &["--since", "1h"]).stderr_has("a crash ended WAL 000001")),
        "evidencex"
    );
    place.run(["check"]).expect(0).quietly();
    let old = place.db().join("000001.wal.old");
    let mut bytes = std::fs::read(&old).expect("an old log");
    bytes[100] ^= 1;
    std::fs::write(old, bytes).expect("damage");
    assert!(place.run(["check"]).expect(0).text().starts_with("BW015 notice"));
    place.run(["compact", "--erase-history"]).expect(0);
    assert_eq!(keys(&dump(&place, &["--old"])), "");
    Ok(())
}

#[test]
fn tail_starts_at_the_end_and_continues_across_flushes() {
    let place = TestDir::with(&[("before", "1")]);
    let mut command = Command::new(WAL_DUMP);
    command.args(["--ops", "--tail"]).arg(place.db()).stdout(Stdio::piped());
    let mut child = command.spawn().expect("the program");
    let mut lines =
        BufReader::new(child.stdout.take().expect("a pipe")).lines().map_while(|it| it.ok());
    let _running = RunningProcess(child);
    assert!(lines.next().expect("the header").contains("WAL"));
    for key in ["a", "b", "c"] {
        place.run(["put", key, "1"]).expect(0);
        place.run(["flush"]).expect(0);
    }
    let ops: Vec<String> = lines.filter(|line| line.starts_with("    ")).take(3).collect();
    assert_eq!(
        ops,
        [("a", 2), ("b", 3), ("c", 4)].map(|(key, at)| format!("    \"{key}\"#{at},PUT = \"1\""))
    );
}
