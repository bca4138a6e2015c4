//! Drives every part of the web UI with a real browser. Screenshots are saved in the directory
//! named by `BEACH_SCREENSHOTS`.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, Ordering};

use beachdb::{Db, Options, WriteBatch};
use rustix::process::Signal;
use serde_json::Value;

use super::http::http_call_port;
use super::{ServerProcess, request, served};
use crate::server::beach;
use crate::support::RunResult;
use crate::support::process::{Child, Command};
use crate::support::skips::{Need, require};

/// Runs a scenario of `tests/clients/page.mjs` and returns its report, or `None` if Chromium or
/// Puppeteer is missing.
pub(crate) fn visit(what: &str, address: &str, home: &Path) -> Option<Value> {
    let chromium = std::env::var_os("CHROMIUM").unwrap_or_else(|| "/usr/bin/chromium".into());
    visit_in(Path::new(&chromium), Need::Browser, what, address, home)
}

/// Like [`visit`], in the browser with this executable. `need` is the reason for a skip.
fn visit_in(browser: &Path, need: Need, what: &str, address: &str, home: &Path) -> Option<Value> {
    let dir = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/clients");
    let env = [
        ("BEACH", Path::new(env!("CARGO_BIN_EXE_beach"))),
        ("BEACH_STORES", home),
        ("BEACH_BROWSER", browser),
    ];
    let node =
        |args: &[&str]| Command::toolchain("node").args(args).envs(env).current_dir(dir).output();
    let probe = ["--input-type=module", "-e", "import 'puppeteer-core'"];
    if !require(need, browser.exists() && node(&probe).is_ok_and(|it| it.status.success())) {
        return None;
    }
    let kept = std::env::var_os("BEACH_SCREENSHOTS").map_or_else(|| home.to_owned(), Into::into);
    let shots = kept.to_str().expect("a path");
    let output = node(&["page.mjs", what, address, shots]).expect("it runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Some(serde_json::from_slice(&output.stdout).expect("a report"))
}

/// A `beach play` or `beach cluster demo` process, which serves a web UI. It is stopped when the
/// test ends, even by a panic.
pub(super) struct WebUiProcess {
    pub(super) process: Child,
    pub(super) address: String,
}

impl WebUiProcess {
    /// Starts the process, with `home` as its temporary directory.
    pub(super) fn start(words: &[&str], home: &Path) -> WebUiProcess {
        WebUiProcess::start_from(Path::new("beach"), words, home)
    }

    fn start_from(executable: &Path, words: &[&str], home: &Path) -> WebUiProcess {
        let mut command = Command::new(executable);
        command.args(words).args(["--no-browser", "--http", "127.0.0.1:0"]).env("TMPDIR", home);
        let mut process = command.stdout(Stdio::piped()).spawn().expect("it starts");
        let mut line = String::new();
        let output = process.stdout.as_mut().expect("its output");
        BufReader::new(output).read_line(&mut line).expect("a line");
        let address = line.split(' ').next().expect("an address").to_owned();
        WebUiProcess { process, address }
    }

    fn port(&self) -> u16 {
        let (_, port) = self.address.trim_end_matches('/').rsplit_once(':').expect("an address");
        port.parse().expect("a port")
    }

    /// Stops the process with SIGINT, and checks that it has removed its files.
    pub(super) fn stop(mut self, home: &Path) {
        self.process.signal(Signal::INT);
        assert_eq!(self.process.wait().expect("an end").code(), Some(0));
        let mut left = std::fs::read_dir(home).expect("a directory").flatten();
        assert!(!left.any(|it| it.file_name().to_string_lossy().starts_with("beach-")));
    }
}

/// Exercises `beach play`: put, get, delete, a flush, a compaction, a kill, time and the panels
/// that show bytes.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn every_action_of_the_web_ui_works_on_a_practice_store() {
    let home = tempfile::tempdir().expect("a directory");
    let play = WebUiProcess::start(&["play"], home.path());
    let report = visit("practice", &play.address, home.path());
    play.stop(home.path());
    if let Some(report) = report {
        let recovered = report["recovered"].as_str().expect("a sentence");
        assert!(recovered.ends_with("writes were acknowledged, and all are there."), "{recovered}");
    }
}

