//! `beach-crash disk-full`: tries each fault, and prints the report.

use std::collections::HashSet;
use std::path::Path;
use std::time::Duration;

use indicatif::HumanCount;

use super::shared::{MORE_CAUSES, call_line, describe, print_forgiven};
use crate::cli::args::crash::TrialArgs;
use crate::cli::{
    ByteString, CliResult, Output, ShutdownGuard, Status, counted, fields, plural, waiting,
};
use crate::lab::error::TestError;
use crate::lab::power_loss::Effect;
use crate::lab::program::disk_full::{self, DiskFullTest, Failure, Mistake, Outcome};
use crate::lab::program::recorder::Allocation;
use crate::runtime::processes::exit_code;

/// The most calls that are shown after the first one that the full disk affected.
const LATER_CALLS_MAX: usize = 4;

#[derive(Default, serde::Serialize)]
struct Counts {
    /// The runs in which the disk became full.
    runs: u64,
    /// The faults that were left when the time ran out.
    untried: u64,
    /// The runs in which the program did not repeat the call that was to fail.
    missed: u64,
    violations: usize,
}

/// Runs the test. No run of the program begins after the time `duration`.
pub(super) fn run(args: &TrialArgs, duration: Duration, out: &mut Output) -> CliResult {
    // The guard is declared first, so that it still defers a signal while the directory is emptied.
    let _shutdown = ShutdownGuard::begin();
    let trial = args.begin()?;
    let started = waiting::now();
    let first = trial.record_allocations()?;
    args.accept(&trial, &first, out)?;
    let began = waiting::now();
    let mut test = DiskFullTest::begin(trial, &first, began - started)?;
    for path in disk_full::untested_files(&first) {
        out.warn(format_args!("{path} grew only within its last block, so a full disk could not stop those writes; let it grow past a multiple of 4,096 bytes"));
    }

    let faults = disk_full::faults(&first);
    let mut counts = Counts::default();
    let mut explained = HashSet::new();
    let mut progress = None;
    for (number, fault) in (0..).zip(&faults) {
        if explained.contains(&fault.call.signature) {
            continue;
        } else if began.elapsed() >= duration {
            counts.untried += 1;
            continue;
        }
        progress
            .get_or_insert_with(|| out.count_bar("runs", Some(faults.len() as u64)))
            .set(number);
        match test.try_fault(fault)? {
            Outcome::Missed => counts.missed += 1,
            Outcome::Passed => counts.runs += 1,
            Outcome::Failed(failure) => {
                progress = None;
                explained.insert(&fault.call.signature);
                counts.runs += 1;
                counts.violations += 1;
                let record = &failure.run.record;
                let kept_state = test.judge.trial.keep(
                    counts.violations,
                    &record.final_state(),
                    &record.printed,
                )?;
                print_failure(args, counts.violations, &failure, &kept_state, out)?;
            }
        }
    }
    drop(progress);
    if counts.runs == 0 {
        let why = match counts.missed {
            0 => "time ran out before the first run on a full disk; raise --duration",
            _ => "the program made different calls in each run, so the disk never became full",
        };
        return Err(TestError::NoVerdict(why.to_owned()).into());
    }

    let forgiven = test.judge.forgiven_count;
    let is_complete = counts.untried == 0 && counts.missed == 0;
    let calls = first.allocations.len() as u64;
    out.summary(fields!(calls, ..counts: &counts, forgiven, search_complete: is_complete, elapsed_ms: began.elapsed().as_millis() as u64))?;
    let dir = test.judge.trial.options.dir.display();
    out.line(format_args!(
        "{} needed space in {dir}; ran the program {} on a full disk",
        counted(calls, "call"),
        plural(counts.runs, "time")
    ))?;
    print_forgiven(forgiven, out)?;
    conclude(args, &counts, is_complete, out)
}

/// Prints what was not tried and the verdict, and returns the exit status.
fn conclude(args: &TrialArgs, counts: &Counts, is_complete: bool, out: &mut Output) -> CliResult {
    if counts.untried > 0 {
        out.line(format_args!(
            "Time ran out with {} left; raise --duration.",
            plural(counts.untried, "run")
        ))?;
    }
    if counts.missed > 0 {
        out.line(format_args!(
            "In {}, the program did not repeat the call that was to fail.",
            plural(counts.missed, "further run")
        ))?;
    }
    match (counts.violations, is_complete) {
        (0, true) => {
            out.line("No failure was found: the check passes after every run.")?;
            Ok(Status::Done)
        }
        (0, false) => args.end_incomplete(out),
        (count, _) => {
            if !is_complete {
                out.line(MORE_CAUSES)?;
            }
            out.flush_stdout()?;
            out.error(format_args!("{} on a full disk", plural(count as u64, "failure")));
            Ok(Status::Violated)
        }
    }
}

