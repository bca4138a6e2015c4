//! Prints the result of `beach-crash run -- PROGRAM`, and maps it to an exit status.

use indicatif::HumanCount;
use serde::Serialize;

use crate::cli::{CliResult, Output, Status, counted, fields, plural};
use crate::crash::evidence::dump_commands;
use crate::crash::lab_commands::run::NOTHING_LOST;
use crate::crash::program_commands::remarks;
use crate::crash::program_commands::replay::{TO_REPEAT, replay_command, where_kept};
use crate::crash::tester::kill::KillOptions;
use crate::crash::tester::kill::kill_point::KillSite;
use crate::crash::tester::kill::report::{Counts, KeptData, KillReport, Violation};
use crate::crash::tester::kill::state::describe;
use crate::crash::tester::transcript::WrongKey;

/// The maximum number of wrong keys in the text output.
const LISTED_MAX: usize = 10;

pub(super) fn print(options: &KillOptions<'_>, report: &KillReport, out: &mut Output) -> CliResult {
    if let Some((violation, kept)) = &report.failure {
        return print_violation(options, report, violation, kept, out);
    }

    summarize(options, report, out)?;
    if report.runs_once {
        out.sentence("", "the job runs only once: a second run fails even without a kill, so its final files got no restart")?;
    }
    if report.ignores_lines {
        out.sentence("", "the check takes no printed line as an acknowledgment, so it tested only that the files stay intact")?;
    }

    let verdict = if report.compares_keys {
        NOTHING_LOST
    } else {
        "no corruption was found: the check passed each time after the kills"
    };
    let limits = "; without tracing, the kills were only timed, and files outside the test's directory were not guarded";
    out.line(format_args!("{verdict}{}", if report.is_tracing { "" } else { limits }))?;
    Ok(Status::Done)
}

fn print_violation(
    options: &KillOptions<'_>,
    report: &KillReport,
    violation: &Violation,
    kept: &KeptData,
    out: &mut Output,
) -> CliResult {
    list(&violation.keys, out)?;
    let mut lines = vec![violation.what.clone()];
    lines.extend_from_slice(&violation.notes);

    let starts = violation.starts();
    let command = replay_command(&kept.saved_test);
    let seed = starts.first().map_or(options.seed, |first| first.seed);
    let cycle = report.counts.cycles;
    let what = lines.join("; ");
    let site = starts.iter().filter_map(|start| start.site()).next_back();
    out.report(
        fields!("violation", cycle, seed, what, ..site: site.map(site_fields), again: &command),
    )?;
    summarize(options, report, out)?;

    lines.push(format!(
        "the data from before the last start is kept in {}",
        kept.before.path.display()
    ));
    lines.push(format!("the data after it is kept in {}", where_kept(&kept.after)));
    for command in kept.store.iter().flat_map(|store| dump_commands(store)) {
        lines.push(format!("  {command}"));
    }
    lines.push(TO_REPEAT.to_owned());
    out.error(format_args!("{}: {}", describe(starts), lines.join("\n  ")));
    out.command_after_error(&command);
    Ok(Status::Violated)
}

fn summarize(options: &KillOptions<'_>, report: &KillReport, out: &mut Output) -> CliResult<()> {
    let counts = &report.counts;
    let violations = u64::from(report.failure.is_some());
    let seed = options.seed;
    let remarks = options.trial.invocation.guard_log.remarks();
    out.summary(fields!(
        seed,
        ..counts,
        traced: report.is_tracing,
        why_unrecorded: &report.why_unrecorded,
        runs_once: report.runs_once.then_some(true),
        tested_as_service: report.is_service,
        search_complete: violations == 0,
        power_loss_tested: false,
        violations,
        ..remarks: &remarks,
    ))?;

    let mut parts = Vec::new();
    if violations > 0 {
        parts.push(format!("1 violation in {}", plural(counts.states, "judged state")));
    } else if counts.first_start_kills > 0 {
        parts.push(describe_states(counts));
    }
    let restarts = plural(counts.restarts, "restart");
    parts.push(format!("{restarts} and {}", plural(counts.kills, "real kill")));
    if report.compares_keys {
        parts.push(plural(counts.operations, "acknowledged operation"));
    }
    out.sentence("", &format!("{}; seed {seed}", parts.join("; ")))?;

    if let Some(why) = &report.why_unrecorded {
        out.sentence(
            "",
            &format!("the test relied on real kills, and not on a record, because {why}"),
        )?;
    }
    remarks::print(&remarks, out)?;
    out.line("power loss was not tested: use `beach-crash power` to find a missing fsync")
}

/// Says how many of the first run's states have passed.
fn describe_states(counts: &Counts) -> String {
    let passed = counts.first_start_kills - counts.first_start_early;
    let states = counted(counts.first_start_states, "state");
    if passed == counts.first_start_states {
        return if passed == 1 {
            "the only state passed".into()
        } else {
            format!("all {states} passed")
        };
    }

    let mut text = format!("{} of {states} passed", HumanCount(passed));
    if counts.first_start_early > 0 {
        text += &format!(", {} came before the check first passed", counts.first_start_early);
    }
    if counts.first_start_kills < counts.first_start_states {
        text += ", and the others were not judged";
    }
    text
}

pub(super) fn site_fields(site: &KillSite) -> impl Serialize + use<> {
    let kill_at = site.points().first().map(ToString::to_string);
    let call = site.call.as_ref().map(|call| call.name);
    let file = site.call.as_ref().and_then(|call| call.file.as_ref().map(ToString::to_string));
    fields!(recorded: kill_at.is_none(), kill_at, call, file)
}

fn list(keys: &[WrongKey], out: &mut Output) -> CliResult<()> {
    for key in keys {
        out.report(key.fields())?;
    }
    for key in keys.iter().take(LISTED_MAX) {
        out.line(key)?;
    }
    match keys.len().saturating_sub(LISTED_MAX) {
        0 => Ok(()),
        more => out.line(format_args!("and {more} more, which --json lists")),
    }
}
