//! Prints the result of `beach-crash run -- PROGRAM`, and maps its outcome to an exit status.

use serde::Serialize;

use super::wording::Wording;
use crate::cli::crash::evidence::dump_commands;
use crate::cli::crash::program::replay::{TO_REPEAT, replay_command, where_kept};
use crate::cli::crash::run::NOTHING_LOST;
use crate::cli::{CliResult, CommandError, Output, Status, fields, plural};
use crate::lab::program::kill::facts::{KeyChanges, ProgramCounts, ProgramKind};
use crate::lab::program::kill::history::{Ending, PastExecution, Round};
use crate::lab::program::kill::kill_point::KillSite;
use crate::lab::program::kill::verdict::{Outcome, Violation};
use crate::lab::program::kill::{KillOptions, KillReport};
use crate::lab::program::transcript::WrongKey;

/// The maximum number of wrong keys in the text output.
const LISTED_MAX: usize = 10;

/// The most executions that a report describes one by one.
const DESCRIBED_MAX: usize = 3;

pub(super) fn print(options: &KillOptions<'_>, report: &KillReport, out: &mut Output) -> CliResult {
    let reason = match report.outcome {
        Outcome::Violated(violation) => return print_violation(options, report, violation, out),
        Outcome::NoVerdict(reason) => reason,
        Outcome::Passed => return print_pass(options, report, out),
    };

    let why = Wording { options, report }.reason(reason);
    Err(CommandError::Vacuous(match report.round {
        Some(_) => format!("no verdict: {}: {why}", describe_all(report.history.suspects())),
        None => format!("no verdict: {why}"),
    }))
}

fn print_pass(options: &KillOptions<'_>, report: &KillReport, out: &mut Output) -> CliResult {
    let test = &report.test;
    summarize(options, report, out)?;

    // With `--kill-at`, every start may have been killed on purpose.
    if !report.history.has_exited() && !test.is_tracing && options.kill_at.is_empty() {
        out.sentence("", "the program never exited: if it is a job, its final result was not checked, so give it a smaller input")?;
    }
    if test.kind == ProgramKind::OneTimeJob {
        out.sentence("", "the job runs only once, so there were no cycles: a second run fails even without a kill, and each killed run that was tried again was complete or could be finished")?;
    }
    if report.ignores_lines {
        out.sentence("", "the check takes no printed line as a confirmation, so it tested only that the files stay intact")?;
    }

    let verdict = if test.compares_keys() {
        NOTHING_LOST
    } else {
        "no damage was found: the check passed each time after the kills"
    };
    let limits = "; without tracing, the kills were only timed, and files outside the test's directory were not guarded";
    out.line(format_args!("{verdict}{}", if test.is_tracing { "" } else { limits }))?;
    Ok(Status::Done)
}

fn print_violation(
    options: &KillOptions<'_>,
    report: &KillReport,
    violation: Violation,
    out: &mut Output,
) -> CliResult {
    let suspects = report.history.suspects();
    let mut lines = vec![Wording { options, report }.violation(violation)];
    if violation == Violation::WrongKeys {
        list(report.wrong_keys(), out)?;
        lines.extend_from_slice(report.notes());
    }

    let kept = report.kept.as_ref().expect("a violation keeps its data");
    let command = replay_command(&kept.saved_test);
    let seed = suspects.first().map_or(options.seed, |first| first.seed);
    let cycle = report.test.counts.cycles;
    let what = lines.join("; ");
    let site = suspects.iter().filter_map(PastExecution::site).next_back();
    out.report(
        fields!("violation", cycle, seed, what, ..site: site.map(site_fields), again: &command),
    )?;
    summarize(options, report, out)?;

    lines.push(format!("the data from before the kill is kept in {}", kept.before.path.display()));
    lines.push(format!("the data after it is kept in {}", where_kept(&kept.after)));
    for command in kept.store.iter().flat_map(|store| dump_commands(store)) {
        lines.push(format!("  {command}"));
    }
    lines.push(TO_REPEAT.to_owned());
    out.error(format_args!("{}: {}", describe_all(suspects), lines.join("\n  ")));
    out.command_after_error(&command);
    Ok(Status::Violated)
}

