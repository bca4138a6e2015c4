//! Every form of `compact`.

use std::collections::BTreeSet;

use serde_json::Value;

use super::dumped_store::{DumpedStore, Entry, Kind, Table, bytes, entries, list};
use super::random_store::{ROUNDS, RandomStore};
use super::{count, number, size_text, summary};
use crate::support::{TestDir, by_tier};

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn the_same_script_builds_the_same_tree() {
    for seed in 0..by_tier(1, 6) {
        let [mut one, mut other] = [seed, seed].map(RandomStore::new);
        for _ in 0..ROUNDS {
            let [one, other] = [&mut one, &mut other].map(|store| {
                store.write();
                store.place.run(["compact", "--step"]).text().to_owned()
            });
            assert_eq!(one, other, "seed {seed}");
        }
        assert_eq!(one.dump().tables, other.dump().tables, "seed {seed}");
    }
}

/// Two SSTables are equally worth a rewrite, so only the sample decides between them.
#[test]
fn a_choice_by_sample_is_the_same_each_time() {
    let place = TestDir::new();
    place.run(["config", "auto-compact=off", "compression=none", "table-size=4K"]).expect(0);
    let rows: String = (0..100).map(|key| format!("k{:03}\tvalue\n", 2 * key)).collect();
    place.feed(&["load"], rows).expect(0);
    place.run(["compact"]).expect(0);
    for first in [1, 101] {
        place.run(["put", &format!("k{first:03}x"), "kept"]).expect(0);
        let keys = (0..20).map(|key| format!("k{:03}", first + 2 * key));
        place.run(["del".to_owned()].into_iter().chain(keys)).expect(0);
        place.run(["flush"]).expect(0);
    }

    let predict = |_| place.run(["compact", "--step", "--dry-run"]).expect(0).text().to_owned();
    let predictions: BTreeSet<_> = (0..12).map(predict).collect();
    assert_eq!(predictions.len(), 1, "{predictions:?}");
}

/// The first key of the range lies before the SSTable with the deleted keys.
#[test]
fn a_range_tombstone_sinks_until_it_has_met_its_values() {
    for (old_logs, last_lines) in [
        ("old-logs=0", "dropped: 2 deleted values, 1 tombstone\n"),
        (
            "old-logs=1M",
            "dropped: nothing\nkept: 3 entries, for the undo of a recent range delete\n",
        ),
    ] {
        let place = TestDir::new();
        place.run(["config", "auto-compact=off", old_logs]).expect(0);
        place.feed(&["load"], "old:1\ta\nold:2\tb\ntide\tlow\n").expect(0);
        place.run(["compact"]).expect(0);
        place.run(["del", "--prefix", "old:"]).expect(0);
        place.run(["flush"]).expect(0);

        for level in ["0", "1", "2", "3", "4"] {
            let ran = place.run(["compact", "--level", level, "--from", "old:2"]).expect(0);
            assert!(ran.text().contains("\nkept: 1 "), "{}", ran.text());
        }
        let last = place.run(["compact", "--level", "5"]).expect(0);
        assert!(last.text().ends_with(last_lines), "{}", last.text());
    }
}

/// Predicts and runs a random job, and returns its summary and the store afterwards.
pub(super) fn check_job(store: &mut RandomStore) -> (Value, DumpedStore) {
    let before = store.dump();
    let words = store.job(&before);
    let run = |more: &[&str]| {
        store.place.run(words.iter().map(String::as_str).chain(more.iter().copied()))
    };
    let rules = summary(&store.place.run(["lsm", "--json"]));
    let text = run(&["--dry-run"]);
    let predicted = run(&["--dry-run", "--json"]);
    let ran = run(&["--json"]);
    ran.assert_valid("compact-step");

    let job = summary(&ran);
    for name in ["jobs", "cause", "rule", "action", "output_level"] {
        assert_eq!(summary(&predicted)[name], job[name], "{name} of {job}");
    }
    if words[1] == "--step" {
        check_cause(&job, list(&rules, "rules"), text.text());
    }
    if job["jobs"] == 0 {
        return (job, before);
    }

    let after = store.dump();
    let (inputs, outputs): (Vec<_>, Vec<_>) =
        ran.of_kind("table").into_iter().partition(|table| table["role"] == "input");
    assert_eq!(predicted.of_kind("table"), inputs);
    let edit = after.edits.last().expect("an edit");
    assert_eq!([&edit["job"], &edit["cause"]], [&job["job"], &job["cause"]]);
    assert_eq!(list(edit, "tables_removed").len(), inputs.len());
    assert_eq!(list(edit, "tables_added").len(), outputs.len());

    let inputs: Vec<_> = inputs.iter().map(|it| described_table(it, &before)).collect();
    let outputs: Vec<_> = outputs.iter().map(|it| described_table(it, &after)).collect();
    if matches!(job["rule"]["name"].as_str(), Some("similar_runs" | "small_tables" | "garbage")) {
        assert_eq!(job["rule"]["bytes"], bytes(inputs.iter().copied()), "{job}");
    }

    let merge = Merge { job: &job, before: &before, inputs, outputs: entries(outputs) };
    merge.check_dropped();
    if job["action"] == "merge" {
        merge.check_kept(store.has_undo);
    }
    (job, after)
}

