//! The commands and options that scripts need. Each runs with and without a server.

use serde_json::Value;

use crate::support::process::Command;
use crate::support::{RunResult, TestDir, bare};

/// A put of the key `old` with a tag and an expiry time.
const TAGGED: &str = r#"{"op":"put","key":"old","value":"1","tag":7,"expires_ms":9999999999999}"#;

/// Runs `test` on a store with these pairs, and again on one that a server has open.
fn with_and_without_a_server(pairs: &[(&str, &str)], test: impl Fn(&TestDir)) {
    test(&TestDir::with(pairs));
    let place = TestDir::with(pairs);
    let mut server =
        place.start(&["serve", "--json", "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0"]);
    assert!(server.read_line().contains("listening"));
    test(&place);
}

/// The first entry with this prefix, including its attributes.
fn entry(place: &TestDir, prefix: &str) -> Value {
    place.run(["scan", "--json", "--prefix", prefix]).expect(0).objects().swap_remove(0)
}

/// Runs the command that a range delete has printed, in a shell.
fn undo(deleted: &RunResult) {
    let line = deleted.err.lines().last().expect("a command");
    let mut shell = Command::new("bash");
    shell.args(["-o", "pipefail", "-c", line]);
    RunResult::of(&mut shell).expect(0);
}

#[test]
fn rename_keeps_the_value_the_ttl_and_the_tag() {
    with_and_without_a_server(&[("new", "taken")], |place| {
        place.feed(&["apply"], TAGGED).expect(0);
        let mut expected = entry(place, "old");
        place.run(["rename", "absent", "new"]).expect(1).stderr_has("not found: absent");
        place
            .run(["rename", "--if-absent", "old", "new"])
            .expect(1)
            .stderr_has("new already exists");
        place.run(["rename", "old", "old"]).expect(0);
        place.run(["rename", "--if-absent", "old", "old"]).expect(1);
        place.run(["scan"]).expect(0).prints("new\ttaken\nold\t1\n");
        place.run(["rename", "old", "new"]).expect(0).prints("").quietly();
        expected["key"] = "new".into();
        assert_eq!(entry(place, "new"), expected);
        place.run(["rename", "--if-absent", "--", "new", "-x"]).expect(0);
        place.run(["scan"]).expect(0).prints("-x\t1\n");
        place.run(["--in", "nobody", "rename", "--", "-x", "y"]).expect(1);
    });
}

#[test]
fn expire_sets_and_removes_a_ttl_and_accepts_what_ttl_prints() {
    with_and_without_a_server(&[("a", "1")], |place| {
        place.feed(&["apply"], TAGGED).expect(0);
        place.run(["expire", "a", "1h"]).expect(0).prints("").quietly();
        let left = place.run(["ttl", "a"]).expect(0);
        place.run(["expire", "old", left.text().trim()]).expect(0);
        assert!(entry(place, "old")["expires_ms"].as_u64().expect("a TTL") < 9_999_999_999_999);
        for _ in 0..2 {
            place.run(["expire", "old", "never"]).expect(0);
        }
        let old = entry(place, "old");
        assert!(old["expires_ms"].is_null() && old["tag"] == 7 && old["value"] == "1", "{old}");
        place.run(["expire", "a", "soon"]).expect(2);
        place.run(["expire", "a", "0s"]).expect(0);
        for time in ["1h", "never"] {
            place.run(["expire", "a", time]).expect(1).stderr_has("not found: a");
        }
    });
}

#[test]
fn get_prints_the_default_for_each_absent_key() {
    with_and_without_a_server(&[("a", "1"), ("b", "2")], |place| {
        place
            .run(["get", "--default", "-1", "a", "no", "b"])
            .expect(0)
            .prints("1\n-1\n2\n")
            .quietly();
        place.run(["get", "--default", "", "no"]).expect(0).prints("\n");
        let objects = place.run(["get", "--json", "--default", "x", "no"]).expect(0).objects();
        assert!(objects[0]["is_default"] == true && objects[1]["absent"] == 1, "{objects:?}");
    });
}

#[test]
fn a_default_works_before_the_first_write_but_hides_no_error() {
    let place = TestDir::new();
    let get = || place.run(["get", "--default", "0", "a", "b"]);
    get().expect(0).prints("0\n0\n").quietly();
    assert!(!place.db().exists());
    place.run(["get", "--no-create", "--default", "0", "a"]).expect(5);
    place.file("db", "a file");
    get().expect(5).prints("");
    std::fs::remove_file(place.db()).expect("a file");
    std::fs::create_dir(place.db()).expect("a directory");
    // Another process has begun to create the store.
    place.file("db/LOCK", "");
    get().expect(0).prints("0\n0\n");
    let notes = place.file("db/notes.txt", "");
    get().expect(5).prints("");
    std::fs::remove_file(notes).expect("a file");
    place.run(["put", "a", "1"]).expect(0);
    std::fs::remove_file(place.path("db/CURRENT")).expect("a file");
    get().expect(3).prints("");
}

