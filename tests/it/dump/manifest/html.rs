//! The HTML page that animates a manifest's history. The tests run it in a browser if one is
//! installed.

use std::path::PathBuf;
use std::{env, fs};

use serde_json::{Value, json};

use super::{on_disk, store_with_history};
use crate::server::web_ui::visit;
use crate::support::{BEACH, MANIFEST, TestDir, noise};

fn page_of(beach: &TestDir) -> PathBuf {
    let ran = beach.tool(MANIFEST, &["html", "sand", "-o", "sand.html", "--json"]);
    assert_eq!(ran.code, 0, "{}", ran.err);
    ran.assert_valid("manifest-html");
    let page = beach.path("sand.html");
    assert_eq!(ran.of_kind("summary")[0]["bytes"], fs::metadata(&page).expect("the page").len());
    page
}

/// Returns the JSON of a page's events.
fn events_in(page: &str) -> &str {
    let (_, rest) = page.split_once("application/json\">").expect("the events");
    rest.split_once("</script>").expect("their end").0
}

/// Plays the animation to its end, where the page must show the same tree as the tool.
#[test]
fn the_page_plays_in_a_browser() {
    let beach = on_disk(&store_with_history(60, 8 << 10));
    let page = page_of(&beach);
    let Some(report) = visit("film", &format!("file://{}", page.display()), beach.root()) else {
        return;
    };
    let labels: Vec<&str> =
        report["levels"].as_array().expect("labels").iter().filter_map(|it| it.as_str()).collect();
    let levels = beach.tool(MANIFEST, &["lsm", "sand", "--json"]).of_kind("level");
    assert!(!levels.is_empty());
    for level in levels {
        let (level, tables) = (&level["level"], level["tables"].as_u64().expect("a count"));
        let wanted = format!("L{level}{tables} SSTable");
        assert!(labels.iter().any(|it| it.starts_with(&wanted)), "{wanted}: {labels:?}");
    }
}

/// Steps through all edits of the store's page, and returns the report. No picture may have two
/// overlapping SSTables in one sorted run, or name its edit in two ways.
fn step_through_edits(beach: &TestDir) -> Option<Value> {
    let report = visit("edits", &format!("file://{}", page_of(beach).display()), beach.root())?;
    assert_eq!(report["faults"], json!([]));
    Some(report)
}

/// Each SSTable of the course's tree has a name, and lies under exactly the keys that it spans.
#[test]
fn a_small_tree_has_a_column_for_each_key() {
    let beach = TestDir::sand();
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/learn/three-levels.sh");
    beach.tool("sh", &[script, "sand"]).expect(0);

    let Some(report) = step_through_edits(&beach) else { return };
    let spans = ["gull", "crab gull seal", "crab gull seal tide"];
    assert_eq!(report["tables"], json!(spans.map(|keys| json!({"has_name": true, "keys": keys}))));
}

/// The newer SSTable is as large as the older one, but ends before the last key.
#[test]
fn the_last_key_of_a_large_tree_lies_above_its_sstable_only() {
    let beach = TestDir::sand();
    let db = beachdb::Db::open(beach.db()).expect("open");
    for last in ["tide", "seal"] {
        let mut batch = beachdb::WriteBatch::new();
        for number in 0..100 {
            batch.put(format!("crab{number:02}"), "v");
        }
        batch.put(last, "v");
        db.write(batch, beachdb::Durability::Buffered).expect("written");
        db.flush().expect("flush");
    }
    db.close().expect("close");

    let Some(report) = step_through_edits(&beach) else { return };
    let keys = |index: usize| report["tables"][index]["keys"].as_str().expect("labels");
    assert_eq!([keys(0), keys(1)], ["crab00", "crab00 tide"], "{report}");
}

/// The key axis comes from the last tree, so the earlier SSTables begin and end between its keys.
#[test]
fn the_sstables_of_a_sorted_run_never_overlap() {
    let beach = on_disk(&store_with_history(60, 1 << 20));
    let Some(report) = step_through_edits(&beach) else { return };
    assert!(report["pictures"].as_u64() > Some(60), "{report}");
}

