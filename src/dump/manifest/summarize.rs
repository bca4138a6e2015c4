//! `beach-manifest summarize`: sums the bytes read and written, by edit reason and by time.

use std::path::Path;

use serde::Serialize;

use super::read_history;
use crate::cli::{CliResult, Nullable, TextTable, fields, plural, size};
use crate::dump::Dump;
use crate::inspect::manifest::summary::{Bucket, Summary, Traffic};
use crate::inspect::utc;

/// Runs `beach-manifest summarize`.
pub(super) fn summarize(dump: &mut Dump<'_>, target: &Path) -> CliResult {
    let mut summary = Summary::default();
    read_history(dump, target, &mut |event| summary.add_event(event))?;
    for (reason, sums) in &summary.by_reason {
        dump.out.report(fields!("reason", reason, ..sums: traffic(sums)))?;
    }
    for (time_ms, Bucket { traffic: sums, tables, bytes }) in &summary.by_time {
        let time = utc(*time_ms);
        let sums = traffic(sums);
        let bucket = fields!(time_ms, time, ..sums, tables, bytes);
        dump.out.report(fields!("bucket", ..bucket))?;
    }
    tables(dump, &summary)?;
    let sums = traffic(&summary.total);
    let bucket_ms = summary.width_ms();
    dump.out.end(dump.status, fields!(..sums, bucket_ms))
}

fn traffic(sums: &Traffic) -> impl Serialize {
    let write_amplification =
        sums.write_amplification().map(|hundredths| hundredths as f64 / 100.0);
    fields!(..sums, write_amplification: Nullable(write_amplification))
}

fn tables(dump: &mut Dump<'_>, summary: &Summary) -> CliResult<()> {
    let mut rows = TextTable::new("reason\tedits\ttables +\ttables -\tmoved\tread\twritten");
    for (reason, sums) in &summary.by_reason {
        rows.row(format_args!("{reason}\t{}", counts(sums)));
    }
    rows.row(format_args!("all\t{}", counts(&summary.total)));
    dump.out.table(&rows)?;

    dump.out.lines(format!("\nby time, {} each:", length(summary.width_ms())))?;
    let mut rows = TextTable::new(
        "from\tedits?\ttables +\ttables -\tmoved?\tread?\twritten\tuser?\tw-amp\ttables\tsize",
    );
    for (time, Bucket { traffic, tables, bytes }) in &summary.by_time {
        let time = utc(*time);
        let counts = counts(traffic);
        let user = size(traffic.user_bytes);
        let amplification = amplification(traffic);
        let bytes = size(*bytes);
        rows.row(format_args!("{time}\t{counts}\t{user}\t{amplification}\t{tables}\t{bytes}"));
    }
    dump.out.table(&rows)?;

    let Traffic { edits, bytes_out, user_bytes, .. } = summary.total;
    let edits = plural(edits, "edit");
    let written = size(bytes_out);
    let user = size(user_bytes);
    let amplification = amplification(&summary.total);
    dump.out.line(format!(
        "{edits}: {written} of tables written for {user} of keys and values, write amplification \
         {amplification}"
    ))
}

/// Formats a duration. Uses the largest unit that either divides the duration evenly or fits into
/// it more than 10,000 times.
fn length(ms: u64) -> String {
    const UNITS: [(u64, &str); 5] =
        [(86_400_000, "d"), (3_600_000, "h"), (60_000, "min"), (1000, "s"), (1, "ms")];
    let fits = UNITS.iter().find(|(unit, _)| ms.is_multiple_of(*unit) || ms / unit > 10_000);
    fits.map_or(String::new(), |(unit, name)| format!("{} {name}", ms / unit))
}

fn counts(sums: &Traffic) -> String {
    let Traffic { edits, tables_added, tables_removed, tables_moved, .. } = sums;
    let read = size(sums.bytes_in);
    let written = size(sums.bytes_out);
    format!("{edits}\t{tables_added}\t{tables_removed}\t{tables_moved}\t{read}\t{written}")
}

fn amplification(sums: &Traffic) -> String {
    match sums.write_amplification() {
        Some(hundredths) => format!("{}.{:02}", hundredths / 100, hundredths % 100),
        None => "-".to_owned(),
    }
}
