//! `tour`: its output is correct, it leaves no files behind, and it keeps the store on request.

use std::time::{Duration, Instant};

use crate::support::{RunResult, TestDir, bare};

/// Runs in a directory without any of the project's files. Every step runs, the tour finishes in
/// time, and no file is left.
#[test]
fn the_tour_runs_anywhere_and_leaves_nothing() {
    let place = TestDir::new();
    let began = Instant::now();
    let mut command = bare();
    command.arg("tour").current_dir(place.root()).env("TMPDIR", place.root());
    let ran = RunResult::of(&mut command).expect(0).quietly();

    // The limit is meant for optimised code.
    if cfg!(feature = "full-tests") {
        assert!(began.elapsed() < Duration::from_secs(10), "{:?}", began.elapsed());
    }

    for text in [
        "─      2  ",
        "--no-sync\n  -- simulated power loss --\n  $ beach get gull\n  not found: gull\n",
        "hungry\n  -- simulated power loss --\n  $ beach get gull\n  hungry\n",
        "4  del   crab",
        "$ beach get tide\n  high\n  $ beach get crab\n  not found: crab\n",
        "dropped: 1 overwritten value, 1 deleted value, 1 tombstone",
        "compaction  L6 000007.sst",
        "loaded 34924 records",
        "$ beach get 1F3D6\n  BEACH WITH UMBRELLA\n",
        "--count\n  100\n",
        "broken/000007.sst@0x0 is corrupt",
        "10. Recap",
    ] {
        assert!(ran.text().contains(text), "{text:?} is not in\n{}", ran.text());
    }
    assert!(ran.text().lines().all(|line| line.chars().count() <= 80), "{}", ran.text());

    assert_eq!(std::fs::read_dir(place.root()).expect("a directory").count(), 0);
}

#[test]
fn the_tour_defines_each_term_where_it_first_appears() {
    let ran = RunResult::of(bare().args(["tour", "--json"])).expect(0);
    let objects = ran.objects();
    let notes = objects.iter().filter(|object| object["t"] == "note");
    let notes: Vec<&str> = notes.filter_map(|note| note["text"].as_str()).collect();

    for (term, definition) in [
        ("WAL", "write-ahead log (WAL)"),
        ("seqno", "sequence number (seqno)"),
        ("fsync", "fsync forces"),
        ("memtable", "memtable, a sorted table"),
        ("SSTable", "SSTable (sorted string table)"),
        ("tombstone", "tombstone (del), a marker"),
        ("compaction", "compaction merges"),
        ("manifest", "manifest is a log"),
        ("checksum", "checksum, a number"),
    ] {
        let first = notes.iter().find(|note| note.contains(term)).expect(term);
        assert!(first.contains(definition), "{term}: {first}");
    }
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
        command.args(["tour", "--dir"]).arg(&db).env("TMPDIR", place.root());
        if json {
            command.arg("--json");
        }
        RunResult::of(&mut command)
    };
    let objects = tour(true).expect(0).objects();
    let (summary, before) = objects.split_last().expect("a summary");
    assert_eq!(summary["verdict"], "kept");
    assert_eq!(before.iter().filter(|object| object["t"] == "step").count(), 10);
    // The Unicode database has 272 lines with this prefix.
    let kept = place.run(["scan", "--count", "--prefix", "1F3"]).expect(0);
    assert_eq!(kept.text(), "272\n");
    place.run(["get", "tide"]).expect(0).prints("high\n");
    place.run(["get", "crash:0099"]).expect(0).prints("99\n");
    tour(false).expect(2).prints("").stderr_has("is not empty");
    assert_eq!(std::fs::read_dir(place.root()).expect("a directory").count(), 1);
}

/// With `--pause`, the tour waits for a line of input after each step. A signal ends it while it
/// waits.
#[test]
fn the_tour_pauses_between_its_steps() {
    let place = TestDir::new();
    let mut tour = place.start(&["tour", "--pause"]);
    tour.write("\n");
    assert!((0..60).any(|_| tour.read_line().contains("before it reports success")));
    tour.signal(rustix::process::Signal::TERM);
    let _still_open = tour.child().stdin.take();
    assert_eq!(
        tour.wait().expect(143).prints("").err.matches("press Enter to continue").count(),
        2
    );
}

#[test]
fn on_a_terminal_the_tour_ends_without_a_key_and_names_the_pause() {
    if !crate::cli::terminal::is_available() {
        return;
    }
    let mut command = crate::support::process::Command::new("beach");
    command.arg("tour");
    let (_, shown) = crate::cli::terminal::run(command);
    let (_, recap) = shown.split_once("Recap").expect("the last step");
    assert!(recap.contains("began further up") && recap.contains("--pause"), "{recap}");
}
