//! Puts a verdict that ends the test into words.

use std::rc::Rc;
use std::time::Duration;

use super::report::Violation;
use super::state::{Ending, State, describe};
use super::verdict::{Doubt, Harm};
use crate::crash::tester::commands::LEFT_PROCESS;
use crate::crash::tester::judge::{BE_STABLE, Finding, Judge, WrongKeys};
use crate::text::units::plural;

pub(super) const HOW_TO_PRINT: &str = "the program must print each operation before issuing it, print a line `ok` once it is acknowledged, and flush each line (python3 -u, stdbuf -oL)";
const ACCEPT_NORMAL_RUNS: &str =
    "correct the check or the program, so that runs without a kill pass";

/// The material for a message about the last start before a state.
pub(super) struct Explanation<'e, 'a> {
    judge: &'e Judge<'a>,
    state: &'e Rc<State>,
    /// The judge's rejection, if the verdict rests on one.
    finding: Option<&'e Finding>,
}

impl<'e, 'a> Explanation<'e, 'a> {
    pub(super) fn new(
        judge: &'e Judge<'a>,
        state: &'e Rc<State>,
        finding: Option<&'e Finding>,
    ) -> Explanation<'e, 'a> {
        Explanation { judge, state, finding }
    }

    /// `before` is the state on which the last start has run, and `wait` is the value of `--wait`.
    pub(super) fn of_harm(&self, harm: Harm, before: &Rc<State>, wait: Duration) -> Violation {
        let start = self.state.last_start();
        let errors = &start.errors;
        let what = match harm {
            Harm::ServerDown => self.server_failure(),
            Harm::Fails => {
                format!("the program fails after the kill, and not without one {}", self.exit())
            }
            Harm::ServiceExits => format!(
                "the service exits with 0 after the kill, and keeps running without one{errors}"
            ),
            Harm::Hangs => format!(
                "the program hangs: it has changed no file for {} s (see --wait), which does not happen without a kill{errors}",
                wait.as_secs_f64()
            ),

            Harm::RejectedAfterKill => self.rejection("after this kill"),
            Harm::RejectedAfterRestart => {
                self.rejection(&format!("after the restart, but not {}", self.without_kill()))
            }
            Harm::NeverAccepted => self.rejection("even after the restart"),
            Harm::Corrupt => format!("the database cannot be read: {}", self.reason()),
            Harm::WrongKeys => {
                let count = self.wrong_keys().map_or(0, |wrong| wrong.keys.len());
                format!("{} wrong", plural(count as u64, "key"))
            }

            Harm::ChangesNoFile => format!(
                "after the kill, the program {} without doing its work: it changes no file, although a second start does otherwise",
                if start.has_exited() { "exits with 0" } else { "runs" }
            ),
            Harm::AcknowledgesNothing => format!(
                "after the kill, the program exits with 0 without doing its work: neither this start nor the next acknowledges anything, although every start without a kill does{errors}"
            ),
            Harm::LeavesWorkUndone => format!(
                "after the kill, the program exits with 0 without doing its work: even after one more start, the data lacks something that a run without a kill acknowledges:\n  {}",
                self.reason()
            ),
        };

        let mut violation = Violation::new(before, self.state, what);
        if harm == Harm::WrongKeys
            && let Some(wrong) = self.wrong_keys()
        {
            violation.keys.clone_from(&wrong.keys);
            violation.notes = notes(wrong);
        }
        violation
    }

