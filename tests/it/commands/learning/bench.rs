//! `bench`: every workload runs, does what it claims, and reports what it did.

use std::path::Path;

use serde_json::Value;

use crate::support::process::Command;
use crate::support::{BEACH, RunResult, RunningProcess, TestDir, bare, by_tier};

/// Runs `beach bench` with these arguments, without a store.
fn bench(place: &TestDir, words: &[&str]) -> RunResult {
    let mut command = bare();
    RunResult::of(command.arg("bench").args(words).env("TMPDIR", place.root()))
}

fn workloads(objects: &[Value]) -> Vec<&Value> {
    objects.iter().filter(|object| object["t"] == "workload").collect()
}

/// Returns the JSON object of a run's last workload.
#[track_caller]
fn last(ran: RunResult) -> Value {
    let objects = ran.expect(0).objects();
    (*workloads(&objects).last().expect("a workload")).clone()
}

fn entries(dir: &Path) -> usize {
    std::fs::read_dir(dir).expect("a directory").count()
}

/// Runs the workloads one after another on one store, first with JSON output and then with text
/// output. The temporary store's path is reported, and the store is removed afterwards.
#[test]
fn every_workload_runs_and_leaves_nothing() {
    let place = TestDir::new();
    let names = "A,B,C,series,queue,fillseq,overwrite,readrandom,readmissing,readseq,readreverse,seekrandom,\
                 readwhilewriting,flush,compact,waitcompact,stats,deleterandom,filluniquerandom,\
                 fillrandom,fillsync";
    let words = [names, "--num", by_tier("300", "2000"), "--memtable", "64KiB"];
    let ran = bench(&place, &[&words[..], &["--json"]].concat()).expect(0);
    let ran = ran.stderr_has("working in ").stderr_has("removed afterwards");
    let objects = ran.objects();
    let told = workloads(&objects);
    let mut wanted: Vec<&str> = names.split(',').collect();
    wanted.splice(1..1, ["load", "flush", "waitcompact"]);
    assert_eq!(
        told.iter().map(|one| one["workload"].as_str().expect("a name")).collect::<Vec<_>>(),
        wanted
    );
    assert!(told.iter().all(|one| one["ops"].as_u64() > Some(0)), "{told:?}");
    assert_eq!(objects[0]["t"], "setup");
    assert!(objects.iter().any(|object| object["t"] == "level"));
    let summary = objects.last().expect("a summary");
    // The last workload that started from an empty store was `fillsync`, which writes a thousandth
    // of the keys.
    assert_eq!((&summary["verdict"], summary["keys"].as_u64() <= Some(2)), (&"sound".into(), true));

    let ran = bench(&place, &words).expect(0).stderr_has("fillseq: ");
    for text in ["ops/s", "p99.9 us", "write amp", "readwhilewriting", "exactly those"] {
        assert!(ran.text().contains(text), "{text} is not in {}", ran.text());
    }
    bench(&place, &[&words[..], &["-q"]].concat()).expect(0).quietly();
    assert_eq!(entries(place.root()), 0);
}

/// Checks the number of keys found: all of them after a sequential fill, none for `readmissing`,
/// and about 63% after a random fill.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn read_workloads_find_exactly_the_existing_keys() {
    let place = TestDir::new();
    let run = |words: &str| {
        let words = format!("{words} --num 3000 --memtable 32KiB --json");
        last(bench(&place, &words.split(' ').collect::<Vec<_>>()))
    };

    for (words, found) in [
        ("fillseq readrandom", 3000),
        ("fillseq readrandom --threads 3 --batch 10", 3000),
        ("fillseq readmissing", 0),
        ("fillseq readwhilewriting", 3000),
        ("fillseq seekrandom --ops 100", 100),
        ("readrandom", 3000),
        ("readrandom --key-size 40 --value-size 0", 3000),
    ] {
        assert_eq!(run(words)["found"], found, "{words}");
    }

    let after_random = run("fillrandom readrandom")["found"].as_u64().expect("a number");
    assert!((1700..2100).contains(&after_random), "{after_random}");

    let scan = run("fillseq readseq");
    assert_eq!((&scan["ops"], &scan["bytes"]), (&3000.into(), &(3000 * 116).into()));

    let sync = run("fillrandom --ops 20 --sync");
    assert_eq!((&sync["durability"], &sync["samples"]), (&"power-safe".into(), &20.into()));
    assert!(sync["syncs"].as_u64() >= Some(20) && sync["p99_us"].as_f64() > Some(0.0));
}

