//! Every suggested command works when it is pasted into a shell. The store's path has a space and
//! both kinds of quote.

use std::fs;
use std::path::{Path, PathBuf};

use crate::support::process::Command;
use crate::support::skips::{Need, has};
use crate::support::{RunResult, RunningProcess, TestDir, bare, file_states};

const STORE: &str = "Ada's \"new\" shop";

struct AwkwardStore(TestDir);

impl AwkwardStore {
    /// Creates the store, with two keys in an SSTable and two in the WAL.
    fn new() -> AwkwardStore {
        let store = AwkwardStore(TestDir::new());
        store.script("put \"it's:1\" a\nput \"it's:2\" b --ttl 1h\nflush\nput x birch\nput y c\n");
        store
    }

    /// Creates a store of 10,000 orders and one user, which has been flushed and compacted.
    fn compacted() -> AwkwardStore {
        let store = AwkwardStore(TestDir::new());
        let rows = (0..10_000).map(|number| format!("order:{number:05}\t{number:0200}\n"));
        store.0.file("rows", rows.collect::<String>());
        store.beach(&["load", "rows"]).expect(0);
        store.script("put ada 1 --in users\ncompact --erase-history\n");
        store
    }

    fn script(&self, lines: &str) {
        let mut beach = bare();
        RunResult::of(beach.arg("--db").arg(self.0.path(STORE)).write_stdin(lines)).expect(0);
    }

    fn run(&self, program: &str, words: &[&str]) -> RunResult {
        RunResult::of(Command::new(program).current_dir(self.0.path("")).args(words))
    }

    fn beach(&self, words: &[&str]) -> RunResult {
        self.run("beach", &[&["--db", STORE], words].concat())
    }

    /// Runs the command that follows `marker` in the output, up to the end of its line.
    #[track_caller]
    fn paste(&self, ran: &RunResult, marker: &str) -> RunResult {
        self.run("sh", &["-c", &between(ran, marker, "\n")])
    }

    /// Runs a command that names no store, for a user who has set `BEACH_DB`.
    fn shell(&self, line: &str) -> RunResult {
        let mut shell = Command::new("sh");
        RunResult::of(shell.current_dir(self.0.path("")).env("BEACH_DB", STORE).args(["-c", line]))
    }

    fn file(&self, extension: &str) -> PathBuf {
        newest_file(&self.0.path(STORE), extension)
    }

    fn corrupt(&self, extension: &str, text: &str) {
        corrupt(&self.file(extension), text);
    }
}

fn newest_file(dir: &Path, extension: &str) -> PathBuf {
    let files = fs::read_dir(dir).expect("a store").map(|it| it.expect("a file").path());
    files.filter(|path| path.extension().is_some_and(|it| it == extension)).max().expect("a file")
}

/// Overwrites four bytes at the first occurrence of `text`.
fn corrupt(path: &Path, text: &str) {
    let mut bytes = fs::read(path).expect("a file");
    let at = bytes.windows(text.len()).position(|it| it == text.as_bytes()).expect("the text");
    bytes[at..at + 4].copy_from_slice(b"sand");
    fs::write(path, bytes).expect("a file");
}

/// Returns the text between two markers in a program's output.
#[track_caller]
fn between(ran: &RunResult, start: &str, end: &str) -> String {
    let all = format!("{}{}", ran.text(), ran.err);
    let Some((_, rest)) = all.split_once(start) else { panic!("no {start:?} in {all}") };
    rest.trim_start().split(end).next().expect("a command").to_owned()
}

#[test]
fn an_undo_command_restores_only_the_deleted_keys() {
    for selector in [["--prefix", "it's:"], ["--match", "it's:?"], ["--to", "j"]] {
        let store = AwkwardStore::new();
        let before = store.beach(&["scan", "--ttl", "--to", "j"]);
        let deleted = store.beach(&[&["del"], &selector[..]].concat()).expect(0);
        let other = if selector[0] == "--match" { "it's:10" } else { "z" };
        store.beach(&["put", other, "later"]).expect(0);
        store.paste(&deleted, "run:").expect(0);
        store.beach(&["del", "--if-equals", "later", other]).expect(0);
        store.beach(&["scan", "--ttl", "--to", "j"]).prints(&before.bytes);
    }
}

