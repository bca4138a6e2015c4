//! Runs the program once without a kill, and makes sure that a pass of the test would mean something.

use std::rc::Rc;

use super::explanation::{HOW_TO_PRINT, never_passed};
use super::plan::Plan;
use super::state::{Ending, State};
use super::{KillTest, Step, no_verdict};
use crate::crash::tester::commands::LEFT_PROCESS;
use crate::crash::tester::judge::Finding;
use crate::crash::tester::output_pattern::{BUFFERED, UNFINISHED_LINE};
use crate::crash::tester::trial::FinishedRun;
use crate::crash::tracer::guard::Runs;
use crate::lab::error::{TestError, TestResult};

const USE_DIRECTORY: &str = "let the program keep its data in its working directory, and let the test start any server with --server";

impl KillTest<'_> {
    /// Takes step 1. With `--kill-at`, there is no first run.
    pub(super) fn make_first_run(&mut self) -> Step {
        let starting = Rc::clone(&self.starting);
        starting.was_accepted.set(self.examine(&starting)?.is_acceptable());
        if !self.options.kill_at.is_empty() {
            return Ok(());
        }

        let time_limit = self.options.wait.min(self.time_left());
        let first = self.start_first(Plan { time_limit, is_strict: true, ..self.whole_plan() })?;
        self.controls.runs.push(Rc::clone(&first));
        let start = first.last_start();
        // A check that is wrong without a kill would reject the earlier states for the same reason.
        if start.server_failure.is_some() || matches!(start.ending, Ending::Exited(_)) {
            self.judge_start(&starting, &first)?;
        } else if !start.has_exited() && self.time_left().is_zero() {
            let seconds = self.options.wait.as_secs_f64();
            return Err(no_verdict(format!(
                "--duration ended the first run before the program had exited or used up --wait ({seconds} s); raise --duration, or, for a service, lower --wait"
            )));
        } else if !start.has_exited() && self.options.is_service {
            self.judge.trial.runner.guard.expect_no_data_outside(Runs::Latest)?;
        }

        self.examine(&first)?;
        Ok(self.expect_data_inside()?)
    }

    /// Returns the state after the first run, if the test has begun with one.
    pub(super) fn first_run(&self) -> Option<Rc<State>> {
        if !self.options.kill_at.is_empty() {
            return None;
        }
        self.controls.runs.first().cloned()
    }

    /// Fails unless the first run has ended as it should, and has left acceptable data.
    pub(super) fn expect_usable(&mut self, first: &Rc<State>) -> Step {
        self.judge_start(&Rc::clone(&self.starting), first)?;
        let start = first.last_start();
        if !start.has_exited() && !self.options.is_service {
            let seconds = self.options.wait.as_secs_f64();
            return Err(no_verdict(match start.ending {
                Ending::LeftProcess => LEFT_PROCESS.to_owned(),
                _ => format!(
                    "the program did not exit within --wait ({seconds} s), so its last steps were not tested; raise --wait, or, if the program never exits, add --service{}",
                    start.errors
                ),
            }));
        }

        self.expect_writes(first)?;
        if let Finding::Rejected(why) | Finding::NotCreated(why) = self.examine(first)? {
            return Err(no_verdict(never_passed(&self.judge, &why)));
        }
        Ok(())
    }

    /// Fails unless the starts that have led to a state have written something that a kill could lose.
    pub(super) fn expect_writes(&self, state: &State) -> TestResult {
        let starts = &state.starts;
        if self.judge.compares_keys()
            && starts.iter().all(|it| it.lines.acknowledged == 0)
            && self.judge.kept_key_count(&state.printed.text).is_none()
        {
            let errors = starts.last().map_or("", |start| &start.errors);
            return Err(TestError::NoVerdict(format!(
                "no operation was acknowledged; {HOW_TO_PRINT}; for any other program, give --check COMMAND{errors}"
            )));
        }
        if !starts.iter().any(|start| start.has_changed_file) {
            return Err(TestError::NoVerdict(format!(
                "the program changed no file in the test's directory; {USE_DIRECTORY}, or, if it needs longer to start, raise --wait"
            )));
        }
        Ok(())
    }

    /// Fails if the starting contents were acceptable before the program ran, and no longer are.
    pub(super) fn expect_data_inside(&mut self) -> TestResult {
        let starting = Rc::clone(&self.starting);
        self.judge.forget(&starting.contents, &starting.printed);
        let is_changed = match self.examine(&starting)? {
            Finding::Acceptable(_) => false,
            Finding::WrongKeys(_) => true,
            _ => starting.was_accepted.get(),
        };
        if is_changed {
            return Err(TestError::NoVerdict(format!(
                "restoring the test's directory did not undo the program's work, so its data lies elsewhere; {USE_DIRECTORY}"
            )));
        }
        Ok(())
    }

    /// Fails unless the judge would notice harm to the data of this state.
    pub(super) fn prove(&mut self, state: &State) -> TestResult {
        let start = &state.starts[0];
        let unfinished_line = &start.unfinished_line;
        let mut doubt = None;
        // With keys, a line that comes too late shows as a key that the program has never printed.
        if start.seems_buffered && !self.judge.compares_keys() {
            doubt = Some(BUFFERED);
        } else if !unfinished_line.is_empty() && !self.judge.compares_keys() {
            doubt = Some(UNFINISHED_LINE);
        }

        if let Finding::Acceptable(observed) = self.examine(state)? {
            self.counts.changed = observed.changed;
            self.counts.unchanged = observed.unchanged;
        }
        let lines = &state.printed.text;
        self.counts.kept_keys = self.judge.kept_key_count(lines);
        let run =
            FinishedRun { lines, unfinished_line, exit_code: None, doubt, has_restarts: true };
        self.ignores_lines = self.judge.prove(&state.contents, &run)?;
        Ok(())
    }

    fn start_first(&mut self, plan: Plan) -> TestResult<Rc<State>> {
        let starting = Rc::clone(&self.starting);
        let seed = self.extra_seed();
        #[cfg(target_os = "linux")]
        if let Some(recording) = self.record(&starting, seed, plan)? {
            return Ok(self.search.first.insert(Rc::new(recording)).last_state());
        }
        self.watch(&starting, seed, plan)
    }
}
