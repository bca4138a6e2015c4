//! `compact` and `lsm`: which entries a compaction drops and keeps, and reads during a compaction.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use beachdb::{Attributes, Db, Durability, WriteBatch};
use rustix::process::Signal;
use serde_json::Value;

use crate::support::{RunResult, TestDir, operation};

/// An incompressible value of this length, different for every seed.
fn noise(seed: u64, length: usize) -> String {
    hex::encode(crate::support::noise(seed, length / 16 * 8))
}

/// Puts these keys in one batch, which stays in the WAL.
fn put(place: &TestDir, keys: std::ops::Range<u64>, round: u64, length: usize) {
    let line = |n: u64| operation(&format!("k{n:06}"), &noise(n * 31 + round, length));
    let lines: String = keys.map(line).collect();
    place.feed(&["apply", "--batch", "0", "--no-sync"], lines).expect(0);
}

/// Puts these keys and flushes them to an SSTable. Small SSTables are not compacted until there are
/// many.
fn table(place: &TestDir, keys: std::ops::Range<u64>, round: u64, length: usize) {
    put(place, keys, round, length);
    place.run(["flush"]).expect(0);
}

/// Returns the file numbers of the live SSTables.
fn live(place: &TestDir) -> BTreeSet<u64> {
    let objects = place.run(["lsm", "--json"]).expect(0).objects();
    let tables = objects.iter().filter(|it| it["t"] == "table");
    tables.map(|it| it["number"].as_u64().expect("a number")).collect()
}

/// Returns the file numbers of all SSTables in the directory, including temporary ones.
fn on_disk(place: &TestDir) -> BTreeSet<u64> {
    files(place).keys().copied().collect()
}

fn files(place: &TestDir) -> std::collections::BTreeMap<u64, PathBuf> {
    let entries = std::fs::read_dir(place.db()).expect("the store").flatten();
    let number = |path: &PathBuf| path.file_name()?.to_str()?.split_once(".sst")?.0.parse().ok();
    entries.map(|entry| entry.path()).filter_map(|path| Some((number(&path)?, path))).collect()
}

fn summary(ran: RunResult) -> Value {
    ran.expect(0).objects().pop().expect("a summary")
}

/// Compacts an empty store, an empty range, and a store in which everything was deleted. Each
/// succeeds and leaves no SSTable.
#[test]
fn a_store_without_pairs_compacts_to_nothing() {
    let place = TestDir::new();
    place.feed(&["apply"], "").expect(0);
    place.run(["compact"]).expect(0).prints(
        "before:  0 SSTables, 0 B, 0 entries\n\
         after:   0 SSTables, 0 B, 0 entries\n\
         dropped: nothing\n",
    );
    place.run(["put", "k", "v"]).expect(0);
    place.run(["del", "k"]).expect(0);
    place.run(["compact", "--from", "b", "--to", "a"]).expect(0);
    let done = summary(place.run(["compact", "--json"]));
    assert_eq!((&done["entries_flushed"], &done["tables"]), (&2.into(), &0.into()));
    assert_eq!((&done["dropped_shadowed"], &done["dropped_tombstones"]), (&1.into(), &1.into()));
    place.run(["lsm"]).expect(0).prints("no SSTables; everything is in the WAL\n");
    assert_eq!(on_disk(&place), BTreeSet::new());
    place.run(["get", "k"]).expect(1);
}

