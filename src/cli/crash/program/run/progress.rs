//! Prints the rows and the progress of a kill test while it runs.

use super::report::site_fields;
use crate::cli::args::crash::KillArgs;
use crate::cli::crash::evidence::EvidenceView;
use crate::cli::{CliResult, CommandError, Output, ProgressBar, fields};
use crate::lab::evidence::Evidence;
use crate::lab::program::kill::facts::TestFacts;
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
}

impl<'a> Progress<'a> {
    pub(super) fn new(
        options: &'a KillOptions<'a>,
        args: &KillArgs,
        out: &'a mut Output,
    ) -> Progress<'a> {
        let view = EvidenceView::new(args, Some(options.trial.criterion), out);
        Progress { options, view, out, notice: None, bar: None }
    }
}

impl KillObserver for Progress<'_> {
    type Error = CommandError;

    fn first_run_begins(&mut self) {
        let seconds = self.options.wait.as_secs_f64();
        let text = format!("first run: waiting up to {seconds} s for the program to exit (--wait)");
        self.notice = Some(self.out.waiting_notice(text));
    }

    fn first_start_was_killed(&mut self, kill_count: u64, expected_count: u64) {
        self.notice = None;
        let bar =
            self.bar.get_or_insert_with(|| self.out.count_bar("steps of the first start", None));
        bar.reach(kill_count, Some(expected_count));
    }

    fn first_start_ends(&mut self, test: &TestFacts, suspects: &[PastExecution]) -> CliResult<()> {
        self.notice = None;
        self.bar = None;

        let suspected_kills = suspects.iter().filter(|it| it.was_killed()).count() as u64;
        self.view.print_first_start(test.counts.first_start_kills - suspected_kills, self.out)?;
        for suspect in suspects {
            self.view.print(&suspect.evidence, self.out)?;
        }
        Ok(())
    }

    fn cycles_begin(&mut self) {
        self.bar = Some(self.view.bar("cycles", self.options.cycles, self.out));
    }

    fn round_ends(&mut self, execution: &PastExecution) -> CliResult<()> {
        if let Round::Cycle(cycle) = execution.round {
            if let Some(bar) = &mut self.bar {
                bar.set(cycle);
            }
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