fn described_table<'a>(object: &Value, dumped: &'a DumpedStore) -> &'a Table {
    let table = dumped.table(object);
    let printed = ["level", "bytes", "entries"].map(|name| number(&object[name]));
    assert_eq!(printed, [table.level, table.bytes, count(&table.entries)], "{object}");
    table
}

/// Returns a rule's figure, and the smallest figure at which it fires.
fn progress(rule: &Value) -> (u64, u64) {
    let figure = ["runs", "levels", "bytes"].iter().find_map(|name| rule[name].as_u64());
    let limit = rule["target"].as_u64().or(rule["limit"].as_u64());
    (figure.expect("a figure"), limit.map_or_else(|| number(&rule["needed"]), |limit| limit + 1))
}

/// Compares a step with the rules that `lsm` has shown before it.
fn check_cause(job: &Value, rules: &[Value], text: &str) {
    let rule = &job["rule"];
    let share = |rule: &Value| progress(rule).0 as f64 / progress(rule).1 as f64;
    if job["jobs"] == 0 {
        assert!(rules.contains(rule) && share(rule) < 1.0, "{job}");
        assert!(rules.iter().all(|other| share(other) <= share(rule)), "{job}, {rules:?}");
    } else if matches!(job["cause"].as_str(), Some("no_overlap" | "recompression"))
        || job["action"] == "drop"
    {
        assert!(rule.is_null(), "{job}");
    } else if rule["name"] != "garbage" {
        assert!(share(rule) >= 1.0, "{job}");
        assert!(rules.contains(rule) || rule["needed"].is_u64(), "{job}, {rules:?}");
    }

    for name in ["bytes", "target", "freed"] {
        if let Some(bytes) = rule[name].as_u64() {
            assert!(text.contains(&size_text(bytes)), "{text} lacks {name} of {rule}");
        }
    }
}

/// A job that has run.
struct Merge<'a> {
    job: &'a Value,
    before: &'a DumpedStore,
    inputs: Vec<&'a Table>,
    outputs: Vec<Entry>,
}

