//! `put`, `get` and `del`: bytes come back exactly as they were stored.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStringExt as _;

use crate::support::process::Command;
use crate::support::skips::{Need, has};
use crate::support::{BEACH, RunResult, TestDir, operation};

/// Every possible byte, then some that are not UTF-8, and finally a line end.
fn all_bytes() -> Vec<u8> {
    (0..=255).chain([0xff, 0xfe, 0, b'\r', b'\n']).collect()
}

fn hex(bytes: &[u8]) -> String {
    hex::encode(bytes)
}

/// Values come from standard input, a file and an argument, and a key from a hex argument. Each
/// comes back unchanged: raw, with a line end, and in each of the three encodings.
#[test]
fn every_byte_comes_back_as_it_went_in() {
    let (place, value) = (TestDir::new(), all_bytes());
    let key = hex(&value);
    let file = place.file("value", &value);
    let file = file.to_str().expect("a plain path");
    place
        .feed(&["put", "--enc", "hex", &key, "--value-file", "-"], &value)
        .expect(0)
        .prints("")
        .stderr_has("created a new store");
    place.run(["put", "file", "--value-file", file]).expect(0).prints("").quietly();
    place.run(["put", "argument", &key, "--enc=hex"]).expect(2).stderr_has("KEY: bad hex");
    place.run(["put", &hex(b"argument"), &key, "--enc=hex"]).expect(0);

    place.run(["get", "--raw", "--enc", "hex", &key]).expect(0).prints(&value).quietly();
    for key in ["file", "argument"] {
        place.run(["get", "--raw", key]).expect(0).prints(&value);
        place.run(["get", key]).expect(0).prints(&value);
    }
    for encoding in ["hex", "base64", "escape"] {
        let scanned = place.run(["scan", "--enc", encoding]).expect(0);
        let shown = scanned.text().split_once('\t').expect("a pair").0.to_owned();
        let again = TestDir::new();
        again.run(["put", &shown, &shown, "--enc", encoding]).expect(0);
        again.run(["get", "--raw", "--enc", encoding, &shown]).expect(0).prints(&value);
        let printed = again.run(["get", "--enc", encoding, &shown]).expect(0);
        printed.prints(format!("{shown}\n"));
    }
}

/// Arguments with backslashes and invalid UTF-8: without `--enc` they are taken literally.
#[test]
fn arguments_are_literal_bytes() {
    let place = TestDir::new();
    let key = OsString::from_vec(vec![0xff, b'\\', b'n', 0x80]);
    let value = OsString::from(r"C:\temp");
    place.run(["put".into(), key.clone(), value]).expect(0);
    place.run(["get".into(), "--raw".into(), key]).expect(0).prints(r"C:\temp");
    place.run(["scan"]).expect(0).prints("\\xff\\\\n\\x80\tC:\\\\temp\n");
}

/// Tries an empty value, one byte with and without a line end, and more than fits in a pipe.
#[test]
fn standard_input_is_stored_exactly_as_the_value() {
    let place = TestDir::new();
    for value in [vec![], b"x".to_vec(), b"x\n".to_vec(), b"y\n".repeat(500_000)] {
        place.feed(&["put", "k", "--value-file", "-"], &value).expect(0);
        place.run(["get", "--raw", "k"]).expect(0).prints(&value);
    }
    place.feed(&["put", "k", "-"], "input").expect(2).stderr_has("--value-file -");
    place.feed(&["put", "--", "k", "-"], "input").expect(0);
    place.run(["get", "k"]).expect(0).prints("-\n");
    place
        .run(["put", "k", "--value-file", "/no/such"])
        .expect(5)
        .stderr_has("could not open /no/such");
}

