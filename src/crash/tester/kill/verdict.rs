//! Decides whether a start of the program, or the state that it has left, is a violation.
//!
//! Invariant: a failure is a violation only if a kill explains it. The exception is a wrong key or a
//! corrupt store, which no mistake in the use of the test can cause.

use std::rc::Rc;

use super::plan::Extent;
use super::report::Violation;
use super::state::{Ending, State, describe};
use super::{KillTest, Step, Stop};
use crate::crash::tester::commands::LEFT_PROCESS;
use crate::crash::tester::judge::{BE_STABLE, Finding, WrongKeys};
use crate::lab::error::{TestError, TestResult};
use crate::text::units::plural;

pub(super) const HOW_TO_PRINT: &str = "the program must print each operation before issuing it, print a line `ok` once it is acknowledged, and flush each line (python3 -u, stdbuf -oL)";
const ACCEPT_NORMAL_RUNS: &str =
    "correct the check or the program, so that runs without a kill pass";

pub(super) fn no_verdict(reason: String) -> Stop {
    Stop::Error(TestError::NoVerdict(reason))
}

/// Like [`no_verdict`], for a reason that concerns the last start before a state.
fn no_verdict_on(state: &State, reason: &str) -> Stop {
    no_verdict(format!("{}: {reason}", describe(&state.starts)))
}

fn violation(before: &Rc<State>, after: &Rc<State>, what: String) -> Stop {
    Stop::Violation(Box::new(Violation::new(before, after, what)))
}

fn indented(text: &str) -> String {
    text.replace('\n', "\n  ")
}

