//! What was written when: `beach-walDump` on live and old logs.

use std::io::{BufRead, BufReader};
use std::process::Stdio;
use std::sync::Arc;

use assert_cmd::Command;
use beachdb::runtime::Runtime;
use beachdb::runtime::inline::InlineRuntime;
use beachdb::{Options, Result};

use super::{Place, Ran, Running};

const WAL_DUMP: &str = env!("CARGO_BIN_EXE_beach-walDump");

fn dump(place: &Place, words: &[&str]) -> Ran {
    Ran::of(Command::new(WAL_DUMP).args(["--json", "--ops"]).args(words).arg(place.db())).expect(0)
}

fn keys(ran: &Ran) -> String {
    ran.objects().iter().filter_map(|it| it["key"].as_str()).collect()
}

/// One key a minute, `a` to `f`, with a flush after `b` and `d`; returns a moment before each, and one after the last.
fn six_minutes(place: &Place, old_logs_size: u64) -> Result<Vec<String>> {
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
fn times_and_numbers_select_from_old_logs_and_live_ones() -> Result<()> {
    let place = Place::new();
    let at = six_minutes(&place, 1 << 20)?;
    for (words, wanted) in [
        (&[][..], "ef"),
        (&["--old"], "abcdef"),
        (&["--since", &at[1]], "bcdef"),
        (&["--since", &at[3], "--until", &at[5]], "de"),
        (&["--from-seq", "2", "--to-seq", "3"], "bc"),
        (&["--since", &at[0], "--key", "c"], "c"),
    ] {
        assert_eq!(keys(&dump(&place, words).quietly()), wanted, "{words:?}");
    }
    assert_eq!(keys(&dump(&place, &["--since", &at[6]]).says("the last write was at 20")), "");
    Ran::of(Command::new(WAL_DUMP).args(["--since", "5"]).arg(place.db())).expect(2).says("5m");
    Ok(())
}

#[test]
fn an_answer_that_does_not_go_back_far_enough_says_so() -> Result<()> {
    let place = Place::new();
    let at = six_minutes(&place, 1)?;
    assert_eq!(keys(&dump(&place, &["--since", &at[2]]).quietly()), "cdef");
    let ran = dump(&place, &["--since", &at[1]]).says("everything after seqno 2, written by 20");
    assert_eq!(ran.objects().pop().expect("a summary")["missing_upto"], 2);
    Ok(())
}

/// The first write after a kill flushes what the killed process left.
#[test]
fn what_a_crash_left_can_be_seen_after_the_next_write() -> Result<()> {
    let (place, killed) = (Place::new(), Place::new());
    let db = beachdb::Db::open(killed.db())?;
    db.put("evidence", vec![b'v'; 500_000])?;
    Ran::of(Command::new("cp").arg("-r").args([killed.db(), place.db()])).expect(0);
    place.run(["put", "x", "1"]).expect(0);
    assert_eq!(keys(&dump(&place, &[])), "");
    assert_eq!(keys(&dump(&place, &["--since", "1h"]).quietly()), "evidencex");
    place.run(["check"]).expect(0).quietly();
    let old = place.db().join("000001.wal.old");
    let mut bytes = std::fs::read(&old).expect("an old log");
    bytes[100] ^= 1;
    std::fs::write(old, bytes).expect("damage");
    assert!(place.run(["check"]).expect(0).text().starts_with("BW015 notice"));
    place.run(["compact"]).expect(0);
    assert_eq!(keys(&dump(&place, &["--old"])), "");
    Ok(())
}

#[test]
fn following_can_begin_at_the_end_and_goes_on_through_flushes() {
    let place = Place::with(&[("before", "1")]);
    let mut command = std::process::Command::new(WAL_DUMP);
    command.args(["--ops", "--tail"]).arg(place.db()).stdout(Stdio::piped());
    let mut child = command.spawn().expect("the program");
    let mut lines =
        BufReader::new(child.stdout.take().expect("a pipe")).lines().map_while(|it| it.ok());
    let _running = Running(Some(child));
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
