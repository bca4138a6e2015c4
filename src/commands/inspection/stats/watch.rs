//! `stats --watch`: shows a store's activity at regular intervals.
//!
//! Each step queries the server that has the store open. If there is no server, or it does not
//! respond, the step reads the new data in the store's files. A value that the source cannot
//! provide is shown as a dash or null, never as 0.

use std::collections::VecDeque;
use std::path::Path;
use std::time::Duration;

use serde::Serialize;

use crate::cli::output::{BOLD, terminal};
use crate::cli::{CliResult, Nullable, Output, Status, fields, plural, size, waiting};
use crate::commands::args::Args;
use crate::inspect::utc;
use crate::runtime::Runtime;
use crate::runtime::threads::ThreadRuntime;
use crate::session::native::NativeStore;
use crate::text::datetime::date_and_time;
use crate::{Db, Options};

/// The period over which the trend of the compaction debt is measured. If it were measured over a
/// single update, every flush or compaction would reverse it.
const TREND_SPAN: Duration = Duration::from_secs(60);

/// The number of updates shown on a terminal. Together with the headings, they fit into 24 rows.
const ROWS_MAX: usize = 16;

/// The latency reported for any reply slower than the last bucket of the server's histogram (5
/// seconds).
const SLOWEST_MAX_US: u64 = 10_000_000;

const HEADER: &str = "time\twrites/s\treads/s\tslowest\tdebt\ttrend/s\tstalled\tflushes\tmerges";
const WIDTHS: [usize; 9] = [8, 8, 7, 7, 10, 11, 7, 7, 6];

const FILES_ONLY: &str =
    "no server is responding: reads and stalls are not available from the store's files";

/// A store's counters at one moment.
#[derive(Debug, Default)]
struct StoreSample {
    /// The start time of the server that provided the counters, or `None` if they were read from
    /// the files. Counters from different sources cannot be compared.
    server_start_us: Option<u64>,
    last_seq: u64,
    debt_bytes: u64,
    table_bytes: u64,
    flushes: u64,
    compactions: u64,
    reads: Option<u64>,
    stalls: Option<u64>,
    stalled_us: Option<u64>,
    /// The latency histograms of all command kinds. Each pair is an upper bound in microseconds and
    /// the number of replies that took at most that long.
    latency_buckets: Vec<(u64, u64)>,
}

/// The activity between two samples.
#[derive(Debug, Serialize)]
struct WatchStep {
    time_ms: u64,
    seconds: f64,
    source: &'static str,
    last_seq: u64,
    writes_per_s: Nullable<f64>,
    reads_per_s: Nullable<f64>,
    slowest_us: Nullable<u64>,
    debt_bytes: u64,
    debt_trend_bytes_per_s: Nullable<i64>,
    stalls: Nullable<u64>,
    stalled_us: Nullable<u64>,
    flushes: Nullable<u64>,
    compactions: Nullable<u64>,
    table_bytes: u64,
}

pub(super) fn watch(
    args: &Args,
    store: NativeStore<'_>,
    every: Duration,
    count: Option<u64>,
    out: &mut Output,
) -> CliResult {
    let dir = args.store.dir()?;
    let redraws = out.is_terminal() && !out.is_json() && terminal::can_redraw();
    let mut files = None;
    let mut before = sample(store, dir, &mut files)?;
    let mut then = waiting::now();
    let mut debts = VecDeque::from([(then, before.debt_bytes)]);
    let mut rows = VecDeque::new();
    if before.server_start_us.is_none() && !redraws {
        out.hint(FILES_ONLY);
    }
    out.line(aligned(HEADER))?;

    let mut steps = 0;
    while count.is_none_or(|count| steps < count) {
        out.flush_stdout()?;
        out.pause(every)?;
        let after = sample(store, dir, &mut files)?;
        let now = waiting::now();
        if after.server_start_us != before.server_start_us {
            debts.clear();
            if !redraws {
                out.hint(match after.server_start_us {
                    Some(_) => "a server is responding now; the statistics come from the server",
                    None => FILES_ONLY,
                });
            }
        }

        // Measure the trend from the newest sample that is old enough, or else from the oldest.
        while debts.get(1).is_some_and(|(at, _)| now - *at >= TREND_SPAN) {
            debts.pop_front();
        }
        let trend = debts.front().map(|(at, debt)| {
            ((after.debt_bytes as f64 - *debt as f64) / (now - *at).as_secs_f64()) as i64
        });
        debts.push_back((now, after.debt_bytes));

        let step = WatchStep::between(&before, &after, now - then, trend);
        out.report(fields!("step", ..step: &step))?;
        let row = step.row(out.is_terminal());
        if redraws {
            rows.truncate(ROWS_MAX - 1);
            rows.push_front(row);
            draw(dir, &after, &rows, out)?;
        } else {
            out.line(row)?;
        }

        before = after;
        then = now;
        steps += 1;
    }
    out.end(Status::Done, fields!(steps))
}

