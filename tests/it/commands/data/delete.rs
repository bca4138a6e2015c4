//! `del` deletes only the keys that its author means, and can list them first.

use crate::cli::schema::assert_valid;
use crate::support::TestDir;
use crate::support::process::Command;

const PAIRS: [(&str, &str); 5] =
    [("city:大阪", "v"), ("job:1", "v"), ("log:2025", "a"), ("log:2026", "b"), ("tmp_1", "v")];

#[test]
fn an_ambiguous_set_is_refused() {
    let place = TestDir::with(&PAIRS);
    for (pattern, advice) in [
        ("log:202[!6]", "'log:202[^6]'"),
        ("job:[[:digit:]]", "'job:[0-9]'"),
        ("city:[東大]*", "'city:東*'"),
        ("tmp[_-]*", r"'tmp[_\-]*'"),
    ] {
        for command in ["del", "scan", "dump"] {
            place.run(["-q", command, "--match", pattern]).expect(2).stderr_has(advice);
        }
    }
    place.run(["scan", "--count"]).prints("5\n");
    place.run(["del", "--match", "log:202[^6]"]).expect(0).stderr_has("deleted 1 key;");
    place.run(["scan", "log:"]).prints("log:2026\tb\n");
}

/// For each selector, the dry run changes no file, and lists the keys that the real run removes.
#[test]
fn a_dry_run_lists_exactly_the_keys_that_del_deletes() {
    for (words, status) in [
        (&["tmp_1", "absent", "job:1", "job:1"][..], 0),
        (&["--prefix", "log:"], 0),
        (&["--from", "job", "--to", "log:2026"], 0),
        (&["--match", "*1"], 0),
        (&["--if-equals", "a", "log:2025"], 0),
        (&["--if-equals", "b", "log:2025"], 1),
    ] {
        let place = TestDir::with(&PAIRS);
        let files = place.file_states();
        let listed = place.run([&["del", "--dry-run"], words].concat()).expect(status);
        assert_valid("del", place.run([&["del", "--dry-run", "--json"], words].concat()).text());
        assert!(place.file_states() == files, "{words:?}");
        place.run([&["del"], words].concat()).expect(status);
        let left = place.run(["scan", "--keys-only"]);
        let mut keys: Vec<&str> = listed.text().lines().chain(left.text().lines()).collect();
        keys.sort_unstable();
        assert_eq!(keys, PAIRS.map(|(key, _)| key), "{words:?}");
        assert_eq!(listed.text().is_empty(), status == 1);
    }
}

#[test]
fn a_range_without_keys_is_not_reported_as_deleted() {
    let place = TestDir::with(&PAIRS);
    let ran = place.run(["del", "--prefix", "log:*"]).expect(0);
    assert_eq!(ran.err, "found no keys with the prefix \"log:*\"; for a pattern, use --match\n");
}

/// After the compaction, no WAL has the values. The later commands merge the SSTables that have them,
/// and overwrite one of the keys.
#[test]
fn the_printed_undo_works_after_flushes_and_compactions() {
    for (selector, later_flushes) in [(["--prefix", "order:"], 9), (["--match", "order:*"], 0)] {
        let place = TestDir::new();
        let rows: String = (0..1000).map(|n| format!("order:{n:04}\t{}\n", n * 7919)).collect();
        place.run(["config", "table-size=8K"]).expect(0);
        place.feed(&["load"], &rows).expect(0);
        place.run(["compact", "--erase-history"]).expect(0);

        let said = place.run([&["del"], &selector[..]].concat()).expect(0).err;
        for flush in 0..later_flushes {
            let others: String = (0..200).map(|n| format!("other:{n}\t{flush}\n")).collect();
            place.feed(&["load"], format!("a\t1\norder:0007\tnew\n{others}")).expect(0);
            place.run(["flush"]).expect(0);
        }

        let undo = said.lines().last().expect("a command");
        Command::new("bash").args(["-o", "pipefail", "-c", undo]).assert().success();
        let later = if later_flushes > 0 { "0007\tnew" } else { "0007\t55433" };
        place.run(["scan", "order:"]).prints(rows.replace("0007\t55433", later));
    }
}

#[test]
fn del_says_how_long_its_undo_works() {
    let place = TestDir::with(&PAIRS);
    place.run(["config", "old-logs=5M"]).expect(0);
    place.run(["del", "--prefix", "log:"]).stderr_has("10 minutes").stderr_has("5.0 MiB of writes");
    place.run(["--old-logs", "0", "del", "--prefix", "job:"]).stderr_has("only a backup");
}
