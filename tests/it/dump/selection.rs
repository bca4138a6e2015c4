//! The options that select a part of a dump, and what the dumps say about the history of a key.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use beachdb::runtime::random::SplitMix64;
use beachdb::{Db, Durability, Options, Result, WriteBatch};
use serde_json::Value;

use crate::cli::schema::assert_valid;
use crate::support::process::Command;
use crate::support::{RunResult, TestDir, operation};

/// Runs a command line, whose words are separated by single spaces, in a directory.
pub(super) fn run(dir: &Path, line: &str) -> RunResult {
    let mut words = line.split(' ');
    let mut command = Command::new(words.next().expect("a program"));
    RunResult::of(command.args(words).current_dir(dir).env("COLUMNS", "80"))
}

/// Runs a command line with `--json`, and returns its objects of one kind.
pub(super) fn objects(dir: &Path, line: &str, kind: &str) -> Vec<Value> {
    let ran = run(dir, &format!("{line} --json"));
    assert!(ran.code <= 1, "{line}: {}", ran.err);
    ran.objects().into_iter().filter(|object| object["t"] == kind).collect()
}

pub(super) fn text<'a>(object: &'a Value, field: &str) -> &'a str {
    object[field].as_str().unwrap_or_default()
}

pub(super) fn seqnos(objects: &[Value]) -> Vec<u64> {
    objects.iter().map(|object| object["seqno"].as_u64().expect("a seqno")).collect()
}

fn random_key(rng: &mut SplitMix64) -> String {
    format!("tenant/{}/{:03}", ["acme", "globex"][rng.below(2) as usize], rng.below(300))
}

/// Writes a history with two keyspaces, range deletes, flushes and a compaction.
fn random_store(rng: &mut SplitMix64) -> Result<TestDir> {
    let place = TestDir::new();
    let db = Options::new().table_size(32 << 10).open(place.db())?;
    let keyspaces = [db.keyspace("default")?, db.keyspace("users")?];
    for step in 1..=1400 {
        let keyspace = keyspaces[rng.below(2) as usize];
        let key = random_key(rng);
        let mut batch = WriteBatch::new();
        match rng.below(100) {
            0 => batch.delete_range(keyspace.key(&key[..key.len() - 1])..keyspace.key(key + "~")),
            1 => batch.delete_range(keyspace.key("tenant/acme/1")..keyspace.key("tenant/acme/25")),
            2..20 => batch.delete(keyspace.key(key)),
            _ => batch.put(keyspace.key(key), format!("{:0200}", rng.below(1000))),
        };
        db.write(batch, Durability::Buffered)?;
        match step {
            500 => drop(db.compact("a".."z")?),
            900 | 1300 => db.flush()?,
            _ => {}
        }
    }
    db.close()?;
    Ok(place)
}

/// A range of keys in one keyspace, or in all of them.
struct Range {
    from: String,
    to: String,
    keyspace: Option<&'static str>,
}

impl Range {
    /// Whether an operation or an entry of a dump overlaps the range. `users` is keyspace #2.
    fn overlaps(&self, object: &Value) -> bool {
        let keyspace = match text(object, "keyspace") {
            "" => "default",
            "#2" => "users",
            other => other,
        };
        let key = text(object, "key");
        let has_key = match object["to"].as_str() {
            Some(end) => key.max(&self.from) < end.min(&self.to),
            None => (self.from.as_str()..self.to.as_str()).contains(&key),
        };
        has_key && self.keyspace.is_none_or(|selected| selected == keyspace)
    }
}