/// Compacts two SSTables with overwrites, and a WAL with deletes. Every entry is either kept or
/// counted as dropped, the pairs are unchanged, the old files are gone, and a get searches one
/// SSTable.
#[test]
fn dropped_entries_are_counted_and_reads_are_unchanged() {
    let place = TestDir::new();
    table(&place, 0..300, 1, 64);
    table(&place, 100..200, 2, 64);
    for n in 150..160 {
        place.run(["del", &format!("k{n:06}"), "--no-sync"]).expect(0);
    }
    let before = place.run(["scan"]).expect(0);
    let old = on_disk(&place);
    assert_eq!(old.len(), 2);

    let done = summary(place.run(["compact", "--json"]));
    let number = |name: &str| done[name].as_u64().expect(name);
    assert_eq!((number("tables_before"), number("tables")), (2, 1));
    assert_eq!((number("entries_before"), number("entries_flushed")), (400, 10));
    assert_eq!((number("dropped_shadowed"), number("dropped_tombstones")), (100 + 10, 10));
    assert_eq!(number("entries"), 400 + 10 - 110 - 10);
    assert!(number("bytes") < number("bytes_before") && number("read_bytes") > 0);
    assert_eq!(number("written_bytes"), number("bytes"));

    place.run(["scan"]).expect(0).prints(&before.bytes);
    assert_eq!(on_disk(&place), live(&place));
    assert!(on_disk(&place).is_disjoint(&old));

    let tree = summary(place.run(["lsm", "--json"]));
    assert_eq!((&tree["read_amplification"], &tree["tombstones"]), (&1.into(), &0.into()));
    assert_eq!(tree["space_amplification_estimate"], 1.0);
    let stats = summary(place.run(["stats", "--json"]));
    assert_eq!((&stats["compactions"], &stats["l0_tables"]), (&1.into(), &0.into()));

    // The second time, there is nothing to do.
    let again = summary(place.run(["compact", "--json"]));
    assert_eq!((&again["compactions"], &again["tables"]), (&0.into(), &1.into()));
}

/// Creates each kind of garbage in its own store. A compaction frees the space that `du` predicts,
/// and afterwards `du` finds nothing left to free.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_compaction_frees_what_du_predicts() {
    let fill = |db: &Db, round: u64, attributes: Attributes| {
        let mut batch = WriteBatch::new();
        for n in 0..1000 {
            batch.put_with(format!("k{n:06}"), noise(n * 31 + round, 1024), attributes);
        }
        db.write(batch, Durability::Buffered).map(drop)
    };

    for kind in ["overwritten", "overwritten under a snapshot", "deleted", "range", "expired"] {
        let place = TestDir::new();
        let make = || -> beachdb::Result<()> {
            let db = beachdb::Options::new().old_logs_size(0).open(place.db())?;
            db.put("stays", "1")?;
            let expires = Attributes::expiring(db.now_ms() + 1);
            fill(&db, 1, if kind == "expired" { expires } else { Attributes::default() })?;

            let snapshot = db.snapshot();
            if kind == "overwritten under a snapshot" {
                fill(&db, 2, Attributes::default())?;
            }
            if kind != "expired" {
                db.compact::<&str, _>(..)?;
            }

            // Otherwise a background compaction might free the garbage before `du` runs.
            db.stop_compactions();
            drop(snapshot);
            match kind {
                "overwritten" => fill(&db, 2, Attributes::default())?,
                "deleted" => (0..1000).try_for_each(|n| db.delete(format!("k{n:06}")).map(drop))?,
                "range" => db.delete_prefix("k").map(drop)?,
                _ => std::thread::sleep(Duration::from_millis(10)),
            }
            db.flush()?;
            db.close()
        };
        make().expect("a store with garbage");

        let frees = |of: RunResult| summary(of)["compaction_frees"].as_u64().expect("bytes");
        let expected = frees(place.run(["du", "--json"]));
        assert!(expected > 400_000, "{kind}: {expected}");

        let done = summary(place.run(["compact", "--json"]));
        let bytes = |name: &str| done[name].as_u64().expect(name);
        // The prediction is approximate: a compaction also compresses SSTables and merges their
        // headers.
        let freed = bytes("bytes_before") - bytes("bytes");
        assert!(freed >= expected * 9 / 10, "{kind}: {freed} of {expected}");
        assert_eq!(frees(place.run(["du", "--json"])), 0, "{kind}");
    }
}