/// Takes a sample from the server, or else from the files. The handle in `files` stays open, so
/// that the next sample reads only new data.
#[cfg_attr(not(all(feature = "server", unix)), allow(unused_variables))]
fn sample(store: NativeStore<'_>, dir: &Path, files: &mut Option<Db>) -> CliResult<StoreSample> {
    #[cfg(all(feature = "server", unix))]
    if let Some(sample) = sample_server(store) {
        *files = None;
        return Ok(sample);
    }

    // After a restore the directory holds a different store, so the refresh fails and the store is
    // reopened.
    let db = match files.take().filter(|db| db.refresh().is_ok()) {
        Some(db) => db,
        None => waiting::retry_while_moved(|| Options::new().filters(false).open_read_only(dir))?,
    };
    let stats = files.insert(db).stats();
    Ok(StoreSample {
        last_seq: stats.last_seqno.0,
        debt_bytes: stats.debt_bytes,
        table_bytes: stats.levels.iter().map(|level| level.bytes).sum(),
        flushes: stats.lifetime.flushes,
        compactions: stats.lifetime.compactions,
        ..StoreSample::default()
    })
}

/// Takes a sample from the server. Returns `None` if there is no server or it does not reply in
/// time.
#[cfg(all(feature = "server", unix))]
fn sample_server(store: NativeStore<'_>) -> Option<StoreSample> {
    let requests = [&["INFO", "stats"][..], &["METRICS"]];
    let [info, metrics] = store.server_reports(requests, Duration::from_secs(2))?;

    // Yields the labels and the value of each line of the named metric.
    let lines = |name: &'static str| {
        metrics.lines().filter_map(move |line| {
            let (labels, value) = line.strip_prefix(name)?.rsplit_once(' ')?;
            Some((labels, value.parse::<f64>().ok()?))
        })
    };
    let sum = |name| lines(name).map(|(_, value)| value).reduce(|a, b| a + b);
    let count = |name| sum(name).map(|sum| sum as u64);
    let us = |seconds: f64| (seconds * 1e6).round() as u64;
    let bucket = |(labels, count): (&str, f64)| {
        // Exclude the commands that this function sends, which are not part of the workload.
        let is_own = labels.contains("\"info\"") || labels.contains("\"metrics\"");
        let bound = labels.strip_suffix("\"}")?.rsplit_once('"')?.1.parse().ok()?;
        (!is_own).then_some((us(bound), count as u64))
    };

    Some(StoreSample {
        server_start_us: Some(us(sum("process_start_time_seconds")?)),
        last_seq: info.lines().find_map(|line| line.strip_prefix("last_seqno:"))?.parse().ok()?,
        debt_bytes: count("beachdb_compaction_debt_bytes")?,
        table_bytes: count("beachdb_table_bytes")?,
        flushes: count("beachdb_flushes_total")?,
        compactions: count("beachdb_compactions_total")?,
        reads: count("beachdb_key_reads_total"),
        stalls: count("beachdb_write_stalls_total"),
        stalled_us: sum("beachdb_write_stall_seconds_total").map(us),
        latency_buckets: lines("beachdb_command_duration_seconds_bucket")
            .filter_map(bucket)
            .collect(),
    })
}

impl StoreSample {
    /// Returns the number of replies that took at most `us` microseconds.
    fn replies_within(&self, us: u64) -> u64 {
        self.latency_buckets.iter().filter(|(bound, _)| *bound == us).map(|(_, count)| count).sum()
    }

    /// Returns an upper bound on the latency of the slowest reply since `before`, taken from the
    /// histogram buckets and capped at [`SLOWEST_MAX_US`]. Returns `None` if there were no replies.
    fn slowest_since(&self, before: &StoreSample) -> Option<u64> {
        let since = |us| self.replies_within(us).checked_sub(before.replies_within(us));
        let all = since(u64::MAX).filter(|all| *all > 0)?;
        let bound =
            self.latency_buckets.iter().map(|(bound, _)| *bound).find(|us| since(*us) == Some(all));
        bound.map(|us| us.min(SLOWEST_MAX_US))
    }
}

