//! `beach-crash power -- PROGRAM`: connects the search for causes to the judge and to the report.

use std::time::Duration;

use super::power_report::{Ending, Report};
use super::shared::save;
use super::time_limit::{TimeLimit, explain_long_run};
use crate::cli::{CliResult, CommandError, Output, ProgressBar, ShutdownGuard};
use crate::crash::args::PowerLossArgs;
use crate::crash::recorder::{Disk, Recorded, skipped_stores};
use crate::crash::states::{Cause, Checker, DiskModel, DiskState, NoVerdict, search};
use crate::crash::tester::judge::{ACCEPT_RESULT, ACCEPT_START, BE_STABLE, StateJudge};
use crate::crash::tester::output_pattern::BUFFERED;
use crate::crash::tester::saved_test::Invocation;
use crate::crash::tester::trial::RunLimits;
use crate::lab::error::{TestError, TestResult};

/// Runs the test. `duration` limits the time for checking states, in seconds.
pub(super) fn run(
    args: &PowerLossArgs,
    duration: Option<u64>,
    invocation: &Invocation<'_>,
    out: &mut Output,
) -> CliResult {
    // The guard is declared first, so that it still defers a signal while the directory is emptied.
    let shutdown = ShutdownGuard::begin();
    let trial = args.trial.begin(invocation)?;
    let run =
        trial.record(Disk::Unlimited, RunLimits::NONE, &mut explain_long_run(duration, out))?;
    args.trial.accept(&trial, &run, out)?;
    let record = &run.record;
    // A server that changes no file may hold confirmed changes in memory, which the search reveals.
    if args.trial.server.server.is_none() || record.printed.is_empty() {
        trial.expect_change(record)?;
    }
    if record.printed.is_empty() && args.trial.check.is_some() {
        out.hint(
            "the program printed no line to standard output, so BEACH_PRINTED is always empty",
        );
    }

    let model = if args.model == "posix" { DiskModel::Posix } else { DiskModel::Ext4 };
    let dir = trial.shown_dir.clone();
    let report = Report { record, model, dir: &dir, args: &args.trial };
    let time_limit = TimeLimit::begin(duration);
    let judge = StateJudge::new(trial, record)?;
    let mut checking = Checking {
        judge,
        report: &report,
        out,
        progress: None,
        time_limit,
        spare_until: Duration::ZERO,
        violation_count: 0,
    };

    let searched = search(record, &mut checking);
    checking.progress = None;
    shutdown.check()?;
    let searched = searched?;
    if checking.violation_count == 0 {
        checking.judge.trial().expect_change(record)?;
    }
    let found = searched.map_err(|reason| {
        let (what, advice, rejection) = match reason {
            NoVerdict::RejectsFirstState(rejection) => {
                ("rejects the starting contents, before the program has run", ACCEPT_START, rejection)
            }
            NoVerdict::RejectsLastState(rejection) => {
                let what = match (&args.trial.server.server, &args.trial.db) {
                    (None, _) => "rejects the final contents, so the data or the check is wrong without any crash",
                    (Some(_), Some(_)) => "rejects the final contents, perhaps because the final kill of the server lost data",
                    (Some(_), None) => "rejects the final contents, and did not pass against the running server either",
                };
                (what, ACCEPT_RESULT, rejection)
            }
            NoVerdict::Unstable(rejection) => {
                ("rejected a state, and then accepted the same state", BE_STABLE, rejection)
            }
        };
        checking.judge.trial().faulty_check(what, advice, &rejection)
    })?;
    if !found.has_begun {
        let why = "time ran out before any selected state was checked; raise --duration";
        return Err(TestError::NoVerdict(why.to_owned()).into());
    }
    let elapsed = checking.time_limit.elapsed();
    let judge = &mut checking.judge;
    let ending = if checking.violation_count > 0 {
        Ending::Violated { again: save(judge.trial())? }
    } else if report.unchecked(&found) > 0 {
        Ending::Incomplete
    } else {
        Ending::Passed { ignores_lines: prove(judge, &run)? }
    };
    let remarks = invocation.guard_log.remarks();
    report.conclude(&found, &ending, judge.unjudged_count, &remarks, elapsed, checking.out)
}

/// Fails with no verdict if a record without a failing state may still hide one.
fn prove(judge: &mut StateJudge<'_>, run: &Recorded) -> TestResult<bool> {
    let observed = &run.observed;
    if observed.has_skipped_stores {
        return Err(skipped_stores());
    }
    let buffered = observed.seems_buffered.then_some(BUFFERED);
    judge.prove(run, None, buffered.or(observed.early_reply.as_deref()))
}

struct Checking<'a> {
    judge: StateJudge<'a>,
    report: &'a Report<'a>,
    out: &'a mut Output,
    /// The bar is removed while a cause is printed.
    progress: Option<ProgressBar>,
    time_limit: TimeLimit,
    /// The elapsed time at which the search of the further states ends.
    spare_until: Duration,
    violation_count: usize,
}

impl Checker for Checking<'_> {
    type Error = CommandError;

    fn check(&mut self, disk: &DiskState, printed: &[u8]) -> CliResult<Option<String>> {
        Ok(self.judge.rejection(disk, printed, None)?)
    }

    fn passes_before_last_kill(&mut self) -> CliResult<bool> {
        Ok(self.judge.passes_against_running_server(self.report.record)?)
    }

    fn progress(&mut self, checked: u64, left: u64) {
        let progress = self.progress.get_or_insert_with(|| self.out.count_bar("states", None));
        progress.reach(checked, Some(checked + left));
    }

    fn is_late(&self) -> bool {
        self.time_limit.is_late()
    }

    fn begin_further_search(&mut self, model: DiskModel) {
        let decides_verdict = model == DiskModel::Ext4 || self.report.model == DiskModel::Posix;
        self.spare_until =
            if decides_verdict { self.time_limit.end_of_spare_time() } else { Duration::ZERO };
    }

    fn has_spare_time(&self) -> bool {
        self.time_limit.elapsed() < self.spare_until
    }

    fn found(&mut self, cause: &Cause, disk: &DiskState, printed: &[u8]) -> CliResult<()> {
        self.progress = None;
        if !self.report.is_violation(cause) {
            return self.report.print_object(cause, None, self.out);
        }
        self.violation_count += 1;
        let kept_state = self.judge.keep(self.violation_count, disk, printed)?;
        self.report.print_violation(self.violation_count, cause, &kept_state, self.out)
    }
}
