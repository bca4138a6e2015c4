//! The `--json` output of every command, checked line by line against its schema.

use std::collections::BTreeSet;
use std::process::Output;

use serde_json::Value;

use crate::cli::schema::{assert_valid, schemas};
use crate::support::process::Command;
use crate::support::{BEACH, RunResult, TestDir, bare, operation};

/// Checks the output against the command's schema.
fn valid(verb: &str, ran: &RunResult) {
    assert_valid(verb, std::str::from_utf8(&ran.bytes).expect("UTF-8"));
}

fn kinds(objects: &[Value]) -> Vec<&str> {
    objects.iter().map(|object| object["t"].as_str().expect("a kind")).collect()
}

/// Checks the kinds of objects that each command prints. Each line is an object, and the last is a
/// summary marked as complete.
#[test]
fn every_command_prints_objects_and_a_summary() {
    let place = TestDir::new();
    let apply = [operation("a", "1"), operation("b", "2"), operation("c", "3")].concat();
    let [copy, backups, restored] = ["copy", "backups", "restored"].map(|name| place.path(name));
    let [copy, backups, restored] =
        [&copy, &backups, &restored].map(|path| path.to_str().expect("text"));

    let run = |words: &[&str], input: &str, code: i32, expected: &[&str]| {
        let line: Vec<&str> = words.iter().copied().chain(["--json"]).collect();
        let ran = place.feed(&line, input).expect(code);
        valid(words[0], &ran);
        let objects = ran.objects();
        assert_eq!(kinds(&objects), expected, "{words:?}");
        objects
    };

    run(&["put", "k", "v"], "", 0, &["summary"]);
    let refused = run(&["put", "k", "w", "--if-absent"], "", 1, &["summary"]);
    assert_eq!(refused[0]["written"], false);
    let sum = run(&["incr", "n", "7"], "", 0, &["summary"]);
    assert_eq!(sum[0]["value"], 7);
    run(&["del", "n"], "", 0, &["summary"]);

    run(&["ttl", "k"], "", 0, &["summary"]);
    run(&["ttl", "no"], "", 1, &["absent", "summary"]);
    run(&["keyspaces"], "", 0, &["keyspace", "summary"]);
    run(&["changes", "--since", "now"], "", 0, &["op", "summary"]);

    run(&["apply"], &apply, 0, &["summary"]);
    run(&["apply", "--ack", "--batch", "2"], &apply, 0, &["ack", "ack", "summary"]);
    run(&["del", "k"], "", 0, &["summary"]);

    let got = run(&["get", "a", "no", "b"], "", 1, &["value", "absent", "value", "summary"]);
    assert_eq!((&got[0]["key"], &got[0]["value"]), (&"a".into(), &"1".into()));
    assert_eq!((&got[3]["found"], &got[3]["absent"]), (&2.into(), &1.into()));
    run(&["scan"], "", 0, &["entry", "entry", "entry", "summary"]);
    run(&["scan", "--keys-only", "--limit", "1"], "", 0, &["entry", "summary"]);
    run(&["scan", "--delimiter", "a", "--limit", "1"], "", 0, &["folder", "summary"]);
    let count = run(&["scan", "--count"], "", 0, &["summary"]);
    assert_eq!(count[0]["records"], 3);

    run(&["lsm"], "", 0, &["summary"]);
    run(&["flush"], "", 0, &["summary"]);
    run(&["checkpoint", copy], "", 0, &["summary"]);
    run(&["backup", backups], "", 0, &["summary"]);
    run(&["restore", backups, "--db", restored], "", 0, &["summary"]);

    run(&["lsm"], "", 0, &["level", "table", "summary"]);
    run(&["lsm", "--to", "a"], "", 0, &["level", "summary"]);
    run(&["compact"], "", 0, &["summary"]);
    run(&["stats"], "", 0, &["summary"]);

    run(&["dump"], "", 0, &["dump", "entry", "entry", "entry", "summary"]);
    run(&["load", "-"], "x\ty\n", 0, &["summary"]);
    run(&["load", "--sorted", "-"], "x\ty\n", 0, &["summary"]);
    run(&["load", "--lenient", "-"], "x\ty\nz\n", 6, &["skipped", "summary"]);

    run(&["man"], "", 0, &["page", "summary"]);
    run(&["completions", "bash"], "", 0, &["page", "summary"]);
}

/// Identifies a field in `docs/json` by its schema, its object's kind and its name.
type Field = (String, String, String);

/// Commands that need unusual stores or several servers to print all their fields. The `inspect`
/// and `cluster` tests check their output against the schemas.
const INSPECTING: [&str; 9] =
    ["check", "cluster", "diff", "du", "explain-get", "find", "repair", "rewind", "stats-watch"];

