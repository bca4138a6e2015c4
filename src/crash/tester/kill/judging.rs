//! Collects the facts about a start, makes the controls that the `verdict` asks for, and acts on its result.

use std::rc::Rc;

use super::explanation::Explanation;
use super::plan::Extent;
use super::state::{Ending, Start, State};
use super::verdict::{self, Answers, Control, Data, End, Facts, NextStart, Outcome, Past, Verdict};
use super::{KillTest, Step, Stop, no_verdict};
use crate::crash::tester::judge::Finding;
use crate::lab::error::TestResult;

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
        let mut facts = self.facts(before, after);
        // The finding that a message quotes.
        let mut finding = None;
        loop {
            match verdict::decide(&facts) {
                Verdict::Needs(control) => {
                    self.answer(control, after, &mut facts.answers, &mut finding)?;
                }
                Verdict::Pass => return Ok(()),
                Verdict::Early => {
                    self.has_excused = true;
                    return Ok(());
                }
                Verdict::RunsOnce => {
                    self.runs_once = true;
                    return Ok(());
                }
                Verdict::Inconclusive(doubt) => {
                    let explanation = Explanation::new(&self.judge, after, finding.as_ref());
                    return Err(no_verdict(explanation.of_doubt(doubt)));
                }
                Verdict::Violation(harm) => {
                    let explanation = Explanation::new(&self.judge, after, finding.as_ref());
                    let mut violation = explanation.of_harm(harm, before, self.options.wait);
                    if finding.is_some() {
                        violation.check_output = self.judge.trial.runner.failure_output.take();
                    }
                    return Err(Stop::Violation(Box::new(violation)));
                }
            }
        }
    }

    pub(super) fn examine(&mut self, state: &State) -> TestResult<Finding> {
        self.judge.examine_once(&state.contents, &state.printed, state.follows_kill())
    }

    fn facts(&self, before: &State, after: &State) -> Facts {
        let mut past = Past::OnlyExits;
        if before.starts.is_empty() {
            past = Past::Nothing;
        } else if before.follows_kill() {
            past = Past::Kill;
        }
        Facts {
            past,
            was_finished: before.is_finished,
            was_accepted: after.was_accepted.get(),
            start: outcome(after.last_start()),
            is_declared_service: self.options.is_service,
            has_named_kills: !self.options.kill_at.is_empty(),
            compares_keys: self.judge.compares_keys(),
            answers: Answers {
                are_lines_constant: self.controls.are_lines_constant,
                ..Answers::default()
            },
        }
    }

    /// Makes a control for the state `after`. If the judge rejects something, `rejection` receives that finding.
    fn answer(
        &mut self,
        control: Control,
        after: &Rc<State>,
        answers: &mut Answers,
        rejection: &mut Option<Finding>,
    ) -> TestResult {
        let start_count = after.starts.len();
        match control {
            Control::Data => {
                let finding = self.examine(after)?;
                answers.data = Some(data(&finding, self.has_announced));
                if let Finding::Acceptable(observed) = finding {
                    after.was_accepted.set(true);
                    after.observed.set(Some(observed));
                } else {
                    *rejection = Some(finding);
                }
            }
            Control::IsStable => {
                // The repetition also leaves the check's output and the server's log for the report.
                self.judge.forget(&after.contents, &after.printed);
                answers.is_stable = Some(!self.examine(after)?.is_acceptable());
            }
            Control::HasCheckPassed => {
                answers.has_check_passed = Some(self.judge.has_command_passed());
            }

            Control::IsJob => answers.is_job = Some(self.control(1)?.last_start().has_exited()),
            Control::Undisturbed => {
                answers.undisturbed = Some(outcome(self.control(start_count)?.last_start()));
            }
            Control::IsUndisturbedAcceptable => {
                let undisturbed = self.control(start_count)?;
                answers.is_undisturbed_acceptable =
                    Some(self.examine(&undisturbed)?.is_acceptable());
            }
            Control::AlwaysAcknowledges => {
                answers.always_acknowledges = Some(self.always_acknowledges(start_count)?);
            }
            Control::FallsIdle => answers.falls_idle = Some(self.falls_idle(after)?),

            Control::HasAllLines => answers.has_all_lines = Some(self.has_all_lines(after)?),
            Control::PassesWithAllLines => {
                let finding = self.examine_with_all_lines(after)?;
                answers.passes_with_all_lines = Some(finding.is_acceptable());
            }
            Control::AreLinesConstant => {
                answers.are_lines_constant = Some(self.are_lines_constant()?);
            }
            Control::DoOwnLinesFit => answers.do_own_lines_fit = Some(self.do_lines_fit(after)?),
            Control::NextStart => {
                let next = self.start(after, self.extra_seed(), self.whole_plan())?;
                let finding = self.examine_with_all_lines(&next)?;
                answers.next_start = Some(NextStart {
                    has_acknowledged: outcome(next.last_start()).has_acknowledged,
                    passes_with_all_lines: finding.is_acceptable(),
                });
                if !finding.is_acceptable() {
                    *rejection = Some(finding);
                }
            }
        }
        Ok(())
    }
}

fn outcome(start: &Start) -> Outcome {
    let end = match start.ending {
        Ending::Killed(_) | Ending::Stopped => End::Killed,
        Ending::Exited(status) if status.success() => End::Succeeded,
        Ending::Exited(_) => End::Failed,
        Ending::ServerKilled => End::ServerKilled,
        Ending::Idle => End::Idle,
        Ending::Late | Ending::LeftProcess => End::Late,
    };
    Outcome {
        end,
        is_server_down: start.server_failure.is_some(),
        has_changed_file: start.has_changed_file,
        has_acknowledged: start.lines.oks > 0,
    }
}

fn data(finding: &Finding, has_announced: bool) -> Data {
    match finding {
        Finding::Acceptable(_) => Data::Acceptable,
        Finding::NotCreated(_) => Data::NotCreated,
        Finding::Rejected(_) => Data::Rejected,
        Finding::Corrupt(_) => Data::Corrupt,
        Finding::ServerDown(_) => Data::ServerDown,
        Finding::WrongKeys(wrong) if !has_announced && wrong.first_unprinted().is_some() => {
            Data::UnannouncedKeys
        }
        Finding::WrongKeys(_) => Data::WrongKeys,
    }
}
