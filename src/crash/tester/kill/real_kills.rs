//! Kills the program with SIGKILL, each time on the data of the previous real kill.
//!
//! These kills cover what a record cannot show: stale sockets, the contents of `TMPDIR`, other orders of
//! threads, mapped memory, and long histories.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use super::explanation::never_passed;
use super::kill_point::{KillPoint, KillTrigger};
use super::plan::{Extent, Plan, Target};
use super::state::State;
use super::{KillTest, Step, no_verdict};
use crate::crash::tester::judge::Finding;
use crate::crash::tracer::guard::Runs;
use crate::lab::SeededRng;
use crate::text::units::plural;

/// The kills begin again with the starting contents after this many starts, or this much output. The
/// judge, a control and a replay each go through the whole history.
const HISTORY_STARTS_MAX: usize = 100;
const HISTORY_OUTPUT_SIZE_MAX: usize = 64 << 20;

/// A service is killed within its first run's length, halved up to this many times. Many kills thereby
/// hit its recovery, however long `--wait` is.
const HALVINGS_MAX: u64 = 8;

pub(super) struct RealKills {
    /// The state on which the next start runs.
    present: Rc<State>,
    /// The state of the history with the most output, for the proof of the check.
    richest: Rc<State>,
    /// The points of `--kill-at` at which no cycle has been killed.
    unreached_points: Vec<KillPoint>,
    most_oks: u64,
    /// The names of the system calls that the program has made.
    pub(super) call_names: BTreeSet<&'static str>,
}

impl RealKills {
    pub(super) fn new(starting: &Rc<State>, kill_at: &[KillPoint]) -> RealKills {
        RealKills {
            present: Rc::clone(starting),
            richest: Rc::clone(starting),
            unreached_points: kill_at.to_vec(),
            most_oks: 0,
            call_names: BTreeSet::new(),
        }
    }
}

