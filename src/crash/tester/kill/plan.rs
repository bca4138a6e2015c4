//! Says where one start is killed, and what ends it if it never gets there.

use std::time::Duration;

use super::KillTest;
use super::kill_point::KillPoint;
use super::state::{Ending, State};

/// A service is stopped after this many changes of a file and writes to standard output.
const SERVICE_STEPS_MAX: u64 = 10_000;

/// A restart has shown that it works after this many `ok` lines, or with `--check`, after this many lines.
const WORKING_OKS: u64 = 2;
const WORKING_LINES: u64 = 4;

/// A thorough restart repeats at most this many `ok` lines of the killed start.
const REPEATED_OKS_MAX: u64 = 100;

#[derive(Clone, Copy, Debug)]
pub(super) struct Plan {
    pub(super) target: Option<Target>,
    pub(super) goal: Option<Goal>,
    /// The program is idle if it changes no file for this time.
    pub(super) wait: Duration,
    /// The program is late if it changes a file after this time.
    pub(super) time_limit: Duration,
    /// Whether the program is late as soon as `time_limit` has passed.
    pub(super) is_strict: bool,
    pub(super) step_count_max: u64,
}

/// The place of a real kill.
#[derive(Clone, Copy, Debug)]
pub(super) enum Target {
    Point(KillPoint),
    /// The first call after this many steps. With `tears`, a large write there is ended halfway.
    AfterSteps {
        count: u64,
        tears: bool,
    },
}

/// The way in which a restart shows that it works. It is stopped then.
#[derive(Clone, Copy, Debug)]
pub(super) enum Goal {
    Oks(u64),
    /// One kind of change has occurred three times.
    Repetition,
    /// This many `ok` lines, or a repetition after `step_count` steps. A service may print only at its start.
    OksOrRepetition {
        oks: u64,
        step_count: u64,
    },
}

/// How far a restart runs, unless it is that of a job with `--check`, which always runs to its exit.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Extent {
    /// The restart runs until it has shown that it works.
    Short,
    /// The restart first gets as far as the killed start, so that it meets the remains of that kill.
    Thorough,
    Whole,
}

impl Plan {
    pub(super) fn undisturbed(wait: Duration) -> Plan {
        Plan {
            target: None,
            goal: None,
            wait,
            time_limit: wait,
            is_strict: false,
            step_count_max: u64::MAX,
        }
    }
}

impl KillTest<'_> {
    /// Plans a start that runs until it exits, or until it has used up its time.
    pub(super) fn whole_plan(&self) -> Plan {
        let step_count_max = if self.options.is_service { SERVICE_STEPS_MAX } else { u64::MAX };
        Plan { step_count_max, ..Plan::undisturbed(self.options.wait) }
    }

    /// Plans a restart on this state.
    pub(super) fn restart_plan(&self, state: &State, extent: Extent) -> Plan {
        let (Some(first), Some(killed)) = (self.first_run(), state.starts.last()) else {
            return self.whole_plan();
        };
        let first = first.last_start();
        let compares_keys = self.judge.compares_keys();
        // A recovery may prepare harm that only a rare step carries out, such as the next periodic save.
        let follows_whole_run = !first.has_exited()
            && state.starts.len() == 1
            && matches!(killed.ending, Ending::Late | Ending::Idle);
        if extent == Extent::Whole || follows_whole_run || (first.has_exited() && !compares_keys) {
            return self.whole_plan();
        }

        let working_oks = if compares_keys { WORKING_OKS } else { WORKING_LINES };
        let mut oks = working_oks;
        if extent == Extent::Thorough {
            oks += killed.lines.oks.min(REPEATED_OKS_MAX);
        }
        let goal = if first.has_exited() {
            Goal::Oks(oks)
        } else if first.lines.oks < working_oks {
            Goal::Repetition
        } else {
            Goal::OksOrRepetition { oks, step_count: first.last_ok_step }
        };
        Plan { goal: Some(goal), ..self.whole_plan() }
    }
}
