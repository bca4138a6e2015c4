//! `beach-manifest` and its commands.

mod bytes;
mod corrupt;
mod directory;
mod html;
mod terminal_view;

use std::fs;
use std::sync::Arc;

use beachdb::format::edit::{Edit, Lineage, StoreInfo};
use beachdb::runtime::inline::InlineRuntime;
use beachdb::runtime::random::SplitMix64;
use beachdb::types::{FileNumber, Level, StoreId};
use beachdb::vfs::sim::SimVfs;
use beachdb::{Db, Options};

use crate::support::{MANIFEST, TestDir};

/// Creates a store on the simulated disk whose history has flushes, compactions, moves, tombstones
/// and manifest rollovers. The bytes are the same in every run.
fn store_with_history(rounds: u64, manifest_size: u64) -> SimVfs {
    store_with_history_seeded(42, rounds, manifest_size)
}

/// Like [`store_with_history`], but `seed` determines the ids of the store and its files.
fn store_with_history_seeded(seed: u64, rounds: u64, manifest_size: u64) -> SimVfs {
    let (vfs, runtime) = (SimVfs::new(), InlineRuntime::new(seed));
    let options = Options::new()
        .memtable_size(2 << 10)
        .log_size(4096)
        .table_size(1200)
        .manifest_size(manifest_size)
        .vfs(Arc::new(vfs.clone()))
        .runtime(Arc::new(runtime.clone()));
    let db = options.open("db").expect("open");
    let mut random = SplitMix64::new(7);
    for round in 0..rounds {
        write_round(&db, &mut random, round);
        runtime.run_until_idle();
    }
    db.close().expect("close");
    vfs
}

/// Writes and flushes one round of sequential puts, random puts or deletes.
fn write_round(db: &Db, random: &mut SplitMix64, round: u64) {
    for n in 0..24 {
        let key = match round % 5 {
            0 => format!("wave/{:06}", round * 40 + n),
            3 => format!("shell/{:05}", random.below(900)),
            _ => format!("grain/{:05}", random.below(4000)),
        };
        if round % 5 == 3 {
            db.delete(key).expect("delete");
        } else {
            db.put(key, vec![b'a' + (n as u8 % 26); 20 + random.below(60) as usize]).expect("put");
        }
    }
    db.flush().expect("flush");
}

/// Copies the contents of a simulated disk to real files.
fn on_disk(vfs: &SimVfs) -> TestDir {
    let beach = TestDir::sand();
    fs::create_dir(beach.db()).expect("the directory");
    for (path, bytes) in vfs.dump() {
        fs::write(beach.db().join(path.file_name().expect("a name")), bytes).expect("a file");
    }
    beach
}

/// The history has several rollovers. After any edit, `lsm` shows the same version as the dump: the
/// result of applying all edits up to that one, across all manifests.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn the_tree_after_any_edit_is_that_of_the_edits_before_it() {
    let beach = on_disk(&store_with_history(30, 4 << 10));
    assert!(beach.names("MANIFEST").len() >= 3, "{:?}", beach.names("MANIFEST"));

    let all = beach.tool(MANIFEST, &["--history", "--json", "sand"]);
    assert_eq!(all.code, 0, "{}", all.err);
    all.assert_valid("manifest");
    let edits = all.of_kind("edit");
    let last = edits.last().expect("edits")["edit"].as_u64().expect("a number");

    let mut tree = std::collections::BTreeMap::new();
    let mut checked = 0;
    for edit in &edits {
        let at = edit["edit"].as_u64().expect("a number");
        if edit.get("store").is_some() {
            tree.clear();
        }
        for table in edit["tables_removed"].as_array().into_iter().flatten() {
            assert!(tree.remove(&table["number"].as_u64()).is_some(), "{edit}");
        }
        for table in edit["tables_added"].as_array().into_iter().flatten() {
            tree.insert(table["number"].as_u64(), table["level"].clone());
        }

        if at % 7 != 0 && at != last {
            continue;
        }

        checked += 1;
        let lsm = beach.tool(MANIFEST, &["lsm", "--at", &at.to_string(), "sand", "--json"]);
        assert_eq!(lsm.code, 0, "{}", lsm.err);
        lsm.assert_valid("manifest-lsm");
        let shown: std::collections::BTreeMap<_, _> = lsm
            .of_kind("table")
            .iter()
            .map(|table| (table["number"].as_u64(), table["level"].clone()))
            .collect();
        assert_eq!(shown, tree, "after edit {at}");

        let plain = beach.tool(MANIFEST, &["--at", &at.to_string(), "sand", "--json"]);
        assert_eq!(plain.of_kind("table"), lsm.of_kind("table"));
        assert_eq!(plain.of_kind("edit").last().expect("edits")["edit"], at);
    }

    assert!(checked > 8, "{checked}");

    let text = beach.tool(MANIFEST, &["lsm", "sand"]);
    assert!(text.out.starts_with(&format!("version after edit {last}, ")), "{}", text.out);
}

