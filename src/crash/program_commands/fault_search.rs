//! The search and the summary that `disk-full` and `fsync-fails` share.

use std::collections::HashSet;

use super::remarks;
use super::replay::where_kept;
use super::shared::{IGNORES_LINES, MORE_CAUSES, MORE_TIME, end_violated, save};
use super::time_limit::TimeLimit;
use crate::cli::{CliResult, Output, Status, counted, fields, plural};
use crate::crash::args::TrialArgs;
use crate::crash::recorder::{CallId, Recorded};
use crate::crash::tester::kept_states::KeptState;
use crate::crash::tester::rerun::{Failure, Outcome, Reruns};
use crate::lab::error::{TestError, TestResult};
use crate::sys::processes::exit_code;

/// The advice of a test that could not make a selected call fail.
const SAME_CALLS: &str = "the search is incomplete; let the program make the same calls in each run, or leave the files that vary out with --ignore";

/// The parts in which the two tests differ.
pub(super) trait FaultTest {
    type Fault;
    type Cause;

    /// The words that describe a run with a fault, as in "1 failure on a full disk".
    const CONDITION: &str;
    /// The words for the calls that a fault can affect, as in "2 calls needed space".
    const AFFECTED: &str;

    fn call(fault: &Self::Fault) -> &CallId;

    fn try_fault(reruns: &mut Reruns<'_>, fault: &Self::Fault) -> TestResult<Outcome<Self::Cause>>;

    /// Returns a text that is equal for failures with the same fix, if different calls can have that.
    fn shared_fix(_failure: &Failure<Self::Cause>) -> Option<String> {
        None
    }

    /// Describes the work of the first run that no fault of this test can affect, if there is any.
    fn omission(_first: &Recorded) -> Option<String> {
        None
    }

    /// Prints a failure.
    fn print(
        args: &TrialArgs,
        number: usize,
        failure: &Failure<Self::Cause>,
        kept: &KeptState,
        out: &mut Output,
    ) -> CliResult<()>;
}

#[derive(Default, serde::Serialize)]
struct Counts {
    /// The runs in which the fault happened.
    runs: u64,
    /// The selected faults that were left when the time ran out.
    untried: u64,
    /// The runs in which the program did not repeat the selected call that was to fail.
    missed: u64,
    /// The faults beyond the selection that were not tried.
    further_untried: u64,
    violations: usize,
}

pub(super) struct FaultSearch<'a> {
    args: &'a TrialArgs,
    reruns: Reruns<'a>,
    time_limit: TimeLimit,
    counts: Counts,
    /// The signatures of the calls at which a fault has done harm.
    explained: HashSet<String>,
    /// The results of [`FaultTest::shared_fix`] so far.
    fixes: HashSet<String>,
}

