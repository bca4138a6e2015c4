//! SIGINT, SIGTERM and SIGHUP end a command, and none of them harms the store.

use std::os::unix::process::ExitStatusExt;
use std::process::Stdio;
use std::time::Duration;

use rustix::process::Signal;

use crate::support::process::Command;
use crate::support::{BEACH, RunResult, RunningProcess, TestDir, operation};

/// Each signal, with the exit status that a shell reports for it.
const ALL: [(Signal, i32); 3] = [(Signal::INT, 130), (Signal::TERM, 143), (Signal::HUP, 129)];

/// The signal arrives after `apply` has acknowledged one batch and read half of the next. The
/// acknowledged batch stays. The process must die from the signal itself, because otherwise a
/// calling shell would continue its loop.
#[test]
fn a_signal_ends_a_writer_at_once_and_keeps_what_it_acknowledged() {
    for (signal, _) in ALL {
        let place = TestDir::new();
        let mut running = place.start(&["apply", "--ack", "--batch", "2"]);
        for key in ["a", "b", "c"] {
            running.write(&operation(key, "v"));
        }
        running.read_line();
        running.signal(signal);
        let status = running.child().wait().expect("its end");
        assert_eq!(status.signal(), Some(signal.as_raw()));
        place.run(["scan", "--keys-only"]).expect(0).prints("a\nb\n");
        place.run(["put", "--wait", "0", "c", "v"]).expect(0);
    }
}

#[test]
fn an_interrupted_load_reports_how_much_it_has_stored() {
    let place = TestDir::new();
    let mut loading = place.start(&["load", "--format", "tsv", "-"]);
    loading.write(&(0..1500).map(|n| format!("k{n}\tv\n")).collect::<String>());
    crate::server::until("a batch is loaded", || {
        (place.run(["get", "k0"]).code == 0).then_some(())
    });
    loading.signal(Signal::INT);
    loading.child().wait().expect("its end");
    loading.wait().expect(130).stderr_has("1000 records were stored");
    place.run(["scan", "--count"]).expect(0).prints("1000\n");
}

/// One command is waiting for the lock, and another is blocked on a full pipe.
#[test]
fn a_signal_ends_a_blocked_command() {
    let place = TestDir::new();
    let lines: String = (0..20_000).map(|n| operation(&format!("k{n:06}"), "v")).collect();
    place.feed(&["apply", "--batch", "0"], lines).expect(0);
    for (signal, _) in ALL {
        let held = place.hold_lock();
        // A waiter that a signal ends leaves its ticket in the temporary directory.
        let mut put = place.beach();
        put.args(["put", "--wait", "60", "k", "v"]).env("TMPDIR", place.root());
        let waiting = RunningProcess::start(&mut put);
        let mut scanning = place.start(&["scan"]);
        scanning.read_line();
        std::thread::sleep(Duration::from_millis(150));
        for mut running in [waiting, scanning] {
            running.signal(signal);
            let output = running.0.wait_with_output().expect("its end");
            assert_eq!(output.status.signal(), Some(signal.as_raw()));
            assert!(output.stderr.is_empty(), "{output:?}");
        }
        held.wait().expect(0);
    }
}

/// A shell makes its background commands ignore SIGINT, and `nohup` makes a command ignore SIGHUP.
/// Such a command keeps running.
#[test]
fn a_signal_that_was_ignored_before_stays_ignored() {
    let place = TestDir::new();
    let mut command = Command::new("sh");
    command.args(["-c", r#"trap "" INT HUP; exec "$0" --db "$1" apply --ack --batch 1"#, BEACH]);
    command.arg(place.db()).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut running = RunningProcess(command.spawn().expect("the program"));
    for (key, signal) in [("a", Signal::INT), ("b", Signal::HUP), ("c", Signal::INT)] {
        running.write(&operation(key, "v"));
        assert!(running.read_line().contains("\"ack\""));
        running.signal(signal);
    }
    running.wait().expect(0);
    place.run(["scan", "--keys-only"]).expect(0).prints("a\nb\nc\n");
}

/// The WAL reaches the `ulimit -f` limit. That is reported as an ordinary error, and the store
/// stays usable.
#[test]
fn a_file_size_limit_is_an_ordinary_error() {
    let place = TestDir::with(&[("a", "1")]);
    let lines: String = (0..3000).map(|n| operation(&format!("k{n}"), &"v".repeat(500))).collect();
    let input = place.file("operations", lines);
    let mut command = Command::new("sh");
    command.args(["-c", r#"ulimit -f 200; exec "$0" --db "$1" apply --no-sync "$2""#, BEACH]);
    command.arg(place.db()).arg(input);
    let ran = RunResult::from(command.output().expect("the shell runs")).expect(5);
    ran.stderr_has("could not extend").stderr_has("file too large");
    place.run(["put", "b", "2"]).expect(0);
    place.run(["get", "a"]).expect(0).prints("1\n");
}

/// The tour has a temporary store and a child process: both are gone after the signal.
#[test]
fn the_tour_cleans_up_after_a_signal() {
    for (signal, code) in ALL {
        let place = TestDir::new();
        // On a busy machine the tour may finish before the signal arrives; then it is repeated.
        let mut tours = (0..10).map(|_| interrupted_tour(&place, signal));
        let ran = tours.find(|ran| ran.code != 0).expect("a tour that was interrupted");
        assert!(!ran.expect(code).text().contains("Recap"));
        assert_eq!(std::fs::read_dir(place.root()).expect("a directory").count(), 0);
    }
}

fn interrupted_tour(place: &TestDir, signal: Signal) -> RunResult {
    let mut command = Command::new(BEACH);
    command.arg("tour").env("TMPDIR", place.root()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut running = RunningProcess(command.spawn().expect("the program"));
    running.read_line();
    running.signal(signal);
    running.wait()
}
