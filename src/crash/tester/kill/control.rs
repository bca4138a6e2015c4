//! Runs the program without kills, to show whether a kill is to blame. A rule asks for a control only
//! when it needs one, and each control is made once.

use std::rc::Rc;
use std::time::Duration;

use super::KillTest;
use super::plan::{Extent, Plan};
use super::state::{Ending, State};
use crate::lab::error::TestResult;

#[derive(Default)]
pub(super) struct Controls {
    /// The states after one undisturbed run, after two, and so on.
    pub(super) runs: Vec<Rc<State>>,
    has_fallen_idle: bool,
}

impl KillTest<'_> {
    /// Whether the program exits by itself. With `--kill-at`, a service needs no declaration.
    pub(super) fn is_job(&mut self) -> TestResult<bool> {
        Ok(self.control(1)?.last_start().has_exited())
    }

    /// Returns the state after `count` undisturbed runs, or after the first of them that has not succeeded.
    /// A service gets at most two runs, because only a kill ends them.
    pub(super) fn control(&mut self, count: usize) -> TestResult<Rc<State>> {
        while self.controls.runs.len() < count {
            let before = Rc::clone(self.controls.runs.last().unwrap_or(&self.starting));
            let mut extent = Extent::Whole;
            match &before.starts[..] {
                [first] if !first.has_exited() => extent = Extent::Thorough,
                [.., last] if !last.has_succeeded() => return Ok(before),
                _ => {}
            }
            let after =
                self.start(&before, self.extra_seed(), self.restart_plan(&before, extent))?;
            self.controls.runs.push(after);
        }
        Ok(Rc::clone(&self.controls.runs[count - 1]))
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
}
