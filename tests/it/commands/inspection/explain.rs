//! `beach explain`.

use beachdb::{Db, SeqNo, TraceOutcome, TraceStep, ValueKind};

use crate::stores::random::{History, KEYS, key};
use crate::support::{BEACH, SST, TestDir, by_tier};

/// Every code has its own page, and the JSON of both the list and the pages matches the schema.
#[test]
fn every_code_is_explained() {
    let beach = TestDir::sand();
    let list = beach.tool(BEACH, &["explain", "--json"]);
    assert_eq!(list.code, 0, "{}", list.err);
    list.assert_valid("explain");
    let codes = list.of_kind("code");
    assert_eq!(codes.len(), beachdb::inspect::Code::ALL.len());
    for code in codes {
        let page =
            beach.tool(BEACH, &["explain", code["code"].as_str().expect("a code"), "--json"]);
        page.assert_valid("explain");
        assert!(page.of_kind("code")[0]["page"].as_str().expect("a page").len() > 80, "{code}");
    }
    let unknown = beach.tool(BEACH, &["explain", "BX999"]);
    assert_eq!((unknown.code, unknown.out.as_str()), (2, ""));
    assert!(unknown.err.contains("beach explain"), "{}", unknown.err);
}

/// A traced get returns the same value as a plain get, and its last step identifies the version.
/// The test reads every key of random stores, and some absent keys, with a cold and a warm cache.
#[test]
fn a_traced_get_returns_the_same_as_a_plain_get() {
    let (mut positives, mut negatives, mut cached) = (0, 0, 0);
    for seed in 60..by_tier(62, 66) {
        let history = History::of(seed);
        let db = Db::open_read_only(history.beach.db()).expect("open");
        for n in (0..KEYS + 20).chain(0..KEYS) {
            let key = key(n);
            let (trace, value) = db.get_traced(&key);
            let value = value.expect("a read");
            assert_eq!(value, db.get(&key).expect("a read"), "seed {seed}");
            assert_eq!(value.as_deref(), history.pairs.get(&key).map(Vec::as_slice));

            let newest = history.ops.iter().rev().find(|(_, (made, _))| *made == key);
            match trace.steps.last().expect("a memtable at least").outcome {
                TraceOutcome::Found { seqno, kind, value_size } => {
                    let (expected, (_, put)) = newest.expect("an operation");
                    assert_eq!(seqno, *expected);
                    assert_eq!(kind == Some(ValueKind::Put), put.is_some());
                    assert_eq!(value_size, put.as_ref().map_or(0, Vec::len) as u64);
                }
                // A compaction may have dropped a tombstone, but nothing else.
                _ => assert!(newest.is_none_or(|(_, (_, put))| put.is_none()), "seed {seed}"),
            }

            let is =
                |wanted: TraceOutcome| trace.steps.iter().filter(move |it| it.outcome == wanted);
            positives += is(TraceOutcome::FalsePositive).count();
            negatives += is(TraceOutcome::FilterNegative).count();
            cached += trace.steps.iter().filter(|it| it.block.is_some_and(|it| it.cached)).count();
            assert!(is(TraceOutcome::Failed).next().is_none());
        }
    }

    assert!(negatives > 50 && cached > 50, "{negatives} {cached} {positives}");
}