/// The fields in the schemas of the program `beach`.
fn documented() -> BTreeSet<Field> {
    let mut found = BTreeSet::new();
    for (verb, schema) in schemas() {
        if !schema["title"].as_str().expect("a title").starts_with("beach ") {
            continue;
        }
        for (kind, definition) in schema["$defs"].as_object().expect("kinds") {
            let names = definition["properties"].as_object().expect("fields").keys();
            found.extend(names.map(|name| (verb.clone(), kind.clone(), name.clone())));
        }
    }
    found
}

/// Validates the output against the command's schema, and returns the fields that it contains.
fn fields(verb: &str, ran: &RunResult) -> BTreeSet<Field> {
    valid(verb, ran);
    let mut found = BTreeSet::new();
    for object in ran.objects() {
        let kind = object["t"].as_str().expect("a kind");
        let names = object.as_object().expect("an object").keys();
        found.extend(names.map(|name| (verb.to_owned(), kind.to_owned(), name.clone())));
    }
    found
}

/// Runs each command so that it prints every field it can, including those for binary data. Each
/// printed field must be in the command's schema, and each field of the schema must be printed.
#[test]
fn every_field_is_documented_and_every_documented_field_is_printed() {
    let place = TestDir::new();
    let mut seen = BTreeSet::new();
    let mut run = |words: &[&str], input: &str| {
        let line: Vec<&str> = words.iter().copied().chain(["--json"]).collect();
        let ran = place.feed(&line, input);
        assert!(matches!(ran.code, 0 | 1 | 6), "{words:?}: {}", ran.err);
        seen.extend(fields(words[0], &ran));
    };
    run(&["put", "\\xff", "\\xff", "--enc", "escape"], "");
    run(&["put", "a", "1", "--if-absent"], "");
    run(&["incr", "n"], "");
    run(&["del", "--dry-run", "a", "\\xff", "--enc", "escape"], "");
    run(&["flush"], "");
    run(&["apply", "--ack", "--batch", "1"], &operation("b", "2"));
    let expiring = r#"{"op":"put","key":"t","value":"1","tag":7,"expires_ms":9999999999999}"#;
    run(&["apply"], expiring);
    run(&["apply"], r#"{"op":"expect","key":"t","absent":true}"#);
    run(&["apply"], r#"{"op":"incr","key":"n"}"#);
    run(&["apply"], r#"{"op":"append","prefix":"log:","value":""}"#);
    run(&["apply"], r#"{"op":"expect","key_b64":"/w==","absent":true}"#);
    run(&["apply"], r#"{"op":"append","prefix_b64":"+g==","value":""}"#);
    run(&["put", "t", "1", "--in", "users"], "");
    run(&["load", "--lenient", "-"], "x\tw\nx\ty\nz\n");
    run(&["flush"], "");
    run(&["put", "\\xfe", "\\xff", "--enc", "escape"], "");
    run(&["flush"], "");
    run(&["get", "a", "no", "t", "\\xff", "\\xfd", "--enc", "escape"], "");
    run(&["exists", "a", "no", "\\xfd", "--enc", "escape"], "");
    run(&["get", "a", "--decode", "json"], "");
    run(&["scan", "--decode", "json"], "");
    for delimiter in ["61", "fe"] {
        run(&["scan", "--delimiter", delimiter, "--enc", "hex"], "");
    }
    for verb in ["scan", "dump", "lsm", "stats", "keyspaces", "man"] {
        run(&[verb], "");
    }
    for key in ["t", "no", "\\xfd"] {
        run(&["ttl", key, "--enc", "escape"], "");
        run(&["expire", key, "1h", "--enc", "escape"], "");
        run(&["rename", key, key, "--enc", "escape"], "");
    }
    run(&["get", "no", "--default", "0"], "");
    run(&["del", "--match", "no*"], "");
    let fixture = |name| format!("{}/fixtures/{name}", env!("CARGO_MANIFEST_DIR"));
    let (rocks, browser) = (fixture("rocksdb/families"), fixture("leveldb/chromium"));
    run(&["scan", "--db", &rocks, "--merge-operator=none"], "");
    run(&["scan", "--db", &browser, "--decode", "chromium"], "");
    run(&["scan", "--db", &fixture("leveldb/indexeddb/chat.leveldb"), "--records"], "");
    let note = "_http://127.0.0.1:8571\\x00\\x01note1";
    run(&["get", note, "--enc", "escape", "--db", &browser, "--decode", "chromium"], "");
    run(&["get", "m00000", "m00001", "--db", &rocks, "--decode=json", "--merge-operator=none"], "");
    run(&["keyspaces", "--drop", "users"], "");
    run(&["apply"], r#"{"op":"del_range","from":"y","to":"z"}"#);
    run(&["apply"], r#"{"op":"del_range","from_b64":"/A==","to_b64":"/Q=="}"#);
    run(&["changes"], "");
    // The change feed's initial copy of a store of this size comes in several chunks.
    let large = TestDir::with(&[("a", &"v".repeat(1 << 20)), ("b", "")]);
    large.run(["flush"]).expect(0);
    run(&["changes", "--db", large.db().to_str().expect("text")], "");
    run(&["lsm", "--from", "b"], "");
    run(&["del", "a"], "");
    run(&["del", "a", "--if-equals", "1"], "");
    run(&["checkpoint", place.path("copy").to_str().expect("text")], "");
    run(&["apply"], r#"{"op":"put_if_absent","key":"new","value":""}"#);
    run(&["load", "--if-absent"], "new\t1\n");
    run(&["checkpoint", place.path("past").to_str().expect("text"), "--to-seq", "1"], "");
    let [backups, restored] = ["backups", "restored"].map(|name| place.path(name));
    let backups = backups.to_str().expect("text");
    run(&["backup", backups], "");
    run(&["restore", backups, "--db", restored.to_str().expect("text")], "");
    run(&["compact"], "");
    run(&["config", "strategy=leveled", "memtable=1M"], "");
    run(&["config"], "");
    run(&["completions", "bash"], "");
    run(&["user", place.path("users").to_str().expect("text"), "alice"], "");
    run(&["cert", place.path("tls").to_str().expect("text")], "");
    run(&["explain"], "");
    run(&["explain", "BW002"], "");
    for key in ["ff", "61"] {
        let other = TestDir::new();
        other.run(["put", "--enc", "hex", key, "ff"]).expect(0);
        other.run(["flush"]).expect(0);
        seen.extend(fields("lsm", &other.run(["lsm", "--json"]).expect(0)));
        let merged = other.run(["compact", "--level", "0", "--json"]).expect(0);
        seen.extend(fields("compact-step", &merged));

        other.run(["del", "--prefix", "range"]).expect(0);
        other.run(["flush"]).expect(0);
        seen.extend(fields("lsm", &other.run(["lsm", "--json"]).expect(0)));
        other.run(["compact"]).expect(0);
        seen.extend(fields("compact-step", &other.run(["compact", "--step", "--json"]).expect(1)));
    }
    let tour = RunResult::of(bare().args(["tour", "--json"])).expect(0);
    seen.extend(fields("tour", &tour));

    let mut bench = ["bench", "fillseq", "stats", "--num", "500", "--json"].to_vec();
    let first = RunResult::of(bare().args(&bench)).expect(0);
    let file = place.file("before", &first.bytes);
    bench.extend(["--compare", file.to_str().expect("a path in UTF-8"), "--memtable", "9k"]);
    let second = RunResult::of(bare().args(&bench)).expect(0);
    seen.extend(fields("bench", &second));

    // Run a server, put it under load, and stop it.
    let mut served = Command::new(BEACH);
    served
        .args(["serve", "--json", "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0", "--db"])
        .arg(place.path("served"));
    let mut server = served.stdout(std::process::Stdio::piped()).spawn().expect("it starts");
    let mut output = std::io::BufReader::new(server.stdout.take().expect("its output"));
    let mut line = String::new();
    std::io::BufRead::read_line(&mut output, &mut line).expect("a line");
    let said: serde_json::Value = serde_json::from_str(&line).expect("JSON");
    let address = said["address"].as_str().expect("an address");
    let load = ["bench", "--json", "--ops", "500", "--server", address];
    let load = RunResult::of(bare().args(load)).expect(0);
    seen.extend(fields("bench-server", &load));
    server.signal(rustix::process::Signal::TERM);
    std::io::Read::read_to_string(&mut output, &mut line).expect("the rest");
    let status = server.wait().expect("an end");
    assert!(status.success());
    let served = RunResult::from(Output { status, stdout: line.into_bytes(), stderr: Vec::new() });
    seen.extend(fields("serve", &served));
    let checked = place.run(["serve", "--check-config", "--json"]).expect(0);
    seen.extend(fields("serve", &checked));

    let is_due = |(verb, kind, name): &&Field| match (verb.as_str(), kind.as_str()) {
        // The merge operands in this fixture are text, and have no base value.
        ("get", "base") => false,
        ("get", "operand") | ("tour", "table") => !name.ends_with("_b64"),
        // These need a cluster's Raft log, or the dump tools.
        ("scan", "proposed") | ("tour", "output") => false,
        // The tests of browser storage print this field.
        ("scan", _) if name == "undecoded" => false,
        // The tests of clusters print these fields.
        _ if name == "stale" || name == "raft" => false,
        (verb, _) => name != "engine" && !INSPECTING.contains(&verb),
    };
    let documented = documented();
    assert!(documented.len() > 500, "{}", documented.len());
    let unseen: Vec<_> = documented.difference(&seen).filter(is_due).collect();
    assert!(unseen.is_empty(), "never printed: {unseen:?}");
}

/// Bytes that are valid text appear as text, all others in base64, in input and output, for keys and values.
#[test]
fn bytes_round_trip_as_text_or_base64() {
    let place = TestDir::new();
    place.run(["put", "--enc", "hex", "ff00", "80"]).expect(0);
    place.run(["put", "--enc", "hex", "0a22", "e282ac"]).expect(0);
    let objects = place.run(["scan", "--json"]).expect(0).objects();
    assert_eq!((&objects[0]["key"], &objects[0]["value"]), (&"\n\"".into(), &"€".into()));
    assert_eq!(
        (&objects[1]["key_b64"], &objects[1]["value_b64"]),
        (&"/wA=".into(), &"gA==".into())
    );
    let copy = TestDir::new();
    copy.feed(&["load", "-"], place.run(["dump", "--json"]).expect(0).bytes).expect(0);
    let scanned = place.run(["scan", "--enc", "hex"]).expect(0);
    copy.run(["scan", "--enc", "hex"]).expect(0).prints(&scanned.bytes);
}

/// A failed command prints no summary, which marks its output as truncated.
#[test]
fn a_failed_command_has_no_summary() {
    let place = TestDir::new();
    for words in [&["get", "k", "--json"][..], &["scan", "--json"], &["get", "", "--json"]] {
        let ran = place.run(words);
        assert!(ran.code >= 2);
        ran.prints("").stderr_has("error: ");
    }
    place.feed(&["apply", "--json"], "nonsense").expect(2).prints("");
    place.run(["get", "k", "--json", "--raw"]).expect(2).prints("");
    place.run(["dump", "--json", "--format", "csv"]).expect(2).prints("");
}

/// Checks the statistics of a store with a known history.
#[test]
fn the_numbers_of_lsm_and_stats_add_up() {
    let place = TestDir::with(&[("a", "1"), ("b", "22")]);
    let empty = place.run(["stats", "--json"]).expect(0).objects();
    assert_eq!((&empty[0]["tables"], &empty[0]["write_amplification"]), (&0.into(), &Value::Null));
    assert_eq!(empty[0]["memtable_entries"], 2);

    for _ in 0..2 {
        place.run(["flush"]).expect(0);
        place.run(["put", "a", "3"]).expect(0);
    }
    place.run(["del", "b"]).expect(0);
    place.run(["flush"]).expect(0);

    let stats = place.run(["stats", "--json"]).expect(0).objects().remove(0);
    let tree = place.run(["lsm", "--json"]).expect(0).objects();
    let (summary, before) = tree.split_last().expect("a summary");
    let of_kind = |kind: &str| before.iter().filter(|it| it["t"] == kind).collect::<Vec<_>>();
    let (levels, tables) = (of_kind("level"), of_kind("table"));

    assert_eq!((levels.len(), &levels[0]["runs"], &levels[0]["tables"]), (1, &3.into(), &3.into()));
    for name in ["bytes", "raw_bytes", "entries", "tombstones"] {
        assert_eq!(levels[0][name], summary[name], "{name}");
    }
    assert_eq!((tables.len(), &stats["tables"], &summary["tables"]), (3, &3.into(), &3.into()));

    let sum =
        |name: &str| tables.iter().map(|table| table[name].as_u64().expect(name)).sum::<u64>();
    // Keys and values: a1 b22 and a3, the later a3, and the tombstone's key.
    assert_eq!(sum("raw_bytes"), 2 + 3 + 2 + 2 + 1);
    assert_eq!(stats["flushed_user_bytes"], sum("raw_bytes"));
    assert_eq!(
        (&stats["table_bytes"], &summary["bytes"]),
        (&sum("bytes").into(), &sum("bytes").into())
    );
    assert_eq!((&stats["tombstones"], sum("tombstones")), (&1.into(), 1));
    assert_eq!((&stats["last_seq"], &stats["flushes"]), (&5.into(), &3.into()));

    let rounded = |ratio: f64| (ratio * 100.0).round() / 100.0;
    let write = sum("bytes") as f64 / sum("raw_bytes") as f64;
    assert_eq!(stats["write_amplification"].as_f64(), Some(rounded(write)));

    let largest = tables.iter().filter_map(|table| table["bytes"].as_u64()).max().expect("one");
    // The estimate assumes that the tombstone deletes one of the two entries of the largest
    // SSTable.
    let space = sum("bytes") as f64 / (largest / 2) as f64;
    assert_eq!(summary["space_amplification_estimate"].as_f64(), Some(rounded(space)));
    assert_eq!(summary["read_amplification"], 3);
}
