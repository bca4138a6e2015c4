//! Every suggested command works when it is pasted into a shell. The store's path has a space and
//! both kinds of quote.

use std::fs;
use std::path::PathBuf;

use super::{RunResult, TestDir, bare};
use crate::support::process::Command;

const STORE: &str = "Ada's \"new\" shop";

struct AwkwardStore(TestDir);

impl AwkwardStore {
    /// Creates the store, with two keys in an SSTable and two in the WAL.
    fn new() -> AwkwardStore {
        let store = AwkwardStore(TestDir::new());
        store.script("put \"it's:1\" a\nput \"it's:2\" b --ttl 1h\nflush\nput x birch\nput y c\n");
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
        let all = format!("{}{}", ran.text(), ran.err);
        let (_, rest) = all.split_once(marker).unwrap_or_else(|| panic!("no {marker:?} in {all}"));
        self.run("sh", &["-c", rest.trim_start().lines().next().expect("a command")])
    }

    fn file(&self, extension: &str) -> PathBuf {
        let files =
            fs::read_dir(self.0.path(STORE)).expect("a store").map(|it| it.expect("a file").path());
        files
            .filter(|path| path.extension().is_some_and(|it| it == extension))
            .max()
            .expect("a file")
    }

    /// Overwrites four bytes at the first occurrence of `text` in the newest such file.
    fn corrupt(&self, extension: &str, text: &str) {
        let path = self.file(extension);
        let mut bytes = fs::read(&path).expect("a file");
        let at = bytes.windows(text.len()).position(|it| it == text.as_bytes()).expect("the text");
        bytes[at..at + 4].copy_from_slice(b"sand");
        fs::write(path, bytes).expect("a file");
    }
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
        store.beach(&["scan", "--ttl", "--to", "j"]).prints(&before.out);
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
    let viewed = store.beach(&["repair", "--pretty"]).expect(6);
    assert!(store.paste(&viewed, "run:").text().contains("BT005"));
    let plan = store.paste(&checked, "without writing anything:").expect(6);
    store.paste(&plan, "\nrun:").expect(0);
    let copy = format!("{STORE}-repaired");
    store.run("beach", &["--db", &copy, "get", "it's:1", "it's:2"]).prints("a\nb\n");
    let partial = store.beach(&["repair", "-o", "a b"]).expect(6);
    store.paste(&partial, "\nrun:").expect(0);
    store.run("beach", &["--db", "a b-filled", "scan", "--count"]).prints("4\n");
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
    store.paste(&store.beach(&["check"]).expect(3), "run:").expect(6);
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
    store.paste(&failed, "nothing was restored; run:").expect(6);
    store.run("beach", &["--db", "Bob's copy", "get", "y"]).prints("c\n");
}
