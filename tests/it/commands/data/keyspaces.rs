//! Keyspaces (`--in`, `keyspaces`) and TTLs (`--ttl`, `ttl`).

use crate::support::TestDir;
use crate::support::process::Command;

/// Data put into a keyspace is visible to every command with that keyspace, and to no other.
#[test]
fn every_command_uses_the_given_keyspace() {
    let place = TestDir::with(&[("ada", "plain")]);
    let users = |words: &[&str]| place.run([&["--in", "users"], words].concat());

    users(&["put", "ada", "1"]).expect(0).quietly();
    users(&["put", "ada", "2", "--if-absent"]).expect(1);
    users(&["incr", "ada", "4"]).expect(0).prints("5\n");
    users(&["put", "", "no name"]).expect(0);
    users(&["scan"]).expect(0).prints("\tno name\nada\t5\n");
    users(&["scan", "--from", "a"]).expect(0).prints("ada\t5\n");
    users(&["get", "ada"]).expect(0).prints("5\n");
    place.run(["scan"]).expect(0).prints("ada\tplain\n");

    place.run(["flush"]).expect(0);
    assert!(users(&["find", "ada"]).expect(0).text().starts_with("[users] ada\t#"));
    assert_eq!(place.run(["find", "ada"]).expect(0).text().lines().count(), 1);
    users(&["explain", "get", "ada"]).expect(0);
    assert!(place.run(["du", "--by-prefix", "0"]).expect(0).text().contains("\t[users] \n"));
    assert!(place.run(["lsm"]).expect(0).text().contains("ada .. [users] ada"));
    place.run(["keyspaces"]).expect(0).prints("default\nusers\n");

    users(&["del", "--from", "a"]).expect(0);
    users(&["scan", "--keys-only"]).expect(0).prints("\n");

    place.run(["keyspaces", "--drop", "user"]).expect(1).stderr_has("not found: user");
    place.run(["keyspaces", "--drop", "users"]).expect(0);
    place.run(["keyspaces"]).expect(0).prints("default\n");
    users(&["get", ""]).expect(1);

    // Commands that do not work on a keyspace refuse `--in`, and reading does not create a
    // keyspace.
    users(&["check"]).expect(2).stderr_has("--in does not apply");
    place.run(["--in", "a\nb", "get", "k"]).expect(2).stderr_has("invalid keyspace name");
    let before = place.file_states();
    place.run(["--in", "nobody", "scan"]).expect(0).prints("");
    assert_eq!(place.file_states(), before);
}

/// `ttl` prints the remaining time in a form that `--ttl` accepts, and a later plain `put` removes
/// the TTL.
#[test]
fn ttl_shows_the_remaining_time_of_a_key() {
    let place = TestDir::new();
    place.run(["put", "a", "1", "--ttl", "0s"]).expect(0);
    place.run(["get", "a"]).expect(1);
    place.run(["ttl", "a"]).expect(1).stderr_has("not found: a");
    place.run(["put", "a", "1", "--ttl", "2h"]).expect(0);
    let left = place.run(["ttl", "a", "--json"]).expect(0).objects();
    assert!((7_100_000..=7_200_000).contains(&left[0]["left_ms"].as_u64().expect("a time")));
    assert!(place.run(["ttl", "a"]).expect(0).text().starts_with("71"));
    assert!(place.run(["scan", "--ttl"]).expect(0).text().starts_with("a\t1\t20"));
    place.run(["put", "a", "1"]).expect(0);
    place.run(["ttl", "a"]).expect(0).prints("never\n");
    place.run(["put", "a", "1", "--ttl", "soon"]).expect(2).stderr_has("soon");
}