/// `exists` reports through its exit status, for scripts. Also covers the aliases `set`, `rm` and
/// `ls`.
#[test]
fn exists_reports_through_its_exit_status() {
    let place = TestDir::with(&[("a", "1"), ("b", "2")]);
    place.run(["exists", "a", "b"]).expect(0).prints("").quietly();
    place.run(["exists", "a", "c"]).expect(1).prints("").stderr_has("not found: c");
    place.run(["set", "c", "3"]).expect(0);
    place.run(["rm", "a"]).expect(0);
    place.run(["ls", "--keys-only"]).expect(0).prints("b\nc\n");
    place.run(["find", "d"]).expect(1).prints("").stderr_has("no version of d in any file");
}

/// `find --match` also finds deleted keys, and its summary counts only the versions that it prints.
#[test]
fn find_takes_a_pattern() {
    let place = TestDir::with(&[("site:note", "1"), ("site:token", "2"), ("token", "3")]);
    place.run(["del", "site:token"]).expect(0);
    place.run(["find", "toke"]).expect(1).stderr_has("--match '*PART*'");
    for (pattern, keys, versions) in [("*token", 2, 3), ("site:t*", 1, 2), ("token", 1, 1)] {
        let found = place.run(["find", "--match", pattern, "--json"]).expect(0).objects();
        let summary = &found[versions];
        assert_eq!((&summary["keys"], &summary["versions"]), (&keys.into(), &versions.into()));
    }
    place.run(["find", "--match", "*x*"]).expect(1).stderr_has("no version of *x* in any file");
    place.run(["put", "--enc", "hex", "01007300650061", "34"]).expect(0);
    for verb in ["find", "scan"] {
        let shown = place.run([verb, "--match", "se*", "--decode-keys", "text"]).expect(0);
        assert!(shown.text().starts_with("sea\t"), "{}", shown.text());
    }
}

/// Checks the exit status and the stored value for `--if-absent`, `--if-equals` and `incr`.
#[test]
fn a_condition_that_does_not_hold_changes_nothing() {
    let place = TestDir::new();
    place
        .run(["put", "lock", "ada", "--if-absent"])
        .expect(0)
        .prints("")
        .stderr_has("created a new");
    place
        .run(["put", "lock", "bob", "--if-absent"])
        .expect(1)
        .prints("")
        .stderr_has("lock already exists");

    place
        .run(["put", "lock", "bob", "--if-equals", "eve"])
        .expect(1)
        .stderr_has("does not have that value");
    place.run(["get", "lock"]).expect(0).prints("ada\n");
    place.run(["put", "lock", "bob", "--if-equals", "ada"]).expect(0);
    place.run(["put", "lock", "x", "--if-equals", "bob", "--if-absent"]).expect(2);

    place.run(["incr", "n"]).expect(0).prints("1\n");
    place.run(["incr", "n", "-5"]).expect(0).prints("-4\n");
    place
        .run(["incr", "lock"])
        .expect(2)
        .stderr_has("cannot increment the non-integer value of \"lock\"");
    place.run(["incr", "n", "many"]).expect(2);

    place.run(["scan"]).expect(0).prints("lock\tbob\nn\t-4\n");
}

/// Deletes several keys, a prefix and a range, each with one command. `find` shows which range
/// delete hides a key.
#[test]
fn ranges_are_deleted_and_shown() {
    let place = TestDir::new();
    for key in ["a", "b", "order:1", "order:2", "p", "q", "r"] {
        place.run(["put", key, "1"]).expect(0);
    }
    place.run(["flush"]).expect(0);

    place.run(["del", "a", "b"]).expect(0).prints("").quietly();
    place.run(["del", "--prefix", "order:"]).expect(0).prints("").stderr_has("rewind");
    place.run(["del", "--from", "q", "--to", "r"]).expect(0).prints("").stderr_has("rewind");

    place.run(["del"]).expect(2);
    // An unset variable in a script must not delete everything.
    for option in ["--prefix", "--from", "--to"] {
        place.run(["del", option, ""]).expect(2).stderr_has("is empty");
    }

    place.run(["scan"]).expect(0).prints("p\t1\nr\t1\n");
    let shadowed = place.run(["find", "order:1"]).expect(0);
    assert!(shadowed.text().contains("shadowed by range delete #10"), "{}", shadowed.text());
    let found = place.run(["find", "q", "--json"]).expect(0).objects();
    assert_eq!(found.iter().find(|it| it["kind"] == "put").expect("it")["deleted_by"], 11);
    place.run(["explain", "get", "order:2"]).expect(1);

    place.run(["check"]).expect(0);
    place.run(["flush"]).expect(0);
    place.run(["check"]).expect(0);
    place.run(["scan", "--reverse"]).expect(0).prints("r\t1\np\t1\n");
}