/// Two SSTables have the same keys, and a third has different ones. Compacting the range replaces
/// the first two and keeps the third. `lsm` reports the SSTables and bytes in a range.
#[test]
fn a_range_is_compacted_and_nothing_else() {
    let place = TestDir::new();
    for (keys, round) in [(0..100, 1), (0..100, 2), (500..600, 3)] {
        table(&place, keys, round, 64);
    }
    let tree = summary(place.run(["lsm", "--json"]));
    assert_eq!(tree["tables"], 3);
    let behind = summary(place.run(["lsm", "--json", "--from", "k000300"]));
    assert_eq!((&behind["tables"], &behind["range_tables"]), (&3.into(), &1.into()));
    let bytes = behind["range_bytes"].as_u64().expect("bytes");
    let all = tree["bytes"].as_u64().expect("bytes");
    assert!(bytes > 100 * 64 && bytes < all / 2, "{bytes} of {all}");
    let none = summary(place.run(["lsm", "--json", "--from", "x"]));
    assert_eq!((&none["range_tables"], &none["range_bytes"]), (&0.into(), &0.into()));
    let shown = place.run(["lsm", "--from", "k000300"]).expect(0);
    assert!(shown.text().contains(" in 1 SSTable\n"), "{}", shown.text());

    let (before, old) = (place.run(["scan"]).expect(0), live(&place));
    let done = summary(place.run(["compact", "--json", "--to", "k000300"]));
    assert_eq!((&done["tables_before"], &done["tables"]), (&3.into(), &2.into()));
    assert_eq!(live(&place).intersection(&old).count(), 1);
    place.run(["scan"]).expect(0).prints(&before.bytes);
    // Keys may use any encoding that `--enc` supports. An invalid key is a usage error.
    place
        .run(["compact", "--enc", "hex", "--from", "0g"])
        .expect(2)
        .prints("")
        .stderr_has("--from");
    place.run(["lsm", "--enc", "hex", "--to", "0g"]).expect(2).prints("").stderr_has("--to");
    place.run(["compact", "--enc", "hex", "--from", "6b"]).expect(0);
}

/// `lsm` prints one row per level, with proportional bars, and a total below.
#[test]
fn the_levels_are_drawn() {
    let place = TestDir::new();
    table(&place, 0..400, 1, 640);
    place.run(["compact"]).expect(0);
    table(&place, 0..100, 2, 640);
    let shown = place.run(["lsm"]).expect(0);
    let rows: Vec<&str> = shown.text().lines().take(4).collect();
    let begins = ["level ", "L0 ", "L6 ", "all "];
    assert!(rows.iter().zip(begins).all(|(row, begin)| row.starts_with(begin)), "{rows:?}");
    let cells = |row: &str| row.chars().filter(|it| *it == '█').count();
    // L0 has a quarter as many entries as L6, and may be uncompressed.
    assert_eq!((cells(rows[2]), cells(rows[3])), (24, 0), "{rows:?}");
    assert!((4..=12).contains(&cells(rows[1])), "{rows:?}");
    assert!(rows[2].ends_with("k000000 .. k000399"), "{rows:?}");
}

/// A running scan continues while its SSTables are compacted, and prints the state from when it
/// began.
#[test]
fn a_reader_that_has_begun_keeps_its_tables() {
    let place = TestDir::new();
    table(&place, 0..4000, 1, 256);
    put(&place, 0..4000, 2, 256);
    let whole = place.run(["scan"]).expect(0);
    // The scan cannot finish yet, because its output pipe is not being read.
    let mut scanning = place.start(&["scan"]);
    let first = scanning.read_line();
    // With `--no-sync` the store is not closed cleanly, so nothing is compacted before the explicit
    // `compact`.
    place.run(["del", "k000001", "--no-sync"]).expect(0);
    place.run(["compact"]).expect(0);
    assert_eq!((on_disk(&place), on_disk(&place).len()), (live(&place), 1));
    let rest = scanning.wait().expect(0).quietly();
    assert!(whole.text() == format!("{first}\n{}", rest.text()), "the scan changed");
    place.run(["scan", "--count"]).expect(0).prints("3999\n");
}

/// After one bit is flipped, both attempts to compact exit with status 3 and name the file. Every
/// SSTable stays as it was, other keys can be read, and other ranges can be compacted.
#[test]
fn a_corrupt_table_is_reported_and_left_alone() {
    let place = TestDir::new();
    table(&place, 0..1000, 1, 256);
    table(&place, 0..1000, 2, 256);
    table(&place, 5000..6000, 3, 256);
    place.run(["del", "k005500"]).expect(0);

    let (tables, before) = (files(&place), live(&place));
    let victim = tables.values().next().expect("a table");
    let mut bytes = std::fs::read(victim).expect("the table");
    let at = bytes.len() / 2;
    bytes[at] ^= 0x10;
    std::fs::write(victim, &bytes).expect("the table");
    let name = victim.file_name().expect("a name").to_str().expect("a plain name").to_owned();

    for _ in 0..2 {
        let ran = place.run(["compact", "--to", "k003000"]).expect(3).prints("");
        ran.stderr_has(&format!("{name}@0x")).stderr_has("/db check\n");
        assert!(before.is_subset(&live(&place)));
        assert_eq!(std::fs::read(victim).expect("it is still there"), bytes);
        assert_eq!(on_disk(&place), live(&place), "nothing half-made is left");
    }

    // The first read uses only the third SSTable. The second finds a newer version before it
    // reaches the corrupt SSTable.
    place.run(["scan", "--from", "k005000", "--count"]).expect(0).prints("999\n");
    place.run(["get", "k000000"]).expect(0);

    place.run(["compact", "--from", "k004000"]).expect(0);
    place.run(["get", "k005500"]).expect(1);
    place.run(["get", "k005501"]).expect(0);
    place.run(["put", "k", "v"]).expect(0);
}

