//! Compares this run with an earlier one, workload by workload.

use std::io::BufRead;
use std::path::Path;

use serde::Serialize;
use serde_json::{Value, json};

use super::print::{cell, rate};
use super::{WorkloadRun, measured};
use crate::cli::{CliResult, CommandError, Output, TextTable, fields};
use crate::commands::input;
use crate::session::Session;

/// The settings that may differ between the two runs without causing a warning.
const IGNORED_SETTINGS: [&str; 2] = ["dir", "version"];

/// The output of an earlier run.
pub(super) struct EarlierRun {
    setup: Option<Value>,
    workloads: Vec<Value>,
}

impl EarlierRun {
    /// Reads the NDJSON that `--json` printed.
    pub(super) fn read(path: &Path, session: &Session) -> CliResult<EarlierRun> {
        let (input, _) = input::open(path, session)?;
        let mut earlier = EarlierRun { setup: None, workloads: Vec::new() };
        let path_text = path.display();
        for (number, line) in (1..).zip(input.lines()) {
            let line = line.map_err(CommandError::file("read", path))?;
            let object: Value = serde_json::from_str(&line).map_err(|error| {
                let what = "not the output of beach bench --json";
                CommandError::Usage(format!("{path_text}, line {number}: {what}: {error}"))
            })?;
            match object["t"].as_str() {
                Some("setup") => earlier.setup = Some(object),
                Some("workload") => earlier.workloads.push(object),
                _ => {}
            }
        }

        if earlier.workloads.is_empty() {
            let text = format!("{path_text} has no results of an earlier run");
            return Err(CommandError::Usage(text));
        }
        Ok(earlier)
    }

    /// Warns about different settings, which make the ratios meaningless.
    pub(super) fn warn_of_other_setup(&self, setup: &impl Serialize, out: &mut Output) {
        let now = json!(setup);
        let Some(Value::Object(then)) = &self.setup else { return };
        let Some(now) = now.as_object() else { return };
        for (name, value) in now {
            let before = then.get(name).unwrap_or(&Value::Null);
            if before != value && !IGNORED_SETTINGS.contains(&name.as_str()) {
                out.warn(format_args!("the earlier run had {name} {before}, this run has {value}"));
            }
        }
    }

    /// Prints how each workload compares with the same one in the earlier run.
    pub(super) fn print(&self, rows: &[WorkloadRun], out: &mut Output) -> CliResult<()> {
        let mut table = TextTable::new("workload\tops/s then\tnow\tratio\tp99 us then\tnow\tratio");
        for (index, row) in rows.iter().enumerate() {
            let Some(then) = self.counterpart(rows, index) else { continue };
            let p99_us = row.report.latency.map(|it| it.p99_us);
            let rates = Pair { then: then["ops_per_second"].as_f64(), now: rate(&row.report) };
            let p99s = Pair { then: then["p99_us"].as_f64(), now: p99_us };
            out.report(fields!(
                "ratio",
                workload: row.name,
                ops_per_second_then: measured(rates.then),
                ops_per_second: measured(rates.ratio()),
                p99_us_then: measured(p99s.then),
                p99_us: measured(p99s.ratio()),
            ))?;
            table.row(format_args!("{}\t{}\t{}", row.name, rates.cells(0), p99s.cells(2)));
        }
        out.line("")?;
        out.table(&table)
    }

    /// Returns the earlier run's result for the workload in `rows[index]`. If a workload ran
    /// several times, its results are matched in order.
    fn counterpart(&self, rows: &[WorkloadRun], index: usize) -> Option<&Value> {
        let name = rows[index].name;
        let earlier_ones = rows[..index].iter().filter(|one| one.name == name).count();
        self.workloads.iter().filter(|one| one["workload"] == name).nth(earlier_ones)
    }
}

/// One measurement, taken from the earlier run and from this run.
struct Pair {
    then: Option<f64>,
    now: Option<f64>,
}

impl Pair {
    /// Formats three table cells: the earlier value, the current value and their ratio.
    fn cells(&self, digits: usize) -> String {
        let then = cell(self.then, digits);
        let now = cell(self.now, digits);
        format!("{then}\t{now}\t{}", cell(self.ratio(), 2))
    }

    fn ratio(&self) -> Option<f64> {
        let then = self.then.filter(|then| *then > 0.0)?;
        Some(self.now? / then)
    }
}
