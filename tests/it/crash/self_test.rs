//! `beach-crash run` without a program, which kills BeachDB on a new store or on a copy.

use std::fs;
use std::path::PathBuf;

use rustix::process::Signal;

use crate::server::until;
use crate::support::process::Command;
use crate::support::{RunResult, RunningProcess, TestDir};

/// Returns the command `beach-crash run`. Its temporary directory is `tmp` beside the test's store,
/// and `BEACH_DB` names that store.
fn run(place: &TestDir, words: &[&str]) -> Command {
    fs::create_dir_all(place.path("tmp")).expect("a directory");
    let mut command = Command::new("beach-crash");
    command.arg("run").args(words).current_dir(place.path("tmp"));
    command.env("TMPDIR", place.path("tmp")).env("BEACH_DB", place.db());
    command
}

fn leftovers(place: &TestDir) -> Vec<PathBuf> {
    let entries = fs::read_dir(place.path("tmp")).expect("a directory");
    entries.map(|entry| entry.expect("an entry").path()).collect()
}

/// Waits until the test has checked a store, and returns the test's directory.
fn wait_for_a_check(place: &TestDir) -> PathBuf {
    until("a store is checked", || leftovers(place).pop().filter(|dir| dir.join("copy").exists()))
}

#[test]
fn a_passing_test_leaves_nothing_behind_and_ignores_the_users_store() {
    let place = TestDir::with(&[("tide", "low")]);
    let before = place.file_states();

    let ran = RunResult::of(&mut run(&place, &["--cycles", "5", "--seed", "7"])).expect(0);

    assert!(ran.text().starts_with("5 cycles, "), "{}", ran.text());
    assert!(ran.text().contains("\nnothing was lost"), "{}", ran.text());
    assert!(leftovers(&place).is_empty());
    assert!(place.file_states() == before);
}

#[test]
fn an_interrupted_test_prints_its_summary_and_cleans_up() {
    let place = TestDir::new();
    let mut running = RunningProcess::start(&mut run(&place, &["--duration", "120"]));
    wait_for_a_check(&place);

    running.signal(Signal::INT);

    let ran = running.wait().expect(130);
    assert!(ran.text().contains(" 0 violations, seed "), "{}", ran.text());
    assert!(leftovers(&place).is_empty());
}

/// The test deletes the WALs behind the engine's back, until a check or a worker notices it.
#[test]
fn the_directory_is_kept_after_a_violation() {
    let lose_writes = || {
        let place = TestDir::new();
        let mut running = RunningProcess::start(&mut run(&place, &["--duration", "120"]));
        let dir = wait_for_a_check(&place);
        until("the test has ended", || {
            for entry in fs::read_dir(dir.join("store")).into_iter().flatten().flatten() {
                if entry.path().extension().is_some_and(|extension| extension == "wal") {
                    let _ = fs::remove_file(entry.path());
                }
            }
            running.child().try_wait().expect("a status")
        });
        (running.wait(), dir.join("artifact.json"), place)
    };

    // If a WAL vanishes just while the store is copied, the test ends with an I/O error instead.
    let mut attempts = std::iter::repeat_with(lose_writes).take(10);
    let (ran, artifact, _place) = attempts.find(|(ran, ..)| ran.code != 5).expect("a verdict");

    let replay = format!("beach-crash replay {}", artifact.display());
    ran.expect(7).stderr_has(&replay);
    assert!(artifact.with_file_name("store").is_dir());
    RunResult::of(Command::new("sh").args(["-c", &replay])).expect(7);
}

/// A script whose variable is empty must not get a verdict on BeachDB in place of its own program.
#[test]
fn the_options_for_a_program_never_select_the_test_of_beachdb() {
    let place = TestDir::new();
    for words in [
        &["--"][..],
        &["--db", "shop", "--"],
        &["--check", "true"],
        &["--dump", "true"],
        &["--server", "true", "--ready", "true"],
        &["--kill-at", "1:fsync:1"],
        &["--no-trace"],
        &["--wait", "5"],
    ] {
        RunResult::of(&mut run(&place, words)).expect(2).prints("");
    }
    assert!(leftovers(&place).is_empty());
}

#[test]
fn a_store_that_is_in_use_is_tested_on_a_copy() -> beachdb::Result<()> {
    let place = TestDir::with(&[("tide", "low"), ("wind", "west")]);
    // A flush by the open handle would trim its retained WAL in the background, at any later time.
    place.run(["flush"]).expect(0);
    let db = beachdb::Db::open(place.db())?;
    db.put("crab", "red")?;
    let before = place.file_states();

    let ran = RunResult::of(run(&place, &["--cycles", "8", "--db"]).arg(place.db())).expect(0);

    assert!(ran.text().contains("the store's 3 keys, unchanged"), "{}", ran.text());
    assert!(leftovers(&place).is_empty());
    assert!(place.file_states() == before);
    Ok(())
}

#[test]
fn a_store_that_cannot_be_tested_gets_an_error() {
    let place = TestDir::with(&[("tide", "low")]);
    let store = place.db().display().to_string();
    let foreign = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/rocksdb/base");
    let test = |words: &[&str]| RunResult::of(&mut run(&place, words));

    test(&[&store]).expect(2).stderr_has(&format!("beach-crash run --db {store}"));
    RunResult::of(Command::new("beach-crash").arg(&store)).expect(2).stderr_has("run --db");
    test(&["--db", "absent"]).expect(5).stderr_has("absent");
    test(&["--db", foreign]).expect(5).stderr_has("RocksDB");
    test(&["--db", &store, "--dir", &format!("{store}/test")]).expect(2);
    fs::write(place.db().join("CURRENT"), "sand").expect("a file");
    test(&["--db", &store]).expect(3).stderr_has("CURRENT");
    assert!(leftovers(&place).is_empty());
}
