//! Prints the rows and the warnings of a kill test while it runs.

use super::report::site_fields;
use crate::cli::args::crash::KillArgs;
use crate::cli::crash::evidence::EvidenceView;
use crate::cli::{CliResult, CommandError, Output, ProgressBar, fields, plural};
use crate::lab::evidence::Evidence;
use crate::lab::program::criterion::Criterion;
use crate::lab::program::kill::facts::TestFacts;
use crate::lab::program::kill::first_start::{FirstStartCoverage, ProgramKind};
use crate::lab::program::kill::history::{PastExecution, Round};
use crate::lab::program::kill::{KillObserver, KillOptions};

pub(super) struct Progress<'a> {
    options: &'a KillOptions<'a>,
    view: EvidenceView,
    out: &'a mut Output,
    /// Says what the first run waits for.
    notice: Option<ProgressBar>,
    /// Counts the steps of the first start, and later the cycles.
    bar: Option<ProgressBar>,
    step_count: u64,
}

impl<'a> Progress<'a> {
    pub(super) fn new(
        options: &'a KillOptions<'a>,
        args: &KillArgs,
        out: &'a mut Output,
    ) -> Progress<'a> {
        let view = EvidenceView::new(args, Some(options.criterion), out);
        Progress { options, view, out, notice: None, bar: None, step_count: 0 }
    }

    fn advance(&mut self, position: u64) {
        if let Some(bar) = &mut self.bar {
            bar.set(position);
        }
    }
}

impl KillObserver for Progress<'_> {
    type Error = CommandError;

    fn test_begins(&mut self, is_tracing: bool, key_count: u64) {
        if self.options.wants_tracing && !is_tracing {
            self.out.warn("cannot trace system calls here (this needs ptrace, on Linux 5.3 or later): the program is killed only at random moments");
        }
        if let Criterion::Db(store) = self.options.criterion
            && self.options.dir.is_none()
            && key_count > 0
        {
            let store = store.display();
            let keys = plural(key_count, "key");
            self.out.warn(format_args!(
                "the program writes to the store {store} itself, which already has {keys}"
            ));
        }
    }

    fn first_start_begins(&mut self) {
        if self.options.awaits_exit() {
            let seconds = self.options.wait.as_secs_f64();
            let text =
                format!("first run: waiting up to {seconds} s for the program to exit (--wait)");
            self.notice = Some(self.out.waiting_notice(text));
        }
        self.bar = Some(self.out.count_bar("steps of the first start", None));
    }

    fn first_start_was_killed(&mut self) {
        self.notice = None;
        self.step_count += 1;
        self.advance(self.step_count);
    }

    fn first_start_ends(&mut self, test: &TestFacts, suspects: &[PastExecution]) -> CliResult<()> {
        self.notice = None;
        self.bar = None;

        let suspected_kills = suspects.iter().filter(|it| it.was_killed()).count() as u64;
        self.view.print_first_start(test.counts.first_start_kills - suspected_kills, self.out)?;
        for suspect in suspects {
            self.view.print(&suspect.evidence, self.out)?;
        }

        if test.is_data_outside {
            self.out.warn("the program's data lies outside --dir, so the test continues without restoring the starting contents");
        }
        if suspects.is_empty() {
            warn_of_omissions(test, self.out);
        }
        Ok(())
    }

    fn cycles_begin(&mut self) {
        self.bar = Some(self.view.bar("cycles", self.options.cycles, self.out));
    }

    fn round_ends(&mut self, execution: &PastExecution) -> CliResult<()> {
        if let Round::Cycle(cycle) = execution.round {
            self.advance(cycle);
            let Evidence { pid, in_flight, replay, verdict, .. } = &execution.evidence;
            self.out.report(fields!(
                "cycle",
                cycle,
                killed: execution.was_killed(),
                acknowledged: execution.confirmed,
                checked: execution.is_checked,
                ..site: execution.site().map(site_fields),
                pid,
                in_flight,
                ..replay,
                verdict,
            ))?;
            self.out.flush_stdout()?;
        }
        self.view.print(&execution.evidence, self.out)
    }

    fn rounds_end(&mut self) -> CliResult<()> {
        self.bar = None;
        self.view.end(self.out)
    }
}

/// Warns of the kills of the first start that were left out.
fn warn_of_omissions(test: &TestFacts, out: &mut Output) {
    if test.kind == ProgramKind::CutShort {
        out.warn("the first normal run was ended early, and may have further steps; raise --duration, or lower --wait");
    }
    let omission = match test.first_start {
        FirstStartCoverage::Untested | FirstStartCoverage::EveryKind => return,
        FirstStartCoverage::TooManySteps => {
            "killed at all of its steps, because it has too many for this test"
        }
        FirstStartCoverage::OutOfTime => {
            "killed at all of its steps, because its share of the time was used; raise --duration"
        }
        FirstStartCoverage::Stalled => {
            "killed at all of its steps, because one start did not reach them in time; see --wait"
        }
        FirstStartCoverage::LacksRestarts => {
            "restarted after each kill, because its share of the time was used; raise --duration"
        }
    };
    out.warn(format_args!("the program's first start was not {omission}"));
}