/// Sends SIGINT or SIGTERM once the compaction's output file appears. The exit status reflects the
/// signal, the flushed data and the input SSTables stay, and no files are left over.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_signal_ends_a_compaction_and_leaves_the_tree_intact() {
    for (signal, code) in [(Signal::INT, 130), (Signal::TERM, 143)] {
        let place = TestDir::new();
        table(&place, 0..12_000, 0, 1024);

        // On a busy machine the compaction may finish before the signal arrives; then it is repeated.
        let interrupted = (1..=10).any(|round| {
            put(&place, 0..6000, round, 1024);
            let (before, pairs) = (live(&place), place.run(["scan"]).expect(0).bytes);

            let mut running = place.start(&["compact"]);
            // The flush creates one table, and the compaction another.
            let is_merging = || on_disk(&place).difference(&before).count() > 1;
            let mut has_ended = || running.child().try_wait().expect("its state").is_some();
            while !is_merging() && !has_ended() {
                std::thread::sleep(Duration::from_millis(1));
            }
            if !has_ended() {
                running.signal(signal);
            }

            let ran = running.wait().quietly();
            assert!([0, code].contains(&ran.code), "{}", ran.code);
            place.run(["scan"]).expect(0).quietly().prints(pairs);
            let after = live(&place);
            assert_eq!(on_disk(&place), after);
            before.is_subset(&after) && ran.prints("").code == code
        });
        assert!(interrupted, "no signal came in time");

        place.run(["compact", "--wait", "0"]).expect(0);
        assert_eq!(live(&place).len(), 1);
    }
}

/// A writer flushes and compacts continuously, while at least 300 other processes get and scan.
/// Each reader exits with status 0, prints no messages, and finds every pair that it asks for.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn readers_beside_a_compacting_writer_never_fail() {
    let place = TestDir::new();
    let keys = 200;
    table(&place, 0..keys, 0, 256);
    let (runs, compactions) = (AtomicU64::new(0), AtomicU64::new(0));

    std::thread::scope(|scope| {
        let read = || {
            // Stop after 5000 runs at most, in case the writer fails.
            let is_enough = |n| n >= 300 && compactions.load(Relaxed) >= 5 || n >= 5000;
            while !is_enough(runs.load(Relaxed)) {
                let n = runs.fetch_add(1, Relaxed);
                let words = match n % 3 {
                    0 => vec!["get".to_owned(), format!("k{:06}", n % keys)],
                    1 => vec!["scan".to_owned(), "--count".to_owned()],
                    _ => vec!["scan".to_owned(), "--reverse".to_owned()],
                };
                let got = place.run(&words).expect(0).quietly();
                let expected = [256 + 1, 4, keys as usize * (7 + 1 + 256 + 1)];
                assert_eq!(got.bytes.len(), expected[(n % 3) as usize], "{words:?}");
            }
        };

        let readers = [scope.spawn(read), scope.spawn(read)];
        let mut round = 0;
        while readers.iter().any(|reader| !reader.is_finished()) {
            round += 1;
            put(&place, 0..keys, round, 256);
            let done = summary(place.run(["compact", "--json", "--wait", "60"]));
            compactions.fetch_add(done["compactions"].as_u64().expect("a number"), Relaxed);
        }
    });

    assert!(compactions.into_inner() >= 5);
}

#[test]
fn the_fourth_flush_runs_the_compaction_that_it_makes_due() {
    let place = TestDir::new();
    for round in ["1", "2", "3", "4"] {
        place.run(["put", "tide", round]).expect(0);
        place.run(["flush"]).expect(0);
    }
    let stats = place.run(["stats", "--json"]).expect(0).objects();
    assert_eq!((&stats[0]["l0_tables"], &stats[0]["compactions"]), (&0.into(), &1.into()));
}