#[test]
fn a_word_in_the_form_of_an_option_is_a_value_only_after_two_hyphens() {
    let place = TestDir::new();
    for value in ["-5", "---", "- item", "-0.1e9"] {
        place.run(["put", "k", value]).expect(0).prints("");
        place.run(["get", "--raw", "k"]).expect(0).prints(value);
    }
    for value in ["--", "--json", "-h", "--help", "-q", "--db", "--stdin", "-x"] {
        place.run(["put", "k", value]).expect(2).prints("");
        place.run(["put", "--", "k", value]).expect(0).prints("");
        place.run(["get", "--raw", "k"]).expect(0).prints(value);
    }
}

/// Values are printed in the order requested. An absent key prints no value and makes the exit
/// status 1.
#[test]
fn get_takes_several_keys() {
    let place = TestDir::with(&[("a", "1"), ("b", "2\n"), ("c", "")]);
    place.run(["get", "b", "a", "b"]).expect(0).prints("2\n1\n2\n");
    place.run(["get", "--raw", "b", "a", "c", "b"]).expect(0).prints("2\n12\n");
    place.run(["get", "a", "no", "b"]).expect(1).prints("1\n2\n").stderr_has("not found: no");
    place.run(["get", "no"]).expect(1).prints("");
    place.run(["get", "-q", "no"]).expect(1).prints("").quietly();
    place.run(["get"]).expect(2);
}

/// Deletes a key that was never written, then an existing key twice.
#[test]
fn del_of_an_absent_key_succeeds() {
    let place = TestDir::with(&[("a", "1")]);
    for key in ["never", "a", "a"] {
        place.run(["del", key]).expect(0).prints("").quietly();
    }
    place.run(["get", "a"]).expect(1);
    place.run(["put", "a", "2"]).expect(0);
    place.run(["get", "a"]).expect(0).prints("2\n");
}

/// A key of the maximum length is accepted, and so is an empty key. A longer key is a usage error
/// for every command, and a refused `put` does not even create the store.
#[test]
fn an_oversized_key_is_a_usage_error() {
    let place = TestDir::new();
    let (fits, long) = ("k".repeat(65_535), "k".repeat(65_536));
    let refused = |place: &TestDir, text: &str, key: &str| {
        place.run(["put", key, "v"]).expect(2).stderr_has(text);
        place.run(["del", key]).expect(2).stderr_has(text);
    };
    refused(&place, "65536 bytes, limit is 65535", &long);
    assert!(!place.db().exists());
    place.run(["put", &fits, "v"]).expect(0);
    place.run(["get", &fits]).expect(0).prints("v\n");
    refused(&place, "65536 bytes, limit is 65535", &long);
    place.run(["get", &long]).expect(2).stderr_has("65536 bytes, limit is 65535");
    place.run(["put", "", "nothing"]).expect(0);
    place.run(["get", ""]).expect(0).prints("nothing\n");
    place.run(["scan", "--count"]).expect(0).prints("2\n");
}

