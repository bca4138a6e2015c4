//! `beach` as people and scripts use it: run as a process, in its own directory.
//!
//! These tests check the command line's contract: exit statuses, what goes to standard output and
//! to standard error, that bytes round-trip unchanged, and the contents of the store's directory
//! before and after.
#![allow(clippy::disallowed_methods, reason = "these tests look at files as their owner does")]

#[cfg(target_os = "linux")]
mod advice;
mod apply;
mod bad_day;
mod bench;
mod bulk;
mod checkpoint;
#[cfg(target_os = "linux")]
mod closed_output;
mod compact;
mod completion;
#[cfg(target_os = "linux")]
mod container;
mod corruption;
mod cost;
#[cfg(target_os = "linux")]
mod crash_evidence;
mod delete;
mod disk;
mod dump_answers;
mod dump_file;
mod dump_questions;
mod dump_verdicts;
mod dump_whole;
mod examples;
mod folders;
mod habits;
pub(crate) mod help;
mod import;
mod incomplete;
mod json;
mod keyspaces;
mod kv;
mod locks;
#[cfg(any(feature = "multicall", debug_assertions))]
mod multicall;
mod options;
mod oversized;
mod package;
mod piped_dumps;
mod ports;
mod printed_times;
mod privacy;
mod prompt;
mod recovery;
mod refused_load;
mod rescue_space;
mod rewind;
mod round_trip;
mod scan;
mod scripting;
mod selection;
mod self_test;
mod settings;
mod shells;
mod signals;
mod single_job;
mod stores;
mod suggestions;
pub(crate) mod terminal;
#[cfg(unix)]
mod tips;
mod tour;
mod undo;
mod usage;
mod user_text;
mod views;
mod wal_history;
mod watch;
mod way_back;
#[cfg(feature = "zstd")]
mod zstd;

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::io::Write as _;
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::process::ExitStatusExt as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use tempfile::TempDir;

use crate::support::process::{Child, Command};

/// A timeout that is longer than any of these tests needs on a busy machine.
const MINUTE: Duration = Duration::from_secs(60);

/// The program under test.
const BEACH: &str = env!("CARGO_BIN_EXE_beach");

/// A test's temporary directory. The store is its subdirectory `db`.
pub(crate) struct TestDir(TempDir);

/// The exit status and output of a finished process.
#[derive(Debug)]
pub(crate) struct RunResult {
    code: i32,
    out: Vec<u8>,
    err: String,
}

impl TestDir {
    fn new() -> TestDir {
        TestDir(tempfile::tempdir().expect("a temporary directory"))
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn db(&self) -> PathBuf {
        self.path("db")
    }

    /// Writes a file next to the store.
    fn file(&self, name: &str, bytes: impl AsRef<[u8]>) -> PathBuf {
        let path = self.path(name);
        std::fs::write(&path, bytes).expect("a file");
        path
    }

    /// The command `beach --db db`, without further arguments.
    fn beach(&self) -> Command {
        let mut command = bare();
        command.arg("--db").arg(self.db());
        command
    }

    /// Runs `beach --db db` with these arguments and empty standard input.
    fn run<W: AsRef<OsStr>>(&self, words: impl IntoIterator<Item = W>) -> RunResult {
        RunResult::of(self.beach().args(words))
    }

    /// Runs `beach --db db` with these arguments and this standard input.
    fn feed(&self, words: &[&str], input: impl AsRef<[u8]>) -> RunResult {
        RunResult::of(self.beach().args(words).write_stdin(input.as_ref()))
    }

    /// Starts a process that runs while the test continues; all its streams are pipes.
    fn start(&self, words: &[&str]) -> RunningProcess {
        RunningProcess::start(self.beach().args(words))
    }

    /// Starts a process that holds the store's lock until its input ends.
    fn hold_lock(&self) -> RunningProcess {
        let mut running = self.start(&["load", "--sorted", "--format", "tsv", "-"]);
        running.write("held\t1\n");
        let is_open =
            |lock: String, pid: u32| lock.split_whitespace().any(|it| it == pid.to_string());
        crate::server::until("the store is locked", || {
            let lock = std::fs::read_to_string(self.db().join("LOCK")).ok()?;
            is_open(lock, running.pid()).then_some(())
        });
        running
    }

    /// Creates a store with these pairs, written as one batch.
    fn with(pairs: &[(&str, &str)]) -> TestDir {
        let place = TestDir::new();
        let lines = pairs.iter().map(|(key, value)| operation(key, value)).collect::<String>();
        place.feed(&["apply", "--batch", "0"], lines).expect(0);
        place
    }

    /// Overwrites some bytes in the middle of the store's only SSTable.
    fn corrupt_middle_of_table(&self) {
        let mut files =
            std::fs::read_dir(self.db()).expect("the store").flatten().map(|it| it.path());
        let table = files.find(|it| it.extension() == Some("sst".as_ref())).expect("an SSTable");
        let mut bytes = std::fs::read(&table).expect("its bytes");
        let middle = bytes.len() / 2;
        bytes[middle..middle + 8].fill(0xa5);
        std::fs::write(&table, bytes).expect("a write");
    }

    /// Returns the path, content and modification time of every file in the store.
    fn file_states(&self) -> BTreeMap<PathBuf, (Vec<u8>, i64, i64)> {
        file_states(&self.db())
    }
}

fn file_states(dir: &Path) -> BTreeMap<PathBuf, (Vec<u8>, i64, i64)> {
    let entries = std::fs::read_dir(dir).expect("a directory").map(|entry| entry.expect("entry"));
    let state_of = |entry: std::fs::DirEntry| {
        let meta = entry.metadata().expect("metadata");
        let bytes = std::fs::read(entry.path()).unwrap_or_default();
        (entry.path(), (bytes, meta.mtime(), meta.mtime_nsec()))
    };
    entries.map(state_of).collect()
}

/// The command `beach`, without `--db`.
fn bare() -> Command {
    Command::new(BEACH)
}

/// Returns a put operation as a line of input for `apply`.
fn operation(key: &str, value: &str) -> String {
    format!("{}\n", serde_json::json!({"op": "put", "key": key, "value": value}))
}

impl RunResult {
    fn of(command: &mut Command) -> RunResult {
        let output = command.output().expect("the program runs");
        RunResult::from(output)
    }