/// The same seed twice gives the same store, and another seed a different one.
#[test]
fn the_seed_determines_the_contents_of_the_store() {
    let run = |seed: &str| {
        let place = TestDir::new();
        place.run(["bench", "fillrandom", "overwrite", "--num", "500", "--seed", seed]).expect(0);
        place.run(["scan", "--enc", "hex"]).expect(0).bytes
    };
    let one = run("1");
    assert!(one == run("1") && one != run("2") && !one.is_empty());
}

/// An existing store is neither emptied nor written to. With `--use-existing`, the benchmark runs
/// on it and keeps its keys.
#[test]
fn an_existing_store_is_left_alone() {
    let place = TestDir::with(&[("mine", "1")]);
    let before = place.file_states();
    for workload in ["fillseq", "readrandom", "A"] {
        place
            .run(["bench", workload, "--num", "100"])
            .expect(2)
            .stderr_has("is not empty")
            .prints("");
    }
    assert_eq!(place.file_states(), before);
    let words = ["bench", "fillseq", "readrandom", "--num", "100", "--use-existing", "--json"];
    let objects = place.run(words).expect(0).objects();
    assert_eq!(objects.last().expect("a summary")["verdict"], "readable");
    assert_eq!(objects.last().expect("a summary")["keys"], 101);
    assert_eq!(workloads(&objects)[1]["found"], 100);
    place.run(["get", "mine"]).expect(0).prints("1\n");
    TestDir::new()
        .run(["bench", "readrandom", "--use-existing"])
        .expect(5)
        .stderr_has("is not a store");
    bench(&place, &["readrandom", "--use-existing"]).expect(2).stderr_has("no store named");
}

/// `--compare` prints ratios to an earlier run, in both output formats. A workload that ran twice
/// is compared run by run. A difference in settings is reported.
#[test]
fn a_run_is_compared_with_an_earlier_one() {
    let place = TestDir::new();
    let words = ["fillseq", "readrandom", "readrandom", "--num", "1000"];
    let first = bench(&place, &[&words[..], &["--json"]].concat()).expect(0);
    let told = first.objects();
    let file = place.file("before.ndjson", &first.bytes);
    let file = file.to_str().expect("a path in UTF-8");

    let again = [&words[..], &["--compare", file]].concat();
    let objects = bench(&place, &[&again[..], &["--json"]].concat()).expect(0).objects();
    let ratios: Vec<&Value> = objects.iter().filter(|object| object["t"] == "ratio").collect();
    assert_eq!(ratios.len(), 3);
    for ((ratio, now), then) in ratios.iter().zip(workloads(&objects)).zip(workloads(&told)) {
        assert_eq!(ratio["ops_per_second_then"], then["ops_per_second"]);
        let wanted = now["ops_per_second"].as_f64().expect("a rate")
            / then["ops_per_second"].as_f64().expect("a rate");
        let is = ratio["ops_per_second"].as_f64().expect("a ratio");
        assert!((is / wanted - 1.0).abs() < 0.01, "{is} is not {wanted}");
    }

    let ran = bench(&place, &again).expect(0);
    assert!(ran.text().contains("ratio") && !ran.err.contains("warning"), "{}", ran.err);
    let other = [&again[..], &["--value-size", "200"]].concat();
    bench(&place, &other).expect(0).stderr_has("warning: the earlier run had value_size null");

    for (name, text) in [("empty", ""), ("other", "{\"t\":\"summary\"}\n"), ("prose", "fast\n")] {
        let file = place.file(name, text);
        let file = file.to_str().expect("a path in UTF-8");
        bench(&place, &["fillseq", "--compare", file]).expect(2).prints("");
    }
    bench(&place, &["fillseq", "--compare", "/no/such/file"]).expect(5).prints("");
}