/// A dump of the store is complete in each format, and a dump of one keyspace loads into another
/// keyspace. `diff` detects a changed expiry time.
#[test]
fn a_dump_restores_keyspaces_expiry_times_and_tags() {
    let place = TestDir::with(&[("a", "1")]);
    let operations = "{\"op\":\"put\",\"key\":\"t\",\"value\":\"1\",\"tag\":7,\"expires_ms\":9999999999999}\n\
        {\"op\":\"put\",\"keyspace\":\"us ers\",\"key\":\"\",\"value\":\"2\",\"expires_ms\":9999999999999}\n\
        {\"op\":\"put\",\"keyspace\":\"us ers\",\"key_b64\":\"//8=\",\"value\":\"3\",\"tag\":255}\n\
        {\"op\":\"put\",\"key_b64\":\"//8C\",\"value\":\"looks like a keyspace\"}\n";
    place.feed(&["apply"], operations).expect(0);

    for format in ["ndjson", "csv", "tsv"] {
        let dumped = place.run(["dump", "--format", format]).expect(0);
        for sorted in [&["load", "-"][..], &["load", "--sorted", "-"]] {
            let copy = TestDir::new();
            copy.feed(sorted, &dumped.bytes).expect(0).stderr_has("5 records");
            copy.run(["dump", "--format", format]).expect(0).prints(&dumped.bytes);
            let (a, b) = (place.db(), copy.db());
            let (a, b) = (a.to_str().expect("text"), b.to_str().expect("text"));
            place.run(["diff", a, b]).expect(0);

            copy.run(["put", "t", "1"]).expect(0);
            place.run(["diff", a, b]).expect(1).prints("~ t\t1 -> 1, other attributes\n");
        }

        let users = place.run(["--in", "us ers", "dump", "--format", format]).expect(0);
        let copy = TestDir::new();
        copy.feed(&["--in", "others", "load", "-"], &users.bytes).expect(0).stderr_has("2 records");
        copy.run(["keyspaces"]).expect(0).prints("others\n");
    }
}

/// The dump tools work on single files, so they identify keyspaces by number, both in their output
/// and in key lookups.
#[test]
fn the_dump_tools_name_keyspaces_by_number() {
    let place = TestDir::new();
    place.run(["--in", "users", "put", "ada", "1", "--ttl", "1h"]).expect(0);
    place.run(["--in", "users", "del", "--from", "b"]).expect(0);
    place.run(["--in", "users", "del", "--prefix", "c"]).expect(0);

    let tool = |name: &str, words: &[&str]| {
        let mut command = Command::new(name);
        let output = command.current_dir(place.db()).args(words).output().expect("it runs");
        String::from_utf8(output.stdout).expect("text")
    };

    let wal = tool("beach-walDump", &["--ops", "."]);
    for shown in
        ["#2\"ada\"#2,PUTWITH = \"1\" until 20", "#2\"b\"#3,DELRANGE to the end", "up to \"d\""]
    {
        assert!(wal.contains(shown), "{shown}: {wal}");
    }

    let shown =
        |key: &str| tool("beach-walDump", &["--key", key, "."]).matches(" batch ok").count();
    assert_eq!((shown("ada"), shown("b"), shown("ca"), shown("a")), (1, 1, 2, 0));

    place.run(["flush"]).expect(0);
    let table = std::fs::read_dir(place.db()).expect("the store").find_map(|entry| {
        let name = entry.expect("an entry").file_name().into_string().expect("text");
        name.ends_with(".sst").then_some(name)
    });
    let table = table.expect("a table");
    assert!(tool("beach-sstDump", &["get", &table, "ada"]).contains("is not in the table"));
    assert!(tool("beach-sstDump", &["get", "--in", "#2", &table, "ada"]).contains("PUTWITH"));

    // Given a store's directory, `get` searches only the SSTables that may hold the key.
    place.run(["put", "other", "1"]).expect(0);
    place.run(["flush"]).expect(0);
    let found = tool("beach-sstDump", &["get", "--in", "#2", ".", "ada", "--json"]);
    crate::cli::schema::assert_valid("sstDump-get", &found);
    assert!(found.matches(".sst").count() == 1 && found.contains("put_with"), "{found}");
}

