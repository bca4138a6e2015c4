//! `tour`: its output is correct, it leaves no files behind, and it keeps the store on request.

use std::time::{Duration, Instant};

use super::{RunResult, TestDir, bare};

/// Runs in a directory without any of the project's files. Every step runs, the tour finishes in
/// time, and no file is left.
#[test]
fn the_tour_runs_anywhere_and_leaves_nothing() {
    let place = TestDir::new();
    let began = Instant::now();
    let mut command = bare();
    command.arg("tour").current_dir(place.0.path()).env("TMPDIR", place.0.path());
    let ran = RunResult::of(&mut command).expect(0).quietly();

    // The limit is meant for optimised code.
    if cfg!(feature = "full-tests") {
        assert!(began.elapsed() < Duration::from_secs(10), "{:?}", began.elapsed());
    }

    for text in [
        "1. Load the Unicode character database",
        "34924 pairs",
        "get 1F3D6 → BEACH WITH UMBRELLA;",
        "get nothing → none",
        "scan 1F600 to 1F602: 1F601 → GRINNING FACE WITH SMILING EYES",
        "snapshot get 1F3D7 → BUILDING CONSTRUCTION",
        "the memtable becomes an SSTable, and its WAL",
        "L0 ",
        "get 0041 → latin capital letter a",
        "get 2800 → none",
        "2684 older versions and 256 tombstones are gone",
        "it had acknowledged 100 writes as durable",
        "every acknowledged write is there",
        ".wal@0x",
        ".sst@0x",
        "each as it was written",
        "$ beach-manifest DIR",
        "time (UTC)",
        "$ beach-walDump DIR",
        "crash:00",
        "$ beach-sstDump DIR",
        "first key",
    ] {
        assert!(ran.text().contains(text), "{text:?} is not in\n{}", ran.text());
    }

    assert_eq!(std::fs::read_dir(place.0.path()).expect("a directory").count(), 0);
}

/// Runs with `--dir` and JSON output. The store stays intact in that directory, and a second tour
/// refuses the non-empty directory.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn the_tour_can_keep_its_store_and_refuses_a_non_empty_directory() {
    let place = TestDir::new();
    let db = place.db();
    let tour = |json: bool| {
        let mut command = bare();
        command.args(["tour", "--dir"]).arg(&db).env("TMPDIR", place.0.path());
        if json {
            command.arg("--json");
        }
        RunResult::of(&mut command)
    };
    let objects = tour(true).expect(0).objects();
    let (summary, before) = objects.split_last().expect("a summary");
    assert_eq!(summary["verdict"], "kept");
    assert_eq!(before.iter().filter(|object| object["t"] == "step").count(), 8);
    // The Unicode database has 272 lines with this prefix, and the tour deletes one of them.
    let kept = place.run(["scan", "--count", "--prefix", "1F3"]).expect(0);
    assert_eq!(kept.text(), "271\n");
    place.run(["get", "1F3D6"]).expect(0).prints("my favourite\n");
    place.run(["get", "crash:0099"]).expect(0).prints("99\n");
    tour(false).expect(2).prints("").stderr_has("is not empty");
    assert_eq!(std::fs::read_dir(place.0.path()).expect("a directory").count(), 1);
}

/// With `--pause`, the tour waits for a line of input after each step. A signal ends it while it
/// waits.
#[test]
fn the_tour_pauses_between_its_steps() {
    let place = TestDir::new();
    let mut tour = place.start(&["tour", "--pause"]);
    tour.write("\n");
    assert!((0..20).any(|_| tour.read_line().contains("1F602: 1F602")));
    tour.signal(rustix::process::Signal::TERM);
    let _still_open = tour.child().stdin.take();
    assert_eq!(
        tour.wait().expect(143).prints("").err.matches("press Enter to continue").count(),
        2
    );
}