    /// Converts a process's output. If a signal ended the process, the status is 128 + the signal,
    /// as in a shell.
    fn from(output: std::process::Output) -> RunResult {
        let signal = output.status.signal().map(|signal| 128 + signal);
        let code = output.status.code().or(signal).unwrap_or(-1);
        let err = String::from_utf8(output.stderr).expect("messages are text");
        RunResult { code, out: output.stdout, err }
    }

    /// Requires this exit status.
    #[track_caller]
    fn expect(self, code: i32) -> RunResult {
        assert_eq!(self.code, code, "{}", self.err);
        self
    }

    /// Requires exactly this standard output.
    #[track_caller]
    fn prints(self, out: impl AsRef<[u8]>) -> RunResult {
        let shown = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        assert!(self.out == out.as_ref(), "{:?}, {}", shown(&self.out), self.err);
        self
    }

    /// Requires this text in standard error.
    #[track_caller]
    fn stderr_has(self, text: &str) -> RunResult {
        assert!(self.err.contains(text), "{:?} is not in {:?}", text, self.err);
        self
    }

    /// Requires empty standard error.
    #[track_caller]
    fn quietly(self) -> RunResult {
        assert_eq!(self.err, "");
        self
    }

    fn text(&self) -> &str {
        str::from_utf8(&self.out).expect("text")
    }

    /// Parses standard output as NDJSON. Requires that each object has a kind, and that only the
    /// last is a summary, marked as complete.
    #[track_caller]
    fn objects(&self) -> Vec<serde_json::Value> {
        assert!(self.text().ends_with('\n'), "{}", self.err);
        let objects: Vec<serde_json::Value> =
            self.text().lines().map(|line| serde_json::from_str(line).expect(line)).collect();
        assert!(objects.iter().all(|object| object["t"].is_string()), "{objects:?}");
        let (last, before) = objects.split_last().expect("a summary");
        assert_eq!((&last["t"], &last["complete"]), (&"summary".into(), &true.into()));
        assert!(before.iter().all(|object| object["t"] != "summary"));
        objects
    }
}

/// A running process whose standard streams are pipes.
struct RunningProcess(Child);

impl RunningProcess {
    fn start(command: &mut Command) -> RunningProcess {
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        RunningProcess(command.spawn().expect("the program"))
    }

    fn child(&mut self) -> &mut Child {
        &mut self.0
    }

    fn pid(&self) -> u32 {
        self.0.id()
    }

    fn write(&mut self, text: &str) {
        let input = self.child().stdin.as_mut().expect("an open input");
        input.write_all(text.as_bytes()).expect("it reads");
    }

    /// Reads a line byte by byte, so that nothing after it is consumed. If none arrives within a
    /// minute, the test fails instead of hanging.
    fn read_line(&mut self) -> String {
        let mut output = self.child().stdout.take().expect("an open output");
        let (sender, receiver) = std::sync::mpsc::channel();
        std::thread::spawn(move || {
            let bytes = std::io::Read::bytes(&mut output).map_while(|byte| byte.ok());
            let line: Vec<u8> = bytes.take_while(|byte| *byte != b'\n').collect();
            let _ = sender.send((line, output));
        });
        let (line, output) = receiver.recv_timeout(MINUTE).expect("a line within a minute");
        self.child().stdout = Some(output);
        String::from_utf8(line).expect("text")
    }

    fn signal(&mut self, signal: rustix::process::Signal) {
        self.0.signal(signal);
    }

    /// Closes the process's standard input, and waits until it exits.
    fn wait(self) -> RunResult {
        RunResult::from(self.0.wait_with_output().expect("its end"))
    }
}