/// A range with a missing or empty start begins at the start of the default keyspace, with or
/// without `--in default`.
#[test]
fn the_default_keyspace_can_be_named() {
    let place = TestDir::with(&[("", "0"), ("a", "1"), ("b", "2")]);
    place.run(["--in", "users", "put", "c", "3"]).expect(0);
    for words in
        [&["--in", "default", "scan"][..], &["scan", "--prefix", ""], &["scan", "--from", ""]]
    {
        place.run(words).expect(0).prints("\t0\na\t1\nb\t2\n");
    }
    place.run(["--in", "default", "scan", "--count", "--to", "b"]).expect(0).prints("2\n");
    place.run(["flush"]).expect(0);
    // An empty prefix covers the keys of one keyspace.
    assert_eq!(place.run(["find", "--prefix", ""]).expect(0).text().lines().count(), 3);
}

/// If a keyspace's name is lost, its keys stay. They never mix with another keyspace's keys, either
/// in this store or in one that loads its dump.
#[test]
fn a_keyspace_without_a_name_stays_apart() {
    let place = TestDir::new();
    place.run(["--in", "users", "put", "ada", "1"]).expect(0);
    place.run(["--in", "orders", "put", "o1", "9"]).expect(0);
    let db = beachdb::Db::open(place.db()).expect("a store");
    db.delete(beachdb::StoredKey::from_stored(*b"\xff\xff\x01keyspace users")).expect("a delete");
    db.close().expect("closed");
    place
        .run(["keyspaces"])
        .expect(0)
        .stderr_has("name of a keyspace is lost")
        .prints("#2\norders\n");
    place.run(["--in", "#2", "get", "ada"]).expect(0).prints("1\n");
    place
        .run(["--in", "#9", "put", "ada", "1"])
        .expect(2)
        .stderr_has("no keyspace is listed as #9");
    let copy = TestDir::new();
    copy.run(["--in", "secrets", "put", "s", "1"]).expect(0);
    copy.feed(&["load", "-"], &place.run(["dump"]).expect(0).bytes)
        .expect(0)
        .stderr_has("2 records");
    copy.run(["keyspaces"]).expect(0).prints("secrets\nlost 2\norders\n");
    copy.run(["--in", "lost 2", "scan"]).expect(0).prints("ada\t1\n");
    copy.run(["--in", "secrets", "scan"]).expect(0).prints("s\t1\n");
}

/// Keyspaces are compared by name, whatever their numbers in each store; the stores' internal keys
/// are ignored. The printed operations make the first store equal to the second.
#[test]
fn stores_are_compared_by_the_names_of_keyspaces() {
    let (one, other) = (TestDir::new(), TestDir::new());
    for name in ["gone", "users", "orders"] {
        one.run(["--in", name, "put", "k", name]).expect(0);
    }
    one.run(["keyspaces", "--drop", "gone"]).expect(0);
    one.run(["put", "short", "lived", "--ttl", "0s"]).expect(0);
    one.run(["get", "short"]).expect(1);
    other.feed(&["load", "-"], &one.run(["dump"]).expect(0).bytes).expect(0);
    let (a, b) = (one.db(), other.db());
    let (a, b) = (a.to_str().expect("text"), b.to_str().expect("text"));
    one.run(["diff", a, b]).expect(0).prints("");
    other.run(["--in", "orders", "put", "k", "new"]).expect(0);
    other.run(["--in", "fresh", "put", "f", "1"]).expect(0);
    let differences = "+ [fresh] f\t1\n~ [orders] k\torders -> new\n";
    one.run(["diff", a, b]).expect(1).prints(differences);
    one.run(["--in", "users", "diff", a, b]).expect(0).prints("");
    one.run(["--in", "fresh", "diff", a, b]).expect(1).prints("+ [fresh] f\t1\n");
    one.run(["--in", "fresh", "diff", b, a]).expect(1).prints("- [fresh] f\t1\n");
    let operations = one.run(["diff", a, b, "--as-ops"]).expect(1).bytes;
    one.feed(&["apply"], &operations).expect(0);
    one.run(["diff", a, b]).expect(0).prints("");
}