/// Runs a scenario against a new `beach play`.
pub(super) fn visit_practice_store(what: &str) {
    let home = tempfile::tempdir().expect("a directory");
    let play = WebUiProcess::start(&["play"], home.path());
    visit(what, &play.address, home.path());
    play.stop(home.path());
}

/// Opens a lesson by its address, and uses Next, Back, an explanation, Repeat and the browser's Back
/// button once each.
#[test]
fn a_learner_steps_through_a_lesson_and_repeats_it() {
    visit_practice_store("lesson");
}

/// All other tests of the web UI use Chromium.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_lesson_works_in_firefox() {
    let home = tempfile::tempdir().expect("a directory");
    let play = WebUiProcess::start(&["play"], home.path());
    let firefox = Path::new("/usr/bin/firefox-esr");
    visit_in(firefox, Need::Firefox, "lesson", &play.address, home.path());
    play.stop(home.path());
}

/// Reads each lesson with Next alone, and then drives it with seeded random clicks and keys. Each
/// position must show the same caption in both runs.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn every_lesson_reaches_its_end_after_random_clicks_and_keys() {
    visit_practice_store("randomLessons");
}

/// Watches every change of the picture while the compaction lesson plays, and then deletes an absent
/// key.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_compaction_copies_its_inputs_and_a_delete_looks_like_a_delete() {
    visit_practice_store("pictureRules");
}

/// At every step, the caption, the controls and the whole picture are visible, with upright keys.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn every_lesson_fits_a_laptop_and_a_phone() {
    visit_practice_store("lessonLayouts");
}

/// With a fast fsync, a compaction can remove an SSTable before the page has heard of it. The store is
/// therefore in memory, if the system has a tmpfs.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn the_picture_shows_the_entries_of_the_store_after_every_step() {
    let home = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir());
    let home = home.expect("a directory");
    let play = WebUiProcess::start(&["play"], home.path());
    visit("mixture", &play.address, home.path());
    play.stop(home.path());
}

/// An action appears in the first frame after the store has performed it. The web UI agrees with
/// `beach lsm`, `beach-walDump` and `beach explain get`. A recording of the session plays without
/// the server.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn the_web_ui_is_responsive_accurate_and_recordable() {
    visit_practice_store("facts");
}

/// The store has no SSTable yet, and too many keys to draw each one. The web UI still summarises
/// the contents, and shows a write and a flush.
#[test]
fn the_web_ui_shows_a_store_without_tables() {
    let home = tempfile::tempdir().expect("a directory");
    let dir = home.path().join("words");
    let db = Db::open(&dir).expect("open");
    let mut batch = WriteBatch::new();
    for number in 0..5500 {
        batch.put(format!("word{number:04}"), "sand ".repeat(10));
    }
    db.write(batch, beachdb::Durability::Buffered).expect("written");
    db.close().expect("closed");
    let server = ServerProcess::start(&dir, &["--http", "127.0.0.1:0", "--page", "write"]);
    visit("memory", &format!("http://127.0.0.1:{}/", server.http.expect("HTTP")), home.path());
}

/// With `--page write`, the web UI can change a served store.
#[test]
fn a_server_can_allow_writes_from_the_web_ui() {
    let (home, server) = served(&["--http", "127.0.0.1:0", "--page", "write"]);
    let mut client = server.connect();
    client.call(&["SET", "dune", "high"]);
    let address = format!("http://127.0.0.1:{}/", server.http.expect("HTTP"));
    if visit("write", &address, home.path()).is_some() {
        assert_eq!(client.call(&["MGET", "tide", "dune"]), "*2\r\n$3\r\nlow\r\n$-1\r\n");
    }
}

