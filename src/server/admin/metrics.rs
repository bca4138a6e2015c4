//! The server's metrics in Prometheus format: the reply to `METRICS`, and `/metrics`.

use std::collections::BTreeMap;
use std::fmt::{Display, Write};
use std::sync::atomic::Ordering;

use crate::cluster::{ClusterStatus, Impairment, MemberHealth, Replica};
use crate::runtime::limits;
use crate::runtime::usage::{self, Usage};
use crate::server::state::ServerState;

/// Upper bounds of the histogram buckets for durations, in microseconds.
const TIMES_US: &[u64] = &[
    100, 250, 500, 1000, 2500, 5000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000,
    2_500_000, 5_000_000,
];
/// Upper bounds of the histogram buckets for the number of requests per commit.
const SIZES: &[u64] = &[1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 1024, 4096];

/// A histogram.
#[derive(Clone, Debug)]
pub(crate) struct Histogram {
    bounds: &'static [u64],
    /// One count per bound, and one for values above the last bound.
    counts: Vec<u64>,
    pub(crate) sum: u64,
}

impl Histogram {
    fn new(bounds: &'static [u64]) -> Histogram {
        Histogram { bounds, counts: vec![0; bounds.len() + 1], sum: 0 }
    }

    pub(crate) fn add(&mut self, size: u64, times: u64) {
        self.counts[self.bounds.partition_point(|bound| *bound < size)] += times;
        self.sum += size * times;
    }

    pub(crate) fn count(&self) -> u64 {
        self.counts.iter().sum()
    }
}

/// The histograms and labelled counters, which share one lock.
#[derive(Debug)]
pub(crate) struct ServerMetrics {
    /// Time from reading a command to its reply, in microseconds.
    pub(crate) commands: BTreeMap<&'static str, Histogram>,
    /// Requests per commit.
    pub(crate) commits: Histogram,
    /// Errors by their code.
    pub(crate) errors: BTreeMap<String, u64>,
    /// How many times the store was reopened.
    pub(crate) reopened: u64,
}

impl Default for ServerMetrics {
    fn default() -> ServerMetrics {
        ServerMetrics {
            commands: BTreeMap::new(),
            commits: Histogram::new(SIZES),
            errors: BTreeMap::new(),
            reopened: 0,
        }
    }
}

impl ServerMetrics {
    /// Records `count` executions of a command, each with the latency `took_us`.
    pub(crate) fn record_command(&mut self, command: &'static str, count: u64, took_us: u64) {
        let times = self.commands.entry(command).or_insert_with(|| Histogram::new(TIMES_US));
        times.add(took_us, count);
    }

    /// Records an error reply.
    pub(crate) fn record_error(&mut self, why: &str) {
        let code = why.split(' ').next().unwrap_or_default();
        *self.errors.entry(code.to_owned()).or_default() += 1;
    }
}

/// The Prometheus text output being built.
#[derive(Default)]
struct PrometheusText(String);

impl PrometheusText {
    fn begin(&mut self, name: &str, kind: &str, help: &str) {
        // Writing to a string cannot fail.
        let _ = write!(self.0, "# HELP {name} {help}\n# TYPE {name} {kind}\n");
    }

    fn value(&mut self, name: &str, labels: &str, value: f64) {
        let labels = if labels.is_empty() { String::new() } else { format!("{{{labels}}}") };
        let _ = writeln!(self.0, "{name}{labels} {value}");
    }

    /// Writes the header of a counter if the name ends in `_total`, and of a gauge otherwise.
    fn begin_metric(&mut self, name: &str, help: &str) {
        self.begin(name, if name.ends_with("_total") { "counter" } else { "gauge" }, help);
    }

    /// A metric with one value.
    fn metric(&mut self, name: &str, help: &str, value: f64) {
        self.begin_metric(name, help);
        self.value(name, "", value);
    }

    /// Writes a metric with one value for each value of `label`.
    fn labelled(
        &mut self,
        name: &str,
        help: &str,
        label: &str,
        values: impl IntoIterator<Item = (impl Display, f64)>,
    ) {
        self.begin_metric(name, help);
        for (kind, value) in values {
            self.value(name, &format!("{label}=\"{kind}\""), value);
        }
    }