impl Merge<'_> {
    /// Returns the entries that the job knows: its inputs and all range tombstones. A job that reclaims
    /// garbage also looks its keys up in the other SSTables.
    fn known(&self) -> Vec<Entry> {
        let inputs = entries(self.inputs.iter().copied());
        let reclaims = self.job["rule"]["name"] == "garbage";
        let mut known = entries(&self.before.tables);
        known.retain(|entry| reclaims || entry.is_range() || inputs.contains(entry));
        known
    }

    fn check_dropped(&self) {
        let known = self.known();
        let mut fates = Vec::new();
        for entry in entries(self.inputs.iter().copied()) {
            let newer = known.iter().filter(|it| it.replaces(&entry)).min_by_key(|it| it.seqno);
            let is_deleted = known.iter().any(|range| range.deletes(&entry))
                || newer.is_some_and(|newer| !newer.is_value());

            fates.push(match self.outputs.iter().find(|output| output.is_same_write(&entry)) {
                Some(output) if output.kind != entry.kind => "expired_to_tombstones",
                Some(_) => "written",
                None if !entry.is_value() => "dropped_tombstones",
                None if is_deleted => "dropped_deleted",
                None if newer.is_some() => "dropped_overwritten",
                None if entry.kind == Kind::Expired => "dropped_expired",
                None => panic!("the job has lost {entry:?}"),
            });
        }

        let with = |fate: &str| count(fates.iter().filter(|it| **it == fate));
        let reasons = ["dropped_overwritten", "dropped_deleted", "dropped_expired"];
        for name in reasons.into_iter().chain(["dropped_tombstones", "expired_to_tombstones"]) {
            assert_eq!(self.job[name], with(name), "{name} of {}", self.job);
        }
        assert_eq!(self.job["dropped_shadowed"], reasons.map(with).iter().sum::<u64>());
        assert_eq!(count(&self.outputs), with("written") + with("expired_to_tombstones"));
    }

    fn check_kept(&self, has_undo: bool) {
        let known = self.known();
        let is_needless = |entry: &&Entry| entry.kind != Kind::Value || entry.is_hidden_in(&known);
        let kept: Vec<_> = self.outputs.iter().filter(is_needless).collect();
        let [older, undo, other_tables, snapshots] =
            ["older_versions", "undo", "other_tables", "snapshots"]
                .map(|reason| number(&self.job[format!("kept_for_{reason}")]));
        assert_eq!((older + undo + other_tables, snapshots), (count(&kept), 0), "{}", self.job);
        assert!(has_undo || undo == 0, "{}", self.job);

        // A tombstone that the undo does not explain must have an SSTable that does.
        let tables = &self.before.tables;
        let may_hide = |entry: &&&Entry| {
            let is_alone = !self.outputs.iter().any(|output| entry.replaces(output));
            let is_outside = |table: &Table| !self.inputs.contains(&table);
            entry.kind == Kind::Tombstone
                && is_alone
                && !entry.is_hidden_in(&known)
                && tables.iter().any(|table| is_outside(table) && table.covers(&entry.key))
        };
        assert_eq!(older, count(kept.iter().filter(may_hide)), "{}", self.job);

        let reaches = |range: &&&Entry| {
            let mut others = tables.iter().filter(|table| !table.entries.contains(range));
            others.any(|table| range.touches(table.first(), table.last()))
        };
        assert!(other_tables <= count(kept.iter().filter(reaches)), "{}", self.job);
    }
}

/// Checks `compact`, which runs several jobs. One of them may turn an expired value into a tombstone,
/// and the next may drop that.
pub(super) fn check_full_compaction(store: &RandomStore) -> Value {
    let before = store.dump();
    let ran = store.place.run(["compact", "--json"]).expect(0);
    ran.assert_valid("compact");
    let after = store.dump();
    let done = summary(&ran);
    let field = |name: &str| number(&done[name]);

    assert_eq!([field("bytes_before"), field("bytes")], [&before.tables, &after.tables].map(bytes));
    assert_eq!(field("entries_before"), count(entries(&before.tables)));
    assert_eq!(field("entries"), count(entries(&after.tables)));
    assert_eq!(
        field("entries_before") + field("entries_flushed"),
        field("entries") + field("dropped_shadowed") + field("dropped_tombstones"),
        "{done}"
    );

    let stored = before.all_entries();
    let left = after.all_entries();
    let gone: Vec<_> = stored.iter().filter(|it| it.is_value() && !left.contains(it)).collect();
    let [overwritten, deleted, expired] =
        ["dropped_overwritten", "dropped_deleted", "dropped_expired"].map(field);
    assert_eq!(overwritten + deleted + expired, field("dropped_shadowed"));
    assert_eq!(field("dropped_shadowed") + field("expired_to_tombstones"), count(&gone), "{done}");

    let gone_with = |has_reason: &dyn Fn(&Entry, &Entry) -> bool| {
        count(gone.iter().filter(|value| stored.iter().any(|other| has_reason(value, other))))
    };
    let is_deleted = |value: &Entry, by: &Entry| {
        by.deletes(value) || (by.replaces(value) && by.kind != Kind::Value)
    };
    assert!(overwritten <= gone_with(&|value, by| by.replaces(value) && by.is_value()), "{done}");
    assert!(deleted <= gone_with(&is_deleted), "{done}");
    let expiries = expired + field("expired_to_tombstones");
    assert!(expiries <= gone_with(&|value, _| value.kind == Kind::Expired), "{done}");
    done
}