/// Each error says what is wrong, in which argument, and at which byte.
#[test]
fn a_bad_encoding_names_its_argument_and_position() {
    let place = TestDir::with(&[("a", "1")]);
    let said = |line: &[&str], text: &str| {
        place.run(line).expect(2).prints("").stderr_has(text);
    };
    said(&["get", "--enc", "hex", "61x1"], "KEY: bad hex: byte x at 2");
    said(&["get", "--enc", "hex", "616"], "KEY: bad hex: 3 digits");
    said(&["put", "--enc", "hex", "61", "6g"], "VALUE: bad hex: byte g at 1");
    said(&["get", "--enc", "base64", "AA*A"], "KEY: bad base64: byte * at 2");
    said(&["get", "--enc", "escape", r"ab\xg0"], "KEY: bad escape at 2");
    said(&["scan", "--enc", "hex", "--from", "6"], "--from: bad hex");
    said(&["get", "--enc", "rot13", "a"], "rot13");
}

/// In a pipe, messages are colored only on request, and values on standard output never are. `-q`
/// does not silence errors.
#[test]
fn messages_are_colored_and_silenced_on_demand() {
    let place = TestDir::with(&[("a", "1")]);
    let long = "k".repeat(65_536);
    let colored = |ran: &RunResult| ran.err.contains("\x1b[");
    assert!(!colored(&place.run(["get", &long]).expect(2)));
    assert!(!colored(&place.run(["get", &long, "--color", "never"]).expect(2)));
    assert!(colored(&place.run(["get", &long, "--color", "always"]).expect(2)));
    let unwanted = RunResult::of(place.beach().args(["get", &long]).env("NO_COLOR", "1"));
    assert!(!colored(&unwanted.expect(2)));
    place.run(["get", "a", "--color", "always"]).expect(0).prints("1\n");
    // `-q` silences only hints, so errors are still printed.
    place.run(["get", "-q", &long]).expect(2).stderr_has("error: ");
}

/// The next process can read writes that were not synced, because they are in the page cache.
#[test]
fn no_sync_is_seen_by_the_next_process() {
    let place = TestDir::new();
    place.run(["put", "--no-sync", "a", "1"]).expect(0);
    place.run(["put", "--no-sync", "b", "2"]).expect(0);
    place.run(["del", "a", "--no-sync"]).expect(0);
    place.feed(&["load", "--no-sync", "-"], "c\t3\n").expect(0);
    place.feed(&["apply", "--no-sync"], operation("d", "4")).expect(0);
    place.run(["scan"]).expect(0).prints("b\t2\nc\t3\nd\t4\n").quietly();
}

/// On a terminal, a binary value is escaped, since it could contain control sequences. Text is not
/// escaped, and with `--raw` nothing is.
#[test]
fn a_terminal_gets_binary_values_escaped() {
    if !has(Need::UtilLinux, "script -qec true /dev/null") {
        return;
    }
    let place = TestDir::with(&[("text", "1\\2"), ("binary", "\u{1b}[2J")]);
    let on_terminal = |words: &str| {
        let line = format!("'{BEACH}' --db '{}' {words}", place.db().display());
        let mut command = Command::new("script");
        RunResult::of(command.args(["-qec", &line, "/dev/null"])).expect(0)
    };
    on_terminal("get text binary").prints("1\\2\r\n\\x1b[2J\r\n");
    on_terminal("get --raw binary").prints("\x1b[2J");
}

/// `--decode` and `--decode-keys` work in each command that shows pairs. A value that cannot be
/// decoded is shown as usual.
#[test]
fn keys_and_values_are_decoded_where_they_are_shown() {
    let place = TestDir::new();
    for (key, value) in [("0000000000000001", "82a16101a16202"), ("0000000000000100", "ff00")] {
        place.run(["--enc", "hex", "put", key, value]).expect(0);
    }
    let wanted = ["--decode", "msgpack", "--decode-keys", "uint-be"];
    let shown = |words: &[&str]| place.run([&wanted, words].concat()).expect(0);
    shown(&["scan"]).prints("1\t{\"a\":1,\"b\":2}\n256\t\\xff\\x00\n");
    assert!(shown(&["find", "--prefix", ""]).text().starts_with("1\t#1\tPUT"));
    let object = &shown(&["--json", "scan", "--limit", "1"]).objects()[0];
    assert_eq!(object["decoded"], serde_json::json!({"a": 1, "b": 2}));
    place.run(["flush"]).expect(0);
    let table = std::fs::read_dir(place.db()).expect("a store").flatten().map(|it| it.path());
    let table =
        table.into_iter().find(|it| it.extension() == Some(OsStr::new("sst"))).expect("a table");
    let mut dump = Command::new("beach-sstDump");
    let ran = RunResult::of(dump.args(wanted).arg("--entries").arg(table)).expect(0);
    assert!(ran.text().contains("\"1\"#1,PUT = \"{\"a\":1,\"b\":2}\""), "{}", ran.text());
}

