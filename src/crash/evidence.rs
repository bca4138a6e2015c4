//! The terminal view of a kill test: one row for each process, in 80 columns.

use std::path::Path;

use crate::cli::output::{DIM, GREEN, PLAIN, RED, YELLOW};
use crate::cli::terminal_table::{ELLIPSIS, Rows, Width, print_wrapped};
use crate::cli::{CliResult, Output, ProgressBar, size};
use crate::crash::args::KillArgs;
use crate::crash::tester::criterion::Criterion;
use crate::lab::evidence::{Evidence, Verdict};
use crate::shell_command::ShellCommand;

/// The columns of numbers. A test shows the first few of them, as far as it can observe them.
const NUMBERS: [(&str, usize); 4] =
    [("acked", 5), ("in flight", 9), ("replayed", 9), ("dropped", 7)];

/// The width of the column `killed`, if all other columns are shown.
const KILLED_WIDTH: usize = 17;
const PID_WIDTH: usize = 7;

pub(super) struct EvidenceView {
    /// The table, unless the output is JSON or a plain pipe.
    rows: Option<Rows>,
    number_count: usize,
    shows_pid: bool,
    killed_width: usize,
    legend: &'static str,
    has_headings: bool,
}

impl EvidenceView {
    /// `criterion` is that of the user's program, and `None` in the test of BeachDB.
    pub(super) fn new(
        args: &KillArgs,
        criterion: Option<Criterion<'_>>,
        out: &Output,
    ) -> EvidenceView {
        let (number_count, legend) = match criterion {
            None => (
                4,
                "Every acknowledged (acked) write must survive. Writes in flight survived without an ack. Recovery replayed the WAL, and dropped any torn tail or the copy from an interrupted recovery.",
            ),
            Some(Criterion::Db(_)) => (
                4,
                "Every acknowledged (acked) write must survive. Writes in flight were printed without an ack. Recovery replayed the WAL, and dropped any torn tail or the copy from an interrupted recovery.",
            ),
            Some(Criterion::Dump(..)) => (
                2,
                "Every acknowledged (acked) write must survive. Writes in flight were printed without an ack.",
            ),
            Some(Criterion::Check(_)) => (1, "Each printed line counts as acknowledged (acked)."),
        };
        let (shown, unused) = NUMBERS.split_at(number_count);
        let spare_width: usize = unused.iter().map(|(_, width)| width).sum();

        // With all numbers, the name of a program's file needs the room of the column `pid`.
        let shows_pid = !matches!(criterion, Some(Criterion::Db(_)));
        let mut killed_width = KILLED_WIDTH + spare_width;
        let mut columns = vec![("cycle", Width::Number(5))];
        if shows_pid {
            columns.push(("pid", Width::Number(PID_WIDTH)));
        } else {
            killed_width += PID_WIDTH + 2;
        }
        columns.push(("killed", Width::Text(killed_width)));
        columns.extend(shown.iter().map(|(heading, width)| (*heading, Width::Number(*width))));
        columns.push(("verdict", Width::Rest));

        let is_shown = !out.is_json() && (args.pretty || (out.is_terminal() && !out.is_quiet()));
        let rows = is_shown.then(|| Rows::new(out, columns));
        EvidenceView { rows, number_count, shows_pid, killed_width, legend, has_headings: false }
    }

    pub(super) fn is_shown(&self) -> bool {
        self.rows.is_some()
    }

    /// Starts a progress bar, which stays hidden if the rows show the progress.
    pub(super) fn bar(&self, label: &'static str, total: Option<u64>, out: &Output) -> ProgressBar {
        if self.is_shown() {
            Output::silent().count_bar(label, total)
        } else {
            out.count_bar(label, total)
        }
    }

    pub(super) fn print(&mut self, evidence: &Evidence, out: &mut Output) -> CliResult<()> {
        let Some(rows) = &self.rows else { return Ok(()) };
        if !self.has_headings {
            self.has_headings = true;
            rows.print_headings(out)?;
        }

        let place = evidence.background_work.or(evidence.killed_at.as_deref());
        let place = place.map(|text| keep_end_of_name(text, self.killed_width));
        let pid = evidence.pid.to_string();
        let numbers = [
            Some(evidence.acknowledged.to_string()),
            evidence.in_flight.map(|count| count.to_string()),
            evidence.replay.map(|replay| size(replay.replayed_bytes)),
            evidence.replay.map(|replay| size(replay.dropped_bytes)),
        ];

        let mut cells = vec![(PLAIN, evidence.label.as_str())];
        if self.shows_pid {
            cells.push((DIM, &pid));
        }
        cells.push(match &place {
            Some(place) => (PLAIN, place),
            None => (DIM, "no, it exited"),
        });
        for number in &numbers[..self.number_count] {
            cells.push((PLAIN, number.as_deref().unwrap_or("-")));
        }
        cells.push(match evidence.verdict {
            Verdict::Passed => (GREEN, "ok"),
            Verdict::Failed => (RED, "FAILED"),
            Verdict::Open => (YELLOW, "-"),
        });
        rows.print(out, &cells)?;
        out.flush_stdout()
    }

    /// Ends the table with its legend.
    pub(super) fn end(&self, out: &mut Output) -> CliResult<()> {
        if self.has_headings {
            print_wrapped(out, DIM, self.legend)?;
            out.line("")?;
        }
        out.flush_stdout()
    }
}

/// Shortens a text such as `at write 000012.wal`. The end of the file's name tells most, so it stays.
fn keep_end_of_name(place: &str, width: usize) -> String {
    let excess = place.chars().count().saturating_sub(width);
    match place.splitn(3, ' ').collect::<Vec<_>>()[..] {
        [when, call, name] if excess > 0 => {
            let end: String = name.chars().skip(excess + ELLIPSIS.chars().count()).collect();
            format!("{when} {call} {ELLIPSIS}{end}")
        }
        _ => place.to_owned(),
    }
}

/// Returns the commands that dump a store, or none if a kill has prevented its creation.
pub(super) fn dump_commands(store: &Path) -> Vec<String> {
    if !store.join("CURRENT").exists() {
        return Vec::new();
    }
    let programs = ["beach-walDump", "beach-sstDump", "beach-manifest"];
    programs.map(|program| ShellCommand::new(program).path(store).to_string()).to_vec()
}
