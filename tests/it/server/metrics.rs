//! The metrics as used for monitoring: by Prometheus, and by the dashboard that queries it.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

use super::http::{http_call, http_call_port};
use super::{Connection, ServerProcess, free_port, served, start_listener, until};
use crate::server::beach;
use crate::support::RunResult;
use crate::support::process::{Child, Command};
use crate::support::skips::{Need, skip};

/// Starts a server with HTTP on a store that has an SSTable to read from.
fn server_with_table() -> (tempfile::TempDir, ServerProcess) {
    let home = tempfile::tempdir().expect("a directory");
    let (store, pairs) = (home.path().join("sand"), home.path().join("pairs.tsv"));
    let lines: String = (0..1000).map(|number| format!("key:{number:04}\tvalue\n")).collect();
    std::fs::write(&pairs, lines).expect("written");
    let RunResult { code, err: why, .. } =
        beach(&store, &["load", "--sorted", &pairs.display().to_string()]);
    assert_eq!(code, 0, "{why}");
    let server = ServerProcess::start(&store, &["--http", "127.0.0.1:0"]);
    (home, server)
}

/// Starts a cluster of two, and returns its leader and its follower. Only a leader that has a
/// follower reports values for all of a cluster's metrics.
fn leader_and_follower() -> [(tempfile::TempDir, ServerProcess); 2] {
    let peers = format!("127.0.0.1:{}", free_port());
    let leader = super::served_in_cluster(&["--http", "127.0.0.1:0", "--peer-listen", &peers]);
    let follower = served(&["--node", "2", "--peer-listen", "127.0.0.1:0", "--join", &peers]);
    [leader, follower]
}

/// Sends a write, a read and a failing command, so that each kind of metric has data.
fn load(client: &mut Connection, round: usize) {
    client.call(&["SET", "k", "v"]);
    client.call(&["GET", &format!("key:{:04}", round % 1000)]);
    assert!(client.call(&["INCR", "k"]).starts_with("-ERR"));
}

#[test]
fn promtool_accepts_the_metrics() {
    let (_home, server) = server_with_table();
    load(&mut server.connect(), 0);
    let page = http_call(&server, "GET /metrics", "").body;
    let mut command = Command::new("promtool");
    command.args(["check", "metrics"]).stdin(Stdio::piped()).stderr(Stdio::piped());
    let Ok(mut promtool) = command.spawn() else {
        return skip(Need::Prometheus);
    };
    let mut input = promtool.stdin.take().expect("its input");
    input.write_all(page.as_bytes()).expect("sent");
    drop(input);
    let said = promtool.wait_with_output().expect("an end");
    assert!(said.status.success() && said.stderr.is_empty(), "{said:?}\n{page}");
}

/// The tables in `docs/server/monitoring.md` have one row for each metric. The server is a cluster of one,
/// because only a member of a cluster reports all metrics.
#[test]
fn the_manual_lists_every_metric() {
    let options = ["--http", "127.0.0.1:0", "--peer-listen", "127.0.0.1:0"];
    let (_home, server) = super::served_in_cluster(&options);
    let metrics = until("the cluster's metrics", || {
        let metrics = http_call(&server, "GET /metrics", "").body;
        metrics.contains("beachdb_raft_term").then_some(metrics)
    });
    let mut reported: Vec<&str> =
        metrics.lines().filter_map(|it| it.strip_prefix("# TYPE ")?.split(' ').next()).collect();
    let manual = include_str!("../../../docs/server/monitoring.md");
    let (_, tables) = manual.split_once("\n## Metrics\n").expect("a section");
    let mut listed: Vec<&str> =
        tables.lines().filter_map(|it| it.strip_prefix("| `")?.split('`').next()).collect();
    if !cfg!(target_os = "linux") {
        // Other systems lack some of the process metrics.
        listed.retain(|name| !name.starts_with("process_") || reported.contains(name));
    }
    reported.sort_unstable();
    listed.sort_unstable();
    assert_eq!(listed, reported);
}

/// Returns every query of the Grafana dashboard, with the title of its panel.
fn dashboard_queries() -> Vec<(String, String)> {
    let board: serde_json::Value =
        serde_json::from_str(include_str!("../../../docs/deploy/grafana.json")).expect("JSON");
    let panels = board["panels"].as_array().expect("panels").iter();
    let asked = panels.flat_map(|panel| {
        let targets = panel["targets"].as_array().into_iter().flatten();
        targets.map(|target| (panel["title"].to_string(), &target["expr"]))
    });
    let asked = asked.map(|(title, question)| {
        let question = question.as_str().expect("a question").replace("$instance", ".*");
        (title, question.replace("$__rate_interval", "5s"))
    });
    asked.collect()
}