impl WatchStep {
    fn between(a: &StoreSample, b: &StoreSample, took: Duration, trend: Option<i64>) -> WatchStep {
        let is_same = a.server_start_us == b.server_start_us;
        // The increase of a counter. `None` if the source changed, or if the counter decreased
        // because it was reset.
        let since = |of: fn(&StoreSample) -> Option<u64>| {
            if is_same { of(b)?.checked_sub(of(a)?) } else { None }
        };
        let rate = |count: u64| (count as f64 / took.as_secs_f64() * 100.0).round() / 100.0;

        WatchStep {
            time_ms: ThreadRuntime::default().now_ms(),
            seconds: took.as_micros() as f64 / 1e6,
            source: if b.server_start_us.is_some() { "server" } else { "files" },
            last_seq: b.last_seq,
            writes_per_s: Nullable(b.last_seq.checked_sub(a.last_seq).map(rate)),
            reads_per_s: Nullable(since(|it| it.reads).map(rate)),
            slowest_us: Nullable(if is_same { b.slowest_since(a) } else { None }),
            debt_bytes: b.debt_bytes,
            debt_trend_bytes_per_s: Nullable(trend),
            stalls: Nullable(since(|it| it.stalls)),
            stalled_us: Nullable(since(|it| it.stalled_us)),
            flushes: Nullable(since(|it| Some(it.flushes))),
            compactions: Nullable(since(|it| Some(it.compactions))),
            table_bytes: b.table_bytes,
        }
    }

    fn row(&self, has_local_time: bool) -> String {
        // Show decimals for rates below 1, so that a single write in a long interval does not
        // appear as 0.
        let rate = |it: f64| format!("{it:.*}", if it > 0.0 && it < 1.0 { 2 } else { 0 });
        let slowest = |us: u64| match us {
            ..1_000_000 => format!("<{}ms", us as f64 / 1e3),
            SLOWEST_MAX_US.. => ">5s".to_owned(),
            _ => format!("<{}s", us as f64 / 1e6),
        };
        let trend = |it: i64| match it.signum() {
            0 => "0".to_owned(),
            sign => format!("{}{}", if sign > 0 { '+' } else { '-' }, size(it.unsigned_abs())),
        };

        let time = if has_local_time { date_and_time(self.time_ms) } else { utc(self.time_ms) };
        let cells = [
            time.get(11..19).map(str::to_owned),
            self.writes_per_s.0.map(rate),
            self.reads_per_s.0.map(rate),
            self.slowest_us.0.map(slowest),
            Some(size(self.debt_bytes)),
            self.debt_trend_bytes_per_s.0.map(trend),
            self.stalled_us.0.map(|us| format!("{}ms", us.div_ceil(1000))),
            self.flushes.0.map(|it| it.to_string()),
            self.compactions.0.map(|it| it.to_string()),
        ];
        aligned(&cells.map(|cell| cell.unwrap_or_else(|| "-".to_owned())).join("\t"))
    }
}

/// Aligns cells in fixed-width columns, so that later rows line up with earlier rows.
fn aligned(cells: &str) -> String {
    let cells = cells.split('\t').zip(WIDTHS).map(|(cell, width)| format!("{cell:>width$}"));
    cells.collect::<Vec<_>>().join(" ")
}

/// Redraws the terminal, with the newest step first.
fn draw(dir: &Path, now: &StoreSample, rows: &VecDeque<String>, out: &mut Output) -> CliResult<()> {
    let tables = size(now.table_bytes);
    let operations = plural(now.last_seq, "operation");
    out.bytes(b"\x1b[H\x1b[J")?;
    out.line(format_args!("{}: {tables} of SSTables, {operations}", dir.display()))?;
    out.line(if now.server_start_us.is_some() { "as its server tells it" } else { FILES_ONLY })?;
    out.lines("It keeps up unless the debt keeps rising or writes are stalled. Ctrl-C ends.\n")?;
    out.colored_line(BOLD, &aligned(HEADER), "")?;
    for row in rows {
        out.line(row)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn served(started: u64, count: u64) -> StoreSample {
        let some = Some(count);
        StoreSample {
            server_start_us: Some(started),
            last_seq: count,
            reads: some,
            stalls: some,
            stalled_us: some,
            // The histogram is repeated to simulate two kinds of commands.
            latency_buckets: [(100, 1), (2500, count), (u64::MAX, count)].repeat(2),
            ..StoreSample::default()
        }
    }

    /// Formats a row without its time column, which depends on the clock.
    fn cells(a: &StoreSample, b: &StoreSample, trend: Option<i64>) -> String {
        let row = WatchStep::between(a, b, Duration::from_secs(2), trend)
            .row(/* has_local_time */ false);
        row.split_whitespace().skip(1).collect::<Vec<_>>().join(" ")
    }

    /// Covers samples from one server, from two servers and after a counter reset, and a reply
    /// slower than the last bucket.
    #[test]
    fn only_counters_of_one_source_are_compared() {
        let first = served(1, 1000);
        let later = served(1, 5000);
        assert_eq!(cells(&first, &later, Some(2048)), "2000 2000 <2.5ms 0 B +2.0 KiB 4ms 0 0");
        assert_eq!(cells(&first, &served(2, 5000), None), "2000 - - 0 B - - - -");
        assert_eq!(cells(&later, &first, Some(-1)), "- - - 0 B -1 B - 0 0");

        let mut slow = served(1, 1001);
        slow.latency_buckets[2].1 += 1;
        assert_eq!(cells(&first, &slow, Some(0)), "0.50 0.50 >5s 0 B 0 1ms 0 0");
    }
}
