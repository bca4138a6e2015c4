//! Truncated or malformed input is never stored as data, and the reported counts are accurate.

use crate::support::{TestDir, operation};

const COMMIT: &str = "{\"op\":\"commit\"}\n";

#[test]
fn the_operations_after_the_last_commit_are_dropped() {
    let input = [&operation("a", "1"), COMMIT, &operation("b", "2")].concat();
    for options in [&["apply"][..], &["apply", "--require-commit"]] {
        let place = TestDir::new();
        let ran = place.feed(options, &input).expect(3);
        ran.stderr_has("the unfinished batch of 1 operation was not written");
        place.run(["scan"]).expect(0).prints("a\t1\n");
    }
}

/// The source's second batch moves money between two accounts. The feed is truncated at and near
/// the end of each of that batch's operations.
#[test]
fn a_truncated_change_feed_applies_only_whole_batches() {
    let source = TestDir::with(&[("ada", "100"), ("bob", "0")]);
    let first = source.run(["changes"]).expect(0).text().to_owned();
    let commit: serde_json::Value =
        serde_json::from_str(first.lines().last().expect("a commit")).expect("JSON");
    let transfer = operation("ada", "0") + &operation("bob", "100");
    source.feed(&["apply", "--batch", "0"], transfer).expect(0);
    let since = commit["position"].as_str().expect("a position");
    let second = source.run(["changes", "--since", since]).expect(0).text().to_owned();
    // The feed begins with an empty commit.
    let line_ends = second.match_indices('\n').map(|(at, _)| at).skip(1).take(2);
    for cut in line_ends.flat_map(|at| [at - 3, at, at + 1]) {
        let copy = TestDir::new();
        copy.feed(&["apply"], &first).expect(0);
        let ran = copy.feed(&["apply"], &second[..cut]);
        assert!(matches!(ran.code, 2 | 3), "{}", ran.err);
        copy.run(["scan"]).expect(0).prints("ada\t100\nbob\t0\n");
    }
}

#[test]
fn an_initial_copy_without_its_last_chunk_is_reported() {
    let value = "v".repeat(700_000);
    let source = TestDir::with(&[("a", &value), ("b", &value), ("c", &value)]);
    source.run(["flush"]).expect(0);
    let feed = source.run(["changes"]).expect(0).text().to_owned();
    let first_piece = feed.find("\"partial\":true}\n").expect("several pieces") + 16;
    TestDir::new().feed(&["apply"], &feed[..first_piece]).expect(3).stderr_has("only part of");
    TestDir::new().feed(&["apply"], &feed).expect(0);
}

#[test]
fn a_dump_that_ends_within_a_value_does_not_store_it() {
    let source = TestDir::with(&[("a", "1"), ("b", "123456")]);
    for format in ["tsv", "csv", "ndjson"] {
        let dump = source.run(["dump", "--format", format]).expect(0).text().to_owned();
        let copy = TestDir::new();
        let ran = copy.feed(&["load", "-"], &dump[..dump.find("456").expect("the value")]);
        ran.expect(3).stderr_has("is truncated").stderr_has("1 record was stored");
        copy.run(["scan"]).expect(0).prints("a\t1\n");
    }
    TestDir::new().feed(&["load", "-"], "a\t1\nb\t123").expect(0).stderr_has("loaded 2 records");
}

#[test]
fn an_unclosed_quote_costs_only_its_own_line() {
    // A later quoted cell would seem to close the quote.
    for later in ["plain", "\"quoted, with a comma\""] {
        let name = |id| match id {
            2 => "\"open",
            700 => later,
            _ => "name",
        };
        let rows: String = (1..=1000).map(|id| format!("{id},{}\n", name(id))).collect();
        let place = TestDir::new();
        let ran =
            place.feed(&["load", "--key", "id", "--lenient", "-"], format!("id,name\n{rows}"));
        ran.expect(6).stderr_has("line 3: ").stderr_has("loaded 999 records, skipped 1 line");
        place.run(["scan", "--count"]).expect(0).prints("999\n");
    }
}

#[test]
fn text_that_was_appended_in_another_encoding_is_refused() {
    let utf16 = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>();
    let by_key = ["load", "--key", "id"];
    for (words, input) in [
        (&by_key[..], [b"id,name\r\n1,Ada\r\n".to_vec(), utf16("2,Bob\r\n")]),
        (&by_key, [utf16("\u{feff}id,name\r\n1,Ada\r\n"), b"2,Bob\r\n".to_vec()]),
        (&["load"], [b"key,value\r\n1,Ada\r\n".to_vec(), utf16("2,Bob\r\n")]),
        (&["load"], [b"1\tAda\r\n".to_vec(), utf16("2\tBob\r\n")]),
    ] {
        let place = TestDir::new();
        let file = place.file("joined", input.concat());
        let ran = place.run(words.iter().map(AsRef::as_ref).chain([file.as_os_str()]));
        assert!(ran.code != 0 && ran.err.contains("UTF-"), "{input:?}: {}", ran.err);
        assert!(!place.db().exists());
    }
}

#[test]
fn a_typo_in_a_keyspace_or_a_path_is_refused() {
    let place = TestDir::with(&[("a", "1")]);
    place.run(["-q", "--in", "typo", "dump"]).expect(2).prints("").stderr_has("no keyspace typo");
    for command in [&["backup"][..], &["checkpoint"], &["dump", "-o"], &["man", "--dir"]] {
        let target = place.path("usb/copy");
        place.run([command, &[target.to_str().expect("text")]].concat()).expect(5);
        assert!(!place.path("usb").exists(), "{command:?}");
    }
}
