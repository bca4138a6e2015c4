//! `lsm`, `stats` and the manifest's counters.

use serde_json::{Value, json};

use super::dumped_store::{DumpedStore, Entry, Kind, Table, bytes, entries, list, tombstones};
use super::random_store::RandomStore;
use super::{count, number, size_text, summary};
use crate::support::TestDir;

/// Checks `lsm` and `stats`, and returns the summary of `lsm`.
pub(super) fn check_tree(store: &RandomStore, dumped: &DumpedStore) -> Value {
    let lsm = store.place.run(["lsm", "--json"]).expect(0);
    lsm.assert_valid("lsm");
    let all = summary(&lsm);
    check_sums(&all, &Vec::from_iter(&dumped.tables));
    for level in lsm.of_kind("level") {
        let tables = dumped.level(number(&level["level"]));
        check_sums(&level, &tables);
        assert_eq!(level["runs"], most_with_one_key(&tables), "{level}");
    }
    assert_eq!(lsm.of_kind("table").len(), dumped.tables.len());
    for object in lsm.of_kind("table") {
        check_table(&object, dumped.table(&object));
    }

    check_amplification(&all, dumped);
    check_rules(list(&all, "rules"), store, dumped);
    check_stats(&all, store, dumped);
    if !dumped.tables.is_empty() {
        check_text(store.place.run(["lsm"]).expect(0).text(), &all, dumped);
    }
    all
}

fn check_sums(object: &Value, tables: &[&Table]) {
    let tables = || tables.iter().copied();
    assert_eq!(object["tables"], tables().count(), "{object}");
    assert_eq!(object["bytes"], bytes(tables()), "{object}");
    assert_eq!(object["entries"], entries(tables()).len(), "{object}");
    assert_eq!(object["tombstones"], tombstones(tables()), "{object}");
}

fn most_with_one_key(tables: &[&Table]) -> u64 {
    let with_first_key = |one: &&Table| count(tables.iter().filter(|it| it.covers(one.first())));
    tables.iter().map(with_first_key).max().unwrap_or(0)
}

fn check_table(object: &Value, table: &Table) {
    let seqnos = || table.entries.iter().map(|entry| entry.seqno);
    assert_eq!(object["level"], table.level);
    assert_eq!(object["bytes"], table.bytes);
    assert_eq!(object["min_seq"].as_u64(), seqnos().min());
    assert_eq!(object["max_seq"].as_u64(), seqnos().max());

    let ranges: Vec<_> = table.entries.iter().filter(|entry| entry.is_range()).collect();
    assert_eq!(list(object, "range_tombstones").len(), ranges.len(), "{object}");
    for (shown, range) in list(object, "range_tombstones").iter().zip(ranges) {
        assert_eq!(shown["seqno"], range.seqno);
        if let Entry { key: (0, from), kind: Kind::Range(Some(to)), .. } = range {
            assert_eq!([&shown["from"], &shown["to"]], [&json!(from), &json!(to)]);
        }
    }
}

fn check_amplification(all: &Value, dumped: &DumpedStore) {
    let runs: u64 = (0..7).map(|level| most_with_one_key(&dumped.level(level))).sum();
    let read = number(&all["read_amplification"]);
    assert!((runs..=count(&dumped.tables)).contains(&read), "{all}");

    let written = added_bytes(dumped, "flush") + added_bytes(dumped, "compaction");
    assert_eq!(all["written_table_bytes"], written);
    let flushed = number(&all["flushed_user_bytes"]);
    if flushed > 0 {
        assert_rounds_to(written as f64 / flushed as f64, &all["write_amplification"]);
    }

    if !dumped.tables.is_empty() {
        let ratio = bytes(&dumped.tables) as f64 / number(&all["needed_bytes_estimate"]) as f64;
        assert_rounds_to(ratio.min(1000.0), &all["space_amplification_estimate"]);
    }
}

pub(super) fn assert_rounds_to(exact: f64, printed: &Value) {
    assert!((exact - printed.as_f64().expect("a ratio")).abs() < 0.0051, "{exact}, not {printed}");
}

/// Sums the sizes of the SSTables that the edits with this reason have added.
pub(super) fn added_bytes(dumped: &DumpedStore, reason: &str) -> u64 {
    let edits = dumped.edits.iter().filter(|edit| edit["reason"] == reason);
    edits.flat_map(|edit| list(edit, "tables_added")).map(|table| number(&table["size"])).sum()
}

