//! Simulates the cost of the compaction strategies. Run with `--nocapture` to see the results.

use super::simulator::{CauseMetrics, Class, Load, SeriesLoad, Simulator};
use crate::engine::compaction::Strategy;

const M: f64 = 1e6;
const GB: f64 = 1e9;

/// Shares of keys and writes that approximate a Zipf distribution with exponent 0.99: each class
/// has a tenth of the keys of the previous one, and about as many writes.
fn zipf() -> Vec<Class> {
    let keys = [0.9, 0.09, 0.009, 0.0009, 0.0001];
    keys.iter().map(|share| Class { keys: *share, writes: 0.2 }).collect()
}

struct Row {
    name: &'static str,
    strategy: Strategy,
    load: Load,
    filled: bool,
    bytes: f64,
    is_awaited: bool,
}

fn simulate(row: &Row) -> (Simulator, f64) {
    let simulator = Simulator::new(row.strategy, row.load.clone(), row.is_awaited);
    let mut simulator = if row.filled { simulator.filled() } else { simulator };
    simulator.write(row.bytes);
    let before = simulator.metrics.amplification();
    let speed = simulator.metrics.user / 116.0 / simulator.metrics.seconds / 1e3;
    simulator.settle();

    let metrics = &simulator.metrics;
    println!(
        "{:34} {:5.2} {:5.2} {:5.2} {:6.2} {:6.2} {:4} {:4} {:4} {:4} {:5} {:5} {:6.0} {:6.0} {:6.0} {:?}",
        row.name,
        before,
        metrics.amplification(),
        metrics.merged_raw / metrics.user,
        simulator.space(),
        metrics.space_max,
        metrics.runs_at(0.5),
        metrics.runs_at(0.95),
        metrics.runs_at(1.0),
        simulator.runs(),
        metrics.jobs,
        metrics.moves,
        metrics.job_sum / 1e6 / metrics.jobs.max(1) as f64,
        metrics.job_max / 1e6,
        speed,
        simulator.sizes().map(|size| size / 1_000_000),
    );
    for (cause, CauseMetrics { jobs, above, below, written }) in &metrics.causes {
        println!(
            "      {cause:24} {jobs:5} jobs above/user {:5.2} below/user {:5.2} written/user {:5.2} gain {:5.2}",
            above / metrics.user,
            below / metrics.user,
            written / metrics.user,
            above / below
        );
    }
    (simulator, before)
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn simulated_workloads_follow_the_rules_and_terminate() {
    println!(
        "name                                 WA  settled  raw space  peak  runs p95 max end  jobs moves MB/job max k/s"
    );

    for strategy in [Strategy::Hybrid] {
        println!("{strategy:?}");
        let row = |name, load, filled, bytes, is_awaited| Row {
            name,
            strategy,
            load,
            filled,
            bytes,
            is_awaited,
        };
        let uniform = Load::uniform;
        let rows = [
            row("2 M once, 250 k/s", uniform(2.0 * M, 250e3), false, 0.23 * GB, false),
            row("2 M once, 250 k/s, awaited", uniform(2.0 * M, 250e3), false, 0.23 * GB, true),
            row("2 M once, 1 M/s", uniform(2.0 * M, 1e6), false, 0.23 * GB, false),
            row("2 M ten times, 250 k/s", uniform(2.0 * M, 250e3), false, 2.3 * GB, false),
            row("10 M twice", uniform(10.0 * M, 250e3), false, 2.3 * GB, false),
            row("20 M, 5 GB", uniform(20.0 * M, 250e3), false, 5.0 * GB, false),
            row("20 M, 5 GB, awaited", uniform(20.0 * M, 250e3), false, 5.0 * GB, true),
            row("20 M, 5 GB, 1 M/s", uniform(20.0 * M, 1e6), false, 5.0 * GB, false),
            row("86 M from empty, 10 GB", uniform(86.0 * M, 250e3), false, 10.0 * GB, false),
            row("86 M filled, 10 GB", uniform(86.0 * M, 250e3), true, 10.0 * GB, false),
            row("86 M filled, 20 GB, 1 M/s", uniform(86.0 * M, 1e6), true, 20.0 * GB, false),
            row("430 M filled, 50 GB", uniform(430.0 * M, 250e3), true, 50.0 * GB, false),
            row(
                "86 M filled zipf, 10 GB",
                Load { classes: zipf(), ..uniform(86.0 * M, 250e3) },
                true,
                10.0 * GB,
                false,
            ),
            row(
                "86 M sequential",
                Load { sequential: true, ..uniform(86.0 * M, 250e3) },
                false,
                10.0 * GB,
                false,
            ),
        ];

        for row in &rows {
            simulate(row);
        }
    }
}

/// Compares the bytes written for 16 series, with and without the splits at their growing ends.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn splits_save_most_writes_for_series() {
    let written = |name, splits_flushes, splits_compactions| {
        let series = Some(SeriesLoad { count: 16, splits_flushes, splits_compactions });
        let load = Load { series, ..Load::uniform(50.8 * M, 250e3) };
        let row = Row {
            name,
            strategy: Strategy::Hybrid,
            load,
            filled: false,
            bytes: 4.6 * GB,
            is_awaited: false,
        };
        simulate(&row).0.metrics.amplification()
    };

    let unsplit = written("no splits", false, false);
    let compactions = written("split compactions", false, true);
    let flushes = written("split flushes", true, false);
    let both = written("split flushes and compactions", true, true);
    assert!(both < 0.5 * unsplit && both <= compactions && both <= flushes);
}