/// An invalid keyspace name in a dump makes only that line invalid. A command that puts nothing
/// creates no keyspace, and an invalid name creates no store.
#[test]
fn a_wrong_name_leaves_nothing_behind() {
    let place = TestDir::new();
    let lines = "{\"key\":\"a\",\"value\":\"1\"}\n{\"key\":\"b\",\"value\":\"1\",\"keyspace\":\"\"}\n\
        {\"key\":\"c\",\"value\":\"1\"}\n";
    place.feed(&["load", "-"], lines).expect(2).stderr_has("line 2: invalid keyspace name \"\"");
    place.feed(&["load", "--lenient", "-"], lines).expect(6).stderr_has("loaded 2 records");
    place.run(["--in", "misspelt", "del", "a"]).expect(0);
    place.run(["--in", "misspelt", "put", "a", "2", "--if-equals", "1"]).expect(1);
    place.run(["--in", "right", "put", "a", "1"]).expect(0);
    place.run(["keyspaces"]).expect(0).prints("default\nright\n");
    let nowhere = TestDir::new();
    nowhere.run(["--in", "", "put", "a", "1"]).expect(2).stderr_has("invalid keyspace name");
    assert!(!nowhere.db().exists());
}

/// `incr` keeps a key's TTL. A huge TTL is accepted, and never expires.
#[test]
fn a_counter_keeps_its_ttl() {
    let place = TestDir::new();
    place.run(["put", "visits", "1", "--ttl", "2h"]).expect(0);
    place.run(["incr", "visits"]).expect(0).prints("2\n");
    assert!(place.run(["ttl", "visits"]).expect(0).text().starts_with("7"));
    place.run(["put", "for ever", "1", "--ttl", "213503982335d"]).expect(0);
    place.run(["ttl", "for ever"]).expect(0).prints("never\n");
}

/// Keys from different keyspaces never print the same, whatever the keys and keyspaces are called.
#[test]
fn text_output_distinguishes_keyspace_names_from_keys() {
    let (place, empty) =
        (TestDir::with(&[("[p] a", "1"), ("[x]", "1"), ("p:a", "1")]), TestDir::with(&[]));
    for (name, key) in [("p", "a"), ("p", "q] a"), ("p] q", "a")] {
        place.run(["--in", name, "put", key, "1"]).expect(0);
    }
    let keys = [r"\x5bp] a", "[x]", "p:a", "[p] a", "[p] q] a", r"[p\x5d q] a"];
    let lines = keys.map(|key| format!("+ {key}\t1\n")).concat();
    place.run(["diff".into(), empty.db(), place.db()]).expect(1).prints(lines);
}

/// `diff --prefix` applies to the default keyspace or the one given by `--in`, even if the stores
/// number their keyspaces differently. The operations from `--as-ops` change no other keys.
#[test]
fn a_prefix_is_compared_in_every_keyspace_unless_one_is_named() {
    let one = TestDir::with(&[("a", "1"), ("o:1", "1"), ("o:2", "1"), ("o;", "1")]);
    let other = TestDir::with(&[("o:1", "2"), ("o:3", "2")]);
    other.run(["--in", "first", "put", "o:8", "2"]).expect(0);
    other.run(["--in", "users", "put", "o:9", "2"]).expect(0);
    one.run(["--in", "users", "put", "p", "1"]).expect(0);
    let [a, b] = [&one, &other].map(|place| place.db().display().to_string());
    let diff = |more: &[&str]| one.run([&["diff", &a, &b, "--prefix", "o:"], more].concat());
    diff(&["--in", "default"]).expect(1).prints("~ o:1\t1 -> 2\n- o:2\t1\n+ o:3\t2\n");
    diff(&["--from", "o:3"]).expect(1).prints("+ o:3\t2\n+ [first] o:8\t2\n+ [users] o:9\t2\n");
    diff(&["--in", "usres"]).expect(2).stderr_has("no keyspace usres");
    diff(&["--in", "users"]).expect(1).prints("+ [users] o:9\t2\n");
    for keyspace in ["default", "users"] {
        one.feed(&["apply"], diff(&["--as-ops", "--in", keyspace]).expect(1).bytes).expect(0);
        diff(&["--in", keyspace]).expect(0).prints("");
    }
    one.run(["scan", "--keys-only"]).expect(0).prints("a\no:1\no:3\no;\n");
    one.run(["--in", "users", "scan", "--keys-only"]).expect(0).prints("o:9\np\n");
}