fn summarize(options: &KillOptions<'_>, report: &KillReport, out: &mut Output) -> CliResult<()> {
    let KillReport { test, history, step_kinds, step_kinds_killed, .. } = report;
    let violations = u64::from(matches!(report.outcome, Outcome::Violated(_)));
    let seed = options.seed;
    let traced = test.is_tracing;
    let KeyChanges { changed, unchanged, .. } = test.key_changes;
    out.summary(fields!(
        seed,
        ..counts: &test.counts,
        changed,
        unchanged,
        step_kinds: traced.then_some(step_kinds),
        step_kinds_killed: traced.then_some(step_kinds_killed),
        traced,
        runs_once: (test.kind == ProgramKind::OneTimeJob).then_some(true),
        exited: history.has_exited(),
        tested_as_service: test.kind == ProgramKind::Service,
        search_complete: violations == 0,
        power_loss_tested: false,
        violations,
    ))?;

    let ProgramCounts { cycles, first_start_kills, states, .. } = test.counts;
    let operations = test.counts.operations + test.counts.first_start_operations;
    let kills = test.counts.kills + first_start_kills;
    let kills_at_calls = test.counts.kills_at_calls + test.counts.first_start_kills_at_calls;
    let work = if test.compares_keys() {
        plural(operations, "acknowledged operation")
    } else {
        plural(states, "check")
    };
    let totals = format!(
        "{}, {} ({kills_at_calls} at system calls), {work}, {}, seed {seed}",
        plural(cycles, "cycle"),
        plural(kills, "kill"),
        plural(violations, "violation"),
    );
    out.sentence("", &totals)?;

    if *step_kinds > 0 {
        out.line(format_args!(
            "killed at {step_kinds_killed} of {} of step in the cycles (a step is a pair of consecutive system calls)",
            plural(*step_kinds, "kind")
        ))?;
    }
    if test.kind != ProgramKind::Unknown && violations == 0 {
        out.sentence("", &describe_first_start(report))?;
    }
    if test.kind == ProgramKind::Service {
        let seconds = options.wait.as_secs_f64();
        out.sentence("", &format!(
            "the program was tested as a service, because its first run did not finish within --wait ({seconds} s); if it is a job, its last steps were not tested"
        ))?;
    }
    out.line("power loss was not tested: use `beach-crash power` to find a missing fsync")
}

fn describe_first_start(report: &KillReport) -> String {
    let extent = match report.reordered_steps {
        0 => "at each kind of step".to_owned(),
        count => format!(
            "at each of its calls, but not at {} of step whose order did not occur again",
            plural(count, "kind")
        ),
    };
    format!("before the cycles, the first start was killed {extent}")
}

fn describe_all(suspects: &[PastExecution]) -> String {
    let (earlier, latest) = suspects.split_at(suspects.len().saturating_sub(DESCRIBED_MAX));
    let mut parts: Vec<String> = latest.iter().map(describe).collect();
    if !earlier.is_empty() {
        let starts = plural(earlier.len() as u64, "earlier start");
        parts.insert(0, format!("{starts}, in which a kill may have done the harm too"));
    }
    parts.join(";\n  then ")
}

fn describe(kill: &PastExecution) -> String {
    let round = match kill.round {
        Round::Learning | Round::Control => "a normal run".to_owned(),
        Round::FirstStart => "the first start".to_owned(),
        Round::Restart => "the next start".to_owned(),
        Round::Cycle(cycle) => format!("cycle {cycle}"),
        Round::LastStart => "one more start".to_owned(),
    };
    match &kill.ending {
        Ending::Killed(site) => format!("{round}, killed {site}"),
        Ending::ServerKilled => {
            format!("{round}, in which the program finished and its server was killed")
        }
        Ending::Exited | Ending::Failed(_) => {
            format!("{round}, in which the program exited by itself")
        }
    }
}

pub(super) fn site_fields(site: &KillSite) -> impl Serialize + use<> {
    let call = site.call.as_ref().map(|call| call.name);
    let file = site.call.as_ref().and_then(|call| call.file.as_ref().map(ToString::to_string));
    fields!(kill_at: site.point.to_string(), call, file)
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
