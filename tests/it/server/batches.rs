//! A batch has the same effect with a local `beach apply`, with `apply` through a server, and with
//! `POST /v1/batch`.

use std::path::Path;

use beachdb::runtime::random::SplitMix64;
use serde_json::{Value, json};

use super::http::{HTTP, http_call};
use super::served;
use crate::server::beach;
use crate::support::{RunResult, by_tier};

/// Generates a random operation. There are few keys and values, so that conditions often hold and
/// ranges often cover keys.
fn operation(random: &mut SplitMix64, is_first: bool) -> Value {
    let mut pick = |choices: &[&'static str]| choices[random.below(choices.len() as u64) as usize];
    let keys = ["", "a", "b", "c", "log:", "z"];
    let (key, other, value) = (pick(&keys), pick(&keys), pick(&["", "1", "-7", "text"]));
    let kinds = [
        "put", "put", "put", "tagged", "expired", "append", "incr", "del", "range", "tail", "head",
    ];

    let kind = match pick(&["expect", "absent", "typo", "", "", "", "", "", ""]) {
        kind if is_first && !kind.is_empty() => kind,
        _ => pick(&kinds),
    };

    let mut operation = match kind {
        "put" => json!({"op": "put", "key": key, "value": value}),
        "tagged" => json!({"op": "put", "key": key, "value": value, "tag": 3, "expires_ms": 4e12}),
        "expired" => json!({"op": "put", "key": key, "value": value, "expires_ms": 0}),
        "append" => json!({"op": "append", "prefix": "log:", "value": value}),
        "incr" => json!({"op": "incr", "key": key, "by": 2}),
        "del" => json!({"op": "del", "key": key}),
        "range" => json!({"op": "del_range", "from": key, "to": other}),
        "tail" => json!({"op": "del_range", "from": key}),
        "head" => json!({"op": "del_range", "to": key}),
        "expect" => json!({"op": "expect", "key": key, "value": value}),
        "absent" => json!({"op": "expect", "key": key, "absent": true}),
        _ => json!({"op": "del_range", "from": key, "end": other}),
    };

    if let name @ ("users" | "c#" | "#9" | "1") = pick(&["users", "c#", "#9", "1", "", "", "", ""])
    {
        operation["keyspace"] = name.into();
    }
    operation
}

/// Returns the sorted records of all keyspaces except the server's internal one.
fn contents(dir: &Path) -> Vec<String> {
    let RunResult { code: status, out: dump, err: errors, .. } = beach(dir, &["dump"]);
    assert_eq!(status, 0, "{errors}");
    let is_record = |line: &&str| line.contains("\"entry\"") && !line.contains("beach server");
    let mut records: Vec<String> = dump.lines().filter(is_record).map(str::to_owned).collect();
    records.sort();
    records
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn random_batches_have_the_same_effect_on_every_path() {
    let ((by_socket, _server), (by_http, server)) = (served(&[]), served(HTTP));
    let (alone, file) = (by_socket.path().join("alone"), by_socket.path().join("batch"));
    let (by_socket, by_http) = (by_socket.path().join("sand"), by_http.path().join("sand"));
    assert_eq!(beach(&alone, &["apply", "/dev/null"]).code, 0);

    let (mut random, mut seen) = (SplitMix64::new(52), [0; 3]);
    for _ in 0..by_tier(40, 200) {
        let lines =
            (0..=random.below(5)).map(|at| format!("{}\n", operation(&mut random, at == 0)));
        let batch = lines.collect::<String>() + "{\"op\":\"commit\"}\n";
        std::fs::write(&file, &batch).expect("a file");

        let words = ["apply", "-q", "--require-commit", file.to_str().expect("text")];
        let ran = beach(&alone, &words);
        assert_eq!(beach(&by_socket, &words), ran, "{batch}");
        let RunResult { code: status, out: printed, .. } = ran;

        let answer = http_call(&server, "POST /v1/batch", &batch);
        assert_eq!(answer.status, [200, 412, 400][status as usize], "{batch}{}", answer.body);
        if status == 0 {
            let body: Value = serde_json::from_str(&answer.body).expect("JSON");
            let results = body["results"].as_array().into_iter().flatten();
            let shown =
                |it: &Value| it["key"].as_str().map_or(it["value"].to_string(), str::to_owned);
            assert_eq!(results.map(|it| shown(it) + "\n").collect::<String>(), printed, "{batch}");
        }

        let expected = contents(&alone);
        assert_eq!(contents(&by_socket), expected, "{batch}");
        assert_eq!(contents(&by_http), expected, "{batch}");
        seen[status as usize] += 1;
    }

    assert!(!seen.contains(&0), "written, unmet and refused: {seen:?}");
}

/// Applies a change feed to a copy through the copy's server. The copy drops a dropped keyspace,
/// and continues the numbering of an append log whose entries were all deleted.
#[test]
fn a_change_feed_can_be_applied_through_a_server() {
    let (home, _server) = served(&[]);
    let [source, copy, file] = ["source", "sand", "lines"].map(|name| home.path().join(name));
    let run = |dir: &Path, words: &[&str], lines: &str| {
        std::fs::write(&file, lines).expect("a file");
        let RunResult { code: status, out, err: errors, .. } =
            beach(dir, &[words, &[file.to_str().expect("text")]].concat());
        assert_eq!(status, 0, "{errors}");
        out
    };

    let append = "{\"op\":\"append\",\"prefix\":\"log:\",\"value\":\"\",\"keyspace\":\"events\"}\n";
    run(&source, &["--in", "users", "load"], "ada\t1\n");
    run(&source, &["apply"], &append.repeat(3));
    assert_eq!(beach(&source, &["--in", "events", "del", "--prefix", "log:"]).code, 0);

    let first = beach(&source, &["changes"]).out;
    run(&copy, &["apply"], &first);

    let commit: Value =
        serde_json::from_str(first.lines().last().expect("a commit")).expect("JSON");
    assert_eq!(beach(&source, &["keyspaces", "--drop", "users"]).code, 0);
    assert_eq!(beach(&source, &["put", "later", "1"]).code, 0);
    let since = ["changes", "--since", commit["position"].as_str().expect("a position")];
    run(&copy, &["apply"], &beach(&source, &since).out);
    assert_eq!(contents(&copy), contents(&source));
    assert_eq!(run(&copy, &["apply"], append), "log:00000000000000000004\n");

    run(&copy, &["load"], "loaded\tthrough the server\n");
    assert_eq!(beach(&copy, &["get", "loaded"]).out, "through the server\n");
}