    /// Writes the lines of a histogram. Its bounds and sum are divided by `unit`.
    fn histogram(&mut self, name: &str, labels: &str, histogram: &Histogram, unit: f64) {
        let comma = if labels.is_empty() { "" } else { "," };
        let bounds = histogram.bounds.iter().map(|bound| (*bound as f64 / unit).to_string());
        let mut count = 0;
        for (bound, more) in bounds.chain(["+Inf".to_owned()]).zip(&histogram.counts) {
            count += more;
            let labels = format!("{labels}{comma}le=\"{bound}\"");
            self.value(&format!("{name}_bucket"), &labels, count as f64);
        }

        self.value(&format!("{name}_sum"), labels, histogram.sum as f64 / unit);
        self.value(&format!("{name}_count"), labels, count as f64);
    }
}

/// Microseconds in a second.
const SECOND: f64 = 1e6;

/// Renders all metrics.
pub(crate) fn render(server: &ServerState) -> String {
    let mut out = PrometheusText::default();
    process_metrics(&mut out, server);
    server_metrics(&mut out, server);
    store_metrics(&mut out, server);
    if let Some(status) = server.node.get().and_then(Replica::status) {
        cluster_metrics(&mut out, &status);
    }
    out.0
}

/// Process metrics, under Prometheus's standard names.
fn process_metrics(out: &mut PrometheusText, server: &ServerState) {
    let started_s = server.started_at_ms as f64 / 1000.0;
    out.metric("process_start_time_seconds", "Start time, in seconds since 1970.", started_s);
    if let Some(cpu_s) = Usage::now().cpu_seconds {
        out.metric("process_cpu_seconds_total", "User and system CPU time, in seconds.", cpu_s);
    }
    if let Some(bytes) = usage::rss_bytes() {
        let help = "Resident memory, including mapped files.";
        out.metric("process_resident_memory_bytes", help, bytes as f64);
    }
    if let Some(files) = usage::open_files() {
        out.metric("process_open_fds", "Open files and connections.", files as f64);
        let most = limits::open_files_max() as f64;
        out.metric("process_max_fds", "Maximum number of open files.", most);
    }
}

fn server_metrics(out: &mut PrometheusText, server: &ServerState) {
    let stats = &server.stats;
    let value = |counter: &std::sync::atomic::AtomicU64| counter.load(Ordering::Relaxed) as f64;
    let flag = |flag: bool| f64::from(u8::from(flag));

    out.begin("beachdb_build_info", "gauge", "1, with the version as a label.");
    out.value("beachdb_build_info", concat!("version=\"", env!("CARGO_PKG_VERSION"), "\""), 1.0);

    let metrics = server.metrics.lock();
    let help = "From reading a command to sending its reply, including its fsync.";
    out.begin("beachdb_command_duration_seconds", "histogram", help);
    for (command, times) in &metrics.commands {
        let label = format!("command=\"{command}\"");
        out.histogram("beachdb_command_duration_seconds", &label, times, SECOND);
    }
    out.begin("beachdb_commit_commands", "histogram", "Commands that share one commit.");
    out.histogram("beachdb_commit_commands", "", &metrics.commits, 1.0);
    let refusals = metrics.errors.iter().map(|(code, count)| (code, *count as f64));
    let help = "Commands refused, by the code of the reply.";
    out.labelled("beachdb_refusals_total", help, "code", refusals);
    let help = "How often the store was opened again because the outcome of a write was unknown.";
    out.metric("beachdb_store_reopened_total", help, metrics.reopened as f64);
    drop(metrics);

    let clients = server.clients.lock().len() as f64;
    out.metric("beachdb_connections", "Connected clients.", clients);
    let most = server.parameters.clients_max() as f64;
    out.metric("beachdb_connections_limit", "Maximum number of connected clients.", most);
    out.metric("beachdb_connections_total", "Connections accepted.", value(&stats.connections));
    let ended = [
        ("clients", value(&stats.rejected)),
        ("memory", value(&stats.evicted)),
        ("unread", value(&stats.stalled)),
    ];
    let help = "Clients disconnected: there were too many, one used most of the memory, or did not read its replies.";
    out.labelled("beachdb_connections_dropped_total", help, "reason", ended);

    let bytes = [("in", value(&stats.read_bytes)), ("out", value(&stats.written_bytes))];
    let help = "Bytes of requests and replies.";
    out.labelled("beachdb_network_bytes_total", help, "direction", bytes);
    let keys = [("hit", value(&stats.hits)), ("miss", value(&stats.misses))];
    let help = "Keys read, by whether they were there.";
    out.labelled("beachdb_key_reads_total", help, "result", keys);
    let help = "Commands that had to wait for the disk.";
    out.metric("beachdb_cold_commands_total", help, value(&stats.cold));

    let is_full = flag(server.is_disk_full.load(Ordering::Acquire));
    let help = "Whether only reads and deletes are accepted.";
    out.metric("beachdb_disk_nearly_full", help, is_full);
    let saved_s = server.saved_s.load(Ordering::Acquire) as f64;
    let help = "When BGSAVE or SAVE last succeeded, or the server started.";
    out.metric("beachdb_last_checkpoint_timestamp_seconds", help, saved_s);
}