/// In a store with known SSTables, each is searched or skipped for the expected reason. The bytes
/// read equal the sizes of the parts that were needed.
#[test]
fn each_step_has_its_reason() {
    let beach = TestDir::sand();
    let db = Db::open(beach.db()).expect("open");
    for keys in [&["a", "m", "z"][..], &["b", "y"], &["p", "q"]] {
        for key in keys {
            db.put(key, "sand").expect("put");
        }
        db.flush().expect("flush");
    }
    db.put("tide", "low").expect("put");

    let steps = |db: &Db, key: &str| {
        let (trace, value) = db.get_traced(key);
        value.expect("a read");
        trace.steps
    };
    let outcomes = |steps: &[TraceStep]| steps.iter().map(|it| it.outcome).collect::<Vec<_>>();
    let found = |seqno, value_size| TraceOutcome::Found {
        seqno: SeqNo(seqno),
        kind: Some(ValueKind::Put),
        value_size,
    };

    assert_eq!(outcomes(&steps(&db, "tide")), [found(8, 3)]);

    let cold = steps(&db, "m");
    let (out, no) = (TraceOutcome::OutOfRange, TraceOutcome::FilterNegative);
    assert_eq!(outcomes(&cold), [TraceOutcome::Absent, out, no, found(2, 4)]);

    let last = cold.last().expect("a step");
    let meta = db.tables().pop().expect("a table").1;
    let block = last.block.expect("a block");
    assert!(last.was_opened && !block.cached && block.offset == 0);
    let root = meta.root().expect("a root block");
    let sizes = [meta.filter, meta.index, root].map(|part| u64::from(part.size));
    let parts = 64 + sizes.iter().sum::<u64>();
    assert_eq!(last.bytes_read, parts + block.size);

    let warm = steps(&db, "m");
    assert_eq!(outcomes(&warm), outcomes(&cold));
    let last = warm.last().expect("a step");
    assert!(!last.was_opened && last.bytes_read == 0 && last.block.expect("a block").cached);

    db.compact::<&str, _>(..).expect("compact");
    let below = steps(&db, "0");
    assert!(matches!(below[..], [_, TraceStep { outcome: TraceOutcome::OutOfRange, .. }]));

    let (trace, value) = db.get_traced([b'k'; 70_000]);
    assert!(value.is_err() && trace.steps.is_empty());
}

/// Checks both outputs for a key in the oldest of three SSTables. The steps must name the tables from the newest to
/// the oldest, and `beach-sstDump` must find the reported version in the last one only.
fn assert_steps_name_their_tables() {
    let beach = TestDir::sand();
    let db = Db::open(beach.db()).expect("open");
    for keys in [["a", "m"], ["b", "y"], ["p", "q"]] {
        for key in keys {
            db.put(key, "sand").expect("put");
        }
        db.flush().expect("flush");
    }
    let json = beach.tool(BEACH, &["--db", "sand", "explain", "get", "m", "--json"]);
    let text = beach.tool(BEACH, &["--db", "sand", "explain", "get", "m"]);
    let (steps, tables) = (json.of_kind("step"), beach.names(".sst"));
    let outcomes: Vec<_> = steps.iter().map(|step| &step["outcome"]).collect();
    assert_eq!(outcomes, ["absent", "out_of_range", "filter_negative", "found"]);
    assert_eq!(tables.len(), 3);
    let lines = text.out.lines().skip(2);
    for ((step, line), table) in steps[1..].iter().zip(lines).zip(tables.iter().rev()) {
        let path = format!("sand/{table}");
        assert!(step["path"] == path && line.contains(table), "{table}: {step}, {line}");
        let versions = beach.tool(SST, &["get", &path, "m", "--json"]).of_kind("version");
        assert_eq!(versions.first().map(|it| &it["seqno"]), step.get("seqno"), "{step}");
    }
}

/// Runs `explain get` with text and JSON output, for existing, absent and unreadable keys.
#[test]
fn a_get_is_explained() {
    assert_steps_name_their_tables();
    let beach = TestDir::busy();
    for (key, code) in [("tide", 0), ("key001", 0), ("nothing", 1), ("key005", 1)] {
        let ran = beach.tool(BEACH, &["--db", "sand", "explain", "get", key, "--json"]);
        assert_eq!(ran.code, code, "{}", ran.err);
        ran.assert_valid("explain-get");
        assert_eq!(ran.of_kind("summary")[0]["found"], code == 0);
        assert_eq!(ran.of_kind("step")[0]["where"], "memtable");
        let text = beach.tool(BEACH, &["--db", "sand", "explain", "get", key]);
        assert_eq!(text.code, code);
        assert_eq!(text.out.lines().count(), ran.of_kind("step").len() + 2, "{}", text.out);
    }
    for table in beach.names(".sst") {
        beach.change(&table, |bytes| bytes[9] ^= 1);
    }
    let ran = beach.tool(BEACH, &["--db", "sand", "explain", "get", "key000", "--json"]);
    assert_eq!(ran.code, 3, "{}", ran.err);
    let last = ran.out.lines().last().expect("the steps that led there");
    assert!(last.contains("\"failed\"") && ran.err.contains(".sst@0x0"), "{last} {}", ran.err);
}