#[test]
fn the_commands_for_a_corrupt_sstable_lead_to_a_complete_copy() {
    let store = AwkwardStore::new();
    store.corrupt("sst", "it's");
    let failed = store.beach(&["get", "it's:1"]).expect(3);
    assert!(store.paste(&failed, "run:").text().contains("BT005"));
    let checked = store.beach(&["check"]).expect(3);
    assert!(store.paste(&checked, "run:").text().contains("BT005"));
    let viewed = store.beach(&["repair", "--pretty"]).expect(0);
    assert!(store.paste(&viewed, "run:").text().contains("BT005"));
    let plan = store.paste(&checked, "without writing anything:").expect(0);
    store.paste(&plan, "Write a repaired copy:").expect(0);
    let copy = format!("{STORE}-repaired");
    store.run("beach", &["--db", &copy, "get", "it's:1", "it's:2"]).prints("a\nb\n");
}

#[test]
fn the_commands_for_other_corrupt_files_work() {
    let store = AwkwardStore::new();
    store.corrupt("wal", "birch");
    store.paste(&store.beach(&["scan"]).expect(3), "run:").expect(3);
    store.paste(&store.beach(&["check"]).expect(3), "run:").expect(6);
    let store = AwkwardStore::new();
    fs::remove_file(store.file("sst")).expect("an SSTable");
    store.paste(&store.beach(&["scan"]).expect(3), "run:").expect(3);
    fs::remove_file(store.0.path(STORE).join("CURRENT")).expect("a file");
    store.paste(&store.beach(&["check"]).expect(3), "run:").expect(0);
}

#[test]
fn the_command_for_a_corrupt_wal_saves_its_intact_records() {
    let store = AwkwardStore::compacted();
    store.script("put a alder\nput b birch\nput c cedar\n");
    store.corrupt("wal", "birch");
    let checked = store.beach(&["check"]).expect(3);
    let plan = store.paste(&checked, "run:").expect(6);
    store.paste(&plan, "Write a repaired copy:").expect(6);

    let saved = store.run("beach", &["--db", &format!("{STORE}-repaired"), "scan"]).expect(0);
    let has_value = ["alder", "sandh", "cedar"].map(|value| saved.text().contains(value));
    assert_eq!(has_value, [true, false, true], "{}", saved.text());
}

#[test]
fn the_commands_for_a_mistaken_path_work() {
    let store = AwkwardStore(TestDir::new());
    store.paste(&store.beach(&["get", "k"]).expect(5), "run:").expect(0);
    store.beach(&["get", "KEY"]).prints("VALUE\n");
    store.paste(&store.run("beach-sstDump", &[STORE]), "run:").expect(0);
    let table = store.file("sst");
    let table = table.to_str().expect("a name");
    store.paste(&store.run("beach-walDump", &[table]).expect(5), "run:").expect(0);
    let parent = store.run("beach", &["--db", ".", "scan"]).expect(5);
    store.paste(&parent, "run:").expect(0).prints("KEY\tVALUE\n");
}

#[test]
fn the_command_for_a_corrupt_backup_works() {
    let store = AwkwardStore::new();
    store.corrupt("sst", "it's");
    let failed = store.run("beach", &["restore", STORE, "-o", "Bob's copy"]).expect(3);
    store.paste(&failed, "nothing was restored; run:").expect(0);
    store.run("beach", &["--db", "Bob's copy", "get", "y"]).prints("c\n");
}

#[test]
#[cfg(feature = "server")]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn an_undo_command_works_after_later_writes_and_beside_a_server() {
    for is_served in [false, true] {
        let store = AwkwardStore::compacted();
        let before = store.beach(&["scan", "order:"]);
        let _server =
            is_served.then(|| crate::server::ServerProcess::start(&store.0.path(STORE), &[]));
        let deleted = store.beach(&["del", "--prefix", "order:"]).expect(0);
        store.script("put a 1\nflush\nput b 2\n");
        store.paste(&deleted, "run:").expect(0);
        assert!(store.beach(&["scan", "order:"]).bytes == before.bytes);
    }
}

#[test]
fn the_command_after_a_repair_verifies_the_copy() {
    let store = AwkwardStore::compacted();
    store.beach(&["backup", "Bob's backups"]).expect(0);
    fs::remove_file(store.file("sst")).expect("an SSTable");
    let repaired = store.beach(&["repair", "--pretty", "-o", "a b", "--with", "Bob's backups"]);
    assert!(store.paste(&repaired, "Verify the copy:").expect(0).text().contains("no corruption"));
}

