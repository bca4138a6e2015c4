//! The campaigns of `beach-crash` on the simulated disk, as people and scripts use them.
#![allow(clippy::disallowed_methods, reason = "these tests write artifacts")]

use std::fs;

use serde_json::Value;

use crate::cli::schema::assert_valid;
use crate::crash::run_beach_crash;
use crate::support::RunResult;

fn summary(out: &str) -> Value {
    let last: Value = serde_json::from_str(out.lines().last().expect("a line")).expect("JSON");
    assert_eq!((&last["t"], &last["complete"]), (&"summary".into(), &true.into()), "{out}");
    last
}

/// Runs small campaigns. Each succeeds, counts its work, and prints the same summary in every run,
/// except for the rate.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn the_campaigns_pass_and_are_deterministic() {
    let home = tempfile::tempdir().expect("a directory");
    for (words, name, count, floor) in [
        (&["power", "--length", "1", "--cycles", "4"][..], "crash-power", "states", 20_000),
        (&["faults", "--cycles", "1"], "crash-faults", "runs", 300),
        (&["variants", "--cycles", "2"], "crash-variants", "answers", 300),
        (&["damage", "--cycles", "3"], "crash-damage", "refused", 800),
        (&["repair", "--cycles", "20"], "crash-repair", "whole", 100),
        (&["damage", "--cycles", "1", "--every-bit"], "crash-damage", "refused", 20_000),
    ] {
        let words = [words, &["--json"]].concat();
        let RunResult { code, out, err, .. } = run_beach_crash(home.path(), &words);
        assert_eq!((code, err.as_str()), (0, ""), "{words:?}");
        assert_valid(name, &out);
        let mut first = summary(&out);
        assert!(first[count].as_u64().expect("a count") > floor, "{first}");
        assert_eq!(first["violations"], 0);
        let mut second = summary(&run_beach_crash(home.path(), &words).out);
        for summary in [&mut first, &mut second] {
            summary.as_object_mut().expect("an object").remove("states_per_minute");
        }
        assert_eq!(first, second, "the same seed, the same run");
    }
}

