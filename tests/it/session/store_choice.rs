//! Which store is used, what is created if there is none, and what readers leave unchanged.

use crate::support::{BEACH, RunResult, TestDir, bare, file_states};

/// `--db` may come before or after the command, and overrides `BEACH_DB`. An empty `BEACH_DB` is
/// ignored.
#[test]
fn the_store_is_named_by_option_or_variable() {
    let place = TestDir::with(&[("k", "option")]);
    let other = TestDir::with(&[("k", "variable")]);
    let (db, env) = (place.db(), other.db());
    let get = |words: &[&std::ffi::OsStr], variable: Option<&std::path::Path>| {
        let mut command = bare();
        command.args(words);
        variable.map(|dir| command.env("BEACH_DB", dir));
        RunResult::of(&mut command)
    };

    let [db_flag, verb, key] = ["--db", "get", "k"].map(std::ffi::OsStr::new);
    let db = db.as_os_str();
    for line in [[db_flag, db, verb, key], [verb, db_flag, db, key], [verb, key, db_flag, db]] {
        get(&line, None).expect(0).prints("option\n");
        get(&line, Some(&env)).expect(0).prints("option\n");
    }

    get(&[verb, key], Some(&env)).expect(0).prints("variable\n");
    for none in [None, Some(std::path::Path::new(""))] {
        get(&[verb, key], none).expect(2).prints("").stderr_has("--db DIR").stderr_has("BEACH_DB");
    }

    // Other global options also work in either position.
    for line in [["--enc", "hex", "get", "6b"], ["get", "6b", "--enc", "hex"]] {
        place.run(line).expect(0).prints("6f7074696f6e\n");
    }
}

/// Every command that reads, and those that write but never create a store.
const NEVER_CREATE: [&[&str]; 12] = [
    &["get", "k"],
    &["scan"],
    &["scan", "--count"],
    &["dump"],
    &["lsm"],
    &["stats"],
    &["del", "k"],
    &["flush"],
    &["checkpoint", "/no-such-place"],
    &["compact"],
    &["lsm", "--from", "k"],
    &["get", "k", "--json"],
];

/// The directory is missing, is empty, or holds unrelated files. Each command exits with status 5
/// and creates no file.
#[test]
fn a_missing_store_is_an_error_and_is_not_created() {
    let place = TestDir::new();
    let strangers = place.path("strangers");
    std::fs::create_dir(&strangers).expect("a directory");
    std::fs::write(strangers.join("letter"), "private").expect("a file");
    std::fs::create_dir(place.path("empty")).expect("a directory");
    let before = (file_states(place.root()), file_states(&strangers));
    for dir in ["absent", "absent/below", "empty", "strangers", "strangers/letter"] {
        for words in NEVER_CREATE {
            let ran = RunResult::of(bare().arg("--db").arg(place.path(dir)).args(words));
            ran.expect(5).prints("").stderr_has("error: ").stderr_has(dir);
        }
    }
    // Commands that can create a store refuse to do so among unrelated files or in place of a file.
    for dir in ["strangers", "strangers/letter", "strangers/letter/below"] {
        let ran = RunResult::of(bare().arg("--db").arg(place.path(dir)).args(["put", "k", "v"]));
        ran.expect(5).prints("").stderr_has(dir);
    }
    assert_eq!((file_states(place.root()), file_states(&strangers)), before);
}

/// Each command creates the store's directory if its parent exists. With `--no-create`, nothing is
/// created.
#[test]
fn put_apply_and_load_make_the_store() {
    for (words, input) in [
        (&["put", "k", "v"][..], ""),
        (&["apply"], "{\"op\":\"put\",\"key\":\"k\",\"value\":\"v\"}"),
        (&["load", "-"], "k\tv\n"),
    ] {
        let place = TestDir::new();
        let deep = place.path("deep/er/db");
        let ran = RunResult::of(bare().arg("--db").arg(&deep).args(words).write_stdin(input));
        ran.expect(5).stderr_has("there is no directory");
        let dir = place.path("db");
        let ran = RunResult::of(
            bare().arg("--no-create").arg("--db").arg(&dir).args(words).write_stdin(input),
        );
        ran.expect(5).prints("");
        assert!(!dir.exists() && !place.path("deep").exists());
        let ran = RunResult::of(bare().arg("--db").arg(&dir).args(words).write_stdin(input));
        ran.expect(0).stderr_has("created a new store");
        RunResult::of(bare().arg("--db").arg(&dir).args(["get", "k"])).expect(0).prints("v\n");
    }
    let place = TestDir::new();
    std::fs::create_dir(place.db()).expect("a directory");
    place.run(["put", "k", "v"]).expect(0);
}

