//! `apply`: batches, their acknowledgements, and invalid lines.

use crate::support::{TestDir, operation};

const COMMIT: &str = "{\"op\":\"commit\"}\n";

fn put(key: &str) -> String {
    operation(key, "v")
}

fn del(key: &str) -> String {
    format!("{}\n", serde_json::json!({"op": "del", "key": key}))
}

fn acks(out: &str) -> Vec<(u64, u64)> {
    let field = |line: &str, name: &str| {
        let object: serde_json::Value = serde_json::from_str(line).expect(line);
        assert_eq!(object["t"], "ack");
        object[name].as_u64().expect("a number")
    };
    out.lines().map(|line| (field(line, "line"), field(line, "seq"))).collect()
}

/// Splits the same five operations with several batch sizes. Each acknowledgement has the line
/// where its batch ends and the sequence number of the batch's last operation. After the first
/// commit, no size splits a batch.
#[test]
fn batches_end_at_the_batch_size_or_a_commit_line() {
    let input = [put("a"), put("b"), del("a"), COMMIT.to_owned(), put("c"), put("d")].concat();
    for (batch, expected) in [
        ("1", &[(1, 1), (2, 2), (3, 3), (4, 3), (7, 5)][..]),
        ("2", &[(2, 2), (4, 3), (7, 5)]),
        ("0", &[(4, 3), (7, 5)]),
        ("100", &[(4, 3), (7, 5)]),
    ] {
        let place = TestDir::new();
        let ran = place.feed(&["apply", "--ack", "--batch", batch], input.clone() + COMMIT);
        assert_eq!(acks(ran.expect(0).text()), expected, "--batch {batch}");
        place.run(["scan", "--keys-only"]).expect(0).prints("b\nc\nd\n");
    }
}

/// Applies a file without `--ack`, and checks the summary as text and as JSON.
#[test]
fn operations_come_from_a_file_too() {
    let place = TestDir::new();
    let file = place.file("operations", [put("a"), del("b")].concat());
    let file = file.to_str().expect("a plain path");
    place.run(["apply", file]).expect(0).prints("").stderr_has("2 operations in 1 batch");
    place.run(["apply", "-q", file]).expect(0).prints("").quietly();
    let objects = place.run(["apply", "--json", file]).expect(0).objects();
    assert_eq!(objects[0]["operations"], 2);
    assert_eq!(objects[0]["seq"], 6);
    place.run(["apply", "/no/such"]).expect(5).stderr_has("could not open /no/such");
    place.feed(&["apply"], "").expect(0).prints("");
}

/// Binary keys and values are given in the `_b64` fields.
#[test]
fn binary_keys_and_values_are_given_in_base64() {
    let place = TestDir::new();
    let input = "{\"op\":\"put\",\"key_b64\":\"/wA=\",\"value_b64\":\"AAEC\"}\n";
    place.feed(&["apply"], input).expect(0);
    place.run(["scan", "--enc", "hex"]).expect(0).prints("ff00\t000102\n");
    place.feed(&["apply"], "{\"op\":\"del\",\"key_b64\":\"/wA=\"}").expect(0);
    place.run(["scan", "--count"]).expect(0).prints("0\n");
}

/// Puts each kind of invalid line in the middle of a batch. Its line number is reported, earlier
/// batches stay, and nothing of its own batch is written.
#[test]
fn an_invalid_line_discards_only_its_own_batch() {
    for bad in [
        "not json",
        "{\"op\":\"put\",\"key\":\"x\"",
        "{\"op\":\"put\",\"key\":\"x\"}",
        "{\"op\":\"put\",\"key\":[5],\"value\":\"\"}",
        "{\"op\":\"put\",\"key_b64\":\"*\",\"value\":\"\"}",
        "{\"op\":\"merge\",\"key\":\"x\"}",
        "{\"key\":\"x\",\"value\":\"y\"}",
        "[]",
        "\u{1}",
    ] {
        let place = TestDir::new();
        let input = [put("a"), put("b"), put("c"), format!("{bad}\n"), put("d"), put("e")].concat();
        let ran = place.feed(&["apply", "--batch", "2", "--ack"], &input).expect(2);
        assert_eq!(acks(ran.text()), [(2, 2)], "{bad}");
        ran.stderr_has("standard input: line 4: ");
        place.run(["scan", "--keys-only"]).expect(0).prints("a\nb\n");
    }
}

/// `apply` refuses an oversized key, as `put` does.
#[test]
fn a_key_beyond_its_limit_is_a_bad_line() {
    let place = TestDir::new();
    let input = [put("a"), put(&"k".repeat(65_536))].concat();
    place
        .feed(&["apply", "--batch", "0"], input)
        .expect(2)
        .stderr_has("line 2: the key has 65536 bytes");
    assert!(!place.db().exists(), "a refused apply leaves no store behind");
}

/// The process is killed right after an acknowledgement, while the next batch is half read. The
/// acknowledged batches survive, and nothing of the unfinished batch is written.
#[test]
fn acknowledged_batches_survive_a_kill_and_half_a_batch_does_not() {
    let place = TestDir::new();
    let mut running = place.start(&["apply", "--ack", "--batch", "3"]);
    for round in 0..20 {
        for n in 0..3 {
            running.write(&put(&format!("{round:02}-{n}")));
        }
        assert_eq!(acks(&running.read_line()), [(3 * round + 3, 3 * round + 3)]);
    }
    running.write(&put("open-0"));
    running.write(&put("open-1"));
    running.child().kill().expect("it is alive");
    running.child().wait().expect("its end");
    place.run(["scan", "--count"]).expect(0).prints("60\n");
    place.run(["scan", "--count", "--prefix", "open"]).expect(0).prints("0\n");
    // The next writer recovers, and continues with the next sequence number.
    let objects = place.run(["put", "--json", "next", "v"]).expect(0).objects();
    assert_eq!(objects[0]["seq"], 61);
}

#[test]
fn a_failed_operation_discards_its_whole_transaction() {
    let incr = |key: &str| format!("{}\n", serde_json::json!({"op": "incr", "key": key}));
    for end in ["", COMMIT] {
        let place = TestDir::with(&[("alice", "100"), ("bob", "closed")]);
        place.feed(&["apply"], incr("alice") + &incr("bob") + end).expect(2);
        place.run(["get", "alice"]).prints("100\n");
    }
}

#[test]
fn acknowledgements_need_a_stated_end_of_each_batch() {
    TestDir::new().run(["apply", "--ack"]).expect(2).stderr_has("--batch");
}
