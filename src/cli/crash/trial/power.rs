//! `beach-crash power -- PROGRAM`: connects the search for causes to the judge and to the report.

use std::time::{Duration, Instant};

use super::power_report::Report;
use crate::cli::args::crash::PowerLossArgs;
use crate::cli::{CliResult, CommandError, Output, ProgressBar, ShutdownGuard, waiting};
use crate::lab::error::TestError;
use crate::lab::power_loss::{Cause, Checker, DiskModel, DiskState, NoVerdict, search};
use crate::lab::program::judge::Judge;

/// Runs the test. `duration` limits the time for checking states.
pub(super) fn run(args: &PowerLossArgs, duration: Duration, out: &mut Output) -> CliResult {
    // The guard is declared first, so that it still defers a signal while the directory is emptied.
    let shutdown = ShutdownGuard::begin();
    let trial = args.trial.begin()?;
    let run = trial.record()?;
    args.trial.accept(&trial, &run, out)?;
    let record = &run.record;
    if record.printed.is_empty() && args.trial.check.is_some() {
        out.hint(
            "the program printed no line to standard output, so BEACH_PRINTED is always empty",
        );
    }

    let model = if args.model == "posix" { DiskModel::Posix } else { DiskModel::Ext4 };
    let report = Report { record, model, dir: trial.options.dir, args: &args.trial };
    let began = waiting::now();
    let judge = Judge::new(trial, record)?;
    let mut checking = Checking {
        judge,
        report: &report,
        out,
        progress: None,
        began,
        duration,
        violation_count: 0,
    };

    let searched = search(record, &mut checking);
    checking.progress = None;
    shutdown.check()?;
    let found = searched?.map_err(|reason| {
        let (what, complaint) = match reason {
            NoVerdict::RejectsFirstState(complaint) => {
                ("rejects the starting contents, before the program has run", complaint)
            }
            NoVerdict::RejectsLastState(complaint) => {
                ("rejects the final contents, although nothing was lost", complaint)
            }
            NoVerdict::Unstable(complaint) => {
                ("rejected a state, and then accepted the same state", complaint)
            }
        };
        checking.judge.trial.faulty_check(what, &complaint)
    })?;
    if !found.has_begun {
        let why = "time ran out before any selected state was checked; raise --duration";
        return Err(TestError::NoVerdict(why.to_owned()).into());
    }
    report.conclude(&found, checking.judge.forgiven_count, began.elapsed(), checking.out)
}

struct Checking<'a> {
    judge: Judge<'a>,
    report: &'a Report<'a>,
    out: &'a mut Output,
    /// The bar is removed while a cause is printed.
    progress: Option<ProgressBar>,
    began: Instant,
    duration: Duration,
    violation_count: usize,
}

impl Checker for Checking<'_> {
    type Error = CommandError;

    fn check(&mut self, disk: &DiskState, printed: &[u8]) -> CliResult<Option<String>> {
        Ok(self.judge.complaint(disk, printed, None)?)
    }

    fn progress(&mut self, checked: u64, left: u64) {
        let progress = self.progress.get_or_insert_with(|| self.out.count_bar("states", None));
        progress.reach(checked, Some(checked + left));
    }

    fn is_late(&self) -> bool {
        self.began.elapsed() >= self.duration
    }

    fn found(&mut self, cause: &Cause, disk: &DiskState, printed: &[u8]) -> CliResult<()> {
        self.progress = None;
        if !self.report.is_violation(cause) {
            return self.report.print_object(cause, None, self.out);
        }
        self.violation_count += 1;
        let kept_state = self.judge.trial.keep(self.violation_count, disk, printed)?;
        self.report.print_violation(self.violation_count, cause, &kept_state, self.out)
    }
}
