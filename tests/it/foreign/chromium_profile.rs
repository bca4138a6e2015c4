//! Reads a profile that Chromium writes during the test. `tests/clients/profile-page.mjs` stores the
//! data, and reports the JSON that it expects for each record.
#![allow(clippy::disallowed_methods, reason = "this test reads the browser's blob files")]

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use serde_json::{Value, json};

use crate::server::web_ui::visit;
use crate::support::process::Command;

/// One test covers the whole profile, because starting the browser takes most of the time.
#[test]
fn a_new_profile_is_read_as_the_page_stored_it() {
    let home = tempfile::tempdir().unwrap();
    let Some(stored) = visit("writeProfile", "", home.path()) else { return };
    let profile = home.path().join("profile/Default");
    let db = profile.join(format!("IndexedDB/http_127.0.0.1_{}.indexeddb.leveldb", stored["port"]));

    // Chromium must have used both forms of a large value: a file (1), and Snappy in place (2).
    let rows = beach(&db, "scan --enc hex --values-only");
    for wrapper in ["ff1101", "ff1102"] {
        assert!(rows.lines().any(|row| row.get(2..8) == Some(wrapper)), "no value has {wrapper}");
    }

    let expected = stored["records"].as_array().unwrap();
    let mut missing: BTreeMap<_, _> =
        expected.iter().map(|it| (identity(it), &it["value"])).collect();
    assert!(missing.len() > 3000);
    for mut record in records(&db, "scan --records --json") {
        inline_blobs(&mut record["value"]);
        let identity = identity(&record);
        assert_eq!(Some(&record["value"]), missing.remove(&identity), "{identity}");
    }
    assert!(missing.is_empty(), "records are missing: {:?}", missing.keys());

    // Each of the two databases has a tombstone and the value that it hides.
    let versions = records(&db, "find deleted --records --json");
    let values: Value = versions.iter().map(|version| version["value"].clone()).collect();
    assert_eq!(values, json!([null, {"text": "удалено"}, null, {"text": "удалено"}]));

    // Chromium deletes the session when it exits, but the items remain in the WAL.
    let session =
        beach(&profile.join("Session Storage"), "find --match map-* --values --decode chromium");
    for (name, value) in stored["session"].as_object().unwrap() {
        let has_item = |line: &str| line.contains(name) && line.contains(value.as_str().unwrap());
        assert!(session.lines().any(has_item), "{name} is missing from {session}");
    }
}

/// Runs a command that must succeed, and returns its output.
fn beach(db: &Path, line: &str) -> String {
    let mut command = Command::new("beach");
    let result = command.env("BEACH_DB", db).args(line.split(' ')).assert().success();
    String::from_utf8_lossy(&result.get_output().stdout).into_owned()
}

fn records(db: &Path, line: &str) -> Vec<Value> {
    let parse = |line| serde_json::from_str::<Value>(line).expect("a line of JSON");
    let output = beach(db, line);
    output.lines().map(parse).filter(|line| line["t"] == "record").collect()
}

fn identity(record: &Value) -> String {
    format!("{} {} {}", record["database"], record["store"], record["key"])
}

/// Replaces the `path` of each blob by the `content` of that file.
fn inline_blobs(value: &mut Value) {
    let is_blob = matches!(value["$type"].as_str(), Some("Blob" | "File"));
    match value {
        Value::Object(fields) if is_blob => {
            let path = fields.remove("path").expect("a blob has a path");
            let content = fs::read_to_string(path.as_str().expect("a path is text"));
            fields.insert("content".into(), content.expect("the blob's file exists").into());
        }
        Value::Object(fields) => {
            for field in fields.values_mut() {
                inline_blobs(field);
            }
        }
        Value::Array(members) => {
            for member in members {
                inline_blobs(member);
            }
        }
        _ => {}
    }
}
