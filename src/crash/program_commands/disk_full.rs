//! `beach-crash disk-full`: tries each fault, and prints the report.

use indicatif::HumanCount;

use super::call_line::call_line;
use super::fault_search::{FaultSearch, FaultTest, print_ending};
use super::time_limit::{TimeLimit, explain_long_run};
use crate::cli::{ByteString, CliResult, Output, ShutdownGuard, counted, fields, waiting};
use crate::crash::args::TrialArgs;
use crate::crash::recorder::{Allocation, CallId, Disk, Recorded};
use crate::crash::states::Effect;
use crate::crash::tester::disk_full::{self, FullDisk, FullDiskFailure, Mistake, PlannedFault};
use crate::crash::tester::kept_states::KeptState;
use crate::crash::tester::rerun::{Outcome, Reruns};
use crate::crash::tester::saved_test::Invocation;
use crate::crash::tester::trial::RunLimits;
use crate::lab::error::{TestError, TestResult};

/// The most calls that are shown after the first one that the full disk affected.
const LATER_CALLS_MAX: usize = 4;

/// Runs the test. No run of the program begins after `duration` seconds.
pub(super) fn run(
    args: &TrialArgs,
    duration: Option<u64>,
    invocation: &Invocation<'_>,
    out: &mut Output,
) -> CliResult {
    // The guard is declared first, so that it still defers a signal while the directory is emptied.
    let _shutdown = ShutdownGuard::begin();
    let trial = args.begin(invocation)?;
    let started = waiting::now();
    let first =
        trial.record(Disk::Watched, RunLimits::NONE, &mut explain_long_run(duration, out))?;
    args.accept(&trial, &first, out)?;
    trial.expect_change(&first.record)?;
    if first.observed.allocations.is_empty() {
        let why = "the program needed no new space; let it create a file, or append to one";
        return Err(TestError::NoVerdict(why.to_owned()).into());
    }

    let time_limit = TimeLimit::begin(duration);
    let reruns = Reruns::begin(trial, &first.record, started.elapsed())?;

    let selected = disk_full::faults(&first);
    let further = disk_full::further_faults(&first, &selected);
    let search = FaultSearch::new(args, reruns, time_limit);
    search.run::<DiskFull>(&selected, &further, &first, first.observed.allocations.len(), out)
}

struct DiskFull;

impl FaultTest for DiskFull {
    type Fault = PlannedFault;
    type Cause = FullDisk;

    const CONDITION: &str = "on a full disk";
    const AFFECTED: &str = "needed space";

    fn call(fault: &PlannedFault) -> &CallId {
        &fault.call
    }

    fn try_fault(reruns: &mut Reruns<'_>, fault: &PlannedFault) -> TestResult<Outcome<FullDisk>> {
        disk_full::try_fault(reruns, fault)
    }

    fn omission(first: &Recorded) -> Option<String> {
        let path = disk_full::sparse_mapped_files(first).pop_first()?;
        Some(format!(
            "the stores to the mapped file {path} were not tested, and a real full disk ends a store into a hole with SIGBUS; reserve the file's blocks with fallocate"
        ))
    }

    /// A file that is changed in place needs one fix, whichever call has failed first.
    fn shared_fix(failure: &FullDiskFailure) -> Option<String> {
        let Mistake::ChangedInPlace(call) = failure.mistake() else { return None };
        Some(failure.run.record.calls[call].path.clone())
    }

    fn print(
        args: &TrialArgs,
        number: usize,
        failure: &FullDiskFailure,
        kept: &KeptState,
        out: &mut Output,
    ) -> CliResult<()> {
        print_failure(args, number, failure, kept, out)
    }
}

fn print_failure(
    args: &TrialArgs,
    number: usize,
    failure: &FullDiskFailure,
    kept: &KeptState,
    out: &mut Output,
) -> CliResult<()> {
    let mistake = failure.mistake();
    let what = match (mistake, failure.cause.is_temporary) {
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
    let fix = fix(failure, mistake);
    let status = print_ending(args, failure, &fix, kept, out)?;

    let Allocation { index, size, fitted, .. } = failure.cause.first;
    let call = &failure.run.record.calls[index];
    out.report(fields!(
        "cause",
        kind: if status.is_some() { "data_loss" } else { "hang" },
        temporary: failure.cause.is_temporary,
        call: index + 1,
        verb: call.verb,
        path: &call.path,
        size,
        fitted,
        calls: Vec::from_iter(calls.iter().map(|index| index + 1)),
        status,
        what,
        fix,
        complaint: &failure.rejection,
        kept: ByteString::of(&kept.path),
    ))?;
    out.flush_stdout()
}

/// Returns the call that the fix names, the first affected call, and the next few calls but syncs.
fn shown_calls(failure: &FullDiskFailure, mistake: Mistake) -> Vec<usize> {
    let calls = &failure.run.record.calls;
    let first = failure.cause.first.index;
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

fn line_of(failure: &FullDiskFailure, index: usize) -> String {
    let record = &failure.run.record;
    let is_affected = |it: &&Allocation| it.index == index && it.fitted.is_some();
    let Some(Allocation { size, fitted: Some(fitted), .. }) =
        failure.run.observed.allocations.iter().find(is_affected)
    else {
        return call_line(index, &record.describe(index), "");
    };
    let remark = match fitted {
        0 => "fails with ENOSPC".to_owned(),
        _ => format!("only {} of {} fit", HumanCount(*fitted), counted(*size, "byte")),
    };
    call_line(index, &format!("{} {}", record.calls[index].verb, record.calls[index].path), &remark)
}

fn fix(failure: &FullDiskFailure, mistake: Mistake) -> String {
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
