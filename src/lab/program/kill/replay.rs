//! Saves the starts that have led to a violation, and makes them again.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::facts::RoundFacts;
use super::history::{Ending, PastExecution, Round};
use super::kill_point::KillPoint;
use super::plan::{KillPlan, KillReason, Target, Until};
use super::rounds::Failure;
use super::verdict::Outcome;
use super::{KillObserver, KillTest};

/// The number of attempts at kills whose place depends on timing.
const ATTEMPTS: usize = 10;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct SavedKill {
    seed: u64,
    /// The points that repeat the kill. A timed kill has two: its delay, and the next call, which does not
    /// depend on the machine's speed. There is none if the program exited or stalled.
    points: Vec<KillPoint>,
    has_several_threads: bool,
}

impl SavedKill {
    pub(super) fn of(execution: &PastExecution) -> SavedKill {
        let seed = execution.seed;
        match &execution.ending {
            Ending::Killed(site) if !execution.has_stalled => SavedKill {
                seed,
                points: [site.point].into_iter().chain(site.next_call).collect(),
                has_several_threads: site.has_several_threads,
            },
            _ => SavedKill { seed, points: Vec::new(), has_several_threads: false },
        }
    }

    fn is_exact(&self) -> bool {
        !self.has_several_threads && self.points.iter().all(KillPoint::is_at_call)
    }

    fn plan(&self, attempt: usize, wait: Duration) -> KillPlan {
        match self.points.iter().cycle().nth(attempt) {
            Some(point) => KillPlan::at(*point, wait),
            None => KillPlan::until(Until::Exit(wait)),
        }
    }
}

impl KillTest<'_> {
    /// Makes the saved kills on the starting contents, and returns the first violation.
    pub(super) fn repeat_kills<O: KillObserver>(
        &mut self,
        kills: &[SavedKill],
        observer: &mut O,
    ) -> Result<Option<Failure>, O::Error> {
        let attempts = if kills.iter().all(SavedKill::is_exact) { 1 } else { ATTEMPTS };
        for attempt in 0..attempts {
            self.restore_start()?;
            let mut has_waited = false;
            for (index, kill) in kills.iter().enumerate() {
                let plan = kill.plan(attempt, self.options.wait);
                let round = Round::Cycle(self.counts.cycles + 1);
                let execution = self.execute(round, kill.seed, plan)?;
                let has_target = !matches!(execution.plan.target, Target::Nothing);
                has_waited |= execution.is_overdue()
                    || (has_target && execution.reason() == Some(KillReason::Elapsed));

                let is_check_planned = index + 1 == kills.len();
                let failure = self
                    .end_round(execution, RoundFacts { is_check_planned, ..RoundFacts::default() });
                observer.round_ends(self.history.last())?;
                match failure? {
                    Some(failure @ Failure { outcome: Outcome::Violated(_), .. }) => {
                        return Ok(Some(failure));
                    }
                    Some(_) => break,
                    None => {}
                }
            }
            // Each further attempt would take the whole wait too.
            if has_waited {
                break;
            }
        }
        Ok(None)
    }
}
