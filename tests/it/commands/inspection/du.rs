//! `beach du`.

use std::collections::BTreeMap;
use std::fs;

use serde_json::Value;

use crate::stores::random::{History, bytes, size_of};
use crate::support::{BEACH, RunResult, TestDir, by_tier};

fn du(beach: &TestDir, words: &[&str]) -> RunResult {
    let ran = beach.tool(BEACH, &[&["--db", "sand", "--json", "du"], words].concat());
    ran.assert_valid("du");
    ran
}

fn sum(ran: &RunResult, reason: &str, field: &str) -> u64 {
    let uses = ran.of_kind("use");
    let found = uses.iter().find(|it| it["reason"] == reason).expect("the reason");
    found[field].as_u64().expect("a number")
}

fn number(object: &Value, field: &str) -> u64 {
    object[field].as_u64().unwrap_or_else(|| panic!("no {field} in {object}"))
}

/// Uses random histories, with a foreign file and an orphan. The bytes of all categories add up to
/// the size of the directory, and the counts of versions match the output of `find`.
#[test]
fn the_reasons_add_up_to_the_directory() {
    for seed in 20..by_tier(21, 26) {
        let history = History::of(seed);
        let beach = &history.beach;
        let versions = beach.tool(BEACH, &["--db", "sand", "--json", "find", "--prefix", ""]);
        let versions = versions.of_kind("found");
        fs::write(beach.db_path("notes.txt"), "not ours").expect("a file");
        fs::write(beach.db_path("000999.sst"), "an orphan").expect("a file");

        let ran = du(beach, &[]);
        assert_eq!(ran.code, 0, "{}", ran.err);

        let summary = &ran.of_kind("summary")[0];
        let total: u64 = ran.of_kind("use").iter().map(|it| number(it, "bytes")).sum();
        assert_eq!(total, size_of(&beach.db()), "seed {seed}");
        assert_eq!(number(summary, "bytes"), total);
        let files = fs::read_dir(beach.db()).expect("the store").count() as u64;
        assert_eq!(number(summary, "files"), files);

        assert_eq!((sum(&ran, "unknown", "bytes"), sum(&ran, "orphans", "bytes")), (8, 9));
        assert_eq!(sum(&ran, "damaged", "bytes"), 0);

        let both = |table: &str, wal: &str| sum(&ran, table, "count") + sum(&ran, wal, "count");
        assert_eq!(both("live", "log_live"), history.pairs.len() as u64, "seed {seed}");
        let count = |kept: &dyn Fn(&Value) -> bool| versions.iter().filter(|it| kept(it)).count();
        let tombstones = count(&|it| it["kind"] == "del" && it["dead"] != "old_log");
        assert_eq!(both("tombstones", "log_tombstones"), tombstones as u64);
        let shadowed = count(&|it| it["kind"] == "put" && it["fate"] == "shadowed");
        assert_eq!(both("shadowed", "log_shadowed"), shadowed as u64);
    }
}

/// Every prefix of the model appears once, in order, with as many live keys as in the model.
/// Without compression, its bytes are at least the size of its keys and values.
#[test]
fn prefixes_are_summed_up() {
    let history = History::of(31);
    let ran = du(&history.beach, &["--by-prefix", "6"]);
    let rows = ran.of_kind("prefix");

    let mut model: BTreeMap<Vec<u8>, (u64, u64)> = BTreeMap::new();
    for (key, value) in &history.pairs {
        let (count, size) = model.entry(key[..key.len().min(6)].to_vec()).or_default();
        *count += 1;
        *size += (key.len() + value.len()) as u64;
    }

    let prefixes: Vec<Vec<u8>> = rows.iter().map(|row| bytes(row, "prefix")).collect();
    assert!(prefixes.is_sorted() && prefixes.windows(2).all(|pair| pair[0] != pair[1]));
    for row in &rows {
        let (count, size) = model.remove(&bytes(row, "prefix")).unwrap_or_default();
        assert_eq!(number(row, "live"), count, "{row}");
        assert!(number(row, "live_bytes") >= size, "{row}: {size}");
    }
    assert!(model.is_empty(), "{model:?}");

    let sums = |field: &str| rows.iter().map(|row| number(row, field)).sum::<u64>();
    assert_eq!(sums("live_bytes"), sum(&ran, "live", "bytes") + sum(&ran, "log_live", "bytes"));
    let shadowed = sum(&ran, "shadowed", "bytes") + sum(&ran, "log_shadowed", "bytes");
    assert_eq!(sums("shadowed_bytes"), shadowed);

    let text =
        history.beach.tool(BEACH, &["--db", "sand", "--enc", "hex", "du", "--by-prefix", "1"]);
    let lines: Vec<&str> = text.out.lines().collect();
    assert!(lines[0].starts_with("live\tbytes\t") && lines[0].ends_with("\tprefix"));
    let last: Vec<&str> =
        lines.iter().skip(1).filter_map(|it| it.split('\t').next_back()).collect();
    assert_eq!(last, ["61", "62", "ff"], "{}", text.out);
}

/// A corrupt block and an SSTable without a footer are counted as `damaged`, and the total is still
/// right.
#[test]
fn corrupt_bytes_are_counted_as_corrupt() {
    let beach = TestDir::busy();
    let tables = beach.names(".sst");
    beach.change(&tables[0], |bytes| bytes[12] ^= 1);
    let ran = du(&beach, &[]);
    assert_eq!(ran.code, 3, "{}", ran.err);
    assert_eq!(ran.of_kind("finding")[0]["code"], "BT005");
    let block = number(&ran.of_kind("finding")[0], "size");
    assert_eq!(sum(&ran, "damaged", "bytes"), block);
    assert_eq!(number(&ran.of_kind("summary")[0], "bytes"), size_of(&beach.db()));
    beach.change(&tables[0], |bytes| bytes.truncate(100));
    let ran = du(&beach, &[]);
    assert_eq!((ran.code, sum(&ran, "damaged", "bytes")), (3, 100), "{}", ran.out);
    assert_eq!(number(&ran.of_kind("summary")[0], "bytes"), size_of(&beach.db()));
}

/// The text output ends with the total.
#[test]
fn the_table_ends_with_all_files() {
    let beach = TestDir::busy();
    let ran = beach.tool(BEACH, &["--db", "sand", "du"]);
    assert_eq!(ran.code, 0, "{}", ran.err);
    let last = ran.out.lines().take_while(|line| !line.is_empty()).last().expect("a line");
    assert!(last.starts_with("all files") && last.ends_with("100.0"), "{last}");
    assert!(ran.out.contains("WALs: allocated, not used yet"), "{}", ran.out);
}