fn print_failure(
    args: &TrialArgs,
    number: usize,
    failure: &Failure,
    kept: &Path,
    out: &mut Output,
) -> CliResult<()> {
    let mistake = failure.mistake();
    let what = match (mistake, failure.is_temporary) {
        (Mistake::Hang, false) => "A full disk makes the program hang",
        (Mistake::Hang, true) => {
            "A full disk makes the program hang, although the space comes back"
        }
        (_, false) => "A full disk destroys data",
        (_, true) => "A disk that is full for a moment destroys data",
    };
    out.line(format_args!("{number}. {what}."))?;

    let calls = shown_calls(failure, mistake);
    for index in &calls {
        out.line(line_of(failure, *index))?;
    }
    let status = (!failure.run.has_hung).then(|| exit_code(failure.run.status));
    match (status, &failure.complaint) {
        (Some(status), Some(complaint)) => {
            args.print_complaint(&format!("Your program exited with {status}. "), complaint, out)?
        }
        _ => out.line("   Your program did not end in time (see --wait), and was killed.")?,
    }
    let fix = fix(failure, mistake);
    out.line(format_args!("   Fix: {fix}."))?;
    out.line(format_args!("   The state is kept in {}.", kept.display()))?;
    out.line("")?;

    let Allocation { index, size, fitted, .. } = failure.first;
    let call = &failure.run.record.calls[index];
    out.report(fields!(
        "cause",
        kind: if status.is_some() { "data_loss" } else { "hang" },
        temporary: failure.is_temporary,
        call: index + 1,
        verb: call.verb,
        path: &call.path,
        size,
        fitted,
        calls: Vec::from_iter(calls.iter().map(|index| index + 1)),
        status,
        what,
        fix,
        complaint: &failure.complaint,
        kept: ByteString::of(kept),
    ))?;
    out.flush_stdout()
}

/// Returns the call that the fix names, the first affected call, and the next few calls but syncs.
fn shown_calls(failure: &Failure, mistake: Mistake) -> Vec<usize> {
    let calls = &failure.run.record.calls;
    let first = failure.first.index;
    let is_shown = |index: &usize| {
        !matches!(calls[*index].effect, Effect::Sync { .. } | Effect::Writeback { .. })
    };
    let mut shown_calls = vec![first];
    shown_calls.extend((first + 1..calls.len()).filter(is_shown).take(LATER_CALLS_MAX));
    if let Mistake::ChangedInPlace(call) | Mistake::IgnoredError(call) = mistake {
        shown_calls.push(call);
    }
    shown_calls.sort_unstable();
    shown_calls.dedup();
    shown_calls
}

fn line_of(failure: &Failure, index: usize) -> String {
    let record = &failure.run.record;
    let is_affected = |it: &&Allocation| it.index == index && it.fitted.is_some();
    let Some(Allocation { size, fitted: Some(fitted), .. }) =
        failure.run.allocations.iter().find(is_affected)
    else {
        return call_line(index, &describe(record, index), "");
    };
    let remark = match fitted {
        0 => "fails with ENOSPC".to_owned(),
        _ => format!("only {} of {} fit", HumanCount(*fitted), counted(*size, "byte")),
    };
    call_line(index, &format!("{} {}", record.calls[index].verb, record.calls[index].path), &remark)
}

fn fix(failure: &Failure, mistake: Mistake) -> String {
    match mistake {
        Mistake::Hang => "limit how long the program waits for space, and then fail".to_owned(),
        Mistake::IgnoredShortWrite(call) => format!("call {} wrote fewer bytes than it was given; write the rest, or fail", call + 1),
        Mistake::IgnoredError(call) => format!("call {} failed, but the program went on; undo the incomplete change, and report the error", call + 1),
        Mistake::ChangedInPlace(call) => format!(
            "call {} gave up the old contents of {} before the new ones were safe; write a new file, and then rename it",
            call + 1,
            failure.run.record.calls[call].path
        ),
        Mistake::Unfinished => "the program left an incomplete change; undo it after the error, or let recovery handle it".to_owned(),
    }
}