/// The history of an SSTable begins with the edit that added it, and ends with its removal or its
/// place in the tree. The output of a compaction refers to its inputs, and vice versa.
#[test]
fn the_history_of_a_file_links_compaction_inputs_and_outputs() {
    let beach = on_disk(&store_with_history(12, 4 << 10));
    let edits = beach.tool(MANIFEST, &["--history", "--json", "sand"]).of_kind("edit");
    let live = beach.tool(MANIFEST, &["lsm", "sand", "--json"]).of_kind("table");
    let compaction = edits
        .iter()
        .find(|edit| edit["reason"] == "compaction" && edit["tables_added"].is_array())
        .expect("a compaction");
    let input = &compaction["tables_removed"][0]["number"];
    let output = &compaction["tables_added"][0]["number"];

    let story = beach.tool(MANIFEST, &["file", &input.to_string(), "sand", "--json"]);
    assert_eq!(story.code, 0, "{}", story.err);
    story.assert_valid("manifest-file");
    let events = story.of_kind("event");
    assert_eq!(events[0]["what"], "made");
    let dropped = events.last().expect("an end");
    assert_eq!((&dropped["what"], &dropped["edit"]), (&"dropped".into(), &compaction["edit"]));
    assert!(dropped["into"].as_array().expect("outputs").contains(output), "{dropped}");
    let made: Vec<_> = story.of_kind("descendant").iter().map(|it| it["number"].clone()).collect();
    assert!(made.contains(output), "{made:?}");

    let story = beach.tool(MANIFEST, &["file", &output.to_string(), "sand", "--json"]);
    let made = &story.of_kind("event")[0];
    assert_eq!((&made["what"], &made["job"]), (&"made".into(), &compaction["job"]));
    assert!(made["from"].as_array().expect("inputs").contains(input), "{made}");
    let summary = &story.of_kind("summary")[0];
    assert_eq!(summary["live"], live.iter().any(|table| table["number"] == *output));

    let wal = beach.tool(MANIFEST, &["file", "000001.wal", "sand"]);
    assert!(wal.out.contains("log begun") && wal.out.contains("log dropped"), "{}", wal.out);
    let nobody = beach.tool(MANIFEST, &["file", "999999", "sand"]);
    assert_eq!((nobody.code, nobody.out.as_str()), (1, "file 999999: no edit names it\n"));
}

/// Applying the diff of two edits to the tree after the first gives the tree after the second. The
/// exit status is 0 for equal trees, and 1 otherwise.
#[test]
fn the_difference_of_two_edits_leads_from_one_to_the_other() {
    let beach = on_disk(&store_with_history(12, 4 << 10));
    let tables = |at: &str| {
        let lsm = beach.tool(MANIFEST, &["lsm", "--at", at, "sand", "--json"]);
        let row = |table: &serde_json::Value| (table["number"].as_u64(), table["level"].as_u64());
        lsm.of_kind("table").iter().map(row).collect::<std::collections::BTreeMap<_, _>>()
    };
    let (mut before, after) = (tables("9"), tables("31"));
    let diff = beach.tool(MANIFEST, &["diff", "9", "31", "sand", "--json"]);
    assert_eq!(diff.code, 1, "{}", diff.err);
    diff.assert_valid("manifest-diff");
    for change in diff.of_kind("change") {
        let number = change["number"].as_u64();
        match change["what"].as_str().expect("a word") {
            "removed" => assert!(before.remove(&number).is_some(), "{change}"),
            "added" => assert!(before.insert(number, change["level"].as_u64()).is_none()),
            "moved" => assert!(before.insert(number, change["to_level"].as_u64()).is_some()),
            _ => {}
        }
    }
    assert_eq!(before, after);
    assert_eq!(beach.tool(MANIFEST, &["diff", "9", "9", "sand"]).code, 0);
    assert_eq!(beach.tool(MANIFEST, &["diff", "9", "99999", "sand"]).code, 2);
}

