//! The same facts beside a server, and in its `INFO`, its metrics and the events of its web UI.

use serde_json::Value;

use super::dumped_store::{DumpedStore, bytes, list, tombstones};
use super::jobs::{check_full_compaction, check_job};
use super::random_store::{ROUNDS, RandomStore};
use super::reads::check_trace;
use super::tree::{added_bytes, assert_rounds_to, check_tree};
use super::{count, number, summary};
use crate::server::ServerProcess;
use crate::server::events::EventLines;
use crate::server::http::http_call;
use crate::support::{TestDir, by_tier};

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn a_server_reports_the_same_facts() {
    RandomStore::for_each_seed(4..by_tier(5, 10), |mut store| {
        let server = ServerProcess::start(&store.place.db(), &["--http", "127.0.0.1:0"]);
        let mut expired = 0;
        let mut count_expired = |job: Value| {
            let names = ["dropped_expired", "expired_to_tombstones"];
            expired += names.iter().filter_map(|name| job[name].as_u64()).sum::<u64>();
        };

        for _ in 0..ROUNDS / 2 {
            store.write();
            let (job, dumped) = check_job(&mut store);
            count_expired(job);

            let all = check_tree(&store, &dumped);
            check_metrics(&server, &dumped, &all);
            let key = store.key();
            check_trace(&store, &dumped, &key);
        }
        let dumped = store.dump();
        check_events(&server, &dumped, &check_tree(&store, &dumped));
        count_expired(check_full_compaction(&store));

        let info = server.connect().call(&["INFO", "everything"]);
        let keys = count(store.history.iter().filter(|it| it.key.0 == 0 && store.returns(it)));
        assert!(info.contains(&format!("\nexpired_keys:{expired}\r")), "{info}");
        assert!(info.contains(&format!("\nlast_seqno:{}\r", store.history.len())), "{info}");
        assert_eq!(info.contains(&format!("\ndb0:keys={keys},")), keys > 0, "{keys} keys: {info}");
    });
}

/// A server applies a changed setting only after its next start.
#[test]
fn lsm_shows_the_rules_of_the_running_server() {
    let place = TestDir::with(&[("tide", "low")]);
    let rule_count = || list(&summary(&place.run(["lsm", "--json"])), "rules").len();
    let server = ServerProcess::start(&place.db(), &[]);
    place.run(["config", "strategy=leveled"]).expect(0);
    assert_eq!(rule_count(), 1);

    drop(server);
    assert_eq!(rule_count(), 6);
}

fn check_metrics(server: &ServerProcess, dumped: &DumpedStore, all: &Value) {
    let page = http_call(server, "GET /metrics", "").body;
    let metric = |name: &str| -> f64 {
        let value = page.lines().find_map(|line| line.strip_prefix(&format!("beachdb_{name} ")));
        value.unwrap_or_else(|| panic!("{name} is missing")).parse().expect("a number")
    };

    for level in 0..7 {
        let tables = dumped.level(level);
        assert_eq!(metric(&format!("tables{{level=\"{level}\"}}")), tables.len() as f64);
        assert_eq!(metric(&format!("table_bytes{{level=\"{level}\"}}")), bytes(tables) as f64);
    }
    let compacted = added_bytes(dumped, "compaction") as f64;
    assert_eq!(metric("compaction_bytes_total{direction=\"written\"}"), compacted);
    assert_eq!(metric("read_amplification"), number(&all["read_amplification"]) as f64);
    if !dumped.tables.is_empty() {
        assert_rounds_to(metric("write_amplification"), &all["write_amplification"]);
        assert_rounds_to(metric("space_amplification"), &all["space_amplification_estimate"]);
    }
}

/// Checks the state with which the live page starts, and its gauges.
fn check_events(server: &ServerProcess, dumped: &DumpedStore, all: &Value) {
    let mut events = EventLines::open(server.http.expect("HTTP"));
    let hello = events.next().expect("the first event");
    for (level, shown) in (0..).zip(list(&hello["state"], "levels")) {
        let shown = shown.as_array().expect("SSTables");
        assert_eq!(shown.len(), dumped.level(level).len());
        for table in dumped.level(level) {
            let object = shown.iter().find(|it| it["n"] == table.number).expect("the SSTable");
            let printed = ["size", "entries", "tombstones"].map(|name| number(&object[name]));
            assert_eq!(printed, [table.bytes, count(&table.entries), tombstones([table]) as u64]);
        }
    }

    let tick = events.find(|event| event["t"] == "tick").expect("a tick");
    assert_eq!(tick["ra"], all["read_amplification"]);
    if !dumped.tables.is_empty() {
        assert_rounds_to(tick["wa"].as_f64().expect("a ratio"), &all["write_amplification"]);
        assert_rounds_to(
            tick["sa"].as_f64().expect("a ratio"),
            &all["space_amplification_estimate"],
        );
    }
}
