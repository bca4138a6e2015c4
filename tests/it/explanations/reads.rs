//! `du`, `find` and `explain get`.

use serde_json::Value;

use super::dumped_store::{DumpedStore, Entry, Key, Kind, entries};
use super::random_store::{RandomStore, in_keyspace_of};
use super::{count, number, summary};

pub(super) fn check_du(store: &RandomStore, dumped: &DumpedStore) {
    let du = store.place.run(["du", "--json"]).expect(0);
    let uses = du.of_kind("use");
    for (prefix, entries) in [("", &entries(&dumped.tables)), ("log_", &dumped.unflushed)] {
        let counted = |reason: &str| {
            let found = uses.iter().find(|it| it["reason"] == format!("{prefix}{reason}"));
            number(&found.expect("the category")["count"])
        };
        let values = count(entries.iter().filter(|entry| entry.is_value()));
        let live = count(entries.iter().filter(|entry| store.returns(entry)));
        let expected = [live, values - live, count(entries) - values];
        assert_eq!(["live", "shadowed", "tombstones"].map(counted), expected, "{prefix}");
    }

    let size_of = |name: &String| store.place.db_path(name).metadata().expect("a file").len();
    let bytes: u64 = store.place.names("").iter().map(size_of).sum();
    assert_eq!(summary(&du)["bytes"], bytes);
    assert_eq!(uses.iter().map(|it| number(&it["bytes"])).sum::<u64>(), bytes);
}

/// Checks the versions of all keys in the keyspace of `key`.
pub(super) fn check_find(store: &RandomStore, dumped: &DumpedStore, key: &Key) {
    let ran = store.place.run(in_keyspace_of(key, &["find", "--json", "--prefix", "k"]));
    let found = ran.of_kind("found");
    let stored = dumped.all_entries();

    let mut returned = 0;
    for entry in stored.iter().filter(|entry| entry.key.0 == key.0 && !entry.is_range()) {
        let is_it = |it: &&Value| it["seqno"] == entry.seqno && it["fate"] != "dead";
        let object = found.iter().find(is_it).unwrap_or_else(|| panic!("{entry:?} is missing"));
        let fate = match entry.kind {
            _ if entry.is_hidden_in(&stored) => "shadowed",
            Kind::Value => "returned",
            Kind::Expired => "expired",
            _ => "deletes",
        };
        assert_eq!(object["fate"], fate, "{object}");
        assert_eq!(fate == "returned", store.returns(entry), "{object}");
        returned += u64::from(fate == "returned");

        let table = dumped.tables.iter().find(|table| table.entries.contains(entry));
        assert_eq!(object["level"].as_u64(), table.map(|table| table.level), "{object}");
        let ranges = stored.iter().filter(|range| range.deletes(entry));
        assert_eq!(object["deleted_by"].as_u64(), ranges.map(|it| it.seqno).max(), "{object}");
    }
    assert_eq!(summary(&ran)["returned"], returned);
}

/// Returns whether a range tombstone has decided the get.
pub(super) fn check_trace(store: &RandomStore, dumped: &DumpedStore, key: &Key) -> bool {
    let ran = store.place.run(in_keyspace_of(key, &["explain", "get", "--json", &key.1]));
    ran.assert_valid("explain-get");
    let steps = ran.of_kind("step");
    let has_value = store.history.iter().any(|write| write.key == *key && store.returns(write));
    assert_eq!(summary(&ran)["found"], has_value, "{}", ran.text());

    let entries_at = |step: &Value| match step["where"].as_str() {
        Some("table") => dumped.table(step).entries.clone(),
        Some("level") => entries(dumped.level(number(&step["level"]))),
        _ => dumped.unflushed.clone(),
    };
    let is_version = |entry: &Entry| entry.key == *key && !entry.is_range();
    for step in steps.iter().filter(|step| step["outcome"] != "found") {
        assert!(!entries_at(step).iter().any(is_version), "{step} has the key");
        if step["where"] == "table" {
            assert_eq!(step["outcome"] != "out_of_range", dumped.table(step).covers(key), "{step}");
        }
    }

    // Without a version of the key, nothing is left to decide.
    let stored = dumped.all_entries();
    let Some(newest) = stored.iter().filter(|it| is_version(it)).max_by_key(|it| it.seqno) else {
        return false;
    };
    let range = stored.iter().filter(|range| range.deletes(newest)).max_by_key(|it| it.seqno);
    let decider = range.unwrap_or(newest);

    let last = steps.last().expect("a step");
    assert_eq!(last["seqno"], decider.seqno, "{}", ran.text());
    assert!(entries_at(last).contains(decider), "{}", ran.text());
    assert_eq!(summary(&ran)["expired"] == true, decider.kind == Kind::Expired, "{}", ran.text());
    range.is_some()
}