/// Runs a campaign that passes, and checks the start of its last line.
fn assert_ends_with_sentence(command: &str, start: &str) {
    let home = tempfile::tempdir().expect("a directory");
    let words: Vec<&str> = command.split(' ').collect();
    let RunResult { code, out, err, .. } = run_beach_crash(home.path(), &words);
    assert_eq!(code, 0, "{command}: {err}");
    assert!(out.lines().last().is_some_and(|line| line.starts_with(start)), "{command}: {out}");
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn each_campaign_ends_with_the_guarantee_that_held() {
    for (command, start) in [
        ("power --length 0 --cycles 0", "nothing was lost: "),
        ("faults --cycles 1", "nothing was lost: "),
        ("variants --cycles 1", "nothing differed: "),
        ("mixed --seed 2 --cycles 1", "nothing differed: "),
        ("damage --cycles 1", "no corrupt data was returned: "),
        ("repair --cycles 1", "every repair was correct: "),
        ("crowd --cycles 1", "nothing was lost: "),
        #[cfg(all(feature = "server", unix))]
        ("server --dir store --cycles 1", "nothing was lost: "),
    ] {
        assert_ends_with_sentence(command, start);
    }
}

#[test]
fn a_campaign_without_cycles_claims_no_guarantee() {
    assert_ends_with_sentence("variants --cycles 0", "nothing was tested");
    assert_ends_with_sentence("crowd --cycles 0", "nothing was tested");
}

/// A few cycles of `beach-crash crowd` succeed. Its threads behave differently in each run.
#[test]
fn the_crowd_campaign_passes() {
    let home = tempfile::tempdir().expect("a directory");
    let RunResult { code, out, err, .. } =
        run_beach_crash(home.path(), &["crowd", "--cycles", "8", "--json"]);
    assert_eq!((code, err.as_str()), (0, ""));
    assert_valid("crash-crowd", &out);
    let summary = summary(&out);
    assert!(summary["failed"].as_u64() > Some(0) && summary["acknowledged"].as_u64() > Some(0));
}

/// One cycle of `beach-crash mixed` succeeds.
#[test]
fn the_mixed_campaign_passes() {
    let home = tempfile::tempdir().expect("a directory");
    let words = ["mixed", "--seed", "2", "--cycles", "1", "--json"];
    let RunResult { code, out, err, .. } = run_beach_crash(home.path(), &words);
    assert_eq!((code, err.as_str()), (0, ""), "{out}");
    assert_valid("crash-mixed", &out);
    assert!(summary(&out)["steps"].as_u64() > Some(30), "{out}");
}

/// An artifact whose failure does not reproduce is listed, its replay succeeds, and there is
/// nothing to minimize. An invalid artifact is rejected as a usage error.
#[test]
fn artifacts_are_listed_and_replayed() {
    let home = tempfile::tempdir().expect("a directory");
    let RunResult { code, out, .. } = run_beach_crash(home.path(), &["list"]);
    assert_eq!((code, out.as_str()), (1, ""));

    let artifact = r#"{"t":"artifact","version":1,"kind":"power","setup":{"seed":1,"strategy":0,
        "memtable_size":1500,"table_size":600,"manifest_size":700,"log_size":4096,
        "compressed":true,"steps":[{"do":"write","changes":[{"put":"a","size":700}],"sync":true}]},
        "crashes":[{"op":14,"data":"LoseAll","names":"LoseAll","seed":3}],
        "expected":"the first 1 batches at least","found":"0 batches"}"#;
    let name = "beach-crash-power-0123abcd.json";
    fs::write(home.path().join(name), artifact).expect("an artifact");

    let RunResult { code, out, .. } = run_beach_crash(home.path(), &["list"]);
    assert!(code == 0 && out.contains("power lost at operation 14"), "{out}");

    for (words, status, schema) in [
        (&["list", "--json"][..], 0, "crash-list"),
        (&["replay", name, "--json"], 0, "crash-replay"),
    ] {
        let RunResult { code, out, err, .. } = run_beach_crash(home.path(), words);
        assert_eq!((code, err.as_str()), (status, ""), "{out}");
        assert_valid(schema, &out);
    }

    assert_eq!(run_beach_crash(home.path(), &["minimize", name]).code, 1);

    fs::write(home.path().join("other"), "{}").expect("a file");
    for verb in ["replay", "minimize"] {
        let RunResult { code, out, err, .. } = run_beach_crash(home.path(), &[verb, "other"]);
        assert_eq!((code, out.as_str()), (2, ""), "{err}");
        assert!(err.contains("is not an artifact"), "{err}");
    }
}

/// `tests/evidence.json` records the main campaigns, and each recorded run ended with status 0.
#[test]
fn every_recorded_run_succeeded() {
    let root = std::path::Path::new(env!("CARGO_MANIFEST_DIR"));
    let runs = fs::read_to_string(root.join("tests/evidence.json")).expect("the runs");
    let runs: Value = serde_json::from_str(&runs).expect("JSON");
    let runs = runs.as_object().expect("runs by their names");

    for campaign in ["power", "faults", "damage", "bits", "run", "failpoints", "mutants"] {
        assert!(runs.contains_key(campaign), "{campaign} was not run");
    }

    for (name, run) in runs {
        assert_eq!(run["status"], 0, "{name}");
    }
}

/// A regression test that the repair campaign found and minimized. After a power failure, no
/// promise covered the manifest edit of an ingest, and the edit was then corrupted. The ingested
/// SSTable had its final name, yet the repair claimed that nothing was lost.
#[test]
fn repair_reports_a_table_that_the_manifest_does_not_list() {
    let artifact = r##"{"t":"artifact","version":1,"kind":"repair","setup":{"seed":492,"strategy":0,
        "memtable_size":1500,"table_size":600,"manifest_size":700,"log_size":4096,"compressed":true,"steps":[
        {"do":"ingest","changes":[{"put":"k7","size":40},{"del":"k4"},{"put":"k1","size":3},{"put":"k6","size":3}],"meanwhile":[]},
        {"do":"write","changes":[{"del":"k5"}],"sync":true},
        {"do":"ingest","changes":[{"del":"k4"},{"del":"k4"},{"put":"k0","size":300},{"del":"k1"}],
        "meanwhile":[{"put":"k3","size":3},{"put":"k1","size":3}]},{"do":"compact"}]},"expected":"","found":"","case":23}"##;
    let json = serde_json::from_str(artifact).expect("JSON");
    let artifact =
        beachdb::lab::campaigns::artifact::Artifact::from_json(&json).expect("an artifact");
    assert_eq!(artifact.replay(), Ok(()));
}