#[test]
fn the_commands_of_the_sstable_dump_show_what_they_promise() {
    let store = AwkwardStore::compacted();
    store.script("put order:00017 birch\nflush\n");
    let list = store.run("beach-sstDump", &["--pretty", STORE]).expect(0);
    assert!(store.paste(&list, "for one SSTable, run:").expect(0).text().contains("order:00017"));

    let mut bytes = fs::read(store.file("sst")).expect("an SSTable");
    bytes[10] ^= 1;
    fs::write(store.file("sst"), bytes).expect("an SSTable");
    let list = store.run("beach-sstDump", &["--pretty", STORE]).expect(3);
    assert!(store.paste(&list, "the corruption, run:").expect(3).text().contains("BT005"));
    let histogram = store.run("beach-sstDump", &["histogram", STORE]).expect(3);
    assert!(store.paste(&histogram, "run:").expect(3).text().contains("BT005"));
}

#[test]
fn the_command_for_a_lost_keyspace_name_gives_it_a_new_one() {
    let store = AwkwardStore::compacted();
    let with_name = store.file("sst");
    store.script("put bob 2 --in users\nflush\n");
    fs::remove_file(with_name).expect("an SSTable");
    store.paste(&store.beach(&["repair", "-o", "a b"]).expect(6), "name it with:").expect(0);
    store.run("beach", &["--db", "a b", "--in", "NAME", "get", "bob"]).prints("2\n");
}

#[test]
fn the_commands_for_a_corrupt_manifest_and_a_long_wal_work() {
    let store = AwkwardStore::compacted();
    store.0.file("large", "v".repeat(5 << 20));
    store.beach(&["put", "--no-sync", "large", "--value-file", "large"]).expect(0);
    store.paste(&store.beach(&["exists", "large"]), "to save that time, run:").expect(0);
    store.beach(&["exists", "large"]).expect(0).quietly();

    store.0.file(&format!("{STORE}/CURRENT"), "sand");
    let checked = store.paste(&store.beach(&["scan"]).expect(3), "run:").expect(3);
    assert!(checked.text().contains("CURRENT"), "{}", checked.text());
    let plan = store.paste(&checked, "run:").expect(0);
    store.paste(&plan, "Write a repaired copy:").expect(0);
    store.run("beach", &["--db", &format!("{STORE}-repaired"), "exists", "large"]).expect(0);
}

#[test]
fn the_command_for_a_corrupt_backup_restores_an_older_one() {
    let store = AwkwardStore::compacted();
    store.beach(&["backup", "b"]).expect(0);
    store.script("put order:00017 birch\nflush\n");
    let newer = store.beach(&["backup", "b"]).expect(0);
    corrupt(&newest_file(&store.0.path(newer.text().trim()), "sst"), "birch");
    let failed = store.run("beach", &["restore", "b", "-o", "a b"]).expect(3);
    store.paste(&failed, "nothing was restored; run:").expect(0);
    store.run("beach", &["--db", "a b", "scan", "--count"]).prints("10000\n");
}

#[test]
fn the_commands_for_the_files_of_another_engine_work() {
    let store = AwkwardStore(TestDir::new());
    let fixture = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/rocksdb/base");
    store.run("cp", &["-R", fixture, STORE]).expect(0);
    store.paste(&store.beach(&["put", "a", "1"]).expect(5), "to migrate it:").expect(0);
    store.run("beach", &["diff", STORE, "NEW"]).expect(0);

    let table = store.file("sst").display().to_string();
    let wal = store.file("log").display().to_string();
    for (program, words, status, shown) in [
        ("beach-sstDump", &["--layout", &table][..], 0, "entries"),
        ("beach-sstDump", &["get", STORE, "a"], 1, ""),
        ("beach-manifest", &[&wal], 0, "in the log"),
    ] {
        let pasted = store.paste(&store.run(program, words), "run:").expect(status);
        assert!(pasted.text().contains(shown), "{words:?}");
    }
    let refused = store.run("beach", &["--db", &wal, "scan"]);
    assert!(store.paste(&refused, "these commands:").expect(0).text().contains("in the log"));

    store.corrupt("log", "in the log");
    let dumped = store.run("beach-walDump", &[STORE]).expect(3);
    assert!(store.paste(&dumped, "the lost data, run:").expect(3).text().contains("sandhe log"));
}

