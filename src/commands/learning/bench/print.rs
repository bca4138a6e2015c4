//! Prints reports as text and as JSON.

use std::path::Path;

use indicatif::HumanCount;
use serde::Serialize;

use super::{WorkloadRun, measured};
use crate::bench::{
    Percentiles, Settings, Verification, WorkloadKind, WorkloadReport, stall_count, stall_us,
};
use crate::cli::{CliResult, Nullable, Output, TextTable, fields, size};
use crate::vfs::os::OsVfs;
use crate::{Durability, Options, Setting};

/// Returns the settings of the run, which `--json` prints as its first object.
pub(super) fn setup(settings: &Settings, dir: &Path) -> impl Serialize + use<> {
    let names: Vec<&str> = settings.workloads.iter().map(|workload| workload.name()).collect();
    let name = |value: &dyn std::fmt::Debug| format!("{value:?}").to_lowercase();
    let chosen = settings.options().settings;
    let saved = crate::Settings::read(&OsVfs, dir).unwrap_or_default();
    let effective = chosen.or(saved).or(Options::default_settings());
    fields!(
        version: env!("CARGO_PKG_VERSION"),
        dir: dir.display().to_string(),
        workloads: names,
        num: settings.num,
        ops: Nullable(settings.ops),
        duration: Nullable(settings.duration.map(|length| length.as_secs_f64())),
        key_size: settings.key_size,
        value_size: Nullable(settings.value_size),
        threads: settings.threads,
        batch: settings.batch,
        sync: settings.sync,
        cache: Nullable(settings.cache),
        memtable: Nullable(settings.memtable),
        memory: Nullable(settings.memory),
        strategy: effective.get(Setting::Strategy),
        compression: name(&settings.compression),
        seed: settings.seed,
    )
}

/// Prints a workload's report as JSON.
pub(super) fn report(row: &WorkloadRun, out: &mut Output) -> CliResult<()> {
    let WorkloadRun { name, report } = row;
    let WorkloadReport { stats, usage, .. } = report;
    let latency = report.latency;
    let synced = |us| Nullable((stats.after.syncs > 0).then_some(us));

    out.report(fields!(
        "workload",
        workload: name,
        ops: report.ops,
        seconds: measured(report.seconds),
        ops_per_second: measured(rate(report)),
        worst_second: measured(report.worst_second),
        bytes: report.bytes,
        mb_per_second: measured(mb_per_second(report)),
        found: Nullable(report.found),
        background_ops: Nullable(report.background_ops),
        durability: Nullable(report.durability.map(durability)),
        sampled_every: report.sampled_every,
        samples: Nullable(latency.map(|it| it.samples)),
        p50_us: measured(latency.map(|it| it.p50_us)),
        p99_us: measured(latency.map(|it| it.p99_us)),
        p999_us: measured(latency.map(|it| it.p999_us)),
        max_us: measured(latency.map(|it| it.max_us)),
        blocks_per_get: measured(blocks_per_get(report)),
        cache_hit_rate: measured(stats.cache_hit_rate()),
        filter_negatives: stats.delta(|it| it.reads.filter_negative),
        wal_bytes: stats.delta(|it| it.wal_bytes),
        syncs: stats.delta(|it| it.syncs),
        sync_mean_us: measured(stats.sync_mean_us()),
        sync_p50_us: synced(stats.after.sync_times.p50_us),
        sync_p99_us: synced(stats.after.sync_times.p99_us),
        flushes: stats.delta(|it| it.flushes),
        flushed_bytes: stats.delta(|it| it.lifetime.flushed_bytes),
        compactions: stats.delta(|it| it.lifetime.compactions),
        compacted_bytes: stats.delta(|it| it.lifetime.compacted_bytes_out),
        written_bytes: stats.written_bytes(),
        table_bytes: stats.table_bytes(),
        write_amplification: measured(stats.write_amplification()),
        read_amplification: stats.after.read_amplification,
        space_amplification_estimate: measured(stats.after.space_amplification),
        stalls: stats.delta(stall_count),
        stall_us: stats.delta(stall_us),
        cpu_seconds: measured(usage.cpu_seconds),
        rss_peak_bytes: Nullable(usage.rss_peak_bytes),
        disk_read_bytes: Nullable(usage.disk_read_bytes),
        disk_written_bytes: Nullable(usage.disk_written_bytes),
    ))
}

/// A one-line summary, shown as soon as a workload ends.
pub(super) fn line(row: &WorkloadRun) -> String {
    let report = &row.report;
    match report.workload.kind() {
        WorkloadKind::Maintenance => format!("{}: {:.1} s", row.name, report.seconds),
        WorkloadKind::Ops | WorkloadKind::Scan => {
            let [p50, p99, ..] = latencies(report);
            format!("{}: {} ops/s, p50 {p50} us, p99 {p99} us", row.name, rounded(rate(report)))
        }
    }
}