    pub(super) fn of_doubt(&self, doubt: Doubt) -> String {
        let start = self.state.last_start();
        let about_start = |reason: &str| format!("{}: {reason}", describe(&self.state.starts));
        let about_rejection = |when: &str, advice: &str| {
            about_start(&format!("{}\n  {advice}", self.rejection(when)))
        };

        match doubt {
            Doubt::ServerDown => {
                self.server_failure() + "\n  correct --server and --ready, or raise --wait"
            }
            Doubt::FirstRunFails => {
                let trial = &self.judge.trial;
                let exit = self.exit();
                let advice = trial.scripts().program_advice(&exit, trial.options.program);
                format!("the program failed {exit}{advice}")
            }
            Doubt::LaterRunFails => about_start(&format!(
                "the program failed {}\n  correct the program or --setup, so that each run exits with 0",
                self.exit()
            )),
            Doubt::CannotResume => about_start(&format!(
                "the job runs only once, and failed to finish the killed run {}\n  let the job exit with 0 once its work is done, and finish a killed run",
                self.exit()
            )),
            Doubt::JobUnfinished if matches!(start.ending, Ending::LeftProcess) => {
                about_start(LEFT_PROCESS)
            }
            Doubt::JobUnfinished => about_start(&format!(
                "the job did not finish within --wait; if it needs longer, raise --wait{}",
                start.errors
            )),

            Doubt::ControlUnfinished => about_rejection(
                "after the restart, and a run without a kill did not finish within --wait",
                "raise --wait",
            ),
            Doubt::RejectedInControl => {
                about_rejection(&format!("also {}", self.without_kill()), ACCEPT_NORMAL_RUNS)
            }
            Doubt::RejectedWithoutKill => about_rejection("without a kill", ACCEPT_NORMAL_RUNS),
            Doubt::CheckNeverPassed => never_passed(self.judge, &self.unindented_reason()),
            Doubt::UnannouncedKeys => {
                let mut lines = Vec::new();
                if let Some(wrong) = self.wrong_keys()
                    && let Some(key) = wrong.first_unprinted()
                {
                    lines.push(format!(
                        "{key}; {HOW_TO_PRINT}; for any other program, give --check COMMAND"
                    ));
                    lines.extend_from_slice(&wrong.notes);
                }
                about_start(&lines.join("\n  "))
            }
            Doubt::UnstableCheck => format!(
                "the check rejected a state, and then accepted the same state: {}\n  {BE_STABLE}",
                self.reason()
            ),
        }
    }

    /// Returns the status of the start, and the end of its standard error.
    fn exit(&self) -> String {
        let start = self.state.last_start();
        let Ending::Exited(status) = start.ending else { return start.errors.clone() };
        format!("({status}){}", start.errors)
    }

    /// Quotes the log of the server that has not come up for the start, or for its check.
    fn server_failure(&self) -> String {
        match (self.finding, &self.state.last_start().server_failure) {
            (None, Some(failure)) => indented(failure),
            _ => self.reason(),
        }
    }

    fn rejection(&self, when: &str) -> String {
        if self.judge.compares_keys() {
            return format!("the database cannot be read {when}: {}", self.unindented_reason());
        }
        format!("the check fails {when}:\n  {}", self.reason())
    }

    fn without_kill(&self) -> String {
        format!("after {} without a kill", plural(self.state.starts.len() as u64, "run"))
    }

    fn reason(&self) -> String {
        indented(&self.unindented_reason())
    }

    fn unindented_reason(&self) -> String {
        self.finding.and_then(Finding::rejection).unwrap_or_default()
    }

    fn wrong_keys(&self) -> Option<&WrongKeys> {
        let Some(Finding::WrongKeys(wrong)) = self.finding else { return None };
        Some(wrong)
    }
}

/// Returns the reason for no verdict if the check or the dump has always failed.
pub(super) fn never_passed(judge: &Judge<'_>, why: &str) -> String {
    let advice = judge.trial.scripts().advice(why);
    if judge.compares_keys() {
        return format!(
            "the dump has not worked in this run: {why}\n  correct --dump, so that it succeeds after a normal run{advice}"
        );
    }
    let why = indented(why);
    format!(
        "the check has not passed in this run, so it may reject correct data too:\n  {why}\n  {ACCEPT_NORMAL_RUNS}{advice}"
    )
}

/// Returns the mistakes in the use of the test that could explain these keys.
fn notes(wrong: &WrongKeys) -> Vec<String> {
    let mut notes = wrong.notes.clone();
    if wrong.first_unprinted().is_some() {
        notes.push(format!("lines may be missing from the output: {HOW_TO_PRINT}"));
    }
    if wrong.may_mix_writers {
        let note =
            r#"if threads write concurrently, each needs a "writer":"NAME" and its own `ok NAME`"#;
        notes.push(note.to_owned());
    }
    notes
}

fn indented(text: &str) -> String {
    text.replace('\n', "\n  ")
}