#[test]
fn the_commands_for_a_mistaken_command_work() {
    let store = AwkwardStore::compacted();
    let listed = store.paste(&store.run("beach", &[STORE]).expect(2), "as in:").expect(0);
    assert_eq!(listed.text().lines().count(), 10_000);

    store.0.file("FILE", r#"{"op":"put","key":"a","value":"1"}"#);
    store.beach(&["load", "FILE"]).expect(2).stderr_has("run: beach apply FILE");
    store.beach(&["apply", "FILE"]).expect(0);
    store.beach(&["dump", "-o", "FILE"]).expect(0);
    store.beach(&["apply", "FILE"]).expect(2).stderr_has("run: beach load FILE");
    store.beach(&["load", "FILE"]).expect(0);
}

/// Only the port differs from the printed commands.
#[cfg(feature = "server")]
#[test]
fn the_commands_for_a_new_certificate_connect_over_tls() {
    if !has(Need::Redis, "redis-cli --tls --version") {
        return;
    }
    let store = AwkwardStore(TestDir::new());
    let made = store.run("beach", &["cert", "Ada's key"]).expect(0);
    let printed =
        |label| made.err.lines().find_map(|it| it.strip_prefix(label)).expect("a command");
    let port = crate::server::free_port().to_string();
    let serve = format!("exec {} --listen 127.0.0.1:{port}", printed("try: "));

    let mut shell = Command::new("sh");
    let mut server =
        RunningProcess::start(shell.args(["-c", &serve]).current_dir(store.0.path("")));
    server.read_line();
    store.run("sh", &["-c", &printed("and: ").replace("7379", &port)]).prints("PONG\n");
    server.signal(rustix::process::Signal::TERM);
    server.wait().expect(0);
}

#[test]
fn the_command_for_a_store_with_reserved_keys_converts_it() {
    let store = AwkwardStore(TestDir::new());
    let fixture = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/v1/reserved");
    store.run("cp", &["-R", fixture, STORE]).expect(0);
    store.paste(&store.beach(&["put", "a", "1"]), "run:").expect(0);
    store.run("beach", &["--db", "NEW", "scan"]).prints(store.beach(&["scan"]).expect(0).bytes);
    store.run("beach", &["--db", "NEW", "put", "a", "1"]).expect(0);
}

#[test]
fn the_commands_that_find_data_elsewhere_find_it() {
    let store = AwkwardStore::compacted();
    store.script("put KEY birch --ttl 1ms\ndel KEY\n");

    let absent = store.run("beach-sstDump", &["get", STORE, "KEY"]).expect(1);
    let find = between(&absent, "and `", "`");
    assert!(store.shell(&format!("{find} KEY")).expect(0).text().contains(".wal"));

    let versions = store.beach(&["find", "KEY", "--json"]).objects();
    let seqno = versions.iter().filter_map(|it| it["seqno"].as_u64()).min().expect("a version");
    let rewound = store.beach(&["rewind", "KEY", "--to-seq", &seqno.to_string()]);
    assert!(store.shell(&between(&rewound, "see:", "\n")).expect(0).text().contains("birch"));

    let gap = store.run("beach-walDump", &["--old", "--from-seq", "1", STORE]);
    let find = between(&gap, "; `", "`");
    assert!(store.shell(&format!("{find} order:00017")).expect(0).text().contains(".sst"));
    store.shell(&between(&gap, "use `", "`").replace("SIZE", "3G")).expect(0);
    assert!(store.beach(&["config"]).text().contains("3 GiB"));

    store.beach(&["load", "--sorted", "rows"]).expect(0);
    let refused = store.run("beach-sstDump", &["--op", "ingest", STORE]).expect(2);
    assert!(store.shell(&between(&refused, "; `", "`")).expect(0).text().contains("ingest"));
}

#[test]
fn the_command_of_du_frees_the_space() {
    let store = AwkwardStore::compacted();
    store.script("del --prefix order:\nflush\n");
    let size = || file_states(&store.0.path(STORE)).values().map(|it| it.0.len()).sum();
    let before: usize = size();
    store.shell(&between(&store.beach(&["du"]), "\n`", "` would free")).expect(0);
    assert!(size() < before / 2);
}

#[test]
fn the_commands_that_lead_to_help_work() {
    let store = AwkwardStore::compacted();
    for (words, marker) in [(&["man", "sand"][..], "run:"), (&[], "see:")] {
        assert!(store.paste(&store.beach(words), marker).expect(0).text().contains("Usage"));
    }

    let unknown = store.beach(&["explain", "XX999"]).expect(2);
    assert!(store.shell(&between(&unknown, "run:", ";")).expect(0).text().contains("BT005"));
    store.shell(&between(&unknown, "runs:", "\n").replace("KEY", "order:00017")).expect(0);

    let mistaken = store.run("beach-crash", &[STORE]).expect(2);
    let tested = store.shell(&format!("{} --cycles 3", between(&mistaken, ", run:", "\n")));
    assert!(tested.text().contains("keys, unchanged"), "{}", tested.err);
}

#[test]
fn the_last_commands_of_the_tour_read_its_store() {
    let store = AwkwardStore(TestDir::new());
    let tour = store.run("beach", &["tour", "--dir", "a b"]).expect(0);
    let prompt =
        tour.text().lines().rfind(|line| line.contains("$ beach --db")).expect("a command");
    let prompt = prompt.trim_start_matches([' ', '$']);
    store.shell(&format!("echo get tide | {prompt}")).expect(0).prints("high\n");

    let export = between(&tour, "$ export", "\n");
    store.shell(&format!("export {export}; beach get tide")).expect(0).prints("high\n");
}

/// The test only adds the option that keeps the user's browser closed.
#[cfg(feature = "server")]
#[test]
fn the_last_command_of_the_tour_serves_the_web_ui() {
    let store = AwkwardStore(TestDir::new());
    let tour = store.run("beach", &["tour"]).expect(0);
    let play = format!("exec {} --no-browser", between(&tour, "Try these next:\n\n  $", "#"));

    let mut shell = Command::new("sh");
    let mut server =
        RunningProcess::start(shell.args(["-c", &play]).env("TMPDIR", store.0.path("")));
    let line = server.read_line();
    let address = line.strip_prefix("http://127.0.0.1:").and_then(|rest| rest.split_once('/'));
    let port = address.expect("an address").0.parse().expect("a port");
    let page = crate::server::http::http_call_port(port, "GET /", "").expect("a response");
    assert!(page.body.contains("<title>BeachDB"), "{}", page.status);
    server.signal(rustix::process::Signal::TERM);
    server.wait().expect(0);
}

#[test]
fn the_commands_for_a_browser_profile_print_its_data() {
    if !has(Need::Sqlite, "sqlite3 --version") {
        return;
    }
    let store = AwkwardStore(TestDir::new());
    let fixture = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/leveldb/indexeddb/chat.leveldb");
    store.shell("mkdir -p old 'new profile'/IndexedDB/site").expect(0);
    store.run("cp", &["-R", fixture, "old/chat.indexeddb.leveldb"]).expect(0);
    let schema = "CREATE TABLE indexed_db_metadata (name BLOB)";
    store.run("sqlite3", &["new profile/IndexedDB/site/ABC", schema]).expect(0);

    for (profile, shown) in [("old", "Привет"), ("new profile", schema)] {
        let refused = store.run("beach", &["--db", profile, "scan"]).expect(5);
        assert!(store.paste(&refused, "run:").text().contains(shown), "{}", refused.err);
    }
}

/// Only the port differs from the printed commands.
#[cfg(feature = "server")]
#[test]
fn the_commands_for_the_files_of_redis_copy_its_keys() {
    use crate::support::until;

    if !has(Need::Redis, "redis-server --version") {
        return;
    }
    let store = AwkwardStore::compacted();
    let mut redis = Command::new("redis-server");
    redis.args(["--port", "0", "--unixsocket", "redis.sock"]).current_dir(store.0.path(""));
    let _redis = redis.spawn().expect("it starts");
    let call = |words: &str| store.shell(&format!("redis-cli -s redis.sock {words}"));
    until("Redis has the key", || (call("set tide low").text() == "OK\n").then_some(()));
    call("save").prints("OK\n");

    let refused = store.beach(&["load", "dump.rdb"]).expect(5);
    for command in between(&refused, "instead (", ")").split(", then ") {
        call(command).expect(0);
    }
    let copy = "cp appendonlydir/*.base.aof FILE || cp appendonly.aof FILE";
    until("Redis has written its commands", || (store.shell(copy).code == 0).then_some(()));

    let refused = store.beach(&["load", "FILE"]).expect(5);
    let serve = format!("exec {} --listen 127.0.0.1:0 -q", between(&refused, ", run", ","));
    let mut shell = Command::new("sh");
    shell.args(["-c", &serve]).env("BEACH_DB", STORE).current_dir(store.0.path(""));
    let server = crate::server::ServerProcess::run(shell, false);
    let pipe = between(&refused, ", then", "\n").replace("7379", &server.port.to_string());
    store.shell(&pipe).expect(0);
    store.beach(&["get", "tide"]).prints("low\n");
}

#[cfg(feature = "server")]
#[test]
fn the_commands_of_explain_get_show_the_servers_figures() {
    if !has(Need::Redis, "redis-cli --version") {
        return;
    }
    let store = AwkwardStore::compacted();
    let server = crate::server::ServerProcess::start(&store.0.path(STORE), &[]);
    server.connect().call(&["CONFIG", "SET", "slowlog-log-slower-than", "0"]);
    let explained = store.beach(&["explain", "get", "order:00017"]).expect(0);

    assert!(store.paste(&explained, "slow commands:").expect(0).text().contains("order:00017"));
    let watch = between(&explained, "clients wait:", "\n");
    assert_eq!(store.shell(&format!("{watch} | head -n 2")).text().lines().count(), 2);
}