/// Keys with too few separators sort between the other keys, and are still added to the right row.
#[test]
fn prefixes_end_at_a_separator_and_the_largest_come_first() {
    let (long, longer) = ("x".repeat(100), "x".repeat(1000));
    let pairs =
        [("a", "1"), ("b:1:x", "1"), ("b:2", "1"), ("b:3:x", "1"), ("b:4", "1"), ("c", "1")];
    let place =
        TestDir::with(&[&pairs[..], &[("d:1", &longer), ("d:1", "1"), ("e", "1")]].concat());
    place.run(["--in", "users", "put", "b:1", &long]).expect(0);

    let rows = |more: &[&str]| {
        let ran = place.run([&["du", "--json", "--by-prefix"], more].concat()).expect(0);
        crate::cli::schema::assert_valid("du", ran.text());
        let rows = ran.objects().into_iter().filter(|it| !it["live"].is_null());
        let row = |it: serde_json::Value| {
            let name = ["keyspace", "prefix"].map(|name| it[name].as_str().unwrap_or_default());
            format!(
                "{}{}={}",
                name.concat(),
                it["prefixes"].as_u64().map_or(String::new(), |it| it.to_string()),
                it["live"]
            )
        };
        rows.map(row).collect::<Vec<_>>().join(" ")
    };

    assert_eq!(rows(&[":"]), "d:=1 usersb:=1 b:=4 =3");
    assert_eq!(rows(&[":", "--depth", "2"]), "d:=1 usersb:=1 b:=2 =3 b:1:=1 b:3:=1");
    assert_eq!(rows(&[":", "--limit", "1"]), "d:=1 3=8");
    assert_eq!(rows(&["1", "--limit", "2"]), "d=1 usersb=1 4=7");

    let ran = place.run(["du", "--by-prefix", ":"]).expect(0);
    let lines: Vec<&str> = ran.text().lines().collect();
    assert!(lines[1].split_whitespace().eq("1007 B 1 4 B 1003 B 100 d:".split(' ')), "{lines:?}");
    assert!(lines[2].ends_with("[users] b:") && lines[4].ends_with("(no separator)"), "{lines:?}");

    place.run(["du", "--by-prefix", ""]).expect(2).stderr_has("takes a separator");
    place.run(["du", "--by-prefix", "2", "--depth", "2"]).expect(2).stderr_has("needs a separator");
}

#[test]
fn a_keyspace_without_a_name_can_be_given_one() {
    let place = TestDir::with(&[("ada", "plain")]);
    let db = beachdb::Db::open(place.db()).expect("a store");
    db.put("#2".parse::<beachdb::Keyspace>().expect("a number").key("crab"), "red").expect("a put");
    drop(db);
    place.run(["keyspaces"]).expect(0).prints("default\n#2\n");
    place.run(["keyspaces", "--set-name", "#3", "events"]).expect(2).stderr_has("it has no keys");
    place.run(["keyspaces", "--set-name", "#2", "events"]).expect(0);
    place.run(["--in", "events", "get", "crab"]).expect(0).prints("red\n");
}