/// The web UI gets a key in a named keyspace and lists keys by prefix. Its gauges stay live while
/// the picture is paused on the get.
#[test]
fn the_web_ui_finds_a_key_in_a_named_keyspace() {
    let home = tempfile::tempdir().expect("a directory");
    let dir = home.path().join("shop");
    let db = Db::open(&dir).expect("open");
    let mut batch = WriteBatch::new();
    for (name, noun) in [("users", "user"), ("orders", "order")] {
        let keyspace = db.keyspace(name).expect("a keyspace");
        for number in 0..1000 {
            batch.put(keyspace.key(format!("{noun}:{number:04}")), format!("value {number}"));
        }
    }
    db.write(batch, beachdb::Durability::Buffered).expect("written");
    db.flush().expect("flushed");
    db.close().expect("closed");
    let server = ServerProcess::start(&dir, &["--http", "127.0.0.1:0"]);
    visit("keyspaces", &format!("http://127.0.0.1:{}/", server.http.expect("HTTP")), home.path());
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_put_creates_a_keyspace_in_a_practice_store() {
    visit_practice_store("newKeyspace");
}

/// `cargo test` replaces the executable of a running `cargo run -- play`, which starts a new process
/// for each lesson.
#[test]
fn a_lesson_starts_after_the_executable_was_replaced() {
    let home = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a directory");
    let programs = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a directory");
    let executable = programs.path().join("beach-server");
    let built = env!("CARGO_BIN_EXE_beach-server");
    let install = || std::fs::hard_link(built, &executable).expect("a link");
    install();
    let play = WebUiProcess::start_from(&executable, &["play"], home.path());
    let port = play.port();

    std::fs::remove_file(&executable).expect("the old executable is removed");
    install();

    for head in ["POST /lessons", "POST /practice/begin", "POST /practice/kill"] {
        let response = http_call_port(port, head, "").expect("a response");
        assert_eq!(response.status, 200, "{head}: {}", response.body);
    }
    play.stop(home.path());
}

#[test]
#[cfg(target_os = "linux")]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_write_to_a_paused_practice_store_ends_with_an_error() {
    let home = tempfile::tempdir().expect("a directory");
    let play = WebUiProcess::start(&["play"], home.path());
    let port = play.port();

    let parent = play.process.id();
    let children = std::fs::read_to_string(format!("/proc/{parent}/task/{parent}/children"));
    let store: i32 = children.expect("a list").trim().parse().expect("one child");
    let process = rustix::process::Pid::from_raw(store).expect("a pid");
    rustix::process::kill_process(process, Signal::STOP).expect("it pauses");
    super::until("the store's process is paused", || {
        let status = std::fs::read_to_string(format!("/proc/{store}/status")).ok()?;
        status.contains("(stopped)").then_some(())
    });

    let refused = http_call_port(port, "PUT /v1/keys/tide", "low").expect("a response");
    assert!(refused.body.contains("does not respond"), "{}", refused.body);
    for head in ["POST /practice/begin", "PUT /v1/keys/tide"] {
        let response = http_call_port(port, head, "").expect("a response");
        assert!(response.status < 300, "{head}: {}", response.body);
    }
    play.stop(home.path());
}

/// Creates a store with thousands of small SSTables, most of them in one sorted run.
fn many_tables(dir: &Path, keys: u32) {
    let open = |memtable| Options::new().table_size(8 << 10).memtable_size(memtable).open(dir);
    let write = |db: &Db, numbers: std::ops::Range<u32>| {
        let mut batch = WriteBatch::new();
        for number in numbers {
            // The value is repetitive, so it is stored compressed.
            let mixed = |by: u64| u64::from(number).wrapping_mul(by);
            let [a, b] = [0x9e37_79b9_7f4a_7c15, 0xbf58_476d_1ce4_e5b9].map(mixed);
            let value = format!("{a:016x}{b:016x}").repeat(3);
            // Keys are written out of order, so that each flush overlaps all existing SSTables.
            batch.put(format!("user/{:07}", number.wrapping_mul(7919) % keys), value);
        }
        db.write(batch, beachdb::Durability::Buffered).expect("written");
    };

    let db = open(64 << 20).expect("open");
    for from in (0..keys).step_by(1000) {
        write(&db, from..from + 1000);
    }
    db.compact::<&[u8], _>(..).expect("merged");
    db.close().expect("closed");

    let db = open(1 << 20).expect("open");
    for from in (0..keys / 5).step_by(1000) {
        write(&db, from..from + 1000);
    }
    db.wait_for_compactions().expect("merged");
    db.close().expect("closed");
}