fn cluster_metrics(out: &mut PrometheusText, status: &ClusterStatus) {
    let leads = f64::from(u8::from(status.leader == Some(status.node)));
    out.metric("beachdb_raft_leads", "Whether this server leads its cluster.", leads);
    let is_led = f64::from(u8::from(status.leader.is_some()));
    let help = "Whether this server is in contact with a leader that reaches a majority.";
    out.metric("beachdb_raft_has_leader", help, is_led);

    let help = "How often this server has seen a different server become the leader.";
    out.metric("beachdb_raft_leader_changes_total", help, status.leader_changes as f64);
    let help = "Proposals of this server that failed or timed out.";
    out.metric("beachdb_raft_proposals_failed_total", help, status.proposals_failed as f64);

    let unhealthy = status.members.iter().filter(|it| it.health != MemberHealth::Healthy).count();
    let help = "Members that are unreachable, unfit or behind; 0 unless this server is the leader.";
    out.metric("beachdb_raft_members_unhealthy", help, leads * unhealthy as f64);
    let own = status.members.iter().find(|it| it.node == status.node);
    let has = |reason| f64::from(u8::from(own.is_some_and(|it| it.impairments.contains(&reason))));
    let reasons = Impairment::KNOWN.map(|reason| (<&str>::from(reason), has(reason)));
    out.labelled(
        "beachdb_raft_unfit",
        "Whether this server should not lead, by the reason.",
        "reason",
        reasons,
    );

    let clocks =
        status.members.iter().filter_map(|it| Some((it.node, it.clock_ahead_ms? as f64 / 1000.0)));
    let help = "How far another server's clock is ahead of this server's.";
    out.labelled("beachdb_raft_clock_ahead_seconds", help, "node", clocks);

    out.metric("beachdb_raft_log_bytes", "Disk space of the Raft log.", status.log_bytes as f64);
    out.metric("beachdb_raft_term", "Current term.", status.term as f64);
    let entries = [
        ("last", status.last as f64),
        ("committed", status.committed as f64),
        ("applied", status.applied as f64),
    ];
    out.labelled(
        "beachdb_raft_entries",
        "How far the server's Raft log has come.",
        "which",
        entries,
    );

    let others = || status.members.iter().filter(|it| it.node != status.node);
    let behind =
        others().filter_map(|it| Some((it.node, status.last.saturating_sub(it.last?) as f64)));
    let help = "Raft log entries that another server lacks; only the leader reports it.";
    out.labelled("beachdb_raft_entries_behind", help, "node", behind);
    let silent = others().filter_map(|it| Some((it.node, it.silent_ms? as f64 / 1000.0)));
    let help = "Time since another server was last heard from; only the leader reports it.";
    out.labelled("beachdb_raft_silence_seconds", help, "node", silent);
}