/// The sums by reason and the sums by time both add up to the total, which matches the edits.
#[test]
fn the_sums_of_a_summary_add_up() {
    let beach = on_disk(&store_with_history(12, 4 << 10));
    let edits = beach.tool(MANIFEST, &["--history", "--json", "sand"]).of_kind("edit");
    let ran = beach.tool(MANIFEST, &["summarize", "sand", "--json"]);
    assert_eq!(ran.code, 0, "{}", ran.err);
    ran.assert_valid("manifest-summarize");
    let whole = &ran.of_kind("summary")[0];
    assert_eq!(whole["edits"], edits.len() as u64);
    for field in ["edits", "tables_added", "bytes_in", "bytes_out", "user_bytes"] {
        for kind in ["reason", "bucket"] {
            let sum: u64 = ran.of_kind(kind).iter().map(|it| it[field].as_u64().unwrap()).sum();
            assert_eq!(whole[field], sum, "{kind} {field}");
        }
    }
    // The store's own counters of flushes and compactions, over its lifetime.
    let counters = edits.iter().rev().find_map(|edit| edit.get("counters")).expect("counters");
    let total = ["flushed_bytes", "compacted_bytes_out"].map(|name| counters[name].as_u64());
    assert_eq!(whole["bytes_out"].as_u64(), Some(total[0].unwrap() + total[1].unwrap()));
    assert_eq!(whole["user_bytes"], counters["user_bytes"]);
    let text = beach.tool(MANIFEST, &["summarize", "sand"]);
    assert!(text.out.contains("write amplification"), "{}", text.out);
}

/// The time buckets are sized for the length of the whole history, even if most edits are close
/// together.
#[test]
fn the_time_buckets_of_a_summary_suit_its_length() {
    let (vfs, runtime) = (SimVfs::new(), InlineRuntime::new(1));
    let options = Options::new().vfs(Arc::new(vfs.clone())).runtime(Arc::new(runtime.clone()));
    let db = options.open("db").expect("open");
    beachdb::runtime::Runtime::sleep_us(&runtime, 53_000_000);
    db.put("a", "1").and_then(|_| db.flush()).and(db.close()).expect("a table");
    let ran = on_disk(&vfs).tool(MANIFEST, &["summarize", "sand", "--json"]);
    assert_eq!(ran.of_kind("summary")[0]["bucket_ms"], 1000);
}

/// Removes the oldest manifest and one in the middle. Every command reports which edits are
/// missing, and the rest of its output is unchanged.
#[test]
fn gaps_in_the_history_are_reported() {
    let beach = on_disk(&store_with_history(40, 4 << 10));
    let names = beach.names("MANIFEST");
    assert!(names.len() >= 5, "{names:?}");
    let before = beach.tool(MANIFEST, &["lsm", "sand"]).out;
    fs::remove_file(beach.db_path(&names[0])).expect("remove");
    fs::remove_file(beach.db_path(&names[2])).expect("remove");
    let lsm = beach.tool(MANIFEST, &["lsm", "sand"]);
    assert_eq!((lsm.code, lsm.out), (0, before));
    assert!(lsm.err.contains("edits 1 to ") && lsm.err.contains("missing"), "{}", lsm.err);
    for (words, schema) in [
        (&["lsm"][..], "manifest-lsm"),
        (&["summarize"], "manifest-summarize"),
        (&["file", "7"], "manifest-file"),
    ] {
        let ran = beach.tool(MANIFEST, &[words, &["sand", "--json"]].concat());
        ran.assert_valid(schema);
        let gaps = ran.of_kind("gap");
        assert_eq!((gaps.len(), &gaps[0]["first"]), (2, &1.into()), "{}", ran.out);
    }
    let gone = beach.tool(MANIFEST, &["lsm", "--at", "1", "sand"]);
    assert_eq!(gone.code, 2, "{}", gone.err);
}

/// A crash can explain the loss of one edit, but not of two.
#[test]
fn an_older_manifest_that_was_cut_between_two_edits_is_reported() {
    for (lost_count, status, code) in [(1, 0, "BM011"), (2, 3, "BM007")] {
        let beach = on_disk(&store_with_history(40, 4 << 10));
        let oldest = beach.names("MANIFEST").remove(0);
        let edits = beach.tool(MANIFEST, &["--json", &format!("sand/{oldest}")]).of_kind("edit");
        let end = edits[edits.len() - lost_count]["offset"].as_u64().expect("an offset");
        beach.change(&oldest, |bytes| bytes.truncate(end as usize));

        let ran = beach.tool(MANIFEST, &["check", "sand"]);
        let line = ran.out.lines().find(|line| line.contains(&oldest));
        assert!(line.is_some_and(|line| line.starts_with(code)), "{}", ran.out);
        assert_eq!(ran.code, status, "{}", ran.out);
    }
}

