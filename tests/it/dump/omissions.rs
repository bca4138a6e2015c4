//! The dump programs answer a question completely, or say what they have left out.

use tempfile::TempDir;

use super::selection::{objects, run, seqnos, text};
use crate::support::process::Command;

/// Runs commands of `beach` on the store `s` in a new directory. `ingest KEY` is a sorted load.
fn store_after(commands: &[&str]) -> TempDir {
    let home = tempfile::tempdir().expect("a directory");
    for line in commands {
        let mut command = Command::new("beach");
        command.current_dir(home.path()).args(["--db", "s"]);
        match line.strip_prefix("ingest ") {
            Some(key) => command.args(["load", "--sorted"]).write_stdin(format!("{key}\t1\n")),
            None => command.args(line.split(' ')),
        };
        command.assert().success();
    }
    home
}

#[test]
fn the_name_internal_belongs_to_the_user_who_takes_it() {
    let home = store_after(&["--in users put ada 1", "flush"]);
    let dir = home.path();
    let keyspaces = |program: &str, kind| {
        let found = objects(dir, &format!("{program} --keyspace internal s"), kind);
        found.iter().map(|it| text(it, "keyspace").to_owned()).collect::<Vec<_>>()
    };
    assert_eq!(keyspaces("beach-sstDump", "entry")[0], "#1");
    assert_eq!(keyspaces("beach-walDump --old", "op")[0], "#1");

    for line in ["--in internal put flushed 1", "flush", "--in internal put recent 2"] {
        assert_eq!(run(dir, &format!("beach --db s {line}")).code, 0);
    }
    assert_eq!(keyspaces("beach-sstDump", "entry"), ["#3"]);
    assert_eq!(keyspaces("beach-walDump", "op"), ["#3", "#3"]);

    let mut rows = objects(dir, "beach-walDump --old --stats s", "stats");
    rows.retain(|row| row["by"] == "keyspace" && row["keyspace"] == "internal");
    assert_eq!(rows.len(), 1);
}

#[test]
fn an_ingest_counts_as_one_operation() {
    let home = store_after(&["ingest a", "put b 1", "put c 1", "ingest d", "put e 1", "ingest f"]);
    let shown = |options: &str| {
        let mut all =
            run(home.path(), &format!("beach-walDump --json --ops {options} s")).objects();
        all.retain(|it| it["t"] == "op" || it["t"] == "ingest");
        seqnos(&all)
    };
    let all = shown("--old");
    assert_eq!(all.len(), 6);
    for count in 1..=6 {
        assert_eq!(shown(&format!("--last {count}")), all[6 - count..]);
        assert_eq!(shown(&format!("--old --limit {count}")), all[..count]);
    }

    assert!(objects(home.path(), "beach-walDump --old --stats s", "ingest").is_empty());
    let rows = objects(home.path(), "beach-walDump --old --stats s", "stats");
    assert!(rows.iter().any(|row| row["kind"] == "ingest" && row["ops"] == 3), "{rows:?}");
}

#[test]
fn last_warns_about_a_missing_wal_only_among_its_operations() {
    let home = store_after(&["put a 1", "put b 1", "flush", "put c 1", "flush", "put d 1"]);
    std::fs::remove_file(home.path().join("s/000003.wal.old")).expect("the WAL of c");
    assert_eq!(run(home.path(), "beach-walDump --last 1 s").err, "");
    assert!(run(home.path(), "beach-walDump --last 2 s").err.contains("after seqno 3"));
}

#[test]
fn no_program_takes_an_option_as_the_value_of_another() {
    let home = store_after(&["put -- --stats 1"]);
    for line in [
        "beach --db s scan --prefix --count",
        "beach wal --prefix --stats s",
        "beach-walDump --key --old s",
        "beach-sstDump --from --entries s",
        "beach-manifest --match --history s",
        "beach-crash run --dir d --ready true --server --quiet -- true",
    ] {
        let ran = run(home.path(), line);
        assert!(ran.code == 2 && ran.err.contains("Is a variable empty?"), "{line}: {}", ran.err);
    }
    assert_eq!(objects(home.path(), "beach-walDump --prefix=--stats s", "op").len(), 1);
}

#[test]
fn op_selects_the_entries_of_sstables() {
    let home = store_after(&[
        "put a 1",
        "put b 1",
        "put c 1",
        "flush",
        "del a",
        "del --prefix b",
        "flush",
    ]);
    for (kinds, count) in [("put", 3), ("del", 2), ("del-range", 1), ("put,del", 5), ("merge", 0)] {
        let entries = objects(home.path(), &format!("beach-sstDump --op {kinds} s"), "entry");
        assert_eq!(entries.len(), count, "{kinds}");
    }

    let fixtures = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/rocksdb");
    let mut tombstones = objects(&fixtures, "beach-sstDump --entries base", "entry");
    tombstones.retain(|entry| text(entry, "kind").starts_with("del"));
    assert!(!tombstones.is_empty());
    assert_eq!(objects(&fixtures, "beach-sstDump --op del base", "entry"), tombstones);
}

#[test]
fn the_histogram_names_the_largest_values_and_their_keyspaces() {
    let home = store_after(&["put small 1", &format!("--in files put photo {:0900}", 0), "flush"]);
    let largest = &objects(home.path(), "beach-sstDump histogram s", "largest_value")[0];
    assert!(largest["key"] == "photo" && largest["size"] == 900, "{largest}");

    let ran = run(home.path(), "beach-sstDump histogram s");
    let out = String::from_utf8_lossy(ran.bytes.as_ref());
    assert!(out.contains("[files] photo") && out.contains("[files] \"p"), "{out}");
    assert!(run(home.path(), "beach-sstDump get s photo").err.contains("--keyspace"));
}