impl<'a> FaultSearch<'a> {
    pub(super) fn new(
        args: &'a TrialArgs,
        reruns: Reruns<'a>,
        time_limit: TimeLimit,
    ) -> FaultSearch<'a> {
        FaultSearch {
            args,
            reruns,
            time_limit,
            counts: Counts::default(),
            explained: HashSet::new(),
            fixes: HashSet::new(),
        }
    }

    /// Tries the selected faults, and the further ones in the spare time. `calls` is the number of
    /// calls that a fault could affect.
    pub(super) fn run<T: FaultTest>(
        mut self,
        selected: &[T::Fault],
        further: &[T::Fault],
        first: &Recorded,
        calls: usize,
        out: &mut Output,
    ) -> CliResult {
        let (untried, missed) = self.try_faults::<T>(selected, TimeLimit::is_late, out)?;
        self.counts.untried = untried;
        self.counts.missed = missed;

        let spare_until = self.time_limit.end_of_spare_time();
        let (untried, missed) =
            self.try_faults::<T>(further, |time| time.elapsed() >= spare_until, out)?;
        self.counts.further_untried = untried + missed;
        self.conclude::<T>(first, calls, out)
    }

    /// Tries the faults in order until `is_late` holds. Returns the number of untried faults, and the
    /// number of runs that missed their call.
    fn try_faults<T: FaultTest>(
        &mut self,
        faults: &[T::Fault],
        is_late: impl Fn(&TimeLimit) -> bool,
        out: &mut Output,
    ) -> CliResult<(u64, u64)> {
        let mut untried = 0;
        let mut missed = 0;
        let mut progress = None;
        for (number, fault) in (0..).zip(faults) {
            let signature = &T::call(fault).signature;
            if self.explained.contains(signature) {
                continue;
            }
            if is_late(&self.time_limit) {
                untried += 1;
                continue;
            }

            let total = Some(faults.len() as u64);
            progress.get_or_insert_with(|| out.count_bar("runs", total)).set(number);
            match T::try_fault(&mut self.reruns, fault)? {
                Outcome::Missed => missed += 1,
                Outcome::Passed => self.counts.runs += 1,
                Outcome::Failed(failure) => {
                    progress = None;
                    self.counts.runs += 1;
                    self.explained.insert(signature.clone());
                    self.report::<T>(&failure, out)?;
                }
            }
        }
        Ok((untried, missed))
    }

    /// Keeps and prints a failure, unless an earlier one has the same fix.
    fn report<T: FaultTest>(
        &mut self,
        failure: &Failure<T::Cause>,
        out: &mut Output,
    ) -> CliResult<()> {
        if T::shared_fix(failure).is_some_and(|fix| !self.fixes.insert(fix)) {
            return Ok(());
        }
        self.counts.violations += 1;
        let number = self.counts.violations;
        let kept = self.reruns.judge.keep(number, &failure.disk, &failure.run.record.printed)?;
        T::print(self.args, number, failure, &kept, out)
    }

    /// Prints the summary and the verdict, and returns the exit status.
    fn conclude<T: FaultTest>(
        &mut self,
        first: &Recorded,
        calls: usize,
        out: &mut Output,
    ) -> CliResult {
        let counts = &self.counts;
        let condition = T::CONDITION;
        if counts.runs == 0 {
            let why = match counts.missed {
                0 => format!("time ran out before the first run {condition}; raise --duration"),
                _ => format!(
                    "the program made different calls in each run, so it never ran {condition}; leave the files that vary out with --ignore"
                ),
            };
            return Err(TestError::NoVerdict(why).into());
        }

        let is_complete = counts.untried == 0 && counts.missed == 0;
        let judge = &mut self.reruns.judge;
        let mut again = None;
        let mut ignores_lines = false;
        if counts.violations > 0 {
            again = Some(save(judge.trial())?);
        } else if let Some(why) = T::omission(first) {
            return Err(TestError::NoVerdict(why).into());
        } else if is_complete {
            ignores_lines = judge.prove(first, Some(0), None)?;
        }

        let remarks = judge.trial().options.invocation.guard_log.remarks();
        out.summary(fields!(
            calls,
            ..counts: counts,
            forgiven: judge.unjudged_count,
            search_complete: is_complete,
            elapsed_ms: self.time_limit.elapsed().as_millis() as u64,
            again: &again,
            ..remarks: &remarks,
        ))?;
        out.line(format_args!(
            "{} {} in {}; ran the program {} {condition}",
            counted(calls as u64, "call"),
            T::AFFECTED,
            judge.trial().shown_dir.display(),
            plural(counts.runs, "time")
        ))?;
        print_untried(counts, out)?;
        if is_complete || again.is_some() {
            remarks::print(&remarks, out)?;
        }

        if let Some(again) = again {
            if !is_complete {
                out.line(MORE_CAUSES)?;
            }
            let failures = format!("{} {condition}", plural(counts.violations as u64, "failure"));
            return end_violated(&failures, &again, out);
        }
        if !is_complete {
            let why = if counts.untried > 0 { MORE_TIME } else { SAME_CALLS };
            return Err(TestError::NoVerdict(why.to_owned()).into());
        }
        if ignores_lines {
            out.line(IGNORES_LINES)?;
        }
        out.line("No failure was found: the check passes after every run.")?;
        Ok(Status::Done)
    }
}

fn print_untried(counts: &Counts, out: &mut Output) -> CliResult<()> {
    if counts.untried > 0 {
        let runs = plural(counts.untried, "run");
        out.line(format_args!("Time ran out with {runs} left; raise --duration."))?;
    } else if counts.further_untried > 0 {
        let runs = plural(counts.further_untried, "run");
        out.line(format_args!("Beyond the first call of each kind, the test left out {runs}; raise --duration for more."))?;
    }
    if counts.missed > 0 {
        let runs = plural(counts.missed, "further run");
        out.line(format_args!("In {runs}, the program did not repeat the call that was to fail."))?;
    }
    Ok(())
}

/// Prints the lines of a failure that follow its calls. Returns the program's exit status, unless it
/// hung.
pub(super) fn print_ending<C>(
    args: &TrialArgs,
    failure: &Failure<C>,
    fix: &str,
    kept: &KeptState,
    out: &mut Output,
) -> CliResult<Option<i32>> {
    let status = (!failure.run.has_hung).then(|| exit_code(failure.run.ended.status));
    match (status, &failure.rejection) {
        (Some(status), Some(rejection)) => {
            args.print_rejection(&format!("Your program exited with {status}. "), rejection, out)?;
        }
        _ => out.line("   Your program did not end in time (see --wait), and was killed.")?,
    }
    out.line(format_args!("   Fix: {fix}."))?;
    out.line(format_args!("   The state is kept in {}.", where_kept(kept)))?;
    out.line("")?;
    Ok(status)
}
