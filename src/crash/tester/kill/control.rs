//! Runs the program without kills, to show whether a kill is to blame. A rule asks for a control only
//! when it needs one, and each control is made once.

use std::collections::HashSet;
use std::rc::Rc;
use std::time::Duration;

use super::KillTest;
use super::plan::Plan;
use super::state::{Ending, State};
use crate::crash::tester::judge::Finding;
use crate::lab::error::TestResult;

#[derive(Default)]
pub(super) struct Controls {
    /// The states after one undisturbed run, after two, and so on.
    pub(super) runs: Vec<Rc<State>>,
    has_fallen_idle: bool,
    /// The result of [`KillTest::are_lines_constant`], once it is known.
    pub(super) are_lines_constant: Option<bool>,
}

impl KillTest<'_> {
    /// Returns the state after `count` undisturbed runs, or after the first of them that has not succeeded.
    /// A service gets at most two runs, because only a kill ends them.
    pub(super) fn control(&mut self, count: usize) -> TestResult<Rc<State>> {
        while self.controls.runs.len() < count {
            let before = Rc::clone(self.controls.runs.last().unwrap_or(&self.starting));
            let may_follow = match &before.starts[..] {
                [first] if !first.has_exited() => true,
                starts => starts.last().is_none_or(|last| last.has_succeeded()),
            };
            if !may_follow {
                return Ok(before);
            }
            let after = self.start(&before, self.extra_seed(), self.whole_plan())?;
            self.controls.runs.push(after);
        }
        Ok(Rc::clone(&self.controls.runs[count - 1]))
    }

    /// Whether each of `count` undisturbed runs succeeds, and acknowledges something.
    pub(super) fn always_acknowledges(&mut self, count: usize) -> TestResult<bool> {
        for number in 1..=count {
            let state = self.control(number)?;
            let start = state.last_start();
            if !start.has_succeeded() || start.lines.oks == 0 {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Whether the service stops changing files even if nothing disturbs it. The control gets at least as
    /// much time as the starts that have led to `state`, because those may have finished the work.
    pub(super) fn falls_idle(&mut self, state: &State) -> TestResult<bool> {
        if !self.controls.has_fallen_idle {
            let wait = self.options.wait;
            let time_limit = state.starts.iter().map(|start| start.duration).sum::<Duration>();
            let plan = Plan { time_limit: time_limit.max(wait), ..Plan::undisturbed(wait) };
            let after = self.start(&Rc::clone(&self.starting), self.extra_seed(), plan)?;
            self.controls.has_fallen_idle = !matches!(after.last_start().ending, Ending::Late);
        }
        Ok(self.controls.has_fallen_idle)
    }

    /// Whether the starts before a state have printed every line of an undisturbed run that has succeeded.
    pub(super) fn has_all_lines(&mut self, state: &State) -> TestResult<bool> {
        let first = self.control(1)?;
        let is_newline = |byte: &u8| *byte == b'\n';
        let printed: HashSet<&[u8]> = state.printed.text.split(is_newline).collect();
        Ok(!first.last_start().has_succeeded()
            || first.printed.text.split(is_newline).all(|line| printed.contains(line)))
    }

    /// Judges the files of a state with the lines of an undisturbed run.
    pub(super) fn examine_with_all_lines(&mut self, state: &State) -> TestResult<Finding> {
        let first = self.control(1)?;
        self.judge.examine_once(&state.contents, &first.printed, state.follows_kill())
    }

    /// Whether the lines of an undisturbed run also hold after a run with another seed, and after a second run.
    pub(super) fn are_lines_constant(&mut self) -> TestResult<bool> {
        let fresh = self.start(&Rc::clone(&self.starting), self.extra_seed(), self.whole_plan())?;
        let mut are_constant = self.examine_with_all_lines(&fresh)?.is_acceptable();
        if are_constant {
            let second = self.control(2)?;
            are_constant = self.examine_with_all_lines(&second)?.is_acceptable();
        }
        self.controls.are_lines_constant = Some(are_constant);
        Ok(are_constant)
    }

    /// Whether the files of an undisturbed run have everything that the lines of a state acknowledge.
    pub(super) fn do_lines_fit(&mut self, state: &State) -> TestResult<bool> {
        let first = self.control(1)?;
        Ok(
            match self.judge.examine_once(&first.contents, &state.printed, first.follows_kill())? {
                Finding::WrongKeys(wrong) => wrong.keys.iter().all(|key| key.kind == "unprinted"),
                finding => finding.is_acceptable(),
            },
        )
    }
}