/// A regression test. After a power failure, no promise covered the manifest edit that added a WAL.
/// The edit and the store id in the WAL's header were then corrupted, and the repair silently left
/// out the WAL's records.
#[test]
fn repair_does_not_ignore_an_unlisted_wal_with_a_corrupt_header() {
    let artifact = r##"{"t":"artifact","version":1,"kind":"repair","setup":{"seed":19317,"strategy":2,
        "memtable_size":700,"table_size":600,"manifest_size":500,"log_size":4096,"compressed":false,"steps":[
        {"do":"write","changes":[{"put":"Āk1","size":1}],"sync":true},{"do":"flush"},
        {"do":"write","changes":[{"del":"k7","to":"k8"},{"put":"k6","size":300}],"sync":true},
        {"do":"write","changes":[{"put":"k2","size":300,"expires":2},{"put":"k4","size":300,"expires":3}],"sync":false}]},
        "expected":"","found":"","case":92}"##;
    let json = serde_json::from_str(artifact).expect("JSON");
    let artifact =
        beachdb::lab::campaigns::artifact::Artifact::from_json(&json).expect("an artifact");
    assert_eq!(artifact.replay(), Ok(()));
}

/// Without a footer and a manifest, an SSTable's id is derived from the checksums of its blocks. An
/// id derived from a single block would hide a flipped bit in that block.
#[test]
fn a_block_does_not_vouch_for_itself() {
    let artifact = r##"{"t":"artifact","version":1,"kind":"repair","setup":{"seed":207,"strategy":2,"memtable_size":1500,
        "table_size":600,"manifest_size":1048576,"log_size":4096,"compressed":false,"steps":[
        {"do":"ingest","changes":[{"put":"Āk1","size":3},{"del":"k7"},{"del":"k5"},{"put":"k3","size":3},{"put":"k2","size":300}],
        "meanwhile":[{"put":"k6","size":300},{"put":"k7","size":300}]},{"do":"write","changes":[{"del":"k5","to":"k8"}],"sync":true},
        {"do":"flush"}]},"expected":"","found":"","case":54}"##;
    let json = serde_json::from_str(artifact).expect("JSON");
    let artifact =
        beachdb::lab::campaigns::artifact::Artifact::from_json(&json).expect("an artifact");
    assert_eq!(artifact.replay(), Ok(()));
}

/// A second run in the same directory is rejected. It would otherwise report the earlier run's data
/// as a violation, or modify a user's store.
#[cfg(all(feature = "server", unix))]
#[test]
fn servers_are_killed_only_in_an_empty_directory() {
    let home = tempfile::tempdir().expect("a directory");
    let status =
        || run_beach_crash(home.path(), &["server", "--dir", "store", "--cycles", "2"]).code;
    assert_eq!([status(), status()], [0, 2]);
}

/// The script stands in for a server that forgets what it has acknowledged since its previous start.
#[cfg(all(feature = "server", unix))]
#[test]
fn a_server_that_loses_acknowledged_writes_fails_its_campaign() {
    let home = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a directory");
    let install = r#"
        ln "$(command -v beach-crash)" .
        cat > beach-server << END
#!/bin/sh
if [ -e earlier ]; then
    rm -r d/n1 && cp -R earlier d/n1
elif [ -e d/n1 ]; then
    rm -f d/n1/SOCKET && cp -R d/n1 earlier
fi
exec "$(command -v beach-server)" "\$@"
END
        chmod +x beach-server
        exec ./beach-crash server --dir d --cycles 100000"#;
    let mut shell = crate::support::process::Command::new("sh");
    let output = shell.current_dir(home.path()).args(["-ec", install]).output().expect("it runs");
    let err = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(7) && err.contains("linearizable"), "{output:?}");
}