/// Under load, the web UI shows the SSTables as a profile, and the slowest get with its cause. Its
/// final numbers match `beach stats`.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn the_web_ui_shows_a_store_under_load_accurately() {
    let home = tempfile::tempdir().expect("a directory");
    let dir = home.path().join("users");
    let keys = 200_000;
    many_tables(&dir, keys);
    let server = ServerProcess::start(
        &dir,
        &["--http", "127.0.0.1:0", "--memory", "32M", "--durability", "second"],
    );
    let address = format!("http://127.0.0.1:{}/", server.http.expect("HTTP"));

    let is_enough = AtomicBool::new(false);
    let seen = std::env::var_os("BEACH_SCREENSHOTS")
        .map_or_else(|| home.path().to_owned(), Into::into)
        .join("seen");
    // It may exist from an earlier run.
    let _ = std::fs::remove_file(&seen);

    let report = std::thread::scope(|scope| {
        scope.spawn(|| {
            let (mut client, mut number) = (server.connect(), 1_u32);
            while !is_enough.load(Ordering::Acquire) && !seen.exists() {
                for _ in 0..50 {
                    number = number.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
                    let [key, other] =
                        [number, number / 7].map(|it| format!("user/{:07}", it % keys));
                    let set = request(&["SET", &key, "changed"]);
                    client.send(&[set, request(&["GET", &other])].concat());
                }
                for _ in 0..100 {
                    client.read_reply();
                }
            }
        });

        let report = std::panic::catch_unwind(|| visit("watch", &address, home.path()));
        is_enough.store(true, Ordering::Release);
        report.unwrap_or_else(|why| std::panic::resume_unwind(why))
    });
    let Some(report) = report else { return };
    println!("{report}");

    let RunResult { code, out: stats, .. } = beach(&dir, &["stats", "--json"]);
    assert_eq!(code, 0);
    let stats: Value = serde_json::from_str(stats.lines().next().expect("figures")).expect("JSON");
    let figure = |name: &str| stats[name].as_f64().unwrap_or_else(|| panic!("{name}: {stats}"));

    let memtable = report["levels"][0].as_str().expect("a label");
    assert!(memtable.ends_with("% of 8.0 MiB"), "a quarter of the memory: {memtable}");
    let holds = report["holds"].as_str().expect("a line");
    assert!(holds.contains(" entries from user/0000000 to user/0199999: "), "{holds}");

    let gauges = &report["gauges"];
    // Allow for two roundings: the web UI rounds the exact number, and `stats` rounds it to
    // hundredths.
    for (gauge, name, half_a_digit) in [
        ("write", "write_amplification", 0.005),
        ("read", "read_amplification", 0.0),
        ("space", "space_amplification_estimate", 0.005),
    ] {
        let shown: f64 = gauges[gauge].as_str().and_then(|it| it.parse().ok()).expect("a number");
        assert!((shown - figure(name)).abs() < half_a_digit + 0.0051, "{gauge}: {shown}, {stats}");
    }

    let tables = |label: &Value| -> Option<f64> {
        let (_, rest) = label.as_str()?.strip_prefix('L')?.split_at(1);
        rest.split(" SSTable").next()?.replace(',', "").parse().ok()
    };
    let shown: f64 = report["levels"].as_array().expect("labels").iter().filter_map(tables).sum();
    assert_eq!(shown, figure("tables"), "{report}");
}