impl KillTest<'_> {
    /// Restarts the program on a state, and judges that.
    pub(super) fn restart(
        &mut self,
        before: &Rc<State>,
        seed: u64,
        extent: Extent,
    ) -> Step<Rc<State>> {
        let after = self.watch(before, seed, self.restart_plan(before, extent))?;
        self.judge_restart(before, &after, seed)
    }

    /// Like [`KillTest::judge_start`]. A restart that was stopped before the check had passed may not have
    /// created its files yet, so it is made again, and gets as much time as the first run.
    pub(super) fn judge_restart(
        &mut self,
        before: &Rc<State>,
        after: &Rc<State>,
        seed: u64,
    ) -> Step<Rc<State>> {
        self.judge_start(before, after)?;
        if matches!(after.last_start().ending, Ending::Stopped) && !after.was_accepted.get() {
            return self.restart(before, seed, Extent::Whole);
        }
        Ok(Rc::clone(after))
    }

    /// Judges the start that has led from one state to the next.
    pub(super) fn judge_start(&mut self, before: &Rc<State>, after: &Rc<State>) -> Step {
        self.judge_ending(before, after)?;
        if self.runs_once && !after.last_start().has_succeeded() && before.is_finished {
            return Ok(());
        }
        self.judge_data(before, after)?;

        // Rule 5: a restart must not leave out all work.
        let start = after.last_start();
        let had_time = !matches!(start.ending, Ending::Killed(_) | Ending::Stopped);
        let is_unfinished = before.follows_kill() && !before.is_finished;
        if had_time && is_unfinished && !start.has_changed_file {
            let control = self.control(after.starts.len())?;
            let control = control.last_start();
            let has_failed = control.has_exited() && !control.has_succeeded();
            if control.has_changed_file && !has_failed {
                let does = if start.has_exited() { "exits with 0" } else { "runs" };
                return Err(violation(
                    before,
                    after,
                    format!(
                        "after the kill, the program {does} without doing its work: it changes no file, although a second start does otherwise"
                    ),
                ));
            }
        }
        Ok(())
    }

    /// Judges how the last start has ended. The first rule that applies wins.
    pub(super) fn judge_ending(&mut self, before: &Rc<State>, after: &Rc<State>) -> Step {
        let start = after.last_start();
        let errors = &start.errors;
        if let Ending::Killed(_) | Ending::Stopped = start.ending {
            return Ok(());
        }

        // Rule 1: the server must come up.
        if let Some(why) = &start.server_failure {
            return Err(server_down(before, after, before.follows_kill(), why));
        }

        // Rule 2: the program must not fail, and a service must not exit at all.
        if let Ending::Exited(status) = start.ending
            && !status.success()
        {
            return self.judge_failure(before, after, &format!("({status}){errors}"));
        }

        if start.has_exited()
            && self.options.is_service
            && before.follows_kill()
            && !self.is_job()?
        {
            let what = format!(
                "the service exits with 0 after the kill, and keeps running without one{errors}"
            );
            return Err(violation(before, after, what));
        }

        // Rule 3: the program must not hang. A service may be idle, if it falls idle without a kill too.
        if matches!(start.ending, Ending::Idle) && before.follows_kill() {
            let hangs = if self.is_job()? {
                !matches!(self.control(after.starts.len())?.last_start().ending, Ending::Idle)
            } else {
                !self.falls_idle(after)?
            };
            if hangs {
                let seconds = self.options.wait.as_secs_f64();
                return Err(violation(
                    before,
                    after,
                    format!(
                        "the program hangs: it has changed no file for {seconds} s (see --wait), which does not happen without a kill{errors}"
                    ),
                ));
            }
        }

        // Rule 4: a job must finish. A point of `--kill-at` that it has not reached is reported later.
        if !start.has_exited() && self.options.kill_at.is_empty() && self.is_job()? {
            let why = format!(
                "the job did not finish within --wait; if it needs longer, raise --wait{errors}"
            );
            let has_left_process = matches!(start.ending, Ending::LeftProcess);
            return Err(no_verdict_on(after, if has_left_process { LEFT_PROCESS } else { &why }));
        }
        Ok(())
    }

    /// Judges a start that has exited with an error. A service can end only by a kill, so it needs no control.
    fn judge_failure(&mut self, before: &Rc<State>, after: &Rc<State>, how: &str) -> Step {
        if before.starts.is_empty() {
            let trial = &self.judge.trial;
            let advice = trial.scripts().program_advice(how, trial.options.program);
            return Err(no_verdict(format!("the program failed {how}{advice}")));
        }

        let count = after.starts.len();
        if self.is_job()? && !self.control(count)?.last_start().has_succeeded() {
            if before.is_finished {
                self.runs_once = true;
                return Ok(());
            }
            return Err(no_verdict_on(
                after,
                &format!(
                    "the job runs only once, and failed to finish the killed run {how}\n  let the job exit with 0 once its work is done, and finish a killed run"
                ),
            ));
        }
        if !before.follows_kill() {
            let advice = "correct the program or --setup, so that each run exits with 0";
            return Err(no_verdict_on(after, &format!("the program failed {how}\n  {advice}")));
        }
        Err(violation(
            before,
            after,
            format!("the program fails after the kill, and not without one {how}"),
        ))
    }

    /// Judges the data of a state.
    pub(super) fn judge_data(&mut self, before: &Rc<State>, after: &Rc<State>) -> Step {
        let ending = &after.last_start().ending;
        let is_cut_short = matches!(ending, Ending::Killed(_) | Ending::Stopped)
            || (before.starts.is_empty() && !after.last_start().has_exited());
        let may_be_early = is_cut_short && !after.was_accepted.get();

        let finding = self.examine(after)?;
        let stop = match &finding {
            Finding::Acceptable(observed) => {
                after.was_accepted.set(true);
                after.observed.set(Some(*observed));
                return Ok(());
            }
            Finding::NotCreated(_) if may_be_early => return Ok(()),
            Finding::Rejected(_) if may_be_early && !self.judge.compares_keys() => return Ok(()),
            Finding::Rejected(why) | Finding::NotCreated(why) => {
                self.judge_rejection(before, after, why)?
            }
            Finding::ServerDown(why) => server_down(before, after, after.follows_kill(), why),
            Finding::Corrupt(why) => {
                violation(before, after, format!("the database cannot be read: {why}"))
            }
            Finding::WrongKeys(wrong) => self.judge_keys(before, after, wrong),
        };
        let Stop::Violation(mut violation) = stop else { return Err(stop) };

        // The repetition also leaves the check's output and the server's log for the report.
        self.judge.forget(&after.contents, &after.printed);
        if let Finding::Acceptable(_) = self.examine(after)? {
            let rejection = indented(&finding.rejection().unwrap_or_default());
            return Err(no_verdict(format!(
                "the check rejected a state, and then accepted the same state: {rejection}\n  {BE_STABLE}"
            )));
        }
        violation.check_output = self.judge.trial.runner.failure_output.take();
        Err(Stop::Violation(violation))
    }

    /// Judges a failure of the check or the dump. Directly after a kill, it is a violation. After an exit,
    /// the earlier kills are to blame only if as many runs without a kill leave acceptable data.
    fn judge_rejection(
        &mut self,
        before: &Rc<State>,
        after: &Rc<State>,
        why: &str,
    ) -> TestResult<Stop> {
        let compares_keys = self.judge.compares_keys();
        let rejection = |when: &str| {
            if compares_keys {
                return format!("the database cannot be read {when}: {why}");
            }
            format!("the check fails {when}:\n  {}", indented(why))
        };

        let has_exited = matches!(after.last_start().ending, Ending::Exited(_));
        if has_exited && after.follows_kill() {
            let count = after.starts.len();
            let control = self.control(count)?;
            let runs = format!("after {} without a kill", plural(count as u64, "run"));
            if !control.last_start().has_exited() {
                let when =
                    "after the restart, and a run without a kill did not finish within --wait";
                return Ok(no_verdict_on(after, &(rejection(when) + "\n  raise --wait")));
            }
            if let Finding::Acceptable(_) = self.examine(&control)? {
                let when = format!("after the restart, but not {runs}");
                return Ok(violation(before, after, rejection(&when)));
            }
            let reason = rejection(&format!("also {runs}"));
            return Ok(no_verdict_on(after, &format!("{reason}\n  {ACCEPT_NORMAL_RUNS}")));
        }

        if !self.judge.has_command_passed() {
            return Ok(self.never_passed(why));
        }
        if has_exited {
            let reason = rejection("without a kill");
            return Ok(no_verdict_on(after, &format!("{reason}\n  {ACCEPT_NORMAL_RUNS}")));
        }
        let is_after_restart = !after.was_accepted.get() && !before.starts.is_empty();
        let when = if is_after_restart { "even after the restart" } else { "after this kill" };
        Ok(violation(before, after, rejection(when)))
    }

    fn judge_keys(&self, before: &Rc<State>, after: &Rc<State>, wrong: &WrongKeys) -> Stop {
        let mut notes = wrong.notes.clone();
        if let Some(key) = wrong.keys.iter().find(|key| key.kind == "unprinted") {
            if !self.has_announced {
                notes.insert(
                    0,
                    format!("{key}; {HOW_TO_PRINT}; for any other program, give --check COMMAND"),
                );
                return no_verdict_on(after, &notes.join("\n  "));
            }
            notes.push(format!("lines may be missing from the output: {HOW_TO_PRINT}"));
        }
        if wrong.may_mix_writers {
            let note = r#"if threads write concurrently, each needs a "writer":"NAME" and its own `ok NAME`"#;
            notes.push(note.to_owned());
        }

        let what = format!("{} wrong", plural(wrong.keys.len() as u64, "key"));
        let keys = wrong.keys.clone();
        Stop::Violation(Box::new(Violation { keys, notes, ..Violation::new(before, after, what) }))
    }

    /// Returns the reason for no verdict if the check or the dump has always failed.
    pub(super) fn never_passed(&self, why: &str) -> Stop {
        let advice = self.judge.trial.scripts().advice(why);
        no_verdict(if self.judge.compares_keys() {
            format!(
                "the dump has not worked in this run: {why}\n  correct --dump, so that it succeeds after a normal run{advice}"
            )
        } else {
            let why = indented(why);
            format!(
                "the check has not passed in this run, so it may reject correct data too:\n  {why}\n  {ACCEPT_NORMAL_RUNS}{advice}"
            )
        })
    }

    pub(super) fn examine(&mut self, state: &State) -> TestResult<Finding> {
        self.judge.examine_once(&state.contents, &state.printed, state.follows_kill())
    }
}

/// Judges a server that has not come up.
fn server_down(before: &Rc<State>, after: &Rc<State>, follows_kill: bool, why: &str) -> Stop {
    if follows_kill {
        return violation(before, after, indented(why));
    }
    no_verdict(indented(why) + "\n  correct --server and --ready, or raise --wait")
}
