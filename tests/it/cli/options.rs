//! No global option is ignored silently.

use crate::support::process::Command;
use crate::support::{RunResult, TestDir, bare, operation};

/// A command line for each command that ends by itself. They run on a store with the key `6b6b`,
/// which is also valid hexadecimal.
const COMMANDS: &[&str] = &[
    "put 6b6b 7676",
    "get 6b6b",
    "del 6b6b",
    "del --dry-run --prefix 6b",
    "scan",
    "keys *",
    "exists 6b6b",
    "ttl 6b6b",
    "expire 6b6b 0",
    "rename 6b6b 6c6c",
    "incr 6e6e",
    "keyspaces",
    "keyspaces --drop default",
    "load rows.tsv",
    "load --sorted rows.tsv",
    "dump",
    "apply ops.ndjson",
    "changes --after now",
    "stats",
    "lsm",
    "du --by-prefix 2",
    "find 6b6b --values",
    "diff db other",
    "explain BW002",
    "backup backups",
    "checkpoint copy",
    "rewind 6b6b --to-seq 0",
    "flush",
    "compact --from 6a",
    "wal --ops",
    "sst --entries",
    "manifest",
    "man put",
    "completions bash",
];

fn prepared() -> TestDir {
    let place = TestDir::with(&[("6b6b", "1234")]);
    place.run(["flush"]).expect(0);
    place.run(["put", "6d6d", "5678"]).expect(0);
    place.file("rows.tsv", "7a7a\t7676\n");
    place.file("ops.ndjson", operation("7a7a", "7676"));
    RunResult::of(bare().arg("--db").arg(place.path("other")).args(["put", "6f", "1"])).expect(0);
    place
}

/// Runs a command line on a fresh copy of the store. Returns the run, and its visible effects.
fn run(template: &TestDir, line: &str) -> (RunResult, String) {
    let place = TestDir::new();
    let mut copy = Command::new("cp");
    RunResult::of(copy.arg("-R").arg(template.path(".")).arg(place.path(""))).expect(0);
    let mut command = bare();
    command.current_dir(place.path("")).env("BEACH_DB", "db").arg("-q").args(line.split(' '));
    let ran = RunResult::of(&mut command);
    let files = place.file_states();
    let names: Vec<_> = files.keys().filter_map(|path| path.file_name()).collect();
    let effects = format!("{} {} {} {names:?}", ran.code, ran.text(), place.run(["dump"]).text());
    (ran, effects)
}

/// Each command runs with and without each option. Either the result differs, or there is a warning.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn each_option_changes_each_command_or_causes_a_warning() {
    let template = prepared();
    let mut silent = Vec::new();
    for command in COMMANDS {
        let (_, plain) = run(&template, command);
        for option in [
            "--enc hex",
            "--decode uint-be",
            "--decode-keys uint-be",
            "--keyspace new",
            "--merge-operator none",
            "--merge-delimiter 2c",
            "--trust-comparator",
        ] {
            let (ran, effects) = run(&template, &format!("{option} {command}"));
            let name = option.split([' ', '=']).next().expect("a name");
            if effects == plain && !ran.err.contains(&format!("warning: {name} has no effect")) {
                silent.push(format!("{option} {command}"));
            }
        }
    }
    assert!(silent.is_empty(), "{silent:#?}");
}

#[test]
fn an_ignored_option_causes_a_warning_but_keeps_the_result() {
    let template = prepared();
    for (line, option) in [
        ("dump", "--enc base64"),
        ("get 6b6b", "--decode-keys uint-be"),
        ("scan", "--old-logs 0"),
        ("scan", "--merge-operator none"),
        ("explain BW002", "--db elsewhere"),
        ("explain BW002", "--wait 1"),
        ("restore other -o new", "--no-create"),
        ("wal salvage db/000003.wal --dry-run", "--decode json"),
    ] {
        let (plain, _) = run(&template, line);
        let (ran, _) = run(&template, &format!("{option} {line}"));
        let name = option.split([' ', '=']).next().expect("a name");
        assert!(!plain.err.contains("has no effect"), "{line}: {}", plain.err);
        assert_eq!((ran.code, ran.bytes.len()), (plain.code, plain.bytes.len()), "{line}");
        ran.stderr_has(&format!("warning: {name} has no effect"));
    }
}

/// A limit that a command keeps anyway, and a setting from the environment, need no warning. A
/// script warns once.
#[test]
fn harmless_options_cause_no_warning() {
    let place = prepared();
    place.run(["--no-create", "--wait", "30", "stats"]).expect(0).quietly();
    RunResult::of(place.beach().env("BEACH_OLD_LOGS", "1M").arg("scan")).expect(0).quietly();
    let ran = place.feed(&["--enc", "hex"], "flush\nexplain BW002\nflush\n").expect(0);
    assert_eq!(ran.err.matches("has no effect on `flush`").count(), 1, "{}", ran.err);
    assert!(!ran.err.contains("--db"), "{}", ran.err);
}

#[test]
fn input_that_names_another_keyspace_is_refused() {
    let place = TestDir::new();
    let record = |key| format!(r#""keyspace":"users","key":"{key}","value":"v"}}"#);
    for (words, head) in
        [(&["load"][..], "{"), (&["load", "--sorted"], "{"), (&["apply"], r#"{"op":"put","#)]
    {
        let input = format!("{head}{}\n{head}{}\n", record("a"), record("b"));
        let ran = place.feed(&[&["-q", "--in", "scratch"], words].concat(), &input).expect(2);
        ran.stderr_has("the input names the keyspace users");
        place.feed(&[&["--enc", "hex"], words].concat(), &input).expect(2).stderr_has("--enc");
        place.feed(&[&["-q", "--in", "users"], words].concat(), &input).expect(0).quietly();
    }
}

#[test]
fn messages_name_the_argument_the_line_and_the_key() {
    let place = TestDir::with(&[("shop", r#"{"note":"one\ntwo"}"#)]);
    place.feed(&[], "put color\n").expect(2).stderr_has("not provided: <VALUE>");
    let json = "[\n {\n  \"id\": 1,\n  \"title\": \"x\",\n  \"price\": NaN\n }\n]\n";
    place.feed(&["load", "--key", "id"], json).expect(2).stderr_has("line 5");
    place.run(["get", "--decode-keys", "uint-be", "14"]).expect(1).stderr_has("not found: 14");
    place.run(["scan", "--values-only"]).expect(0).prints("{\"note\":\"one\\ntwo\"}\n").quietly();
}
