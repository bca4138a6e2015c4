//! Takes the steps of a kill test, and prints their progress and their rows.

use super::report::site_fields;
use crate::cli::{CliResult, Output, ProgressBar, fields, plural};
use crate::crash::args::KillArgs;
use crate::crash::evidence::EvidenceView;
use crate::crash::tester::kill::report::{Cycle, KillReport, Violation};
use crate::crash::tester::kill::{KillOptions, KillTest};
use crate::lab::evidence::Verdict;

/// The most rows for the starts of a violation.
const ROWS_MAX: usize = 3;

pub(super) fn run_once(
    test: &mut KillTest<'_>,
    options: &KillOptions<'_>,
    out: &Output,
) -> CliResult<()> {
    let seconds = options.wait.as_secs_f64();
    let _notice = out.waiting_notice(if options.is_service {
        format!("first run: letting the service work for up to {seconds} s (--wait)")
    } else {
        format!("first run: waiting up to {seconds} s for the program to exit (--wait)")
    });
    Ok(test.run_once()?)
}

pub(super) fn search(test: &mut KillTest<'_>, out: &Output) -> CliResult<()> {
    let mut shown: Option<(&str, ProgressBar)> = None;
    test.search(&mut |items, done, total| {
        shown.take_if(|(label, _)| *label != items);
        let (_, bar) = shown.get_or_insert_with(|| (items, out.count_bar(items, None)));
        bar.reach(done, Some(total));
    })?;
    Ok(())
}

/// Runs the cycles, and finishes the test.
pub(super) fn run_cycles(
    mut test: KillTest<'_>,
    options: &KillOptions<'_>,
    args: &KillArgs,
    out: &mut Output,
) -> CliResult<KillReport> {
    let mut view = EvidenceView::new(args, Some(options.trial.criterion), out);
    let counts = test.counts();
    if view.is_shown() && counts.first_start_kills > 0 && test.violation().is_none() {
        let states = plural(counts.first_start_kills + counts.two_kill_judged, "state");
        let restarts = plural(counts.restarts, "restart");
        out.line(format_args!(
            "Before the cycles, the test judged {states}, and made {restarts}."
        ))?;
        out.flush_stdout()?;
    }

    let mut bar = view.bar("cycles", test.cycle_count(), out);
    let mut has_failed_row = false;
    while let Some(cycle) = test.next_cycle()? {
        bar.set(cycle.number);
        print_cycle(&cycle, &mut view, out)?;
        has_failed_row = cycle.verdict == Verdict::Failed;
    }
    drop(bar);

    let report = test.finish()?;
    if !has_failed_row && let Some((violation, _)) = &report.failure {
        print_starts(violation, &mut view, out)?;
    }
    view.end(out)?;
    Ok(report)
}

fn print_cycle(cycle: &Cycle, view: &mut EvidenceView, out: &mut Output) -> CliResult<()> {
    let Cycle { number, start, replay, verdict } = cycle;
    out.report(fields!(
        "cycle",
        cycle: number,
        killed: !start.has_exited(),
        acknowledged: start.lines.acknowledged,
        checked: *verdict != Verdict::Open,
        ..site: start.site().map(site_fields),
        pid: start.pid,
        in_flight: start.lines.in_flight,
        ..replay,
        verdict,
    ))?;
    out.flush_stdout()?;
    view.print(&start.evidence(number.to_string(), *replay, *verdict), out)
}

/// Prints the last starts of a violation that no cycle has found.
fn print_starts(violation: &Violation, view: &mut EvidenceView, out: &mut Output) -> CliResult<()> {
    let starts = violation.starts();
    for (index, start) in starts.iter().enumerate().skip(starts.len().saturating_sub(ROWS_MAX)) {
        let label = if index == 0 { "first" } else { "again" };
        let verdict = if index + 1 == starts.len() { Verdict::Failed } else { Verdict::Open };
        view.print(&start.evidence(label.to_owned(), None, verdict), out)?;
    }
    Ok(())
}
