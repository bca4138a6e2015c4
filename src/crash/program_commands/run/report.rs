//! Prints the result of `beach-crash run -- PROGRAM`, and maps it to an exit status.

use indicatif::HumanCount;
use serde::Serialize;

use crate::cli::{CliResult, Output, Status, counted, fields, plural};
use crate::crash::evidence::dump_commands;
use crate::crash::lab_commands::run::NOTHING_LOST;
use crate::crash::program_commands::call_line::{call_line, crash_line};
use crate::crash::program_commands::remarks;
use crate::crash::program_commands::replay::{TO_REPEAT, replay_command, where_kept};
use crate::crash::tester::kill::KillOptions;
use crate::crash::tester::kill::kill_point::{CallProgress, KillSite, NearbyCall};
use crate::crash::tester::kill::report::{Counts, KeptData, KillReport, Violation};
use crate::crash::tester::kill::state::describe;
use crate::crash::tester::transcript::WrongKey;

/// The maximum number of wrong keys in the text output.
const LISTED_MAX: usize = 10;

/// The report shows the calls around this many of the last kills.
const SHOWN_KILLS_MAX: usize = 2;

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

    let verdict = if let Some(count) = report.counts.kept_keys {
        &format!(
            "nothing was lost: the program printed no operation, and each kill left the {} of the starting contents",
            counted(count, "key")
        )
    } else if report.compares_keys {
        NOTHING_LOST
    } else if report.has_excused {
        "no corruption was found"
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
    let calls: Vec<_> = site.iter().flat_map(|site| &site.nearby).map(call_fields).collect();
    out.report(fields!(
        "violation",
        cycle,
        seed,
        what,
        ..site: site.map(site_fields),
        calls,
        again: &command,
    ))?;
    print_kills(violation, out)?;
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
        cycles_to_complete: report.cycles_to_complete,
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
        print_coverage(report, out)?;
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

/// Says how many of the recorded states were judged, and how many got a restart.
fn print_coverage(report: &KillReport, out: &mut Output) -> CliResult<()> {
    let counts = &report.counts;
    let Counts { first_start_states, first_start_kills, first_start_restarts, .. } = *counts;
    let one_kill = coverage(first_start_states, first_start_kills, first_start_restarts);
    let two_kills =
        coverage(counts.two_kill_states, counts.two_kill_judged, counts.two_kill_restarts);
    out.sentence("", &format!("one kill: {one_kill}; two kills: {two_kills}"))?;

    if let Some(cycles) = report.cycles_to_complete {
        let left = counted(first_start_states - first_start_restarts, "state");
        out.sentence("", &format!(
            "{left} of the first run got no restart; to restart on all of them, give --cycles {cycles}"
        ))?;
    }

    if counts.first_start_early > 0 {
        let command = if report.compares_keys { "dump" } else { "check" };
        let states = counted(counts.first_start_early, "early state");
        let mut text =
            format!("the {command} failed on {states}, which is allowed until it first passes");
        if counts.first_start_early_with_line > 0 {
            text += &format!(
                "; in {} of them, the program had already printed a line, which was therefore not tested as an acknowledgment; to test it, let the check accept the states without that line",
                HumanCount(counts.first_start_early_with_line)
            );
        }
        out.sentence("", &text)?;
    }
    Ok(())
}

/// Returns a text such as `judged 1,000 of 17,500 states, and restarted on 60`.
fn coverage(state_count: u64, judged_count: u64, restart_count: u64) -> String {
    let states = counted(state_count, "state");
    let all = if state_count == 1 { "the only state".to_owned() } else { format!("all {states}") };
    let restarts = HumanCount(restart_count);
    if state_count == 0 {
        "the restarts passed through no further state".to_owned()
    } else if restart_count == state_count {
        format!("restarted on {all}")
    } else if judged_count == state_count {
        format!("judged {all}, and restarted on {restarts}")
    } else {
        format!("judged {} of {states}, and restarted on {restarts}", HumanCount(judged_count))
    }
}

/// Prints the calls around the last kills of a violation.
fn print_kills(violation: &Violation, out: &mut Output) -> CliResult<()> {
    let starts = violation.starts().iter().zip(1..);
    let kills = starts.filter_map(|(start, number)| Some((number, &start.site()?.nearby)));
    let kills: Vec<(u64, &Vec<NearbyCall>)> =
        kills.filter(|(_, calls)| !calls.is_empty()).collect();

    for (number, calls) in &kills[kills.len().saturating_sub(SHOWN_KILLS_MAX)..] {
        out.line(format_args!("the calls around the kill of start {number}:"))?;
        let begun_count = calls.partition_point(|call| call.progress != CallProgress::NotMade);
        for call in &calls[..begun_count] {
            out.line(nearby_line(call))?;
        }
        out.line(crash_line("kill"))?;
        for call in &calls[begun_count..] {
            out.line(nearby_line(call))?;
        }
    }
    Ok(())
}

fn nearby_line(call: &NearbyCall) -> String {
    let mut remarks = Vec::new();
    if call.process.is_known() {
        remarks.push(format!("by {}", call.process));
    }
    match call.progress {
        CallProgress::Made => {}
        CallProgress::Interrupted => remarks.push("only half made".to_owned()),
        CallProgress::NotMade => remarks.push("not yet made".to_owned()),
    }
    call_line(call.index, &call.description, &remarks.join(", "))
}

fn call_fields(call: &NearbyCall) -> impl Serialize + use<> {
    let process = call.process.is_known().then(|| call.process.to_string());
    fields!(number: call.index + 1, what: call.description.clone(), progress: call.progress, process)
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