/// The library writes the keys. A key that is not a typed key is shown as usual.
#[test]
fn typed_keys_are_shown_by_scan_and_by_the_dump_programs() -> beachdb::Result<()> {
    let place = TestDir::new();
    let db = beachdb::Db::open(place.db())?;
    let readings = db.open_keyspace("readings")?.typed::<(String, i64), String>();
    readings.put(&("tide".to_owned(), -5_i64), &"low".to_owned())?;
    readings.raw().put("plain", "text")?;
    drop((readings, db));

    let scan = |words: &[&str]| {
        let wanted: &[&str] = &["scan", "--keyspace", "readings", "--decode-keys", "tuple"];
        place.run([wanted, words].concat()).expect(0)
    };
    scan(&[]).prints("(\"tide\", -5)\tlow\nplain\ttext\n");
    scan(&["--match", "*, -5)"]).prints("(\"tide\", -5)\tlow\n");
    let objects = scan(&["--json"]).objects();
    assert_eq!(objects[0]["decoded_key"], serde_json::json!(["tide", -5]));
    assert!(objects[1].get("decoded_key").is_none());

    let dump_shows_key = |program: &str, option: &str| {
        let mut dump = Command::new(program);
        let ran = RunResult::of(dump.args(["--decode-keys", "tuple", option]).arg(place.db()));
        let ran = ran.expect(0);
        assert!(ran.text().contains(r#"("tide", -5)"#), "{}", ran.text());
    };
    dump_shows_key(env!("CARGO_BIN_EXE_beach-walDump"), "--ops");
    place.run(["flush"]).expect(0);
    dump_shows_key(env!("CARGO_BIN_EXE_beach-sstDump"), "--entries");
    Ok(())
}

/// The store is in a subdirectory of the given path, as in a browser's profile.
#[test]
fn a_store_in_a_subdirectory_is_suggested() {
    let place = TestDir::new();
    let (profile, store) = (place.path("profile"), place.path("profile/Local Storage/db"));
    std::fs::create_dir_all(place.path("profile/Local Storage")).expect("a directory");
    let [profile, store] = [&profile, &store].map(|path| path.to_str().expect("text"));
    place.run(["put", "a", "1", "--db", store]).expect(0);
    place
        .run(["scan", "--db", profile])
        .expect(5)
        .stderr_has(&format!("run: beach --db '{store}' scan"));
}

#[test]
fn a_condition_compares_the_exact_bytes_of_a_file() {
    let place = TestDir::new();
    let value = [vec![0xff; 400_000], b"\n".to_vec()].concat();
    place.feed(&["put", "k", "--value-file", "-"], &value).expect(0);

    let put = ["put", "k", "new\n", "--if-equals-file", "-", "--no-sync"];
    place.feed(&put, value.trim_ascii_end()).expect(1);
    place.feed(&put, &value).expect(0);
    place.feed(&["put", "k", "--value-file", "-", "--if-equals-file", "-"], "new\n").expect(2);

    let del = ["del", "k", "--if-equals-file", "-", "--no-sync"];
    place.feed(&del, "new").expect(1);
    place.feed(&del, "new\n").expect(0);
    place.run(["put", "k", "v", "--if-absent", "--no-sync"]).expect(0);
}