/// An append whose fsync failed has an unknown outcome, and the next rollover discards it. So an
/// older manifest with one extra edit, or half of one, gives the same history.
#[test]
fn edits_that_a_rollover_discarded_are_ignored() {
    let beach = on_disk(&store_with_history(30, 4 << 10));
    let history = |beach: &TestDir| {
        let all = [&["summarize", "sand"][..], &["lsm", "sand"], &["file", "7", "sand"]];
        all.map(|words| beach.tool(MANIFEST, words).out)
    };
    let before = history(&beach);
    let names = beach.names("MANIFEST");
    let whole = fs::read(beach.db_path(&names[1])).expect("a manifest");
    let last = beach.tool(MANIFEST, &["--json", &format!("sand/{}", names[1])]);
    let table = last.of_kind("table")[0].clone();
    let level = Level(table["level"].as_u64().expect("a level") as u8);
    let number = FileNumber(table["number"].as_u64().expect("a number"));
    let edit = Edit { tables_removed: vec![(level, number)], ..Edit::default() };
    beach.change(&names[1], |bytes| corrupt::append(bytes, &edit.encode()));
    assert_eq!(history(&beach), before);
    beach.change(&names[1], |bytes| bytes.truncate(whole.len() + 25));
    assert_eq!(history(&beach), before);
    let check = beach.tool(MANIFEST, &["check", "sand"]);
    assert_eq!(check.code, 0, "{}", check.out);
    assert!(check.out.contains("BM011 notice"), "{}", check.out);
}

/// Edits have numbers that are at the limit of their type, repeated or descending. Every command
/// finishes, and none panics.
#[test]
fn extreme_numbers_cause_no_panic() {
    let beach = on_disk(&store_with_history(8, 4 << 10));
    let names = beach.names("MANIFEST");
    let first = |edits: u64| {
        let lineage = Lineage { previous: FileNumber(u64::MAX), edits, rollovers: u64::MAX };
        let id = StoreId(u64::MAX);
        let store = StoreInfo { id, comparator: String::new(), format_version: 1 };
        let (time_ms, next_file) = (u64::MAX, Some(FileNumber(u64::MAX)));
        let (store, lineage) = (Some(store), Some(lineage));
        Edit { time_ms, job: u64::MAX, store, lineage, next_file, ..Edit::default() }
    };

    let last = names.last().expect("a manifest");
    for edits in [u64::MAX, u64::MAX - 1, 0, 5] {
        beach.change(last, |bytes| {
            bytes.truncate(64);
            for _ in 0..3 {
                corrupt::append(bytes, &first(edits).encode());
            }
        });

        for words in [
            &["sand"][..],
            &["--history", "sand"],
            &["lsm", "sand"],
            &["summarize", "sand"],
            &["file", "7", "sand"],
            &["diff", "1", "5", "sand"],
            &["check", "sand"],
            &["html", "sand", "-o", "sand.html"],
        ] {
            let ran = beach.tool(MANIFEST, words);
            assert!((1..=5).contains(&ran.code) && ran.code != 4, "{words:?} {}", ran.err);
            assert!(!ran.err.contains("panicked"), "{words:?}: {}", ran.err);
        }
    }
}

/// Wrong arguments, missing stores and foreign files give the documented exit statuses.
#[test]
fn exit_statuses_are_as_documented() {
    let beach = TestDir::busy();
    fs::write(beach.path("beach.jpg"), b"\xff\xd8\xff\xe0 not a manifest").expect("a file");
    for (code, words) in [
        (0, &["sand"][..]),
        (0, &["lsm", "sand"]),
        (0, &["check", "sand"]),
        (1, &["file", "99999", "sand"]),
        (2, &["sand", "lsm"]),
        (2, &["lsm", "--at", "99999", "sand"]),
        (2, &["file", "seven", "sand"]),
        (2, &[]),
        (2, &["lsm", ""]),
        (5, &["lsm", "nowhere"]),
        (5, &["lsm", "beach.jpg"]),
        (5, &["check", "beach.jpg"]),
        (5, &["html", "nowhere", "-o", "x.html"]),
    ] {
        let ran = beach.tool(MANIFEST, words);
        assert_eq!(ran.code, code, "{words:?}: {}{}", ran.out, ran.err);
        assert_eq!(code == 2 || code == 5, ran.err.contains("rror: "), "{words:?}: {}", ran.err);
    }
}
