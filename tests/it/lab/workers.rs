//! Tests the campaigns that kill real processes: short runs that pass, and faulty workers that they
//! must detect.
#![allow(clippy::disallowed_methods, reason = "these tests prepare directories for the tools")]

use std::fs;
use std::path::Path;

use beachdb::lab::{self, Config, EarlyEnd, Report, StreamKind};
use beachdb::runtime::threads::ThreadRuntime;
use serde_json::{Value, json};

use crate::cli::schema::assert_valid;
use crate::crash::run_beach_crash;
use crate::support::{RunResult, TestDir};

fn summary(out: &str) -> Value {
    serde_json::from_str(out.lines().last().expect("a summary")).expect("JSON")
}

/// A short version of `a_few_kills_violate_no_guarantee` for the quick tier. It is too short to
/// cover every kind of event.
#[test]
fn each_kind_of_kill_run_ends_without_a_violation() {
    let home = tempfile::tempdir().expect("a directory");
    for (number, command) in ["run", "run --failpoints", "bank"].into_iter().enumerate() {
        if command.contains("failpoints") && !cfg!(any(feature = "failpoints", debug_assertions)) {
            continue;
        }
        let line = format!("{command} --dir sand{number} --cycles 5 --seed 7 --json");
        let RunResult { code, out, err, .. } =
            run_beach_crash(home.path(), &line.split(' ').collect::<Vec<_>>());
        assert_eq!((code, err.as_str()), (0, ""), "{out}");
        assert_valid("crash-run", &out);
        let summary = summary(&out);
        assert!(summary["cycles"] == 5 && summary["violations"] == 0, "{summary}");
        assert!(summary["kills"].as_u64() > Some(0), "{summary}");
    }
}

/// Runs a few kills of each kind, and no data is lost. The summary matches its schema, and shows
/// that there was data to lose.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_few_kills_violate_no_guarantee() {
    let home = tempfile::tempdir().expect("a directory");
    for (verb, cycles) in [("run", 40), ("bank", 25)] {
        let count = cycles.to_string();
        let words = [verb, "--dir", "sand", "--cycles", &count, "--seed", "7", "--json"];
        let RunResult { code, out, err, .. } = run_beach_crash(home.path(), &words);
        assert_eq!((code, err.as_str()), (0, ""), "{out}");
        assert_valid("crash-run", &out);
        let summary = summary(&out);
        let count = |name: &str| summary[name].as_u64().unwrap_or(0);
        assert_eq!((count("cycles"), count("violations"), count("seed")), (cycles, 0, 7));
        assert!(count("kills") > 20 && count("kills_in_flight") > 0, "{summary}");
        assert!(count("operations") > 200 && count("recoveries") > 10, "{summary}");
        assert!(count("snapshots") > 3, "{summary}");
        for reason in ["flush", "rotate", "grow", "recovery"] {
            assert!(summary["edits"][reason].as_u64() > Some(2), "{reason}: {summary}");
        }
    }
}

/// Runs cycles with a shell script in place of the worker.
fn cycles_with(dir: &Path, script: &str) -> (Report, Result<(), EarlyEnd>) {
    let worker =
        format!("'{}' worker --dir '{}'", env!("CARGO_BIN_EXE_beach-crash"), dir.display());
    let config = Config {
        dir: dir.to_owned(),
        kind: StreamKind::Workload,
        seed: 11,
        cycles: Some(30),
        duration_ms: None,
        failpoints: false,
        remove_dir: |dir| fs::remove_dir(dir),
        worker: ["sh", "-c", &script.replace("WORKER", &worker)].map(Into::into).to_vec(),
    };
    let _lock = lab::prepare(dir, None).expect("the test's directory");
    let (report, ended) = lab::run(&config, &ThreadRuntime::default(), &|| false, &mut |_, _| ());
    (report, ended.map(drop))
}