/// Recomputes the rules as docs/reference/tuning.md states them, for a store of less than a memtable.
fn check_rules(rules: &[Value], store: &RandomStore, dumped: &DumpedStore) {
    let level_bytes = |level| bytes(dumped.level(level));
    let mut l0 = dumped.level(0);
    l0.sort_by_key(|table| table.entries.iter().map(|entry| entry.seqno).max());
    let mut expected = vec![json!({"name": "l0_runs", "runs": l0.len(), "needed": 4})];

    match store.strategy {
        "leveled" => expected.extend((1..6).map(|level| {
            let target = level_bytes(6) / 10u64.pow(6 - level as u32);
            json!({"name": "level_size", "level": level, "bytes": level_bytes(level), "target": target})
        })),
        "tiered" if l0.len() >= 4 => {
            let groups = (4..=l0.len()).flat_map(|length| l0.windows(length));
            let figures = groups.map(|group| {
                let largest = group.iter().map(|table| table.bytes).max().expect("a run");
                (bytes(group.iter().copied()), 3 * largest)
            });
            let best = figures.max_by(|one, other| (one.0 * other.1).cmp(&(other.0 * one.1)));
            let (bytes, needed) = best.expect("a group");
            expected = vec![json!({"name": "similar_runs", "bytes": bytes, "needed": needed})];
        }
        "hybrid" if (1..6).any(|level| level_bytes(level) > 0) => {
            let levels = count((1..6).filter(|level| level_bytes(*level) > 0));
            expected.push(json!({"name": "levels_in_use", "levels": levels, "limit": 3}));

            // L0 counts at its estimated size after compression.
            let upper = number(&rules[2]["bytes"]);
            let slots: u64 = (1..6).map(level_bytes).sum();
            assert!((slots..=slots + level_bytes(0)).contains(&upper), "{rules:?}");
            expected.push(json!({"name": "upper_levels", "bytes": upper, "target": level_bytes(6) / 4}));
        }
        _ => {}
    }
    assert_eq!(rules, expected);
}

fn check_stats(all: &Value, store: &RandomStore, dumped: &DumpedStore) {
    let ran = store.place.run(["stats", "--json"]).expect(0);
    ran.assert_valid("stats");
    let stats = summary(&ran);
    let shared = "tables entries tombstones read_amplification write_amplification flushed_user_bytes \
        space_amplification_estimate needed_bytes_estimate";
    for name in shared.split_whitespace() {
        assert_eq!(stats[name], all[name], "{name}");
    }

    assert_eq!(stats["last_seq"], store.history.len());
    assert_eq!(stats["memtable_entries"], dumped.unflushed.len());
    assert_eq!(stats["table_bytes"], bytes(&dumped.tables));
    assert_eq!(stats["levels"], count((0..7).filter(|level| !dumped.level(*level).is_empty())));
    assert_eq!(stats["l0_tables"], dumped.level(0).len());
    assert_eq!(stats["l0_runs"], most_with_one_key(&dumped.level(0)));
    assert_eq!(stats["flushes"], count(dumped.edits.iter().filter(|it| it["reason"] == "flush")));
    assert_eq!(stats["flushed_table_bytes"], added_bytes(dumped, "flush"));
    assert_eq!(stats["compacted_table_bytes"], added_bytes(dumped, "compaction"));
}

fn check_text(text: &str, all: &Value, dumped: &DumpedStore) {
    let line = |start: &str| {
        let found = text.lines().find(|line| line.starts_with(start));
        found.unwrap_or_else(|| panic!("no line begins with {start}:\n{text}"))
    };
    let has_sizes = |line: &str, fields: [&str; 2]| {
        fields.iter().all(|field| line.contains(&size_text(number(&all[field]))))
    };

    // A ratio shows its operands, and an estimate says that it is one.
    assert!(has_sizes(line("of raw"), ["bytes", "raw_bytes"]), "{text}");
    assert!(has_sizes(line("write amp"), ["written_table_bytes", "flushed_user_bytes"]), "{text}");
    let space = line("space amplification: about");
    assert!(
        has_sizes(space, ["bytes", "needed_bytes_estimate"]) && space.contains("beach du"),
        "{text}"
    );

    for rule in list(all, "rules") {
        if rule["name"] == "level_size" && rule["bytes"] != 0 {
            let row = line(&format!("L{}  ", rule["level"])).split_whitespace().collect::<Vec<_>>();
            let sizes = ["bytes", "target"].map(|field| size_text(number(&rule[field])));
            assert!(row.join(" ").contains(&sizes.join(" ")), "{text}");
        } else if rule["name"] == "l0_runs" {
            line(&format!("L0 has {} run", rule["runs"]));
        }
    }

    let ranges: Vec<_> = entries(&dumped.tables).into_iter().filter(Entry::is_range).collect();
    let shown: Vec<_> = text.lines().filter(|line| line.starts_with("range tombstone #")).collect();
    assert_eq!(shown.len(), ranges.len().min(10), "{text}");
    for line in shown {
        let is_meant = |range: &Entry| {
            let end = match &range.kind {
                Kind::Range(Some(to)) => format!("{} up to {to}", range.key.1),
                _ => format!("{} to the end of its keyspace", range.key.1),
            };
            line.contains(&format!("#{} ", range.seqno)) && line.ends_with(&end)
        };
        assert!(ranges.iter().any(is_meant), "{line}");
    }
}

/// The undo makes a compaction write the deleted values and their tombstone into one SSTable.
#[test]
fn the_space_estimate_sees_a_range_delete_that_an_undo_holds_back() {
    let place = TestDir::new();
    let rows: String = (0..4000).map(|key| format!("k{key:04}\t{}\n", key * 7919)).collect();
    let estimate = || {
        place.run(["compact"]).expect(0);
        let all = summary(&place.run(["lsm", "--json"]));
        all["space_amplification_estimate"].as_f64().expect("a ratio")
    };

    place.feed(&["load"], &rows).expect(0);
    place.run(["del", "--from", "k0100"]).expect(0);
    assert!(estimate() > 5.0);
    let reached = place.run(["lsm", "--json", "--from", "x"]).expect(0);
    assert_eq!(reached.of_kind("table").len(), 1, "only the range tombstone reaches x");

    // Half of the entries are live again.
    place.feed(&["load"], &rows).expect(0);
    assert!((1.5..2.5).contains(&estimate()), "{}", estimate());
}
