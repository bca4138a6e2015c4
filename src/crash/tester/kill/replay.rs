//! Saves the starts that have led to a violation, and makes them again, also to find a shorter history.
//!
//! A replay does not judge the kept state itself, because a repaired program may no longer leave it.

use std::rc::Rc;

use serde::{Deserialize, Serialize};

use super::kill_point::{KillPoint, SitePlace};
use super::plan::{Extent, Target};
use super::report::Counts;
use super::state::{Start, State};
use super::{KillTest, Step, Stop};
use crate::crash::tester::server::{SavedLog, TestServer};
use crate::lab::error::{TestError, TestResult};

/// The number of attempts at real kills, whose place can depend on timing and on the order of threads.
const ATTEMPTS: usize = 10;

/// A shorter history is sought among this many of the last kills.
const SHORTENED_KILLS_MAX: usize = 3;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct SavedStart {
    seed: u64,
    /// The index of the recorded state at which the start has ended.
    state: Option<usize>,
    /// The points that repeat a real kill. A timed kill has two: its delay, and the next call, which does
    /// not depend on the machine's speed.
    points: Vec<KillPoint>,
}

impl SavedStart {
    pub(super) fn of(start: &Start) -> SavedStart {
        let mut saved = SavedStart { seed: start.seed, state: None, points: Vec::new() };
        if let Some(site) = start.site() {
            saved.points = site.points();
            if let SitePlace::Recorded { index, .. } = site.place {
                saved.state = Some(index);
            }
        }
        saved
    }
}

impl KillTest<'_> {
    /// Makes the saved starts again, after the first run. Only a violation among them counts.
    pub(crate) fn repeat(&mut self, starts: &[SavedStart]) -> TestResult {
        let counts = self.counts;
        let has_real_kill = starts.iter().any(|start| !start.points.is_empty());
        self.unless_violated(|test| {
            for attempt in 0..if has_real_kill { ATTEMPTS } else { 1 } {
                match test.repeat_once(starts, attempt) {
                    Ok(true) => {}
                    Ok(false) | Err(Stop::Error(TestError::NoVerdict(_))) => break,
                    Err(stop) => return Err(stop),
                }
            }
            test.counts = Counts { starts: test.counts.starts, ..counts };
            Ok(())
        })
    }

    /// Replaces the violation with one that needs fewer of its kills, if there is one. Real kills
    /// continue on each other's data, so most of a history is often irrelevant.
    pub(super) fn shorten_history(&mut self) -> TestResult {
        let Some(violation) = &self.violation else { return Ok(()) };
        if !self.options.kill_at.is_empty() {
            return Ok(());
        }
        let histories = shorter_histories(violation.starts());

        // The report quotes the server's log, which each further start replaces.
        let log =
            self.judge.trial.runner.server.as_ref().map(TestServer::set_log_aside).transpose()?;
        let counts = self.counts;
        for history in histories {
            // The second attempt prefers a call to a delay.
            let result = self.repeat_once(&history, /* attempt */ 1);
            self.counts = Counts { starts: self.counts.starts, ..counts };
            match result {
                Ok(_) | Err(Stop::Error(TestError::NoVerdict(_))) => {}
                Err(Stop::Error(error)) => return Err(error),
                Err(Stop::Violation(shorter)) => {
                    self.violation = Some(shorter);
                    return Ok(());
                }
            }
        }
        log.map_or(Ok(()), SavedLog::restore)
    }

    /// Returns false if a start has waited for its point in vain, as each further attempt would.
    fn repeat_once(&mut self, starts: &[SavedStart], attempt: usize) -> Step<bool> {
        let mut state = Rc::clone(&self.starting);
        for (number, saved) in starts.iter().enumerate() {
            let before = Rc::clone(&state);
            if let Some(index) = saved.state {
                let Some(repeated) = self.repeat_recorded(&before, saved.seed, index)? else {
                    return Ok(false);
                };
                state = repeated;
            } else if let Some(point) = saved.points.iter().cycle().nth(attempt) {
                state = self.kill_at(&before, saved.seed, Target::Point(*point))?;
                let start = state.last_start();
                // The test has judged no state between the points of one `--kill-at`.
                let is_judged = self.options.kill_at.len() < 2 || number + 1 == starts.len();
                if is_judged || start.site().is_none() {
                    self.judge_start(&before, &state)?;
                }
                if start.site().is_none() && !start.has_exited() {
                    return Ok(false);
                }
            } else {
                state = self.restart(&before, saved.seed, Extent::Thorough)?;
            }
        }
        Ok(true)
    }

    /// Records a start again, and judges its state with this index, if it still has one.
    #[cfg(target_os = "linux")]
    fn repeat_recorded(
        &mut self,
        before: &Rc<State>,
        seed: u64,
        index: usize,
    ) -> Step<Option<Rc<State>>> {
        let mut recording = self.search.first.clone();
        if !before.starts.is_empty() {
            let plan = self.restart_plan(before, Extent::Thorough);
            recording = self.record(before, seed, plan)?.map(Rc::new);
        }
        let Some(recording) = recording.filter(|it| index < it.last_index()) else {
            return Ok(None);
        };
        self.judge_recorded(&recording, index).map(Some)
    }

    #[cfg(not(target_os = "linux"))]
    fn repeat_recorded(&mut self, _: &Rc<State>, _: u64, _: usize) -> Step<Option<Rc<State>>> {
        Ok(None)
    }
}

/// Returns the histories that may do the harm of these starts with fewer kills, with the shortest first.
/// They are single kills with a restart, and then the ends of the history.
fn shorter_histories(starts: &[Rc<Start>]) -> Vec<Vec<SavedStart>> {
    let saved: Vec<SavedStart> = starts.iter().map(|start| SavedStart::of(start)).collect();
    let kills = (0..starts.len()).rev().filter(|index| starts[*index].site().is_some());
    let kills: Vec<usize> = kills.take(SHORTENED_KILLS_MAX).collect();

    let mut histories = Vec::new();
    if let [.., last] = &saved[..]
        && (kills.len() > 1 || saved.len() > 2)
    {
        let restart = SavedStart { seed: last.seed, state: None, points: Vec::new() };
        histories.extend(kills.iter().map(|kill| vec![saved[*kill].clone(), restart.clone()]));
    }
    for kill in kills.into_iter().skip(1).filter(|kill| *kill > 0) {
        histories.push(saved[kill..].to_vec());
    }
    histories
}