/// The second flush hides most of the first SSTable. A compaction then rewrites that SSTable within
/// L0, which gives the older data the higher file number.
#[test]
fn l0_is_drawn_by_age_and_keyspaces_by_name() {
    let beach = TestDir::sand();
    let run = |words: &[&str]| {
        let ran = beach.tool(BEACH, &[&["--db", "sand"], words].concat());
        assert_eq!(ran.code, 0, "{}", ran.err);
    };
    let row = |number| format!("k{number:05}\t{}\n", hex::encode(noise(number, 800)));
    for count in [3000, 2500] {
        let rows: String = (1..=count).map(row).collect();
        fs::write(beach.path("rows.tsv"), rows).expect("the rows");
        run(&["load", "--in", "files", "rows.tsv"]);
        run(&["flush"]);
    }

    let tables = beach.tool(BEACH, &["--db", "sand", "lsm", "--json"]).of_kind("table");
    let in_l0 = tables.iter().filter(|table| table["level"] == 0);
    let newest_first: Vec<_> = in_l0.filter_map(|table| table["number"].as_u64()).collect();
    assert!(newest_first[0] < newest_first[1], "no SSTable was rewritten: {newest_first:?}");

    let Some(report) = step_through_edits(&beach) else { return };
    assert_eq!(report["l0"], json!(newest_first));
    assert!(report["holds"].as_str().is_some_and(|it| it.contains("[files] k03000")), "{report}");
}

/// The final tree has one SSTable, whose two ends do not show where the data of the earlier ones lies.
#[test]
fn equal_sstables_of_the_history_get_equal_widths() {
    let beach = TestDir::sand();
    let db = beachdb::Db::open(beach.db()).expect("open");
    for prefix in ["order", "product", "user"] {
        let mut batch = beachdb::WriteBatch::new();
        for number in 0..2000 {
            batch.put(format!("{prefix}:{number:04}"), "v");
        }
        db.write(batch, beachdb::Durability::Buffered).expect("written");
        db.flush().expect("flush");
    }
    db.compact::<&[u8], _>(..).expect("compact");
    db.close().expect("close");

    let page = fs::read_to_string(page_of(&beach)).expect("UTF-8");
    let events: Vec<Value> = serde_json::from_str(events_in(&page)).expect("JSON");
    let levels = events.iter().flat_map(|event| event["levels"].as_array().expect("levels"));
    let tables: Vec<_> = levels.flat_map(|level| level.as_array().expect("SSTables")).collect();
    for table in &tables[..3] {
        let width = table["hi"].as_f64().expect("an end") - table["lo"].as_f64().expect("a start");
        assert!((0.3..0.37).contains(&width), "{table}");
    }
}

/// Long keys, binary keys and keys with a closing script tag do not break the page or make it
/// large, and its script runs.
#[test]
fn any_key_fits_into_the_page() {
    let beach = TestDir::sand();
    let db = beachdb::Db::open(beach.db()).expect("open");
    for key in [&b"</script><script>window.x=1</script>"[..], b"\xff\x00\xfe", b"<!--", b"@DATA@"] {
        db.put(key, "x").expect("put");
        db.flush().expect("flush");
    }
    db.put(vec![b'k'; 60_000], "x").expect("put");
    db.flush().expect("flush");
    db.close().expect("close");
    let page = page_of(&beach);
    let text = fs::read_to_string(&page).expect("UTF-8");
    let events = events_in(&text);
    assert!(events.len() < 8 << 10, "{}", events.len());
    assert_eq!(text.matches("</script>").count(), 2);
    let twice = beach.tool(MANIFEST, &["html", "sand"]);
    assert_eq!(twice.out, text, "standard output has the same page");
    let again = beach.tool(MANIFEST, &["html", "sand", "-o", "sand.html"]);
    assert_eq!(again.code, 0, "an earlier page is replaced: {}", again.err);
    let current = fs::read(beach.db_path("CURRENT")).expect("CURRENT");
    let refused = beach.tool(MANIFEST, &["html", "sand", "-o", "sand/CURRENT"]);
    assert_eq!(refused.code, 2, "no other file is: {}", refused.err);
    assert_eq!(fs::read(beach.db_path("CURRENT")).expect("CURRENT"), current);
    visit("film", &format!("file://{}", page.display()), beach.root());
}

/// Prints how fast the page is for a history of `BEACH_EDITS` edits.
#[test]
#[ignore = "a measurement: BEACH_EDITS=10000 cargo test --test it long_history -- --ignored"]
fn a_long_history_does_not_stall() {
    let wanted = env::var("BEACH_EDITS").ok().and_then(|n| n.parse().ok()).unwrap_or(10_000);
    let beach = on_disk(&store_with_history(wanted / 4, 1 << 20));
    let page = page_of(&beach);
    if let Some(keep) = env::var_os("BEACH_PAGE") {
        fs::copy(&page, keep).expect("a copy");
    }
    for words in
        [&["lsm", "sand"][..], &["summarize", "sand"], &["check", "sand"], &["file", "7", "sand"]]
    {
        let began = std::time::Instant::now();
        assert!(beach.tool(MANIFEST, words).code < 2);
        println!("{}: {:?}", words[0], began.elapsed());
    }
    println!("page: {} bytes", fs::metadata(&page).expect("the page").len());
    let began = std::time::Instant::now();
    let report = visit("film", &format!("file://{}", page.display()), beach.root());
    println!("{:?}: {report:?}", began.elapsed());
}
