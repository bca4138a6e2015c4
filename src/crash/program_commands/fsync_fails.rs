//! `beach-crash fsync-fails`: fails each sync in turn, and prints the report.

use super::call_line::call_line;
use super::fault_search::{FaultSearch, FaultTest, print_ending};
use super::time_limit::{TimeLimit, explain_long_run};
use crate::cli::{ByteString, CliResult, Output, ShutdownGuard, fields, waiting};
use crate::crash::args::TrialArgs;
use crate::crash::recorder::{CallId, Disk};
use crate::crash::states::{Effect, FailedSync};
use crate::crash::tester::fsync_fails::{self, FileSyncs};
use crate::crash::tester::kept_states::KeptState;
use crate::crash::tester::rerun::{Failure, Outcome, Reruns};
use crate::crash::tester::saved_test::Invocation;
use crate::crash::tester::trial::RunLimits;
use crate::lab::error::{TestError, TestResult};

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

    let FileSyncs { selected, further } = FileSyncs::of(&first.record);
    if selected.is_empty() {
        let why = "the program made no sync of a file that could fail; `beach-crash power` finds the syncs that are missing";
        return Err(TestError::NoVerdict(why.to_owned()).into());
    }

    let time_limit = TimeLimit::begin(duration);
    let reruns = Reruns::begin(trial, &first.record, started.elapsed())?;
    let search = FaultSearch::new(args, reruns, time_limit);
    search.run::<FsyncFails>(&selected, &further, &first, selected.len() + further.len(), out)
}

struct FsyncFails;

impl FaultTest for FsyncFails {
    type Fault = CallId;
    type Cause = FailedSync;

    const CONDITION: &str = "with a failing fsync";
    const AFFECTED: &str = "synced a file";

    fn call(fault: &CallId) -> &CallId {
        fault
    }

    fn try_fault(reruns: &mut Reruns<'_>, fault: &CallId) -> TestResult<Outcome<FailedSync>> {
        fsync_fails::try_fault(reruns, fault)
    }

    fn print(
        args: &TrialArgs,
        number: usize,
        failure: &Failure<FailedSync>,
        kept: &KeptState,
        out: &mut Output,
    ) -> CliResult<()> {
        let record = &failure.run.record;
        let FailedSync { call: failed, last_lost } = failure.cause;
        let reaction = Reaction::of(failure);
        let (what, fix) = reaction.explain(failure);
        out.line(format_args!("{number}. {what}."))?;

        let shown =
            [last_lost, Some(failed), reaction.next_sync, reaction.print.or(reaction.change)];
        let mut calls: Vec<usize> = shown.into_iter().flatten().collect();
        calls.sort_unstable();
        for &index in &calls {
            let remark = if index == failed { "failed with EIO" } else { "" };
            out.line(call_line(index, &record.describe(index), remark))?;
        }
        let status = print_ending(args, failure, &fix, kept, out)?;

        out.report(fields!(
            "cause",
            kind: if status.is_some() { "data_loss" } else { "hang" },
            call: failed + 1,
            verb: record.calls[failed].verb,
            path: &record.calls[failed].path,
            calls: Vec::from_iter(calls.iter().map(|index| index + 1)),
            status,
            what,
            fix,
            complaint: &failure.rejection,
            kept: ByteString::of(&kept.path),
        ))?;
        out.flush_stdout()
    }
}

/// The first call of each sort that the program made after the failed sync.
struct Reaction {
    /// A sync of the same file.
    next_sync: Option<usize>,
    print: Option<usize>,
    change: Option<usize>,
}

impl Reaction {
    fn of(failure: &Failure<FailedSync>) -> Reaction {
        let calls = &failure.run.record.calls;
        let failed = failure.cause.call;
        let mut later = failed + 1..calls.len();
        let is_next_sync = |index: &usize| {
            matches!(calls[*index].effect, Effect::Sync { .. })
                && calls[*index].path == calls[failed].path
        };
        Reaction {
            next_sync: later.clone().find(is_next_sync),
            print: later.clone().find(|index| matches!(calls[*index].effect, Effect::Print(_))),
            change: later.find(|index| calls[*index].effect.sync_target().is_some()),
        }
    }

    /// Returns the headline and the fix of a failure.
    fn explain(&self, failure: &Failure<FailedSync>) -> (&'static str, String) {
        let failed = failure.cause.call + 1;
        if failure.run.has_hung {
            let fix = format!("after call {failed}, stop and report the error");
            return ("A failed fsync makes the program hang", fix);
        }

        let has_gone_on =
            self.print.is_some() || self.change.is_some() || failure.run.ended.status.success();
        if failure.cause.last_lost.is_none() || !has_gone_on {
            let fix = format!(
                "the check rejects what the program left after call {failed}; undo the incomplete change after the error, or let recovery handle it"
            );
            return ("A failed fsync destroys data", fix);
        }

        let mut fix = format!("after call {failed}, stop or write the data again");
        if self.next_sync.is_some() {
            fix += ". A second fsync does not write it";
        }
        if self.print.is_some() {
            ("A change was acknowledged although its fsync failed", fix)
        } else {
            ("The program relied on data whose fsync failed", fix)
        }
    }
}