/// Compares the names, contents and modification times of all files before and after each reading
/// command. The store was closed cleanly in the first round, and its writer was killed in the
/// second.
#[test]
fn readers_change_nothing() {
    let place = TestDir::with(&[("a", "1"), ("b", "2")]);
    place.run(["flush"]).expect(0);
    place.run(["put", "c", "3"]).expect(0);

    for killed in [false, true] {
        if killed {
            drop(place.hold_lock());
        }

        let before = place.file_states();
        for words in [
            &["get", "a", "c"][..],
            &["get", "absent"],
            &["scan", "--reverse"],
            &["scan", "--json"],
            &["dump"],
            &["lsm"],
            &["lsm", "--from", "b"],
            &["stats", "--json"],
        ] {
            let ran = place.run(words);
            assert!(ran.code <= 1, "{words:?}: {}", ran.err);
            assert!(place.file_states() == before, "{words:?} changed the store");
        }
    }
}

/// Reading the same data twice prints the same bytes. So does reading two stores with the same
/// history, for commands that print no ids or times.
#[test]
fn the_same_input_prints_the_same_bytes() {
    let pairs = [("a", "1"), ("b", "2"), ("c", "3")];
    let (one, two) = (TestDir::with(&pairs), TestDir::with(&pairs));
    for place in [&one, &two] {
        place.run(["flush"]).expect(0);
        place.run(["del", "b"]).expect(0);
    }
    for words in [
        &["scan"][..],
        &["scan", "--json"],
        &["dump"],
        &["dump", "--format", "csv"],
        &["lsm"],
        &["lsm", "--json"],
        &["stats"],
        &["stats", "--json"],
        &["get", "a", "--json"],
    ] {
        let first = one.run(words).expect(0);
        one.run(words).expect(0).prints(&first.bytes);
        two.run(words).expect(0).prints(&first.bytes);
    }
}

/// Replaces `CURRENT`, the manifest, a WAL or an SSTable with a JPEG image. Commands report
/// corruption and name the file, and the image stays unchanged.
#[test]
fn a_store_file_replaced_by_an_unrelated_file_is_corruption() {
    let picture_bytes = [b"\xff\xd8\xff\xe0\0\x10JFIF\0", [7; 8000].as_slice()].concat();
    for extension in ["CURRENT", "MANIFEST", "wal", "sst"] {
        let place = TestDir::with(&[("a", "1"), ("b", "2")]);
        place.run(["flush"]).expect(0);
        place.run(["put", "c", "3"]).expect(0);
        let ours = place.file_states();
        let path = ours.keys().rfind(|path| path.display().to_string().contains(extension));
        let path = path.expect("such a file");
        std::fs::write(path, &picture_bytes).expect("a foreign file");
        let name = path.file_name().expect("a name").to_str().expect("a plain name");
        for words in [&["scan"][..], &["put", "d", "4"], &["dump"], &["get", "a"]] {
            // A table is read only when it is needed, and a put does not need it.
            if (extension, words[0]) != ("sst", "put") {
                place.run(words).expect(3).stderr_has(name).stderr_has("/db check\n");
            }
        }
        assert_eq!(std::fs::read(path).expect("it is still there"), picture_bytes);
    }
}

/// Tries paths below a regular file, in `/proc` and below a device. Each gives a clear message and
/// status 5.
#[test]
fn a_directory_that_cannot_be_created_is_an_error() {
    let place = TestDir::new();
    place.file("file", "");
    for dir in [place.path("file/db"), "/proc/beach".into(), "/dev/null/db".into()] {
        let ran = RunResult::of(bare().arg("--db").arg(&dir).args(["put", "k", "v"]));
        ran.expect(5)
            .prints("")
            .stderr_has("error: could not")
            .stderr_has(&dir.display().to_string());
    }
    assert!(std::path::Path::new(BEACH).exists());
}

/// `cp -al` and backup tools make such copies.
#[test]
fn copies_by_hard_links_do_not_see_each_others_writes() {
    for is_killed in [false, true] {
        let original = TestDir::with(&[("shared", "1")]);
        if is_killed {
            let mut writer = original.hold_lock();
            writer.signal(rustix::process::Signal::KILL);
            writer.wait();
        }
        let shared = original.run(["scan"]).expect(0).text().to_owned();
        let copy = TestDir::new();
        std::fs::create_dir(copy.db()).expect("a directory");
        for path in original.file_states().into_keys() {
            let name = path.file_name().expect("a name");
            std::fs::hard_link(&path, copy.db().join(name)).expect("a link");
        }

        // The first writer leaves the manifest to the other store, but still shares the WAL.
        copy.run(["put", "the copy", "2"]).expect(0);
        original.run(["scan"]).expect(0).prints(&shared);
        original.run(["put", "the original", "3"]).expect(0);

        for (store, own) in [(&copy, "the copy\t2\n"), (&original, "the original\t3\n")] {
            for step in ["check", "flush", "compact", "check"] {
                store.run(["scan"]).expect(0).prints(format!("{shared}{own}"));
                store.run([step]).expect(0);
            }
        }
    }
}
