//! Point-in-time recovery with `rewind`, and the earlier values and write times that `find` shows.

use crate::cli::schema::assert_valid;
use crate::support::TestDir;

fn last_seqno(place: &TestDir) -> String {
    place.run(["put", "--in", "other", "mark", "", "--json"]).objects()[0]["seq"].to_string()
}

/// A keyspace with a binary key, a TTL and a tag is dropped and then written to again. After the
/// rewind, the dump equals the original one.
#[test]
fn a_dropped_keyspace_comes_back_through_apply() {
    let place = TestDir::new();
    let before = concat!(
        r#"{"op":"put","key_b64":"/wA=","value_b64":"AP8="}"#,
        "\n",
        r#"{"op":"put","key":"seat","value":"ada","expires_ms":9999999999999,"tag":7}"#,
    );
    place.feed(&["--in", "users", "apply"], before).expect(0);
    let (seqno, dump) = (last_seqno(&place), place.run(["dump"]).bytes);
    place.run(["keyspaces", "--drop", "users"]).expect(0);
    place.run(["--in", "users", "put", "new", "1"]).expect(0);
    place.run(["flush"]).expect(0);

    let (words, picture) = (["--in", "users", "rewind", "--to-seq", &seqno], place.file_states());
    let ran = place.run(words).expect(0);
    assert_valid("rewind", place.run(words.iter().chain(&["--json"])).expect(0).text());
    assert_eq!(place.file_states(), picture);
    place.feed(&["apply"], &ran.bytes).expect(0);
    ran.stderr_has("2 puts, 1 delete");
    assert_eq!(place.run(["dump"]).bytes, dump);
    place.run(words).expect(0).prints("");
    place.run(["--in", "users", "rewind", "new", "--to", "1d"]).expect(0).prints("");
    let all = place.run(["--in", "users", "rewind", "seat", "--to", "1d"]).expect(0);
    all.prints("{\"op\":\"del\",\"keyspace\":\"users\",\"key\":\"seat\"}\n");
}

/// `b` was written between the backup and the target sequence number, and no file holds that value
/// any more.
#[test]
fn a_value_dropped_by_compaction_is_unknown_and_its_key_is_not_deleted() {
    let place = TestDir::with(&[("a", "1"), ("b", "1"), ("c", "1")]);
    let backups = place.path("backups");
    let backups = backups.to_str().expect("text");
    place.run(["flush"]).expect(0);
    place.run(["backup", backups]).expect(0);
    place.run(["put", "b", "2"]).expect(0);
    place.run(["flush"]).expect(0);
    place.run(["put", "b", "3"]).expect(0);
    place.run(["del", "c"]).expect(0);
    // A full compaction would also remove the manifest's history, since that names `c`.
    place.run(["compact", "--from", "a", "--old-logs", "0"]).expect(0);
    let rewind =
        |more: &[&str]| place.run([&["rewind", "--in", "default", "--to-seq", "4"], more].concat());

    rewind(&[])
        .expect(6)
        .prints("")
        .stderr_has("is unknown for 1 key, and any number of others in 1 range");
    let ran = rewind(&["--json"]).expect(6);
    assert_valid("rewind", ran.text());
    let objects = ran.objects();
    assert_eq!([&objects[0]["key"], &objects[1]["from"], &objects[1]["to"]], ["b", "b", "c\0"]);
    let c = "{\"op\":\"put\",\"key\":\"c\",\"value\":\"1\"}\n";
    rewind(&["--with", backups])
        .expect(6)
        .prints(c)
        .stderr_has("unknown: b: a flush or a compaction");
    let b = "{\"op\":\"put\",\"key\":\"b\",\"value\":\"1\",\"guess\":true}\n";
    rewind(&["--with", backups, "--guess"]).expect(6).prints([b, c].concat());

    let other = TestDir::with(&[("a", "x"), ("b", "x"), ("c", "x")]);
    other.run(["flush"]).expect(0);
    let ran = rewind(&["--with", other.db().to_str().expect("text")]);
    ran.expect(6).prints("").stderr_has(other.db().to_str().expect("text"));
}

/// A compaction leaves a newer version of `b`, and no version of `c`.
#[test]
fn a_single_unknown_key_is_reported_without_a_range() {
    let place = TestDir::with(&[("a", "1"), ("b", "1"), ("c", "1"), ("d", "1")]);
    place.run(["put", "b", "2"]).expect(0);
    place.run(["del", "c"]).expect(0);
    place.run(["compact", "--erase-history"]).expect(0);
    for key in ["b", "c"] {
        let ran = place.run(["rewind", key, "--to-seq", "4"]).expect(6).prints("");
        assert!(!ran.err.contains("other keys"), "{}", ran.err);
        ran.stderr_has(&format!("unknown: {key}: ")).stderr_has("is unknown for 1 key;");
    }
}

#[test]
fn invalid_arguments_are_refused() {
    let place = TestDir::with(&[("a", "1")]);
    place.run(["rewind", "a"]).expect(2).stderr_has("--to-seq");
    place.run(["rewind", "--to", "5m"]).expect(2).stderr_has("--in default");
    place.run(["rewind", "a", "--to", "noon"]).expect(2).stderr_has("14:30");
    place.run(["rewind", "a", "--to-seq", "2"]).expect(2).stderr_has("the last seqno is 1");
    place
        .run(["rewind", "--in", "usres", "--to", "5m"])
        .expect(2)
        .stderr_has("has no keyspace usres");
    place.run(["rewind", "a", "--to", "5m", "--with", "nowhere"]).expect(5).stderr_has("nowhere");
}

/// The flush keeps the second value for an undo of the range delete. Only the retained WAL still has the
/// first.
#[test]
fn find_shows_earlier_values_with_their_times() {
    let place = TestDir::with(&[("k", "\u{1}"), ("k", "\u{2}")]);
    place.run(["del", "--from", "a", "--to", "z"]).expect(0);
    place.run(["put", "k", "\u{3}"]).expect(0);
    place.run(["flush"]).expect(0);
    let ran = place.run(["find", "k", "--values", "--decode", "uint-be"]).expect(0);
    let lines: Vec<Vec<&str>> = ran.text().lines().map(|it| it.split('\t').collect()).collect();
    let values: Vec<_> = lines.iter().map(|it| (it[1], it[3])).collect();
    assert_eq!(values, [("#4", "3"), ("#2", "2"), ("#1", "1")]);
    assert!(lines[1][4].starts_with("shadowed by range delete #3 at 20"), "{lines:?}");
    assert!(lines[2][4].contains("retained WAL, shadowed by range delete #3 at 20"), "{lines:?}");
    assert!(lines.iter().all(|it| it[it.len() - 1].starts_with("written 20")), "{lines:?}");

    let ran = place.run(["find", "k", "--values", "--decode", "uint-be", "--json"]).expect(0);
    assert_valid("find", ran.text());
    let found = &ran.objects()[1];
    assert_eq!((&found["value"], &found["decoded"]), (&"\u{2}".into(), &2.into()));
    assert!(found["written"]["from_ms"].is_u64());
}