fn store_metrics(out: &mut PrometheusText, server: &ServerState) {
    let stats = server.db.stats();
    let counts = server.db.sync_counts(TIMES_US);
    let syncs = Histogram { bounds: TIMES_US, counts, sum: stats.sync_us };
    out.begin("beachdb_sync_duration_seconds", "histogram", "Duration of each fsync of the WAL.");
    out.histogram("beachdb_sync_duration_seconds", "", &syncs, SECOND);

    let stalls = [
        ("compaction", stats.stalls.debt),
        ("memory", stats.stalls.memory),
        ("flush", stats.stalls.stop),
    ];
    let how_often = stalls.map(|(reason, (count, _))| (reason, count as f64));
    let help = "Writers that had to wait, by what they waited for.";
    out.labelled("beachdb_write_stalls_total", help, "reason", how_often);
    let how_long = stalls.map(|(reason, (_, us))| (reason, us as f64 / SECOND));
    out.labelled("beachdb_write_stall_seconds_total", "How long they waited.", "reason", how_long);

    let help = "Estimated bytes that compactions still have to read to catch up.";
    out.metric("beachdb_compaction_debt_bytes", help, stats.debt_bytes as f64);
    let help = "Sorted runs that one read may have to check.";
    out.metric("beachdb_read_amplification", help, stats.read_amplification as f64);
    let help = "Estimated bytes of SSTables for each byte of live data. `beach du` measures it.";
    out.metric("beachdb_space_amplification", help, stats.space_amplification.unwrap_or(1.0));
    let help = "Bytes of SSTables written for each byte of keys and values.";
    out.metric("beachdb_write_amplification", help, stats.write_amplification().unwrap_or(1.0));

    let tables = (0..).zip(stats.levels.map(|it| it.tables as f64));
    out.labelled("beachdb_tables", "SSTables by their level.", "level", tables);
    let bytes = (0..).zip(stats.levels.map(|it| it.bytes as f64));
    out.labelled("beachdb_table_bytes", "Bytes of SSTables by their level.", "level", bytes);

    out.metric("beachdb_log_bytes_total", "Bytes written to WALs.", stats.wal_bytes as f64);
    out.metric("beachdb_flushes_total", "Memtables written as SSTables.", stats.flushes as f64);
    out.metric("beachdb_compactions_total", "Compactions.", stats.compactions as f64);
    let compacted =
        [("read", stats.compacted_bytes_in as f64), ("written", stats.compacted_bytes_out as f64)];
    let help = "Bytes of SSTables that compactions read and wrote.";
    out.labelled("beachdb_compaction_bytes_total", help, "direction", compacted);

    let blocks =
        [("hit", stats.reads.cache_hits as f64), ("miss", stats.reads.cache_misses as f64)];
    let help = "Blocks of SSTables, by whether they were in memory.";
    out.labelled("beachdb_block_reads_total", help, "result", blocks);

    let memory = stats.memory;
    let clients: usize = server.clients.lock().values().map(|it| it.lock().memory_size).sum();
    let parts = [
        ("memtables", memory.memtable_bytes as f64),
        ("blocks", memory.block_cache_bytes as f64),
        ("indexes", memory.index_bytes as f64),
        ("filters", memory.filter_bytes as f64),
        ("clients", clients as f64),
    ];
    out.labelled("beachdb_memory_bytes", "Memory, by what it is for.", "part", parts);
    out.metric("beachdb_memory_budget_bytes", "Memory limit for all parts.", memory.budget as f64);

    let help = "Flushes and compactions that failed; they are retried.";
    out.metric("beachdb_background_errors_total", help, stats.background_errors as f64);
    if let Some((free, all)) = server.db.disk_space() {
        out.metric("beachdb_disk_free_bytes", "Free bytes of the store's disk.", free as f64);
        out.metric("beachdb_disk_size_bytes", "Bytes of the store's disk.", all as f64);
    }
}