impl KillTest<'_> {
    /// Makes the next real kill, and returns the state that it has left.
    pub(super) fn kill_for_real(&mut self, seed: u64) -> Step<Rc<State>> {
        let before = Rc::clone(&self.real_kills.present);
        let kill_at = self.options.kill_at;
        let mut is_judged = true;

        let after = if !kill_at.is_empty() {
            let index = ((self.counts.cycles - 1) % kill_at.len() as u64) as usize;
            let after = self.kill_at(&before, seed, Target::Point(kill_at[index]))?;
            if after.last_start().site().is_some() {
                self.real_kills.unreached_points.retain(|point| *point != kill_at[index]);
                is_judged = index + 1 == kill_at.len() || !self.has_next_cycle();
            }
            after
        } else if before.was_accepted.get() || before.starts.is_empty() {
            self.kill_at(&before, seed, self.draw_target(seed))?
        } else {
            // Only a restart can show whether a kill has done harm before the check first passed.
            self.counts.restarts += 1;
            self.real_kills.present = self.restart(&before, seed, Extent::Thorough)?;
            return Ok(Rc::clone(&self.real_kills.present));
        };

        let real_kills = &mut self.real_kills;
        real_kills.present = Rc::clone(&after);
        real_kills.most_oks = real_kills.most_oks.max(after.last_start().lines.oks);
        if after.printed.text.len() >= real_kills.richest.printed.text.len() {
            real_kills.richest = Rc::clone(&after);
        }

        if is_judged {
            self.judge_start(&before, &after)?;
            if self.is_history_over(&before, &after) {
                self.end_history()?;
            }
        }
        Ok(after)
    }

    /// Starts the program, and kills it at the target if it gets there.
    pub(super) fn kill_at(&mut self, before: &State, seed: u64, target: Target) -> Step<Rc<State>> {
        let plan = Plan { target: Some(target), ..Plan::undisturbed(self.options.wait) };
        let after = self.watch(before, seed, plan)?;
        if let Some(site) = after.last_start().site() {
            self.counts.kills += 1;
            self.counts.kills_at_calls += u64::from(site.points()[0].is_at_call());
        }
        Ok(after)
    }

    /// Makes sure that the real kills have tested something, and that the program still works after them.
    pub(super) fn end_real_kills(&mut self) -> Step {
        self.end_history()?;
        if self.options.kill_at.is_empty() {
            if self.counts.kills + self.counts.first_start_kills == 0 {
                let why = "the program was never killed; let it write for longer, or raise --cycles or --duration";
                return Err(no_verdict(why.to_owned()));
            }
            return Ok(());
        }

        // With `--kill-at`, no first run has shown that the test can detect a loss.
        let richest = Rc::clone(&self.real_kills.richest);
        if !self.real_kills.unreached_points.is_empty() {
            return Err(no_verdict(self.describe_unreached_points()));
        }
        let are_all_early = self.options.kill_at.iter().all(|point| point.oks == 0);
        let has_nothing_to_lose = self.judge.compares_keys()
            && self.counts.operations == 0
            && self.judge.kept_key_count(&richest.printed.text).is_none();
        if has_nothing_to_lose && are_all_early {
            let why = "--kill-at ended each start before its first `ok`; put a later point first, as in --kill-at 1:any:1,0:any:1";
            return Err(no_verdict(why.to_owned()));
        }
        if let Finding::Rejected(why) | Finding::NotCreated(why) = self.examine(&richest)?
            && !self.judge.has_command_passed()
        {
            return Err(no_verdict(never_passed(&self.judge, &why)));
        }
        self.judge.trial.runner.guard.expect_no_data_outside(Runs::All)?;
        self.expect_writes(&richest)?;
        self.expect_data_inside()?;
        Ok(self.prove(&richest)?)
    }

    /// Draws a call or a moment from the length of the first run.
    fn draw_target(&self, seed: u64) -> Target {
        let first = self.controls.runs[0].last_start();
        let mut rng = SeededRng::new(seed, 0);
        let halvings = if first.has_exited() { 0 } else { rng.below(HALVINGS_MAX + 1) };

        if self.judge.trial.runner.supervisor.is_tracing && rng.below(2) == 0 {
            let count = 1 + rng.below((first.step_count >> halvings).max(1));
            return Target::AfterSteps { count, tears: rng.below(2) == 0 };
        }
        let micros = rng.below(1 + (first.duration.as_micros() as u64 >> halvings));
        let trigger = KillTrigger::Delay(Duration::from_micros(micros));
        Target::Point(KillPoint { oks: 0, trigger })
    }

    /// Whether further starts on this data would test little, or would cost too much.
    fn is_history_over(&self, before: &State, after: &State) -> bool {
        let start = after.last_start();
        let keys = |state: &State| state.observed.get().map(|observed| observed.keys_hash);

        // A job with nothing left to do exits before the place that was drawn from its first run.
        let has_nothing_to_do =
            start.has_exited() && (before.is_finished || !start.has_changed_file);
        let repeats_values = start.lines.acknowledged > 0 && keys(before) == keys(after);
        // The restarts on recorded states know whether a killed run was complete, and a real kill does not.
        let may_be_complete = start.has_exited() || self.counts.first_start_kills > 0;

        has_nothing_to_do
            || repeats_values
            || (self.runs_once && may_be_complete)
            || after.starts.len() >= HISTORY_STARTS_MAX
            || after.printed.text.len() >= HISTORY_OUTPUT_SIZE_MAX
    }

    /// Restarts the program after a last kill, which may have made it hang. Then begins again.
    fn end_history(&mut self) -> Step {
        let last = std::mem::replace(&mut self.real_kills.present, Rc::clone(&self.starting));
        let was_killed = last.starts.last().is_some_and(|start| start.site().is_some());
        if was_killed && self.options.kill_at.is_empty() && !self.runs_once {
            self.counts.restarts += 1;
            self.restart(&last, self.extra_seed(), Extent::Short)?;
        }
        Ok(())
    }

    /// Names the points of `--kill-at` that no cycle has reached, and says what the program did instead.
    fn describe_unreached_points(&self) -> String {
        let RealKills { unreached_points, most_oks, call_names, .. } = &self.real_kills;
        let points: Vec<String> = unreached_points.iter().map(KillPoint::to_string).collect();
        let unit = if self.judge.compares_keys() { "`ok` line" } else { "line" };
        let mut text = format!(
            "no cycle reached --kill-at {}; the program printed at most {}",
            points.join(","),
            plural(*most_oks, unit)
        );

        if !call_names.is_empty() {
            let names: Vec<&str> = call_names.iter().copied().collect();
            text += &format!(", and made these system calls: {}", names.join(", "));
        }
        text + "; name another point, or raise --cycles"
    }
}