#[test]
fn scan_prints_only_values() {
    with_and_without_a_server(&[("a", "1\t2"), ("b", "3")], |place| {
        place.run(["scan", "--values-only"]).expect(0).prints("1\t2\n3\n");
        place.run(["scan", "--values-only", "-0"]).expect(0).prints("1\t2\x003\0");
        let objects = place.run(["scan", "--values-only", "--json"]).expect(0).objects();
        assert!(objects[1]["key"].is_null() && objects[1]["value"] == "3", "{objects:?}");
        place.run(["scan", "--values-only", "--keys-only"]).expect(2);
    });
}

/// Loads the dump that these arguments produce into a new store.
fn copy_of(dump: &mut Command) -> TestDir {
    let copy = TestDir::new();
    copy.feed(&["load", "-"], RunResult::of(dump).expect(0).bytes).expect(0);
    copy
}

#[test]
fn a_dump_of_a_prefix_or_range_can_be_loaded() {
    with_and_without_a_server(&[("a", "1"), ("b1", "2"), ("b2", "3"), ("c", "4")], |place| {
        place.run(["--in", "users", "put", "b3", "5"]).expect(0);
        for (selection, keys, keyspaces) in [
            (&["--prefix", "b"][..], "b1\nb2\n", "default\nusers\n"),
            (&["--match", "b?"], "b1\nb2\n", "default\nusers\n"),
            (&["--from", "a", "--to", "b2"], "a\nb1\n", "default\n"),
            (&["--in", "users", "--prefix", "b"], "b3\n", "default\n"),
        ] {
            let copy = copy_of(place.beach().arg("dump").args(selection));
            copy.run(["scan", "--keys-only"]).expect(0).prints(keys);
            copy.run(["keyspaces"]).expect(0).prints(keyspaces);
        }
    });
}

#[test]
fn the_reading_options_work_on_a_foreign_store() {
    let beach = |words: &[&str]| {
        let mut command = bare();
        let store = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/rocksdb/families");
        command.args(["--db", store]).args(words);
        command
    };
    let run = |words: &[&str]| RunResult::of(&mut beach(words)).expect(0);
    run(&["get", "--default", "none", "k00000", "absent"]).prints("third\nnone\n");
    run(&["scan", "--values-only", "--prefix", "k00000"]).prints("third\n");
    let copy = copy_of(&mut beach(&["dump", "--trust-comparator", "--prefix", "k00000"]));
    copy.run(["scan"]).expect(0).prints("k00000\tthird\n");
}

#[test]
fn del_deletes_and_counts_the_keys_that_match() {
    with_and_without_a_server(&[("a:1:old", ""), ("a:2:new", ""), ("a:3:old", "")], |place| {
        place.run(["--in", "users", "put", "a:4:old", ""]).expect(0);
        place.run(["del", "--match", ""]).expect(2).stderr_has("is empty");
        place.run(["del", "--match", "*", "--prefix", "b"]).expect(2);
        place.run(["del", "--match", "a:*:old"]).expect(0).prints("").stderr_has("deleted 2 keys");
        place.run(["del", "--match", "*old"]).expect(0).stderr_has("deleted 0 keys");
        place.run(["--in", "nobody", "del", "--match", "*"]).expect(0).stderr_has("no keyspace");
        place.run(["--in", "users", "del", "--match", "*"]).expect(0).stderr_has("deleted 1 key;");
        place.run(["scan", "--keys-only"]).expect(0).prints("a:2:new\n");
    });
}

/// A key outside the range is written between the delete and the undo, and must keep its value.
#[test]
fn the_printed_command_undoes_a_range_delete_and_nothing_else() {
    let pairs = [("-q1", "1"), ("a\\b", "2"), ("it's $x", "3"), ("m\n1", "4"), ("z", "5")];
    with_and_without_a_server(&pairs, |place| {
        place.run(["--in", "users", "put", "ada", "6"]).expect(0);

        for (selection, said) in [
            (&["--prefix=-q"][..], "with the prefix \"-q\""),
            (&["--prefix", "it's $"], "with the prefix \"it's $\""),
            (&["--from", "a\\", "--to", "m\n2"], r#"from "a\\" and before "m\n2""#),
            (&["--to", "b"], "all keys before \"b\""),
            (&["--in", "users", "--from", "a"], "in the keyspace users"),
        ] {
            let dump = || place.run(["dump"]).expect(0).bytes;
            place.run(["put", "z", "after"]).expect(0);
            let expected = dump();
            place.run(["put", "z", "before"]).expect(0);

            let deleted = RunResult::of(place.beach().arg("del").args(selection));
            let deleted = deleted.expect(0).prints("").stderr_has(said);
            place.run(["put", "z", "after"]).expect(0);
            assert_ne!(dump(), expected, "{selection:?}");

            undo(&deleted);
            assert_eq!(dump(), expected, "{}", deleted.err);
        }

        let deleted = place.run(["del", "--from", "b", "--to", "a"]).expect(0);
        assert!(!deleted.err.contains("rewind"), "{}", deleted.err);
    });
}

#[test]
fn incr_works_without_fsync() {
    with_and_without_a_server(&[("n", "1")], |place| {
        place.run(["incr", "--no-sync", "n", "-3"]).expect(0).prints("-2\n");
        place.run(["get", "n"]).expect(0).prints("-2\n");
    });
}