/// Every word of a query is a metric of the server, one of its labels, or part of the query language.
#[test]
fn the_dashboard_uses_only_existing_metrics_and_labels() {
    const LANGUAGE: &[&str] = &["by", "histogram_quantile", "increase", "rate", "sum", "time"];
    let (_home, server) = server_with_table();
    load(&mut server.connect(), 0);
    let page = http_call(&server, "GET /metrics", "").body;

    let [(_leader_home, leader), _follower] = leader_and_follower();
    let cluster_page = until("the leader reports on its follower", || {
        let page = http_call(&leader, "GET /metrics", "").body;
        let names = ["beachdb_raft_entries_behind{", "beachdb_raft_silence_seconds{"];
        names.iter().all(|name| page.contains(name)).then_some(page)
    });

    // Prometheus itself adds the `up` metric.
    let mut figures = BTreeMap::from([("up", BTreeSet::new())]);
    for line in page.lines().chain(cluster_page.lines()).filter(|line| !line.starts_with('#')) {
        let end = line.find(['{', ' ']).expect("a value");
        let labels = line[end..].split(['{', ',']).filter_map(|part| Some(part.split_once('=')?.0));
        figures.entry(&line[..end]).or_default().extend(labels);
    }

    let questions = dashboard_queries();
    assert!(questions.len() > 16, "{questions:?}");
    for (panel, question) in questions {
        // Strip the query's string literals and durations.
        let bare: String = question.split('"').step_by(2).collect();
        let bare: String = bare.split('[').map(|it| it.rsplit(']').next().unwrap_or(it)).collect();
        let words = bare.split(|c: char| !c.is_alphanumeric() && c != '_');
        let words = words.filter(|it| it.starts_with(char::is_alphabetic));
        let words: Vec<&str> = words.filter(|it| !LANGUAGE.contains(it)).collect();

        let known: BTreeSet<&str> =
            words.iter().filter_map(|it| figures.get(it)).flatten().copied().collect();
        for word in words {
            let is_known = figures.contains_key(word) || known.contains(word);
            assert!(is_known || word == "instance", "{panel}: {word} in {question}");
        }
    }
}

/// Prometheus in its own process, which scrapes servers every second.
struct Prometheus {
    _process: Child,
    port: u16,
}

impl Prometheus {
    fn start(home: &Path, ports: &[u16]) -> Option<Prometheus> {
        let targets: Vec<String> = ports.iter().map(|it| format!("127.0.0.1:{it}")).collect();
        let port = free_port();
        let config = home.join("prometheus.yml");
        let text = format!(
            "scrape_configs: [{{job_name: beachdb, scrape_interval: 1s, scrape_timeout: 1s, \
             static_configs: [{{targets: {targets:?}}}]}}]"
        );
        std::fs::write(&config, text).expect("written");
        let mut command = Command::new("prometheus");
        command.arg(format!("--config.file={}", config.display()));
        command.arg(format!("--storage.tsdb.path={}", home.join("figures").display()));
        command.arg(format!("--web.listen-address=127.0.0.1:{port}"));
        Some(Prometheus { _process: start_listener(Need::Prometheus, &mut command, port)?, port })
    }

    /// Runs a query and returns its result, or `None` if it has no numeric sample yet.
    fn query(&self, question: &str) -> Option<String> {
        let coded: String = question.bytes().map(|byte| format!("%{byte:02x}")).collect();
        let answer =
            http_call_port(self.port, &format!("GET /api/v1/query?query={coded}"), "").ok()?;
        assert!(answer.status == 200 || answer.status == 503, "{question}: {}", answer.body);
        let answer: serde_json::Value = serde_json::from_str(&answer.body).ok()?;
        let result = &answer["data"]["result"];
        let is_number = |it: &serde_json::Value| it["value"][1] != "NaN";
        result.as_array()?.iter().any(is_number).then(|| result.to_string())
    }
}

/// Each query is repeated until it has a result, which takes a few seconds.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn every_panel_of_the_dashboard_shows_something() {
    let (home, server) = server_with_table();
    let [(_leader_home, leader), _follower] = leader_and_follower();
    let ports = [&server, &leader].map(|it| it.http.expect("HTTP"));
    let Some(prometheus) = Prometheus::start(home.path(), &ports) else { return };
    let (mut client, mut open, began) = (server.connect(), dashboard_queries(), Instant::now());
    for round in 0.. {
        load(&mut client, round);
        std::thread::sleep(Duration::from_millis(20));
        if round % 20 == 0 {
            open.retain(|(_, question)| prometheus.query(question).is_none());
        }
        if open.is_empty() {
            break;
        }
        assert!(began.elapsed() < Duration::from_secs(60), "nothing is known of {open:#?}");
    }
}

/// The usual Redis dashboards get their metrics from `redis_exporter`.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn the_exporter_for_redis_feeds_prometheus() {
    let (home, server) = server_with_table();
    let mut client = server.connect();
    for n in 0..300 {
        client.call(&["SET", &format!("job:{n}"), "1"]);
    }

    let port = free_port();
    let mut command = Command::new("prometheus-redis-exporter");
    command.arg(format!("-redis.addr=127.0.0.1:{}", server.port));
    command.arg(format!("-web.listen-address=127.0.0.1:{port}"));
    command.args(["-count-keys=db0=job:*", "-check-keys-batch-size=50"]);
    let Some(_exporter) = start_listener(Need::Prometheus, &mut command, port) else {
        return;
    };
    let Some(prometheus) = Prometheus::start(home.path(), &[port]) else { return };

    for question in [
        "redis_up == 1",
        "redis_exporter_last_scrape_error == 0",
        "redis_db_keys == 1300",
        "redis_keys_count == 300",
        "redis_connected_clients > 1",
        "redis_commands_processed_total > 300",
        "redis_commands_total{cmd='set'} == 300",
        "redis_commands_duration_seconds_total > 0",
        "redis_memory_used_bytes > 0",
        "redis_memory_used_rss_bytes > 0",
        "redis_memory_max_bytes",
        "redis_net_input_bytes_total > 0",
        "redis_keyspace_hits_total",
        "redis_expired_keys_total",
        "redis_evicted_keys_total == 0",
        "redis_cpu_user_seconds_total",
        "redis_uptime_in_seconds",
    ] {
        until(question, || prometheus.query(question));
    }
}
