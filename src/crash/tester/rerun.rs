//! Runs the user's program again with one fault, and checks what it leaves. The tests of a full disk
//! and of a failing fsync share these steps.

use std::time::Duration;

use super::judge::{self, StateJudge};
use super::trial::{RunLimits, Trial};
use crate::crash::recorder::{CallId, ChosenCall, Disk, Recorded};
use crate::crash::states::{DiskState, Record};
use crate::lab::error::TestResult;
use crate::sys::processes::exit_code;

/// A run with a fault counts as a hang after this many calls more than the first run made.
const EXTRA_CALLS_MAX: usize = 100_000;

/// The number of runs in which a call is sought. Threads can make it come and go.
const ATTEMPTS: usize = 10;

/// The result of one run with a fault.
pub(crate) enum Outcome<C> {
    Passed,
    /// The program did not make the call again, so the fault never happened.
    Missed,
    Failed(Box<Failure<C>>),
}

/// A run in which a fault did harm.
pub(crate) struct Failure<C> {
    pub(crate) run: Recorded,
    /// The details of the fault.
    pub(crate) cause: C,
    /// The contents that the run has left.
    pub(crate) disk: DiskState,
    /// The output of the check. It is `None` if the program hung.
    pub(crate) rejection: Option<String>,
}

pub(crate) struct Reruns<'a> {
    pub(crate) judge: StateJudge<'a>,
    starting: DiskState,
    limits: RunLimits,
}

impl<'a> Reruns<'a> {
    /// Tries the check on a first run that took the time `elapsed`, and on the starting contents.
    pub(crate) fn begin(
        trial: Trial<'a>,
        record: &Record,
        elapsed: Duration,
    ) -> TestResult<Reruns<'a>> {
        let limits = RunLimits {
            time: trial.options.wait.saturating_add(elapsed * 2),
            calls: record.calls.len() + EXTRA_CALLS_MAX,
        };
        let mut judge = StateJudge::new(trial, record)?;
        let starting = record.starting_state();
        if let Some(rejection) = judge.rejection(&starting, &[], Some(1))? {
            let what =
                "rejects the starting contents, which a program that fails at once would leave";
            return Err(judge.trial().faulty_check(what, judge::ACCEPT_START, &rejection));
        }
        if let Some(rejection) = judge.rejection(&record.final_state(), &record.printed, Some(0))? {
            let what = "rejects the final contents, although no call failed";
            return Err(judge.trial().faulty_check(what, judge::ACCEPT_RESULT, &rejection));
        }
        Ok(Reruns { judge, starting, limits })
    }

    /// Runs the program on the starting contents, and then the check. `examine` returns the details of
    /// the fault and the contents to check, or `None` if the fault did not happen.
    pub(super) fn run<C>(
        &mut self,
        call: &CallId,
        disk: impl Fn(ChosenCall) -> Disk,
        examine: impl Fn(&Recorded) -> Option<(C, DiskState)>,
    ) -> TestResult<Outcome<C>> {
        for attempt in 0..ATTEMPTS {
            let chosen = ChosenCall { call: call.clone(), is_by_position: attempt > 0 };
            let outcome = self.run_once(disk(chosen), &examine)?;
            if !matches!(outcome, Outcome::Missed) {
                return Ok(outcome);
            }
        }
        Ok(Outcome::Missed)
    }

    fn run_once<C>(
        &mut self,
        disk: Disk,
        examine: impl Fn(&Recorded) -> Option<(C, DiskState)>,
    ) -> TestResult<Outcome<C>> {
        self.judge.trial().workspace.build(&self.starting)?;
        let run = self.judge.trial().record(disk, self.limits, &mut || ())?;
        let Some((cause, disk)) = examine(&run) else {
            self.judge.trial().expect_success(&run)?;
            self.judge.trial().expect_change(&run.record)?;
            return Ok(Outcome::Missed);
        };

        let mut rejection = None;
        if !run.has_hung {
            let status = Some(exit_code(run.ended.status));
            let mut check = || self.judge.rejection(&disk, &run.record.printed, status);
            let Some(text) = check()? else { return Ok(Outcome::Passed) };
            if check()?.is_none() {
                let what = "rejected a state, and then accepted the same state";
                return Err(self.judge.trial().faulty_check(what, judge::BE_STABLE, &text));
            }
            rejection = Some(text);
        }
        Ok(Outcome::Failed(Box::new(Failure { run, cause, disk, rejection })))
    }
}

/// Returns the signatures of the calls before and after a call. Two calls can be of one kind only if
/// these are equal.
pub(super) fn neighbours(record: &Record, index: usize) -> [Option<String>; 2] {
    let signature = |index: usize| {
        record.calls.get(index).map(|call| record.signature(call, /* has_header */ false))
    };
    [index.checked_sub(1).and_then(signature), signature(index + 1)]
}