/// Prints two tables: the performance reached, and the resources used.
pub(super) fn tables(rows: &[WorkloadRun], out: &mut Output) -> CliResult<()> {
    let mut performance = TextTable::new(
        "workload\tops?\tfound?\tseconds\tops/s\tworst s?\tMB/s\t\
         p50 us\tp99 us\tp99.9 us?\tmax us\twritten\tsize",
    );
    let mut resources = TextTable::new(
        "workload\tblocks/get?\tcache hits?\tfiltered?\tlog?\tsyncs?\tsync us?\t\
         flushed\tcompacted\twrite amp\tread amp?\tspace amp\tstalled ms?\tCPU s\tmemory",
    );

    for WorkloadRun { name, report } in rows {
        let WorkloadReport { ops, seconds, .. } = report;
        let found = report.found.map_or("-".to_owned(), |found| found.to_string());
        let rate = rounded(rate(report));
        let worst = rounded(report.worst_second);
        let mb = cell(mb_per_second(report), 1);
        let latencies = latencies(report).join("\t");
        let written = size(report.stats.written_bytes());
        let final_size = size(report.stats.table_bytes());
        performance.row(format_args!(
            "{name}\t{ops}\t{found}\t{seconds:.3}\t{rate}\t{worst}\t{mb}\t{latencies}\t{written}\t{final_size}"
        ));
        resources.row(format_args!("{name}\t{}", costs(report)));
    }

    out.table(&performance)?;
    out.line("")?;
    out.table(&resources)
}

fn costs(report: &WorkloadReport) -> String {
    let stats = &report.stats;
    let after = &stats.after;
    [
        cell(blocks_per_get(report), 2),
        cell(stats.cache_hit_rate(), 3),
        stats.delta(|it| it.reads.filter_negative).to_string(),
        size(stats.delta(|it| it.wal_bytes)),
        stats.delta(|it| it.syncs).to_string(),
        cell(stats.sync_mean_us(), 0),
        size(stats.delta(|it| it.lifetime.flushed_bytes)),
        size(stats.delta(|it| it.lifetime.compacted_bytes_out)),
        cell(stats.write_amplification(), 2),
        after.read_amplification.to_string(),
        cell(after.space_amplification, 2),
        cell(Some(stats.delta(stall_us) as f64 / 1000.0), 1),
        cell(report.usage.cpu_seconds, 2),
        report.usage.rss_peak_bytes.map_or("-".to_owned(), size),
    ]
    .join("\t")
}

/// Prints the totals, and whether the store holds what was written.
pub(super) fn summary(
    rows: &[WorkloadRun],
    verdict: Option<&Verification>,
    out: &mut Output,
) -> CliResult<()> {
    let (verdict, keys, text) = match verdict {
        Some(Verification::Correct { keys }) => {
            ("sound", Some(*keys), format!("verified: {keys} keys, exactly those written"))
        }
        Some(Verification::Readable { keys }) => {
            ("readable", Some(*keys), format!("{keys} keys, all readable"))
        }
        _ => ("unchecked", None, "not verified".to_owned()),
    };
    out.line("")?;
    out.line(text)?;
    out.summary(fields!(
        workloads: rows.len(),
        ops: rows.iter().map(|row| row.report.ops).sum::<u64>(),
        seconds: measured(rows.iter().map(|row| row.report.seconds).sum::<f64>()),
        verdict,
        keys: Nullable(keys),
    ))
}

/// Operations per second; `None` for workloads that are a single call.
pub(super) fn rate(report: &WorkloadReport) -> Option<f64> {
    let is_many = report.workload.kind() != WorkloadKind::Maintenance && report.seconds > 0.0;
    is_many.then(|| report.ops as f64 / report.seconds)
}

fn mb_per_second(report: &WorkloadReport) -> Option<f64> {
    rate(report).map(|_| report.bytes as f64 / 1e6 / report.seconds)
}

fn blocks_per_get(report: &WorkloadReport) -> Option<f64> {
    (report.gets > 0).then(|| {
        let blocks = report.stats.delta(|it| it.reads.cache_hits + it.reads.blocks_read);
        blocks as f64 / report.gets as f64
    })
}

/// The latencies in the table: p50, p99, p99.9 and the maximum.
fn latencies(report: &WorkloadReport) -> [String; 4] {
    let latency_cell = |us: fn(&Percentiles) -> f64| cell(report.latency.as_ref().map(us), 2);
    [
        latency_cell(|it| it.p50_us),
        latency_cell(|it| it.p99_us),
        latency_cell(|it| it.p999_us),
        latency_cell(|it| it.max_us),
    ]
}

fn durability(durability: Durability) -> &'static str {
    match durability {
        Durability::Sync => "power-safe",
        Durability::Buffered => "kill-safe",
    }
}

pub(super) fn cell(number: Option<f64>, digits: usize) -> String {
    number.map_or("-".to_owned(), |number| format!("{number:.digits$}"))
}

/// Formats a rate with three significant digits, because further digits vary from run to run.
pub(super) fn rounded(rate: Option<f64>) -> String {
    let Some(rate) = rate.filter(|rate| *rate >= 1.0) else { return cell(rate, 2) };
    let unit = 10_f64.powf((rate.log10().floor() - 2.0).max(0.0));
    HumanCount(((rate / unit).round() * unit) as u64).to_string()
}

#[cfg(test)]
mod tests {
    use super::rounded;

    #[test]
    fn rates_have_three_digits() {
        for (rate, text) in [
            (0.25, "0.25"),
            (7.4, "7"),
            (123.4, "123"),
            (1234.0, "1,230"),
            (476_729.0, "477,000"),
            (9_999_999.0, "10,000,000"),
        ] {
            assert_eq!(rounded(Some(rate)), text);
        }
        assert_eq!(rounded(None), "-");
    }
}