/// Runs a workload for slightly more than a second. The trace has one line for the whole second and
/// one for the rest. Their operations add up to the total.
#[test]
fn the_trace_has_a_line_for_each_second() {
    let place = TestDir::new();
    let csv = place.path("trace.csv");
    let path = csv.to_str().expect("a path in UTF-8");
    let words = ["overwrite", "--num", "500", "--duration", "1.3", "--trace", path, "--json"];
    let objects = bench(&place, &words).expect(0).objects();
    let overwrite = (*workloads(&objects).last().expect("a workload")).clone();
    let seconds = overwrite["seconds"].as_f64().expect("seconds");
    assert!(seconds >= 1.2, "{seconds}");
    // The quick tier checks the end of a run on a simulated clock, in `bench::tests`.
    if cfg!(feature = "full-tests") {
        assert!(seconds < 10.0, "{seconds}");
    }

    let text = std::fs::read_to_string(csv).expect("a trace");
    let lines: Vec<Vec<&str>> = text.lines().map(|line| line.split(',').collect()).collect();
    assert_eq!(lines[0][..4], ["workload", "second", "ops", "ops_per_second"]);
    assert!(lines.iter().all(|line| line.len() == lines[0].len()));
    let of_it: Vec<_> = lines.iter().filter(|line| line[0] == "overwrite").collect();
    let ops: u64 = of_it.iter().map(|line| line[2].parse::<u64>().expect("a number")).sum();
    let total = overwrite["ops"].as_u64().expect("a count");

    // The trace omits a last interval of up to 0.1 seconds. That occurs only if a stall has delayed
    // the previous line, which the times in the trace show.
    let ends: Vec<f64> = of_it.iter().map(|line| line[1].parse().expect("a time")).collect();
    let was_stalled = ends[0] > 1.19 || ends[ends.len() - 1] >= 2.0;
    if was_stalled {
        assert!(ops <= total, "{text}");
    } else {
        assert_eq!((of_it.len(), ops), (2, total), "{text}");
    }
    assert!(lines.iter().any(|line| line[0] == "load"));
}

/// Nothing runs, nothing is printed on standard output, and the error names the problem.
#[test]
fn a_usage_error_exits_with_2() {
    let place = TestDir::new();
    for (words, text) in [
        (&["fillsequence"][..], "fillsequence"),
        (&[], "WORKLOAD"),
        (&["fillseq,nonsense"], "nonsense"),
        (&["fillseq", "--num", "0"], "at least 1"),
        (&["fillseq", "--key-size", "4"], "--key-size must be between"),
        (&["fillseq", "--cache", "1X"], "KiB"),
        (&["fillseq", "--ops", "1", "--duration", "1"], "cannot be used with"),
        (&["fillseq", "--strategy", "none"], "none"),
    ] {
        bench(&place, words).expect(2).prints("").stderr_has(text);
    }
    assert_eq!(entries(place.root()), 0);
}

/// Sends SIGINT during a run that would take an hour. The exit status reflects the signal, and the
/// temporary store is removed.
#[test]
fn a_signal_ends_a_run_and_removes_its_store() {
    let place = TestDir::new();
    let mut command = Command::new(BEACH);
    command.args([
        "bench",
        "fillseq",
        "readrandom",
        "--num",
        "1000",
        "--duration",
        "3600",
        "--json",
    ]);
    command.env("TMPDIR", place.root());
    command.stdin(std::process::Stdio::piped()).stdout(std::process::Stdio::piped());
    command.stderr(std::process::Stdio::piped());
    let mut running = RunningProcess(command.spawn().expect("the program"));
    // The setup and the fill are reported together, before the endless workload begins.
    assert!(running.read_line().starts_with("{\"t\":\"setup\""));
    running.signal(rustix::process::Signal::INT);
    let ran = running.wait();
    assert_eq!(ran.code, 130, "{}", ran.err);
    assert_eq!(entries(place.root()), 0);
}