/// Runs cycles with `script` as the worker and expects a violation. Returns its description and the
/// content of `DIR/artifact.json`.
fn violation_with(dir: &Path, script: &str) -> (String, Value) {
    match cycles_with(dir, script) {
        (_, Err(EarlyEnd::Violation(_, broken))) => {
            let text = fs::read_to_string(dir.join("artifact.json")).expect("an artifact");
            let artifact: Value = serde_json::from_str(&text).expect("JSON");
            assert_eq!(artifact["found"], broken.found);
            (format!("{} / {}", broken.expected, broken.found), artifact)
        }
        (report, ended) => panic!("{report:?} {ended:?}"),
    }
}

/// Tries four faulty workers: one acknowledges writes that it never made, one writes without
/// acknowledging, one exits by itself, and one reports a failed check. Each causes a violation with
/// its own message. The artifact reproduces the violation as long as the store is unchanged.
#[test]
fn a_violation_is_detected_and_can_be_replayed() {
    let home = tempfile::tempdir().expect("a directory");
    let script = r#"echo '{"t":"ack","stream":1,"n":9999,"seqno":1}'; exec sleep 60"#;
    let dir = home.path().join("claims");
    let (what, artifact) = violation_with(&dir, script);
    assert!(what.contains("9999 operations of writer 1 (acknowledged) / 0 of them"), "{what}");
    let runtime = ThreadRuntime::default();
    for _ in 0..2 {
        match lab::verify_kept(&artifact, &dir, &runtime) {
            Err(EarlyEnd::Violation(_, broken)) => assert_eq!(artifact["found"], broken.found),
            other => panic!("{other:?}"),
        }
    }
    let mut mended = artifact.clone();
    mended["acknowledged"] = Value::Array(Vec::new());
    assert!(lab::verify_kept(&mended, &dir, &runtime).is_ok());
    assert!(matches!(lab::verify_kept(&Value::Null, &dir, &runtime), Err(EarlyEnd::Engine(_))));
    // The evidence is not overwritten.
    assert!(lab::prepare(&dir, None).is_err());

    // After a move to another directory, the command line can list and replay the artifact, but
    // cannot minimize it.
    let moved = home.path().join("moved");
    fs::rename(&dir, &moved).expect("moved");
    let RunResult { code, out, .. } = run_beach_crash(&moved, &["list", "--json"]);
    assert_valid("crash-list", &out);
    assert!(code == 0 && out.contains(r#""kind":"run""#) && out.contains("9999"), "{out}");
    let RunResult { code, out, err, .. } = run_beach_crash(&moved, &["replay", "artifact.json"]);
    assert!(code == 7 && out.contains("9999 operations of writer 1"), "{out}{err}");
    let RunResult { code, err, .. } = run_beach_crash(&moved, &["minimize", "artifact.json"]);
    assert!(code == 2 && err.contains("beach-crash replay"), "{err}");

    // The kill follows the first acknowledgement, which comes only after twenty hidden ones.
    let pipe = format!("'{}'", home.path().join("pipe").display());
    let hide = r#"hidden=$(grep -m 20 '"stream":[0-3],')"#;
    let late = r#"echo '{"t":"ack","stream":4,"n":1,"seqno":0}'"#;
    let silent = format!(
        "rm -f {pipe}; mkfifo {pipe}
        ({hide} && {late}; cat > /dev/null) < {pipe} & exec WORKER > {pipe}"
    );
    let (what, _) = violation_with(&home.path().join("silent"), &silent);
    assert!(what.contains("at most one in flight"), "{what}");
    let (what, _) = violation_with(&home.path().join("ends"), "exit 5");
    assert!(what.contains("exited unexpectedly"), "{what}");
    let complaint = r#"echo '{"t":"broken","detail":"a snapshot is wrong"}'; exec sleep 60"#;
    let (what, _) = violation_with(&home.path().join("complains"), complaint);
    assert!(what.contains("a snapshot is wrong"), "{what}");
}

/// The kind of the worker's error decides, and its words do not.
#[test]
fn only_a_full_disk_excuses_an_error_of_the_store() {
    let home = tempfile::tempdir().expect("a directory");
    let failing = |detail: &str, is_full_disk: bool| {
        let message = json!({"t": "failed", "detail": detail, "is_full_disk": is_full_disk});
        format!("echo '{message}'; exec sleep 60")
    };

    let dir = home.path().join("full");
    let (_, ended) = cycles_with(&dir, &failing("that needs about 4 MiB", true));
    let Err(EarlyEnd::Process(error)) = ended else { panic!("{ended:?}") };
    assert_eq!(error.kind(), std::io::ErrorKind::StorageFull);
    assert!(!dir.join("artifact.json").exists());

    let script = failing("no space left/000001.sst is corrupt", false);
    let (what, _) = violation_with(&home.path().join("corrupt"), &script);
    assert!(what.contains("000001.sst is corrupt"), "{what}");

    // One write delivers both messages, so the kill cannot come between them.
    let full = json!({"t": "failed", "detail": "no space", "is_full_disk": true});
    let corrupt = json!({"t": "failed", "detail": "000001.sst is corrupt", "is_full_disk": false});
    for (name, first, second) in [("before", &full, &corrupt), ("after", &corrupt, &full)] {
        let script = format!("printf '%s\\n' '{first}\n{second}'; exec sleep 60");
        let (what, _) = violation_with(&home.path().join(name), &script);
        assert!(what.contains("000001.sst is corrupt"), "{what}");
    }
}

/// Runs a correct worker in the same harness, to show that the violations in the previous test are
/// not false alarms.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_correct_worker_passes_in_the_same_harness() {
    let home = tempfile::tempdir().expect("a directory");
    let (report, ended) = cycles_with(&home.path().join("sand"), "exec WORKER");
    assert!(ended.is_ok() && report.cycles == 30, "{report:?} {ended:?}");
}

/// `--failpoints` needs a build with failpoints. A normal release build lacks them, and its error
/// explains how to enable them.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn failpoints_fire_or_the_error_explains_how_to_enable_them() {
    let home = tempfile::tempdir().expect("a directory");
    let words = ["run", "--dir", "sand", "--cycles", "40", "--seed", "3", "--failpoints", "--json"];
    let RunResult { code, out, err, .. } = run_beach_crash(home.path(), &words);
    if !cfg!(any(feature = "failpoints", debug_assertions)) {
        assert_eq!((code, out.as_str()), (2, ""));
        assert!(err.contains("cargo build --release --features failpoints"), "{err}");
        return;
    }
    assert_eq!(code, 0, "{err}");
    assert_valid("crash-run", &out);
    let fired = summary(&out)["fired"].as_object().expect("counts").clone();
    assert!(fired.values().filter(|count| **count != 0).count() > 10, "{fired:?}");
}

/// A directory that contains unrelated files is left untouched.
#[test]
fn a_directory_with_unrelated_files_is_refused() {
    let home = tempfile::tempdir().expect("a directory");
    fs::write(home.path().join("letter"), "dear").expect("a file");
    let RunResult { code, err, .. } =
        run_beach_crash(home.path(), &["run", "--dir", ".", "--cycles", "1"]);
    assert!(code == 2 && err.contains("do not belong to a crash test"), "{code} {err}");
    assert_eq!(fs::read_dir(home.path()).expect("the directory").count(), 1);
}

#[test]
fn a_test_of_beachdb_has_no_verdict_without_a_kill_and_claims_no_power_loss() {
    let trial = TestDir::new();
    for test in ["run --cycles 0", "run --duration 0", "bank --dir d --cycles 0"] {
        let RunResult { out, err, .. } = trial.sh(&format!("beach-crash {test}"), 4);
        assert!(
            err.contains("no worker was killed") && !out.contains("nothing was lost"),
            "{out}{err}"
        );
    }
    let out = trial.sh("beach-crash run --seed 1 --cycles 8", 0).out;
    assert!(out.contains("power loss was not tested"), "{out}");
}
