//! `beach-walDump --follow`.

use std::fs::OpenOptions;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::FileExt;
use std::os::unix::process::ExitStatusExt;
use std::process::{ChildStdout, ExitStatus, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use beachdb::inspect::follow::Follower;
use beachdb::inspect::frames::FileExpectation;
use beachdb::inspect::wal::WalItem;
use beachdb::vfs::os::OsVfs;
use beachdb::vfs::{Access, Vfs};
use beachdb::{Db, Durability, Error, WriteBatch};
use rustix::process::{Pid, Signal, WaitOptions, waitpid};

use crate::support::process::{Child, Command};
use crate::support::{TestDir, WAL, until};

/// A running `beach-walDump --follow` process, and the lines of its output.
struct FollowProcess {
    child: Child,
    lines: Receiver<String>,
}

impl FollowProcess {
    fn spawn(beach: &TestDir, words: &[&str]) -> FollowProcess {
        let mut child = Command::new(WAL)
            .current_dir(beach.root())
            .args(words)
            .stdout(Stdio::piped())
            .spawn()
            .expect("it starts");
        let lines = reader(child.stdout.take().expect("a pipe"));
        FollowProcess { child, lines }
    }

    /// Reads up to the first line that contains this text.
    fn read_until(&self, part: &str) -> Vec<String> {
        let mut seen = Vec::new();
        loop {
            let line = self.lines.recv_timeout(Duration::from_secs(60));
            seen.push(line.unwrap_or_else(|_| panic!("no \"{part}\" in {seen:#?}")));
            if seen.last().is_some_and(|line| line.contains(part)) {
                return seen;
            }
        }
    }

    /// Whether there is no more output for a while.
    fn is_silent(&self) -> bool {
        self.lines.recv_timeout(Duration::from_millis(400)).is_err()
    }

    fn stop(mut self, signal: Signal) -> ExitStatus {
        self.child.signal(signal);
        self.child.wait().expect("its end")
    }
}

fn reader(pipe: ChildStdout) -> Receiver<String> {
    let (sender, lines) = channel();
    std::thread::spawn(move || {
        for line in BufReader::new(pipe).lines().map_while(|line| line.ok()) {
            if sender.send(line).is_err() {
                return;
            }
        }
    });
    lines
}

fn put_buffered(db: &Db, key: &str) {
    let mut batch = WriteBatch::new();
    batch.put(key, "v");
    db.write(batch, Durability::Buffered).expect("write");
}

/// A writer writes, rotates its WAL with a flush, and continues. Each record is printed once, in
/// order, and a signal stops the tool.
#[test]
fn a_live_wal_is_followed_into_its_successor() {
    for signal in [Signal::INT, Signal::TERM] {
        let beach = TestDir::sand();
        let db = Db::open(beach.db()).expect("open");
        put_buffered(&db, "first");
        let following = FollowProcess::spawn(&beach, &["--follow", "--ops", "sand"]);
        following.read_until("\"first\"#1,PUT");
        put_buffered(&db, "second");
        following.read_until("\"second\"#2,PUT");
        db.flush().expect("flush");
        put_buffered(&db, "third");
        let lines = following.read_until("\"third\"#3,PUT");
        let text = lines.join("\n");
        assert!(text.contains(" end   ok"), "{text}");
        assert!(!text.contains("first") && !text.contains("CORRUPT"), "{text}");
        db.close().expect("close");
        following.read_until(" close ok");
        assert_eq!(following.stop(signal).signal(), Some(signal.as_raw()));
    }
}

/// A writer dies before it has synced. Recovery writes those records again into a new WAL. The
/// duplicates are not corruption, and are not shown.
#[test]
fn records_that_recovery_writes_again_are_no_corruption() {
    let beach = TestDir::sand();
    let db = Db::open(beach.db()).expect("open");
    db.put("synced", "v").expect("put");
    put_buffered(&db, "again");
    // Copy the files as a kill would leave them.
    let left = beach.path("left");
    std::fs::create_dir(&left).expect("a directory");
    for name in beach.names("") {
        std::fs::copy(beach.db_path(&name), left.join(&name)).expect("a copy");
    }
    let following = FollowProcess::spawn(&beach, &["--follow", "--ops", "left"]);
    following.read_until("\"again\"#2,PUT");
    let db = Db::open(&left).expect("open");
    put_buffered(&db, "later");
    let text = following.read_until("\"later\"#3,PUT").join("\n");
    assert!(!text.contains("\"again\"#2,PUT") && !text.contains("CORRUPT"), "{text}");
}

/// A frame appears in parts, as from a slow writer, and is not printed until it is complete. A bad
/// region with frames after it is reported once.
#[test]
fn half_a_frame_is_waited_for() {
    let beach = TestDir::wal_of(4);
    let name = beach.names(".wal").remove(0);
    let ran = beach.tool(WAL, &["--json", &format!("sand/{name}")]);
    let frames: Vec<usize> = ran
        .of_kind("frame")
        .iter()
        .filter(|frame| frame["kind"] == "batch")
        .map(|frame| frame["offset"].as_u64().expect("an offset") as usize)
        .collect();

    let whole = std::fs::read(beach.db_path(&name)).expect("the log");
    // Write in place. A file that is truncated and rewritten is a different case.
    let file = OpenOptions::new().write(true).open(beach.db_path(&name)).expect("the log");
    let put = |from: usize, to: usize| {
        file.write_all_at(&whole[from..to], from as u64).expect("a write");
    };

    beach.change(&name, |bytes| bytes[frames[1]..].fill(0));
    let following =
        FollowProcess::spawn(&beach, &["--follow", "--physical", &format!("sand/{name}")]);
    following.read_until("#1,PUT");

    put(frames[1], frames[1] + 30);
    assert!(following.is_silent());

    put(frames[1], frames[2]);
    following.read_until("#2,PUT");

    put(frames[3], frames[3] + 80);
    let printed = following.read_until("#4,PUT");
    assert!(printed[0].contains("zero-filled"), "{printed:?}");
    assert_eq!(printed.len(), 3, "{printed:?}");
    assert!(following.is_silent());
}

/// The keyspace is created while the WAL is followed, so its column appears under new headings.
#[test]
fn the_terminal_view_prints_each_row_as_it_is_written() {
    let beach = TestDir::sand();
    let db = Db::open(beach.db()).expect("open");
    put_buffered(&db, "first");
    let following = FollowProcess::spawn(&beach, &["--follow", "--pretty", "sand"]);
    assert!(!following.read_until("first").concat().contains("keyspace"));
    db.put(db.keyspace("users").expect("a keyspace").key("ada"), "1").expect("put");
    let lines = following.read_until(" ada ");
    assert!(lines[0].contains("op   keyspace"), "{lines:?}");
    assert!(lines[lines.len() - 1].contains("put  users"), "{lines:?}");
}

/// The WAL is read between two writes, of which the later one became visible first. The gap is not
/// reported if it is filled by the next poll. Otherwise it is a hole.
#[test]
fn a_region_that_is_still_being_written_is_no_hole() -> beachdb::Result<()> {
    let beach = TestDir::wal_of(6);
    let path = beach.db_path(&beach.names(".wal").remove(0));
    let whole = std::fs::read(&path).expect("the log");
    let batches: Vec<usize> = (64..whole.len() - 8)
        .step_by(8)
        .filter(|at| whole[*at..].starts_with(&[0xbe, 0xac, 1]))
        .collect();

    let writer = OpenOptions::new().write(true).open(&path).expect("the log");
    let wipe = |from: usize, to: usize| {
        writer.write_all_at(&vec![0; to - from], from as u64).expect("a write");
    };

    let file = OsVfs.open(&path, Access::Read)?;
    let mut follower = Follower::begin(&*file, &FileExpectation::default());
    let mut poll = || -> beachdb::Result<(u64, u64)> {
        let mut holes = 0;
        follower.poll(&mut |item| {
            holes += u64::from(matches!(item, WalItem::Hole(_)));
            Ok::<(), Error>(())
        })?;
        Ok((follower.totals().batches, holes))
    };

    wipe(batches[2], batches[3]);
    assert_eq!(poll()?, (2, 0));

    writer.write_all_at(&whole, 0).expect("a write");
    wipe(batches[4], batches[5]);
    assert_eq!(poll()?, (4, 0));
    assert_eq!(poll()?, (5, 1));
    Ok(())
}

/// A WAL that has a successor cannot grow, so the tool prints a summary and exits.
#[test]
fn a_finished_wal_ends_the_output() {
    let beach = TestDir::sand();
    let db = Db::open(beach.db()).expect("open");
    put_buffered(&db, "a");
    let name = beach.names(".wal").remove(0);
    let following = FollowProcess::spawn(&beach, &["--follow", "--json", &format!("sand/{name}")]);
    following.read_until("\"seqno\":1");
    db.flush().expect("flush");
    let lines = following.read_until("\"t\":\"summary\"");
    assert!(lines.last().is_some_and(|line| line.contains("\"complete\":true")));
}

/// The followed WAL is replaced by another store's, as when a backup is restored. The tool exits
/// with status 4 instead of waiting.
#[test]
fn a_wal_that_was_replaced_is_not_waited_for() {
    for is_store in [true, false] {
        let beach = TestDir::sand();
        let db = Db::open(beach.db()).expect("open");
        put_buffered(&db, "old");
        let name = beach.names(".wal").remove(0);
        let path = if is_store { "sand".to_owned() } else { format!("sand/{name}") };
        let mut following = FollowProcess::spawn(&beach, &["--follow", "--ops", &path]);
        following.read_until("#1,PUT");
        let other = beach.path("other");
        drop(Db::open(&other).expect("open"));
        std::fs::rename(other.join(&name), beach.db_path(&name)).expect("the same name");
        assert_eq!(following.child.wait().expect("its end").code(), Some(4));
    }
}

#[test]
fn an_ingest_appears_although_no_write_follows_it() {
    let beach = TestDir::sand();
    let load = |line: &str| {
        let mut command = Command::new("beach");
        command.args(["load", "--sorted", "--db"]).arg(beach.db());
        command.write_stdin(line).assert().success();
    };
    load("earlier\t1\n");
    let following = FollowProcess::spawn(&beach, &["--tail", "--json", "sand"]);
    following.read_until("\"header\"");

    load("later\t2\n");
    let text = following.read_until("\"ingest\"").concat();
    assert!(text.contains("later") && !text.contains("earlier"), "{text}");
    following.stop(Signal::TERM);
}

/// The follower is stopped while the store, which retains no WAL, flushes three times.
#[test]
fn a_follower_warns_of_removed_wals_and_of_nothing_else() {
    let beach = TestDir::sand();
    let db = beachdb::Options::new().old_logs_size(0).open(beach.db()).expect("open");
    put_buffered(&db, "first");
    let mut command = Command::new("sh");
    command.current_dir(beach.root()).args(["-c", "exec beach-walDump --follow sand 2>&1"]);
    let mut child = command.stdout(Stdio::piped()).spawn().expect("it starts");
    let lines = reader(child.stdout.take().expect("a pipe"));
    let following = FollowProcess { child, lines };
    following.read_until("\"first\"#1,PUT");

    db.flush().expect("flush");
    let mut writer = db.ingest_writer().expect("an ingest");
    writer.put("ingested", "v").expect("put");
    writer.commit().expect("commit");
    put_buffered(&db, "third");
    let text = following.read_until("\"third\"#3,PUT").join("\n");
    assert!(!text.contains("warning"), "{text}");

    following.child.signal(Signal::STOP);
    let pid = Pid::from_raw(following.child.id().cast_signed());
    waitpid(pid, WaitOptions::UNTRACED).expect("the follower stops");
    for key in ["fourth", "fifth", "sixth"] {
        db.flush().expect("flush");
        put_buffered(&db, key);
    }
    // A flush can return before the flush worker has removed its WAL.
    until("the removal of the flushed WALs", || (beach.names(".wal").len() == 1).then_some(()));

    following.child.signal(Signal::CONT);
    let text = following.read_until("\"sixth\"#6,PUT").join("\n");
    assert!(text.contains("warning: the writes with seqno 4 to 5 are not shown"), "{text}");
}