#[test]
fn a_selection_shows_exactly_its_part_of_the_whole_dump() -> Result<()> {
    let mut rng = SplitMix64::new(1);
    let place = random_store(&mut rng)?;
    let dir = place.root();

    let mut tombstones = 0;
    for (program, kind) in
        [("beach-walDump --old --ops", "op"), ("beach-sstDump --entries", "entry")]
    {
        let all = objects(dir, &format!("{program} db"), kind);
        for round in 0..9 {
            let key = random_key(&mut rng);
            let prefix = key[..key.len() - 1].to_owned();
            let keyspace = [None, Some("default"), Some("users")][rng.below(3) as usize];
            let (mut options, to) = match round % 3 {
                0 => (format!("--prefix {prefix}"), format!("{prefix}~")),
                1 => (format!("--match {prefix}?"), format!("{prefix}~")),
                _ => {
                    (format!("--from {prefix} --to tenant/globex/1"), "tenant/globex/1".to_owned())
                }
            };
            options.extend(keyspace.map(|name| format!(" --keyspace {name}")));

            let range = Range { from: prefix, to, keyspace };
            let expected: Vec<_> = all.iter().filter(|it| range.overlaps(it)).cloned().collect();
            tombstones +=
                expected.iter().filter(|it| text(it, "key") < range.from.as_str()).count();
            assert_eq!(
                objects(dir, &format!("{program} {options} db"), kind),
                expected,
                "{options}"
            );

            let first = objects(dir, &format!("{program} {options} --limit 3 db"), kind);
            assert_eq!(first, expected[..expected.len().min(3)], "{options}");
        }
    }

    assert!(tombstones > 0, "no range tombstone started before a selection");
    Ok(())
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn the_dumps_show_every_version_and_range_delete_that_find_shows() -> Result<()> {
    let mut rng = SplitMix64::new(2);
    let place = random_store(&mut rng)?;
    let dir = place.root();
    let mut covered = 0;
    for round in 0..200 {
        if round >= 12 && covered > 0 {
            break;
        }
        let key = format!("tenant/acme/{:03}", 90 + rng.below(170));
        let keyspace = ["default", "users"][rng.below(2) as usize];
        let found = objects(dir, &format!("beach --db db --in {keyspace} find {key}"), "found");
        let logged =
            objects(dir, &format!("beach-walDump --old --in {keyspace} --key {key} db"), "op");
        let lookup = format!("beach-sstDump get db {key} --in {keyspace}");
        let stored = objects(dir, &lookup, "version");
        let covering = objects(dir, &lookup, "range_tombstone");
        let live = objects(dir, &format!("beach-walDump --in {keyspace} --key {key} db"), "op");

        let dumped = logged.iter().chain(&stored).filter(|it| it["kind"] != "del_range");
        let dumped: BTreeSet<_> =
            seqnos(&dumped.cloned().collect::<Vec<_>>()).into_iter().collect();
        assert_eq!(dumped, seqnos(&found).into_iter().collect(), "{key}");
        // The range delete that hides a version in an SSTable is in an SSTable or in a live WAL.
        for version in found.iter().filter(|it| text(it, "path").ends_with(".sst")) {
            let Some(seqno) = version["deleted_by"].as_u64() else { continue };
            covered += usize::from(seqnos(&covering).contains(&seqno));
            assert!(
                [seqnos(&covering), seqnos(&live)].concat().contains(&seqno),
                "{key}: {version}"
            );
        }
    }
    assert!(covered > 0, "no key was covered by a range tombstone in an SSTable");
    Ok(())
}

#[test]
fn the_last_operations_are_counted_across_retained_wals() -> Result<()> {
    let place = random_store(&mut SplitMix64::new(3))?;
    let dir = place.root();
    for (options, count) in
        [("", 5), ("", 150), (" --op del --in users", 40), (" --op del-range", 999)]
    {
        let all = objects(dir, &format!("beach-walDump --old --ops{options} db"), "op");
        let last = objects(dir, &format!("beach-walDump --last {count}{options} db"), "op");
        assert_eq!(last, all[all.len().saturating_sub(count)..], "{options}");
    }
    let deletes = objects(dir, "beach-walDump --old --op del db", "op");
    let kinds: BTreeSet<_> = deletes.iter().map(|it| text(it, "kind")).collect();
    assert_eq!(kinds, BTreeSet::from(["del", "del_range"]));
    Ok(())
}

#[test]
fn the_statistics_add_up_the_selected_operations() {
    let place =
        TestDir::with(&[("user:1", "ada"), ("user:2", "bob"), ("user:1", "ann"), ("tide", "low")]);
    place.feed(&["--in", "jobs", "apply"], r#"{"op":"del","key":"job/eu/7"}"#).expect(0);
    let dir = place.root();
    let rows = |options: &str, by: &str| -> Vec<String> {
        let all = objects(dir, &format!("beach-walDump --stats{options} db"), "stats");
        let row = |it: &Value| {
            format!("{}{} {} {}", text(it, "kind"), text(it, "key"), it["ops"], it["bytes"])
        };
        all.iter().filter(|it| it["by"] == by).map(row).collect()
    };
    assert_eq!(rows(" --in default", "kind"), ["put 4 34"]);
    assert_eq!(rows(" --in default", "prefix"), ["user: 3 27", " 1 7"]);
    assert_eq!(rows(" --in default", "key"), ["user:1 2 18", "tide 1 7", "user:2 1 9"]);
    place.run(["--in", "jobs", "put", "job/eu/7", "x"]).expect(0);
    assert_eq!(rows(" --op put --prefix job/", "prefix"), ["job/eu/ 1 9"]);
    assert_valid("wal", run(dir, "beach-walDump --stats --json db").expect(0).text());
}

#[test]
fn a_narrow_range_of_an_sstable_reads_few_blocks_and_says_so() {
    let place = TestDir::new();
    let lines: String = (0..20_000).map(|number| format!("order:{number:05}\tpaid\n")).collect();
    place.feed(&["load", "--sorted"], lines).expect(0);
    let dir = place.root();
    let summary = &objects(dir, "beach-sstDump --prefix order:1234 db", "summary")[0];
    assert!(summary["blocks"].as_u64() <= Some(2) && summary["shown"] == 10, "{summary}");
    assert!(summary["unchecked_bytes"].as_u64() > Some(50_000), "{summary}");
    let shown = run(dir, "beach-sstDump --pretty --prefix order:1234 db").expect(0);
    assert!(shown.text().contains("order:12349") && shown.text().contains("not read or checked"));
    assert_eq!(
        run(dir, "beach-sstDump --pretty --entries db").text().matches("paid").count(),
        20_000
    );
    run(dir, "beach-sstDump --layout --prefix a db").expect(2).stderr_has("cannot be combined");
}

#[test]
fn a_manifest_shows_the_edits_that_touched_a_range() -> Result<()> {
    let place = TestDir::new();
    let db = Db::open(place.db())?;
    for key in ["apple", "melon", "apricot"] {
        db.put(key, "1")?;
        db.flush()?;
    }
    db.compact("a".."b")?;
    db.close()?;
    let causes = |options: &str| -> Vec<String> {
        let edits = objects(place.root(), &format!("beach-manifest {options} db"), "edit");
        edits.iter().map(|edit| text(edit, "reason").to_owned()).collect()
    };
    assert_eq!(causes("--prefix ap"), ["flush", "flush", "compaction"]);
    assert_eq!(causes("--from m"), ["flush"]);
    assert_eq!(causes("--prefix ap --limit 1"), ["flush"]);
    assert_eq!(causes("--prefix zebra"), [""; 0]);
    run(place.root(), "beach --db db --in users manifest").stderr_has("no keyspace named users");
    Ok(())
}

#[test]
fn the_files_of_another_engine_have_the_same_selection() {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/rocksdb");
    for (program, kind) in [("beach-walDump --ops", "op"), ("beach-sstDump --entries", "entry")] {
        let all = objects(&dir, &format!("{program} base"), kind);
        for (options, from, to) in [("--prefix k001", "k001", "k002"), ("--in blobs", "b", "c")] {
            let range = Range { from: from.to_owned(), to: to.to_owned(), keyspace: None };
            let expected: Vec<_> = all.iter().filter(|it| range.overlaps(it)).cloned().collect();
            assert!(!expected.is_empty() && expected.len() < all.len());
            assert_eq!(
                objects(&dir, &format!("{program} {options} base"), kind),
                expected,
                "{options}"
            );
        }
    }

    // This WAL was written before its column family had timestamps.
    for options in ["--ops", "--prefix customer:00003"] {
        let ops = objects(&dir, &format!("beach-walDump --old {options} timestamps-on-wal"), "op");
        assert!(ops.iter().any(|op| op["kind"] == "del_range"), "{options}");
    }

    assert_eq!(seqnos(&objects(&dir, "beach-walDump --last 2 base", "op")), [436, 437]);
    assert_valid("wal-foreign", run(&dir, "beach-walDump --stats --json base").expect(0).text());
    let edits = objects(&dir, "beach-manifest --in blobs base", "edit");
    assert!(edits.len() == 1 && edits[0]["family"] == 1, "{edits:?}");
}

#[test]
fn an_ingest_is_a_row_and_no_gap_in_the_history() {
    let place = TestDir::with(&[("wanted", "1")]);
    place.feed(&["load", "--sorted"], "wanted\t2\nzebra\t2\n").expect(0);
    place.run(["put", "other", "3"]).expect(0);
    let dir = place.root();
    let ran = run(dir, "beach-walDump --old --ops --json db").expect(0).quietly();
    assert_valid("wal", ran.text());
    let rows: Vec<_> =
        ran.objects().into_iter().filter(|it| it["t"] == "op" || it["t"] == "ingest").collect();
    assert_eq!((seqnos(&rows), &rows[1]["entries"]), (vec![1, 2, 3], &Value::from(2)));
    assert_eq!(objects(dir, "beach-walDump --key wanted db", "ingest").len(), 1);
    assert_eq!(objects(dir, "beach-walDump --key other db", "ingest").len(), 0);
    run(dir, "beach-walDump --pretty --limit 1 db").stderr_has("--old shows the retained WALs");
}

#[test]
fn a_time_window_shows_the_writes_whose_time_was_lost_to_corruption() {
    let place = TestDir::new();
    let lines = ["first", "broken", "survivor"].map(|key| operation(key, "v")).concat();
    place.feed(&["apply", "--no-sync", "--batch", "1"], lines).expect(0);
    place.run(["put", "last", "v"]).expect(0);
    let path = place.db().join("000001.wal");
    let mut bytes = fs::read(&path).expect("the WAL");
    let at = bytes.windows(6).position(|it| it == b"broken").expect("the key");
    bytes[at..at + 2].fill(b'X');
    fs::write(path, bytes).expect("the WAL");
    let ran = run(place.root(), "beach-walDump --since 1h db").expect(3);
    assert!(ran.text().contains("survivor"), "{}", ran.text());
}

#[test]
fn following_ends_at_the_limit() {
    let place = TestDir::with(&[("a", "1"), ("b", "2"), ("c", "3")]);
    let ops = objects(place.root(), "beach-walDump --follow --limit 2 db", "op");
    assert_eq!(seqnos(&ops), [1, 2]);
}

#[test]
fn dates_in_the_key_range_of_a_manifest_dump_get_a_hint() {
    let place = TestDir::with(&[("job", "done")]);
    place.run(["flush"]).expect(0);
    let dump = |from: &str, to: &str| place.run(["manifest", "--from", from, "--to", to]).expect(0);
    dump("2020-01-01", "2099-01-01").stderr_has("--since");
    dump("a", "z").quietly();
}
